#include "base/check.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/acl/passwords.h"
#include "cluster/topology/acl/queue_sources.h"
#include "cluster/topology/acl/topics_exposing_keys.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/offsets_topic_name.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/settings.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/upgrade.h"
#include "log/effect.h"

/* ---- retiring and changes ----------------------------------------------------------------------------------------- */

void topo_retire_object(struct topo_state *s, void *object)
{
    struct topo_retired *r = &s->retired;

    if (object == NULL)
        return;
    if (r->count == r->cap) {
        r->cap = r->cap == 0 ? 32 : r->cap * 2;
        r->objects = mem_realloc(r->objects, r->cap * sizeof(r->objects[0]));
    }
    r->objects[r->count++] = object;
}

void topo_retired_free(struct topo_retired *r)
{
    pmap_retired_free(&r->nodes);
    for (size_t i = 0; i < r->count; i++)
        mem_free(r->objects[i]);
    mem_free(r->objects);
    for (size_t i = 0; i < r->parameters.len / sizeof(void *); i++)
        topo_parameter_free(((struct topo_parameter **)r->parameters.data)[i]);
    buf_fini(&r->parameters);
    *r = (struct topo_retired){0};
}

struct topology_change *topo_add_change(struct topo_state *s, enum topology_change_kind kind, struct slice name)
{
    struct topology_change *c;

    if (s->change_count == s->change_cap) {
        s->change_cap = s->change_cap == 0 ? 8 : s->change_cap * 2;
        s->changes = mem_realloc(s->changes, s->change_cap * sizeof(s->changes[0]));
    }
    c = &s->changes[s->change_count++];
    *c = (struct topology_change){.kind = kind};
    c->name = slice_of(mem_strdup_slice(name), name.len);
    return c;
}

void topo_state_clear_changes(struct topo_state *s)
{
    for (size_t i = 0; i < s->change_count; i++) {
        mem_free((void *)s->changes[i].name.data);
        mem_free(s->changes[i].queue);
        mem_free(s->changes[i].topic);
    }
    mem_free(s->changes);
    s->changes = NULL;
    s->change_count = s->change_cap = 0;
}

/* ---- the maps, object by object ------------------------------------------------------------------------------------- */

static void map_put(struct topo_state *s, struct pmap *m, struct slice key, void *object)
{
    pmap_put(m, key, object, &s->retired.nodes);
}

void topo_map_remove(struct topo_state *s, struct pmap *m, struct slice key)
{
    pmap_remove(m, key, &s->retired.nodes);
}

struct slice topo_key_id(uint8_t space[8], uint64_t id)
{
    be64_put(space, id);
    return slice_of(space, 8);
}

void topo_insert_vhost(struct topo_state *s, const struct topo_vhost *from)
{
    struct topo_vhost *o = topo_vhost_copy(from), *old = pmap_put(&s->v.vhosts, o->name, o, &s->retired.nodes);

    s->v.traced_vhosts += o->traced - (old != NULL && old->traced);
    topo_retire_object(s, old);
}

void topo_insert_user(struct topo_state *s, const struct topo_user *from)
{
    struct topo_user *o = topo_user_copy(from);

    s->v.had_confined |= o->confined || o->rules.len != 0 || user_tags_only_monitor(o->tags);
    topo_note_password_change(s, topo_user_find(&s->v, o->name), o);
    topo_retire_object(s, pmap_put(&s->v.users, o->name, o, &s->retired.nodes));
}

void topo_insert_permission(struct topo_state *s, const struct topo_permission *from)
{
    struct topo_permission *o = topo_permission_copy(from);
    struct buf b = {0};

    s->v.had_confined |= permission_is_restricted(o) || !slice_eq(o->vhost, SLICE_LIT("/"));
    topo_key_permission(&b, o->user, o->vhost);
    topo_retire_object(s, pmap_put(&s->v.permissions, buf_slice(&b), o, &s->retired.nodes));
    buf_fini(&b);
}

void topo_insert_exchange(struct topo_state *s, const struct topo_exchange *from)
{
    struct topo_exchange *o = topo_exchange_copy(from);
    struct buf b = {0};
    uint8_t id[8];

    topo_key_scoped(&b, o->vhost, o->name);
    topo_retire_object(s, pmap_put(&s->v.exchanges, buf_slice(&b), o, &s->retired.nodes));
    map_put(s, &s->v.exchanges_by_id, topo_key_id(id, o->id), o);
    buf_fini(&b);
}

