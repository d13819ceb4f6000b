"""The files that `import` reads: each form gives the same keys, or an error that names the place and the cause."""

import gzip
import json
from collections import Counter
from random import Random

import pytest
from tests.kit import ROOT

from fastpaxos_live.cli.application import run
from fastpaxos_live.codec.crc64 import crc64
from fastpaxos_live.config.password import password_at
from fastpaxos_live.disk.snapshots import Entry
from fastpaxos_live.ops.migrate.entries import Format, lines_of
from fastpaxos_live.ops.migrate.read import files, keyspace, rdb, records
from fastpaxos_live.ops.migrate.read.source import url_of
from fastpaxos_live.ops.migrate.read.tally import Tally
from fastpaxos_live.spec.operations import BITOP_BYTES_MAX
from fastpaxos_live.testing import request
from fastpaxos_live.text import InputError
from fastpaxos_live.text import files as text_files

DUMPS = sorted((ROOT / "tests/data/dumps").glob("*.rdb"))
LATE = 4_000_000_000_000
KEYS = [Entry(b"a", b"1.10", LATE), Entry("é".encode(), b'x, "y"', 0, 3)]
LINES = f'{{"key": "a", "value": "1.10", "expires_ms": {LATE}}}\n{{"key": "é", "value": "x, \\"y\\"", "database": 3}}\n'
OBJECTS = [json.loads(line) for line in LINES.splitlines()]
FORMS = {
    "lines": LINES,
    "commented": "// keys\n# of today\n" + LINES.replace(str(LATE), "4.000000000E+12"),
    "array": json.dumps(OBJECTS),
    "indented array": json.dumps(OBJECTS, indent=2),
    "indented objects": "\n".join(json.dumps(each, indent=2) for each in OBJECTS),
    "table with gaps": f'{{"key":"a","value":1.10,"expires_ms":{LATE}.0,"database":null}}\r\n\r\n'
    '{"key":"\\u00e9","value":null,"value_base64":"eCwgInki","expires_ms":"","database":"3"}',
    "csv": f'key,value,expires_ms,database\na,1.10,{LATE},\né,"x, ""y""",,3\n',
    "spreadsheet": f'sep=;\r\nKeys;;\r\nDatabase;KEY;Value;Expires ms\r\n;a;1.10;{LATE}\r\n;;;\r\n3;é;"x, ""y"""\r\n',
    "pandas": f',key,value,expires_ms,database\n0,a,1.10,{LATE}.0,0\n1,é,"x, ""y""",,3.0\n',
    "tabs": f'key\tvalue\texpires_ms\tdatabase\na\t1.10\t{LATE}\t\né\tx, "y"\t\t3',
    "resp": b"".join(lines_of(KEYS, Format.RESP)).decode(),
    "resp with other line ends": b"".join(lines_of(KEYS, Format.RESP)).decode().replace("\r", ""),
    "requests in lines": f'# keys\nSET a 1.10 PXAT {LATE}\n\nselect 3\nset "\\xc3\\xa9" \'x, "y"\'\n',
}


def read(path, data=None, longest=1 << 20):
    """Return the keys of a file, and the numbers of those that are left out."""
    if data is not None:
        path = path / "keys"
        path.write_bytes(data.encode() if isinstance(data, str) else data)
    tally = Tally(longest)
    return list(files.entries(str(path), tally)), dict(tally.left)


@pytest.mark.parametrize("form", FORMS)
def test_each_form_gives_the_same_keys(tmp_path, form):
    text = FORMS[form]
    for data in (text.encode(), text.encode("utf-8-sig"), text.encode("utf-16"), gzip.compress(text.encode())):
        assert read(tmp_path, data) == (KEYS, {})


@pytest.mark.parametrize("size", [1, 2, 3, 7])
def test_a_record_may_end_anywhere_in_a_piece(tmp_path, monkeypatch, size):
    monkeypatch.setattr(records, "READ_CHARACTERS", size)
    monkeypatch.setattr(text_files, "PIECE_CHARACTERS", size)
    monkeypatch.setattr(text_files, "BLOCK_CHARACTERS", size)
    for form in ("lines", "array", "indented array", "table with gaps"):
        assert read(tmp_path, FORMS[form]) == (KEYS, {})


