/* Each step begins with healthy clusters, whose uploads, renewals and sweeps may be in any phase. */
#include <dirent.h>

#include "cluster/features/backup_restore.h"
#include "ctl/backup_bucket.h"
#include "private.h"
#include "shared_bucket.h"

enum { STEPS = 12, BACKUPS = 2, SWEEP_MS = 2500 /* a trim is stored, and its objects are deleted */ };

static struct backup {
    char path[2 * NAME_BYTES]; /* empty: there is none */
    unsigned identity;
    struct topics topics;
} backups[BACKUPS];

static struct history *draw_topic(struct cluster *c)
{
    return c->topics.count == 0 ? history_create(c) : &c->topics.items[sched_below(c->topics.count)];
}

/* For steps that wait for the bucket. Requests still fail in a quarter of them. */
static void end_outage(void)
{
    world_set_bucket_health(one_in(4) ? BUCKET_UNRELIABLE : BUCKET_HEALTHY);
}

static void await_sweep(void)
{
    world_set_bucket_health(BUCKET_HEALTHY);
    world_sleep_ms(world.deletion_grace_s * UINT64_C(1000) + SWEEP_MS);
}

/* ---- one cluster ---- */

static void write_topics(struct cluster *c)
{
    if (c->topics.count == 0 || (c->topics.count < TOPICS_MAX / 2 && one_in(3)))
        history_create(c);
    FOR_TOPICS (h, &c->topics)
        history_write(c, h);
}

static void write_and_offload(struct cluster *c)
{
    end_outage();
    write_topics(c);
    FOR_TOPICS (h, &c->topics)
        history_offload(c, h);
}

/* Afterwards each topic's last record has had an object, because retention was not faster than the upload. */
static void upload_last_records(struct cluster *c)
{
    for (bool certain = false; !certain;) {
        write_and_offload(c);
        certain = true;
        FOR_TOPICS (h, &c->topics)
            certain &= !history_may_have_expired(h, h->end - 1);
    }
    world_set_bucket_health(BUCKET_HEALTHY);
}

static void trim(struct cluster *c)
{
    history_trim(c, draw_topic(c));
}

static void delete_topic(struct cluster *c)
{
    history_delete(c, draw_topic(c));
}

static void crash(struct cluster *c)
{
    struct cluster *victim = c->standby != NULL && one_in(2) ? c->standby : c;

    site_stop(&victim->site, one_in(2) ? machine_kill : machine_cut_power);
    cluster_start(victim);
}

/* During an upload, a trim by retention or a renewal. The other nodes of a cluster take over. */
static void die_in_disk_call(struct cluster *c)
{
    enum { CALLS_MAX = 12 };
    struct machine *m = site_survivor(&c->site);
    int status;

    write_topics(c);
    disk_die_at(m->disk, 1 + sched_below(CALLS_MAX));
    if (sched_reap(m->process, sched_now_ns() + SWEEP_MS * UINT64_C(1000000), &status))
        m->process = 0;
    machine_cut_power(m);
    disk_die_at(m->disk, 0);
    if (c->site.size > 1)
        world_sleep_ms(sched_below(2 * SWEEP_MS));
    cluster_start(c);
}

/* It reports an error while a backup or another cluster needs some of the objects. */
static void erase(struct cluster *c)
{
    json_t *result;

    (one_in(2) ? trim : delete_topic)(c);
    end_outage();
    AWAIT((result = cluster_try(c, "tier erase")) != NULL || contains(cluster_error(), "stay because of"),
          "tier erase fails on %s: %s", cluster_name(c), cluster_error());
    json_decref(result);
}

static bool shares_objects(struct cluster *c, const struct history *deleted)
{
    FOR_TOPICS (h, &c->topics)
        if (h->origin == deleted->origin)
            return true;
    return false;
}

