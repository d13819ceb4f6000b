# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, initializedcheck=False
"""The explorer of check/_explore with mutated machines: `mutant` selects one. This file only lists its parts."""
include "../check/common.pxi"
include "../generated/mutants.pxi"
include "../check/world.pxi"
include "../check/sub_leases.pxi"
include "../check/renaming.pxi"
include "../check/storage.pxi"
include "../check/explore.pxi"
