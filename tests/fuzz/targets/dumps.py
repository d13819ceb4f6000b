"""Targets for the compiled code of `import`, `export` and `compare`, which must agree with the Python codec."""

import pickle
from collections.abc import Iterable
from contextlib import closing, suppress
from io import BytesIO
from unittest.mock import patch

from tests.fuzz.target import Target, one_line
from tests.kit.payloads import DUMPS, NUMBERS, TEXTS, recorded

from fastpaxos_live.codec.chunks import entry_encode, piece_encode
from fastpaxos_live.codec.collection import Collection
from fastpaxos_live.codec.dump_items import KINDS, fill
from fastpaxos_live.codec.glob import Glob
from fastpaxos_live.codec.pieces import raw_records
from fastpaxos_live.codec.rdb import packed_string
from fastpaxos_live.codec.rdb_items import Message, Run, id_text
from fastpaxos_live.codec.rdb_packed import listpack, of_listpack
from fastpaxos_live.codec.rdb_write import elements
from fastpaxos_live.codec.reply import bulk
from fastpaxos_live.codec.slots import key_slot
from fastpaxos_live.disk.snapshots import living_in
from fastpaxos_live.disk.tools.dumps import _dumps
from fastpaxos_live.disk.tools.dumps.snapshot import SHORT_BYTES, Scope
from fastpaxos_live.ops.migrate.batch import Batch, keys_of, singly
from fastpaxos_live.ops.migrate.compare.comparison import Comparison
from fastpaxos_live.ops.migrate.compound import Compound, Items, unpacked
from fastpaxos_live.ops.migrate.compound_requests import Adds
from fastpaxos_live.ops.migrate.entries import Format, encoded, found_of, lines_of
from fastpaxos_live.ops.migrate.read import dump
from fastpaxos_live.ops.migrate.read.rdb import Rdb
from fastpaxos_live.ops.migrate.write.keys import writes_of
from fastpaxos_live.ops.migrate.write.target import packed
from fastpaxos_live.spec.cluster import SLOTS_OF_CLUSTER
from fastpaxos_live.spec.formats import ENTRIES_VERSION, FORM_COLLECTION
from fastpaxos_live.text import InputError

HEAD, END = b"REDIS0011\xfe\0", b"\xff" + bytes(8)  # a checksum of 0 is not checked
OWNERS = [slot % 3 for slot in range(SLOTS_OF_CLUSTER)]
UNICODE = ['"\\\b\f\t\x7f', "\x80\xa0\xe9", "\u2028\u2603\uffff", "\U0001f600\U000e0001\U0010ffff"]
NO_UTF_8 = [b"\xc0\x80", b"\xe0\x9f\xbf", b"\xed\xa0\x80", b"\xf0\x8f\xbf\xbf", b"\xf4\x90\x80\x80", b"\xe2\x98"]
STRINGS = [*TEXTS, *NUMBERS, *map(str.encode, UNICODE), *NO_UTF_8, b"HYLL\1" + bytes(12), b"{a}b"]


def shown(keys: Iterable) -> list[str]:
    """Return keys in a form that tells -0.0 from 0.0."""
    return [repr(key._replace(items=[*key.items]) if isinstance(key, Compound) else key[:4]) for key in singly(keys)]


def values() -> list[bytes]:
    return sorted({value for values in recorded().values() for value in values.values()})


def check_batch(batch: Batch) -> None:
    """Assert that all that is made of a batch is what Python makes of its keys."""
    batch = pickle.loads(pickle.dumps(batch.moved_to(batch.database % 16)))
    keys = keys_of(batch)
    assert len(keys) == batch.count > 0
    for format in Format:
        assert b"".join(lines_of([batch], format)) == b"".join(lines_of(keys, format))
    writes = b"".join(writes_of(packed(key, batch.longest)) for key in keys)
    assert writes == writes_of(batch) == b"".join(b"*%d\r\n%b" % command for command in _dumps.to_commands(batch))
    assert shown(Rdb(BytesIO(HEAD + _dumps.to_dump(batch) + END), "").keys()) == shown([batch.moved_to(0)])
    time_ms, pattern = keys[0].deadline, keys[-1].key[:20] + b"*"
    assert keys_of(batch.living(time_ms)) == [key for key in keys if not 0 < key.deadline <= time_ms]
    chosen = [key for key in keys if Glob(pattern).matches(key.key)]
    assert keys_of(batch.matching(_dumps.Patterns([pattern], []))) == chosen
    parts = {owner: keys_of(part) for owner, part in batch.divided(OWNERS).items()}
    assert all(parts.get(owner, []) == [key for key in keys if key_slot(key.key) % 3 == owner] for owner in range(3))
    with closing(Comparison()) as comparison:
        comparison.add("a", [batch])
        comparison.add("b", keys)
        assert not [*comparison.differences(0, 0)] and comparison.count("a", 0) == len({key.key for key in keys})


