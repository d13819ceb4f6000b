# The log writer: one thread that never holds the GIL. It writes and syncs one group at a time. Between groups it
# prepares the next segment file: it allocates the file, or else fills it with zeros in small synced slices. No group
# waits for a longer slice than was written since the last one, unless the file is needed now. In an allocated file,
# zeros go ahead of small groups only; disk/storage.py has the rule and its reason.
#
# Invariants:
#  1. `lock` guards the fields above "the thread's fields"; only the thread uses those below.
#  2. While `busy` is set the bytes at `data` do not move.
#  3. `error` keeps the first error, which ends all work: nothing is ever retried.
#  4. A sync covers every file written to, older files first: a log must not have holes.
#  5. Before a group that reaches the end of a file is written, the next file is complete (see disk/storage.py),
#     and still has its name.
#  6. A shortage of disk space or descriptors while a file is prepared is no error, since nothing of the log is written
#     then. Nor is the removal of that file or of the directory. The writer reports it (`shortage`, `limit`) and
#     retries. A group that needs the file waits.
#  7. No group is taken while a write that no finished sync covers is a whole interval old.
#  8. The mark follows each sync that has succeeded, and precedes the report of its group (mark.pxi).
#
# Under a relaxed policy, a second thread syncs after UNSYNCED_BYTES (disk/storage.py says why), or when a write is half
# an interval old. Groups go on meanwhile (syncer.pxi).
#
# If each group is synced, writes bypass the page cache (O_DIRECT): copying, dirtying and cleaning pages costs more than
# all other work on a group. Direct writes need whole blocks. So `stage` holds the block in which the log ends, and a
# group is written from there on. The bytes before the group are those in the file, and the bytes after it are zeros, as
# in the file. So a torn block harms an earlier group no more than a page that is written twice. Other sync policies use
# the page cache, which saves them the wait.
#
# `stage` and `zeros` are huge pages where the kernel has them. A write is then one piece of physical memory instead of
# hundreds, which saves the kernel and the device, a virtual one above all, more than the copy costs.

from posix.mman cimport (
    MADV_HUGEPAGE, MAP_ANONYMOUS, MAP_FAILED, MAP_PRIVATE, PROT_READ, PROT_WRITE, madvise, mmap, munmap,
)

