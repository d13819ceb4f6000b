# channels.py and keyspace.py, for each message and subscription.

cdef enum:
    FRAMING_BYTES = 64  # of a message, at most

cdef int64_t SUBSCRIPTION_BYTES = channels.SUBSCRIPTION_BYTES
cdef list NO_PATTERNS = []
cdef list EVENT_TEXTS = keyspace._NAMES


cdef int deliver(CompiledHub hub, bytes channel, bytes message, int kind) except -1:
    # `Channels.deliver`, and all steps of the delivery. One that may have to pause is left to that method.
    cdef dict by_pattern = <dict>hub.receivers[PATTERN]
    cdef int64_t left = hub.left - hub.work - hub.matched, matched = 0
    cdef int64_t each = PUSH_WORK + FRAMING_BYTES + len(channel) + len(message)
    cdef list found = NO_PATTERNS
    cdef dict receivers = (<dict>hub.receivers[kind]).get(channel)
    if left > 0:
        left = max(left, hub.share)
    if kind == CHANNEL and by_pattern:
        found = matching(hub, channel, by_pattern, left, &matched)
    left -= matched + each * (0 if receivers is None else len(receivers))
    for text in NO_PATTERNS if found is None else found:
        left -= (each + len(text)) * len(by_pattern[text])
    if found is None or left <= 0 or len(message) > GATHERED_BYTES_MAX or hub.is_delivering:
        return hub.leave_to(hub.channels.deliver, (channel, message, kind))
    hub.matched += matched
    if receivers is not None:
        push_begin(hub, 3, <const char *>b"message" if kind == CHANNEL else <const char *>b"smessage")
        push_to_all(hub, receivers, channel, message)
    for text in found:
        push_begin(hub, 4, b"pmessage")
        push_add(hub, <bytes>text)
        push_to_all(hub, <dict>by_pattern[text], channel, message)
    return 0


cdef int push_to_all(CompiledHub hub, dict receivers, bytes channel, bytes message) except -1:
    push_add(hub, channel)
    push_add(hub, message)
    for listener in receivers:
        gather(hub, listener)
    return 0


cdef int deliver_event(CompiledHub hub, int event, int database, bytes key) except -1:
    # `Keyspace.on_change`.
    cdef bytes name = <bytes>EVENT_TEXTS[event]
    if <Py_UCS4>"K" in hub.letters:
        deliver(hub, event_channel(&hub.text, b"__keyspace@", database, key), name, CHANNEL)
    if <Py_UCS4>"E" in hub.letters:
        deliver(hub, event_channel(&hub.text, b"__keyevent@", database, name), key, CHANNEL)
    return 0


cdef inline bytes event_channel(Buf *text, const char *kind, int database, bytes name):
    cdef char digits[24]
    buf_clear(text)
    reply_text(text, kind)
    buf_add(text, digits, integer_format(database, digits))
    reply_text(text, b"__:")
    buf_add(text, <const char *>name, len(name))
    return text.data[:buf_size(text)]


cdef bytes change_subscription(CompiledHub hub, conn, int resp, bytes name, bint is_new):
    # `Channels.subscribe` or `unsubscribe`.
    cdef int64_t more = 1 if is_new else -1, before, after, count, shown
    cdef tuple names
    if hub.under_way or hub.notices:   # a step for each request of a pipeline would take too long
        return None
    if hub.replica.has_notices():
        hub.hub.poll()
    listener = hub.listeners.get(conn) or hub.outlets.of(conn, resp)
    names, before = listener.names, hub.channels.bytes
    shown = len(names[CHANNEL]) + len(names[PATTERN]) + more
    count, after = shown + len(names[SHARD]), before + more * (SUBSCRIPTION_BYTES + len(name))
    if listener.is_gone or listener.is_monitor or listener.overheard or (name in <dict>names[CHANNEL]) == is_new:
        return None
    if is_new and (len(name) > audience.NAME_BYTES_MAX or count > channels.NAMES_MAX or after > channels.BYTES_MAX):
        return None
    if is_new and listener.name_bytes + len(name) > channels.NAMES_BYTES_MAX:
        return None
    hub.channels.bytes = after
    listener.name_bytes += more * len(name)
    change_receivers(<dict>hub.receivers[CHANNEL], <dict>names[CHANNEL], listener, name, is_new)
    change_audience(hub, name, more)
    if count == is_new:   # its first one, or its last
        marks = <int>listener.marks & ~(MARK_LISTENS | MARK_SUBSCRIBED)
        listener.marks = marks | (MARK_LISTENS | (MARK_SUBSCRIBED if resp == 2 else 0) if is_new else 0)
        hub.replica.mark_client(conn, listener.marks)
    if not before or not after:
        tell_core(hub, is_new)
    push_begin(hub, 3, <const char *>b"subscribe" if is_new else <const char *>b"unsubscribe")
    push_add(hub, name)
    reply_integer(&hub.text, shown)
    push_speak(hub, resp)
    return hub.text.data[:buf_size(&hub.text)]


cdef inline int change_receivers(dict by_name, dict own, listener, bytes name, bint is_new) except -1:
    cdef dict receivers = by_name.setdefault(name, {})
    if is_new:
        own[name] = receivers[listener] = None
        return 0
    del own[name]
    receivers.pop(listener, None)
    if not receivers:
        del by_name[name]
    return 0


cdef inline int change_audience(CompiledHub hub, bytes text, int64_t more) except -1:
    # `Audience.change`.
    name = CHANNEL, text
    add_to(hub.audience.own, name, more)
    add_to(<dict>hub.totals[CHANNEL], text, more)
    hub.audience.changes += 1
    for sent in (<dict>hub.audience.sent).values():
        (<dict>sent.changed)[name] = None
    return 0


cdef inline int add_to(dict counts, key, int64_t more) except -1:
    more += <int64_t>counts.get(key, 0)
    if more:
        counts[key] = more
    else:
        del counts[key]
    return 0


cdef int tell_core(CompiledHub hub, bint is_here) except -1:
    # `Hub.tell_core`, after the replica's first subscription or its last.
    if hub.keyspace.events or hub.hub.revision < hub.replica.users_revision():
        hub.hub.tell_core()
    else:
        is_heard = hub.totals[CHANNEL] or hub.totals[PATTERN] or hub.totals[SHARD]
        hub.replica.set_audience(hub.counter if is_heard else None, is_here)
    return 0
