#include "protocols/resp/acl/acl_rules.h"

#include <ctype.h>
#include <pthread.h>

#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/topology.h"

#define SYNTAX "Syntax error"
/* The only parameter that a rule can name, because frameworks set it for themselves. */
#define NOTIFY_PARAMETER "notify-keyspace-events"
#define UNKNOWN "Unknown command or category name in ACL"

/* ---- lifecycle ---- */

static void selector_fini(struct acl_selector *s)
{
    buf_fini(&s->cmd_rules);
    buf_fini(&s->first_args);
    buf_fini(&s->keys);
    buf_fini(&s->channels);
}

static struct acl_selector *selector_add(struct acl_rules *r)
{
    r->selectors = mem_realloc(r->selectors, sizeof(r->selectors[0]) * (r->count + 1));
    r->selectors[r->count] = (struct acl_selector){0};
    return &r->selectors[r->count++];
}

static void selectors_keep(struct acl_rules *r, uint32_t n)
{
    while (r->count > n)
        selector_fini(&r->selectors[--r->count]);
}

void acl_rules_init(struct acl_rules *r)
{
    *r = (struct acl_rules){0};
    selector_add(r);
}

void acl_rules_fini(struct acl_rules *r)
{
    selectors_keep(r, 0);
    mem_free(r->selectors);
    buf_fini(&r->passwords);
    access_rights_free(r->rights);
    *r = (struct acl_rules){0};
}

/* ---- commands of a selector ---- */

static bool may_run(const struct acl_selector *s, unsigned id)
{
    return s->commands[id / 64] >> (id % 64) & 1;
}

static void set_one(struct acl_selector *s, unsigned id, bool allow)
{
    uint64_t bit = UINT64_C(1) << (id % 64);

    s->commands[id / 64] = allow ? s->commands[id / 64] | bit : s->commands[id / 64] & ~bit;
}

static void forget_first_args(struct acl_selector *s, unsigned id)
{
    struct buf kept = {0};

    for (struct reader r = reader_of(buf_slice(&s->first_args)); reader_left(&r) > 0;) {
        uint16_t of = reader_be16(&r);
        struct slice arg = reader_lslice(&r);

        if (of == id)
            continue;
        buf_put_be16(&kept, of);
        buf_put_lslice(&kept, arg);
    }
    buf_fini(&s->first_args);
    s->first_args = kept;
}

/* Also sets the subcommands of a container command. */
static void set_command(struct acl_selector *s, const struct command *c, bool allow)
{
    set_one(s, c->id, allow);
    forget_first_args(s, c->id);
    for (int i = c->id + 1; i < COMMANDS && command_table[i].container == c->id; i++)
        set_command(s, &command_table[i], allow);
}

/* Appends a command rule, and drops earlier rules for the same name or its subcommands. */
static void record_rule(struct acl_selector *s, struct slice what, bool allow)
{
    struct buf kept = {0}, word = {0};

    for (size_t i = 0; i < what.len; i++)
        buf_put_u8(&word, (uint8_t)tolower(what.data[i]));
    for (size_t at = 0, len; at < s->cmd_rules.len; at += len + 1) {
        const uint8_t *old = s->cmd_rules.data + at, *blank = memchr(old, ' ', s->cmd_rules.len - at);

        len = blank == NULL ? s->cmd_rules.len - at : (size_t)(blank - old);
        if (len > word.len && memcmp(old + 1, word.data, word.len) == 0 &&
            (len == word.len + 1 || old[word.len + 1] == '|'))
            continue;
        buf_put(&kept, old, len);
        buf_put_u8(&kept, ' ');
    }
    buf_put_u8(&kept, allow ? '+' : '-');
    buf_put_slice(&kept, buf_slice(&word));
    buf_fini(&word);
    buf_fini(&s->cmd_rules);
    s->cmd_rules = kept;
}

