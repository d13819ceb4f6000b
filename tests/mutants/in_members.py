"""Bugs in changes of members that lie outside the specification, so that the model check can't see them."""

from fastpaxos_live.mutants.core_mutant import Mutant


def _planted(name: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(name, module, old, new, "changes")


MUTANTS = (
    _planted(
        "let a learner vote", "reference/log/members",
        "        if member.standing != VOTER:\n            return 0\n",
        "        if member.standing != VOTER:\n"
        "            return member.incarnation * (member.standing not in (RETURNING, REMOVED))\n"),
    _planted(
        "admit a learner like a lost disk", "reference/log/members",
        "return member.is_voter and self._is_present(id)", "return self._is_present(id)"),
    _planted(
        "take over a change of voters like any other entry", "reference/log/members",
        "return voters if members_managed(value) and voters != self.voters else 0", "return 0"),
    _planted(
        "follow the members of old entries while catching up", "host/roster",
        "if self.known is None or known[:2] > self.known[:2]:", "if True:"),
    _planted(
        "keep the connection of a removed replica", "host/roster",
        "return is_member and id not in self._parted", "return True"),
    _planted(
        "ignore the members that a peer knows", "peers/handshake",
        "self._roster.hear(hello.replica, hello.members, hello.is_applied)", "pass"),
    _planted(
        "report a change before it is chosen", "host/member_changes",
        "        await _propose(context, wanted)\n",
        "        context.replica.change_members(members_encode(0, 0, wanted, LEVEL_MEMBERS, True))\n"
        "        context.touch()\n        return Outcome(wanted, True)\n"),
)
