"""The service test passes on this checkout, and finds a planted bug; `make pauses` runs the long form."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.cell.pauses import main
from tests.cell.pauses_faults import FAULTS, WORKS
from tests.cell.pauses_service import TRIES, Options, run_apart
from tests.kit import ROOT

pytestmark = pytest.mark.long


def test_each_fault_once() -> None:
    command = [sys.executable, "-m", "tests.cell.pauses", "--replicas=3", "--operations=10000", "--rate=1000", "--json"]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE)
    found = json.loads(done.stdout)
    assert (done.returncode, found["violations"], found["without_effect"]) == (0, {}, []), done.stdout.decode()
    assert {*found["faults"], *found["unavailable"]} >= {*FAULTS, *WORKS, "upgrade"}
    assert found["operations"] >= 10_000
    seen = "conditions that held", "session retries", "revocations", "reads by followers", "rounds with a witness"
    for what in seen:
        assert found["counts"][what], what


def test_a_fault_that_never_takes_effect_fails_the_run(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def nothing(*_: object) -> bool:
        return False

    monkeypatch.setitem(FAULTS, "stop", FAULTS["stop"]._replace(strike=nothing))
    assert main(["--replicas=3", "--operations=1", "--rate=200", "--only=stop"]) == 1
    shown = capsys.readouterr().out
    assert all(text in shown for text in (f"stop 0/{TRIES}", "NOT TESTED: stop", "no violation")), shown


def test_followers_that_read_without_a_lease_are_found(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "src", source := tmp_path / "src")
    file = source / "fastpaxos_live/reference/log/paxos.py"
    right = "return M.holder_may_read(self.machines, self.time.now)"
    assert right in file.read_text()
    file.write_text(file.read_text().replace(right, "return self.machines.holder.until > 0"))
    found = run_apart(Options(seconds=40, rate=500, core="python", kinds=("cut",), source=source, kept_in=tmp_path))
    if found["unavailable"]:
        pytest.skip(found["unavailable"]["cut"])
    assert "stale read" in found["violations"], found
    assert main(["--check", f"{found['kept']}/history.jsonl.gz"]) == 1