static void set_all_commands(struct acl_selector *s, bool allow)
{
    memset(s->commands, allow ? 0xff : 0, sizeof(s->commands));
    s->all_commands = allow;
    buf_clear(&s->cmd_rules);
    buf_clear(&s->first_args);
}

static const char *set_category(struct acl_selector *s, struct slice name, bool allow)
{
    uint32_t category = command_acl_parse(slice_of(name.data + 1, name.len - 1));

    if (category == 0)
        return UNKNOWN;
    for (int i = 0; i < COMMANDS; i++) {
        if (!(command_table[i].acl & category))
            continue;
        if (i == COMMAND_GOMSG) { /* its subcommands are not admin commands and have their own categories */
            set_one(s, COMMAND_GOMSG, allow);
            forget_first_args(s, COMMAND_GOMSG);
        } else {
            set_command(s, &command_table[i], allow);
        }
    }
    record_rule(s, name, allow);
    return NULL;
}

/* "get", "config", "config|get". */
static const struct command *find(struct slice name)
{
    const uint8_t *bar = name.len == 0 ? NULL : memchr(name.data, '|', name.len);
    const struct command *c;

    if (bar == NULL)
        return command_find(name);
    c = command_find(slice_of(name.data, (size_t)(bar - name.data)));
    return c == NULL || !c->has_subcommands
               ? NULL
               : command_find_sub(c, slice_of(bar + 1, (size_t)(name.data + name.len - bar - 1)));
}

bool acl_has_blanks(struct slice s)
{
    for (size_t i = 0; i < s.len; i++)
        if (isspace(s.data[i]) || s.data[i] == 0)
            return true;
    return false;
}

static const char *set_named(struct acl_selector *s, struct slice name, bool allow)
{
    const struct command *c = find(name), *top;
    const uint8_t *bar;
    struct slice arg;

    if (c != NULL) {
        set_command(s, c, allow);
        record_rule(s, slice_str(c->fullname), allow);
        return NULL;
    }
    if (slice_ieq(name, "config|set|" NOTIFY_PARAMETER)) {
        forget_first_args(s, COMMAND_CONFIG_SET);
        if (allow) {
            buf_put_be16(&s->first_args, COMMAND_CONFIG_SET);
            buf_put_lslice(&s->first_args, SLICE_LIT(NOTIFY_PARAMETER));
        }
        record_rule(s, name, allow);
        return NULL;
    }
    bar = name.len == 0 || !allow ? NULL : memrchr(name.data, '|', name.len);
    top = bar == NULL ? NULL : find(slice_of(name.data, (size_t)(bar - name.data)));
    if (top == NULL)
        return UNKNOWN;
    if (top->container >= 0)
        return "Allowing first-arg of a subcommand is not supported";
    arg = slice_of(bar + 1, (size_t)(name.data + name.len - bar - 1));
    if (arg.len == 0 || acl_has_blanks(arg))
        return SYNTAX;
    if (top->handler == NULL)
        return UNKNOWN;
    /* A command that is denied otherwise may be run with this first argument. */
    buf_put_be16(&s->first_args, top->id);
    buf_put_lslice(&s->first_args, arg);
    record_rule(s, name, true);
    return NULL;
}

/* ---- keys and channels of a selector ---- */

static const char *add_keys(struct acl_selector *s, struct slice rule)
{
    unsigned may = 0;
    size_t at = 1;
    struct slice pattern;

    if (s->all_keys)
        return "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have "
               "any "
               "effect. Try 'resetkeys' to start with an empty list of patterns";
    if (rule.data[0] == '~') {
        may = ACL_MAY_READ | ACL_MAY_WRITE;
    } else {
        for (; at < rule.len && rule.data[at] != '~'; at++) {
            unsigned one = toupper(rule.data[at]) == 'R'   ? ACL_MAY_READ
                           : toupper(rule.data[at]) == 'W' ? ACL_MAY_WRITE
                                                           : 0;

            if (one == 0 || (may & one))
                return SYNTAX;
            may |= one;
        }
        if (may == 0 || at == rule.len)
            return SYNTAX;
        at++;
    }
    pattern = slice_of(rule.data + at, rule.len - at);
    if (acl_has_blanks(pattern))
        return SYNTAX;
    for (struct reader r = reader_of(buf_slice(&s->keys)); reader_left(&r) > 0;) {
        uint8_t *known = s->keys.data + (r.p - s->keys.data);

        reader_u8(&r);
        if (slice_eq(reader_lslice(&r), pattern)) {
            *known |= (uint8_t)may;
            return NULL;
        }
    }
    buf_put_u8(&s->keys, (uint8_t)may);
    buf_put_lslice(&s->keys, pattern);
    return NULL;
}

