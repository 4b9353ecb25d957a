/* Merges the Kafka group lists of all nodes. For their format, see
 * protocols/kafka/coordinator/group_offsets_report.h. */
#include "server/status/kafka_groups.h"

#include <stdlib.h>

#include "protocols/kafka/offset_expiry.h"
#include "protocols/kafka/coordinator/group_offsets_report.h"
#include "server/status/status.h"

enum query { QUERY_ONE = 1, QUERY_ENDS, QUERY_PAGE };

enum { ENDS_QUERY_BYTES = 256 << 10 };

int server_groups_report(struct server *s, struct reader *query, struct buf *out)
{
    enum query kind = reader_u8(query);

    if (kind == QUERY_ENDS)
        return kafka_group_ends(s->kafka, query, out);
    if (kind == QUERY_PAGE) {
        uint32_t partition = (uint32_t)reader_uvarint(query);

        kafka_group_page(s->kafka, partition, reader_lslice(query), out);
        return 0;
    }
    if (kind != QUERY_ONE)
        return ERR_UNSUPPORTED;
    kafka_group_list(s->kafka, reader_lslice(query), out);
    return 0;
}

/* ---- end offsets ---- */

static void read_ends(struct slice answer, struct groups_partition *parts, size_t count)
{
    for (struct reader r = reader_of(answer); reader_left(&r) != 0;) {
        uint64_t nth = reader_uvarint(&r);
        struct groups_partition *p;
        int64_t share_start;

        if (nth >= count)
            return;
        p = &parts[nth];
        p->start = reader_varint(&r);
        p->end = reader_varint(&r);
        p->at_time = reader_varint(&r);
        share_start = reader_varint(&r);
        p->lag = reader_varint(&r);
        if (p->share_group.len != 0)
            p->committed = share_start;
        else if (p->committed >= 0)
            p->lag = MAX_OF(p->end - p->committed, (int64_t)0);
    }
}

/* Returns how many of the partitions it covers. */
static size_t put_ends_query(struct buf *query, struct groups_partition *parts, size_t count, int64_t time_ms)
{
    struct groups_partition *p;

    buf_put_u8(query, API_QUERY_GROUPS);
    buf_put_u8(query, QUERY_ENDS);
    for (p = parts; p < parts + count && query->len < ENDS_QUERY_BYTES; p++) {
        p->start = p->end = p->at_time = p->lag = -1;
        buf_put_uvarint(query, p->topic_id);
        buf_put_lslice(query, p->topic);
        buf_put_uvarint(query, p->index);
        buf_put_lslice(query, p->share_group);
        buf_put_varint(query, time_ms);
    }
    return (size_t)(p - parts);
}

bool server_groups_offsets_among(struct server *s, struct buf *silent, struct groups_partition *parts,
                                 size_t count, int64_t time_ms)
{
    for (size_t first = 0, n; first < count; first += n) {
        struct api_reports reports;
        struct buf query = {0};

        n = put_ends_query(&query, parts + first, count - first, time_ms);
        api_query_responsive(s, 0, silent, &query, &reports);
        for (unsigned i = 0; i < reports.count; i++)
            read_ends(buf_slice(&reports.of[i].bytes), parts + first, n);
        api_reports_fini(&reports);
    }
    for (size_t i = 0; i < count; i++)
        if (parts[i].end < 0 || (time_ms >= 0 && parts[i].at_time < 0))
            return false;
    return true;
}

bool server_groups_offsets(struct server *s, struct groups_partition *parts, size_t count, int64_t time_ms)
{
    struct buf silent = {0};
    bool whole = server_groups_offsets_among(s, &silent, parts, count, time_ms);

    buf_fini(&silent);
    return whole;
}

void server_groups_log_starts(struct map *starts, void *server)
{
    struct groups_partition *parts = mem_calloc(starts->count, sizeof(*parts)), *p = parts;
    struct kafka_log_start *start = NULL;

    while ((start = map_next(starts, start)) != NULL)
        *p++ = (struct groups_partition){
            .topic_id = start->topic_id, .topic = slice_str(start->topic), .index = start->index};
    (void)server_groups_offsets(server, parts, starts->count, -1); /* a missing start is -1 */
    for (p = parts; (start = map_next(starts, start)) != NULL; p++)
        start->offset = p->start;
    mem_free(parts);
}

/* ---- parsing a group list ---- */

bool groups_read_head(struct reader *in, struct groups_head *ret)
{
    enum { MEMBER_FIELDS = 4 };

    if (reader_u8(in) == 0)
        return false;
    ret->id = reader_lslice(in);
    ret->type = reader_lslice(in);
    ret->protocol = reader_lslice(in);
    ret->state = reader_lslice(in);
    ret->generation = reader_varint(in);
    ret->member_count = reader_uvarint(in);
    ret->members = *in;
    for (uint64_t i = 0; i < ret->member_count * MEMBER_FIELDS && !in->bad; i++)
        (void)reader_lslice(in);
    return !in->bad;
}

