"""Data that a release stored opens, whole."""

import json
import threading
import time
from base64 import b64decode
from hashlib import sha1

import pytest
import redis
from tests.cell.test_rebuild import edit_meta
from tests.releases import full_archive, full_cell, full_cluster, full_history, full_large, full_pieces, full_witness
from tests.releases.interface import called
from tests.releases.recorded import FOLDER, RELEASED_LEVELS, RELEASES, unpack

from fastpaxos_live.config.environment import with_options
from fastpaxos_live.disk.datadir import format_of
from fastpaxos_live.disk.names import JOINED
from fastpaxos_live.embed import Log
from fastpaxos_live.ops.members.join import KEPT, Join
from fastpaxos_live.server.files import kernel_boot_id
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN
from fastpaxos_live.testing import HOST, Cell, free_ports


def since(first):
    """Return a mark that runs a test with this release and each later one."""
    return pytest.mark.parametrize("release", RELEASES[RELEASES.index(FOLDER / first) :], ids=lambda path: path.name)


def test_each_recorded_release_is_listed():
    assert {path for path in FOLDER.iterdir() if path.is_dir()} == set(RELEASES)


@pytest.fixture
def stored(release, tmp_path):
    unpack(release, tmp_path)
    return tmp_path


def served(cell):
    found, master = {}, cell.master()
    for database in range(16):
        with cell.client(master, db=database) as client:
            if keys := client.keys():
                found[str(database)] = {key.hex(): [client.get(key).hex(), client.pexpiretime(key)] for key in keys}
    return found


def listed(lines):
    """Return the same as `served`, from the output of `export` or `replay --dump`."""

    def field(entry, name):
        return (entry[name].encode() if name in entry else b64decode(entry[f"{name}_base64"])).hex()

    found = {}
    for entry in map(json.loads, lines.splitlines()):
        keys = found.setdefault(str(entry.get("database", 0)), {})
        keys[field(entry, "key")] = [field(entry, "value"), entry.get("expires_ms", -1)]
    return found


@pytest.mark.long(but=2)
@since("d43b661")
@pytest.mark.parametrize(("name", "replicas"), [("one", 1), ("three", 3)], ids=["stopped", "killed"])
def test_a_cell_serves_all_keys_and_goes_on(stored, name, replicas):
    expected = json.loads((stored / f"{name}.json").read_text())
    assert len(expected["0"]) > 100
    with Cell(stored / name, replicas, secret=(stored / name / "secret").exists()) as cell:
        assert served(cell) == expected and cell.info(cell.master())["level"] == LEVEL_MIN
        with cell.client(1) as client:
            client.set("new", "1")
            client.save()
        cell.restart()
        cell.wait_ready()
        expected["0"][b"new".hex()] = [b"1".hex(), -1]
        assert served(cell) == expected
    assert list((stored / name).glob("r*/lost.*")) == []
    called("verify", stored / name / "r1")  # across the rise


@since("d43b661")
def test_the_tools_read_a_directory(stored):
    called("verify", stored / "one/r1")
    assert listed(called("replay", stored / "one/r1", "--dump")) == json.loads((stored / "one.json").read_text())


@since("11d03f4")
def test_a_backup_is_exported_and_restored(stored):
    expected = json.loads((stored / "one.json").read_text())
    assert listed(called("export", stored / "one.backup")) == expected
    called("restore", stored / "one.backup", "--data", stored / "restored", "--replicas", 1)
    assert listed(called("replay", stored / "restored/r1", "--dump")) == expected


@pytest.fixture
def full(stored):
    """Return what the release said of its full cell."""
    return json.loads((stored / "full.json").read_text())


@pytest.fixture
def back_then(stored, full):
    """Return variables for each replica that set its clock to when the cell was stored: sessions last ten minutes."""
    return dict.fromkeys(full["replicas"], full_history.clock_variables(stored, full["time"] + 30 - int(time.time())))


