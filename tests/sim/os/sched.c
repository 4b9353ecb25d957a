#include "sched.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/rand.h"
#include "clock.h"
#include "real.h"

#define SHARED_AT ((void *)0x200000000000) /* where neither programs nor AddressSanitizer's shadow lie */
#define SHARED_MAGIC 0x5ced5ced5ced5cedu
#define BEGIN_NS 1000000000000u

enum { THREADS_MAX = 2048, WAITER_HASH_BITS = 11, STATE_FREE = 0, STATE_READY, STATE_WAITING };

struct sched_thread {
    uint32_t baton; /* a futex: 1 when it is this thread's turn */
    uint8_t state;
    uint8_t process;
    bool timed_out;
    uint64_t on; /* what it waits for; 0: only for time */
    uint64_t wake_at;
    const char *what; /* borrowed from the program: for its own reports */
    char name[16];
};

struct process {
    char name[24];
    pid_t pid;
    bool alive, paused, ended;
    int status;
    int64_t skew;
};

/* The head of the shared mapping. Only the holder of the baton touches it. */
struct shared {
    uint64_t magic;
    uint64_t now, sum, switches, turns;
    struct rand rand;
    unsigned slots, processes;
    unsigned eagerness; /* one call in so many passes the baton on */
    pid_t leaving_process, leaving_thread;
    int trace_fd; /* the same number in every process; -1: none */
    size_t size, used;
    void *owned[SCHED_OWNERS];
    size_t owned_size[SCHED_OWNERS];
    struct process process[SCHED_PROCS_MAX];
    uint16_t waiters[1 << WAITER_HASH_BITS];
    struct sched_thread thread[THREADS_MAX];
};

static struct shared *sh;
static __thread struct sched_thread *self;

bool sched_on(void)
{
    return self != NULL;
}

/* ---- the trace ---- */

static void add_to_sum(uint64_t v)
{
    sh->sum = (sh->sum ^ v) * 0x100000001b3u;
    sh->sum ^= sh->sum >> 29;
}

static void trace_line(const char *what)
{
    char line[512];
    int n;

    if (sh->trace_fd < 0)
        return;
    n = snprintf(line, sizeof(line), "%llu.%09llu %s/%s#%d %s\n", (unsigned long long)(sh->now / 1000000000),
                 (unsigned long long)(sh->now % 1000000000), sh->process[self->process].name, self->name,
                 (int)(self - sh->thread), what);
    if (n >= (int)sizeof(line)) {
        n = sizeof(line);
        line[n - 1] = '\n';
    }
    real_syscall(SYS_write, sh->trace_fd, line, n);
}

void sched_note(const char *format, ...)
{
    char text[400];
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    for (const char *c = text; *c != '\0'; c++)
        add_to_sum((uint8_t)*c);
    trace_line(text);
}

uint64_t sched_sum(void)
{
    return sh->sum;
}

uint64_t sched_switches(void)
{
    return sh->switches;
}

/* ---- the baton ---- */

static void futex_real(uint32_t *word, int op, uint32_t value, const struct timespec *timeout)
{
    real_syscall(SYS_futex, word, op, value, timeout, NULL, 0);
}

static void report_threads(void)
{
    for (unsigned i = 0; i < sh->slots; i++) {
        struct sched_thread *t = &sh->thread[i];

        if (t->state != STATE_FREE)
            fprintf(stderr, "  %s/%s#%u: %s in %s for %llx\n", sh->process[t->process].name, t->name, i,
                    t->state == STATE_READY ? "ready" : "waits",
                    t->what == NULL || t->process != self->process ? "?" : t->what,
                    (unsigned long long)t->on);
    }
}

/* Who goes on. Time jumps when everybody waits. */
static struct sched_thread *choose(void)
{
    for (;;) {
        uint16_t ready[THREADS_MAX];
        uint64_t next = SCHED_FOREVER;
        unsigned n = 0;

        for (unsigned i = 0; i < sh->slots; i++) {
            struct sched_thread *t = &sh->thread[i];

            if (t->state == STATE_FREE || sh->process[t->process].paused)
                continue;
            if (t->state == STATE_WAITING && t->wake_at <= sh->now) {
                t->state = STATE_READY;
                t->timed_out = true;
            }
            if (t->state == STATE_READY)
                ready[n++] = (uint16_t)i;
            else if (t->wake_at < next)
                next = t->wake_at;
        }
        if (n > 0)
            return &sh->thread[ready[n == 1 ? 0 : rand_below(&sh->rand, n)]];
        if (next == SCHED_FOREVER) {
            fprintf(stderr, "sim: all threads wait, none of them for a time\n");
            report_threads();
            abort();
        }
        sh->now = next;
    }
}

