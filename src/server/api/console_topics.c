/* The console's topic browser: lists a page of topics with their sizes, and reads messages of one partition
 * as a read_committed consumer would. Queries:
 *
 *   CONSOLE_SIZES           names (lslices); each node sums the partitions that it leads
 *   CONSOLE_MESSAGES        name (lslice), index (uvarint), offset (varint; -1: the latest); with a further
 *                           byte, an offset before the local log fails instead of reading the bucket
 *   CONSOLE_MESSAGE_SEARCH  name, index and offset, and the text (lslice) */
#include "base/clock.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_place.h"
#include "partition/purpose.h"
#include "partition/standby.h"
#include "protocols/kafka/coordinator/group_offsets_report.h"
#include "server/api/console.h"
#include "server/api/pagination.h"
#include "server/tiering/tiering.h"
#include "stream/committed_record_iterator.h"

enum { QUERY_US = 200000, PAGE_MESSAGES = 25, HEADERS_SHOWN = 32, VALUE_SHOWN = 16 << 10, NAME_SHOWN = 512 };
enum { SEARCH_US = 100000, SEARCH_TEXT_MAX = 256 };

/* ---- on the leader ---- */

/* ERR_NOT_FOUND: there is no such partition. ERR_NOT_LEADER. The view is not pinned while the disk is read. */
static int open_if_leader(struct server *s, struct slice name, uint64_t index, struct stream **ret)
{
    const struct topo_topic *t = topo_topic_find(topology_pin(s->topology), name);
    bool exists = t != NULL && index < t->partitions;
    struct stream_place place = {0};
    int err;

    if (exists)
        place = stream_place_of(s->partitions, t, (uint32_t)index);
    topology_unpin(s->topology);
    place.topic = name;
    if (!exists)
        return ERR_NOT_FOUND;
    if (!partition_may(partitions_get(s->partitions, place.partition), TO_BROWSE))
        return ERR_NOT_LEADER;
    err = kafka_open_for_report(s->streams, &place, ret);
    if (err == 0 && partitions_are_standby(s->partitions))
        stream_refresh_stable(*ret);
    return err;
}

/* Returns [partitions counted, total offsets, local bytes, remote bytes, upload lag]. */
static json_t *size_of(struct server *s, struct slice name, uint64_t until_us)
{
    json_int_t counted = 0, records = 0, bytes = 0;
    struct tier_usage tier = {0};
    int err = 0;

    for (uint64_t i = 0; err != ERR_NOT_FOUND && clock_mono_us() < until_us; i++) {
        struct stream *stream;

        err = open_if_leader(s, name, i, &stream);
        if (err < 0)
            continue;
        counted++;
        records += stream_high_watermark(stream) - stream_start(stream);
        bytes += (json_int_t)log_bytes(stream_log(stream));
        tiering_add_usage(s, stream, &tier);
        stream_unref(stream);
    }
    return json_pack("[I, I, I, I, I]", counted, records, bytes, (json_int_t)tier.remote_bytes,
                     (json_int_t)tier.lag_bytes);
}

json_t *console_report_sizes(struct server *s, struct reader *query)
{
    uint64_t until_us = clock_mono_us() + QUERY_US;
    json_t *sizes = json_array();

    while (reader_left(query) > 0 && !query->bad)
        json_array_append_new(sizes, size_of(s, reader_lslice(query), until_us));
    return json_pack("{s:o}", "sizes", sizes);
}

static json_t *message_json(const struct record *m)
{
    struct reader r = reader_of(m->headers);
    json_t *headers = json_array();
    struct slice name, value;

    while (json_array_size(headers) < HEADERS_SHOWN && stream_record_next_header(&r, &name, &value))
        json_array_append_new(
            headers, json_pack("[o, o]", console_bytes(name, NAME_SHOWN), console_bytes(value, NAME_SHOWN)));
    return json_pack("{s:I, s:I, s:o, s:o, s:o}", "offset", (json_int_t)m->offset, "time_ms",
                     (json_int_t)m->timestamp, "key", console_bytes(m->key, NAME_SHOWN), "value",
                     console_bytes(m->value, VALUE_SHOWN), "headers", headers);
}

