"""Client-side caching of the keys that scripts read without declaring them (docs/internals/pushes.md).

Only the master sees these keys. It tells the connection's replica before the reply, in the stream of the replies.

The keys come with the master's last applied instance, and count among the bytes of the replies, so no reply passes
their loss. If the follower has applied no later instance, it notes them. Otherwise it invalidates them after the reply.
It invalidates all keys if they are too many or have found the channel full, or if a reply comes from the log
(marks.py).
"""

from collections.abc import Callable

from ...codec.check import sound_size
from ...codec.frames import Frame
from ...codec.ops import declared_keys, op_count, op_decode, op_encode, part_keys
from ...spec.formats import ITEM_BYTES, STREAM_REPLIES, STREAM_UNDECLARED
from ...spec.operations import OP_EXISTS
from ...spec.pushes import CACHING_OUTDATED, CACHING_PERHAPS, MARK_TRACKED, UNDECLARED_BYTES_MAX
from .client import Client
from .pushes import Pushes

ALL_KEYS = op_encode(OP_EXISTS, 0, 0, [])


class Reading:
    """The undeclared keys of the request that runs at the master."""

    def __init__(self, operation: bytes) -> None:
        self._known = set(declared_keys(operation))
        self._keys: list[bytes] = []
        self._bytes = 0

    def note(self, read: bytes) -> None:
        """Note the keys of a command."""
        for key, _ in op_decode(read, 0).items[: part_keys(read)]:
            if self._bytes <= UNDECLARED_BYTES_MAX and key not in self._known:
                self._known.add(key)
                self._keys.append(key)
                self._bytes += ITEM_BYTES + len(key)

    def keys(self) -> bytes:
        """Return them as in STREAM_UNDECLARED, or nothing if there are none."""
        if self._bytes > UNDECLARED_BYTES_MAX:
            return ALL_KEYS
        return op_encode(OP_EXISTS, 0, 0, [(key, b"") for key in self._keys]) if self._keys else b""


def is_tracked(client: Client) -> bool:
    """Return whether a connection is, here or at its origin."""
    return client.marks & MARK_TRACKED > 0 or client.stream.is_tracked


class Undeclared:
    """Brings these keys to the tracking of their connection."""

    def __init__(self, pushes: Pushes, offer: Callable[[int, bytes], bool]) -> None:
        self._pushes, self._log, self._offer = pushes, pushes.log, offer

    # --- at the master
    def tell(self, client: Client, keys: bytes) -> None:
        """Pass on the keys of a request that has just run."""
        if not client.peer:
            self._track(client, keys, self._log.applied())
        elif not self._send(client, keys):
            client.stream.owes_keys = True

    def settle(self, client: Client) -> bool:
        """Make up for keys that found the channel full. Return whether replies may leave."""
        if client.stream.owes_keys and self._send(client, ALL_KEYS):
            client.stream.owes_keys = False
        return not client.stream.owes_keys

    def _send(self, client: Client, keys: bytes) -> bool:
        stream = client.stream
        frame = self._log.frame(
            STREAM_REPLIES, number=stream.answered, sent=stream.sent_bytes, flags=STREAM_UNDECLARED, extra=stream.id,
            payload=keys, commit=self._log.applied())  # fmt: skip
        is_sent = self._offer(client.peer, frame)
        stream.sent_bytes += len(keys) * is_sent
        return is_sent

    # --- at the connection's replica
    def on_frame(self, client: Client, frame: Frame) -> None:
        keys = frame.payload
        is_sound = keys and sound_size(keys, 0, {OP_EXISTS}, {}) == len(keys)
        self._track(client, keys if is_sound else ALL_KEYS, frame.commit)

    def invalidate_all(self, client: Client) -> None:
        """Let a connection drop its cache after the replies that it waits for."""
        self._pushes.note_keys(client, b"", CACHING_OUTDATED)

    def _track(self, client: Client, keys: bytes, instance: int) -> None:
        if not op_count(keys):
            self.invalidate_all(client)
        elif self._log.applied() > instance:  # the notices of later writes have passed
            self._pushes.note_keys(client, keys, CACHING_OUTDATED)
        else:
            self._pushes.note_keys(client, keys, CACHING_PERHAPS)
