/* Handlers for /api/queues. */
#include "base/clock.h"
#include "cluster/topology/topic_move.h"
#include "protocols/amqp/policy.h"
#include "queue/queue.h"
#include "server/api/pagination.h"
#include "server/api/policy_cache.h"
#include "server/api/samples.h"

enum {
    PREFETCH = PMAP_AT_ONCE,
    ROWS_PER_PIN = 32 * PREFETCH,
    NAME_PREFETCH = 64,
    NODES_KEPT = 16,
    PLACES_KEPT = 256
};

/* Cached text of some row members, keyed by all their inputs. */
struct memo {
    struct buf key, text;
};

struct queues {
    struct listing listing;
    const struct topology *view;
    uint64_t total;        /* of all vhosts */
    uint64_t listed_index; /* of the view that the items of the listing belong to */
    struct api_counts counts;
    struct samples samples;
    const struct api_count *count; /* borrowed; of the queue whose row is filled next */
    struct policy_cache *matches;  /* owned; NULL for a single-queue request */
    /* Caches for text that many rows share. */
    struct memo declaration, numbers, places[PLACES_KEPT]; /* places: by the partition's low bits */
    struct buf key;                                        /* of a declaration */
    struct buf node_names[NODES_KEPT];                     /* as JSON, by the low bits of ids */
    uint32_t nodes[NODES_KEPT];
    struct policies defined; /* the source of `definition` */
    struct buf definition;
    uint64_t idle_since_ms;
    char idle_since[CLOCK_TEXT + sizeof("+00:00")];
};

static void pin(struct queues *qs)
{
    qs->view = api_pin(qs->listing.request);
    if (qs->matches != NULL)
        policy_cache_use(qs->matches, qs->view);
    buf_clear(&qs->definition);
}

static void memo_fini(struct memo *memo)
{
    buf_fini(&memo->key);
    buf_fini(&memo->text);
}

static void queues_fini(struct queues *qs)
{
    memo_fini(&qs->declaration);
    memo_fini(&qs->numbers);
    for (size_t i = 0; i < PLACES_KEPT; i++)
        memo_fini(&qs->places[i]);
    buf_fini(&qs->key);
    api_counts_fini(&qs->counts);
    samples_fini(&qs->samples);
    for (size_t i = 0; i < NODES_KEPT; i++)
        buf_fini(&qs->node_names[i]);
    buf_fini(&qs->definition);
}

static struct slice node_name(struct queues *qs, uint32_t node)
{
    struct buf *name = &qs->node_names[node % NODES_KEPT];

    if (name->len == 0 || qs->nodes[node % NODES_KEPT] != node) {
        buf_clear(name);
        api_json_append(name, api_node_name(qs->view, node));
        qs->nodes[node % NODES_KEPT] = node;
    }
    return buf_slice(name);
}

static void put_nodes(struct row *row, const char *name, struct queues *qs, struct topo_replica_set set)
{
    struct row names;

    if (!row_wants(row, name))
        return;
    names = row_open(row, name, '[');
    for (unsigned i = 0; i < set.count; i++)
        row_put_json(&names, NULL, node_name(qs, set.nodes[i]));
    row_close(&names, ']');
}

/* Every durable queue has the replicas of its partition. */
static void fill_placement(struct row *row, struct queues *qs, const struct topo_queue *q)
{
    const struct server *s = qs->listing.request->server;
    const struct topo_partition *p =
        server_is_clustered(s) ? topo_partition_at(qs->view, topo_queue_home(qs->view, q)) : NULL;
    struct topo_replica_set single = {1, {api_node_of_queue(s, qs->view, q)}};

    ROW_AS(row_put_json, row, "node", node_name(qs, single.nodes[0]));
    ROW_TEXT(row, "state",
             slice_str(single.nodes[0] == 0     ? "down"
                       : qs->count->failed      ? "crashed"
                       : server_has_majority(s) ? "running"
                                                : "minority"));
    if (!topo_queue_is_on_disk(q))
        return;
    ROW_AS(row_put_json, row, "leader", node_name(qs, single.nodes[0]));
    put_nodes(row, "members", qs, p == NULL ? single : topo_replicas(p));
    put_nodes(row, "online", qs, p == NULL ? single : topo_insync(p));
}

