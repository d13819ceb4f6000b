"""The snapshots of one replica, in its data directory (PML 5.5).

A snapshot is a file named after the last instance applied: a header, then chunks of the state, then a last chunk with a
digest over all others. Equal states give equal files on all replicas. If a program uses the log without the database,
the chunks have data that only the program understands. The file gets its name once it is durable and was read back.

The two newest are kept. A start loads the newest one that can be read and that the log leads to. The log begins after
the older one (compaction.py).
"""

from collections.abc import Callable, Collection, Generator, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from errno import ENOMEM
from functools import partial
from typing import NamedTuple, Protocol

from xxhash import xxh64, xxh64_intdigest

from ..codec.chunks import entries_of, entry_encode, records_of, state_decode, state_encode
from ..codec.frames import members_are_sound, value_level
from ..codec.pieces import packed_records
from ..codec.times import LAG_KEY, OFFSET_KEY, offset_decode, shifted, shifted_chunk
from ..spec.formats import (
    CHUNK_BYTES,
    ENTRIES_VERSION,
    ENTRY_BYTES_1,
    FORM_COLLECTION,
    SECTION_DATA,
    SECTION_END,
    SECTION_ENTRIES,
    SECTION_MEMBERS,
    SECTION_STATE,
    SNAPSHOT_BYTES,
    SNAPSHOT_MAGIC,
    SNAPSHOT_VERSION,
    ChunkHead,
    SnapshotHead,
    packing,
)
from ..spec.levels import LEVEL_MAX
from ..spec.limits import FRAME_BYTES_MAX, SESSIONS_AT, SNAPSHOT_CHUNK_BYTES, STORES_MAX, USERS_AT
from .files import ARRIVING, EXHAUSTED, TRANSIENT, UNFINISHED, Directory, File, Readable
from .names import arriving_instance, snapshot_name, snapshots
from .removal import remove_replaced, remove_undo_files, remove_unfinished, set_single_aside
from .segments import file_number

KEPT = 2  # snapshots of which none is removed
SYNC_BYTES = 1 << 18  # written between two syncs, so that no other sync waits long
READ_BYTES = 1 << 20  # read back in one step, which takes about as long as such a sync

_PAYLOAD_BYTES_MAX = SNAPSHOT_CHUNK_BYTES + FRAME_BYTES_MAX  # no entry is longer than the frame that brought it
_SHORT_BYTES = 2 * SNAPSHOT_CHUNK_BYTES  # a longer payload has a long value, and a copy of it would need new pages

_HEAD = packing(SnapshotHead)
_CHUNK = packing(ChunkHead)
_VERSIONS = {
    SECTION_END: 1, SECTION_ENTRIES: ENTRIES_VERSION, SECTION_MEMBERS: 1, SECTION_DATA: 1, SECTION_STATE: 2,
}  # fmt: skip
OF_DATABASES = frozenset((SECTION_STATE, SECTION_ENTRIES))
OF_PROGRAM = frozenset((SECTION_DATA,))
_OF_ANY = OF_DATABASES | OF_PROGRAM
_OF_WITNESS = b"users", OFFSET_KEY, LAG_KEY  # the entries that it loads, all from the database of the users


class BadSnapshot(Exception):
    """A snapshot that can't be used; the text says why."""

    def __init__(self, text: str, byte: int = 0) -> None:
        """`byte` is where that was noticed."""
        super().__init__(text)
        self.byte = byte


class Handle(NamedTuple):
    """The state that a snapshot shows: what `interfaces.Replica.begin_snapshot` returns, and `members`."""

    instance: int  # the last one applied
    history: int  # the log hash up to there
    time_ms: int  # the log time
    epoch: int
    opened: int  # the number at which that epoch began
    keys: int
    state_sum: int
    members: bytes  # the membership entry in force


class Members(NamedTuple):
    """A collection: each member with its value, which is empty in sets and lists, or with its score in 8 bytes."""

    type: int  # TYPE_HASH and so on
    records: list[tuple[bytes, bytes]]  # in the order of their ranks
    extra: list[tuple[bytes, bytes]]  # the second map of a stream


