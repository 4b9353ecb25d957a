#include "ctl/migrate/target_users.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/rand.h"
#include "cluster/topology/topology.h"
#include "ctl/client/admin_client.h"

json_t *target_ask(const struct ctl_options *o, const char *const *words, bool quiet)
{
    struct ctl_options patient = *o;
    int count = 0, code;

    /* A short --timeout is meant for the transfer. These requests wait for fsyncs and key derivation. */
    patient.timeout_ms = MAX_OF(o->timeout_ms, (int)ANSWER_MS);
    while (words[count] != NULL)
        count++;
    return client_ask_json(&patient, count, (char *const *)words, quiet, &code);
}

bool target_do(const struct ctl_options *o, const char *const *words, bool quiet)
{
    json_t *reply = target_ask(o, words, quiet);
    bool done = reply != NULL;

    json_decref(reply);
    return done;
}

static const char *text_of(const json_t *row, const char *member)
{
    const char *text = json_string_value(json_object_get(row, member));

    return text == NULL ? "" : text;
}

bool target_option_contains(const struct ctl_options *o, const char *option, const char *text)
{
    json_t *rows = target_ask(o, (const char *[]){"config", "get", option, NULL}, true);
    bool found = strstr(text_of(json_array_get(rows, 0), "value"), text) != NULL;

    json_decref(rows);
    return found;
}

json_t *target_users(const struct ctl_options *o)
{
    json_t *rows = target_ask(o, (const char *[]){"user", "list", NULL}, true), *row;
    json_t *users = rows == NULL ? NULL : json_object();
    size_t i;

    json_array_foreach (rows, i, row)
        if (!import_account_has_name(slice_str(text_of(row, "name"))))
            json_object_set(users, text_of(row, "name"), row);
    json_decref(rows);
    return users;
}

bool target_user_is_administrator(const json_t *row)
{
    return topo_tags_administer(slice_str(text_of(row, "tags")));
}

json_t *target_users_allowed(const struct ctl_options *o, const char *const *prefixes)
{
    json_t *rows = target_ask(o, (const char *[]){"acl", "list", NULL}, true), *users = json_object(), *row;
    size_t i;

    json_array_foreach (rows, i, row)
        for (const char *const *p = prefixes; *p != NULL; p++)
            if (strcmp(text_of(row, "effect"), "allow") == 0 &&
                strncmp(text_of(row, "resource"), *p, strlen(*p)) == 0)
                json_object_set_new(users, text_of(row, "user"), json_true());
    json_decref(rows);
    return users;
}

void target_report_rules_for_all(const struct ctl_options *o, struct access_report *report)
{
    json_t *users = target_users_allowed(o, (const char *[]){"", NULL});

    if (json_object_get(users, "*") != NULL)
        access_report_add(report, ACCESS_EXTRA, "user", SLICE_LIT("*"),
                          "the rules that allow every user something here also apply to the imported users; "
                          "gomsgctl acl list shows them");
    json_decref(users);
}

json_t *target_import_user(const struct ctl_options *o, const char *name, const char *kind, unsigned flags,
                           const char *first, const char *second)
{
    return target_ask(o,
                      (const char *[]){"user", "import", name, kind, flags & IMPORT_APPLY ? "apply" : "check",
                                       flags & IMPORT_REPLACE ? "replace" : "keep", first, second, NULL},
                      flags & IMPORT_QUIET);
}

bool target_import_is(const json_t *reply, const char *state)
{
    return strcmp(text_of(reply, "state"), state) == 0;
}

const char *target_import_note(const json_t *reply)
{
    return text_of(reply, "note");
}

bool target_user_is_kept_from_kafka(const struct ctl_options *o, const char *name)
{
    json_t *reply = target_import_user(o, name, "scram", IMPORT_QUIET, NULL, NULL);
    bool kept = json_is_true(json_object_get(reply, "kept_from_kafka"));

    json_decref(reply);
    return kept;
}

bool target_user_has_password(const struct ctl_options *o, const char *name)
{
    json_t *reply = target_import_user(o, name, "scram", IMPORT_QUIET, NULL, NULL);
    bool has = !json_is_false(json_object_get(reply, "has_password"));

    json_decref(reply);
    return has;
}

/* ---- the import's own account ---- */

bool import_account_open(struct import_account *a, const struct ctl_options *o, const char *run)
{
    const char *add[] = {"user", "add", a->name, a->password, "administrator,impersonator", NULL};
    uint64_t secret[2];

    if (a->exists)
        return true;
    rand_secure(secret, sizeof(secret));
    snprintf(a->name, sizeof(a->name), IMPORT_ACCOUNT_PREFIX "%08" PRIx32, fnv1a32(run, strlen(run)));
    snprintf(a->password, sizeof(a->password), "%016" PRIx64 "%016" PRIx64, secret[0], secret[1]);
    a->exists = target_do(o, add, false);
    if (!a->exists)
        fprintf(stderr,
                "gomsgctl: the import needs a temporary administrator at the target: run it with -d on a "
                "node's machine, or with -u as an administrator\n");
    return a->exists;
}

bool import_loses_access_to_passwords(const struct ctl_options *o)
{
    return o->user == NULL && target_option_contains(o, "security.trust_loopback", "auto");
}

void import_account_close(struct import_account *a, const struct ctl_options *o)
{
    const char *const words[] = {"user", "delete", a->name, NULL};
    struct ctl_options as_itself = *o;

    as_itself.user = a->name;
    as_itself.password = a->password;
    /* The caller's own login may no longer work. A user that deletes itself may get no reply. */
    if (a->exists && !target_do(o, words, true) && !target_do(&as_itself, words, true) &&
        target_do(&as_itself, (const char *[]){"version", NULL}, true))
        fprintf(stderr, "gomsgctl: the temporary user %s remains; delete it with gomsgctl user delete\n",
                a->name);
    a->exists = false;
}

bool import_account_has_name(struct slice user)
{
    return slice_begins_with(user, SLICE_LIT(IMPORT_ACCOUNT_PREFIX));
}
