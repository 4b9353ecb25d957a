/* Logs of random commands over few names. A node that begins from a snapshot at any entry goes on as one
 * that read the whole log, and a log means to every build what it meant to the one that wrote it.
 *
 * The sums at the end stand for released behaviour, so the commands of a level are never made otherwise. */
#include <criterion/criterion.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "cluster/topology/policy/parameter.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/libraries.h"
#include "cluster/topology/state.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "log/effect.h"

enum { PARTITIONS = 3, LOGS = 8, ENTRIES = 300 };

/* ---- commands ---- */

static uint64_t seed;
/* Thrown before each command: compilers differ in the order in which they evaluate arguments. */
static uint32_t dice[8];

static void throw_dice(void)
{
    for (size_t i = 0; i < ARRAY_LEN(dice); i++) {
        seed = seed * 6364136223846793005u + 1442695040888963407u;
        dice[i] = (uint32_t)(seed >> 33);
    }
}

#define PICK(die, ...)                                                                                       \
    slice_str((const char *[]){__VA_ARGS__}[dice[die] % ARRAY_LEN(((const char *[]){__VA_ARGS__}))])
#define NAME(die) PICK(die, "a", "b", "c") /* of anything, so that kinds meet */
#define VHOST(die) PICK(die, "/", "/", "a")

static bool bit(unsigned n)
{
    return dice[7] >> n & 1;
}

static void unique(uint8_t ret[16], uint64_t number)
{
    be64_put(ret, number);
    be64_put(ret + 8, number);
}

static bool put_of_nodes(const struct topology *v, enum topo_command kind, struct buf *b)
{
    const struct topo_node *known = topo_node_find(v, 1 + dice[1] % v->next_node_id);
    struct topo_node n = {.level = v->level, .name = NAME(2), .rack = NAME(3), .unclean = dice[4] % 4 == 0};
    uint32_t id = known == NULL ? 99 : known->id;
    uint64_t epoch = known == NULL ? 1 : known->epoch - (dice[4] % 8 == 0);

    unique(n.uuid, 1 + dice[1] % 4);
    for (unsigned i = 0; i < TOPO_LISTENERS; i++)
        n.endpoints[i] = (struct topo_endpoint){NAME(5), (uint16_t)(dice[6] + i)};
    if (kind == TOPO_CMD_NODE_ENTER)
        topo_cmd_node_enter(b, &n, false);
    else if (kind == TOPO_CMD_NODE_STATE)
        topo_cmd_node_state(b, id, epoch, dice[2] % 4 == 0 ? TOPO_NODE_FENCED : TOPO_NODE_ACTIVE,
                            dice[3] & dice[5] & 31);
    else if (kind == TOPO_CMD_NODE_REMOVE)
        topo_cmd_node_remove(b, id);
    else if (kind == TOPO_CMD_NODE_DRAIN)
        topo_cmd_node_drain(b, id, (enum topo_drain)(dice[2] % 3));
    else if (kind == TOPO_CMD_NODE_ENDPOINTS)
        topo_cmd_node_endpoints(b, id, epoch, n.endpoints);
    else if (kind == TOPO_CMD_NODE_TLS_ENDPOINTS)
        topo_cmd_node_tls_endpoints(b, id, epoch, n.endpoints);
    else if (kind == TOPO_CMD_CLUSTER_SETTINGS)
        topo_cmd_cluster_settings(b, dice[1] % 4, dice[2] % 4);
    else if (kind == TOPO_CMD_PARTITION_DAMAGED)
        topo_cmd_partition_damaged(b, id, epoch, dice[2] % PARTITIONS);
    return b->len != 0;
}

static void put_insync(const struct topology *v, const struct topo_partition *p, struct buf *b)
{
    struct topo_insync_request q = {
        .node = p->leader, .partition = p->index, .leader_epoch = p->epoch, .version = p->version};

    for (unsigned i = 0; i < (unsigned)p->replica_count + p->adding_count; i++) {
        const struct topo_node *n = topo_node_find(v, p->members[i]);

        if (n->id == p->leader)
            q.node_epoch = n->epoch;
        else if (!topo_node_alive(n) || (bit(i) && bit(i + 8)))
            continue;
        q.epochs[q.insync.count] = n->epoch;
        (void)topo_set_add(&q.insync, n->id);
    }
    topo_cmd_partition_insync(b, &q);
}

