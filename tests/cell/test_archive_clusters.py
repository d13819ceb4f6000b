"""The archive of a cluster whose cells move, join and leave: it is whole, or its readers say what it lacks."""

import json
import random
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from threading import Event

import pytest
from structlog.testing import capture_logs
from tests.cell.test_archive import now, restore
from tests.cell.test_archive_histories import serving
from tests.kit import clusters
from tests.kit.archives import Archiver, Tools

from fastpaxos_live.ops.archive import archiver as archiving
from fastpaxos_live.ops.archive import service, verifying
from fastpaxos_live.ops.archive.reading import StoredHistory, histories_at
from fastpaxos_live.ops.archive.store import open_store
from fastpaxos_live.testing import Cell, wait_until

KEYS = [f"order:{number}" for number in range(40)]
ORDERS = "archiver start repair", "start archiver repair", "start repair archiver"  # after the start of the first cell


@pytest.fixture
def tool(capsys):
    return Tools(capsys)


class Running:
    """An archiver in a thread."""

    def __init__(self, world, cell, one_cell=False):
        self.service = service.Service(cell.addresses(), open_store(world.url), archiving.Options(), one_cell)
        self._stop = Event()
        self.result = world.threads.submit(self.service.run, self._stop)
        world.stack.callback(self.stop)

    def stop(self):
        """Return whether it has all writes. It can't know that of a cell that was killed."""
        self._stop.set()
        if "may lack the last writes" in str(self.result.exception()):
            return False
        return self.result.result() is None

    def lags(self):
        [metric] = (one for one in self.service.collect() if one.name.endswith("lag_seconds"))
        return {sample.labels["cell"]: sample.value for sample in metric.samples}


