# XXH3 with 64 bits and a seed, from its specification. Tests compare each variant bit for bit with the `xxhash`
# package, which the reference uses.
#
# Data of more than XX3_MEDIUM bytes goes through eight accumulators, which fit vector registers. That loop is written
# once, and compiled for each kind of vector; the best that the processor has is chosen when the module is loaded.

cdef extern from *:
    r"""
    #include <stdint.h>
    #include <string.h>

    #define XX3_SECRET_WORDS 24
    #define XX3_STRIPE 64         /* bytes: a word for each accumulator */
    #define XX3_BLOCK_STRIPES 16  /* stripes between two scrambles of the accumulators */
    #define XX3_P1 0x9E3779B1ULL
    #define XX3_P2 0x85EBCA77ULL
    #define XX3_P3 0xC2B2AE3DULL
    #define XX3_M1 0x165667919E3779F9ULL
    #define XX3_M2 0x9FB21C651E98DF25ULL

    static const uint64_t XX3_WORDS[XX3_SECRET_WORDS] = {
        0xBE4BA423396CFEB8, 0x1CAD21F72C81017C, 0xDB979083E96DD4DE, 0x1F67B3B7A4A44072,
        0x78E5C0CC4EE679CB, 0x2172FFCC7DD05A82, 0x8E2443F7744608B8, 0x4C263A81E69035E0,
        0xCB00C391BB52283C, 0xA32E531B8B65D088, 0x4EF90DA297486471, 0xD8ACDEA946EF1938,
        0x3F349CE33F76FAA8, 0x1D4F0BC7C7BBDCF9, 0x3159B4CD4BE0518A, 0x647378D9C97E9FC8,
        0xC3EBD33483ACC5EA, 0xEB6313FAFFA081C5, 0x49DAF0B751DD0D17, 0x9E68D429265516D3,
        0xFCA1477D58BE162B, 0xCE31D07AD1B8F88F, 0x280416958F3ACB45, 0x7E404BBBCAFBD7AF,
    };

    static inline uint64_t xx3_fold(uint64_t a, uint64_t b) {
        unsigned __int128 product = (unsigned __int128)a * b;
        return (uint64_t)product ^ (uint64_t)(product >> 64);
    }

    typedef uint64_t Words2 __attribute__((vector_size(16)));
    typedef uint64_t Words4 __attribute__((vector_size(32)));
    #define XX3_SWAP2(v) ((Words2){v[1], v[0]})
    #define XX3_SWAP4(v) ((Words4){v[1], v[0], v[3], v[2]})
    #define XX3_EACH(Vector) _Pragma("GCC unroll 4") for (size_t i = 0; i < XX3_STRIPE / sizeof(Vector); i++)

    /* Unrolls a loop by hand, since GCC 12 ignores its unroll pragma when it optimises at link time. */
    #define TWICE(...) __VA_ARGS__ __VA_ARGS__

    /* Each accumulator gets a product, and its neighbour gets the input word itself. The input words are summed
       separately, so that neighbours are swapped only once per block. `multiply` uses the low 32 bits of each word. */
    #define XX3_ADD(Vector, multiply, stripe, key) XX3_EACH(Vector) { \
        Vector words, mixed; \
        memcpy(&words, (stripe) + i * sizeof(Vector), sizeof(Vector)); \
        memcpy(&mixed, (key) + i * sizeof(Vector), sizeof(Vector)); \
        mixed ^= words; \
        products[i] += multiply(mixed, mixed >> 32); \
        sums[i] += words; \
    }

    #define XX3_LOOP(name, Vector, multiply, swap) \
    static void name(uint64_t *accumulators, const uint8_t *p, size_t size, const uint8_t *secret) { \
        const uint8_t *last = p + size - XX3_STRIPE, *last_key = secret + 8 * XX3_SECRET_WORDS - XX3_STRIPE; \
        const Vector zero = {0}, prime = zero + XX3_P1; \
        Vector products[XX3_STRIPE / sizeof(Vector)], sums[XX3_STRIPE / sizeof(Vector)], word, key; \
        size_t stripes = (size - 1) / XX3_STRIPE; \
        memcpy(products, accumulators, XX3_STRIPE); \
        XX3_EACH(Vector) sums[i] = zero; \
        for (; stripes >= XX3_BLOCK_STRIPES; stripes -= XX3_BLOCK_STRIPES) { \
            for (size_t n = 0; n < XX3_BLOCK_STRIPES;) { \
                TWICE(TWICE(XX3_ADD(Vector, multiply, p, secret + 8 * n) n++; p += XX3_STRIPE;)) \
            } \
            XX3_EACH(Vector) { \
                memcpy(&key, last_key + i * sizeof(Vector), sizeof(Vector)); \
                word = products[i] + swap(sums[i]); \
                word ^= word >> 47 ^ key; \
                products[i] = multiply(word, prime) + (multiply(word >> 32, prime) << 32); \
                sums[i] = zero; \
            } \
        } \
        for (size_t n = 0; n < stripes; n++, p += XX3_STRIPE) \
            XX3_ADD(Vector, multiply, p, secret + 8 * n) \
        XX3_ADD(Vector, multiply, last, last_key - 7) \
        XX3_EACH(Vector) products[i] += swap(sums[i]); \
        memcpy(accumulators, products, XX3_STRIPE); \
    }

    #define XX3_PORTABLE(a, b) (((a) & UINT32_MAX) * ((b) & UINT32_MAX))
    XX3_LOOP(xx3_portable, Words2, XX3_PORTABLE, XX3_SWAP2)

    #if defined(__x86_64__)
    #include <immintrin.h>
    #define XX3_SSE2(a, b) ((Words2)_mm_mul_epu32((__m128i)(a), (__m128i)(b)))
    #define XX3_AVX2(a, b) ((Words4)_mm256_mul_epu32((__m256i)(a), (__m256i)(b)))
    XX3_LOOP(xx3_sse2, Words2, XX3_SSE2, XX3_SWAP2)
    __attribute__((target("avx2"))) XX3_LOOP(xx3_avx2, Words4, XX3_AVX2, XX3_SWAP4)
    #elif defined(__aarch64__)
    #include <arm_neon.h>
    #define XX3_NEON(a, b) ((Words2)vmull_u32(vmovn_u64((uint64x2_t)(a)), vmovn_u64((uint64x2_t)(b))))
    XX3_LOOP(xx3_neon, Words2, XX3_NEON, XX3_SWAP2)
    #endif

    typedef struct {
        const char *name;
        void (*loop)(uint64_t *accumulators, const uint8_t *p, size_t size, const uint8_t *secret);
    } Xx3Variant;

    /* Slowest first. A processor that runs one variant also runs all earlier ones. */
    static const Xx3Variant XX3_VARIANTS[] = {
        {"portable", xx3_portable},
    #if defined(__x86_64__)
        {"sse2", xx3_sse2},
        {"avx2", xx3_avx2},
    #elif defined(__aarch64__)
        {"neon", xx3_neon},
    #endif
    };

    static size_t xx3_best(void) {
        size_t best = sizeof(XX3_VARIANTS) / sizeof(Xx3Variant) - 1;
    #if defined(__x86_64__)
        best -= !__builtin_cpu_supports("avx2");
    #endif
        return best;
    }
    """
    enum: XX3_SECRET_WORDS
    uint64_t XX3_P1, XX3_P2, XX3_P3, XX3_M1, XX3_M2
    const uint8_t *XX3_SECRET "((const uint8_t *)XX3_WORDS)"
    ctypedef struct Xx3Variant:
        const char *name  # the instruction set, such as "avx2"
        # Add the stripes of the data to the accumulators.
        void (*loop)(uint64_t *accumulators, const uint8_t *p, size_t size, const uint8_t *secret) noexcept nogil
    const Xx3Variant *XX3_VARIANTS
    size_t xx3_best() noexcept nogil  # the index of the fastest variant that this processor can run
    uint64_t xx3_fold(uint64_t a, uint64_t b) noexcept nogil  # XOR of the 128-bit product's two halves
    uint64_t xx3_reversed "__builtin_bswap64"(uint64_t word) noexcept nogil

