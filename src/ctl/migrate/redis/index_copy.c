#include "ctl/migrate/redis/index_copy.h"

#include <hiredis/hiredis.h>
#include <stdio.h>

#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/migrate/redis/index_definition.h"
#include "ctl/render.h"

struct server {
    const struct ctl_options *options; /* borrowed */
    redisContext *redis;               /* owned; opened by the first command */
    redisReply *reply;                 /* owned; the last one */
};

struct sync {
    struct index_copy *copy; /* borrowed */
    struct server target;
    json_t *indexes, *aliases; /* owned; of the sources. The definition is null if it cannot be converted. */
    json_t *comparable;        /* owned; the definitions without tuning options */
    bool partial;              /* a read failed, so a missing name does not mean that it was dropped */
};

/* ---- maps with binary names and values ---- */

static struct slice name_at(void *at)
{
    return slice_of(json_object_iter_key(at), json_object_iter_key_len(at));
}

static json_t *find(const json_t *map, struct slice name)
{
    return json_object_getn(map, (const char *)name.data, name.len);
}

static struct slice get(const json_t *map, struct slice name)
{
    const json_t *value = find(map, name);

    return slice_of(json_string_value(value), json_string_length(value));
}

static void set(json_t *map, struct slice name, struct slice value)
{
    json_object_setn_new_nocheck(
        map, (const char *)name.data, name.len,
        value.data == NULL ? json_null() : json_stringn_nocheck((const char *)value.data, value.len));
}

/* ---- commands and messages ---- */

static struct slice text_of(const redisReply *r)
{
    return r->str == NULL ? SLICE_LIT("") : slice_of(r->str, r->len);
}

/* `name` may be SLICE_NONE, and `more` holds lslices. Returns false for an error reply too. */
static bool call(struct server *s, const char *command, struct slice name, struct slice more)
{
    const char **argv = mem_calloc(more.len + 2, sizeof(*argv));
    size_t *lens = mem_calloc(more.len + 2, sizeof(*lens));
    int argc = name.data == NULL ? 1 : 2, code;

    argv[0] = command;
    lens[0] = strlen(command);
    argv[1] = (const char *)name.data;
    lens[1] = name.len;
    for (struct reader r = reader_of(more); reader_left(&r) != 0; argc++) {
        struct slice word = reader_lslice(&r);

        argv[argc] = (const char *)word.data;
        lens[argc] = word.len;
    }
    if (s->redis == NULL)
        s->redis = client_connect(s->options, true, &code);
    freeReplyObject(s->reply);
    s->reply = s->redis == NULL ? NULL : redisCommandArgv(s->redis, argc, argv, lens);
    mem_free(argv);
    mem_free(lens);
    return s->reply != NULL && s->reply->type != REDIS_REPLY_ERROR;
}

static bool ask(struct server *s, const char *command, struct slice name)
{
    return call(s, command, name, SLICE_LIT(""));
}

static const char *error_of(const struct server *s)
{
    return s->reply == NULL ? "the connection failed" : s->reply->str;
}

static bool error_has(const struct server *s, const char *text)
{
    return strcasestr(error_of(s), text) != NULL;
}

/* The text depends on the version of Redis. */
static bool is_not_found(const struct server *s)
{
    return error_has(s, "no such index") || error_has(s, "unknown index") ||
           error_has(s, "INDEX_NOT_FOUND") || error_has(s, "does not exist");
}

static void server_fini(struct server *s)
{
    freeReplyObject(s->reply);
    redisFree(s->redis);
}

static void print_once(struct sync *y, const char *what, struct slice name, const char *detail)
{
    char *shown_name = render_name(name), *shown_detail = render_name(slice_str(detail));
    char *line = mem_printf("gomsgctl: %s: %s (%s)\n", what, shown_name, shown_detail);

    if (names_add_key(&y->copy->printed, 0, slice_str(line)))
        fputs(line, stderr);
    mem_free(line);
    mem_free(shown_name);
    mem_free(shown_detail);
}

static bool fail(struct sync *y, const char *what, struct slice name, const char *why)
{
    y->copy->incomplete = true;
    print_once(y, what, name, why);
    return false;
}

/* ---- reading the source ---- */

