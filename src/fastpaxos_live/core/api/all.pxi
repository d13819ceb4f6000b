# The classes that a driver uses; `_api.py` documents them. Only these need the GIL.
from . import _api

include "../../generated/drop_names.pxi"
include "counts.pyx"
include "log.pyx"
include "member.pyx"
include "ports.pyx"
include "tools.pyx"
include "cluster.pyx"
include "replica.pyx"
