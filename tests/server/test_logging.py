"""The queue before stderr: no reader can hold up a replica, and every line is either written or counted."""

import fcntl
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from fastpaxos_live.server import logging
from fastpaxos_live.server.logging import LineQueue

LINES = 3000


def lines_until(reader: int, last: bytes) -> list[bytes]:
    data = b""
    while not data.endswith(last):
        data += os.read(reader, 1 << 16)
    return data.splitlines()


def flooded(blocking: bool = True) -> tuple[LineQueue, int]:
    """Return a queue that got many more lines than its pipe holds, and the end of the pipe that was not read."""
    reader, writer = os.pipe()
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
    os.set_blocking(writer, blocking)
    queue = LineQueue(writer, lambda count: f"dropped {count}\n")
    for number in range(LINES):
        queue.write(b"%099d\n" % number)
    queue.write(b"FATAL\n")
    return queue, reader


def assert_all_voteed(lines: list[bytes]) -> None:
    number = 0
    for line in lines[:-1]:
        if gap := re.fullmatch(rb"dropped (\d+)", line):
            number += int(gap[1])
        else:
            assert int(line) == number
            number += 1
    assert (number, lines[-1]) == (LINES, b"FATAL")


@pytest.fixture(autouse=True)
def no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging, "WRITE_S", 0.0)


@pytest.mark.parametrize("blocking", [True, False])
def test_the_oldest_lines_go_and_are_counted(monkeypatch: pytest.MonkeyPatch, blocking: bool) -> None:
    monkeypatch.setattr(logging, "QUEUE_BYTES", 10_000)
    queue, reader = flooded(blocking)
    assert queue._bytes <= 10_000 and queue.dropped > LINES // 2
    assert_all_voteed(lines_until(reader, b"FATAL\n"))


def test_an_exit_writes_all_lines_for_a_reader(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging, "DRAIN_S", 60.0)
    queue, reader = flooded()
    with ThreadPoolExecutor() as pool:
        lines = pool.submit(lines_until, reader, b"FATAL\n")
        queue.drain()
        os.close(queue.fileno())  # as the exit does
        assert len(lines.result()) == LINES + 1


def test_an_exit_gives_up_without_one_and_keeps_the_last_lines_longest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging, "DRAIN_S", 0.0)
    monkeypatch.setattr(logging, "LAST_S", 0.0)
    queue, reader = flooded()
    queue.drain()
    lines = lines_until(reader, b"FATAL\n")
    assert_all_voteed(lines)
    assert len(lines) < LINES // 2


def test_lines_that_fail_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging, "WRITE_S", 60.0)
    reader, writer = os.pipe()
    descriptor = os.open("/dev/full", os.O_WRONLY)
    queue = LineQueue(descriptor, lambda count: f"dropped {count}\n")
    queue.write(b"one\n")
    queue.write(b"two\nthree\n")
    os.dup2(writer, descriptor)  # there is space again
    queue.write(b"four\n")
    assert os.read(reader, 100) == b"dropped 3\nfour\n"


FAILING = """
import logging, sys, structlog
from fastpaxos_live.server.logging import configure_logging
configure_logging(log_format=sys.argv[1])
def check(password):
    raise ValueError("no good")
try:
    check(sys.argv[2])
except ValueError as error:
    structlog.get_logger().exception("ours")
    structlog.get_logger().error("of a callback", exc_info=error)
    logging.exception("of a library")
    raise
"""


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_a_traceback_shows_no_variables(log_format: str) -> None:
    """They may hold a password, and structlog's default renderer prints them."""
    ended = subprocess.run([sys.executable, "-c", FAILING, log_format, "hush"], capture_output=True, text=True)
    said = ended.stdout + ended.stderr
    assert said.count("ValueError: no good") == 4 and "hush" not in said