cdef extern from *:
    """
    #include <errno.h>
    #include <fcntl.h>
    #include <linux/futex.h>
    #include <pthread.h>
    #include <signal.h>
    #include <stdio.h>
    #include <string.h>
    #include <sys/eventfd.h>
    #include <sys/stat.h>
    #include <sys/statvfs.h>
    #include <sys/syscall.h>
    #include <time.h>
    #include <unistd.h>

    static int writer_create_thread(pthread_t *thread, void *(*run)(void *), void *writer) {
        /* The thread inherits a mask that blocks all signals: Python's thread handles them. */
        sigset_t all, before;
        sigfillset(&all);
        pthread_sigmask(SIG_SETMASK, &all, &before);
        int error = pthread_create(thread, NULL, run, writer);
        pthread_sigmask(SIG_SETMASK, &before, NULL);
        return error;
    }
    /* A condition variable would cost a third system call for each group: after a wait it takes the lock for contended.
       Both functions are called with the lock; `writer_wake` releases it. The time is that of CLOCK_MONOTONIC. */
    static void writer_sleep(uint32_t *asleep, pthread_mutex_t *lock, uint64_t until_us) {
        struct timespec until = {.tv_sec = until_us / 1000000, .tv_nsec = until_us % 1000000 * 1000};
        *asleep = 1;
        pthread_mutex_unlock(lock);
        syscall(SYS_futex, asleep, FUTEX_WAIT_BITSET_PRIVATE, 1, until_us ? &until : NULL, NULL, ~0);
        pthread_mutex_lock(lock);
        *asleep = 0;
    }
    static void writer_wake(uint32_t *asleep, pthread_mutex_t *lock) {
        uint32_t was = __atomic_exchange_n(asleep, 0, __ATOMIC_SEQ_CST);
        pthread_mutex_unlock(lock);  /* first, or the thread wakes only to wait for the lock */
        if (was) syscall(SYS_futex, asleep, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0);
    }
    static uint64_t writer_free_bytes(int directory) {
        struct statvfs disk;
        return fstatvfs(directory, &disk) ? INT64_MAX : (uint64_t)disk.f_bavail * disk.f_frsize;
    }
    static int writer_is_lost(int directory, const char *name, int file, uint64_t size) {
        struct stat named, held;
        if (fstatat(directory, name, &named, 0)) return errno == ENOENT;
        return (uint64_t)named.st_size != size || (file >= 0 && !fstat(file, &held) && named.st_ino != held.st_ino);
    }
    static uint64_t writer_inode(int file, uint64_t size) {
        struct stat held;
        return fstat(file, &held) || (uint64_t)held.st_size != size ? 0 : held.st_ino;
    }
    static uint64_t writer_clock_us(void) {
        struct timespec now;
        clock_gettime(CLOCK_MONOTONIC, &now);
        return (uint64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
    }
    /* Not every file system supports O_DIRECT, and some report that only at the first access. */
    static int writer_open(int directory, const char *name, int flags) {
        int file = openat(directory, name, flags, 0600);
        return file < 0 && errno == EINVAL ? openat(directory, name, flags & ~O_DIRECT, 0600) : file;
    }
    static int writer_use_cache(int file) {
        int flags = fcntl(file, F_GETFL);
        return flags >= 0 && (flags & O_DIRECT) && fcntl(file, F_SETFL, flags & ~O_DIRECT) == 0;
    }
    static int writer_pwrite(int file, const char *data, size_t size, uint64_t offset) {
        while (size) {
            ssize_t written = pwrite(file, data, size, offset);
            if (written < 0) {
                if (errno == EINTR || (errno == EINVAL && writer_use_cache(file))) continue;
                return errno;
            }
            data += written;
            offset += written;
            size -= written;
        }
        return 0;
    }
    static int writer_fallocate(int file, uint64_t offset, uint64_t size) {
        while (fallocate(file, 0, offset, size))
            if (errno != EINTR) return errno;
        return 0;
    }
    static int writer_pread(int file, char *data, size_t size, uint64_t offset) {
        for (;;) {
            ssize_t got = pread(file, data, size, offset);
            if (got == (ssize_t)size) return 0;
            if (got >= 0) return EIO;  /* files are complete before they are used */
            if (errno != EINTR && !(errno == EINVAL && writer_use_cache(file))) return errno;
        }
    }
    """
    ctypedef struct pthread_t:
        pass
    ctypedef struct pthread_mutex_t:
        pass
    ctypedef struct pthread_cond_t:
        pass
    int pthread_mutex_init(pthread_mutex_t *, void *) nogil
    int pthread_mutex_lock(pthread_mutex_t *) nogil
    int pthread_mutex_unlock(pthread_mutex_t *) nogil
    int pthread_mutex_destroy(pthread_mutex_t *) nogil
    int pthread_cond_init(pthread_cond_t *, void *) nogil
    int pthread_cond_wait(pthread_cond_t *, pthread_mutex_t *) nogil
    int pthread_cond_signal(pthread_cond_t *) nogil
    int pthread_cond_destroy(pthread_cond_t *) nogil
    int pthread_setname_np(pthread_t, const char *) nogil
    int pthread_join(pthread_t, void **) nogil
    int writer_create_thread(pthread_t *, void *(*)(void *) noexcept nogil, void *) nogil
    void writer_sleep(uint32_t *, pthread_mutex_t *, uint64_t) nogil
    void writer_wake(uint32_t *, pthread_mutex_t *) nogil
    uint64_t writer_free_bytes(int) nogil
    bint writer_is_lost(int, const char *, int, uint64_t) nogil
    uint64_t writer_inode(int, uint64_t) nogil
    uint64_t writer_clock_us() nogil
    int writer_open(int, const char *, int) nogil
    int writer_pwrite(int, const char *, size_t, uint64_t) nogil
    int writer_fallocate(int, uint64_t, uint64_t) nogil
    int writer_pread(int, char *, size_t, uint64_t) nogil
    int fdatasync(int) nogil
    int fsync(int) nogil
    int close(int) nogil
    int unlinkat(int, const char *, int) nogil
    int renameat(int, const char *, int, const char *) nogil
    int eventfd(unsigned int, int) nogil
    int eventfd_write(int, uint64_t) nogil
    int snprintf(char *, size_t, const char *, ...) nogil
    int fcntl(int, int, ...) nogil
    int errno, EAGAIN, EINTR, ENOSPC, EDQUOT, EMFILE, ENFILE, ENOENT, EOPNOTSUPP, ENOSYS, F_DUPFD_CLOEXEC
    int EFD_NONBLOCK, EFD_CLOEXEC, O_RDWR, O_CREAT, O_TRUNC, O_CLOEXEC, O_DIRECT, F_SETFL

