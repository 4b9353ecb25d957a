/* DescribeGroups 0-6, ListGroups 0-5, DeleteGroups 0-2, and the listing for the admin commands. */
#include "protocols/kafka/access.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "partition/standby.h"
#include "protocols/kafka/coordinator/offsets_topic.h"
#include "protocols/kafka/coordinator/share.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/txn_offsets.h"

/* ---- DescribeGroups ----------------------------------------------------------------------------------- */

static void put_members(struct kout *o, const struct group *g)
{
    bool stable = g->state == GROUP_STABLE;

    LIST_FOREACH (n, &g->members) {
        const struct group_member *m = LIST_ENTRY(n, struct group_member, node);

        kout_item(o);
        kout_str(o, "MemberId", m->id);
        kout_str(o, "GroupInstanceId", m->instance);
        kout_str(o, "ClientId", m->client_id);
        kout_str(o, "ClientHost", m->client_host);
        kout_bytes(o, "MemberMetadata", stable ? group_member_metadata(g, m) : slice_str(""));
        kout_bytes(o, "MemberAssignment", stable ? buf_slice(&m->assignment) : SLICE_NONE);
    }
}

static void put_described(struct kout *o, const struct kafka_request *rq, struct slice id, int16_t code,
                          const struct group *g, int32_t operations)
{
    const char *why = NULL;

    if (g != NULL && g->consumers != NULL) /* ConsumerGroupDescribe tells of it */
        g = NULL;
    if (code == 0 && g == NULL &&
        rq->version >= 6) { /* KIP-1043; before, a group that is not there was "Dead" */
        code = KAFKA_ERR_GROUP_ID_NOT_FOUND;
        why = kafka_error_text(code);
    }
    kout_item(o);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", why);
    kout_string(o, "GroupId", id);
    kout_str(o, "GroupState",
             g != NULL                                           ? group_state_name(g->state)
             : code == 0 || code == KAFKA_ERR_GROUP_ID_NOT_FOUND ? "Dead"
                                                                 : "");
    kout_str(o, "ProtocolType", g != NULL && g->protocol_type != NULL ? g->protocol_type : "");
    kout_str(o, "ProtocolData",
             g != NULL && g->state == GROUP_STABLE && g->protocol != NULL ? g->protocol : "");
    kout_array(o, "Members");
    if (g != NULL)
        put_members(o, g);
    kout_array_end(o);
    kout_i32(o, "AuthorizedOperations", operations);
}

/* Without members whose sessions have ended since the last tick, which saves what changes here. */
static struct group *group_as_of_now(struct kafka_session *s, struct partition_guard *g, uint32_t partition, struct slice id)
{
    struct group *group = kafka_group_get(s, g, partition, id);

    if (group != NULL)
        group_tick(&s->front->parts[partition].groups, group, kafka_now_ms(s));
    return group;
}