static bool read_info(struct sync *y, struct server *source, struct slice name)
{
    if (ask(source, "FT.INFO", name))
        return true;
    if (is_not_found(source))
        return false;
    y->partial = true;
    return fail(y, "search index or alias not read", name, error_of(source));
}

static void read_index(struct sync *y, struct server *source, struct slice name)
{
    struct buf definition = {0}, why = {0};
    bool converted;

    if (find(y->indexes, name) != NULL || !read_info(y, source, name))
        return;
    converted = index_definition_from_info(source->reply, true, &definition, &why);
    set(y->indexes, name, converted ? buf_slice(&definition) : SLICE_NONE);
    buf_clear(&definition);
    if (converted && index_definition_from_info(source->reply, false, &definition, &why))
        set(y->comparable, name, buf_slice(&definition));
    buf_put_u8(&why, 0);
    if (!converted)
        fail(y, "search index not copied", name, (const char *)why.data);
    if (ask(source, "FT.SYNDUMP", name) && source->reply->elements != 0)
        fail(y, "synonyms of search index not copied", name, "synonyms are not supported");
    if (ask(source, "FT.ALIASLIST", name))
        for (size_t i = 0; i < source->reply->elements; i++)
            names_add_key(&y->copy->candidates, 0, text_of(source->reply->element[i]));
    else if (!y->copy->has_rdb_names)
        print_once(y, "aliases of search index not copied", name, "the source does not list them");
    buf_fini(&definition);
    buf_fini(&why);
}

/* FT.INFO of an alias shows the name of its index. */
static void read_aliases(struct sync *y, struct server *source)
{
    for (struct reader r = reader_of(buf_slice(&y->copy->candidates.all));
         reader_left(&r) != 0 && !y->partial;) {
        struct slice name, index;
        uint32_t db;

        names_split_key(reader_lslice(&r), &db, &name);
        if (find(y->indexes, name) != NULL || find(y->aliases, name) != NULL || !read_info(y, source, name))
            continue;
        index = text_of(index_info_member(source->reply, "index_name"));
        if (!slice_eq(index, name))
            set(y->aliases, name, index);
    }
}

static void read_source(struct sync *y, const struct ctl_options *o)
{
    struct server source = {.options = o};

    if (ask(&source, "FT._LIST", SLICE_NONE)) {
        redisReply *list = source.reply;

        source.reply = NULL;
        for (size_t i = 0; i < list->elements; i++)
            read_index(y, &source, text_of(list->element[i]));
        freeReplyObject(list);
        read_aliases(y, &source);
    } else {
        y->partial = true;
        if (!error_has(&source, "unknown command") || y->copy->candidates.index.count != 0)
            fail(y, "search indexes not copied", SLICE_LIT("FT._LIST failed"), error_of(&source));
    }
    server_fini(&source);
}

/* ---- writing the target ---- */

static bool drop(struct sync *y, const char *command, json_t *copied, struct slice name)
{
    if (!ask(&y->target, command, name) && !is_not_found(&y->target))
        return fail(y, "search index or alias not dropped", name, error_of(&y->target));
    json_object_deln(copied, (const char *)name.data, name.len);
    return true;
}

static void drop_missing(struct sync *y, const char *command, json_t *copied, const json_t *current)
{
    for (void *at = json_object_iter(copied), *next; at != NULL && !y->partial; at = next) {
        next = json_object_iter_next(copied, at);
        if (find(current, name_at(at)) == NULL)
            drop(y, command, copied, name_at(at));
    }
}

static bool target_has(struct sync *y, struct slice name)
{
    struct buf found = {0}, why = {0};
    bool same = ask(&y->target, "FT.INFO", name) &&
                slice_eq(text_of(index_info_member(y->target.reply, "index_name")), name) &&
                index_definition_from_info(y->target.reply, false, &found, &why) &&
                slice_eq(buf_slice(&found), get(y->comparable, name));

    buf_fini(&found);
    buf_fini(&why);
    return same;
}

