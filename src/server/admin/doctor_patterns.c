/* Earlier releases read most patterns as POSIX, and the topology does not record which release stored one. */
#include "server/admin/admin.h"

#include "base/posix_syntax.h"
#include "cluster/topology/acl/rule.h"

enum { ROWS_MAX = 20 };

struct report {
    json_t *rows;
    unsigned invalid, different;
};

static void add_row(struct report *r, const struct buf *finding, const char *advice)
{
    json_array_append_new(r->rows,
                          json_pack("{s:s, s:s, s:o, s:s}", "check", "patterns", "level", "warn", "finding",
                                    admin_json_slice(buf_slice(finding)), "advice", advice));
}

static void check_pattern(struct report *r, struct slice user, struct slice pattern, bool deny)
{
    struct posix_differences posix = posix_differences_of(pattern);
    const char *advice = posix.ambiguity != NULL || deny ? posix.ambiguity : posix.backslash;
    struct buf finding = {0};

    buf_printf(&finding, "user %.*s: ", (int)user.len, (const char *)user.data);
    if (!rule_regex_check(pattern, &finding)) {
        buf_put_str(&finding, deny ? "; it denies every name" : "; it allows no name");
        if (r->invalid++ < ROWS_MAX)
            add_row(r, &finding, "replace it; see gomsgctl acl list");
    } else if (advice != NULL && (deny ? r->invalid++ : r->different++) < ROWS_MAX) {
        buf_printf(&finding, "\"%.*s\" has another meaning in PCRE than in the POSIX syntax before 0.15; %s",
                   (int)pattern.len, (const char *)pattern.data,
                   deny ? "it denies every name" : "it is read as PCRE");
        add_row(r, &finding, advice);
    }
    buf_fini(&finding);
}

static bool check_rule(const struct topo_rule *rule, void *arg)
{
    if (rule->form == RULE_REGEX)
        check_pattern(arg, rule->user, rule->name, rule->deny);
    return true;
}

static bool check_permission(const struct topo_permission *p, void *arg)
{
    check_pattern(arg, p->user, p->configure, false);
    if (!slice_eq(p->write, p->configure))
        check_pattern(arg, p->user, p->write, false);
    if (!slice_eq(p->read, p->configure) && !slice_eq(p->read, p->write))
        check_pattern(arg, p->user, p->read, false);
    return true;
}

static void add_remainder(struct report *r, unsigned count, const char *what)
{
    struct buf finding = {0};

    if (count <= ROWS_MAX)
        return;
    buf_printf(&finding, "%u more patterns %s", count - ROWS_MAX, what);
    add_row(r, &finding, "see gomsgctl acl list");
    buf_fini(&finding);
}

void doctor_check_patterns(struct server *s, json_t *out)
{
    struct report r = {.rows = out};
    const struct topology *v = topology_pin(s->topology);

    topo_each_permission(v, check_permission, &r);
    topo_each_rule(v, check_rule, &r);
    topology_unpin(s->topology);
    add_remainder(&r, r.invalid, "are invalid");
    add_remainder(&r, r.different, "match other names than in POSIX syntax");
}
