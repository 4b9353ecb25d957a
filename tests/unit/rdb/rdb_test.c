/* Redis' RDB format: every form that its versions have written, what we write, and damage. */
#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "encoding_builders.h"
#include "rdb/crc64.h"
#include "rdb/lzf.h"

/* What a value holds as text: "a b " of a list, "field=value " of a hash, "member:score " of a sorted set. */
struct told {
    struct buf text;
    enum rdb_kind kind;
};

static int tell(const struct rdb_element *e, void *arg)
{
    struct told *t = arg;

    buf_printf(&t->text, "%.*s", (int)e->name.len, (const char *)e->name.data);
    if (t->kind == RDB_HASH)
        buf_printf(&t->text, "=%.*s", (int)e->value.len, (const char *)e->value.data);
    if (e->expire_at_ms != 0)
        buf_printf(&t->text, "@%lld", (long long)e->expire_at_ms);
    if (t->kind == RDB_ZSET)
        buf_printf(&t->text, ":%.17g", e->score);
    buf_put_u8(&t->text, ' ');
    return 0;
}

static int read_value(struct slice value, uint8_t type, struct buf *ret)
{
    struct reader r = reader_of(value), s = r;
    struct told t = {0};
    uint64_t bytes;
    int err;

    cr_assert_eq(rdb_kind_of(type, &t.kind), 0);
    err = rdb_value_each(&r, type, tell, &t);
    if (err == 0) {
        cr_assert_eq(rdb_value_skip(&s, type, &bytes), 0);
        cr_assert_eq(s.p, r.p);
        cr_assert_eq(reader_left(&r), 0);
    }
    *ret = t.text;
    return err;
}

static void expect(struct buf *value, uint8_t type, const char *text)
{
    struct buf got;

    cr_assert_eq(read_value(buf_slice(value), type, &got), 0, "type %u", type);
    cr_expect(slice_eq(buf_slice(&got), slice_str(text)), "type %u: %.*s, not %s", type, (int)got.len,
              (char *)got.data, text);
    buf_fini(&got);
    buf_clear(value);
}

#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define LONG "0123456789012345678901234567890123456789012345678901234567890123456789"

Test(rdb, crc64_is_that_of_redis)
{
    const char *text = "123456789";

    cr_expect_eq(crc64(0, text, 9), UINT64_C(0xe9c6d914c4b8d9ca));
    cr_expect_eq(crc64(crc64(0, text, 4), text + 4, 5), UINT64_C(0xe9c6d914c4b8d9ca));
}

Test(rdb, each_compact_form_is_read)
{
    const struct {
        uint8_t type;
        make_fn *make;
        const char *const *words;
        const char *text;
    } cases[] = {
        {9, make_zipmap, WORDS("f", "v", "n", "1", "", (LONG LONG LONG LONG)),
         "f=v n=1 =" LONG LONG LONG LONG " "},
        {10, make_ziplist,
         WORDS("0", "12", "13", "-1", "-129", "32768", "-8388608", "8388608", "-2147483649", "x", LONG, "1"),
         "0 12 13 -1 -129 32768 -8388608 8388608 -2147483649 x " LONG " 1 "},
        {11, make_intset, WORDS("-5", "3", "300"), "-5 3 300 "},
        {11, make_intset, WORDS("-70000", "3"), "-70000 3 "},
        {11, make_intset, WORDS("3", "9223372036854775807"), "3 9223372036854775807 "},
        {12, make_ziplist, WORDS("a", "1", "b", "1.5", "7", "-inf"), "a:1 b:1.5 7:-inf "},
        {13, make_ziplist, WORDS("f", "1", "2", "v"), "f=1 2=v "},
        {16, make_listpack, WORDS("f", "1", "2", "v"), "f=1 2=v "},
        {17, make_listpack, WORDS("a", "-1", "b", "0.1"), "a:-1 b:0.10000000000000001 "},
        {20, make_listpack,
         WORDS("0", "127", "128", "-1", "4095", "-4096", "4096", "-32769", "8388608", "-9223372036854775808",
               "x", LONG, "1"),
         "0 127 128 -1 4095 -4096 4096 -32769 8388608 -9223372036854775808 x " LONG " 1 "},
    };
    struct buf b = {0};

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        cases[i].make(&b, cases[i].words);
        expect(&b, cases[i].type, cases[i].text);
    }
    buf_fini(&b);
}

