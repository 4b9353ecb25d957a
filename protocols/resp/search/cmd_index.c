/* The commands that change indexes and aliases. Each is checked against the current topology when it is
 * proposed, and again if another change came first. */
#include "base/mem.h"
#include "protocols/resp/keyspace_events.h"
#include "protocols/resp/search/private.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/topology_propose.h"

struct edit;
/* Appends the next command. Appends nothing at the end, or with an error. */
typedef void edit_fn(struct edit *e, const struct topology *v, struct buf *out);

struct edit {
    struct change_source source;
    struct change *change;
    edit_fn *build;
    struct buf name;
    struct buf argument; /* lslices of a schema, or an alias */
    uint64_t id;         /* of the index that the user was authorized for */
    uint64_t former_id;  /* the same for the index that has the alias; 0: none */
    bool is_last, is_done;
    struct search_error error;
};

static enum change_step next_command(struct change_source *source, struct buf *out, struct buf *why)
{
    struct edit *e = CONTAINER_OF(source, struct edit, source);

    (void)why; /* clients match these messages, which have no "ERR" */
    e->is_last = true;
    if (!e->is_done)
        e->build(e, topology_view(e->change->w->front->o.topology), out);
    if (search_failed(&e->error)) {
        bool is_current = partitions_view_is_current(e->change->w->front->o.partitions);

        buf_clear(&e->change->answer);
        reply_error(&(struct reply){.out = &e->change->answer},
                    is_current ? e->error.text : REPLY_VIEW_OUTDATED);
    }
    return out->len != 0 ? CHANGE_PROPOSE : CHANGE_DONE;
}

static void command_applied(struct change_source *source)
{
    struct edit *e = CONTAINER_OF(source, struct edit, source);

    e->is_done = e->is_last;
}

static void edit_free(struct change_source *source)
{
    struct edit *e = CONTAINER_OF(source, struct edit, source);

    buf_fini(&e->name);
    buf_fini(&e->argument);
    mem_free(e);
}

static struct edit *edit_new(struct exec *x, edit_fn *build, const struct search_definition *of)
{
    struct edit *e = mem_alloc(sizeof(*e));

    *e = (struct edit){.source = {.next = next_command, .applied = command_applied, .free = edit_free},
                       .change = change_new(x),
                       .build = build,
                       .id = of->id};
    buf_put_slice(&e->name, of->name);
    e->change->source = &e->source;
    reply_ok(&(struct reply){.out = &e->change->answer});
    return e;
}

static bool find_index(struct edit *e, const struct topology *v, struct search_definition *ret)
{
    struct slice name = buf_slice(&e->name);

    return (search_definition_find(v, name, ret) && ret->id == e->id) ||
           search_fail(&e->error, SEARCH_NO_INDEX, SEARCH_QUOTE(name));
}

static bool check_name(struct exec *x, struct slice name)
{
    struct search_error e = {0};

    if (!search_within(&e, SEARCH_LIMIT_NAME_BYTES, name.len))
        reply_error(&x->r, e.text);
    return !search_failed(&e);
}

/* ---- FT.CREATE and FT.ALTER ---- */

static void build_create(struct edit *e, const struct topology *v, struct buf *out)
{
    struct search_definition d = {buf_slice(&e->name), buf_slice(&e->argument), e->id,
                                  (uint8_t)database_of(e->change->w->front, 0)},
                             other;

    if (search_definition_resolve(v, d.name, &other))
        search_fail(&e->error, "Index already exists");
    else if (search_within(&e->error, SEARCH_LIMIT_INDEXES, search_list_indexes(v, NULL) + 1))
        search_cmd_index(out, v, d.name, &d);
}

static bool check_schema(struct exec *x, struct slice arguments)
{
    struct search_error e = {0};
    struct search_schema *s = search_schema_new(arguments, &e);
    bool allowed = s != NULL && ft_authorize(x, s, MAY_READ | MAY_WRITE);

    if (s == NULL)
        reply_error(&x->r, e.text);
    search_schema_free(s);
    return allowed;
}

void cmd_ft_create(struct exec *x)
{
    struct search_definition d = {.name = x->argv[1]};
    struct edit *e;

    if (ft_view(x) == NULL || !check_name(x, d.name))
        return;
    if (session_database(x->s) != 0) {
        reply_error(&x->r, "Cannot create index on db != 0");
        return;
    }
    rand_secure(&d.id, sizeof(d.id));
    d.id |= 1;
    e = edit_new(x, build_create, &d);
    if (ft_put_arguments(x, 2, &e->argument) && check_schema(x, buf_slice(&e->argument)))
        change_start(x, e->change);
    else
        change_free(e->change);
}

