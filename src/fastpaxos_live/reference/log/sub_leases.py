"""Sub-leases: the parts that are no decisions of spec/machines/lessor.py and spec/machines/holder.py.

A sub-lease comes with a *horizon*: a time that the master's clock does not pass before the sub-lease ends. A key that
expires later is alive for the holder's reads.

If no ACCEPT follows a commit, the master sends the commit index at once, since the holders' reads wait for it. A holder
forwards a read whose index is not applied within a heartbeat period.

A follower that answers more than a heartbeat period later than a majority gets no sub-lease. One that ran out without
being returned is not renewed for two election timeouts, so a flapping link stalls writes for less than a tenth of the
time. Safety needs neither rule.
"""

from dataclasses import dataclass

from ...spec.formats import HORIZON_BYTES
from . import machines as M
from .settings import Clock, LogSettings


def durations(s: LogSettings) -> tuple[int, int]:
    """Return how long a holder relies on a sub-lease, and how long its master waits for it, in us.

    Half of the master's lease leaves the other half for a round trip. The two differ by the drift bound, like a lease
    and its grants.
    """
    wait_us = s.lease_master_us // 2
    return wait_us * s.lease_master_us // s.lease_us, wait_us


@dataclass(slots=True)
class SubLeases:
    """The horizons that one replica sends and gets."""

    clock: Clock
    machines: M.Machines
    clock_ahead_ms: int = 0  # at a master: its clock is at most this far ahead of the time since boot
    horizon_ms: int = 0  # at a holder

    def payload(self, m: M.Message) -> bytes:
        """Return the payload of a LEND."""
        if not m.lease:
            return b""
        end_ms = (self.clock.now + self.machines.sub_lease_wait) // 1000
        return (end_ms + self.clock_ahead_ms).to_bytes(HORIZON_BYTES, "little")

    def note_taken(self, m: M.Message, payload: bytes) -> None:
        """Note the horizon of a LEND that the holder took, unless it has a later sub-lease."""
        if self.machines.holder.until == m.sent + m.lease:
            self.horizon_ms = int.from_bytes(payload, "little")
