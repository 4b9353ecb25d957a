#include "protocols/resp/blocked.h"

#include <math.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "io/inline_mail.h"
#include "kv/isolation.h"
#include "kv/number.h"
#include "partition/replica_reads.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/slowlog.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/wait.h"

enum wait_state { WAITING, COMES, MOVES, SERVED, ENDED };

struct blocked_key {
    struct kv_blocked b;
    struct blocked *owner;
    uint32_t index; /* partition */
    uint32_t word;  /* in its owner's argv */
    bool linked;    /* in the keyspace's list; under the partition's lock */
    bool settled;   /* the worker's: its partition was entered for the last time */
};

struct blocked {
    int state;         /* atomic, enum wait_state */
    bool uncounted;    /* atomic: in its worker's blocked_now */
    struct session *s; /* NULL: nobody waits for the reply any more */
    struct resp_worker *w;
    struct mail mail;
    struct io_timer timer;
    uint64_t until_ms; /* of the timer, by the worker's clock; 0: for ever */
    struct partition_park park;
    uint32_t slot; /* in a cluster: of its keys */
    uint32_t db;
    uint16_t command;
    bool on_replica;        /* it began to wait as a replica read */
    bool served_by_replica; /* so its reply has only committed entries */
    struct slice *argv; /* owned, with the bytes behind it: rules may change while it waits; NULL: it has no keys */
    uint32_t argc;
    struct blocked_pop pop; /* `take` NULL: it waits for a condition */
    /* of one whose element goes to another partition */
    bool apart, overdue;    /* overdue: its time ended while it was coming */
    uint32_t to_index;
    struct slice key;       /* owned, with pop.to behind it */
    struct blocked_condition *condition; /* its owner's; NULL mostly */
    /* what serve left, under the lock of partition `served` */
    uint32_t served;
    uint32_t cuts; /* partition_cuts of then: the push that brought the element may be taken back */
    struct buf reply; /* in the session's protocol */
    struct pop_ticket ticket;
    struct slow *slow; /* owned: what the slow log gets at its end; NULL: nothing */
    int proto;
    /* settling */
    uint32_t at;
    bool leaks; /* a failed partition still knows one of the keys */
    int error;
    struct log *logs[2]; /* what the reply depends on; NULL: nothing */
    int64_t log_ends[2];
    uint64_t mark; /* of when it was popped */
    int64_t popped_at; /* the main log's end then: the batch with the pop begins there */
    uint32_t count;
    struct blocked_key keys[];
};

static bool leave_waiting(struct blocked *b, enum wait_state to)
{
    int from = WAITING;

    return __atomic_compare_exchange_n(&b->state, &from, (int)to, false, __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE);
}

static inline enum wait_state state_of(const struct blocked *b)
{
    return (enum wait_state)__atomic_load_n(&b->state, __ATOMIC_ACQUIRE);
}

/* Any thread: the client that served it must not find it counted, though its reply is still to be written. */
static void count_no_more(struct blocked *b)
{
    if (!__atomic_exchange_n(&b->uncounted, true, __ATOMIC_RELAXED))
        __atomic_sub_fetch(&b->w->blocked_now, 1, __ATOMIC_RELAXED);
}

/* ---- ending ---- */

static void put_reply(struct blocked *b, struct buf *out)
{
    buf_put_slice(out, buf_slice(&b->reply));
    if (b->ticket.number == 0)
        return;
    pop_replies_take(b->s, &b->ticket);
    pop_replies_seal(b->s);
    pop_replies_confirm(b->s, 0);
}

/* The leadership has gone since it was served. A handover commits all that was appended, so the client gets its element; the hold
 * ends the connection if the pop was not committed. */
static void write_reply_after_leading(struct blocked *b)
{
    struct partition *p = partitions_get(b->w->front->o.partitions, b->served);

    if (partition_cuts(p) != b->cuts) {
        conn_abort(b->s->c, ERR_NOT_LEADER);
        return;
    }
    hold_begin(b->s);
    put_reply(b, session_answer(b->s).out);
    log_commit_since(&b->w->hold->commit, b->mark);
    hold_add(b->w, partition_main_log(p), b->popped_at + 1);
    hold_arm(b->w);
}