static struct slice definition_of(struct queues *qs, struct policies p)
{
    if (qs->definition.len == 0 || p.policy != qs->defined.policy ||
        p.operator_policy != qs->defined.operator_policy || p.target != qs->defined.target) {
        buf_clear(&qs->definition);
        api_json_append(&qs->definition, policies_definition(&p));
        qs->defined = p;
    }
    return buf_slice(&qs->definition);
}

static void fill_policies(struct row *row, struct queues *qs, const struct topo_queue *q)
{
    struct policies p;

    if (!row_wants(row, "policy") && !row_wants(row, "operator_policy") &&
        !row_wants(row, "effective_policy_definition"))
        return;
    p = qs->matches != NULL ? policy_cache_get(qs->matches, q) : amqp_queue_policies(qs->view, q);
    if (p.policy != NULL)
        ROW_TEXT(row, "policy", p.policy->name);
    if (p.operator_policy != NULL)
        ROW_TEXT(row, "operator_policy", p.operator_policy->name);
    ROW_AS(row_put_json, row, "effective_policy_definition", definition_of(qs, p));
}

/* If this member is missing, NServiceBus assumes there is no limit and does not raise it. */
static void fill_delivery_limit(struct row *row, const struct topology *v, const struct topo_queue *q)
{
    struct buf space = {0};
    struct topo_queue effective = amqp_queue_effective(v, q, &space);
    struct queue_spec spec;

    amqp_queue_spec(&effective, &spec);
    buf_fini(&space);
    if (spec.delivery_limit >= 0)
        ROW_NUMBER(row, "delivery_limit", spec.delivery_limit);
    else if (slice_eq(api_queue_type(q), SLICE_LIT("quorum")))
        ROW_TEXT(row, "delivery_limit", SLICE_LIT("unlimited"));
}

/* Only the channels know the sizes of unacknowledged messages. */
static void fill_bytes(struct row *row, const struct api_count *c)
{
    uint64_t ready = c->now.ready == 0 ? 0 : c->ready_bytes - 1;
    bool known = c->now.ready == 0 || c->ready_bytes != 0;

    if (known)
        ROW_NUMBER(row, "message_bytes_ready", ready);
    if (c->now.unacked == 0)
        ROW_NUMBER(row, "message_bytes_unacknowledged", 0);
    if (known && c->now.unacked == 0)
        ROW_NUMBER(row, "message_bytes", ready);
}

static struct slice idle_since(struct queues *qs, uint64_t ms)
{
    if (ms != qs->idle_since_ms) {
        clock_text((int64_t)ms, qs->idle_since);
        strcpy(qs->idle_since + strcspn(qs->idle_since, "Z"), "+00:00"); /* as RabbitMQ writes it */
        qs->idle_since_ms = ms;
    }
    return slice_str(qs->idle_since);
}

static void fill_counts(struct row *row, struct queues *qs, const struct topo_queue *q)
{
    const struct api_count *c = qs->count;
    struct api_totals own = {.events.unrated = c->stream};

    if (c->id != q->id || c->failed)
        return;
    api_totals_add(&own, c);
    api_totals_put(&own, row);
    if (c->stream)
        return;
    ROW_NUMBER(row, "consumers", c->consumers);
    ROW_NUMBER(row, "memory", c->memory);
    ROW_NUMBER(row, "messages_dlx", c->letters);
    fill_bytes(row, c);
    if (c->consumers == 0) {
        ROW_NUMBER(row, "consumer_capacity", 0);
        ROW_NUMBER(row, "consumer_utilisation", 0);
    }
    if (c->idle_since_ms != 0)
        ROW_TEXT(row, "idle_since", idle_since(qs, c->idle_since_ms));
    api_totals_put_events(&own, row);
}

