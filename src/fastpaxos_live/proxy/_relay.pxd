# What a driver sees of the relay.

cdef class Relay:
    cdef public list touched         # the ports that have output, or whose state has changed
    cdef public bint is_in_turn      # the driver will look at `touched` by itself
    cdef public bint has_called      # Python code has run, which may have scheduled more
    cdef public object on_touch
    cdef readonly size_t bytes, bytes_max
    cdef readonly unsigned long long requests, ticks
    cdef public unsigned long long since
    cdef readonly dict starving
    cdef readonly object favoured
    cdef list active                 # the links that may have buffers
    cdef size_t value_bytes_max


cdef class Port:
    cdef readonly Relay relay
    cdef public bint is_connected
    cdef public bint is_touched
    cdef public bint is_readable     # the driver knows of bytes that it has not read
    cdef readonly bint has_ended     # nothing more arrives
    cdef readonly bint is_finished   # nothing follows the present output
    cdef bint is_closing             # it is closed after its output, which must still arrive
    cdef bint is_muted               # of one that is closing: its client has turned replies off
    cdef readonly bint is_closed
    cdef public object socket        # the driver's
    cdef public str reason           # why the driver has closed it, if it knows

    cdef int received(self, const char *data, size_t size) except -1
    cdef size_t unsent(self, const char **data) noexcept
    cdef int sent(self, size_t size) except -1
    cpdef size_t room(self) except? 0