static const char *add_channels(struct acl_selector *s, struct slice pattern)
{
    if (s->all_channels)
        return "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not "
               "have any "
               "effect. Try 'resetchannels' to start with an empty list of channels";
    if (acl_has_blanks(pattern))
        return SYNTAX;
    for (struct reader r = reader_of(buf_slice(&s->channels)); reader_left(&r) > 0;)
        if (slice_eq(reader_lslice(&r), pattern))
            return NULL;
    buf_put_lslice(&s->channels, pattern);
    return NULL;
}

static void set_all_keys(struct acl_selector *s, bool allow)
{
    s->all_keys = allow;
    buf_clear(&s->keys);
}

static void set_all_channels(struct acl_selector *s, bool allow)
{
    s->all_channels = allow;
    buf_clear(&s->channels);
}

static const char *change_selector(struct acl_selector *s, struct slice rule)
{
    const struct slice rest = slice_of(rule.data + 1, rule.len - 1);

    if (slice_ieq(rule, "allkeys") || slice_eq(rule, SLICE_LIT("~*")))
        set_all_keys(s, true);
    else if (slice_ieq(rule, "resetkeys"))
        set_all_keys(s, false);
    else if (slice_ieq(rule, "allchannels") || slice_eq(rule, SLICE_LIT("&*")))
        set_all_channels(s, true);
    else if (slice_ieq(rule, "resetchannels"))
        set_all_channels(s, false);
    else if (slice_ieq(rule, "allcommands") || slice_ieq(rule, "+@all"))
        set_all_commands(s, true);
    else if (slice_ieq(rule, "nocommands") || slice_ieq(rule, "-@all"))
        set_all_commands(s, false);
    else if (acl_databases_is_rule(rule))
        return acl_databases_change(&s->databases, rule);
    else if (rule.data[0] == '~' || rule.data[0] == '%')
        return add_keys(s, rule);
    else if (rule.data[0] == '&')
        return add_channels(s, rest);
    else if (rule.data[0] != '+' && rule.data[0] != '-')
        return SYNTAX;
    else if (rest.len != 0 && rest.data[0] == '@')
        return set_category(s, rest, rule.data[0] == '+');
    else
        return set_named(s, rest, rule.data[0] == '+');
    return NULL;
}

/* Parses "(~cached:* +get)". An invalid rule rejects the selector, unless `lenient` is set. */
static const char *add_selector(struct acl_rules *r, struct slice text, bool lenient)
{
    struct acl_selector *s = selector_add(r);
    const char *wrong = NULL;

    text = slice_of(text.data + 1, text.len - 2);
    for (size_t at = 0, end; at < text.len && wrong == NULL; at = end + 1) {
        struct slice word;

        for (end = at; end < text.len && text.data[end] != ' '; end++)
            ;
        word = slice_of(text.data + at, end - at);
        if (word.len == 0)
            continue;
        /* A word that ends in ')' would be read back as the end of the selector. */
        wrong = word.data[word.len - 1] == ')' ? SYNTAX : change_selector(s, word);
        if (lenient)
            wrong = NULL;
    }
    if (wrong != NULL)
        selectors_keep(r, r->count - 1);
    return wrong;
}

/* ---- rules of the user ---- */

