#include "backup_restore.h"

#include <pthread.h>
#include <unistd.h>

#include "cluster/faults.h"
#include "cluster/operator.h"
#include "cluster/world.h"
#include "ctl/backup.h"

static char directory[] = "backup";
static uint64_t last_start_ns; /* of the last successful backup */
static pthread_t thread;

static bool take_backup(void)
{
    uint64_t start_ns = sched_now_ns();
    char server[32];
    int code;

    snprintf(server, sizeof(server), "10.0.0.%u:6379", 1 + (unsigned)sched_below(world.machines));
    code = backup_main(&(struct ctl_options){.server = server, .user = "rig", .timeout_ms = 3000}, 1,
                       (char *[]){directory});
    sched_note("a backup through %s ends with code %d", server, code);
    if (code == EXIT_DONE)
        last_start_ns = start_ns;
    return code == EXIT_DONE;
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
    if (!take_backup())
        world_fail("the backup of a healthy cluster fails");
    CHECK(pthread_create(&thread, NULL, update_backup, NULL) == 0);
}

void backups_join(void)
{
    CHECK(pthread_join(thread, NULL) == 0);
}

/* In its own process, because a process uses one simulated disk for the rest of its life. */
static void restore_to(struct machine *m)
{
    int status, process = sched_spawn("restore", NULL);

    if (process == 0) {
        CHECK(freopen("restore.diag", "w", stderr) != NULL);
        setvbuf(stderr, NULL, _IONBF, 0);
        disk_use(m->disk);
        _exit(restore_main(&(struct ctl_options){0}, directory, disk_root(m->disk)));
    }
    if (!sched_reap(process, SCHED_FOREVER, &status) || status != 0)
        world_fail("the restore fails: see restore.diag");
}

void backups_restore(void)
{
    for (unsigned i = 1; i <= world.machines; i++) {
        machine_kill(&world.machine[i]);
        machine_new_disk(&world.machine[i]);
    }
    restore_to(&world.machine[1]);
    machine_cut_power(&world.machine[1]); /* a completed restore is durable */
    loss_note_restore(last_start_ns);
    operator_note_restore();
    for (unsigned i = 1; i <= world.machines; i++)
        machine_start(&world.machine[i]);
    faults_await_whole(60000, "after the restore");
}
