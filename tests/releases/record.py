"""Record what a release stores, in `data/NAME`. Run it once for each release, with a built checkout of it:

    PYTHONPATH=RELEASE/src .venv/bin/python tests/releases/record.py NAME

First add a cell with what its level has brought. `manual.py` records what the release's manual shows.
"""  # noqa: D400

import json
import shutil
import sys
import tarfile
import tempfile
import threading
import time
from pathlib import Path

import full_archive
import full_cell
import full_cluster
import full_history
import full_large
import full_pieces
import full_witness
from interface import program

from fastpaxos_live.client import Client
from fastpaxos_live.embed import Fenced, Log
from fastpaxos_live.testing import Cell, free_ports

LIMITS = {"segment_bytes": 1 << 16}  # the smallest, so that a short log has several files
DEADLINE_MS = 7_000_000_000_000  # in 2191


def write(client, round):
    """Use each kind of write, with keys and values of all bytes."""
    for i in range(40):
        client.set(f"key:{round}:{i}", f"value {i} " * (20 * i % 300))
    client.set(bytes(range(256)), bytes(range(255, -1, -1)) * (round + 1))
    client.set("", "")
    client.set(f"due:{round}", "never", pxat=DEADLINE_MS + round)
    client.mset({f"many:{i}": i + round for i in range(5)})
    client.incrby("counter", 7)
    client.append("text", f"round {round};")
    client.delete(f"key:{round}:3", f"key:{round - 1}:4")
    client.pexpireat(f"key:{round}:5", DEADLINE_MS)
    client.persist(f"key:{round - 1}:5")
    client.setbit("bits", 70_000 + round, 1)
    client.setrange("range", 10 * round, "range")
    client.incrbyfloat("float", 0.1)
    client.copy("text", f"text:{round}", destination_db=3)
    client.rename(f"key:{round}:6", f"renamed:{round}")
    client.move(f"key:{round}:7", 15)
    client.pipeline().incr("counter").bitop("NOT", "not", "range").execute()


def contents(cell):
    """Return all keys with their values and deadlines, as the release shows them."""
    found = {}
    for database in range(16):
        with cell.client(cell.master(), db=database) as client:
            keys = client.keys()
            assert len(keys) == client.dbsize()
            if keys:
                found[database] = {key.hex(): [client.get(key).hex(), client.pexpiretime(key)] for key in sorted(keys)}
    return found


def store_cell(directory, replicas, killed):
    with Cell(directory, replicas, limits=LIMITS) as cell:
        for round in range(3):
            with cell.client(cell.master()) as client:
                write(client, round)
            if round < 2:
                with Client(f"127.0.0.1:{cell.ports[1]}") as client:  # it opens a session
                    client.incr("counter")
                cell.wait_equal()
                for i in cell.ids:
                    with cell.client(i) as client:
                        client.save()
        found = contents(cell)
        cell.wait_equal()
        if not killed:
            program("backup", f"127.0.0.1:{cell.ports[1]}", directory.with_suffix(".backup"))
        for i in () if killed else cell.ids:
            assert cell.stop(i) == 0
    for path in (cell.config, *map(cell.log, cell.ids)):  # they have paths of the machine
        path.unlink()
    directory.with_suffix(".json").write_text(json.dumps(found))


def store_full_cell(directory):
    """Store all types in snapshots and in the log after them, and changes of members in both."""
    sessions = []

    def write_round(round):
        with cell.client(cell.master(), protocol=2) as client:
            full_cell.write(ask := full_cell.asker(client), round)
            sessions.append(ask("FPL.SESSION", "OPEN").decode())
            ask("FPL.SESSION", sessions[-1], 7, "INCR", "in sessions")
        cell.wait_equal()

    with full_cell.fixed_ports(), full_cell.FullCell(directory, restarts=True) as cell:
        write_round(0)
        cell.join(2)
        cell.member("promote", "r4", "r5")
        cell.member("remove", "r2", "r3")
        cell.wait_end(2), cell.wait_end(3)
        write_round(1)
        for i in cell.running():
            with cell.client(i) as client:
                client.save()
        cell.join()  # r2 again
        cell.member("replace", "r5", "r2")
        cell.wait_end(5)
        cell.join()  # it stays a learner
        write_round(2)
        found = {
            "contents": full_cell.contents(cell, cell.master()), "members": full_cell.members(cell),
            "replicas": cell.running(), "sessions": sessions, "time": int(time.time()),
        }  # fmt: skip
        program("backup", f"127.0.0.1:{cell.ports[1]}", directory.with_suffix(".backup"))
        exported = program("export", directory.with_suffix(".backup"))
        assert cell.stop(7) == 0  # the others are killed
    for path in {*map(cell.config_of, cell.ids), *map(cell.log, cell.ids)}:
        path.unlink()
    directory.with_suffix(".json").write_text(json.dumps(found))
    directory.with_suffix(".export").write_text(exported)


