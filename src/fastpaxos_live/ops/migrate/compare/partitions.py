"""Keeps the summaries of any number of keys, and returns them in parts that fit into memory."""

import os
import tempfile
from array import array
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import IO

from ....disk.tools.dumps._dumps import partitioned
from ...files import lack_of_room

HELD_BYTES = 4 << 20  # more go to a temporary file
PARTS = 512


class Partitions:
    """All summaries of a key are in one part, in their order. Each method raises CommandFailed if the file fails."""

    def __init__(self) -> None:
        self._held = bytearray()
        self._file: IO[bytes] | None = None
        self._runs: list[Sequence[int]] = []  # for each write: where its parts begin, and where the last one ends

    def close(self) -> None:
        """Remove the file."""
        if self._file is not None:
            self._file.close()

    def add(self, summaries: bytes) -> None:
        """Add whole summaries."""
        self._held += summaries
        if len(self._held) > HELD_BYTES:
            self._spill()

    def _spill(self) -> None:
        parts, self._held = partitioned(bytes(self._held), PARTS), bytearray()
        try:
            self._file = self._file or tempfile.TemporaryFile(prefix="fastpaxos-", buffering=0)
            self._runs.append(array("Q", accumulate(map(len, parts), initial=self._file.seek(0, 2))))
            data = memoryview(b"".join(parts))
            while data:
                data = data[self._file.write(data) :]
        except OSError as error:
            raise lack_of_room(error) from None

    def __iter__(self) -> Iterator[bytes]:
        if self._file is None:
            yield bytes(self._held)
            return
        self._spill()
        try:
            for at in range(PARTS):
                yield b"".join(os.pread(self._file.fileno(), run[at + 1] - run[at], run[at]) for run in self._runs)
        except OSError as error:
            raise lack_of_room(error) from None
