/* Ranks the matches, and reads the keys of the best ones. A key may have changed since the snapshot. Its new
 * content is then matched again, so a row always satisfies the query. */
#include "search/execute.h"

#include <math.h>

#include "search/extract.h"
#include "search/heap.h"
#include "search/match.h"
#include "search/rank.h"

enum { KNN_ATTEMPTS = 4 };
enum row_state { ROW_UNCHANGED, ROW_CHANGED, ROW_GONE };

struct candidate {
    struct search_rank rank;
    const struct search_document *document;
    double *distances; /* by vector clause */
};

struct execution {
    const struct search_request *r;
    struct search_source *source;
    struct search_error *error;
    struct search_arena arena;
    struct key_reader key;
    struct buf content; /* of a changed key */
    struct buf loaded;  /* a row's values from the key, as lslices */
    struct buf value;
    struct hits_union gone; /* candidates that no longer match */
    bool reads_keys;
};

static struct search_value indexed_value(const struct search_column *column, const struct candidate *c)
{
    if (column->kind == COLUMN_KEY)
        return search_string(c->rank.key);
    if (column->kind == COLUMN_SCORE)
        return search_number(c->rank.score);
    if (column->kind == COLUMN_STORED)
        return document_stored(c->document, column->number);
    if (column->kind == COLUMN_DISTANCE && !isnan(c->distances[column->number]))
        return search_number(c->distances[column->number]);
    return (struct search_value){0};
}

static struct candidate candidate_of(struct execution *e, struct matcher *m, struct search_hit hit)
{
    const struct search_query *q = &e->r->query;
    const struct document_slot *slot = &m->snapshot.index->slots[hit.id];
    struct candidate c = {
        .rank = {.score = search_score_document(&m->scoring, slot, hit.value),
                 .stamp = slot->document->stamp,
                 .key = document_key(slot->document)},
        .document = slot->document,
        .distances = q->vector_count == 0 ? NULL : search_alloc(&e->arena, q->vector_count * sizeof(double)),
    };

    for (uint32_t i = 0; i < q->vector_count; i++) {
        if (q->vectors[i]->vector->yields.len != 0)
            c.distances[i] = match_distance(m, q->vectors[i], c.document);
        if (q->vectors[i] == q->knn)
            c.rank.distance = c.distances[i];
    }
    if (e->r->sort.column != SEARCH_NO_COLUMN)
        c.rank.sort_key = indexed_value(&e->r->columns[e->r->sort.column], &c);
    return c;
}

/* True: the key exists, and its partition is locked. */
static bool open_key(struct execution *e, const struct candidate *c, bool *ret_changed)
{
    struct kv_ctx *kv = e->source->enter(e->source, c->document->partition, ret_changed);

    if (kv == NULL)
        return false;
    if (key_reader_open(&e->key, kv, c->rank.key, e->r->query.schema->on_json))
        return true;
    e->source->leave(e->source);
    return false;
}

static void load_sort_key(struct execution *e, struct candidate *c)
{
    const struct search_column *column = &e->r->columns[e->r->sort.column];
    struct search_value v;
    bool changed;

    if (!open_key(e, c, &changed))
        return;
    v = key_reader_get(&e->key, &column->path, column->format, e->error);
    c->rank.sort_key =
        v.type == SEARCH_STRING ? search_string(search_copy(&e->arena, search_string_of(v))) : v;
    e->source->leave(e->source);
    (void)search_meter_add(&e->source->meter, 64 + v.len / 16 + e->key.matches.steps);
}

/* Fills e->loaded, and e->content if the key may have changed. False: it is no longer a document. */
static bool load(struct execution *e, const struct candidate *c)
{
    struct search_error invalid = {0};
    int64_t first_expiry_ms;
    bool changed, exists;

    buf_clear(&e->loaded);
    buf_clear(&e->content);
    if (!open_key(e, c, &changed))
        return false;
    first_expiry_ms = kv_fields_first(e->key.kv, c->rank.key);
    changed |= first_expiry_ms != 0 && first_expiry_ms <= e->key.kv->now_ms;
    exists = !changed || search_extract(e->r->query.schema, &e->key, &e->content, &invalid);
    for (uint32_t i = 0; exists && i < e->r->column_count && !search_failed(e->error); i++) {
        const struct search_column *column = &e->r->columns[i];

        buf_clear(&e->value);
        if (column->kind == COLUMN_ALL)
            key_reader_put_all(&e->key, column->format, &e->value, e->error);
        else if (column->kind == COLUMN_PATH)
            search_put_value(&e->value, key_reader_get(&e->key, &column->path, column->format, e->error));
        if (search_within(e->error, SEARCH_LIMIT_RESULT_BYTES, e->loaded.len + e->value.len))
            buf_put_lslice(&e->loaded, buf_slice(&e->value));
    }
    e->source->leave(e->source);
    return search_meter_add(&e->source->meter,
                            64 + (e->loaded.len + e->content.len) / 8 + e->key.matches.steps) &&
           exists;
}

static void put_row(struct execution *e, const struct candidate *c, struct buf *out)
{
    struct reader loaded = reader_of(buf_slice(&e->loaded));

    buf_put_lslice(out, c->rank.key);
    buf_put_uvarint(out, c->rank.stamp);
    search_put_value(out, search_number(c->rank.score));
    search_put_value(out, search_number(c->rank.distance));
    for (uint32_t i = 0;
         search_within(e->error, SEARCH_LIMIT_RESULT_BYTES, out->len) && i < e->r->column_count; i++) {
        struct slice value = e->reads_keys ? reader_lslice(&loaded) : SLICE_NONE;

        if (value.len != 0)
            buf_put_slice(out, value);
        else
            search_put_value(out, indexed_value(&e->r->columns[i], c));
    }
}

