#include "protocols/resp/forward/forward.h"

#include "base/mem.h"
#include "protocols/resp/forward/private.h"
#include "protocols/resp/leader_query.h"
#include "protocols/resp/scan_tracker.h"

bool forward_is_primary(const struct forward *fw)
{
    const struct resp_front *f = fw->front;

    return !cluster_on(f) || (forward_serves_here(fw) && cluster_leads(f, PRIMARY_PARTITION));
}

bool forward_node_is_up(const struct forward_worker *w, uint32_t node_id)
{
    const struct topo_node *n = topo_node_find(topology_view(w->forward->front->o.topology), node_id);

    return n != NULL && n->state != TOPO_NODE_FENCED && (w->stopped || bus_reaches(w->forward->bus, node_id));
}

static double read_counter(void *arg)
{
    return (double)atomic_load((_Atomic uint64_t *)arg);
}

static void register_metrics(struct forward *fw)
{
    metrics_gauge_register("gomsg_resp_forward_outgoing", "Connections that this node relays to the primary",
                           NULL, 0, read_counter, (void *)&fw->outgoing);
    metrics_gauge_register("gomsg_resp_forward_incoming", "Connections that other nodes relay to this node",
                           NULL, 0, read_counter, (void *)&fw->incoming);
    metrics_gauge_register("gomsg_resp_forward_refused_total",
                           "Connections that got an error instead of a session on the primary", NULL, 1,
                           read_counter, (void *)&fw->refused);
    metrics_gauge_register("gomsg_resp_forward_interrupted_total",
                           "Relayed connections that this node closed because it lost the primary", NULL, 1,
                           read_counter, (void *)&fw->interrupted);
}

struct forward *forward_new(struct resp_front *front, struct bus *bus)
{
    struct forward *fw = mem_zalloc(sizeof(*fw));

    fw->front = front;
    fw->bus = bus;
    fw->workers_count = workers_client_count(front->o.workers);
    fw->workers = mem_calloc(fw->workers_count, sizeof(fw->workers[0]));
    for (unsigned i = 0; i < fw->workers_count; i++) {
        fw->workers[i].forward = fw;
        fw->workers[i].worker = front->workers[i].worker;
        forward_relays_init(&fw->workers[i]);
    }
    forward_serve_init(fw);
    register_metrics(fw);
    if (bus != NULL) {
        front->forward = fw;
        leader_queries_start(front, bus);
        scan_tracker_start(front);
    }
    return fw;
}

static void stop_worker(struct worker *worker, void *arg)
{
    struct forward *fw = arg;

    if (worker_index(worker) >= fw->workers_count)
        return;
    forward_relays_stop(&fw->workers[worker_index(worker)]);
    leader_queries_stop(&fw->front->workers[worker_index(worker)]);
}

void forward_stop(struct forward *fw)
{
    if (fw != NULL)
        workers_run_each(fw->front->o.workers, stop_worker, fw);
}

void forward_free(struct forward *fw)
{
    if (fw == NULL)
        return;
    mem_free(fw->workers);
    mem_free(fw);
}
