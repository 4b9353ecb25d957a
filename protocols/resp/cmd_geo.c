/* Geospatial commands on sorted sets (https://redis.io/commands/?group=geo). A search scans the few score
 * ranges that cover its area (geo.h) and keeps at most COUNT results. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/geo.h"
#include "kv/geo_polygon.h"
#include "kv/number.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/slow_command.h"

/* ---- arguments; those that return false have written an error ---- */

static bool parse_number(struct exec *x, uint32_t i, const char *otherwise, double *ret)
{
    if (slice_to_double(x->argv[i], ret))
        return true;
    reply_error(&x->r, otherwise);
    return false;
}

static bool parse_point(struct exec *x, uint32_t i, struct geo_point *ret)
{
    static const char none[] = "ERR value is not a valid float";
    char text[800]; /* room for the digits of two doubles */

    if (!parse_number(x, i, none, &ret->longitude) || !parse_number(x, i + 1, none, &ret->latitude))
        return false;
    if (geo_point_ok(*ret))
        return true;
    snprintf(text, sizeof(text), "ERR invalid longitude,latitude pair %f,%f", ret->longitude, ret->latitude);
    reply_error(&x->r, text);
    return false;
}

static bool parse_unit(struct exec *x, uint32_t i, double *ret)
{
    static const struct {
        const char *word;
        double meters;
    } units[] = {{"m", 1}, {"km", 1000}, {"ft", 0.3048}, {"mi", 1609.34}};

    for (unsigned k = 0; k < ARRAY_LEN(units); k++) {
        if (exec_arg_is(x, i, units[k].word)) {
            *ret = units[k].meters;
            return true;
        }
    }
    reply_error(&x->r, "ERR unsupported unit provided. please use M, KM, FT, MI");
    return false;
}

static bool parse_circle(struct exec *x, uint32_t i, struct geo_area *a)
{
    if (!parse_number(x, i, "ERR need numeric radius", &a->radius))
        return false;
    if (a->radius < 0) {
        reply_error(&x->r, "ERR radius cannot be negative");
        return false;
    }
    return parse_unit(x, i + 1, &a->unit);
}

static bool parse_box(struct exec *x, uint32_t i, struct geo_area *a)
{
    if (!parse_number(x, i, "ERR need numeric width", &a->width) ||
        !parse_number(x, i + 1, "ERR need numeric height", &a->height))
        return false;
    if (a->width < 0 || a->height < 0) {
        reply_error(&x->r, "ERR height or width cannot be negative");
        return false;
    }
    a->is_box = true;
    return parse_unit(x, i + 2, &a->unit);
}

