/* Live key migration. Redis sends its RDB file as it would to a replica, and the keys are imported. The
 * replication stream then shows which keys change, and each is copied again in full. That is idempotent and
 * needs no knowledge of the commands. After the applications stop writing to the source, the last changes are
 * copied, and key counts and checksums are compared.
 *
 * An export swaps the sides, and each leader node is a source. If a source disconnects, all sources do a full
 * resync, and keys missing from the new RDB files are deleted at the target.
 *
 * If the source forbids replication, all keys are listed with SCAN and copied, and again at the cut-over. */
#include "ctl/migrate/redis/live_migrate.h"

#include <errno.h>
#include <hiredis/hiredis.h>
#include <jansson.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "ctl/migrate/redis/checksum.h"
#include "ctl/client/admin_client.h"
#include "ctl/migrate/redis/index_copy.h"
#include "ctl/migrate/redis/rdb_import.h"
#include "ctl/migrate/redis/redis_users.h"
#include "ctl/migrate/redis/source_scan.h"
#include "ctl/progress.h"
#include "ctl/render.h"
#include "ctl/migrate/redis/replication_client.h"
#include "ctl/migrate/migrate_common.h"
#include "kv/kv.h"

enum {
    PIPELINE_DEPTH = 200,
    IDLE_MS = 20,
    RETRY_MS = 300,
    SOURCES_MAX = 64,
    FAMILIES_MAX = 1000,
    FAMILIES_SHOWN = 40,
    KEYS_NAMED = 10,
    NAME_MAX_BYTES = 200
};

struct source {
    struct follow *follow;             /* borrowed */
    const struct ctl_options *options; /* borrowed */
    struct replica *replica;           /* owned */
    redisContext *redis;               /* owned; for queries */
    struct import_file file;
    uint32_t db;   /* selected on `redis` */
    bool absolute; /* supports PEXPIRETIME */
    bool done;     /* copied up to the cut-over mark */
    bool has_keys; /* in the last scan */
};

struct follow {
    const struct ctl_options *options;
    struct transfer transfer;
    struct redis_users users;
    struct nodes *leaders; /* owned: the sources of an export, or the masters of a Redis Cluster */
    struct source sources[SOURCES_MAX];
    size_t count;
    struct database_map requested_databases;
    struct loader loader;
    struct index_copy indexes;
    struct names ignored_commands; /* FT.* in the replication stream */
    /* Every key sent to the target is in these RDB files from the last full sync, or in `sent`. */
    struct slice files[SOURCES_MAX];
    size_t file_count;
    struct names sent;
    bool exporting, no_checksum, one_master;
    bool from_cluster;
    bool scans;     /* SCAN instead of replication */
    bool forbidden; /* a source refused replication */
    struct progress scan_progress;
    bool unrecoverable; /* a resync cannot help */
    uint64_t copied;    /* keys that changed */
};

static const char *source_name(const struct follow *f)
{
    return f->exporting ? "this server" : f->transfer.peer.server;
}

static const char *target_name(const struct follow *f)
{
    return f->exporting ? f->transfer.peer.server : "this server";
}

static bool fail(const struct source *s, const redisReply *r)
{
    fprintf(stderr, "\ngomsgctl: %s: %s\n", replica_name(s->options),
            r == NULL        ? s->redis->errstr
            : r->str != NULL ? r->str
                             : "unexpected reply");
    return false;
}

static bool is_error(const redisReply *r, const char *text)
{
    return r->type == REDIS_REPLY_ERROR && strstr(r->str, text) != NULL;
}

/* ---- search indexes ---- */

/* Indexes cover only database 0. */
static bool copies_indexes(const struct follow *f)
{
    const struct database_map *map = &f->loader.databases;

    return map->target <= 0 && (!map->skips_others || map->source == 0);
}

static void skip_indexes(struct follow *f)
{
    redisContext *c = replica_connect(&f->transfer.peer, false);
    redisReply *r = c == NULL ? NULL : redisCommand(c, "FT._LIST");

    if (r != NULL && r->elements != 0)
        loader_skip(&f->loader, 0, SLICE_NONE, "search indexes, which cover only database 0");
    freeReplyObject(r);
    redisFree(c);
}

static void sync_indexes(struct follow *f)
{
    const struct ctl_options *sources[SOURCES_MAX] = {0};

    if (f->exporting || !copies_indexes(f))
        return;
    for (size_t i = 0; i < f->count; i++)
        sources[i] = f->sources[i].options;
    f->indexes.has_rdb_names = !f->scans;
    index_copy_sync(&f->indexes, sources, f->count, nodes_leader_of(f->loader.nodes, SLICE_LIT("")));
}

