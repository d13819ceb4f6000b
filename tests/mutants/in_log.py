"""Planted bugs in the log of the reference core."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "take a master for dead while its entry arrives", "spec/machines/election",
        "e.carrier, e.arriving = m.number, m.now + m.wait", "e.carrier, e.arriving = m.number, m.wait",
        "long_entries",
    ),
    Mutant(
        "give up while a majority takes an entry", "spec/machines/reign",
        "r.since, r.takers = m.now, NOBODY", "r.takers = NOBODY", "long_entries",
    ),
    Mutant(
        "count only whole frames as signs of life", "reference/log/arrival",
        "self._on_arriving(id, link.input, at, len(data))", "pass", "long_entries",
    ),
    Mutant(
        "promise before the disk write", "reference/log/events",
        "        if held.group <= self.disk.durable_group:\n",
        "        if m.type == M.M_LOGGED or held.group <= self.disk.durable_group:\n",
        "restart",
    ),
    Mutant(
        "take a broken connection for the end of the lease", "reference/log/paxos",
        "            self.events.raise_event(M.M_DISCONNECTED, source=id)\n",
        "            if id == self.acceptor.master:\n"
        "                self.acceptor.until = min(self.acceptor.until, self.time.now)\n"
        "            self.events.raise_event(M.M_DISCONNECTED, source=id)\n",
        "disconnect",
    ),
    Mutant(
        "begin a connection with the leftovers of the last one", "reference/log/peer",
        "        self.input.clear()\n        self.output.clear()\n",
        "        self.input.clear()\n",
        "failover",
    ),
    Mutant(
        "stamp a value anew on take-over", "reference/log/events",
        "            return offer\n",
        "            return offer[:8] + (int.from_bytes(offer[8:16], 'little') + 5000).to_bytes(8, 'little')"
        " + offer[16:]\n",
        "failover",
    ),
    Mutant(
        "stay master while only the others' disks write", "reference/log/timers",
        "if moved >= members.quorum:", "if False:",
        "hang",
    ),
    Mutant(
        "leave the mastership though no other replica can write", "reference/log/timers",
        "        reign, members = self.machines.reign, self.members\n",
        "        reign, members = self.machines.reign, self.members\n"
        "        if reign.state != M.REIGN_IDLE and self.disk.is_stalled(self.clock.now):\n"
        "            self.events.raise_event(M.M_STALLED)\n"
        "            return self.events.apply_chosen()\n",
        "hang",
    ),
    Mutant(
        "forget the leases granted before a restart", "reference/log/paxos",
        "silence=max(s.lease_us, s.silence_us)", "silence=s.lease_us",
        "mixed",
    ),
    Mutant(
        "count a clock for each time that a promise arrives", "reference/log/events",
        "peer, ahead = self.peers[m.sender], ",
        "peer, ahead = next((p for p in self.peers if not p.clock_known), self.peers[0]), ",
        "uncopied_clocks",
    ),
    Mutant(
        "count entries accepted below an entry as chosen on replay", "reference/log/replay",
        "(1 if frame.type == LEARN else SLOTS)", "1",
        "restart",
    ),
    Mutant(
        "let an answer wait for the write group before its own", "reference/log/disk",
        "return self.group if self.frames else self.group - 1", "return self.group - 1",
        "restart",
    ),
    Mutant(
        "note the place of an entry without its group's header", "reference/log/disk",
        "position = self.base + HEADER_BYTES + self.size", "position = self.base + self.size",
        "lossy",
    ),
    Mutant(
        "ask for chosen entries from one too high", "reference/log/catchup",
        "FETCH, instance=self.first, ", "FETCH, instance=self.first + 1, ",
        "lossy",
    ),
    Mutant(
        "report entries as accepted at the promised number", "reference/log/events",
        "instance=instance, extra=entry.number,", "instance=instance, extra=promise.number,",
        "lossy",
    ),
    Mutant(
        "forget what lies above the entry accepted last", "reference/log/entries",
        "self.highest = max(self.highest, m.instance)", "self.highest = m.instance",
        "lossy",
    ),
    Mutant(
        "keep half a frame from one connection to the next", "reference/log/peer",
        "        self.input.clear()\n", "",
        "swarm",
    ),
    Mutant(
        "take any value that a peer sends", "reference/log/arrival",
        "frame.instance > 0 and self.host.is_sound(value)", "frame.instance > 0",
        "malformed",
    ),
    Mutant(
        "go on with a log that can't be read", "reference/log/catchup",
        "                if start < self.disk.last_durable:\n                    return instance\n", "",
        "bit_rot",
    ),
    Mutant(
        "compare log hashes at different instances", "reference/log/divergence",
        "entries.hash_at(instance) != hash", "entries.index[instance - 2].hash != hash",
        "failover",
    ),
    Mutant(
        "compact a log entry that is needed", "reference/log/disk",
        "(start for start in durable if start <= position)", "durable",
        "snapshots",
    ),
    Mutant(
        "compact a record whose replacement is not durable", "reference/log/entries",
        "(disk.replaced, disk.replacing)", "()",
        "compaction",
    ),
)
