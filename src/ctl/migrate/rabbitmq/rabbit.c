/* Both directions are the same move, with the sides swapped:
 *
 *   1. The target gets the definitions that it lacks; again now and then, and at the cut-over.
 *   2. Round after round each queue has a turn (shovel.h), until Ctrl-C.
 *   3. The cut-over moves what each queue has at that moment, so it ends even if publishers go on.
 *   4. Both sides are looked at, and what can be is read back from the target. */
#include "ctl/migrate/rabbitmq/rabbit.h"

#include <inttypes.h>
#include <poll.h>
#include <unistd.h>

#include "base/address.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rand.h"
#include "base/vec.h"
#include "ctl/client/client.h"
#include "ctl/migrate/rabbitmq/shovel.h"
#include "ctl/migrate/rabbitmq/management.h"
#include "ctl/progress.h"

enum { NAP_MS = 100, IDLE_SHARE = 4, DEFINE_US = 5000000, DEFINE_SHARE = 10 };

struct row {
    struct shovel_queue queue;
    bool defined; /* by the source, when it was last asked */
    bool noted;   /* its note was said */
    uint64_t quota;
};

struct rabbit {
    const struct ctl_options *options;
    const struct verb *verb;
    struct transfer transfer;
    struct shovel shovel;
    struct amqp_door apis[SHOVEL_SIDES];
    const char *journal, *management, *address;
    bool importing, verify;
    char *own_address, *peer_host, *cluster_id; /* owned */
    json_t *places;                             /* owned object: by key, the index of a row or a vhost */
    struct row **rows;                          /* owned, and each */
    struct shovel_vhost **vhosts;               /* owned, and each */
    size_t row_count, row_cap, vhost_count, vhost_cap;
    uint64_t define_us; /* when the definitions are next looked at */
    int code;
};

/* ---- queues, as the definitions have them ---- */

static struct shovel_vhost *vhost_of(struct rabbit *r, const char *name)
{
    char *key = mem_printf("vhost %s", name);
    const json_t *place = json_object_get(r->places, key);
    size_t i = place != NULL ? (size_t)json_integer_value(place) : r->vhost_count;

    if (place == NULL) {
        json_object_set_new(r->places, key, json_integer((json_int_t)i));
        VEC_RESERVE(r->vhosts, i, r->vhost_cap, 1);
        r->vhosts[r->vhost_count++] = mem_zalloc(sizeof(struct shovel_vhost));
        r->vhosts[i]->name = mem_strdup(name);
    }
    mem_free(key);
    return r->vhosts[i];
}

static struct row *row_of(struct rabbit *r, const json_t *item, bool make)
{
    const char *vhost = management_name(item, "vhost"), *name = management_name(item, "name");
    char *key = mem_printf("%zu %s %s", strlen(vhost), vhost, name);
    const json_t *place = json_object_get(r->places, key);
    struct row *row;

    if (place != NULL || !make || name[0] == '\0') {
        mem_free(key);
        return place == NULL ? NULL : r->rows[json_integer_value(place)];
    }
    row = mem_zalloc(sizeof(*row));
    row->queue = (struct shovel_queue){.vhost = vhost_of(r, vhost), .name = mem_strdup(name), .key = key};
    json_object_set_new(r->places, key, json_integer((json_int_t)r->row_count));
    VEC_RESERVE(r->rows, r->row_count, r->row_cap, 1);
    return r->rows[r->row_count++] = row;
}

static bool is_of_type(const json_t *item, const char *type)
{
    return strcmp(management_name(json_object_get(item, "arguments"), "x-queue-type"), type) == 0 ||
           strcmp(management_name(item, "type"), type) == 0;
}

/* Which queues a policy concerns is the server's matter: all are kept alive then. */
static bool may_expire_queues(const json_t *definitions)
{
    const json_t *item;
    size_t i;

    json_array_foreach (json_object_get(definitions, "policies"), i, item)
        if (json_object_get(json_object_get(item, "definition"), "expires") != NULL)
            return true;
    json_array_foreach (json_object_get(definitions, "parameters"), i, item)
        if (json_object_get(json_object_get(json_object_get(item, "value"), "definition"), "expires") != NULL)
            return true;
    return false;
}

