/* Migrates the committed offsets of consumer groups, translated through the offset maps. A higher offset at
 * the target is kept, because consumers have already progressed there. */
#include "base/check.h"
#include "base/mem.h"
#include "ctl/migrate/kafka/kafka_migrate.h"

enum { PASSES_MAX = 5 };

static const struct link_api list = LINK_API(LIST_GROUPS, list_groups, 2, NULL, NULL);
static const struct link_api fetch = LINK_API(OFFSET_FETCH, offset_fetch, 5, NULL, NULL);
static const struct link_api commit = LINK_API(OFFSET_COMMIT, offset_commit, 7, "Topics", "Partitions");

struct offset {
    struct lane *lane;       /* borrowed */
    int64_t wanted, current; /* at the target; -1: none */
    struct buf metadata;
};

struct group {
    struct slice name;
    struct buf offsets; /* array of struct offset, indexed by lane.in_group */
    size_t count;
    bool preserve_offsets;
    bool same;    /* translation changes no offset */
    int16_t code; /* the first error about one of its offsets */
};

static struct offset *offset_at(const struct group *g, size_t i)
{
    return (struct offset *)(void *)g->offsets.data + i;
}

static struct offset *offset_of(const struct group *g, const struct lane *lane)
{
    return lane->in_group < g->count && offset_at(g, lane->in_group)->lane == lane
               ? offset_at(g, lane->in_group)
               : NULL;
}

static bool check_code(struct side *s, const struct group *g, int16_t code)
{
    char *name = render_name(g->name);
    bool ok = side_check(s, code, "the offsets of group ", name);

    mem_free(name);
    return ok;
}

/* ---- reading ---- */

static void read_offset(struct group *g, struct lane *lane, struct kin *in, bool of_source)
{
    int64_t committed = kin_i64(in, "CommittedOffset", -1);
    struct slice metadata = kin_string(in, "Metadata");
    struct offset *known = offset_of(g, lane), added = {.lane = lane, .current = -1};

    if (g->code == 0)
        g->code = kin_i16(in, "ErrorCode", 0);
    if (!of_source && known != NULL)
        known->current = committed;
    if (!of_source || known != NULL || committed < 0)
        return;
    added.wanted = offset_map_translate(&lane->offset_map, committed);
    /* An offset below the log start would reset the consumer, by default to the log end. */
    added.wanted = MAX_OF(added.wanted, lane->to->offset);
    /* A preserved offset that is out of range at the source too, or not copied yet, also stays unchanged. */
    if (g->preserve_offsets && (committed < lane->from.part->offset || committed > added.wanted))
        added.wanted = committed;
    buf_put_slice(&added.metadata, metadata);
    buf_put(&g->offsets, &added, sizeof(added));
    lane->in_group = g->count++;
    g->same &= added.wanted == committed;
}

static bool read_offsets(struct move *m, struct side *s, struct group *g)
{
    struct link_request r;
    struct kout *o = side_begin(s, &r, &fetch);
    struct kin in;
    int16_t code;

    kout_string(o, "GroupId", g->name);
    kout_array_null(o, "Topics");
    kout_array(o, "Groups");
    kout_array_end(o);
    kout_bool(o, "RequireStable", false);
    code = side_call_coordinator(s, g->name, &r, &in);
    if (code != 0)
        return code == KAFKA_ERR_GROUP_ID_NOT_FOUND || check_code(s, g, code);
    (void)kin_array(&in, "Topics");
    while (kin_item(&in)) {
        const struct move_topic *t = move_topic_named(m, kin_string(&in, "Name"));

        (void)kin_array(&in, "Partitions");
        while (kin_item(&in)) {
            struct lane *lane = move_lane(t, kin_i32(&in, "PartitionIndex", -1));

            if (lane != NULL)
                read_offset(g, lane, &in, s == &m->source);
        }
    }
    return check_code(s, g, g->code);
}

/* ---- writing ---- */

/* Returns false if the target already has all offsets. */
static bool put_offsets(struct kout *o, const struct group *g)
{
    const struct move_topic *open = NULL;

    kout_array(o, "Topics");
    for (size_t i = 0; i < g->count; i++) {
        const struct offset *x = offset_at(g, i);

        if (x->current >= x->wanted)
            continue;
        if (open != x->lane->topic) {
            if (open != NULL)
                kout_array_end(o);
            open = x->lane->topic;
            kout_item(o);
            kout_str(o, "Name", open->to->name);
            kout_uuid(o, "TopicId", NULL);
            kout_array(o, "Partitions");
        }
        kout_item(o);
        kout_i32(o, "PartitionIndex", x->lane->to->index);
        kout_i64(o, "CommittedOffset", x->wanted);
        kout_i32(o, "CommittedLeaderEpoch", -1);
        kout_i64(o, "CommitTimestamp", -1);
        kout_string(o, "CommittedMetadata", buf_slice(&x->metadata));
    }
    if (open != NULL)
        kout_array_end(o);
    kout_array_end(o);
    return open != NULL;
}

