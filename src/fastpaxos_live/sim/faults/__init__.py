"""The faults of a world, with one module for each part that fails. `KINDS` has all of them.

* Processes crash, also all at once, in mid-send and during a start. They pause, also within a turn, starve, or stop
  cleanly.
* The network loses, duplicates, reorders and corrupts frames. It has partitions of every shape, and slow, flapping and
  one-way links.
* Disks tear writes, lose power, fail an fsync, rot, lose files, are rolled back or zeroed at the end, and are slow,
  hanging or full. Some runs end with syncs of up to 2 s at a majority, which must get a master that stays, and under
  `never` keep the one that it has.
* Clocks drift up to the bound, jump, are wrong by years, are all corrected at once, or freeze with their machines. No
  change of master may end deadlines early, and a start of all with one slow clock may move none.
* Bits flip in values, expiry times and checksums, and the memory fills up.
* Operators use wrong names, cells and settings, clone replicas, change members and settings, upgrade and roll back, and
  start with `--new` every time. Foreign peers lack the secret, replay handshakes, or send malformed frames.
* Hand-overs are aborted, or meet a crash, pause or partition. In the plan `hand_over` nothing else fails, and no client
  may notice. In the plan `long_steps`, scripts only exceed a shortened step, and the master must stay.
* In a quarter of the runs, 2 KiB of an entry count as a MiB. Most of these end with an entry that takes five election
  timeouts over each link, and seconds on each disk. Only a kill may then cause an election.
* Connections end by CLIENT KILL, and in every other run replicas let their clients go as for Sentinel mode. Input at a
  closed socket resets the connection, which loses its unread replies.

No replica can detect two kinds of damage, so they are never injected: a disk is rolled back while all that know more of
it are down (as in etcd issue 13509), or two processes run on copies of one directory, and no replica meets both.
"""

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
