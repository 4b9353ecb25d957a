/* Applies topology commands for virtual hosts, users, permissions, exchanges, queues and bindings. Deletions
 * cascade to dependent objects. */
#include "base/check.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/vec.h"
#include "cluster/topology/acl/passwords.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/stream_queue_topic_names.h"

#define NAME_MAX_BYTES 255 /* AMQP's short string */

/* ---- cascading removal ---- */

struct gather {
    const void **items;
    size_t count, cap;
    struct slice vhost;
};

static bool gather_one(const void *object, void *arg)
{
    struct gather *g = arg;

    VEC_RESERVE(g->items, g->count, g->cap, 16);
    g->items[g->count++] = object;
    return true;
}

static bool gather_binding(const struct topo_binding *x, void *arg)
{
    return gather_one(x, arg);
}

static void remove_queue(struct topo_state *s, const struct topo_queue *q);

void topo_unlink_binding(struct topo_state *s, const struct topo_binding *x)
{
    const struct topo_exchange *source = topo_exchange_by_id(&s->v, x->source_id);
    struct buf b = {0};

    if (source == NULL || source->type == TOPO_HEADERS) /* it may be removed already */
        topo_index_terms(s, x, false);
    topo_key_binding(&b, x);
    topo_map_remove(s, &s->v.bindings, buf_slice(&b));
    buf_clear(&b);
    topo_key_binding_to(&b, x);
    topo_map_remove(s, &s->v.bindings_by_destination, buf_slice(&b));
    buf_fini(&b);
    topo_retire_object(s, (void *)x);
}

/* The topology does not know whether a delayed exchange has pending messages. */
static bool may_auto_delete(const struct topo_state *s, const struct topo_exchange *x)
{
    return x->auto_delete && x->had_binding && (x->type != TOPO_DELAYED || s->v.level < CLOSED_QUEUES_LEVEL);
}

/* Adds the source to `unused` if it is an auto-delete exchange with no other binding. */
static void uncount_binding(struct topo_state *s, const struct topo_binding *x, struct gather *unused)
{
    const struct topo_exchange *source;

    topo_count_binding(s, x, -1);
    if (topo_exchange_has_bindings(s, x->source_id))
        return;
    source = topo_exchange_by_id(&s->v, x->source_id);
    if (source != NULL && may_auto_delete(s, source))
        (void)gather_one(source, unused);
}

/* Removes the gathered bindings of a deleted queue or exchange, and frees the list. Many become orphans. */
static void remove_bindings(struct topo_state *s, enum topo_binding_kind kind, uint64_t id,
                            struct gather *bindings, struct gather *unused)
{
    enum { AT_ONCE_MAX = 8 };

    for (size_t i = 0; i < bindings->count; i++) {
        uncount_binding(s, bindings->items[i], unused);
        if (bindings->count <= AT_ONCE_MAX)
            topo_unlink_binding(s, bindings->items[i]);
    }
    if (bindings->count > AT_ONCE_MAX)
        topo_orphan_bindings_of(s, kind, id);
    mem_free(bindings->items);
}

static bool gather_unless_loop(const struct topo_binding *x, void *arg)
{
    return x->source_id == x->destination_id || gather_one(x, arg);
}

static void remove_one_exchange(struct topo_state *s, const struct topo_exchange *x, struct gather *unused)
{
    const struct topo_queue *hidden =
        x->type == TOPO_DELAYED ? topo_delays_of(&s->v, x) : topo_history_of(&s->v, x);
    struct gather g = {0};
    struct buf b = {0};
    uint8_t id[8];

    if (hidden != NULL)
        remove_queue(s, hidden);
    topo_key_scoped(&b, x->vhost, x->name);
    topo_map_remove(s, &s->v.exchanges, buf_slice(&b));
    topo_map_remove(s, &s->v.exchanges_by_id, topo_key_id(id, x->id));
    buf_fini(&b);
    topo_match_all(&s->v, x->id, gather_binding, &g);
    topo_bindings_to(&s->v, TOPO_TO_EXCHANGE, x->id, gather_unless_loop, &g);
    remove_bindings(s, TOPO_TO_EXCHANGE, x->id, &g, unused);
    topo_retire_object(s, (void *)x);
}

/* Frees the list. Each removal may leave more exchanges unused, and clients control the chain's length.
 * Recursion could crash every node on this entry, and again at every start. */
