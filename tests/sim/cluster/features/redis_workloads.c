/* Redis data types, transactions, scripts, expiry, eviction and SWAPDB. */
#include "base/mem.h"
#include "feature.h"

static void sometimes_take_snapshot(void)
{
    if (sched_below(40) == 0)
        mem_free(resp_verb(world.machine[1 + sched_below(world.machines)].name, "BGSAVE"));
}

/* ---- types: one transaction or script adds an item to a key of every type ---- */

static const struct {
    const char *name;
    const char *write; /* @ is the hash tag, # the item */
    const char *read;
} types[] = {
    {"the list", "RPUSH @list #", "return call('LRANGE', tag .. 'list', 0, -1)"},
    {"the string", "APPEND @string #,",
     "for x in (call('GET', tag .. 'string') or ''):gmatch('%d+') do add(x) end"},
    {"the set", "SADD @set #", "return call('SMEMBERS', tag .. 'set')"},
    {"the hash", "HINCRBY @hash f# #", "return call('HVALS', tag .. 'hash')"},
    {"the sorted set", "ZINCRBY @zset # m#",
     "for _, m in ipairs(call('ZRANGE', tag .. 'zset', 0, -1)) do add(call('ZSCORE', tag .. 'zset', m)) end"},
    {"the bitmap", "SETBIT @bits # 1",
     "for i = 1, n do if call('GETBIT', tag .. 'bits', i) == 1 then add(i) end end"},
    {"the geo index", "GEOADD @geo 13.# 52 #",
     "return call('GEOSEARCH', tag .. 'geo', 'FROMLONLAT', 13, 52, 'BYRADIUS', 100, 'km')"},
    {"the HyperLogLog", "PFADD @hll #",
     "call('DEL', tag .. 'copy') call('COPY', tag .. 'hll', tag .. 'copy') "
     "for _, x in ipairs(call('SMEMBERS', tag .. 'set')) do "
     "if call('PFADD', tag .. 'copy', x) == 0 then add(x) end end"},
    {"the stream", "XADD @stream * n #",
     "for _, e in ipairs(call('XRANGE', tag .. 'stream', '-', '+')) do add(e[2][2]) end"},
    {"the pending entries list", "XREADGROUP GROUP g c STREAMS @stream >",
     "for _, p in ipairs(call('XPENDING', tag .. 'stream', 'g', '-', '+', n)) do "
     "add(call('XRANGE', tag .. 'stream', p[1], p[1])[1][2][2]) end"},
};

void types_setup(struct workload *w)
{
    w->items.level = world.kv_ack;
    for (unsigned lane = 0; lane < world.partitions; lane++)
        SETUP(keys_write(w, lane, 0, "call('XGROUP', 'CREATE', tag .. 'stream', 'g', 0, 'MKSTREAM')") ==
              DONE);
}

static void put_command(struct buf *out, const char *pattern, unsigned lane, unsigned n, bool as_lua)
{
    buf_put_str(out, as_lua ? "call('" : "");
    for (const char *c = pattern; *c != '\0'; c++) {
        if (*c == '@')
            buf_put_str(out, resp_tag(lane));
        else if (*c == '#')
            buf_printf(out, "%u", n);
        else if (*c == ' ' && as_lua)
            buf_put_str(out, "', '");
        else
            buf_put_u8(out, (uint8_t)*c);
    }
    buf_put_str(out, as_lua ? "') " : "\r\n");
}

/* Alternates between a script and MULTI after each success. */
bool types_step(struct workload *w)
{
    static bool as_lua;
    unsigned lane = (unsigned)sched_below(world.partitions), n;
    struct buf text = {0};
    enum outcome outcome;

    sometimes_take_snapshot();
    n = items_begin(&w->items);
    for (unsigned i = 0; i < ARRAY_LEN(types); i++)
        put_command(&text, types[i].write, lane, n, as_lua);
    buf_put_u8(&text, 0);
    outcome = as_lua ? keys_write(w, lane, n, (char *)text.data)
                     : resp_transaction(w->resp, lane, (char *)text.data, ARRAY_LEN(types));
    buf_fini(&text);
    as_lua ^= outcome == DONE;
    return items_end(&w->items, outcome);
}

bool types_verify(struct workload *w)
{
    struct view first = {.items = &w->items, .name = types[0].name};
    bool correct = keys_read_all_lanes(w, types[0].read, &first) && view_is_complete(&first);

    for (unsigned i = 1; correct && i < ARRAY_LEN(types); i++) {
        struct view other = {.items = &w->items, .name = types[i].name};

        correct = keys_read_all_lanes(w, types[i].read, &other) && views_are_equal(&first, &other);
    }
    return correct;
}

/* ---- json-bloom: a script adds an item to a document, with edits that are not idempotent, and to a filter ---- */