class Entry(NamedTuple):
    """A key with its value, or a session."""

    key: bytes
    value: bytes
    deadline: int = 0  # ms since 1970, 0: none
    database: int = 0  # SESSIONS_AT: it is a session; USERS_AT: the table of users; SCRIPTS_AT: of scripts
    version: int = 0  # the write that changed it last, 0: unknown, or an early one
    collection: Members | None = None  # if it is no string; then `value` is empty


class Stores(Protocol):
    """The part of a replica that loads a snapshot."""

    def load_snapshot(self, instance: int, time_ms: int, epoch: int, opened: int) -> None: ...

    def feed_snapshot(self, section: int, version: int, database: int, count: int, chunk: bytes) -> bool: ...

    def fits_snapshot(self, instance: int, history: int) -> bool: ...

    def is_witness(self) -> bool: ...

    def leads_to(self, instance: int, history: int) -> bool | None: ...


def drop_snapshots(
    directory: Directory, keep: int = 1, pinned: Collection[int] = (), remove: Callable[[str], None] | None = None
) -> None:
    """Unlink, or `remove`, all snapshots except for the newest ones, and for those that are pinned."""
    for instance in snapshots(directory)[keep:]:
        if instance not in pinned:
            remove_replaced(directory, snapshot_name(instance), remove)


@contextmanager
def freeing_space(directory: Directory) -> Iterator[None]:
    """If the work fails on a full disk, remove the undo files, and a partly received snapshot: a peer has that."""
    try:
        yield
    except OSError as error:
        if error.errno in EXHAUSTED - TRANSIENT:
            with suppress(OSError):
                remove_undo_files(directory)
                for name in directory.names():
                    if arriving_instance(name) is not None:
                        remove_unfinished(directory, name)
        raise


def newest_sound(directory: Directory, cell_id: int) -> int:
    """Return the instance of the newest snapshot that can be read to its end, 0: there is no such snapshot.

    Raises OSError for a temporary lack of resources (TRANSIENT).
    """
    for instance in snapshots(directory):
        try:
            with _opened(directory, snapshot_name(instance)) as file:
                check_snapshot(file, cell_id)
            return instance
        except BadSnapshot:
            continue
    return 0


def drop_unused(directory: Directory, begins: int, loaded: int) -> None:
    """Remove or set aside the snapshots that no start can use. Raises OSError.

    Those before the instance where the log begins are too old, and are removed. Those after the one that was loaded are
    damaged or foreign, and are set aside. One whose installation was interrupted can be installed again.
    """
    for instance in snapshots(directory):
        name = snapshot_name(instance)
        is_marked = directory.has(name + UNFINISHED)  # see `DataDir.install`
        if instance > loaded and is_marked:
            directory.rename(name, name + ARRIVING)
            directory.sync()  # before the marker file goes
        with suppress(OSError):
            if is_marked:
                remove_unfinished(directory, name + UNFINISHED)
            elif instance > loaded:
                set_single_aside(directory, name)
            if instance < begins:
                remove_replaced(directory, name)