class World:
    """Plays events, and knows which cells and values the application has."""

    def __init__(self, folder, tool, seed, stack):
        self.folder, self.url, self.tool, self.stack = folder, str(folder / "archive"), tool, stack
        self.random, self.numbers, self.ids = random.Random(seed), count(), count(1)
        self.threads, self.old_site = stack.enter_context(ThreadPoolExecutor(16)), []
        self.cells = {n: self.cell(n) for n in (next(self.ids), next(self.ids))}
        self.start(*self.cells.values())
        self.archiver = Running(self, self.cells[1])
        tool.text("cluster", "add", *self.cells.values(), "--yes")
        self.write()

    def cell(self, n, name=None):
        settings = {"name": name or f"c{n}", "id": 4710 + n, "cluster": True}
        self.stack.callback((cell := Cell(self.folder / f"cell-{next(self.numbers)}", 1, settings=settings)).kill)
        return cell

    def start(self, *cells):
        for cell in cells:
            cell.start(1)
        for cell in cells:
            serving(cell)

    def history_of(self, n):
        """Return the history of a running cell, once it has all that the cell has committed."""
        info = self.cells[n].info(1)

        def found():
            assert not self.archiver.result.done(), self.archiver.result.exception()
            if [*self.folder.glob(f"archive/{4710 + n:016x}/*/note/[!.]*")]:
                own = [one for one in histories_at(self.url).get(4710 + n, ()) if one.is_of(info)]
                return own and own[-1].committed >= info["instance_committed"] and own[-1]

        return wait_until(found, f"the archive of c{n}")

    def values(self, cells):
        with clusters.client(next(iter(cells.values()))) as client:
            return set(client.mget_nonatomic(KEYS))

    def restored(self, numbers, *words, urls=None):
        """Return these cells at new addresses, and what each restore has found missing."""
        cells, said = {n: self.cell(n) for n in numbers}, []
        for n, cell in cells.items():
            url = urls[n] if urls else self.url
            said.append(self.tool("restore", url, "--config", cell.config, "--name", "r1", *words).get("warnings"))
            assert all(warning in self.tool.err for warning in said[-1] or ())
        return cells, said

    def check(self):
        """Restore the end of the archive elsewhere, as after the loss of the site."""
        [self.history_of(n) for n in self.cells]
        assert not self.tool("verify", self.url)["warnings"]
        cells, said = self.restored(self.cells)
        assert not any(said), said
        self.start(*cells.values())
        self.tool.text("cluster", "repair", *cells.values())
        assert self.values(cells) == {self.value}
        [cell.kill() for cell in cells.values()]

    def renew_bases(self):
        def has_base(n):
            last = self.history_of(n).notes[-1].head.last
            return last and last == self.cells[n].info(1)["snapshot_instance"]

        self.archiver.stop()
        for cell in self.cells.values():
            cell.client(1).save()
        with Archiver(self.cells[1], self.url, "--base-every", 1):
            self.archiver = Running(self, self.cells[1])
            wait_until(lambda: all(map(has_base, self.cells)), "new bases")

    # --- events
    def write(self, awaited=None):
        self.value = b"%d" % next(self.numbers)
        with clusters.client(next(iter(self.cells.values()))) as client:
            client.mset_nonatomic(dict.fromkeys(KEYS, self.value))
        return {n: self.history_of(n).url for n in awaited or self.cells}

    def new_site(self, order=None, *words, urls=None):
        """Restore all cells elsewhere. The old site goes on running, and may keep its archiver."""
        [cell.kill() for cell in self.old_site]
        [self.history_of(n) for n in self.cells]
        self.old_site, old_archiver = [*self.cells.values()], self.archiver
        if order or self.random.random() < 0.5:
            old_archiver.stop()
        self.cells, said = self.restored(self.cells, *words, urls=urls)
        assert not any(said) or words, said
        first, *others = self.random.sample([*self.cells.values()], len(self.cells))
        self.start(first)
        for step in (order or self.random.choice(ORDERS)).split():
            if step == "start":
                self.start(*others)
            elif step == "repair":
                self.tool.text("cluster", "repair", *self.cells.values())
            else:
                self.archiver = Running(self, first)
                wait_until(lambda: len(self.archiver.lags()) >= len(self.cells), "a lag for each cell")
        assert self.values(self.cells) == {self.value}
        self.write()
        old_archiver.stop()

    def mistake(self):
        value, moment = self.value, now()
        urls, self.value = self.write(), value
        self.new_site(None, "--until", moment, urls=urls)

    def _move(self, n):
        self.history_of(n)
        (old := self.cells[n]).kill()
        self.cells |= self.restored([n])[0]
        self.start(self.cells[n])
        self.tool.text("cluster", "repair", *self.cells.values())
        assert self.values(self.cells) == {self.value}
        return old

    def one_elsewhere(self):
        old = self._move(self.random.choice([*self.cells]))
        if self.random.random() < 0.5:  # its old machine returns
            self.start(old)
            self.old_site.append(old)
        self.write()

    def in_place(self):
        """Restore one cell at its addresses. An archiver that is given it finds the others, which still serve."""
        n, *others = self.random.sample([*self.cells], len(self.cells))
        self.history_of(n)
        self.archiver.stop()
        (cell := self.cells[n]).kill()
        restore(self.tool, self.url, cell)
        self.start(cell)
        self.archiver = Running(self, cell)
        self.cells[others[0]].client(1).set(clusters.key_in(clusters.slots_of(self.cells[others[0]])), 1)
        self.history_of(others[0])
        self.tool.text("cluster", "repair", *self.cells.values())
        self.write()

    def unarchived(self):
        """Move one cell and write to it, while only another one is archived."""
        n, *others = self.random.sample([*self.cells], len(self.cells))
        [self.history_of(each) for each in self.cells]
        self.archiver.stop()
        self.archiver = Running(self, self.cells[others[0]], one_cell=True)
        self._move(n)
        self.write(others[:1])
        self.tool("verify", self.url, code=1)
        assert f"cell c{n} was repaired at" in self.tool.err and self.cells[n].addresses() in self.tool.err
        said = self.restored([n, others[0]])[1]
        assert all(f"cell c{n} was repaired at" in str(each) for each in said), said
        self.archiver.stop()
        self.archiver = Running(self, self.cells[n])

    def join(self):
        if len(self.cells) < 3:
            n = next(self.ids)
            self.cells[n] = self.cell(n)
            self.start(self.cells[n])
            self.tool.text("cluster", "add", *self.cells.values(), "--yes")
        self.write()

    def leave(self):
        if len(self.cells) < 3:
            self.join()
        n = self.random.choice([*self.cells])
        self.tool.text("cluster", "remove", self.cells[n])
        if self.random.random() < 0.5:
            self.history_of(n)
        self.cells.pop(n).kill()
        self.write()


