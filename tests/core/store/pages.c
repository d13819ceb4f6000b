/* Preloaded, this makes a process see a kernel with pages of PAGE bytes, in sysconf(3) and in madvise(2). */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

size_t given_back;

long sysconf(int name) {
    return name == _SC_PAGESIZE ? PAGE : ((long (*)(int))dlsym(RTLD_NEXT, "sysconf"))(name);
}

/* The address must be that of a page. The length is rounded up, and the pages read as zeros afterwards. */
int madvise(void *address, size_t length, int advice) {
    if ((uintptr_t)address % PAGE) {
        errno = EINVAL;
        return -1;
    }
    if (advice == MADV_DONTNEED) {
        length = (length + PAGE - 1) / PAGE * PAGE;
        memset(address, 0, length);
        given_back += length;
    }
    return 0;
}
