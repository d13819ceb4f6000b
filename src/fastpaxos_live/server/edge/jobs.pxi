# The I/O threads. A job is one read or one send for a client, with TLS if the connection has it, on the job's own copy
# of the `Socket` and its own buffer. The threads touch neither the core nor Python. lending.pxi has the loop's side.
#
# Invariants:
#  1. `lock` guards the fields above "the loop's fields", and `asleep` and `done` of each thread.
#  2. From its submission until the loop takes it from `returned`, a job belongs to the threads, except for `conn`.

cdef extern from *:
    """
    static void jobs_wake(uint32_t *asleep) { syscall(SYS_futex, asleep, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0); }
    static uint64_t jobs_cpu_ns(pthread_t thread) {
        clockid_t clock;
        struct timespec used;
        if (pthread_getcpuclockid(thread, &clock) || clock_gettime(clock, &used)) return 0;
        return (uint64_t)used.tv_sec * 1000000000 + used.tv_nsec;
    }
    """
    void jobs_wake(uint32_t *) nogil
    uint64_t jobs_cpu_ns(pthread_t) nogil
    void prefetch_to_write "__builtin_prefetch"(const void *, int) nogil
    int usleep(unsigned int) nogil
    int rand_r(unsigned int *) nogil

cdef enum:
    JOB_BYTES = 16 << 10
    JOBS_EACH = 512       # of the pool, for each thread in use, or for the ring
    JOBS_AT_ONCE = 32     # that a thread takes, and then returns together
    JOBS_AHEAD = 4
    THREADS_MAX = 127     # besides the loop
    SHAKE_US = 200        # the longest delay of `is_shaken`

cdef struct Job:
    Job *next
    Job *later      # was prepared JOBS_AHEAD after this one, and so mostly returns then; or NULL. Only to be prefetched
    uint32_t conn   # NOBODY: the client was closed meanwhile, and the job owns its socket
    bint sends
    int more        # MSG_MORE, or 0
    ssize_t size    # to send; after a read, its result
    int error       # errno of a failure, or 0
    Socket socket
    char data[JOB_BYTES]

cdef struct JobList:
    Job *head
    Job *tail
    uint32_t length

cdef struct Jobs

cdef struct IoThread:
    Jobs *jobs
    pthread_t thread
    uint32_t asleep  # a futex, as the writer's
    uint64_t done    # jobs so far
    char records[TLS_BUFFER_BYTES]

cdef struct Jobs:
    pthread_mutex_t lock
    JobList submitted
    JobList returned
    bint stopping
    # Constants while threads run.
    int event          # an eventfd, raised when `returned` ceases to be empty
    bint is_shaken     # for tests: lend each call that can be lent, and delay it at random
    # The loop's fields.
    IoThread *threads[THREADS_MAX]
    uint32_t started   # threads; they stay until the stop
    uint32_t in_use    # the first so many are woken
    JobList prepared   # not submitted yet
    Job *earlier       # the first of those that has no `later` yet
    Job *spare         # the last one that was freed comes first, since it is in the cache
    uint32_t taken     # jobs that are not spare
    uint32_t lent      # jobs that have not been collected
    uint64_t reads
    uint64_t sends


cdef inline void joblist_add(JobList *list, Job *job) noexcept nogil:
    cdef JobList one = JobList(job, job, 1)
    job.next = NULL
    joblist_move(&one, list)


cdef inline void joblist_move(JobList *source, JobList *target) noexcept nogil:
    if not source.length:
        return
    if target.length:
        target.tail.next = source.head
    else:
        target.head = source.head
    target.tail = source.tail
    target.length += source.length
    source.length = 0


cdef inline Job *joblist_pop(JobList *list) noexcept nogil:
    cdef Job *job = list.head
    list.head = job.next
    list.length -= 1
    return job


cdef inline void job_prefetch(const Job *job) noexcept nogil:
    # Another core has had the job's fields and first bytes last. NULL does no harm.
    cdef size_t at
    for at in range(0, 256, 64):
        prefetch_to_write(<const char *>job + at, 1)


cdef void job_run(Job *job, char *records) noexcept nogil:
    cdef Socket *s = &job.socket
    job.error = 0
    if not job.sends:
        job.size = sock_recv(s, job.data, JOB_BYTES, records, TLS_CLIENT_RECV_BYTES)
        job.error = errno if job.size < 0 else 0
    elif s.tls != NULL:
        job.error = errno if tls_send(s, job.data, job.size, job.more, records) < 0 else 0
    elif not sock_send_all(s, job.data, job.size, job.more):
        job.error = EPIPE


