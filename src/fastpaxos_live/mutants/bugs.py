"""The planted bugs, one line each (PML 6.3: a test is as strong as the bugs it finds)."""

from . import specification
from .core_mutant import SPEC, Mutant

# The plan that shows each of the specification's known mistakes soon; "relay" shows the others.
PLAN_OF = {
    "accepted below the promise": "lossy",
    "a promise counts without all its entries": "lossy",
    "entries of two promises make one": "aimed",
    "proposes below a reported chosen mark": "aimed",
    "acknowledgements of an older number count": "aimed",
    "the lease is moved by a resend": "aimed",
    "the master's lease is as long as the grants": "drift",
    "promises in the silence after a restart": "restart",
    "the epoch instance counts when it is proposed": "lossy",
    "a boost goes on after a foreign entry": "usurp",
    "a boost counts a promise without its entries": "usurp",
    "a refused propose raises the refuser": "aimed",
    "a promise in the log is forgotten": "restart",
    "a replica with a new disk votes at once": "disk",
    "a grant ignores the span": "mixed",
    "the silence follows the new setting": "mixed",
    "a longer span is granted before it is durable": "mixed",
}

# The same for connections. The others need requests that no client here sends: the model check covers them.
CONNECTION_PLAN_OF = {
    "a connection goes on though a reply is lost": "relay",
    "a reply overtakes those of another replica": "eager",
    "a read overtakes those that batches owe": "relay",
    "a request is passed on while batches owe replies": "eager",
    "a write is done while the master owes replies": "relay",
    "replies without a lease leave at the end": "eager",
    "the database changes though the transaction was not executed": "eager",
    "the database does not change with the transaction": "eager",
    "a request follows before it is known whether the transaction was executed": "eager",
}

# Chance hardly reaches these: 20 to 30 steps in one order, in a cell of five. The model check finds them.
UNSIMULATED = {
    "an attempt goes on with the promise of a lost disk",
    "a reign goes on with the promise of a lost disk",
    "values are proposed above a change that is not chosen",
}

# Exceptions that they raise before any check finds them.
RAISES = {"one promise is a majority": "IndexError"}

