# The one read and the one write function behind each socket, and TLS records behind them.
#
# A session comes with its handshake done, and has memory in place of the socket. So the system calls stay the same as
# without TLS, with MSG_MORE and short reads, and what was encrypted counts as sent: the core need not offer it again.

cdef enum:
    TLS_SEND_BYTES = 64 << 10         # encrypted in one call
    TLS_CLIENT_RECV_BYTES = 32 << 10  # from a client in one round: tiny records cost far more than their bytes
    TLS_BUFFER_BYTES = 80 << 10       # for records with their headers, and what the session had to say before
    SSL_READING = 3
    SSL_RECEIVED_SHUTDOWN = 2
    TLS_END = -1                      # from tls_decrypt
    TLS_BROKEN = -2

cdef struct OpenSsl:  # see tls/native.py
    int (*read)(void *, void *, int) noexcept nogil
    int (*write)(void *, const void *, int) noexcept nogil
    int (*want)(void *) noexcept nogil
    int (*has_pending)(void *) noexcept nogil
    int (*get_shutdown)(void *) noexcept nogil
    void *(*get_rbio)(void *) noexcept nogil
    void *(*get_wbio)(void *) noexcept nogil
    int (*bio_read)(void *, void *, int) noexcept nogil
    int (*bio_write)(void *, const void *, int) noexcept nogil
    size_t (*bio_pending)(void *) noexcept nogil
    void (*clear_error)() noexcept nogil

cdef struct Tls:
    void *session      # a reference to the `Session`
    void *ssl          # its `SSL *`; NULL: call the session
    void *incoming     # its BIOs
    void *outgoing
    bint buffered      # the session may have data without a further recv
    bint broken        # what it has given is the last

cdef OpenSsl openssl
cdef size_t unasked_bytes_max = UNASKED_BYTES_MAX


cdef int sock_open(Socket *s, sock, session) except -1:
    cdef size_t ssl = 0
    cdef size_t *functions = <size_t *>&openssl
    cdef Tls *t = NULL
    if session is not None:
        ssl = native.pointer_of(session)
        for i, address in enumerate(native.functions() if openssl.read == NULL else ()):   # I/O threads read them
            functions[<int>i] = address
        t = <Tls *>calloc(1, sizeof(Tls))
        if t == NULL:
            raise MemoryError
        Py_INCREF(session)
        t.session, t.ssl, t.buffered = <void *>session, <void *>ssl, True
        if ssl:
            t.incoming, t.outgoing = openssl.get_rbio(t.ssl), openssl.get_wbio(t.ssl)
    s.tls = t
    s.file = sock.detach()
    s.unheard_left = 0
    s.hung_up = s.has_ended = s.blocked = s.unread = s.reads_here = s.failed = s.kept = s.stays = 0
    s.readable = t != NULL  # data may have come with the end of the handshake
    return 0


cdef int sock_release(Socket *s) noexcept nogil:
    # Return the descriptor, which the caller closes.
    cdef int file = s.file
    cdef bint is_whole = sock_flush(s)
    sock_drop_rest(s)
    if s.tls != NULL:
        with gil:
            tls_end(s, is_whole)
    s.file = -1
    return file


cdef inline ssize_t sock_recv(Socket *s, char *space, size_t room, char *buffer, size_t limit) noexcept nogil:
    # As recv(2). After a short read or EAGAIN, `s.unread` says whether there is more, for which no event will come.
    if s.tls == NULL:
        return raw_recv(s, space, room)
    return tls_recv(s, space, room, buffer, limit)


cdef inline ssize_t sock_send(Socket *s, const char *data, size_t size, int more, char *buffer) noexcept nogil:
    # As send(2), but it may also succeed and leave the socket `blocked`.
    if s.tls == NULL:
        return raw_send(s, data, size, more)
    return tls_send(s, data, size, more, buffer)


cdef inline void sock_writable(Socket *s) noexcept nogil:
    s.blocked = s.rest != NULL and not sock_flush(s)


