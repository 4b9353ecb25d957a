/* Verifies a migration by rereading each topic from source and target. A record's hash covers its partition,
 * target offset, timestamp, key, value and headers. A side's checksum is the sum of the hashes.
 *
 * The two sides apply retention and compaction at different times. Records that have expired on one side are
 * therefore skipped on both. In a compacted topic only the last record of each key counts, unless it is a
 * tombstone. */
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "ctl/migrate/kafka/kafka_migrate.h"
#include "ctl/progress.h"

enum { TRIES = 3, KEYS_UNSORTED = 4096 };

uint64_t move_hash(uint64_t so_far, struct slice bytes)
{
    return siphash13(bytes.data == NULL ? (const uint8_t *)"" : bytes.data, bytes.len, so_far,
                     bytes.data == NULL);
}

uint64_t move_hash_number(uint64_t so_far, int64_t n)
{
    return siphash13("", 0, so_far, (uint64_t)n);
}

json_t *move_row(struct move *m, const char *kind, struct slice name, struct move_sum source,
                 struct move_sum target, bool same_offsets)
{
    bool equal = source.count == target.count && source.sum == target.sum;
    char *text = render_name(name);
    json_t *row = json_pack("{s:s, s:s, s:I, s:I, s:o, s:o, s:s, s:s}", "kind", kind, "name", text, "source",
                            (json_int_t)source.count, "target", (json_int_t)target.count, "source_checksum",
                            json_sprintf("%016llx", (unsigned long long)source.sum), "target_checksum",
                            json_sprintf("%016llx", (unsigned long long)target.sum), "offsets",
                            same_offsets ? "same" : "shifted", "state", equal ? "equal" : "DIFFERS");

    if (!equal)
        fprintf(stderr, "gomsgctl: %s %s differs\n", kind, text);
    m->differs |= !equal;
    mem_free(text);
    return row;
}

/* ---- the last record of each key ---- */

struct last {
    uint64_t key, hash; /* hash 0: a tombstone */
    int64_t offset;
};

struct lasts {
    struct buf all;
    size_t sorted_bytes;
};

static int by_key(const void *a, const void *b)
{
    const struct last *x = a, *y = b;

    if (x->key != y->key)
        return x->key < y->key ? -1 : 1;
    return x->offset > y->offset ? -1 : x->offset < y->offset;
}

/* Drops superseded records and sums the rest. */
static struct move_sum keep_latest(struct lasts *l)
{
    struct last *all = (struct last *)(void *)l->all.data;
    size_t count = l->all.len / sizeof(*all), kept = 0;
    struct move_sum sum = {0};

    if (count != 0)
        qsort(all, count, sizeof(*all), by_key);
    for (size_t i = 0; i < count; i++) {
        if (kept != 0 && all[kept - 1].key == all[i].key)
            continue;
        all[kept++] = all[i];
        sum.count += all[i].hash != 0;
        sum.sum += all[i].hash;
    }
    l->sorted_bytes = l->all.len = kept * sizeof(*all);
    return sum;
}

static void add_last(struct lasts *l, struct last last)
{
    buf_put(&l->all, &last, sizeof(last));
    if (l->all.len > 2 * l->sorted_bytes + KEYS_UNSORTED * sizeof(last))
        (void)keep_latest(l);
}

/* ---- one side of a topic ---- */

struct scan {
    struct move *m;
    const struct move_topic *topic;
    struct progress progress;
    uint64_t read; /* records, of all topics */
    bool of_source;
    int64_t expired_before_ms; /* the target may have deleted older records */
    uint64_t expired;          /* records expired at the target but not at the source */
    uint64_t keyless;          /* source records without a key, if compacted */
    /* Owned arrays with one element per partition. */
    struct cursor *cursors, **each;
    struct side_part **parts;
    int64_t *source_starts, *target_starts;
    struct lasts lasts;
    struct move_sum sum;
};

static void add_record(void *arg, size_t which, const struct record *r)
{
    struct scan *c = arg;
    int64_t offset =
        c->of_source ? offset_map_translate(&c->topic->lanes[which]->offset_map, r->offset) : r->offset;
    uint64_t key = move_hash(which, r->key),
             hash = move_hash_number(move_hash_number(key, offset), r->timestamp);

    transfer_throttle(&c->m->transfer, r->key.len + r->value.len + r->headers.len);
    progress_update(&c->progress, c->read++, 0);
    if (offset < c->target_starts[which] && r->timestamp < c->expired_before_ms) {
        c->expired++;
        return;
    }
    hash = move_hash(move_hash(hash, r->value), r->headers);
    if (!c->topic->compacted) {
        c->sum.count++;
        c->sum.sum += hash;
    } else if (r->key.data != NULL) {
        add_last(&c->lasts, (struct last){key, r->value.data == NULL ? 0 : hash | 1, offset});
    } else { /* compaction drops it */
        c->keyless += c->of_source;
    }
}

static bool query_offsets(struct scan *c, bool of_source, enum side_which which)
{
    for (int32_t i = 0; i < c->topic->count; i++)
        c->parts[i] = (of_source ? c->topic->from : c->topic->to)->parts[i];
    return side_offsets(of_source ? &c->m->source : &c->m->target, c->parts, (size_t)c->topic->count, which);
}

/* Refreshes the log start offsets. Sets *ret_moved if any changed. */
static bool query_starts(struct scan *c, bool of_source, bool *ret_moved)
{
    int64_t *starts = of_source ? c->source_starts : c->target_starts;

    if (!query_offsets(c, of_source, SIDE_START))
        return false;
    for (int32_t i = 0; i < c->topic->count; i++) {
        *ret_moved |= starts[i] != c->parts[i]->offset;
        starts[i] = c->parts[i]->offset;
    }
    return true;
}

