/* The operator takes each command and its options from a finding of `why` or from an error. The rules only say
 * which conditions it understands, and when they hold. It accepts only the loss that the message announces. */
#include <ctype.h>

#include "base/buf.h"
#include "cluster/resp_client.h"
#include "private.h"

enum {
    POLL_MS = 400,
    STARTUP_MS = 2000, /* for how long findings may describe nodes that are still starting */
    COMMAND_MS = 70000,
    PATIENCE_MS = 90000,
    COMMAND_SIZE = 400,
    ERRORS_MAX = 3, /* followed in a row */
};

#define SET_AGAIN "set the parameter again, with the password"
#define PROGRAM "gomsgctl "
#define EMPTY_DIRECTORY "start it with an empty data directory"

struct advice {
    struct site *site;
    struct machine *machine; /* gave it, and gets the command */
    const char *message;
    unsigned errors; /* that led to it */
    char command[COMMAND_SIZE];
};

static uint64_t confirmed_point_ns; /* the standby has reported a recovery point after this time */

static bool follow(struct advice a);

/* ---- running a command ---- */

/* The result, or NULL and an error. The caller owns both. */
static json_t *send_command(const struct machine *m, const char *command, char **ret_error)
{
    static const char noun[] = "partition "; /* gomsgctl sends the plural */
    char *verb = strncmp(command, noun, strlen(noun)) == 0
                     ? mem_printf("GOMSG partitions %s", command + strlen(noun))
                     : mem_printf("GOMSG %s", command);
    char *text = resp_verb_or_error(m->name, verb, COMMAND_MS, ret_error);
    json_t *result = text == NULL ? NULL : json_loads(text, 0, NULL);

    CHECK(text == NULL || result != NULL);
    sched_note("%s$ %s: %s", m->name, command, text != NULL ? text : *ret_error);
    mem_free(text);
    mem_free(verb);
    return result;
}

static void allow_promotion_loss(const json_t *result)
{
    enum { TRANSIT_MS = 10 };
    uint64_t now_ns = sched_now_ns(), point_ns = now_ns - (uint64_t)json_int(result, "age_ms") * 1000000;

    if (json_object_get(result, "age_ms") == NULL)
        return;
    if (situation.production->lost_count == 0 && point_ns + POLL_MS * 1000000ull < confirmed_point_ns)
        world_fail("the promotion has used an older recovery point than the standby had");
    applications_allow_loss(point_ns - TRANSIT_MS * 1000000ull, now_ns);
}

static void allow_announced_loss(const struct advice *a, const json_t *result)
{
    const char *says = a->message;

    if (contains(a->command, "link rejoin") &&
        (contains(says, "loses the writes that were rolled back") || contains(says, "deletes them")))
        applications_allow_loss(situation.begun_ns, situation.rolled_back_ns);
    if (contains(a->command, "link drill") &&
        contains(says, "loses the messages that its shovels have taken")) {
        applications_allow_lost_orders(situation.begun_ns);
        world_sleep_ms(POLL_MS); /* shovels notice a hold within 100 ms */
    }
    if (a->site != situation.production)
        return;
    if (contains(a->command, "link promote"))
        allow_promotion_loss(result);
    if (contains(says, "loses the writes that only they have") ||
        contains(says, "loses the writes that the remaining nodes have missed"))
        applications_allow_loss(situation.begun_ns, sched_now_ns());
    if (contains(says, "loses all data of these partitions"))
        applications_allow_named_loss(says, a->site->lost_count);
    if (contains(says, "gives up records of these topics"))
        applications_allow_named_loss(says, a->site->lost_count != 0 ? MACHINES_MAX : 2);
    if (contains(says, "any key, message or record may be missing")) {
        if (a->site->lost_count == 0)
            world_fail("the advice gives up consistency, although no disk was lost: %s", says);
        applications_allow_loss(0, sched_now_ns());
    }
}

static bool run(struct advice *a)
{
    char *error = NULL;
    json_t *result = send_command(a->machine, a->command, &error);
    bool done = result != NULL;

    if (done) {
        allow_announced_loss(a, result);
        applications_place_order(); /* only production may take it */
    } else if (a->errors < ERRORS_MAX) {
        done = follow((struct advice){
            .site = a->site, .machine = a->machine, .message = error, .errors = a->errors + 1});
    }
    json_decref(result);
    mem_free(error);
    return done;
}

bool operator_run(struct site *s, const char *command)
{
    struct advice a = {.site = s, .machine = site_survivor(s), .message = ""};

    snprintf(a.command, sizeof(a.command), "%s", command);
    return run(&a);
}

/* ---- the rules: each returns whether it has changed something ---- */

static void fill_in(struct advice *a, const char *placeholder, const char *value)
{
    char *at = strstr(a->command, placeholder), *rest;

    if (at == NULL)
        return;
    rest = mem_strdup(at + strlen(placeholder));
    snprintf(at, sizeof(a->command) - (size_t)(at - a->command), "%s%s", value, rest);
    mem_free(rest);
}

