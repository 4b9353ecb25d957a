/* Finds the outcomes of pops. API_QUERY_POP_OUTCOMES has n encoded ids, and its response n bytes. */
#include "base/clock.h"
#include "server/pops/private.h"

enum {
    ABSENT_AFTER_US = 10000000, /* longer than a usual restart */
    ASKED_RECENTLY_US = 5000000,
};

struct absence {
    uint32_t node;
    uint64_t since_us, asked_us;
};

int pops_report_outcomes(struct server *s, struct reader *question, struct buf *out)
{
    while (reader_left(question) != 0) {
        struct pop_id id = pop_id_read(question);

        if (question->bad)
            return ERR_MALFORMED;
        buf_put_u8(out, (uint8_t)pop_outcomes_get(s->pops->outcomes, id.origin, id.number));
    }
    return 0;
}

static struct absence *absence_of(struct pops *pops, uint32_t node)
{
    struct absence *all = (struct absence *)(void *)pops->absences.data;
    size_t count = pops->absences.len / sizeof(*all);

    for (size_t i = 0; i < count; i++)
        if (all[i].node == node)
            return &all[i];
    buf_put(&pops->absences, &(struct absence){.node = node}, sizeof(*all));
    return (struct absence *)(void *)pops->absences.data + count;
}

/* Returns whether the node has not answered for a long time. */
static bool note_question(struct pops *pops, uint32_t node, bool is_answered)
{
    struct absence *a = absence_of(pops, node);
    uint64_t now_us = clock_mono_us();

    if (is_answered || a->asked_us == 0 || now_us - a->asked_us > ASKED_RECENTLY_US)
        a->since_us = now_us;
    a->asked_us = now_us;
    return now_us - a->since_us >= ABSENT_AFTER_US;
}

static void set_outcome(struct pop_item *item, enum pop_outcome outcome)
{
    item->outcome = outcome;
    item->obstacle = outcome == POP_UNKNOWN ? OBSTACLE_OUTCOME_UNKNOWN : OBSTACLE_NONE;
}

/* The items are all of one node. */
static void ask_node(struct pops *pops, struct pop_item *items, size_t count, struct buf *silent)
{
    const uint8_t *outcomes = NULL;
    struct api_reports reports;
    struct buf query = {0};
    bool is_absent;

    buf_put_u8(&query, API_QUERY_POP_OUTCOMES);
    for (size_t i = 0; i < count; i++)
        pop_id_put(&query, items[i].id);
    api_query_responsive(pops->server, items->id.node, silent, &query, &reports);
    for (unsigned i = 0; i < reports.count; i++)
        if (reports.of[i].answered && reports.of[i].bytes.len == count)
            outcomes = reports.of[i].bytes.data;
    is_absent = note_question(pops, items->id.node, outcomes != NULL);
    for (size_t i = 0; i < count; i++) {
        if (outcomes != NULL)
            set_outcome(&items[i], outcomes[i] < POP_UNKNOWN ? (enum pop_outcome)outcomes[i] : POP_UNKNOWN);
        else if (is_absent)
            items[i].obstacle = OBSTACLE_NODE_ABSENT;
    }
    api_reports_fini(&reports);
}

void pops_ask(struct pops *pops, struct buf *items, struct buf *silent)
{
    struct server *s = pops->server;
    struct pop_item *all = items_of(items);

    for (size_t first = 0, end; first < items_count(items); first = end) {
        struct pop_id id = all[first].id;
        bool is_remote = id.origin != pop_outcomes_origin(pops->outcomes) && id.node != 0 &&
                         id.node != topology_node_id(s->topology) && server_is_clustered(s);

        for (end = first; end < items_count(items); end++) {
            if (all[end].id.origin != id.origin || all[end].id.node != id.node)
                break;
            if (is_remote)
                set_outcome(&all[end], POP_WAITING);
            else if (id.node == 0)
                set_outcome(&all[end], POP_UNKNOWN);
            else
                set_outcome(&all[end], pop_outcomes_get(pops->outcomes, id.origin, all[end].id.number));
        }
        if (is_remote && silent != NULL)
            ask_node(pops, all + first, end - first, silent);
    }
}
