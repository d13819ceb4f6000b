"""Where the client finds the timeout of a blocking command."""

from math import inf

import pytest

from fastpaxos_live.request_kinds import Wait, wait_of


@pytest.mark.parametrize(("line", "wait"), [
    ("BLPOP a b 0.5", Wait(-1, 1, 0.5, 0)), ("bzmpop 0 1 z MIN", Wait(1, 1, inf, 0)),
    ("XREAD count 2 block 1500 streams block b $ 0", Wait(4, 1000, 1.5, 2)),
    ("XREADGROUP GROUP BLOCK STREAMS NOACK BLOCK 0 STREAMS s >", Wait(6, 1000, inf, 0)),
    ("XREAD STREAMS BLOCK 5", None), ("XREAD BLOCK 0.5 STREAMS s $", None), ("XREAD BLOCK", None),
    ("BLPOP a -1", None), ("BLPOP a nan", None), ("BLPOP", None), ("LPOP a 1", None),
])  # fmt: skip
def test_the_wait_of_a_request(line: str, wait: Wait | None) -> None:
    assert wait_of(line.split()) == wait