cdef enum:
    SEGMENT_HEADER = 4096
    SEGMENT_NUMBER_AT = 32  # of the file number in a segment header
    SLICE_BYTES = 1 << 20
    STAGE_BYTES = 2 << 20   # a huge page
    MAPPED_BYTES = 3 * STAGE_BYTES + SEGMENT_HEADER
    BLOCK_BYTES = 4096      # unit of direct writes; divides a segment, and is the size of its header
    FILES_OPEN = 2          # the current file and the one before it
    INODES = 256            # the last files whose inodes are known
    RETRY_US = 1000000      # before retrying to prepare a file

cdef enum Policy:
    SYNC_ALWAYS
    SYNC_INTERVAL
    SYNC_NEVER

cdef struct SegmentFile:
    int file    # -1: none
    uint64_t number
    bint dirty  # written to since its last sync

cdef struct Inode:  # see `Storage.inode_of`
    uint64_t after  # the number of the file plus one; 0: none
    uint64_t inode

cdef struct Syncer:        # the writer's lock guards the first five fields
    uint32_t asleep        # a futex, as the writer's
    bint busy              # `files` wait or are being synced
    bint stopping
    int error              # errno of a failed sync
    int files[FILES_OPEN]  # older first; -1: none
    pthread_cond_t idle    # the sync is done
    # The fields of the writer's thread.
    bint is_started
    pthread_t thread
    uint64_t end           # of the last group that the sync covers
    uint64_t oldest_us     # when the oldest write ended that the sync covers; 0: the writer has seen it finish

cdef struct Mark:
    int file           # `lock`; -1 if the start could not open it
    uint64_t seed      # of its checksum
    uint64_t position  # that was written last
    uint32_t block     # 0 or 1: the one that gets the next position
    bint syncs         # it is synced after each write

cdef struct Writer:
    pthread_mutex_t lock
    uint32_t asleep        # a futex: 1 while the thread waits for a group or for its stop
    pthread_cond_t idle    # the group is done
    bint busy              # a group waits or is being written
    bint blocked           # the group waits for disk space
    bint stopping
    const char *data       # of the group
    size_t size
    uint64_t position
    bint sync              # sync the group whatever the policy
    bint has_checked       # that the prepared files are still in the directory, for this group
    int error              # errno of the first failure
    const char *failed     # the action that failed
    uint64_t submitted_us  # when the group was handed over
    uint64_t synced        # a finished sync covers the log up to this position
    uint64_t groups        # written so far
    uint64_t group_bytes
    uint64_t wait_us       # time that groups waited for the thread
    uint64_t service_us    # time to write and sync them
    uint64_t headroom      # bytes of the disk that a new file must leave free
    int shortage           # errno that prevents the preparation of the next file; 0: none
    uint64_t limit         # with a shortage: where the log should end; else 0
    bint has_new_policy    # the next two are not in force yet
    Policy new_policy
    uint64_t new_interval_us
    bint syncs_marks       # the setting; `mark.syncs` follows it before each group
    Inode inodes[INODES]   # by the number of the file
    Syncer syncer
    # Constants while the thread runs.
    pthread_t thread
    int directory
    int event              # an eventfd, raised whenever a group is done
    uint64_t segment_bytes
    char *mapped           # MAPPED_BYTES: the next two and `stage`
    char *header           # of a segment file; number and checksum are filled in
    char *zeros            # STAGE_BYTES; never written, so they take no memory
    uint64_t reserve       # bytes of the last file to keep free if the next one can't be prepared
    uint64_t ahead         # see `Storage.ahead`
    # The thread's fields.
    Policy policy
    uint64_t interval_us
    Mark mark
    int open_flags         # of log files
    char *stage            # STAGE_BYTES, the source of direct writes
    uint64_t staged        # if the log ends at this position, the first block of `stage` is its last one
    SegmentFile files[FILES_OPEN]
    SegmentFile made       # the last file prepared, until it is written to
    int spare              # a descriptor to give up if no other is left
    uint64_t end           # of the last group
    uint64_t ready         # files with a lower number than this are complete
    int preparing          # descriptor of file `ready`, under its temporary name; -1: not begun
    uint64_t prepared      # bytes of it that are zeroed and synced
    bint allocates         # files are allocated, not filled with zeros
    uint64_t usual_bytes   # of a group, smoothed
    uint64_t zeroed        # zeros were written ahead of the log up to this position
    uint64_t credit        # bytes that may still be zeroed before the waiting group
    uint64_t oldest_us     # when the oldest write ended that no sync covers; 0: there is none
    uint64_t retry_at_us   # nothing is prepared before this time; 0: no limit


