/* Adds `samples`, `avg` and `avg_rate` to the `…_details` members of a response, if the request has
 * lengths_age and lengths_incr, or msg_rates_age and msg_rates_incr. */
#ifndef GM_SERVER_API_SAMPLES_H
#define GM_SERVER_API_SAMPLES_H

#include "base/map.h"
#include "server/api/handler_util.h"
#include "protocols/amqp/stats/sample_history.h"

struct sample_range {
    int64_t age_ms, step_ms; /* step_ms 0: not requested */
    int64_t newest_ms;       /* wall clock */
    size_t count;            /* samples per object */
    struct map objects;      /* by id: the sums over all nodes */
};

struct samples {
    struct server *server;
    enum history_kind kind;
    struct sample_range lengths, rates;
};

/* Reads the parameters and allocates nothing. Returns false after an error response. */
bool samples_begin(struct samples *s, struct api_request *r);
/* Queries all nodes, so the view must not be pinned. Returns whether there are samples. */
bool samples_fetch(struct samples *s, enum history_kind kind, const uint64_t *ids, size_t count);
void samples_put(const struct samples *s, uint64_t id, json_t *object);
void samples_fini(struct samples *s); /* another fetch may follow */
/* The last three for one object, which may be NULL. */
void samples_add(struct samples *s, enum history_kind kind, uint64_t id, json_t *object);

#endif