static void remove_exchanges(struct topo_state *s, struct gather *unused)
{
    pmap_batch_begin(&s->retired.nodes);
    while (unused->count != 0)
        remove_one_exchange(s, unused->items[--unused->count], unused);
    pmap_batch_end(&s->retired.nodes);
    mem_free(unused->items);
}

static void remove_exchange(struct topo_state *s, const struct topo_exchange *x)
{
    struct gather unused = {0};

    (void)gather_one(x, &unused);
    remove_exchanges(s, &unused);
}

void topo_add_queue_deleted(struct topo_state *s, const struct topo_queue *q)
{
    struct topology_change *c = topo_add_change(s, TOPO_QUEUE_DELETED, q->name);
    uint8_t *bytes;

    c->id = q->id;
    c->partition = q->partition;
    c->queue = mem_alloc(sizeof(*q) + q->vhost.len + q->args.len);
    *c->queue = *q;
    bytes = (uint8_t *)(c->queue + 1);
    c->queue->name = c->name;
    c->queue->vhost.data = bytes;
    c->queue->args.data = bytes + q->vhost.len;
    if (q->vhost.len != 0)
        memcpy(bytes, q->vhost.data, q->vhost.len);
    if (q->args.len != 0)
        memcpy(bytes + q->vhost.len, q->args.data, q->args.len);
}

void topo_unlink_queue(struct topo_state *s, const struct topo_queue *q)
{
    struct topo_vhost *vhost = pmap_get(&s->v.vhosts, q->vhost);
    struct buf b = {0};
    uint8_t id[8];

    if (vhost != NULL)
        vhost->queue_count--;
    topo_count_queue(s, q, -1);
    topo_add_queue_deleted(s, q);
    topo_key_scoped(&b, q->vhost, q->name);
    topo_map_remove(s, &s->v.queues, buf_slice(&b));
    topo_map_remove(s, &s->v.queues_by_id, topo_key_id(id, q->id));
    buf_fini(&b);
    topo_retire_object(s, (void *)q);
}

static void remove_queue(struct topo_state *s, const struct topo_queue *q)
{
    struct gather bindings = {0}, unused = {0};

    topo_unlink_queue(s, q);
    topo_bindings_to(&s->v, TOPO_TO_QUEUE, q->id, gather_binding, &bindings);
    pmap_batch_begin(&s->retired.nodes);
    remove_bindings(s, TOPO_TO_QUEUE, q->id, &bindings, &unused);
    pmap_batch_end(&s->retired.nodes);
    remove_exchanges(s, &unused);
    if (q->owns_topic && topo_stream_topic(&s->v, q) != NULL)
        topo_remove_topic(s, topo_stream_topic(&s->v, q));
}

void topo_remove_queue(struct topo_state *s, const struct topo_queue *q)
{
    remove_queue(s, q);
}

/* ---- virtual hosts ---- */

static const struct {
    const char *name;
    enum topo_exchange_type type;
    bool internal;
} predeclared[] = {
    {"", TOPO_DIRECT, false},           {"amq.direct", TOPO_DIRECT, false},
    {"amq.fanout", TOPO_FANOUT, false}, {"amq.headers", TOPO_HEADERS, false},
    {"amq.match", TOPO_HEADERS, false}, {"amq.rabbitmq.trace", TOPO_TOPIC, true},
    {"amq.topic", TOPO_TOPIC, false},
};

int topo_add_vhost(struct topo_state *s, struct slice name, uint64_t *ret_id)
{
    struct topo_vhost o = {.name = name};

    if (name.len == 0 || name.len > NAME_MAX_BYTES)
        return ERR_INVALID;
    if (topo_vhost_find(&s->v, name) != NULL)
        return ERR_EXISTS;
    *ret_id = o.id = s->v.next_id++;
    topo_insert_vhost(s, &o);
    for (size_t i = 0; i < ARRAY_LEN(predeclared); i++)
        topo_insert_exchange(s, &(struct topo_exchange){.id = s->v.next_id++,
                                                        .vhost_id = o.id,
                                                        .vhost = name,
                                                        .name = slice_str(predeclared[i].name),
                                                        .type = predeclared[i].type,
                                                        .durable = true,
                                                        .internal = predeclared[i].internal});
    return 0;
}

int topo_apply_vhost_add(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r);

    return r->bad ? ERR_CORRUPT : topo_add_vhost(s, name, &ret->id);
}