static void take_limits(struct shovel_queue *q, const json_t *item,
                        const struct management_policies *policies, bool by_policy, bool to_gomsg)
{
    const json_t *arguments = json_object_get(item, "arguments");

    q->scrambles = !to_gomsg && strcmp(management_name(arguments, "x-queue-type"), "quorum") == 0;
    q->expires = by_policy || json_object_get(arguments, "x-expires") != NULL;
    q->limits = q->stream ? (struct management_limits){-1, -1} : management_limits_of(policies, item);
}

static void take_queues(struct rabbit *r, const json_t *source, const json_t *target)
{
    bool by_policy = may_expire_queues(source) || may_expire_queues(target);
    struct management_policies *policies = management_policies_new(target);
    const json_t *item;
    struct row *row;
    size_t i;

    for (i = 0; i < r->row_count; i++)
        r->rows[i]->defined = false;
    json_array_foreach (json_object_get(source, "queues"), i, item) {
        if ((row = row_of(r, item, true)) == NULL)
            continue;
        row->defined = true;
        row->queue.stream = is_of_type(item, "stream");
        row->queue.quorum = is_of_type(item, "quorum");
        row->queue.auto_delete = json_is_true(json_object_get(item, "auto_delete"));
        take_limits(&row->queue, item, policies, by_policy, r->shovel.target_deduplicates);
    }
    json_array_foreach (json_object_get(target, "queues"), i, item) {
        if ((row = row_of(r, item, false)) == NULL)
            continue;
        take_limits(&row->queue, item, policies, by_policy, r->shovel.target_deduplicates);
        if (is_of_type(item, "stream") != row->queue.stream) {
            shovel_set_note(&row->queue, "it is a stream on one side only");
            row->queue.stuck = true;
        }
    }
    management_policies_free(policies);
}

static void say_added(const json_t *missing)
{
    const char *kind, *comma = "";
    const json_t *list;

    fprintf(stderr, "gomsgctl: defined at the target:");
    json_object_foreach ((json_t *)missing, kind, list) {
        fprintf(stderr, "%s %s %zu", comma, kind, json_array_size(list));
        comma = ",";
    }
    fprintf(stderr, "\n");
}

/* False: it was said why, and r->code is the exit code. */
static bool define(struct rabbit *r)
{
    uint64_t began_us = clock_mono_us();
    json_t *source = management_get(&r->apis[SHOVEL_SOURCE], &r->code);
    json_t *target = source == NULL ? NULL : management_get(&r->apis[SHOVEL_TARGET], &r->code);
    json_t *missing =
        target == NULL ? NULL : management_missing(source, target, r->shovel.doors[SHOVEL_TARGET].user);
    bool ok = missing != NULL &&
              (json_object_size(missing) == 0 || management_add(&r->apis[SHOVEL_TARGET], missing, &r->code));

    if (ok && json_object_size(missing) != 0) { /* new policies concern old queues, too */
        say_added(missing);
        json_decref(target);
        target = management_get(&r->apis[SHOVEL_TARGET], &r->code);
        ok = target != NULL;
    }
    if (ok) {
        r->shovel.target_deduplicates = strcmp(management_name(target, "product_name"), "GoMsg") == 0;
        r->shovel.source_keeps_seals = strcmp(management_name(source, "product_name"), "GoMsg") == 0;
        take_queues(r, source, target);
    }
    json_decref(source);
    json_decref(target);
    json_decref(missing);
    r->define_us = clock_mono_us() + MAX_OF((uint64_t)DEFINE_US, (clock_mono_us() - began_us) * DEFINE_SHARE);
    return ok;
}

/* ---- rounds ---- */

static void say_of(const struct shovel_queue *q, const char *what)
{
    char *name = render_name(slice_str(q->name)), *vhost = render_name(slice_str(q->vhost->name));

    fprintf(stderr, "gomsgctl: queue %s in %s: %s\n", name, vhost, what);
    mem_free(name);
    mem_free(vhost);
}

/* Of the last look. */
static uint64_t waiting_in(struct rabbit *r, const struct shovel_queue *q)
{
    uint64_t done = q->stream ? journal_page(r->shovel.journal, q->key)->next_offset : 0;

    return q->depth[SHOVEL_SOURCE] - MIN_OF(done, q->depth[SHOVEL_SOURCE]);
}

