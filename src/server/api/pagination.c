#include "server/api/pagination.h"

#include <ctype.h>
#include <stdlib.h>

#include "base/regex.h"
#include "base/vec.h"

enum { PAGE_SIZE_DEFAULT = 100, PAGE_SIZE_MAX = 500, COLUMNS_MAX = 2048, STEPS_MAX = 30000000 };

/* ---- columns ---- */

static json_t *get_path(json_t *object, struct slice path)
{
    while (object != NULL && path.len != 0) {
        struct slice name = slice_cut(&path, '.');

        object = json_object_getn(object, (const char *)name.data, name.len);
    }
    return object;
}

static void copy_column(json_t *to, json_t *from, struct slice path)
{
    json_t *value = path.len == 0 ? NULL : get_path(from, path);

    while (value != NULL) {
        struct slice name = slice_cut(&path, '.');
        json_t *inner = json_object_getn(to, (const char *)name.data, name.len);

        if (path.len == 0) {
            json_object_setn(to, (const char *)name.data, name.len, value);
            return;
        }
        if (inner == NULL)
            json_object_setn_new(to, (const char *)name.data, name.len, inner = json_object());
        to = inner;
    }
}

static struct slice columns_of(const struct api_request *r)
{
    struct slice columns = http_call_parameter(r->call, "columns");

    columns.len = MIN_OF(columns.len, (size_t)COLUMNS_MAX);
    return columns;
}

static struct row blank_row(struct slice columns)
{
    return (struct row){.columns = columns, .ruled_out = row_rule_out(columns)};
}

/* Takes ownership of `object`. */
static json_t *select_columns(json_t *object, struct slice columns)
{
    json_t *picked;

    if (columns.len == 0)
        return object;
    picked = json_object();
    while (columns.len != 0)
        copy_column(picked, object, slice_cut(&columns, ','));
    json_decref(object);
    return picked;
}

/* ---- filtering and sorting ---- */

static bool read_pages(struct listing *l)
{
    struct api_request *r = l->request;
    struct slice page = http_call_parameter(r->call, "page"),
                 size = http_call_parameter(r->call, "page_size");

    if (page.data == NULL)
        return true;
    l->page_size = PAGE_SIZE_DEFAULT;
    l->name = http_call_parameter(r->call, "name");
    if (l->name.len != 0 && api_flag(r, "use_regex")) {
        struct buf caseless = {0};

        buf_put_str(&caseless, "(?i)");
        buf_put_slice(&caseless, l->name);
        l->pattern = pattern_new(buf_slice(&caseless), NULL);
        buf_fini(&caseless);
        if (l->pattern == NULL)
            return api_bad(r, "Pagination parameters are invalid");
    }
    if (!slice_to_i64(page, &l->page) || (size.data != NULL && !slice_to_i64(size, &l->page_size)))
        return api_bad(r, "Pagination parameters are invalid");
    if (l->page < 1 || l->page > INT32_MAX || l->page_size < 1 || l->page_size > PAGE_SIZE_MAX)
        return api_fail(r, 400, "invalid_pagination_parameters",
                        "Invalid pagination parameters: page number %lld, page size %lld", (long long)l->page,
                        (long long)l->page_size);
    return true;
}

bool listing_begin(struct listing *l, struct api_request *r, listing_fill *fill, void *arg)
{
    *l = (struct listing){
        .request = r, .fill = fill, .arg = arg, .sort = http_call_parameter(r->call, "sort")};
    l->sort.len = MIN_OF(l->sort.len, (size_t)255);
    l->blank = blank_row(l->sort);
    return read_pages(l);
}

static bool contains_nocase(struct slice text, struct slice part)
{
    for (size_t at = 0; at + part.len <= text.len; at++) {
        size_t same = 0;

        while (same < part.len && tolower(text.data[at + same]) == tolower(part.data[same]))
            same++;
        if (same == part.len)
            return true;
    }
    return false;
}

/* Fails the request if the regex hits its step limit, because other names would take as long. */
static bool name_matches(struct listing *l, struct slice name)
{
    enum pattern_result result;

    if (l->pattern == NULL)
        return contains_nocase(name, l->name);
    if (api_has_failed(l->request))
        return false;
    result = pattern_match_counted(l->pattern, name, &l->steps);
    if (result == PATTERN_GAVE_UP || l->steps > STEPS_MAX)
        api_bad(l->request, "the regular expression takes too long");
    return result == PATTERN_MATCHES;
}

/* Fast path: most long lists are sorted by a count, and text is much faster than an object. Returns false if
 * the row is neither empty nor {"SORT":123. */
static bool key_from_text(struct listing *l, struct listing_entry *e)
{
    struct row row = l->blank;
    struct slice rest;
    int64_t number;

    row.text = &l->scratch_text;
    buf_clear(row.text);
    buf_put_u8(row.text, '{');
    l->fill(&row, e->item, l->arg);
    if (row.text->len == 1)
        return true;
    rest = buf_slice(row.text);
    if (slice_cut(&rest, ':').len != strlen("{\"\"") + l->sort.len || !slice_to_i64(rest, &number))
        return false;
    e->rank = LISTING_NUMBER;
    e->number = (double)number;
    return true;
}

