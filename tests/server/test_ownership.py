"""All interleavings of the two state machines by which the loop and an I/O thread hand a socket over."""

from copy import deepcopy

import pytest

from fastpaxos_live.server.edge.ownership import LOOP, THREAD, Message, State

FROM_LOOP = {Message.GIVE, Message.SEND, Message.PERMIT, Message.RECALL}
SENDS_MAX = 3  # in the thread's mailbox. One more leads to no other pair of states
START = State.AT_LOOP, State.AT_LOOP, (), ()  # the loop's state, the thread's, and the mailbox of each in that order


def successors(world, loop, thread):
    """Yield the worlds after one side has posted whatever its table allows, or has received its next message."""
    mine, theirs, to_loop, to_thread = world
    for message, state in loop[mine].items():
        if message in FROM_LOOP and (message != Message.SEND or to_thread.count(message) < SENDS_MAX):
            yield state, theirs, to_loop, (*to_thread, message)
    for message, state in thread[theirs].items():
        if message not in FROM_LOOP:
            yield mine, state, (*to_loop, message), to_thread
    if to_loop:
        assert to_loop[0] in loop[mine], f"unexpected: {to_loop[0].name} at the loop"
        yield loop[mine][to_loop[0]], theirs, to_loop[1:], to_thread
    if to_thread:
        assert to_thread[0] in thread[theirs], f"unexpected: {to_thread[0].name} at the thread"
        yield mine, thread[theirs][to_thread[0]], to_loop, to_thread[1:]


def explore(loop, thread):
    graph, waiting = {}, [START]
    while waiting:
        if (world := waiting.pop(0)) in graph:
            continue
        mine, _, to_loop, to_thread = world
        # So the loop may use or close its socket, free the thread's record, and give the number to another client.
        assert mine != State.AT_LOOP or world == START, "two owners"
        assert to_loop.count(Message.BYTES) <= 1, "no back-pressure"
        assert len(to_loop) <= 3 and len(to_thread) <= SENDS_MAX + 3, "no bound"
        graph[world] = list(successors(world, loop, thread))
        waiting += graph[world]
    returning = {START}
    while more := {world for world, after in graph.items() if returning.intersection(after)} - returning:
        returning |= more
    assert returning == graph.keys(), "never comes back"
    return graph


def test_a_socket_has_one_owner_and_can_always_come_back():
    graph = explore(LOOP, THREAD)
    for side, table in enumerate((LOOP, THREAD)):
        received = {(world[side], world[2 + side][0]) for world in graph if world[2 + side]}
        expected = {(state, one) for state, row in table.items() for one in row if (one in FROM_LOOP) == side}
        assert received == expected, "each row for an arriving message is needed"


@pytest.mark.parametrize(
    ("side", "state", "message", "after", "complaint"),
    [
        (0, State.MAY_READ, Message.RECALL, State.AT_LOOP, "two owners"),
        (0, State.RECALLED, Message.STUCK, State.AT_LOOP, "two owners"),
        (0, State.RECALLED, Message.BYTES, None, "unexpected: BYTES"),
        (0, State.RECALLED, Message.SEND, State.RECALLED, "unexpected: SEND"),
        (0, State.MAY_READ, Message.PERMIT, State.MAY_READ, "unexpected: PERMIT|no bound"),
        (1, State.MAY_READ, Message.BYTES, State.MAY_READ, "no back-pressure|unexpected"),
        (1, State.IS_STUCK, Message.RETURN, State.AT_LOOP, "unexpected"),
        (1, State.IS_STUCK, Message.SEND, None, "unexpected: SEND"),
        (1, State.IS_STUCK, Message.RECALL, State.IS_STUCK, "never comes back"),
    ],
)
def test_a_wrong_row_is_found(side, state, message, after, complaint):
    tables = deepcopy((LOOP, THREAD))
    tables[side][state][message] = after
    if after is None:
        del tables[side][state][message]
    with pytest.raises(AssertionError, match=complaint):
        explore(*tables)
