# The common base of both explorers: the bounds of their machines, and declarations that generated code needs.
from libc.stdint cimport UINT64_MAX, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, realloc
from libc.string cimport memcmp, memcpy, memmove, memset

from itertools import permutations
from time import monotonic

cdef enum:
    REPLICAS_MAX = 5
    SLOTS = 4

cdef int mutant = 0        # the planted mistake, if the machines have any; 0: none

include "../core/base/u64.pyx"
include "../core/base/xxh64.pyx"
