"""The faults of a world, with one module for each part that fails. `KINDS` has all of them."""

from typing import NamedTuple

from .bootstrap import KINDS as BOOTSTRAP
from .context import Fault
from .disk import DAMAGE as DAMAGING
from .disk import KINDS as DISK
from .handover import KINDS as HAND_OVER
from .lying_disk import KINDS as LYING_DISK
from .masked import KINDS as MASKED
from .members import KINDS as MEMBERS
from .memory import KINDS as MEMORY
from .network import KINDS as NETWORK
from .operator import KINDS as OPERATOR
from .peer import KINDS as PEER
from .process import KINDS as PROCESS
from .runbook import KINDS as RUNBOOK
from .settings import KINDS as SETTINGS
from .targeted import KINDS as TARGETED
from .upgrade import KINDS as UPGRADE
from .zeroes import KINDS as ZEROES

KINDS: dict[str, Fault] = {
    fault.__name__: fault
    for fault in (
        PROCESS + NETWORK + OPERATOR + TARGETED + DISK + PEER + MEMORY + RUNBOOK + UPGRADE + BOOTSTRAP + MEMBERS
        + MASKED)
}
KINDS |= {fault.__name__: fault for fault in (*HAND_OVER, *SETTINGS, *ZEROES, *LYING_DISK)}
DAMAGE = tuple(fault.__name__ for fault in DAMAGING)


class Unhandled(NamedTuple):
    """Damage that no replica can detect, and that is therefore never injected."""

    damage: str
    effect: str
    why: str


UNHANDLED = {
    "unseen_old_disk": Unhandled(
        "a disk is rolled back to an earlier state, and all that know more of it are down",
        "the replica goes on from there and has forgotten what came later",
        "only others can know; the first restored copy of etcd issue 13509 goes unnoticed for the same reason",
    ),
    "unseen_copy": Unhandled(
        "two processes run on copies of one directory, and no replica meets both",
        "each counts as the same replica, so two majorities need not overlap",
        "no message leads from one side to the other",
    ),
}