void topo_insert_queue(struct topo_state *s, const struct topo_queue *from)
{
    struct topo_queue *o = topo_queue_copy(from);
    struct topo_vhost *vhost = pmap_get(&s->v.vhosts, o->vhost);
    struct buf b = {0};
    uint8_t id[8];

    if (vhost != NULL)
        vhost->queue_count++;
    topo_count_queue(s, o, 1);
    topo_key_scoped(&b, o->vhost, o->name);
    s->v.had_streams |= o->stream;
    map_put(s, &s->v.queues, buf_slice(&b), o);
    map_put(s, &s->v.queues_by_id, topo_key_id(id, o->id), o);
    buf_fini(&b);
}

void topo_insert_binding(struct topo_state *s, const struct topo_binding *from)
{
    const struct topo_exchange *source = topo_exchange_by_id(&s->v, from->source_id);
    struct topo_binding *o = topo_binding_copy(from);
    struct buf b = {0};

    if (source != NULL && source->type == TOPO_HEADERS)
        topo_index_terms(s, o, true);
    topo_count_binding(s, o, 1);
    topo_key_binding(&b, o);
    map_put(s, &s->v.bindings, buf_slice(&b), o);
    buf_clear(&b);
    topo_key_binding_to(&b, o);
    map_put(s, &s->v.bindings_by_destination, buf_slice(&b), o);
    buf_fini(&b);
}

void topo_insert_topic(struct topo_state *s, const struct topo_topic *from)
{
    struct topo_topic *o = topo_topic_copy(from);
    uint8_t id[8];

    o->hash_modulus = s->v.formed_partitions;
    topo_retire_object(s, pmap_put(&s->v.topics, o->name, o, &s->retired.nodes));
    map_put(s, &s->v.topics_by_id, slice_of(o->uuid, 16), o);
    map_put(s, &s->v.topics_by_number, topo_key_id(id, o->id), o);
    s->v.topic_changes++;
    topo_note_redis_stream(o);
}

void topo_insert_node(struct topo_state *s, const struct topo_node *from)
{
    struct topo_node *o = topo_node_copy(from);
    uint8_t key[4];

    be32_put(key, o->id);
    if (o->id >= s->v.next_node_id)
        s->v.next_node_id = o->id + 1; /* ids are never reused */
    topo_retire_object(s, pmap_put(&s->v.nodes, slice_of(key, 4), o, &s->retired.nodes));
}

void topo_insert_config(struct topo_state *s, const struct topo_config_item *from)
{
    struct topo_config_item *o = topo_config_item_copy(from);
    static _Atomic bool reported;

    if (!reported && !topo_setting_has_row(o->name)) {
        reported = true;
        diag_error("a topology setting has no row in settings.def", "name=\"%.*s\"", (int)o->name.len,
                   (const char *)o->name.data);
    }
    topo_retire_object(s, pmap_put(&s->v.configs, o->name, o, &s->retired.nodes));
    if (slice_eq(o->name, SLICE_LIT(LINK_SETTING)))
        topo_note_link_setting(&s->v);
}

/* ---- applying ---------------------------------------------------------------------------------------------------------- */

int topo_apply_form(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    const uint8_t *cluster_id = reader_take(r, 16);
    uint32_t partitions = reader_be32(r), level = reader_be32(r);
    struct topo_user guest = {.name = SLICE_LIT("guest"), .tags = SLICE_LIT("administrator")};
    const struct slice all = SLICE_LIT(".*");
    const uint8_t *salt = reader_take(r, sizeof(guest.salt));
    uint64_t id;

    (void)ret;
    if (r->bad || partitions == 0 || partitions > 16384)
        return ERR_CORRUPT;
    if (level > EFFECT_LEVEL_MAX)
        return ERR_LEVEL;
    if (s->v.total_partitions != 0)
        return ERR_EXISTS;
    memcpy(s->v.cluster_id, cluster_id, 16);
    s->v.total_partitions = s->v.formed_partitions = partitions;
    s->v.level = level;
    s->v.defaults_level = level >= TOPO_FORMED_LEVEL_SINCE ? level : 0;
    s->v.next_id = 1;
    s->v.next_node_id = 1;
    CHECK(topo_add_vhost(s, SLICE_LIT("/"), &id) == 0);
    memcpy(guest.salt, salt, sizeof(guest.salt));
    topo_password_hash(guest.salt, SLICE_LIT("guest"), guest.hash);
    topo_insert_user(s, &guest);
    topo_insert_permission(s, &(struct topo_permission){guest.name, SLICE_LIT("/"), all, all, all});
    return 0;
}

static int (*const apply[256])(struct topo_state *s, struct reader *r, struct topo_result *ret) = {
#define X(name, number, since, function) [number] = topo_apply_##function,
#include "cluster/topology/commands.def"
#undef X
};

