# What the layer above gives a log: its settings and its callbacks.

cdef struct LogSettings:
    uint64_t cell_id          # seeds every checksum
    uint32_t replica          # id of this replica, from 1
    uint32_t replicas         # number of replicas
    uint32_t incarnation      # until an entry names its disk: 1, or 0 if this replica had another disk
    uint64_t disk_id          # of its disk; 0: no members entry is proposed
    uint64_t founding         # of the cell, if this replica proposes its first members entry
    uint64_t seed             # of all randomness
    uint32_t align            # write groups begin at multiples of this
    uint64_t segment_bytes    # bytes of the log in each of its files
    uint64_t lease_us         # duration of the lease that it grants
    uint64_t silence_us       # how long leases granted before this start may last
    uint64_t lease_master_us  # duration of the lease that a master relies on
    uint64_t beat_us          # between heartbeats
    uint64_t boost_us         # between two sequence numbers of one master
    uint64_t patience_us      # election timeout: silence of the master after which it starts an election
    uint64_t election_us      # the random part of the wait before an election
    uint64_t apply_work_max   # budget of a turn; further entries from peers wait
    uint64_t replay_work_max  # work after which a step of the replay ends; 0: no limit
    uint64_t fetch_bytes      # of the log in one read for catch-up
    uint64_t long_frame_bytes  # the unit by which frames earn time
    uint64_t relief_bytes     # of a full log, that only deletions and reads may use
    uint32_t level_max        # the highest level that it supports
    uint32_t level_stored     # that its directory has recorded; 0: the driver records none
    uint64_t places_max       # in the index of a witness
    bint witness              # it never leads, and its index is sparse
    bint sub_leases           # it lends and borrows them

cdef struct Host:
    void *self                                  # passed to each of these functions
    # Apply a chosen entry; called in order.
    void (*deliver)(void *self, uint64_t instance, const char *value, size_t size) noexcept nogil
    # Whether a value whose checksum is right can be applied.
    bint (*is_sound)(void *self, const char *value, size_t size) noexcept nogil
    # Handle a frame that is not the log's. False: no replica sends such a frame.
    bint (*on_frame)(void *self, uint32_t peer, const Head *h, const char *payload, size_t size) noexcept nogil
    void (*on_role)(void *self) noexcept nogil  # mastership began or ended
    # A mastership begins; `walls` are the clocks (ms) of the replicas that promised.
    void (*on_opening)(void *self, const uint64_t *walls, uint32_t count, uint32_t quorum) noexcept nogil
    # Make a no-op, for an instance that no replica filled.
    void (*gap_value)(void *self, const Buf *before, Buf *value) noexcept nogil
    void (*epoch_value)(void *self, uint64_t number, Buf *value) noexcept nogil  # first entry of a mastership
    uint32_t (*show_state)(void *self) noexcept nogil  # hash of its state now, for peers; 0: unknown
    # A master has this state hash at the last instance applied here. Return whether it is the same.
    bint (*hear_state)(void *self, uint32_t master, uint32_t hash) noexcept nogil
    # A follower had the same state as this replica when this sent a heartbeat at that time (us).
    void (*confirm_state)(void *self, uint64_t shown_at) noexcept nogil
