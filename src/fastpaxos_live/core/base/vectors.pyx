# Loops over bitmaps and over the registers of HyperLogLogs. Each has a portable form, and one for AVX2 that is chosen
# at run time. They use only integers, so their results are equal; tests compare them.

cdef extern from *:
    r"""
    #define VECTORS_INLINE static inline __attribute__((always_inline))
    enum { VECTORS_AND, VECTORS_OR, VECTORS_XOR, VECTORS_LACKED, VECTORS_WITHOUT };

    VECTORS_INLINE uint64_t count_portable(const char *words, size_t count) {
        uint64_t total = 0;
        for (; count; count--, words += 8) total += __builtin_popcountll(xx_u64(words));
        return total;
    }

    /* The compiler turns these plain loops into vector instructions. */
    #define COMBINE_EACH(result) for (size_t i = 0; i < size; i++) to[i] = result; break
    VECTORS_INLINE void combine_portable(char *restrict to, const char *restrict value, size_t size, int how) {
        switch (how) {
        case VECTORS_AND: COMBINE_EACH(to[i] & value[i]);
        case VECTORS_OR: COMBINE_EACH(to[i] | value[i]);
        case VECTORS_XOR: COMBINE_EACH(to[i] ^ value[i]);
        case VECTORS_LACKED: COMBINE_EACH(~to[i] & value[i]);
        default: COMBINE_EACH(to[i] & ~value[i]);
        }
    }

    /* Eight registers of 6 bits make a word of 8 bytes. */
    VECTORS_INLINE void raise_portable(uint8_t *restrict registers, const uint8_t *restrict packed, size_t count) {
        for (; count; count -= 32, registers += 32, packed += 24) {
            uint64_t words[4];
            for (size_t i = 0; i < 4; i++) {
                uint64_t bits = xx_u64(packed + 6 * i - 2);
                bits = (bits >> 16 & 0xFFFFFF) | bits >> 40 << 32;
                bits = (bits & 0x00000FFF00000FFF) | (bits << 4 & 0x0FFF00000FFF0000);
                words[i] = (bits & 0x003F003F003F003F) | (bits << 2 & 0x3F003F003F003F00);
            }
            for (size_t i = 0; i < 32; i++) {
                uint8_t rank = ((const uint8_t *)words)[i];
                registers[i] = rank > registers[i] ? rank : registers[i];
            }
        }
    }

    VECTORS_INLINE void pack_portable(uint8_t *restrict packed, const uint8_t *restrict registers, size_t count) {
        for (; count; count -= 8, registers += 8, packed += 6) {
            uint64_t bits = xx_u64(registers);
            bits = (bits & 0x003F003F003F003F) | (bits >> 2 & 0x0FC00FC00FC00FC0);
            bits = (bits & 0x00000FFF00000FFF) | (bits >> 4 & 0x00FFF00000FFF000);
            bits = (bits & 0xFFFFFF) | bits >> 32 << 24;
            memcpy(packed, &bits, 6);
        }
    }

    #if defined(__x86_64__)
    #include <immintrin.h>
    #define VECTORS_AVX2 static __attribute__((target("avx2,popcnt"), unused))
    #define VECTORS_LOAD(at) _mm256_loadu_si256((const __m256i *)(at))
    #define VECTORS_MASKED(v, mask) _mm256_and_si256(v, _mm256_set1_epi32(mask))
    #define vectors_are_there() (__builtin_cpu_supports("avx2") != 0)

    /* Without its instruction a count takes five times as long, and a compiler for all x86-64 must not use that. */
    static __attribute__((target("popcnt"), unused)) uint64_t count_popcnt(const char *words, size_t count) {
        return count_portable(words, count);
    }
    #define count_scalar(...) (__builtin_cpu_supports("popcnt") ? count_popcnt : count_plain)(__VA_ARGS__)
    static __attribute__((unused)) uint64_t count_plain(const char *words, size_t count) {
        return count_portable(words, count);
    }

    /* A table has the bits of each half of a byte. Those of 8 vectors fit into bytes. */
    VECTORS_AVX2 uint64_t count_avx2(const char *words, size_t count) {
        const __m256i table = _mm256_broadcastsi128_si256(_mm_set_epi64x(0x0403030203020201, 0x0302020102010100));
        __m256i total = _mm256_setzero_si256();
        for (; count >= 32; count -= 32, words += 256) {
            __m256i bytes = _mm256_setzero_si256();
            for (size_t i = 0; i < 8; i++) {
                __m256i v = VECTORS_LOAD(words + 32 * i);
                bytes = _mm256_add_epi8(bytes, _mm256_add_epi8(
                    _mm256_shuffle_epi8(table, VECTORS_MASKED(v, 0x0F0F0F0F)),
                    _mm256_shuffle_epi8(table, VECTORS_MASKED(_mm256_srli_epi32(v, 4), 0x0F0F0F0F))));
            }
            total = _mm256_add_epi64(total, _mm256_sad_epu8(bytes, _mm256_setzero_si256()));
        }
        return total[0] + total[1] + total[2] + total[3] + count_portable(words, count);
    }

    VECTORS_AVX2 void combine_avx2(char *restrict to, const char *restrict value, size_t size, int how) {
        combine_portable(to, value, size, how);
    }

    /* Each half of a vector gets 12 bytes, and each of its lanes three of them. The loads end with the data. */
    VECTORS_AVX2 void raise_avx2(uint8_t *restrict registers, const uint8_t *restrict packed, size_t count) {
        const __m256i spread = _mm256_broadcastsi128_si256(
            _mm_setr_epi8(4, 5, 6, -1, 7, 8, 9, -1, 10, 11, 12, -1, 13, 14, 15, -1));
        for (; count; count -= 32, registers += 32, packed += 24) {
            __m256i v = _mm256_loadu2_m128i((const __m128i *)(packed + 8), (const __m128i *)(packed - 4));
            v = _mm256_shuffle_epi8(v, spread);
            v = VECTORS_MASKED(v, 0x00000FFF) | VECTORS_MASKED(_mm256_slli_epi32(v, 4), 0x0FFF0000);
            v = VECTORS_MASKED(v, 0x003F003F) | VECTORS_MASKED(_mm256_slli_epi32(v, 2), 0x3F003F00);
            _mm256_storeu_si256((__m256i *)registers, _mm256_max_epu8(v, VECTORS_LOAD(registers)));
        }
    }

    /* Each store has 4 bytes too many, which the next one replaces. So the last registers take the other way. */
    VECTORS_AVX2 void pack_avx2(uint8_t *restrict packed, const uint8_t *restrict registers, size_t count) {
        const __m256i gather = _mm256_broadcastsi128_si256(
            _mm_setr_epi8(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, -1, -1, -1, -1));
        for (; count > 32; count -= 32, registers += 32, packed += 24) {
            __m256i v = _mm256_maddubs_epi16(VECTORS_LOAD(registers), _mm256_set1_epi16(0x4001));
            v = _mm256_shuffle_epi8(_mm256_madd_epi16(v, _mm256_set1_epi32(0x10000001)), gather);
            _mm_storeu_si128((__m128i *)packed, _mm256_castsi256_si128(v));
            _mm_storeu_si128((__m128i *)(packed + 12), _mm256_extracti128_si256(v, 1));
        }
        pack_portable(packed, registers, count);
    }
    #define VECTORS_EITHER(is_wide, wide, other, ...) ((is_wide) ? wide(__VA_ARGS__) : other(__VA_ARGS__))
    #else
    #define vectors_are_there() 0
    #define count_scalar count_portable
    #define VECTORS_EITHER(is_wide, wide, other, ...) other(__VA_ARGS__)
    #endif

    #define vectors_count(is_wide, ...) VECTORS_EITHER(is_wide, count_avx2, count_scalar, __VA_ARGS__)
    #define vectors_combine(is_wide, ...) VECTORS_EITHER(is_wide, combine_avx2, combine_portable, __VA_ARGS__)
    #define vectors_raise(is_wide, ...) VECTORS_EITHER(is_wide, raise_avx2, raise_portable, __VA_ARGS__)
    #define vectors_pack(is_wide, ...) VECTORS_EITHER(is_wide, pack_avx2, pack_portable, __VA_ARGS__)
    """
    # Which bits remain: those of both, of any, of just one; those that only the value has, or that it does not have.
    enum: VECTORS_AND, VECTORS_OR, VECTORS_XOR, VECTORS_LACKED, VECTORS_WITHOUT
    bint vectors_are_there() noexcept nogil
    # `is_wide` is `has_vectors`.
    uint64_t vectors_count(bint is_wide, const char *words, size_t count) noexcept nogil  # the ones in words of 8 bytes
    void vectors_combine(bint is_wide, char *to, const char *value, size_t size, int how) noexcept nogil
    # Raise registers of a byte each to packed ones. `count` is a multiple of 32, and 4 bytes precede `packed`.
    void vectors_raise(bint is_wide, uint8_t *registers, const uint8_t *packed, size_t count) noexcept nogil
    void vectors_pack(bint is_wide, uint8_t *packed, const uint8_t *registers, size_t count) noexcept nogil

cdef bint has_vectors = vectors_are_there()