static bool gather_exchange(const struct topo_exchange *x, void *arg)
{
    return gather_one(x, arg);
}

static bool gather_queue(const struct topo_queue *q, void *arg)
{
    return gather_one(q, arg);
}

static bool gather_permission_of_vhost(const struct topo_permission *p, void *arg)
{
    struct gather *g = arg;

    return slice_eq(p->vhost, g->vhost) ? gather_one(p, arg) : true;
}

static bool gather_permission_of_user(const struct topo_permission *p, void *arg)
{
    struct gather *g = arg;

    return slice_eq(p->user, g->vhost) ? gather_one(p, arg) : true;
}

void topo_unlink_permission(struct topo_state *s, const struct topo_permission *p)
{
    struct buf b = {0};

    topo_key_permission(&b, p->user, p->vhost);
    topo_map_remove(s, &s->v.permissions, buf_slice(&b));
    buf_fini(&b);
    topo_retire_object(s, (void *)p);
}

static void remove_permission(struct topo_state *s, const struct topo_permission *p)
{
    topo_unlink_permission(s, p);
    topo_note_permission_removal(s, p);
}

int topo_apply_vhost_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r);
    const struct topo_vhost *o;
    struct gather g = {.vhost = name};

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    o = topo_vhost_find(&s->v, name);
    if (o == NULL)
        return ERR_NOT_FOUND;
    pmap_batch_begin(&s->retired.nodes);
    topo_each_queue(&s->v, o->name, gather_queue, &g);
    for (size_t i = 0; i < g.count; i++)
        remove_queue(s, g.items[i]);
    g.count = 0;
    topo_each_exchange(&s->v, o->name, gather_exchange, &g);
    for (size_t i = 0; i < g.count; i++) {
        /* An auto-delete exchange may already have been removed with its last binding. */
        const struct topo_exchange *x = g.items[i];
        uint8_t id[8];

        if (pmap_get(&s->v.exchanges_by_id, topo_key_id(id, x->id)) == x)
            remove_exchange(s, x);
    }
    pmap_batch_end(&s->retired.nodes);
    g.count = 0;
    topo_each_permission(&s->v, gather_permission_of_vhost, &g);
    for (size_t i = 0; i < g.count; i++)
        remove_permission(s, g.items[i]);
    mem_free(g.items);
    topo_remove_rules_of(s, SLICE_NONE, name);
    topo_remove_parameters_of(s, SLICE_NONE, name);
    topo_add_change(s, TOPO_VHOST_DELETED, name)->id = o->id;
    s->v.traced_vhosts -= o->traced;
    topo_map_remove(s, &s->v.vhosts, o->name);
    topo_retire_object(s, (void *)o);
    return 0;
}

int topo_apply_vhost_trace(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r);
    bool on = reader_u8(r) != 0;
    const struct topo_vhost *old;
    struct topo_vhost o;

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    old = topo_vhost_find(&s->v, name);
    if (old == NULL)
        return ERR_NOT_FOUND;
    o = *old;
    o.traced = on;
    topo_insert_vhost(s, &o);
    return 0;
}

/* ---- users ---- */

static int put_user(struct topo_state *s, struct reader *r, enum topo_command kind)
{
    struct topo_user o = {.name = reader_lslice(r)};
    bool foreign = kind == TOPO_CMD_USER_PUT_FOREIGN;
    const uint8_t *salt = reader_take(r, sizeof(o.salt));
    const uint8_t *hash = foreign ? NULL : reader_take(r, sizeof(o.hash));
    const struct topo_user *old;
    struct buf rules = {0};
    bool same;

    if (foreign)
        o.foreign_hash = reader_lslice(r);
    o.tags = reader_lslice(r);
    if (r->bad || (foreign && !topo_is_foreign_hash(o.foreign_hash)))
        return ERR_CORRUPT;
    if (o.name.len == 0 || o.name.len > NAME_MAX_BYTES)
        return ERR_INVALID;
    memcpy(o.salt, salt, sizeof(o.salt));
    if (!foreign)
        memcpy(o.hash, hash, sizeof(o.hash));
    old = topo_user_find(&s->v, o.name);
    o.confined = old == NULL ? kind != TOPO_CMD_USER_PUT : old->confined;
    same = old != NULL && memcmp(old->salt, o.salt, sizeof(o.salt)) == 0 &&
           memcmp(old->hash, o.hash, sizeof(o.hash)) == 0 && slice_eq(old->foreign_hash, o.foreign_hash);
    if (same)
        buf_put_slice(&rules, old->rules);
    else if (old != NULL)
        topo_rules_without_passwords(&rules, old->rules);
    o.rules = buf_slice(&rules);
    topo_put_user(s, &o, same ? old->verifiers : SLICE_NONE, true);
    topo_follow_tags(s, o.name, old == NULL ? SLICE_NONE : old->tags);
    buf_fini(&rules);
    return 0;
}

