/* Parses and formats ACL rules as text, for gomsgctl and the audit log. */
#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/acl/rule.h"

#define SHOWN(s) (int)MIN_OF((s).len, (size_t)100), (const char *)(s).data

static const char *const operation_words[32] = {
#define OPERATION(name, number, word) [number] = (word),
#define KIND(name, number, word, face, operations)
#include "cluster/topology/acl/resources.def"
#undef OPERATION
#undef KIND
};

/* ---- writing ---- */

void rule_write_operations(struct buf *out, uint32_t operations)
{
    const char *comma = "";

    for (unsigned i = 0; i < ARRAY_LEN(operation_words); i++) {
        if ((operations >> i & 1) && operation_words[i] != NULL) {
            buf_printf(out, "%s%s", comma, operation_words[i]);
            comma = ",";
        }
    }
}

/* Escapes pattern characters with a backslash. */
static void write_name(struct buf *out, const struct topo_rule *r)
{
    bool plain = r->form == RULE_PREFIX || (r->form == RULE_LITERAL && !slice_eq(r->name, RULE_ANY));

    if (r->form == RULE_REGEX)
        buf_put_u8(out, '~');
    for (size_t i = 0; i < r->name.len; i++) {
        uint8_t c = r->name.data[i];

        if (plain && (c == '*' || c == '\\' || (c == '~' && i == 0)))
            buf_put_u8(out, '\\');
        buf_put_u8(out, c);
    }
    if (r->form == RULE_PREFIX)
        buf_put_u8(out, '*');
}

static void write_clause(struct buf *out, const char *word, struct slice value)
{
    if (value.len == 0)
        return;
    buf_put_str(out, word);
    buf_put_slice(out, value);
}

void rule_write_resource(struct buf *out, const struct topo_rule *r)
{
    buf_put_str(out, rule_kinds[r->kind].word);
    if (r->kind == RULE_CLUSTER)
        return;
    buf_put_u8(out, ':');
    write_name(out, r);
    write_clause(out, " on ", r->exchange);
    write_clause(out, " in ", r->vhost);
}

void rule_write(struct buf *out, const struct topo_rule *r)
{
    write_clause(out, r->deny ? "deny " : "allow ", r->user);
    buf_put_u8(out, ' ');
    rule_write_operations(out, r->operations);
    buf_put_u8(out, ' ');
    rule_write_resource(out, r);
    if (!slice_eq(r->host, RULE_ANY))
        write_clause(out, " from ", r->host);
}

/* ---- reading ---- */

static bool read_kind(struct slice word, struct topo_rule *r, struct buf *why)
{
    const char *comma = "";

    for (unsigned i = 0; i < RULE_KINDS; i++) {
        if (rule_kinds[i].word != NULL && slice_ieq(word, rule_kinds[i].word)) {
            r->kind = (enum rule_kind)i;
            return true;
        }
    }
    buf_printf(why, "\"%.*s\" is not a kind of resource; write KIND:NAME with one of ", SHOWN(word));
    for (unsigned i = 0; i < RULE_KINDS; i++) {
        if (rule_kinds[i].operations != 0) {
            buf_printf(why, "%s%s", comma, rule_kinds[i].word);
            comma = ", ";
        }
    }
    return false;
}

static bool read_operations(struct slice list, struct topo_rule *r, struct buf *why)
{
    do {
        struct slice word = slice_cut(&list, ',');
        unsigned i = 0;

        while (i < ARRAY_LEN(operation_words) &&
               (operation_words[i] == NULL || !slice_ieq(word, operation_words[i])))
            i++;
        if (i == ARRAY_LEN(operation_words)) {
            buf_printf(why, "\"%.*s\" is not an operation; those on %s are ", SHOWN(word),
                       rule_kinds[r->kind].word);
            rule_write_operations(why, rule_kinds[r->kind].operations | MAY_ALL);
            return false;
        }
        r->operations |= 1u << i;
    } while (list.data != NULL);
    return true;
}