/* Gives each queue its quota, and returns how many messages that is. A stream's depth may be too low. */
static uint64_t survey(struct rabbit *r, bool last)
{
    uint64_t total = 0;

    for (size_t i = 0; i < r->row_count; i++) {
        struct row *row = r->rows[i];
        bool seen = row->defined && !row->queue.stuck && shovel_look(&r->shovel, &row->queue, SHOVEL_SOURCE);
        uint64_t waiting = seen ? waiting_in(r, &row->queue) : 0;

        row->quota = last && !row->queue.stream ? waiting : UINT64_MAX;
        total += waiting;
    }
    return total;
}

/* Returns whether anything moved. */
static bool take_turn(struct rabbit *r, struct row *row, bool last)
{
    struct shovel_queue *q = &row->queue;
    uint64_t began_us = clock_mono_us();
    size_t n;

    if (!row->defined || (last && row->quota == 0))
        return false;
    n = shovel_turn(&r->shovel, q, last ? row->quota : UINT64_MAX, last);
    if (last)
        row->quota = n == 0 || (q->stream && q->read_us >= began_us) ? 0 : row->quota - MIN_OF(n, row->quota);
    if (q->note != NULL && !row->noted && !last)
        say_of(q, q->note);
    row->noted = q->note != NULL;
    transfer_pace(&r->transfer, 0);
    return n != 0;
}

static bool take_round(struct rabbit *r, bool last, struct progress *bar, uint64_t before)
{
    bool moved = false;

    for (size_t i = 0; i < r->row_count && !r->shovel.given_up; i++) {
        moved |= take_turn(r, r->rows[i], last);
        if (bar != NULL)
            progress_look(bar, r->shovel.moved - before, 0);
    }
    return moved;
}

static bool goes_on(const struct rabbit *r, bool last)
{
    return !r->shovel.given_up && (last || !transfer_is_stopping());
}

/* Until nothing moves any more, or as much as was there at first. */
static void catch_up(struct rabbit *r, bool last)
{
    uint64_t before = r->shovel.moved, total = survey(r, last);
    struct progress bar;

    progress_begin(&bar, "moving", total);
    while (goes_on(r, last) && take_round(r, last, &bar, before) &&
           (last || r->shovel.moved - before < total))
        ;
    progress_end(&bar);
}

static void follow(struct rabbit *r)
{
    catch_up(r, false);
    if (goes_on(r, false))
        fprintf(stderr,
                "gomsgctl: the backlog is migrated; forwarding new messages. When the applications have "
                "disconnected from the source, press Ctrl-C or run kill -INT %d\n",
                (int)getpid());
    for (int nap_ms = 1; goes_on(r, false);) {
        uint64_t began_us = clock_mono_us();

        if (began_us >= r->define_us)
            (void)define(r); /* the cut-over insists */
        if (take_round(r, false, NULL, 0)) {
            nap_ms = 1;
            continue;
        }
        /* More is likely soon after a message; many idle queues must not keep the source busy. */
        (void)poll(NULL, 0,
                   nap_ms + (int)MIN_OF((clock_mono_us() - began_us) / 1000 / IDLE_SHARE, (uint64_t)5000));
        nap_ms = MIN_OF(nap_ms + 1, (int)NAP_MS);
    }
}

/* ---- the end ---- */

static json_t *sum_text(uint64_t sum)
{
    return json_sprintf("%016" PRIx64, sum);
}

