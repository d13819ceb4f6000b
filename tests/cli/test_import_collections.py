"""Collections in the files that `export` writes and `import` reads."""

import json

import pytest
from tests.cli.test_import_files import LATE
from tests.kit.payloads import DUMPS

from fastpaxos_live.codec.rdb import packed_string
from fastpaxos_live.codec.rdb_items import Consumer, Group, Message, Pending, Run, State
from fastpaxos_live.codec.rdb_write import pack_collection
from fastpaxos_live.ops.migrate import compound
from fastpaxos_live.ops.migrate.compound import Compound, Items
from fastpaxos_live.ops.migrate.entries import Format, fields_of, lines_of
from fastpaxos_live.ops.migrate.read import files
from fastpaxos_live.ops.migrate.read.tally import Tally
from fastpaxos_live.text import InputError

# Of the pending entries, one was trimmed, two were deleted, and one is there.
STREAM = [
    Message(2, [b"a", b"1", b"a", b"\xff"]), Message(5 << 64, [b"", b""]), State(9 << 64, 6 << 64, 7),
    Group(b"f", 0, -1), Group(b"g", 6 << 64, 5), Consumer(b"g", b"c", 7, 6),
    *(Pending(b"g", b"c", id, 5, 2) for id in (1, 2, 3, 6 << 64)),
]  # fmt: skip
KEYS = [
    Compound(b"h", "hash", Items([(b"f", b"1.10"), ("é".encode(), b"\x1b")]), LATE),
    Compound(b"l", "list", Items([(b"a",), (b"\xfe",), (b"a",)])),
    Compound(b"s", "set", Items([(b"x",), (b"",)])),
    Compound(b"z", "zset", Items([(b"a", -float("inf")), (b"b", 0.1), (b"c", 1e100)])),
    Compound(b"e", "stream", Items([State(0, 0, 0)]), 0, 3),
    Compound(b"\xff", "stream", Items(STREAM), 0, 3),
]


def read(path, data=None, longest=1 << 20):
    """Return the keys of a file, and the numbers of those that are left out."""
    if data is not None:
        path = path / "keys"
        path.write_bytes(data.encode() if isinstance(data, str) else data)
    tally = Tally(longest)
    return list(files.entries(str(path), tally)), dict(tally.left)


def without_consumer_times(keys):
    return sorted(
        key._replace(items=[one[:2] if isinstance(one, Consumer) else one for one in key.items]) for key in keys)


@pytest.mark.parametrize("piece_bytes", [1, compound.PIECE_BYTES])
def test_all_types_return_from_an_export(tmp_path, monkeypatch, piece_bytes):
    monkeypatch.setattr(compound, "PIECE_BYTES", piece_bytes)
    keys = [key._replace(items=Items(key.items)) for key in KEYS]
    text = b"".join(lines_of(keys, Format.JSON))
    assert text.decode().replace("\n", "").isprintable()
    assert text.count(b"\n") == (sum(key.items.count for key in keys) if piece_bytes == 1 else len(keys))
    assert read(tmp_path, text) == (KEYS, {})
    found, left = read(tmp_path, b"".join(lines_of(keys, Format.RESP)))
    assert (without_consumer_times(found), left) == (without_consumer_times(KEYS), {})


