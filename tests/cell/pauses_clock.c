/* Preloaded into a replica: its clocks are wrong, as the file FPL_CLOCK says. Other processes keep the right time. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/timerfd.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>

#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
#define NS 1000000000LL

static const volatile struct {
    int64_t ahead_s;   /* of the wall clock; it may change at any time */
    int64_t speed_ppm; /* of CLOCK_BOOTTIME, which times the leases: a million is right */
    int64_t booted_s;  /* what the right CLOCK_BOOTTIME read at the pretended boot; it may fall at any time */
    int64_t error_us;  /* of the wall clock, as adjtimex estimates it; -1: the call is refused */
} *wrong;
static int (*right_clock)(clockid_t, struct timespec *);
static int (*right_timer)(int, int, const struct itimerspec *, struct itimerspec *);

__attribute__((constructor)) static void begin(void)
{
    int file = open(getenv("FPL_CLOCK"), O_RDONLY);
    if ((wrong = mmap(NULL, sizeof *wrong, PROT_READ, MAP_SHARED, file, 0)) == MAP_FAILED)
        abort();
    close(file);
    right_timer = NEXT(timerfd_settime);
    right_clock = NEXT(clock_gettime);
}

/* Rounds up, so that a timer never fires early by the wrong clock. */
static void scale(struct timespec *time, int64_t times, int64_t over)
{
    __int128 ns = (((__int128)time->tv_sec * NS + time->tv_nsec) * times + over - 1) / over;
    *time = (struct timespec){ns / NS, ns % NS};
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (!right_clock)
        begin();
    int failed = right_clock(clock, now);
    if (!failed && clock == CLOCK_REALTIME)
        now->tv_sec += wrong->ahead_s;
    if (!failed && clock == CLOCK_BOOTTIME) {
        now->tv_sec -= wrong->booted_s;
        scale(now, wrong->speed_ppm, 1000000);
    }
    return failed;
}

/* Like chrony without `rtcsync`, this never clears the flag. */
int adjtimex(struct timex *state)
{
    state->status = STA_UNSYNC, state->maxerror = wrong->error_us, errno = EPERM;
    return wrong->error_us < 0 ? -1 : TIME_ERROR;
}

/* A replica's only such timer is on CLOCK_BOOTTIME. */
int timerfd_settime(int timer, int flags, const struct itimerspec *when, struct itimerspec *before)
{
    struct itimerspec right = *when;
    scale(&right.it_value, 1000000, wrong->speed_ppm);
    if (flags & TFD_TIMER_ABSTIME && (right.it_value.tv_sec || right.it_value.tv_nsec))
        right.it_value.tv_sec += wrong->booted_s;
    return right_timer(timer, flags, &right, before);
}
