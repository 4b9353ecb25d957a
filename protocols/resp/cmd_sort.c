/* SORT (https://redis.io/commands/sort). BY and GET read keys that are not arguments. On a standalone node
 * the command table therefore locks all partitions. In a cluster they must stay in the key's slot. */
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"

struct row {
    struct slice element;
    struct slice by; /* sort key for ALPHA */
    double score;
    int64_t at; /* original position, to break ties */
    bool has_by;
};

struct sort {
    struct exec *x;
    struct slice by, store; /* NULL data: not given */
    bool alpha, reverse, keeps_order;
    int64_t offset, limit; /* limit below 0: none */
    struct buf elements, keys;
    struct row *rows;
    uint64_t count;
    uint32_t gets;     /* number of GET options */
    struct buf values; /* to be stored */
    size_t room;       /* most bytes of values that the log accepts */
    bool starved;      /* no memory for more; an error was written */
};

/* ---- patterns: "weight_*", "user:*->name", "#" ---- */

/* Resolves a pattern to a string, valid until the next call. Returns false if there is none. */
static bool resolve(struct sort *s, struct slice pattern, struct slice element, struct slice *ret)
{
    const uint8_t *star, *arrow = NULL;
    struct slice field = SLICE_NONE;
    struct kv_ctx *kv;

    if (slice_eq(pattern, SLICE_LIT("#"))) {
        *ret = element;
        return true;
    }
    star = memchr(pattern.data, '*', pattern.len);
    if (star == NULL)
        return false;
    for (const uint8_t *p = star + 1; p + 2 < pattern.data + pattern.len && arrow == NULL; p++)
        if (p[0] == '-' && p[1] == '>')
            arrow = p;
    if (arrow != NULL) {
        field = slice_of(arrow + 2, (size_t)(pattern.data + pattern.len - arrow - 2));
        pattern.len = (size_t)(arrow - pattern.data);
    }
    buf_clear(&s->keys);
    buf_put(&s->keys, pattern.data, (size_t)(star - pattern.data));
    buf_put_slice(&s->keys, element);
    buf_put(&s->keys, star + 1, (size_t)(pattern.data + pattern.len - star - 1));
    kv = exec_kv(s->x, buf_slice(&s->keys));
    return (field.data != NULL ? kv_hash_get(kv, buf_slice(&s->keys), field, ret)
                               : kv_string_get(kv, buf_slice(&s->keys), ret)) == 0;
}

/* ---- collecting elements ---- */

static void collect(struct slice name, struct slice value, void *arg)
{
    (void)value;
    buf_put_lslice(&((struct sort *)arg)->elements, name);
}

static void collect_value(struct slice value, void *arg)
{
    collect(value, SLICE_NONE, arg);
}

static void collect_member(struct slice member, double score, void *arg)
{
    (void)score;
    collect(member, SLICE_NONE, arg);
}

/* Reserves memory for the elements, rows and sort keys. Returns false after writing an error. */
static bool claim(struct sort *s, struct slice key, enum kv_type type)
{
    struct kv_ctx *kv = exec_kv(s->x, key);
    uint64_t n = 0;

    if (type == KV_LIST)
        kv_list_len(kv, key, &n);
    else if (type == KV_SET || type == KV_ZSET)
        kv_elements_len(kv, key, type, &n);
    return exec_claim_elements(s->x, key, n, n, 2);
}

/* False: the key holds something that cannot be sorted, or memory is short, and an error was written. */
static bool collect_all(struct sort *s, struct slice key)
{
    struct kv_ctx *kv = exec_kv(s->x, key);
    enum kv_type type = kv_key_type(kv, key);
    struct slice *elements;
    uint64_t n = 0;

    if (!claim(s, key, type))
        return false;
    if (type == KV_LIST) {
        kv_list_range(kv, key, 0, -1, collect_value, s, &n);
    } else if (type == KV_SET) {
        kv_set_each(kv, key, collect, s);
        /* Stored results and scripts must not depend on a set's internal order. */
        if (s->keeps_order && (s->store.data != NULL || s->x->in_script)) {
            s->keeps_order = false;
            s->alpha = true;
            s->by = SLICE_NONE;
        }
    } else if (type == KV_ZSET) {
        kv_zset_walk(kv, key, 0, UINT64_MAX, false, collect_member, s);
    } else if (type != KV_NONE) {
        reply_err(&s->x->r, ERR_WRONG_TYPE);
        return false;
    }
    elements = exec_gathered(&s->elements, &s->count);
    s->rows = mem_calloc(MAX_OF(s->count, 1ull), sizeof(s->rows[0]));
    for (uint64_t i = 0; i < s->count; i++)
        s->rows[i].element = elements[i];
    mem_free(elements);
    return true;
}

