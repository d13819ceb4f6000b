"""Replay the fuzzer's corpus; `make fuzz` searches for new inputs."""

from random import Random

import pytest
from tests.fuzz.target import CORPUS
from tests.fuzz.targets import TARGETS


@pytest.mark.filterwarnings("ignore:invalid escape sequence")
@pytest.mark.parametrize("name", TARGETS)
def test_the_corpus(name: str) -> None:
    target = TARGETS[name]
    kept = [path.read_bytes() for path in sorted((CORPUS / name).iterdir())]
    assert kept
    for number, data in enumerate([*kept, *target.seeds()]):
        target.check(data)
        target.check(target.change(Random(number), data, lambda part: part[:-1]))


def test_each_corpus_has_a_target() -> None:
    assert {path.name for path in CORPUS.iterdir()} == set(TARGETS)
