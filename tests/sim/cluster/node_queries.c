#include "node_queries.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "resp_client.h"

json_int_t json_int(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

const char *json_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));

    return text == NULL ? "" : text;
}

json_t *node_ask(const struct machine *m, const char *command)
{
    char *text = resp_verb(m->name, command);
    json_t *answer = text == NULL ? NULL : json_loads(text, 0, NULL);

    mem_free(text);
    return answer;
}

bool node_command(const struct machine *m, const char *format, ...)
{
    char command[200];
    json_t *answer;
    va_list ap;

    va_start(ap, format);
    vsnprintf(command, sizeof(command), format, ap);
    va_end(ap);
    answer = node_ask(m, command);
    sched_note("%s on %s %s", command, m->name, answer == NULL ? "fails" : "succeeds");
    if (answer == NULL)
        return false;
    json_decref(answer);
    return true;
}

const json_t *node_row(const json_t *nodes, unsigned node_id)
{
    const json_t *row;
    size_t i;

    json_array_foreach (nodes, i, row) {
        if (json_int(row, "node") == node_id)
            return row;
    }
    return NULL;
}

/* The identity of a lost disk stays a member for a while, so "healthy" would ask for too much. */
bool node_sees_all_in_sync(const struct machine *m)
{
    char *text = m->process == 0 || m->paused ? NULL : resp_verb(m->name, "GOMSG cluster health");
    json_t *o = text == NULL ? NULL : json_loads(text, 0, NULL);
    bool whole = o != NULL && json_int(o, "partitions") >= world.partitions &&
                 json_int(o, "whole") == json_int(o, "partitions") &&
                 json_int(o, "active") == (json_int_t)world.machines && json_int(o, "adding") == 0;

    /* A node without a lease may report the state before its restart. */
    whole = whole && strstr(text, "no majority") == NULL;
    json_decref(o);
    mem_free(text);
    return whole;
}

bool node_sees_three_replicas(const struct machine *m)
{
    json_t *partitions = node_ask(m, "GOMSG cluster partitions");
    bool all = true;

    for (unsigned i = 0; all && i < world.partitions; i++) {
        const char *comma = strchr(json_text(json_array_get(partitions, i), "replicas"), ',');

        all = comma != NULL && strchr(comma + 1, ',') != NULL;
    }
    json_decref(partitions);
    return all;
}

/* As the next machine sees it. A name outlasts its disk, so several nodes may bear it. */
bool node_leads_nothing(const struct machine *m)
{
    json_t *nodes = node_ask(&world.machine[m->host % world.machines + 1], "GOMSG cluster nodes"), *node;
    bool nothing = nodes != NULL;
    size_t i;

    json_array_foreach (nodes, i, node) {
        if (strcmp(json_string_value(json_object_get(node, "name")), m->name) == 0)
            nothing = nothing && json_int(node, "leads") == 0;
    }
    json_decref(nodes);
    return nothing;
}

bool cluster_can_lose_voter(void)
{
    json_t *groups = json_array(), *group, *member, *other;
    size_t i, k, o;
    bool live = true;

    for (unsigned n = 1; n <= world.machines; n++) {
        char *text = resp_verb(world.machine[n].name, "GOMSG cluster group");

        live = text != NULL && json_array_append_new(groups, json_loads(text, 0, NULL)) == 0 && live;
        mem_free(text);
    }
    json_array_foreach (groups, i, group) {
        unsigned voters = 0;

        if (json_array_size(groups) == world.machines)
            world.machine[i + 1].node_id = (unsigned)json_int(group, "node_id");
        json_array_foreach (json_object_get(group, "members"), k, member) {
            bool found = !json_is_true(json_object_get(member, "voter"));

            voters += !found;
            json_array_foreach (groups, o, other)
                found = found || json_int(other, "node_id") == json_int(member, "node_id");
            live = live && found;
        }
        live = live && voters >= 3;
    }
    json_decref(groups);
    return live;
}

unsigned node_count_log_lines(const struct machine *m, const char *text)
{
    char path[32], line[2000];
    unsigned n = 0;
    FILE *f;

    snprintf(path, sizeof(path), "%s.diag", m->name);
    f = fopen(path, "r");
    if (f == NULL)
        return 0; /* its first process has not run yet */
    while (fgets(line, sizeof(line), f) != NULL)
        n += strstr(line, text) != NULL;
    fclose(f);
    return n;
}

unsigned cluster_count_log_lines(const char *text)
{
    unsigned n = 0;

    for (unsigned i = 1; i <= world.machines; i++)
        n += node_count_log_lines(&world.machine[i], text);
    return n;
}
