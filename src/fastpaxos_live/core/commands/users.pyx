# The table of users (spec/rights.py) is the only entry of a database that no client can select. So snapshots, checksums
# and the scrubber work as for keys. No request encodes OP_USERS: the driver makes it.

cdef enum:
    KEYS_MOVABLE = -1  # in place of a position: only the operation tells which arguments are keys

cdef struct RespRights:  # what a command needs
    uint32_t categories  # as bits
    int first            # position of its first key; 0: it has none
    int last             # position of its last key; -1: the last argument
    int step             # between two keys
    uint32_t uses[2]     # of the first key, and of the others
    bint is_container    # its first argument is a subcommand
    Twins twins          # of an own command

cdef RespRights resp_rights_of[RESP_ROWS]  # by the row of the command
cdef uint32_t resp_users_categories        # of ACL SETUSER, ACL DELUSER and CONFIG SET
cdef Twins resp_value_twins                # of the test IF VALUE in FPL.MULTIOP
cdef const char *USERS_KEY = b"users"


cdef void resp_rights(
    const char *text, uint32_t categories, int first, int last, int step, uint32_t uses, uint32_t other_uses,
    bint is_container
) noexcept nogil:
    # Add a row of generated/commands.pxi.
    cdef RespRights *rights = &resp_rights_of[resp_named(text) - resp_commands]
    rights.categories, rights.is_container = categories, is_container
    rights.first, rights.last, rights.step = first, last, step
    rights.uses[0], rights.uses[1] = uses, other_uses


cdef Twins *resp_twins_of(const char *text) noexcept nogil:
    return &resp_rights_of[resp_named(text) - resp_commands].twins


cdef void resp_add_twin(Twins *twins, const char *text, const char *word, uint32_t categories) noexcept nogil:
    # Add a row of generated/commands.pxi.
    expect(twins.count < sizeof(twins.each) // sizeof(Twin), b"the twins of a command must fit into its row")
    cdef Twin *twin = &twins.each[twins.count]
    memcpy(twin.name, text, strlen(text))
    twin.categories, twin.word = categories, word
    twins.count += 1


cdef const RespCommand *resp_named(const char *text) noexcept nogil:
    cdef RespName name
    resp_name(text, strlen(text), &name)
    return resp_row(&name)


cdef Entry *db_stored_users(Databases *all) noexcept nogil:
    # Return the entry with the table, or NULL if the log has had none.
    cdef Entry *entry = db_entry(all.of[USERS_AT], USERS_KEY, strlen(USERS_KEY))
    if entry != NULL:
        db_verify_long(all.of[USERS_AT], entry)
    return entry


cdef void db_run_users(DbCall *call) noexcept nogil:
    # Replace the table if it still has the revision from which the new one was made.
    cdef Entry *entry = db_stored_users(call.all)
    cdef Item item
    if <uint64_t>call.arg != (0 if entry == NULL else users_revision(db_value(entry), entry.value_size)):
        reply_integer(call.out, 0)
        return
    db_item(call.items, &item)
    call.all.used |= <uint32_t>1 << USERS_AT
    db_put(call.all.of[USERS_AT], USERS_KEY, strlen(USERS_KEY), item.value, item.value_size, 0, FORM_SET)
    call.all.has_new_users = True
    reply_integer(call.out, 1)
