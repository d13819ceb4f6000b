# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, initializedcheck=False
"""The lower layers of the compiled core, step by step, for tests and small benchmarks.

Wheels do not contain this module.
"""
from ._core cimport Applying  # no-cython-lint: the log has it

include "core/layers.pxi"
include "core/api/probe.pyx"
include "core/api/collection_probe.pyx"


def xxh3_variants(data: bytes, start: int, seed: int) -> dict[str, int]:
    """Return XXH3 of data[start:], read in place, by each variant that this processor can run."""
    cdef const char *at = data
    cdef size_t first = min(start, len(data)), size = len(data) - first, i
    return {XX3_VARIANTS[i].name.decode(): xxh3_with(at + first, size, seed, i) for i in range(xx3_variant + 1)}