def store_cluster(directory):
    """Store evictions, expiring fields and a move of a slot in snapshots, and again in the logs after them."""
    cells = full_cluster.cells(directory, full_cell.PORTS.start)
    with full_cell.fixed_ports(), cells[0], cells[1]:
        program("cluster", "add", *(cell.addresses() for cell in cells))
        for round, (owner, tag) in enumerate(full_cluster.TAGS):
            with cells[owner].client(1, protocol=2) as client:
                slot = full_cluster.write(client, tag)
            if round < 2:
                program("cluster", "move", cells[1 - owner].addresses(), slot)
            if round == 0:
                program("cluster", "call", cells[0].addresses(), "SAVE")
        found = [full_cluster.described(cell) | {"contents": full_cell.contents(cell, 1, 1)} for cell in cells]
        program("backup", cells[0].addresses(), directory.with_suffix(".backup"))
        exported = program("export", directory.with_suffix(".backup"))
        assert cells[0].stop(1) == 0  # the other one is killed
    for cell in cells:
        cell.config.unlink()
        cell.log(1).unlink()
    directory.with_suffix(".json").write_text(json.dumps(found))
    directory.with_suffix(".export").write_text(exported)


def store_history(directory, backup, scratch):
    """Store a restored cell with settings of its own, a clock offset, and a deletion that can be undone."""
    cell = full_history.cell(directory, full_history.clock_variables(scratch, 0))
    program("restore", backup, "--config", cell.config, "--name", "r1")
    with cell:
        with cell.client(1, single_connection_client=True) as client:
            full_history.write(client, scratch)
        found = full_history.described(cell) | {"time": int(time.time()) + full_history.STEP_S}
        program("backup", cell.addresses(), directory.with_suffix(".backup"))
    assert any(cell.data(1).glob("undo.*"))
    cell.config.unlink()
    cell.log(1).unlink()
    directory.with_suffix(".json").write_text(json.dumps(found))


def store_archived(directory):
    """Store a cell, and an archive with two histories: that of the cell, and that of one which was restored from it."""
    url, found = directory.with_suffix(".archive"), {}
    with full_archive.cell(directory) as first, full_archive.archived(first, url):
        with first.client(1) as client:
            full_archive.write(client)
        found["first"] = full_archive.described(first)
    second = full_archive.cell(directory.with_name("unarchived"))
    program("restore", url, "--config", second.config, "--name", "r1")
    with second, full_archive.archived(second, url):
        with second.client(1) as client:
            client.rpush("orders", "after the restore")
        found["second"] = full_archive.described(second)
    for cell in first, second:
        cell.config.unlink()
        cell.log(1).unlink()
    directory.with_suffix(".json").write_text(json.dumps(found | {"time": int(time.time())}))


def store_pieces(directory):
    """Store pieces and templates in snapshots and in the logs after them, with an epoch that began after a pause."""
    with full_pieces.cell(directory) as cell:
        for round in range(3):
            with cell.client(cell.master(), protocol=2) as client:
                full_pieces.write(full_cell.asker(client), round)
            cell.wait_equal()
            for i in cell.ids if round == 0 else ():
                with cell.client(i) as client:
                    client.save()
            if round == 1:
                cell.kill()
                cell.start()
                cell.wait_ready()
        found = full_cell.contents(cell, cell.master(), 1)
        program("backup", cell.addresses(), directory.with_suffix(".backup"))
    for path in (cell.config, *map(cell.log, cell.ids)):
        path.unlink()
    directory.with_suffix(".json").write_text(json.dumps(found))


