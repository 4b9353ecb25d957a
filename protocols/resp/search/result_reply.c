/* The replies of FT.SEARCH and FT.AGGREGATE. */
#include "protocols/resp/search/private.h"

static void reply_value(struct reply *r, struct search_value v)
{
    char space[SEARCH_NUMBER_TEXT];

    if (v.type == SEARCH_NULL) {
        reply_null(r);
    } else if (v.type == SEARCH_ARRAY) {
        reply_array(r, v.len);
        for (uint32_t i = 0; i < v.len && r->out->len <= SEARCH_REPLY_BYTES_MAX; i++)
            reply_value(r, v.items[i]);
    } else {
        reply_bulk(r, search_value_text(v, space));
    }
}

static bool reply_property(struct reply *r, struct slice name, struct search_value v)
{
    if (r->out->len > SEARCH_REPLY_BYTES_MAX)
        return false;
    reply_bulk(r, name);
    reply_value(r, v);
    return true;
}

/* Leaves out the fields that are also named columns. */
static size_t reply_all_fields(struct reply *r, const struct search_request *request, struct search_value all)
{
    size_t pairs = 0;

    for (uint32_t i = 0; all.type == SEARCH_ARRAY && i + 1 < all.len; i += 2) {
        struct slice name = search_string_of(all.items[i]);
        uint32_t column = columns_find(request, name);

        if (column == SEARCH_NO_COLUMN || request->columns[column].kind == COLUMN_ALL)
            pairs += reply_property(r, name, all.items[i + 1]);
    }
    return pairs;
}

static void reply_properties(struct reply *r, const struct search_request *request,
                             const struct search_row *row)
{
    size_t at = reply_deferred_begin(r), pairs = 0;

    for (uint32_t i = request->first_column; i < request->column_count; i++) {
        const struct search_column *c = &request->columns[i];

        if (c->is_hidden)
            continue;
        if (c->kind == COLUMN_ALL)
            pairs += reply_all_fields(r, request, row->values[i]);
        else if (row->values[i].type != SEARCH_NULL || c->kind == COLUMN_COMPUTED)
            pairs += reply_property(r, c->name, row->values[i]);
    }
    reply_deferred_map(r, at, pairs);
}

static void reply_sort_key(struct reply *r, struct search_value v)
{
    struct buf text = {0};

    if (v.type == SEARCH_NUMBER) {
        buf_printf(&text, "#%.17g", v.number);
    } else {
        buf_put_u8(&text, '$');
        buf_put_slice(&text, search_string_of(v));
    }
    reply_value(r, v.type == SEARCH_NULL ? v : search_string(buf_slice(&text)));
    buf_fini(&text);
}

/* RESP2 has the same elements without names. */
static struct reply *named(struct reply *r, const char *name)
{
    if (r->proto == 3)
        reply_simple(r, name);
    return r;
}

size_t ft_row_elements(const struct search_request *request)
{
    return (size_t)!request->is_aggregate + request->with_scores + (request->payload != SEARCH_NO_COLUMN) +
           request->with_sort_keys + !request->no_content;
}

void ft_reply_row(struct reply *r, const struct search_request *request, const struct search_row *row)
{
    if (r->proto == 3)
        reply_map(r, ft_row_elements(request) + 1);
    if (!request->is_aggregate)
        reply_bulk(named(r, "id"), row->rank.key);
    if (request->with_scores)
        reply_double(named(r, "score"), row->rank.score);
    if (request->payload != SEARCH_NO_COLUMN)
        reply_value(named(r, "payload"), row->values[request->payload]);
    if (request->with_sort_keys)
        reply_sort_key(named(r, "sortkey"), row->rank.sort_key);
    if (!request->no_content)
        reply_properties(named(r, "extra_attributes"), request, row);
    if (r->proto == 3)
        reply_array(named(r, "values"), 0);
}

void ft_reply_rows_begin(struct reply *r, uint64_t total, size_t rows, size_t elements_per_row)
{
    if (r->proto != 3) {
        reply_array(r, 1 + rows * elements_per_row);
        reply_int(r, (int64_t)total);
        return;
    }
    reply_map(r, 5);
    reply_array(named(r, "attributes"), 0);
    reply_simple(named(r, "format"), "STRING");
    reply_array(named(r, "results"), rows);
}

void ft_reply_rows_end(struct reply *r, uint64_t total)
{
    if (r->proto == 3) {
        reply_int(named(r, "total_results"), (int64_t)total);
        reply_array(named(r, "warning"), 0);
    }
}

void ft_reply_names(struct reply *r, struct slice lslices, size_t count)
{
    reply_set(r, count);
    for (struct reader names = reader_of(lslices); count > 0; count--)
        reply_bulk(r, reader_lslice(&names));
}
