# A replicated log without a database, for users of the library (PML figure 2): every member gets the same values in the
# same order. It knows no keys and no clients.

cdef struct Member:
    LogSettings settings  # as given
    Log log               # the log that this is a member of
    uint64_t now          # us since boot
    uint64_t opened       # the number at which its last mastership began
    uint32_t window       # maximum of values in flight
    Buf chosen            # chosen values, each a Part with its instance
    Buf heard             # messages from peers, each a Part with the sender


# Callbacks of the log.
cdef void member_deliver(void *self, uint64_t instance, const char *value, size_t size) noexcept nogil:
    part_add(&(<Member *>self).chosen, instance, value, size)


cdef bint member_is_sound(void *self, const char *value, size_t size) noexcept nogil:
    cdef ValueHead v
    memcpy(&v, value, VALUE_BYTES)
    return members_are_sound(value, size) if v.kind == MEMBERS else v.kind <= NOOP


cdef bint member_on_frame(void *self, uint32_t peer, const Head *h, const char *payload, size_t size) noexcept nogil:
    cdef Member *m = <Member *>self
    if h.type != STREAM_DATA or buf_size(&m.heard) > HEARD_BYTES_MAX:
        return False
    part_add(&m.heard, peer, payload, size)
    return True


cdef void member_on_role(void *self) noexcept nogil:
    pass


cdef void member_on_opening(void *self, const uint64_t *walls, uint32_t count, uint32_t quorum) noexcept nogil:
    pass


cdef void member_seal(Member *m, uint32_t kind, uint64_t of, const char *data, size_t size, Buf *value) noexcept nogil:
    cdef ValueHead v
    memset(&v, 0, sizeof(v))
    v.kind, v.epoch = kind, of
    batch_reserve_header(value)
    buf_add(value, data, size)
    value_seal(value, m.settings.cell_id, &v)


cdef void member_gap_value(void *self, const Buf *before, Buf *value) noexcept nogil:
    member_seal(<Member *>self, NOOP, 0, NULL, 0, value)


cdef void member_epoch_value(void *self, uint64_t number, Buf *value) noexcept nogil:
    (<Member *>self).opened = number
    member_seal(<Member *>self, EPOCH, 0, <const char *>&number, sizeof(number), value)


cdef uint32_t member_show_state(void *self) noexcept nogil:
    return 0   # only the program knows it


cdef bint member_hear_state(void *self, uint32_t master, uint32_t hash) noexcept nogil:
    return False


cdef void member_confirm_state(void *self, uint64_t shown_at) noexcept nogil:
    pass


cdef bint member_may(Member *m, size_t size) noexcept nogil:
    # Whether the log takes a value of this size now.
    cdef uint64_t flying
    cdef uint32_t count
    if not log_may_propose(&m.log) or log_is_paused(&m.log) or log_full(&m.log, size):
        return False
    count = log_in_flight(&m.log, &flying)
    return count < m.window and (not count or flying + size <= FLIGHT_BYTES_MAX)


cdef void member_turn(Member *m, uint64_t boot_us, uint64_t wall_ms) noexcept nogil:
    cdef Buf value
    member_clock(m, boot_us, wall_ms)
    log_tick(&m.log, False)
    if log_wants_value(&m.log) and member_may(m, VALUE_BYTES):
        memset(&value, 0, sizeof(value))
        member_seal(m, NOOP, m.opened, NULL, 0, &value)   # any other no-op ends the epoch
        log_propose(&m.log, &value)
        buf_free(&value)
    if log_awaits_quiet(&m.log):   # what a member has sent to the old master, it sends again
        log_note_quiet(&m.log, True)
    log_ask_majority(&m.log)


cdef void member_clock(Member *m, uint64_t boot_us, uint64_t wall_ms) noexcept nogil:
    m.now = u64_max(m.now, boot_us)
    log_clock(&m.log, m.now, wall_ms)


