"""Forwarded requests outlive their master (docs/internals/failover.md).

The origin keeps each request of a marked stream until its reply has come. If the stream ends before, it is undecided
until the origin applies an epoch that began above the stream's number. By then `marks.py` has made the replies up to
the last write that took effect. The other requests have done nothing, and never will, so the next master gets them.

Each of these simpler rules is wrong:

* Any later epoch decides. A follower that lags applies the beginning of the very epoch to which it has sent, and an
  INCR counts twice.
* A master that is elected again goes on with old streams. Their origin has sent those requests again.
* Reads are simply repeated. If in `LRANGE q 0 9`, `LTRIM q 10 -1` the trim took effect, ten elements are never seen.
* Every unmarked write is sent again. If `SET k` got OOM, and `DEL k` was done, k comes back.
* PUBLISH is a read. It has no mark, so it would be sent again, and delivered twice.
* A request is sent again whose long step has not ended. It may have killed the master, and would kill the next. So it
  gets TRYAGAIN, unless a BUSY has said that the run is over.
* EXEC is sent again. The tests of WATCH were at the old master, so it would run without them. It gets null instead.
* A stream goes on after a part of a reply. SCAN or SRANDMEMBER answer otherwise at another replica.
* The connection just closes, in place of UNKNOWN. Some libraries then repeat the write unasked.
"""

from collections.abc import Callable, Iterable
from itertools import islice

from ...codec.ops import op_has, op_size
from ...codec.reply import null_array
from ...spec.limits import PROCESS_BITS
from ...spec.operations import PUBLISHES
from ..commands.request import READ, WATCH
from . import connection as machine
from .batch import Batches
from .client import DUE, KEPT_ECHO, KEPT_PLAIN, KEPT_TESTED, KEPT_WATCH, TRYING, Client, Kept, Stream, is_exec
from .forward import Forwarding
from .replies import CUT_OFF, GIVEN_UP, MASTER_CHANGED


def _is_resumable(client: Client) -> bool:
    # Another replica may answer otherwise, so nothing can follow a part of a reply.
    waiter = client.waiter
    has_part = client.sending == machine.SENDING_CUT or waiter and waiter.state == TRYING and waiter.fruitless
    return bool(client.stream.number and client.away() and machine.connection_hears(client) and not has_part)


def _may_have_published(stream: Stream) -> bool:
    sent = islice(stream.kept, max(stream.sent - stream.answered, 0))
    return any(kept.read and kept.kind != KEPT_ECHO and op_has(kept.read, PUBLISHES) for kept in sent)


