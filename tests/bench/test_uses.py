"""`bench commands` covers the table of commands; its figures are not checked."""

from pathlib import Path

import pytest
from bench.load import uses
from bench.runs import commands
from rich.console import Console
from tests.bench.test_commands import result_of
from tests.kit.programs import require_tool

from fastpaxos_live.spec.commands import COMMANDS


def test_each_command_is_measured_or_has_a_reason():
    measured = {line.split()[0].lower() for use in uses.COMMANDS for line in use.text.split(";")}
    assert COMMANDS.keys() - measured == set(" ".join(uses.LEFT_OUT.values()).split())


def test_words_choose_rows():
    assert [use.name for use in commands.chosen(["pfadd", "cjson"])] == [
        "PFADD", "PFADD to a sparse value", "script: cjson"]
    for word, cause in (("PFAD", "no row"), ("quit", "end or occupy")):
        with pytest.raises(ValueError, match=cause):
            commands.chosen([word])


@pytest.mark.long
def test_a_cell_answers_all_uses_without_an_error(tmp_path):
    require_tool("redis-server")
    result = result_of(tmp_path, "commands", "--rounds", "1")
    assert {row["name"] for row in result["rows"]} == {use.name for use in commands.chosen([])}
    assert [Path(name).stat().st_size > 0 for name in result["pictures"]] == [True, True]
    commands.show(result, Console(quiet=True))
