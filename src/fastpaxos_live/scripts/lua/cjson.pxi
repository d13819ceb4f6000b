# The library `cjson`, with the options and errors of lua-cjson 2.1.0. Each function has its options as an upvalue.

cdef struct Json:
    State *lua  # where values are pushed
    Sandbox *box  # for the output, in which strings are unescaped
    JsonOptions *options  # of this copy of the library
    const char *text  # that is decoded; a NUL ends it
    const char *at  # the next byte to read
    const char *token  # where the last token began
    const char *found  # its name, or what is wrong with it
    int depth  # of nesting


cdef inline JsonOptions *json_options(State *lua) noexcept nogil:
    return <JsonOptions *>lua_touserdata(lua, UPVALUE)


cdef inline void reset_json(JsonOptions *options) noexcept nogil:
    options[0] = JsonOptions(0, 2, 10, 1000, 1000, 14, 1, 0, 1)


cdef void begin_json(State *lua, Json *json) noexcept nogil:
    if lua_gettop(lua) != 1:
        luaL_argerror(lua, 1, "expected 1 argument")
    json.lua, json.box, json.options, json.depth = lua, sandbox_of(lua), json_options(lua), 0


cdef void refuse_value(Json *json, int index, const char *reason) noexcept nogil:
    luaL_error(json.lua, "Cannot serialise %s: %s", type_name(json.lua, index), reason)


