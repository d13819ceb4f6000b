# Large collections in snapshots. The members come in pieces, which end where a chunk does, and then comes the key with
# the head. Until then the snapshot lacks that entry, so it keeps the entry as it does any other, and needs only a rank
# to go on with it. A kept copy loses the members that are written, so that writes don't copy their nodes.

# Writing.
cdef bint snapshot_write_pieces(Store *s, const Entry *entry) noexcept nogil:
    # Add the next members of a large collection to the chunk. Return whether its key may follow them there.
    cdef Snapshot *snapshot = s.snapshot
    cdef Collection c
    cdef Kept *kept = snapshot_kept(snapshot, db_hash_of(s, entry))
    cdef CollectionHead head
    cdef uint64_t count, total
    db_verify_whole(s, entry)
    if snapshot.dropped and s.shared.fault == NULL:   # the head does not fit the trees any more
        coll_begin(&c, &s.shared.forest, db_value(entry)[0], LAYOUT_LARGE)
        c.trees = entry_trees(entry)
    elif not db_open_collection(s, entry, &c):
        return False
    memcpy(&head, db_value(entry), sizeof(head))
    total = head.counts[TREE_MAIN] + (head.counts[TREE_EXTRA] if c.type != TYPE_ZSET else 0)
    count = coll_count(&c) + coll_extra_records(&c)
    if snapshot.dropped + count != total:
        c.forest.damaged = True
    elif snapshot.records < total:
        snapshot.records = snapshot.dropped + piece_write(
            &snapshot.chunk, &c, snapshot.records - snapshot.dropped, count,
            text_of(db_key(entry), db_key_size(entry) if snapshot.wanted != NULL else 0))
        if kept != NULL and kept.block == entry and not c.forest.damaged:
            kept_drop(s, kept, &c, snapshot.records - snapshot.dropped)
            snapshot.dropped = snapshot.records
    db_close_collection(s, entry, &c)
    if buf_size(&snapshot.chunk) >= SNAPSHOT_CHUNK_BYTES:
        return False
    snapshot.records = snapshot.dropped = 0
    return True


cdef void kept_drop(Store *s, Kept *kept, Collection *c, uint64_t records) noexcept nogil:
    # Remove the first records of a kept collection, and count what that frees. Other garbage is set aside meanwhile.
    cdef Forest *f = c.forest
    cdef TreeNode *other = f.garbage
    cdef TreeNode *last
    cdef uint64_t held = f.held, copied = f.copied, main = u64_min(records, coll_count(c))
    cdef size_t swept = 0
    f.garbage = NULL
    ordered_remove(c, TREE_MAIN, 0, main)
    ordered_remove(c, TREE_EXTRA, 0, ordered_count(c, TREE_EXTRA) if c.type == TYPE_ZSET else records - main)
    while f.garbage != NULL and swept < 4 * SNAPSHOT_CHUNK_BYTES:
        swept += forest_sweep(f, SWEPT_BYTES)
    last = f.garbage
    while last != NULL and last.check:
        last = <TreeNode *><size_t>last.check
    if last == NULL:
        f.garbage = other
    else:
        last.check = <size_t>other
    f.copied = copied   # no write has made these copies
    kept_hold(s, kept, kept.held - u64_min(kept.held, held - u64_min(held, f.held)))


cdef uint64_t piece_write(Buf *chunk, Collection *c, uint64_t first, uint64_t end, Text key) noexcept nogil:
    # Add a piece with the records from `first` on, at least one, until the chunk is full. Return the next one.
    # Only the piece for another cell names its key.
    cdef size_t begin = buf_size(chunk)
    cdef uint64_t at = first, main = coll_count(c)
    cdef char head[PIECE_HEAD_BYTES]
    cdef EntryRecord piece
    cdef RawRecord raw
    cdef Cursor cursor
    cdef Text value
    memset(&piece, 0, sizeof(piece))
    head[0], head[1] = 0, <char>c.type
    buf_add(chunk, &piece, ENTRY_BYTES)
    buf_add(chunk, key.at, key.size)
    buf_add(chunk, head, PIECE_HEAD_BYTES)
    while at < end and (at == first or buf_size(chunk) < SNAPSHOT_CHUNK_BYTES):
        if at != first and at != main:
            cursor_next(&cursor)
        elif at < main:
            coll_at(c, at, &cursor)
        else:
            ordered_at(c, TREE_EXTRA, at - main, &cursor)
        if c.forest.damaged:
            break
        value = text_of(<const char *>&cursor.score, sizeof(double)) if c.type == TYPE_ZSET else cursor.value
        raw.key_size = <uint32_t>cursor.member.size | <uint32_t>(at >= main) << RAW_TREE_AT
        raw.value_size = <uint32_t>value.size
        buf_add(chunk, &raw, RAW_BYTES)
        buf_add(chunk, cursor.member.at, cursor.member.size)
        buf_add(chunk, value.at, value.size)
        at += 1
    piece.key_size = <uint32_t>key.size
    piece.value_size = <uint32_t>(buf_size(chunk) - begin - ENTRY_BYTES - key.size)
    piece.changed = <uint64_t>FORM_COLLECTION << ENTRY_FORM_AT
    memcpy(chunk.data + chunk.start + begin, &piece, ENTRY_BYTES)
    return at


