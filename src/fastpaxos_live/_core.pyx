# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, initializedcheck=False
"""The compiled core: the class Replica, on top of the layers in core/.

A driver feeds a replica bytes and the time, lets it take a turn, and drains bytes for clients, peers and the disk. The
core does no I/O, and asks the system only for memory. The simulator drives it through the class below; the server
calls the same C functions without the GIL, through _core.pxd.

The hot path of a write. Each function is called by the one before it, or by the last of the line above with less
indentation. `~>` is a call through a pointer, or into generated code. edge_* and writer_* are in server/edge/.

  _on_ready > _run > _take_rounds > edge_rounds > edge_round    uvloop calls this when the edge's epoll set has events
    edge_dispatch > log_durable                                 a group is synced: its ACKs leave
    edge_read_peers > edge_read_peer > log_fed                  verifies frames where they were received
      arrival_on_frame > arrival_on_message
        arrival_step > paxos_step ~> acceptor_step              a follower accepts; at the master an ACK commits
        paxos_apply_chosen ~> replica_deliver                   applies what a majority has, and writes the replies
          replica_apply_with_hooks > db_run_next
            db_run_hashed > db_perform ~> db_run_set
    edge_read_clients > edge_read_own > edge_read_first > edge_read_client > edge_feed
      replica_client_fed > replica_fed > replica_run_fed > replica_run
        replica_parse > resp_dispatch                           parses RESP in place, and encodes an operation
        request_execute > request_begin > request_dispatch
          admit_write > batch_append                            judges it, and appends it to the open batch
    replica_turn > replica_schedule > replica_seal              makes one log entry of the batch
      value_seal > value_checksum > xxh3                        hashes it once, for the disk and for all followers
      log_propose > paxos_step                                  the machine `reign` makes an ACCEPT of it
        paxos_execute > paxos_send_accept > paxos_step          the master's own acceptor accepts that
          paxos_execute > disk_append                           adds the frame to the open write group
    edge_write > writer_submit                                  a thread writes the group, with one sync for all of it
    edge_send_peers > edge_send_peer                            meanwhile the frame goes to the followers
    edge_send_clients > edge_send_client                        and the replies to the clients

The layers are included lowest first. A wheel has them in one C unit, so that the compiler inlines across them. A
checkout compiles them apart, by the headings in each all.pxi (tools/units.py).
"""
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdio cimport snprintf
from libc.stdlib cimport free, qsort
from libc.string cimport memchr, memcmp, memcpy, memmove, memset, strlen

include "core/base/all.pxi"
include "core/codec/all.pxi"
include "core/log/all.pxi"
include "core/store/all.pxi"
include "core/commands/all.pxi"
include "core/replica/all.pxi"
include "core/api/all.pxi"


