/* Names the queues and topics that take the most space. Keys are not named, because their names are data. */
#include "log/partition_usage.h"
#include "server/findings/private.h"

enum { LARGEST_MAX = 3, TOPIC_ID_SHIFT = 20 }; /* of a topic partition's log id */

struct usage {
    struct map_slot slot; /* the id of a queue or topic */
    uint64_t bytes;
};

/* Keeps the largest {"name", "bytes"}, each name once. Takes the object. */
static void rank(json_t *ranking, json_t *object)
{
    size_t at = 0;

    while (at < json_array_size(ranking) &&
           node_stats_number(json_array_get(ranking, at), "bytes") >= node_stats_number(object, "bytes"))
        at++;
    json_array_insert_new(ranking, at, object);
    for (size_t i = 0; i < json_array_size(ranking); i++) {
        if (i != at && json_equal(json_object_get(json_array_get(ranking, i), "name"),
                                  json_object_get(object, "name"))) {
            json_array_remove(ranking, MAX_OF(i, at));
            break;
        }
    }
    json_array_remove(ranking, LARGEST_MAX);
}

static void rank_object(json_t *ranking, const struct topo_queue *q, const struct topo_topic *t,
                        uint64_t bytes)
{
    struct buf name = {0};

    if ((q == NULL && t == NULL) ||
        (long long)bytes <= node_stats_number(json_array_get(ranking, LARGEST_MAX - 1), "bytes"))
        return;
    buf_put_str(&name, q != NULL ? "queue " : "topic ");
    buf_put_slice(&name, q != NULL ? q->name : t->name);
    if (q != NULL && !slice_eq(q->vhost, SLICE_LIT("/"))) {
        buf_put_str(&name, " of virtual host ");
        buf_put_slice(&name, q->vhost);
    }
    rank(ranking,
         json_pack("{s:o, s:I}", "name", admin_json_slice(buf_slice(&name)), "bytes", (json_int_t)bytes));
    buf_fini(&name);
}

static void add_log(void *by_engine, enum log_kind kind, uint64_t id, uint64_t bytes)
{
    struct map *m = (struct map *)by_engine + (kind == LOG_QUEUE ? ENGINE_QUEUES : ENGINE_TOPICS);

    if (kind != LOG_MAIN && bytes != 0)
        ((struct usage *)map_insert(m, kind == LOG_QUEUE ? id : id >> TOPIC_ID_SHIFT, sizeof(struct usage)))
            ->bytes += bytes;
}

json_t *largest_logs(struct server *s)
{
    struct map by_engine[ENGINES] = {0};
    json_t *largest = json_object();
    const struct topology *v;

    (void)log_store_each_size(s->logs, add_log, by_engine);
    v = topology_pin(s->topology);
    for (enum engine e = ENGINE_QUEUES; e < ENGINES; e++) {
        json_t *ranking = json_array();

        for (const struct usage *u = NULL; (u = map_next(&by_engine[e], u)) != NULL;)
            rank_object(ranking, e == ENGINE_QUEUES ? topo_queue_by_id(v, map_key(&u->slot)) : NULL,
                        e == ENGINE_TOPICS ? topo_topic_by_number(v, map_key(&u->slot)) : NULL, u->bytes);
        json_object_set_new(largest, engine_name(e), ranking);
        map_fini(&by_engine[e]);
    }
    topology_unpin(s->topology);
    return largest;
}

struct queue_ranking {
    const struct server *server;
    const struct topology *view;
    const struct finding *finding;
    enum engine_resource resource;
    json_t *ranking;
};

/* A queue without a log on disk keeps its messages in memory, and then in page files. */
static void rank_queue(const struct topo_queue *q, const struct api_count *count, void *arg)
{
    const struct queue_ranking *r = arg;
    uint64_t messages = topo_queue_is_on_disk(q) || count->ready_bytes == 0 ? 0 : count->ready_bytes - 1;

    for (size_t i = 0; i < json_array_size(r->finding->nodes); i++)
        if (node_stats_number(json_array_get(r->finding->nodes, i), "node") ==
            api_node_of_queue(r->server, r->view, q))
            rank_object(r->ranking, q, NULL,
                        r->resource == ENGINE_MEMORY ? MAX_OF(count->memory, messages) : messages);
}

static void rank_open_queues(struct diagnosis *q, const struct finding *f, enum engine_resource r,
                             json_t *ranking)
{
    struct queue_ranking arg = {.server = q->server, .finding = f, .resource = r, .ranking = ranking};
    struct api_counts counts;

    api_counts_ask(q->server, NULL, 0, &counts);
    arg.view = topology_pin(q->server->topology);
    api_counts_each(&counts, arg.view, SLICE_NONE, rank_queue, &arg);
    topology_unpin(q->server->topology);
    api_counts_fini(&counts);
}

void finding_add_largest(struct diagnosis *q, struct finding *f, enum engine of, enum engine_resource r)
{
    enum { NEGLIGIBLE_SHARE = 20 };
    json_t *ranking = json_array(), *n, *object;
    size_t i, k;

    for (enum engine e = 0; e < ENGINES && r == ENGINE_DISK; e++)
        json_array_foreach (f->nodes, i, n)
            json_array_foreach (json_object_get(node_fact(n, "largest"), engine_name(e)), k, object)
                if (of == e || of == ENGINES)
                    rank(ranking, json_incref(object));
    if (of == ENGINE_QUEUES && q->has_majority && !q->is_periodic)
        rank_open_queues(q, f, r, ranking);
    json_array_foreach (ranking, i, object) {
        long long bytes = node_stats_number(object, "bytes");

        if (bytes * NEGLIGIBLE_SHARE >= node_stats_number(json_array_get(ranking, 0), "bytes"))
            buf_printf(&f->details, "%s %s (%.1f MiB)", i == 0 ? "; the largest:" : ",",
                       node_stats_text(object, "name"), (double)bytes / (1 << 20));
    }
    json_decref(ranking);
}
