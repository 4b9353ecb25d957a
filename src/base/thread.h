/* Starting named threads, and sleeping. */
#ifndef GM_BASE_THREAD_H
#define GM_BASE_THREAD_H

#include <pthread.h>
#include <stdint.h>

/* Starts a joinable thread with signals blocked. The name has at most 15 bytes. Returns 0 or ERR_LIMIT. */
int thread_start(pthread_t *ret, const char *name, void *(*run)(void *), void *arg);
/* A signal delivered to the thread ends the sleep early. */
void thread_sleep_us(uint64_t us);

static inline void thread_sleep_ms(uint64_t ms)
{
    thread_sleep_us(ms * 1000);
}

#endif
