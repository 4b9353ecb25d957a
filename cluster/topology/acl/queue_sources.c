#include "cluster/topology/acl/queue_sources.h"

#include <inttypes.h>

#include "base/features.h"
#include "base/mem.h"
#include "base/vec.h"
#include "cluster/topology/cdc_config.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/events/events.h"
#include "cluster/topology/field_table.h"
#include "cluster/topology/policy/policy.h"
#include "cluster/topology/state_private.h"

#define FORMER_SETTING "former_source."
#define FORMER_KEY_SETTING "former_key."
#define ANY_KEY SLICE_LIT("amq.*") /* no queue has this name */

enum { KEYS_PER_HOLDER_MAX = 1000 };
enum { TEXT_OFFSET = 16 + 1 }; /* after the prefix */

static uint64_t holder_of(struct slice name, struct slice value)
{
    return name.len > TEXT_OFFSET && value.len == 8 ? be64_get(value.data) : 0;
}

/* The exchange or routing key in the name of a record that has a holder. */
static struct slice text_of(struct slice name)
{
    return slice_of(name.data + TEXT_OFFSET, name.len - TEXT_OFFSET);
}

/* ---- arguments ---- */

static struct slice text_argument(struct slice arguments, const char *name)
{
    struct topo_field field = topo_field_find(arguments, name);

    return field.type == 'S' ? field.bytes : SLICE_NONE;
}

struct dead_letter_route {
    struct slice declared, exchange, key;
};

static bool is_declared(void *arg, const char *argument, struct policy_value *ret)
{
    ret->text = text_argument(((struct dead_letter_route *)arg)->declared, argument);
    return ret->text.data != NULL;
}

static void set_from_policy(void *arg, const char *argument, const struct policy_value *value)
{
    struct dead_letter_route *route = arg;

    if (strcmp(argument, "x-dead-letter-exchange") == 0)
        route->exchange = value->text;
    else if (strcmp(argument, "x-dead-letter-routing-key") == 0)
        route->key = value->text;
}

static struct dead_letter_route dead_letter_route_of(const struct topology *v, const struct topo_queue *q)
{
    bool is_quorum = slice_eq(text_argument(q->args, "x-queue-type"), SLICE_LIT("quorum"));
    enum policy_target target = q->stream ? POLICY_STREAM : is_quorum ? POLICY_QUORUM : POLICY_CLASSIC;
    struct policies policies = topo_policies_of(v, target, q->vhost, q->name, q->id);
    struct dead_letter_route route = {q->args, text_argument(q->args, "x-dead-letter-exchange"),
                                      text_argument(q->args, "x-dead-letter-routing-key")};

    policies_merge(&policies, &(struct policy_merger){is_declared, set_from_policy, &route});
    return route;
}

/* ---- a breadth-first search; exchanges and queues take their ids from one sequence ---- */

struct search {
    const struct topology *view;
    struct slice vhost;
    queue_source_test *test; /* selects where the search starts */
    void *arg;
    uint64_t *ids; /* owned; in the order of discovery */
    size_t count, cap;
    struct pmap seen;
    bool keeps_key; /* a path leads to the default exchange with a message's own routing key */
};

static bool has_found(const struct search *s, uint64_t id)
{
    return pmap_get(&s->seen, slice_of(&id, sizeof(id))) != NULL;
}

static void discover(struct search *s, uint64_t id)
{
    struct pmap_retired replaced = {0};

    if (has_found(s, id))
        return;
    (void)pmap_put(&s->seen, slice_of(&id, sizeof(id)), s, &replaced);
    pmap_retired_free(&replaced);
    VEC_RESERVE(s->ids, s->count, s->cap, 16);
    s->ids[s->count++] = id;
}

static bool discover_destination(const struct topo_binding *b, void *search)
{
    discover(search, b->destination_id);
    return true;
}

static void discover_exchange(struct search *s, struct slice name)
{
    const struct topo_exchange *x = name.len == 0 ? NULL : topo_exchange_find(s->view, s->vhost, name);

    if (x != NULL)
        discover(s, x->id);
}

