/* Reads the records of all partitions of a topic, for gomsgctl and the console. Partitions are merged by
 * timestamp one at a time, so memory does not grow with their number. Each keeps its offset order. */
#include "base/clock.h"
#include "base/utf8.h"
#include "cluster/topology/redis_stream_topic.h"
#include "sasl/base64.h"
#include "server/api/console.h"
#include "server/common/time_argument.h"
#include "server/status/kafka_groups.h"

enum { COUNT_DEFAULT = 25, COUNT_MAX = 500, READ_US = 5000000 };

struct scan {
    struct server *server;
    struct slice topic;
    int64_t from_ms; /* -1: the latest records */
    int64_t count;
    struct slice cursor; /* each partition's next offset, separated by dots; -1 or absent: by from_ms */
    uint64_t until_us;
    bool is_local;                  /* fails at an offset that is only in the bucket */
    struct groups_partition *parts; /* owned; at_time is the first offset that is not returned */
    uint32_t partitions;
    json_t *records, *missing; /* owned; missing: the partitions that were not read completely */
};

static json_t *query_page(const struct scan *scan, const struct groups_partition *p)
{
    struct buf query = console_query(CONSOLE_MESSAGES);

    if (clock_mono_us() > scan->until_us) {
        buf_fini(&query);
        return NULL;
    }
    buf_put_lslice(&query, scan->topic);
    buf_put_uvarint(&query, p->index);
    buf_put_varint(&query, p->at_time);
    if (scan->is_local)
        buf_put_u8(&query, 1);
    return console_query_leader(
        scan->server, topo_topic_home_by_name(scan->server->topology, scan->topic, p->index), &query);
}

/* Reads from at_time. It lowers the end to the start of an open transaction. */
static bool read_forward(const struct scan *scan, struct groups_partition *p, json_t *records)
{
    while (p->at_time < p->end && (scan->from_ms < 0 || json_array_size(records) < (size_t)scan->count)) {
        json_t *page = query_page(scan, p);
        bool read = json_array_extend(records, json_object_get(page, "messages")) == 0;
        int64_t stable = node_stats_number(page, "end"), next = node_stats_number(page, "next");

        json_decref(page);
        if (!read)
            return false;
        p->at_time = MAX_OF(p->at_time, next);
        p->end = MIN_OF(p->end, stable);
        while (scan->from_ms < 0 && json_array_size(records) > (size_t)scan->count)
            json_array_remove(records, 0);
    }
    return true;
}

/* A wait for the bucket would delay the leader's other reports, and make it look unreachable. */
bool api_partition_is_consumed(struct server *s, const struct groups_partition *p, uint64_t until_us)
{
    struct scan scan = {.server = s, .topic = p->topic, .count = 1, .until_us = until_us, .is_local = true};
    struct groups_partition rest = {.index = p->index, .at_time = p->committed, .end = p->end};
    json_t *records = json_array();
    bool is_consumed = read_forward(&scan, &rest, records) && json_array_size(records) == 0;

    json_decref(records);
    return is_consumed;
}

/* Markers, aborted transactions and compaction leave offsets without a record, so the range doubles until it
 * has enough. After a failure, `records` has those of the last complete range. */
static bool read_latest(const struct scan *scan, struct groups_partition *p, json_t *records)
{
    for (uint64_t span = (uint64_t)scan->count;; span *= 2) {
        int64_t first = span < (uint64_t)p->end ? MAX_OF(p->start, p->end - (int64_t)span) : p->start;
        json_t *range = json_array();
        bool read;

        p->at_time = first;
        read = read_forward(scan, p, range);
        if (read) {
            json_array_clear(records);
            json_array_extend(records, range);
        }
        json_decref(range);
        if (!read || first == p->start || json_array_size(records) == (size_t)scan->count)
            return read;
    }
}

static bool read_partition(const struct scan *scan, struct groups_partition *p, json_t *records)
{
    if (p->end < 0)
        return false;
    return scan->from_ms < 0 ? read_latest(scan, p, records)
                             : p->at_time >= 0 && read_forward(scan, p, records);
}

/* Takes both arrays. */
static json_t *merge(json_t *a, json_t *b)
{
    json_t *all = json_array();

    for (size_t i = 0, k = 0; i < json_array_size(a) || k < json_array_size(b);) {
        json_t *x = json_array_get(a, i), *y = json_array_get(b, k);
        bool first =
            y == NULL || (x != NULL && node_stats_number(x, "time_ms") <= node_stats_number(y, "time_ms"));

        json_array_append(all, first ? x : y);
        i += first;
        k += !first;
    }
    json_decref(a);
    json_decref(b);
    return all;
}

static void drop_surplus(struct scan *scan)
{
    while (json_array_size(scan->records) > (size_t)scan->count) {
        size_t at = scan->from_ms < 0 ? 0 : json_array_size(scan->records) - 1;
        const json_t *record = json_array_get(scan->records, at);

        scan->parts[node_stats_number(record, "partition")].at_time = node_stats_number(record, "offset");
        json_array_remove(scan->records, at);
    }
}

