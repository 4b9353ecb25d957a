#include "ctl/json_output_schema.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "ctl/command_line.h"
#include "ctl/nouns.h"

static const struct {
    const char *words, *members;
} extra_members[] = {
#define X(words, members) {words, members},
#include "ctl/schema.def"
#undef X
};

static json_t *child(json_t *parent, const char *key)
{
    if (json_object_get(parent, key) == NULL)
        json_object_set_new(parent, key, json_object());
    return json_object_get(parent, key);
}

/* `path` has the syntax of schema.def and is tokenized in place. */
static void add_member(json_t *schema, char *path, char how)
{
    const char *type = how == 's'   ? "string"
                       : how == 'y' ? "boolean"
                       : how == 'l' ? "array"
                       : how == 'o' ? "object"
                                    : "number";
    char *save = NULL;

    for (char *name = strtok_r(path, ".", &save); name != NULL; name = strtok_r(NULL, ".", &save)) {
        bool each = strcmp(name, "*") == 0;

        json_object_set_new(schema, "type", json_string(each ? "array" : "object"));
        schema = each ? child(schema, "items") : child(child(schema, "properties"), name);
    }
    json_object_set_new(schema, "type", json_pack("[s, s]", type, "null"));
}

static void add_columns(json_t *schema, const char *columns)
{
    char *split = mem_strdup(columns), *save = NULL;

    for (char *column = strtok_r(split, "|", &save); column != NULL; column = strtok_r(NULL, "|", &save)) {
        char *path = mem_printf("*.%.*s", (int)strcspn(column, ":"), column);

        add_member(schema, path, strchr("swSW", strrchr(column, ':')[1]) != NULL ? 's' : 'n');
        mem_free(path);
    }
    mem_free(split);
}

static void add_members(json_t *schema, const char *members)
{
    char *split = mem_strdup(members), *save = NULL;

    for (char *member = strtok_r(split, " ", &save); member != NULL; member = strtok_r(NULL, " ", &save)) {
        char *how = strchr(member, ':');

        if (how != NULL)
            *how++ = '\0';
        add_member(schema, member, how == NULL ? (char)'n' : *how);
    }
    mem_free(split);
}

static void add_extra_members(json_t *schema, const struct verb *v)
{
    for (size_t i = 0; i < ARRAY_LEN(extra_members); i++)
        if (strcmp(extra_members[i].words, v->words) == 0)
            add_members(schema, extra_members[i].members);
}

/* Returns NULL if the subcommand has no schema. */
static json_t *schema_of(const struct verb *v)
{
    json_t *schema = json_pack("{s:s}", "description", v->help);
    const struct verb *source = verb_has_action(v, "show") ? noun_list_verb(noun_of(v)) : v;

    add_columns(schema, source->columns);
    add_extra_members(schema, source);
    if (source != v && v->shape == OBJECT) { /* one row of the list */
        json_object_update(schema, json_object_get(schema, "items"));
        json_object_del(schema, "items");
        add_extra_members(schema, v);
    }
    if (v->shape == OBJECT)
        json_object_set_new(schema, "type", json_string("object"));
    if (json_object_get(schema, "type") != NULL)
        return schema;
    json_decref(schema);
    return NULL;
}

int schema_main(int argc, char *const *argv)
{
    int words = 0;
    const struct verb *v = verb_find(argc, argv, &words);
    json_t *document, *own;

    if (words != argc)
        return help_unknown(argc, argv);
    own = v == NULL ? json_pack("{s:{}}", "$defs") : schema_of(v);
    if (own == NULL) {
        fprintf(stderr, "gomsgctl: %s has no schema\n", v->words);
        return EXIT_REFUSED;
    }
    for (size_t i = 0; v == NULL && verb_at(i) != NULL; i++)
        (void)json_object_set_new(json_object_get(own, "$defs"), verb_request(verb_at(i)),
                                  schema_of(verb_at(i)));
    for (size_t i = 0; v == NULL && verb_at(i) != NULL; i++)
        (void)json_object_set_new(json_object_get(own, "$defs"), verb_at(i)->words, schema_of(verb_at(i)));
    document = json_pack("{s:s, s:s}", "$schema", "https://json-schema.org/draft/2020-12/schema", "version",
                         SCHEMA_VERSION);
    json_object_update_new(document, own);
    json_dumpf(document, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(document);
    return EXIT_DONE;
}
