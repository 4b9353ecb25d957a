#include "backup_restore.h"

#include <pthread.h>
#include <unistd.h>

#include "cluster/faults.h"
#include "cluster/operator.h"
#include "cluster/world.h"
#include "ctl/backup.h"
#include "ctl/backup_bucket.h"
#include "feature.h"
#include "small_topics.h"

static char directory[] = "backup";
static uint64_t last_start_ns; /* of the last successful backup */
static pthread_t thread;

bool backup_write(char *path)
{
    char server[32];
    int code;

    snprintf(server, sizeof(server), "10.0.0.%u:6379", 1 + (unsigned)sched_below(world.machines));
    code =
        backup_main(&(struct ctl_options){.server = server, .user = "rig", .timeout_ms = 3000},
                    backup_is_in_bucket(path) ? 3 : 1, (char *[]){path, (char[]){"--keep"}, (char[]){"1"}});
    sched_note("a backup through %s ends with code %d", server, code);
    return code == EXIT_DONE;
}

bool backup_verify_at(char *path)
{
    return backup_verify_main(&(struct ctl_options){0}, 1, (char *[]){path}) == EXIT_DONE;
}

static bool take_backup(void)
{
    uint64_t start_ns = sched_now_ns();

    if (!backup_write(directory))
        return false;
    last_start_ns = start_ns;
    return true;
}

static void *update_backup(void *arg)
{
    pthread_setname_np(pthread_self(), "backup");
    for (world_sleep_ms(sched_below(3000)); !world.healed; world_sleep_ms(sched_below(3000)))
        take_backup();
    return arg;
}

void backups_start(void)
{
    enum { TRIES_WITH_BUCKET = 20 }; /* which is already unreliable */

    for (unsigned tries = 1; !take_backup(); tries++)
        if (!world_has_bucket() || tries == TRIES_WITH_BUCKET)
            world_fail("the backup of a healthy cluster fails");
    CHECK(pthread_create(&thread, NULL, update_backup, NULL) == 0);
}

void backups_join(void)
{
    CHECK(pthread_join(thread, NULL) == 0);
}

/* The second backup must keep what the first has of the offline topics. */
void backups_take_with_node_down(void)
{
    small_topics_write();
    if (!take_backup())
        world_fail("the backup of a healthy cluster fails");
    machine_kill(&world.machine[1 + sched_below(world.machines)]);
    for (unsigned tries = 0; !take_backup(); world_sleep_ms(200))
        if (++tries == 20)
            world_fail("backups fail while one node is down");
}

/* In its own process, because a process uses one simulated disk for the rest of its life. */
void backup_restore_to(const char *path, struct machine *m)
{
    int status, process = sched_spawn("restore", NULL);

    if (process == 0) {
        CHECK(freopen("restore.diag", "w", stderr) != NULL);
        setvbuf(stderr, NULL, _IONBF, 0);
        disk_use(m->disk);
        _exit(
            restore_main(&(struct ctl_options){0}, 2, (char *[]){(char *)path, (char *)disk_root(m->disk)}));
    }
    if (!sched_reap(process, SCHED_FOREVER, &status) || status != 0)
        world_fail("the restore fails: see restore.diag");
}

static void publish_on_standalone_node(struct workload *w)
{
    const unsigned machines = world.machines, seeds = world.seeds;
    struct machine *m = &world.machine[1];

    world.machines = world.seeds = 0; /* no seeds */
    machine_start(m);
    world.machines = 1;
    queue_create(w->items.name, w->items.level, "");
    for (unsigned i = 0; i < 5; i++)
        SETUP(items_end(&w->items, queue_write(w, "", w->items.name, "", items_begin(&w->items))));
    queue_disconnect(&w->publisher);
    if (!machine_stop(m, 30000000000u))
        world_fail("the restored node does not stop cleanly");
    world.machines = machines;
    world.seeds = seeds;
}

static bool has_messages(const struct workload *w)
{
    struct view v = {.items = &w->items, .name = "the queue"};

    return queue_read(w->items.name, "", &v) && view_is_complete(&v);
}

void backups_restore(void)
{
    static struct workload standalone;

    standalone.items.name = "standalone";
    standalone.items.level = ACK_QUORUM;
    for (unsigned i = 1; i <= world.machines; i++) {
        if (world.machine[i].process != 0)
            machine_kill(&world.machine[i]);
        machine_new_disk(&world.machine[i]);
    }
    backup_restore_to(directory, &world.machine[1]);
    machine_cut_power(&world.machine[1]); /* a completed restore is durable */
    loss_note_restore(last_start_ns);
    operator_note_restore();
    if (sched_below(2) == 0)
        publish_on_standalone_node(&standalone);
    for (unsigned i = 1; i <= world.machines; i++)
        machine_start(&world.machine[i]);
    faults_await_whole(60000, "after the restore");
    small_topics_verify("after the restore");
    for (unsigned tries = 0; standalone.items.count != 0 && !has_messages(&standalone); world_sleep_ms(200))
        if (++tries == 50)
            world_fail("after the restored node has grown: %s", feature_pending_reason());
}
