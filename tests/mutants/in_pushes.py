"""Bugs in pub/sub and in the tracking of keys."""

from fastpaxos_live.mutants.core_mutant import Mutant

ARRIVALS, MESSAGES, RECEIPTS = (f"reference/replica/{name}" for name in ("arrivals", "messages", "receipts"))
SERIALS = "reference/log/serials"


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
        "STREAM_TRACKED * bool(client.marks & MARK_TRACKED)", "0"),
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
        "a logged message comes from its frame and from its entry", ARRIVALS,
        "while self._logged and self._logged[0][0] <= frame.logged:", "while False:"),
    _in(
        "a subscription begins before it is confirmed", "host/pushes/channels",
        "                own[name] = None\n",
        "                own[name] = None\n"
        "                self.receivers[kind].setdefault(name, {})[listener] = None\n"),
    _in(
        "a gap in the messages closes no subscriber", ARRIVALS, "if self._shows_gap(frame):", "if False:"),
    _in(
        "PUBLISH waits for no receipts", "reference/replica/held",
        " and client.awaited_serial <= messages.receipts.confirmed", ""),
    _in(
        "a receipt confirms a read that came after its frame", "reference/replica/held",
        "if client.awaited_serial > messages.serial:", "if client.awaited_serial:"),
    _in(
        "a PUBLISH behind a write waits for no receipts", "reference/replica/replies",
        "if hold or client.awaited_serial > self.messages.serial:", "if hold:"),
    _in(
        "a new master knows only its own last message", SERIALS, "return max(records)[:2] if",
        "return self.peers[members.me].serial[:2] if"),
    _in("the end of an epoch closes no subscriber", ARRIVALS, "self.pushes.lose(spec.LOST_WITH_MASTER)", "pass"),
    _in("the end of an epoch closes all subscribers", ARRIVALS, "if has_frames and not", "if False and not"),
    _in(
        "a logged message dies with its master", ARRIVALS, "self.pushes.note_message(channel, message, flags)", "pass"),
    _in(
        "an entry keeps a message that a frame has brought", ARRIVALS, "if instance <= self._sent_until or ", "if "),
    _in("one receipt is enough", RECEIPTS, "self.log.reached_by_majority(counted)", "sorted(counted)[-2]"),
    _in("a receipt counts whatever its sender has promised", RECEIPTS, "frame.sent == self.number and ", ""),
    _in("the receipt of a learner counts", RECEIPTS, " and self.log.counts_vote(peer, frame.incarnation)", ""),
    _in(
        "a receipt does not wait for its promise to be durable", SERIALS,
        "return self.promised if self.group <= self.disk.durable_group else 0", "return self.promised"),
    _in(
        "a restarted replica counts as one that has confirmed nothing", SERIALS,
        "applied >= max(members.instance, 1) for", "True for"),
    _in(
        "an earlier master tells a restarted replica what it has forgotten", SERIALS,
        "if any(own.serial) or number >= self.acceptor.promised:", "if True:"),
    _in("new voters know what the old ones have confirmed", SERIALS, "max(members.instance, 1)", "1"),
    _in(
        "a frame overtakes the entries of the epoch before", ARRIVALS,
        "self.newest[0]) and self._is_wanted():", "self.newest[0]) and False:"),
    _in("a part of an entry's messages counts as all", ARRIVALS, " and not self._is_split", ""),
    _in(
        "logged messages that did not fit are forgotten", ARRIVALS, " and self._dropped_until <= self._sent_until", ""),
    _in("a late message closes the subscribers of a later epoch", ARRIVALS,
        "dealt with it\n            return False", "dealt with it\n            return bool(frame.messages)"),
    _in(
        "a hand-over does not wait for the messages to a slow follower", MESSAGES,
        " and self.receipts.is_taken_by_all(self._read_serial)", ""),
    _in(
        "a deposed master executes the PUBLISH behind a write", "reference/replica/batch",
        " or op_has(data, PUBLISHES)", ""),
    _in(
        "a request that has timed out publishes nothing", MESSAGES,
        "self._add(channel, message, flags, is_logged=True)", "pass"),
    _in(
        "a long step says that it has run before it has", "reference/replica/long_steps",
        "ANNOUNCED, self._clock.now, False", "ANNOUNCED, self._clock.now, True"),
)
