/* AWS Signature Version 4. libcurl 7.88 can sign, but does not canonicalize queries. */
#include <ctype.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdio.h>

#include "base/check.h"
#include "s3/private.h"

static void to_hex(const uint8_t digest[SHA256_DIGEST_LENGTH], char ret[S3_DIGEST_TEXT])
{
    for (size_t i = 0; i < SHA256_DIGEST_LENGTH; i++)
        snprintf(ret + 2 * i, 3, "%02x", digest[i]);
}

void s3_digest(struct slice bytes, char ret[S3_DIGEST_TEXT])
{
    uint8_t digest[SHA256_DIGEST_LENGTH];

    CHECK(SHA256(bytes.data, bytes.len, digest) != NULL);
    to_hex(digest, ret);
}

void s3_put_encoded(struct buf *out, struct slice text, bool is_path)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];

        if (c != 0 && c < 0x80 && (isalnum(c) || strchr(is_path ? "-._~/" : "-._~", c) != NULL))
            buf_put_u8(out, c);
        else
            buf_printf(out, "%%%02X", c);
    }
}

/* Replaces the key with the HMAC of `text`. */
static void derive(struct buf *key, struct slice text)
{
    uint8_t mac[SHA256_DIGEST_LENGTH];

    CHECK(HMAC(EVP_sha256(), key->data, (int)key->len, text.data, text.len, mac, NULL) != NULL);
    buf_clear(key);
    buf_put(key, mac, sizeof(mac));
}

static void put_names(struct buf *out, struct slice headers)
{
    while (headers.len != 0) {
        struct slice line = slice_cut(&headers, '\n');

        buf_put_slice(out, slice_cut(&line, ':'));
        buf_put_str(out, headers.len != 0 ? ";" : "");
    }
}

void s3_sign(const struct s3_canonical *request, const struct s3_credentials *credentials,
             struct buf *headers)
{
    struct buf names = {0}, scope = {0}, text = {0}, key = {0};
    char hex[S3_DIGEST_TEXT];

    put_names(&names, buf_slice(headers));
    buf_printf(&scope, "%.8s/%s/s3/aws4_request", request->time, request->region);
    buf_printf(&text, "%s\n%s\n%s\n%s\n%s\n%s", request->method, request->path, request->query,
               s3_text(headers), s3_text(&names), request->payload_digest);
    s3_digest(buf_slice(&text), hex);
    buf_clear(&text);
    buf_printf(&text, "AWS4-HMAC-SHA256\n%s\n%s\n%s", request->time, s3_text(&scope), hex);
    buf_printf(&key, "AWS4%s", credentials->secret);
    for (struct slice rest = buf_slice(&scope); rest.len != 0;)
        derive(&key, slice_cut(&rest, '/'));
    derive(&key, buf_slice(&text));
    to_hex(key.data, hex);
    buf_printf(headers, "Authorization: AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%s\n",
               credentials->id, s3_text(&scope), s3_text(&names), hex);
    buf_fini(&names);
    buf_fini(&scope);
    buf_fini(&text);
    buf_fini(&key);
}
