# The members (PML 5.1, 5.4): which replicas vote, and with which disk.
#
# A members entry in the log names the disk of each replica; from then on, votes from any other disk are ignored. A
# replica that lost its disk, or a part of it, gets a new disk id and catches up without voting. The others then choose
# a members entry that names its new disk. An operator changes the voters by a managed entry; after it the configuration
# no longer counts.

cdef enum:
    REPLACE_LEASES = 4  # a voter's disk may be replaced when it was not heard for this long

cdef struct MemberInfo:   # what a members entry says of one replica
    uint32_t standing     # VOTER, RETURNING, LEARNER or REMOVED
    uint32_t incarnation  # from 1; it rises whenever the replica begins to vote anew
    uint64_t disk_id      # with which it votes; 0: any
    Buf text              # its name and addresses; empty: unknown

cdef struct PeerState:    # see `interfaces.PeerState`
    bint connected        # on both channels
    uint64_t disk_id      # that it stated in the handshake
    uint64_t answered_us  # when it last answered
    uint64_t voted_us     # when it last did so as a voter
    uint64_t commit       # its commit index
    uint64_t behind       # instances by which it lags

cdef struct Members:                      # according to the last members entry applied
    MemberInfo records[REPLICAS_MAX + 1]  # by replica; REMOVED where the entry has none
    uint32_t count                        # of the records in the entry
    uint32_t voters                       # as bits
    uint32_t quorum                       # a majority of them
    uint32_t witnesses                    # the peers that have said so in a handshake, as bits
    bint managed                          # the log alone decides the members
    uint64_t instance                     # of the entry
    uint64_t founding                     # that it states, or 0
    MemberInfo wanted[REPLICAS_MAX + 1]   # the records of the change that this master makes or takes over
    uint32_t wanted_count                 # the records in the entry of that change
    uint32_t unconfigured                 # members that the entry names, and the configuration lacks
    bint has_unnamed                      # the entry names no disk for some replica
    bint has_moved                        # it has another text than the configuration
    uint32_t incarnation                  # in which this replica votes; 0: it is non-voting
    uint32_t first_incarnation            # in which it votes until an entry names its disk
    uint64_t group                        # the write group whose durability covers the entry


cdef inline bint member_is_voter(const MemberInfo *member) noexcept nogil:
    # Whether it votes, or will again once it has caught up.
    return member.standing == VOTER or member.standing == RETURNING


cdef inline bint member_becomes(const MemberInfo *old, const MemberInfo *new, uint32_t standing) noexcept nogil:
    return new.standing == standing and old.standing != standing


cdef inline Head log_head(Log *log, uint8_t type, uint64_t number) noexcept nogil:
    cdef Head h
    memset(&h, 0, sizeof(h))
    h.type = type
    h.sender = <uint8_t>log.me
    h.incarnation = <uint16_t>log.members.incarnation
    h.number = number
    return h


cdef void members_init(Log *log) noexcept nogil:
    cdef uint32_t id
    expect(1 <= log.settings.replicas <= REPLICAS_MAX, b"the founders must fit into the records")
    log.members.count = log.settings.replicas
    log.members.incarnation = log.members.first_incarnation = log.settings.incarnation
    records_clear(log.members.records, 0)
    for id in range(1, log.members.count + 1):
        log.members.records[id].standing = VOTER
    log_widen(log, <uint32_t>u64_max(log.me, log.members.count))
    members_summarize(log)


cdef void records_clear(MemberInfo *records, uint32_t first) noexcept nogil:
    # Mark the ids from `first` on as never used.
    cdef uint32_t id
    for id in range(first, REPLICAS_MAX + 1):
        records[id].standing, records[id].incarnation, records[id].disk_id = REMOVED, 1, 0
        buf_clear(&records[id].text)


