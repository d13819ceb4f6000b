"""`import --follow` with keys that are left out, that the cell can't take, that are large, or that never rest."""

import pytest
import redis
from tests.cell.test_following import after_the_load, move, moving  # noqa: F401
from tests.cell.test_moving_back import port, running  # noqa: F401
from tests.kit.following import CAUGHT_UP, fill, writing

from fastpaxos_live.ops.migrate.follow import fence, verify
from fastpaxos_live.ops.migrate.follow.source import Shard
from fastpaxos_live.testing import connect, wait_until

# ruff: noqa: F811
HUGE = bytes(20_000_000)
ALL_TYPES = """for n = 1, ARGV[1] do
    local m = redis.call('INCR', 'n')
    redis.call('HSET', 'h', m, m) redis.call('SADD', 's', m) redis.call('ZADD', 'z', m / 7, m)
    redis.call('RPUSH', 'l', m) redis.call('XADD', 'x', m, 'f', m) redis.pcall('XGROUP', 'CREATE', 'x', 'g', 0)
    redis.call('XREADGROUP', 'GROUP', 'g', 'a', 'STREAMS', 'x', '>') end"""
RIGHTS = "+psync +replconf +info +acl|list +function|list ~* +@read +select +client|pause +client|unpause +config|get"


def test_the_cell_refuses_other_writes(move, monkeypatch):
    def write():
        with pytest.raises(redis.ReadOnlyError):
            move.here("SET", "stray", 1)

    after_the_load(monkeypatch, write)
    move.cut_over()
    assert move.here("SET", "own", 1)


def test_a_write_that_is_too_large_does_not_end_the_copy(move, monkeypatch):
    def write():
        move.there("MSET", "a", HUGE, "beside", 1)
        move.there("RENAME", "a", "b")
        move.there("INCR", "beside")
        move.there("SET", "b", "small", "EX", 9000)

    after_the_load(monkeypatch, write)
    assert "can't repeat 'MSET' 'a'" in move.cut_over()
    assert move.here("MGET", "a", "b", "beside") == [None, b"small", b"2"] and move.here("TTL", "b") > 0


@pytest.mark.long
def test_a_key_that_stays_too_large_is_missed_by_the_next_process_too(move):
    move.there("SET", "a", "old")
    with move.follower() as follower:
        follower.wait_for(CAUGHT_UP)
        move.there("SET", "a", HUGE)
        follower.wait_for('db0 "a" is missing')
        move.there("SET", "later", 1)
        wait_until(lambda: move.here("KEYS", "*") == [b"later"], "the copy goes on")
    said = move.cut_over("--dry-run", code=1)
    assert "would be resumed" in said and 'db0 "a"' in said
    assert "1 keys would be deleted" in move.cut_over("--dry-run", "--replace", "--exclude", "a")
    assert "1 keys can't be copied" in move.cut_over("--no-compare", code=1)
    move.there("SET", "a", "new")
    assert "resumed" in move.cut_over("--no-compare") and move.here("GET", "a") == b"new"


@pytest.mark.long
def test_replace_passes_a_command_that_the_cell_lacks(moving, monkeypatch):
    with moving(release="Redis 8") as move:
        with monkeypatch.context() as patch:
            after_the_load(patch, lambda: (move.there("ARSET", "a", 0, "x"), move.there("DEL", "a")))
            assert "lacks this command" in move.cut_over(code=1)
        assert "beginning anew" in move.cut_over("--replace")


@pytest.mark.long
def test_stored_distances_arrive_to_their_last_digit(move, monkeypatch):
    move.there("GEOADD", "shops", *(word for n in range(300) for word in (13 + n / 311, 52 + n * n % 97 / 97, n)))
    search = "GEOSEARCHSTORE near shops FROMLONLAT 13.4 52.5 BYRADIUS 50 km STOREDIST"
    after_the_load(monkeypatch, lambda: move.there(*search.split()))
    move.cut_over()
    move.run("compare", move.url, move.cell)


