"""`--new` never founds an empty cell beside the data, unless the file says `bootstrap = "majority"`."""

import json
import shutil
import tomllib
from pathlib import Path

import pytest
import tomli_w
from tests.host.test_roster import seats_of
from tests.kit.sickness import lead

from fastpaxos_live.cli.application import run
from fastpaxos_live.host.founding import are_minority
from fastpaxos_live.testing import HOST, Cell, wait_until

AS_A_SERVICE = {"FASTPAXOS_NEW": "1", "FASTPAXOS_BOOTSTRAP": ""}  # `--new` at each start, and the default


def test_two_wiped_replicas_wait_for_the_one_with_the_data(tmp_path: Path) -> None:
    with Cell(tmp_path, env=dict.fromkeys((1, 2, 3), AS_A_SERVICE)) as cell:
        cell.wait_counting()
        cell.client(1).set("paid", 1)
        cell.wait_equal()
        cell.kill()
        for i in 1, 2:
            shutil.rmtree(cell.data(i))
            cell.log(i).unlink()
        cell.start(1, 2)

        def has_met(i: int) -> bool:
            return "has no data, and waits for r3" in cell.log(i).read_text()

        wait_until(lambda: has_met(1) and has_met(2) or cell.info(1)["master"], "the two to meet")
        assert not cell.info(1)["master"]


def list_members(cell: Cell, ids: list[int]) -> None:
    tables = tomllib.loads(cell.config.read_text())
    ports = {"client": cell.ports, "peer": cell.peer_ports, "admin": cell.admin_ports}
    tables["replica"] = [
        {"name": f"r{i}", "data": str(cell.data(i))} | {role: f"{HOST}:{of[i]}" for role, of in ports.items()}
        for i in ids
    ]
    draft = cell.config.with_suffix(".new")
    draft.write_text(tomli_w.dumps(tables))
    draft.rename(cell.config)


def test_a_sole_founder_grows_only_once_its_file_lists_others(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def findings() -> list[dict]:
        capsys.readouterr()
        code = run(["doctor", "--json", f"{HOST}:{cell.ports[1]}"])
        found = [each for each in json.loads(capsys.readouterr().out)["checks"] if each["name"] == "founding"]
        assert not found[0]["findings"] or code and found[0]["result"] == "failed"
        return [each for each in found if each["findings"]]

    with Cell(tmp_path, replicas=1, env={1: AS_A_SERVICE}) as cell:
        cell.join(2)
        assert not findings()  # learners are no part of a majority
        promote = ["member", "promote", f"{HOST}:{cell.ports[1]}", "r2", "r3"]
        assert run(promote) == 1 and "r1 runs with --new" in capsys.readouterr().err
        cell.config.write_text(cell.config.read_text() + "[half a table")
        assert run(promote) == 1 and "r1 runs with --new" in capsys.readouterr().err
        cell.config.write_text(cell.config.read_text().removesuffix("[half a table"))
        list_members(cell, [1, 2, 3])
        assert run(promote) == 0 and not findings()

        list_members(cell, [1])  # like a cell that has grown under an earlier release
        assert wait_until(findings, "a finding")[0]["findings"][0]["replicas"] == ["r1"]
        list_members(cell, [1, 2, 3])
        wait_until(lambda: not findings(), "the end of the finding")


@pytest.mark.long
def test_three_founders_grow_to_five_and_to_seven_only_once_their_files_list_more(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with Cell(tmp_path, env=dict.fromkeys((1, 2, 3), AS_A_SERVICE)) as cell:
        cell.join(4)
        address = f"{HOST}:{cell.ports[1]}"
        assert run(["member", "promote", address, "r4", "r5"]) == 0
        lead(cell, 4)  # it has joined, so only its peers can tell it of their files
        assert run(["member", "promote", address, "r6", "r7"]) == 1
        assert "runs with --new, and lists only r1 and r2 and r3" in capsys.readouterr().err
        assert run(["member", "replace", address, "r5", "r6"]) == 0
        cell.wait_end(5)
        cell.join(1)
        list_members(cell, [1, 2, 3, 4, 6, 7, 8])
        assert run(["member", "promote", address, "r7", "r8"]) == 0


@pytest.mark.long
def test_two_founders_grow_to_five_in_the_order_of_the_refusal(tmp_path: Path) -> None:
    with Cell(tmp_path, replicas=2, env=dict.fromkeys((1, 2), AS_A_SERVICE)) as cell:
        cell.client(cell.master()).set("paid", 1)
        cell.join(3)
        with pytest.raises(AssertionError, match="as learners, then append .* and then promote them"):
            cell.member("promote", "r3", "r4", "r5")
        list_members(cell, [1, 2, 3, 4, 5])
        for i in 1, 2:  # no restart is needed, but one may come at any time
            cell.stop(i)
            cell.start(i)
            cell.master()
        cell.member("promote", "r3", "r4", "r5")
        cell.wait_counting()
        assert cell.client(cell.master()).get("paid") == b"1"


@pytest.mark.parametrize(
    ("listed", "members", "is_minority"),
    [
        ("a", "a +b +c", False),
        ("a", "a b", True),
        ("a b", "a b c", False),
        ("a b", "a b c d", True),
        ("a b", "a +b c d", True),
        ("a b c", "a b c d e", False),
        ("a b c", "a b c d e f g", True),
        ("a b c", "a b -c d e f", False),
        ("a b c", "a d e", False),
        ("", "a b c", False),
    ],
)
def test_whose_list_is_a_minority(listed: str, members: str, is_minority: bool) -> None:
    assert are_minority(listed.split(), seats_of(members)) == is_minority