static bool add_message(const struct record *m, const struct batch_header *batch, void *messages)
{
    (void)batch;
    if (json_array_size(messages) == PAGE_MESSAGES)
        return false;
    json_array_append_new(messages, message_json(m));
    return true;
}

static json_t *failure(int err)
{
    return json_pack("{s:o}", "failed", json_sprintf("The messages cannot be read: %s", err_text(err)));
}

static json_t *read_messages(struct stream *stream, int64_t offset)
{
    int64_t start = stream_start(stream), end = stream_last_stable(stream);
    int64_t first = MAX_OF(offset < 0 ? end - PAGE_MESSAGES : MIN_OF(offset, end), start), next = first;
    uint64_t until_us = clock_mono_us() + QUERY_US;
    json_t *messages = json_array();
    int err = 0;

    while (err == 0 && next < end && json_array_size(messages) < PAGE_MESSAGES) {
        err = stream_scan(stream, &next, true, add_message, messages);
        if (clock_mono_us() >= until_us)
            break;
    }
    if (err < 0 && json_array_size(messages) == 0) {
        json_decref(messages);
        return failure(err);
    }
    return json_pack("{s:I, s:I, s:I, s:I, s:o}", "start", (json_int_t)start, "end",
                     (json_int_t)MAX_OF(end, next), "first", (json_int_t)first, "next", (json_int_t)next,
                     "messages", messages);
}

json_t *console_report_messages(struct server *s, struct reader *query)
{
    struct slice name = reader_lslice(query);
    uint64_t index = reader_uvarint(query);
    int64_t offset = reader_varint(query);
    struct stream *stream;
    int err = query->bad ? ERR_MALFORMED : open_if_leader(s, name, index, &stream);
    json_t *answer;

    if (err < 0)
        return err == ERR_NOT_LEADER ? NULL : failure(err);
    if (reader_left(query) != 0 && offset < log_start(stream_log(stream)))
        answer = failure(ERR_OFFSET_RANGE);
    else
        answer = read_messages(stream, offset);
    stream_unref(stream);
    return answer;
}

struct search {
    struct slice text;
    json_int_t index, scanned;
    json_t *messages; /* owned */
};

static bool contains(struct slice bytes, struct slice text)
{
    return bytes.len != 0 && memmem(bytes.data, bytes.len, text.data, text.len) != NULL;
}

static bool message_contains(const struct record *m, struct slice text)
{
    struct reader r = reader_of(m->headers);
    struct slice name, value;

    while (stream_record_next_header(&r, &name, &value))
        if (contains(name, text) || contains(value, text))
            return true;
    return contains(m->key, text) || contains(m->value, text);
}

static bool add_match(const struct record *m, const struct batch_header *batch, void *arg)
{
    struct search *search = arg;

    (void)batch;
    if (json_array_size(search->messages) == PAGE_MESSAGES)
        return false;
    search->scanned++;
    if (message_contains(m, search->text)) {
        json_t *message = message_json(m);

        json_object_set_new(message, "partition", json_integer(search->index));
        json_array_append_new(search->messages, message);
    }
    return true;
}

/* "next" is 0 at the end of the partition. */
static json_t *search_messages(struct stream *stream, int64_t offset, struct search *search)
{
    int64_t start = stream_start(stream), end = stream_last_stable(stream), next = MAX_OF(offset, start);
    uint64_t until_us = clock_mono_us() + SEARCH_US;
    int err = 0;

    search->messages = json_array();
    while (err == 0 && next < end && json_array_size(search->messages) < PAGE_MESSAGES) {
        err = stream_scan(stream, &next, true, add_match, search);
        if (clock_mono_us() >= until_us)
            break;
    }
    if (err < 0 && search->scanned == 0) {
        json_decref(search->messages);
        return NULL;
    }
    return json_pack("{s:o, s:I, s:I}", "messages", search->messages, "scanned", search->scanned, "next",
                     (json_int_t)(next < end ? next : 0));
}

json_t *console_report_message_search(struct server *s, struct reader *query)
{
    struct slice name = reader_lslice(query);
    uint64_t index = reader_uvarint(query);
    int64_t offset = reader_varint(query);
    struct search search = {.text = reader_lslice(query), .index = (json_int_t)index};
    struct stream *stream;
    json_t *answer;

    if (query->bad || open_if_leader(s, name, index, &stream) < 0)
        return NULL;
    answer = search_messages(stream, offset, &search);
    stream_unref(stream);
    return answer;
}

