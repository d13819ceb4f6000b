"""A bit changes in the memory of a running replica: no client sees it, and the replica recovers (PML 6.2)."""

import json
from collections.abc import Iterator
from pathlib import Path
from struct import pack

import pytest
import redis
from tests.kit import PATIENT

from fastpaxos_live.host.exits import AGAIN
from fastpaxos_live.testing import Cell, wait_until

pytestmark = pytest.mark.unforked

KEY, VALUE = b"a key that is nowhere else", b"a value that is nowhere else, either"


def writable(pid: int) -> Iterator[tuple[int, int]]:
    """Yield the parts of a process's memory that it may have written to: where they begin, and their size."""
    for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
        where, rights, *_ = line.split()
        first, end = (int(part, 16) for part in where.split("-"))
        if rights.startswith("rw"):
            yield first, end - first


def flip(pid: int, core: str, in_key: bool) -> None:
    """Change a bit of the entry in the store, and none of its copies in the log."""
    entry = VALUE if core == "python" else KEY + VALUE  # Python's dictionary has the key elsewhere
    before = KEY if core == "python" else pack("<II", len(KEY), len(VALUE))  # in an operation
    at = 3 if in_key else len(entry) - 3
    changed = 0
    with Path(f"/proc/{pid}/mem").open("r+b", buffering=0) as memory:
        for first, size in writable(pid):
            memory.seek(first)
            try:
                data = memory.read(size)
            except OSError:
                continue
            found = data.find(entry)
            while found >= 0:
                if not data.endswith(before, 0, found):
                    memory.seek(first + found + at)
                    memory.write(bytes([data[found + at] ^ 16]))
                    changed += 1
                found = data.find(entry, found + 1)
    assert changed


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core, in_key", [("cython", False), ("cython", True), ("python", False)])
def test_no_client_sees_a_bit_that_changed(tmp_path: Path, core: str, in_key: bool) -> None:
    with Cell(tmp_path, core=core, lease=PATIENT) as cell:
        cell.wait_ready()
        master = cell.master()
        with cell.client(master) as client:
            client.set(KEY, VALUE)
            client.mset({f"k{number}": number for number in range(2000)})  # the requests before are overwritten
            cell.wait_equal()
            wait_until(lambda: cell.info(master)["memory_sweeps"] > 1, "a check of all entries")
            flip(cell.pid(master), core, in_key)
            with pytest.raises(redis.ConnectionError):
                client.get(KEY)
        assert cell.wait_end(master) == AGAIN
        said = cell.log(master).read_text()
        assert said.count("FATAL memory fault after instance") == 1 and "bit 4 of byte" in said
        with cell.client(cell.master()) as client:
            assert client.get(KEY) == VALUE
        cell.start(master)
        wait_until(lambda: "the memory was at fault, not the disk" in cell.log(master).read_text(), "the verdict")
        assert cell.info(master)["memory_faults"] == 1
        cell.wait_equal()
        wait_until(
            lambda: json.loads((cell.data(master) / "faults.json").read_text())["faults"][0]["at_fault"] == "memory",
            "the verdict in the evidence")
