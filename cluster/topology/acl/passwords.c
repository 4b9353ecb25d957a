#include "cluster/topology/acl/passwords.h"

#include "cluster/topology/acl/access.h"
#include "cluster/topology/object.h"
#include "cluster/topology/state_private.h"

#define REMOVED_SETTING "security.password_removed"

static bool rules_have_password(struct slice rules)
{
    /* Passwords precede the selectors. */
    while (rules.len != 0 && rules.data[0] != '(') {
        struct slice word = slice_cut(&rules, ' ');

        if (word.len == TOPO_PASSWORD_WORD && word.data[0] == '#')
            return true;
    }
    return false;
}

bool topo_user_has_own_password(const struct topo_user *u)
{
    static const uint8_t no_hash[sizeof(u->hash)];

    if (u == NULL || slice_begins_with(u->name, SLICE_LIT(IMPORT_ACCOUNT_PREFIX)) ||
        (slice_eq(u->name, SLICE_LIT("guest")) && topo_user_password_ok(u, SLICE_LIT("guest"))))
        return false;
    return memcmp(u->hash, no_hash, sizeof(no_hash)) != 0 || u->foreign_hash.len != 0 ||
           u->verifiers.len != 0 || rules_have_password(u->rules);
}

static bool find_password(const struct topo_user *u, void *arg)
{
    bool *found = arg;

    *found = topo_user_has_own_password(u);
    return !*found;
}

bool topo_passwords_are_used(const struct topology *v)
{
    bool found = topo_config(v, REMOVED_SETTING).len != 0;

    if (!found)
        topo_each_user(v, find_password, &found);
    return found;
}

void topo_note_password_change(struct topo_state *s, const struct topo_user *before,
                               const struct topo_user *after)
{
    if (s->v.level < REMOVED_PASSWORDS_LEVEL || !topo_user_has_own_password(before) ||
        topo_user_has_own_password(after))
        return;
    if (after != NULL && slice_eq(after->name, ACCESS_REDIS_ANONYMOUS) &&
        topo_user_has_rule(after, SLICE_LIT("nopass")))
        return;
    topo_insert_config(s, &(struct topo_config_item){SLICE_LIT(REMOVED_SETTING), SLICE_LIT("true")});
}
