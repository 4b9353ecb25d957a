/* The console's key browser: lists keys by prefix, grouped at the next colon, and shows a page of one value.
 *
 * All queries contain user, host and name (lslices), then database, partition and a two-number cursor
 * (uvarints). The name is the prefix or the key. CONSOLE_KEY_SEARCH adds a glob pattern (lslice) and does
 * not group.
 *
 * The leader checks the user's ACL for the equivalent Redis command. Browsing does not count as key access
 * for eviction. */
#include <math.h>

#include "base/clock.h"
#include "kv/bloom.h"
#include "kv/json.h"
#include "partition/purpose.h"
#include "partition/slot_split.h"
#include "partition/standby.h"
#include "partition/suspend_with_locked_keys.h"
#include "kv/stream.h"
#include "protocols/resp/swapdb.h"
#include "server/api/console.h"

enum {
    NAME_SHOWN = 1024,
    PATTERN_MAX = 256,
    PAGE_KEYS = 100,
    PAGE_FOLDERS = 200,
    SCAN_STEP = 16,      /* keys between checks for lock waiters */
    HOLD_US = 1000,      /* longest lock hold, even without waiters */
    QUERY_US = 50000,    /* per query; other queries wait meanwhile */
    REQUEST_US = 150000, /* then a partial page is returned */
    STRING_SHOWN = 64 << 10,
    PAGE_ITEMS = 100,
    ITEMS_MAX = 1000, /* a compact value is scanned in one step */
    PAIRS_SHOWN = 32, /* per stream entry */
    ITEM_SHOWN = 4 << 10,
    ITEMS_SHOWN = 256 << 10, /* beyond this total, items are cut to ITEM_PREVIEW */
    ITEM_PREVIEW = 48,
};

static const struct {
    const char *length, *read;
} commands_of[] = {
    [KV_STRING] = {"strlen", "get"},         [KV_LIST] = {"llen", "lrange"},
    [KV_SET] = {"scard", "smembers"},        [KV_ZSET] = {"zcard", "zrange"},
    [KV_HASH] = {"hlen", "hgetall"},         [KV_STREAM] = {"xlen", "xrange"},
    [KV_JSON] = {"json.objlen", "json.get"}, [KV_BLOOM] = {"bf.card", "bf.info"},
};

struct params {
    struct slice user, host, name;
    uint64_t database, partition, from[2];
    struct slice pattern; /* empty: none */
};

/* ---- on the leader ---- */

struct browser {
    struct params params;
    struct partition *partition;
    struct partition_guard guard;
    struct acl_rules rules;
    bool may_all;
    uint32_t db;
    json_t *items;
    json_t *folders; /* key counts by raw folder name */
    size_t shown;
    bool truncated;
    struct kv_stream_id last;
};

static bool browser_init(struct browser *l, struct server *s, struct reader *query)
{
    struct params *a = &l->params;

    a->user = reader_lslice(query);
    a->host = reader_lslice(query);
    a->name = reader_lslice(query);
    a->database = reader_uvarint(query);
    a->partition = reader_uvarint(query);
    a->from[0] = reader_uvarint(query);
    a->from[1] = reader_uvarint(query);
    if (reader_left(query) != 0)
        a->pattern = reader_lslice(query);
    if (query->bad || a->host.len != 16 || a->database >= KV_DATABASES ||
        a->partition >= partitions_key_count(s->partitions))
        return false;
    l->partition = partitions_get(s->partitions, (uint32_t)a->partition);
    l->db = database_of(s->resp, (uint32_t)a->database);
    console_rules(s, a->user, &l->rules);
    l->may_all = acl_rules_allow_all(&l->rules);
    l->items = json_array();
    l->folders = json_object();
    return true;
}

static void browser_fini(struct browser *l)
{
    acl_rules_fini(&l->rules);
    json_decref(l->items);
    json_decref(l->folders);
}

/* The same thread reports on queues and groups, which must not wait for a long script. */
enum { SCRIPT_WAIT_MS = 250 };

static bool enter(struct browser *l)
{
    if (partition_state(l->partition) != PARTITION_OPEN ||
        !partition_enter_within(l->partition, l->db, SCRIPT_WAIT_MS, &l->guard))
        return false;
    l->guard.kv.uses = KV_USES_UNTOLD;
    if (partition_may(l->partition, TO_BROWSE))
        return true;
    (void)partition_leave(&l->guard);
    return false;
}

