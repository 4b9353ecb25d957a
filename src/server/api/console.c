/* /api/console: authorization, subcommands, and queries to other nodes. */
#include "server/api/console.h"

#include <semaphore.h>

#include "cluster/topology/acl/principal.h"
#include "protocols/resp/swapdb.h"
#include "sasl/base64.h"

/* ---- authorization ---- */

bool console_is_local(const struct api_request *r)
{
    return r->server->config->security_development != 0 ||
           (r->call->from_loopback && server_trusts_http_loopback(r->server));
}

struct slice console_redis_user(const struct api_request *r)
{
    return r->user.data == NULL ? ACCESS_REDIS_ANONYMOUS : r->user;
}

void console_rules(struct server *s, struct slice user, struct acl_rules *ret)
{
    const struct topology *v = topology_pin(s->topology);

    (void)acl_rules_of(ret, v, user);
    acl_rules_bind(ret, v, user);
    topology_unpin(s->topology);
}

bool console_rules_allow(const struct acl_rules *rules, const uint8_t *host, uint32_t db, const char *command,
                         struct slice argument)
{
    const struct slice argv[] = {slice_str(command), argument};
    uint32_t at;

    return acl_rules_check_in(rules, host, db, command_find(argv[0]), argv, ARRAY_LEN(argv), &at) ==
           ACL_ALLOWED;
}

/* If user "default" has no password, logging in as it counts as anonymous, whatever password is sent. No
 * browser login dialog is requested, because the page has its own form. */
bool console_admits(struct api_request *r, struct slice user)
{
    struct acl_rules rules;
    bool on, nopass;

    if (user.data != NULL && !slice_eq(user, ACCESS_REDIS_ANONYMOUS))
        return true;
    console_rules(r->server, ACCESS_REDIS_ANONYMOUS, &rules);
    on = rules.on;
    nopass = rules.nopass;
    acl_rules_fini(&rules);
    if (user.data != NULL && !nopass)
        return true;
    if (on && nopass && api_host_is_trusted(r) &&
        (console_is_local(r) || CONFIG_GET(r->server->config, security_allow_unauthenticated) != 0))
        return true;
    return api_fail(r, 401, "not_authorized", "Log in to continue");
}

static bool is_logged_in(const struct api_request *r)
{
    struct acl_rules rules;
    bool nopass;

    if (!slice_eq(r->user, ACCESS_REDIS_ANONYMOUS))
        return r->user.data != NULL;
    console_rules(r->server, r->user, &rules);
    nopass = rules.nopass;
    acl_rules_fini(&rules);
    return !nopass;
}

bool console_require_login(struct api_request *r)
{
    return is_logged_in(r) || api_refuse(r, "Log in as a user with a password to do this");
}

static bool may_run_gomsg(const struct api_request *r, struct slice subcommand)
{
    struct acl_rules rules;
    bool allowed;

    console_rules(r->server, console_redis_user(r), &rules);
    allowed = console_rules_allow(&rules, r->host, ACL_UNKNOWN_DATABASE, "gomsg", subcommand);
    acl_rules_fini(&rules);
    return allowed;
}

static bool may_run_readonly(const struct api_request *r, const char *verb)
{
    struct access_request q = {.kind = RULE_VERB,
                               .operations = MAY_RUN,
                               .name = slice_str(verb),
                               .host = r->host,
                               .local = console_is_local(r),
                               .verb = ACCESS_READS};
    const struct topology *v = api_pin(r);
    struct access_rights *rights = access_rights_new(v, console_redis_user(r));
    bool allowed = access_decide(rights, v, &q).allowed;

    api_unpin(r);
    access_rights_free(rights);
    return allowed && may_run_gomsg(r, slice_of(verb, strcspn(verb, ".")));
}

bool console_require_verb(struct api_request *r, const char *verb)
{
    char reason[128];

    snprintf(reason, sizeof(reason), "This needs the tag monitoring, and no rule against verb:%s", verb);
    return may_run_readonly(r, verb) || api_refuse(r, reason);
}

void api_console_session(struct api_request *r)
{
    json_t *may =
        json_pack("{s:b, s:b, s:b, s:b, s:b}", "write", is_logged_in(r), "set_policies",
                  (r->tags & API_POLICYMAKER) != 0, "monitor", may_run_readonly(r, "status"), "manage",
                  (r->tags & API_MANAGEMENT) != 0, "administer", (r->tags & API_ADMINISTRATOR) != 0);

    api_reply(r, 200,
              json_pack("{s:o, s:o, s:s, s:b, s:i, s:o}", "user",
                        r->user.data == NULL ? json_null() : api_text(principal_name(r->user)), "node",
                        api_text(slice_str(r->server->config->node_name)), "version", PACKAGE_VERSION,
                        "clustered", server_is_clustered(r->server), "databases",
                        (int)databases_count(r->server->resp), "may", may));
}

/* ---- subcommands ---- */

/* Only the subcommands that the console shows; other read-only ones may list all queues or lock partitions
 * for long. An argument is allowed only where it cannot form a different subcommand. */
