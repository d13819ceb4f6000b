"""A cursor over the options of a command: the arguments of a request, or the words of an operation."""

from ...codec.integer import INTEGER_MAX, INTEGER_MIN, parse_integer
from ...spec.errors import ERR_INTEGER
from .request import Refused, option_of


class Options:
    """It begins at the position `at`."""

    def __init__(self, words: list[bytes], at: int) -> None:
        self._words, self.at = words, at

    @property
    def left(self) -> int:
        return max(len(self._words) - self.at, 0)

    def take(self, name: bytes, values: int = 0) -> bool:
        """Pass the name if it comes next, with at least that many values."""
        is_next = self.left > values and option_of(self._words[self.at]) == name
        self.at += is_next
        return is_next

    def skip(self, values: int = 1) -> int:
        """Pass values, and return the position of the first."""
        self.at += values
        return self.at - values

    def text(self) -> bytes:
        return self._words[self.skip()]

    def integer(self, error: bytes = ERR_INTEGER, least: int = INTEGER_MIN, most: int = INTEGER_MAX) -> int:
        """Read an integer. Raises Refused."""
        number = parse_integer(self.text())
        if number is None or not least <= number <= most:
            raise Refused(error)
        return number