cdef void encode_string(Json *json, int index) noexcept nogil:
    cdef size_t size, i, done = 0
    cdef const char *text = lua_tolstring(json.lua, index, &size)
    cdef const char *special = "\"\\/\b\t\n\f\r"
    cdef const char *found
    cdef unsigned char byte
    cdef char escaped[8]
    charge(json.box, size // 4)
    put_byte(json.box, c'"')
    for i in range(size):
        byte = text[i]
        if byte >= 32 and byte != 127 and byte != c'"' and byte != c'\\' and byte != c'/':
            continue
        put(json.box, text + done, i - done)
        done = i + 1
        found = <const char *>memchr(special, byte, 8)
        if found != NULL:
            put_byte(json.box, c'\\')
            put_byte(json.box, (<const char *>"\"\\/btnfr")[found - special])
        else:
            charge(json.box, 16)
            put(json.box, escaped, snprintf(escaped, sizeof(escaped), "\\u%04x", byte))
    put(json.box, text + done, size - done)
    put_byte(json.box, c'"')


cdef void encode_number(Json *json, int index) noexcept nogil:
    cdef double number = lua_tonumber(json.lua, index)
    cdef char digits[NUMBER_BYTES]
    if not isfinite(number) and json.options.encode_invalid == 0:
        refuse_value(json, index, "must not be NaN or Inf")
    if not isfinite(number) and json.options.encode_invalid == 2:
        put_text(json.box, "null")
    elif number != number:
        put_text(json.box, "nan")
    else:
        put(json.box, digits, print_number(json.box, digits, number, json.options.precision))


cdef void encode_object(Json *json, int table) noexcept nogil:
    cdef bint is_first = True
    put_byte(json.box, c'{')
    lua_pushnil(json.lua)
    while lua_next(json.lua, table):
        if not is_first:
            put_byte(json.box, c',')
        is_first = False
        if lua_type(json.lua, -2) == STRING:
            encode_string(json, -2)
        elif lua_type(json.lua, -2) == NUMBER:
            put_byte(json.box, c'"')
            encode_number(json, -2)
            put_byte(json.box, c'"')
        else:
            refuse_value(json, -2, "table key must be a number or string")
        put_byte(json.box, c':')
        encode_value(json)
    put_byte(json.box, c'}')


cdef void encode_table(Json *json) noexcept nogil:
    cdef JsonOptions *options = json.options
    cdef int table = lua_gettop(json.lua), i
    cdef int64_t count
    json.depth += 1
    if json.depth > options.encode_depth or not lua_checkstack(json.lua, 3):
        luaL_error(json.lua, "Cannot serialise, excessive nesting (%d)", json.depth)
    unprotect(json.lua, table)
    cdef int64_t last = last_index(json.lua, json.box, table, &count)
    if options.sparse_ratio and last > count * options.sparse_ratio and last > options.sparse_safe:
        if not options.sparse_convert:
            refuse_value(json, table, "excessively sparse array")
        last = 0
    if last > 0:
        for i in range(last):
            put_byte(json.box, c',' if i else c'[')
            lua_rawgeti(json.lua, table, i + 1)
            encode_value(json)
        put_byte(json.box, c']')
    else:
        encode_object(json, table)
    json.depth -= 1


cdef void encode_value(Json *json) noexcept nogil:
    # Pops it.
    cdef int kind = lua_type(json.lua, -1)
    charge(json.box, FIELD_STEPS)
    if kind == STRING:
        encode_string(json, -1)
    elif kind == NUMBER:
        encode_number(json, -1)
    elif kind == TABLE:
        encode_table(json)
    elif kind == BOOLEAN:
        put_text(json.box, <const char *>"true" if lua_toboolean(json.lua, -1) else <const char *>"false")
    elif kind == NIL or kind == POINTER:
        put_text(json.box, "null")
    else:
        refuse_value(json, -1, "type not supported")
    pop(json.lua, 1)


cdef int cjson_encode(State *lua) noexcept nogil:
    cdef Json json
    begin_json(lua, &json)
    cdef size_t start = json.box.size
    encode_value(&json)
    return push_output(lua, json.box, start)


cdef int code_unit(const char *at) noexcept nogil:
    # Returns the number in an escape such as \u20ac, or -1.
    cdef int unit = 0, i
    if at[0] != c'\\' or at[1] != c'u':
        return -1
    for i in range(2, 6):
        if not is_in_class(at[i], c'x'):
            return -1
        unit = unit << 4 | (at[i] - c'0' if at[i] <= c'9' else (at[i] | 32) - c'a' + 10)
    return unit


cdef bint take_unicode(Json *json) noexcept nogil:
    cdef int point = code_unit(json.at), low, more
    if point < 0 or 0xDC00 <= point <= 0xDFFF:
        return False
    if 0xD800 <= point < 0xDC00:
        low = code_unit(json.at + 6)
        if not 0xDC00 <= low <= 0xDFFF:
            return False
        point = 0x10000 + ((point & 0x3FF) << 10 | low & 0x3FF)
        json.at += 6
    json.at += 6
    more = (point >= 0x80) + (point >= 0x800) + (point >= 0x10000)
    put_byte(json.box, (0xFF80 >> more if more else 0) | point >> 6 * more)
    while more:
        more -= 1
        put_byte(json.box, 0x80 | point >> 6 * more & 63)
    return True


cdef char bad_token(Json *json, const char *mistake) noexcept nogil:
    json.token, json.found = json.at, mistake
    return c'?'


cdef char take_string(Json *json) noexcept nogil:
    cdef size_t start = json.box.size, plain
    cdef const char *letters = "\"\\/btnfr"
    cdef const char *found
    json.at += 1
    while True:
        plain = strcspn(json.at, "\"\\")
        put(json.box, json.at, plain)
        json.at += plain
        if json.at[0] == c'"':
            break
        if not json.at[0]:
            return bad_token(json, "unexpected end of string")
        charge(json.box, FIELD_STEPS)
        found = <const char *>memchr(letters, json.at[1], 8)
        if found != NULL:
            put_byte(json.box, (<const char *>"\"\\/\b\t\n\f\r")[found - letters])
            json.at += 2
        elif json.at[1] != c'u':
            return bad_token(json, "invalid escape code")
        elif not take_unicode(json):
            return bad_token(json, "invalid unicode escape code")
    json.at += 1
    push_output(json.lua, json.box, start)
    json.found = "T_STRING"
    return c'"'


cdef bint is_beyond_json(const char *at) noexcept nogil:
    # Whether a number begins here that C reads, but JSON lacks.
    if at[0] == c'+':
        return True
    at += at[0] == c'-'
    if at[0] == c'0':
        return at[1] | 32 == c'x' or c'0' <= at[1] <= c'9'
    return not strncasecmp(at, "inf", 3) or not strncasecmp(at, "nan", 3)


cdef char take_scalar(Json *json) noexcept nogil:
    cdef char *end
    cdef bint is_beyond = is_beyond_json(json.at), is_true = not strncmp(json.at, "true", 4)
    if is_true or not strncmp(json.at, "false", 5):
        lua_pushboolean(json.lua, is_true)
        json.at += 5 - is_true
        json.found = "T_BOOLEAN"
    elif not strncmp(json.at, "null", 4):
        lua_pushlightuserdata(json.lua, NULL)
        json.at += 4
        json.found = "T_NULL"
    elif json.at[0] == c'-' or c'0' <= json.at[0] <= c'9' or is_beyond and json.options.decode_invalid:
        charge(json.box, PRINT_STEPS // 4)
        lua_pushnumber(json.lua, strtod(json.at, &end))
        if end == json.at or is_beyond and not json.options.decode_invalid:
            return bad_token(json, "invalid number")
        json.at = end
        json.found = "T_NUMBER"
    else:
        return bad_token(json, "invalid token")
    return c'v'


cdef char take_token(Json *json) noexcept nogil:
    # Returns punctuation as it is, NUL at the end, `?` for a mistake; a string (`"`) or other scalar (`v`) is pushed.
    charge(json.box, FIELD_STEPS)
    while json.at[0] == c' ' or json.at[0] == c'\t' or is_line_end(json.at[0]):
        json.at += 1
    json.token = json.at
    cdef char first = json.at[0]
    if first == c'{':
        json.found = "T_OBJ_BEGIN"
    elif first == c'}':
        json.found = "T_OBJ_END"
    elif first == c'[':
        json.found = "T_ARR_BEGIN"
    elif first == c']':
        json.found = "T_ARR_END"
    elif first == c':':
        json.found = "T_COLON"
    elif first == c',':
        json.found = "T_COMMA"
    elif first == 0:
        json.found = "T_END"
    else:
        return take_string(json) if first == c'"' else take_scalar(json)
    json.at += first != 0
    return first


cdef void expect(Json *json, bint is_there, const char *expected) noexcept nogil:
    if not is_there:
        luaL_error(json.lua, "Expected %s but found %s at character %d", expected, json.found,
                   <int>(json.token - json.text + 1))


cdef void decode_members(Json *json, char closing) noexcept nogil:
    cdef int count = 0
    cdef char token = take_token(json)
    if token == closing:
        return
    while True:
        if closing == c'}':
            expect(json, token == c'"', "object key string")
            expect(json, take_token(json) == c':', "colon")
            decode_value(json, take_token(json))
            lua_rawset(json.lua, -3)
        else:
            decode_value(json, token)
            count += 1
            lua_rawseti(json.lua, -2, count)
        token = take_token(json)
        if token == closing:
            return
        if closing == c'}':
            expect(json, token == c',', "comma or object end")
        expect(json, token == c',', "comma or array end")
        token = take_token(json)


cdef void decode_value(Json *json, char token) noexcept nogil:
    if token != c'{' and token != c'[':
        expect(json, token == c'"' or token == c'v', "value")
        return
    json.depth += 1
    if json.depth > json.options.decode_depth or not lua_checkstack(json.lua, 4):
        luaL_error(json.lua, "Found too many nested data structures (%d) at character %d", json.depth,
                   <int>(json.at - json.text))
    lua_createtable(json.lua, 0, 0)
    decode_members(json, c'}' if token == c'{' else c']')
    json.depth -= 1


cdef int cjson_decode(State *lua) noexcept nogil:
    cdef Json json
    cdef size_t size
    begin_json(lua, &json)
    json.text = json.at = luaL_checklstring(lua, 1, &size)
    charge(json.box, size // 8)
    if size >= 2 and not (json.text[0] and json.text[1]):
        return luaL_error(lua, "JSON parser does not support UTF-16 or UTF-32")
    decode_value(&json, take_token(&json))
    expect(&json, take_token(&json) == 0, "the end")
    return 1


cdef JsonOptions *begin_option(State *lua, int count) noexcept nogil:
    if lua_gettop(lua) > count:
        luaL_argerror(lua, count + 1, "found too many arguments")
    lua_settop(lua, count)
    return json_options(lua)


cdef int number_option(State *lua, int index, int *option, int low, int high) noexcept nogil:
    # Sets an option unless the argument is nil, and pushes it.
    cdef int value = <int>luaL_optinteger(lua, index, option[0])
    if not low <= value <= high:
        luaL_argerror(lua, 1, lua_pushfstring(lua, "expected integer between %d and %d", low, high))
    option[0] = value
    lua_pushnumber(lua, value)
    return 1


cdef int switch_option(State *lua, int *option, bint may_be_null) noexcept nogil:
    cdef const char *names[4]
    names[0], names[1], names[2], names[3] = "off", "on", NULL, NULL
    if may_be_null:
        names[2] = "null"
    if lua_type(lua, 1) == BOOLEAN:
        option[0] = lua_toboolean(lua, 1)
    elif lua_type(lua, 1) != NIL:
        option[0] = luaL_checkoption(lua, 1, NULL, names)
    if option[0] == 2:
        lua_pushstring(lua, "null")
    else:
        lua_pushboolean(lua, option[0])
    return 1


cdef int cjson_encode_sparse_array(State *lua) noexcept nogil:
    cdef JsonOptions *options = begin_option(lua, 3)
    switch_option(lua, &options.sparse_convert, False)
    number_option(lua, 2, &options.sparse_ratio, 0, INT32_MAX)
    number_option(lua, 3, &options.sparse_safe, 0, INT32_MAX)
    return 3


cdef int cjson_encode_max_depth(State *lua) noexcept nogil:
    return number_option(lua, 1, &begin_option(lua, 1).encode_depth, 1, INT32_MAX)


cdef int cjson_decode_max_depth(State *lua) noexcept nogil:
    return number_option(lua, 1, &begin_option(lua, 1).decode_depth, 1, INT32_MAX)


cdef int cjson_encode_number_precision(State *lua) noexcept nogil:
    return number_option(lua, 1, &begin_option(lua, 1).precision, 1, 14)


cdef int cjson_encode_keep_buffer(State *lua) noexcept nogil:
    return switch_option(lua, &begin_option(lua, 1).keep_buffer, False)


cdef int cjson_encode_invalid_numbers(State *lua) noexcept nogil:
    return switch_option(lua, &begin_option(lua, 1).encode_invalid, True)


cdef int cjson_decode_invalid_numbers(State *lua) noexcept nogil:
    return switch_option(lua, &begin_option(lua, 1).decode_invalid, False)


cdef int cjson_new(State *lua) noexcept nogil:
    reset_json(<JsonOptions *>lua_newuserdata(lua, sizeof(JsonOptions)))
    open_cjson(lua)
    return 1


cdef void set_json_function(State *lua, const char *name, Function function) noexcept nogil:
    lua_pushvalue(lua, -2)
    lua_pushcclosure(lua, function, 1)
    lua_setfield(lua, -2, name)


cdef void open_cjson(State *lua) noexcept nogil:
    # Replaces the options on top by a library that uses them.
    lua_createtable(lua, 0, 0)
    set_json_function(lua, "encode", cjson_encode)
    set_json_function(lua, "decode", cjson_decode)
    set_json_function(lua, "encode_sparse_array", cjson_encode_sparse_array)
    set_json_function(lua, "encode_max_depth", cjson_encode_max_depth)
    set_json_function(lua, "decode_max_depth", cjson_decode_max_depth)
    set_json_function(lua, "encode_number_precision", cjson_encode_number_precision)
    set_json_function(lua, "encode_keep_buffer", cjson_encode_keep_buffer)
    set_json_function(lua, "encode_invalid_numbers", cjson_encode_invalid_numbers)
    set_json_function(lua, "decode_invalid_numbers", cjson_decode_invalid_numbers)
    set_function(lua, "new", cjson_new)
    lua_pushlightuserdata(lua, NULL)
    lua_setfield(lua, -2, "null")
    set_text(lua, "_NAME", "cjson")
    set_text(lua, "_VERSION", "2.1.0")
    lua_remove(lua, -2)
