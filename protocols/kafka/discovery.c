/* How clients find their way: ApiVersions 0-4, FindCoordinator 0-6, DescribeCluster 0-2; Metadata is in metadata.c. Who serves what is
 * cluster.c's; on a node alone every answer names it. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/coordinator/txn.h"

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

/* KIP-584: the tagged fields in place of their count of 0, with which the reply has ended. By
 * transaction.version 2 a producer knows that it need not add its partitions itself (KIP-890). */
static void put_features(struct kafka_reply *r, bool has_streams)
{
    static const struct {
        const char *name;
        uint16_t level;
    } features[] = {{"group.version", 1}, {"metadata.version", METADATA_VERSION}, {"share.version", 1}, {"transaction.version", 2},
                    {"streams.version", 1}};
    size_t count = ARRAY_LEN(features) - (has_streams ? 0 : 1);
    struct buf *b = r->out.b, list = {0};

    kafka_put_len(&list, (int64_t)count, true);
    for (size_t i = 0; i < count; i++) {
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
    buf_put_be64(b, has_streams ? STREAMS_GROUP_LEVEL : TXN_LEVEL);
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
    if (ok && rq->flexible && kafka_has_transactions(s))
        put_features(&r, log_store_level(s->front->options.logs) >= STREAMS_GROUP_LEVEL);
    return KAFKA_DONE;
}

/* ---- FindCoordinator ---------------------------------------------------------------------------------- */

enum { COORDINATOR_GROUP, COORDINATOR_TRANSACTION };

/* While a node of the cluster knows no transactions, the producer has to fail at once instead of asking until its timeout. librdkafka asks with versions up to 2 and gives up on a refused
 * authorization only; the Java client gives up on any error it does not know and shows our words. */
static int16_t no_transactions_code(int version)
{
    return version <= 2 ? KAFKA_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED : KAFKA_ERR_UNSUPPORTED_VERSION;
}

static int16_t coordinator_code(const struct kafka_session *s, int version, int8_t type, const char **ret_why)
{
    *ret_why = NULL;
    if (type == COORDINATOR_GROUP) /* also the empty id, under which old clients commit by default */
        return 0;
    if (type == COORDINATOR_TRANSACTION && kafka_has_transactions(s))
        return 0;
    if (type == COORDINATOR_TRANSACTION) {
        *ret_why = "transactions need feature level 3";
        return no_transactions_code(version);
    }
    *ret_why = "there is no coordinator of this type";
    return KAFKA_ERR_INVALID_REQUEST;
}

struct coordinator {
    int32_t node; /* -1: see code */
    struct kafka_endpoint at;
    int16_t code;
    const char *why;
};

static void find_coordinator(struct kafka_session *s, int version, int8_t type, struct slice key, struct coordinator *ret)
{
    *ret = (struct coordinator){.node = -1, .at.port = 0};
    if (key.data != NULL && (type == COORDINATOR_GROUP || type == COORDINATOR_TRANSACTION))
        ret->code = kafka_refusal(s, type == COORDINATOR_GROUP ? RULE_GROUP : RULE_TRANSACTIONAL_ID, MAY_DESCRIBE, key);
    if (ret->code == 0)
        ret->code = coordinator_code(s, version, type, &ret->why);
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
    find_coordinator(s, rq->version, type, key, &c);
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", c.code);
    kout_str(o, "ErrorMessage", c.why);
    put_coordinator(o, &c);
    kout_array(o, "Coordinators");
    for (n = kin_list(&in, "CoordinatorKeys"); n > 0; n--) {
        key = kin_elem_string(&in);
        find_coordinator(s, rq->version, type, key, &c);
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
