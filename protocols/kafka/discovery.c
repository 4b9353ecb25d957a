/* How clients find their way: ApiVersions 0-4, FindCoordinator 0-6, DescribeCluster 0-2; Metadata is in metadata.c. Who serves what is
 * cluster.c's; on a node alone every answer names it. */
#include "protocols/kafka/access.h"

#include "base/err.h"

/* ---- ApiVersions -------------------------------------------------------------------------------------- */

/* KIP-511: [a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])? */
static bool software_name_ok(struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        uint8_t c = s.data[i];
        bool alnum = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');

        if (!alnum && (i == 0 || i == s.len - 1 || (c != '-' && c != '.')))
            return false;
    }
    return s.len != 0;
}

enum { METADATA_VERSION = 29 }; /* 4.2-IV1; tools derive the broker's release from it */
enum { FEATURES_EPOCH = 12 };   /* clients keep the features with the highest epoch, so it must not decrease */

/* KIP-584: the tagged fields in place of their count of 0, with which the reply has ended. By
 * transaction.version 2 a producer knows that it need not add its partitions itself (KIP-890). */
static void put_features(struct kafka_reply *r)
{
    static const struct {
        const char *name;
        uint16_t level;
    } features[] = {{"group.version", 1}, {"metadata.version", METADATA_VERSION}, {"share.version", 1}, {"transaction.version", 2},
                    {"streams.version", 1}};
    struct buf *b = r->out.b, list = {0};

    kafka_put_len(&list, ARRAY_LEN(features), true);
    for (size_t i = 0; i < ARRAY_LEN(features); i++) {
        kafka_put_string(&list, slice_str(features[i].name), true);
        buf_put_be16(&list, features[i].level);
        buf_put_be16(&list, features[i].level);
        buf_put_u8(&list, 0);
    }
    b->data[b->len - 1] = 3;
    buf_put_u8(b, 0); /* SupportedFeatures */
    buf_put_lslice(b, buf_slice(&list));
    buf_put_u8(b, 1); /* FinalizedFeaturesEpoch */
    buf_put_u8(b, 8);
    buf_put_be64(b, FEATURES_EPOCH);
    buf_put_u8(b, 2); /* FinalizedFeatures */
    buf_put_lslice(b, buf_slice(&list));
    be32_put(b->data + r->at, (uint32_t)(b->len - r->at - 4));
    buf_fini(&list);
}

int kafka_handle_api_versions(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    struct kin in;
    struct kout *o;
    bool ok = true;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    if (rq->version >= 3)
        ok = software_name_ok(kin_string(&in, "ClientSoftwareName")) &&
             software_name_ok(kin_string(&in, "ClientSoftwareVersion"));
    o = kafka_reply_begin(s, rq, &r);
    kout_i16(o, "ErrorCode", ok ? KAFKA_ERR_NONE : KAFKA_ERR_INVALID_REQUEST);
    kout_array(o, "ApiKeys");
    for (unsigned i = 0; ok && i < kafka_api_count; i++) {
        kout_item(o);
        kout_i16(o, "ApiKey", kafka_apis[i].key);
        kout_i16(o, "MinVersion", kafka_apis[i].first);
        kout_i16(o, "MaxVersion", kafka_apis[i].last);
    }
    kout_array_end(o);
    kout_i32(o, "ThrottleTimeMs", 0);
    kafka_reply_end(s, &r);
    if (ok && rq->flexible)
        put_features(&r);
    return KAFKA_DONE;
}

/* ---- FindCoordinator ---------------------------------------------------------------------------------- */

enum { COORDINATOR_GROUP, COORDINATOR_TRANSACTION };

struct coordinator {
    int32_t node; /* -1: see code */
    struct kafka_endpoint at;
    int16_t code;
    const char *why;
};

