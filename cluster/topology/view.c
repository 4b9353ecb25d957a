/* Reading the topology: finders and listings over one immutable version. Pure. */
#include <stdio.h>

#include "base/address.h"
#include "cluster/topology/match.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/state.h"

static void *find_scoped(const struct pmap *m, struct slice vhost, struct slice name)
{
    uint8_t space[640];
    struct buf b = {space, 0, sizeof(space)};

    if (vhost.len > 255 || name.len > 255)
        return NULL;
    topo_key_scoped(&b, vhost, name);
    return pmap_get(m, buf_slice(&b));
}

static void *find_u64(const struct pmap *m, uint64_t id)
{
    uint8_t key[8];

    be64_put(key, id);
    return pmap_get(m, slice_of(key, sizeof(key)));
}

const struct topo_vhost *topo_vhost_find(const struct topology *v, struct slice name)
{
    return pmap_get(&v->vhosts, name);
}

const struct topo_user *topo_user_find(const struct topology *v, struct slice name)
{
    return pmap_get(&v->users, name);
}

const struct topo_permission *topo_permission_find(const struct topology *v, struct slice user, struct slice vhost)
{
    uint8_t space[640];
    struct buf b = {space, 0, sizeof(space)};

    if (user.len > 255 || vhost.len > 255)
        return NULL;
    topo_key_permission(&b, user, vhost);
    return pmap_get(&v->permissions, buf_slice(&b));
}

const struct topo_exchange *topo_exchange_find(const struct topology *v, struct slice vhost, struct slice name)
{
    return find_scoped(&v->exchanges, vhost, name);
}

const struct topo_exchange *topo_exchange_by_id(const struct topology *v, uint64_t id)
{
    return find_u64(&v->exchanges_by_id, id);
}

const struct topo_queue *topo_queue_find(const struct topology *v, struct slice vhost, struct slice name)
{
    return find_scoped(&v->queues, vhost, name);
}

const struct topo_queue *topo_queue_by_id(const struct topology *v, uint64_t id)
{
    return find_u64(&v->queues_by_id, id);
}

void topo_queues_by_ids(const struct topology *v, const uint64_t *ids, size_t count, const void **ret)
{
    pmap_get_numbers(&v->queues_by_id, ids, count, ret);
}

const struct topo_queue *topo_queue_from(const struct topology *v, uint64_t id)
{
    uint8_t from[8];
    struct slice key;
    void *q;

    be64_put(from, id);
    return pmap_seek(&v->queues_by_id, slice_of(from, sizeof(from)), &key, &q) ? q : NULL;
}

const struct topo_topic *topo_topic_find(const struct topology *v, struct slice name)
{
    return pmap_get(&v->topics, name);
}

const struct topo_topic *topo_topic_by_number(const struct topology *v, uint64_t id)
{
    uint8_t key[8];

    be64_put(key, id);
    return pmap_get(&v->topics_by_number, slice_of(key, sizeof(key)));
}

const struct topo_topic *topo_topic_by_uuid(const struct topology *v, const uint8_t uuid[16])
{
    return pmap_get(&v->topics_by_id, slice_of(uuid, 16));
}

const struct topo_node *topo_node_find(const struct topology *v, uint32_t id)
{
    uint8_t key[4];

    be32_put(key, id);
    return pmap_get(&v->nodes, slice_of(key, sizeof(key)));
}

struct by_uuid {
    const uint8_t *uuid;
    const struct topo_node *found;
};

static bool match_uuid(const struct topo_node *n, void *arg)
{
    struct by_uuid *b = arg;

    if (memcmp(n->uuid, b->uuid, 16) == 0)
        b->found = n;
    return b->found == NULL;
}

const struct topo_node *topo_node_by_uuid(const struct topology *v, const uint8_t uuid[16])
{
    struct by_uuid by = {.uuid = uuid};

    topo_each_node(v, match_uuid, &by);
    return by.found;
}

/* A host that means "every address of mine" tells nobody anything. */
static bool is_host(struct slice h)
{
    return h.len != 0 && !slice_eq(h, SLICE_LIT("0.0.0.0")) && !slice_eq(h, SLICE_LIT("::")) && !slice_eq(h, SLICE_LIT("[::]")) && !slice_eq(h, SLICE_LIT("*"));
}

