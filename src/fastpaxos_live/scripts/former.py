"""FUNCTION DUMP, FLUSH and LIST in a cell of level 1. It has no libraries, so any replica answers, without the log."""

from collections.abc import Mapping
from functools import cache
from typing import cast

from .interface import View
from .runner import new_engine

_engine = cache(new_engine)


class _Empty:
    """As much of a `View` as these need."""

    resp, time_ms = 2, 0  # their replies are the same in both protocols

    def libraries(self) -> Mapping[bytes, bytes]:
        return {}

    def store_libraries(self, libraries: Mapping[bytes, bytes], functions: int = 0) -> bytes:
        return b""


def former_reply(words: list[bytes]) -> bytes:
    """Return the reply to one of these requests."""
    return _engine().run(words, cast(View, _Empty())).reply