static void find_coordinator(struct kafka_session *s, int8_t type, struct slice key, struct coordinator *ret)
{
    *ret = (struct coordinator){.node = -1, .at.port = 0};
    if (type != COORDINATOR_GROUP && type != COORDINATOR_TRANSACTION) {
        ret->code = KAFKA_ERR_INVALID_REQUEST;
        ret->why = "there is no coordinator of this type";
        return;
    }
    if (key.data != NULL) /* an empty group id is valid: old clients commit under it by default */
        ret->code = kafka_refusal(s, type == COORDINATOR_GROUP ? RULE_GROUP : RULE_TRANSACTIONAL_ID, MAY_DESCRIBE, key);
    if (ret->code != 0)
        return;
    ret->node = kafka_leadership_of(s, kafka_group_partition(s, key)).leader;
    if (ret->node >= 0 && kafka_endpoint_of_node(s, ret->node, &ret->at))
        return;
    ret->node = -1;
    ret->code = KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    ret->why = "the group's partition has no leader at the moment";
}

static void put_coordinator(struct kout *o, const struct coordinator *c)
{
    kout_i32(o, "NodeId", c->node);
    kout_str(o, "Host", c->code == 0 ? c->at.host : "");
    kout_i32(o, "Port", c->code == 0 ? c->at.port : -1);
}

/* As for Metadata. */
static bool coordinator_waits(const struct kafka_session *s, const struct kafka_request *rq)
{
    bool waits;
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    waits = kafka_election_is_due(s, kafka_group_partition(s, kin_string(&in, "Key")));
    for (int64_t n = kin_list(&in, "CoordinatorKeys"); n > 0; n--)
        waits |= kafka_election_is_due(s, kafka_group_partition(s, kin_elem_string(&in)));
    return waits;
}

int kafka_handle_find_coordinator(struct kafka_session *s, struct kafka_request *rq)
{
    struct coordinator c;
    struct kafka_reply r;
    struct kin in;
    struct slice key;
    struct kout *o;
    int8_t type;
    int64_t n;

    if (kafka_is_cut_off(s))
        return ERR_CLOSED;
    if (kafka_wait_answers(s) != 0)
        return KAFKA_RETRY;
    if (coordinator_waits(s, rq))
        return kafka_wait_election(s);
    kin_init(&in, rq->api->request, rq->version, rq->body);
    key = kin_string(&in, "Key");
    type = kin_i8(&in, "KeyType", COORDINATOR_GROUP);
    find_coordinator(s, type, key, &c);
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", c.code);
    kout_str(o, "ErrorMessage", c.why);
    put_coordinator(o, &c);
    kout_array(o, "Coordinators");
    for (n = kin_list(&in, "CoordinatorKeys"); n > 0; n--) {
        key = kin_elem_string(&in);
        find_coordinator(s, type, key, &c);
        kout_item(o);
        kout_string(o, "Key", key);
        put_coordinator(o, &c);
        kout_i16(o, "ErrorCode", c.code);
        kout_str(o, "ErrorMessage", c.why);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- DescribeCluster ---------------------------------------------------------------------------------- */

static void put_described_broker(const struct kafka_broker *b, void *arg)
{
    struct kout *o = arg;

    kout_item(o);
    kout_i32(o, "BrokerId", b->id);
    kout_str(o, "Host", b->at.host);
    kout_i32(o, "Port", b->at.port);
    kout_string(o, "Rack", b->rack);
    kout_bool(o, "IsFenced", b->fenced);
}

int kafka_handle_describe_cluster(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    struct kin in;
    struct kout *o;
    char cluster_id[23];
    bool operations, fenced;
    int8_t type;
    bool ok;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    operations = kin_bool(&in, "IncludeClusterAuthorizedOperations", false);
    type = kin_i8(&in, "EndpointType", 1);
    fenced = kin_bool(&in, "IncludeFencedBrokers", false);
    ok = type == 1; /* 2 asks for controllers, which have no listener of their own */
    kafka_cluster_id_text(s, cluster_id);
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", ok ? 0 : KAFKA_ERR_INVALID_REQUEST);
    kout_str(o, "ErrorMessage", ok ? NULL : "only brokers can be described");
    kout_i8(o, "EndpointType", 1);
    kout_str(o, "ClusterId", cluster_id);
    kout_i32(o, "ControllerId", kafka_controller_id(s));
    kout_array(o, "Brokers");
    if (ok)
        kafka_each_broker(s, fenced, put_described_broker, o);
    kout_array_end(o);
    kout_i32(o, "ClusterAuthorizedOperations", operations ? kafka_cluster_operations(s) : KAFKA_NOT_ASKED);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}