cdef enum:
    XX3_SHORT = 16    # the most bytes that xx3_short hashes
    XX3_MEDIUM = 240  # the most bytes that xx3_medium hashes

cdef size_t xx3_variant = xx3_best()


cdef inline uint64_t xx3_avalanche(uint64_t h) noexcept nogil:
    h = (h ^ h >> 37) * XX3_M1
    return h ^ h >> 32


cdef inline uint64_t xx3_pair(size_t at) noexcept nogil:
    # Return the XOR of two neighbouring words of the secret.
    return xx_u64(XX3_SECRET + at) ^ xx_u64(XX3_SECRET + at + 8)


cdef uint64_t xx3_short(const uint8_t *p, size_t size, uint64_t seed) noexcept nogil:
    cdef uint64_t low, high, h
    if size > 8:
        low = (xx3_pair(24) + seed) ^ xx_u64(p)
        high = (xx3_pair(40) - seed) ^ xx_u64(p + size - 8)
        return xx3_avalanche(size + xx3_reversed(low) + high + xx3_fold(low, high))
    if size >= 4:
        h = xx3_pair(8) - (seed ^ xx3_reversed(<uint32_t>seed))
        h ^= <uint64_t>xx_u32(p) << 32 | xx_u32(p + size - 4)
        h = (h ^ xx_rotl(h, 49) ^ xx_rotl(h, 24)) * XX3_M2
        h = (h ^ ((h >> 35) + size)) * XX3_M2
        return h ^ h >> 28
    if not size:
        return xx_avalanche(seed ^ xx3_pair(56))
    h = p[size - 1] | size << 8 | <uint64_t>p[0] << 16 | <uint64_t>p[size >> 1] << 24
    return xx_avalanche(h ^ (seed + (xx_u32(XX3_SECRET) ^ xx_u32(XX3_SECRET + 4))))


