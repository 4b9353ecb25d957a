#include "cluster/bucket/sweep.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/map.h"
#include "cluster/bucket/object_manifest.h"

/* What a claim needs of one generation. */
struct need {
    const struct claim *claim;
    int64_t from, to;
    uint64_t below_sequence;
};

/* A generation that a due tombstone names. */
struct target {
    struct map_slot slot;
    int64_t to, erased_to;       /* the highest of the due tombstones, and of the erasures */
    int64_t erased_s;            /* when the latest of those was written */
    bool is_reported;            /* one of those names the sweep's topic */
    const struct claim *highest; /* the tombstone with `to` */
    int64_t first_left;          /* the lowest end of the objects that remain; 0: there are none */
    struct buf needs;            /* struct need */
};

/* An entry of a due tombstone. */
struct permission {
    struct claim *tombstone;
    uint64_t generation;
    int64_t to;
};

struct sweep {
    struct s3 *s3;
    struct claims *claims;
    struct map targets;
    struct buf permissions; /* those of one tombstone are adjacent */
    uint32_t limit_ms;
    struct slice topic;
    uint64_t until_us; /* 0: nothing was deleted yet */
    struct sweep_result *result;
    struct buf *why, refusal; /* the last one */
    int err;
    /* the current directory */
    struct target *target;
    bool is_locked; /* the bucket has refused a deletion, so the later objects have a retention period too */
    struct buf directory;
    const char *cluster; /* its id, if it has never written a claim; otherwise NULL */
};

/* ---- reading the claims ---- */

static bool is_due(const struct claims *all, const struct claim *c)
{
    return claim_is_in_force(all, c) && (c->name.kind == CLAIM_ERASE || c->name.kind == CLAIM_TOMBSTONE) &&
           claim_due_s(c) <= all->now_s;
}

static bool has_needs(const struct claims *all, const struct claim *c)
{
    return claim_is_in_force(all, c) && !is_due(all, c) && c->name.kind != CLAIM_RELEASE &&
           c->name.kind != CLAIM_RETIRED;
}

static void add_permission(struct sweep *s, struct claim *c, const struct claim_entry *e)
{
    struct target *t = map_insert(&s->targets, e->state.generation, sizeof(*t));

    if (e->to > t->to) {
        t->to = e->to;
        t->highest = c;
    }
    if (c->name.kind == CLAIM_ERASE) {
        t->erased_to = MAX_OF(t->erased_to, e->to);
        t->erased_s = MAX_OF(t->erased_s, c->written_s);
        t->is_reported |= s->topic.data == NULL || slice_eq(s->topic, e->topic.name);
    }
    buf_put(&s->permissions, &(struct permission){c, e->state.generation, e->to}, sizeof(struct permission));
}

static void add_need(struct sweep *s, struct claim *c, const struct claim_entry *e)
{
    struct target *t = map_lookup(&s->targets, e->state.generation);
    struct need n = {c, e->from, e->to, c->name.kind == CLAIM_BACKUP ? e->state.sequence : UINT64_MAX};

    if (t != NULL)
        buf_put(&t->needs, &n, sizeof(n));
}

static int read_claims(struct sweep *s, bool (*selects)(const struct claims *all, const struct claim *c),
                       void (*add)(struct sweep *s, struct claim *c, const struct claim_entry *e))
{
    struct buf body = {0};
    int err = 0;

    for (size_t i = 0; i < s->claims->count && err == 0; i++) {
        struct claim *c = &s->claims->items[i];
        struct slice entries = SLICE_LIT("");
        struct claim_entry e;

        if (selects(s->claims, c))
            err = claim_read(s->s3, &c->name, &body, &entries, s->why);
        for (struct reader r = reader_of(entries); err == 0 && claim_next_entry(&r, &e);)
            add(s, c, &e);
    }
    buf_fini(&body);
    return err;
}

/* ---- deleting objects ---- */

static bool is_grace_period(const struct claim *c)
{
    return c->name.kind == CLAIM_TOMBSTONE || c->ends_s != INT64_MAX;
}

/* A deleted topic stays restorable until an erasure replaces its own tombstone. Another cluster or topic that shares
 * the generation must not end that. */