/* Returns false, with nothing allocated, if there is no such topic. */
static bool scan_run(struct scan *scan)
{
    scan->parts = topic_offsets(scan->server, scan->topic, scan->from_ms, &scan->partitions);
    if (scan->parts == NULL)
        return false;
    scan->until_us = clock_mono_us() + READ_US;
    scan->records = json_array();
    scan->missing = json_array();
    for (struct groups_partition *p = scan->parts; p < scan->parts + scan->partitions; p++) {
        json_t *records = json_array();
        int64_t offset;

        if (scan->cursor.len != 0 && slice_to_i64(slice_cut(&scan->cursor, '.'), &offset) && offset >= 0)
            p->at_time = offset;
        if (!read_partition(scan, p, records))
            json_array_append_new(scan->missing, json_integer(p->index));
        for (size_t i = 0; i < json_array_size(records); i++)
            json_object_set_new(json_array_get(records, i), "partition", json_integer(p->index));
        scan->records = merge(scan->records, records);
        drop_surplus(scan);
    }
    return true;
}

static void scan_fini(struct scan *scan)
{
    json_decref(scan->records);
    json_decref(scan->missing);
    mem_free(scan->parts);
}

/* ---- the console ---- */

static json_t *next_cursor(const struct scan *scan)
{
    struct buf text = {0};
    bool more = false;
    json_t *cursor;

    for (uint32_t i = 0; i < scan->partitions; i++) {
        buf_printf(&text, "%s%lld", i == 0 ? "" : ".", (long long)scan->parts[i].at_time);
        more |= scan->parts[i].at_time < scan->parts[i].end;
    }
    cursor = more && scan->from_ms >= 0 ? api_text(buf_slice(&text)) : json_null();
    buf_fini(&text);
    return cursor;
}

void api_console_records(struct api_request *r)
{
    struct scan scan = {r->server, r->path.name, -1, COUNT_DEFAULT,
                        .cursor = http_call_parameter(r->call, "cursor")};

    if (console_topic_partitions(r, r->path.name, MAY_READ) == 0 ||
        !console_number(r, "from_ms", INT64_MAX, &scan.from_ms))
        return;
    if (scan_run(&scan))
        api_reply(r, 200,
                  json_pack("{s:O, s:O, s:o}", "messages", scan.records, "missing", scan.missing, "next",
                            next_cursor(&scan)));
    else
        api_not_found(r);
    scan_fini(&scan);
}

/* ---- gomsgctl topic records ---- */

/* Converts a result of console_bytes to text, with \xNN for each byte that is not UTF-8. */
static json_t *text_of(const json_t *encoded, bool *truncated)
{
    struct buf bytes = {0}, text = {0};
    json_t *result;

    if (!json_is_object(encoded))
        return json_null();
    (void)base64_read(&bytes, api_slice(json_object_get(encoded, "base64")), BASE64_PADDED);
    *truncated |= bytes.len < (size_t)node_stats_number(encoded, "size");
    for (size_t at = 0, n; at < bytes.len; at += MAX_OF(n, (size_t)1)) {
        n = utf8_char_len(slice_of(bytes.data + at, bytes.len - at));
        if (n == 0)
            buf_printf(&text, "\\x%02x", bytes.data[at]);
        else
            buf_put(&text, bytes.data + at, n);
    }
    result = api_text(buf_slice(&text));
    buf_fini(&bytes);
    buf_fini(&text);
    return result;
}

static json_t *record_row(const json_t *record)
{
    static const int64_t year_10000_ms = 253402300800000;
    bool truncated = false;
    json_t *key = text_of(json_object_get(record, "key"), &truncated);
    json_t *value = text_of(json_object_get(record, "value"), &truncated);
    json_int_t time_ms = node_stats_number(record, "time_ms");
    char time[CLOCK_TEXT];

    return json_pack("{s:I, s:I, s:s?, s:I, s:o, s:o, s:s}", "partition",
                     node_stats_number(record, "partition"), "offset", node_stats_number(record, "offset"),
                     "time", time_ms < 0 || time_ms >= year_10000_ms ? NULL : clock_text(time_ms, time),
                     "time_ms", time_ms, "key", key, "value", value, "notes",
                     truncated             ? "truncated"
                     : json_is_null(value) ? "tombstone"
                                           : "");
}

static bool parse_option(struct scan *scan, struct slice name, struct slice value)
{
    if (slice_ieq(name, "--count"))
        return slice_to_i64(value, &scan->count) && scan->count > 0 && scan->count <= COUNT_MAX;
    scan->from_ms = 0;
    return slice_ieq(name, "--from") &&
           (slice_ieq(value, "earliest") || time_argument_parse(value, &scan->from_ms));
}

json_t *admin_topic_records(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct scan scan = {.server = s, .topic = argv[0], .from_ms = -1, .count = COUNT_DEFAULT};
    json_t *rows;

    for (unsigned i = 1; i < argc; i += 2) {
        if (i + 1 < argc && parse_option(&scan, argv[i], argv[i + 1]))
            continue;
        buf_printf(why,
                   "--from takes earliest, an age such as 90m or a time such as 2030-01-31T12:00:00Z; "
                   "--count takes 1 to %d",
                   COUNT_MAX);
        return NULL;
    }
    if (!scan_run(&scan)) {
        buf_put_str(why, "no such topic");
        return NULL;
    }
    rows = json_array();
    for (size_t i = 0; i < json_array_size(scan.records); i++)
        json_array_append_new(rows, record_row(json_array_get(scan.records, i)));
    for (size_t i = 0; i < json_array_size(scan.missing); i++)
        json_array_append_new(rows, json_pack("{s:O, s:s}", "partition", json_array_get(scan.missing, i),
                                              "notes", "this partition could not be read"));
    scan_fini(&scan);
    return rows;
}
