/* Lets the caller end long work, because this layer reads no clock. */
#ifndef GM_SEARCH_METER_H
#define GM_SEARCH_METER_H

#include "search/error.h"

enum { SEARCH_METER_INTERVAL = 8192 }; /* units of about 10 ns */

struct search_meter {
    void (*check)(struct search_meter *m); /* sets `error` to end the work; may be NULL */
    struct search_error error;
    uint64_t work; /* since the last check */
};

/* False: the work must end. */
static inline bool search_meter_add(struct search_meter *m, uint64_t work)
{
    m->work += work;
    if (m->work >= SEARCH_METER_INTERVAL && m->check != NULL) {
        m->work = 0;
        m->check(m);
    }
    return !search_failed(&m->error);
}

#endif