static void discover_queue(struct search *s, struct slice name)
{
    const struct topo_queue *q = name.len == 0 ? NULL : topo_queue_find(s->view, s->vhost, name);

    if (q != NULL)
        discover(s, q->id);
}

static void follow_exchange(struct search *s, const struct topo_exchange *x)
{
    struct slice alternate = text_argument(x->args, "alternate-exchange");

    if (alternate.data == NULL)
        alternate = topo_policy_alternate_uncached(s->view, x);
    topo_match_all(s->view, x->id, discover_destination, s);
    discover_exchange(s, alternate);
    s->keeps_key |= alternate.data != NULL && alternate.len == 0;
}

static void follow_queue(struct search *s, const struct topo_queue *q)
{
    struct dead_letter_route route = dead_letter_route_of(s->view, q);

    discover_exchange(s, route.exchange);
    if (route.exchange.data == NULL || route.exchange.len != 0)
        return;
    discover_queue(s, route.key);
    s->keeps_key |= route.key.data == NULL;
}

static bool discover_if_named_like_key(const struct topo_queue *q, void *search)
{
    static const char *const key_events[] = {CAPTURE_EVENTS};
    static const char *const prefixes[] = {
#define X(NAME, type, name) type,
#include "cluster/topology/events/events.def"
#undef X
    };
    struct slice key = q->name, event = slice_cut(&key, '.');

    for (size_t i = 0; i < ARRAY_LEN(key_events); i++)
        if (key.data != NULL && slice_eq(event, slice_str(key_events[i])))
            discover(search, q->id);
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (slice_begins_with(q->name, slice_str(prefixes[i])))
            discover(search, q->id);
    return true;
}

static bool discover_any(const struct topo_queue *q, void *search)
{
    discover(search, q->id);
    return true;
}

static bool discover_former_key(struct slice name, struct slice value, void *search)
{
    struct search *s = search;

    if (!has_found(s, holder_of(name, value)))
        return true;
    if (slice_eq(text_of(name), ANY_KEY))
        topo_each_queue(s->view, s->vhost, discover_any, s);
    else
        discover_queue(s, text_of(name));
    return true;
}

/* A message has the routing key of its source, or that of an earlier dead-lettering. */
static void follow_kept_keys(struct search *s)
{
    topo_each_queue(s->view, s->vhost, discover_if_named_like_key, s);
    topo_each_config(s->view, SLICE_LIT(FORMER_KEY_SETTING), discover_former_key, s);
    for (size_t i = 0; i < s->count; i++) {
        const struct topo_queue *q = topo_queue_by_id(s->view, s->ids[i]);

        if (q != NULL)
            discover_queue(s, dead_letter_route_of(s->view, q).key);
    }
}

/* ---- sources ---- */

/* Calls `fn` once per capture and per record. `holder` is the id in a record, and otherwise 0. */
struct source_walk {
    const struct topology *view;
    void (*fn)(const struct queue_source *source, uint64_t holder, void *arg);
    void *arg;
};

static void visit_capture(const struct topo_capture *c, void *arg)
{
    const struct source_walk *w = arg;

    if (c->exchange.len != 0)
        w->fn(&(struct queue_source){c->vhost, c->exchange, false}, 0, w->arg);
}

/* Returns SLICE_NONE unless this is a queue, or an exchange that stores messages. */
static struct slice vhost_of_holder(const struct topology *v, uint64_t id)
{
    const struct topo_queue *q = topo_queue_by_id(v, id);
    const struct topo_exchange *x = topo_exchange_by_id(v, id);

    if (q != NULL)
        return q->vhost;
    return x != NULL && (x->type == TOPO_RECENT_HISTORY || x->type == TOPO_DELAYED) ? x->vhost : SLICE_NONE;
}

static bool visit_record(struct slice name, struct slice value, void *arg)
{
    const struct source_walk *w = arg;
    uint64_t holder = holder_of(name, value);
    struct slice vhost = vhost_of_holder(w->view, holder);

    if (vhost.data != NULL)
        w->fn(&(struct queue_source){vhost, text_of(name), true}, holder, w->arg);
    return true;
}