#define JSON_BLOOM_NAMES "local doc, filter = tag .. 'doc', tag .. 'filter' "
#define READ_DOCUMENT JSON_BLOOM_NAMES "local d = cjson.decode(call('JSON.GET', doc) or '{}') "

void json_bloom_setup(struct workload *w)
{
    w->items.level = world.kv_ack;
}

/* A snapshot copies a padded document without the lock. */
bool json_bloom_step(struct workload *w)
{
    static const char script[] = JSON_BLOOM_NAMES
        "call('JSON.SET', doc, '$', '{\"array\":[],\"text\":\"\",\"object\":{}}', 'NX') "
        "if n % 16 == 0 then call('JSON.SET', doc, '$.padding', cjson.encode(('x'):rep(70000)), 'NX') end "
        "call('JSON.ARRINSERT', doc, '$.array', 0, 0, n) call('JSON.ARRPOP', doc, '$.array', 0) "
        "call('JSON.STRAPPEND', doc, '$.text', cjson.encode(n .. ',')) "
        "call('JSON.MERGE', doc, '$.object', cjson.encode({['m' .. n] = n})) "
        "call('BF.INSERT', filter, 'CAPACITY', 4, 'ERROR', '1e-9', 'ITEMS', n) "
        "if n % 7 == 0 then for _, key in ipairs({doc, filter}) do "
        "call(n % 2 == 0 and 'COPY' or 'RENAME', key, key .. 2) call('RENAME', key .. 2, key) end end";
    unsigned lane = (unsigned)sched_below(world.partitions);

    sometimes_take_snapshot();
    return items_end(&w->items, keys_write(w, lane, items_begin(&w->items), script));
}

bool json_bloom_verify(struct workload *w)
{
    static const struct {
        const char *name, *read;
    } others[] = {
        {"the JSON string", READ_DOCUMENT "for x in (d.text or ''):gmatch('%d+') do add(x) end"},
        {"the JSON object", READ_DOCUMENT "for _, x in pairs(d.object or {}) do add(x) end"},
        /* Comparing with a rebuilt filter also finds surplus bits and wrong counts. */
        {"the Bloom filter",
         READ_DOCUMENT "local rebuilt = filter .. 3 call('DEL', rebuilt) "
                       "for x in (d.text or ''):gmatch('%d+') do "
                       "call('BF.INSERT', rebuilt, 'CAPACITY', 4, 'ERROR', '1e-9', 'ITEMS', x) end "
                       "if call('DUMP', rebuilt) == call('DUMP', filter) then return d.array end"},
    };
    struct view array = {.items = &w->items, .name = "the JSON array"};
    bool correct = keys_read_all_lanes(w, READ_DOCUMENT "return d.array", &array) && view_is_complete(&array);

    for (unsigned i = 0; correct && i < ARRAY_LEN(others); i++) {
        struct view other = {.items = &w->items, .name = others[i].name};

        correct = keys_read_all_lanes(w, others[i].read, &other) && views_are_equal(&array, &other);
    }
    return correct;
}

/* ---- expiry: an item is a key and a hash field, whose short TTL is extended or removed at once ---- */

#define EXPIRY_NAMES                                                                                         \
    "local hash = tag .. 'ttl' local function deadline(i) return i % 3 == 0 and -1 or 9e12 + i end "

void expiry_setup(struct workload *w)
{
    w->items.level = world.kv_ack;
}

bool expiry_step(struct workload *w)
{
    static const char write[] = EXPIRY_NAMES
        "call('SET', hash .. n, n, 'PX', 100) call('HSET', hash, n, n) call('HPEXPIRE', hash, 100, 'FIELDS', "
        "1, n) "
        "if deadline(n) < 0 then call('PERSIST', hash .. n) call('HPERSIST', hash, 'FIELDS', 1, n) "
        "else call('PEXPIREAT', hash .. n, deadline(n)) call('HPEXPIREAT', hash, deadline(n), 'FIELDS', 1, "
        "n) end";
    static const char expire[] =
        EXPIRY_NAMES "call('PEXPIRE', hash .. n, 500) call('HPEXPIRE', hash, 500, 'FIELDS', 1, n)";
    unsigned n = items_pick(&w->items);

    sometimes_take_snapshot();
    if (n != 0 && sched_below(2) == 0) {
        items_begin_removal(&w->items, n);
        items_end_removal(&w->items, n, keys_write(w, n % world.partitions, n, expire));
    }
    n = items_begin(&w->items);
    return items_end(&w->items, keys_write(w, n % world.partitions, n, write));
}

