#include "protocols/amqp/stats/sample_history.h"

#include "base/err.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/mutex.h"

enum { MINUTE_MS = 60000, TEN_MINUTES_MS = 600000, HOUR_MS = 3600000 };

struct series {
    struct map_slot key;
    uint64_t last[HISTORY_VALUES], next[HISTORY_VALUES];
    uint64_t changed_ms;
    struct buf points; /* oldest first: uvarint time, then an lslice of uvarint values */
};

struct history {
    struct mutex lock;
    struct map series GUARDED_BY(lock);
    uint64_t thinned_ms GUARDED_BY(lock);
};

static const uint8_t zero_point[HISTORY_VALUES];

struct history *history_new(void)
{
    struct history *h = mem_zalloc(sizeof(*h));

    mutex_init(&h->lock);
    return h;
}

void history_free(struct history *h)
{
    mutex_lock(&h->lock);
    for (struct series *s = NULL; (s = map_next(&h->series, s)) != NULL;)
        buf_fini(&s->points);
    map_fini(&h->series);
    mutex_unlock(&h->lock);
    mutex_fini(&h->lock);
    mem_free(h);
}

static bool has_room(const struct map *series, uint64_t key)
{
    return series->count < HISTORY_SERIES_MAX || history_kind_of(key) < HISTORY_VHOST;
}

void history_add(struct history *h, uint64_t key, const uint64_t values[HISTORY_VALUES])
{
    struct series *s;

    mutex_lock(&h->lock);
    s = map_lookup(&h->series, key);
    if (s == NULL && has_room(&h->series, key))
        s = map_insert(&h->series, key, sizeof(*s));
    for (size_t i = 0; s != NULL && i < HISTORY_VALUES; i++)
        s->next[i] += values[i];
    mutex_unlock(&h->lock);
}

static bool accumulates(const struct series *s)
{
    enum history_kind kind = history_kind_of(map_key(&s->key));

    return kind != HISTORY_ALL_CHANNELS && kind != HISTORY_EXCHANGE;
}

static void store_point(struct series *s, uint64_t now_ms)
{
    uint8_t point[HISTORY_VALUES * VARINT_MAX];
    size_t len = 0;

    if (memcmp(s->last, s->next, sizeof(s->last)) != 0) {
        for (size_t i = 0; i < HISTORY_VALUES; i++)
            len += uvarint_put(point + len, s->next[i]);
        buf_put_uvarint(&s->points, now_ms);
        buf_put_lslice(&s->points, slice_of(point, len));
        memcpy(s->last, s->next, sizeof(s->last));
        s->changed_ms = now_ms;
    }
    for (size_t i = accumulates(s) ? HISTORY_READY : 0; i < HISTORY_VALUES; i++)
        s->next[i] = 0;
}

static uint64_t peek_time(struct reader r)
{
    return reader_left(&r) == 0 ? UINT64_MAX : reader_uvarint(&r);
}

/* Keeps the last point of each interval, and the last one before the retention period. */
static void thin_out(struct series *s, uint64_t now_ms, uint64_t retention_ms)
{
    struct buf kept = {0};

    for (struct reader r = reader_of(buf_slice(&s->points)); reader_left(&r) > 0;) {
        uint64_t at = reader_uvarint(&r), age = now_ms - at;
        struct slice values = reader_lslice(&r);
        uint64_t next = peek_time(r);
        uint64_t interval = age > HOUR_MS + MINUTE_MS          ? TEN_MINUTES_MS
                            : age > TEN_MINUTES_MS + MINUTE_MS ? MINUTE_MS
                                                               : 1;

        if (next <= now_ms && (at / interval == next / interval || now_ms - next > retention_ms))
            continue;
        buf_put_uvarint(&kept, at);
        buf_put_lslice(&kept, values);
    }
    buf_fini(&s->points);
    s->points = kept;
}

static bool has_points(const void *entry, const void *arg)
{
    (void)arg;
    return ((const struct series *)entry)->points.len != 0;
}

static void expire_points(struct series *s, uint64_t now_ms)
{
    uint64_t retention_ms = history_retention_ms(history_kind_of(map_key(&s->key))) + TEN_MINUTES_MS;
    bool empty = s->last[HISTORY_READY] == 0 && s->last[HISTORY_UNACKED] == 0;

    if (accumulates(s) && empty && now_ms - s->changed_ms > retention_ms)
        buf_fini(&s->points);
    else
        thin_out(s, now_ms, retention_ms);
}

void history_commit(struct history *h, uint64_t now_ms, bool (*exists)(uint64_t key, const void *arg),
                    const void *arg)
{
    bool thins;

    mutex_lock(&h->lock);
    thins = now_ms - h->thinned_ms >= MINUTE_MS && h->series.count != 0;
    for (struct series *s = NULL; (s = map_next(&h->series, s)) != NULL;) {
        store_point(s, now_ms);
        if (thins && exists(map_key(&s->key), arg))
            expire_points(s, now_ms);
        else if (thins)
            buf_fini(&s->points);
    }
    if (thins) {
        map_rebuild(&h->series, has_points, NULL);
        h->thinned_ms = now_ms;
    }
    mutex_unlock(&h->lock);
}

/* A sample has the values of the last point at or before its time. */
static void put_samples(const struct series *s, int64_t at_ms, uint64_t step_ms, uint64_t count,
                        struct buf *out)
{
    struct reader r = reader_of(s == NULL || s->points.len == 0 ? SLICE_LIT("") : buf_slice(&s->points));
    struct slice values = slice_of(zero_point, sizeof(zero_point));

    for (uint64_t i = 0; i < count; i++, at_ms += (int64_t)step_ms) {
        while (at_ms >= 0 && peek_time(r) <= (uint64_t)at_ms) {
            (void)reader_uvarint(&r);
            values = reader_lslice(&r);
        }
        buf_put_slice(out, values);
    }
}

int history_report(struct history *h, uint64_t now_ms, struct reader *question, struct buf *out)
{
    uint64_t age_ms = reader_uvarint(question), step_ms = reader_uvarint(question);
    uint64_t count = reader_uvarint(question), budget = HISTORY_REPORT_MAX;
    struct buf samples = {0};

    if (age_ms > UINT32_MAX || step_ms > UINT32_MAX || count == 0)
        return ERR_MALFORMED;
    mutex_lock(&h->lock);
    for (; !question->bad && reader_left(question) > 0 && count <= budget; budget -= count) {
        uint64_t key = reader_uvarint(question);
        const struct series *s = map_lookup(&h->series, key);

        buf_clear(&samples);
        if (s != NULL || has_room(&h->series, key))
            put_samples(s, (int64_t)now_ms - (int64_t)age_ms, step_ms, count, &samples);
        buf_put_lslice(out, buf_slice(&samples));
    }
    mutex_unlock(&h->lock);
    buf_fini(&samples);
    return question->bad || reader_left(question) > 0 ? ERR_MALFORMED : 0;
}
