"""`backup`, `restore`, `export`, `compare` and `import` with a cluster of cells."""

import errno
import gzip
import json
import os
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest
import redis
from redis.crc import key_slot
from tests.cell.test_following import AT_ONCE, after_the_load
from tests.cell.test_moving_in import LIBRARY, asker
from tests.kit import following
from tests.kit.clusters import cells, client, cluster, key_in, slots_of, tool, waiting_cells
from tests.kit.following import CAUGHT_UP, Follower, fill, writing
from tests.kit.servers import server_of
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import run
from fastpaxos_live.client import Client
from fastpaxos_live.disk.snapshots import Entry
from fastpaxos_live.ops.backup import fetch
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.migrate.entries import encoded
from fastpaxos_live.ops.migrate.follow import copy, cutover, fence
from fastpaxos_live.ops.migrate.follow.cell import Destination
from fastpaxos_live.ops.migrate.follow.routing import divided
from fastpaxos_live.ops.migrate.follow.steps import COMMANDS_MAX, cut
from fastpaxos_live.ops.migrate.read import server
from fastpaxos_live.ops.migrate.write import keys as key_writer
from fastpaxos_live.ops.migrate.write import pieces
from fastpaxos_live.ops.migrate.write.target import Target
from fastpaxos_live.ops.remote.query import parse_info
from fastpaxos_live.testing import HOST, LONG_LEASE, PROGRAM, Cell, connect, wait_until

LOW, HIGH = range(8192), range(8192, 16384)
KEYS = {f"k{n}": str(n) for n in range(300)}


@pytest.fixture
def said(capsys):
    """Run a command, and return what it has printed: to standard output, or with `both` also to standard error."""
    def command(*words, code=0, both=True):
        capsys.readouterr()
        found = run([word.addresses() if isinstance(word, Cell) else str(word) for word in words])
        out, err = capsys.readouterr()
        assert found == code, out + err
        return out + err * both

    return command


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("cluster"), 2, lease=LONG_LEASE) as made:
        yield made


@pytest.fixture
def pair(shared):
    """Two empty cells, with the lower and the upper half of the slots."""
    yield shared
    assert run(["import", "--abandon", shared[0].addresses()]) == 0
    for cell, slots in zip(shared, ("0-8191", "8192-16383"), strict=True):
        tool("move", cell, slots)
    for cell in shared:
        await_idle(cell)
        for request in ["FLUSHALL"], ["FUNCTION", "FLUSH"], ["ACL", "DELUSER", "app"]:
            ask(cell, *request)


@pytest.fixture
def source(tmp_path, monkeypatch):
    monkeypatch.setattr(cutover, "HELLO_S", 0)  # it has no Sentinels
    with redis_server(tmp_path, *AT_ONCE, program=server_of("Redis 7")) as port:
        yield asker(port), f"redis://{HOST}:{port}"


def ask(cell, *request):
    return asker(cell.ports[cell.master()])(*request)


def await_idle(cell):
    wait_until(lambda: cell.info(cell.master())["cluster_phase"] == "idle", "the cell has swept")


def put(cell, keys=KEYS):
    with client(cell) as everywhere:
        everywhere.mset_nonatomic(keys)


def exported(said, *words):
    rows = [*map(json.loads, said("export", *words, both=False).splitlines())]
    assert len(rows) == len({row["key"] for row in rows})
    return {row["key"]: row["value"] for row in rows}


def within(slots, keys=KEYS):
    return {key: value for key, value in keys.items() if key_slot(key.encode()) in slots}


def before_call(monkeypatch, owner, name, number, action):
    """Do something just before a function is called for that time."""
    function, calls = getattr(owner, name), []

    def counting(*args, **options):
        calls.append(None)
        if len(calls) == number:
            action()
        return function(*args, **options)

    monkeypatch.setattr(owner, name, counting)