int topo_apply_user_put(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    (void)ret;
    return put_user(s, r, TOPO_CMD_USER_PUT);
}

int topo_apply_user_put_confined(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    (void)ret;
    return put_user(s, r, TOPO_CMD_USER_PUT_CONFINED);
}

int topo_apply_user_put_foreign(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    (void)ret;
    return put_user(s, r, TOPO_CMD_USER_PUT_FOREIGN);
}

int topo_apply_user_rules(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_user o = {.name = reader_lslice(r)};
    bool keep_password = reader_u8(r) != 0;
    struct slice was = reader_lslice(r);
    const struct topo_user *old;

    (void)ret;
    o.rules = reader_lslice(r);
    if (r->bad)
        return ERR_CORRUPT;
    if (o.name.len == 0 || o.name.len > NAME_MAX_BYTES || o.rules.len == 0)
        return ERR_INVALID;
    old = topo_user_find(&s->v, o.name);
    /* A no-op is not a mismatch: Redis Cluster clients may send the same change to every node. */
    if (!slice_eq(was, old == NULL ? SLICE_NONE : old->rules) &&
        (old == NULL || !slice_eq(o.rules, old->rules)))
        return ERR_MISMATCH;
    if (old != NULL)
        o.tags = old->tags;
    o.confined = old != NULL && old->confined;
    if (old != NULL && keep_password) {
        memcpy(o.salt, old->salt, sizeof(o.salt));
        memcpy(o.hash, old->hash, sizeof(o.hash));
        o.foreign_hash = old->foreign_hash;
    }
    topo_put_user(s, &o, old == NULL ? SLICE_NONE : old->verifiers, keep_password);
    return 0;
}

int topo_apply_user_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r);
    const struct topo_user *o;
    struct gather g = {.vhost = name};

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    o = topo_user_find(&s->v, name);
    if (o == NULL)
        return ERR_NOT_FOUND;
    topo_each_permission(&s->v, gather_permission_of_user, &g);
    for (size_t i = 0; i < g.count; i++)
        topo_unlink_permission(s, g.items[i]);
    mem_free(g.items);
    topo_remove_rules_of(s, name, SLICE_NONE);
    topo_remove_parameters_of(s, name, SLICE_NONE);
    topo_add_change(s, TOPO_USER_CHANGED, name)->id = TOPO_USER_IS_GONE;
    topo_note_password_change(s, o, NULL);
    topo_map_remove(s, &s->v.users, o->name);
    topo_retire_object(s, (void *)o);
    return 0;
}

int topo_apply_permission_put(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_permission o = {.user = reader_lslice(r)};

    (void)ret;
    o.vhost = reader_lslice(r);
    o.configure = reader_lslice(r);
    o.write = reader_lslice(r);
    o.read = reader_lslice(r);
    if (r->bad)
        return ERR_CORRUPT;
    if (topo_user_find(&s->v, o.user) == NULL || topo_vhost_find(&s->v, o.vhost) == NULL)
        return ERR_NOT_FOUND;
    topo_insert_permission(s, &o);
    topo_add_change(s, TOPO_USER_CHANGED, o.user);
    return 0;
}

int topo_apply_permission_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice user = reader_lslice(r), vhost = reader_lslice(r);
    const struct topo_permission *o;

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    o = topo_permission_find(&s->v, user, vhost);
    if (o == NULL)
        return ERR_NOT_FOUND;
    topo_add_change(s, TOPO_USER_CHANGED, user);
    remove_permission(s, o);
    return 0;
}

/* ---- exchanges and queues ---- */

/* FNV-1a-32(vhost + "/" + name) */
static uint32_t hash_of_queue(const struct topo_queue *q)
{
    uint32_t h = fnv1a32(q->vhost.data, q->vhost.len);

    h = fnv1a32_more(h, "/", 1);
    return fnv1a32_more(h, q->name.data, q->name.len);
}

