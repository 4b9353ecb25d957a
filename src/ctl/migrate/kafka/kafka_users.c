/* Accounts for the source's users. Kafka lists the names of its SCRAM users but not their verifiers, which come
 * from a file. Other users show only in ACLs. */
#include "base/check.h"
#include "ctl/migrate/kafka/kafka_migrate.h"

static const struct link_api describe =
    LINK_API(DESCRIBE_USER_SCRAM_CREDENTIALS, describe_user_scram_credentials, 0, NULL, NULL);

#define KEEPS_PASSWORD "it exists here and keeps its own password, which cannot be compared with the source's"

/* Maps each user to the set of its mechanisms. Owned; NULL if the source does not tell. */
static json_t *read_scram_users(struct side *s)
{
    struct link_request r;
    json_t *users;
    struct kin in;

    if (!s->offers[describe.key])
        return NULL;
    kout_array_null(side_begin(s, &r, &describe), "Users");
    if (side_call(s, SIDE_CONTROLLER, &r, &in) != 0)
        return NULL;
    users = json_object();
    (void)kin_array(&in, "Results");
    while (kin_item(&in)) {
        struct slice name = kin_string(&in, "User");
        json_t *mechanisms = json_object();

        (void)kin_array(&in, "CredentialInfos");
        while (kin_item(&in)) {
            int8_t mechanism = kin_i8(&in, "Mechanism", 0);

            if (mechanism == SASL_SCRAM_SHA_256 || mechanism == SASL_SCRAM_SHA_512)
                json_object_set_new(mechanisms, sasl_name((enum sasl_mechanism)mechanism), json_true());
        }
        if (json_object_size(mechanisms) != 0 && !import_account_has_name(name))
            json_object_setn(users, (const char *)name.data, name.len, mechanisms);
        json_decref(mechanisms);
    }
    return users;
}

/* Copies the verifiers that the file has for mechanisms that the source has. */
static bool copy_user(struct move *m, const char *name, json_t *mechanisms, const json_t *present)
{
    struct access_report *report = &m->transfer.access;
    const char *verifiers[2] = {NULL}, *mechanism, *lacking = NULL;
    json_t *reply, *value;
    size_t count = 0;

    json_object_foreach (mechanisms, mechanism, value) {
        verifiers[count] =
            json_string_value(json_object_get(json_object_get(m->access.verifiers, name), mechanism));
        if (verifiers[count] == NULL)
            lacking = mechanism;
        else
            count++;
    }
    if (strcmp(name, "guest") == 0) {
        access_report_add(report, ACCESS_MISSING, "user", slice_str(name),
                          "guest is for local clients in GoMsg");
        return true;
    }
    if (present != NULL && (count == 0 || target_user_is_administrator(present))) {
        access_report_add(report, ACCESS_UNKNOWN, "user", slice_str(name), KEEPS_PASSWORD);
        return true;
    }
    if (lacking != NULL)
        access_report_add(
            report, ACCESS_MISSING, "user", slice_str(name),
            "it needs a password for %s, which Kafka does not export; set it with kafka-configs, or "
            "pass --scram-file",
            lacking);
    if (count == 0)
        return true;
    reply = target_import_user(&m->access.admin, name, "scram",
                               (report->dry_run ? 0 : IMPORT_APPLY) |
                                   (report->replace_users ? IMPORT_REPLACE : 0),
                               verifiers[0], verifiers[1]);
    if (reply == NULL)
        return side_fail(&m->target, "cannot create the user %s", name);
    if (target_import_is(reply, "foreign"))
        access_report_add(report, ACCESS_UNKNOWN, "user", slice_str(name),
                          KEEPS_PASSWORD "; --replace-users replaces it");
    else if (target_import_is(reply, "invalid"))
        access_report_add(report, ACCESS_MISSING, "user", slice_str(name), "%s", target_import_note(reply));
    access_report_count(report, "users",
                        target_import_is(reply, "created") || target_import_is(reply, "updated"));
    json_decref(reply);
    return true;
}

static void report_principal(struct access_report *report, const char *name, const json_t *present)
{
    if (strcmp(name, "*") == 0)
        access_report_add(report, ACCESS_UNKNOWN, "user", slice_str(name),
                          "ACLs for User:* apply to every user here, including those of Redis and AMQP");
    else if (present != NULL)
        access_report_add(report, ACCESS_UNKNOWN, "user", slice_str(name), KEEPS_PASSWORD);
    else if (strcmp(name, "ANONYMOUS") != 0)
        access_report_add(
            report, ACCESS_MISSING, "user", slice_str(name),
            "it has ACLs but no account here; unless it logs in with a certificate, it needs one");
}

/* Listeners are not copied, so the target may admit clients without the login that the source asks for. */
static void report_open_listener(struct move *m)
{
    static const char *const open[][2] = {{"security.allow_unauthenticated", "true"},
                                          {"security.development", "true"},
                                          {"security.open_protocols", "kafka"}};

    for (size_t i = 0; i < ARRAY_LEN(open); i++)
        if (target_option_contains(&m->access.admin, open[i][0], open[i][1]))
            access_report_add(&m->transfer.access, ACCESS_EXTRA, "setting", slice_str(open[i][0]),
                              "it admits remote clients without a login, as ANONYMOUS");
    if (target_option_contains(&m->access.admin, "security.listeners", "anonymous=all"))
        access_report_add(&m->transfer.access, ACCESS_UNKNOWN, "setting", SLICE_LIT("security.listeners"),
                          "a Kafka listener with anonymous=all admits remote clients as ANONYMOUS");
}

bool kafka_users_copy(struct move *m)
{
    struct access_report *report = &m->transfer.access;
    json_t *listed = read_scram_users(&m->source), *present = target_users(&m->access.admin), *value;
    json_t *users = listed != NULL ? listed : m->access.verifiers;
    bool ok = m->source.code == EXIT_DONE,
         logs_in = m->transfer.peer.user != NULL || m->transfer.peer.cert != NULL;
    const char *name;

    if (listed == NULL && (logs_in || m->access.source_acls != 0))
        access_report_add(report, ACCESS_UNKNOWN, "user", SLICE_LIT("*"),
                          "the source does not list its SCRAM users; each needs a password here");
    json_object_foreach (users, name, value)
        ok = ok && copy_user(m, name, value, json_object_get(present, name));
    json_object_foreach (m->access.verifiers, name, value)
        if (json_object_get(users, name) == NULL)
            side_warn(&m->source, "the user %s of --scram-file has no credential here, and is skipped", name);
    if (m->transfer.peer.user != NULL)
        json_object_set_new(m->access.principals, m->transfer.peer.user, json_true());
    json_object_foreach (m->access.principals, name, value)
        if (json_object_get(users, name) == NULL)
            report_principal(report, name, json_object_get(present, name));
    if (logs_in)
        report_open_listener(m);
    json_decref(listed);
    json_decref(present);
    return ok;
}
