# Access: which user a connection has, and whether that user may make its request.
#
# A request is checked when it is parsed, and again before it is executed if the users have changed meanwhile. A
# transaction is checked again as a whole. The master checks what other replicas forward, since they may lag. Applying a
# log entry checks nothing. Requests that the driver answers are checked there.

cdef struct Denial:              # for ACL LOG: see interfaces.Denial
    uint32_t conn                # or COMPLAINT_FORWARDED
    uint32_t user                # its id
    int reason                   # DENIED_COMMAND, DENIED_KEY or DENIED_CHANNEL
    uint32_t database            # of the connection
    bint in_multi                # the request is a part of a transaction
    bint in_script               # the request is a command of a script
    uint64_t at                  # when
    char command[48]             # in lower case, with its subcommand
    uint32_t key_size            # of `key`
    char key[DENIAL_BYTES_MAX]   # the beginning of the key

cdef enum:
    DENIAL_TEXT_BYTES = 320   # of an error that names a user, up to DENIAL_BYTES_MAX, and a command

cdef struct Access:
    Users users            # in force
    uint64_t followed      # the last revision under which the log may be written
    # The command that is being checked.
    Demand demand
    bint is_container      # its first argument is a subcommand
    Buf operation          # has its keys, if they are movable
    Buf denials            # of Denial
    uint64_t strangers_at  # when to look for strangers whose time is up
    char error[DENIAL_TEXT_BYTES]  # the last one that access_word_denial has made


# Logins.
cdef void access_init(Access *access) noexcept nogil:
    users_load(&access.users, NULL, 0)
    access.strangers_at = access.followed = <uint64_t>INSTANCE_MAX


cdef void access_free(Access *access) noexcept nogil:
    users_free(&access.users)
    buf_free(&access.demand.keys)
    buf_free(&access.operation)
    buf_free(&access.denials)


cdef void access_hold_log_after(ReplicaState *replica, uint64_t revision) noexcept nogil:
    # See `interfaces.ReplicaDriver.hold_log_after`.
    cdef const Buf *table = &replica.access.users.table
    replica.access.followed = revision
    log_await_policy(&replica.log, users_revision(table.data, buf_size(table)) > revision)


cdef void access_load(ReplicaState *replica) noexcept nogil:
    # Take the table from the store, and give each connection its new rights.
    cdef Entry *entry = db_stored_users(&replica.dbs)
    cdef Clients *clients
    cdef uint32_t peer, i
    expect(replica.access.users.configured >= LOGIN_ANONYMOUS, b"the default user must have a login")
    replica.dbs.has_new_users = False
    users_load(&replica.access.users, db_value(entry) if entry else NULL, entry.value_size if entry else 0)
    access_hold_log_after(replica, replica.access.followed)
    for peer in range(REPLICAS_MAX + 1):
        clients = &replica.forwarded[peer] if peer else &replica.clients
        for i in range(clients.capacity):
            if clients.items[i] != NULL:
                access_log_in(replica, clients.items[i], clients.items[i].login, 0)


cdef void access_log_in(ReplicaState *replica, Client *c, uint64_t login, uint64_t patience_us) noexcept nogil:
    # Give a connection a login, or its other one. If it is a stranger then, it has `patience_us` to log in.
    debug_expect(c.peer or login != LOGIN_UNNAMED, b"only a forwarded connection may lack a login")
    c.login, c.grant = login, users_grant(&replica.access.users, login)
    if c.grant == NULL and c.other_login:
        c.grant = users_grant(&replica.access.users, c.other_login)
        if c.grant != NULL:
            c.login, c.other_login = c.other_login, login
    c.is_guarded = c.grant == NULL or not c.grant.is_free
    c.is_unchecked = True
    client_limit_sizes(&replica.settings, c)
    if c.grant != NULL or c.peer:
        c.ends_at = 0
        return
    if not c.ends_at:
        c.ends_at = u64_max(replica.now + patience_us, 1)
    replica.access.strangers_at = u64_min(replica.access.strangers_at, c.ends_at)


