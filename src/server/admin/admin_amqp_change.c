/* The subcommands that change queues, exchanges and bindings. Each sends one method through an internal AMQP
 * session of the caller's user, so validation, authorization and forwarding are those of an AMQP client. */
#include <netinet/in.h>

#include "base/err.h"
#include "base/mem.h"
#include "protocols/amqp/internal_session.h"
#include "protocols/amqp/table.h"
#include "server/admin/admin.h"

enum { CHANNEL = AMQP_INTERNAL_SESSION_CHANNEL, SHORT_STRING_MAX = 255, ARGUMENT_MAX = 1024 };
enum option { TYPE = 1, ARGUMENT = 2, IF_EMPTY = 4, IF_UNUSED = 8, TO_EXCHANGE = 16 };

struct request {
    const struct topology *view; /* pinned while the method is encoded */
    const struct slice *names;   /* the required arguments */
    struct slice vhost, type;
    unsigned options;
    struct buf arguments, method;
    const struct topo_binding *binding; /* borrowed from the view */
    uint64_t destination_id;
};

/* ---- methods: each returns an error text or NULL ---- */

static const char *create_queue(struct request *r)
{
    if (r->options & TYPE)
        amqp_table_put_str(&r->arguments, "x-queue-type", r->type);
    amqp_put_queue_declare(&r->method, CHANNEL,
                           &(struct amqp_queue_declare){
                               .queue = r->names[0], .durable = true, .arguments = buf_slice(&r->arguments)});
    return NULL;
}

/* AMQP accepts the deletion of a missing object, but here that would hide a typing error. */
static const char *delete_queue(struct request *r)
{
    amqp_put_queue_delete(&r->method, CHANNEL,
                          &(struct amqp_queue_delete){.queue = r->names[0],
                                                      .if_unused = (r->options & IF_UNUSED) != 0,
                                                      .if_empty = (r->options & IF_EMPTY) != 0});
    return topo_queue_find(r->view, r->vhost, r->names[0]) == NULL ? "no such queue" : NULL;
}

static const char *purge_queue(struct request *r)
{
    amqp_put_queue_purge(&r->method, CHANNEL, &(struct amqp_queue_purge){.queue = r->names[0]});
    return topo_queue_find(r->view, r->vhost, r->names[0]) == NULL ? "no such queue" : NULL;
}

static const char *create_exchange(struct request *r)
{
    amqp_put_exchange_declare(
        &r->method, CHANNEL,
        &(struct amqp_exchange_declare){.exchange = r->names[0],
                                        .type = (r->options & TYPE) ? r->type : SLICE_LIT("direct"),
                                        .durable = true,
                                        .arguments = buf_slice(&r->arguments)});
    return NULL;
}

static const char *delete_exchange(struct request *r)
{
    amqp_put_exchange_delete(
        &r->method, CHANNEL,
        &(struct amqp_exchange_delete){.exchange = r->names[0], .if_unused = (r->options & IF_UNUSED) != 0});
    return topo_exchange_find(r->view, r->vhost, r->names[0]) == NULL ? "no such exchange" : NULL;
}

static const char *create_binding(struct request *r)
{
    const struct slice *n = r->names, table = buf_slice(&r->arguments);

    if (r->options & TO_EXCHANGE)
        amqp_put_exchange_bind(
            &r->method, CHANNEL,
            &(struct amqp_exchange_bind){
                .source = n[0], .destination = n[1], .routing_key = n[2], .arguments = table});
    else
        amqp_put_queue_bind(&r->method, CHANNEL,
                            &(struct amqp_queue_bind){
                                .exchange = n[0], .queue = n[1], .routing_key = n[2], .arguments = table});
    return NULL;
}

static bool is_subset(struct slice table, struct slice of)
{
    struct amqp_value value, other;
    struct amqp_table_iter it;
    struct slice name;

    for (amqp_table_iter_init(&it, table); amqp_table_next(&it, &name, &value);)
        if (!amqp_table_find_slice(of, name, &other) || !amqp_value_eq(&value, &other))
            return false;
    return true;
}

