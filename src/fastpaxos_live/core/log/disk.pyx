# The write-ahead log: write groups at increasing positions (PML 4.2, 5.1).
#
# Invariants:
#  1. Each group starts at a multiple of GROUP_ALIGN, or of `align` if that is larger. There are no gaps between
#     groups, except behind a file that is lost (log_skip).
#  2. At most one group is being written; frames appended meanwhile collect in the open group.
#  3. A frame appended now is durable when `durable_group` reaches disk_frontier.

cdef struct LogDisk:
    uint64_t seed              # the seed of all checksums: the cell's id
    uint32_t replica           # the id of the replica that owns this log
    uint32_t incarnation       # the owner's incarnation; 0: the replica is non-voting
    uint32_t align             # groups end at multiples of this
    uint64_t segment           # bytes of the log in each file
    uint64_t stall_us          # a longer write means that the disk is stalled
    # Positions at which the log may begin (uint64_t): the first group of each file, and each group of log_cut.
    Buf starts
    uint64_t first             # position of the first group after compaction
    uint64_t base              # position of the open group
    Buf open                   # the open group, with space for its header; empty without frames
    Buf closed                 # the group being written
    uint64_t group             # index of the open group
    uint64_t durable_group     # all groups up to this index are durable
    uint64_t durable_position  # all bytes up to this position are durable
    uint64_t last_durable      # start of the last durable group: nothing after it proves that it was durable
    uint64_t sealed            # where the last seal ends (see disk_seal); 0 after any further frame
    uint64_t writing           # index of the group being written; 0: none
    uint64_t writing_end       # position at which the group being written ends
    uint64_t writing_since     # when the last group was handed to the disk
    uint64_t excused_until     # until then a slow write does not depose a master: the other disks are slow, too
    uint64_t long_us           # extra time that the group being written may take because of its length
    uint64_t huge_bytes        # length of the last frame longer than DISK_BYTES_HIGH
    uint64_t huge_group        # index of the group that holds the frame of `huge_bytes`
    uint64_t announced_at      # when the current long step was last announced, as each heartbeat does; 0: none
    uint64_t slow_us           # the longest recent write time; each further sync halves it
    uint64_t slow_at           # when `slow_us` was last set
    uint64_t promise_us        # how long a promise takes to become durable
    bint is_relaxed            # the driver syncs only the groups that ask for it
    bint is_syncing            # the driver syncs the group being written
    uint64_t sync_us           # how long a group takes to become durable, smoothed
    uint64_t replaced          # position of the first record that the open group supersedes; 0: none
    uint64_t replacing         # position of the first record that the group being written supersedes; 0: none
    bint sync                  # the open group holds a promise, which is synced whatever the policy
    uint64_t chosen            # the commit index in the header of the previous group
    uint64_t limit             # frames that can be refused may extend the log up to here; 0: there is no limit
    uint64_t end               # with a limit: end of the last file, if known
    bint out_of_space          # the next entry did not fit
    uint64_t space_limit       # `limit` and `end` by free space alone; `is_unlinked` overrides them
    uint64_t space_end
    bint is_unlinked           # the open file is lost, and no other can be made
    uint64_t skips_to          # if above `base`: where the group after the open one begins (see log_skip)
    bint is_held               # no group is written until the data directory has recorded a level (levels.pyx)
    bint awaits_policy         # no group is written until the driver has adopted a new fsync policy
    bint was_nonvoting         # the replica wrote one of the replayed groups while it was non-voting


cdef inline uint64_t disk_size(LogDisk *d) noexcept nogil:
    # Return the bytes of frames in the open group.
    return buf_size(&d.open) - HEADER_BYTES if buf_size(&d.open) else 0


cdef uint64_t disk_append(LogDisk *d, const Head *h, const char *payload) noexcept nogil:
    # Add a frame to the open group, and return the position it will have.
    cdef uint64_t position = d.base + HEADER_BYTES + disk_size(d)
    debug_expect(h.magic == FRAME_MAGIC and h.length >= HEADER_BYTES, b"a log record must have a complete header")
    if not buf_size(&d.open):
        buf_reserve(&d.open, HEADER_BYTES + h.length)
        d.open.end += HEADER_BYTES   # space for the header of the group
    frame_put(&d.open, h, payload)
    d.sealed = 0
    if h.length > DISK_BYTES_HIGH:
        d.huge_bytes, d.huge_group = h.length, d.group
    if h.type == PROMISED:
        d.sync = True
    return position


