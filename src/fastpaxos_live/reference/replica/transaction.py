"""Transactions: MULTI, EXEC, DISCARD, WATCH and UNWATCH.

Requests after MULTI are queued where their client is connected, as operations. EXEC makes one MultiOp of them (PML
5.6), with a test for each watched key. So all of them are executed at one moment, or none, whatever happens to the
master.

After the operation come the numbers of its commands, for those who count errors.

The master keeps the tests of watched keys. For the client of another replica it keeps them with the stream of its
requests. Once that stream has ended, the next EXEC replies as if a key had changed.
"""

from typing import TYPE_CHECKING

from ...codec.ops import op_code, op_counts, op_database, op_decode, op_encode, op_join, op_keys, op_place, op_places
from ...codec.reply import OK, null_array
from ...spec.formats import OP_BYTES
from ...spec.limits import DATABASES_MAX, REQUEST_KEYS_MAX, UNCOUNTED
from ...spec.operations import (
    MULTIOP_PLAIN,
    MULTIOPS,
    OP_LITERAL,
    OP_MULTIOP,
    PARTS,
    PARTS_BYTES_MAX,
    PARTS_MAX,
)
from ..commands.apply import is_due
from ..commands.check import multiop_size
from ..commands.dispatch import CALL, COMMANDS, DEPART, DISCARD, EXEC, MULTI, READ, REPLY, SELECT, UNWATCH, WATCH, WRITE
from ..commands.multiop import watch
from . import connection as machine
from .client import Client
from .counts import NAMES
from .memory import ERR_MEMORY

if TYPE_CHECKING:
    from .state import ReplicaState

NUMBERS = {name: number for number, name in enumerate(NAMES)}
BARRED = (b"SHUTDOWN", b"SYNC", b"PSYNC")  # commands of Redis that it refuses after MULTI
FORWARDED = b"FPL.EXEC"  # the name of a forwarded transaction; only other replicas may send it

QUEUED = b"+QUEUED\r\n"
ERR_NESTED = b"-ERR MULTI calls can not be nested\r\n"
ERR_WATCH = b"-ERR WATCH inside MULTI is not allowed\r\n"
ERR_ALONE = b"-ERR Command not allowed inside a transaction\r\n"
ERR_ABORTED = b"-EXECABORT Transaction discarded because of previous errors.\r\n"
ERR_EXEC = b"-ERR EXEC without MULTI\r\n"
ERR_EXEC_ARITY = b"-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n"
ERR_DISCARD = b"-ERR DISCARD without MULTI\r\n"
ERR_LONG = b"-ERR a transaction has at most %d commands and watched keys, of %d bytes in all\r\n" % (
    PARTS_MAX, PARTS_BYTES_MAX)  # fmt: skip
ERR_MANY_KEYS = b"-ERR too many keys: a request or a transaction has at most %d\r\n" % REQUEST_KEYS_MAX


def frees(client: Client) -> bool:
    """Return whether this request ends a transaction, or the connection, and leaves nothing watched."""
    return client.parser.args[0].upper() in (b"RESET", b"QUIT")


def fits(client: Client) -> bool:
    """Return whether there is a command with the client's last name, and with that many arguments."""
    return bool(client.command) and COMMANDS[client.command.upper().encode()].fits(len(client.parser.args))


def is_exec(client: Client) -> bool:
    """Return whether the client's read or write is a transaction."""
    return op_code(client.data, 0) in MULTIOPS and client.data[17] & MULTIOP_PLAIN > 0


def _refusal(count: int, size: int, keys: int) -> bytes:
    # Returns the error if a transaction is too long, else nothing.
    if count > PARTS_MAX or size > PARTS_BYTES_MAX:
        return ERR_LONG
    return ERR_MANY_KEYS if keys > REQUEST_KEYS_MAX else b""


