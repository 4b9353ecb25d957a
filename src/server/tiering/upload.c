/* Uploads the next object of each topic partition in turn, and drops the local records. */
#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "log/topic_compaction.h"
#include "server/tiering/private.h"

enum { READ_BYTES = 256 << 10, NICE = 10, REFUSED_US = 10000000 };

/* ---- building an object ---- */

struct builder {
    struct stream *stream;
    struct log_cursor cursor;
    int64_t end;
    struct tier_object *object;
    struct tier_block blocks[BLOCKS_MAX];
    struct buf *out;
};

static int add_batches(struct builder *b, struct tier_block *block)
{
    while (b->object->next < b->end && b->out->len - block->pos < BLOCK_BYTES) {
        struct batch_header h;
        struct slice batch;
        int got = log_cursor_next(&b->cursor, &h, &batch);

        if (got != 1)
            return got == 0 ? ERR_OFFSET_RANGE : got;
        buf_put_slice(b->out, batch);
        b->object->next = h.base_offset + h.last_offset_delta + 1;
        /* Records without a timestamp age from their upload. */
        block->max_timestamp =
            MAX_OF(block->max_timestamp,
                   h.max_timestamp < 0 && h.record_count != 0 ? clock_wall_ms() : h.max_timestamp);
    }
    return 0;
}

static int add_block(struct builder *b)
{
    struct tier_block *block = &b->blocks[b->object->blocks++];
    int64_t from = MAX_OF(b->object->next, log_cleaned(stream_log(b->stream)));
    int err;

    *block = (struct tier_block){.pos = (uint32_t)b->out->len, .max_timestamp = -1};
    err = add_batches(b, block);
    if (err != 0)
        return err;
    block->next = b->object->next;
    block->batch_bytes = (uint32_t)b->out->len - block->pos;
    if (from < block->next)
        stream_each_aborted(b->stream, from, block->next, block_put_aborted, b->out);
    block->bytes = (uint32_t)b->out->len - block->pos;
    block->crc = crc32c(0, b->out->data + block->pos, block->bytes);
    b->object->max_timestamp = MAX_OF(b->object->max_timestamp, block->max_timestamp);
    return 0;
}

static int build_object(const struct tiered *p, int64_t end, struct buf *out, struct tier_object *ret)
{
    struct builder b = {.stream = p->stream, .end = end, .object = ret, .out = out};
    int err = 0;

    *ret = (struct tier_object){.sequence = p->state.sequence,
                                .id = tier_random_id(),
                                .previous = p->state.last_object,
                                .base = p->state.end,
                                .next = p->state.end,
                                .max_timestamp = -1,
                                .owner = p->state.writer};
    buf_clear(out);
    log_cursor_init(&b.cursor, stream_log(p->stream), ret->base, READ_BYTES);
    while (err == 0 && ret->next < end && out->len < OBJECT_BYTES)
        err = add_block(&b);
    log_cursor_fini(&b.cursor);
    object_put_index(out, ret, b.blocks);
    ret->end = ret->next;
    ret->uploaded_ms = clock_wall_ms();
    ret->bytes = (uint32_t)out->len;
    ret->crc = crc32c(0, out->data, out->len);
    if (log_start(stream_log(p->stream)) > ret->base) /* its aborted transactions may have been forgotten */
        return ERR_OFFSET_RANGE;
    return err == 0 && out->len > OBJECT_BYTES_MAX ? ERR_TOO_LARGE : err;
}

/* ---- uploading ---- */

/* The state names a directory before it has objects, so that the cluster's claim covers them. */
static int prepare_state(struct tiered *p, void *why)
{
    struct tier_state *s = &p->state;
    int64_t local_start = log_start(stream_log(p->stream));
    int changed;

    if (!p->uploads || tiered_has_gap(p))
        return ERR_CANCELLED;
    if (s->generation == 0) {
        *s = (struct tier_state){
            .generation = tier_random_id(), .lineage = tier_random_id(), .owner_count = 1};
        memcpy(s->owners[0], p->cluster_id, sizeof(p->cluster_id));
        tier_state_trim(s, local_start);
        return 1;
    }
    changed = tiered_take_over(p, why);
    if (changed < 0 || s->end >= local_start)
        return changed;
    tier_state_trim(s, local_start);
    return 1;
}

/* For an upload that no state can ever refer to. */
static void delete_upload(const struct tiered *p, const struct tier_object *o)
{
    struct tier_place place = tiered_place(p);
    struct buf key = {0}, ignored = {0};

    if (s3_delete(p->tiering->s3, object_manifest_key(p->state.generation, o->id, &key), &ignored) == 0)
        (void)s3_delete(p->tiering->s3, object_key(&place, o->owner, o, &key), &ignored);
    buf_fini(&key);
    buf_fini(&ignored);
}

static void copy_catalog(struct tier_objects *out, void *tiered)
{
    const struct tiered *p = tiered;
    struct tiering *t = p->tiering;
    const struct catalog *c;

    mutex_lock(&t->lock);
    c = catalogs_find(t, p);
    for (size_t i = c != NULL ? c->first : 0; c != NULL && i < c->live.count; i++)
        tier_objects_add(out, &c->live.items[i]);
    mutex_unlock(&t->lock);
}

static int put_manifest(struct tiered *p, const struct tier_object *o, struct buf *why)
{
    struct buf producers = {0};
    int err;

    stream_put_producers(p->stream, o->next, &producers);
    err = object_manifest_write(p->tiering->s3, &p->state, o, copy_catalog, p, buf_slice(&producers), why);
    buf_fini(&producers);
    return err;
}