static void each_source(struct source_walk w)
{
    topo_each_capture(w.view, visit_capture, &w);
    w.fn(&(struct queue_source){EVENTS_VHOST, EVENTS_EXCHANGE, false}, 0, w.arg);
    topo_each_config(w.view, SLICE_LIT(FORMER_SETTING), visit_record, &w);
}

static void start_at(const struct queue_source *source, uint64_t holder, void *search)
{
    struct search *s = search;

    if (!slice_eq(source->vhost, s->vhost) ||
        (holder == 0 && topo_exchange_find(s->view, s->vhost, source->exchange) == NULL) ||
        !s->test(source, s->arg))
        return;
    if (holder != 0)
        discover(s, holder);
    else
        discover_exchange(s, source->exchange);
}

static void run_search(struct search *s)
{
    each_source((struct source_walk){s->view, start_at, s});
    for (size_t at = 0; at < s->count; at++) {
        const struct topo_exchange *exchange = topo_exchange_by_id(s->view, s->ids[at]);
        const struct topo_queue *queue = topo_queue_by_id(s->view, s->ids[at]);

        if (exchange != NULL)
            follow_exchange(s, exchange);
        else if (queue != NULL)
            follow_queue(s, queue);
        if (s->keeps_key && at + 1 == s->count)
            follow_kept_keys(s);
    }
}

static void search_fini(struct search *s)
{
    pmap_free(&s->seen);
    mem_free(s->ids);
}

bool topo_queue_has_source(const struct topology *v, const struct topo_queue *q, queue_source_test *test,
                           void *arg)
{
    struct search s = {.view = v, .vhost = q->vhost, .test = test, .arg = arg};
    bool found;

    run_search(&s);
    found = has_found(&s, q->id);
    search_fini(&s);
    return found;
}

/* ---- the state machine ---- */

struct comparison {
    struct topo_state *state;
    const struct topology *before;
    struct queue_source *done; /* owned */
    size_t count, cap;
};

static bool has_same_exchange(const struct queue_source *source, void *arg)
{
    const struct queue_source *other = arg;

    return slice_eq(source->vhost, other->vhost) && slice_eq(source->exchange, other->exchange);
}

static void record(struct topo_state *s, const char *prefix, uint64_t holder, struct slice text)
{
    struct buf name = {0}, value = {0};

    buf_printf(&name, "%s%016" PRIx64 ".", prefix, holder);
    buf_put_slice(&name, text);
    buf_put_be64(&value, holder);
    topo_insert_config(s, &(struct topo_config_item){buf_slice(&name), buf_slice(&value)});
    buf_fini(&name);
    buf_fini(&value);
}

struct capture_search {
    const struct topology *after;
    const struct queue_source *source;
    const struct topo_capture *wanted;
    bool found, any_removed;
};

static void find_capture(const struct topo_capture *c, void *arg)
{
    struct capture_search *s = arg;

    s->found |= topo_captures_equal(c, s->wanted);
}

static void check_if_removed(const struct topo_capture *c, void *arg)
{
    struct capture_search *s = arg;

    if (!slice_eq(c->vhost, s->source->vhost) || !slice_eq(c->exchange, s->source->exchange))
        return;
    s->wanted = c;
    s->found = false;
    topo_each_capture(s->after, find_capture, s);
    s->any_removed |= !s->found;
}

static bool has_lost_capture(const struct comparison *c, const struct queue_source *source)
{
    struct capture_search s = {.after = &c->state->v, .source = source};

    topo_each_capture(c->before, check_if_removed, &s);
    return s.any_removed;
}

/* The routing keys that messages of a source may have. One holder of that source keeps their records. */
struct key_transfer {
    struct topo_state *state;
    const struct search *old;
    uint64_t survivor;
    size_t count; /* of its records */
};

static bool count_key_record(struct slice name, struct slice value, void *arg)
{
    struct key_transfer *t = arg;

    t->count += holder_of(name, value) == t->survivor;
    return true;
}

