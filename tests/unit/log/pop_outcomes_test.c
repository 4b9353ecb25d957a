#include <criterion/criterion.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/fileio.h"
#include "base/mem.h"
#include "log/pop_outcomes.h"

static char dir[] = "/tmp/gomsg-pop-outcomes-XXXXXX";
static struct pop_outcomes *table;
static uint64_t origin;

static void open_table(void)
{
    cr_assert_not_null(mkdtemp(dir));
    table = pop_outcomes_open(dir, true);
    origin = pop_outcomes_origin(table);
}

static void remove_table(void)
{
    pop_outcomes_close(table);
    cr_assert_eq(file_remove_tree(dir), 0);
}

static uint64_t pop_with(enum pop_outcome outcome)
{
    uint64_t number = pop_outcomes_begin(table);

    cr_assert_neq(number, 0);
    pop_outcomes_set(table, number, outcome);
    return number;
}

static enum pop_outcome outcome_of(uint64_t number)
{
    return pop_outcomes_get(table, origin, number);
}

static void reopen(bool is_intact)
{
    pop_outcomes_close(table);
    table = pop_outcomes_open(dir, is_intact);
}

TestSuite(pop_outcomes, .init = open_table, .fini = remove_table);

Test(pop_outcomes, a_kill_makes_every_outcome_final)
{
    uint64_t sent, waiting, sending, unsent, later, numbers[4];
    int status, from_child[2];
    pid_t child;

    pop_outcomes_close(table);
    cr_assert_eq(pipe(from_child), 0);
    child = fork();
    if (child == 0) {
        const enum pop_outcome outcomes[] = {POP_SENT, POP_WAITING, POP_SENDING, POP_UNSENT};

        table = pop_outcomes_open(dir, true);
        for (size_t i = 0; i < 4; i++) {
            numbers[i] = pop_outcomes_begin(table);
            pop_outcomes_set(table, numbers[i], outcomes[i]);
        }
        raise(write(from_child[1], numbers, sizeof(numbers)) > 0 ? SIGKILL : SIGTERM);
    }
    cr_assert_eq(waitpid(child, &status, 0), child);
    cr_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
    cr_assert_eq(read(from_child[0], numbers, sizeof(numbers)), sizeof(numbers));
    sent = numbers[0];
    waiting = numbers[1];
    sending = numbers[2];
    unsent = numbers[3];
    table = pop_outcomes_open(dir, true);
    later = pop_with(POP_WAITING);
    cr_assert_gt(later, unsent);
    cr_assert_eq(outcome_of(sent), POP_SENT);
    cr_assert_eq(outcome_of(waiting), POP_UNSENT);
    cr_assert_eq(outcome_of(sending), POP_UNKNOWN);
    cr_assert_eq(outcome_of(unsent), POP_UNSENT);
    cr_assert_eq(outcome_of(later), POP_WAITING);
    cr_assert_eq(outcome_of(later + POP_OUTCOMES_MAX), POP_UNKNOWN, "it was never issued");
}

Test(pop_outcomes, nothing_is_known_after_a_power_failure)
{
    uint64_t sent = pop_with(POP_SENT), unsent = pop_with(POP_UNSENT);

    reopen(false);
    (void)pop_with(POP_SENT);
    (void)pop_with(POP_UNSENT);
    cr_assert_eq(outcome_of(sent), POP_UNKNOWN);
    cr_assert_eq(outcome_of(unsent), POP_UNKNOWN);
}

Test(pop_outcomes, nothing_is_known_from_a_truncated_header)
{
    uint64_t unsent = pop_with(POP_UNSENT);
    char *path = mem_printf("%s/pop-outcomes", dir);

    pop_outcomes_close(table);
    cr_assert_eq(truncate(path, 16), 0);
    mem_free(path);
    table = pop_outcomes_open(dir, true);
    cr_assert_eq(outcome_of(unsent), POP_UNKNOWN);
}

Test(pop_outcomes, sent_replies_take_no_room)
{
    uint64_t sent = pop_with(POP_SENT), unsent = pop_with(POP_UNSENT);

    for (unsigned i = 0; i < 2 * POP_OUTCOMES_MAX; i++)
        pop_outcomes_set(table, pop_outcomes_begin(table), POP_SENT);
    cr_assert_eq(outcome_of(sent), POP_SENT);
    cr_assert_eq(outcome_of(unsent), POP_UNSENT);
}

Test(pop_outcomes, a_dropped_outcome_is_unknown_and_never_sent)
{
    uint64_t waiting = pop_with(POP_WAITING), first = pop_with(POP_UNSENT);

    for (unsigned i = 0; i < POP_OUTCOMES_MAX; i++)
        pop_outcomes_set(table, pop_outcomes_begin(table), POP_UNSENT);
    cr_assert_eq(outcome_of(first), POP_UNKNOWN);
    cr_assert_eq(outcome_of(waiting), POP_WAITING);
    cr_assert_eq(outcome_of(pop_with(POP_UNSENT)), POP_UNSENT);
    cr_assert_eq(outcome_of(pop_with(POP_SENT)), POP_SENT);
}

Test(pop_outcomes, a_table_of_waiting_pops_takes_no_more)
{
    uint64_t last = 0;

    for (unsigned i = 0; i < POP_OUTCOMES_MAX; i++)
        last = pop_outcomes_begin(table);
    cr_assert_eq(pop_outcomes_begin(table), 0);
    pop_outcomes_set(table, last, POP_SENT);
    cr_assert_gt(pop_outcomes_begin(table), last);
}

Test(pop_outcomes, a_pop_that_an_old_copy_never_saw_stays_unknown)
{
    uint64_t later = pop_with(POP_SENT) + POP_OUTCOMES_MAX;

    cr_assert_eq(outcome_of(later), POP_UNKNOWN);
    cr_assert_gt(pop_with(POP_SENT), later);
    cr_assert_eq(outcome_of(later), POP_UNKNOWN);
}
