# The library `cmsgpack`: MessagePack without its types for binary data and extensions, as in Redis.

cdef enum:
    PACK_DEPTH_MAX = 16  # a table that is nested deeper becomes nil


cdef void pack_tagged(Sandbox *box, int tag, uint64_t value, size_t size) noexcept nogil:
    put_byte(box, tag)
    put_integer(box, value, size, True)


cdef void pack_number(Sandbox *box, double number) noexcept nogil:
    cdef int64_t whole = truncated(number)
    cdef int scale = 0
    if <double>whole != number:
        scale = <double><float>number != number
        put_byte(box, 0xCA + scale)
        put_real(box, number, 4 << scale, True)
    elif -32 <= whole < 128:
        put_byte(box, <unsigned char>whole)
    else:
        while scale < 3 and (whole >> (8 << scale) if whole > 0 else ~whole >> ((8 << scale) - 1)):
            scale += 1
        pack_tagged(box, (0xCC if whole > 0 else 0xD0) + scale, <uint64_t>whole, 1 << scale)


cdef void pack_size(Sandbox *box, size_t size, int short_tag, size_t short_max, int long_tag) noexcept nogil:
    if size <= short_max:
        put_byte(box, short_tag | size)
    elif size <= 0xFFFF:
        pack_tagged(box, long_tag, size, 2)
    else:
        pack_tagged(box, long_tag + 1, size, 4)


cdef int64_t last_index(State *lua, Sandbox *box, int table, int64_t *count) noexcept nogil:
    # Returns the highest key, and counts the keys; -1 if one is no positive integer.
    cdef int64_t last = 0
    cdef double key
    count[0] = 0
    lua_pushnil(lua)
    while lua_next(lua, table):
        charge(box, FIELD_STEPS)
        key = lua_tonumber(lua, -2) if lua_type(lua, -2) == NUMBER else 0
        if not 1 <= key <= INT32_MAX or key != floor(key):
            pop(lua, 2)
            return -1
        pop(lua, 1)
        last = max(last, <int64_t>key)
        count[0] += 1
    return last


cdef void pack_table(State *lua, Sandbox *box, int depth) noexcept nogil:
    cdef int table = lua_gettop(lua), i
    cdef int64_t count
    luaL_checkstack(lua, 4, "in function mp_encode_lua_table")
    unprotect(lua, table)
    cdef int64_t last = last_index(lua, box, table, &count)
    if last == count:
        pack_size(box, count, 0x90, 15, 0xDC)
        for i in range(count):
            lua_rawgeti(lua, table, i + 1)
            pack_value(lua, box, depth + 1)
        return
    pack_size(box, count_fields(lua, box, table), 0x80, 15, 0xDE)
    lua_pushnil(lua)
    while lua_next(lua, table):
        lua_pushvalue(lua, -2)
        pack_value(lua, box, depth + 1)
        pack_value(lua, box, depth + 1)


cdef void pack_value(State *lua, Sandbox *box, int depth) noexcept nogil:
    # Pops it.
    cdef int kind = lua_type(lua, -1)
    cdef size_t size
    cdef const char *text
    charge(box, FIELD_STEPS)
    if kind == STRING:
        text = lua_tolstring(lua, -1, &size)
        if 32 <= size <= 255:
            pack_tagged(box, 0xD9, size, 1)
        else:
            pack_size(box, size, 0xA0, 31, 0xDA)
        put(box, text, size)
    elif kind == NUMBER:
        pack_number(box, lua_tonumber(lua, -1))
    elif kind == TABLE and depth < PACK_DEPTH_MAX:
        pack_table(lua, box, depth)
    else:
        put_byte(box, 0xC2 + lua_toboolean(lua, -1) if kind == BOOLEAN else 0xC0)
    pop(lua, 1)