bool groups_read_partition(struct reader *in, const struct groups_head *group, struct groups_partition *ret)
{
    *ret = (struct groups_partition){.topic_id = reader_uvarint(in)};
    if (ret->topic_id == 0)
        return false;
    ret->share_group = slice_eq(group->type, SLICE_LIT("share")) ? group->id : SLICE_NONE;
    ret->topic = reader_lslice(in);
    ret->index = (uint32_t)reader_uvarint(in);
    ret->committed = reader_varint(in);
    ret->member = reader_uvarint(in);
    return !in->bad;
}

/* ---- the groups ---- */

struct collector {
    struct server *server;
    group_visitor *visit;
    void *arg;
    struct buf groups; /* struct group_status of the current page; their JSON is owned */
    struct buf parts;  /* struct groups_partition of those groups */
    struct buf silent;
    struct source {
        uint32_t node;
        bool begun, complete;
    } * sources; /* owned; per partition */
    uint32_t partitions;
    bool lacks_ends;
};

static json_t *read_text(struct reader *r)
{
    return admin_json_slice(reader_lslice(r));
}

static json_t *read_members(struct reader *r, uint64_t count)
{
    json_t *members = json_array();

    for (uint64_t n = count; n > 0 && !r->bad; n--) {
        json_t *m = json_object();
        struct slice instance;

        json_object_set_new(m, "id", read_text(r));
        instance = reader_lslice(r);
        json_object_set_new(m, "instance", instance.len == 0 ? json_null() : admin_json_slice(instance));
        json_object_set_new(m, "client", read_text(r));
        json_object_set_new(m, "host", read_text(r));
        json_object_set_new(m, "partitions", json_integer(0));
        json_array_append_new(members, m);
    }
    return members;
}

static void add_to(json_t *object, const char *key, int64_t more)
{
    json_int_t sum;

    if (__builtin_add_overflow(json_integer_value(json_object_get(object, key)), more, &sum))
        sum = INT64_MAX;
    json_object_set_new(object, key, json_integer(sum));
}

static int by_partition(const void *a, const void *b)
{
    const struct groups_partition *x = a, *y = b;
    int order = slice_cmp(x->topic, y->topic);

    return order != 0 ? order : (x->index > y->index) - (x->index < y->index);
}

/* Merges the entries from byte `from` on that refer to the same topic partition. Returns how many remain. */
static size_t merge_entries(struct buf *entries, size_t from)
{
    size_t count = (entries->len - from) / sizeof(struct groups_partition), last = 0;
    struct groups_partition *e;

    if (count == 0)
        return 0;
    e = (void *)(entries->data + from);
    qsort(e, count, sizeof(*e), by_partition);
    for (size_t i = 1; i < count; i++) {
        if (by_partition(&e[last], &e[i]) != 0)
            e[++last] = e[i];
        e[last].committed = MAX_OF(e[last].committed, e[i].committed);
        if (e[i].member != 0)
            e[last].member = e[i].member;
    }
    entries->len = from + (last + 1) * sizeof(*e);
    return last + 1;
}

static void read_group(struct collector *x, struct reader *r, struct groups_head *head, uint32_t node)
{
    struct group_status g = {.members = read_members(&head->members, head->member_count)};
    size_t from = x->parts.len;

    for (struct groups_partition p; groups_read_partition(r, head, &p);) {
        json_t *member = json_array_get(g.members, (size_t)p.member - 1);

        if (member != NULL)
            add_to(member, "partitions", 1);
        if (p.share_group.len != 0) /* may have several members */
            p.member = 0;
        buf_put(&x->parts, &p, sizeof(p));
    }
    g.count = merge_entries(&x->parts, from);
    g.summary = json_pack("{s:o, s:o, s:o, s:o, s:I, s:I, s:n, s:I, s:I}", "name", admin_json_slice(head->id),
                          "type", admin_json_slice(head->type), "protocol", admin_json_slice(head->protocol),
                          "state", admin_json_slice(head->state), "generation", (json_int_t)head->generation,
                          "coordinator", (json_int_t)node, "lag", "members",
                          (json_int_t)json_array_size(g.members), "partitions", (json_int_t)g.count);
    buf_put(&x->groups, &g, sizeof(g));
}

/* During a handover two nodes may report the same partition; the first wins. */
static void read_groups(struct collector *x, struct reader *r, struct source *source, uint32_t node)
{
    if (!source->begun || source->node == node)
        *source = (struct source){node, true, true};
    for (struct groups_head head; groups_read_head(r, &head);) {
        if (source->node == node)
            read_group(x, r, &head, node);
        else
            for (struct groups_partition skipped; groups_read_partition(r, &head, &skipped);)
                continue;
    }
}

