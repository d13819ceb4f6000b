# Runs several jobs in one system call, through io_uring(7), on the loop's thread. A job is one read or one send on a
# plain socket, with a buffer of its own.
#
# No job waits, so each has ended when the call returns, and the kernel keeps no buffer and no socket.

cdef extern from *:
    """
    #include <sys/mman.h>
    #if __has_include(<linux/io_uring.h>)
    #include <linux/io_uring.h>
    #endif

    typedef struct {
        int file;
        unsigned *sq_head, *sq_tail, *cq_head, *cq_tail, sq_mask, cq_mask;
        void *queues, *sqes, *cqes;
        size_t queues_size, sqes_size;
    } Uring;

    static void uring_close(Uring *r) {
        if (r->queues_size && r->queues != MAP_FAILED) munmap(r->queues, r->queues_size);
        if (r->sqes_size && r->sqes != MAP_FAILED) munmap(r->sqes, r->sqes_size);
        if (r->queues_size) close(r->file);
        r->queues_size = r->sqes_size = 0;
    }

    #ifdef IORING_FEAT_FAST_POLL   /* the headers of Linux 5.7 have all that is used by name */
    /* SUBMIT_ALL, SINGLE_ISSUER and DEFER_TASKRUN. A kernel before 6.1 refuses them, and might ignore MSG_DONTWAIT. */
    #define URING_FLAGS (1u << 7 | 1u << 12 | 1u << 13)

    static int uring_open(Uring *r, unsigned entries) {
        struct io_uring_params p = {.flags = URING_FLAGS};
        if ((r->file = syscall(__NR_io_uring_setup, entries, &p)) < 0) return 0;
        size_t sq_size = p.sq_off.array + p.sq_entries * sizeof(unsigned);
        size_t cq_size = p.cq_off.cqes + p.cq_entries * sizeof(struct io_uring_cqe);
        r->queues_size = sq_size > cq_size ? sq_size : cq_size;
        r->sqes_size = p.sq_entries * sizeof(struct io_uring_sqe);
        char *at = r->queues = mmap(NULL, r->queues_size, PROT_READ | PROT_WRITE, MAP_SHARED, r->file, 0);
        r->sqes = mmap(NULL, r->sqes_size, PROT_READ | PROT_WRITE, MAP_SHARED, r->file, IORING_OFF_SQES);
        if (at == MAP_FAILED || r->sqes == MAP_FAILED) {
            uring_close(r);
            return 0;
        }
        r->sq_head = (unsigned *)(at + p.sq_off.head), r->sq_tail = (unsigned *)(at + p.sq_off.tail);
        r->cq_head = (unsigned *)(at + p.cq_off.head), r->cq_tail = (unsigned *)(at + p.cq_off.tail);
        r->sq_mask = p.sq_entries - 1, r->cq_mask = p.cq_entries - 1, r->cqes = at + p.cq_off.cqes;
        for (unsigned i = 0; i < p.sq_entries; i++) ((unsigned *)(at + p.sq_off.array))[i] = i;
        return 1;
    }
    static inline void uring_add(Uring *r, int sends, int file, char *data, unsigned size, int flags, void *tag) {
        ((struct io_uring_sqe *)r->sqes)[*r->sq_tail & r->sq_mask] = (struct io_uring_sqe){
            .opcode = sends ? IORING_OP_SEND : IORING_OP_RECV, .fd = file, .addr = (size_t)data, .len = size,
            .msg_flags = flags, .user_data = (size_t)tag};
        __atomic_store_n(r->sq_tail, *r->sq_tail + 1, __ATOMIC_RELEASE);
    }
    /* Submit at most so many entries, withdraw all that the kernel has not taken, and return how many it took. */
    static unsigned uring_submit(Uring *r, unsigned count) {
        unsigned head = *r->sq_head;
        syscall(__NR_io_uring_enter, r->file, count, count, IORING_ENTER_GETEVENTS, NULL, 0);
        *r->sq_tail = __atomic_load_n(r->sq_head, __ATOMIC_ACQUIRE);
        return *r->sq_tail - head;
    }
    /* Return the tag of an entry that has ended. Should the kernel still be using its buffer, this waits. */
    static inline void *uring_take(Uring *r, int *result) {
        while (*r->cq_head == __atomic_load_n(r->cq_tail, __ATOMIC_ACQUIRE))
            syscall(__NR_io_uring_enter, r->file, 0, 1, IORING_ENTER_GETEVENTS, NULL, 0);
        struct io_uring_cqe ended = ((struct io_uring_cqe *)r->cqes)[*r->cq_head & r->cq_mask];
        __atomic_store_n(r->cq_head, *r->cq_head + 1, __ATOMIC_RELEASE);
        *result = ended.res;
        return (void *)(size_t)ended.user_data;
    }
    #else
    #define uring_open(...) 0
    #define uring_add(...)
    #define uring_submit(...) 0
    #define uring_take(...) NULL
    #endif
    """
    ctypedef struct Uring:
        pass
    bint uring_open(Uring *, unsigned int entries) nogil
    void uring_close(Uring *) nogil
    void uring_add(Uring *, bint sends, int file, char *data, unsigned int size, int flags, void *tag) nogil
    unsigned int uring_submit(Uring *, unsigned int count) nogil
    void *uring_take(Uring *, int *result) nogil

