/* Regular expressions in rules and permissions. The first release used POSIX syntax, and the patterns it
 * stored keep their meaning. Patterns that only make sense in RabbitMQ's dialect are compiled as PCRE: those
 * that POSIX rejects, such as (?!...), and those with a letter after a backslash, such as \d. */
#include <ctype.h>
#include <regex.h>

#include "base/mem.h"
#include "cluster/topology/acl/rule.h"

struct rule_regex {
    struct pattern *perl; /* owned; NULL: use `posix` */
    regex_t posix;
};

static bool has_escaped_letter(struct slice text)
{
    for (size_t at = 0; at + 1 < text.len; at++)
        if (text.data[at] == '\\' && isalpha(text.data[++at]))
            return true;
    return false;
}

struct rule_regex *rule_regex_new(struct slice pattern, struct slice user, struct slice vhost,
                                  struct buf *why)
{
    struct rule_regex *r = mem_zalloc(sizeof(*r));
    struct buf text = {0};
    struct slice filled;

    rule_regex_fill(&text, pattern, user, vhost);
    buf_put_u8(&text, 0);
    filled = slice_str((const char *)text.data);
    if (has_escaped_letter(pattern))
        r->perl = pattern_new(filled, NULL);
    if (r->perl == NULL && regcomp(&r->posix, (const char *)text.data, REG_EXTENDED | REG_NOSUB) != 0) {
        r->perl = pattern_new(filled, why);
        if (r->perl == NULL) {
            mem_free(r);
            r = NULL;
        }
    }
    buf_fini(&text);
    return r;
}

void rule_regex_free(struct rule_regex *r)
{
    if (r == NULL)
        return;
    if (r->perl == NULL)
        regfree(&r->posix);
    pattern_free(r->perl);
    mem_free(r);
}

/* regexec needs a NUL-terminated string even when it is given the length. */
enum pattern_result rule_regex_match(const struct rule_regex *r, struct slice name)
{
    regmatch_t whole = {0, (regoff_t)name.len}; /* the name may contain NUL bytes */
    char *text;
    bool matches;

    if (r->perl != NULL)
        return pattern_match(r->perl, name);
    text = mem_strdup_slice(name);
    matches = regexec(&r->posix, text, 0, &whole, REG_STARTEND) == 0;
    mem_free(text);
    return matches ? PATTERN_MATCHES : PATTERN_MISSES;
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
