"""One client of the proxy, as a state machine (docs/internals/proxy.md).

| phase     | it waits for                                    | then                                           |
|-----------|-------------------------------------------------|------------------------------------------------|
| APART     | a reason to connect, and a master               | JOINING                                        |
| JOINING   | the reply to the client's login                 | SETTLING if a step is open, else RESTORING     |
| SETTLING  | the outcome of that step                        | RESTORING                                      |
| RESTORING | the replies to BIND, and to the client's state  | SERVING                                        |
| SERVING   | what the relay can't do by itself               | ASKING or OPENING, for the kind OWN            |
| ASKING    | the replies to what was sent in its place       | SERVING                                        |
| OPENING   | the first byte of the reply to MONITOR or SYNC  | RAW, or SERVING after an error                 |
| RAW       | the end of either connection                    | the client is closed                           |

A broken connection leads to APART. A client that is closed is GONE as soon as it has no open step, and no write that
it has sent before it left.
"""

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from math import ceil, inf
from typing import NamedTuple

from ..codec.reply import ERR_CLIENTS_FULL, OK, encode_request
from ..host.runtime import Runtime, Task, sleep
from ..request_kinds import wait_of
from ..spec.errors import (
    ERR_IN_DOUBT,
    ERR_NO_MASTER,
    ERR_PROXY_TOO_LARGE,
    ERR_REPLY_LOST,
    ERR_TRY_AGAIN,
)
from ..spec.refusals import UNAUTHENTICATED
from ..spec.rights import STRANGER_US
from . import kinds
from ._relay import Link, Relay, elements
from .kinds import MOVED, Words, is_transient, text_of
from .master import Dial, Master
from .sharing import Group, Sharing
from .state import State

TICK_S = 0.25
LATE_S = 1.0  # for a connection, after which a client's FIN is no longer taken for the mere end of its requests
FAILOVER_S = 0.6  # without a connection, or twice that without a word of the master, after which it is an outage
PAUSE_S, PAUSE_S_MAX = 0.002, 0.1  # before the second attempt, and before later ones
UNSURE_S = 2.0  # without a word from the master, after which the caches of clients are emptied
FOREVER = 1 << 63  # replies, under CLIENT REPLY OFF

UNKNOWN = ERR_IN_DOUBT % b"the proxy has lost the master"
NOT_SENT = ERR_TRY_AGAIN % b"the proxy has lost the master"
GIVEN_UP = ERR_TRY_AGAIN % b"the client hung up during an outage"
TOO_MANY_BREAKS = ERR_TRY_AGAIN % b"the master was lost again and again under this"
ERR_ONE_REDIS = b"-ERR the proxy is one plain Redis: connect without the mode for clusters or Sentinels\r\n"
INVALIDATE_ALL = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
QUEUED = b"+QUEUED\r\n"
RESUME = [b"FPL.PROXY", b"RESUME"]
_WRITING = frozenset({kinds.WRITE, kinds.EXEC, kinds.POP, kinds.ONCE})


class Options(NamedTuple):
    """The limits of a proxy."""

    wait_s: float = 30.0  # for a master
    outcome_s: float = 4.0  # for that of a write that was sent, in an outage: many clients repeat one after 5 s
    memory_bytes: int = 256 << 20  # of all buffers
    breaks_max: int = 3  # of connections under one request, which may be their cause


@dataclass(slots=True)
class Shared:
    """What all clients of a proxy share."""

    runtime: Runtime
    relay: Relay
    master: Master
    sharing: Sharing
    options: Options
    clients: dict[Link, Conversation] = field(default_factory=dict)
    troubled: dict[Conversation, None] = field(default_factory=dict)  # those that need a connection, and lack it
    strangers: dict[Conversation, None] = field(default_factory=dict)  # on other machines, without a login
    counts: Counter[str] = field(default_factory=Counter)
    is_stopping: bool = False  # so the end of a client's input is not its own word


class Phase(Enum):
    """The states of a client."""

    APART = auto()
    JOINING = auto()
    SETTLING = auto()
    RESTORING = auto()
    SERVING = auto()
    ASKING = auto()
    OPENING = auto()
    RAW = auto()
    GONE = auto()


