"""Real replicas join a cell, leave it, and miss its changes."""

import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import redis

from fastpaxos_live.cli.up import Supervisor
from fastpaxos_live.config.cell import load_config
from fastpaxos_live.host.member_changes import Request
from fastpaxos_live.ops.members.join import Join
from fastpaxos_live.ops.members.requests import Remote
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import HOST, WAIT_S, Cell, Connection, connect, free_ports, listens, request, wait_until

SERVE = [sys.executable, "-m", "fastpaxos_live", "serve"]
LEASE = {"replica_ms": 1000, "master_ms": 900}


def free_port() -> int:
    return free_ports(1, (0, 1000, 2000))[0]


def text_of(name: str, port: int) -> str:
    return f"{name} {HOST}:{port} {HOST}:{port + 1000} {HOST}:{port + 2000}"


class Joiner:
    """A replica that is started with `--join`, always with the same command line."""

    def __init__(self, folder: Path, name: str, seed: int, *options: str) -> None:
        self.name, self.port, self.data, self.log = name, free_port(), folder / name, folder / f"{name}.log"
        self.command = [*SERVE, "--join", f"{HOST}:{seed}", "--name", name, "--data", str(self.data)]
        self.command += ["--address", f"{HOST}:{self.port}", *options]
        self.start()

    def start(self) -> None:
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def wait_for(self, words: str) -> None:
        def has_said() -> bool:
            has_ended = self.process.poll() is not None
            assert words in self.log.read_text() or not has_ended, self.log.read_text()
            return words in self.log.read_text()

        wait_until(has_said, f"{words!r} from {self.name}")


@pytest.fixture
def join(tmp_path: Path) -> Iterator:
    joiners: list[Joiner] = []

    def start(name: str, seed: int, *options: str) -> Joiner:
        joiners.append(Joiner(tmp_path, name, seed, *options))
        return joiners[-1]

    yield start
    for joiner in joiners:
        joiner.kill()
        print(f"--- {joiner.name}\n{joiner.log.read_text()[-4000:]}")


def change(port: int, **fields: object) -> None:
    with closing(Remote(f"{HOST}:{port}")) as cell:
        cell.change(Request(**fields), WAIT_S)


def ask(port: int, *words: str) -> object:
    with connect(port, 5) as client:
        client.response_callbacks.clear()
        return client.execute_command(*words)


def ports_in_cluster(port: int) -> set[int]:
    lines = ask(port, "CLUSTER", "NODES").decode().splitlines()
    return {int(line.split()[1].partition("@")[0].rpartition(":")[2]) for line in lines}


def is_ready(port: int) -> bool:
    with connect(port, 5) as client:
        return bool(client.info()["ready"])


def founded(cell: Cell) -> Cell:
    wait_until(lambda: cell.info(cell.master())["level"] == LEVEL_MAX, "the highest level")
    cell.client(1).set("key", "value")
    return cell


@pytest.mark.long
def test_a_replica_that_joins_does_not_inherit_the_trust_in_clocks(tmp_path: Path, join) -> None:
    with Cell(tmp_path, 1, lease=LEASE, reads="lease") as cell:
        new = join("new", founded(cell).ports[1])
        new.wait_for("member promote")
        assert cell.info(1)["reads"] == "lease" and b"\nreads:quorum\r" in ask(new.port, "INFO")


