#include <criterion/criterion.h>

#include "base/err.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/state.h"
#include "cluster/topology/stream_queue_topic_names.h"

static int apply(struct topo_state *s, struct buf *command)
{
    struct topo_result answer;
    int err = topo_state_apply(s, buf_slice(command), &answer);

    topo_state_clear_changes(s);
    buf_fini(command);
    return err != 0 ? err : answer.err;
}

static void form(struct topo_state *s)
{
    struct buf b = {0};

    topo_cmd_form(&b, (const uint8_t[16]){1}, 2, 1, (const uint8_t[16]){2});
    cr_assert_eq(apply(s, &b), 0);
    s->v.level = FEATURE_LEVEL_MIN;
    topo_cmd_vhost_add(&b, SLICE_LIT("a.b"));
    cr_assert_eq(apply(s, &b), 0);
}

static int declare(struct topo_state *s, const char *vhost, const char *name, bool makes_topic)
{
    struct topo_queue q = {.vhost = slice_str(vhost), .name = slice_str(name), .owns_topic = makes_topic};
    struct topo_topic t = {0};
    struct buf b = {0};

    memcpy(t.uuid, &s->v.next_id, sizeof(s->v.next_id));
    topo_cmd_stream_declare(&b, &q, &t);
    return apply(s, &b);
}

Test(stream_queue, names_lead_to_topics_and_back_also_behind_a_snapshot)
{
    static const char *const rows[][3] = {
        {"/", "order_2F.eu", "order_2F.eu"}, {"/", "a b", "amq._2F.a_20b"},
        {"/", "..", "amq._2F..."},           {"/", "__gomsg_audit", "amq._2F.__gomsg_audit"},
        {"a.b", "c.d", "amq.a_2Eb.c.d"},     {"a.b", "_ _20_", "amq.a_2Eb.__20_5F20_"},
    };
    struct topo_state s = {0}, again = {0};
    struct buf snapshot = {0};

    form(&s);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        cr_assert_eq(declare(&s, rows[i][0], rows[i][1], true), 0);
    topo_state_encode(&s.v, &snapshot);
    cr_assert_eq(topo_state_decode(&again, buf_slice(&snapshot)), 0);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const struct topo_queue *q = topo_queue_find(&again.v, slice_str(rows[i][0]), slice_str(rows[i][1]));

        cr_assert(q->stream && q->owns_topic);
        cr_assert(slice_eq(topo_stream_topic(&again.v, q)->name, slice_str(rows[i][2])), "%s", rows[i][2]);
        cr_assert_eq(topo_stream_queue(&again.v, slice_str(rows[i][2])), q);
    }
    cr_assert_null(topo_stream_queue(&again.v, SLICE_LIT("amq.a_2Eb._63.d")), "another spelling");
    buf_fini(&snapshot);
    topo_state_free(&s);
    topo_state_free(&again);
}

Test(stream_queue, a_declaration_that_was_overtaken_changes_nothing_and_a_vhost_takes_its_topics)
{
    struct topo_state s = {0};
    struct buf b = {0};
    char too_long[251] = "";

    form(&s);
    cr_assert_eq(declare(&s, "/", "t", false), ERR_MISMATCH);
    topo_cmd_topic_create(&b, &(struct topo_topic){.name = SLICE_LIT("t"), .partitions = 2});
    cr_assert_eq(apply(&s, &b), 0);
    cr_assert_eq(declare(&s, "/", "t", true), ERR_MISMATCH);
    cr_assert_eq(declare(&s, "/", "t", false), 0);
    cr_assert_eq(declare(&s, "/", "t", false), ERR_EXISTS);
    cr_assert_eq(declare(&s, "/", memset(too_long, 'a', 250), true), ERR_INVALID);
    cr_assert_eq(declare(&s, "a.b", "t", true), 0);
    topo_cmd_vhost_delete(&b, SLICE_LIT("a.b"));
    cr_assert_eq(apply(&s, &b), 0);
    cr_assert_eq(s.v.topics.count, 1);
    topo_state_free(&s);
}
