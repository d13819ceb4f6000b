"""Planted bugs in the code for a replica's files."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "cut a damaged last group like a torn one", "disk/recovery",
        "    if _lacks_sectors(read, position, end, cell_id):\n", "    if dirty > position:\n",
        "torn_tail",
    ),
    Mutant(
        "take the zeros of a value for sectors that were not written", "disk/recovery",
        "return zeros > group.zeros + group.sparse", "return zeros > 0",
        "torn_tail",
    ),
    Mutant(
        "take the last group for durable because it can be read", "disk/startup",
        "        return found.last\n", "        return found.position\n",
        "torn_tail",
    ),
    Mutant(
        "ignore the mark of the log", "disk/reconstruct",
        "if position < self._mark and not self._missing:", "if False:",
        "zeroes",
    ),
    Mutant(
        "write the mark with its group, before the sync", "disk/storage",
        "        self._written = position + len(data)\n",
        "        self._written = position + len(data)\n        self.mark and self.mark.write(self._written)\n",
        "zeroes",
    ),
    Mutant(
        "write the mark after the reply", "disk/storage",
        "        self._written = position + len(data)\n", "        self._written = position\n",
        "zeroes",
    ),
    Mutant(
        "write no mark for a promise", "disk/log_mark",
        "if position <= self.position:", "if position <= self.position + 128:",
        "zeroes",
    ),
    Mutant(
        "write the mark after a failed sync", "disk/storage",
        "                self._failed = error\n",
        "                self._failed = error\n                self.mark and self.mark.write(self._written)\n",
        "torn_tail",
    ),
    Mutant(
        "begin a run without the mark of what it has found", "host/host",
        "run, replica.durable_position())", "run, 0)",
        "zeroes",
    ),
    Mutant(
        "acknowledge a write before its synced mark", "disk/log_mark",
        "            if self.syncs_each:\n                self.sync()\n", "",
        "zeroes",
    ),
    Mutant(
        "leave the mark in the page cache", "host/log_mark",
        "if (position := synced_position()) > kept:", "if (position := synced_position()) < 0:",
        "zeroes",
    ),
    Mutant(
        "any majority elects after a crash", "spec/machines/crash",
        "c.partners, c.until = m.partners, m.now + m.wait", "c.partners, c.until = m.partners & {me}, m.now + m.wait",
        "lying_disk",
    ),
    Mutant(
        "a second start forgets the crash", "disk/datadir",
        "meta.crashed or has_crashed(meta, boot_id)", "has_crashed(meta, boot_id)",
        "lying_disk",
    ),
    Mutant(
        "compact the log beyond its snapshot", "disk/compaction",
        "replica.needs_from(handle.instance), handle", "replica.needs_from(handle.instance + 1), handle",
        "snapshots",
    ),
    Mutant(
        "fall back to a state before the first index", "disk/reconstruct",
        "        if not instance and begins.instance:\n            break\n", "",
        "lost_snapshot",
    ),
    Mutant(
        "drop a sound snapshot that lies after damage in the log", "disk/reconstruct",
        "                    raise _Ahead(instance, position)\n", "                    return False\n",
        "runbook",
    ),
    Mutant(
        "recover without a jump of the epoch", "disk/tools/recover",
        "chosen._replace(meta=meta, epoch=epoch)", "chosen._replace(meta=meta, epoch=chosen.epoch - EPOCHS)",
        "runbook",
    ),
    Mutant(
        "rank a log by its epoch alone", "disk/tools/survey",
        "self.epoch // EPOCHS, *self.last_write", "self.epoch // EPOCHS, self.epoch, 0",
        "runbook",
    ),
    Mutant(
        "back up a replica that lags behind the master", "disk/tools/backup",
        "    wanted = master.commit_index\n", "    wanted = 0\n",
        "runbook",
    ),
    Mutant(
        "restore over newer writes without being told to", "disk/tools/restore",
        "if not self._discard_newer:", "if whole_cell and not self._discard_newer:",
        "runbook",
    ),
)
