/* tier list and tier restore: creates a topic from the objects that a tombstone or another claim describes. The
 * objects stay where they are, and this cluster's claim then covers them. */
#include <stdio.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/rand.h"
#include "cluster/topology/identity.h"
#include "protocols/kafka/session.h"
#include "server/tiering/private.h"

enum { MARGIN_MAX_S = 60 };

#define TIERED_CONFIG SLICE_LIT("remote.storage.enable")

/* ---- the topics in the bucket ---- */

/* The adjacent entries of one topic in one claim. */
struct candidate {
    const struct claim *claim;
    struct topo_topic topic;
    struct slice entries;
    uint64_t records, bytes;
    bool is_used; /* by a topic of this cluster */
};
typedef void candidate_fn(const struct candidate *c, void *arg);

/* A grace period must last until the new claim is written. */
static bool lasts(const struct claims *all, int64_t from_s, int64_t to_s)
{
    return to_s - MIN_OF((to_s - from_s) / 4, (int64_t)MARGIN_MAX_S) > all->now_s;
}

static bool may_have_topics(const struct claims *all, const struct claim *c)
{
    if (c->name.kind == CLAIM_TOMBSTONE)
        return c->ends_s == INT64_MAX && lasts(all, c->written_s, claim_due_s(c));
    if (c->name.kind == CLAIM_CLUSTER) /* it may have been released before all of its topics were restored */
        return lasts(all, c->named_s, c->ends_s);
    return c->name.kind == CLAIM_BACKUP && c->ends_s == INT64_MAX;
}

static void note_generation(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *map)
{
    (void)topic_id;
    (void)index;
    (void)map_insert(map, state->generation, sizeof(struct map_slot));
}

static void each_topic(const struct claim *claim, struct slice entries, const struct map *used,
                       candidate_fn *fn, void *arg)
{
    struct reader r = reader_of(entries);
    struct candidate c = {0};

    for (bool more = true; more;) {
        const uint8_t *at = r.p;
        struct claim_entry e;

        more = claim_next_entry(&r, &e);
        if (c.claim != NULL && (!more || e.topic.id != c.topic.id)) {
            fn(&c, arg);
            c.claim = NULL;
        }
        if (!more || e.to != INT64_MAX || e.topic.name.len == 0)
            continue;
        if (c.claim == NULL)
            c = (struct candidate){.claim = claim, .topic = e.topic, .entries.data = at};
        c.entries.len = (size_t)(r.p - c.entries.data);
        c.records += (uint64_t)(e.state.end - e.state.start);
        c.bytes += e.state.bytes;
        c.is_used |= map_lookup(used, e.state.generation) != NULL;
    }
}

static int each_candidate(struct tiering *t, const struct claims *claims, candidate_fn *fn, void *arg,
                          struct buf *why)
{
    uint64_t own = tier_claim_token(t);
    struct buf body = {0};
    struct map used = {0};
    int err = 0;

    topo_each_tier_state(topology_pin(t->server->topology), note_generation, &used);
    topology_unpin(t->server->topology);
    for (size_t i = 0; i < claims->count && err == 0; i++) {
        const struct claim *c = &claims->items[i];
        struct slice entries;

        if (c->name.token != own && may_have_topics(claims, c) &&
            (err = claim_read(t->s3, &c->name, &body, &entries, why)) == 0)
            each_topic(c, entries, &used, fn, arg);
    }
    buf_fini(&body);
    map_fini(&used);
    return err;
}

/* ---- tier list ---- */

static void add_row(const struct candidate *c, void *rows)
{
    char claim[CLAIM_NAME_BYTES], cluster[33], time[CLOCK_TEXT];

    if (c->is_used)
        return;
    identity_hex(c->claim->name.cluster_id, cluster);
    json_array_append_new(
        rows, json_pack("{s:o, s:I, s:I, s:I, s:s, s:s, s:s}", "topic", admin_json_slice(c->topic.name),
                        "partitions", (json_int_t)c->topic.partitions, "records", (json_int_t)c->records,
                        "bytes", (json_int_t)c->bytes, "claim", claim_short_name(&c->claim->name, claim),
                        "cluster_id", cluster, "written", clock_text(c->claim->written_s * 1000, time)));
}

static json_t *list_topics(struct tiering *t, struct claims *claims, unsigned argc, const struct slice *argv,
                           struct buf *why)
{
    json_t *rows = json_array();

    (void)argc;
    (void)argv;
    if (each_candidate(t, claims, add_row, rows, why) == 0)
        return rows;
    json_decref(rows);
    return NULL;
}

