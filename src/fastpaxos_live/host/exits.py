"""Why a replica's process ends, and whether another start helps. The exit codes are those of sysexits.h."""

AGAIN = 75
"""EX_TEMPFAIL: the next start helps."""

STAY_DOWN = 65
"""EX_DATAERR: no start helps before an operator has decided about the data."""

_WAYS_OUT = (
    "To keep the others' data, if they are a majority, start this replica on an empty directory. To keep this "
    "replica's, stop all replicas and run `fastpaxos-live recover` on its directory. Either way, what only the other "
    "side has is lost")


class Fatal(Exception):
    """The process must end at once; the text is the reason, in one line."""

    exit_code = 1
    expected = False  # nothing is wrong: the replica may still answer its clients, and the next start goes on


class Installed(Fatal):
    """A peer's snapshot has arrived, and the next start loads it."""

    exit_code = AGAIN
    expected = True


class MustRebuild(Fatal):
    """A peer knows that this disk has lost something. The next start rebuilds the replica."""

    exit_code = AGAIN


class NoSpaceToBegin(Fatal):
    """The disk is too full to record this start. Another start may succeed."""

    exit_code = AGAIN


class LevelUnsupported(Fatal):
    """The cell has a level at which this program does not serve."""

    exit_code = STAY_DOWN


class NoWitness(Fatal):
    """The cell can't have this replica as a witness."""

    exit_code = STAY_DOWN


class Removed(Fatal):
    """This replica is no member of its cell any more. It leaves its files alone."""

    exit_code = STAY_DOWN
    expected = True


class Replaced(Removed):
    """The member of this replica's name has another disk and another address."""


class Outnumbered(Fatal):
    """A log was recovered, another one has taken writes since, and the cell goes on without this one."""

    exit_code = STAY_DOWN


class Moved(Fatal):
    """The cell has new addresses for this replica, and the next start listens there."""

    exit_code = AGAIN
    expected = True


class MemoryCorrupt(Fatal):
    """The memory has changed by itself. The next start restores the state from the disk."""

    exit_code = AGAIN


class StateDiverged(Fatal):
    """The disk leads to a different state than a majority has. An operator must decide which one is wrong."""

    exit_code = STAY_DOWN

    def __init__(self, text: str, directory: str) -> None:
        super().__init__(
            f"{text}, for the second time in a row: either its disk or its peers are wrong. Copy {directory}, which "
            "is left unchanged, and compare `fastpaxos-live replay` of the copy with `export` of the cell. "
            f"{_WAYS_OUT}")


class LogDiverged(Fatal):
    """A disk has lost writes, and the cell chose a different entry where this replica knows a chosen one.

    The process leaves its files alone: they may have the only copy of an acknowledged write.
    """

    exit_code = STAY_DOWN

    def __init__(self, own: str, master: str, instance: int, directory: str) -> None:
        super().__init__(
            f"log divergence: {own} and the master {master} have different log entries up to instance {instance}: a "
            f"disk was rolled back or lost writes, and no replica noticed. Copy {directory}, which may have the only "
            f"copy of acknowledged writes. {_WAYS_OUT}")


def reason_of(error: BaseException) -> str:
    """Return the text of an error in one line, for the log or INFO, without its number and file name."""
    return " ".join((getattr(error, "strerror", None) or str(error) or type(error).__name__).split())
