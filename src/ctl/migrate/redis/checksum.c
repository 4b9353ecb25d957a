/* Reads many keys from both sides in pipelined rounds. The first round fetches type and TTL, and each later
 * round the next page of every unfinished value. Only one reply is in memory at a time.
 *
 * A checksum covers database, name, type, presence of a TTL, and value. Hashes of ordered elements are
 * chained, and those of set and hash elements are added, so encodings and page boundaries do not matter.
 *
 * A key that differs is reread: it or a field may have expired between two replies, and a scan may return an
 * element twice. */
#include "ctl/migrate/redis/checksum.h"

#include <hiredis/hiredis.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "kv/json_value.h"
#include "rdb/crc64.h"

enum { PAGE_BYTES = 64 << 10, PAGE_ELEMENTS = 256, ATTEMPTS = 3, FAILURES_MAX = 5 };
enum { NO_KEY = -2 /* PTTL reply */, EXPIRING_MS = 2000 /* allowed clock skew */ };

enum step { HEAD, STRING, LIST, SET, HASH, ZSET, STREAM, DOCUMENT, BLOOM, DONE };

/* One key on one side. */
struct reading {
    redisContext *c; /* borrowed */
    struct slice key;
    enum step step;
    uint64_t at, sequence; /* an index, a cursor, or the two halves of an entry's id */
    uint64_t sum;
    int64_t ttl_ms;
};

struct link {
    const struct ctl_options *leader; /* borrowed */
    redisContext *c;                  /* owned */
    uint32_t db;
};

struct checksum {
    struct loader *loader; /* borrowed */
    const char *address;   /* borrowed */
    const char *target;    /* borrowed */
    struct link *links;    /* owned */
    size_t links_count;
    struct reading readings[2 * CHECKSUM_KEYS_MAX]; /* source, then target, for each key */
    const struct reading *failed;                   /* borrowed; points into `readings` */
    char why[200];
};

/* ---- sums ---- */

static uint64_t mix_bytes(uint64_t sum, const void *data, size_t len)
{
    return siphash13(data, len, sum, 0);
}

static uint64_t mix_number(uint64_t sum, uint64_t n)
{
    uint8_t bytes[8];

    be64_put(bytes, n);
    return mix_bytes(sum, bytes, sizeof(bytes));
}

static uint64_t mix_reply(uint64_t sum, const redisReply *r)
{
    if (r->type != REDIS_REPLY_ARRAY)
        return mix_bytes(sum, r->str != NULL ? r->str : "", r->len);
    sum = mix_number(sum, r->elements);
    for (size_t i = 0; i < r->elements; i++)
        sum = mix_reply(sum, r->element[i]);
    return sum;
}

/* Hashes the numeric value: Redis versions format scores differently, and some encodings lose the sign of
 * 0. */
static uint64_t mix_score(uint64_t sum, const redisReply *r)
{
    double score = r->str != NULL ? strtod(r->str, NULL) : 0;
    uint64_t bits = 0;

    if (score != 0)
        memcpy(&bits, &score, sizeof(bits));
    return mix_number(sum, bits);
}

/* ---- one key ---- */

static void request_page(const struct reading *g)
{
    const uint8_t *key = g->key.data;
    size_t len = g->key.len;
    unsigned long long at = g->at;

    switch (g->step) {
    case HEAD:
        redisAppendCommand(g->c, "TYPE %b", key, len);
        redisAppendCommand(g->c, "PTTL %b", key, len);
        break;
    case STRING:
        redisAppendCommand(g->c, "GETRANGE %b %llu %llu", key, len, at, at + PAGE_BYTES - 1);
        break;
    case LIST:
        redisAppendCommand(g->c, "LRANGE %b %llu %llu", key, len, at, at + PAGE_ELEMENTS - 1);
        break;
    case SET:
    case HASH:
        redisAppendCommand(g->c, "%s %b %llu COUNT %d", g->step == SET ? "SSCAN" : "HSCAN", key, len, at,
                           PAGE_ELEMENTS);
        break;
    case ZSET:
        redisAppendCommand(g->c, "ZRANGE %b %llu %llu WITHSCORES", key, len, at, at + PAGE_ELEMENTS - 1);
        break;
    case STREAM:
        redisAppendCommand(g->c, "XRANGE %b %llu-%llu + COUNT %d", key, len, at,
                           (unsigned long long)g->sequence, PAGE_ELEMENTS);
        break;
    case DOCUMENT:
        redisAppendCommand(g->c, "JSON.GET %b", key, len);
        break;
    case BLOOM:
        redisAppendCommand(g->c, "BF.SCANDUMP %b %llu", key, len, at);
        break;
    case DONE:
        break;
    }
}

