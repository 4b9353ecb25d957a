#include "private.h"

enum { REPLICATION_FACTOR = 3 };

struct situation situation;

void machine_init(struct machine *m, unsigned host, const char *seeds)
{
    *m = (struct machine){.host = host, .powered = true, .seeds = seeds};
    snprintf(m->name, sizeof(m->name), "n%u", host);
    m->disk = disk_open(m->name);
    disk_format(m->disk, sched_below(1000000));
}

void sites_init(void)
{
    static struct site sites[2] = {{.machines[0].host = 1}, {.machines[0].host = STANDBY_HOST}};

    situation = (struct situation){.production = &sites[0], .other = &sites[1]};
}

void site_configure(struct site *s, unsigned size, bool standalone)
{
    size_t len = 0;

    CHECK(size <= MACHINES_MAX && (size == 1 || !standalone));
    s->size = size;
    s->seeds[0] = '\0';
    FOR_MACHINES (m, s) {
        if (m->disk == NULL)
            machine_init(m, s->machines->host + (unsigned)(m - s->machines), s->seeds);
        if (!standalone)
            len += (size_t)snprintf(s->seeds + len, sizeof(s->seeds) - len, "%s10.0.0.%u:9000",
                                    len == 0 ? "" : ",", m->host);
    }
}

unsigned site_start(struct site *s, bool with_lost)
{
    unsigned started = 0;

    s->state = SITE_UP;
    FOR_MACHINES (m, s) {
        if (m->process == 0 && (with_lost || !s->lost[m - s->machines])) {
            machine_start(m);
            started++;
        }
    }
    return started;
}

void site_stop(struct site *s, void (*stop)(struct machine *m))
{
    FOR_MACHINES (m, s) {
        if (m->process != 0)
            stop(m);
    }
}

void site_note_lost(struct site *s, const struct machine *m)
{
    CHECK(!s->lost[m - s->machines]);
    s->lost[m - s->machines] = true;
    s->lost_count++;
}

static void forget_losses(struct site *s)
{
    memset(s->lost, 0, sizeof(s->lost));
    s->lost_count = 0;
}

void site_destroy(struct site *s)
{
    site_stop(s, machine_cut_power);
    FOR_MACHINES (m, s) {
        machine_new_disk(m);
    }
    forget_losses(s);
    s->state = SITE_EMPTY;
}

struct machine *site_survivor(struct site *s)
{
    unsigned i = (unsigned)sched_below(s->size);

    for (unsigned tried = 1; s->machines[i].process == 0 || s->lost[i]; tried++, i = (i + 1) % s->size)
        CHECK(tried < s->size);
    return &s->machines[i];
}

/* A cluster that is growing is healthy between two reassignments. */
static bool has_all_replicas(const struct machine *m)
{
    json_t *findings = node_ask(m, "GOMSG doctor"), *row;
    bool all = findings != NULL;
    size_t i;

    json_array_foreach (findings, i, row)
        all &= !contains(json_text(row, "finding"), "have fewer replicas");
    json_decref(findings);
    return all;
}

bool site_is_healthy(struct site *s)
{
    unsigned running = 0;
    bool healthy = true;

    FOR_MACHINES (m, s) {
        running += m->process != 0;
    }
    FOR_MACHINES (m, s) {
        json_t *health = m->process != 0 && healthy ? node_ask(m, "GOMSG cluster health") : NULL;

        healthy &= m->process == 0 ||
                   (json_is_true(json_object_get(health, "healthy")) && json_int(health, "nodes") == running);
        json_decref(health);
    }
    return healthy && (running < REPLICATION_FACTOR || has_all_replicas(site_survivor(s)));
}

void site_take_inventory(struct site *s)
{
    forget_losses(s);
    FOR_MACHINES (m, s) {
        json_t *group = m->process == 0 ? NULL : node_ask(m, "GOMSG cluster group");

        m->node_id = (unsigned)json_int(group, "node_id");
        json_decref(group);
    }
}