static bool parse_polygon(struct exec *x, uint32_t i, struct geo_polygon *polygon)
{
    int64_t count;

    if (!slice_to_i64(x->argv[i], &count) || count > GEO_VERTICES_MAX) {
        reply_error(&x->r, "ERR invalid number of vertices");
        return false;
    }
    if (count < 3 || 2 * count >= x->argc - i) {
        reply_error(&x->r, "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
        return false;
    }
    polygon->count = (uint32_t)count;
    polygon->vertices = mem_calloc(polygon->count, sizeof(polygon->vertices[0]));
    for (uint32_t k = 0; k < polygon->count; k++)
        if (!parse_point(x, i + 1 + 2 * k, &polygon->vertices[k]))
            return false;
    return true;
}

/* ---- GEOADD ---- */

void cmd_geoadd(struct exec *x)
{
    unsigned flags = 0, flag;
    struct kv_scored *items;
    uint32_t at = 2, n;

    for (; at < x->argc; at++) {
        flag = exec_arg_is(x, at, "nx")   ? KV_ZADD_NX
               : exec_arg_is(x, at, "xx") ? KV_ZADD_XX
               : exec_arg_is(x, at, "ch") ? EXEC_ADD_CHANGED
                                          : 0;
        if (flag == 0)
            break;
        flags |= flag;
    }
    n = (x->argc - at) / 3;
    if (n == 0 || (x->argc - at) % 3 != 0 || ((flags & KV_ZADD_NX) && (flags & KV_ZADD_XX))) {
        exec_syntax_error(x);
        return;
    }
    items = mem_alloc(sizeof(items[0]) * n);
    for (uint32_t i = 0; i < n; i++, at += 3) {
        struct geo_point p;

        if (!parse_point(x, at, &p)) {
            mem_free(items);
            return;
        }
        items[i] = (struct kv_scored){x->argv[at + 2], geo_score(p)};
    }
    exec_add_scored(x, items, n, flags);
    mem_free(items);
}

/* ---- GEODIST, GEOHASH, GEOPOS ---- */

/* Four decimals, rounded via a scaled integer as in Redis. */
static void reply_distance(struct reply *r, double distance)
{
    long long v = llrint(distance * 10000);
    unsigned long long size = v < 0 ? 0 - (unsigned long long)v : (unsigned long long)v;
    char text[40];
    int n = snprintf(text, sizeof(text), "%s%llu.%04llu", v < 0 ? "-" : "", size / 10000, size % 10000);

    reply_bulk(r, slice_of(text, (size_t)n));
}

static void reply_degrees(struct reply *r, double v)
{
    char text[40];
    size_t n = number_text(text, sizeof(text), (long double)v);

    if (r->proto != 3) {
        reply_bulk(r, slice_of(text, n));
        return;
    }
    buf_put_u8(r->out, ',');
    buf_put(r->out, text, n);
    REPLY_LIT(r, "\r\n");
}

static void reply_point(struct reply *r, struct geo_point p)
{
    reply_array(r, 2);
    reply_degrees(r, p.longitude);
    reply_degrees(r, p.latitude);
}

void cmd_geodist(struct exec *x)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    double unit = 1, from, to;
    int err;

    if (x->argc == 5 && !parse_unit(x, 4, &unit))
        return;
    if (x->argc > 5) {
        exec_syntax_error(x);
        return;
    }
    err = kv_zset_score(kv, x->argv[1], x->argv[2], &from);
    if (err == 0)
        err = kv_zset_score(kv, x->argv[1], x->argv[3], &to);
    if (err == 0)
        reply_distance(&x->r, geo_distance(geo_point_of(from), geo_point_of(to)) / unit);
    else if (err == ERR_NOT_FOUND)
        reply_null(&x->r);
    else
        reply_err(&x->r, err);
}

/* Calls `emit` for each requested member, or `none` if it is missing. */
static void reply_members(struct exec *x, void (*emit)(struct reply *r, struct geo_point p),
                          void (*none)(struct reply *r))
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    uint64_t n;
    int err = kv_elements_len(kv, x->argv[1], KV_ZSET, &n);
    double score;

    if (err != 0) {
        reply_err(&x->r, err);
        return;
    }
    reply_array(&x->r, x->argc - 2);
    for (uint32_t i = 2; i < x->argc; i++) {
        if (kv_zset_score(kv, x->argv[1], x->argv[i], &score) == 0)
            emit(&x->r, geo_point_of(score));
        else
            none(&x->r);
    }
}

static void reply_hash(struct reply *r, struct geo_point p)
{
    char text[GEO_HASH_LEN];

    geo_hash(p, text);
    reply_bulk(r, slice_of(text, sizeof(text)));
}

void cmd_geohash(struct exec *x)
{
    reply_members(x, reply_hash, reply_null);
}

void cmd_geopos(struct exec *x)
{
    reply_members(x, reply_point, reply_null_array);
}

/* ---- searching ---- */

struct found {
    struct slice member; /* borrowed from the keyspace */
    double score;
    double key;  /* ascending sort key: the distance, negated for DESC */
    uint64_t at; /* discovery order, to break ties */
};

struct search {
    struct exec *x;
    struct geo_area area;
    struct geo_polygon polygon; /* owned; if it has vertices, `area` has only its center and the unit */
    enum { UNSORTED, NEAREST, FARTHEST } order;
    uint64_t limit; /* COUNT; UINT64_MAX: all */
    bool any;       /* ANY: stop at the first `limit` matches */
    bool with_distance, with_hash, with_coord;
    bool has_center, from_member, has_shape;
    struct slice store; /* data NULL: not stored */
    bool stores_distance;
    struct found *found; /* owned; a max-heap once it has `limit` entries */
    uint64_t n, cap, seen;
    bool starved; /* out of memory; an error was written */
};

static bool comes_first(const struct found *a, const struct found *b)
{
    return a->key < b->key || (a->key == b->key && a->at < b->at);
}

