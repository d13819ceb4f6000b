# The table `redis`. What needs Python is a question, whose words are the values on the stack.

cdef enum Question:
    CALL
    MAY_CALL
    SHA1
    LOG
    REGISTER

cdef enum:
    QUESTION_STEPS = 100
    LOG_STEPS = 10000
    LOG_WARNING = 3
    REPL_ALL = 3

ctypedef Limit (*Answer)(State *, Sandbox *, Question) noexcept nogil


cdef void ask(State *lua, Sandbox *box, Question question) noexcept nogil:
    charge(box, QUESTION_STEPS)
    cdef Limit limit = (<Answer><void *>answer)(lua, box, question)  # no run gives up the GIL, so it need not be taken
    if limit != WITHIN:
        escape(box, limit)


cdef int failure(State *lua, const char *text) noexcept nogil:
    lua_pushfstring(lua, "ERR %s", text)
    wrap_in_table(lua, "err")
    return 1


cdef int fail(State *lua, const char *text) noexcept nogil:
    failure(lua, text)
    return lua_error(lua)


cdef const char *mistake_in_command(State *lua) noexcept nogil:
    cdef int index
    if lua_gettop(lua) == 0:
        return "Please specify at least one argument for this redis lib call"
    for index in range(1, lua_gettop(lua) + 1):
        if not lua_isstring(lua, index):
            return "Lua redis lib command arguments must be strings or integers"
    return NULL


cdef bint call_command(State *lua) noexcept nogil:
    # Pushes the reply, and returns whether it is an error.
    cdef Sandbox *box = sandbox_of(lua)
    cdef const char *mistake = mistake_in_command(lua)
    if mistake != NULL:
        return failure(lua, mistake)
    ask(lua, box, CALL)
    lua_settop(lua, 0)
    push_reply(lua, box.answer, box.answer + box.answer_size)
    return box.answer[0] == c'-'


cdef int redis_call(State *lua) noexcept nogil:
    return lua_error(lua) if call_command(lua) else 1


cdef int redis_pcall(State *lua) noexcept nogil:
    call_command(lua)
    return 1