bool expiry_verify(struct workload *w)
{
    static const char read_keys[] =
        EXPIRY_NAMES "for i = 1, n do if call('GET', hash .. i) then add(i) end end";
    static const char read_deadlines[] =
        EXPIRY_NAMES "for i = 1, n do if call('PEXPIRETIME', hash .. i) == deadline(i) and "
                     "call('HPEXPIRETIME', hash, 'FIELDS', 1, i)[1] == deadline(i) then add(i) end end";
    struct view keys = {.items = &w->items, .name = "the keyspace"};
    struct view fields = {.items = &w->items, .name = "the hash"};
    struct view deadlines = {.items = &w->items, .name = "the set with correct TTLs"};

    return keys_read_all_lanes(w, read_keys, &keys) && view_is_complete(&keys) &&
           keys_read_all_lanes(w, EXPIRY_NAMES "return call('HVALS', hash)", &fields) &&
           views_are_equal(&keys, &fields) && keys_read_all_lanes(w, read_deadlines, &deadlines) &&
           views_are_equal(&keys, &deadlines);
}

/* ---- eviction: volatile-lru evicts only keys with a TTL; faults.c compares the replicas ---- */

void eviction_setup(struct workload *w)
{
    w->items.level = world.kv_ack;
}

bool eviction_step(struct workload *w)
{
    static const char script[] =
        "call('RPUSH', tag .. 'kept', n) call('SETRANGE', tag .. 'large' .. n, 65000, n) "
        "call('EXPIRE', tag .. 'large' .. n, 86400)";

    return items_end(&w->items, keys_write(w, 0, items_begin(&w->items), script));
}

bool eviction_verify(struct workload *w)
{
    enum { FITTING_KEYS = 64 }; /* in kv.maxmemory, with the allowance after a failover */
    static const char read_large[] =
        "for i = 1, n do local x = call('GETRANGE', tag .. 'large' .. i, 65000, -1) "
        "if x ~= '' then add(x) end end";
    struct view kept = {.items = &w->items, .name = "the list without a TTL"};
    struct view large = {.items = &w->items, .name = "the keyspace"};

    return keys_read(w, 0, "return call('LRANGE', tag .. 'kept', 0, -1)", &kept) && view_is_complete(&kept) &&
           keys_read(w, 0, read_large, &large) &&
           (large.count < MAX_OF(kept.count, (unsigned)FITTING_KEYS) ||
            feature_pending("no key was evicted"));
}

/* ---- swapdb, in primary mode: each item swaps the list and the number of its database together ---- */

void swapdb_setup(struct workload *w)
{
    w->items.level = world.kv_ack;
}

#define SELECT_SWAPPED "local db = tonumber(call('GET', 'swapped-db') or 1) call('SELECT', db) "

bool swapdb_step(struct workload *w)
{
    return items_end(&w->items,
                     keys_write(w, 0, items_begin(&w->items),
                                SELECT_SWAPPED "call('RPUSH', 'swapped', n) call('SWAPDB', 1, 2) "
                                               "call('SELECT', 0) call('SET', 'swapped-db', 3 - db)"));
}

bool swapdb_verify(struct workload *w)
{
    struct view list = {.items = &w->items, .name = "the swapped list"};

    return keys_read(w, 0, SELECT_SWAPPED "return call('LRANGE', 'swapped', 0, -1)", &list) &&
           view_is_complete(&list);
}

/* ---- functions: item n is a library; they are metadata, so they survive every fault ---- */

void functions_setup(struct workload *w)
{
    w->items.level = ACK_SYNCED;
}

static enum outcome change_library(struct workload *w, const char *subcommand, const char *argument)
{
    redisReply *reply;
    char why[200];
    enum outcome outcome = resp_call(w->resp, (unsigned)sched_below(world.partitions), &reply, why,
                                     "FUNCTION %s %s", subcommand, argument);

    freeReplyObject(reply);
    return outcome == DONE ? DONE : UNSURE;
}

bool functions_step(struct workload *w)
{
    unsigned n = items_pick(&w->items);
    char text[100];

    world_sleep_ms(100);
    if (n != 0) {
        snprintf(text, sizeof(text), "library%u", n);
        items_begin_removal(&w->items, n);
        items_end_removal(&w->items, n, change_library(w, "DELETE", text));
    }
    n = items_begin(&w->items);
    snprintf(text, sizeof(text), "#!lua name=library%u\nredis.register_function('f%u', function() end)", n,
             n);
    return items_end(&w->items, change_library(w, "LOAD", text));
}

bool functions_verify(struct workload *w)
{
    for (unsigned host = 1; host <= world.machines; host++) {
        struct view node = {.items = &w->items, .name = world.machine[host].name};
        redisReply *list;

        if (!resp_connect(w->resp, host) || resp_call_direct(w->resp, &list, "FUNCTION LIST") != DONE)
            return feature_pending("%s does not list its functions", node.name);
        for (size_t i = 0; i < list->elements; i++)
            view_add(&node, item_number(slice_str(list->element[i]->element[1]->str)));
        freeReplyObject(list);
        if (!view_is_complete(&node))
            return false;
    }
    return true;
}
