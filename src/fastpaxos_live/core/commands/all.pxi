# Redis's commands: a request becomes an operation, and the operation runs on the store.

# Unit: requests
include "parse.pyx"
include "request.pyx"

# Unit: execute
include "call.pyx"
include "args.pyx"
include "sizes.pyx"
include "options.pyx"

# Unit: collections
include "collections.pyx"
include "encodings.pyx"

# Unit: requests
include "dispatch.pyx"

# Unit: bounds
include "rehash.pyx"
include "weights.pyx"
include "bounds.pyx"
include "reply_bounds.pyx"
include "cost.pyx"

# Unit: execute
include "ownership.pyx"
include "apply.pyx"

# Unit: scripts
include "named.pyx"
include "partial.pyx"
include "scratch.pyx"

# The command groups.
# Unit: execute
include "strings.pyx"

# Unit: keys
include "bits.pyx"
include "keys.pyx"
include "databases.pyx"
include "scan.pyx"
include "feed.pyx"

# Unit: snapshots
include "dump.pyx"

# Unit: keys
include "debug.pyx"
include "blocking.pyx"
include "multiop.pyx"
include "sessions.pyx"
include "users.pyx"
include "evict.pyx"
include "follow.pyx"
include "clock.pyx"
include "steps.pyx"
include "scripts.pyx"
include "publish.pyx"
include "connection.pyx"

# Unit: collections
include "hashes.pyx"
include "sets.pyx"
include "lists.pyx"
include "sorted_sets.pyx"

# Unit: streams
include "streams.pyx"

# Unit: geo
include "geo.pyx"
include "hyperloglog.pyx"
include "sort.pyx"

# Unit: module
include "../../generated/commands.pxi"
