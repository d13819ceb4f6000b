"""The interface of fuzzing targets."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random

CORPUS = Path(__file__).parent / "corpus"

Mutate = Callable[[bytes], bytes]


class Target(ABC):
    """One entry point of the project."""

    name = ""
    tokens: Sequence[bytes] = ()  # words of the format, of at most 64 bytes

    @abstractmethod
    def seeds(self) -> list[bytes]:
        """Return the inputs to begin with."""

    def change(self, random: Random, data: bytes, mutate: Mutate) -> bytes:
        """Return a mutation of this input. Targets override this to repair checksums."""
        return mutate(data)

    @abstractmethod
    def check(self, data: bytes) -> None:
        """Run one input, and raise an exception for any wrong behaviour."""


def one_line(error: BaseException, longest: int = 1000) -> str:
    """Assert that an error's text is one printable line; return the type of the error."""
    text = str(error)
    assert text and len(text.splitlines()) == 1, f"not one line: {text!r}"
    assert len(text) <= longest, f"a line of {len(text)} characters: {text[:200]!r}"
    return type(error).__name__
