"""Copies a replica's snapshot to an archive as a base, and removes the bases and the log that are too old.

The replica is the one whose log the archiver reads, usually a follower. If it has no newer snapshot, the archiver asks
for one, and warns if its user lacks that right.

Nothing is removed before the newest base that is older than `--keep` has been verified. An age counts only if both the
archiver's clock and the master's show it. Other histories and foundings stay, and so does all that can't be identified.
"""

from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial

import msgspec

from ...codec.chunks import entries_of
from ...codec.times import OFFSET_KEY, offset_decode, shifted
from ...disk.files import Readable
from ...disk.snapshots import OF_DATABASES, BadSnapshot, check_snapshot, handle_in, read_chunks
from ...disk.tools.past import BadBase, Past, handle_of
from ...disk.tools.slots import MAP_KEY, Share
from ...disk.undo import Base
from ...peers.lineage import founding_of
from ...spec.formats import CHUNK_BYTES, SECTION_ENTRIES
from ...spec.limits import USERS_AT
from ..backup.cell_files import map_of
from .generation import MANY_AHEAD, Generation, Note, fetched
from .objects import BASES, NUMBER, About, Damaged, Head, Kind, name_of
from .origins import Origin, is_other_founding, last_founding
from .writes import last_write

END_BYTES = CHUNK_BYTES + 8  # the last chunk of a snapshot has one checksum


def copy_base(
    generation: Generation,
    past: Past,
    base: Base,
    follows_gap: bool,
    go_on: Callable[[], None],
    origin: Origin | None = None,
    previous: Note | None = None,
) -> Note:
    """Add a base, and then its note. `go_on` is called now and then. Raises Gap, Unreadable, StoreFailed.

    The note states what a reader can't find out once the log since the `previous` base is removed.
    """
    handle, beside = handle_of(past, base), dict[bytes, bytes]()
    history, size = (handle.history, base.size) if handle else (0, 0)
    if handle:
        stored = Base(base.instance, 0, 0, f"{BASES}/{name_of(base.instance)}", size)
        read: list[int] = []
        try:
            with closing(past.open_base(base)) as file:
                generation.store.upload(generation.path(stored.name), _checked(file, generation, {}, [], go_on), size)
        except (BadSnapshot, ValueError) as error:
            raise BadBase(f"the snapshot of instance {base.instance} is damaged or gone: {error}") from None
        # What counts is the object in the store, which another archiver may have put there.
        try:
            with closing(generation.open_base(stored)) as copy:
                history = handle_in(copy, generation.cell_id).history
                for _ in _checked(copy, generation, beside, read, go_on):
                    pass
        except (BadSnapshot, ValueError, FileNotFoundError) as error:
            raise Damaged(f"{stored.name} is damaged: {error}") from None
        size = sum(read)
    offset_ms = offset_decode(beside.get(OFFSET_KEY))
    map = map_of(Share(beside.get(MAP_KEY, b"")))
    ids = generation.cell_id, generation.generation
    time_ms = shifted(base.time_ms, offset_ms)
    head = Head(Kind.NOTE, *ids, base.instance + 1, base.instance, history, history, time_ms, offset_ms)
    founding, began_ms = origin or Origin()
    began_ms = min(began_ms, previous.about.began_ms or began_ms) if previous else began_ms
    written = last_write(generation, [previous] if previous else [], base.instance, time_ms)
    about = About(past.meta.cell, size, follows_gap, map.ranges if map else (), founding, began_ms, written)
    is_own = generation.create(head, msgspec.json.encode(about))
    return Note(head, about) if is_own else generation.note(name_of(base.instance))


def _checked(
    file: Readable, generation: Generation, beside: dict[bytes, bytes], read: list[int], go_on: Callable[[], None]
) -> Iterator[bytes]:
    # Yields the bytes of a snapshot once they are checked. Notes its entries beside the users, and its size.
    at, cell_id = 0, generation.cell_id
    for chunk in read_chunks(file, cell_id, handle_in(file, cell_id), OF_DATABASES):
        go_on()
        if (chunk.section, chunk.database) == (SECTION_ENTRIES, USERS_AT):
            beside.update((one.key, one.value) for one in entries_of(chunk.payload, chunk.records, chunk.version))
        yield file.pread(chunk.end - at, at)
        at = chunk.end
    yield (end := file.pread(END_BYTES, at))
    read.append(at + len(end))


def expire(generation: Generation, before_ms: int, go_on: Callable[[], None]) -> int:
    """Remove what no moment from that time on needs; return the number of objects. Raises StoreFailed, Damaged.

    The newest base before that time stays, once it is verified, with all that follows. So does whatever can't be read
    as an object of this generation, and all of an earlier founding.
    """
    notes, _ = generation.notes()
    founding, foreign = last_founding(generation, notes)
    old = [note for note in notes[foreign:] if note.head.time_ms <= before_ms]
    if not old:
        return 0
    kept = old.pop()
    least = notes[foreign].head.last if foreign else 0
    logs = [name for name in filter(NUMBER.fullmatch, generation.names("log")) if least < int(name) <= kept.head.last]
    bases = [name for name in filter(NUMBER.fullmatch, generation.names(BASES)) if least <= int(name) < kept.head.last]
    if not old and not bases and len(logs) < 2:  # one object of the log may reach beyond the base
        return 0
    try:
        with closing(generation.open_base(kept.base)) as file:
            if check_snapshot(file, generation.cell_id, go_on, OF_DATABASES).history != kept.head.after:
                raise BadSnapshot("it is of another history")
    except (BadSnapshot, FileNotFoundError) as error:
        raise Damaged(f"{kept.base.name} is damaged, so nothing before it is removed: {error}") from None
    for note in old:  # first, so that no reader counts on the rest
        generation.store.remove(generation.path(note.head.name))
    count = len(old)
    names = [f"{BASES}/{name}" for name in bases] + [f"log/{name}" for name in logs]
    for result in fetched(partial(_remove_if_old, generation, founding, kept.head.last), names, MANY_AHEAD):
        go_on()
        with suppress(Damaged):
            count += result.result()
    return count


def _remove_if_old(generation: Generation, founding: int, instance: int, name: str) -> bool:
    if name.startswith(BASES):
        handle = generation.handle(name)
        if is_other_founding(founding, founding_of(handle.members)):
            return False
        last = handle.instance
    else:
        last = generation.read(name, only_head=True)[0].last
    if last <= instance:
        generation.store.remove(generation.path(name))
    return last <= instance
