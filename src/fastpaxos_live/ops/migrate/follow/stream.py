"""The writes of one master, between their arrival and their step."""

from itertools import takewhile

from ....spec.limits import FRAME_BYTES_MAX
from .link import PART_BYTES, Link
from .source import Mark
from .steps import COMMANDS_MAX, Anew, Step, cut

COMMAND_BYTES_MAX = FRAME_BYTES_MAX  # no cell takes a longer request


class Stream:
    """What has arrived from one master, and is not applied yet."""

    def __init__(self, link: Link, mark: Mark, bytes_max: int) -> None:
        self.link, self.mark, self._first, self._bytes_max = link, mark, mark.offset, max(bytes_max, PART_BYTES // 2)
        self._data, self._at = b"", 0

    @property
    def waiting_bytes(self) -> int:
        """How many there are."""
        return self._first + self.link.stream.written - self.mark.offset

    def peek(self, commands_max: int = COMMANDS_MAX, offset: int | None = None) -> Step | None:
        """Return the next step up to that offset, if it has arrived. Raises RedisError, Anew, CommandFailed."""
        if len(self._data) - self._at < PART_BYTES // 2:
            self._read()
        while True:
            data = self._data if offset is None else self._data[: self._at + offset - self.mark.offset]
            if (step := cut(data, self._at, self.mark.database, commands_max, self._bytes_max)).size:
                return step
            if len(data) - self._at > self._bytes_max + COMMAND_BYTES_MAX:
                raise Anew(f"the source has taken a command of more than {COMMAND_BYTES_MAX >> 20} MiB")
            if not self._read():
                self.link.check()
                return None

    def _read(self) -> bool:
        # The rest of a long command doubles, so that it is not copied again for each part.
        parts = range(1 + (len(self._data) - self._at) // PART_BYTES)
        if more := [*takewhile(bool, (self.link.stream.read() for _ in parts))]:
            self._data, self._at = b"".join([self._data[self._at :], *more]), 0
        return bool(more)

    def after(self, step: Step) -> Mark:
        """Return the mark behind that step."""
        return Mark(self.mark.id, self.mark.offset + step.size, step.selected)

    def drop(self, step: Step) -> None:
        """Go on behind that step."""
        self.mark, self._at = self.after(step), self._at + step.size
