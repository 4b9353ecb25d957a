/* COMMAND and its subcommands: the table as clients read it. https://redis.io/commands/command */
#include <ctype.h>
#include <stdio.h>

#include "base/err.h"
#include "protocols/resp/command_syntax.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/modules/modules.h"
#include "protocols/resp/primary/sentinel.h"

static bool is_top(const struct exec *x, const struct command *c)
{
    return c->container < 0 && !sentinel_hides(x->s, c);
}

/* Answers the words of a text, separated by blanks or commas, as a set; `put` writes each. */
static void reply_words(struct reply *r, struct slice text, void (*put)(struct reply *r, struct slice word))
{
    size_t at = reply_deferred_begin(r), n = 0;

    for (size_t i = 0; i < text.len; i++) {
        size_t begin = i;

        while (i < text.len && text.data[i] != ' ' && text.data[i] != ',')
            i++;
        if (i > begin) {
            put(r, slice_of(text.data + begin, i - begin));
            n++;
        }
    }
    reply_deferred_set(r, at, n);
}

static void put_status(struct reply *r, struct slice word)
{
    buf_put_u8(r->out, '+');
    buf_put_slice(r->out, word);
    REPLY_LIT(r, "\r\n");
}

static void put_bulk(struct reply *r, struct slice word)
{
    reply_bulk(r, word);
}

static void reply_flags(struct reply *r, const struct command *c)
{
    reply_set(r, (size_t)__builtin_popcount(c->flags & (CMD_OURS - 1)));
    for (unsigned bit = 0; command_flag_name(bit) != NULL; bit++)
        if (c->flags & (1u << bit))
            reply_simple(r, command_flag_name(bit));
}

static void reply_acl(struct reply *r, const struct command *c)
{
    reply_set(r, (size_t)__builtin_popcount(c->acl));
    for (unsigned bit = 0; command_acl_name(bit) != NULL; bit++) {
        if (c->acl & (1u << bit)) {
            REPLY_LIT(r, "+@");
            buf_put_str(r->out, command_acl_name(bit));
            REPLY_LIT(r, "\r\n");
        }
    }
}

/* One part of the keys: its type and three numbers. It begins at an index or, with a keyword, behind that, which is
 * looked for from the index on. */
static void reply_spec(struct reply *r, struct slice flags, const char *keyword, int index, bool counted,
                       const char *const names[3], const int numbers[3])
{
    reply_map(r, 3);
    reply_bulk_str(r, "flags");
    reply_words(r, flags, put_status);
    reply_bulk_str(r, "begin_search");
    reply_map(r, 2);
    reply_bulk_str(r, "type");
    reply_bulk_str(r, keyword != NULL ? "keyword" : "index");
    reply_bulk_str(r, "spec");
    reply_map(r, keyword != NULL ? 2 : 1);
    if (keyword != NULL) {
        reply_bulk_str(r, "keyword");
        reply_bulk_str(r, keyword);
    }
    reply_bulk_str(r, keyword != NULL ? "startfrom" : "index");
    reply_int(r, index);
    reply_bulk_str(r, "find_keys");
    reply_map(r, 2);
    reply_bulk_str(r, "type");
    reply_bulk_str(r, counted ? "keynum" : "range");
    reply_bulk_str(r, "spec");
    reply_map(r, 3);
    for (int i = 0; i < 3; i++) {
        reply_bulk_str(r, names[i]);
        reply_int(r, numbers[i]);
    }
}

static const char *const range_names[] = {"lastkey", "keystep", "limit"};

static void reply_range(struct reply *r, struct slice flags, int first, int last, int step)
{
    reply_spec(r, flags, NULL, first, false, range_names, (int[]){last < 0 ? last : last - first, step, 0});
}

static void reply_key_specs(struct reply *r, const struct command *c)
{
    static const char *const counted[] = {"keynumidx", "firstkey", "keystep"};
    bool split = strchr(c->key_flags, ';') != NULL && c->last != KEYS_OF_SORT; /* STORE may stand anywhere */
    struct slice others = command_key_flags(c, split || c->last != KEYS_OF_SORT ? UINT32_MAX : (uint32_t)c->first);
    int first = c->first;

    if (first == 0) {
        reply_set(r, 0);
        return;
    }
    if (c->last == KEYS_OF_RADIUS) {
        reply_set(r, 3);
        reply_range(r, command_key_flags(c, (uint32_t)first), first, first, 1);
        reply_spec(r, others, "STORE", -c->arity, false, range_names, (int[]){0, 1, 0});
        reply_spec(r, others, "STOREDIST", -c->arity, false, range_names, (int[]){0, 1, 0});
        return;
    }
    if (c->last == KEYS_OF_MIGRATE) {
        reply_set(r, 2);
        reply_range(r, others, first, first, 1);
        reply_spec(r, SLICE_LIT("RW access delete incomplete"), "KEYS", -2, false, range_names, (int[]){-1, 1, 0});
        return;
    }
    reply_set(r, 1 + split);
    if (split) {
        reply_range(r, command_key_flags(c, (uint32_t)first), first, first, 1);
        first += c->step;
    }
    if (c->last == KEYS_OF_STREAMS)
        reply_spec(r, others, "STREAMS", first, false, range_names, (int[]){-1, 1, 2});
    else if (c->last == KEYS_COUNTED || c->last == KEYS_ONE_AND_COUNTED)
        reply_spec(r, others, NULL, first, true, counted, (int[]){0, 1, c->step});
    else
        reply_range(r, others, first, c->last == KEYS_OF_SORT ? first : c->last, c->step);
}

