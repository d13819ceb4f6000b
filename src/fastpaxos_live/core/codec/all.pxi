# Frames, operations and values as bytes, and back.

# Unit: base
include "../../generated/formats.pxi"
include "../../generated/drops.pxi"
include "../../generated/levels.pxi"
include "../../generated/handover_codes.pxi"
include "../../generated/operations.pxi"
include "../../generated/errors.pxi"
include "../../generated/rights.pxi"
include "../../generated/events.pxi"
include "../../generated/event_tables.pxi"
include "../../generated/pushes.pxi"
include "../../generated/collections.pxi"
include "../../generated/eviction.pxi"
include "../../generated/cluster.pxi"
include "../../generated/types.pxi"
include "integer.pyx"
include "real.pyx"
include "reply.pyx"
include "refusals.pyx"
include "shortest.pyx"
include "score.pyx"
include "glob.pyx"
include "crc64.pyx"
include "frames.pyx"

# Unit: snapshots
include "rdb.pyx"

# Unit: base
include "ops.pyx"
include "check.pyx"
include "slots.pyx"
include "times.pyx"
include "users.pyx"