cdef uint32_t records_read(MemberInfo *records, const char *value, size_t size) noexcept nogil:
    # Copy the records of a sound members entry, by replica; return their number.
    cdef MemberRecord m
    cdef MemberInfo *member
    cdef size_t at = VALUE_BYTES
    m.replica = 0
    while at < records_end(value, size):
        memcpy(&m, value + at, MEMBER_BYTES)
        member = &records[m.replica]
        member.standing, member.incarnation, member.disk_id = m.out, m.incarnation, m.disk_id
        buf_clear(&member.text)
        buf_add(&member.text, value + at + MEMBER_BYTES, m.text)
        at += MEMBER_BYTES + m.text
    return m.replica


cdef uint32_t members_voters_of(const char *value, size_t size) noexcept nogil:
    # Return the voters of a sound members entry, as bits.
    cdef MemberRecord m
    cdef size_t at = VALUE_BYTES
    cdef uint32_t voters = 0
    while at < records_end(value, size):
        memcpy(&m, value + at, MEMBER_BYTES)
        voters |= <uint32_t>(m.out == VOTER) << m.replica
        at += MEMBER_BYTES + m.text
    return voters


cdef void log_widen(Log *log, uint32_t id) noexcept nogil:
    # Make loops over the replicas include this id. So a small cell does not pay for the room that a large one needs.
    expect(id <= REPLICAS_MAX, b"there is no room for a higher id")
    if id > log.replicas:
        log.replicas = log.machines.replicas = id


cdef inline bint members_is_reached(Log *log, uint32_t id, uint32_t channel) noexcept nogil:
    # Whether frames for any or all peers may go to this replica; the log here may be too old to name it.
    return id != log.me and (log.peers[id].links[channel].up or log.members.records[id].standing != REMOVED)


cdef inline bint log_is_voter(Log *log, uint32_t id) noexcept nogil:
    # Whether majorities count this replica.
    return log.members.voters >> id & 1


cdef bint members_is_voter(Log *log, uint32_t id, uint32_t incarnation) noexcept nogil:
    # Whether this incarnation of a peer votes.
    cdef MemberInfo *member = &log.members.records[id]
    cdef bint is_named = member.incarnation == incarnation and member.disk_id in (0, log.peers[id].disk_id)
    return is_named and member.standing == VOTER


cdef bint log_is_taken(Log *log, uint32_t id, uint64_t disk_id) noexcept nogil:
    # Whether that replica is connected with its voting disk, and this is another one.
    cdef uint64_t named = log.members.records[id].disk_id
    return named and named == log.peers[id].disk_id and named != disk_id and log.peers[id].links[0].up


cdef void log_meet(Log *log, uint32_t id, uint64_t disk_id, bint begun) noexcept nogil:
    # Note a peer's handshake; `begun`: its log is not empty. If this log is empty and the peer's is not, this replica
    # is late or has lost its disk. It then stops voting until an entry names its disk.
    cdef Peer *peer = &log.peers[id]
    cdef bint is_empty = not log.entries.highest and not log.machines.acceptor.promised
    cdef bint is_unnamed = log.members.first_incarnation and not log.members.records[log.me].disk_id
    expect(id != log.me, b"a handshake must be with another replica")
    peer.disk_id = disk_id
    peer.stored = peer.learned = peer.first_asked = peer.responded_at = peer.voted_at = 0
    peer.responded = peer.responded_as_voter = False
    if begun and disk_id and is_empty and is_unnamed and log.settings.disk_id:
        log.members.first_incarnation = 0
        paxos_reconfigure(log)


cdef bint members_note_reply(Log *log, uint32_t id, const Head *h) noexcept nogil:
    # Note what a reply, or a request to rejoin, says about its sender. Return False if it must be ignored.
    cdef Peer *peer = &log.peers[id]
    debug_expect(id != log.me, b"a replica sends itself no frames")
    if h.type == ENLISTED and log.members.records[id].standing != VOTER:   # only the disk that is going to vote counts
        return peer.disk_id and peer.disk_id == log.members.wanted[id].disk_id
    if h.type != REJOIN:
        if not members_is_voter(log, id, h.incarnation):
            return False
        peer.voter_heard_at = peer.voted_at = log.now
    peer.responded_at = log.now
    peer.responded = True
    peer.responded_as_voter = h.type != REJOIN
    return True


