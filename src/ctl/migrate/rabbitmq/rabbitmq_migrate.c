/* The main sequence of a RabbitMQ migration. Import and export differ only in which side is the source:
 *
 *   1. Copy missing definitions to the target; repeat periodically and at the cut-over.
 *   2. Shovel the queues round-robin (shovel.h) until Ctrl-C.
 *   3. The cut-over moves only each queue's current messages, so it ends even if publishers continue.
 *   4. Check both sides, and read messages back from the target where possible. */
#include "ctl/migrate/rabbitmq/rabbitmq_migrate.h"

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
#include "ctl/client/admin_client.h"
#include "ctl/migrate/rabbitmq/shovel.h"
#include "ctl/migrate/rabbitmq/management.h"
#include "ctl/migrate/rabbitmq/rabbitmq_users.h"
#include "ctl/progress.h"

enum { IDLE_MS = 100, IDLE_SHARE = 4, DEFINE_US = 5000000, DEFINE_SHARE = 10 };

struct row {
    struct shovel_queue queue;
    bool defined; /* present in the source's latest definitions */
    bool noted;   /* its note was printed */
    uint64_t quota;
};

struct rabbit {
    const struct ctl_options *options;
    const struct verb *verb;
    struct transfer transfer;
    struct shovel shovel;
    struct rabbit_users users;
    struct amqp_endpoint apis[SHOVEL_SIDES];
    const char *journal, *management, *address;
    bool importing, verify;
    char *own_address, *peer_host, *cluster_id; /* owned */
    json_t *index;                              /* owned; maps a key to a row or vhost index */
    struct row **rows;                          /* owned, including the elements */
    struct shovel_vhost **vhosts;               /* owned, including the elements */
    size_t row_count, row_cap, vhost_count, vhost_cap;
    uint64_t define_us; /* time of the next definitions sync */
    int code;
};

/* ---- queues from the definitions ---- */

static struct shovel_vhost *vhost_of(struct rabbit *r, const char *name)
{
    char *key = mem_printf("vhost %s", name);
    const json_t *place = json_object_get(r->index, key);
    size_t i = place != NULL ? (size_t)json_integer_value(place) : r->vhost_count;

    if (place == NULL) {
        json_object_set_new(r->index, key, json_integer((json_int_t)i));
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
    const json_t *place = json_object_get(r->index, key);
    struct row *row;

    if (place != NULL || !make || name[0] == '\0') {
        mem_free(key);
        return place == NULL ? NULL : r->rows[json_integer_value(place)];
    }
    row = mem_zalloc(sizeof(*row));
    row->queue = (struct shovel_queue){.vhost = vhost_of(r, vhost), .name = mem_strdup(name), .key = key};
    json_object_set_new(r->index, key, json_integer((json_int_t)r->row_count));
    VEC_RESERVE(r->rows, r->row_count, r->row_cap, 1);
    return r->rows[r->row_count++] = row;
}

static bool is_of_type(const json_t *item, const char *type)
{
    return strcmp(management_name(json_object_get(item, "arguments"), "x-queue-type"), type) == 0 ||
           strcmp(management_name(item, "type"), type) == 0;
}

/* Only the server decides which queues a policy matches, so any `expires` policy makes us keep all queues
 * alive. */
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

static void load_limits(struct shovel_queue *q, const json_t *item,
                        const struct management_policies *policies, bool by_policy, bool to_gomsg)
{
    const json_t *arguments = json_object_get(item, "arguments");

    q->reorders = !to_gomsg && strcmp(management_name(arguments, "x-queue-type"), "quorum") == 0;
    q->expires = by_policy || json_object_get(arguments, "x-expires") != NULL;
    q->limits = q->stream ? (struct management_limits){-1, -1} : management_limits_of(policies, item);
}

static void load_queues(struct rabbit *r, const json_t *source, const json_t *target)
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
        load_limits(&row->queue, item, policies, by_policy, r->shovel.target_deduplicates);
    }
    json_array_foreach (json_object_get(target, "queues"), i, item) {
        if ((row = row_of(r, item, false)) == NULL)
            continue;
        load_limits(&row->queue, item, policies, by_policy, r->shovel.target_deduplicates);
        if (is_of_type(item, "stream") != row->queue.stream) {
            shovel_set_note(&row->queue, "it is a stream on one side only");
            row->queue.stuck = true;
        }
    }
    management_policies_free(policies);
}

static void print_added(const json_t *missing)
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