cdef inline void access_end_strangers(ReplicaState *replica) noexcept nogil:
    # End the connections whose time without a user is up. One that waits for a reply gets that first.
    cdef Client *c
    cdef uint32_t i
    if replica.now < replica.access.strangers_at:
        return
    replica.access.strangers_at = <uint64_t>INSTANCE_MAX
    for i in range(replica.clients.capacity):
        c = replica.clients.items[i]
        if c == NULL or not c.ends_at:
            continue
        expect(c.grant == NULL, b"only a stranger's time is limited")
        if c.marks & MARK_WELCOME:
            c.ends_at = replica.now + STRANGER_US
        replica.access.strangers_at = u64_min(
            replica.access.strangers_at, u64_max(c.ends_at, replica.now + STRANGERS_US))
        if replica.now < c.ends_at:
            continue
        if connection_finish(c):
            client_touch(replica, c)
        elif replica.now >= c.ends_at + STRANGER_US:
            replica_cut(replica, c)


# Requests of guarded connections.
cdef int access_limit(Client *c, int status) noexcept nogil:
    # Return the parser's status, or RESP_BROKEN if a stranger has exceeded its limits.
    cdef RespParser *p = &c.parser
    debug_expect(c.is_guarded, b"a user with all rights has no limits")
    c.is_unchecked = True
    if not c.ends_at or status == RESP_BROKEN:
        return status
    if status == RESP_TOO_LARGE or p.skipping:
        return resp_broken(p, b"Protocol error: unauthenticated bulk length")
    if (status == RESP_REQUEST or p.left) and <uint64_t>p.argc + p.left > STRANGER_ARGUMENTS_MAX:
        return resp_broken(p, b"Protocol error: unauthenticated multibulk length")
    if buf_size(&c.output) > STRANGER_OUTPUT_BYTES_MAX:
        return resp_broken(p, b"Protocol error: unauthenticated client does not read")
    return status


cdef bint access_admit(ReplicaState *replica, Client *c) noexcept nogil:
    # Check a request that was just encoded. Return False if it is rejected, and replaced by its error.
    c.is_unchecked = c.request.kind == RESP_EXEC   # then its parts come next
    if c.ends_at and c.ignores_replies:   # only the end of its connection tells it that its writes are refused
        replica.access.strangers_at = u64_min(replica.access.strangers_at, c.ends_at)
    return c.request.kind == RESP_CALL or client_is_malformed(c) or access_check_request(replica, c)


cdef void access_check_again(ReplicaState *replica, Client *c) noexcept nogil:
    # Check a request that is about to be executed, and was not checked against the present users.
    cdef int reason = DENIED_LOGIN
    debug_expect(c.request.kind != RESP_NOTHING, b"only a parsed request is checked")
    c.is_unchecked = False
    if not c.is_guarded or c.transaction != TRANSACTION_OUTSIDE:
        return
    if c.request.kind > RESP_WRITE and c.request.kind != RESP_WATCH:
        return
    if not client_is_exec(c):
        access_check_request(replica, c)
        return
    if c.grant != NULL:
        replica.access.demand.work = PATTERN_WORK_MAX
        reason = access_parts(&replica.access, c.grant, request_op(c), request_size(c))
        access_charge(replica)
    if reason:
        access_refuse(replica, c, reason, True)


cdef bint access_check_request(ReplicaState *replica, Client *c) noexcept nogil:
    cdef bint is_valid = c.request.kind != RESP_REPLY   # a request with an error executes none of the commands in it
    cdef int reason = DENIED_LOGIN
    cdef RespRequest q
    expect(c.request.command > 0, b"a request that is checked must have a command")
    q.parser, q.data, q.argc = &c.parser, c.input.data + c.input.start, c.parser.argc
    if c.grant != NULL:
        replica.access.demand.work = PATTERN_WORK_MAX
        reason = access_request(&replica.access, c.grant, &q, 0, q.argc, is_valid)
        access_charge(replica)
    if not reason and not (is_valid and resp_commands[resp_command_at(&q, 0) - 1].encode == resp_session):
        return True
    if not reason and access_bind_session(c, &q):
        return True
    replica_charge(replica, request_size(c) if c.request.kind == RESP_WRITE else 0)   # it may exceed the input
    if not reason:
        return client_reject(c, REPLY_ERR_NO_SESSION)
    access_refuse(replica, c, reason, c.request.kind == RESP_EXEC)
    return False