/* Delayed messages are always on disk: in memory, one long delay would pin all later messages. */
static void add_hidden_queue(struct topo_state *s, const struct topo_exchange *x)
{
    char text[TOPO_HISTORY_NAME_MAX];
    struct topo_queue q = {.id = s->v.next_id++,
                           .vhost_id = x->vhost_id,
                           .vhost = SLICE_LIT(""),
                           .name =
                               (x->type == TOPO_DELAYED ? topo_delays_name : topo_history_name)(text, x->id),
                           .durable = x->durable || x->type == TOPO_DELAYED,
                           .args = x->args};

    q.partition = hash_of_queue(&q) % s->v.formed_partitions;
    topo_insert_queue(s, &q);
}

int topo_apply_exchange_declare(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_exchange o = {.vhost = reader_lslice(r)};
    const struct topo_vhost *vhost;
    const struct topo_exchange *old;
    uint8_t type, flags;

    o.name = reader_lslice(r);
    type = reader_u8(r);
    flags = reader_u8(r);
    o.args = reader_lslice(r);
    if (r->bad || topo_exchange_type_since(type) == 0)
        return ERR_CORRUPT;
    if (topo_exchange_type_since(type) > s->v.level)
        return ERR_UNSUPPORTED;
    o.type = (enum topo_exchange_type)type;
    o.durable = flags & 1;
    o.auto_delete = flags >> 1 & 1;
    o.internal = flags >> 2 & 1;
    if (o.name.len > NAME_MAX_BYTES)
        return ERR_INVALID;
    vhost = topo_vhost_find(&s->v, o.vhost);
    if (vhost == NULL)
        return ERR_NOT_FOUND;
    old = topo_exchange_find(&s->v, o.vhost, o.name);
    if (old != NULL) {
        ret->id = old->id;
        return old->type == o.type && old->durable == o.durable && old->auto_delete == o.auto_delete &&
                       old->internal == o.internal && slice_eq(old->args, o.args)
                   ? 0
                   : ERR_MISMATCH;
    }
    ret->id = o.id = s->v.next_id++;
    o.vhost_id = vhost->id;
    topo_insert_exchange(s, &o);
    if (o.type == TOPO_RECENT_HISTORY || o.type == TOPO_DELAYED)
        add_hidden_queue(s, &o);
    return 0;
}

int topo_apply_exchange_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice vhost = reader_lslice(r), name = reader_lslice(r);
    bool if_unused = reader_u8(r);
    const struct topo_exchange *o;

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    o = topo_exchange_find(&s->v, vhost, name);
    if (o == NULL)
        return ERR_NOT_FOUND;
    if (if_unused && topo_exchange_has_bindings(s, o->id))
        return ERR_IN_USE;
    remove_exchange(s, o);
    return 0;
}

int topo_apply_queue_declare(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_queue o = {.vhost = reader_lslice(r)};
    const struct topo_vhost *vhost;
    const struct topo_queue *old;
    struct topo_locator_request locator;
    uint8_t flags;

    o.name = reader_lslice(r);
    flags = reader_u8(r);
    o.durable = flags & 1;
    o.exclusive = flags >> 1 & 1;
    o.auto_delete = flags >> 2 & 1;
    o.replicated_transient = flags >> 3 & 1;
    o.owner_node = reader_be32(r);
    o.owner_node_epoch = reader_be64(r);
    o.args = reader_lslice(r);
    locator = topo_read_locator(&s->v, r);
    if (r->bad)
        return ERR_CORRUPT;
    if (o.name.len == 0 || o.name.len > NAME_MAX_BYTES)
        return ERR_INVALID;
    vhost = topo_vhost_find(&s->v, o.vhost);
    if (vhost == NULL)
        return ERR_NOT_FOUND;
    old = topo_queue_find(&s->v, o.vhost, o.name);
    if (old != NULL) {
        ret->id = old->id;
        if (old->exclusive &&
            (old->owner_node != o.owner_node || old->owner_node_epoch != o.owner_node_epoch))
            return ERR_LOCKED;
        return old->durable == o.durable && old->exclusive == o.exclusive &&
                       old->auto_delete == o.auto_delete && slice_eq(old->args, o.args)
                   ? 0
                   : ERR_MISMATCH;
    }
    if (topo_vhost_is_full(&s->v, vhost))
        return ERR_LIMIT;
    ret->id = o.id = s->v.next_id++;
    o.vhost_id = vhost->id;
    o.of_level_3 = s->v.level >= 3;
    o.partition = topo_place_queue(s, hash_of_queue(&o), locator);
    topo_insert_queue(s, &o);
    return 0;
}

