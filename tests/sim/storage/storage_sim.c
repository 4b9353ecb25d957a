/* storage_sim [--seeds N] [--start S] [--only SUBJECT] [--sound]   runs N seeds from S on
 * storage_sim --seed X [--trace]                                   replays one
 * storage_sim --list FILE                                          replays those of a file, a line each:
 *                                                                  subject, seed, a remark
 *
 * --sound: no bit is flipped. Exit code 0: no violation. Files lie below /dev/shm, or --dir DIR. */
#include "storage.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/fileio.h"
#include "log/journal.h"
#include "sched.h"
#include "tests/sim/number.h"

#define LIVES_MAX 6
#define PATIENCE_S 30 /* of real time: a run takes some milliseconds */

static const struct subject *const subjects[] = {
    &log_subject,           &queue_subject,          &kv_subject,       &raft_subject,   &identity_subject,
    &clean_subject,         &letters_subject,        &swarm_subject,    &holes_subject,  &shuffle_subject,
    &erase_records_subject, &erase_messages_subject, &deferred_subject, &witness_subject};

#define IN_TURN 5 /* of them share the seeds, which plants count on; the others run by --only */

static struct disk *disk;
static char *diag_path; /* what the lives write to stderr */

uint8_t filler[256 * 1024];

/* ---- for the subjects
 * ---------------------------------------------------------------------------- */

uint64_t draw(struct run *r, uint64_t below)
{
    return rand_below(&r->rand, below);
}

bool chance(struct run *r, unsigned percent)
{
    return rand_below(&r->rand, 100) < percent;
}

void note(struct run *r, const char *fmt, ...)
{
    va_list ap;

    if (!r->trace)
        return;
    fprintf(stderr, "sim: ");
    va_start(ap, fmt);
    vfprintf(stderr, fmt, ap);
    va_end(ap);
    fputc('\n', stderr);
}

static const char *end_name(enum end e)
{
    static const char *const names[] = {"a new disk", "a clean stop", "a kill", "a power cut"};

    return names[e];
}

void violation(struct run *r, const char *fmt, ...)
{
    va_list ap;

    fprintf(stderr, "VIOLATION seed=%llu %s life=%u behind %s: ", (unsigned long long)r->seed,
            r->subject->name, r->life, end_name(r->before));
    va_start(ap, fmt);
    vfprintf(stderr, fmt, ap);
    va_end(ap);
    if (r->damaged)
        fprintf(stderr, " (a bit was flipped in %s at %llu)", r->damaged_path,
                (unsigned long long)r->damaged_at);
    fputc('\n', stderr);
    _exit(1);
}

/* Whether the diagnostics of this life speak of it. */
static bool diag_names(const char *what)
{
    FILE *f = fopen(diag_path, "r");
    char line[4096];
    bool yes = false;

    while (f != NULL && !yes && fgets(line, sizeof(line), f) != NULL)
        yes = strstr(line, what) != NULL;
    if (f != NULL)
        fclose(f);
    return yes;
}

void failed(struct run *r, int err, const char *what)
{
    if (r->damaged && err == ERR_CORRUPT) {
        if (strncmp(r->damaged_path, JOURNAL_FILE, strlen(JOURNAL_FILE)) == 0)
            what = JOURNAL_FILE;
        if (!r->trace && !diag_names(what))
            violation(r, "the damage was found, and no message names \"%s\"", what);
        note(r, "the damage of %s was named", r->damaged_path);
        r->named = true;
        _exit(0);
    }
    if ((err == ERR_IO && (r->failing || r->small)) || (err == ERR_NOSPACE && r->small)) {
        note(r, "%s: this life ends", err_name(err));
        _exit(DISK_DIED);
    }
    violation(r, "%s: %s", what, err_name(err));
}

/* A life that a signal ended took the baton with it: nobody runs any more. */
static void on_child(int sig)
{
    siginfo_t info = {0};

    (void)sig;
    if (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid != 0 &&
        info.si_code != CLD_EXITED && info.si_status != SIGABRT)
        _Exit(100 + info.si_status);
}