static void put_change(const struct topology *v, const struct topo_partition *p, struct buf *b)
{
    uint32_t node = 1 + dice[2] % v->next_node_id;
    struct topo_partition_change c;

    topo_change_of(&c, p);
    if (!topo_is_replica(p, node)) {
        (void)topo_set_add(&c.adding, node);
    } else if (p->leader != 0) {
        c.leader = node;
    } else {
        c.unclean = true;
        c.leader = node;
        c.eligible.count = 0;
        (void)topo_set_add(&c.insync, node);
    }
    c.chosen = bit(0) ? c.replicas.nodes[0] : 0;
    topo_cmd_partition_change(b, bit(1) && bit(2) ? node : p->leader, &c, 1);
}

static bool put_of_users(const struct topology *v, enum topo_command kind, struct buf *b)
{
    static const uint8_t md5[TOPO_MD5_BYTES] = {1};
    struct topo_user u = {.name = NAME(1), .hash = {1 + bit(0)}, .salt = {bit(1)}, .tags = NAME(2)};
    const struct topo_user *old = topo_user_find(v, u.name);
    struct buf verifier = {0};

    u.confined = kind == TOPO_CMD_USER_PUT_CONFINED;
    u.foreign_hash = kind == TOPO_CMD_USER_PUT_FOREIGN ? slice_of(md5, sizeof(md5)) : SLICE_NONE;
    topo_verifier_put(&verifier, &(struct topo_verifier){1 + bit(2), slice_of(u.hash, 32), NAME(3)});
    if (kind == TOPO_CMD_USER_PUT || u.confined || u.foreign_hash.len != 0)
        topo_cmd_user_put(b, &u);
    else if (kind == TOPO_CMD_USER_DELETE)
        topo_cmd_user_delete(b, u.name);
    else if (kind == TOPO_CMD_USER_RULES)
        topo_cmd_user_rules(b, u.name, old == NULL || (bit(3) && bit(4)) ? SLICE_NONE : old->rules,
                            PICK(3, "on nopass +get", "off #12 ~* (+set)", "on"), bit(5));
    else if (kind == TOPO_CMD_USER_VERIFIERS)
        topo_cmd_user_verifiers(b, u.name, buf_slice(&verifier));
    else if (kind == TOPO_CMD_USER_CREDENTIAL)
        topo_cmd_user_credential(b, u.name, 1 + bit(2), PICK(3, "", "keys"));
    else if (kind == TOPO_CMD_PERMISSION_PUT)
        topo_cmd_permission_put(b, &(struct topo_permission){u.name, VHOST(2), NAME(3), NAME(4), NAME(5)});
    else if (kind == TOPO_CMD_PERMISSION_DELETE)
        topo_cmd_permission_delete(b, u.name, VHOST(2));
    buf_fini(&verifier);
    return b->len != 0;
}

static void put_rule(struct buf *b)
{
    static const enum rule_kind kinds[] = {RULE_TOPIC, RULE_QUEUE, RULE_VHOST, RULE_KEY};
    struct topo_rule r = {.user = PICK(1, "a", "b", "*"),
                          .name = PICK(2, "a", "b"),
                          .host = RULE_ANY,
                          .kind = kinds[dice[3] % ARRAY_LEN(kinds)],
                          .operations = MAY_READ,
                          .deny = bit(0)};

    r.form = r.kind == RULE_KEY ? RULE_GLOB : bit(1) ? RULE_LITERAL : RULE_PREFIX;
    r.vhost = r.kind == RULE_QUEUE ? VHOST(4) : SLICE_NONE;
    topo_cmd_rules_change(b, true, &r);
    r.deny = bit(2);
    topo_cmd_rules_change(b, bit(3), &r);
}

