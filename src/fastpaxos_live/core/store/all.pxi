# The databases: keys, values and deadlines in memory, and their snapshots. Read store.pyx first.

# Unit: store
include "block.pyx"

# Unit: trees
include "tree_pack.pyx"
include "tree_node.pyx"
include "tree.pyx"
include "tree_change.pyx"
include "collection.pyx"
include "bulk.pyx"
include "fields.pyx"

# Unit: store
include "entry.pyx"
include "created.pyx"
include "cluster.pyx"
include "feed.pyx"
include "uses.pyx"
include "store.pyx"
include "table.pyx"
include "journal.pyx"
include "expiry.pyx"
include "edit.pyx"
include "typed.pyx"
include "field_expiry.pyx"
include "databases.pyx"

# Unit: snapshots
include "snapshot.pyx"
include "pieces.pyx"
include "moved.pyx"
include "salvage.pyx"
include "scrub.pyx"