@pytest.mark.long
def test_a_cell_of_one_moves_to_a_replica_that_joins(tmp_path: Path, join) -> None:
    with Cell(tmp_path, 1, lease=LEASE) as cell:
        new = join("new", founded(cell).ports[1])
        new.wait_for(f"run `fastpaxos-live member promote {HOST}:{cell.ports[1]} new`")
        assert ask(new.port, "GET", "key") == b"value"
        assert ports_in_cluster(new.port) == ports_in_cluster(cell.ports[1]) == {cell.ports[1], new.port}
        assert not is_ready(new.port)

        change(new.port, promote=("new",), remove=("r1",))
        assert cell.wait_end(1) == 65
        assert "r1 was removed from the cell; the members are new (id 2)" in cell.log(1).read_text().splitlines()[-1]
        assert ports_in_cluster(new.port) == {new.port}

        new.kill()
        new.start()  # the address after --join is gone
        assert wait_until(lambda: ask(new.port, "GET", "key"), "a read") == b"value"


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_replicas_that_missed_changes_get_back_or_are_told(tmp_path: Path, join, core: str) -> None:
    with Cell(tmp_path, core=core, lease=LEASE, restarts=True, limits={"segment_bytes": 1 << 16}) as cell:
        founded(cell).kill(1)
        for i in (2, 3):  # so that a joiner needs a snapshot
            for _ in range(2):
                wait_until(lambda: cell.client(2).set("large", bytes(200_000)), "a write")
                cell.client(i).save()
        fourth, fifth = (join(name, cell.ports[2], "--core", core) for name in ("r4", "r5"))
        for joiner in (fourth, fifth):
            joiner.wait_for("has caught up")
        change(cell.ports[2], promote=("r4", "r5"))
        cell.kill(3)
        change(fourth.port, remove=("r2", "r3"))
        assert cell.wait_end(2) == 65

        cell.start(1)  # it knows only r2 and r3, which are gone
        wait_until(lambda: is_ready(cell.ports[1]), "r1 to vote")
        assert ports_in_cluster(cell.ports[1]) == {cell.ports[1], fourth.port, fifth.port}
        with connect(cell.ports[1]) as client:
            client.execute_command("READWRITE")
            try:
                client.get("key")
            except redis.exceptions.MovedError as moved:
                assert moved.port in (fourth.port, fifth.port)
        for _ in range(2):  # its peers tell it; then it knows by itself
            cell.start(3)
            assert cell.wait_end(3) == 65
            assert "r3 was removed from the cell" in cell.log(3).read_text().splitlines()[-1]
            assert any(cell.data(3).glob("log.*"))

        cell.restart(1)
        wait_until(lambda: "lacks='r4,r5' removed='r2,r3'" in cell.log(1).read_text(), "the difference in the log")
        fifth.kill()
        shutil.rmtree(fifth.data)
        fifth.command[fifth.command.index("--join") + 1] += f",{HOST}:{fourth.port}"
        fifth.start()
        wait_until(lambda: is_ready(fifth.port), "r5 to be rebuilt")
        fourth.kill()
        assert wait_until(lambda: ask(fifth.port, "GET", "key"), "a read without r4") == b"value"


@pytest.mark.long
def test_a_replica_listens_where_the_log_says_and_keeps_its_id_in_an_edited_file(tmp_path: Path) -> None:
    with Cell(tmp_path, lease=LEASE, restarts=True) as cell:
        ports = {i: free_port() for i in (2, 3)}
        change(founded(cell).ports[1], move=(text_of("r2", ports[2]),))
        wait_until(lambda: is_ready(ports[2]), "r2 at its new address")
        assert not listens(cell.ports[2])
        cell.kill(3)
        change(cell.ports[1], move=(text_of("r3", ports[3]),))

        head, *tables = cell.config.read_text().split("[[replica]]")
        cell.config.write_text(f"{head}[[replica]]{tables[2]}")
        cell.start(3)
        wait_until(lambda: is_ready(ports[3]), "r3 at its new address")
        cell.kill(1)
        assert wait_until(lambda: ask(ports[3], "GET", "key"), "a read without r1") == b"value"


@pytest.mark.long
def test_a_move_to_a_port_that_is_taken_can_be_corrected(tmp_path: Path) -> None:
    taken, free = free_ports(2, (0, 1000, 2000))
    with Cell(tmp_path, 1, lease=LEASE, restarts=True) as cell, socket.create_server((HOST, taken + 2000)):
        change(founded(cell).ports[1], move=(text_of("r1", taken),))
        wait_until(lambda: f"{HOST}:{taken + 2000} is in use" in cell.log(1).read_text(), "the warning")
        wait_until(lambda: is_ready(cell.ports[1]), "r1 at its old address")
        change(cell.ports[1], move=(text_of("r1", free),))
        assert wait_until(lambda: ask(free, "GET", "key"), "a read at the new address") == b"value"


@pytest.mark.long
def test_one_file_gives_a_joiner_the_password_for_its_login_and_for_its_clients(tmp_path: Path, join) -> None:
    file, data = tmp_path / "pass$word", tmp_path / "r3"
    file.touch(0o600)
    file.write_text("sesame\n")

    def refusal(*words: object, **variables: str) -> str:
        command = [*SERVE, "--name", "r3", "--data", data, *words]
        environ = os.environ | variables
        return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, env=environ).stderr

    with Cell(tmp_path, 1, lease=LEASE, password="sesame") as cell:
        seed = f"{HOST}:{founded(cell).ports[1]}"
        assert "--password-file" in refusal("--join", seed)
        secret = (tmp_path / "secret").rename(tmp_path / "copy")  # as on another machine
        assert "add --secret-file FILE --password-file FILE" in refusal("--join", seed, FASTPAXOS_PASSWORD="sesame")
        new = join("r2", cell.ports[1], "--secret-file", str(secret), "--password-file", str(file))
        new.wait_for("has caught up")
        with connect(new.port, password="sesame") as client:
            assert client.get("key") == b"value"
        with pytest.raises(redis.AuthenticationError):
            ask(new.port, "GET", "key")

        # With the unit of systemd, only the configuration names the files.
        config = tmp_path / "etc.toml"
        config.write_text(cell.config.read_text().replace('"secret"', f'"copy"\nrequirepass_file = "{file.name}"'))
        joined, _ = Join(seed, "r3", config, f"{HOST}:{free_port()}", {"FASTPAXOS_DATA": str(data)}).settings()
        assert joined.password_file == file
        assert "start it with --join" in refusal("--config", config)


