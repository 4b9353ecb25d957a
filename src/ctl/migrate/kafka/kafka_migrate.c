/* The main sequence of a Kafka migration. See kafka_migrate.h. */
#include "ctl/migrate/kafka/kafka_migrate.h"

#include <poll.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/progress.h"

enum { IDLE_MS = 100, REFRESH_US = 5000000, TRIES_PER_TIMEOUT = 6 };

/* ---- copying ---- */

static uint64_t positions(const struct move *m)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < m->count; i++)
        sum += (uint64_t)m->cursors[i]->next;
    return sum;
}

static const struct cursor *first_lagging(const struct move *m)
{
    for (size_t i = 0; i < m->count; i++)
        if (m->cursors[i]->next < m->cursors[i]->end)
            return m->cursors[i];
    return NULL;
}

/* With `to_end`, a round without progress is a transient error. */
static bool step(struct move *m, bool to_end)
{
    uint64_t before = positions(m);
    bool ok;

    if (!move_round(m, &ok))
        return false;
    if (positions(m) != before || (ok && !to_end))
        side_recovered(&m->source);
    if (ok && positions(m) == before && m->target.error_since_us == 0) {
        if (to_end && first_lagging(m) != NULL)
            ok = cursor_stalled(&m->source, first_lagging(m));
        else
            (void)poll(NULL, 0, IDLE_MS);
    }
    return ok || side_retry(&m->source);
}

static bool refresh_topics(struct move *m)
{
    while (!side_refresh(&m->source))
        if (!side_retry(&m->source))
            return false;
    side_recovered(&m->source);
    return kafka_access_refresh(m) && move_add_topics(m) &&
           (!m->preserve_offsets || (move_flush(m) && move_set_start_offsets(m)));
}

/* Sets each cursor's end to its partition's end offset. Returns the number of offsets left, or -1. */
static int64_t set_ends(struct move *m)
{
    uint64_t left = 0;

    if (!side_offsets(&m->source, m->source_parts, m->count, SIDE_END))
        return -1;
    for (size_t i = 0; i < m->count; i++) {
        struct cursor *c = m->cursors[i];

        c->end = c->part->offset;
        left += (uint64_t)(c->end - c->next);
        if (c->end < c->next) {
            (void)side_fail(&m->source,
                            "topic %s, partition %d: it ends at offset %lld, but was copied up to %lld",
                            c->part->topic->name, c->part->index, (long long)c->end, (long long)c->next);
            return -1;
        }
    }
    return (int64_t)(left & INT64_MAX);
}

/* Copies up to the source's current end offsets. This waits for open transactions to finish. */
static bool catch_up(struct move *m)
{
    int64_t left = refresh_topics(m) ? set_ends(m) : -1;
    uint64_t began = positions(m);
    struct progress progress;
    bool ok = left >= 0;

    progress_begin(&progress, "copy", (uint64_t)left);
    while (ok && first_lagging(m) != NULL) {
        ok = step(m, true) && (!kafka_access_is_due(m) || kafka_access_refresh(m));
        progress_update(&progress, positions(m) - began, 0);
    }
    progress_end(&progress);
    return ok;
}

static bool follow(struct move *m)
{
    uint64_t refreshed_us = clock_mono_us();
    bool ok = true;

    transfer_catch_stop();
    fprintf(stderr,
            "gomsgctl: initial sync done, the records of %s are in %s; replicating new records. When the "
            "source's producers and consumers have stopped, press Ctrl-C or run kill -INT %d\n",
            m->source.options.server, m->target.options.server, (int)getpid());
    for (size_t i = 0; i < m->count; i++)
        m->cursors[i]->end = SIDE_OFFSET_MAX;
    while (ok && !transfer_is_stopping()) {
        ok = step(m, false);
        if (ok && clock_mono_us() - refreshed_us > REFRESH_US) {
            ok = refresh_topics(m);
            refreshed_us = clock_mono_us();
        }
    }
    transfer_release_stop();
    return ok && catch_up(m);
}

/* ---- top level ---- */

static bool report(struct move *m, json_t *rows, const struct ctl_options *o, const struct verb *v)
{
    if (!kafka_access_finish(m, rows))
        return false;
    if (o->json)
        render_as_json(rows);
    else
        render_table(rows, v->columns, o->style);
    fflush(stdout);
    access_report_print(&m->transfer.access);
    return true;
}

static bool dry_run(struct move *m, const struct ctl_options *o, const struct verb *v)
{
    json_t *rows = json_array();
    bool ok = report(m, rows, o, v);

    json_decref(rows);
    return ok;
}