static void put_parameter(enum topo_command kind, struct buf *b)
{
    struct topo_parameter p = {.component = PICK(1, "vhost-limits", "user-limits", "policy"),
                               .scope = PICK(2, "/", "a", "a"),
                               .name = PARAMETER_NAME_OF_LIMITS,
                               .value = PICK(3, "{\"max-queues\":1}", "{\"max-queues\":2}", "no JSON")};

    if (kind == TOPO_CMD_PARAMETER_PUT)
        topo_cmd_parameter_put(b, &p);
    else
        topo_cmd_parameter_delete(b, p.component, p.scope, p.name);
}

static uint64_t exchange_id(const struct topology *v, struct slice vhost, struct slice name)
{
    const struct topo_exchange *x = topo_exchange_find(v, vhost, name);

    return x == NULL ? 0 : x->id;
}

static void put_queues_delete(struct buf *b, uint64_t first)
{
    uint8_t ids[16];

    be64_put(ids, first);
    be64_put(ids + 8, first + 1);
    topo_cmd_queues_delete(b, slice_of(ids, sizeof(ids)));
}

static bool put_of_vhosts(const struct topology *v, enum topo_command kind, struct buf *b)
{
    static const enum topo_exchange_type types[] = {TOPO_TOPIC, TOPO_HEADERS, TOPO_RECENT_HISTORY,
                                                    TOPO_DELAYED};
    struct topo_exchange x = {.vhost = VHOST(1), .name = NAME(2), .durable = bit(0), .auto_delete = bit(1)};
    struct topo_queue q = {.vhost = x.vhost, .name = x.name, .durable = bit(0), .auto_delete = bit(1)};
    const struct topo_queue *there = topo_queue_find(v, q.vhost, q.name);
    struct topo_binding link = {.source_id = exchange_id(v, x.vhost, NAME(3)), .args = PICK(4, "", "\1aV")};
    struct topo_topic t = {0};

    x.type = types[dice[3] % (v->level < 3 ? 2 : 4)];
    x.internal = bit(2);
    x.args = q.args = link.args;
    q.exclusive = q.owns_topic = bit(2);
    q.owner_node = 1 + dice[3] % 3;
    q.owner_node_epoch = 1 + bit(3);
    link.kind = there != NULL && bit(0) ? TOPO_TO_QUEUE : TOPO_TO_EXCHANGE;
    link.destination_id = link.kind == TOPO_TO_QUEUE ? there->id : exchange_id(v, x.vhost, x.name);
    unique(t.uuid, v->index);
    if (kind == TOPO_CMD_VHOST_ADD)
        topo_cmd_vhost_add(b, PICK(1, "/", "a", "a"));
    else if (kind == TOPO_CMD_VHOST_DELETE)
        topo_cmd_vhost_delete(b, PICK(1, "a", "b"));
    else if (kind == TOPO_CMD_VHOST_TRACE)
        topo_cmd_vhost_trace(b, x.vhost, bit(0));
    else if (kind == TOPO_CMD_EXCHANGE_DECLARE)
        topo_cmd_exchange_declare(b, &x);
    else if (kind == TOPO_CMD_EXCHANGE_DELETE)
        topo_cmd_exchange_delete(b, x.vhost, x.name, bit(0));
    else if (kind == TOPO_CMD_QUEUE_DECLARE)
        topo_cmd_queue_declare(b, &q);
    else if (kind == TOPO_CMD_STREAM_DECLARE)
        topo_cmd_stream_declare(b, &q, &t);
    else if (kind == TOPO_CMD_QUEUE_DELETE)
        topo_cmd_queue_delete(b, there == NULL ? 0 : there->id);
    else if (kind == TOPO_CMD_QUEUES_DELETE)
        put_queues_delete(b, there == NULL ? 0 : there->id);
    else if (kind == TOPO_CMD_BIND)
        topo_cmd_bind(b, &link);
    else if (kind == TOPO_CMD_UNBIND)
        topo_cmd_unbind(b, &link);
    return b->len != 0;
}

