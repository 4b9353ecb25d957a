/* Moves one queue's messages from one AMQP server to another, one batch at a time. Single-threaded. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_SHOVEL_H
#define GM_CTL_MIGRATE_RABBITMQ_SHOVEL_H

#include "ctl/migrate/rabbitmq/journal.h"
#include "ctl/migrate/rabbitmq/management.h"
#include "ctl/migrate/rabbitmq/message_batch.h"
#include "ctl/migrate/migrate_common.h"

/* Name prefix of everything that a migration declares on the servers. */
#define SHOVEL_PREFIX "gomsg.moving."
#define SHOVEL_IN_USE "it has consumers at the source"

enum shovel_side { SHOVEL_SOURCE, SHOVEL_TARGET, SHOVEL_SIDES };

struct shovel {
    struct amqp_endpoint endpoints[SHOVEL_SIDES];
    struct transfer *transfer;     /* borrowed */
    struct journal *journal;       /* borrowed */
    bool target_deduplicates;      /* the target is GoMsg */
    bool durable_sentinel;         /* the source is GoMsg */
    uint64_t route, reverse_route; /* route ids of this migration and of its reverse */
    uint64_t serial;               /* the next id; starts at a random value */
    uint64_t moved;                /* messages, in this run */
    bool aborted;                  /* a fatal error was printed */
};

struct shovel_vhost { /* zero-initialise and set the name */
    char *name;       /* owned */
    struct amqp_link links[SHOVEL_SIDES];
    uint64_t published; /* on the target's channel */
    char *refusal;      /* owned; why a server refused access, or NULL */
};

struct shovel_queue {
    /* from the definitions */
    struct shovel_vhost *vhost; /* borrowed */
    char *name, *key;           /* owned; the key names its page in the journal */
    bool stream, quorum, auto_delete;
    bool reorders;                   /* the target reorders requeued messages */
    bool expires;                    /* the target queue expires when unused */
    struct management_limits limits; /* at the target */
    /* results set by shovel.c */
    uint64_t depth[SHOVEL_SIDES]; /* ready messages at the last query */
    uint32_t consumers[SHOVEL_SIDES];
    bool consumed;  /* some query saw a consumer at the target */
    uint64_t moved; /* in this run */
    char *note;     /* owned; why messages remain at the source, or NULL */
    bool stuck;     /* for the rest of this run */
    /* private to shovel.c */
    size_t window;
    uint64_t last_batch_us;       /* when the last batch ended */
    unsigned exchanges;           /* a bit for each kind that was declared */
    uint64_t too_large;           /* size of the next message if it did not fit the target */
    unsigned trickles;            /* small stream batches during cut-over that were not the last */
    uint64_t read_depth, read_us; /* of a stream, when it was last read to its end */
};

/* Queries the queue's depth on one side. On failure, q->note has the reason. */
bool shovel_query(struct shovel *h, struct shovel_queue *q, enum shovel_side side);
/* The same for the source, but confirms with basic.get that a quorum queue is empty, which may use up one
 * delivery attempt. */
bool shovel_probe_source(struct shovel *h, struct shovel_queue *q);
/* Moves one batch of at most `most` messages. Returns how many left the source or were read from a stream.
 * `last` marks the cut-over, when a stream is read regardless of its reported depth. */
size_t shovel_step(struct shovel *h, struct shovel_queue *q, uint64_t most, bool last);
/* Computes the checksum of this migration's messages at the target. A queue's messages become marked
 * redelivered. On failure, q->note has the reason. */
bool shovel_read_back(struct shovel *h, struct shovel_queue *q, uint64_t *ret_sum);
/* Deletes a SHOVEL_PREFIX exchange, ignoring errors. */
void shovel_delete_exchange(struct shovel *h, struct shovel_vhost *v, enum shovel_side side,
                            const char *name);
void shovel_set_note(struct shovel_queue *q, const char *text); /* NULL: none */

#endif
