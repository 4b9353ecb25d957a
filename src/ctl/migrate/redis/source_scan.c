#include "ctl/migrate/redis/source_scan.h"

#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>

#include "ctl/migrate/redis/replication_client.h"

enum { PAGE_KEYS = 1000, PROBED_DATABASES_MAX = 4096 };

struct scan {
    const struct ctl_options *source; /* borrowed */
    redisContext *c;                  /* owned */
    source_page_fn *fn;
    void *arg;
};

static bool is_type(const redisReply *r, int type)
{
    return r != NULL && r->type == type;
}

static bool report(const struct scan *s, const char *what, const redisReply *r)
{
    fprintf(stderr, "\ngomsgctl: %s: %s: %s\n", replica_name(s->source), what,
            r == NULL                      ? s->c->errstr
            : r->type == REDIS_REPLY_ERROR ? r->str
                                           : "unexpected reply");
    return false;
}

/* ---- keys ---- */

static bool parse_page(const redisReply *r, uint32_t db, struct buf *cursor, struct names *keys)
{
    if (!is_type(r, REDIS_REPLY_ARRAY) || r->elements != 2 || !is_type(r->element[0], REDIS_REPLY_STRING) ||
        !is_type(r->element[1], REDIS_REPLY_ARRAY))
        return false;
    buf_clear(cursor);
    buf_put(cursor, r->element[0]->str, r->element[0]->len);
    for (size_t i = 0; i < r->element[1]->elements; i++) {
        const redisReply *key = r->element[1]->element[i];

        if (!is_type(key, REDIS_REPLY_STRING))
            return false;
        names_add_key(keys, db, slice_of(key->str, key->len));
    }
    return true;
}

static bool scan_selected(const struct scan *s, uint32_t db)
{
    struct buf cursor = {0};
    bool ok;

    buf_put_u8(&cursor, '0');
    do {
        redisReply *r = redisCommand(s->c, "SCAN %b COUNT %d", cursor.data, cursor.len, PAGE_KEYS);
        struct names keys = {0};

        ok = parse_page(r, db, &cursor, &keys) ? s->fn(s->arg, &keys) : report(s, "SCAN", r);
        freeReplyObject(r);
        names_fini(&keys);
    } while (ok && !slice_eq(buf_slice(&cursor), SLICE_LIT("0")));
    buf_fini(&cursor);
    return ok;
}

/* Scans the databases after 0 that INFO keyspace lists. */
static bool scan_listed(const struct scan *s, const char *info)
{
    bool ok = true;

    for (const char *at = strstr(info, "\ndb"); ok && at != NULL; at = strstr(at + 1, "\ndb")) {
        uint32_t db = (uint32_t)strtoul(at + strlen("\ndb"), NULL, 10);
        redisReply *r;

        if (db == 0)
            continue;
        r = redisCommand(s->c, "SELECT %u", db);
        ok = is_type(r, REDIS_REPLY_STATUS) ? scan_selected(s, db) : report(s, "SELECT", r);
        freeReplyObject(r);
    }
    return ok;
}

/* Without INFO, scans the databases after 0 until SELECT fails. */
static bool scan_probed(const struct scan *s)
{
    bool ok = true, exists = true;

    for (uint32_t db = 1; ok && exists && db < PROBED_DATABASES_MAX; db++) {
        redisReply *r = redisCommand(s->c, "SELECT %u", db);

        exists = is_type(r, REDIS_REPLY_STATUS);
        if (exists)
            ok = scan_selected(s, db);
        else if (!is_type(r, REDIS_REPLY_ERROR))
            ok = report(s, "SELECT", r);
        else if (strstr(r->str, "out of range") == NULL && strstr(r->str, "cluster mode") == NULL)
            ok = report(s, "the import needs INFO or SELECT to find all databases", r);
        freeReplyObject(r);
    }
    return ok;
}

bool source_scan_keys(const struct ctl_options *source, source_page_fn *fn, void *arg)
{
    struct scan s = {source, replica_connect(source, false), fn, arg};
    bool ok = s.c != NULL && scan_selected(&s, 0);

    if (ok) {
        redisReply *info = redisCommand(s.c, "INFO keyspace");

        ok = is_type(info, REDIS_REPLY_STRING) ? scan_listed(&s, info->str) : scan_probed(&s);
        freeReplyObject(info);
    }
    redisFree(s.c);
    return ok;
}

/* ---- functions ---- */

static bool copy_library(const redisReply *library, struct loader *to)
{
    for (size_t i = 0; i + 1 < library->elements; i += 2) {
        const redisReply *name = library->element[i], *value = library->element[i + 1];

        if (name->str != NULL && value->str != NULL && strcmp(name->str, "library_code") == 0)
            return loader_library(to, slice_of(value->str, value->len));
    }
    loader_skip(to, 0, SLICE_NONE, "a function library without code");
    return true;
}

static bool info_shows_libraries(redisContext *c)
{
    redisReply *r = redisCommand(c, "INFO memory");
    bool shows = is_type(r, REDIS_REPLY_STRING) && strstr(r->str, "\nnumber_of_libraries:") != NULL &&
                 strstr(r->str, "\nnumber_of_libraries:0") == NULL;

    freeReplyObject(r);
    return shows;
}

bool source_copy_libraries(const struct ctl_options *source, redisContext *c, struct loader *to)
{
    redisReply *r = redisCommand(c, "FUNCTION LIST WITHCODE");
    bool ok = r != NULL;

    if (!is_type(r, REDIS_REPLY_ARRAY)) {
        report(&(struct scan){.source = source, .c = c}, "functions are not imported", r);
        if (ok && info_shows_libraries(c))
            loader_skip(to, 0, SLICE_NONE, "function libraries, because the source refuses FUNCTION LIST");
    }
    for (size_t i = 0; ok && i < r->elements; i++)
        ok = copy_library(r->element[i], to);
    freeReplyObject(r);
    return ok;
}
