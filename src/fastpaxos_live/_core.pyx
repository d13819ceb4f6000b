# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, initializedcheck=False
"""The compiled core. It includes the files below in order of dependency, lowest first.

The core makes no system call, and only the classes at the end need the GIL.
"""

include "core/layers.pxi"
include "core/replica/all.pxi"
include "core/api/all.pxi"
