/* On the controller: deletes the states of deleted topics, and this cluster's directories that no state names. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/err.h"
#include "server/link/link.h"
#include "server/tiering/private.h"

enum { GENERATION_DIGITS = 16, RETRY_US = 10000000, INTERVAL_US = 600000000 };

struct census {
    const struct topology *view; /* during the census */
    struct map generations;
    struct buf abandoned; /* be64 topic id, be32 index */
    uint64_t digest;
    uint8_t cluster_id[16];
    bool may_delete;
};

static void count_state(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *census)
{
    struct census *c = census;

    (void)map_insert(&c->generations, state->generation, sizeof(struct map_slot));
    c->digest += state->generation;
    if (topo_topic_by_number(c->view, topic_id) == NULL) {
        buf_put_be64(&c->abandoned, topic_id);
        buf_put_be32(&c->abandoned, index);
    }
}

static void census_init(struct census *c, struct tiering *t)
{
    *c = (struct census){.view = topology_pin(t->server->topology)};
    c->may_delete = links_hold_reason(t->server, c->view) == NULL;
    c->digest = c->may_delete;
    memcpy(c->cluster_id, c->view->cluster_id, sizeof(c->cluster_id));
    topo_each_tier_state(c->view, count_state, c);
    topology_unpin(t->server->topology);
}

static void census_fini(struct census *c)
{
    map_fini(&c->generations);
    buf_fini(&c->abandoned);
}

static int delete_state(struct tiering *t, uint64_t topic_id, uint32_t index)
{
    struct topology_proposal p = {0};
    int err;

    topo_cmd_tier_state(&p.command, NULL, topic_id, index, &(struct tier_state){0});
    err = t->stopping ? ERR_CANCELLED : topology_propose_wait(t->server->topology, &p);
    buf_fini(&p.command);
    return err == ERR_NOT_FOUND ? 0 : err;
}

/* ---- directories ---- */

struct sweep {
    struct tiering *tiering;
    struct census census;
    struct buf key, why;
    struct buf unused; /* names of directories, each with its terminator */
    int err;
};

static bool is_unused(const struct census *c, const char *name)
{
    size_t len = strlen(name);
    const char *digits = name + len - MIN_OF(len, (size_t)GENERATION_DIGITS + 1);

    return c->may_delete && strspn(digits, "0123456789abcdef") == GENERATION_DIGITS && digits[0] < '8' &&
           name[len - 1] == '/' && map_lookup(&c->generations, strtoull(digits, NULL, 16)) == NULL;
}

static void note_directory(const struct s3_entry *e, void *sweep)
{
    struct sweep *s = sweep;

    if (is_unused(&s->census, e->name))
        buf_put(&s->unused, e->name, strlen(e->name) + 1);
}

static void delete_object(const struct s3_entry *e, void *sweep)
{
    struct sweep *s = sweep;
    struct buf key = {0};

    buf_printf(&key, "%s%s", s3_text(&s->key), e->name);
    if (s->err == 0)
        s->err = s3_delete(s->tiering->s3, s3_text(&key), &s->why);
    buf_fini(&key);
}

static int sweep_directories(struct sweep *s)
{
    struct tiering *t = s->tiering;
    int err =
        s3_list(t->s3, tier_cluster_directory(s->census.cluster_id, &s->key), note_directory, s, &s->why);

    if (err != 0 || s->unused.len == 0)
        return err;
    /* After this command without effect, the view has every state that was stored before the listing. */
    err = delete_state(t, 0, 0);
    census_fini(&s->census);
    census_init(&s->census, t);
    for (struct slice rest = buf_slice(&s->unused); rest.len != 0 && err == 0 && s->err == 0;) {
        const char *name = (const char *)slice_cut(&rest, '\0').data;

        (void)tier_cluster_directory(s->census.cluster_id, &s->key);
        buf_put_str(&s->key, name);
        if (is_unused(&s->census, name))
            err = s3_list(t->s3, s3_text(&s->key), delete_object, s, &s->why);
    }
    return err != 0 ? err : s->err;
}

uint64_t tier_collector_round(void *tiering)
{
    struct tiering *t = tiering;
    struct sweep s = {.tiering = t};

    census_init(&s.census, t);
    for (struct reader r = reader_of(buf_slice(&s.census.abandoned));
         s.census.may_delete && reader_left(&r) != 0;) {
        uint64_t topic_id = reader_be64(&r);

        if (delete_state(t, topic_id, reader_be32(&r)) != 0)
            break;
    }
    if (t->s3 != NULL &&
        (s.census.digest != t->collected_digest || clock_mono_us() >= t->collection_due_us)) {
        t->collected_digest = s.census.digest;
        t->collection_due_us = clock_mono_us() + INTERVAL_US;
        if (sweep_directories(&s) != 0)
            t->collection_due_us = clock_mono_us() + RETRY_US;
    }
    tiering_report(t, TIER_DELETE, &s.why);
    census_fini(&s.census);
    buf_fini(&s.key);
    buf_fini(&s.unused);
    return SERVICE_IDLE;
}