@pytest.mark.long
def test_a_join_that_cannot_work_says_why_and_leaves_the_cell_alone(tmp_path: Path) -> None:
    other, foreign = tmp_path / "other-secret", tmp_path / "foreign"
    other.touch(0o600)
    other.write_text("ab" * 32)
    foreign.mkdir()
    (foreign / "notes.txt").touch()
    with Cell(tmp_path, 1, lease=LEASE) as cell:
        seed = f"{HOST}:{founded(cell).ports[1]}"
        usual = {"--join": seed, "--name": "r2", "--data": tmp_path / "r2", "--address": f"{HOST}:{free_port()}"}
        for options, reason in (
            ({"--secret-file": other}, "has another secret file"),
            ({"--secret-file": tmp_path / "none"}, "none is missing"),
            ({"--name": "r1"}, "r1 is a member already"),
            ({"--name": "r 2"}, "letters, digits"),
            ({"--address": f"{HOST}:{cell.admin_ports[1]}"}, "is the same as"),
            ({"--data": foreign}, "holds unknown files: notes.txt"),
            ({"--data": None}, "--join needs --data"),
            ({"--join": f"{HOST}:{free_port()}"}, "no replica answers"),
        ):
            words = [str(word) for pair in (usual | options).items() if pair[1] for word in pair]
            ended = subprocess.run([*SERVE, *words], capture_output=True, text=True, timeout=WAIT_S, check=False)
            assert ended.returncode in (1, 2) and reason in ended.stderr and ended.stderr.count("\n") == 1, ended.stderr
        assert len(json.loads(ask(cell.ports[1], "FPL.MEMBER", "LIST"))["members"]) == 1


@pytest.mark.long
def test_a_changed_cell_keeps_its_members_through_a_lost_founder_and_a_recovery(tmp_path: Path, join) -> None:
    with Cell(tmp_path, 1, lease=LEASE, restarts=True, env={1: {"FASTPAXOS_NEW": "true"}}) as cell:
        second, third = (join(name, founded(cell).ports[1]) for name in ("r2", "r3"))
        for joiner in (second, third):
            joiner.wait_for("has caught up")
        change(cell.ports[1], promote=("r2", "r3"))
        cell.kill(1)
        shutil.rmtree(cell.data(1))
        cell.start(1)  # its file lists only itself, so it founds a cell
        wait_until(lambda: "this replica votes again" in cell.log(1).read_text(), "r1 to be rebuilt")
        assert "names another disk for this replica" in cell.log(1).read_text()

        cell.kill(1)
        second.kill()
        third.kill()
        subprocess.run([*SERVE[:-1], "recover", str(second.data), "--yes"], check=True, timeout=WAIT_S)
        second.start()
        third.start()
        cell.start(1)
        wait_until(lambda: cell.info(1)["quorum"] == 2 and is_ready(third.port) and is_ready(cell.ports[1]), "all")
        second.kill()
        assert wait_until(lambda: ask(third.port, "GET", "key"), "a read without r2") == b"value"


@pytest.mark.long
def test_a_wiped_founder_takes_no_write_before_the_others_have_called(tmp_path: Path, join) -> None:
    variables = {"FASTPAXOS_NEW": "true"}
    with Cell(tmp_path, 1, restarts=True, env={1: variables}) as cell:
        others = [join(name, founded(cell).ports[1]) for name in ("r2", "r3")]
        for joiner in others:
            joiner.wait_for("has caught up")
        change(cell.ports[1], promote=("r2", "r3"))
        cell.kill(1)
        shutil.rmtree(cell.data(1))
        for joiner in others:
            joiner.process.send_signal(signal.SIGSTOP)
        variables["FASTPAXOS_BOOTSTRAP"] = "all"  # only now, since the first start made the secret
        cell.start(1)
        wait_until(lambda: listens(cell.ports[1]), "r1 to listen")
        with Connection(cell.ports[1]) as connection:
            connection.send(request(b"SET", b"lost", b"write"))
            assert not select.select([connection.socket], [], [], 1)[0], connection.reply()  # a pause between calls
        for joiner in others:
            joiner.process.send_signal(signal.SIGCONT)
        wait_until(lambda: "this replica votes again" in cell.log(1).read_text(), "r1 to be rebuilt")
        assert wait_until(lambda: ask(cell.ports[1], "GET", "key"), "a read") == b"value"