# Loading.
cdef bint db_load_collection(
    Store *s, const EntryRecord *record, const char *at, uint64_t hash, Entry **entry
) noexcept nogil:
    # Load a record of that form, whose key is at `at`. Set its entry, NULL for a piece. Return False if it is invalid.
    cdef Collection *c = &s.shared.loading
    cdef Text key = text_of(at, record.key_size), value = text_of(at + record.key_size, record.value_size)
    cdef Trees *trees = NULL
    cdef bint is_piece = value.size > 0 and not value.at[0]
    entry[0] = NULL
    if s.number >= DATABASES_MAX or value.size < PIECE_HEAD_BYTES:
        return False
    if not is_piece and not coll_is_sound(value.at, value.size):
        return False
    if is_piece or coll_value_is_large(value.at):
        if c.trees == NULL and TYPE_HASH <= value.at[is_piece] <= TYPE_STREAM:
            coll_init_large(c, &s.shared.forest, value.at[is_piece])
        if c.trees == NULL or c.type != value.at[is_piece]:
            return False
        if is_piece:
            return not (key.size or record.deadline or record.changed << 64 - ENTRY_FORM_AT) and piece_load(c, value)
        if not text_equals(coll_value(c), value) or not (coll_count(c) or c.type == TYPE_STREAM):
            return False
        if fields_timed(c) and fields_last_moment(c, fields_key_deadline(c)) != record.deadline:
            return False
        trees = c.trees
        coll_close(c)
        c.trees = NULL
    elif c.trees != NULL:
        return False
    entry[0] = db_put_typed(s, db_slot_of(s, key.at, key.size, hash), key, hash, value, trees, record.deadline)
    return True


cdef bint piece_load(Collection *c, Text piece) noexcept nogil:
    # Add the records of a piece. Return whether they fill it, and are valid and new.
    cdef size_t at = PIECE_HEAD_BYTES
    cdef RawRecord raw
    cdef Text key, value
    while piece.size - at >= RAW_BYTES:
        memcpy(&raw, piece.at + at, RAW_BYTES)
        key = text_of(piece.at + at + RAW_BYTES, raw.key_size & (<uint32_t>1 << RAW_TREE_AT) - 1)
        at += RAW_BYTES + key.size + raw.value_size
        if at > piece.size:
            return False
        value = text_of(key.at + key.size, raw.value_size)
        if not piece_add(c, raw.key_size >> RAW_TREE_AT, key, value):
            return False
    return at == piece.size and at > PIECE_HEAD_BYTES


cdef bint piece_add(Collection *c, int tree, Text key, Text value) noexcept nogil:
    cdef double score
    if c.type == TYPE_STREAM:
        return ordered_put(c, tree, key, value)
    if c.type == TYPE_HASH and tree == TREE_EXTRA:
        return fields_load(c, key, value)
    if tree != TREE_MAIN or (c.type != TYPE_HASH and value.size != sizeof(score) * (c.type == TYPE_ZSET)):
        return False
    if c.type == TYPE_ZSET:
        memcpy(&score, value.at, sizeof(score))
        return score == score and zset_put(c, key, score)
    if c.type == TYPE_LIST:
        list_insert(c, coll_count(c), key)
        return True
    return map_put(c, key, value)


cdef void db_end_loading(Shared *shared) noexcept nogil:
    # Drop the pieces whose key has not come.
    if shared.loading.trees != NULL:
        trees_drop(&shared.forest, shared.loading.trees)
        coll_close(&shared.loading)
        shared.loading.trees = NULL
