"""Forwarding: a replica that is not the master sends the requests of a connection to the master as a numbered stream.

The first request of a stream has number 0. A gap ends the stream, and duplicates are ignored. Replies are numbered,
too. If a stream ends with requests unanswered, `resuming.py` may find out from the log what became of them. Otherwise
their outcome is unknown, and the connection ends. Requests that still waited for the channel were not executed.
"""

from typing import Protocol

from ...codec.frames import Frame, frame_decode
from ...codec.reply import encode_request
from ...spec.errors import ERR_NOT_DONE
from ...spec.formats import (
    HEADER_BYTES,
    LOGIN_PAIR_BYTES,
    STREAM_BACKED,
    STREAM_DATA,
    STREAM_RECORD_BYTES,
    STREAM_REFUSED,
    STREAM_REPLIES,
    STREAM_RESET,
    STREAM_TRACKED,
    STREAM_UNDECLARED,
    STREAM_UNMARKED,
    STREAM_WINDOW,
    LoginPair,
    StreamRecord,
    packing,
)
from ...spec.limits import (
    FORWARD_BYTES_MAX,
    REPLICAS_MAX,
    REPLIES_BULK_BYTES,
    REPLIES_BYTES_MAX,
    STREAMS_MAX,
    VALUE_BYTES_MAX,
)
from ...spec.pushes import MARK_TRACKED
from ...spec.rights import LOGIN_PAIR
from ...spec.types.blocking import ANNOUNCE_US, TRY_FIRST
from ..commands.request import NOTHING, WATCH
from ..log.paxos import PaxosLog
from . import connection as machine
from .client import IN_BLOCKED, IN_TOUCHED, RECALLED, Client, Clients, Scheduler, Stream, is_exec
from .clock import Clock
from .parts import Assembly
from .replies import CUT_OFF, MASTER_CHANGED, TIMED_OUT, Replies
from .undeclared import Undeclared

_RECORD = packing(StreamRecord)
_PAIR = packing(LoginPair)
FORWARDED_EXEC = b"FPL.EXEC"  # the name of a forwarded transaction; only other replicas may send it
ID_MASK = 0xFFFFFFFF  # the client's id in that of its stream


def _relay(client: Client, payload: bytes, count: int) -> None:
    # Adds replies that another replica wrote: the last bytes of `count` replies, and perhaps the beginning of another.
    client.output += payload
    client.replies += count
    client.note_exec_reply(len(payload), count)
    if count:
        machine.connection_whole(client)
    elif payload:
        machine.connection_part(client)


def request_of(client: Client) -> bytes:
    """Return the client's request in RESP, for another replica."""
    args = client.parser.args
    if is_exec(client):  # its operation, in arguments that are not too long for a request
        most = min(client.parser.value_bytes_max, VALUE_BYTES_MAX)  # the master may have the lower default
        args = [FORWARDED_EXEC, *(client.data[at : at + most] for at in range(0, len(client.data), most))]
    return encode_request(*args)


class _Resuming(Protocol):
    """See `resuming.Resuming`."""

    has_undecided: bool

    def number_for(self, master: int) -> int: ...
    def keep(self, client: Client, request: bytes) -> None: ...
    def suspend(self, client: Client, lost_link: int) -> bool: ...
    def give_up(self, client: Client) -> None: ...


