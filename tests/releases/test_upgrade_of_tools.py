"""All that docs/operate/upgrade.md lists beside the replicas goes through an upgrade from the last release."""

import json
import os
import re
import shlex
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from string import Template

import pytest
from tests.cell.test_archive import value_at
from tests.cell.test_following import AT_ONCE
from tests.deploy.files import DEPLOY, Unit, steps
from tests.kit.archives import Archiver
from tests.kit.following import CAUGHT_UP, Follower
from tests.kit.programs import command, run
from tests.kit.releases import release_env
from tests.redis_server.witness import redis_server
from tests.releases.recorded import RELEASED_LEVELS

from fastpaxos_live.config.layout import ADMIN_OFFSET, PEER_OFFSET
from fastpaxos_live.spec.levels import LEVEL_MAX, RELEASES
from fastpaxos_live.testing import HOST, WAIT_S, Cell, connect, free_ports, wait_until

pytestmark = pytest.mark.long


@pytest.fixture
def former():
    return release_env(RELEASED_LEVELS[LEVEL_MAX - 1])


@contextmanager
def old_cell(folder, former, replicas=1):
    """Yield a cell of that release, and a function that restarts its replicas with this version."""
    envs = dict.fromkeys(range(1, replicas + 1), former)

    def switch():
        for i in cell.ids:
            assert cell.stop(i) == 0
            envs[i] = {}
            cell.start(i)
            assert run("status", "--wait", "1m", cell.addresses()).returncode == 0

    with Cell(folder, replicas, env=envs) as cell:
        yield cell, switch


def finish(cell):
    """Run the manual's command."""
    [step] = steps("operate/upgrade.md", "Upgrade")[-1]
    return run(*shlex.split(step.line.replace("db1:7001", cell.addresses()))[1:])


@contextmanager
def unit_of_archiver(cell, url, env):
    """Run the command of the shipped unit with the program of that environment, and yield the process."""
    unit = Unit((DEPLOY / "fastpaxos-archive.service").read_text())
    variables = dict(word.split("=", 1) for word in unit.all("Environment"))
    variables |= {"ARCHIVE_CONFIG": str(cell.config), "ARCHIVE_URL": str(url), "ARCHIVE_OPTIONS": ""}
    words = Template(unit.get("ExecStart")).substitute(variables).split()[1:]
    with (cell.directory / "archiver.log").open("ab") as log:
        process = subprocess.Popen(command(*words), stdout=log, stderr=log, env=os.environ | variables | env)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def write(cell):
    return cell.client(cell.master()).incr("n")


def await_write(cell, url):
    n = b"%d" % write(cell)
    wait_until(lambda: [*url.glob("*/*/note/[!.]*")] and value_at(url, b"n") == n, "the archiver")


def test_the_archive_lacks_no_write_and_finish_waits_for_its_archiver(tmp_path, former):
    url = tmp_path / "archive"
    with old_cell(tmp_path / "cell", former, 3) as (cell, switch):
        with unit_of_archiver(cell, url, former) as archiver:
            await_write(cell, url)
            switch()
            await_write(cell, url)
            said = json.loads(run("upgrade", "status", cell.addresses(), "--json").stdout)
            readers = [(one["path"], one["level"], one["replaced"]) for one in said["readers"]]
            assert readers == [("/undo", LEVEL_MAX - 1, False)]
            refused = finish(cell)
            assert refused.returncode == 1 and "Nothing was changed" in refused.stderr
            assert "an archiver" in refused.stderr and "its last request was at 20" in refused.stderr
            assert {cell.info(i)["level_needed"] for i in cell.ids} == {LEVEL_MAX - 1}
            archiver.terminate()
            assert archiver.wait(WAIT_S) == 0
        with unit_of_archiver(cell, url, {}) as archiver:
            assert finish(cell).returncode == 0 and cell.info(1)["level"] == LEVEL_MAX
            assert not json.loads(run("upgrade", "status", cell.addresses(), "--json").stdout)["warnings"]
            last = write(cell)
            archiver.terminate()
            assert archiver.wait(WAIT_S) == 0
    said = json.loads(run("verify", url, "--json").stdout)
    assert said["complete"] and not said["remarks"] and value_at(url, b"n") == b"%d" % last
    old = subprocess.run(command("verify", url), env=os.environ | former, capture_output=True, text=True)
    assert old.returncode == 1 and "this program can't apply" in old.stderr


