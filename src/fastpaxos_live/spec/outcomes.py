"""What an error reply says about its request, and so what a client may do next.

An error's declaration names its outcome, with `error` or `refusal`, and codec/refusals.py finds it again in a reply.
"""

from enum import Flag, auto


class Outcome(Flag):
    """A reply has the outcomes of all declarations that it fits."""

    FINAL = 0

    # By the code, which a script may imitate.
    LATER = auto()  # not done; a later attempt may succeed
    ELSEWHERE = auto()  # not done; another replica can do it
    UNKNOWN = auto()  # perhaps done
    NOT_DONE = LATER | ELSEWHERE
    TRANSIENT = NOT_DONE | UNKNOWN  # a request that may be done twice can be repeated

    # By the cell's own word.
    UNDONE = auto()  # no part of it has had an effect
    IN_DOUBT = auto()
    DONE = auto()  # but its session can't repeat the reply

    # These say nothing about earlier attempts.
    NO_ROOM = auto()  # on the disk or in memory. There may be room later, and a repetition needs none
    SESSION_ENDED = auto()
    TOO_LARGE = auto()  # an argument, or all together; the limit may be higher elsewhere

    # The request may succeed in another form.
    WITHOUT_SESSION = auto()
    WITHOUT_MULTIOP = auto()  # that is not for this command, this user or this server
    TOO_LONG = auto()  # one request can't carry so much
    TOO_MUCH = auto()  # the commands can't run at one moment, but perhaps one after the other
    OUT_OF_TIME = auto()  # likewise, and its session has kept this reply


OUTCOMES = {
    b"-TRYAGAIN ": Outcome.LATER,
    b"-CLUSTERDOWN ": Outcome.LATER,
    b"-MOVED ": Outcome.ELSEWHERE,
    b"-UNKNOWN ": Outcome.UNKNOWN,
    # Redis's own words, which the cores complete.
    b"-ERR unknown command 'FPL.": Outcome.WITHOUT_MULTIOP,
    b"-ERR wrong number of arguments for 'fpl.multiop' command": Outcome.WITHOUT_MULTIOP,
}
"""The outcomes of replies, by how they begin."""


def error(text: bytes, outcome: Outcome) -> bytes:
    """Declare and return an error. In it, %d stands for a number, %b for a word, and %s for any text.

    Clients meet the replicas of other releases, so only its advice, after a semicolon, is free to change in a release.
    """
    OUTCOMES[text.removesuffix(b"\r\n").partition(b";")[0]] = outcome
    return text
