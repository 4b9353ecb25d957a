/* Builds, signs and retries the requests of s3.h. */
#include <inttypes.h>
#include <openssl/evp.h>
#include <time.h>

#include "base/backoff.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "s3/private.h"
#include "sasl/base64.h"

enum { RETRY_US = 50000, RETRY_MAX_US = 1000000, PROBE_MS = 2000, OK = 200, PARTIAL_CONTENT = 206 };

struct request {
    const char *method, *key;
    const char *query; /* NULL unless `key` is a directory to list */
    struct slice body;
    uint64_t pos;
    size_t len;           /* of a range; 0: none */
    struct buf *response; /* may be NULL */
    uint32_t timeout_ms;  /* 0: s3.timeout */
    size_t max;           /* of a response without a range, if that is above S3_DOCUMENT_MAX */
    bool keeps_equal;     /* see s3_put_or_keep */
};

const char *s3_text(struct buf *b)
{
    *buf_reserve(b, 1) = '\0';
    return (const char *)b->data;
}

void s3_cancel(struct s3 *s)
{
    s->cancelled = true;
}

/* Some services verify only this checksum, and buckets with Object Lock require it. FIPS mode lacks MD5. */
static void put_content_headers(struct buf *out, struct slice body)
{
    uint8_t md5[EVP_MAX_MD_SIZE];
    unsigned len;

    if (EVP_Digest(body.data, body.len, md5, &len, EVP_md5(), NULL) == 1) {
        buf_put_str(out, "content-md5:");
        base64_put(out, slice_of(md5, len));
        buf_put_u8(out, '\n');
    }
    buf_put_str(out, "content-type:application/octet-stream\n");
}

static void put_encryption_headers(struct buf *out, const char *encryption)
{
    bool is_key = strcmp(encryption, "AES256") != 0 && strncmp(encryption, "aws:kms", 7) != 0;

    buf_printf(out, "x-amz-server-side-encryption:%s\n", is_key ? "aws:kms" : encryption);
    if (is_key)
        buf_printf(out, "x-amz-server-side-encryption-aws-kms-key-id:%s\n", encryption);
}

/* What all attempts share. */
struct prepared {
    struct buf path, headers;
    char *url;
    char digest[S3_DIGEST_TEXT];
    uint64_t unthrottled_bytes; /* what the throttle must grant before the next attempt */
    bool may_have_arrived;      /* an attempt had no clear answer */
};

static void prepare(const struct s3 *s, const struct request *r, struct prepared *p)
{
    buf_printf(&p->path, "%s%s", s->bucket_path, r->query != NULL && s->bucket_path[0] != '\0' ? "" : "/");
    if (r->query == NULL) {
        s3_put_encoded(&p->path, slice_str(s->prefix), true);
        s3_put_encoded(&p->path, slice_str(r->key), true);
    }
    p->url = mem_printf("%s%s%s%s", s->origin, s3_text(&p->path), r->query != NULL ? "?" : "",
                        r->query != NULL ? r->query : "");
    s3_digest(r->body, p->digest);
    if (r->body.data != NULL)
        put_content_headers(&p->headers, r->body);
    buf_printf(&p->headers, "host:%s\n", strstr(s->origin, "://") + 3);
    if (r->len != 0)
        buf_printf(&p->headers, "range:bytes=%" PRIu64 "-%" PRIu64 "\n", r->pos, r->pos + r->len - 1);
    buf_printf(&p->headers, "x-amz-content-sha256:%s\n", p->digest);
}

static void put_signed_headers(const struct s3 *s, const struct request *r, struct prepared *p,
                               const struct s3_credentials *credentials, struct buf *out)
{
    time_t now = clock_wall_ms() / 1000;
    char time[S3_TIME_TEXT];
    struct tm utc;

    CHECK(strftime(time, sizeof(time), "%Y%m%dT%H%M%SZ", gmtime_r(&now, &utc)) != 0);
    buf_printf(out, "%sx-amz-date:%s\n", s3_text(&p->headers), time);
    if (credentials->token[0] != '\0')
        buf_printf(out, "x-amz-security-token:%s\n", credentials->token);
    if (r->body.data != NULL && s->encryption[0] != '\0')
        put_encryption_headers(out, s->encryption);
    s3_sign(&(struct s3_canonical){r->method, s3_text(&p->path), r->query != NULL ? r->query : "", p->digest,
                                   time, s->region},
            credentials, out);
}