/* ---- one life
 * ------------------------------------------------------------------------------------ */

/* What a call of the disk takes, and where other threads may come first. */
static void disk_takes(void *arg, enum disk_call call, size_t bytes)
{
    (void)arg;
    if (call == DISK_SYNC)
        sched_wait(NULL, sched_now_ns() + 50000 + sched_below(2000000) + bytes, "sync");
    else
        sched_point("disk");
}

static int live(struct run *r)
{
    int status, child = sched_spawn("life", NULL);

    if (child == 0) {
        if (!r->trace) {
            int fd = open(diag_path, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC, 0640);

            dup2(fd, STDERR_FILENO);
        }
        disk_set_pause(disk_takes, NULL);
        disk_set_trace(r->trace);
        disk_use(disk);
        r->subject->live(r);
        disk_use(NULL);
        r->stopped = true;
        _exit(0);
    }
    CHECK(sched_reap(child, SCHED_FOREVER, &status));
    return status;
}

static void print_diag(void)
{
    FILE *f = fopen(diag_path, "r");
    char line[4096];

    while (f != NULL && fgets(line, sizeof(line), f) != NULL)
        fputs(line, stderr);
    if (f != NULL)
        fclose(f);
}

/* ---- one run
 * ------------------------------------------------------------------------------------- */

static void draw_faults(struct run *r)
{
    struct disk_faults f = {.writeback = chance(r, 50) ? 0 : 1000u << draw(r, 8)};
    unsigned kind = (unsigned)draw(r, 100);

    if (kind < 12) {
        r->small = true;
        f.capacity = 300000 + draw(r, 2000000);
        f.write_enospc = f.name_enospc = chance(r, 50) ? 0 : 3000;
    } else if (kind < 22) {
        r->failing = true;
        f.write_eio = f.name_eio = f.sync_eio = 1000u << draw(r, 5);
        f.read_eio = chance(r, 50) ? 0 : 1000;
    }
    disk_set_faults(disk, &f);
}

/* Damage to the journal's last record cannot be told from a torn write (rule 4). */
static bool is_at_journal_end(const char *name, uint64_t at)
{
    struct buf file = {0};
    char path[512];
    bool last = true;

    if (strncmp(name, JOURNAL_FILE, strlen(JOURNAL_FILE)) != 0 || at < JOURNAL_SECTOR)
        return false;
    snprintf(path, sizeof(path), "%s/%s", disk_root(disk), name);
    CHECK(file_read(path, SIZE_MAX, &file) == 0);
    for (at += JOURNAL_SECTOR - at % JOURNAL_SECTOR; at + 8 <= file.len; at += JOURNAL_SECTOR)
        last = last && memcmp(file.data + at, file.data + strlen(JOURNAL_MAGIC), 8) != 0;
    buf_fini(&file);
    return last;
}

/* Behind an ordered end of the machine or a power cut, the disk may have gone bad somewhere. */
static void damage(struct run *r)
{
    uint64_t to = chance(r, 50) ? UINT64_MAX : 4096;

    if (!disk_flip(disk, "", 0, to, r->damaged_path, sizeof(r->damaged_path), &r->damaged_at))
        return;
    r->damaged = true;
    r->undetectable = is_at_journal_end(r->damaged_path, r->damaged_at);
    r->totals.flips++;
    note(r, "a bit flips in %s at %llu", r->damaged_path, (unsigned long long)r->damaged_at);
}