/* The offset of the password in r->passwords, or SIZE_MAX. */
static size_t password_at(const struct acl_rules *r, const char *word)
{
    for (size_t at = 0; at < r->passwords.len; at += TOPO_PASSWORD_WORD)
        if (memcmp(r->passwords.data + at, word, TOPO_PASSWORD_WORD) == 0)
            return at;
    return SIZE_MAX;
}

static const char *change_password(struct acl_rules *r, struct slice rule)
{
    bool hashed = rule.data[0] == '#' || rule.data[0] == '!',
         add = rule.data[0] == '>' || rule.data[0] == '#';
    char word[TOPO_PASSWORD_WORD + 1] = "#";
    size_t at;

    if (hashed) {
        bool ok = rule.len == TOPO_PASSWORD_WORD;

        for (size_t i = 1; i < rule.len && ok; i++)
            ok = (rule.data[i] >= '0' && rule.data[i] <= '9') || (rule.data[i] >= 'a' && rule.data[i] <= 'f');
        if (!ok)
            return "The password hash must be exactly 64 characters and contain only lowercase hexadecimal "
                   "characters";
        memcpy(word + 1, rule.data + 1, rule.len - 1);
    } else {
        topo_password_word(slice_of(rule.data + 1, rule.len - 1), word);
    }
    at = password_at(r, word);
    if (add) {
        r->nopass = false;
        if (at == SIZE_MAX)
            buf_put(&r->passwords, word, TOPO_PASSWORD_WORD);
        return NULL;
    }
    if (at == SIZE_MAX)
        return "The password you are trying to remove from the user does not exist";
    memmove(r->passwords.data + at, r->passwords.data + at + TOPO_PASSWORD_WORD,
            r->passwords.len - at - TOPO_PASSWORD_WORD);
    r->passwords.len -= TOPO_PASSWORD_WORD;
    return NULL;
}

static void forget_passwords(struct acl_rules *r, bool nopass)
{
    r->nopass = nopass;
    r->keeps_password = false;
    buf_clear(&r->passwords);
}

const char *acl_rules_note_edit(struct acl_rules *r, const char *error)
{
    if (error == NULL && r->origin == ACL_INITIAL)
        r->origin = ACL_EDITED;
    return error;
}

const char *acl_rules_change(struct acl_rules *r, struct slice rule)
{
    if (rule.len == 0)
        return NULL;
    if (slice_ieq(rule, "on") || slice_ieq(rule, "off")) {
        r->on = slice_ieq(rule, "on");
    } else if (slice_ieq(rule, "sanitize-payload") || slice_ieq(rule, "skip-sanitize-payload")) {
        r->skips_sanitizing = slice_ieq(rule, "skip-sanitize-payload");
    } else if (slice_ieq(rule, USER_ACL_REDIS_ONLY)) {
        r->redis_only = true;
    } else if (slice_ieq(rule, "nopass") || slice_ieq(rule, "resetpass")) {
        forget_passwords(r, slice_ieq(rule, "nopass"));
    } else if (memchr("><#!", rule.data[0], 4) != NULL) {
        return change_password(r, rule);
    } else if (rule.data[0] == '(' && rule.data[rule.len - 1] == ')') {
        return acl_rules_note_edit(r, add_selector(r, rule, false));
    } else if (slice_ieq(rule, "clearselectors")) {
        selectors_keep(r, 1);
    } else if (slice_ieq(rule, "reset")) {
        acl_rules_fini(r);
        acl_rules_init(r);
    } else {
        return acl_rules_note_edit(r, change_selector(&r->selectors[0], rule));
    }
    return NULL;
}

/* ---- as text ---- */

