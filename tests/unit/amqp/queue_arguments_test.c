/* What a queue's declaration means to the engine. */
#include <criterion/criterion.h>

#include "protocols/amqp/amqp.h"
#include "protocols/amqp/table.h"
#include "queue/queue.h"

static struct queue_spec quorum_spec(bool of_level_3, int32_t limit)
{
    struct topo_queue q = {
        .vhost = SLICE_LIT("/"), .name = SLICE_LIT("q"), .durable = true, .of_level_3 = of_level_3};
    struct queue_spec spec;
    struct buf args = {0};

    amqp_table_put_str(&args, "x-queue-type", SLICE_LIT("quorum"));
    if (limit != 0)
        amqp_table_put_i32(&args, "x-delivery-limit", limit);
    q.args = buf_slice(&args);
    amqp_queue_spec(&q, &spec);
    buf_fini(&args);
    return spec;
}

Test(spec, an_upgrade_gives_a_quorum_queue_no_delivery_limit_and_no_other_order)
{
    cr_assert_eq(quorum_spec(true, 0).delivery_limit, 20);
    cr_assert_eq(quorum_spec(true, 0).max_priority, 31);
    cr_assert_eq(quorum_spec(false, 0).delivery_limit, -1);
    cr_assert_eq(quorum_spec(false, 0).max_priority, 0);
    cr_assert_eq(quorum_spec(false, 5).delivery_limit, 5, "a policy's limit holds");
}