static void write_reply(struct blocked *b)
{
    struct resp_front *f = b->w->front;
    struct session *s = b->s;
    struct reply r;

    if (b->served_by_replica) {
        buf_put_slice(session_answer(s).out, buf_slice(&b->reply));
        return;
    }
    /* The element is taken from the list by an effect that nobody can answer for any more. */
    if (cluster_on(f) && (!partitions_lease_ok(f->o.partitions) || (b->apart && !cluster_leads(f, b->served)))) {
        conn_abort(s->c, ERR_NOT_LEADER);
        return;
    }
    if (cluster_on(f) && b->error == 0 && (command_table[b->command].flags & CMD_WRITE))
        wait_note_write(s, b->served, b->log_ends[0]);
    if (cluster_on(f) && !cluster_leads(f, b->served)) {
        write_reply_after_leading(b);
        return;
    }
    if (hold_wanted(b->w->front))
        hold_begin(s);
    r = session_answer(s);
    if (b->error != 0) {
        reply_err(&r, b->error);
    } else {
        put_reply(b, r.out);
        if (b->reply.len != 0 && b->reply.data[0] == '-') {
            session_count_error(b->w, b->reply.data + 1, b->reply.len - 1);
            metrics_count(f->failed, b->command, 1);
        }
        if (b->w->hold != NULL) {
            log_commit_since(&b->w->hold->commit, b->mark); /* it was appended before */
            for (int i = 0; i < 2 && b->logs[i] != NULL; i++)
                hold_note(b->w, b->logs[i], b->log_ends[i], true);
        }
    }
    if (b->w->hold != NULL)
        hold_arm(b->w);
}

/* The session no longer waits; its input goes on. */
static struct session *detach(struct blocked *b)
{
    struct session *s = b->s;

    io_timer_stop(b->w->worker, &b->timer);
    if (s == NULL)
        return NULL;
    b->s = NULL;
    s->blocked = NULL;
    count_no_more(b);
    if (b->condition != NULL) {
        b->condition->session = NULL;
        b->condition->release(b->condition);
        b->condition = NULL;
    }
    return s;
}

static void log_slow(struct blocked *b)
{
    slowlog_take(b->w->front->slowlog, b->slow);
    b->slow = NULL;
}

void blocked_was_slow(struct session *s, struct slow *slow)
{
    s->blocked->slow = slow;
}

static void finish(struct blocked *b)
{
    struct session *s;

    if (b->s != NULL && state_of(b) == SERVED) {
        write_reply(b);
        log_slow(b);
    }
    s = detach(b);
    if (s != NULL)
        session_unblock(s);
    pop_abandon(&b->ticket);
    slow_free(b->slow);
    b->slow = NULL;
    buf_fini(&b->reply);
    mem_free((void *)b->key.data);
    mem_free(b->pop.request);
    mem_free(b->argv);
    if (!b->leaks)
        mem_free(b);
}

/* Enters the partitions one after another and takes the keys out of their lists; parked where it must be. */
static void settle(struct blocked *b)
{
    struct partitions *ps = b->w->front->o.partitions;

    for (; b->at < b->count; b->at++) {
        uint32_t index = b->keys[b->at].index;
        struct partition_guard g;
        int err;

        if (b->keys[b->at].settled)
            continue;
        err = partition_enter_key_upkeep(partitions_get(ps, index), &b->park, &g);
        if (err == ERR_PARKED)
            return;
        for (uint32_t i = b->at; i < b->count; i++) {
            if (b->keys[i].index != index)
                continue;
            b->keys[i].settled = true;
            b->leaks |= err != 0 && b->keys[i].linked; /* the keyspace still knows it */
        }
        if (err != 0) {
            if (state_of(b) == SERVED && index == b->served)
                b->error = err;
            continue;
        }
        for (uint32_t i = b->at; i < b->count; i++) {
            struct blocked_key *k = &b->keys[i];

            if (k->index == index && k->linked) {
                kv_blocked_remove(g.kv.kv, &k->b);
                k->linked = false;
            }
        }
        err = partition_leave(&g);
        if (state_of(b) == SERVED && index == b->served) {
            b->error = err == 0 && partition_cuts(g.p) != b->cuts ? ERR_AGAIN : err;
            b->logs[0] = g.main;
            /* A guard of upkeep has no end. A reader may have been served without any batch. */
            b->log_ends[0] = MIN_OF(b->popped_at + 1, log_end(g.main));
        }
    }
    finish(b);
}

