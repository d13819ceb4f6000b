"""Tempting mistakes in a move of slots between two cells. Scenarios and the model check find some more."""

from fastpaxos_live.mutants.core_mutant import Mutant

STEPS, SOURCE, TARGET, STATE = "reference/commands/steps", *(
    f"host/cluster/{name}" for name in ("source", "target", "state"))


def mutant(name, module, old, new):
    return Mutant(name, module, old, new, "moves")


MUTANTS = (
    mutant("a cell that gives slots trusts its pause", STEPS, "if not is_fenced and step.phase", "if step.phase"),
    mutant(
        "the target serves at the end of the stream", STATE,
        "_after(state, machine.move_end), move=move)",
        "_after(state, machine.move_end), move=move,\n"
        "        ranges=assigned(state.map.ranges, move.slots, state.map.own, 99))"),
    mutant(
        "a ready target gives up after a time-out", TARGET,
        "            await sleep(self._limits.cluster_retry_s)\n            return\n",
        "            answer = Answer(0, 0)\n"),
    mutant(
        "slots are given before the target has logged the end", TARGET,
        "            await self._check(part, asked_ms)\n",
        "            await self._check(part, asked_ms)\n"
        "            if part.is_last:\n"
        "                give = Give(move.source, move.id, move.slots, part.stamp, reign.describe())\n"
        "                await reign.ask(give, Answer, self._limits.cluster_call_s)\n"),
    mutant(
        "a repeated request to give is refused", SOURCE,
        "            state = reign.applied.state() or state\n",
        "            state = reign.applied.state() or state\n        else:\n            return Answer(0, 0)\n"),
    mutant(
        "a gift is known by its target alone", STATE, "(gift.target, gift.move) == (target, move)",
        "gift.target == target"),
    mutant(
        "a write behind the gift is not tested", "reference/commands/sessions",
        "if shared.cluster.map and is_elsewhere(shared.cluster, slot := slot_of(call.items[0][1])):\n"
        "        reply = gone(shared.cluster, slot)",
        "if shared.cluster.map and shared.cluster.record.phase == 3:\n"
        "        map, shared.cluster.map = shared.cluster.map, b''\n"
        "        reply = call.nested(call.items[0][1], resp, True)\n"
        "        shared.cluster.map = map\n"
        "    elif shared.cluster.map and is_elsewhere(shared.cluster, slot := slot_of(call.items[0][1])):\n"
        "        reply = gone(shared.cluster, slot)"),
    Mutant(
        "a new master loads a second stream", TARGET,
        "                raise Refusal(\"TRYAGAIN the target's master has changed\")",
        "                self.progress = Progress(move.id)", "troubled_moves"),
    mutant(
        "a part that was lost is skipped", TARGET,
        "            part = await reign.ask_at(address, request, Part, self._limits.move_silence_s)\n",
        "            try:\n"
        "                part = await reign.ask_at(address, Next(move.source, stream, number), Part, 0.1)\n"
        "            except Refusal:\n"
        "                number += 1\n"
        "                part = await reign.ask_at(address, Next(move.source, stream, number), Part, 0.1)\n"),
    mutant(
        "a refused move is not swept", "spec/machines/move", 'm: Refused):\n        become("sweeping")',
        'm: Refused):\n        become("idle")'),
    mutant("a move opens during a sweep", "spec/machines/move", 'def open(c: "idle"', 'def open(c: "idle | sweeping"'),
    mutant(
        "a ready cell is flushed", "reference/commands/ownership", "in (spec.PHASE_LOADING, spec.PHASE_READY)",
        "== spec.PHASE_LOADING"),
    mutant(
        "the target's stamp is not raised", STEPS, "shared.stamp = max(shared.stamp, step.least_stamp + 1)", "pass"),
    mutant("any hint replaces the last one", STATE, " else later(ours, theirs)", " else theirs"),
    mutant(
        "the target removes expired keys by its own clock", "reference/store/cluster",
        "min(time_ms, self.record.horizon_ms) if self.record.phase == PHASE_LOADING else time_ms", "time_ms"),
    mutant(
        "writes are replayed at the target's time", STEPS,
        "time_ms, stamp, digest, _ = _WRITE.unpack_from(writes, at)",
        "time_ms, (_, stamp, digest, _) = own_ms, _WRITE.unpack_from(writes, at)"),
    mutant(
        "the target does not wait for the source's time", TARGET, "while answer.revision and (early_ms",
        "while False and (early_ms"),
    mutant("WATCH misses a key that came and went elsewhere", STEPS, "if after - before:", "if False:"),
    mutant(
        "ownership is tested before the session", "reference/commands/ownership",
        '    if op_code(operation, 0) == OP_SESSION:\n        return b""\n',
        "    if op_code(operation, 0) == OP_SESSION:\n"
        "        slot = slot_of(op_decode(operation, 0).items[0][1])\n"
        '        return gone(cluster, slot) if is_elsewhere(cluster, slot) else b""\n'),
    mutant(
        "a session does not keep its refusal", "reference/commands/sessions", "reply = gone(shared.cluster, slot)",
        "return gone(shared.cluster, slot)"),
    Mutant(
        "a deposed master shows a tool its map", "host/cluster/agent",
        "if not await is_confirmed(self._context, self._lease_s):", "if False:", "cluster"),
)