static void fill_declaration(struct row *row, struct queues *qs, const struct topo_queue *q)
{
    (void)qs;
    ROW_TEXT(row, "vhost", q->vhost);
    ROW_TEXT(row, "type", api_queue_type(q));
    ROW_FLAG(row, "durable", q->durable);
    ROW_FLAG(row, "auto_delete", q->auto_delete);
    ROW_FLAG(row, "exclusive", q->exclusive);
    ROW_TABLE(row, "arguments", q->args);
}

typedef void fill_fn(struct row *row, struct queues *qs, const struct topo_queue *q);

static void fill_or_copy(struct row *row, struct queues *qs, const struct topo_queue *q, fill_fn *fill,
                         struct memo *memo, struct slice key)
{
    size_t from = row->text->len;

    if (slice_eq(key, buf_slice(&memo->key))) {
        buf_put_slice(row->text, buf_slice(&memo->text));
        return;
    }
    fill(row, qs, q);
    buf_clear(&memo->key);
    buf_put_slice(&memo->key, key);
    buf_clear(&memo->text);
    buf_put(&memo->text, row->text->data + from, row->text->len - from);
}

/* With very many queues, most have identical declarations and are idle, so cached text usually matches. */
static void fill_by_memos(struct row *row, struct queues *qs, const struct topo_queue *q)
{
    const uint64_t declaration[] = {q->vhost_id, q->stream, q->durable, q->auto_delete, q->exclusive};
    const uint64_t place[] = {
        qs->view->index,  topo_queue_home(qs->view, q), topo_queue_is_on_disk(q), q->exclusive, q->owner_node,
        qs->count->failed};
    struct api_count numbers = *qs->count;

    numbers.id = numbers.id != 0;
    if (memcmp(&numbers.now, &numbers.before, sizeof(numbers.now)) == 0) /* its rates are 0 over any span */
        numbers.span_ms = numbers.span_ms != 0;
    buf_clear(&qs->key);
    buf_put(&qs->key, declaration, sizeof(declaration));
    buf_put_slice(&qs->key, q->args);
    fill_or_copy(row, qs, q, fill_declaration, &qs->declaration, buf_slice(&qs->key));
    fill_or_copy(row, qs, q, fill_counts, &qs->numbers, slice_of(&numbers, sizeof(numbers)));
    fill_or_copy(row, qs, q, fill_placement, &qs->places[q->partition % PLACES_KEPT],
                 slice_of(place, sizeof(place)));
}

static void fill_queue(struct row *row, const void *item, void *arg)
{
    const struct topo_queue *q = item;
    struct queues *qs = arg;

    ROW_TEXT(row, "name", q->name);
    if (row->text != NULL && row->columns.len == 0) {
        fill_by_memos(row, qs, q);
    } else {
        fill_declaration(row, qs, q);
        fill_counts(row, qs, q);
        fill_placement(row, qs, q);
    }
    fill_policies(row, qs, q);
    if (row->text == NULL && !q->stream)
        samples_put(&qs->samples, q->id, row->object);
}

static bool add_queue(const struct topo_queue *q, void *arg)
{
    listing_add(arg, q->name, q);
    return true;
}

static void add_counted_queue(const struct topo_queue *q, const struct api_count *count, void *arg)
{
    struct queues *qs = arg;

    qs->count = count;
    listing_add(&qs->listing, q->name, q);
}

static void add_vhost(struct slice vhost, void *arg)
{
    struct queues *qs = arg;

    if (qs->listing.sort.len == 0)
        topo_each_queue(qs->view, vhost, add_queue, &qs->listing);
    else
        api_counts_each(&qs->counts, qs->view, vhost, add_counted_queue, qs);
}

