# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, initializedcheck=False
"""The lower layers of the compiled core, step by step, for tests and small benchmarks.

Wheels do not contain this module.
"""
from ._core cimport Applying  # no-cython-lint: the log has it

include "core/layers.pxi"
include "core/api/probe.pyx"
