# The clients of the edge wait in two queues, one to be read from and one to be sent to. A round takes from each, in
# order, about a millisecond of work; the rest continues in the next round, after peers and disk. Thus clients and long
# replies delay each other, but no heartbeat.

cdef enum:
    CLIENT_READ_BYTES = 256 << 10  # from one client in one round; the core limits the total
    CLIENT_SEND_BYTES = 1 << 20    # to one client in one round
    PIECE_BYTES = 16 << 10         # the most that the ring or an I/O thread reads or sends at once
    PACKET_BYTES = 1400            # fewer may wait a round for further replies
    ROUND_SEND_BYTES = 4 << 20     # to all clients in one round
    ROUND_CLIENTS = 512            # clients read from, and sent to, in one round
    READS_AHEAD = 8                # clients ahead of the one that runs, whose keys and buffers the core prefetches
    CLIENTS_AHEAD = 12             # the same for the core's record of a client, which says where those are

cdef enum:  # the queues
    TO_READ
    TO_SEND
    TO_POST  # to send, once an I/O thread has made room in its mailbox, or returned a socket that is missed
    QUEUES

cdef struct Tls
cdef struct Job
cdef struct Owned

cdef struct Socket:
    int file                # -1: none
    uint8_t readable        # there may be bytes to read
    uint8_t unread          # with TLS: a short read has left some of them
    uint8_t hung_up         # the other side sends no more: read up to the end
    uint8_t has_ended       # it has been read up to the end
    uint8_t watched         # hung up, and a Python timer runs
    uint8_t blocked         # the kernel's buffer is full: wait for EPOLLOUT
    uint8_t lingering       # its last replies are blocked: its input is discarded, and a Python timer runs
    uint8_t pipelined       # its last requests came when it awaited no reply, and none of them is answered yet
    uint8_t queued[QUEUES]  # it is in that queue
    uint32_t next[QUEUES]   # the next one in that queue
    uint32_t generation     # distinguishes successive connections with this number
    uint64_t sent           # bytes so far
    size_t unheard_left     # bytes that may still count as sent although the other side has closed its socket
    Tls *tls                # NULL: a plain connection
    char *rest              # bytes that count as sent, but that the kernel did not take; meanwhile it is `blocked`
    size_t rest_size
    uint8_t kept            # the core counts a rest as this client's memory
    uint8_t reads_here      # the loop makes the next read itself: it may be long, or show the end of the input
    uint8_t failed          # the ring or a thread has met an error
    Job *received           # a job of the ring that has bytes for the core, or NULL
    # For owners.pxi.
    Owned *owned            # the record of the thread that has the socket, or NULL
    uint8_t ownership       # the loop's state in ownership.py
    uint8_t thread          # the index of that thread
    uint8_t must_return
    uint8_t is_missed       # invalidations for another connection may wait for its return
    uint8_t stays           # for so many reads it does not move
    uint16_t posted         # bytes of replies since the thread's last read
    uint16_t active_ms      # when that was

cdef struct Queue:
    uint32_t head  # `NOBODY`: the queue is empty
    uint32_t tail
    uint32_t length