class Resuming:
    """The marked streams that begin at one replica."""

    def __init__(self, forwarding: Forwarding, batches: Batches) -> None:
        self.forwarding, self.batches = forwarding, batches
        self.clock, self.log, self.clients = forwarding.clock, forwarding.log, forwarding.clients
        self.has_undecided = False  # perhaps
        self.is_given_up: Callable[[Client], bool]  # the replica sets it
        self.seen = 0, 0, 0  # by the last look at these: the applied instance, the master, and its number
        self._settled_at = 0  # a lease after that master came, when an election would have brought its epoch
        self._is_settled = False  # `_settled_at` had passed at the last look

    def number_for(self, master: int) -> int:
        """Return the number for requests that begin now, or 0 if their writes can't be marked."""
        settings = self.log.given_settings()
        if master == settings.replica:
            return 0
        if not self.clients.origin:  # the numbers of streams begin anew in each process
            self.clients.origin = ((settings.seed + self.clock.now) << 8 | settings.replica) & 0xFFFFFFFFFFFFFFFF
        return self.log.reign_of(master)

    def keep(self, client: Client, request: bytes) -> None:
        """Keep the client's request, which was just added to its stream."""
        kind = KEPT_WATCH if client.kind == WATCH else KEPT_PLAIN
        if client.queue.watch_stream == client.stream.id and is_exec(client):
            kind = KEPT_TESTED
        read = client.data[: op_size(client.data, 0)] if client.kind == READ else b""
        client.stream.keep(Kept(request, read, kind, client.database))

    def on_users(self) -> None:
        """Keep `marks.py` from running reads that the master may refuse now."""
        for client in self.clients.local.values():
            client.stream.has_new_users = True

    def suspend(self, client: Client, lost_link: int) -> bool:
        """End the client's stream, and let the log decide its requests; return False if it can't."""
        if not _is_resumable(client):
            return False
        self.forwarding.hang_up(client)
        stream = client.stream
        stream.unanswered, stream.unsent = stream.unanswered + stream.unsent, 0
        stream.outbox.clear()
        stream.is_long &= self.log.has_unfinished_step()  # then it may have ended the master, and would end the next
        stream.is_undecided, stream.lost_link = True, lost_link
        stream.lost_number = max(stream.number, self.log.reign_of(lost_link))  # it may have boosted
        self.clients.account(client)
        self.has_undecided, self.seen = True, (0, *self.seen[1:])
        return True

    def adopt(self, client: Client, requests: Iterable[Kept]) -> None:
        """Keep reads for the next master, as if their stream had ended before they were sent."""
        self.forwarding.begin(client, 0)
        stream = client.stream
        for kept in requests:
            stream.keep(kept)
        stream.number, stream.unanswered, stream.is_undecided = 1, len(stream.kept), True  # any master is above 1
        stream.progress_at = client.held_since or self.clock.now
        self.has_undecided, self.seen = True, (0, *self.seen[1:])

    def turn(self) -> None:
        """Go on with the streams that are decided."""
        master = self.log.master()
        number = self.batches.opened if self.log.serving() else self.log.reign_of(master)
        if self.seen[1:] != (master, number):
            self._settled_at = self.clock.now + self.log.given_settings().lease_us + self.log.given_settings().beat_us
        is_settled = self.clock.now >= self._settled_at
        if self.seen == (self.log.applied(), master, number) and is_settled == self._is_settled:
            return
        self._is_settled = is_settled
        self.has_undecided, self.seen = False, (self.log.applied(), master, number)
        for client in self.clients.by_id():
            if client.stream.is_undecided and machine.connection_hears(client):
                self._decide(client, master, number)
                self.has_undecided |= client.stream.is_undecided
                self.clients.account(client)

    def _decide(self, client: Client, master: int, number: int) -> None:
        stream = client.stream
        self._relay_own(client)
        is_decided = self._is_decided(stream)
        if not client.away() or stream.replies or is_decided and (stream.is_long or _may_have_published(stream)):
            self.forwarding.end(client, MASTER_CHANGED)
            self.forwarding.replies.resume(client)
        elif not is_decided:
            if self._keeps_its_epoch(stream, master, number):
                self.forwarding.end(client, CUT_OFF)
        elif master and (number < self.batches.opened or number <= stream.number and master != stream.lost_link):
            return  # it is the one that has stepped down
        elif client.waiter is not None:  # its try passes the stages again, since the client may have gone meanwhile
            stream.unanswered, client.waiter.state = 0, DUE
            stream.release_all()
            self.forwarding.replies.resume(client)
        elif client.writes and self.is_given_up(client):
            self.forwarding.end(client, GIVEN_UP)
        elif master:
            self._send_again(client, master)

    def _keeps_its_epoch(self, stream: Stream, master: int, number: int) -> bool:
        # Whether no other epoch will come: the stream's master lives, or this epoch's has boosted past its number.
        if master == stream.lost_link and number == stream.lost_number:
            return True
        is_same_process = (number ^ self.batches.opened) & PROCESS_BITS == 0
        return self._is_settled and is_same_process and number > stream.number

    def _is_decided(self, stream: Stream) -> bool:
        return self.batches.opened > stream.number or stream.answered >= stream.sent

    def _relay_own(self, client: Client) -> None:
        stream = client.stream
        if stream.replies:  # the log does not show what a script has read
            self.forwarding.undeclared.invalidate_all(client)
        while stream.unanswered and (reply := stream.replies[0] if stream.replies else stream.echo()):
            self.forwarding.take_replies(client, reply, 1, self.log.applied())

    def _send_again(self, client: Client, master: int) -> None:
        if client.stream.kept[0].kind == KEPT_TESTED:
            self.forwarding.take_replies(client, null_array(client.resp), 1, 0)
            self._relay_own(client)
        rest = client.stream.kept
        self.forwarding.begin(client, master)
        stream = client.stream
        stream.number, stream.unsent, stream.progress_at = self.number_for(master), len(rest), self.clock.now
        stream.database = rest[0].database if rest else 0
        for kept in rest:
            stream.outbox += kept.request
            if stream.number:
                stream.keep(kept)
        self.forwarding.flush(client)
        self.forwarding.replies.resume(client)

    def give_up(self, client: Client) -> None:
        """Answer what is known of a stream that has ended for good. Requests that did nothing count as not sent."""
        stream = client.stream
        if _is_resumable(client):
            self._relay_own(client)
            if not stream.replies and self._is_decided(stream) and not _may_have_published(stream):
                stream.unanswered, stream.unsent = 0, stream.unsent + stream.unanswered
