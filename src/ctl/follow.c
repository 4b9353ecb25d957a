/* The Redis sends its file as it would to a replica; its keys are imported. Meanwhile and from then on it
 * tells what it writes: each key that changed is copied again, whole, which needs no command to be understood
 * and is right however often it is done. When the applications have stopped writing there, the last changes
 * are copied, and both sides are compared: the numbers of their keys, and checksums. */
#include "ctl/follow.h"

#include <errno.h>
#include <hiredis/hiredis.h>
#include <jansson.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "ctl/checksum.h"
#include "ctl/client.h"
#include "ctl/import.h"
#include "ctl/render.h"
#include "ctl/replica.h"
#include "kv/kv.h"

enum {
    AT_ONCE = 200,
    NAP_MS = 20,
    FAMILIES_MAX = 1000,
    FAMILIES_SHOWN = 40,
    KEYS_NAMED = 10,
    NAME_MAX_BYTES = 200
};

struct follow {
    const char *address;
    struct replica *replica;
    redisContext *redis; /* for what is asked here */
    struct intake intake;
    uint32_t db;   /* that is selected there */
    bool absolute; /* it knows PEXPIRETIME */
    bool once, no_checksum;
    uint64_t copied; /* keys that changed */
};

static volatile sig_atomic_t stopping;

static void stop(int number)
{
    (void)number;
    stopping = 1;
}

static bool said(const struct follow *f, const redisReply *r)
{
    fprintf(stderr, "\ngomsgctl: %s: %s\n", f->address,
            r == NULL        ? f->redis->errstr
            : r->str != NULL ? r->str
                             : "an answer that was not expected");
    return false;
}

/* ---- keys that changed ---- */

static void ask(struct follow *f, uint32_t db, struct slice key)
{
    if (db != f->db)
        redisAppendCommand(f->redis, "SELECT %d", (int)db);
    f->db = db;
    redisAppendCommand(f->redis, f->absolute ? "PEXPIRETIME %b" : "PTTL %b", key.data, key.len);
    redisAppendCommand(f->redis, "DUMP %b", key.data, key.len);
}

static bool place(struct follow *f, uint32_t db, struct slice key, int64_t time, struct slice payload)
{
    struct rdb_item item = {.what = RDB_KEY, .db = db, .key = key};
    struct reader r, ahead;

    if (rdb_payload_open(payload, &item.type, &r) == 0) {
        ahead = r;
        item.value = slice_of(r.p, reader_left(&r));
        if (time >= 0)
            item.expire_at_ms = f->absolute ? time : time + clock_wall_ms();
        if (rdb_value_skip(&ahead, item.type, &item.value_bytes) == 0)
            return intake_key(&f->intake, &item);
    }
    intake_leave_out(&f->intake, db, key, "its value has a form that is not known");
    return true;
}

static bool take_answer(struct follow *f, uint32_t db, struct slice key)
{
    redisReply *time = NULL, *value = NULL;
    bool ok;

    if (db != f->db) {
        ok = redisGetReply(f->redis, (void **)&value) == REDIS_OK && value->type == REDIS_REPLY_STATUS;
        if (!ok)
            said(f, value);
        freeReplyObject(value);
        if (!ok)
            return false;
        value = NULL;
    }
    f->db = db;
    if (redisGetReply(f->redis, (void **)&time) != REDIS_OK || time->type != REDIS_REPLY_INTEGER)
        ok = said(f, time);
    else if (redisGetReply(f->redis, (void **)&value) != REDIS_OK ||
             (value->type != REDIS_REPLY_STRING && value->type != REDIS_REPLY_NIL))
        ok = said(f, value);
    else
        ok = value->type == REDIS_REPLY_NIL
                 ? intake_delete(&f->intake, db, key)
                 : place(f, db, key, time->integer, slice_of(value->str, value->len));
    freeReplyObject(time);
    freeReplyObject(value);
    f->copied++;
    return ok;
}

/* The connection for questions may have been idle for long. */
static bool renew(struct follow *f)
{
    int renewed = replica_renew(f->address, &f->redis);

    if (renewed > 0)
        f->db = 0;
    return renewed >= 0;
}