/* Clients encode equal arguments in different orders and integer widths. */
static bool find_binding(const struct topo_binding *b, void *arg)
{
    struct request *r = arg;

    if (b->kind == ((r->options & TO_EXCHANGE) ? TOPO_TO_EXCHANGE : TOPO_TO_QUEUE) &&
        b->destination_id == r->destination_id && slice_eq(b->routing_key, r->names[2]) &&
        is_subset(b->args, buf_slice(&r->arguments)) && is_subset(buf_slice(&r->arguments), b->args))
        r->binding = b;
    return r->binding == NULL;
}

static const char *delete_binding(struct request *r)
{
    const struct slice *n = r->names;
    const struct topo_exchange *source = topo_exchange_find(r->view, r->vhost, n[0]);
    const struct topo_exchange *exchange = topo_exchange_find(r->view, r->vhost, n[1]);
    const struct topo_queue *queue = topo_queue_find(r->view, r->vhost, n[1]);
    bool to_exchange = r->options & TO_EXCHANGE;

    if (source != NULL && (to_exchange ? exchange != NULL : queue != NULL)) {
        r->destination_id = to_exchange ? exchange->id : queue->id;
        topo_match_all(r->view, source->id, find_binding, r);
    }
    if (r->binding == NULL)
        return "no binding has this source, destination, routing key and arguments";
    if (to_exchange)
        amqp_put_exchange_unbind(
            &r->method, CHANNEL,
            &(struct amqp_exchange_unbind){
                .source = n[0], .destination = n[1], .routing_key = n[2], .arguments = r->binding->args});
    else
        amqp_put_queue_unbind(
            &r->method, CHANNEL,
            &(struct amqp_queue_unbind){
                .exchange = n[0], .queue = n[1], .routing_key = n[2], .arguments = r->binding->args});
    return NULL;
}

static const struct operation {
    const char *noun, *action;
    unsigned names, options;
    const char *(*encode)(struct request *r);
    bool counts; /* the reply is a message count */
} operations[] = {
    {"queue", "create", 1, TYPE | ARGUMENT, create_queue, false},
    {"queue", "delete", 1, IF_EMPTY | IF_UNUSED, delete_queue, true},
    {"queue", "purge", 1, 0, purge_queue, true},
    {"exchange", "create", 1, TYPE | ARGUMENT, create_exchange, false},
    {"exchange", "delete", 1, IF_UNUSED, delete_exchange, false},
    {"binding", "create", 3, ARGUMENT | TO_EXCHANGE, create_binding, false},
    {"binding", "delete", 3, ARGUMENT | TO_EXCHANGE, delete_binding, false},
};

/* ---- parsing: NAME ... [VHOST] [OPTION ...] ---- */

static const char *parse_argument(struct slice pair, struct buf *table)
{
    const uint8_t *equals = pair.len == 0 ? NULL : memchr(pair.data, '=', pair.len);
    size_t len = equals == NULL ? 0 : (size_t)(equals - pair.data);
    struct slice value;
    int64_t number;
    char *name;

    if (len == 0 || len > SHORT_STRING_MAX || pair.len > ARGUMENT_MAX)
        return "--argument must be NAME=VALUE, with at most 1024 bytes and a name of 1 to 255";
    name = mem_strdup_slice(slice_of(pair.data, len));
    value = slice_of(equals + 1, pair.len - len - 1);
    if (slice_to_i64(value, &number))
        amqp_table_put_i64(table, name, number);
    else if (slice_eq(value, SLICE_LIT("true")) || slice_eq(value, SLICE_LIT("false")))
        amqp_table_put_bool(table, name, value.data[0] == 't');
    else if (value.len >= 2 && value.data[0] == '"' && value.data[value.len - 1] == '"')
        amqp_table_put_str(table, name, slice_of(value.data + 1, value.len - 2));
    else
        amqp_table_put_str(table, name, value);
    mem_free(name);
    return NULL;
}

static unsigned option_of(struct slice word)
{
    static const char *const names[] = {"--type", "--argument", "--if-empty", "--if-unused", "--to-exchange"};

    for (unsigned i = 0; i < ARRAY_LEN(names); i++)
        if (slice_eq(word, slice_str(names[i])))
            return 1u << i;
    return 0;
}