/* Returns the page's queue ids, which outlive the view, or NULL after an error response. */
static uint64_t *choose_ids(struct queues *qs, size_t *ret_count)
{
    struct listing *l = &qs->listing;
    uint64_t *ids = NULL;

    pin(qs);
    qs->total = qs->view->queues.count;
    qs->listed_index = qs->view->index;
    api_each_vhost(l->request, qs->view, add_vhost, qs);
    if (listing_open(l)) {
        *ret_count = l->end - l->first;
        ids = mem_calloc(*ret_count + 1, sizeof(*ids));
        for (size_t i = 0; i < *ret_count; i++)
            ids[i] = ((const struct topo_queue *)l->entries[l->first + i].item)->id;
    }
    api_unpin(l->request);
    return ids;
}

/* Prefetches, because cache misses dominate with very many queues. */
static void write_batch(struct queues *qs, const struct listing_entry *entries, const uint64_t *ids,
                        size_t count)
{
    const void *some[PREFETCH];
    struct api_count found;

    for (size_t i = 0; i < count; i++)
        some[i] = entries[i].item;
    if (qs->view->index != qs->listed_index) /* the items may have been freed */
        topo_queues_by_ids(qs->view, ids, count, some);
    for (size_t i = 0; i < count; i++)
        mem_foresee(some[i], sizeof(struct topo_queue) + NAME_PREFETCH);
    api_counts_foresee(&qs->counts, ids, count);
    qs->count = &found;
    for (size_t i = 0; i < count; i++) {
        (void)api_counts_find(&qs->counts, ids[i], &found);
        if (some[i] != NULL)
            listing_put(&qs->listing, some[i]);
    }
    qs->count = NULL;
}

static void write_rows(struct queues *qs, const uint64_t *ids, size_t count)
{
    for (size_t i = 0; i < count;) {
        pin(qs);
        for (size_t end = MIN_OF(count, i + ROWS_PER_PIN); i < end; i += PREFETCH)
            write_batch(qs, qs->listing.entries + qs->listing.first + i, ids + i,
                        MIN_OF(end - i, (size_t)PREFETCH));
        api_unpin(qs->listing.request);
    }
    listing_close(&qs->listing);
}

/* These members come from the queue's counters, as does the "crashed" value of `state`. */
static bool needs_counts(struct slice sort)
{
    static const char *const members[] = {"message*", "memory", "consumer*", "idle_since", "state"};

    for (size_t i = 0; i < ARRAY_LEN(members); i++)
        if (slice_glob(slice_str(members[i]), sort, false))
            return true;
    return false;
}

/* The counts of all queues are fetched only when the order depends on them, or most are listed. */
void api_queues(struct api_request *r)
{
    bool counted = !api_flag(r, "disable_stats") || api_flag(r, "enable_queue_totals"), by_counts;
    struct queues qs = {.matches = __atomic_exchange_n(&r->server->policy_cache, NULL, __ATOMIC_ACQ_REL)};
    uint64_t *ids = NULL;
    size_t count = 0;

    if (qs.matches == NULL)
        qs.matches = policy_cache_new();
    if (samples_begin(&qs.samples, r) && listing_begin(&qs.listing, r, fill_queue, &qs)) {
        qs.listing.as_text = true;
        by_counts = needs_counts(qs.listing.sort);
        if (counted && by_counts)
            api_counts_ask(r->server, NULL, 0, &qs.counts);
        ids = choose_ids(&qs, &count);
        if (ids != NULL && counted && !by_counts)
            api_counts_ask(r->server, count > ROWS_PER_PIN && count > qs.total / 2 ? NULL : ids, count,
                           &qs.counts);
        if (ids != NULL && counted && samples_fetch(&qs.samples, HISTORY_QUEUE, ids, count))
            qs.listing.as_text = false;
        if (ids != NULL)
            write_rows(&qs, ids, count);
    }
    mem_free(ids);
    listing_fini(&qs.listing);
    policy_cache_free(__atomic_exchange_n(&r->server->policy_cache, qs.matches, __ATOMIC_ACQ_REL));
    queues_fini(&qs);
}

