# The thread that syncs the log under a relaxed policy, so that the writer can take groups meanwhile.
#
# The writer hands it the dirty files, and from then on counts them as clean: a sync covers only the writes that ended
# before it began. The writer awaits the thread before it syncs or closes a file itself. Linux reports a failed write
# once for each open file, so of two concurrent syncs one could succeed falsely, and confirm a promise.

cdef inline uint64_t syncer_due_us(Writer *w) noexcept nogil:
    # Return when the next sync should begin; 0: none is wanted so far, or one is under way.
    if not w.oldest_us or w.syncer.oldest_us:
        return 0
    if w.end - w.synced >= UNSYNCED_BYTES:
        return w.oldest_us
    return w.oldest_us + w.interval_us // 2 if w.interval_us else 0


cdef int syncer_begin(Writer *w) noexcept nogil:
    # Start a sync. The caller holds the lock, which is free meanwhile. Return an errno.
    cdef Syncer *s = &w.syncer
    cdef int i, error = 0, older = w.files[0].number > w.files[1].number
    cdef SegmentFile *slot
    if not s.is_started and writer_create_thread(&s.thread, syncer_main, w) == 0:
        s.is_started = True
        pthread_setname_np(s.thread, b"log-syncer")
    if s.is_started:
        for i in range(FILES_OPEN):
            slot = &w.files[i ^ older]
            s.files[i] = slot.file if slot.dirty else -1
            slot.dirty = False
        s.oldest_us, s.end = w.oldest_us, w.end
        w.oldest_us = 0
        s.busy = True
        writer_wake(&s.asleep, &w.lock)
    else:   # the process may start no more threads for now
        pthread_mutex_unlock(&w.lock)
        error = writer_sync(w)
    pthread_mutex_lock(&w.lock)
    return error


cdef int syncer_finish(Writer *w) noexcept nogil:
    # Take the result of a sync that has ended. The caller holds the lock, which is free meanwhile. Return an errno.
    cdef SegmentFile *older = &w.files[w.files[0].number > w.files[1].number]
    cdef int error
    w.syncer.oldest_us = 0
    if w.syncer.error:
        return writer_fail(w, b"fdatasync of the log", w.syncer.error)
    pthread_mutex_unlock(&w.lock)
    error = mark_write(w, w.syncer.end)
    if w.files[0].file >= 0 and w.files[1].file >= 0 and not older.dirty:
        writer_close(w, older)  # nothing is written to it any more
    pthread_mutex_lock(&w.lock)
    if not error:
        w.synced = w.syncer.end
    return error


cdef int syncer_await(Writer *w) noexcept nogil:
    # Wait for the end of a sync that is under way. The caller does not hold the lock. Return an errno.
    cdef int error
    if not w.syncer.oldest_us:
        return 0
    pthread_mutex_lock(&w.lock)
    while w.syncer.busy:
        pthread_cond_wait(&w.syncer.idle, &w.lock)
    error = syncer_finish(w)
    pthread_mutex_unlock(&w.lock)
    return error


cdef void syncer_stop(Writer *w) noexcept nogil:
    if w.syncer.is_started:
        pthread_mutex_lock(&w.lock)
        w.syncer.stopping = True
        writer_wake(&w.syncer.asleep, &w.lock)
        pthread_join(w.syncer.thread, NULL)


cdef void *syncer_main(void *argument) noexcept nogil:
    cdef Writer *w = <Writer *>argument
    cdef Syncer *s = &w.syncer
    cdef int i, error = 0
    pthread_mutex_lock(&w.lock)
    while not s.stopping:
        if not s.busy:
            writer_sleep(&s.asleep, &w.lock, 0)
            continue
        pthread_mutex_unlock(&w.lock)
        for i in range(FILES_OPEN):
            if not error and s.files[i] >= 0 and fdatasync(s.files[i]):
                error = errno
        pthread_mutex_lock(&w.lock)
        s.error = error
        s.busy = False
        pthread_cond_signal(&s.idle)
        writer_wake(&w.asleep, &w.lock)
        pthread_mutex_lock(&w.lock)
    pthread_mutex_unlock(&w.lock)
    return NULL
