#include "protocols/resp/admin/config_commit.h"

#include <openssl/crypto.h>

#include "base/mem.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/primary/replica_event_classes.h"
#include "protocols/resp/primary/shared_parameters.h"
#include "protocols/resp/topology_propose.h"
#include "protocols/resp/transaction.h"

void config_values_add(struct config_values *v, const struct config_values *later)
{
    config_change_add(&v->options, &later->options);
    buf_put_slice(&v->parameters, buf_slice(&later->parameters));
    buf_put_slice(&v->shared, buf_slice(&later->shared));
}

void config_values_fini(struct config_values *v)
{
    config_change_fini(&v->options);
    buf_fini(&v->parameters);
    buf_fini(&v->shared);
}

bool config_values_need_cluster(const struct config_values *v)
{
    return v->shared.len != 0 || config_change_is_shared(&v->options);
}

static void apply_parameters(struct resp_worker *w, const struct config_values *v)
{
    for (struct reader r = reader_of(buf_slice(&v->parameters)); reader_left(&r) != 0;) {
        const struct parameter *p = parameter_find(reader_lslice(&r));

        (void)parameter_set(&(struct exec){.w = w}, p, reader_lslice(&r), true);
    }
}

static void finish(struct exec *x, struct slice password)
{
    if (password.data != NULL)
        acl_set_default_password(x, password);
    else if (x->s->waiting || transaction_in_pieces(x->s) || !replica_event_classes_await(x))
        reply_ok(&x->r);
}

/* ---- through the topology ---- */

struct commit {
    struct change_source source;
    struct resp_worker *w;
    struct config_values values;
    struct buf password;
    bool sets_password, committed;
};

static enum change_step next_step(struct change_source *source, struct buf *out, struct buf *why)
{
    struct commit *c = CONTAINER_OF(source, struct commit, source);
    const struct config *cfg = c->values.options.cfg;
    struct buf shared = {0};
    int err;

    if (c->committed)
        return CHANGE_DONE;
    shared_parameters_encode(c->w->front, buf_slice(&c->values.shared), &shared);
    err = cfg->cluster->encode(cfg->cluster_arg, &c->values.options, buf_slice(&shared), out, why);
    buf_fini(&shared);
    why->len -= why->len != 0; /* the newline */
    return err == 0 ? CHANGE_PROPOSE : CHANGE_REFUSE;
}

static void committed(struct change_source *source)
{
    struct commit *c = CONTAINER_OF(source, struct commit, source);

    c->committed = true;
    apply_parameters(c->w, &c->values);
}

static void reply(struct change_source *source, struct exec *x)
{
    struct commit *c = CONTAINER_OF(source, struct commit, source);

    if (transaction_config(x->s) != NULL)
        *transaction_config(x->s) = TX_CONFIG_COMMITTED;
    finish(x, c->sets_password ? slice_of(c->password.data, c->password.len - 1) : SLICE_NONE);
}

static void commit_free(struct change_source *source)
{
    struct commit *c = CONTAINER_OF(source, struct commit, source);

    config_values_fini(&c->values);
    OPENSSL_cleanse(c->password.data, c->password.len);
    buf_fini(&c->password);
    mem_free(c);
}

void config_commit(struct exec *x, struct config_values *values, struct slice password)
{
    struct change *change;
    struct commit *c;

    if (!config_values_need_cluster(values)) {
        config_publish(x->w->front->o.config, &values->options);
        apply_parameters(x->w, values);
        config_values_fini(values);
        finish(x, password);
        return;
    }
    c = mem_alloc(sizeof(*c));
    *c = (struct commit){
        .source = {.next = next_step, .applied = committed, .reply = reply, .free = commit_free},
        .w = x->w,
        .values = *values,
        .sets_password = password.data != NULL,
    };
    buf_put_slice(&c->password, password);
    buf_put_u8(&c->password, 0);
    change = change_new(x);
    change->source = &c->source;
    mem_free(change->user); /* the command has written its own audit events */
    change->user = NULL;
    change_start(x, change);
}
