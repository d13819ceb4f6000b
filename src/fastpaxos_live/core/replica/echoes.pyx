# Echoes: a follower's own replies keep their place among forwarded ones (docs/internals/protocol.md, "Replies").
#
# If +OK, +QUEUED or +PONG waited for the master's replies, each of them would end the batch of a pipeline. So the reply
# joins the stream as a request, and the master sends it back. It has the database of the next requests, too.

cdef const char *ECHO_NAME = b"FPL.ECHO"   # only other replicas may send it


cdef bint echo_send(
    ReplicaState *replica, Client *c, const char *reply, size_t size, uint32_t database
) noexcept nogil:
    # Add a reply to the client's stream. Return False if it has to wait for the earlier ones instead.
    cdef Forwarding *f = &c.stream
    cdef size_t before = buf_size(&f.outbox)
    cdef char word[ECHO_BYTES_MAX]
    if not echo_may_join(c) or reply[0] == c'-':   # an error is counted where it is written
        return False
    if local_is_time(replica, c.request.command, reply):   # it would be earlier than the requests ahead of it
        return False
    if size >= u64_min(ECHO_BYTES_MAX, c.parser.value_bytes_max) or not connection_echo(c):
        return False
    word[0] = <char>(c.queue.home if transaction_queues(c) else database)
    memcpy(word + 1, reply, size)
    reply_number(&f.outbox, c'*', 2)
    reply_bulk(&f.outbox, ECHO_NAME, strlen(ECHO_NAME))
    reply_bulk(&f.outbox, word, 1 + size)
    forward_count(c, buf_size(&f.outbox) - before)
    unanswered_add(c, KEPT_ECHO, buf_size(&f.outbox) - before, reply, size)
    c.followed += 1
    return True


cdef inline bint echo_may_join(const Client *c) noexcept nogil:
    # Only a marked stream keeps the reply, which is due even if the stream ends. As in follower_follow, echoes alone
    # don't keep a connection at the master.
    cdef const Forwarding *f = &c.stream
    if not f.master or not f.number or f.unanswered + f.unsent <= c.followed:
        return False
    return f.request_bytes <= FORWARD_BYTES_MAX


cdef bint echo_take(Client *c, const char *data) noexcept nogil:
    # At the master: make the reply of an echo. Return False for any other request.
    cdef const char *word
    if c.parser.argc != 2 or c.parser.args[0].size != strlen(ECHO_NAME) or c.parser.args[1].size < 2:
        return False
    word = resp_arg(&c.parser, data, 1)
    if memcmp(resp_arg(&c.parser, data, 0), ECHO_NAME, strlen(ECHO_NAME)) or <uint8_t>word[0] >= DATABASES_MAX:
        return False
    if not c.peer:
        return False
    debug_expect(not request_size(c), b"an echo must be all of its request")
    c.request.kind, c.request.command, c.database = RESP_REPLY, 0, <uint8_t>word[0]
    buf_add(&c.request.data, word + 1, c.parser.args[1].size - 1)
    return True
