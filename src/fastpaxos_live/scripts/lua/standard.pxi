# Lua's own functions where a script needs them changed: to respect read-only tables, to count work that the hook does
# not see, and to do what Redis does. A wrapper has the original as its upvalue, and runs it in its own frame, so that
# errors have the same names and lines.

cdef enum:
    RESULTS_MAX = 8000  # of a C function, in Lua
    COROUTINE_STEPS = 2 * HOOK_STEPS  # to make one, and for the instructions that the hook has not yet counted
    FIELD_STEPS = 4  # to visit a field of a table
    COLLECT_STEP_BYTES = 8  # of memory that a collection visits in one step
    SOURCE_PIECE_BYTES = 1024
    GC_DEFAULT = 200  # per cent, for both the pause and the speed
    EXACT_DIGITS_MAX = 15  # of an integer that is surely a double
    RANDOM_MAX = 0x7FFFFFFF


cdef inline int original(State *lua) noexcept nogil:
    return lua_tocfunction(lua, UPVALUE)(lua)


cdef void wrap(State *lua, const char *name, Function wrapper) noexcept nogil:
    lua_getfield(lua, -1, name)
    lua_pushcclosure(lua, wrapper, 1)
    lua_setfield(lua, -2, name)


cdef int reading(State *lua) noexcept nogil:
    unprotect(lua, 1)
    return original(lua)


cdef int writing(State *lua) noexcept nogil:
    check_writable(lua)
    return original(lua)


cdef int base_pairs(State *lua) noexcept nogil:
    # Its upvalue is the wrapper of `next`.
    luaL_checktype(lua, 1, TABLE)
    lua_pushvalue(lua, UPVALUE)
    lua_pushvalue(lua, 1)
    lua_pushnil(lua)
    return 3


cdef int base_getmetatable(State *lua) noexcept nogil:
    if not unprotect(lua, 1):
        return original(lua)
    if lua_getmetatable(lua, 1):  # all strict tables show the same
        lua_rawgeti(lua, REGISTRY, STRICT_METATABLE)
    else:
        lua_pushnil(lua)
    return 1


cdef int base_pcall(State *lua) noexcept nogil:
    # As in Redis, an error of redis.call arrives as its text.
    cdef Sandbox *box = sandbox_of(lua)
    cdef size_t size = box.size
    cdef bint failed = lua_pcall(lua, lua_gettop(lua) - 1, ALL_RESULTS, 0) if lua_gettop(lua) else original(lua)
    box.size = size
    charge(box, CALL_STEPS + (PRINT_STEPS if failed else 0))
    if failed and lua_type(lua, 1) == TABLE:
        raw_field(lua, 1, "err")
        if lua_isstring(lua, 2):
            lua_replace(lua, 1)
        lua_settop(lua, 1)
    luaL_checkstack(lua, 1, "too many results")
    lua_pushboolean(lua, not failed)
    lua_insert(lua, 1)
    return lua_gettop(lua)


cdef int base_unpack(State *lua) noexcept nogil:
    # The original overflows when it counts.
    luaL_checktype(lua, 1, TABLE)
    cdef int64_t first = <int>luaL_optinteger(lua, 2, 1)
    cdef int64_t count = <int>luaL_optinteger(lua, 3, lua_objlen(lua, 1)) - first + 1
    if count > RESULTS_MAX:
        return luaL_error(lua, "too many results to unpack")
    charge(sandbox_of(lua), max(count, 0))
    return original(lua)


