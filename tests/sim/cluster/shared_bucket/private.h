/* Main thread. No request overlaps another, so the records of each topic are known exactly. */
#ifndef GM_TESTS_SIM_SHARED_BUCKET_PRIVATE_H
#define GM_TESTS_SIM_SHARED_BUCKET_PRIVATE_H

#include "cluster/disasters/private.h"
#include "cluster/features/feature.h"

enum { CLUSTERS = 4, TOPICS_MAX = 6, RECORDS_MAX = 128, NAME_BYTES = 16, POLL_MS = 100, PATIENCE_MS = 30000 };

/* Repeats a request until it succeeds. The other arguments describe the violation. */
#define AWAIT(succeeded, ...)                                                                                \
    for (uint64_t await_begun_ns = sched_now_ns(); !(succeeded);) {                                          \
        if (!pause_before_retry(await_begun_ns))                                                             \
            world_fail(__VA_ARGS__);                                                                         \
    }

/* False: the time is up. The simulated S3 client does not retry, so a command with dozens of requests may never
 * succeed on an unreliable bucket. */
static inline bool pause_before_retry(uint64_t begun_ns)
{
    uint64_t waited_ms = (sched_now_ns() - begun_ns) / 1000000;

    if (waited_ms > PATIENCE_MS * 2 / 3)
        world_set_bucket_health(BUCKET_HEALTHY);
    world_sleep_ms(POLL_MS);
    return waited_ms <= PATIENCE_MS;
}

/* The only partition of a topic, in one cluster or backup. */
struct history {
    char name[NAME_BYTES];
    unsigned origin; /* topics with the same one may share objects */
    bool expires;
    int64_t start, end;
    struct {
        unsigned value; /* no other cluster writes it */
        uint64_t sent_ns;
    } records[RECORDS_MAX];
};

struct topics {
    unsigned count;
    struct history items[TOPICS_MAX];
};

#define FOR_TOPICS(h, topics)                                                                                \
    for (struct history *h = (topics)->items; h < (topics)->items + (topics)->count; h++)

struct cluster {
    struct site site;
    unsigned identity;       /* stands for the cluster id */
    bool shares_identity;    /* it is a copy of a data directory, or was copied */
    struct cluster *standby; /* NULL: none */
    bool is_standby;         /* it then has no topics of its own */
    struct topics topics;
};

extern struct cluster clusters[CLUSTERS];

#define FOR_CLUSTERS(c) for (struct cluster *c = clusters; c < clusters + CLUSTERS; c++)

static inline const char *cluster_name(const struct cluster *c)
{
    return c->site.machines->name;
}

/* ---- clusters.c ---- */

enum cluster_kind { STANDALONE, CLUSTERED, ANY_KIND };

void clusters_init(void);
/* Those that are up, other than standbys. */
bool cluster_is_active(const struct cluster *c);
bool cluster_is_standalone(const struct cluster *c);
/* NULL: all are in use. */
struct cluster *cluster_find_unused(void);
/* A new identity on empty disks, not started. */
struct cluster *cluster_prepare(enum cluster_kind kind);
/* Starts the nodes that are down, and waits until the cluster is healthy. */
void cluster_start(struct cluster *c);
void cluster_destroy(struct cluster *c);
void cluster_cut(const struct cluster *a, const struct cluster *b, bool cut);
/* Directs the Kafka client and gomsgctl to the cluster. */
struct workload *cluster_use(const struct cluster *c);
/* Runs a command on any node. The caller owns the response. NULL: see cluster_error. */
json_t *cluster_try(struct cluster *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
const char *cluster_error(void);
/* Repeats a command until it succeeds. */
json_t *cluster_ask(struct cluster *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* The real grace period leaves a cluster hours for this. */
void cluster_renew_claim(struct cluster *c);

/* ---- histories.c ---- */

struct history *history_create(struct cluster *c);
/* Adds a topic with the records of `source` and a new name, which the caller creates. */
struct history *history_add_copy(struct cluster *c, const struct history *source);
void history_write(struct cluster *c, struct history *h);
void history_trim(struct cluster *c, struct history *h);
/* Waits until the bucket has the only copy of all records. */
void history_offload(struct cluster *c, const struct history *h);
/* After a promotion: takes the topic's end from the cluster. */
void history_allow_lost_end(struct cluster *c, struct history *h, int64_t end_min);
/* Another topic may take the place of *h. */
void history_delete(struct cluster *c, struct history *h);
bool history_may_have_expired(const struct history *h, int64_t offset);
/* A record that the topic never had is a violation. False: some are missing; see feature_pending_reason. */
bool history_read(struct cluster *c, const struct history *h);
void histories_verify(struct cluster *c, const char *when);
void histories_delete(struct cluster *c);

#endif