@pytest.mark.long
def test_keys_and_databases_are_left_out_or_mapped_under_writes(moving):
    selection = "--exclude", "*[13]", "--db", "0:4,3:0"
    with moving("--repl-backlog-size", "64mb", release="Redis 8") as move:
        fill(move.port, 120)
        with writing(move.port, 120) as writer:
            with move.follower(*selection) as follower:
                follower.wait_for(CAUGHT_UP)
                writer.wait_rounds(200)
                assert follower.process.poll() is None, follower.said
            assert "other options" in move.cut_over(code=1)
            assert "resumed" in move.cut_over(*selection)
        move.run("compare", move.url, move.cell, "--as-replica", *selection)
        with connect(int(move.cell.rpartition(":")[2]), db=4) as mapped:
            assert int(mapped.get("counted")) == writer.counted and not mapped.keys("*[13]")


def test_keys_that_never_rest_are_compared_before_the_pause_with_the_manuals_rights(move, monkeypatch):
    def read_and_change(*args):
        found = read(*args)
        move.there("EVAL", ALL_TYPES, 0, 1)
        return found

    read, fence_masters = Shard.read, fence.Fence.fence_masters
    move.there("EVAL", ALL_TYPES, 0, 200)
    move.there("ACL", "SETUSER", "mover", "on", ">word", *RIGHTS.split(), "+config|set")
    move.url = move.url.replace("//", "//mover:word@")
    monkeypatch.setattr(verify, "LARGE_BYTES", 0)
    monkeypatch.setattr(Shard, "read", read_and_change)
    monkeypatch.setattr(
        fence.Fence, "fence_masters", lambda *args: (move.there("CONFIG", "RESETSTAT"), fence_masters(*args))[1])
    assert "no difference" in move.cut_over("--no-users") and int(move.here("GET", "n")) > 220
    assert b"keyspace_hits:0\r" in move.there("INFO")


@pytest.mark.long
@pytest.mark.parametrize("stray", [
    "HSET h 700 other", "HSET h more 1", "HEXPIRE h 9000 FIELDS 1 700", "SMOVE s t 700", "ZINCRBY z 1e-9 700",
    "LSET l 700 other", "XDEL x 700", "XACK x g 700", "XCLAIM x g b 0 700", "XGROUP CREATE x more 0"])
def test_pages_show_a_difference_anywhere(moving, monkeypatch, stray):
    with moving(release="Redis 8") as move:
        move.there("EVAL", ALL_TYPES, 0, 900)
        monkeypatch.setattr(verify, "LARGE_BYTES", 0)
        after_the_load(monkeypatch, lambda: move.spoil(*stray.split()))
        key = next(word for word in stray.split() if word.islower())
        assert f'db0 "{key}"' in move.cut_over(code=1)


@pytest.mark.parametrize("release", ["Redis 7", pytest.param("Valkey 9", marks=pytest.mark.long)])
def test_a_dry_run_says_whether_the_source_takes_a_replica(moving, release):
    with moving(release=release) as move:
        move.there("SET", "k", 1)
        assert "1 keys would be" in move.cut_over("--dry-run")
        assert b"sync_full:0" in move.there("INFO") and not move.is_held() and not move.here("DBSIZE")
        move.there("ACL", "SETUSER", "default", "-psync")
        assert "takes no replica" in move.cut_over("--dry-run", code=1)
        assert "--follow would fail" in move.run("import", "--dry-run", move.url)


@pytest.mark.long
def test_a_selection_without_keys_closes_nothing(move):
    move.there("SET", "k", 1)
    said = move.cut_over("--match", "typo:*", code=1)
    assert "1 are not selected" in said and "the whole source" in said and move.there("SET", "open", 1)


@pytest.mark.long
def test_a_position_that_overflows_still_knows_its_source(moving, monkeypatch):
    renames = "for n = 1, 100 do redis.call('SET', 't', n) redis.call('RENAME', 't', string.rep('k', 999) .. n) end"
    with moving() as move, moving() as other:
        move.there("ACL", "SETUSER", "default", "-dump")
        with monkeypatch.context() as patch:
            after_the_load(patch, lambda: move.there("EVAL", renames, 0))
            assert "100 keys can't be copied" in move.cut_over("--exclude", "t", code=1)
        assert "not from the data" in other.cut_over("--exclude", "t", code=1)
        assert "100 keys were loaded" in move.cut_over("--exclude", "t")