cdef bint members_is_present(Log *log, uint32_t id) noexcept nogil:
    # Whether the replica is connected, and its disk known.
    return log.peers[id].disk_id and (id == log.me or log.peers[id].links[0].up)


cdef uint32_t members_voteless(Log *log) noexcept nogil:
    # Return the replicas that are connected, but not with a disk that votes, as bits.
    cdef uint32_t id, found = 0
    cdef uint64_t named
    cdef Peer *peer
    for id in range(1, log.replicas + 1):
        peer, named = &log.peers[id], log.members.records[id].disk_id
        if members_is_present(log, id):
            found |= <uint32_t>(named != peer.disk_id if named else log.now < peer.voteless_until) << id
    return found


cdef bint members_is_unnamed_voter(Log *log, uint32_t id) noexcept nogil:
    cdef MemberInfo *member = &log.members.records[id]
    cdef bint is_unnamed = not member.disk_id and member.standing == VOTER
    return is_unnamed and log.peers[id].responded_as_voter and members_is_present(log, id)


cdef inline Buf *members_next_text(Log *log, uint32_t id) noexcept nogil:
    # Return the name and the addresses of a replica for the next members entry.
    cdef Buf *text = &log.peers[id].text
    return text if buf_size(text) and not log.members.managed else &log.members.records[id].text


cdef void log_want_text(Log *log, uint32_t id, const char *text, size_t size) noexcept nogil:
    # Set the name and the addresses of a replica, from the configuration.
    expect(id <= log.replicas and size <= MEMBER_TEXT_BYTES_MAX, b"a member's text must fit into a members entry")
    buf_clear(&log.peers[id].text)
    buf_add(&log.peers[id].text, text, size)
    members_summarize(log)


cdef void members_summarize(Log *log) noexcept nogil:
    # Compute the fields of Members that follow from its records.
    cdef Members *members = &log.members
    cdef uint32_t id
    cdef const Buf *text
    cdef const Buf *named
    members.has_unnamed = members.has_moved = False
    members.voters = 0
    for id in range(1, log.replicas + 1):
        text, named = members_next_text(log, id), &members.records[id].text
        members.voters |= <uint32_t>(members.records[id].standing == VOTER) << id
        members.has_unnamed |= member_is_voter(&members.records[id]) and not members.records[id].disk_id
        members.has_moved |= buf_size(text) != buf_size(named) or (
            buf_size(text) > 0 and memcmp(text.data + text.start, named.data + named.start, buf_size(text)) != 0)
    members.quorum = replicas_count(members.voters) // 2 + 1
    debug_expect(members.quorum <= log.replicas, b"a quorum can't exceed the replicas")


cdef bint members_need_entry(Log *log) noexcept nogil:
    # Whether a members entry would raise the level, or name new disks or addresses with all replicas there for it.
    cdef uint32_t id
    cdef bint differs = log.members.has_moved
    if log.levels.current < log.levels.needed:
        return True
    if not (differs or log.members.has_unnamed):
        return False
    for id in range(1, log.replicas + 1):
        if member_is_voter(&log.members.records[id]) and not (members_is_present(log, id) and log.peers[id].responded):
            return False
        differs = differs or members_is_unnamed_voter(log, id)
    return differs


cdef bint members_may_join(Log *log, uint32_t id) noexcept nogil:
    # Whether a members entry may name the disk that this peer has now. Two processes may claim to be the same replica.
    # The one that votes stays for as long as it is heard.
    # Few instances may be many bytes, so the peer must also have all that was committed when it first asked.
    cdef bint is_gone = log.now >= log.peers[id].voter_heard_at + REPLACE_LEASES * log.settings.lease_us
    cdef MemberInfo *member = &log.members.records[id]
    cdef bint is_new = log.peers[id].disk_id != member.disk_id
    cdef bint has_caught_up = log.peers[id].learned >= log.peers[id].first_asked
    return member_is_voter(member) and members_is_present(log, id) and is_new and is_gone and has_caught_up