static void between(struct run *r, int status, bool last)
{
    bool died = WIFEXITED(status) && WEXITSTATUS(status) == DISK_DIED;

    if (!died && !(WIFEXITED(status) && WEXITSTATUS(status) == 0)) {
        if (!r->trace)
            print_diag();
        if (!(WIFEXITED(status) && WEXITSTATUS(status) == 1))
            fprintf(stderr, "VIOLATION seed=%llu %s life=%u behind %s: the process ended with %s %d\n",
                    (unsigned long long)r->seed, r->subject->name, r->life, end_name(r->before),
                    WIFSIGNALED(status) ? "signal" : "code",
                    WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status));
        fprintf(stderr, "replay: storage_sim --only %s --seed %llu --trace\n", r->subject->name,
                (unsigned long long)r->seed);
        _exit(1);
    }
    r->stopped = r->stopped && !r->failing && !r->small; /* else nobody told whether it went well */
    if (r->stopped)
        r->before = END_CLEAN;
    else if (r->opened || r->before != END_POWER) /* else what the power cut took is still to be seen */
        r->before = END_KILLED;
    r->last = r->stopped ? END_CLEAN : END_KILLED;
    r->totals.kills += !r->stopped;
    if (chance(r, 50)) {
        if (!r->stopped) {
            r->before = r->last = END_POWER;
            r->totals.cuts++;
        }
        note(r, "power goes");
        disk_power_cut(disk);
        if (last && chance(r, 30) && !r->sound)
            damage(r);
    }
}

static void run_seed(struct run *r)
{
    unsigned lives;

    sched_begin(&(struct sched_options){.seed = r->seed});
    disk_format(disk, r->seed);
    CHECK(madvise(r->model, r->subject->model_bytes, MADV_REMOVE) == 0); /* zeros, where it was touched */
    r->subject->begin(r);
    draw_faults(r);
    lives = 2 + (unsigned)draw(r, LIVES_MAX - 1);
    for (r->life = 0; r->life < lives && !r->named && !r->undetectable; r->life++) {
        uint64_t calls = 1 + draw(r, 8u << draw(r, 7));

        r->opened = r->stopped = false;
        disk_die_at(disk, chance(r, 25) ? 0 : calls);
        note(r, "life %u behind %s", r->life, end_name(r->before));
        between(r, live(r), r->life + 2 == lives);
        r->totals.lives++;
    }
    r->totals.runs++;
    r->totals.named += r->named;
}

/* ---- many
 * ---------------------------------------------------------------------------------------- */

struct options {
    uint64_t start, seeds;
    const char *only, *list, *dir;
    bool trace, sound;
};

