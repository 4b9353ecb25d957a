/* A visit: an AMQP session for a client that came another way and has logged in there.
 *
 * A worker serves it like any connection, over a pair of sockets, so that what the management API
 * declares, publishes or gets passes the same checks, rules, audit and gateway as a client's. The
 * visitor writes methods for channel AMQP_INTERNAL_SESSION_CHANNEL into `out`, and waits for their answers.
 *
 * Blocks: not on a worker. The workers run. */
#ifndef GM_AMQP_INTERNAL_SESSION_H
#define GM_AMQP_INTERNAL_SESSION_H

#include "protocols/amqp/amqp.h"
#include "protocols/amqp/codec.h"

enum { AMQP_INTERNAL_SESSION_CHANNEL = 1, AMQP_INTERNAL_SESSION_FRAME_MAX = 131072 };

struct amqp_internal_client {
    struct slice user, vhost;
    const struct sockaddr_storage *address; /* NULL: it came by gomsgctl, not by HTTP */
    bool all_rights;                        /* no rule is asked */
};

struct amqp_internal_session {
    int fd;
    struct buf out, in;
    size_t taken; /* of `in` */
    /* What was heard last; valid until the next amqp_internal_session_hear. */
    uint32_t method;
    struct slice fields;
    struct buf content_fields, properties, body; /* of a method with content */
    /* The exception that ended it; code 0: none. */
    uint16_t code;
    char text[256]; /* without the name of the code */
};

/* It has to be ended whatever happens; a failure shows in amqp_internal_session_hear. */
void amqp_internal_session_begin(struct amqp_internal_session *v, struct amqp_front *f,
                                 const struct amqp_internal_client *who);
void amqp_internal_session_send(
    struct amqp_internal_session *v); /* what is in `out`, without waiting for an answer */
/* Sends, and waits for the next method with its content. False: see `code`. */
bool amqp_internal_session_hear(struct amqp_internal_session *v);
/* Closes the channel and waits until what it settled is committed. False as above. */
bool amqp_internal_session_settle(struct amqp_internal_session *v);
void amqp_internal_session_end(struct amqp_internal_session *v);

#endif
