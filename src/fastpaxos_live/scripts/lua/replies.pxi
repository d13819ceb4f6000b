# Redis's conversions between replies and Lua values.

cdef enum:
    NUMBER_BYTES = 40  # more than any number as text


cdef const char *push_aggregate(State *lua, char kind, int count, const char *at, const char *end) noexcept nogil:
    cdef int i
    lua_createtable(lua, count if kind == c'*' else 0, 0)
    for i in range(count):
        at = push_reply(lua, at, end)
        if kind == c'*':
            lua_rawseti(lua, -2, i + 1)
            continue
        if kind == c'~':
            lua_pushboolean(lua, True)
        else:
            at = push_reply(lua, at, end)
        lua_rawset(lua, -3)
    if kind == c'|':  # scripts don't see attributes
        pop(lua, 1)
        return push_reply(lua, at, end)
    if kind == c'~':
        wrap_in_table(lua, "set")
    elif kind == c'%':
        wrap_in_table(lua, "map")
    return at


cdef inline int64_t leading_integer(const char *line) noexcept nogil:
    cdef const char *at = line + (line[0] == c'-')
    cdef uint64_t number = 0
    while c'0' <= at[0] <= c'9':
        number = 10 * number + (at[0] - c'0')
        at += 1
    return <int64_t>(-number if line[0] == c'-' else number)


cdef const char *push_reply(State *lua, const char *at, const char *end) noexcept nogil:
    # Pushes the value of a well-formed reply, and returns its end.
    cdef char kind = at[0]
    cdef const char *line = at + 1
    cdef size_t size = <const char *>memchr(line, c'\r', end - line) - line
    cdef int64_t number = leading_integer(line)
    at = line + size + 2
    luaL_checkstack(lua, 4, "reply too deep")
    if kind == c':':
        lua_pushnumber(lua, <double>number)
    elif kind == c'+' or kind == c'(':
        lua_pushlstring(lua, line, size)
        wrap_in_table(lua, <const char *>"ok" if kind == c'+' else <const char *>"big_number")
    elif kind == c'-':
        push_error(lua, line, size)
        lua_pushboolean(lua, True)
        lua_setfield(lua, -2, "ignore_error_stats_update")
    elif kind == c'_':
        lua_pushnil(lua)
    elif kind == c'#':
        lua_pushboolean(lua, line[0] == c't')
    elif kind == c',':
        lua_pushnumber(lua, strtod(line, NULL))
        wrap_in_table(lua, "double")
    elif number < 0:
        lua_pushboolean(lua, False)
    elif kind == c'$':
        lua_pushlstring(lua, at, number)
        at += number + 2
    elif kind == c'=':
        lua_pushlstring(lua, at + 4, number - 4)
        wrap_in_table(lua, "string")
        lua_pushlstring(lua, at, 3)
        lua_setfield(lua, -2, "format")
        wrap_in_table(lua, "verbatim_string")
        at += number + 2
    else:
        return push_aggregate(lua, kind, <int>number, at, end)
    return at


cdef inline bint is_line_end(char byte) noexcept nogil:
    return byte == c'\r' or byte == c'\n'


cdef void push_error(State *lua, const char *text, size_t size) noexcept nogil:
    # Pushes {err = text}. The first of several words is the code; a single word gets ERR.
    cdef const char *end = text + size
    cdef const char *space = <const char *>memchr(text, c' ', size)
    if space == NULL:
        lua_pushstring(lua, "ERR ")
    else:
        lua_pushlstring(lua, text, space + 1 - text)
        text = space + 1
    while text < end and is_line_end(text[0]):
        text += 1
    while text < end and is_line_end(end[-1]):
        end -= 1
    lua_pushlstring(lua, text, end - text)
    lua_concat(lua, 2)
    wrap_in_table(lua, "err")


cdef size_t print_integer(char *to, int64_t number) noexcept nogil:
    cdef uint64_t rest = -<uint64_t>number if number < 0 else <uint64_t>number
    cdef uint64_t shorter = rest // 10
    cdef size_t size = 1 + (number < 0), i
    while shorter:
        shorter //= 10
        size += 1
    to[0] = c'-'
    for i in range(size - (number < 0)):
        to[size - 1 - i] = c'0' + rest % 10
        rest //= 10
    return size


cdef size_t print_number(Sandbox *box, char *to, double number, int digits) noexcept nogil:
    # As "%.*g" does, but fast for integers. The caller's next `charge` ends a run that is past its steps.
    if digits >= 14 and -1e14 < number < 1e14 and number == floor(number) and (number or not signbit(number)):
        return print_integer(to, <int64_t>number)
    box.steps -= PRINT_STEPS
    return snprintf(to, NUMBER_BYTES, "%.*g", digits, number)


cdef size_t print_shortest(Sandbox *box, char *to, double number) noexcept nogil:
    # As Redis writes a score.
    if number != floor(number):
        box.steps -= PRINT_STEPS
    return shortest_format(number, to)


cdef void put_head(Sandbox *box, char kind, int64_t number) noexcept nogil:
    cdef char line[NUMBER_BYTES]
    cdef size_t size = 1 + print_integer(line + 1, number)
    line[0], line[size], line[size + 1] = kind, c'\r', c'\n'
    put(box, line, size + 2)


