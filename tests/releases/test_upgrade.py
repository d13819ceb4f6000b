"""`upgrade`, `status --check` and FPL.UPGRADE, on the data that the last release has stored."""

import json
from pathlib import Path

import pytest
import redis
from tests.kit import PATIENT
from tests.releases.recorded import RELEASES, unpack
from tests.releases.test_stored import served

from fastpaxos_live.cli.application import run
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_MIN
from fastpaxos_live.testing import HOST, Cell


def test_a_stored_cell_keeps_its_level_until_the_upgrade_is_finished(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def said(code: int, *words: str) -> str:
        capsys.readouterr()
        assert run([*words, address]) == code, capsys.readouterr()
        return "".join(capsys.readouterr())

    def formats() -> set[int]:
        return {json.loads((cell.data(i) / "meta.json").read_text())["format"] for i in cell.ids}

    unpack(RELEASES[-1], tmp_path)
    with Cell(tmp_path / "three", lease=PATIENT) as cell:
        address = ",".join(f"{HOST}:{port}" for port in cell.ports.values())
        assert "the upgrade is not finished" in said(0, "status", "--wait", "1m")
        assert said(0, "upgrade", "status").startswith(f"cell test: level {LEVEL_MIN}, a rollback is possible\n")

        master = cell.master()
        down, other = (i for i in cell.ids if i != master)
        cell.kill(down)
        refusal = f"r{down} ({HOST}:{cell.ports[down]}) does not answer. Nothing was changed"
        assert refusal in said(1, "upgrade", "finish")
        assert json.loads(said(0, "upgrade", "status", "--json"))["next"]["replica"] == f"r{down}"
        assert "does not answer" in said(3, "status", "--check")
        for i, level, error in (
            (master, LEVEL_MAX, f"r{down} is not connected"), (other, LEVEL_MAX, "only the master"),
            (master, LEVEL_MAX + 1, f"to level {LEVEL_MAX}"),
        ):  # fmt: skip
            with cell.client(i) as client, pytest.raises(redis.ResponseError, match=error):
                client.execute_command("FPL.UPGRADE", level)
        assert formats() == {LEVEL_MIN + 3}

        cell.start(down)
        said(0, "status", "--wait", "1m")
        for _ in range(2):
            assert said(0, "upgrade", "finish", "--ignore-readers").endswith(
                f"level {LEVEL_MAX} on all replicas; a rollback is no longer possible\n")
        result = json.loads(said(0, "upgrade", "status", "--json"))
        assert (result["level"], result["rollback_possible"], result["next"]["action"]) == (LEVEL_MAX, False, "none")
        assert formats() == {LEVEL_MAX + 3}
        assert served(cell) == json.loads((tmp_path / "three.json").read_text())
    assert json.loads(said(1, "status", "--check", "--json"))["health"] == "unavailable"