/* A thread that ends still runs a little in the C library, where it gives memory back: its successor
 * waits until the kernel knows it no more, or addresses would depend on who was faster. */
static void see_off_who_left(void)
{
    while (sh->leaving_thread != 0) {
        if (real_syscall(SYS_tgkill, sh->leaving_process, sh->leaving_thread, 0) < 0)
            sh->leaving_thread = 0;
        else
            real_syscall(SYS_sched_yield);
    }
}

/* A process that the kernel ended took the baton with it: the run is over. */
static void look_for_crashed(void)
{
    for (unsigned i = 1; i < sh->processes; i++) {
        const struct process *p = &sh->process[i];
        siginfo_t info = {0};

        if (!p->alive || waitid(P_PID, (id_t)p->pid, &info, WEXITED | WNOHANG | WNOWAIT) < 0 ||
            info.si_pid == 0)
            continue;
        if (!p->alive || p->pid != info.si_pid)
            continue; /* the running thread has ended it meanwhile */
        printf("VIOLATION at %.6f s: %s %s %d\n", (double)(sh->now - BEGIN_NS) / 1e9, p->name,
               info.si_code == CLD_EXITED ? "exited with" : "was ended by signal", info.si_status);
        fflush(stdout);
        __real__exit(1);
    }
}

static void await_baton(struct sched_thread *t)
{
    const struct timespec second = {1, 0};

    while (__atomic_load_n(&t->baton, __ATOMIC_ACQUIRE) == 0) {
        futex_real(&t->baton, FUTEX_WAIT, 0, t->process == 0 ? &second : NULL);
        if (t->process == 0 && __atomic_load_n(&t->baton, __ATOMIC_ACQUIRE) == 0)
            look_for_crashed();
    }
    t->baton = 0;
    see_off_who_left();
}

static void give_baton(struct sched_thread *to)
{
    sh->switches++;
    add_to_sum((uint64_t)(to - sh->thread) ^ sh->now << 12);
    __atomic_store_n(&to->baton, 1, __ATOMIC_RELEASE);
    futex_real(&to->baton, FUTEX_WAKE, 1, NULL);
}

static void pass_on(void)
{
    struct sched_thread *me = self, *to = choose();

    if (to == me)
        return;
    give_baton(to);
    await_baton(me);
}

uint64_t sched_now_ns(void)
{
    return sh->now;
}

void sched_cost(uint64_t ns)
{
    sh->now += ns;
}

uint64_t sched_below(uint64_t n)
{
    return rand_below(&sh->rand, n);
}

bool sched_chance(unsigned in_a_million)
{
    return rand_below(&sh->rand, 1000000) < in_a_million;
}

void sched_point(const char *what)
{
    sh->now += 500;
    self->what = what;
    if (sh->trace_fd >= 0)
        trace_line(what);
    if (++sh->turns % 64 == 0 || rand_below(&sh->rand, sh->eagerness) == 0)
        pass_on();
}

/* An address of a process' own memory means something else in another process. */
static uint64_t key_of(const void *on)
{
    uint64_t key = (uint64_t)(uintptr_t)on;

    if (on == NULL ||
        ((const char *)on >= (const char *)sh && (const char *)on < (const char *)sh + sh->size))
        return key;
    return key ^ (uint64_t)(self->process + 1) << 48;
}

/* An upper bound, which spares most unlocks the search for a waiter. */
static uint16_t *waiters_of(uint64_t key)
{
    return &sh->waiters[key * 0x9e3779b97f4a7c15u >> (64 - WAITER_HASH_BITS)];
}

bool sched_wait(const void *on, uint64_t until_ns, const char *what)
{
    struct sched_thread *me = self;

    sh->now += 500;
    if (sh->trace_fd >= 0)
        trace_line(what);
    me->state = STATE_WAITING;
    me->on = key_of(on);
    ++*waiters_of(me->on);
    me->wake_at = until_ns;
    me->timed_out = false;
    me->what = what;
    pass_on();
    --*waiters_of(key_of(on));
    me->on = 0;
    return !me->timed_out;
}

