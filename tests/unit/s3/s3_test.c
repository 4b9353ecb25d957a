#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "s3/private.h"

/* The example "GET Object" of the Amazon S3 API reference. */
Test(s3, the_signature_is_that_of_the_published_example)
{
    struct s3_credentials credentials = {"id", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", ""};
    char digest[S3_DIGEST_TEXT];
    struct buf headers = {0};

    s3_digest(SLICE_NONE, digest);
    buf_printf(&headers,
               "host:examplebucket.s3.amazonaws.com\nrange:bytes=0-9\nx-amz-content-sha256:%s\nx-amz-date:"
               "20130524T000000Z\n",
               digest);
    s3_sign(&(struct s3_canonical){"GET", "/test.txt", "", digest, "20130524T000000Z", "us-east-1"},
            &credentials, &headers);
    cr_assert_not_null(strstr(
        s3_text(&headers), "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41\n"));
    buf_fini(&headers);
}

/* No request is sent. */
static void check_origin(char *endpoint, const char *bucket, const char *expected)
{
    struct config config = {.s3_region = "eu-west-1",
                            .s3_endpoint = endpoint,
                            .s3_ca = "",
                            .s3_encryption = "",
                            .s3_credentials_file = ""};
    struct buf why = {0};
    struct s3 *s = NULL;

    cr_assert_eq(s3_open(&config, bucket, "/a//b", &why, &s), expected != NULL ? 0 : ERR_INVALID, "%s",
                 endpoint);
    if (s != NULL) {
        buf_printf(&why, "%s%s/%s", s->origin, s->bucket_path, s->prefix);
        cr_assert_str_eq(s3_text(&why), expected);
    }
    s3_close(s);
    buf_fini(&why);
}

Test(s3, the_bucket_is_in_the_host_only_where_that_works)
{
    unsetenv("AWS_ENDPOINT_URL");
    unsetenv("AWS_ENDPOINT_URL_S3");
    check_origin("", "b", "https://b.s3.eu-west-1.amazonaws.com/a/b/");
    check_origin("", "b.c", "https://s3.eu-west-1.amazonaws.com/b.c/a/b/");
    check_origin("http://[::1]:9000/", "b", "http://[::1]:9000/b/a/b/");
    check_origin("localhost:9000", "b", NULL);
    check_origin("http://user@localhost", "b", NULL);
    check_origin("", "b/", NULL);
}

/* `expected` is "ID SECRET", or the start of the error. */
static void check_credentials(const char *text, const char *profile, const char *expected)
{
    struct s3_credentials c;
    struct buf result = {0};

    if (s3_parse_credentials("f", slice_str(text), profile, &c, &result))
        buf_printf(&result, "%s %s%s.", c.id, c.secret, c.token);
    cr_assert(slice_begins_with(buf_slice(&result), slice_str(expected)), "%s", s3_text(&result));
    buf_fini(&result);
}

Test(s3, a_credentials_file_has_profiles)
{
    const char *text = "[default]\naws_access_key_id=a\n#aws_secret_access_key=x\n"
                       "[ other ]\nAWS_ACCESS_KEY_ID = b\naws_secret_access_key = c==\n";

    check_credentials(text, "default", "f has no aws_access_key_id");
    check_credentials(text, "other", "b c==.");
}

Test(s3, a_colon_separates_name_and_value_too)
{
    check_credentials("; k\xf6ln\n[a:b]\naws_access_key_id: a\naws_secret_access_key:b=:\n", "a:b", "a b=:.");
    check_credentials("aws_access_key_id = a:1\naws_secret_access_key = b\n", "default", "a:1 b.");
}

Test(s3, an_unreadable_line_of_credentials_is_named)
{
    check_credentials("[default]\naws_access_key_id a\n", "default", "f:2: the line is neither");
    check_credentials("aws_access_key_id = \"a\"\n", "default", "f:1: the line must have only the key");
    check_credentials("\naws_secret_access_key =\u00a0b\n", "default", "f:2: the line contains a no-break");
}

static void describe(const struct s3_entry *e, void *out)
{
    buf_printf(out, "%s %u %d;", e->name, (unsigned)e->bytes, (int)e->modified_s);
}

Test(s3, a_truncated_listing_is_never_complete)
{
    struct slice page = SLICE_LIT(
        "<R><Prefix>d/</Prefix><IsTruncated>false</IsTruncated><Contents><Key>d/a&amp;b</Key>"
        "<Size>7</Size><LastModified>1970-01-01T00:01:00.000Z</LastModified></Contents>"
        "<Contents><Key>other</Key></Contents><CommonPrefixes><Prefix>d/e/</Prefix></CommonPrefixes></R>");
    struct buf out = {0}, token = {0};

    cr_assert_eq(s3_parse_listing(page, "d/", describe, &out, &token), 0);
    cr_assert_str_eq(s3_text(&out), "a&b 7 60;e/ 0 0;");
    while (page.len-- != 0)
        cr_assert_eq(s3_parse_listing(page, "d/", describe, &out, &token), ERR_MALFORMED);
    buf_fini(&out);
    buf_fini(&token);
}

static void check_sts_endpoint(char *endpoint, const char *expected)
{
    struct config config = {.s3_region = "r",
                            .s3_endpoint = endpoint,
                            .s3_ca = "",
                            .s3_encryption = "",
                            .s3_credentials_file = ""};
    struct buf why = {0};
    struct s3 *s;

    cr_assert_eq(s3_open(&config, "b", "", &why, &s), 0);
    cr_expect_str_eq(s->sts_endpoint, expected);
    s3_close(s);
}

/* No request is sent. */
Test(s3, an_endpoint_for_s3_alone_does_not_redirect_sts)
{
    unsetenv("AWS_ENDPOINT_URL");
    unsetenv("AWS_ENDPOINT_URL_STS");
    setenv("AWS_ENDPOINT_URL_S3", "http://s3.test", 1);
    check_sts_endpoint("", "https://sts.r.amazonaws.com");
    check_sts_endpoint("https://s3-fips.r.amazonaws.com", "https://sts.r.amazonaws.com");
    check_sts_endpoint("http://compatible.test", "http://compatible.test");
    setenv("AWS_ENDPOINT_URL", "http://all.test", 1);
    check_sts_endpoint("", "http://all.test");
    check_sts_endpoint("http://compatible.test", "http://all.test");
    setenv("AWS_ENDPOINT_URL_STS", "http://sts.test", 1);
    check_sts_endpoint("", "http://sts.test");
}

/* No request is sent. */
static void check_container_url(const char *relative, const char *full, const char *expected)
{
    struct buf why = {0};
    char *url = s3_container_url(relative, full, &why);

    cr_expect_str_eq(url != NULL ? url : "refused", expected);
    cr_expect_eq(why.len != 0, url == NULL);
    mem_free(url);
    buf_fini(&why);
}

Test(s3, container_credentials_come_only_from_allowed_hosts)
{
    static const char *const allowed[] = {"http://127.0.0.9:81/c",      "http://localhost/",
                                          "http://[::1]:81/c",          "http://169.254.170.2/c",
                                          "http://169.254.170.23/v1/c", "http://[fd00:ec2::23]/v1/c",
                                          "https://a.test/c?d"};
    static const char *const refused[] = {"http://a.test/c",
                                          "http://169.254.169.254/",
                                          "http://127.0.0.1.a.test/",
                                          "http://127.0.0.1@a.test/",
                                          "http://10.0.0.1/",
                                          "http://[fd00:ec2::24]/",
                                          "http://a.test#@127.0.0.1",
                                          "https://u:p@a.test/",
                                          "file:///c",
                                          "127.0.0.1/c",
                                          "http://127.0.0.1/\nc",
                                          "http://"};

    for (size_t i = 0; i < ARRAY_LEN(allowed); i++)
        check_container_url(NULL, allowed[i], allowed[i]);
    for (size_t i = 0; i < ARRAY_LEN(refused); i++)
        check_container_url(NULL, refused[i], "refused");
    check_container_url("/v2/c", "https://a.test/", "http://169.254.170.2/v2/c");
    check_container_url("3/c", NULL, "refused");
    check_container_url("@a.test/c", NULL, "refused");
}

Test(s3, an_error_document_makes_a_successful_status_transient)
{
    struct buf why = {0};

    cr_expect_eq(s3_status_error(200, SLICE_LIT(" \n<?xml version=\"1.0\"?> <Error><Code>In"), &why),
                 ERR_TIMEOUT);
    cr_expect_eq(s3_status_error(200, SLICE_LIT("<Error><Code>NoSuchKey</Code></Error>"), &why), ERR_TIMEOUT);
    cr_expect_eq(s3_status_error(200, SLICE_LIT("<ErrorResponse><Error/></ErrorResponse>"), &why),
                 ERR_TIMEOUT);
    cr_expect_eq(s3_status_error(200, SLICE_LIT("<R><Error/></R>"), &why), 0);
    cr_expect_eq(s3_status_error(204, SLICE_NONE, &why), 0);
    buf_fini(&why);
}

Test(s3, the_throttle_delays_only_large_bodies_and_can_be_cancelled)
{
    enum { RATE = 1 << 20 };
    uint64_t begun_us = clock_mono_us();
    struct s3 one = {0}, other = {0};

    s3_set_upload_rate(RATE);
    cr_assert_eq(s3_throttle(&one, RATE / 8), 0);
    cr_assert_eq(s3_throttle(&other, RATE / 8), 0);
    cr_assert_geq(clock_mono_us() - begun_us, 249000);
    s3_set_upload_rate(1);
    cr_assert_eq(s3_throttle(&one, S3_UNTHROTTLED_BYTES), 0);
    s3_cancel(&one);
    cr_assert_eq(s3_throttle(&one, RATE), ERR_CANCELLED);
    s3_set_upload_rate(0);
    cr_assert_eq(s3_throttle(&other, RATE), 0);
}
