"""`import` copies keys, libraries and users, and names what it can't copy."""

import json
from contextlib import contextmanager

import pytest
import redis
from tests.kit.payloads import content, filling
from tests.kit.servers import RELEASES, server_of
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.migrate.gaps import Gaps
from fastpaxos_live.ops.migrate.read import server
from fastpaxos_live.ops.migrate.read.tally import Tally
from fastpaxos_live.ops.migrate.write.importer import LOOKS_DIFFERENT
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect
from fastpaxos_live.text import parse_url

PASSWORD = "of the cell"
LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function() return {1} end)"


def asker(port, **options):
    client = connect(port, protocol=2, **options)
    client.response_callbacks.clear()
    return client.execute_command


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, lease=LONG_LEASE, password=PASSWORD) as cell:
        cell.wait_ready()
        yield cell


@pytest.fixture
def here(running):
    ask = asker(running.ports[1], password=PASSWORD)
    ask("FLUSHALL")
    ask("FUNCTION", "FLUSH")
    ask("ACL", "DELUSER", "nobody", *set(ask("ACL", "USERS")) - {b"default"})
    return ask


@pytest.fixture
def imported(running, here, capsys, monkeypatch):
    """Return a function that imports, and returns the exit code, the output and the errors."""
    monkeypatch.setenv("FASTPAXOS_PASSWORD", PASSWORD)

    def call(source, *options):
        code = run(["import", str(source), f"{HOST}:{running.ports[1]}", *options])
        out, err = capsys.readouterr()
        return code, out, err.replace(f"{LOOKS_DIFFERENT}\n", "")

    return call


@contextmanager
def source(folder, release, *settings):
    with redis_server(folder, *settings, program=server_of(release)) as port:
        yield f"redis://{HOST}:{port}", asker(port)


def version_warning(ask):
    """Return what `import` says about the version of a source."""
    version = ask("INFO", "server").decode().partition("redis_version:")[2].split()[0]
    gaps = Gaps(versions=None if version.startswith("7.") else (version, "7.4.0"))
    return "".join(f"warning: {line}\n" for line in gaps.lines())


def test_a_key_that_is_left_out_is_named_and_fails(imported, here, tmp_path):
    lines = ["SET kept 1", r'ARSET "a\x1b\xff\"" 0 x', "SELECT 17", *(f"SET far{number} 1" for number in range(25))]
    (tmp_path / "keys").write_text("\n".join(lines))
    code, out, err = imported(tmp_path / "keys")
    assert (code, err) == (1, "fastpaxos-live: 26 keys were left out; see --allow-partial\n")
    named = out.splitlines()[2:22]
    assert len({*named} & {f'  db17 "far{number}"' for number in range(25)}) == 20
    assert out.splitlines() == [
        "1 keys were written", "left out, in db17: 25", *named,
        "  and 5 more", "left out, of type array: 1", r'  db0 "a\x1b\xff\""',
    ]  # fmt: skip
    assert here("KEYS", "*") == [b"kept"]
    assert imported(tmp_path / "keys", "--allow-partial") == (0, out, "")
    code, out, _ = imported(tmp_path / "keys", "--dry-run", "--json")
    last = json.loads(out)["left_out_keys"][-1]
    assert (code, last) == (1, {"key_base64": "YRv/Ig==", "database": 0, "cause": "of type array"})
    assert imported(tmp_path / "keys", "--allow-partial", "--strict")[0] == 2


def test_databases_that_the_url_does_not_select_or_the_cell_lacks(imported, tmp_path):
    with source(tmp_path, "Redis 7", "--databases", "20") as (url, ask):
        ask("MSET", "near", 1, "far", 2)
        ask("MOVE", "far", 17)
        assert imported(url)[:2] == (1, '1 keys were written\nleft out, in db17: 1\n  db17 "far"\n')
        assert imported(f"{url}/0") == (0, "1 keys were written\nleft out, in db17: 1\n", "")
        assert imported(f"{url}/0", "--strict")[0] == 1


