# The usual script, EVALSHA of one that is compiled already, without Python's interpreter, which would take two thirds
# of its time. It does what scripts/runner.py and scripts/lua/engine.py do, and leaves each other request and each
# unusual end to them. The reference core always takes that way, so equal traces check this one.

cdef enum:
    SCRIPT_WORDS_MIN = 3  # the command, the SHA-1 and the number of keys
    SCRIPT_NO_WRITES = 1  # as in scripts/lua/shebang.py


cdef bytes stored_script_run(Workspace workspace, list words):
    # Return what the runner would, or None if nothing has begun.
    cdef int64_t keys = 0
    cdef bytes reply
    script = stored_script_begin(workspace, words, &keys)
    if script is None:
        return None
    interpreter = workspace.interpreter
    try:
        reply = interpreter._run_anew(
            script.function, script.name, words, keys, workspace, workspace.cost_max // workspace.step_ns,
            workspace.is_overdue)
    except BaseException as error:
        return workspace.delegate(workspace.runner._end_script, error)
    if workspace.is_exceeded or reply.startswith(b"-") or len(reply) > REPLY_BYTES_MAX:
        return workspace.delegate(workspace.runner._end_script, reply)
    workspace.charge(
        workspace.run_ns + <uint64_t>interpreter.steps * workspace.step_ns + COST_SCRIPT
        + (<uint64_t>COST_COPIED_KIB * len(reply) >> 10))
    return reply


cdef object stored_script_begin(Workspace workspace, list words, int64_t *keys):
    # Return the Routine of the request, or None if it has none, or may be refused.
    cdef const Entry *entry
    cdef bytes command, sha, count
    cdef bint is_read_only, may_exceed_memory = False
    cdef RespName name
    cdef Store *s
    if workspace.interpreter is None or len(words) < SCRIPT_WORDS_MIN:
        return None
    command, sha, count = words[0], words[1], words[2]
    resp_name(command, len(command), &name)
    is_read_only = not resp_is(&name, b"EVALSHA")
    if is_read_only and not resp_is_long(&name, b"EVALSHA_RO"):
        return None
    script = workspace.routines.get(sha)
    if script is None or not integer_parse(count, len(count), keys):
        return None
    if not 0 <= keys[0] <= len(words) - SCRIPT_WORDS_MIN:
        return None
    flags = script.flags
    if flags is not None:
        if workspace.is_memory_full or (is_read_only and not <int>flags & SCRIPT_NO_WRITES):
            return None
        is_read_only, may_exceed_memory = <int>flags & SCRIPT_NO_WRITES, True
    s = workspace.scratch.store_with(SCRIPTS_AT, sha)
    entry = NULL if s == NULL else db_entry(s, sha, len(sha))
    if entry == NULL:
        return None
    workspace.charge_stored(entry.value_size)
    workspace.begin(is_read_only, may_exceed_memory)
    return script