int kafka_handle_describe_groups(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    struct kin in, flags;
    struct kout *o;
    bool operations;
    int64_t n;

    kin_init(&flags, rq->api->request, rq->version, rq->body);
    operations = kin_bool(&flags, "IncludeAuthorizedOperations", false);
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kin_init(&in, rq->api->request, rq->version, rq->body);
    kout_array(o, "Groups");
    for (n = kin_list(&in, "Groups"); n > 0; n--) {
        struct slice id = kin_elem_string(&in);
        uint32_t partition = kafka_group_partition(s, id);
        struct partition_guard g;
        int entered;

        if (kafka_reply_is_too_long(&r)) {
            kafka_reply_drop(&r);
            return kafka_refuse_answer(s);
        }
        entered = kafka_enter_group(s, MAY_DESCRIBE, id, &g);
        if (entered == KAFKA_RETRY) {
            kafka_reply_drop(&r);
            return KAFKA_RETRY;
        }
        if (entered != 0) {
            put_described(o, rq, id, kafka_coordinator_code(entered), NULL, KAFKA_NOT_ASKED);
            continue;
        }
        put_described(o, rq, id, 0, group_as_of_now(s, &g, partition, id),
                      operations ? kafka_authorized_operations(s, RULE_GROUP, id) : KAFKA_NOT_ASKED);
        (void)kafka_group_leave(s->front, &g, partition, NULL);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- ListGroups --------------------------------------------------------------------------------------- */

/* A filter may be long, so it is read once for each of the few words that groups have. */
struct filter {
    const char *field;
    unsigned count;
    struct {
        const char *word; /* static */
        bool passes;
    } known[16];
};

struct listing {
    struct filter states, types;
    struct kout *o;
    const struct kafka_request *rq;
    struct kafka_session *s;
    bool sees_all;
};

/* Whether a filter lets the word through; an empty one lets all. Case does not count. */
static bool passes(const struct kafka_request *rq, struct filter *filter, const char *word)
{
    struct kin in;
    int64_t n;
    bool any;

    for (unsigned i = 0; i < filter->count; i++)
        if (filter->known[i].word == word)
            return filter->known[i].passes;
    kin_init(&in, rq->api->request, rq->version, rq->body);
    n = kin_list(&in, filter->field);
    any = n <= 0;
    for (; n > 0; n--)
        any = slice_ieq(kin_elem_string(&in), word) || any;
    if (filter->count < ARRAY_LEN(filter->known)) {
        filter->known[filter->count].word = word;
        filter->known[filter->count++].passes = any;
    }
    return any;
}

static void put_listed(struct group *g, void *arg)
{
    struct listing *l = arg;
    const char *state = g->consumers != NULL ? consumers_state_name(g) : group_state_name(g->state);
    const char *type = group_type_name(g);

    if (!passes(l->rq, &l->states, state) || !passes(l->rq, &l->types, type))
        return;
    if (!l->sees_all && !kafka_allows(l->s, RULE_GROUP, MAY_DESCRIBE, slice_str(g->id)))
        return;
    if (g->state == GROUP_EMPTY && g->generation == 0 && g->empty_since_ms < 0)
        return; /* asked for, never joined: it leaves no trace */
    kout_item(l->o);
    kout_str(l->o, "GroupId", g->id);
    kout_str(l->o, "ProtocolType", g->protocol_type != NULL ? g->protocol_type : "");
    kout_str(l->o, "GroupState", state);
    kout_str(l->o, "GroupType", type);
}

int kafka_handle_list_groups(struct kafka_session *s, struct kafka_request *rq)
{
    struct listing l = {.states.field = "StatesFilter",
                        .types.field = "TypesFilter",
                        .rq = rq,
                        .s = s,
                        .sees_all = kafka_cluster_grants(s, MAY_DESCRIBE)};
    struct kafka_reply r;
    int16_t code = 0;

    l.o = kafka_reply_begin(s, rq, &r);
    for (uint32_t i = 0; i < s->front->partition_count && code == 0; i++) {
        struct partition *p = partitions_get(s->front->options.partitions, i);

        if (partition_role_for_reads(p) == PARTITION_LEADER && partition_state(p) != PARTITION_OPEN)
            code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE; /* of those led elsewhere that node tells */
    }
    kout_i32(l.o, "ThrottleTimeMs", 0);
    kout_i16(l.o, "ErrorCode", code);
    kout_array(l.o, "Groups");
    for (uint32_t i = 0; i < s->front->partition_count; i++) {
        struct partition_guard g;
        int entered = kafka_enter_for_read(s, i, &g);

        if (entered == KAFKA_RETRY) {
            kafka_reply_drop(&r);
            return KAFKA_RETRY;
        }
        if (entered != 0)
            continue;
        kafka_groups_load_all(s->front, &g, i, kafka_now_ms(s));
        groups_each(&s->front->parts[i].groups, put_listed, &l);
        (void)kafka_group_leave(s->front, &g, i, NULL);
    }
    kout_array_end(l.o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- DeleteGroups ------------------------------------------------------------------------------------- */

static int16_t delete_group(struct kafka_session *s, struct partition_guard *g, uint32_t partition,
                            struct slice id, unsigned nth)
{
    struct group *group = group_as_of_now(s, g, partition, id);
    int16_t code;

    if (group == NULL)
        return KAFKA_ERR_GROUP_ID_NOT_FOUND;
    if (group->state != GROUP_EMPTY)
        return KAFKA_ERR_NON_EMPTY_GROUP;
    if (group_is_share(group) && (code = kafka_share_end_group(s, g, id, nth)) != 0)
        return code;
    kafka_offsets_topic_touch(s->front, id);
    group_remove(&s->front->parts[partition].groups, group);
    group_erase(&g->kv, id);
    txn_offsets_invalidate_all(&g->kv, id);
    return 0;
}

int kafka_handle_delete_groups(struct kafka_session *s, struct kafka_request *rq)
{
    struct log_hold *hold;
    struct kafka_reply r;
    struct kin in;
    struct kout *o;
    int16_t *codes;
    int64_t n, i;

    if (kafka_share_erase_groups(s, rq) != 0)
        return KAFKA_RETRY;
    hold = kafka_hold_new(s);
    kin_init(&in, rq->api->request, rq->version, rq->body);
    n = kin_list(&in, "GroupsNames");
    codes = mem_calloc((size_t)n + 1, sizeof(*codes));
    for (i = 0; i < n; i++) {
        struct slice id = kin_elem_string(&in);
        uint32_t partition = kafka_group_partition(s, id);
        struct partition_guard g;
        /* Only the first may be parked: what was deleted before would not be there the second time. */
        int entered = kafka_refusal(s, RULE_GROUP, MAY_DELETE, id) != 0 ? ERR_AUTH
                      : i == 0 ? kafka_enter_coordinator(s, partition, &g)
                               : partition_enter(partitions_get(s->front->options.partitions, partition),
                                                 PARTITION_NO_KEYS, NULL, &g);

        if (entered == KAFKA_RETRY) {
            mem_free(codes);
            mem_free(hold);
            return KAFKA_RETRY;
        }
        if (entered != 0) {
            codes[i] = kafka_coordinator_code(entered);
            continue;
        }
        codes[i] = delete_group(s, &g, partition, id, (unsigned)i);
        if (kafka_group_leave(s->front, &g, partition, NULL) != 0)
            codes[i] = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
        else /* also without a write: a retry finds the group gone before that is committed */
            log_commit_add_state(&hold->commit, g.main, partition_guard_end(&g));
    }
    (void)log_hold_arm(hold);
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_array(o, "Results");
    kin_init(&in, rq->api->request, rq->version, rq->body);
    (void)kin_list(&in, "GroupsNames");
    for (i = 0; i < n; i++) {
        kout_item(o);
        kout_string(o, "GroupId", kin_elem_string(&in));
        kout_i16(o, "ErrorCode", codes[i]);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
    mem_free(codes);
    return KAFKA_DONE;
}
