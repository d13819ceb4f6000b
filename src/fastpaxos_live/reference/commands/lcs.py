"""The longest common subsequence of two values. Of several with that length it is the one that Redis finds."""

from collections.abc import Iterator

from ...codec.reply import ERR_LCS, array, bulk, integer, pairs
from ...spec.limits import LCS_WORK_MAX
from ...spec.operations import LCS_IDX, LCS_LEN, LCS_WITHMATCHLEN
from .call import Call

Pair = tuple[int, int]


def run_lcs(call: Call) -> bytes:
    values = call.read()
    a, b = values[0] or b"", values[-1] or b""
    if len(a) * len(b) > LCS_WORK_MAX:
        return ERR_LCS
    if a and b:
        a, b = (call.store.whole(key) or b"" for key, _ in (call.items[0], call.items[-1]))
    matches = _matches(a, b)
    if not call.flags & (LCS_LEN | LCS_IDX):
        return bulk(bytes(a[i] for i, _ in reversed(matches)))
    if not call.flags & LCS_IDX:
        return integer(len(matches))
    found = [
        array([_range(i, size), _range(j, size), *([integer(size)] if call.flags & LCS_WITHMATCHLEN else [])])
        for i, j, size in _runs(matches)
        if size >= call.arg
    ]
    return pairs([bulk(b"matches"), array(found), bulk(b"len"), integer(len(matches))], call.resp)


def _range(first: int, size: int) -> bytes:
    return array([integer(first), integer(first + size - 1)])


def _matches(a: bytes, b: bytes) -> list[Pair]:
    """Return the places of the common bytes in both values, the last one first."""
    if not a or not b:
        return []
    rows = [[0] * (len(b) + 1)]
    for x in a:
        above, row = rows[-1], [0]
        for j, y in enumerate(b):
            row.append(above[j] + 1 if x == y else max(above[j + 1], row[j]))
        rows.append(row)
    found = []
    i, j = len(a), len(b)
    while i and j:
        if a[i - 1] == b[j - 1]:
            i, j = i - 1, j - 1
            found.append((i, j))
        elif rows[i - 1][j] > rows[i][j - 1]:
            i -= 1
        else:
            j -= 1
    return found


def _runs(matches: list[Pair]) -> Iterator[tuple[int, int, int]]:
    """Yield where common parts begin in both values, and their lengths; the last part first."""
    size = 0
    for at, (i, j) in enumerate(matches, 1):
        size += 1
        if matches[at : at + 1] != [(i - 1, j - 1)]:
            yield i, j, size
            size = 0
