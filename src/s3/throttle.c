/* The limit on the process's uploads. Bodies wait in order of arrival, each until the rate has paid for it. */
#include "base/clock.h"
#include "base/err.h"
#include "s3/private.h"

enum { POLL_US = 50000 }; /* how soon a waiter notices a new rate or a cancellation */

static struct mutex lock = {PTHREAD_MUTEX_INITIALIZER};
static uint64_t rate GUARDED_BY(lock), granted_us GUARDED_BY(lock);
static double requested GUARDED_BY(lock), granted GUARDED_BY(lock); /* bytes since the start */

/* At most one second of an idle period counts. */
static void grant(void) REQUIRES(lock)
{
    uint64_t now_us = clock_mono_us();
    double earned = (double)rate * (double)(now_us - granted_us) / 1e6;

    granted = rate == 0 ? requested : MIN_OF(granted + earned, requested + (double)rate);
    granted_us = now_us;
}

void s3_set_upload_rate(uint64_t bytes_per_s)
{
    mutex_lock(&lock);
    grant();
    rate = bytes_per_s;
    mutex_unlock(&lock);
}

static bool is_granted(double ticket)
{
    bool result;

    mutex_lock(&lock);
    grant();
    result = granted >= ticket;
    mutex_unlock(&lock);
    return result;
}

int s3_throttle(struct s3 *s, uint64_t bytes)
{
    double ticket;

    if (bytes <= S3_UNTHROTTLED_BYTES)
        return 0;
    mutex_lock(&lock);
    grant();
    ticket = requested += (double)bytes;
    mutex_unlock(&lock);
    while (!s->cancelled && !is_granted(ticket))
        nanosleep(&(struct timespec){.tv_nsec = POLL_US * 1000L}, NULL);
    return s->cancelled ? ERR_CANCELLED : 0;
}
