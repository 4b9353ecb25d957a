/* `gomsgctl keys restore`: rebuilds one partition of the backup at a time in memory, and sends its matching
 * keys with the writer of the Redis import. */
#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/key_layout.h"
#include "cluster/topology/redis_stream_topic.h"
#include "ctl/migrate/redis/key_writer.h"
#include "ctl/progress.h"
#include "ctl/selective_restore/backup_reader.h"
#include "ctl/selective_restore/selective_restore.h"
#include "kv/rdb_dump.h"
#include "kv/snapshot.h"
#include "kv/stream_topic_backed.h"
#include "partition/partition.h"

enum { WALK_KEYS = 1024, ALL_DATABASES = -1 };

struct keys_restore {
    struct backup_reader backup;
    struct slice pattern, old_prefix, new_prefix;
    int db;          /* or ALL_DATABASES */
    bool is_primary; /* all keys of the backup are in partition 0 */
    struct loader loader;
    uint32_t partition; /* the current one */
    struct buf matches; /* lslices: its keys in the current database */
    struct buf name, value;
    uint64_t matched;
    bool incomplete; /* a partition could not be read */
};

/* ---- selecting keys ---- */

/* The text that all matching keys begin with. */
static struct slice literal_prefix(const char *pattern)
{
    return slice_of(pattern, strcspn(pattern, "*?[\\"));
}

/* Whether all matching keys have the slot of that prefix. */
static bool has_one_slot(const char *pattern)
{
    size_t literal = literal_prefix(pattern).len, open = strcspn(pattern, "{");
    size_t close = open + strcspn(pattern + open, "}");

    return pattern[literal] == '\0' || (close < literal && close > open + 1);
}

static uint32_t owner_of(const struct keys_restore *k, struct slice key)
{
    return k->is_primary ? 0 : topo_slot_owner(&k->backup.topology.v, placement_slot(key));
}

static bool may_have_matches(const struct keys_restore *k, uint32_t partition)
{
    const char *pattern = k->backup.arguments[1];

    if (k->is_primary || has_one_slot(pattern))
        return partition == owner_of(k, literal_prefix(pattern));
    return topo_partition_is_general(&k->backup.topology.v, partition);
}

/* During a split or a change of resp.mode, a partition also has outdated copies of other partitions' keys. */
static void collect_match(struct slice key, enum kv_type type, void *arg)
{
    struct keys_restore *k = arg;

    (void)type;
    if (slice_glob(k->pattern, key, false) && owner_of(k, key) == k->partition)
        buf_put_lslice(&k->matches, key);
}

static bool skip_topic_stream(const struct topo_topic *t, void *arg)
{
    struct keys_restore *k = arg;

    if (topo_is_redis_stream(t) && slice_glob(k->pattern, t->name, false)) {
        k->matched++;
        loader_skip(&k->loader, 0, t->name, "the stream is a topic; use gomsgctl topic restore");
    }
    return true;
}

/* ---- sending ---- */

static bool send_key(struct keys_restore *k, struct kv_ctx *c, struct slice key)
{
    enum kv_type type = dump_type(c, key);
    struct rdb_item item = {.what = RDB_KEY, .db = c->db};

    /* A stream that is a topic has only its consumer groups here. */
    if (type == KV_NONE || (type == KV_STREAM && kv_lent_allowed(c, key)))
        return true;
    CHECK(slice_begins_with(key, k->old_prefix));
    k->matched++;
    buf_clear(&k->name);
    buf_put_slice(&k->name, k->new_prefix);
    buf_put(&k->name, key.data + k->old_prefix.len, key.len - k->old_prefix.len);
    buf_clear(&k->value);
    dump_value(c, key, type, &k->value);
    item.key = k->name.len == 0 ? SLICE_LIT("") : buf_slice(&k->name);
    item.type = k->value.data[0];
    item.value = slice_of(k->value.data + 1, k->value.len - 1);
    item.value_bytes = item.value.len;
    item.expire_at_ms = MAX_OF(kv_key_expire_time(c, key), (int64_t)0);
    return loader_key(&k->loader, &item) && k->loader.fatal == NULL;
}

static bool send_database(struct keys_restore *k, struct kv_ctx *c)
{
    struct kv_walk walk = {0};
    enum kv_walk_step step;

    buf_clear(&k->matches);
    while ((step = kv_walk_keys(c, &walk, WALK_KEYS, collect_match, k)) != KV_WALK_END)
        if (step == KV_WALK_RESTARTED)
            buf_clear(&k->matches);
    for (struct reader r = reader_of(buf_slice(&k->matches)); reader_left(&r) != 0;)
        if (!send_key(k, c, reader_lslice(&r)))
            return false;
    return true;
}

