/* A change of options while the node runs is one transaction:
 *
 *   1. config_change_set collects and validates each value, and config_change_check their combination.
 *   2. If an option is cluster-wide, the whole change becomes one command of the topology, including the options
 *      of this node. Every node publishes what it finds in a view, so they apply if and only if it commits.
 *   3. config_publish stores all values and calls the `changed` callback once.
 *
 * A change belongs to one thread. The other functions are for any thread. */
#ifndef GM_CONFIG_CHANGE_H
#define GM_CONFIG_CHANGE_H

#include "config/config.h"

struct config_entry;

struct config_change {
    const struct config *cfg;     /* borrowed */
    struct config_entry *entries; /* owned, one per option; NULL while there are none */
};
static inline struct config_change config_change_of(const struct config *cfg)
{
    return (struct config_change){.cfg = cfg};
}
void config_change_fini(struct config_change *c);

/* Adds a value that a client sets; a later one replaces it. ERR_NOT_FOUND, ERR_INVALID or ERR_READ_ONLY (needs a
 * restart), with one line in `errors`. */
int config_change_set(struct config_change *c, const char *name, const char *value, struct buf *errors);
/* Adds the cluster's value of a numeric option. Returns 1 if it is in force already, or else 0, ERR_NOT_FOUND or
 * ERR_INVALID. */
int config_change_take(struct config_change *c, const char *name, const char *value);
void config_change_add(struct config_change *c, const struct config_change *later);
bool config_change_is_shared(const struct config_change *c); /* it sets a cluster-wide option */
/* ERR_INVALID, with the reasons in `errors`, if options would conflict after the change. */
int config_change_check(const struct config_change *c, struct buf *errors);
typedef void config_change_fn(void *arg, const char *name, const char *value, bool is_shared);
void config_change_each(const struct config_change *c, config_change_fn *fn, void *arg);

/* Applies a change that sets no cluster-wide option. */
void config_publish(struct config *cfg, const struct config_change *c);
/* Calls `fn` while no change is partly applied. Instead of waiting for one, it returns false. */
bool config_while_stable(void (*fn)(void *arg), void *arg);

/* Both return 0, or ERR_* with one line in `why`. */
struct config_cluster {
    /* Appends the topology command for the change and for `other`, an edit of another setting or empty. */
    int (*encode)(void *arg, const struct config_change *c, struct slice other, struct buf *out,
                  struct buf *why);
    /* Blocks until every unfenced node has published the change. Not on a worker. */
    int (*commit)(void *arg, const struct config_change *c, struct buf *why);
};
/* From now on, cluster-wide options change through `cluster`. Call before other threads may change options. */
void config_on_share(struct config *cfg, const struct config_cluster *cluster, void *arg);

/* A change of one option, with the errors of config_change_set and of the commit. Not on a worker. */
int config_set(struct config *cfg, const char *name, const char *value, struct buf *errors);
/* Publishes config_change_take for one cluster-wide option, or with config_override for any numeric one. */
int config_take(struct config *cfg, const char *name, const char *value);
int config_override(struct config *cfg, const char *name, const char *value);
/* SIGHUP: applies the reloadable options of `next` as one change, except those that `kept` (may be NULL) sets.
 * `report` gets a line for each difference, also for those that wait for a restart. If the commit fails,
 * nothing changes. Not on a worker. */
int config_reload(struct config *cfg, const struct config *next, const struct config_change *kept,
                  struct buf *report);
/* Sets the default that an upgrade stored for a numeric node option; SLICE_NONE removes it. It applies while the
 * option is unset or automatic (auto, -1). One thread at a time. */
void config_set_stored_default(struct config *cfg, const char *name, struct slice value);
/* `changed` runs after each change, on its thread, one at a time and in their order. It updates whatever has a
 * copy of a value. It may take locks, but must not change options. Call before other threads may change any. */
void config_on_change(struct config *cfg, void (*changed)(void *arg), void *arg);

#endif