@pytest.mark.parametrize("format", Format)
def test_all_bytes_return_from_an_export(tmp_path, format):
    keys = [Entry(b"", b""), Entry(bytes(range(256)), b"\r\n", (1 << 63) - 1), Entry(b"k", "\x9b\u2028\x7f".encode())]
    text = b"".join(lines_of(keys, format))
    found, left = read(tmp_path, text)
    assert (sorted(found), left) == (sorted(keys), {})
    assert format == Format.RESP or text.decode().replace("\n", "").isprintable()


def test_keys_whose_deadline_has_passed_are_counted(tmp_path):
    text = '{"key": "a", "value": "1", "expires_ms": 1500000000000}'
    assert read(tmp_path, text) == ([], {"deadline has passed": 1})


@pytest.mark.parametrize("end", ["EXPIRE a 0", "PEXPIREAT a 1500000000000", "GETEX a EXAT 1", "DELEX a IFEQ 5"])
def test_a_request_does_not_find_a_key_that_has_ended(tmp_path, end):
    assert read(tmp_path, f"SET a 5\n{end}\nINCR a") == ([Entry(b"a", b"1")], {})


def test_no_key_expires_within_a_server_s_log_of_any_name(tmp_path):
    lines = b"SELECT 0", b"SET a 5 PXAT 1500000000000", b"COPY a b", b"INCR a", b"PERSIST b"
    found = read(tmp_path, b"".join(request(*line.split()) for line in lines))
    assert found == ([Entry(b"b", b"5")], {"deadline has passed": 1})


def test_values_and_databases_that_a_cell_lacks_are_carried_along(tmp_path):
    text = "SELECT 20\nSET a 1\nARSET b 0 x\nRENAME b c\nMOVE a 0\nCOPY c d DB 0\nEXPIRE c 0"
    assert read(tmp_path, text) == ([Entry(b"a", b"1")], {"of type array": 1})


def requests(*lines):
    return b"".join(request(*line.encode().split()) for line in lines)


@pytest.mark.parametrize("lines", [
    ["SELECT 20", "SET a 1", "ARSET b 0 x", "RENAME b c", "MOVE a 0", "COPY c d DB 0", "SWAPDB 20 300", "INCR c"],
    ["SET a 5 PXAT 1500000000000", "SET b 5 EXAT 1", "INCR a", "MULTI", "SADD s 1", "EXEC", "FLUSHDB", "SET c 1"],
    ["SADDEX s 9 1", "RPUSH l a", "SADD s 2", "SUNIONSTORE u s", "SORT l BY x STORE m", "JSON.SET j . 1", "DEL s"],
    ["HSET h a 1", "HPEXPIREAT h 5 FIELDS 1 a", "HINCRBY h a 7", "SET a 5 PXAT 1500000000000", "APPEND a x"],
    ["SET a 1", "PEXPIREAT a 1900000000"], ["SADDEX s 9 1", "INCR s"], ["MULTI", "EXEC now"], ["SELECT -1"],
])  # fmt: skip
@pytest.mark.parametrize("name", ["keys", "keys.aof"])
def test_feeding_the_core_changes_no_result(tmp_path, monkeypatch, name, lines):
    def outcome(data):
        (tmp_path / name).write_bytes(data)
        try:
            return read(tmp_path / name)
        except InputError as error:
            return str(error)

    fed = outcome(requests(*lines))
    monkeypatch.setattr(keyspace, "_PLAIN", set())  # Python judges each request
    assert outcome(requests(*lines)) == fed == outcome("\n".join(lines).encode())


def test_a_log_keeps_a_field_whose_deadline_has_passed(tmp_path):
    lines = "HSET h a 1", "HPEXPIREAT h 5 FIELDS 1 a", "HSETEX h FXX PXAT 5 FIELDS 1 b 2", "HPERSIST h FIELDS 2 a b"
    (tmp_path / "keys.aof").write_bytes(requests(*lines))
    [found], _ = read(tmp_path / "keys.aof")
    assert sorted(found.items) == [(b"a", b"1"), (b"b", b"2")]


