/* Moving the messages of one queue from an AMQP server to another, a flight at a time. One thread. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_SHOVEL_H
#define GM_CTL_MIGRATE_RABBITMQ_SHOVEL_H

#include "ctl/migrate/rabbitmq/journal.h"
#include "ctl/migrate/rabbitmq/management.h"
#include "ctl/migrate/rabbitmq/message_batch.h"
#include "ctl/migrate/transfer.h"

/* What a move declares on the servers begins so. */
#define SHOVEL_PREFIX "gomsg.moving."
#define SHOVEL_IN_USE "it has consumers at the source"

enum shovel_side { SHOVEL_SOURCE, SHOVEL_TARGET, SHOVEL_SIDES };

struct shovel {
    struct amqp_door doors[SHOVEL_SIDES];
    struct transfer *transfer; /* borrowed */
    struct journal *journal;   /* borrowed */
    bool target_deduplicates;  /* it is GoMsg */
    bool source_keeps_seals;   /* the same */
    uint64_t way, way_back;    /* in the ids of this move, and of one in the other direction */
    uint64_t serial;           /* the next id; begins at random */
    uint64_t moved;            /* messages, in this run */
    bool given_up;             /* which was said */
};

struct shovel_vhost { /* zero-initialised but for the name */
    char *name;       /* owned */
    struct amqp_link links[SHOVEL_SIDES];
    uint64_t published; /* on the target's channel */
    char *refusal;      /* owned: why a server does not let us in; NULL: it does */
};

struct shovel_queue {
    /* from the definitions */
    struct shovel_vhost *vhost; /* borrowed */
    char *name, *key;           /* owned; the key names its page in the journal */
    bool stream, quorum, auto_delete;
    bool scrambles;                  /* the target, the order of messages that are given back to it */
    bool expires;                    /* at the target, unless it is used */
    struct management_limits limits; /* at the target */
    /* what shovel.c finds */
    uint64_t depth[SHOVEL_SIDES]; /* messages that were ready at the last look */
    uint32_t consumers[SHOVEL_SIDES];
    bool consumed;  /* the target had a consumer at some look */
    uint64_t moved; /* in this run */
    char *note;     /* owned: why messages stay at the source; NULL: no reason */
    bool stuck;     /* for the rest of this run */
    /* its own */
    size_t window;
    uint64_t flown_us;            /* when the last flight ended */
    unsigned exchanges;           /* a bit for each kind that was declared */
    uint64_t too_large;           /* the bytes of the next message, which the target had no room for */
    unsigned trickles;            /* small flights of a stream at the cut-over, after which more came */
    uint64_t read_depth, read_us; /* of a stream, when it was last read to its end */
};

/* Sets the depth at one side. False: it is not known, and the note says why. */
bool shovel_look(struct shovel *h, struct shovel_queue *q, enum shovel_side side);
/* The same for the source, but an empty quorum queue is put to the proof, which may use up one delivery. */
bool shovel_look_closely(struct shovel *h, struct shovel_queue *q);
/* Moves one flight of at most `most` messages. Returns how many left the source, or were read of a stream.
 * `last`: the cut-over, at which a stream is read whatever its depth says. */
size_t shovel_turn(struct shovel *h, struct shovel_queue *q, uint64_t most, bool last);
/* The sum of this move's messages at the target. Those of a queue become redelivered. False: see the note. */
bool shovel_read_back(struct shovel *h, struct shovel_queue *q, uint64_t *ret_sum);
/* Deletes an exchange of SHOVEL_PREFIX, if it can. */
void shovel_delete_exchange(struct shovel *h, struct shovel_vhost *v, enum shovel_side side,
                            const char *name);
void shovel_set_note(struct shovel_queue *q, const char *text); /* NULL: none */

#endif