static const struct verb {
    const char *name;
    bool takes_argument;
} verbs[] = {
    {"status", false},         {"doctor", false},        {"why", false},
    {"partitions", false},     {"connections", true},    {"acl.list", true},
    {"groups", false},         {"groups.lag", true},     {"groups.members", true},
    {"cluster.status", false}, {"cluster.nodes", false}, {"cluster.partitions", false},
    {"cluster.health", false}, {"cluster.events", true}, {"cluster.moves", false},
    {"link.list", false},
};

struct verb_call {
    struct resp_admin_call call;
    sem_t done;
};

static void verb_done(struct resp_admin_call *call)
{
    sem_post(&CONTAINER_OF(call, struct verb_call, call)->done);
}

static void run_verb(struct api_request *r, struct slice *argv, unsigned argc)
{
    struct verb_call v = {.call = {.worker = workers_get(r->server->workers, 0),
                                   .done = verb_done,
                                   .argv = argv,
                                   .argc = argc,
                                   .from_loopback = console_is_local(r),
                                   .by = api_who(r),
                                   .user = r->user}};

    memcpy(v.call.host, r->host, sizeof(v.call.host));
    CHECK(sem_init(&v.done, 0, 0) == 0);
    r->server->ops->submit(r->server->admin, &v.call);
    while (sem_wait(&v.done) < 0)
        continue;
    sem_destroy(&v.done);
    if (v.call.err == 0) {
        r->call->spill_fd = v.call.file; /* the response takes the file, if there is one */
        r->call->spilled = v.call.file_bytes;
        buf_put_slice(&r->call->out, buf_slice(&v.call.answer));
        api_reply(r, 200, NULL);
    } else if (v.call.err == ERR_ACCESS) { /* the subcommand has written the audit record */
        api_fail(r, 401, "not_authorised", "%.*s", SHOWN(buf_slice(&v.call.answer)));
    } else if (v.call.err == ERR_NO_LEASE) {
        api_fail(r, 503, "service_unavailable", "%.*s", SHOWN(buf_slice(&v.call.answer)));
    } else {
        api_bad(r, "%.*s", SHOWN(buf_slice(&v.call.answer)));
    }
    buf_fini(&v.call.answer);
}

static const struct verb *find_verb(const struct server *s, struct slice name)
{
    enum access_verb kind;

    for (const struct verb *v = verbs; v < verbs + ARRAY_LEN(verbs); v++)
        if (slice_eq(name, slice_str(v->name)))
            return s->ops->has_subcommand(name, false, &kind) && kind == ACCESS_READS ? v : NULL;
    return NULL;
}

void api_console_verb(struct api_request *r)
{
    const struct verb *v = find_verb(r->server, r->path.name);
    struct slice argv[3], argument = http_call_parameter(r->call, "argument");
    unsigned argc = 0;
    size_t first;

    if (v == NULL) {
        api_not_found(r);
        return;
    }
    first = strcspn(v->name, ".");
    argv[argc++] = slice_of(v->name, first);
    if (v->name[first] != '\0')
        argv[argc++] = slice_str(v->name + first + 1);
    if (argument.data != NULL)
        argv[argc++] = argument;
    if (argument.data != NULL && !v->takes_argument)
        api_bad(r, "%s takes no argument", v->name);
    else if (console_require_verb(r, v->name))
        run_verb(r, argv, argc);
}

/* Runs `acl add`, `acl delete` or `acl explain`, which authorize and audit the request. */
void api_console_acl(struct api_request *r)
{
    const json_t *arguments = json_object_get(r->body, "arguments");
    struct slice argv[12] = {SLICE_LIT("acl"), r->path.name};
    unsigned argc = 2;

    if (!console_require_login(r))
        return;
    for (; argc < ARRAY_LEN(argv) && json_is_string(json_array_get(arguments, argc - 2)); argc++)
        argv[argc] = api_slice(json_array_get(arguments, argc - 2));
    if (!slice_ieq(argv[1], "add") && !slice_ieq(argv[1], "delete") && !slice_ieq(argv[1], "explain"))
        api_not_found(r);
    else if (argc - 2 != json_array_size(arguments))
        api_bad(r, "arguments must be a list of at most %zu strings", ARRAY_LEN(argv) - 2);
    else if (!may_run_gomsg(r, argv[0]))
        api_refuse(r, "The user's Redis ACL does not allow GOMSG ACL");
    else
        run_verb(r, argv, argc);
}

/* ---- queue list for users without a management API tag ---- */

static void put_parameter(struct buf *query, const char *name, struct slice value)
{
    if (value.data == NULL)
        return;
    buf_put_lslice(query, slice_str(name));
    buf_put_lslice(query, value);
}

