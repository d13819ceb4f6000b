"""Blocking requests: a client waits at the replica that has its connection (docs/internals/blocking.md).

The request stays the client's current one. Each *try* executes it as an ordinary request, here or at the master. The
reply of a try that found nothing is taken away, and `waiters.py` decides when the next one is due.

A try begins when all earlier requests have their replies. A woken waiter is tried even if its client does not read,
since it would hold up the others.

XREAD's first `?` is followed by the ids for which `$` stood in that state, and they replace the request's last
arguments. The local state would not do: a follower may lag behind an XADD that was acknowledged before the request
began. If that try ran at the master, the connection's replies wait for the lease check as after any read. So they do
after a pop from missing keys (futile.py).

A copy of a session's request may take the element for a retry that waits elsewhere, whose key then looks empty. So a
waiter in a session tries every 15 s in any case, and finds the kept reply.

A client that has sent a FIN may be gone, so it must not wait. The edge reports the FIN as soon as the kernel does, even
if unread requests come before it. Earlier requests and a first try still run, but a parked waiter gets no further try,
and its connection ends.

The driver makes pushes between two turns, so a pop's reply would overtake the invalidations of writes in the same
entry. If a tracked connection has had to wait, its replica therefore holds the reply back until it has applied the
instance of the pop, and then for one turn. XREAD is not held: its reply has to precede the invalidation of its own key.
"""

from collections.abc import Callable

from ...codec.ops import op_code, op_count, op_decode, op_request, op_size
from ...codec.reply import array, bulk, null_array
from ...spec.limits import WORK_REQUEST
from ...spec.operations import BLOCKS, FLAG_BLOCKS, OP_SESSION
from ...spec.pushes import MARK_TRACKED
from ...spec.types.blocking import (
    ERR_MANY_WAITERS,
    ERR_UNBLOCKED,
    FRUITLESS,
    HELD_REPLY_US,
    PLACES_MAX,
    TRY_FIRST,
    TRY_LAST,
    TRY_WOKEN,
    UNBLOCK_CLOSE,
    UNBLOCK_ERROR,
    UNBLOCK_HUNG_UP,
)
from ..commands.dispatch import encode
from ..commands.request import NOTHING, READ, WRITE
from ..commands.sessions import unrecorded
from . import connection as machine
from . import proxied
from .access import Access
from .admission import Admission
from .client import ANSWERED, DUE, NEEDS_TRIES, PARKED, TRYING, WAITS_KEY, WAITS_REPLIES, WAITS_TURN, Client, Waiter
from .client_pause import Postponing
from .hints import Hints
from .replies import CLOSED
from .tap import Tap
from .waiters import Waiters


def _pop_of(operation: bytes) -> bytes:
    at = op_request(operation)
    return operation[at : at + op_size(operation, at)]


def may_block(operation: bytes) -> bool:
    """Return whether the request of this operation waits if it finds nothing. In a MultiOp none does."""
    at = op_request(operation)
    return op_code(operation, at) in BLOCKS and operation[at + 17] & FLAG_BLOCKS > 0


