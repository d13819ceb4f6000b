"""The heap of a replica has huge pages, and memory still goes back to the system."""

import os
import re
import resource
import subprocess
from array import array
from contextlib import ExitStack
from mmap import PAGESIZE
from pathlib import Path

import pytest
import redis
from tests.cell.test_small_containers import LIMITED, MIB, peak_of

from fastpaxos_live.config.memory import memory_bytes
from fastpaxos_live.server.memory import allows_huge_pages
from fastpaxos_live.testing import LONG_LEASE, Cell, Connection, free_ports, request, wait_until

AHEAD = 26 * MIB  # of the heap's end may be unused
SMALL = bytes(1000)
PAGE_FLAGS, OF_HUGE_PAGE = "/proc/kpageflags", 1 << 22

# The product asks for none there, which the first test covers.
needs_huge_pages = pytest.mark.skipif(not allows_huge_pages(memory_bytes()), reason="needs huge pages of 2 MiB")


def heap(pid):
    """Return the heap's resident bytes, those in huge pages, and those that the kernel may still add by itself."""
    resident = huge = fillable = 0
    for part in re.split(r"\n(?=[0-9a-f]+-)", Path(f"/proc/{pid}/smaps").read_text()):
        if "[heap]" in part:
            sizes = {name: int(size) << 10 for name, size in re.findall(r"^(\w+): +(\d+) kB", part, re.M)}
            resident, huge = resident + sizes["Rss"], huge + sizes["AnonHugePages"]
            fillable += (sizes["Size"] - sizes["Rss"]) * (" hg" in part)
    return resident, huge, fillable


