/* The least that a cell of three must do for a SET: move its bytes to two followers, and sync them on two disks of
   three. Nothing is parsed, stored or verified. Usage: floor PORT DIRECTORY

   Each process submits one direct, synchronous write at a time, and hears of its end through an eventfd. Positions
   count the bytes of all requests so far. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { FOLLOWERS = 2, BLOCK = 4096, BUFFER = 4 << 20, LOG = 32 << 20, EVENTS = 256, WAITING = 1 << 16, OKS = 1024 };
static const char OK[] = "+OK\r\n";

static int poller, log_file, written_event;
static aio_context_t disk;
static char *buffer;
static long offset, received, submitted, durable;

static long must(long result, const char *what) {
    if (result < 0) err(1, "%s", what);
    return result;
}

static void watch(int file) {
    int on = 1;
    setsockopt(file, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    must(epoll_ctl(poller, EPOLL_CTL_ADD, file, &(struct epoll_event){EPOLLIN | EPOLLET, {.fd = file}}), "epoll_ctl");
}

static void open_log(const char *directory, int number) {
    char *path;
    must(asprintf(&path, "%s/log.%d", directory, number), "asprintf");
    log_file = must(open(path, O_RDWR | O_CREAT | O_DIRECT, 0600), path);
    buffer = memset(aligned_alloc(BLOCK, BUFFER), 0, BUFFER);
    for (long at = 0; at < LOG; at += BUFFER)  /* then no later write changes metadata */
        must(pwrite(log_file, buffer, BUFFER, at), path);
    must(fsync(log_file), path);
    must(syscall(SYS_io_setup, 1, &disk), "io_setup");
    poller = must(epoll_create1(0), "epoll_create1");
    watch(written_event = must(eventfd(0, EFD_NONBLOCK), "eventfd"));
}

static void write_up_to(long position) {
    if (durable < submitted || submitted == position) return;
    long size = position - submitted < BUFFER ? position - submitted : BUFFER;
    struct iocb write = {
        .aio_lio_opcode = IOCB_CMD_PWRITE, .aio_rw_flags = RWF_DSYNC, .aio_fildes = log_file, .aio_buf = (size_t)buffer,
        .aio_nbytes = (size + BLOCK - 1) / BLOCK * BLOCK, .aio_offset = offset,
        .aio_flags = IOCB_FLAG_RESFD, .aio_resfd = written_event,
    };
    must(syscall(SYS_io_submit, disk, 1, &(struct iocb *){&write}), "io_submit");
    submitted += size;
    offset = (offset + write.aio_nbytes) % (LOG - BUFFER);
}

static void end_write(void) {
    struct io_event event;
    must(syscall(SYS_io_getevents, disk, 1, 1, &event, NULL), "io_getevents");
    errno = -event.res;
    must(event.res, "a write");
    durable = submitted;
}

static void follow(int master) {
    struct epoll_event events[EVENTS];
    watch(master);
    for (;; write_up_to(received))
        for (int count = epoll_wait(poller, events, EVENTS, -1), i = 0; i < count; i++) {
            if (events[i].data.fd == written_event) {
                end_write();
                must(send(master, &durable, sizeof durable, 0), "send");
            } else {
                long size = recv(master, buffer, BUFFER, MSG_DONTWAIT);
                received += size > 0 ? size : 0;
            }
        }
}

/* Only the first byte of a SET of the load generator is an asterisk. */
static int requests_in(const char *data, long size) {
    int count = 0;
    for (const char *end = data + size; (data = memchr(data, '*', end - data)); data++) count++;
    return count;
}

static void lead(int listener, const int *followers) {
    static struct { int file, requests; long end; } waiting[WAITING];
    static char oks[OKS * (sizeof OK - 1)];
    struct epoll_event events[EVENTS];
    unsigned long first = 0, end = 0;
    long acknowledged[FOLLOWERS] = {0}, proposed = 0, size;
    for (int i = 0; i < OKS; i++) memcpy(oks + i * (sizeof OK - 1), OK, sizeof OK - 1);
    for (int i = 0; i < FOLLOWERS; i++) watch(followers[i]);
    must(epoll_ctl(poller, EPOLL_CTL_ADD, listener, &(struct epoll_event){EPOLLIN, {.fd = listener}}), "epoll_ctl");
    for (;;) {
        for (int count = epoll_wait(poller, events, EVENTS, -1), i = 0; i < count; i++) {
            int file = events[i].data.fd;
            if (file == written_event) {
                end_write();
            } else if (file == listener) {
                watch(must(accept(listener, NULL, NULL), "accept"));
            } else if ((size = recv(file, buffer, BUFFER, MSG_DONTWAIT)) <= 0) {
                if (size == 0 || errno != EAGAIN) close(file);
            } else if (file == followers[0] || file == followers[1]) {
                memcpy(&acknowledged[file == followers[1]], buffer + size - sizeof(long), sizeof(long));
            } else {
                waiting[end++ % WAITING] = (typeof(*waiting)){file, requests_in(buffer, size), received += size};
            }
        }
        long low = acknowledged[acknowledged[1] < acknowledged[0]], high = acknowledged[0] + acknowledged[1] - low;
        long chosen = durable < low ? low : durable > high ? high : durable;
        if (chosen == proposed && proposed < received) {  /* one batch is in flight, as in a cell on one machine */
            size = received - proposed < BUFFER ? received - proposed : BUFFER;
            for (int i = 0; i < FOLLOWERS; i++) must(send(followers[i], buffer, size, 0), "send");
            proposed += size;
        }
        write_up_to(proposed);
        for (; first < end && waiting[first % WAITING].end <= chosen; first++)
            for (int left = waiting[first % WAITING].requests; left > 0; left -= OKS)
                send(waiting[first % WAITING].file, oks, (left < OKS ? left : OKS) * (sizeof OK - 1), MSG_NOSIGNAL);
    }
}

int main(int count, char **arguments) {
    if (count != 3) errx(2, "usage: floor PORT DIRECTORY");
    struct sockaddr_in address = {AF_INET, htons(atoi(arguments[1])), {htonl(INADDR_LOOPBACK)}};
    int listener = must(socket(AF_INET, SOCK_STREAM, 0), "socket"), followers[FOLLOWERS], on = 1;
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    must(bind(listener, (struct sockaddr *)&address, sizeof address), "bind");
    must(listen(listener, SOMAXCONN), "listen");
    for (int i = 0; i < FOLLOWERS; i++) {
        if (must(fork(), "fork") == 0) {
            int master = must(socket(AF_INET, SOCK_STREAM, 0), "socket");
            prctl(PR_SET_PDEATHSIG, SIGKILL);
            open_log(arguments[2], 1 + i);
            must(connect(master, (struct sockaddr *)&address, sizeof address), "connect");
            follow(master);
        }
        followers[i] = must(accept(listener, NULL, NULL), "accept");
    }
    open_log(arguments[2], 0);
    puts("ready");
    fflush(stdout);
    lead(listener, followers);
}
