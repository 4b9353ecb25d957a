/* Internal functions of consumer protocol groups, including those that the classic group code calls. */
#ifndef GM_STREAM_GROUP_CONSUMER_PRIV_H
#define GM_STREAM_GROUP_CONSUMER_PRIV_H

#include "stream/group_consumer_heartbeat.h"
#include "stream/group_priv.h"
#include "stream/group_streams.h"

#define EACH_MEMBER(m, g)                                                                                    \
    for (struct group_member *m = group_member_after(g, &(g)->members); m != NULL;                           \
         m = group_member_after(g, &m->node))

static inline struct group_member *group_member_after(const struct group *g, const struct list *n)
{
    return n->next == &g->members ? NULL : LIST_ENTRY(n->next, struct group_member, node);
}

/* ---- group_consumer_heartbeat.c ---- */
void consumers_begin(struct group *g);
/* Frees the consumer protocol state of the group and its members. Does nothing for a classic group. */
void consumers_end(struct group *g);
/* With an empty subscription. */
struct group_member *consumer_add(struct group *g, struct slice id, struct slice instance);
/* Releases the member's partitions. Call consumers_after_removal afterwards. */
void consumer_remove(struct group *g, struct group_member *m);
void consumers_after_removal(struct groups *gs, struct group *g, uint64_t now_ms);
/* A static member has rejoined with a new member id. */
void consumer_rename(struct group *g, struct group_member *m, struct slice id);
void consumer_touch(struct group *g, struct group_member *m); /* it must be stored */
void consumers_next_epoch(struct group *g);
/* False: the group has no such partition, or it is held. */
bool consumers_hold(struct consumers *cs, uint64_t share);
void consumers_release(struct consumers *cs, struct tp_set *s); /* and empties the set */
/* Steps 2 and 3 of group_consumer_heartbeat.h. `owned` is NULL if the member did not send it. Returns whether its
 * assignment changed. */
bool consumer_advance(struct group *g, struct group_member *m, const struct group_topics *topics,
                      const struct tp_set *owned, uint64_t now_ms);
void consumers_tick(struct groups *gs, struct group *g, uint64_t now_ms);

/* ---- group_subscription.c ---- */
/* An argument with data NULL keeps its old value. Returns whether the subscription changed. */
bool consumer_subscribe(struct group *g, struct group_member *m, struct slice names, struct slice regex);
void subscription_unref(struct consumers *cs, struct subscription *s);
void subscription_free(struct subscription *s);
/* A bounded step of the search for topics that match the regex, if one is due. */
void subscription_search(struct subscription *s, const struct group_topics *topics);
/* Picks up created, expanded and deleted topics, and raises the epoch if a member is affected. */
void consumers_resolve(struct group *g, const struct group_topics *topics);
void consumers_drop_topics(struct consumers *cs);
void consumer_topic_grow(struct consumer_topic *t, uint32_t partitions);

/* ---- group_target_assignment.c ---- */
void consumers_assign(struct group *g);

/* ---- group_streams.c ---- */
/* Turns a consumer protocol group without members into a Streams group. */
void streams_begin(struct group *g);
void streams_group_free(struct streams_group *sg);   /* NULL is fine */
void streams_member_free(struct streams_member *sm); /* NULL is fine */
/* Call before the first member is added. */
void streams_set_topology(struct group *g, const struct streams_heartbeat *h, uint64_t now_ms);
/* consumer_advance for a Streams group. Returns whether the member must be sent its tasks. */
bool streams_advance(struct group *g, struct group_member *m, const struct consumer_heartbeat *h,
                     uint64_t now_ms);
bool streams_is_reconciled(const struct streams_member *sm);

/* ---- group_streams_assignor.c ---- */
void streams_assign(struct group *g);

/* ---- group_protocol_upgrade.c ---- */
enum group_error group_upgrade(struct groups *gs, struct group *g, const struct group_topics *topics,
                               uint64_t now_ms);
void group_downgrade(struct groups *gs, struct group *g, uint64_t now_ms);
enum group_error consumers_classic_join(struct groups *gs, struct group *g, const struct group_join *j,
                                        uint64_t now_ms);
enum group_error consumers_classic_sync(struct groups *gs, struct group *g, struct group_member *m,
                                        const struct group_sync *y, uint64_t now_ms);
enum group_error consumers_classic_heartbeat(struct group *g, struct group_member *m, int32_t generation,
                                             uint64_t now_ms);

/* ---- group_consumer_store.c; `key` is the group's hash ---- */
struct kv_ctx;
void consumers_forget_member(struct consumers *cs, const struct group_member *m);
void consumers_forget_subscription(struct consumers *cs, const struct subscription *s);
void consumers_save(struct kv_ctx *c, struct slice key, struct group *g);
/* Deletes the state of either type; the offsets stay. */
void group_erase_state(struct kv_ctx *c, struct slice key);
/* Loads into a new group. Returns 0 (also if the stored group is classic) or ERR_CORRUPT. */
int consumers_load(struct kv_ctx *c, struct slice key, struct group *g, uint64_t now_ms);

#endif