json_t *admin_tier_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return tier_run_subcommand(s, list_topics, argc, argv, why);
}

/* ---- tier restore TOPIC [--as NAME] [--claim CLAIM] ---- */

struct request {
    struct slice topic, name, claim;
    uint8_t cluster_id[16];
    /* The best matches: */
    unsigned rank, count;
    bool is_live; /* its cluster may have uploaded more since */
    struct buf entries;
};

static bool parse(unsigned argc, const struct slice *argv, struct request *ret)
{
    *ret = (struct request){.topic = argv[0], .name = argv[0]};
    for (unsigned i = 1; i + 1 < argc; i += 2) {
        if (slice_eq(argv[i], SLICE_LIT("--as")))
            ret->name = argv[i + 1];
        else if (slice_eq(argv[i], SLICE_LIT("--claim")))
            ret->claim = argv[i + 1];
        else
            return false;
    }
    return argc % 2 == 1;
}

/* Without --claim, this cluster's own deletion is preferred, and a backup or released claim comes last.
 * 0: it does not match. */
static unsigned rank_of(const struct request *r, const struct candidate *c)
{
    const struct claim_name *n = &c->claim->name;
    char name[CLAIM_NAME_BYTES], cluster[33];

    identity_hex(n->cluster_id, cluster);
    if (!slice_eq(c->topic.name, r->topic))
        return 0;
    if (r->claim.data != NULL) /* a running cluster's claim changes its name */
        return slice_eq(r->claim, slice_str(claim_short_name(n, name))) ||
               (n->kind == CLAIM_CLUSTER && slice_eq(r->claim, slice_str(cluster)));
    if (c->is_used)
        return 0;
    if (n->kind == CLAIM_TOMBSTONE && memcmp(n->cluster_id, r->cluster_id, sizeof(r->cluster_id)) == 0)
        return 3;
    return n->kind == CLAIM_BACKUP || c->claim->ends_s != INT64_MAX ? 1 : 2;
}

static bool has_same_records(const struct claim_entry *a, const struct claim_entry *b)
{
    return a->topic.id == b->topic.id && a->index == b->index && a->state.generation == b->state.generation &&
           a->state.last_object == b->state.last_object && a->state.start == b->state.start &&
           a->state.end == b->state.end;
}

static bool is_part_of(struct slice part, struct slice whole)
{
    struct reader parts = reader_of(part), all = reader_of(whole);
    struct claim_entry wanted, e;
    bool missing = claim_next_entry(&parts, &wanted);

    while (missing && claim_next_entry(&all, &e))
        missing = !has_same_records(&wanted, &e) || claim_next_entry(&parts, &wanted);
    return !missing;
}

/* A tombstone is written again if its cluster could not delete all states, and then lacks some partitions. That of a
 * copied data directory has the same ids, but may have other records. */
static void consider(const struct candidate *c, void *request)
{
    struct request *r = request;
    struct slice best = buf_slice(&r->entries);
    unsigned rank = rank_of(r, c);
    bool repeats = rank == r->rank && (c->claim->name.kind == CLAIM_TOMBSTONE
                                           ? is_part_of(c->entries, best) || is_part_of(best, c->entries)
                                           : slice_eq(c->entries, best));

    if (rank == 0 || rank < r->rank || (repeats && c->entries.len <= r->entries.len))
        return;
    r->count = rank == r->rank ? r->count + !repeats : 1;
    r->rank = rank;
    r->is_live = c->claim->name.kind == CLAIM_CLUSTER;
    buf_clear(&r->entries);
    buf_put_slice(&r->entries, c->entries);
}

static int extend_state(struct tiering *t, struct claim_entry *e, struct buf *why)
{
    struct tier_place place = claim_entry_place(e);
    struct tier_objects listed = {0};
    int err = objects_list(t->s3, &place, &listed, why);

    if (err == 0)
        (void)catalog_extend_state(&e->state, &listed, INT64_MAX);
    tier_objects_fini(&listed);
    return err;
}

/* Appends the state that the new topic gets, after a check of its objects. */
static int add_state(struct tiering *t, const struct request *r, struct claim_entry *e, struct buf *states,
                     struct buf *why)
{
    struct tier_place place = claim_entry_place(e);
    struct buf encoded = {0};
    struct catalog c;
    int err = r->is_live ? extend_state(t, e, why) : 0;

