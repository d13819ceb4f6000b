# The level of the cell (spec/levels.py), which members entries state, and what it asks of the disk and the peers.
#
# Invariants:
#  1. `current` <= `needed` <= `supported`, and none of them falls while a process runs.
#  2. No write group leaves while `needed` is above the level that the directory has recorded.
#  3. No frame is taken from a program that does not support `needed`.
#  4. No master serves while `current` is below `lowest`.

cdef struct Levels:
    uint32_t current    # in force after the last entry applied
    uint32_t needed     # the highest that the log has had; a master raises the cell to it
    uint32_t supported  # the highest of this program
    uint32_t lowest     # at which it serves
    int serving_state   # REIGN_SERVING, or no state below that level: `log_serving` is hot, and compares once
    uint32_t stored     # recorded in the directory; 0: the driver records none
    bint is_new_cell    # only epochs and no-ops were applied


cdef void levels_init(Log *log) noexcept nogil:
    expect(log.settings.level_stored <= log.settings.level_max, b"a program must support the level of its directory")
    log.levels.current = 1
    log.levels.stored = log.settings.level_stored
    log.levels.needed = log.levels.stored if log.levels.stored else 1
    log.levels.supported = log.peers[log.me].level_max = log.settings.level_max
    log.levels.lowest = <uint32_t>u64_min(LEVEL_MIN, log.levels.supported)
    log.levels.serving_state = REIGN_SERVING if log.levels.lowest == 1 else -1
    log.levels.is_new_cell = True


cdef void levels_need(Log *log, uint32_t level) noexcept nogil:
    # Note that the log has this level, or is about to.
    if level > log.levels.needed:
        expect(level <= LEVEL_MAX, b"an entry of an unknown level must be refused on arrival")
        log.levels.needed = level
        if not (log.disk.writing or log.disk.is_held):
            log.disk.writing_since = log.now  # a stall counts from here
        log.disk.is_held = log.levels.stored > 0


cdef void levels_apply(Log *log, const char *value) noexcept nogil:
    # Apply the level of a members entry.
    log.levels.current = <uint32_t>u64_max(log.levels.current, value_level(value))
    log.levels.serving_state = REIGN_SERVING if log.levels.current >= log.levels.lowest else -1
    log.levels.is_new_cell = False
    levels_need(log, log.levels.current)
    debug_expect(log.levels.current <= log.levels.needed, b"the level in force must be needed")


cdef void levels_begin_mastership(Log *log) noexcept nogil:
    # Raise an old cell to the lowest level that serves. A new one has nothing to roll back, so it gets the highest one,
    # unless an older program was met.
    cdef uint32_t id
    cdef bint is_newest = log.levels.is_new_cell
    for id in range(1, log.replicas + 1):
        is_newest &= not 0 < log.peers[id].level_max < log.levels.supported
    levels_need(log, log.levels.supported if is_newest else log.levels.lowest)


cdef inline bint levels_is_too_old(Log *log, uint32_t id) noexcept nogil:
    # Whether the program of that peer is known not to support this log.
    return 0 < log.peers[id].level_max < log.levels.needed


cdef inline uint32_t log_level(const Log *log) noexcept nogil:
    # Return the level in force after the last entry applied.
    return log.levels.current


cdef inline uint32_t log_level_served(const Log *log) noexcept nogil:
    # Return a level that any serving master has, however far this replica lags.
    return max(log.levels.current, log.levels.lowest)


cdef inline uint32_t log_level_needed(const Log *log) noexcept nogil:
    # Return the highest level that the log has had, or is about to get.
    return log.levels.needed


cdef inline uint32_t log_level_supported(const Log *log) noexcept nogil:
    return log.levels.supported


cdef uint32_t log_peer_level(const Log *log, uint32_t id) noexcept nogil:
    # Return the highest level that the program of a connected replica supports, or 0.
    if id == log.me or log.peers[id].links[0].up or log.peers[id].links[1].up:
        return log.peers[id].level_max if log.peers[id].level_max else 1
    return 0


cdef inline void log_meet_level(Log *log, uint32_t id, uint32_t level_max) noexcept nogil:
    log.peers[id].level_max = level_max


cdef uint32_t log_raise_level(Log *log) noexcept nogil:
    # Begin the rise to the highest level of this program, unless members stand in its way: return these, as bits.
    cdef uint32_t id, against = 0
    for id in range(1, log.replicas + 1):
        if log.members.records[id].standing == VOTER and log_peer_level(log, id) < log.levels.supported:
            against |= 1 << id
    if not against:
        levels_need(log, log.levels.supported)
    return against


cdef inline uint32_t log_level_wanted(const Log *log) noexcept nogil:
    # Return the level that the driver must record, or 0.
    return log.levels.needed if log.disk.is_held else 0


cdef void log_level_stored(Log *log, uint32_t level) noexcept nogil:
    expect(level <= log.levels.needed, b"only a level that the replica asked for is recorded")
    log.levels.stored = <uint32_t>u64_max(log.levels.stored, level)
    log.disk.is_held = log.disk.is_held and log.levels.stored < log.levels.needed
