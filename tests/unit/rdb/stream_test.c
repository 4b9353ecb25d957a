/* Streams in RDB form, written and read, and damaged ones. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "encoding_builders.h"
#include "rdb/stream.h"

static int tell(const struct rdb_stream_part *p, void *arg)
{
    struct reader r = reader_of(p->fields);
    struct buf *b = arg;

    switch (p->what) {
    case RDB_ENTRY:
        buf_printf(b, "%lu-%lu", p->id.ms, p->id.seq);
        while (reader_left(&r) > 0) {
            buf_put_str(b, " ");
            buf_put_slice(b, reader_lslice(&r));
        }
        break;
    case RDB_STATE:
        buf_printf(b, "last %lu-%lu deleted %lu-%lu added %lu", p->id.ms, p->id.seq, p->max_deleted.ms,
                   p->max_deleted.seq, p->entries_added);
        break;
    case RDB_GROUP:
        buf_printf(b, "group %.*s at %lu-%lu read %ld", (int)p->name.len, (const char *)p->name.data,
                   p->id.ms, p->id.seq, p->entries_read);
        break;
    case RDB_PENDING:
        buf_printf(b, "pending %lu-%lu since %ld times %lu", p->id.ms, p->id.seq, p->delivered_ms,
                   p->deliveries);
        break;
    case RDB_CONSUMER:
        buf_printf(b, "consumer %.*s seen %ld", (int)p->name.len, (const char *)p->name.data, p->seen_ms);
        break;
    case RDB_CONSUMER_PENDING:
        buf_printf(b, "has %lu-%lu", p->id.ms, p->id.seq);
        break;
    }
    buf_put_str(b, "\n");
    return 0;
}

static void add(struct rdb_stream_nodes *n, uint64_t ms, uint64_t seq, const char *const *words)
{
    struct buf fields = {0};
    uint64_t i = 0;

    for (; words[i] != NULL; i++)
        buf_put_lslice(&fields, slice_str(words[i]));
    rdb_stream_entry(n, (struct rdb_id){ms, seq}, i / 2, buf_slice(&fields));
    buf_fini(&fields);
}

#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* With a group that has two entries pending, one of them for its consumer. */
static void make_stream(struct buf *b)
{
    struct rdb_stream_nodes n = {0};

    add(&n, 5, 7, WORDS("temperature", "20", "unit", "C"));
    add(&n, 5, 8, WORDS("temperature", "-21.5", "unit", "C"));
    add(&n, 900000, 0, WORDS("other", "x"));
    rdb_stream_end(&n, b);
    rdb_put_count(b, 3);
    rdb_put_id(b, (struct rdb_id){900001, 0});
    rdb_put_id(b, (struct rdb_id){5, 7});
    rdb_put_id(b, (struct rdb_id){6, 1});
    rdb_put_count(b, 5);
    rdb_put_count(b, 1);
    rdb_put_string(b, slice_str("group"));
    rdb_put_id(b, (struct rdb_id){5, 8});
    rdb_put_count(b, (uint64_t)-1);
    rdb_put_count(b, 1);
    rdb_put_raw_id(b, (struct rdb_id){5, 7});
    rdb_put_time(b, 1700000000000);
    rdb_put_count(b, 3);
    rdb_put_count(b, 1);
    rdb_put_string(b, slice_str("42"));
    rdb_put_time(b, 1700000000001);
    rdb_put_count(b, 1);
    rdb_put_raw_id(b, (struct rdb_id){5, 7});
}

Test(rdb_stream, what_is_written_reads_back)
{
    struct buf b = {0}, text = {0};
    struct reader r;
    uint64_t bytes;

    make_stream(&b);
    r = reader_of(buf_slice(&b));
    cr_assert_eq(rdb_stream_each(&r, RDB_PUT_STREAM, tell, &text), 0);
    cr_expect_eq(reader_left(&r), 0);
    buf_put_u8(&text, 0);
    cr_expect_str_eq((char *)text.data, "5-7 temperature 20 unit C\n"
                                        "5-8 temperature -21.5 unit C\n"
                                        "900000-0 other x\n"
                                        "last 900001-0 deleted 6-1 added 5\n"
                                        "group group at 5-8 read -1\n"
                                        "pending 5-7 since 1700000000000 times 3\n"
                                        "consumer 42 seen 1700000000001\n"
                                        "has 5-7\n");
    r = reader_of(buf_slice(&b));
    cr_expect_eq(rdb_value_skip(&r, RDB_PUT_STREAM, &bytes), 0);
    cr_expect_eq(reader_left(&r), 0);
    buf_fini(&text);
    buf_fini(&b);
}

Test(rdb_stream, one_that_is_cut_short_is_refused)
{
    struct buf b = {0}, text = {0};

    make_stream(&b);
    for (size_t len = 0; len < b.len; len++) {
        struct reader r = reader_of(slice_of(b.data, len));

        cr_expect_eq(rdb_stream_each(&r, RDB_PUT_STREAM, tell, &text), ERR_MALFORMED, "%zu", len);
    }
    buf_fini(&text);
    buf_fini(&b);
}

/* Entries that XDEL took are still in their node, with a mark. */
Test(rdb_stream, deleted_entries_are_passed_over)
{
    static const uint8_t id[16] = {[7] = 9};
    struct buf b = {0}, text = {0};
    struct reader r;

    rdb_put_count(&b, 1);
    rdb_put_string(&b, slice_of(id, sizeof(id)));
    make_listpack(&b,
                  WORDS("1", "1", "1", "f", "0", "3", "0", "0", "gone", "4", "2", "1", "0", "there", "4"));
    for (int i = 0; i < 4; i++)
        rdb_put_count(&b, i < 3); /* length, last id, and no groups */
    r = reader_of(buf_slice(&b));
    cr_assert_eq(rdb_stream_each(&r, 15, tell, &text), 0);
    buf_put_u8(&text, 0);
    cr_expect_str_eq((char *)text.data, "10-0 f there\nlast 1-1 deleted 0-0 added 1\n");
    buf_fini(&text);
    buf_fini(&b);
}
