/* Share groups in a cluster that has a node of an earlier release. */
#include <criterion/criterion.h>

#include "node.h"

static int16_t answer_code(struct client *c, struct buf *out, struct kout *o, int key, int version)
{
    kout_end(o);
    client_send(c, out);
    client_read(c, key, version);
    return kin_i16(&c->in, "ErrorCode", 0);
}

Test(share, no_group_is_made_below_level_3)
{
    struct buf out = {0};
    struct client c = {0};
    struct node n = {0};
    struct kout o;

    node_level = 2;
    node_init(&n);
    client_open(&c, &n);
    client_begin(&c, &out, &o, KAFKA_API_SHARE_GROUP_HEARTBEAT, 1);
    kout_str(&o, "GroupId", "g");
    kout_str(&o, "MemberId", "a");
    kout_i32(&o, "MemberEpoch", 0);
    kout_str(&o, "RackId", NULL);
    kout_list(&o, "SubscribedTopicNames");
    kout_elem_string(&o, slice_str("t"));
    kout_list_end(&o);
    cr_assert_eq(answer_code(&c, &out, &o, KAFKA_API_SHARE_GROUP_HEARTBEAT, 1),
                 KAFKA_ERR_UNSUPPORTED_VERSION);
    client_begin(&c, &out, &o, KAFKA_API_ALTER_SHARE_GROUP_OFFSETS, 0);
    kout_str(&o, "GroupId", "g");
    kout_array(&o, "Topics");
    kout_array_end(&o);
    cr_assert_eq(answer_code(&c, &out, &o, KAFKA_API_ALTER_SHARE_GROUP_OFFSETS, 0),
                 KAFKA_ERR_UNSUPPORTED_VERSION);
    client_close(&c);
    node_fini(&n);
    buf_fini(&out);
}
