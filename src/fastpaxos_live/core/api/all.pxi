# What drivers and tests use besides the class Replica; `interfaces/` documents it. Only classes need the GIL.
from . import interfaces

include "../../generated/drop_names.pxi"
include "counts.pyx"
include "heap.pyx"
include "log.pyx"
include "member.pyx"
include "ports.pyx"
include "tools.pyx"
include "deferred.pyx"
include "cluster.pyx"
include "losses.pyx"
include "replayer.pyx"
include "executor.pyx"
include "probe.pyx"
include "collection_probe.pyx"