static bool may(const struct browser *l, const char *command, struct slice key)
{
    return l->may_all ||
           console_rules_allow(&l->rules, l->params.host.data, (uint32_t)l->params.database, command, key);
}

static bool may_list(const struct browser *l, struct slice key)
{
    return l->may_all || (may(l, "type", key) && acl_rules_show_key(&l->rules, l->params.host.data,
                                                                    (uint32_t)l->params.database, key));
}

static uint64_t length_of(struct kv_ctx *c, struct slice key, enum kv_type type)
{
    struct kv_stream_info stream = {0};
    const struct kv_json *document;
    const struct kv_bloom *filter;
    uint64_t length = 0;

    if (type == KV_STRING)
        (void)kv_string_len(c, key, &length);
    else if (type == KV_LIST)
        (void)kv_list_len(c, key, &length);
    else if (type == KV_JSON && kv_json_get(c, key, &document) == 0)
        length = doc_is_container(&document->root) ? document->root.len : 1;
    else if (type == KV_BLOOM && kv_bloom_get(c, key, &filter) == 0)
        length = bloom_items(filter);
    else if (type != KV_STREAM)
        (void)kv_elements_len(c, key, type, &length);
    else if (kv_stream_info(c, key, &stream) == 0)
        length = stream.length;
    return length;
}

static json_t *describe(struct browser *l, struct slice key, enum kv_type type)
{
    struct kv_ctx *c = &l->guard.kv;
    json_t *row = json_pack("{s:o, s:s}", "name", console_bytes(key, NAME_SHOWN), "type", kv_type_name(type));
    int64_t at_ms = kv_key_expire_time(c, key);

    if (may(l, "pttl", key))
        json_object_set_new(row, "ttl_ms", at_ms < 0 ? json_null() : json_integer(at_ms - c->now_ms));
    if (may(l, commands_of[type].length, key))
        json_object_set_new(row, "length", json_integer((json_int_t)length_of(c, key, type)));
    return row;
}

static void count_in(json_t *counts, struct slice name, json_int_t more)
{
    json_t *count = json_object_getn(counts, (const char *)name.data, name.len);

    if (count != NULL)
        json_integer_set(count, json_integer_value(count) + more);
    else
        json_object_setn_new_nocheck(counts, (const char *)name.data, name.len, json_integer(more));
}

static void add_key(struct slice key, enum kv_type type, void *arg)
{
    struct browser *l = arg;
    struct slice prefix = l->params.name, pattern = l->params.pattern;
    size_t shown = MIN_OF(key.len, (size_t)NAME_SHOWN);
    const uint8_t *colon;

    if (partition_key_is_foreign(l->partition, key))
        return;
    if (key.len < prefix.len || !slice_eq(slice_of(key.data, prefix.len), prefix) || !may_list(l, key))
        return;
    if (pattern.len != 0 && !slice_glob(pattern, key, false))
        return;
    colon = pattern.len != 0 || shown <= prefix.len ? NULL
                                                    : memchr(key.data + prefix.len, ':', shown - prefix.len);
    if (colon != NULL)
        count_in(l->folders, slice_of(key.data, (size_t)(colon + 1 - key.data)), 1);
    else
        json_array_append_new(l->items, describe(l, key, type));
}

static bool has_room(const json_t *keys, size_t room, const json_t *folders)
{
    return json_array_size(keys) < room && json_object_size(folders) < PAGE_FOLDERS;
}

/* from[0] is the cursor, from[1] how many keys are wanted. False: the partition is not available. */
static bool scan(struct browser *l)
{
    uint64_t *cursor = &l->params.from[0], until_us = clock_mono_us() + QUERY_US;
    bool more;

    do {
        uint64_t leave_us;

        if (!enter(l))
            return false;
        leave_us = clock_mono_us() + HOLD_US;
        do {
            *cursor = kv_scan(&l->guard.kv, *cursor, SCAN_STEP, add_key, l);
            more = *cursor != 0 && has_room(l->items, l->params.from[1], l->folders);
        } while (more && !partition_is_wanted(l->partition) && clock_mono_us() < leave_us);
        (void)partition_leave(&l->guard);
    } while (more && clock_mono_us() < until_us);
    return true;
}

