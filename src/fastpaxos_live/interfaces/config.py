"""The settings with which a replica or a member of a log is made."""

from typing import Any, TypedDict


class Config(TypedDict, total=False):
    """Settings of one replica; `replica_config` in `config/cell.py` makes them from those of the cell."""

    cell_id: int  # u64, seeds every checksum
    hash_seed: int  # u64, seeds the hash of the table, equal on all replicas; absent: the cell id
    replica: int  # id of this replica, 1..REPLICAS_MAX; above `replicas` only with `incarnation` 0
    replicas: int  # members are 1..replicas, unless the last members entry is managed
    incarnation: int  # until a log entry names the members: 1, or 0 if this replica had another disk before
    disk_id: int  # u64, of its data directory (absent: the members are never named)
    seed: int  # u64, the source of all randomness of the replica
    clients: list[str]  # "host:port" where each replica listens for clients, by id - 1 (for MOVED)
    texts: list[str]  # name and addresses of each replica, by id - 1, as the log is to have them (absent: none)
    align: int  # write groups begin at multiples of this: a power of two up to GROUP_ALIGN_MAX (absent: GROUP_ALIGN)
    segment_bytes: int  # of the log in each of its files (absent: SEGMENT_BYTES)
    lease_us: int  # how long a grant binds a replica
    silence_us: int  # how long grants of an earlier process may last, if that is longer than lease_us (absent: 0)
    lease_master_us: int  # how long the master relies on a grant: shorter by the drift bound
    beat_us: int  # heartbeat period
    boost_us: int  # how long a master keeps one sequence number
    patience_us: int  # silence of the master after which a replica runs for election (absent: lease_us)
    election_us: int  # upper end of the random wait on top of that
    window: int  # instances in flight, 1..WINDOW_MAX; for a Replica also 0: by the round trip
    batch_bytes: int  # a batch takes operations until it has this size
    batch_requests: int  # or until it has this many requests that write or run a script (0 or absent: any number)
    value_bytes_max: int  # the largest argument of a request
    wait_master_us: int  # how long a request waits for a master before -CLUSTERDOWN
    write_timeout_us: int  # after this time the outcome of a write is unknown
    wait_majority_us: int  # from its arrival, until a request is answered in an outage (absent or 0: no limit)
    redirect: int  # 0 auto, 1 always MOVED, 2 always forward
    quorum_reads: bool  # a majority confirms each read, whatever the lease says (absent: False)
    logs_futile: bool  # a write that does nothing takes an entry all the same, for comparisons (absent: False)
    sub_leases: bool  # it lends parts of its lease as master, and borrows them to answer reads (absent: False)
    request_bytes_max: int  # largest request as it arrives (absent: REQUEST_SLACK above value_bytes_max)
    client_bytes_max: int  # requests buffered for a client that does not read its replies (absent: CLIENT_BYTES_MAX)
    clients_bytes_max: int  # requests and replies buffered here for all clients together (absent: no limit)
    memory_bytes_max: int  # memory for the store (absent or 0: no limit)
    needs_map: bool  # without the map of a cluster it serves no keys (absent: it does)
    eviction: int  # the policy until `choose_eviction`, for revision 0 (absent: none)
    outcomes_max: int  # proxied connections whose last step is kept (absent: OUTCOMES_MAX)
    outcomes_bytes_max: int  # of their replies (absent: OUTCOMES_BYTES_MAX)
    feed_bytes: int  # memory for the latest changes of keys (absent: FEED_BYTES)
    work_max: int  # work for requests in the feeds of a turn, and again for each queue of `turn` (absent: WORK_MAX)
    relief_bytes: int  # of a full log, that only deletions and reads may use (absent: 0)
    meanwhile_bytes: int  # in place of GROWN_MEANWHILE
    step_cost_max: int  # of a request on the copies, in a step that is not announced (absent: SCRIPT_COST_MAX)
    busy_us_max: int  # how long a request may run in a step that is announced (absent or 0: there are none)
    apply_work_max: int  # `apply_work` in a turn after which peers' entries wait (absent: APPLY_WORK_MAX)
    replay_work_max: int  # `apply_work` after which `feed_log` returns, though more groups follow (absent or 0: never)
    fetch_bytes: int  # of the log in one read for catch-up (absent: FETCH_BYTES)
    long_frame_bytes: int  # the unit by which frames earn time (absent: LONG_FRAME_BYTES)
    login: int  # of the default user with the replica's `requirepass` (absent: LOGIN_ANONYMOUS, no password)
    interpreter: dict[str, Any]  # arguments for that of scripts (absent: none, and it is deterministic)
    witness: bool  # it never leads, keeps no keys, and refuses requests about data (absent: False)
    places_max: int  # in place of PLACES_MAX
    founding: int  # of the cell, if this replica proposes its first members entry (absent: 0)
    level_max: int  # the highest level that the replica supports; less than LEVEL_MAX acts as an older program
    # The level that its directory has recorded. Absent: the driver ignores `level_wanted`, and a new cell stays at 1.
    level_stored: int
