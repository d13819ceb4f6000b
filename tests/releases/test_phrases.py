"""The errors keep the phrases by which the clients of 0.8.0 decide, and have the outcomes that those conclude."""

import re

import pytest

from fastpaxos_live.codec.refusals import reply_means
from fastpaxos_live.spec import errors, types
from fastpaxos_live.spec.outcomes import Outcome

DECLARED = [
    *(error for name, error in (vars(errors) | types.DEFINED).items() if name.startswith("ERR_") and error[:1] == b"-"),
    *errors.ERR_NOT_DONE,
    *errors.ERR_UNKNOWN,
    *(errors.ERR_COMMAND_DENIED % (b"User a", name) for name in (b"fpl.session", b"fpl.multiop")),
]
OUT_OF_TIME = "exceeded its budget|timeout: the library "
PHRASES = {
    Outcome.IN_DOUBT: "whether this was done",
    Outcome.DONE: "-ERR this was done",
    Outcome.UNDONE: "-ERR nothing was done|-OOM nothing was done|-TRYAGAIN .*nothing was done",
    Outcome.SESSION_ENDED: "-NOSESSION nothing was done",
    Outcome.ELSEWHERE: "-ERR this replica is a witness",
    Outcome.NO_ROOM: "^-ERR disk |^-OOM command ",
    Outcome.WITHOUT_SESSION: "too many sessions|'fpl.session' command|in a write of FPL.SESSION|allowed in FPL.SESSION",
    Outcome.WITHOUT_MULTIOP: "not allowed in FPL.MULTIOP|'fpl.multiop' command",
    Outcome.TOO_LARGE: "-ERR request too large",
    Outcome.TOO_LONG: "request too large|FPL.MULTIOP takes at most|too many keys: a request",
    Outcome.OUT_OF_TIME: OUT_OF_TIME,
    Outcome.TOO_MUCH: (
        f"hash to the same slot|{OUT_OF_TIME}|far beyond 'maxmemory'|exceed its budget|hold up the cell for too long|"
        "a transaction may return and copy|the writes of a request may have|the reply to a request may have|"
        "can't share a transaction|the libraries takes longer"
    ),
}


@pytest.mark.parametrize("outcome", PHRASES, ids=lambda outcome: outcome.name)
def test_an_error_has_an_outcome_if_it_has_its_phrase(outcome: Outcome) -> None:
    replies = [error.replace(b"%d", b"1").replace(b"%b", b"word") for error in DECLARED]
    with_phrase = [reply for reply in replies if re.search(PHRASES[outcome], reply.decode())]
    assert with_phrase and with_phrase == [reply for reply in replies if reply_means(reply, outcome)]


def test_single_errors_have_their_phrases() -> None:
    phrases = {
        errors.ERR_NEEDS_TLS: b"this port needs TLS",
        errors.ERR_NO_MEMBER: b"no member has this address",
        errors.ERR_NO_ROUTE: b"can't connect there, either",
    }
    assert [error for error, phrase in phrases.items() if phrase not in error] == []
