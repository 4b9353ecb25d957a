/* Requests partition reassignments, prints them and waits for them. */
#include "ctl/reassignments.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/thread.h"
#include "ctl/client/admin_client.h"
#include "ctl/node_names.h"
#include "ctl/progress.h"
#include "ctl/argument_warnings.h"

enum { STALL_MS = 60000, POLL_MS = 200, STEP = 1000 /* progress units per reassignment */ };

#define MOVE_COLUMNS                                                                                         \
    "partition:PARTITION:n|what:MOVES:s|from:FROM:n|to:TO:n|why:WHY:s|phase:PHASE:s|bytes:SIZE:b|left:LEFT:" \
    "b"

bool moves_has_verb(const char *words)
{
    static const char *const verbs[] = {"cluster drain", "cluster decommission", "cluster replace",
                                        "cluster rebalance", "cluster moves"};

    for (size_t i = 0; i < ARRAY_LEN(verbs); i++)
        if (strcmp(words, verbs[i]) == 0)
            return true;
    return false;
}

/* ---- queries and output ---- */

/* `cluster WORD [ARGUMENT]` */
static json_t *query_cluster(const struct ctl_options *o, const char *word, const char *argument, bool quiet,
                             int *ret_code)
{
    char *argv[] = {(char[]){"cluster"}, (char *)word, (char *)argument};

    return client_ask_json(o, argument == NULL ? 2 : 3, argv, quiet, ret_code);
}