class Transactions:
    """The transactions of one replica's clients."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica

    # --- requests, as they come
    def take(self, client: Client) -> bool:
        """Take a request that is about a transaction, or comes after MULTI. Return whether it is refused."""
        inside, kind = client.transaction != machine.TRANSACTION_OUTSIDE, client.kind
        if inside and self._lacks_memory(client):
            return self._refuse(client, ERR_MEMORY)
        if inside and not client.command and client.parser.args[0].upper() in BARRED:
            return self._refuse(client, ERR_ALONE)
        if kind == EXEC:
            self._exec(client)
        elif kind == MULTI:
            self._answer(client, ERR_NESTED if inside else OK)
            if not inside:
                machine.connection_multi(client)
                client.queue.home = client.database
                self._open(client)
        elif kind == DISCARD:
            self._answer(client, OK if inside else ERR_DISCARD, UNWATCH if inside else REPLY)
            self._leave(client)
        elif kind == UNWATCH and not inside:
            self._answer(client, OK, UNWATCH)
        elif kind == WATCH:
            if inside:
                self._answer(client, ERR_WATCH)
        elif kind == CALL:
            if frees(client):
                self._leave(client)
            elif client.command and COMMANDS[client.parser.args[0].upper()].flags:
                return self._refuse(client, ERR_ALONE)
        elif kind == REPLY and self._is_wrong(client):
            self.fail(client)
        else:
            return self._queue(client)
        return False

    def _answer(self, client: Client, reply: bytes, kind: int = REPLY) -> None:
        # The reply is known. After one to UNWATCH nothing is watched any more.
        client.kind, client.data = kind, reply

    def _is_wrong(self, client: Client) -> bool:
        # There is no such command, or not with that many arguments. Other errors do not end a transaction.
        return client.data.startswith(b"-") and not fits(client)

    def _lacks_memory(self, client: Client) -> bool:
        # Queueing takes memory, whatever the request is. Another replica than the master knows this only at EXEC.
        limit = self.replica.memory_limit
        if not limit.is_full() or not self.replica.serving() or client.kind in (EXEC, DISCARD):
            return False
        refused = not (frees(client) if client.kind == CALL else client.kind == REPLY and self._is_wrong(client))
        limit.refused += refused
        return refused

    def fail(self, client: Client) -> None:
        """Execute nothing of this transaction."""
        machine.connection_wrong(client)
        client.queue.drop()

    def _refuse(self, client: Client, error: bytes) -> bool:
        self.fail(client)
        self._answer(client, error)
        return True

    def _leave(self, client: Client) -> None:
        # Ends the transaction, if there is one.
        if client.transaction != machine.TRANSACTION_OUTSIDE:
            machine.connection_done(client)
            client.database = client.queue.home
            client.queue.drop()

    # --- the queue
    def _open(self, client: Client) -> None:
        queue = client.queue
        queue.parts = queue.watched[:]
        queue.counts = [queue.watching, 0, 0]
        queue.keys = queue.watching

    def _queue(self, client: Client) -> bool:
        # Returns whether the request is refused.
        if client.kind in (READ, WRITE):
            if moved := self.replica.requests.moved(client):
                return self._refuse(client, moved)
            if op_code(client.data, 0) not in PARTS:
                return self._refuse(client, ERR_ALONE)
            part = client.data
        else:
            if client.kind == SELECT:
                client.database = client.data[0]
            part = self._literal(client.data if client.kind == REPLY else OK)
        self._answer(client, self._add(client, part))
        return False

    def _literal(self, reply: bytes) -> bytes:
        return op_encode(OP_LITERAL, 0, 0, [(b"", reply)])

    def _add(self, client: Client, part: bytes) -> bytes:
        # Returns the reply.
        queue = client.queue
        if queue.parts is None:  # it has failed
            return QUEUED
        queue.parts += part
        is_answer = client.connection == machine.CONNECTION_CALLING
        queue.commands.append(UNCOUNTED if is_answer else NUMBERS[client.command])
        queue.counts[1] += 1
        queue.keys += op_keys(part)
        if error := _refusal(sum(queue.counts), len(queue.parts), queue.keys):
            self.fail(client)
        return error or QUEUED

    def answered(self, client: Client, reply: bytes, refused: bool) -> None:
        """Queue what Python has replied to a request after MULTI. `refused`: the transaction fails."""
        if refused:
            self.fail(client)
        client.write(reply if refused else self._add(client, self._literal(reply)))

    # --- EXEC
    def _exec(self, client: Client) -> None:
        at, next = client.transaction, client.database
        parts, commands = client.queue.parts, bytes(client.queue.commands)
        self._leave(client)
        if len(client.parser.args) > 1:  # Redis reports this even without MULTI
            self._answer(client, ERR_EXEC_ARITY, UNWATCH)
        elif at == machine.TRANSACTION_OUTSIDE:
            self._answer(client, ERR_EXEC)
        elif parts is None:
            self._answer(client, ERR_ABORTED, UNWATCH)
        else:
            self._seal(client, bytes(parts), commands)
            if next != client.database:
                client.queue.next, client.kind = next, DEPART

    def _seal(self, client: Client, parts: bytes, commands: bytes) -> None:
        # The queue becomes the client's request.
        client.data = op_join(parts, client.queue.counts, MULTIOP_PLAIN) + commands
        client.kind = WRITE if op_code(client.data, 0) == OP_MULTIOP else READ
        client.queue.empty()

    def depart(self, client: Client) -> bool:
        """Execute a transaction that ends in another database; return False until the outcome is known.

        The database of the next request depends on it.
        """
        sent = not machine.connection_depart(client) or self._send(client)
        what = machine.connection_follow(client)
        if what & machine.DO_SELECT:
            client.database = client.queue.next
        return sent and what != 0

    def _send(self, client: Client) -> bool:
        # Returns False if the transaction has to wait, so that it departs again.
        client.kind = WRITE if op_code(client.data, 0) == OP_MULTIOP else READ
        sent = self.replica.requests.execute(client)
        client.kind = DEPART
        self.replica.turns.work(len(client.data) if sent else 0)
        return sent

    def packed(self, client: Client) -> list[bytes]:
        """Return the arguments with which another replica gets this transaction; none is too long for a request."""
        most = client.parser.value_bytes_max
        return [FORWARDED, *(client.data[at : at + most] for at in range(0, len(client.data), most))]

    def arrives(self, client: Client) -> bool:
        """Take a transaction that another replica forwards; return False for any other request."""
        args, queue = client.parser.args, client.queue
        data = b"".join(args[1:]) if args[0] == FORWARDED else b""
        size = multiop_size(data)
        if not size:
            return False
        _, _, arg, [(_, parts)] = op_decode(data, 0)
        if len(data) - size != op_counts(arg)[1]:
            return False
        client.command = "exec"
        self._open(client)
        assert queue.parts is not None
        queue.parts += parts
        queue.counts = [one + more for one, more in zip(queue.counts, op_counts(arg), strict=True)]
        queue.keys += op_keys(data)
        if error := _refusal(sum(queue.counts), len(queue.parts), queue.keys):
            queue.drop()
            self._answer(client, error, UNWATCH)
        else:
            self._seal(client, bytes(queue.parts), data[size:])
        return True

    # --- watched keys
    def watch(self, client: Client) -> bool:
        """Watch the keys of the client's request; return False if earlier requests must be answered first."""
        if machine.connection_read(client) != machine.DO_RUN:
            return False
        replica, queue = self.replica, client.queue
        if self._is_due(client.data) and not replica.log.full(len(replica.open.body)):
            replica.open.force = True  # a value under way may still change a key that is due
            return replica.requests.wait_for_room(client)
        database, keys = op_database(client.data, 0), [key for key, _ in op_decode(client.data, 0)[3]]
        size = len(queue.watched) + len(client.data) + OP_BYTES * (len(keys) - 1)
        if error := _refusal(queue.watching + len(keys), size, 0):
            client.write(error)
            replica.mark_ready(client)
            return True
        compared = queue.watching * len(keys)
        compares = compared <= PARTS_MAX and queue.watching * len(client.data) <= PARTS_BYTES_MAX
        replica.turns.work(compared * compares)
        found = set(self._watched(bytes(queue.watched))) if compares else set()
        tests = [watch(replica.dbs, database, key) for key in keys if (database, key) not in found]
        queue.watched += b"".join(tests)
        queue.watching += len(tests)
        client.write(OK)
        replica.mark_ready(client)
        return True

    def _is_due(self, operation: bytes) -> bool:
        # Returns whether one of these keys is due, but not hidden yet, in any database: SWAPDB may bring it here.
        clock_ms = self.replica.clock_ms()
        places = (op_place(operation, number) for number in range(DATABASES_MAX))
        return any(is_due(self.replica.dbs, place, 0, clock_ms) for place in places)

    def _watched(self, tests: bytes) -> list[tuple[int, bytes]]:
        return [(op_database(tests, at), op_decode(tests, at)[3][0][0]) for at in op_places(tests, 0)]

    def unwatch(self, client: Client) -> None:
        """Forget all watched keys. Nothing is outstanding that another replica must answer."""
        queue = client.queue
        queue.watched.clear()
        queue.watching = 0
        if queue.away:
            self.replica.forwarding.hang_up(client)  # the master forgets them with the stream
        queue.away = 0

    def exec_away(self, client: Client) -> bool:
        """Execute a transaction some of whose keys another replica watches; return False if it has to wait."""
        replica, queue = self.replica, client.queue
        master = 0 if replica.serving() else replica.log.master()
        if master and master == client.forward_peer and client.stream == queue.away:
            if not machine.connection_pass(client) or not replica.forwarding.forward(client, master):
                return False
            queue.away = 0
            return True
        if not replica.requests.reply(client, null_array(client.resp)):
            return False
        self.unwatch(client)
        return True