static void record_key(struct key_transfer *t, struct slice key)
{
    size_t settings = t->state->v.configs.count;

    record(t->state, FORMER_KEY_SETTING, t->survivor, t->count < KEYS_PER_HOLDER_MAX ? key : ANY_KEY);
    t->count += t->state->v.configs.count - settings;
}

static bool move_key_record(struct slice name, struct slice value, void *arg)
{
    struct key_transfer *t = arg;
    uint64_t holder = holder_of(name, value);

    if (has_found(t->old, holder) && vhost_of_holder(&t->state->v, holder).data == NULL)
        record_key(t, text_of(name));
    return true;
}

static void record_lost_keys(struct topo_state *s, const struct search *old)
{
    struct key_transfer t = {.state = s, .old = old};

    for (size_t i = 0; i < old->count && t.survivor == 0; i++)
        if (vhost_of_holder(&s->v, old->ids[i]).data != NULL)
            t.survivor = old->ids[i];
    if (t.survivor == 0)
        return;
    topo_each_config(&s->v, SLICE_LIT(FORMER_KEY_SETTING), count_key_record, &t);
    topo_each_config(old->view, SLICE_LIT(FORMER_KEY_SETTING), move_key_record, &t);
    for (size_t i = 0; i < old->count; i++) {
        const struct topo_queue *was = topo_queue_by_id(old->view, old->ids[i]);
        const struct topo_queue *is = topo_queue_by_id(&s->v, old->ids[i]);
        struct slice key = was != NULL ? dead_letter_route_of(old->view, was).key : SLICE_NONE;

        if (key.len != 0 && !slice_eq(key, ANY_KEY) &&
            (is == NULL || !slice_eq(key, dead_letter_route_of(&s->v, is).key)))
            record_key(&t, key);
    }
}

static void compare_paths(const struct queue_source *from, uint64_t holder, void *arg)
{
    struct comparison *c = arg;
    struct queue_source source = *from;
    struct search old = {.view = c->before, .vhost = source.vhost, .test = has_same_exchange, .arg = &source};
    struct search now = old;

    (void)holder;
    for (size_t i = 0; i < c->count; i++)
        if (has_same_exchange(&source, &c->done[i]))
            return;
    VEC_RESERVE(c->done, c->count, c->cap, 4);
    c->done[c->count++] = source;
    now.view = &c->state->v;
    run_search(&old);
    if (!has_lost_capture(c, &source)) /* the remaining captures do not tell which keys a backlog has */
        run_search(&now);
    for (size_t i = 0; i < old.count; i++)
        if (!has_found(&now, old.ids[i]) && vhost_of_holder(now.view, old.ids[i]).data != NULL)
            record(c->state, FORMER_SETTING, old.ids[i], source.exchange);
    record_lost_keys(c->state, &old);
    search_fini(&old);
    search_fini(&now);
}

struct cleanup {
    struct topo_state *state;
    const char *prefix;
};

static bool remove_if_deleted(struct slice name, struct slice value, void *arg)
{
    const struct cleanup *c = arg;
    struct topo_state *s = c->state;
    struct buf key = {0};

    if (vhost_of_holder(&s->v, holder_of(name, value)).data != NULL)
        return true;
    buf_put_str(&key, c->prefix);
    buf_put_slice(&key, name);
    topo_retire_object(s, pmap_remove(&s->v.configs, buf_slice(&key), &s->retired.nodes));
    buf_fini(&key);
    return true;
}

void topo_note_former_sources(struct topo_state *s, const struct topology *before)
{
    struct comparison c = {.state = s, .before = before};

    if (s->v.level < REVOCATION_LEVEL || topo_is_standby(&s->v)) /* a standby gets its source's records */
        return;
    each_source((struct source_walk){before, compare_paths, &c});
    mem_free(c.done);
    topo_each_config(before, SLICE_LIT(FORMER_SETTING), remove_if_deleted,
                     &(struct cleanup){s, FORMER_SETTING});
    topo_each_config(before, SLICE_LIT(FORMER_KEY_SETTING), remove_if_deleted,
                     &(struct cleanup){s, FORMER_KEY_SETTING});
}