cdef bint sock_send_all(Socket *s, const char *data, size_t size, int more) noexcept nogil:
    # Send these bytes as they are, and keep what the kernel does not take. Return False if the connection has failed.
    return sock_keep_rest(s, data, size, raw_send(s, data, size, more))


cdef bint sock_put(Socket *s, const char *data, size_t size, int more, char *buffer) noexcept nogil:
    # The same for at most TLS_SEND_BYTES that are not encrypted yet, and also behind a rest.
    cdef char *rest
    if s.tls != NULL:
        data, size = buffer, tls_encrypt(s.tls, data, size, buffer)
        if not size:
            return False
    if s.rest == NULL:
        return sock_send_all(s, data, size, more)
    rest = <char *>realloc(s.rest, s.rest_size + size)
    if rest != NULL:
        memcpy(rest + s.rest_size, data, size)
        s.rest = rest
        s.rest_size += size
    return rest != NULL


cdef inline bint sock_keep_rest(Socket *s, const char *data, size_t size, ssize_t sent) noexcept nogil:
    if sent < 0 and errno != EAGAIN:  # a call that does not wait is never interrupted
        return False
    sent = max(sent, 0)
    if <size_t>sent < size:
        s.rest = <char *>malloc(size - sent)
        if s.rest == NULL:
            return False
        s.rest_size = size - sent
        memcpy(s.rest, data + sent, s.rest_size)
        sock_writable(s)  # only EAGAIN promises an event
    return True


cdef bint sock_flush(Socket *s) noexcept nogil:
    # Return whether nothing is left to send. If the connection has failed, an event says so.
    cdef ssize_t sent
    while s.rest_size:
        sent = raw_send(s, s.rest, s.rest_size, 0)
        if sent < 0:
            return False
        s.rest_size -= sent
        memmove(s.rest, s.rest + sent, s.rest_size)
    sock_drop_rest(s)
    return True


cdef inline void sock_drop_rest(Socket *s) noexcept nogil:
    free(s.rest)
    s.rest = NULL
    s.rest_size = 0


cdef inline ssize_t raw_recv(Socket *s, char *space, size_t room) noexcept nogil:
    return raw_received(recv(s.file, space, room, MSG_DONTWAIT))


cdef inline ssize_t raw_received(ssize_t size) noexcept nogil:
    # A reset ends the input as a FIN does, behind the bytes that have arrived: the kernel sends one for any close with
    # unread replies.
    return 0 if size < 0 and errno == ECONNRESET else size


cdef inline ssize_t raw_send(Socket *s, const char *data, size_t size, int more) noexcept nogil:
    return raw_sent(s, size, send(s.file, data, size, SEND_FLAGS | more))


cdef inline ssize_t raw_sent(Socket *s, size_t size, ssize_t sent) noexcept nogil:
    if sent > 0:
        s.sent += sent
    elif sent < 0 and (errno == EPIPE or errno == ECONNRESET) and size <= s.unheard_left:
        s.unheard_left -= size
        s.sent += size
        return size
    return sent


cdef bint sock_discard(Socket *s, char *buffer) noexcept nogil:
    # Drop some input, and return whether there is more.
    if s.readable:
        s.readable = recv(s.file, buffer, TLS_BUFFER_BYTES, MSG_DONTWAIT) > 0
    return s.readable


cdef inline ssize_t failing(int error) noexcept nogil:
    set_errno(error)
    return -1


cdef ssize_t tls_recv(Socket *s, char *space, size_t room, char *buffer, size_t limit) noexcept nogil:
    cdef Tls *t = s.tls
    cdef ssize_t size = 0
    cdef size_t total = 0
    if t.broken:
        return failing(EPROTO)
    s.unread = t.buffered  # then the kernel is not asked this time
    if not t.buffered:
        size = raw_recv(s, buffer, limit)
        if size <= 0:
            return size  # requests and frames have lengths, so a cut in place of an end can't shorten one
        s.unread = <size_t>size == limit
        if not tls_feed(t, buffer, size):
            return failing(ENOMEM)
    t.buffered = True
    while total < room and t.buffered:
        size = tls_decrypt(t, space + total, room - total)
        if size < 0:  # the next call reports it, if this one has data
            t.broken = size == TLS_BROKEN
            s.unread = 1
            return total if total or size == TLS_END else failing(EPROTO)
        total += size
    return total if total else failing(EAGAIN)