def in_cut_huge_pages(pid):
    """Return the bytes that the heap has returned, but that the kernel keeps as parts of huge pages. 0 without root."""
    if not os.access(PAGE_FLAGS, os.R_OK):
        return 0
    ranges = re.findall(r"^(\w+)-(\w+) .*\[heap\]", Path(f"/proc/{pid}/maps").read_text(), re.M)
    first, end, kept = int(ranges[0][0], 16), int(ranges[-1][1], 16), 0
    with open(f"/proc/{pid}/pagemap", "rb") as pages, open(PAGE_FLAGS, "rb") as flags:
        for at in range(first + -first % (2 * MIB), end, 2 * MIB):
            entries = array("Q", os.pread(pages.fileno(), 2 * MIB // PAGESIZE * 8, at // PAGESIZE * 8))
            frames = [entry % (1 << 55) for entry in entries if entry >> 63]
            if frames and array("Q", os.pread(flags.fileno(), 8, frames[0] * 8))[0] & OF_HUGE_PAGE:
                kept += (len(entries) - len(frames)) * PAGESIZE
    return kept


def fill(client, numbers, value=SMALL):
    """Write until all are there or the memory is full, and return whether it is."""
    step = max(1, MIB // 4 // len(value))
    try:
        for first in range(0, len(numbers), step):
            client.mset({f"{len(value)}:{number}": value for number in numbers[first : first + step]})
    except redis.exceptions.OutOfMemoryError:
        return True
    return False


def delete(client, numbers, value=SMALL):
    for first in range(0, len(numbers), 1000):
        client.delete(*(f"{len(value)}:{number}" for number in numbers[first : first + 1000]))


@pytest.mark.parametrize(
    ("mode", "size", "memory", "is_allowed"),
    [
        ("always [madvise] never", 2 * MIB, 1024 * MIB, True),
        ("[always] madvise never", 2 * MIB, 1024 * MIB, True),
        ("always madvise [never]", 2 * MIB, 1024 * MIB, False),
        ("always [madvise] never", 512 * MIB, 64 << 30, False),
        ("always [madvise] never", 2 * MIB, 1023 * MIB, False),
    ],
)
def test_huge_pages_must_suit_the_kernel_and_the_memory(tmp_path, mode, size, memory, is_allowed):
    assert not allows_huge_pages(memory, tmp_path)
    (tmp_path / "enabled").write_text(f"{mode}\n")
    (tmp_path / "hpage_pmd_size").write_text(f"{size}\n")
    assert allows_huge_pages(memory, tmp_path) == is_allowed


@needs_huge_pages
@pytest.mark.long
def test_data_has_huge_pages_also_after_a_start_and_returns_them_for_good(tmp_path):
    with Cell(tmp_path, 1, fsync="never", lease=LONG_LEASE, limits={"snapshot_log_bytes": 0}) as cell:
        empty, *asked = heap(cell.pid(1))
        assert not asked[1]
        fill(cell.client(1), range(300_000))
        for source in "requests", "log", "snapshot":
            if source != "requests":
                assert source == "log" or cell.client(1).save()
                assert cell.stop(1) == 0
                cell.start(1)
                cell.wait_ready()
            resident, huge, _ = heap(cell.pid(1))
            assert huge > 0.6 * resident > 150 * MIB, source
        cell.client(1).flushall()
        wait_until(lambda: heap(cell.pid(1))[0] < empty + 50 * MIB, "the memory")
        assert heap(cell.pid(1))[2] < AHEAD


@needs_huge_pages
@pytest.mark.long
@pytest.mark.parametrize("value", [SMALL, bytes(100_000)], ids=len)
def test_the_kernel_is_not_asked_to_fill_the_gaps_of_deleted_keys(tmp_path, value):
    count, run = 300 * MIB // len(value), 400_000 // len(value)
    with Cell(tmp_path, 1, fsync="never", lease=LONG_LEASE, limits={"snapshot_log_bytes": 0}) as cell:
        fill(cell.client(1), range(count), value)
        full = heap(cell.pid(1))[0]
        delete(cell.client(1), [number for number in range(count) if number % run], value)
        wait_until(lambda: heap(cell.pid(1))[0] < full // 2, "the memory", 60)
        assert heap(cell.pid(1))[2] < AHEAD


@needs_huge_pages
@pytest.mark.long
@pytest.mark.parametrize("run", [14, 400])
def test_a_start_frees_the_gaps_that_its_log_has_left(tmp_path, run):
    count = 200_000
    with Cell(tmp_path, 1, fsync="never", lease=LONG_LEASE, limits={"snapshot_log_bytes": 0}) as cell:
        fill(cell.client(1), range(count))
        full = heap(cell.pid(1))[0]
        delete(cell.client(1), [number for number in range(count) if number % run])
        assert cell.stop(1) == 0
        cell.start(1)
        cell.wait_ready()
        resident, _, fillable = heap(cell.pid(1))
        assert resident < 0.6 * full and fillable < AHEAD
        assert in_cut_huge_pages(cell.pid(1)) < AHEAD


def may_get_huge_pages(pid):
    return "THP_enabled:\t1" in Path(f"/proc/{pid}/status").read_text()


@needs_huge_pages
def test_the_kernel_is_told_when_they_are_off_until_a_restart_finds_them_on(tmp_path):
    with Cell(tmp_path, restarts=True, limits={"huge_pages": False}) as cell:
        follower = cell.master() % 3 + 1
        cell.client(follower).setbit("bitmap", 100_000_000, 1)
        cell.wait_equal()
        assert not may_get_huge_pages(cell.pid(follower)) and cell.info(follower)["huge_pages"] == "off"
        cell.config.write_text(cell.config.read_text().replace("huge_pages = false", "huge_pages = true"))
        cell.wait_counting()
        cell.member("move", f"r{follower}=127.0.0.1:{(port := free_ports(1, (0, 1000, 2000))[0])}")  # it restarts
        cell.ports[follower] = port
        wait_until(lambda: cell.info(follower)["huge_pages"] == "on", "the restart")
        assert may_get_huge_pages(cell.pid(follower))


@needs_huge_pages
@pytest.mark.long
def test_a_setting_turns_them_off(tmp_path):
    with Cell(tmp_path, 1, fsync="never", limits={"huge_pages": False}) as cell:
        fill(cell.client(1), range(100_000))
        assert not re.search(r"\[heap\]\n(\w+:.*\n)+?VmFlags:.* hg", Path(f"/proc/{cell.pid(1)}/smaps").read_text())


@needs_huge_pages
@pytest.mark.long
def test_a_replica_stays_within_its_container_with_waiting_clients_and_with_other_sizes(tmp_path):
    size, count, clients = 1024 * MIB, 1_000_000, min(9990, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 200)
    prefix = ["unshare", "--map-root-user", "--mount", "sh", "-c", LIMITED, str(size)]
    if subprocess.run([*prefix, "true"]).returncode:
        pytest.skip("it needs user namespaces")  # to show the replica a limit without the rights of root
    cell = Cell(tmp_path, 1, fsync="never", lease=LONG_LEASE, limits={"snapshot_log_bytes": 0})
    cell.launch = lambda command, **options: subprocess.Popen([*prefix, *command], **options)
    with cell, ExitStack() as stack:
        client = cell.client(1)
        assert fill(client, range(count))
        before, huge, _ = heap(cell.pid(1))
        for _ in range(clients):
            stack.enter_context(Connection(cell.ports[1])).send(request(b"BLPOP", b"jobs", b"0"))
        wait_until(lambda: client.info("clients")["blocked_clients"] == clients, "the waiters")
        assert huge > before // 2 and heap(cell.pid(1))[0] - before < 4096 * clients + 4 * MIB
        delete(client, [number for number in range(count) if number % 400])
        wait_until(lambda: heap(cell.pid(1))[0] < before // 2, "the memory", 60)
        assert fill(client, range(1000), bytes(2 * MIB))
        assert peak_of(cell.pid(1)) + heap(cell.pid(1))[2] < size
