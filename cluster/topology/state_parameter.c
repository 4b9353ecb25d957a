/* Applies changes to RabbitMQ runtime parameters in the topology state machine. Accepts any value;
 * parameter_check.c validates. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/owned_parameter.h"
#include "cluster/topology/policy/policy.h"
#include "cluster/topology/state_private.h"

enum { NAME_MAX_BYTES = 255 };

void topo_parameter_free(struct topo_parameter *p)
{
    policy_free(p->policy);
    json_decref(p->json);
    mem_free(p);
}

static void retire(struct topo_state *s, struct topo_parameter *p)
{
    if (p != NULL)
        buf_put(&s->retired.parameters, (void *)&p, sizeof(void *));
}

void topo_insert_parameter(struct topo_state *s, const struct topo_parameter *from)
{
    struct topo_parameter *o = topo_parameter_copy(from);
    struct buf key = {0};

    o->json = json_loadb((const char *)o->value.data, o->value.len, JSON_DECODE_ANY, NULL);
    o->policy = policy_is_component(o->component) ? policy_new(o->json) : NULL;
    parameter_key(&key, o->component, o->scope, o->name);
    retire(s, pmap_put(&s->v.parameters, buf_slice(&key), o, &s->retired.nodes));
    buf_fini(&key);
}

void topo_unlink_parameter(struct topo_state *s, const struct topo_parameter *p)
{
    struct buf key = {0};

    parameter_key(&key, p->component, p->scope, p->name);
    retire(s, pmap_remove(&s->v.parameters, buf_slice(&key), &s->retired.nodes));
    buf_fini(&key);
}

static bool scope_exists(const struct topology *v, const struct topo_parameter *p)
{
    if (slice_eq(p->component, PARAMETER_GLOBAL))
        return p->scope.len == 0;
    if (slice_eq(p->component, PARAMETER_USER_LIMITS))
        return topo_user_find(v, p->scope) != NULL;
    return topo_vhost_find(v, p->scope) != NULL;
}

bool topo_vhost_is_full(const struct topology *v, const struct topo_vhost *vhost)
{
    int64_t limit = topo_limit(v, PARAMETER_VHOST_LIMITS, vhost->name, "max-queues");

    return limit >= 0 && vhost->queue_count >= (uint64_t)limit;
}

static void notify(struct topo_state *s, const struct topo_parameter *p)
{
    if (policy_is_component(p->component))
        topo_add_change(s, TOPO_POLICY_CHANGED, p->scope);
}

int topo_apply_parameter_put(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    const struct topo_parameter *old;
    struct topo_parameter o;

    (void)ret;
    parameter_fields_read(r, &o);
    if (r->bad)
        return ERR_CORRUPT;
    if (o.component.len == 0 || o.name.len == 0 || MAX_OF(o.component.len, o.name.len) > NAME_MAX_BYTES ||
        o.value.len > PARAMETER_VALUE_MAX)
        return ERR_INVALID;
    if (!scope_exists(&s->v, &o))
        return ERR_NOT_FOUND;
    old = topo_parameter_find(&s->v, o.component, o.scope, o.name);
    if (old == NULL && s->v.parameters.count >= PARAMETERS_MAX)
        return ERR_LIMIT;
    if (old != NULL && slice_eq(old->value, o.value))
        return 0;
    topo_insert_parameter(s, &o);
    notify(s, &o);
    return 0;
}

int topo_apply_parameter_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_parameter o;

    (void)ret;
    parameter_fields_read(r, &o);
    if (r->bad)
        return ERR_CORRUPT;
    if (topo_parameter_find(&s->v, o.component, o.scope, o.name) == NULL)
        return ERR_NOT_FOUND;
    topo_unlink_parameter(s, &o);
    notify(s, &o);
    return 0;
}

static bool remove_of_vhost(const struct topo_parameter *p, void *arg)
{
    if (!slice_eq(p->component, PARAMETER_USER_LIMITS))
        topo_unlink_parameter(arg, p);
    return true;
}

static bool remove_of_user(const struct topo_parameter *p, void *arg)
{
    topo_unlink_parameter(arg, p);
    return true;
}

struct marking {
    struct topo_state *state;
    struct slice owner; /* NULL data: any */
    uint8_t flag;
};

static bool is_owned_by(const struct topo_parameter *p, struct slice user)
{
    const json_t *bytes = json_object_get(json_object_get(p->json, "owner"), "principal");

    for (size_t i = 0; i < user.len; i++)
        if (json_integer_value(json_array_get(bytes, i)) != user.data[i])
            return false;
    return json_array_size(bytes) == user.len;
}

static bool mark(const struct topo_parameter *p, void *arg)
{
    const struct slice prefix = OWNED_PARAMETER_PREFIX;
    const struct marking *m = arg;
    struct topo_parameter marked = *p;
    struct buf text = {0};

    if (p->value.len <= prefix.len || !slice_begins_with(p->value, prefix) ||
        (m->owner.data != NULL && !is_owned_by(p, m->owner)))
        return true;
    buf_put_slice(&text, p->value);
    text.data[prefix.len] |= m->flag;
    marked.value = buf_slice(&text);
    topo_insert_parameter(m->state, &marked);
    buf_fini(&text);
    return true;
}

static void mark_all(struct topo_state *s, struct slice owner, uint8_t flag)
{
    const struct topology before = s->v; /* retired objects stay readable */

    topo_each_parameter(&before, SLICE_NONE, SLICE_NONE, mark, &(struct marking){s, owner, flag});
}

void topo_mark_parameters_restored(struct topo_state *s)
{
    mark_all(s, SLICE_NONE, PARAMETER_RESTORED);
}

void topo_remove_parameters_of(struct topo_state *s, struct slice user, struct slice vhost)
{
    const struct topology before = s->v; /* retired objects stay readable */

    if (user.data != NULL)
        topo_each_parameter(&before, PARAMETER_USER_LIMITS, user, remove_of_user, s);
    else
        topo_each_parameter(&before, SLICE_NONE, vhost, remove_of_vhost, s);
    if (user.data != NULL) /* a later user with this name must not become their owner */
        mark_all(s, user, PARAMETER_OWNER_DELETED);
}
