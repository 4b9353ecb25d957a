#include "io/principal_rules.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <ctype.h>
#include <pcre2.h>

#include "base/check.h"
#include "base/mem.h"

enum { RULES_MAX = 32, GROUPS = 10, STEPS_MAX = 100000, HEAP_KIB_MAX = 1024 };

#define SPACES " \t\r\n"
#define SYNTAX "write DEFAULT or RULE:PATTERN/REPLACEMENT/[L|U], separated by commas"

struct rule {
    pcre2_code *pattern; /* owned; NULL: DEFAULT */
    char *replacement;   /* owned */
    char letter_case;    /* 'L', 'U' or 0 */
};

struct principal_rules {
    unsigned count;
    struct rule rules[RULES_MAX];
};

/* Reads up to an unescaped slash. */
static bool read_field(const char **text, struct slice *ret)
{
    const char *at = *text;

    while (*at != '\0' && *at != '/')
        at += at[0] == '\\' && at[1] != '\0' ? 2 : 1;
    if (*at == '\0')
        return false;
    *ret = slice_of(*text, (size_t)(at - *text));
    *text = at + 1;
    return true;
}

static bool skip_word(const char **text, const char *word)
{
    *text += strspn(*text, SPACES);
    if (strncmp(*text, word, strlen(word)) != 0)
        return false;
    *text += strlen(word);
    return true;
}

static const char *check_replacement(const struct rule *r)
{
    uint32_t groups = 0;

    (void)pcre2_pattern_info(r->pattern, PCRE2_INFO_CAPTURECOUNT, &groups);
    if (groups >= GROUPS)
        return "the pattern has more than 9 capture groups";
    for (const char *at = r->replacement; *at != '\0'; at += *at == '\\' ? 2 : 1)
        if (*at == '$' && (uint32_t)(at[1] - '0') > groups)
            return "$ must be followed by the number of a capture group";
    return NULL;
}

static const char *read_rule(const char **text, struct rule *r)
{
    struct slice pattern, replacement;
    PCRE2_SIZE offset;
    int code;

    if (skip_word(text, "DEFAULT"))
        return NULL;
    if (!skip_word(text, "RULE:") || !read_field(text, &pattern) || !read_field(text, &replacement))
        return SYNTAX;
    if (**text == 'L' || **text == 'U')
        r->letter_case = *(*text)++;
    r->replacement = mem_strdup_slice(replacement);
    r->pattern = pcre2_compile(pattern.data, pattern.len, PCRE2_ANCHORED | PCRE2_ENDANCHORED | PCRE2_UTF,
                               &code, &offset, NULL);
    return r->pattern == NULL ? "the pattern is not a regular expression" : check_replacement(r);
}

struct principal_rules *principal_rules_new(const char *text, struct buf *why)
{
    struct principal_rules *all = mem_zalloc(sizeof(*all));
    const char *error;

    if (text == NULL || text[0] == '\0')
        text = "DEFAULT";
    do
        error = all->count == RULES_MAX ? "at most 32 rules are allowed"
                                        : read_rule(&text, &all->rules[all->count++]);
    while (error == NULL && skip_word(&text, ",") && text[0] != '\0');
    if (error == NULL && text[0] == '\0')
        return all;
    buf_printf(why, "tls.principal_rules: rule %u: %s", all->count, error != NULL ? error : SYNTAX);
    principal_rules_free(all);
    return NULL;
}

void principal_rules_free(struct principal_rules *all)
{
    for (unsigned i = 0; all != NULL && i < all->count; i++) {
        pcre2_code_free(all->rules[i].pattern);
        mem_free(all->rules[i].replacement);
    }
    mem_free(all);
}

static void put_replacement(struct buf *out, const struct rule *r, struct slice name,
                            const PCRE2_SIZE *offsets)
{
    for (const char *at = r->replacement; *at != '\0'; at++) {
        if (*at == '$') {
            const PCRE2_SIZE *group = offsets + 2 * (size_t)(*++at - '0');

            if (group[0] < group[1]) /* both are PCRE2_UNSET for an unused group */
                buf_put(out, name.data + group[0], group[1] - group[0]);
        } else {
            at += *at == '\\';
            buf_put_u8(out, (uint8_t)*at);
        }
    }
    for (size_t i = 0; i < out->len && r->letter_case != 0; i++)
        out->data[i] = (uint8_t)(r->letter_case == 'L' ? tolower(out->data[i]) : toupper(out->data[i]));
}

/* Returns whether the rule decides. One that exceeds its work limit does, with no name. */
static bool apply_rule(const struct rule *r, struct slice name, struct buf *out)
{
    pcre2_match_context *limits;
    pcre2_match_data *data;
    int found;

    if (r->pattern == NULL) {
        buf_put_slice(out, name);
        return true;
    }
    data = pcre2_match_data_create(GROUPS, NULL);
    limits = pcre2_match_context_create(NULL);
    CHECK(data != NULL && limits != NULL);
    (void)pcre2_set_match_limit(limits, STEPS_MAX);
    (void)pcre2_set_heap_limit(limits, HEAP_KIB_MAX);
    found = pcre2_match(r->pattern, name.data, name.len, 0, 0, data, limits);
    if (found > 0)
        put_replacement(out, r, name, pcre2_get_ovector_pointer(data));
    pcre2_match_context_free(limits);
    pcre2_match_data_free(data);
    return found != PCRE2_ERROR_NOMATCH;
}

bool principal_rules_apply(const struct principal_rules *all, struct slice name, char *ret, size_t size)
{
    struct buf user = {0};
    bool fits;

    for (unsigned i = 0; i < all->count; i++)
        if (apply_rule(&all->rules[i], name, &user))
            break;
    fits = user.len != 0 && user.len < size;
    if (fits) {
        memcpy(ret, user.data, user.len);
        ret[user.len] = '\0';
    }
    buf_fini(&user);
    return fits;
}