AROUND = (
    Mutant(
        "promise before the disk write", "log_group",
        "        if held.group <= self.log.disk.durable_group:\n",
        "        if m.type == M.M_LOGGED or held.group <= self.log.disk.durable_group:\n",
        "restart",
    ),
    Mutant(
        "answer a read after the lease ended in a pause", "replica_reads",
        '        covered = not replica.config.get("quorum_reads", False) and replica.log.may_read()\n',
        "        covered = replica.serving()\n",
        "relay",
    ),
    Mutant(
        "take a broken connection for the end of the lease", "log_paxos",
        "            self.events.raise_event(M.M_GONE, source=peer)\n",
        "            if peer == self.acceptor.master:\n"
        "                self.acceptor.until = min(self.acceptor.until, self.now)\n"
        "            self.events.raise_event(M.M_GONE, source=peer)\n",
        "sever",
    ),
    Mutant(
        "check the lease by the clock from before the reads", "replica",
        "        self.clock(boot_us, wall_ms)\n        self.log.tick()\n",
        "        self.log.tick()\n",
        "relay",
    ),
    Mutant(
        "release held reads without a heartbeat", "replica_reads",
        "covered or replica.log.confirmed(client.held_since)",
        "covered or client.held_since < replica.now",
        "relay",
    ),
    Mutant(
        "begin a connection with the leftovers of the last one", "log_wire",
        "        link.input.clear()\n        link.output.clear()\n",
        "        link.input.clear()\n",
        "relay",
    ),
    Mutant(
        "propose a batch twice", "replica_values",
        "        log.propose(value)\n",
        "        log.propose(value)\n        log.propose(value)\n",
        "relay",
    ),
    Mutant(
        "take another replica's batch for its own", "replica_values",
        "batch is not None and batch.checksum == header.checksum",
        "batch is not None",
        "lossy",
    ),
    Mutant(
        "say of an unknown outcome that nothing was done", "replica_replies",
        "client.end_with(ERR_UNKNOWN[reason])",
        "client.end_with(ERR_NOT_DONE[reason])",
        "relay",
    ),
    Mutant(
        "report a failed batch before the requests in flight", "replica_replies",
        "            elif client.pending and last is not None:\n",
        "            elif client.pending and last is None:\n",
        "relay",
    ),
    Mutant(
        "stamp a value anew on take-over", "log_send",
        "            return offer\n",
        "            return offer[:8] + (int.from_bytes(offer[8:16], 'little') + 5000).to_bytes(8, 'little')"
        " + offer[16:]\n",
        "relay",
    ),
    # Disks that hang
    Mutant(
        "stay master while only the others' disks write", "log_stall",
        "if moved >= self.log.quorum:", "if False:",
        "hang",
    ),
    Mutant(
        "leave the mastership though no other replica can write", "log_stall",
        "if moved >= self.log.quorum:", "if moved >= 0:",
        "hang",
    ),
    Mutant(
        "let the open batch wait without an end", "replica_replies",
        "if replica.open.hooks and replica.now - replica.open.opened_us > limit:", "if False:",
        "hang",
    ),
    Mutant(
        "let requests in flight wait without end", "replica_replies",
        "if replica.now - replica.flights[instance].sealed_us > limit:", "if False:",
        "hang",
    ),
    # Settings that may differ between replicas, and those that may not
    Mutant(
        "forget at a start what earlier lives granted", "log_paxos",
        'silence=max(config["lease_us"], config.get("silence_us", 0))', 'silence=config["lease_us"]',
        "mixed",
    ),
    Mutant(
        "seed the table's hash at each replica alone", "replica",
        'Databases(config.get("hash_seed", self.seed))', 'Databases(config["seed"])',
        "relay",
    ),
    # The time in force
    Mutant(
        "believe the higher clock of two", "replica_clock",
        "agreed = sorted(walls, reverse=True)[quorum - 1]", "agreed = sorted(walls)[len(walls) // 2]",
        "clocks",
    ),
    Mutant(
        "begin at the master's clock, whatever the others say", "replica_clock",
        "wall if wall <= agreed else min(wall, agreed + CLOCK_BOUND_MS)", "wall",
        "clocks",
    ),
    Mutant(
        "count a clock for each time that a promise arrives", "log_events",
        "self.walls[m.sender] = max(self.walls.get(m.sender, ahead), ahead)", "self.walls[len(self.walls)] = ahead",
        "crowd",
    ),
    # The log around the machines
    Mutant(
        "count entries accepted below an entry as chosen on replay", "log_replay",
        "(1 if frame.type == LEARN else SLOTS)", "1",
        "restart",
    ),
    Mutant(
        "let an answer wait for the write group before its own", "log_disk",
        "return self.group if self.frames else self.group - 1", "return self.group - 1",
        "restart",
    ),
    Mutant(
        "note the place of an entry without its group's header", "log_disk",
        "position = self.base + HEADER_BYTES + self.size", "position = self.base + self.size",
        "lossy",
    ),
    Mutant(
        "ask for chosen entries from one too high", "log_catchup",
        "FETCH, instance=self.fetch_first, ", "FETCH, instance=self.fetch_first + 1, ",
        "lossy",
    ),
    Mutant(
        "report entries as accepted at the promised number", "log_send",
        "instance=instance, extra=entry.number,", "instance=instance, extra=promise.number,",
        "lossy",
    ),
    Mutant(
        "forget what lies above the entry accepted last", "log_entries",
        "self.highest = max(self.highest, m.instance)", "self.highest = m.instance",
        "lossy",
    ),
    Mutant(
        "keep half a frame from one connection to the next", "log_wire",
        "        link.input.clear()\n", "",
        "swarm",
    ),
    # Batches, forwarding and time
    Mutant(
        "file a batch under the instance before its own", "replica_values",
        "replica.flights[log.proposed() + 1] = batch", "replica.flights[log.proposed()] = batch",
        "relay",
    ),
    Mutant(
        "say that nothing in flight was done when the mastership ends", "replica_values",
        "        self.replica.replies.fail_open(CHANGED)\n",
        "        self.replica.replies.fail_open(CHANGED)\n        while self.replica.flights:\n"
        "            self.replica.replies.fail(self.replica.flights.popitem()[1])\n",
        "relay",
    ),
    Mutant(
        "answer reads of a READONLY connection from the follower's state", "replica_requests",
        "        if replica.serving():\n            return",
        "        if client.readonly and client.kind == READ and machine.connection_quiet(client):\n"
        "            replica.replies.read(client, replica.shown_ms())\n"
        "            replica.mark_ready(client)\n            return True\n"
        "        if replica.serving():\n            return",
        "eager",
    ),
    Mutant(
        "redirect a client to the replica it is at", "replica_requests",
        'self.replica.config["clients"][master - 1]', 'self.replica.config["clients"][self.replica.me - 1]',
        "restart",
    ),
    Mutant(
        "apply a batch of another epoch", "replica_values",
        "header.kind == OPERATIONS and header.epoch == replica.dbs.shared.epoch:", "header.kind == OPERATIONS:",
        "relay",
    ),
    Mutant(
        "expire keys by each replica's clock", "replica_values",
        "replica.dbs.expire(replica.time_ms)", "replica.dbs.expire(replica.wall)",
        "relay",
    ),
    Mutant(
        "show expired keys until the next write removes them", "replica_values",
        "replica.dbs.expire(replica.time_ms)", "0",
        "relay",
    ),
    Mutant(
        "count the time left by the wall clock", "replica",
        "min(self.clock_ms(), self.time_ms + SHOWN_AHEAD_MS)", "self.wall",
        "clocks",
    ),
    # Work of the store
    Mutant(
        "grow the table at once", "db_store",
        "shared.moved += self.move(MOVED_SLOTS)", "shared.moved += self.move(self.old_slots)",
        "swarm",
    ),
    # What one turn does
    Mutant(
        "execute requests until no more are left", "replica_progress",
        "return self.spent >= self.most", "return False",
        "busy",
    ),
    Mutant(
        "give a client as many requests as it has sent", "replica_requests",
        "            if replica.turns.is_busy():\n                machine.connection_busy(client)\n"
        "                replica.turns.queue(client)\n                break\n", "",
        "busy",
    ),
    Mutant(
        "work for new input as if nothing had been fed before", "replica_face",
        "        self.keeping.weigh(client)\n        if len(client.input)",
        "        self.turns.spent = 0\n        self.keeping.weigh(client)\n        if len(client.input)",
        "busy",
    ),
    # Replies, and the streams that carry them
    Mutant(
        "count replies that were dropped", "replica_client",
        "        self.output.clear()\n        self.replies = 0\n", "        self.output.clear()\n",
        "eager",
    ),
    Mutant(
        "swallow the errors of the open batch", "replica_replies",
        "            else:\n                client.write(reply)\n",
        "            else:\n                client.replies += 1\n",
        "eager",
    ),
    Mutant(
        "send replies in one frame, however long", "replica_forward",
        "payload = bytes(client.output[:REPLIES_BYTES_MAX])", "payload = bytes(client.output)",
        "bulk",
    ),
    Mutant(
        "call unknown what found the channel full", "replica_forward",
        "            self._wait(client)\n            return\n",
        "            self.replica.replies.fail_unknown(client, CHANGED)\n            return\n",
        "choke",
    ),
    Mutant(
        "stay bound to the master before", "replica_forward",
        "        if leader == self.leader:\n", "        if leader >= 0:\n",
        "eager",
    ),
    Mutant(
        "forget what a stream owed at its end", "replica_forward",
        "            self._end(client, min(frame.flags - 1, CUT_OFF))\n", "            client.forwarded = 0\n",
        "eager",
    ),
    Mutant(
        "report forwarded requests as not done", "replica_forward",
        "            self.replica.replies.fail_unknown(client, reason)\n        elif unsent:\n",
        "            unsent, client.forwarded = unsent + client.forwarded, 0\n        if unsent:\n",
        "eager",
    ),
    Mutant(
        "say of what timed out in flight that it was not done", "replica_replies",
        "                    self.fail_unknown(client, LATE)\n",
        "                    client.write(ERR_NOT_DONE[LATE])\n",
        "eager",
    ),
    Mutant(
        "take any value that a peer sends", "log_arrival",
        "frame.instance > 0 and log.host.is_sound(frame.payload)", "frame.instance > 0",
        "malformed",
    ),
    Mutant(
        "go on with a log that can't be read", "log_catchup",
        "                if start < self.log.disk.vouched:\n                    return instance\n", "",
        "rotten",
    ),
    Mutant(
        "compare histories of different lengths", "log_history",
        "entries.history_at(instance) != hash", "entries.index[instance - 2].history != hash",
        "relay",
    ),
    Mutant(
        "never report to the master how much a client took", "replica_forward",
        "        return bool(client.forward_peer and not client.output and unreported >= OUTPUT_BYTES_MAX // 4)",
        "        return False", "bulk",
    ),
    # What others know of a disk, and the end of a log
    Mutant(
        "keep the notes about others' disks in memory only", "peers/notes",
        "self._known = dict(past.notes)", "self._known = {}",
        "backups",
    ),
    Mutant(
        "compare only how often a disk was started", "peers/notes",
        'from {began}" if began < note.instance else ""', 'from {began}" if began < 0 else ""',
        "backups",
    ),
    Mutant(
        "go on though a peer knows more of the disk", "peers/notes",
        'raise Forgotten(f"lost state: the others know more of this disk: {lost}")', "return",
        "backups",
    ),
    Mutant(
        "cut a damaged last group like a torn one", "disk/recovery",
        "    if _lacks_sectors(read, position, end, cell_id):\n", "    if dirty > position:\n",
        "ends",
    ),
    Mutant(
        "take the zeros of a value for sectors that were not written", "disk/recovery",
        "return zeros > group.zeros + group.sparse", "return zeros > 0",
        "ends",
    ),
    Mutant(
        "take the last group for durable because it can be read", "disk/startup",
        "        return found.last\n", "        return found.position\n",
        "ends",
    ),
    # Snapshots, and where the log begins
    Mutant(
        "begin the log after an entry that is needed", "log_disk",
        "(start for start in durable if start <= position)", "durable",
        "snapshots",
    ),
    Mutant(
        "begin the log where a later snapshot needs it", "disk/beginning",
        "replica.needs_from(handle.instance), handle", "replica.needs_from(handle.instance + 1), handle",
        "snapshots",
    ),
    Mutant(
        "fall back to a state before the log begins", "disk/beginning",
        "        if not instance and begins.instance:\n            break\n", "",
        "snapshots",
    ),
    Mutant(
        "count the epochs from the start again", "replica_face",
        "        self.dbs.shared.epoch, self.opened = epoch, opened\n", "",
        "snapshots",
    ),
    Mutant(
        "begin the log after a record whose successor is not durable", "log_begin",
        "(disk.replaced, disk.replacing)", "()",
        "cuts",
    ),
    Mutant(
        "redirect clients that did not ask for it", "replica_requests",
        "redirect == AUTO and client.redirect else", "redirect == AUTO else", "relay",
    ),
    Mutant(
        "forward the requests of all clients as of the newer protocol", "replica_forward",
        "flags=client.resp | client.database << 4", "flags=3 | client.database << 4", "eager",
    ),
    Mutant(
        "forward the requests of all clients for database 0", "replica_forward",
        "flags=client.resp | client.database << 4", "flags=client.resp", "eager",
    ),
    Mutant(
        "choose a database before earlier requests have left", "replica_requests",
        "            if not self.reply(client, OK):\n                return False  # earlier requests must reach "
        "another replica with their own database\n            client.database = client.data[0]\n"
        "            return True\n",
        "            client.database = client.data[0]\n            return self.reply(client, OK)\n", "eager",
    ),
    Mutant(
        "load all keys of a snapshot into one database", "db_databases",
        "self.of(database).load(chunk, count, version)", "self.of(0).load(chunk, count, version)", "snapshots",
    ),
    Mutant(
        "go on with a SCAN after the next key", "db_scan",
        "            return cursor << SCAN_COUNT_BITS, keys\n",
        "            return cursor + 1 << SCAN_COUNT_BITS, keys\n",
        "relay",
    ),
    # Memory that changes by itself
    Mutant(
        "count the memory of values that were replaced", "db_store",
        "        self._weigh(-entry_memory(key, entry))\n", "", "relay",
    ),
    Mutant(
        "take writes though the memory is full", "replica_requests",
        "if replica.memory_limit.refuses(client.data):", "if False:", "crammed",
    ),
    Mutant(
        "refuse repeated requests for lack of memory", "replica_memory",
        "return needed and not is_settled(self.replica.dbs, operation)", "return needed", "crammed",
    ),
    Mutant(
        "read values without a check", "db_store",
        "            self._compare_short(key, entry)\n", "            pass\n", "memory",
    ),
    Mutant(
        "leave out entries with a deadline when all are checked", "db_scrub",
        "            size += store.check(key)\n",
        "            size += store.check(key) if getattr(store.peek(key), 'deadline', 1) == 0 else 1\n",
        "memory",
    ),
    Mutant(
        "check the same entries all the time", "db_scrub",
        "Place(database, next_) if next_ else self._next(database)", "Place()",
        "memory",
    ),
    Mutant(
        "go on with another state than a majority", "replica_compare",
        "            self.replica.dbs.shared.blame(FAULT_STATE if self.same_at else FAULT_START)\n", "",
        "memory",
    ),
    Mutant(
        "believe the master's state without a majority", "replica_compare",
        "            self._doubt(master, hash, self.replica.log.applied(), own)\n",
        "            self.replica.dbs.shared.blame(FAULT_STATE)\n",
        "memory",
    ),
    Mutant(
        "blame the disk for what the memory has changed", "replica_compare",
        "FAULT_STATE if self.same_at else FAULT_START", "FAULT_START",
        "memory",
    ),
    Mutant(
        "write a snapshot of whatever the memory has", "db_snapshot",
        "        self._compare(key, entry)\n", "",
        "memory",
    ),
    Mutant(
        "leave a client alone that has taken its replies", "replica_replies",
        "        if client.connection == machine.CONNECTION_FULL or self.replica.forwarding.must_report(client):\n",
        "        if self.replica.forwarding.must_report(client):\n",
        "bulk",
    ),
    # MultiOps, versions and the epoch
    Mutant(
        "end a MultiOp at a command that fails", "db_apply",
        "        replies.append(_part(call, part, replied))\n",
        "        fails = replies[-1:] and replies[-1].startswith(b'-')\n"
        "        replies.append(replies[-1] if fails else _part(call, part, replied))\n",
        "relay",
    ),
    Mutant(
        "execute ELSE after THEN", "db_apply",
        "    return array(replies) if plain else array([array(results), array(replies)])\n",
        "    for part in parts[tests + count :] if passed else ():\n        _part(call, part, 0)\n"
        "    return array(replies) if plain else array([array(results), array(replies)])\n",
        "relay",
    ),
    Mutant(
        "execute a MultiOp whose last test succeeds", "db_apply",
        "passed = all(result == integer(1) for result in results)",
        "passed = not results or results[-1] == integer(1)",
        "relay",
    ),
    Mutant(
        "test the state from before the batch", "db_apply",
        "    results = [_reply(call.all, test, 0, call.time_ms, call.resp, call.asked) for test in parts[:tests]]\n",
        "    if call.all.__dict__.get('batch_ms') != call.time_ms:\n"
        "        call.all.__dict__.update(batch_ms=call.time_ms, seen={})\n"
        "    results = [\n        call.all.__dict__['seen'].setdefault(\n"
        "            bytes(test), _reply(call.all, test, 0, call.time_ms, call.resp, call.asked))\n"
        "        for test in parts[:tests]]\n",
        "relay",
    ),
    Mutant(
        "execute a MultiOp of another epoch", "replica_values",
        "header.kind == OPERATIONS and header.epoch == replica.dbs.shared.epoch:",
        "header.kind == OPERATIONS and (\n"
        "            header.epoch == replica.dbs.shared.epoch or value[VALUE_BYTES + 16 :][:1] == b'1'):",
        "relay",
    ),
    Mutant(
        "take a MultiOp for one of the present epoch", "db_multiop",
        "order = _order(call.all.shared.epoch, call.arg)", "order = 0",
        "relay",
    ),
    Mutant(
        "keep the epoch when the same replica is master again", "replica_values",
        "        replica.dbs.shared.epoch += 1\n",
        "        opened = int.from_bytes(payload[:EPOCH_BYTES], 'little')\n"
        "        replica.dbs.shared.epoch += (opened ^ replica.opened) >> 16 & 255 > 0\n",
        "relay",
    ),
    Mutant(
        "show the epoch that a replica knows", "replica_requests",
        "        if replica.serving():\n            return",
        "        if client.kind == READ and client.data[16] == 73 and machine.connection_quiet(client):\n"
        "            replica.replies.read(client, replica.shown_ms())\n"
        "            replica.mark_ready(client)\n            return True\n"
        "        if replica.serving():\n            return",
        "eager",
    ),
    Mutant(
        "keep the version when only the deadline changes", "db_store",
        "deadline_ms, old.form, self._shared.stamp)", "deadline_ms, old.form, old.version)",
        "relay",
    ),
    Mutant(
        "forget what earlier masters showed of the time within a write", "db_keys",
        "max(call.time_ms, call.all.shared.least_ms)", "call.time_ms",
        "clocks",
    ),
    Mutant(
        "execute a transaction though a watched key has changed", "db_multiop",
        "integer(_is_unchanged(call, key))", "integer(1)",
        "relay",
    ),
    Mutant(
        "forget what the clients of other replicas watch", "replica_transaction",
        "        self._open(client)\n        assert queue.parts is not None\n",
        "        queue.parts, queue.counts = bytearray(), [0, 0, 0]\n",
        "relay",
    ),
    Mutant(
        "pass on a transaction to a master that watches nothing", "replica_transaction",
        "if master and master == client.forward_peer and client.stream == queue.away:", "if master:",
        "watches",
    ),
    # Sessions
    Mutant(
        "execute a repeated request again", "db_session",
        "if call.arg != number:", "if call.arg != number or number:",
        "sessions",
    ),
    Mutant(
        "execute a late copy of a request", "db_session",
        "return ERR_EARLIER if call.arg < number else None", "return None",
        "sessions",
    ),
    Mutant(
        "end all sessions with FLUSHALL", "db_databases",
        "            if number != SESSIONS_AT:\n                store.clear()\n", "            store.clear()\n",
        "sessions",
    ),
    Mutant(
        "load snapshots without sessions", "db_databases",
        "self.of(database).load(chunk, count, version)",
        "self.of(database).load(chunk, count, version) if database != SESSIONS_AT else None",
        "sessions",
    ),
)