/* ---- on the node that serves the request ---- */

struct topics {
    struct listing listing;
    const struct topology *view;
    struct access_rights *rights;
};

static bool may(const struct api_request *r, const struct topics *ts, enum rule_kind kind, struct slice name,
                uint32_t operation)
{
    struct access_request q = {
        .kind = kind, .operations = operation, .name = name, .host = r->host, .local = console_is_local(r)};

    return access_decide(ts->rights, ts->view, &q).allowed;
}

static void topics_pin(const struct api_request *r, struct topics *ts)
{
    ts->view = api_pin(r);
    ts->rights = access_rights_new(ts->view, r->user.data == NULL ? ACCESS_KAFKA_ANONYMOUS : r->user);
}

static void topics_unpin(const struct api_request *r, struct topics *ts)
{
    access_rights_free(ts->rights);
    api_unpin(r);
}

static void fill_topic(struct row *row, const void *item, void *arg)
{
    const struct topo_topic *t = item;

    (void)arg;
    ROW(row, "name", api_text(t->name));
    ROW_NUMBER(row, "partitions", t->partitions);
}

static bool add_topic(const struct topo_topic *t, void *arg)
{
    struct topics *ts = arg;

    if (may(ts->listing.request, ts, RULE_TOPIC, t->name, MAY_DESCRIBE))
        listing_add(&ts->listing, t->name, t);
    return true;
}

/* Omits the size unless every partition was counted. */
static void put_size(json_t *row, size_t place, const json_t *answers)
{
    json_int_t sums[5] = {0};

    for (size_t n = 0; n < json_array_size(answers); n++) {
        const json_t *size = json_array_get(json_object_get(json_array_get(answers, n), "sizes"), place);

        for (size_t k = 0; k < ARRAY_LEN(sums); k++)
            sums[k] += json_integer_value(json_array_get(size, k));
    }
    if (sums[0] == json_integer_value(json_object_get(row, "partitions")))
        json_object_update_new(row, json_pack("{s:I, s:I, s:I, s:I}", "records", sums[1], "bytes", sums[2],
                                              "remote_bytes", sums[3], "upload_lag_bytes", sums[4]));
}

/* Takes ownership of `rows`. */
static void write_with_sizes(struct listing *l, json_t *rows)
{
    struct buf query = console_query(CONSOLE_SIZES);
    json_t *answers;
    bool whole;

    for (size_t i = 0; i < json_array_size(rows); i++)
        buf_put_lslice(&query, api_slice(json_object_get(json_array_get(rows, i), "name")));
    answers = console_query_all(l->request->server, &query, &whole);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        put_size(json_array_get(rows, i), i, answers);
        buf_put_str(&l->request->call->out, l->written++ == 0 ? "" : ",");
        api_write(l->request, json_incref(json_array_get(rows, i)));
    }
    listing_close(l);
    json_decref(answers);
    json_decref(rows);
}

/* Returns the page's rows, or NULL after an error response. */
static json_t *choose_rows(struct api_request *r, struct topics *ts)
{
    struct listing *l = &ts->listing;
    json_t *rows;

    topics_pin(r, ts);
    topo_each_topic(ts->view, add_topic, ts);
    rows = listing_open(l) ? json_array() : NULL;
    for (size_t i = l->first; rows != NULL && i < l->end; i++) {
        struct row row = {.object = json_object()};

        fill_topic(&row, l->entries[i].item, NULL);
        json_array_append_new(rows, row.object);
    }
    topics_unpin(r, ts);
    return rows;
}

void api_console_topics(struct api_request *r)
{
    struct topics ts = {0};
    json_t *rows = NULL;

    if (r->user.data == NULL && !console_require_verb(r, "topics"))
        return;
    if (listing_begin(&ts.listing, r, fill_topic, NULL) &&
        (ts.listing.page != 0 || api_bad(r, "page is missing")))
        rows = choose_rows(r, &ts);
    if (rows != NULL)
        write_with_sizes(&ts.listing, rows);
    listing_fini(&ts.listing);
}

