/* Requests that propose changes of the topology: one item an entry of the request, in its order; those that
 * need no proposal have their answer at once. When all proposals are answered, `finish` writes the reply from
 * the copied request and the items. On the connection's worker. */
#ifndef GM_KAFKA_ADMIN_H
#define GM_KAFKA_ADMIN_H

#include "protocols/kafka/session.h"

#define KAFKA_ADMIN_WHY 200
#define KAFKA_ADMIN_ITEMS_MAX 20000 /* entries of one request; more close the connection */
#define KAFKA_ADMIN_PARTITIONS_MAX 200000 /* the same of topic partitions */

struct kafka_admin;
typedef void kafka_admin_fn(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a);

struct kafka_admin_item {
    struct topology_proposal proposal;
    struct kafka_admin *all;
    int16_t code;
    char why[KAFKA_ADMIN_WHY]; /* "": none */
    uint8_t uuid[16];
    int32_t partitions;
    int16_t factor; /* of a new topic */
    bool proposed;
    unsigned tries;
};

struct kafka_admin {
    struct kafka_async async;
    struct kafka_admin_item *items; /* owned */
    unsigned count, open;
    kafka_admin_fn *finish;
    /* An item's guard has failed: makes and proposes its command again. NULL: no command has a guard. */
    void (*again)(struct kafka_session *s, struct kafka_admin_item *item);
    void *kept; /* owned; for `again` */
};

/* Copies the request and makes `count` items. The caller walks a->async.rq then, so that what it keeps stays.
 */
struct kafka_admin *kafka_admin_begin(struct kafka_session *s, const struct kafka_request *rq, unsigned count,
                                      kafka_admin_fn *finish);
/* The same for a request that has its entries in the array `entries`, which the caller reads from *in, and
 * may ask for a check only. NULL: it has too many. */
struct kafka_admin *kafka_admin_read(struct kafka_session *s, const struct kafka_request *rq,
                                     const char *entries, kafka_admin_fn *finish, struct kin *in,
                                     bool *ret_validate_only);
/* A setting's Value without the white space around it, which Kafka ignores (ConfigDef.parseType). */
struct slice kafka_admin_read_value(struct kin *in);
/* item->proposal.command is filled in. */
void kafka_admin_propose(struct kafka_admin *a, struct kafka_admin_item *item);
__attribute__((format(printf, 3, 4))) void kafka_admin_fail(struct kafka_admin_item *item, int16_t code,
                                                            const char *fmt, ...);
/* Fails the item with this code and its usual text, unless it is 0. */
bool kafka_admin_refused(struct kafka_admin_item *item, int16_t code);
/* ErrorCode and ErrorMessage of the item's answer. */
void kafka_admin_tell(struct kout *o, const struct kafka_admin_item *item);
/* Validates a new topic like CreateTopics, except for its config values. Fails the item or writes its command. */
void kafka_plan_topic(struct kafka_session *s, struct kafka_admin_item *item, struct topo_topic *t);
/* All items are settled or proposed. KAFKA_WAIT, or KAFKA_DONE when nothing had to be proposed. */
int kafka_admin_run(struct kafka_admin *a);
/* away.c. KAFKA_RETRY while a new cluster has not assigned its partitions, and cannot place replicas; else 0. */
int kafka_wait_formation(struct kafka_session *s);

#endif