bool topo_node_address(const struct topo_node *n, enum topo_listener listener, char *host, size_t size, uint16_t *ret_port)
{
    const struct topo_endpoint *e = &n->endpoints[listener];
    struct slice h = is_host(e->host) ? e->host : n->endpoints[TOPO_BUS].host;

    if (e->port == 0 || !is_host(h) || h.len >= size)
        return false;
    memcpy(host, h.data, h.len);
    host[h.len] = '\0';
    *ret_port = e->port;
    return true;
}

void topo_node_prefer_name(const struct topo_node *n, char *host, size_t size)
{
    struct address bus;

    if (n != NULL && topo_node_address(n, TOPO_BUS, bus.host, sizeof(bus.host), &bus.port) && address_host_is_name(bus.host) && strlen(bus.host) < size)
        memcpy(host, bus.host, strlen(bus.host) + 1);
}

struct slice topo_config(const struct topology *v, const char *name)
{
    const struct topo_config_item *item = pmap_get(&v->configs, slice_str(name));

    return item == NULL ? SLICE_NONE : item->value;
}

struct config_walk {
    size_t skip;
    bool (*fn)(struct slice name, struct slice value, void *arg);
    void *arg;
};

static bool visit_config(struct slice key, void *value, void *arg)
{
    const struct config_walk *w = arg;
    const struct topo_config_item *item = value;

    return w->fn(slice_of(key.data + w->skip, key.len - w->skip), item->value, w->arg);
}

void topo_each_config(const struct topology *v, struct slice prefix, bool (*fn)(struct slice name, struct slice value, void *arg), void *arg)
{
    struct config_walk w = {prefix.len, fn, arg};

    pmap_each_prefix(&v->configs, prefix, visit_config, &w);
}

struct slice topo_pairs_get(struct slice pairs, struct slice key)
{
    struct reader r = reader_of(pairs);

    while (reader_left(&r) > 0 && !r.bad) {
        struct slice n = reader_lslice(&r), value = reader_lslice(&r);

        if (!r.bad && slice_eq(n, key))
            return value.data == NULL ? slice_str("") : value;
    }
    return SLICE_NONE;
}

struct slice topo_topic_config(const struct topo_topic *t, const char *name)
{
    struct slice own;

    if (topo_topic_is_plain(t))
        return SLICE_NONE;
    own = topo_pairs_get(t->configs, slice_str(name));
    return own.data != NULL ? own : topo_pairs_get(t->inherited, slice_str(name));
}

int64_t topo_topic_number(const struct topo_topic *t, const char *name, int64_t unset)
{
    struct slice text = topo_topic_config(t, name);
    int64_t n;

    return text.data != NULL && slice_to_i64(text, &n) ? n : unset;
}

/* The list was checked: its words are "compact" and "delete". */
bool topo_topic_is_compacted(const struct topo_topic *t)
{
    struct slice policy = topo_topic_config(t, "cleanup.policy");

    return policy.len != 0 && memmem(policy.data, policy.len, "compact", strlen("compact")) != NULL;
}

/* The typed callbacks take a const pointer and the map's takes void *; this carries one through the other. */
struct each_arg {
    bool (*fn)(const void *object, void *arg);
    void *arg;
};

static bool each_object(struct slice key, void *value, void *arg)
{
    struct each_arg *a = arg;

    (void)key;
    return a->fn(value, a->arg);
}

#define EACH(map, prefix)                                                                                    \
    do {                                                                                                     \
        struct each_arg a_ = {(bool (*)(const void *, void *))fn, arg};                                      \
        pmap_each_prefix(map, prefix, each_object, &a_);                                                     \
    } while (0)

static void each_scoped(const struct pmap *m, struct slice vhost, bool (*fn)(const void *, void *), void *arg)
{
    struct buf b = {0};

    if (vhost.data != NULL)
        topo_key_scoped(&b, vhost, SLICE_NONE);
    pmap_sweep(m, buf_slice(&b), fn, arg);
    buf_fini(&b);
}

void topo_each_vhost(const struct topology *v, bool (*fn)(const struct topo_vhost *, void *), void *arg)
{
    EACH(&v->vhosts, SLICE_NONE);
}

void topo_each_user(const struct topology *v, bool (*fn)(const struct topo_user *, void *), void *arg)
{
    EACH(&v->users, SLICE_NONE);
}

void topo_each_permission(const struct topology *v, bool (*fn)(const struct topo_permission *, void *), void *arg)
{
    EACH(&v->permissions, SLICE_NONE);
}