/* Returns the queue's line of the table, and clears *well if something is not. */
static json_t *examine(struct rabbit *r, struct row *row, bool *well)
{
    struct shovel_queue *q = &row->queue;
    const struct journal_page *page = journal_page(r->shovel.journal, q->key);
    bool seen = !row->defined || shovel_look_closely(&r->shovel, q), read = false;
    uint64_t left = !row->defined || (q->stream && q->note == NULL) ? 0 : waiting_in(r, q), sum = 0;
    /* What consumers hold is not in the depth, and returns to the source when they go. */
    bool in_use = row->defined && !q->stream && q->consumers[SHOVEL_SOURCE] != 0;
    json_t *line;

    if (!q->stuck && seen && (in_use || left == 0))
        shovel_set_note(q, in_use ? SHOVEL_IN_USE : NULL);
    if (page->moved != 0 && !shovel_look(&r->shovel, q, SHOVEL_TARGET)) {
        seen &= q->moved == 0; /* else it took them with it */
    } else if (!q->stream && !q->stuck && !q->consumed && q->depth[SHOVEL_TARGET] < q->moved) {
        shovel_set_note(q, "the target has fewer messages than were migrated, and no consumer was seen: they "
                           "expired, were dropped or fetched, or were lost in a restart");
        seen = false;
    } else if (page->moved != 0 && (q->stream || (r->verify && !q->scrambles))) {
        read = shovel_read_back(&r->shovel, q, &sum);
        seen &= read;
    }
    if (read && sum != page->sum)
        shovel_set_note(q, "the messages at the target differ from those migrated");
    else if (left != 0 && q->note == NULL)
        shovel_set_note(q, "messages are still arriving at the source, or it did not report all of them");
    if (!seen || q->stuck || in_use || left != 0 || (read && sum != page->sum)) {
        say_of(q, q->note != NULL ? q->note : "it cannot be read");
        *well = false;
    }
    if (page->moved == 0 && left == 0 && (q->note == NULL || !row->defined))
        return NULL;
    line = json_pack("{s:s, s:s, s:I, s:I, s:I, s:I, s:I, s:o}", "vhost", q->vhost->name, "queue", q->name,
                     "moved", (json_int_t)page->moved, "bytes", (json_int_t)page->bytes, "left",
                     (json_int_t)left, "at_target", (json_int_t)q->depth[SHOVEL_TARGET], "maybe_twice",
                     (json_int_t)page->maybe_twice, "source_checksum", sum_text(page->sum));
    if (read)
        json_object_set_new(line, "target_checksum", sum_text(sum));
    if (q->note != NULL)
        json_object_set_new(line, "note", json_string(q->note));
    return line;
}

static bool report(struct rabbit *r)
{
    json_t *lines = json_array();
    bool well = true;

    for (size_t i = 0; i < r->row_count; i++)
        json_array_append_new(lines, examine(r, r->rows[i], &well));
    if (r->options->json)
        render_as_json(lines);
    else if (json_array_size(lines) != 0)
        render_table(lines, r->verb->columns, r->options->style);
    else
        fprintf(stderr, "gomsgctl: no queue had messages\n");
    json_decref(lines);
    return well;
}

/* Also those of runs that were killed. With them go the ids that their queues remember. */
static void delete_exchanges(struct rabbit *r, enum shovel_side side)
{
    int code;
    json_t *definitions = management_get(&r->apis[side], &code), *item;
    size_t i;

    json_array_foreach (json_object_get(definitions, "exchanges"), i, item)
        if (strncmp(management_name(item, "name"), SHOVEL_PREFIX, sizeof(SHOVEL_PREFIX) - 1) == 0)
            shovel_delete_exchange(&r->shovel, vhost_of(r, management_name(item, "vhost")), side,
                                   management_name(item, "name"));
    json_decref(definitions);
}

/* Returns whether all has moved. */
static bool move(struct rabbit *r)
{
    bool defined = true;

    transfer_catch_stop();
    if (!r->transfer.once) {
        follow(r);
        defined = !r->shovel.given_up && define(r);
    }
    catch_up(r, true);
    transfer_release_stop();
    if (r->shovel.given_up) {
        fprintf(stderr, "gomsgctl: nothing is lost: run the same command again to resume\n");
        r->code = EXIT_UNREACHABLE;
        return false;
    }
    if (!report(r) || !defined) {
        r->code = EXIT_REFUSED;
        return false;
    }
    delete_exchanges(r, SHOVEL_TARGET);
    delete_exchanges(r, SHOVEL_SOURCE);
    return true;
}

/* ---- the beginning ---- */

static bool ask_node(struct rabbit *r)
{
    json_t *status = client_status(r->options, &r->code);
    const char *listener = r->options->tls ? "amqp_tls" : "amqp";

    r->cluster_id = mem_strdup(management_name(status, "cluster_id"));
    r->own_address =
        r->address != NULL ? mem_strdup(r->address) : client_listener(status, listener, r->options);
    if (status != NULL && r->own_address == NULL) {
        fprintf(stderr, "gomsgctl: the node has no listener for %s; specify one with --address\n", listener);
        r->code = EXIT_REFUSED;
    }
    json_decref(status);
    return r->code == EXIT_DONE;
}

