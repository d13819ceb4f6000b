"""Bugs that let a slip of an operator cost a healthy cell its data."""

from fastpaxos_live.mutants.core_mutant import Mutant


def _planted(name: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(name, module, old, new, "slips")


MUTANTS = (
    _planted(
        "count learners in the majority for a restore", "host/roster",
        "return 2 * sum(map(agrees, voters)) > len(voters)", "return 2 * sum(map(agrees, seats)) > len(voters)"),
    _planted(
        "let a cell that was founded again go on", "host/roster",
        "if kind not in LOST or not hello.begun:", "if kind not in LOST.keys() - {Dispute.FOUNDED_EARLIER}:"),
    _planted(
        "let a second cell count only its own voters", "host/roster",
        "if not (is_second or kind is Dispute.NOT_RESTORED) or ", "if True or "),
    _planted(
        "believe a caller that it was recovered", "peers/handshake",
        " and is_found and has_same_members:", " and has_same_members:"),
    _planted(
        "restore with a configuration that lacks voters", "disk/tools/restore",
        "if not other_members and (voters := ", "if False and (voters := "),
    _planted(
        "dial only the addresses in the log", "host/roster",
        "for each in (seat, *self.configured.values()) if", "for each in (seat,) if"),
    _planted(
        "let a former machine take the seat of its name", "host/roster",
        "            self.successor = seat\n", "            self._take(theirs)\n"),
    _planted(
        "take two backups of one generation for one log", "peers/lineage",
        "return fits and not self.has_other_backup(other)", "return fits"),
    _planted(
        "take two restores of one backup for one log", "host/roster",
        "return log.glance().epoch if has_gone_on else 0", "return 1"),
    _planted(
        "keep the origin of a generation in memory only", "disk/datadir",
        "if meta.level < LEVEL_ORIGINS:", "if True:"),
    _planted(
        "count restored copies beside their originals", "host/roster", " or its.at < its.counts_from:", ":"),
    _planted(
        "give up later writes for a recovery", "peers/handshake", " and not is_rival and is_found", " and is_found"),
    _planted(
        "forget the last write in a restart", "host/origin",
        "return self._replayed_ms if is_unchanged else wall_ms", "return 0 if is_unchanged else wall_ms"),
    _planted(
        "let an abandoned recovery serve beside the cell", "peers/handshake",
        "        self._on_outnumbered(OUTNUMBERED[kind])\n", ""),
)
