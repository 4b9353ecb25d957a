#include "ctl/listing.h"

#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/node_names.h"
#include "ctl/nouns.h"
#include "ctl/show_details.h"

enum { REQUEST_MAX = 4 }; /* two words, an argument and --all-nodes */

/* Whether the rows depend on other nodes. All other listings come from the replicated topology. */
static bool needs_all_nodes(const struct verb *v)
{
    static const char *const always[] = {"group list",    "group members", "group lag",
                                         "consumer list", "sink list",     "sink lag"};

    for (size_t i = 0; i < ARRAY_LEN(always); i++)
        if (strcmp(v->words, always[i]) == 0)
            return true;
    return verb_has_option(v, "--local");
}

bool listing_has_verb(const struct verb *v)
{
    return verb_has_action(v, "list") || verb_has_action(v, "show") || needs_all_nodes(v);
}

void listing_report_empty(const struct verb *v)
{
    const char *last = strrchr(v->words, ' '), *what = last == NULL ? v->words : last + 1;
    char *text;

    if (strcmp(v->words, "group lag") == 0)
        what = "offsets";
    else if (strcmp(v->words, "link rejoin") == 0)
        what = "records to discard";
    else if (strcmp(v->words, "pops list") == 0)
        what = "pops are kept aside";
    else if (verb_has_action(v, "list"))
        what = noun_of(v)->plural;
    text = mem_strdup(what);
    for (char *dash = text; (dash = strchr(dash, '-')) != NULL;)
        *dash = ' ';
    fprintf(stderr, "gomsgctl: no %s\n", text);
    mem_free(text);
}

static void report_missing(const json_t *nodes)
{
    json_t *node;
    size_t i;

    json_array_foreach (nodes, i, node) {
        char *name = render_value(json_object_get(node, "name"), 's');

        if (json_is_false(json_object_get(node, "answered")))
            fprintf(stderr,
                    "gomsgctl: node %lld (%s) did not answer: its part of the result may be missing\n",
                    (long long)json_integer_value(json_object_get(node, "node")), name);
        mem_free(name);
    }
}

/* Returns the rows (owned), or NULL after printing the reason. `argument` may be NULL. */
static json_t *fetch(const struct ctl_options *o, const struct verb *v, char *argument, bool local,
                     int *ret_code)
{
    char *request = mem_strdup(verb_request(v)), *rest = request, *argv[REQUEST_MAX];
    bool all_nodes = !local && needs_all_nodes(v);
    json_t *reply, *rows;
    int argc = 0;

    argv[argc++] = strsep(&rest, " ");
    if (rest != NULL)
        argv[argc++] = rest;
    if (argument != NULL)
        argv[argc++] = argument;
    if (all_nodes)
        argv[argc++] = "--all-nodes";
    reply = client_ask_json(o, argc, argv, false, ret_code);
    mem_free(request);
    if (!json_is_object(reply))
        return reply;
    report_missing(json_object_get(reply, "nodes"));
    node_names_set(json_object_get(reply, "nodes"));
    rows = json_incref(json_object_get(reply, "rows"));
    json_decref(reply);
    return rows;
}

static bool field_equals(const json_t *field, const char *text)
{
    int64_t number;

    if (json_is_integer(field))
        return slice_to_i64(slice_str(text), &number) && number == json_integer_value(field);
    return json_is_string(field) &&
           slice_eq(slice_of(json_string_value(field), json_string_length(field)), slice_str(text));
}

bool listing_names_vhost(const struct ctl_options *o, const char *noun, const char *word)
{
    bool found = false;
    json_t *vhosts;
    int code;

    if (strcmp(noun, "queues") != 0 && strcmp(noun, "consumers") != 0)
        return false;
    vhosts = client_ask_json(o, 2, (char *[]){"vhost", "list"}, true, &code);
    for (size_t i = 0; i < json_array_size(vhosts); i++)
        found |= field_equals(json_object_get(json_array_get(vhosts, i), "name"), word);
    json_decref(vhosts);
    return found;
}

/* Removes the rows that the arguments of `show` do not name. */
static void select_rows(const struct listing *l, json_t *rows)
{
    char *keys = mem_strdup(noun_of(l->verb)->keys), *rest = keys;

    for (int n = 0; rest != NULL; n++) {
        char *fallback = strsep(&rest, " "), *key = strsep(&fallback, "=");
        const char *wanted = n < l->count ? l->arguments[n] : fallback;

        for (size_t i = json_array_size(rows); wanted != NULL && i-- > 0;)
            if (!field_equals(json_object_get(json_array_get(rows, i), key), wanted))
                json_array_remove(rows, i);
    }
    mem_free(keys);
}

