#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/topology/commands.h"
#include "cluster/topology/events/events.h"
#include "cluster/topology/state.h"

enum { KEPT = 32768 };

static struct topo_state s;
static struct buf command, copies;

static void apply(int64_t wall_ms)
{
    const struct topology before = s.v;
    struct topo_result result;

    cr_assert_eq(topo_state_apply(&s, buf_slice(&command), &result), 0);
    cr_assert_eq(result.err, 0);
    topo_events_record(&(struct topo_entry){&before, &s.v, s.changes, 0, s.change_count, wall_ms});
    buf_clear(&command);
    topo_state_clear_changes(&s);
    topo_retired_free(&s.retired);
}

static void declare(unsigned number)
{
    char name[16];

    snprintf(name, sizeof(name), "q%u", number);
    topo_cmd_queue_declare(&command, &(struct topo_queue){.vhost = SLICE_LIT("/"), .name = slice_str(name)});
    apply(number);
}

static struct reader read_from(struct topo_event_id *cursor, unsigned max)
{
    buf_clear(&copies);
    topo_events_read(cursor, max, &copies);
    return reader_of(buf_slice(&copies));
}

static bool next_is(struct reader *r, enum topo_event_type type, const char *name)
{
    struct topo_event e;

    return topo_events_next(r, &e) && e.type == type && slice_eq(e.name, slice_str(name));
}

static void setup(void)
{
    topo_events_open();
    topo_cmd_form(&command, (const uint8_t *)"0123456789abcdef", 32, 1, (const uint8_t *)"salt");
    apply(0);
    topo_events_publish();
}

static void teardown(void)
{
    topo_events_close();
    buf_fini(&command);
    buf_fini(&copies);
    topo_state_free(&s);
}

TestSuite(events, .init = setup, .fini = teardown);

Test(events, none_is_read_before_the_view_shows_it)
{
    struct topo_event_id cursor = {0};
    struct reader r;

    declare(1);
    r = read_from(&cursor, 10);
    cr_assert(next_is(&r, EVENT_LEVEL_RAISED, "") && next_is(&r, EVENT_VHOST_CREATED, "/"));
    cr_assert_eq(reader_left(&r), 0);
    topo_events_publish();
    r = read_from(&cursor, 10);
    cr_assert(next_is(&r, EVENT_QUEUE_CREATED, "q1") && reader_left(&r) == 0);
}

Test(events, a_reader_that_was_overtaken_gets_a_gap_and_no_other)
{
    struct topo_event_id late = topo_events_end(), in_time;
    struct reader r;

    declare(1);
    topo_events_publish();
    in_time = topo_events_end();
    for (unsigned i = 2; i <= KEPT + 1; i++)
        declare(i);
    topo_events_publish();
    r = read_from(&late, 1);
    cr_assert(next_is(&r, EVENT_GAP, "") && next_is(&r, EVENT_QUEUE_CREATED, "q2"));
    r = read_from(&in_time, 1);
    cr_assert(next_is(&r, EVENT_QUEUE_CREATED, "q2"));
}

Test(events, a_snapshot_is_one_gap)
{
    struct topo_event_id cursor = topo_events_end();
    struct reader r;

    s.v.index = 100;
    topo_events_skip(100);
    r = read_from(&cursor, 10);
    cr_assert(next_is(&r, EVENT_GAP, "") && reader_left(&r) == 0);
    declare(1);
    topo_events_publish();
    r = read_from(&cursor, 10);
    cr_assert(next_is(&r, EVENT_QUEUE_CREATED, "q1") && reader_left(&r) == 0);
}

Test(events, a_vhost_stands_for_its_queues)
{
    struct topo_event_id cursor;
    struct reader r;

    declare(1);
    declare(2);
    topo_cmd_vhost_delete(&command, SLICE_LIT("/"));
    apply(3);
    topo_events_publish();
    cursor = topo_events_since(2);
    r = read_from(&cursor, 10);
    cr_assert(next_is(&r, EVENT_QUEUE_CREATED, "q2") && next_is(&r, EVENT_VHOST_DELETED, "/"));
    cr_assert_eq(reader_left(&r), 0);
}
