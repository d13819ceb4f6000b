# Counters of client requests, for INFO. A request counts where its client is connected, an error where the reply was
# made.

cdef enum:
    ERROR_CODES = 21
    RATE_US = 1_000_000

cdef extern from *:
    """
    static const char *const COUNTED_ERRORS[] = {
        "ERR", "MOVED", "TRYAGAIN", "CLUSTERDOWN", "UNKNOWN", "NOPROTO", "WRONGPASS", "EXECABORT", "BUSYKEY",
        "NOSESSION", "OOM", "NOAUTH", "NOPERM", "WRONGTYPE", "NOGROUP", "BUSYGROUP", "UNBLOCKED", "NOSCRIPT",
        "NOTBUSY", "INVALIDOBJ", "OTHER"};
    """
    const char **COUNTED_ERRORS

cdef struct Counts:
    uint64_t requests              # of clients connected here
    # Requests by command, as numbered by resp_encode:
    uint64_t calls[RESP_ROWS + 1]     # those that were not rejected
    uint64_t rejected[RESP_ROWS + 1]  # those not executed, for example for their arity or a lack of memory
    uint64_t failed[RESP_ROWS + 1]    # calls with an error as their reply
    uint64_t errors[ERROR_CODES]      # error replies by code, as in COUNTED_ERRORS
    uint64_t refusals[LIMITS_MAX]     # by the numbers of spec/refusals.py; the first one has all other errors
    uint64_t expired                  # keys removed
    uint64_t bytes_in                 # from clients
    uint64_t bytes_out                # to clients
    uint64_t rate                     # requests a second, in the last complete period
    uint64_t rate_at                  # start of the current period
    uint64_t rate_from                # requests at that time


cdef inline void count_request(Counts *n, uint16_t command, bint error, bint rejected) noexcept nogil:
    # `error`: the request is invalid. `rejected`: it is not executed, so as in Redis it does not count as a call.
    n.requests += 1
    if rejected:
        n.rejected[command] += 1
        return
    n.calls[command] += 1
    n.failed[command] += error


cdef inline uint16_t resp_command_at(const RespRequest *q, uint32_t at) noexcept nogil:
    # Return the command that an argument names, as resp_encode numbers it. It must exist.
    cdef RespName name
    resp_word(q, at, &name)
    return <uint16_t>(1 + (resp_row(&name) - resp_commands))


cdef void count_parts(Counts *n, const RespRequest *q, uint32_t at) noexcept nogil:
    # Count the commands of a valid MultiOp, from this argument on. So the first letter tells each word of its syntax.
    cdef int64_t count = 0
    cdef char subject
    while at < q.argc and resp_text(q, at)[0] | 32 == c'i':
        subject = resp_text(q, at + 1)[0] | 32
        at += 5 if subject == c'v' else 4 if subject == c'e' else 3
    while at < q.argc and resp_text(q, at)[0] | 32 in (c't', c'e'):
        resp_integer(q, at + 1, &count)
        count_request(n, resp_command_at(q, at + 2), False, False)
        at += 2 + <uint32_t>count


cdef inline void count_refused(Counts *n, uint16_t command) noexcept nogil:
    # Count a request as rejected that was counted as a call.
    debug_expect(n.calls[command] > 0, b"a refused request must have been counted as a call")
    n.calls[command] -= 1
    n.rejected[command] += 1


cdef void count_code(Counts *n, const char *reply) noexcept nogil:
    # Count an error reply by its code, the first word.
    cdef const char *code
    cdef const char *at
    cdef uint32_t i
    for i in range(ERROR_CODES - 1):
        at = reply + 1
        code = COUNTED_ERRORS[i]
        while code[0] and code[0] == at[0]:
            code += 1
            at += 1
        if not code[0] and at[0] == c' ':
            break
    else:
        i = ERROR_CODES - 1
    n.errors[i] += 1


cdef void count_error(Counts *n, const char *reply, size_t size) noexcept nogil:
    count_code(n, reply)
    n.refusals[refusal_limit_of(reply, size)] += 1


cdef void count_caught(Counts *n, uint32_t limits, const char *reply, size_t size) noexcept nogil:
    # Count the limits, as bits, that have refused parts of a request on the copies. Its reply is counted later.
    cdef uint32_t limit, own = refusal_limit_of(reply, size) if reply[0] == c'-' else 0
    for limit in range(1, LIMITS_MAX):
        n.refusals[limit] += limits >> limit & (limit != own)


cdef inline void count_reply(Counts *n, const Buf *output, size_t before, uint16_t command) noexcept nogil:
    # Count the reply to an operation that was written after the first `before` bytes.
    if output != NULL and output.data[output.start + before] == c'-':
        count_error(n, output.data + output.start + before, buf_size(output) - before)
        n.failed[command] += 1


cdef void count_failure(Counts *n, size_t place, const char *error, const char *parts, size_t size) noexcept nogil:
    # Count an error in the reply to a MultiOp. `parts`: the numbers of a transaction's commands.
    cdef uint16_t number
    count_code(n, error)
    if place < size // NUMBER_BYTES:
        memcpy(&number, parts + NUMBER_BYTES * place, NUMBER_BYTES)
        n.failed[resp_numbered[number] if number < RESP_ROWS else 0] += 1


cdef void count_failures(Counts *n, Buf *failures, const char *parts, size_t size) noexcept nogil:
    # Count the errors in the reply to a MultiOp, and forget them.
    cdef const Failure *failure
    while buf_size(failures):
        failure = <const Failure *>(failures.data + failures.start)
        count_failure(n, failure.part, failure.error, parts, size)
        n.refusals[failure.limit] += 1
        buf_take(failures, sizeof(Failure))


cdef inline void count_rate(Counts *n, uint64_t now) noexcept nogil:
    if now - n.rate_at >= RATE_US:
        n.rate = (n.requests - n.rate_from) * RATE_US // (now - n.rate_at)
        n.rate_at = now
        n.rate_from = n.requests