def assert_whole(cell, full):
    """Check keys, functions, users, scripts and sessions, and that each of them works."""
    master = cell.master()
    assert full_cell.contents(cell, master) == full["contents"]
    assert len(full["sessions"]) == 3
    for round, session in enumerate(full["sessions"]):
        with cell.client(master, protocol=2) as client:  # as the session's request was
            digest = sha1(full_cell.SCRIPT.format(round=round).encode()).hexdigest()
            assert client.evalsha(digest, 1, "hash:large:2") == full_cell.SIZES["large"] + round
            assert client.fcall(f"add{round}", 0, 10) == 10 + round
            assert client.execute_command("FPL.SESSION", session, 7, "INCR", "in sessions") == round + 1
        with cell.client(master, username=f"user{round}", password=f"password{round}") as client:
            assert client.hget("hash:packed:0", "field 3") == b"9"
            with pytest.raises(redis.exceptions.NoPermissionError):
                client.get("string:0")


@pytest.mark.long
@since("bb7e9002")
def test_a_cell_with_all_types_and_changed_members_opens_whole(stored, full, back_then):
    assert [(name, standing) for name, _, standing, *_ in full["members"]] == [
        ("r1", "voter"), ("r2", "voter"), ("r4", "voter"), ("r7", "learner")]
    cell = full_cell.FullCell(stored / "full", env=back_then).resume_with(full["replicas"])
    with full_cell.fixed_ports(), cell:
        assert cell.running() == full["replicas"]
        assert full_cell.members(cell) == full["members"]
        assert_whole(cell, full)
        cell.start(3)
        assert cell.wait_end(3) == 65  # it was removed
        cell.wait_equal()
    assert list((stored / "full").glob("r*/lost.*")) == []


@since("bb7e9002")
def test_a_replica_that_has_joined_starts_while_its_cell_is_down(stored):
    data = stored / "full/r7"
    environ = with_options({"data": data, "secret": stored / "full/secret"}, {})
    cell, _ = Join(f"{HOST}:{free_ports(1)[0]}", "r7", None, None, environ).settings()
    assert {replica.name for replica in cell.replicas} == {"r1", "r2", "r4", "r7"}
    assert json.loads((data / JOINED).read_text()).keys() == {"replica", *KEPT, "checksum"}, "a rollback needs that"


@since("bb7e9002")
def test_a_backup_with_all_types_is_exported_and_restored(stored, full, back_then):
    expected = sorted((stored / "full.export").read_text().splitlines())
    assert sorted(called("export", stored / "full.backup").splitlines()) == expected
    cell = Cell(stored / "restored", 1, env=back_then)
    called("restore", stored / "full.backup", "--config", cell.config, "--name", "r1")
    with cell:
        assert_whole(cell, full)


@since("bb7e9002")
def test_the_tools_read_directories_with_all_types(stored):
    expected = sorted((stored / "full.export").read_text().splitlines())
    for name in ("r1", "r7"):  # one was killed, the other stopped
        called("verify", stored / "full" / name)
        assert sorted(called("replay", stored / "full" / name, "--dump").splitlines()) == expected


def as_raised(fields):
    """Leave out the nameless consumer that logs below level 5 showed for released entries. These stay pending."""
    if "consumers" in fields:
        fields["consumers"] = [consumer for consumer in fields["consumers"] if consumer["name"]]
    return fields


