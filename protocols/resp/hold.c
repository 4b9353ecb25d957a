/* Replies that wait for the log.
 *
 * With `kv.ack: quorum` or `synced` every reply waits until its logs have reached that level up to where they
 * ended when the command ran (rule 13); with `log.fsync: always` a reply to a write waits for the sync. The
 * replies of one input call wait together: one hold over the logs it touched. Nothing to wait for is found out
 * when it is armed, and costs nothing but that.
 *
 * `kv.early_pop_reply` exempts pops. An element is lost if its pop reaches the next leader and its reply is never
 * sent. Followers fetch a pop while its reply waits, so any wait, even one for earlier writes, causes such losses. */
#include "base/mem.h"
#include "config/config.h"
#include "protocols/resp/session.h"

bool hold_wanted(const struct resp_front *f)
{
    const struct config *cfg = f->o.config;

    if (cfg == NULL || CONFIG_GET(cfg, kv_ack) == CONFIG_ACK_NONE)
        return false;
    return CONFIG_GET(cfg, kv_ack) >= CONFIG_ACK_QUORUM || CONFIG_GET(cfg, log_fsync) == CONFIG_FSYNC_ALWAYS;
}

bool hold_exempts(const struct resp_front *f, const struct command *cmd)
{
    return cmd != NULL && (cmd->flags & CMD_POP) && f->o.config != NULL && CONFIG_GET(f->o.config, kv_early_pop_reply);
}

/* Reads mostly have nothing to wait for: the next input call finds the hold of the last. */
static void keep(struct log_hold *h)
{
    struct session *s = h->conn->session;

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
    if (h == NULL) {
        h = log_hold_new(s->c, &s->holds);
        h->release = keep;
    } else {
        w->spare_hold = NULL;
        h->conn = s->c;
        h->waiting = &s->holds;
        log_commit_begin(&h->commit);
    }
    log_hold_begin(h);
    w->hold = h;
}

void hold_add(struct resp_worker *w, struct log *log, int64_t end)
{
    if (CONFIG_GET(w->front->o.config, kv_ack) == CONFIG_ACK_SYNCED)
        log_commit_add_synced(&w->hold->commit, log, end);
    else
        log_commit_add(&w->hold->commit, log, end);
}

void hold_note(struct resp_worker *w, struct log *log, int64_t end, bool wrote)
{
    int64_t level = CONFIG_GET(w->front->o.config, kv_ack);

    if (!wrote && level < CONFIG_ACK_QUORUM)
        return;
    if (level == CONFIG_ACK_SYNCED ? end > log_synced(log) : !log_committed(log, end))
        hold_add(w, log, end);
}

void hold_arm(struct resp_worker *w)
{
    struct log_hold *h = w->hold;

    w->hold = NULL;
    if (h != NULL)
        (void)log_hold_arm(h);
}
