# The driver's notes in a transaction; `interfaces.ReplicaDriver.answer` documents them.

cdef bytes deferred_note(const char *part):
    # Return the note, or None for any other part.
    cdef Item item
    if db_op_code(part) != OP_LITERAL:
        return None
    db_item(part + OP_BYTES, &item)
    return item.value[:item.value_size] if item.value_size and item.value[0] == 0 else None


cdef list deferred_notes(const Client *c):
    cdef const Buf *op = &c.queue.op
    cdef size_t at = OP_BYTES + ITEM_BYTES
    notes = []
    while at < buf_size(op):
        if (note := deferred_note(op.data + at)) is not None:
            notes.append(note)
        at += db_op_size(op.data + at)
    return notes


cdef int deferred_answer(ReplicaState *replica, Client *c, list replies, bytes late) except -1:
    cdef Buf old = c.queue.op
    cdef size_t at = OP_BYTES + ITEM_BYTES
    cdef bytes reply
    if c.connection != CONNECTION_CALLING:
        return 0
    expect(0 < len(replies) == len(deferred_notes(c)), b"each note needs one reply")
    memset(&c.queue.op, 0, sizeof(Buf))
    buf_add(&c.queue.op, old.data, at)
    left = iter(replies)
    while at < buf_size(&old):
        if deferred_note(old.data + at) is None:
            buf_add(&c.queue.op, old.data + at, db_op_size(old.data + at))
        else:
            reply = next(left)
            replica.call_work += len(reply)
            db_op_add(&c.queue.op, OP_LITERAL, 0, 0, b"", 0, reply, <uint32_t>len(reply))
        at += db_op_size(old.data + at)
    buf_free(&old)
    buf_add(&c.queue.late, <const char *>late, len(late))
    replica_resume_exec(replica, c)
    return 0