class SnapshotWriter:
    """A snapshot that is being written. Every operation that fails raises OSError: call `discard` then.

    Another thread may set `abandoned`; then the next step raises BadSnapshot.
    """

    def __init__(self, directory: Directory, cell_id: int, handle: Handle) -> None:
        self.abandoned = False
        self.sync_bytes = SYNC_BYTES
        self.instance = handle.instance
        self._directory = directory
        self._cell_id = cell_id
        self._handle = handle
        self._name = snapshot_name(handle.instance)
        self._digest = xxh64(seed=cell_id)
        self._number = self._unsynced = self._read = 0
        self._file: File | None = None
        self._unfinished = False  # the file exists, and has not got its name yet
        self._unread: Iterator[Chunk] | None = None  # its chunks, once it is complete
        self.size = 0  # bytes so far
        self.syncs = 0  # after `sync_bytes`, so far

    def begin(self) -> None:
        """Create the file. Call this first."""
        self._check_not_abandoned()
        self._file = self._directory.create(self._name + UNFINISHED)
        self._unfinished = True
        version = _version_of(value_level(self._handle.members))
        fields = _HEAD.pack(0, SNAPSHOT_MAGIC, version, self._cell_id, *self._handle[:-1])
        self._append(xxh64_intdigest(fields[8:], self._cell_id).to_bytes(8, "little") + fields[8:])
        self.add(SECTION_MEMBERS, 0, 0, self._handle.members)

    def _check_not_abandoned(self) -> None:
        if self.abandoned:
            raise BadSnapshot("it was abandoned")

    def _append(self, data: bytes) -> None:
        self._check_not_abandoned()
        assert self._file is not None
        self._file.pwrite(data, self.size)
        self.size += len(data)
        self._unsynced += len(data)
        if self._unsynced >= self.sync_bytes:
            self._file.sync()
            self._unsynced, self.syncs = 0, self.syncs + 1

    def add(self, section: int, database: int, count: int, payload: bytes) -> None:
        """Write the next chunk, as `interfaces.Replica.step_snapshot` returns it."""
        head = _CHUNK.pack(0, len(payload), section, _VERSIONS[section], database, self._number, count)
        checksum = _checksum(head, payload, self._cell_id)
        if len(payload) > _SHORT_BYTES:
            self._append(checksum + head[8:])
            self._append(payload)
        else:
            self._append(checksum + head[8:] + payload)
        self._digest.update(checksum)
        self._number += 1

    def add_data(self, data: bytes) -> None:
        """Write the next chunk of a program's data."""
        self.add(SECTION_DATA, 0, 0, data)

    def add_end(self) -> None:
        """Write the last chunk; `read_back` and `finish` do that themselves."""
        self.add(SECTION_END, 0, 0, self._digest.intdigest().to_bytes(8, "little"))

    def read_back(self) -> bool:
        """Read the next chunks of the complete snapshot, and return whether more may follow; first complete it.

        Raises BadSnapshot if other bytes are read than were written.
        """
        assert self._file is not None
        if self._unread is None:
            self.add_end()
            self._file.sync()
            self._unread = read_chunks(self._file, self._cell_id, self._handle, skims=True)
        self._check_not_abandoned()
        for chunk in self._unread:
            if chunk.end >= self._read + READ_BYTES:
                self._read = chunk.end
                return True
        return False

    def finish(self, pinned: Collection[int] = (), remove: Callable[[str], None] | None = None) -> int:
        """Read back the rest, and remove old snapshots as `drop_snapshots` does; return the size in bytes.

        Call this when the log on the disk leads to it (`Replica.keeps`), or a start could not use it.

        Raises BadSnapshot if other bytes are read than were written.
        """
        while self.read_back():
            pass
        assert self._file is not None
        self._file.close()
        self._file = None
        give_name(self._directory, self.instance, UNFINISHED)
        self._unfinished = False
        drop_snapshots(self._directory, KEPT, pinned, remove)
        return self.size

    def discard(self, remove: Callable[[str], None] | None = None) -> None:
        """Unlink, or `remove`, the unfinished file, if that is possible; otherwise the next start does."""
        file, self._file = self._file, None
        if file is not None:
            with suppress(OSError):
                file.close()
        if self._unfinished:
            self._unfinished = False
            with suppress(OSError):
                remove_unfinished(self._directory, self._name + UNFINISHED, remove)


def give_name(directory: Directory, instance: int, suffix: str) -> None:
    """Let starts use a snapshot that is durable, and so far has this suffix."""
    sync_log(directory)  # without the log that leads to the snapshot, no start could use it
    directory.rename(snapshot_name(instance) + suffix, snapshot_name(instance))
    directory.sync()


