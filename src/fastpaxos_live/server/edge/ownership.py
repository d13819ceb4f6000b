"""The hand-over of a client's socket between the loop and an I/O thread, as two state machines.

Each side takes a step for every message that it posts or receives. It posts only what its table allows, and the process
ends if it receives anything else. tests/server/test_ownership.py explores all interleavings of these tables, and
docs/internals/io-threads.md has the rules.
"""

from enum import IntEnum


class Message(IntEnum):
    """What the two sides tell each other about one socket, in order."""

    # From the loop.
    GIVE = 0  # the socket is yours; read once
    SEND = 1  # send these bytes
    PERMIT = 2  # send these bytes, if any, and read once more
    RECALL = 3  # give the socket back
    # From the thread.
    BYTES = 4  # the result of one read
    STUCK = 5  # the input has ended, the kernel refuses bytes, or a call has failed; please recall the socket
    RETURN = 6  # the socket is yours again


class State(IntEnum):
    """What one side knows of a socket. In the first state the socket is the loop's."""

    AT_LOOP = 0
    MAY_READ = 1
    HAS_READ = 2
    IS_STUCK = 3
    RECALLED = 4


Table = dict[State, dict[Message, State]]

LOOP: Table = {
    State.AT_LOOP: {Message.GIVE: State.MAY_READ},
    State.MAY_READ: {
        Message.SEND: State.MAY_READ,
        Message.RECALL: State.RECALLED,
        Message.BYTES: State.HAS_READ,
        Message.STUCK: State.IS_STUCK,
    },
    State.HAS_READ: {
        Message.SEND: State.HAS_READ,
        Message.PERMIT: State.MAY_READ,
        Message.RECALL: State.RECALLED,
        Message.STUCK: State.IS_STUCK,
    },
    State.IS_STUCK: {Message.RECALL: State.RECALLED},
    State.RECALLED: {Message.BYTES: State.RECALLED, Message.STUCK: State.RECALLED, Message.RETURN: State.AT_LOOP},
}

THREAD: Table = {
    State.AT_LOOP: {Message.GIVE: State.MAY_READ},
    State.MAY_READ: {
        Message.SEND: State.MAY_READ,
        Message.RECALL: State.RECALLED,
        Message.BYTES: State.HAS_READ,
        Message.STUCK: State.IS_STUCK,
    },
    State.HAS_READ: {
        Message.SEND: State.HAS_READ,
        Message.PERMIT: State.MAY_READ,
        Message.RECALL: State.RECALLED,
        Message.STUCK: State.IS_STUCK,
    },
    State.IS_STUCK: {Message.SEND: State.IS_STUCK, Message.PERMIT: State.IS_STUCK, Message.RECALL: State.RECALLED},
    State.RECALLED: {Message.RETURN: State.AT_LOOP},
}