static bool take_index_changes(struct follow *f)
{
    bool changed = false;

    for (size_t i = 0; i < f->count; i++)
        changed |= replica_take_search(f->sources[i].replica, &f->indexes.candidates, &f->ignored_commands);
    return changed;
}

/* Returns whether everything was copied. */
static bool report_indexes(struct follow *f)
{
    for (struct reader r = reader_of(buf_slice(&f->ignored_commands.all)); reader_left(&r) > 0;) {
        struct slice name;
        uint32_t db;
        char *shown;

        names_split_key(reader_lslice(&r), &db, &name);
        shown = render_name(name);
        fprintf(stderr, "gomsgctl: search command not applied: %s\n", shown);
        mem_free(shown);
    }
    if (f->indexes.incomplete)
        fprintf(stderr, "gomsgctl: search indexes were not copied completely; see the messages above\n");
    return !f->indexes.incomplete && f->ignored_commands.index.count == 0;
}

/* ---- keys that changed ---- */

static void request_dump(struct source *s, uint32_t db, struct slice key)
{
    if (db != s->db)
        redisAppendCommand(s->redis, "SELECT %d", (int)db);
    s->db = db;
    redisAppendCommand(s->redis, s->absolute ? "PEXPIRETIME %b" : "PTTL %b", key.data, key.len);
    redisAppendCommand(s->redis, "DUMP %b", key.data, key.len);
}

static bool restore_key(struct source *s, uint32_t db, struct slice key, int64_t time, struct slice payload)
{
    struct rdb_item item = {.what = RDB_KEY, .db = db, .key = key};
    struct reader r, ahead;

    if (rdb_payload_open(payload, &item.type, &r) == 0) {
        ahead = r;
        item.value = slice_of(r.p, reader_left(&r));
        if (time >= 0)
            item.expire_at_ms = s->absolute ? time : time + clock_wall_ms();
        if (rdb_value_skip(&ahead, item.type, &item.value_bytes) == 0)
            return loader_key(&s->follow->loader, &item);
    }
    loader_skip(&s->follow->loader, db, key, "unknown value encoding");
    return true;
}

static bool read_dump(struct source *s, uint32_t db, struct slice key)
{
    redisReply *time = NULL, *value = NULL;
    bool ok;

    if (db != s->db) {
        ok = redisGetReply(s->redis, (void **)&value) == REDIS_OK && value->type == REDIS_REPLY_STATUS;
        if (!ok)
            fail(s, value);
        freeReplyObject(value);
        if (!ok)
            return false;
        value = NULL;
    }
    s->db = db;
    ok = redisGetReply(s->redis, (void **)&time) == REDIS_OK &&
         redisGetReply(s->redis, (void **)&value) == REDIS_OK;
    if (!ok)
        fail(s, NULL);
    else if (is_error(time, "' is a topic"))
        loader_skip(&s->follow->loader, db, key, "a stream that is a topic; use export kafka");
    else if (time->type != REDIS_REPLY_INTEGER)
        ok = fail(s, time);
    else if (value->type != REDIS_REPLY_STRING && value->type != REDIS_REPLY_NIL)
        ok = fail(s, value);
    else
        ok = value->type == REDIS_REPLY_NIL
                 ? loader_delete(&s->follow->loader, db, key)
                 : restore_key(s, db, key, time->integer, slice_of(value->str, value->len));
    freeReplyObject(time);
    freeReplyObject(value);
    s->follow->copied++;
    return ok;
}

/* The query connection may have been closed while idle. */
static bool reconnect(struct source *s)
{
    int renewed = replica_reconnect(s->options, &s->redis);

    if (renewed > 0)
        s->db = 0;
    return renewed >= 0;
}

static bool copy(struct source *s, const struct names *changed)
{
    struct reader asked = reader_of(buf_slice(&changed->all)), answered = asked;
    uint32_t db, selected;
    struct slice key;

    if (!reconnect(s))
        return false;
    while (reader_left(&answered) > 0) {
        selected = s->db;
        for (int i = 0; i < PIPELINE_DEPTH && reader_left(&asked) > 0; i++) {
            names_split_key(reader_lslice(&asked), &db, &key);
            names_add_key(&s->follow->sent, db, key);
            request_dump(s, db, key);
        }
        s->db = selected; /* the replies repeat the same SELECTs */
        while (answered.p < asked.p) {
            names_split_key(reader_lslice(&answered), &db, &key);
            if (!read_dump(s, db, key))
                return false;
        }
    }
    return nodes_finish(s->follow->loader.nodes) && s->follow->loader.fatal == NULL;
}