cdef void put_on_one_line(Sandbox *box, const char *text, size_t size) noexcept nogil:
    cdef char *to = extend(box, size)
    cdef size_t i
    charge(box, size // 4)
    for i in range(size):
        to[i] = c' ' if is_line_end(text[i]) else text[i]


cdef void put_scalar(Sandbox *box, char kind, const char *text, size_t size) noexcept nogil:
    # A reply of one line. RESP2 has bulk strings in place of the kinds that it lacks.
    if box.client_resp == 2 and kind != c'+' and kind != c'-':
        put_head(box, c'$', size)
    else:
        put_byte(box, kind)
    put_on_one_line(box, text, size)
    put_text(box, "\r\n")


cdef void put_verbatim(State *lua, Sandbox *box, const char *kind) noexcept nogil:
    # The string on top; without a kind, as a bulk string.
    cdef size_t size
    cdef const char *text = lua_tolstring(lua, -1, &size)
    cdef char head[5]
    if kind == NULL or box.client_resp == 2:
        put_head(box, c'$', size)
    else:
        put_head(box, c'=', size + 4)
        snprintf(head, sizeof(head), "%-3.3s:", kind)
        put(box, head, 4)
    put(box, text, size)
    put_text(box, "\r\n")


cdef void put_fields(State *lua, Sandbox *box, bint is_map) noexcept nogil:
    # The table on top, as a map or as the set of its keys.
    cdef int table = lua_gettop(lua)
    unprotect(lua, table)
    cdef int64_t count = count_fields(lua, box, table)
    if box.client_resp == 2:
        put_head(box, c'*', 2 * count if is_map else count)
    else:
        put_head(box, c'%' if is_map else c'~', count)
    lua_pushnil(lua)
    while lua_next(lua, table):
        lua_pushvalue(lua, -2)
        put_reply(lua, box)
        if is_map:
            put_reply(lua, box)
        else:
            pop(lua, 1)


cdef inline bint has_field(State *lua, int table, const char *name, int kind) noexcept nogil:
    # If so, it is pushed.
    if raw_field(lua, table, name) == kind:
        return True
    pop(lua, 1)
    return False


cdef bint put_tagged(State *lua, Sandbox *box, int table) noexcept nogil:
    # Writes a table such as {ok = ...}; False if it is none. May leave values on the stack.
    cdef char digits[NUMBER_BYTES]
    cdef const char *text
    cdef size_t size
    if has_field(lua, table, "err", STRING):
        text = text_at(lua, -1)
        size = strlen(text)
        while size and is_line_end(text[size - 1]):
            size -= 1
        put_scalar(box, c'-', text, size)
    elif has_field(lua, table, "ok", STRING):
        put_scalar(box, c'+', text_at(lua, -1), strlen(text_at(lua, -1)))
    elif has_field(lua, table, "double", NUMBER):
        put_scalar(box, c',', digits, print_shortest(box, digits, lua_tonumber(lua, -1)))
    elif has_field(lua, table, "big_number", STRING):
        put_scalar(box, c'(', text_at(lua, -1), lua_objlen(lua, -1))
    elif (
        has_field(lua, table, "verbatim_string", TABLE)
        and has_field(lua, table + 1, "format", STRING)
        and has_field(lua, table + 1, "string", STRING)
    ):
        put_verbatim(lua, box, text_at(lua, -2))
    else:
        lua_settop(lua, table)
        if has_field(lua, table, "map", TABLE):
            put_fields(lua, box, True)
        elif has_field(lua, table, "set", TABLE):
            put_fields(lua, box, False)
        else:
            return False
    return True


cdef void put_array(State *lua, Sandbox *box, int table) noexcept nogil:
    # It ends before the first nil.
    cdef int i, count = 0
    charge(box, 40)  # for the tags that it did not have
    while True:
        lua_rawgeti(lua, table, count + 1)
        if lua_type(lua, -1) == NIL:
            break
        pop(lua, 1)
        count += 1
    pop(lua, 1)
    charge(box, FIELD_STEPS * <int64_t>count)
    put_head(box, c'*', count)
    for i in range(count):
        lua_rawgeti(lua, table, i + 1)
        put_reply(lua, box)


cdef void put_reply(State *lua, Sandbox *box) noexcept nogil:
    # Pops a value, and writes it as a reply. No code of the script runs.
    cdef int top = lua_gettop(lua), kind = lua_type(lua, top)
    if not lua_checkstack(lua, 6):
        put_text(box, "-ERR reached lua stack limit\r\n")
    elif kind == STRING:
        put_verbatim(lua, box, NULL)
    elif kind == NUMBER:
        put_head(box, c':', truncated(lua_tonumber(lua, top)))
    elif kind == TABLE:
        if not put_tagged(lua, box, top):
            put_array(lua, box, top)
    elif kind == BOOLEAN and box.resp == 3 and box.client_resp == 3:
        put_scalar(box, c'#', &(<const char *>"ft")[lua_toboolean(lua, top)], 1)
    elif kind == BOOLEAN and (box.resp == 3 or lua_toboolean(lua, top)):
        put_head(box, c':', lua_toboolean(lua, top))
    elif box.client_resp == 3:
        put_text(box, "_\r\n")
    else:
        put_text(box, "$-1\r\n")
    lua_settop(lua, top - 1)
