/* Regular expressions in rules and permissions are PCRE, as in RabbitMQ. The state machine never compiles
 * them, so a stored pattern can be invalid (access.c, regex_matches). */
#include "base/mem.h"
#include "base/posix_syntax.h"
#include "base/regex_cost.h"
#include "cluster/topology/acl/rule.h"

struct rule_regex {
    struct pattern *pattern; /* owned */
};

/* GNU's operators are literal text to PCRE2, so a denial with one would silently deny nothing. */
struct rule_regex *rule_regex_new(struct slice pattern, struct slice user, struct slice vhost,
                                  struct buf *why)
{
    const char *advice = posix_differences_of(pattern).gnu_operator;
    struct rule_regex *r;
    struct buf text = {0};

    if (advice != NULL) {
        if (why != NULL)
            buf_put_str(why, advice);
        return NULL;
    }
    rule_regex_fill(&text, pattern, user, vhost);
    r = mem_zalloc(sizeof(*r));
    if (pattern_check_cost(buf_slice(&text), why))
        r->pattern = pattern_new(buf_slice(&text), why);
    buf_fini(&text);
    if (r->pattern != NULL)
        return r;
    mem_free(r);
    return NULL;
}

void rule_regex_free(struct rule_regex *r)
{
    if (r == NULL)
        return;
    pattern_free(r->pattern);
    mem_free(r);
}

enum pattern_result rule_regex_match(const struct rule_regex *r, struct slice name)
{
    return pattern_match(r->pattern, name);
}

/* An invalid pattern would silently match nothing. */
bool rule_regex_check(struct slice pattern, struct buf *why)
{
    struct rule_regex *r = NULL;
    struct buf reason = {0};
    bool good;

    if (pattern.len > RULE_TEXT_MAX || (pattern.len != 0 && memchr(pattern.data, 0, pattern.len) != NULL))
        buf_put_str(&reason, "it is too long, or contains a NUL byte");
    else
        r = rule_regex_new(pattern, SLICE_LIT("user"), SLICE_LIT("vhost"), &reason);
    good = r != NULL;
    if (!good) {
        buf_printf(why, "\"%.*s\" is not a regular expression: ", (int)MIN_OF(pattern.len, 100u),
                   pattern.len == 0 ? "" : (const char *)pattern.data);
        buf_put_slice(why, buf_slice(&reason));
    }
    rule_regex_free(r);
    buf_fini(&reason);
    return good;
}