/* The added arguments must be fields by themselves, and stay that after the last field's options. */
static void check_addition(struct edit *e, struct slice old, struct slice all)
{
    struct search_schema *before = search_schema_new(old, &e->error),
                         *after = search_schema_new(all, &e->error);
    struct reader added = reader_of(buf_slice(&e->argument));
    struct slice first = reader_lslice(&added);

    if (after != NULL && (after->field_count == before->field_count ||
                          !slice_eq(after->fields[before->field_count].path.text, first)))
        search_fail(&e->error, "Invalid field name `%.*s`", SEARCH_QUOTE(first));
    search_schema_free(before);
    search_schema_free(after);
}

static void build_alter(struct edit *e, const struct topology *v, struct buf *out)
{
    struct search_definition d;
    struct buf all = {0};

    if (!find_index(e, v, &d))
        return;
    buf_put_slice(&all, d.arguments);
    buf_put_slice(&all, buf_slice(&e->argument));
    check_addition(e, d.arguments, buf_slice(&all));
    d.arguments = buf_slice(&all);
    if (!search_failed(&e->error))
        search_cmd_index(out, v, d.name, &d);
    buf_fini(&all);
}

/* NULL: an error was written. */
static struct edit *edit_index(struct exec *x, struct slice name, edit_fn *build)
{
    struct catalog_entry *entry = ft_open(x, name, MAY_READ | MAY_WRITE);
    struct edit *e = entry == NULL ? NULL : edit_new(x, build, &entry->definition);

    catalog_entry_unref(entry);
    return e;
}

void cmd_ft_alter(struct exec *x)
{
    struct edit *e;

    if (exec_arg_is(x, 2, "SKIPINITIALSCAN"))
        reply_error(&x->r, "ERR SKIPINITIALSCAN is not implemented for FT.ALTER");
    else if (!exec_arg_is(x, 2, "SCHEMA") || !exec_arg_is(x, 3, "ADD"))
        reply_error(&x->r, "ALTER must be followed by SCHEMA ADD");
    else if ((e = edit_index(x, x->argv[1], build_alter)) == NULL)
        return;
    else if (ft_put_arguments(x, 4, &e->argument))
        change_start(x, e->change);
    else
        change_free(e->change);
}

/* ---- aliases ---- */

static void build_alias(struct edit *e, const struct topology *v, struct buf *out)
{
    struct slice alias = buf_slice(&e->argument);
    struct search_definition d, other;

    if (search_definition_find(v, alias, &other))
        search_fail(&e->error, "Alias conflicts with an existing index name");
    else if (search_alias_find(v, alias, &other) && other.id != e->former_id)
        search_fail(&e->error, "Alias already exists");
    else if (find_index(e, v, &d) && search_within(&e->error, SEARCH_LIMIT_ALIASES,
                                                   search_list_aliases(v, NULL, NULL) + (e->former_id == 0)))
        search_cmd_alias(out, v, alias, &d);
}

static void build_alias_deletion(struct edit *e, const struct topology *v, struct buf *out)
{
    struct search_definition d;

    if (search_alias_find(v, buf_slice(&e->argument), &d) && d.id == e->id)
        search_cmd_alias(out, v, buf_slice(&e->argument), NULL);
    else
        search_fail(&e->error, "Alias does not exist");
}

static void start_alias(struct exec *x, struct slice index, edit_fn *build, uint64_t former_id)
{
    struct edit *e = check_name(x, x->argv[1]) ? edit_index(x, index, build) : NULL;

    if (e == NULL)
        return;
    e->former_id = former_id;
    buf_put_slice(&e->argument, x->argv[1]);
    change_start(x, e->change);
}

void cmd_ft_aliasadd(struct exec *x)
{
    start_alias(x, x->argv[2], build_alias, 0);
}

void cmd_ft_aliasupdate(struct exec *x)
{
    const struct topology *v = ft_view(x);
    struct catalog_entry *former = NULL;
    struct search_definition d;

    if (v != NULL && (!search_alias_find(v, x->argv[1], &d) ||
                      (former = ft_open(x, d.name, MAY_READ | MAY_WRITE)) != NULL))
        start_alias(x, x->argv[2], build_alias, former != NULL ? former->definition.id : 0);
    catalog_entry_unref(former);
}