/* Returns the same counts, keyed by base64 names. */
static json_t *encoded(json_t *folders)
{
    json_t *all = json_object();

    for (void *at = json_object_iter(folders); at != NULL; at = json_object_iter_next(folders, at)) {
        json_t *name =
            console_bytes(slice_of(json_object_iter_key(at), json_object_iter_key_len(at)), NAME_SHOWN);

        json_object_set(all, json_string_value(json_object_get(name, "base64")), json_object_iter_value(at));
        json_decref(name);
    }
    return all;
}

static json_t *refusal(const char *command)
{
    return json_pack("{s:o}", "refused", json_sprintf("The user's rules do not allow %s here", command));
}

/* Returns NULL if the command and its database are allowed. */
static json_t *refusal_of(const struct browser *l, const char *command, struct slice argument)
{
    char database[24];

    snprintf(database, sizeof(database), "%llu", (unsigned long long)l->params.database);
    if (l->params.database != 0 && !may(l, "select", slice_str(database)))
        return refusal("select");
    return may(l, command, argument) ? NULL : refusal(command);
}

json_t *console_report_keys(struct server *s, struct reader *query)
{
    struct browser l = {0};
    json_t *answer;

    if (!browser_init(&l, s, query))
        return NULL;
    answer = refusal_of(&l, "scan", SLICE_LIT("0"));
    if (answer == NULL && scan(&l))
        answer = json_pack("{s:O, s:o, s:I}", "keys", l.items, "folders", encoded(l.folders), "cursor",
                           (json_int_t)l.params.from[0]);
    browser_fini(&l);
    return answer;
}

/* ---- a value ---- */

static json_t *item_bytes(struct browser *l, struct slice bytes)
{
    size_t max = l->shown < ITEMS_SHOWN ? ITEM_SHOWN : ITEM_PREVIEW;

    l->shown += MIN_OF(bytes.len, max);
    return console_bytes(bytes.data == NULL ? SLICE_LIT("") : bytes, max);
}

static bool takes_item(struct browser *l)
{
    l->truncated = json_array_size(l->items) == ITEMS_MAX;
    return !l->truncated;
}

static void add_value(struct slice value, void *arg)
{
    struct browser *l = arg;

    if (takes_item(l))
        json_array_append_new(l->items, json_pack("{s:o}", "value", item_bytes(l, value)));
}

static void add_member(struct slice name, struct slice value, void *arg)
{
    (void)value;
    add_value(name, arg);
}

static void add_field(struct slice name, struct slice value, void *arg)
{
    struct browser *l = arg;

    if (takes_item(l))
        json_array_append_new(
            l->items, json_pack("{s:o, s:o}", "field", item_bytes(l, name), "value", item_bytes(l, value)));
}

/* JSON has no number for an infinite score. */
static void add_scored(struct slice member, double score, void *arg)
{
    struct browser *l = arg;
    json_t *number = isinf(score) ? json_string(score < 0 ? "-inf" : "inf") : json_real(score);

    json_array_append_new(l->items, json_pack("{s:o, s:o}", "score", number, "value", item_bytes(l, member)));
}

static json_t *pair_text(uint64_t first, uint64_t second)
{
    return json_sprintf("%llu-%llu", (unsigned long long)first, (unsigned long long)second);
}

static void add_entry(struct kv_stream_entry *e, void *arg)
{
    struct browser *l = arg;
    json_t *fields = json_array();
    uint64_t pairs = e->pairs;

    for (uint64_t i = 0; i < MIN_OF(pairs, (uint64_t)PAIRS_SHOWN); i++) {
        struct slice name, value;

        kv_stream_pair(e, &name, &value);
        json_array_append_new(fields, json_pack("[o, o]", item_bytes(l, name), item_bytes(l, value)));
    }
    l->last = e->id;
    json_array_append_new(l->items, json_pack("{s:o, s:o, s:I}", "id", pair_text(e->id.ms, e->id.seq),
                                              "fields", fields, "field_count", (json_int_t)pairs));
}

/* These return the cursor of the next page, or NULL at the end. */
static json_t *read_string(struct browser *l)
{
    struct slice value = SLICE_NONE;
    uint64_t from;

    (void)kv_string_get(&l->guard.kv, l->params.name, &value);
    from = MIN_OF(l->params.from[0], (uint64_t)value.len);
    value = value.len == 0 ? SLICE_LIT("") : slice_of(value.data + from, value.len - from);
    json_array_append_new(l->items, json_pack("{s:o}", "value", console_bytes(value, STRING_SHOWN)));
    return value.len > STRING_SHOWN ? pair_text(from + STRING_SHOWN, 0) : NULL;
}

