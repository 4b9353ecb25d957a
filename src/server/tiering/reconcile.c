/* Compares the leader's state with the bucket before the state is extended or local records are dropped. */
#include <inttypes.h>

#include "base/clock.h"
#include "base/err.h"
#include "server/tiering/private.h"

enum { CHECKS_PER_TURN = 64 };

/* ---- a log that ends before the state ---- */

/* A restored topic is a new one for its producers, whose sequence numbers start again. */
bool tiered_lost_its_log(const struct tiered *p)
{
    return p->state.generation != 0 && p->state.name[0] == '\0' && p->state.writer == tiered_own_index(p) &&
           log_end(stream_log(p->stream)) < p->state.end;
}

int tiered_restart_log(struct tiered *p, struct buf *why)
{
    struct buf producers = {0};
    int err = object_manifest_producers(p->tiering->s3, &p->state, &producers, why);

    if (err == 0 || err == ERR_CORRUPT) {
        (void)stream_align_with_remote(p->stream);
        if (producers.len != 0)
            (void)stream_restore_producers(p->stream, buf_slice(&producers));
    }
    buf_fini(&producers);
    return err;
}

/* ---- a state that ends before the log starts ---- */

struct replacement {
    uint64_t lineage;
    struct tier_state state;
};

static int replace_state(struct tiered *p, void *replacement)
{
    const struct replacement *r = replacement;
    int64_t start = p->state.start;

    if (p->state.lineage != r->lineage || !tiered_has_gap(p))
        return ERR_CANCELLED;
    p->state = r->state;
    tier_state_trim(&p->state, start);
    return 1;
}

static bool has_object(const struct tier_objects *all, uint64_t id)
{
    for (size_t i = 0; i < all->count; i++)
        if (all->items[i].id == id)
            return true;
    return false;
}

/* Without later objects, the records were trimmed just before a crash. Another cluster's may yet arrive, however,
 * and without the state's own objects the bucket is the wrong one. */
static bool was_trimmed(const struct tiered *p, const struct tier_objects *listed)
{
    return p->state.start == p->state.end ||
           (tiered_own_index(p) == p->state.writer && has_object(listed, p->state.last_object));
}

int tiered_close_gap(struct tiered *p, struct buf *why)
{
    int64_t local_start = log_start(stream_log(p->stream));
    struct replacement r = {p->state.lineage, p->state};
    struct tier_place place = tiered_place(p);
    struct tier_objects listed = {0};
    int err = objects_list(p->tiering->s3, &place, &listed, why);

    if (err == 0 && !catalog_extend_state(&r.state, &listed, local_start)) {
        tier_state_trim(&r.state, local_start);
        err = was_trimmed(p, &listed) ? 0 : catalog_check(&(struct catalog){0}, &place, 0, local_start, why);
    }
    tier_objects_fini(&listed);
    return err != 0 ? err : tiered_update(p, replace_state, &r);
}

/* ---- missing objects whose records are still local ---- */

/* Ends the state before the first local record that has no object, so that the rest is uploaded again. Returns
 * whether there is such a record. */
static bool truncate_to_objects(struct tiered *p, const struct catalog *c, int64_t damaged)
{
    int64_t end = MAX_OF(log_start(stream_log(p->stream)), p->state.start);
    const struct tier_object *o;

    while (end < p->state.end && (o = catalog_seek(c, end)) != NULL && o->base <= end && o->end <= damaged)
        end = o->end;
    if (end >= p->state.end)
        return false;
    o = catalog_seek(c, end - 1);
    if (o != NULL && o->base < end)
        p->state.last_object = o->id;
    tier_state_set_end(&p->state, end);
    return true;
}

/* With its last remote record missing, a state can link to older objects only while it has one owner. */
static int check_last_remote_record(const struct tiered *p, const struct catalog *c, struct buf *why)
{
    int64_t end = MIN_OF(log_start(stream_log(p->stream)), p->state.end);
    struct tier_place place = tiered_place(p);

    return end > p->state.start ? catalog_check(c, &place, end - 1, end, why) : 0;
}