@pytest.mark.long(but=1)
@since("d5a4933f")
@pytest.mark.parametrize("source", ["directories", "backup"])
def test_a_cluster_with_evictions_and_expiring_fields_opens_whole_and_goes_on(stored, release, source, capsys):
    def exported(what):
        return sorted(called("export", what).splitlines())

    keys = sorted((stored / "cluster.export").read_text().splitlines())
    cells = full_cluster.cells(stored / ("cluster" if source == "directories" else "restored"), full_cell.PORTS.start)
    first, second = (cell.addresses() for cell in cells)
    if source == "backup":
        assert exported(stored / "cluster.backup") == keys
        for number, cell in enumerate(cells, 1):
            called("restore", stored / f"cluster.backup/c{number}.fpl", "--config", cell.config, "--name", "r1")
    with full_cell.fixed_ports(), cells[0], cells[1]:
        if source == "backup":
            called("cluster", "repair", first, second)
        found = [full_cluster.described(cell) | {"contents": full_cell.contents(cell, 1, 1)} for cell in cells]
        assert found == json.loads((stored / "cluster.json").read_text(), object_hook=as_raised)
        assert all(one["fields"] and one["settings"] == full_cluster.SETTINGS for one in found)
        called("cluster", "move", first, "0-16383")  # before the upgrade is finished
        if release.name != RELEASED_LEVELS.get(LEVEL_MAX):  # slots move only between cells of the same level
            with Cell(stored / "new", 1, settings={"name": "c3", "id": 4713}) as new:
                called("cluster", "add", first, new.addresses(), codes=(1,))
                assert "upgrade finish" in capsys.readouterr().err and "cluster_id" not in new.info(1)
            called("upgrade", "finish", first, "--ignore-readers")
            called("cluster", "move", second, "0-16383", codes=(1,))
            assert "upgrade finish" in capsys.readouterr().err
            called("upgrade", "finish", second, "--ignore-readers")
        called("cluster", "move", second, "0-16383")
        assert exported(second) == keys
    assert list(stored.glob("*/c*/r1/lost.*")) == []


@pytest.mark.long(but=1)
@since("9d05bfbe")
@pytest.mark.parametrize("source", ["directory", "backup"])
def test_a_cell_keeps_its_settings_its_clock_offset_and_its_files_for_undo(stored, source):
    expected = json.loads((stored / "history.json").read_text())
    variables = full_history.clock_variables(stored, expected.pop("time") + 30 - int(time.time()))
    assert expected["settings"] == full_history.SETTINGS and expected["offset_ms"] > 0
    cell = full_history.cell(stored / ("history" if source == "directory" else "restored"), variables)
    if source == "backup":
        called("restore", stored / "history.backup", "--config", cell.config, "--name", "r1")
        expected["settings"]["appendfsync"] = "always"  # after a restore, the file's policy applies
    with cell:
        assert full_history.described(cell) == expected
        if source == "directory":
            (deletion,) = json.loads(called("deletions", cell.addresses(), "--json"))["deletions"]
            called("undo", cell.addresses(), "--before", deletion["instance"])
            with cell.client(1, db=full_history.FLUSHED) as client:
                assert client.dbsize() == deletion["keys"] == 100
    assert list(stored.glob("*/r1/lost.*")) == []


@pytest.mark.long(but=1)
@since("619988f0")
@pytest.mark.parametrize("source", ["archive", "directory"])
def test_a_cell_keeps_its_released_entries_and_its_trial_and_its_archive_has_the_later_history(stored, source):
    found = json.loads((stored / "archived.json").read_text())
    variables = full_history.clock_variables(stored, found["time"] + 30 - int(time.time()))
    assert found["first"]["settings"] == full_archive.SETTINGS and found["first"]["consumers"] == ["first"]
    assert found["second"]["orders"] == ["before the restore", "after the restore"]
    cell = full_archive.cell(stored / ("archived" if source == "directory" else "restored"), variables)
    if source == "archive":
        assert len(json.loads(called("verify", stored / "archived.archive", "--json"))["histories"]) == 2
        called("restore", stored / "archived.archive", "--config", cell.config, "--name", "r1")
    with cell:
        assert full_archive.described(cell) == found["first" if source == "directory" else "second"]


@pytest.mark.long(but=1)
@since("8b30e404")
@pytest.mark.parametrize("source", ["directories", "backup"])
def test_a_cell_keeps_its_long_strings_and_the_shared_names_of_its_streams(stored, source):
    cell = full_pieces.cell(stored / ("pieces" if source == "directories" else "restored"))
    for i in cell.ids if source == "backup" else ():
        called("restore", stored / "pieces.backup", "--config", cell.config, "--name", f"r{i}")
    with cell:
        assert full_cell.contents(cell, cell.master(), 1) == json.loads((stored / "pieces.json").read_text())
        with cell.client(cell.master(), protocol=2) as client:
            assert client.fcall("round2", 0) == 2
            full_pieces.write(full_cell.asker(client), 3)
        cell.wait_equal()
    assert list(stored.glob("*/r*/lost.*")) == []