static bool mark(struct source *s)
{
    const struct follow *f = s->follow;
    char key[48];
    uint64_t nonce;

    do { /* until the key belongs to this source */
        rand_secure(&nonce, sizeof(nonce));
        snprintf(key, sizeof(key), "gomsg-cut-over-%016llx", (unsigned long long)nonce);
    } while (f->exporting && nodes_leader_of(f->leaders, slice_str(key)) != s->options);
    return reconnect(s) && replica_mark(s->replica, s->redis, key);
}

static bool copy_changes(struct source *s, struct names *changed, bool *busy)
{
    bool reached = replica_take(s->replica, changed), ok;

    if (replica_error(s->replica) != NULL) {
        fprintf(stderr, "\ngomsgctl: %s: %s\n", replica_name(s->options), replica_error(s->replica));
        s->follow->unrecoverable |= replica_was_emptied(s->replica);
        return false;
    }
    ok = changed->index.count == 0 || copy(s, changed);
    *busy |= changed->index.count != 0;
    s->done = reached;
    if (changed->index.count != 0)
        names_clear(changed);
    return ok;
}

static bool follow(struct follow *f)
{
    struct names changed = {0};
    bool ok = true, marked = false, done = false;

    while (ok && !done) {
        bool busy = false;

        if (!marked && (f->transfer.once || transfer_is_stopping())) {
            for (size_t i = 0; i < f->count && ok; i++)
                ok = mark(&f->sources[i]);
            marked = true;
        }
        done = true;
        for (size_t i = 0; i < f->count && ok; i++) {
            ok = copy_changes(&f->sources[i], &changed, &busy);
            done &= f->sources[i].done;
        }
        if ((take_index_changes(f) || done) && ok)
            sync_indexes(f);
        redis_users_refresh_if_due(&f->users);
        if (!busy && !done)
            (void)poll(NULL, 0, IDLE_MS);
    }
    names_fini(&changed);
    return ok;
}

/* ---- comparing ---- */

/* Indexes of the statistics kept for each key prefix. */
enum { SOURCE, TARGET, SUM_SOURCE, SUM_TARGET, DIFFERING, STATS };

