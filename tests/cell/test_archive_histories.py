"""Which history of an archive the tools take, after losses, drills, recoveries and empty starts."""

import random
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import Event

import pytest
from structlog.testing import capture_logs
from tests.cell.test_archive import now, restore
from tests.cell.test_undo import SMALL, compact
from tests.kit.archives import Archiver, Tools

from fastpaxos_live.codec.stamps import EPOCHS
from fastpaxos_live.ops.archive import archiver as archiving
from fastpaxos_live.ops.archive.reading import histories_at
from fastpaxos_live.ops.archive.store import open_store
from fastpaxos_live.ops.migrate.write.target import Target
from fastpaxos_live.testing import Cell, wait_until
from fastpaxos_live.text import parse_address


@pytest.fixture
def tool(capsys):
    return Tools(capsys)


def serving(cell):
    """Wait for the one replica of a cell, and return its number. `wait_ready` would write."""
    return wait_until(lambda: cell.info(1)["serving"], "the master")


class Site:
    """A cell of one replica, and its archiver in a thread. The list `writes` names all that clients have written."""

    def __init__(self, world):
        self.world, self.cell = world, Cell(world.folder / f"site-{len(world.sites)}", 1)
        self.archiver = self.history = None
        self.archived = []  # the writes in its history
        world.sites.append(self)

    def start(self, *, archives=True):
        """Return the error with which the archiver refuses the cell, if it does."""
        self.cell.start(1)
        self.client = self.cell.client(serving(self.cell))
        if not archives:  # the archive will know its beginning only to the second
            wait_until(lambda: time.time() > self.cell.info(1)["epoch"] // EPOCHS, "the next second")
            return None
        self.stop, cell = Event(), Target(parse_address(self.cell.addresses()))
        self.archiver = archiving.Archiver(cell, open_store(self.world.url), archiving.Options(2, 1), self.stop)
        self.result = self.world.threads.submit(self.archiver.run)
        return self.catch_up()

    def catch_up(self):
        committed = self.cell.info(1)["instance_committed"]
        counts = self.archiver.counts
        wait_until(lambda: self.result.done() or counts.is_current and counts.instance >= committed, "the archiver")
        if self.result.done():
            self.archiver = None
            assert isinstance(refusal := self.result.exception(), archiving.OtherHistory), refusal
            return refusal
        self.history, self.archived = self.archiver._generation.url, self.writes()
        return None

    def writes(self):
        return self.client.lrange("writes", 0, -1)

    def write(self, who):
        self.client.rpush("writes", f"{who} {time.time()}")
        if self.archiver:
            assert self.catch_up() is None
            self.world.last_writer = who

    def lose_power(self):
        self.cell.kill()
        if self.archiver:
            self.stop.set()
            self.archiver = self.result.result()


class World:
    """Plays events, and knows what the application has used."""

    def __init__(self, folder, tool, seed, stack):
        self.folder, self.url, self.tool, self.random = folder, str(folder / "archive"), tool, random.Random(seed)
        self.sites, self.last_writer, self.has_rivals = [], "application", False
        self.threads = stack.enter_context(ThreadPoolExecutor(16))
        stack.callback(lambda: [site.lose_power() for site in self.sites])
        self.used = [Site(self)]  # by the application, in that order
        self.used[0].start()
        self.write()

    @property
    def wanted(self):
        return next(site for site in reversed(self.used) if site.history)

    def check(self):
        """Ask for the end of the archive. Return whether it is the wanted one."""
        code = self.tool.code("restore", self.url, "--data", self.folder / "none", "--dry-run", "--json")
        said, wanted = self.tool.err, self.wanted
        if code:
            assert self.has_rivals and "name one of these" in said and wanted.history in said, said
            return False
        taken = self.tool.json()["history"]
        if taken != wanted.history:
            is_same = any((site.history, site.archived) == (taken, wanted.archived) for site in self.sites)
            assert is_same or self.last_writer != "application", said
            # Nothing shows that a cell without an archiver was running.
            assert ("warning" if wanted is self.used[-1] else "began last") in said
        return taken == wanted.history

    def restored(self, *words):
        site = Site(self)
        url = self.url if self.check() and not (words and self.has_rivals) else self.wanted.history
        if self.tool.code("restore", url, "--config", site.cell.config, "--name", "r1", *words):
            assert words and "lacks that moment" in self.tool.err, self.tool.err  # retention was faster
            self.sites.pop()
            return None
        return site

    def move_to(self, site, writes):
        assert site.start(archives=self.random.random() < 0.75) is None or self.has_rivals
        assert site.writes() == writes
        self.used.append(site)
        self.last_writer = "application" if site.history else self.last_writer
        if self.random.random() < 0.7:
            self.write()

    # --- events
    def write(self):
        self.used[-1].write("application")

    def loss(self):
        self.used[-1].lose_power()
        self.move_to(self.restored(), self.wanted.archived)

    def mistake(self):
        site, moment = self.used[-1], now()
        writes = site.writes()
        self.write()
        site.lose_power()
        if site.history and (earlier := self.restored("--until", moment)):
            self.move_to(earlier, writes)
        else:
            self.loss()

    def recovery(self):
        old, site = self.used[-1], Site(self)
        writes = old.writes()
        old.lose_power()
        shutil.copytree(old.cell.data(1), site.cell.data(1))
        shutil.copy(old.cell.directory / "secret", site.cell.directory)
        self.tool.text("recover", site.cell.data(1), "--yes")
        self.move_to(site, writes)

    def empty_start(self):
        self.used[-1].lose_power()
        assert "founded anew" in str((site := Site(self)).start())
        site.write("application")
        site.lose_power()
        self.loss()

    def drill(self):
        site, self.has_rivals = self.restored(), True
        assert site.start() is None
        if self.random.random() < 0.7:
            site.write("drill")
        site.lose_power()

    def old_site(self):
        if down := [site for site in self.used if not site.cell.running()]:
            site, self.has_rivals = self.random.choice(down), True
            site.start()  # one that had no archiver may have got the generation of another, and is refused then
            if self.random.random() < 0.4:
                site.write("stray")


PLAIN = "write", "loss", "mistake", "recovery"
EVENTS = *PLAIN, "empty_start", "drill", "old_site"


def play(folder, tool, monkeypatch, seed, events):
    monkeypatch.setattr(archiving, "ROUND_S", 0.1)
    monkeypatch.setattr(archiving, "MARK_S", 0.5)
    monkeypatch.setattr(archiving, "LAST_ROUND_S", 0, raising=False)
    with capture_logs(), ExitStack() as stack:  # the archivers' lines would be among those of the tools
        world = World(folder, tool, seed, stack)
        for number, event in enumerate(events):
            try:
                getattr(world, event)()
                world.check()
            except AssertionError as error:
                error.add_note(f"seed {seed}: {events[: number + 1]}")
                raise


@pytest.mark.long(but=1)
@pytest.mark.parametrize("events", [("mistake", "old_site", "drill", "write"), ("loss", "empty_start", "recovery")])
def test_a_short_sequence_of_events(tmp_path, tool, monkeypatch, events):
    play(tmp_path, tool, monkeypatch, 1, events)


@pytest.mark.long
@pytest.mark.parametrize("number", range(8))
def test_a_restore_returns_what_the_application_has_used(tmp_path, tool, monkeypatch, fresh_seed, number):
    seed = f"{fresh_seed} {number}"
    play(tmp_path, tool, monkeypatch, seed, random.Random(seed).choices(EVENTS if number % 4 else PLAIN, k=10))


def archive_all(cell, url, **options):
    with Archiver(cell, url, **options) as archiver:
        archiver.wait_for(cell)
        archiver.stop()


def restored(tool, url, folder, *words, **options):
    restore(tool, url, cell := Cell(folder, 1, **options), *words)
    return cell


@pytest.mark.long
def test_an_old_site_counts_only_with_a_write_of_a_client(tmp_path, tool):
    url = tmp_path / "archive"
    with Cell(tmp_path / "old", 1) as old:
        old.client(1).set("orders", 1)
        archive_all(old, url)
        with restored(tool, url, tmp_path / "new") as new:
            old.client(1).set("lock", 1, px=3000)
            new.client(1).set("orders", 1000)
            archive_all(new, url)
            old.restart()
            wait_until(lambda: not old.client(1).exists("lock"), "the expiry")
            archive_all(old, url)
            [[first, second]] = histories_at(str(url)).values()
            assert first.latest_ms > second.latest_ms
            assert tool("restore", url, "--data", tmp_path / "copy")["history"] == second.url
            assert "the one that began last" in tool.err and "warning: another history was running" in tool.err

            old.client(1).delete("orders")
            archive_all(old, url)
            tool("restore", url, "--data", tmp_path / "none", code=1)
            assert f"{first.url} has a write at" in tool.err and second.url in tool.err
            assert f"{first.url} has a write at" in tool("verify", url)["warnings"][0]
            for cell, history in (old, first), (new, second):
                cell.client(1).set("cart", 1)
                cell.client(1).flushall()
                archive_all(cell, url)
                found = tool("deletions", cell, "--archive", url)["deletions"]
                assert history.url in found[-1]["undo"]
            archive_all(old, url)
            tool("undo", new, "--archive", url, "--before", found[-1]["instance"])
            assert new.client(1).get("orders") == b"1000"


@pytest.mark.long
@pytest.mark.parametrize("was_restored", [False, True])
def test_a_cell_that_was_founded_anew_is_refused_across_a_gap(tmp_path, tool, was_restored):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1, limits=SMALL | {"undo_s": 0}) as cell:
        cell.client(1).set("orders", 5000)
        if was_restored:
            tool("backup", cell, tmp_path / "move.fpl")
            cell.kill()
            tool("restore", tmp_path / "move.fpl", "--config", cell.config, "--name", "r1", "--discard-newer")
            cell.start(1)
            cell.wait_ready()
        with Archiver(cell, url) as running:
            running.wait_for(cell)
            found_anew(cell)
            compact(cell)
            with Archiver(cell, url) as later:
                for archiver in running, later:
                    assert archiver.process.wait(60) == 1
                    assert "was founded anew at 20" in (said := archiver.log.read_text()) and "a new URL" in said
    assert tool("restore", url, "--data", tmp_path / "copy")["keys"] == 1 and not tool.err