static void sift_down(struct search *s, uint64_t i)
{
    struct found f = s->found[i];

    for (uint64_t below; (below = 2 * i + 1) < s->n; i = below) {
        if (below + 1 < s->n && comes_first(&s->found[below], &s->found[below + 1]))
            below++;
        if (!comes_first(&f, &s->found[below]))
            break;
        s->found[i] = s->found[below];
    }
    s->found[i] = f;
}

static void keep(struct search *s, const struct found *f)
{
    if (s->n == s->limit) {
        if (comes_first(f, &s->found[0])) {
            s->found[0] = *f;
            sift_down(s, 0);
        }
        return;
    }
    if (s->n == s->cap) {
        s->cap = MAX_OF(2 * s->cap, 16ull);
        s->starved = !exec_claim(s->x, s->cap * sizeof(s->found[0]));
        if (s->starved)
            return;
        s->found = mem_realloc(s->found, s->cap * sizeof(s->found[0]));
    }
    s->found[s->n++] = *f;
    for (uint64_t i = s->n == s->limit && !s->any ? s->n / 2 : 0; i > 0; i--)
        sift_down(s, i - 1);
}

static bool has_enough(const struct search *s)
{
    return s->starved || (s->any && s->n == s->limit);
}

static bool is_within(const struct search *s, struct geo_point p, double *ret_distance)
{
    if (s->polygon.count == 0)
        return geo_is_within(&s->area, p, ret_distance);
    *ret_distance = geo_distance(s->area.center, p);
    return geo_polygon_contains(&s->polygon, p);
}

static void check_member(struct slice member, double score, void *arg)
{
    struct search *s = arg;
    struct found f = {.member = member, .score = score, .at = s->seen};

    if (has_enough(s) || !is_within(s, geo_point_of(score), &f.key))
        return;
    if (s->order == FARTHEST)
        f.key = -f.key;
    s->seen++;
    keep(s, &f);
}

static int by_key(const void *a, const void *b)
{
    return comes_first(a, b) ? -1 : 1;
}

/* Fills s->found; false: an error was written, or the command is deferred. */
static bool find(struct search *s, struct slice key)
{
    struct kv_ctx *kv = exec_kv(s->x, key);
    struct geo_range ranges[9];
    unsigned n =
        s->polygon.count != 0 ? geo_polygon_ranges(&s->polygon, ranges) : geo_ranges(&s->area, ranges);
    uint64_t firsts[9], counts[9], candidates = 0;

    for (unsigned i = 0; i < n; i++) {
        struct kv_zrange range = {.by = KV_BY_SCORE,
                                  .min = {.score = ranges[i].from},
                                  .max = {.score = ranges[i].to, .open = true}};

        kv_zset_places(kv, key, &range, &firsts[i], &counts[i]);
        candidates += counts[i];
    }
    if (slow_command_defers(s->x, candidates * (WORK_PER_LOOKUP + (uint64_t)s->polygon.count * 16)))
        return false;
    for (unsigned i = 0; i < n; i++) {
        uint64_t first = firsts[i], count = counts[i], some;

        for (; count > 0 && !has_enough(s); first += some, count -= some) {
            some = MIN_OF(count, 1024ull);
            kv_zset_walk(kv, key, first, some, false, check_member, s);
        }
    }
    if (s->order != UNSORTED && s->n > 1)
        qsort(s->found, s->n, sizeof(s->found[0]), by_key);
    return !s->starved;
}

static void reply_results(struct search *s)
{
    struct reply *r = &s->x->r;
    unsigned more = (unsigned)s->with_distance + s->with_hash + s->with_coord;

    r->refusable = true; /* GEORADIUS may write, but does not here */
    reply_array(r, s->n);
    for (uint64_t i = 0; i < s->n; i++) {
        const struct found *f = &s->found[i];

        if (more != 0)
            reply_array(r, 1 + more);
        reply_bulk(r, f->member);
        if (s->with_distance)
            reply_distance(r, fabs(f->key) / s->area.unit);
        if (s->with_hash)
            reply_int(r, (int64_t)f->score);
        if (s->with_coord)
            reply_point(r, geo_point_of(f->score));
    }
}