/* These return false if the reply has an unexpected shape. */
static bool on_head(struct reading *g, const redisReply *type, const redisReply *ttl)
{
    static const char *const types[] = {
        [STRING] = "string", [LIST] = "list",          [SET] = "set",        [HASH] = "hash", [ZSET] = "zset",
        [STREAM] = "stream", [DOCUMENT] = "ReJSON-RL", [BLOOM] = "MBbloom--"};

    if (type->type != REDIS_REPLY_STATUS || ttl->type != REDIS_REPLY_INTEGER)
        return false;
    g->ttl_ms = ttl->integer;
    g->sum = mix_number(mix_reply(g->sum, type), g->ttl_ms >= 0);
    g->step = STRING;
    while (g->step < DONE && strcmp(type->str, types[g->step]) != 0)
        g->step++;
    return true;
}

static bool on_bytes(struct reading *g, const redisReply *r)
{
    g->sum = mix_reply(g->sum, r);
    g->at += PAGE_BYTES;
    if (r->len < PAGE_BYTES)
        g->step = DONE;
    return r->type == REDIS_REPLY_STRING;
}

static bool on_scan(struct reading *g, const redisReply *r)
{
    size_t width = g->step == HASH ? 2 : 1;
    const redisReply *page;

    if (r->elements != 2 || r->element[0]->str == NULL)
        return false;
    page = r->element[1];
    for (size_t i = 0; i + width <= page->elements; i += width) {
        uint64_t one = mix_reply(0, page->element[i]);

        g->sum += width == 2 ? mix_reply(one, page->element[i + 1]) : one;
    }
    g->at = strtoull(r->element[0]->str, NULL, 10);
    if (g->at == 0)
        g->step = DONE;
    return true;
}

/* Redis before 6.2 has no exclusive ranges, so compute the next id. */
static bool seek_after(struct reading *g, const redisReply *entry)
{
    char *end;

    if (entry->elements != 2 || entry->element[0]->str == NULL)
        return false;
    g->at = strtoull(entry->element[0]->str, &end, 10);
    if (*end != '-')
        return false;
    g->sequence = strtoull(end + 1, NULL, 10) + 1;
    if (g->sequence == 0 && ++g->at == 0)
        g->step = DONE;
    return true;
}

static bool on_range(struct reading *g, const redisReply *r)
{
    bool scored = g->step == ZSET;

    for (size_t i = 0; i < r->elements; i++)
        g->sum = scored && i % 2 == 1 ? mix_score(g->sum, r->element[i]) : mix_reply(g->sum, r->element[i]);
    g->at += PAGE_ELEMENTS;
    if (r->elements < PAGE_ELEMENTS * (scored ? 2U : 1U))
        g->step = DONE;
    else if (g->step == STREAM)
        return seek_after(g, r->element[r->elements - 1]);
    return r->type == REDIS_REPLY_ARRAY;
}

/* Hashes the parsed value, because versions of Redis format numbers differently. */
static bool on_document(struct reading *g, const redisReply *r)
{
    struct doc_syntax_error why;
    struct doc_value root;
    struct buf cbor = {0};

    g->step = DONE;
    if (doc_parse(slice_of(r->str, r->len), NULL, &root, &why) != 0) {
        g->sum = mix_reply(g->sum, r);
        return true;
    }
    doc_put_cbor(&cbor, &root);
    g->sum = mix_bytes(g->sum, cbor.data, cbor.len);
    doc_fini(&root);
    buf_fini(&cbor);
    return true;
}

/* A CRC does not depend on the chunk size. */
static bool on_chunk(struct reading *g, const redisReply *r)
{
    if (r->elements != 2 || r->element[0]->type != REDIS_REPLY_INTEGER)
        return false;
    g->at = (uint64_t)r->element[0]->integer;
    if (g->at == 0)
        g->step = DONE;
    else
        g->sum = crc64(g->sum, r->element[1]->str, r->element[1]->len);
    return true;
}

static bool on_page(struct reading *g, const redisReply *r)
{
    switch (g->step) {
    case STRING:
        return on_bytes(g, r);
    case SET:
    case HASH:
        return on_scan(g, r);
    case DOCUMENT:
        return on_document(g, r);
    case BLOOM:
        return on_chunk(g, r);
    default:
        return on_range(g, r);
    }
}

static bool says_key_was_replaced(const char *error)
{
    return strncmp(error, "WRONGTYPE ", 10) == 0 || strcmp(error, "ERR not found") == 0 ||
           strcmp(error, "Existing key has wrong Redis type") == 0;
}

static bool fail(struct checksum *s, const struct reading *g, const char *why)
{
    s->failed = g;
    snprintf(s->why, sizeof(s->why), "%s", why);
    return false;
}

static bool read_reply(struct checksum *s, struct reading *g)
{
    redisReply *r = NULL, *ttl = NULL;
    bool ok = true;

    if (redisGetReply(g->c, (void **)&r) != REDIS_OK ||
        (g->step == HEAD && redisGetReply(g->c, (void **)&ttl) != REDIS_OK))
        ok = fail(s, g, g->c->errstr);
    else if (r->type == REDIS_REPLY_ERROR && says_key_was_replaced(r->str))
        g->step = DONE; /* it was replaced meanwhile, and differs */
    else if (r->type == REDIS_REPLY_ERROR)
        ok = fail(s, g, r->str);
    else if (ttl != NULL && ttl->type == REDIS_REPLY_ERROR)
        ok = fail(s, g, ttl->str);
    else if (!(ttl != NULL ? on_head(g, r, ttl) : on_page(g, r)))
        ok = fail(s, g, "unexpected reply");
    freeReplyObject(r);
    freeReplyObject(ttl);
    return ok;
}

