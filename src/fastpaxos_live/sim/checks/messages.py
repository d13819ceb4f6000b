"""The promise of pub/sub: at most once, in order for one connection, and nothing of a request that was not done."""

from dataclasses import dataclass

from ...codec import ops
from ...spec.operations import OP_MULTIOP, OP_PUBLISH
from .invariants import Violation
from .requests import FOREVER


@dataclass(slots=True)
class Published:
    """A message, and what is known of it."""

    text: bytes
    connection: tuple[int, int]  # its publisher, and the number of that one's connection
    number: int  # among those of its publisher
    asked: int  # true time (us)
    is_logged: bool  # its request writes, too
    is_sure: bool = False  # it was answered by a cell without faults
    is_refused: bool = False  # its publisher was told that nothing was done
    received: int = FOREVER  # when a subscriber first got it
    is_answered: bool = False  # and not with an error


def messages_in(operation: bytes) -> list[bytes]:
    """Return the messages that an operation publishes."""
    if ops.op_code(operation, 0) != OP_MULTIOP:
        return []
    parts = (part for part in ops.op_parts(operation) if ops.op_code(part, 0) == OP_PUBLISH)
    return [ops.op_decode(part, 0).items[0][1] for part in parts]


class Messages:
    """All messages of a run. All methods raise Violation."""

    def __init__(self) -> None:
        self.by_text: dict[bytes, Published] = {}
        self.by_connection: dict[tuple[int, int], list[Published]] = {}

    def ask(self, message: Published) -> None:
        self.by_text[message.text] = message
        self.by_connection.setdefault(message.connection, []).append(message)

    def refuse(self, message: Published) -> None:
        message.is_refused = True
        self._check_refusal(message)

    def receive(
        self, text: bytes, now: int, since: int, last: dict[tuple[int, int], int], gapless_since: int = FOREVER
    ) -> None:
        """Take a message for a subscription that was confirmed at `since`. `last` has the last numbers.

        From `gapless_since` on, no fault may make the subscriber miss a message and stay connected.
        """
        if (message := self.by_text.get(text)) is None:
            raise Violation(f"a subscriber gets {text!r:.80}, which nobody has published")
        message.received = min(message.received, now)
        self._check_refusal(message)
        before = last.get(message.connection, 0)
        if message.number <= before:
            raise Violation(f"a subscriber gets {text!r:.80} twice, or after a later message of that connection")
        for other in reversed(self.by_connection[message.connection]):
            if other.number <= before:
                break
            if other.number < message.number and other.is_sure and other.asked > since:
                raise Violation(f"a subscriber misses {other.text!r:.80}, although nothing has failed")
            if other.number < message.number and other.is_answered and other.asked > max(since, gapless_since):
                raise Violation(f"a subscriber misses {other.text!r:.80}, and gets a later one of the same master")
        last[message.connection] = message.number

    def _check_refusal(self, message: Published) -> None:
        if message.is_refused and message.received < FOREVER:
            raise Violation(f"{message.text!r:.80} was delivered, and its publisher was told that nothing was done")

    def check_log(self, applied_at: dict[bytes, int]) -> None:
        """Compare with the time at which the first replica applied each message's transaction."""
        for message in self.by_text.values():
            if message.is_logged and message.received < applied_at.get(message.text, FOREVER):
                raise Violation(f"{message.text!r:.80} was delivered, and its transaction was not applied yet")
