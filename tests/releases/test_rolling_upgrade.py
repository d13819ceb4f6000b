"""The last release and this version in one cell, under load: upgrade, roll back, upgrade again, and finish."""

import json
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from tests.kit.programs import assert_one_line, command, run
from tests.kit.proxies import Connection, proxy_to
from tests.kit.releases import release_env
from tests.releases.checked_load import SESSION, Load
from tests.releases.recorded import RELEASED_LEVELS

from fastpaxos_live import __version__
from fastpaxos_live.host.exits import AGAIN
from fastpaxos_live.ops.health import verdict as health
from fastpaxos_live.ops.health.survey import look
from fastpaxos_live.ops.remote.query import Asker, Survey
from fastpaxos_live.ops.upgrade import finish
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN, RELEASES
from fastpaxos_live.testing import HOST, WAIT_S, Cell, listens, wait_until

pytestmark = pytest.mark.long

OLD = RELEASES[LEVEL_MIN]
NEW = __version__
SMALL = {"segment_bytes": 1 << 16, "snapshot_log_bytes": 1 << 18}  # so that the logs are compacted all the time
PROGRESS = 20  # acknowledged requests that show that a client is served


class MixedCell(Cell):
    """Three replicas, each of either version, that begin as the old one."""

    def __init__(self, directory: Path, **options: Any) -> None:
        self.old_env = release_env(RELEASED_LEVELS[LEVEL_MIN])
        self.envs = dict.fromkeys((1, 2, 3), self.old_env)
        self.learners: set[int] = set()
        super().__init__(directory, limits=SMALL, env=self.envs, **options)
        self.load = Load(self)

    @contextmanager
    def under_load(self) -> Iterator[None]:
        """Keep a client at each member. At the end no acknowledged write may be lost, and all states are equal."""
        self.load = Load(self)
        self.load.start()
        try:
            yield
            self.wait_served()
        finally:
            self.load.stop()
        self.load.verify()
        self.wait_equal()

    def join_as(self, version: str) -> int:
        """Start a learner with that version, and return it."""
        self.envs[len(self.ids) + 1] = self.old_env if version == OLD else {}
        missed = self.info(self.master())["instance_committed"]
        (i,) = self.join()
        self.learners.add(i)
        self.wait_applied(i, missed)
        assert self.info(i)["fastpaxos_version"] == version
        return i

    def running_version(self, version: str) -> list[int]:
        return [i for i in self.members() if (self.envs[i] == self.old_env) == (version == OLD)]

    def check_alive(self) -> None:
        """Also do what a supervisor does for a replica that ends when it has got a snapshot."""
        self.load.check()
        for i in self.running():
            if (code := self._processes[i].poll()) is not None:
                assert code == AGAIN, f"r{i} ended by itself with code {code}"
                self.start(i)

    def until(self, condition: Callable[[], object], what: str) -> Any:
        return wait_until(lambda: self.check_alive() or condition(), what)

    def wait_counting(self) -> None:
        self.until(lambda: all(self.info(i)["voting"] for i in self.running()), "voting replicas")

    def wait_served(self) -> None:
        """Wait until the clients of all running replicas have got more replies."""
        before = self.load.acknowledged.copy()
        clients = [SESSION, *set(self.running()) & set(self.load.replicas)]
        self.until(lambda: all(self.load.acknowledged[i] >= before[i] + PROGRESS for i in clients), "replies")

    def wait_applied(self, i: int, instance: int) -> None:
        self.until(lambda: self.info(i)["instance_applied"] >= instance, f"r{i} to catch up")

    def wait_healthy(self) -> None:
        """Wait as an operator does between two steps: until `status --check` passes."""
        with closing(Asker()) as asker:
            survey = Survey(asker, self.addresses())
            self.until(lambda: health.check(lambda: look(survey))["health"] == health.HEALTHY, "a healthy cell")

    def is_ready(self, i: int) -> bool:
        with closing(HTTPConnection(HOST, self.admin_ports[i], timeout=WAIT_S)) as connection:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200

    @contextmanager
    def without(self, i: int, *, is_clean: bool = False) -> Iterator[None]:
        """End a replica of a healthy cell, see that the others serve, and start it again."""
        self.wait_healthy()
        if is_clean:
            assert self.stop(i) == 0
        else:
            self.kill(i)
        self.wait_served()
        yield
        missed = self.info(self.master())["instance_committed"]
        self.start(i)
        if i in self.learners | self.witnesses:  # which are never ready; health does not wait for a learner
            self.wait_applied(i, missed)
        elif i in self.running_version(NEW):
            self.until(lambda: self.is_ready(i), "/readyz")
            assert self.info(i)["instance_applied"] >= missed
        self.wait_healthy()

    def survive(self, i: int) -> None:
        with self.without(i):
            pass

    def switch(self, i: int, version: str, *, is_clean: bool = True) -> None:
        """Restart a replica with that version, which must take its directory as it is."""
        incarnation = self.info(i)["incarnation"]
        with self.without(i, is_clean=is_clean):
            self.envs[i] = self.old_env if version == OLD else {}
        info = self.info(i)
        assert (info["fastpaxos_version"], info["incarnation"]) == (version, incarnation)
        assert list(self.data(i).glob("lost.*")) == []
        assert "can't be used" not in self.log(i).read_text(), "a snapshot was skipped"

    def elect(self, version: str) -> int:
        """Return a master of the version that two replicas run; kill the third if it is the master."""
        while (master := self.master()) not in self.running_version(version):
            self.survive(master)
        return master

    def wipe(self, i: int) -> None:
        """Let a replica rebuild from a snapshot of its peers."""
        incarnation, others = self.info(i)["incarnation"], set(self.ids) - {i}
        self.until(lambda: all(self.info(other)["instance_compacted"] for other in others), "compacted logs")
        with self.without(i):
            shutil.rmtree(self.data(i))
        assert self.info(i)["incarnation"] > incarnation

    def upgrade(self, step: str) -> dict[str, Any]:
        done = run("upgrade", step, self.addresses(), "--json")
        assert done.returncode == 0, done
        return json.loads(done.stdout)

    def next_step(self) -> dict[str, Any]:
        return self.until(lambda: (step := self.upgrade("status")["next"])["action"] != "wait" and step, "a next step")

    def upgrade_next(self, *, is_clean: bool = True) -> int:
        """Upgrade the replica that `upgrade status` names, and return it."""
        step = self.next_step()
        assert step["action"] == "upgrade"
        self.switch(i := int(step["replica"].removeprefix("r")), NEW, is_clean=is_clean)
        return i

    def run_old(self, *words: object) -> subprocess.CompletedProcess[str]:
        environment = os.environ | self.old_env
        return subprocess.run(command(*words), env=environment, capture_output=True, text=True, timeout=WAIT_S)


