/* Lists search indexes and runs queries with ordinary Redis commands, which check the user's ACL. */
#include <stdlib.h>

#include "server/api/console.h"
#include "server/api/internal_redis_reply.h"

enum {
    PAGE_INDEXES = 25,
    PAGE_RESULTS = 10,
    PAGE_MAX = 1000000,
    NAME_SHOWN = 1024,
    VALUE_SHOWN = 4 << 10,
    FIELDS_SHOWN = 100
};

struct client {
    struct internal_client connection;
    redisReader *reader; /* owned */
    redisReply *reply;   /* owned; the last one */
};

/* Always call client_close afterwards. */
static bool client_open(struct client *c, struct api_request *r)
{
    *c = (struct client){.reader = redisReaderCreate()};
    return internal_client_open(&c->connection, r, CONN_RESP);
}

static void client_close(struct client *c)
{
    internal_client_close(&c->connection);
    freeReplyObject(c->reply);
    redisReaderFree(c->reader);
}

/* An error reply counts as success. */
static bool try_call(struct client *c, const struct slice *argv, size_t argc)
{
    struct buf out = {0};
    bool ok;

    buf_printf(&out, "*%zu\r\n", argc);
    for (size_t i = 0; i < argc; i++) {
        buf_printf(&out, "$%zu\r\n", argv[i].len);
        buf_put_slice(&out, argv[i]);
        buf_put_str(&out, "\r\n");
    }
    ok = internal_client_send(&c->connection, buf_slice(&out));
    buf_fini(&out);
    return ok && internal_redis_receive(&c->connection, c->reader, &c->reply);
}

static bool call(struct client *c, const struct slice *argv, size_t argc)
{
    return try_call(c, argv, argc) && internal_redis_check(c->connection.request, c->reply, "index");
}

static struct slice text_of(const redisReply *r)
{
    return slice_of(r->str, r->len);
}

static bool read_page(struct api_request *r, int64_t *ret)
{
    *ret = 1;
    return console_number(r, "page", PAGE_MAX, ret) && (*ret != 0 || api_bad(r, "The first page is 1"));
}

/* Takes `items`. The members are those of the management API's pages. */
static json_t *page_of(json_t *items, int64_t page, int64_t total, int64_t page_size)
{
    return json_pack("{s:o, s:I, s:I, s:I}", "items", items, "page", (json_int_t)page, "page_count",
                     (json_int_t)((total + page_size - 1) / page_size), "filtered_count", (json_int_t)total);
}

/* ---- indexes ---- */

static json_t *json_of(const redisReply *r)
{
    json_t *list;

    if (r->type == REDIS_REPLY_INTEGER)
        return json_integer(r->integer);
    if (r->type != REDIS_REPLY_ARRAY)
        return console_bytes(text_of(r), NAME_SHOWN);
    list = json_array();
    for (size_t i = 0; i < r->elements; i++)
        json_array_append_new(list, json_of(r->element[i]));
    return list;
}

/* Returns the name and parts of FT.INFO. A user may be allowed to search without FT.INFO, so an error reply
 * only becomes the member "error". NULL: the request has failed. */
static json_t *describe(struct client *c, struct slice name, bool with_fields)
{
    static const char *const members[] = {"attributes", "index_definition", "num_docs", "percent_indexed",
                                          "hash_indexing_failures"};
    json_t *index;

    if (!try_call(c, (struct slice[]){SLICE_LIT("FT.INFO"), name}, 2))
        return NULL;
    index = json_pack("{s:o}", "name", console_bytes(name, NAME_SHOWN));
    if (c->reply->type == REDIS_REPLY_ERROR)
        json_object_set_new(index, "error", api_text(text_of(c->reply)));
    for (size_t i = 0; i + 1 < c->reply->elements; i += 2)
        for (size_t m = with_fields ? 0 : 1; m < ARRAY_LEN(members); m++)
            if (slice_ieq(text_of(c->reply->element[i]), members[m]))
                json_object_set_new(index, members[m], json_of(c->reply->element[i + 1]));
    return index;
}

static int by_text(const void *a, const void *b)
{
    return slice_cmp(text_of(*(redisReply *const *)a), text_of(*(redisReply *const *)b));
}

