#include "cluster/topology/acl/principal.h"

#include <ctype.h>
#include <stdlib.h>

#include "cluster/topology/acl/access.h"
#include "cluster/topology/acl/user_scope.h"

#define VHOST_VARIABLE SLICE_LIT("{vhost}")

enum part { SUBJECT, TAGS, REDIS_ACL, OTHER_SCOPES };

/* ---- encoding ---- */

/* Appends the values of the scopes KIND:VALUE that start with one of `initials` (NULL: any). */
static void put_values(struct buf *out, struct slice scopes, const char *kind, const char *initials,
                       uint8_t separator)
{
    while (scopes.len != 0) {
        struct slice value = slice_cut(&scopes, ' '), word = slice_cut(&value, ':');

        if (!slice_eq(word, slice_str(kind)) || value.len == 0 ||
            memchr(value.data, separator, value.len) != NULL ||
            (initials != NULL && strchr(initials, value.data[0]) == NULL))
            continue;
        if (out->data[out->len - 1] != '\0')
            buf_put_u8(out, separator);
        buf_put_slice(out, value);
    }
}

void principal_put(struct buf *out, struct slice subject, struct slice scopes)
{
    buf_put_slice(out, subject);
    buf_put_u8(out, 0);
    put_values(out, scopes, "tag", NULL, ',');
    buf_put_u8(out, 0);
    buf_put_str(out, "on sanitize-payload resetchannels -@all +gomsg"); /* as for a confined user */
    /* Scopes are unordered (RFC 6749, 3.3), so removals always come last. */
    put_values(out, scopes, "redis", "~%&+", ' ');
    put_values(out, scopes, "redis", "-", ' ');
    buf_put_u8(out, 0);
    while (scopes.len != 0) {
        struct slice scope = slice_cut(&scopes, ' ');

        if (!slice_begins_with(scope, SLICE_LIT("tag:")) && !slice_begins_with(scope, SLICE_LIT("redis:"))) {
            buf_put_slice(out, scope);
            buf_put_u8(out, ' ');
        }
    }
}

static struct slice part_of(struct slice principal, enum part part)
{
    for (unsigned i = 0; i < (unsigned)part; i++)
        (void)slice_cut(&principal, 0);
    return slice_cut(&principal, 0);
}

struct slice principal_name(struct slice principal)
{
    return part_of(principal, SUBJECT);
}

bool principal_is_scoped(struct slice principal)
{
    return principal_name(principal).len != principal.len;
}

const struct topo_user *principal_user(const struct topology *v, struct slice principal,
                                       struct topo_user *space)
{
    if (!principal_is_scoped(principal))
        return topo_user_find(v, principal);
    *space = (struct topo_user){.name = principal_name(principal),
                                .tags = part_of(principal, TAGS),
                                .rules = part_of(principal, REDIS_ACL),
                                .confined = true};
    return space;
}

const char *principal_barred(const struct topology *v, struct slice principal)
{
    const struct slice reserved[] = {ACCESS_REDIS_ANONYMOUS, ACCESS_KAFKA_ANONYMOUS, SLICE_LIT("guest"),
                                     USER_RELAY, RULE_ANY};
    struct slice name = principal_name(principal);

    if (!principal_is_scoped(principal))
        return topo_user_barred(v, name, true);
    for (size_t i = 0; i < ARRAY_LEN(reserved); i++)
        if (slice_eq(name, reserved[i]))
            return "the token names a built-in user";
    for (size_t i = 0; i < name.len; i++)
        if (iscntrl(name.data[i])) /* it could add lines to CLIENT LIST */
            return "the token's user name contains a control character";
    return topo_user_find(v, name) == NULL ? NULL : topo_user_barred(v, name, true);
}

/* ---- RabbitMQ's patterns: * is a wildcard, %XX a literal byte, and {vhost} the vhost ---- */

static void put_literal(struct buf *glob, uint8_t c)
{
    if (memchr("*?[\\", c, 4) != NULL)
        buf_put_u8(glob, '\\');
    buf_put_u8(glob, c);
}