static bool read_pattern(struct slice text, struct buf *space, struct topo_rule *r, struct buf *why)
{
    enum rule_face face = rule_kinds[r->kind].face;

    if (face == FACE_REDIS || slice_eq(text, RULE_ANY))
        return true;
    if (text.data[0] == '~') {
        r->form = RULE_REGEX;
        r->name = slice_of(text.data + 1, text.len - 1);
        if (face == FACE_RABBITMQ)
            return true; /* not compiled: a stored rule with an invalid pattern must be deletable */
        buf_put_str(why, "only queues, exchanges, routing keys and vhosts have regular expressions");
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '*' && i + 1 < text.len) {
            buf_put_str(why, "a * is allowed at the end of the name only; \\* is the character itself");
            return false;
        }
        if (text.data[i] == '*')
            r->form = RULE_PREFIX;
        else
            buf_put_u8(space, text.data[i] == '\\' && i + 1 < text.len ? text.data[++i] : text.data[i]);
    }
    r->name = buf_slice(space);
    return true;
}

static bool read_clauses(const struct slice *words, unsigned count, struct topo_rule *r, struct buf *why)
{
    bool in_vhost = rule_kinds[r->kind].face == FACE_RABBITMQ && r->kind != RULE_VHOST;

    r->vhost = in_vhost ? SLICE_LIT("/") : SLICE_NONE;
    for (unsigned i = 0; i < count; i += 2) {
        struct slice *value = slice_ieq(words[i], "from")                                ? &r->host
                              : slice_ieq(words[i], "in") && in_vhost                    ? &r->vhost
                              : slice_ieq(words[i], "on") && r->kind == RULE_ROUTING_KEY ? &r->exchange
                                                                                         : NULL;

        if (value == NULL || i + 1 == count) {
            buf_printf(why, "%s:NAME may be followed by %s%s\"from HOST\", not \"%.*s\"%s",
                       rule_kinds[r->kind].word, r->kind == RULE_ROUTING_KEY ? "\"on EXCHANGE\", " : "",
                       in_vhost ? "\"in VHOST\" and " : "", SHOWN(words[i]), value == NULL ? "" : " alone");
            return false;
        }
        *value = words[i + 1];
    }
    if (r->kind != RULE_ROUTING_KEY || r->exchange.len != 0)
        return true;
    buf_put_str(why, "routing keys belong to a topic exchange: add \"on EXCHANGE\"");
    return false;
}

bool rule_parse(const struct slice *words, unsigned count, bool question, struct buf *space,
                struct topo_rule *ret, struct buf *why)
{
    struct slice name = words[2];

    CHECK(count >= 3);
    *ret = (struct topo_rule){.user = words[0], .host = RULE_ANY};
    if (!read_kind(slice_cut(&name, ':'), ret, why) || !read_operations(words[1], ret, why) ||
        !read_clauses(words + 3, count - 3, ret, why))
        return false;
    ret->form = rule_kinds[ret->kind].face == FACE_REDIS ? RULE_GLOB : RULE_LITERAL;
    ret->name = ret->kind == RULE_CLUSTER && name.data == NULL ? RULE_CLUSTER_NAME : name;
    if (ret->name.len == 0) {
        buf_printf(why, "a name is missing: %s:NAME, or %s:* for all", rule_kinds[ret->kind].word,
                   rule_kinds[ret->kind].word);
        return false;
    }
    return question || read_pattern(ret->name, space, ret, why);
}

/* ---- regular expressions ---- */

static bool begins(struct slice text, size_t at, struct slice word)
{
    return text.len - at >= word.len && memcmp(text.data + at, word.data, word.len) == 0;
}

static void put_quoted(struct buf *out, struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (strchr(".[]()*+?{}|^$\\", text.data[i]) != NULL)
            buf_put_u8(out, '\\');
        buf_put_u8(out, text.data[i]);
    }
}

void rule_write_regex(struct buf *out, const struct topo_rule *r)
{
    if (r->form == RULE_REGEX) {
        buf_put_slice(out, r->name);
    } else if (r->form == RULE_LITERAL && slice_eq(r->name, RULE_ANY)) {
        buf_put_str(out, ".*");
    } else {
        buf_put_u8(out, '^');
        put_quoted(out, r->name);
        buf_put_str(out, r->form == RULE_LITERAL ? "$" : "");
    }
}

void rule_regex_fill(struct buf *out, struct slice pattern, struct slice user, struct slice vhost)
{
    const struct slice names[] = {SLICE_LIT("{username}"), SLICE_LIT("{vhost}")}, values[] = {user, vhost};

    for (size_t at = 0; at < pattern.len;) {
        size_t i = 0;

        while (i < ARRAY_LEN(names) && !begins(pattern, at, names[i]))
            i++;
        if (i == ARRAY_LEN(names)) {
            buf_put_u8(out, pattern.data[at++]);
        } else {
            put_quoted(out, values[i]);
            at += names[i].len;
        }
    }
}
