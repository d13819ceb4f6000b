# Long values, and small changes of them. The digest of a long value follows from a sum over the checksums of its
# pieces, and its Edit has these. So a change checks and renews only the pieces that it touches.
#
# Below LEVEL_PIECES, replicas compare a state checksum in which each value counts with one hash over all of it: its
# *whole* hash. There the `excess` of a store turns its sum into that one, so the rise of the level changes no entry.
# After a change the whole hash is *stale*, until db_update_wholes computes it once for all changes.
#
# 1. Each long value of a store has an Edit, until a fault is found. It ends when its entry leaves the store.
# 2. The digest and the checksums of the pieces are always right.
# 3. A whole hash is made from the bytes first, and then these are compared with their checksums. The same holds for the
#    first checksums of a value that was short. So no new hash hides a bit that has flipped.
#
# The reference hashes all of the value with each change, and has the same sums. It may only notice a fault earlier.

cdef enum:
    PIECE_OPEN = 1             # in place of a checksum while a write changes the piece; checksums are even
    OWED_BYTES_MAX = 64 << 20  # that db_update_wholes has to hash: about ten milliseconds
    EDITS_BITS = 16            # of the index of a chain: a look-up costs less than hashing, up to a million values

cdef struct Edit:
    Edit *next        # in its chain
    Entry *entry      # has the value
    size_t size       # bytes of the value
    uint64_t hash     # of the key
    uint64_t sum      # of piece_term, over the pieces that are not open
    uint64_t *pieces  # their checksums
    # The others count only below LEVEL_PIECES.
    Store *store      # has the entry, unless it was cleared since
    uint64_t clears   # how often the store had been cleared
    uint64_t whole    # the whole hash
    uint64_t excess   # its part of that of the store
    size_t owed       # bytes to hash for the right one; 0: it is not stale
    Edit *older       # the previous one by last change, among the stale ones
    Edit *newer       # the next one in that order
    Hashing hashing   # of the first pieces: an APPEND hashes only the last ones

cdef char ZERO_PIECE[PIECE_BYTES]
cdef uint64_t ZERO_PIECE_HASH = xxh3(ZERO_PIECE, PIECE_BYTES, 0)


# Digests.
cdef inline size_t pieces_in(size_t size) noexcept nogil:
    return (size + PIECE_BYTES - 1) // PIECE_BYTES


cdef inline uint64_t piece_checksum(const char *value, size_t size, size_t piece) noexcept nogil:
    # A whole piece of zeros has 0, so a new bitmap needs no hashing.
    cdef size_t at = piece * PIECE_BYTES
    return (xxh3(value + at, u64_min(PIECE_BYTES, size - at), 0) - ZERO_PIECE_HASH) << 1


cdef inline uint64_t piece_term(size_t piece, uint64_t checksum) noexcept nogil:
    # The factor makes the sum depend on the order of the pieces.
    return (2 * piece + 1) * checksum


cdef uint64_t pieces_digest(uint64_t sum, uint64_t size, uint64_t hash) noexcept nogil:
    cdef uint64_t[2] words = [sum, size]
    return xxh64(words, sizeof(words), hash)


cdef uint64_t value_digest(const char *value, size_t size, uint64_t hash) noexcept nogil:
    # Compute the digest of any value. Its key has this hash.
    cdef uint64_t sum = 0
    cdef size_t piece
    if size <= EDITED_BYTES:
        return xxh64(value, size, hash)
    for piece in range(pieces_in(size)):
        sum += piece_term(piece, piece_checksum(value, size, piece))
    return pieces_digest(sum, size, hash)


cdef inline uint64_t edit_digest(const Edit *edit) noexcept nogil:
    return pieces_digest(edit.sum, edit.size, edit.hash)


# Finding an Edit.
cdef Edit **edits_place(const Edits *edits, const Entry *entry) noexcept nogil:
    # Return the link that points to the entry's Edit, or the NULL at the end of its chain.
    cdef Edit **place = &edits.chains[<uint64_t><size_t>entry * XXP1 >> (64 - EDITS_BITS)]
    while place[0] != NULL and place[0].entry != entry:
        place = &place[0].next
    return place


cdef inline Edit *edit_of(const Edits *edits, const Entry *entry) noexcept nogil:
    return edits_place(edits, entry)[0] if entry.value_size > EDITED_BYTES and edits.chains != NULL else NULL


cdef void edit_attach(Edits *edits, Edit *edit, Entry *entry) noexcept nogil:
    edit.entry, edit.next = entry, NULL
    edits_place(edits, entry)[0] = edit


cdef void edit_detach(Edits *edits, const Edit *edit) noexcept nogil:
    # Run this before the entry moves.
    edits_place(edits, edit.entry)[0] = edit.next


