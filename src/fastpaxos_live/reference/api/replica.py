"""The interface of the reference core for a driver; `interfaces.Replica` documents every public method."""

from collections.abc import Callable
from itertools import islice
from typing import Any

from ... import interfaces
from ...codec.users import rule_places
from ...spec.limits import (
    BACKLOG_BYTES,
    DOUBTED_BYTES_MAX,
    INLINE_BYTES_MAX,
    INSTANCE_MAX,
    OUTAGE_BYTES_MAX,
    PAUSE_NONE,
    REPLICAS_MAX,
    SESSIONS_AT,
    STALLED_BYTES_MAX,
)
from ...spec.pushes import CACHING_NEXT, CACHING_NONE, MARK_CACHING, MARK_TRACKED, PUSH_BYTES_LONG
from ..commands.encodings import limit_encodings
from ..replica import connection as machine
from ..replica.client import IN_READY, IN_TOUCHED, RECALLED, Client, Step
from ..replica.state import ReplicaState
from ..replica.stopping import abandon, backlog
from ..store.scrub import flip, flip_fact
from .cluster import ReplicaCluster
from .log import LogInterface
from .tools import ReplicaTools


class Replica(LogInterface, ReplicaTools, ReplicaCluster):
    """One replica of a cell; the reference implementation of `interfaces.Replica`."""

    def feed_log(self, data: bytes | memoryview) -> int:
        consumed = super().feed_log(data)
        self.dbs.shared.sweep(self.dbs.shared.garbage)  # a replay has no turns
        return consumed

    # --- clients
    def open_client(self, conn: int) -> None:
        self.clients.open(conn).active_at = self.times.now

    def feed_client(self, conn: int, data: bytes) -> None:
        client = self.clients.local[conn]
        if client.connection == machine.CONNECTION_OPEN:  # else earlier requests have not begun
            client.arrived_at = self.times.now
        client.input += data
        client.unindexed += len(data)
        client.pipeline_bytes += len(data)
        client.active_at = self.times.now
        self.counters.bytes_in += len(data)
        self.scheduler.charge(len(data))
        if len(data) >= BACKLOG_BYTES:
            self.admission.deadlines.note_backlog(client)
        self._run(client)
        self.clients.account(client)
        self.limits.limit_input(client)

    def end_client(self, conn: int) -> None:
        client = self.clients.local[conn]
        self.admission.deadlines.note_hang_up(client)
        machine.connection_end(client)
        if client.waiter is not None:
            self.scheduler.queue(client)
        self._run(client)

    def _run(self, client: Client) -> None:
        if machine.connection_waits(client) or client.lists & IN_READY:
            return
        if self.log.holds_sub_lease():  # a read index needs a clock that was sampled after the request came
            self.scheduler.queue(client)
        else:
            self.requests.run(client)

    def close_client(self, conn: int) -> None:
        client = self.clients.local.pop(conn)
        self.admission.deadlines.note_closed(client)
        self.forwarding.hang_up(client)
        self.clients.forget(client)

    def cut_client(self, conn: int) -> None:
        self.limits.cut(self.clients.local[conn])

    def dismiss_clients(self, is_on: bool, keeps_subscribers: bool = False) -> None:
        self.limits.dismiss(is_on, keeps_subscribers)

    def wants_client(self, conn: int) -> bool:
        client = self.clients.local[conn]
        if machine.connection_ends(client) or client.receiving == machine.RECEIVING_ENDED:
            return False
        limit = STALLED_BYTES_MAX
        if client.connection == machine.CONNECTION_OPEN:
            # Space for the largest request, and for a line that is too long to be part of it.
            limit += self.clients.request_bytes_max + INLINE_BYTES_MAX
        elif client.output and client.sending != machine.SENDING_HELD and (
            client.connection != machine.CONNECTION_CALLING
        ):
            return True  # it may send everything before it reads a reply; `ClientLimits` has the limit
        elif client.doubted_in:
            limit = max(limit, min(DOUBTED_BYTES_MAX, self.limits.client_bytes_max // 2))
        return len(client.input) < limit

    def is_closing(self, conn: int) -> bool:
        client = self.clients.local[conn]
        return client.connection == machine.CONNECTION_CLOSING and client.sending != machine.SENDING_HELD

    def drain_clients(self) -> list[int]:
        touched, self.clients.local_touched = self.clients.local_touched, []
        for client in touched:
            client.lists &= ~IN_TOUCHED
            self.clients.account(client)
        return [client.id for client in touched if client.connection != machine.CONNECTION_GONE]

    def drain_client(self, conn: int, most: int = 0) -> bytes:
        client = self.clients.local[conn]
        if client.sending == machine.SENDING_HELD or self.dbs.shared.fault:
            return b""
        if client.hearing != machine.HEARING_ALL and client.unmuted < len(client.output):
            self.replies.omit(client)
        size = min(most or len(client.output), len(client.output))
        output = bytes(client.output[:size])
        del client.output[:size]
        if client.hearing != machine.HEARING_ALL:
            client.unmuted -= size
        elif size and machine.connection_hears(client):  # the last errors of a connection say nothing of its client
            client.ignores_replies = False
        client.active_at = self.times.now
        client.is_within_reply = bool(client.output) or client.sending == machine.SENDING_CUT
        self.counters.bytes_out += size
        self.clients.account(client)
        if not client.output:
            self.replies.on_drained(client)
        return output

    def drain_complaints(self) -> list[interfaces.Complaint]:
        complaints, self.clients.complaints = self.clients.complaints, []
        return complaints

    def drain_calls(self) -> list[interfaces.Call]:
        return self.requests.drain_calls()

    def answer(self, conn: int, reply: bytes, close: bool = False, refused: bool = False) -> None:
        self.requests.answer(self.clients.local[conn], reply, close, refused)

    def deferred(self, conn: int) -> list[bytes]:
        return self.requests.transactions.notes(self.clients.local[conn])

    def answer_deferred(self, conn: int, replies: list[bytes], late: bytes) -> None:
        self.requests.answer_deferred(self.clients.local[conn], replies, late)

    def withheld(self, conn: int) -> bytes:
        queue = self.clients.local[conn].queue
        return bytes(queue.late) if queue.is_withheld else b""

    def count_error(self, reply: bytes) -> None:
        self.counters.reply(reply)

    def is_watching(self, conn: int) -> bool:
        queue = self.clients.local[conn].queue
        return queue.watching > 0 or queue.watch_stream > 0

    def set_client(self, conn: int, resp: int, redirect: bool, readonly: bool = False) -> None:
        client = self.clients.local[conn]
        client.resp, client.redirect, client.readonly = resp, redirect, readonly

    def set_login(self, conn: int, login: int, packs: bool = False, other: int = 0) -> None:
        client = self.clients.local[conn]
        client.packs, client.other_login = packs, other
        self.access.log_in(client, login)

    def watch_changes(self, conn: int, query: interfaces.ChangesQuery) -> None:
        self.watchers.add(self.clients.local[conn], query)

    def listen_to_changes(self, is_heard: bool) -> None:
        self.dbs.shared.feed.listen(is_heard)

    def drain_changes(self, most: int) -> list[interfaces.Change]:
        return list(islice(iter(self.dbs.shared.feed.next_unheard, None), most))

    def users(self) -> bytes:
        return self.access.users.table

    def users_revision(self) -> int:
        return self.access.users.revision

    def rule_places(self, table: bytes) -> bytes:
        return rule_places(table)

    def drain_denials(self) -> list[interfaces.Denial]:
        denials = [denial._replace(age_us=self.times.now - denial.age_us) for denial in self.access.denials]
        self.access.denials.clear()
        return denials

    def mute_client(self, conn: int, how: int) -> None:
        self.replies.mute(self.clients.local[conn], how)

    def push(self, conn: int, data: bytes) -> int:
        client = self.clients.local[conn]
        is_long = data and len(data) + client.accounted > PUSH_BYTES_LONG
        lags, limit = client.output and not client.lists & IN_TOUCHED, self.limits.clients_bytes_max
        if is_long and self.clients.bytes > limit + (0 if lags or len(data) > PUSH_BYTES_LONG else limit // 4):
            self.limits.cut(client)
        return self.replies.push(client, data)

    def mark_client(self, conn: int, marks: int) -> None:
        client = self.clients.local[conn]
        client.marks = marks & ~MARK_CACHING
        if marks & MARK_CACHING or not marks & MARK_TRACKED:
            client.caching = CACHING_NEXT if marks & MARK_CACHING else CACHING_NONE

    def is_caching(self, conn: int) -> bool:
        return self.clients.local[conn].caching == CACHING_NEXT

    def set_audience(self, count: Callable[[bytes, int], tuple[int, int]] | None, is_here: bool) -> None:
        self.pushes.count_receivers, self.pushes.has_subscribers = count, is_here or self.pushes.notes_positions

    def note_positions(self, is_on: bool) -> None:
        self.pushes.notes_positions = is_on
        self.pushes.has_subscribers |= is_on
        self.replies.messages.note_position()

    def answer_scripts(self, answer: Callable[[list[bytes], int, int], bytes]) -> None:
        self.scripts.driver = answer

    def answer_locally(self, wall_ns: Callable[[], int], syncs: bool) -> None:
        self.replies.local.clock, self.replies.local.syncs = wall_ns, syncs

    def is_muted(self, conn: int) -> bool:
        return self.clients.local[conn].hearing != machine.HEARING_ALL

    def ignores_replies(self, conn: int) -> bool:
        return self.clients.local[conn].ignores_replies

    def appoint(self, conn: int, principal: int) -> None:
        self.admission.deadlines.appoint(self.clients.local[conn], self.clients.local[principal])

    def bind_client(self, conn: int, id: bytes, is_watched: bool) -> None:
        client = self.clients.local[conn]
        client.step = Step(id, self.batches.opened)
        client.queue.watch_stream = client.queue.watch_stream or RECALLED * is_watched

    def outcome(self, id: bytes) -> interfaces.Outcome | None:
        one = self.batches.outcomes.by_id.get(id)
        return None if one is None else interfaces.Outcome(one.step, one.first, one.end, bytes(one.replies))

    def settling(self) -> interfaces.Settling:
        log, batches = self.log, self.batches
        return interfaces.Settling(
            batches.opened if log.serving() and not self.requests.is_stopping else 0, log.applied(), log.proposed(),
            max(self.loaded, batches.outcomes.horizon), batches.open.opened_us * batches.open.has_steps)

    def count_watched(self, conn: int) -> int:
        return self.clients.local[conn].queue.watching

    def announce_commits(self, is_on: bool) -> None:
        self.pushes.announces = is_on

    def has_notices(self) -> bool:
        return bool(self.pushes.notices)

    def drain_notices(self) -> list[interfaces.Notice]:
        return self.pushes.drain()

    def omitted_bytes(self, conn: int) -> int:
        return self.clients.local[conn].omitted

    def select_client(self, conn: int, database: int) -> None:
        self.clients.local[conn].database = database

    def client_seen(self, conn: int) -> interfaces.ClientInfo:
        client = self.clients.local[conn]
        queued = client.queue.counts[1] if machine.transaction_queues(client) else -1
        return interfaces.ClientInfo(client.command, self.times.now - client.active_at, client.database, queued)

    def set_address(self, id: int, address: str) -> None:
        if not 1 <= id <= REPLICAS_MAX:
            raise IndexError("no such replica")
        self.admission.addresses[id] = address

    def limit_batches(self, batch_bytes: int, window: int, batch_requests: int = 0) -> None:
        self.config.update(batch_bytes=batch_bytes, window=window, batch_requests=batch_requests)

    def hold_log_after(self, revision: int) -> None:
        self.access.hold_log_after(revision)

    def limit_idle(self, us: int) -> None:
        self.limits.idle_us = us
        self.limits.idle_at = self.times.now

    def limit_encodings(self, limits: dict[str, int]) -> None:
        limit_encodings(limits)

    def choose_eviction(self, policy: int, revision: int) -> None:
        self.eviction.choose(policy, revision)

    def limit_memory(self, size: int) -> None:
        self.admission.memory_max = size or INSTANCE_MAX

    def limit_used(self, size: int) -> None:
        self.admission.used_max = size

    def explain_outage(self, error: bytes) -> None:
        if len(error) >= OUTAGE_BYTES_MAX:
            raise ValueError("the error is too long")
        self.admission.outage = error

    def note_disk_lost(self, is_lost: bool) -> None:
        self.admission.batches.is_disk_lost = is_lost

    def refuse_requests(self) -> None:
        self.requests.is_stopping = self.blocking.is_stopping = True
        self.pause_clients(PAUSE_NONE)
        self.log.retire()

    def abandon_requests(self) -> None:
        abandon(self.replies)

    def backlog(self) -> interfaces.Backlog:
        return backlog(self.clients)

    def confirm(self) -> int:
        self.log.want_round()
        return self.log.next_round()

    def is_confirmed(self, round: int) -> bool:
        return self.log.serving() and (round <= self.log.confirmed_round() or self.held.is_covered())

    # --- peers
    def close_peer(self, peer: int, channel: int) -> None:
        super().close_peer(peer, channel)
        if channel == 1:
            self.forwarding.on_channel_closed(peer)
            self.messages.remind_at = 0  # before clients subscribe there, if it opens now

    # --- inspection
    def status(self) -> dict[str, Any]:
        return status(self)

    def counts(self) -> dict[str, Any]:
        return self.counters.report(self.dbs.shared)

    def memory(self) -> dict[str, int]:
        used, limit = self.memory_used(), self.admission.memory_max
        return {
            "used": used,
            "peak": max(self.memory_peak, used),
            "store": self.dbs.shared.memory,
            "sessions": self.dbs.of(SESSIONS_AT).memory,
            "entries": self.dbs.memory - self.dbs.table_memory,
            "stored": self.dbs.stored,
            "log": self.log.memory(),
            "clients": self.clients.bytes,
            "limit": limit if limit < INSTANCE_MAX else 0,
            "uses": self.dbs.uses.memory if self.dbs.uses else 0,
            "refused": self.admission.refused_memory,
        }

    def checks(self) -> dict[str, int]:
        return self.comparing.checks()

    def glance(self) -> interfaces.Progress:
        log = self.log
        return interfaces.Progress(
            log.applied(), log.chosen(), log.promised(), self.dbs.shared.epoch, self.dbs.state_sum, log.serving(),
            log.lease_left())

    def fault(self) -> interfaces.MemoryFault | None:
        return interfaces.MemoryFault(*fault) if (fault := self.dbs.fault()) else None

    def newest(self) -> int:
        return self.log.newest() or self.batches.opened

    # --- snapshots
    def begin_snapshot(self) -> interfaces.SnapshotHandle | None:
        dbs, log = self.dbs, self.log
        if not dbs.begin_snapshot():
            return None
        return interfaces.SnapshotHandle(
            log.applied(), log.hash(), self.times.time_ms, dbs.shared.epoch, self.batches.opened, dbs.all_keys,
            dbs.state_sum)

    def step_snapshot(self) -> interfaces.SnapshotStep:
        return interfaces.SnapshotStep(*self.dbs.step_snapshot())

    def end_snapshot(self) -> None:
        if not self.dbs.is_copying():
            self.dbs.end_snapshot()

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        super().begin_log(position, instance, history, members)
        self.dbs.level = self.log.level()  # the state checksum depends on it, and no entry may follow the snapshot

    def load_snapshot(self, instance: int, time_ms: int, epoch: int, opened: int) -> None:
        self.loaded = instance
        self.dbs.shared.feed.begin_entry(instance)
        self.times.time_ms = self.dbs.shared.time_ms = time_ms
        self.dbs.shared.epoch, self.batches.opened = epoch, opened

    def feed_snapshot(self, section: int, version: int, database: int, count: int, chunk: bytes) -> bool:
        return self.dbs.load(section, version, database, count, chunk)

    # --- `interfaces.ReplicaTesting`
    def get(self, key: bytes, database: int = 0) -> bytes | None:
        entry = self.dbs.of(database).peek(key)
        return None if entry is None else entry.value

    def applied(self) -> list[tuple[int, int]]:
        applied = list(self.applied_log)
        self.applied_log.clear()
        return applied

    def weighed(self) -> tuple[int, int]:
        return self.dbs.memory, self.dbs.weighed()

    def effort(self) -> interfaces.Effort:
        return interfaces.Effort(self.scheduler.total, self.scheduler.heaviest)

    def work(self) -> interfaces.StoreWork:
        return interfaces.StoreWork(self.batches.operations, *self.dbs.shared.work())

    def flip(self, database: int, place: int, bit: int) -> tuple[bytes, int] | None:
        return flip(self.dbs.of(database), place, bit)

    def flip_fact(self, database: int, place: int, bit: int) -> bytes | None:
        return flip_fact(self.dbs.of(database), place, bit)

    def flip_sum(self, database: int, bit: int) -> None:
        self.dbs.of(database).state_sum ^= 1 << bit

    def pretend_deposed(self) -> None:
        self.log.pretend_deposed()


def status(replica: ReplicaState) -> dict[str, Any]:
    """Return the status as `interfaces.Status` has it."""
    seen, serving = replica.log.status(), replica.log.serving()
    databases = {number: interfaces.DatabaseSize(*size) for number, size in replica.dbs.sizes().items()}
    peers = seen.silent_us.keys() - {replica.config["replica"]} if serving else ()
    return {
        "role": "master" if serving else "candidate" if replica.log.candidate() else "replica",
        "serving": serving,
        "master": replica.log.master(),
        "last_master": replica.last_master,
        "sequence_number": seen.number,
        "epoch": replica.dbs.shared.epoch,
        "instance_committed": seen.chosen,
        "instance_applied": replica.log.applied(),
        "lease_us_left": replica.log.lease_left(),
        "granted_us": seen.granted_us,
        "voting": seen.voting,
        "caught_up": seen.caught_up,
        "instances_behind": seen.behind,
        "incarnation": seen.incarnation,
        "quorum": seen.quorum,
        "heard": seen.heard,
        "lagging": seen.lagging,
        "followers": {id: interfaces.Follower(seen.acked[id], seen.silent_us[id]) for id in sorted(peers)},
        "linked": seen.linked,
        "databases": databases,
        "timed_hashes": {number: len(replica.dbs.of(number).by_field) for number in databases},
        "keys": sum(size.keys for size in databases.values()),
        "keys_expiring": sum(size.expiring for size in databases.values()),
        "sessions": replica.dbs.of(SESSIONS_AT).size,
        "state_sum": replica.dbs.state_sum,
        "operations": replica.batches.operations,
        "apply_work": replica.dbs.handled,
        "reads": replica.counters.reads,
        "futile_writes": replica.futile.answered,
        "follower_reads": replica.follower_reads.answered,
        "sub_lease_us_left": seen.sub_lease_us_left,
        "holders": seen.holders,
        "clients": len(replica.clients.local),
        "log_position": seen.position,
        "log_begins": replica.log.compacted(),
        "snapshot_kept_percent": replica.dbs.kept_percent(replica.eviction.snapshot_bytes()),
        "disk_full": seen.disk_full,
        "time_ms": replica.times.time_ms,
        "promised": seen.promised,
        "elections": replica.elections,
        "long_steps": replica.scripts.long_steps.count,
        "long_step": replica.times.now < replica.log.excused_until(),
        "clock_offset_ms": replica.dbs.shared.offset_ms,
        "timed_epoch": replica.dbs.shared.timed_epoch,
        "clock_lag_ms": replica.dbs.shared.lag_ms,
        "clock_relied_on": replica.times.is_relied_on,
        "clock_refused_ms": replica.times.refused_ms,
        "disk_stalled_ms": seen.disk_stalled_us // 1000,
        "disk_sync_us": seen.disk_sync_us,
    }