/* Returns one page of what the `queues` subcommand shows. The query is rebuilt so it cannot request more. */
void api_console_queues(struct api_request *r)
{
    static const char *const passed[] = {"page", "page_size", "name", "sort_reverse"};
    struct slice sort = http_call_parameter(r->call, "sort");
    struct buf query = {0};

    if (!console_require_verb(r, "queues"))
        return;
    put_parameter(&query, "columns",
                  SLICE_LIT("name,vhost,durable,exclusive,auto_delete,messages_ready,"
                            "messages_unacknowledged,consumers"));
    for (size_t i = 0; i < ARRAY_LEN(passed); i++)
        put_parameter(&query, passed[i], http_call_parameter(r->call, passed[i]));
    put_parameter(&query, "page", SLICE_LIT("1")); /* a default: the first value wins */
    if (slice_ieq(sort, "messages_ready") || slice_ieq(sort, "messages_unacknowledged") ||
        slice_ieq(sort, "consumers") || slice_ieq(sort, "name"))
        put_parameter(&query, "sort", sort);
    buf_fini(&r->call->query);
    r->call->query = query;
    access_rights_free(r->rights);
    r->rights = NULL;
    api_queues(r);
}

/* ---- handler helpers ---- */

bool console_number(struct api_request *r, const char *name, int64_t max, int64_t *ret)
{
    struct slice text = http_call_parameter(r->call, name);
    int64_t number;

    if (text.data == NULL)
        return true;
    if (!slice_to_i64(text, &number) || number < 0 || number > max)
        return api_bad(r, "%s must be a whole number from 0 to %lld", name, (long long)max);
    *ret = number;
    return true;
}

json_t *console_bytes(struct slice bytes, size_t max)
{
    struct buf text = {0};
    json_t *object;

    if (bytes.data == NULL)
        return json_null();
    base64_put(&text, slice_of(bytes.data, MIN_OF(bytes.len, max)));
    object = json_pack("{s:o, s:I}", "base64", api_text(buf_slice(&text)), "size", (json_int_t)bytes.len);
    buf_fini(&text);
    return object;
}

/* ---- queries to nodes ---- */

struct buf console_query(enum console_query kind)
{
    struct buf request = {0};

    buf_put_u8(&request, API_QUERY_CONSOLE);
    buf_put_u8(&request, (uint8_t)kind);
    return request;
}

uint32_t console_leader_of(struct server *s, uint32_t partition)
{
    uint32_t node =
        api_node_of_queue(s, topology_pin(s->topology), &(struct topo_queue){.partition = partition});

    topology_unpin(s->topology);
    return node;
}

/* Frees the reports. */
static json_t *parse_responses(struct api_reports *reports)
{
    json_t *all = json_array();

    for (const struct api_report *r = reports->of; r < reports->of + reports->count; r++)
        if (r->answered)
            json_array_append_new(all, json_loadb((const char *)r->bytes.data, r->bytes.len, 0, NULL));
    api_reports_fini(reports);
    return all;
}

json_t *console_query_leader(struct server *s, uint32_t partition, struct buf *request)
{
    uint32_t node = console_leader_of(s, partition);
    struct api_reports reports;
    json_t *all, *answer;

    if (node == 0) {
        buf_fini(request);
        return NULL;
    }
    api_query_node(s, node, request, &reports);
    all = parse_responses(&reports);
    answer = json_incref(json_array_get(all, 0));
    json_decref(all);
    return answer;
}

json_t *console_query_all(struct server *s, struct buf *request, bool *ret_whole)
{
    struct api_reports reports;

    api_query_nodes(s, request, &reports);
    *ret_whole = reports.whole;
    return parse_responses(&reports);
}

void console_forward(struct api_request *r, json_t *answer)
{
    const char *refused = json_string_value(json_object_get(answer, "refused"));
    const char *failed = json_string_value(json_object_get(answer, "failed"));

    if (answer == NULL)
        api_fail(r, 503, "service_unavailable", "The partition has no leader that answers: try again");
    else if (refused != NULL)
        api_refuse(r, refused);
    else if (failed != NULL)
        api_fail(r, 503, "service_unavailable", "%s", failed);
    else if (json_object_get(answer, "absent") != NULL)
        api_not_found(r);
    else
        api_reply(r, 200, json_incref(answer));
    json_decref(answer);
}

int console_report(struct server *s, struct reader *request, struct buf *out)
{
    static console_reporter *const reporters[] = {
        [CONSOLE_KEYS] = console_report_keys,
        [CONSOLE_VALUE] = console_report_value,
        [CONSOLE_SIZES] = console_report_sizes,
        [CONSOLE_MESSAGES] = console_report_messages,
        [CONSOLE_STATS] = console_report_stats,
        [CONSOLE_KEY_SEARCH] = console_report_keys,
        [CONSOLE_MESSAGE_SEARCH] = console_report_message_search,
        [CONSOLE_HISTORY] = console_report_history,
    };
    unsigned kind = reader_u8(request);
    json_t *answer;

    if (kind == 0 || kind >= ARRAY_LEN(reporters))
        return ERR_UNSUPPORTED;
    answer = reporters[kind](s, request);
    if (answer == NULL)
        return ERR_NOT_LEADER;
    node_query_put_json(out, answer);
    return 0;
}
