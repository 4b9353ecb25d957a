/* `GOMSG backup`: the steps of cluster/backup/protocol.h, and the backups in progress on this node.
 *
 *     begun --hold--> held --cut--> cut --resume--> resumed --finish--> finished
 *
 * A step that fails ends its session. gomsgctl may go away at any moment, so a thread watches: it ends a
 * hold that lasts too long, and sessions that nobody uses or whose links keep a filling disk from being freed.
 *
 * Locks: `steps` (the sessions; held during a step), then `watch` (the hold; never held for long). */
#include "server/admin/admin.h"

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "base/service_thread.h"
#include "cluster/backup/protocol.h"
#include "cluster/topology/commands.h"
#include "partition/redis_mode_key_copy.h"
#include "server/admin/backup_pin_logs.h"
#include "server/tiering/tiering.h"

#define BACKUPS_MAGIC 0x42414b53u

enum { SESSIONS = 4, NUMBERS_MAX = 5, LOCKS_MS = 100, CHECK_MS = 1000 };

enum phase { FREE, BEGUN, HELD, CUT, RESUMED, FINISHED, ANY_PHASE };

struct session {
    enum phase phase;
    uint64_t handle, used_us;
    bool had_space;           /* the disk was not full at the start */
    struct backup_point *cut; /* owned */
    struct buf listing;
};

struct backups {
    uint32_t magic;
    struct server *server;
    struct mutex steps;
    struct session sessions[SESSIONS];
    struct mutex watch;
    struct backup_point *holder GUARDED_BY(watch); /* borrowed; NULL: writes are not paused */
    uint64_t hold_until_us GUARDED_BY(watch);
    struct service_thread thread; /* starts with the first backup */
};

/* Returns false if the pause had already ended. */
static bool resume_writes(struct backups *b, struct backup_point *cut)
{
    bool held;

    mutex_lock(&b->watch);
    held = b->holder == cut;
    if (held) {
        backup_point_resume(cut);
        b->holder = NULL;
    }
    mutex_unlock(&b->watch);
    return held;
}

static void end_session(struct backups *b, struct session *s)
{
    if (s->phase == FREE)
        return;
    (void)resume_writes(b, s->cut);
    backup_point_free(s->cut);
    buf_fini(&s->listing);
    *s = (struct session){0};
}

/* ---- watchdog ---- */

static void end_abandoned(struct backups *b)
{
    if (!mutex_trylock(&b->steps))
        return;
    for (struct session *s = b->sessions; s < b->sessions + SESSIONS; s++) {
        bool idle = clock_mono_us() - s->used_us > (uint64_t)BACKUP_IDLE_MS * 1000;

        if (s->phase == FREE || (!idle && (!s->had_space || log_store_may_grow(b->server->logs))))
            continue;
        diag_warn("backup aborted", "why=\"%s\"", idle ? "gomsgctl disconnected" : "the disk is full");
        end_session(b, s);
    }
    mutex_unlock(&b->steps);
}

static uint64_t enforce_timeouts(void *arg)
{
    struct backups *b = arg;
    uint64_t until_us;

    MAGIC_CHECK(b, BACKUPS_MAGIC);
    mutex_lock(&b->watch);
    if (b->holder != NULL && clock_mono_us() >= b->hold_until_us) {
        backup_point_resume(b->holder);
        b->holder = NULL;
    }
    until_us = b->holder != NULL ? b->hold_until_us : 0;
    mutex_unlock(&b->watch);
    if (until_us != 0)
        return until_us;
    end_abandoned(b);
    return clock_mono_us() + (uint64_t)CHECK_MS * 1000;
}

struct backups *backups_new(struct server *s)
{
    struct backups *b = mem_zalloc(sizeof(*b));

    MAGIC_INIT(b, BACKUPS_MAGIC);
    b->server = s;
    mutex_init(&b->steps);
    mutex_init(&b->watch);
    service_thread_init(&b->thread, "backup-watch", enforce_timeouts, b);
    return b;
}

void backups_free(struct backups *b)
{
    if (b == NULL)
        return;
    service_thread_fini(&b->thread);
    for (unsigned i = 0; i < SESSIONS; i++)
        end_session(b, &b->sessions[i]);
    mutex_fini(&b->watch);
    mutex_fini(&b->steps);
    MAGIC_FINI(b, BACKUPS_MAGIC);
    mem_free(b);
}

/* ---- beginning ---- */

static int refuse(struct buf *answer, int err, const char *text)
{
    buf_put_str(answer, text);
    return err;
}

struct leaders {
    const struct topology *view;
    enum topo_listener listener;
    struct buf *out;
};