cdef const char *access_check_call(ReplicaState *replica, Client *c, const RespRequest *q, bint notes) noexcept nogil:
    # Return the error if the user may not give this command to a script, else NULL. `notes`: for ACL LOG.
    cdef Denial denial
    cdef int reason
    expect(c.grant != NULL, b"a script must have a user")
    replica.access.demand.work = PATTERN_WORK_MAX
    reason = access_request(&replica.access, c.grant, q, 0, q.argc, False)
    access_charge(replica)
    if not reason or reason == DENIED_COST:
        return REPLY_ERR_COST if reason else NULL
    access_describe(replica, c, reason, False, &denial)
    denial.in_script = True
    if notes:
        access_keep(&replica.access, &denial)
    if reason == DENIED_COMMAND:
        return access_word_denial(&replica.access, c.grant, REPLY_ERR_SCRIPT_COMMAND, denial.command)
    return REPLY_ERR_SCRIPT_KEY if reason == DENIED_KEY else REPLY_ERR_SCRIPT_CHANNEL


cdef inline void access_charge(ReplicaState *replica) noexcept nogil:
    replica_charge(replica, <uint64_t>(PATTERN_WORK_MAX - replica.access.demand.work))
    buf_trim(&replica.access.demand.keys, IDLE_BYTES)


cdef inline bint access_settles(const RespRequest *q, uint32_t first) noexcept nogil:
    cdef RespName name
    resp_option(q, first + 1, &name)
    return resp_is(&name, b"SETTLE")


cdef bint access_bind_session(Client *c, const RespRequest *q) noexcept nogil:
    # A session repeats its last reply to whoever names it, and ids can be guessed. So the ids of a restricted user end
    # with that of the user, and it can name no others. Return False if it does.
    cdef uint32_t at = 2 if q.argc == 3 or (q.argc == 5 and access_settles(q, 0)) else 1
    cdef int64_t user = c.grant.user
    cdef char end[24]
    cdef size_t size = 1 + integer_format(user, end + 1)
    if q.argc == 2:   # OPEN
        memcpy(c.request.data.data + OPERATION_ARG_AT, &user, sizeof(user))
        return True
    end[0] = c'u'
    return resp_size(q, at) >= size and not memcmp(resp_text(q, at) + resp_size(q, at) - size, end, size)


# What a request needs.
cdef const RespRights *access_demand(
    Access *access, const RespCommand *row, const char *word, size_t word_size
) noexcept nogil:
    # Begin the demand of a command, without keys.
    cdef const RespRights *rights = &resp_rights_of[row - resp_commands]
    memcpy(access.demand.name, &row.name, sizeof(RespName))
    access.demand.categories, access.is_container = rights.categories, rights.is_container
    access.demand.word, access.demand.word_size = word, word_size
    access.demand.twins = &rights.twins
    buf_clear(&access.demand.keys)
    return rights


cdef int access_request(
    Access *access, const LoginRecord *grant, const RespRequest *q, uint32_t first, uint32_t end, bint nested
) noexcept nogil:
    # Return the denial of the command in these arguments, or 0. `nested`: also of the commands and tests in it.
    cdef uint32_t second = first + 1 if first + 1 < end else first, at, last, uses
    cdef const RespCommand *row
    cdef const RespRights *rights
    cdef RespName name
    cdef int64_t count = 0
    cdef int reason
    resp_word(q, first, &name)
    row = resp_row(&name)
    expect(row.arity != 0, b"a request that was encoded must have only known commands")
    rights = access_demand(access, row, resp_text(q, second), resp_size(q, second) if second > first else 0)
    if row.encode == resp_function and resp_changes_libraries(resp_text(q, second), resp_size(q, second)):
        access.demand.categories |= CATEGORY_WRITE
    uses = access_varying(row, q, first, end) if rights.uses[0] & KEY_VARIES else rights.uses[0]
    at = first + <uint32_t>rights.first
    last = first + <uint32_t>rights.last if rights.last > 0 else end - <uint32_t>-rights.last
    if rights.first == KEYS_MOVABLE:
        access_demand_movable(access, q, first, end, rights)
    while rights.first > 0 and at <= last and at < end:
        demand_key(&access.demand, resp_text(q, at), resp_size(q, at), uses)
        uses = rights.uses[1]
        at += <uint32_t>rights.step
    if row.encode == resp_eval and first + 3 < end and resp_integer(q, first + 2, &count):
        for at in range(access_declared(count, end - first)):
            demand_key(&access.demand, resp_text(q, first + 3 + at), resp_size(q, first + 3 + at), uses)
    reason = users_denial(&access.users, grant, &access.demand)
    if reason or not nested:
        return reason
    if row.encode == resp_session and first + 3 < end and not access_settles(q, first):
        return access_request(access, grant, q, first + 3, end, True)
    return access_multiop(access, grant, q, row, first + 1, end) if row.encode == resp_multiop else 0