/* An object may contain anything, so an error document counts only where it cannot be the requested data. */
static int check_response(const struct request *r, const struct s3_exchange *x, struct buf *why)
{
    bool gets_object = r->query == NULL && strcmp(r->method, "GET") == 0;
    bool is_other_range =
        r->len != 0 && (x->response->len != r->len || (r->pos != 0 && x->status != PARTIAL_CONTENT));
    bool is_data = gets_object && (x->status == PARTIAL_CONTENT || (x->status == OK && !is_other_range));
    int err = is_data ? 0 : s3_status_error(x->status, buf_slice(x->response), why);

    if (err != 0 || !is_other_range)
        return err;
    buf_put_str(why, "the response is not the requested range");
    return ERR_MALFORMED;
}

static int attempt(struct s3 *s, const struct request *r, struct prepared *p, uint64_t deadline_us,
                   struct buf *why)
{
    struct buf headers = {0}, discarded = {0};
    struct s3_exchange x = {.method = r->method,
                            .url = p->url,
                            .body = r->body,
                            .deadline_us = deadline_us,
                            .response_max = MAX_OF(r->len + r->max, (size_t)S3_DOCUMENT_MAX),
                            .response = r->response != NULL ? r->response : &discarded};
    struct s3_credentials credentials;
    int err = s->cancelled ? ERR_CANCELLED : s3_credentials(s, deadline_us, &credentials, why);

    if (err != 0)
        return err;
    put_signed_headers(s, r, p, &credentials, &headers);
    x.headers = buf_slice(&headers);
    err = s3_http(s, &x, why);
    if (err == 0)
        err = check_response(r, &x, why);
    p->unthrottled_bytes = x.sent_bytes;
    p->may_have_arrived |= err == ERR_TIMEOUT || x.was_repeated;
    buf_fini(&headers);
    buf_fini(&discarded);
    return err;
}

/* The wait extends the deadline. */
static int await_throttle(struct s3 *s, struct prepared *p, struct backoff *retry)
{
    uint64_t begun_us = clock_mono_us();
    int err = s3_throttle(s, p->unthrottled_bytes);

    p->unthrottled_bytes = 0;
    retry->deadline_us += clock_mono_us() - begun_us;
    return err;
}

static int run(struct s3 *s, const struct request *r, struct buf *why);

static bool is_stored(struct s3 *s, const struct request *put)
{
    struct buf stored = {0}, ignored = {0};
    const struct request get = {"GET", put->key, .response = &stored, .timeout_ms = put->timeout_ms,
                                .max = put->body.len};
    bool equal = run(s, &get, &ignored) == 0 && slice_eq(buf_slice(&stored), put->body);

    buf_fini(&stored);
    buf_fini(&ignored);
    return equal;
}

static int run(struct s3 *s, const struct request *r, struct buf *why)
{
    struct backoff retry = {0};
    struct prepared p = {.unthrottled_bytes = r->body.len};
    struct buf reason = {0};
    int err;

    prepare(s, r, &p);
    retry.deadline_us =
        clock_mono_us() + (uint64_t)(r->timeout_ms != 0 ? r->timeout_ms : s->timeout_ms) * 1000;
    do {
        size_t earlier = reason.len;

        err = await_throttle(s, &p, &retry);
        if (err == 0)
            err = attempt(s, r, &p, retry.deadline_us, &reason);
        if (earlier != 0 && err == ERR_TIMEOUT) /* the last attempt may only have been cut short */
            reason.len = earlier;
        else if (earlier != 0)
            buf_consume(&reason, earlier);
    } while (err == ERR_TIMEOUT && backoff_sleep(&retry, RETRY_US, RETRY_MAX_US) &&
             clock_mono_us() < retry.deadline_us);
    if (err == ERR_ACCESS && r->body.data != NULL && (p.may_have_arrived || r->keeps_equal) &&
        is_stored(s, r))
        err = 0;
    if (err != 0)
        buf_printf(why, "%s s3://%s/%s%s: %s", r->query != NULL ? "LIST" : r->method, s->bucket, s->prefix,
                   r->key, reason.len != 0 ? s3_text(&reason) : err_text(err));
    buf_fini(&reason);
    buf_fini(&p.path);
    buf_fini(&p.headers);
    mem_free(p.url);
    return err;
}