static bool put_of_topics(const struct topology *v, enum topo_command kind, struct buf *b)
{
    struct topo_topic t = {.name = NAME(1), .partitions = 1 + dice[2] % 3, .replication_factor = bit(0)};
    struct buf configs = {0};

    buf_put_lslice(&configs, v->level < 3 ? NAME(3) : PICK(3, "a", TOPO_REDIS_STREAM));
    buf_put_lslice(&configs, SLICE_LIT("true"));
    t.configs = buf_slice(&configs);
    unique(t.uuid, v->index);
    if (kind == TOPO_CMD_TOPIC_CREATE)
        topo_cmd_topic_create(b, &t);
    else if (kind == TOPO_CMD_TOPIC_DELETE)
        topo_cmd_topic_delete(b, t.name);
    else if (kind == TOPO_CMD_TOPIC_PARTITIONS)
        topo_cmd_topic_partitions(b, t.name, t.partitions);
    else if (kind == TOPO_CMD_TOPIC_CONFIGS)
        topo_cmd_topic_configs(b, t.name, t.configs);
    else if (kind == TOPO_CMD_ALLOCATE_PRODUCER_IDS)
        topo_cmd_allocate_producer_ids(b, t.partitions);
    else if (kind == TOPO_CMD_CONFIG_PUT)
        topo_cmd_config_put(b, t.name, PICK(2, "", "a"));
    else if (kind == TOPO_CMD_CONFIG_DELETE)
        topo_cmd_config_delete(b, t.name);
    buf_fini(&configs);
    return b->len != 0;
}

static void put_library(const struct topology *v, struct buf *b)
{
    struct topo_library l = {.name = PICK(1, "a", "b"), .source = NAME(2)};
    struct buf functions = {0}, edits = {0};

    if (bit(0))
        topo_function_put(&functions, &(struct topo_function){.name = l.source});
    l.functions = buf_slice(&functions);
    topo_library_edit_put(&edits, LIBRARY_ADD + dice[3] % 3, &l);
    topo_cmd_libraries_change(b, v, buf_slice(&edits));
    buf_fini(&functions);
    buf_fini(&edits);
}

static void put_any(const struct topology *v, struct buf *b)
{
    /* These come more often, or little would be left standing. */
    static const enum topo_command builders[] = {
        TOPO_CMD_NODE_STATE, TOPO_CMD_PARTITION_INSYNC, TOPO_CMD_EXCHANGE_DECLARE, TOPO_CMD_BIND,
        TOPO_CMD_BIND,       TOPO_CMD_PARAMETER_PUT,    TOPO_CMD_RULES_CHANGE,     TOPO_CMD_QUEUE_DECLARE};

    while (b->len == 0) {
        const struct topo_partition *p;
        enum topo_command kind;

        throw_dice();
        kind = dice[0] % 12 == 0 ? builders[dice[0] / 12 % ARRAY_LEN(builders)]
                                 : (enum topo_command)(dice[0] / 12 % 256);
        p = topo_partition_at(v, dice[1] % PARTITIONS);
        if (topo_command_since(kind) == 0 || topo_command_since(kind) > v->level)
            continue;
        if (kind == TOPO_CMD_PARTITION_INSYNC)
            put_insync(v, p, b);
        else if (kind == TOPO_CMD_PARTITION_CHANGE)
            put_change(v, p, b);
        else if (kind == TOPO_CMD_RULES_CHANGE)
            put_rule(b);
        else if (kind == TOPO_CMD_LIBRARIES_CHANGE)
            put_library(v, b);
        else if (kind == TOPO_CMD_PARAMETER_PUT || kind == TOPO_CMD_PARAMETER_DELETE)
            put_parameter(kind, b);
        else if (!put_of_nodes(v, kind, b) && !put_of_users(v, kind, b) && !put_of_vhosts(v, kind, b))
            (void)put_of_topics(v, kind, b);
    }
}

/* Three nodes and their partitions, then anything. */
static void put_next(const struct topology *v, uint32_t level, struct buf *b)
{
    static const struct topo_replica_set sets[PARTITIONS] = {{3, {1, 2, 3}}, {3, {2, 3, 1}}, {2, {3, 1}}};
    struct topo_node n = {.level = level};

    unique(n.uuid, v->index);
    if (v->index == 0)
        topo_cmd_form(b, n.uuid, PARTITIONS, level, n.uuid);
    else if (v->index <= 3)
        topo_cmd_node_enter(b, &n, false);
    else if (v->index <= 6)
        topo_cmd_node_state(b, (uint32_t)v->index - 3, 1, TOPO_NODE_ACTIVE, 0);
    else if (v->index == 7)
        topo_cmd_partitions_place(b, sets, PARTITIONS);
    else
        put_any(v, b);
}