int tiered_take_over(struct tiered *p, void *why)
{
    struct tiering *t = p->tiering;
    struct tier_state *s = &p->state;
    const struct catalog *c;
    int err;

    if (s->generation == 0 || s->writer == tiered_own_index(p))
        return 0;
    if (tiered_own_index(p) < 0 && s->owner_count == TIER_OWNERS_MAX) {
        buf_printf(why, "topic %s has objects of %d clusters, which is the limit", p->topic, TIER_OWNERS_MAX);
        return ERR_LIMIT;
    }
    mutex_lock(&t->lock);
    c = catalogs_find(t, p);
    err = c == NULL || tiered_has_gap(p) ? ERR_AGAIN : check_last_remote_record(p, c, why);
    if (err == 0)
        (void)truncate_to_objects(p, c, INT64_MAX);
    mutex_unlock(&t->lock);
    if (err != 0)
        return err;
    if (tiered_own_index(p) < 0)
        memcpy(s->owners[s->owner_count++], p->cluster_id, sizeof(p->cluster_id));
    s->writer = (uint8_t)tiered_own_index(p);
    s->lineage = tier_random_id(); /* the other cluster may continue with objects of its own */
    return 1;
}

static int upload_again(struct tiered *p, void *damaged)
{
    struct tiering *t = p->tiering;
    const struct catalog *c;
    bool truncated;

    mutex_lock(&t->lock);
    c = catalogs_find(t, p);
    truncated = c != NULL && c->sequence == p->state.sequence && p->state.writer == tiered_own_index(p) &&
                truncate_to_objects(p, c, *(const int64_t *)damaged);
    mutex_unlock(&t->lock);
    return truncated;
}

/* ---- dropping local records ---- */

/* ERR_AGAIN: there is no current catalog. */
static int object_at(const struct tiered *p, int64_t offset, struct tier_object *ret)
{
    struct tiering *t = p->tiering;
    const struct tier_object *o;
    const struct catalog *c;
    int err = ERR_AGAIN;

    mutex_lock(&t->lock);
    c = catalogs_find(t, p);
    if (c != NULL && c->sequence >= p->state.sequence) {
        o = catalog_seek(c, offset);
        err = o != NULL && o->base <= offset ? 0 : ERR_NOT_FOUND;
        if (err == 0)
            *ret = *o;
    }
    mutex_unlock(&t->lock);
    return err;
}

/* The index is at the object's end, and has its id and size. */
static int check_object(const struct tiered *p, const struct tier_object *o, struct buf *why)
{
    struct tier_place place = tiered_place(p);
    struct tier_block blocks[BLOCKS_MAX];
    struct buf key = {0}, index = {0};
    size_t len = object_index_bytes(o);
    int err = s3_get(p->tiering->s3, object_key(&place, o->owner, o, &key), o->bytes - len, len, &index, why);

    if (err == 0 && !object_parse_index(buf_slice(&index), o, blocks)) {
        buf_printf(why, "the object %s is corrupt", s3_text(&key));
        err = ERR_CORRUPT;
    }
    buf_fini(&key);
    buf_fini(&index);
    return err;
}

int tiered_drop_local(struct tiered *p, struct buf *why)
{
    int64_t wanted =
        MIN_OF(stream_local_retention_start(p->stream, &p->local, clock_wall_ms()), p->state.end);
    int64_t checked = MAX_OF(log_start(stream_log(p->stream)), p->state.start);
    int err = 0;

    for (unsigned i = 0; i < CHECKS_PER_TURN && checked < wanted && err == 0; i++) {
        struct tier_object o;

        err = object_at(p, checked, &o);
        if (err == 0)
            err = check_object(p, &o, why);
        if (err == 0)
            checked = o.end;
    }
    stream_drop_uploaded(p->stream, MIN_OF(checked, wanted));
    if (err != ERR_NOT_FOUND && err != ERR_CORRUPT)
        return err;
    /* A node that finds none of the objects that it needs has the wrong bucket. */
    if (log_start(stream_log(p->stream)) > p->state.start &&
        catalogs_check(p, p->state.start, ALL_MISSING, why) != 0)
        return err;
    buf_printf(why,
               "%spartition %u of topic %s is uploaded again from offset %" PRId64
               ", because its object is lost",
               why->len != 0 ? "; " : "", p->index, p->topic, checked);
    return tiered_update(p, upload_again, &checked);
}
