/* An AMQP 0-9-1 client connection with one channel. A call that returns false stores the reason in wire.why;
 * after that only amqp_link_close is valid. It blocks and is single-threaded. Shovels, federation links and
 * gomsgctl use it. */
#ifndef GM_AMQP_CLIENT_LINK_H
#define GM_AMQP_CLIENT_LINK_H

#include "io/wire.h"
#include "protocols/amqp/codec.h"

enum {
    AMQP_LINK_CHANNEL = 1,
    AMQP_LINK_FRAME_MAX = 131072,
    AMQP_LINK_PORT = 5672,
    AMQP_LINK_TLS_PORT = 5671
};

/* All strings are borrowed. */
struct amqp_link_login {
    const char *user, *password, *vhost, *product;
    const char *connection_name; /* may be NULL */
    uint16_t heartbeat_s;        /* the caller sends and checks them; 0: none */
    bool external;               /* authenticate with the TLS certificate */
    bool cancel_notify;          /* the caller handles basic.cancel */
    bool keep_head;              /* GoMsg nacks a publish to a full queue, and drops no older message */
};

struct amqp_link { /* zero-initialised: closed */
    struct wire wire;
    size_t at; /* bytes of wire.in already consumed */
    uint32_t frame_max;
    uint16_t code; /* reply code if the server closed the channel or connection, else 0 */
    bool open, blocked;
    /* May be NULL. If it is set, replies have no timeout while the server blocks the connection. */
    void (*on_blocked)(void);
    char cluster_name[256]; /* as the server announced it */
};

struct amqp_received {
    uint32_t id;         /* method id; 0 on timeout */
    struct slice fields; /* borrowed until the link is used again */
};

/* Logs in and opens the channel, on a wire that the caller has connected. */
bool amqp_link_handshake(struct amqp_link *l, const struct amqp_link_login *login);
/* Makes the link usable again after the server has closed only the channel. */
bool amqp_link_reopen_channel(struct amqp_link *l);
/* Closes gracefully if possible, so that the server has released the connection's resources on return. */
void amqp_link_close(struct amqp_link *l);
bool amqp_link_fail(struct amqp_link *l, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Whether reconnecting may fix the failure. */
bool amqp_link_may_recover(const struct amqp_link *l);

/* Sends wire.out and waits `ms` for a method. If `ms` is negative, a timeout is an error. */
bool amqp_link_recv(struct amqp_link *l, int ms, struct amqp_received *ret);
/* Fails unless the next method is `id`. `ret` may be NULL. */
bool amqp_link_expect(struct amqp_link *l, uint32_t id, struct slice *ret);
/* Appends the properties and the body that follow a delivery to the two buffers. */
bool amqp_link_content(struct amqp_link *l, struct buf *properties, struct buf *body);
/* The next method that is already in wire.in, skipping message content. Does not wait. */
bool amqp_link_next_buffered(struct amqp_link *l, struct amqp_received *ret);

#endif
