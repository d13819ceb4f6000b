# A round for a member of an embedded log. It has no clients, and needs the GIL only when there is something for the
# program or from it. So a follower stores and acknowledges an entry without Python.

cdef int edge_member_round(Edge self, int count, bint *again) noexcept nogil:
    cdef uint64_t now, wakeup, standing
    cdef int error = edge_dispatch(self, count)
    if error:
        return error
    again[0] = edge_read_peers(self)
    now = self.turned_us = edge_boot_us()
    member_turn(self.member, now, edge_wall_ms())
    standing = member_standing(self.member)
    if self.is_touched or self.watches_turns or standing != self.standing or member_has_news(self.member):
        self.is_touched, self.standing = False, standing
        with gil:
            edge_after_member_turn(self)
    edge_write(self)
    edge_send_peers(self)
    wakeup = member_wakeup(self.member)
    again[0] |= wakeup <= now
    edge_wake_at(self, wakeup, now)
    self.yields = True   # the program's threads reach this one through the event loop
    return 0


cdef void edge_after_member_turn(Edge self) noexcept:
    cdef uint64_t instance = 0
    if log_divergence(self.log, &instance):
        return
    try:
        self.watches_turns = self.hooks.after_member_turn(edge_wall_ms())
    except BaseException as error:   # also the program's SystemExit, which can't pass the frames without the GIL
        self._report(error)
