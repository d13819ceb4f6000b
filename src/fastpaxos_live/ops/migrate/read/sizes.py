"""Finds the keys of a server that are too long for a cell, without reading the others.

This first pass is needed only if the server uses more memory than `value_bytes_max`.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import repeat
from typing import Any

import redis

from ....codec.rdb_items import HASH, TYPES
from ....spec.limits import LARGE_VALUE_BYTES_MAX, USUAL_VALUE_BYTES_MAX
from ..compound import texts_of
from . import paging
from .pipeline import ask_about, exchange
from .tally import STRING, Tally

# MEMORY USAGE extrapolates from some members, and so may miss a long one. Each member that it looks at takes time.
FIRST_SAMPLES = 256
MEMBER_BYTES = 16  # at least, for each sample: a lower estimate than that has seen all members
STEP_BYTES = 1 << 20  # of collections whose members one pipeline counts
_USAGE = b"*5\r\n$6\r\nMEMORY\r\n$5\r\nUSAGE\r\n$%%d\r\n%%b\r\n$7\r\nSAMPLES\r\n$%d\r\n%b\r\n"


def may_exceed(info: dict[str, Any], tally: Tally) -> bool:
    """Return whether a server with that INFO may have a key for which a higher setting would help."""
    return tally.longest < LARGE_VALUE_BYTES_MAX and info.get("used_memory", tally.longest) >= tally.longest


def measure(server: redis.Redis, patient: redis.Redis, keys: list[bytes], tally: Tally) -> None:
    """Note in the tally which setting these keys need. `patient` does not convert replies. Raises RedisError."""
    for key in _suspects(server, keys, tally.longest):
        with suppress(redis.ResponseError):  # it has changed its type meanwhile
            type = patient.execute_command("TYPE", key).decode(errors="replace")
            if type == STRING:
                tally.note_length(key, type, patient.execute_command("STRLEN", key))
            elif type == HASH or (type in TYPES and tally.longest < USUAL_VALUE_BYTES_MAX):
                items = paging.items_of(patient.execute_command, key, type)
                tally.note_length(key, type, max((len(text) for item in items for text in texts_of(item)), default=0))


def _suspects(server: redis.Redis, keys: list[bytes], longest: int) -> Iterator[bytes]:
    # Yields the keys that take more memory than that.
    sizes = _usage(server, keys, FIRST_SAMPLES)
    if isinstance(sizes[0], redis.RedisError):  # without that command, only strings tell their size
        lengths = zip(keys, ask_about(server, repeat("STRLEN"), keys), strict=True)
        yield from (key for key, length in lengths if isinstance(length, int) and length > longest)
        return
    steps: list[list[bytes]] = []
    total = STEP_BYTES
    for key, size in zip(keys, sizes, strict=True):
        if isinstance(size, int) and size > longest:
            yield key
        elif isinstance(size, int) and size >= FIRST_SAMPLES * MEMBER_BYTES:
            if (total := total + size) > STEP_BYTES:
                steps.append([])
                total = size
            steps[-1].append(key)
    for step in steps:
        exact = zip(step, _usage(server, step, longest // MEMBER_BYTES), strict=True)
        yield from (key for key, size in exact if isinstance(size, int) and size > longest)


def _usage(server: redis.Redis, keys: list[bytes], samples: int) -> list[Any]:
    request = _USAGE % (len(str(samples)), b"%d" % samples)
    return exchange(server, b"".join([request % (len(key), key) for key in keys]), len(keys))
