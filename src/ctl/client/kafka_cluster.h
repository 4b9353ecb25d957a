/* A cluster that speaks Kafka's protocol, seen by a client: brokers, topics, leaders, and requests that find
 * their broker. One thread.
 *
 * A trouble is what may pass, such as a broken connection or a change of leaders: it is noted, and the caller
 * tries again after side_retry. A failure is said at once and sets `code`; so does a trouble that lasts. */
#ifndef GM_CTL_CLIENT_KAFKA_CLUSTER_H
#define GM_CTL_CLIENT_KAFKA_CLUSTER_H

#include <jansson.h>

#include "ctl/client/kafka.h"

enum { SIDE_ID_BYTES = 16, SIDE_CONTROLLER = -1, SIDE_FAILED = INT16_MIN };
#define SIDE_OFFSET_MAX (INT64_MAX / 2) /* so that sums of offsets and counts are safe */

struct side_part {
    struct side_topic *topic; /* borrowed */
    int32_t index, leader;
    bool wanted;        /* side_send asks about it; false again when it is answered without an error */
    bool asked;         /* of the request that is under way */
    int64_t offset;     /* what side_offsets or side_produce learned */
    struct slice batch; /* borrowed: for side_produce */
    void *user;         /* borrowed: the caller's */
};

struct side_topic {
    char *name;                /* owned; has only the characters that Kafka allows */
    size_t place;              /* among the topics of its side */
    uint8_t id[SIDE_ID_BYTES]; /* zeros before Kafka 2.8 */
    bool internal, listed;     /* listed: in the last metadata */
    bool used;                 /* it is a failure when its id changes */
    struct side_part **parts;  /* owned, each at an address that stays */
    int32_t count;
};

struct side_broker {
    int32_t id;
    char address[KAFKA_ADDRESS_MAX];
    struct wire wire;
};

struct side {                   /* zero-initialised, with the first three */
    struct ctl_options options; /* `server` is the first address */
    struct link_login login;
    int patience_ms;
    char *cluster_id; /* owned */
    const struct link_api *metadata;
    struct wire seed;            /* for metadata */
    size_t turn;                 /* whose it is to be that */
    struct side_broker *brokers; /* owned */
    size_t broker_count;
    int32_t controller;
    struct side_topic **topics; /* owned, each at an address that stays */
    size_t topic_count;
    json_t *topic_index; /* owned: name to place in `topics` */
    struct buf request;
    size_t fetches;
    uint64_t troubled_us; /* since when; 0: it is not */
    char why[600];
    int code; /* EXIT_DONE, or it has failed */
};

/* All that return bool: false after a trouble or a failure, unless they say that they insist. */
bool side_open(struct side *s); /* a trouble is a failure here */
void side_close(struct side *s);
bool side_refresh(struct side *s);
struct side_topic *side_topic(const struct side *s, struct slice name); /* NULL: never heard of */
struct side_part *side_part(const struct side_topic *t, int64_t index); /* NULL also for no topic */

/* These return false. The text is made fit for a terminal. */
bool side_fail(struct side *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool side_trouble(struct side *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
void side_warn(const struct side *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Whether `code` is 0; else it is a trouble or a failure about this partition. */
bool side_part_is_fine(struct side *s, const struct side_part *p, int16_t code);
/* Waits a moment and looks at the cluster again. False: it has failed. */
bool side_retry(struct side *s);
void side_calm(struct side *s); /* the trouble is over */

/* ---- one request to one broker ---- */

struct kout *side_begin(struct side *s, struct link_request *r, const struct link_api *api);
/* Of a request that is ended. True: *ret_code is the answer's first error that will not pass, or 0. */
bool side_ask_once(struct side *s, int32_t broker, const struct link_request *r, struct kin *ret,
                   int16_t *ret_code);
/* These end the request and insist. They return that code or
 * SIDE_FAILED. The answer holds until the next request. */
int16_t side_ask(struct side *s, int32_t broker, struct link_request *r, struct kin *ret);
int16_t side_ask_coordinator(struct side *s, struct slice group, struct link_request *r, struct kin *ret);
/* Whether a code of theirs is 0; else fails with `what` and `name`. */
bool side_is_fine(struct side *s, int16_t code, const char *what, const char *name);

/* ---- a request to each leader ---- */

struct side_exchange {
    const struct link_api *api;
    const char *name, *index; /* the fields of the answer that say what an element is about */
    void (*head)(struct kout *o, void *arg);
    void (*topic)(struct kout *o, const char *name);
    void (*part)(struct kout *o, const struct side_part *p, void *arg);
    void (*tail)(struct kout *o); /* or NULL */
    /* `in` stands behind the partition's ErrorCode. */
    bool (*take)(struct side *s, struct kin *in, struct side_part *p, int16_t code);
};

/* About those of `parts` that are wanted; those of a topic stand together. */
bool side_send(struct side *s, const struct side_exchange *x, struct side_part *const *parts, size_t count,
               void *arg);
/* Of all `parts`, into their `offset`: the first, or the high watermark. Insists. */
enum side_which { SIDE_START = -2, SIDE_END = -1 };
bool side_offsets(struct side *s, struct side_part *const *parts, size_t count, enum side_which which);
/* Appends the `batch` of those that are wanted; `offset` is where it went. */
bool side_produce(struct side *s, struct side_part *const *parts, size_t count);

#endif