static unsigned count_subs(const struct command *c)
{
    unsigned n = 0;

    for (int i = c->id + 1; i < COMMANDS && command_table[i].container == c->id; i++)
        n++;
    return n;
}

/* Their place is told by an argument or a word. */
static bool has_moving_keys(const struct command *c)
{
    return c->last == KEYS_COUNTED || c->last == KEYS_OF_STREAMS;
}

static void reply_info(struct reply *r, const struct command *c)
{
    reply_array(r, 10);
    reply_bulk_str(r, c->fullname);
    reply_int(r, c->arity);
    reply_flags(r, c);
    reply_int(r, has_moving_keys(c) ? 0 : c->first);
    reply_int(r, has_moving_keys(c) ? 0 : c->last > KEYS_COUNTED ? c->first : c->last);
    reply_int(r, has_moving_keys(c) ? 0 : c->step);
    reply_acl(r, c);
    reply_words(r, slice_str(c->tips), put_bulk);
    reply_key_specs(r, c);
    reply_array(r, count_subs(c));
    for (int i = c->id + 1; i < COMMANDS && command_table[i].container == c->id; i++)
        reply_info(r, &command_table[i]);
}

static unsigned count_top(const struct exec *x)
{
    unsigned n = 0;

    for (int i = 0; i < COMMANDS; i++)
        n += is_top(x, &command_table[i]);
    return n;
}

/* "get" or "client|list". */
static const struct command *find_full(struct slice name)
{
    const uint8_t *bar = memchr(name.data, '|', name.len);
    const struct command *c;

    if (bar == NULL)
        return command_find(name);
    c = command_find(slice_of(name.data, (size_t)(bar - name.data)));
    return c == NULL ? NULL
                     : command_find_sub(c, slice_of(bar + 1, name.len - (size_t)(bar - name.data) - 1));
}

void cmd_command(struct exec *x)
{
    reply_array(&x->r, count_top(x));
    for (int i = 0; i < COMMANDS; i++)
        if (is_top(x, &command_table[i]))
            reply_info(&x->r, &command_table[i]);
}

void cmd_command_count(struct exec *x)
{
    reply_int(&x->r, count_top(x));
}

void cmd_command_info(struct exec *x)
{
    if (x->argc == 2) {
        cmd_command(x);
        return;
    }
    reply_array(&x->r, x->argc - 2);
    for (uint32_t i = 2; i < x->argc && !reply_starves(&x->r, 0); i++) {
        const struct command *c = find_full(x->argv[i]);

        if (c != NULL && !sentinel_hides(x->s, c))
            reply_info(&x->r, c);
        else
            reply_null(&x->r);
    }
}

static void reply_docs(struct reply *r, const struct command *c)
{
    size_t at = reply_deferred_begin(r);
    size_t pairs = 4, args_at;
    unsigned subs = count_subs(c), args = 0;

    reply_bulk_str(r, "summary");
    reply_bulk_str(r, c->summary != NULL ? c->summary : "");
    reply_bulk_str(r, "since");
    reply_bulk_str(r, c->since);
    reply_bulk_str(r, "group");
    reply_bulk_str(r, c->group);
    reply_bulk_str(r, "complexity");
    reply_bulk_str(r, c->complexity);
    args_at = r->out->len;
    reply_bulk_str(r, "arguments");
    if (command_syntax_reply(r, c->syntax, &args) && args > 0)
        pairs++;
    else
        r->out->len = args_at;
    if (subs > 0) {
        pairs++;
        reply_bulk_str(r, "subcommands");
        reply_map(r, subs);
        for (int i = c->id + 1; i < COMMANDS && command_table[i].container == c->id; i++) {
            reply_bulk_str(r, command_table[i].fullname);
            reply_docs(r, &command_table[i]);
        }
    }
    reply_deferred_map(r, at, pairs);
}