static void store(struct search *s, struct slice key, const char *event)
{
    struct kv_scores *result;
    uint64_t len;
    int err;

    kv_elements_len(exec_kv(s->x, key), key, KV_ZSET, &len);
    if (!exec_claim_elements(s->x, key, s->n, len, EXEC_COPIES_STORED))
        return;
    result = kv_scores_new(true);
    for (uint64_t i = 0; i < s->n; i++)
        kv_scores_put(result, s->found[i].member,
                      s->stores_distance ? fabs(s->found[i].key) / s->area.unit : s->found[i].score);
    err = exec_store_scores(s->x, s->store, event, result);
    kv_scores_free(result);
    if (err != 0)
        exec_reply_large(s->x, err);
    else
        reply_int(&s->x->r, (int64_t)s->n);
}

/* ---- GEOSEARCH and the older GEORADIUS ---- */

enum {
    TAKES_SHAPE = 1, /* FROMMEMBER, FROMLONLAT, BYRADIUS, BYBOX */
    STORES = 2,      /* argv[1] is the destination key */
    MAY_STORE = 4,   /* accepts STORE and STOREDIST */
};

/* Writes an error and returns false if the member is missing. A missing key is no error: the result is
 * empty. */
static bool center_on(struct search *s, struct slice key, struct slice member)
{
    struct kv_ctx *kv = exec_kv(s->x, key);
    double score;

    if (kv_key_type(kv, key) == KV_NONE)
        return true;
    if (kv_zset_score(kv, key, member, &score) != 0) {
        reply_error(&s->x->r, "ERR could not decode requested zset member");
        return false;
    }
    s->area.center = geo_point_of(score);
    return true;
}

/* Parses a center or shape option at argv[i]. *ret_more is its argument count, or 0 if it is no such option.
 * Returns false after writing an error. */
static bool parse_shape(struct search *s, struct slice key, uint32_t i, uint32_t *ret_more)
{
    struct exec *x = s->x;
    uint32_t left = x->argc - i - 1;

    *ret_more = 0;
    if (s->polygon.count != 0)
        return true;
    if (exec_arg_is(x, i, "bypolygon") && left >= 2 && !s->has_center && !s->has_shape) {
        if (!parse_polygon(x, i + 1, &s->polygon))
            return false;
        *ret_more = 1 + 2 * s->polygon.count;
        s->has_center = s->has_shape = true;
        s->area = (struct geo_area){.center = geo_polygon_center(&s->polygon), .unit = 1};
        return true;
    }
    if (exec_arg_is(x, i, "frommember") && left >= 1 && (!s->has_center || s->from_member)) {
        *ret_more = 1;
        s->has_center = s->from_member = true;
        return center_on(s, key, x->argv[i + 1]);
    }
    if (exec_arg_is(x, i, "fromlonlat") && left >= 2 && !s->from_member) {
        *ret_more = 2;
        s->has_center = true;
        return parse_point(x, i + 1, &s->area.center);
    }
    if (exec_arg_is(x, i, "byradius") && left >= 2 && !s->area.is_box) {
        *ret_more = 2;
        s->has_shape = true;
        return parse_circle(x, i + 1, &s->area);
    }
    if (exec_arg_is(x, i, "bybox") && left >= 3 && (!s->has_shape || s->area.is_box)) {
        *ret_more = 3;
        s->has_shape = true;
        return parse_box(x, i + 1, &s->area);
    }
    return true;
}

static bool parse_count(struct search *s, uint32_t i)
{
    int64_t n;

    if (!exec_arg_int(s->x, i, &n))
        return false;
    if (n <= 0) {
        reply_error(&s->x->r, "ERR COUNT must be > 0");
        return false;
    }
    s->limit = (uint64_t)n;
    return true;
}

static bool parse_options(struct search *s, struct slice key, uint32_t i, unsigned how)
{
    struct exec *x = s->x;

    for (uint32_t more; i < x->argc; i += 1 + more) {
        bool is_last = i + 1 == x->argc;

        more = 0;
        if (exec_arg_is(x, i, "withdist")) {
            s->with_distance = true;
        } else if (exec_arg_is(x, i, "withhash")) {
            s->with_hash = true;
        } else if (exec_arg_is(x, i, "withcoord")) {
            s->with_coord = true;
        } else if (exec_arg_is(x, i, "any")) {
            s->any = true;
        } else if (exec_arg_is(x, i, "asc") || exec_arg_is(x, i, "desc")) {
            s->order = exec_arg_is(x, i, "asc") ? NEAREST : FARTHEST;
        } else if (exec_arg_is(x, i, "count") && !is_last) {
            more = 1;
            if (!parse_count(s, i + 1))
                return false;
        } else if ((how & MAY_STORE) && !is_last &&
                   (exec_arg_is(x, i, "store") || exec_arg_is(x, i, "storedist"))) {
            more = 1;
            s->stores_distance = exec_arg_is(x, i, "storedist");
            s->store = x->argv[i + 1];
        } else if ((how & STORES) && exec_arg_is(x, i, "storedist")) {
            s->stores_distance = true;
        } else {
            if ((how & TAKES_SHAPE) && !parse_shape(s, key, i, &more))
                return false;
            if (more == 0) {
                exec_syntax_error(x);
                return false;
            }
        }
    }
    return true;
}

