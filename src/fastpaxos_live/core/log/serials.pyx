# What promises say about published messages, which are in no log entry (docs/internals/pushes.md).
#
# A replica keeps its SerialRecord in memory only. So it has none from its start until a master sends it a new one.

cdef struct Serials:
    uint64_t promised  # at the last look
    uint64_t group     # the write group whose durability covers that promise


cdef inline bint serial_is_above(const SerialRecord *one, const SerialRecord *other) noexcept nogil:
    if one.epoch != other.epoch:
        return one.epoch > other.epoch
    return one.awaited > other.awaited if one.awaited != other.awaited else one.applied > other.applied


cdef inline bint serial_is_known(const SerialRecord *record) noexcept nogil:
    return record.epoch | record.awaited | record.applied != 0


cdef void log_note_serial(Log *log, uint64_t number, SerialRecord record) noexcept nogil:
    # Note a PUBLISHED that a master has sent at that number. An earlier master can't tell what was forgotten.
    cdef SerialRecord *own = &log.peers[log.me].serial
    if (serial_is_known(own) or number >= log.machines.acceptor.promised) and serial_is_above(&record, own):
        own[0] = record


cdef inline void serials_look(Log *log) noexcept nogil:
    # Note a new promise. Each tick does, so that no later write counts as a part of it.
    if log.serials.promised != log.machines.acceptor.promised:
        log.serials.promised, log.serials.group = log.machines.acceptor.promised, disk_frontier(&log.disk)


cdef uint64_t log_durable_promise(Log *log) noexcept nogil:
    # Return the highest number promised, or 0 if a restart could lose it.
    cdef Serials *s = &log.serials
    serials_look(log)
    return s.promised if s.group <= log.disk.durable_group else 0


cdef SerialRecord log_last_serial(Log *log) noexcept nogil:
    # Return an epoch and a serial number after which no message was confirmed; zeroes if that is unknown.
    cdef SerialRecord last = SerialRecord(0, 0, 0)
    cdef uint32_t id, count = 0, voters = 0
    debug_expect(log.machines.reign.state == REIGN_OPENING, b"only a new master has promises to look at")
    for id in range(1, log.replicas + 1):
        voters += log_is_voter(log, id)
        if log.peers[id].clock_known:
            # An older record may lack what other voters have confirmed.
            count += log.peers[id].serial.applied >= u64_max(log.members.instance, 1)
            if serial_is_above(&log.peers[id].serial, &last):
                last = log.peers[id].serial
    return last if count + log.members.quorum > voters else SerialRecord(0, 0, 0)