void cmd_command_docs(struct exec *x)
{
    size_t at = reply_deferred_begin(&x->r), n = 0;

    for (int i = 0; x->argc == 2 && i < COMMANDS; i++) {
        if (!is_top(x, &command_table[i]))
            continue;
        reply_bulk_str(&x->r, command_table[i].fullname);
        reply_docs(&x->r, &command_table[i]);
        n++;
    }
    for (uint32_t i = 2; i < x->argc && !reply_starves(&x->r, 0); i++) {
        const struct command *c = find_full(x->argv[i]);

        if (c == NULL || sentinel_hides(x->s, c))
            continue;
        reply_bulk_str(&x->r, c->fullname);
        reply_docs(&x->r, c);
        n++;
    }
    reply_deferred_map(&x->r, at, n);
}

static void list_matching(struct exec *x, const struct command *c, size_t *n, uint32_t acl,
                          struct slice pattern)
{
    if (!sentinel_hides(x->s, c) && (acl == 0 || (c->acl & acl)) &&
        (pattern.data == NULL || slice_glob(pattern, slice_str(c->fullname), true))) {
        reply_bulk_str(&x->r, c->fullname);
        ++*n;
    }
}

void cmd_command_list(struct exec *x)
{
    size_t at = reply_deferred_begin(&x->r), n = 0;
    struct slice pattern = SLICE_NONE;
    uint32_t acl = 0;
    bool none = false, filtered = x->argc == 5;

    if (x->argc != 2 && (x->argc != 5 || !exec_arg_is(x, 2, "filterby"))) {
        exec_syntax_error(x);
        return;
    }
    if (filtered && exec_arg_is(x, 3, "module")) {
        acl = module_acl_category(x->argv[4]);
        none = acl == 0;
    } else if (filtered && exec_arg_is(x, 3, "aclcat")) {
        acl = command_acl_parse(x->argv[4]);
        none = acl == 0;
    } else if (filtered && exec_arg_is(x, 3, "pattern")) {
        pattern = x->argv[4];
    } else if (filtered) {
        exec_syntax_error(x);
        return;
    }
    for (int i = 0; !none && i < COMMANDS; i++)
        list_matching(x, &command_table[i], &n, acl, pattern);
    reply_deferred_array(&x->r, at, n);
}

static void reply_keys(struct exec *x, bool with_flags)
{
    const struct command *c = command_resolve(x->argv + 2, x->argc - 2);
    struct command_keys keys;
    size_t at, n = 0;

    if (c == NULL) {
        reply_error(&x->r, "ERR Invalid command specified");
        return;
    }
    if (c->first == 0) {
        reply_error(&x->r, "ERR The command has no key arguments");
        return;
    }
    if (!command_arity_ok(c, x->argc - 2)) {
        reply_error(&x->r, "ERR Invalid number of arguments specified for command");
        return;
    }
    if (!command_keys(c, x->argv + 2, x->argc - 2, &keys) || (c->last == KEYS_ONE_AND_COUNTED && keys.alone == 0)) {
        if (c->flags & CMD_NO_MANDATORY_KEYS) {
            reply_array(&x->r, 0);
            return;
        }
        reply_error(&x->r, "ERR Invalid arguments specified for command");
        return;
    }
    at = reply_deferred_begin(&x->r);
    EACH_KEY(i, &keys) {
        if (with_flags)
            reply_array(&x->r, 2);
        reply_bulk(&x->r, x->argv[2 + i]);
        if (with_flags)
            reply_words(&x->r, command_key_flags_of(c, x->argv + 2, x->argc - 2, i), put_status);
        n++;
    }
    reply_deferred_array(&x->r, at, n);
}

void cmd_command_getkeys(struct exec *x)
{
    reply_keys(x, false);
}

void cmd_command_getkeysandflags(struct exec *x)
{
    reply_keys(x, true);
}

/* <CONTAINER> HELP: the subcommands with their syntax and summary, made from the table. */
void cmd_help(struct exec *x)
{
    const struct command *top = &command_table[x->cmd->container];
    size_t at = reply_deferred_begin(&x->r), n = 1;
    char line[512], upper[64];

    for (size_t i = 0; i <= top->name_len; i++)
        upper[i] = (char)toupper((unsigned char)top->name[i]);
    snprintf(line, sizeof(line), "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:", upper);
    reply_simple(&x->r, line);
    for (int i = top->id + 1; i < COMMANDS && command_table[i].container == top->id; i++) {
        const struct command *c = &command_table[i];

        for (size_t k = 0; k <= c->name_len; k++)
            upper[k] = (char)toupper((unsigned char)c->name[k]);
        snprintf(line, sizeof(line), "%s%s%s", upper, c->syntax[0] != '\0' ? " " : "", c->syntax);
        reply_simple(&x->r, line);
        snprintf(line, sizeof(line), "    %s", c->summary);
        reply_simple(&x->r, line);
        n += 2;
    }
    reply_deferred_array(&x->r, at, n);
}