def sync_log(directory: Directory) -> None:
    """Make all of the log durable that is written. Under a relaxed policy it may be in the page cache only."""
    for name in directory.names():
        if file_number(name) is not None:
            with closing(directory.open(name)) as file:
                file.sync()


class Chunk(NamedTuple):
    section: int
    version: int
    database: int
    records: int
    payload: bytes
    checksum: bytes
    end: int  # where the next one begins


def _checksum(head: bytes, payload: bytes, cell_id: int) -> bytes:
    # Returns the first field of a chunk's head.
    digest = xxh64(head[8:], cell_id)
    digest.update(payload)  # not joined: new memory for each chunk costs more than its checksum
    return digest.intdigest().to_bytes(8, "little")


def _is_intact(file: Readable, head: bytes, at: int, length: int, cell_id: int) -> bool:
    # Checks the payload at this offset in short pieces.
    digest = xxh64(head[8:], cell_id)
    for done in range(0, length, _SHORT_BYTES):
        digest.update(file.pread(min(_SHORT_BYTES, length - done), at + done))
    return digest.intdigest().to_bytes(8, "little") == head[:8]


def read_chunk(file: Readable, at: int, number: int, cell_id: int, *, skims: bool = False) -> Chunk:
    # `skims`: a long payload of keys is only checked, and returned empty.
    head = file.pread(CHUNK_BYTES, at)
    if len(head) < CHUNK_BYTES:
        raise BadSnapshot(f"it ends at byte {at + len(head)}, in chunk {number}", at + len(head))
    _, length, section, version, database, found, count = _CHUNK.unpack(head)
    if skims and section != SECTION_STATE and database != USERS_AT and _SHORT_BYTES < length <= _PAYLOAD_BYTES_MAX:
        payload, is_intact = b"", _is_intact(file, head, at + CHUNK_BYTES, length, cell_id)
    else:
        payload = file.pread(min(length, _PAYLOAD_BYTES_MAX), at + CHUNK_BYTES)
        if len(payload) < length <= _PAYLOAD_BYTES_MAX:
            end = at + CHUNK_BYTES + len(payload)
            raise BadSnapshot(f"it ends at byte {end}, in chunk {number}", end)
        is_intact = len(payload) == length and _checksum(head, payload, cell_id) == head[:8]
    if not is_intact or found != number:
        raise BadSnapshot(f"chunk {number}, at byte {at}, is damaged", at)
    if not 1 <= version <= _VERSIONS.get(section, 0) or database >= STORES_MAX:
        raise BadSnapshot(f"section {section}, version {version}, is unknown to this program", at)
    return Chunk(section, version, database, count, payload, head[:8], at + CHUNK_BYTES + length)


def _version_of(level: int) -> int:
    # With it, a program refuses the snapshots of a higher level by name.
    return SNAPSHOT_VERSION + level - 1


def handle_in(file: Readable, cell_id: int) -> Handle:
    data = file.pread(SNAPSHOT_BYTES, 0)
    if len(data) < SNAPSHOT_BYTES:
        raise BadSnapshot("its header is cut short")
    checksum, magic, version, cell, *fields = _HEAD.unpack(data)
    if magic != SNAPSHOT_MAGIC:
        raise BadSnapshot("it is not a snapshot")
    newest = _version_of(LEVEL_MAX)
    if not SNAPSHOT_VERSION <= version <= newest:
        raise BadSnapshot(f"format version {version}, this program reads {SNAPSHOT_VERSION} to {newest}")
    if cell != cell_id:
        raise BadSnapshot(f"cell id mismatch: got {cell}, want {cell_id}")
    if xxh64_intdigest(data[8:], cell_id) != checksum:
        raise BadSnapshot("the checksum of its header is wrong")
    first = read_chunk(file, SNAPSHOT_BYTES, 0, cell_id)
    if first.section != SECTION_MEMBERS or not members_are_sound(first.payload):
        raise BadSnapshot("it does not name the members")
    return Handle._make((*fields, first.payload))


