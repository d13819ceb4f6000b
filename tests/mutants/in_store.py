"""Planted bugs in the store and the commands of the reference core."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "give each short entry the names of the first template", "reference/commands/streams",
        "stored(c, fields, call.all.level))",  # not in codec/, which the simulator's model shares
        'e if (e := stored(c, fields, call.all.level))[:1] == b"*" else bytes(1) + e[1:])', "collections",
    ),
    Mutant(
        "evict a key that was written since it was chosen", "reference/commands/evict",
        ' and entry.version == int.from_bytes(victim[:-1], "little"):', ":",
        "eviction",
    ),
    Mutant(
        "refuse writes although eviction makes room", "reference/replica/admission",
        "return is_full and not self.may_evict()", "return is_full",
        "eviction",
    ),
    Mutant(
        "let writes in flight take a cache above its ceiling", "reference/replica/admission",
        "if self.meets_ceiling(client):", "if False:",
        "tight_cache",
    ),
    Mutant(
        "evict keys for a table that the victims free", "reference/replica/eviction",
        "sample.memory + store.freed_by_last(left)", "sample.memory",
        "eviction",
    ),
    Mutant(
        "list the keys that came after KEYS began", "reference/commands/scan",
        "if not journal.has(key, listing.begin)]", "]",
        "swarm",
    ),
    Mutant(
        "miss the keys that went after KEYS began", "reference/store/store",
        "self._note(key, entry.deadline, ABSENT)", "pass",
        "swarm",
    ),
    Mutant(
        "go on with KEYS after a flush", "reference/commands/scan",
        "return self.next > 0 and (", "return False and (",
        "swarm",
    ),
    Mutant(
        "grow the table at once", "reference/store/store",
        "shared.moved += self.move(MOVED_SLOTS)", "shared.moved += self.move(self.old_slots)",
        "swarm",
    ),
    Mutant(
        "load all keys of a snapshot into one database", "reference/store/databases",
        "self.of(database).load(chunk, count, version)", "self.of(0).load(chunk, count, version)", "snapshots",
    ),
    Mutant(
        "go on with a SCAN after the next key", "reference/store/store",
        "            return Listed(cursor << SCAN_COUNT_BITS, keys)\n",
        "            return Listed(cursor + 1 << SCAN_COUNT_BITS, keys)\n",
        "failover",
    ),
    Mutant(
        "count the memory of values that were replaced", "reference/store/store",
        "        self._account(-entry_memory(key, entry))\n", "", "failover",
    ),
    Mutant(
        "read values without a check", "reference/store/store",
        "            self._verify_short(key, entry)\n", "            pass\n", "memory",
    ),
    Mutant(
        "leave out entries with a deadline when all are checked", "reference/store/scrub",
        " = store.check_part(key, position, room)\n",
        " = store.check_part(key, position, room) if getattr(store.peek(key), 'deadline', 1) == 0 else (0, 1)\n",
        "memory",
    ),
    Mutant(
        "check the same entries all the time", "reference/store/scrub",
        "Place(database, next_) if next_ else self._next(database)", "Place()",
        "memory",
    ),
    Mutant(
        "write a snapshot of whatever the memory has", "reference/store/snapshot",
        "        self._verify(key, entry)\n", "",
        "memory",
    ),
    Mutant(
        "end a MultiOp at a command that fails", "reference/commands/multiop",
        "        replies.append(ERR_STOPPED if is_stopped else _part(call, part, replied))\n",
        "        fails = replies[-1:] and replies[-1].startswith(b'-')\n"
        "        replies.append(replies[-1] if fails else _part(call, part, replied))\n",
        "failover",
    ),
    Mutant(
        "execute ELSE after THEN", "reference/commands/multiop",
        "    return array(replies) if plain else array([array(results), array(replies)])\n",
        "    for part in parts[tests + count :] if passed else ():\n        _part(call, part, 0)\n"
        "    return array(replies) if plain else array([array(results), array(replies)])\n",
        "failover",
    ),
    Mutant(
        "execute a MultiOp whose last test succeeds", "reference/commands/multiop",
        "passed = all(result == integer(1) for result in results)",
        "passed = not results or results[-1] == integer(1)",
        "failover",
    ),
    Mutant(
        "test the state from before the batch", "reference/commands/multiop",
        "    results = [call.nested(test, call.resp, call.asked) for test in parts[:tests]]\n",
        "    if call.all.__dict__.get('batch_ms') != call.time_ms:\n"
        "        call.all.__dict__.update(batch_ms=call.time_ms, seen={})\n"
        "    results = [\n        call.all.__dict__['seen'].setdefault(\n"
        "            bytes(test), call.nested(test, call.resp, call.asked))\n"
        "        for test in parts[:tests]]\n",
        "failover",
    ),
    Mutant(
        "take a MultiOp for one of the present epoch", "reference/commands/multiop",
        "order = _order(call.all.shared.epoch, call.arg)", "order = 0",
        "failover",
    ),
    Mutant(
        "keep the version when only the deadline changes", "reference/store/store",
        "deadline_ms, old.form, self.shared.stamp)", "deadline_ms, old.form, old.version)",
        "failover",
    ),
    Mutant(
        "forget what earlier masters showed of the time within a write", "reference/commands/keys",
        "max(call.time_ms, call.all.shared.least_ms)", "call.time_ms",
        "clocks",
    ),
    Mutant(
        "execute a transaction though a watched key has changed", "reference/commands/multiop",
        "integer(_is_unchanged(call, key))", "integer(1)",
        "failover",
    ),
    Mutant(
        "execute a repeated request again", "reference/commands/sessions",
        "if call.arg != number:", "if call.arg != number or number:",
        "sessions",
    ),
    Mutant(
        "execute a late copy of a request", "reference/commands/sessions",
        "return ERR_EARLIER if call.arg < number else None", "return None",
        "sessions",
    ),
    Mutant(
        "end all sessions with FLUSHALL", "reference/store/databases",
        "            if number < DATABASES_MAX:\n                store.clear()\n", "            store.clear()\n",
        "sessions",
    ),
    Mutant(
        "load snapshots without sessions", "reference/store/databases",
        "self.of(database).load(chunk, count, version)",
        "self.of(database).load(chunk, count, version) if database < DATABASES_MAX else None",
        "sessions",
    ),
)
