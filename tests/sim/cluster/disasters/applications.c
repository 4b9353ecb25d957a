/* An allowed loss makes a write's outcome unknown. If the next check finds the write, it is durable again, so the
 * advice for one disaster excuses nothing in a later one. */
#include <pthread.h>

#include "cluster/clients.h"
#include "cluster/features/feature.h"
#include "private.h"

enum { BROKER_HOST = 14, PAUSE_MS_MAX = 800, POLL_MS = 100, PATIENCE_MS = 30000 };
enum { TOPIC_ALREADY_EXISTS = 36, INVALID_REPLICATION_FACTOR = 38 };

static const struct kafka_api create_topics = {19, 2, "1sihi1ssib", "iis", KAFKA_RETRY};

static struct application {
    const char *name;
    enum { KEYS, QUEUE, TOPIC, SHOVEL } kind;
    unsigned replicas;
    struct workload *w; /* owned; NULL: not created yet */
    bool absent;        /* a topic that needs more nodes */
    bool acknowledged;
    pthread_t thread;
} applications[] = {
    {.name = "orders", .kind = SHOVEL, .replicas = 3},  {.name = "lists", .kind = KEYS, .replicas = 3},
    {.name = "jobs", .kind = QUEUE, .replicas = 3},     {.name = "triple", .kind = TOPIC, .replicas = 3},
    {.name = "double", .kind = TOPIC, .replicas = 2},   {.name = "single-a", .kind = TOPIC, .replicas = 1},
    {.name = "single-b", .kind = TOPIC, .replicas = 1},
};

#define FOR_APPLICATIONS(a)                                                                                  \
    for (struct application * (a) = applications; (a) < applications + ARRAY_LEN(applications); (a)++)

static struct application *const orders = &applications[0];
static struct machine broker;
static bool writing;

static void add_workload(struct application *a)
{
    a->w = mem_zalloc(sizeof(*a->w));
    a->w->items.name = a->name;
    a->w->items.level = world.kv_ack;
}

/* ---- the shovel ---- */

bool applications_define_shovel(void)
{
    return operator_run(situation.production,
                        "definitions import {\"parameters\":[{\"vhost\":\"/\",\"component\":\"shovel\","
                        "\"name\":\"orders\",\"value\":{\"src-uri\":\"amqp://rig:rig@10.0.0.14?heartbeat=1\","
                        "\"src-queue\":\"orders\",\"dest-uri\":\"amqp://\",\"dest-queue\":\"orders\","
                        "\"reconnect-delay\":1}}]}");
}

static void add_shovel(void)
{
    machine_init(&broker, BROKER_HOST, "");
    machine_start(&broker);
    add_workload(orders);
    SETUP(node_command(&broker, "GOMSG user add rig rig administrator"));
    SETUP((orders->w->publisher = amqp_open(BROKER_HOST, FEATURE_TIMEOUT_MS)) != NULL);
    CHECK(amqp_declare(orders->w->publisher, orders->name, true) &&
          amqp_confirm_select(orders->w->publisher));
    queue_create(orders->name, ACK_SYNCED, "");
    SETUP(applications_define_shovel());
}

void applications_place_order(void)
{
    struct workload *w = orders->w;

    if (w == NULL)
        return;
    if (!items_end(&w->items, queue_write(w, "", orders->name, "", items_begin(&w->items))))
        world_fail("the third broker refuses an order");
    w->items.write[w->items.count].ended_ns = SCHED_FOREVER; /* until production has it */
}

/* ---- writing ---- */

static void use_production(void)
{
    world.machines = situation.production->size;
    world.host_offset = situation.production->machines->host - 1;
}

void applications_init(bool with_shovel)
{
    use_production();
    SETUP(operator_run(situation.production, "user add rig rig administrator"));
    queue_create("jobs", world.kv_ack, "");
    if (with_shovel)
        add_shovel();
}

static enum outcome write_item(struct application *a, unsigned n)
{
    if (a->kind == KEYS)
        return keys_write(a->w, n % world.partitions, n, "call('RPUSH', tag .. 'list', n)");
    if (a->kind == QUEUE)
        return queue_write(a->w, "", a->name, "", n);
    return topic_write(a->w, a->name, (struct item_record){.value = n}, NULL);
}

static void *run_writer(void *arg)
{
    struct application *a = arg;

    pthread_setname_np(pthread_self(), a->name);
    while (writing && !a->absent) {
        if (items_end(&a->w->items, write_item(a, items_begin(&a->w->items)))) {
            a->acknowledged = true;
            clients_note_done();
        }
        if (writing)
            sched_wait(&writing, sched_now_ns() + sched_below(PAUSE_MS_MAX) * 1000000, "a pause");
    }
    queue_disconnect(&a->w->publisher);
    return NULL;
}

