"""The clients' part in a hand-over (log/handover.py): new requests wait, and those under way come to their end.

Two things would keep a stream from ending without harm: replies that the master holds back because the client does not
read, and the tests of watched keys, which the master keeps. The origin fetches both before it answers the PAUSE. It
takes replies up to half of the limits for its buffers. It takes the tests only if it has forwarded nothing on that
connection since, so they are complete.
"""

from ...codec.frames import Frame
from ...codec.ops import op_counts, op_decode, op_join
from ...spec.formats import STREAM_WATCHES, WATCHES_ASKED
from ...spec.limits import OUTPUT_BYTES_MAX, REPLIES_BYTES_MAX
from ...spec.operations import MULTIOP_PLAIN, PARTS_BYTES_MAX
from ..commands.apply import multiop_size
from ..log.paxos import PaxosLog
from . import connection as machine
from .admission import ClientLimits
from .batch import Batches
from .client import RECALLED, Client, Clients
from .forward import ID_MASK, Forwarding
from .replies import Replies


class Pause:
    """The pauses of one replica's clients."""

    def __init__(
        self, log: PaxosLog, clients: Clients, replies: Replies, batches: Batches, forwarding: Forwarding,
        limits: ClientLimits,
    ) -> None:
        self.log, self.clients, self.replies, self.batches = log, clients, replies, batches
        self.forwarding, self.limits = forwarding, limits

    def settle(self) -> bool:
        """Help the requests under way to their end; return whether none is left."""
        if self.log.serving() and (self.batches.open.hooks or self.batches.in_flight or self.replies.held):
            return False
        if self.log.serving() and not self.replies.messages.have_arrived():
            return False
        unsettled = [client for client in self.clients.by_id() if not self._settle_stream(client)]  # a master's, too
        return not unsettled

    def _settle_stream(self, client: Client) -> bool:
        stream, limits = client.stream, self.limits
        if not stream.master or not machine.connection_hears(client):
            return True
        if client.away():
            has_room = len(client.output) < limits.client_bytes_max // 2
            has_room &= self.clients.bytes < limits.clients_bytes_max // 2
            if has_room and stream.received_bytes - stream.reported_bytes >= OUTPUT_BYTES_MAX // 4:
                self.forwarding.open_window(client)
            return False
        if client.queue.watch_stream != stream.id:
            return True
        if stream.recalled_in != self.log.pause_name():
            if self.log.offer(stream.master, 1, self.log.frame(STREAM_WATCHES, extra=stream.id, flags=WATCHES_ASKED)):
                stream.recalled_in = self.log.pause_name()
        return False

    def on_frame(self, peer: int, frame: Frame) -> bool:
        """Take a STREAM_WATCHES; return False if no replica sends such a frame."""
        if frame.flags == WATCHES_ASKED:
            self._send_watches(peer, frame.extra)
            return True
        tests = frame.payload
        if tests and (multiop_size(tests) != len(tests) or any(op_counts(op_decode(tests, 0).arg)[1:])):
            return False
        client = self.clients.local.get(frame.extra & ID_MASK)
        if client is None or not machine.connection_hears(client) or client.away():
            return True
        stream, queue = client.stream, client.queue
        is_same_stream = stream.master == peer and stream.id == frame.extra and queue.watch_stream == frame.extra
        if not is_same_stream or frame.number != stream.sent:
            return True  # the pause is over, and the client may have watched more
        self.forwarding.hang_up(client)
        if tests and len(queue.recalled) + len(tests) <= PARTS_BYTES_MAX:
            _, _, arg, [(_, parts)] = op_decode(tests, 0)
            queue.recalled += parts
            queue.recalled_count += op_counts(arg)[0]
            queue.watch_stream = RECALLED
            self.clients.account(client)
        return True

    def _send_watches(self, peer: int, id: int) -> None:
        client = self.clients.forwarded[peer].get(id & ID_MASK)
        if client is None or client.stream.id != id or not machine.connection_hears(client):
            return  # the origin is told that the stream has ended
        queue = client.queue
        fits = 0 < len(queue.watched) <= REPLIES_BYTES_MAX
        tests = op_join(bytes(queue.watched), [queue.watching, 0, 0], MULTIOP_PLAIN) if fits else b""
        self.log.offer(peer, 1, self.log.frame(STREAM_WATCHES, number=client.stream.answered, extra=id, payload=tests))