def test_requests_follow_a_dump(tmp_path):
    dump = b"REDIS0009\xfa\x0caof-preamble\xc0\x01\xfc" + (5).to_bytes(8, "little") + b"\0\1a\0015\xff" + bytes(8)
    assert read(tmp_path, dump + requests("PERSIST a", *["INCR a"] * 70_000)) == ([Entry(b"a", b"70005")], {})


def test_bitop_takes_more_than_in_a_cell(tmp_path):
    last = BITOP_BYTES_MAX // 2
    data = requests(f"SETRANGE a {last} x", "BITOP AND b a a", "DEL a")
    assert read(tmp_path, data, BITOP_BYTES_MAX // 2) == ([], {"longer than the cell allows": 1})


@pytest.mark.parametrize("line", [
    '{"key": "a", "value": -0}', '{"key": "a", "value": 0, "expires_ms": -1}', '{"key": "a", "value": 1.10}',
    '{"key": 5, "value": 123456789012345678901234567890}', '{"key_base64": "/w==", "value_base64": "Q Q=="}',
    '{"key": "a", "value_base64": "QQ="}', '{"key": "a", "value": "\\ud800"}', '{"key": "a", "value": "\t"}',
    '{"key": "a", "value": "1", "value_base64": "QQ=="}', '{"key": "a", "value": "1", "type": "none"}',
    '{"key": "a", "value": "1", "expires_ms": 1900000000}', f'{{"key": "a", "value": "1", "expires_ms": {LATE}000}}',
    '{"key": "a", "value": "1", "database": 16}', '{"key": "a", "type": "set", "value": ["a", 1, "a"], "database": 3}',
    '{"key": "a", "type": "zset", "value": {"a": -0, "b": 1e100, "c": "inf"}}', '{"key": "a", "value": ["1"]}',
    '{"key": "a", "type": "zset", "value": {"a": 1e-400}}', '{"key": "a", "type": "hash", "value": {"a": null}}',
    '{"key": "a", "type": "hash", "value_base64": {"QQ==": "/w=="}}', '{"key": "a", "type": "list", "value": []}',
    '{"key": "a", "type": "list", "value": ["1"], "more": true}\n{"key": "a", "type": "list", "value": ["2"]}',
    '{"key": "a", "value": "' + "x" * 101 + '"}',
])  # fmt: skip
def test_lines_of_json_give_what_an_array_gives(tmp_path, line):
    """Only lines are read in batches."""
    def outcome(text):
        try:
            keys, _ = read(tmp_path, text, 100)
        except InputError as error:
            return str(error)
        return repr([key if isinstance(key, Entry) else key._replace(items=[*key.items]) for key in keys])

    text = f"{ROW * 3}{line}\n{ROW}"
    assert outcome(text) == outcome(f"[{text}]")


ROW = '{"key": "a", "value": "1"}\n'


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (ROW + '{"key": "a", "value": "1", "expires_ms": 1900000000}', "line 2: expires_ms 1900000000 lies before"),
        ("key,value,expires_ms\n\na,1,3600000", "line 3: expires_ms 3600000 lies before 2001"),
        ("SET a 1\nPEXPIREAT a 1900000000", "request 2: 'PEXPIREAT': the deadline 1900000000 lies before 2001"),
        ("key,value,expires_ms\na,1,1.9E+12", "milliseconds since 1970, not '1.9E+12'"),
        *((f"key,value,expires_ms\na,1,{word}", "line 2: expires_ms is") for word in ("n/a", "NaN", "NULL", "\\N")),
        ('{"key": "a", "value": "1", "expires_ms": NaN}', "line 1: expires_ms is milliseconds since 1970"),
        ('{"key": "a", "value": NaN}', "the value is NaN"),
        ("key,value,expires_ms\na,1,-0.5", "line 2: expires_ms is"),
        ("key,value,expires_ms\na,1,1900000000000000", "line 2: expires_ms 1900000000000000 looks like microseconds"),
        ("key,value,expires_ms\na,1,1900000000000000000", "looks like nanoseconds"),
        ("key,value,database\na,1,n/a", "line 2: database is a number"),
        ("key,value,type\na,1,none", "line 2: type is string"),
        ('key,value,type,more\na,"[""x""]",list,NA', "line 2: more is true or false"),
        ('{"key": "a", "type": "hash", "value": {"f": "1"}, "field_expires_ms": {"f": "n/a"}}', "field_expires_ms is"),
        ('{"key": "a", "type": "hash", "value": {"f": "1"}, "field_expires_ms": false}', "field_expires_ms is"),
        ('{"Key": "a", "value": "1"}', "unknown field 'Key'; did you mean 'key'?"),
        ('{"key": "a", "value": {"b": 1}}', "the value is an object"),
        ('{"key": "a", "value": true}', "the value is true"),
        ('{"key": "a"}', "either value or value_base64"),
        ('{"key": "a", "value_base64": "?"}', "is not base64"),
        ('{"key": "a", "value": "1", "database": 16}', "from 0 to 15, not '16'"),
        ('{"key": "a", "value": "' + "x" * 101 + '"}', "line 1: key 'a': 101 bytes"),
        (ROW * 2 + "{'key': 'a'}\n" + ROW, "line 3: this is not JSON"),
        (ROW + ROW[:12], "line 2: this is not JSON"),
        ("[" + ROW, "cut short"),
        pytest.param("[" * 1_000_000, "nested too deeply", id="deep"),
        ("[1]", "expected an object"),
        ("a,1\nkey,value\n", "line 1: expected JSON such as"),
        ("key,value,ttl\n", "unknown column 'ttl'"),
        ("key,value\na,1,5\n", "line 2: more cells"),
        ("key,value\n,1\n", "line 2: the key is missing"),
        ("key,value\na\n", "line 2: fewer cells"),
        ('key,value\na,"1\nb,2\n', "line 2: unexpected end of data"),
        (b"key,value\na,\xe9\n", "line 2: this is not UTF-8"),
        (ROW.encode() * 3000 + b'{"key": "\xe9"}', "line 3001: this is not UTF-8"),
        (ROW * 3000 + "{}", "line 3001: expected either key"),
        (requests(*["INCR a"] * 5000, "LPOP a"), "request 5001: 'LPOP': WRONGTYPE"),
        (requests("SET a 1", "SET a 1").replace(b"1\r\n*", b"1..*"), "request 1: an argument does not end"),
        (request(b"SET", b"a", b"123")[:-3], "request 1: the file ends within it"),
        (request(b"SET", b"a", b"1\n2").replace(b"1\n2", b"1\r\n2"), "does not end after the 3 bytes"),
        (request(b"MULTI") + request(b"SET", b"a", b"1"), "between MULTI and EXEC"),
        (request(b"EVAL", b"return 1", b"0"), "'EVAL': its effect on strings is unknown"),
        ("RPUSH a x\nGETDEL a", "request 2: 'GETDEL': the key 'a' is a list"),
        ("SET a 1 EX 0", "invalid expire time"),
        ("SET a 1 NX XX", "syntax error"),
        ("SET a\n", "wrong number of arguments"),
        ('SET a "b\n', "unbalanced"),
        (b"REDIS0099\x63", "unknown type 99 in a dump of version 99"),
        (bytes(100), "not text, an RDB file or a backup"),
    ],
    ids=lambda each: each[:24] if isinstance(each, str) else "bytes",
)
def test_an_error_names_its_cause_and_comes_before_any_key(tmp_path, data, words):
    (tmp_path / "keys").write_bytes(data.encode() if isinstance(data, str) else data)
    with pytest.raises(InputError) as caught:
        next(files.entries(str(tmp_path / "keys"), Tally(100)))
    assert words in str(caught.value)


