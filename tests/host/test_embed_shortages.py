"""A member of an embedded log in a program that returns from its main thread, or uses up its threads."""

import subprocess
import sys
from pathlib import Path

import pytest

from fastpaxos_live.testing import HOST, WAIT_S, free_ports

BEGINNING = """
import os, sys, threading
from pathlib import Path
from fastpaxos_live.embed import Log, MustRebuild
from fastpaxos_live.testing import WAIT_S, wait_until

address, other, data, core = sys.argv[1:]
ends = []

def start(members, name, **options):
    def run():
        try:
            ends.append(log.run())
        except Exception as error:
            ends.append(error)

    log = Log(members, name, Path(data, name), lambda *_: None, cell=5, core=core, **options)
    threading.Thread(target=run).start()
    return log

def notices_loss():
    os.unlink(f"{data}/a/log.00000000")
    assert isinstance(wait_until(lambda: ends, "the end")[-1], MustRebuild), ends

def check(work):
    try:
        work()
    except BaseException as error:
        print(repr(error), file=sys.stderr, flush=True)
        os._exit(1)
    print("done")

log = start({"a": address}, "a", new=True, bootstrap="majority")
log.submit(b"first").result(WAIT_S)
"""

AFTER_THE_MAIN_THREAD = """
def work():
    threading.main_thread().join()
    log.change_members(add={"b": other}).result(WAIT_S)
    joined = start({"a": address, "b": other}, "b", join=True)
    joined.submit(b"second").result(WAIT_S)
    joined.stop()
    assert wait_until(lambda: ends, "the stop").pop() is None
    notices_loss()

threading.Thread(target=check, args=[work]).start()
"""

WITHOUT_THREADS = """
def refuse(thread):
    raise RuntimeError("can't start new thread")

def work():
    threading.Thread.start = refuse
    log.submit(b"second").result(WAIT_S)
    log.stop()
    assert wait_until(lambda: ends, "the stop") == [None], ends

check(work)
"""


def run(program: str, folder: Path, core: str) -> None:
    arguments = [*(f"{HOST}:{port}" for port in free_ports(2)), folder, core]
    done = subprocess.run(
        [sys.executable, "-c", BEGINNING + program, *arguments], capture_output=True, text=True, timeout=3 * WAIT_S
    )
    assert (done.returncode, done.stdout) == (0, "done\n"), done.stderr


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", ["cython", "python"])
def test_members_outlast_the_main_thread(tmp_path: Path, core: str) -> None:
    run(AFTER_THE_MAIN_THREAD, tmp_path, core)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_member_needs_no_thread_after_its_start(tmp_path: Path, core: str) -> None:
    run(WITHOUT_THREADS, tmp_path, core)
