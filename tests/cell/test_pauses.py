"""Each reply is right and in time while replicas are stopped, killed and cut off; `make pauses` runs the long form."""

from pathlib import Path

import pytest
from tests.cell.pauses import SCRIPT, Options, run


@pytest.mark.long
@pytest.mark.timed
def test_pauses(tmp_path: Path) -> None:
    found = run(Options(), tmp_path)
    assert found["violations"] == {}, found["examples"]
    assert sum(found["disturbances"].values()) == len(SCRIPT)
    assert found["takeovers"] > 0 and found["near"] >= 4
    assert found["replies"] > 1000
    assert found["gone"] > 10
    assert min(found["jobs"], found["messages"], found["invalidations"]) > 10
    assert found["strangers"] > 100
