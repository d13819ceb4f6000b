"""The pushes of one process: the production hub, and the few commands that the simulated clients send to it."""

from functools import partial

from ..._api import ReplicaDriver
from ...codec.reply import OK
from ...host.host import Host
from ...host.pushes.audience import CHANNEL, PATTERN
from ...host.pushes.driver import Driver
from ...host.pushes.hub import Hub
from ...host.pushes.tracking import Mode
from ...spec.errors import ERR_LEVEL
from ...spec.levels import LEVEL_MESSAGES
from ...spec.pushes import MARK_CACHING
from ..checks.invariants import Violation


class Pushes:
    """Does for a hub what the server's edge and commands do."""

    def __init__(self, host: Host, replica: ReplicaDriver, replica_id: int) -> None:
        context, runtime = host.context, host.runtime
        self._replica, self._touch = replica, context.touch
        self.hub = Hub(Driver(
            replica, replica_id, context.touch, runtime.call_later, runtime.now, runtime.random_id, runtime.log,
            context.limits))
        host.on_audience = self.hub.audience.on_frame

    def take(self, conn: int, words: list[bytes], resp: int) -> bool:
        """Answer a call, now or soon; return False if it is about something else."""
        if not words[0].endswith((b"SUBSCRIBE", b"CLIENT")):
            return False
        hub, answer = self.hub, partial(self._answer, conn)
        if self._replica.levels().current < LEVEL_MESSAGES:
            answer(ERR_LEVEL)
            return True
        hub.poll()
        listener = hub.outlets.of(conn, resp)
        match words:
            case [b"SUBSCRIBE" | b"PSUBSCRIBE" as name, *names]:
                hub.channels.subscribe(listener, CHANNEL if name == b"SUBSCRIBE" else PATTERN, names, answer)
            case [b"UNSUBSCRIBE" | b"PUNSUBSCRIBE" as name, *names]:
                hub.channels.unsubscribe(listener, CHANNEL if name == b"UNSUBSCRIBE" else PATTERN, names, answer)
            case [b"CLIENT", b"TRACKING", b"ON", *options]:
                hub.track(listener, Mode(is_broadcast=b"BCAST" in options, is_optin=b"OPTIN" in options))
                answer(OK)
            case [b"CLIENT", b"CACHING", b"YES"]:
                hub.mark(conn, MARK_CACHING, True)
                answer(OK)
            case _:
                raise Violation(f"a replica hands up a request that the simulated clients never send: {words!r:.80}")
        return True

    def _answer(self, conn: int, reply: bytes) -> None:
        self._replica.answer(conn, reply)
        self._touch()