/* Rejects conflicting or missing options. */
static bool check(struct search *s, unsigned how)
{
    struct slice name = s->x->argv[0];
    int len = (int)MIN_OF(name.len, (size_t)64);

    if (s->store.data != NULL && (s->with_distance || s->with_hash || s->with_coord))
        reply_errorf(&s->x->r, "ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                     how & STORES ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
    else if (!s->has_center)
        reply_errorf(&s->x->r, "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for %.*s", len,
                     (const char *)name.data);
    else if (!s->has_shape)
        reply_errorf(&s->x->r, "ERR exactly one of BYRADIUS and BYBOX can be specified for %.*s", len,
                     (const char *)name.data);
    else if (s->any && s->limit == UINT64_MAX)
        reply_error(&s->x->r, "ERR the ANY argument requires COUNT argument");
    else
        return true;
    return false;
}

/* The key is argv[at] and options start at argv[options]. GEORADIUS' positional arguments are already in
 * s. */
static void search(struct search *s, uint32_t at, uint32_t options, unsigned how)
{
    struct exec *x = s->x;
    struct slice key = x->argv[at];

    if (!parse_options(s, key, options, how) || !check(s, how))
        return;
    /* COUNT without ANY implies ASC. */
    if (s->limit != UINT64_MAX && !s->any && s->order == UNSORTED)
        s->order = NEAREST;
    if (kv_key_type(exec_kv(x, key), key) == KV_NONE || find(s, key)) {
        if (s->store.data == NULL)
            reply_results(s);
        else
            store(s, key, how & STORES ? "geosearchstore" : "georadiusstore");
    }
    mem_free(s->found);
}

/* Initializes a search. If the key has another type, writes an error and returns false. */
static bool begin(struct exec *x, uint32_t at, struct search *ret)
{
    enum kv_type type = kv_key_type(exec_kv(x, x->argv[at]), x->argv[at]);

    *ret = (struct search){.x = x, .limit = UINT64_MAX};
    if (type == KV_NONE || type == KV_ZSET)
        return true;
    reply_err(&x->r, ERR_WRONG_TYPE);
    return false;
}

void cmd_geosearch(struct exec *x)
{
    struct search s;

    if (begin(x, 1, &s))
        search(&s, 1, 2, TAKES_SHAPE);
    mem_free(s.polygon.vertices);
}

void cmd_geosearchstore(struct exec *x)
{
    struct search s;

    if (!begin(x, 2, &s))
        return;
    s.store = x->argv[1];
    search(&s, 2, 3, TAKES_SHAPE | STORES);
    mem_free(s.polygon.vertices);
}

static void around_point(struct exec *x, unsigned how)
{
    struct search s;

    if (!begin(x, 1, &s) || !parse_point(x, 2, &s.area.center) || !parse_circle(x, 4, &s.area))
        return;
    s.has_center = s.has_shape = true;
    search(&s, 1, 6, how);
}

static void around_member(struct exec *x, unsigned how)
{
    struct search s;

    if (!begin(x, 1, &s) || !center_on(&s, x->argv[1], x->argv[2]))
        return;
    if (kv_key_type(exec_kv(x, x->argv[1]), x->argv[1]) != KV_NONE && !parse_circle(x, 3, &s.area))
        return;
    s.has_center = s.has_shape = true;
    search(&s, 1, 5, how);
}

void cmd_georadius(struct exec *x)
{
    around_point(x, MAY_STORE);
}

void cmd_georadius_ro(struct exec *x)
{
    around_point(x, 0);
}

void cmd_georadiusbymember(struct exec *x)
{
    around_member(x, MAY_STORE);
}

void cmd_georadiusbymember_ro(struct exec *x)
{
    around_member(x, 0);
}