@pytest.mark.parametrize("key", [b"s", b"s" * 1000])
def test_a_long_stream_returns_from_its_runs(tmp_path, key):
    ids = [*range(2, 12_000, 2), 1 << 127, (1 << 128) - 1]
    messages = [Message(id, [b"f", b"%d" % id * (1 if id % 1000 else 2000)]) for id in ids]
    pending = [Pending(b"g", b"c", id, 5, 2) for id in (1, 700, 5001)]
    items = [*messages, State(ids[-1], 5001, 7000), Group(b"g", 5001, 5), Consumer(b"g", b"c", 7, 6), *pending]
    wanted = [Compound(key, "stream", Items(items))]
    payload = pack_collection("stream", items, for_7_2=True)
    found, _ = read(tmp_path, b"REDIS0011" + payload[:1] + packed_string(key) + payload[1:-10] + b"\xff" + bytes(8))
    assert found == wanted and isinstance(next(found[0].items.packed_pieces())[0], Run)
    assert (found[0].items.count, found[0].items.longest) == (wanted[0].items.count, wanted[0].items.longest)
    for format in Format:
        again, _ = read(tmp_path, b"".join(lines_of(found, format)))
        assert without_consumer_times(again) == without_consumer_times(wanted)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ('{"key": "k", "type": " Hash", "value": {"f": 1.10}, "more": false}', {"f": "1.10"}),
        ('key,type,value\nk,list,"[""a"", 2]"\n', ["a", "2"]),
        ('key;value;type;more\nk;[1];set;TRUE\nk;[2];set;\n', ["1", "2"]),
        ('{"key": "k", "type": "zset", "value": {"a": "+inf", "b": "2"}}', {"a": "inf", "b": 2}),
        (
            '{"key": "k", "type": "stream", "value": {"entries": [{"id": 5, "fields": {"a": "b"}}]}}',
            {"entries": [{"id": "5-0", "fields": ["a", "b"]}], "last_id": "5-0", "max_deleted_id": "0-0",
             "entries_added": 1},
        ),
        ("RPUSH a 3 1 2\nCOPY a k\nLPOP a\nLMOVE a k RIGHT LEFT\nDEL a\n", ["2", "3", "1", "2"]),
        (f"SADD k 1\nPEXPIREAT k {LATE}\nSREM k 1\nHSET k f 1\nHINCRBY k f 2\n", {"f": "3"}),
    ],
)  # fmt: skip
def test_forms_that_people_write(tmp_path, text, value):
    [key], _ = read(tmp_path, text)
    assert (key.key, fields_of(key)["value"], key.deadline) == (b"k", value, 0)


def line(type, value, **more):
    return json.dumps({"key": "k", "type": type, "value": value, **more}) + "\n"


ENTRY = {"id": "1-1", "fields": ["a", "b"]}
PENDING = {"group": "g", "consumer": "c", "id": "1-1", "delivered_ms": 1, "deliveries": 1}


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (line(None, ["a"]), "or the record needs a type"),
        (line("array", ["a"]), "type is string, hash, list, set, zset or stream, not 'array'"),
        (line("list", {"a": "b"}), "a list is an array, not an object"),
        (line("list", "a b"), "an array or an object in JSON, not 'a b'"),
        (line("set", []), "a set can't be empty"),
        (line("hash", {"f": None}), "the field 'f' is null"),
        (line("zset", {"m": "nan"}), "the score of 'm' is a number, not 'nan'"),
        (line("list", ["x" * 101]), "101 bytes"),
        (line("list", ["a"], more=True), "the rest of key 'k' is missing"),
        (line("list", ["a"], more=True) + line("set", ["a"]), "line 2: expected the rest of key 'k'"),
        (line("stream", {"entries": [ENTRY, ENTRY]}), "the entry 1-1 is out of order"),
        (line("stream", {"entrys": []}), "did you mean 'entries'?"),
        (line("stream", {"entries": [{"id": "*", "fields": []}]}), "id is an id such as"),
        (line("stream", {"pending": [PENDING]}), "the pending entry 1-1 has an unknown consumer"),
        ("HSET k f\n", "'HSET': wrong number of arguments"),
        ("SET k 1\nLPUSH k a\n", "request 2: 'LPUSH': WRONGTYPE"),
        ("LPUSH k a\nINCR k\n", "the key 'k' is a list"),
    ],
    ids=lambda each: each[-24:],
)
def test_an_error_names_its_cause(tmp_path, text, words):
    with pytest.raises(InputError) as caught:
        read(tmp_path, text, longest=100)
    assert words in str(caught.value)


def test_a_deadline_that_has_passed_deletes_a_field_at_once_in_a_file_of_no_server(tmp_path):
    [found], _ = read(tmp_path, "HSET h a 1\nHPEXPIREAT h 5 FIELDS 1 a\nHINCRBY h a 7\n")
    assert [*found.items] == [(b"a", b"7")]


def test_a_key_with_an_unknown_value_is_left_out_with_those_that_it_feeds(tmp_path):
    text = "SADD s 1\nSADDEX t 9 2\nSUNIONSTORE u s t\n"
    keys, left = read(tmp_path, text)
    assert [key.key for key in keys] == [b"s"]
    assert left == {
        "of type set with members that expire": 1,
        "of type set after SUNIONSTORE in a file of requests": 1,
    }  # fmt: skip


@pytest.mark.parametrize("dump", DUMPS, ids=lambda path: path.stem)
def test_dumps_of_other_releases(dump):
    """tests/core/commands/test_restore.py compares their values."""
    keys, left = read(dump)
    assert sum(isinstance(key, Compound) for key in keys) == 13
    assert left.keys() <= {"of type array", "of type module"}