static bool copy(struct follow *f, const struct names *changed)
{
    struct reader asked = reader_of(buf_slice(&changed->all)), told = asked;
    uint32_t db, selected;
    struct slice key;

    if (!renew(f))
        return false;
    while (reader_left(&told) > 0) {
        selected = f->db;
        for (int i = 0; i < AT_ONCE && reader_left(&asked) > 0; i++) {
            names_split_key(reader_lslice(&asked), &db, &key);
            ask(f, db, key);
        }
        f->db = selected; /* the answers go the same way */
        while (told.p < asked.p) {
            names_split_key(reader_lslice(&told), &db, &key);
            if (!take_answer(f, db, key))
                return false;
        }
    }
    return nodes_finish(f->intake.nodes) && f->intake.fatal == NULL;
}

/* How much the Redis has told its replicas; -1: no answer, which was said. */
static int64_t told_so_far(struct follow *f)
{
    redisReply *r = renew(f) ? redisCommand(f->redis, "INFO replication") : NULL;
    const char *at = r == NULL || r->str == NULL ? NULL : strstr(r->str, "master_repl_offset:");
    int64_t offset = at == NULL ? -1 : strtoll(strchr(at, ':') + 1, NULL, 10);

    if (offset < 0)
        said(f, r);
    freeReplyObject(r);
    return offset;
}

static bool follow(struct follow *f)
{
    struct timespec nap = {0, NAP_MS * 1000000};
    struct names changed = {0};
    int64_t last = -1;
    bool ok = true;

    while (ok) {
        int64_t heard = replica_take(f->replica, &changed);

        if (last >= 0 && heard >= last && changed.n == 0)
            break;
        if (replica_trouble(f->replica) != NULL) {
            fprintf(stderr, "\ngomsgctl: %s: %s\n", f->address, replica_trouble(f->replica));
            ok = false;
        } else if (changed.n != 0) {
            ok = copy(f, &changed);
            names_clear(&changed);
        } else {
            nanosleep(&nap, NULL);
        }
        if (stopping && last < 0 && ok) {
            last = told_so_far(f);
            ok = last >= 0;
        }
    }
    names_fini(&changed);
    return ok;
}

/* ---- comparing ---- */

enum { THERE, HERE, SUM_THERE, SUM_HERE, DIFFERING, FIGURES };

/* Keys by what stands in front of their first colon. */
struct families {
    json_t *counts; /* name: an array of FIGURES */
    size_t side;    /* that is counted now */
    unsigned databases;
    struct checksum *checksum; /* owned; NULL: values are not read now */
    uint64_t differing;        /* keys */
    struct buf named;          /* the first of them */
};

static json_t *family_of(struct families *s, struct slice key)
{
    const uint8_t *colon = memchr(key.data, ':', key.len);
    char *name = colon == NULL ? mem_strdup("(no colon)")
                               : render_name(slice_of(key.data, (size_t)(colon - key.data) + 1));
    json_t *counts = json_object_get(s->counts, name);

    if (counts == NULL && json_object_size(s->counts) >= FAMILIES_MAX)
        counts = json_object_get(s->counts, "(others)");
    if (counts == NULL) {
        counts = json_pack("[i, i, i, i, i]", 0, 0, 0, 0, 0);
        json_object_set_new(s->counts, json_object_size(s->counts) >= FAMILIES_MAX ? "(others)" : name,
                            counts);
    }
    mem_free(name);
    return counts;
}

static uint64_t figure(const json_t *family, size_t which)
{
    return (uint64_t)json_integer_value(json_array_get(family, which));
}

static void add(json_t *family, size_t which, uint64_t n)
{
    json_integer_set(json_array_get(family, which), (json_int_t)(figure(family, which) + n));
}

static void count_key(struct families *s, unsigned db, const struct checksum_key *k)
{
    json_t *family = family_of(s, k->name);
    char *name;

    add(family, s->side, 1);
    add(family, SUM_THERE, k->there);
    add(family, SUM_HERE, k->here);
    if (k->there == k->here)
        return;
    add(family, DIFFERING, 1);
    if (s->differing++ >= KEYS_NAMED)
        return;
    name = render_name(slice_of(k->name.data, MIN_OF(k->name.len, (size_t)NAME_MAX_BYTES)));
    buf_printf(&s->named, " %s", name);
    if (db != 0)
        buf_printf(&s->named, " (database %u)", db);
    mem_free(name);
}

