# The members (PML 5.1, 5.4): which disk of each replica counts. A value names the disks; from then on no other disk's
# answers count. A replica that lost its disk, or a part of it, has a new one, learns everything, and then the others
# decide, without it, on a value that names its new disk.

cdef enum:
    GONE_LEASES = 4  # a life that was not heard for so long may be replaced


cdef uint32_t log_life(Log *log) noexcept nogil:
    # Return the incarnation of the disk with which this replica counts, or 0.
    return log.life


cdef bint log_is_back(Log *log) noexcept nogil:
    # Whether this replica counts, and its log on the disk says so.
    return log.life and log.named_in <= log.disk.durable_group


cdef uint32_t log_beyond(Log *log) noexcept nogil:
    # Return how many members the log names that the configuration lacks.
    return log.beyond


cdef uint64_t log_highest(Log *log) noexcept nogil:
    # Return the last instance that this replica has accepted or learned.
    return log.highest


cdef uint64_t log_newest(Log *log) noexcept nogil:
    # Return the number of the last entry, or 0.
    return host_accepted_at(&log.machines, log.highest)


cdef uint64_t log_stored(Log *log, uint32_t peer, uint64_t *disk) noexcept nogil:
    # Return the instance up to which that replica's disk has everything, as it said itself.
    disk[0] = log.disks[peer]
    return log.stored[peer]


cdef bint log_is_taken(Log *log, uint32_t peer, uint64_t disk) noexcept nogil:
    # Whether that replica is connected with the disk that counts, and this is another one.
    cdef uint64_t named = log.lives[peer].disk
    return named and named == log.disks[peer] and named != disk and log.links[peer][0].up


cdef void paxos_begin_reign(Log *log) noexcept nogil:
    # This replica is master now. It has heard no answers while it was none.
    cdef uint32_t peer
    for peer in range(1, log.replicas + 1):
        log.named_at[peer] = log.now


cdef void log_meet(Log *log, uint32_t peer, uint64_t disk, bint begun) noexcept nogil:
    # An empty log that meets one that has begun is late, or was lost: it counts when a value names its disk.
    cdef bint empty = not log.highest and not log.machines.acceptor.promised
    expect(peer != log.me, b"a replica meets itself")
    log.disks[peer] = disk
    log.stored[peer] = 0
    log.spoke &= ~(<uint32_t>1 << peer)
    log.answered &= ~(<uint32_t>1 << peer)
    if begun and empty and disk and log.disks[log.me] and log.first and not log.lives[log.me].disk:
        log.first = 0
        paxos_regroup(log)


cdef uint32_t paxos_life(Log *log) noexcept nogil:
    # Return the incarnation in which this replica counts, or 0.
    cdef LogLife *named = &log.lives[log.me]
    if log.out >> log.me & 1:
        return 0
    if not named.disk:
        return log.first
    return named.incarnation if named.disk == log.disks[log.me] else 0


cdef bint paxos_is_named(Log *log, uint32_t peer, uint32_t incarnation) noexcept nogil:
    # Whether the answers of this incarnation of the peer count.
    cdef LogLife *named = &log.lives[peer]
    cdef bint is_it = named.incarnation == incarnation and (not named.disk or named.disk == log.disks[peer])
    return is_it and not log.out >> peer & 1


cdef bint paxos_hears(Log *log, uint32_t peer, const Head *h) noexcept nogil:
    # Note what an answer, or the wish to count again, says of its sender. Return whether the frame counts.
    cdef uint32_t bit = <uint32_t>1 << peer
    debug_expect(peer != log.me, b"a replica answers itself with a frame")
    if h.type == REJOIN:
        log.answered &= ~bit
    elif not paxos_is_named(log, peer, h.incarnation):
        return False
    else:
        log.answered |= bit
        log.named_at[peer] = log.now
    log.spoke |= bit
    return True


cdef bint paxos_is_here(Log *log, uint32_t peer) noexcept nogil:
    # Whether the disk of this replica is known, and the replica connected.
    return log.disks[peer] and (peer == log.me or log.links[peer][0].up)


cdef bint paxos_is_new(Log *log, uint32_t peer) noexcept nogil:
    # Whether this replica counts, and its disk is not named yet.
    cdef bint counts = not log.out >> peer & 1 and (peer == log.me or log.answered >> peer & 1)
    return not log.lives[peer].disk and counts and paxos_is_here(log, peer)


cdef inline Buf *paxos_text(Log *log, uint32_t peer) noexcept nogil:
    # Return the name and the addresses of this replica for the next value that names members.
    return &log.wanted[peer] if buf_size(&log.wanted[peer]) else &log.texts[peer]


cdef void log_want_text(Log *log, uint32_t peer, const char *text, size_t size) noexcept nogil:
    # The log is to have this text for that replica.
    expect(peer <= log.replicas and size <= MEMBER_TEXT_BYTES_MAX, b"a text is too long for the log")
    buf_clear(&log.wanted[peer])
    buf_add(&log.wanted[peer], text, size)
    log.moved = paxos_moved(log)


