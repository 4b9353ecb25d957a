/* A made-up operating system under unmodified code: threads and time.
 *
 * The program is linked with -Wl,--wrap for every call that waits, wakes or reads a clock
 * (wrap.mk), and the wrapped calls end here. Threads and processes are real, but only the holder of
 * one baton runs. The baton moves at wrapped calls, to a thread that the seed draws. Time is
 * virtual: each call costs a little of it, and when all threads wait it jumps to the next deadline.
 * So a seed gives the same run every time, and a minute of waiting costs nothing.
 *
 *   sched.c    the baton, the table of threads and processes, the trace
 *   thread.c   mutexes, conditions, semaphores, futexes, creating and joining threads
 *   clock.c    clocks, sleeping, the processor's counter, chance
 *
 * The table lies in one mapping that all processes of a run share, at the same address. Its holder
 * works on it without locks. A thread that nobody registered (a library's own) gets the real calls.
 *
 * Use: main() calls sched_steady, then sched_begin; from there on the wrapped calls are the
 * simulator's. A fake part (a disk, a network) calls sched_point in each of its calls, and sched_wait
 * and sched_wake where the real one would sleep. */
#ifndef GM_TESTS_SIM_OS_SCHED_H
#define GM_TESTS_SIM_OS_SCHED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define SCHED_FOREVER UINT64_MAX

struct sched_options {
    uint64_t seed;
    const char *trace;   /* a file that gets a line an event; NULL: none */
    size_t shared_bytes; /* for sched_shared; 0: none */
};

/* Starts the program again with addresses that do not change from run to run. First line of main. */
void sched_steady(char **argv);
/* Does this machine let addresses be the same in each run? Some containers do not. */
bool sched_repeats(void);
/* The calling thread has the baton of a new run. */
void sched_begin(const struct sched_options *o);
/* Has the calling thread a place in a run? */
bool sched_on(void);

/* ---- for the holder of the baton ---- */

uint64_t sched_now_ns(void); /* virtual, since the run began plus 1000 s */
void sched_cost(uint64_t ns);
uint64_t sched_below(uint64_t n); /* 0 to n - 1, by the seed */
bool sched_chance(unsigned in_a_million);
/* A call that does not wait: it takes time, and another thread may go on first. */
void sched_point(const char *what);
/* Sleeps until sched_wake for the same address, or until_ns; false: the time was over. Spurious
 * wake-ups do not happen. Addresses in the shared mapping mean the same to all processes. */
bool sched_wait(const void *on, uint64_t until_ns, const char *what);
/* Wakes up to n that wait, drawn by the seed; returns how many there were. They run later. */
unsigned sched_wake(const void *on, unsigned n);
/* Those that wait for it wake at that time at the latest, as if their time were over. */
void sched_wake_at(const void *on, uint64_t at_ns);
/* A line of the trace; goes into the sum of the run, which sched_sum gives. */
void sched_note(const char *format, ...) __attribute__((format(printf, 1, 2)));
uint64_t sched_sum(void);
uint64_t sched_switches(void);
/* Zeroed memory that all processes of the run see at the same address; never given back. */
void *sched_shared(size_t n);
/* The same piece of it for all who name the same owner. */
enum sched_owner { SCHED_NET, SCHED_DISK, SCHED_WORLD, SCHED_OWNERS };
void *sched_shared_of(enum sched_owner owner, size_t n);

/* ---- processes ---- */

enum { SCHED_PROCS_MAX = 64 };

/* fork(2). The child's thread runs when the baton comes to it. Returns the process' number in the
 * run, 0 in the child. With argv the child becomes another program linked with the same wrap list,
 * which has its place from before main on. */
int sched_spawn(const char *name, char **argv);
/* fork(2) alone, of a process in which no other thread runs: the child has no place in a run. */
int sched_fork(void);
int sched_process(void); /* the caller's own number; 0 is the first */
const char *sched_process_name(int process);
bool sched_alive(int process);
/* Called when a process has ended, by whoever has the baton then: the kernel's part of its end. */
void sched_at_end(void (*fn)(int process));
/* kill -9 of another process; it is gone when this returns. */
void sched_kill(int process);
/* Waits for its end; the status of waitpid(2). False: it still runs. */
bool sched_reap(int process, uint64_t until_ns, int *status);
void sched_pause(int process, bool paused); /* SIGSTOP and SIGCONT */
/* The wall clock of a process is off by so much. */
void sched_skew(int process, int64_t ns);
int64_t sched_skew_of_own(void);

/* ---- for thread.c ---- */

struct sched_thread;
struct sched_thread *sched_thread_new(void);
void sched_thread_enter(struct sched_thread *t); /* first call of the new thread: waits for the baton */
void sched_thread_leave(void);                   /* last one: passes it on */
void sched_thread_name(const char *name);

#endif