/* ---- sorting ---- */

static int by_name(const void *a, const void *b)
{
    const struct row *x = a, *y = b;
    int cmp = x->has_by != y->has_by ? (x->has_by ? 1 : -1) : slice_cmp(x->by, y->by);

    return cmp != 0 ? cmp : x->at < y->at ? -1 : 1;
}

static int by_score(const void *a, const void *b)
{
    const struct row *x = a, *y = b;

    /* Break ties by element, so that the result is deterministic. */
    return x->score < y->score ? -1 : x->score > y->score ? 1 : slice_cmp(x->element, y->element);
}

static void reverse(struct sort *s)
{
    for (uint64_t i = 0; i < s->count / 2; i++) {
        struct row r = s->rows[i];

        s->rows[i] = s->rows[s->count - 1 - i];
        s->rows[s->count - 1 - i] = r;
    }
}

/* Resolves each row's sort key and sorts. Writes an error and returns false if a score is not a number. */
static bool order(struct sort *s)
{
    struct buf names = {0};
    uint64_t *ends = mem_calloc(s->count + 1, sizeof(ends[0]));
    bool ok = true;

    for (uint64_t i = 0; i < s->count && ok; i++) {
        struct row *r = &s->rows[i];
        struct slice by = r->element;

        r->at = s->reverse ? -(int64_t)i : (int64_t)i;
        r->has_by = s->by.data == NULL || resolve(s, s->by, r->element, &by);
        if (s->alpha) {
            if (r->has_by)
                buf_put_slice(&names, by);
        } else if (r->has_by) {
            by.len = by.len == 0 ? 0 : strnlen((const char *)by.data, by.len); /* as strtod reads it */
            ok = by.len == 0 || slice_to_double(by, &r->score);
        }
        ends[i + 1] = names.len;
    }
    for (uint64_t i = 0; i < s->count && s->alpha; i++)
        s->rows[i].by = slice_of(names.data + ends[i], ends[i + 1] - ends[i]);
    if (ok)
        qsort(s->rows, s->count, sizeof(s->rows[0]), s->alpha ? by_name : by_score);
    else
        reply_error(&s->x->r, "ERR One or more scores can't be converted into double");
    mem_free(ends);
    buf_fini(&names);
    return ok;
}

/* ---- results ---- */

/* Calls fn for each value of each row in [first, end). A missing value has NULL data. */
static void each_value(struct sort *s, uint64_t first, uint64_t end,
                       void (*fn)(struct slice value, void *arg), void *arg)
{
    for (uint64_t i = first; i < end; i++) {
        if (s->gets == 0)
            fn(s->rows[i].element, arg);
        for (uint32_t k = 2; k + 1 < s->x->argc && s->gets != 0; k++) {
            struct slice value;

            if (exec_arg_is(s->x, k, "limit")) {
                k += 2;
            } else if (exec_arg_is(s->x, k, "by") || exec_arg_is(s->x, k, "store")) {
                k++;
            } else if (exec_arg_is(s->x, k, "get")) {
                k++;
                fn(resolve(s, s->x->argv[k], s->rows[i].element, &value) ? value : SLICE_NONE, arg);
            }
        }
    }
}

static void reply_value(struct slice value, void *arg)
{
    if (value.data == NULL)
        reply_null(arg);
    else
        reply_bulk(arg, value);
}

/* GET can make the result far larger than the input, so stop at the log's size limit. */
static void keep_value(struct slice value, void *arg)
{
    struct sort *s = arg;
    struct buf *b = &s->values;

    if (s->starved || b->len > s->room)
        return;
    if (b->cap - b->len < value.len + VARINT_MAX)
        s->starved = !exec_claim(s->x, EXEC_COPIES_STORED * MAX_OF(b->cap, value.len));
    if (!s->starved)
        buf_put_lslice(b, value);
}