/* ---- connections to the leaders ---- */

static void drop_links(struct checksum *s)
{
    while (s->links_count > 0)
        redisFree(s->links[--s->links_count].c);
}

static bool connect_leader(struct checksum *s, struct reading *g, uint32_t db)
{
    const struct ctl_options *leader = nodes_leader_of(s->loader->nodes, g->key);
    struct link *l;
    redisReply *r;
    size_t i = 0;
    int code;
    bool ok;

    while (i < s->links_count && s->links[i].leader != leader)
        i++;
    if (i == s->links_count) {
        redisContext *c = client_connect(leader, true, &code);

        if (c == NULL)
            return fail(s, g, "a node cannot be reached");
        s->links = mem_realloc(s->links, (i + 1) * sizeof(s->links[0]));
        s->links[s->links_count++] = (struct link){leader, c, 0};
    }
    l = &s->links[i];
    g->c = l->c;
    if (l->db == db)
        return true;
    l->db = db;
    r = redisCommand(l->c, "SELECT %u", db);
    ok = (r != NULL && r->type == REDIS_REPLY_STATUS) || fail(s, g, "a database cannot be selected");
    freeReplyObject(r);
    return ok;
}

/* ---- many keys ---- */

/* Flushing first lets all servers work in parallel. Errors surface when the reply is read. */
static void flush(redisContext *c)
{
    int done = 0;

    while (done == 0 && redisBufferWrite(c, &done) == REDIS_OK)
        ;
}

/* After a target failure, the source's replies are still read, so that its connection stays usable. */
static void read_all(struct checksum *s, redisContext *redis, size_t n)
{
    bool more = true;

    while (more && s->failed == NULL) {
        more = false;
        for (size_t i = 0; i < n; i++)
            request_page(&s->readings[i]);
        flush(redis);
        for (size_t i = 0; i < s->links_count; i++)
            flush(s->links[i].c);
        for (size_t i = 0; i < n; i++) {
            struct reading *g = &s->readings[i];

            if (g->step == DONE || (s->failed != NULL && g->c != redis))
                continue;
            if (!read_reply(s, g) && g->c == redis)
                return;
            more |= g->step != DONE;
        }
    }
}

static bool read_keys(struct checksum *s, redisContext *redis, uint32_t db, const struct checksum_key *keys,
                      size_t n)
{
    for (unsigned failures = 1;; failures++) {
        s->failed = NULL;
        for (size_t i = 0; i < n && s->failed == NULL; i++) {
            struct reading g = {.key = keys[i].name,
                                .sum = mix_bytes(db, keys[i].name.data, keys[i].name.len)};

            s->readings[2 * i] = s->readings[2 * i + 1] = g;
            s->readings[2 * i].c = redis;
            connect_leader(s, &s->readings[2 * i + 1], db);
        }
        read_all(s, redis, 2 * n);
        if (s->failed == NULL)
            return true;
        if (s->failed->c == redis || failures == FAILURES_MAX)
            break;
        drop_links(s);
        if (!loader_find(s->loader, db, s->failed->key))
            break;
    }
    fprintf(stderr, "gomsgctl: cannot read the values of %s to compute checksums: %s\n",
            s->failed->c == redis ? s->address : s->target, s->why);
    return false;
}

static uint64_t sum_of(const struct reading *g)
{
    return g->ttl_ms == NO_KEY ? 0 : mix_number(g->sum, 0);
}

static bool expires(const struct reading *g)
{
    return g->ttl_ms == NO_KEY || (g->ttl_ms >= 0 && g->ttl_ms <= EXPIRING_MS);
}

bool checksum_keys(struct checksum *s, redisContext *redis, uint32_t db, struct checksum_key *keys, size_t n)
{
    CHECK(n <= CHECKSUM_KEYS_MAX);
    for (int attempt = 0; attempt < ATTEMPTS && n > 0; attempt++) {
        size_t differing = 0; /* they move to the front */

        if (!read_keys(s, redis, db, keys, n))
            return false;
        for (size_t i = 0; i < n; i++) {
            const struct reading *src = &s->readings[2 * i];
            struct checksum_key k = {keys[i].name, sum_of(src), sum_of(src + 1)};

            if (k.source != k.target && expires(src))
                k.source = k.target = 0;
            keys[i] = k;
            if (k.source != k.target) {
                keys[i] = keys[differing];
                keys[differing++] = k;
            }
        }
        n = differing;
    }
    return true;
}

struct checksum *checksum_new(struct loader *m, const char *address, const char *target)
{
    struct checksum *s = mem_calloc(1, sizeof(*s));

    s->loader = m;
    s->address = address;
    s->target = target;
    return s;
}

void checksum_free(struct checksum *s)
{
    if (s == NULL)
        return;
    drop_links(s);
    mem_free(s->links);
    mem_free(s);
}