static bool put_leader(const struct topo_node *n, void *arg)
{
    const struct leaders *l = arg;
    struct buf address = {0};
    bool leads = false;
    char host[256];
    uint16_t port;

    for (uint32_t i = 0; i < l->view->total_partitions && !leads; i++)
        leads = topo_partition_at(l->view, i) != NULL && topo_partition_at(l->view, i)->leader == n->id;
    if (!leads)
        return true;
    if (topo_node_address(n, l->listener, host, sizeof(host), &port))
        buf_printf(&address, strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, port);
    buf_put_be32(l->out, n->id);
    buf_put_lslice(l->out, buf_slice(&address));
    buf_fini(&address);
    return true;
}

static void put_cluster_info(struct server *s, bool tls, struct buf *out)
{
    const struct topology *v = topology_pin(s->topology);

    buf_put(out, v->cluster_id, sizeof(v->cluster_id));
    buf_put_be32(out, v->total_partitions);
    buf_put_be32(out, topology_node_id(s->topology));
    topo_each_node(v, put_leader, &(struct leaders){v, tls ? TOPO_RESP_TLS : TOPO_RESP, out});
    topology_unpin(s->topology);
}

/* If all sessions are taken, reuses the least recently used, whose client was most likely killed. */
static int begin(struct backups *b, bool tls, struct buf *answer)
{
    struct session *s = b->sessions;
    int err;

    for (unsigned i = 1; i < SESSIONS; i++)
        s = b->sessions[i].used_us < s->used_us ? &b->sessions[i] : s;
    end_session(b, s);
    rand_secure(&s->handle, sizeof(s->handle));
    s->handle >>= 1;
    err = backup_point_new(b->server, s->handle, answer, &s->cut);
    if (err != 0)
        return err;
    s->phase = BEGUN;
    s->used_us = clock_mono_us();
    s->had_space = log_store_may_grow(b->server->logs);
    CHECK(service_thread_wake(&b->thread));
    buf_put_be64(answer, s->handle);
    put_cluster_info(b->server, tls, answer);
    return 0;
}

/* ---- the other steps ---- */

struct step_call {
    struct backups *backups;
    struct session *session;
    const uint64_t *numbers; /* arguments after the handle */
    struct buf *answer;
};

static int step_hold(const struct step_call *c)
{
    struct backups *b = c->backups;
    int err = backup_point_advance(c->session->cut, c->answer);

    if (err != 0)
        return err;
    if (!backup_point_pause(c->session->cut, LOCKS_MS))
        return refuse(c->answer, ERR_BUSY, "a partition is busy with a long command or another backup");
    mutex_lock(&b->watch);
    if (b->holder != NULL) /* for other partitions, so one of the two is stale */
        backup_point_resume(b->holder);
    b->holder = c->session->cut;
    b->hold_until_us = clock_mono_us() + (uint64_t)BACKUP_HOLD_MS * 1000;
    mutex_unlock(&b->watch);
    (void)service_thread_wake(&b->thread);
    return 0;
}

static int step_cut(const struct step_call *c)
{
    if (partitions_keys_frozen(c->backups->server->partitions))
        return refuse(c->answer, ERR_BUSY, "resp.mode is being changed");
    return backup_point_advance(c->session->cut, c->answer);
}

static int step_resume(const struct step_call *c)
{
    if (!resume_writes(c->backups, c->session->cut))
        return refuse(c->answer, ERR_TIMEOUT, "the nodes took too long to pause for the backup");
    return 0;
}

static int step_finish(const struct step_call *c)
{
    uint64_t index = 0;
    int err = backup_point_finish(c->session->cut, c->answer, &c->session->listing, &index);

    if (err != 0)
        return err;
    buf_put_be64(c->answer, index);
    buf_put_be64(c->answer, c->session->listing.len);
    return 0;
}

static int step_list(const struct step_call *c)
{
    const struct buf *listing = &c->session->listing;
    uint64_t pos = c->numbers[0], len = c->numbers[1];

    if (len > BACKUP_RANGE_MAX || pos + len > listing->len)
        return refuse(c->answer, ERR_RANGE, "the backup has no such range");
    buf_put(c->answer, listing->data + pos, len);
    return 0;
}

static int step_read(const struct step_call *c)
{
    uint64_t file = c->numbers[0], pos = c->numbers[1], len = c->numbers[2];
    int err = len > BACKUP_RANGE_MAX
                  ? ERR_RANGE
                  : log_pins_read(backup_point_files(c->session->cut), file, pos, len, c->answer);

    if (err != 0)
        buf_printf(c->answer, "a file of the backup cannot be read: %s",
                   err_text(err == ERR_MORE ? ERR_RANGE : err));
    if (err == ERR_MORE || err == ERR_IO)
        (void)backup_point_check(c->session->cut, file);
    return err;
}