cdef inline uint64_t xx3_mix(const uint8_t *p, size_t at, uint64_t seed) noexcept nogil:
    # Mix 16 bytes of data with the 16 bytes at offset `at` of the secret.
    return xx3_fold(xx_u64(p) ^ (xx_u64(XX3_SECRET + at) + seed), xx_u64(p + 8) ^ (xx_u64(XX3_SECRET + at + 8) - seed))


cdef inline uint64_t xx3_inwards(const uint8_t *p, size_t size, uint64_t seed) noexcept nogil:
    # Hash up to 128 bytes, from both ends to the middle.
    cdef uint64_t h = size * XXP1
    cdef size_t i
    for i in range(4):
        if size <= 32 * i:
            break
        h += xx3_mix(p + 16 * i, 32 * i, seed) + xx3_mix(p + size - 16 * (i + 1), 32 * i + 16, seed)
    return xx3_avalanche(h)


cdef uint64_t xx3_medium(const uint8_t *p, size_t size, uint64_t seed) noexcept nogil:
    cdef uint64_t h = size * XXP1
    cdef size_t i
    if size <= 128:   # the store hashes with seed 0: a copy inlined for that case has a constant secret
        return xx3_inwards(p, size, seed) if seed else xx3_inwards(p, size, 0)
    for i in range(8):
        h += xx3_mix(p + 16 * i, 16 * i, seed)
    h = xx3_avalanche(h)
    for i in range(8, size // 16):
        h += xx3_mix(p + 16 * i, 16 * (i - 8) + 3, seed)
    return xx3_avalanche(h + xx3_mix(p + size - 16, 119, seed))


cdef uint64_t xx3_long(const uint8_t *p, size_t size, uint64_t seed, size_t variant) noexcept nogil:
    cdef uint64_t[8] accumulators = [XX3_P3, XXP1, XXP2, XXP3, XXP4, XX3_P2, XXP5, XX3_P1]
    cdef uint64_t words[XX3_SECRET_WORDS]
    cdef const uint8_t *secret = <const uint8_t *>words
    cdef uint64_t h = size * XXP1
    cdef size_t i
    for i in range(0, XX3_SECRET_WORDS, 2):
        words[i] = xx_u64(XX3_SECRET + 8 * i) + seed
        words[i + 1] = xx_u64(XX3_SECRET + 8 * i + 8) - seed
    XX3_VARIANTS[variant].loop(accumulators, p, size, secret)
    for i in range(0, 8, 2):
        h += xx3_fold(accumulators[i] ^ xx_u64(secret + 11 + 8 * i), accumulators[i + 1] ^ xx_u64(secret + 19 + 8 * i))
    return xx3_avalanche(h)


cdef inline uint64_t xxh3_with(const void *data, size_t size, uint64_t seed, size_t variant) noexcept nogil:
    global bytes_hashed
    cdef const uint8_t *p = <const uint8_t *>data
    bytes_hashed += size
    if size > XX3_MEDIUM:
        return xx3_long(p, size, seed, variant)
    return xx3_medium(p, size, seed) if size > XX3_SHORT else xx3_short(p, size, seed)


cdef uint64_t xxh3(const void *data, size_t size, uint64_t seed) noexcept nogil:
    return xxh3_with(data, size, seed, xx3_variant)
