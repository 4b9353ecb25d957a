#ifndef GM_BASE_THREAD_H
#define GM_BASE_THREAD_H

#include <pthread.h>

/* Starts a joinable thread that takes no signals. A name has at most 15 bytes. 0, or ERR_LIMIT. */
int thread_start(pthread_t *ret, const char *name, void *(*run)(void *), void *arg);

#endif
