/* Reads of a whole index that need no query. */
#include "search/execute.h"
#include "search/snapshot.h"

uint64_t search_count_documents(struct search_index *x, struct search_source *source)
{
    struct search_snapshot s;
    uint64_t count = 0;

    search_snapshot_begin(&s, x, source);
    for (uint32_t id = 0; id < s.id_limit && search_snapshot_work(&s, 1); id++)
        count += search_snapshot_sees(&s, id);
    search_index_unlock(x);
    search_snapshot_end(&s);
    return count;
}

static bool is_in_use(const struct search_snapshot *s, const struct search_term *t)
{
    const uint64_t *posting;

    for (struct sorted_position at = {0}; (posting = sorted_entry(&t->postings, at)) != NULL;
         at = sorted_next(&t->postings, 1, at))
        if (search_snapshot_sees(s, (uint32_t)(*posting >> 32)))
            return true;
    return false;
}

void search_list_tags(struct search_index *x, const struct search_field *f, struct search_source *source,
                      struct buf *out)
{
    const struct search_dictionary *d = &x->fields[f->number].terms;
    struct search_snapshot s;

    search_snapshot_begin(&s, x, source);
    for (const struct search_term *t = dictionary_term(d, (struct sorted_position){0});
         t != NULL && search_snapshot_work(&s, 32);
         t = dictionary_term(d, dictionary_seek_after(d, term_text(t))))
        if (is_in_use(&s, t) && search_within(&s.meter->error, SEARCH_LIMIT_RESULT_BYTES, out->len + t->len))
            buf_put_lslice(out, term_text(t));
    search_index_unlock(x);
    search_snapshot_end(&s);
}

void search_each_document(struct search_index *x, struct search_source *source,
                          void (*fn)(struct search_source *source, uint32_t partition, struct slice key))
{
    struct search_snapshot s;

    search_snapshot_begin(&s, x, source);
    for (uint32_t id = 0; id < s.id_limit && !search_failed(&s.meter->error);) {
        const struct search_document *some[512];
        unsigned count = 0;

        for (; id < s.id_limit && count < ARRAY_LEN(some); id++)
            if (search_snapshot_sees(&s, id))
                some[count++] = search_snapshot_document(&s, id);
        search_index_unlock(x);
        for (unsigned i = 0; i < count && search_meter_add(s.meter, 128); i++)
            fn(source, some[i]->partition, document_key(some[i]));
        index_lock_shared(x);
    }
    search_index_unlock(x);
    search_snapshot_end(&s);
}
