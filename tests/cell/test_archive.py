"""An archive in a directory: it follows a cell, and the tools read it."""

import re
import shlex
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from threading import Event

import pytest
from tests.cell.test_undo import DATA, SMALL, compact
from tests.kit import clusters
from tests.kit.archives import Archiver, Tools
from tests.releases.interface import called

from fastpaxos_live.disk.tools.replay import Moment
from fastpaxos_live.ops.archive import archiver as archiving
from fastpaxos_live.ops.archive import verifying
from fastpaxos_live.ops.archive.bases import expire
from fastpaxos_live.ops.archive.reading import chosen, histories_at
from fastpaxos_live.ops.archive.restoring import _map_in
from fastpaxos_live.ops.archive.service import Service
from fastpaxos_live.ops.archive.store import StoreFailed, open_store
from fastpaxos_live.ops.words import time_text
from fastpaxos_live.peers.lineage import RANDOM_BITS
from fastpaxos_live.spec.cluster import PHASE_READY
from fastpaxos_live.testing import HOST, Cell, free_ports, wait_until
from fastpaxos_live.text import InputError


@pytest.fixture
def tool(capsys):
    return Tools(capsys)


def now():
    """Return a time between the writes before and after this call."""
    time.sleep(0.02)
    moment = datetime.now(UTC).isoformat(timespec="milliseconds")
    time.sleep(0.02)
    return moment


def value_at(url, key, moment=Moment()):  # noqa: B008
    [histories] = histories_at(str(url)).values()
    return chosen(histories, moment).state_at(moment).replica.get(key, 0)


def objects_in(url, folder):
    return sorted(url.glob(f"*/*/{folder}/[!.]*"))


def restore(tool, url, cell, *words):
    """Restore each replica of a stopped cell whose disks are lost, as the manual says."""
    for i in cell.ids:
        shutil.rmtree(cell.data(i), ignore_errors=True)
        said = tool("restore", url, "--config", cell.config, "--name", f"r{i}", *words)
        url, words = said["history"], ("--until", said["instance"], "--generation", said["generation"])
    return said


def test_a_cell_is_restored_and_a_mistake_is_undone(tmp_path, tool):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell, Archiver(cell, url) as archiver:
        client = cell.client(1)
        client.mset(DATA)
        client.set("lock", "a", ex=600)
        deadline, moment = client.pexpiretime("lock"), now()
        client.flushall()
        client.set("later", "1")
        archiver.wait_for(cell)
        assert 0 <= archiver.metric("lag_seconds") < 30
        [found] = tool("deletions", url)["deletions"]
        assert tool("undo", *shlex.split(found["undo_deleted"].replace("HOST:PORT", cell.addresses()))[2:])
        assert client.dbsize() == 302 and client.pexpiretime("lock") == deadline
        assert tool("undo", cell, "--archive", url, "--before", moment)["kept"] == 301
        last = archiver.wait_for(cell)
        archiver.stop()
        assert {path.stat().st_mode & 0o777 for path in url.rglob("*")} == {0o600, 0o700}
        assert tool("verify", f"file://{url}")["histories"][0]["instance"] == last

        tool("restore", url, "--until", "2099-01-01", "--data", tmp_path / "new", code=1)
        assert "it reaches from the beginning to '20" in tool.err and not (tmp_path / "new").exists()
        cell.kill()
        assert restore(tool, url, cell, "--until", moment)["keys"] == 301
        cell.start(1)
        client = cell.client(cell.wait_ready())
        assert client.mget(*DATA, "later") == [*DATA.values(), None] and client.pexpiretime("lock") == deadline


@pytest.fixture(scope="module")
def recorded(tmp_path_factory):
    """Return an archive with several bases, in which the key `n` counts the objects of the log."""
    folder = tmp_path_factory.mktemp("recorded")
    with Cell(folder / "cell", 1) as cell, Archiver(cell, folder / "archive") as archiver:
        for number in range(1, 6):
            cell.client(1).set("n", number)
            archiver.wait_for(cell)
            if number == 2:  # the first snapshot follows the empty base at once
                cell.client(1).save()
                wait_until(lambda: len(objects_in(folder / "archive", "note")) == 2, "the second base")
    return folder / "archive"


def flip(path, at):
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)


