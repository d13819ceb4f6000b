"""The keys of a file or an appendonlydir. The content decides the format, not the name."""

import pickle
import re
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import closing
from io import BufferedReader, BytesIO
from itertools import chain, islice
from pathlib import Path
from typing import IO, Any

from ....disk.datadir import META
from ....disk.snapshots import BadSnapshot, Entry
from ....disk.tools.slots import share_of
from ....text import STANDARD, InputError, Stream, open_bytes
from ... import feedback
from ...backup.cell_files import files_in, is_of_cluster
from ...cluster.layout import only_one
from ...files import ReadFile, is_ours, lack_of_room, read, spooled
from ..batch import Batch, count_of, singly
from ..compound import Compound, Items
from . import records
from .dump import Dump
from .extras import LIBRARY
from .keyspace import Keyspace, is_command
from .rdb import MAGIC
from .requests import of_lines, parts_of
from .snapshot import own_keys
from .tally import Found, Tally

SPOOL_BYTES = 32 << 20  # in memory; more go to a temporary file
SHOWN_KEYS = 1000
TRAILING_BYTES = 1 << 16  # of one read behind a dump
LOOK_LINES = 100  # for the first one that is not blank or a comment

_RESP = re.compile(rb"(\xef\xbb\xbf)?(\s|#.*\n)*\*[0-9]+\r?\n")
# How a server begins an append-only file, which may come through a pipe or under another name.
_LOG = re.compile(rb"#TS:|\*[12]\r\n\$[56]\r\n(SELECT|MULTI)\r\n|\*3\r\n\$8\r\nFUNCTION\r\n")


def entries(name: str, tally: Tally) -> Iterator[Entry | Compound]:
    """Yield the keys of `batches` one by one."""
    return singly(batches(name, tally))


def batches(name: str, tally: Tally) -> Iterator[Batch | Entry | Compound]:
    """Yield the keys, the first one only after the whole source is validated. Raises InputError, CommandFailed.

    A dump has its checksum at the end, and half of an import is hard to take back.
    """
    try:
        with tempfile.SpooledTemporaryFile(SPOOL_BYTES, prefix="fastpaxos-") as spool:
            for found in tally.admitted(tally.selected(_counted(all_keys(name, tally), tally))):
                _save(found, spool)
            spool.seek(0)
            while (head := _load(spool)) is not None:
                if isinstance(head, Batch):
                    yield head
                elif isinstance(head[1], bytes):
                    yield Entry(*head)
                else:
                    items = Items(chain.from_iterable(iter(lambda: _load(spool), [])))
                    yield Compound(head[0], head[1], items, *head[2:])
    except OSError as error:
        raise lack_of_room(error) from None


def _counted(keys: Iterable[Batch | Found], tally: Tally) -> Iterator[Batch | Found]:
    count = 0
    for found in keys:
        count += count_of(found)
        if count % SHOWN_KEYS < count_of(found):
            tally.show(f"reading: {count} keys")
        yield found


def _save(found: Batch | Found, spool: IO[bytes]) -> None:
    parts: Iterable[object] = [found if isinstance(found, Batch) else tuple(found)]
    if isinstance(found, Compound):
        parts = chain([(*found[:2], *found[3:])], found.items.packed_pieces(), [[]])
    for data in map(pickle.dumps, parts):
        spool.write(len(data).to_bytes(4, "little") + data)


def _load(spool: IO[bytes]) -> Any:
    size = int.from_bytes(spool.read(4), "little")
    return pickle.loads(spool.read(size)) if size else None


def all_keys(name: str, tally: Tally) -> Iterator[Batch | Found]:
    """Yield the keys as they are read, without regard to the selection. Raises InputError, CommandFailed."""
    if name == STANDARD and sys.stdin.isatty():
        feedback.warn("reading keys from the terminal; Ctrl-D ends them")
    try:
        cells = files_in(Path(name)) if name != STANDARD and is_of_cluster(Path(name)) else []
        manifest = None if name == STANDARD or cells else _manifest(Path(name), tally)
    except OSError as error:
        raise InputError(f"{name}: {error.strerror}") from None
    if cells:
        for path in cells:
            with read(path) as file:
                yield from _own_keys(file, tally)
        return
    if manifest is None:
        with open_bytes(name) as stream:
            yield from _of_stream(stream, tally)
        return
    keyspace = Keyspace(is_logged=True)
    for part in parts_of(manifest):
        with open_bytes(part) as stream:
            _read_log(stream, keyspace)
    yield from _drained(keyspace, tally)