static bool write_offsets(struct move *m, struct group *g)
{
    struct side *s = &m->target;
    struct link_request r;
    struct kout *o = side_begin(s, &r, &commit);
    struct kin in;
    int16_t code;

    kout_string(o, "GroupId", g->name);
    kout_i32(o, "GenerationIdOrMemberEpoch", -1);
    kout_str(o, "MemberId", "");
    kout_str(o, "GroupInstanceId", NULL);
    kout_i64(o, "RetentionTimeMs", -1);
    if (!put_offsets(o, g))
        return true;
    code = side_call_coordinator(s, g->name, &r, &in);
    /* Continue with the other groups; the summary shows this one as different. */
    if (code != 0 && code != SIDE_FAILED)
        side_warn(s, "cannot commit offsets for group %.*s: %s (%s)", (int)g->name.len,
                  (const char *)g->name.data,
                  code == KAFKA_ERR_UNKNOWN_MEMBER_ID ? "it has active members" : kafka_error_text(code),
                  kafka_error_name(code));
    return code != SIDE_FAILED && read_offsets(m, s, g);
}

/* ---- the groups ---- */

static void add_offset(struct move_sum *sum, const struct lane *lane, int64_t offset)
{
    sum->count++;
    sum->sum +=
        move_hash(move_hash_number((uint64_t)lane->to->index, offset), slice_str(lane->to->topic->name));
}

static json_t *row_of(struct move *m, const struct group *g)
{
    struct move_sum source = {0}, target = {0};
    size_t ahead = 0;

    for (size_t i = 0; i < g->count; i++) {
        const struct offset *x = offset_at(g, i);

        add_offset(&source, x->lane, x->wanted);
        if (x->current >= 0)
            add_offset(&target, x->lane, MIN_OF(x->current, x->wanted));
        ahead += x->current > x->wanted;
    }
    if (ahead != 0)
        side_warn(&m->target, "group %.*s is ahead of the source in %zu partitions; keeping those offsets",
                  (int)g->name.len, (const char *)g->name.data, ahead);
    return move_row(m, "group", g->name, source, target, g->same);
}

static bool move_group(struct move *m, struct slice name, json_t *rows)
{
    struct group g = {.name = name, .preserve_offsets = m->preserve_offsets, .same = true};
    bool ok = read_offsets(m, &m->source, &g) &&
              (g.count == 0 || (read_offsets(m, &m->target, &g) && write_offsets(m, &g)));

    if (ok && g.count != 0)
        json_array_append_new(rows, row_of(m, &g));
    for (size_t i = 0; i < g.count; i++)
        buf_fini(&offset_at(&g, i)->metadata);
    buf_fini(&g.offsets);
    return ok;
}

/* Adds the groups that one broker coordinates to `names`. The value is true for a share group. */
static bool list_groups(struct move *m, int32_t broker, json_t *names)
{
    struct link_request r;
    struct kout *o = side_begin(&m->source, &r, &list);
    struct kin in;
    int16_t code;

    kout_list(o, "StatesFilter");
    kout_list_end(o);
    kout_list(o, "TypesFilter");
    kout_list_end(o);
    link_end(&r);
    if (!side_call_once(&m->source, broker, &r, &in, &code) ||
        !side_check(&m->source, code, "the groups cannot be listed", ""))
        return false;
    (void)kin_array(&in, "Groups");
    while (kin_item(&in)) {
        struct slice name = kin_string(&in, "GroupId");

        if (move_matches(m->group_patterns, name))
            json_object_setn_new_nocheck(
                names, (const char *)name.data, name.len,
                json_boolean(slice_eq(kin_string(&in, "ProtocolType"), SLICE_LIT("share"))));
    }
    return true;
}

/* No broker lists the groups of a partition that has no leader. */
static bool has_all_coordinators(struct side *s)
{
    const struct side_topic *t = side_topic(s, SLICE_LIT("__consumer_offsets"));

    for (int32_t i = 0; t != NULL && t->listed && i < t->count; i++)
        if (t->parts[i]->leader < 0)
            return side_transient(s, "not all groups can be listed: partition %d of %s has no leader", i,
                                  t->name);
    return true;
}

/* A group may move to a broker that was already queried, so repeat until a pass finds no new group. */
static bool list_all_groups(struct move *m, json_t *names)
{
    for (int passes = 0; passes < PASSES_MAX;) {
        size_t before = json_object_size(names);
        bool ok = side_refresh(&m->source) && has_all_coordinators(&m->source);

        for (size_t i = 0; ok && i < m->source.broker_count; i++)
            ok = list_groups(m, m->source.brokers[i].id, names);
        if (!ok && !side_retry(&m->source))
            return false;
        if (ok && passes++ != 0 && json_object_size(names) == before)
            break;
    }
    side_recovered(&m->source);
    return true;
}

bool move_groups(struct move *m, json_t *rows)
{
    json_t *names = json_object();
    bool ok = list_all_groups(m, names) && side_offsets(&m->target, m->target_parts, m->count, SIDE_START) &&
              (!m->preserve_offsets || side_offsets(&m->source, m->source_parts, m->count, SIDE_START));

    for (void *at = json_object_iter(names); ok && at != NULL; at = json_object_iter_next(names, at)) {
        if (json_is_true(json_object_iter_value(at)))
            side_warn(&m->source, "share group %s is skipped", json_object_iter_key(at));
        else
            ok = move_group(m, slice_of(json_object_iter_key(at), json_object_iter_key_len(at)), rows);
    }
    json_decref(names);
    return ok;
}
