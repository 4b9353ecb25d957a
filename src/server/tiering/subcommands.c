/* tier claims, tier release and tier erase. */
#include "base/clock.h"
#include "base/err.h"
#include "cluster/topology/identity.h"
#include "server/tiering/private.h"

enum { ERASE_MS = 15000, ALIVE_S = 2 * 3600 };

json_t *tier_run_subcommand(struct server *s, tier_subcommand *run, unsigned argc, const struct slice *argv,
                            struct buf *why)
{
    struct tiering *t = s->tiering;
    struct claims claims = {0};
    json_t *result = NULL;
    int err = ERR_ACCESS;

    if (t->s3 == NULL)
        buf_put_str(why, "this node has no s3.bucket");
    for (unsigned i = 0; t->s3 != NULL && i < 3 && (i == 0 || err == ERR_MISMATCH);
         i++) /* the controller renews too */
        err = tier_renew_claim(t, &claims, why);
    if (err == 0)
        result = run(t, &claims, argc, argv, why);
    else if (why->len == 0)
        buf_put_str(why, topology_answer_text(err));
    claims_fini(&claims);
    return result;
}

/* ---- tier claims ---- */

static json_t *time_of(int64_t seconds)
{
    char text[CLOCK_TEXT];

    return json_string(seconds == INT64_MAX ? "" : clock_text(seconds * 1000, text));
}

static json_t *list_claims(struct tiering *t, struct claims *claims, unsigned argc, const struct slice *argv,
                           struct buf *why)
{
    uint64_t own = tier_claim_token(t);
    json_t *rows = json_array();

    (void)argc;
    (void)argv;
    (void)why;
    for (enum claim_kind kind = 0; kind < CLAIM_KINDS; kind++) {
        for (size_t i = 0; i < claims->count && kind != CLAIM_RELEASE; i++) {
            const struct claim *c = &claims->items[i];
            char name[CLAIM_NAME_BYTES], cluster[33];

            if (c->name.kind != kind || !claim_is_in_force(claims, c))
                continue;
            identity_hex(c->name.cluster_id, cluster);
            json_array_append_new(rows,
                                  json_pack("{s:s, s:s, s:s, s:o, s:o, s:s}", "claim",
                                            claim_short_name(&c->name, name), "kind", claim_kind_name(kind),
                                            "cluster_id", cluster, "written", time_of(c->written_s), "ends",
                                            time_of(kind == CLAIM_TOMBSTONE ? claim_due_s(c) : c->ends_s),
                                            "notes", c->name.token == own ? "this cluster" : ""));
        }
    }
    return rows;
}

json_t *admin_tier_claims(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return tier_run_subcommand(s, list_claims, argc, argv, why);
}

/* ---- tier release ---- */

static bool names_claim(struct slice word, const struct claim *c)
{
    char text[CLAIM_NAME_BYTES];

    if (slice_eq(word, slice_str(claim_short_name(&c->name, text))))
        return true;
    identity_hex(c->name.cluster_id, text);
    return c->name.kind == CLAIM_CLUSTER && slice_eq(word, slice_str(text));
}

static bool read_cluster_id(struct slice word, uint8_t ret[16])
{
    struct buf text = {0};
    struct claim_name n;
    bool valid;

    buf_printf(&text, "retired-%.*s-0000000000000001-0000000000000000-0", (int)word.len,
               (const char *)word.data);
    valid = claim_name_parse(s3_text(&text), &n);
    memcpy(ret, n.cluster_id, sizeof(n.cluster_id));
    buf_fini(&text);
    return valid;
}

static int check_release(struct tiering *t, const struct claims *claims, struct slice word, bool force,
                         struct buf *why)
{
    uint64_t own = tier_claim_token(t);
    int count = 0;

    for (size_t i = 0; i < claims->count; i++) {
        const struct claim *c = &claims->items[i];

        if (c->ends_s != INT64_MAX || !names_claim(word, c))
            continue;
        if (c->name.kind != CLAIM_CLUSTER &&
            c->name.kind != CLAIM_BACKUP) /* its objects would stay forever */
            buf_put_str(why,
                        "only the claim of a backup or a cluster can be released; see gomsgctl tier erase");
        else if (c->name.token == own)
            buf_put_str(why, "that would end the claim of this cluster; name another claim of tier claims");
        else if (c->name.kind == CLAIM_CLUSTER && c->written_s > claims->now_s - ALIVE_S && !force)
            buf_put_str(
                why, "that cluster has renewed its claim in the last two hours; if it is gone, add --force");
        if (why->len != 0)
            return ERR_IN_USE;
        count++;
    }
    return count;
}