static void store(struct sort *s, uint64_t first, uint64_t end)
{
    struct exec *x = s->x;
    struct kv_ctx *kv = exec_kv(x, s->store);
    struct slice *list;
    uint64_t n, len;
    bool existed;
    int err = 0;

    s->room = exec_room(x, s->store);
    each_value(s, first, end, keep_value, s);
    if (s->starved)
        return;
    if (s->values.len > s->room)
        err = ERR_TOO_LARGE;
    list = exec_gathered(&s->values, &n);
    existed = err == 0 && kv_key_del(kv, s->store);
    if (err == 0 && n != 0)
        err = kv_list_push(kv, s->store, KV_TAIL, list, n, false, &len);
    mem_free(list);
    if (err == 0 && n != 0)
        notify(x->w->front, kv, NOTIFY_LIST, "sortstore", s->store);
    else if (existed)
        notify(x->w->front, kv, NOTIFY_GENERIC, "del", s->store);
    if (err != 0)
        exec_reply_large(x, err);
    else
        reply_int(&x->r, (int64_t)n);
}

/* Whether the pattern has a complete hash tag before its star, and that tag has the slot of the key. */
static bool stays_in_slot(struct slice pattern, struct slice key)
{
    size_t open = SIZE_MAX;

    for (size_t i = 0; i < pattern.len && pattern.data[i] != '*'; i++) {
        if (open == SIZE_MAX && pattern.data[i] == '{')
            open = i;
        else if (open != SIZE_MAX && pattern.data[i] == '}')
            return i > open + 1 && placement_slot(pattern) == placement_slot(key);
    }
    return slice_eq(pattern, SLICE_LIT("#"));
}

/* False: an error was written. */
static bool parse(struct sort *s, bool may_store)
{
    struct exec *x = s->x;
    bool cluster = cluster_has_slots(x->w->front);
    const char *denied = NULL;

    s->limit = -1;
    for (uint32_t i = 2; i < x->argc && denied == NULL; i++) {
        uint32_t left = x->argc - i - 1;

        if (exec_arg_is(x, i, "asc") || exec_arg_is(x, i, "desc")) {
            s->reverse = exec_arg_is(x, i, "desc");
        } else if (exec_arg_is(x, i, "alpha")) {
            s->alpha = true;
        } else if (exec_arg_is(x, i, "limit") && left >= 2) {
            if (!exec_arg_int(x, i + 1, &s->offset) || !exec_arg_int(x, i + 2, &s->limit))
                return false;
            i += 2;
        } else if (may_store && exec_arg_is(x, i, "store") && left >= 1) {
            s->store = x->argv[++i];
        } else if (exec_arg_is(x, i, "by") && left >= 1) {
            s->by = x->argv[++i];
            s->keeps_order = memchr(s->by.data, '*', s->by.len) == NULL;
            if (cluster && !s->keeps_order && !stays_in_slot(s->by, x->argv[1]))
                denied = "ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may "
                         "be in different slots.";
            else if (!s->keeps_order && !acl_reads_all(x))
                denied = "ERR BY option of SORT denied due to insufficient ACL permissions.";
        } else if (exec_arg_is(x, i, "get") && left >= 1) {
            s->gets++;
            i++;
            if (cluster && !stays_in_slot(x->argv[i], x->argv[1]))
                denied = "ERR GET option of SORT denied in Cluster mode when keys formed by the pattern may "
                         "be in different slots.";
            else if (!acl_reads_all(x))
                denied = "ERR GET option of SORT denied due to insufficient ACL permissions.";
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    if (denied != NULL)
        reply_error(&x->r, denied);
    return denied == NULL;
}

static void sort(struct exec *x, bool may_store)
{
    struct sort s = {.x = x};
    uint64_t first, end;

    if (parse(&s, may_store) && collect_all(&s, x->argv[1]) && (s.keeps_order || order(&s))) {
        if (s.reverse)
            reverse(&s);
        first = MIN_OF((uint64_t)MAX_OF(s.offset, 0), s.count);
        end = s.limit < 0 ? s.count : first + MIN_OF((uint64_t)s.limit, s.count - first);
        if (s.store.data != NULL) {
            store(&s, first, end);
        } else {
            x->r.refusable = true;
            reply_array(&x->r, (end - first) * MAX_OF(s.gets, 1u));
            each_value(&s, first, end, reply_value, &x->r);
        }
    }
    mem_free(s.rows);
    buf_fini(&s.elements);
    buf_fini(&s.keys);
    buf_fini(&s.values);
}

void cmd_sort(struct exec *x)
{
    sort(x, true);
}

void cmd_sort_ro(struct exec *x)
{
    sort(x, false);
}