/* As a table does, omits the figures of a row that has an error: they are not known. */
static void print_object(json_t *row, const char *columns)
{
    static const char *const other_figures[] = {"dead_letters", "remote_bytes", "upload_lag_bytes"};
    char *split = mem_strdup(columns), *rest = split;
    bool failed = json_string_length(json_object_get(row, "error")) != 0;

    while (failed && rest != NULL) {
        char *column = strsep(&rest, "|");

        if (strchr("NB", strrchr(column, ':')[1]) != NULL)
            json_object_del(row, strsep(&column, ":"));
    }
    for (size_t i = 0; failed && i < ARRAY_LEN(other_figures); i++)
        json_object_del(row, other_figures[i]);
    if (!failed)
        json_object_del(row, "error");
    render_object(row);
    mem_free(split);
}

static void omit_column(char *columns, const char *column)
{
    char *at = strstr(columns, column);

    if (at != NULL)
        memset(at, '|', strcspn(at, "|"));
}

/* Existing scripts read node ids, and columns by position, from the tables of the old spellings. */
static bool is_for_old_script(const struct listing *l)
{
    return l->old_spelling && !isatty(STDOUT_FILENO);
}

/* An empty cell would shift the fields after it, so this prints the node's own figures instead. */
static void move_notes_to_stderr(const json_t *topics, char *columns)
{
    size_t incomplete = 0, i;
    json_t *row;

    omit_column(columns, "error:NOTES:");
    json_array_foreach (topics, i, row) {
        incomplete += json_string_length(json_object_get(row, "error")) != 0;
        json_object_del(row, "error");
    }
    if (incomplete != 0)
        fprintf(stderr, "gomsgctl: topics counted on this node only: %zu; see gomsgctl topic list\n",
                incomplete);
}

static void print_table(const struct listing *l, const json_t *rows, const char *columns,
                        struct render_style style)
{
    char *shown = mem_strdup(columns);

    if (json_object_get(json_array_get(rows, 0), "node") == NULL) /* a single node's rows */
        omit_column(shown, "node:NODE:");
    if (is_for_old_script(l) && verb_in_group(l->verb, "queue"))
        omit_column(shown, "leader:LEADER:");
    if (is_for_old_script(l) && verb_in_group(l->verb, "topic"))
        move_notes_to_stderr(rows, shown);
    render_table(rows, shown, style);
    mem_free(shown);
}

static void print(const struct ctl_options *o, const struct listing *l, json_t *rows, const char *columns)
{
    json_t *result = l->verb->shape == OBJECT ? json_array_get(rows, 0) : rows;
    json_t *tables = show_details_fetch(o, l->verb, result);

    if (o->json)
        json_object_update(result, tables);
    if (!verb_in_group(l->verb, "node") && !is_for_old_script(l))
        node_names_apply(o, result);
    for (size_t i = 0; verb_in_group(l->verb, "node") && !o->json && i < json_array_size(rows); i++)
        node_names_apply_state(json_array_get(rows, i));
    if (o->json)
        render_as_json(result);
    else if (json_array_size(rows) == 0)
        listing_report_empty(l->verb);
    else if (result == rows)
        print_table(l, rows, columns, o->style);
    else
        print_object(result, columns);
    if (!o->json)
        show_details_print(o, tables);
    json_decref(tables);
}

static void remove_internal(json_t *connections)
{
    for (size_t i = json_array_size(connections); i-- > 0;)
        if (field_equals(json_object_get(json_array_get(connections, i), "protocol"), "bus"))
            json_array_remove(connections, i);
}

int listing_main(const struct ctl_options *o, struct listing l)
{
    bool shows = verb_has_action(l.verb, "show");
    const struct verb *source = shows ? noun_list_verb(noun_of(l.verb)) : l.verb;
    /* Scripts use `partitions` to examine one node, and poll `cluster partitions` while others are down. */
    bool local = l.local ||
                 (l.old_spelling && (verb_in_group(l.verb, "replica") || verb_in_group(l.verb, "partition")));
    bool has_internal = verb_has_option(l.verb, "--internal");
    bool internal = has_internal && l.count > 0 && strcmp(l.arguments[0], "--internal") == 0;
    int code;
    json_t *rows;

    if (has_internal && l.count > 0 && !internal)
        return help_usage(l.verb);
    rows = fetch(o, source, !shows && !internal && l.count > 0 ? l.arguments[0] : NULL, local, &code);
    if (rows == NULL)
        return code == EXIT_DONE ? EXIT_REFUSED : code;
    if (has_internal && !internal)
        remove_internal(rows);
    if (shows)
        select_rows(&l, rows);
    if (shows && json_array_size(rows) == 0) {
        fprintf(stderr, "gomsgctl: no such %s; see gomsgctl %s\n", noun_of(l.verb)->singular, source->words);
        code = EXIT_REFUSED;
    } else {
        print(o, &l, rows, source->columns);
    }
    json_decref(rows);
    return code;
}