@pytest.mark.long
@pytest.mark.parametrize(
    ("folder", "spoil", "what", "is_needed"),
    [
        ("log", lambda path: flip(path, -1), "is damaged", True),
        ("log", lambda path: flip(path, 30), "has a damaged header", True),
        ("log", lambda path: path.write_bytes(path.read_bytes()[:-1]), "is cut short", True),
        ("log", lambda path: path.unlink(), "is missing", True),
        ("log", lambda path: shutil.copy(min(path.parent.iterdir()), path), "is foreign", True),
        ("log", lambda path: path.write_text("a letter" * 20), "is no object of an archive", True),
        ("base", lambda path: flip(path, -40), "is damaged", False),
        ("base", lambda path: path.unlink(), "no such object", False),
        ("note", lambda path: flip(path, -1), "is damaged", False),
    ],
)
def test_a_spoiled_object_is_named(recorded, tmp_path, tool, folder, spoil, what, is_needed):
    url = shutil.copytree(recorded, tmp_path / "archive")
    assert not tool("verify", url)["damages"]
    path = objects_in(url, folder)[-2 if folder == "log" else -1]
    spoil(path)
    tool("verify", url, code=1)
    assert f"{folder}/{path.name}" in tool.err and what in tool.err
    said = tool("restore", url, "--data", tmp_path / "new", code=int(is_needed))
    assert f"{folder}/{path.name}" in tool.err
    assert is_needed or said["keys"] == 1 and value_at(url, b"n") == b"5"


@pytest.mark.long
def test_a_gap_starts_a_base_and_is_named(tmp_path, tool):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1, limits=SMALL | {"undo_s": 0}) as cell:
        with Archiver(cell, url) as archiver:
            archiver.wait_for(cell)
            cell.client(1).set("k", "first")
            first = archiver.wait_for(cell)
        cell.client(1).set("k", "missed")
        missed = now()
        compact(cell)
        with Archiver(cell, url) as archiver:
            cell.client(1).set("k", "last")
            archiver.wait_for(cell)
            assert archiver.metric("gaps_total") == 1
    assert (value_at(url, b"k", Moment(first)), value_at(url, b"k")) == (b"first", b"last")
    assert "the archiver has missed" in tool("verify", url)["remarks"][0]
    tool("restore", url, "--until", missed, "--data", tmp_path / "new", code=1)
    assert "the next moment that it has is" in tool.err
    tool("deletions", url, code=1)
    assert f"the archive lacks the instances {first + 1} to" in tool.err
    (lost := objects_in(url, "log")[0]).unlink()  # the gap after it is no excuse
    tool("verify", url, code=1)
    assert f"log/{lost.name} is missing" in tool.err


@pytest.mark.long
def test_after_a_damaged_last_object_a_base_follows(tmp_path):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell:
        for value in "first", "last":
            with Archiver(cell, url) as archiver:
                cell.client(1).set("k", value)
                archiver.wait_for(cell)
                cell.client(1).set("other", value)
                archiver.wait_for(cell)
            assert value_at(url, b"k") == value.encode()
            flip(objects_in(url, "log")[-1], -1)


@pytest.mark.long
def test_a_restore_begins_a_history_and_a_twin_is_refused(tmp_path, tool):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell, Archiver(cell, url) as archiver:
        cell.client(1).set("k", "old")
        moment = now()
        cell.client(1).set("k", "mistake")
        both = now()
        cell.client(1).set("other", "1")
        archiver.wait_for(cell)
        cell.kill()
        restore(tool, url, cell, "--until", moment)
        twin = shutil.copytree(cell.data(1), tmp_path / "twin")
        cell.start(1)
        cell.client(cell.wait_ready()).set("k", "new")
        wait_until(lambda: value_at(url, b"k") == b"new", "the new history")
        tool("restore", url, "--until", both, "--data", tmp_path / "new", code=1)
        earlier = tool.err.splitlines()[1].split()[0]
        assert "several histories" in tool.err and value_at(earlier, b"k") == b"mistake"
        archiver.stop()

        cell.kill()
        shutil.rmtree(cell.data(1))
        twin.rename(cell.data(1))
        cell.start(1)
        for number in range(20):
            cell.client(cell.wait_ready()).set("k", number)
        with Archiver(cell, url) as archiver:
            assert archiver.process.wait(30) == 1 and "has another history" in archiver.log.read_text()
    assert value_at(url, b"k") == b"new"


