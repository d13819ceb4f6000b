"""Execute requests, one after the other on each connection.

A request is executed at once only if no earlier one is outstanding. Otherwise its reply is a hook in the batch of the
outstanding ones, which runs when that batch is applied.
"""

from typing import TYPE_CHECKING

from ...codec.ops import gives_value, op_code, op_count, op_keys, op_size
from ...codec.reply import OK
from ...codec.slots import slot
from ...spec.formats import ITEM_BYTES
from ...spec.limits import (
    HOOKED_BYTES_MAX,
    OUTPUT_BYTES_MAX,
    REQUEST_KEYS_MAX,
    WORK_ARGUMENT,
    WORK_REQUEST,
    WORK_TRY,
)
from ...spec.operations import COST_FREE_KEYS, COST_MAX, FIELD_ALONE, OP_BITFIELD
from ..commands.bounds import reply_bound, takes_long
from ..commands.cost import cost, is_cheap
from ..commands.dispatch import (
    ALIEN,
    CALL,
    COMMANDS,
    DEPART,
    NOTHING,
    READ,
    REPLY,
    SELECT,
    UNWATCH,
    WATCH,
    WRITE,
    encode,
)
from ..commands.parse import BROKEN, MORE, TOO_LARGE
from ..commands.sessions import is_settled
from . import connection as machine
from .client import HTTP, LITERAL_HOOK, TLS, WRITE_HOOK, Client
from .memory import ERR_EXEC_MEMORY, ERR_MEMORY
from .replies import CHANGED, ERR_DISK_FULL, ERR_NOT_DONE, LATE
from .transaction import ERR_MANY_KEYS, fits, frees, is_exec
from .watch import renew

if TYPE_CHECKING:
    from .state import ReplicaState


HOOK_BYTES = 32  # size of a hook, without its reply

AUTO, MOVED, ALWAYS_FORWARD = range(3)  # values of `redirect`

ERR_NO_MASTER = b"-CLUSTERDOWN The cell has no master\r\n"
ERR_TOO_LARGE = b"-ERR request too large: at most %d bytes an argument and %d in all\r\n"
ERR_COST = b"-ERR nothing was done: this would hold up the cell for too long, divide it into smaller requests\r\n"
ERR_NOT_HERE = b"-ERR this command is not forwarded\r\n"