cdef void access_demand_movable(
    Access *access, const RespRequest *q, uint32_t first, uint32_t end, const RespRights *rights
) noexcept nogil:
    # Encode the command again, so that the keys that are checked are those that it uses. One with an error uses none.
    cdef RespParser words = q.parser[0]
    cdef uint16_t command
    cdef int kind
    words.args += first
    words.argc = end - first
    buf_trim(&access.operation, IDLE_BYTES)
    kind = resp_encode(&words, q.data, 2, 0, &access.operation, &access.operation, &command)
    if kind <= RESP_WRITE:
        access_demand_keys(access, access.operation.data + access.operation.start, rights.uses[0], rights.uses[1])


cdef void access_demand_keys(Access *access, const char *part, uint32_t uses, uint32_t other_uses) noexcept nogil:
    cdef const char *at = part + OP_BYTES
    cdef Item item
    cdef uint32_t _
    for _ in range(db_part_keys(part) + PUBLISHES[db_op_code(part)]):
        at = db_item(at, &item)
        demand_key(&access.demand, item.key, item.key_size, uses)
        uses = other_uses
    if ON_OTHER_KEYS[db_op_code(part)]:
        at = b"GET *" if db_op_flags(part) & SORT_GETS_FIRST else b"BY *"
        demand_key(&access.demand, at, strlen(at), KEY_READ | KEYS_ALL)


cdef inline uint32_t access_declared(int64_t count, uint32_t words) noexcept nogil:
    # Return the number of keys that a request for a script declares. With a wrong `count` the script does not run.
    return <uint32_t>count if 0 < count <= <int64_t>words - 3 else 0


cdef uint32_t access_varying(const RespCommand *row, const RespRequest *q, uint32_t first, uint32_t end) noexcept nogil:
    # Return how SET, DELEX or BITFIELD uses its key. A condition tests a guess of the value.
    cdef bint is_set = row.opcode == OP_SET
    cdef RespName name
    cdef uint32_t at
    if row.opcode == OP_DELEX:
        return KEY_READ | KEY_WRITE if end - first > 2 else KEY_WRITE
    for at in range(first + 2 + is_set, end):
        resp_option(q, at, &name)
        if is_set and (resp_is(&name, b"GET") or resp_condition(&name) != IF_UNKNOWN):
            return KEY_READ | KEY_WRITE
        if not is_set and (resp_is(&name, b"SET") or resp_is(&name, b"INCRBY")):
            return KEY_READ | KEY_WRITE
    return KEY_WRITE if is_set else KEY_READ


cdef int access_multiop(
    Access *access, const LoginRecord *grant, const RespRequest *q, const RespCommand *row, uint32_t at, uint32_t end
) noexcept nogil:
    # Return the denial of the tests and commands from this argument on, or 0.
    cdef RespName name
    cdef int64_t count = 0
    cdef int reason = 0
    while not reason and at + 2 < end:
        resp_option(q, at, &name)
        if not resp_is(&name, b"IF"):
            resp_integer(q, at + 1, &count)
            expect(0 < count <= end - at - 2, b"a MultiOp that was encoded must count its words")
            reason = access_request(access, grant, q, at + 2, at + 2 + <uint32_t>count, False)
            at += 2 + <uint32_t>count
            continue
        resp_option(q, at + 1, &name)
        if resp_is(&name, b"EPOCH"):
            at += 4
            continue
        access_demand(access, row, b"", 0)
        if resp_is(&name, b"VALUE"):
            access.demand.twins = &resp_value_twins
        demand_key(
            &access.demand, resp_text(q, at + 2), resp_size(q, at + 2), KEY_READ if resp_is(&name, b"VALUE") else 0)
        reason = users_denial(&access.users, grant, &access.demand)
        at += 5 if resp_is(&name, b"VALUE") or resp_is(&name, b"VERSION") else 3
    return reason