class _Broken(Exception):
    """The connection to the master is of no more use."""


class _Closed(Exception):
    """The client is closed. The argument says why, if the proxy has decided that."""


@dataclass(slots=True)
class _Trouble:
    """The time from the need of a connection until it serves."""

    began: float
    attempts: int = 0
    is_move: bool = False  # requests have been interrupted, or have waited for a master
    open: Words | None = None  # the SETTLE of a step that may have written
    ids: bytes | None = None  # if a blocking request was interrupted: those for its `$`
    pause: Task | None = None  # before the next attempt


class _Stage(NamedTuple):
    """Requests of the proxy's own, and what takes their replies. It returns whether it has had the last one."""

    send: Callable[[], None]
    take: Callable[[bytes], bool]


class Conversation:
    """A client. Each phase has a method, which returns the next phase, or None to wait."""

    def __init__(self, shared: Shared, dial: Dial, is_remote: bool) -> None:
        """`is_remote`: the client is on another machine, which the cell can't see."""
        self._shared, self._dial, self._is_remote = shared, dial, is_remote
        self.link, self.phase, self._state = Link(shared.relay, self._react), Phase.APART, State()
        self._trouble: _Trouble | None = None
        self._stages: deque[_Stage] = deque()  # of JOINING, RESTORING and ASKING; the first one is under way
        self._bound_as: Words = []  # the id and the term of the present connection
        self._has_parcels = False  # the present connection
        self._has_served = False
        self._group: Group | None = None  # with which it shares connections
        self._queued: list[tuple[int, Words]] = []  # the requests of the kind STATE in its transaction
        self._breaks = 0, 0  # `Link.answered` at the last break, and their number since it is that
        self._stranger_s = STRANGER_US / 1e6  # left for its login
        self._follow_state()

    def _react(self) -> None:
        phase: Phase | None = self.phase
        while phase is not None:
            self.phase = phase
            try:
                phase = self._go_on()
            except _Closed as closed:
                phase = self._close(*closed.args)
            except Exception:  # one client's fault must not end the others
                self._shared.runtime.log.exception("internal error")
                self.link.client.abort()
                phase = self._part()

    def _go_on(self) -> Phase | None:
        link = self.link
        is_open = link.step and link.is_writing if self._trouble is None else self._trouble.open
        if self.phase is Phase.GONE:
            return None
        if not link.is_needed() and not is_open:
            return self._part()
        try:
            match self.phase:
                case Phase.APART:
                    return self._apart()
                case Phase.JOINING:
                    return self._joining()
                case Phase.SETTLING:
                    return self._settling()
                case Phase.RESTORING:
                    return self._restoring()
                case Phase.SERVING:
                    return self._serving()
                case Phase.ASKING:
                    return Phase.SERVING if self._run_stages() else self._wait()
                case Phase.OPENING:
                    return self._opening()
                case _:
                    return self._raw()
        except _Broken:
            return self._broken()

    # --- the end
    def end(self, reason: str = "") -> None:
        """Close the client at once."""
        self._count_closed(reason)
        self.link.is_dismissed = True
        self.link.client.abort()

    def close(self) -> None:
        """Close both connections, without a care for an open step."""
        self.end()
        self.phase = self._part()

    def _count_closed(self, reason: str) -> None:
        if reason and not self.link.client.is_closed:
            counts = self._shared.counts
            counts["closed"] += 1
            if counts["closed"].bit_count() == 1:  # ever more seldom
                self._shared.runtime.log.warning("closed a client", reason=reason, so_far=counts["closed"])

    def _close(self, reason: str = "") -> Phase:
        # The replies so far still leave. An open step is settled all the same, so that it can't take effect later.
        self._count_closed(reason)
        self.phase, self._stages = Phase.APART, deque()
        self.link.is_raw = self.link.is_eager = False
        self.link.drop_requests()
        self.link.attach(None)
        self.link.client.close()
        return Phase.APART

    def _part(self) -> Phase:
        if self._shared.clients.pop(self.link, None) is not None:
            self._calm()
            self._shared.strangers.pop(self, None)
            self.link.part()
            self._group = None
        return Phase.GONE

    def _refuse(self, error: bytes, reason: str) -> None:
        # Answers all requests that have come. Later ones must not run as if a change of the state had never been sent.
        link = self.link
        is_harmless = not (link.is_queueing or link.is_eager or link.muted or link.client.has_ended)
        while found := link.all_kinds():
            is_harmless &= max(found) <= kinds.ONCE
            for _ in found:
                link.answer(error)
        if not is_harmless:
            raise _Closed(reason)

    def _fail(self, reason: str) -> None:
        # Ends a client whose step has an unknown outcome.
        link = self.link
        self._shared.counts["unknown"] += 1
        if not link.is_within_reply:
            for _ in range(link.step):
                link.answer(UNKNOWN)
            self._refuse(NOT_SENT, reason)
        raise _Closed(reason)

    # --- trouble
    def _troubled(self) -> _Trouble:
        if self._trouble is None:
            self._trouble, self._shared.troubled[self] = _Trouble(self._shared.master.now()), None
        return self._trouble

    def _calm(self) -> None:
        if self._trouble is not None and self._trouble.pause is not None:
            self._trouble.pause.cancel()
        self._trouble = None
        self._shared.troubled.pop(self, None)

    def _broken(self) -> Phase:
        link, server, is_bound = self.link, self.link.server, self.link.is_bound
        assert server is not None
        was_working = self.phase in (Phase.ASKING, Phase.OPENING) or self.phase is Phase.SERVING and link.step > 0
        if was_working and server.reason != MOVED and not link.is_waiting:
            self._breaks = link.answered, 1 + self._breaks[1] * (self._breaks[0] == link.answered)
        link.attach(None)
        self._has_parcels, phase, self.phase = False, self.phase, Phase.APART
        if was_working or phase is not Phase.SERVING:
            self._troubled().attempts += 1
            self._troubled().is_move |= self._has_served
        if phase is Phase.SERVING and link.step:
            self._interrupt(is_bound, server.is_finished)
        if phase in (Phase.SERVING, Phase.ASKING):
            self._invalidate()
        return Phase.APART

    def _interrupt(self, is_bound: bool, has_hung_up: bool) -> None:
        link, trouble = self.link, self._troubled()
        left = {*link.all_kinds()[: link.step]}
        trouble.ids = link.ids * link.is_waiting if left & {kinds.WAIT, kinds.POP} else None
        may_have_written = link.is_writing and (not link.done or bool(left & _WRITING))
        is_marked = is_bound and kinds.ONCE not in left and not (link.has_once and kinds.EXEC in left)
        if may_have_written and is_marked:
            step = link.rode_in or [*self._bound_as, b"%d" % link.number]
            trouble.open = [b"FPL.PROXY", b"SETTLE", *step, b"%d" % link.since]
        if link.is_within_reply:
            raise _Closed("the master was lost within a long reply, while --memory was short")
        if has_hung_up and trouble.open is None:  # the master has found that it waits
            raise _Closed
        if may_have_written and not is_marked:
            self._fail("the master was lost under a request that has no mark")
        if trouble.open is None:
            link.abandon()

    def _check_time(self) -> None:
        # Raises _Closed or _Broken, unless the client may go on waiting.
        link, trouble, master, options = self.link, self._trouble, self._shared.master, self._shared.options
        now, silent_s = master.now(), master.silent_s()
        is_over = max(silent_s, now - trouble.began if trouble else 0) > options.wait_s
        age_s = (link.relay.ticks - link.sent_at) * TICK_S
        is_outage = silent_s > 2 * FAILOVER_S and not (master.is_alone or now < master.excused_at + 2 * FAILOVER_S)
        if trouble is not None:  # a hand-over is shorter than a tick; a patient client has time for a failover, too
            is_outage |= now > trouble.began + (TICK_S if age_s < options.outcome_s + 1 else FAILOVER_S)
        may_write = link.step and link.is_writing and link.kind() != kinds.POP
        is_late = may_write and is_outage and age_s >= options.outcome_s and not link.is_congested()
        if trouble is None:
            if link.server is not None and (is_over or is_late):
                link.server.reason = MOVED
                raise _Broken
        elif link.step and (is_over or is_late):
            self._fail("the outcome of its writes is not known in time")
        elif is_over:
            trouble.open, self.phase = None, Phase.APART
            link.attach(None)
            self._refuse(ERR_NO_MASTER, "the cell has no master")

    def look(self) -> None:
        """Look at the time, while the client is troubled or the master is silent."""
        self.link.hold()
        if self._shared.master.silent_s() > UNSURE_S and not self.link.is_congested():
            self._invalidate()

    def _invalidate(self) -> None:
        # Empties the client's cache, if it has one: it may miss changes.
        if self._state.is_tracked() and self._state.resp == 3 and not self.link.is_within_reply:
            self.link.client.write(INVALIDATE_ALL)

    def limit_stranger(self, passed_s: float) -> None:
        """Close a stranger whose time is up, or whose buffers no login can explain."""
        self._stranger_s -= passed_s
        if self._stranger_s < 0:
            self.end("it has not logged in")
        elif self.link.is_excessive() and self.link.kind() is not None:
            self.end("it has not logged in, and does not read")
        elif self.link.is_excessive():
            self.link.client.write(UNAUTHENTICATED + b"bulk length\r\n")
            self._close("its request is too long before a login")

    # --- the phases
    def _apart(self) -> Phase | None:
        link, master = self.link, self._shared.master
        if self._trouble is None or self._trouble.open is None:
            if link.kind() == kinds.BROKEN:
                return self._take_own()
            if link.kind() is None and (link.client.has_ended or not link.is_eager):
                return self._rest()
            if self._breaks[0] == link.answered and self._breaks[1] >= self._shared.options.breaks_max:
                self._refuse(TOO_MANY_BREAKS, "the master was lost again and again under its request")
                return Phase.APART
            if self._has_served and self._state.is_redirected():
                raise _Closed("its invalidations are redirected")
        trouble, answered = self._troubled(), link.answered
        self._check_time()
        if link.answered != answered or trouble.open is None and link.kind() is None and not link.is_eager:
            return Phase.APART
        if trouble.pause is None and (trouble.attempts > 1 or not master.is_there.is_set):
            trouble.is_move |= self._has_served
            trouble.pause = Task(self._shared.runtime, partial(self._pause, trouble))
        if trouble.pause is not None and not trouble.pause.ended.is_set or master.address is None:
            return None
        trouble.pause = None
        link.attach(self._dial(master.address, None))
        stages = [self._stage([[b"HELLO", b"FPL"]], self._guard)] * self._is_remote
        return self._begin(Phase.JOINING, *stages, *[self._stage([self._state.login])] * bool(self._state.login))

    def _rest(self) -> Phase | None:
        self._calm()
        if not self.link.client.has_ended:
            self.link.release()
            return None
        self.link.client.close()
        return Phase.APART if self.link.client.is_closed else None

    async def _pause(self, trouble: _Trouble) -> None:
        if trouble.attempts > 1:
            await sleep(min(PAUSE_S * 2 ** min(trouble.attempts - 2, 10), PAUSE_S_MAX))
        await self._shared.master.is_there.wait()
        self._shared.runtime.call_later(0, self.link.hold)

    def _joining(self) -> Phase | None:
        try:
            if not self._run_stages():
                return self._wait()
        except _Broken:
            assert self.link.server is not None
            if self._is_remote and "certificate required" in (self.link.server.reason or ""):
                self._deny("the cell demands a certificate of each client")
            raise
        if (settle := self._troubled().open) is None:
            return self._restore()
        self._send(settle)
        return Phase.SETTLING

    def _wait(self) -> Phase | None:
        self._check_time()
        return Phase.APART if self.phase is Phase.APART else None

    def _guard(self, first: bytes) -> bool:
        # Takes the first reply on a connection without a login. Each is asked, since the cell's users may change.
        if first[:1] != b"-":
            self._deny("the cell has no password, so the proxy serves no other machine without --insecure")
        return first.startswith(b"-NOAUTH") or self._expect(first)

    def _deny(self, reason: str) -> None:
        self._give_up_open()
        self.link.client.write(f"-DENIED {reason}\r\n".encode())
        raise _Closed(reason)

    def _give_up_open(self) -> None:
        if self._trouble is not None and self._trouble.open is not None:
            self._trouble.open = None
            if self.link.step:
                self._fail("the outcome of its writes is not known")

    def _settling(self) -> Phase | None:
        link, trouble = self.link, self._troubled()
        if (reply := self._next_reply()) is None:
            return self._wait()
        if is_transient(reply) or reply == ERR_CLIENTS_FULL:
            raise _Broken
        if len(facts := elements(reply)) != 3 or not link.step:
            self._give_up_open()
            raise _Closed
        trouble.open, end, first = None, int(text_of(facts[0])), int(text_of(facts[1]))
        kept = elements(b"\n" + text_of(facts[2]))
        self._shared.counts["done" if end > link.done else "not_done"] += 1
        if end > link.done:
            trouble.ids = None
        while link.step and link.done < end:
            if link.done < first and (link.is_queueing or (link.kind() or 0) > kinds.POP):
                self._fail("a failover has lost replies that show the state of its connection")
            self._pass(ERR_REPLY_LOST if link.done < first else kept[link.done - first])
        link.abandon()
        return self._restore()

    def _restore(self) -> Phase:
        link, state, trouble = self.link, self._state, self._troubled()
        if link.client.has_ended:
            if link.kind() is None or trouble.ids is not None:  # a request must not wait for a client that may be gone
                raise _Closed
            is_late = trouble.is_move or self._shared.master.now() > trouble.began + LATE_S
            if is_late and not self._shared.is_stopping and _WRITING & {*link.all_kinds()}:
                self._refuse(GIVEN_UP, "")  # it may have sent newer writes elsewhere
        stages = self._binding(link.is_watching)
        if link.is_watching and not stages:
            raise _Closed("it watches keys, and the cell is below level 9")
        stages += [self._stage([words]) for words in state.settings()]
        if state.is_subscriber():
            if not link.position:
                raise _Closed("it has missed messages")
            stages.append(self._stage([[*RESUME, link.position]]))
            stages.append(self._stage([*state.subscriptions(), RESUME], self._resumed))
        if link.is_queueing:  # by itself: after a refusal, its queue would be executed
            stages.append(self._stage([[b"MULTI"]]))
        if link.is_aborted:
            stages.append(self._stage([[b""]], bool))
        elif link.queued:  # a refusal makes EXEC fail
            left = iter(range(link.queued - 1, -1, -1))
            stages.append(_Stage(link.send_queue, lambda reply: not next(left)))
        return self._begin(Phase.RESTORING, *stages)

    def _binding(self, is_watched: bool) -> list[_Stage]:
        _, self.link.relay.since = self._shared.master.term()
        self._bound_as = self._shared.master.new_binding()
        if not self._bound_as:
            return []

        def take(reply: bytes) -> bool:
            if reply != OK and reply != ERR_CLIENTS_FULL:
                raise _Broken
            self.link.is_bound = self._expect(reply)
            return True

        return [self._stage([[b"FPL.PROXY", b"BIND", *self._bound_as, *[b"WATCHED"] * is_watched]], take)]

    def _resumed(self, reply: bytes) -> bool:
        self._has_parcels = reply[:1] in b"+-" and self._expect(reply)
        return self._has_parcels

    def _restoring(self) -> Phase | None:
        self.link.takes_pushes = self._state.is_subscriber()
        if not self._run_stages():
            return self._wait()
        link, trouble = self.link, self._troubled()
        link.takes_pushes, link.must_bind = False, not link.is_bound and bool(self._shared.master.term()[0])
        if trouble.ids is not None:
            self._shorten_wait(trouble.ids)
        if self._has_served:
            self._invalidate()
        self._has_served = True
        self._calm()
        return Phase.SERVING

    def _shorten_wait(self, ids: bytes) -> None:
        link, words = self.link, self.link.words()
        if not words or (wait := wait_of(words)) is None:
            return
        if wait.seconds < inf:
            ms = max(1, ceil(1000 * (wait.seconds - max(link.relay.ticks - link.sent_at - 1, 0) * TICK_S)))
            words[wait.at] = b"%d" % ms if wait.per_second > 1 else b"%.3f" % (ms / 1000)
        if ids:  # a later request would skip the entries that have come meanwhile
            words[-len(ids.split()) :] = ids.split()
        link.replace(encode_request(*words), link.kind() or kinds.WAIT)

    def _serving(self) -> Phase | None:
        link, server = self.link, self.link.server
        assert server is not None
        if (reply := link.take_reply()) is not None:
            if not link.step:  # the last words of a replica
                raise _Broken
            self._pass(reply)
            link.release()
            return None
        if server.is_finished and link.is_cut:  # its request would have to wait, and the client may be gone
            raise _Closed
        if server.has_ended or server.is_finished and not link.step:
            raise _Broken
        self._check_time()
        if not link.step:
            if link.kind() is None and link.client.has_ended:
                raise _Closed
            if link.must_bind and not link.is_queueing:
                link.must_bind = False
                self._troubled()
                return self._begin(Phase.RESTORING, *self._binding(is_watched=False))
            if (link.kind() or 0) >= kinds.OWN and not link.is_congested():
                return self._take_own()
        link.release()
        return None

    def _pass(self, reply: bytes) -> None:
        # Gives the first request its reply, and learns what that proves.
        link, state, kind = self.link, self._state, self.link.kind()
        is_last = link.is_anonymous and not link.is_within_reply and reply.startswith(UNAUTHENTICATED)
        done: list[Words] = []
        if kind == kinds.EXEC and link.has_state and reply != QUEUED:
            results, is_last = elements(reply), reply == ERR_REPLY_LOST
            done = [words for at, words in self._queued if at < len(results) and results[at][:1] != b"-"]
        elif kind == kinds.STATE and reply == QUEUED:
            self._queued = [*self._queued * link.has_state, (link.queued, link.words())]
        elif kind == kinds.STATE and reply[:1] != b"-":
            done = [link.words()]
        elif kind == kinds.RESET and reply[:1] != b"-":
            self._state, self._has_parcels, link.muted = State(), False, 0
        for words in done:
            state.note(words)
            is_last |= words[0].lower() == b"quit"
            link.muted *= [*map(bytes.lower, words[:2])] != [b"client", b"reply"]
        link.answer(reply)
        self._follow_state()
        if is_last:
            raise _Closed

    def _follow_state(self) -> None:
        link, state = self.link, self._state
        link.is_eager = state.is_subscriber() or state.is_tracked()
        link.drops_parcels = state.resp == 2 and not state.is_subscriber()  # they would pass for replies
        link.is_anonymous, link.is_stranger = not state.login, self._is_remote and not state.login
        words = None if link.is_stranger else state.shared_as()
        self._group = group = self._shared.sharing.group_of(self._dial, self._is_remote, words) if words else None
        link.share(group.reads if group else None, group.writes if group else None)
        if link.is_stranger:
            self._shared.strangers[self] = None
        else:
            self._shared.strangers.pop(self, None)
            self._stranger_s = STRANGER_US / 1e6

    # --- requests that the master does not get as they are
    def _take_own(self) -> Phase:
        link, kind, words = self.link, self.link.kind(), self.link.words()
        name, *rest = [word.lower() for word in words[:4]] or [b""]
        if kind == kinds.BROKEN:
            link.answer(b"-ERR %b\r\n" % error if (error := link.syntax_error()) else b"")
            raise _Closed
        if name in kinds.HTTP:
            raise _Closed("it speaks HTTP, as in an attack from a web page")
        if kind == kinds.TOO_LARGE or name == b"fpl.proxy":
            link.answer(ERR_PROXY_TOO_LARGE if kind == kinds.TOO_LARGE else ERR_ONE_REDIS)
            if link.is_queueing:  # the next connection learns that the transaction has failed
                raise _Broken
            return Phase.SERVING
        if link.is_queueing or name == b"client" and rest[1:] not in ([b"on"], [b"off"], [b"skip"]):
            link.replace(encode_request(*words), kinds.STATE if name == b"client" else kinds.READ)
            return Phase.SERVING
        if name == b"client":
            return self._begin(Phase.ASKING, self._stage([[*words[:2], b"ON"]], partial(self._mute, rest[1])))
        if name in kinds.RAW:
            self._send(words)
            return Phase.OPENING
        if not self._has_parcels:  # without parcels, a message could pass for a reply
            return self._begin(Phase.ASKING, self._stage([RESUME], partial(self._begin_parcels, words)))
        return self._begin(Phase.ASKING, self._subscribing(words, b""))

    def _subscribing(self, words: Words, refusal: bytes) -> _Stage:
        # RESUME ends the confirmations, and brings a position after them. `refusal`: it has got that error before.
        self.link.takes_pushes = True
        return self._stage([words, RESUME], partial(self._confirm, words, self.link.answered, refusal, [], []))

    def _answer(self, reply: bytes) -> bool:
        self.link.answer(reply)
        return True

    def _mute(self, how: bytes, reply: bytes) -> bool:
        # The proxy must count all replies, so it drops them itself.
        link = self.link
        if reply == OK:
            link.muted = 0 if how == b"on" else FOREVER if how == b"off" or link.muted > 2 else 2
        return self._answer(reply)

    def _begin_parcels(self, words: Words, reply: bytes) -> bool:
        if is_transient(reply):
            raise _Broken
        self._has_parcels = reply == OK
        self._stages.append(self._subscribing(words, b"" if reply == OK else reply))
        return True

    def _confirm(
        self, words: Words, answered: int, refusal: bytes, errors: list[bytes], held: list[bytes], reply: bytes
    ) -> bool:
        link, state = self.link, self._state
        is_first = link.answered == answered
        if is_transient(reply):
            raise _Broken
        if reply[:1] in b"+-":
            if is_first and not errors:
                errors.append(reply)
                return False
            link.takes_pushes = False
            return not errors or self._answer(errors[0])
        word = text_of(elements(reply)[0])
        if refusal and word in kinds.SUBSCRIBING:  # the subscription ends with its connection
            link.answer(refusal)
            raise _Broken
        held.append(reply)  # until all have come, so that the request can be repeated after a break
        if is_first:
            if len(held) < (len(words) - 1 or len(state.names[kinds.UNSUBSCRIBING.index(word)])):
                return False
            link.answer(b"")
        for one in held:
            link.client.write(one)  # as in Redis, also under CLIENT REPLY OFF
            state.confirm(*map(text_of, elements(one)[:2]))
        held.clear()
        self._follow_state()
        return False

    def _opening(self) -> Phase | None:
        link = self.link
        if link.peek_reply() not in b"->":
            link.answer(b"")
            link.is_raw = True
            return Phase.RAW
        if (error := self._next_reply()) is None:
            return self._wait()
        link.answer(error)
        return Phase.SERVING

    def _raw(self) -> Phase | None:
        link = self.link
        if link.pass_through() and self._shared.master.silent_s() <= self._shared.options.wait_s:
            link.release()
            return None
        raise _Closed

    # --- requests of the proxy's own
    def _send(self, *requests: Words) -> None:
        assert self.link.server is not None
        self.link.server.write(b"".join(encode_request(*words) for words in requests))

    def _next_reply(self) -> bytes | None:
        assert self.link.server is not None
        if (reply := self.link.take_reply()) is None and self.link.server.has_ended:
            raise _Broken
        return reply

    def _stage(self, requests: list[Words], take: Callable[[bytes], bool] | None = None) -> _Stage:
        return _Stage(partial(self._send, *requests), take or self._expect)

    def _expect(self, reply: bytes) -> bool:
        if is_transient(reply) or reply == ERR_CLIENTS_FULL and self._has_served:
            raise _Broken
        if reply[:1] != b"-":
            return True
        self._give_up_open()
        if reply == ERR_CLIENTS_FULL:
            self.link.client.write(reply)
        is_gap = reply.startswith(b"-NOMESSAGES")
        raise _Closed("it has missed messages" if is_gap else "its connection, login or state was refused")

    def _begin(self, phase: Phase, *stages: _Stage) -> Phase:
        self._stages = deque(stages)
        if stages:
            stages[0].send()
        return phase

    def _run_stages(self) -> bool:
        # Returns whether all have ended.
        while (stages := self._stages) and (reply := self._next_reply()) is not None:
            if stages[0].take(reply):
                stages.popleft()
                if stages:
                    stages[0].send()
        return not self._stages