EVENTS = "new_site", "mistake", "one_elsewhere", "in_place", "unarchived", "join", "leave"


@pytest.fixture
def worlds(tmp_path, tool, monkeypatch):
    for module, name, value in [
        (archiving, "ROUND_S", 0.1), (archiving, "MARK_S", 0.5), (archiving, "LAST_ROUND_S", 0.5),
        (service, "SURVEY_S", 0.1), (verifying, "SETTLE_S", 0.3),
    ]:  # fmt: skip
        monkeypatch.setattr(module, name, value, raising=False)

    @contextmanager
    def world(seed=1):
        with capture_logs(), ExitStack() as stack:  # the archivers' lines would be among those of the tools
            yield World(tmp_path, tool, seed, stack)

    return world


@pytest.mark.long
@pytest.mark.parametrize("order", ORDERS)
def test_the_archiver_of_a_new_site_leaves_the_old_one_alone(worlds, order):
    with worlds() as world:
        world.new_site(order)
        world.check()


@pytest.mark.long
@pytest.mark.parametrize("event", ["one_elsewhere", "in_place", "unarchived"])
def test_a_cell_moves(worlds, event):
    with worlds() as world:
        getattr(world, event)()
        world.check()


@pytest.mark.long
@pytest.mark.parametrize("number", range(4))
def test_a_restore_returns_what_the_application_of_a_cluster_has_used(worlds, fresh_seed, number):
    seed = f"{fresh_seed} {number}"
    with worlds(seed) as world:
        events = world.random.sample(EVENTS, len(EVENTS))
        for at, event in enumerate(events):
            try:
                getattr(world, event)()
                world.check()
            except AssertionError as error:
                error.add_note(f"seed {seed}: {events[: at + 1]}")
                raise


@pytest.mark.long
def test_each_reader_names_a_missing_cell(worlds, tool, tmp_path):
    with worlds() as world:
        tool("backup", world.cells[1], tmp_path / "backup")
    url, lacking = tmp_path / "archive", "lacks 8192 slots (8192-16383): it has nothing of cell c2"
    [part] = tool("verify", url / f"{4711:016x}")["warnings"]
    assert f"`verify {url}`" in part
    shutil.rmtree(url / f"{4712:016x}")
    assert not tool("verify", url, code=1)["complete"] and lacking in tool.err and "--one-cell" in tool.err
    assert tool("verify", url, "--one-cell")["complete"]
    for option, *words in [
        ("--one-cell", "export", url),
        ("--one-cell", "deletions", url),
        ("--allow-partial", "import", url, "--dry-run"),
        ("--one-node", "compare", url, url),
    ]:
        tool.text(*words, code=1)
        assert lacking in tool.err and option in tool.err and "order:" not in tool.out
        tool.text(*words, option)
    assert "order:" in tool.text("export", url / f"{4711:016x}") and lacking in tool.err  # that URL names a part
    tool.text("deletions", url / f"{4711:016x}")
    said = tool("restore", url, "--data", tmp_path / "half")
    assert 0 < said["keys"] < len(KEYS) and lacking in tool.err and "--accept-loss" in tool.err
    assert "Cell c1 has given it slots" in tool.err
    assert lacking in tool("restore", url, "--until", said["instance"], "--data", tmp_path / "other")["warnings"][0]
    (tmp_path / "backup/c2.fpl").unlink()
    tool("verify", tmp_path / "backup", code=1), tool("verify", tmp_path / "backup", "--one-cell")


@pytest.mark.long
def test_a_cell_whose_archive_ends_early_is_named(worlds, tool, tmp_path, monkeypatch):
    with worlds() as world:
        world.archiver.stop()
        world.archiver, moment = Running(world, world.cells[1], one_cell=True), now()
        world.write([1])
    monkeypatch.setattr("fastpaxos_live.ops.archive.wholeness.UNSEEN_MS", 0)
    assert "the archive of cell c2 ends at" in tool("verify", world.url)["warnings"][0]
    assert "the archive of cell c2 ends at" in world.restored([1])[1][0][0]
    assert "cell c2 has them, and its archive reaches only" in world.restored([1], "--until", moment)[1][0][0]


