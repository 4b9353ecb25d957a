#include "sasl/token_claims.h"

#include <fnmatch.h>

#include "base/check.h"

enum { DEPTH_MAX = 16 };

/* ---- parsing ---- */

static json_t *unreadable(void)
{
    return json_stringn("", 1);
}

bool token_claim_is_unreadable(const json_t *value)
{
    return json_string_length(value) == 1 && json_string_value(value)[0] == '\0';
}

static bool is_space(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

static struct slice trimmed(struct slice text)
{
    while (text.len != 0 && is_space(text.data[0]))
        text = slice_of(text.data + 1, text.len - 1);
    while (text.len != 0 && is_space(text.data[text.len - 1]))
        text.len--;
    return text;
}

/* Like slice_cut, but ignores a separator within a string, array or object. */
static struct slice cut_value(struct slice *rest, char separator)
{
    struct slice all = *rest;
    bool in_string = false;
    int depth = 0;

    for (size_t at = 0; at < all.len; at++) {
        uint8_t c = all.data[at];

        if (in_string) {
            in_string = c != '"';
            at += c == '\\';
        } else if (c == separator && depth == 0) {
            *rest = slice_of(all.data + at + 1, all.len - at - 1);
            return slice_of(all.data, at);
        } else {
            in_string = c == '"';
            depth += (c == '{' || c == '[') - (c == '}' || c == ']');
        }
    }
    rest->len = 0;
    return all;
}

static json_t *parse_strictly(struct slice text)
{
    if (text.len == 0)
        return NULL;
    return json_loadb((const char *)text.data, text.len,
                      JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_REJECT_DUPLICATES, NULL);
}

static json_t *parse(struct slice text, unsigned depth);

static json_t *parse_members(struct slice members, unsigned depth)
{
    json_t *object = json_object();

    while (members.len != 0) {
        struct slice value = cut_value(&members, ',');
        json_t *key = parse_strictly(cut_value(&value, ':'));
        const char *name = json_string_value(key);

        if (name != NULL)
            json_object_set_new(object, name,
                                json_object_get(object, name) == NULL ? parse(value, depth) : unreadable());
        json_decref(key);
    }
    return object;
}

static json_t *parse_items(struct slice items, unsigned depth)
{
    json_t *array = json_array();

    while (items.len != 0)
        json_array_append_new(array, parse(cut_value(&items, ','), depth));
    return array;
}

static bool is_enclosed(struct slice text, char open, char close)
{
    return text.len >= 2 && text.data[0] == open && text.data[text.len - 1] == close;
}

static json_t *parse(struct slice text, unsigned depth)
{
    json_t *value = parse_strictly(text);

    if (value != NULL)
        return value;
    text = trimmed(text);
    if (depth < DEPTH_MAX && is_enclosed(text, '{', '}'))
        return parse_members(slice_of(text.data + 1, text.len - 2), depth + 1);
    if (depth < DEPTH_MAX && is_enclosed(text, '[', ']'))
        return parse_items(slice_of(text.data + 1, text.len - 2), depth + 1);
    return unreadable();
}

json_t *token_claims_parse(struct slice text)
{
    return parse(text, 0);
}

/* ---- the kind of token ---- */

enum kind { UNDECLARED, ACCESS, OTHER };

static bool matches_any(const char *text, const char *const *patterns)
{
    for (; text != NULL && *patterns != NULL; patterns++)
        if (fnmatch(*patterns, text, FNM_CASEFOLD) == 0)
            return true;
    return false;
}

/* RFC 9068 defines at+jwt. Every other type of this form names another purpose (RFC 8725, 3.11). */
static enum kind kind_in_header(const json_t *header)
{
    static const char *const access[] = {"at+jwt", "*[/.-]at+jwt", "*access*+jwt", NULL};
    static const char *const other[] = {"*+jwt", "*+sd-jwt", "id", "id[_-]token", NULL};
    const char *type = json_string_value(json_object_get(header, "typ"));

    return matches_any(type, access) ? ACCESS : matches_any(type, other) ? OTHER : UNDECLARED;
}

/* No standard defines such a claim. These are those of Keycloak, Cognito, ForgeRock, UAA and others. */
static enum kind kind_in_claims(const json_t *claims)
{
    static const char *const names[] = {"typ", "token_use", "token_type", "token_usage", "tokenName"};
    static const char *const access[] = {"bearer", "access", "access?token", NULL};
    static const char *const other[] = {"id",       "id*token", "serialized-id", "logout*",
                                        "refresh*", "offline",  "dpop",          NULL};
    enum kind kind = UNDECLARED;

    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const json_t *value = json_object_get(claims, names[i]);

        if (token_claim_is_unreadable(value) || matches_any(json_string_value(value), other))
            return OTHER;
        if (matches_any(json_string_value(value), access))
            kind = ACCESS;
    }
    return kind;
}

const char *token_check_kind(const json_t *header, const json_t *claims)
{
    enum kind in_header = kind_in_header(header), in_claims = kind_in_claims(claims);
    const json_t *binding = json_object_get(claims, "cnf"), *events = json_object_get(claims, "events");

    if (json_object_size(binding) != 0 || token_claim_is_unreadable(binding)) /* RFC 7800, 8705, 9449 */
        return "the token is bound to its sender (cnf), so it is not a bearer token";
    if (json_object_get(events, "http://schemas.openid.net/event/backchannel-logout") != NULL)
        return "the token is a logout token, not an access token";
    if (in_header == OTHER || in_claims == OTHER)
        return "the token declares a type other than access token";
    /* OpenID Connect defines these hashes only for ID tokens. Some access tokens have a nonce too. */
    if (in_header != ACCESS && in_claims != ACCESS &&
        (json_object_get(claims, "at_hash") != NULL || json_object_get(claims, "c_hash") != NULL))
        return "the token is an ID token (at_hash or c_hash), not an access token";
    return NULL;
}