/* ---- all that readers see of a state, written without the snapshot's code ---- */

#define NUMBERS(out, ...)                                                                                    \
    buf_put(out, (const uint64_t[]){__VA_ARGS__}, sizeof((const uint64_t[]){__VA_ARGS__}))
#define TEXTS(out, ...)                                                                                      \
    put_texts(out, (const struct slice[]){__VA_ARGS__}, ARRAY_LEN(((const struct slice[]){__VA_ARGS__})))

static void put_texts(struct buf *out, const struct slice *texts, size_t count)
{
    for (size_t i = 0; i < count; i++)
        buf_put_lslice(out, texts[i]);
}

static bool show_node(const struct topo_node *n, void *out)
{
    NUMBERS(out, n->id, n->epoch, n->level, n->state, n->unclean, n->drain, topo_node_flags_of(n));
    TEXTS(out, slice_of(n->uuid, 16), n->name, n->rack);
    for (unsigned i = 0; i < TOPO_LISTENERS; i++) {
        NUMBERS(out, n->endpoints[i].port);
        TEXTS(out, n->endpoints[i].host);
    }
    return true;
}

static bool show_vhost(const struct topo_vhost *o, void *out)
{
    NUMBERS(out, o->id, o->queue_count, o->traced);
    return true;
}

static bool show_user(const struct topo_user *u, void *out)
{
    NUMBERS(out, u->confined);
    TEXTS(out, slice_of(u->salt, 4), slice_of(u->hash, 32), u->foreign_hash, u->tags, u->rules, u->verifiers);
    return true;
}

static bool show_permission(const struct topo_permission *p, void *out)
{
    TEXTS(out, p->user, p->vhost, p->configure, p->write, p->read);
    return true;
}

static bool show_parameter(const struct topo_parameter *p, void *out)
{
    TEXTS(out, p->value);
    return true;
}

static bool show_exchange(const struct topo_exchange *x, void *out)
{
    NUMBERS(out, x->id, x->vhost_id, x->type, x->durable, x->auto_delete, x->internal, x->had_binding);
    TEXTS(out, x->args);
    return true;
}

static bool show_queue(const struct topo_queue *q, void *out)
{
    NUMBERS(out, q->id, q->vhost_id, q->durable, q->exclusive, q->auto_delete, q->owner_node,
            q->owner_node_epoch, q->partition, q->stream, q->owns_topic, q->of_level_3);
    TEXTS(out, q->args);
    return true;
}

static bool show_topic(const struct topo_topic *t, void *out)
{
    NUMBERS(out, t->id, t->partitions, (uint64_t)t->replication_factor);
    TEXTS(out, t->configs);
    return true;
}

static bool show_config(struct slice name, struct slice value, void *out)
{
    TEXTS(out, name, value);
    return true;
}

static bool show_key(struct slice key, void *value, void *out)
{
    (void)value;
    TEXTS(out, key);
    return true;
}

static void show_rights(const struct topology *v, struct buf *out)
{
    buf_clear(out);
    topo_each_user(v, show_user, out);
    topo_each_permission(v, show_permission, out);
    (void)pmap_each_prefix(&v->rules, SLICE_NONE, show_key, out);
}

static void show(const struct topology *v, struct buf *out)
{
    const struct pmap maps[] = {v->vhosts,
                                v->users,
                                v->exchanges,
                                v->queues,
                                v->queues_by_id,
                                v->exchanges_by_id,
                                v->topics,
                                v->topics_by_id,
                                v->bindings,
                                v->rules_by_user,
                                v->parameters,
                                v->bindings_by_terms,
                                v->bindings_by_destination};

    show_rights(v, out);
    NUMBERS(out, v->level, v->next_id, (uint64_t)v->next_producer_id, v->next_node_id, v->replication_factor,
            v->min_insync, v->traced_vhosts);
    for (size_t i = 0; i < ARRAY_LEN(maps); i++)
        (void)pmap_each_prefix(&maps[i], SLICE_NONE, show_key, out);
    for (const struct topo_partition *p = topo_partition_at(v, 0); p != NULL;
         p = topo_partition_at(v, p->index + 1)) {
        NUMBERS(out, p->leader, (uint64_t)p->epoch, p->version, p->replica_count, p->adding_count, p->insync,
                p->eligible, p->last_known, p->chosen);
        buf_put(out, p->members, sizeof(p->members));
    }
    topo_each_node(v, show_node, out);
    topo_each_vhost(v, show_vhost, out);
    topo_each_parameter(v, SLICE_NONE, SLICE_NONE, show_parameter, out);
    topo_each_exchange(v, SLICE_NONE, show_exchange, out);
    topo_each_queue_and_hidden(v, show_queue, out);
    topo_each_topic(v, show_topic, out);
    topo_each_config(v, SLICE_LIT(""), show_config, out);
}

