# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, auto_pickle=False
"""The proxy's work for each usual request and reply; _relay.pyi documents it.

A link cuts its client's requests into steps, and has one in flight. For all that is rare it calls Python, and does
nothing more until `release`.
"""

cimport cython
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdlib cimport free
from libc.string cimport memchr, memcmp, memcpy, memmove, memset, strlen, strncasecmp

from ..codec import rdb
from . import kinds

cdef size_t RDB_MORE_BYTES = rdb.RDB_MORE_BYTES   # for parse.pyx

include "../core/base/all.pxi"
include "../generated/formats.pxi"
include "../core/codec/integer.pyx"
include "../core/codec/reply.pyx"
include "../core/commands/parse.pyx"
include "values.pxi"
include "requests.pxi"
include "memory.pxi"
include "ends.pxi"
include "link.pxi"
include "carriers.pxi"