def read_chunks(
    file: Readable, cell_id: int, handle: Handle, wanted: Collection[int] = _OF_ANY, *, alone: bool = False,
    skims: bool = False,
) -> Iterator[Chunk]:
    # Yields the chunks of the state, and checks everything up to the end. All of them must be of the sections that are
    # wanted. `alone`: the file must have nothing else. `skims`: see `read_chunk`.
    if handle_in(file, cell_id) != handle:
        raise BadSnapshot("its header has changed")
    digest, at, keys = xxh64(seed=cell_id), SNAPSHOT_BYTES, 0
    for number in range(1 << 32):
        chunk = read_chunk(file, at, number, cell_id, skims=skims)
        if chunk.section == SECTION_END:
            break
        if chunk.section != SECTION_MEMBERS:
            if chunk.section not in wanted:
                raise BadSnapshot("it has the state of another program")
            yield chunk
            keys += chunk.records
        digest.update(chunk.checksum)
        at = chunk.end
    if chunk.payload != digest.intdigest().to_bytes(8, "little") or keys != handle.keys:
        raise BadSnapshot("a chunk is missing")
    if alone and file.pread(1, chunk.end):
        raise BadSnapshot("there are other bytes after its end", chunk.end)


@contextmanager
def _opened(directory: Directory, name: str) -> Iterator[File]:
    try:
        with closing(directory.open(name)) as file:
            yield file
    except MemoryError:
        raise OSError(ENOMEM, "Cannot allocate memory") from None
    except OSError as error:
        if error.errno in TRANSIENT:
            raise
        raise BadSnapshot(f"it can't be read: {error.strerror or error}") from None


def read_handle(directory: Directory, cell_id: int, instance: int, prefix: str = "") -> Handle:
    """Return the handle of a snapshot whose name begins with `prefix`.

    Raises BadSnapshot, and OSError for a temporary lack of resources (TRANSIENT).
    """
    with _opened(directory, prefix + snapshot_name(instance)) as file:
        handle = handle_in(file, cell_id)
    if handle.instance != instance:
        raise BadSnapshot(f"it shows instance {handle.instance}")
    return handle


def check_snapshot(
    file: Readable, cell_id: int, go_on: Callable[[], None] = lambda: None, wanted: Collection[int] = _OF_ANY, *,
    alone: bool = False,
) -> Handle:
    """Read all of a snapshot and return its handle; `go_on` is called now and then.

    `wanted` has the sections that the state may have: OF_DATABASES, OF_PROGRAM, or both. With `alone` the file must
    have nothing else, which does no harm. Raises BadSnapshot, OSError.
    """
    handle = handle_in(file, cell_id)
    for _ in read_chunks(file, cell_id, handle, wanted, alone=alone):
        go_on()
    return handle


def check_named(directory: Directory, cell_id: int, instance: int, prefix: str = "") -> Handle:
    """Read all of a snapshot in a directory, and return its handle. Raises as `read_handle` does."""
    read_handle(directory, cell_id, instance, prefix)
    with _opened(directory, prefix + snapshot_name(instance)) as file:
        return check_snapshot(file, cell_id)


def whole_bytes(file: Readable, cell_id: int, go_on: Callable[[], None]) -> int:
    """Return where the last whole chunk ends in a partly received snapshot. The end section never counts.

    `go_on` is called now and then. Raises OSError.
    """
    at = 0
    with suppress(BadSnapshot):
        handle_in(file, cell_id)
        at = SNAPSHOT_BYTES
        for number in range(1 << 32):
            chunk = read_chunk(file, at, number, cell_id)
            if chunk.section == SECTION_END:
                break
            at = chunk.end
            go_on()
    return at


def keys_in(file: Readable, handle: Handle) -> int:
    """Return how many keys all databases have; the handle also counts sessions. Raises BadSnapshot, OSError."""
    first = read_chunk(file, SNAPSHOT_BYTES + CHUNK_BYTES + len(handle.members), 1, cell_of(file))
    return _keys_in(first.payload) if first.section == SECTION_STATE else handle.keys


