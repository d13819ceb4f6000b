"""Bugs in the proxy, and in the history from which its subscribers resume."""

from fastpaxos_live.mutants.core_mutant import Mutant

MOVING, CONVERSATION, HISTORY = "proxy/moving", "proxy/conversation", "host/pushes/history"


def _in(name: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(name, module, old, new, "proxy")


MUTANTS = (
    _in(
        "the proxy repeats a write without settling it",
        MOVING,
        "return settled if is_done else None",
        "return None",
    ),
    _in(
        "the proxy's pops are outside of sessions",
        CONVERSATION,
        "            if kind_of(words) == kinds.WRITE:\n",
        "            if False:\n",
    ),
    _in("the proxy forgets the database", MOVING, "requests, reply = self.state.greeting(),", "requests, reply = [],"),
    _in("the proxy stays with a master that has a successor", "proxy/master", "            self._on_move()\n", ""),
    _in(
        "the proxy repeats the reads of a group by themselves",
        MOVING,
        "            return self.finish(reply)\n        self.abandon()\n        if reply is not None:",
        "            if count > 1 and reply[:1] == b'*' and all(self.kind(at) <= 1 for at in range(count)):\n"
        "                from ._relay import elements\n"
        "                parts = elements(elements(reply)[1])\n"
        "                for at, words in enumerate(self.peek(count)):\n"
        "                    parts[at] = parts[at] if self.kind(at) else await self.repeated(words)\n"
        "                reply = b'*2\\r\\n*0\\r\\n*%d\\r\\n' % count + b''.join(parts)\n"
        "            return self.finish(reply)\n        self.abandon()\n        if reply is not None:",
    ),
    _in("the proxy executes a transaction whose watch is lost", CONVERSATION, " or has_lost_watch:", ":"),
    _in(
        "the proxy answers null to a watched EXEC without settling it",
        MOVING,
        "        await self.interrupted(reply)\n        breaks,",
        "        await self.interrupted(reply)\n        if self.is_watching and self.peek() == [[b'EXEC']]:\n"
        "            return None\n        breaks,",
    ),
    _in(
        "the proxy takes a session that is gone for a write that is not done",
        MOVING,
        "        if settled is None or may_refuse",
        "        if settled == ERR_NO_SESSION:\n            return None\n        if settled is None or may_refuse",
    ),
    _in(
        "the proxy gives a session back before it is settled",
        MOVING,
        "        await self.interrupted(reply)\n        breaks,",
        "        self.give_back(session)\n        number, session = session.number, Session(session.id)\n"
        "        session.number, self.give_back = number, lambda _: delattr(self, 'give_back')\n"
        "        await self.interrupted(reply)\n        breaks,",
    ),
    _in("the proxy gives a session to another user", CONVERSATION, "setdefault(state.user, [])", "setdefault(b'', [])"),
    _in(
        "the proxy takes a script's error for that of SETTLE",
        MOVING,
        'settled != ERR_SETTLED + self.shared.token + b"\\r\\n"',
        "not settled.startswith(ERR_SETTLED)",
    ),
    _in("the proxy waits the whole time again after a move", CONVERSATION, "ends_at - now()", "wait.seconds"),
    _in("the proxy leaves a cache as it is after a move", MOVING, "self.client.write(INVALIDATE_ALL)", "pass"),
    _in(
        "a script that is sent once keeps no reply, although it has written",
        "scripts/runner",
        "workspace.may_skip_record and not workspace.has_written()",
        "workspace.may_skip_record",
    ),
    _in(
        "a session expires while its requests skip the log",
        "reference/commands/sessions",
        "inner if is_fresh else operation",
        "inner",
    ),
    _in(
        "a subscriber of the proxy goes on without what it has missed",
        HISTORY,
        'listener.resumes_at, listener.gathered[:] = b"", missed',
        'listener.resumes_at, listener.gathered[:] = b"", b""',
    ),
    _in(
        "a subscriber of the proxy resumes from a history that begins later",
        HISTORY,
        "return later[::-1] if is_found else None",
        "return later[::-1]",
    ),
)