    if (err == 0)
        err = catalog_load(t->s3, &place, &c, why);
    if (err != 0)
        return err;
    err = catalog_check(&c, &place, e->state.start, e->state.end, why);
    catalog_fini(&c);
    if (e->state.name[0] == '\0')
        snprintf(e->state.name, sizeof(e->state.name), "%.*s", (int)e->topic.name.len,
                 (const char *)e->topic.name.data);
    catalog_start_branch(&e->state);
    tier_state_encode(&e->state, &encoded);
    buf_put_be32(states, e->index);
    buf_put_lslice(states, buf_slice(&encoded));
    buf_fini(&encoded);
    return err;
}

/* The pairs are sorted by name. A topic that has discarded its remote records would do so again. */
static void put_tiered_configs(struct buf *out, struct slice configs)
{
    bool added = false;

    for (struct reader r = reader_of(configs);;) {
        struct slice name = reader_lslice(&r), value = reader_lslice(&r);

        if (!added && (r.bad || slice_cmp(name, TIERED_CONFIG) >= 0)) {
            buf_put_lslice(out, TIERED_CONFIG);
            buf_put_lslice(out, SLICE_LIT("true"));
            added = true;
        }
        if (r.bad)
            return;
        if (!slice_eq(name, TIERED_CONFIG)) {
            buf_put_lslice(out, name);
            buf_put_lslice(out, value);
        }
    }
}

static const char *name_problem(struct tiering *t, struct slice name)
{
    const struct topology *v = topology_pin(t->server->topology);
    const char *problem = NULL;

    if (!kafka_topic_name_ok(name) || slice_begins_with(name, SLICE_LIT("__")))
        problem =
            "a topic name has 1 to 249 letters, digits, dots, underscores and dashes, and no leading __";
    else if (topo_topic_find(v, name) != NULL || kafka_topic_collision(v, name) != NULL)
        problem = "a topic has that name; give the restored one another with --as";
    else if (v->level < TIER_CLAIMS_LEVEL)
        problem = "all nodes must be upgraded first";
    topology_unpin(t->server->topology);
    return problem;
}

static json_t *create_topic(struct tiering *t, const struct request *r, struct buf *why)
{
    struct buf states = {0}, configs = {0};
    struct topology_proposal p = {0};
    struct topo_topic topic = {0};
    struct claim_entry e;
    uint64_t records = 0;
    int err = 0;

    for (struct reader in = reader_of(buf_slice(&r->entries)); err == 0 && claim_next_entry(&in, &e);) {
        err = add_state(t, r, &e, &states, why);
        topic = e.topic;
        records += (uint64_t)(e.state.end - e.state.start);
    }
    put_tiered_configs(&configs, topic.configs);
    topic.configs = buf_slice(&configs);
    topic.name = r->name;
    rand_secure(topic.uuid, sizeof(topic.uuid));
    topo_cmd_topic_adopt(&p.command, &topic, buf_slice(&states));
    if (err == 0 && (err = topology_propose_wait(t->server->topology, &p)) != 0)
        buf_put_str(why, topology_answer_text(err));
    buf_fini(&p.command);
    buf_fini(&states);
    buf_fini(&configs);
    if (err != 0)
        return NULL;
    return json_pack("{s:o, s:I, s:I}", "topic", admin_json_slice(r->name), "partitions",
                     (json_int_t)topic.partitions, "records", (json_int_t)records);
}

static json_t *restore(struct tiering *t, struct claims *claims, unsigned argc, const struct slice *argv,
                       struct buf *why)
{
    json_t *result = NULL;
    struct request r;

    CHECK(parse(argc, argv, &r));
    topology_cluster_id(t->server->topology, r.cluster_id);
    if (each_candidate(t, claims, consider, &r, why) == 0 && r.count != 1)
        buf_put_str(why,
                    r.count == 0
                        ? "the bucket has no such topic to restore; see gomsgctl tier list"
                        : "several claims have that topic; select one of gomsgctl tier list with --claim");
    if (why->len == 0)
        result = create_topic(t, &r, why);
    if (result != NULL) /* otherwise the controller does it a second later */
        (void)tier_renew_claim(t, claims, why);
    if (result != NULL)
        buf_clear(why);
    buf_fini(&r.entries);
    return result;
}

json_t *admin_tier_restore(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct request r;
    const char *problem = parse(argc, argv, &r) ? name_problem(s->tiering, r.name)
                                                : "the options are --as NAME and --claim CLAIM";

    if (problem == NULL)
        return tier_run_subcommand(s, restore, argc, argv, why);
    buf_put_str(why, problem);
    return NULL;
}
