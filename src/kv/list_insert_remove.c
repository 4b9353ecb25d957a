/* LREM and LINSERT. The elements between the change and the nearer end of the list get other indexes. The log
 * records only the positions (KV_LIST_REMOVE, KV_LIST_INSERT). Where kv_may_log_move forbids that, the shifted
 * elements are logged again. */
#include "base/memory_budget.h"
#include "kv/snapshot_moved_keys.h"

struct matches {
    struct slice value;
    uint64_t left; /* matches still wanted */
    uint64_t found;
    int64_t first, last; /* lowest and highest matching index */
};

static bool match_one(int64_t index, struct slice value, void *arg)
{
    struct matches *m = arg;

    if (!slice_eq(value, m->value))
        return true;
    if (m->found++ == 0)
        m->first = m->last = index;
    m->first = MIN_OF(m->first, index);
    m->last = MAX_OF(m->last, index);
    return --m->left != 0;
}

/* ---- logging positions ---- */

int64_t list_runs_next(struct list_runs *runs)
{
    int64_t length = runs->to - runs->from;

    if (reader_left(&runs->rest) == 0) {
        runs->from = runs->to = INT64_MAX;
    } else {
        runs->from = runs->to + (int64_t)reader_uvarint(&runs->rest);
        runs->to = runs->from + (int64_t)reader_uvarint(&runs->rest);
    }
    return length;
}

static bool is_index(int64_t index)
{
    return index > -KV_LIST_INDEX_MAX && index < KV_LIST_INDEX_MAX;
}

static bool read_position(struct reader *rd, enum kv_end *ret_side, int64_t *ret_index)
{
    uint8_t side = reader_u8(rd);

    *ret_side = side == 0 ? KV_HEAD : KV_TAIL;
    *ret_index = reader_varint(rd);
    return !rd->bad && side <= 1 && is_index(*ret_index);
}

static void put_position(struct buf *b, enum kv_end side, int64_t index)
{
    buf_put_u8(b, side == KV_TAIL);
    buf_put_varint(b, index);
}

static void insert(struct kv_ref *r, enum kv_end side, int64_t index, struct slice value)
{
    origins_note_insert(r, side, index);
    list_insert_at(r->kv, entry_object(r->e), side, index, value);
}

int kv_apply_list_insert(struct kv_ref *r, struct reader *rd)
{
    const struct kv_list *l;
    enum kv_end side;
    int64_t index;

    if (!read_position(rd, &side, &index))
        return ERR_CORRUPT;
    l = entry_object(kv_list_entry(r));
    if (!is_index(MIN_OF(index, list_head(l)) - 1) || !is_index(list_tail(l)))
        return ERR_CORRUPT;
    insert(r, side, index, reader_slice(rd, reader_left(rd)));
    return 0;
}

int kv_apply_list_remove(struct kv_ref *r, struct reader *rd)
{
    struct list_runs runs;
    enum kv_end side;
    int64_t index;

    if (!read_position(rd, &side, &index))
        return ERR_CORRUPT;
    runs = (struct list_runs){.from = index, .to = index, .rest = *rd};
    do {
        uint64_t kept = reader_uvarint(rd), removed = reader_uvarint(rd);
        uint64_t limit = (uint64_t)(KV_LIST_INDEX_MAX - index);

        if (rd->bad || removed == 0 || kept > limit || removed > limit - kept)
            return ERR_CORRUPT;
        index += (int64_t)(kept + removed);
        runs.total += (int64_t)removed;
    } while (reader_left(rd) > 0);
    list_runs_next(&runs);
    kv_list_entry(r);
    origins_note_remove(r, side, runs);
    list_remove_runs(r->kv, entry_object(r->e), side, runs);
    return 0;
}

struct run_writer {
    const struct matches *m;
    struct buf *out;
    uint64_t kept, removed; /* of the run that is not written yet */
};

