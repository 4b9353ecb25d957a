/* The migration journal: a topic at the target that stores the entries of all offset maps. A record's key is:
 *
 *   lslice topic, uvarint partition, lslice source cluster id, topic ids at source and target
 *
 * A deleted and re-created topic therefore has no history. The source may also have a journal, from a reverse
 * migration: records that came from the target are not copied back. */
#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "ctl/migrate/kafka/kafka_migrate.h"

enum { ENTRIES_BYTES = 256 << 10 };

static void put_key(struct buf *out, const struct move *m, const struct lane *lane, bool reverse)
{
    const struct move_topic *t = lane->topic;

    buf_put_lslice(out, slice_str(t->from->name));
    buf_put_uvarint(out, (uint64_t)lane->to->index);
    buf_put_lslice(out, slice_str((reverse ? &m->target : &m->source)->cluster_id));
    buf_put(out, (reverse ? t->to : t->from)->id, SIDE_ID_BYTES);
    buf_put(out, (reverse ? t->from : t->to)->id, SIDE_ID_BYTES);
}

static struct side_part *journal_of(const struct side *s)
{
    const struct side_topic *t = side_topic(s, SLICE_LIT(MOVE_JOURNAL));

    return t != NULL && t->listed ? side_part(t, 0) : NULL;
}

/* ---- reading ---- */

struct replay {
    struct move *m;
    struct side *side;
    struct buf key;
};

static void replay_entry(void *arg, size_t which, const struct record *r)
{
    struct replay *p = arg;
    struct reader key = reader_of(r->key);
    const struct move_topic *t = move_topic_named(p->m, reader_lslice(&key));
    struct lane *lane = move_lane(t, (int64_t)reader_uvarint(&key));
    bool reverse = p->side == &p->m->source;

    (void)which;
    if (lane == NULL || !lane->fresh)
        return;
    buf_clear(&p->key);
    put_key(&p->key, p->m, lane, reverse);
    if (slice_eq(r->key, buf_slice(&p->key)) &&
        !offset_map_apply(reverse ? &lane->reverse : &lane->offset_map, r->value))
        (void)side_fail(p->side, "topic " MOVE_JOURNAL " is corrupt at offset %lld", (long long)r->offset);
}

static bool replay(struct move *m, struct side *s)
{
    struct cursor c = {.part = journal_of(s)}, *cursors = &c;
    struct replay p = {m, s, {0}};
    bool ok;

    if (c.part == NULL)
        return true;
    if (!side_offsets(s, &c.part, 1, SIDE_END))
        return false;
    c.end = c.part->offset;
    ok = cursors_read(s, &cursors, 1, CURSOR_FETCH_BYTES, replay_entry, &p);
    cursor_seek(&c, 0);
    buf_fini(&p.key);
    return ok;
}

bool move_read_journals(struct move *m)
{
    /* No broker assigns producer ids this high. All runs use the same id, so each fences the others
     * (kafka_copy.c). */
    const int64_t producers = INT64_C(0x676d) << 32;

    if (!replay(m, &m->target) || !replay(m, &m->source))
        return false;
    for (size_t i = 0; i < m->count; i++) {
        struct lane *lane = m->lanes[i];

        if (!lane->fresh)
            continue;
        /* After a reverse migration other producers have written, so a new id restarts the sequence. */
        lane->producer = producers + (lane->reverse.source & UINT32_MAX);
        lane->reversed = lane->reverse.begun;
        offset_map_add_reverse(&lane->offset_map, &lane->reverse);
        offset_map_fini(&lane->reverse);
    }
    return true;
}

/* ---- writing ---- */

void move_add_entry(struct move *m, struct lane *lane, struct offset_map_draft *draft)
{
    struct buf key = {0}, entry = {0};

    put_key(&key, m, lane, false);
    offset_map_draft_finish(draft, &lane->offset_map, lane->from.next, &entry);
    CHECK(offset_map_apply(&lane->offset_map, buf_slice(&entry)));
    if (batch_is_empty(&m->entries))
        batch_begin(&m->entries, clock_wall_ms());
    batch_add(&m->entries, m->entries.base_timestamp, buf_slice(&key), buf_slice(&entry));
    buf_fini(&key);
    buf_fini(&entry);
}

bool move_entries_are_full(const struct move *m)
{
    return !batch_is_empty(&m->entries) && m->entries.bytes.len >= ENTRIES_BYTES;
}

bool move_write_entries(struct move *m)
{
    struct side_part *journal = side_part(side_topic(&m->target, SLICE_LIT(MOVE_JOURNAL)), 0);
    uint64_t since_us = m->target.error_since_us; /* a data batch may still be failing */

    if (batch_is_empty(&m->entries))
        return true;
    journal->batch = batch_finish(&m->entries);
    journal->wanted = true;
    while (!side_produce(&m->target, &journal, 1))
        if (!side_retry(&m->target))
            return false;
    m->target.error_since_us = since_us;
    batch_begin(&m->entries, 0);
    return true;
}

bool move_write_positions(struct move *m, bool only_fresh)
{
    for (size_t i = 0; i < m->count; i++) {
        if (m->lanes[i]->fresh || !only_fresh)
            move_add_entry(m, m->lanes[i], &(struct offset_map_draft){0});
        if (move_entries_are_full(m) && !move_write_entries(m))
            return false;
    }
    return move_write_entries(m);
}