/* Reading the index back also shows that this node may read and decrypt the object. */
static int put_and_verify(struct uploader *u, struct tiered *p, const struct tier_object *o, struct buf *why)
{
    struct s3 *s3 = p->tiering->s3;
    struct slice body = buf_slice(&u->object);
    size_t len = object_index_bytes(o);
    struct buf key = {0}, index = {0};
    struct tier_place place = tiered_place(p);
    int err = s3_put(s3, object_key(&place, o->owner, o, &key), body, why);
    bool stored = err == 0;

    if (stored)
        err = s3_get(s3, s3_text(&key), body.len - len, len, &index, why);
    if (err == 0 && !slice_eq(buf_slice(&index), slice_of(body.data + body.len - len, len))) {
        buf_printf(why, "the object %s differs from what was uploaded", s3_text(&key));
        err = ERR_CORRUPT;
    }
    if (err == 0)
        err = put_manifest(p, o, why);
    if (stored && err != 0) /* each attempt would leave an object */
        delete_upload(p, o);
    if (stored && err != 0 && err != ERR_TIMEOUT) /* or a version of one */
        u->resume_us = clock_mono_us() + REFUSED_US;
    buf_fini(&key);
    buf_fini(&index);
    return err;
}

struct upload {
    uint64_t lineage;
    struct tier_object object;
};

static int add_object(struct tiered *p, void *upload)
{
    const struct upload *u = upload;
    struct tier_state *s = &p->state;

    if (s->generation == 0 || s->lineage != u->lineage || s->sequence != u->object.sequence)
        return ERR_CANCELLED;
    CHECK(s->end == u->object.base && s->last_object == u->object.previous);
    s->sequence++;
    s->last_object = u->object.id;
    s->end = u->object.next;
    s->max_timestamp = MAX_OF(s->max_timestamp, u->object.max_timestamp);
    s->bytes += u->object.bytes;
    /* A trim during the upload is known only from the log's start being above the former end. */
    if (log_start(stream_log(p->stream)) > u->object.base)
        tier_state_trim(s, log_start(stream_log(p->stream)));
    return 1;
}

static int upload_next(struct uploader *uploader, struct tiered *p, int64_t end, struct buf *why)
{
    struct tiering *t = p->tiering;
    struct upload u = {.lineage = p->state.lineage};
    size_t cap = uploader->object.cap;
    int err = build_object(p, stream_object_end(p->stream, p->state.end, end), &uploader->object, &u.object);
    struct tiered before;
    struct catalog *c;

    engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, (int64_t)(uploader->object.cap - cap));
    if (err != 0 && err != ERR_OFFSET_RANGE && !stream_is_deleted(p->stream))
        buf_printf(why, "cannot read partition %u of topic %s: %s", p->index, p->topic, err_text(err));
    if (err == 0)
        err = put_and_verify(uploader, p, &u.object, why);
    if (err != 0)
        return err;
    before = *p;
    err = tiered_update(p, add_object, &u);
    if (err == ERR_CANCELLED || err == ERR_NOT_LEADER) /* it was not proposed */
        delete_upload(&before, &u.object);
    if (err != 0)
        return err;
    t->uploaded_bytes += u.object.bytes;
    mutex_lock(&t->lock);
    c = catalogs_find(t, p);
    if (c != NULL && c->sequence == u.object.sequence)
        catalog_append(c, &u.object);
    mutex_unlock(&t->lock);
    uploader->has_more |= u.object.next < end;
    return 0;
}

static int load_catalog(const struct tiered *p, struct buf *why)
{
    return p->state.generation == 0 || catalogs_is_current(p) ? 0 : catalogs_load(p, why);
}

static int upload_if_due(struct uploader *u, struct tiered *p, struct buf *why)
{
    int64_t end = p->uploads ? stream_upload_end(p->stream, &p->local, clock_wall_ms()) : 0;
    int err;

    if (end <= MAX_OF(p->state.end, log_start(stream_log(p->stream))))
        return 0;
    err = tiered_update(p, prepare_state, why);
    if (err == 0)
        err = load_catalog(p, why);
    if (err == 0) /* with a wrong bucket or prefix, the other nodes would not find the upload */
        err = catalogs_check(p, p->state.start, ALL_MISSING, why);
    if (err == 0 && end > p->state.end && clock_mono_us() >= u->resume_us)
        err = upload_next(u, p, end, why);
    return err;
}

static void take_turn(struct tiered *p, void *uploader)
{
    struct buf why = {0};
    int err = tiered_lost_its_log(p) ? tiered_restart_log(p, &why) : 0;

    if (err == 0)
        err = load_catalog(p, &why);
    if (err == 0 && tiered_has_gap(p) && (err = tiered_close_gap(p, &why)) == 0)
        err = load_catalog(p, &why);
    if (err == 0) {
        struct tiered before = *p;

        err = upload_if_due(uploader, p, &why);
        tiering_report(p->tiering, TIER_UPLOAD, &why);
        if (err != 0) /* also then, because the bucket may be full */
            *p = before;
        if (err != ERR_TIMEOUT && p->state.generation != 0 && tiered_drop_local(p, &why) != 0)
            err = ERR_AGAIN;
    }
    if (err != 0)
        catalogs_doubt(p);
    tiering_report(p->tiering, TIER_UPLOAD, &why);
}

uint64_t tier_upload_round(void *uploader)
{
    struct uploader *u = uploader;

    (void)setpriority(PRIO_PROCESS, (id_t)gettid(), NICE);
    (void)sched_setscheduler(0, SCHED_BATCH, &(struct sched_param){0}); /* its wakeups preempt no worker */
    u->has_more = false;
    tiered_each(u->tiering, (unsigned)(u - u->tiering->uploaders), UPLOADERS, take_turn, u);
    if (u->has_more)
        return SERVICE_AGAIN;
    engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, -(int64_t)u->object.cap);
    buf_fini(&u->object);
    return SERVICE_IDLE;
}
