"""Every command that takes an address is aimed at a restored copy of a live cell, and leaves that cell alone.

The copy has the id and the secret of the live cell. Its file may also have kept the address of the live master.
"""

import json
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from enum import EnumType
from itertools import count
from urllib.request import urlopen

import pytest
from tests.cell.test_join import free_port
from tests.cell.test_slips import changed
from tests.kit.programs import command, run
from tests.lint.tables import command_line
from tests.redis_server.witness import redis_server

from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, listens, wait_until

ONLY_LIVE = "only-live"  # a key
LIVE_GENERATION = 2000

# In an order in which a sound copy can do them all, but for those with a "?". {file} is a new name each time.
LINES = """
    status {copy} --json
    status {admin} --json
    ? doctor {copy} --json
    ? doctor {admin} --json
    upgrade status {copy} --json
    upgrade finish {copy} --wait 1
    profile {copy} --seconds 0.1 --json
    config get {copy}
    config set {copy} window=2
    config reset {copy} window
    snapshot {copy}
    backup {copy} {file}
    archive {copy} {file} --metrics {free}
    proxy {copy} --socket {file} --metrics {free}
    export {copy}
    compare {copy} {backup}
    deletions {copy}
    import {redis} {copy} --cutover
    ? import --abandon {copy}
    undo {copy} --before {instance} --replace
    import {backup} {copy}
    import {url} {other} --dry-run
    member list {copy} --json
    member transfer {copy} r2
    member add {copy} new={free} --learner
    member move {copy} new={free}
    ? member promote {copy} new --force --wait 1
    ? member replace {copy} r3 new --wait 1
    member remove {copy} new
    serve --join {copy} --name joiner --address {free} --data {file} --secret-file {secret}
    cluster add {copy} {other} --yes --wait {wait}
    cluster call {copy} FLUSHALL
    cluster move {copy} 16000-16383 --wait {wait}
    cluster repair {copy} {other} --wait {wait}
    ? cluster repair {copy} --alone --wait {wait}
    cluster remove {copy} --wait {wait}
""".strip().splitlines()


def test_each_command_that_takes_an_address_is_tried():
    tried = [line.strip("? ") for line in LINES]
    for name, each in command_line().items():
        if any("HOST:PORT" in f"{one.metavar} {one.help}" for one in each.params):
            first = each.params[0]
            kind = first.type_descriptor.annotation
            has_actions = first.param_type_name == "argument" and isinstance(kind, EnumType)
            for start in [f"{name} {action} " for action in kind] if has_actions else [f"{name} "]:
                assert any(line.startswith(start) for line in tried), f"LINES lacks `{start}`"


def must(*words):
    done = run(*words)
    assert done.returncode == 0, done


def has_archived_or_failed(port):
    if not listens(port):
        return False
    with urlopen(f"http://{HOST}:{port}/metrics") as page:
        return bool(re.search(rb"_archive_(uploaded_bytes|errors)_total\S* [1-9]", page.read()))


def restore(cell, backup, ids, generation):
    for i in ids:
        options = "--name", f"r{i}", "--discard-newer", "--generation", generation
        must("restore", backup, "--config", cell.config, *options)
    cell.start(*ids)
    cell.wait_ready()
    cell.wait_counting()


@contextmanager
def live_cell(directory, *, is_managed):
    """Yield a cell that was once restored itself, whose master is r3, and which has written since its `backup`."""
    with Cell(directory, lease=LONG_LEASE) as live:
        live.client(1).set("k", "old")
        must("backup", live.addresses(), directory / "first")
        live.kill()
        restore(live, directory / "first", live.ids, LIVE_GENERATION)
        if is_managed:
            changed(live)
        must("backup", live.addresses(), directory / "backup")
        for name in "r1", "r2", "r1", "r2", "r3":  # of two masters, a tool takes the one with the higher number
            live.member("transfer", name)
        live.client(3).set(ONLY_LIVE, ONLY_LIVE)
        live.wait_equal()
        yield live


def state_of(live):
    live.check_alive()
    fields = "operations_applied", "state_checksum", "master", "epoch", "generation", "run_id"
    infos = [
        {name: value for name, value in live.info(i).items() if name in fields or name.startswith("member")}
        for i in live.ids]
    return infos, sorted([*live.directory.glob("r?/snapshot.*"), *live.directory.glob("r?/lost.*")])


