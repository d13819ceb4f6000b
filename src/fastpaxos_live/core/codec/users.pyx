# The table of users (spec/rights.py), and whether its rules allow a command.

cdef struct Rule:
    uint32_t kind     # RULE_SELECTOR and so on
    uint32_t bits     # categories, or uses of keys
    uint64_t name[3]  # of a command, as a RespName; zeros: none
    const char *word  # its subcommand or first argument, in upper case, or the text of RULE_NAME
    size_t word_size  # 0: any word matches
    Glob glob         # of RULE_KEYS

cdef struct Users:             # in force at one replica
    Buf table                  # empty: the log has had none
    uint64_t configured        # the login with the replica's `requirepass`, or LOGIN_ANONYMOUS
    const LoginRecord *logins  # sorted
    uint32_t count             # of these
    Buf rules                  # of Rule

cdef struct Use:     # of a key
    const char *key  # in the request or its operation
    uint32_t size    # of the key
    uint32_t uses    # KEY_READ, KEY_WRITE, both or none

cdef struct Twin:        # a command of Redis with the same power as an own one: see TWINS in spec/rights.py
    uint64_t name[3]     # as a RespName
    uint32_t categories  # as bits
    const char *word     # its subcommand, or the empty string

cdef struct Twins:    # a category grants the own command only together with one of these
    uint32_t count    # 0: the command needs no twin
    Twin each[2]      # the alternatives

cdef struct Demand:      # what one command needs; a single selector must allow all of it
    uint64_t name[3]     # of the command
    uint32_t categories  # as bits
    const char *word     # its first argument; NULL: it is not known any more
    size_t word_size     # of that
    const Twins *twins   # of the command; NULL in the demand of a twin
    Buf keys             # of Use
    int64_t work         # comparisons that are left for the whole request
    Use denied           # after DENIED_KEY or DENIED_CHANNEL: which

cdef LoginRecord USERS_FREE  # the default user, until there is a table
USERS_FREE.login, USERS_FREE.user, USERS_FREE.is_free = LOGIN_ANONYMOUS, DEFAULT_USER, 1
cdef LoginRecord USERS_CELL  # has no rules
USERS_CELL.login = LOGIN_CELL


cdef inline uint64_t users_revision(const char *table, size_t size) noexcept nogil:
    return xx_u64(table) if size >= sizeof(UsersHead) else 0