static void key_from_object(struct listing *l, struct listing_entry *e)
{
    struct row row = l->blank;
    json_t *key;

    if (l->scratch == NULL)
        l->scratch = json_object();
    row.object = l->scratch;
    l->fill(&row, e->item, l->arg);
    key = get_path(row.object, l->sort);
    if (json_is_number(key)) {
        e->rank = LISTING_NUMBER;
        e->number = json_number_value(key);
    } else if (json_is_string(key)) {
        e->rank = LISTING_TEXT;
        e->text = json_incref(key);
    } else if (json_is_boolean(key)) {
        e->rank = json_is_true(key) ? LISTING_TRUE : LISTING_FALSE;
    }
    json_object_clear(row.object);
}

static void find_key(struct listing *l, struct listing_entry *e)
{
    if (l->as_text && !l->keys_need_objects && key_from_text(l, e))
        return;
    l->keys_need_objects = true;
    key_from_object(l, e);
}

void listing_add(struct listing *l, struct slice name, const void *item)
{
    l->total++;
    if (!name_matches(l, name))
        return;
    VEC_RESERVE(l->entries, l->count, l->cap, 64);
    l->entries[l->count] = (struct listing_entry){.item = item, .place = (uint32_t)l->count};
    if (l->sort.len != 0)
        find_key(l, &l->entries[l->count]);
    l->count++;
}

static int compare_entries(const void *left, const void *right)
{
    const struct listing_entry *a = left, *b = right;
    int order = (int)a->rank - (int)b->rank;

    if (order == 0 && a->rank == LISTING_NUMBER)
        order = (a->number > b->number) - (a->number < b->number);
    else if (order == 0 && a->rank == LISTING_TEXT)
        order = slice_cmp(api_slice(a->text), api_slice(b->text));
    return order != 0 ? order : (a->place > b->place) - (a->place < b->place);
}

/* Items usually arrive sorted by name, which is also the most common requested order. */
static void sort_entries(struct listing *l)
{
    for (size_t i = 1; l->sort.len != 0 && i < l->count; i++) {
        if (compare_entries(&l->entries[i - 1], &l->entries[i]) > 0) {
            qsort(l->entries, l->count, sizeof(*l->entries), compare_entries);
            break;
        }
    }
    if (!api_flag(l->request, "sort_reverse"))
        return;
    for (size_t i = 0; i < l->count / 2; i++) {
        struct listing_entry first = l->entries[i];

        l->entries[i] = l->entries[l->count - 1 - i];
        l->entries[l->count - 1 - i] = first;
    }
}

/* ---- writing ---- */

bool listing_open(struct listing *l)
{
    struct api_request *r = l->request;
    struct slice columns = columns_of(r);

    if (api_has_failed(r))
        return false;
    sort_entries(l);
    l->blank = blank_row(columns);
    if (columns.len != 0 && memchr(columns.data, '.', columns.len) != NULL)
        l->as_text = false; /* nested columns need an object */
    l->first = l->page == 0 ? 0 : (size_t)((l->page - 1) * l->page_size);
    l->end = l->page == 0 ? l->count : MIN_OF(l->first + (size_t)l->page_size, l->count);
    if (l->first > l->count)
        return api_fail(r, 400, "page_out_of_range",
                        "Page out of range, page: %lld page size: %lld, len: %zu", (long long)l->page,
                        (long long)l->page_size, l->count);
    buf_put_str(&r->call->out, l->page == 0 ? "[" : "{\"items\":[");
    return true;
}

void listing_put(struct listing *l, const void *item)
{
    struct row row = l->blank;
    struct buf *out = &l->request->call->out;

    if (l->written++ != 0)
        buf_put_u8(out, ',');
    if (l->as_text) {
        row.text = out;
        buf_put_u8(out, '{');
        l->fill(&row, item, l->arg);
        row_close(&row, '}');
        http_call_spill(l->request->call);
        return;
    }
    row.object = json_object();
    l->fill(&row, item, l->arg);
    api_write(l->request, select_columns(row.object, row.columns));
}

void listing_close(struct listing *l)
{
    struct buf *out = &l->request->call->out;
    size_t size = (size_t)l->page_size;

    buf_put_u8(out, ']');
    if (l->page != 0)
        buf_printf(out,
                   ",\"filtered_count\":%zu,\"item_count\":%zu,\"page\":%lld,\"page_count\":%zu,"
                   "\"page_size\":%zu,\"total_count\":%zu}",
                   l->count, l->written, (long long)l->page, (l->count + size - 1) / size, size, l->total);
    api_reply(l->request, 200, NULL);
}

void listing_write(struct listing *l)
{
    if (!listing_open(l))
        return;
    for (size_t i = l->first; i < l->end; i++)
        listing_put(l, l->entries[i].item);
    listing_close(l);
}

void listing_fini(struct listing *l)
{
    for (size_t i = 0; i < l->count; i++)
        if (l->entries[i].rank == LISTING_TEXT)
            json_decref(l->entries[i].text);
    buf_fini(&l->scratch_text);
    mem_free(l->entries);
    json_decref(l->scratch);
    pattern_free(l->pattern);
}

static void copy_row(struct row *row, const void *item, void *arg)
{
    (void)arg;
    json_object_update(row->object, (json_t *)item);
}

void api_reply_rows(struct api_request *r, json_t *rows)
{
    struct listing l;

    if (listing_begin(&l, r, copy_row, NULL)) {
        for (size_t i = 0; i < json_array_size(rows); i++) {
            const json_t *row = json_array_get(rows, i);

            listing_add(&l, api_slice(json_object_get(row, "name")), row);
        }
        listing_write(&l);
    }
    listing_fini(&l);
    json_decref(rows);
}

void api_reply_row(struct api_request *r, json_t *object)
{
    if (object == NULL)
        api_not_found(r);
    else
        api_reply(r, 200, select_columns(object, columns_of(r)));
}