static bool is_overridden(const struct target *t, const struct need *n, const struct tier_object *o)
{
    const struct claim *c = n->claim;

    if (c->name.kind == CLAIM_TOMBSTONE && n->to == INT64_MAX)
        return false;
    return is_grace_period(c) && o->next <= t->erased_to &&
           (c->name.kind == CLAIM_TOMBSTONE ? c->written_s : c->named_s) <= t->erased_s;
}

static const struct claim *find_keeper(const struct target *t, const struct tier_object *o)
{
    const struct need *needs = (const void *)t->needs.data;

    for (size_t i = 0; i < t->needs.len / sizeof(*needs); i++) {
        const struct need *n = &needs[i];

        if (o->next > n->from && o->base < n->to && o->sequence < n->below_sequence &&
            !is_overridden(t, n, o))
            return n->claim;
    }
    return NULL;
}

static bool has_time(struct sweep *s)
{
    if (s->until_us == 0)
        s->until_us = clock_mono_us() + s->limit_ms * UINT64_C(1000);
    s->result->unfinished |= clock_mono_us() > s->until_us;
    return s->err == 0 && !s->result->unfinished;
}

/* The manifest goes first, because only the object leads to it. */
static bool delete_object(struct sweep *s, const struct tier_object *o, const char *name)
{
    struct buf key = {0};

    s->err = s3_delete(s->s3, object_manifest_key(map_key(&s->target->slot), o->id, &key), s->why);
    buf_clear(&key);
    buf_printf(&key, "%s%s", s3_text(&s->directory), name);
    if (s->err == 0)
        s->err = s3_delete(s->s3, s3_text(&key), s->why);
    buf_fini(&key);
    if (s->err == ERR_ACCESS) {
        buf_fini(&s->refusal);
        s->refusal = *s->why;
        *s->why = (struct buf){0};
        s->is_locked = true;
        s->err = 0;
        return false;
    }
    s->result->deleted += s->err == 0;
    s->result->deleted_bytes += s->err == 0 ? o->bytes : 0;
    return s->err == 0;
}

static void visit_object(const struct s3_entry *e, void *sweep)
{
    struct sweep *s = sweep;
    struct target *t = s->target;
    const struct claim *keeper;
    struct tier_object o;

    if (!object_parse_name(e->name, e->bytes, &o))
        return;
    keeper = find_keeper(t, &o);
    if (o.next <= t->to && keeper == NULL && s->cluster == NULL && has_time(s) && !s->is_locked &&
        delete_object(s, &o, e->name))
        return;
    t->first_left = t->first_left == 0 ? o.next : MIN_OF(t->first_left, o.next);
    if (!t->is_reported || o.next > t->erased_to || (keeper == NULL && s->cluster == NULL))
        return;
    s->result->kept++;
    if (keeper != NULL)
        (void)claim_short_name(&keeper->name, s->result->keeper);
    else
        snprintf(s->result->keeper, sizeof(s->result->keeper), "%.32s", s->cluster);
}

static void note_name(const struct s3_entry *e, void *names)
{
    buf_put(names, e->name, strlen(e->name) + 1);
}

/* A cluster of the previous release writes no claim, and needs all of its own objects. */
static bool writes_claims(const struct claims *all, const char *directory)
{
    struct buf own = {0};
    bool found = false;

    for (size_t i = 0; i < all->count && !found; i++) {
        const struct claim_name *n = &all->items[i].name;

        found =
            (n->kind == CLAIM_CLUSTER || n->kind == CLAIM_RETIRED) &&
            strcmp(tier_cluster_directory(n->cluster_id, &own) + strlen(TOPICS_DIRECTORY), directory) == 0;
    }
    buf_fini(&own);
    return found;
}

/* Calls `fn` for each name in a directory, after the listing, until there is an error or the time is up. */
static void each_name(struct sweep *s, const char *directory, void (*fn)(struct sweep *s, const char *name))
{
    struct buf names = {0};
    size_t len = s->directory.len;
    int err;

    buf_put_str(&s->directory, directory);
    err = s3_list(s->s3, s3_text(&s->directory), note_name, &names, s->why);
    s->err = s->err != 0 ? s->err : err;
    for (struct slice rest = buf_slice(&names); rest.len != 0 && s->err == 0 && !s->result->unfinished;)
        fn(s, (const char *)slice_cut(&rest, '\0').data);
    s->directory.len = len;
    buf_fini(&names);
}

