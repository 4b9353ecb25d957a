/* Subscriptions of consumer protocol members, and their resolution to topics. The group keeps its own table
 * of these topics, and refreshes it whenever the front end's topic version changes. */
#include "stream/group_consumer_priv.h"

#include <stdlib.h>

#include "base/mem.h"
#include "stream/topic_regex.h"

/* Regex search budget per heartbeat: about half a millisecond, but at least one name. */
enum { SEARCH_STEPS = 100000, LOOKUP_STEPS = 50 };

/* ---- subscriptions ---- */

struct slice consumer_names(struct slice *names, size_t count, struct buf *out)
{
    if (count == 0)
        return SLICE_LIT("");
    qsort(names, count, sizeof(*names), slice_order);
    for (size_t i = 0; i < count; i++)
        if (i == 0 || !slice_eq(names[i], names[i - 1]))
            buf_put_lslice(out, names[i]);
    return buf_slice(out);
}

static struct slice regex_of(const struct subscription *s)
{
    return slice_str(s == NULL || s->regex == NULL ? "" : s->regex);
}

static struct subscription *subscription_get(struct consumers *cs, struct slice names, struct slice regex)
{
    struct subscription *s;

    LIST_FOREACH (n, &cs->subscriptions) {
        s = LIST_ENTRY(n, struct subscription, node);
        if (slice_eq(buf_slice(&s->names), names) && slice_eq(regex_of(s), regex))
            return s;
    }
    s = mem_zalloc(sizeof(*s));
    s->number = cs->next_subscription++;
    s->changed = true;
    buf_put_slice(&s->names, names);
    group_set_text(&s->regex, regex.len == 0 ? SLICE_NONE : regex);
    list_push_back(&cs->subscriptions, &s->node);
    return s;
}

void subscription_free(struct subscription *s)
{
    list_remove(&s->node);
    buf_fini(&s->names);
    buf_fini(&s->matches);
    buf_fini(&s->found);
    buf_fini(&s->cursor);
    tp_set_fini(&s->topics);
    topic_pattern_free(s->pattern);
    mem_free(s->regex);
    mem_free(s);
}

void subscription_unref(struct consumers *cs, struct subscription *s)
{
    if (s == NULL || --s->members != 0)
        return;
    consumers_forget_subscription(cs, s);
    subscription_free(s);
    cs->topics_version = 0; /* some topics may have no subscriber left */
}

bool consumer_subscribe(struct group *g, struct group_member *m, struct slice names, struct slice regex)
{
    struct subscription *was = m->consumer->subscription, *s;

    if (was != NULL && names.data == NULL && regex.data == NULL)
        return false;
    s = subscription_get(g->consumers, names.data == NULL && was != NULL ? buf_slice(&was->names) : names,
                         regex.data == NULL ? regex_of(was) : regex);
    if (s == was)
        return false;
    if (s->members++ == 0 && was != NULL && slice_eq(regex_of(s), regex_of(was)))
        buf_put_slice(&s->matches, buf_slice(&was->matches)); /* until its own search has ended */
    m->consumer->subscription = s;
    subscription_unref(g->consumers, was);
    consumer_touch(g, m);
    return true;
}

static bool contains(const struct buf *names, struct slice name)
{
    for (struct reader r = reader_of(buf_slice(names)); reader_left(&r) != 0 && !r.bad;)
        if (slice_eq(reader_lslice(&r), name))
            return true;
    return false;
}

bool consumers_subscribe(const struct group *g, struct slice topic)
{
    LIST_FOREACH (n, &g->consumers->subscriptions) {
        const struct subscription *s = LIST_ENTRY(n, struct subscription, node);

        if (contains(&s->names, topic) || contains(&s->matches, topic))
            return true;
    }
    return false;
}

static void end_search(struct subscription *s)
{
    if (!slice_eq(buf_slice(&s->found), buf_slice(&s->matches))) {
        buf_clear(&s->matches);
        buf_put_slice(&s->matches, buf_slice(&s->found));
        s->topics_version = 0;
    }
    s->matches_version = s->search_version;
    s->search_version = 0;
    buf_fini(&s->found);
    buf_fini(&s->cursor);
}

void subscription_search(struct subscription *s, const struct group_topics *topics)
{
    struct slice name = s->cursor.len == 0 ? SLICE_LIT("") : buf_slice(&s->cursor);
    const char *why;

    if (s->regex == NULL || (s->search_version == 0 && s->matches_version == topics->version))
        return;
    if (s->pattern == NULL && (s->pattern = topic_pattern_new(slice_str(s->regex), &why)) == NULL)
        return; /* stored by another release: keep its matches */
    if (s->search_version == 0)
        s->search_version = topics->version;
    for (uint64_t steps = 0; steps < SEARCH_STEPS; steps += LOOKUP_STEPS) {
        name = topics->after(topics->arg, name);
        if (name.data == NULL) {
            end_search(s);
            return;
        }
        if (topic_pattern_match(s->pattern, name, &steps) == PATTERN_MATCHES &&
            topics->may_see(topics->arg, name))
            buf_put_lslice(&s->found, name);
    }
    buf_clear(&s->cursor);
    buf_put_slice(&s->cursor, name);
}

/* ---- topics ---- */

static int compare_topics(const void *x, const void *y)
{
    const struct consumer_topic *a = x, *b = y;

    return (a->id > b->id) - (a->id < b->id);
}

