#include "ctl/migrate/redis/key_writer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "ctl/render.h"
#include "ctl/migrate/migrate_common.h"
#include "kv/kv.h"

enum { NAMES_MAX = 10 /* keys listed per reason */, NAME_MAX_BYTES = 200 };

/* ---- outcomes ---- */

static struct loader_reason *reason_of(struct loader *m, const char *text)
{
    struct loader_reason *r;

    for (unsigned i = 0; i < m->reasons_count; i++)
        if (strcmp(m->reasons[i].text, text) == 0)
            return &m->reasons[i];
    if (m->reasons_count == LOADER_REASONS - 1)
        text = "other reasons";
    if (m->reasons_count == LOADER_REASONS)
        return &m->reasons[LOADER_REASONS - 1];
    r = &m->reasons[m->reasons_count++];
    *r = (struct loader_reason){.text = mem_strdup(text), .names = json_array()};
    return r;
}

void loader_skip(struct loader *m, uint32_t db, struct slice key, const char *why)
{
    struct loader_reason *r;
    char *name;

    if (key.data != NULL && !names_add_key(&m->skipped, db, key)) /* already counted; resent after a change */
        return;
    r = reason_of(m, why);
    r->keys++;
    if (key.data == NULL || json_array_size(r->names) >= NAMES_MAX)
        return;
    name = render_name(slice_of(key.data, MIN_OF(key.len, (size_t)NAME_MAX_BYTES)));
    json_array_append_new(r->names, json_string(name));
    mem_free(name);
}

/* Whether the error would also affect all later keys. */
static bool is_fatal(const char *error)
{
    static const char *const codes[] = {"OOM ",    "MISCONF ", "NOPERM ",
                                        "NOAUTH ", "DENIED ",  "ERR unknown command"};

    for (size_t i = 0; i < ARRAY_LEN(codes); i++)
        if (strncmp(error, codes[i], strlen(codes[i])) == 0)
            return true;
    return false;
}

static const char *error_text(const char *error)
{
    return strncmp(error, "ERR ", 4) == 0 ? error + 4 : error;
}

/* Reply tags in addition to the RDB kinds: a collection part, DEL, FUNCTION, EXISTS, and the field TTL
 * probe. */
enum { PARTS = RDB_KINDS, DELETED, LIBRARY, FOUND, PROBE };

static void on_probe_reply(struct loader *m, const struct nodes_reply *a)
{
    if (a->error == NULL) {
        m->ttls = LOADER_TTLS_SEND;
        m->loaded.kinds[RDB_HASH]++;
    } else if (strstr(a->error, "DUMP payload version") != NULL ||
               strstr(a->error, "Bad data format") != NULL) {
        m->ttls = LOADER_TTLS_DROP;
        fprintf(stderr, "\ngomsgctl: the target refuses hash field TTLs, which need Redis 7.4: copying "
                        "hashes without them\n");
    } else {
        loader_skip(m, a->db, a->key, error_text(a->error));
    }
}

static void on_reply(void *arg, const struct nodes_reply *a)
{
    struct loader *m = arg;
    bool exists = a->error != NULL && strncmp(a->error, "BUSYKEY ", 8) == 0;

    if (a->error != NULL && !a->lost && is_fatal(a->error) && m->fatal == NULL)
        m->fatal = mem_strdup(error_text(a->error));
    if (a->tag == PARTS)
        parts_on_reply(&m->parts, a);
    else if (a->tag == PROBE)
        on_probe_reply(m, a);
    else if (a->tag == FOUND || (a->tag == DELETED && a->error == NULL))
        return;
    else if (a->tag == LIBRARY && a->error == NULL)
        m->loaded.libraries++;
    else if (a->tag == LIBRARY)
        loader_skip(m, 0, SLICE_NONE, error_text(a->error));
    else if (a->error == NULL || (exists && a->repeated))
        m->loaded.kinds[a->tag]++;
    else if (exists)
        m->existing++;
    else
        loader_skip(m, a->db, a->key, error_text(a->error));
}

/* ---- sending ---- */