static bool write_runs(int64_t index, struct slice value, void *arg)
{
    struct run_writer *w = arg;
    bool matches = slice_eq(value, w->m->value), last = index == w->m->last;

    w->removed += matches;
    if (last || (!matches && w->removed != 0)) {
        buf_put_uvarint(w->out, w->kept);
        buf_put_uvarint(w->out, w->removed);
        w->kept = w->removed = 0;
    }
    w->kept += !matches;
    return !last;
}

static int remove_by_position(struct kv_ctx *c, struct kv_ref *r, enum kv_end side, const struct matches *m,
                              size_t room)
{
    struct buf *b = kv_value_begin(c->kv);
    int err = ERR_TOO_LARGE;

    put_position(b, side, m->first);
    list_walk(entry_object(r->e), m->first, write_runs, &(struct run_writer){.m = m, .out = b});
    if (b->len <= room) {
        struct reader rd = reader_of(buf_slice(b));

        effect_add(c->fx, EFFECT_KV_LIST_REMOVE, c->db, r->key, buf_slice(b));
        err = kv_apply_list_remove(r, &rd);
        CHECK(err == 0);
    }
    kv_value_done(c->kv);
    return err;
}

static int insert_by_position(struct kv_ctx *c, struct kv_ref *r, enum kv_end side, int64_t index,
                              struct slice value, size_t room)
{
    struct buf *b = kv_value_begin(c->kv);

    if (value.len > room)
        return ERR_TOO_LARGE;
    put_position(b, side, index);
    effect_add_parts(c->fx, EFFECT_KV_LIST_INSERT, c->db, r->key, (struct slice[]){buf_slice(b), value}, 2);
    insert(r, side, index, value);
    return 0;
}

/* ---- logging the shifted elements ---- */

/* The elements [from, to) of a list, without those that are about to be removed. */
struct span {
    int64_t from, to;
    const struct matches *removed; /* borrowed; NULL: none */
    struct buf *items;             /* borrowed: gets n x lslice; NULL: they are only counted */
    uint64_t count, bytes;
};

static bool gather_one(int64_t index, struct slice value, void *arg)
{
    struct span *s = arg;
    const struct matches *m = s->removed;

    if (index >= s->to)
        return false;
    if (m != NULL && index >= m->first && index <= m->last && slice_eq(value, m->value))
        return true;
    if (s->items != NULL) {
        buf_put_lslice(s->items, value);
    } else {
        s->count++;
        s->bytes += kv_lslice_size(value);
    }
    return true;
}

/* Replaces one end of the list by `items`, n x lslice. Truncating first lets replay append. */
static void rewrite_end(struct kv_ctx *c, struct kv_ref *r, enum kv_end end, int64_t at_index,
                        const struct buf *items, uint64_t n)
{
    struct buf *b = kv_value_begin(c->kv);
    struct reader rd = reader_of(buf_slice(items));
    int64_t index = end == KV_TAIL ? at_index : at_index - (int64_t)n;

    kv_list_cut(c, r, end, at_index);
    buf_put_varint(b, index);
    for (; reader_left(&rd) > 0; index++) {
        struct slice value = reader_lslice(&rd);

        if (GM_UNLIKELY(b->len + kv_lslice_size(value) > kv_effect_max(c->kv))) {
            kv_value_room(c, EFFECT_KV_LIST_PUT, r->key, kv_lslice_size(value));
            buf_put_varint(b, index);
        }
        buf_put_lslice(b, value);
        list_put(c->kv, entry_object(r->e), index, value);
    }
    if (n != 0)
        effect_add(c->fx, EFFECT_KV_LIST_PUT, c->db, r->key, buf_slice(b));
    kv_value_done(c->kv);
}