/* Copies missing definitions to the target. On failure, prints the error and sets r->code. */
static bool sync_definitions(struct rabbit *r)
{
    uint64_t began_us = clock_mono_us();
    json_t *source = management_get(&r->apis[SHOVEL_SOURCE], &r->code);
    json_t *target = source == NULL ? NULL : management_get(&r->apis[SHOVEL_TARGET], &r->code);
    json_t *missing =
        target == NULL
            ? NULL
            : management_missing(source, target, r->shovel.endpoints[SHOVEL_TARGET].user, !r->importing);
    bool ok = missing != NULL &&
              (json_object_size(missing) == 0 || management_add(&r->apis[SHOVEL_TARGET], missing, &r->code));

    if (ok && json_object_size(missing) != 0) { /* new policies also apply to existing queues */
        print_added(missing);
        json_decref(target);
        target = management_get(&r->apis[SHOVEL_TARGET], &r->code);
        ok = target != NULL;
    }
    if (ok && r->importing && !rabbit_users_copy(&r->users, source, target, true)) {
        r->code = EXIT_REFUSED;
        ok = false;
    }
    if (ok) {
        r->shovel.target_deduplicates = strcmp(management_name(target, "product_name"), "GoMsg") == 0;
        r->shovel.durable_sentinel = strcmp(management_name(source, "product_name"), "GoMsg") == 0;
        load_queues(r, source, target);
    }
    json_decref(source);
    json_decref(target);
    json_decref(missing);
    r->define_us = clock_mono_us() + MAX_OF((uint64_t)DEFINE_US, (clock_mono_us() - began_us) * DEFINE_SHARE);
    return ok;
}

/* ---- rounds ---- */

static void print_note(const struct shovel_queue *q, const char *what)
{
    char *name = render_name(slice_str(q->name)), *vhost = render_name(slice_str(q->vhost->name));

    fprintf(stderr, "gomsgctl: queue %s in %s: %s\n", name, vhost, what);
    mem_free(name);
    mem_free(vhost);
}

/* Returns the messages left at the source, as of the last depth query. */
static uint64_t waiting_in(struct rabbit *r, const struct shovel_queue *q)
{
    uint64_t done = q->stream ? journal_page(r->shovel.journal, q->key)->next_offset : 0;

    return q->depth[SHOVEL_SOURCE] - MIN_OF(done, q->depth[SHOVEL_SOURCE]);
}

/* Sets each queue's quota and returns the total of waiting messages. A stream's depth may be too low. */
static uint64_t set_quotas(struct rabbit *r, bool last)
{
    uint64_t total = 0;

    for (size_t i = 0; i < r->row_count; i++) {
        struct row *row = r->rows[i];
        bool seen = row->defined && !row->queue.stuck && shovel_query(&r->shovel, &row->queue, SHOVEL_SOURCE);
        uint64_t waiting = seen ? waiting_in(r, &row->queue) : 0;

        row->quota = last && !row->queue.stream ? waiting : UINT64_MAX;
        total += waiting;
    }
    return total;
}

/* Returns whether anything moved. */
static bool step_queue(struct rabbit *r, struct row *row, bool last)
{
    struct shovel_queue *q = &row->queue;
    uint64_t began_us = clock_mono_us();
    size_t n;

    if (!row->defined || (last && row->quota == 0))
        return false;
    n = shovel_step(&r->shovel, q, last ? row->quota : UINT64_MAX, last);
    if (last)
        row->quota = n == 0 || (q->stream && q->read_us >= began_us) ? 0 : row->quota - MIN_OF(n, row->quota);
    if (q->note != NULL && !row->noted && !last)
        print_note(q, q->note);
    row->noted = q->note != NULL;
    transfer_throttle(&r->transfer, 0);
    return n != 0;
}

static bool run_round(struct rabbit *r, bool last, struct progress *bar, uint64_t before)
{
    bool moved = false;

    for (size_t i = 0; i < r->row_count && !r->shovel.aborted; i++) {
        moved |= step_queue(r, r->rows[i], last);
        if (bar != NULL)
            progress_update(bar, r->shovel.moved - before, 0);
    }
    return moved;
}

static bool should_continue(const struct rabbit *r, bool last)
{
    return !r->shovel.aborted && (last || !transfer_is_stopping());
}

/* Runs rounds until nothing moves or the initial backlog has been moved. */
static void catch_up(struct rabbit *r, bool last)
{
    uint64_t before = r->shovel.moved, total = set_quotas(r, last);
    struct progress bar;

    progress_begin(&bar, "moving", total);
    while (should_continue(r, last) && run_round(r, last, &bar, before) &&
           (last || r->shovel.moved - before < total))
        ;
    progress_end(&bar);
}

