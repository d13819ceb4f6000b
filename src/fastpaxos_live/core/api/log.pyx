# The driver's interface to a log, for both LogMember and Replica. See `interfaces.LogInterface`.

cdef extern from *:
    const int PyBUF_SIMPLE
    int PyObject_GetBuffer(object owner, Py_buffer *view, int flags) except -1
    void PyBuffer_Release(Py_buffer *view)

# new_record(kind, fields) makes a named tuple of `interfaces` without running Python code.
cdef object new_record = tuple.__new__


cdef int settings_from_config(LogSettings *s, dict config) except -1:
    s.cell_id = config["cell_id"]
    s.replica = config["replica"]
    s.replicas = config["replicas"]
    s.incarnation = config["incarnation"]
    s.disk_id = config.get("disk_id", 0)
    s.seed = config["seed"] & 0xFFFFFFFFFFFFFFFF
    s.align = config.get("align", GROUP_ALIGN)
    s.segment_bytes = config.get("segment_bytes", SEGMENT_BYTES)
    s.lease_us = config["lease_us"]
    s.silence_us = config.get("silence_us", 0)
    s.lease_master_us = config["lease_master_us"]
    s.beat_us = config["beat_us"]
    s.boost_us = config["boost_us"]
    s.patience_us = config.get("patience_us", 0)
    s.election_us = config["election_us"]
    s.apply_work_max = config.get("apply_work_max", APPLY_WORK_MAX)
    s.replay_work_max = config.get("replay_work_max", 0)
    s.relief_bytes = config.get("relief_bytes", 0)
    s.fetch_bytes = config.get("fetch_bytes", FETCH_BYTES)
    s.long_frame_bytes = max(1, config.get("long_frame_bytes", LONG_FRAME_BYTES))
    s.level_max = config.get("level_max", LEVEL_MAX)
    s.level_stored = config.get("level_stored", 0)
    s.founding = config.get("founding", 0)
    s.witness = config.get("witness", False)
    s.sub_leases = config.get("sub_leases", False) and not s.witness
    s.places_max = config.get("places_max", PLACES_MAX)
    if not s.level_stored <= s.level_max <= LEVEL_MAX or not s.level_max:
        raise ValueError("level_max must be a level of this program, and level_stored at most that")
    if not (1 <= s.replicas <= REPLICAS_MAX and 1 <= s.replica <= (s.replicas if s.incarnation else REPLICAS_MAX)):
        raise ValueError("replica and replicas must be within 1..%d" % REPLICAS_MAX)
    return 0


cdef int texts_from_config(Log *log, dict config) except -1:
    # Give the log the name and addresses of each member.
    cdef uint32_t replicas = config["replicas"], peer = 0
    cdef list texts = [(<str?>text).encode() for text in config.get("texts", [""] * replicas)]
    if <size_t>len(texts) != replicas or <size_t>len(max(texts, key=len)) > MEMBER_TEXT_BYTES_MAX:
        raise ValueError("texts must have one entry for each replica, of at most MEMBER_TEXT_BYTES_MAX bytes")
    for text in texts:
        peer += 1
        log_want_text(log, peer, <bytes>text, len(text))
    return 0


cdef list parts_take(Buf *b, kind):
    cdef Part part
    parts = []
    while buf_size(b):
        memcpy(&part, b.data + b.start, sizeof(Part))
        buf_take(b, sizeof(Part))
        parts.append(new_record(kind, (part.number, b.data[b.start : b.start + part.size] if part.size else b"")))
        buf_take(b, part.size)
    buf_trim(b, BATCH_BYTES)
    return parts


