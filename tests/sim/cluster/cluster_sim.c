/* cluster_sim [--seeds N] [--start S]           runs N seeds from S on
 * cluster_sim --seed X [--trace FILE] [--dir D]  replays one; what the nodes say and their disks stay in D
 * cluster_sim --list FILE                        replays the seeds of a file, a line each: seed, ms, a remark
 * cluster_sim --workloads                        prints a value of --clients for each workload
 *
 *   --ms N             how long each is hurt
 *   --faults "a,b"     only these kinds of faults (faults.c names them), else a few that the seed draws
 *   --clients "a,b"    only these kinds of clients: keys, topics, queues, shuffles; and, only if named,
 *                      backlogs, cache, search, splits or splits-static, and one of modes, modes-static,
 *                      primary-quorum and primary-leader
 *                      Or, instead of those: names from features/features.def; "features" draws a few;
 *                      "standby" adds a second cluster, which is promoted
 *                      Or "operator" alone, whose --faults are in disasters/disasters.c
 *                      Or "shared-bucket" alone, whose --faults are in shared_bucket/steps.c
 *                      Or "failover" alone, which measures failover times (failover_times.h)
 *   --replicas N       2, 3 or 5 for each partition; default: 3
 *   --harsh 1          power goes and disks are lost while other nodes are away, too
 *
 * Exit code 0: no violation. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "clients.h"
#include "disasters/disasters.h"
#include "failover_times.h"
#include "faults.h"
#include "features/runner.h"
#include "shared_bucket/shared_bucket.h"
#include "tests/sim/number.h"
#include "world.h"

/* Of real time. A run takes some seconds, or minutes with a small share of a processor. */
enum { STUCK_S = 120, PERIODS_MAX = 10 };

struct options {
    uint64_t seed, start, seeds, ms, harsh, replicas;
    const char *trace, *dir, *list, *faults, *clients;
};

/* ---- one run, in a process of its own ---- */

static void check_progress(int sig)
{
    static uint64_t previous_ns, periods;
    uint64_t now_ns = sched_now_ns();
    const char *text =
        now_ns == previous_ns
            ? "VIOLATION: virtual time has stopped: a thread loops, or waits in a call that is not wrapped\n"
            : "VIOLATION: the run does not end, although virtual time advances\n";

    (void)sig;
    if (now_ns != previous_ns && ++periods < PERIODS_MAX) {
        previous_ns = now_ns;
        alarm(STUCK_S);
        return;
    }
    (void)!write(STDOUT_FILENO, text, strlen(text));
    _exit(1);
}

static void run_workloads(const struct options *o)
{
    world_make();
    for (unsigned i = 1; i <= world.machines; i++)
        machine_start(&world.machine[i]);
    faults_await_whole(30000, "after its start");
    if (world.features)
        features_start();
    if (!world.features || world_has_workload("splits-static"))
        clients_start();
    faults_run(o->ms);
    faults_await_whole(60000, "a minute after the last fault");
    if (world.features)
        features_judge();
    if (!world.features || world_has_workload("splits-static"))
        clients_judge();
    faults_judge();
    features_judge_backup();
}

static int run(const struct options *o, const char *program)
{
    sched_begin(
        &(struct sched_options){.seed = o->seed,
                                .trace = o->trace,
                                .shared_bytes = net_shared_bytes() + sizeof(struct world_shared) + 65536});
    signal(SIGALRM, check_progress);
    alarm(STUCK_S);
    if (chdir(o->dir) < 0) {
        perror(o->dir);
        return 2;
    }
    world.seed = o->seed;
    world.program = program;
    world.faults = o->faults;
    world.clients = o->clients;
    world.harsh = o->harsh != 0;
    world.replicas = (unsigned)o->replicas;
    if (world_has_workload("operator"))
        disasters_run();
    else if (world_has_workload("shared-bucket"))
        shared_bucket_run();
    else if (world_has_workload("failover"))
        failover_times_run();
    else
        run_workloads(o);
    printf("seed %llu: %llu operations done in %.1f s; sum %016llx\n", (unsigned long long)o->seed,
           (unsigned long long)clients_done(), world_seconds(), (unsigned long long)sched_sum());
    world_end();
    return 0;
}

/* ---- the command line ---- */

static char *absolute(const char *path)
{
    char cwd[4000];

    CHECK(getcwd(cwd, sizeof(cwd)) != NULL);
    return path[0] == '/' ? mem_strdup(path) : mem_printf("%s/%s", cwd, path);
}

static char own_dir[64]; /* of the run under way; empty: none */
static pid_t run_pid;

/* Ended from outside: disks on a tmpfs are memory that nobody else would give back. */
static void clean_up(int sig)
{
    pid_t pid = 0;

    kill(run_pid, SIGKILL);
    waitpid(run_pid, NULL, 0);
    if (own_dir[0] != '\0' && (pid = fork()) == 0) {
        execlp("rm", "rm", "-rf", own_dir, (char *)NULL);
        _exit(127);
    } else if (own_dir[0] != '\0') {
        waitpid(pid, NULL, 0);
    }
    _exit(128 + sig);
}