cdef ssize_t tls_send(Socket *s, const char *data, size_t size, int more, char *buffer) noexcept nogil:
    cdef Tls *t = s.tls
    cdef ssize_t length
    if s.rest_size:
        return failing(EAGAIN)
    if size > TLS_SEND_BYTES:
        size, more = TLS_SEND_BYTES, MSG_MORE
    length = tls_encrypt(t, data, size, buffer)
    if length <= 0:
        return failing(EPROTO)
    return size if sock_send_all(s, buffer, length, more) else failing(EPIPE)


cdef void tls_end(Socket *s, bint is_whole) noexcept:
    cdef Tls *t = s.tls
    cdef bytes last
    session = <object>t.session
    Py_DECREF(session)
    free(t)
    s.tls = NULL
    if is_whole:
        last = session.goodbye()
        raw_send(s, last, len(last), 0)


cdef bint tls_feed(Tls *t, const char *data, size_t size) noexcept nogil:
    if t.ssl != NULL:
        return openssl.bio_write(t.incoming, data, size) == <int>size
    with gil:
        (<object>t.session).feed(data[:size])
        return True


cdef ssize_t tls_decrypt(Tls *t, char *space, size_t room) noexcept nogil:
    # Return the number of bytes, TLS_END or TLS_BROKEN. Clear `buffered` if the session has no more.
    cdef int size
    if t.ssl == NULL:
        with gil:
            return session_decrypt(t, space, room)
    size = openssl.read(t.ssl, space, room)
    if openssl.bio_pending(t.outgoing) > unasked_bytes_max:
        size = TLS_BROKEN
    elif size > 0:
        t.buffered = openssl.has_pending(t.ssl) or openssl.bio_pending(t.incoming)
        return size
    elif openssl.want(t.ssl) == SSL_READING:
        t.buffered = False
        return 0
    else:
        size = TLS_END if openssl.get_shutdown(t.ssl) & SSL_RECEIVED_SHUTDOWN else TLS_BROKEN
    openssl.clear_error()  # or Python's next call in this thread would find it
    return size


cdef ssize_t session_decrypt(Tls *t, char *space, size_t room) noexcept:
    cdef bytes data
    try:
        data = (<object>t.session).read(min(room, <size_t>TLS_SEND_BYTES))
    except (OSError, MemoryError):
        return TLS_BROKEN
    if data is None:
        t.buffered = False
        return 0
    memcpy(space, <const char *>data, len(data))
    return len(data) or TLS_END


cdef ssize_t tls_encrypt(Tls *t, const char *data, size_t size, char *buffer) noexcept nogil:
    # Put the records for all of the data into the buffer, and return their size; 0 if that fails.
    cdef size_t done = 0
    cdef int length
    if t.ssl == NULL:
        with gil:
            return session_encrypt(t, data, size, buffer)
    while done < size:
        length = openssl.write(t.ssl, data + done, size - done)
        if length <= 0:
            openssl.clear_error()
            return 0
        done += length
    length = openssl.bio_read(t.outgoing, buffer, TLS_BUFFER_BYTES)
    return length if length < TLS_BUFFER_BYTES else 0


cdef ssize_t session_encrypt(Tls *t, const char *data, size_t size, char *buffer) noexcept:
    cdef bytes records
    try:
        records = (<object>t.session).encrypt(data[:size])
    except (OSError, MemoryError):
        return 0
    if len(records) > TLS_BUFFER_BYTES:
        return 0
    memcpy(buffer, <const char *>records, len(records))
    return len(records)