/* The answer of one that got nothing. */
static void end_unserved(struct blocked *b, bool with_error)
{
    struct session *s = b->s;
    struct reply r = session_answer(s);

    __atomic_store_n(&b->state, ENDED, __ATOMIC_RELEASE);
    if (with_error && b->condition != NULL && b->condition->interrupt != NULL)
        b->condition->interrupt(b->condition);
    else if (with_error)
        reply_error(&r, BLOCKED_INTERRUPTED);
    else if (b->condition != NULL)
        b->condition->reply(b->condition, &r);
    else
        reply_null_array(&r);
    log_slow(b);
    detach(b);
    session_unblock(s);
    settle(b);
}

/* ---- running the command again ---- */

static uint32_t timeout_position(const struct blocked *b)
{
    uint32_t found = 0;

    if (b->command != COMMAND_XREADGROUP)
        return b->command == COMMAND_BLMPOP || b->command == COMMAND_BZMPOP ? 1 : b->argc - 1;
    for (uint32_t i = 1; i < b->keys[0].word; i += slice_ieq(b->argv[i], "group") ? 3 : 1)
        found = slice_ieq(b->argv[i], "block") ? i + 1 : found;
    return found;
}

static void write_command(const struct blocked *b, uint64_t timeout_ms, struct reply *r)
{
    uint32_t position = timeout_position(b);
    char timeout[32];

    snprintf(timeout, sizeof(timeout), "%llu%s", (unsigned long long)timeout_ms, b->command == COMMAND_XREADGROUP ? "" : "e-3");
    reply_array(r, b->argc);
    for (uint32_t i = 0; i < b->argc; i++)
        reply_bulk(r, i == position ? slice_str(timeout) : b->argv[i]);
}

/* Puts the command back into the input, with the remaining timeout. */
static void run_again(struct blocked *b)
{
    struct session *s = b->s;
    uint64_t now_ms = worker_now_us(s->w->worker) / 1000;
    uint64_t timeout_ms = b->until_ms == 0 ? 0 : MAX_OF(b->until_ms, now_ms + 1) - now_ms;
    struct buf command = {0};
    struct reply r = {.out = &command, .proto = 2};

    __atomic_store_n(&b->state, ENDED, __ATOMIC_RELEASE);
    if (b->pop.reword != NULL)
        b->pop.reword(&b->pop, timeout_ms, &r);
    else
        write_command(b, timeout_ms, &r);
    conn_put_back(s->c, buf_slice(&command));
    buf_fini(&command);
    s->reply_skip = s->silent && !s->reply_off; /* it is the same command to the client */
    detach(b);
    session_unblock(s);
    settle(b);
}

static bool has_moved_key(const struct blocked *b)
{
    const struct partitions *ps = b->w->front->o.partitions;

    for (uint32_t i = 0; i < b->count; i++)
        if (partitions_index_of_key(ps, b->argv[b->keys[i].word]) != b->keys[i].index)
            return true;
    return b->pop.to.data != NULL && partitions_index_of_key(ps, b->pop.to) != b->to_index;
}

void blocked_follow_slots(struct session *s)
{
    if (s->blocked != NULL && has_moved_key(s->blocked) && leave_waiting(s->blocked, ENDED))
        run_again(s->blocked);
}

/* ---- serving ---- */

