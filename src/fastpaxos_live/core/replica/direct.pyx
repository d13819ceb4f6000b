# How the compiled core and the interpreter call each other without Python objects. Both include this file.

# As `View.call`, with False in place of None. The reply is valid until the next call. A view that has the attribute
# `direct` offers a capsule with this function, and its first argument.
ctypedef bint (*DirectCall)(object view, const Text *words, size_t count, int resp, Text *reply) except -1

cdef struct DirectRun:
    int function        # in the interpreter
    bint is_callback    # of a library, and no script
    const char *name    # for errors
    const Text *words   # of the request
    size_t count        # of these
    size_t keys         # among them
    int resp            # of the client
    int64_t steps       # that it may take; afterwards, those that it took
    DirectCall call     # NULL: the view has none

# As `Interpreter.run`, with a new budget. The interpreter's attribute `direct` is a capsule with this function.
ctypedef bytes (*DirectRunner)(object interpreter, DirectRun *run, object view, object is_overdue)
