/* LD_PRELOAD: the thread named "reports" loses the processor for 150 ms whenever it reads the wall clock,
 * which it does during each sample of the rates. */
#define _GNU_SOURCE
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *ts)
{
    char name[16];

    if ((clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) && prctl(PR_GET_NAME, name) == 0 &&
        strcmp(name, "reports") == 0)
        usleep(150000);
    return (int)syscall(SYS_clock_gettime, clock, ts);
}
