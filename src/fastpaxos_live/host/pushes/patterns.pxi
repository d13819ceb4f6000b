# patterns.py, for each message.

cdef int64_t LOOKUP_WORK = patterns.LOOKUP_WORK, TEST_WORK = patterns.TEST_WORK
cdef int64_t COMPARISON_WORK = patterns.COMPARISON_WORK, WINDOW_WORK = patterns.WINDOW_WORK
cdef int64_t WINDOWS_MAX = patterns.WINDOWS_MAX, WINDOWS_EACH = patterns.WINDOWS_EACH


@cython.final
cdef class CompiledGlob:
    """What `Pattern.compiled` holds."""
    cdef Glob glob

    def __cinit__(self, bytes text not None):
        if not glob_read(&self.glob, text, len(text)):
            raise ValueError("the pattern is too long")

    def __dealloc__(self):
        buf_leave(&self.glob.elements)
        buf_leave(&self.glob.classes)


cdef list matching(CompiledHub hub, bytes channel, dict wanted, int64_t most, int64_t *work):
    # Return the patterns among `wanted` that a channel matches, and add the work of `Patterns` for that. Return None if
    # that reaches `most`, or if `Patterns` has not read one of them yet.
    cdef const char *name = channel
    cdef Py_ssize_t size = len(channel), first, last
    cdef dict firsts = hub.pattern_lengths, lasts
    cdef int64_t windows_left = WINDOWS_MAX
    cdef list found = []
    work[0] += LOOKUP_WORK * len(firsts)
    for first in firsts:
        branch = hub.by_prefix.get(name[:first]) if first <= size else None
        if branch is None:
            continue
        lasts = <dict>branch.lengths
        work[0] += LOOKUP_WORK * len(lasts)
        for last in lasts:
            group = (<dict>branch.by_suffix).get(name[size - last:size]) if last <= size else None
            if group is None:
                continue
            if not match_all(<dict>group.bare, channel, wanted, most, work, found):
                return None
            by_middle = <dict>group.by_middle
            for middle in middles_in(group, channel, &windows_left, work) if by_middle else ():
                if not match_all(<dict>by_middle[middle], channel, wanted, most, work, found):
                    return None
    return found if work[0] < most else None


cdef dict middles_in(group, bytes channel, int64_t *windows_left, int64_t *work):
    # Return the middles of a group that `Patterns.candidates` takes for a channel.
    cdef const char *name = channel
    cdef dict by_middle = group.by_middle, lengths = group.lengths, found = {}
    cdef Py_ssize_t size = len(channel), length, at
    cdef int64_t windows = size * len(lengths)
    if windows > min(windows_left[0], WINDOWS_EACH * len(by_middle)):
        return by_middle
    windows_left[0] -= windows
    work[0] += WINDOW_WORK * windows
    for length in lengths:
        for at in range(size - length + 1):
            if (part := name[at:at + length]) in by_middle:
                found[part] = None
    return found


cdef bint match_all(dict group, bytes channel, dict wanted, int64_t most, int64_t *work, list found) except -1:
    cdef bytes text
    for text, pattern in group.items():
        work[0] += LOOKUP_WORK
        if work[0] >= most:
            return False
        if text not in wanted:
            continue
        if pattern.is_plain:
            if len(channel) >= len(text) - 1:
                found.append(text)
        elif pattern.glob is None:
            return False
        elif test(pattern, text, channel, work):
            found.append(text)
    return True


cdef bint test(pattern, bytes text, bytes channel, int64_t *work) except -1:
    # `Patterns.test`, of a pattern that the index does not decide.
    cdef CompiledGlob compiled = pattern.compiled
    cdef int64_t comparisons = glob_work(len(text), len(channel))
    cdef bint is_match
    if compiled is None:
        pattern.compiled = compiled = CompiledGlob(text)
    compiled.glob.work = comparisons
    is_match = glob_matches(&compiled.glob, channel, len(channel))
    work[0] += TEST_WORK + COMPARISON_WORK * (comparisons - compiled.glob.work)
    return is_match and compiled.glob.work >= 0