void acl_rules_read(struct acl_rules *r, struct slice text)
{
    const struct topo_user stored = {.rules = text};

    acl_rules_init(r);
    for (size_t at = 0, end; at < text.len; at = end + 1) {
        bool selector = text.data[at] == '(';

        for (end = at; end < text.len && (text.data[end] != ' ' || (selector && text.data[end - 1] != ')'));
             end++)
            ;
        if (selector)
            (void)add_selector(r, slice_of(text.data + at, end - at), true);
        else
            (void)acl_rules_change(r, slice_of(text.data + at, end - at));
    }
    r->origin = topo_user_has_rule(&stored, SLICE_LIT(USER_ACL_INITIAL))  ? ACL_INITIAL
                : topo_user_has_rule(&stored, SLICE_LIT(USER_ACL_EDITED)) ? ACL_EDITED
                                                                          : ACL_EXPLICIT;
}

void acl_write_commands(const struct acl_selector *s, struct buf *out)
{
    buf_put_str(out, s->all_commands ? "+@all" : "-@all");
    if (s->cmd_rules.len != 0)
        buf_put_u8(out, ' ');
    buf_put_slice(out, buf_slice(&s->cmd_rules));
}

void acl_write_keys(const struct acl_selector *s, struct buf *out)
{
    static const char *const marks[] = {"", "%R~", "%W~", "~"};
    bool first = true;

    if (s->all_keys)
        buf_put_str(out, "~*");
    for (struct reader r = reader_of(buf_slice(&s->keys)); reader_left(&r) > 0; first = false) {
        if (!first)
            buf_put_u8(out, ' ');
        buf_put_str(out, marks[reader_u8(&r)]);
        buf_put_slice(out, reader_lslice(&r));
    }
}

void acl_write_channels(const struct acl_selector *s, struct buf *out)
{
    bool first = true;

    if (s->all_channels)
        buf_put_str(out, "&*");
    for (struct reader r = reader_of(buf_slice(&s->channels)); reader_left(&r) > 0; first = false) {
        buf_put_str(out, first ? "&" : " &");
        buf_put_slice(out, reader_lslice(&r));
    }
}

static void write_selector(const struct acl_selector *s, struct buf *out)
{
    size_t at = out->len;

    acl_write_keys(s, out);
    if (out->len != at)
        buf_put_u8(out, ' ');
    if (!s->all_channels)
        buf_put_str(out, "resetchannels ");
    at = out->len;
    acl_write_channels(s, out);
    if (out->len != at)
        buf_put_u8(out, ' ');
    if (s->databases.limited) { /* Redis would reject alldbs */
        acl_databases_write(&s->databases, out);
        buf_put_u8(out, ' ');
    }
    acl_write_commands(s, out);
}

void acl_rules_write(const struct acl_rules *r, struct buf *out)
{
    buf_put_str(out, r->on ? "on " : "off ");
    if (r->nopass)
        buf_put_str(out, "nopass ");
    if (r->redis_only)
        buf_put_str(out, USER_ACL_REDIS_ONLY " ");
    if (r->origin != ACL_EXPLICIT)
        buf_put_str(out, r->origin == ACL_INITIAL ? USER_ACL_INITIAL " " : USER_ACL_EDITED " ");
    buf_put_str(out, r->skips_sanitizing ? "skip-sanitize-payload " : "sanitize-payload ");
    for (size_t at = 0; at < r->passwords.len; at += TOPO_PASSWORD_WORD) {
        buf_put(out, r->passwords.data + at, TOPO_PASSWORD_WORD);
        buf_put_u8(out, ' ');
    }
    write_selector(&r->selectors[0], out);
    for (uint32_t i = 1; i < r->count; i++) {
        buf_put_str(out, " (");
        write_selector(&r->selectors[i], out);
        buf_put_u8(out, ')');
    }
}

/* ---- permission checks ---- */

/* Maps key flags to operations. A command that uses only a key's type or length needs neither read nor write
 * permission. */
