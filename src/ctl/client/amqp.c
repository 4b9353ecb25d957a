#include "ctl/client/amqp.h"

static void print_blocked(void)
{
    fprintf(stderr, "gomsgctl: the target is low on memory or disk and blocks publishers; waiting\n");
}

bool amqp_link_open(struct amqp_link *l, const struct amqp_endpoint *server, const char *vhost)
{
    struct amqp_link_login login = {.user = server->user,
                                    .password = server->password,
                                    .vhost = vhost,
                                    .product = "gomsgctl",
                                    .keep_head = true};

    amqp_link_close(l);
    l->code = 0;
    l->on_blocked = print_blocked;
    return wire_dial(&l->wire, server->options, server->address,
                     server->options->tls ? AMQP_LINK_TLS_PORT : AMQP_LINK_PORT) &&
           amqp_link_handshake(l, &login);
}