unsigned sched_wake(const void *on, unsigned n)
{
    uint64_t key = key_of(on);
    uint16_t found[THREADS_MAX];
    unsigned count = 0;

    if (*waiters_of(key) == 0)
        return 0;
    for (unsigned i = 0; i < sh->slots; i++) {
        if (sh->thread[i].on == key && sh->thread[i].state == STATE_WAITING)
            found[count++] = (uint16_t)i;
    }
    if (n > count)
        n = count;
    for (unsigned i = 0; i < n; i++) {
        unsigned k = i + (count - i == 1 ? 0 : (unsigned)rand_below(&sh->rand, count - i));
        uint16_t t = found[k];

        found[k] = found[i];
        sh->thread[t].state = STATE_READY;
        sh->thread[t].on = 0;
    }
    return count;
}

void sched_wake_at(const void *on, uint64_t at_ns)
{
    uint64_t key = key_of(on);

    if (*waiters_of(key) == 0)
        return;
    for (unsigned i = 0; i < sh->slots; i++) {
        struct sched_thread *t = &sh->thread[i];

        if (t->on == key && t->state == STATE_WAITING && t->wake_at > at_ns)
            t->wake_at = at_ns;
    }
}

/* ---- threads ---- */

static struct sched_thread *new_thread(unsigned process)
{
    for (unsigned i = 0; i < THREADS_MAX; i++) {
        struct sched_thread *t = &sh->thread[i];

        if (t->state != STATE_FREE)
            continue;
        memset(t, 0, sizeof(*t));
        t->state = STATE_READY;
        t->process = (uint8_t)process;
        if (i >= sh->slots)
            sh->slots = i + 1;
        return t;
    }
    fprintf(stderr, "sim: too many threads\n");
    abort();
}

struct sched_thread *sched_thread_new(void)
{
    return new_thread(self->process);
}

void sched_thread_enter(struct sched_thread *t)
{
    await_baton(t);
    self = t;
}

void sched_thread_leave(void)
{
    struct sched_thread *me = self;

    sh->leaving_process = sh->process[me->process].pid;
    sh->leaving_thread = (pid_t)real_syscall(SYS_gettid);
    me->state = STATE_FREE;
    give_baton(choose());
    self = NULL;
}

void sched_thread_name(const char *name)
{
    snprintf(self->name, sizeof(self->name), "%s", name);
}

/* ---- memory of all ---- */

void *sched_shared(size_t n)
{
    void *p = (char *)sh + sh->used;

    n = (n + 63) / 64 * 64;
    if (sh->used + n > sh->size) {
        fprintf(stderr, "sim: shared_bytes is too small\n");
        abort();
    }
    sh->used += n;
    return p;
}

void *sched_shared_of(enum sched_owner owner, size_t n)
{
    if (sh->owned[owner] == NULL) {
        sh->owned[owner] = sched_shared(n);
        sh->owned_size[owner] = n;
    }
    if (sh->owned_size[owner] != n) {
        fprintf(stderr, "sim: the programs of this run are not of one build\n");
        abort();
    }
    return sh->owned[owner];
}

static void map_shared(int fd, size_t size)
{
    void *p = mmap(SHARED_AT, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED_NOREPLACE, fd, 0);

    if (p != SHARED_AT) {
        perror("sim: the shared mapping");
        abort();
    }
    sh = p;
}

/* ---- beginning ---- */

/* jemalloc neither starts threads nor gives pages back by the real clock. Threads live too short here
 * to pay for caches of their own. */
#define STEADY_MALLOC "background_thread:false,dirty_decay_ms:-1,muzzy_decay_ms:-1,tcache:false"

/* Looking for leaks stops threads by itself, which the run knows nothing of. */
static char *steady_env[] = {"MALLOC_CONF=" STEADY_MALLOC, "ASAN_OPTIONS=detect_leaks=0", "TZ=UTC", NULL};

bool sched_repeats(void)
{
    int now = personality(0xffffffff);

    return now >= 0 && personality((unsigned long)now | ADDR_NO_RANDOMIZE) >= 0;
}

