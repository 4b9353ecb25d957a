#include "primary_mode_history_checker.h"

#include <stdlib.h>

#include "world.h"

enum { WRITES_MAX = 200000, SHARED_AT = 2 * PRIMARY_LISTS, VIEW_VALUES = SHARED_AT + 2 };

static struct primary_write writes[WRITES_MAX]; /* by id */
static bool survived[WRITES_MAX];
static unsigned count;

struct primary_write *primary_add_write(void)
{
    count++;
    CHECK(count < WRITES_MAX);
    writes[count].id = count;
    return &writes[count];
}

unsigned primary_write_count(void)
{
    return count;
}

static unsigned number_of(const redisReply *r)
{
    unsigned long n;

    if (r->type == REDIS_REPLY_ERROR)
        world_fail("a command failed inside a transaction: %s", r->str);
    n = r->type == REDIS_REPLY_STRING ? strtoul(r->str, NULL, 10) : (unsigned long)r->integer;
    if (n > count)
        world_fail("read %lu after only %u writes", n, count);
    return (unsigned)n;
}

struct primary_view primary_check_view(const redisReply *reply, unsigned host)
{
    unsigned v[VIEW_VALUES] = {0};
    unsigned n = 0;

    for (size_t i = 0; i < reply->elements && n < VIEW_VALUES; i++)
        if (reply->element[i]->type != REDIS_REPLY_STATUS)
            v[n++] = number_of(reply->element[i]);
    if (n != VIEW_VALUES)
        world_fail("a read on n%u returned only %u values", host, n);
    for (unsigned i = 2; i < SHARED_AT; i += 2)
        if (v[i] != v[0] || v[i + 1] != v[1])
            world_fail("torn write on n%u: one list has %u elements up to write %u, another %u up to %u",
                       host, v[0], v[1], v[i], v[i + 1]);
    if (v[SHARED_AT] != v[SHARED_AT + 1])
        world_fail("torn MSET on n%u: its keys are %u and %u", host, v[SHARED_AT], v[SHARED_AT + 1]);
    return (struct primary_view){.length = v[0], .last_append = v[1], .last_mset = v[SHARED_AT]};
}

static void check_same_list(const redisReply *a, const redisReply *b)
{
    if (a->elements != b->elements)
        world_fail("torn write: the final lists have %zu and %zu elements", a->elements, b->elements);
    for (size_t i = 0; i < a->elements; i++)
        if (number_of(a->element[i]) != number_of(b->element[i]))
            world_fail("torn write: the final lists differ at index %zu", i);
}

static void check_appends(const redisReply *list)
{
    unsigned before = 0;

    for (size_t i = 0; i < list->elements; i++) {
        const struct primary_write *w = &writes[number_of(list->element[i])];

        if (w->id == 0 || w->is_mset || survived[w->id])
            world_fail("write %u is in the list twice, or was never appended", w->id);
        if (w->outcome == DONE && (w->seen.length != i || w->seen.last_append != before))
            world_fail("not a prefix: write %u ran at index %u after write %u, but is at %zu after %u", w->id,
                       w->seen.length, w->seen.last_append, i, before);
        survived[w->id] = true;
        before = w->id;
    }
}

static void check_msets(const redisReply *own_keys)
{
    CHECK(own_keys->elements == count);
    for (unsigned id = 1; id <= count; id++) {
        long long keys = own_keys->element[id - 1]->integer;

        if (keys == 1)
            world_fail("torn MSET: only one key of write %u survived", id);
        survived[id] |= keys != 0;
    }
}

static void check_predecessor(unsigned id, unsigned earlier)
{
    if (survived[id] && earlier != 0 && !survived[earlier])
        world_fail("not a prefix: write %u survived without the earlier write %u", id, earlier);
}

void primary_check_final(const redisReply *state, bool may_lose)
{
    CHECK(state->elements == PRIMARY_LISTS + 1);
    for (unsigned i = 1; i < PRIMARY_LISTS; i++)
        check_same_list(state->element[0], state->element[i]);
    check_appends(state->element[0]);
    check_msets(state->element[PRIMARY_LISTS]);
    for (const struct primary_write *w = &writes[1]; w <= &writes[count]; w++) {
        if (w->outcome == REFUSED && survived[w->id])
            world_fail("write %u was refused but took effect", w->id);
        if (w->outcome == DONE && !survived[w->id] && !may_lose)
            world_fail("acknowledged write %u is lost", w->id);
        check_predecessor(w->id, w->previous);
        check_predecessor(w->id, w->seen.last_mset);
    }
}
