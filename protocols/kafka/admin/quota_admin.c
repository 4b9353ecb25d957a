/* DescribeClientQuotas 0-1 and AlterClientQuotas 0-1 (KIP-546) over the settings of quotas.h. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin.h"
#include "protocols/kafka/quotas.h"

#include <math.h>

#include "base/err.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/libraries.h"

enum { MATCH_EXACT, MATCH_DEFAULT, MATCH_ANY, QUOTAS_MAX = 100000 };

/* Redis function libraries do not count against the limit. */
static uint64_t count_settings(const struct topology *v)
{
    struct topo_library_totals totals = topo_indexed_totals(v);

    return v->configs.count - totals.libraries - totals.functions;
}

static const char *const kinds[QUOTA_KINDS] = {"producer_byte_rate", "consumer_byte_rate",
                                               "request_percentage"};
static const char *const parts[QUOTA_PARTS] = {"user", "client-id"};

/* Returns `count` if the word is not found. */
static unsigned index_of(struct slice word, const char *const *words, unsigned count)
{
    unsigned i = 0;

    while (i < count && !slice_eq(word, slice_str(words[i])))
        i++;
    return i;
}

/* ---- DescribeClientQuotas ---- */

struct listing {
    struct kout *o;
    bool strict, filtered[QUOTA_PARTS];
    int8_t match[QUOTA_PARTS];
    struct slice name[QUOTA_PARTS];
    struct slice open; /* setting name prefix of the entity being written */
};

static bool passes(const struct listing *l, const struct quota_entity *e, unsigned i)
{
    if (!l->filtered[i])
        return !l->strict || e->match[i] == QUOTA_ABSENT;
    if (l->match[i] == MATCH_EXACT)
        return e->match[i] == QUOTA_NAMED && slice_eq(e->name[i], l->name[i]);
    return l->match[i] == MATCH_DEFAULT ? e->match[i] == QUOTA_DEFAULT : e->match[i] != QUOTA_ABSENT;
}

/* An entity's settings are adjacent, because the kind comes last in their names. */
static bool put_quota(struct slice name, struct slice value, void *arg)
{
    struct listing *l = arg;
    struct quota_entity e;
    enum quota_kind kind;

    if (!quota_setting_parse(name, &e, &kind) || !passes(l, &e, QUOTA_USER) || !passes(l, &e, QUOTA_CLIENT))
        return true;
    name.len--;
    if (!slice_eq(name, l->open)) {
        if (l->open.len != 0)
            kout_array_end(l->o);
        l->open = name;
        kout_item(l->o);
        kout_array(l->o, "Entity");
        for (unsigned i = 0; i < QUOTA_PARTS; i++)
            if (e.match[i] != QUOTA_ABSENT) {
                kout_item(l->o);
                kout_str(l->o, "EntityType", parts[i]);
                kout_string(l->o, "EntityName", e.match[i] == QUOTA_NAMED ? e.name[i] : SLICE_NONE);
            }
        kout_array_end(l->o);
        kout_array(l->o, "Values");
    }
    kout_item(l->o);
    kout_str(l->o, "Key", kinds[kind]);
    kout_f64(l->o, "Value", quota_value(value));
    return true;
}