/* A backup may be older than the topic. */
static bool create_topic(struct application *a)
{
    int error =
        kafka_call(a->w->kafka, &create_topics, NULL, a->name, 1, a->replicas == 3 ? -1 : (int)a->replicas, 0,
                   "ack.level", ack_level_name(world.kv_ack), 5000, 0);

    a->absent = error == INVALID_REPLICATION_FACTOR && a->replicas > world.machines;
    return a->absent || error == 0 || error == TOPIC_ALREADY_EXISTS;
}

static void start_writer(struct application *a)
{
    if (a->w == NULL) {
        add_workload(a);
    } else {
        resp_free(a->w->resp);
        kafka_free(a->w->kafka);
    }
    a->w->resp = resp_new(FEATURE_TIMEOUT_MS, 0);
    a->w->kafka = kafka_new(FEATURE_TIMEOUT_MS);
    SETUP(a->kind != TOPIC || create_topic(a));
    a->acknowledged = false;
    CHECK(pthread_create(&a->thread, NULL, run_writer, a) == 0);
}

void applications_start(void)
{
    CHECK(!writing);
    use_production();
    writing = true;
    FOR_APPLICATIONS (a) {
        if (a != orders)
            start_writer(a);
    }
}

void applications_stop(void)
{
    if (!writing)
        return;
    writing = false;
    sched_wake(&writing, ARRAY_LEN(applications));
    FOR_APPLICATIONS (a) {
        if (a != orders)
            CHECK(pthread_join(a->thread, NULL) == 0);
    }
}

/* ---- checking ---- */

static void allow_loss(struct application *a, uint64_t from_ns, uint64_t to_ns)
{
    for (unsigned n = 1; a->w != NULL && n <= a->w->items.count; n++) {
        struct item_request *r = &a->w->items.write[n];

        if (r->outcome == DONE && r->ended_ns >= from_ns && r->sent_ns <= to_ns)
            r->outcome = UNSURE;
    }
}

void applications_allow_loss(uint64_t from_ns, uint64_t to_ns)
{
    sched_note("writes from %.3f to %.3f may be lost", (double)from_ns / 1e9, (double)to_ns / 1e9);
    FOR_APPLICATIONS (a) {
        allow_loss(a, from_ns, to_ns);
    }
}

void applications_allow_lost_orders(uint64_t from_ns)
{
    allow_loss(orders, from_ns, sched_now_ns());
}

void applications_allow_named_loss(const char *message, unsigned replicas_max)
{
    FOR_APPLICATIONS (a) {
        if (!contains(message, a->kind == TOPIC ? a->name : "keys, queues"))
            continue;
        if (a->replicas > replicas_max)
            world_fail("the advice gives up %s, which still has a replica: %s", a->name, message);
        allow_loss(a, 0, SCHED_FOREVER);
    }
}

static bool read_items(struct application *a, struct view *v)
{
    if (a->kind == KEYS)
        return keys_read_all_lanes(a->w, "return call('LRANGE', tag .. 'list', 0, -1)", v);
    return a->kind == TOPIC ? topic_read(a->w, a->name, v) : queue_read(a->name, "", v);
}

static bool is_complete(struct application *a)
{
    struct items *items = &a->w->items;
    struct view v = {.items = items, .name = "production", .allows_duplicates = a == orders};

    if (!read_items(a, &v) || !view_is_complete(&v))
        return false;
    for (unsigned n = 1; n <= items->count; n++) {
        struct item_request *r = &items->write[n];

        if (v.seen[n] && (r->outcome != DONE || r->ended_ns == SCHED_FOREVER)) {
            r->outcome = DONE;
            r->ended_ns = sched_now_ns();
        }
    }
    return true;
}

void applications_verify(void)
{
    uint64_t until_ns = sched_now_ns() + PATIENCE_MS * 1000000ull;

    applications_stop();
    applications_place_order();
    applications_start();
    FOR_APPLICATIONS (a) {
        for (; a != orders && !a->absent && !a->acknowledged; world_sleep_ms(POLL_MS))
            if (sched_now_ns() > until_ns)
                world_fail("%s is not writable, and there is no more advice", a->name);
    }
    applications_stop();
    FOR_APPLICATIONS (a) {
        for (; a->w != NULL && !a->absent && !is_complete(a); world_sleep_ms(5 * POLL_MS))
            if (sched_now_ns() > until_ns)
                world_fail("%s: %s, which no advice announced", a->name, feature_pending_reason());
    }
}