# Names that bugs had in a release: `sim --mutant` takes them, too.
FORMER_NAMES = {
    "promise not durable before it is told": "promise sent before it is durable",
    "own promise told before it is durable": "own promise sent before it is durable",
    "send held reads when the mastership ends": "replies without a lease leave at the end",
    "take another's batch for the own one": "take another replica's batch for its own",
    "tell of a failed batch before what is in flight": "report a failed batch before the requests in flight",
    "answer a read behind a write at once": "a read overtakes those that batches owe",
    "count what was accepted below an entry as chosen on replay":
        "count entries accepted below an entry as chosen on replay",
    "forward while own replies are outstanding": "a request is passed on while batches owe replies",
    "expire keys by the own clock": "expire keys by each replica's clock",
}  # fmt: skip

PLANTED = (
    *(
        Mutant(
            mutant.name, SPEC + mutant.file, mutant.old, mutant.new,
            PLAN_OF.get(mutant.name, "relay"), RAISES.get(mutant.name, ""),
        )
        for mutant in specification.MUTANTS if mutant.name not in UNSIMULATED
    ),
    *(
        Mutant(mutant.name, SPEC + mutant.file, mutant.old, mutant.new, CONNECTION_PLAN_OF[mutant.name])
        for mutant in specification.CONNECTION_MUTANTS if mutant.name in CONNECTION_PLAN_OF
    ),
    *AROUND,
)

BY_NAME = {mutant.name: mutant for mutant in PLANTED}
BY_NAME |= {former: BY_NAME[name] for former, name in FORMER_NAMES.items()}
