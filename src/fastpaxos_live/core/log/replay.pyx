# Replays the log at a start.
#
# A write group is replayed whole or not at all. If its checksums are right, this replica wrote it, so one that can't be
# replayed shows a bug or corruption.

cdef bint replay_group_is_sound(Log *log, const char *frames, size_t size, uint64_t commit) noexcept nogil:
    cdef uint64_t held[SLOTS]
    cdef uint64_t chosen = log.entries.applied
    cdef size_t at = 0
    cdef uint32_t i
    cdef Head h
    for i in range(SLOTS):
        held[i] = log.entries.slots[i].instance
    while at < size:
        memcpy(&h, frames + at, HEADER_BYTES)
        if h.type == ACCEPT or h.type == LEARN:
            if not h.instance or h.instance > <uint64_t>INSTANCE_MAX:
                return False
            if h.instance <= log.entries.compacted:   # a snapshot covers it
                at += h.length
                continue
            if not replay_reaches(held, &chosen, replay_known_before(&h)) or h.instance <= chosen:
                return False
            if not arrival_is_sound(log, &h, frames + at + HEADER_BYTES):
                return False
            held[h.instance % SLOTS] = h.instance
            if h.type == LEARN:
                chosen = h.instance
        elif h.type != PROMISED:
            return False
        at += h.length
    return replay_reaches(held, &chosen, commit)


cdef inline uint64_t replay_known_before(const Head *h) noexcept nogil:
    # A replica accepts an entry only within SLOTS of its commit index, and learns only the one right after it.
    cdef uint64_t behind = 1 if h.type == LEARN else SLOTS
    return h.instance - behind if h.instance > behind else 0


cdef bint replay_reaches(const uint64_t *held, uint64_t *chosen, uint64_t commit) noexcept nogil:
    # Whether all entries up to that commit index are here.
    while chosen[0] < commit:
        if held[(chosen[0] + 1) % SLOTS] != chosen[0] + 1:
            return False
        chosen[0] += 1
    return True


cdef void log_begin(
    Log *log, uint64_t position, uint64_t instance, uint64_t hash, const char *members, size_t size
) noexcept nogil:
    # Start from a compacted log whose first group is at `position`; its header has the current promise. `members` is
    # the members entry that holds at `instance`.
    expect(not log.entries.applied and not log.disk.base, b"only an empty log can start from a snapshot")
    log.entries.compacted = log.entries.unplaced = log.entries.applied = log.entries.highest = instance
    log.entries.hash = hash
    log.entries.unplaced_hash = <uint32_t>hash
    log.disk.first = log.disk.base = log.disk.durable_position = log.disk.last_durable = position
    replay_record(log, 0, 0, instance)
    members_apply(log, members, size)


cdef size_t log_replay(Log *log, const char *data, size_t size) noexcept nogil:
    cdef size_t at = 0, cursor, end
    cdef uint64_t work = log.pending.work, most = log.settings.replay_work_max
    cdef GroupHead g
    cdef Head h
    while not 0 < most <= log.pending.work - work:
        if not group_parse(log.seed, log.me, log.disk.base, data + at, size - at, &g):
            break
        cursor = at + HEADER_BYTES
        end = cursor + g.size
        if not replay_group_is_sound(log, data + cursor, g.size, g.chosen):
            break
        while cursor < end:
            memcpy(&h, data + cursor, HEADER_BYTES)
            replay_frame(log, g.position + cursor - at, &h, data + cursor)
            cursor += h.length
        replay_record(log, g.promised, 0, g.chosen)
        disk_replayed(&log.disk, &g)
        at += g.length
    return at


cdef bint log_replay_value(Log *log, const char *value, size_t size) noexcept nogil:
    # Apply the next chosen entry without holding it, as if a snapshot covered it. Return False if it is malformed.
    cdef uint64_t instance = log.entries.applied + 1
    cdef ValueHead v
    if not value_is_intact(log.seed, value, size) or not log.host.is_sound(log.host.self, value, size):
        return False
    memcpy(&v, value, VALUE_BYTES)
    buf_clear(&log.entries.index)
    log.entries.compacted = log.entries.unplaced = log.entries.applied = log.entries.highest = instance
    log.entries.hash = extend_log_hash(log.entries.hash, v.checksum)
    log.entries.unplaced_hash = <uint32_t>log.entries.hash
    replay_record(log, 0, 0, instance)
    log.host.deliver(log.host.self, instance, value, size)
    if v.kind == MEMBERS:
        members_apply(log, value, size)
    elif v.kind == OPERATIONS:
        log.levels.is_new_cell = False
    return True


cdef void log_know_chosen(Log *log, uint64_t instance) noexcept nogil:
    # Commit up to an instance that this replica's snapshot covers: the log's last commit index may be older.
    cdef uint64_t at = log.entries.applied
    while at < instance and log.entries.slots[(at + 1) % SLOTS].instance == at + 1:
        at += 1
    if at == instance:
        replay_record(log, 0, 0, instance)


cdef void replay_record(Log *log, uint64_t number, uint64_t instance, uint64_t commit) noexcept nogil:
    cdef Message m = paxos_event(log, M_RECORD)
    m.number = number
    m.instance = instance
    m.commit = commit
    replay_step(log, &m)


cdef void replay_step(Log *log, const Message *m) noexcept nogil:
    # Feed a record to the acceptor. Its actions were executed before: the log has their result.
    cdef Out out
    out.count = 0
    acceptor_step(&log.machines, m, &out)
    paxos_apply_chosen(log)


cdef void replay_frame(Log *log, uint64_t position, const Head *h, const char *data) noexcept nogil:
    cdef EventSource source
    cdef Message m
    if h.type == PROMISED or h.instance <= log.entries.compacted:
        replay_record(log, 0 if h.type == LEARN else h.number, 0, 0)
        return
    replay_record(log, 0, 0, replay_known_before(h))
    source = arrival_source(h, data)
    m = arrival_message(log, log.me, h)
    entries_store(log, position, &m, &source)
    if h.type == LEARN:
        replay_step(log, &m)
    else:
        replay_record(log, h.number, h.instance, 0)