/* A copy of the data directory may have deleted its topic of that name too. */
static void undelete(struct cluster *c)
{
    struct history *h, deleted;
    json_t *result;
    bool may_fail;

    upload_last_records(c);
    h = draw_topic(c);
    deleted = *h;
    history_delete(c, h);
    may_fail = c->shares_identity || shares_objects(c, &deleted);
    h = history_add_copy(c, &deleted);
    result = cluster_try(c, "tier restore %s --as %s", deleted.name, h->name);
    if (result == NULL && !may_fail)
        world_fail("%s cannot undelete %s: %s", cluster_name(c), deleted.name, cluster_error());
    c->topics.count -= result == NULL;
    json_decref(result);
    histories_verify(c, "in an undelete");
}

/* ---- backups ---- */

/* A backup that fails leaves the previous one. In a bucket, a lost reply would leave that unknown. */
static bool try_backup(struct cluster *c, struct backup *b)
{
    if (backup_is_in_bucket(b->path))
        world_set_bucket_health(BUCKET_HEALTHY);
    cluster_use(c);
    if (!backup_write(b->path))
        return false;
    b->topics = c->topics;
    return true;
}

static struct backup *backup_of(const struct cluster *c)
{
    for (struct backup *b = backups; b < backups + BACKUPS; b++)
        if (b->path[0] != '\0' && b->identity == c->identity)
            return b;
    return NULL;
}

static void verify_backup(struct backup *b)
{
    world_set_bucket_health(BUCKET_HEALTHY);
    if (!backup_verify_at(b->path))
        world_fail("%s is not whole", b->path);
}

/* The claim of a backup that is given up stays until the end of the run. */
static struct backup *take_first_backup(struct cluster *c)
{
    static unsigned count;
    struct backup *b = &backups[count++ % BACKUPS];

    world_set_bucket_health(BUCKET_HEALTHY);
    if (b->path[0] != '\0')
        verify_backup(b);
    snprintf(b->path, sizeof(b->path), "%sbackup%u", one_in(3) ? "s3://" WORLD_BUCKET "/" : "", count);
    b->identity = c->identity;
    AWAIT(try_backup(c, b), "the backup of %s fails", cluster_name(c));
    return b;
}

static void back_up(struct cluster *c)
{
    if (backup_of(c) == NULL)
        take_first_backup(c);
    else
        (void)try_backup(c, backup_of(c));
}

static void replace_backup(struct cluster *c)
{
    struct backup *b = backup_of(c) != NULL ? backup_of(c) : take_first_backup(c);

    trim(c);
    verify_backup(b);
    AWAIT(try_backup(c, b), "the backup of %s fails", cluster_name(c));
}

static struct cluster *restore_backup(struct backup *b, enum cluster_kind kind)
{
    struct cluster *c = cluster_prepare(kind);

    verify_backup(b);
    backup_restore_to(b->path, c->site.machines);
    end_outage();
    c->topics = b->topics;
    cluster_start(c);
    cluster_renew_claim(c);
    histories_verify(c, "in a restore");
    return c;
}

static void restore(struct cluster *c)
{
    struct backup *b = &backups[sched_below(BACKUPS)];

    write_topics(restore_backup(b->path[0] != '\0' ? b : take_first_backup(c), ANY_KIND));
}

/* ---- copies of a data directory ---- */

static struct cluster *copy_disk(struct cluster *c)
{
    struct cluster *copy = cluster_prepare(STANDALONE);

    end_outage();
    site_stop(&c->site, machine_kill);
    disk_copy(c->site.machines->disk, copy->site.machines->disk);
    copy->identity = c->identity;
    copy->topics = c->topics;
    copy->shares_identity = c->shares_identity = true;
    return copy;
}

static void copy_directory(struct cluster *c)
{
    struct cluster *copy = copy_disk(c);

    site_start(&copy->site, true);
    cluster_start(c);
    cluster_start(copy);
    cluster_renew_claim(c);
    cluster_renew_claim(copy);
    write_topics(c);
    write_topics(copy);
}

/* Nothing has claimed the copy's records, so it may lack some. It must not harm the original. */
static void start_old_copy(struct cluster *c)
{
    struct cluster *copy = copy_disk(c);

    cluster_start(c);
    write_and_offload(c);
    trim(c);
    cluster_renew_claim(c);
    cluster_start(copy);
    write_topics(copy);
    world_sleep_ms(sched_below(SWEEP_MS));
    FOR_TOPICS (h, &copy->topics)
        (void)history_read(copy, h);
    histories_delete(copy);
}