void sched_steady(char **argv)
{
    const char *malloc_conf = getenv("MALLOC_CONF");

    if (malloc_conf != NULL && strcmp(malloc_conf, STEADY_MALLOC) == 0)
        return;
    if (!sched_repeats())
        perror("sim: runs will not repeat, since addresses cannot be kept the same: personality");
    execve("/proc/self/exe", argv, steady_env);
    perror("sim: exec");
    exit(2);
}

/* All threads of a run share one processor: only one runs, and waking is quicker there. */
static void stay_on_one_processor(void)
{
    cpu_set_t all, one;

    if (sched_getaffinity(0, sizeof(all), &all) < 0 || CPU_COUNT(&all) < 2)
        return;
    int n = (int)((unsigned)getpid() % (unsigned)CPU_COUNT(&all));
    for (int i = 0; i < CPU_SETSIZE; i++) {
        if (CPU_ISSET(i, &all) && n-- == 0) {
            CPU_ZERO(&one);
            CPU_SET(i, &one);
            sched_setaffinity(0, sizeof(one), &one);
            return;
        }
    }
}

/* The baton moves some thousand times a second of virtual time, and beside other load each move waits
 * for their slice to end: short slices of our own (sched_setattr(2), Linux 6.12) are served first, for
 * the same share of the processor. Elsewhere runs only take longer. */
static void ask_for_short_slices(void)
{
    struct {
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t runtime, deadline, period;
    } a = {.size = sizeof(a)};

    if (real_syscall(SYS_sched_getattr, 0, &a, sizeof(a), 0) < 0 || a.policy != SCHED_OTHER)
        return;
    a.runtime = 100000;
    real_syscall(SYS_sched_setattr, 0, &a, 0);
}

enum { SHARED_FD = 900 }; /* far above what a program opens, so that its numbers stay the same */

void sched_begin(const struct sched_options *o)
{
    size_t size = (sizeof(struct shared) + o->shared_bytes + 4095) / 4096 * 4096;
    int fd = memfd_create("sim", 0);

    if (fd < 0 || ftruncate(fd, (off_t)size) < 0 || dup2(fd, SHARED_FD) < 0) {
        perror("sim: memory");
        abort();
    }
    close(fd);
    stay_on_one_processor();
    ask_for_short_slices();
    map_shared(SHARED_FD, size);
    sh->magic = SHARED_MAGIC;
    sh->size = size;
    sh->used = (sizeof(struct shared) + 63) / 64 * 64;
    sh->now = BEGIN_NS;
    rand_seed(&sh->rand, o->seed);
    sh->eagerness = 2u << rand_below(&sh->rand, 6);
    sh->trace_fd = -1;
    if (o->trace != NULL) {
        fd = open(o->trace, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND, 0644);
        if (fd < 0 || dup2(fd, SHARED_FD + 1) < 0)
            perror("sim: the trace");
        else
            sh->trace_fd = SHARED_FD + 1;
        close(fd);
    }
    sh->processes = 1;
    sh->process[0] = (struct process){.name = "main", .pid = getpid(), .alive = true};
    self = new_thread(0);
    sched_thread_name("main");
    clock_trap_counter();
}

/* ---- processes ---- */

int sched_process(void)
{
    return self->process;
}

const char *sched_process_name(int process)
{
    return sh->process[process].name;
}

static void become(unsigned slot)
{
    struct sched_thread *t = &sh->thread[slot];

    prctl(PR_SET_PDEATHSIG, SIGKILL);
    sched_thread_enter(t);
}

/* Handlers of fork take and renew each lock of the allocator, which are most of the pages that a short
 * life copies. None of them is held here: all other threads wait for the baton. Sanitizers need theirs. */
int sched_fork(void)
{
    fflush(NULL);
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    return fork();
#else
    return _Fork();
#endif
}