def strings_in(path):
    """Return the checksum and the deadline of each string in a file, and how many other keys it has, by type."""
    keys, left = read(path)
    strings = [key for key in keys if isinstance(key, Entry)]
    others = Counter(f"of type {key.type}" for key in keys if not isinstance(key, Entry))
    for reason, count in left.items():
        others[" ".join(reason.split()[:3])] += count
    return {f"{key.database} {key.key.hex()}": [crc64(key.value), key.deadline] for key in strings}, dict(others)


@pytest.mark.parametrize("dump", DUMPS, ids=lambda path: path.stem)
def test_dumps_of_other_releases(dump):
    """Each server has written its dump, and reported its keys: see tests/redis_server/test_import.py."""
    wanted = json.loads(dump.with_suffix(".json").read_text())
    assert strings_in(dump) == (wanted["strings"], wanted["left_out"])


def test_a_damaged_dump_gives_no_key(tmp_path):
    data, random = DUMPS[-1].read_bytes(), Random(1)
    for _ in range(60):
        at = random.randrange(9, len(data))
        for damaged in (data[:at], data[:at] + bytes([data[at] ^ 1 << random.randrange(8)]) + data[at + 1 :]):
            (tmp_path / "dump").write_bytes(damaged)
            with pytest.raises(InputError):
                next(files.entries(str(tmp_path / "dump"), Tally(1 << 20)))