cdef void members_note_change(Log *log, const char *value, size_t size) noexcept nogil:
    # Note the records of the entry that is to be proposed.
    log.members.wanted_count = records_read(log.members.wanted, value, size)
    records_clear(log.members.wanted, log.members.wanted_count + 1)


cdef uint32_t members_want(Log *log, const char *value, size_t size) noexcept nogil:
    # Note the records of a requested change, with the disks of its voters; return 0, or why it is refused.
    cdef Members *members = &log.members
    cdef MemberInfo *new
    cdef MemberInfo *old
    cdef uint32_t id
    members_note_change(log, value, size)
    if members.wanted_count < members.count:
        return CHANGE_STALE
    for id in range(1, members.wanted_count + 1):
        new, old = &members.wanted[id], &members.records[id]
        if (new.incarnation != old.incarnation and id <= members.count) or member_becomes(old, new, RETURNING):
            return CHANGE_STALE
    if members.wanted[log.me].standing != VOTER:
        return CHANGE_OWN
    for id in range(1, members.wanted_count + 1):
        new, old = &members.wanted[id], &members.records[id]
        if member_becomes(old, new, VOTER):
            if old.standing == REMOVED or not members_is_present(log, id):
                return CHANGE_ABSENT
            new.disk_id, new.incarnation = log.peers[id].disk_id, old.incarnation + 1
        elif member_is_voter(new):
            new.disk_id = log.peers[id].disk_id if members_is_unnamed_voter(log, id) else old.disk_id
    return 0


cdef uint32_t log_change_members(Log *log, const char *value, size_t size) noexcept nogil:
    # See `interfaces.LogInterface.change_members`.
    cdef Message m = paxos_event(log, M_REQUEST)
    cdef uint32_t refusal
    expect(records_are_sound(value, size, REMOVED), b"a requested entry must be validated")
    if not log_serving(log):
        return CHANGE_NOT_MASTER
    if not members_are_stable(log) or not log_may_propose(log):
        return CHANGE_BUSY
    refusal = members_want(log, value, size)
    if not refusal:
        m.members = members_voters_of(value, size)
        paxos_step(log, &m, NULL)
    return refusal


cdef inline bint members_are_stable(Log *log) noexcept nogil:
    return log.machines.membership.state == MEMBERSHIP_STABLE


cdef bint log_is_changing(Log *log) noexcept nogil:
    return not members_are_stable(log) or (log_serving(log) and not log_votes_durably(log))


cdef inline uint64_t log_members_instance(Log *log) noexcept nogil:
    return log.members.instance


cdef PeerState log_peer_state(Log *log, uint32_t id) noexcept nogil:
    cdef Peer *peer = &log.peers[id]
    cdef uint64_t chosen = log_chosen(log), commit = u64_max(peer.stored, peer.learned)
    cdef uint64_t behind = chosen - u64_min(chosen, commit) if 0 < id <= log.replicas else 0
    if id == log.me:
        return PeerState(True, peer.disk_id, log.now, log.now if log.members.incarnation else 0, chosen, 0)
    if peer.responded and not peer.responded_as_voter:
        behind = peer.unlearned
    return PeerState(
        peer.links[0].up and peer.links[1].up, peer.disk_id, peer.responded_at, peer.voted_at, commit, behind)


cdef uint64_t members_next_founding(Log *log) noexcept nogil:
    # The first members entry of a cell has the founding that its master drew. Later ones keep what they find.
    cdef uint32_t id
    cdef bint is_first = log.levels.current == 1
    for id in range(1, log.members.count + 1):
        is_first = is_first and not log.members.records[id].disk_id
    return log.settings.founding if is_first else log.members.founding


