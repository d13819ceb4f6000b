"""Collections of both cores beside a plain model, with the invariants of the trees, their copies and their memory."""

from bisect import bisect_left, insort
from itertools import islice
from math import inf
from random import Random
from typing import Any

import pytest

from fastpaxos_live._core import ForestProbe
from fastpaxos_live.codec.collection import Collection, is_sound, position_of
from fastpaxos_live.spec.collections import (
    PACKED_BYTES_MAX,
    TREE_EXTRA,
    TREE_MAIN,
    TYPE_HASH,
    TYPE_LIST,
    TYPE_SET,
    TYPE_STREAM,
    TYPE_ZSET,
)

TYPES = {"hash": TYPE_HASH, "set": TYPE_SET, "list": TYPE_LIST, "zset": TYPE_ZSET, "stream": TYPE_STREAM}
each_type = pytest.mark.parametrize("kind", TYPES.values(), ids=TYPES)
Row = tuple[bytes, bytes, float]
ALL = 1 << 60


def by_score(row: Row) -> tuple[float, bytes]:
    return row[2], row[0]


class Trial:
    """One collection in both cores, and its model: for each tree a list of rows, in any order for a hash or set."""

    def __init__(self, kind: int, seed: int) -> None:
        self.kind, self.random, self.forest = kind, Random(seed), ForestProbe()
        self.cores: list[Any] = [Collection(kind), self.forest.new(kind)]
        self.model: list[list[Row]] = [[], []]
        self.frozen: list[tuple[list[Any], list[list[Row]]]] = []
        self.style = ["wide", "integers", "mixed", "short"][seed % 4]
        self.height = 0

    def both(self, method: str, *arguments: Any) -> Any:
        """Return what both cores return; of an iterator, the first records."""
        results = [getattr(core, method)(*arguments) for core in self.cores]
        if method.endswith(("walk", "scan")):
            results = [list(islice(result, 12)) for result in results]
        assert repr(plain(results[0])) == repr(results[1]), (method, arguments)  # repr tells -0 from 0
        return results[1]

    def text(self) -> bytes:
        random = self.random
        if self.style == "integers":
            return b"%d" % random.randint(-9999, 9999) if random.random() < 0.999 else b"+1"
        size = {"short": 1, "wide": 240, "mixed": random.choice([0, 3, 8, 20, 254, 255, 700])}[self.style]
        size = 20_000 if random.random() < 0.002 else size
        return b"\xff" * size + random.randbytes(random.choice([0, 1, 2, 2, 2]))

    def score(self) -> float:
        return self.random.choice([0.0, -0.0, 1.0, inf, -inf, 5e-324, -5e-324, *(self.random.uniform(-9, 9),) * 5])

    def member(self, t: int, known: float) -> tuple[bytes, Row | None]:
        rows = self.model[t]
        if rows and self.random.random() < known:
            row = self.random.choice(rows)
            return row[0], row
        member = self.text()
        return member, next((row for row in rows if row[0] == member), None)

    def rank(self, count: int) -> int:
        return self.random.choice([0, count, self.random.randint(0, count)])

    def put(self, t: int) -> None:
        rows = self.model[t]
        if self.kind == TYPE_LIST:
            rank, member = self.rank(len(rows)), self.text()
            replaces = rank < len(rows) and self.random.random() < 0.2
            self.both("replace" if replaces else "insert", rank, member)
            rows[rank : rank + replaces] = [(member, b"", 0.0)]
            return
        member, old = self.member(t, 0.2)
        value = self.text() if self.kind in (TYPE_HASH, TYPE_STREAM) else b""
        score = self.score() if self.kind == TYPE_ZSET else 0.0
        if self.kind == TYPE_ZSET:
            is_new = self.both("put_score", member, score)
        elif self.kind == TYPE_STREAM:
            is_new = self.both("ordered_put", t, member, value)
        else:
            is_new = self.both("put", member, value)
        assert is_new == (old is None)
        if old:
            rows.remove(old)
        insort(rows, (member, value, score), key=by_score)

    def delete(self, t: int, most: int) -> None:
        rows = self.model[t]
        if self.kind != TYPE_LIST and most == 1:
            member, old = self.member(t, 0.8)
            deleted = self.on_tree(t, "delete", member)
            assert deleted == (old is not None)
            if old:
                rows.remove(old)
            return
        size = self.random.randint(0, min(most, len(rows)))
        first = self.rank(len(rows) - size)
        if self.kind in (TYPE_HASH, TYPE_SET):
            gone = {row[0] for row in islice(self.cores[0].walk(first), size)}
            rows[:] = [row for row in rows if row[0] not in gone]
        else:
            del rows[first : first + size]
        self.on_tree(t, "remove", first, first + size)

    def on_tree(self, t: int, method: str, *arguments: Any) -> Any:
        if self.kind == TYPE_STREAM:
            return self.both("ordered_" + method.removesuffix("_of"), t, *arguments)
        return self.both(method, *arguments)

    def read(self, t: int) -> None:
        rows = self.model[t]
        first, end = sorted([self.rank(len(rows)), self.rank(len(rows))])
        up, down = self.on_tree(t, "walk", first), self.on_tree(t, "walk", end - 1, True)
        size = self.on_tree(t, "bytes_of", first, end)
        if self.kind not in (TYPE_HASH, TYPE_SET):
            assert (up, down) == (rows[first : first + 12], rows[max(end - 12, 0) : end][::-1])
            assert size == sum(len(row[0]) + len(row[1]) for row in rows[first:end])
        member, row = self.member(t, 0.5)
        if self.kind == TYPE_ZSET:
            score = self.score()
            assert self.both("score_of", member) == (row and row[2])
            assert self.both("rank", score, member) == bisect_left(rows, (score, member), key=by_score)
            assert self.both("rank_of_score", score) == sum(row[2] < score for row in rows)
            assert self.both("rank_of_score", score, True) == sum(row[2] <= score for row in rows)
        elif self.kind != TYPE_LIST:
            assert self.on_tree(t, "get", member) == (row and row[1])
        if self.kind == TYPE_STREAM:
            assert self.both("ordered_rank", t, member) == bisect_left(rows, (member,))
        elif self.kind != TYPE_LIST:
            self.both("scan", self.random.choice([0, 1 << 32, position_of(member), position_of(member) + 1]))

    def check(self, cores: list[Any], model: list[list[Row]]) -> None:
        """Compare all of a collection."""
        for name in ("count", "is_packed", "total_bytes", "longest", "memory", "damaged"):
            assert getattr(cores[0], name) == getattr(cores[1], name), name
        for core in cores:
            rows = list(core.walk())
            assert (sorted(rows) if self.kind in (TYPE_HASH, TYPE_SET) else rows) == model[TREE_MAIN]
            assert self.kind != TYPE_STREAM or list(core.ordered_walk(TREE_EXTRA)) == model[TREE_EXTRA]
            if self.kind in (TYPE_HASH, TYPE_SET, TYPE_ZSET) and not core.is_packed:
                assert list(core.scan(0)) == sorted((position_of(row[0]), row) for row in rows)
        assert cores[0].value() == cores[1].value()
        assert not cores[0].count or (is_sound(cores[0].value()) and self.forest.is_sound(cores[0].value()))
        assert not cores[1].damaged

    def freeze(self) -> None:
        """Keep a copy, go on with an old one or drop one; then all memory belongs to one of those that are left."""
        self.frozen.append(([core.share() for core in self.cores], [list(rows) for rows in self.model]))
        if self.random.random() < 0.3:
            self.frozen.append((self.cores, self.model))
            self.cores, self.model = self.frozen.pop(self.random.choice([-2, -2, -3]) % len(self.frozen))
        while len(self.frozen) > 2:
            self.check(*self.frozen.pop(self.random.randrange(len(self.frozen))))
        blocks = self.cores[1].blocks()
        for cores, _ in self.frozen:
            blocks |= cores[1].blocks()
        if self.random.random() < 0.5:  # otherwise changes meet garbage
            self.forest.sweep(ALL)
            assert self.forest.held == sum(blocks.values())

    def step(self, grows: bool, size: int) -> None:
        t = TREE_EXTRA if self.kind == TYPE_STREAM and self.random.random() < 0.2 else TREE_MAIN
        for core in self.cores:
            core.changed = False
        if self.random.random() < (0.9 if grows else 0.2):
            self.put(t)
        else:
            self.delete(t, self.random.choice([1, 1, 3] if grows else [1] * 40 + [9] * 9 + [size // 3]))
        assert self.cores[0].changed == self.cores[1].changed
        self.both("value")
        self.height = max(self.height, self.cores[1].height)
        if self.random.random() < 0.1:
            self.read(t)
        if self.random.random() < 3 / size:
            self.freeze()
        if self.random.random() < 0.02 and not self.cores[0].is_packed:
            self.both("verify", self.random.randrange(2 * len(self.model[t]) + 1), self.random.randrange(5000))

    def run(self, size: int, waves: int) -> None:
        for _ in range(waves):
            for _ in range(size):
                self.step(True, size)
            self.check(self.cores, self.model)
            while self.model[TREE_MAIN]:
                self.step(False, size)
        for copy in (self.cores, self.model), *self.frozen:
            self.check(*copy)
            copy[0].clear()
        self.forest.sweep(ALL)
        assert self.forest.held == 0


def plain(result: Any) -> Any:
    if isinstance(result, list):
        return list(map(plain, result))
    return tuple(map(plain, result)) if isinstance(result, tuple) else result


@each_type
@pytest.mark.parametrize("seed", range(4))
def test_both_cores_follow_the_model(kind, seed):
    Trial(kind, seed).run(400 if seed == 0 else 250, 1)


@pytest.mark.long
@each_type
@pytest.mark.parametrize("seed", range(4, 12))
def test_both_cores_follow_the_model_in_deep_trees(kind, seed):
    trial = Trial(kind, seed)
    trial.run(*((9000, 1) if seed == 4 else (1200, 2)))
    assert seed != 4 or trial.height >= 3


def add(core: Any, kind: int, member: bytes) -> None:
    if kind == TYPE_LIST:
        core.insert(core.count, member)
    elif kind == TYPE_ZSET:
        core.put_score(member, len(member))
    elif kind == TYPE_STREAM:
        core.ordered_put(TREE_MAIN, member, b"value")
    else:
        core.put(member, b"value")


def filled(core: Any, kind: int, count: int, width: int = 14) -> Any:
    for i in range(count):
        add(core, kind, b"m%0*d" % (width - 1, i))
    return core


def test_packed_collections_keep_the_order_that_redis_shows():
    for new in Collection, ForestProbe().new:
        fields, numbers = new(TYPE_HASH), new(TYPE_SET)
        for member in b"7", b"-20", b"100", b"7":
            fields.put(member, b"value")
            numbers.put(member)
        assert [row[0] for row in fields.walk()] == [b"7", b"-20", b"100"]
        assert [row[0] for row in numbers.walk()] == [b"-20", b"7", b"100"]
        for number in range(1000, 1509):
            numbers.put(b"%d" % number)
        assert (numbers.count, numbers.is_packed) == (512, True)
        numbers.put(b"0")
        numbers.remove(1, 513)
        assert not numbers.is_packed


@pytest.mark.parametrize("kind", [TYPE_HASH, TYPE_SET, TYPE_LIST, TYPE_ZSET])
def test_the_limit_of_bytes_is_exact(kind):
    for new in Collection, ForestProbe().new:
        room = PACKED_BYTES_MAX - len(filled(new(kind), kind, 1, 2).value()) + 2
        assert len(filled(new(kind), kind, 1, room).value()) == PACKED_BYTES_MAX
        assert not filled(new(kind), kind, 1, room + 1).is_packed


@each_type
def test_both_cores_refuse_the_same_values(kind):
    random, forest, core = Random(kind), ForestProbe(), Collection(kind)
    for member in b"1", b"2", b"3", b"-4":
        add(core, kind, member)
    verdicts = set()
    for _ in range(1500):
        value = bytearray(core.value())
        for _ in range(random.randint(1, 2)):
            value[random.randrange(len(value))] = random.choice([0, 1, 2, 3, 4, 5, 6, 49, 50, 127, 128, 248, 255])
        damaged = bytes(value[: random.choice([None, None, random.randrange(len(value))])])
        verdicts.add(is_sound(damaged))
        assert forest.is_sound(damaged) == is_sound(damaged), damaged
    assert verdicts == {False, True}


@each_type
@pytest.mark.parametrize("width", [14, 300])
def test_corruption_is_found_on_use_and_by_the_scrubber(kind, width):
    for finder in "walk", "verify":
        for core in Collection(kind), ForestProbe().new(kind):
            filled(core, kind, 130, width).flip(77)
            assert not core.damaged
            if finder == "walk":
                next(core.walk(77))
            else:
                position = core.verify(0, 500)
                while position:
                    position = core.verify(position, 500)
            assert core.damaged


@pytest.mark.parametrize("depth", [1, 2, 3])
@pytest.mark.parametrize(("place", "by"), [(0, 1), (700, -1), (2400, 1), (2999, -1)])
def test_a_corrupt_count_shifts_no_rank_unseen(depth, place, by):
    core = filled(ForestProbe().new(TYPE_ZSET), TYPE_ZSET, 3000, 250)
    assert core.height == 3
    below, seen = core.miscount(place, depth, by), 0
    for rank in range(3, 2997, 7):
        member = b"m%0249d" % rank
        if not below.start - 2 < rank <= below.stop:  # a leaf whose own count is wrong ends the process
            core.damaged = False
            assert next(core.walk(rank))[0] == member or core.damaged
            core.damaged = False
            assert core.rank(250, member) == rank or core.damaged
            seen += core.damaged
    assert seen or below.stop == core.count  # no other rank depends on the last child


@pytest.mark.parametrize("size", [31, 32, 68, 161, 1536])
def test_the_checksum_of_a_leaf_finds_flipped_bits(size):
    checksum = ForestProbe().checksum
    for data in 0, Random(size).getrandbits(8 * size):
        checksums = {checksum((data ^ 1 << bit).to_bytes(size)) for bit in range(8 * size)}
        assert checksum(data.to_bytes(size)) not in checksums
        assert 8 * size - len(checksums) <= size // 16  # two that are equal stand for a pair of bits that cancels out


@each_type
def test_a_change_of_a_copy_costs_one_path_and_freeing_goes_in_steps(kind):
    forest = ForestProbe()
    core = filled(forest.new(kind), kind, 20_000)
    held = forest.held
    assert 0.85 < core.memory / held < 1.25
    copy = core.share()
    add(copy, kind, b"m0000000010000+")
    assert 0 < forest.copied < 10_000
    del core, copy
    assert forest.held >= held
    assert forest.sweep(50_000)
    assert held - 100_000 < forest.held < held - 30_000
    other = filled(forest.new(kind), kind, 15_000)
    assert forest.held == sum(other.blocks().values()), "allocations have freed the garbage"


@each_type
def test_a_long_member_costs_its_neighbours_nothing(kind):
    forest = ForestProbe()
    core = forest.new(kind)
    add(core, kind, b"m" * (8 << 20))
    copy, hashed = core.share(), forest.hashed
    filled(copy, kind, 100)
    assert forest.hashed - hashed < 1 << 20
    assert forest.copied < 1000


def test_a_range_of_a_list_is_removed_without_a_look_at_its_members():
    forest = ForestProbe()
    core = filled(forest.new(TYPE_LIST), TYPE_LIST, 70_000)
    hashed = forest.hashed
    core.remove(5, 69_995)
    assert forest.hashed - hashed < 200_000
    assert [int(row[0][1:]) for row in core.walk()] == [*range(5), *range(69_995, 70_000)]
    assert len(core.blocks()) <= 8