cdef Log *member_log(Member *m) noexcept nogil:
    return &m.log


cdef uint64_t member_wakeup(Member *m) noexcept nogil:
    return u64_max(m.now, log_wakeup(&m.log))


cdef bint member_has_news(Member *m) noexcept nogil:
    return buf_size(&m.chosen) > 0 or buf_size(&m.heard) > 0


cdef uint64_t member_standing(Member *m) noexcept nogil:
    return log_standing(&m.log)


cdef class LogMember(LogInterface):
    """The compiled implementation of `interfaces.LogMember`."""
    cdef Member member

    def __cinit__(self, config: dict):
        cdef Host host
        self.log = &self.member.log
        settings_from_config(&self.member.settings, config)
        self.member.window = config["window"]
        host.self = &self.member
        host.deliver = member_deliver
        host.is_sound = member_is_sound
        host.on_frame = member_on_frame
        host.on_role = member_on_role
        host.on_opening = member_on_opening
        host.gap_value = member_gap_value
        host.epoch_value = member_epoch_value
        host.show_state = member_show_state
        host.hear_state = member_hear_state
        host.confirm_state = member_confirm_state
        log_init(&self.member.log, &self.member.settings, &host)
        texts_from_config(self.log, config)

    def __dealloc__(self):
        log_free(&self.member.log)
        buf_free(&self.member.chosen)
        buf_free(&self.member.heard)

    def start(self, uint64_t boot_us, uint64_t wall_ms):
        member_clock(&self.member, boot_us, wall_ms)
        log_start(&self.member.log)

    def clock(self, uint64_t boot_us, uint64_t wall_ms):
        member_clock(&self.member, boot_us, wall_ms)

    def turn(self, uint64_t boot_us, uint64_t wall_ms):
        with nogil:
            member_turn(&self.member, boot_us, wall_ms)

    def wakeup(self) -> int:
        return member_wakeup(&self.member)

    def propose(self, bytes value) -> bool:
        cdef Buf b
        cdef bint is_intact = value_is_intact(self.member.settings.cell_id, value, len(value))
        is_intact = is_intact and member_is_sound(NULL, value, len(value))
        if HEADER_BYTES + len(value) > USUAL_FRAME_BYTES_MAX or not is_intact:
            raise ValueError("a value must have a header that fits it, and fit into a frame")
        if value_hash(value) == HASH_XXH3 and log_level(&self.member.log) < LEVEL_XXH3:
            raise ValueError("a value must have a checksum of the level in force")
        if not member_may(&self.member, len(value)):
            return False
        memset(&b, 0, sizeof(b))
        buf_add(&b, <const char *>value, len(value))
        log_propose(&self.member.log, &b)
        buf_free(&b)
        return True

    def drain_values(self) -> list:
        return parts_take(&self.member.chosen, interfaces.ChosenEntry)

    def send(self, uint32_t peer, bytes data) -> bool:
        cdef Head h = log_head(&self.member.log, STREAM_DATA, 0)
        self.check(peer, 1)
        if HEADER_BYTES + len(data) > USUAL_FRAME_BYTES_MAX:
            raise ValueError("a message must fit into a frame")
        return log_offer(&self.member.log, peer, 1, &h, <const char *>data, len(data))

    def drain_heard(self) -> list:
        return parts_take(&self.member.heard, interfaces.Message)

    def tell_commit(self):
        log_tick(self.log, True)

    def hold_entries(self, bint is_held):
        log_hold_entries(self.log, is_held)

    def confirm(self) -> int:
        cdef uint64_t round = log_next_round(self.log)
        log_want_round(self.log)
        log_ask_majority(self.log)
        return round

    def is_confirmed(self, uint64_t round) -> bool:
        return log_serving(self.log) and round <= log_confirmed_round(self.log)

    def master(self) -> int:
        return log_master(&self.member.log)

    def chosen(self) -> int:
        return log_chosen(&self.member.log)