static void visit_partition(struct sweep *s, const char *name)
{
    size_t len = s->directory.len;
    int err;

    s->target = map_lookup(&s->targets, tier_directory_generation(name));
    if (s->target == NULL)
        return;
    s->is_locked = false;
    buf_put_str(&s->directory, name);
    err = s3_list(s->s3, s3_text(&s->directory), visit_object, s, s->why);
    s->err = s->err != 0 ? s->err : err;
    s->directory.len = len;
}

static void visit_cluster(struct sweep *s, const char *name)
{
    s->cluster = writes_claims(s->claims, name) ? NULL : name;
    if (name[0] != '\0' && name[strlen(name) - 1] == '/')
        each_name(s, name, visit_partition);
}

/* ---- finishing ---- */

static void delete_manifest(struct sweep *s, const char *name)
{
    size_t len = s->directory.len;

    buf_put_str(&s->directory, name);
    if (has_time(s))
        s->err = s3_delete(s->s3, s3_text(&s->directory), s->why);
    s->directory.len = len;
}

/* Those of objects that went missing. */
static void delete_last_manifests(struct sweep *s)
{
    struct buf directory = {0};

    for (const struct target *t = NULL; s->err == 0 && (t = map_next(&s->targets, t)) != NULL;)
        if (t->to == INT64_MAX && t->first_left == 0 && t->needs.len == 0)
            each_name(s, object_manifest_key(map_key(&t->slot), 0, &directory), delete_manifest);
    buf_fini(&directory);
}

/* An entry is done if its objects are gone, or if another tombstone covers them. */
static bool is_done(const struct sweep *s, const struct permission *p)
{
    const struct target *t = map_lookup(&s->targets, p->generation);

    return t->first_left == 0 || t->first_left > p->to ||
           (t->highest != p->tombstone && p->tombstone->name.kind != CLAIM_ERASE);
}

/* An erasure must outlast the tombstone and the erasures that it has ended. */
static int remove_tombstone(struct sweep *s, struct claim *c)
{
    struct claim *replaced;
    int err;

    c->removed = true; /* in case the names form a cycle */
    replaced = claims_find(s->claims, c->name.previous);
    err = replaced != NULL ? remove_tombstone(s, replaced) : 0;
    c->removed = false;
    return err != 0 ? err : claim_remove(s->s3, c, s->why);
}

static void remove_tombstones(struct sweep *s)
{
    const struct permission *all = (const void *)s->permissions.data;
    size_t count = s->permissions.len / sizeof(*all);
    bool done = true;

    for (size_t i = 0; i < count && s->err == 0; i++) {
        done &= is_done(s, &all[i]);
        if (i + 1 < count && all[i + 1].tombstone == all[i].tombstone)
            continue;
        if (done)
            s->err = remove_tombstone(s, all[i].tombstone);
        done = true;
    }
}

static bool is_pending(const struct claims *all)
{
    for (size_t i = 0; i < all->count; i++)
        if (claim_is_in_force(all, &all->items[i]) &&
            (is_grace_period(&all->items[i]) || all->items[i].name.kind == CLAIM_ERASE))
            return true;
    return false;
}

int bucket_sweep(struct s3 *s3, struct claims *claims, uint32_t limit_ms, struct slice topic,
                 struct sweep_result *ret, struct buf *why)
{
    struct sweep s = {
        .s3 = s3, .claims = claims, .limit_ms = limit_ms, .topic = topic, .result = ret, .why = why};

    *ret = (struct sweep_result){0};
    s.err = read_claims(&s, is_due, add_permission);
    if (s.err == 0 && s.targets.count != 0)
        s.err = read_claims(&s, has_needs, add_need);
    if (s.err == 0 && s.targets.count != 0)
        each_name(&s, TOPICS_DIRECTORY, visit_cluster);
    if (!ret->unfinished)
        delete_last_manifests(&s);
    if (!ret->unfinished)
        remove_tombstones(&s);
    claims_remove_ended(s3, claims);
    ret->pending = is_pending(claims);
    for (struct target *t = NULL; (t = map_next(&s.targets, t)) != NULL;)
        buf_fini(&t->needs);
    map_fini(&s.targets);
    buf_fini(&s.permissions);
    buf_fini(&s.directory);
    if (s.err == 0 && s.refusal.len != 0) {
        buf_put_slice(why, buf_slice(&s.refusal));
        s.err = ERR_ACCESS;
    }
    buf_fini(&s.refusal);
    return s.err;
}
