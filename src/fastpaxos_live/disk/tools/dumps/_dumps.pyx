# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, auto_pickle=False
"""Reads and writes many keys at once, for `import`, `export` and `compare`. _dumps.pyi has the interface.

A reader takes keys for as long as they are short and plainly valid. It stops before anything else, and reports no
error: the Python codec reads that one record, and names what is wrong with it.
"""

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdlib cimport free
from libc.string cimport memchr, memcpy, memset, strlen

cdef extern from *:
    """
    #define db_unlikely(condition) __builtin_expect((condition) != 0, 0)
    """
    bint db_unlikely(uint32_t condition) noexcept nogil
    size_t strnlen(const char *text, size_t size) noexcept nogil

include "../../../core/base/all.pxi"
include "../../../generated/formats.pxi"
include "../../../generated/levels.pxi"
include "../../../generated/operations.pxi"
include "../../../generated/collections.pxi"
include "../../../generated/cluster.pxi"
include "../../../generated/types.pxi"
include "../../../core/codec/integer.pyx"
include "../../../core/codec/reply.pyx"
include "../../../core/codec/glob.pyx"
include "../../../core/codec/ops.pyx"
include "../../../core/codec/slots.pyx"
include "../../../core/codec/times.pyx"
include "../../../core/codec/crc64.pyx"
include "../../../core/codec/shortest.pyx"
include "../../../core/codec/score.pyx"
include "../../../core/codec/rdb.pyx"
include "../../../core/commands/streams_arrays.pyx"

include "key.pxi"
include "patterns.pxi"
include "batch.pxi"
include "builder.pxi"
include "from_rdb.pxi"
include "from_snapshot.pxi"
include "from_server.pxi"
include "from_json.pxi"
include "to_rdb.pxi"
include "to_requests.pxi"
include "to_json.pxi"
include "runs.pxi"
include "commands.pxi"
include "summaries.pxi"