cdef class LogInterface:
    """The compiled implementation of `interfaces.LogInterface`."""
    cdef Log *log   # set by the subclass

    cdef int check(self, uint32_t peer, uint32_t channel) except -1:
        if not 1 <= peer <= REPLICAS_MAX or channel > 1:
            raise IndexError("no such peer or channel")
        log_widen(self.log, peer)
        return 0

    def feed_log(self, data) -> int:
        cdef Py_buffer view   # a typed memoryview would add seconds to each build
        cdef size_t size = 0
        PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
        if view.len:
            with nogil:
                size = log_replay(self.log, <const char *>view.buf, view.len)
        PyBuffer_Release(&view)
        return size

    def begin_log(self, uint64_t position, uint64_t instance, uint64_t history, bytes members):
        if not members_are_sound(members, len(members)):
            raise ValueError("members must be a log entry of the kind MEMBERS")
        log_begin(self.log, position, instance, history, members, len(members))

    def fits_snapshot(self, uint64_t instance, uint64_t history) -> bool:
        log_know_chosen(self.log, instance)
        return bool(log_leads_to(self.log, instance, history))

    def delivered(self) -> int:
        return log_applied(self.log)

    def keeps(self, uint64_t instance) -> bool:
        if instance > log_applied(self.log):
            raise ValueError("the instance must be applied")
        return bool(log_keeps(self.log, instance))

    def needs_from(self, uint64_t instance) -> int:
        return log_needs_from(self.log, instance)

    def commit_us(self) -> int:
        return log_commit_time(self.log)

    def relax_syncs(self, bint is_relaxed):
        log_relax_syncs(self.log, is_relaxed)

    def note_crash(self, partners, uint64_t wait_us):
        log_note_crash(self.log, sum([1 << id for id in {*partners}]), wait_us)

    def has_crashed(self) -> bool:
        return bool(log_has_crashed(self.log))

    def is_caught_up(self) -> bool:
        return bool(log_is_caught_up(self.log))

    def cut_log(self):
        log_cut(self.log)

    def skip_log(self, uint64_t position):
        log_skip(self.log, position)

    def note_unlinked(self, bint is_unlinked):
        log_note_unlinked(self.log, is_unlinked)

    def abstain(self, bint abstains):
        log_abstain(self.log, abstains)

    def forget_log(self, uint64_t instance, uint64_t position, uint64_t history=0):
        if not log_compacted(self.log) <= instance <= log_applied(self.log):
            raise ValueError("the instance must be applied, and not compacted yet")
        log_compact(self.log, instance, position, history)

    def is_witness(self) -> bool:
        return bool(log_is_witness(self.log))

    def leads_to(self, uint64_t instance, uint64_t history):
        return bool(log_leads_to(self.log, instance, history)) if log_seek_hash(self.log, instance) else None

    def lacks(self) -> list:
        cdef uint32_t peer, peers = log_snapshot_sources(self.log)
        return [peer for peer in range(1, log_replicas(self.log) + 1) if peers >> peer & 1]

    def reads_ahead(self) -> int:
        return log_reads_ahead(self.log)

    def drain_parts(self) -> list:
        cdef Head h
        parts = []
        for peer, frame in parts_take(log_parts(self.log), tuple):
            memcpy(&h, <const char *>frame, HEADER_BYTES)
            parts.append(interfaces.SnapshotFrame(peer, h.type, h.instance, h.extra, h.sent, frame[HEADER_BYTES:]))
        return parts

    def send_part(self, uint32_t peer, int type, uint64_t instance, uint64_t offset, uint64_t size, bytes part) -> bool:
        cdef Head h = log_head(self.log, <uint8_t>type, 0)
        self.check(peer, 1)
        if not 0 <= type < 256 or not OF_DRIVER[type] or len(part) > SNAPSHOT_PART_BYTES:
            raise ValueError("not a snapshot frame: wrong type, or too long")
        h.instance = instance
        h.extra = offset
        h.sent = size
        return log_offer(self.log, peer, 1, &h, <const char *>part, len(part))

    def members(self) -> bytes:
        cdef Buf value
        memset(&value, 0, sizeof(value))
        log_members(self.log, &value)
        try:
            return value.data[value.start : value.end]
        finally:
            buf_free(&value)

    def members_instance(self) -> int:
        return log_members_instance(self.log)

    def change_members(self, bytes members) -> int:
        if not records_are_sound(members, len(members), REMOVED):
            raise ValueError("members must have one valid record for each replica, in order")
        return log_change_members(self.log, members, len(members))

    def is_changing(self) -> bool:
        return bool(log_is_changing(self.log))

    def peer_states(self) -> list:
        cdef uint32_t id
        return [interfaces.PeerState(**<object>log_peer_state(self.log, id)) for id in range(REPLICAS_MAX + 1)]

    def beyond(self) -> int:
        return log_unconfigured_members(self.log)

    def incarnation(self) -> int:
        return log_incarnation(self.log)

    def is_back(self) -> bool:
        return bool(log_votes_durably(self.log))

    def highest(self) -> int:
        return log_highest(self.log)

    def newest(self) -> int:
        return log_newest(self.log)

    def stored(self) -> list:
        cdef uint32_t peer
        cdef uint64_t instance, disk
        stored = [interfaces.PeerDisk(0, 0)]
        for peer in range(1, log_replicas(self.log) + 1):
            instance = log_stored(self.log, peer, &disk)
            stored.append(interfaces.PeerDisk(disk, instance))
        return stored

    def log_divergence(self):
        cdef uint64_t instance
        cdef uint32_t master = log_diverged(self.log, &instance)
        return new_record(interfaces.Divergence, (master, instance))

    def is_taken(self, uint32_t peer, uint64_t disk_id) -> bool:
        self.check(peer, 0)
        return bool(log_is_taken(self.log, peer, disk_id))

    def meet_peer(self, uint32_t peer, uint64_t disk_id, bint begun):
        self.check(peer, 0)
        log_meet(self.log, peer, disk_id, begun)

    def sub_lease_wait(self) -> int:
        return log_sub_lease_wait(self.log)

    def note_death(self, uint32_t peer, uint64_t wait_us):
        self.check(peer, 0)
        log_note_death(self.log, peer, wait_us)

    def open_peer(self, uint32_t peer, uint32_t channel):
        self.close_peer(peer, channel)
        log_open(self.log, peer, channel)

    def close_peer(self, uint32_t peer, uint32_t channel):
        self.check(peer, channel)
        log_close(self.log, peer, channel)

    def feed_peer(self, uint32_t peer, uint32_t channel, bytes data) -> bool:
        cdef bint good
        cdef size_t room, size = len(data)
        self.check(peer, channel)
        if not log_is_open(self.log, peer, channel):
            return True
        if size:
            memcpy(log_space(self.log, peer, channel, size, &room), <const char *>data, size)
        with nogil:
            good = log_fed(self.log, peer, channel, size)
        return good

    def drain_peers(self) -> list:
        cdef uint32_t peer, channel
        cdef const char *data
        found = []
        for peer in range(1, log_replicas(self.log) + 1):
            for channel in range(2):
                if log_output(self.log, peer, channel, &data):
                    found.append(new_record(interfaces.Channel, (peer, channel)))
        return found

    def drain_peer(self, uint32_t peer, uint32_t channel) -> bytes:
        cdef const char *data
        cdef size_t size
        self.check(peer, channel)
        pieces = []
        while size := log_output(self.log, peer, channel, &data):
            pieces.append(data[:size])
            log_sent(self.log, peer, channel, size)
        return b"".join(pieces)

    def durable(self, uint64_t position):
        log_durable(self.log, position)

    def drain_disk(self):
        cdef uint64_t position
        cdef const char *data
        cdef bint sync
        cdef size_t size = log_drain(self.log, &position, &data, &sync)
        return new_record(interfaces.DiskWrite, (position, data[:size], bool(sync))) if size else None

    def drain_reads(self) -> list:
        cdef uint64_t position
        cdef uint32_t length
        reads = []
        while log_read_next(self.log, &position, &length):
            reads.append(interfaces.DiskRead(position, length))
        return reads

    def limit_log(self, uint64_t position, uint64_t end=0):
        log_limit(self.log, position, end)

    def read_done(self, uint64_t position, bytes data):
        return log_read_done(self.log, position, <const char *>data, len(data))

    def lease_duration_wanted(self) -> int:
        return log_lease_duration_wanted(self.log)

    def lease_duration_stored(self, uint64_t span_us):
        log_lease_duration_stored(self.log, span_us)

    def durable_position(self) -> int:
        return log_durable_position(self.log)

    def appended_position(self) -> int:
        return log_appended_position(self.log)

    def levels(self):
        cdef uint32_t peer
        peers = [0] + [log_peer_level(self.log, peer) for peer in range(1, log_replicas(self.log) + 1)]
        return interfaces.Levels(log_level(self.log), log_level_needed(self.log), log_level_supported(self.log), peers)

    def meet_level(self, uint32_t peer, uint32_t level_max):
        self.check(peer, 0)
        log_meet_level(self.log, peer, level_max)

    def meet_witness(self, uint32_t peer, bint is_witness):
        self.check(peer, 0)
        log_meet_witness(self.log, peer, is_witness)

    def raise_level(self) -> list:
        cdef uint32_t peer, against
        if not log_serving(self.log):
            raise ValueError("only the master raises the level")
        against = log_raise_level(self.log)
        return [peer for peer in range(1, log_replicas(self.log) + 1) if against >> peer & 1]

    def level_wanted(self) -> int:
        return log_level_wanted(self.log)

    def level_stored(self, uint32_t level):
        log_level_stored(self.log, level)

    def hand_over(self, uint32_t to) -> int:
        return log_hand_over(self.log, to)

    def abort_hand_over(self):
        log_give_up_hand_over(self.log, HAND_ABORTED)

    def hand_over_state(self):
        return interfaces.HandOverState(log_hand_over_outcome(self.log), log_master(self.log))

    def rows(self) -> dict:
        cdef uint32_t i
        return {name: log_row(self.log, i + 1) for i, name in enumerate(ROW_NAMES)}

    def drops(self) -> dict:
        cdef uint32_t reason
        return {name: log_dropped(self.log, reason) for reason, name in enumerate(DROP_NAMES)}

    def trace_rows(self, bint on):
        log_trace(self.log, on)

    def drain_rows(self) -> list:
        cdef Transition t
        cdef uint32_t i
        rows = []
        while log_trace_next(self.log, &t):
            changed = {}
            for i, name in enumerate(SNAPSHOT_NAMES):
                if t.before[i] != t.after[i]:
                    changed[name] = (t.before[i], t.after[i])
            fields = t.now, ROW_NAMES[t.row - 1], MESSAGE_NAMES[t.type], changed
            rows.append(new_record(interfaces.Transition, fields))
        return rows