def cell_of(file: Readable) -> int:
    """Return the id of the cell that a snapshot is of. Raises BadSnapshot, OSError."""
    data = file.pread(SNAPSHOT_BYTES, 0)
    if len(data) < SNAPSHOT_BYTES:
        raise BadSnapshot("it is not a snapshot")
    cell_id = int(_HEAD.unpack(data)[3])
    handle_in(file, cell_id)
    return cell_id


def beside_users(file: Readable) -> Iterator[tuple[bytes, bytes]]:
    """Yield the keys and values in the database of the users. Raises BadSnapshot, ValueError, OSError.

    It ends at a damaged head of a chunk. Whoever reads the keys gets the error there.
    """
    cell_id, at, number = cell_of(file), SNAPSHOT_BYTES, 0
    while len(head := file.pread(CHUNK_BYTES, at)) == CHUNK_BYTES:
        _, length, section, _, database, found, _ = _CHUNK.unpack(head)
        if section == SECTION_END or found != number:
            return
        if (section, database) == (SECTION_ENTRIES, USERS_AT):
            chunk = read_chunk(file, at, number, cell_id)
            yield from ((entry.key, entry.value) for entry in entries_of(chunk.payload, chunk.records, chunk.version))
        at, number = at + CHUNK_BYTES + length, number + 1


def time_of(file: Readable) -> int:
    """Return the wall time of a snapshot, in ms. Raises BadSnapshot, OSError."""
    return shifted(handle_in(file, cell_of(file)).time_ms, offset_in(file))


def offset_in(file: Readable) -> int:
    """Return the clock offset of a snapshot. Raises BadSnapshot, OSError."""
    try:
        return offset_decode(dict(beside_users(file)).get(OFFSET_KEY))
    except ValueError as error:
        raise BadSnapshot(str(error)) from None


def entries_in(file: Readable, cell_id: int, *, as_stored: bool = False) -> Iterator[Entry]:
    """Yield the keys of a snapshot that have not expired at its time. Raises BadSnapshot, OSError.

    Their deadlines are wall times, or `as_stored` log times.
    """
    handle, by = handle_in(file, cell_id), 0 if as_stored else offset_in(file)
    chunks = (chunk for chunk in read_chunks(file, cell_id, handle, OF_DATABASES) if chunk.section == SECTION_ENTRIES)
    parts = ((one.database, one.records, shifted_chunk(one.payload, one.records, by), one.version) for one in chunks)
    try:
        yield from living_in(parts, shifted(handle.time_ms, by))
    except ValueError as error:
        raise BadSnapshot(str(error)) from None


def data_in(directory: Directory, cell_id: int, handle: Handle, prefix: str = "") -> Generator[bytes]:
    """Yield a program's data in the snapshot with this handle, in parts.

    Raises BadSnapshot, and OSError for a temporary lack of resources (TRANSIENT).
    """
    with _opened(directory, prefix + snapshot_name(handle.instance)) as file:
        for chunk in read_chunks(file, cell_id, handle, OF_PROGRAM):
            yield chunk.payload


def living_in(
    chunks: Iterable[tuple[int, int, bytes, int]], time_ms: int, *, sessions: bool = False
) -> Iterator[Entry]:
    """Yield the keys that have not expired at that time, `sessions` and users only on request. Raises ValueError.

    Each chunk comes with its database, its count and the version of its section. A large collection may span chunks.
    """
    raw: list[tuple[int, bytes, bytes]] = []  # of the large collection whose key comes next
    for database, count, chunk, version in chunks:
        for entry in entries_of(chunk, count, version):
            if entry.is_piece:
                raw += records_of(entry)
                continue
            key, value, deadline, form, changed = entry
            if (sessions or database < SESSIONS_AT) and not 0 < deadline <= time_ms:
                members = _members(value, raw) if form == FORM_COLLECTION else None
                yield Entry(key, b"" if members else value, deadline, database, changed, members)
            raw.clear()