/* It comes for its element, which goes from one partition into another. */
static void fetch(struct blocked *b)
{
    struct partitions *ps = b->w->front->o.partitions;
    struct blocked_key *k = &b->keys[0];
    unsigned from = k->index > b->to_index;
    uint32_t indexes[2];
    struct partition_guard g[2];
    struct reply r = {.out = &b->reply, .proto = b->proto};
    bool taken = false, waits;
    int err;

    indexes[from] = k->index;
    indexes[!from] = b->to_index;
    err = partition_enter_set(ps, indexes, 2, b->db, &b->park, g);
    if (err == ERR_PARKED)
        return;
    if (err == 0) {
        waits = b->s != NULL && !b->overdue && !has_moved_key(b);
        if (waits)
            taken = b->pop.take(&b->pop, &g[from].kv, b->key, &g[!from].kv, &r);
        if (waits && !taken) {
            k->linked = true;
            kv_blocked_add(&g[from].kv, &k->b, b->key);
            __atomic_store_n(&b->state, WAITING, __ATOMIC_RELEASE);
        } else {
            kv_blocked_offer(&g[from].kv, b->key);
        }
        b->mark = g[from].mark;
        err = partition_leave_set(ps, g, 2);
        if (waits && !taken)
            return; /* from here on it may be served again */
        for (int i = 0; i < 2; i++) {
            b->logs[i] = g[i].main;
            b->log_ends[i] = partition_guard_end(&g[i]);
        }
    }
    if (err == 0 && !taken && b->s != NULL) {
        __atomic_store_n(&b->state, WAITING, __ATOMIC_RELEASE);
        if (b->overdue)
            blocked_end(b->s, false);
        else
            run_again(b);
        return;
    }
    __atomic_store_n(&b->state, SERVED, __ATOMIC_RELEASE);
    b->error = err;
    b->at = b->count;
    finish(b);
}

/* Its keys go from the lists of one database to those of another, where there may be something for it. */
static void move_keys(struct blocked *b, struct partition_guard *guards, uint32_t n)
{
    for (uint32_t i = 0; i < b->count; i++) {
        struct blocked_key *k = &b->keys[i];
        struct slice key = b->argv[k->word];
        struct partition_guard *g = guards;

        while (g < guards + n - 1 && partition_index(g->p) != k->index)
            g++;
        if (k->linked)
            kv_blocked_remove(g->kv.kv, &k->b);
        k->linked = true;
        kv_blocked_add(&g->kv, &k->b, key);
        kv_blocked_replaced(&g->kv, key);
    }
}

static void move(struct blocked *b)
{
    struct partitions *ps = b->w->front->o.partitions;
    struct exec x = {.w = b->w};
    struct session *s = b->s;
    bool waits = s != NULL && !b->overdue;
    uint32_t n = 0;
    int err = 0;

    for (uint32_t i = 0; i < b->count; i++)
        n = exec_index_add(&x, n, b->keys[i].index);
    if (waits)
        err = partition_enter_set(ps, b->w->indexes, n, b->db, &b->park, b->w->guards);
    if (err == ERR_PARKED)
        return;
    if (waits && err == 0 && has_moved_key(b)) {
        (void)partition_leave_set(ps, b->w->guards, n);
        run_again(b);
    } else if (waits && err == 0) {
        move_keys(b, b->w->guards, n);
        __atomic_store_n(&b->state, WAITING, __ATOMIC_RELEASE);
        (void)partition_leave_set(ps, b->w->guards, n); /* one that was served hears of a failure as it settles */
    } else if (s != NULL) {
        end_unserved(b, err != 0);
    } else {
        __atomic_store_n(&b->state, ENDED, __ATOMIC_RELEASE);
        settle(b);
    }
}

static void go_on(struct blocked *b)
{
    if (state_of(b) == COMES)
        fetch(b);
    else if (state_of(b) == MOVES)
        move(b);
    else
        settle(b);
}

static void go_on_retry(struct worker *w, struct partition_park *park)
{
    (void)w;
    go_on(CONTAINER_OF(park, struct blocked, park));
}

static void served(struct worker *w, struct mail *mail)
{
    (void)w;
    go_on(CONTAINER_OF(mail, struct blocked, mail));
}