static void *shared(size_t n)
{
    void *p = mmap(NULL, n, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    CHECK(p != MAP_FAILED);
    return p;
}

static const struct subject *subject_of(const struct options *o, uint64_t seed)
{
    for (size_t i = 0; o->only != NULL && i < ARRAY_LEN(subjects); i++) {
        if (strcmp(subjects[i]->name, o->only) == 0)
            return subjects[i];
    }
    return subjects[seed % IN_TURN];
}

/* A process a seed: runs of the made-up operating system do not mix. */
static bool one(const struct options *o, struct run *r, uint64_t seed, void *const *models)
{
    struct totals totals = r->totals;
    int status;
    pid_t pid;

    *r = (struct run){.seed = seed, .totals = totals, .trace = o->trace, .sound = o->sound, .disk = disk};
    r->subject = subject_of(o, seed);
    for (size_t i = 0; i < ARRAY_LEN(subjects); i++) {
        if (subjects[i] == r->subject)
            r->model = models[i];
    }
    rand_seed(&r->rand, seed * 0x9e3779b97f4a7c15ull + 7);
    pid = sched_fork();
    if (pid == 0) {
        alarm(PATIENCE_S);
        signal(SIGCHLD, on_child);
        run_seed(r);
        _exit(0);
    }
    CHECK(pid > 0 && waitpid(pid, &status, 0) == pid);
    if (status == 0)
        return true;
    if (WIFSIGNALED(status) || WEXITSTATUS(status) > 100) {
        if (!o->trace)
            print_diag();
        fprintf(stderr,
                "VIOLATION seed=%llu %s life=%u behind %s: %s\nreplay: storage_sim --only %s "
                "--seed %llu "
                "--trace\n",
                (unsigned long long)seed, r->subject->name, r->life, end_name(r->before),
                !WIFSIGNALED(status)          ? strsignal(WEXITSTATUS(status) - 100)
                : WTERMSIG(status) == SIGALRM ? "it does not come to an end"
                                              : "the simulator itself failed",
                r->subject->name, (unsigned long long)seed);
    }
    return false;
}

static bool run_list(struct options *o, struct run *r, void *const *models)
{
    FILE *f = fopen(o->list, "r");
    char line[512];
    bool ok = true;

    if (f == NULL) {
        perror(o->list);
        exit(2);
    }
    while (ok && fgets(line, sizeof(line), f) != NULL) {
        unsigned long long seed;
        char name[32];

        if (line[0] == '#' || sscanf(line, "%31s %llu", name, &seed) != 2)
            continue;
        o->only = name;
        ok = one(o, r, seed, models);
    }
    fclose(f);
    return ok;
}

static void parse(int argc, char **argv, struct options *o)
{
    for (int i = 1; i < argc; i++) {
        const char *a = argv[i], *value = i + 1 < argc ? argv[i + 1] : "";

        if (strcmp(a, "--trace") == 0) {
            o->trace = true;
            continue;
        }
        if (strcmp(a, "--sound") == 0) {
            o->sound = true;
            continue;
        }
        if (strcmp(a, "--seeds") == 0) {
            o->seeds = number(value);
        } else if (strcmp(a, "--start") == 0) {
            o->start = number(value);
        } else if (strcmp(a, "--seed") == 0) {
            o->start = number(value);
            o->seeds = 1;
        } else if (strcmp(a, "--only") == 0) {
            o->only = value;
        } else if (strcmp(a, "--list") == 0) {
            o->list = value;
        } else if (strcmp(a, "--dir") == 0) {
            o->dir = value;
        } else {
            fprintf(stderr, "storage_sim: unknown argument %s\n", a);
            exit(2);
        }
        i++;
    }
}

static double seconds(void)
{
    struct timespec ts;

    clock_gettime(CLOCK_MONOTONIC, &ts);
    return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

static void summary(const struct totals *t, double took)
{
    printf("storage_sim: %llu runs, %llu lives, %llu killed, %llu power cuts, %llu syncs, %llu "
           "records, %llu "
           "bits flipped, %llu named; "
           "%.0f runs/s\n",
           (unsigned long long)t->runs, (unsigned long long)t->lives, (unsigned long long)t->kills,
           (unsigned long long)t->cuts, (unsigned long long)t->syncs, (unsigned long long)t->records,
           (unsigned long long)t->flips, (unsigned long long)t->named, (double)t->runs / took);
}

int main(int argc, char **argv)
{
    struct options o = {.start = 1, .seeds = 1000, .dir = "/dev/shm"};
    void *models[ARRAY_LEN(subjects)];
    struct run *r;
    double began;
    bool ok = true;
    char *dir;

    sched_steady(argv);
    parse(argc, argv, &o);
    dir = mem_printf("%s/storage-sim-%07d", o.dir, (int)getpid());
    diag_path = mem_printf("%s/diag", dir);
    disk = disk_open(dir);
    r = shared(sizeof(*r));
    for (size_t i = 0; i < ARRAY_LEN(subjects); i++)
        models[i] = shared(subjects[i]->model_bytes);
    for (size_t i = 0; i < sizeof(filler); i++)
        filler[i] = (uint8_t)(i * 2654435761u >> 13 | 1);
    (void)crc32c(0, filler, sizeof(filler)); /* makes its tables here, and not in each process */
    began = seconds();
    if (o.list != NULL)
        ok = run_list(&o, r, models);
    for (uint64_t s = o.start; ok && o.list == NULL && s < o.start + o.seeds; s++)
        ok = one(&o, r, s, models);
    summary(&r->totals, seconds() - began);
    disk_close(disk, true);
    return ok ? 0 : 1;
}