cdef Edit *db_checked_edit(Store *s, const Entry *entry, uint64_t hash) noexcept nogil:
    # Return the Edit of an entry if it has one. Then record a fault if anything but the value is not as it was written.
    cdef Edit *edit = edit_of(&s.shared.edits, entry)
    if edit == NULL or edit_fits(edit, hash):
        return edit
    db_blame_entry(s, entry)
    db_end_edit(s.shared, edit)
    return NULL


cdef inline bint edit_fits(const Edit *edit, uint64_t hash) noexcept nogil:
    # Whether all of the entry but its value is as it was written. Its key has this hash.
    return entry_digest(edit.entry) == edit_digest(edit) and edit.entry.value_size == edit.size and hash == edit.hash


# Pieces.
cdef inline size_t pieces_room(size_t size) noexcept nogil:
    # Return the bytes of the checksums for a value of that size.
    return blocks_room(pieces_in(size) * sizeof(uint64_t))


cdef uint64_t edit_checksum(Edits *edits, const Edit *edit, const char *value, size_t piece) noexcept nogil:
    edits.hashed += u64_min(PIECE_BYTES, edit.size - piece * PIECE_BYTES)
    return piece_checksum(value, edit.size, piece)


cdef inline bint piece_is_intact(Edits *edits, const Edit *edit, size_t piece) noexcept nogil:
    return edit_checksum(edits, edit, db_value(edit.entry), piece) == edit.pieces[piece]


cdef void piece_open(Edits *edits, Edit *edit, size_t piece) noexcept nogil:
    if edit.pieces[piece] != PIECE_OPEN:
        edit.sum -= piece_term(piece, edit.pieces[piece])
        edit.pieces[piece] = PIECE_OPEN
        buf_add(&edits.open, &piece, sizeof(piece))


cdef inline void piece_close(Edits *edits, Edit *edit, const char *value, size_t piece) noexcept nogil:
    edit.pieces[piece] = edit_checksum(edits, edit, value, piece)
    edit.sum += piece_term(piece, edit.pieces[piece])


