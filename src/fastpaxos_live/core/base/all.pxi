# What Python has built in: assertions, memory, buffers, hashes.

# Unit: base
include "../../generated/limits.pxi"
include "expect.pyx"
include "u64.pyx"
include "memory.pyx"
include "copy.pyx"
include "spares.pyx"
include "buffer.pyx"
include "text.pyx"
include "xxh64.pyx"
include "xxh3.pyx"
include "vectors.pyx"
include "hashmap.pyx"
include "sparse.pyx"