cdef void disk_append_promise(Log *log, uint64_t number) noexcept nogil:
    cdef Head h = log_head(log, PROMISED, number)
    frame_seal(log.seed, &h, NULL, 0)
    disk_append(&log.disk, &h, NULL)


cdef inline void disk_replace(LogDisk *d, uint64_t position) noexcept nogil:
    # Note that the frame appended last supersedes the record at `position`, once that frame is durable.
    if not d.replaced or position < d.replaced:
        d.replaced = position


cdef inline uint64_t disk_frontier(LogDisk *d) noexcept nogil:
    # Return the group whose durability covers everything appended so far.
    return d.group if buf_size(&d.open) else d.group - 1


cdef inline uint64_t disk_backlog(LogDisk *d) noexcept nogil:
    return d.base + disk_size(d) - d.durable_position


cdef inline bint log_is_late(Log *log) noexcept nogil:
    # Whether so many bytes wait for the disk that new writes must wait.
    return disk_backlog(&log.disk) > DISK_BYTES_HIGH


cdef inline bint disk_is_overrun(LogDisk *d) noexcept nogil:
    # Whether the disk is so far behind that arriving entries are dropped. The last huge entry does not count towards
    # that backlog.
    return disk_backlog(d) > 2 * DISK_BYTES_HIGH + (d.huge_bytes if d.huge_group > d.durable_group else 0)


cdef inline uint64_t disk_storing_us(Log *log, uint64_t size) noexcept nogil:
    # Return how much longer than usual a disk may take to write or read that many bytes.
    return 0 if size < log.settings.long_frame_bytes else size // log.settings.long_frame_bytes * STORING_US


cdef inline bint disk_is_stalled(LogDisk *d, uint64_t now) noexcept nogil:
    # Whether a write hangs without an error. The threshold rises with recent write times, so a disk that is merely slow
    # does not count as stalled.
    return disk_is_busy(d) and now > d.writing_since + d.long_us + u64_max(d.stall_us, 2 * d.slow_us)


cdef inline void disk_excuse(LogDisk *d, uint64_t sent, uint64_t now) noexcept nogil:
    # Excuse the current write in proportion to how long a chosen entry waited for its majority meanwhile. A long wait
    # shows that the other disks are slow, too, so a change of master would not help.
    cdef uint64_t waited_us = now - u64_min(now, u64_max(sent, d.writing_since))
    d.excused_until = u64_max(d.excused_until, d.writing_since + u64_min(4 * waited_us, 2 * SYNC_US_MAX))


cdef inline uint64_t disk_open_end(LogDisk *d) noexcept nogil:
    # Return where the open group ends if nothing is added to it.
    return (d.base + HEADER_BYTES + disk_size(d) + d.align - 1) & ~<uint64_t>(d.align - 1)


cdef inline uint64_t disk_overhead(LogDisk *d) noexcept nogil:
    # Return the most log space that an entry takes besides its value: a frame in a group of its own.
    return 2 * HEADER_BYTES + d.align


cdef inline uint64_t disk_end_with(LogDisk *d, uint64_t size) noexcept nogil:
    # Return where the log ends after one more frame with this many bytes of payload.
    return d.base + disk_size(d) + size + disk_overhead(d)


cdef inline bint disk_is_full(LogDisk *d, uint64_t size) noexcept nogil:
    # Whether a frame with `size` bytes of payload would exceed the limit.
    return d.limit and disk_end_with(d, size) > d.limit


cdef inline bint disk_is_exhausted(LogDisk *d, uint64_t size) noexcept nogil:
    # Whether a frame with `size` bytes of payload would exceed even the reserve beyond the limit. That reserve is for
    # frames that can't be refused.
    return d.limit and d.end and disk_end_with(d, size) > d.end


cdef inline uint64_t disk_free_bytes(LogDisk *d) noexcept nogil:
    # Return by how much the log may still grow: 1 if the next entry does not fit, 0 if there is no limit.
    cdef uint64_t written = disk_end_with(d, 0)
    if not d.limit:
        return 0
    return d.limit - written if written < d.limit and not d.out_of_space else 1


