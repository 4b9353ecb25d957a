/* The order in which access is copied, and the source's default for resources without ACLs. */
#include "base/check.h"
#include "base/clock.h"
#include "ctl/migrate/kafka/kafka_migrate.h"

enum { RESOURCE_BROKER = 4, REFRESH_US = 5000000, REFRESH_SHARE = 10 };

#define ALLOW_EVERYONE "allow.everyone.if.no.acl.found"

/* ---- the authorizer's settings ---- */

/* Stores the settings of one broker, with null for hidden values. A refusal is stored as null. */
static bool ask_settings(struct side *s, int32_t broker, json_t **ret)
{
    struct link_request r;
    struct kin in;
    int16_t code = 0;
    char id[16];

    snprintf(id, sizeof(id), "%d", broker);
    move_describe_configs(s, &r, RESOURCE_BROKER, id);
    link_end(&r);
    if (!side_call_once(s, broker, &r, &in, &code))
        return false;
    side_recovered(s);
    *ret = code == 0 ? json_object() : json_null();
    if (code != 0)
        return true;
    (void)kin_array(&in, "Results");
    (void)kin_item(&in);
    (void)kin_array(&in, "Configs");
    while (kin_item(&in)) {
        struct slice name = kin_string(&in, "Name"), value = kin_string(&in, "Value");

        json_object_setn_new(*ret, (const char *)name.data, name.len,
                             value.data == NULL ? json_null()
                                                : json_stringn((const char *)value.data, value.len));
    }
    return true;
}

/* These settings are static, so they are read once, from the first broker that answers. */
static bool read_settings(struct move *m)
{
    struct side *s = &m->source;

    for (size_t turn = 0; m->access.settings == NULL; turn++) {
        int32_t broker = s->broker_count == 0 ? -1 : s->brokers[turn % s->broker_count].id;

        if (!ask_settings(s, broker, &m->access.settings) && !side_retry(s))
            return false;
    }
    return true;
}

static bool is_apache_authorizer(const char *name)
{
    return strncmp(name, "org.apache.kafka.", 17) == 0 || strncmp(name, "kafka.security.", 15) == 0;
}

/* Kafka lists the authorizer's own settings only where they are set, and hides their values. */
static void judge_settings(struct move *m, bool has_acls, bool *ret_denies, bool *ret_is_apache)
{
    struct access_report *report = &m->transfer.access;
    const json_t *settings = m->access.settings, *allows = json_object_get(settings, ALLOW_EVERYONE);
    const char *authorizer = json_string_value(json_object_get(settings, "authorizer.class.name"));

    *ret_is_apache = authorizer != NULL && is_apache_authorizer(authorizer);
    if (json_object_get(settings, "super.users") != NULL)
        access_report_add(
            report, ACCESS_UNKNOWN, "setting", SLICE_LIT("super.users"),
            "Kafka hides its value, so it was not copied; list these users in kafka.super_users, as "
            "gomsgctl config convert does");
    if (authorizer != NULL && !*ret_is_apache)
        access_report_add(report, ACCESS_UNKNOWN, "setting", SLICE_LIT("authorizer.class.name"),
                          "only the ACLs that %s lists were copied", authorizer);
    if (m->access.default_option != NULL) {
        *ret_denies = strcmp(m->access.default_option, "deny") == 0;
    } else if (json_is_string(allows)) {
        *ret_denies = !slice_ieq(slice_str(json_string_value(allows)), "true");
    } else if (json_is_object(settings) && authorizer == NULL && !has_acls) { /* no sign of access control */
        *ret_denies = false;
    } else {
        *ret_denies = true;
        if (allows != NULL || !*ret_is_apache)
            access_report_add(
                report, ACCESS_UNKNOWN, "setting", SLICE_LIT(ALLOW_EVERYONE),
                "the source does not show its value, so resources without ACLs are closed here; "
                "if it is true, run the import with --acl-default allow");
    }
}

bool kafka_access_read_default(struct move *m, bool has_acls, bool *ret_denies, bool *ret_is_apache)
{
    if (!read_settings(m))
        return false;
    judge_settings(m, has_acls, ret_denies, ret_is_apache);
    return true;
}

/* ---- the passes ---- */

bool kafka_access_refresh(struct move *m)
{
    struct access_report *report = &m->transfer.access;
    uint64_t began_us = clock_mono_us();
    bool ok;

    if (!m->imports)
        return true;
    access_report_reset(report);
    ok = report->skip || kafka_acls_copy(m);
    m->access.due_us =
        clock_mono_us() + MAX_OF((uint64_t)REFRESH_US, (clock_mono_us() - began_us) * REFRESH_SHARE);
    return ok;
}

bool kafka_access_is_due(const struct move *m)
{
    return m->imports && clock_mono_us() >= m->access.due_us;
}

bool kafka_access_begin(struct move *m)
{
    if (!m->imports)
        kafka_acls_warn_of_export(m);
    if (!m->imports || m->transfer.access.skip)
        return true;
    if (!kafka_access_refresh(m) || !kafka_users_copy(m))
        return false;
    if (!m->transfer.once)
        access_report_print(&m->transfer.access);
    return true;
}

bool kafka_access_finish(struct move *m, json_t *rows)
{
    const struct access_report *report = &m->transfer.access;

    if (!m->imports)
        return true;
    if (!kafka_access_refresh(m) || (!report->skip && !(kafka_users_copy(m) && kafka_quotas_copy(m))))
        return false;
    m->differs |= access_report_has_conflict(report);
    if (access_report_is_empty(report) && m->access.source_acls == 0 && !report->dry_run)
        return true;
    json_array_append_new(rows, json_pack("{s:s, s:s, s:I, s:I, s:s, s:s, s:s, s:s, s:o}", "kind", "access",
                                          "name", "(ACLs)", "source", (json_int_t)m->access.source_acls,
                                          "target", (json_int_t)m->access.target_acls, "source_checksum", "-",
                                          "target_checksum", "-", "offsets", "-", "state",
                                          access_report_state(report), "access", access_report_json(report)));
    return true;
}

void kafka_access_close(struct move *m)
{
    import_account_close(&m->transfer.account, m->options);
    access_report_fini(&m->transfer.access);
    json_decref(m->access.verifiers);
    json_decref(m->access.settings);
    json_decref(m->access.acls);
    json_decref(m->access.principals);
}