static bool finish(struct move *m, const struct ctl_options *o, const struct verb *v)
{
    json_t *rows = json_array(), *groups = json_array();
    bool ok = move_write_positions(m, false) && move_groups(m, groups) && move_finish_topics(m);

    if (ok)
        fprintf(stderr,
                "gomsgctl: all data is in %s, %llu records copied in this run; comparing both sides\n",
                m->target.options.server, (unsigned long long)m->copied);
    ok = ok && move_compare(m, rows);
    json_array_extend(rows, groups);
    ok = ok && report(m, rows, o, v);
    json_decref(groups);
    json_decref(rows);
    return ok;
}

static bool run(struct move *m, const struct ctl_options *o, const struct verb *v)
{
    if (!side_open(&m->source, NULL, NULL) || !kafka_acls_open_target(m))
        return false;
    if (strcmp(m->source.cluster_id, m->target.cluster_id) == 0)
        return side_fail(&m->target, "that is the same cluster as %s", m->source.options.server);
    if (m->transfer.access.dry_run)
        return dry_run(m, o, v);
    if (!kafka_access_begin(m) || !catch_up(m))
        return false;
    move_warn_unmatched(m);
    return (m->transfer.once || follow(m)) && finish(m, o, v);
}

void move_prepare_side(struct side *s, const struct ctl_options *o, struct link_login login)
{
    s->options = *o;
    s->login = login;
    s->retry_limit_ms = o->timeout_ms != 0 ? o->timeout_ms : ANSWER_MS;
    /* Time out an unresponsive broker early enough to try its successor. */
    s->options.timeout_ms = MAX_OF(s->retry_limit_ms / TRIES_PER_TIMEOUT, MIN_OF(s->retry_limit_ms, 2000));
}

static bool parse_args(struct move *m, const struct ctl_line *l, const struct verb *v,
                       const char **ret_address, enum sasl_mechanism *ret_mechanism)
{
    const char *mechanism = "PLAIN", *scram_file = NULL, *acl_default = NULL;
    const struct flag own[] = {{"--topics", FLAG_TEXT, 0, 0, &m->topic_patterns},
                               {"--groups", FLAG_TEXT, 0, 0, &m->group_patterns},
                               {"--peer-mechanism", FLAG_TEXT, 0, 0, &mechanism},
                               {"--address", FLAG_TEXT, 0, 0, ret_address},
                               {"--preserve-offsets", FLAG_SWITCH, 0, 0, &m->preserve_offsets},
                               {"--scram-file", FLAG_TEXT, 0, 0, &scram_file},
                               {"--acl-default", FLAG_TEXT, 0, 0, &acl_default},
                               {0}};

    if (!transfer_parse(&m->transfer, l, v, own))
        return false;
    if (acl_default != NULL && strcmp(acl_default, "allow") != 0 && strcmp(acl_default, "deny") != 0) {
        fprintf(stderr, "gomsgctl: --acl-default must be allow or deny, not \"%s\"\n", acl_default);
        return false;
    }
    m->access.default_option = acl_default;
    *ret_mechanism = sasl_find(slice_str(mechanism));
    if (*ret_mechanism <= SASL_SCRAM_SHA_512)
        return scram_file == NULL || (m->access.verifiers = scram_file_read(scram_file)) != NULL;
    fprintf(stderr, "gomsgctl: --peer-mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, not \"%s\"\n",
            mechanism);
    return false;
}

int move_kafka_main(const struct ctl_line *l, const struct verb *v)
{
    bool imports = verb_in_group(v, "import");
    struct move m = {.options = &l->options,
                     .imports = imports,
                     .access.admin = l->options,
                     .topic_patterns = "*",
                     .group_patterns = "*"};
    struct ctl_options here = l->options;
    enum sasl_mechanism mechanism;
    const char *address = NULL;
    char *reported = NULL;
    int code = EXIT_DONE;

    if (!parse_args(&m, l, v, &address, &mechanism))
        return EXIT_USAGE;
    if (address == NULL && (address = reported = transfer_own_address(&l->options, "kafka", &code)) == NULL) {
        kafka_access_close(&m);
        return code;
    }
    here.server = address;
    move_prepare_side(
        imports ? &m.target : &m.source, &here,
        (struct link_login){SASL_PLAIN, here.user, here.user == NULL ? NULL : client_password(&here)});
    move_prepare_side(imports ? &m.source : &m.target, &m.transfer.peer,
                      (struct link_login){mechanism, m.transfer.peer.user, m.transfer.password});
    if (run(&m, &l->options, v))
        code = m.differs ? EXIT_REFUSED : EXIT_DONE;
    else
        code = MAX_OF(m.source.code, m.target.code);
    kafka_access_close(&m);
    move_free_topics(&m);
    batch_builder_fini(&m.builder);
    batch_builder_fini(&m.entries);
    side_close(&m.source);
    side_close(&m.target);
    mem_free(reported);
    return code;
}