@pytest.mark.long
def test_retention_keeps_a_base_before_its_window_and_what_it_does_not_know(tmp_path, tool):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell, Archiver(cell, url, "--keep", "3s", "--base-every", 1) as archiver:
        archiver.wait_for(cell)
        first = objects_in(url, "log")[0]
        (stranger := first.with_name("0" * 20)).write_text("not ours")
        (readme := first.with_name("README")).write_text("not ours")

        def has_expired():
            cell.client(1).incr("n")
            cell.client(1).save()
            archiver.wait_for(cell)
            return not first.exists() and not objects_in(url, "note")[0].name.endswith("000")

        wait_until(has_expired, "the removal")
        archiver.wait_for(cell)
        archiver.stop()
        assert stranger.exists() and readme.exists() and value_at(url, b"n") == cell.client(1).get("n")
        stranger.unlink()
        assert "README is no part of it" in str(tool("verify", url)["remarks"])
        assert tool("restore", url, "--until", "3s", "--data", tmp_path / "new")["keys"] == 1


def hand_over_in(url, cell_id):
    """Return a time at which a cell had loaded its slots, and had not taken them yet."""
    history = chosen(histories_at(str(url))[cell_id])
    state, was_ready = history.state_at(Moment(history.oldest.instance)), False
    while state.advance_to(Moment(state.instance + 1)):
        if was_ready and state.replica.cluster_state().phase != PHASE_READY and _map_in(state):
            return state.time_ms - 1
        was_ready = state.replica.cluster_state().phase == PHASE_READY
    raise AssertionError("it has taken no slots")


@pytest.mark.long
def test_a_cluster_is_restored_to_a_time_within_a_move(tmp_path, tool):
    url, data = tmp_path / "archive", {f"key:{n}": b"%d" % n for n in range(3000)}
    with clusters.cells(tmp_path, 2) as (one, two), Archiver(one, url) as archiver:
        one.client(1).mset(data)
        clusters.tool("add", one, two, "--yes")
        with clusters.client(one) as client:
            for key in clusters.key_in({0}), clusters.key_in({16383}):
                client.set(key, "later")
        archiver.wait_for(one), archiver.wait_for(two)
        archiver.stop()
        until = time_text(hand_over_in(url, 4712))
        one.kill(), two.kill()
        tool("restore", url, "--data", tmp_path / "new", code=1)
        assert "several cells" in tool.err
        tool("deletions", url, "--since", 2, code=1)
        assert "each cell counts its own instances" in tool.err
        shutil.rmtree(one.data(1))
        tool("restore", url, "--config", one.config, "--name", "r1", "--until", until, code=1)
        assert "had given the slots 8192-16383 to cell c2" in tool.err
        safe = tool.err.split("--until '")[1].split("'")[0]
        for cell in one, two:
            assert restore(tool, url, cell, "--until", safe)["needs_repair"]
            cell.start(1)
            cell.master()
        tool.text("cluster", "repair", one, two)
        with clusters.client(two) as client:
            assert client.mget_nonatomic(*data) == [*data.values()]


@pytest.mark.long
def test_a_learner_at_another_site_takes_over(tmp_path, tool):
    with Cell(tmp_path) as cell:
        [standby] = cell.join()
        cell.client(cell.master()).mset(DATA)
        cell.wait_equal()
        cell.kill(1, 2, 3)
        assert cell.stop(standby) == 0
        tool.text("recover", cell.data(standby), "--yes")
        cell.start(standby)
        client = cell.client(cell.master())
        assert client.mget(*DATA) == [*DATA.values()] and client.set("after", "1")
        members = tool("member", "remove", f"{HOST}:{cell.ports[standby]}", "r1", "r2", "r3")["members"]
        assert [(one["name"], one["standing"]) for one in members] == [("r4", "voter")]


