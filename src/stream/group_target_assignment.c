/* Computes a consumer protocol group's target assignment: builds the assignor's input and stores its
 * result. */
#include "stream/group_consumer_priv.h"

#include <stdlib.h>

#include "base/mem.h"
#include "stream/group_assignors.h"

const char *consumer_assignor_name(enum consumer_assignor a)
{
    return a == ASSIGNOR_RANGE ? "range" : "uniform";
}

/* Returns the assignor that most members request. */
static enum consumer_assignor choose_assignor(const struct group *g)
{
    unsigned votes[ASSIGNOR_RANGE + 1] = {0};

    EACH_MEMBER (m, g)
        votes[m->consumer->assignor]++;
    return votes[ASSIGNOR_RANGE] > votes[ASSIGNOR_UNIFORM] ? ASSIGNOR_RANGE : ASSIGNOR_UNIFORM;
}

/* Static members sort first, by instance id, so that their ranges survive restarts. */
static int compare_members(const void *x, const void *y)
{
    const struct group_member *a = *(struct group_member *const *)x, *b = *(struct group_member *const *)y;

    if (a->instance != NULL && b->instance != NULL)
        return strcmp(a->instance, b->instance);
    return a->instance != NULL ? -1 : b->instance != NULL ? 1 : strcmp(a->id, b->id);
}

static uint32_t topic_index(const struct consumers *cs, uint64_t topic_id)
{
    return (uint32_t)(consumer_topic_find(cs, topic_id) - cs->topics);
}

static struct assign_subscription *number_subscriptions(struct group *g, uint32_t *ret_count)
{
    struct assign_subscription *all = mem_calloc(g->member_count, sizeof(*all));
    uint32_t count = 0;

    LIST_FOREACH (n, &g->consumers->subscriptions) {
        struct subscription *s = LIST_ENTRY(n, struct subscription, node);
        uint32_t *topics = mem_calloc((size_t)s->topics.count + 1, sizeof(*topics));

        for (uint32_t i = 0; i < s->topics.count; i++)
            topics[i] = topic_index(g->consumers, s->topics.keys[i]);
        s->place = count;
        all[count++] = (struct assign_subscription){topics, s->topics.count};
    }
    *ret_count = count;
    return all;
}

/* In a share group, members without a partition get one of their subscription's, round-robin. */
static void assign_idle_members(const struct consumers *cs, const struct assign_job *job,
                                struct tp_set *targets)
{
    struct {
        uint32_t topic, index;
    } *next = mem_calloc((size_t)job->subscription_count + 1, sizeof(*next));

    for (uint32_t i = 0; i < job->member_count; i++) {
        uint32_t s = job->subscription_of[i];
        const struct assign_subscription *subscription = &job->subscriptions[s];
        const struct consumer_topic *t;

        if (targets[i].count != 0 || subscription->topic_count == 0)
            continue;
        t = &cs->topics[subscription->topics[next[s].topic]];
        tp_set_push(&targets[i], tp_key(t->id, next[s].index));
        if (++next[s].index < t->partitions)
            continue;
        next[s].index = 0;
        next[s].topic = (next[s].topic + 1) % subscription->topic_count;
    }
    mem_free(next);
}

static void store_targets(struct group *g, struct group_member **members, const struct assign_job *job)
{
    struct tp_set *targets = mem_calloc(job->member_count, sizeof(*targets));

    for (uint32_t t = 0; t < job->topic_count; t++)
        for (uint32_t p = job->first[t]; p < job->first[t + 1]; p++)
            if (job->holder[p] != ASSIGN_NOBODY)
                tp_set_push(&targets[job->holder[p]], tp_key(g->consumers->topics[t].id, p - job->first[t]));
    if (g->consumers->sharing)
        assign_idle_members(g->consumers, job, targets);
    for (uint32_t i = 0; i < job->member_count; i++)
        if (tp_set_replace(&members[i]->consumer->target, &targets[i]))
            consumer_touch(g, members[i]);
    mem_free(targets);
}

void consumers_assign(struct group *g)
{
    struct consumers *cs = g->consumers;
    struct group_member **members = mem_calloc(g->member_count, sizeof(struct group_member *));
    uint32_t *subscription_of = mem_calloc(g->member_count, sizeof(*subscription_of));
    uint32_t *first = mem_calloc((size_t)cs->topic_count + 1, sizeof(*first));
    struct assign_job job = {
        .topic_count = cs->topic_count, .first = first, .subscription_of = subscription_of};
    struct assign_subscription *subscriptions = number_subscriptions(g, &job.subscription_count);

    job.subscriptions = subscriptions;
    cs->assignor = choose_assignor(g);
    EACH_MEMBER (m, g)
        members[job.member_count++] = m;
    if (cs->assignor == ASSIGNOR_RANGE)
        qsort(members, job.member_count, sizeof(struct group_member *), compare_members);
    for (uint32_t t = 0; t < cs->topic_count; t++)
        first[t + 1] = first[t] + cs->topics[t].partitions;
    job.holder = mem_calloc((size_t)first[cs->topic_count] + 1, sizeof(*job.holder));
    memset(job.holder, 0xff, first[cs->topic_count] * sizeof(*job.holder));
    for (uint32_t i = 0; i < job.member_count; i++) {
        const struct consumer *c = members[i]->consumer;

        subscription_of[i] = c->subscription->place;
        for (uint32_t k = 0; k < c->target.count; k++)
            job.holder[first[topic_index(cs, tp_topic(c->target.keys[k]))] + tp_index(c->target.keys[k])] = i;
    }
    (cs->assignor == ASSIGNOR_RANGE ? assign_range : assign_uniform)(&job);
    store_targets(g, members, &job);
    cs->assignment_epoch = g->generation;
    g->changed = true;
    for (uint32_t i = 0; i < job.subscription_count; i++)
        mem_free((void *)subscriptions[i].topics);
    mem_free(subscriptions);
    mem_free(job.holder);
    mem_free(first);
    mem_free(subscription_of);
    mem_free(members);
}