/* One text: the beginning of a document, or a line per sub-filter. */
static json_t *read_json_or_bloom(struct browser *l)
{
    struct buf text = {0};
    struct doc_printer printer = {.out = &text, .meter = &(struct doc_meter){.max = STRING_SHOWN}};
    const struct kv_json *document;
    const struct kv_bloom *b;

    if (kv_json_get(&l->guard.kv, l->params.name, &document) == 0)
        doc_print(&printer, &document->root);
    else if (kv_bloom_get(&l->guard.kv, l->params.name, &b) == 0)
        for (uint32_t i = 0; i < b->count; i++)
            buf_printf(&text, "sub-filter %u: %llu of %llu items, error rate %g\n", i + 1,
                       (unsigned long long)b->layers[i].items, (unsigned long long)b->layers[i].capacity,
                       b->layers[i].error_rate);
    l->truncated = printer.err != 0;
    json_array_append_new(l->items,
                          json_pack("{s:o}", "value", console_bytes(buf_slice(&text), STRING_SHOWN)));
    buf_fini(&text);
    return NULL;
}

static json_t *read_stream(struct browser *l)
{
    struct kv_stream_id from = {l->params.from[0], l->params.from[1]};
    struct kv_stream_info info = {0};
    uint64_t count = 0;

    (void)kv_stream_info(&l->guard.kv, l->params.name, &info);
    (void)kv_stream_range(&l->guard.kv, l->params.name, from, KV_STREAM_ID_MAX, PAGE_ITEMS, false, add_entry,
                          l, &count);
    if (count == 0 || kv_stream_id_cmp(l->last, info.last) >= 0 || !kv_stream_id_next(&l->last))
        return NULL;
    return pair_text(l->last.ms, l->last.seq);
}

static json_t *read_ordered(struct browser *l, enum kv_type type)
{
    struct kv_ctx *c = &l->guard.kv;
    uint64_t from = l->params.from[0], length = length_of(c, l->params.name, type), count;

    if (from >= length)
        return NULL;
    count = MIN_OF(length - from, (uint64_t)PAGE_ITEMS);
    if (type == KV_ZSET)
        (void)kv_zset_walk(c, l->params.name, from, count, false, add_scored, l);
    else
        (void)kv_list_range(c, l->params.name, (int64_t)from, (int64_t)(from + count - 1), add_value, l,
                            &count);
    return from + count < length ? pair_text(from + count, 0) : NULL;
}

static json_t *read_window(struct browser *l, enum kv_type type)
{
    uint64_t cursor;

    if (type == KV_STRING)
        return read_string(l);
    if (type == KV_STREAM)
        return read_stream(l);
    if (type == KV_JSON || type == KV_BLOOM)
        return read_json_or_bloom(l);
    if (type == KV_LIST || type == KV_ZSET)
        return read_ordered(l, type);
    cursor = kv_elements_scan(&l->guard.kv, l->params.name, type, l->params.from[0], PAGE_ITEMS,
                              type == KV_HASH ? add_field : add_member, l);
    return cursor == 0 ? NULL : pair_text(cursor, 0);
}

static json_t *read_key(struct browser *l)
{
    struct slice key = l->params.name;
    enum kv_type type = kv_key_type(&l->guard.kv, key);
    json_t *answer, *next;

    if (type == KV_NONE)
        return json_pack("{s:b}", "absent", 1);
    if (!may(l, commands_of[type].read, key))
        return refusal(commands_of[type].read);
    answer = describe(l, key, type);
    next = read_window(l, type);
    json_object_update_new(answer, json_pack("{s:O, s:o?, s:b, s:I}", "items", l->items, "next", next, "cut",
                                             l->truncated, "partition", (json_int_t)l->params.partition));
    return answer;
}

json_t *console_report_value(struct server *s, struct reader *query)
{
    struct browser l = {0};
    json_t *answer;

    if (!browser_init(&l, s, query))
        return NULL;
    answer = refusal_of(&l, "type", l.params.name);
    if (answer == NULL && enter(&l)) {
        answer = read_key(&l);
        (void)partition_leave(&l.guard);
    }
    browser_fini(&l);
    return answer;
}

/* ---- on the node that serves the request ---- */

static bool read_digits(struct slice *text, uint64_t *ret)
{
    size_t n = 0;

    for (*ret = 0; n < text->len && text->data[n] >= '0' && text->data[n] <= '9'; n++)
        if (__builtin_mul_overflow(*ret, 10, ret) || __builtin_add_overflow(*ret, text->data[n] - '0', ret))
            return false;
    *text = slice_of(text->data + n, text->len - n);
    return n != 0;
}