void cmd_ft_aliasdel(struct exec *x)
{
    const struct topology *v = ft_view(x);
    struct search_definition d;

    if (v != NULL && search_alias_find(v, x->argv[1], &d))
        start_alias(x, d.name, build_alias_deletion, 0);
    else if (v != NULL && exec_view_is_current(x))
        reply_error(&x->r, "Alias does not exist");
}

/* ---- dropping ---- */

/* Appends the deletion of one of its aliases, or else of the index. True: the latter. */
static bool put_next_deletion(struct buf *out, const struct topology *v, const struct search_definition *d)
{
    struct buf aliases = {0};
    bool is_last = search_list_aliases(v, d, &aliases) == 0;
    struct reader r = reader_of(buf_slice(&aliases));

    if (is_last)
        search_cmd_index(out, v, d->name, NULL);
    else
        search_cmd_alias(out, v, reader_lslice(&r), NULL);
    buf_fini(&aliases);
    return is_last;
}

static void build_drop(struct edit *e, const struct topology *v, struct buf *out)
{
    struct search_definition d;

    if (find_index(e, v, &d))
        e->is_last = put_next_deletion(out, v, &d);
}

static void drop_emptied(struct ft_call *c, struct exec *x)
{
    change_start(x, edit_new(x, build_drop, &c->scatter.task.entry->definition)->change);
}

/* The documents go first, so that a client can repeat a command that failed halfway. */
static void drop(struct exec *x, const char *option, bool deletes_by_default)
{
    static const struct ft_call_ops ops = {SEARCH_TASK_DELETE, NULL, drop_emptied};
    bool has_option = x->argc > 2 && x->argv[2].len != 0; /* old clients send an empty argument */
    struct catalog_entry *entry;
    struct edit *e;

    if (x->argc > 3 || (has_option && !exec_arg_is(x, 2, option)))
        reply_errorf(&x->r, "Unknown argument `%.*s`", SEARCH_QUOTE(x->argv[x->argc - 1]));
    else if (has_option == deletes_by_default && (e = edit_index(x, x->argv[1], build_drop)) != NULL)
        change_start(x, e->change);
    else if (has_option != deletes_by_default &&
             (entry = ft_open(x, x->argv[1], MAY_READ | MAY_WRITE)) != NULL)
        ft_call_start(x, &ops, entry, (struct buf){0});
}

void cmd_ft_dropindex(struct exec *x)
{
    drop(x, "DD", false);
}

void cmd_ft_drop(struct exec *x)
{
    drop(x, "KEEPDOCS", true);
}

void resp_front_deleted(struct resp_front *f, const struct kv_ctx *kv, struct slice key)
{
    notify(f, kv, NOTIFY_GENERIC, "del", key);
}

/* `argument` has the id and the name of each index that existed at the flush. */
static void build_drop_all(struct edit *e, const struct topology *v, struct buf *out)
{
    e->is_last = false;
    while (e->argument.len != 0 && out->len == 0) {
        struct reader r = reader_of(buf_slice(&e->argument));
        uint64_t id = reader_be64(&r);
        struct search_definition d;

        if (search_definition_find(v, reader_lslice(&r), &d) && d.id == id)
            (void)put_next_deletion(out, v, &d);
        else
            buf_consume(&e->argument, e->argument.len - reader_left(&r));
    }
    e->change->tries = 0; /* each conflict is another node's progress with the same flush */
}

static bool note_index(struct slice name, struct slice value, void *out)
{
    buf_put_be64(out, search_definition_decode(name, value).id);
    buf_put_lslice(out, name);
    return true;
}

void search_reply_flushed(struct exec *x)
{
    const struct resp_options *o = &x->w->front->o;
    struct buf indexes = {0};
    struct edit *e;

    if (o->search != NULL)
        topo_each_config(topology_view(o->topology), SLICE_LIT(SEARCH_INDEX_SETTING), note_index, &indexes);
    if (indexes.len == 0) {
        reply_ok(&x->r);
        return;
    }
    e = edit_new(x, build_drop_all, &(struct search_definition){0});
    e->argument = indexes;
    if (x->in_exec || x->in_script) { /* these cannot wait */
        change_start_detached(e->change);
        reply_ok(&x->r);
    } else {
        change_start(x, e->change);
    }
}
