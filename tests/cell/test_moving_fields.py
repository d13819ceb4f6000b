"""The deadlines of hash fields survive `import` and `export`, and `compare` sees them."""

import json

import pytest
from tests.cell.test_moving_back import LATE, fetch, port, running  # noqa: F401
from tests.cell.test_moving_in import asker, source
from tests.cell.test_tools import asked
from tests.cli.test_import_collections import read
from tests.kit.servers import server_of
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.migrate import compound
from fastpaxos_live.ops.migrate.read import server
from fastpaxos_live.testing import HOST, connect, wait_until
from fastpaxos_live.text import InputError


def fill(ask):
    for key in "some", "all", "both", b"\xff":
        ask("HSET", key, "a", 1, "b", key)
        ask("HPEXPIREAT", key, LATE, "FIELDS", 1, "a")
    ask("HPEXPIREAT", "all", LATE + 5000, "FIELDS", 1, "b")
    ask("HSETEX", "both", "PXAT", LATE + 7, "FIELDS", 1, "b", 3)
    ask("PEXPIREAT", "both", LATE + 9000)
    ask("HINCRBYFLOAT", "some", "a", 0.5)
    ask("HSETEX", "large", "PXAT", LATE, "FIELDS", 200, *range(400))


def state(ask):
    def fields(key):
        pairs = sorted(zip(*[iter(ask("HGETALL", key))] * 2, strict=True))
        return pairs, ask("HPEXPIRETIME", key, "FIELDS", len(pairs), *dict(pairs)), ask("PEXPIRETIME", key)

    return {key: fields(key) for key in ask("KEYS", "*")}


@pytest.mark.long(but=2)
@pytest.mark.parametrize("format", ["json", "resp", "rdb", "rdb-valkey", "backup", "pieces"])
def test_out_and_in_again(port, capsysbinary, tmp_path, monkeypatch, format):  # noqa: F811
    ask, cell, file = asker(port), f"{HOST}:{port}", tmp_path / "keys"
    fill(ask)
    wanted = state(ask)
    if format == "pieces":
        monkeypatch.setattr(compound, "PIECE_BYTES", 2000)
    if format in ("backup", "pieces"):
        asked(capsysbinary, "backup", cell, file)
    else:
        file.write_bytes(asked(capsysbinary, "export", cell, "--format", format))
    ask("FLUSHALL")
    asked(capsysbinary, "import", file, cell)
    assert state(ask) == wanted
    assert run(["compare", str(file), cell]) == 0


def test_compare_tolerates_only_what_time_explains(tmp_path, capsys):
    def compared(*sides):
        for name, deadlines in zip("ab", sides, strict=True):
            record = {"key": "h", "type": "hash", "value": dict.fromkeys(deadlines, "1"), "field_expires_ms": deadlines}
            (tmp_path / name).write_text(json.dumps(record) if deadlines else "")
        run(["compare", str(tmp_path / "a"), str(tmp_path / "b")])
        return capsys.readouterr().out.splitlines()[-1]

    past, same = 10**12, "no difference"
    assert compared({"f": LATE}, {"f": LATE + 900, "g": past}) == compared({"f": past}, {}) == same
    assert compared({"f": LATE}, {"f": LATE + 2000}) == '  db0 "h": of a field'
    assert compared({"f": LATE}, {"f": -1}) == compared({"f": -1}, {"f": -1, "g": LATE}) == '  db0 "h": hash'


def test_a_field_outlives_its_deadline_while_a_log_is_read(tmp_path):
    text = "HSET h f 1\nHPEXPIREAT h 5 FIELDS 1 f\nHSET h g 1\nHPERSIST h FIELDS 1 f\nHSETEX gone PXAT 5 FIELDS 1 f 1\n"
    (tmp_path / "keys.aof").write_text(text)
    [key], left = read(tmp_path / "keys.aof")
    assert (sorted(key.items), left) == ([(b"f", b"1"), (b"g", b"1")], {"deadline has passed": 1})


@pytest.mark.parametrize(("deadlines", "words"), [
    ({"g": LATE}, "which the value lacks"), ({"f": 60}, "before 2001"), ([LATE], "is an object"),
    ({"f": "x"}, "not 'x'")])
def test_a_wrong_deadline_is_named(tmp_path, deadlines, words):
    with pytest.raises(InputError, match=words):
        read(tmp_path, json.dumps({"key": "h", "type": "hash", "value": {"f": "1"}, "field_expires_ms": deadlines}))


@pytest.mark.long
@pytest.mark.parametrize("release", ["Redis 8", "Valkey 9"])
def test_from_a_server_and_back(port, capsysbinary, tmp_path, monkeypatch, release):  # noqa: F811
    here, cell = asker(port), f"{HOST}:{port}"
    monkeypatch.setattr(server, "_SKEW_MS_MAX", 60_000)
    with source(tmp_path, release, "--appendonly", "yes", "--appendfsync", "always") as (url, ask):
        fill(ask)
        ask("SAVE")
        wanted = state(ask)
        for place in url, tmp_path / "dump.rdb", tmp_path / "appendonlydir", url:
            here("FLUSHALL")
            asked(capsysbinary, "import", place, cell)
            assert state(here) == wanted
            asked(capsysbinary, "compare", url, cell)
            monkeypatch.setattr(server, "DUMP_BYTES_MAX", 0)  # from now on in pages
    if release == "Redis 8":
        assert fetch(port, tmp_path / "dump.rdb").returncode == 0
    else:
        (tmp_path / "dump.rdb").write_bytes(asked(capsysbinary, "export", cell, "--format", "rdb-valkey"))
    with redis_server(tmp_path, program=server_of(release)) as there:
        wait_until(lambda: not connect(there).info()["loading"], "the server has loaded the dump")
        assert state(asker(there)) == wanted