static uint32_t operations_of(struct slice flags)
{
    uint32_t may = 0;

    for (size_t at = 0, end; at < flags.len; at = end + 1) {
        struct slice word;

        for (end = at; end < flags.len && flags.data[end] != ' '; end++)
            ;
        word = slice_of(flags.data + at, end - at);
        if (slice_eq(word, SLICE_LIT("access")))
            may |= MAY_READ;
        else if (slice_eq(word, SLICE_LIT("insert")) || slice_eq(word, SLICE_LIT("update")) ||
                 slice_eq(word, SLICE_LIT("delete")))
            may |= MAY_WRITE;
    }
    return may == 0 ? MAY_DESCRIBE : may;
}

/* Precomputed for each command's first key and its other keys, so that checks parse no flags. */
static uint16_t operations_by_command[COMMANDS][2];

static void read_key_flags(void)
{
    for (int i = 0; i < COMMANDS; i++) {
        const struct command *c = &command_table[i];

        for (uint32_t k = 0; k < 2 && c->first > 0; k++)
            operations_by_command[i][k] =
                (uint16_t)operations_of(command_key_flags(c, (uint32_t)c->first + k));
    }
}

/* Skips command rules: each selector has a bitmap for them. */
static void grant(const struct topo_rule *rule, uint32_t selector, void *arg)
{
    if (rule->kind != RULE_COMMAND)
        access_rights_add(arg, rule, selector);
}

void acl_rules_bind(struct acl_rules *r, const struct topology *v, struct slice user)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    CHECK(pthread_once(&once, read_key_flags) == 0);
    if (v != NULL && user_is_barred_from_redis(v, user)) { /* for the console, and open connections */
        acl_rules_fini(r);
        acl_rules_read(r, SLICE_LIT(ACL_OF_CONFINED));
    }
    access_rights_free(r->rights);
    r->rights = access_rights_new(v, user);
    acl_rules_each(r, user, grant, r->rights);
    access_digest_of_keys(r->rights, 1, &r->digest);
    r->some_keys_denied = access_rights_deny_some(r->rights, RULE_KEY);
    r->some_channels_denied = access_rights_deny_some(r->rights, RULE_CHANNEL);
}

uint32_t acl_operations(const struct command *c, const struct slice *argv, uint32_t argc, uint32_t i,
                        bool of_key)
{
    if (!of_key)
        return c->id == COMMAND_PUBLISH || c->id == COMMAND_SPUBLISH ? MAY_WRITE : MAY_READ;
    if (c->id == COMMAND_SET && argc == 3)
        return MAY_WRITE;
    if (command_key_flags_vary(c))
        return operations_of(command_key_flags_of(c, argv, argc, i));
    return operations_by_command[c->id][i != (uint32_t)c->first];
}

/* The selector and client address for a check. */
struct subject {
    const struct acl_rules *rules;
    uint32_t selector;
    const uint8_t *host;
    uint32_t db;
};

static bool may_use(const struct subject *a, enum rule_kind kind, uint32_t operations, struct slice name,
                    bool is_pattern)
{
    const struct access_request q = {.kind = kind,
                                     .operations = operations,
                                     .name = name,
                                     .host = a->host,
                                     .selector = a->selector + 1,
                                     .is_pattern = is_pattern};

    return access_decide(a->rules->rights, NULL, &q).allowed;
}

static bool has_first_arg(const struct acl_selector *s, unsigned id, struct slice arg)
{
    for (struct reader r = reader_of(buf_slice(&s->first_args)); reader_left(&r) > 0;) {
        bool same = reader_be16(&r) == id;
        struct slice allowed = reader_lslice(&r);

        for (size_t i = 0; i < allowed.len && same; i++)
            same = allowed.len == arg.len && tolower(allowed.data[i]) == tolower(arg.data[i]);
        if (same)
            return true;
    }
    return false;
}

static bool may_run_with(const struct acl_selector *s, const struct command *c, const struct slice *argv,
                         uint32_t argc)
{
    if ((c->flags & CMD_NO_AUTH) || may_run(s, c->id))
        return true;
    if (c->id == COMMAND_CONFIG_SET)
        return argc == 4 && has_first_arg(s, c->id, argv[2]);
    return argc >= 2 && has_first_arg(s, c->id, argv[1]);
}

