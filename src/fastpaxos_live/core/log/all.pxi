# The replicated log (PML 3, 4, 5.2). Start at paxos.pyx; it comes last, since Log contains the structs of the others.

# Unit: machines
include "../../generated/machines.pxi"
include "../../generated/messages.pxi"

# Unit: log
include "settings.pyx"    # settings and callbacks
include "stopwatch.pyx"   # laps for a profiler
include "disk.pyx"        # write groups
include "extents.pyx"     # a witness's sparse index
include "entries.pyx"     # entries by instance; compaction
include "peer.pyx"        # links and progress of each peer
include "levels.pyx"      # the level of the cell
include "members.pyx"     # who votes, with which disk
include "window.pyx"      # entries in flight
include "space.pyx"       # free space on all disks
include "pending.pyx"     # received frames that wait
include "divergence.pyx"  # comparison of log hashes
include "lag.pyx"         # how far this replica lags behind its master
include "catchup.pyx"     # fetching and serving chosen entries
include "sub_leases.pyx"  # their durations and horizons
include "serials.pyx"     # what promises say about published messages
include "confirmation.pyx"  # when and whom a master asks about reads
include "questions.pyx"   # what the machines ask their host
include "events.pyx"      # runs the machines; sends; applies
include "handover.pyx"    # pauses requests for a change of master
include "arrival.pyx"     # events from frames
include "replay.pyx"      # events from the log on disk
include "timers.pyx"      # events from time
include "paxos.pyx"       # Log, and the interface
