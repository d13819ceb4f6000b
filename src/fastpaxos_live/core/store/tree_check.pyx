# The checksum of a leaf. Each change computes it twice, and XXH3 would take a third of its time. It never leaves the
# process, and only has to find accidents: it is Fletcher's, on four lanes of 64 bits. Swapping the halves of the first
# sum at each step gives the highest bits carries, too: only about one in a million pairs of flipped bits cancels out.

cdef extern from *:
    r"""
    #define FLETCHER_SWAP(v) ((Halves8){v[1], v[0], v[3], v[2], v[5], v[4], v[7], v[6]})
    #define FLETCHER_ADD(at) \
        memcpy(&words, at, sizeof(words)); \
        words += first; \
        first = (Words4)FLETCHER_SWAP(((Halves8)words)); \
        second += first;
    #define FLETCHER_STEP FLETCHER_ADD(p) p += sizeof(Words4);

    #define FLETCHER(name) \
    static uint64_t name(const char *p, size_t size) { \
        const char *last = p + size - sizeof(Words4); \
        Words4 first = {XXP1, XXP2, XXP3, XXP4}, second = {size}, words; \
        size_t steps = (size - 1) / sizeof(Words4); \
        for (size_t n = steps / 8; n; n--) { TWICE(TWICE(TWICE(FLETCHER_STEP))) } \
        if (steps & 4) { TWICE(TWICE(FLETCHER_STEP)) } \
        if (steps & 2) { TWICE(FLETCHER_STEP) } \
        if (steps & 1) { FLETCHER_STEP } \
        FLETCHER_ADD(last) \
        return xx3_fold(first[0], second[1]) + xx3_fold(first[1], second[2]) + xx3_fold(first[2], second[3]) \
            + xx3_fold(first[3], second[0]); \
    }

    typedef uint32_t Halves8 __attribute__((vector_size(32)));
    FLETCHER(fletcher_portable)
    #if defined(__x86_64__)
    __attribute__((target("avx2"))) FLETCHER(fletcher_avx2)
    #define fletcher(p, size) (__builtin_cpu_supports("avx2") ? fletcher_avx2 : fletcher_portable)(p, size)
    #else
    #define fletcher fletcher_portable
    #endif
    """
    uint64_t fletcher(const char *data, size_t size) noexcept nogil  # of at least XX_STRIPE bytes


cdef inline uint64_t leaf_checksum(const char *pack, size_t size) noexcept nogil:
    global bytes_hashed
    if size < XX_STRIPE:
        return xxh3(pack, size, 0)
    bytes_hashed += size
    return fletcher(pack, size)
