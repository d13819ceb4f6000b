"""Changes of the members of an embedded log: any member takes a request, and the master carries it out.

A request states a goal, so it is simply sent again until a master answers.
"""

import asyncio
import json
from collections.abc import Callable, Iterable
from typing import cast

from ..host.context import Context
from ..host.member_changes import NotYet, Refused, Request, change
from ..host.runtime import Event
from ..interfaces import LogMember
from ..peers.handshake import Refused as NoPeer
from ..peers.seats import Membership
from ..server.loggers import log
from ..server.peers.joining import hello_of
from ..server.tls.certificates import Certificates
from ..server.workers import Workers
from ..text import Address
from .messages import ABOUT_MEMBERS, HEAD

PATIENCE_S = 60.0  # for a master, and for new voters to catch up
ANSWER_S = 10.0  # until a request is sent again
PAUSE_S = 0.1  # between two attempts
SERVED_MAX = 16  # requests of other members at a time


class Changes:
    """The requests of one run of a member, and those that it serves as master."""

    def __init__(self, context: Context, first_number: int) -> None:
        """Begin without requests. No earlier run may have used numbers from `first_number` on."""
        self._context = context
        self._member = cast(LogMember, context.replica)
        self._own = context.data_dir.meta.replica_id
        self._number = first_number
        self._answers: dict[int, list[object]] = {}  # by number, for the requests that wait
        self._news = Event()
        self._served = 0
        context.roster.subscribe(self._wake)

    def _wake(self) -> None:
        self._news.set()
        self._news = Event()

    async def pursue(self, request: Request) -> None:
        """Have a request carried out. Raises Refused, also if the host stops first."""
        context = self._context
        deadline = context.now() + PATIENCE_S
        while not context.stopping.is_set:
            try:
                if self._member.master() == self._own:
                    await change(self._context, request)
                else:
                    await self._ask(request)
            except Refused as reason:
                if not reason.is_transient or context.now() >= deadline:
                    raise
                await context.stopping.wait(PAUSE_S)
            else:
                return context.roster.poll()
        raise NotYet("this member is stopping")

    async def _ask(self, request: Request) -> None:
        # Returns when the roster has the change. Raises Refused.
        context, roster, master = self._context, self._context.roster, self._member.master()
        self._number = number = self._number + 1
        if not master or not self._send(master, number, {"request": request}):
            raise NotYet("there is no master")
        answer = self._answers[number] = []
        until = context.now() + ANSWER_S
        try:
            while roster.me is not None or roster.name not in request.remove:  # the master does not answer the removed
                match answer:
                    case [str(reason), is_transient]:
                        raise NotYet(reason) if is_transient else Refused(reason)
                    case [int(instance)] if not instance or roster.known and roster.known.instance >= instance:
                        return
                if context.now() >= until or not answer and self._member.master() != master:
                    raise NotYet("the master did not answer; the change may have been made")
                await self._news.wait(PAUSE_S)
        finally:
            del self._answers[number]

    def _send(self, peer: int, number: int, message: dict[str, object]) -> bool:
        self._context.touch()
        return self._member.send(peer, HEAD.pack(0, ABOUT_MEMBERS, number) + json.dumps(message).encode())

    def on_message(self, peer: int, number: int, data: bytes) -> None:
        """Take a request or an answer of another member."""
        try:
            match json.loads(data):
                case {"request": [add, move, promote, remove, force, *_]} if self._served < SERVED_MAX:
                    add, move, promote, remove = (tuple(map(str, texts)) for texts in (add, move, promote, remove))
                    self._context.spawn(self._serve, peer, number, Request(add, move, promote, remove, bool(force)))
                    self._served += 1
                case {"answer": list(answer)} if number in self._answers:
                    self._answers[number][:] = answer
                    self._wake()
        except (ValueError, TypeError, RecursionError):
            pass  # no member sends that

    async def _serve(self, peer: int, number: int, request: Request) -> None:
        answer: list[object]
        try:
            outcome = await change(self._context, request)
            answer = [self._member.members_instance() if outcome.changed else 0]
        except Refused as reason:
            answer = [str(reason), reason.is_transient]
        finally:
            self._served -= 1
        if not self._context.stopping.is_set:
            self._send(peer, number, {"answer": answer})


async def await_seat(
    name: str, peers: Iterable[Address], key: bytes, certificates: Certificates | None, is_stopping: Callable[[], bool]
) -> Membership | None:
    """Ask these members until one of them lists `name`, and return the members; None if it must stop before."""
    logged, loop, thread = set(), asyncio.get_running_loop(), Workers("join")
    while True:
        for peer in peers:
            if is_stopping():
                return None
            try:
                known = (await loop.run_in_executor(thread, hello_of, peer, key, certificates)).members
            except (OSError, NoPeer) as error:
                reason = str(error)
            else:
                if known is not None and known.named(name) is not None:
                    return known
                reason = "it does not list this member: add it with change_members"
            if (peer, reason) not in logged:
                logged.add((peer, reason))
                log.info("waiting to join", address=str(peer), reason=reason)
        await asyncio.sleep(2 * PAUSE_S)
