/* The course of a move. See kafka_move.h. */
#include "ctl/migrate/kafka/kafka_move.h"

#include <poll.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "ctl/client/client.h"
#include "ctl/progress.h"

enum { NAP_MS = 100, LOOK_AROUND_US = 5000000, TRIES_IN_PATIENCE = 6 };

/* ---- copying ---- */

static uint64_t positions(const struct move *m)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < m->count; i++)
        sum += (uint64_t)m->cursors[i]->next;
    return sum;
}

static const struct cursor *first_behind(const struct move *m)
{
    for (size_t i = 0; i < m->count; i++)
        if (m->cursors[i]->next < m->cursors[i]->end)
            return m->cursors[i];
    return NULL;
}

/* With `to_end`, a round that brings nothing is a trouble. */
static bool step(struct move *m, bool to_end)
{
    uint64_t before = positions(m);
    bool fine;

    if (!move_round(m, &fine))
        return false;
    if (positions(m) != before || (fine && !to_end))
        side_calm(&m->source);
    if (fine && positions(m) == before && m->target.troubled_us == 0) {
        if (to_end && first_behind(m) != NULL)
            fine = cursor_note_stuck(&m->source, first_behind(m));
        else
            (void)poll(NULL, 0, NAP_MS);
    }
    return fine || side_retry(&m->source);
}

static bool look_around(struct move *m)
{
    while (!side_refresh(&m->source))
        if (!side_retry(&m->source))
            return false;
    side_calm(&m->source);
    return move_take_topics(m);
}

/* Gives each cursor the end that its partition has now. Returns the offsets that are left, or -1. */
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

/* Copies what the source has now. That includes transactions that are open, so it waits for their ends. */
static bool catch_up(struct move *m)
{
    int64_t left = look_around(m) ? set_ends(m) : -1;
    uint64_t began = positions(m);
    struct progress progress;
    bool fine = left >= 0;

    progress_begin(&progress, "copy", (uint64_t)left);
    while (fine && first_behind(m) != NULL) {
        fine = step(m, true);
        progress_look(&progress, positions(m) - began, 0);
    }
    progress_end(&progress);
    return fine;
}

static bool follow(struct move *m)
{
    uint64_t looked_us = clock_mono_us();
    bool fine = true;

    transfer_catch_stop();
    fprintf(stderr,
            "gomsgctl: initial sync done, the records of %s are in %s; replicating new records. When the "
            "source's producers and consumers have stopped, press Ctrl-C or run kill -INT %d\n",
            m->source.options.server, m->target.options.server, (int)getpid());
    for (size_t i = 0; i < m->count; i++)
        m->cursors[i]->end = SIDE_OFFSET_MAX;
    while (fine && !transfer_is_stopping()) {
        fine = step(m, false);
        if (fine && clock_mono_us() - looked_us > LOOK_AROUND_US) {
            fine = look_around(m);
            looked_us = clock_mono_us();
        }
    }
    transfer_release_stop();
    return fine && catch_up(m);
}

/* ---- the whole ---- */

static bool finish(struct move *m, const struct ctl_options *o, const struct verb *v)
{
    json_t *rows = json_array(), *groups = json_array();
    bool fine = move_write_positions(m, false) && move_groups(m, groups) && move_finish_topics(m);

    if (fine)
        fprintf(stderr,
                "gomsgctl: all data is in %s, %llu records copied in this run; comparing both sides\n",
                m->target.options.server, (unsigned long long)m->copied);
    fine = fine && move_compare(m, rows);
    json_array_extend(rows, groups);
    if (fine && o->json)
        render_as_json(rows);
    else if (fine)
        render_table(rows, v->columns, o->style);
    json_decref(groups);
    json_decref(rows);
    return fine;
}

static bool run(struct move *m, const struct ctl_options *o, const struct verb *v)
{
    if (!side_open(&m->source) || !side_open(&m->target))
        return false;
    if (strcmp(m->source.cluster_id, m->target.cluster_id) == 0)
        return side_fail(&m->target, "that is the same cluster as %s", m->source.options.server);
    if (!catch_up(m))
        return false;
    move_name_idle_patterns(m);
    return (m->transfer.once || follow(m)) && finish(m, o, v);
}

static void prepare(struct side *s, const struct ctl_options *o, struct link_login login)
{
    s->options = *o;
    s->login = login;
    s->patience_ms = o->timeout_ms != 0 ? o->timeout_ms : ANSWER_MS;
    /* A broker that is silent is given up early enough to try its successor. */
    s->options.timeout_ms = MAX_OF(s->patience_ms / TRIES_IN_PATIENCE, MIN_OF(s->patience_ms, 2000));
}

static bool read_line(struct move *m, const struct ctl_line *l, const struct verb *v,
                      const char **ret_address, enum sasl_mechanism *ret_mechanism)
{
    const char *mechanism = "PLAIN";
    const struct flag own[] = {{"--topics", FLAG_TEXT, 0, 0, &m->topic_patterns},
                               {"--groups", FLAG_TEXT, 0, 0, &m->group_patterns},
                               {"--peer-mechanism", FLAG_TEXT, 0, 0, &mechanism},
                               {"--address", FLAG_TEXT, 0, 0, ret_address},
                               {0}};

    if (!transfer_read(&m->transfer, l, v, own))
        return false;
    *ret_mechanism = sasl_find(slice_str(mechanism));
    if (*ret_mechanism <= SASL_SCRAM_SHA_512)
        return true;
    fprintf(stderr, "gomsgctl: --peer-mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, not \"%s\"\n",
            mechanism);
    return false;
}

/* Owned; NULL: why was said. */
static char *own_address(const struct ctl_options *o, int *ret_code)
{
    const char *listener = o->tls ? "kafka_tls" : "kafka";
    json_t *status = client_status(o, ret_code);
    char *address = client_listener(status, listener, o);

    if (status != NULL && address == NULL) {
        fprintf(stderr, "gomsgctl: the node has no listener for %s; specify one with --address\n", listener);
        *ret_code = EXIT_REFUSED;
    }
    json_decref(status);
    return address;
}

int move_kafka_main(const struct ctl_line *l, const struct verb *v)
{
    struct move m = {.topic_patterns = "*", .group_patterns = "*"};
    bool imports = verb_is_of(v, "import");
    struct ctl_options here = l->options;
    enum sasl_mechanism mechanism;
    const char *address = NULL;
    char *told = NULL;
    int code = EXIT_DONE;

    if (!read_line(&m, l, v, &address, &mechanism))
        return EXIT_USAGE;
    if (address == NULL && (address = told = own_address(&l->options, &code)) == NULL)
        return code;
    here.server = address;
    prepare(imports ? &m.target : &m.source, &here,
            (struct link_login){SASL_PLAIN, here.user, here.user == NULL ? NULL : client_password(&here)});
    prepare(imports ? &m.source : &m.target, &m.transfer.peer,
            (struct link_login){mechanism, m.transfer.peer.user, m.transfer.password});
    if (run(&m, &l->options, v))
        code = m.differs ? EXIT_REFUSED : EXIT_DONE;
    else
        code = MAX_OF(m.source.code, m.target.code);
    move_free_topics(&m);
    batch_builder_fini(&m.builder);
    batch_builder_fini(&m.entries);
    side_close(&m.source);
    side_close(&m.target);
    mem_free(told);
    return code;
}
