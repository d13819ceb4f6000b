# The usual requests on the copies without Python's interpreter, which would take most of their time: scripts and
# functions that are compiled already, commands, and the transactions and sessions around them.
#
# This does what scripts/runner.py and scripts/lua/engine.py do, and leaves each other part and each unusual end to
# them. The reference core always takes that way, so equal traces check this one.

cdef enum:
    SCRIPT_WORDS_MIN = 3  # the command, the script and the number of keys
    SCRIPT_NO_WRITES = 1  # as in scripts/lua/shebang.py

cdef enum:  # the fields of a Routine
    ROUTINE_NAME
    ROUTINE_FUNCTION
    ROUTINE_FLAGS


cdef bytes runner_run(Workspace workspace, const char *op):
    # Return the reply of a request, or nothing if it has done nothing, and needs a long step.
    try:
        return runner_session(workspace, op) if db_op_code(op) == OP_SESSION else runner_part(workspace, op)
    except Exception as error:
        return workspace.delegate(workspace.runner.undo, error)


cdef bytes runner_part(Workspace workspace, const char *op):
    cdef uint8_t opcode = db_op_code(op)
    if workspace.is_exceeded or ON_HISTORY[opcode] or (MULTIOPS[opcode] and not db_op_flags(op) & MULTIOP_PLAIN):
        return workspace.delegate(workspace.runner.part, op[:db_op_size(op)])
    if opcode == OP_SCRIPT:
        return runner_script(workspace, op)
    if MULTIOPS[opcode]:
        return runner_transaction(workspace, op)
    if workspace.may_be_long:
        workspace.charge(COST_CALL)
    if opcode == OP_TEST and db_op_flags(op) & TEST_UNCHANGED:
        if workspace.read_store(op, workspace.resp):
            return workspace.take_reply()
    elif workspace.execute_at(op, workspace.resp):
        return workspace.take_reply()
    raise workspace.runner.exceeded()


cdef bytes runner_transaction(Workspace workspace, const char *op):
    cdef uint32_t count = db_op_counted(db_op_arg(op), 1), place, _
    cdef bint passed = True
    cdef size_t size = 0
    cdef list replies
    cdef const char *part
    cdef Parts parts
    cdef uint64_t total = count + db_op_counted(db_op_arg(op), 0)
    if total > PARTS_MAX and not workspace.may_be_long:   # runner_part does not count these
        workspace.charge(COST_CALL * (total - PARTS_MAX))
    db_parts(op, &parts)
    for _ in range(db_op_counted(db_op_arg(op), 0)):
        passed &= runner_part(workspace, db_next_part(&parts)) == b":1\r\n"
    buf_clear(&workspace.reply)
    if not passed:
        reply_null_array(&workspace.reply, workspace.resp)
        return workspace.take_reply()
    reply_array(&workspace.reply, count)
    replies = [workspace.take_reply()]
    for _ in range(count):
        part = db_next_part(&parts)
        reply = runner_part(workspace, part)
        log_lap(&workspace.replica.log, DOING_SCRIPT, SUBJECT_OPERATIONS + db_op_code(part), STOPWATCH_LONG)
        if (<const char *><bytes>reply)[0] == c'-':
            workspace.note_error(reply)
        replies.append(reply)
        size += len(reply)
        if size > REPLY_BYTES_MAX:
            from .scripts.runner import Undone
            raise Undone(<bytes>REPLY_ERR_SCRIPT_REPLY)
    for place in range(count):   # only now, since a run that is given up may be repeated
        if (<const char *><bytes>replies[place + 1])[0] == c'-':
            workspace.count_failure(place, replies[place + 1])
    return b"".join(replies)


cdef bytes runner_session(Workspace workspace, const char *op):
    cdef bytes last, reply, kept
    cdef bint is_new
    cdef Item item
    db_item(op + OP_BYTES, &item)
    last = workspace.stored(SESSIONS_AT, item.key[:item.key_size])
    is_new = last is not None and db_op_arg(op) > <int64_t>xx_u64(<const char *>last)
    reply = runner_run(workspace, item.value) if is_new else b""
    if is_new and (not reply or (reply.startswith(workspace.no_memory) and not workspace.has_written())):
        return reply
    if is_new and workspace.may_skip_record and not workspace.has_written():
        return reply
    kept = reply if len(reply) <= SESSION_REPLY_BYTES_MAX else <bytes>REPLY_ERR_NOT_KEPT
    buf_clear(&workspace.words)
    buf_clear(&workspace.op)
    db_op_add(&workspace.words, OP_REPLY, 0, 0, b"", 0, kept, <uint32_t>len(kept))
    db_op_add(
        &workspace.op, OP_SESSION, db_op_flags(op), db_op_arg(op), item.key, item.key_size, workspace.words.data,
        <uint32_t>buf_size(&workspace.words))
    workspace.add(workspace.op.data)
    workspace.replay(workspace.op.data)
    return reply if is_new else workspace.take_reply()