int kafka_handle_describe_client_quotas(struct kafka_session *s, struct kafka_request *rq)
{
    int16_t code = kafka_cluster_refusal(s, MAY_DESCRIBE_CONFIGS);
    struct listing l = {0};
    struct kafka_reply r;
    bool can_match = true; /* IP quotas are not supported */
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    (void)kin_array(&in, "Components");
    while (kin_item(&in)) {
        unsigned i = index_of(kin_string(&in, "EntityType"), parts, QUOTA_PARTS);

        can_match = can_match && i != QUOTA_PARTS;
        if (i == QUOTA_PARTS)
            continue;
        l.match[i] = kin_i8(&in, "MatchType", 0);
        l.name[i] = kin_string(&in, "Match");
        if (code == 0 && (l.filtered[i] || (uint8_t)l.match[i] > MATCH_ANY))
            code = KAFKA_ERR_INVALID_REQUEST;
        l.filtered[i] = true;
    }
    l.strict = kin_bool(&in, "Strict", false);
    l.o = kafka_reply_begin(s, rq, &r);
    kout_i32(l.o, "ThrottleTimeMs", 0);
    kout_i16(l.o, "ErrorCode", code);
    kout_str(l.o, "ErrorMessage", code == 0 ? NULL : kafka_error_text(code));
    kout_array(l.o, "Entries");
    if (code == 0 && can_match)
        topo_each_config(kafka_view(s), SLICE_LIT(QUOTA_SETTING), put_quota, &l);
    if (l.open.len != 0)
        kout_array_end(l.o);
    kout_array_end(l.o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- AlterClientQuotas: each entry has an item for each kind ---- */

static bool is_name(struct slice name)
{
    for (size_t i = 0; i < name.len; i++)
        if (name.data[i] < ' ')
            return false;
    return name.len <= QUOTA_NAME_MAX;
}

/* Returns an error text or NULL. */
static const char *read_entity(struct kin *in, struct quota_entity *e)
{
    const char *why = kin_array(in, "Entity") == 0 ? "Invalid empty client quota entity" : NULL;

    *e = (struct quota_entity){.match = {QUOTA_ABSENT, QUOTA_ABSENT}};
    while (kin_item(in)) {
        unsigned i = index_of(kin_string(in, "EntityType"), parts, QUOTA_PARTS);

        if (i == QUOTA_PARTS || e->match[i] != QUOTA_ABSENT) {
            why = "an entity must be a user, a client-id, or one of each";
            continue;
        }
        e->name[i] = kin_string(in, "EntityName");
        e->match[i] = e->name[i].data == NULL ? QUOTA_DEFAULT : QUOTA_NAMED;
        if (!is_name(e->name[i]))
            why = "a name may have at most 1024 bytes and no control characters";
    }
    return why;
}

/* Writes the commands into the entry's items. Returns an error text or NULL. */
static const char *read_changes(const struct kafka_session *s, struct kin *in, const struct quota_entity *e,
                                struct kafka_admin_item *items)
{
    struct buf name = {0};
    const char *why = NULL;
    unsigned seen = 0;

    (void)kin_array(in, "Ops");
    while (kin_item(in)) {
        unsigned kind = index_of(kin_string(in, "Key"), kinds, QUOTA_KINDS);
        uint8_t bytes[8];
        double value;

        be64_put(bytes, (uint64_t)kin_i64(in, "Value", 0));
        value = quota_value(slice_of(bytes, sizeof(bytes)));
        if (kind == QUOTA_KINDS || (seen & 1u << kind)) {
            why = "the quotas are producer_byte_rate, consumer_byte_rate and request_percentage, each once";
            continue;
        }
        seen |= 1u << kind;
        (void)quota_setting(&name, e, kind);
        if (kin_bool(in, "Remove", false)) {
            if (topo_config(kafka_view(s), (const char *)name.data).data != NULL)
                topo_cmd_config_delete(&items[kind].proposal.command, slice_of(name.data, name.len - 1));
        } else if (!isfinite(value) || value <= 0) {
            why = "a quota must be greater than 0";
        } else if (count_settings(kafka_view(s)) >= QUOTAS_MAX) {
            why = "the cluster has too many settings";
        } else {
            topo_cmd_config_put(&items[kind].proposal.command, slice_of(name.data, name.len - 1),
                                slice_of(bytes, sizeof(bytes)));
        }
    }
    buf_fini(&name);
    return why;
}

static void answer_alter(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    kout_i32(o, "ThrottleTimeMs", 0);
    (void)kin_array(&in, "Entries");
    kout_array(o, "Entries");
    for (const struct kafka_admin_item *items = a->items; kin_item(&in); items += QUOTA_KINDS) {
        unsigned failed = 0;

        while (failed < QUOTA_KINDS - 1 && items[failed].code == 0)
            failed++;
        kout_item(o);
        kafka_admin_tell(o, &items[failed]);
        (void)kin_array(&in, "Entity");
        kout_array(o, "Entity");
        while (kin_item(&in)) {
            kout_item(o);
            kout_string(o, "EntityType", kin_string(&in, "EntityType"));
            kout_string(o, "EntityName", kin_string(&in, "EntityName"));
        }
        kout_array_end(o);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
    /* Makes the first quota take effect on this node immediately. */
    kafka_quotas_tick(s->front, s->conn->worker);
}

int kafka_handle_alter_client_quotas(struct kafka_session *s, struct kafka_request *rq)
{
    int16_t refusal = kafka_cluster_refusal(s, MAY_ALTER_CONFIGS);
    struct kafka_admin *a;
    bool validate_only;
    struct kin in;
    int64_t count;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    validate_only = kin_bool(&in, "ValidateOnly", false);
    kin_init(&in, rq->api->request, rq->version, rq->body);
    count = kin_array(&in, "Entries") * QUOTA_KINDS;
    if (count > KAFKA_ADMIN_ITEMS_MAX)
        return ERR_TOO_LARGE;
    a = kafka_admin_begin(s, rq, (unsigned)count, answer_alter);
    for (struct kafka_admin_item *items = a->items; kin_item(&in); items += QUOTA_KINDS) {
        struct quota_entity e;
        const char *why = read_entity(&in, &e);

        if (kafka_admin_refused(items, refusal))
            continue;
        if (why == NULL)
            why = read_changes(s, &in, &e, items);
        if (why != NULL)
            kafka_admin_fail(items, KAFKA_ERR_INVALID_REQUEST, "%s", why);
        for (unsigned kind = 0; kind < QUOTA_KINDS && items->code == 0 && !validate_only; kind++)
            if (items[kind].proposal.command.len != 0)
                kafka_admin_propose(a, &items[kind]);
    }
    return kafka_admin_run(a);
}
