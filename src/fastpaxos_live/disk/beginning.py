"""Where the log of a directory begins (PML 5.5).

A snapshot replaces the log's first part. `meta.json` says from where on the log counts before any of its files is
removed. So a start never loads an older snapshot, after which values would be missing. The same holds for a snapshot of
another replica: the log then begins where its entries above that snapshot are.
"""

from collections.abc import Callable, Iterable
from typing import Annotated, Generic, NamedTuple, Protocol, TypeVar

import msgspec

from .files import Directory, LostState
from .snapshots import KEPT, BadSnapshot, Handle, read_handle, snapshot_name, snapshots

TIME_MAX = (1 << 63) - 1

U64 = Annotated[int, msgspec.Meta(ge=0)]


class Beginning(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The beginning of a log, as `meta.json` has it. In a new log all fields are empty."""

    position: U64 = 0  # of the first write group
    instance: U64 = 0  # all values up to this one are only in snapshots
    history: U64 = 0  # hash over them
    members: str = ""  # the value that names the members in force then, in hexadecimal digits


class Begins(Protocol):
    """The part of a replica that knows where its log begins."""

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None: ...


class Needs(Protocol):
    """The part of a running replica that a new beginning depends on."""

    def delivered(self) -> int: ...

    def needs_from(self, instance: int) -> int: ...


R = TypeVar("R", bound=Begins)
T = TypeVar("T")


class Restored(NamedTuple, Generic[R, T]):
    """A replica with all that its disk has."""

    replica: R
    found: T  # what `feed` returned
    snapshot: int  # the last instance of the snapshot that was loaded, 0: none
    unused: list[str]  # why newer ones were not


def next_begin(
    directory: Directory, cell_id: int, begins: Beginning, keep: int = KEPT, since_ms: int = TIME_MAX
) -> Handle | None:
    """Return the handle of the oldest snapshot if the log can begin after it now, which it does not yet.

    There must be `keep` of them, and it must show a time up to `since_ms`. Raises BadSnapshot, OSError.
    """
    known = snapshots(directory)
    if len(known) < keep or known[-1] <= begins.instance:
        return None
    handle = read_handle(directory, cell_id, known[-1])
    return handle if handle.time_ms <= since_ms else None


def log_end(replica: Needs) -> int:
    """Return the position in the log up to which all values are applied and durable."""
    return replica.needs_from(replica.delivered())


def beginning_after(replica: Needs, handle: Handle) -> Beginning:
    """Return where the log of a running replica may begin once the snapshot with this handle is durable."""
    return Beginning(
        replica.needs_from(handle.instance), handle.instance, handle.history, handle.members.hex())


def restore(
    make: Callable[[], R], begins: Beginning, known: Iterable[int],
    load: Callable[[R, int], Callable[[], bool]], feed: Callable[[R], T],
) -> Restored[R, T]:
    """Return a replica made from the first of the `known` snapshots that can be used, and from the log.

    `load` returns the check that the log leads to the snapshot, for after `feed`. Raises LostState if there is no such
    snapshot, and the log begins too late to do without, and OSError for a temporary lack of resources (PASSES).
    """
    unused = []
    for instance in (*(instance for instance in known if instance >= begins.instance), 0):
        if not instance and begins.instance:
            break
        replica = make()
        if begins.instance:
            replica.begin_log(begins.position, begins.instance, begins.history, bytes.fromhex(begins.members))
        fits = None
        if instance:
            try:
                fits = load(replica, instance)
            except BadSnapshot as error:
                unused.append(f"{snapshot_name(instance)}: {error}")
                del replica  # the next one needs the memory
                continue
        found = feed(replica)
        if fits is None or fits():
            return Restored(replica, found, instance, unused)
        unused.append(f"{snapshot_name(instance)}: the log does not lead to it")
        del replica, fits
    raise LostState(
        f"lost state: the log begins after instance {begins.instance}, and no snapshot can be used that has the values "
        f"before: {'; '.join(unused) or 'there is no snapshot'}")