static const char *parse_options(struct request *r, unsigned allowed, unsigned argc, const struct slice *argv)
{
    const char *error = NULL;

    for (unsigned i = 0; i < argc && error == NULL; i++) {
        unsigned option = option_of(argv[i]) & allowed;

        r->options |= option;
        if (option == 0 && i == 0 && !slice_begins_with(argv[i], SLICE_LIT("--")))
            r->vhost = argv[i];
        else if (option == 0)
            error = "unknown option or extra argument; see --help";
        else if ((option & (TYPE | ARGUMENT)) && ++i == argc)
            error = "the last option requires a value";
        else if (option == TYPE)
            r->type = argv[i];
        else if (option == ARGUMENT)
            error = parse_argument(argv[i], &r->arguments);
    }
    return r->type.len > SHORT_STRING_MAX ? "unknown type" : error;
}

static const char *encode(struct request *r, const struct operation *op, unsigned argc)
{
    const char *error = parse_options(r, op->options, argc - op->names, r->names + op->names);

    if (error != NULL)
        return error;
    for (unsigned i = 0; i < op->names; i++)
        if (r->names[i].len > SHORT_STRING_MAX || (r->names[i].len == 0 && i < 2))
            return "a name must have 1 to 255 bytes, and a routing key at most 255";
    return topo_vhost_find(r->view, r->vhost) == NULL ? "no such virtual host" : op->encode(r);
}

/* ---- execution ---- */

static json_t *fail(struct resp_admin_call *call, int err, const char *text)
{
    call->err = err;
    buf_put_str(&call->answer, text);
    return NULL;
}

static json_t *send_method(struct server *s, struct resp_admin_call *call, const struct request *r,
                           bool counts)
{
    struct sockaddr_in6 host = {.sin6_family = AF_INET6};
    struct sockaddr_storage address = {0};
    struct amqp_internal_client client = {.user = call->user.data == NULL && !call->ctl ? SLICE_LIT("guest")
                                                                                        : call->user,
                                          .vhost = r->vhost,
                                          .address = call->ctl ? NULL : &address,
                                          .is_ctl = true,
                                          .all_rights = call->ctl};
    struct amqp_internal_session session;
    json_t *answer;

    memcpy(&host.sin6_addr, call->host, sizeof(call->host));
    memcpy(&address, &host, sizeof(host));
    amqp_internal_session_begin(&session, s->amqp, &client);
    buf_put_slice(&session.out, buf_slice(&r->method));
    if (amqp_internal_session_recv(&session)) {
        struct reader reply = reader_of(session.fields);

        answer = counts ? json_pack("{s:I}", "messages_deleted", (json_int_t)reader_be32(&reply))
                        : json_pack("{s:b}", "ok", true);
    } else {
        answer = fail(call, session.code == AMQP_ACCESS_REFUSED ? ERR_ACCESS : ERR_INVALID, session.text);
    }
    amqp_internal_session_end(&session);
    return answer;
}

/* AMQP has no anonymous clients, so such a caller gets only what the well-known login would give it. */
static bool has_amqp_user(const struct topology *v, const struct resp_admin_call *call)
{
    if (call->ctl)
        return true;
    if (call->user.data == NULL)
        return topo_login(v, SLICE_LIT("guest"), SLICE_LIT("guest"), call->from_loopback) == NULL;
    return topo_user_barred(v, call->user, true) == NULL || topo_user_find(v, call->user) == NULL;
}

json_t *admin_amqp_change(struct server *s, struct resp_admin_call *call)
{
    struct request r = {.view = topology_pin(s->topology), .names = call->argv + 2, .vhost = SLICE_LIT("/")};
    const struct operation *op = operations;
    bool has_user = has_amqp_user(r.view, call);
    const char *error;
    json_t *answer;

    while (!slice_ieq(call->argv[0], op->noun) || !slice_ieq(call->argv[1], op->action)) {
        op++;
        CHECK(op < operations + ARRAY_LEN(operations));
    }
    error = encode(&r, op, call->argc - 2);
    topology_unpin(s->topology);
    if (!has_user)
        answer = fail(call, ERR_ACCESS,
                      "this needs a user with AMQP permissions (gomsgctl -u NAME), or the control socket");
    else if (error != NULL)
        answer = fail(call, ERR_INVALID, error);
    else
        answer = send_method(s, call, &r, op->counts);
    buf_fini(&r.arguments);
    buf_fini(&r.method);
    return answer;
}