/* Rewrites the list between `index` and one end, without `removed` and with `added`; each may be NULL. */
static int rewrite_side(struct kv_ctx *c, struct kv_ref *r, enum kv_end side, int64_t index,
                        const struct matches *removed, const struct slice *added, size_t room)
{
    enum { COPIES = 3 }; /* here, in the effect and in the batch */
    const struct kv_list *l = entry_object(r->e);
    struct span s = {.from = side == KV_TAIL ? index : list_head(l),
                     .to = side == KV_TAIL ? list_tail(l) : index,
                     .removed = removed,
                     .count = added != NULL,
                     .bytes = added == NULL ? 0 : kv_lslice_size(*added)};
    struct buf items = {0};

    list_walk(l, s.from, gather_one, &s);
    if (s.bytes > room)
        return ERR_TOO_LARGE;
    if (s.bytes >= BUDGET_LARGE && !budget_claim(COPIES * s.bytes))
        return ERR_NOMEM;
    s.items = &items;
    if (added != NULL && side == KV_TAIL)
        buf_put_lslice(&items, *added);
    list_walk(l, s.from, gather_one, &s);
    if (added != NULL && side == KV_HEAD)
        buf_put_lslice(&items, *added);
    rewrite_end(c, r, side, index, &items, s.count);
    buf_fini(&items);
    return 0;
}

/* ---- commands ---- */

int kv_list_remove(struct kv_ctx *c, struct slice key, int64_t count, struct slice value, size_t room,
                   uint64_t *ret_removed)
{
    struct matches m = {.value = value,
                        .left = count == 0  ? UINT64_MAX
                                : count < 0 ? 0 - (uint64_t)count
                                            : (uint64_t)count};
    const struct kv_list *l;
    struct kv_ref r;
    enum kv_end side;
    int err;

    *ret_removed = 0;
    if (!kv_ref_write(c, key, &r))
        return 0;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    l = entry_object(r.e);
    if (count >= 0)
        list_walk(l, list_head(l), match_one, &m);
    else
        list_walk_back(l, list_tail(l) - 1, match_one, &m);
    if (m.found == 0)
        return 0;
    if (m.found == (uint64_t)(list_tail(l) - list_head(l))) {
        *ret_removed = m.found;
        kv_key_del(c, key);
        return 0;
    }
    side = list_tail(l) - m.first <= m.last - list_head(l) ? KV_TAIL : KV_HEAD;
    if (kv_may_log_move(c, key))
        err = remove_by_position(c, &r, side, &m, room);
    else
        err = rewrite_side(c, &r, side, side == KV_TAIL ? m.first : m.last + 1, &m, NULL, room);
    if (err != 0)
        return err;
    kv_ref_touch(&r);
    *ret_removed = m.found;
    return 0;
}

int kv_list_insert(struct kv_ctx *c, struct slice key, bool before, struct slice pivot, struct slice value,
                   size_t room, int64_t *ret_len)
{
    struct matches m = {.value = pivot, .left = 1};
    const struct kv_list *l;
    struct kv_ref r;
    int64_t at_index;
    enum kv_end side;
    int err;

    *ret_len = 0;
    if (!kv_ref_write(c, key, &r))
        return 0;
    if (entry_type(r.e) != KV_LIST)
        return ERR_WRONG_TYPE;
    if (!kv_elements_fit(c->kv, &value, 1, 1, VARINT_MAX))
        return ERR_TOO_LARGE;
    l = entry_object(r.e);
    list_walk(l, list_head(l), match_one, &m);
    *ret_len = -1;
    if (m.found == 0)
        return 0;
    at_index = before ? m.first : m.first + 1;
    side = list_tail(l) - at_index <= at_index - list_head(l) ? KV_TAIL : KV_HEAD;
    if (kv_may_log_move(c, key))
        err = insert_by_position(c, &r, side, at_index, value, room);
    else
        err = rewrite_side(c, &r, side, at_index, NULL, &value, room);
    if (err != 0)
        return err;
    kv_ref_touch(&r);
    *ret_len = list_tail(l) - list_head(l);
    return 0;
}
