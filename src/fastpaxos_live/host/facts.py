"""What a replica knows first-hand about its health and its peers: the payload of a FACTS frame.

The payload is a map, so a later version can add fields within the level. Ids are those of the members.
"""

from typing import Annotated

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from ..interfaces import Status
from ..spec.limits import REPLICAS_MAX

TEXT_MAX = 300  # characters
REFUSED_MAX = REPLICAS_MAX
RESTS_MAX = 8

Id = Annotated[int, Meta(ge=0, le=REPLICAS_MAX)]
Ids = Annotated[tuple[Id, ...], Meta(max_length=REPLICAS_MAX)]
Count = Annotated[int, Meta(ge=0)]
Text = Annotated[str, Meta(max_length=TEXT_MAX)]


class Site(Struct, frozen=True, omit_defaults=True):
    """The program and the machine of a replica, which only its driver knows. An empty text is unknown."""

    version: Text = ""
    host: Text = ""  # equal for processes under one running kernel
    disk: Text = ""  # equal on one host for directories on one device
    volatile: Text = ""  # the name of its file system, if that is in memory
    is_local: bool = False  # only its own machine can reach it, as under `up`


class Refused(Struct, frozen=True):
    """A process with which handshakes fail; see `peers.refusals.Refusal`."""

    name: Text
    id: Count
    address: Text
    reason: Text


class Reign(Struct, frozen=True):
    """What only a master knows."""

    voters: Ids  # by its log, which is the newest
    active: Ids  # itself, and the followers that have answered it as voters within a lease
    lagging: Ids = ()  # those of them that lack entries which were chosen seconds ago


class Rest(Struct, frozen=True):
    """A time in which no peer should hand over for the reason for which this replica has (sickness.py)."""

    reason: Text
    seconds: Annotated[float, Meta(ge=0, le=1e6)]
    is_over: bool


class Saved(Struct, frozen=True):
    """What a witness must know of a full replica's snapshots (copies.py)."""

    instance: Count  # of the newest one; 0: there is none
    next_bytes: Count  # a bound for the size of a new one
    is_busy: bool  # one is under way
    failures: Count  # of this process


class Wanted(Struct, frozen=True):
    """A witness's request for a snapshot."""

    peer: Id
    instance: Count  # the least that it must have


class Facts(Struct, frozen=True, omit_defaults=True):
    """One replica's own account."""

    id: Id
    site: Site = Site()
    master: Id = 0  # that it follows, or is
    reign: Reign | None = None  # while it serves as the master
    hears: Ids = ()  # peers with which facts have lately gone both ways
    fit: Ids = ()  # those of them whose facts say `is_fit`
    refused: Annotated[tuple[Refused, ...], Meta(max_length=REFUSED_MAX)] = ()
    is_rebuilding: bool = False
    is_behind: bool = False  # it has not caught up with a master
    is_stopping: bool = False
    is_disk_full: bool = False
    is_disk_stalled: bool = False
    is_disk_overdue: bool = False  # it is writing, and a sync takes longer than a lease
    has_diverged: bool = False  # its state differs from a peer's, and no majority has settled which is right
    lease_us: Count = 0
    process: Count = 0  # random; the origin of its stamps
    # These change all the time.
    sync_us: Count = 0
    wall_ms: Count = 0
    clock_ms: Count = 0  # the master's clock, as it has it; 0: it has none
    store_bytes_max: Count = 0  # the data that fits into its container, if that is below its limit; 0: it is not
    lags: Annotated[dict[Id, Count], Meta(max_length=REPLICAS_MAX)] | None = None  # at a master: see `follower_lags`
    # These are steady again.
    clock_number: Count = 0  # of the master whose clock it has
    is_starved: bool = False  # its loop hardly gets a processor
    lossy: Ids = ()  # peers to which many of its packets are lost
    damage: Text = ""  # a file that is damaged, and not healed yet
    healed: Count = 0  # damages, by this process
    has_sentinels: bool = False  # a client in Sentinel mode has asked one of the cell's replicas
    rests: Annotated[tuple[Rest, ...], Meta(max_length=RESTS_MAX)] = ()
    login: Count = 0  # of the default user with the password in its file; 0: it does not say
    blocked: Ids = ()  # peers that get its heartbeats, but not all else that it sends
    lost_files: Text = ""  # why files that are lost can't be made again
    is_moved: bool = False  # its data directory was renamed, or is covered by another
    partners: Ids = ()  # its machine has crashed, and majorities wait for these replicas (crash.py)
    partners_s: Count = 0  # for at most this much longer
    held_rate: Count = 0  # bytes a second to each follower, if long entries often hold this master up (link_speed.py)
    faster: Ids = ()  # the peers that this follower reaches much faster than that
    wants_echo: bool = False  # these facts end a probe
    saved: Saved | None = None  # only in a cell with a witness
    wanted: Wanted | None = None
    founds_with: Annotated[tuple[Text, ...], Meta(max_length=REPLICAS_MAX)] = ()  # its list as a founder (founding.py)
    awaits_clock: bool = False  # it stays out of elections until its wall clock is synchronised (timekeeper.py)

    @property
    def is_fit(self) -> bool:
        """Whether it could store a promise and further entries in time, and find them after a restart.

        Its master does not see that while idle.
        """
        has_bad_disk = self.is_disk_full or self.is_disk_stalled or self.is_disk_overdue
        lacks_files = self.damage or self.lost_files or self.is_moved
        return not (self.is_stopping or self.is_starved or has_bad_disk or lacks_files or self.partners)

    def steady(self) -> Facts:
        """Return the part whose change the peers should know of at once."""
        return replace(
            self, sync_us=0, wall_ms=0, clock_ms=0, lags=None, store_bytes_max=min(self.store_bytes_max, 1),
            held_rate=min(self.held_rate, 1), saved=self.saved and replace(self.saved, next_bytes=0))


def follower_lags(status: Status) -> dict[int, int]:
    """Return by id how many chosen entries the disks of a master's followers lack.

    A follower that has acknowledged nothing to this master, such as a dead predecessor, has no known position.
    """
    known = {id: one[0] for id, one in status["followers"].items() if one[0] or id in status["heard"]}
    return {id: max(0, status["instance_committed"] - durable) for id, durable in known.items()}


encode_facts = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(Facts)


def decode_facts(payload: bytes) -> Facts | None:
    """Return the facts of a frame; None if they are malformed."""
    try:
        return _decoder.decode(payload)
    except (ValueError, msgspec.DecodeError, RecursionError):
        return None