static bool forget_lost_node(struct advice *a)
{
    char subject[32], id[16];

    FOR_MACHINES (m, a->site) {
        snprintf(id, sizeof(id), "%u", m->node_id);
        snprintf(subject, sizeof(subject), "node %s ", id);
        if (a->site->lost[m - a->site->machines] && contains(a->message, subject)) {
            fill_in(a, "NODE", id);
            return run(a);
        }
    }
    return false;
}

static bool if_nodes_are_lost(struct advice *a)
{
    return a->site->lost_count != 0 && run(a);
}

static bool recover_on_longest_log(struct advice *a)
{
    json_int_t longest = 0;

    FOR_MACHINES (m, a->site) {
        json_t *report;

        if (a->site->lost[m - a->site->machines])
            continue;
        report = node_ask(m, "GOMSG cluster recover");
        if (report == NULL)
            return false;
        if (json_int(report, "log_end") > longest) {
            longest = json_int(report, "log_end");
            a->machine = m;
        }
        json_decref(report);
    }
    return if_nodes_are_lost(a);
}

static bool on_production(struct advice *a)
{
    return a->site == situation.production && run(a);
}

static bool on_other_cluster(struct advice *a)
{
    char address[32];

    snprintf(address, sizeof(address), "10.0.0.%u:9001", situation.production->machines->host);
    fill_in(a, "ADDRESS", address);
    fill_in(a, "NAME", "dr");
    return a->site == situation.other && run(a);
}

static bool if_other_is_down(struct advice *a)
{
    return situation.other->state != SITE_UP && on_production(a);
}

static bool if_other_is_destroyed(struct advice *a)
{
    return situation.other->state == SITE_EMPTY && on_production(a);
}

/* The advice deliberately leaves out the option, so that the list is read first. */
static bool list_and_discard(struct advice *a)
{
    if (!on_other_cluster(a))
        return false;
    fill_in(a, "dr", "dr --discard");
    return run(a);
}

static bool enable_shovel(struct advice *a)
{
    fill_in(a, "enable", "enable orders");
    return on_production(a);
}

static const struct rule {
    const char *condition; /* in the message */
    const char *command;   /* the start of a command that follows it */
    bool (*apply)(struct advice *a);
} rules[] = {
    {"is down", "cluster forget", forget_lost_node},
    {"are down", "cluster forget", forget_lost_node},
    {"if those are lost", "partition recover", if_nodes_are_lost},
    {"on the node with the highest log_end", "cluster recover", recover_on_longest_log},
    {"if the source is lost", "link promote", if_other_is_down},
    {"if production is lost", "link promote", if_other_is_down},
    {"if the promotion was interrupted", "link promote", on_production},
    {"has no consistent state", "link promote", on_production},
    {"this cluster runs a drill", "link promote", if_other_is_down},
    {"is switching", "link promote", if_other_is_down},
    {"was rolled back", "link promote", on_production},
    {"was rolled back", "link rejoin", on_other_cluster},
    {"to end it", "link rejoin", on_other_cluster},
    {"If the applications still use the former source", "link drill", on_other_cluster},
    {"If they have moved", "link rejoin", list_and_discard},
    {"if the new cluster is production", "link create", on_other_cluster},
    {"restore it", "link create", on_other_cluster},
    {"if the other cluster is lost", "link delete", if_other_is_destroyed},
    {"if this cluster is production", "link release", if_other_is_down},
    {"restored from a backup", "shovel enable", enable_shovel},
};

/* ---- reading messages ---- */

static bool is_argument(const char *word, size_t len)
{
    struct slice s = slice_of(word, len);

    return word[0] == '-' || isdigit(word[0]) || isupper(word[0]) || slice_ieq(s, "all") ||
           slice_ieq(s, "dr");
}

static bool find_command(const struct rule *rule, struct advice *a)
{
    const char *at = strstr(a->message, rule->condition);
    size_t len = strlen(rule->command);

    do {
        if (at == NULL || (at = strstr(at, PROGRAM)) == NULL)
            return false;
        at += strlen(PROGRAM);
    } while (strncmp(at, rule->command, len) != 0);
    for (size_t word; at[len] == ' ' && is_argument(at + len + 1, word = strcspn(at + len + 1, " ,;."));)
        len += 1 + word;
    snprintf(a->command, sizeof(a->command), "%.*s", (int)len, at);
    return true;
}