@pytest.mark.long
@pytest.mark.parametrize("release", RELEASES)
def test_all_types_and_libraries(imported, here, tmp_path, release):
    with source(tmp_path, release, "--appendonly", "yes", "--appendfsync", "no") as (url, ask):
        for args in filling(200):
            ask(*args)
        if release == "Redis 8":
            ask("XADD", "once", "NOMKSTREAM", "IDMP", "producer", "first", "*", "idmp", 1)
            ask("XADD", "once", "IDMP", "producer", "first", "*", "idmp", 1)
            ask("XADD", "once", "IDMPAUTO", "producer", "*", "a", 2)
        for name in "gone", "kept", "restored":
            ask("FUNCTION", "LOAD", LIBRARY.format(name, 1))
        ask("FUNCTION", "RESTORE", ask("FUNCTION", "DUMP"), "FLUSH")
        ask("FUNCTION", "DELETE", "gone")
        ask("FUNCTION", "LOAD", "REPLACE", LIBRARY.format("kept", 2))
        ask("DEBUG", "LOADAOF")  # Redis 7.0 does not log how many entries a group has read
        ask("SAVE")
        wanted = {key: content(ask, key) for key in ask("KEYS", "*")}
        for place in url, tmp_path / "dump.rdb", tmp_path / "appendonlydir":
            here("FLUSHALL")
            here("FUNCTION", "FLUSH")
            here("FUNCTION", "LOAD", LIBRARY.format("kept", 0))
            said = f"{len(wanted)} keys were written\n2 libraries were written: kept, restored\n"
            assert imported(place, "--replace") == (0, said, version_warning(ask) if place == url else "")
            assert {key: content(here, key) for key in here("KEYS", "*")} == wanted
            assert [here("FCALL", name, 0) for name in ("kept", "restored")] == [2, 1]


@pytest.mark.long
def test_arrays_and_vector_sets_are_refused_by_name(imported, tmp_path):
    with source(tmp_path, "Redis 8") as (url, ask):
        ask("ARSET", "a", 0, "x")
        ask("VADD", "v", "VALUES", 2, 1, 2, "e")
        ask("SAVE")
        head = '0 keys were written\nleft out, of type array: 1\n  db0 "a"\nleft out, of type '
        assert imported(url)[:2] == (1, head + 'vectorset: 1\n  db0 "v"\n')
        assert imported(tmp_path / "dump.rdb")[:2] == (1, head + 'module: 1\n  db0 "v" (vectorset)\n')


def test_a_library_that_the_cell_refuses(imported, here, tmp_path):
    here("FUNCTION", "LOAD", "#!lua name=own\nredis.register_function('taken', function() return 0 end)")
    requests = [f"FUNCTION LOAD {json.dumps(LIBRARY.format(name, 1))}" for name in ("taken", "fine")]
    (tmp_path / "keys").write_text("\n".join(requests))
    assert imported(tmp_path / "keys", "--no-functions")[:2] == (0, "0 keys were written\n")
    code, out, _ = imported(tmp_path / "keys", "--dry-run")
    assert code == 1 and "taken already exists" in out and len(here("FUNCTION", "LIST")) == 1
    code, out, err = imported(tmp_path / "keys")
    assert code == 1 and "1 libraries were left out" in err
    assert "left out, the library taken: Function taken already exists" in out
    assert [here("FCALL", name, 0) for name in ("taken", "fine")] == [0, 1]


@pytest.mark.parametrize(
    "release", [pytest.param(name, marks=[pytest.mark.long] * (name != "Redis 7")) for name in RELEASES])
