"""Replicas and tools count all that their control group holds."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest

from fastpaxos_live.config import memory
from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.reconstruct import replay_config
from fastpaxos_live.ops.archive.generation import Generation
from fastpaxos_live.ops.archive.store import open_store
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.undo import room
from fastpaxos_live.server import footprint

MIB = 1 << 20


def group_in(folder, version, used, of_files):
    (folder / "own").write_text("0::/\n" if version == 2 else "4:memory:/\n")
    group = folder if version == 2 else folder / "memory"
    group.mkdir(exist_ok=True)
    names = ("memory.max", "memory.current") if version == 2 else ("memory.limit_in_bytes", "memory.usage_in_bytes")
    for name, size in zip(names, (512 * MIB, used), strict=True):
        (group / name).write_text(f"{size}\n")
    (group / "memory.stat").write_text(f"sock 5\n{'total_' * (version == 1)}inactive_file {of_files}\n")
    return folder, folder / "own"


@pytest.mark.parametrize("version", [1, 2])
def test_the_page_cache_counts_as_free(tmp_path, version):
    place = group_in(tmp_path, version, 500 * MIB, 200 * MIB)
    assert memory.free_bytes(*place) == (212 * MIB, 512 * MIB)
    assert memory.held_in(memory.smallest_group(*place)) == 300 * MIB


def test_a_replay_is_refused_before_the_group_is_full(tmp_path, monkeypatch):
    monkeypatch.setattr(room, "free_bytes", partial(memory.free_bytes, *group_in(tmp_path, 2, 300 * MIB, 0)))
    monkeypatch.setattr(room, "POLL_S", 0)
    with pytest.raises(CommandFailed, match="needs at least 200 MiB of memory, and only 212 MiB of 512 MiB are free"):
        room.Room(200 * MIB)
    watched = room.Room(100 * MIB)
    watched.poll()
    group_in(tmp_path, 2, 460 * MIB, 0)
    with pytest.raises(CommandFailed, match="needs more memory"):
        watched.poll()


def test_a_replica_leaves_room_for_what_else_its_group_holds(tmp_path, monkeypatch):
    place = group_in(tmp_path, 2, 10_000 * MIB, 0)
    monkeypatch.setattr(footprint, "smallest_group", partial(memory.smallest_group, *place))
    monkeypatch.setattr(footprint, "memory_bytes", lambda: 10_000 * MIB)
    replica, health = (
        load_core("cython").Replica(replay_config(Generation(open_store("."), 1, 1).meta)),
        SimpleNamespace(peer_facts=dict),
    )

    async def watch():
        watcher = footprint.Footprint(asyncio.get_running_loop(), replica, health, lambda: 0)
        watcher.start()
        watcher.stop()

    asyncio.run(watch())
    assert 0 < replica.memory()["limit"] < 100 * MIB
