"""Planted bugs in witnesses, and in what their peers do for them."""

from fastpaxos_live.mutants.core_mutant import Mutant

FILES, COPIES, BATCH = "host/snapshot_files", "host/copies", "reference/replica/batch"
COMPARE = "reference/replica/compare"
AT_WITNESS = "if op_code(value, at) == OP_CLOCK or op_has(value[at : at + op_size(value, at)], SETS_TABLE):"

MUTANTS = (
    Mutant(
        "a witness writes snapshots of its empty store",
        COPIES,
        "        if (source := self._source()) is None:\n",
        "        self._confirm = lambda since_us: sleep(0)\n"
        "        return await self._escalate()\n"
        "        if (source := self._source()) is None:\n",
        "copies",
    ),
    Mutant(
        "a witness cuts its log at its commit index",
        COPIES,
        "        self._failed_source = 0\n        return",
        "        instance, history, *_ = self._replica.begin_snapshot()\n"
        "        self._replica.end_snapshot()\n"
        "        self._replica.forget_log(instance, self._replica.needs_from(instance), history)\n"
        "        self._failed_source = 0\n        return",
        "copies",
    ),
    Mutant(
        "a witness keeps only the head of a copy",
        FILES,
        "        await self.run(give_name, directory, handle.instance, ARRIVING)\n",
        "        head = SnapshotWriter(directory, self._data_dir.meta.cell_id, handle)\n"
        "        await self.run(head.begin)\n"
        "        await self.run(give_name, directory, handle.instance, '.new')\n"
        "        await self.run(head.discard, None)\n",
        "copies",
    ),
    Mutant(
        "a copy gets its name before the log is synced",
        "disk/snapshots",
        "    sync_log(directory)  # without the log that leads to the snapshot, no start could use it\n",
        "",
        "copies",
    ),
    Mutant(
        "a witness applies a batch of an earlier epoch",
        BATCH,
        "        elif dbs.level >= LEVEL_PRIMARY_ORDER:",
        "        elif self.log.is_witness() and header.kind == OPERATIONS:\n"
        "            self._apply_at_witness(value)\n"
        "            dbs.shared.epoch += 1\n"
        "        elif dbs.level >= LEVEL_PRIMARY_ORDER:",
        "copies",
    ),
    Mutant(
        "a witness counts no operations",
        BATCH,
        "self.operations += header.operations",
        "self.operations += header.operations * (not self.log.is_witness())",
        "copies",
    ),
    Mutant(
        "a witness names a copy before its log has the entries",
        FILES,
        "while not self._leads_to(handle.instance) or (fits",
        "while (fits",
        "copies",
    ),
    Mutant(
        "a witness waits for its log in place of installing a snapshot",
        "host/transfers",
        "if handle.instance <= replica.delivered():",
        "if handle.instance <= replica.delivered() or replica.is_witness():",
        "copies",
    ),
    Mutant(
        "a witness takes a sub-lease",
        "reference/log/settings",
        '{"sub_leases": False} if config.get("witness") else {}',
        "{}",
        "copies",
    ),
    Mutant("a witness skips the users", BATCH, AT_WITNESS, "if op_code(value, at) == OP_CLOCK:", "copies"),
    Mutant(
        "a witness skips the clock's offset",
        BATCH,
        AT_WITNESS,
        "if op_has(value[at : at + op_size(value, at)], SETS_TABLE):",
        "copies",
    ),
    Mutant(
        "a witness forgets the users at a start",
        "disk/snapshots",
        "in _OF_WITNESS]",
        "in _OF_WITNESS[1:]]",
        "copies",
    ),
    Mutant(
        "an extent spans two numbers",
        "reference/log/extents",
        "            and last.number == number\n",
        "",
        "copies",
    ),
    Mutant("a witness waits for an election", "reference/log/timers", " or m.witness:", ":", "copies"),
    Mutant(
        "a witness confirms a state",
        COMPARE,
        "        if self.log.is_witness():\n            return False\n",
        "        if self.log.is_witness():\n            return True\n",
        "copies",
    ),
    Mutant("a witness answers COMPARE", COMPARE, " or self.log.is_witness():", ":", "copies"),
    Mutant("a witness keeps a copy of another log", FILES, "        if not fits:\n", "        if False:\n", "copies"),
    Mutant(
        "a lone store takes no snapshot",
        "host/snapshots",
        "return is_late or is_old and not has_peer",
        "return False",
        "copies",
    ),
    Mutant(
        "a lone store forgets that a peer has differed",
        "host/snapshots",
        ' or checks["differed_us"] > checks["same_us"]',
        "",
        "copies",
    ),
    Mutant("a witness counts as a leader", "host/tolerance", "left.difference(witnesses)", "left", "copies"),
)