cdef enum:
    RING_JOBS_MAX = 64  # in one call. Their buffers stay in the cache, and the first client does not wait long
    POOL_JOBS_MAX = 512  # with those whose bytes wait for the core

cdef struct Job:
    Job *next         # among the spare ones
    uint32_t conn
    int file
    bint sends
    bint is_followed  # by more to send, or by the end of the connection
    int more          # MSG_MORE, or 0
    int result        # of the call; a negative errno if it has failed
    size_t size       # of the data
    char data[PIECE_BYTES]

cdef struct Ring:
    Uring uring
    bint is_open       # it then stays open: a close would interrupt a later system call of the thread
    bint is_wanted
    bint is_shaken     # for tests: use it for each call, and let the kernel take only some jobs now and then
    unsigned int seed  # for that
    uint64_t jobs      # that the kernel has taken so far
    Job *prepared[RING_JOBS_MAX]
    uint32_t count     # of these
    uint32_t taken     # jobs that are not spare
    Job *spare         # the last one that was freed comes first, since it is in the cache


cdef inline Job *ring_prepare(Ring *ring, uint32_t conn, int file, bint sends) noexcept nogil:
    # Return a job for the next run, or NULL if the pool has none.
    cdef Job *job = ring.spare
    if job != NULL:
        ring.spare = job.next
    elif ring.taken < POOL_JOBS_MAX:
        job = <Job *>malloc(sizeof(Job))
    if job != NULL:
        job.conn, job.file, job.sends, job.is_followed = conn, file, sends, False
        ring.prepared[ring.count] = job
        ring.count += 1
        ring.taken += 1
    return job


cdef inline void ring_give_back(Ring *ring, Job *job) noexcept nogil:
    ring.taken -= 1
    job.next, ring.spare = ring.spare, job


cdef void ring_close(Ring *ring) noexcept nogil:
    cdef Job *job
    uring_close(&ring.uring)
    while ring.spare != NULL:
        job = ring.spare
        ring.spare = job.next
        free(job)


cdef void ring_run(Ring *ring) noexcept nogil:
    # Run the prepared jobs.
    cdef uint32_t i, offered = ring.count, taken
    cdef Job *job
    cdef int result = 0
    for i in range(ring.count):
        job = ring.prepared[i]
        if job.sends:
            uring_add(&ring.uring, True, job.file, job.data, job.size, SEND_FLAGS | job.more, job)
        else:
            uring_add(&ring.uring, False, job.file, job.data, PIECE_BYTES, MSG_DONTWAIT, job)
    if ring.is_shaken and rand_r(&ring.seed) % 8 == 0:
        offered = rand_r(&ring.seed) % offered
    taken = uring_submit(&ring.uring, offered)
    ring.jobs += taken
    for i in range(taken):
        job = <Job *>uring_take(&ring.uring, &result)
        job.result = result
    for i in range(taken, ring.count):   # the kernel lacks memory
        job = ring.prepared[i]
        if job.sends:
            result = send(job.file, job.data, job.size, SEND_FLAGS | job.more)
        else:
            result = recv(job.file, job.data, PIECE_BYTES, MSG_DONTWAIT)
        job.result = result if result >= 0 else -errno


cdef inline ssize_t job_result(const Job *job) noexcept nogil:
    # As its own system call would have returned it, with errno.
    return job.result if job.result >= 0 else failing(-job.result)