int topo_apply_queue_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    uint64_t id = reader_be64(r);
    const struct topo_queue *q;

    (void)ret;
    if (r->bad)
        return ERR_CORRUPT;
    q = topo_queue_by_id(&s->v, id);
    if (q == NULL)
        return ERR_NOT_FOUND;
    remove_queue(s, q);
    return 0;
}

int topo_apply_queues_delete(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct reader ids = reader_of(reader_lslice(r));

    (void)ret;
    if (r->bad || reader_left(&ids) % sizeof(uint64_t) != 0)
        return ERR_CORRUPT;
    pmap_batch_begin(&s->retired.nodes);
    while (reader_left(&ids) > 0) {
        const struct topo_queue *q = topo_queue_by_id(&s->v, reader_be64(&ids));

        if (q != NULL)
            remove_queue(s, q);
    }
    pmap_batch_end(&s->retired.nodes);
    return 0;
}

/* ---- bindings ---- */

static int read_binding(struct reader *r, struct topo_binding *ret)
{
    ret->source_id = reader_be64(r);
    ret->kind = (enum topo_binding_kind)reader_u8(r);
    ret->destination_id = reader_be64(r);
    ret->routing_key = reader_lslice(r);
    ret->args = reader_lslice(r);
    return r->bad || ret->kind > TOPO_TO_EXCHANGE ? ERR_CORRUPT : 0;
}

static const struct topo_binding *find_binding(const struct topology *v, const struct topo_binding *x)
{
    struct buf b = {0};
    const struct topo_binding *found;

    topo_key_binding(&b, x);
    found = pmap_get(&v->bindings, buf_slice(&b));
    buf_fini(&b);
    return found != NULL && !topo_binding_is_orphaned(v, found) ? found : NULL;
}

int topo_apply_bind(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    const struct topo_exchange *source;
    struct topo_binding o;
    int err = read_binding(r, &o);

    if (err < 0)
        return err;
    if (o.routing_key.len > NAME_MAX_BYTES)
        return ERR_INVALID;
    source = topo_exchange_by_id(&s->v, o.source_id);
    if (source == NULL || (o.kind == TOPO_TO_QUEUE ? topo_queue_by_id(&s->v, o.destination_id) == NULL
                                                   : topo_exchange_by_id(&s->v, o.destination_id) == NULL))
        return ERR_NOT_FOUND;
    if (find_binding(&s->v, &o) != NULL)
        return 0;
    topo_insert_binding(s, &o);
    ret->id = o.destination_id;
    if (source->auto_delete && !source->had_binding) {
        struct topo_exchange had = *source;

        had.had_binding = true;
        topo_insert_exchange(s, &had);
    }
    return 0;
}

int topo_apply_unbind(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_binding x;
    const struct topo_binding *found;
    struct gather unused = {0};
    int err = read_binding(r, &x);

    (void)ret;
    if (err < 0)
        return err;
    found = find_binding(&s->v, &x);
    if (found == NULL)
        return 0;
    uncount_binding(s, found, &unused);
    topo_unlink_binding(s, found);
    remove_exchanges(s, &unused);
    return 0;
}

/* ---- objects that depend on a node (state_node.c) ---- */

void topo_remove_queues(struct topo_state *s, bool (*gone)(const struct topo_queue *q, const void *arg),
                        const void *arg)
{
    struct gather g = {0};

    topo_each_queue(&s->v, SLICE_NONE, gather_queue, &g); /* hidden ones are removed with their exchanges */
    pmap_batch_begin(&s->retired.nodes);
    for (size_t i = 0; i < g.count; i++)
        if (gone(g.items[i], arg))
            remove_queue(s, g.items[i]);
    pmap_batch_end(&s->retired.nodes);
    mem_free(g.items);
}

void topo_remove_transient_exchanges(struct topo_state *s)
{
    struct gather g = {0};

    topo_each_exchange(&s->v, SLICE_NONE, gather_exchange, &g);
    for (size_t i = 0; i < g.count; i++) {
        const struct topo_exchange *x = g.items[i];
        uint8_t key[8];

        if (pmap_get(&s->v.exchanges_by_id, topo_key_id(key, x->id)) == x && !x->durable)
            remove_exchange(s, x);
    }
    mem_free(g.items);
}