cdef int redis_acl_check_cmd(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    cdef const char *mistake = mistake_in_command(lua)
    if mistake != NULL:
        return fail(lua, mistake)
    ask(lua, box, MAY_CALL)
    if box.answer[0] == c'-':
        return fail(lua, "Invalid command passed to redis.acl_check_cmd()")
    return 1 if push_reply(lua, box.answer, box.answer + box.answer_size) else 0


cdef int redis_sha1hex(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    cdef size_t size
    if lua_gettop(lua) != 1:
        return fail(lua, "wrong number of arguments")
    lua_tolstring(lua, 1, &size)
    charge(box, QUESTION_STEPS + size // 4)
    ask(lua, box, SHA1)
    lua_pushlstring(lua, box.answer, box.answer_size)
    return 1


cdef int redis_log(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    cdef int index
    if lua_gettop(lua) < 2:
        return fail(lua, "redis.log() requires two arguments or more.")
    if not lua_isnumber(lua, 1):
        return fail(lua, "First argument must be a number (log level).")
    cdef int64_t level = truncated(lua_tonumber(lua, 1))
    if not 0 <= level <= LOG_WARNING:
        return fail(lua, "Invalid log level.")
    lua_pushnumber(lua, level)
    lua_replace(lua, 1)
    for index in range(2, lua_gettop(lua) + 1):
        text_at(lua, index)  # numbers are written as Lua writes them
    charge(box, LOG_STEPS if level >= 2 else 0)
    ask(lua, box, LOG)
    return 0


cdef int redis_setresp(State *lua) noexcept nogil:
    if lua_gettop(lua) != 1:
        return fail(lua, "redis.setresp() requires one argument.")
    cdef int64_t resp = truncated(lua_tonumber(lua, 1))
    if resp != 2 and resp != 3:
        return fail(lua, "RESP version must be 2 or 3.")
    sandbox_of(lua).resp = <int>resp
    return 0


cdef int redis_error_reply(State *lua) noexcept nogil:
    if lua_gettop(lua) != 1 or lua_type(lua, 1) != STRING:
        return failure(lua, "wrong number or type of arguments")
    cdef const char *text = text_at(lua, 1)
    text += text[0] == c'-'
    push_error(lua, text, strlen(text))
    return 1


cdef int redis_status_reply(State *lua) noexcept nogil:
    if lua_gettop(lua) != 1 or lua_type(lua, 1) != STRING:
        return failure(lua, "wrong number or type of arguments")
    wrap_in_table(lua, "ok")
    return 1


cdef int redis_set_repl(State *lua) noexcept nogil:
    # It has no effect: a write exists only in the log.
    if lua_gettop(lua) != 1:
        return fail(lua, "redis.set_repl() requires one argument.")
    if not 0 <= truncated(lua_tonumber(lua, 1)) <= REPL_ALL:
        return fail(lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
    return 0


cdef int redis_replicate_commands(State *lua) noexcept nogil:
    lua_pushboolean(lua, True)
    return 1


cdef int redis_breakpoint(State *lua) noexcept nogil:
    lua_pushboolean(lua, False)
    return 1


cdef int redis_debug(State *lua) noexcept nogil:
    return 0


cdef void push_flags(State *lua, int table) noexcept nogil:
    # Pushes the names in an array as one string, with a comma after each.
    cdef Sandbox *box = sandbox_of(lua)
    cdef size_t start = box.size
    cdef int count = 0
    while True:
        count += 1
        lua_rawgeti(lua, table, count)
        if lua_type(lua, -1) == NIL:
            break
        if not lua_isstring(lua, -1) or strchr(text_at(lua, -1), c',') != NULL:
            fail(lua, "unknown flag given")
        put_top(lua, box)
        put_byte(box, c',')
    pop(lua, 1)
    push_output(lua, box, start)


cdef void take_named_arguments(State *lua) noexcept nogil:
    # Replaces a table by the name, callback, description and flags in it.
    cdef const char *key
    lua_settop(lua, 6)
    while lua_next(lua, 1):
        if not lua_isstring(lua, 6):
            fail(lua, "named argument key given to redis.register_function is not a string")
        key = text_at(lua, 6)
        if not strcasecmp(key, "function_name"):
            if not lua_isstring(lua, 7):
                fail(lua, "function_name argument given to redis.register_function must be a string")
            lua_replace(lua, 2)
        elif not strcasecmp(key, "callback"):
            if lua_type(lua, 7) != FUNCTION:
                fail(lua, "callback argument given to redis.register_function must be a function")
            lua_replace(lua, 3)
        elif not strcasecmp(key, "description"):
            if not lua_isstring(lua, 7):
                fail(lua, "description argument given to redis.register_function must be a string")
            text_at(lua, 7)
            lua_replace(lua, 4)
        elif not strcasecmp(key, "flags"):
            if lua_type(lua, 7) != TABLE:
                fail(lua, "flags argument to redis.register_function must be a table representing function flags")
            push_flags(lua, 7)
            lua_replace(lua, 5)
            pop(lua, 1)
        else:
            fail(lua, "unknown argument given to redis.register_function")
    lua_remove(lua, 1)
    if lua_type(lua, 1) == NIL:
        fail(lua, "redis.register_function must get a function name argument")
    if lua_type(lua, 2) == NIL:
        fail(lua, "redis.register_function must get a callback argument")


cdef int redis_register_function(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    if box.mode < LIBRARY:
        return fail(lua, "redis.register_function can only be called on FUNCTION LOAD command")
    if not 1 <= lua_gettop(lua) <= 2:
        return fail(lua, "wrong number of arguments to redis.register_function")
    if lua_gettop(lua) == 1:
        if lua_type(lua, 1) != TABLE:
            return fail(lua, "calling redis.register_function with a single argument is only applicable to Lua table "
                             "(representing named arguments).")
        take_named_arguments(lua)
    elif not lua_isstring(lua, 1):
        return fail(lua, "first argument to redis.register_function must be a string")
    elif lua_type(lua, 2) != FUNCTION:
        return fail(lua, "second argument to redis.register_function must be a function")
    lua_settop(lua, 4)
    text_at(lua, 1)
    lua_pushvalue(lua, 2)
    lua_pushnumber(lua, luaL_ref(lua, REGISTRY))
    lua_replace(lua, 2)
    charge(box, 4 * QUESTION_STEPS)
    ask(lua, box, REGISTER)
    return fail(lua, box.answer) if box.answer_size else 0


cdef void open_redis(State *lua, int mode) noexcept nogil:
    lua_createtable(lua, 0, 0)
    set_function(lua, "log", redis_log)
    set_number(lua, "LOG_DEBUG", 0)
    set_number(lua, "LOG_VERBOSE", 1)
    set_number(lua, "LOG_NOTICE", 2)
    set_number(lua, "LOG_WARNING", LOG_WARNING)
    set_text(lua, "REDIS_VERSION", "7.4.0")
    set_number(lua, "REDIS_VERSION_NUM", 0x070400)
    if mode >= LIBRARY:
        set_function(lua, "register_function", redis_register_function)
        make_strict(lua)
        return
    set_function(lua, "call", redis_call)
    set_function(lua, "pcall", redis_pcall)
    set_function(lua, "acl_check_cmd", redis_acl_check_cmd)
    set_function(lua, "sha1hex", redis_sha1hex)
    set_function(lua, "setresp", redis_setresp)
    set_function(lua, "error_reply", redis_error_reply)
    set_function(lua, "status_reply", redis_status_reply)
    set_function(lua, "set_repl", redis_set_repl)
    set_number(lua, "REPL_NONE", 0)
    set_number(lua, "REPL_AOF", 1)
    set_number(lua, "REPL_SLAVE", 2)
    set_number(lua, "REPL_REPLICA", 2)
    set_number(lua, "REPL_ALL", REPL_ALL)
    if mode == SCRIPT:
        set_function(lua, "replicate_commands", redis_replicate_commands)
        set_function(lua, "breakpoint", redis_breakpoint)
        set_function(lua, "debug", redis_debug)