@pytest.mark.long
def test_the_clients_of_a_removed_replica_learn_the_outcome_of_each_write(tmp_path: Path) -> None:
    with Cell(tmp_path, 3, lease=LEASE) as cell, ThreadPoolExecutor() as pool:
        master = founded(cell).master()
        leaving = master % 3 + 1

        def write_until_refused(key: bytes) -> tuple[int, bytes]:
            with Connection(cell.ports[leaving]) as connection:
                done = 0
                while True:
                    connection.send(request(b"INCR", key))
                    if not (reply := connection.reply()).startswith(b":"):
                        return done, reply
                    done += 1

        writers = {key: pool.submit(write_until_refused, key) for key in (b"a", b"b", b"c", b"d")}
        wait_until(lambda: cell.client(master).exists(*writers) == len(writers), "writes")
        change(cell.ports[master], remove=(f"r{leaving}",), force=True)
        for key, writer in writers.items():
            done, reply = writer.result()
            assert reply.startswith(b"-TRYAGAIN") and int(cell.client(master).get(key)) == done
        assert cell.wait_end(leaving) == 65


@pytest.mark.long
def test_up_lets_a_removed_replica_go_and_follows_one_that_joined(tmp_path: Path, join) -> None:
    port, output = free_ports(2, (0, 1000, 2000))[0], tmp_path / "up.txt"
    command = [*SERVE[:-1], "up", "--replicas", "2", "--port", str(port), "--data", str(tmp_path / "cell")]

    @contextmanager
    def up(ready: str) -> Iterator[None]:
        with output.open("wb") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
            try:
                wait_until(lambda: f"ready: {ready}\n" in output.read_text(), "the cell")
                yield
            finally:
                process.terminate()
                print(output.read_text())

    with up(f"{HOST}:{port},{HOST}:{port + 1}"):
        new = join("new", port)
        new.wait_for("has caught up")
        cell = load_config(tmp_path / "cell" / "cell.toml")
        supervisor = Supervisor(cell, tmp_path, None, restart=False, signals=None, live=False)
        assert [member.is_voter for member in supervisor.members] == [True, True, False]
        change(port, promote=("new",), remove=("r1", "r2"))
        for name in ("r1", "r2"):
            log = tmp_path / "cell" / f"{name}.log"
            wait_until(lambda log=log: "was removed from the cell" in log.read_text(), f"the end of {name}")
        wait_until(lambda: "master: new" in output.read_text(), "the new master")
    ended = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, check=False)
    assert ended.returncode == 1 and f"were removed from the cell, which is at {HOST}:{new.port}" in ended.stderr


@pytest.mark.long
def test_a_joiner_finds_its_address_and_a_restore_goes_back_to_the_file(tmp_path: Path, monkeypatch) -> None:
    first, backup = free_ports(2, (0, 1000, 2000))[0], str(tmp_path / "backup.fpl")
    monkeypatch.setattr("fastpaxos_live.ops.members.join.PORT", first)
    with Cell(tmp_path, lease=LEASE, restarts=True) as cell, socket.create_server((HOST, first + 1000)):
        seed = f"{HOST}:{founded(cell).ports[1]}"
        settings, known = Join(seed, "r4", None, None, {"FASTPAXOS_DATA": str(tmp_path / "r4")}).settings()
        assert settings.replica("r4").text() == known.named("r4").text().decode() == text_of("r4", first + 1)
        assert settings.lease.replica_ms == LEASE["replica_ms"]

        change(cell.ports[1], remove=("r3",), force=True)
        assert cell.wait_end(3) == 65
        subprocess.run([*SERVE[:-1], "backup", seed, backup], check=True, timeout=WAIT_S)
        cell.kill()
        for name in ("r1", "r2", "r3"):
            restore = ["restore", backup, "--config", str(cell.config), "--name", name, "--discard-newer"]
            subprocess.run([*SERVE[:-1], *restore], check=True, timeout=WAIT_S)
        shutil.rmtree(cell.data(3))  # so it gets the backup, in which it is removed, from a peer
        cell.start()
        wait_until(lambda: is_ready(cell.ports[3]), "r3 to vote")
        assert ports_in_cluster(cell.ports[3]) == set(cell.ports.values())
        assert ask(cell.ports[3], "GET", "key") == b"value"