Test(rdb, lists_in_nodes_are_read)
{
    struct buf b = {0};

    rdb_put_count(&b, 2);
    make_ziplist(&b, WORDS("a", "1"));
    make_ziplist(&b, WORDS("b"));
    expect(&b, 14, "a 1 b ");
    rdb_put_count(&b, 3);
    rdb_put_count(&b, 2);
    make_listpack(&b, WORDS("a", "1"));
    rdb_put_count(&b, 1);
    rdb_put_string(&b, slice_str("large"));
    rdb_put_count(&b, 2);
    make_listpack(&b, WORDS("b"));
    expect(&b, 18, "a 1 large b ");
    buf_fini(&b);
}

Test(rdb, long_entries_of_a_listpack_are_stepped_over)
{
    static const size_t sizes[] = {126, 127, 4095, 16377, 16378, 16379, 2097145, 2097146};
    static char text[2097146 + 1];
    struct buf b = {0};

    memset(text, 'x', sizeof(text) - 1);
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        struct buf got;

        text[sizes[i]] = '\0';
        make_listpack(&b, WORDS(text, "end"));
        text[sizes[i]] = 'x';
        cr_expect_eq(read_value(buf_slice(&b), 20, &got), 0, "%zu", sizes[i]);
        cr_expect_eq(got.len, sizes[i] + 5);
        buf_fini(&got);
        buf_clear(&b);
    }
    buf_fini(&b);
}

Test(rdb, plain_forms_are_read_as_written)
{
    struct buf b = {0};

    rdb_put_string(&b, slice_str("text"));
    expect(&b, RDB_PUT_STRING, "text ");
    rdb_put_string(&b, SLICE_NONE);
    expect(&b, RDB_PUT_STRING, " ");
    static const char *const numbers[] = {"0",          "-128", "128", "-32769", "2147483647",
                                          "2147483648", "-0",   "01",  "+1"};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
        char text[16];

        rdb_put_string(&b, slice_str(numbers[i]));
        snprintf(text, sizeof(text), "%s ", numbers[i]);
        expect(&b, RDB_PUT_STRING, text);
    }
    rdb_put_count(&b, 2);
    rdb_put_string(&b, slice_str("f"));
    rdb_put_string(&b, slice_str("100"));
    rdb_put_string(&b, slice_str("2"));
    rdb_put_string(&b, slice_str("200"));
    expect(&b, RDB_PUT_HASH, "f=100 2=200 ");
    rdb_put_count(&b, 1);
    rdb_put_string(&b, slice_str("m"));
    rdb_put_score(&b, -0.1);
    expect(&b, RDB_PUT_ZSET, "m:-0.10000000000000001 ");
    rdb_put_count(&b, 3);
    buf_put_str(&b, "\1a\3"
                    "1.5"
                    "\1b\376"
                    "\1c\377");
    expect(&b, 3, "a:1.5 b:inf c:-inf ");
    buf_fini(&b);
}

/* Redis 7.4's, in both forms: field a goes at 1000 ms, b never, c 5 ms later. */
Test(rdb, fields_have_times_of_their_own)
{
    struct buf b = {0}, list = {0};

    rdb_put_time(&b, 1000);
    rdb_put_count(&b, 3);
    rdb_put_time_after(&b, 1000, 1000);
    rdb_put_string(&b, slice_str("a"));
    rdb_put_string(&b, slice_str("1"));
    rdb_put_time_after(&b, 1000, 0);
    rdb_put_string(&b, slice_str("b"));
    rdb_put_string(&b, slice_str("x"));
    rdb_put_time_after(&b, 1000, 1005);
    rdb_put_string(&b, slice_str("c"));
    rdb_put_string(&b, slice_str(""));
    cr_assert_eq(memcmp(b.data, "\xe8\3\0\0\0\0\0\0\3\1\1a\xc0\1\0\1b\1x\6\1c\0", b.len), 0);
    expect(&b, RDB_PUT_TIMED_HASH, "a=1@1000 b=x c=@1005 ");

    make_listpack(&list, WORDS("a", "1", "1000", "b", "x", "0"));
    rdb_put_time(&b, 1000);
    buf_put_slice(&b, buf_slice(&list));
    expect(&b, 25, "a=1@1000 b=x ");
    buf_fini(&list);
    buf_fini(&b);
}