int topo_apply_command(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    uint8_t cmd = reader_u8(r);

    if (r->bad)
        return ERR_CORRUPT;
    if (topo_command_since(cmd) > s->v.level && cmd != TOPO_CMD_FORM)
        return ERR_UNSUPPORTED;
    if (topo_is_standby(&s->v) && apply[cmd] != NULL && !topo_standby_accepts(&s->v, (enum topo_command)cmd, *r))
        return ERR_STANDBY;
    return apply[cmd] == NULL ? ERR_LEVEL : apply[cmd](s, r, ret);
}

static bool may_have_removed_path(const struct topology *before, const struct topology *after)
{
    return after->bindings.count < before->bindings.count || after->exchanges.count < before->exchanges.count ||
           after->queues.count < before->queues.count || after->parameters.root != before->parameters.root;
}

int topo_state_apply(struct topo_state *s, struct slice command, struct topo_result *ret)
{
    struct reader r = reader_of(command);
    const struct topology before = s->v; /* retired objects stay readable */
    bool bridge_changed = false;
    size_t first_change = s->change_count;

    *ret = (struct topo_result){0};
    ret->err = topo_apply_command(s, &r, ret);
    topo_keep_relay_closed(s, &before);
    topo_defaults_follow(s, first_change);
    topo_migrate_defaults(s);
    s->v.index++;
    if (before.users.root != s->v.users.root || before.permissions.root != s->v.permissions.root ||
        before.rules.root != s->v.rules.root)
        s->v.rights_index = s->v.index;
    /* Access to the offsets topic depends on the topics of stream queues. */
    if (before.topics.root != s->v.topics.root && s->v.had_streams && topo_topic_find(&s->v, OFFSETS_TOPIC) != NULL)
        s->v.rights_index = s->v.index;
    for (size_t i = first_change; i < s->change_count; i++)
        bridge_changed |= s->changes[i].kind == TOPO_CONFIG_CHANGED && key_bridge_is_setting(s->changes[i].name);
    if (bridge_changed)
        s->v.rights_index = s->v.index;
    if (bridge_changed || may_have_removed_path(&before, &s->v))
        topo_note_former_sources(s, &before);
    return ret->err == ERR_CORRUPT || ret->err == ERR_LEVEL ? ret->err : 0;
}

/* What can be read does not depend on the state, so an empty one tells. */
int topo_command_check(struct slice command)
{
    struct topo_state empty = {.v.level = EFFECT_LEVEL_MAX};
    struct topo_result answer;
    int err = topo_state_apply(&empty, command, &answer);

    topo_state_free(&empty);
    return err == ERR_CORRUPT ? ERR_MALFORMED : err;
}

bool topo_command_is_above(struct slice command, uint32_t level)
{
    struct topo_state empty = {.v.level = level};
    struct topo_result answer;

    (void)topo_state_apply(&empty, command, &answer);
    topo_state_free(&empty);
    return answer.err == ERR_UNSUPPORTED;
}

static bool free_object(struct slice key, void *value, void *arg)
{
    (void)key;
    (void)arg;
    mem_free(value);
    return true;
}

static bool free_parameter(struct slice key, void *value, void *arg)
{
    (void)key;
    (void)arg;
    topo_parameter_free(value);
    return true;
}

void topo_state_free(struct topo_state *s)
{
    struct topology *v = &s->v;
    struct pmap *owners[] = {&v->nodes,  &v->vhosts,   &v->users,  &v->permissions, &v->exchanges,
                             &v->queues, &v->bindings, &v->topics, &v->configs,     &v->rules, &s->binding_counts};
    struct pmap *indexes[] = {&v->exchanges_by_id, &v->queues_by_id, &v->bindings_by_destination, &v->bindings_by_terms, &v->deleted_endpoints, &v->topics_by_id, &v->topics_by_number, &v->rules_by_user};

    for (size_t i = 0; i < ARRAY_LEN(owners); i++) {
        pmap_each_prefix(owners[i], SLICE_NONE, free_object, NULL);
        pmap_free(owners[i]);
    }
    for (size_t i = 0; i < ARRAY_LEN(indexes); i++)
        pmap_free(indexes[i]);
    pmap_each_prefix(&v->parameters, SLICE_NONE, free_parameter, NULL);
    pmap_free(&v->parameters);
    topo_partition_table_free(v->partitions);
    buf_fini(&s->usage);
    mem_free(v->slots);
    topo_retired_free(&s->retired);
    topo_state_clear_changes(s);
}