static bool follow(struct advice a)
{
    if (contains(a.message, "start ") && site_start(a.site, false) != 0) {
        world_sleep_ms(STARTUP_MS);
        return true;
    }
    if (contains(a.message, "was rolled back") && situation.rolled_back_ns == 0 &&
        situation.production->lost_count + situation.other->lost_count < 2)
        world_fail("%s reports a rollback that did not happen: %s", a.machine->name, a.message);
    if (contains(a.message, SET_AGAIN))
        return a.site == situation.production && applications_define_shovel();
    for (const struct rule *rule = rules; rule < rules + ARRAY_LEN(rules); rule++)
        if (find_command(rule, &a) && rule->apply(&a))
            return true;
    return false;
}

/* ---- looking for problems ---- */

/* A link that waits for a cluster's return needs nothing. */
static bool is_problem(const struct site *s, const json_t *row)
{
    const char *level = json_text(row, "level"), *finding = json_text(row, "finding");

    if (contains(finding, "this cluster is a standby"))
        return s == situation.production;
    if (contains(finding, "if the other cluster is lost") && situation.other->state == SITE_UNREACHABLE)
        return false;
    return strcmp(level, "bad") == 0 || strcmp(level, "warn") == 0 ||
           contains(json_text(row, "notes"), PROGRAM) || contains(json_text(row, "notes"), SET_AGAIN);
}

/* Appends the problems that the query shows. Returns true once it has followed some advice. */
static bool consult(struct site *s, const char *query, struct buf *problems)
{
    struct machine *m = site_survivor(s);
    json_t *rows = node_ask(m, query), *row;
    bool acted = false;
    size_t i;

    if (rows == NULL)
        buf_printf(problems, "%s: %s fails\n", m->name, query);
    json_array_foreach (rows, i, row) {
        char *message;

        if (acted || !is_problem(s, row))
            continue;
        message = mem_printf("%s%s; %s", json_text(row, "finding"), json_text(row, "notes"),
                             json_text(row, "advice"));
        sched_note("%s says: %s", m->name, message);
        buf_printf(problems, "%s: %s\n", m->name, message);
        acted = follow((struct advice){.site = s, .machine = m, .message = message});
        mem_free(message);
    }
    json_decref(rows);
    return acted;
}

void operator_restore_writes(struct site *s)
{
    struct buf problems = {0};

    (void)consult(s, "GOMSG why writes", &problems);
    buf_fini(&problems);
}

/* A node may exit only with this advice in its log, and only a stale disk may get it. */
static void replace_rejected_disk(struct site *s, struct machine *m)
{
    static unsigned seen[NET_HOSTS_MAX];
    bool exited = !sched_alive(m->process), is_stale = s->stale == m;
    unsigned reports = exited || is_stale ? node_count_log_lines(m, EMPTY_DIRECTORY) : 0;

    if (!is_stale || reports == seen[m->host]) {
        if (exited)
            world_fail("%s has exited: see %s.diag", m->name, m->name);
        return;
    }
    seen[m->host] = reports;
    if (exited)
        CHECK(sched_reap(m->process, SCHED_FOREVER, &m->exit_status));
    else
        machine_kill(m);
    m->process = 0;
    s->stale = NULL;
    machine_new_disk(m);
}

static void inspect(struct site *s, struct buf *problems)
{
    if (s->state != SITE_UP)
        return;
    FOR_MACHINES (m, s) {
        if (m->process != 0)
            replace_rejected_disk(s, m);
    }
    if (!site_is_healthy(s)) {
        buf_printf(problems, "the cluster of %s is not healthy\n", s->machines->name);
        if (consult(s, "GOMSG why writes", problems) || consult(s, "GOMSG why nodes", problems))
            return;
    }
    if (!consult(s, "GOMSG why link", problems) && s == situation.production && problems->len == 0)
        (void)consult(s, "GOMSG shovel list", problems);
}

/* A link counts as following for some seconds after it has stopped. */
static bool has_point_since(struct site *standby, uint64_t since_ns)
{
    json_t *rows = node_ask(site_survivor(standby), "GOMSG link list");
    const json_t *lag = json_object_get(json_array_get(rows, 0), "lag_us");
    bool has = (rows != NULL && json_array_size(rows) == 0) ||
               (lag != NULL && sched_now_ns() - (uint64_t)json_integer_value(lag) * 1000 >= since_ns);

    if (has)
        confirmed_point_ns = lag != NULL ? since_ns : 0;
    json_decref(rows);
    return has;
}

void operator_repair(void)
{
    uint64_t until_ns = sched_now_ns() + PATIENCE_MS * 1000000ull, problem_ns = sched_now_ns();
    struct buf problems = {0};

    for (;; buf_clear(&problems)) {
        world_sleep_ms(POLL_MS);
        inspect(situation.production, &problems);
        inspect(situation.other, &problems);
        if (problems.len != 0)
            problem_ns = sched_now_ns();
        else if (situation.other->state != SITE_UP || has_point_since(situation.other, problem_ns))
            break;
        if (sched_now_ns() > until_ns)
            world_fail("a dead end:\n%.*s", (int)problems.len, (const char *)problems.data);
    }
    buf_fini(&problems);
}
