"""A file with a line of JSON for each finished test, by which a run of pytest goes on where another one ended."""

import json
from contextlib import suppress

import pytest


def read(path):
    """Return the latest entry of each test, by its id. It has `test`, `outcome`, `seconds`, and maybe a `reason`."""
    entries = {}
    for line in path.read_text().splitlines() if path.exists() else ():
        with suppress(ValueError):  # a full disk or a kill may have cut it short
            entry = json.loads(line)
            entries[entry["test"]] = entry
    return entries


class Ledger:
    """The plugin of the option `--ledger`."""

    def __init__(self, path):
        self.path = path
        self.running = {}

    def pytest_configure(self, config):
        self.is_worker = hasattr(config, "workerinput")
        if self.is_worker:  # one that replaces a crashed worker must collect what the others did
            self.passed = config.workerinput["passed"]
        else:
            self.passed = {test for test, entry in read(self.path).items() if entry["outcome"] == "passed"}

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node):
        node.workerinput["passed"] = self.passed

    @pytest.hookimpl(trylast=True)  # the choice of cases needs them all
    def pytest_collection_modifyitems(self, config, items):
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid in self.passed])
        items[:] = [item for item in items if item.nodeid not in self.passed]

    def pytest_runtest_logreport(self, report):
        if self.is_worker:
            return
        entry = self.running.setdefault(report.nodeid, {"test": report.nodeid, "outcome": "not run", "seconds": 0})
        entry["seconds"] = round(entry["seconds"] + report.duration, 3)
        entry.update(report.user_properties)
        if report.failed:
            entry |= {"outcome": "failed", "reason": report.longreprtext}
        elif report.skipped and not hasattr(report, "wasxfail"):
            entry |= {"outcome": "skipped", "reason": report.longrepr[2].removeprefix("Skipped: ")}
        elif report.when == "call":
            entry["outcome"] = "passed"
        if report.failed or report.when == "teardown":
            with self.path.open("a") as file:
                print(json.dumps(entry), file=file)

    def pytest_sessionfinish(self, session, exitstatus):
        if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self.passed:
            session.exitstatus = pytest.ExitCode.OK
