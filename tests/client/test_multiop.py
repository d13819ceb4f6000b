"""`fastpaxos_live.multiop`: the requests for each MultiOp, and all mistakes. The replicas are played by the tests."""

from collections.abc import Callable

import pytest
import redis
from tests.client.test_client import SLOW, Replicas

from fastpaxos_live.client import Client
from fastpaxos_live.multiop import MultiOp, absent, epoch, present, value, version

REQUESTS = {
    "": MultiOp(),
    "IF ABSENT k IF PRESENT l": MultiOp(absent("k"), present("l")),
    "IF VALUE k = v IF VALUE k != 7 IF VALUE k < a": MultiOp(value("k") == "v", value("k") != 7, value("k") < "a"),
    "IF VERSION k >= 7 IF VERSION k < 9": MultiOp(7 <= version("k"), version("k") < 9),
    "IF EPOCH = 3 IF EPOCH > 2 IF EPOCH <= 4": MultiOp(epoch == 3, epoch > 2, epoch <= 4),
    "THEN 3 OBJECT ENCODING k THEN 1 PING ELSE 2 GET l":
        MultiOp().then("OBJECT ENCODING", "k").otherwise("GET", "l").then("PING"),
}  # fmt: skip


@pytest.mark.parametrize("words", REQUESTS)
def test_requests(words: str) -> None:
    assert " ".join(map(str, REQUESTS[words].request())) == f"FPL.MULTIOP {words}".strip()


MISTAKES: dict[str, Callable[[], object]] = {
    "pass several tests to MultiOp": lambda: MultiOp(absent("k") and absent("l")),
    "no result before its MultiOp is executed": lambda: MultiOp(1 < version("k") < 5),
    "True is not a test": lambda: MultiOp(True),  # type: ignore[arg-type]
    "is not a test: use absent": lambda: MultiOp(value("k")),  # type: ignore[arg-type]
    "so 9 is more than 10: no < with 12": lambda: value("k") < 12,
    "bytes or text, not None; `absent`": lambda: value("k") == None,  # noqa: E711
    "bytes or text, not True": lambda: value("k") == True,  # noqa: E712
    "VERSION is compared with an integer, not with '7'": lambda: version("k") == "7",
    "EPOCH is compared with an integer": lambda: epoch != 1.5,
    "at least a name": lambda: MultiOp().then(),
    "part of a pipeline": lambda: MultiOp().execute(redis.Redis().pipeline()),
}


@pytest.mark.parametrize("text", MISTAKES)
def test_mistakes_are_noticed_before_anything_is_sent(text: str) -> None:
    with pytest.raises(TypeError, match=text):
        MISTAKES[text]()


def test_a_repetition_belongs_to_the_same_request_of_a_session() -> None:
    replicas = Replicas("s", SLOW, [[1], [b"OK"]])
    outcome = MultiOp(absent("k")).then("SET", "k", "v").execute(replicas.client(Client))
    assert outcome and outcome.replies == [b"OK"]
    assert replicas.asked[1:] == ["FPL.SESSION s 1 FPL.MULTIOP IF ABSENT k THEN 3 SET k v"] * 2