static void set_sides(struct rabbit *r)
{
    const struct ctl_options *o = r->options, *peer = &r->transfer.peer;
    enum shovel_side here = r->importing ? SHOVEL_TARGET : SHOVEL_SOURCE;
    enum shovel_side there = r->importing ? SHOVEL_SOURCE : SHOVEL_TARGET;
    struct shovel *h = &r->shovel;
    struct address a;

    r->peer_host = address_parse(peer->server, &a) != 0 ? mem_printf("%s:%d", peer->server, 15672 - peer->tls)
                   : strchr(a.host, ':') != NULL        ? mem_printf("[%s]:%d", a.host, 15672 - peer->tls)
                                                        : mem_printf("%s:%d", a.host, 15672 - peer->tls);
    h->doors[here] = (struct amqp_door){o, r->own_address, o->user == NULL ? "guest" : o->user,
                                        o->user == NULL ? "guest" : client_password(o)};
    h->doors[there] = (struct amqp_door){peer, peer->server, peer->user == NULL ? "guest" : peer->user,
                                         r->transfer.password == NULL ? "guest" : r->transfer.password};
    r->apis[here] = (struct amqp_door){.options = o};
    r->apis[there] = h->doors[there];
    r->apis[there].address = r->management != NULL ? r->management : r->peer_host;
    h->transfer = &r->transfer;
    h->way = siphash13(peer->server, strlen(peer->server), r->importing, 0);
    h->way_back = siphash13(peer->server, strlen(peer->server), !r->importing, 0);
    rand_secure(&h->serial, sizeof(h->serial));
}

static bool open_journal(struct rabbit *r)
{
    char *whose = mem_printf("%s %s %s", r->verb->words, r->transfer.peer.server, r->cluster_id);
    char *usual = mem_printf("gomsg-%s-%08" PRIx32 ".journal", r->importing ? "import" : "export",
                             fnv1a32(whose, strlen(whose)));

    r->shovel.journal = journal_open(r->journal != NULL ? r->journal : usual, whose);
    mem_free(whose);
    mem_free(usual);
    if (r->shovel.journal == NULL)
        r->code = EXIT_REFUSED;
    return r->shovel.journal != NULL;
}

static void rabbit_fini(struct rabbit *r)
{
    for (size_t i = 0; i < r->row_count; i++) {
        mem_free(r->rows[i]->queue.name);
        mem_free(r->rows[i]->queue.key);
        mem_free(r->rows[i]->queue.note);
        mem_free(r->rows[i]);
    }
    for (size_t i = 0; i < r->vhost_count; i++) {
        amqp_link_close(&r->vhosts[i]->links[SHOVEL_SOURCE]);
        amqp_link_close(&r->vhosts[i]->links[SHOVEL_TARGET]);
        mem_free(r->vhosts[i]->name);
        mem_free(r->vhosts[i]->refusal);
        mem_free(r->vhosts[i]);
    }
    mem_free(r->rows);
    mem_free(r->vhosts);
    json_decref(r->places);
    mem_free(r->own_address);
    mem_free(r->peer_host);
    mem_free(r->cluster_id);
}

int rabbit_main(const struct ctl_line *l, const struct verb *v)
{
    struct rabbit r = {.options = &l->options, .verb = v, .importing = verb_is_of(v, "import")};
    const struct flag flags[] = {{"--journal", FLAG_TEXT, 0, 0, &r.journal},
                                 {"--management", FLAG_TEXT, 0, 0, &r.management},
                                 {"--address", FLAG_TEXT, 0, 0, &r.address},
                                 {"--verify", FLAG_SWITCH, 0, 0, &r.verify},
                                 {0}};

    if (!transfer_read(&r.transfer, l, v, flags))
        return EXIT_USAGE;
    r.places = json_object();
    if (ask_node(&r)) {
        set_sides(&r);
        if (define(&r) && open_journal(&r))
            journal_close(r.shovel.journal, move(&r));
    }
    rabbit_fini(&r);
    return r.code;
}