static bool send_whole(struct loader *m, const struct rdb_item *item, unsigned tag)
{
    char at[24];
    int len = snprintf(at, sizeof(at), "%lld", (long long)item->expire_at_ms);
    struct slice argv[] = {SLICE_LIT("RESTORE"), item->key,           slice_of(at, (size_t)len),
                           SLICE_NONE,           SLICE_LIT("ABSTTL"), SLICE_LIT("REPLACE")};

    buf_clear(&m->payload);
    buf_put_u8(&m->payload, item->type);
    buf_put_slice(&m->payload, item->value);
    rdb_payload_end(&m->payload, 0);
    argv[3] = buf_slice(&m->payload);
    return nodes_send(m->nodes, item->db, tag, argv, m->replace ? 6 : 5);
}

static bool send_in_parts(struct loader *m, const struct rdb_item *item, enum rdb_kind kind)
{
    char *why = NULL;

    switch (parts_send(&m->parts, item, m->replace, &why)) {
    case PARTS_LOADED:
        m->loaded.kinds[kind]++;
        break;
    case PARTS_EXISTS:
        m->existing++;
        break;
    case PARTS_SKIPPED:
        loader_skip(m, item->db, item->key, error_text(why));
        mem_free(why);
        break;
    case PARTS_ABORTED:
        return false;
    }
    return true;
}

static bool send_value(struct loader *m, const struct rdb_item *item, enum rdb_kind kind)
{
    return parts_needed(item) ? send_in_parts(m, item, kind) : send_whole(m, item, kind);
}

static int count_field(const struct rdb_element *e, void *count)
{
    (void)e;
    ++*(uint64_t *)count;
    return 0;
}

static int put_field(const struct rdb_element *e, void *out)
{
    rdb_put_string(out, e->name);
    rdb_put_string(out, e->value);
    return 0;
}

static bool send_without_ttls(struct loader *m, const struct rdb_item *item)
{
    struct reader r = reader_of(item->value), ahead = r;
    struct rdb_item plain = *item;
    struct buf value = {0};
    uint64_t count = 0;
    bool ok;

    if (rdb_value_each(&ahead, item->type, count_field, &count) != 0) {
        loader_skip(m, item->db, item->key, "Bad data format");
        return true;
    }
    rdb_put_count(&value, count);
    CHECK(rdb_value_each(&r, item->type, put_field, &value) == 0);
    plain.type = RDB_PUT_HASH;
    plain.value = buf_slice(&value);
    names_add_key(&m->ttls_dropped, item->db, item->key);
    ok = send_value(m, &plain, RDB_HASH);
    buf_fini(&value);
    return ok;
}

static bool has_database(const struct loader *m, uint32_t db)
{
    return db == 0 || database_map_is_set(&m->databases) || db < nodes_databases(m->nodes);
}

static bool send_key(struct loader *m, const struct rdb_item *item)
{
    enum rdb_kind kind;

    if (item->db != 0 && nodes_databases(m->nodes) == 0)
        return false;
    if (!has_database(m, item->db)) {
        char why[128];

        snprintf(why, sizeof(why), "the databases are 0 to %u (see resp.databases, resp.cluster_databases)",
                 nodes_databases(m->nodes) - 1);
        loader_skip(m, item->db, item->key, why);
        return true;
    }
    CHECK(rdb_kind_of(item->type, &kind) == 0);
    if (item->annotated)
        loader_skip(m, 0, SLICE_NONE, "module data");
    if (m->pace != NULL)
        transfer_throttle(m->pace, item->key.len + item->value.len);
    if (m->ttls == LOADER_TTLS_SEND || !rdb_has_field_times(item->type))
        return send_value(m, item, kind);
    if (m->ttls == LOADER_TTLS_PROBE && !(send_whole(m, item, PROBE) && nodes_finish(m->nodes)))
        return false;
    return m->ttls != LOADER_TTLS_DROP || send_without_ttls(m, item);
}

bool loader_key(struct loader *m, const struct rdb_item *item)
{
    struct rdb_item mapped = *item;

    if (item->expire_at_ms != 0 && item->expire_at_ms <= clock_wall_ms()) {
        m->expired++;
        return true;
    }
    if (!database_map_note(&m->databases, item->db)) {
        m->has_collision = true;
        return false;
    }
    mapped.db = database_map_target(&m->databases, item->db);
    return !database_map_includes(&m->databases, item->db) || send_key(m, &mapped);
}

bool loader_delete(struct loader *m, uint32_t db, struct slice key)
{
    struct slice argv[] = {SLICE_LIT("DEL"), key};

    if (!database_map_includes(&m->databases, db))
        return true;
    db = database_map_target(&m->databases, db);
    if (db != 0 && nodes_databases(m->nodes) == 0)
        return false;
    return !has_database(m, db) || nodes_send(m->nodes, db, DELETED, argv, 2);
}

