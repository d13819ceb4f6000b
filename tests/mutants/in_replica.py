"""Planted bugs in the replica of the reference core."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "answer a read after the lease ended in a pause", "reference/replica/held",
        "        covered = self.is_covered()\n",
        "        covered = log.serving()\n",
        "failover",
    ),
    Mutant(
        "check the lease by the clock from before the reads", "reference/replica/state",
        "        self.clock(boot_us, wall_ms)\n        self.scripts",
        "        self.scripts",
        "failover",
    ),
    Mutant(
        "release held reads without a confirmation", "reference/replica/held",
        "covered or client.round <= log.confirmed_round()",
        "covered or client.held_since < self.clock.now",
        "failover",
    ),
    Mutant(
        "trust the lease of a machine that was frozen", "reference/replica/held",
        "self.log.may_read() if self.is_leased else self.log.quorum() == 1", "self.log.may_read()",
        "vm_pause",
    ),
    Mutant(
        "confirm a read by a round that began before it", "reference/replica/held",
        "else self.log.next_round()", "else self.log.next_round() - 1",
        "vm_pause",
    ),
    Mutant(
        "send the held replies of a mastership that has ended", "reference/replica/held",
        "if client.round <= self.log.confirmed_round() and not", "if not",
        "vm_pause",
    ),
    Mutant(
        "propose a batch twice", "reference/replica/batch",
        "        log.propose(value)\n",
        "        log.propose(value)\n        log.propose(value)\n",
        "failover",
    ),
    Mutant(
        "take another replica's batch for its own", "reference/replica/batch",
        "batch is not None and batch.checksum == header.checksum",
        "batch is not None",
        "lossy",
    ),
    Mutant(
        "say of an unknown outcome that nothing was done", "reference/replica/replies",
        "client.write_last(ERR_UNKNOWN[reason])",
        "client.write_last(ERR_NOT_DONE[reason])",
        "failover",
    ),
    Mutant(
        "report a failed batch before the requests in flight", "reference/replica/batch",
        "            elif client.pending and last is not None:\n",
        "            elif client.pending and last is None:\n",
        "failover",
    ),
    Mutant(
        "let the open batch wait without an end", "reference/replica/batch",
        "if self.open.hooks and (self.clock.now - self.open.opened_us > limit or self._overdue_in(self.open, limit)):",
        "if False:",
        "hang",
    ),
    Mutant(
        "let requests in flight wait without end", "reference/replica/batch",
        "if self.clock.now - self.in_flight[instance].sealed_us > limit:", "if False:",
        "hang",
    ),
    Mutant(
        "seed the table's hash at each replica alone", "reference/replica/state",
        'Databases(config.get("hash_seed", config["cell_id"]))', 'Databases(config["seed"])',
        "failover",
    ),
    Mutant(
        "believe the higher clock of two", "reference/replica/clock",
        "agreed = sorted(walls, reverse=True)[quorum - 1]", "agreed = sorted(walls)[len(walls) // 2]",
        "uncopied_clocks",
    ),
    Mutant(
        "begin at the master's clock, whatever the others say", "reference/replica/clock",
        "wall if wall <= agreed else min(wall, agreed + CLOCK_BOUND_MS)", "wall",
        "uncopied_clocks",
    ),
    Mutant(
        "file a batch under the instance before its own", "reference/replica/batch",
        "self.in_flight[log.proposed() + 1] = batch", "self.in_flight[log.proposed()] = batch",
        "failover",
    ),
    Mutant(
        "say that nothing in flight was done when the mastership ends", "reference/replica/state",
        "            self.batches.fail_open(MASTER_CHANGED)\n",
        "            self.batches.fail_open(MASTER_CHANGED)\n"
        "            while self.batches.in_flight:\n"
        "                self.batches._fail(self.batches.in_flight.popitem()[1])\n",
        "failover",
    ),
    Mutant(
        "answer reads of a READONLY connection from the follower's state", "reference/replica/requests",
        "        if self.log.serving():\n            if self.held",
        "        if client.readonly and client.kind == READ and machine.connection_quiet(client):\n"
        "            self.replies.read(client, client.command, client.data, self.reads.clock.shown_ms(), False)\n"
        "            self.clients.touch(client)\n            return True\n"
        "        if self.log.serving():\n            if self.held",
        "open_loop",
    ),
    Mutant(
        "redirect a client to the replica it is at", "reference/replica/admission",
        'self.addresses.get(master, "")', 'self.addresses[self.config["replica"]]',
        "restart",
    ),
    Mutant(
        "apply a batch of another epoch", "reference/replica/batch",
        "header.kind == OPERATIONS and header.epoch == dbs.shared.epoch:", "header.kind == OPERATIONS:",
        "failover",
    ),
    Mutant(
        "expire keys by each replica's clock", "reference/replica/batch",
        "dbs.expire(clock.time_ms)", "dbs.expire(clock.wall)",
        "failover",
    ),
    Mutant(
        "show expired keys until the next write removes them", "reference/replica/batch",
        "dbs.expire(clock.time_ms)", "0",
        "failover",
    ),
    Mutant(
        "count the time left by the wall clock", "reference/replica/state",
        "        self._wall_ms = wall_ms\n",
        "        self._wall_ms = wall_ms\n        self.times.shown_ms = lambda: wall_ms\n",
        "clocks",
    ),
    Mutant(
        "execute requests until no more are left", "reference/replica/client",
        "return self.spent >= self.work_max", "return False",
        "busy",
    ),
    Mutant(
        "give a client as many requests as it has sent", "reference/replica/requests",
        "if self.scheduler.is_busy() and client.waiter is None:", "if False:",
        "busy",
    ),
    Mutant(
        "work for new input as if nothing had been fed before", "reference/api/replica",
        "        self.limits.limit_input(client)\n",
        "        self.scheduler.spent = 0\n        self.limits.limit_input(client)\n",
        "busy",
    ),
    Mutant(
        "count replies that were dropped", "reference/replica/client",
        "        self.output.clear()\n        self.replies = 0\n", "        self.output.clear()\n",
        "partitions",
    ),
    Mutant(
        "swallow the errors of the open batch", "reference/replica/batch",
        "            else:\n                client.write(reply)\n",
        "            else:\n                client.replies += 1\n",
        "open_loop",
    ),
    Mutant(
        "send replies in one frame, however long", "reference/replica/forward",
        "payload = bytes(client.output[:REPLIES_BYTES_MAX])", "payload = bytes(client.output)",
        "bulk",
    ),
    Mutant(
        "report an unknown outcome for a request that was never sent", "reference/replica/forward",
        "            self._block(client)\n        elif is_bulk and is_part:\n",
        "            self.replies.fail_unknown(client, MASTER_CHANGED)\n        elif is_bulk and is_part:\n",
        "backpressure",
    ),
    Mutant(
        "stay bound to the master before", "reference/replica/forward",
        "        if leader == self.leader:\n", "        if leader >= 0:\n",
        "open_loop",
    ),
    Mutant(
        "forget what a stream owed at its end", "reference/replica/forward",
        "            (self._leave if reason == MASTER_CHANGED else self.end)(client, reason)\n",
        "            stream.unanswered = 0\n", "partitions",
    ),
    Mutant(
        "report forwarded requests as not done", "reference/replica/forward",
        "            self.replies.fail_unknown(client, reason)\n",
        "            client.stream.unsent, client.stream.unanswered = client.open_requests(), 0\n",
        "open_loop",
    ),
    Mutant(
        "say of what timed out in flight that it was not done", "reference/replica/batch",
        "self.replies.fail_unknown(client, TIMED_OUT)\n                self._account()",
        "client.write(ERR_NOT_DONE[TIMED_OUT])\n                self._account()",
        "open_loop",
    ),
    Mutant(
        "never report to the master how much a client took", "reference/replica/client",
        "        return bool(self.stream.master and not self.output and unreported >= OUTPUT_BYTES_MAX // 4)",
        "        return False", "bulk",
    ),
    Mutant(
        "count the epochs from the start again", "reference/api/replica",
        "        self.dbs.shared.epoch, self.batches.opened = epoch, opened\n", "",
        "snapshots",
    ),
    Mutant(
        "redirect clients that did not ask for it", "reference/replica/admission",
        "redirect == AUTO and client.redirect else", "redirect == AUTO else", "failover",
    ),
    Mutant(
        "forward the requests of all clients as of the newer protocol", "reference/replica/forward",
        "flags=resp | stream.database << 4", "flags=resp | 1 | stream.database << 4", "open_loop",
    ),
    Mutant(
        "forward the requests of all clients for database 0", "reference/replica/forward",
        "flags=resp | stream.database << 4", "flags=resp", "open_loop",
    ),
    Mutant(
        "choose a database before earlier requests have left", "reference/replica/forward",
        "flags=resp | stream.database << 4", "flags=resp | client.database << 4", "failover",
    ),
    Mutant(
        "an echo leaves the master in the database before it", "reference/replica/echoes",
        'client.command, client.database = "", args[1][0]', 'client.command = ""',
        "open_loop",
    ),
    Mutant(
        "take writes though the memory is full", "reference/replica/admission",
        "if self._lacks_memory(operation):", "if False:", "memory_full",
    ),
    Mutant(
        "refuse repeated requests for lack of memory", "reference/replica/admission",
        "return needed and not is_settled(self.dbs, operation)", "return needed", "memory_full",
    ),
    Mutant(
        "go on after a state divergence", "reference/replica/compare",
        "            self.dbs.shared.blame(FAULT_STATE if self.same_at else FAULT_START)\n", "",
        "divergence",
    ),
    Mutant(
        "believe the master's state without a majority", "reference/replica/compare",
        "            self._diverge(master, hash, self.log.applied(), own)\n",
        "            self.dbs.shared.blame(FAULT_STATE)\n",
        "memory",
    ),
    Mutant(
        "blame the disk for what the memory has changed", "reference/replica/compare",
        "FAULT_STATE if self.same_at else FAULT_START", "FAULT_START",
        "memory",
    ),
    Mutant(
        "leave a client alone that has taken its replies", "reference/replica/replies",
        "        if client.connection == machine.CONNECTION_FULL or client.must_report():\n",
        "        if client.must_report():\n",
        "bulk",
    ),
    Mutant(
        "execute a MultiOp of another epoch", "reference/replica/batch",
        "header.kind == OPERATIONS and header.epoch == dbs.shared.epoch:",
        "header.kind == OPERATIONS and (\n"
        "            header.epoch == dbs.shared.epoch or value[VALUE_BYTES + 16 :][:1] == b'1'):",
        "clocks",
    ),
    Mutant(
        "keep the epoch when the same replica is master again", "reference/replica/batch",
        "        shared.epoch += 1\n",
        "        opened = int.from_bytes(payload[:EPOCH_BYTES], 'little')\n"
        "        shared.epoch += (opened ^ self.opened) >> 16 & 255 > 0\n",
        "failover",
    ),
    Mutant(
        "show the epoch that a replica knows", "reference/replica/requests",
        "        if self.log.serving():\n            if self.held",
        "        if client.kind == READ and client.data[16] == 73 and machine.connection_quiet(client):\n"
        "            self.replies.read(client, client.command, client.data, self.reads.clock.shown_ms(), False)\n"
        "            self.clients.touch(client)\n            return True\n"
        "        if self.log.serving():\n            if self.held",
        "open_loop",
    ),
    Mutant(
        "forget what the clients of other replicas watch", "reference/replica/transaction",
        "        self._open(client)\n        assert queue.parts is not None\n",
        "        queue.parts, queue.counts = bytearray(), [0, 0, 0]\n",
        "failover",
    ),
    Mutant(
        "pass on a transaction to a master that watches nothing", "reference/replica/transaction",
        "if master and master == client.stream.master and client.stream.id == queue.watch_stream:", "if master:",
        "watches",
    ),
)
