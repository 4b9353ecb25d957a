/* A client's connection of AMQP 0-9-1 with one channel. Nothing is printed but that the server blocks
 * publishers: a call that returns false leaves the reason in wire.why, and the link is good only for
 * amqp_link_close then. One thread. */
#ifndef GM_CTL_CLIENT_AMQP_H
#define GM_CTL_CLIENT_AMQP_H

#include "ctl/client/socket.h"
#include "protocols/amqp/codec.h"

enum { AMQP_LINK_CHANNEL = 1, AMQP_LINK_FRAME_MAX = 131072 };

/* Where a server is, and who logs in there. All is borrowed. */
struct amqp_door {
    const struct ctl_options *options; /* for TLS and the timeout */
    const char *address, *user, *password;
};

struct amqp_link { /* zero-initialised: closed */
    struct wire wire;
    size_t at; /* of wire.in, so much was handed out */
    uint32_t frame_max;
    uint16_t code; /* with which the server closed the channel or the connection; 0: it did not */
    bool open, blocked;
};

struct amqp_heard {
    uint32_t id;         /* of the method; 0: none came in time */
    struct slice fields; /* borrowed until the link is used again */
};

bool amqp_link_open(struct amqp_link *l, const struct amqp_door *door, const char *vhost);
/* The same on a wire that the caller has connected. `product` is the client's name. */
bool amqp_link_handshake(struct amqp_link *l, const struct amqp_door *door, const char *vhost,
                         const char *product);
/* In good order if it can, so that the server has given back what the link held. */
void amqp_link_close(struct amqp_link *l);
bool amqp_link_fail(struct amqp_link *l, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Whether the failure is one that a new connection may not meet. */
bool amqp_link_may_recover(const struct amqp_link *l);

/* Sends wire.out, and waits `ms` for a method; below 0, it is a failure when none comes. */
bool amqp_link_hear(struct amqp_link *l, int ms, struct amqp_heard *ret);
/* The next method has to be this one. `ret` may be NULL. */
bool amqp_link_expect(struct amqp_link *l, uint32_t id, struct slice *ret);
/* Appends the properties and the body that follow a delivery to the two buffers. */
bool amqp_link_content(struct amqp_link *l, struct buf *properties, struct buf *body);
/* The next method that is already in wire.in, skipping message content. Does not wait. */
bool amqp_link_next_buffered(struct amqp_link *l, struct amqp_heard *ret);

#endif
