"""How epochs and stamps leap after a loss of data, so that no epoch and no version of a key is used twice.

Nothing on the remaining disks says how far the lost history came. The clock does: each second counts for more
masterships and more writes than a cell has in it on average.

The epoch jumps to 2^20 times the Unix time, and versions to 2^37 above that epoch. So they rise whichever backup a cell
returns to, as long as it has averaged less than a million writes a second since its last jump. If the tool's clock is
behind a known epoch, both jump by 2^36 instead. In a stored log below level 4, `recover` raises the epoch by 2^20, and
each jump adds 2^36 to the versions.
"""

from ..spec.limits import STAMPS_AHEAD, STAMPS_LOST

EPOCHS = 1 << 20  # of a second, and the least by which the epoch jumps
_AHEAD_S = 60  # by which leaps in quick succession, or the clocks of two machines, may put the epoch ahead


def epoch_at(now_s: float, known: int) -> int:
    """Return the epoch of that Unix time. If the clock is behind a known epoch, a wide margin takes its place."""
    epoch = int(now_s) * EPOCHS
    return max(epoch, known) if known <= epoch + _AHEAD_S * EPOCHS else known + STAMPS_LOST


def stamp_at(epoch: int, stamp: int, skipped: int) -> int:
    """Return the stamp after a leap to that epoch. It depends on no earlier leap, unless those have brought more."""
    return epoch + STAMPS_AHEAD if stamp < epoch + STAMPS_AHEAD else stamp + skipped