def test_a_plain_finish_waits_only_for_an_archiver_that_runs(tmp_path, former):
    url = tmp_path / "archive"
    with old_cell(tmp_path / "cell", former) as (cell, switch):
        with Archiver(cell, url, env=former):
            await_write(cell, url)
            switch()  # the replica forgets its readers
            refused = run("upgrade", "finish", cell.addresses())
            assert refused.returncode == 1 and "an archiver" in refused.stderr and "--ignore-readers" in refused.stderr
            assert cell.info(1)["level_needed"] == LEVEL_MAX - 1
        assert run("upgrade", "finish", cell.addresses()).returncode == 0


def test_each_advice_to_finish_checks_the_readers(tmp_path, former):
    with old_cell(tmp_path / "cell", former) as (cell, switch):
        switch()
        for words in ["status"], ["upgrade", "status"]:
            assert f"upgrade finish {cell.addresses()} --check-readers`" in run(*words, cell.addresses()).stdout
    for page in (DEPLOY.parent / "docs/operate").glob("*.md"):
        assert not re.findall(r"upgrade finish \S+:\d+\b(?! --check-readers)", page.read_text()), page


def test_a_reader_that_meets_a_higher_level_says_so_and_ends(tmp_path):
    program = (
        "from fastpaxos_live.ops import readers; readers.LEVEL_MAX -= 1; import fastpaxos_live.cli.application as a"
    )
    with Cell(tmp_path, 1) as cell:
        for words in ("archive", cell.addresses(), str(tmp_path / "archive")), ("deletions", cell.addresses()):
            line = [sys.executable, "-c", f"{program}; raise SystemExit(a.run({[*words]}))"]
            done = subprocess.run(line, capture_output=True, text=True, timeout=WAIT_S)
            assert done.returncode == 1 and "again with the cell's version" in done.stderr.splitlines()[-1]


def test_import_follow_goes_on(tmp_path, former, monkeypatch):
    with old_cell(tmp_path / "cell", former, 3) as (cell, switch), redis_server(tmp_path, *AT_ONCE) as port:
        source, url = connect(port), f"redis://{HOST}:{port}"
        with monkeypatch.context() as patch:
            patch.setenv("PYTHONPATH", former["PYTHONPATH"])
            follower = Follower(tmp_path / "follower.log", url, cell.addresses())
        with follower:
            follower.wait_for(CAUGHT_UP)
            for step in switch, lambda: finish(cell).check_returncode():
                step()
                source.xadd("events", {"n": (n := source.incr("n"))})
                wait_until(lambda n=n: cell.client(cell.master()).xlen("events") == n, "the follower")
            assert follower.process.poll() is None, follower.said
        assert run("import", "--cutover", url, cell.addresses()).returncode == 0
        assert run("compare", "--as-replica", url, cell.addresses()).returncode == 0