@pytest.mark.parametrize("gap", [0, 100, 100_000])
def test_nothing_but_blanks_may_follow_a_dump(tmp_path, gap):
    padded = DUMPS[0].read_bytes() + b"\n" * gap
    assert len(read(tmp_path, padded)[0]) == len(read(DUMPS[0])[0])
    with pytest.raises(InputError, match="trailing data"):
        read(tmp_path, padded + DUMPS[1].read_bytes())


def test_types_of_the_latest_releases_are_skipped(tmp_path):
    """A dump built here, without a checksum: a template and its hash, the value of a module, and its notes."""
    module = b"\x02\x05\x05\x02xy\x04" + bytes(8) + b"\x00"
    body = b"\xf2\x07\x02\x01f\x01g" + b"\x20\x01h\x07\x01v\x01w" + b"\x07\x01m\x81" + bytes(8) + module
    body += b"\xfc" + LATE.to_bytes(8, "little") + b"\xf1\xf3\x01kmet" + module + b"\x00\x01a\x041.10"
    dump = b"REDIS0017" + body + b"\xff" + bytes(8)
    assert read(tmp_path, dump) == (
        KEYS[:1], {"of type hash in an encoding that only its server reads": 1, "of type module": 1})


def test_the_checksum_in_lanes_is_that_of_redis():
    data = Random(2).randbytes(70_001)
    assert rdb.extend(rdb.extend(0, data[:33_000]), data[33_000:]) == crc64(data)


def test_an_appendonlydir_is_read_whole(tmp_path):
    (tmp_path / "a.aof.manifest").write_text(
        "file a.aof.2.incr.aof seq 2 type i\nfile old seq 1 type h\nfile a.aof.2.base.aof seq 2 type b\n")
    (tmp_path / "a.aof.2.base.aof").write_bytes(request(b"SET", b"n", b"1") + request(b"SELECT", b"1"))
    (tmp_path / "a.aof.2.incr.aof").write_bytes(b"#TS:1\r\n" + request(b"INCR", b"n"))
    for name in (".", "a.aof.manifest", "a.aof.2.incr.aof"):
        assert read(tmp_path / name) == ([Entry(b"n", b"2")], {})
    (tmp_path / "a.aof.2.base.aof").unlink()
    with pytest.raises(InputError, match="a.aof.2.base.aof: No such file"):
        read(tmp_path)


def test_a_far_expiry_time_takes_an_option(tmp_path, capsys):
    (path := tmp_path / "keys").write_bytes(b"".join(lines_of([Entry(b"a", b"1", 1000 * LATE)], Format.JSON)))
    assert run(["import", str(path), "--dry-run"]) == 1 and "--far-expiry" in capsys.readouterr().err
    assert run(["import", str(path), "--dry-run", "--far-expiry"]) == run(["compare", str(path), str(path)]) == 0


@pytest.mark.parametrize("data", [b"secret \n", b"\tsecret\r\n\r\n", "secret\n".encode("utf-16")])
def test_a_password_file_means_the_same_for_redis_as_for_a_cell(tmp_path, data):
    (path := tmp_path / "password").touch(0o600)
    path.write_bytes(data)
    assert url_of("redis://db1:6379", str(path)).password.encode() == password_at(path) == b"secret"