cdef bytes runner_script(Workspace workspace, const char *op):
    cdef DirectRun run
    cdef bytes reply
    workspace.database = db_op_database(op)
    routine = runner_begin(workspace, op, &run)   # keeps the name alive
    if routine is None:
        return workspace.delegate(workspace.runner.script, workspace_words(op))
    try:
        reply = workspace.direct(workspace.interpreter, &run, workspace, workspace.is_overdue)
    except BaseException as error:
        return workspace.delegate(workspace.runner.end_script, error)
    log_lap_script(&workspace.replica.log, run.name)
    if workspace.is_exceeded or len(reply) > REPLY_BYTES_MAX or (workspace.may_undo and reply.startswith(b"-")):
        return workspace.delegate(workspace.runner.end_script, reply)
    workspace.charge(
        workspace.run_ns + <uint64_t>run.steps * workspace.step_ns + COST_SCRIPT
        + (<uint64_t>COST_COPIED_KIB * len(reply) >> 10))
    return reply


cdef object runner_begin(Workspace workspace, const char *op, DirectRun *run):
    # Return the Routine of the request, or None if it has none, or may be refused. Then nothing has begun.
    cdef bint is_read_only = False, may_exceed_memory = False
    cdef const Entry *entry = NULL
    cdef Store *store = db_of(&workspace.replica.dbs, op)
    cdef int64_t keys = 0
    cdef DbPrefetch ahead
    if workspace.interpreter is None or db_op_count(op) < SCRIPT_WORDS_MIN:
        return None
    run.words, run.count = runner_words(&workspace.request, op), db_op_count(op)
    if not integer_parse(run.words[2].at, run.words[2].size, &keys) or <uint64_t>keys > run.count - SCRIPT_WORDS_MIN:
        return None
    ahead.slots = ahead.entries = 0
    if keys and store.mask >= FDB_CACHED_SLOTS:   # its first key arrives while the script is found and started
        db_prefetch_slot(&ahead, store, run.words[SCRIPT_WORDS_MIN].at, run.words[SCRIPT_WORDS_MIN].size)
    routine = runner_find(workspace, run, &is_read_only, &entry)
    if routine is None or entry == NULL:
        return None
    flags = (<tuple>routine)[ROUTINE_FLAGS]
    if flags is not None:
        if workspace.is_memory_full or (is_read_only and not <int>flags & SCRIPT_NO_WRITES):
            return None
        is_read_only, may_exceed_memory = <int>flags & SCRIPT_NO_WRITES, True
    name = (<tuple>routine)[ROUTINE_NAME]
    run.name, run.function, run.keys = <bytes>name, (<tuple>routine)[ROUTINE_FUNCTION], <size_t>keys
    run.resp, run.steps, run.call = workspace.resp, workspace.cost_max // workspace.step_ns, runner_call
    if run.is_callback:
        workspace.called.add(name.lower())
    elif db_value(entry)[0] == c'E':   # as `Catalog.note_use`
        workspace.uses.pop(name, None)
        workspace.uses[name] = None
    workspace.charge_stored(entry.value_size)
    workspace.begin(is_read_only, may_exceed_memory)
    if ahead.slots:
        db_prefetch_entry(&ahead)
    return routine


cdef const Text *runner_words(Buf *words, const char *op) noexcept nogil:
    cdef const char *at = op + OP_BYTES
    cdef Item item
    cdef uint32_t i
    debug_expect(db_op_code(op) == OP_SCRIPT and not words.end, b"the words of a script must have their own buffer")
    buf_reserve(words, db_op_count(op) * sizeof(Text))
    for i in range(db_op_count(op)):
        at = db_item(at, &item)
        (<Text *>words.data)[i] = text_of(item.key, item.key_size)
    return <const Text *>words.data


cdef object runner_find(Workspace workspace, DirectRun *run, bint *is_read_only, const Entry **entry):
    # Return the compiled Routine that the request names, or None. `entry` shows that it is still stored.
    cdef Text word = run.words[1]
    cdef bytes key = b"digest"
    cdef RespName name
    resp_name(run.words[0].at, run.words[0].size, &name)
    is_read_only[0] = memchr(run.words[0].at, c'_', run.words[0].size) != NULL
    run.is_callback = resp_is(&name, b"FCALL") or resp_is(&name, b"FCALL_RO")
    if resp_is(&name, b"EVALSHA") or resp_is_long(&name, b"EVALSHA_RO"):
        routine = runner_find_by_name(workspace, word)
    elif resp_is(&name, b"EVAL") or resp_is(&name, b"EVAL_RO"):
        routine = workspace.by_source.get(word.at[:word.size])
    else:
        routine = workspace.functions.get(word.at[:word.size].lower()) if run.is_callback else None
    if routine is None:
        return None
    if not run.is_callback:
        key = (<tuple>routine)[ROUTINE_NAME]
    entry[0] = workspace.scratch.entry(SCRIPTS_AT, text_of(key, len(key)))
    if run.is_callback and entry[0] != NULL and db_value(entry[0])[:entry[0].value_size] != workspace.digest:
        return None
    return routine


cdef inline object runner_find_by_name(Workspace workspace, Text name):
    # Many requests in a row often name the same script.
    cdef bytes last = None if workspace.last_routine is None else workspace.last_routine[ROUTINE_NAME]
    if last is None or not text_equals(name, text_of(last, len(last))):
        workspace.last_routine = <tuple>workspace.by_name.get(name.at[:name.size])
    return workspace.last_routine


cdef bint runner_call(object view, const Text *words, size_t count, int resp, Text *reply) except -1:
    cdef bint is_within = (<Workspace>view).call_words(words, count, resp)
    reply[0] = text_of((<Workspace>view).reply.data, buf_size(&(<Workspace>view).reply))
    return is_within