static bool add_fields(struct sync *y, struct slice name, struct slice old, struct slice definition)
{
    struct buf more = {0};
    bool ok;

    if (!slice_begins_with(definition, old))
        return false;
    buf_put_lslice(&more, SLICE_LIT("SCHEMA"));
    buf_put_lslice(&more, SLICE_LIT("ADD"));
    buf_put(&more, definition.data + old.len, definition.len - old.len);
    ok = call(&y->target, "FT.ALTER", name, buf_slice(&more));
    buf_fini(&more);
    return ok;
}

static bool create(struct sync *y, struct slice name, struct slice definition)
{
    if (call(&y->target, "FT.CREATE", name, definition)) {
        print_once(y, "search index created", name,
                   "FT.INFO may omit EF_RUNTIME, EPSILON, PHONETIC and TEMPORARY, which are then not copied");
        return true;
    }
    if (!error_has(&y->target, "already exists"))
        return fail(y, "search index not copied", name, error_of(&y->target));
    return target_has(y, name) ||
           fail(y, "search index not copied", name, "this server keeps its different index of that name");
}

static void write_index(struct sync *y, struct slice name)
{
    struct slice old = get(y->copy->indexes, name), definition = get(y->indexes, name);
    bool ok;

    if (definition.data == NULL || slice_eq(old, definition))
        return;
    if (old.data == NULL)
        ok = create(y, name, definition);
    else /* a parallel import of another master may have made the change */
        ok = add_fields(y, name, old, definition) || target_has(y, name) ||
             (drop(y, "FT.DROPINDEX", y->copy->indexes, name) && create(y, name, definition));
    if (ok)
        set(y->copy->indexes, name, definition);
}

static void write_alias(struct sync *y, struct slice alias)
{
    const char *command = find(y->copy->aliases, alias) != NULL ? "FT.ALIASUPDATE" : "FT.ALIASADD";
    struct slice index = get(y->aliases, alias);
    struct buf more = {0};
    bool exists = ask(&y->target, "FT.INFO", alias) &&
                  slice_eq(text_of(index_info_member(y->target.reply, "index_name")), index);

    buf_put_lslice(&more, index);
    if (exists || call(&y->target, command, alias, buf_slice(&more)))
        set(y->copy->aliases, alias, index);
    else
        fail(y, "search alias not copied", alias, error_of(&y->target));
    buf_fini(&more);
}

void index_copy_sync(struct index_copy *c, const struct ctl_options *const *sources, size_t count,
                     const struct ctl_options *target)
{
    struct sync y = {.copy = c,
                     .target.options = target,
                     .comparable = json_object(),
                     .indexes = json_object(),
                     .aliases = json_object()};

    c->incomplete = false;
    for (size_t i = 0; i < count; i++)
        read_source(&y, sources[i]);
    drop_missing(&y, "FT.ALIASDEL", c->aliases, y.aliases);
    drop_missing(&y, "FT.DROPINDEX", c->indexes, y.indexes);
    for (void *at = json_object_iter(y.indexes); at != NULL; at = json_object_iter_next(y.indexes, at))
        write_index(&y, name_at(at));
    for (void *at = json_object_iter(y.aliases); at != NULL; at = json_object_iter_next(y.aliases, at))
        write_alias(&y, name_at(at));
    server_fini(&y.target);
    json_decref(y.comparable);
    json_decref(y.indexes);
    json_decref(y.aliases);
}

void index_copy_init(struct index_copy *c)
{
    *c = (struct index_copy){.indexes = json_object(), .aliases = json_object()};
}

void index_copy_fini(struct index_copy *c)
{
    json_decref(c->indexes);
    json_decref(c->aliases);
    names_fini(&c->candidates);
    names_fini(&c->printed);
}

void index_warn_not_exported(const struct ctl_options *o)
{
    struct server s = {.options = o};
    bool listed = ask(&s, "FT._LIST", SLICE_NONE);

    if (!listed && error_has(&s, "NOPERM"))
        fputs("gomsgctl: search index definitions are not exported, and this user cannot list them\n",
              stderr);
    for (size_t i = 0; listed && i < s.reply->elements; i++) {
        char *name = render_name(text_of(s.reply->element[i]));

        fprintf(stderr, "gomsgctl: search index not exported: %s (run FT.CREATE on Redis)\n", name);
        mem_free(name);
    }
    server_fini(&s);
}