/* Runs the query on an index that has only the key's new content. */
static bool put_changed_row(struct execution *e, const struct candidate *old, struct buf *out)
{
    struct search_index *x = search_index_new(e->r->query.schema);
    struct search_source whole = {.share = 1};
    struct search_hits hits;
    struct matcher m;
    bool matches;

    (void)search_index_apply(x, &(struct search_change){.key = old->rank.key,
                                                        .content = buf_slice(&e->content),
                                                        .stamp = old->rank.stamp});
    matcher_init(&m, x, &whole, &e->r->query, e->r->scorer);
    m.snapshot.meter = &e->source->meter;
    hits = match_query(&m);
    matches = hits.count != 0;
    if (matches) {
        struct candidate c = candidate_of(e, &m, hits.items[0]);

        c.rank.score = old->rank.score;
        put_row(e, &c, out);
    }
    hits_fini(&hits);
    search_index_unlock(x);
    matcher_fini(&m);
    search_index_free(x);
    return matches;
}

static enum row_state put_if_current(struct execution *e, const struct candidate *c, struct buf *out)
{
    if (e->reads_keys && !load(e, c))
        return ROW_GONE;
    if (e->content.len != 0 && document_fingerprint(buf_slice(&e->content)) != c->document->fingerprint)
        return put_changed_row(e, c, out) ? ROW_CHANGED : ROW_GONE;
    put_row(e, c, out);
    return ROW_UNCHANGED;
}

/* Which of a node's nearest vectors are among the cluster's is unknown here, unless they are returned by distance. */
static uint64_t rows_wanted(const struct execution *e)
{
    const struct search_request *r = e->r;
    const struct search_column *by =
        r->sort.column == SEARCH_NO_COLUMN || r->sort.descending ? NULL : &r->columns[r->sort.column];

    if (r->limit == 0 || e->source->is_alone)
        return r->limit;
    if (r->query.knn != NULL &&
        !(by != NULL && by->kind == COLUMN_DISTANCE && r->query.vectors[by->number] == r->query.knn))
        return UINT64_MAX;
    return r->offset + r->limit;
}

/* Returns the number of candidates that no longer match. */
static uint32_t put_rows(struct execution *e, struct candidate *all, uint32_t count, struct buf *out)
{
    const struct search_request *r = e->r;
    struct search_heap heap = {all, count, sizeof(*all), search_rank_compare, r};
    uint64_t skip = e->source->is_alone ? r->offset : 0, wanted = rows_wanted(e);
    bool selects = skip != 0 || wanted < count;
    uint32_t dropped = 0;

    if (selects && r->sort.column != SEARCH_NO_COLUMN && r->columns[r->sort.column].kind == COLUMN_PATH)
        for (uint32_t i = 0; i < count && !search_failed(e->error); i++)
            load_sort_key(e, &all[i]);
    if (selects)
        search_heap_build(&heap, &e->source->meter);
    for (uint32_t i = 0;
         i < count && wanted > 0 && search_meter_add(&e->source->meter, 32 + 2 * r->column_count); i++) {
        const struct candidate *c = selects ? search_heap_pop(&heap) : &all[i];
        enum row_state state;

        if (i < skip)
            continue;
        state = put_if_current(e, c, out);
        wanted -= state == ROW_UNCHANGED; /* a changed row may now rank below the next one */
        dropped += state == ROW_GONE;
        if (state == ROW_GONE)
            hits_union_add(&e->gone, c->document->id, 0);
    }
    return dropped;
}

/* Releases the index's lock. Adds the candidates that no longer match to m->gone, and returns their number. */
static uint32_t put_part(struct execution *e, struct matcher *m, struct buf *out)
{
    struct search_hits hits = match_query(m);
    struct candidate *candidates = mem_alloc((e->r->limit == 0 ? 1 : hits.count + 1) * sizeof(*candidates));
    uint32_t count = 0, dropped;
    size_t start = out->len;
    double highest = 0;

    for (; e->r->limit != 0 && count < hits.count && matcher_work(m, 8); count++) {
        candidates[count] = candidate_of(e, m, hits.items[count]);
        highest = MAX_OF(highest, candidates[count].rank.score);
    }
    search_index_unlock(m->snapshot.index);
    buf_put_be64(out, 0);
    search_put_value(out, search_number(highest));
    e->gone = (struct hits_union){.id_limit = m->snapshot.id_limit};
    for (uint32_t i = 0; i < m->gone.count; i++)
        hits_union_add(&e->gone, m->gone.items[i].id, 0);
    dropped = put_rows(e, candidates, count, out);
    hits_fini(&m->gone);
    m->gone = hits_union_finish(&e->gone);
    be64_put(out->data + start, hits.count - dropped);
    mem_free(candidates);
    hits_fini(&hits);
    return dropped;
}

void search_execute(struct search_index *x, const struct search_request *r, struct search_source *source,
                    struct buf *out)
{
    struct execution e = {.r = r, .source = source, .error = &source->meter.error};
    size_t start = out->len;
    struct matcher m;

    for (uint32_t i = 0; i < r->column_count; i++)
        e.reads_keys |= r->columns[i].kind >= COLUMN_PATH;
    matcher_init(&m, x, source, &r->query, r->scorer);
    /* KNN has no spare candidates, so it searches again for the replacements. */
    for (int left = r->query.knn != NULL ? KNN_ATTEMPTS : 1;
         put_part(&e, &m, out) != 0 && --left > 0 && !search_failed(e.error);) {
        out->len = start;
        index_lock_shared(x);
    }
    matcher_fini(&m);
    key_reader_fini(&e.key);
    buf_fini(&e.content);
    buf_fini(&e.loaded);
    buf_fini(&e.value);
    search_arena_fini(&e.arena);
}
