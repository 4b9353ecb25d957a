/* GOMSG PUBLISH and GOMSG PRODUCE; see cmd_outbox.h. */
#include "protocols/resp/cmd_outbox.h"

#include "base/mem.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/acl/user_scope.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/handlers.h"

enum { FIRST_OPTION = 5 };

/* ---- home partitions ---- */

uint32_t outbox_own_home(const struct exec *x)
{
    struct partitions *ps = x->w->front->o.partitions;
    /* A split must not change the home, which orders the messages of a connection. */
    uint32_t count = MIN_OF(partitions_key_count(ps), partitions_formed_count(ps)),
             first = (uint32_t)((x->s->c->id * 0x9e3779b97f4a7c15ull) >> 40);

    for (uint32_t i = 0; i < count; i++)
        if (cluster_answers_for(x->w->front, (first + i) % count))
            return (first + i) % count;
    for (uint32_t i = count; i < partitions_key_count(ps); i++)
        if (cluster_answers_for(x->w->front, i))
            return i;
    return OUTBOX_NO_HOME;
}

struct partition_guard *outbox_any_held(const struct exec *x)
{
    struct partition_guard *g = exec_held(x, outbox_own_home(x));

    return g != NULL || x->guards_count == 0 ? g : &x->guards[0];
}

bool outbox_is_named(struct slice text)
{
    for (size_t i = 0; i + 5 <= text.len; i++)
        if ((text.data[i] | 0x20) == 'g' && slice_ieq(slice_of(text.data + i, 5), "gomsg"))
            return true;
    return false;
}

/* ---- drafts ---- */

/* A Redis ACL grants a topic by naming GOMSG PRODUCE or, unless the user is restricted in AMQP, by a key pattern
 * that matches its name. */
static bool acl_grants_topic(const struct session *s, struct slice topic)
{
    const struct topology *v = topology_view(s->w->front->o.topology);
    struct access_request key = {.kind = RULE_KEY, .operations = MAY_WRITE, .name = topic, .host = s->host};
    const struct slice xadd[] = {SLICE_LIT("xadd"), topic};
    bool by_pattern = !(acl_restrictions(s) & RESTRICTED_IN_AMQP);
    uint32_t at;

    if ((user_is_redis_only(topo_user_find(v, acl_principal(s))) ||
         user_is_confined_default(v, acl_principal(s))) &&
        !topo_is_redis_stream(topo_topic_find(v, topic)))
        return false;
    if (s->acl == NULL)
        return by_pattern;
    if (topo_is_redis_stream(topo_topic_find(v, topic))) /* its key is in database 0 */
        return acl_rules_check_in(s->acl, s->host, 0, command_find(xadd[0]), xadd, ARRAY_LEN(xadd), &at) ==
               ACL_ALLOWED;
    for (key.selector = 1; by_pattern && key.selector <= s->acl->count; key.selector++)
        if (access_decide(s->acl->rights, v, &key).allowed)
            return true;
    return user_acl_names_subcommand(v, acl_principal(s), SLICE_LIT("produce"));
}

/* A client on this machine that needs no login could give itself any permission, so it needs none. */
static bool session_may(void *arg, struct access_request *q)
{
    struct session *s = arg;
    bool trusted = s->user == NULL && session_is_trusted(s) && (s->acl == NULL || acl_restrictions(s) == 0);
    struct access_verdict d;

    q->host = s->host;
    q->by_queue |= trusted;
    q->by_redis = q->kind == RULE_TOPIC && acl_grants_topic(s, q->name);
    d = acl_decide(s, q);
    if (d.rule == NULL && q->kind == RULE_TOPIC && login_excludes_kafka(&s->login))
        d.allowed = false;
    if (d.allowed || (trusted && d.rule == NULL && q->kind != RULE_TOPIC))
        return true;
    audit_refusal(s->c, slice_str(acl_name(s)), q);
    return false;
}

struct options {
    struct slice vhost;
    int64_t index;                  /* -1: none */
    struct buf headers, properties; /* of slices */
};

static bool read_options(struct exec *x, struct options *o)
{
    bool publishes = x->cmd->id == COMMAND_GOMSG_PUBLISH;

    for (uint32_t i = FIRST_OPTION; i < x->argc; i += 2) {
        uint32_t left = x->argc - i - 1;

        if (left >= 2 && exec_arg_is(x, i, "header")) {
            buf_put(&o->headers, &x->argv[++i], 2 * sizeof(struct slice));
        } else if (left >= 2 && publishes && exec_arg_is(x, i, "property")) {
            buf_put(&o->properties, &x->argv[++i], 2 * sizeof(struct slice));
        } else if (left >= 1 && publishes && exec_arg_is(x, i, "vhost")) {
            o->vhost = x->argv[i + 1];
        } else if (left < 1 || publishes || !exec_arg_is(x, i, "partition")) {
            exec_syntax_error(x);
            return false;
        } else if (!slice_to_i64(x->argv[i + 1], &o->index) || o->index < 0 || o->index > INT32_MAX) {
            reply_err(&x->r, ERR_NOT_INTEGER);
            return false;
        }
    }
    return true;
}

