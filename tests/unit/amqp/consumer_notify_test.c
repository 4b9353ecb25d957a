/* News for consumers: one mail, however often the engine tells. */
#include <criterion/criterion.h>
#include <unistd.h>

#include "protocols/amqp/consumer.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/served.h"

static unsigned delivered;

static void count(struct worker *w, struct mail *m)
{
    (void)w, (void)m;
    __atomic_add_fetch(&delivered, 1, __ATOMIC_RELEASE);
}

/* The consumer was served in between, for another reason than its news. */
Test(amqp_news, told_twice_before_its_worker_looks_is_one_mail, .timeout = 20)
{
    struct workers_options o = {.count = 1};
    struct workers *ws;
    struct amqp_worker aw = {0};
    struct amqp_serve serve = {0};
    struct amqp_consumer c = {.aw = &aw, .pins = 1};
    struct served v = {.serve = &serve, .gone = true, .pins = 1};
    struct mail around[3] = {{.deliver = count}, {.deliver = count}, {.deliver = count}};

    cr_assert_eq(workers_new(&o, &ws), 0);
    aw.worker = serve.worker = workers_get(ws, 0);
    for (unsigned i = 0; i < 3; i++) {
        worker_post(aw.worker, &around[i]);
        amqp_consumer_news(&c.qc);
        served_news(&v.qc);
    }
    cr_assert_eq(workers_start(ws), 0);
    for (unsigned i = 0; i < 10000 && __atomic_load_n(&delivered, __ATOMIC_ACQUIRE) < 3; i++)
        usleep(1000);
    cr_assert_eq(delivered, 3u);
    workers_stop(ws);
    cr_assert_not(c.mailed);
    cr_assert_not(v.mailed);
    workers_free(ws);
}

/* Who has ended may be forgotten; who is to come would find its numbers used again. */
Test(amqp_news, a_producer_has_ended_when_its_node_began_again_or_is_gone)
{
    struct topo_node n = {.id = 7, .epoch = (1ull << 32) + 5};
    int64_t id = AMQP_PRODUCER_ID(7, 3, 5);

    cr_assert_not(amqp_producer_ended(&n, 8, id));
    cr_assert(amqp_producer_ended(&n, 8, AMQP_PRODUCER_ID(7, 3, 4)));
    cr_assert(amqp_producer_ended(&n, 8, AMQP_PRODUCER_ID(7, 3, UINT32_MAX)));
    cr_assert_not(amqp_producer_ended(&n, 8, AMQP_PRODUCER_ID(7, 3, 6)), "this view is behind");
    cr_assert(amqp_producer_ended(NULL, 8, id), "removed");
    cr_assert_not(amqp_producer_ended(NULL, 7, id), "it joins just now");
}