def check_run(run: Run) -> None:
    """Each form of a run has the same messages."""
    messages = [*unpacked([run])]
    packed, plain = Items([run]), Items(messages)
    assert (run.id, run.last_id) == (messages[0].id, messages[-1].id)
    assert (packed.count, packed.longest, packed.is_short) == (plain.count, plain.longest, plain.is_short)
    assert _dumps.to_node(run.data, run.length, False) == listpack(elements(messages))
    assert [*of_listpack(_dumps.to_node(run.data, run.length, True))] == [*elements(messages)]
    adds = [[b"XADD", b"k", id_text(id).encode(), *fields] for id, fields in messages]
    assert encoded(Adds(_dumps.to_adds(run.data, b"k"), 0)) == b"".join(map(encoded, adds))


class Dumps(Target):
    """Any dump.rdb gives the same keys or the same error, wherever the window of the compiled reader ends."""

    name = "dumps"
    tokens = (END, b"\xc3", b"\x81" + b"\xff" * 8, b"\xf8\1", b"\xf9\1", b"\xfc" + bytes(8), b"\xfd\1\2\3\4", b"nan")

    def seeds(self) -> list[bytes]:
        records = [value[:1] + b"\1k" + value[1:] for value in values()]
        records += [b"\xfc12345\0\0\0\xf8\1\0" + 2 * packed_string(text) for text in STRINGS]
        records += [b"\3\1z\3\1a\2-0\1b\xfe\1c\xff", b"\2\1s\2\0015\xc0\5", b"\1\1l\0"]
        return [*(path.read_bytes()[:-9] + END for path in DUMPS), *(HEAD + record + END for record in records)]

    def check(self, data: bytes) -> None:
        def outcome(keys) -> tuple[list, str]:
            found = []
            try:
                found.extend(keys)
            except InputError as error:
                return found, f"{one_line(error)}: {error}"
            return found, ""

        wanted, error = outcome(Rdb(BytesIO(data), "it").keys())
        for size in 4 + len(data) % 97, dump.AHEAD_BYTES:
            with patch.object(dump, "AHEAD_BYTES", size):
                found, other = outcome(dump.Dump(BytesIO(data), "it").batches())
            # A stream whose entries are out of order is noticed some nodes later.
            assert shown(found) == shown(wanted) and (other == error or "the entry" in error and "the entry" in other)
        for batch in found:
            if isinstance(batch, Batch):
                check_batch(batch)


class Chunks(Target):
    """Any chunk of a snapshot gives a valid batch, with the keys that Python finds if it takes the chunk."""

    name = "chunks"

    def seeds(self) -> list[bytes]:
        seeds = [entry_encode(text, text, len(text), 0, 1) for text in STRINGS[::4]]
        for type, name in KINDS.items():
            for size in (1, 5000) * (type != "stream"):
                c, rest = Collection(name), {"hash": [b"v"], "zset": [-1.5]}.get(type, [])
                fill(c, [(b"1" * size, *rest), (b"2", *rest)])
                pieces = b"" if c.is_packed else piece_encode(name, raw_records(c), SHORT_BYTES)
                seeds.append(pieces + entry_encode(b"k", c.value(), 0, FORM_COLLECTION, 1) + seeds[0])
        return seeds

    def check(self, data: bytes) -> None:
        for version in 1, ENTRIES_VERSION:
            batch, end, count = _dumps.from_chunk(data, 0, version, 0, Scope(b"", 3, 0, SHORT_BYTES, False))
            if batch.count:
                check_batch(batch)
            with suppress(ValueError):  # Python also checks what no reader depends on, such as the order of members
                assert shown([batch]) == shown(map(found_of, living_in([(0, count, data[:end], version)], 3)))
        for type in KINDS.values():
            with suppress(ValueError):
                _dumps.members_to_dump(_dumps.records_in(data[24:], 0), type)
        with suppress(ValueError):
            for run in _dumps.runs_of(_dumps.records_in(data[24:], 0), {0: data[-30:]}, Run, SHORT_BYTES):
                check_run(run)
        id = data[:15].ljust(16)
        [run] = _dumps.runs_of([(id, encoded([data, b""]))], {}, Run, SHORT_BYTES)
        assert [*unpacked([run])] == [Message(int.from_bytes(id), [data, b""])]
        check_run(run)


class Replies(Target):
    """A server's replies are the same wherever they are cut, and any payload among them gives Python's value."""

    name = "replies"
    tokens = (b"\r\n", b"*1\r\n", b"$-1\r\n", b"_\r\n", b":-2\r\n")

    def seeds(self) -> list[bytes]:
        return [b"+OK\r\n-ERR no\r\n:-1\r\n$-1\r\n*2\r\n$1\r\n0\r\n*1\r\n$0\r\n\r\n", *map(bulk, values()[::3])]

    def check(self, data: bytes) -> None:
        try:
            replies, size = _dumps.replies_in(bytearray(data), repr)
        except ValueError:
            replies = []
        else:
            first, at = _dumps.replies_in(bytearray(data[: len(data) // 2]), repr)
            rest, more = _dumps.replies_in(bytearray(data[at:]), repr)
            assert (first + rest, at + more) == (replies, size)
        for reply in *replies[:3], data.partition(b"\n")[2]:
            batch, others = _dumps.from_replies([b"k"], [b"set"], [reply, 5], 2, 0, SHORT_BYTES)
            if not others:
                assert shown([batch]) == shown([Rdb(BytesIO(reply), "").payload(11, b"k", 7, 0)])
                check_batch(batch)