static bool count_page(struct families *s, redisContext *c, unsigned db, const redisReply *page)
{
    struct checksum_key keys[CHECKSUM_KEYS_MAX];

    for (size_t at = 0; at < page->elements; at += ARRAY_LEN(keys)) {
        size_t n = MIN_OF(page->elements - at, ARRAY_LEN(keys));

        for (size_t i = 0; i < n; i++)
            keys[i] = (struct checksum_key){
                .name = slice_of(page->element[at + i]->str, page->element[at + i]->len)};
        if (s->checksum != NULL && !checksum_keys(s->checksum, c, db, keys, n))
            return false;
        for (size_t i = 0; i < n; i++)
            count_key(s, db, &keys[i]);
    }
    return true;
}

static bool select_database(redisContext *c, unsigned db)
{
    redisReply *r = redisCommand(c, "SELECT %u", db);
    bool ok = r != NULL && r->type == REDIS_REPLY_STATUS;

    freeReplyObject(r);
    return ok;
}

/* False: it was said why. */
static bool count_keys(struct families *s, redisContext *c, const char *whose)
{
    char *cursor = mem_strdup("0");
    bool ok = true;

    for (unsigned db = 0; db < s->databases && ok && select_database(c, db); db++) {
        do {
            redisReply *r = redisCommand(c, "SCAN %s COUNT 1000", cursor);

            ok = r != NULL && r->type == REDIS_REPLY_ARRAY && r->elements == 2;
            if (!ok)
                fprintf(stderr, "gomsgctl: the keys of %s cannot be counted: %s\n", whose,
                        r == NULL        ? c->errstr
                        : r->str != NULL ? r->str
                                         : "an answer that was not expected");
            ok = ok && count_page(s, c, db, r->element[1]);
            mem_free(cursor);
            cursor = mem_strdup(ok ? r->element[0]->str : "0");
            freeReplyObject(r);
        } while (ok && strcmp(cursor, "0") != 0);
    }
    mem_free(cursor);
    if (ok && c->err != 0)
        fprintf(stderr, "gomsgctl: the keys of %s cannot be counted: %s\n", whose, c->errstr);
    return ok && c->err == 0;
}

static bool count_here(void *arg, const struct ctl_options *o)
{
    struct families *s = arg;
    int code;
    redisContext *c = client_connect(o, false, &code);
    bool ok = c != NULL && count_keys(s, c, "this server");

    redisFree(c);
    return ok;
}

static int by_count(const void *a, const void *b)
{
    json_int_t x = json_integer_value(json_object_get(*(json_t *const *)a, "there"));
    json_int_t y = json_integer_value(json_object_get(*(json_t *const *)b, "there"));

    return x < y ? 1 : x > y ? -1 : 0;
}

static json_t *row_of(const struct families *s, const char *name, const json_t *family)
{
    json_t *row = json_pack("{s:s, s:O, s:O}", "family", name, "there", json_array_get(family, THERE), "here",
                            json_array_get(family, HERE));

    if (s->checksum == NULL)
        return row;
    json_object_set_new(row, "there_checksum",
                        json_sprintf("%016llx", (unsigned long long)figure(family, SUM_THERE)));
    json_object_set_new(row, "here_checksum",
                        json_sprintf("%016llx", (unsigned long long)figure(family, SUM_HERE)));
    json_object_set(row, "differing", json_array_get(family, DIFFERING));
    return row;
}

/* The families with the most keys, those that differ, and all together. */
static json_t *rows_of(const struct families *s, bool *ret_missing)
{
    json_t **all = mem_calloc(json_object_size(s->counts) + 1, sizeof(json_t *)), *rows = json_array(),
           *total = json_pack("[i, i, i, i, i]", 0, 0, 0, 0, 0), *counts;
    const char *name;
    size_t n = 0;

    json_object_foreach (s->counts, name, counts) {
        for (size_t i = 0; i < FIGURES; i++)
            add(total, i, figure(counts, i));
        all[n++] = row_of(s, name, counts);
    }
    qsort(all, n, sizeof(all[0]), by_count);
    for (size_t i = 0; i < n; i++) {
        if (i < FAMILIES_SHOWN || json_integer_value(json_object_get(all[i], "differing")) != 0)
            json_array_append(rows, all[i]);
        json_decref(all[i]);
    }
    json_array_append_new(rows, row_of(s, "all keys", total));
    mem_free(all);
    *ret_missing = figure(total, HERE) < figure(total, THERE);
    json_decref(total);
    return rows;
}