Test(rdb, compressed_strings_are_expanded)
{
    struct buf b = {0};

    make_compressed(&b, slice_str("xaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbc"));
    expect(&b, RDB_PUT_STRING, "xaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbc ");
    rdb_put_count(&b, 2);
    make_compressed(&b, slice_str("ffffffffff"));
    make_compressed(&b, slice_str("vvvvvvvvvv"));
    make_compressed(&b, slice_str("gggggggggg"));
    rdb_put_string(&b, slice_str("1"));
    expect(&b, RDB_PUT_HASH, "ffffffffff=vvvvvvvvvv gggggggggg=1 ");
    buf_fini(&b);
}

Test(rdb, an_expansion_beyond_its_length_or_its_beginning_is_refused)
{
    struct buf out = {0};

    cr_expect_eq(lzf_expand(slice_of("\0a\xe0\0\0", 5), 10, &out), 0);
    buf_clear(&out);
    cr_expect_eq(lzf_expand(slice_of("\0a\xe0\0\0", 5), 9, &out), ERR_MALFORMED);
    buf_clear(&out);
    cr_expect_eq(lzf_expand(slice_of("\0a\xe0\0\0", 5), 11, &out), ERR_MALFORMED);
    buf_clear(&out);
    cr_expect_eq(lzf_expand(slice_of("\0a\xe0\0\1", 5), 10, &out), ERR_MALFORMED);
    buf_clear(&out);
    cr_expect_eq(lzf_expand(slice_of("\5a", 2), 6, &out), ERR_MALFORMED);
    buf_fini(&out);
}

Test(rdb, lengths_beyond_what_is_there_are_refused_at_once)
{
    static const struct {
        uint8_t type;
        struct slice value;
    } cases[] = {
        {0, SLICE_LIT("\x81\xff\xff\xff\xff\xff\xff\xff\xff")},
        {0, SLICE_LIT("\x80\xff\xff\xff\xffx")},
        {0, SLICE_LIT("\xc3\5\x81\x7f\xff\xff\xff\xff\xff\xff\xff"
                      "abcde")},
        {1, SLICE_LIT("\x81\x7f\xff\xff\xff\xff\xff\xff\xff")},
        {4, SLICE_LIT("\x81\x80\0\0\0\0\0\0\0")},
        {5, SLICE_LIT("\x81\xff\xff\xff\xff\xff\xff\xff\xff\1a")},
        {11, SLICE_LIT("\x8\2\0\0\0\xff\xff\xff\xff")},
        {14, SLICE_LIT("\x80\xff\xff\xff\xff")},
        {18, SLICE_LIT("\1\3\1x")},
        {1, SLICE_LIT("\0")},
        {4, SLICE_LIT("\1\1f")},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf got;

        cr_expect_eq(read_value(cases[i].value, cases[i].type, &got), ERR_MALFORMED, "%zu", i);
        buf_fini(&got);
    }
}

Test(rdb, a_payload_has_its_version_and_checksum)
{
    struct buf b = {0};
    struct reader r;
    uint8_t type;

    buf_put_u8(&b, RDB_PUT_STRING);
    rdb_put_string(&b, slice_str("x"));
    rdb_payload_end(&b, 0);
    cr_assert_eq(rdb_payload_open(buf_slice(&b), &type, &r), 0);
    cr_expect_eq(type, RDB_PUT_STRING);
    cr_expect_eq(reader_left(&r), 2);
    for (size_t i = 0; i < b.len; i++) {
        b.data[i] ^= 1;
        cr_expect_eq(rdb_payload_open(buf_slice(&b), &type, &r), ERR_MALFORMED, "%zu", i);
        b.data[i] ^= 1;
        cr_expect_eq(rdb_payload_open(slice_of(b.data, i), &type, &r), ERR_MALFORMED, "%zu", i);
    }
    buf_fini(&b);
}

/* ---- files ---- */

static void make_file(struct buf *b)
{
    struct buf value = {0};

    rdb_put_head(b);
    buf_put_str(b, "\xfa\x9redis-ver\x6"
                   "7.0.15"
                   "\xfa\xaredis-bits\xc0\x40");
    rdb_put_database(b, 0);
    buf_put_str(b, "\xfb\2\1");
    buf_put_u8(&value, RDB_PUT_STRING);
    rdb_put_string(&value, slice_str("v"));
    rdb_put_key(b, slice_str("a"), 0, buf_slice(&value));
    rdb_put_database(b, 9);
    buf_put_str(b, "\xf8\5"); /* idle */
    rdb_put_key(b, slice_str("17"), 1700000000000, buf_slice(&value));
    buf_put_str(b, "\xf5\4code");
    rdb_put_end(b, crc64(0, b->data, b->len));
    buf_fini(&value);
}

