/* Replies that wait for the log.
 *
 * At ack level quorum or synced, a reply waits until the writes that it depends on have reached that level
 * (rule 13). For a read of known keys, these are the earlier writes to those keys. For any other command they are
 * all earlier writes in its logs. With `log.fsync: always` a reply to a write waits for the sync. The replies of
 * one input call wait together: one hold over the logs it touched. Nothing to wait for is found out when it is
 * armed, and costs nothing but that.
 *
 * A node without a lease may never learn the outcome of a commit, so it closes the connections that wait. */
#include "base/mem.h"
#include "config/config.h"
#include "partition/pending_writes.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/handlers.h"

enum { LEASE_CHECK_MS = 20 };

struct reply_hold {
    struct log_hold base;
    struct list node;  /* in resp_worker.leased_holds */
    uint32_t database; /* the index whose ack level applies, or CONFIG_ANY_DATABASE */
};

static bool level_waits(const struct config *cfg, int64_t level)
{
    return level >= CONFIG_ACK_QUORUM || (level != CONFIG_ACK_NONE && CONFIG_GET(cfg, log_fsync) == CONFIG_FSYNC_ALWAYS);
}

bool hold_wanted(const struct resp_front *f)
{
    return f->o.config != NULL && level_waits(f->o.config, config_ack_of(f->o.config, CONFIG_ANY_DATABASE));
}

bool hold_wanted_in(const struct resp_front *f, uint32_t db)
{
    return f->o.config != NULL && level_waits(f->o.config, config_ack_of(f->o.config, database_index(f, db)));
}

bool hold_covers_reads(const struct resp_front *f)
{
    return f->o.config != NULL && config_ack_of(f->o.config, CONFIG_ANY_DATABASE) >= CONFIG_ACK_QUORUM;
}

int64_t hold_level(const struct resp_worker *w)
{
    return config_ack_of(w->front->o.config, CONTAINER_OF(w->hold, struct reply_hold, base)->database);
}

void hold_select_database(struct resp_worker *w, uint32_t index)
{
    if (w->hold != NULL)
        CONTAINER_OF(w->hold, struct reply_hold, base)->database = index;
}

void hold_include_all_databases(struct resp_worker *w)
{
    hold_select_database(w, CONFIG_ANY_DATABASE);
}

static void check_lease(struct worker *worker, struct io_timer *t)
{
    struct resp_worker *w = CONTAINER_OF(t, struct resp_worker, lease_timer);

    while (!list_empty(&w->leased_holds) && !partitions_lease_ok(w->front->o.partitions))
        log_hold_end(&LIST_ENTRY(w->leased_holds.next, struct reply_hold, node)->base, ERR_NO_LEASE);
    if (list_empty(&w->leased_holds))
        io_timer_stop(worker, t);
}

void hold_worker_init(struct resp_worker *w)
{
    list_init(&w->leased_holds);
    io_timer_init(&w->lease_timer, check_lease);
}

/* Reads mostly have nothing to wait for: the next input call finds the hold of the last. */
static void keep(struct log_hold *h)
{
    struct session *s = h->conn->session;

    list_remove(&CONTAINER_OF(h, struct reply_hold, base)->node);
    if (s->w->spare_hold == NULL)
        s->w->spare_hold = h;
    else
        mem_free(h);
}

void hold_begin(struct session *s)
{
    struct resp_worker *w = s->w;
    struct log_hold *h = w->spare_hold;

    CHECK(w->hold == NULL);
    partitions_track_appends(w->front->o.partitions, hold_covers_reads(w->front));
    if (h == NULL) {
        struct reply_hold *created = mem_zalloc(sizeof(*created));

        h = &created->base;
        log_hold_init(h, s->c, &s->holds);
        h->release = keep;
    } else {
        w->spare_hold = NULL;
        h->conn = s->c;
        h->waiting = &s->holds;
        log_commit_begin(&h->commit);
    }
    log_hold_begin(h);
    w->hold = h;
    hold_select_database(w, config_databases(w->front->o.config) == NULL ? CONFIG_ANY_DATABASE : session_database(s));
}

void hold_add(struct resp_worker *w, struct log *log, int64_t end)
{
    if (hold_level(w) == CONFIG_ACK_SYNCED)
        log_commit_add_synced(&w->hold->commit, log, end);
    else
        log_commit_add(&w->hold->commit, log, end);
}

static bool must_wait(const struct resp_worker *w, const struct log *log, int64_t end, bool wrote)
{
    int64_t level = hold_level(w);

    if (level < CONFIG_ACK_QUORUM && (!wrote || !level_waits(w->front->o.config, level)))
        return false;
    return (level == CONFIG_ACK_SYNCED ? end > log_synced(log) : !log_committed(log, end));
}

void hold_note(struct resp_worker *w, struct log *log, int64_t end, bool wrote)
{
    if (must_wait(w, log, end, wrote))
        hold_add(w, log, end);
}

/* These access keys only through the commands that they call. */
static bool calls_commands(const struct command *cmd)
{
    return cmd->id == COMMAND_EXEC || cmd->handler == cmd_eval || cmd->handler == cmd_evalsha || cmd->handler == cmd_fcall;
}

static void hold_for_key(struct exec *x, struct slice key)
{
    const struct partition_guard *g = exec_guard(x, key);
    uint64_t hash;

    CHECK(g != NULL);
    if (g->stale || !must_wait(x->w, g->main, log_end(g->main), false))
        return;
    hash = key.data == g->kv.known.data && key.len == g->kv.known.len ? g->kv.known_hash : kv_key_hash(key);
    hold_note(x->w, g->main, partition_last_write_end(g->p, hash), false);
}

void exec_hold_for_keys(struct exec *x)
{
    struct session *s = x->s;
    struct command_keys keys = {.first = 1, .last = 1, .step = 1};

    if (s->scope == SCOPE_LOG || calls_commands(x->cmd))
        return;
    if ((x->cmd->flags & (CMD_READONLY | CMD_SPAN)) != CMD_READONLY || x->guards_count == 0 || hold_level(x->w) < CONFIG_ACK_QUORUM ||
        (!x->cmd->one_key && !command_keys(x->cmd, x->argv, x->argc, &keys))) {
        s->scope = SCOPE_LOG;
        return;
    }
    s->scope = SCOPE_KEYS;
    EACH_KEY(i, &keys)
        hold_for_key(x, x->argv[i]);
}

void hold_arm(struct resp_worker *w)
{
    struct log_hold *h = w->hold;

    w->hold = NULL;
    if (h == NULL || !log_hold_arm(h) || !cluster_on(w->front))
        return;
    list_push_back(&w->leased_holds, &CONTAINER_OF(h, struct reply_hold, base)->node);
    if (!io_timer_active(&w->lease_timer))
        io_timer_start(w->worker, &w->lease_timer, LEASE_CHECK_MS, LEASE_CHECK_MS);
}
