/* FT.INFO, FT._LIST, FT.ALIASLIST and INFO's section. Clients read FT.INFO by position, so it keeps the order
 * of Redis. */
#include "cluster/topology/acl/rule.h"
#include "protocols/resp/search/private.h"
#include "search/text.h"

#define MIB 1048576.0

/* A map whose size is not known in advance. */
struct pairs {
    struct reply *r;
    size_t at, count;
};

static struct pairs pairs_begin(struct reply *r)
{
    return (struct pairs){r, reply_deferred_begin(r), 0};
}

static struct reply *pair(struct pairs *p, const char *name)
{
    p->count++;
    reply_simple(p->r, name);
    return p->r;
}

static void pairs_end(const struct pairs *p)
{
    reply_deferred_map(p->r, p->at, p->count);
}

static void reply_flags(struct reply *r, const char *const *names, uint32_t flags)
{
    for (; flags != 0; flags &= flags - 1)
        reply_simple(r, names[__builtin_ctz(flags)]);
}

static void reply_slices(struct reply *r, const struct slice *items, uint32_t count)
{
    reply_array(r, count);
    for (uint32_t i = 0; i < count; i++)
        reply_bulk(r, items[i]);
}

static void pair_if_set(struct pairs *p, const char *name, struct slice value)
{
    if (value.data != NULL)
        reply_bulk(pair(p, name), value);
}

static void reply_definition(struct reply *r, const struct search_schema *s)
{
    struct pairs p = pairs_begin(r);

    reply_simple(pair(&p, "key_type"), s->on_json ? "JSON" : "HASH");
    reply_slices(pair(&p, "prefixes"), s->prefixes, s->prefix_count);
    pair_if_set(&p, "filter", s->filter_text);
    if (s->language != 0)
        reply_simple(pair(&p, "default_language"), search_languages[s->language]);
    pair_if_set(&p, "language_field", s->language_field.text);
    reply_double(pair(&p, "default_score"), s->score);
    pair_if_set(&p, "score_field", s->score_field.text);
    pair_if_set(&p, "payload_field", s->payload_field.text);
    pairs_end(&p);
}

static void add_vector_params(struct pairs *p, const struct search_field *f)
{
    reply_simple(pair(p, "algorithm"), f->vector.hnsw ? "HNSW" : "FLAT");
    reply_simple(pair(p, "data_type"), search_vector_types[f->vector.type]);
    reply_int(pair(p, "dim"), f->vector.dim);
    reply_simple(pair(p, "distance_metric"), search_vector_metrics[f->vector.metric]);
    if (f->vector.hnsw) {
        reply_int(pair(p, "M"), f->vector.m);
        reply_int(pair(p, "ef_construction"), f->vector.ef_construction);
    }
}

static void reply_field(struct reply *r, const struct search_field *f)
{
    size_t flags = (size_t)__builtin_popcount(f->flags);
    struct pairs p = pairs_begin(r);

    reply_bulk(pair(&p, "identifier"), f->path.text);
    reply_bulk(pair(&p, "attribute"), f->name);
    reply_simple(pair(&p, "type"), search_field_types[f->type]);
    if (f->type == SEARCH_TEXT)
        reply_double(pair(&p, "WEIGHT"), f->weight);
    if (f->type == SEARCH_TAG)
        reply_bulk(pair(&p, "SEPARATOR"), slice_of(&f->separator, f->separator != 0));
    if (f->type == SEARCH_VECTOR)
        add_vector_params(&p, f);
    if (r->proto == 3)
        reply_array(pair(&p, "flags"), flags);
    reply_flags(r, search_field_flags, f->flags);
    if (r->proto == 3)
        pairs_end(&p);
    else
        reply_deferred_array(r, p.at, 2 * p.count + flags);
}

static double ratio(uint64_t a, uint64_t b)
{
    return b == 0 ? 0 : (double)a / (double)b;
}

/* A posting and a word's position each take one 64-bit word. */
static void add_sizes(struct pairs *p, const struct search_info *info)
{
    const struct search_index_stats *s = &info->stats;
    uint64_t postings = s->postings * sizeof(uint64_t), positions = s->words * sizeof(uint64_t);
    uint64_t itemized = postings + positions + s->vector_bytes + s->key_bytes, total = info->status.bytes;

    reply_int(pair(p, "num_docs"), (int64_t)s->documents);
    reply_int(pair(p, "max_doc_id"), (int64_t)MAX_OF(s->added, s->documents));
    reply_int(pair(p, "num_terms"), (int64_t)s->terms);
    reply_int(pair(p, "num_records"), (int64_t)s->postings);
    reply_double(pair(p, "inverted_sz_mb"), (double)postings / MIB);
    reply_double(pair(p, "vector_index_sz_mb"), (double)s->vector_bytes / MIB);
    reply_double(pair(p, "offset_vectors_sz_mb"), (double)positions / MIB);
    reply_double(pair(p, "doc_table_size_mb"), (double)(total - MIN_OF(total, itemized)) / MIB);
    reply_double(pair(p, "key_table_size_mb"), (double)s->key_bytes / MIB);
    reply_double(pair(p, "total_index_memory_sz_mb"), (double)total / MIB);
    reply_double(pair(p, "records_per_doc_avg"), ratio(s->postings, s->documents));
    reply_double(pair(p, "bytes_per_record_avg"), ratio(postings, s->postings));
    reply_double(pair(p, "offsets_per_term_avg"), ratio(s->words, s->postings));
    reply_double(pair(p, "offset_bits_per_record_avg"), ratio(8 * positions, s->words));
}