@pytest.mark.parametrize("is_in_place", [True, False])
def test_up_goes_on_or_finish_names_its_replica(tmp_path, former, is_in_place):
    (installed := tmp_path / "installed").symlink_to(former["PYTHONPATH"])
    [port] = free_ports(1, (0, PEER_OFFSET, ADMIN_OFFSET))
    words = "up", "--data", tmp_path / "cell", "--replicas", 1, "--port", port
    with (tmp_path / "up.log").open("wb") as log:
        up = subprocess.Popen(command(*words), stdout=log, stderr=log, env=os.environ | {"PYTHONPATH": str(installed)})
    try:
        address = f"{HOST}:{port}"
        assert run("status", "--wait", "1m", address).returncode == 0
        wait_until(lambda: address in (tmp_path / "up.log").read_text(), "`up` to be ready")
        if is_in_place:
            installed.unlink()
        connect(port).shutdown()
        assert run("status", "--wait", "1m", address).returncode == 0
        done = run("upgrade", "finish", address)
        assert done.returncode == 0 if is_in_place else f"runs version {RELEASES[LEVEL_MAX - 1]}," in done.stderr
        assert connect(port).set("k", 1) and up.poll() is None
    finally:
        up.terminate()
        assert up.wait(WAIT_S) == 0, (tmp_path / "up.log").read_text()


MEMBER = """if True:
    import json, os, sys, zlib
    from fastpaxos_live.embed import Log
    members, name, data, how = json.loads(sys.argv[1])
    state = {"sum": 0, "count": 0, "last": {}}
    def apply(instance, value):
        run, number = value.decode().split()
        assert int(number) == state["last"].get(run, 0) + 1
        state["last"][run] = int(number)
        state["sum"], state["count"] = zlib.crc32(b"%d %b" % (instance, value), state["sum"]), state["count"] + 1
        if state["count"] % 1000 == 0:
            print("state", state["count"], instance, state["sum"], flush=True)
            log.snapshot().taken(json.dumps(state).encode())
    log = Log(members, name, data, apply, on_snapshot=lambda _, file: state.update(json.load(file)), cell=5, **how)
    numbers = iter(range(1, 1 << 60))
    def submit(before=None):
        if before is None or before.exception() is None:
            log.submit(b"%d %d" % (os.getpid(), next(numbers))).add_done_callback(submit)
    for _ in range(30):
        submit()
    log.run()"""


def test_an_embedded_log_goes_on_under_load_and_an_old_member_names_the_cure(tmp_path, former):
    """All members submit all the time, and print a checksum of the values and their instances."""
    members = {name: f"{HOST}:{port}" for name, port in zip("abc", free_ports(3), strict=True)}
    running = {}

    def start(name, env, **how):
        if name in running:
            assert running[name].poll() is None, (tmp_path / f"{name}.log").read_text()
            running[name].kill(), running[name].wait()
        line = [sys.executable, "-c", MEMBER, json.dumps([members, name, str(tmp_path / name), how])]
        with (tmp_path / f"{name}.log").open("ab") as log:
            running[name] = subprocess.Popen(line, stdout=log, stderr=log, env=os.environ | env)
        stack.callback(running[name].wait), stack.callback(running[name].kill)

    def states(name):
        return re.findall(r"^state (\d+) (\d+ \d+)\n", (tmp_path / f"{name}.log").read_text(), re.M)

    def go_on():
        beyond = max(int(count) for name in members for count, _ in [(0, 0), *states(name)]) + 1000
        wait_until(lambda: all(any(int(count) > beyond for count, _ in states(name)) for name in members), "values")

    def formats():
        return {json.loads((tmp_path / name / "meta.json").read_text())["format"] for name in members}

    with ExitStack() as stack:
        [start(name, former, new=True) for name in members]
        go_on()
        before = wait_until(lambda: len(formats()) == 1 and formats(), "one level")
        for name, env in ("a", {}), ("b", {}), ("a", former), ("a", {}), ("c", {}):
            start(name, env)
            go_on()
        assert formats() == before
        for name in members:
            start(name, {}, finish_upgrade=True)
            go_on()
        wait_until(lambda: min(formats()) > max(before), "the new level")
        start("b", {})
        go_on()
        start("a", former)
        assert running["a"].wait(WAIT_S) == 1 and "run a release that supports it" in (tmp_path / "a.log").read_text()
    shown = {state for name in members for state in states(name)}
    assert len(dict(shown)) == len(shown)
