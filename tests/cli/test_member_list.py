"""`member list --toml` writes the members that a restore needs, also while the cell is down."""

import io
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.config.cell import load_config, parse_config
from fastpaxos_live.ops.members.recorded import _recorded
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, free_ports, wait_until

Capture = pytest.CaptureFixture[str]


@pytest.fixture(scope="module")
def cell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    """Its file has only r1; r2 is a voter and r3 a learner."""
    with Cell(tmp_path_factory.mktemp("cell"), replicas=1, lease=LONG_LEASE) as cell:
        address = cell.addresses()
        cell.join()
        assert run(["member", "promote", address, "r2", "--force"]) == 0
        assert run(["member", "add", address, f"r3={HOST}:{free_ports(1, (0, 1000, 2000))[0]}", "--learner"]) == 0
        assert run(["backup", address, str(cell.directory / "backup")]) == 0
        for i in (1, 2):  # each writes its file of members a moment after it has applied the change
            wait_until(
                lambda i=i: (found := _recorded(cell.data(i))) and any(seat.name == "r3" for seat in found[1]),
                f"r3 in the directory of r{i}")
        yield cell


@pytest.mark.parametrize("source", ["ADDRESS", "backup", "r1", "r2"])
def test_the_voters_are_written(cell: Cell, source: str, capsys: Capture) -> None:
    source = cell.addresses() if source == "ADDRESS" else str(cell.directory / source)
    assert run(["member", "list", source, "--toml"]) == 0
    tables = capsys.readouterr().out
    assert [row["name"] for row in tomllib.loads(tables)["replica"]] == ["r1", "r2"] and '# name = "r3"' in tables
    assert run(["member", "list", source, "--toml", "--config", str(cell.config)]) == 0
    new, old = parse_config(capsys.readouterr().out, cell.config), load_config(cell.config)
    assert (new.id, new.secret, new.limits, new.replicas[0]) == (old.id, old.secret, old.limits, old.replicas[0])
    assert [each.peer.port for each in new.replicas] == [cell.peer_ports[1], cell.peer_ports[2]]
    assert run(["member", "list", source]) == 0 and "learner" in capsys.readouterr().out


def test_the_file_of_another_cell_is_refused(cell: Cell, tmp_path: Path, capsys: Capture) -> None:
    assert run(["init", "--out", str(tmp_path), "a=localhost"]) == 0
    assert run(["member", "list", str(cell.directory / "backup"), "--toml", "--config", str(tmp_path)]) == 1
    assert "are of cell 0x1267" in capsys.readouterr().err


def test_a_cell_that_is_down_and_never_changed(tmp_path: Path, capsys: Capture) -> None:
    cell = Cell(tmp_path, with_parent=True)
    cell.start(1, 2)  # the log must list a member that it has never heard from, too
    try:
        cell.client(cell.master()).set("key", "value")
        cell.wait_equal()
    finally:
        cell.kill()
    assert run(["member", "list", str(cell.data(1)), "--toml", "--config", str(cell.config)]) == 0
    assert parse_config(capsys.readouterr().out, cell.config) == load_config(cell.config)
    for source, cause in ((tmp_path, "no replica's directory"), (cell.config, "not a snapshot")):
        assert run(["member", "list", str(source)]) == 1 and cause in capsys.readouterr().err
    assert run(["member", "list", str(tmp_path / "lost")]) == 2 and "there is no file" in capsys.readouterr().err


def test_the_file_is_utf_8_in_any_locale(cell: Cell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "cell.toml").write_text(cell.config.read_text().replace('data = "', 'data = "größe/'), "utf-8")
    monkeypatch.setattr("sys.stdout", io.TextIOWrapper(out := io.BytesIO(), "ascii", "backslashreplace"))
    assert run(["member", "list", str(cell.directory / "backup"), "--toml", "--config", str(tmp_path)]) == 0
    assert tomllib.loads(out.getvalue().decode())["replica"][0]["data"].startswith("größe/")