static bool put_glob(struct buf *glob, struct slice pattern, struct slice vhost)
{
    for (size_t at = 0; at < pattern.len; at++) {
        const uint8_t *p = pattern.data + at;

        if (vhost.len != 0 && slice_begins_with(slice_of(p, pattern.len - at), VHOST_VARIABLE)) {
            for (size_t i = 0; i < vhost.len; i++)
                put_literal(glob, vhost.data[i]);
            at += VHOST_VARIABLE.len - 1;
        } else if (*p == '*') {
            buf_put_u8(glob, '*');
        } else if (*p != '%') {
            put_literal(glob, *p);
        } else if (at + 2 < pattern.len && isxdigit(p[1]) && isxdigit(p[2])) {
            put_literal(glob, (uint8_t)strtoul((char[]){(char)p[1], (char)p[2], '\0'}, NULL, 16));
            at += 2;
        } else {
            return false;
        }
    }
    return true;
}

bool scope_pattern_matches(struct slice pattern, struct slice name, struct slice vhost)
{
    struct buf glob = {0};
    bool matches;

    if (slice_eq(pattern, RULE_ANY))
        return true;
    if (pattern.len == 0 || name.len == 0)
        return pattern.len == name.len;
    matches = put_glob(&glob, pattern, vhost) && slice_glob(buf_slice(&glob), name, false);
    buf_fini(&glob);
    return matches;
}

/* ---- rules ---- */

/* VHOST/NAME[/ROUTING_KEY] */
static void emit_amqp(struct slice user, uint32_t operation, struct slice text, principal_rule_fn *fn,
                      void *arg)
{
    struct slice vhost = slice_cut(&text, '/'), name = slice_cut(&text, '/');
    struct slice key = text.data == NULL ? RULE_ANY : slice_cut(&text, '/');
    struct topo_rule rules[] = {
        {.kind = RULE_VHOST, .name = vhost},
        {.kind = RULE_QUEUE, .name = name, .vhost = vhost},
        {.kind = RULE_EXCHANGE, .name = name, .vhost = vhost},
        {.kind = RULE_ROUTING_KEY, .name = key, .vhost = vhost, .exchange = name},
    };

    if (vhost.len == 0 || name.len == 0 || text.data != NULL)
        return;
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        rules[i].user = user;
        rules[i].host = RULE_ANY;
        rules[i].form = RULE_GLOB;
        rules[i].operations = rules[i].kind == RULE_VHOST ? MAY_USE : operation;
        fn(&rules[i], arg);
    }
}

/* OPERATIONS:KIND[:NAME] */
static void emit_kafka(struct slice user, struct slice text, principal_rule_fn *fn, void *arg)
{
    struct slice operations = slice_cut(&text, ':');
    const struct slice words[] = {user, operations, text};
    struct buf space = {0}, why = {0};
    struct topo_rule rule;

    if (text.len != 0 && rule_parse(words, ARRAY_LEN(words), false, &space, &rule, &why) &&
        rule_kinds[rule.kind].face == FACE_KAFKA)
        fn(&rule, arg);
    buf_fini(&space);
    buf_fini(&why);
}

void principal_each_rule(struct slice principal, principal_rule_fn *fn, void *arg)
{
    struct slice user = principal_name(principal), scopes = part_of(principal, OTHER_SCOPES);

    while (scopes.len != 0) {
        struct slice value = slice_cut(&scopes, ' '), kind = slice_cut(&value, ':');

        if (value.len > RULE_TEXT_MAX)
            continue;
        if (slice_eq(kind, SLICE_LIT("kafka")))
            emit_kafka(user, value, fn, arg);
        else if (slice_eq(kind, SLICE_LIT("configure")))
            emit_amqp(user, MAY_CONFIGURE, value, fn, arg);
        else if (slice_eq(kind, SLICE_LIT("write")))
            emit_amqp(user, MAY_WRITE, value, fn, arg);
        else if (slice_eq(kind, SLICE_LIT("read")))
            emit_amqp(user, MAY_READ, value, fn, arg);
    }
}