@pytest.mark.long
@since("6d01ac90")
@pytest.mark.parametrize("source", ["directory", "backup", "archive"])
def test_a_cell_keeps_its_large_values(release, tmp_path, source):
    unpack(release, tmp_path, "large")
    cell = full_large.cell(tmp_path / ("large" if source == "directory" else "restored"))
    if source != "directory":
        called("restore", tmp_path / f"large.{source}", "--config", cell.config, "--name", "r1")
    with cell:
        assert full_large.described(cell) == json.loads((tmp_path / "large.json").read_text())
    assert list(tmp_path.glob("*/r1/lost.*")) == []


@pytest.mark.long(but=1)
@since("396ff0b6")
@pytest.mark.parametrize("source", ["directories", "backup", "archive"])
def test_a_cell_with_a_witness_keeps_its_settled_numbers_and_its_long_transactions(stored, source):
    found = json.loads((stored / "witnessed.json").read_text())
    variables = full_history.clock_variables(stored, found["time"] + 30 - int(time.time()))
    folder = stored / ("witnessed" if source == "directories" else "restored")
    cell = full_witness.cell(folder, env=dict.fromkeys((1, 2, 3), variables), restarts=True)
    for i in () if source == "directories" else cell.ids:
        called("restore", stored / f"witnessed.{source}", "--config", cell.config, "--name", f"r{i}")
    with cell:
        assert cell.info(full_witness.WITNESS)["witness"]
        assert full_cell.contents(cell, cell.master(), 1) == found["contents"]
        with cell.client(cell.master(), protocol=2, single_connection_client=True) as client:
            assert int(client.get("many")) == 2 * full_witness.PARTS + 1
            assert all(full_witness.is_settled(client, one, 3, "INCR", "late") for one in found["sessions"])
            full_witness.write(client, 3)
        cell.wait_equal()
    assert list(stored.glob("*/r*/lost.*")) == []


@since("396ff0b6")
def test_a_witness_gives_a_full_replica_the_writes_that_it_lacks(stored):
    found = json.loads((stored / "witnessed.json").read_text())
    cell = full_witness.cell(stored / "witnessed", restarts=True)
    for i in cell.ids:  # on another boot, the killed replicas would assume a crash of the machine, and wait for all
        edit_meta(cell.data(i), boot_id=kernel_boot_id())
    try:
        cell.start(found["lagging"], full_witness.WITNESS)
        assert full_cell.contents(cell, cell.master(), 1) == found["contents"]
    finally:
        cell.kill()


@since("396ff0b6")
def test_the_bundled_values_of_an_embedded_log_keep_their_instances(stored):
    values = []
    log = Log(
        {"a": f"127.0.0.1:{free_ports(1)[0]}"}, "a", stored / "bundles",
        lambda instance, value: values.append([instance, value.decode()]),
        on_snapshot=lambda _, data: values.extend(json.load(data)), cell=77,
    )  # fmt: skip
    thread = threading.Thread(target=log.run)
    thread.start()
    try:
        last = log.submit(b"last").result(60)
    finally:
        log.stop()
        thread.join()
    assert values == [*json.loads((stored / "bundles.json").read_text()), [last, "last"]]


@since("11d03f4")
@pytest.mark.parametrize("recovers", [False, pytest.param(True, marks=pytest.mark.long)])
def test_an_embedded_log_has_all_values(stored, recovers):
    values = []
    members = {"a": f"127.0.0.1:{free_ports(1)[0]}"}
    log = Log(
        members, "a", stored / "embedded", lambda _, value: values.append(value.decode()),
        on_snapshot=lambda _, data: values.extend(json.load(data)), cell=77,
    )  # fmt: skip
    if recovers:
        assert not log.recover(yes=True)["damage"]
    thread = threading.Thread(target=log.run)
    thread.start()
    try:
        log.submit(b"30").result(60)
    finally:
        log.stop()
        thread.join()
    assert values == [str(i) for i in range(31)]
    assert json.loads((stored / "embedded/meta.json").read_text())["format"] == format_of(LEVEL_MIN)
