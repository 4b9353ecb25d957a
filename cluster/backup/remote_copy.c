#include "cluster/backup/remote_copy.h"

#include "base/err.h"
#include "cluster/bucket/sweep.h"

enum { OBJECT_MANIFEST_MAX = 1 << 30 };

static struct claim_name new_name(enum claim_kind kind, const uint8_t cluster_id[16])
{
    struct claim_name n = {.kind = kind, .token = tier_random_id()};

    memcpy(n.cluster_id, cluster_id, sizeof(n.cluster_id));
    return n;
}

/* ---- adding ---- */

/* The manifest is first, so that an object in the listing has it. Objects of level 14 have none. */
static int copy_object(struct remote_copy *c, const struct tier_place *p, const struct tier_object *o,
                       struct buf *why)
{
    struct buf key = {0}, data = {0};
    int err = s3_get_all(c->from, object_manifest_key(p->state->generation, o->id, &key), OBJECT_MANIFEST_MAX,
                         &data, why);

    if (err == 0)
        err = s3_put_or_keep(c->to, s3_text(&key), buf_slice(&data), why);
    else if (err == ERR_NOT_FOUND)
        err = 0;
    if (err == 0) {
        buf_clear(why);
        err = object_download(c->from, p, o, &data, (struct tier_block[BLOCKS_MAX]){0}, why);
    }
    if (err == 0)
        err = s3_put_or_keep(c->to, object_key(p, o->owner, o, &key), buf_slice(&data), why);
    c->copied_objects += err == 0;
    c->copied_bytes += err == 0 ? o->bytes : 0;
    buf_fini(&key);
    buf_fini(&data);
    return err;
}

/* Also the objects whose records the backup has itself, because the links pass through them. */
static int copy_missing(struct remote_copy *c, const struct tier_place *p, const struct catalog *wanted,
                        struct buf *why)
{
    struct tier_objects listed = {0};
    struct map present = {0};
    int err = objects_list(c->to, p, &listed, why);

    for (size_t i = 0; i < listed.count; i++)
        (void)map_insert(&present, listed.items[i].id, sizeof(struct map_slot));
    for (size_t i = 0; i < wanted->live.count && err == 0; i++)
        if (map_lookup(&present, wanted->live.items[i].id) == NULL)
            err = copy_object(c, p, &wanted->live.items[i], why);
    map_fini(&present);
    tier_objects_fini(&listed);
    return err;
}

static int copy_partition(struct remote_copy *c, const struct claim_entry *e, struct slice rows,
                          struct buf *remote, struct buf *why)
{
    struct tier_place place = claim_entry_place(e);
    struct buf encoded = {0};
    struct catalog catalog;
    int err = backup_load_catalog(c->from, e, rows, &catalog, why);

    if (err != 0)
        return err;
    err = copy_missing(c, &place, &catalog, why);
    object_rows_encode(catalog.live.items, catalog.live.count, &encoded);
    catalog_fini(&catalog);
    if (err == 0 && (err = backup_load_catalog(c->to, e, buf_slice(&encoded), &catalog, why)) == 0)
        catalog_fini(&catalog);
    buf_put_lslice(remote, buf_slice(&encoded));
    buf_fini(&encoded);
    return err;
}

static bool is_retired(const struct claims *all, const uint8_t cluster_id[16])
{
    for (size_t i = 0; i < all->count; i++)
        if (all->items[i].name.kind == CLAIM_RETIRED &&
            memcmp(all->items[i].name.cluster_id, cluster_id, 16) == 0)
            return true;
    return false;
}

