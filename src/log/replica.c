/* High watermarks and watches: what the replication tells a log, and what it is told.
 *
 * A high watermark is stored with the log's sync marks (R18: restored at the start), so that what was known to be committed need not wait for the others after a restart. A move marks the log for the next round.
 *
 * The wait mutex of a log orders moves of its high watermark against commits that are about to wait for it, and calls of watches against their removal. */
#include "base/err.h"
#include "log/private.h"

static void call(struct log *l, struct log_watch *w)
{
    if (w != NULL)
        w->changed(w, l);
}

void watch_call(struct log *l)
{
    mutex_lock(log_wait_mutex(l));
    call(l, l->watch);
    mutex_unlock(log_wait_mutex(l));
}

void log_set_watch(struct log *l, struct log_watch *w)
{
    mutex_lock(log_wait_mutex(l));
    __atomic_store_n(&l->watch, w, __ATOMIC_RELEASE);
    mutex_unlock(log_wait_mutex(l));
    fence_publish(); /* what the caller reads of the log now, or the watch is called */
}

void log_set_hw_watch(struct log *l, struct log_watch *w)
{
    mutex_lock(log_wait_mutex(l));
    l->hw_watch = w;
    mutex_unlock(log_wait_mutex(l));
}

void log_unset_hw_watch(struct log *l, struct log_watch *w)
{
    mutex_lock(log_wait_mutex(l));
    if (l->hw_watch == w)
        l->hw_watch = NULL;
    mutex_unlock(log_wait_mutex(l));
}

bool log_replicated(const struct log *l)
{
    return ALOAD(&l->replicated);
}

int64_t log_hw(const struct log *l)
{
    if (GM_UNLIKELY(!ALOAD(&l->ready)))
        log_touch((struct log *)l);
    return ALOAD(&l->replicated) ? ALOAD(&l->hw) : ALOAD(&l->end);
}

static int64_t bounded(const struct log *l, int64_t hw);

int64_t log_hw_stored(const struct log *l)
{
    if (GM_UNLIKELY(!ALOAD(&l->ready)))
        log_touch((struct log *)l);
    return bounded(l, ALOAD(&l->hw));
}

static int64_t bounded(const struct log *l, int64_t hw)
{
    hw = MIN_OF(hw, ALOAD(&l->end));
    return MAX_OF(hw, ALOAD(&l->start));
}

/* Under the wait mutex. */
static void publish(struct log *l, int64_t hw)
{
    bool news = hw > ALOADX(&l->hw) && hw > ALOAD(&l->start);

    ASTORE(&l->hw, hw);
    if (news)
        log_mark_dirty(l);
    else
        fence_publish(); /* then look who waits for it */
    commits_hw(l, MIN_OF(hw, l->quorum_limit));
    call(l, l->hw_watch);
}

void log_set_replicated(struct log *l, bool replicated, int64_t hw)
{
    if (l->memory)
        return;
    (void)log_touch(l);
    mutex_lock(log_wait_mutex(l));
    if (replicated) {
        ASTORE(&l->replicated, true);
        publish(l, bounded(l, hw));
    } else if (l->replicated) {
        ASTORE(&l->replicated, false);
        ASTORE(&l->quorum_limit, INT64_MAX);
        commits_convert(l);
        call(l, l->hw_watch);
    }
    call(l, l->watch);
    mutex_unlock(log_wait_mutex(l));
}

void log_set_hw(struct log *l, int64_t hw)
{
    mutex_lock(log_wait_mutex(l));
    hw = bounded(l, hw);
    if (l->replicated && hw > l->hw) {
        publish(l, hw);
        call(l, l->watch);
    }
    mutex_unlock(log_wait_mutex(l));
}

