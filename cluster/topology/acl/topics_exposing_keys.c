#include "cluster/topology/acl/topics_exposing_keys.h"

#include <inttypes.h>
#include <stdio.h>

#include "cluster/topology/cdc_config.h"
#include "cluster/topology/topic_defaults.h"
#include "cluster/topology/redis_stream_topic.h"

struct search {
    const struct access_request *question;
    bool (*test)(struct slice glob, const void *arg);
    const void *arg;
    bool found;
};

static void check_keys(struct search *s, struct slice glob)
{
    s->found = s->found || s->test == NULL || s->test(glob.len == 0 ? RULE_ANY : glob, s->arg);
}

static void check_capture(const struct topo_capture *c, void *arg)
{
    struct search *s = arg;
    const struct access_request *q = s->question;

    if (q->kind == RULE_TOPIC ? slice_eq(c->topic, q->name)
                              : slice_eq(c->exchange, q->name) && slice_eq(c->vhost, q->vhost))
        check_keys(s, c->match);
}

/* The setting is be64 topic id | lslice topic | lslice pattern. */
static void check_sink(struct search *s, const struct topology *v, const struct topo_topic *t)
{
    char name[sizeof(TOPO_SINK_SETTING) + 16];
    struct reader r;

    snprintf(name, sizeof(name), TOPO_SINK_SETTING "%016" PRIx64, t->id);
    r = reader_of(topo_config(v, name));
    if (reader_left(&r) == 0)
        return;
    (void)reader_be64(&r);
    (void)reader_lslice(&r);
    check_keys(s, reader_lslice(&r));
}

bool key_bridge_any(const struct topology *v, const struct access_request *q,
                    bool (*test)(struct slice glob, const void *arg), const void *arg)
{
    const struct topo_topic *t = q->kind == RULE_TOPIC ? topo_topic_find(v, q->name) : NULL;
    struct search s = {q, test, arg, false};

    if (q->name.len == 0)
        return false;
    if (t != NULL && !q->by_redis && topo_is_redis_stream(t))
        check_keys(&s, t->name);
    if (t != NULL)
        check_sink(&s, v, t);
    topo_each_capture(v, check_capture, &s);
    return s.found;
}

static bool topic_carries_keys(const struct topology *v, struct slice name)
{
    return key_bridge_any(v, &(struct access_request){.kind = RULE_TOPIC, .name = name}, NULL, NULL);
}

struct topic_search {
    const struct topology *view;
    bool found;
};

static bool check_topic(struct slice key, void *value, void *arg)
{
    const struct topo_topic *t = value;
    struct topic_search *s = arg;

    (void)key;
    s->found = topic_carries_keys(s->view, t->name);
    return !s->found;
}

static bool prefix_carries_keys(const struct topology *v, struct slice prefix)
{
    struct topic_search s = {.view = v};

    pmap_each_prefix(&v->topics, prefix, check_topic, &s);
    return s.found;
}

bool key_bridge_matches_rule(const struct topology *v, const struct topo_rule *rule)
{
    if (rule->form == RULE_PREFIX)
        return prefix_carries_keys(v, rule->name);
    return slice_eq(rule->name, RULE_ANY) ? prefix_carries_keys(v, SLICE_NONE)
                                          : topic_carries_keys(v, rule->name);
}

static void note_capture(const struct topo_capture *c, void *arg)
{
    (void)c;
    *(bool *)arg = true;
}

bool key_bridge_exists(const struct topology *v)
{
    bool has_capture = false;

    topo_each_capture(v, note_capture, &has_capture);
    return has_capture || prefix_carries_keys(v, SLICE_NONE);
}

bool key_bridge_is_setting(struct slice name)
{
    return slice_begins_with(name, SLICE_LIT(TOPO_SINK_SETTING)) ||
           slice_begins_with(name, SLICE_LIT(TOPO_CAPTURE_SETTING));
}
