#include "server/topic_backed_streams.h"

#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/redis_stream_topic.h"
#include "partition/purpose.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/kafka/session.h"
#include "protocols/resp/streams/topic_key_hooks.h"
#include "stream/redis_entries.h"

/* Returns whether the topic backs a Redis stream. A log outside the key's partition is rejected: it would be
 * a second log that no reader finds. */
static int classify_topic(void *arg, const struct stream_place *place)
{
    struct server *s = arg;
    const struct topo_topic *t;
    bool has_ids, misplaced;

    if (!topo_may_be_redis_stream(place->topic))
        return 0;
    t = topo_topic_find(topology_pin(s->topology), place->topic);
    has_ids = topo_is_redis_stream(t) && t->id == place->topic_id;
    misplaced = has_ids && place->partition != topo_topic_home(t, 0);
    topology_unpin(s->topology);
    if (misplaced)
        return ERR_MISMATCH;
    return has_ids;
}

void server_init_redis_streams(struct server *s)
{
    stream_table_set_classifier(s->streams, classify_topic, s);
}

void server_notify_new_stream(struct server *s, const struct topology_change *created)
{
    int state = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE);

    if ((state == SERVER_RECOVERING || state == SERVER_READY) && topo_may_be_redis_stream(created->name))
        resp_front_stream_created(s->resp, created->name);
}

static void forget_groups_and_leave(struct partition_guard *g, struct slice name, uint64_t topic_id)
{
    bool leads = partition_may(g->p, TO_MAINTAIN);

    for (uint32_t db = 0; db < KV_DATABASES && leads; db = kv_db_next(g->kv.kv, db)) {
        g->kv.db = db; /* SWAPDB may have moved them */
        kv_lent_forget(&g->kv, name, topic_id);
    }
    (void)partition_leave(g);
}

struct forget_job {
    struct bg_job job;
    struct partition *partition;
    uint64_t topic_id;
    struct buf name;
};

static void run_forget(struct bg_job *job)
{
    struct forget_job *j = CONTAINER_OF(job, struct forget_job, job);
    struct partition_guard g;

    partition_enter_background(j->partition, 0, &g);
    forget_groups_and_leave(&g, buf_slice(&j->name), j->topic_id);
    buf_fini(&j->name);
    mem_free(j);
}

void server_forget_stream_groups(struct server *s, const struct topology_change *deleted)
{
    struct partition *p = partitions_get(s->partitions, deleted->partition);
    struct partition_guard g;
    struct forget_job *j;

    if (!topo_may_be_redis_stream(deleted->name) || !partitions_ready(s->partitions) ||
        partition_state(p) != PARTITION_OPEN)
        return;
    if (partition_enter_within(p, 0, 0, &g)) {
        forget_groups_and_leave(&g, deleted->name, deleted->id);
        return;
    }
    /* This thread applies every change of the topology, so it must not wait for a long script. */
    j = mem_alloc(sizeof(*j));
    *j = (struct forget_job){.job.run = run_forget, .partition = p, .topic_id = deleted->id};
    buf_put_slice(&j->name, deleted->name);
    bg_submit(s->workers, BG_UPKEEP, &j->job);
}

/* ---- topics create NAME [--partitions N] [--redis-stream] ---- */

static const char *parse(unsigned argc, const struct slice *argv, struct topo_topic *t, struct buf *configs)
{
    for (unsigned i = 1; i < argc; i++) {
        int64_t n;

        if (slice_eq(argv[i], SLICE_LIT("--redis-stream")) && configs->len == 0) {
            buf_put_lslice(configs, SLICE_LIT(TOPO_REDIS_STREAM));
            buf_put_lslice(configs, SLICE_LIT("true"));
        } else if (!slice_eq(argv[i], SLICE_LIT("--partitions")) || ++i == argc) {
            return "the name may be followed by --partitions N or --redis-stream";
        } else if (!slice_to_i64(argv[i], &n) || n < 1 || n > 100000) {
            return "a topic must have 1 to 100000 partitions";
        } else {
            t->partitions = (uint32_t)n;
        }
    }
    t->configs = buf_slice(configs);
    return NULL;
}

static const char *validate_topic(struct server *s, const struct topo_topic *t)
{
    const struct topology *v;
    const char *why;

    if (!kafka_topic_name_ok(t->name))
        return "a topic name must have 1 to 249 letters, digits, dots, underscores and dashes";
    if (t->name.len >= 2 && memcmp(t->name.data, "__", 2) == 0)
        return "names that begin with two underscores are reserved for the server";
    v = topology_pin(s->topology);
    why = topo_redis_stream_refusal(t, NULL);
    if (why == NULL && topo_topic_find(v, t->name) == NULL && kafka_topic_collision(v, t->name) != NULL)
        why = "another topic's name differs from it only in dots and underscores";
    topology_unpin(s->topology);
    return why;
}

json_t *admin_topics_create(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topo_topic t = {.name = argv[0], .partitions = 1, .replication_factor = -1};
    struct topology_proposal p = {0};
    struct buf configs = {0};
    const char *error = parse(argc, argv, &t, &configs);
    int err;

    if (error == NULL)
        error = validate_topic(s, &t);
    if (error == NULL) {
        rand_secure(t.uuid, sizeof(t.uuid));
        topo_cmd_topic_create(&p.command, &t);
        err = topology_propose_wait(s->topology, &p);
        error = err == 0 ? NULL : err == ERR_EXISTS ? "the topic exists" : topology_answer_text(err);
    }
    buf_fini(&p.command);
    buf_fini(&configs);
    if (error == NULL)
        return json_pack("{s:b}", "ok", true);
    buf_put_str(why, error);
    return NULL;
}