void log_set_synced(struct log *l, int64_t synced)
{
    mutex_lock(log_wait_mutex(l));
    synced = MIN_OF(synced, l->hw);
    if (l->replicated && synced > l->synced) {
        ASTORE(&l->synced, synced);
        fence_publish();
        commits_synced(l, synced);
        call(l, l->hw_watch);
    }
    mutex_unlock(log_wait_mutex(l));
}

int64_t log_synced_wanted(const struct log *l)
{
    return ALOAD(&l->synced_wanted);
}

void synced_want(struct log *l, int64_t end)
{
    if (end <= ALOAD(&l->synced_wanted))
        return;
    mutex_lock(log_wait_mutex(l));
    ASTORE(&l->synced_wanted, MAX_OF(l->synced_wanted, end));
    call(l, l->watch);
    mutex_unlock(log_wait_mutex(l));
}

bool log_request_synced(struct log *l, int64_t end)
{
    if (l->memory || end <= log_synced(l))
        return true;
    synced_want(l, end);
    if (end > ALOAD(&l->durable))
        log_request_sync(l);
    return false;
}

void log_set_ack_level(struct log *l, enum log_ack_level level)
{
    if (ALOADX(&l->ack_level) != level)
        ASTOREX(&l->ack_level, (uint8_t)level);
}

int64_t log_quorum_offset(const struct log *l)
{
    int64_t hw = log_hw(l); /* read first: a limit is set before the high watermark passes it */

    return MIN_OF(hw, ALOAD(&l->quorum_limit));
}

bool log_quorum_is_limited(const struct log *l)
{
    return ALOAD(&l->quorum_limit) != INT64_MAX;
}

bool log_limit_quorum(struct log *l, int64_t limit)
{
    if (store_fsync(l->store) == LOG_FSYNC_NEVER)
        limit = INT64_MAX;
    if (limit == ALOAD(&l->quorum_limit))
        return false;
    mutex_lock(log_wait_mutex(l));
    ASTORE(&l->quorum_limit, limit);
    fence_publish();
    commits_hw(l, MIN_OF(l->hw, limit));
    call(l, l->hw_watch);
    mutex_unlock(log_wait_mutex(l));
    return true;
}

void log_store_set_acks_synced(struct log_store *s, bool on)
{
    ASTOREX(&s->opt.acks_synced, on);
}

bool log_store_acks_synced(const struct log_store *s)
{
    return ALOADX(&s->opt.acks_synced);
}

bool log_acks_synced(const struct log *l)
{
    enum log_ack_level level = ALOADX(&l->ack_level);

    if (l->memory)
        return false;
    if (store_fsync(l->store) == LOG_FSYNC_ALWAYS)
        return true;
    return level == LOG_ACK_DEFAULT ? log_store_acks_synced(l->store) : level == LOG_ACK_SYNCED;
}

void hw_bound(struct log *l)
{
    int64_t hw;

    mutex_lock(log_wait_mutex(l));
    ASTORE(&l->synced, MIN_OF(l->synced, ALOAD(&l->end)));
    ASTORE(&l->synced_wanted, MIN_OF(l->synced_wanted, ALOAD(&l->end)));
    hw = bounded(l, l->hw);
    if (l->replicated && hw != l->hw)
        publish(l, hw);
    call(l, l->watch);
    mutex_unlock(log_wait_mutex(l));
}

void log_fail_commits(struct log *l, int err)
{
    int64_t hw;

    mutex_lock(log_wait_mutex(l));
    hw = l->replicated ? MIN_OF(l->hw, l->quorum_limit) : 0;
    /* One handover tells a main log twice. Losses at the same high watermark judge a commit alike, so they are one. */
    if (hw != l->lost_hw)
        l->lost_before = l->lost;
    l->lost = commits_lose();
    l->lost_hw = hw;
    l->lost_synced = MIN_OF(l->synced, hw);
    commits_end(l, err);
    mutex_unlock(log_wait_mutex(l));
}

void log_request_sync(struct log *l)
{
    if (!l->memory)
        sync_request(l->store, sync_round_for_log(l));
}
