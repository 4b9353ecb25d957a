/* The checker that all feature workloads share. A workload writes items numbered from 1, each at most once,
 * and may remove them. Afterwards it reads every place that should hold them into a view.
 *
 * An item that is duplicated, or was rejected or never sent, is a violation at once. Other differences may be
 * due to asynchronous delivery: those checks return feature_pending(), and the caller reads again. */
#ifndef GM_TESTS_SIM_FEATURES_ITEMS_H
#define GM_TESTS_SIM_FEATURES_ITEMS_H

#include "cluster/allowed_loss.h"
#include "cluster/history.h"

enum { ITEMS_MAX = 20000 };

struct item_request {
    uint64_t sent_ns, ended_ns; /* sent_ns 0: never sent */
    enum outcome outcome;
};

struct items {
    const char *name;
    enum ack_level level;
    unsigned count;
    struct item_request write[ITEMS_MAX], removal[ITEMS_MAX];
};

struct view {
    const struct items *items; /* borrowed */
    const char *name;
    bool ordered; /* acknowledged items must be added in ascending order */
    bool allows_duplicates;
    bool may_lack_durable_items; /* another view of the workload has some */
    unsigned count, last_acknowledged;
    bool seen[ITEMS_MAX];
    uint16_t order[ITEMS_MAX]; /* the items as they were added */
};

/* Returns the next item's number. */
unsigned items_begin(struct items *items);
/* These two _end functions return whether the outcome is DONE. */
bool items_end(struct items *items, enum outcome outcome);
void items_begin_removal(struct items *items, unsigned n);
bool items_end_removal(struct items *items, unsigned n, enum outcome outcome);
/* Returns a random item that was acknowledged and not removed, or 0. */
unsigned items_pick(const struct items *items);
/* A consumer has received item n, so it must not have been removed durably. */
void items_check_delivery(const struct items *items, unsigned n);
/* For a value that each item overwrites: no durable item is newer than n. */
bool items_check_latest(const struct items *items, int64_t n);

void view_add(struct view *v, unsigned n);
/* The view has every durable item, and none that was removed durably. There must be one of either kind. */
bool view_is_complete(const struct view *v);
bool views_are_equal(const struct view *a, const struct view *b);

#endif