int sched_spawn(const char *name, char **argv)
{
    unsigned number = sh->processes;
    struct sched_thread *t;
    pid_t pid;

    /* Numbers of the dead are used again, or a long run would have none left. */
    for (unsigned i = 1; i < sh->processes; i++) {
        if (!sh->process[i].alive && sh->process[i].ended) {
            number = i;
            break;
        }
    }
    if (number == SCHED_PROCS_MAX) {
        fprintf(stderr, "sim: too many processes\n");
        abort();
    }
    if (number == sh->processes)
        sh->processes++;
    sh->process[number] = (struct process){.alive = true};
    snprintf(sh->process[number].name, sizeof(sh->process[number].name), "%s", name);
    t = new_thread(number);
    snprintf(t->name, sizeof(t->name), "main");
    pid = sched_fork();
    if (pid < 0) {
        perror("sim: fork");
        abort();
    }
    if (pid > 0) {
        sh->process[number].pid = pid;
        return (int)number;
    }
    self = NULL;
    if (argv != NULL) {
        char place[32], *env[] = {steady_env[0], steady_env[1], steady_env[2], place, NULL};

        prctl(PR_SET_TSC, PR_TSC_ENABLE);
        /* The same length whatever the slot, so that the stack begins at the same address. */
        snprintf(place, sizeof(place), "SIM_PLACE=%08u", (unsigned)(t - sh->thread));
        execve(argv[0], argv, env);
        perror(argv[0]);
        _exit(127);
    }
    become((unsigned)(t - sh->thread));
    return 0;
}

/* In a program that sched_spawn started: its place in the run, before any of its own code. */
static void __attribute__((constructor(101))) take_place(void)
{
    const char *place = getenv("SIM_PLACE");
    struct shared *head;

    if (place == NULL)
        return;
    head = mmap(NULL, 4096, PROT_READ, MAP_SHARED, SHARED_FD, 0);
    if (head == MAP_FAILED || head->magic != SHARED_MAGIC) {
        fprintf(stderr, "sim: SIM_PLACE is set, and there is no run\n");
        abort();
    }
    map_shared(SHARED_FD, head->size);
    munmap(head, 4096);
    become((unsigned)strtoul(place, NULL, 10));
    clock_trap_counter();
}

bool sched_alive(int process)
{
    return sh->process[process].alive;
}

static void (*at_end_of_process)(int process);

void sched_at_end(void (*fn)(int process))
{
    at_end_of_process = fn;
}

static void forget(int process)
{
    sh->process[process].alive = false;
    if (at_end_of_process != NULL)
        at_end_of_process(process);
    for (unsigned i = 0; i < sh->slots; i++) {
        if (sh->thread[i].process == process)
            sh->thread[i].state = STATE_FREE;
    }
}

static void collect(int process)
{
    struct process *p = &sh->process[process];

    if (p->ended)
        return;
    while (waitpid(p->pid, &p->status, 0) < 0 && errno == EINTR)
        ;
    p->ended = true;
}

void sched_kill(int process)
{
    struct process *p = &sh->process[process];

    if (p->alive) {
        p->alive = false; /* first, because look_for_crashed runs concurrently */
        kill(p->pid, SIGKILL);
        forget(process);
    }
    collect(process);
}

bool sched_reap(int process, uint64_t until_ns, int *status)
{
    struct process *p = &sh->process[process];

    while (p->alive) {
        if (!sched_wait(p, until_ns, "waitpid") && p->alive)
            return false;
    }
    collect(process);
    *status = p->status;
    return true;
}

void sched_pause(int process, bool paused)
{
    sh->process[process].paused = paused;
}

void sched_skew(int process, int64_t ns)
{
    sh->process[process].skew = ns;
}

int64_t sched_skew_of_own(void)
{
    return sh->process[self->process].skew;
}

/* The last act of a process: its threads have no turn any more. A parent that waits goes on. */
static void end_process(void)
{
    int own = self->process;
    struct process *p = &sh->process[own];

    forget(own);
    sched_wake(p, UINT32_MAX);
    if (own != 0)
        give_baton(choose());
    self = NULL;
}

void __wrap__exit(int code) __attribute__((noreturn));
void __wrap_abort(void) __attribute__((noreturn));

void __wrap__exit(int code)
{
    if (self != NULL)
        end_process();
    __real__exit(code);
}

static void __attribute__((destructor(101))) at_end(void)
{
    if (self != NULL)
        end_process();
}

void __wrap_abort(void)
{
    if (self != NULL) {
        sched_note("abort");
        fprintf(stderr, "sim: %s/%s aborts at %.6f s\n", sh->process[self->process].name, self->name,
                (double)(sh->now - BEGIN_NS) / 1e9);
        end_process();
    }
    __real_abort();
}