/* ---- standbys ---- */

static bool has_caught_up(struct cluster *standby, uint64_t since_ns)
{
    json_t *rows = cluster_try(standby, "link list");
    json_int_t lag_us;
    bool has = json_unpack(rows, "[{s:I}]", "lag_us", &lag_us) == 0 &&
               (uint64_t)(lag_us + POLL_MS * 1000) * 1000 < sched_now_ns() - since_ns;

    json_decref(rows);
    return has;
}

static void catch_up(struct cluster *standby)
{
    uint64_t now_ns = sched_now_ns();

    AWAIT(has_caught_up(standby, now_ns), "the standby %s does not catch up", cluster_name(standby));
}

static void add_standby(struct cluster *c)
{
    if (c->standby != NULL)
        return;
    c->standby = cluster_prepare(CLUSTERED);
    c->standby->is_standby = true;
    cluster_cut(c, c->standby, false);
    cluster_start(c->standby);
    json_decref(cluster_ask(c->standby, "link create dr 10.0.0.%u:9001", c->site.machines->host));
    catch_up(c->standby);
}

static void switch_over(struct cluster *c)
{
    struct cluster *next;

    add_standby(c);
    next = c->standby;
    world_set_bucket_health(BUCKET_HEALTHY);
    catch_up(next);
    json_decref(cluster_ask(next, "link switchover dr"));
    *next = (struct cluster){next->site, next->identity, .standby = c, .topics = c->topics};
    *c = (struct cluster){c->site, c->identity, .is_standby = true};
    catch_up(c);
    write_topics(next);
}

/* The standby may get the state of an upload without its records, or the records without the state. */
static void cut_link_during_writes(struct cluster *c)
{
    FOR_TOPICS (h, &c->topics)
        history_write(c, h);
    world_sleep_ms(one_in(2) ? 0 : sched_below(SWEEP_MS / 2));
    cluster_cut(c, c->standby, true);
}

/* Both clusters continue. The source may upload and delete more before the promotion. */
static void promote(struct cluster *c)
{
    struct cluster *promoted;
    struct topics certain;

    add_standby(c);
    promoted = c->standby;
    end_outage();
    write_topics(c);
    catch_up(promoted);
    certain = c->topics;
    cut_link_during_writes(c);
    cluster_renew_claim(c);
    cluster_renew_claim(promoted);
    promoted->topics = c->topics;
    promoted->is_standby = false;
    c->standby = NULL;
    if (one_in(2))
        write_and_offload(c);
    if (one_in(2))
        (one_in(2) ? trim : delete_topic)(c);
    world_sleep_ms(sched_below(SWEEP_MS));
    json_decref(cluster_ask(promoted, "link promote dr --force"));
    json_decref(cluster_ask(promoted, "link delete dr"));
    json_decref(cluster_ask(c, "link delete dr"));
    cluster_renew_claim(promoted);
    for (unsigned i = 0; i < certain.count; i++)
        history_allow_lost_end(promoted, &promoted->topics.items[i], certain.items[i].end);
    histories_verify(promoted, "in a promotion");
    write_topics(promoted);
}

/* ---- the end of a cluster ---- */

static struct cluster *start_empty_cluster(enum cluster_kind kind)
{
    struct cluster *c = cluster_prepare(kind);

    cluster_start(c);
    json_decref(cluster_ask(c, "user add rig rig administrator"));
    return c;
}

static void destroy_standby(struct cluster *c)
{
    if (c->standby == NULL)
        return;
    cluster_destroy(c->standby);
    c->standby = NULL;
}

/* Its claim stays until the end of the run. */
static void retire(struct cluster *c)
{
    world_set_bucket_health(BUCKET_HEALTHY);
    destroy_standby(c);
    histories_delete(c);
    cluster_renew_claim(c);
    cluster_destroy(c);
}

static char *ask_cluster_id(struct cluster *c)
{
    json_t *rows = cluster_ask(c, "tier claims"), *row;
    char *id = NULL;
    size_t i;

    json_array_foreach (rows, i, row)
        if (strcmp(json_text(row, "notes"), "this cluster") == 0)
            id = mem_strdup(json_text(row, "cluster_id"));
    json_decref(rows);
    return id;
}