/* What a command does with keys that no argument names. KEYS and SCAN omit keys instead (acl_rules_show_key). */
static uint32_t operations_on_all_keys(const struct command *c)
{
    switch (c->id) {
    case COMMAND_RANDOMKEY:
    case COMMAND_CLUSTER_GETKEYSINSLOT:
    case COMMAND_MONITOR:
    case COMMAND_SLOWLOG_GET:
    case COMMAND_SYNC:
    case COMMAND_PSYNC:
        return MAY_READ;
    case COMMAND_FLUSHALL:
    case COMMAND_FLUSHDB:
    case COMMAND_SWAPDB:
        return MAY_WRITE;
    case COMMAND_DEBUG:
        return MAY_READ | MAY_WRITE;
    default:
        return 0;
    }
}

/* Channels are arguments 1 to the returned index; 0 means none. Unsubscribing is always allowed. */
static uint32_t last_channel(const struct command *c, uint32_t argc)
{
    switch (c->id) {
    case COMMAND_PUBLISH:
    case COMMAND_SPUBLISH:
        return 1;
    case COMMAND_SUBSCRIBE:
    case COMMAND_PSUBSCRIBE:
    case COMMAND_SSUBSCRIBE:
        return argc - 1;
    default:
        return 0;
    }
}

static enum acl_denied check_selector(const struct subject *a, const struct command *c,
                                      const struct slice *argv, uint32_t argc, uint32_t *ret_at)
{
    const struct acl_selector *s = &a->rules->selectors[a->selector];
    struct command_keys keys;

    *ret_at = 0;
    if (!acl_databases_allow(&s->databases, a->db, c, argv, argc, ret_at))
        return ACL_NO_DATABASE;
    if (!may_run_with(s, c, argv, argc))
        return ACL_NO_COMMAND;
    if (operations_on_all_keys(c) != 0 && !may_use(a, RULE_KEY, operations_on_all_keys(c), RULE_ANY, true))
        return ACL_NO_KEY;
    if ((!s->all_keys || a->rules->some_keys_denied) && command_keys(c, argv, argc, &keys)) {
        EACH_KEY(i, &keys)
        {
            if (!may_use(a, RULE_KEY, acl_operations(c, argv, argc, i, true), argv[i], false)) {
                *ret_at = i;
                return ACL_NO_KEY;
            }
        }
    }
    for (uint32_t i = 1, last = last_channel(c, argc); i <= last; i++) {
        if (!may_use(a, RULE_CHANNEL, acl_operations(c, argv, argc, i, false), argv[i],
                     c->id == COMMAND_PSUBSCRIBE)) {
            *ret_at = i;
            return ACL_NO_CHANNEL;
        }
    }
    return ACL_ALLOWED;
}

bool acl_rules_allow_fast(const struct acl_rules *r, const struct command *c, const struct slice *argv,
                          uint32_t argc)
{
    /* If the key flags depend on options, assume the worst case: read and write. */
    uint32_t operations = !command_key_flags_vary(c)          ? operations_by_command[c->id][0]
                          : c->id == COMMAND_SET && argc == 3 ? MAY_WRITE
                                                              : MAY_READ | MAY_WRITE | MAY_DESCRIBE;

    return c->one_key && argc >= 2 && access_digest_allows(&r->digest, operations, argv[1]) &&
           may_run(r->selectors, c->id) && !r->selectors->databases.limited;
}

enum acl_denied acl_rules_check_in(const struct acl_rules *r, const uint8_t *host, uint32_t db,
                                   const struct command *c, const struct slice *argv, uint32_t argc,
                                   uint32_t *ret_at)
{
    enum acl_denied worst = r->count == 0 ? ACL_NO_COMMAND : ACL_NO_DATABASE;

    *ret_at = 0;
    for (uint32_t i = 0; i < r->count; i++) {
        uint32_t at;
        enum acl_denied d = check_selector(&(struct subject){r, i, host, db}, c, argv, argc, &at);

        if (d == ACL_ALLOWED)
            return d;
        if (d > worst || (d == worst && at > *ret_at)) {
            worst = d;
            *ret_at = at;
        }
    }
    return worst;
}

