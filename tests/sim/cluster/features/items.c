#include "items.h"

#include "feature.h"

static bool is_durable(const struct items *items, const struct item_request *r)
{
    return r->sent_ns != 0 && r->outcome == DONE && !loss_is_allowed(items->level, r->sent_ns, r->ended_ns);
}

static bool end_request(struct item_request *r, enum outcome outcome)
{
    r->ended_ns = sched_now_ns();
    r->outcome = outcome;
    return outcome == DONE;
}

static const char *outcome_name(enum outcome outcome)
{
    return (const char *const[]){
        [DONE] = "acknowledged", [REFUSED] = "rejected", [UNSURE] = "unknown"}[outcome];
}

unsigned items_begin(struct items *items)
{
    CHECK(items->count + 1 < ITEMS_MAX);
    items->write[++items->count] = (struct item_request){.sent_ns = sched_now_ns(), .outcome = UNSURE};
    return items->count;
}

bool items_end(struct items *items, enum outcome outcome)
{
    sched_note("%s: item %u is %s", items->name, items->count, outcome_name(outcome));
    return end_request(&items->write[items->count], outcome);
}

void items_begin_removal(struct items *items, unsigned n)
{
    items->removal[n] = (struct item_request){.sent_ns = sched_now_ns(), .outcome = UNSURE};
}

bool items_end_removal(struct items *items, unsigned n, enum outcome outcome)
{
    sched_note("%s: the removal of item %u is %s", items->name, n, outcome_name(outcome));
    return end_request(&items->removal[n], outcome);
}

unsigned items_pick(const struct items *items)
{
    unsigned n = (unsigned)sched_below(items->count + 1);

    return items->write[n].outcome == DONE && items->removal[n].sent_ns == 0 ? n : 0;
}

static void check_written(const struct items *items, const char *place, int64_t n)
{
    if (n < 1 || n > items->count || items->write[n].outcome == REFUSED)
        world_fail("%s: %s has item %lld, which was rejected or never sent", items->name, place,
                   (long long)n);
}

void items_check_delivery(const struct items *items, unsigned n)
{
    check_written(items, "a delivery", n);
    if (is_durable(items, &items->removal[n]))
        world_fail("%s: item %u is delivered after its acknowledgement", items->name, n);
}

bool items_check_latest(const struct items *items, int64_t n)
{
    unsigned newest = items->count;

    while (newest > 0 && !is_durable(items, &items->write[newest]))
        newest--;
    if (newest == 0 || n < newest)
        return feature_pending("the latest value is %lld, and the last durable item %u", (long long)n,
                               newest);
    check_written(items, "the latest value", n);
    return true;
}

void view_add(struct view *v, unsigned n)
{
    check_written(v->items, v->name, n);
    if (v->seen[n] && v->allows_duplicates)
        return;
    if (v->seen[n])
        world_fail("%s: %s has item %u twice", v->items->name, v->name, n);
    v->seen[n] = true;
    v->order[v->count++] = (uint16_t)n;
    if (v->items->write[n].outcome != DONE)
        return;
    if (v->ordered && n < v->last_acknowledged)
        world_fail("%s: %s has item %u after %u", v->items->name, v->name, n, v->last_acknowledged);
    v->last_acknowledged = n;
}

bool view_is_complete(const struct view *v)
{
    const struct items *items = v->items;
    unsigned checked = 0;

    for (unsigned n = 1; n <= items->count; n++) {
        bool removed = items->removal[n].sent_ns != 0;

        if (!is_durable(items, removed ? &items->removal[n] : &items->write[n]))
            continue;
        if (v->seen[n] == removed)
            return feature_pending("%s %s item %u of %u at ack level %s", v->name,
                                   removed ? "still has the removed" : "has lost", n, items->count,
                                   ack_level_name(items->level));
        checked++;
    }
    sched_note("%s: %s is correct for %u durable items of %u", items->name, v->name, checked, items->count);
    return checked > 0 || v->may_lack_durable_items ||
           feature_pending("%s has no durable item to check", v->name);
}

bool views_are_equal(const struct view *a, const struct view *b)
{
    for (unsigned n = 1; n <= a->items->count; n++) {
        if (a->seen[n] != b->seen[n])
            return feature_pending("item %u is in %s, but not in %s", n, (a->seen[n] ? a : b)->name,
                                   (a->seen[n] ? b : a)->name);
    }
    return true;
}