cdef int base_collectgarbage(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    if strcmp(luaL_optlstring(lua, 1, "collect", NULL), "count"):
        charge(box, box.memory // COLLECT_STEP_BYTES)
        box.is_gc_tuned = True
    return original(lua)


cdef const char *read_source(State *lua, void *source, size_t *size) noexcept nogil:
    # In pieces, so that the limits are checked: the parser takes quadratic time for a long chain of `elseif`.
    cdef Unread *unread = <Unread *>source
    size[0] = min(unread.end - unread.at, SOURCE_PIECE_BYTES)
    charge(sandbox_of(lua), 2 * size[0])
    unread.at += size[0]
    return unread.at - size[0]


cdef int load_source(State *lua, const char *source, size_t size, const char *name) noexcept nogil:
    # Pushes a function, or else an error and returns nonzero. Lua does not verify bytecode, so it is never loaded.
    lua_pushstring(lua, name)  # the parser does not keep its name from the collector (CVE-2025-49844)
    if size and source[0] == 27:
        size = 2
        source = " \033"  # a syntax error, as in Redis
    cdef Unread unread = Unread(source, source + size)
    cdef int failed = lua_load(lua, read_source, &unread, name)
    lua_remove(lua, -2)
    return failed


cdef int loaded(State *lua, const char *source, size_t size, const char *name) noexcept nogil:
    if not load_source(lua, source, size, name):
        return 1
    lua_pushnil(lua)
    lua_insert(lua, -2)
    return 2


cdef int base_loadstring(State *lua) noexcept nogil:
    cdef size_t size
    cdef const char *source = luaL_checklstring(lua, 1, &size)
    return loaded(lua, source, size, luaL_optlstring(lua, 2, source, NULL))


cdef int base_load(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    cdef const char *name = luaL_optlstring(lua, 2, "=(load)", NULL)
    cdef const char *piece
    cdef size_t start = box.size, before, size = 1
    cdef bint failed
    luaL_checktype(lua, 1, FUNCTION)
    while size:
        before = box.size
        charge(box, CALL_STEPS + PRINT_STEPS)
        lua_pushvalue(lua, 1)
        failed = lua_pcall(lua, 0, 1, 0)
        box.size = before
        if not failed and lua_type(lua, -1) == NIL:
            break
        if failed or not lua_isstring(lua, -1):
            box.size = start
            if not failed:
                lua_pushstring(lua, "reader function must return a string")
            lua_pushnil(lua)
            lua_insert(lua, -2)
            return 2
        piece = lua_tolstring(lua, -1, &size)
        put(box, piece, size)
        pop(lua, 1)
    push_output(lua, box, start)
    piece = lua_tolstring(lua, -1, &size)
    return loaded(lua, piece, size, name)


cdef int scanning(State *lua) noexcept nogil:
    # For functions that take each byte of their first argument.
    if lua_type(lua, 1) == STRING:
        charge(sandbox_of(lua), lua_objlen(lua, 1) // 2)
    return original(lua)


cdef int base_tonumber(State *lua) noexcept nogil:
    # Most arguments are short decimal integers. Lua would read each twice, with the slow strtod.
    cdef size_t size = 0, i
    cdef const char *text = NULL
    if lua_gettop(lua) == 1 and lua_type(lua, 1) == STRING:
        text = lua_tolstring(lua, 1, &size)
    if not 0 < size <= EXACT_DIGITS_MAX:
        return scanning(lua)
    for i in range(size):
        if not c'0' <= text[i] <= c'9':
            return scanning(lua)
    charge(sandbox_of(lua), size // 2)
    lua_pushnumber(lua, <double>leading_integer(text))
    return 1


cdef int printing(State *lua) noexcept nogil:
    charge(sandbox_of(lua), PRINT_STEPS * lua_gettop(lua))
    return scanning(lua)


cdef int creating(State *lua) noexcept nogil:
    # A coroutine inherits the hook, and keeps it: the allocator can't tell which one runs when a long string is made.
    set_hook(sandbox_of(lua), 1)
    charge(sandbox_of(lua), COROUTINE_STEPS)
    return original(lua)


cdef int string_rep(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    cdef size_t size, start = box.size, done
    cdef const char *text = luaL_checklstring(lua, 1, &size)
    cdef size_t total = size * max(<int>luaL_checkinteger(lua, 2), 0)
    if total > box.memory_max:
        escape(box, MEMORY)
    charge(box, CALL_STEPS)
    cdef char *to = extend(box, total)
    done = min(size, total)
    memcpy(to, text, done)
    while done < total:
        memcpy(to + done, to, min(done, total - done))
        done *= 2
    return push_output(lua, box, start)


cdef int table_insert(State *lua) noexcept nogil:
    check_writable(lua)
    if lua_gettop(lua) == 3 and lua_type(lua, 1) == TABLE:
        charge(sandbox_of(lua), 2 * max(<int64_t>lua_objlen(lua, 1) - <int>luaL_checkinteger(lua, 2), 0))
    return original(lua)


cdef int table_remove(State *lua) noexcept nogil:
    if lua_type(lua, 2) > NIL and lua_type(lua, 1) == TABLE and <int>luaL_checkinteger(lua, 2) > 0:
        charge(sandbox_of(lua), 2 * max(<int64_t>lua_objlen(lua, 1) - <int>luaL_checkinteger(lua, 2), 0))
    return original(lua)


cdef int over_array(State *lua) noexcept nogil:
    luaL_checktype(lua, 1, TABLE)
    charge(sandbox_of(lua), FIELD_STEPS * lua_objlen(lua, 1))
    return original(lua)


cdef int64_t count_fields(State *lua, Sandbox *box, int table) noexcept nogil:
    cdef int64_t count = 0
    lua_pushnil(lua)
    while lua_next(lua, table):
        pop(lua, 1)
        charge(box, FIELD_STEPS)
        count += 1
    return count


cdef int over_fields(State *lua) noexcept nogil:
    luaL_checktype(lua, 1, TABLE)
    unprotect(lua, 1)
    count_fields(lua, sandbox_of(lua), 1)
    return original(lua)


cdef int compare(State *lua) noexcept nogil:
    # Its upvalue is a C function, or nil for `<`.
    cdef size_t size = lua_objlen(lua, 1) if lua_type(lua, 1) == STRING else 0
    charge(sandbox_of(lua), CALL_STEPS + size // STEP_BYTES)
    if lua_type(lua, UPVALUE) == NIL:
        lua_pushboolean(lua, lua_lessthan(lua, 1, 2))
    else:
        lua_pushvalue(lua, UPVALUE)
        lua_insert(lua, 1)
        lua_call(lua, 2, 1)
    return 1


cdef int table_sort(State *lua) noexcept nogil:
    # Some orders take quadratic time, so each comparison counts.
    luaL_checktype(lua, 1, TABLE)
    lua_settop(lua, 2)
    if lua_type(lua, 2) == NIL or lua_iscfunction(lua, 2):
        lua_pushcclosure(lua, compare, 1)
    return original(lua)


cdef inline void seed_random(Sandbox *box, uint32_t seed) noexcept nogil:
    box.random = <uint64_t>seed << 16 | 0x330E


cdef int math_randomseed(State *lua) noexcept nogil:
    seed_random(sandbox_of(lua), <uint32_t>luaL_checkinteger(lua, 1))
    return 0


cdef int math_random(State *lua) noexcept nogil:
    # POSIX's lrand48, as in Redis: a seed gives the same numbers.
    cdef Sandbox *box = sandbox_of(lua)
    cdef int count = lua_gettop(lua)
    cdef double share, low, high
    box.random = (box.random * 0x5DEECE66DULL + 11) & 0xFFFFFFFFFFFFULL
    share = <double>((box.random >> 17) % RANDOM_MAX) / <double>RANDOM_MAX
    if count > 2:
        return luaL_error(lua, "wrong number of arguments")
    if count:
        low = <int>luaL_checkinteger(lua, 1) if count == 2 else 1
        high = <int>luaL_checkinteger(lua, count)
        if low > high:
            return luaL_argerror(lua, count, "interval is empty")
        share = floor(share * (high - low + 1)) + low
    lua_pushnumber(lua, share)
    return 1


cdef void open_base(State *lua) noexcept nogil:
    # Leaves Lua's globals on top, with all that it has in them.
    lua_pushcclosure(lua, luaopen_base, 0)
    lua_call(lua, 0, 1)
    wrap(lua, "next", reading)
    wrap(lua, "rawget", reading)
    wrap(lua, "rawset", writing)
    wrap(lua, "setmetatable", writing)
    wrap(lua, "getmetatable", base_getmetatable)
    wrap(lua, "pcall", base_pcall)
    wrap(lua, "unpack", base_unpack)
    wrap(lua, "tostring", printing)
    wrap(lua, "tonumber", base_tonumber)
    wrap(lua, "collectgarbage", base_collectgarbage)
    set_function(lua, "load", base_load)
    set_function(lua, "loadstring", base_loadstring)
    lua_getfield(lua, -1, "next")
    lua_pushcclosure(lua, base_pairs, 1)
    lua_setfield(lua, -2, "pairs")


cdef void open_string(State *lua) noexcept nogil:
    # This and the other `open_` functions push a library.
    lua_pushcclosure(lua, luaopen_string, 0)
    lua_call(lua, 0, 1)
    set_function(lua, "find", string_find)
    set_function(lua, "match", string_match)
    set_function(lua, "gmatch", string_gmatch)
    set_function(lua, "gfind", string_gmatch)
    set_function(lua, "gsub", string_gsub)
    set_function(lua, "rep", string_rep)
    wrap(lua, "lower", scanning)
    wrap(lua, "upper", scanning)
    wrap(lua, "reverse", scanning)
    wrap(lua, "format", printing)


cdef void open_coroutine(State *lua) noexcept nogil:
    lua_getfield(lua, -1, "coroutine")  # it comes with the globals
    wrap(lua, "create", creating)
    wrap(lua, "wrap", creating)


cdef void open_table(State *lua) noexcept nogil:
    lua_pushcclosure(lua, luaopen_table, 0)
    lua_call(lua, 0, 1)
    wrap(lua, "insert", table_insert)
    wrap(lua, "remove", table_remove)
    wrap(lua, "sort", table_sort)
    wrap(lua, "concat", over_array)
    wrap(lua, "foreachi", over_array)
    wrap(lua, "foreach", over_fields)
    wrap(lua, "maxn", over_fields)


cdef void open_math(State *lua) noexcept nogil:
    lua_pushcclosure(lua, luaopen_math, 0)
    lua_call(lua, 0, 1)
    set_function(lua, "random", math_random)
    set_function(lua, "randomseed", math_randomseed)


cdef int os_clock(State *lua) noexcept nogil:
    # A script runs only at the master, so replicas need not agree on this.
    charge(sandbox_of(lua), PRINT_STEPS)
    lua_pushnumber(lua, <double>cpu_clock() / CLOCKS_PER_SEC)
    return 1


cdef void open_os(State *lua) noexcept nogil:
    lua_createtable(lua, 0, 1)
    set_function(lua, "clock", os_clock)