/* A new cluster recovers the topics from the bucket alone. */
static void lose_cluster(struct cluster *c)
{
    struct topics lost;
    char *id;

    upload_last_records(c);
    AWAIT((id = ask_cluster_id(c)) != NULL, "%s has no claim", cluster_name(c));
    FOR_TOPICS (h, &c->topics) { /* records that the claim does not list */
        if (h->expires || one_in(2))
            continue;
        history_write(c, h);
        history_offload(c, h);
    }
    lost = c->topics;
    destroy_standby(c);
    cluster_destroy(c);
    c = start_empty_cluster(ANY_KIND);
    FOR_TOPICS (h, &lost) {
        const char *name = history_add_copy(c, h)->name;

        json_decref(cluster_ask(c, "tier restore %s --as %s --claim %s", h->name, name, id));
    }
    cluster_renew_claim(c);
    json_decref(cluster_ask(c, "tier release %s --force", id));
    mem_free(id);
    histories_verify(c, "in a recovery from the bucket");
}

/* ---- the run ---- */

enum {
    IS_STANDALONE = 1,
    IS_CLUSTERED = 2,
    HAS_ROOM = 4, /* for another cluster */
    HAS_GRACE = 8,
    HAS_OWN_IDENTITY = 16,
    HAS_OTHERS = 32,
};

static const struct step {
    const char *name;
    void (*run)(struct cluster *c);
    unsigned needs, weight;
} steps[] = {
    {"write", write_topics, 0, 3},
    {"offload", write_and_offload, 0, 2},
    {"trim", trim, 0, 4},
    {"delete", delete_topic, 0, 3},
    {"crash", crash, 0, 2},
    {"die in a disk call", die_in_disk_call, 0, 2},
    {"erase", erase, 0, 2},
    {"undelete", undelete, HAS_GRACE, 2},
    {"backup", back_up, 0, 2},
    {"replace backup", replace_backup, 0, 1},
    {"restore", restore, HAS_ROOM, 3},
    {"copy", copy_directory, IS_STANDALONE | HAS_ROOM, 3},
    {"old copy", start_old_copy, IS_STANDALONE | HAS_ROOM, 2},
    {"switchover", switch_over, IS_CLUSTERED | HAS_ROOM, 1},
    {"promote", promote, IS_CLUSTERED | HAS_ROOM, 3},
    {"lose", lose_cluster, HAS_OWN_IDENTITY, 1},
    {"retire", retire, HAS_OTHERS, 1},
};

static unsigned conditions_of(const struct cluster *c)
{
    unsigned all = cluster_is_standalone(c) ? IS_STANDALONE : IS_CLUSTERED;

    all |= cluster_find_unused() != NULL ? HAS_ROOM : 0;
    all |= world.deletion_grace_s != 0 ? HAS_GRACE : 0;
    all |= c->shares_identity ? 0 : HAS_OWN_IDENTITY;
    FOR_CLUSTERS (other)
        all |= other != c && cluster_is_active(other) ? HAS_OTHERS : 0;
    return all;
}

static struct cluster *draw_cluster(void)
{
    struct cluster *c;

    do
        c = &clusters[sched_below(CLUSTERS)];
    while (!cluster_is_active(c));
    return c;
}

/* If none of --faults is possible, another step may make it so. */
static const struct step *draw_step(const struct cluster *c, const char *names)
{
    const struct step *drawn = NULL;
    unsigned total = 0;

    for (const struct step *s = steps; s < steps + ARRAY_LEN(steps); s++) {
        if ((s->needs & ~conditions_of(c)) != 0 || (names != NULL && !world_listed(names, s->name)))
            continue;
        total += s->weight;
        if (sched_below(total) < s->weight)
            drawn = s;
    }
    return drawn != NULL ? drawn : draw_step(c, NULL);
}

