#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/err.h"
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
