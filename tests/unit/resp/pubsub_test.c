/* The pattern index, and the backlog of messages from other nodes. */
#include <criterion/criterion.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/memory_budget.h"
#include "base/rand.h"
#include "protocols/resp/pubsub_private.h"
#include "rig.h"

struct pattern {
    struct pattern_entry entry;
    char text[24];
    bool is_removed;
    unsigned found;
};

static void random_text(struct rand *rand, const char *alphabet, char *text, unsigned max)
{
    unsigned len = rand_u64(rand) % (max + 1);

    for (unsigned i = 0; i < len; i++)
        text[i] = alphabet[rand_u64(rand) % strlen(alphabet)];
    text[len] = '\0';
}

Test(pattern_index, a_search_that_is_interrupted_at_every_step_finds_each_match_once)
{
    enum { COUNT = 200 };
    struct rand rand;

    rand_seed(&rand, 1);
    for (unsigned round = 0; round < 500; round++) {
        struct pattern_index index = {0};
        struct pattern all[COUNT] = {0};
        struct pattern_search search;
        char text[8];

        for (unsigned i = 0; i < COUNT; i++) {
            random_text(&rand, "aaabb**?[]^-\\", all[i].text, 6);
            pattern_index_add(&index, &all[i].entry, slice_str(all[i].text));
        }
        random_text(&rand, "aaabb*\\", text, 5);
        search = (struct pattern_search){.text = slice_str(text)};
        while (!search.is_done) {
            struct pattern_entry *e = pattern_search_next(&index, &search, &(int64_t){1});

            if (e != NULL)
                CONTAINER_OF(e, struct pattern, entry)->found++;
            if (search.entry != NULL && rand_u64(&rand) % 16 == 0) {
                CONTAINER_OF(search.entry, struct pattern, entry)->is_removed = true;
                pattern_index_remove(&index, search.entry, &search);
            }
        }
        for (unsigned i = 0; i < COUNT; i++) {
            bool matches = !all[i].is_removed && slice_glob(slice_str(all[i].text), slice_str(text), false);

            cr_assert_eq(all[i].found, matches, "%s and %s", all[i].text, text);
            if (!all[i].is_removed)
                pattern_index_remove(&index, &all[i].entry, NULL);
        }
        cr_assert_eq(index.groups.count, 0);
    }
}

Test(pattern_index, patterns_with_other_prefixes_cost_no_steps)
{
    static struct pattern all[10000];
    struct pattern_search search = {.text = SLICE_LIT("device:42:command")};
    struct pattern_index index = {0};
    int64_t steps = 200;

    for (unsigned i = 0; i < ARRAY_LEN(all); i++) {
        snprintf(all[i].text, sizeof(all[i].text), "device:%u:*", i);
        pattern_index_add(&index, &all[i].entry, slice_str(all[i].text));
    }
    cr_assert_eq(pattern_search_next(&index, &search, &steps), &all[42].entry);
    cr_assert_null(pattern_search_next(&index, &search, &steps));
    cr_assert(search.is_done);
    for (unsigned i = 0; i < ARRAY_LEN(all); i++)
        pattern_index_remove(&index, &all[i].entry, NULL);
}

static _Atomic int pause_requests;

static int cast(void *arg, struct slice message)
{
    (void)arg;
    pause_requests += message.data[0] == PUBSUB_CAST_PAUSE;
    return 0;
}

/* A message of another node, whose channel consists of the letter a. */
static void receive(const struct rig *r, size_t channel_len)
{
    uint8_t *channel = memset(mem_alloc(channel_len), 'a', channel_len);
    struct buf b = {0};

    buf_put_u8(&b, PUBSUB_CHANNEL);
    buf_put_lslice(&b, slice_of(channel, channel_len));
    cr_assert_eq(resp_front_receive(r->front, buf_slice(&b)), 0);
    buf_fini(&b);
    mem_free(channel);
}

Test(pubsub_backlog, other_nodes_are_slowed_down_and_then_only_affected_subscribers_are_closed, .timeout = 60)
{
    enum { PATTERN = 50000, CHANNEL = 1 << 20, LIMIT = 256 << 20 }; /* a match would take minutes */
    struct buf command = {0};
    struct rig r, other;

    rig_init(&r);
    r.ro.cast = cast;
    rig_start(&r);
    other = r;
    rig_connect(&other);
    rig_say(&other, "SUBSCRIBE news\r\n");
    cr_assert_str_neq(rig_hear(&other, 10000), "");
    buf_printf(&command, "PSUBSCRIBE *%0*db\r\n", PATTERN, 0);
    memset(command.data + strlen("PSUBSCRIBE *"), 'a', PATTERN);
    rig_send(&r, buf_slice(&command));
    buf_fini(&command);
    while (strstr(rig_hear(&r, 10000), "1\r\n") == NULL)
        continue;

    budget_set(LIMIT);
    receive(&r, CHANNEL);
    cr_assert_eq(pause_requests, 0);
    for (int i = 0; i < 8; i++)
        receive(&r, CHANNEL);
    for (int before = pause_requests; pause_requests < before + 2;) /* the worker repeats the request */
        usleep(1000);
    for (int i = 0; i < LIMIT / 4 / CHANNEL; i++)
        receive(&r, CHANNEL);
    cr_assert_eq(poll(&(struct pollfd){.fd = r.fd, .events = POLLIN}, 1, 30000), 1);
    cr_assert_eq(read(r.fd, &(char){0}, 1), 0);
    rig_say(&other, "PING\r\n");
    cr_assert_not_null(strstr(rig_hear(&other, 10000), "pong"));
    close(other.fd);
    rig_stop(&r);
}

Test(pubsub_backlog, publish_waits_while_another_node_asks_for_it, .timeout = 60)
{
    static const uint8_t request = PUBSUB_CAST_PAUSE;
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    cr_assert_eq(resp_front_receive(r.front, slice_of(&request, 1)), 0);
    cr_assert_neq(r.front->pubsub->backlog.paused_until_us, 0);
    __atomic_store_n(&r.front->pubsub->backlog.paused_until_us, UINT64_MAX, __ATOMIC_RELAXED);
    rig_say(&r, "PUBLISH news 1\r\n");
    cr_assert_str_eq(rig_hear(&r, 50), "");
    __atomic_store_n(&r.front->pubsub->backlog.paused_until_us, 0, __ATOMIC_RELAXED);
    cr_assert_str_eq(rig_hear(&r, 10000), ":0\r\n");
    rig_stop(&r);
}