class Requests:
    """The requests of one replica's clients."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica

    def run(self, client: Client) -> None:
        """Execute a client's requests until there are no more, one has to wait, or it is the turn of other clients."""
        replica = self.replica
        if not machine.connection_hears(client):
            return
        replica.turns.work(WORK_TRY)
        replica.forwarding.report(client)
        if machine.connection_turn(client):
            replica.mark_ready(client)
        while client.connection == machine.CONNECTION_OPEN:
            if replica.turns.is_busy():
                machine.connection_busy(client)
                replica.turns.queue(client)
                break
            if client.waiting_bytes() > OUTPUT_BYTES_MAX:
                machine.connection_untaken(client)
                break
            fresh = client.kind == NOTHING
            if fresh and not self._parse(client):
                break
            replied = len(client.output)
            if not self.execute(client):
                if fresh or client.kind in (READ, DEPART):  # parsing it, or looking up its keys, was work, too
                    self._request_cost(client, 0)
                machine.connection_stuck(client)
                break
            self._request_cost(client, len(client.output) - replied + self._reading(client))
            client.kind = NOTHING
            client.waiting_since = client.wanted = 0
            if machine.connection_begun(client):
                replica.replies.omit(client)
        replica.forwarding.send_requests(client)
        replica.keeping.weigh(client)

    def _reading(self, client: Client) -> int:
        # Returns the work for values that a read did not reply with.
        if client.kind not in (READ, DEPART) or not takes_long(client.data):
            return 0
        return reply_bound(self.replica.dbs, client.data)

    def _request_cost(self, client: Client, replied: int) -> None:
        unpacked = len(client.data) if client.kind == WRITE else 0  # by RESTORE: it may be more than came
        size = max(client.consumed, unpacked)
        work = WORK_REQUEST + WORK_ARGUMENT * len(client.parser.args) + size + replied
        self.replica.turns.work(work)
        self.replica.turns.heaviest = max(self.replica.turns.heaviest, work)

    def _parse(self, client: Client) -> bool:
        replica = self.replica
        parser = client.parser
        status = parser.next(client.input, 0)
        if status == BROKEN:
            if not parser.error:
                replica.keeping.complain(client, TLS)
            machine.connection_garbage(client)
            self._end(client, b"-ERR " + parser.error + b"\r\n" if parser.error else b"")
            return False
        del client.input[: parser.consumed]
        if status == MORE:
            machine.connection_starved(client)
            if client.connection == machine.CONNECTION_ENDING:
                self._end(client, b"")
            return False
        client.consumed, client.listing = parser.consumed, None
        refused = False
        if status == TOO_LARGE:
            client.command = ""
            self._refuse(client, ERR_TOO_LARGE % (parser.value_bytes_max, parser.request_bytes_max))
        elif not client.peer or not replica.transactions.arrives(client):
            client.kind, client.data = encode(
                parser.args, client.resp, replica.value_bytes_max, client.database)
            name = parser.args[0].upper()
            client.command = name.lower().decode() if name in COMMANDS else ""
            if client.kind == ALIEN:
                replica.keeping.complain(client, HTTP)
                client.kind = NOTHING
                machine.connection_garbage(client)
                self._end(client, b"")
                return False
            if self._has_many_keys(client):
                self._refuse(client, ERR_MANY_KEYS)
            elif client.kind > ALIEN or client.transaction != machine.TRANSACTION_OUTSIDE:
                if client.kind == WRITE:  # its operation may be much longer than the request
                    replica.turns.work(len(client.data))
                refused = replica.transactions.take(client)
        if not client.peer:
            error = client.kind in (REPLY, UNWATCH) and client.data.startswith(b"-")
            replica.counted.request(client.command, error, refused or error and not fits(client))
        return True

    def _has_many_keys(self, client: Client) -> bool:
        few = len(client.data) <= ITEM_BYTES * REQUEST_KEYS_MAX
        return not few and client.kind in (READ, WRITE) and op_keys(client.data) > REQUEST_KEYS_MAX

    def _refuse(self, client: Client, error: bytes) -> None:
        # The request is too large, whatever the data is.
        client.kind, client.data = REPLY, error
        if client.transaction != machine.TRANSACTION_OUTSIDE:
            self.replica.transactions.fail(client)

    def _end(self, client: Client, said: bytes) -> None:
        # Reads no more requests: the connection ends when all earlier ones are answered.
        client.input.clear()
        client.parser.forget()
        client.last_word = said
        self.replica.replies.resume(client)

    def execute(self, client: Client) -> bool:
        """Execute the parsed request; return False if it has to wait, to be tried again."""
        replica = self.replica
        if client.kind == DEPART:
            return replica.transactions.depart(client)
        if client.kind == REPLY:
            return self.reply(client, client.data)
        if client.kind == SELECT:
            if not self.reply(client, OK):
                return False  # earlier requests must reach another replica with their own database
            client.database = client.data[0]
            return True
        if client.kind == UNWATCH:
            if not self.reply(client, client.data):
                return False
            replica.transactions.unwatch(client)
            return True
        if client.kind == CALL:
            if client.peer:
                return self.reply(client, ERR_NOT_HERE)
            if not machine.connection_call(client):
                return False
            if frees(client):
                replica.transactions.unwatch(client)
            replica.calls_pending.append(client)
            return True
        if client.kind == WATCH and replica.serving():
            return replica.transactions.watch(client)
        if client.queue.away and client.kind != WATCH and is_exec(client):
            return replica.transactions.exec_away(client)
        if replica.serving():
            return replica.reading.read(client) if client.kind == READ else self._write(client)
        if not machine.connection_pass(client):
            return False
        coming = replica.log.opening()
        if client.peer and not coming:
            return self.reply(client, ERR_NOT_DONE[CHANGED])
        if not is_exec(client) and (moved := self.moved(client)):  # another replica lacks the queued commands
            return self.refuse(client, moved)
        if master := self._elsewhere(client):
            return replica.forwarding.forward(client, master)
        if replica.masterless and replica.now - replica.masterless > replica.config["wait_master_us"]:
            return self.refuse(client, ERR_NO_MASTER)
        replica.turns.waiting.append(client)
        return False

    def _elsewhere(self, client: Client) -> int:
        # Returns the master, if that is another replica.
        replica = self.replica
        return replica.log.master() if not client.peer and not replica.serving() and not replica.log.opening() else 0

    def moved(self, client: Client) -> bytes:
        """Return the redirection to the master that this request gets, or nothing. One without keys gets none."""
        redirect = self.replica.config["redirect"]
        master = self._elsewhere(client) if redirect == MOVED or redirect == AUTO and client.redirect else 0
        if not master or client.readonly and client.kind != WRITE or not op_keys(client.data):
            return b""
        return b"-MOVED %d %b\r\n" % (slot(client.data, 0), self.replica.config["clients"][master - 1].encode())

    def refuse(self, client: Client, error: bytes) -> bool:
        """Reply that the request is not executed; return False if that has to wait."""
        done = self.reply(client, error)
        if done and not client.peer:
            self.replica.counted.refuse(client.command)
        return done

    def reply(self, client: Client, reply: bytes) -> bool:
        what = machine.connection_reply(client)
        if what == machine.DO_HOOK:
            assert client.batch is not None
            size = len(reply) + HOOK_BYTES
            if client.hooked_bytes + size > HOOKED_BYTES_MAX or not client.batch.gives(size):
                return False
            client.hooked_bytes += size
            client.batch.hook(LITERAL_HOOK, client, client.command, reply)
        elif what:
            client.write(reply)
            self.replica.mark_ready(client)
        return what != 0

    def is_too_costly(self, client: Client) -> bool:
        """Return whether a read or write would hold up the cell for too long. A repetition gets its first reply."""
        dbs = self.replica.dbs
        return not is_cheap(client.data) and cost(dbs, client.data) > COST_MAX and not is_settled(dbs, client.data)

    def _write(self, client: Client) -> bool:
        if not machine.connection_write(client):
            return False
        replica = self.replica
        batch = replica.open
        if replica.log.full(len(batch.body) + len(client.data)):
            return self.refuse(client, ERR_DISK_FULL)
        if replica.memory_limit.refuses(client.data):
            if not replica.memory_limit.is_full():
                batch.force = True  # each value removes some of the hidden keys
                return self.wait_for_room(client)
            done = self.refuse(client, ERR_EXEC_MEMORY if is_exec(client) else ERR_MEMORY)
            replica.memory_limit.refused += done
            return done
        full = len(batch.body) >= replica.config["batch_bytes"]
        full = full or replica.log.is_late() or replica.memory_limit.may_be_exceeded()
        if client.wanted and (full or batch.refuses(client.wanted, client.waiting_since)):
            return self.wait_for_room(client)  # to find the bound again may take long
        if self.is_too_costly(client):
            return not client.pending and self.refuse(client, ERR_COST)  # its own writes may make values shorter
        bound = given = 0
        if gives_value(client.data):
            bound = given = replica.keeping.reply_bound(client)
        elif takes_long(client.data) or op_count(client.data) > COST_FREE_KEYS:
            bound = replica.keeping.reply_bound(client)
            if op_code(client.data, 0) == OP_BITFIELD and not client.data[17] & FIELD_ALONE:
                given = len(client.data)  # each step is longer than its result
        if given and client.pending and client.hooked_bytes + given > HOOKED_BYTES_MAX:
            return False  # replies that are made when the batch is applied can't be stopped halfway
        if full or not batch.gives(bound, client.waiting_since):
            client.wanted = bound
            return self.wait_for_room(client)
        replica.room_at = replica.now
        batch.open_at(replica.now)
        client.hooked_bytes += given
        size = op_size(client.data, 0)
        batch.add((renew(replica, client.data, False) if is_exec(client) else client.data)[:size])
        batch.growth.note(replica.dbs, client.data, replica.keeping.growths())
        batch.hook(WRITE_HOOK, client, client.command, client.data[size:])
        return True

    def wait_for_room(self, client: Client) -> bool:
        # A request waits for room no longer than write_timeout, whatever the disk or a majority does. After that, the
        # client's next requests fail at once, until any request has found room again.
        replica = self.replica
        if client.waiting_since and replica.now - client.waiting_since > replica.config["write_timeout_us"]:
            client.late_at = replica.now
        if client.late_at and replica.room_at <= client.late_at:
            return self.refuse(client, ERR_NOT_DONE[LATE])
        client.late_at = 0
        if not client.waiting_since:
            client.waiting_since = replica.now
        replica.turns.waiting.append(client)
        return False