@pytest.mark.long
@pytest.mark.parametrize("event", ["repair", "move"])
def test_a_restore_replays_no_other_cell_without_a_reason(worlds, monkeypatch, event):
    with worlds() as world:
        if event == "repair":
            world.new_site(ORDERS[0])
            world.renew_bases()
        world.write()
        replayed, state_at = [], StoredHistory.state_at
        monkeypatch.setattr(StoredHistory, "state_at", lambda one, *a: replayed.append(one.name) or state_at(one, *a))
        assert world.restored([2], "--until", (now(), world.write())[0])[1] == [None] and replayed == ["c2"]
        assert world.restored([2])[1] == [None] and replayed == ["c2", "c2"]


@pytest.mark.long
def test_a_replaced_cell_that_is_cut_off_and_archived_is_named(worlds, tool):
    with worlds() as world:
        world.renew_bases()
        world.archiver.stop()
        world.archiver = Running(world, world.cells[1], one_cell=True)
        (old := world.cells[2]).kill()
        world.cells |= world.restored([2])[0]
        world.start(world.cells[2])
        tool.text("cluster", "repair", *world.cells.values())
        world.write([1])
        world.archiver.stop()
        [cell.kill() for cell in world.cells.values()]
        world.start(old)
        world.cells[2], world.archiver = old, Running(world, old, one_cell=True)
        wait_until(lambda: "fail" in str(old.client(1).execute_command("CLUSTER NODES")), "c1 to count as down")
        world.history_of(2)
        tool("verify", world.url, code=1)
        assert "cell c2 was repaired at" in tool.err
        assert "cell c2 was repaired at" in str(world.restored([2])[1])


@pytest.mark.long
def test_a_cell_that_joined_after_the_restored_time_is_left_out(worlds, tool):
    with worlds() as world:
        value, moment = world.value, now()
        world.join()
        world.history_of(3)
        world.value = value
        world.cells.pop(3).kill()
        world.new_site(ORDERS[2], "--until", moment)
        world.check()
        rows = [json.loads(line) for line in tool.text("export", world.url).splitlines() if '"key"' in line]
        assert {row["key"]: row["value"] for row in rows} == dict.fromkeys(KEYS, world.value.decode())


@pytest.mark.long
def test_a_repair_first_names_the_cell_that_has_newer_keys(worlds, tool):
    with worlds() as world:
        moment = now()
        world.join()
        world.archiver.stop()
        [world.cells[n].kill() for n in (1, 2)]
        cells = world.restored([1, 2], "--until", moment)[0]
        world.start(*cells.values())
        for words in ["--dry-run"], []:
            first, *others = tool.text("cluster", "repair", *cells.values(), world.cells[3], *words).splitlines()
            assert first.startswith("c3 (") and "newer than the restore of c1" in first
            assert others and "newer" not in str(others)


@pytest.mark.long
def test_a_cell_that_has_left_is_not_missed(worlds, tool, monkeypatch):
    with worlds() as world:
        world.archiver.stop()
        monkeypatch.setattr(service, "SURVEY_S", 600)  # the cell is switched off before the next look
        world.archiver = Running(world, world.cells[1])
        wait_until(lambda: len(world.archiver.lags()) == 2, "both cells")
        world.write()
        tool.text("cluster", "remove", world.cells[2])
        world.cells.pop(2).kill()
        assert world.archiver.stop()
        assert not tool("verify", world.url)["warnings"]


@pytest.mark.long
def test_a_cell_with_the_name_of_one_that_has_left_has_its_metrics(worlds, tool):
    with worlds() as world:
        tool.text("cluster", "remove", world.cells[2])
        world.cells.pop(2).kill()
        world.cells[3] = world.cell(3, "c2")
        world.start(world.cells[3])
        tool.text("cluster", "add", *world.cells.values(), "--yes")
        world.write()
        assert {len(metric.samples) for metric in world.archiver.service.collect()} == {2}


@pytest.mark.long
@pytest.mark.parametrize("is_whole", [True, False])
def test_a_stopped_archiver_exits_with_0_only_if_it_has_all(tmp_path, is_whole):
    with clusters.cluster(tmp_path, 2) as (one, two), Archiver(one, tmp_path / "archive") as archiver:
        archiver.wait_for(one), archiver.wait_for(two)
        if not is_whole:
            two.kill()
        archiver.process.terminate()
        assert archiver.process.wait(60) == (not is_whole)
        assert ("may lack the last writes of cell c2" in archiver.log.read_text()) != is_whole
