#include "protocols/resp/mode_change.h"

#include "protocols/resp/admin/maxmemory.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/primary/sentinel.h"
#include "protocols/resp/replication/replica_feed.h"
#include "protocols/resp/database_binding.h"

/* An administrator's connection stays, so that it can follow the change. */
static void disconnect(struct conn *c, void *arg)
{
    const struct session *s = session_find(arg, c->id);

    if (s == NULL)
        return;
    if (!(s->ctl || s->outlives_primary) || s->tx != NULL || s->blocked != NULL ||
        s->db != database_of(s->w->front, (uint32_t)binding_resolve(s, 0)))
        conn_close_soon(c, ERR_NOT_LEADER);
}

static void disconnect_all(struct worker *w, void *resp_worker)
{
    worker_each_conn(w, disconnect, resp_worker);
}

void resp_front_leave_mode(struct resp_front *f)
{
    feed_disconnect(f, true, "resp.mode changes");
    for (unsigned i = 0; i < f->workers_count; i++)
        worker_run(f->workers[i].worker, disconnect_all, &f->workers[i]);
}

static void refresh(struct worker *w, void *front)
{
    (void)w;
    maxmemory_enforce(front);
    notify_update_engine(front);
    primary_check_deposed(front);
    sentinel_topology_changed(front);
}

void resp_front_enter_mode(struct resp_front *f)
{
    worker_run(f->workers[0].worker, refresh, f);
}
