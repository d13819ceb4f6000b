"""A test that hangs fails within its limit, is named, and leaves no process."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.kit import ROOT

from fastpaxos_live.testing import WAIT_S, wait_until

PLUGINS = ["--disable-plugin-autoload", "-p", "timeout", "-p", "xdist", "-p", "tests.conftest"]
HEAD = '''
import ctypes, os, pathlib, signal, subprocess, time, pytest
from fastpaxos_live.testing import Cell, wait_until

def note(*pids):
    with open("pids", "a") as file:
        print(*pids, file=file)

def is_running(pid):
    try:
        return "zombie" not in pathlib.Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False

def start_a_daemon():
    """It has no parent, no variables, and a session of its own."""
    note(int(subprocess.check_output("setsid env -i sleep 1000 >/dev/null 2>&1 & echo $!", shell=True)))

def expire():
    """Leave a moment of the limit, however long the test has needed so far."""
    signal.setitimer(signal.ITIMER_REAL, 0.05)
'''


def run_tests(folder: Path, text: str, *words: str) -> str:
    """Run these tests, of which one must fail. Return the output when the processes that they have noted are gone."""
    (folder / "test_it.py").write_text(HEAD + text)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *PLUGINS, "-ra", "--tb=short", *words],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=5 * WAIT_S,
    )
    assert done.returncode == 1, done.stdout
    pids = (folder / "pids").read_text().split()
    assert pids
    for status in (Path(f"/proc/{pid}/status") for pid in pids):
        wait_until(lambda status=status: not status.exists() or "zombie" in status.read_text(), f"the end of {status}")
    return done.stdout


def test_a_test_that_sleeps_loses_its_own_processes_and_the_next_one_runs(tmp_path):
    text = """
@pytest.fixture(scope="module")
def server():
    return subprocess.Popen(["sleep", "1000"])

def test_sleeps(server, tmp_path):
    start_a_daemon()
    cell = Cell(tmp_path, replicas=1)
    cell.start()
    note(cell._processes[1].pid)
    with subprocess.Popen(["sleep", "1000"]) as child:  # whose end waits for the child
        note(child.pid)
        expire()
        time.sleep(1000)

def test_next(server, tmp_path):
    wait_until(lambda: not any(map(is_running, open("pids").read().split())), "their end")
    assert server.poll() is None
    note(server.pid)
    with Cell(tmp_path, replicas=1) as cell:
        cell.wait_ready()
"""
    said = run_tests(tmp_path, text, "--timeout=200")
    assert "FAILED test_it.py::test_sleeps - Failed: Timeout" in said and "time.sleep(1000)" in said, said
    assert "1 failed, 1 passed" in said, said


def test_the_teardown_of_a_failed_test_has_a_limit(tmp_path):
    text = """
@pytest.fixture
def stuck():
    yield
    assert signal.getitimer(signal.ITIMER_REAL)[0]
    start_a_daemon()
    expire()
    time.sleep(1000)

def test_fails(stuck):
    assert False
"""
    said = run_tests(tmp_path, text, "--timeout=200")
    assert "ERROR test_it.py::test_fails - Failed: Timeout" in said, said


def test_a_test_fails_although_its_task_swallows_the_error(tmp_path):
    text = """
import asyncio

def test_spins():
    async def spin():
        expire()
        while True:
            pass

    async def main():
        task = asyncio.create_task(spin())
        await asyncio.wait([task])

    start_a_daemon()
    asyncio.run(main())
"""
    said = run_tests(tmp_path, text, "--timeout=200")
    assert "FAILED test_it.py::test_spins - Failed: Timeout" in said, said


def test_a_shared_fixture_that_hangs_loses_its_processes(tmp_path):
    text = """
@pytest.fixture(scope="module")
def server():
    with subprocess.Popen(["sleep", "1000"]) as child:
        note(child.pid)
        expire()
        time.sleep(1000)

def test_needs_it(server):
    pass

def test_next():
    pass
"""
    said = run_tests(tmp_path, text, "--timeout=200")
    assert "ERROR test_it.py::test_needs_it - Failed: Timeout" in said and "1 passed" in said, said


HANGS_OUTSIDE = {
    "in <module>": "start_a_daemon()\ntime.sleep(1000)",
    "in waits": """
import threading

def waits():
    time.sleep(1000)

def test_leaves_a_thread():
    start_a_daemon()
    threading.Thread(target=waits).start()
""",
}


@pytest.mark.long
@pytest.mark.parametrize("place", HANGS_OUTSIDE)
def test_the_import_and_the_exit_have_a_limit(tmp_path, place):
    said = run_tests(tmp_path, HANGS_OUTSIDE[place], "--timeout=5")
    assert "Timeout" in said and place in said.partition('test_it.py", line')[2], said


@pytest.mark.long
@pytest.mark.parametrize("workers", [0, 1])
def test_a_test_that_hangs_in_c_ends_its_process(tmp_path, workers):
    text = """
def test_hangs():
    start_a_daemon()
    mutex, library = ctypes.create_string_buffer(64), ctypes.PyDLL(None)  # which keeps the GIL
    library.pthread_mutex_lock(mutex)
    library.pthread_mutex_lock(mutex)
"""
    said = run_tests(tmp_path, text, "--timeout=5", "-o", "timeout_func_only=true", f"-n{workers}")
    assert "in test_hangs" in said and ("FAILED test_it.py::test_hangs" in said) == bool(workers), said


def test_this_test_has_a_limit(pytestconfig):
    assert signal.getitimer(signal.ITIMER_REAL)[0] or pytestconfig.getoption("timeout") == 0