cdef int cmsgpack_pack(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    cdef size_t start = box.size
    cdef int index, count = lua_gettop(lua)
    if count == 0:
        return luaL_argerror(lua, 0, "MessagePack pack needs input.")
    if not lua_checkstack(lua, count):
        return luaL_argerror(lua, 0, "Too many arguments for MessagePack pack.")
    for index in range(1, count + 1):
        lua_pushvalue(lua, index)
        pack_value(lua, box, 0)
    return push_output(lua, box, start)


cdef const char *take_bytes(State *lua, Unread *packed, size_t size) noexcept nogil:
    if size > <size_t>(packed.end - packed.at):
        luaL_error(lua, "Missing bytes in input.")
    packed.at += size
    return packed.at - size


cdef inline uint64_t take_integer(State *lua, Unread *packed, size_t size) noexcept nogil:
    return integer_at(take_bytes(lua, packed, size), size, True)


cdef void unpack_table(State *lua, Unread *packed, size_t count, bint is_map) noexcept nogil:
    cdef size_t i
    if not is_map:
        luaL_checkstack(lua, 4, "in function mp_decode_to_lua_array")
    lua_createtable(lua, 0, 0)
    for i in range(count):
        if not is_map:
            lua_pushnumber(lua, i + 1)
        else:
            unpack_value(lua, packed)
        unpack_value(lua, packed)
        lua_rawset(lua, -3)


cdef void unpack_value(State *lua, Unread *packed) noexcept nogil:
    cdef int tag = <int>take_integer(lua, packed, 1), unused
    cdef size_t size
    charge(sandbox_of(lua), 2 * FIELD_STEPS)
    luaL_checkstack(lua, 2, "too many return values at once; use unpack_one or unpack_limit instead.")
    if tag < 0x80 or tag >= 0xE0:
        lua_pushnumber(lua, <signed char>tag)
    elif tag < 0xA0:
        unpack_table(lua, packed, tag & 15, tag < 0x90)
    elif tag < 0xC0 or 0xD9 <= tag <= 0xDB:
        size = tag & 31 if tag < 0xC0 else take_integer(lua, packed, 1 << (tag - 0xD9))
        lua_pushlstring(lua, take_bytes(lua, packed, size), size)
    elif tag == 0xC0:
        lua_pushnil(lua)
    elif tag == 0xC2 or tag == 0xC3:
        lua_pushboolean(lua, tag & 1)
    elif tag == 0xCA or tag == 0xCB:
        size = 4 << (tag & 1)
        lua_pushnumber(lua, real_at(take_bytes(lua, packed, size), size, True))
    elif 0xCC <= tag <= 0xD3:
        size = 1 << (tag & 3)
        unused = 64 - 8 * size if tag >= 0xD0 else 0  # as in Redis, an unsigned number of 64 bits has a sign too
        lua_pushnumber(lua, <double>(<int64_t>(take_integer(lua, packed, size) << unused) >> unused))
    elif tag >= 0xDC:
        unpack_table(lua, packed, take_integer(lua, packed, 2 << (tag & 1)), tag >= 0xDE)
    else:
        luaL_error(lua, "Bad data format in input.")


cdef int unpack_values(State *lua, int limit, int offset) noexcept nogil:
    # Without a limit and an offset: all values. Otherwise the next offset, or -1 at the end, comes before them.
    cdef size_t size
    cdef const char *data = luaL_checklstring(lua, 1, &size)
    cdef bint is_all = limit == 0 and offset == 0
    cdef int count = 0
    if offset < 0 or limit < 0:
        return luaL_error(lua, "Invalid request to unpack with offset of %d and limit of %d.", offset, <int>size)
    if <size_t>offset > size:
        return luaL_error(lua, "Start offset %d greater than input length %d.", offset, <int>size)
    cdef Unread packed = Unread(data + offset, data + size)
    lua_settop(lua, 1)
    while packed.at < packed.end and (is_all or count < limit):
        unpack_value(lua, &packed)
        count += 1
    if is_all:
        return count
    lua_pushnumber(lua, packed.at - data if packed.at < packed.end else -1)
    lua_insert(lua, 2)
    return count + 1


cdef int cmsgpack_unpack(State *lua) noexcept nogil:
    return unpack_values(lua, 0, 0)


cdef int cmsgpack_unpack_one(State *lua) noexcept nogil:
    return unpack_values(lua, 1, <int>luaL_optinteger(lua, 2, 0))


cdef int cmsgpack_unpack_limit(State *lua) noexcept nogil:
    cdef int limit = <int>luaL_checkinteger(lua, 2)
    return unpack_values(lua, limit, <int>luaL_optinteger(lua, 3, 0))


cdef void open_cmsgpack(State *lua) noexcept nogil:
    lua_createtable(lua, 0, 0)
    set_function(lua, "pack", cmsgpack_pack)
    set_function(lua, "unpack", cmsgpack_unpack)
    set_function(lua, "unpack_one", cmsgpack_unpack_one)
    set_function(lua, "unpack_limit", cmsgpack_unpack_limit)
    set_text(lua, "_NAME", "cmsgpack")
    set_text(lua, "_VERSION", "lua-cmsgpack 0.4.0")