static bool sum_up(struct scan *c, bool of_source, struct move_sum *ret)
{
    const struct move_topic *t = c->topic;
    bool ok = of_source || query_offsets(c, false, SIDE_END);

    for (int32_t i = 0; i < t->count; i++) {
        const struct lane *lane = t->lanes[i];
        int64_t start = offset_map_translate(&lane->offset_map, c->source_starts[i]);

        c->each[i] = &c->cursors[i];
        c->cursors[i] = of_source ? (struct cursor){.part = lane->from.part,
                                                    .next = c->source_starts[i],
                                                    .end = lane->from.next}
                                  : (struct cursor){.part = lane->to,
                                                    .next = MAX_OF(start, c->target_starts[i]),
                                                    .end = lane->to->offset};
    }
    c->of_source = of_source;
    c->sum = (struct move_sum){0};
    ok = ok && cursors_read(of_source ? &c->m->source : &c->m->target, c->each, (size_t)t->count,
                            move_fetch_bytes(c->m), add_record, c);
    *ret = t->compacted ? keep_latest(&c->lasts) : c->sum;
    buf_fini(&c->lasts.all);
    c->lasts.sorted_bytes = 0;
    for (int32_t i = 0; i < t->count; i++)
        cursor_seek(&c->cursors[i], 0);
    return ok;
}

/* ---- topics ---- */

/* Retries if retention advanced a log start during the read. */
static bool sum_up_both(struct scan *c, struct move_sum *ret_source, struct move_sum *ret_target)
{
    int64_t retention_ms = move_setting(c->topic, "retention.ms", -1);

    for (int tries = 0; tries < TRIES; tries++) {
        bool moved = tries == 0;

        if (!query_starts(c, true, &moved) || !query_starts(c, false, &moved))
            return false;
        if (!moved)
            break;
        c->expired_before_ms = move_setting(c->topic, "retention.bytes", -1) >= 0 ? INT64_MAX
                               : retention_ms >= 0 ? clock_wall_ms() - retention_ms
                                                   : INT64_MIN;
        c->expired = c->keyless = 0;
        if (!sum_up(c, true, ret_source) || !sum_up(c, false, ret_target))
            return false;
        if (ret_source->sum == ret_target->sum)
            break;
    }
    return true;
}

static bool compare_topic(struct scan *c, const struct move_topic *t, json_t *rows)
{
    struct move_sum source = {0}, target = {0};
    size_t n = (size_t)t->count;
    bool ok, same = true;

    c->topic = t;
    c->cursors = mem_calloc(n, sizeof(struct cursor));
    c->each = mem_calloc(n, sizeof(struct cursor *));
    c->parts = mem_calloc(n, sizeof(struct side_part *));
    c->source_starts = mem_calloc(n, sizeof(int64_t));
    c->target_starts = mem_calloc(n, sizeof(int64_t));
    ok = sum_up_both(c, &source, &target);
    for (size_t i = 0; i < n; i++)
        same &= offset_map_keeps_offsets(&t->lanes[i]->offset_map);
    if (ok && c->expired != 0)
        side_warn(&c->m->target, "topic %s: retention has deleted %llu records that %s still has",
                  t->from->name, (unsigned long long)c->expired, c->m->source.options.server);
    if (ok && c->keyless != 0)
        side_warn(&c->m->source, "topic %s is compacted, so its %llu records without a key are skipped",
                  t->from->name, (unsigned long long)c->keyless);
    if (ok)
        json_array_append_new(rows, move_row(c->m, "topic", slice_str(t->from->name), source, target, same));
    mem_free(c->cursors);
    mem_free(c->each);
    mem_free(c->parts);
    mem_free(c->source_starts);
    mem_free(c->target_starts);
    return ok;
}

/* Detects producers that are still writing. The checksums cannot, because they end where the copy ended. */
static bool check_late_writes(struct move *m, json_t *rows)
{
    if (!side_offsets(&m->source, m->source_parts, m->count, SIDE_END))
        return false;
    for (size_t i = 0, n = 0; i < m->topic_count; i++) {
        const struct move_topic *t = m->topics[i];
        json_t *row = t == NULL ? NULL : json_array_get(rows, n++);
        bool written = false;

        for (int32_t k = 0; t != NULL && k < t->count; k++)
            written |= t->from->parts[k]->offset > t->lanes[k]->from.next;
        if (!written)
            continue;
        side_warn(&m->source, "topic %s received records after the copy ended; run again to copy them",
                  t->from->name);
        if (!m->transfer.once) {
            json_object_set_new(row, "state", json_string("BEHIND"));
            m->differs = true;
        }
    }
    return true;
}

bool move_compare(struct move *m, json_t *rows)
{
    struct scan c = {.m = m};
    uint64_t total = 0;
    bool ok = true;

    for (size_t i = 0; i < m->count; i++)
        total += 2 * (uint64_t)(m->lanes[i]->offset_map.target -
                                offset_map_translate(&m->lanes[i]->offset_map,
                                                     m->lanes[i]->offset_map.source_start));
    progress_begin(&c.progress, "compare", total);
    for (size_t i = 0; ok && i < m->topic_count; i++)
        ok = m->topics[i] == NULL || compare_topic(&c, m->topics[i], rows);
    progress_end(&c.progress);
    return ok && check_late_writes(m, rows);
}
