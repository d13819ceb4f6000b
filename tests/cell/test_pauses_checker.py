"""The checker of the service test finds each kind of anomaly, and none in a history that has a legal order."""

import json
import random
from itertools import permutations
from pathlib import Path

import pytest
from tests.cell.pauses import main
from tests.cell.pauses_checker import NO_PLACE, Outcome, Record, Step, Transaction, check, element


def record_of(*lines: str) -> Record:
    """Return a history with a transaction for each line, such as "0-5 c1 x+0 y=0,2".

    That one was sent at 0 and answered at 5, on connection 1. It appended to x at place 0, and read in y the elements
    of transactions 0 and 2. In place of the end, "?" is an unknown outcome and "!" a refusal.
    """
    record = Record()
    for line in lines:
        times, *words = line.split()
        began, ended = times.split("-")
        one = record.begin("test", int(words.pop(0)[1:]) if words[0][0] == "c" else 0, float(began))
        one.outcome = {"?": Outcome.unknown, "!": Outcome.refused}.get(ended, Outcome.done)
        one.ended = float(ended) if one.outcome is Outcome.done else one.ended
        for key, how, rest in ((ord(word[0]), word[1], word[2:]) for word in words):
            if how == "+":
                one.steps.append(Step(True, key, int(rest or NO_PLACE)))
            else:
                record.read(one, key, b"".join(element(int(number)) for number in rest.split(",") if number))
    return record


@pytest.mark.parametrize(("kind", "lines"), [
    (None, ["0-1 x+0 y+0", "2-3 x=0 x+1 x=0,1", "4-5 x=0,1 y=0"]),
    (None, ["0-9 x+0", "1-2 x=", "3-4 x=0"]),
    (None, ["0-? x+", "1-2 x=", "8-9 x=0"]),  # an unknown outcome may come at any later time
    (None, ["0-? x+", "1-! x+", "8-9 x="]),
    ("lost write", ["0-5 x+0", "2-3 x+0", "4-5 x=1"]),
    ("stale read", ["0-1 x+0", "2-3 x="]),
    ("stale read", ["0-? x+", "1-2 x=0", "3-4 x="]),  # another client has seen it
    ("stale read", ["0-5 c1 x+0", "0-5 c1 x=", "6-7 x=0"]),  # behind the write in one pipeline
    ("fractured read", ["0-5 x+0 y+0", "0-5 x=0 y=", "6-7 y=0"]),
    ("fractured read", ["0-? x+ y+", "6-7 x=0 y="]),  # half of a transaction
    ("fractured read", ["0-5 x= x+0", "0-5 x= x+1", "6-7 x=0,1"]),  # a WATCH that missed a write
    ("not serializable", ["0-5 x= y+0", "0-5 y= x+0", "6-7 x=1 y=0"]),  # write skew
    ("not serializable", ["0-5 x+0 y+1", "0-5 x+1 y+0", "6-7 x=0,1 y=1,0"]),
    ("out of order", ["0-1 x+1", "2-3 x+0", "4-5 x=1,0"]),
    ("out of order", ["0-5 c1 x+1", "0-5 c1 x+0", "6-7 x=1,0"]),
    ("written twice", ["0-1 x+0", "2-3 x=0,0"]),
    ("refused write is visible", ["0-! x+", "2-3 x=0"]),
    ("value that was never written", ["0-1 y+0", "2-3 x=0"]),
    ("value that was never written", ["2-3 x=7"]),
    ("forked list", ["0-? x+", "0-? x+", "1-2 x=0", "3-4 x=1"]),
    ("wrong reply", ["0-1 x+3", "2-3 x=0"]),
    ("wrong reply", ["0-1 x+0 x=", "2-3 x=0"]),  # it misses its own write
])  # fmt: skip
def test_anomalies(kind: str | None, lines: list[str]) -> None:
    assert {found for found, _ in check(record_of(*lines))} == {kind} - {None}


def explains(order: tuple[Transaction, ...], record: Record) -> bool:
    """Return whether the transactions give their replies in this order, which times and connections allow."""
    lists = {0: b"", 1: b""}
    for at, one in enumerate(order):
        for later in order[at + 1 :]:
            if later.ended < one.began or later.connection == one.connection and later.number < one.number:
                return False
        for is_append, key, length in one.steps:
            if len(lists[key]) != length * len(element(0)) or not record.lists.get(key, b"").startswith(lists[key]):
                return False
            lists[key] += element(one.number) * is_append
    return True


def test_it_agrees_with_a_search_of_all_orders() -> None:
    chooser, verdicts = random.Random(1), []
    for _ in range(400):
        record, states = Record(), [{0: b"", 1: b""}]
        all_ = [record.begin("test", chooser.randint(1, 6), began + chooser.random()) for began in range(4)]
        for one in sorted(all_, key=lambda one: one.began + chooser.uniform(0, 2)):
            one.ended, one.outcome = one.began + chooser.uniform(0, 3), Outcome.done
            states.append(state := dict(states[-1]))
            for key in chooser.sample([0, 1], chooser.randint(1, 2)):
                if chooser.random() < 0.5:
                    record.read(one, key, chooser.choice([state, state, *states[-3:]])[key])
                else:
                    one.steps.append(Step(True, key, len(state[key]) // len(element(0))))
                    state[key] += element(one.number)
        record.lists = states[-1]
        verdicts.append(any(explains(order, record) for order in permutations(all_)))
        assert verdicts[-1] == (not list(check(record))), [*map(str, all_)]
    assert 50 < sum(verdicts) < 350


def test_a_long_chain_needs_no_recursion() -> None:
    record, size = Record(), 5000
    for number in range(size):  # the last one is answered first, and depends on all others
        one = record.begin("test", 1, 0.0)
        one.ended, one.outcome = size - number, Outcome.done
    assert not list(check(record))


def test_a_saved_history_is_checked_again(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    record = record_of("0-? x+", "1-2 x=0", "3-4 x=", "0-? x+", "5-6 x=3")
    record.save(path := tmp_path / "history.jsonl.gz")
    assert Record.load(path) == record
    assert main(["--check", str(path), "--json"]) == 1
    found = json.loads(capsys.readouterr().out)
    assert found["violations"] == {"forked list": 1, "stale read": 1}
    assert all(edge in found["examples"]["stale read"][0] for edge in ("-rw-> T0", "-wr-> T1", "-time-> T2"))
    path.write_bytes(path.read_bytes()[:-20])
    with pytest.raises(SystemExit, match="no complete history"):
        main(["--check", str(path)])