cdef void *jobs_main(void *argument) noexcept nogil:
    cdef IoThread *me = <IoThread *>argument
    cdef Jobs *jobs = me.jobs
    cdef unsigned int seed = <unsigned int>profile_ns()
    cdef JobList mine = JobList(NULL, NULL, 0)
    cdef bint is_first
    cdef Job *job
    pthread_mutex_lock(&jobs.lock)
    while jobs.submitted.length or not jobs.stopping:
        if not jobs.submitted.length:
            writer_sleep(&me.asleep, &jobs.lock, 0)
            continue
        while jobs.submitted.length and mine.length < JOBS_AT_ONCE:
            joblist_add(&mine, joblist_pop(&jobs.submitted))
        pthread_mutex_unlock(&jobs.lock)
        if jobs.is_shaken:
            usleep(rand_r(&seed) % SHAKE_US)
        job = mine.head
        while job != NULL:
            job_run(job, me.records)
            job = job.next
        if jobs.is_shaken:
            usleep(rand_r(&seed) % SHAKE_US)
        pthread_mutex_lock(&jobs.lock)
        me.done += mine.length
        is_first = not jobs.returned.length
        joblist_move(&mine, &jobs.returned)
        if is_first:
            pthread_mutex_unlock(&jobs.lock)
            eventfd_write(jobs.event, 1)
            pthread_mutex_lock(&jobs.lock)
    pthread_mutex_unlock(&jobs.lock)
    return NULL


cdef void jobs_use(Jobs *jobs, uint32_t count) noexcept nogil:
    # Use that many threads from now on, or as many as the process may start.
    cdef IoThread *new
    cdef char name[16]
    while jobs.started < min(count, <uint32_t>THREADS_MAX):
        new = <IoThread *>calloc(1, sizeof(IoThread))
        if new == NULL:
            break
        new.jobs = jobs
        if writer_create_thread(&new.thread, jobs_main, new):
            free(new)
            break
        jobs.threads[jobs.started] = new
        jobs.started += 1
        snprintf(name, sizeof(name), b"io-%u", jobs.started)
        pthread_setname_np(new.thread, name)
    jobs.in_use = min(count, jobs.started)


cdef inline Job *jobs_take(Jobs *jobs) noexcept nogil:
    # Return a job of the pool, or NULL if it has none.
    cdef Job *job = jobs.spare
    if jobs.taken >= (jobs.in_use or 1) * JOBS_EACH:
        return NULL
    if job != NULL:
        jobs.spare = job.next
        job_prefetch(jobs.spare)
    else:
        job = <Job *>malloc(sizeof(Job))
    jobs.taken += job != NULL
    return job


cdef inline void jobs_prepare(Jobs *jobs, Job *job) noexcept nogil:
    job.later = NULL
    if not jobs.prepared.length:
        jobs.earlier = job
    elif jobs.prepared.length >= JOBS_AHEAD:
        jobs.earlier.later = job
        jobs.earlier = jobs.earlier.next
    joblist_add(&jobs.prepared, job)
    jobs.lent += 1


cdef inline void jobs_give_back(Jobs *jobs, Job *job) noexcept nogil:
    jobs.taken -= 1
    job.next = jobs.spare
    jobs.spare = job


cdef void jobs_submit(Jobs *jobs) noexcept nogil:
    # Hand over the prepared jobs, and wake as many threads as they need.
    cdef uint32_t *sleepers[THREADS_MAX]
    cdef uint32_t i, wanted, count = 0
    pthread_mutex_lock(&jobs.lock)
    joblist_move(&jobs.prepared, &jobs.submitted)
    wanted = min((jobs.submitted.length + JOBS_AT_ONCE - 1) // JOBS_AT_ONCE, jobs.in_use)
    for i in range(jobs.in_use):
        if count < wanted and jobs.threads[i].asleep:
            jobs.threads[i].asleep = 0
            sleepers[count] = &jobs.threads[i].asleep
            count += 1
    pthread_mutex_unlock(&jobs.lock)
    for i in range(count):
        jobs_wake(sleepers[i])


cdef JobList jobs_collect(Jobs *jobs) noexcept nogil:
    # Return the jobs that the threads have finished.
    cdef JobList finished = JobList(NULL, NULL, 0)
    pthread_mutex_lock(&jobs.lock)
    joblist_move(&jobs.returned, &finished)
    pthread_mutex_unlock(&jobs.lock)
    jobs.lent -= finished.length
    return finished


cdef void jobs_stop(Jobs *jobs) noexcept nogil:
    # End the threads, once they have run all jobs. None of these waits for a client.
    cdef uint32_t i
    for i in range(jobs.started):
        pthread_mutex_lock(&jobs.lock)
        jobs.stopping = True
        writer_wake(&jobs.threads[i].asleep, &jobs.lock)
    for i in range(jobs.started):
        pthread_join(jobs.threads[i].thread, NULL)
        free(jobs.threads[i])
    jobs.started = jobs.in_use = 0


cdef void jobs_free_spare(Jobs *jobs) noexcept nogil:
    cdef Job *job
    while jobs.spare != NULL:
        job = jobs.spare
        jobs.spare = job.next
        free(job)