static const struct slice *pairs_in(const struct buf *b)
{
    return (const struct slice *)(const void *)b->data;
}

static uint32_t pair_count(const struct buf *b)
{
    return (uint32_t)(b->len / (2 * sizeof(struct slice)));
}

static int draft(struct exec *x, const struct options *o, struct outbox_draft *d)
{
    const struct resp_options *front = &x->w->front->o;
    const struct topology *v = front->topology == NULL ? NULL : topology_view(front->topology);
    struct outbox_sender sender = {session_may, x->s, slice_str(acl_name(x->s))};

    if (x->cmd->id == COMMAND_GOMSG_PRODUCE)
        return outbox_draft_record(front->partitions, v,
                                   &(struct outbox_record){.topic = x->argv[2],
                                                           .key = x->argv[3],
                                                           .value = x->argv[4],
                                                           .has_index = o->index >= 0,
                                                           .index = (uint32_t)o->index,
                                                           .headers = pairs_in(&o->headers),
                                                           .header_count = pair_count(&o->headers),
                                                           .sender = sender},
                                   d);
    return outbox_draft_message(front->partitions, v,
                                &(struct outbox_message){.vhost = o->vhost,
                                                         .exchange = x->argv[2],
                                                         .routing_key = x->argv[3],
                                                         .body = x->argv[4],
                                                         .headers = pairs_in(&o->headers),
                                                         .header_count = pair_count(&o->headers),
                                                         .properties = pairs_in(&o->properties),
                                                         .property_count = pair_count(&o->properties),
                                                         .sender = sender},
                                d);
}

bool outbox_draft_command(struct exec *x, struct outbox_draft *d)
{
    struct options o = {.vhost = SLICE_LIT("/"), .index = -1};
    bool ok = read_options(x, &o);
    int err = ok ? draft(x, &o, d) : 0;
    const char *code = err == ERR_ACCESS ? "NOPERM" : err == ERR_AGAIN ? "TRYAGAIN" : "ERR";

    if (err != 0)
        reply_errorf(&x->r, "%s %.*s", code, (int)d->why.len, (const char *)d->why.data);
    buf_fini(&o.headers);
    buf_fini(&o.properties);
    return ok && err == 0;
}

/* ---- adding ---- */

static bool fits(struct exec *x, const struct partition_guard *home, const struct outbox_draft *d,
                 size_t before)
{
    size_t bytes = outbox_draft_bytes(d);

    if (before + bytes <= partition_guard_room(home))
        return exec_claim(x, 2 * (uint64_t)bytes); /* the backlog entries and the log copy */
    exec_reply_large(x, ERR_TOO_LARGE);
    return false;
}

bool outbox_admits(struct exec *x, const struct partition_guard *home, const struct outbox_draft *d,
                   size_t before)
{
    if (outbox_has_room(home, d))
        return fits(x, home, d, before);
    metrics_add(METRIC_OUTBOX_REFUSED, 1);
    reply_error(&x->r, OUTBOX_FULL_TEXT);
    return false;
}

static void add(struct exec *x, struct partition_guard *home, const struct outbox_draft *d)
{
    outbox_add(home, d);
    reply_int(&x->r, d->answer);
}

/* The caller unlocks it. Returns NULL if an error was written or the command is parked. */
static struct partition_guard *enter_home(struct exec *x)
{
    uint32_t home = outbox_own_home(x);

    if (home != OUTBOX_NO_HOME)
        return exec_enter_indexes(x, exec_index_add(x, 0, home)) ? x->guards : NULL;
    reply_err(&x->r, ERR_NO_LEADER);
    return NULL;
}

static void post(struct exec *x)
{
    const struct outbox_scope *v = x->outbox;
    struct outbox_draft d = {0};
    struct partition_guard *home;

    if (v != NULL && v->draft != NULL) {
        add(x, v->home, v->draft);
        return;
    }
    if (outbox_draft_command(x, &d) && (home = v != NULL ? v->home : enter_home(x)) != NULL &&
        (v != NULL && v->must_accept ? fits(x, home, &d, 0) : outbox_admits(x, home, &d, 0)))
        add(x, home, &d);
    outbox_draft_fini(&d);
}

void cmd_gomsg_publish(struct exec *x)
{
    hold_include_all_databases(x->w); /* a message belongs to none */
    post(x);
}

void cmd_gomsg_produce(struct exec *x)
{
    hold_include_all_databases(x->w); /* a message belongs to none */
    post(x);
}