/* The clusters that uploaded the objects write no claim here. */
static int retire_owners(struct remote_copy *c, struct slice entries, struct buf *why)
{
    struct claims claims = {0};
    struct claim_entry e;
    int err = claims_list(c->to, &claims, why);

    for (struct reader r = reader_of(entries); err == 0 && claim_next_entry(&r, &e);) {
        for (unsigned i = 0; i < e.state.owner_count && err == 0; i++) {
            struct claim_name name = new_name(CLAIM_RETIRED, e.state.owners[i]);

            if (!is_retired(&claims, name.cluster_id) &&
                (err = claim_write(c->to, &name, SLICE_LIT(""), why)) == 0)
                err = claims_list(c->to, &claims, why);
        }
    }
    claims_fini(&claims);
    return err;
}

/* A tombstone covers the objects of the states, and a claim has no end. */
static int write_claim(struct remote_copy *c, const struct claim_name *name, struct slice entries,
                       struct buf *why)
{
    struct buf changed = {0};
    struct claim_entry e;
    int err;

    for (struct reader r = reader_of(entries); claim_next_entry(&r, &e);) {
        e.to = name->kind == CLAIM_TOMBSTONE ? e.state.end : INT64_MAX;
        claim_put_entry(&changed, &e);
    }
    err = claim_write(c->to, name, buf_slice(&changed), why);
    buf_fini(&changed);
    return err;
}

int remote_copy_add(struct remote_copy *c, struct manifest *m, struct buf *why)
{
    struct claim_name name = new_name(CLAIM_BACKUP, m->cluster_id);
    struct reader rows = reader_of(backup_remote_of(m).rows);
    struct buf entries = {0}, remote = {0};
    struct claim_entry e;
    int err = backup_remote_entries(m, &entries, why);

    if (err == 0)
        err = retire_owners(c, buf_slice(&entries), why);
    if (err == 0)
        err = write_claim(c, &name, buf_slice(&entries), why);
    buf_put_lslice(&remote, SLICE_LIT(BACKUP_OWN_BUCKET));
    buf_put_lslice(&remote, SLICE_LIT(""));
    buf_put_be64(&remote, name.token);
    for (struct reader r = reader_of(buf_slice(&entries)); err == 0 && claim_next_entry(&r, &e);)
        err = copy_partition(c, &e, reader_lslice(&rows), &remote, why);
    buf_fini(&m->remote);
    m->remote = remote;
    buf_fini(&entries);
    return err;
}

/* ---- pruning ---- */

static int release(struct remote_copy *c, const struct claim_name *name, struct buf *why)
{
    struct claim_name tombstone = new_name(CLAIM_TOMBSTONE, name->cluster_id);
    struct buf body = {0};
    struct slice entries;
    int err = claim_read(c->to, name, &body, &entries, why);

    tombstone.grace_s = c->grace_s;
    if (err == 0)
        err = write_claim(c, &tombstone, entries, why);
    buf_fini(&body);
    return err != 0 ? err : claim_release(c->to, name->cluster_id, name->token, c->grace_s, why);
}

int remote_copy_prune(struct remote_copy *c, const uint8_t cluster_id[16], const struct map *kept,
                      struct buf *why)
{
    enum { SWEEP_MS = 120000 }; /* well below the lifetime of a lock */
    struct claims claims = {0};
    int err = claims_list(c->to, &claims, why);

    /* A restored cluster's backups have another cluster id. */
    for (const struct claim *at = claims.items; at < claims.items + claims.count && err == 0; at++)
        if (at->name.kind == CLAIM_BACKUP && at->ends_s == INT64_MAX &&
            memcmp(at->name.cluster_id, cluster_id, 16) == 0 && map_lookup(kept, at->name.token) == NULL)
            err = release(c, &at->name, why);
    /* Only a new claim tells the service's time. */
    if (err == 0 && claims.count != 0 && (err = claim_release(c->to, cluster_id, 0, 0, why)) == 0)
        err = claims_list(c->to, &claims, why);
    if (err == 0)
        err = bucket_sweep(c->to, &claims, SWEEP_MS, SLICE_NONE, &(struct sweep_result){0}, why);
    claims_fini(&claims);
    return err;
}
