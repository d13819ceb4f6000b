# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, initializedcheck=False
"""The explorer of the generated machines, as they ship, in a small world (PML 9). This file only lists its parts."""
include "common.pxi"
include "../generated/machines.pxi"
include "world.pxi"
include "sub_leases.pxi"
include "renaming.pxi"
include "explore.pxi"
include "step.pxi"
