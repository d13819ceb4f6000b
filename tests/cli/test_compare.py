"""`compare` finds each kind of difference between two files, and no other."""

import json
from base64 import b64encode

import pytest
from tests.kit.payloads import DUMPS

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.migrate import compound
from fastpaxos_live.ops.migrate.compare import sides
from fastpaxos_live.ops.migrate.compare.digests import digest_of_collection

LATE = 4_000_000_000_000
PAST = 1_500_000_000_000
ENTRY = {"id": "1-1", "fields": ["a", "b"]}
GROUP = {"name": "g", "last_id": "1-1", "entries_read": 1}
CONSUMERS = [{"group": "g", "name": name, "seen_ms": PAST, "active_ms": PAST} for name in "cd"]
PENDING = {"group": "g", "consumer": "c", "id": "1-1", "delivered_ms": PAST, "deliveries": 1}


@pytest.fixture
def compared(tmp_path, capsys):
    """Return a function that compares two lists of lines, and returns the exit code and the output."""
    def call(a, b, *options):
        for name, lines in ("a", a), ("b", b):
            text = "\n".join(line if isinstance(line, str) else json.dumps({"key": "k", **line}) for line in lines)
            (tmp_path / name).write_text(text)
        code = run(["compare", str(tmp_path / "a"), str(tmp_path / "b"), *options])
        return code, capsys.readouterr().out

    return call


def of(type, value, **more):
    return {"type": type, "value": value, **more}


def stream(**changed):
    return of("stream", {"entries": [ENTRY], "groups": [GROUP], "consumers": CONSUMERS, "pending": [PENDING]} | changed)


def hyperloglog(cached, registers):
    return {"value_base64": b64encode(b"HYLL\1\0\0\0" + bytes([cached]) * 8 + registers).decode()}


CASES = [
    ({"value": "1"}, {"value": "01"}, "value"),
    ({"value": "1"}, {"value": "1", "expires_ms": LATE}, "deadline"),
    ({"value": "1", "expires_ms": LATE}, {"value": "1", "expires_ms": LATE + 1001}, "deadline"),
    ({"value": "1", "expires_ms": LATE}, {"value": "1", "expires_ms": LATE + 1000}, None),
    ({"value": "1", "expires_ms": PAST}, {"value": "1"}, "deadline"),
    ({"value": "1", "expires_ms": PAST}, {"key": "other", "value": "2", "expires_ms": PAST}, None),
    (hyperloglog(0, b"x"), hyperloglog(9, b"x"), None),
    (hyperloglog(0, b"x"), hyperloglog(0, b"y"), "value"),
    (of("set", ["a"]), of("list", ["a"]), "type"),
    (of("set", ["a", "", "b", "a"]), of("set", ["b", "a", ""]), None),
    (of("set", ["ab", "c"]), of("set", ["a", "bc"]), "value"),
    (of("list", ["a", "b"]), of("list", ["b", "a"]), "value"),
    (of("list", ["a", "a"]), of("list", ["a"]), "value"),
    (of("hash", {"a": "1", "b": "2"}), of("hash", {"b": "2", "a": "1"}), None),
    (of("hash", {"a": "1", "b": "2"}), of("hash", {"a": "2", "b": "1"}), "value"),
    (of("zset", {"a": 1, "b": -0.0}), of("zset", {"b": 0, "a": 1.0}), None),
    (of("zset", {"a": 0.1}), of("zset", {"a": 0.10000000000000002}), "value"),
    (stream(), stream(consumers=CONSUMERS[::-1], pending=[PENDING | {"delivered_ms": LATE}]), None),
    (stream(), stream(entries=[ENTRY | {"fields": ["a", "c"]}]), "value"),
    (stream(), stream(last_id="2-0", entries_added=1), "value"),
    (stream(), stream(groups=[GROUP | {"last_id": "1-0"}]), "value"),
    (stream(), stream(consumers=CONSUMERS[:1]), "value"),
    (stream(), stream(pending=[PENDING | {"consumer": "d"}]), "value"),
    (stream(), stream(pending=[PENDING | {"deliveries": 2}]), "value"),
]


