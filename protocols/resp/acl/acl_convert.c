/* Converts between a Redis user's ACL and the rules shared by all protocols
 * (cluster/topology/acl/access.h). */
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/acl/user_scope.h"
#include "protocols/resp/acl/acl_rules.h"

#define NO_SUCH_RULE "there is no such rule, or it is in a selector, which ACL SETUSER changes"

struct emitter {
    acl_rule_fn *fn;
    void *arg;
    struct topo_rule rule;
    uint32_t selector;
};

static void emit(struct emitter *t, enum rule_kind kind, uint32_t operations, struct slice name)
{
    t->rule.kind = kind;
    t->rule.operations = operations;
    t->rule.name = name;
    t->fn(&t->rule, t->selector, t->arg);
}

static uint32_t operations_of(unsigned may)
{
    return (may & ACL_MAY_READ ? MAY_READ : 0) | (may & ACL_MAY_WRITE ? MAY_WRITE : 0);
}

static void emit_commands(struct emitter *t, const struct acl_selector *s)
{
    if (s->all_commands)
        emit(t, RULE_COMMAND, MAY_RUN, SLICE_LIT("@all"));
    for (size_t at = 0, end; at < s->cmd_rules.len; at = end + 1) {
        for (end = at; end < s->cmd_rules.len && s->cmd_rules.data[end] != ' '; end++)
            ;
        t->rule.deny = s->cmd_rules.data[at] == '-';
        emit(t, RULE_COMMAND, MAY_RUN, slice_of(s->cmd_rules.data + at + 1, end - at - 1));
    }
    t->rule.deny = false;
}

void acl_rules_each(const struct acl_rules *r, struct slice user, acl_rule_fn *fn, void *arg)
{
    struct emitter t = {fn, arg, {.user = principal_name(user), .host = RULE_ANY, .form = RULE_GLOB}, 0};

    while (t.selector < r->count) {
        const struct acl_selector *s = &r->selectors[t.selector++];

        if (s->all_keys)
            emit(&t, RULE_KEY, MAY_READ | MAY_WRITE, RULE_ANY);
        for (struct reader in = reader_of(buf_slice(&s->keys)); reader_left(&in) > 0;) {
            unsigned may = reader_u8(&in);

            emit(&t, RULE_KEY, operations_of(may), reader_lslice(&in));
        }
        if (s->all_channels)
            emit(&t, RULE_CHANNEL, MAY_READ | MAY_WRITE, RULE_ANY);
        for (struct reader in = reader_of(buf_slice(&s->channels)); reader_left(&in) > 0;)
            emit(&t, RULE_CHANNEL, MAY_READ | MAY_WRITE, reader_lslice(&in));
        emit_commands(&t, s);
    }
}

static void read_initial_rights(struct acl_rules *r, const struct topo_user *u)
{
    acl_rules_read(r, slice_str(user_initial_rights(u->tags)));
    r->on = true;
    r->origin = ACL_INITIAL;
}

bool acl_rules_of(struct acl_rules *r, const struct topology *v, struct slice name)
{
    struct topo_user space;
    const struct topo_user *u = v == NULL ? NULL : principal_user(v, name, &space);
    bool is_default = slice_eq(name, ACCESS_REDIS_ANONYMOUS);

    if (u != NULL && u->rules.len != 0)
        acl_rules_read(r, u->rules);
    else if (u != NULL && u->confined && !is_default)
        acl_rules_read(r, SLICE_LIT(ACL_OF_CONFINED));
    else if (is_default)
        acl_rules_read(r, SLICE_LIT(ACL_OF_DEFAULT));
    else if (u != NULL)
        read_initial_rights(r, u);
    else
        acl_rules_init(r);
    r->keeps_password = u != NULL;
    return u != NULL || is_default;
}

/* ---- writing ---- */

/* Returns ACL_MAY_… flags, or 0 if a Redis ACL cannot express the rule's operations. */
static unsigned may_of(const struct topo_rule *rule)
{
    uint32_t operations = rule->operations & MAY_ALL ? MAY_READ | MAY_WRITE : rule->operations;
    unsigned may = (operations & MAY_READ ? ACL_MAY_READ : 0) | (operations & MAY_WRITE ? ACL_MAY_WRITE : 0);

    if (operations != operations_of(may))
        return 0;
    return rule->kind == RULE_KEY || may == (ACL_MAY_READ | ACL_MAY_WRITE) ? may : 0;
}