int s3_put(struct s3 *s, const char *key, struct slice body, struct buf *why)
{
    return run(s, &(struct request){"PUT", key, .body = body.len != 0 ? body : SLICE_LIT("")}, why);
}

int s3_put_or_keep(struct s3 *s, const char *key, struct slice body, struct buf *why)
{
    return run(
        s, &(struct request){"PUT", key, .body = body.len != 0 ? body : SLICE_LIT(""), .keeps_equal = true},
        why);
}

int s3_get(struct s3 *s, const char *key, uint64_t pos, size_t len, struct buf *out, struct buf *why)
{
    buf_clear(out);
    return len == 0 ? 0 : run(s, &(struct request){"GET", key, .pos = pos, .len = len, .response = out}, why);
}

int s3_get_all(struct s3 *s, const char *key, size_t max, struct buf *out, struct buf *why)
{
    buf_clear(out);
    return run(s, &(struct request){"GET", key, .response = out, .max = max}, why);
}

int s3_delete(struct s3 *s, const char *key, struct buf *why)
{
    size_t len = why->len;
    int err = run(s, &(struct request){.method = "DELETE", .key = key}, why);

    if (err != ERR_NOT_FOUND)
        return err;
    why->len = len;
    return 0;
}

static void put_list_query(struct buf *out, const char *directory, struct slice token)
{
    buf_clear(out);
    if (token.len != 0) {
        buf_put_str(out, "continuation-token=");
        s3_put_encoded(out, token, false);
        buf_put_u8(out, '&');
    }
    buf_put_str(out, "delimiter=%2F&list-type=2&prefix=");
    s3_put_encoded(out, slice_str(directory), false);
}

static int list(struct s3 *s, struct request r, s3_entry_fn *fn, void *arg, struct buf *why)
{
    char *directory = mem_printf("%s%s", s->prefix, r.key);
    struct buf query = {0}, token = {0}, previous = {0}, page = {0};
    int err;

    r.response = &page;
    do {
        put_list_query(&query, directory, buf_slice(&token));
        r.query = s3_text(&query);
        buf_clear(&previous);
        buf_put_slice(&previous, buf_slice(&token));
        err = run(s, &r, why);
        if (err == 0 && (s3_parse_listing(buf_slice(&page), directory, fn, arg, &token) != 0 ||
                         (token.len != 0 && slice_eq(buf_slice(&token), buf_slice(&previous))))) {
            buf_printf(why, "%s does not answer ListObjectsV2; is it an S3 endpoint?", s->origin);
            err = ERR_MALFORMED;
        }
    } while (err == 0 && token.len != 0);
    buf_fini(&query);
    buf_fini(&token);
    buf_fini(&previous);
    buf_fini(&page);
    mem_free(directory);
    return err == ERR_NOT_FOUND ? ERR_MALFORMED : err;
}

int s3_list(struct s3 *s, const char *directory, s3_entry_fn *fn, void *arg, struct buf *why)
{
    return list(s, (struct request){.method = "GET", .key = directory}, fn, arg, why);
}

static void ignore_entry(const struct s3_entry *e, void *arg)
{
    (void)e;
    (void)arg;
}

/* A refused deletion is an error only if the object can be overwritten: then a permission is missing. */
static int probe_writes(struct s3 *s, const char *key, struct buf *why)
{
    struct request put = {"PUT", key, .body = SLICE_LIT("x"), .timeout_ms = PROBE_MS, .keeps_equal = true};
    size_t len = why->len;
    struct buf ignored = {0};
    int err = run(s, &put, why);

    if (err == 0)
        err = run(s, &(struct request){"GET", key, .len = 1, .timeout_ms = PROBE_MS}, why);
    if (err != 0)
        return err;
    err = run(s, &(struct request){"DELETE", key, .timeout_ms = PROBE_MS}, why);
    put.keeps_equal = false;
    if (err == ERR_ACCESS && run(s, &put, &ignored) == ERR_ACCESS) {
        why->len = len;
        err = 0;
    }
    buf_fini(&ignored);
    return err;
}

/* It lists first, because some services create a missing bucket on PUT. */
int s3_probe(struct s3 *s, const char *directory, bool writes, struct buf *why)
{
    char *key = mem_printf("%sprobe", directory);
    int err = list(s, (struct request){"GET", directory, .timeout_ms = PROBE_MS}, ignore_entry, NULL, why);

    if (err == 0 && writes)
        err = probe_writes(s, key, why);
    mem_free(key);
    return err;
}