# --- backup, export and compare
def test_a_backup_has_a_file_for_each_cell(pair, said, tmp_path):
    put(pair[0])
    tool("call", pair[0], "FUNCTION", "LOAD", LIBRARY.format("f", 1))
    folder = tmp_path / "monday"
    result = json.loads(said("backup", pair[1], folder, "--json"))
    assert result["keys"] == len(KEYS) and [one["slots"] for one in result["cells"]] == [[[0, 8191]], [[8192, 16383]]]
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["c1.fpl", "c2.fpl", "monday"]
    assert exported(said, folder) == KEYS and "no difference" in said("compare", folder, pair[0])
    assert "exists" in said("backup", pair[0], folder, code=1)
    assert "restore each file" in said("restore", folder, "--data", tmp_path / "new", code=1)
    assert "cluster repair" in said("restore", folder / "c1.fpl", "--data", tmp_path / "new")
    assert "slots: 8192-16383\nphase: idle" in said("inspect", "snapshot", folder / "c2.fpl")
    for words in ["export"], ["import", "--dry-run"]:
        assert "only one cell of a cluster, with 8192 of" in said(*words, folder / "c1.fpl")
    shutil.copy(folder / "c1.fpl", folder / "again.fpl")
    assert "8192 slots (0-8191) are in several" in said("export", folder, code=1)
    for name in "again.fpl", "c2.fpl":
        (folder / name).unlink()
    assert "none of its files has 8192 slots" in said("import", folder, pair[0], code=1)


def test_verify_checks_all_files_of_a_backup_and_their_slots(pair, said, tmp_path):
    put(pair[0])
    size = json.loads(said("backup", pair[0], folder := tmp_path / "all", "--json"))["bytes"]
    assert f"2 files, {size} bytes" in said("verify", folder)
    assert json.loads(said("verify", folder, "--json"))["complete"]
    (folder / "c1.fpl.gz").write_bytes(gzip.compress((folder / "c1.fpl").read_bytes())[:-20])
    assert "c1.fpl.gz" in said("verify", folder, code=1)
    for options, files in (["--force", "--keep"], 3), (["--force"], 2):
        subprocess.run(["gzip", *options, folder / "c1.fpl"], check=True)
        assert f"{files} files" in said("verify", folder) and exported(said, folder) == KEYS
    os.truncate(folder / "c2.fpl", 3000)
    for command in "verify", "export":
        assert "c2.fpl" in (text := said(command, folder, code=1)) and "it ends at byte 3000" in text
    (folder / "c2.fpl").unlink()
    result = json.loads(said("verify", folder, "--json", code=1, both=False))
    assert not result["complete"] and "none of its files has 8192 slots" in result["damages"][0]["what"]


