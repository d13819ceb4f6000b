"""Keyspace events: each replica makes messages of the changes that it applies, for its own subscribers.

The core reports each new table of users and settings in order with the changes of keys. So if a table turns keyspace
events on, they begin with the next write at every replica that has subscribers.
"""

from ...spec.events import CLASSES, NAMES
from .channels import Channels

ALL = "g$lshzxetd"  # what A stands for
_NAMES = [name.encode() for name in NAMES]


def normalized(letters: str) -> str:
    """Return a value of `notify-keyspace-events` as Redis shows it, which hides n behind A. Raises ValueError."""
    chosen = set(letters.replace("A", ALL))
    if chosen - set(ALL + "nKEm"):
        raise ValueError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
    shown = "".join(letter for letter in ALL + "nKEm" if letter in chosen)
    return shown.replace(ALL + "n", ALL).replace(ALL, "A")


class Keyspace:
    """The keyspace events of one replica."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels
        self.letters = ""
        self.events: set[int] = set()  # that are wanted

    def choose(self, letters: str) -> None:
        """Take a valid value of `notify-keyspace-events`."""
        letters = self.letters = letters.replace("A", ALL)
        is_on = "K" in letters or "E" in letters
        self.events = {event for event, letter in enumerate(CLASSES) if is_on and letter and letter in letters}

    def on_change(self, event: int, database: int, key: bytes) -> None:
        """Take a change whose event is wanted."""
        if "K" in self.letters:
            self._channels.deliver(b"__keyspace@%d__:%b" % (database, key), _NAMES[event])
        if "E" in self.letters:
            self._channels.deliver(b"__keyevent@%d__:%b" % (database, _NAMES[event]), key)