cdef void log_limit(Log *log, uint64_t position, uint64_t end) noexcept nogil:
    expect(not end or position <= end, b"the limit must be within the log files")
    log.disk.space_limit, log.disk.space_end = position, end
    log.disk.limit = 1 if log.disk.is_unlinked else position
    # While the file is lost, `end` is 0 so that promises are still written: elections go on, and with them reads.
    log.disk.end = 0 if log.disk.is_unlinked else end
    log.disk.out_of_space = False


cdef void log_note_unlinked(Log *log, bint is_unlinked) noexcept nogil:
    log.disk.is_unlinked = is_unlinked
    log_limit(log, log.disk.space_limit, log.disk.space_end)


cdef void log_skip(Log *log, uint64_t position) noexcept nogil:
    # Continue the log in the file after the one that holds `position`. The open group's frames already have their
    # positions, so the gap comes after that group.
    cdef uint64_t following = (position // log.disk.segment + 1) * log.disk.segment
    if following > u64_max(log.disk.base, log.disk.skips_to):
        log.disk.skips_to = following
        disk_append_promise(log, log.machines.acceptor.promised)


cdef void disk_note_start(LogDisk *d) noexcept nogil:
    # Add `base` to `starts` if the group there is the first of its file.
    cdef const uint64_t *starts = <const uint64_t *>(d.starts.data + d.starts.start)
    cdef size_t count = buf_size(&d.starts) // sizeof(d.base)
    if not count or starts[count - 1] // d.segment != d.base // d.segment:
        buf_add(&d.starts, &d.base, sizeof(d.base))


cdef uint64_t disk_start(LogDisk *d, uint64_t position) noexcept nogil:
    # Return the last of `starts` that is not after `position` and whose group is durable, or else `first`.
    cdef const uint64_t *starts = <const uint64_t *>(d.starts.data + d.starts.start)
    cdef size_t count = buf_size(&d.starts) // sizeof(d.base)
    while count and (starts[count - 1] > position or starts[count - 1] >= d.durable_position):
        count -= 1
    return starts[count - 1] if count else d.first


cdef inline void log_relax_syncs(Log *log, bint is_relaxed) noexcept nogil:
    log.disk.is_relaxed = is_relaxed


cdef void log_cut(Log *log) noexcept nogil:
    # Add the open group to `starts`, so that compaction can make the log begin there.
    if not disk_is_full(&log.disk, 0):
        buf_add(&log.disk.starts, &log.disk.base, sizeof(log.disk.base))
        disk_append_promise(log, log.machines.acceptor.promised)


cdef void disk_compact(LogDisk *d, uint64_t position) noexcept nogil:
    # Note that the groups before `position`, which is one of `starts`, are gone.
    d.first = position
    while buf_size(&d.starts) and (<const uint64_t *>(d.starts.data + d.starts.start))[0] < position:
        buf_take(&d.starts, sizeof(d.base))


cdef void disk_seal(Log *log) noexcept nogil:
    # When the log has been idle for a while, add a group that proves that the last one was durable. Without a later
    # group, damage to the last one may look like a torn write. The proof must lie in another sector, or both are lost
    # together: so the first seal fills up the sector, and a second one follows. A seal needs no sync of its own, and a
    # full disk has no space for it.
    cdef LogDisk *d = &log.disk
    if log.now < log.disk.writing_since + SEAL_US or d.writing or disk_size(d) or d.limit or d.base == d.sealed:
        return
    debug_expect(d.durable_position == d.base, b"only a fully durable log is sealed")
    disk_append_promise(log, log.machines.acceptor.promised)
    if d.base % SECTOR_BYTES:
        while disk_open_end(d) % SECTOR_BYTES:
            disk_append_promise(log, log.machines.acceptor.promised)
    else:
        d.sealed = disk_open_end(d)
    d.sync = False


cdef size_t log_drain(Log *log, uint64_t *position, const char **data, bint *sync) noexcept nogil:
    # Hand out the next group, and return its length, or 0 without one. A log that can't grow records the commit index
    # at once, since there may be no later group to do it. Otherwise a restart would propose the same entries again, and
    # need the same space once more.
    cdef Acceptor *a = &log.machines.acceptor
    cdef size_t size
    cdef uint32_t id
    if log.disk.limit and log.disk.chosen < a.chosen and not disk_size(&log.disk) and not log.disk.writing:
        disk_append_promise(log, a.promised)
    expect(a.chosen <= log.entries.highest, b"the commit index must be within the log")
    size = disk_drain(&log.disk, a.promised, a.chosen, position, data, sync)
    if size:
        log.disk.writing_since, log.disk.excused_until = log.now, 0
        log.disk.long_us = disk_storing_us(log, size)
        for id in range(1, log.replicas + 1):
            log.peers[id].acked_before_write = log.machines.reign.acked[id]
        if log.disk.skips_to > log.disk.base:
            log.disk.base = log.disk.skips_to
            disk_append_promise(log, a.promised)
    return size


cdef inline bint disk_is_busy(const LogDisk *d) noexcept nogil:
    # Whether the open group must wait before it goes to the disk.
    return d.writing or d.is_held or d.awaits_policy


cdef void log_await_policy(Log *log, bint awaits) noexcept nogil:
    if awaits and not disk_is_busy(&log.disk):
        log.disk.writing_since = log.now   # a wait for the policy counts as a stall from now on
    log.disk.awaits_policy = awaits


cdef size_t disk_drain(
    LogDisk *d, uint64_t promised, uint64_t chosen, uint64_t *position, const char **data, bint *sync
) noexcept nogil:
    # Close the open group, and hand it out. Return 0 if it is empty, or if it must wait.
    cdef GroupHead h
    cdef Buf swap
    if disk_is_busy(d) or not disk_size(d):
        return 0
    debug_expect(
        d.base % GROUP_ALIGN == 0 and (d.durable_position == d.base or d.base == d.skips_to),
        b"write groups must be aligned and contiguous")
    memset(&h, 0, sizeof(h))
    h.replica = <uint8_t>d.replica
    h.incarnation = <uint16_t>d.incarnation
    h.position = d.base
    h.promised = promised
    h.chosen = chosen
    group_seal(&d.open, d.seed, d.align, &h)
    swap = d.closed
    d.closed = d.open
    d.open = swap
    buf_trim(&d.open, 4 * BATCH_BYTES)
    disk_note_start(d)
    position[0] = d.base
    data[0] = d.closed.data + d.closed.start
    sync[0] = d.sync
    d.chosen = chosen
    d.base += h.length
    d.writing = d.group
    d.writing_end = d.base
    d.replacing = d.replaced
    d.replaced = 0
    d.group += 1
    d.is_syncing = d.sync or not d.is_relaxed
    d.sync = False
    return h.length


cdef bint disk_durable(LogDisk *d, uint64_t position) noexcept nogil:
    # Note that the log is durable up to `position`; return whether that completes the group being written.
    debug_expect(position <= d.base, b"only written bytes can be durable")
    if not d.writing or position < d.writing_end:
        return False
    d.durable_group = d.writing
    d.last_durable = d.durable_position
    d.durable_position = d.writing_end
    d.writing = d.replacing = d.long_us = 0
    buf_trim(&d.closed, 4 * BATCH_BYTES)
    return True


cdef void disk_measure(LogDisk *d, uint64_t now) noexcept nogil:
    # Update the estimates of write times with the write that has just ended. A write without a sync says nothing about
    # the time of syncs.
    cdef uint64_t took = now - d.writing_since
    expect(now >= d.writing_since, b"a write can't end before it began")
    if d.is_syncing or took > d.slow_us or now > d.slow_at + SLOW_KEPT_US:
        d.slow_us, d.slow_at = u64_min(u64_max(took, d.slow_us // 2), SYNC_US_MAX), now
    # One slow write, as on a machine that was suspended, says little about the next ones.
    d.sync_us = (3 * d.sync_us + u64_min(took, 2 * d.sync_us + 1000)) // 4 if d.sync_us else took
    if d.is_syncing:
        d.promise_us = took if d.is_relaxed else d.sync_us


cdef void disk_replayed(LogDisk *d, const GroupHead *g) noexcept nogil:
    # Add a group that the replay found at `base`.
    debug_expect(
        g.length % GROUP_ALIGN == 0 and not d.writing and not disk_size(d), b"replay must end before the first write")
    disk_note_start(d)
    d.last_durable = d.base
    d.chosen = g.chosen
    d.base += g.length
    d.was_nonvoting = d.was_nonvoting or not g.incarnation
    d.durable_position = d.base
    d.replaced = 0


cdef void disk_free(LogDisk *d) noexcept nogil:
    buf_free(&d.open)
    buf_free(&d.closed)
    buf_free(&d.starts)
