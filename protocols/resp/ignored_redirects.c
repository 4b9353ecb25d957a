#include "protocols/resp/ignored_redirects.h"

#include "base/clock.h"
#include "base/diag.h"
#include "protocols/resp/cluster.h"

/* Longer than the five seconds in which Redisson reloads its slot map. */
enum { STREAK_US = 8000000, STREAK_COUNT = 10, REMEMBERED_US = 60000000 };

static uint32_t sum_of_epochs(const struct topology *v)
{
    uint32_t sum = 0;

    for (uint32_t i = 0; i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);

        sum += p == NULL ? 0 : (uint32_t)p->epoch;
    }
    return sum;
}

void ignored_redirects_note(struct session *s)
{
    struct ignored_redirects *latest = &s->w->front->ignored_redirects;
    struct redirect_streak *streak = &s->redirects;
    uint64_t now_us = worker_now_us(s->w->worker);
    char client[IGNORED_REDIRECTS_CLIENT_MAX];
    uint32_t epochs;

    streak->count++;
    if (streak->since_us != 0 && (streak->count < STREAK_COUNT || now_us < streak->since_us + STREAK_US))
        return;
    epochs = sum_of_epochs(topology_view(s->w->front->o.topology));
    if (streak->since_us != 0 && streak->epochs == epochs) {
        conn_peer_text(s->c, client, sizeof(client));
        DIAG_EVERY(DIAG_WARN, "a Redis client keeps getting MOVED", "client=%s advice=\"%s\"", client,
                   IGNORED_REDIRECTS_ADVICE);
        mutex_lock(&latest->mutex);
        latest->seen_us = now_us;
        memcpy(latest->client, client, sizeof(client));
        mutex_unlock(&latest->mutex);
    }
    *streak = (struct redirect_streak){.since_us = now_us, .epochs = epochs};
}

bool ignored_redirects_client(struct resp_front *f, char ret[IGNORED_REDIRECTS_CLIENT_MAX])
{
    struct ignored_redirects *latest = &f->ignored_redirects;
    bool is_recent;

    mutex_lock(&latest->mutex);
    is_recent = latest->seen_us != 0 && clock_mono_us() < latest->seen_us + REMEMBERED_US;
    memcpy(ret, latest->client, sizeof(latest->client));
    mutex_unlock(&latest->mutex);
    return is_recent && cluster_has_slots(f);
}