cdef int access_parts(Access *access, const LoginRecord *grant, const char *op, size_t size) noexcept nogil:
    # Return the denial of a transaction, whose requests are operations by now, or 0. Its tests were checked as WATCH.
    cdef const char *end = op + db_op_size(op)
    cdef const char *part = db_request(op) + OP_BYTES + ITEM_BYTES
    cdef size_t at = db_op_size(op)
    cdef uint16_t number
    cdef uint32_t _
    cdef int reason = 0
    for _ in range(db_op_counted(db_op_arg(db_request(op)), 0)):
        part += db_op_size(part)
    if part == end or db_op_code(part) != OP_USERS or part + db_op_size(part) != end:
        access_demand(access, resp_named(b"EXEC"), b"", 0)
        reason = users_denial(&access.users, grant, &access.demand)
    while not reason and part < end:
        number = UNCOUNTED
        if at + NUMBER_BYTES <= size:
            memcpy(&number, op + at, NUMBER_BYTES)
        if access_demand_part(access, part, resp_numbered[number] if number < RESP_ROWS else 0):
            reason = users_denial(&access.users, grant, &access.demand)
        part += db_op_size(part)
        at += NUMBER_BYTES
    return reason


cdef bint access_demand_part(Access *access, const char *part, uint16_t command) noexcept nogil:
    # Make the demand of a part. Return False if it has none: the driver has checked the request whose reply it is.
    cdef const char *word = b"DELUSER" if db_op_flags(part) & USERS_DELETE else b"SETUSER"
    cdef const char *at = part + OP_BYTES
    cdef uint8_t opcode = db_op_code(part)
    cdef const RespRights *rights
    cdef uint32_t uses, _
    cdef int64_t count = 0
    cdef Item item
    if opcode == OP_USERS:
        if db_op_flags(part) & USERS_SETTINGS:
            access_demand(access, resp_named(b"CONFIG"), b"SET", 3)
        else:
            access_demand(access, resp_named(b"ACL"), word, strlen(word))
        access.demand.categories = resp_users_categories
        return True
    if not command:   # it is unknown, and so is its use of the keys
        if opcode == OP_LITERAL:
            return False
        access_demand(access, resp_named(b"DEBUG"), b"", 0)
        access_demand_keys(access, part, KEY_READ | KEY_WRITE, KEY_READ | KEY_WRITE)
        return True
    if opcode == OP_SCRIPT:
        at = db_item(at, &item)
        if db_op_count(part) > 1:
            at = db_item(at, &item)
        rights = access_demand(access, &resp_commands[command - 1], item.key, item.key_size)
        access.demand.categories |= CATEGORY_WRITE if db_op_flags(part) & SCRIPT_CHANGES else 0
        if resp_commands[command - 1].encode == resp_eval and db_op_count(part) > 3:
            at = db_item(at, &item)
            if integer_parse(item.key, item.key_size, &count):
                for _ in range(access_declared(count, db_op_count(part))):
                    at = db_item(at, &item)
                    demand_key(&access.demand, item.key, item.key_size, rights.uses[0])
        return True
    rights = access_demand(access, &resp_commands[command - 1], NULL, 0)
    uses = rights.uses[0]
    if uses & KEY_VARIES:
        uses = 0 if opcode == OP_DEL or (opcode == OP_SET and not db_op_flags(part) & FLAG_GET) else KEY_READ
        uses |= 0 if READS[opcode] else KEY_WRITE
    if rights.first:
        access_demand_keys(access, part, uses, rights.uses[1])
    return True


