"""Planted bugs in the rules of levels, and in those for the beginning of a cell."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "write an entry before the directory has its level", "reference/log/disk",
        "if self.is_busy() or not self.frames:", "if self.writing or not self.frames:",
        "upgrade",
    ),
    Mutant(
        "need a level only when its entry is applied", "reference/log/events",
        "self.members.levels.need(value_level(source.value))", "pass",
        "upgrade",
    ),
    Mutant(
        "install a snapshot before the directory has its level", "disk/datadir",
        "self._raise_format(value_level(bytes.fromhex(begins.members)))", "pass",
        "upgrade",
    ),
    Mutant(
        "record the end of the log at level 1", "disk/datadir",
        'del fields["end"]', "pass",
        "upgrade",
    ),
    Mutant(
        "ignore where the log ended at a clean stop", "disk/reconstruct",
        "if position < meta.end and not self._missing:", "if False:",
        "torn_tail",
    ),
    Mutant(
        "accept the handshake of an outdated program", "peers/handshake",
        "if hello.level_max < own.needed:", "if False:",
        "upgrade",
    ),
    Mutant(
        "end as outdated before the level is chosen", "peers/handshake",
        "if hello.level > own.supported and is_same_log", "if is_same_log",
        "upgrade",
    ),
    Mutant(
        "take frames from an outdated program", "reference/log/arrival",
        "if self.members.levels.is_too_old(id):", "if False:",
        "outdated",
    ),
    Mutant(
        "take an entry above the program's level", "reference/log/arrival",
        " and value_level(value) <= self.settings.level_max", "",
        "malformed",
    ),
    Mutant(
        "finish an upgrade though a member is old", "reference/log/members",
        "levels.of_peer(id) < levels.supported", "not levels.of_peer(id)",
        "upgrade",
    ),
    Mutant(
        "take a cell with data for a new one", "reference/log/levels",
        "is_newest = self.is_new_cell and", "is_newest =",
        "upgrade",
    ),
    Mutant(
        "leave the level out of a snapshot", "reference/log/members",
        "members, self.levels.current, self.managed)", "members, 1, False)",
        "upgrade",
    ),
    Mutant(
        "replay the log by the level of its directory", "reference/replica/state",
        "self.dbs.level = max(self.log.level(), ", "self.dbs.level = max(self.log.level_needed(), ",
        "upgrade",
    ),
    Mutant(
        "admit a command above the cell's level", "reference/replica/requests",
        "if level <= self.log.level_served():", "if level <= self.log.level_supported():",
        "upgrade",
    ),
    Mutant(
        "forward a command to a master that lacks it", "reference/replica/admission",
        "return LEVEL_PASSED_ON if level <= self.log.peer_level(master) else LEVEL_LACKING", "return LEVEL_PASSED_ON",
        "upgrade",
    ),
    Mutant(
        "refuse a command while the cell's level rises", "reference/replica/admission",
        "return LEVEL_AWAITED if level <= self.log.level_needed() else LEVEL_LACKING", "return LEVEL_LACKING",
        "bootstrap",
    ),
    Mutant(
        "restore a backup without its level", "disk/tools/restore",
        "format=format_of(level), ", "format=format_of(1), ",
        "runbook",
    ),
    Mutant(
        "recover a log without its level", "disk/tools/survey",
        "begins=best.begins, format=version)", "begins=best.begins)",
        "runbook",
    ),
    Mutant(
        "let a majority of blank disks begin a cell", "peers/handshake",
        "            self._check_beginning(hello)\n", "",
        "bootstrap",
    ),
    Mutant(
        "let blank disks outvote a generation", "host/roster",
        "        if hello.incarnation and hello.begun and kind is not None:\n"
        "            self._dissenters[hello.name] = _Dissenter(hello.past.lineage, hello.disk_id, now, counts_from)\n"
        "        if kind not in LOST or not hello.begun:\n",
        "        if hello.incarnation and kind is not None:\n"
        "            self._dissenters[hello.name] = _Dissenter(hello.past.lineage, hello.disk_id, now)\n"
        "        if kind not in LOST:\n",
        "bootstrap",
    ),
)