#define COUNTS "family:FAMILY:s|there:REDIS:n|here:HERE:n"
#define CHECKSUMS "|there_checksum:REDIS-SUM:s|here_checksum:HERE-SUM:s|differing:DIFFERING:n"

/* False: here are fewer keys than there, or some differ, or they could not be read, which was said.
 *
 * The Redis is counted last, so that a key that expires in between is not missed here. The checksums are of
 * its keys on both sides: others may be here rightly, as those of another master. */
static bool compare(struct follow *f, const struct ctl_options *o)
{
    struct families s = {.counts = json_object(),
                         .side = HERE,
                         .databases = nodes_are_cluster(f->intake.nodes) ? 1 : KV_DATABASES};
    bool ok = nodes_each_leader(f->intake.nodes, count_here, &s), missing = false;
    json_t *rows;

    s.side = THERE;
    s.checksum = f->no_checksum ? NULL : checksum_new(&f->intake, f->address);
    ok = ok && renew(f) && count_keys(&s, f->redis, f->address);
    if (ok) {
        rows = rows_of(&s, &missing);
        if (o->json)
            render_as_json(rows);
        else
            render_table(rows, f->no_checksum ? COUNTS : COUNTS CHECKSUMS, o->style);
        json_decref(rows);
    }
    if (missing)
        fprintf(stderr, "gomsgctl: here are fewer keys than in %s\n", f->address);
    if (s.differing != 0)
        fprintf(stderr, "gomsgctl: keys of %s that differ or are missing here: %llu:%.*s%s\n", f->address,
                (unsigned long long)s.differing, (int)s.named.len, (const char *)s.named.data,
                s.differing > KEYS_NAMED ? " ..." : "");
    checksum_free(s.checksum);
    buf_fini(&s.named);
    json_decref(s.counts);
    return ok && !missing && s.differing == 0;
}

/* ---- the whole ---- */

static bool move(struct follow *f, const struct ctl_options *o)
{
    const struct sigaction act = {.sa_handler = stop, .sa_flags = SA_RESTART | SA_RESETHAND};
    struct import_file file;
    redisReply *r = redisCommand(f->redis, "PEXPIRETIME x");
    int fd;

    f->absolute = r != NULL && r->type == REDIS_REPLY_INTEGER;
    freeReplyObject(r);
    f->replica = replica_open(f->address, &fd);
    if (f->replica == NULL || !replica_follow(f->replica) || !import_map(fd, f->address, &file) ||
        !import_check(&file) || !import_send(&f->intake, &file))
        return false;
    stopping = f->once;
    sigaction(SIGINT, &act, NULL);
    sigaction(SIGTERM, &act, NULL);
    if (!f->once)
        fprintf(stderr,
                "gomsgctl: the keys of %s are here, and so is what changes from now on; when the "
                "applications have stopped writing there: Ctrl-C, or kill -INT %d\n",
                f->address, (int)getpid());
    if (!follow(f))
        return false;
    signal(SIGINT, SIG_DFL);
    signal(SIGTERM, SIG_DFL);
    fprintf(stderr, "gomsgctl: all is here, with %llu changes: %s\n", (unsigned long long)f->copied,
            f->no_checksum
                ? "the applications may go on here; counting the keys of both"
                : "comparing the values of both; a key that is written before that ends will differ");
    if (replica_has_news(f->replica))
        fprintf(stderr, "gomsgctl: functions have changed in %s meanwhile: load them here, too\n",
                f->address);
    return compare(f, o);
}

int import_redis_main(const struct ctl_options *o, int argc, char *const *argv)
{
    struct follow f = {.address = argv[argc - 1], .redis = replica_connect(argv[argc - 1])};
    int code = EXIT_UNREACHABLE;

    if (f.redis == NULL)
        return code;
    for (int i = 0; i < argc - 1; i++) {
        f.once |= strcmp(argv[i], "--once") == 0;
        f.no_checksum |= strcmp(argv[i], "--no-checksum") == 0;
    }
    if (intake_open(&f.intake, o, true, &code)) {
        code = move(&f, o) && f.intake.reasons_count == 0 ? EXIT_DONE : EXIT_REFUSED;
        intake_tell_left_out(&f.intake);
        intake_close(&f.intake);
    }
    replica_free(f.replica);
    redisFree(f.redis);
    return code;
}