/* A run in a directory of its own on a tmpfs, and the whole tree of its processes with it. */
static int run_apart(const struct options *o, const char *self, uint64_t seed, uint64_t ms)
{
    char dir[64], *argv[24], *remove;
    int status, n = 0;
    pid_t pid;

    snprintf(dir, sizeof(dir), "/dev/shm/cluster-sim-%08d", (int)getpid());
    if (o->dir == NULL && mkdir(dir, 0700) < 0 && errno != EEXIST) {
        perror(dir);
        exit(2);
    }
    argv[n++] = mem_strdup(self);
    argv[n++] = mem_strdup("--one");
    argv[n++] = mem_printf("%llu", (unsigned long long)seed);
    argv[n++] = mem_strdup("--harsh");
    argv[n++] = mem_strdup(o->harsh != 0 ? "1" : "0");
    argv[n++] = mem_strdup("--replicas");
    argv[n++] = mem_printf("%llu", (unsigned long long)o->replicas);
    argv[n++] = mem_strdup("--ms");
    argv[n++] = mem_printf("%llu", (unsigned long long)ms);
    argv[n++] = mem_strdup("--dir");
    argv[n++] = mem_strdup(o->dir != NULL ? o->dir : dir);
    if (o->trace != NULL) {
        argv[n++] = mem_strdup("--trace");
        argv[n++] = absolute(o->trace);
    }
    if (o->faults != NULL) {
        argv[n++] = mem_strdup("--faults");
        argv[n++] = mem_strdup(o->faults);
    }
    if (o->clients != NULL) {
        argv[n++] = mem_strdup("--clients");
        argv[n++] = mem_strdup(o->clients);
    }
    argv[n] = NULL;
    fflush(NULL);
    pid = fork();
    if (pid == 0) {
        signal(SIGTERM, SIG_DFL);
        signal(SIGINT, SIG_DFL);
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        execv(self, argv);
        _exit(127);
    }
    run_pid = pid;
    if (o->dir == NULL)
        snprintf(own_dir, sizeof(own_dir), "%s", dir);
    signal(SIGTERM, clean_up);
    signal(SIGINT, clean_up);
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        ;
    signal(SIGTERM, SIG_DFL);
    signal(SIGINT, SIG_DFL);
    while (n > 0)
        mem_free(argv[--n]);
    if (status != 0)
        printf("replay: ./cluster_sim --seed %llu --ms %llu --replicas %u%s%s%s%s%s%s%s --trace FILE --dir "
               "DIR\n",
               (unsigned long long)seed, (unsigned long long)ms, (unsigned)o->replicas,
               o->harsh != 0 ? " --harsh 1" : "", o->faults == NULL ? "" : " --faults '",
               o->faults == NULL ? "" : o->faults, o->faults == NULL ? "" : "'",
               o->clients == NULL ? "" : " --clients '", o->clients == NULL ? "" : o->clients,
               o->clients == NULL ? "" : "'");
    if (o->dir == NULL) {
        remove = mem_printf("rm -rf %s", dir);
        CHECK(system(remove) == 0);
        mem_free(remove);
    }
    return status != 0;
}

static int run_list(const struct options *o, const char *self)
{
    FILE *f = fopen(o->list, "r");
    unsigned long long seed, ms;
    char line[400];
    int bad = 0;

    if (f == NULL) {
        perror(o->list);
        return 2;
    }
    while (fgets(line, sizeof(line), f) != NULL) {
        if (sscanf(line, "%llu %llu", &seed, &ms) == 2)
            bad += run_apart(o, self, seed, ms);
    }
    fclose(f);
    return bad != 0;
}

int main(int argc, char **argv)
{
    struct options o = {.start = 1, .seeds = 1, .ms = 8000, .replicas = 3};
    char self[4000], *program;
    bool one = false, replay = false;
    ssize_t n = readlink("/proc/self/exe", self, sizeof(self) - 1);
    int bad = 0;

    CHECK(n > 0);
    self[n] = '\0';
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (int i = 1; i < argc; i += 2) {
        const char *a = argv[i], *value = i + 1 < argc ? argv[i + 1] : "";

        if (strcmp(a, "--one") == 0 || strcmp(a, "--seed") == 0) {
            one = a[2] == 'o';
            replay = !one;
            o.seed = number(value);
        } else if (strcmp(a, "--seeds") == 0) {
            o.seeds = number(value);
        } else if (strcmp(a, "--start") == 0) {
            o.start = number(value);
        } else if (strcmp(a, "--ms") == 0) {
            o.ms = number(value);
        } else if (strcmp(a, "--trace") == 0) {
            o.trace = value;
        } else if (strcmp(a, "--dir") == 0) {
            o.dir = value;
        } else if (strcmp(a, "--faults") == 0) {
            o.faults = value;
        } else if (strcmp(a, "--clients") == 0) {
            o.clients = value;
        } else if (strcmp(a, "--harsh") == 0) {
            o.harsh = number(value);
        } else if (strcmp(a, "--replicas") == 0) {
            o.replicas = number(value);
        } else if (strcmp(a, "--list") == 0) {
            o.list = value;
        } else if (strcmp(a, "--workloads") == 0) {
            clients_print_workloads();
            features_print_workloads();
            puts("operator");
            puts("shared-bucket");
            return 0;
        } else {
            fprintf(stderr, "cluster_sim: unknown option %s; the head of cluster_sim.c lists them\n", a);
            return 2;
        }
    }
    if (one) {
        sched_steady(argv);
        program = mem_printf("%.*s/sim_gomsgd", (int)(strrchr(self, '/') - self), self);
        return run(&o, program);
    }
    if (o.list != NULL)
        return run_list(&o, self);
    if (replay)
        return run_apart(&o, self, o.seed, o.ms);
    for (uint64_t i = 0; i < o.seeds; i++)
        bad += run_apart(&o, self, o.start + i, o.ms);
    printf("%llu seeds, %d violations\n", (unsigned long long)o.seeds, bad);
    return bad != 0;
}