def test_users(imported, here, running, tmp_path, release):
    with source(tmp_path, release) as (url, ask):
        rules = "on >secret ~app:* +@all -module -config|rewrite -del"
        ask("ACL", "SETUSER", "app", *rules.split(), "(~b) +get +select|0 -migrate)")
        ask("ACL", "SETUSER", "open", "on", "nopass", "+@all")
        ask("ACL", "SETUSER", "default", "-flushall")
        here("ACL", "SETUSER", "app", "on", ">former", "~*")
        assert imported(url, "--no-users") == (0, "0 keys were written\n", version_warning(ask))
        assert imported(url, "--dry-run")[0] == 1 and here("ACL", "GETUSER", "app")[7] == b"~*"
        code, out, err = imported(url, "--json", "--replace")
        assert (code, json.loads(out)["users"]) == (1, ["app"])
        assert [loss["name"] for loss in json.loads(out)["left_out_other"]] == ["open"]
        assert "the user default keeps" in err and "--no-users" in err
        app = asker(running.ports[1], username="app", password="secret")
        assert app("SET", "app:1", 1) and app("GET", "b)") is None and here("FLUSHALL")
        for denied in "DEL app:1", "GET other", "SET b) 1", "CONFIG REWRITE":
            with pytest.raises(redis.exceptions.NoPermissionError):
                app(*denied.split())
        with pytest.raises(redis.AuthenticationError):
            app("AUTH", "app", "former")
        if release == "Valkey 9":  # without this rule the user would have more rights
            ask("ACL", "SETUSER", "narrow", "on", ">secret", "+@all", "db=1")
            assert "left out, the user narrow: " in imported(url)[1] and b"narrow" not in here("ACL", "USERS")
        ask("FUNCTION", "LOAD", LIBRARY.format("hidden", 1))
        ask("ACL", "SETUSER", "default", "-acl", "-function")
        code, out, _ = imported(url, "--strict")
        assert code == 1 and "all users: the source refuses" in out and "all libraries: the source refuses" in out


@pytest.mark.parametrize(
    "release", [pytest.param(name, marks=[pytest.mark.long] * (name != "Redis 7")) for name in RELEASES])
def test_compare_sees_an_exact_copy_and_each_change(imported, here, running, tmp_path, capsys, monkeypatch, release):
    def compared(*words):
        return run(["compare", *map(str, words)]), capsys.readouterr().out.splitlines()[1:]

    cell, same = f"{HOST}:{running.ports[1]}", (0, ["no difference"])
    with source(tmp_path, release) as (url, ask):
        for args in [*filling(10), ["SET", "text", 1, "EX", 9000], ["EXPIRE", "s", 9000], ["PFADD", "counted", 1]]:
            ask(*args)
        ask("FUNCTION", "LOAD", LIBRARY.format("f", 1))
        ask("COPY", "text", "text", "DB", 3)
        ask("SAVE")
        monkeypatch.setattr(server, "_SKEW_MS_MAX", 60_000)  # a busy machine must not pass for a wrong clock
        assert imported(url)[0] == 0 and here("PFCOUNT", "counted") == 1
        assert compared(url, cell, "--tolerance", 0) == compared(cell, tmp_path / "dump.rdb", "--tolerance", 0) == same
        with monkeypatch.context() as patch:
            patch.setattr(server, "DUMP_BYTES_MAX", 0)  # so all are read in pages
            assert compared(tmp_path / "dump.rdb", url) == compared(tmp_path / "dump.rdb", cell) == same
        here("XACK", "s", "g", "2-0")
        here("FUNCTION", "FLUSH")
        assert compared(url, cell) == (1, ["another value: 1", '  db0 "s": stream', "the library f: only in A"])
        assert compared(f"{url}/3", cell, "--no-functions") == same
        monkeypatch.delenv("FASTPAXOS_PASSWORD")
        assert run(["compare", url, cell]) == 1 and "FASTPAXOS_PASSWORD" in capsys.readouterr().err


def test_a_source_with_a_wrong_clock_keeps_the_time_that_is_left(tmp_path, monkeypatch):
    with source(tmp_path, "Redis 7") as (url, ask):
        ask("SET", "key", 1, "EX", 9000)
        monkeypatch.setattr(server, "now_ms", lambda: 4_000_000_000_000)
        [entry] = server.entries(parse_url(url), Tally(100))
    assert 0 < entry.deadline - 4_000_000_000_000 <= 9_000_000