/* ---- logs ---- */

static bool alike(void (*fn)(const struct topology *v, struct buf *out), const struct topology *a,
                  const struct topology *b)
{
    struct buf one = {0}, other = {0};
    bool same;

    fn(a, &one);
    fn(b, &other);
    same = slice_eq(buf_slice(&one), buf_slice(&other));
    buf_fini(&one);
    buf_fini(&other);
    return same;
}

/* Applies the command; NULL, or what went wrong. `sum` goes on over its answer and the snapshot behind it. */
static const char *step(struct topo_state *s, struct slice command, uint32_t *sum)
{
    const struct topology before = s->v;
    struct topo_state copy = {0};
    struct topo_result answer;
    struct buf bytes = {0};
    const char *wrong = NULL;

    if (topo_state_apply(s, command, &answer) != 0)
        return "it cannot be read";
    topo_state_encode(&s->v, &bytes);
    topo_free_orphans(s, UINT64_MAX);
    if (topo_state_decode(&copy, buf_slice(&bytes)) != 0 || !alike(show, &s->v, &copy.v))
        wrong = "a snapshot gives another state";
    else if (answer.err != 0 && !alike(show, &s->v, &before))
        wrong = "it was refused, and has changed something";
    else if (s->v.rights_index == before.rights_index && s->v.index > 1 &&
             !alike(show_rights, &s->v, &before))
        wrong = "caches of rights stay as they were";
    buf_put_str(&bytes, answer.err == 0 ? "" : err_name(answer.err));
    buf_put_be64(&bytes, answer.id);
    *sum = crc32c(*sum, bytes.data, bytes.len);
    buf_fini(&bytes);
    topo_state_free(&copy);
    topo_retired_free(&s->retired);
    topo_state_clear_changes(s);
    return wrong;
}

static uint32_t sum_of_logs(uint32_t level)
{
    uint32_t sum = 0;

    seed = level;
    for (unsigned log = 0; log < LOGS; log++) {
        struct topo_state s = {0};

        while (s.v.index < ENTRIES) {
            struct buf command = {0};
            const char *wrong;

            put_next(&s.v, level, &command);
            wrong = step(&s, buf_slice(&command), &sum);
            if (wrong != NULL)
                cr_assert_fail("level %u, log %u, entry %u, %s: %s", level, log, (unsigned)s.v.index,
                               topo_command_name(command.data[0]), wrong);
            buf_fini(&command);
        }
        topo_state_free(&s);
    }
    return sum;
}

/* Nodes of several builds apply one log, and each start applies it again: a command that is to do something
 * else needs a new level. That level gets a sum here; those of the others never change. */
Test(replay, logs_mean_what_they_meant_and_snapshots_say_the_same)
{
    static const uint32_t sums[EFFECT_LEVEL_MAX + 1] = {
        0,          0,          0x3b541bb4, 0xc90cd4dc, 0xbbfcfceb, 0xa8542dda, 0x9f13c721, 0x41797072,
        0x41497645, 0x217640ef, 0x5f910902, 0x327578fd, 0x387578df, 0xaab680b6, 0xacde9d26, 0xf004ef9a};

    for (uint32_t level = 2; level <= EFFECT_LEVEL_MAX; level++) {
        uint32_t sum = sum_of_logs(level);

        cr_expect_eq(sum, sums[level], "of level %u: 0x%08x", level, sum);
    }
}