def found_anew(cell):
    """Start a cell with --new, after its disk is lost."""
    cell.kill()
    shutil.rmtree(cell.data(1))
    cell._begun.clear()
    cell.start(1)
    cell.wait_ready()


@pytest.mark.long
def test_each_restore_of_one_moment_is_a_history_of_its_own(tmp_path, tool):
    url = tmp_path / "archive"
    with Cell(tmp_path / "cell", 1) as cell:
        cell.client(1).set("k", "first")
        moment = now()
        archive_all(cell, url)
    for name in "drill", "real":
        with restored(tool, url, tmp_path / name, "--until", moment) as cell:
            assert cell.client(1).set("k", name, get=True) == b"first"
            archive_all(cell, url)
    with restored(tool, url, tmp_path / "last") as cell:
        assert cell.client(1).get("k") == b"real"


@pytest.mark.long
def test_a_time_takes_no_history_that_merely_reaches_it(tmp_path, tool):
    url, rehearsal = tmp_path / "archive", ("--data", tmp_path / "none", "--dry-run")
    with Cell(tmp_path / "old", 1) as old:
        old.client(1).set("orders", 1)
        early = now()
        old.client(1).set("orders", 2)
        archive_all(old, url)
        old.kill()
        outage = now()
        with restored(tool, url, tmp_path / "new", "--until", early) as new:
            unwritten = now()
            new.client(1).set("orders", 1000)
            archive_all(new, url)
        [[first, second]] = histories_at(str(url)).values()
        assert tool("restore", url, "--until", unwritten, *rehearsal)["history"] == second.url
        late = now()
        old.start(1)
        serving(old)
        archive_all(old, url)
        tool("restore", url, "--until", late, *rehearsal, code=1)  # only the old site, which is idle, reaches so far
        assert f"{second.url} was in use by then" in tool.err and first.url in tool.err

        old.client(1).set("orders", 3)
        later = now()
        old.client(1).set("orders", 4)
        archive_all(old, url)
        assert tool("restore", url, "--until", later, *rehearsal)["history"] == first.url
        assert f"only an earlier history has that moment, so this takes {first.url}" in tool.err
    for path in Path(first.url).glob("*/*"):  # as if the old site had never returned
        if path.parent.name == "end" or path.parent.name == "log" and int(path.name) > first.committed:
            path.unlink()
    tool("restore", url, "--until", outage, *rehearsal, code=1)  # the new site has only `early` of that time
    assert f"{first.url} was in use by then" in tool.err