@pytest.mark.parametrize("piece_bytes", [compound.PIECE_BYTES, 0], ids=["in memory", "on disk"])
def test_what_counts_as_a_difference(compared, monkeypatch, piece_bytes):
    monkeypatch.setattr(compound, "PIECE_BYTES", piece_bytes)
    monkeypatch.setattr(sides, "STEP_KEYS", 4)
    a, b = ([{"key": f"{number}"} | case[side] for number, case in enumerate(CASES)] for side in (0, 1))
    code, out = compared(a, b[::-1], "--json")
    found = {int(each["key"]): each["difference"] for each in json.loads(out)["differing_keys"]}
    assert (code, found) == (1, {number: kind for number, (_, _, kind) in enumerate(CASES) if kind})
    assert compared(a, a[::-1])[0] == 0


def test_a_large_collection_equals_a_short_one(compared):
    members = [f"{number}" for number in range(100)]
    assert compared([of("set", members)], [of("set", members[::-1] * 100)])[0] == 0


@pytest.mark.parametrize("type", ["hash", "list", "set", "zset"])
def test_a_digest_does_not_depend_on_the_pieces(monkeypatch, type):
    def digest():
        items = [(b"%d" % at, *{"hash": [b"v"], "zset": [-0.0]}.get(type, [])) for at in range(100)]
        return digest_of_collection(compound.Compound(b"k", type, compound.Items(items)), print, False)

    whole = digest()
    monkeypatch.setattr(compound, "PIECE_BYTES", 500)
    assert digest() == whole


def test_the_report(compared):
    library = r'FUNCTION LOAD "#!lua name={}\n{}"'.format
    a = ["MSET same 1 value 1 type 1 a1 1 a2 1 a3 1 deadline 1", "ARSET array 0 x", library("x", 1), library("y", 1)]
    b = [f"SET deadline 1 PXAT {LATE}", "MSET same 1 value 2", "SADD type 1", "ARSET array 0 x", library("x", 2)]
    b += ["SELECT 20", r'SET "\x1b" 1']
    assert compared(a, b, "--limit", "2") == (1, f"""\
A has 8 keys, and B has 6
only in A: 3
  db0 "a1"
  db0 "a2"
  and 1 more
only in B: 1
  db20 "\\x1b"
another type: 1
  db0 "type": string in A, set in B
another value: 1
  db0 "value": string
another deadline: 1
  db0 "deadline": none in A, {LATE} in B
a value that can't be read: 1
  db0 "array": array
the library x: other code
the library y: only in A
""")
    said = json.loads(compared(a, b, "--json")[1])
    assert (said["equal"], said["keys"], said["differences"]["only_in_a"]) == (False, {"a": 8, "b": 6}, 3)
    assert said["differing_keys"][-2] == {
        "key": "deadline", "database": 0, "difference": "deadline", "a": {"type": "string"},
        "b": {"type": "string", "expires_ms": LATE},
    }  # fmt: skip
    assert compared([library("x", 1)], [])[0] == 1
    assert compared([library("x", 1)], [], "--no-functions") == (0, "A has 0 keys, and B has 0\nno difference\n")


def test_the_encodings_of_releases_do_not_matter(capsys):
    old, new = (next(str(path) for path in DUMPS if name in path.name) for name in ("redis-7.0", "redis-7.2"))
    assert run(["compare", old, new]) == 0, capsys.readouterr()


@pytest.mark.parametrize(("words", "code", "error"), [
    (["-", "-"], 2, "only one side"), (["redis://127.0.0.1:1/1", "redis://127.0.0.1:1/2"], 2, "different databases"),
    ([str(DUMPS[0]), "missing"], 2, "missing"), (["a", "b", "--tolerance", "soon"], 2, "not a duration"),
])  # fmt: skip
def test_mistakes(capsys, words, code, error):
    assert run(["compare", *words]) == code
    out, err = capsys.readouterr()
    assert not out and error in err