@pytest.fixture
def cell(tmp_path: Path) -> Iterator[MixedCell]:
    """Yield a cell of the last release, under load."""
    with MixedCell(tmp_path / "cell") as cell, cell.under_load():
        assert {cell.info(i)["fastpaxos_version"] for i in cell.ids} == {OLD}
        yield cell


def backup(cell: MixedCell, file: Path) -> int:
    """Make a backup with this version; return a value that the session's counter has at least in it."""
    counter = cell.load.acknowledged[SESSION]
    assert (done := run("backup", cell.addresses(), file)).returncode == 0, done
    return counter


def files_of(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def tolerate_failures(cell: MixedCell, version: str) -> None:
    """With a master and a follower of this version, and a follower of the other one, let each replica fail."""
    (odd,) = set(cell.ids) - set(cell.running_version(version))
    cell.survive(next(i for i in cell.running_version(version) if i != cell.elect(version)))
    cell.wipe(odd)
    cell.survive(cell.elect(version))
    old = cell.running_version(OLD)
    refused = run("upgrade", "finish", cell.addresses())
    assert_one_line(refused, 1, *(f"r{i} runs version {OLD}" for i in old), "Nothing")


def test_upgrade_roll_back_upgrade_and_finish(cell: MixedCell, tmp_path: Path) -> None:
    cell.upgrade_next()
    tolerate_failures(cell, OLD)
    cell.upgrade_next()
    tolerate_failures(cell, NEW)
    cell.upgrade_next()

    for port in cell.ports.values():
        assert (done := run("snapshot", f"{HOST}:{port}")).returncode == 0, done
    epoch = cell.info(cell.master())["epoch"]
    cell.survive(cell.master())
    assert cell.info(cell.master())["epoch"] > epoch
    counter = backup(cell, tmp_path / "before")
    status = cell.upgrade("status")
    assert (status["earliest_version"], status["rollback_possible"]) == (OLD, True)
    assert cell.next_step()["action"] == "finish"

    for i in cell.ids:
        cell.switch(i, OLD, is_clean=i != 2)
    cell.survive(cell.master())
    assert cell.run_old("restore", tmp_path / "before", "--data", tmp_path / "old", "--replicas", 1).returncode == 0
    dump = map(json.loads, cell.run_old("replay", tmp_path / "old/r1", "--dump").stdout.splitlines())
    assert next(int(entry["value"]) for entry in dump if entry["key"] == "counter") >= counter

    assert sorted(cell.upgrade_next(is_clean=i != 2) for i in cell.ids) == [*cell.ids]
    finish_while_the_master_fails(cell)
    assert cell.upgrade("finish")["level"] == LEVEL_MAX
    assert cell.next_step()["action"] == "none"
    for i in cell.ids:
        cell.survive(i)
    the_old_version_is_refused(cell, tmp_path)


def test_a_cell_with_changed_members_is_upgraded(tmp_path: Path) -> None:
    """Members change before the upgrade, between the two versions, and after it."""
    with MixedCell(tmp_path / "cell") as cell:
        cell.join_as(OLD)
        cell.member("replace", "r3", "r4")
        cell.wait_end(3)
        cell.learners.clear()
        with cell.under_load():
            cell.switch(1, NEW)
            cell.switch(4, NEW, is_clean=False)
            cell.elect(NEW)
            cell.join_as(OLD)
            cell.switch(2, NEW)
            assert_one_line(run("upgrade", "finish", cell.addresses()), 1, f"r5 runs version {OLD}", "Nothing")
            assert cell.upgrade_next() == 5
            assert cell.upgrade("status")["rollback_possible"] and cell.next_step()["action"] == "finish"

            for i in cell.members():
                cell.switch(i, OLD, is_clean=i != 2)
            cell.survive(cell.master())

            assert sorted(cell.upgrade_next(is_clean=i != 2) for i in cell.members()) == [1, 2, 4, 5]
            assert cell.upgrade("finish")["level"] == LEVEL_MAX
            cell.join_as(NEW)
            members = cell.member("promote", "r5", "r6")["members"]
            cell.learners.clear()
            assert {row["name"]: row["standing"] for row in members} == {f"r{i}": "voter" for i in (1, 2, 4, 5, 6)}
            for i in cell.members():
                cell.survive(i)
                assert list(cell.data(i).glob("lost.*")) == []


def test_a_cell_is_rolled_back_and_upgraded_while_it_is_down(tmp_path):
    """Running peers would make up for a file that a replica can't read, so each starts alone first."""

    def switch_all(version):
        cell.kill(*cell.ids)
        for i in cell.ids:
            cell.envs[i] = cell.old_env if version == OLD else {}
            cell.start(i)
            cell.until(partial(listens, cell.ports[i]), f"r{i} to start alone")
            cell.kill(i)
        cell.start()
        cell.wait_ready()
        assert {cell.info(i)["fastpaxos_version"] for i in cell.ids} == {version}
        assert list(cell.directory.glob("r*/lost.*")) == []
        return cell.client(cell.master()).incr("switches")

    with MixedCell(tmp_path / "cell") as cell:
        cell.join_as(OLD)
        assert switch_all(NEW) == 1
        cell.join_as(NEW)
        assert [switch_all(OLD), switch_all(NEW)] == [2, 3]
        cell.wait_equal()


def test_a_cell_under_load_changes_its_version_only_by_kills(tmp_path: Path) -> None:
    """No clean stop says where a log ends."""
    with MixedCell(tmp_path / "cell") as cell, cell.under_load():
        rebuilds = {i: cell.log(i).read_text().count("rebuilds") for i in cell.ids}
        for version in NEW, OLD, NEW:
            for i in cell.ids:
                cell.switch(i, version, is_clean=False)
        for version in OLD, NEW:
            cell.kill()
            cell.envs.update(dict.fromkeys(cell.ids, cell.old_env if version == OLD else {}))
            cell.start()
            cell.wait_healthy()
            cell.wait_served()
            assert {cell.info(i)["fastpaxos_version"] for i in cell.ids} == {version}
        assert {i: cell.log(i).read_text().count("rebuilds") for i in cell.ids} == rebuilds
        assert list(cell.directory.glob("r*/lost.*")) == []


def test_wait_and_config_set_work_between_the_versions(tmp_path: Path) -> None:
    def use_each_replica() -> None:
        for i in cell.ids:
            with cell.client(i, single_connection_client=True) as client:
                seconds = str(next(timeouts))
                assert client.config_set("timeout", seconds)
                assert client.set("mine", seconds) and client.wait(2, int(WAIT_S * 1000)) == 2
            for other in cell.ids:
                cell.until(partial(has_timeout, other, seconds), f"the setting at r{other}")

    def has_timeout(i: int, seconds: str) -> bool:
        return cell.client(i).config_get("timeout") == {"timeout": seconds}

    timeouts = count(1000)
    with MixedCell(tmp_path / "cell") as cell, cell.under_load():
        for _ in cell.ids:
            use_each_replica()
            cell.upgrade_next()
        use_each_replica()
        cell.switch(1, OLD)
        use_each_replica()
        cell.switch(1, NEW)
        assert cell.upgrade("finish")["level"] == LEVEL_MAX
        use_each_replica()


def finish_while_the_master_fails(cell: MixedCell) -> None:
    class Failing(Survey):
        """The master is killed between the first answers and the request to it."""

        has_failed = False

        def ask(self) -> Any:
            answers = super().ask()
            if not self.has_failed:
                self.has_failed = True
                cell.restart(cell.master())
            return answers

    cell.wait_healthy()
    with closing(Asker()) as asker:
        replicas = finish(asker, Failing(asker, cell.addresses()), WAIT_S)["replicas"]
    assert [row["level"] for row in replicas] == [LEVEL_MAX] * 3
    cell.wait_healthy()  # if the cell had that level already, `finish` has not waited for the master to come back


def the_old_version_is_refused(cell: MixedCell, tmp_path: Path) -> None:
    with cell.without(1, is_clean=True):
        before = files_of(cell.data(1))
        refused = cell.run_old("serve", "--config", cell.config, "--name", "r1")
        assert_one_line(refused, os.EX_DATAERR, "format", str(LEVEL_MAX + 3))
        assert files_of(cell.data(1)) == before

        shutil.rmtree(cell.data(1))
        cell.envs[1] = cell.old_env
        cell.start(1)
        assert cell.wait_end(1) == os.EX_DATAERR and "can't be rolled back" in cell.log(1).read_text()
        cell.envs[1] = {}

    backup(cell, tmp_path / "after")
    assert_one_line(cell.run_old("restore", tmp_path / "after", "--data", tmp_path / "refused"), 1, "format version")
    assert not list((tmp_path / "refused").glob("r*/*"))


def test_the_proxies_of_both_versions_serve_through_the_upgrade(cell: MixedCell) -> None:
    with proxy_to(cell.addresses(), env=cell.old_env) as old, proxy_to(cell.addresses()) as new:
        with Connection(old.port) as before, Connection(new.port) as after, Connection(new.port) as subscriber:
            numbers = count(1)

            def write() -> None:
                for connection in before, after:
                    assert connection.ask(b"INCR", b"proxied") == b":%d\r\n" % next(numbers)

            write()
            for _ in cell.ids:
                cell.upgrade_next()
                write()
            subscriber.ask(b"SUBSCRIBE", b"c")
            assert cell.upgrade("finish")
            cell.until(lambda: b"cluster support disabled" in after.ask(b"CLUSTER", b"INFO"), "a bound connection")
            cell.pause(master := cell.master())
            write()
            cell.resume(master)
            assert after.ask(b"PUBLISH", b"c", b"news")[:1] == b":" and b"news" in subscriber.reply()