def test_a_full_disk_is_not_blamed_on_the_cell(pair, said, tmp_path, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(fetch, "check_download", fail)
    assert said("backup", pair[0], tmp_path / "all", code=1) == (
        f"fastpaxos-live: {tmp_path / 'all'}: No space left on device\n")
    assert "TMPDIR" in said("export", pair[0], code=1) and not os.listdir(tmp_path)


def test_a_cell_that_waits_for_its_cluster_does_not_pass_for_an_empty_one(tmp_path, said, monkeypatch):
    monkeypatch.setattr("fastpaxos_live.ops.migrate.write.importer.batches_of", lambda *_: iter(()))
    with waiting_cells(tmp_path, 1) as (cell,):
        for words in ["backup", cell, tmp_path / "x", "--one-cell"], ["export", cell, "--one-cell"]:
            assert "is in none" in said(*words, code=1)
        assert "is in none" in said("import", "-", cell, code=1)
        ask(cell, "ACL", "SETUSER", "default", "-cluster")
        assert "is in none" in said("export", cell, code=1)


def test_a_replica_that_lacks_the_map_does_not_pass_for_a_single_cell(pair, said, monkeypatch):
    def as_in_a_rebuild(*args, **options):
        return {name: value for name, value in parse_info(*args, **options).items() if name != "cluster_id"} | {
            "ready": 0}

    monkeypatch.setattr("fastpaxos_live.ops.migrate.read.server.parse_info", as_in_a_rebuild)
    assert "has not caught up" in said("compare", pair[0], pair[1], code=1)


def test_one_cell_does_not_pass_for_the_cluster(pair, said, tmp_path):
    put(pair[0])
    assert "--one-cell" in said("backup", pair[0], "-", code=1)
    assert "only one cell" in said("backup", pair[0], tmp_path / "one", "--one-cell")
    assert exported(said, tmp_path / "one") == exported(said, pair[0], "--one-cell") == within(LOW)
    assert "only one cell" in said("compare", tmp_path / "one", pair[0], "--one-node")
    assert f"only in B: {len(within(HIGH))}" in said("compare", tmp_path / "one", pair[0], code=1)


@pytest.mark.long
def test_a_dump_has_all_cells(pair, capfdbinary, tmp_path):
    put(pair[0])
    tool("call", pair[0], "FUNCTION", "LOAD", LIBRARY.format("f", 1))
    capfdbinary.readouterr()
    assert run(["export", pair[0].addresses(), "--format", "rdb"]) == 0
    (tmp_path / "dump.rdb").write_bytes(capfdbinary.readouterr().out)
    with redis_server(tmp_path, "--dir", str(tmp_path), "--dbfilename", "dump.rdb") as port:
        assert run(["compare", f"redis://{HOST}:{port}", f"redis://{pair[1].addresses()}"]) == 0
    ask(pair[1], "FUNCTION", "LOAD", "REPLACE", LIBRARY.format("f", 2))
    assert run(["export", pair[0].addresses(), "--format", "rdb"]) == 1
    assert b"different versions of the library" in capfdbinary.readouterr().err


@pytest.mark.parametrize("gainer", [0, pytest.param(1, marks=pytest.mark.long)])
def test_a_move_between_two_files_is_noticed(pair, said, tmp_path, monkeypatch, gainer):
    put(pair[0])
    before_call(monkeypatch, fetch, "take", 2, lambda: tool("move", pair[gainer], "4000-12000"))
    assert "copying their cells again" in said("backup", pair[0], tmp_path / "all")
    assert exported(said, tmp_path / "all") == KEYS


def test_a_move_away_and_back_fails_a_scan(pair, said, monkeypatch):
    before_call(monkeypatch, server, "_of_server", 2, lambda: [tool("move", cell, "5") for cell in pair[::-1]])
    assert "has moved slots meanwhile" in said("import", pair[0], "--dry-run", code=1)


@pytest.mark.long
def test_files_of_a_move_show_only_their_own_slots(tmp_path, said):
    """The source hangs in the middle of a large list, and the target is copied."""
    with cluster(tmp_path, 2, lease=LONG_LEASE, limits={"segment_bytes": 16 << 20}) as (old, new):
        put(old)
        large = key_in(LOW, "list")
        for _ in range(60):
            ask(old, "RPUSH", large, *[b"x" * 1000] * 1000)
        own = ask(new, "DBSIZE")
        with ThreadPoolExecutor() as pool:
            moving = pool.submit(subprocess.run, [*PROGRAM, "cluster", "move", new.addresses(), "0-8191"])
            with new.client(1) as there:
                while there.info("keyspace")["db0"]["keys"] == own:
                    assert not moving.done()
            old.pause(1)
            try:
                said("backup", new, tmp_path / "new.fpl", "--one-cell")
                dumped = ["redis-cli", "-p", str(new.ports[1]), "--rdb", tmp_path / "new.rdb"]
                subprocess.run(dumped, check=True, capture_output=True)
                new.kill(1)
                shutil.copytree(new.data(1), tmp_path / "stopped")
                new.start(1)
            finally:
                old.resume(1)
            assert moving.result().returncode == 0
        fields = json.loads(said("inspect", "snapshot", tmp_path / "new.fpl", "--json"))
        assert (fields["phase"], fields["keys"]) == ("loading", own) and fields["foreign_keys"]
        assert exported(said, tmp_path / "new.fpl") == within(HIGH)
        assert f"A has {own} keys, and B has {own}" in said("compare", tmp_path / "new.fpl", tmp_path / "new.rdb")
        assert len(said("replay", tmp_path / "stopped", "--dump", both=False).splitlines()) == own
        assert f": {own} keys; saved" in said("replay", tmp_path / "stopped", "--save", tmp_path / "saved.fpl")


@pytest.mark.long
def test_a_backup_needs_no_particular_replica_and_takes_the_login(tmp_path, said, monkeypatch):
    with cells(tmp_path, 2, 3, password="secret") as made:
        monkeypatch.setenv("FASTPAXOS_PASSWORD", "secret")
        tool("add", *made)
        with client(made[0], password="secret") as everywhere:
            everywhere.mset_nonatomic(KEYS)
        made[1].wait_counting()
        made[1].kill(made[1].master())
        said("backup", made[0], tmp_path / "all")
        monkeypatch.delenv("FASTPAXOS_PASSWORD")
        url = f"redis://:secret@{HOST}:{made[0].ports[1]}"
        assert "A has 300 keys, and B has 300" in said("compare", tmp_path / "all", url)


# --- restore and repair
def restore(said, cell, file):
    cell.kill()
    assert "cluster repair" in said("restore", file, "--config", cell.config, "--name", "r1", "--discard-newer")
    cell.start()
    wait_until(lambda: cell.info(cell.master())["cluster_suspended"], "the cell is suspended")


def wipe(cell):
    cell.kill()
    shutil.rmtree(cell.data(1))
    cell.config.write_text(cell.config.read_text().replace("[cell]", "[cell]\ncluster = true"))
    cell._begun.clear()
    cell.start()
    cell.master()


@contextmanager
def backed_up(folder, said, **options):
    with cluster(folder, 2, **options) as made:
        put(made[0])
        said("backup", made[0], folder / "all")
        yield made


@pytest.mark.long
def test_all_cells_are_restored(tmp_path, said):
    with backed_up(tmp_path, said) as made:
        tool("move", made[1], "0-4000")
        put(made[0], dict.fromkeys(KEYS, "later"))
        for number, cell in enumerate(made, 1):
            restore(said, cell, tmp_path / "all" / f"c{number}.fpl")
        for words in ["export", made[0]], ["backup", made[0], tmp_path / "x"], ["compare", made[0], made[1]]:
            assert "cluster repair" in said(*words, code=1)
        tool("repair", *made)
        assert exported(said, made[0]) == KEYS and slots_of(made[0]) == {*LOW}
        tool("move", made[1], "0-4000")
        assert exported(said, made[0]) == KEYS


@pytest.mark.long
@pytest.mark.parametrize("has_gained", [False, True])
def test_one_cell_is_restored_from_before_a_move(tmp_path, said, has_gained):
    later = dict.fromkeys(KEYS, "later")
    with backed_up(tmp_path, said) as (first, second):
        tool("move", *((first, "8192-12000") if has_gained else (second, "4000-8191")))
        put(first, later)
        restore(said, first, tmp_path / "all" / "c1.fpl")
        if has_gained:
            assert "--accept-loss" in said("cluster", "repair", first, second, code=1)
        tool("repair", first, second, *["--accept-loss"] * has_gained)
        old, new = (LOW, range(12001, 16384)) if has_gained else (range(4000), range(4000, 16384))
        assert exported(said, first) == within(old) | within(new, later)


@pytest.mark.long
def test_a_cell_is_restored_at_other_addresses(tmp_path, said):
    moved = Cell(tmp_path / "elsewhere", 1, settings={"name": "c2", "id": 4712})
    with backed_up(tmp_path, said) as (first, second), ExitStack() as stack:
        stack.callback(moved.kill)
        second.kill()
        said("restore", tmp_path / "all" / "c2.fpl", "--config", moved.config, "--name", "r1")
        moved.start()
        moved.master()
        tool("repair", first, moved)
        assert exported(said, first) == KEYS


@pytest.mark.long
def test_a_backup_from_before_the_cell_joined_is_refused_and_changes_nothing(tmp_path, said):
    with cells(tmp_path, 2) as (first, second):
        ask(first, "SET", "k", "v")
        said("backup", first, tmp_path / "single.fpl")
        tool("add", first, second, "--yes")
        ask(second, "ACL", "SETUSER", "app")
        first.kill()
        said("restore", tmp_path / "single.fpl", "--config", first.config, "--name", "r1", "--discard-newer")
        first.start()
        first.master()
        assert "backup from after it joined" in said("status", second)
        for options in [], ["--accept-loss", "--dry-run"], ["--accept-loss"]:
            refusal = said("cluster", "repair", first, second, *options, code=1)
            assert "has 1 key," in refusal and "backup from after it joined" in refusal
        assert len(ask(first, "ACL", "USERS")) == 1
        wipe(first)
        tool("repair", first, second, "--accept-loss")


@pytest.mark.long
def test_a_wiped_cell_begins_again_and_gets_its_backup(tmp_path, said):
    with backed_up(tmp_path, said) as (first, second):
        wipe(second)
        for cell in first, second:
            assert "cluster repair" in said("backup", cell, tmp_path / "x", code=1)
            assert "cluster repair" in said("compare", cell, tmp_path / "all", code=1)
        tool("repair", first, second, code=1)
        tool("repair", first, second, "--accept-loss")
        assert exported(said, first) == within(LOW)
        said("import", tmp_path / "all" / "c2.fpl", first)
        assert exported(said, first) == KEYS


@pytest.mark.long
def test_the_other_cells_stop_a_wiped_one_that_lacks_the_setting(tmp_path, said):
    with cluster(tmp_path, 2) as (first, second):
        second.kill()
        shutil.rmtree(second.data(1))
        second._begun.clear()
        second.start()
        wait_until(lambda: second.info(1).get("cluster_awaited"), "the other cell has called")
        with pytest.raises(redis.ResponseError, match="not served"):
            ask(second, "SET", key_in(LOW), 1)
        assert not slots_of(second)
        tool("repair", first, second, "--accept-loss")
        tool("remove", first)
        tool("remove", second)
        assert ask(second, "MSET", "a", 1, "b", 2) and "cluster_awaited" not in second.info(1)


@pytest.mark.long
def test_a_wiped_cell_does_not_make_a_client_forget_the_others(tmp_path):
    with cluster(tmp_path, 2) as (first, second), Client(second.addresses(), retry_timeout=2) as running:
        running.set(key_in(LOW), 1)
        wipe(second)
        with pytest.raises(redis.exceptions.ClusterDownError):
            running.get(key_in(HIGH))
        assert running.get(key_in(LOW)) == b"1"


@pytest.mark.long
def test_a_restored_cell_alone(tmp_path, said):
    with backed_up(tmp_path, said) as (first, second):
        second.kill()
        restore(said, first, tmp_path / "all" / "c1.fpl")
        tool("repair", first, "--alone")
        assert exported(said, first) == within(LOW) and ask(first, "MSET", "a", 1, "b", 2)


@pytest.mark.long
def test_a_recovered_cell(tmp_path, said):
    with backed_up(tmp_path, said) as (first, second):
        first.kill()
        assert "cluster repair" in said("recover", first.data(1), "--yes")
        first.start()
        with pytest.raises(redis.ResponseError, match="cluster repair"):
            ask(first, "GET", key_in(LOW))
        tool("repair", first, second)
        assert exported(said, second) == KEYS


# --- import
@pytest.mark.parametrize("key", [b"plain", b"{tag}x", b"a{b", b"a{}b}", b"}{", b"", b"x" * 90 + b"{late}"])
def test_a_temporary_key_has_the_slot_of_the_real_one(key):
    draft = pieces._draft_of(key, b".importing.0123456789abcdef", 100)
    assert key_slot(draft) == key_slot(key) and len(draft) <= 100 and draft.startswith(key[:60])


def test_an_import_goes_by_slot_through_moves(pair, source, said, monkeypatch):
    there, url = source
    there("MSET", *(word for item in KEYS.items() for word in item))
    there("EVAL", "redis.call('SELECT', 3) for n = 1, 60000 do redis.call('RPUSH', 'a{list', n) end", 0)
    there("FUNCTION", "LOAD", LIBRARY.format("f", 7))
    there("ACL", "SETUSER", "app", "on", ">secret", "~*", "+get")
    slot = key_slot(b"a{list")
    before_call(monkeypatch, key_writer, "write_once", 1, lambda: tool("move", pair[0], "8192-9000"))
    before_call(monkeypatch, Target, "at_master", 4, lambda: tool("move", pair[slot in slots_of(pair[0])], slot))
    assert "301 keys were written" in said("import", url, pair[1])
    assert "A has 301 keys, and B has 301" in said("compare", url, pair[0])
    assert all(ask(cell, "FCALL", "f", 0) == 7 and b"app" in ask(cell, "ACL", "USERS") for cell in pair)


@pytest.mark.long
def test_an_import_outlasts_a_master_and_a_whole_cell(tmp_path, said, monkeypatch):
    def entries(*_):
        for number in range(2500):
            if number == 700:
                made[1].kill(made[1].master())
            if number == 1700:
                tool("remove", made[0])
                made[0].kill()
            yield Entry(b"%d" % number, b"v", database=3)

    monkeypatch.setattr("fastpaxos_live.ops.migrate.write.importer.batches_of", entries)
    with cluster(tmp_path, 2, 3) as made:
        made[1].wait_counting()
        assert "2500 keys" in said("import", "-", made[0])
        assert len(exported(said, made[1])) == 2500


# --- following
def test_each_cell_gets_the_commands_of_its_slots_that_it_lacks():
    def parts(*applied):
        return [[b" ".join(words).decode() for words in part.words()] for part in divided(step, owners, applied)]

    lines = ["SELECT 2", "INCR a", "MSET a 1 b 2 {a}2 3", "FLUSHDB", "DEL b a", "XGROUP CREATE b g 0"]
    requests = [encoded(line.encode().split()) for line in lines]
    step, owners = cut(b"".join(requests), 0, 0, COMMANDS_MAX, 1 << 20), [slot // 8192 for slot in range(16384)]
    assert parts(0, 0) == [
        ["SELECT 2", "MSET b 2", "FLUSHDB", "DEL b", "XGROUP CREATE b g 0"],
        ["SELECT 2", "INCR a", "MSET a 1 {a}2 3", "FLUSHDB", "DEL a"]]
    assert parts(len(b"".join(requests[:4])), len(b"".join(requests[:2]))) == [
        ["SELECT 2", "DEL b", "XGROUP CREATE b g 0"], ["SELECT 2", "MSET a 1 {a}2 3", "FLUSHDB", "DEL a"]]


@pytest.mark.parametrize(("line", "cause"), [
    ("RENAME a b", "several slots"), ("ZUNIONSTORE a 1 b", "several slots"), ("SORT a STORE b", "several slots"),
    ("SWAPDB 0 1", "no slot"), ("JSON.SET a . 1", "lacks this command")])
def test_what_no_cell_can_execute_is_named(line, cause):
    step = cut(encoded(line.encode().split()), 0, 0, COMMANDS_MAX, 1 << 20)
    with pytest.raises(CommandFailed, match=f"stops at '{line.split()[0]}'.*{cause}"):
        divided(step, [0] * 16384, [0])


def is_held(cell):
    return bool(ask(cell, "FPL.FOLLOW", "", ""))


def test_a_cutover_to_a_cluster(pair, source, said, monkeypatch):
    def write():
        there("FLUSHALL")
        there("MSET", *(word for n in range(5000) for word in (f"m{n}", n)))
        there("EVAL", "redis.call('UNLINK', 'm1', 'm2', 'm3') redis.call('SELECT', 5) redis.call('INCR', 'a')", 0)
        there("SADD", "{s}wide", *range(9000))
        there("RENAME", "{s}wide", "{s}new")
        there("FUNCTION", "LOAD", LIBRARY.format("f", 7))
        assert all(map(is_held, pair))

    there, url = source
    there("MSET", "a", 1, "b", 2)
    there("ACL", "SETUSER", "app", "on", ">secret", "~*", "+get")
    after_the_load(monkeypatch, write)
    assert "no difference" in said("import", "--cutover", url, pair[1]) and not any(map(is_held, pair))
    assert "A has 4999 keys, and B has 4999" in said("compare", url, pair[0])
    assert all(ask(cell, "FCALL", "f", 0) == 7 and b"app" in ask(cell, "ACL", "USERS") for cell in pair)
    assert "the cluster has 4999 keys" in said("import", "--cutover", url, pair[0], code=1)


def failing_at(monkeypatch, cell, is_due):
    """Let the tool fail in place of a step for that cell."""
    apply = Destination.apply

    def failing(self, step, position):
        if self.target.addresses[0].port in cell.ports.values() and is_due(step, position):
            raise CommandFailed("the tool has failed")
        apply(self, step, position)

    monkeypatch.setattr(Destination, "apply", failing)


def test_a_cell_that_is_ahead_skips_what_it_has(pair, source, said, monkeypatch):
    def count():
        there("EVAL", "redis.call('SELECT', 4) redis.call('INCR', 'a') redis.call('INCR', 'b')", 0)

    there, url = source
    with monkeypatch.context() as patch:
        after_the_load(patch, count)
        failing_at(patch, pair[1], lambda step, _: any(b"INCR" in words for words in step.words()))
        assert "c2 (127.0.0.1" in said("import", "--cutover", url, pair[0], code=1)
    assert connect(pair[0].ports[1], db=4).get("b") == b"1" and not connect(pair[1].ports[1], db=4).get("a")
    assert "unfinished copy" in said("import", url, pair[0], code=1)
    count()
    assert "resumed" in said("import", "--cutover", "--no-compare", url, pair[0])
    assert exported(said, pair[0]) == {"a": "2", "b": "2"}


@pytest.mark.long
def test_a_write_that_only_one_cell_has_is_dropped_with_the_source(pair, source, said, monkeypatch, tmp_path):
    def write():
        wait_until(lambda: there("SET", "b", 1) and spare("GET", "b"), "the replica has synchronized")
        wait_until(lambda: copies[0].catch_up() or there("WAIT", 2, 100) == 2, "the replica has what the cells have")
        spare("REPLICAOF", "NO", "ONE")
        there("MSET", "a", "lost", "b", "lost")

    (there, url), copies, start = source, [], copy.Copy.start
    with redis_server(tmp_path, "--replicaof", HOST, url.rpartition(":")[2], program=server_of("Redis 7")) as port:
        spare, promoted = asker(port), f"redis://{HOST}:{port}"
        with monkeypatch.context() as patch:
            patch.setattr(copy.Copy, "start", lambda self, *args: (start(self, *args), copies.append(self), write()))
            failing_at(patch, pair[1], lambda step, _: any(b"lost" in words for words in step.words()))
            said("import", "--follow", url, pair[0], code=1)
        assert exported(said, pair[0]) == {"b": "lost"}
        assert "lacks writes that the cell has" in said("import", "--cutover", promoted, pair[0], code=1)
        assert "beginning anew" in said("import", "--cutover", "--replace", "--no-compare", promoted, pair[0])
        assert exported(said, pair[0]) == {"b": "1"}


@pytest.mark.long
def test_a_cutover_that_has_ended_only_some_cells_keeps_the_fence(pair, source, said, monkeypatch):
    there, url = source
    there("MSET", "a", 1, "b", 2)
    with monkeypatch.context() as patch:
        failing_at(patch, pair[1], lambda _, position: position is None)
        assert "ended only in some" in said("import", "--cutover", url, pair[0], "--pause", 2, code=1)
    with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
        there("INCR", "a")
    assert "only some cells have an unfinished copy" in said("import", "--cutover", url, pair[0], code=1)
    said("import", "--abandon", pair[0])
    assert not any(map(is_held, pair)) and exported(said, pair[0]) == {"a": "1", "b": "2"}


@pytest.mark.long
@pytest.mark.parametrize("when", ["write", "idle", "end"])
def test_a_move_stops_a_copy(pair, source, said, monkeypatch, when):
    def move():
        # A move needs cells whose time runs.
        positions = [ask(cell, "FPL.FOLLOW", "", "") for cell in pair]
        for cell, position in zip(pair, positions, strict=True):
            ask(cell, "FPL.FOLLOW", position, "")
        tool("move", pair[1], key_slot(b"b"))
        for cell, position in zip(pair, positions, strict=True):
            ask(cell, "FPL.FOLLOW", "", position)
        if when == "write":
            there("INCR", "b")

    there, url = source
    there("MSET", "a", 1, "b", 2)
    with monkeypatch.context() as patch:
        patch.setattr(copy, "LAYOUT_S", 0.1 if when == "idle" else 1000)
        before_call(patch, fence, "fence_server", 1, move) if when == "end" else after_the_load(patch, move)
        mode = "--cutover" if when == "end" else "--follow"
        assert "slots have moved between the cells" in said("import", mode, url, pair[0], code=1)
    assert "beginning anew: slots have moved" in said("import", "--cutover", url, pair[0])
    assert exported(said, pair[0]) == {"a": "1", "b": "3" if when == "write" else "2"}


@pytest.mark.long
def test_a_copy_outlasts_kills_of_the_tool_and_of_masters(tmp_path, said, monkeypatch):
    # Keys of one command share a slot, except in MSET.
    lines = [line.strip() for line in following.WRITES.replace("\n", ";").split(";")]
    writes = [line for line in lines if "{o}" not in line or line.startswith("MSET")]
    writes += ["RENAME {{t}}{k} {{t}}{o}", "SET {{t}}{k} {n}", "DEL s{k} s{o} c{o}"]
    monkeypatch.setattr(following, "WRITES", ";".join(writes))
    settings = *AT_ONCE, "--repl-backlog-size", "64mb"
    with cluster(tmp_path, 2, 3) as made, redis_server(tmp_path, *settings, program=server_of("Redis 8")) as port:
        url = f"redis://{HOST}:{port}"
        fill(port, 3000)
        with writing(port, 3000) as writer:
            for number in range(4):
                with Follower(tmp_path / "follower.log", url, made[number % 2].addresses()) as follower:
                    follower.wait_for(CAUGHT_UP)
                    assert ("resumed" in follower.said) == (number > 0)
                    if number < 2:
                        made[number].wait_counting()
                        made[number].kill(made[number].master())
                    writer.wait_rounds(20)
                    assert follower.process.poll() is None, follower.said
                    follower.process.send_signal(signal.SIGKILL)
            assert "resumed" in said("import", "--cutover", url, made[0])
        said("compare", "--as-replica", url, made[1])
