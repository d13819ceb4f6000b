# Write groups and the disk: keeps messages until the state they report is durable, and hands out the next group.

cdef void paxos_note_promise(Log *log, uint64_t number) noexcept nogil:
    cdef Head h = log_head(log, PROMISED, number)
    frame_add(&log.scratch, log.seed, &h, NULL, 0)
    disk_append(&log.disk, log.scratch.data + log.scratch.start, h.length)
    buf_clear(&log.scratch)


cdef void paxos_seal(Log *log) noexcept nogil:
    # When the log has rested for a while, show that the last group was durable. Without a later group, damage to it may
    # look like a write that a crash cut short. The group that shows it must lie in another sector, or both are lost
    # together: so the first seal fills up the sector, and a second one follows. A seal needs no sync for its own sake,
    # and a full disk has no room.
    cdef LogDisk *d = &log.disk
    if log.now < log.writing_since + SEAL_US or d.writing or disk_size(d) or d.limit or d.base == d.sealed:
        return
    debug_expect(d.durable_position == d.base, b"a log is sealed that does not rest")
    paxos_note_promise(log, log.machines.acceptor.promised)
    if d.base % SECTOR_BYTES:
        while disk_end(d) % SECTOR_BYTES:
            paxos_note_promise(log, log.machines.acceptor.promised)
    else:
        d.sealed = disk_end(d)
    d.sync = False


cdef void paxos_hold(Log *log, uint32_t to, const Message *m) noexcept nogil:
    cdef Held held
    cdef Held *last
    held.group = disk_frontier(&log.disk)
    held.to = to
    held.message = m[0]
    if held.group <= log.disk.durable_group:
        paxos_send_message(log, to, m)
        return
    if buf_size(&log.held):
        last = <Held *>(log.held.data + log.held.end - sizeof(Held))
        debug_expect(last.group <= held.group, b"messages wait for the disk in another order than it writes")
        if (
            m.type == M_ACK and last.group == held.group and last.to == to and last.message.type == M_ACK
            and last.message.number == m.number
        ):
            last[0] = held   # each heartbeat brings one, however long the disk takes
            return
    buf_add(&log.held, &held, sizeof(Held))


cdef void log_durable(Log *log, uint64_t position) noexcept nogil:
    # The disk has reached this position: send the messages that waited for it, and of a run of ACKs only the last.
    cdef Held held
    cdef Held *after
    cdef uint64_t done, took
    if not disk_durable(&log.disk, position):
        return
    expect(log.now >= log.writing_since, b"a write ended before it began")
    took = log.now - log.writing_since
    # One write that takes long, as on a machine that was asleep, says little about the next ones.
    log.sync_us = (3 * log.sync_us + u64_min(took, 2 * log.sync_us + 1000)) // 4 if log.sync_us else took
    done = log.disk.durable_group
    while buf_size(&log.held):
        memcpy(&held, log.held.data + log.held.start, sizeof(Held))
        if held.group > done:
            break
        buf_take(&log.held, sizeof(Held))
        if held.message.type == M_ACK and buf_size(&log.held):
            after = <Held *>(log.held.data + log.held.start)
            if (
                after.group <= done and after.to == held.to and after.message.type == M_ACK
                and after.message.number == held.message.number
            ):
                continue
        paxos_send_message(log, held.to, &held.message)
    paxos_apply_chosen(log)


cdef void log_limit(Log *log, uint64_t position, uint64_t end) noexcept nogil:
    expect(not end or position <= end, b"the log's limit lies behind the end of its files")
    log.disk.limit = position
    log.disk.end = end
    log.short = False


cdef inline bint log_is_late(Log *log) noexcept nogil:
    # Whether the disk lags.
    return disk_backlog(&log.disk) > DISK_BYTES_HIGH


cdef size_t log_drain(Log *log, uint64_t *position, const char **data, bint *sync) noexcept nogil:
    # Hand out the next group; return 0 without one. A log that can't grow records the chosen mark at once, since
    # there may be no later group. Without the mark a restart would propose the same values again, and need as much room
    # once more.
    cdef Acceptor *a = &log.machines.acceptor
    cdef size_t size
    if (
        log.disk.limit and log.disk.marked < a.chosen
        and not disk_size(&log.disk) and not log.disk.writing
    ):
        paxos_note_promise(log, a.promised)
    expect(a.chosen <= log.highest, b"a value is known to be chosen that is not in the log")
    size = disk_drain(&log.disk, a.promised, a.chosen, position, data, sync)
    if size:
        log.writing_since = log.now
        memcpy(log.writing_acked, log.machines.reign.acked, sizeof(log.writing_acked))
    return size
