#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/slots.h"
#include "cluster/search/private.h"
#include "partition/standby.h"

enum {
    POLL_US = 10000, /* while keys change, so that writers need not wake the thread */
    POLL_FOR_US = 200000,
    MAINTAIN_US = 2000, /* for one index at a time */
};

static struct catalog *current_catalog(struct search_service *s)
{
    struct catalog *c;

    mutex_lock(&s->mutex);
    c = catalog_ref(s->catalog);
    mutex_unlock(&s->mutex);
    return c;
}

struct progress {
    bool has_worked, is_blocked;
};

static void step_indexers(struct search_service *s, struct progress *p)
{
    for (uint32_t i = 0, count = s->indexer_count; i < count && !s->is_stopping; i++) {
        int err = indexer_step(s->indexers[i]);

        p->has_worked |= err == ERR_MORE;
        p->is_blocked |= err != 0 && err != ERR_MORE;
    }
}

static void maintain_indexes(struct search_service *s, struct progress *p)
{
    struct catalog *c = current_catalog(s);

    for (uint32_t i = 0; i < c->count && !s->is_stopping; i++) {
        struct search_index *x = c->entries[i]->index;

        if (!search_index_has_backlog(x))
            continue;
        for (uint64_t until_us = clock_mono_us() + MAINTAIN_US;
             clock_mono_us() < until_us && search_index_maintain(x);)
            p->has_worked = true;
        p->is_blocked |= search_index_has_backlog(x);
    }
    catalog_unref(c);
}

static uint64_t step(void *service)
{
    struct search_service *s = service;
    bool is_last = clock_mono_us() - s->worked_us > POLL_FOR_US;
    struct progress p = {0};

    if (s->worked_us == 0)
        mem_thread_common_arena();
    s->is_polling = !is_last;
    step_indexers(s, &p);
    maintain_indexes(s, &p);
    if (p.has_worked) {
        s->worked_us = clock_mono_us();
        return SERVICE_AGAIN;
    }
    if (!is_last)
        return clock_mono_us() + POLL_US;
    s->is_polling = p.is_blocked;
    return p.is_blocked ? clock_mono_us() + 10 * POLL_US : SERVICE_IDLE;
}

void search_service_wake(void *service)
{
    struct search_service *s = service;

    if (!s->is_polling) {
        s->is_polling = true;
        if (!service_thread_wake(&s->thread))
            s->is_polling = false;
    }
}

/* Only an active node has the definition before FT.CREATE returns, and so before the first write. */
static bool is_up_to_date(const struct search_service *s)
{
    return partitions_ready(s->o.partitions) && partitions_lease_ok(s->o.partitions) &&
           !partitions_are_standby(s->o.partitions);
}

void search_service_follow(struct search_service *s, const struct topology *next)
{
    struct catalog *old = current_catalog(s), *changed = NULL;
    uint32_t known = s->indexer_count;

    if (next->configs.root != s->settings)
        changed = catalog_update(old, next, s->o.workers, is_up_to_date(s));
    s->settings = next->configs.root;
    if (changed != NULL && s->indexers == NULL)
        s->indexers = mem_calloc(PARTITION_COUNT_MAX, sizeof(*s->indexers));
    for (uint32_t i = changed != NULL ? 0 : known;
         s->indexers != NULL && i < partitions_count(s->o.partitions); i++) {
        if (i >= known)
            s->indexers[i] = indexer_new(partitions_get(s->o.partitions, i), search_service_wake, s);
        indexer_set_catalog(s->indexers[i], changed != NULL ? changed : old);
        s->indexer_count = MAX_OF(i + 1, known);
    }
    if (changed != NULL) {
        mutex_lock(&s->mutex);
        s->catalog = changed;
        mutex_unlock(&s->mutex);
        catalog_unref(old);
    }
    if (changed != NULL || known != s->indexer_count)
        search_service_wake(s);
    catalog_unref(old);
}

struct catalog_entry *search_service_find(struct search_service *s, struct slice name)
{
    struct catalog_entry *e;

    mutex_lock(&s->mutex);
    e = catalog_find(s->catalog, name);
    if (e != NULL)
        e->refs++;
    mutex_unlock(&s->mutex);
    return e;
}

uint64_t search_service_bytes(const struct search_service *s)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < s->indexer_count; i++)
        bytes += indexer_bytes(s->indexers[i]);
    return bytes;
}

/* Odd while slots move. */
static uint64_t layout_version(const struct partitions *ps)
{
    return (uint64_t)partitions_key_count(ps) << 32 | partitions_slot_version(ps);
}

bool search_layout_is_current(const struct search_service *s, struct search_layout layout)
{
    return layout.version % 2 == 0 && layout.version == layout_version(s->o.partitions);
}

struct search_layout search_layout(struct search_service *s)
{
    struct search_layout layout;

    mutex_lock(&s->mutex);
    layout = s->layout;
    if (!search_layout_is_current(s, layout)) {
        layout = (struct search_layout){.version = layout_version(s->o.partitions)};
        for (uint32_t slot = 0, last = UINT32_MAX; slot < SLOT_COUNT; slot++) {
            uint32_t partition = partitions_index_of_slot(s->o.partitions, slot);

            if (partition != last)
                layout.fingerprint = siphash13("", 0, layout.fingerprint, (uint64_t)slot << 32 | partition);
            last = partition;
        }
        if (search_layout_is_current(s, layout))
            s->layout = layout;
    }
    mutex_unlock(&s->mutex);
    return layout;
}

bool search_query_begin(struct search_service *s)
{
    bool accepts;

    mutex_lock(&s->mutex);
    accepts = !s->is_stopping;
    s->queries += accepts;
    mutex_unlock(&s->mutex);
    return accepts;
}

void search_query_end(struct search_service *s)
{
    mutex_lock(&s->mutex);
    CHECK(s->queries != 0);
    if (--s->queries == 0 && s->is_stopping)
        pthread_cond_signal(&s->idle);
    mutex_unlock(&s->mutex);
}

struct search_service *search_service_new(const struct search_service_options *o)
{
    struct search_service *s = mem_alloc(sizeof(*s));

    *s = (struct search_service){.o = *o, .catalog = catalog_new_empty()};
    s->last_request_id = (uint64_t)clock_wall_ms() << 20; /* not those of the previous process */
    list_init(&s->served);
    mutex_init(&s->mutex);
    pthread_cond_init(&s->idle, NULL);
    service_thread_init(&s->thread, "search-indexer", step, s);
    if (o->bus != NULL)
        bus_handle(o->bus, BUS_SEARCH, search_serve, s);
    search_service_follow(s, topology_pin(o->topology));
    topology_unpin(o->topology);
    return s;
}

void search_service_stop(struct search_service *s)
{
    if (s == NULL)
        return;
    mutex_lock(&s->mutex);
    s->is_stopping = true;
    while (s->queries != 0)
        pthread_cond_wait(&s->idle, &s->mutex.m);
    mutex_unlock(&s->mutex);
    service_thread_stop(&s->thread);
}

void search_service_free(struct search_service *s) NO_THREAD_SAFETY_ANALYSIS
{
    if (s == NULL)
        return;
    service_thread_fini(&s->thread);
    for (uint32_t i = 0; i < s->indexer_count; i++)
        indexer_free(s->indexers[i]);
    mem_free(s->indexers);
    catalog_unref(s->catalog);
    pthread_cond_destroy(&s->idle);
    mutex_fini(&s->mutex);
    mem_free(s);
}
