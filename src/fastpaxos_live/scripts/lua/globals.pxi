# The globals that scripts see: only those listed here. All code has one read-only table of globals, which shows the
# fields of the current mode.

cdef enum:  # keys of the registry
    SCRIPT = 1  # the globals of EVAL
    CALLBACK = 2  # the globals of FCALL
    LIBRARY = 3  # the globals of a library while it is loaded
    STRICT_METATABLE = 4  # what getmetatable(_G) gives
    ERROR_HANDLER = 5

cdef const char *LISTED = (
    b"_VERSION assert collectgarbage error gcinfo getmetatable ipairs load loadstring next pairs pcall rawequal rawget "
    b"rawset select setmetatable tonumber tostring type unpack xpcall "
    b"coroutine string table math os cjson cmsgpack struct bit "
)


cdef void add_library(State *lua, const char *name) noexcept nogil:
    protect(lua)
    lua_setfield(lua, -2, name)


cdef void open_libraries(State *lua, Sandbox *box) noexcept nogil:
    # Pushes a table with all of them.
    open_base(lua)
    open_coroutine(lua)
    add_library(lua, "coroutine")
    open_string(lua)
    add_library(lua, "string")
    open_table(lua)
    add_library(lua, "table")
    open_math(lua)
    add_library(lua, "math")
    open_os(lua)
    add_library(lua, "os")
    lua_pushlightuserdata(lua, &box.json)
    open_cjson(lua)
    add_library(lua, "cjson")
    open_cmsgpack(lua)
    add_library(lua, "cmsgpack")
    open_struct(lua)
    add_library(lua, "struct")
    open_bit(lua)
    add_library(lua, "bit")


cdef void hide_string_metatable(State *lua, int libraries) noexcept nogil:
    lua_pushstring(lua, "")
    lua_getmetatable(lua, -1)
    lua_getfield(lua, libraries, "string")
    wrap_in_table(lua, "__index")
    add_library(lua, "__metatable")
    pop(lua, 2)


cdef void copy_listed(State *lua, int libraries) noexcept nogil:
    cdef const char *name = LISTED
    cdef const char *end
    while name[0]:
        end = strchr(name, c' ')
        lua_pushlstring(lua, name, end - name)
        lua_pushvalue(lua, -1)
        lua_rawget(lua, libraries)
        lua_rawset(lua, -3)
        name = end + 1
    lua_pushvalue(lua, GLOBALS)
    lua_setfield(lua, -2, "_G")


cdef void open_globals(State *lua, Sandbox *box) noexcept nogil:
    cdef int mode
    open_libraries(lua, box)
    hide_string_metatable(lua, 1)
    lua_createtable(lua, 0, 0)
    protect(lua)
    lua_replace(lua, GLOBALS)
    for mode in range(SCRIPT, LIBRARY + 1):
        lua_createtable(lua, 0, 64)
        if mode < LIBRARY:
            copy_listed(lua, 1)
        open_redis(lua, mode)
        add_library(lua, "redis")
        lua_getfield(lua, -1, "redis")  # Valkey's name for it
        lua_setfield(lua, -2, "server")
        make_strict(lua)
        lua_rawseti(lua, REGISTRY, mode)
    lua_pushcclosure(lua, refuse_global, 0)
    wrap_in_table(lua, "__index")
    protect(lua)
    lua_rawseti(lua, REGISTRY, STRICT_METATABLE)


cdef inline void enter_mode(State *lua, Sandbox *box, int mode) noexcept nogil:
    if box.mode != mode:
        lua_rawgeti(lua, REGISTRY, mode)
        show_through(lua, GLOBALS)
        box.mode = mode
