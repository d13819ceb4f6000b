"""Barriers: a member learns how far the log had come at some moment after a call, and waits until it has applied that.

The member asks the master. The master has a majority confirm it in a round that begins after the question has arrived
(docs/internals/protocol.md, "Confirmations"), and answers with its commit index. No disk or clock takes part.

A member has one question under way, for all barriers that were waiting when it was first asked. An answer of any master
will do, so the member asks again whenever the question or its answer may be lost.
"""

from collections import deque
from dataclasses import dataclass
from functools import partial

from ..interfaces import LogMember
from ._values import Intake, Result
from .delivery import Delivery
from .messages import ANSWER, HEAD, QUESTION
from .program import Call, Program


@dataclass(slots=True)
class Question:
    """A question at the master."""

    session: int
    number: int
    round: int = 0  # that confirms its answer; 0: none has begun in this mastership


def _abandon(results: list[Result[int]]) -> None:
    for result in results:
        result.abandon()


class Barriers:
    """The barriers of one member, and the questions that it answers as the master."""

    def __init__(self, session: int, intake: Intake, delivery: Delivery, program: Program) -> None:
        """Take the barriers from `intake`. `restart` must follow."""
        self._session = session
        self._intake = intake
        self._delivery = delivery
        self._program = program
        self._number = 0  # of the last question
        self._asking: list[Result[int]] = []  # the barriers that wait for its answer
        self._answered: deque[tuple[int, list[Result[int]]]] = deque()  # with the instance that they wait for
        self.awaited = 0  # the last answer to another member, which waits to learn that this instance is chosen

    def restart(self, member: LogMember, me: int) -> None:
        """Go on with this member."""
        self._member, self._me = member, me
        self._asked = 0  # the master that has got the question
        self._questions: dict[int, Question] = {}  # the last one of each member

    def is_idle(self) -> bool:
        """Return whether `go_on` would do nothing."""
        return not (self._intake or self._asking or self._answered or self._questions)

    def peer_opened(self, peer: int) -> None:
        """Ask again if the question was on its way to this peer."""
        if peer == self._asked:
            self._asked = 0

    def hear_question(self, peer: int, session: int, number: int) -> None:
        """Take a question, also before this member serves."""
        self._questions[peer] = Question(session, number)

    def hear_answer(self, session: int, number: int, instance: int) -> None:
        """Take an answer. It may be for an earlier question, or an earlier run of the program."""
        if (session, number) == (self._session, self._number) and self._asking:
            self._answered.append((instance, self._asking))
            self._asking = []

    def go_on(self, master: int) -> bool:
        """Ask, answer, and pass on the barriers that are reached. Return whether the next turn may bring more."""
        self._answer(master)
        self._ask(master)
        self._answer(master)
        while self._answered and (number := self._delivery.reached(self._answered[0][0])) is not None:
            _, results = self._answered.popleft()
            self._program.add(Call(partial(self._pass, results, number), partial(_abandon, results), may_wait=True))
        return bool(self._questions) if master == self._me else bool(self._asking) and self._asked != master

    def close(self) -> None:
        """End all barriers that were asked for."""
        for results in (*(results for _, results in self._answered), self._asking):
            _abandon(results)

    def _pass(self, results: list[Result[int]], number: int) -> None:
        # In the program's thread.
        for result in results:
            result.settle(max(number, self._program.applied))

    def _ask(self, master: int) -> None:
        if master != self._asked:
            self._asked = 0
        if not self._asking and self._intake:
            self._asking, self._asked = self._intake.take_all(), 0
            self._number += 1
        if not self._asking or not master or self._asked:
            return
        if master == self._me:
            self.hear_question(master, self._session, self._number)
        elif not self._member.send(master, HEAD.pack(self._session, QUESTION, self._number)):
            return
        self._asked = master

    def _answer(self, master: int) -> None:
        member, round = self._member, 0
        for peer, question in list(self._questions.items()):
            if master != self._me:
                question.round = 0
                continue
            if not question.round:
                question.round = round = round or member.confirm()
            if not member.is_confirmed(question.round):
                continue
            if peer == self._me:
                self.hear_answer(question.session, question.number, member.chosen())
            else:
                self.awaited = member.chosen()
                answer = HEAD.pack(question.session, ANSWER, question.number) + self.awaited.to_bytes(8, "little")
                if not member.send(peer, answer) and member.peer_states()[peer].connected:
                    continue  # the channel is full
            del self._questions[peer]