struct consumer_topic *consumer_topic_find(const struct consumers *cs, uint64_t id)
{
    uint32_t low = 0, high = cs->topic_count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (cs->topics[middle].id == id)
            return &cs->topics[middle];
        if (cs->topics[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

static void topic_fini(struct consumer_topic *t)
{
    mem_free(t->name);
    mem_free(t->held);
}

void consumers_drop_topics(struct consumers *cs)
{
    for (uint32_t i = 0; i < cs->topic_count; i++)
        topic_fini(&cs->topics[i]);
    mem_free(cs->topics);
    cs->topics = NULL;
    cs->topic_count = 0;
    cs->topics_changed = true;
}

void consumer_topic_grow(struct consumer_topic *t, uint32_t partitions)
{
    t->held = mem_realloc(t->held, partitions * sizeof(*t->held));
    memset(t->held + t->partitions, 0, (partitions - t->partitions) * sizeof(*t->held));
    t->partitions = partitions;
}

/* Adds the named topics' ids to `ids`, and inserts missing topics into the group's table. */
static void look_up(struct consumers *cs, const struct buf *names, const struct group_topics *topics,
                    struct tp_set *ids)
{
    struct buf fresh = {0};

    for (struct reader r = reader_of(buf_slice(names)); reader_left(&r) != 0 && !r.bad;) {
        struct consumer_topic t = {0};
        struct group_topic found;

        if (!topics->find(topics->arg, reader_lslice(&r), &found))
            continue;
        tp_set_push(ids, found.id);
        if (consumer_topic_find(cs, found.id) != NULL)
            continue;
        t.id = found.id;
        memcpy(t.uuid, found.uuid, sizeof(t.uuid));
        t.name = mem_strdup_slice(found.name);
        consumer_topic_grow(&t, found.partitions);
        buf_put(&fresh, &t, sizeof(t));
    }
    if (fresh.len == 0)
        return;
    cs->topics = mem_realloc(cs->topics, cs->topic_count * sizeof(*cs->topics) + fresh.len);
    memcpy(cs->topics + cs->topic_count, fresh.data, fresh.len);
    cs->topic_count += (uint32_t)(fresh.len / sizeof(*cs->topics));
    qsort(cs->topics, cs->topic_count, sizeof(*cs->topics), compare_topics);
    cs->topics_changed = true;
    buf_fini(&fresh);
}

static bool resolve_subscription(struct group *g, struct subscription *s, const struct group_topics *topics)
{
    struct tp_set ids = {0};

    look_up(g->consumers, &s->names, topics, &ids);
    look_up(g->consumers, &s->matches, topics, &ids);
    tp_set_sort(&ids);
    s->topics_version = topics->version;
    if (!tp_set_replace(&s->topics, &ids))
        return false;
    s->changed = true;
    return true;
}

static bool strip(const struct consumers *cs, struct tp_set *s)
{
    uint32_t was = s->count;

    s->count = 0;
    for (uint32_t i = 0; i < was; i++)
        if (consumer_topic_find(cs, tp_topic(s->keys[i])) != NULL)
            s->keys[s->count++] = s->keys[i];
    return s->count != was;
}

/* Partitions of a deleted topic are dropped without revocation, because no member waits for them. */
static bool strip_members(struct group *g)
{
    bool any = false;

    EACH_MEMBER (m, g) {
        struct consumer *c = m->consumer;
        int stripped = strip(g->consumers, &c->target);

        stripped += strip(g->consumers, &c->assigned);
        stripped += strip(g->consumers, &c->revoking);
        if (stripped != 0)
            consumer_touch(g, m);
        any = any || stripped != 0;
    }
    return any;
}

/* Returns whether a member is affected. */
static bool refresh_topics(struct group *g, const struct group_topics *topics)
{
    struct consumers *cs = g->consumers;
    uint32_t was = cs->topic_count;
    bool grown = false;

    for (uint32_t i = 0; i < was; i++)
        cs->topics[i].subscribed = false;
    LIST_FOREACH (n, &cs->subscriptions) {
        const struct tp_set *ids = &LIST_ENTRY(n, struct subscription, node)->topics;

        for (uint32_t i = 0; i < ids->count; i++)
            consumer_topic_find(cs, ids->keys[i])->subscribed = true;
    }
    cs->topic_count = 0;
    for (uint32_t i = 0; i < was; i++) {
        struct consumer_topic t = cs->topics[i];
        struct group_topic now;

        if ((!t.subscribed && t.held_count == 0) || !topics->find(topics->arg, slice_str(t.name), &now) ||
            now.id != t.id) {
            topic_fini(&t);
            continue;
        }
        if (now.partitions > t.partitions) {
            consumer_topic_grow(&t, now.partitions);
            grown = true;
        }
        cs->topics[cs->topic_count++] = t;
    }
    cs->topics_changed = cs->topics_changed || grown || cs->topic_count != was;
    cs->topics_version = topics->version;
    return (cs->topic_count != was && strip_members(g)) || grown;
}

void consumers_resolve(struct group *g, const struct group_topics *topics)
{
    struct consumers *cs = g->consumers;
    bool affected = false;

    LIST_FOREACH (n, &cs->subscriptions) {
        struct subscription *s = LIST_ENTRY(n, struct subscription, node);

        if (s->topics_version != topics->version && resolve_subscription(g, s, topics))
            affected = true;
    }
    if ((affected || cs->topics_version != topics->version) && refresh_topics(g, topics))
        affected = true;
    g->changed = g->changed || cs->topics_changed || affected;
    if (affected && cs->assignment_epoch == g->generation)
        consumers_next_epoch(g);
}
