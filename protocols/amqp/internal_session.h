/* An internal AMQP session for a client that connected and authenticated through another protocol.
 *
 * A worker serves it over a socket pair like any connection, so declares, publishes and gets from the
 * management API pass through the same checks, ACLs, audit log and gateway. The caller writes methods for
 * channel AMQP_INTERNAL_SESSION_CHANNEL into `out` and waits for the replies.
 *
 * These functions block, so do not call them on a worker. The workers must be running. */
#ifndef GM_AMQP_INTERNAL_SESSION_H
#define GM_AMQP_INTERNAL_SESSION_H

#include "protocols/amqp/amqp.h"
#include "protocols/amqp/codec.h"

enum { AMQP_INTERNAL_SESSION_CHANNEL = 1, AMQP_INTERNAL_SESSION_FRAME_MAX = 131072 };

struct amqp_internal_client {
    struct slice user, vhost;
    const struct sockaddr_storage *address; /* NULL for the control socket */
    bool is_ctl;                            /* the address is that of gomsgctl, not of an HTTP client */
    bool all_rights;                        /* skips authorization */
    bool keep_head;                         /* AMQP_CAP_KEEP_HEAD */
};

struct amqp_internal_session {
    int fd;
    struct buf out, in;
    size_t taken; /* bytes consumed from `in` */
    /* The last method received; valid until the next amqp_internal_session_recv. */
    uint32_t method;
    struct slice fields;
    struct buf content_fields, properties, body; /* of a method with content */
    /* The exception that ended it; code 0: none. */
    uint16_t code;
    char text[256]; /* without the name of the code */
};

/* Starts a long-lived session for a shovel or federation link, with its channel open. Returns the client's
 * non-blocking socket, or -1 if the node has no file descriptors left. */
int amqp_internal_session_for_shovel(struct amqp_front *f, const struct amqp_internal_client *who);
#define AMQP_SHOVEL_CONN_NAME "shovel" /* conn_ops.name of such a session */

/* Always call amqp_internal_session_end afterwards. A failure is reported by amqp_internal_session_recv. */
void amqp_internal_session_begin(struct amqp_internal_session *v, struct amqp_front *f,
                                 const struct amqp_internal_client *who);
void amqp_internal_session_send(
    struct amqp_internal_session *v); /* sends `out` without waiting for a reply */
/* Sends, and waits for the next method with its content. False: see `code`. */
bool amqp_internal_session_recv(struct amqp_internal_session *v);
/* Closes the channel and waits until what it settled is committed. False as above. */
bool amqp_internal_session_settle(struct amqp_internal_session *v);
void amqp_internal_session_end(struct amqp_internal_session *v);

#endif
