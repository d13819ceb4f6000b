"""The promise of pub/sub: at most once, in order for one connection, and nothing of a request that was not done.

A subscriber that stays connected gets each message that was asked for during its subscription, and confirmed.

That message comes before any that was asked for later, and soon in a calm cell. An undisturbed hand-over must close no
subscriber. The fault `crash_publishing` holds up only the channel of the messages, and then kills the master.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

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
    outlives_master: bool  # the cell had LEVEL_RECEIPTS
    is_sure: bool = False  # it was answered by a cell without faults
    is_refused: bool = False  # its publisher was told that nothing was done
    received: int = FOREVER  # when a subscriber first got it
    confirmed: int = FOREVER  # when its publisher got a reply that is no error
    overtakes: bytes = b""  # a subscriber got it, and lacked this message, which was confirmed before it was asked for


@dataclass(slots=True)
class Subscription:
    """One channel or pattern of one connection."""

    since: int  # when it was confirmed
    checked: int  # it has all that it must of so many confirmed messages
    got: set[bytes] = field(default_factory=set)

    def lacks(self, message: Published) -> bool:
        return message.outlives_master and message.asked > self.since and message.text not in self.got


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
        self._confirmed: list[Published] = []  # in that order

    def ask(self, message: Published) -> None:
        self.by_text[message.text] = message
        self.by_connection.setdefault(message.connection, []).append(message)

    def confirm(self, message: Published, now: int) -> None:
        message.confirmed = now
        self._confirmed.append(message)
        self._check_order(message)

    def subscribe(self, now: int) -> Subscription:
        return Subscription(now, len(self._confirmed))

    def refuse(self, message: Published) -> None:
        message.is_refused = True
        self._check_refusal(message)

    def receive(
        self, text: bytes, now: int, at: Subscription, last: dict[tuple[int, int], int], gapless_since: int = FOREVER
    ) -> None:
        """Take a message for a subscription. `last` has the last numbers.

        From `gapless_since` on, no fault may make the subscriber miss a message and stay connected, at any level.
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
            if other.number < message.number and other.is_sure and other.asked > at.since:
                raise Violation(f"a subscriber misses {other.text!r:.80}, although nothing has failed")
            is_due = other.outlives_master or other.asked > gapless_since
            if other.number < message.number and other.confirmed < FOREVER and is_due and other.asked > at.since:
                raise Violation(f"a subscriber misses {other.text!r:.80}, and gets a later one of that connection")
        last[message.connection] = message.number
        at.got.add(text)
        if missed := self._first_missed(at, message.asked):
            message.overtakes = missed.text
            self._check_order(message)

    def check_arrived(self, at: Subscription, before: int, is_calm: Callable[[], bool]) -> None:
        """Check a subscription that goes on. `is_calm`: nothing has failed since `before`, which is long ago."""
        if (missed := self._first_missed(at, before)) and is_calm():
            raise Violation(f"a subscriber misses {missed.text!r:.80}, which was confirmed, and stays connected")

    def _first_missed(self, at: Subscription, before: int) -> Published | None:
        # Returns the first message that it lacks of those that were confirmed before that time.
        while at.checked < len(self._confirmed) and (message := self._confirmed[at.checked]).confirmed < before:
            if at.lacks(message):
                return message
            at.checked += 1
        return None

    def _check_order(self, message: Published) -> None:
        # A master that has a successor still delivers what it can't confirm, until it closes its subscribers.
        if message.overtakes and message.confirmed < FOREVER:
            missed = message.overtakes
            raise Violation(f"a subscriber misses {missed!r:.80}, and gets one that was asked for after its reply")

    def _check_refusal(self, message: Published) -> None:
        if message.is_refused and message.received < FOREVER:
            raise Violation(f"{message.text!r:.80} was delivered, and its publisher was told that nothing was done")

    def check_log(self, applied_at: dict[bytes, int]) -> None:
        """Compare with the time at which the first replica applied each message's transaction."""
        for message in self.by_text.values():
            if message.is_logged and message.received < applied_at.get(message.text, FOREVER):
                raise Violation(f"{message.text!r:.80} was delivered, and its transaction was not applied yet")
