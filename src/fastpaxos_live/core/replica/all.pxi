# The replica: clients above, the log below. state.pyx has the overview.

# Unit: requests
include "counts.pyx"
include "client.pyx"
include "../../generated/connection.pxi"
include "clock.pyx"

# Unit: features
include "compare.pyx"
include "parts.pyx"
include "access.pyx"
include "tap.pyx"
include "client_pause.pyx"
include "feed_readers.pyx"

# Unit: scripts
include "waiters.pyx"
include "long_steps.pyx"

# Unit: requests
include "room.pyx"

# Unit: scripts
include "reading_scripts.pyx"
include "scripts.pyx"
include "returns.pyx"

# Unit: features
include "notice.pyx"
include "pushes.pyx"
include "receipts.pyx"
include "arrivals.pyx"
include "messages.pyx"
include "stranded.pyx"
include "deadlines.pyx"
include "resuming.pyx"
include "outcomes.pyx"
include "eviction.pyx"
include "clustering.pyx"
include "local.pyx"

# Unit: requests
include "state.pyx"
include "replies.pyx"

# Unit: execute
include "marks.pyx"
include "proxied.pyx"
include "batch.pyx"

# Unit: forwarding
include "watched_keys.pyx"
include "forward.pyx"
include "echoes.pyx"
include "undeclared.pyx"

# Unit: requests
include "admission.pyx"
include "stopping.pyx"
include "held.pyx"
include "reads.pyx"
include "follower_reads.pyx"
include "futile.pyx"

# Unit: forwarding
include "transaction.pyx"
include "handover.pyx"

# Unit: requests
include "hints.pyx"

# Unit: scripts
include "blocking.pyx"

# Unit: requests
include "requests.pyx"

# Unit: scripts
include "direct.pyx"
include "workspace.pyx"
include "runner.pyx"
include "invariants.pyx"
