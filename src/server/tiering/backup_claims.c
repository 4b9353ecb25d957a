/* The steps of a backup that use the bucket. A node runs them, because gomsgctl may have no access to it. */
#include "base/err.h"
#include "server/tiering/private.h"

/* The cluster's own claim has covered the entry without interruption. */
static bool is_still_claimed(const struct topology *v, const struct claim_entry *e)
{
    struct tier_state state;
    struct claim_entry now;

    return topo_tier_state(v, e->topic.id, e->index, &state) &&
           claim_entry_of(v, e->topic.id, e->index, &state, &now) &&
           state.generation == e->state.generation && state.start <= e->from;
}

static bool all_are_still_claimed(struct tiering *t, struct slice entries)
{
    const struct topology *v = topology_pin(t->server->topology);
    struct claim_entry e;
    bool all = server_has_majority(t->server);

    for (struct reader r = reader_of(entries); all && claim_next_entry(&r, &e);)
        all = is_still_claimed(v, &e);
    topology_unpin(t->server->topology);
    return all;
}

/* Records that were trimmed after the backup point are safe only during their grace period. */
static int write_claim(struct tiering *t, struct slice age, struct slice entries, struct buf *answer)
{
    struct claim_name name = tier_new_claim_name(t, CLAIM_BACKUP);
    const struct config *config = t->server->config;
    struct buf claimed = {0};
    struct claim_entry e;
    int64_t age_ms;
    int err;

    if (!slice_to_i64(age, &age_ms) || !claim_entries_are_valid(entries)) {
        buf_put_str(answer, "the claim is malformed");
        return ERR_MALFORMED;
    }
    for (struct reader r = reader_of(entries); claim_next_entry(&r, &e);) {
        e.to = INT64_MAX; /* the links pass through all objects of the state */
        claim_put_entry(&claimed, &e);
    }
    err = claim_write(t->s3, &name, buf_slice(&claimed), answer);
    buf_fini(&claimed);
    if (err == 0 && age_ms / 500 >= tiering_grace_s(t) && !all_are_still_claimed(t, entries)) {
        buf_put_str(
            answer,
            "remote records were deleted during the backup, which took over half of s3.deletion_grace");
        err = ERR_AGAIN;
    }
    if (err != 0) {
        struct buf ignored = {0};

        (void)claim_remove(t->s3, &(struct claim){.name = name}, &ignored);
        buf_fini(&ignored);
        return err;
    }
    buf_put_lslice(answer, slice_str(config->s3_bucket));
    buf_put_lslice(answer, slice_str(config->s3_prefix));
    buf_put_be64(answer, name.token);
    return 0;
}

static int list_objects(struct tiering *t, struct slice entry, struct buf *answer)
{
    struct reader r = reader_of(entry);
    struct tier_place place;
    struct claim_entry e;
    struct catalog c;
    int err;

    if (!claim_next_entry(&r, &e)) {
        buf_put_str(answer, "the topic partition is malformed");
        return ERR_MALFORMED;
    }
    place = claim_entry_place(&e);
    err = catalog_load(t->s3, &place, &c, answer);
    if (err != 0)
        return err;
    err = catalog_check(&c, &place, e.from, e.to, answer);
    if (err == 0)
        object_rows_encode(c.live.items, c.live.count, answer);
    catalog_fini(&c);
    return err;
}

static int release_claim(struct tiering *t, struct slice token_text, struct buf *answer)
{
    struct claims claims = {0};
    const struct claim *c;
    int64_t token = 0;
    int err = claims_list(t->s3, &claims, answer);

    c = slice_to_i64(token_text, &token) ? claims_find(&claims, (uint64_t)token) : NULL;
    if (err == 0 && c != NULL && c->name.kind == CLAIM_BACKUP && c->ends_s == INT64_MAX)
        err = claim_release(t->s3, c->name.cluster_id, c->name.token, tiering_grace_s(t), answer);
    claims_fini(&claims);
    return err;
}

int tiering_backup_step(struct server *s, unsigned argc, const struct slice *argv, struct buf *answer)
{
    bool claims = argc == 3 && slice_ieq(argv[0], "claim"),
         lists = argc == 2 && slice_ieq(argv[0], "objects");
    struct tiering *t = s->tiering;

    if (!claims && !lists && (argc != 2 || !slice_ieq(argv[0], "release")))
        return ERR_SYNTAX;
    if (t->s3 == NULL) {
        buf_put_str(answer, "the cluster has tiered topics, but this node has no s3.bucket");
        return ERR_ACCESS;
    }
    if (claims)
        return write_claim(t, argv[1], argv[2], answer);
    return lists ? list_objects(t, argv[1], answer) : release_claim(t, argv[1], answer);
}