/* The marker lets other clusters delete in its directory after its claims are gone. */
static int retire(struct tiering *t, const uint8_t cluster_id[16], struct buf *why)
{
    struct claim_name name = tier_new_claim_name(t, CLAIM_RETIRED);

    memcpy(name.cluster_id, cluster_id, sizeof(name.cluster_id));
    return claim_write(t->s3, &name, SLICE_LIT(""), why);
}

static void note_entry(const struct s3_entry *e, void *found)
{
    (void)e;
    *(bool *)found = true;
}

/* For a cluster that has never written a claim. Returns 1 if it has objects. */
static int count_directory(struct tiering *t, const uint8_t cluster_id[16], struct buf *why)
{
    struct buf key = {0};
    bool found = false;
    int err = s3_list(t->s3, tier_cluster_directory(cluster_id, &key), note_entry, &found, why);

    buf_fini(&key);
    return err != 0 ? err : found;
}

static json_t *release(struct tiering *t, struct claims *claims, unsigned argc, const struct slice *argv,
                       struct buf *why)
{
    int count = check_release(t, claims, argv[0], argc == 2, why), err = 0;
    uint8_t cluster_id[16];

    if (count == 0 && read_cluster_id(argv[0], cluster_id) &&
        (count = count_directory(t, cluster_id, why)) > 0)
        err = retire(t, cluster_id, why);
    if (count == 0)
        buf_put_str(why, "the bucket has no such claim or cluster; see gomsgctl tier claims");
    for (size_t i = 0; i < claims->count && count > 0 && err == 0; i++) {
        const struct claim *c = &claims->items[i];

        if (c->ends_s != INT64_MAX || !names_claim(argv[0], c))
            continue;
        if (c->name.kind == CLAIM_CLUSTER)
            err = retire(t, c->name.cluster_id, why);
        if (err == 0)
            err = claim_release(t->s3, c->name.cluster_id, c->name.token, tiering_grace_s(t), why);
    }
    return count > 0 && err == 0 ? json_pack("{s:b}", "ok", true) : NULL;
}

json_t *admin_tier_release(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    if (argc == 1 || slice_eq(argv[1], SLICE_LIT("--force")))
        return tier_run_subcommand(s, release, argc, argv, why);
    buf_put_str(why, "the only option is --force");
    return NULL;
}

/* ---- tier erase ---- */

/* The erasure replaces the tombstone, so that the topic can no longer be restored. Other topics keep their time.
 * An earlier erasure is written again, to end the grace periods that have begun since. Returns 1 if the claim has
 * the topic. */
static int erase_from(struct tiering *t, const struct claims *claims, const struct claim *c,
                      struct slice topic, struct buf *why)
{
    struct claim_name erasure = tier_new_claim_name(t, CLAIM_ERASE),
                      rest = tier_new_claim_name(t, CLAIM_TOMBSTONE);
    struct buf body = {0}, erased = {0}, others = {0};
    struct slice entries = SLICE_LIT("");
    bool is_tombstone = c->name.kind == CLAIM_TOMBSTONE;
    struct claim_entry e;
    int err = claim_read(t->s3, &c->name, &body, &entries, why);

    for (struct reader r = reader_of(entries); err == 0 && claim_next_entry(&r, &e);)
        claim_put_entry(topic.data == NULL || slice_eq(topic, e.topic.name) ? &erased : &others, &e);
    erasure.previous = is_tombstone || others.len == 0 ? c->name.token : 0;
    rest.grace_s = (uint32_t)MAX_OF(claim_due_s(c) - claims->now_s, (int64_t)0);
    if (err == 0 && is_tombstone && erased.len != 0 && others.len != 0)
        err = claim_write(t->s3, &rest, buf_slice(&others), why);
    if (err == 0 && erased.len != 0)
        err = claim_write(t->s3, &erasure, buf_slice(&erased), why);
    err = err != 0 ? err : erased.len != 0;
    buf_fini(&body);
    buf_fini(&erased);
    buf_fini(&others);
    return err;
}