static void follow(struct rabbit *r)
{
    catch_up(r, false);
    if (should_continue(r, false))
        fprintf(stderr,
                "gomsgctl: the backlog is migrated; forwarding new messages. When the applications have "
                "disconnected from the source, press Ctrl-C or run kill -INT %d\n",
                (int)getpid());
    for (int idle_ms = 1; should_continue(r, false);) {
        uint64_t began_us = clock_mono_us();

        if (began_us >= r->define_us)
            (void)sync_definitions(r); /* only the cut-over requires success */
        if (run_round(r, false, NULL, 0)) {
            idle_ms = 1;
            continue;
        }
        /* Poll quickly after a message, but back off so that many idle queues do not load the source. */
        (void)poll(NULL, 0,
                   idle_ms + (int)MIN_OF((clock_mono_us() - began_us) / 1000 / IDLE_SHARE, (uint64_t)5000));
        idle_ms = MIN_OF(idle_ms + 1, (int)IDLE_MS);
    }
}

/* ---- final report ---- */

static json_t *sum_text(uint64_t sum)
{
    return json_sprintf("%016" PRIx64, sum);
}

/* Returns the queue's summary row, and clears *all_ok if there is a problem. */
static json_t *examine(struct rabbit *r, struct row *row, bool *all_ok)
{
    struct shovel_queue *q = &row->queue;
    const struct journal_page *page = journal_page(r->shovel.journal, q->key);
    bool seen = !row->defined || shovel_probe_source(&r->shovel, q), read = false;
    uint64_t left = !row->defined || (q->stream && q->note == NULL) ? 0 : waiting_in(r, q), sum = 0;
    /* The depth excludes unacked messages, which are requeued at the source when their consumers
     * disconnect. */
    bool in_use = row->defined && !q->stream && q->consumers[SHOVEL_SOURCE] != 0;
    json_t *line;

    if (!q->stuck && seen && (in_use || left == 0))
        shovel_set_note(q, in_use ? SHOVEL_IN_USE : NULL);
    if (page->moved != 0 && !shovel_query(&r->shovel, q, SHOVEL_TARGET)) {
        seen &= q->moved == 0; /* else they vanished with the queue */
    } else if (!q->stream && !q->stuck && !q->consumed && q->depth[SHOVEL_TARGET] < q->moved) {
        shovel_set_note(q, "the target has fewer messages than were migrated, and no consumer was seen: they "
                           "expired, were dropped or fetched, or were lost in a restart");
        seen = false;
    } else if (page->moved != 0 && (q->stream || (r->verify && !q->reorders))) {
        read = shovel_read_back(&r->shovel, q, &sum);
        seen &= read;
    }
    if (read && sum != page->sum)
        shovel_set_note(q, "the messages at the target differ from those migrated");
    else if (left != 0 && q->note == NULL)
        shovel_set_note(q, "messages are still arriving at the source, or it did not report all of them");
    if (!seen || q->stuck || in_use || left != 0 || (read && sum != page->sum)) {
        print_note(q, q->note != NULL ? q->note : "it cannot be read");
        *all_ok = false;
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
    const struct access_report *access = &r->transfer.access;
    json_t *lines = json_array();
    bool all_ok = !access_report_has_conflict(access);

    for (size_t i = 0; i < r->row_count; i++)
        json_array_append_new(lines, examine(r, r->rows[i], &all_ok));
    if (r->options->json && access->findings != NULL)
        json_array_append_new(lines,
                              json_pack("{s:s, s:s, s:i, s:i, s:i, s:i, s:i, s:s, s:o}", "vhost", "", "queue",
                                        "", "moved", 0, "bytes", 0, "left", 0, "at_target", 0, "maybe_twice",
                                        0, "source_checksum", "-", "access", access_report_json(access)));
    if (r->options->json)
        render_as_json(lines);
    else if (json_array_size(lines) != 0)
        render_table(lines, r->verb->columns, r->options->style);
    else
        fprintf(stderr, "gomsgctl: no queue had messages\n");
    json_decref(lines);
    fflush(stdout);
    access_report_print(access);
    return all_ok;
}

/* Deletes the migration's exchanges, including those of killed runs. This also drops their queues'
 * deduplication ids. */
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

/* Returns whether everything was migrated. */
static bool move(struct rabbit *r)
{
    bool defined = true;

    transfer_catch_stop();
    if (!r->transfer.once) {
        access_report_print(&r->transfer.access);
        follow(r);
        defined = !r->shovel.aborted && sync_definitions(r);
    }
    catch_up(r, true);
    transfer_release_stop();
    if (r->shovel.aborted) {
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

/* ---- setup ---- */

static bool query_node(struct rabbit *r)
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
    h->endpoints[here] = (struct amqp_endpoint){o, r->own_address, o->user == NULL ? "guest" : o->user,
                                                o->user == NULL ? "guest" : client_password(o)};
    h->endpoints[there] =
        (struct amqp_endpoint){peer, peer->server, peer->user == NULL ? "guest" : peer->user,
                               r->transfer.password == NULL ? "guest" : r->transfer.password};
    r->apis[here] = (struct amqp_endpoint){.options = o};
    r->apis[there] = h->endpoints[there];
    r->apis[there].address = r->management != NULL ? r->management : r->peer_host;
    h->transfer = &r->transfer;
    h->route = siphash13(peer->server, strlen(peer->server), r->importing, 0);
    h->reverse_route = siphash13(peer->server, strlen(peer->server), !r->importing, 0);
    rand_secure(&h->serial, sizeof(h->serial));
}

static bool open_journal(struct rabbit *r)
{
    char *owner = mem_printf("%s %s %s", r->verb->words, r->transfer.peer.server, r->cluster_id);
    char *default_path = mem_printf("gomsg-%s-%08" PRIx32 ".journal", r->importing ? "import" : "export",
                                    fnv1a32(owner, strlen(owner)));

    r->shovel.journal = journal_open(r->journal != NULL ? r->journal : default_path, owner);
    mem_free(owner);
    mem_free(default_path);
    if (r->shovel.journal == NULL)
        r->code = EXIT_REFUSED;
    return r->shovel.journal != NULL;
}

/* Returns whether the import may begin. */
static bool check_users(struct rabbit *r)
{
    json_t *source = management_get(&r->apis[SHOVEL_SOURCE], &r->code);
    json_t *target = source == NULL ? NULL : management_get(&r->apis[SHOVEL_TARGET], &r->code);
    bool ok = target != NULL && rabbit_users_copy(&r->users, source, target, false);

    json_decref(source);
    json_decref(target);
    if (ok && r->transfer.access.dry_run)
        r->code = access_report_dry_run(&r->transfer.access, r->options->json);
    else if (ok && access_report_refuses(&r->transfer.access))
        r->code = EXIT_REFUSED;
    return ok && r->code == EXIT_DONE && !r->transfer.access.dry_run;
}

/* The publisher needs full permissions in every vhost, so an import does not use a lasting user for it. The
 * journal's lock keeps two runs from sharing the account. */
static bool use_account(struct rabbit *r)
{
    struct import_account *account = &r->transfer.account;
    char *run = mem_printf("%s %s", r->transfer.peer.server, r->journal == NULL ? "" : r->journal);

    if (!import_account_open(account, r->options, run))
        r->code = EXIT_REFUSED;
    mem_free(run);
    r->shovel.endpoints[SHOVEL_TARGET].user = account->name;
    r->shovel.endpoints[SHOVEL_TARGET].password = account->password;
    return account->exists;
}

static void migrate(struct rabbit *r)
{
    if (!r->importing) {
        if (sync_definitions(r) && open_journal(r))
            journal_close(r->shovel.journal, move(r));
    } else if (check_users(r) && open_journal(r)) {
        bool complete = use_account(r) && sync_definitions(r) && move(r);

        import_account_close(&r->transfer.account, r->options);
        journal_close(r->shovel.journal, complete);
    }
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
    json_decref(r->index);
    rabbit_users_fini(&r->users);
    access_report_fini(&r->transfer.access);
    mem_free(r->own_address);
    mem_free(r->peer_host);
    mem_free(r->cluster_id);
}

int rabbit_main(const struct ctl_line *l, const struct verb *v)
{
    struct rabbit r = {.options = &l->options, .verb = v, .importing = verb_in_group(v, "import")};
    const struct flag flags[] = {{"--journal", FLAG_TEXT, 0, 0, &r.journal},
                                 {"--management", FLAG_TEXT, 0, 0, &r.management},
                                 {"--address", FLAG_TEXT, 0, 0, &r.address},
                                 {"--verify", FLAG_SWITCH, 0, 0, &r.verify},
                                 {"--keep-administrators", FLAG_SWITCH, 0, 0, &r.users.keep_administrators},
                                 {0}};

    if (!transfer_parse(&r.transfer, l, v, flags))
        return EXIT_USAGE;
    r.index = json_object();
    r.users.transfer = &r.transfer;
    r.users.target = r.options;
    if (query_node(&r)) {
        set_sides(&r);
        migrate(&r);
    }
    rabbit_fini(&r);
    return r.code;
}
