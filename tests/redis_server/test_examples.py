"""The example in the row of a command gets the replies of a Redis that has it, on a key of each type and on none."""

from contextlib import closing
from pathlib import Path

import pytest
from tests.core.store.probes import KINDS, SEED, T
from tests.kit.examples import MAKING, ROWS, has_twin
from tests.redis_server.witness import Redis, redis_at_least

from fastpaxos_live.spec.commands import COMMANDS, Command
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import VALUE_BYTES_MAX
from fastpaxos_live.testing import request

# By command: more cases, with `;` between their requests. Each runs on the same keys as the example.
MORE = {
    "hlen": ["HLEN k k", "HSET k m2 2; HLEN k"],
    "strlen": ["STRLEN", "APPEND k abc; STRLEN k"],
}


def test_each_command_without_a_twin_has_an_example() -> None:
    assert {name for name in COMMANDS if not has_twin(name)} | MORE.keys() <= {row.name for row in ROWS}


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_an_example_succeeds(row: Command) -> None:
    assert row.example.split()[0] == row.name.upper()
    assert not replies([MAKING[row.group].format(k="k"), row.example.format(k="k")])[-1].startswith(b"-")


@pytest.mark.parametrize("row", [row for row in ROWS if row.is_of_redis()], ids=lambda row: row.name)
def test_redis_replies_the_same(row: Command, tmp_path: Path) -> None:
    major, minor = map(int, row.since.split(".")[:2])
    with redis_at_least((major, minor), tmp_path) as port, closing(Redis(port)) as redis:
        for making in "DEL {k}", *dict.fromkeys(MAKING.values()):
            for case in row.example, *MORE.get(row.name, ()):
                lines = f"FLUSHALL; {making}; {case}; {case}; TYPE k".replace("{k}", "k").split(";")
                assert replies(lines) == [redis.ask(*line.encode().split()) for line in lines], lines


def replies(lines: list[str]) -> list[bytes]:
    probe = KINDS["compiled"](SEED, VALUE_BYTES_MAX, 2)
    probe.set_level(LEVEL_MAX)
    return [bytes(probe.feed(request(*line.encode().split()), T)) for line in lines]
