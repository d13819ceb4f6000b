# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True, initializedcheck=False
"""The compiled core. It includes the files below in order of dependency, lowest first.

The core makes no system call, and only the classes at the end need the GIL.
"""
from libc.stdlib cimport getenv
from libc.string cimport strcmp

include "core/layers.pxi"
include "generated/drop_names.pxi"
include "core/face.pyx"
include "core/member.pyx"
include "core/replica_counts.pyx"
include "core/replica_client.pyx"
include "generated/connection.pxi"
include "core/replica_clock.pyx"
include "core/replica_compare.pyx"
include "core/replica.pyx"
include "core/replica_progress.pyx"
include "core/replica_values.pyx"
include "core/replica_transaction.pyx"
include "core/replica_watch.pyx"
include "core/replica_keys.pyx"
include "core/replica_requests.pyx"
include "core/replica_reads.pyx"
include "core/replica_replies.pyx"
include "core/replica_keep.pyx"
include "core/replica_memory.pyx"
include "core/replica_forward.pyx"
include "core/replica_check.pyx"
include "core/replica_ports.pyx"
include "core/replica_status.pyx"
include "core/replica_face.pyx"