cdef bint paxos_moved(Log *log) noexcept nogil:
    # Whether a replica has another name or address than the newest members say.
    cdef uint32_t peer
    cdef const Buf *text
    cdef const Buf *now
    for peer in range(1, log.replicas + 1):
        text = paxos_text(log, peer)
        now = &log.texts[peer]
        if buf_size(text) != buf_size(now):
            return True
        if buf_size(text) and memcmp(text.data + text.start, now.data + now.start, buf_size(text)):
            return True
    return False


cdef bint host_nameless(Machines *s) noexcept nogil:
    # Whether it is time to name disks or addresses that are not named yet: when all replicas are there.
    cdef Log *log = <Log *>s.host
    cdef uint32_t peer
    cdef bint missing = log.moved
    for peer in range(1, log.replicas + 1):
        missing = missing or not log.lives[peer].disk
    if not missing or not log.disks[log.me]:
        return False
    missing = log.moved
    for peer in range(1, log.replicas + 1):
        if not paxos_is_here(log, peer) or not (peer == log.me or log.spoke >> peer & 1):
            return False
        missing = missing or paxos_is_new(log, peer)
    return missing


cdef bint host_changes(Machines *s, uint64_t instance) noexcept nogil:
    cdef ValueHead v
    cdef LogEntry *e = paxos_entry(<Log *>s.host, instance)
    memcpy(&v, e.value.data + e.value.start, VALUE_BYTES)
    return v.kind == MEMBERS


cdef bint host_may_join(Machines *s, uint32_t source) noexcept nogil:
    # Two processes may claim to be the same replica. The one that counts goes on as long as it is heard.
    cdef Log *log = <Log *>s.host
    cdef bint gone = log.now >= log.named_at[source] + GONE_LEASES * log.settings.lease_us
    return paxos_is_here(log, source) and log.disks[source] != log.lives[source].disk and gone


cdef void members_seal(Log *log, const LogLife *lives, uint32_t out, bint now, Buf *value) noexcept nogil:
    # Make a value that names these members, by replica; `now`: with the names and addresses that are in force.
    cdef uint32_t peer
    cdef ValueHead v
    cdef MemberRecord m
    cdef const Buf *text
    memset(&v, 0, sizeof(v))
    v.kind = MEMBERS
    buf_clear(value)
    buf_reserve(value, VALUE_BYTES)
    value.end += VALUE_BYTES
    for peer in range(1, log.replicas + 1):
        memset(&m, 0, sizeof(m))
        m.replica = <uint8_t>peer
        m.out = out >> peer & 1
        m.incarnation = <uint16_t>lives[peer].incarnation
        m.disk_id = lives[peer].disk
        text = &log.texts[peer] if now else paxos_text(log, peer)
        m.text = <uint32_t>buf_size(text)
        buf_add(value, &m, MEMBER_BYTES)
        buf_add(value, text.data + text.start, m.text)
    value_seal(value, log.seed, &v)


cdef void paxos_members_value(Log *log, Buf *value) noexcept nogil:
    # Make the value that names the members: the disks named before, the one that joins, and any that are new.
    cdef uint32_t peer, joins = membership_joining(&log.machines), out = log.out
    cdef LogLife lives[REPLICAS_MAX + 1]
    memcpy(lives, log.lives, sizeof(lives))
    for peer in range(1, log.replicas + 1):
        if peer == joins and joins != log.me:
            lives[peer].disk = log.disks[peer]
            lives[peer].incarnation += 1
            out &= ~(<uint32_t>1 << peer)
        elif paxos_is_new(log, peer):
            lives[peer].disk = log.disks[peer]
    members_seal(log, lives, out, False, value)


cdef void paxos_reconfigure(Log *log, const char *value, size_t size) noexcept nogil:
    # A chosen value names the members.
    cdef MemberRecord m
    cdef size_t at = VALUE_BYTES
    expect(members_are_sound(value, size), b"a value names members that no replica would name")
    log.out = log.beyond = 0
    while at < size:
        memcpy(&m, value + at, MEMBER_BYTES)
        if m.replica <= log.replicas:
            log.out |= <uint32_t>m.out << m.replica
            log.lives[m.replica].disk = m.disk_id
            log.lives[m.replica].incarnation = m.incarnation
            buf_clear(&log.texts[m.replica])
            buf_add(&log.texts[m.replica], value + at + MEMBER_BYTES, m.text)
        elif not m.out:
            log.beyond += 1
        at += MEMBER_BYTES + m.text
    log.moved = paxos_moved(log)
    paxos_regroup(log)


cdef void paxos_regroup(Log *log) noexcept nogil:
    # Let the machines know which replicas count.
    cdef Message m = paxos_event(log, M_RECONFIGURED)
    expect(log.first <= 1, b"a replica begins with a life that no value named")
    log.life = log.disk.incarnation = paxos_life(log)
    log.named_in = disk_frontier(&log.disk)
    m.members = machines_all(&log.machines) & ~log.out
    paxos_step(log, &m, NULL)
    paxos_raise(log, M_INCLUDED if log.life else M_EXCLUDED)