static void reply_indexes(struct api_request *r, struct client *c, int64_t page)
{
    struct slice filter = http_call_parameter(r->call, "name");
    redisReply *names = c->reply;
    json_t *items = json_array();
    int64_t total = 0;

    c->reply = NULL;
    if (names->elements != 0)
        qsort(names->element, names->elements, sizeof(redisReply *), by_text);
    for (size_t i = 0; i < names->elements && !api_has_failed(r); i++) {
        struct slice name = text_of(names->element[i]);

        if (filter.len != 0 && memmem(name.data, name.len, filter.data, filter.len) == NULL)
            continue;
        if (total++ / PAGE_INDEXES == page - 1)
            json_array_append_new(items, describe(c, name, false));
    }
    if (!api_has_failed(r))
        api_reply(r, 200, page_of(json_incref(items), page, total, PAGE_INDEXES));
    json_decref(items);
    freeReplyObject(names);
}

void api_console_indexes(struct api_request *r)
{
    struct client c;
    int64_t page;

    if (!read_page(r, &page))
        return;
    if (client_open(&c, r) && call(&c, (struct slice[]){SLICE_LIT("FT._LIST")}, 1))
        reply_indexes(r, &c, page);
    client_close(&c);
}

/* ---- queries ---- */

/* `pairs` is NULL with NOCONTENT. */
static json_t *result_of(const redisReply *key, const redisReply *pairs)
{
    size_t count = pairs == NULL ? 0 : pairs->elements / 2;
    json_t *fields = json_array();

    for (size_t i = 0; i < MIN_OF(count, (size_t)FIELDS_SHOWN); i++)
        json_array_append_new(fields,
                              json_pack("[o, o]", json_of(pairs->element[2 * i]),
                                        console_bytes(text_of(pairs->element[2 * i + 1]), VALUE_SHOWN)));
    return json_pack("{s:o, s:o, s:I}", "key", json_of(key), "fields", fields, "field_count",
                     (json_int_t)count);
}

/* NULL: the request has failed. */
static json_t *search(struct client *c, struct slice name, struct slice query, int64_t page, bool keys_only)
{
    char offset[24], count[24];
    int offset_len = snprintf(offset, sizeof(offset), "%lld", (long long)(page - 1) * PAGE_RESULTS);
    int count_len = snprintf(count, sizeof(count), "%d", PAGE_RESULTS);
    const struct slice argv[] = {SLICE_LIT("FT.SEARCH"),
                                 name,
                                 query,
                                 SLICE_LIT("LIMIT"),
                                 slice_of(offset, (size_t)offset_len),
                                 slice_of(count, (size_t)count_len),
                                 SLICE_LIT("DIALECT"),
                                 SLICE_LIT("2"),
                                 SLICE_LIT("NOCONTENT")};
    size_t step = keys_only ? 1 : 2;
    json_t *items;

    if (!call(c, argv, ARRAY_LEN(argv) - !keys_only))
        return NULL;
    CHECK(c->reply->elements != 0);
    items = json_array();
    for (size_t i = 1; i + step <= c->reply->elements; i += step)
        json_array_append_new(items,
                              result_of(c->reply->element[i], keys_only ? NULL : c->reply->element[i + 1]));
    return page_of(items, page, c->reply->element[0]->integer, PAGE_RESULTS);
}

void api_console_index(struct api_request *r)
{
    struct client c;
    json_t *index = client_open(&c, r) ? describe(&c, http_call_parameter(r->call, "name"), true) : NULL;

    if (index != NULL)
        api_reply(r, 200, index);
    client_close(&c);
}

void api_console_index_search(struct api_request *r)
{
    struct slice name = http_call_parameter(r->call, "name"), query = http_call_parameter(r->call, "query");
    int64_t page, keys_only = 0;
    json_t *results = NULL;
    struct client c;

    if (!read_page(r, &page) || !console_number(r, "keys_only", 1, &keys_only))
        return;
    if (client_open(&c, r))
        results = search(&c, name, query.len == 0 ? SLICE_LIT("*") : query, page, keys_only != 0);
    if (results != NULL)
        api_reply(r, 200, results);
    client_close(&c);
}
