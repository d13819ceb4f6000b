"""`bench commands --growth` covers the commands on data, and lists what it should."""

import pytest
from bench.load import sized
from bench.runs import growth
from bench.runs.growth import Cost
from rich.console import Console
from tests.bench.test_commands import result_of
from tests.kit.programs import require_tool

from fastpaxos_live.spec.commands import COMMANDS


def test_each_command_on_a_key_is_measured_or_takes_all_of_it():
    measured = {line.split()[0] for text in sized.TEXTS for line in text.split(";")}
    on_keys = {name.upper() for name, row in COMMANDS.items() if row.key_flags}
    in_scripts, of_channels = {"EVAL_RO", "EVALSHA_RO", "FCALL", "FCALL_RO"}, {"SPUBLISH", "SSUBSCRIBE", "SUNSUBSCRIBE"}
    assert on_keys - measured - in_scripts - of_channels - {"PFDEBUG"} == {*sized.WHOLE}
    assert sized.EXPLAINED.keys() <= {*sized.TEXTS}


def test_words_choose_rows():
    assert growth.chosen(["strlen"]) == ["STRLEN s@"]
    for word, cause in (("STRLE", "no row"), ("get", "takes all")):
        with pytest.raises(ValueError, match=cause):
            growth.chosen([word])


def test_growth_counts_beyond_noise_and_beyond_that_of_redis():
    assert growth.grows(Cost(1, 9), None, 2) and growth.grows(Cost(1, 9), Cost(1, 1), 2)
    assert not growth.grows(Cost(1, 9), Cost(1, 4), 2) and not growth.grows(Cost(1, 3), None, 2)


@pytest.mark.long
def test_a_cell_answers_all_rows_and_a_value_that_is_moved_is_listed(tmp_path):
    require_tool("redis-server")
    result = result_of(tmp_path, "commands", "--growth", "--rounds", "1", kind="growth")
    assert len(result["rows"]) == len(growth.PACES) * len(sized.TEXTS)
    assert sized.MOVES_VALUE in {row["requests"] for row in result["rows"] if row["grows"]}
    growth.show(result, Console(quiet=True))