static bool read_pair(struct slice text, uint64_t ret[2])
{
    if (!read_digits(&text, &ret[0]) || text.len == 0 || text.data[0] != '-')
        return false;
    text = slice_of(text.data + 1, text.len - 1);
    return read_digits(&text, &ret[1]) && text.len == 0;
}

static bool read_request(struct api_request *r, const char *name, struct params *ret)
{
    struct slice from = http_call_parameter(r->call, "from");
    int64_t database = 0;

    *ret = (struct params){.user = console_redis_user(r),
                           .host = slice_of(r->host, sizeof(r->host)),
                           .name = http_call_parameter(r->call, name),
                           .pattern = http_call_parameter(r->call, "match")};
    if (ret->pattern.len > PATTERN_MAX)
        return api_bad(r, "The pattern is longer than %d bytes", PATTERN_MAX);
    if (!console_number(r, "db", (int64_t)databases_count(r->server->resp) - 1, &database))
        return false;
    ret->database = (uint64_t)database;
    return from.data == NULL || read_pair(from, ret->from) ||
           api_bad(r, "from must be the `next` of an earlier answer");
}

static json_t *query_leader(struct server *s, enum console_query kind, const struct params *a)
{
    struct buf query = console_query(kind);

    buf_put_lslice(&query, a->user);
    buf_put_lslice(&query, a->host);
    buf_put_lslice(&query, a->name);
    buf_put_uvarint(&query, a->database);
    buf_put_uvarint(&query, a->partition);
    buf_put_uvarint(&query, a->from[0]);
    buf_put_uvarint(&query, a->from[1]);
    if (kind == CONSOLE_KEY_SEARCH)
        buf_put_lslice(&query, a->pattern);
    return console_query_leader(s, (uint32_t)a->partition, &query);
}

/* Merges a leader's response into the page and advances the cursor. Skips a partition without a response. */
static void merge_response(json_t *page, json_t *answer, struct params *a)
{
    json_t *folders = json_object_get(answer, "folders");

    if (answer == NULL)
        json_array_append_new(json_object_get(page, "missing"), json_integer((json_int_t)a->partition));
    json_array_extend(json_object_get(page, "keys"), json_object_get(answer, "keys"));
    for (void *at = json_object_iter(folders); at != NULL; at = json_object_iter_next(folders, at))
        count_in(json_object_get(page, "folders"), slice_str(json_object_iter_key(at)),
                 json_integer_value(json_object_iter_value(at)));
    if (json_object_get(answer, "refused") != NULL)
        json_object_update(page, answer);
    a->from[0] = (uint64_t)json_integer_value(json_object_get(answer, "cursor"));
    a->partition += a->from[0] == 0;
    json_decref(answer);
}

void api_console_keys(struct api_request *r)
{
    uint64_t partitions = partitions_key_count(r->server->partitions),
             until_us = clock_mono_us() + REQUEST_US;
    json_t *page, *keys;
    struct params a;

    if (!read_request(r, "prefix", &a))
        return;
    a.partition = a.from[0];
    a.from[0] = a.from[1];
    page = json_pack("{s:[], s:{}, s:[], s:I}", "keys", "folders", "missing", "partitions",
                     (json_int_t)partitions);
    keys = json_object_get(page, "keys");
    while (a.partition < partitions && has_room(keys, PAGE_KEYS, json_object_get(page, "folders"))) {
        a.from[1] = PAGE_KEYS - json_array_size(keys);
        merge_response(
            page, query_leader(r->server, a.pattern.len == 0 ? CONSOLE_KEYS : CONSOLE_KEY_SEARCH, &a), &a);
        if (json_object_get(page, "refused") != NULL || clock_mono_us() >= until_us)
            break;
    }
    json_object_set_new(page, "next",
                        a.partition < partitions ? pair_text(a.partition, a.from[0]) : json_null());
    console_forward(r, page);
}

void api_console_key(struct api_request *r)
{
    struct params a;

    if (!read_request(r, "name", &a))
        return;
    if (a.name.data == NULL) {
        api_bad(r, "name is missing");
        return;
    }
    a.partition = partitions_index_of_key(r->server->partitions, a.name);
    console_forward(r, query_leader(r->server, CONSOLE_VALUE, &a));
}