@pytest.mark.long
def test_a_mount_that_goes_and_comes_back_leaves_no_hole(tmp_path, tool):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell, Archiver(cell, url) as archiver:
        archiver.wait_for(cell)
        for gaps, (aside, back) in enumerate([("mounted", None), ("local", "mounted")], 1):
            archiver.process.send_signal(signal.SIGSTOP)
            url.rename(tmp_path / aside)
            if back:
                (tmp_path / back).rename(url)
            cell.client(1).incr("n")
            archiver.process.send_signal(signal.SIGCONT)
            archiver.wait_for(cell)
            assert archiver.metric("gaps_total") == gaps and value_at(url, b"n") == b"%d" % gaps
        assert not tool("verify", url)["damages"]


@pytest.mark.long
def test_a_range_up_to_now_needs_an_archive_that_is_up_to_date(tmp_path, tool, monkeypatch):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell:
        client = cell.client(1)
        with Archiver(cell, url) as archiver:
            client.mset({"archived": 1, "missed": 1})
            client.delete("archived")
            last = archiver.wait_for(cell)
        client.delete("missed")
        assert "the archive ends at 20" in tool.text("deletions", url)
        with monkeypatch.context() as patch:
            patch.setattr("fastpaxos_live.ops.archive.reading.CATCH_UP_S", 0.3)
            tool("undo", cell, "--archive", url, "--deleted", f"{last}..", code=1)
        assert f"lacks the instances {last + 1} to" in tool.err and not client.dbsize()
        with Archiver(cell, url) as archiver:
            archiver.wait_for(cell)
            client.set("latest", 1), client.delete("latest")
            assert tool("undo", cell, "--archive", url, "--deleted", f"{last}..")["restored"] == 3


@pytest.mark.long
def test_a_latest_history_without_a_base_is_not_passed_over(recorded, tmp_path, tool):
    url = shutil.copytree(recorded, tmp_path / "archive")
    [earlier] = url.glob("*/*")
    shutil.copytree(earlier / "log", (later := earlier.with_name("f" * 16)) / "log")
    tool("restore", url, "--data", tmp_path / "new", code=1)
    assert f"has lost its base or its note: {later}" in tool.err and str(earlier) in tool.err
    assert tool("restore", earlier, "--data", tmp_path / "new")["history"] == str(earlier)


def test_a_small_number_to_keep_needs_a_unit(tmp_path, tool):
    tool.text("archive", f"{HOST}:{free_ports(1)[0]}", tmp_path, "--keep", 14, code=2)
    assert "14 would be seconds: add a unit, as in 14d" in tool.err


@pytest.mark.parametrize("url", ["s3:/bucket/shop", "s3:bucket", "backup1:/srv/archive", "db1:7001"])
def test_a_mistyped_url_is_no_directory(url):
    with pytest.raises(InputError, match="expected a URL with two slashes"):
        open_store(url)
    assert open_store(f"./{url}").url == url


def test_a_line_break_in_a_key_is_named(monkeypatch):
    pytest.importorskip("obstore")
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"https://{HOST}:{free_ports(1)[0]}")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "a-secret")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "a-key\r")
    with pytest.raises(InputError, match=r"^AWS_ACCESS_KEY_ID has a line break"):
        open_store("s3://bucket/shop")


@pytest.mark.long
@pytest.mark.parametrize("is_full_at_start", [False, True])
def test_retention_frees_a_full_store(tmp_path, monkeypatch, is_full_at_start):
    store, stop = open_store(str(url := tmp_path / "archive")), Event()
    with Cell(tmp_path / "cell", 1) as cell, ThreadPoolExecutor(1) as pool:
        with Archiver(cell, url) as archiver:
            archiver.wait_for(cell)
            cell.client(1).save()
            wait_until(lambda: len(objects_in(url, "note")) == 2, "the second base")
        cell.client(1).set("k", "waits")
        create, oldest, created = store.create, objects_in(url, "note")[0], []

        def create_if_freed(name, data):
            if oldest.exists() and (is_full_at_start or not name.startswith("probe")):
                raise StoreFailed("No space left on device")
            created.append(name)
            return create(name, data)

        monkeypatch.setattr(store, "create", create_if_freed)
        if is_full_at_start:
            with pytest.raises(StoreFailed):  # without --keep, nothing could free it
                Service(cell.addresses(), store, archiving.Options())
        pool.submit(Service(cell.addresses(), store, archiving.Options(1)).run, stop)
        try:
            wait_until(lambda: not oldest.exists() and value_at(url, b"k") == b"waits", "the entry")
        finally:
            stop.set()
    assert [name.startswith("probe") for name in created] == [True] * 2 + [False] * (len(created) - 2)