cdef size_t pieces_close(Edits *edits, Edit *edit) noexcept nogil:
    # Give the open pieces their checksums. Return where the first one begins, or the size of the value without one.
    cdef size_t first = edit.size, piece, i
    for i in range(buf_size(&edits.open) // sizeof(size_t)):
        piece = (<size_t *>edits.open.data)[i]
        piece_close(edits, edit, db_value(edit.entry), piece)
        first = u64_min(first, piece * PIECE_BYTES)
    buf_trim(&edits.open, IDLE_BYTES)
    return first


# Creating and ending an Edit.
cdef Edit *db_begin_edit(Store *s, Entry *entry, const char *value, uint64_t hash) noexcept nogil:
    # Make the Edit of an entry whose value is long, or about to be. `value` has the same bytes.
    cdef Edits *edits = &s.shared.edits
    cdef Blocks *blocks = &s.shared.blocks
    cdef Edit *edit = <Edit *>blocks_allocate_zeroed(blocks, sizeof(Edit))
    cdef size_t piece
    if edits.chains == NULL:
        edits.chains = <Edit **>blocks_allocate_zeroed(blocks, sizeof(Edit *) << EDITS_BITS)
    edit_attach(edits, edit, entry)
    edit.store, edit.clears, edit.hash, edit.size = s, s.clears, hash, entry.value_size
    edit.pieces = <uint64_t *>blocks_allocate_zeroed(blocks, pieces_room(edit.size))
    xx_begin(&edit.hashing, hash)
    for piece in range(pieces_in(edit.size)):
        piece_close(edits, edit, value, piece)
        if edits_need_wholes(edits):
            whole_add(edits, edit, value, piece)
    return edit


cdef void db_seal_long(Store *s, Entry *entry, const char *value, uint64_t hash) noexcept nogil:
    # See db_seal_value.
    cdef Edit *edit = db_begin_edit(s, entry, value, hash)
    db_seal_put(s, entry, edit_digest(edit))
    whole_count(edit)


cdef void db_end_edit(Shared *shared, Edit *edit) noexcept nogil:
    whole_dequeue(&shared.edits, edit)
    whole_uncount(edit)
    edit_detach(&shared.edits, edit)
    blocks_free(&shared.blocks, edit.pieces, pieces_room(edit.size))
    blocks_free(&shared.blocks, edit, sizeof(Edit))


cdef inline void db_forget_edit(Shared *shared, const Entry *entry) noexcept nogil:
    # Run this before an entry leaves its store, or gets another value.
    cdef Edit *edit = edit_of(&shared.edits, entry)
    if edit != NULL:
        db_end_edit(shared, edit)


cdef void db_free_edits(Shared *shared) noexcept nogil:
    # No entry is left.
    debug_expect(shared.edits.oldest == NULL and not shared.edits.owed, b"store: an edit must end with its entry")
    if shared.edits.chains != NULL:
        blocks_free(&shared.blocks, shared.edits.chains, sizeof(Edit *) << EDITS_BITS)
    buf_free(&shared.edits.open)


# Changes.
cdef void db_open_pieces(Store *s, Edit *edit, size_t first, size_t end, size_t checked) noexcept nogil:
    # Open the pieces with these bytes for a write. Those that begin before `checked` are checked first.
    cdef size_t piece
    for piece in range(first // PIECE_BYTES, pieces_in(u64_min(end, edit.size)) if first < end else 0):
        if edit.pieces[piece] != PIECE_OPEN and piece * PIECE_BYTES < checked:
            if not piece_is_intact(&s.shared.edits, edit, piece):
                db_blame_entry(s, edit.entry)
        piece_open(&s.shared.edits, edit, piece)


cdef void db_lengthen_edit(Store *s, Edit *edit, size_t size) noexcept nogil:
    # The value is about to have this size, with zeros after its bytes. Its last piece, old and new, is open afterwards.
    if edit.size:
        db_open_pieces(s, edit, edit.size - 1, edit.size, edit.size)
    if pieces_room(size) != pieces_room(edit.size):
        edit.pieces = <uint64_t *>blocks_resize(
            &s.shared.blocks, edit.pieces, pieces_room(edit.size), pieces_room(size))
    edit.size = size
    piece_open(&s.shared.edits, edit, pieces_in(size) - 1)


# Whole hashes.
cdef inline bint edits_need_wholes(const Edits *edits) noexcept nogil:
    return edits.level != NULL and edits.level[0] < LEVEL_PIECES


cdef void whole_add(Edits *edits, Edit *edit, const char *value, size_t piece) noexcept nogil:
    # Hash the piece that follows those of `hashing`. The last one stays out of that, since an APPEND changes it.
    cdef const uint8_t *at = <const uint8_t *>value + piece * PIECE_BYTES
    cdef size_t rest = edit.size - piece * PIECE_BYTES
    edits.hashed += u64_min(rest, PIECE_BYTES)
    if rest <= PIECE_BYTES:
        edit.whole = xx_end(edit.hashing, at, at + rest)
    else:
        xx_add(&edit.hashing, at, at + <size_t>PIECE_BYTES)


cdef inline void whole_uncount(Edit *edit) noexcept nogil:
    if edit.clears == edit.store.clears:
        edit.store.excess -= edit.excess
    edit.excess = 0


cdef void whole_count(Edit *edit) noexcept nogil:
    # Run this after the whole hash or the deadline has changed.
    whole_uncount(edit)
    edit.excess = digest_sum(edit.whole, db_deadline_of(edit.entry)) - db_sum(edit.entry)
    edit.store.excess += edit.excess


cdef void whole_dequeue(Edits *edits, Edit *edit) noexcept nogil:
    if not edit.owed:
        return
    (&edit.older.newer if edit.older != NULL else &edits.oldest)[0] = edit.newer
    (&edit.newer.older if edit.newer != NULL else &edits.newest)[0] = edit.older
    edits.owed -= edit.owed
    edit.owed = 0


cdef void whole_update(Edits *edits, Edit *edit) noexcept nogil:
    cdef bint intact = edit_fits(edit, edit.hash)
    cdef size_t piece
    whole_dequeue(edits, edit)
    if edit.clears != edit.store.clears:   # it only waits to be freed
        return
    for piece in range(edit.hashing.size // PIECE_BYTES, pieces_in(edit.size)):
        whole_add(edits, edit, db_value(edit.entry), piece)
        intact = intact and piece_is_intact(edits, edit, piece)
    if intact:
        whole_count(edit)
    else:
        db_blame_entry(edit.store, edit.entry)


cdef void whole_postpone(Edits *edits, Edit *edit, size_t first) noexcept nogil:
    # The value has changed from this byte on. Leave its whole hash for later, unless that is cheap, or too many bytes
    # wait to be hashed.
    if not edits_need_wholes(edits):
        return
    if first < edit.hashing.size or edit.hashing.seed != edit.hash:
        xx_begin(&edit.hashing, edit.hash)
    whole_dequeue(edits, edit)
    edit.owed = edit.size - edit.hashing.size
    edit.older, edit.newer = edits.newest, NULL
    (&edit.older.newer if edit.older != NULL else &edits.oldest)[0] = edit
    edits.newest = edit
    edits.owed += edit.owed
    if edit.owed <= EDITED_BYTES:
        whole_update(edits, edit)
    while edits.owed > OWED_BYTES_MAX and edits.oldest != edit:
        whole_update(edits, edits.oldest)


cdef void db_update_wholes(Shared *shared) noexcept nogil:
    # Run this before the excess of any store is used.
    while shared.edits.oldest != NULL:
        whole_update(&shared.edits, shared.edits.oldest)
