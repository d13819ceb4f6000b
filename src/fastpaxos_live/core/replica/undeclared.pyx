# Client-side caching of the keys that scripts read without declaring them (docs/internals/pushes.md).
#
# Only the master sees these keys. It tells the connection's replica before the reply, in the stream of the replies.
# They are the items of an EXISTS; one without items stands for all keys. The workspace collects them.


# At the master.
cdef inline bint client_is_tracked(const Client *c) noexcept nogil:
    # Here, or at its origin.
    return c.marks & MARK_TRACKED or c.stream.is_tracked


cdef void undeclared_tell(ReplicaState *replica, Client *c, const char *keys) noexcept nogil:
    # Pass on the keys of a request that has just run.
    if not c.peer:
        undeclared_track(replica, c, keys, log_applied(&replica.log))
    elif not undeclared_send(replica, c, keys):
        c.stream.owes_keys = True


cdef bint undeclared_settle(ReplicaState *replica, Client *c) noexcept nogil:
    # Make up for keys that found the channel full. Return whether replies may leave.
    cdef char keys[OP_BYTES]
    db_op_header(keys, OP_BYTES, 0, 0, OP_EXISTS, 0)
    c.stream.owes_keys = c.connection != CONNECTION_GONE and not undeclared_send(replica, c, keys)
    return not c.stream.owes_keys


cdef bint undeclared_send(ReplicaState *replica, Client *c, const char *keys) noexcept nogil:
    cdef Head h = log_head(&replica.log, STREAM_REPLIES, c.stream.answered)
    h.sent, h.flags, h.extra, h.commit = c.stream.sent_bytes, STREAM_UNDECLARED, c.stream.id, log_applied(&replica.log)
    if not forward_offer(replica, c.peer, &h, keys, db_op_size(keys)):
        return False
    c.stream.sent_bytes += db_op_size(keys)
    return True


# At the connection's replica.
cdef void undeclared_on_frame(
    ReplicaState *replica, const Client *c, const Head *h, const char *keys, size_t size
) noexcept nogil:
    if size and db_sound_size(keys, size, READS) == size and db_op_code(keys) == OP_EXISTS:
        undeclared_track(replica, c, keys, h.commit)
    else:
        undeclared_invalidate_all(replica, c)


cdef void undeclared_invalidate_all(ReplicaState *replica, const Client *c) noexcept nogil:
    # Let a connection drop its cache after the replies that it waits for.
    pushes_note_keys(replica, c, text_of(b"", 0), CACHING_OUTDATED)


cdef void undeclared_track(ReplicaState *replica, const Client *c, const char *keys, uint64_t instance) noexcept nogil:
    if not db_op_count(keys):
        undeclared_invalidate_all(replica, c)
    elif log_applied(&replica.log) > instance:   # the notices of later writes have passed
        pushes_note_keys(replica, c, text_of(keys, db_op_size(keys)), CACHING_OUTDATED)
    else:
        pushes_note_keys(replica, c, text_of(keys, db_op_size(keys)), CACHING_PERHAPS)