/* Key statistics grouped by family: the prefix up to the first colon. */
struct families {
    json_t *counts;              /* maps a prefix to an array of STATS numbers */
    size_t side;                 /* the side being counted */
    unsigned first, end;         /* the databases of that side */
    struct checksum *checksum;   /* owned; NULL: values are not read now */
    uint64_t differing;          /* keys */
    struct buf named;            /* names of the first differing keys */
    const struct follow *follow; /* borrowed */
    uint64_t counted[2];         /* by side */
    struct progress bar;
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

static uint64_t stat_of(const json_t *family, size_t which)
{
    return (uint64_t)json_integer_value(json_array_get(family, which));
}

static void add(json_t *family, size_t which, uint64_t n)
{
    json_integer_set(json_array_get(family, which), (json_int_t)(stat_of(family, which) + n));
}

static void count_key(struct families *s, unsigned db, const struct checksum_key *k)
{
    json_t *family = family_of(s, k->name);
    char *name;

    add(family, s->side, 1);
    s->counted[s->side]++;
    if (s->side == SOURCE)
        progress_update(&s->bar, s->counted[SOURCE], s->counted[SOURCE]);
    add(family, SUM_SOURCE, k->source);
    add(family, SUM_TARGET, k->target);
    if (k->source == k->target)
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
        if (s->checksum != NULL &&
            !checksum_keys(s->checksum, c, database_map_target(&s->follow->loader.databases, db), keys, n))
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

/* Prints the error on failure. */
static bool count_keys(struct families *s, redisContext *c, const char *label)
{
    char *cursor = mem_strdup("0");
    bool ok = true;

    for (unsigned db = s->first; db < s->end && ok && (select_database(c, db) || db == 0); db++) {
        do {
            redisReply *r = redisCommand(c, "SCAN %s COUNT 1000", cursor);

            ok = r != NULL && r->type == REDIS_REPLY_ARRAY && r->elements == 2 && r->element[0]->str != NULL;
            if (!ok)
                fprintf(stderr, "gomsgctl: the keys of %s cannot be counted: %s\n", label,
                        r == NULL        ? c->errstr
                        : r->str != NULL ? r->str
                                         : "unexpected reply");
            ok = ok && count_page(s, c, db, r->element[1]);
            mem_free(cursor);
            cursor = mem_strdup(ok ? r->element[0]->str : "0");
            freeReplyObject(r);
        } while (ok && strcmp(cursor, "0") != 0);
    }
    mem_free(cursor);
    if (ok && c->err != 0)
        fprintf(stderr, "gomsgctl: the keys of %s cannot be counted: %s\n", label, c->errstr);
    return ok && c->err == 0;
}

static bool count_target(void *arg, const struct ctl_options *o)
{
    struct families *s = arg;
    int code;
    redisContext *c = client_connect(o, false, &code);
    bool ok = c != NULL && count_keys(s, c, target_name(s->follow));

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
    size_t redis = s->follow->exporting ? TARGET : SOURCE, node = s->follow->exporting ? SOURCE : TARGET;
    json_t *row = json_pack("{s:s, s:O, s:O}", "family", name, "there", json_array_get(family, redis), "here",
                            json_array_get(family, node));

    if (s->checksum == NULL)
        return row;
    json_object_set_new(row, "there_checksum",
                        json_sprintf("%016llx", (unsigned long long)stat_of(family, SUM_SOURCE + redis)));
    json_object_set_new(row, "here_checksum",
                        json_sprintf("%016llx", (unsigned long long)stat_of(family, SUM_SOURCE + node)));
    json_object_set(row, "differing", json_array_get(family, DIFFERING));
    return row;
}

/* Returns rows for the largest families, those that differ, and the total. */
static json_t *rows_of(const struct families *s, bool *ret_missing)
{
    json_t **all = mem_calloc(json_object_size(s->counts) + 1, sizeof(json_t *)), *rows = json_array(),
           *total = json_pack("[i, i, i, i, i]", 0, 0, 0, 0, 0), *counts;
    const char *name;
    size_t n = 0;

    json_object_foreach (s->counts, name, counts) {
        for (size_t i = 0; i < STATS; i++)
            add(total, i, stat_of(counts, i));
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
    *ret_missing = stat_of(total, TARGET) < stat_of(total, SOURCE);
    json_decref(total);
    return rows;
}

static void select_side(struct families *s, size_t side, unsigned databases)
{
    const struct database_map *map = &s->follow->loader.databases;

    s->side = side;
    s->first = (unsigned)MAX_OF(side == TARGET ? map->target : map->source, 0);
    s->end = database_map_is_set(map) ? s->first + 1 : databases;
}

#define COUNTS "family:FAMILY:s|there:REDIS:n|here:HERE:n"
#define CHECKSUMS "|there_checksum:REDIS-SUM:s|here_checksum:HERE-SUM:s|differing:DIFFERING:n"

/* Prints an error and returns false if the target has fewer keys, or keys differ or cannot be read.
 *
 * The source is counted last, so that a key that expires in between is not reported as missing. Checksums
 * cover only the source's keys, because the target may have others, for example from another master. */
static bool compare(struct follow *f, const struct ctl_options *o)
{
    uint32_t on_target = nodes_databases(f->loader.nodes),
             on_source = f->exporting ? nodes_databases(f->leaders) : on_target;
    unsigned databases = MIN_OF(on_source, on_target);
    struct families s = {.counts = json_object(), .follow = f};
    bool ok, missing = false, users_ok = true;
    json_t *rows;

    select_side(&s, TARGET, databases);
    ok = databases != 0 && nodes_each_leader(f->loader.nodes, count_target, &s);
    select_side(&s, SOURCE, databases);
    s.checksum = f->no_checksum ? NULL : checksum_new(&f->loader, source_name(f), target_name(f));
    progress_begin(&s.bar, "comparing", s.counted[TARGET]);
    for (struct source *from = f->sources; ok && from < f->sources + f->count; from++)
        ok = reconnect(from) && count_keys(&s, from->redis, replica_name(from->options));
    progress_end(&s.bar);
    if (ok) {
        users_ok = redis_users_finish(&f->users);
        rows = rows_of(&s, &missing);
        if (!access_report_is_empty(&f->transfer.access))
            json_object_set_new(json_array_get(rows, json_array_size(rows) - 1), "access",
                                access_report_json(&f->transfer.access));
        if (o->json)
            render_as_json(rows);
        else
            render_table(rows, f->no_checksum ? COUNTS : COUNTS CHECKSUMS, o->style);
        json_decref(rows);
        fflush(stdout);
        access_report_print(&f->transfer.access);
    }
    if (missing)
        fprintf(stderr, "gomsgctl: %s has fewer keys than %s\n", target_name(f), source_name(f));
    if (s.differing != 0)
        fprintf(stderr, "gomsgctl: keys of %s that differ or are missing %s: %llu:%.*s%s\n", source_name(f),
                f->exporting ? "there" : "here", (unsigned long long)s.differing, (int)s.named.len,
                (const char *)s.named.data, s.differing > KEYS_NAMED ? " ..." : "");
    checksum_free(s.checksum);
    buf_fini(&s.named);
    json_decref(s.counts);
    return ok && users_ok && !missing && s.differing == 0;
}

/* ---- full sync and resync ---- */

static void unmap(struct slice file)
{
    if (file.data != NULL)
        munmap((void *)file.data, file.len);
}

static void close_sources(struct follow *f)
{
    for (; f->count > 0; f->count--) {
        struct source *s = &f->sources[f->count - 1];

        replica_free(s->replica);
        redisFree(s->redis);
        unmap(s->file.bytes);
    }
    nodes_free(f->leaders);
    f->leaders = NULL;
}

static bool open_source(void *arg, const struct ctl_options *o)
{
    struct follow *f = arg;
    struct source *s = &f->sources[f->count++];
    redisReply *r;
    int fd;

    CHECK(f->count <= SOURCES_MAX);
    *s = (struct source){.follow = f, .options = o, .redis = replica_connect(o, false)};
    if (s->redis == NULL)
        return false;
    r = redisCommand(s->redis, "PEXPIRETIME x");
    s->absolute = f->exporting || (r != NULL && (r->type == REDIS_REPLY_INTEGER || is_error(r, "MOVED ")));
    freeReplyObject(r);
    if (f->scans)
        return true;
    s->replica = replica_open(o, &fd, &f->forbidden);
    return s->replica != NULL && import_map(fd, replica_name(o), &s->file) && replica_follow(s->replica) &&
           import_check(&s->file);
}

/* No ACL can deny HELLO. */
static bool hello_says_cluster(redisContext *c)
{
    redisReply *r = redisCommand(c, "HELLO 2");
    bool says = false;

    for (size_t i = 0; r != NULL && i + 1 < r->elements; i += 2) {
        const char *name = r->element[i]->str, *value = r->element[i + 1]->str;

        says |= name != NULL && value != NULL && strcmp(name, "mode") == 0 && strcmp(value, "cluster") == 0;
    }
    freeReplyObject(r);
    return says;
}

static bool is_cluster_node(redisContext *c)
{
    redisReply *r = redisCommand(c, "INFO cluster");
    bool is = r != NULL && (r->type == REDIS_REPLY_STRING ? strstr(r->str, "cluster_enabled:1") != NULL
                                                          : hello_says_cluster(c));

    freeReplyObject(r);
    return is;
}

static bool open_masters(struct follow *f)
{
    int code;

    f->leaders = nodes_open(&f->transfer.peer, NULL, NULL, &code);
    if (f->leaders != NULL && nodes_has_slots(f->leaders) && nodes_each_leader(f->leaders, open_source, f))
        return true;
    if (f->forbidden)
        return false;
    fprintf(stderr,
            "gomsgctl: %s is part of a Redis Cluster. The import needs CLUSTER SLOTS and every master that "
            "it lists; otherwise import each master with --one-master\n",
            source_name(f));
    return false;
}

static bool open_sources(struct follow *f)
{
    int code;

    if (!f->exporting)
        return f->from_cluster ? open_masters(f) : open_source(f, &f->transfer.peer);
    f->leaders = nodes_open(f->options, NULL, NULL, &code);
    return f->leaders != NULL && nodes_each_leader(f->leaders, open_source, f);
}

static void add_keys(struct names *to, struct slice bytes)
{
    struct rdb_file file;
    struct rdb_item item;

    if (rdb_file_open(&file, bytes) == 0)
        while (rdb_file_next(&file, &item) == 1)
            if (item.what == RDB_KEY)
                names_add_key(to, item.db, item.key);
    rdb_file_close(&file);
}

static bool has_keys(struct slice bytes)
{
    struct rdb_file file;
    struct rdb_item item;
    bool found = false;

    if (rdb_file_open(&file, bytes) == 0)
        while (!found && rdb_file_next(&file, &item) == 1)
            found = item.what == RDB_KEY;
    rdb_file_close(&file);
    return found;
}

/* Whether a master of a Redis Cluster is empty although keys of its slots were imported. */
static bool a_master_is_emptied(const struct follow *f)
{
    for (const struct source *s = f->sources; f->from_cluster && s < f->sources + f->count; s++) {
        struct reader sent = reader_of(has_keys(s->file.bytes) ? SLICE_LIT("") : buf_slice(&f->sent.all));
        struct slice key;
        uint32_t db;

        while (reader_left(&sent) > 0) {
            names_split_key(reader_lslice(&sent), &db, &key);
            if (nodes_leader_of(f->leaders, key) == s->options)
                return true;
        }
    }
    return false;
}

/* Deletes the keys of `before` that `now` lacks at the target, and adds them to `now`. */
static bool delete_missing(struct follow *f, const struct names *before, struct names *now)
{
    struct slice key;
    uint32_t db;

    for (struct reader r = reader_of(buf_slice(&before->all)); reader_left(&r) > 0;) {
        names_split_key(reader_lslice(&r), &db, &key);
        if (names_add_key(now, db, key) && !loader_delete(&f->loader, db, key))
            return false;
    }
    return nodes_finish(f->loader.nodes);
}

/* Deletes keys that were sent earlier but are not in the new files: they were deleted while disconnected. A
 * source that returns empty has more likely lost its data, so the target keeps the only copy. */
static bool delete_gone(struct follow *f)
{
    struct names now = {0};
    bool ok;

    for (size_t i = 0; i < f->file_count; i++)
        add_keys(&f->sent, f->files[i]);
    for (size_t i = 0; i < f->count && f->sent.index.count != 0; i++)
        add_keys(&now, f->sources[i].file.bytes);
    if (f->sent.index.count != 0 && (now.index.count == 0 || a_master_is_emptied(f))) {
        names_fini(&now);
        fprintf(stderr, "gomsgctl: %s%s is empty after reconnecting; %s keeps its keys\n",
                f->from_cluster ? "a master of " : "", source_name(f), target_name(f));
        f->unrecoverable = true;
        return false;
    }
    ok = delete_missing(f, &f->sent, &now);
    names_fini(&now);
    return ok;
}

static void forget_sent(struct follow *f)
{
    while (f->file_count > 0)
        unmap(f->files[--f->file_count]);
    names_fini(&f->sent);
}

/* A failure here is a target failure that was already retried. */
static bool send_files(struct follow *f)
{
    bool ok = true;

    for (size_t i = 0; ok && i < f->count; i++)
        ok = database_map_note_file(&f->loader.databases, f->sources[i].file.bytes);
    ok = ok && delete_gone(f);
    forget_sent(f);
    if (ok) /* before the keys, so that they are indexed as they arrive */
        sync_indexes(f);
    for (struct source *s = f->sources; ok && s < f->sources + f->count; s++) {
        ok = import_send(&f->loader, &s->file);
        f->files[f->file_count++] = s->file.bytes;
        s->file.bytes = SLICE_NONE;
    }
    if (ok && f->indexes.candidates.index.count != 0) /* the files may have named aliases */
        sync_indexes(f);
    f->unrecoverable |= !ok;
    return ok;
}

/* Does a full resync after a source disconnected. */
static bool resync(struct follow *f)
{
    uint64_t until_us =
        clock_mono_us() + (uint64_t)(f->options->timeout_ms != 0 ? f->options->timeout_ms : ANSWER_MS) * 1000;

    if (f->loader.fatal != NULL)
        fprintf(stderr, "gomsgctl: %s refuses further writes: %s\n", target_name(f), f->loader.fatal);
    if (f->unrecoverable || f->loader.fatal != NULL || !nodes_finish(f->loader.nodes) ||
        f->loader.has_collision)
        return false;
    fprintf(stderr, "gomsgctl: starting a full resync from %s\n", source_name(f));
    for (int ms = RETRY_MS; clock_mono_us() < until_us; ms += ms / 2) {
        close_sources(f);
        (void)poll(NULL, 0, ms);
        if (open_sources(f))
            return send_files(f);
    }
    return false;
}

/* ---- import by SCAN ---- */

static bool copy_page(void *arg, const struct names *keys)
{
    struct source *s = arg;
    struct follow *f = s->follow;

    s->has_keys |= keys->index.count != 0;
    if (f->transfer.once) /* only a second pass needs the names */
        names_fini(&f->sent);
    progress_update(&f->scan_progress, f->copied, f->copied);
    return copy(s, keys);
}

static bool scan_source(struct source *s)
{
    bool had_keys = s->has_keys;

    s->has_keys = false;
    if (!source_scan_keys(s->options, copy_page, s))
        return false;
    if (had_keys && !s->has_keys) { /* as in delete_gone */
        fprintf(stderr, "\ngomsgctl: %s is empty now; this server keeps its keys\n",
                replica_name(s->options));
        return false;
    }
    return source_copy_libraries(s->options, s->redis, &s->follow->loader);
}

/* Without INFO, a collision shows only when the second database is reached. */
static bool note_databases(struct source *s)
{
    struct database_map *map = &s->follow->loader.databases;
    redisReply *r = database_map_is_set(map) && reconnect(s) ? redisCommand(s->redis, "INFO keyspace") : NULL;
    bool ok = r == NULL || r->type != REDIS_REPLY_STRING || database_map_note_info(map, r->str);

    freeReplyObject(r);
    return ok;
}

/* Copies all keys, and deletes those that only the previous pass found. */
static bool scan_pass(struct follow *f)
{
    struct names before = f->sent;
    bool ok = true;

    f->sent = (struct names){0};
    f->copied = 0;
    for (size_t i = 0; ok && i < f->count; i++)
        ok = note_databases(&f->sources[i]);
    progress_begin(&f->scan_progress, "importing", 0);
    for (size_t i = 0; ok && i < f->count; i++)
        ok = scan_source(&f->sources[i]);
    ok = ok && delete_missing(f, &before, &f->sent);
    progress_end(&f->scan_progress);
    names_fini(&before);
    if (f->loader.fatal != NULL)
        fprintf(stderr, "gomsgctl: this server refuses further writes: %s\n", f->loader.fatal);
    return ok && f->loader.fatal == NULL;
}

static void await_cut_over(struct follow *f)
{
    transfer_catch_stop();
    fprintf(stderr,
            "gomsgctl: initial copy done, the keys of %s are here; changes from now on are only copied by a "
            "second "
            "full pass. When the applications have stopped writing there, press Ctrl-C or run kill -INT %d\n",
            source_name(f), (int)getpid());
    while (!transfer_is_stopping()) {
        redis_users_refresh_if_due(&f->users);
        (void)poll(NULL, 0, RETRY_MS);
    }
    transfer_release_stop();
}

/* A master that was added since the first pass would not be scanned, and its keys would count as deleted. */
static bool is_known_source(void *arg, const struct ctl_options *o)
{
    const struct follow *f = arg;

    for (size_t i = 0; i < f->count; i++)
        if (strcmp(replica_name(f->sources[i].options), replica_name(o)) == 0)
            return true;
    fprintf(stderr, "gomsgctl: %s became a master during the import: start over\n", replica_name(o));
    return false;
}

static bool has_same_masters(struct follow *f)
{
    int code;
    struct nodes *now = f->from_cluster ? nodes_open(&f->transfer.peer, NULL, NULL, &code) : NULL;
    bool same = !f->from_cluster || (now != NULL && nodes_each_leader(now, is_known_source, f));

    nodes_free(now);
    return same;
}

static bool import_by_scan(struct follow *f)
{
    close_sources(f);
    f->scans = true;
    f->forbidden = false;
    fprintf(stderr, "gomsgctl: copying the keys of %s with SCAN and DUMP\n", source_name(f));
    if (!open_sources(f))
        return false;
    sync_indexes(f);
    if (!scan_pass(f))
        return false;
    if (!f->transfer.once) {
        await_cut_over(f);
        if (!has_same_masters(f) || !scan_pass(f))
            return false;
    }
    sync_indexes(f);
    return has_same_masters(f) && compare(f, f->options);
}

/* ---- top level ---- */

static void print_synced(const struct follow *f)
{
    if (!f->transfer.once && !transfer_is_stopping())
        fprintf(stderr,
                /* Scripts wait for the words "from now on". */
                "gomsgctl: initial sync done, the keys of %s are %s; changes are replicated from now on. "
                "When the "
                "applications have stopped writing %s, press Ctrl-C or run kill -INT %d\n",
                source_name(f), f->exporting ? "there" : "here", f->exporting ? "here" : "there",
                (int)getpid());
}

static bool move(struct follow *f)
{
    const char *where = f->exporting ? "there" : "here";
    bool new_functions = false;

    if (f->scans)
        return import_by_scan(f);
    if (!open_sources(f))
        return f->forbidden && !f->exporting && import_by_scan(f);
    if (!send_files(f))
        return false;
    transfer_catch_stop();
    for (print_synced(f); !follow(f); print_synced(f))
        if (!resync(f))
            return false;
    transfer_release_stop();
    fprintf(stderr, "gomsgctl: all data is %s, including %llu changes: %s\n", where,
            (unsigned long long)f->copied,
            f->no_checksum
                ? "the applications may resume; counting keys on both sides"
                : "comparing values on both sides; keys written during the comparison will differ");
    for (size_t i = 0; i < f->count; i++)
        new_functions |= replica_functions_changed(f->sources[i].replica);
    if (new_functions)
        fprintf(stderr, "gomsgctl: functions changed in %s during the migration: load them %s, too\n",
                source_name(f), where);
    return compare(f, f->options);
}

/* The control socket cannot serve a replica, so find the Redis listener. Returns its address (owned), or
 * prints an error and returns NULL. */
static char *find_port(const struct ctl_options *o, int *ret_code)
{
    json_t *status = client_status(o, ret_code);
    char *address = client_listener(status, "resp", o);

    if (status != NULL && address == NULL) {
        fprintf(stderr, "gomsgctl: the node has no resp.listen; specify a TLS port with -s\n");
        *ret_code = EXIT_REFUSED;
    }
    json_decref(status);
    return address;
}

static int migrate(struct follow *f)
{
    int code = EXIT_UNREACHABLE;

    if (!loader_open(&f->loader, f->exporting ? &f->transfer.peer : f->options, true, &code))
        return code;
    if (!loader_map_database(&f->loader, f->requested_databases)) {
        loader_close(&f->loader);
        return EXIT_REFUSED;
    }
    if (!copies_indexes(f))
        skip_indexes(f);
    f->loader.pace = &f->transfer;
    f->loader.ttls = f->exporting ? LOADER_TTLS_PROBE : LOADER_TTLS_SEND;
    index_copy_init(&f->indexes);
    f->loader.search_names = &f->indexes.candidates;
    if (f->exporting)
        index_warn_not_exported(f->options);
    code = move(f) && f->loader.reasons_count == 0 ? EXIT_DONE : EXIT_REFUSED;
    loader_report_skipped(&f->loader);
    if (!report_indexes(f))
        code = EXIT_REFUSED;
    index_copy_fini(&f->indexes);
    names_fini(&f->ignored_commands);
    loader_close(&f->loader);
    return code;
}

/* Copies the users first, so that no key is readable without their rules. */
static int import(struct follow *f, struct ctl_options *target)
{
    int code;
    redisContext *c = client_connect(target, false, &code);

    if (c == NULL)
        return code;
    redisFree(c);
    f->users = (struct redis_users){.transfer = &f->transfer,
                                    .target = target,
                                    .from_cluster = f->from_cluster,
                                    .into_database = f->requested_databases.target != DATABASE_UNSET ||
                                                     f->requested_databases.source != DATABASE_UNSET};
    if (!redis_users_begin(&f->users))
        return EXIT_REFUSED;
    return f->transfer.access.dry_run ? access_report_dry_run(&f->transfer.access, target->json) : migrate(f);
}

int live_migrate_main(const struct ctl_line *l, const struct verb *v)
{
    struct ctl_options here = l->options;
    struct follow f = {
        .options = &here, .requested_databases = DATABASE_MAP_NONE, .exporting = verb_in_group(v, "export")};
    struct database_map *map = &f.requested_databases;
    const struct flag flags[] = {{"--no-checksum", FLAG_SWITCH, 0, 0, &f.no_checksum},
                                 {f.exporting ? NULL : "--one-master", FLAG_SWITCH, 0, 0, &f.one_master},
                                 {"--scan", FLAG_SWITCH, 0, 0, &f.scans},
                                 {"--database", FLAG_COUNT, 0, DATABASE_TARGET_MAX, &map->target},
                                 {"--source-database", FLAG_COUNT, 0, INT32_MAX, &map->source},
                                 {0}};
    int code = EXIT_UNREACHABLE;
    char *port = NULL;
    redisContext *c;

    if (!transfer_parse(&f.transfer, l, v, flags))
        return EXIT_USAGE;
    c = replica_connect(&f.transfer.peer, false);
    if (c == NULL)
        return code;
    f.from_cluster = !f.exporting && !f.one_master && is_cluster_node(c);
    redisFree(c);
    if (f.exporting && here.server == NULL && (here.server = port = find_port(&l->options, &code)) == NULL)
        return code;
    code = f.exporting ? migrate(&f) : import(&f, &here);
    import_account_close(&f.transfer.account, &l->options);
    access_report_fini(&f.transfer.access);
    redis_users_fini(&f.users);
    close_sources(&f);
    forget_sent(&f);
    mem_free(port);
    return code;
}