static int step_check(const struct step_call *c)
{
    buf_put_u8(c->answer, backup_point_check(c->session->cut, c->numbers[0]));
    return 0;
}

static int step_sum(const struct step_call *c)
{
    int err = step_read(c);
    uint32_t crc;

    if (err != 0)
        return err;
    crc = crc32c((uint32_t)c->numbers[3], c->answer->data, c->answer->len);
    buf_clear(c->answer);
    buf_put_be32(c->answer, crc);
    return 0;
}

static const struct step {
    const char *name;
    unsigned numbers; /* arguments after the handle */
    enum phase from, to;
    int (*run)(const struct step_call *c); /* may be NULL */
} steps[] = {
    {"hold", 0, BEGUN, HELD, step_hold},          {"cut", 0, HELD, CUT, step_cut},
    {"resume", 0, CUT, RESUMED, step_resume},     {"finish", 0, RESUMED, FINISHED, step_finish},
    {"list", 2, FINISHED, FINISHED, step_list},   {"read", 3, FINISHED, FINISHED, step_read},
    {"sum", 4, FINISHED, FINISHED, step_sum},     {"touch", 0, FINISHED, FINISHED, NULL},
    {"check", 1, FINISHED, FINISHED, step_check}, {"end", 0, ANY_PHASE, FREE, NULL},
};

/* Returns NULL if no step matches the arguments. */
static const struct step *parse(unsigned argc, const struct slice *argv, uint64_t ret[NUMBERS_MAX])
{
    for (const struct step *step = steps; step < steps + ARRAY_LEN(steps); step++) {
        if (!slice_ieq(argv[0], step->name) || argc != step->numbers + 2)
            continue;
        for (unsigned i = 1; i < argc; i++) {
            int64_t n;

            if (!slice_to_i64(argv[i], &n) || n < 0)
                return NULL;
            ret[i - 1] = (uint64_t)n;
        }
        return step;
    }
    return NULL;
}

static int run_step(struct backups *b, unsigned argc, const struct slice *argv, struct buf *answer)
{
    uint64_t numbers[NUMBERS_MAX] = {0};
    const struct step *step = parse(argc, argv, numbers);
    struct session *s = b->sessions;
    int err = 0;

    if (step == NULL)
        return refuse(answer, ERR_SYNTAX, "no such step of a backup; gomsgctl backup DIR makes one");
    while (s < b->sessions + SESSIONS && (s->phase == FREE || s->handle != numbers[0]))
        s++;
    if (s == b->sessions + SESSIONS)
        return refuse(answer, ERR_NOT_FOUND, "the node has aborted this backup, or was restarted");
    if (step->from != ANY_PHASE && step->from != s->phase)
        err = refuse(answer, ERR_INVALID, "this step of the backup is out of order");
    else if (step->run != NULL)
        err = step->run(&(struct step_call){b, s, numbers + 1, answer});
    if (err != 0 || step->to == FREE) {
        end_session(b, s);
        return err;
    }
    s->phase = step->to;
    s->used_us = clock_mono_us();
    return 0;
}

static int record_completion(struct server *s, struct buf *answer)
{
    struct topology_proposal p = {0};
    uint8_t time[8];
    int err;

    be64_put(time, (uint64_t)clock_wall_ms());
    topo_cmd_config_put(&p.command, SLICE_LIT(BACKUP_TIME_SETTING), slice_of(time, sizeof(time)));
    err = topology_propose_wait(s->topology, &p);
    buf_fini(&p.command);
    return err == 0 ? 0 : refuse(answer, err, topology_answer_text(err));
}

int backups_step(struct backups *b, unsigned argc, const struct slice *argv, struct buf *answer)
{
    int err;

    MAGIC_CHECK(b, BACKUPS_MAGIC);
    if (argc == 2 && slice_ieq(argv[0], "completed"))
        return record_completion(b->server, answer);
    err = tiering_backup_step(b->server, argc, argv, answer);
    if (err != ERR_SYNTAX)
        return err;
    mutex_lock(&b->steps);
    if (argc == 2 && slice_ieq(argv[0], "begin"))
        err = begin(b, slice_ieq(argv[1], "tls"), answer);
    else
        err = run_step(b, argc, argv, answer);
    mutex_unlock(&b->steps);
    return err;
}