void topo_each_exchange(const struct topology *v, struct slice vhost, bool (*fn)(const struct topo_exchange *, void *),
                        void *arg)
{
    each_scoped(&v->exchanges, vhost, (bool (*)(const void *, void *))fn, arg);
}

static bool unless_hidden(const void *queue, void *arg)
{
    struct each_arg *a = arg;

    return topo_queue_is_hidden(queue) || a->fn(queue, a->arg);
}

void topo_each_queue(const struct topology *v, struct slice vhost, bool (*fn)(const struct topo_queue *, void *),
                     void *arg)
{
    each_scoped(&v->queues, vhost, unless_hidden, &(struct each_arg){(bool (*)(const void *, void *))fn, arg});
}

void topo_each_queue_and_hidden(const struct topology *v, bool (*fn)(const struct topo_queue *, void *), void *arg)
{
    EACH(&v->queues, SLICE_NONE);
}

struct slice topo_history_name(char text[TOPO_HISTORY_NAME_MAX], uint64_t exchange_id)
{
    snprintf(text, TOPO_HISTORY_NAME_MAX, "history.%llu", (unsigned long long)exchange_id);
    return slice_str(text);
}

bool topo_queue_is_history(const struct topo_queue *q)
{
    return topo_queue_is_hidden(q) && q->name.len > 8 && memcmp(q->name.data, "history.", 8) == 0;
}

const struct topo_queue *topo_history_of(const struct topology *v, const struct topo_exchange *x)
{
    char text[TOPO_HISTORY_NAME_MAX];

    return x->type == TOPO_RECENT_HISTORY ? topo_queue_find(v, SLICE_LIT(""), topo_history_name(text, x->id)) : NULL;
}

bool topo_is_traced(const struct topology *v, struct slice vhost)
{
    const struct topo_vhost *o = v->traced_vhosts == 0 ? NULL : topo_vhost_find(v, vhost);

    return o != NULL && o->traced;
}

const struct topo_topic *topo_topic_after(const struct topology *v, struct slice name)
{
    struct buf next = {0};
    struct slice key;
    void *t = NULL;

    buf_put_slice(&next, name);
    if (name.len != 0)
        buf_put_u8(&next, 0);
    if (!pmap_seek(&v->topics, buf_slice(&next), &key, &t))
        t = NULL;
    buf_fini(&next);
    return t;
}

void topo_each_topic(const struct topology *v, bool (*fn)(const struct topo_topic *, void *), void *arg)
{
    EACH(&v->topics, SLICE_NONE);
}

void topo_each_node(const struct topology *v, bool (*fn)(const struct topo_node *, void *), void *arg)
{
    EACH(&v->nodes, SLICE_NONE);
}

static void each_binding(const struct topology *v, const struct pmap *m, struct slice prefix, topo_binding_visitor *fn, void *arg)
{
    struct orphan_filter filter;

    orphan_filter_wrap(&filter, v, &fn, &arg);
    EACH(m, prefix);
}

void topo_bindings_to(const struct topology *v, enum topo_binding_kind kind, uint64_t destination_id,
                      bool (*fn)(const struct topo_binding *, void *), void *arg)
{
    uint8_t key[9];

    key[0] = (uint8_t)kind;
    be64_put(key + 1, destination_id);
    each_binding(v, &v->bindings_by_destination, slice_of(key, sizeof(key)), fn, arg);
}

void topo_match_all(const struct topology *v, uint64_t exchange_id, bool (*fn)(const struct topo_binding *, void *),
                    void *arg)
{
    uint8_t key[8];

    be64_put(key, exchange_id);
    each_binding(v, &v->bindings, slice_of(key, sizeof(key)), fn, arg);
}

void topo_match_direct(const struct topology *v, uint64_t exchange_id, struct slice routing_key,
                       bool (*fn)(const struct topo_binding *, void *), void *arg)
{
    uint8_t space[640];
    struct buf b = {space, 0, sizeof(space)};

    if (routing_key.len > 255)
        return;
    buf_put_be64(&b, exchange_id);
    topo_key_routing(&b, routing_key);
    each_binding(v, &v->bindings, buf_slice(&b), fn, arg);
}

void topo_match_like(const struct topology *v, const struct topo_binding *like,
                     bool (*fn)(const struct topo_binding *, void *), void *arg)
{
    struct buf b = {0};

    topo_key_binding(&b, like);
    each_binding(v, &v->bindings, slice_of(b.data, b.len - sizeof(uint64_t)), fn, arg); /* without the hash of the arguments */
    buf_fini(&b);
}