/* Returns false if the cluster accepts no more keys. */
static bool send_partition(struct keys_restore *k)
{
    /* Keys that have expired since the backup point are left to the loader, which counts them. */
    struct kv_ctx c = {.kv = backup_reader_keyspace(&k->backup, k->partition, true),
                       .now_ms = k->backup.manifest.time_ms,
                       .spares = true};
    bool ok = true;

    if (c.kv == NULL) {
        k->incomplete = true;
        return true;
    }
    if (kv_in_cache_mode(c.kv)) {
        if (!k->incomplete)
            (void)restore_fail("the backup was taken with kv.persistence none, so it has no keys");
        k->incomplete = true;
    } else {
        for (c.db = 0; ok && c.db < KV_DATABASES; c.db = kv_db_next(c.kv, c.db))
            if (k->db == ALL_DATABASES || c.db == (uint32_t)k->db)
                ok = send_database(k, &c);
    }
    kv_free(c.kv);
    return ok;
}

static bool send_all(struct keys_restore *k)
{
    const struct topology *v = &k->backup.topology.v;
    struct progress progress;
    bool ok = true;

    k->is_primary = topo_key_layout(v).primary;
    if (k->db == ALL_DATABASES || k->db == 0)
        topo_each_topic(v, skip_topic_stream, k);
    progress_begin(&progress, "restore", v->total_partitions);
    for (k->partition = 0; ok && k->partition < v->total_partitions; k->partition++) {
        /* The replies are awaited here, because reading the next partition may take long. */
        if (may_have_matches(k, k->partition))
            ok = send_partition(k) && nodes_finish(k->loader.nodes);
        progress_update(&progress, k->partition + 1, tally_keys(&k->loader.loaded));
    }
    progress_end(&progress);
    if (k->loader.fatal != NULL)
        return restore_fail("the server refuses further writes: %s", k->loader.fatal);
    return ok;
}

/* ---- the command ---- */

static int restore_keys(struct keys_restore *k, const struct ctl_options *o, bool replace)
{
    int code;
    bool ok;

    if (!backup_reader_open(&k->backup))
        return EXIT_REFUSED;
    if (!loader_open(&k->loader, o, replace, &code))
        return code;
    k->loader.parts.staged = true;
    ok = send_all(k) && !k->incomplete;
    loader_report(&k->loader, o);
    if (ok && k->matched == 0)
        ok = restore_fail("no key in the backup matches %s", k->backup.arguments[1]);
    if (k->loader.existing != 0)
        ok =
            restore_fail("%llu keys exist and were left unchanged; overwrite them with --replace, or restore "
                         "under other names with --add-prefix",
                         (unsigned long long)k->loader.existing);
    ok = ok && k->loader.reasons_count == 0;
    loader_close(&k->loader);
    return ok ? EXIT_DONE : EXIT_REFUSED;
}

int keys_restore_main(const struct ctl_line *l, const struct verb *v)
{
    struct keys_restore k = {.db = ALL_DATABASES};
    const char *old_prefix = "", *new_prefix = "";
    bool replace = false;
    const struct flag flags[] = {
        {"--name", FLAG_TEXT, 0, 0, &k.backup.name},    {"--strip-prefix", FLAG_TEXT, 0, 0, &old_prefix},
        {"--add-prefix", FLAG_TEXT, 0, 0, &new_prefix}, {"--db", FLAG_COUNT, 0, KV_DATABASES - 1, &k.db},
        {"--replace", FLAG_SWITCH, 0, 0, &replace},     {0}};
    int code;

    if (!backup_reader_parse(&k.backup, l, v, flags))
        return EXIT_USAGE;
    k.pattern = slice_str(k.backup.arguments[1]);
    k.old_prefix = slice_str(old_prefix);
    k.new_prefix = slice_str(new_prefix);
    /* Otherwise two keys could get the same name. */
    if (!slice_begins_with(literal_prefix(k.backup.arguments[1]), k.old_prefix)) {
        (void)restore_fail("the pattern must begin with the value of --strip-prefix, without wildcards");
        return EXIT_USAGE;
    }
    code = restore_keys(&k, &l->options, replace);
    buf_fini(&k.matches);
    buf_fini(&k.name);
    buf_fini(&k.value);
    backup_reader_close(&k.backup);
    return code;
}