Test(rdb, a_file_is_read_item_by_item)
{
    struct buf b = {0};
    struct rdb_file f;
    struct rdb_item item;

    make_file(&b);
    cr_assert_eq(rdb_file_open(&f, buf_slice(&b)), 0);
    cr_expect_eq(f.version, RDB_VERSION_WRITTEN);
    cr_assert_eq(rdb_file_next(&f, &item), 1);
    cr_expect(item.what == RDB_KEY && item.db == 0 && item.expire_at_ms == 0 && item.type == RDB_PUT_STRING);
    cr_expect(slice_eq(item.key, slice_str("a")) && slice_eq(item.value, slice_str("\1v")) &&
              item.value_bytes == 1);
    cr_assert_eq(rdb_file_next(&f, &item), 1);
    cr_expect(item.db == 9 && item.expire_at_ms == 1700000000000 && slice_eq(item.key, slice_str("17")));
    cr_assert_eq(rdb_file_next(&f, &item), 1);
    cr_expect(item.what == RDB_FUNCTION && slice_eq(item.value, slice_str("code")));
    cr_expect_eq(rdb_file_next(&f, &item), 0);
    rdb_file_close(&f);
    cr_expect_eq(crc64(0, b.data, b.len), 0, "a file with its checksum behind it comes to 0");
    buf_fini(&b);
}

Test(rdb, a_file_cut_short_is_refused_and_other_versions_are_named)
{
    struct buf b = {0};
    struct rdb_file f;
    struct rdb_item item;

    make_file(&b);
    for (size_t len = 9; len < b.len - 8; len++) {
        int err;

        cr_assert_eq(rdb_file_open(&f, slice_of(b.data, len)), 0);
        while ((err = rdb_file_next(&f, &item)) == 1)
            ;
        cr_expect_eq(err, ERR_MALFORMED, "%zu", len);
        rdb_file_close(&f);
    }
    cr_expect_eq(rdb_file_open(&f, slice_str("REDIS0099")), ERR_LEVEL);
    cr_expect_eq(rdb_file_open(&f, slice_str("REDIS12")), ERR_MALFORMED);
    cr_expect_eq(rdb_file_open(&f, slice_str("VALKEY080")), 0);
    cr_expect_eq(rdb_file_open(&f, slice_str("VALKEY099")), ERR_LEVEL);
    cr_expect_eq(rdb_file_open(&f, slice_str("REDIS0080")), ERR_LEVEL);
    buf_fini(&b);
}

/* A stream of 7.0 with a group, a consumer and what is pending: walked over, not read. */
Test(rdb, what_cannot_be_read_is_walked_over)
{
    static const char id[16] = "", time[8] = "";
    struct buf b = {0}, got;
    struct reader r;
    uint64_t bytes;

    rdb_put_count(&b, 1);
    rdb_put_string(&b, slice_of(id, sizeof(id)));
    make_listpack(&b, WORDS("1", "0"));
    for (int i = 0; i < 8; i++)
        rdb_put_count(&b, 70000);
    rdb_put_count(&b, 1);
    rdb_put_string(&b, slice_str("group"));
    for (int i = 0; i < 3; i++)
        rdb_put_count(&b, 1);
    rdb_put_count(&b, 1);
    buf_put(&b, id, sizeof(id));
    buf_put(&b, time, sizeof(time));
    rdb_put_count(&b, 1);
    rdb_put_count(&b, 1);
    rdb_put_string(&b, slice_str("consumer"));
    buf_put(&b, time, sizeof(time));
    rdb_put_count(&b, 1);
    buf_put(&b, id, sizeof(id));
    r = reader_of(buf_slice(&b));
    cr_expect_eq(rdb_value_skip(&r, 19, &bytes), 0);
    cr_expect_eq(reader_left(&r), 0);
    cr_expect_eq(read_value(buf_slice(&b), 19, &got), ERR_UNSUPPORTED);
    buf_clear(&b);
    buf_put_str(&b, "\x81"
                    "12345678"
                    "\1\x5"
                    "\2\x6"
                    "\3"
                    "1234"
                    "\4"
                    "12345678"
                    "\5\2xy");
    buf_put_u8(&b, 0);
    r = reader_of(buf_slice(&b));
    cr_expect_eq(rdb_value_skip(&r, 7, &bytes), 0);
    cr_expect_eq(reader_left(&r), 0);
    cr_expect_eq(rdb_value_skip(&r, 99, &bytes), ERR_UNSUPPORTED);
    buf_fini(&b);
}
