#include "sasl/token_scopes.h"

#include "sasl/token_claims.h"

enum { SCOPES_MAX = 256, SCOPE_BYTES_MAX = 1024, DEPTH_MAX = 16 };

struct collector {
    const json_t *claims;
    const struct scope_options *options;
    struct buf *out;
    unsigned count;
    bool too_long, unreadable;
};

static struct slice string_of(const json_t *value)
{
    return slice_of(json_string_value(value), json_string_length(value));
}

static const json_t *member(const json_t *object, struct slice name)
{
    return json_object_getn(object, (const char *)name.data, name.len);
}

static bool skip_prefix(struct slice *text, const char *prefix)
{
    size_t len = strlen(prefix);

    if (text->len <= len || memcmp(text->data, prefix, len) != 0)
        return false;
    *text = slice_of(text->data + len, text->len - len);
    return true;
}

static bool is_word_without(struct slice text, const char *characters)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] <= ' ' || strchr(characters, text.data[i]) != NULL)
            return false;
    return text.len != 0;
}

/* In a binding key, the word # matches any words. */
static bool has_topic_wildcard(struct slice text)
{
    while (text.len != 0)
        if (slice_eq(slice_cut(&text, '.'), SLICE_LIT("#")))
            return true;
    return false;
}

/* Users can often edit their own claims, so a value that could widen the pattern invalidates the scope. */
static bool put_expanded(struct buf *out, const json_t *claims, struct slice scope)
{
    for (size_t at = 0; at < scope.len && out->len <= SCOPE_BYTES_MAX; at++) {
        struct slice rest = slice_of(scope.data + at + 1, scope.len - at - 1);
        struct slice name = scope.data[at] == '{' ? slice_cut(&rest, '}') : SLICE_NONE;
        bool is_variable = name.len != 0 && rest.data != NULL && !slice_eq(name, SLICE_LIT("vhost"));
        const json_t *value = is_variable ? member(claims, name) : NULL;

        if (value == NULL) {
            buf_put_u8(out, scope.data[at]);
        } else if (is_word_without(string_of(value), "*?[]\\%/{}():,") &&
                   !has_topic_wildcard(string_of(value))) {
            buf_put_slice(out, string_of(value));
            at += name.len + 1;
        } else {
            return false;
        }
    }
    return true;
}

static void add_unprefixed(struct collector *c, struct slice scope)
{
    struct buf expanded = {0};

    if (!is_word_without(scope, "") || memchr(scope.data, ':', scope.len) == NULL || ++c->count > SCOPES_MAX)
        return;
    if (put_expanded(&expanded, c->claims, scope)) {
        c->too_long |= expanded.len > SCOPE_BYTES_MAX;
        buf_put_slice(c->out, buf_slice(&expanded));
        buf_put_u8(c->out, ' ');
    }
    buf_fini(&expanded);
}

static void add_prefixed(struct collector *c, struct slice scope)
{
    const struct scope_options *o = c->options;

    if (o->prefix != NULL ? skip_prefix(&scope, o->prefix)
                          : skip_prefix(&scope, o->audience) && skip_prefix(&scope, "."))
        add_unprefixed(c, scope);
}

static void add_scope_or_alias(struct collector *c, struct slice scope)
{
    for (unsigned i = 0; i < c->options->alias_count; i++) {
        const char *alias = c->options->aliases[i], *end = strrchr(alias, '=');

        if (end == NULL || !slice_eq(scope, slice_of(alias, (size_t)(end - alias))))
            continue;
        for (struct slice rest = slice_str(end + 1); rest.len != 0;)
            add_prefixed(c, slice_cut(&rest, ' '));
    }
    add_prefixed(c, scope);
}

/* Array items are not split, or the role "former admin" would count as the role "admin". */
static void each_scope(struct collector *c, const json_t *value,
                       void (*add)(struct collector *, struct slice))
{
    for (struct slice rest = string_of(value); rest.len != 0;)
        add(c, slice_cut(&rest, ' '));
    c->unreadable |= token_claim_is_unreadable(value);
    for (size_t i = 0; i < json_array_size(value); i++) {
        c->unreadable |= token_claim_is_unreadable(json_array_get(value, i));
        if (json_is_string(json_array_get(value, i)))
            add(c, string_of(json_array_get(value, i)));
    }
}

/* A dot in `path` is part of a member's name or selects a nested member. */
static void add_claim(struct collector *c, const json_t *parent, struct slice path, unsigned depth)
{
    const json_t *value = member(parent, path);

    if (parent == NULL || depth == DEPTH_MAX)
        return;
    c->unreadable |= token_claim_is_unreadable(parent);
    each_scope(c, value, add_scope_or_alias);
    each_scope(c, json_object_get(value, c->options->audience), add_unprefixed); /* by resource server */
    for (size_t i = 0; i < json_array_size(parent); i++)
        add_claim(c, json_array_get(parent, i), path, depth + 1);
    for (size_t at = 0; at < path.len; at++)
        if (path.data[at] == '.')
            add_claim(c, member(parent, slice_of(path.data, at)),
                      slice_of(path.data + at + 1, path.len - at - 1), depth + 1);
}

const char *token_scopes_collect(const json_t *claims, const struct scope_options *options, struct buf *out)
{
    struct collector c = {.claims = claims, .options = options, .out = out};

    add_claim(&c, claims, SLICE_LIT("scope"), 0);
    for (unsigned i = 0; i < options->claim_count; i++)
        add_claim(&c, claims, slice_str(options->claims[i]), 0);
    if (c.unreadable) /* the missing scope might take a right away */
        return "a claim with scopes is malformed or appears twice";
    if (c.count > SCOPES_MAX)
        return "the token has more than 256 scopes";
    return c.too_long ? "a scope of the token is longer than 1 KiB" : NULL;
}