uint64_t api_queue_id(struct api_request *r)
{
    const struct topo_queue *q = topo_queue_find(api_pin(r), r->path.vhost, r->path.queue);
    uint64_t id = q == NULL ? 0 : q->id;

    api_unpin(r);
    return id;
}

void api_queue_get(struct api_request *r)
{
    struct api_count count;
    struct queues qs = {.listing.request = r, .count = &count};
    struct row row = {.columns = http_call_parameter(r->call, "columns")};
    uint64_t id = api_queue_id(r);
    const struct topo_queue *q;
    bool known;

    if (!samples_begin(&qs.samples, r))
        return;
    (void)samples_fetch(&qs.samples, HISTORY_QUEUE, &id, id != 0);
    api_counts_ask(r->server, &id, id != 0, &qs.counts);
    known = api_counts_find(&qs.counts, id, &count);
    pin(&qs);
    q = topo_queue_by_id(qs.view, id);
    if (q != NULL) {
        row.object = json_pack("{s:n, s:n}", "policy", "operator_policy"); /* RabbitMQ's lists have neither */
        fill_delivery_limit(&row, qs.view, q);
        fill_queue(&row, q, &qs);
    }
    api_unpin(r);
    if (row.object != NULL)
        ROW(&row, "consumer_details",
            known && !count.stream && count.consumers == 0 ? json_array() : api_consumers_of(r, id));
    api_reply_row(r, row.object);
    queues_fini(&qs);
}

bool api_queue_method(struct api_request *r, struct slice name, const json_t *definition, struct buf *out)
{
    struct amqp_queue_declare m = {.queue = name};
    struct slice type = SLICE_NONE;
    struct amqp_value given;
    struct buf arguments = {0};
    bool good = api_check_name(r, name) && (name.len != 0 || api_bad(r, "a queue needs a name")) &&
                api_member_flag(r, definition, "durable", &m.durable) &&
                api_member_flag(r, definition, "auto_delete", &m.auto_delete) &&
                api_member_name(r, definition, "type", &type) &&
                api_table_of(r, json_object_get(definition, "arguments"), &arguments);

    /* Some releases export the type outside the arguments. */
    if (good && type.len != 0 && !amqp_table_find(buf_slice(&arguments), "x-queue-type", &given))
        amqp_table_put_str(&arguments, "x-queue-type", type);
    m.arguments = buf_slice(&arguments);
    if (good)
        amqp_put_queue_declare(out, AMQP_INTERNAL_SESSION_CHANNEL, &m);
    buf_fini(&arguments);
    return good;
}

void api_queue_put(struct api_request *r)
{
    bool existed = api_queue_id(r) != 0;
    struct buf method = {0};

    if (api_queue_method(r, r->path.queue, r->body, &method) && api_amqp(r, &method))
        api_reply_put(r, existed);
}

void api_queue_delete(struct api_request *r)
{
    struct buf method = {0};

    if (api_queue_id(r) == 0) {
        api_not_found(r);
        return;
    }
    amqp_put_queue_delete(&method, AMQP_INTERNAL_SESSION_CHANNEL,
                          &(struct amqp_queue_delete){.queue = r->path.queue,
                                                      .if_unused = api_flag(r, "if-unused"),
                                                      .if_empty = api_flag(r, "if-empty")});
    if (api_amqp(r, &method))
        api_reply(r, 204, NULL);
}

void api_queue_purge(struct api_request *r)
{
    struct buf method = {0};

    if (api_queue_id(r) == 0) {
        api_not_found(r);
        return;
    }
    amqp_put_queue_purge(&method, AMQP_INTERNAL_SESSION_CHANNEL,
                         &(struct amqp_queue_purge){.queue = r->path.queue});
    if (api_amqp(r, &method))
        api_reply(r, 204, NULL);
}

void api_fini(struct server *s)
{
    policy_cache_free(s->policy_cache);
}