static void note_due(struct blocked_key *k, struct kv_ctx *kv, struct slice key)
{
    const struct blocked_pop *p = &k->owner->pop;

    k->b.due_ms = p->due != NULL ? p->due(p, kv, key) : 0;
}

/* Any worker, under the partition's lock. */
static enum kv_serve serve(struct kv_ctx *c, struct kv_blocked *kb, struct slice key)
{
    struct blocked_key *k = CONTAINER_OF(kb, struct blocked_key, b);
    struct blocked *b = k->owner;

    if (b->pop.wants != NULL && !b->pop.wants(&b->pop, c, key)) {
        note_due(k, c, key);
        return KV_SERVE_NO;
    }
    k->linked = false;
    if (b->apart && leave_waiting(b, COMES)) {
        worker_post(b->w->worker, &b->mail);
        return KV_SERVE_LATER;
    }
    if (!b->apart && leave_waiting(b, SERVED)) {
        struct reply r = {.out = &b->reply, .proto = b->proto};

        count_no_more(b);
        b->served = k->index;
        b->served_by_replica = c->on_replica;
        b->cuts = partition_cuts(partitions_get(b->w->front->o.partitions, k->index));
        b->mark = log_commit_mark();
        if (propagate_wanted(c))
            propagate_end(c);
        tracking_on_behalf(true);
        CHECK(b->pop.take(&b->pop, c, key, c, &r)); /* a key that is there has an element */
        tracking_on_behalf(false);
        if (propagate_wanted(c))
            propagate_end(c);
        b->popped_at = log_end(partition_main_log(partitions_get(b->w->front->o.partitions, k->index)));
        if (b->ticket.number == 0)
            worker_request_inline_timing(INLINE_NEVER); /* as for other pops (exec_call) */
        worker_post(b->w->worker, &b->mail);
    }
    return KV_SERVE_DONE;
}

bool blocked_end(struct session *s, bool with_error)
{
    struct blocked *b = s->blocked;

    if (b == NULL || !leave_waiting(b, ENDED))
        return false;
    end_unserved(b, with_error);
    return true;
}

void blocked_change_database(struct session *s)
{
    struct blocked *b = s->blocked;

    if (b == NULL || b->pop.take == NULL)
        return;
    b->db = s->db;
    if (b->on_replica && leave_waiting(b, ENDED))
        run_again(b);
    else if (leave_waiting(b, MOVES))
        move(b);
}

void blocked_run_again(struct session *s, struct slice key)
{
    struct blocked *b = s->blocked;
    bool named = false;

    if (b == NULL || b->pop.reword == NULL)
        return;
    for (uint32_t i = 0; i < b->count; i++)
        named = named || slice_eq(b->argv[b->keys[i].word], key);
    if (named && leave_waiting(b, ENDED))
        run_again(b);
}

void blocked_redirect(struct session *s, uint32_t partition)
{
    struct blocked *b = s->blocked;
    bool there = false;
    struct exec x;

    if (b == NULL)
        return;
    if (b->on_replica && (partition_role(partitions_get(s->w->front->o.partitions, partition)) != PARTITION_NONE || has_moved_key(b))) {
        blocked_follow_slots(s);
        return;
    }
    for (uint32_t i = 0; i < b->count; i++)
        there = there || b->keys[i].index == partition;
    if (!there || !leave_waiting(b, ENDED))
        return;
    x = (struct exec){.s = s, .w = s->w, .r = session_answer(s)};
    cluster_refuse(&x, b->slot, ERR_NOT_LEADER, false);
    detach(b);
    session_unblock(s);
    settle(b);
}

