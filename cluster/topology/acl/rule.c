/* Validates and encodes ACL rules, and looks them up in the topology's table. */
#include "cluster/topology/acl/rule.h"

#include <arpa/inet.h>

#include "base/check.h"
#include "cluster/topology/commands.h"

const struct rule_kind_row rule_kinds[RULE_KINDS] = {
#define OPERATION(name, number, word)
#define KIND(name, number, word, face, operations) [number] = {word, FACE_##face, operations},
#include "cluster/topology/acl/resources.def"
#undef OPERATION
#undef KIND
};

static const uint32_t known_operations = 0
#define OPERATION(name, number, word) | MAY_##name
#define KIND(name, number, word, face, operations)
#include "cluster/topology/acl/resources.def"
#undef OPERATION
#undef KIND
    ;

/* ---- hosts ---- */

bool rule_hosts_read(struct slice text, struct rule_hosts *ret)
{
    const uint8_t *slash = text.len == 0 ? NULL : memchr(text.data, '/', text.len);
    size_t n = slash == NULL ? text.len : (size_t)(slash - text.data);
    char address[INET6_ADDRSTRLEN];
    int64_t bits, width = 32;

    *ret = (struct rule_hosts){.address = {[10] = 0xff, [11] = 0xff}};
    if (slice_eq(text, RULE_ANY))
        return true;
    if (n == 0 || n >= sizeof(address))
        return false;
    memcpy(address, text.data, n);
    address[n] = '\0';
    if (inet_pton(AF_INET, address, ret->address + 12) != 1) {
        if (inet_pton(AF_INET6, address, ret->address) != 1)
            return false;
        width = 128;
    }
    bits = width;
    if (slash != NULL &&
        (!slice_to_i64(slice_of(slash + 1, text.len - n - 1), &bits) || bits < 0 || bits > width))
        return false;
    ret->bits = (unsigned)(128 - width + bits);
    return true;
}

bool rule_hosts_have(const struct rule_hosts *h, const uint8_t address[16])
{
    unsigned whole = h->bits / 8, rest = h->bits % 8;

    return memcmp(h->address, address, whole) == 0 &&
           (rest == 0 || (h->address[whole] ^ address[whole]) >> (8 - rest) == 0);
}

/* ---- encoding ---- */

static bool is_text(struct slice s, bool wanted)
{
    return wanted ? s.len != 0 && s.len <= RULE_TEXT_MAX && memchr(s.data, 0, s.len) == NULL : s.len == 0;
}

static bool has_form(enum rule_face face, enum rule_form form)
{
    if (face == FACE_REDIS)
        return form == RULE_GLOB;
    return form == RULE_LITERAL || form == RULE_PREFIX || (form == RULE_REGEX && face == FACE_RABBITMQ);
}

const char *rule_check(const struct topo_rule *r)
{
    enum rule_face face = r->kind < RULE_KINDS ? rule_kinds[r->kind].face : FACE_NONE;
    struct rule_hosts hosts;

    if (face == FACE_NONE || r->kind == RULE_COMMAND)
        return "there is no such kind of resource";
    if (__builtin_popcount(r->operations) != 1 || !(r->operations & known_operations))
        return "there is no such operation";
    if (!has_form(face, r->form))
        return "there is no such kind of pattern";
    if (!is_text(r->user, true) || !is_text(r->name, true) || !is_text(r->host, true) ||
        !is_text(r->vhost, face == FACE_RABBITMQ && r->kind != RULE_VHOST) ||
        !is_text(r->exchange, r->kind == RULE_ROUTING_KEY))
        return "names must have 1 to 1024 bytes, none of them NUL";
    if (r->kind == RULE_CLUSTER && !slice_eq(r->name, RULE_CLUSTER_NAME))
        return "the only valid name for the CLUSTER resource is kafka-cluster";
    /* Kafka accepts any other string as a host; it then matches no client. */
    if (memchr(r->host.data, '/', r->host.len) != NULL && !rule_hosts_read(r->host, &hosts))
        return "a range of hosts is written as 10.0.0.0/8 or 2001:db8::/32";
    return NULL;
}

static void put_rest(struct buf *out, const struct topo_rule *r)
{
    buf_put_lslice(out, r->vhost);
    buf_put_lslice(out, r->exchange);
    buf_put_lslice(out, r->user);
    buf_put_lslice(out, r->host);
    buf_put_u8(out, r->deny);
    buf_put_be32(out, r->operations);
}

void rule_put(struct buf *out, const struct topo_rule *r)
{
    buf_put_u8(out, (uint8_t)r->kind);
    buf_put_u8(out, (uint8_t)r->form);
    buf_put_lslice(out, r->name);
    put_rest(out, r);
}

void rule_read(struct reader *in, struct topo_rule *ret)
{
    ret->kind = (enum rule_kind)reader_u8(in);
    ret->form = (enum rule_form)reader_u8(in);
    ret->name = reader_lslice(in);
    ret->vhost = reader_lslice(in);
    ret->exchange = reader_lslice(in);
    ret->user = reader_lslice(in);
    ret->host = reader_lslice(in);
    ret->deny = reader_u8(in) != 0;
    ret->operations = reader_be32(in);
}

void rule_key(struct buf *out, const struct topo_rule *r)
{
    buf_put_u8(out, (uint8_t)r->kind);
    buf_put_u8(out, (uint8_t)r->form);
    buf_put_slice(out, r->name);
    buf_put_u8(out, 0);
    put_rest(out, r);
}

void rule_key_by_user(struct buf *out, const struct topo_rule *r)
{
    buf_put_lslice(out, r->user);
    rule_key(out, r);
}