def store_large(directory):
    """Store large values in a snapshot and in the log after it, in an archive, and in a backup."""
    with full_large.cell(directory) as cell:
        with full_archive.archived(cell, directory.with_suffix(".archive")), cell.client(1) as client:
            full_large.write(client)
        found = full_large.described(cell)
        cell.kill()
        shutil.copytree(cell.data(1), killed := directory.with_name("killed"))  # a backup takes another snapshot
        cell.start()
        cell.wait_ready()
        program("backup", cell.addresses(), directory.with_suffix(".backup"))
    shutil.rmtree(cell.data(1))
    killed.rename(cell.data(1))
    cell.config.unlink()
    cell.log(1).unlink()
    directory.with_suffix(".json").write_text(json.dumps(found))


def store_witnessed(directory):
    """Store a cell with a witness, whose one full replica lacks the last round, and its archive and backup."""
    sessions = []
    with full_witness.cell(directory) as cell:
        with full_archive.archived(cell, directory.with_suffix(".archive")):
            for round in range(3):
                with cell.client(master := cell.master(), protocol=2, single_connection_client=True) as client:
                    sessions.append(full_witness.write(client, round))
                cell.wait_equal()
                for i in cell.ids if round == 0 else ():
                    with cell.client(i) as client:
                        client.save()
                if round == 0:  # the next epoch names the last message
                    cell.kill(master)
                    cell.master()
                    cell.start(master)
                    cell.wait_ready()
                elif round == 1:
                    cell.kill(lagging := 3 - master)
        found = {"contents": full_cell.contents(cell, master, 1), "sessions": sessions, "lagging": lagging}
        program("backup", f"127.0.0.1:{cell.ports[master]}", directory.with_suffix(".backup"))
    for path in (cell.config, *map(cell.log, cell.ids)):
        path.unlink()
    directory.with_suffix(".json").write_text(json.dumps(found | {"time": int(time.time())}))


def store_bundles(directory):
    """Store values that share entries, some with an epoch and one that is fenced, around a snapshot."""
    values, taken = [], []

    def apply(instance, value):
        values.append([instance, value.decode()])
        if len(values) == 150:
            taken.append(log.snapshot().taken(json.dumps(values).encode()))

    log = Log({"a": f"127.0.0.1:{free_ports(1)[0]}"}, "a", directory, apply, on_snapshot=print, cell=77, new=True)
    thread = threading.Thread(target=log.run)
    thread.start()
    log.barrier().result(60)
    for round in range(3):
        epoch = log.status().epoch
        futures = [log.execute(f"{round}.{i}".encode(), epoch=epoch if i % 10 == 0 else None) for i in range(100)]
        assert isinstance(log.execute(b"fenced", epoch=epoch + 1).exception(60), Fenced)
        for future in (*futures, *taken):
            future.result(60)
    log.stop()
    thread.join()
    assert len(values) == 300
    directory.with_suffix(".json").write_text(json.dumps(values))


def store_embedded(directory):
    """Store the values 0 to 29, with snapshots of their list after 9 and 19."""
    values, taken = [], []

    def apply(instance, value):
        values.append(value.decode())
        if len(values) in (10, 20):
            taken.append(log.snapshot().taken(json.dumps(values).encode()))

    log = Log({"a": f"127.0.0.1:{free_ports(1)[0]}"}, "a", directory, apply, on_snapshot=print, cell=77, new=True)
    thread = threading.Thread(target=log.run)
    thread.start()
    for i in range(30):
        log.submit(str(i).encode()).result(60)
        for future in taken:
            future.result(60)
    log.stop()
    thread.join()


def anonymous(member):
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


def pack(directory, out):
    with tarfile.open(out / f"{directory.name}.tar.xz", "w:xz") as archive:
        for path in sorted(directory.iterdir()):
            archive.add(path, path.name, filter=anonymous)


def main(name):
    out = Path(__file__).parent / "data" / name
    out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        stored, large = Path(temporary) / "stored", Path(temporary) / "large"
        store_cell(stored / "one", 1, killed=False)
        store_cell(stored / "three", 3, killed=True)
        store_embedded(stored / "embedded")
        store_full_cell(stored / "full")
        store_cluster(stored / "cluster")
        store_history(stored / "history", stored / "one.backup", Path(temporary))
        store_archived(stored / "archived")
        store_pieces(stored / "pieces")
        store_witnessed(stored / "witnessed")
        store_bundles(stored / "bundles")
        pack(stored, out)
        store_large(large / "large")  # apart, so that only its test has to unpack it
        pack(large, out)


if __name__ == "__main__":
    main(*sys.argv[1:])
