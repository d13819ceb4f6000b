"""Whether a replica belongs to the cell that the user has named.

An address proves nothing. Through a tunnel, another cell may have the members' addresses here. And a restored or
recovered copy has the id of its original, and may list the original's members.
"""

from collections.abc import Mapping
from typing import Any

Answer = Mapping[str, Any]
"""What a replica says of itself, in INFO or in the reply to FPL.MEMBER LIST."""


def is_older(answer: Answer | None, named: Answer) -> bool:
    """Return whether a replica has data from before the recovery or restore of the one that the user has named."""
    if answer is None or answer["cell_id"] != named["cell_id"] or "generation" not in answer:
        return False
    has_data = answer.get("instance_committed") or answer.get("committed")
    return bool(has_data and answer["generation"] < named.get("generation", 0))


def stranger(answer: Answer, named: Answer) -> str:
    """Return why a tool must not go on from the replica that the user has named to this one, or ""."""
    if answer["cell_id"] != named["cell_id"]:
        return "a replica of another cell"
    if is_older(answer, named):
        return "a replica with the log from before a recovery or restore"
    return ""
