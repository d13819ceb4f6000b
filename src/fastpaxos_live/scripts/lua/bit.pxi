# The library `bit`: operations on numbers as 32-bit integers.


cdef uint32_t bits_at(State *lua, int index) noexcept nogil:
    # The sum rounds to an integer, which is then in the low bits of the mantissa.
    cdef double shifted = luaL_checknumber(lua, index) + 6755399441055744.0
    cdef uint32_t bits
    memcpy(&bits, &shifted, sizeof(bits))
    return bits


cdef inline int push_bits(State *lua, uint32_t bits) noexcept nogil:
    lua_pushnumber(lua, <int32_t>bits)
    return 1


cdef int combine(State *lua, char operator) noexcept nogil:
    cdef uint32_t bits = bits_at(lua, 1), other
    cdef int index
    for index in range(lua_gettop(lua), 1, -1):
        other = bits_at(lua, index)
        bits = bits & other if operator == c'&' else bits | other if operator == c'|' else bits ^ other
    return push_bits(lua, bits)


cdef int bit_band(State *lua) noexcept nogil:
    return combine(lua, c'&')


cdef int bit_bor(State *lua) noexcept nogil:
    return combine(lua, c'|')


cdef int bit_bxor(State *lua) noexcept nogil:
    return combine(lua, c'^')


cdef int bit_tobit(State *lua) noexcept nogil:
    return push_bits(lua, bits_at(lua, 1))


cdef int bit_bnot(State *lua) noexcept nogil:
    return push_bits(lua, ~bits_at(lua, 1))


cdef int bit_lshift(State *lua) noexcept nogil:
    cdef uint32_t bits = bits_at(lua, 1)
    return push_bits(lua, bits << (bits_at(lua, 2) & 31))


cdef int bit_rshift(State *lua) noexcept nogil:
    cdef uint32_t bits = bits_at(lua, 1)
    return push_bits(lua, bits >> (bits_at(lua, 2) & 31))


cdef int bit_arshift(State *lua) noexcept nogil:
    cdef int32_t bits = <int32_t>bits_at(lua, 1)
    return push_bits(lua, <uint32_t>(bits >> <int>(bits_at(lua, 2) & 31)))


cdef int bit_rol(State *lua) noexcept nogil:
    cdef uint64_t twice = bits_at(lua, 1) * 0x100000001ULL
    return push_bits(lua, <uint32_t>(twice << (bits_at(lua, 2) & 31) >> 32))


cdef int bit_ror(State *lua) noexcept nogil:
    cdef uint64_t twice = bits_at(lua, 1) * 0x100000001ULL
    return push_bits(lua, <uint32_t>(twice >> (bits_at(lua, 2) & 31)))


cdef int bit_bswap(State *lua) noexcept nogil:
    cdef uint32_t bits = bits_at(lua, 1)
    return push_bits(lua, <uint32_t>integer_at(<const char *>&bits, 4, True))


cdef int bit_tohex(State *lua) noexcept nogil:
    cdef uint32_t bits = bits_at(lua, 1)
    cdef int64_t digits = 8 if lua_type(lua, 2) == NONE else <int32_t>bits_at(lua, 2)
    cdef char text[9]
    if digits < 0:
        snprintf(text, sizeof(text), "%08X", bits)
    else:
        snprintf(text, sizeof(text), "%08x", bits)
    lua_pushstring(lua, text + 8 - min(max(digits, -digits), 8))
    return 1


cdef void open_bit(State *lua) noexcept nogil:
    lua_createtable(lua, 0, 0)
    set_function(lua, "tobit", bit_tobit)
    set_function(lua, "bnot", bit_bnot)
    set_function(lua, "band", bit_band)
    set_function(lua, "bor", bit_bor)
    set_function(lua, "bxor", bit_bxor)
    set_function(lua, "lshift", bit_lshift)
    set_function(lua, "rshift", bit_rshift)
    set_function(lua, "arshift", bit_arshift)
    set_function(lua, "rol", bit_rol)
    set_function(lua, "ror", bit_ror)
    set_function(lua, "bswap", bit_bswap)
    set_function(lua, "tohex", bit_tohex)