def _members(value: bytes, raw: list[tuple[int, bytes, bytes]]) -> Members:
    raw = packed_records(value) or raw
    return Members(value[0], *([(key, data) for tree, key, data in raw if tree == wanted] for wanted in (0, 1)))


def load_file(replica: Stores, file: Readable, cell_id: int, step: Callable[[], None] = lambda: None) -> Handle:
    """Load a snapshot into a new replica. Raises BadSnapshot, OSError; then the replica can't be used."""
    handle = handle_in(file, cell_id)
    replica.load_snapshot(handle.instance, handle.time_ms, handle.epoch, handle.opened)
    _check_keys(file, handle.keys)
    chunks = _with_state(read_chunks(file, cell_id, handle, OF_DATABASES, skims=replica.is_witness()), handle.keys)
    if replica.is_witness():
        replica.leads_to(handle.instance, handle.history)  # so that the replay keeps that hash
        chunks = map(_without_keys, chunks)
    for chunk in chunks:
        if chunk.section == SECTION_STATE and _keys_in(chunk.payload) > handle.keys:
            raise BadSnapshot("its databases have more keys than it says")
        if not replica.feed_snapshot(chunk.section, chunk.version, chunk.database, chunk.records, chunk.payload):
            raise BadSnapshot("a chunk is malformed")
        step()
    if not replica.feed_snapshot(SECTION_END, 1, 0, 0, b""):
        raise BadSnapshot("the pieces of a collection lack their key")
    return handle


def _without_keys(chunk: Chunk) -> Chunk:
    # A cluster's map or an import's position would never be updated at a witness, and could freeze its clock's offset.
    try:
        if chunk.section == SECTION_STATE:
            return chunk._replace(payload=state_encode(state_decode(chunk.payload)[0], []))
        entries = entries_of(chunk.payload, chunk.records, chunk.version) if chunk.database == USERS_AT else ()
        kept = [entry_encode(*entry) for entry in entries if entry.key in _OF_WITNESS]
    except ValueError as error:
        raise BadSnapshot(str(error)) from None
    return chunk._replace(version=ENTRIES_VERSION, database=USERS_AT, records=len(kept), payload=b"".join(kept))


def _check_keys(file: Readable, keys: int) -> None:
    # A replica allocates for them at once, so they must fit into the file.
    last = SNAPSHOT_BYTES + ENTRY_BYTES_1 * keys - 1
    if last >= 1 << 63 or not file.pread(1, last):
        raise BadSnapshot("it has fewer keys than it says")


def _keys_in(state: bytes) -> int:
    try:
        return sum(state_decode(state)[1])
    except ValueError as error:
        raise BadSnapshot(str(error)) from None


def _with_state(chunks: Iterator[Chunk], keys: int) -> Iterator[Chunk]:
    # Snapshots of earlier versions lack the state; there was only database 0.
    for number, chunk in enumerate(chunks):
        if not number and chunk.section != SECTION_STATE:
            yield Chunk(SECTION_STATE, 1, 0, 0, state_encode(0, [keys]), b"", 0)
        yield chunk


def load_snapshot(
    replica: Stores, directory: Directory, cell_id: int, instance: int, prefix: str = "",
    step: Callable[[], None] = lambda: None,
) -> Callable[[], bool]:
    """Load a snapshot into a new replica; return the check that the log leads to it, for after the replay.

    The sum over the state is not compared: it depends on the cell's secret, which may be another one by now. Raises
    BadSnapshot, and OSError for a temporary lack of resources (TRANSIENT). If the check fails, or after an error, the
    replica can't be used. `step` is called after each chunk.
    """
    with _opened(directory, prefix + snapshot_name(instance)) as file:
        handle = load_file(replica, file, cell_id, step)
    if handle.instance != instance:
        raise BadSnapshot("it shows another instance")
    return partial(replica.fits_snapshot, instance, handle.history)