void blocked_ask_rules(struct session *s)
{
    struct blocked *b = s->blocked;
    struct exec x;
    uint32_t at;

    if (b == NULL || b->argv == NULL || s->acl == NULL)
        return;
    x = (struct exec){.s = s, .w = s->w, .cmd = &command_table[b->command], .argv = b->argv, .argc = b->argc};
    if (acl_rules_check_in(s->acl, s->host, session_database(s), x.cmd, x.argv, x.argc, &at) == ACL_ALLOWED || !leave_waiting(b, ENDED))
        return;
    x.r = session_answer(s);
    if (!acl_refuse(&x)) /* SWAPDB has just changed the index of its database */
        reply_error(&x.r, "NOPERM No permissions to access database");
    session_count_error(s->w, (const uint8_t *)"NOPERM ", 7);
    metrics_count(s->w->front->failed, b->command, 1);
    detach(b);
    session_unblock(s);
    settle(b);
}

static void timed_out(struct worker *w, struct io_timer *t)
{
    struct blocked *b = CONTAINER_OF(t, struct blocked, timer);

    (void)w;
    if (b->s != NULL && !blocked_end(b->s, false))
        b->overdue = true;
}

bool blocked_may_last(const struct session *s)
{
    return s->blocked != NULL && (s->blocked->condition == NULL || !s->blocked->condition->certain);
}

bool blocked_is_served(const struct session *s)
{
    return s->blocked != NULL && __atomic_load_n(&s->blocked->state, __ATOMIC_ACQUIRE) == SERVED;
}

void blocked_abandon(struct session *s)
{
    struct blocked *b = s->blocked;

    if (b == NULL)
        return;
    detach(b);
    /* Served just now, or coming: its mail is on the way and frees it. */
    if (leave_waiting(b, ENDED))
        settle(b);
}

/* ---- beginning ---- */

/* As Redis, which adds the time of day to it. */
static bool check_timeout(struct exec *x, int64_t ms, uint64_t *ret_ms)
{
    if (ms < 0)
        reply_error(&x->r, "ERR timeout is negative");
    else if (ms > INT64_MAX - exec_now_ms(x))
        reply_error(&x->r, "ERR timeout is out of range");
    else {
        *ret_ms = (uint64_t)ms;
        return true;
    }
    return false;
}

bool blocked_parse_timeout_ms(struct exec *x, uint32_t i, uint64_t *ret_ms)
{
    int64_t ms;

    if (slice_to_i64(x->argv[i], &ms))
        return check_timeout(x, ms, ret_ms);
    reply_error(&x->r, "ERR timeout is not an integer or out of range");
    return false;
}

bool blocked_parse_timeout(struct exec *x, uint32_t i, uint64_t *ret_ms)
{
    long double seconds;

    if (!number_parse(x->argv[i], &seconds)) {
        reply_error(&x->r, "ERR timeout is not a float or out of range");
        return false;
    }
    seconds = ceill(seconds * 1000);
    return check_timeout(x, seconds >= 0x1p63L ? INT64_MAX : seconds < 0 ? -1 : (int64_t)seconds, ret_ms);
}

static struct blocked *blocked_new(struct exec *x, uint32_t count, uint64_t timeout_ms)
{
    struct blocked *b = mem_zalloc(sizeof(*b) + sizeof(b->keys[0]) * count);

    b->state = WAITING;
    b->s = x->s;
    b->w = x->w;
    b->command = x->cmd->id;
    b->mail.deliver = served;
    b->park.worker = x->w->worker;
    b->park.retry = go_on_retry;
    io_timer_init(&b->timer, timed_out);
    if (timeout_ms != 0) {
        b->until_ms = worker_now_us(x->w->worker) / 1000 + timeout_ms;
        io_timer_start(x->w->worker, &b->timer, timeout_ms, 0);
    }
    x->s->blocked = b;
    __atomic_add_fetch(&x->w->blocked_now, 1, __ATOMIC_RELAXED);
    session_block(x->s);
    conn_watch_end(x->s->c);
    x->outcome = EXEC_BLOCKED;
    return b;
}

/* What it needs beside argv, which goes away. */
static void remember_names(struct blocked *b, struct exec *x, struct slice key)
{
    uint8_t *p = mem_alloc(key.len + b->pop.to.len + 1);

    if (key.len != 0)
        memcpy(p, key.data, key.len);
    if (b->pop.to.len != 0)
        memcpy(p + key.len, b->pop.to.data, b->pop.to.len);
    b->key = slice_of(p, key.len);
    b->pop.to = slice_of(p + key.len, b->pop.to.len);
    b->to_index = exec_index_of_key(x, b->pop.to);
    b->apart = b->to_index != exec_index_of_key(x, key);
}

