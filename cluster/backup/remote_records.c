#include "cluster/backup/remote_records.h"

#include "base/err.h"
#include "cluster/topology/state.h"

struct backup_remote backup_remote_of(const struct manifest *m)
{
    struct reader r = reader_of(buf_slice(&m->remote));
    struct backup_remote remote = {.bucket = reader_lslice(&r)};

    remote.prefix = reader_lslice(&r);
    remote.token = reader_be64(&r);
    remote.rows = reader_slice(&r, reader_left(&r));
    return remote;
}

struct listing {
    const struct manifest *manifest;
    const struct topology *view;
    struct buf *entries, *why;
    int err;
};

static void add_state(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *listing)
{
    struct listing *l = listing;
    const struct backup_log *log =
        manifest_find(l->manifest, LOG_TOPIC, backup_topic_log_id(topic_id, index));
    struct claim_entry e;

    if (!claim_entry_of(l->view, topic_id, index, state, &e) || state->start == state->end)
        return;
    /* An empty log continues after the remote records. */
    e.to = log != NULL && log->end != 0 ? MIN_OF(log->start, state->end) : state->end;
    claim_put_entry(l->entries, &e);
    if (log == NULL || log->start <= state->end || l->err != 0)
        return;
    buf_printf(l->why, "the remote records of partition %u of topic %.*s end before its log starts", index,
               (int)e.topic.name.len, (const char *)e.topic.name.data);
    l->err = ERR_AGAIN;
}

int backup_remote_entries(const struct manifest *m, struct buf *ret, struct buf *why)
{
    struct topo_state state = {0};
    struct listing l = {m, &state.v, ret, why, topo_state_decode(&state, buf_slice(&m->topology))};

    if (l.err == 0)
        topo_each_tier_state(&state.v, add_state, &l);
    else
        buf_printf(why, "the backup's topology: %s", err_text(l.err));
    topo_state_free(&state);
    return l.err;
}

/* A restored cluster follows the links in the bucket, so those must lead to the backup's objects. */
static int compare_rows(const struct claim_entry *e, struct catalog *c, struct slice encoded, struct buf *why)
{
    struct tier_place place = claim_entry_place(e);
    struct tier_objects rows = {0};
    struct buf key = {0};
    int err = object_rows_decode(encoded, &rows) ? 0 : ERR_CORRUPT;
    size_t at = 0;

    for (size_t i = 0; i < rows.count && err == 0 && rows.items[i].base < e->to; i++, at++) {
        const struct tier_object *row = &rows.items[i];
        struct tier_object *found = at < c->live.count ? &c->live.items[at] : NULL;

        if (row->owner >= e->state.owner_count) {
            err = ERR_CORRUPT;
        } else if (found == NULL || found->id != row->id || found->bytes != row->bytes) {
            buf_printf(why, "the bucket lacks the object %s of topic %.*s, or a later one that links to it",
                       object_key(&place, row->owner, row, &key), (int)e->topic.name.len,
                       (const char *)e->topic.name.data);
            err = ERR_NOT_FOUND;
        } else {
            found->crc = row->crc;
        }
    }
    if (err == ERR_CORRUPT)
        buf_put_str(why, "the backup's list of remote objects is malformed");
    tier_objects_fini(&rows);
    buf_fini(&key);
    return err;
}

int backup_load_catalog(struct s3 *s3, const struct claim_entry *e, struct slice rows, struct catalog *ret,
                        struct buf *why)
{
    struct tier_place place = claim_entry_place(e);
    int err = catalog_load(s3, &place, ret, why);

    if (err != 0)
        return err;
    err = compare_rows(e, ret, rows, why);
    if (err == 0)
        err = catalog_check(ret, &place, e->from, e->to, why);
    if (err != 0)
        catalog_fini(ret);
    return err;
}

static int read_partition(const struct claim_entry *e, struct slice rows, const struct remote_reading *how,
                          struct buf *why)
{
    struct tier_place place = claim_entry_place(e);
    struct catalog c;
    int err = backup_load_catalog(how->s3, e, rows, &c, why);

    if (err != 0)
        return err;
    if (how->downloads)
        err = objects_read(how->s3, &place, &c, e->from, e->to, how->fn, how->arg, why);
    catalog_fini(&c);
    return err;
}

int backup_read_remote(const struct manifest *m, const struct remote_reading *how, struct buf *why)
{
    struct reader rows = reader_of(backup_remote_of(m).rows);
    struct buf entries = {0};
    struct claim_entry e;
    int err = backup_remote_entries(m, &entries, why);

    for (struct reader r = reader_of(buf_slice(&entries)); err == 0 && claim_next_entry(&r, &e);) {
        struct slice own_rows = reader_lslice(&rows);

        if (e.from < e.to && (how->topic_id == 0 || (e.topic.id == how->topic_id && e.index == how->index)))
            err = read_partition(&e, own_rows, how, why);
    }
    buf_fini(&entries);
    return err;
}