static void sum_lags(const struct group_status *g)
{
    int64_t lag = -1, uncommitted = 0;
    bool lacks_end = false;

    for (size_t i = 0; i < g->count; i++) {
        const struct groups_partition *p = &g->parts[i];

        if (p->lag >= 0 && __builtin_add_overflow(MAX_OF(lag, (int64_t)0), p->lag, &lag))
            lag = INT64_MAX;
        if (__builtin_add_overflow(uncommitted, groups_uncommitted(p), &uncommitted))
            uncommitted = INT64_MAX;
        lacks_end |= p->end < 0;
    }
    add_to(g->summary, "known_lag", MAX_OF(lag, (int64_t)0));
    add_to(g->summary, "uncommitted", uncommitted);
    if (lag >= 0 && uncommitted == 0 && !lacks_end)
        json_object_set_new(g->summary, "lag", json_integer(lag));
}

static void visit_groups(struct collector *x)
{
    struct groups_partition *parts = (void *)x->parts.data;
    struct group_status *g = (void *)x->groups.data;

    x->lacks_ends |= !server_groups_offsets_among(x->server, &x->silent, parts, x->parts.len / sizeof(*parts),
                                                  GROUP_TIME_LAST_STABLE);
    for (size_t n = x->groups.len / sizeof(*g); n > 0; n--, g++) {
        g->parts = parts;
        if (g->count != 0)
            parts += g->count;
        sum_lags(g);
        x->visit(g, x->arg);
        json_decref(g->summary);
        json_decref(g->members);
    }
    buf_clear(&x->groups);
    buf_clear(&x->parts);
}

static void put_page_query(struct buf *query, uint64_t partition, struct slice first)
{
    buf_put_u8(query, API_QUERY_GROUPS);
    buf_put_u8(query, QUERY_PAGE);
    buf_put_uvarint(query, partition);
    buf_put_lslice(query, first);
}

/* Writes the query for the next page, if there is one. */
static void visit_page(struct collector *x, const struct api_report *page, struct buf *next)
{
    struct reader r = reader_of(buf_slice(&page->bytes));
    uint64_t partition = 0;

    while (reader_left(&r) != 0 && (partition = reader_uvarint(&r)) < x->partitions)
        read_groups(x, &r, &x->sources[partition], page->node);
    if (partition == GROUP_LIST_MORE && (partition = reader_uvarint(&r)) < x->partitions && !r.bad) {
        x->sources[partition].complete &= x->sources[partition].node != page->node;
        put_page_query(next, partition, reader_lslice(&r));
    }
    visit_groups(x);
}

static void visit_node(struct collector *x, const struct api_report *first_page)
{
    struct buf next = {0};

    visit_page(x, first_page, &next);
    while (next.len != 0) {
        struct api_reports reports;

        api_query_responsive(x->server, first_page->node, &x->silent, &next, &reports);
        for (unsigned i = 0; i < reports.count; i++)
            if (reports.of[i].answered)
                visit_page(x, &reports.of[i], &next);
        api_reports_fini(&reports);
    }
}

struct groups_coverage server_groups_each(struct server *s, struct slice only, group_visitor *visit,
                                          void *arg)
{
    struct collector x = {s, visit, arg, .partitions = partitions_formed_count(s->partitions)};
    unsigned missing = only.data != NULL ? 1 : x.partitions;
    struct api_reports reports;
    struct buf query = {0};

    x.sources = mem_calloc(x.partitions, sizeof(x.sources[0]));
    if (only.data == NULL) {
        put_page_query(&query, 0, SLICE_NONE);
    } else {
        buf_put_u8(&query, API_QUERY_GROUPS);
        buf_put_u8(&query, QUERY_ONE);
        buf_put_lslice(&query, only);
    }
    api_query_responsive(s, 0, &x.silent, &query, &reports);
    for (unsigned i = 0; i < reports.count; i++)
        visit_node(&x, &reports.of[i]);
    for (uint32_t i = 0; i < x.partitions && missing != 0; i++)
        missing -= x.sources[i].complete;
    api_reports_fini(&reports);
    buf_fini(&x.groups);
    buf_fini(&x.parts);
    buf_fini(&x.silent);
    mem_free(x.sources);
    return (struct groups_coverage){missing == 0 && !x.lacks_ends, missing};
}

static bool ranks_before(const json_t *a, const json_t *b)
{
    long long lag = node_stats_number(a, "known_lag"), other = node_stats_number(b, "known_lag");

    if (lag != other)
        return lag > other;
    return slice_cmp(api_slice(json_object_get(a, "name")), api_slice(json_object_get(b, "name"))) < 0;
}

void groups_rank_by_lag(json_t *ranking, json_t *summary, unsigned most)
{
    size_t at = json_array_size(ranking);

    while (at > 0 && ranks_before(summary, json_array_get(ranking, at - 1)))
        at--;
    json_array_insert(ranking, at, summary);
    if (json_array_size(ranking) > most)
        json_array_remove(ranking, most);
}