class Blocking:
    """The blocking requests of one replica's clients, and the tries that other replicas forward."""

    def __init__(
        self, waiters: Waiters, admission: Admission, access: Access, tap: Tap, postponing: Postponing
    ) -> None:
        self.waiters, self.admission, self.access = waiters, admission, access
        self.tap, self.postponing = tap, postponing
        self.clock, self.scheduler, self.replies = waiters.clock, waiters.scheduler, admission.replies
        self.execute_once: Callable[[Client], bool]  # `Requests` sets it
        self.replies.take_reply = self.take_reply
        self.replies.clients.drop_waiter = self.drop
        self._hints = Hints(waiters, admission.config["beat_us"])
        self.replies.clients.settle_hint = self._hints.settle
        self.is_stopping = False

    # --- the request
    def execute(self, client: Client) -> bool:
        """Take the next step of a request that `may_block`; return whether it has its reply."""
        if client.peer:
            return self._execute_forwarded(client)
        if not machine.connection_quiet(client):
            return False  # its replies give it a turn
        if client.waiter is None:
            pop = _pop_of(client.data)
            if self.waiters.places + op_count(pop) > PLACES_MAX:
                return self.admission.refuse(client, ERR_MANY_WAITERS)
            client.waiter = self.waiters.join(client, pop, op_decode(pop, 0).arg)
            client.stuck_at = self.clock.now
            if self._queue_behind_rivals(client.waiter):
                return False
        if not self._step(client, client.waiter):
            return False
        self.drop(client)
        client.kind = NOTHING  # the tap has seen it at its first try
        return True

    def _queue_behind_rivals(self, waiter: Waiter) -> bool:
        # Returns whether waiters that came earlier have been woken, and run first.
        self.waiters.serve()
        if has_rivals := any(line.woken for line in waiter.lines):
            self.scheduler.queue(waiter.client)
        return has_rivals

    def _execute_forwarded(self, client: Client) -> bool:
        is_new = self._hints.arrive(client, _pop_of(client.data))
        if is_new and client.hint is not None and self._queue_behind_rivals(client.hint):
            return False
        if client.hint is not None and self._hints.yields(client.hint):
            return self.scheduler.park(client, WAITS_TURN)
        if not self._send(client):
            return False
        if client.hint is not None:
            client.hint.state = TRYING
        client.needs &= ~NEEDS_TRIES
        if client.attempt != TRY_FIRST:
            client.kind = NOTHING  # the tap has seen the first one
        return True

    def _step(self, client: Client, waiter: Waiter) -> bool:
        if waiter.held:
            return self._release(client, waiter)
        if waiter.state in (TRYING, ANSWERED):
            return True  # nothing is outstanding, so the try has had a reply, or an error in its place
        if client.step is not None and waiter.is_blocked:
            proxied.tell_waiting(self.replies, client, waiter, self.waiters.log.applied())
        # In silence, its pipeline would be sent again. A proxy must not get the refusal of a replica that stops.
        if waiter.ending == UNBLOCK_CLOSE and client.writes or self.is_stopping and client.step is not None:
            self.replies.close(client, CLOSED)
            return False
        if waiter.ending == UNBLOCK_CLOSE or waiter.is_blocked and client.has_hung_up:
            if client.step is not None and client.has_hung_up:
                self.replies.push(client, proxied.CUT)  # so its proxy need not settle it
            self.drop(client)
            machine.connection_finish(client)  # later requests might take elements for a client that is gone, too
            self.replies.clients.touch(client)
            return False
        if client.is_unchecked:
            self.access.check_again(client)
            if not client.needs & NEEDS_TRIES:
                return self.admission.refuse(client, client.data)
        if waiter.ending and client.sending == machine.SENDING_HELD:
            return False  # a null says that its try was right to find nothing
        if waiter.ending == UNBLOCK_ERROR or waiter.ending and not self._needs_record(client):
            reply = ERR_UNBLOCKED if waiter.ending == UNBLOCK_ERROR else null_array(client.resp)
            self.replies.write_result(client, client.command, reply)
            self.replies.clients.touch(client)
            return True
        if waiter.ending:
            self.waiters.wake(waiter)  # the session must keep the null, or a late copy of the request could still pop
        if waiter.state == PARKED:
            self.waiters.rest(waiter)
            return self.scheduler.park(client, WAITS_KEY)
        if self.postponing.mode and self.postponing.takes(client):
            return False
        if not waiter.ending and self._hints.yields(waiter):
            return self.scheduler.park(client, WAITS_TURN)
        if not self._try(client, waiter):
            return False
        return self.scheduler.park(client, WAITS_KEY) if waiter.state == PARKED else machine.connection_quiet(client)

    def _needs_record(self, client: Client) -> bool:
        return op_code(unrecorded(self.admission.dbs, client.data), 0) == OP_SESSION

    def _try(self, client: Client, waiter: Waiter) -> bool:
        # Returns False if it has to wait for admission.
        if waiter.fruitless:
            self._replace_arguments(client, waiter)
        client.attempt = TRY_LAST if waiter.ending else TRY_WOKEN if waiter.is_blocked else TRY_FIRST
        client.caching = waiter.caching
        waiter.state, waiter.tried_at = TRYING, self.waiters.tick
        replied = len(client.output)
        if not self._send(client):
            waiter.state = DUE
            return False
        client.waiting_since = client.reply_bound = client.new_keys = 0
        work = WORK_REQUEST + len(client.data)
        self.scheduler.charge(work + len(client.output) - replied)
        if client.attempt == TRY_FIRST:
            self.tap.take(client, work, replied, fresh=False)
        return True

    def _send(self, client: Client) -> bool:
        at, arg = op_request(client.data) + 8, (-1 - client.attempt).to_bytes(8, "little", signed=True)
        client.data = client.data[:at] + arg + client.data[at + 8 :]
        return self.execute_once(client)

    def _replace_arguments(self, client: Client, waiter: Waiter) -> None:
        # The words of a fruitless reply replace the last arguments: so XREAD resolves `$` only once.
        args, words = client.parser.args, bytes(waiter.fruitless[1:-2]).split(b" ")
        client.waiter_bytes -= len(waiter.fruitless)
        waiter.fruitless.clear()
        if len(words) >= len(args) or waiter.request:
            return
        args = [*args[: -len(words)], *words]
        encoded = encode(args, client.resp, client.parser.value_bytes_max, client.database)
        if encoded.kind in (READ, WRITE) and may_block(encoded.data):
            client.data, waiter.request = encoded.data, array([*map(bulk, args)])
            client.waiter_bytes += len(waiter.request)

    def take_reply(self, client: Client, reply: bytes, is_whole: bool, instance: int) -> bool:
        """Look at the reply to a try, or a part of it. Return True if the client must not get it, or not yet.

        `instance`: the last one that another replica had applied when it replied, or 0.
        """
        waiter = client.waiter
        if waiter is None or waiter.state != TRYING or not reply:
            return False
        self.waiters.behind = max(self.waiters.behind, instance)
        if not waiter.fruitless and reply[0] != FRUITLESS:
            self.waiters.leave(waiter)
            return is_whole and self._hold(client, waiter, reply, instance)
        if waiter.fruitless or not is_whole or len(reply) > 3:
            waiter.fruitless += reply
            client.waiter_bytes += len(reply)
        if is_whole:
            self.waiters.park(waiter)
            if client.kind == WRITE and client.writes:
                client.writes -= 1  # the try has taken nothing
        return True

    def _hold(self, client: Client, waiter: Waiter, reply: bytes, instance: int) -> bool:
        # A job must not reach a worker before the invalidations of what its producer wrote earlier. The reply of a read
        # can't wait: it has to precede the invalidation of its own key.
        if not (client.marks & MARK_TRACKED and waiter.is_blocked and client.kind == WRITE):
            return False
        waiter.held, waiter.held_instance, waiter.ends_at = reply, instance, self.clock.now + HELD_REPLY_US
        client.waiter_bytes += len(reply)
        return True

    def _release(self, client: Client, waiter: Waiter) -> bool:
        # The driver makes its pushes between two turns.
        waiters = self.waiters
        if not waiter.held_turn and waiters.log.applied() >= waiter.held_instance:
            waiter.held_turn, waiters.wants_turn = waiters.turns + 1, True
        if not (0 < waiter.held_turn <= waiters.turns or self.clock.now >= waiter.ends_at or self.is_stopping):
            return self.scheduler.park(client, WAITS_TURN)
        client.replies += 1
        client.output += waiter.held
        self.replies.clients.touch(client)
        return True

    def drop(self, client: Client) -> None:
        """Forget the client's waiter or hint, if it has one."""
        self._hints.drop(client)
        if client.waiter is not None:
            self.waiters.leave(client.waiter)
            client.waiter, client.waiter_bytes = None, 0
            client.attempt, client.waits = TRY_FIRST, WAITS_REPLIES

    def unblock(self, client: Client, how: int) -> bool:
        """See `interfaces.ReplicaTools.unblock_client`."""
        waiter = client.waiter
        if how == UNBLOCK_HUNG_UP:
            self.admission.deadlines.note_hang_up(client)
        if waiter is None or waiter.state == ANSWERED or waiter.state == DUE and not waiter.is_blocked:
            return False
        if how != UNBLOCK_HUNG_UP:  # then a try that is under way decides whether it waits at all
            waiter.ending = waiter.ending or how
        self.scheduler.queue(client)
        return True

    # --- all of them
    def turn(self, is_stopping: bool) -> None:
        """Look at the clock, and at reasons why nobody can wait here any more."""
        self.waiters.time_out()
        self.waiters.tell_master()
        if is_stopping:
            self.close_all()
        self.waiters.serve()

    def wakeup(self) -> int:
        """Return when `turn` has something to do."""
        return self.waiters.wakeup()

    def close_all(self) -> None:
        """Close the connection of each waiter, unless a try that is under way takes something."""
        for waiter in self.waiters.all:
            self.unblock(waiter.client, UNBLOCK_CLOSE)

    def on_users(self) -> None:
        """Let the waiters that may have lost their rights be checked again."""
        for waiter in self.waiters.all:
            if waiter.client.is_guarded:
                self.scheduler.queue(waiter.client)
