#include "io/conn_relay.h"

#include "base/mem.h"
#include "io/internal.h"

void conn_describe_origin(const struct conn *c, struct conn_origin *ret)
{
    *ret = (struct conn_origin){.is_local = conn_peer_is_loopback(c), .is_tls = conn_is_tls(c)};
    conn_peer_ip(c, ret->ip);
    conn_peer_text(c, ret->peer, sizeof(ret->peer));
    conn_local_text(c, ret->local, sizeof(ret->local));
    (void)conn_peer_certificate_name(c, ret->certificate, sizeof(ret->certificate));
}

void conn_set_origin(struct conn *c, const struct conn_origin *origin)
{
    struct conn_impl *impl = conn_impl(c);

    CHECK(impl->origin == NULL);
    impl->origin = mem_alloc(sizeof(*origin));
    *impl->origin = *origin;
    impl->local = origin->is_local;
    impl->peer_family = AF_INET6;
    memcpy(impl->peer_addr, origin->ip, sizeof(impl->peer_addr));
}

const struct conn_origin *conn_get_origin(const struct conn *c)
{
    return conn_impl(c)->origin;
}

int conn_switch(struct conn *c, const struct conn_ops *ops, void *arg)
{
    const struct conn_ops *old_ops = c->ops;
    void *old_arg = conn_impl(c)->arg;
    int err;

    CHECK(ops->protocol == old_ops->protocol); /* workers count connections by protocol */
    c->ops = ops;
    conn_impl(c)->arg = arg;
    err = ops->open(c);
    if (err < 0) {
        c->ops = old_ops;
        conn_impl(c)->arg = old_arg;
    }
    return err;
}

void conn_allow_half_close(struct conn *c)
{
    CHECK(c->ops->hangup != NULL);
    conn_impl(c)->half_closes = true;
}

void conn_end_output(struct conn *c)
{
    conn_impl(c)->output_ending = true;
    output_mark_dirty(conn_impl(c));
}

void conn_reset_on_close(struct conn *conn)
{
    const struct linger at_once = {.l_onoff = 1, .l_linger = 0};
    struct conn_impl *c = conn_impl(conn);

    (void)setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once));
    if (c->tls != NULL)
        tls_omit_end(c);
}
