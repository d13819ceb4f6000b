"""An embedded log goes on from one directory, on real files and sockets, in threads of this process."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from fastpaxos_live import embed
from fastpaxos_live.cli.application import run
from fastpaxos_live.disk.datadir import DataDirError
from fastpaxos_live.disk.segments import file_name
from fastpaxos_live.testing import HOST, WAIT_S, free_ports, wait_until

FILLER = ["x" * 2000] * 50  # more than a file of the log


class Program:
    """Its state is the list of all values. It takes a snapshot after the value "snapshot"."""

    def __init__(self, pool, folder, members, name, **options):
        self.state, self._pool = [], pool
        self.log = embed.Log(members, name, folder / name, self._apply, on_snapshot=self._load, cell=5, **options)

    def _apply(self, instance, value):
        self.state.append(value.decode())
        if value == b"snapshot":
            self._taken = self.log.snapshot().taken(json.dumps(self.state).encode())

    def _load(self, instance, data):
        self.state = json.load(data)

    def start(self):
        self.ended = self._pool.submit(self.log.run)
        return self

    def submit(self, *values):
        try:
            return [result.result(WAIT_S) for result in [self.log.submit(value.encode()) for value in values]][-1]
        except embed.Ended as error:
            raise error from self.ended.exception(WAIT_S)

    def snapshot(self):
        instance = self.submit(*FILLER, "snapshot")
        self._taken.result(WAIT_S)
        return instance


def stop(*programs):
    for program in programs:
        program.log.stop()
    for program in programs:
        program.ended.result(WAIT_S)


def agree(state, *programs):
    wait_until(lambda: all(program.state == state for program in programs), "the same values")


def damage(path, text):
    data = path.read_bytes()
    assert text in data
    path.write_bytes(data.replace(text, text.upper()))


@pytest.fixture
def addresses():
    return {name: f"{HOST}:{port}" for name, port in zip("abc", free_ports(3), strict=True)}


@pytest.fixture
def member(tmp_path, addresses, monkeypatch):
    monkeypatch.setattr(embed.member, "SEGMENT_BYTES", 1 << 16)
    programs = []

    def make(name, among="abc", **options):
        programs.append(Program(pool, tmp_path, {each: addresses[each] for each in among}, name, **options))
        return programs[-1]

    with ThreadPoolExecutor(8) as pool:
        yield make
        for program in programs:
            program.log.stop()


@pytest.fixture
def three(member):
    programs = [member(name, new=True).start() for name in "abc"]
    programs[0].submit("first")
    agree(["first"], *programs)
    return programs


def test_the_others_rebuild_from_the_recovered_log_and_its_snapshots(tmp_path, member, three):
    three[0].snapshot()
    three[0].snapshot()
    three[0].submit("last")
    stop(*three)
    for name in "bc":
        shutil.rmtree(tmp_path / name)
        (tmp_path / name).mkdir()
    assert run(["recover", str(tmp_path / "a"), "--yes"]) == 0
    a, b, c = (member(name).start() for name in "abc")
    b.submit("after")
    agree([*three[0].state, "after"], a, b, c)


@pytest.mark.long
@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_program_that_got_lost_values_does_not_go_on_with_them(tmp_path, member, three, is_damaged):
    stop(three[0])
    for value in "lost", "lost, too", "spoilt", "more", "last":
        three[1].submit(value)
    stop(*three[1:])
    assert member("b").log.recover()["rank"] > member("a").log.recover(yes=True)["rank"]
    if is_damaged:  # the member then rebuilds within its run, after it has replayed the sound part
        damage(tmp_path / "b" / file_name(0), b"spoilt")
    a = member("a").start()
    a.submit("after")
    b = member("b").start()
    assert isinstance(b.ended.exception(WAIT_S), embed.MustRebuild) and "lost" in b.state
    agree(["first", "after"], a, member("b").start())


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
def test_members_keep_the_values_that_they_took_after_the_recovery(member, three, restarts):
    stop(*three)
    member("a").log.recover(yes=True)
    b, c = (member(name).start() for name in "bc")
    b.submit("later")
    if restarts:
        stop(b, c)
        b, c = (member(name).start() for name in "bc")
    assert isinstance(member("a").start().ended.exception(WAIT_S), embed.Outnumbered)
    c.submit("last")
    agree(["first", "later", "last"], b, c)


@pytest.mark.long
def test_changed_members_stay(tmp_path, member, addresses):
    founder = member("a", "a", new=True).start()
    founder.submit("founded")
    stop(founder)
    a = member("a", "a").start()  # a sole founder must not grow
    b, c = (member(name, name + "a", join=True).start() for name in "bc")
    a.log.change_members(add={name: addresses[name] for name in "bc"}).result(WAIT_S)
    a.log.change_members(promote=["b", "c"]).result(WAIT_S)
    c.submit("first")
    stop(a, b, c)
    shutil.rmtree(tmp_path / "b")
    c = member("c", "ca", join=True)
    c.log.recover(yes=True)
    c.start().submit("after")
    assert list(c.log.change_members(remove=["a"], force=True).result(WAIT_S)) == ["b", "c"]
    agree(["founded", "first", "after"], c, member("b", "bc", join=True).start())


@pytest.mark.long
@pytest.mark.parametrize("loss", ["snapshot", "meta.json", "log"])
def test_damaged_files_and_the_rank_after_compaction(tmp_path, member, loss):
    a = member("a", "a", new=True).start()
    a.snapshot()
    a.snapshot()
    stop(a)
    newest = max((tmp_path / "a").glob("snapshot.*"))
    if loss == "snapshot":
        damage(newest, b'"snapshot"')
    for pattern in {"meta.json": ["meta.json", "reserve"], "log": ["log.*"]}.get(loss, []):
        for path in (tmp_path / "a").glob(pattern):
            path.unlink()
    assert member("a", "a").log.recover(yes=True)["rank"][0] == 0
    recoveries = member("a", "a").log.recover()["rank"][0]
    again = member("a", "a").start()
    agree(a.state, again)
    for _ in range(3):
        again.snapshot()
    stop(again)
    assert member("a", "a").log.recover()["rank"][0] == recoveries > 0


def test_the_epoch_rises_across_a_recovery_from_an_older_log(tmp_path, member):
    def epoch_of_a_run(**options):
        a = member("a", "a", **options).start()
        a.submit("value")
        epoch = a.log.status().epoch
        stop(a)
        return epoch

    epoch_of_a_run(new=True)
    shutil.copytree(tmp_path / "a", tmp_path / "copy")
    lost = max(epoch_of_a_run() for _ in range(3))
    shutil.rmtree(tmp_path / "a")
    (tmp_path / "copy").rename(tmp_path / "a")
    member("a", "a").log.recover(yes=True)
    a = member("a", "a").start()
    assert isinstance(a.log.execute(b"of the lost history", epoch=lost).exception(WAIT_S), embed.Fenced)
    epoch = a.log.status().epoch
    a.log.execute(b"snapshot", epoch=epoch).result(WAIT_S)
    a._taken.result(WAIT_S)
    stop(a)
    assert lost < epoch < epoch_of_a_run() < epoch + 10


def test_a_wrong_directory_is_refused(tmp_path, member):
    a = member("a", "a", new=True).start()
    a.submit("first")
    with pytest.raises(DataDirError, match="in use"):
        member("a", "a").log.recover(yes=True)
    stop(a)
    (tmp_path / "a").rename(tmp_path / "b")
    with pytest.raises(DataDirError, match="another replica"):
        member("b").log.recover(yes=True)
    with pytest.raises(DataDirError, match="No such file"):
        member("a").log.recover(yes=True)