@pytest.mark.long
def test_what_retention_removes_beside_verify_is_no_damage(recorded, tmp_path, tool, monkeypatch):
    url, check_log = shutil.copytree(recorded, tmp_path / "archive"), verifying._Check._check_log

    def after_a_removal(check, names):
        expire(check._generation, time.time_ns() // 1_000_000, lambda: None)
        check_log(check, names)

    monkeypatch.setattr(verifying._Check, "_check_log", after_a_removal)
    assert tool("verify", url)["histories"][0]["bases"] == 1


def lose_writes(cell, archiver, url):
    """Let a single replica lose archived writes, as in a crash, and wait for its new history."""
    archiver.wait_for(cell)
    shutil.copytree(cell.data(1), synced := url.with_name("synced"))
    for _ in range(20):
        cell.client(1).set("k", "lost")
    archiver.wait_for(cell)
    cell.kill()
    shutil.rmtree(cell.data(1))
    synced.rename(cell.data(1))
    cell.start(1)
    cell.client(cell.wait_ready()).set("k", "new")
    wait_until(lambda: value_at(url, b"k") == b"new", "the new history")


@pytest.mark.long
def test_a_single_replica_that_has_lost_writes_begins_a_history(tmp_path, tool):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1, fsync="never") as cell:
        with Archiver(cell, url) as archiver:
            lose_writes(cell, archiver, url)
            assert archiver.metric("gaps_total") == 1
        with Archiver(cell, url) as archiver:
            cell.client(1).set("k", "last")
            archiver.wait_for(cell)
    assert sorted(value_at(one["url"], b"k") for one in tool("verify", url)["histories"]) == [b"last", b"lost"]


@pytest.mark.long
def test_a_history_after_lost_writes_is_that_of_the_running_cell(tmp_path, tool, monkeypatch):
    url = tmp_path / "archive"
    monkeypatch.setattr("fastpaxos_live.ops.archive.reading.CATCH_UP_S", 0.3)
    with Cell(tmp_path / "cell", 1, fsync="never") as cell:
        with Archiver(cell, url) as archiver:
            lose_writes(cell, archiver, url)
        [histories] = histories_at(str(url)).values()
        earlier, present = (one.url for one in histories)
        cell.client(1).delete("k")
        tool("undo", cell, "--archive", present, "--deleted", "1..", code=1)
        assert "lacks the instances" in tool.err and "so this ends at" not in tool.err
        tool("undo", cell, "--archive", earlier, "--deleted", "1..", "--match", "k", code=1)
        assert "so this ends at" in tool.err
        tool("deletions", cell, "--archive", url)
        assert f"an earlier history is not searched: {earlier}" in tool.err
    restored = f"{earlier[:-16]}{int(earlier[-16:], 16) + (1 << RANDOM_BITS):016x}"
    shutil.copytree(f"{earlier}/log", f"{restored}/log")
    tool("restore", url, "--data", tmp_path / "new", code=1)
    assert f"has lost its base or its note: {restored}" in tool.err


@pytest.mark.long
def test_a_damaged_mark_of_the_end_is_damage(recorded, tmp_path, tool):
    url = shutil.copytree(recorded, tmp_path / "archive")
    [history] = url.glob("*/*")
    (history / "end").mkdir(exist_ok=True)
    (history / (name := f"end/{1:020}.{1:020}")).write_bytes(b"FPLA")
    tool("verify", url, code=1)
    assert f"{name} is cut short" in tool.err


def test_the_first_restore_names_the_options_for_the_others(tmp_path, tool):
    with Cell(tmp_path / "old", 1) as cell:
        tool("backup", cell.addresses(), tmp_path / "backup.fpl")
        cell_id = str(cell.info(1)["cell_id"])
    called("init", "--out", tmp_path / "new", "--id", cell_id, "--data", tmp_path / "data", "a=a", "b=b", "c=c")
    said = called("restore", tmp_path / "backup.fpl", "--config", tmp_path / "new/cell.toml", "--name", "a")
    assert re.search(r"This is generation (\d+)\..* --generation \1\.", said)
