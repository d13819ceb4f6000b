# Chooses keys by patterns, as SCAN's MATCH does.

@cython.final
cdef class Patterns:
    """See _dumps.pyi."""
    cdef Buf globs      # of Glob
    cdef size_t wanted  # the first ones; the others exclude

    def __cinit__(self, wanted, excluded):
        cdef Glob glob
        cdef bytes pattern
        self.wanted = len(wanted)
        for pattern in [*wanted, *excluded]:
            if not glob_read(&glob, pattern, len(pattern)):
                raise ValueError("a pattern is too long")
            buf_add(&self.globs, &glob, sizeof(glob))

    def __dealloc__(self):
        cdef size_t at
        for at in range(self.globs.end // sizeof(Glob)):
            glob_free(<Glob *>self.globs.data + at)
        buf_free(&self.globs)

    cdef bint any_matches(self, size_t first, size_t end, Text name) noexcept nogil:
        cdef Glob *globs = <Glob *>self.globs.data
        cdef size_t at
        for at in range(first, end):
            globs[at].work = INTEGER_MAX   # no other client waits, and a wrong result would lose a key
            if glob_matches(&globs[at], name.at, name.size):
                return True
        return False

    cdef bint chooses(self, Text name) noexcept nogil:
        if self.wanted and not self.any_matches(0, self.wanted, name):
            return False
        return not self.any_matches(self.wanted, self.globs.end // sizeof(Glob), name)

    def has(self, bytes key not None):
        return self.chooses(view_of(key))
