"""Whether a replica belongs to the cell that the user has named.

An address proves nothing. Through a tunnel, another cell may have the members' addresses here. And a restored or
recovered copy has the id of its original, and may list the original's members.
"""

from collections.abc import Mapping
from typing import Any

from ...spec.limits import REPLICAS_MAX

_LEAP_BITS = 20  # each recovery or restore raises the epoch above these; a restore by its time

Answer = Mapping[str, Any]
"""What a replica says of itself, in INFO or in the reply to FPL.MEMBER LIST."""


def _has_data(answer: Answer) -> bool:
    return bool(answer.get("instance_committed") or answer.get("committed"))


def is_older(answer: Answer | None, named: Answer) -> bool:
    """Return whether a replica has data from before the recovery or restore of the one that the user has named."""
    if answer is None or answer["cell_id"] != named["cell_id"] or "generation" not in answer:
        return False
    return bool(_has_data(answer) and answer["generation"] < named.get("generation", 0))


def _address_of(name: str, answer: Answer) -> str:
    # Returns the client address at which a replica lists that member, or "".
    rows = answer.get("members")
    if not isinstance(rows, list):
        rows = [answer[key] for id in range(1, REPLICAS_MAX + 1) if (key := f"member{id}") in answer]
    return next((str(row["client"]) for row in rows if row["name"] == name), "")


def _is_beside(answer: Answer, named: Answer) -> bool:
    # A copy may have any generation. Another log alone proves nothing, since the named replica may be about to give
    # way to it; nor does another address, since it may have missed a move.
    own, listed = (_address_of(named.get("replica", ""), each) for each in (named, answer))
    if own in ("", listed) or not _has_data(answer):
        return False
    if not _has_data(named):
        return bool(listed)
    marks = ("generation", 0), ("epoch", _LEAP_BITS)
    return any(answer[key] >> bits != named[key] >> bits for key, bits in marks if key in answer and key in named)


def stranger(answer: Answer, named: Answer) -> str:
    """Return why a tool must not go on from the replica that the user has named to this one, or ""."""
    if answer["cell_id"] != named["cell_id"]:
        return "a replica of another cell"
    if is_older(answer, named):
        return "a replica with the log from before a recovery or restore"
    if _is_beside(answer, named):
        return f"a replica of another copy of the cell, to which this {named['replica']} does not belong"
    return ""