static void remember_words(struct blocked *b, const struct exec *x)
{
    size_t bytes = sizeof(b->argv[0]) * x->argc;
    uint8_t *p;

    for (uint32_t i = 0; i < x->argc; i++)
        bytes += x->argv[i].len;
    b->argv = mem_alloc(bytes);
    p = (uint8_t *)(b->argv + x->argc);
    for (; b->argc < x->argc; p += b->argv[b->argc++].len) {
        b->argv[b->argc] = slice_of(p, x->argv[b->argc].len);
        if (x->argv[b->argc].len != 0)
            memcpy(p, x->argv[b->argc].data, x->argv[b->argc].len);
    }
}

void blocked_wait(struct exec *x, const struct command_keys *keys, const struct blocked_pop *pop, uint64_t timeout_ms)
{
    uint32_t count = 0;
    struct blocked *b;

    EACH_KEY(i, keys)
        count++;
    b = blocked_new(x, count, timeout_ms);
    b->pop = *pop;
    b->ticket = x->pop;
    b->pop.ticket = &b->ticket;
    b->proto = x->r.proto;
    b->slot = x->slot;
    b->on_replica = x->guards->stale;
    b->db = x->s->db;
    remember_words(b, x);
    if (pop->to.data != NULL)
        remember_names(b, x, x->argv[keys->first]);
    EACH_KEY(i, keys) {
        struct blocked_key *k = &b->keys[b->count++];

        k->owner = b;
        k->word = i;
        k->index = exec_index_of_key(x, x->argv[i]);
        k->b.type = pop->type;
        k->b.when_gone = pop->when_gone;
        k->b.serve = serve;
        k->b.reads_only = b->on_replica;
        if (b->on_replica)
            partition_note_blocked_reader(exec_held(x, k->index)->p);
        k->linked = true;
        note_due(k, exec_kv(x, x->argv[i]), x->argv[i]);
        kv_blocked_add(exec_kv(x, x->argv[i]), &k->b, x->argv[i]);
    }
}

void blocked_pop(struct exec *x, const struct command_keys *keys, struct blocked_pop *pop, uint64_t timeout_ms)
{
    struct kv_ctx *to = pop->to.data != NULL ? exec_kv(x, pop->to) : NULL;

    pop->front = x->w->front;
    pop->ticket = &x->pop;
    EACH_KEY(i, keys) {
        struct kv_ctx *kv = exec_kv(x, x->argv[i]);
        enum kv_type type = kv_key_type(kv, x->argv[i]);

        if (type == KV_NONE)
            continue;
        if (type != pop->type)
            reply_err(&x->r, ERR_WRONG_TYPE);
        else if (pop->count < SLOW_ELEMENTS_MIN ||
                 !slow_command_defers_part(x, x->argv[i], MIN_OF(pop->count, kv_value_size(kv, x->argv[i]).elements)))
            CHECK(pop->take(pop, kv, x->argv[i], to, &x->r));
        return;
    }
    if (timeout_ms != BLOCKED_NEVER && !x->in_exec)
        blocked_wait(x, keys, pop, timeout_ms);
    else if (to != NULL)
        reply_null(&x->r);
    else
        reply_null_array(&x->r);
}

void blocked_pop_one(struct exec *x, struct blocked_pop *pop)
{
    struct command_keys keys = {.first = 1, .last = x->argc - 2, .step = 1};
    uint64_t timeout_ms;

    if (blocked_parse_timeout(x, x->argc - 1, &timeout_ms))
        blocked_pop(x, &keys, pop, timeout_ms);
}

void blocked_on_condition(struct exec *x, uint64_t timeout_ms, struct blocked_condition *c)
{
    c->session = x->s;
    blocked_new(x, 0, timeout_ms)->condition = c;
}