class Drill:
    """A copy of a live cell, and what else the commands need."""

    def __init__(self, stack, directory, live, generation, ids):
        """Restore these replicas. The others keep their live addresses."""
        self.live, self._directory, self._files = live, directory, count()
        copy = self.copy = Cell(directory / "copy", lease=LONG_LEASE)
        stack.callback(copy.kill)
        shutil.copy(live.directory / "secret", copy.directory)
        text = copy.config.read_text()
        for i in {*copy.ids} - {*ids}:
            for ports in "ports", "peer_ports", "admin_ports":
                text = text.replace(f':{getattr(copy, ports)[i]}"', f':{getattr(live, ports)[i]}"')
        copy.config.write_text(text)
        restore(copy, live.directory / "backup", ids, generation)
        other = stack.enter_context(Cell(directory / "other", 1, settings={"id": 4712, "name": "other"}))
        source = stack.enter_context(redis_server(directory, "--repl-diskless-sync-delay", "0"))
        self._marks = ONLY_LIVE, *(f"{HOST}:{live.ports[i]}" for i in ids)
        self._words = {
            "copy": f"{HOST}:{copy.ports[1]}", "url": f"redis://{HOST}:{copy.ports[1]}",
            "admin": f"http://{HOST}:{copy.admin_ports[1]}", "other": other.addresses(),
            "redis": f"redis://{HOST}:{source}", "backup": live.directory / "backup",
            "secret": copy.directory / "secret", "instance": copy.info(1)["instance_applied"] + 1}

    def attempt(self, line, wait_s=1):
        """Run a command; return its exit code, its output, and what it has shown of the live cell."""
        file, free = self._directory / f"file{next(self._files)}", free_port()
        values = self._words | {"file": file, "free": f"{HOST}:{free}", "wait": wait_s}
        words, log = [word.format(**values) for word in line.strip("? ").split()], file.with_suffix(".log")
        gentle = "nice", *command(*words)  # a master that hardly gets a processor hands over
        with log.open("w") as output, subprocess.Popen(gentle, stdout=output, stderr=output) as process:
            try:
                is_up = has_archived_or_failed if words[0] == "archive" else listens
                wait_until(lambda: process.poll() is not None or is_up(free), line, 3 * WAIT_S)
                code = process.poll() or 0
            finally:
                process.kill()
        said = log.read_text()
        seen = said + (file.read_text("latin-1") if file.is_file() else "")
        shown = [mark for mark in (*self._marks, "Traceback") if mark in seen]
        if words[0] == "status" and 3 not in self.copy.running() and json.loads(said)["master"] == "r3":
            shown.append("its master")
        return code, said, shown


@pytest.mark.long(only=1)
@pytest.mark.parametrize("is_managed", [False, True], ids=["members-of-the-file", "changed-members"])
def test_the_commands_work_on_a_copy(tmp_path, is_managed):
    with live_cell(tmp_path / "live", is_managed=is_managed) as live, ExitStack() as stack:
        before = state_of(live)
        drill = Drill(stack, tmp_path, live, LIVE_GENERATION + 1, live.ids)
        for line in LINES:
            if "deletions" in line:
                drill.copy.client(1).flushall()
            code, said, shown = drill.attempt(line, WAIT_S)
            assert code in ((0, 1) if "?" in line else (0,)) and not shown, f"{line}: {shown} {said}"
            assert state_of(live) == before, line


@pytest.mark.long(only=1)
@pytest.mark.parametrize(("later_by", "is_managed"), [(1, True), (0, False), (-1, True)])
def test_no_command_goes_on_to_a_live_master_that_the_copy_lists(tmp_path, later_by, is_managed):
    with live_cell(tmp_path / "live", is_managed=is_managed) as live, ExitStack() as stack:
        before = state_of(live)
        drill = Drill(stack, tmp_path, live, LIVE_GENERATION + later_by, (1, 2))
        assert not drill.attempt(LINES[0])[2]
        drill.copy.kill(2)  # so each tool looks for a master
        wait_until(lambda: not drill.copy.info(1)["master"], "a copy without a master")
        with ThreadPoolExecutor(6) as pool:  # many wait for half a minute
            results = dict(zip(LINES, pool.map(drill.attempt, LINES), strict=True))
        assert not (leaks := [f"{line}: {shown}" for line, (_, _, shown) in results.items() if shown]), "\n".join(leaks)
        assert state_of(live) == before, [line for line, (code, _, _) in results.items() if not code]
