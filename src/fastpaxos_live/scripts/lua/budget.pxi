# The limits of a run, and all memory of an interpreter.
#
# A run that exceeds a limit is left with a longjmp of our own, past every pcall, error handler and coroutine, so no
# script can catch it. Its Lua state is never used again: the blocks are in a ring or in the region, and are freed
# without Lua.
#
# The collector walks through all small blocks again and again. So these lie side by side in a region of their own,
# without headers, while that has room. Where a block lies changes nothing for a script: each counts with `block_bytes`.

cpdef enum Limit:
    WITHIN = 0
    STEPS = 1
    MEMORY = 2
    TIME = 3
    CALLS = 4  # the view's budget
    BROKEN = 5  # Python raised an exception, or Lua an error outside of a script

cdef enum:
    HOOK_STEPS = 128  # instructions between two calls of the hook, and steps between two checks, at most
    BLOCK_STEPS = 24  # to allocate a block, and to collect it
    CALL_STEPS = 16  # to call a function from C
    PRINT_STEPS = 60  # to print a number that is no integer
    STEP_BYTES = 32  # allocated or copied in one step
    CLOCK_STEPS = 4096  # between two looks at the clock, with little memory
    CLOCK_BYTES = 1 << 20  # each such amount of memory makes the looks more frequent: tables may take long to search
    STRIDE_BYTES = 4 << 20  # that instructions may compare between two checks. Zeros are slowest, with about 30 ms
    SHORT_BYTES_MAX = STRIDE_BYTES // HOOK_STEPS  # of a block that is not long
    STACK_BYTES_MIN = 720  # of a Lua stack
    SLOT_BYTES = 16  # of a slot of that stack
    SPARE_BYTES_MAX = 8192  # twice the slots that a function can have
    OUTPUT_KEPT_BYTES = 64 << 10  # between two runs
    SMALL_BYTES_MAX = 256  # of a block that is kept for the next one of its class
    CLASS_BYTES = 16  # by which the sizes of two classes differ
    CLASSES = SMALL_BYTES_MAX // CLASS_BYTES + 1
    UNUSED_MAX = 4096  # such blocks that are kept, besides those of the region
    REGION_BYTES = 4 << 20  # a block keeps its class there, so this much may lie idle

cdef extern from *:
    """
    #ifdef __SANITIZE_ADDRESS__
    #define SANITIZING 1
    #else
    #define SANITIZING 0
    #endif
    """
    const bint SANITIZING

cdef struct Block:
    Block *before  # in the ring of all blocks
    Block *after  # in the ring of all blocks

cdef struct StringHeader:  # Lua's TString, which the bytes and a zero follow
    void *next  # in its chain of the table of strings
    unsigned char tags[3]  # its type, its colour for the collector, and whether it is a reserved word
    unsigned int hash  # of some of its bytes
    size_t length  # without the zero

cdef struct JsonOptions:
    int sparse_convert  # an array with many holes becomes an object, not an error
    int sparse_ratio  # of its length to its values, above which it has many holes
    int sparse_safe  # an array up to this length never counts as having many holes
    int encode_depth  # the deepest nesting
    int decode_depth  # the deepest nesting
    int precision  # digits of a number
    int keep_buffer  # has no effect
    int encode_invalid  # NaN and infinities are: 0 errors, 1 written, 2 null
    int decode_invalid  # these and hexadecimal numbers are read