cdef void users_free(Users *users) noexcept nogil:
    cdef size_t i
    for i in range(buf_size(&users.rules) // sizeof(Rule)):
        glob_free(&(<Rule *>users.rules.data)[i].glob)
    buf_free(&users.rules)
    buf_free(&users.table)
    users.logins, users.count = &USERS_FREE, 1


cdef void users_load(Users *users, const char *table, size_t size) noexcept nogil:
    # If the table is invalid, nobody has a right.
    users_free(users)
    buf_add(&users.table, table, size)
    if size and not users_read(users, users.table.data, size):
        users.count = 0


cdef bint users_read(Users *users, const char *table, size_t size) noexcept nogil:
    cdef const uint32_t *at
    cdef RuleRecord record
    cdef UsersHead head
    cdef Buf places
    cdef uint32_t i
    memset(&places, 0, sizeof(Buf))
    cdef bint is_valid = users_place_rules(table, size, &places)
    if is_valid:
        memcpy(&head, table, sizeof(UsersHead))
        at = <const uint32_t *>places.data
        for i in range(head.rules):
            memcpy(&record, table + at[i], sizeof(RuleRecord))
            users_add_rule(users, &record, table + at[i] + sizeof(RuleRecord))
        users.logins, users.count = <const LoginRecord *>(table + sizeof(UsersHead)), head.logins
    buf_free(&places)
    return is_valid


cdef bint users_place_rules(const char *table, size_t size, Buf *places) noexcept nogil:
    # Add where each rule begins, and where the last one ends, as uint32_t. Return False if the table is invalid.
    cdef UsersHead head
    cdef RuleRecord record
    cdef LoginRecord login
    cdef uint64_t at
    cdef uint32_t i, place, _
    if size < sizeof(UsersHead):
        return False
    memcpy(&head, table, sizeof(UsersHead))
    at = sizeof(UsersHead) + <uint64_t>head.logins * sizeof(LoginRecord)
    for _ in range(head.rules):
        if at + sizeof(RuleRecord) > size:
            return False
        memcpy(&record, table + at, sizeof(RuleRecord))
        if record.size > PATTERN_BYTES_MAX:
            return False
        place = <uint32_t>at
        buf_add(places, &place, sizeof(place))
        at += sizeof(RuleRecord) + record.size
    if at > size:
        return False
    place = <uint32_t>at
    buf_add(places, &place, sizeof(place))
    for i in range(head.logins):
        memcpy(&login, table + sizeof(UsersHead) + i * sizeof(LoginRecord), sizeof(LoginRecord))
        if <uint64_t>login.first + login.count > head.rules:
            return False
    return True


cdef void users_add_rule(Users *users, const RuleRecord *record, const char *text) noexcept nogil:
    cdef const char *bar = <const char *>memchr(text, c'|', record.size)
    cdef size_t name_size = record.size if bar == NULL else <size_t>(bar - text)
    cdef Rule rule
    memset(&rule, 0, sizeof(Rule))
    rule.kind, rule.bits = record.kind, record.bits
    if rule.kind == RULE_KEYS:
        glob_read(&rule.glob, text, record.size)
    elif rule.kind == RULE_NAME:
        rule.word, rule.word_size = text, record.size
    elif name_size <= sizeof(rule.name):
        memcpy(rule.name, text, name_size)
        if bar != NULL:
            rule.word, rule.word_size = bar + 1, record.size - name_size - 1
    buf_add(&users.rules, &rule, sizeof(Rule))


cdef const LoginRecord *users_find(const Users *users, uint64_t login) noexcept nogil:
    cdef uint32_t low = 0, high = users.count, middle
    while low < high:
        middle = (low + high) // 2
        if users.logins[middle].login < login:
            low = middle + 1
        else:
            high = middle
    return &users.logins[low] if low < users.count and users.logins[low].login == login else NULL


cdef const LoginRecord *users_grant(const Users *users, uint64_t login) noexcept nogil:
    # Return the rights of a login, or NULL. The configured password takes the place of the default user's `nopass`.
    cdef const LoginRecord *found
    if login == LOGIN_UNNAMED and not buf_size(&users.table):
        return &USERS_FREE   # its replica has checked the only password that there is
    if login == LOGIN_CELL:
        return &USERS_CELL
    if login == LOGIN_MASTER:
        return &USERS_FREE
    if login <= LOGIN_ANONYMOUS and users.configured != LOGIN_ANONYMOUS:
        return NULL
    found = users_find(users, login)
    if found == NULL and (login == users.configured or login == LOGIN_UNNAMED):
        return users_find(users, LOGIN_ANONYMOUS)
    return found


cdef inline void demand_key(Demand *demand, const char *key, size_t size, uint32_t uses) noexcept nogil:
    cdef Use use
    use.key, use.size, use.uses = key, <uint32_t>size, uses
    buf_add(&demand.keys, &use, sizeof(Use))


cdef int users_denial(Users *users, const LoginRecord *grant, Demand *demand) noexcept nogil:
    # Return 0 if a restricted user may do this, else DENIED_COMMAND, DENIED_KEY, DENIED_CHANNEL or DENIED_COST.
    cdef Rule *rules = <Rule *>users.rules.data
    cdef const Use *keys = <const Use *>demand.keys.data
    cdef size_t count = buf_size(&demand.keys) // sizeof(Use), bad, reached = 0
    cdef size_t first = grant.first, end, last = <size_t>grant.first + grant.count
    cdef int reason = DENIED_COMMAND
    while first < last and demand.work >= 0:
        end = first
        while end < last and rules[end].kind != RULE_SELECTOR:
            end += 1
        demand.work -= <int64_t>(1 + end - first)
        if rules_allow_command(rules + first, end - first, demand):
            bad = 0
            while bad < count and rules_allow_key(rules + first, end - first, &keys[bad], &demand.work):
                bad += 1
            if bad == count:
                return 0
            if bad >= reached:
                reached, demand.denied = bad + 1, keys[bad]
                reason = DENIED_CHANNEL if keys[bad].uses & KEY_CHANNEL else DENIED_KEY
        first = end + 1
    return reason if demand.work >= 0 else DENIED_COST


cdef bint rules_allow_command(const Rule *rules, size_t count, const Demand *demand) noexcept nogil:
    cdef const Rule *rule
    cdef size_t left = count
    cdef bint lacks_twins = False
    while left:
        left -= 1
        rule = &rules[left]
        if rule.kind != RULE_ALLOW and rule.kind != RULE_DENY:
            continue
        if rule.bits & demand.categories:
            if rule.kind == RULE_DENY:
                return False
            if demand.twins == NULL or not demand.twins.count:
                return True
            if not lacks_twins and rules_allow_twin(rules, count, demand.twins):
                return True
            lacks_twins = True   # an earlier rule may still name the command
        if memcmp(rule.name, demand.name, sizeof(rule.name)) == 0 and rule_fits_word(rule, demand):
            return rule.kind == RULE_ALLOW
    return False


cdef bint rules_allow_twin(const Rule *rules, size_t count, const Twins *twins) noexcept nogil:
    cdef Demand demand
    cdef uint32_t i
    memset(&demand, 0, sizeof(Demand))
    for i in range(twins.count):
        memcpy(demand.name, twins.each[i].name, sizeof(demand.name))
        demand.categories = twins.each[i].categories
        demand.word, demand.word_size = twins.each[i].word, strlen(twins.each[i].word)
        if rules_allow_command(rules, count, &demand):
            return True
    return False


cdef bint rule_fits_word(const Rule *rule, const Demand *demand) noexcept nogil:
    cdef size_t i
    cdef char c
    if not rule.word_size:
        return True
    if demand.word == NULL:
        return rule.kind == RULE_ALLOW
    if demand.word_size != rule.word_size:
        return False
    for i in range(rule.word_size):
        c = demand.word[i]
        if (c - 32 if c'a' <= c <= c'z' else c) != rule.word[i]:
            return False
    return True


cdef bint rules_allow_key(Rule *rules, size_t count, const Use *use, int64_t *work) noexcept nogil:
    cdef size_t i
    cdef bint matches
    for i in range(count):
        work[0] -= 1
        if work[0] < 0:
            return False
        if rules[i].kind != RULE_KEYS or use.uses & ~rules[i].bits or (use.uses ^ rules[i].bits) & KEY_CHANNEL:
            continue
        if rules[i].bits & KEYS_ALL:
            return True
        rules[i].glob.work = work[0]
        matches = glob_matches(&rules[i].glob, use.key, use.size)
        work[0] = rules[i].glob.work
        if matches and work[0] >= 0:
            return True
    return False
