/* Applies changes to users' SCRAM verifiers. A derived verifier refers to its password's stored hash and
 * exists only while the user has that hash, so no order of commands lets it outlive the password. */
#include "base/err.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/acl/user_scope.h"

enum {
    VERIFIERS_MAX = 16, /* per user; older ones are dropped */
    NAME_MAX_BYTES = 255,
};

bool topo_verifier_next(struct reader *r, struct topo_verifier *ret)
{
    if (reader_left(r) == 0)
        return false;
    ret->mechanism = reader_u8(r);
    ret->of = reader_lslice(r);
    ret->bytes = reader_lslice(r);
    return !r->bad;
}

void topo_verifier_put(struct buf *out, const struct topo_verifier *v)
{
    buf_put_u8(out, v->mechanism);
    buf_put_lslice(out, v->of);
    buf_put_lslice(out, v->bytes);
}

static bool has_password(const struct topo_user *u, struct slice hash)
{
    return slice_eq(hash, slice_of(u->hash, sizeof(u->hash))) ||
           (hash.len == TOPO_PASSWORD_WORD && topo_user_has_rule(u, hash));
}

static bool is_among(struct slice verifiers, const struct topo_verifier *v)
{
    struct reader r = reader_of(verifiers);

    for (struct topo_verifier other; topo_verifier_next(&r, &other);)
        if (other.mechanism == v->mechanism && slice_eq(other.of, v->of))
            return true;
    return false;
}

void topo_put_user(struct topo_state *s, const struct topo_user *u, struct slice verifiers, bool keep_given)
{
    struct reader r = reader_of(verifiers);
    struct topo_user o = *u;
    struct buf kept = {0};
    struct topo_verifier v;
    unsigned count = 0;

    while (topo_verifier_next(&r, &v)) {
        if ((v.of.len == 0 ? keep_given : has_password(u, v.of)) && !is_among(buf_slice(&kept), &v) &&
            count++ < VERIFIERS_MAX)
            topo_verifier_put(&kept, &v);
    }
    o.verifiers = buf_slice(&kept);
    topo_insert_user(s, &o);
    buf_fini(&kept);
    topo_add_change(s, TOPO_USER_CHANGED, o.name);
}

int topo_apply_user_verifiers(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice name = reader_lslice(r), added = reader_lslice(r);
    struct reader each = reader_of(added);
    const struct topo_user *u;
    struct buf all = {0};

    (void)ret;
    for (struct topo_verifier v; topo_verifier_next(&each, &v);)
        each.bad |= v.of.len == 0;
    if (r->bad || each.bad)
        return ERR_CORRUPT;
    u = topo_user_find(&s->v, name);
    if (u == NULL)
        return ERR_NOT_FOUND;
    buf_put_slice(&all, added);
    buf_put_slice(&all, u->verifiers);
    topo_put_user(s, u, buf_slice(&all), true);
    buf_fini(&all);
    return 0;
}

/* Appends the verifiers of other mechanisms. Returns whether one of `mechanism` existed. */
static bool put_others(struct buf *out, struct slice verifiers, uint8_t mechanism)
{
    struct reader r = reader_of(verifiers);
    bool found = false;

    for (struct topo_verifier v; topo_verifier_next(&r, &v);) {
        if (v.mechanism == mechanism)
            found = true;
        else
            topo_verifier_put(out, &v);
    }
    return found;
}

int topo_apply_user_credential(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_user o = {.name = reader_lslice(r), .rules = SLICE_LIT(USER_ACL_OF_KAFKA)};
    struct topo_verifier given = {.mechanism = reader_u8(r)};
    struct buf verifiers = {0}, rules = {0};
    const struct topo_user *old;
    int err = 0;

    (void)ret;
    given.bytes = reader_lslice(r);
    if (r->bad)
        return ERR_CORRUPT;
    if (o.name.len == 0 || o.name.len > NAME_MAX_BYTES)
        return ERR_INVALID;
    old = topo_user_find(&s->v, o.name);
    if (old != NULL)
        o = *old;
    if (given.bytes.len != 0)
        topo_verifier_put(&verifiers, &given);
    if (!put_others(&verifiers, o.verifiers, given.mechanism) && given.bytes.len == 0)
        err = ERR_NOT_FOUND;
    /* A new credential replaces the password, and deleting the last credential removes it. */
    if (given.bytes.len != 0 || verifiers.len == 0) {
        memset(o.salt, 0, sizeof(o.salt));
        memset(o.hash, 0, sizeof(o.hash));
        o.foreign_hash = SLICE_NONE;
        topo_rules_without_passwords(&rules, o.rules);
        o.rules = buf_slice(&rules);
    }
    if (err == 0)
        topo_put_user(s, &o, buf_slice(&verifiers), true);
    buf_fini(&verifiers);
    buf_fini(&rules);
    return err;
}