cdef class Replica(LogInterface):
    """One replica of a cell; `interfaces.Replica` documents its methods."""
    cdef ReplicaState state
    cdef object count_receivers  # of set_audience
    cdef object script_driver    # of answer_scripts
    cdef object wall_clock       # of answer_locally

    def __cinit__(self, config: dict):
        cdef Settings *s = &self.state.settings
        self.log = &self.state.log
        settings_from_config(&s.log, config)
        s.hash_seed = config.get("hash_seed", s.log.cell_id)
        s.window = config["window"]
        s.batch_bytes = config["batch_bytes"]
        s.batch_requests = config.get("batch_requests") or INSTANCE_MAX
        s.value_bytes_max = config["value_bytes_max"]
        s.wait_master_us = config["wait_master_us"]
        s.write_timeout_us = config["write_timeout_us"]
        s.wait_majority_us = config.get("wait_majority_us", 0)
        s.work_max = config.get("work_max", WORK_MAX)
        s.meanwhile_bytes = config.get("meanwhile_bytes", GROWN_MEANWHILE)
        s.step_cost_max = config.get("step_cost_max", SCRIPT_COST_MAX)
        s.busy_us_max = config.get("busy_us_max", 0)
        s.request_bytes_max = config.get("request_bytes_max", s.value_bytes_max + REQUEST_SLACK)
        s.client_bytes_max = config.get("client_bytes_max", CLIENT_BYTES_MAX)
        s.clients_bytes_max = config.get("clients_bytes_max", <uint64_t>INSTANCE_MAX)
        s.memory_bytes_max = config.get("memory_bytes_max", 0) or <uint64_t>INSTANCE_MAX
        s.used_bytes_max = <uint64_t>INSTANCE_MAX
        s.redirect = config["redirect"]
        s.quorum_reads = config.get("quorum_reads", False)
        s.logs_futile = config.get("logs_futile", False)
        for id, address in enumerate(config["clients"], 1):
            self.set_address(id, address)
        self.state.access.users.configured = config.get("login", LOGIN_ANONYMOUS)
        replica_init(&self.state)
        eviction_choose(&self.state, config.get("eviction", POLICY_NONE), 0)
        self.state.clustering.needs_map = config.get("needs_map", False)
        clustering_review(&self.state)
        workspace_init(&self.state, config.get("interpreter", {}))
        self.state.outcomes.count_max = config.get("outcomes_max", OUTCOMES_MAX)
        self.state.outcomes.bytes_max = config.get("outcomes_bytes_max", OUTCOMES_BYTES_MAX)
        self.state.dbs.shared.feed.bytes_max = config.get("feed_bytes", FEED_BYTES)
        texts_from_config(self.log, config)

    def __dealloc__(self):
        replica_free(&self.state)

    cdef Client *client(self, uint32_t conn) except NULL:
        cdef Client *c = clients_get(&self.state.clients, conn)
        if c == NULL:
            raise KeyError(conn)
        return c

    def feed_log(self, data) -> int:
        consumed = LogInterface.feed_log(self, data)
        db_give_back(&self.state.dbs.shared)   # a replay has no turns
        heap_follow()
        return consumed

    def start(self, uint64_t boot_us, uint64_t wall_ms):
        replica_clock(&self.state, boot_us, wall_ms)
        access_load(&self.state)
        log_start(&self.state.log)
        self.state.masterless = boot_us

    def clock(self, uint64_t boot_us, uint64_t wall_ms):
        replica_clock(&self.state, boot_us, wall_ms)

    def turn(self, uint64_t boot_us, uint64_t wall_ms):
        with nogil:
            replica_turn(&self.state, boot_us, wall_ms)

    def wakeup(self) -> int:
        return replica_wakeup(&self.state)

    def open_client(self, uint32_t conn):
        replica_client_open(&self.state, conn)

    def feed_client(self, uint32_t conn, bytes data):
        cdef Client *c = self.client(conn)
        cdef size_t size = len(data)
        buf_add(&c.input, <const char *>data, size)
        with nogil:
            replica_fed(&self.state, c, size)

    def end_client(self, uint32_t conn):
        self.client(conn)
        with nogil:
            replica_client_end(&self.state, conn)

    def close_client(self, uint32_t conn):
        replica_client_close(&self.state, self.client(conn).id)

    def cut_client(self, uint32_t conn):
        replica_cut(&self.state, self.client(conn))

    def dismiss_clients(self, bint is_on, bint keeps_subscribers=False):
        replica_dismiss(&self.state, is_on, keeps_subscribers)

    def wants_client(self, uint32_t conn) -> bool:
        return replica_client_wants(&self.state, self.client(conn).id)

    def is_closing(self, uint32_t conn) -> bool:
        return replica_client_closing(&self.state, self.client(conn).id)

    def drain_clients(self) -> list:
        cdef uint32_t conn
        touched = []
        while replica_touched_next(&self.state, &conn):
            touched.append(conn)
        return touched

    def drain_client(self, uint32_t conn, size_t most=0) -> bytes:
        cdef const char *data = NULL
        cdef size_t size
        if self.client(conn).sending == SENDING_HELD or replica_has_fault(&self.state):
            return b""
        size = replica_client_output(&self.state, conn, &data)
        size = min(size, most) if most else size
        output = data[:size] if size else b""
        replica_client_sent(&self.state, conn, size)
        return output

    def drain_complaints(self) -> list:
        cdef Buf *noted = &self.state.complaints
        cdef Complaint complaint
        complaints = []
        while buf_size(noted):
            memcpy(&complaint, noted.data + noted.start, sizeof(Complaint))
            buf_take(noted, sizeof(Complaint))
            complaints.append(interfaces.Complaint(complaint.conn, complaint.what))
        return complaints

    def drain_calls(self) -> list:
        cdef Client *c
        cdef const char *data
        cdef uint32_t i
        if tap_has_news(&self.state.tap):
            return [new_record(interfaces.Call, (interfaces.TAPPED, []))]
        calls = []
        while not calls and self.state.call_work < self.state.settings.work_max:
            c = client_pop(&self.state.calls)
            if c == NULL:
                break
            c.lists &= ~IN_CALLS
            if c.connection == CONNECTION_CALLING:
                self.state.call_work += WORK_CALL
                data = c.input.data + c.input.start
                arguments = [resp_arg(&c.parser, data, i)[:c.parser.args[i].size] for i in range(c.parser.argc)]
                calls.append(new_record(interfaces.Call, (c.id, arguments)))
            client_unref(c)
        return calls

    def answer(self, uint32_t conn, bytes reply, bint close=False, bint refused=False):
        replica_answer_call(&self.state, self.client(conn), reply, len(reply), close, refused)

    def deferred(self, uint32_t conn) -> list:
        return deferred_notes(self.client(conn))

    def answer_deferred(self, uint32_t conn, list replies not None, bytes late not None):
        deferred_answer(&self.state, self.client(conn), replies, late)

    def withheld(self, uint32_t conn) -> bytes:
        cdef Queue *q = &self.client(conn).queue
        return q.late.data[q.late.start:q.late.end] if q.is_withheld else b""

    def count_error(self, bytes reply not None):
        count_error(&self.state.counts, reply, len(reply))

    def is_watching(self, uint32_t conn) -> bool:
        cdef Queue *q = &self.client(conn).queue
        return q.watching > 0 or q.watch_stream > 0

    def set_client(self, uint32_t conn, int resp, bint redirect, bint readonly=False):
        cdef Client *c = self.client(conn)
        c.resp = resp
        c.redirect = redirect
        c.readonly = readonly

    def set_login(self, uint32_t conn, uint64_t login, bint packs=False, uint64_t other=0):
        cdef Client *c = self.client(conn)
        c.packs, c.other_login = packs, other
        access_log_in(&self.state, c, login, STRANGER_US)

    def watch_changes(self, uint32_t conn, query):
        cdef bytes pattern = query.pattern
        cdef Watcher *w = watchers_add(&self.state, self.client(conn))
        w.history, w.position.instance, w.position.number = query.history, query.instance, query.number
        w.most, w.block_us = query.most, query.block_us
        if pattern is not None:
            w.pattern_size = len(pattern)
            w.has_pattern = glob_read(&w.glob, pattern, w.pattern_size)

    def listen_to_changes(self, bint is_heard):
        feed_listen(&self.state.dbs.shared.feed, is_heard)

    def drain_changes(self, size_t most) -> list:
        cdef const Change *c
        changes = []
        while <size_t>len(changes) < most:
            c = feed_next_unheard(&self.state.dbs.shared.feed)
            if c == NULL:
                break
            key = change_key(c)[:c.key_size]
            changes.append(interfaces.Change(c.after.instance, c.after.number, c.event, c.database, key, c.version))
        return changes

    def users(self) -> bytes:
        cdef const Buf *table = &self.state.access.users.table
        return table.data[:buf_size(table)] if buf_size(table) else b""

    def users_revision(self) -> int:
        return users_revision(self.state.access.users.table.data, buf_size(&self.state.access.users.table))

    def rule_places(self, bytes table not None) -> bytes:
        cdef Buf places
        memset(&places, 0, sizeof(Buf))
        try:
            return places.data[:buf_size(&places)] if users_place_rules(table, len(table), &places) else b""
        finally:
            buf_free(&places)

    def drain_denials(self) -> list:
        cdef Buf *noted = &self.state.access.denials
        cdef Denial one
        denials = []
        while buf_size(noted):
            memcpy(&one, noted.data + noted.start, sizeof(Denial))
            buf_take(noted, sizeof(Denial))
            denials.append(interfaces.Denial(
                one.conn, one.user, one.reason, one.command.decode("latin-1"), one.key[:one.key_size], one.database,
                one.in_multi, self.state.now - one.at, one.in_script))
        return denials

    def mute_client(self, uint32_t conn, int how):
        replica_mute(&self.state, self.client(conn), how)

    def push(self, uint32_t conn, bytes data not None) -> int:
        cdef Client *c = self.client(conn)
        cdef bint is_long = len(data) and len(data) + c.accounted > PUSH_BYTES_LONG
        cdef bint lags = c.driver_bytes or buf_size(&c.output) and not c.lists & IN_TOUCHED
        cdef uint64_t limit = self.state.settings.clients_bytes_max
        if is_long and self.state.clients_bytes > limit + (0 if lags or len(data) > PUSH_BYTES_LONG else limit // 4):
            replica_cut(&self.state, c)
        return replica_push(&self.state, c, data, len(data))

    def mark_client(self, uint32_t conn, uint8_t marks):
        cdef Client *c = self.client(conn)
        c.marks = marks & ~MARK_CACHING
        if marks & MARK_CACHING or not marks & MARK_TRACKED:
            c.caching = CACHING_NEXT if marks & MARK_CACHING else CACHING_NONE

    def is_caching(self, uint32_t conn) -> bool:
        return self.client(conn).caching == CACHING_NEXT

    def set_audience(self, count, bint is_here):
        self.count_receivers = count
        self.state.pushes.count_receivers = NULL if count is None else <void *>count
        self.state.pushes.has_subscribers = is_here or self.state.pushes.notes_positions

    def note_positions(self, bint is_on):
        self.state.pushes.notes_positions = is_on
        self.state.pushes.has_subscribers |= is_on
        messages_note_position(&self.state)

    def answer_scripts(self, answer not None):
        self.script_driver = answer
        self.state.scripts.driver = <void *>answer

    def answer_locally(self, wall_ns not None, bint syncs):
        self.wall_clock = wall_ns
        self.state.local.clock, self.state.local.syncs = <void *>wall_ns, syncs

    def is_muted(self, uint32_t conn) -> bool:
        return self.client(conn).hearing != HEARING_ALL

    def ignores_replies(self, uint32_t conn) -> bool:
        return self.client(conn).ignores_replies != 0

    def appoint(self, uint32_t conn, uint32_t principal):
        deadlines_appoint(&self.state, self.client(conn), self.client(principal))

    def bind_client(self, uint32_t conn, bytes id not None, bint is_watched):
        id = id.ljust(16)
        proxied_bind(&self.state, self.client(conn), id, is_watched)

    def outcome(self, bytes id not None):
        cdef const Outcome *one = outcomes_find(&self.state, <const char *>id) if len(id) == 16 else NULL
        if one == NULL:
            return None
        replies = one.replies.data[:one.replies.end] if one.replies.end else b""
        return interfaces.Outcome(one.step, one.first, one.end, replies)

    def settling(self):
        cdef ReplicaState *replica = &self.state
        return interfaces.Settling(
            replica.opened if replica_serving(replica) and not replica.stopping else 0, log_applied(&replica.log),
            log_proposed(&replica.log), u64_max(replica.loaded, replica.outcomes.horizon),
            replica.open.opened_us if replica.open.has_steps else 0)

    def count_watched(self, uint32_t conn) -> int:
        return self.client(conn).queue.watching

    def announce_commits(self, bint is_on):
        self.state.pushes.announces = is_on

    def has_notices(self) -> bool:
        return replica_has_notices(&self.state)

    def drain_notices(self) -> list:
        cdef bytes packed = self.drain_packed_notices()
        return notices_unpack(packed, <const char *>packed + len(packed))

    def drain_packed_notices(self) -> bytes:
        cdef Buf *noted = &self.state.pushes.notices
        cdef size_t size = 0, count = 0
        pushes_take_changes(&self.state, NOBODY_ID)
        while size < buf_size(noted) and count < NOTICES_MAX:
            size, count = size + notice_size(noted.data + noted.start + size), count + 1
        packed = (noted.data + noted.start)[:size] if size else b""
        buf_take(noted, size)
        buf_rest(noted, MESSAGES_BYTES)
        return packed

    def omitted_bytes(self, uint32_t conn) -> int:
        return self.client(conn).omitted

    def select_client(self, uint32_t conn, uint32_t database):
        self.client(conn).database = database % DATABASES_MAX

    def client_seen(self, uint32_t conn):
        cdef Client *c = self.client(conn)
        queued = c.queue.counts[1] if transaction_queues(c) else -1
        fields = resp_command_name(c.request.command), self.state.now - c.active_at, c.database, queued
        return new_record(interfaces.ClientInfo, fields)

    def set_address(self, uint32_t id, str address):
        cdef bytes text = address.encode()[:sizeof(self.state.addresses[0]) - 1]
        if not 1 <= id <= REPLICAS_MAX:
            raise IndexError("no such replica")
        memcpy(self.state.addresses[id], <const char *>text, len(text) + 1)

    def limit_batches(self, uint64_t batch_bytes, uint32_t window, uint64_t batch_requests=0):
        self.state.settings.batch_bytes, self.state.settings.window = batch_bytes, window
        self.state.settings.batch_requests = batch_requests or <uint64_t>INSTANCE_MAX

    def hold_log_after(self, uint64_t revision):
        access_hold_log_after(&self.state, revision)

    def limit_idle(self, uint64_t us):
        self.state.idle_us = us
        self.state.idle_at = self.state.now

    def limit_encodings(self, dict limits not None):
        limit_encodings(limits)

    def choose_eviction(self, uint32_t policy, uint64_t revision):
        eviction_choose(&self.state, policy, revision)

    def limit_memory(self, uint64_t size):
        self.state.settings.memory_bytes_max = size or <uint64_t>INSTANCE_MAX

    def limit_used(self, uint64_t size):
        self.state.settings.used_bytes_max = size

    def explain_outage(self, bytes error not None):
        if len(error) >= OUTAGE_BYTES_MAX:
            raise ValueError("the error is too long")
        memcpy(self.state.outage, <const char *>error, len(error) + 1)

    def note_disk_lost(self, bint is_lost):
        self.state.is_disk_lost = is_lost

    def refuse_requests(self):
        self.state.stopping = True
        client_pause_begin(&self.state, PAUSE_NONE)
        log_retire(&self.state.log)

    def abandon_requests(self):
        replica_abandon(&self.state)

    def tap_all(self, bint on):
        self.state.tap.shows_all = on
        tap_arm(&self.state.tap)

    def drain_tap(self) -> list:
        return tap_drain_shown(&self.state.tap.shown)

    def begin_audit(self):
        tap_begin_audit(&self.state.tap)

    def drain_audited(self) -> list:
        return tap_drain_audited(&self.state.tap)

    def time_requests(self, uint64_t period_us, uint64_t slow_us):
        self.state.tap.period_us = period_us
        self.state.tap.slow_us = slow_us
        tap_begin_period(&self.state)

    def drain_timed(self) -> list:
        tap_settle(&self.state)
        return tap_drain_timed(&self.state.tap.timed)

    def pause_clients(self, uint8_t mode):
        client_pause_begin(&self.state, mode)

    def limit_clients(self, uint64_t each, uint64_t all):
        self.state.settings.client_bytes_max = each
        self.state.settings.clients_bytes_max = all

    def client_buffers(self, uint32_t conn):
        return client_buffers(self.client(conn))

    def postponed(self) -> list:
        cdef Clients *clients = &self.state.clients
        return [id for id in range(clients.capacity) if client_is_postponed(clients.items[id])]

    def blocked(self) -> list:
        cdef Waiter *w = <Waiter *>self.state.waiters.all.next.owner
        conns = []
        while w != NULL:
            if w.is_blocked:
                conns.append(w.client.id)
            w = <Waiter *>w.listed.next.owner
        return conns

    def waiting(self):
        cdef Waiters *all = &self.state.waiters
        return new_record(interfaces.Waiting, (all.blocked, deadlines_count(all), all.own_keys))

    def unblock_client(self, uint32_t conn, int how) -> bool:
        return blocking_unblock(&self.state, self.client(conn), how)

    def confirm(self) -> int:
        log_want_round(self.log)
        return log_next_round(self.log)

    def is_confirmed(self, uint64_t round) -> bool:
        return replica_is_confirmed(&self.state, round)

    def backlog(self):
        cdef Backlog backlog = replica_backlog(&self.state)
        return new_record(interfaces.Backlog, (backlog.taken, backlog.unsent))

    def memory(self) -> dict:
        cdef ReplicaState *replica = &self.state
        cdef uint64_t used = replica_memory_used(replica), limit = replica.settings.memory_bytes_max
        return {
            "used": used,
            "peak": u64_max(replica.memory_peak, used),
            "store": replica.dbs.shared.memory,
            "sessions": replica.dbs.of[SESSIONS_AT].memory,
            "entries": db_all_memory(&replica.dbs) - db_tables_memory(&replica.dbs),
            "stored": db_stored(&replica.dbs),
            "log": log_memory(&replica.log),
            "clients": replica.clients_bytes,
            "limit": limit if limit < <uint64_t>INSTANCE_MAX else 0,
            "uses": uses_memory(&replica.dbs.uses),
            "refused": replica.refused_memory,
        }

    def weighed(self):
        return db_all_memory(&self.state.dbs), db_all_weighed(&self.state.dbs)

    def counts(self) -> dict:
        cdef ReplicaState *replica = &self.state
        cdef Counts *n = &replica.counts
        cdef uint16_t i
        from .spec.refusals import NUMBERS
        calls, rejected, failed = {}, {}, {}
        for i in range(RESP_ROWS + 1):
            if n.calls[i]:
                calls[resp_command_name(i)] = n.calls[i]
            if n.rejected[i]:
                rejected[resp_command_name(i)] = n.rejected[i]
            if n.failed[i]:
                failed[resp_command_name(i)] = n.failed[i]
        return {
            "requests": n.requests,
            "requests_per_s": n.rate,
            "calls": calls,
            "rejected": rejected,
            "failed": failed,
            "errors": {COUNTED_ERRORS[i].decode(): n.errors[i] for i in range(ERROR_CODES) if n.errors[i]},
            "refusals": {name: n.refusals[number] for name, number in NUMBERS.items() if n.refusals[number]},
            "hits": replica.dbs.shared.hits,
            "misses": replica.dbs.shared.misses,
            "changes": replica.dbs.shared.changes,
            "expired": n.expired,
            "expired_fields": replica.dbs.shared.fields_gone,
            "evicted": replica.dbs.shared.evicted,
            "bytes_in": n.bytes_in,
            "bytes_out": n.bytes_out,
        }

    def close_peer(self, uint32_t peer, uint32_t channel):
        self.check(peer, channel)
        replica_peer_close(&self.state, peer, channel)

    def status(self) -> dict:
        cdef ReplicaState *replica = &self.state
        cdef LogStatus seen
        cdef bint serving = replica_serving(replica)
        cdef uint32_t me = replica.settings.log.replica, id
        log_status(&replica.log, &seen)
        ids = range(1, log_replicas(&replica.log) + 1)
        databases = {
            number: new_record(interfaces.DatabaseSize, size) for number, size in db_sizes(&replica.dbs).items()}
        timed_hashes = {}
        for number in databases:
            timed_hashes[number] = replica.dbs.of[<uint32_t>number].by_field.sum.count
        peers = [id for id in ids if serving and id != me and seen.named[id]]
        return {
            "role": "master" if serving else "candidate" if log_candidate(&replica.log) else "replica",
            "serving": bool(serving),
            "master": log_master(&replica.log),
            "last_master": replica.last_master,
            "sequence_number": seen.number,
            "epoch": replica.dbs.shared.epoch,
            "instance_committed": seen.chosen,
            "instance_applied": log_applied(&replica.log),
            "lease_us_left": log_lease_left(&replica.log),
            "granted_us": seen.granted_us,
            "voting": bool(seen.voting),
            "caught_up": bool(seen.caught_up),
            "instances_behind": seen.behind,
            "incarnation": seen.incarnation,
            "quorum": log_quorum(&replica.log),
            "heard": [id for id in ids if seen.heard[id]],
            "lagging": [id for id in ids if seen.heard[id] and seen.lags[id]],
            "followers": {id: new_record(interfaces.Follower, (seen.acked[id], seen.silent_us[id])) for id in peers},
            "linked": [id for id in ids if seen.linked[id]],
            "databases": databases,
            "timed_hashes": timed_hashes,
            "keys": sum([keys for keys, _ in databases.values()]),
            "keys_expiring": sum([expiring for _, expiring in databases.values()]),
            "sessions": db_size(replica.dbs.of[SESSIONS_AT]),
            "state_sum": db_state_sum(&replica.dbs),
            "operations": replica.operations,
            "apply_work": replica.dbs.handled,
            "reads": replica.reads,
            "futile_writes": replica.futile_writes,
            "follower_reads": replica.follower_reads,
            "sub_lease_us_left": seen.sub_lease_us_left,
            "holders": [id for id in ids if seen.holders >> id & 1],
            "clients": replica.clients_count,
            "log_position": seen.position,
            "log_begins": log_compacted(&replica.log),
            "snapshot_kept_percent": db_kept_percent(&replica.dbs, eviction_snapshot_bytes(replica)),
            "disk_full": bool(seen.disk_full),
            "time_ms": replica.time_ms,
            "promised": seen.promised,
            "elections": replica.elections,
            "long_steps": replica.long_steps.count,
            "long_step": replica.now < log_excused_until(&replica.log),
            "clock_offset_ms": replica.dbs.shared.offset_ms,
            "timed_epoch": replica.dbs.shared.timed_epoch,
            "clock_lag_ms": replica.dbs.shared.lag_ms,
            "clock_relied_on": bool(replica.clock.is_relied_on),
            "clock_refused_ms": replica.clock.refused_ms,
            "disk_stalled_ms": seen.disk_stalled_us // 1000,
            "disk_sync_us": seen.disk_sync_us,
        }

    def effort(self):
        return new_record(interfaces.Effort, (self.state.effort, self.state.heaviest))

    def glance(self):
        cdef Log *log = &self.state.log
        return new_record(interfaces.Progress, (
            log_applied(log), log_chosen(log), log_promised(log), self.state.dbs.shared.epoch,
            db_state_sum(&self.state.dbs), bool(replica_serving(&self.state)), log_lease_left(log),
        ))

    def work(self):
        cdef Work *work = &self.state.dbs.shared.work
        fields = self.state.operations, work.added, work.moved, work.swept, work.removed, work.bytes
        return new_record(interfaces.StoreWork, fields)

    def begin_snapshot(self):
        cdef ReplicaState *state = &self.state
        if not db_begin_snapshot(&state.dbs):
            return None
        return interfaces.SnapshotHandle(
            log_applied(&state.log), log_hash(&state.log), state.time_ms, state.dbs.shared.epoch, state.opened,
            db_entries(&state.dbs), db_state_sum(&state.dbs),
        )

    def step_snapshot(self):
        return new_record(interfaces.SnapshotStep, db_next_chunk(&self.state.dbs))

    def end_snapshot(self):
        if not cluster_is_copying(&self.state.dbs.shared.cluster):
            db_end_snapshot(&self.state.dbs)

    def cluster_state(self):
        return cluster_state(&self.state)

    def cell_clock(self):
        return interfaces.CellClock(self.state.clock.base_ms, self.state.clock.base_us, self.state.dbs.shared.offset_ms)

    def copy_clock(self, uint64_t base_ms, uint64_t base_us, uint64_t number=0) -> bool:
        if log_leads(&self.state.log):
            return False
        self.state.clock.base_ms, self.state.clock.base_us, self.state.clock.is_used = base_ms, base_us, base_ms > 0
        self.state.clock.number = number
        replica_clock(&self.state, base_us, self.state.clock.wall_ms)
        return True

    def advance_clock(self, int64_t ms) -> bool:
        if not 0 <= ms < <int64_t>FAR_MS - <int64_t>self.state.clock.base_ms:
            raise ValueError("no clock reaches that time")
        if not replica_serving(&self.state) or log_applied(&self.state.log) < log_proposed(&self.state.log):
            return False
        self.state.clock.base_ms += ms
        replica_clock(&self.state, self.state.now, self.state.clock.wall_ms)
        replica_note_master_clock(&self.state)
        return True

    def propose_offset(self, int64_t offset_ms):
        if not time_is_offset(offset_ms):
            raise ValueError("this is no clock offset")
        clustering_propose_offset(&self.state, offset_ms)

    def cluster_map(self) -> bytes:
        cdef const Buf *map = &self.state.dbs.shared.cluster.map
        return map.data[:map.end] if map.end else b""

    def propose_steps(self, bytes steps not None):
        if not clustering_propose(&self.state, steps, len(steps)):
            raise ValueError("these are no steps")

    def require_map(self, bint is_on) -> bool:
        is_on, self.state.clustering.needs_map = self.state.clustering.needs_map, is_on
        clustering_review(&self.state)
        return is_on

    def hold_writes(self, bint is_on):
        self.state.clustering.holds_writes = is_on and replica_serving(&self.state)
        clustering_review(&self.state)

    def begin_export(self, bytes slots not None, uint64_t bytes_max) -> bool:
        if len(slots) != SLOTS_OF_CLUSTER:
            raise ValueError("there must be a byte for each slot")
        return bool(db_begin_export(&self.state.dbs, slots, bytes_max))

    def step_export(self):
        return new_record(interfaces.SnapshotStep, cluster_step_export(&self.state.dbs))

    def take_writes(self, uint64_t bytes_max) -> bytes:
        return cluster_take_writes(self.state.dbs.shared.cluster.export, bytes_max)

    def end_export(self):
        db_end_copy(&self.state.dbs)
        cluster_drop_export(&self.state.dbs.shared.cluster)

    def foreign_keys(self, uint32_t database, uint64_t cursor) -> tuple:
        return cluster_foreign_keys(self.state.dbs.of[database % DATABASES_MAX], cursor)

    def publish(self, bytes channel not None, bytes message not None):
        cluster_publish(&self.state, channel, message)

    def skip_messages(self):
        if replica_serving(&self.state):
            messages_skip(&self.state)

    def message_state(self):
        cdef const Receipts *r = &self.state.messages.receipts
        cdef Serial last = self.state.messages.arrivals.last_relay
        return interfaces.MessageState(r.awaited, r.confirmed, last.epoch, last.number)

    def newest(self) -> int:
        return log_newest(&self.state.log) or self.state.opened

    def begin_log(self, position, instance, history, members):
        LogInterface.begin_log(self, position, instance, history, members)
        self.state.dbs.level = log_level(self.log)   # the state checksum depends on it, and no entry may follow

    def load_snapshot(self, uint64_t instance, uint64_t time_ms, uint64_t epoch, uint64_t opened):
        self.state.loaded = instance
        feed_begin_entry(&self.state.dbs.shared.feed, instance)
        self.state.time_ms = self.state.dbs.shared.time_ms = time_ms
        self.state.dbs.shared.epoch = epoch
        self.state.opened = opened

    def feed_snapshot(self, int section, int version, uint32_t database, uint32_t count, bytes chunk) -> bool:
        cdef const char *data = chunk
        cdef size_t size = len(chunk)
        cdef bint whole
        with nogil:
            whole = db_load_chunk(&self.state.dbs, section, version, database, data, size, count)
        clustering_review(&self.state)
        return bool(whole)

    def get(self, bytes key, uint32_t database=0):
        cdef Store *s = self.state.dbs.of[database % STORES_MAX]
        cdef Entry *entry = slot_entry(db_slot_of(s, key, len(key), db_hash(s, key, len(key)))[0])
        return None if entry == NULL or db_hidden(s, entry) else db_value(entry)[:entry.value_size]

    def fault(self):
        fault = db_fault(&self.state.dbs)
        return None if fault is None else new_record(interfaces.MemoryFault, fault)

    def checks(self) -> dict:
        cdef Comparing *c = &self.state.comparing
        return {
            "sweeps": c.scrubber.sweeps,
            "entries": c.scrubber.entries,
            "compared": c.equal,
            "doubted": c.diverged,
            "same_us": c.same_at,
            "differed_us": c.differed_at,
        }

    def flip(self, uint32_t database, uint64_t place, uint64_t bit):
        cdef Entry *entry = db_flip(self.state.dbs.of[database % STORES_MAX], place, bit)
        return None if entry == NULL else (db_key(entry)[:db_key_size(entry)], db_deadline_of(entry))

    def flip_fact(self, uint32_t database, uint64_t place, uint64_t bit):
        cdef Entry *entry = db_flip_fact(self.state.dbs.of[database % STORES_MAX], place, bit)
        return None if entry == NULL else db_key(entry)[:db_key_size(entry)]

    def flip_sum(self, uint32_t database, int bit):
        self.state.dbs.of[database % STORES_MAX].state_sum ^= <uint64_t>1 << bit
        self.state.dbs.shared.flipped = True

    def pretend_deposed(self):
        log_pretend_deposed(self.log)

    def applied(self) -> list:
        cdef ReplicaState *state = &self.state
        cdef uint64_t at = u64_max(
            state.applied_taken, state.applied_count - APPLIED_MAX if state.applied_count > APPLIED_MAX else 0)
        applied = []
        while at < state.applied_count:
            applied.append((state.applied_log[at % APPLIED_MAX].instance, state.applied_log[at % APPLIED_MAX].checksum))
            at += 1
        state.applied_taken = at
        return applied


cdef ReplicaState *state_of(object replica) except NULL:
    return &(<Replica?>replica).state


cdef Member *member_of(object member) except NULL:
    return &(<LogMember?>member).member


cdef str resp_command_name(uint16_t command):
    cdef RespName *name
    if not command:
        return ""
    name = &resp_commands[command - 1].name
    return (<char *>name)[:sizeof(RespName)].rstrip(b"\0").lower().decode()