# Refusals.
cdef void access_refuse(ReplicaState *replica, Client *c, int reason, bint is_exec) noexcept nogil:
    # Replace the request by its error. That of EXEC ends the transaction.
    cdef char aborted[DENIAL_TEXT_BYTES + 64]
    cdef const char *error
    cdef bint in_multi = (is_exec and c.request.kind != RESP_EXEC) or c.transaction != TRANSACTION_OUTSIDE
    cdef Denial denial
    if c.peer and not replica_serving(replica):
        error = REPLY_ERR_NOT_DONE[MASTER_CHANGED]   # its users may be older than those of the other replica
    elif reason == DENIED_LOGIN:
        error = REPLY_ERR_USERS_UNKNOWN if c.login == LOGIN_UNNAMED else REPLY_ERR_NO_AUTH
    elif reason == DENIED_COST:
        error = REPLY_ERR_COST
    else:
        access_describe(replica, c, reason, in_multi, &denial)
        access_keep(&replica.access, &denial)
        error = access_word_denial(&replica.access, c.grant, REPLY_ERR_COMMAND_DENIED, denial.command)
        if reason == DENIED_KEY and replica.access.demand.denied.uses & KEYS_ALL:
            error = REPLY_ERR_SORT_GET_DENIED if denial.key[0] == c'G' else REPLY_ERR_SORT_BY_DENIED
        elif reason != DENIED_COMMAND:
            error = REPLY_ERR_KEY_DENIED if reason == DENIED_KEY else REPLY_ERR_CHANNEL_DENIED
    if not is_exec:
        client_reject(c, error)
        return
    transaction_leave(c)
    if memcmp(error, <const char *>b"-TRYAGAIN", 9):
        snprintf(aborted, sizeof(aborted), b"%s%s", REPLY_ERR_DISCARDED, error + 1)
        error = aborted
    client_answer(c, RESP_UNWATCH, error)


cdef const char *access_word_denial(
    Access *access, const LoginRecord *grant, const char *error, const char *command
) noexcept nogil:
    # Return the error with the user and the command. A table from before LEVEL_USER_NAMES has no names.
    cdef const Rule *first = <const Rule *>access.users.rules.data + grant.first
    cdef char user[DENIAL_BYTES_MAX + 8]
    if grant.count and first.kind == RULE_NAME:
        snprintf(user, sizeof(user), b"User %.*s", <int>u64_min(first.word_size, DENIAL_BYTES_MAX), first.word)
    else:
        snprintf(user, sizeof(user), b"this user")
    snprintf(access.error, sizeof(access.error), error, user, command)
    return access.error


cdef void access_describe(
    const ReplicaState *replica, const Client *c, int reason, bint in_multi, Denial *denial
) noexcept nogil:
    # Fill in the denial of the last demand.
    cdef const Demand *demand = &replica.access.demand
    cdef size_t size, i
    memset(denial, 0, sizeof(Denial))
    denial.conn, denial.user = COMPLAINT_FORWARDED if c.peer else c.id, c.grant.user
    denial.reason, denial.in_multi, denial.at = reason, in_multi, replica.now
    denial.database = c.database
    memcpy(denial.command, demand.name, NAME_BYTES_MAX)
    if replica.access.is_container and demand.word_size:
        size = strlen(denial.command)
        denial.command[size] = c'|'
        memcpy(denial.command + size + 1, demand.word, u64_min(demand.word_size, NAME_BYTES_MAX))
    for i in range(sizeof(denial.command)):
        if c'A' <= denial.command[i] <= c'Z':
            denial.command[i] += 32
    if reason != DENIED_COMMAND:
        denial.key_size = <uint32_t>u64_min(demand.denied.size, DENIAL_BYTES_MAX)
        memcpy(denial.key, demand.denied.key, denial.key_size)


cdef void access_keep(Access *access, const Denial *denial) noexcept nogil:
    # Keep a denial for the driver.
    if buf_size(&access.denials) == DENIALS_MAX * sizeof(Denial):
        buf_take(&access.denials, sizeof(Denial))
    buf_add(&access.denials, denial, sizeof(Denial))
