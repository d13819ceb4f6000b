# tracking.py, for each change and each read.

cdef int64_t KEY_WORK = tracking.KEY_WORK, LENGTH_WORK = tracking.LENGTH_WORK
cdef int64_t KEY_BYTES = tracking.KEY_BYTES, READER_BYTES = tracking.READER_BYTES


cdef inline dict readers_of(CompiledHub hub, bytes key):
    cdef PyObject *readers = PyDict_GetItem(hub.table, key)   # an OrderedDict may be read as a dict, but not changed
    return None if readers == NULL else <dict>readers


cdef int track_change(CompiledHub hub, uint32_t conn, bytes key) except -1:
    # `Tracking.on_change`, of an event with a key.
    cdef dict readers = readers_of(hub, key), lengths = hub.prefix_lengths
    cdef Py_ssize_t length
    if conn != NOBODY_ID:
        (<list>hub.tracking.own).append(key)
    if readers is not None:
        invalidate(hub, conn, key, readers)
    hub.work += LENGTH_WORK * len(lengths)
    for length in lengths:
        listeners = (<dict>hub.tracking.prefixes).get(key[:length]) if length <= len(key) else None
        if listeners:
            hub.work += len(listeners) * len(key)
            (<dict>hub.tracking.to_broadcast).setdefault(key[:length], {})[key] = conn
    return 0


cdef int invalidate(CompiledHub hub, conn, bytes key, dict readers) except -1:
    # `Tracking.invalidate`, for all readers.
    push_begin(hub, 2, b"invalidate")
    reply_array(&hub.text, 1)
    push_add(hub, key)
    for listener in readers:
        mode = hub.modes.get(listener)
        if mode is None or mode.is_broadcast:
            continue
        if mode.is_noloop and listener.conn == conn:
            (<list>hub.tracking.untold).append(key)
        elif mode.redirect is not None:
            hub.leave_to(hub.tracking.send, (listener, b"*1\r\n$%d\r\n%b\r\n" % (len(key), key)))
        elif listener.resp == 3:
            gather(hub, listener)
    hub.tracking.readers -= len(readers)
    hub.tracking.key_bytes -= len(key)
    del hub.table[key]
    return 0


cdef bint track_operation(CompiledHub hub, conn, int caching, bytes operation) except -1:
    # `Tracking.on_operation`, of a single command. Return False, and do nothing, for any other operation.
    cdef const char *op = operation
    cdef const char *at = op + OP_BYTES
    cdef uint32_t count, _
    cdef Item item
    if not operation or not PARTS[db_op_code(op)] or SCRIPTS[db_op_code(op)]:
        return False
    if db_op_count(op) > tracking.READ_KEYS_MAX or caching == CACHING_OUTDATED:
        return False
    hub.tracking.own, hub.tracking.untold = [], []
    listener = hub.listeners.get(conn)
    mode = hub.modes.get(listener)
    if mode is None or mode.is_broadcast:
        return True
    if caching == CACHING_NONE and mode.is_optin or caching == CACHING_THIS and mode.is_optout:
        return True
    count = db_part_keys(op) if READS[db_op_code(op)] else 0
    hub.work += KEY_WORK * (1 + count)
    for _ in range(count):
        at = db_item(at, &item)
        remember(hub, listener, item.key[:item.key_size])
    if is_too_large(hub):
        hub.leave_to(hub.tracking.evict, (count,))
    return True


cdef inline int remember(CompiledHub hub, listener, bytes key) except -1:
    cdef dict readers = readers_of(hub, key)
    if readers is None:
        hub.table[key] = readers = {}
        hub.tracking.key_bytes += len(key)
    if listener not in readers:
        readers[listener] = None
        hub.tracking.readers += 1
    return 0


cdef bint is_too_large(CompiledHub hub) except -1:
    cdef int64_t keys = len(hub.table), readers = hub.tracking.readers, size = hub.tracking.key_bytes
    return 0 < hub.tracking.keys_max < keys or size + KEY_BYTES * keys + READER_BYTES * readers > tracking.BYTES_MAX
