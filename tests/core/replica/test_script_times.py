"""The scripts of a batch run at one instant, yet time and chance are as fine as in Redis."""

from collections import Counter

import pytest
from tests.access.guarded import Connection, Guarded
from tests.core.replica.test_scripts import ANY, agree, say, script

NOW = script("local now = redis.call('TIME') return now[1] * 1e6 + now[2]")
HOUR_MS = 3_600_000


@pytest.fixture
def cell(core: str) -> Guarded:
    return Guarded(core, redirect=2)


def times(client: Connection, count: int) -> list[int]:
    return [*map(int, say(client, *[NOW] * count))]


def is_rising(numbers: list[int]) -> bool:
    return numbers == sorted(set(numbers))


def test_time_rises_from_script_to_script_and_keeps_to_the_clock(cell: Guarded, where: str) -> None:
    client, began_ms = cell.connect(cell.place(where)), cell._wall(cell.serving)
    seen = times(client, 1200)
    assert is_rising(seen) and began_ms <= seen[0] // 1000 <= seen[-1] // 1000 <= cell._wall(cell.serving)


def test_scripts_wait_for_the_next_millisecond_when_one_is_spent(cell: Guarded) -> None:
    client, step = cell.connect(cell.serving), cell.step
    cell.step = lambda: step(2)  # many batches share a millisecond
    seen = [us for _ in range(4) for us in times(client, 300)]
    assert is_rising(seen) and 999 in {us % 1000 for us in seen}
    assert seen[-1] // 1000 <= cell._wall(cell.serving) + 1
    assert client.ask("SET k v") == b"+OK\r\n"


def test_time_stands_within_a_transaction_and_agrees_with_the_ids_of_streams(cell: Guarded) -> None:
    client = cell.connect(cell.serving)
    first, second, id = say(client, NOW, "MULTI", NOW, NOW, "XADD s * f v", "EXEC")[-1].strip("[]").split()
    assert first == second and id == f"{int(first) // 1000}-0"


def test_a_master_whose_clock_is_behind_goes_on_from_the_time_that_it_inherits(cell: Guarded) -> None:
    client, others = cell.connect(cell.serving), set(cell.ids) - {cell.serving}
    times(client, 1)
    cell.run(2000)
    client.send(NOW, NOW)
    cell.step()
    cell.cut = {(cell.serving, id, channel) for id in others for channel in (0, 1)}  # they never hear of the commit
    before = [int(client.reply()[1:]) for _ in range(2)]
    cell.wall_ms = {id: ms - HOUR_MS for id, ms in cell.wall_ms.items()}
    cell.fail_over()
    began = cell.now
    seen = times(cell.connect(cell.serving), 1200)
    assert is_rising(before + seen) and seen[0] // 1000 == before[-1] // 1000 + 1
    assert seen[-1] - seen[0] < cell.now - began < 100_000


def test_a_master_repeats_no_time_while_its_clock_catches_up_with_the_log(cell: Guarded) -> None:
    """The entry that it inherits is so little ahead that the log time stands still for a moment."""
    client, others = cell.connect(cell.serving), set(cell.ids) - {cell.serving}
    times(client, 1)
    cell.run(80)
    client.send(NOW, NOW)
    cell.step()
    cell.cut = {(cell.serving, id, channel) for id in others for channel in (0, 1)}
    before = [int(client.reply()[1:]) for _ in range(2)]
    cell.wall_ms = {id: ms - HOUR_MS for id, ms in cell.wall_ms.items()}
    cell.fail_over()
    assert is_rising(before + times(cell.connect(cell.serving), 2))


def test_time_follows_a_clock_offset_back(cell: Guarded) -> None:
    client = cell.connect(cell.serving)
    [before] = times(client, 1)
    cell[cell.serving].propose_offset(-HOUR_MS)
    cell.run(10)
    seen = times(client, 3)
    assert is_rising(seen) and 0 < seen[0] + 1000 * HOUR_MS - before < 100_000


def test_time_that_is_held_stands_still(cell: Guarded) -> None:
    client = cell.connect(cell.serving)
    say(client, 'FPL.FOLLOW "" a')
    [held] = set(times(client, 3))
    assert held % 1000 == 0


def test_the_microseconds_of_lone_scripts_are_a_usable_seed(cell: Guarded) -> None:
    client = cell.connect(cell.serving)
    seen = [times(client, 1)[0] for _ in range(100)]
    assert len({us % 1000 for us in seen}) > 80 and len({us % 10 for us in seen}) == 10


def test_a_new_interpreter_does_not_repeat_the_random_numbers_of_its_batch(cell: Guarded) -> None:
    draw, greedy = script("return math.random(1e9)"), script("return ('x'):rep(2^28)")
    first, _, second, _, third = say(cell.connect(cell.serving), draw, greedy, draw, greedy, draw)
    assert len({first, second, third}) == 3


def test_randomkey_is_fair_to_the_keys_that_its_batch_has_written(cell: Guarded) -> None:
    client = cell.connect(cell.serving, "MSET old 1 changed 1 gone 1")
    draws = "local keys = {} for i = 1, 300 do keys[i] = redis.call('RANDOMKEY') end return keys"
    for lines, keys in (["SET new 1"], 4), (["SET changed 2", "DEL gone", "MSET a 1 b 1 c 1"], 6):
        drawn = Counter(say(client, *lines, script(draws))[-1].strip("[]").split())
        assert len(drawn) == keys and min(drawn.values()) > 150 / keys, drawn


def test_a_script_can_drain_a_database_by_randomkey(core: str) -> None:
    cell, count = Guarded(core, redirect=2), 2000 if core == "cython" else 100
    client = cell.connect(cell.serving, "MSET " + " ".join(f"k{number} v" for number in range(count)))
    drain = "local n = 0 for key in function() return redis.call('RANDOMKEY') or nil end do "
    drain += "n = n + redis.call('DEL', key) end return n"
    assert say(client, script(drain), "DBSIZE") == [str(count), "0"]


@pytest.mark.parametrize("draw", ["SPOP s", "SRANDMEMBER s", "HRANDFIELD h", "ZRANDMEMBER z"])
def test_equal_draws_of_a_batch_differ(cell: Guarded, draw: str) -> None:
    client = cell.connect(cell.serving)
    fill = ["SADD s 1 2 3 4", "HSET h 1 v 2 v 3 v 4 v", "ZADD z 0 1 0 2 0 3 0 4"]
    for line in draw, script(ANY, f"0 {draw}"):
        assert len(set(say(client, *[*fill, line] * 40)[3::4])) == 4
        assert len(set(say(client, "MULTI", *[*fill, line] * 40, "EXEC")[-1].strip("[]").split()[3::4])) == 4
    agree(cell)


def test_two_cells_differ_in_their_microseconds(core: str) -> None:
    """The cells of a cluster have the same milliseconds, and programs take TIME for a unique name."""

    def seen(cell_id: int) -> set[int]:
        cell = Guarded(core, redirect=2, cell_id=cell_id)
        client = cell.connect(cell.serving)
        return {times(client, 1)[0] for _ in range(50)}

    first, second = seen(4711), seen(4712)
    assert len({us // 1000 for us in first} & {us // 1000 for us in second}) > 10 and len(first & second) < 3