cdef bint writer_map(Writer *w) noexcept nogil:
    # Map the writer's buffers. Return False if memory is lacking.
    cdef void *mapped = mmap(NULL, MAPPED_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    if mapped == MAP_FAILED:
        return False
    w.mapped = <char *>mapped
    w.stage = w.mapped + -<size_t>mapped % STAGE_BYTES
    w.zeros = w.stage + STAGE_BYTES
    w.header = w.zeros + STAGE_BYTES
    madvise(w.stage, 2 * STAGE_BYTES, MADV_HUGEPAGE)
    return True


cdef int writer_fail(Writer *w, const char *what, int error) noexcept nogil:
    w.failed = what
    return error


cdef inline bint writer_is_shortage(int error) noexcept nogil:
    return error == ENOSPC or error == EDQUOT or error == EMFILE or error == ENFILE or error == ENOENT


cdef int writer_get(Writer *w, const char *name, int flags) noexcept nogil:
    # Open a file of the log, if necessary with the spare descriptor.
    cdef int file = writer_open(w.directory, name, flags)
    if file < 0 and (errno == EMFILE or errno == ENFILE) and w.spare >= 0:
        close(w.spare)
        w.spare = -1
        file = writer_open(w.directory, name, flags)
    return file


cdef int writer_prepare_slice(Writer *w, uint64_t headroom) noexcept nogil:
    # Do one step of preparing file `ready`. Return an errno. After a shortage the step may be retried.
    cdef char name[24]
    cdef char unfinished[32]
    cdef int error
    snprintf(name, sizeof(name), b"log.%08llx", <unsigned long long>w.ready)
    snprintf(unfinished, sizeof(unfinished), b"%s.new", <char *>name)
    if headroom and writer_free_bytes(w.directory) + w.prepared < headroom + w.segment_bytes:
        unlinkat(w.directory, unfinished, 0)
        return writer_discard_new(w, b"write of a new log file", ENOSPC)
    if w.preparing < 0:
        w.preparing = writer_get(w, unfinished, w.open_flags | O_CREAT | O_TRUNC)
        if w.preparing < 0:
            return writer_fail(w, b"open of a log file", errno)
        w.prepared = 0
        memcpy(w.header + SEGMENT_NUMBER_AT, &w.ready, 8)
        (<uint64_t *>w.header)[0] = xxh64(w.header + 8, SEGMENT_HEADER - 8, 0)
        error = writer_pwrite(w.preparing, w.header, SEGMENT_HEADER, 0)
        if error:
            return writer_discard_new(w, b"write of a new log file", error)
    error = writer_allocate(w, unfinished) if w.allocates else writer_fill(w)
    if error or w.prepared < w.segment_bytes:
        return error
    if fsync(w.preparing):
        return writer_discard_new(w, b"fsync of a new log file", errno)
    if renameat(w.directory, unfinished, w.directory, name):
        return writer_discard_new(w, b"rename of a new log file", errno)
    if fsync(w.directory):
        return writer_fail(w, b"fsync of the log's directory", errno)
    if w.made.file >= 0:
        close(w.made.file)
    w.made.file = w.preparing  # kept open: later there may be no descriptor left
    w.made.number = w.ready
    w.preparing = -1
    w.prepared = 0
    w.ready += 1
    return 0


cdef int writer_allocate(Writer *w, const char *unfinished) noexcept nogil:
    # Give the new file all its blocks. Return an errno.
    cdef int error = writer_fallocate(w.preparing, SEGMENT_HEADER, w.segment_bytes)
    if error == EOPNOTSUPP or error == ENOSYS:  # such as ext4 without extents
        w.allocates = False
    elif error:
        unlinkat(w.directory, unfinished, 0)  # it may have got all the space that was left
        return writer_discard_new(w, b"write of a new log file", error)
    else:
        w.prepared = w.segment_bytes
    return 0


cdef int writer_fill(Writer *w) noexcept nogil:
    # Add a slice of zeros to the new file. Return an errno.
    cdef uint64_t size = min(<uint64_t>SLICE_BYTES, w.segment_bytes - w.prepared)
    cdef int error = writer_pwrite(w.preparing, w.zeros, size, SEGMENT_HEADER + w.prepared)
    if error:
        return writer_fail(w, b"write of a new log file", error)
    if fdatasync(w.preparing):
        return writer_discard_new(w, b"fdatasync of a new log file", errno)
    w.prepared += size
    w.credit -= min(size, w.credit)
    return 0


cdef int writer_discard_new(Writer *w, const char *what, int error) noexcept nogil:
    # The content of the new file can't be trusted, so the next step begins with an empty one.
    if w.preparing >= 0:
        close(w.preparing)
    w.preparing = -1
    w.prepared = 0
    return writer_fail(w, what, error)


cdef inline bint writer_fits(Writer *w) noexcept nogil:
    # Whether all files that the group needs exist.
    return (w.position + w.size) // w.segment_bytes < w.ready


cdef inline bint writer_must_check(Writer *w) noexcept nogil:
    # Whether the group is the first to need a prepared file, which may have waited for days.
    return w.busy and not w.has_checked and writer_first_unused(w) <= (w.position + w.size) // w.segment_bytes


cdef inline uint64_t writer_first_unused(Writer *w) noexcept nogil:
    # Return the number of the first file that no group has needed.
    cdef uint64_t number = w.end // w.segment_bytes + 1
    return min(number, w.made.number) if w.made.file >= 0 else number


cdef void writer_check(Writer *w) noexcept nogil:
    # Have those files made again, from the first that was removed. The caller holds the lock, which is free meanwhile.
    cdef char name[24]
    cdef uint64_t number, end = min(w.ready, (w.position + w.size) // w.segment_bytes + 1)
    cdef int file
    w.has_checked = True
    pthread_mutex_unlock(&w.lock)
    for number in range(writer_first_unused(w), end):
        snprintf(name, sizeof(name), b"log.%08llx", <unsigned long long>number)
        file = w.made.file if w.made.number == number else -1
        if writer_is_lost(w.directory, name, file, SEGMENT_HEADER + w.segment_bytes):
            writer_discard_new(w, NULL, 0)
            if w.made.file >= 0 and w.made.number >= number:
                writer_close(w, &w.made)
            w.ready = number
            break
    pthread_mutex_lock(&w.lock)


cdef inline bint writer_lacks_ahead(Writer *w) noexcept nogil:
    # The waiting group counts: once it is reported, the next large write may be admitted.
    return w.ahead and w.ready * w.segment_bytes <= (w.position + w.size if w.busy else w.end) + w.ahead


cdef bint writer_needs_slice(Writer *w) noexcept nogil:
    # The next file is allocated when the current one is half full. Or it grows twice as fast as that fills, and equally
    # fast while groups wait.
    cdef uint64_t inside = w.end % w.segment_bytes
    if w.busy and not writer_fits(w):
        return True
    if writer_lacks_ahead(w):
        return w.allocates or not w.busy or w.credit > 0
    if w.ready > w.end // w.segment_bytes + 1:
        return False
    if w.allocates:
        return w.shortage or 2 * inside > w.segment_bytes
    if w.busy:
        return w.credit > 0 and w.prepared < inside
    return w.shortage or w.prepared < 2 * inside


cdef int writer_prepare(Writer *w) noexcept nogil:
    # Do a step, or retry one. The caller holds the lock, which is free during the step. Return an errno.
    cdef int error, shortage
    cdef uint64_t limit, ready = w.ready, headroom = w.headroom
    pthread_mutex_unlock(&w.lock)
    error = writer_prepare_slice(w, headroom)
    pthread_mutex_lock(&w.lock)
    shortage = error if writer_is_shortage(error) else 0
    w.retry_at_us = writer_clock_us() + RETRY_US if shortage else 0
    if error and not shortage:
        return error
    if shortage or w.ready > ready:  # after a shortage the limit lasts until all files are complete
        if not shortage and writer_lacks_ahead(w):
            shortage = w.shortage
        limit = w.ready * w.segment_bytes - w.reserve if shortage else 0
        if limit != w.limit:
            eventfd_write(w.event, 1)
        w.shortage = shortage
        w.limit = limit
    return 0


cdef int writer_sync(Writer *w) noexcept nogil:
    # Sync every dirty file, older first. The caller does not hold the lock. Return an errno.
    cdef SegmentFile *first = &w.files[0]
    cdef SegmentFile *second = &w.files[1]
    cdef int error = syncer_await(w)
    if error:
        return error
    w.oldest_us = 0
    if first.number > second.number:
        first, second = second, first
    if first.dirty:
        if fdatasync(first.file):
            return writer_fail(w, b"fdatasync of the log", errno)
        first.dirty = False
    if second.dirty:
        if fdatasync(second.file):
            return writer_fail(w, b"fdatasync of the log", errno)
        second.dirty = False
    error = mark_write(w, w.end)
    if error:
        return error
    if first.file >= 0 and second.file >= 0:
        writer_close(w, first)  # nothing is written to it any more
    pthread_mutex_lock(&w.lock)
    w.synced = w.end
    pthread_mutex_unlock(&w.lock)
    return 0


cdef void writer_close(Writer *w, SegmentFile *slot) noexcept nogil:
    close(slot.file)
    slot.file = -1
    if w.spare < 0:
        w.spare = fcntl(w.event, F_DUPFD_CLOEXEC, 0)


cdef int writer_file(Writer *w, uint64_t number, SegmentFile **found) noexcept nogil:
    # Open the file with this number, which was prepared before. Return an errno.
    cdef char name[24]
    cdef SegmentFile *slot
    cdef int i, error
    for i in range(FILES_OPEN):
        if w.files[i].file >= 0 and w.files[i].number == number:
            found[0] = &w.files[i]
            return 0
    slot = &w.files[0] if w.files[0].number <= w.files[1].number else &w.files[1]
    error = syncer_await(w) if slot.file >= 0 else 0
    if error:
        return error
    if slot.dirty and fdatasync(slot.file):
        return writer_fail(w, b"fdatasync of the log", errno)
    if slot.file >= 0:
        writer_close(w, slot)
    if w.made.file >= 0 and w.made.number == number:
        slot.file = w.made.file
        w.made.file = -1
    else:
        snprintf(name, sizeof(name), b"log.%08llx", <unsigned long long>number)
        slot.file = writer_get(w, name, w.open_flags)
    slot.number = number
    slot.dirty = False
    found[0] = slot
    if slot.file < 0:
        return writer_fail(w, b"open of a log file", errno)
    writer_note_inode(w, slot.file, number)
    return 0


cdef void writer_note_inode(Writer *w, int file, uint64_t number) noexcept nogil:
    # Note which file gets the writes, before the first one and before any that could hide that it was cut short.
    cdef uint64_t inode = writer_inode(file, SEGMENT_HEADER + w.segment_bytes)
    cdef Inode *noted = &w.inodes[number % INODES]
    pthread_mutex_lock(&w.lock)
    if noted.after != number + 1 or noted.inode:
        noted.after, noted.inode = number + 1, inode
    pthread_mutex_unlock(&w.lock)


cdef int writer_open_last(Writer *w) noexcept nogil:
    # Open the files that an earlier process has prepared, since they may be removed before the first write to them.
    # Return an errno.
    cdef char name[24]
    cdef SegmentFile *file = NULL
    cdef uint64_t number = w.end // w.segment_bytes
    if number + 1 < w.ready:
        snprintf(name, sizeof(name), b"log.%08llx", <unsigned long long>number + 1)
        w.made.file, w.made.number = writer_open(w.directory, name, w.open_flags), number + 1
    return writer_file(w, number, &file)


cdef int writer_put(Writer *w, int file, const char *data, size_t size, uint64_t position) noexcept nogil:
    # Write this part of a group, which lies in this file. Return an errno.
    cdef uint64_t at = SEGMENT_HEADER + position % w.segment_bytes
    cdef size_t before = position % BLOCK_BYTES
    cdef size_t part, whole
    cdef int error
    if not w.open_flags & O_DIRECT:
        return writer_pwrite(file, data, size, at)
    if before and w.staged != position:
        error = writer_pread(file, w.stage, BLOCK_BYTES, at - before)
        if error:
            return error
    while size:
        part = min(size, STAGE_BYTES - before)
        whole = (before + part + BLOCK_BYTES - 1) & ~<size_t>(BLOCK_BYTES - 1)
        memcpy(w.stage + before, data, part)
        memset(w.stage + before + part, 0, whole - before - part)
        error = writer_pwrite(file, w.stage, whole, at - before)
        if error:
            return error
        memmove(w.stage, w.stage + whole - BLOCK_BYTES, BLOCK_BYTES)
        data += part
        at += part
        position += part
        size -= part
        before = position % BLOCK_BYTES
    w.staged = position
    return 0


cdef int writer_zero_ahead(Writer *w, SegmentFile *file) noexcept nogil:
    # Keep zeros ahead of small groups, in the file of the last one; its sync covers them. Return an errno.
    cdef uint64_t begins = file.number * w.segment_bytes
    cdef uint64_t start = max(w.zeroed, (w.end + BLOCK_BYTES - 1) // BLOCK_BYTES * BLOCK_BYTES)
    w.usual_bytes = (7 * w.usual_bytes + w.size) // 8
    if w.usual_bytes >= SMALL_GROUP_BYTES or w.zeroed >= w.end + SMALL_GROUP_BYTES:
        return 0
    w.zeroed = min(start + ZEROS_AHEAD_BYTES, begins + w.segment_bytes)
    if start < w.zeroed == begins + w.segment_bytes:
        writer_note_inode(w, file.file, file.number)
    return writer_pwrite(file.file, w.zeros, w.zeroed - start, SEGMENT_HEADER + start - begins)


cdef int writer_write(Writer *w) noexcept nogil:
    # Write the group, and sync it if the policy or the group asks for it. Return an errno.
    cdef SegmentFile *file = NULL
    cdef const char *data = w.data
    cdef uint64_t position = w.position
    cdef uint64_t end = position + w.size
    cdef uint64_t part
    cdef int error
    while position < end:
        error = writer_file(w, position // w.segment_bytes, &file)
        if error:
            return error
        part = min(end - position, w.segment_bytes - position % w.segment_bytes)
        file.dirty = True
        if position % w.segment_bytes + part + BLOCK_BYTES > w.segment_bytes:
            writer_note_inode(w, file.file, file.number)
        error = writer_put(w, file.file, data, part, position)
        if error:
            return writer_fail(w, b"write of the log", error)
        data += part
        position += part
    w.end = end
    w.credit = max(w.size, <size_t>SLICE_BYTES)
    if w.allocates and w.policy == SYNC_ALWAYS:
        error = writer_zero_ahead(w, file)
        if error:
            return writer_fail(w, b"write of the log", error)
    if w.sync or w.policy == SYNC_ALWAYS:
        return writer_sync(w)
    if w.oldest_us == 0:
        w.oldest_us = writer_clock_us()
    return 0


cdef int writer_change_policy(Writer *w) noexcept nogil:
    # Sync all that the old policy has left. The caller holds the lock, which is free meanwhile. Return an errno.
    cdef int error, i
    cdef int[4] files
    pthread_mutex_unlock(&w.lock)
    error = writer_sync(w)
    pthread_mutex_lock(&w.lock)
    if error:
        return error
    w.policy, w.interval_us, w.has_new_policy = w.new_policy, w.new_interval_us, False
    w.open_flags = O_RDWR | O_CLOEXEC | (O_DIRECT if w.policy == SYNC_ALWAYS else 0)
    files[0], files[1], files[2], files[3] = w.files[0].file, w.files[1].file, w.made.file, w.preparing
    for i in range(4):
        if files[i] >= 0:
            fcntl(files[i], F_SETFL, w.open_flags)  # if that fails, the file goes on with the page cache
    return 0


cdef inline uint64_t writer_wakeup(Writer *w, bint needed) noexcept nogil:
    # Return when there is something to do even if nothing happens; 0: never.
    cdef uint64_t sync_at_us = syncer_due_us(w)
    if not needed or (sync_at_us and sync_at_us < w.retry_at_us):
        return sync_at_us
    return w.retry_at_us


cdef void *writer_main(void *argument) noexcept nogil:
    cdef Writer *w = <Writer *>argument
    cdef int error = 0
    cdef bint needed
    cdef uint64_t began
    pthread_mutex_lock(&w.lock)
    while not error and (w.busy or not w.stopping):
        needed = writer_needs_slice(w)
        w.mark.syncs = w.syncs_marks
        if w.has_new_policy:
            error = writer_change_policy(w)
        elif w.syncer.oldest_us and not w.syncer.busy:
            error = syncer_finish(w)
        elif syncer_due_us(w) and writer_clock_us() >= syncer_due_us(w):
            error = syncer_begin(w)
        elif w.interval_us and w.syncer.oldest_us and writer_clock_us() >= w.syncer.oldest_us + w.interval_us:
            writer_sleep(&w.asleep, &w.lock, 0)  # not `blocked`, which would let a stop drop the group
        elif writer_must_check(w):
            writer_check(w)
        elif needed and (w.retry_at_us == 0 or writer_clock_us() >= w.retry_at_us):
            error = writer_prepare(w)
        elif w.busy and writer_fits(w):
            began = writer_clock_us()
            w.wait_us += began - w.submitted_us
            pthread_mutex_unlock(&w.lock)
            error = writer_write(w)
            pthread_mutex_lock(&w.lock)
            if not error:
                w.service_us += writer_clock_us() - began
                w.groups += 1
                w.group_bytes += w.size
                w.busy = False
                pthread_mutex_unlock(&w.lock)
                pthread_cond_signal(&w.idle)
                eventfd_write(w.event, 1)
                pthread_mutex_lock(&w.lock)
        else:
            w.blocked = w.busy
            if w.blocked:
                pthread_cond_signal(&w.idle)
            writer_sleep(&w.asleep, &w.lock, writer_wakeup(w, needed))
            w.blocked = False
    if not error:
        pthread_mutex_unlock(&w.lock)
        error = writer_sync(w)
        pthread_mutex_lock(&w.lock)
    w.error = error
    pthread_cond_signal(&w.idle)
    pthread_mutex_unlock(&w.lock)
    eventfd_write(w.event, 1)
    syncer_stop(w)  # after the report of an error, since its sync may hang
    return NULL


cdef void writer_submit(
    Writer *w, uint64_t position, const char *data, size_t size, bint sync
) noexcept nogil:
    # Hand over a group. The writer must not be busy.
    pthread_mutex_lock(&w.lock)
    w.position = position
    w.data = data
    w.size = size
    w.sync = sync
    w.has_checked = False
    w.submitted_us = writer_clock_us()
    w.busy = True
    writer_wake(&w.asleep, &w.lock)


cdef int writer_poll(Writer *w, bint *busy, int *shortage, uint64_t *limit, uint64_t *end) noexcept nogil:
    # Return the errno of a failure. Also report whether the writer is busy, and why it can't prepare the next file.
    cdef int error
    pthread_mutex_lock(&w.lock)
    busy[0] = w.busy
    shortage[0] = w.shortage
    limit[0] = w.limit
    end[0] = w.limit + w.reserve if w.limit else 0
    error = w.error
    pthread_mutex_unlock(&w.lock)
    return error


cdef int writer_settle(Writer *w, bint *dropped) noexcept nogil:
    # Wait until no group is being written, and return the errno of a failure. Drop a group without disk space: no
    # client or peer was notified of it.
    cdef int error
    pthread_mutex_lock(&w.lock)
    while w.busy and not w.blocked and not w.error:
        pthread_cond_wait(&w.idle, &w.lock)
    dropped[0] = w.busy and w.blocked
    if dropped[0]:
        w.busy = False
    error = w.error
    pthread_mutex_unlock(&w.lock)
    return error


cdef int writer_stop(Writer *w) noexcept nogil:
    # Sync everything and end the thread. Return the errno of a failure.
    pthread_mutex_lock(&w.lock)
    w.stopping = True
    writer_wake(&w.asleep, &w.lock)
    pthread_join(w.thread, NULL)
    return w.error


cdef void writer_close_all(Writer *w) noexcept nogil:
    # Close the files of a writer whose thread has ended, or was never started.
    cdef int i
    cdef int[8] files = [
        w.files[0].file, w.files[1].file, w.made.file, w.preparing, w.spare, w.directory, w.event, w.mark.file
    ]
    for i in range(8):
        if files[i] >= 0:
            close(files[i])
    w.files[0].file = w.files[1].file = w.made.file = w.preparing = w.spare = w.directory = w.event = w.mark.file = -1


cdef void writer_free(Writer *w) noexcept nogil:
    writer_close_all(w)
    pthread_cond_destroy(&w.idle)
    pthread_cond_destroy(&w.syncer.idle)
    pthread_mutex_destroy(&w.lock)
    if w.mapped != NULL:
        munmap(w.mapped, MAPPED_BYTES)
    free(w)
