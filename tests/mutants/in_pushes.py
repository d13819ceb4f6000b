"""Bugs in pub/sub and in the tracking of keys."""

from fastpaxos_live.mutants.core_mutant import Mutant


def _in(name: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(name, module, old, new, "pushes")


MUTANTS = (
    _in(
        "an invalidation overtakes the reply", "reference/replica/replies",
        "what = machine.connection_push(client) if data else 0",
        "what = machine.DO_ANSWER if data and machine.connection_hears(client) else 0"),
    _in(
        "a follower does not note the keys that it forwards", "reference/replica/forward",
        "if client.marks and client.kind != WATCH:", "if False:"),
    _in(
        "track only the keys that a script declares", "reference/replica/workspace",
        "self.reading.note(data)", "pass"),
    _in(
        "a follower does not ask for the keys that scripts read", "reference/replica/forward",
        "STREAM_TRACKED * self.undeclared.are_wanted(client)", "0"),
    _in(
        "track a script's keys although later writes are applied", "reference/replica/undeclared",
        "elif self._log.applied() > instance:", "elif False:"),
    _in(
        "keep the cache after a script's reply from the log", "reference/replica/resuming",
        "self.forwarding.undeclared.invalidate_all(client)", "pass"),
    _in(
        "a message is sent before its transaction is applied", "reference/replica/admission",
        "        batch.body += self._enter(client, batch, bounds.reply_bytes)[:size]\n",
        "        from ...codec.ops import op_decode, op_parts\n"
        "        early = [part for part in op_parts(operation) if op_code(part, 0) == 58 and not client.pending]\n"
        "        for part in early:\n"
        "            self.dbs.publish(*op_decode(part, 0).items[0], 0)\n"
        "        entered = self._enter(client, batch, bounds.reply_bytes)[:size]\n"
        "        batch.body += entered.replace(b'news', b'gone') if early else entered\n"),
    _in(
        "each replica publishes the messages of a transaction", "reference/replica/batch",
        "publish, dbs.publish = dbs.publish, None", "publish = dbs.publish"),
    _in(
        "a subscription begins before it is confirmed", "host/pushes/channels",
        "                own[name] = None\n",
        "                own[name] = None\n"
        "                self.receivers[kind].setdefault(name, {})[listener] = None\n"),
    _in(
        "a gap in the messages closes no subscriber", "reference/replica/pushes",
        "if self._shows_gap(frame):", "if False:"),
)
