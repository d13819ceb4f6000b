"""What the tests need besides pytest-timeout, which fails a test at its limit and shows the stacks.

* The processes of that test are killed, so that none stays and no teardown waits for one.
* A test that hangs in C takes no signal. Some time after the limit, its process prints the stacks and exits.
* A test fails at its limit even if it catches the error, as asyncio does for a task.
* The teardown of a failed test has a limit, too. So have the import of each file, and the exit.
* No process of the tests outlives pytest, however that ends.
"""

import faulthandler
import os
import resource
import secrets
import signal
import subprocess
import sys
import threading
from collections.abc import Generator
from itertools import count
from typing import Any

import pytest
from tests.kit import reaper

GRACE = 0.1  # of the limit, for the report of a test that has reached it
GRACE_S_MIN = 3.0
OUTSIDE_S = 1200.0  # for the import of a file, which may compile a model checker, unless --timeout is given
EXIT_S = 60.0  # for threads that a test has left


class TimeLimit:
    """The plugin, for a process that runs tests."""

    def __init__(self) -> None:
        self._stderr = os.dup(2)  # during a test it is captured
        self._shared = (secrets.randbits(32) + 1) * reaper.TAGS
        self._tags = count(self._shared + 1)
        self._limit: Any = None  # the settings of the running test
        self._is_running = False  # its timer
        self._has_expired = False  # in the phase of the test that is running
        self._start_reaper()
        reaper.set_tag(self._shared)

    def _start_reaper(self) -> None:
        reaper.set_tag(resource.RLIM_INFINITY)  # it must outlive the kill of a test that has started this pytest
        command = [sys.executable, "-I", "-S", reaper.__file__, str(os.getpid()), str(self._shared)]
        nothing = subprocess.DEVNULL
        self._reaper = subprocess.Popen(command, stdin=nothing, stdout=nothing, stderr=nothing, start_new_session=True)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self) -> Generator[None, object, object]:
        self._limit, self._tag = None, next(self._tags)
        reaper.set_tag(self._tag)
        return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self) -> Generator[None, object, object]:
        self._has_expired = False
        result = yield
        if self._has_expired:
            pytest.fail("Timeout: the test has caught that error, and gone on")
        return result

    pytest_runtest_setup = pytest_runtest_call

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector: pytest.Collector) -> Generator[None, object, object]:
        self._exit_after(collector.config, OUTSIDE_S)
        try:
            return (yield)
        finally:
            faulthandler.cancel_dump_traceback_later()

    @pytest.hookimpl(trylast=True)
    def pytest_unconfigure(self, config: pytest.Config) -> None:
        if any(not thread.daemon for thread in threading.enumerate() if thread is not threading.main_thread()):
            self._exit_after(config, EXIT_S)

    def _exit_after(self, config: pytest.Config, seconds: float) -> None:
        if (given := config.getoption("timeout", None)) != 0:
            faulthandler.dump_traceback_later(min(seconds, given or seconds), exit=True, file=self._stderr)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[Any]) -> Generator[None, object, object]:
        """Spare the processes of a fixture that later tests use, too."""
        before = reaper.own_tag()
        reaper.set_tag(before if fixturedef.scope == "function" else self._shared)
        try:
            return (yield)
        finally:
            reaper.set_tag(before)

    @pytest.hookimpl(wrapper=True, optionalhook=True)
    def pytest_timeout_set_timer(self, settings: Any) -> Generator[None, object, object]:
        result = yield
        self._limit, self._is_running = settings, True
        if callable(fail := signal.getsignal(signal.SIGALRM)):

            def fail_and_kill(*arguments: Any) -> None:
                __tracebackhide__ = True
                try:
                    fail(*arguments)
                except pytest.fail.Exception:
                    self._has_expired = True
                    reaper.kill([self._tag, reaper.own_tag()])  # the second one differs while a shared fixture starts
                    raise
                faulthandler.cancel_dump_traceback_later()  # a debugger holds the test

            signal.signal(signal.SIGALRM, fail_and_kill)
        last_s = settings.timeout + max(GRACE * settings.timeout, GRACE_S_MIN)
        faulthandler.dump_traceback_later(last_s, exit=True, file=self._stderr)
        return result

    @pytest.hookimpl(optionalhook=True)
    def pytest_timeout_cancel_timer(self) -> None:
        self._is_running = False
        faulthandler.cancel_dump_traceback_later()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> None:
        """Start the timer again, which pytest-timeout stops at any failure."""
        if self._limit and not self._is_running:
            item.config.hook.pytest_timeout_set_timer(item=item, settings=self._limit)
