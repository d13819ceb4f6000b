# A replica is stranded when it has not kept up with a master for `wait_master_us`.
#
# Requests then still get an answer, from the master or as an error. But clients that wait for a change would wait in
# silence, while the other replicas go on. So they are sent away, and those that come later in the same interval.

cdef struct Stranding:
    bint is_stranded   # now
    uint64_t close_at  # when to send the clients away, unless the replica catches up before; 0: it has


cdef inline void stranding_turn(ReplicaState *replica) noexcept nogil:
    cdef Stranding *s = &replica.stranding
    debug_expect(s.close_at or not s.is_stranded, b"a stranded replica must go on sending clients away")
    if log_is_caught_up(&replica.log):
        s.is_stranded, s.close_at = False, 0
    elif not s.close_at:
        s.close_at = replica.now + replica.settings.wait_master_us
    elif replica.now > s.close_at:
        s.is_stranded, s.close_at = True, replica.now + replica.settings.wait_master_us
        blocking_close_all(replica)
        pushes_lose(&replica.pushes, LOST_BEHIND)