/* Format: be32 count, then count x (u8 add flag, rule). */
void topo_cmd_rules_change(struct buf *out, bool add, const struct topo_rule *r)
{
    if (out->len == 0) {
        buf_put_u8(out, TOPO_CMD_RULES_CHANGE);
        buf_put_be32(out, 0);
    }
    be32_put(out->data + 1, be32_get(out->data + 1) + 1);
    buf_put_u8(out, add);
    rule_put(out, r);
}

void topo_rules_change_each(struct slice command, void (*fn)(bool add, const struct topo_rule *r, void *arg),
                            void *arg)
{
    struct reader in = reader_of(command);

    CHECK(reader_u8(&in) == TOPO_CMD_RULES_CHANGE);
    for (uint32_t n = reader_be32(&in); n > 0; n--) {
        bool add = reader_u8(&in) != 0;
        struct topo_rule r;

        rule_read(&in, &r);
        fn(add, &r, arg);
    }
}

/* ---- the table ---- */

struct visit {
    bool (*fn)(const struct topo_rule *r, void *arg);
    void *arg;
};

static bool visit_rule(struct slice key, void *value, void *arg)
{
    const struct visit *v = arg;

    (void)key;
    return v->fn(value, v->arg);
}

void topo_each_rule(const struct topology *v, bool (*fn)(const struct topo_rule *r, void *arg), void *arg)
{
    pmap_each_prefix(&v->rules, SLICE_NONE, visit_rule, &(struct visit){fn, arg});
}

void topo_each_rule_of(const struct topology *v, struct slice user,
                       bool (*fn)(const struct topo_rule *r, void *arg), void *arg)
{
    struct buf key = {0};

    if (user.data != NULL)
        buf_put_lslice(&key, user);
    pmap_each_prefix(&v->rules_by_user, buf_slice(&key), visit_rule, &(struct visit){fn, arg});
    buf_fini(&key);
}

bool topo_rule_exists(const struct topology *v, const struct topo_rule *r)
{
    struct buf key = {0};
    bool found;

    rule_key(&key, r);
    found = pmap_get(&v->rules, buf_slice(&key)) != NULL;
    buf_fini(&key);
    return found;
}

static bool has_keys_from(const struct topology *v, const uint8_t *prefix, size_t len)
{
    struct slice key;
    void *value;

    return pmap_seek(&v->rules, slice_of(prefix, len), &key, &value) && key.len >= len &&
           memcmp(key.data, prefix, len) == 0;
}

static bool find_acl(const struct topo_rule *r, void *arg)
{
    bool *found = arg;

    *found = !rule_ends_default(r);
    return !*found;
}

static bool has_rules_from(const struct topology *v, const uint8_t *prefix, size_t len, bool only_acls)
{
    bool found = has_keys_from(v, prefix, len);

    if (found && only_acls)
        pmap_each_prefix(&v->rules, slice_of(prefix, len), visit_rule, &(struct visit){find_acl, &found});
    return found;
}

static bool is_covered(const struct topology *v, enum rule_kind kind, struct slice name, bool only_acls)
{
    uint8_t key[2 + RULE_TEXT_MAX + 1] = {(uint8_t)kind, RULE_LITERAL, '*', 0};
    size_t n = name.len == 0 ? 0 : strnlen((const char *)name.data, MIN_OF(name.len, (size_t)RULE_TEXT_MAX));

    if (has_rules_from(v, key, 4, only_acls))
        return true;
    if (n == 0)
        return false;
    memcpy(key + 2, name.data, n);
    key[2 + n] = 0;
    if (n == name.len && has_rules_from(v, key, 2 + n + 1, only_acls))
        return true;
    key[1] = RULE_PREFIX;
    for (size_t i = 1; i <= n && has_keys_from(v, key, 2 + i); i++) {
        uint8_t next = key[2 + i];

        key[2 + i] = 0;
        if (has_rules_from(v, key, 2 + i + 1, only_acls))
            return true;
        key[2 + i] = next;
    }
    return false;
}

bool topo_rules_cover(const struct topology *v, enum rule_kind kind, struct slice name)
{
    return is_covered(v, kind, name, false);
}

bool topo_acls_cover(const struct topology *v, enum rule_kind kind, struct slice name)
{
    return is_covered(v, kind, name, true);
}

/* ---- RabbitMQ's permissions ---- */

void topo_permission_rules(const struct topo_permission *p, bool (*fn)(const struct topo_rule *r, void *arg),
                           void *arg)
{
    static const uint32_t operations[] = {MAY_CONFIGURE, MAY_WRITE, MAY_READ};
    const struct slice patterns[] = {p->configure, p->write, p->read};
    struct topo_rule r = {.user = p->user,
                          .name = p->vhost,
                          .host = RULE_ANY,
                          .kind = RULE_VHOST,
                          .form = RULE_LITERAL,
                          .operations = MAY_USE};
    uint32_t emitted = 0;

    (void)fn(&r, arg);
    r.vhost = p->vhost;
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        bool all = slice_eq(patterns[i], SLICE_LIT(".*"));

        if (patterns[i].len == 0 || (emitted & operations[i]))
            continue;
        r.form = all ? RULE_LITERAL : RULE_REGEX;
        r.name = all ? RULE_ANY : patterns[i];
        r.operations = 0;
        for (size_t k = i; k < ARRAY_LEN(patterns); k++)
            r.operations |= slice_eq(patterns[k], patterns[i]) ? operations[k] : 0;
        emitted |= r.operations;
        r.kind = RULE_QUEUE;
        (void)fn(&r, arg);
        r.kind = RULE_EXCHANGE;
        (void)fn(&r, arg);
    }
}