def _manifest(path: Path, tally: Tally) -> Path | None:
    # Returns the manifest if the path is an appendonlydir or one of its files. Raises InputError, OSError.
    if path.is_dir():
        manifests = sorted(path.glob("*.manifest"))
        if len(manifests) == 1:
            return manifests[0]
        if (path / META).exists():
            raise InputError(f"{path} is a replica's directory: `fastpaxos-live replay DIR --dump` prints its keys")
        inside = [*manifests, *path.glob("*/*.manifest"), *path.glob("*.aof"), *path.glob("*.rdb")]
        hint = f": name {' or '.join(map(str, inside[:5]))}" if inside else ""
        raise InputError(f"{path} is a directory, but not an appendonlydir with one manifest{hint}")
    if path.suffix == ".manifest":
        return path
    if found := re.fullmatch(r"(.+)\.[0-9]+\.(base|incr)\.(rdb|aof)", path.name):
        manifest = path.with_name(f"{found[1]}.manifest")
        if path.exists() and manifest.exists() and path.absolute() in parts_of(manifest):
            tally.notes.append(f"{path} has only a part of the keys: read all files that {manifest.name} lists")
            return manifest
        tally.notes.append(f"{path} is one part of an appendonlydir: the keys of its other parts are not included")
    return None


def _of_stream(stream: Stream, tally: Tally) -> Iterator[Batch | Found]:
    if is_ours(stream):
        return _of_backup(stream, tally)
    if MAGIC.match(stream.head):
        return _of_dump(stream, tally)
    if resp := _RESP.match(stream.head):
        stream.read(len(resp[1] or b""))
        return _replayed(stream, stream.label, tally, may_be_logged=bool(_LOG.match(stream.head)))
    return _of_text(stream, tally)


def _of_backup(stream: Stream, tally: Tally) -> Iterator[Batch | Found]:
    try:
        with closing(spooled(stream)) as file:
            if (share := share_of(file)).map:
                tally.notes.append(only_one(stream.label, share.slot_count))
            yield from _own_keys(file, tally)
    except BadSnapshot as error:
        raise InputError(f"{stream.label}: {error}") from None


def _own_keys(file: ReadFile, tally: Tally) -> Iterator[Batch | Found]:
    def take(libraries: dict[bytes, bytes]) -> None:
        if tally.extras.libraries is None:
            tally.take_libraries(libraries)
        else:  # another cell may have had other versions
            tally.extras.merge(LIBRARY, tally.extras.libraries, libraries)

    return own_keys(file, take, alone=True)


def _of_dump(stream: Stream, tally: Tally) -> Iterator[Batch | Found]:
    # Before Redis 7 an append-only file was a dump and then requests. Only then must the keys be in memory.
    if not re.search(rb"aof-(preamble|base)\xc0\x01", stream.head):
        dump = Dump(stream, stream.label)
        yield from dump.batches()
        tally.take_libraries(dump.libraries)
        # Reading to the end also has a decompressor check its sum. A master's dump may end with an EOF marker.
        parts = iter(lambda: dump.read(TRAILING_BYTES), b"")
        if not re.fullmatch(rb"[0-9a-f]{40}|\s*", next(parts, b"")) or not all(map(bytes.isspace, parts)):
            raise InputError(f"{stream.label}: trailing data after the end of the dump")
        return
    keyspace = Keyspace(is_logged=True)
    _read_log(stream, keyspace)
    yield from _drained(keyspace, tally)


def _read_log(stream: Stream, keyspace: Keyspace) -> None:
    if MAGIC.match(stream.head):
        keyspace.load(dump := Dump(stream, stream.label))
        stream = Stream(dump, stream.label)
    keyspace.replay(stream, stream.label)


def _of_text(stream: Stream, tally: Tally) -> Iterator[Batch | Found]:
    label, pieces = stream.label, stream.pieces()
    if b"\0\0\0\0" in stream.head:
        raise InputError(f"{label} is not text, an RDB file or a backup")
    top = []
    for piece in islice(pieces, LOOK_LINES):
        is_comment = re.match("#|//", piece) and piece[-1] in "\r\n"
        top.append("\n" if is_comment else piece)
        if top[-1].strip():
            break
    first, pieces = top[-1].lstrip() if top else "", chain(top, pieces)
    if not top:
        tally.notes.append(f"{label} is empty")  # as the export of an empty cell is, and one that failed
    if not first or first[0] in "{[":
        stream.in_blocks = True
        return records.entries(records.of_json(pieces, label, tally.longest), label, tally)
    lines = records.lines(pieces, label)
    if re.fullmatch(r"\*[0-9]+\s*", first):  # in UTF-16, as PowerShell saves the output of a command
        return _replayed(BufferedReader(BytesIO("".join(lines).encode())), label, tally)
    if is_command(first.split(maxsplit=1)[0].encode()):
        return _replayed(of_lines(line.encode() for line in lines), label, tally)
    return records.entries(records.of_csv(lines, label), label, tally)


def _replayed(
    requests: BufferedReader | Iterator[list[bytes]], label: str, tally: Tally, may_be_logged: bool = False
) -> Iterator[Batch | Found]:
    keyspace = Keyspace(is_logged=".aof" in Path(label).suffixes, may_be_logged=may_be_logged)
    keyspace.replay(requests, label)
    return _drained(keyspace, tally)


def _drained(keyspace: Keyspace, tally: Tally) -> Iterator[Batch | Found]:
    tally.take_libraries(keyspace.libraries)
    return keyspace.drain()