cdef struct Sandbox:
    State *lua  # the main thread
    void *owner  # the Interpreter
    jmp_buf escape  # where a run ends that exceeds a limit
    Limit exceeded  # which one
    int64_t steps  # that are left
    int64_t check_at  # with fewer, the limits are checked
    int64_t stride  # the most steps between two checks, by the longest string
    int64_t look_at  # with fewer steps a check looks at the owner's clock, which is slow
    long tick  # nanoseconds of the kernel's quick, coarse clock; a check also looks if they have changed
    int64_t hook_steps  # instructions of the main thread between two calls of the hook
    size_t long_bytes  # in all long strings
    Block *unknown  # a new long block that may be a string, or NULL
    size_t unknown_size  # its bytes
    size_t memory  # bytes in all blocks
    size_t memory_max  # their limit
    size_t memory_kept  # after the last full collection
    Block blocks  # the head of their ring
    void *unused[CLASSES]  # by class: a list of the small blocks that Lua has freed
    size_t unused_count  # in all of them, but not in the region. They stay in the ring
    char *region  # NULL: there is none
    size_t region_cut  # its bytes that have become blocks
    size_t region_bytes  # all of them
    char *output  # a stack of the texts that C functions are building; at the end, the result of the run
    size_t size  # bytes in it
    size_t room  # bytes of its block
    const char *answer  # of Python to the last question
    size_t answer_size  # its bytes
    int resp  # the protocol of redis.call
    int client_resp  # the protocol of the reply
    int mode  # whose globals are visible
    bint is_gc_tuned  # by this run
    uint64_t random  # the state of math.random
    JsonOptions json  # of the global cjson


cdef inline Sandbox *sandbox_of(State *lua) noexcept nogil:
    cdef void *box
    lua_getallocf(lua, &box)
    return <Sandbox *>box


cdef void escape(Sandbox *box, Limit limit) noexcept nogil:
    box.exceeded = limit
    longjmp(box.escape, 1)