static int64_t number_of(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

static const json_t *row_of(const json_t *rows, int64_t node)
{
    for (size_t i = 0; i < json_array_size(rows); i++)
        if (number_of(json_array_get(rows, i), "node") == node)
            return json_array_get(rows, i);
    return NULL;
}

static void show_notes(const json_t *reply)
{
    size_t held = json_array_size(json_object_get(reply, "held"));
    const json_t *away = json_object_get(reply, "away");
    const json_t *throttles = json_object_get(reply, "kafka_throttles");

    if (number_of(reply, "throttle") != 0)
        printf("Each node sends at most %.4g MiB/s to new replicas.\n",
               (double)number_of(reply, "throttle") / (1 << 20));
    for (size_t i = 0; i < json_array_size(throttles); i++)
        printf("Kafka's leader.replication.throttled.rate limits node %lld to %lld bytes per second.\n",
               (long long)number_of(json_array_get(throttles, i), "node"),
               (long long)number_of(json_array_get(throttles, i), "throttle"));
    if (held != 0)
        printf("Rebalancing is paused for %zu of %lld partitions until gomsgctl cluster rebalance.\n", held,
               (long long)number_of(reply, "partitions"));
    for (size_t i = 0; i < json_array_size(away); i++)
        printf("Rebalancing is waiting for node %lld, which is down.\n",
               (long long)json_integer_value(json_array_get(away, i)));
    if (json_is_false(json_object_get(reply, "complete")))
        printf("More reassignments follow these.\n");
}

static void show_moves(const struct ctl_options *o, const json_t *reply)
{
    json_t *jobs = json_object_get(reply, "jobs"), *moves = json_object_get(reply, "moves");
    long long waiting = (long long)number_of(reply, "waiting_count");

    if (o->json) {
        render_as_json(reply);
        return;
    }
    node_names_apply_on_terminal(o, jobs);
    node_names_apply_on_terminal(o, moves);
    if (json_array_size(jobs) != 0 && !o->style.bare) {
        render_table(jobs, "node:NODE:n|job:JOB:s|to:TO:n|leads:LEADS:n|replicas:REPLICAS:n", o->style);
        putchar('\n');
    }
    if (json_array_size(moves) != 0)
        render_table(moves, MOVE_COLUMNS, o->style);
    else if (waiting == 0)
        fprintf(stderr, "gomsgctl: no reassignments\n");
    if (waiting != 0 && !o->style.bare) {
        printf("Reassignments of topic partitions that have not started: %lld\n", waiting);
        render_table(json_object_get(reply, "waiting"), "topic:TOPIC:s|index:INDEX:n|partition:PARTITION:n",
                     o->style);
    }
    if (!o->style.bare)
        show_notes(reply);
}

static void show_object(const struct ctl_options *o, json_t *reply)
{
    node_names_apply_on_terminal(o, reply);
    if (o->json)
        render_as_json(reply);
    else
        render_object(reply);
}

/* ---- waiting ---- */

enum goal { NO_LEADERS, NO_REPLICAS, REMOVED, BALANCED };
enum outcome { RUNNING, REACHED, CANCELLED, BLOCKED };

struct watch {
    const struct ctl_options *o;
    enum goal goal;
    int64_t node;
    int64_t leads, replicas; /* of the node, as last seen */
    uint64_t left;           /* moves, times STEP */
    uint64_t bytes_left;
    bool seen;
};

/* Bytes already copied count as partial progress of their reassignment. */
static void count_copies(struct watch *w, const json_t *moves)
{
    w->bytes_left = 0;
    for (size_t i = 0; i < json_array_size(moves); i++) {
        const json_t *row = json_array_get(moves, i);
        int64_t bytes = number_of(row, "bytes"), left = number_of(row, "left");

        if (bytes <= 0 || left > bytes || (w->goal != BALANCED && number_of(row, "from") != w->node))
            continue;
        w->bytes_left += (uint64_t)left;
        w->left -= MIN_OF(w->left, (uint64_t)((double)(bytes - left) / (double)bytes * (STEP - 1)));
    }
}

static enum outcome check_balance(struct watch *w, const json_t *reply)
{
    const json_t *moves = json_object_get(reply, "moves");

    if (reply == NULL)
        return RUNNING;
    w->left = json_array_size(moves) * STEP;
    count_copies(w, moves);
    if (json_array_size(moves) != 0)
        return RUNNING;
    if (json_array_size(json_object_get(reply, "held")) == (size_t)number_of(reply, "partitions"))
        return CANCELLED;
    return json_array_size(json_object_get(reply, "away")) == 0 ? REACHED : BLOCKED;
}

/* Counts the partitions of topics whose only replica is on the node. No other node can lead them. */
static json_int_t count_unreplicated(const struct watch *w)
{
    int code;
    json_t *rows = query_cluster(w->o, "partitions", NULL, true, &code), *row;
    json_int_t count = 0;
    size_t i;

    json_array_foreach (rows, i, row) {
        const char *use, *replicas;

        if (json_unpack(row, "{s:s, s:s}", "use", &use, "replicas", &replicas) == 0)
            count += number_of(row, "leader") == w->node && strcmp(use, "general") != 0 &&
                     strchr(replicas, ',') == NULL;
    }
    json_decref(rows);
    return count;
}

/* `moves` is NULL if its query failed. */
static enum outcome check_node(struct watch *w, const json_t *moves)
{
    int code;
    json_t *nodes = query_cluster(w->o, "nodes", NULL, true, &code);
    const json_t *row = row_of(nodes, w->node);
    bool answered = nodes != NULL, known = row != NULL;

    if (known) {
        w->leads = number_of(row, "leads");
        w->replicas = number_of(row, "replicas");
        w->left = (uint64_t)(w->leads + (w->goal == NO_LEADERS ? 0 : w->replicas)) * STEP;
        w->seen = true;
    }
    json_decref(nodes);
    if (!answered) /* the queried node may be the one that exits on removal */
        return w->goal == REMOVED && w->seen && w->left == 0 && code == EXIT_UNREACHABLE ? REACHED : RUNNING;
    if (!known || (w->goal != REMOVED && w->left == 0))
        return REACHED;
    if (w->goal == NO_LEADERS && w->leads == count_unreplicated(w))
        return REACHED;
    if (w->goal != NO_LEADERS)
        count_copies(w, json_object_get(moves, "moves"));
    return moves != NULL && row_of(json_object_get(moves, "jobs"), w->node) == NULL ? CANCELLED : RUNNING;
}

static enum outcome check_goal(struct watch *w)
{
    int code;
    json_t *moves = query_cluster(w->o, "moves", NULL, true, &code);
    enum outcome outcome = w->goal == BALANCED ? check_balance(w, moves) : check_node(w, moves);

    json_decref(moves);
    return outcome;
}

/* Returns RUNNING if there was no progress for the whole timeout. */
static enum outcome watch(struct watch *w, const char *what)
{
    uint64_t stall_us = (uint64_t)(w->o->timeout_ms != 0 ? w->o->timeout_ms : STALL_MS) * 1000;
    uint64_t until = clock_mono_us() + stall_us, before = UINT64_MAX;
    struct progress bar;
    enum outcome outcome;

    progress_begin(&bar, what, 0);
    while ((outcome = check_goal(w)) == RUNNING) {
        if (w->left + w->bytes_left != before)
            until = clock_mono_us() + stall_us;
        if (clock_mono_us() >= until)
            break;
        before = w->left + w->bytes_left;
        bar.total = MAX_OF(bar.total, w->left + STEP); /* the end is a step, too */
        progress_update(&bar, bar.total - w->left - STEP, 0);
        thread_sleep_ms(POLL_MS);
    }
    progress_end(&bar);
    return outcome;
}

static int wait_for(struct watch *w, const char *what)
{
    enum outcome outcome = watch(w, what);

    if (outcome == REACHED)
        return EXIT_DONE;
    if (outcome == CANCELLED)
        fprintf(stderr, "gomsgctl: the %s was cancelled\n", what);
    else if (outcome == BLOCKED)
        fprintf(stderr, "gomsgctl: rebalancing is waiting for a node that is down; start it, or remove it "
                        "with gomsgctl cluster forget NODE\n");
    else if (w->goal == BALANCED)
        fprintf(stderr,
                "gomsgctl: reassignment has stalled; see gomsgctl cluster moves and cluster health\n");
    else
        fprintf(stderr,
                "gomsgctl: node %lld still leads %lld partitions and has %lld replicas, and reassignment has "
                "stalled; see gomsgctl cluster moves and cluster health\n",
                (long long)w->node, (long long)w->leads, (long long)w->replicas);
    return EXIT_REFUSED;
}

/* ---- subcommands ---- */

static int run_drain(const struct ctl_options *o, int argc, char **argv, bool wait)
{
    struct watch w = {.o = o, .goal = argc > 3 ? NO_REPLICAS : NO_LEADERS};
    int code;
    json_t *reply = client_ask_json(o, argc, argv, false, &code);

    if (reply != NULL && wait) {
        w.node = number_of(reply, "node");
        code = wait_for(&w, "drain");
        if (code == EXIT_DONE && w.goal == NO_LEADERS && w.leads != 0)
            fprintf(stderr,
                    "gomsgctl: topics whose only replica is on node %lld are offline while it is down\n",
                    (long long)w.node);
        json_object_set_new(reply, "leads", json_integer(w.leads));
        json_object_set_new(reply, "replicas", json_integer(w.replicas));
    }
    if (code == EXIT_DONE)
        show_object(o, reply);
    json_decref(reply);
    return code;
}

static int run_retire(const struct ctl_options *o, int argc, char **argv, bool wait)
{
    struct watch w = {.o = o, .goal = REMOVED, .node = strtoll(argv[2], NULL, 10)};
    int code;
    json_t *reply = client_ask_json(o, argc, argv, false, &code);

    if (reply != NULL && !wait)
        show_moves(o, reply);
    json_decref(reply);
    if (code != EXIT_DONE || !wait)
        return code;
    code = wait_for(&w, argc == 3 ? "decommission" : "replacement");
    reply = json_pack("{s:I, s:b}", "node", (json_int_t)w.node, "removed", true);
    if (code == EXIT_DONE)
        show_object(o, reply);
    json_decref(reply);
    return code;
}

static int run_listing(const struct ctl_options *o, const char *word, const char *argument)
{
    int code;
    json_t *reply = query_cluster(o, word, argument, false, &code);

    if (reply != NULL)
        show_moves(o, reply);
    json_decref(reply);
    return code;
}

static int wrong_usage(const char *text)
{
    fprintf(stderr, "gomsgctl: %s\n", text);
    return EXIT_USAGE;
}

static int run_rebalance(const struct ctl_options *o, bool plan, bool wait)
{
    struct watch w = {.o = o, .goal = BALANCED};
    int code;

    if (plan && wait)
        return wrong_usage("--plan moves nothing, so there is nothing to wait for");
    code = run_listing(o, plan ? "plan" : "rebalance", NULL);
    fflush(stdout);
    return code == EXIT_DONE && wait ? wait_for(&w, "rebalance") : code;
}

/* The server has a subcommand for each option, because listing needs fewer permissions than changing. */
static int run_moves(const struct ctl_options *o, int argc, char **argv)
{
    const char *option = NULL, *argument = NULL;

    if (argc == 2)
        return run_listing(o, "moves", NULL);
    for (int i = 2; i < argc; i++)
        *(option == NULL && strncmp(argv[i], "--", 2) == 0 ? &option : &argument) = argv[i];
    if (option == NULL || (argument != NULL && strncmp(argument, "--", 2) == 0))
        option = "";
    if (strcmp(option, "--cancel") == 0)
        return run_listing(o, "cancel-moves", argument);
    if (strcmp(option, "--throttle") == 0 && argument != NULL) {
        warn_about_rate(option, argument);
        return run_listing(o, "throttle-moves", argument);
    }
    return wrong_usage("cluster moves takes --cancel [PARTITION] or --throttle RATE");
}

int moves_main(const struct ctl_options *o, int argc, char **argv, bool wait)
{
    if (strcmp(argv[1], "drain") == 0)
        return run_drain(o, argc, argv, wait);
    if (strcmp(argv[1], "moves") == 0)
        return run_moves(o, argc, argv);
    if (strcmp(argv[1], "rebalance") != 0)
        return run_retire(o, argc, argv, wait);
    if (argc > 2 && strcmp(argv[2], "--plan") != 0)
        return wrong_usage("cluster rebalance takes no argument");
    return run_rebalance(o, argc > 2, wait);
}
