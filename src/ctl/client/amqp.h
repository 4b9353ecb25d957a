/* Connects the AMQP client with the options of gomsgctl. */
#ifndef GM_CTL_CLIENT_AMQP_H
#define GM_CTL_CLIENT_AMQP_H

#include "ctl/client/socket.h"
#include "protocols/amqp/client/link.h"

/* A server's address and credentials. All fields are borrowed. */
struct amqp_endpoint {
    const struct ctl_options *options; /* for TLS and the timeout */
    const char *address, *user, *password;
};

/* The link prints a notice when the server blocks publishers. */
bool amqp_link_open(struct amqp_link *l, const struct amqp_endpoint *server, const char *vhost);

#endif
