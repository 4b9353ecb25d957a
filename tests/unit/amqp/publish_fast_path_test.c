/* A publish whose frames stand side by side takes a path of its own, and so does one that repeats the
 * publish before it. Both must answer as the path that takes a frame at a time. */
#include <criterion/criterion.h>

#include "rig.h"

enum { FRAMES = 3, BODY_MAX = 8 };

/* All that comes up to the end of an exception, or of a basic.get that finds nothing. */
static struct buf read_answers(struct client *c)
{
    struct buf said = {0};

    for (;;) {
        struct frame f = client_read(c);

        buf_put_be32(&said, f.id);
        buf_put_lslice(&said, f.payload);
        if (f.type == 0 || f.id == AMQP_ID_basic_get_empty || f.id == AMQP_ID_channel_close ||
            f.id == AMQP_ID_connection_close)
            return said;
    }
}

static struct buf forerunner; /* a whole publish in front of the frames, or nothing */

/* Heartbeats between the frames keep them apart. */
static struct buf answers_to(struct rig *r, const struct buf frames[FRAMES], bool apart)
{
    struct client c;
    struct buf said;

    client_login(&c, rig_port(r));
    client_open_channel(&c, 3);
    client_declare(&c, 1, "q", false);
    amqp_put_queue_purge(&c.out, 1, &(struct amqp_queue_purge){.queue = SLICE_LIT("q")});
    client_expect(&c, 1, AMQP_ID_queue_purge_ok);
    buf_put_slice(&c.out, buf_slice(&forerunner));
    for (int i = 0; i < FRAMES; i++) {
        buf_put_slice(&c.out, buf_slice(&frames[i]));
        if (apart)
            amqp_put_heartbeat(&c.out);
    }
    for (int i = 0; i < 3; i++)
        amqp_put_basic_get(&c.out, 1, &(struct amqp_basic_get){.queue = SLICE_LIT("q"), .no_ack = true});
    said = read_answers(&c);
    client_close(&c);
    return said;
}

/* Returns the first method that came. */
static uint32_t compare(struct rig *r, const struct buf frames[FRAMES], int frame, size_t at)
{
    struct buf together = answers_to(r, frames, false), apart = answers_to(r, frames, true);
    uint32_t first = be32_get(together.data);

    cr_assert(slice_eq(buf_slice(&together), buf_slice(&apart)), "byte %zu of frame %d", at, frame);
    buf_fini(&together);
    buf_fini(&apart);
    return first;
}

static void make_frames(struct buf frames[FRAMES], struct slice body)
{
    for (int i = 0; i < FRAMES; i++)
        buf_clear(&frames[i]);
    amqp_put_basic_publish(&frames[0], 1,
                           &(struct amqp_basic_publish){.routing_key = SLICE_LIT("q"), .mandatory = true});
    amqp_put_content_header(&frames[1], 1, body.len, SLICE_LIT("\x10\x00\x01"));
    amqp_put_frame_header(&frames[2], AMQP_FRAME_BODY, 1, (uint32_t)body.len);
    buf_put_slice(&frames[2], body);
    buf_put_u8(&frames[2], AMQP_FRAME_END);
}

static void compare_each_change(void)
{
    struct rig *r = rig_start(&(struct rig_options){.max_message_bytes = BODY_MAX});
    struct buf frames[FRAMES] = {0};

    make_frames(frames, SLICE_LIT("too long!"));
    cr_assert_eq(compare(r, frames, 0, 0), AMQP_ID_channel_close);
    make_frames(frames, SLICE_NONE);
    cr_assert_eq(compare(r, frames, 0, 0), AMQP_ID_connection_close);
    make_frames(frames, SLICE_LIT("body"));
    cr_assert_eq(compare(r, frames, 0, 0), AMQP_ID_basic_get_ok);
    for (int i = 0; i < FRAMES; i++) {
        for (size_t at = 0; at < frames[i].len; at++) {
            if (at >= 3 && at < AMQP_FRAME_HEADER) /* another size would take heartbeats in */
                continue;
            for (uint8_t bit = 1; bit <= 2; bit++) {
                frames[i].data[at] ^= bit;
                compare(r, frames, i, at);
                frames[i].data[at] ^= bit;
            }
        }
    }
    for (int i = 0; i < FRAMES; i++)
        buf_fini(&frames[i]);
    rig_stop(r);
}

Test(amqp_publish, frames_side_by_side_are_answered_as_frames_apart, .timeout = 120)
{
    compare_each_change();
}

Test(amqp_publish, a_repeat_with_another_body_is_answered_as_frames_apart, .timeout = 120)
{
    struct buf frames[FRAMES] = {0};

    make_frames(frames, SLICE_LIT("first"));
    for (int i = 0; i < FRAMES; i++) {
        buf_put_slice(&forerunner, buf_slice(&frames[i]));
        buf_fini(&frames[i]);
    }
    compare_each_change();
    buf_fini(&forerunner);
}