cdef void members_seal(
    Log *log, const MemberInfo *records, uint32_t count, uint32_t level, bint managed, Buf *value
) noexcept nogil:
    # Make a members entry from these records, by replica.
    cdef uint32_t id
    cdef ValueHead v
    cdef MemberRecord m
    cdef uint64_t founding = members_next_founding(log)
    memset(&v, 0, sizeof(v))
    v.kind = MEMBERS
    v.count = (level if level > 1 else 0) | (MEMBERS_MANAGED if managed else 0)
    buf_clear(value)
    buf_reserve(value, VALUE_BYTES)
    value.end += VALUE_BYTES
    for id in range(1, count + 1):
        m.replica = <uint8_t>id
        m.out = <uint8_t>records[id].standing
        m.incarnation = <uint16_t>records[id].incarnation
        m.text = <uint32_t>buf_size(&records[id].text)
        m.disk_id = records[id].disk_id
        buf_add(value, &m, MEMBER_BYTES)
        buf_add(value, records[id].text.data + records[id].text.start, m.text)
    if level >= LEVEL_FOUNDING:
        buf_add(value, &founding, FOUNDING_BYTES)
    value_seal(value, log.seed, &v)


cdef inline void log_members(Log *log, Buf *value) noexcept nogil:
    # Make a members entry for the current members.
    members_seal(log, log.members.records, log.members.count, log.levels.current, log.members.managed, value)


cdef void members_next_value(Log *log, uint32_t joins, Buf *value) noexcept nogil:
    # Make the next members entry: the requested one, or else one with the disks named before, that of the replica that
    # joins, and unnamed ones.
    cdef uint32_t id
    cdef MemberInfo records[REPLICAS_MAX + 1]   # their texts are borrowed
    if log.machines.membership.next:
        members_seal(log, log.members.wanted, log.members.wanted_count, log.levels.needed, True, value)
        return
    for id in range(1, log.members.count + 1):
        records[id] = log.members.records[id]
        records[id].text = members_next_text(log, id)[0]
        if id == joins and joins != log.me:
            records[id].disk_id = log.peers[id].disk_id
            records[id].incarnation += 1
            records[id].standing = VOTER
        elif members_is_unnamed_voter(log, id):
            records[id].disk_id = log.peers[id].disk_id
    members_seal(log, records, log.members.count, log.levels.needed, log.members.managed, value)


cdef void members_apply(Log *log, const char *value, size_t size) noexcept nogil:
    # Apply a members entry: the last entry applied, or the one that holds there.
    cdef Members *members = &log.members
    cdef uint32_t id, named
    expect(members_are_sound(value, size), b"a members entry must be validated before it is applied")
    levels_apply(log, value)
    named = records_read(members.records, value, size)
    members.instance, members.managed = log.entries.applied, members_managed(value)
    members.founding = xx_u64(value + size - FOUNDING_BYTES) if value_level(value) >= LEVEL_FOUNDING else 0
    members.count = named if members.managed else log.settings.replicas
    members.unconfigured = replicas_count(members_voters_of(value, size) >> members.count + 1)
    for id in range(named + 1, members.count + 1):   # only the configuration has these
        members.records[id].standing = VOTER
    records_clear(members.records, members.count + 1)
    log_widen(log, members.count)
    members_summarize(log)
    # Write the commit index at once, unless this is the replay. A restart without it would need the old voters.
    if members.managed and log.machines.acceptor.silent_until:
        disk_append_promise(log, log_promised(log))
    paxos_reconfigure(log)


cdef uint32_t members_own_incarnation(Log *log) noexcept nogil:
    # Return the incarnation in which this replica may vote, or 0.
    cdef MemberInfo *member = &log.members.records[log.me]
    if member.standing != VOTER:
        return 0
    if not member.disk_id:
        return log.members.first_incarnation
    return member.incarnation if member.disk_id == log.settings.disk_id else 0


cdef inline bint log_is_witness(Log *log) noexcept nogil:
    return log.settings.witness


cdef inline void log_meet_witness(Log *log, uint32_t id, bint is_witness) noexcept nogil:
    log.members.witnesses = log.members.witnesses & ~(<uint32_t>1 << id) | <uint32_t>is_witness << id


cdef inline uint32_t members_full_voters(Log *log) noexcept nogil:
    # Return the voters that are not known to be witnesses, as bits.
    return log.members.voters & ~log.members.witnesses


cdef inline uint32_t log_full_voters(Log *log) noexcept nogil:
    return replicas_count(members_full_voters(log))
