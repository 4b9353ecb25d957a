#include "ctl/node_names.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"

enum { OPTIONAL_QUERY_MS = 3000 };

static json_t *nodes; /* NULL until fetched */

void node_names_set(json_t *rows)
{
    json_decref(nodes);
    nodes = json_incref(rows);
}

static json_t *fetch(const struct ctl_options *o, bool quiet, int *ret_code)
{
    return client_ask_json(o, 2, (char *[]){"cluster", "nodes"}, quiet, ret_code);
}

static long long id_at(size_t index)
{
    return json_integer_value(json_object_get(json_array_get(nodes, index), "node"));
}

static const char *name_at(size_t index)
{
    const char *name = json_string_value(json_object_get(json_array_get(nodes, index), "name"));

    return name == NULL ? "" : name;
}

static bool is_number(const char *word)
{
    return word[strspn(word, "-0123456789")] == '\0';
}

/* Names need not be unique: they default to the host name, and a node with a new disk keeps its name. */
static unsigned count_named(const char *name, long long *ret_id)
{
    unsigned count = 0;

    for (size_t i = 0; i < json_array_size(nodes); i++) {
        if (strcmp(name_at(i), name) == 0) {
            *ret_id = id_at(i);
            count++;
        }
    }
    return count;
}

char *node_names_resolve(const struct ctl_options *o, const char *word, int *ret_code)
{
    long long id = 0;
    unsigned count;

    if (is_number(word))
        return mem_strdup(word);
    if (nodes == NULL)
        nodes = fetch(o, false, ret_code);
    if (nodes == NULL)
        return NULL;
    count = count_named(word, &id);
    if (count == 1)
        return mem_printf("%lld", id);
    fprintf(stderr,
            count == 0 ? "gomsgctl: no node is named \"%s\"; see gomsgctl node list\n"
                       : "gomsgctl: several nodes are named \"%s\"; use an id from gomsgctl node list\n",
            word);
    *ret_code = EXIT_REFUSED;
    return NULL;
}

/* Returns NULL unless the name identifies the node. */
static const char *name_of(const struct ctl_options *o, long long id)
{
    if (nodes == NULL && o != NULL) {
        struct ctl_options brief = *o;
        int code;

        brief.timeout_ms = o->timeout_ms != 0 ? o->timeout_ms : OPTIONAL_QUERY_MS;
        nodes = fetch(&brief, true, &code);
        if (nodes == NULL) /* the ids will do */
            nodes = json_array();
    }
    for (size_t i = 0; i < json_array_size(nodes); i++)
        if (id_at(i) == id)
            return !is_number(name_at(i)) && count_named(name_at(i), &id) == 1 ? name_at(i) : NULL;
    return NULL;
}

static char *take_text(struct buf *b)
{
    char *text = mem_strdup_slice(buf_slice(b));

    buf_fini(b);
    return text;
}

char *node_names_in_text(const struct ctl_options *o, const char *text)
{
    struct buf out = {0};

    for (const char *at; (at = strstr(text, "node ")) != NULL;) {
        const char *digits = at + strlen("node "), *end = digits + strspn(digits, "0123456789");
        bool is_id = end != digits && strchr(" ,:;", *end) != NULL && strncmp(end, " (", 2) != 0;
        const char *name = is_id ? name_of(o, strtoll(digits, NULL, 10)) : NULL;

        buf_put(&out, text, (size_t)(end - text));
        if (name != NULL)
            buf_printf(&out, " (%s)", name);
        text = end;
    }
    buf_put_str(&out, text);
    return take_text(&out);
}

/* Translates "2" or "1,2,3". */
static char *names_of_ids(const struct ctl_options *o, const char *ids, bool keep_ids)
{
    struct buf out = {0};

    while (isdigit((unsigned char)*ids)) {
        char *end;
        long long id = strtoll(ids, &end, 10);
        const char *name = name_of(o, id);

        if (name == NULL || keep_ids)
            buf_printf(&out, "%lld", id);
        if (name != NULL)
            buf_printf(&out, keep_ids ? " (%s)" : "%s", name);
        buf_put_str(&out, *end == ',' ? "," : "");
        ids = end + (*end == ',');
    }
    return take_text(&out);
}

static void apply_to_object(const struct ctl_options *o, json_t *object, bool keep_ids)
{
    static const struct {
        const char *key;
        enum { ID, ID_LIST, SENTENCE } kind;
    } fields[] = {
        {"node", ID},          {"leader", ID},      {"coordinator", ID},     {"controller", ID},
        {"from", ID},          {"to", ID},          {"replicas", ID_LIST},   {"insync", ID_LIST},
        {"eligible", ID_LIST}, {"adding", ID_LIST}, {"last_known", ID_LIST}, {"finding", SENTENCE},
        {"event", SENTENCE},   {"error", SENTENCE}, {"notes", SENTENCE},     {"reason", SENTENCE},
    };

    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        const json_t *value = json_object_get(object, fields[i].key);
        const char *old = json_string_value(value);
        char id[24], *text;

        if (fields[i].kind == ID) {
            snprintf(id, sizeof(id), "%lld", (long long)json_integer_value(value));
            old = json_integer_value(value) > 0 ? id : NULL;
        }
        if (old == NULL)
            continue;
        text = fields[i].kind == SENTENCE ? node_names_in_text(o, old) : names_of_ids(o, old, keep_ids);
        json_object_set_new(object, fields[i].key, json_string(text));
        mem_free(text);
    }
}

void node_names_apply(const struct ctl_options *o, json_t *result)
{
    if (o->json || o->style.bare)
        return;
    apply_to_object(o, result, true);
    for (size_t i = 0; i < json_array_size(result); i++)
        apply_to_object(o, json_array_get(result, i), false);
}

void node_names_apply_on_terminal(const struct ctl_options *o, json_t *result)
{
    if (isatty(STDOUT_FILENO))
        node_names_apply(o, result);
}

void node_names_apply_state(json_t *row)
{
    const char *state = "", *notes = "";

    (void)json_unpack(row, "{s?s, s?s}", "state", &state, "notes", &notes);
    if (strcmp(state, "failed") == 0 || strcmp(state, "away") == 0)
        json_object_set_new(row, "state", json_string("down"));
    else if (strcmp(state, "silent") == 0 || strstr(notes, "no connection") != NULL)
        json_object_set_new(row, "state", json_string("unreachable"));
}