class Forwarding:
    """The streams of one replica, in both directions."""

    def __init__(self, clock: Clock, log: PaxosLog, clients: Clients, scheduler: Scheduler, replies: Replies) -> None:
        self.clock, self.log, self.clients, self.scheduler, self.replies = clock, log, clients, scheduler, replies
        self._me = log.given_settings().replica
        self.blocked: list[Client] = []  # their requests or reports found the channel full
        self.leader = 0  # the replica that this one followed last, which may be itself
        self.generation = 0  # numbers the streams that begin here
        self.parted = 0  # the stream that has sent parts, and not yet the last frame (parts.py); 0: none
        self.parted_bytes = 0  # of the parts that it has sent
        self.assemblies = [Assembly() for _ in range(REPLICAS_MAX + 1)]  # by origin
        self.undeclared = Undeclared(replies.pushes, self._offer)
        self.resuming: _Resuming  # the replica sets it

    def _offer(self, peer: int, frame: bytes) -> bool:
        # A replica that has become master sends the rest of its streams to itself.
        if peer != self._me:
            return self.log.offer(peer, 1, frame)
        return self.on_frame(peer, frame_decode(self.log.given_settings().cell_id, frame, 0, len(frame)))

    def on_frame(self, peer: int, frame: Frame) -> bool:
        """Take a frame of a stream; return False if no replica sends such a frame."""
        if frame.type == STREAM_DATA:
            logins, is_backed = (frame.commit, 0), frame.instance & STREAM_BACKED > 0
            frame = frame._replace(instance=frame.instance & ~STREAM_BACKED)
            if frame.commit == LOGIN_PAIR:
                if len(frame.payload) < LOGIN_PAIR_BYTES:
                    return False
                logins = _PAIR.unpack(frame.payload[-LOGIN_PAIR_BYTES:])
                frame = frame._replace(payload=frame.payload[:-LOGIN_PAIR_BYTES])
            if frame.instance > frame.sent + len(frame.payload):  # a request has more than one byte
                return False
            if not frame.flags & STREAM_UNMARKED and frame.instance and not self._has_record(frame):
                return False
            if frame.extra & ID_MASK >= STREAMS_MAX:
                return False
            if frame.instance:
                self._on_requests(peer, frame, *logins, is_backed)
            else:
                self.assemblies[peer].add(frame)
            return True
        if frame.type == STREAM_RESET:
            self.assemblies[peer].drop(frame.extra)
        if frame.type == STREAM_REPLIES:
            self._on_replies(peer, frame)
        elif frame.type == STREAM_WINDOW and not frame.extra:  # clients wait at that replica
            self.replies.pushes.announces_until = self.clock.now + ANNOUNCE_US
        elif (client := self.clients.forwarded[peer].get(frame.extra & ID_MASK)) and client.stream.id == frame.extra:
            if frame.type == STREAM_RESET:
                self.clients.forget(client)  # its entry stays: late frames must not begin the stream again
            elif frame.type == STREAM_WINDOW:
                client.stream.read_bytes = max(client.stream.read_bytes, min(frame.sent, client.stream.sent_bytes))
                if client.connection == machine.CONNECTION_FULL:
                    self.scheduler.queue(client)
        return True

    def _has_record(self, frame: Frame) -> bool:
        if len(frame.payload) <= STREAM_RECORD_BYTES:
            return False
        return bool(_RECORD.unpack(frame.payload[-STREAM_RECORD_BYTES:])[0])

    def on_channel_closed(self, peer: int) -> None:
        """End the peer's streams in both directions."""
        for client in self.clients.forwarded[peer].values():
            self.clients.forget(client)
        self.clients.forwarded[peer] = {}
        self.assemblies[peer] = Assembly()
        for client in self.clients.by_id():
            if client.stream.master == peer:
                client.stream.master = 0
                self._leave(client, CUT_OFF, peer)

    def send(self) -> None:
        """Retry frames that found a channel full, once a turn: requests and reports to the master, then replies."""
        blocked, self.blocked = self.blocked, []
        served = []  # these come last in the next turn, so that long requests and replies share a channel
        for client in blocked:
            client.lists &= ~IN_BLOCKED
            if machine.connection_hears(client):
                if client.stream.unsent and self._send_requests(client):
                    served.append(client)
                else:
                    self.report(client)
        for client in served:
            self._block(client)
            self.report(client)
        touched, self.clients.forwarded_touched = self.clients.forwarded_touched, []
        served = []
        for client in touched:
            client.lists &= ~IN_TOUCHED
            before = client.stream.sent_bytes
            if client.sending != machine.SENDING_HELD and not self._send_replies(client):
                if client.stream.sent_bytes == before:
                    self.clients.touch(client)
                else:
                    served.append(client)
            self.clients.account(client)
        for client in served:
            self.clients.touch(client)

    def memory(self) -> int:
        """Return the bytes of the parts that wait for their last frames."""
        return sum(len(assembly.data) for assembly in self.assemblies)

    # --- at the origin
    def forward(self, client: Client, master: int) -> bool:
        """Add the parsed request to the stream; return False if it has to wait."""
        busy = client.away()
        if client.stream.master != master:
            if busy:
                return False
            self.begin(client, master)
        stream = client.stream
        if busy and stream.request_bytes > FORWARD_BYTES_MAX:
            return False
        if not busy:
            stream.progress_at, stream.has_new_users, stream.is_long = self.clock.now, False, False
            stream.number = self.resuming.number_for(master)
        request = request_of(client)
        if client.waiter is not None and client.waiter.request:
            request = client.waiter.request
        stream.add(request, client.database)
        if stream.number:
            self.resuming.keep(client, request)
        if client.marks and client.kind != WATCH:
            self.replies.pushes.note_operation(client, client.data, is_executed=False)
        client.indexed_at = client.followed = 0
        if client.kind == WATCH and client.queue.watch_stream <= RECALLED:
            client.queue.watch_stream = stream.id
        return True

    def begin(self, client: Client, master: int) -> None:
        self.hang_up(client)
        self.generation += 1
        before = client.stream
        client.stream = Stream(
            self.generation << 32 | client.id, master=master, request_bytes=before.request_bytes,
            has_new_users=before.has_new_users)

    def flush(self, client: Client) -> None:
        """Send the requests that `forward` collected, as soon as the channel takes them."""
        if client.stream.unsent and not client.lists & IN_BLOCKED and machine.connection_hears(client):
            if self._is_bulk(client):
                self._block(client)  # it takes its turn in `send`
            else:
                self._send_outbox(client)

    def _is_bulk(self, client: Client) -> bool:
        is_long = len(client.stream.outbox) > REPLIES_BULK_BYTES or client.stream.id == self.parted
        return is_long and client.stream.master != self._me

    def _send_requests(self, client: Client) -> bool:
        # Returns True if a part has left, and the rest waits for the client's next turn.
        stream = client.stream
        is_bulk, is_part = self._is_bulk(client), len(stream.outbox) > REPLIES_BYTES_MAX
        if is_bulk and (is_part and not self._may_part(client) or not self.log.takes_bulk(stream.master)):
            self._block(client)
        elif is_bulk and is_part:
            return self._send_part(client)
        else:
            self._send_outbox(client)
            if is_bulk and not stream.unsent:
                self.log.note_bulk(stream.master)
                self.clients.account(client)
        return False

    def _may_part(self, client: Client) -> bool:
        # Whether no other stream is between its first part and its last frame. One that ends there is not.
        other = self.clients.local.get(self.parted & ID_MASK)
        if other is None or other is client or other.stream.id != self.parted:
            return True
        return not (other.stream.unsent and machine.connection_hears(other))

    def _data_frame(self, client: Client, count: int, size: int) -> bytes:
        stream = client.stream
        resp = client.resp & ~STREAM_UNMARKED if stream.number else client.resp
        record = _RECORD.pack(stream.number, self.clients.origin) if stream.number and count else b""
        login, attempt = client.login, client.attempt << 2 or STREAM_TRACKED * bool(client.marks & MARK_TRACKED)
        if count and client.other_login:  # the master may have newer users, under which only that one is valid
            login, record = LOGIN_PAIR, record + _PAIR.pack(login, client.other_login)
        if count and self.log.backs(stream.master, stream.number):
            count |= STREAM_BACKED
        return self.log.frame(
            STREAM_DATA, number=stream.sent, instance=count, sent=self.parted_bytes if stream.id == self.parted else 0,
            flags=resp | stream.database << 4 | attempt, extra=stream.id,
            payload=bytes(stream.outbox[:size]) + record, commit=login)

    def _send_part(self, client: Client) -> bool:
        stream = client.stream
        if not self.log.offer(stream.master, 1, self._data_frame(client, 0, REPLIES_BYTES_MAX)):
            self._block(client)
            return False
        self.log.note_bulk(stream.master)
        self.log.takes_bulk(stream.master)  # it does not now, so the log wakes up when it does
        if stream.id != self.parted:
            self.parted, self.parted_bytes = stream.id, 0
        self.parted_bytes += REPLIES_BYTES_MAX
        del stream.outbox[:REPLIES_BYTES_MAX]
        self.clients.account(client)
        if not stream.unanswered:
            stream.progress_at = self.clock.now
        return True

    def _send_outbox(self, client: Client) -> None:
        stream = client.stream
        size = HEADER_BYTES + len(stream.outbox) + STREAM_RECORD_BYTES * bool(stream.number)
        size += LOGIN_PAIR_BYTES * bool(client.other_login)
        if stream.master != self._me and not self.log.may_send(stream.master, 1, size):
            self._block(client)
            return
        self._offer(stream.master, self._data_frame(client, stream.unsent, len(stream.outbox)))
        if stream.id == self.parted:
            self.parted = 0
        if not stream.unanswered:
            stream.progress_at = self.clock.now
        stream.sent += stream.unsent
        stream.unanswered += stream.unsent
        stream.unsent = 0
        stream.outbox.clear()

    def _block(self, client: Client) -> None:
        if not client.lists & IN_BLOCKED:
            client.lists |= IN_BLOCKED
            self.blocked.append(client)

    def report(self, client: Client) -> None:
        """Report to the master how much the client has read, if it is time to, as soon as the channel takes it."""
        if client.must_report() and not self.open_window(client):
            self._block(client)

    def open_window(self, client: Client) -> bool:
        """Let the master send more replies; return False if the channel is full."""
        stream = client.stream
        frame = self.log.frame(STREAM_WINDOW, sent=stream.received_bytes, extra=stream.id)
        if not self._offer(stream.master, frame):
            return False
        stream.reported_bytes = stream.received_bytes
        return True

    def _on_replies(self, peer: int, frame: Frame) -> None:
        client = self.clients.local.get(frame.extra & ID_MASK)
        if client is None or not machine.connection_hears(client):
            return
        stream, count, payload = client.stream, frame.instance, frame.payload
        if stream.id != frame.extra or stream.master != peer or frame.number < stream.answered:
            return
        asked = count <= stream.unanswered and (stream.unanswered or not payload)
        if frame.number > stream.answered or frame.sent != stream.received_bytes or not asked:
            self.end(client, CUT_OFF)
            return
        stream.received_bytes += len(payload)
        if frame.flags == STREAM_UNDECLARED:
            self.undeclared.on_frame(client, frame)
            return
        self.take_replies(client, payload, count, frame.commit)
        stream.is_long |= not (payload or count or frame.flags)
        if frame.flags:
            stream.master = 0  # the master ended the stream, and needs no reset
            reason = min((frame.flags & ~STREAM_REFUSED) - 1 & 0xFF, CUT_OFF)
            if frame.flags & STREAM_REFUSED and not stream.replies:
                stream.sent = stream.answered
            (self._leave if reason == MASTER_CHANGED else self.end)(client, reason)
        self.replies.resume(client)

    def take_replies(self, client: Client, payload: bytes, count: int, instance: int) -> None:
        stream = client.stream
        if client.waiter is None or not self.replies.take_reply(client, payload, count > 0, instance):
            _relay(client, payload, count)
        stream.release(count)
        stream.answered += count
        stream.unanswered -= count
        stream.progress_at = self.clock.now
        self.clients.touch(client)

    def follow(self) -> None:
        """End the streams to a replica that this one no longer follows: another one is master, or is about to be."""
        leader = self.log.leader()
        if leader == self.leader:
            return
        self.leader = leader
        for client in self.clients.by_id():
            if client.stream.master not in (0, leader):
                self._leave(client, MASTER_CHANGED)

    def time_out(self, limit: int) -> None:
        """End the streams that have shown no progress for `limit` us."""
        for client in self.clients.by_id():
            if client.away() and self.clock.now - client.stream.progress_at > limit:
                self.end(client, TIMED_OUT)

    def _leave(self, client: Client, reason: int, lost_link: int = 0) -> None:
        # The stream ends because its master may be gone.
        if not self.resuming.suspend(client, lost_link):
            self.end(client, reason)

    def end(self, client: Client, reason: int) -> None:
        # Requests that were sent have an unknown outcome, unless the log has shown it; the others were not executed.
        self.hang_up(client)
        was_away = client.away()
        self.resuming.give_up(client)
        if client.stream.unanswered:
            self.replies.fail_unknown(client, reason)
        unsent, client.stream.unsent = client.stream.unsent, 0
        client.stream.outbox.clear()
        if was_away and not client.stream.unanswered:
            for _ in range(unsent):
                client.write(client.stream.echo() or ERR_NOT_DONE[reason])
                client.stream.release(1)
            self.replies.wake(client)
        client.stream.release_all()

    def hang_up(self, client: Client) -> None:
        """End the client's stream, if it has one."""
        master, client.stream.master = client.stream.master, 0
        if master == self._me:
            self._offer(master, self.log.frame(STREAM_RESET, extra=client.stream.id))
        elif master:
            self.log.send(master, 1, self.log.frame(STREAM_RESET, extra=client.stream.id))

    # --- at the master
    def _on_requests(self, peer: int, frame: Frame, login: int, other: int, is_backed: bool) -> None:
        client = self.clients.forwarded[peer].get(frame.extra & ID_MASK)
        if client is None or client.stream.id < frame.extra:
            if client is not None:
                self.clients.forget(client)
            client = self.clients.open(frame.extra & ID_MASK, peer, frame.extra)
        stream = client.stream
        if stream.id != frame.extra or not machine.connection_hears(client) or frame.number < stream.expected:
            return
        if not client.input and client.kind == NOTHING:  # else earlier requests need theirs, and echoes lead here
            client.database = frame.flags >> 4
        is_next = frame.number == stream.expected
        before = self.assemblies[peer].take(frame) if is_next and frame.sent else bytearray()
        if not is_next or before is None:
            self.replies.close(client, CUT_OFF)
            return
        stream.expected += frame.instance
        client.resp, client.attempt = frame.flags & 1 | 2, frame.flags >> 2 & 3
        if frame.flags & STREAM_TRACKED == STREAM_TRACKED:
            client.attempt, stream.is_tracked = TRY_FIRST, True
        requests, stream.number = frame.payload, 0
        if not frame.flags & STREAM_UNMARKED:
            stream.number, stream.origin = _RECORD.unpack(requests[-STREAM_RECORD_BYTES:])
            requests = requests[:-STREAM_RECORD_BYTES]
        stream.is_backed = is_backed and self.log.is_majority_with(frame, stream.number)
        if (client.login, client.other_login) not in ((login, other), (other, login)):
            client.other_login = other
            self.clients.log_in(client, login)
        client.input += before + requests
        self.clients.account(client)
        if not machine.connection_waits(client):
            self.scheduler.queue(client)  # never run at once: a peer's clients must not starve those connected here

    def _send_replies(self, client: Client) -> bool:
        # A reply may be longer than a frame: all frames except for the last carry only bytes. Returns False if the
        # channel is full. Long replies wait here instead of in the channel, so that short ones can overtake them.
        stream = client.stream
        if client.hint is not None and client.output:
            self.clients.settle_hint(client)
        if client.connection != machine.CONNECTION_GONE and not self.undeclared.settle(client):
            return False
        while client.connection != machine.CONNECTION_GONE and (
            client.output or client.connection == machine.CONNECTION_CLOSING
        ):
            is_bulk = len(client.output) > REPLIES_BULK_BYTES
            if is_bulk and not self.log.takes_bulk(client.peer):
                return False
            payload = bytes(client.output[:REPLIES_BYTES_MAX])
            last = len(payload) == len(client.output)
            count = client.replies if last else 0
            ends = last and client.connection == machine.CONNECTION_CLOSING
            frame = self.log.frame(
                STREAM_REPLIES, number=stream.answered, instance=count, sent=stream.sent_bytes,
                flags=1 + stream.end_reason | STREAM_REFUSED * stream.is_refused if ends else 0, extra=stream.id,
                payload=payload, commit=self.log.applied() if client.attempt else 0)
            if not self._offer(client.peer, frame):
                return False
            if is_bulk:
                self.log.note_bulk(client.peer)
            del client.output[: len(payload)]
            stream.sent_bytes += len(payload)
            stream.answered += count
            client.replies -= count
            if ends:
                self.clients.forget(client)  # its entry stays
                self.assemblies[client.peer].drop(stream.id)
        return True

    def keep_alive(self, client: Client) -> bool:
        """Send a frame without replies, so that the origin does not time out a long request."""
        stream = client.stream
        frame = self.log.frame(STREAM_REPLIES, number=stream.answered, sent=stream.sent_bytes, extra=stream.id)
        return self._offer(client.peer, frame)

    def end_marked(self) -> None:
        """End the marked streams that wait for batches: this replica is no longer the master."""
        for table in self.clients.forwarded:
            for _, client in sorted(table.items()):
                if client.pending and client.stream.number and machine.connection_hears(client):
                    self.replies.close(client, MASTER_CHANGED)
