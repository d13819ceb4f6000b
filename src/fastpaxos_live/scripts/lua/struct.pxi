# The library `struct`: values as the bytes of C types.

cdef enum:
    INTEGER_BYTES_MAX = 32
    ALIGNMENT_MAX = 8

cdef struct Layout:
    const char *rest  # of the format
    bint is_big_endian  # by the last `<` or `>`
    size_t alignment  # by the last `!`
    char kind  # the letter of the current field
    size_t size  # its bytes; 0 if they depend on the value
    size_t padding  # before it


cdef void begin_layout(State *lua, Layout *layout) noexcept nogil:
    layout.rest = luaL_checklstring(lua, 1, NULL)
    layout.is_big_endian, layout.alignment = False, 1
    charge(sandbox_of(lua), 4 * lua_objlen(lua, 1))


cdef size_t take_count(State *lua, Layout *layout, size_t absent) noexcept nogil:
    cdef size_t count = 0
    if not c'0' <= layout.rest[0] <= c'9':
        return absent
    while c'0' <= layout.rest[0] <= c'9':
        count = 10 * count + (layout.rest[0] - c'0')
        if count > INT32_MAX:
            luaL_error(lua, "integral size overflow")
        layout.rest += 1
    return count


cdef void take_option(State *lua, Layout *layout) noexcept nogil:
    if layout.kind == c'<' or layout.kind == c'>':
        layout.is_big_endian = layout.kind == c'>'
    elif layout.kind == c'!':
        layout.alignment = take_count(lua, layout, ALIGNMENT_MAX)
        if layout.alignment == 0 or layout.alignment & (layout.alignment - 1):
            luaL_error(lua, "alignment %d is not a power of 2", <int>layout.alignment)
    elif layout.kind != c' ':
        luaL_argerror(lua, 1, lua_pushfstring(lua, "invalid format option '%c'", <int>layout.kind))


cdef bint next_field(State *lua, Layout *layout, size_t offset, bint is_lenient) noexcept nogil:
    # False at the end of the format. struct.size is lenient: it skips letters and digits that mean nothing.
    cdef size_t unit
    while True:
        layout.kind = layout.rest[0]
        if not layout.kind:
            return False
        layout.rest += 1
        if strchr("bBhHlLTiIfdxcs", layout.kind) != NULL:
            break
        if not (is_lenient and is_in_class(layout.kind, c'w')):
            take_option(lua, layout)
    if layout.kind == c'c':
        layout.size = take_count(lua, layout, 1)
    elif layout.kind == c'i' or layout.kind == c'I':
        layout.size = take_count(lua, layout, 4)
        if layout.size > INTEGER_BYTES_MAX:
            luaL_error(lua, "integral size %d is larger than limit of %d", <int>layout.size, INTEGER_BYTES_MAX)
    elif strchr("lLTd", layout.kind) != NULL:
        layout.size = 8
    else:
        layout.size = 4 if layout.kind == c'f' else 2 if layout.kind | 32 == c'h' else layout.kind != c's'
    unit = min(layout.size, layout.alignment)
    layout.padding = 0 if unit == 0 or layout.kind == c'c' else (unit - (offset & (unit - 1))) & (unit - 1)
    return True


cdef uint64_t as_unsigned(double number) noexcept nogil:
    # What a cast gives on x86-64, on every processor.
    if number >= 9223372036854775808.0:
        return <uint64_t>number if number < 18446744073709551616.0 else 0
    return <uint64_t>truncated(number)


cdef int struct_pack(State *lua) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    cdef Layout layout
    cdef size_t start = box.size, size
    cdef int index = 1
    cdef const char *text
    begin_layout(lua, &layout)
    lua_pushnil(lua)  # in Redis, the first missing value is a nil
    while next_field(lua, &layout, box.size - start, False):
        put_integer(box, 0, layout.padding + (layout.kind == c'x'), False)
        if layout.kind == c'x':
            continue
        index += 1
        if layout.kind == c'c' or layout.kind == c's':
            text = luaL_checklstring(lua, index, &size)
            if size < layout.size:
                luaL_argerror(lua, index + 1, "string too short")
            put(box, text, (layout.size or size) + (layout.kind == c's'))
        elif layout.kind == c'f' or layout.kind == c'd':
            put_real(box, luaL_checknumber(lua, index), layout.size, layout.is_big_endian)
        else:
            put_integer(box, as_unsigned(luaL_checknumber(lua, index)), layout.size, layout.is_big_endian)
    return push_output(lua, box, start)


cdef double number_in_field(const char *data, Layout *layout) noexcept nogil:
    if layout.kind == c'f' or layout.kind == c'd':
        return real_at(data, layout.size, layout.is_big_endian)
    cdef uint64_t bits = integer_at(data, layout.size, layout.is_big_endian)
    cdef uint64_t sign = ~0ULL << ((8 * layout.size - 1) & 63)
    if layout.kind < c'a':
        return <double>bits
    return <double><int64_t>(bits | sign if bits & sign else bits)


cdef int struct_unpack(State *lua) noexcept nogil:
    cdef Layout layout
    cdef size_t size
    cdef int count = 0
    cdef const char *end
    begin_layout(lua, &layout)
    cdef const char *data = luaL_checklstring(lua, 2, &size)
    cdef size_t at = <size_t>luaL_optinteger(lua, 3, 1)
    if at == 0:
        luaL_argerror(lua, 3, "offset must be 1 or greater")
    at -= 1
    if at > size and layout.rest[0]:
        luaL_argerror(lua, 2, "data string too short")
    while next_field(lua, &layout, at, False):
        if layout.padding + layout.size > size - at:
            luaL_argerror(lua, 2, "data string too short")
        at += layout.padding
        luaL_checkstack(lua, 2, "too many results")
        if layout.kind == c'c' and layout.size == 0:
            if count == 0 or not lua_isnumber(lua, -1):
                luaL_error(lua, "format 'c0' needs a previous size")
            layout.size = as_unsigned(lua_tonumber(lua, -1))
            pop(lua, 1)
            count -= 1
            if layout.size > size - at:
                luaL_argerror(lua, 2, "data string too short")
        if layout.kind == c's':
            end = <const char *>memchr(data + at, 0, size - at)
            if end == NULL:
                luaL_error(lua, "unfinished string in data")
            layout.size = end - (data + at) + 1
        if layout.kind == c'c' or layout.kind == c's':
            lua_pushlstring(lua, data + at, layout.size - (layout.kind == c's'))
        elif layout.kind != c'x':
            lua_pushnumber(lua, number_in_field(data + at, &layout))
        count += layout.kind != c'x'
        at += layout.size
    lua_pushnumber(lua, <ssize_t>(at + 1))
    return count + 1


cdef int struct_size(State *lua) noexcept nogil:
    cdef Layout layout
    cdef size_t size = 0
    begin_layout(lua, &layout)
    while next_field(lua, &layout, size, True):
        if layout.kind == c's':
            luaL_argerror(lua, 1, "option 's' has no fixed size")
        if layout.kind == c'c' and layout.size == 0:
            luaL_argerror(lua, 1, "option 'c0' has no fixed size")
        size += layout.padding + layout.size
    lua_pushnumber(lua, size)
    return 1


cdef void open_struct(State *lua) noexcept nogil:
    lua_createtable(lua, 0, 0)
    set_function(lua, "pack", struct_pack)
    set_function(lua, "unpack", struct_unpack)
    set_function(lua, "size", struct_size)
