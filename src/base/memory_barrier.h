/* A store-load memory barrier against lost wakeups. One thread stores a value (a log's end, a high watermark)
 * and then loads a waiter flag. Another sets or rearms that flag and then loads the value. A processor may
 * reorder a load before an earlier store, so each could miss the other's store, and the update would go
 * unnoticed until the next event. If both call fence_publish() between the two steps, at least one sees the
 * other's store. An atomic exchange of the flag also works; a release store or a relaxed load does not. */
#ifndef GM_BASE_MEMORY_BARRIER_H
#define GM_BASE_MEMORY_BARRIER_H

static inline void fence_publish(void)
{
#ifdef __SANITIZE_THREAD__ /* TSan does not support fences */
    int word = 0;

    __atomic_exchange_n(&word, 1, __ATOMIC_SEQ_CST);
#else
    __atomic_thread_fence(__ATOMIC_SEQ_CST);
#endif
}

#endif
