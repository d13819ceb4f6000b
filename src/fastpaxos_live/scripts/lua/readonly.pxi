# Read-only tables. Redis changes Lua for them; here such a table is an empty proxy, whose metatable leads to the
# table with its fields. The functions of Lua that bypass metatables are wrapped (standard.pxi).
#
# A proxy is known by `refuse_change` in its metatable, a function that no script can get. A table of all proxies would
# be ordered by their addresses, and so would the collector's work, on which the steps of a script depend.


cdef int refuse_change(State *lua) noexcept nogil:
    return luaL_error(lua, "Attempt to modify a readonly table")


cdef int refuse_global(State *lua) noexcept nogil:
    if not lua_isstring(lua, 2):
        return luaL_error(lua, "Second argument to luaProtectedTableError must be a string or number")
    return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'", text_at(lua, 2))


cdef void show_through(State *lua, int proxy) noexcept nogil:
    # Pops a table, whose fields the proxy at an absolute index has from now on.
    lua_getmetatable(lua, proxy)
    lua_insert(lua, -2)
    lua_setfield(lua, -2, "__index")
    pop(lua, 1)


cdef void protect(State *lua) noexcept nogil:
    # Replaces the table on top by its proxy.
    lua_createtable(lua, 0, 0)
    lua_createtable(lua, 1, 2)
    lua_pushcclosure(lua, refuse_change, 0)
    lua_rawseti(lua, -2, 1)
    set_function(lua, "__newindex", refuse_change)
    lua_setmetatable(lua, -2)
    lua_insert(lua, -2)
    show_through(lua, lua_gettop(lua) - 1)


cdef void make_strict(State *lua) noexcept nogil:
    # Makes it an error to read a field that the table on top lacks.
    lua_createtable(lua, 0, 1)
    set_function(lua, "__index", refuse_global)
    lua_setmetatable(lua, -2)


cdef bint unprotect(State *lua, int index) noexcept nogil:
    # If there is a proxy at an absolute index, replaces it by its table, which no script may get.
    if lua_type(lua, index) != TABLE or not lua_getmetatable(lua, index):
        return False
    lua_rawgeti(lua, -1, 1)
    cdef bint is_proxy = lua_tocfunction(lua, -1) == refuse_change
    pop(lua, 1)
    if is_proxy:
        lua_getfield(lua, -1, "__index")
        lua_replace(lua, index)
    pop(lua, 1)
    return is_proxy


cdef inline void check_writable(State *lua) noexcept nogil:
    if unprotect(lua, 1):
        lua_pushstring(lua, "Attempt to modify a readonly table")
        lua_error(lua)
