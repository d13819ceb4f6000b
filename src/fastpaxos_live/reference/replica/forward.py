"""Forwarding: a replica that is not the master sends the requests of a connection to the master as a numbered stream.

The first request of a stream has number 0. A gap ends the stream, and repetitions are ignored. Replies are numbered,
too. No request is sent twice: if a stream ends with requests unanswered, their outcome is unknown, and the connection
ends with it. Requests that still waited for room in the channel were not executed.
"""

from typing import TYPE_CHECKING

from ...codec.frames import Frame
from ...spec.formats import (
    COMPARE,
    HEADER_BYTES,
    STREAM_DATA,
    STREAM_REPLIES,
    STREAM_RESET,
    STREAM_WINDOW,
)
from ...spec.limits import FORWARD_BYTES_MAX, OUTPUT_BYTES_MAX, REPLIES_BULK_BYTES, REPLIES_BYTES_MAX, STREAMS_MAX
from ..commands.dispatch import WATCH
from . import connection as machine
from .client import IN_POSTS, IN_TOUCHED, Client
from .replies import CHANGED, CUT_OFF, LATE
from .transaction import is_exec

if TYPE_CHECKING:
    from .state import ReplicaState


class Forwarding:
    """The streams of one replica, in both directions."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica
        self.streams: list[dict[int, Client]] = [{} for _ in range(replica.config["replicas"] + 1)]
        self.streams_ready: list[Client] = []  # streams with output
        self.posts: list[Client] = []  # clients whose requests or reports found the channel full
        self.leader = 0  # the replica that this one followed last, which may be itself
        self.stream_generation = 0  # numbers the streams that begin here

    def forward(self, client: Client, master: int) -> bool:
        """Add the parsed request to the stream; return False if it has to wait."""
        busy = client.forwarded or client.outbox_count
        if client.forward_peer != master:
            if busy:
                return False
            self.hang_up(client)
            self.stream_generation += 1
            client.stream = self.stream_generation << 32 | client.id
            client.forward_peer = master
            client.forward_seq = client.answered = client.received = client.reported = 0
        if busy and client.forward_bytes > FORWARD_BYTES_MAX:
            return False
        if not busy:
            client.forward_at = self.replica.now
        args = self.replica.transactions.packed(client) if is_exec(client) else client.parser.args
        request = b"*%d\r\n" % len(args) + b"".join(b"$%d\r\n%b\r\n" % (len(arg), arg) for arg in args)
        client.outbox += request
        client.outbox_count += 1
        client.forward_bytes += len(request)
        if client.kind == WATCH:
            client.queue.away = client.queue.away or client.stream
        return True

    def follow(self) -> None:
        """End the streams to a replica that this one no longer follows.

        Whatever that replica still replies, another one is master, or is about to be.
        """
        leader = self.replica.log.leader()
        if leader == self.leader:
            return
        self.leader = leader
        for _, client in sorted(self.replica.clients.items()):
            if client.forward_peer not in (0, leader):
                self._end(client, CHANGED)

    def _end(self, client: Client, reason: int) -> None:
        # Requests that were sent have an unknown outcome; the others were not executed.
        self.hang_up(client)
        unsent, client.outbox_count = client.outbox_count, 0
        client.outbox.clear()
        if client.forwarded:
            self.replica.replies.fail_unknown(client, reason)
        elif unsent:
            self.replica.replies.not_done(client, unsent, reason)

    def time_out(self, limit: int) -> None:
        """End the streams that have shown no progress for `limit` us."""
        for _, client in sorted(self.replica.clients.items()):
            if (client.forwarded or client.outbox_count) and self.replica.now - client.forward_at > limit:
                self._end(client, LATE)

    def send_requests(self, client: Client) -> None:
        """Send the requests that `forward` collected, as soon as the channel has room."""
        if client.outbox_count and not client.lists & IN_POSTS and machine.connection_hears(client):
            self._post(client)

    def _post(self, client: Client) -> None:
        count = client.outbox_count
        if not self.replica.log.may_send(client.forward_peer, 1, HEADER_BYTES + len(client.outbox)):
            self._wait(client)
            return
        self.replica.log.offer(client.forward_peer, 1, self.replica.log.frame(
            STREAM_DATA, number=client.forward_seq, instance=count, flags=client.resp | client.database << 4,
            extra=client.stream, payload=bytes(client.outbox)))
        if not client.forwarded:
            client.forward_at = self.replica.now
        client.outbox_count = 0
        client.outbox.clear()
        client.forward_seq += count
        client.forwarded += count

    def _wait(self, client: Client) -> None:
        if not client.lists & IN_POSTS:
            client.lists |= IN_POSTS
            self.posts.append(client)

    def send(self) -> None:
        """Retry frames that found a channel full, once a turn: reports and requests to the master, then replies."""
        posts, self.posts = self.posts, []
        for client in posts:
            client.lists &= ~IN_POSTS
            if machine.connection_hears(client):
                self.report(client)
                if client.outbox_count:
                    self._post(client)
        virtual, self.streams_ready = self.streams_ready, []
        served = []  # these come last in the next turn, so that long replies share a channel
        for client in virtual:
            client.lists &= ~IN_TOUCHED
            shipped = client.shipped
            if client.sending != machine.SENDING_HELD and not self._send_replies(client):
                if client.shipped == shipped:
                    self.replica.mark_ready(client)
                else:
                    served.append(client)
            self.replica.keeping.weigh(client)
        for client in served:
            self.replica.mark_ready(client)

    def must_report(self, client: Client) -> bool:
        """Return whether to report to the master how much the client has taken.

        The master sends at most OUTPUT_BYTES_MAX more than that.
        """
        unreported = client.received - client.reported
        return bool(client.forward_peer and not client.output and unreported >= OUTPUT_BYTES_MAX // 4)

    def report(self, client: Client) -> None:
        """Report to the master how much the client has taken, if that is due, as soon as the channel has room."""
        if not self.must_report(client):
            return
        if self.replica.log.offer(client.forward_peer, 1, self.replica.log.frame(
                STREAM_WINDOW, sent=client.received, extra=client.stream)):
            client.reported = client.received
        else:
            self._wait(client)

    def hang_up(self, client: Client) -> None:
        """End the client's stream, if it has one."""
        if client.forward_peer:
            self.replica.log.send(client.forward_peer, 1, self.replica.log.frame(STREAM_RESET, extra=client.stream))
            client.forward_peer = 0

    def on_frame(self, peer: int, frame: Frame) -> bool:
        """Take a frame of a stream; return False if no replica sends such a frame."""
        if frame.type == STREAM_DATA:
            if frame.instance > len(frame.payload):  # a request has more than one byte
                return False
            if frame.flags & 15 not in (2, 3) or frame.extra & 0xFFFFFFFF >= STREAMS_MAX:
                return False
            self._on_forward(peer, frame)
        elif frame.type == STREAM_REPLIES:
            self._on_replies(peer, frame)
        elif frame.type == COMPARE:
            self.replica.comparing.on_frame(peer, frame)
        elif frame.type == STREAM_RESET:
            client = self.streams[peer].get(frame.extra & 0xFFFFFFFF)
            if client is not None and client.stream == frame.extra:
                self.replica.keeping.forget(client)  # its entry stays: late frames must not begin the stream again
        elif frame.type == STREAM_WINDOW:
            client = self.streams[peer].get(frame.extra & 0xFFFFFFFF)
            if client is not None and client.stream == frame.extra:
                client.taken = max(client.taken, min(frame.sent, client.shipped))
                if client.connection == machine.CONNECTION_FULL:
                    self.replica.turns.queue(client)
        return True

    def _on_forward(self, peer: int, frame: Frame) -> None:
        # A stream begins with request 0 and has no gaps; repetitions are ignored.
        id = frame.extra & 0xFFFFFFFF
        client = self.streams[peer].get(id)
        if client is None or client.stream < frame.extra:
            if client is not None:
                self.replica.keeping.forget(client)
            client = self.replica.new_client(id, peer, frame.extra)
            self.streams[peer][id] = client
        if client.stream != frame.extra or not machine.connection_hears(client) or frame.number < client.expected:
            return
        if frame.number > client.expected:
            self.replica.replies.close(client, CUT_OFF)
            return
        client.expected += frame.instance
        client.resp, client.database = frame.flags & 15, frame.flags >> 4
        client.input += frame.payload
        self.replica.keeping.weigh(client)
        if not machine.connection_waits(client):
            # Never run at once: a peer's clients must not take the turns of the clients here.
            self.replica.turns.queue(client)

    def _send_replies(self, client: Client) -> bool:
        # A reply may be longer than a frame: all frames except for the last carry only bytes. Returns False if the
        # channel is full. Long replies wait here instead of in the channel, so that short ones can overtake them.
        while client.connection != machine.CONNECTION_GONE and (
            client.output or client.connection == machine.CONNECTION_CLOSING
        ):
            is_bulk = len(client.output) > REPLIES_BULK_BYTES
            if is_bulk and not self.replica.log.takes_bulk(client.peer):
                return False
            payload = bytes(client.output[:REPLIES_BYTES_MAX])
            last = len(payload) == len(client.output)
            count = client.replies if last else 0
            ends = last and client.connection == machine.CONNECTION_CLOSING
            flags = 1 + client.reason if ends else 0
            sent = self.replica.log.offer(client.peer, 1, self.replica.log.frame(
                STREAM_REPLIES, number=client.answered, instance=count, sent=client.shipped, flags=flags,
                extra=client.stream, payload=payload))
            if not sent:
                return False
            if is_bulk:
                self.replica.log.note_bulk(client.peer)
            del client.output[: len(payload)]
            client.shipped += len(payload)
            client.answered += count
            client.replies -= count
            if ends:
                self.replica.keeping.forget(client)  # its entry stays
        return True

    def _on_replies(self, peer: int, frame: Frame) -> None:
        client = self.replica.clients.get(frame.extra & 0xFFFFFFFF)
        if client is None or client.stream != frame.extra or client.forward_peer != peer:
            return
        if not machine.connection_hears(client):
            return
        if frame.number < client.answered:
            return
        asked = frame.instance <= client.forwarded and (client.forwarded or not frame.payload)
        if frame.number > client.answered or frame.sent != client.received or not asked:
            self._end(client, CUT_OFF)
            return
        client.relay(frame.payload, frame.instance)
        client.received += len(frame.payload)
        client.answered += frame.instance
        client.forwarded -= frame.instance
        client.forward_at = self.replica.now
        self.replica.mark_ready(client)
        if frame.flags:
            client.forward_peer = 0  # the master ended the stream, and needs no reset
            self._end(client, min(frame.flags - 1, CUT_OFF))
        self.replica.replies.resume(client)

    def on_channel_closed(self, peer: int) -> None:
        """End the peer's streams in both directions; unanswered requests have an unknown outcome."""
        for client in self.streams[peer].values():
            self.replica.keeping.forget(client)
        self.streams[peer] = {}
        for _, client in sorted(self.replica.clients.items()):
            if client.forward_peer == peer:
                client.forward_peer = 0
                self._end(client, CUT_OFF)