bool acl_can_express(const struct topo_rule *rule)
{
    if (rule_kinds[rule->kind].face != FACE_REDIS || slice_eq(rule->user, RULE_ANY) ||
        !slice_eq(rule->host, RULE_ANY))
        return false;
    for (size_t i = 0; i < rule->name.len; i++)
        if (rule->name.data[i] <= ' ')
            return false;
    return rule->kind == RULE_COMMAND || (!rule->deny && may_of(rule) != 0);
}

static const char *apply(struct acl_rules *r, const char *mark, struct slice name)
{
    struct buf word = {0};
    const char *wrong;

    buf_put_str(&word, mark);
    buf_put_slice(&word, name);
    wrong = acl_rules_change(r, buf_slice(&word));
    buf_fini(&word);
    return wrong;
}

/* Revokes permissions from the pattern `name`. Returns false if it had none of them. */
static bool revoke_from(struct buf *patterns, bool of_keys, struct slice name, unsigned may)
{
    struct buf kept = {0};
    bool found = false;

    for (struct reader in = reader_of(buf_slice(patterns)); reader_left(&in) > 0;) {
        unsigned has = of_keys ? reader_u8(&in) : ACL_MAY_READ | ACL_MAY_WRITE;
        struct slice pattern = reader_lslice(&in);

        if (slice_eq(pattern, name) && (has & may)) {
            found = true;
            has &= ~may;
        }
        if (has != 0 && of_keys)
            buf_put_u8(&kept, (uint8_t)has);
        if (has != 0)
            buf_put_lslice(&kept, pattern);
    }
    buf_fini(patterns);
    *patterns = kept;
    return found;
}

/* Replays the command rules without the denial, because "+name" could grant more than the user ever had. */
static bool remove_denial(struct acl_rules *r, struct slice name)
{
    struct buf prev = r->selectors[0].cmd_rules;
    bool found = false;

    r->selectors[0].cmd_rules = (struct buf){0};
    (void)apply(r, r->selectors[0].all_commands ? "+" : "-", SLICE_LIT("@all"));
    for (size_t at = 0, end; at < prev.len; at = end + 1) {
        for (end = at; end < prev.len && prev.data[end] != ' '; end++)
            ;
        if (prev.data[at] == '-' && slice_eq(slice_of(prev.data + at + 1, end - at - 1), name))
            found = true;
        else
            (void)acl_rules_change(r, slice_of(prev.data + at, end - at));
    }
    buf_fini(&prev);
    return found;
}

static const char *edit(struct acl_rules *r, bool add, const struct topo_rule *rule)
{
    static const char *const marks[] = {"", "%R~", "%W~", "~"};
    struct acl_selector *s = &r->selectors[0];
    bool of_keys = rule->kind == RULE_KEY, *all = of_keys ? &s->all_keys : &s->all_channels;
    unsigned may = may_of(rule), rest = (ACL_MAY_READ | ACL_MAY_WRITE) & ~may;

    if (rule->kind == RULE_COMMAND && !add && rule->deny)
        return remove_denial(r, rule->name) ? NULL : NO_SUCH_RULE;
    if (rule->kind == RULE_COMMAND)
        return apply(r, add && !rule->deny ? "+" : "-", rule->name);
    if (add && *all && slice_eq(rule->name, RULE_ANY))
        return NULL;
    if (add && *all)
        return of_keys ? "the user may use all keys: delete its rule for key:* first"
                       : "the user may use all channels: delete its rule for channel:* first";
    if (add)
        return apply(r, of_keys ? marks[may] : "&", rule->name);
    if (*all && slice_eq(rule->name, RULE_ANY)) {
        *all = false;
        return rest == 0 ? NULL : apply(r, marks[rest], RULE_ANY);
    }
    return revoke_from(of_keys ? &s->keys : &s->channels, of_keys, rule->name, may) ? NULL : NO_SUCH_RULE;
}

const char *acl_rules_edit(struct acl_rules *r, bool add, const struct topo_rule *rule)
{
    return acl_rules_note_edit(r, edit(r, add, rule));
}