cdef void check_limits(Sandbox *box) noexcept nogil:
    cdef timespec now
    if box.steps < 0:
        escape(box, STEPS)
    clock_gettime(CLOCK_MONOTONIC_COARSE, &now)
    if box.steps < box.look_at or now.tv_nsec != box.tick:
        if is_late(box):
            escape(box, TIME)
        box.tick, box.look_at = now.tv_nsec, box.steps - <int64_t>(CLOCK_STEPS // (1 + box.memory // CLOCK_BYTES))
    box.check_at = max(box.steps - box.stride + 1, 0)


cdef inline void charge(Sandbox *box, int64_t steps) noexcept nogil:
    box.steps -= steps
    if box.steps < box.check_at:
        check_limits(box)


cdef inline void grant(Sandbox *box, int64_t steps) noexcept nogil:
    box.steps, box.check_at, box.look_at = steps, max(steps - HOOK_STEPS, 0), steps - CLOCK_STEPS


cdef void count_instructions(State *lua, Frame *frame) noexcept nogil:
    cdef Sandbox *box = sandbox_of(lua)
    cdef int64_t steps = box.hook_steps if lua == box.lua else 1  # see `creating`
    identify_block(box)
    if lua == box.lua and steps != box.stride:
        set_hook(box, box.stride)
    charge(box, steps)


cdef inline void set_hook(Sandbox *box, int64_t steps) noexcept nogil:
    box.hook_steps = steps
    lua_sethook(box.lua, count_instructions, MASK_COUNT, <int>steps)


cdef inline void set_stride(Sandbox *box, int64_t steps) noexcept nogil:
    box.stride, box.check_at = steps, max(box.check_at, box.steps - steps + 1)


cdef void begin_stride(Sandbox *box) noexcept nogil:
    # A string can outlast its run: as a constant, an upvalue, or garbage that the next arguments equal.
    identify_block(box)
    set_stride(box, min(max(box.stride, <int64_t>(STRIDE_BYTES // (box.long_bytes + 1) + 1)), <int64_t>HOOK_STEPS))
    set_hook(box, box.stride)


cdef inline void identify_block(Sandbox *box) noexcept nogil:
    # Lua does not tell the allocator what a block is for. But it has filled a string before its next instruction or
    # allocation. What only looks like one makes the checks more frequent, and that is all.
    cdef Block *block = box.unknown
    cdef size_t size = box.unknown_size
    if block == NULL:
        return
    box.unknown = NULL
    if (<StringHeader *>(block + 1)).length == size - sizeof(StringHeader) - 1:
        string_flag(block, size)[0] = True
        box.long_bytes += size
        set_stride(box, min(box.stride, <int64_t>(STRIDE_BYTES // size + 1)))


cdef inline char *string_flag(Block *block, size_t size) noexcept nogil:
    # The last byte of a long block: whether it counts in `long_bytes`.
    return <char *>block + block_bytes(size) - 1


cdef int panic(State *lua) noexcept nogil:
    escape(sandbox_of(lua), BROKEN)
    return 0


cdef inline size_t block_bytes(size_t size) noexcept nogil:
    # Lua 5.1.5 writes past its stack when a vararg function gets fewer arguments than it names (CVE-2014-5461), by
    # less than the stack's size. So whatever may be a stack has spare room.
    cdef size_t spare = min(size, <size_t>SPARE_BYTES_MAX) if size >= STACK_BYTES_MIN and size % SLOT_BYTES == 0 else 0
    return sizeof(Block) + size + spare + (size > SHORT_BYTES_MAX)


cdef inline size_t class_of(size_t size) noexcept nogil:
    # glibc has these classes itself, so they take no more memory.
    return (size + CLASS_BYTES - 1 - sizeof(void *)) // CLASS_BYTES


cdef inline size_t class_bytes(size_t size) noexcept nogil:
    return class_of(size) * CLASS_BYTES + sizeof(void *)


cdef void open_blocks(Sandbox *box) noexcept nogil:
    # The sanitizer would not see an overflow within the region.
    cdef void *region = MAP_FAILED
    box.blocks.before = box.blocks.after = &box.blocks
    if not SANITIZING:
        region = mmap(NULL, REGION_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    if region != MAP_FAILED:
        box.region, box.region_bytes = <char *>region, REGION_BYTES


cdef inline bint is_in_region(const Sandbox *box, const void *block) noexcept nogil:
    return <size_t>block - <size_t>box.region < box.region_bytes


cdef inline void *take_small(Sandbox *box, size_t size) noexcept nogil:
    cdef void *taken = box.unused[class_of(size)]
    if taken != NULL:
        box.unused[class_of(size)] = (<void **>taken)[0]
        box.unused_count -= not is_in_region(box, taken)
        return taken
    if box.region_cut + class_bytes(size) > box.region_bytes:
        return resize_in_ring(box, NULL, sizeof(Block) + class_bytes(size))
    box.region_cut += class_bytes(size)
    return box.region + box.region_cut - class_bytes(size)


cdef inline void release(Sandbox *box, void *freed, size_t size) noexcept nogil:
    # Lua's collector frees many blocks at once, which overflows the allocator's own caches.
    cdef Block *block = <Block *>freed - 1
    if not is_in_region(box, freed):
        if size > SMALL_BYTES_MAX or box.unused_count == UNUSED_MAX or SANITIZING:
            block.before.after, block.after.before = block.after, block.before
            free(block)
            return
        box.unused_count += 1
    (<void **>freed)[0], box.unused[class_of(size)] = box.unused[class_of(size)], freed


cdef void *resize_in_ring(Sandbox *box, void *old, size_t whole_size) noexcept nogil:
    cdef Block *block = <Block *>realloc(<Block *>old - 1 if old != NULL else NULL, whole_size)
    if block == NULL:
        escape(box, MEMORY)
    if old == NULL:
        block.before, block.after = &box.blocks, box.blocks.after
    block.before.after = block
    block.after.before = block
    return block + 1


cdef void *allocate(void *sandbox, void *old, size_t old_size, size_t size) noexcept nogil:
    cdef Sandbox *box = <Sandbox *>sandbox
    cdef size_t others = box.memory - (block_bytes(old_size) if old != NULL else 0)
    cdef void *made
    identify_block(box)
    if old != NULL and old_size > SHORT_BYTES_MAX and string_flag(<Block *>old - 1, old_size)[0]:
        box.long_bytes -= old_size
    if size == 0:
        if old != NULL:
            release(box, old, old_size)
        box.memory = others
        return NULL
    if size > box.memory_max or others + block_bytes(size) > box.memory_max:
        escape(box, MEMORY)
    charge(box, BLOCK_STEPS + size // STEP_BYTES)
    box.memory = others + block_bytes(size)
    if size > SMALL_BYTES_MAX and not is_in_region(box, old):
        made = resize_in_ring(box, old, block_bytes(size))
    else:
        made = take_small(box, size) if size <= SMALL_BYTES_MAX else resize_in_ring(box, NULL, block_bytes(size))
        if old != NULL:
            memcpy(made, old, min(size, old_size))
            release(box, old, old_size)
    if size > SHORT_BYTES_MAX:
        string_flag(<Block *>made - 1, size)[0] = False
        if old == NULL:
            (<StringHeader *>made).length = 0  # or a freed string would show through
            box.unknown, box.unknown_size = <Block *>made - 1, size
            set_hook(box, 1)
    return made


cdef void free_blocks(Sandbox *box) noexcept nogil:
    cdef Block *block
    while box.blocks.after != &box.blocks:
        block = box.blocks.after
        box.blocks.after = block.after
        free(block)
    if box.region != NULL:
        munmap(box.region, box.region_bytes)
    box.blocks.before = &box.blocks
    box.lua = box.output = box.unknown = box.region = NULL
    box.memory = box.long_bytes = box.size = box.room = box.region_bytes = 0


cdef char *extend(Sandbox *box, size_t size) noexcept nogil:
    # Adds that many bytes to the output, and returns where they are.
    cdef size_t room = box.size + size
    charge(box, 1 + size // STEP_BYTES)
    if room > box.room or box.output == NULL:
        room += room // 2 + 256
        box.output = <char *>allocate(box, box.output, box.room, room)
        box.room = room
    box.size += size
    return box.output + box.size - size


cdef inline void put(Sandbox *box, const void *data, size_t size) noexcept nogil:
    memcpy(extend(box, size), data, size)


cdef inline void put_text(Sandbox *box, const char *text) noexcept nogil:
    put(box, text, strlen(text))


cdef inline void put_byte(Sandbox *box, unsigned char byte) noexcept nogil:
    extend(box, 1)[0] = <char>byte


cdef void put_integer(Sandbox *box, uint64_t value, size_t size, bint is_big_endian) noexcept nogil:
    cdef char *to = extend(box, size)
    cdef size_t i
    for i in range(size):
        to[size - 1 - i if is_big_endian else i] = <char>(value & 255)
        value >>= 8


cdef uint64_t integer_at(const char *data, size_t size, bint is_big_endian) noexcept nogil:
    cdef uint64_t value = 0
    cdef size_t i
    for i in range(size):
        value = value << 8 | <unsigned char>data[i if is_big_endian else size - 1 - i]
    return value


cdef void put_real(Sandbox *box, double number, size_t size, bint is_big_endian) noexcept nogil:
    # As a float of 4 or 8 bytes.
    cdef float single = <float>number
    cdef uint64_t bits = 0
    memcpy(&bits, <void *>&single if size == 4 else <void *>&number, size)
    put_integer(box, bits, size, is_big_endian)


cdef double real_at(const char *data, size_t size, bint is_big_endian) noexcept nogil:
    cdef uint64_t bits = integer_at(data, size, is_big_endian)
    cdef float single = 0
    cdef double number = 0
    memcpy(<void *>&single if size == 4 else <void *>&number, &bits, size)
    return single if size == 4 else number


cdef int push_output(State *lua, Sandbox *box, size_t start) noexcept nogil:
    # Moves the output from `start` on into a Lua string.
    lua_pushlstring(lua, extend(box, 0) - (box.size - start), box.size - start)
    box.size = start
    return 1
