"""The store takes about the memory that it counts, with any size of pages, and says so if it gets none."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from tests.core.store.probes import MIB, SEED, T, apply
from tests.kit.allocator import in_use
from tests.kit.hand import Cell, config

from fastpaxos_live import _core
from fastpaxos_live.testing import request

LAST_BIT = 8 * MIB - 1
PADDING = bytes(8 * MIB)  # a probe encodes no request for a value that is longer than its input
PLAIN_ALLOCATOR = pytest.mark.skipif("libasan" in os.environ.get("LD_PRELOAD", ""), reason="it has its own allocator")

LOADS = {
    "SETBIT": f"DEL a|SETBIT a {LAST_BIT} 1",
    "BITFIELD": f"DEL a|BITFIELD a SET u8 {LAST_BIT} 1",
    "SETRANGE": f"SET a x|SETRANGE a {MIB} x",
    "in steps": "DEL a|" + "|".join(f"SETRANGE a {step * MIB // 8} x" for step in range(1, 9)),
    "APPEND": "COPY source a REPLACE|APPEND a " + "x" * 100,
    "COPY": "DEL a|COPY source a",
    "BITOP": "DEL a|BITOP NOT a source",
    "RENAME": f"SETBIT a {LAST_BIT} 1|RENAME a another",
    "MOVE": f"SETBIT a {LAST_BIT} 1|MOVE a 1|SELECT 1|DEL a|SELECT 0",
    "FLUSHALL": f"FLUSHALL|SETBIT a {LAST_BIT} 1",
    "a deadline that has passed": f"SETBIT a {LAST_BIT} 1|PEXPIREAT a 1",
}


def operations(probe: Any, commands: list[str]) -> list[bytes]:
    """Return the commands as they are in the log."""
    found = []
    for command in commands:
        data = request(*command.encode().split())
        if command.startswith("SELECT"):
            probe.feed(data, T)
        else:
            found.append(probe.encode(data + PADDING * command.startswith(("SETBIT", "SETRANGE", "BITFIELD")))[1])
            assert int.from_bytes(found[-1][:4], "little") == len(found[-1]), found[-1]
    return found


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("load", LOADS)
def test_no_load_takes_memory_that_is_not_counted(load: str) -> None:
    """Log entries are applied as in a replay or a catch-up: many operations each, and no turn between them."""
    probe = _core.Probe(SEED, 8 * MIB, 2)
    probe.put([b"source"], b"s" * MIB)
    value = operations(probe, LOADS[load].split("|")) * 20
    before = in_use() - probe.weighed()[0]
    for _ in range(3):
        apply(probe, T, value)
        assert in_use() - before < probe.weighed()[0] + 4 * MIB


@PLAIN_ALLOCATOR
def test_small_values_take_the_place_of_large_ones() -> None:
    probe = _core.Probe(SEED, 8 * MIB, 2)
    probe.put([b"source"], b"s" * 10_000)
    apply(probe, T, operations(probe, [f"SETBIT {key} {8 * LAST_BIT} 1" for key in range(4)]))
    before = in_use()
    apply(probe, T, operations(probe, ["DEL 0 1 2 3", *(f"COPY source copy{key}" for key in range(3000))]))
    assert in_use() < before + MIB


@PLAIN_ALLOCATOR
def test_a_replay_keeps_no_cleared_keys() -> None:
    cell = Cell("cython", 1).start()
    assert cell.ask(cell.master(), b"DEBUG POPULATE 100000") == b"+OK\r\n"
    assert cell.ask(1, b"FLUSHALL") == cell.ask(1, b"SET a 1") == b"+OK\r\n"
    assert cell.ask(1, b"SET b 1") == b"+OK\r\n"  # now the log says that all others are chosen
    log, replica = cell.log(1), cell.make(config(1, 1))
    before = in_use()
    assert replica.feed_log(log) == len(log) and replica.status()["keys"] == 1
    assert in_use() - before < replica.memory()["used"] + 2 * MIB


VALUE = bytes(255 << 10)  # not a large block, and some pages of any size
KEYS = [b"%d" % number for number in range(64)]
REMOVALS = {"DEL": (b"DEL", *KEYS), "MSET": (b"MSET", *(word for key in KEYS for word in (key, b"short")))}


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("command", REMOVALS)
def test_memory_is_returned_in_steps(command: str) -> None:
    """Each page takes the system about as long as all the rest of a DEL, and the cost of a request has none of them."""
    probe = _core.Probe(3, MIB, 2)
    before = in_use()
    probe.put(KEYS, VALUE)
    levels = [in_use()]
    assert probe.feed(request(*REMOVALS[command]), 1) in (b":64\r\n", b"+OK\r\n")
    levels.append(in_use())
    while probe.tidy():
        levels.append(in_use())
    levels.append(in_use())
    assert max(first - second for first, second in zip(levels, levels[1:], strict=False)) < 5 * MIB
    assert levels[-1] < before + MIB


def child(program: str, **environment: str) -> subprocess.CompletedProcess[str]:
    head = "from fastpaxos_live import _core\nprobe = _core.Probe(3, 1 << 29, 2)\n"
    command = [sys.executable, "-c", head + program]
    return subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, timeout=60)


@PLAIN_ALLOCATOR
def test_a_refused_allocation_leaves_a_line() -> None:
    ended = child("""
import resource
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
resource.setrlimit(resource.RLIMIT_AS, (300 << 20, 300 << 20))
probe.feed(b"SETRANGE a 400000000 x\\r\\n", 1)
""")
    assert ended.returncode == -signal.SIGABRT
    assert re.fullmatch(r"FATAL .*out of memory: .* refused 4000000\d\d bytes.*memory_bytes_max\n", ended.stderr)


WITH_OTHER_PAGES = """
import ctypes, random
random.seed(1)
values = {}
for _ in range(1500):
    key = b"%d" % random.randrange(300)
    values[key] = bytes([random.randrange(1, 256)]) * random.randrange(random.choice((20_000, 250_000)))
    probe.put([key], values[key])
for key, value in values.items():
    assert probe.feed(b"GET %b\\r\\n" % key, 1) == b"$%d\\r\\n%b\\r\\n" % (len(value), value)
given_back = ctypes.c_size_t.in_dll(ctypes.CDLL(None), "given_back")
given_back.value = 0
probe.feed(b"FLUSHALL\\r\\n", 1)
while probe.tidy():
    pass
print(given_back.value / sum(map(len, values.values())))
"""


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("page", [16 << 10, 64 << 10])
def test_larger_pages_are_given_back_without_harm(tmp_path: Path, page: int) -> None:
    library, source = tmp_path / "pages.so", Path(__file__).with_name("pages.c")
    subprocess.run(["gcc", "-shared", "-fPIC", f"-DPAGE={page}", source, "-o", library, "-ldl"], check=True)
    ended = child(WITH_OTHER_PAGES, LD_PRELOAD=str(library))
    assert ended.returncode == 0, ended.stderr
    assert float(ended.stdout) > 0.5