bool console_kafka_allows(const struct api_request *r, enum rule_kind kind, struct slice name,
                          uint32_t operation)
{
    struct topics ts = {0};
    bool allowed;

    topics_pin(r, &ts);
    allowed = may(r, &ts, kind, name, operation);
    topics_unpin(r, &ts);
    return allowed;
}

/* No Redis command reads a topic, so an unauthenticated client gets no messages. */
uint32_t console_topic_partitions(struct api_request *r, struct slice name, uint32_t operation)
{
    bool allowed = r->user.data != NULL && console_kafka_allows(r, RULE_TOPIC, name, operation);
    const struct topo_topic *t = topo_topic_find(api_pin(r), name);
    uint32_t partitions = t == NULL ? 0 : t->partitions;

    api_unpin(r);
    if (!allowed && operation == MAY_WRITE)
        api_refuse(r, "The user may not write to this topic");
    else if (!allowed)
        api_refuse(r, r->user.data == NULL ? "Log in to read messages" : "The user may not read this topic");
    else if (partitions == 0)
        api_not_found(r);
    return allowed ? partitions : 0;
}

/* Searches if there is a text. */
static json_t *query_messages(const struct api_request *r, int64_t index, int64_t offset, struct slice text)
{
    struct buf query = console_query(text.len == 0 ? CONSOLE_MESSAGES : CONSOLE_MESSAGE_SEARCH);

    buf_put_lslice(&query, r->path.name);
    buf_put_uvarint(&query, (uint64_t)index);
    buf_put_varint(&query, offset);
    if (text.len != 0)
        buf_put_lslice(&query, text);
    return console_query_leader(
        r->server, topo_topic_home_by_name(r->server->topology, r->path.name, (uint32_t)index), &query);
}

void api_console_messages(struct api_request *r)
{
    uint32_t partitions = console_topic_partitions(r, r->path.name, MAY_READ);
    int64_t index = 0, offset = -1;
    json_t *answer;

    if (partitions == 0 || !console_number(r, "partition", partitions - 1, &index) ||
        !console_number(r, "offset", INT64_MAX, &offset))
        return;
    answer = query_messages(r, index, offset, SLICE_NONE);
    json_object_set_new(answer, "partitions", json_integer(partitions));
    console_forward(r, answer);
}

/* Searches the partitions in order. Skips and lists those that cannot be read. */
static json_t *search_from(const struct api_request *r, uint32_t partitions, int64_t index, int64_t offset,
                           struct slice text)
{
    json_t *messages = json_array(), *missing = json_array(), *next = NULL;
    uint64_t until_us = clock_mono_us() + SEARCH_US;
    json_int_t scanned = 0;

    do {
        json_t *answer = query_messages(r, index, offset, text);

        if (answer == NULL)
            json_array_append_new(missing, json_integer(index));
        json_array_extend(messages, json_object_get(answer, "messages"));
        scanned += json_integer_value(json_object_get(answer, "scanned"));
        offset = json_integer_value(json_object_get(answer, "next"));
        index += offset == 0;
        json_decref(answer);
    } while (index < partitions && json_array_size(messages) < PAGE_MESSAGES && clock_mono_us() < until_us);
    if (index < partitions)
        next = json_pack("{s:I, s:I}", "partition", (json_int_t)index, "offset", (json_int_t)offset);
    return json_pack("{s:o, s:o, s:I, s:I, s:o?}", "messages", messages, "missing", missing, "scanned",
                     scanned, "partitions", (json_int_t)partitions, "next", next);
}

void api_console_message_search(struct api_request *r)
{
    uint32_t partitions = console_topic_partitions(r, r->path.name, MAY_READ);
    struct slice text = http_call_parameter(r->call, "text");
    int64_t index = 0, offset = 0;

    if (partitions == 0 || !console_number(r, "partition", partitions - 1, &index) ||
        !console_number(r, "offset", INT64_MAX, &offset))
        return;
    if (text.len == 0 || text.len > SEARCH_TEXT_MAX)
        api_bad(r, "The search text must have 1 to %d bytes", SEARCH_TEXT_MAX);
    else
        api_reply(r, 200, search_from(r, partitions, index, offset, text));
}
