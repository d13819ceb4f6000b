"""The interface of the reference core for a driver; `_api.Replica` documents every public method."""

from ...spec.limits import INLINE_BYTES_MAX, STALLED_BYTES_MAX, WORK_CALL
from ..replica import connection as machine
from ..replica.client import IN_READY, IN_TOUCHED
from ..replica.state import ReplicaState
from ..store.scrub import flip, flip_fact
from .log import Face
from .status import status


class Replica(Face, ReplicaState):
    """One replica of a cell; the reference implementation of `_api.Replica`."""

    def feed_log(self, data: bytes | memoryview) -> int:
        consumed = super().feed_log(data)
        self.dbs.shared.sweep(self.dbs.shared.junk)  # a replay has no turns
        return consumed

    def open_client(self, conn: int) -> None:
        self.clients[conn] = client = self.new_client(conn, 0, 0)
        client.active_at = self.now

    def feed_client(self, conn: int, data: bytes) -> None:
        client = self.clients[conn]
        client.input += data
        client.active_at = self.now
        self.counted.bytes_in += len(data)
        self.turns.work(len(data))
        if not machine.connection_waits(client) and not client.lists & IN_READY:
            self.requests.run(client)
        self.keeping.weigh(client)
        if len(client.input) > self.client_bytes_max and client.connection != machine.CONNECTION_CALLING:
            self.keeping.overfed(client)

    def end_client(self, conn: int) -> None:
        client = self.clients[conn]
        machine.connection_end(client)
        if not machine.connection_waits(client) and not client.lists & IN_READY:
            self.requests.run(client)

    def close_client(self, conn: int) -> None:
        client = self.clients.pop(conn)
        self.forwarding.hang_up(client)
        self.keeping.forget(client)

    def cut_client(self, conn: int) -> None:
        self.keeping.cut(self.clients[conn])

    def wants_client(self, conn: int) -> bool:
        client = self.clients[conn]
        if machine.connection_ends(client) or client.receiving == machine.RECEIVING_ENDED:
            return False
        limit = STALLED_BYTES_MAX
        if client.connection == machine.CONNECTION_OPEN:
            # Room for the largest request, and for a line that is too long to be part of it.
            limit += self.request_bytes_max + INLINE_BYTES_MAX
        elif client.output and client.sending != machine.SENDING_HELD and (
            client.connection != machine.CONNECTION_CALLING
        ):
            return True  # it may send everything before it takes a reply; feed_client has the limit
        return len(client.input) < limit

    def is_closing(self, conn: int) -> bool:
        client = self.clients[conn]
        return client.connection == machine.CONNECTION_CLOSING and client.sending != machine.SENDING_HELD

    def drain_clients(self) -> list[int]:
        touched, self.clients_ready = self.clients_ready, []
        for client in touched:
            client.lists &= ~IN_TOUCHED
            self.keeping.weigh(client)
        return [client.id for client in touched if client.connection != machine.CONNECTION_GONE]

    def drain_client(self, conn: int, most: int = 0) -> bytes:
        client = self.clients[conn]
        if client.sending == machine.SENDING_HELD or self.dbs.shared.fault:
            return b""
        if client.hearing != machine.HEARING_ALL and client.audible < len(client.output):
            self.replies.omit(client)
        size = min(most or len(client.output), len(client.output))
        output = bytes(client.output[:size])
        del client.output[:size]
        if client.hearing != machine.HEARING_ALL:
            client.audible -= size
        client.active_at = self.now
        self.counted.bytes_out += size
        self.keeping.weigh(client)
        if not client.output:
            self.replies.emptied(client)
        return output

    def drain_complaints(self) -> list[tuple[int, int]]:
        complaints, self.keeping.complaints = self.keeping.complaints, []
        return complaints

    def drain_calls(self) -> list[tuple[int, list[bytes]]]:
        while self.calls_pending and self.called < self.turns.most:
            client = self.calls_pending.popleft()
            if client.connection == machine.CONNECTION_CALLING:
                self.called += WORK_CALL
                return [(client.id, client.parser.args)]
        return []

    def answer(self, conn: int, reply: bytes, close: bool = False, refused: bool = False) -> None:
        client = self.clients[conn]
        self.called += len(reply)
        if client.transaction == machine.TRANSACTION_OUTSIDE:
            client.write(reply)
        else:
            self.transactions.answered(client, reply, refused)
        if machine.connection_answered(client):
            self.replies.omit(client)
        if close:
            machine.connection_finish(client)
        self.mark_ready(client)
        self.turns.queue(client)

    def set_client(self, conn: int, resp: int, redirect: bool, readonly: bool = False) -> None:
        client = self.clients[conn]
        client.resp = resp
        client.redirect = redirect
        client.readonly = readonly

    def mute_client(self, conn: int, how: int) -> None:
        self.replies.mute(self.clients[conn], how)

    def omitted_bytes(self, conn: int) -> int:
        return self.clients[conn].omitted

    def select_client(self, conn: int, database: int) -> None:
        self.clients[conn].database = database

    def client_seen(self, conn: int) -> tuple[str, int, int, int]:
        client = self.clients[conn]
        queued = client.queue.counts[1] if machine.transaction_queues(client) else -1
        return client.command, self.now - client.active_at, client.database, queued

    def limit_idle(self, us: int) -> None:
        self.idle_us = us
        self.idle_at = self.now

    def open_peer(self, peer: int, channel: int) -> None:
        self.close_peer(peer, channel)
        self.log.open(peer, channel)

    def close_peer(self, peer: int, channel: int) -> None:
        self.log.check(peer, channel)
        self.log.close(peer, channel)
        if channel == 1:
            self.forwarding.on_channel_closed(peer)

    def status(self) -> dict:
        return status(self)

    def counts(self) -> dict:
        return self.counted.shown(self.dbs.shared)

    def memory(self) -> dict:
        return self.memory_limit.shown()

    def limit_memory(self, size: int) -> None:
        self.memory_limit.set(size)

    def weighed(self) -> tuple[int, int]:
        return self.dbs.shared.memory, self.dbs.weighed()

    def effort(self) -> tuple[int, int]:
        return self.turns.worked, self.turns.heaviest

    def glance(self) -> tuple[int, int, int, int, int, bool, int]:
        log = self.log
        return (
            log.applied(), log.chosen(), log.promised(), self.dbs.shared.epoch, self.dbs.state_sum, log.serving(),
            log.lease_left())

    def work(self) -> tuple[int, int, int, int, int, int]:
        return self.operations, *self.dbs.shared.work()

    def newest(self) -> int:
        return self.log.newest() or self.opened

    def begin_snapshot(self) -> tuple[int, int, int, int, int, int, int] | None:
        dbs, log = self.dbs, self.log
        if not dbs.begin_snapshot():
            return None
        return (
            log.applied(), log.history_state(), self.time_ms, dbs.shared.epoch, self.opened, dbs.all_keys,
            dbs.state_sum)

    def step_snapshot(self) -> tuple[int, int, int, int, bytes]:
        return self.dbs.step_snapshot()

    def end_snapshot(self) -> None:
        self.dbs.end_snapshot()

    def load_snapshot(self, instance: int, time_ms: int, epoch: int, opened: int) -> None:
        self.loaded = instance
        self.time_ms = self.dbs.shared.time_ms = time_ms
        self.dbs.shared.epoch, self.opened = epoch, opened

    def feed_snapshot(self, section: int, version: int, database: int, count: int, chunk: bytes) -> bool:
        return self.dbs.load(section, version, database, count, chunk)

    def get(self, key: bytes, database: int = 0) -> bytes | None:
        entry = self.dbs.of(database).peek(key)
        return None if entry is None else entry.value

    def fault(self) -> tuple[int, int, bytes, bytes, int] | None:
        return self.dbs.fault()

    def checks(self) -> dict:
        return self.comparing.checks()

    def flip(self, database: int, place: int, bit: int) -> tuple[bytes, int] | None:
        return flip(self.dbs.of(database), place, bit)

    def flip_fact(self, database: int, place: int, bit: int) -> bytes | None:
        return flip_fact(self.dbs.of(database), place, bit)

    def flip_sum(self, database: int, bit: int) -> None:
        self.dbs.of(database).state_sum ^= 1 << bit

    def pretend_deposed(self) -> None:
        self.log.pretend_deposed()

    def applied(self) -> list[tuple[int, int]]:
        applied = list(self.history)
        self.history.clear()
        return applied