enum acl_denied acl_rules_check(const struct acl_rules *r, const uint8_t *host, const struct command *c,
                                const struct slice *argv, uint32_t argc, uint32_t *ret_at)
{
    return acl_rules_check_in(r, host, ACL_UNKNOWN_DATABASE, c, argv, argc, ret_at);
}

bool acl_rules_read_all(const struct acl_rules *r, const uint8_t *host, uint32_t db, const struct command *c,
                        const struct slice *argv, uint32_t argc)
{
    uint32_t at;

    for (struct subject a = {r, 0, host, db}; a.selector < r->count; a.selector++)
        if (may_use(&a, RULE_KEY, MAY_READ, RULE_ANY, true) &&
            check_selector(&a, c, argv, argc, &at) == ACL_ALLOWED)
            return true;
    return false;
}

bool acl_rules_allow_prefixes(const struct acl_rules *r, const uint8_t *host, const struct command *c,
                              const struct slice *argv, uint32_t argc, uint32_t operations,
                              const struct slice *prefixes, uint32_t count)
{
    for (struct subject a = {r, 0, host, 0}; a.selector < r->count; a.selector++) {
        struct access_request q = {.kind = RULE_KEY,
                                   .operations = operations,
                                   .host = host,
                                   .selector = a.selector + 1,
                                   .is_prefix = true};
        uint32_t at;
        bool allowed = check_selector(&a, c, argv, argc, &at) == ACL_ALLOWED;

        for (uint32_t i = 0; allowed && i < count; i++) {
            q.name = prefixes[i];
            allowed = access_decide(r->rights, NULL, &q).allowed;
        }
        if (allowed)
            return true;
    }
    return false;
}

bool acl_rules_show_key(const struct acl_rules *r, const uint8_t *host, uint32_t db, struct slice key)
{
    if (r->count != 0 && !r->selectors->databases.limited && access_digest_allows(&r->digest, MAY_READ, key))
        return true;
    for (struct subject a = {r, 0, host, db}; a.selector < r->count; a.selector++)
        if (acl_databases_include(&r->selectors[a.selector].databases, db) &&
            may_use(&a, RULE_KEY, MAY_READ, key, false))
            return true;
    return false;
}

bool acl_rules_allow_channel(const struct acl_rules *r, const uint8_t *host, struct slice name,
                             bool is_pattern)
{
    for (struct subject a = {r, 0, host, ACL_UNKNOWN_DATABASE}; a.selector < r->count; a.selector++)
        if (may_use(&a, RULE_CHANNEL, MAY_READ, name, is_pattern))
            return true;
    return false;
}

const char *acl_rules_explain_command(const struct acl_rules *r, struct slice name, bool *ret_allowed)
{
    const struct command *c = find(name);

    *ret_allowed = c != NULL && (c->flags & CMD_NO_AUTH);
    if (c == NULL || *ret_allowed)
        return c == NULL ? "there is no such command" : "every client may run it";
    for (uint32_t i = 0; i < r->count; i++)
        *ret_allowed |= may_run(&r->selectors[i], c->id);
    return *ret_allowed ? "the user's commands include it" : "the user's commands do not include it";
}

bool acl_rules_allow_all(const struct acl_rules *r)
{
    for (uint32_t i = 0; i < r->count; i++) {
        const struct acl_selector *s = &r->selectors[i];
        unsigned id = 0;

        while (id < COMMANDS && may_run(s, id))
            id++;
        if (id == COMMANDS && s->all_keys && s->all_channels && !r->some_keys_denied &&
            !r->some_channels_denied && !s->databases.limited)
            return true;
    }
    return false;
}