/* When the latest of the running grace periods began. */
static int64_t latest_grace_start_s(const struct claims *claims)
{
    int64_t latest_s = 0;

    for (const struct claim *c = claims->items; c < claims->items + claims->count; c++) {
        if (claim_is_in_force(claims, c))
            latest_s = MAX_OF(latest_s, c->name.kind == CLAIM_TOMBSTONE ? c->written_s : c->named_s);
    }
    return latest_s;
}

/* Another cluster's topics keep their grace period. Returns the number of claims that have the topic. */
static int erase_own(struct tiering *t, const struct claims *claims, struct slice topic, struct buf *why)
{
    int64_t grace_start_s = latest_grace_start_s(claims);
    uint8_t own[16];
    int count = 0;

    topology_cluster_id(t->server->topology, own);
    for (const struct claim *c = claims->items; c < claims->items + claims->count && count >= 0; c++) {
        if ((c->name.kind == CLAIM_TOMBSTONE ||
             (c->name.kind == CLAIM_ERASE && c->written_s < grace_start_s)) &&
            claim_is_in_force(claims, c) && memcmp(c->name.cluster_id, own, sizeof(own)) == 0) {
            int found = erase_from(t, claims, c, topic, why);

            count = found < 0 ? found : count + found;
        }
    }
    return count;
}

/* After a switchover or a restore, an operator cannot tell which cluster has deleted the topic. */
static int refuse_deleted_elsewhere(struct tiering *t, const struct claims *claims, struct slice topic,
                                    struct buf *why)
{
    struct buf body = {0};
    int err = 0;

    for (const struct claim *c = claims->items; c < claims->items + claims->count && err == 0; c++) {
        struct slice entries = SLICE_LIT("");
        char cluster[33], due[CLOCK_TEXT];
        struct claim_entry e;

        if (c->name.kind == CLAIM_TOMBSTONE && claim_is_in_force(claims, c) && claim_due_s(c) > claims->now_s)
            err = claim_read(t->s3, &c->name, &body, &entries, why);
        for (struct reader r = reader_of(entries); err == 0 && claim_next_entry(&r, &e);) {
            if (e.to != INT64_MAX || !slice_eq(topic, e.topic.name))
                continue;
            identity_hex(c->name.cluster_id, cluster);
            buf_printf(
                why, "cluster %s has deleted that topic, and its objects stay until %s; run tier erase there",
                cluster, clock_text(claim_due_s(c) * 1000, due));
            err = ERR_IN_USE;
        }
    }
    buf_fini(&body);
    return err;
}

static json_t *erase(struct tiering *t, struct claims *claims, unsigned argc, const struct slice *argv,
                     struct buf *why)
{
    struct slice topic = argc != 0 ? argv[0] : SLICE_NONE;
    struct sweep_result result = {0};
    int count = erase_own(t, claims, topic, why), err = MIN_OF(count, 0);

    if (count == 0 && argc != 0)
        err = refuse_deleted_elsewhere(t, claims, topic, why);
    if (err == 0)
        err = claims_list(t->s3, claims, why);
    if (err == 0)
        err = bucket_sweep(t->s3, claims, ERASE_MS, topic, &result, why);
    t->collection.continues |= result.unfinished;
    if (err == 0 && result.kept != 0)
        buf_printf(
            why,
            "%llu objects were deleted, but %llu stay because of %s; repeat the command when that backup "
            "or cluster no longer needs them; see gomsgctl tier claims and tier release",
            (unsigned long long)result.deleted, (unsigned long long)result.kept, result.keeper);
    else if (err == 0 && result.unfinished)
        buf_printf(why,
                   "%llu objects were deleted, and the erasure continues; repeat the command to see its end",
                   (unsigned long long)result.deleted);
    if (why->len != 0)
        return NULL;
    return json_pack("{s:I, s:I}", "deleted_objects", (json_int_t)result.deleted, "deleted_bytes",
                     (json_int_t)result.deleted_bytes);
}

json_t *admin_tier_erase(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return tier_run_subcommand(s, erase, argc, argv, why);
}