static void run_step(struct cluster *c, const struct step *s)
{
    static const enum bucket_health healths[] = {BUCKET_HEALTHY, BUCKET_UNRELIABLE, BUCKET_UNRELIABLE,
                                                 BUCKET_UNRELIABLE, BUCKET_DOWN};

    CHECK((s->needs & ~conditions_of(c)) == 0);
    world_set_bucket_health(healths[sched_below(ARRAY_LEN(healths))]);
    world_sleep_ms(sched_below(1000));
    sched_note("step: %s on %s", s->name, cluster_name(c));
    s->run(c);
    c = draw_cluster();
    if (c->topics.count != 0 && one_in(2))
        (void)history_read(c, draw_topic(c));
}

/* The first step follows from the seed's number, so that consecutive seeds run every kind. */
static void begin(void)
{
    const struct step *first = &steps[world.seed % ARRAY_LEN(steps)];
    struct cluster *c;

    world.partitions = 2;
    world.default_acks = true;
    world.deletion_grace_s = (first->needs & HAS_GRACE) != 0 || one_in(3) ? 3 : 0;
    sched_note("this run has a grace period of %u s", world.deletion_grace_s);
    net_begin();
    net_place(0, CLIENT_HOST);
    world_make_bucket();
    clusters_init();
    c = start_empty_cluster((first->needs & IS_STANDALONE) != 0  ? STANDALONE
                            : (first->needs & IS_CLUSTERED) != 0 ? CLUSTERED
                                                                 : ANY_KIND);
    write_and_offload(c);
    write_topics(c);
    if ((first->needs & HAS_OTHERS) != 0)
        restore(c);
    run_step(c, first);
}

/* ---- the final checks ---- */

/* The restart empties the caches. */
static void verify_clusters(void)
{
    await_sweep();
    FOR_CLUSTERS (c) {
        if (!cluster_is_active(c) || c->topics.count == 0)
            continue;
        site_stop(&c->site, machine_kill);
        cluster_start(c);
        histories_verify(c, "at the end");
    }
}

/* A cluster looks for the tombstones of others when it starts, and then only once an hour. */
static void release_claims(struct cluster *c, const char *kind)
{
    json_t *rows = cluster_ask(c, "tier claims"), *row;
    size_t i;

    json_array_foreach (rows, i, row)
        if (strcmp(json_text(row, "kind"), kind) == 0 && json_text(row, "ends")[0] == '\0' &&
            json_text(row, "notes")[0] == '\0')
            json_decref(cluster_try(c, "tier release %s --force", json_text(row, "claim")));
    json_decref(rows);
    site_stop(&c->site, machine_kill);
    cluster_start(c);
}

/* Returns a cluster without topics, which is the only one. */
static struct cluster *retire_all(void)
{
    struct cluster *last;

    FOR_CLUSTERS (c)
        if (cluster_is_active(c))
            retire(c);
    last = start_empty_cluster(STANDALONE);
    release_claims(last, "cluster");
    return last;
}

/* Only their own claims now keep their objects. */
static void restore_backups(void)
{
    if (backups->path[0] != '\0')
        await_sweep();
    for (struct backup *b = backups; b < backups + BACKUPS; b++)
        if (b->path[0] != '\0')
            retire(restore_backup(b, STANDALONE));
}

static bool has_no_objects(void)
{
    DIR *bucket = opendir(WORLD_BUCKET);
    bool empty = true;

    CHECK(bucket != NULL);
    for (const struct dirent *e; empty && (e = readdir(bucket)) != NULL;)
        if (strstr(e->d_name, "topics+") == e->d_name || contains(e->d_name, "tiering+manifests+"))
            empty = feature_pending("%s", e->d_name);
    closedir(bucket);
    return empty;
}

void shared_bucket_run(void)
{
    struct cluster *c;

    begin();
    for (unsigned i = 1; i < STEPS; i++) {
        c = draw_cluster();
        run_step(c, draw_step(c, world.faults));
    }
    verify_clusters();
    c = retire_all();
    restore_backups();
    release_claims(c, "cluster");
    release_claims(c, "backup");
    AWAIT(has_no_objects(), "an object remains without topics and claims: %s", feature_pending_reason());
    cluster_destroy(c);
    world.machines = 0; /* world_end has none to remove */
}