bool loader_find(struct loader *m, uint32_t db, struct slice key)
{
    struct slice argv[] = {SLICE_LIT("EXISTS"), key};

    return nodes_send(m->nodes, db, FOUND, argv, 2) && nodes_finish(m->nodes);
}

bool loader_library(struct loader *m, struct slice code)
{
    struct slice argv[] = {SLICE_LIT("FUNCTION"), SLICE_LIT("LOAD"), code, code};
    /* All databases share the libraries, so one of the same name may belong to another former server. */
    bool shares = database_map_is_set(&m->databases), replace = m->replace && !shares;

    if (shares && !names_add_key(&m->libraries, 0, code))
        return true;
    if (replace)
        argv[2] = SLICE_LIT("REPLACE");
    return nodes_send(m->nodes, 0, LIBRARY, argv, replace ? 4 : 3);
}

/* ---- reporting ---- */

static void report_dropped_ttls(const struct names *hashes)
{
    struct reader r = reader_of(buf_slice(&hashes->all));

    fprintf(stderr, "gomsgctl: hashes copied without their field TTLs: %llu:",
            (unsigned long long)hashes->index.count);
    for (int i = 0; i < NAMES_MAX && reader_left(&r) > 0; i++) {
        struct slice key;
        uint32_t db;
        char *name;

        names_split_key(reader_lslice(&r), &db, &key);
        name = render_name(slice_of(key.data, MIN_OF(key.len, (size_t)NAME_MAX_BYTES)));
        fprintf(stderr, " %s", name);
        mem_free(name);
    }
    fprintf(stderr, reader_left(&r) > 0 ? " ...\n" : "\n");
}

void loader_report_skipped(const struct loader *m)
{
    if (m->ttls_dropped.index.count != 0)
        report_dropped_ttls(&m->ttls_dropped);
    for (unsigned i = 0; i < m->reasons_count; i++) {
        const struct loader_reason *r = &m->reasons[i];
        const json_t *name;
        size_t k;

        fprintf(stderr, "gomsgctl: skipped: %llu (%s):", (unsigned long long)r->keys, r->text);
        json_array_foreach (r->names, k, name)
            fprintf(stderr, " %s", json_string_value(name));
        fprintf(stderr, r->keys > json_array_size(r->names) ? " ...\n" : "\n");
    }
}

void loader_report(const struct loader *m, const struct ctl_options *o)
{
    json_t *end = tally_to_json(&m->loaded), *left_out = json_array();

    json_object_set_new(end, "expired", json_integer((json_int_t)m->expired));
    json_object_set_new(end, "there_already", json_integer((json_int_t)m->existing));
    for (unsigned i = 0; i < m->reasons_count; i++)
        json_array_append_new(left_out,
                              json_pack("{s:s, s:I, s:O}", "reason", m->reasons[i].text, "keys",
                                        (json_int_t)m->reasons[i].keys, "names", m->reasons[i].names));
    if (o->json) {
        json_object_set(end, "left_out", left_out);
        render_as_json(end);
    } else {
        render_object(end);
    }
    loader_report_skipped(m);
    json_decref(left_out);
    json_decref(end);
}

bool loader_open(struct loader *m, const struct ctl_options *o, bool replace, int *ret_code)
{
    *m = (struct loader){.replace = replace, .databases = DATABASE_MAP_NONE};
    m->nodes = nodes_open(o, on_reply, m, ret_code);
    m->parts = (struct parts){.nodes = m->nodes, .tag = PARTS};
    return m->nodes != NULL;
}

bool loader_map_database(struct loader *m, struct database_map map)
{
    database_map_complete(&map);
    m->databases = map;
    return database_map_check_target(&map, m->nodes);
}

void loader_close(struct loader *m)
{
    nodes_free(m->nodes);
    parts_fini(&m->parts);
    buf_fini(&m->payload);
    names_fini(&m->skipped);
    names_fini(&m->libraries);
    names_fini(&m->ttls_dropped);
    mem_free(m->fatal);
    for (unsigned i = 0; i < m->reasons_count; i++) {
        mem_free(m->reasons[i].text);
        json_decref(m->reasons[i].names);
    }
}
