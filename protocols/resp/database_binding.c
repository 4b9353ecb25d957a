#include "protocols/resp/database_binding.h"

#include "protocols/resp/acl/acl.h"

/* The console names databases by their real index. */
static bool is_exempt(const struct session *s)
{
    return s->ctl || s->sentinel_port || session_is_internal(s);
}

static uint16_t binding_of(const struct session *s)
{
    int index = database_of_user(s->checked_databases, slice_str(acl_name(s)));

    if (is_exempt(s))
        return 0;
    return index >= 0 ? (uint16_t)(index + 1) : listener_policy_binding(s->login.policy);
}

void binding_update(struct session *s)
{
    struct resp_front *f = s->w->front;
    uint16_t binding;

    s->checked_databases = config_databases(f->o.config);
    binding = binding_of(s);
    if (binding == s->binding)
        return;
    s->binding = binding;
    s->uses_real_index = false;
    s->db = database_of(f, (uint32_t)binding_resolve(s, 0));
    if (s->w->current == s)
        hold_include_all_databases(s->w);
    if (binding > 1)
        __atomic_store_n(&f->has_bound_sessions, true, __ATOMIC_RELAXED);
}

void binding_check(struct session *s)
{
    s->checked_databases = config_databases(s->w->front->o.config);
    if (binding_of(s) != s->binding)
        conn_close_soon(s->c, ERR_CLOSED);
}

bool binding_resolve_argument(struct exec *x, int64_t *index)
{
    *index = binding_resolve(x->s, *index);
    if (*index >= 0 || !session_is_bound(x->s))
        return true;
    reply_errorf(&x->r, "ERR DB index is out of range: this connection is bound to database %d",
                 x->s->binding - 1);
    return false;
}

bool binding_refuse(struct exec *x)
{
    const struct command *c = x->cmd;
    bool searches_database_0 = (c->acl & ACL_SEARCH) && x->s->binding != 1;

    if (c->id != COMMAND_SYNC && c->id != COMMAND_MONITOR && c->id != COMMAND_DEBUG && !searches_database_0)
        return false;
    reply_errorf(&x->r, "ERR '%s' would reach other databases, and this connection is bound to database %d",
                 c->fullname, x->s->binding - 1);
    return true;
}

struct database_setting selected_memory_settings(const struct config *cfg, const struct session *s)
{
    const struct database_setting *own =
        s == NULL ? NULL : database_own_memory(config_databases(cfg), session_database(s));

    if (own != NULL || cfg == NULL)
        return own != NULL ? *own : (struct database_setting){0};
    return (struct database_setting){.maxmemory = (uint64_t)CONFIG_GET(cfg, kv_maxmemory),
                                     .policy = (uint8_t)CONFIG_GET(cfg, kv_maxmemory_policy)};
}

bool session_has_own_settings(const struct session *s)
{
    const struct database_settings *all = s == NULL ? NULL : config_databases(s->w->front->o.config);

    if (s != NULL && session_is_bound(s))
        return true;
    return all != NULL && session_database(s) < all->count &&
           (all->of[session_database(s)].has_own_memory ||
            all->of[session_database(s)].ack != CONFIG_ACK_AUTO);
}