static void reply_failures(struct reply *r, const struct indexer_status *s)
{
    struct pairs p = pairs_begin(r);

    reply_int(pair(&p, "indexing failures"), (int64_t)s->failures);
    reply_bulk_str(pair(&p, "last indexing error"), s->failures != 0 ? s->failure.text : "N/A");
    reply_bulk_str(pair(&p, "last indexing error key"), s->failures != 0 ? s->failed_key : "N/A");
    pairs_end(&p);
}

static void merge_info(struct ft_call *c, const struct slice *parts, uint32_t count, struct reply *r,
                       struct search_meter *m)
{
    const struct catalog_entry *e = c->scatter.task.entry;
    const struct search_schema *s = e->schema;
    struct search_info info = {0};
    struct pairs p = pairs_begin(r);

    (void)m;
    for (uint32_t i = 0; i < count; i++)
        search_info_add(&info, parts[i]);
    reply_bulk(pair(&p, "index_name"), e->definition.name);
    reply_array(pair(&p, "index_options"), (size_t)__builtin_popcount(s->options));
    reply_flags(r, search_index_options, s->options);
    reply_definition(pair(&p, "index_definition"), s);
    reply_array(pair(&p, "attributes"), s->field_count);
    for (uint32_t i = 0; i < s->field_count; i++)
        reply_field(r, &s->fields[i]);
    add_sizes(&p, &info);
    reply_int(pair(&p, "hash_indexing_failures"), (int64_t)info.status.failures);
    reply_int(pair(&p, "indexing"), info.status.scanned < (double)info.partitions);
    reply_double(pair(&p, "percent_indexed"), info.status.scanned / (double)info.partitions);
    reply_int(pair(&p, "vectors_pending"), (int64_t)info.stats.unlinked_vectors);
    if (s->has_own_stopwords)
        reply_slices(pair(&p, "stopwords_list"), s->stopwords, s->stopword_count);
    reply_failures(pair(&p, "Index Errors"), &info.status);
    pairs_end(&p);
}

void cmd_ft_info(struct exec *x)
{
    static const struct ft_call_ops ops = {SEARCH_TASK_INFO, merge_info, NULL};
    struct catalog_entry *e = ft_open(x, x->argv[1], MAY_READ);

    if (e != NULL)
        ft_call_start(x, &ops, e, (struct buf){0});
}

void cmd_ft_list(struct exec *x)
{
    const struct topology *v = ft_view(x);
    struct buf all = {0}, visible = {0};
    size_t count = 0;

    if (v == NULL || !exec_view_is_current(x))
        return;
    (void)search_list_indexes(v, &all);
    for (struct reader names = reader_of(buf_slice(&all)); reader_left(&names) != 0;) {
        struct catalog_entry *e = search_service_find(x->w->front->o.search, reader_lslice(&names));

        if (e != NULL && ft_may_use(x, e->schema, MAY_READ)) {
            buf_put_lslice(&visible, e->definition.name);
            count++;
        }
        catalog_entry_unref(e);
    }
    ft_reply_names(&x->r, buf_slice(&visible), count);
    buf_fini(&visible);
    buf_fini(&all);
}

void cmd_ft_aliaslist(struct exec *x)
{
    struct catalog_entry *e = ft_open(x, x->argv[1], MAY_READ);
    struct buf names = {0};
    uint32_t count;

    if (e == NULL)
        return;
    count = search_list_aliases(topology_view(x->w->front->o.topology), &e->definition, &names);
    if (slice_eq(e->definition.name, x->argv[1]))
        ft_reply_names(&x->r, buf_slice(&names), count);
    else
        reply_errorf(&x->r, SEARCH_NO_INDEX, SEARCH_QUOTE(x->argv[1]));
    buf_fini(&names);
    catalog_entry_unref(e);
}

void search_put_info_section(const struct exec *x, struct buf *out)
{
    const struct resp_options *o = &x->w->front->o;

    if (o->search != NULL)
        buf_printf(out, "search_number_of_indexes:%u\r\nsearch_used_memory_indexes:%llu\r\n",
                   search_list_indexes(topology_view(o->topology), NULL),
                   (unsigned long long)search_service_bytes(o->search));
}
