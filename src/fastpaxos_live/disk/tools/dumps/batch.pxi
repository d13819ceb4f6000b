# Short keys of one database, in one block of bytes. Only a Builder makes such bytes, so they are not checked again.

@cython.final
cdef class Batch:
    """See _dumps.pyi."""
    cdef bytes data
    cdef readonly uint64_t database, count, size, longest, memory

    def __cinit__(self, bytes data not None, uint64_t database):
        cdef Text rest = view_of(data)
        cdef Key key
        cdef size_t name, size
        self.data, self.database, self.size = data, database, rest.size
        while key_next(&rest, &key):
            name, size = key_word(&key, 0).size, key_value_bytes(&key)
            self.count += 1
            self.memory += memory_for(key.head.type, name, key_members(&key), size, key.head.deadline != 0)
            if key.head.type != TYPE_STRING:
                size += RDB_MORE_BYTES + 5 * key.head.words   # each length takes 5 bytes at most
            self.longest = max(self.longest, name, size)

    def __reduce__(self):
        return Batch, (self.data, self.database)

    def moved_to(self, uint64_t database):
        return self if database == self.database else Batch(self.data, database)

    def living(self, int64_t time_ms):
        cdef Text rest = view_of(self.data)
        cdef Output out = Output()
        cdef Key key
        while key_next(&rest, &key):
            if not 0 < key.head.deadline <= time_ms:
                buf_add(&out.buf, key.whole.at, key.whole.size)
        return self if out.buf.end == self.size else Batch(out.taken(), self.database)

    def matching(self, Patterns patterns not None):
        cdef Text rest = view_of(self.data)
        cdef Output out = Output()
        cdef Key key
        while key_next(&rest, &key):
            if patterns.chooses(key_word(&key, 0)):
                buf_add(&out.buf, key.whole.at, key.whole.size)
        return Batch(out.taken(), self.database)

    @cython.boundscheck(True)
    def divided(self, list owners not None):
        cdef Text rest = view_of(self.data), name
        cdef dict parts = {}
        cdef Output out
        cdef Key key
        while key_next(&rest, &key):
            name = key_word(&key, 0)
            owner = owners[key_slot(name.at, name.size)]
            out = parts.get(owner) or parts.setdefault(owner, Output())
            buf_add(&out.buf, key.whole.at, key.whole.size)
        return {owner: Batch((<Output>parts[owner]).taken(), self.database) for owner in parts}

    def rows(self):
        cdef Text rest = view_of(self.data)
        cdef list rows = []
        cdef Key key
        while key_next(&rest, &key):
            value = <object>bytes_of(key_word(&key, 1)) if key.head.type == TYPE_STRING else key_items(&key)
            rows.append((bytes_of(key_word(&key, 0)), TYPE_NAMES[key.head.type], value, key.head.deadline))
        return rows

    def keys(self):
        cdef Text rest = view_of(self.data)
        cdef list keys = []
        cdef Key key
        while key_next(&rest, &key):
            keys.append(bytes_of(key_word(&key, 0)))
        return keys

    def versions(self):
        cdef Text rest = view_of(self.data)
        cdef list versions = []
        cdef Key key
        while key_next(&rest, &key):
            versions.append(max(key.head.version, 1))
        return versions

    def split(self, labels):
        cdef Text rest = view_of(self.data)
        cdef dict parts = {}
        cdef Output out
        cdef Key key
        for label in labels:
            if not key_next(&rest, &key):
                raise ValueError("there are more labels than keys")
            out = parts.get(label) or parts.setdefault(label, Output())
            buf_add(&out.buf, key.whole.at, key.whole.size)
        if rest.size:
            raise ValueError("there are more keys than labels")
        return {label: Batch((<Output>parts[label]).taken(), self.database) for label in parts}

    def expired(self, int64_t time_ms):
        cdef Text rest = view_of(self.data)
        cdef Output out = Output()
        cdef Key key
        while key_next(&rest, &key):
            if 0 < key.head.deadline <= time_ms:
                buf_add(&out.buf, key.whole.at, key.whole.size)
        return Batch(out.taken(), self.database)
