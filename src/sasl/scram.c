#include "sasl/scram.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "base/check.h"
#include "sasl/base64.h"

enum { MESSAGE_MAX = 4096 };

/* ---- verifiers ---- */

static const EVP_MD *hash_of(enum sasl_mechanism m)
{
    CHECK(m == SASL_SCRAM_SHA_256 || m == SASL_SCRAM_SHA_512);
    return m == SASL_SCRAM_SHA_256 ? EVP_sha256() : EVP_sha512();
}

size_t scram_key_size(enum sasl_mechanism m)
{
    return (size_t)EVP_MD_get_size(hash_of(m));
}

static void sign(enum sasl_mechanism m, const uint8_t *key, struct slice text, uint8_t *ret)
{
    CHECK(HMAC(hash_of(m), key, (int)scram_key_size(m), text.data, text.len, ret, NULL) != NULL);
}

static void hash_key(enum sasl_mechanism m, const uint8_t *key, uint8_t *ret)
{
    CHECK(EVP_Digest(key, scram_key_size(m), ret, NULL, hash_of(m), NULL) == 1);
}

void scram_derive_salted(struct scram_verifier *v, const uint8_t *salted_password)
{
    uint8_t client_key[SCRAM_KEY_MAX];

    sign(v->mechanism, salted_password, SLICE_LIT("Client Key"), client_key);
    hash_key(v->mechanism, client_key, v->stored_key);
    sign(v->mechanism, salted_password, SLICE_LIT("Server Key"), v->server_key);
    OPENSSL_cleanse(client_key, sizeof(client_key));
}

static void salt_password(const struct scram_verifier *v, struct slice password, uint8_t *salted)
{
    CHECK(password.len <= INT32_MAX);
    CHECK(PKCS5_PBKDF2_HMAC((const char *)password.data, (int)password.len, v->salt, (int)v->salt_len,
                            (int)v->iterations, hash_of(v->mechanism), (int)scram_key_size(v->mechanism),
                            salted) == 1);
}

void scram_derive(struct scram_verifier *v, struct slice password)
{
    uint8_t salted[SCRAM_KEY_MAX];

    salt_password(v, password, salted);
    scram_derive_salted(v, salted);
    OPENSSL_cleanse(salted, sizeof(salted));
}

bool scram_password_ok(const struct scram_verifier *v, struct slice password)
{
    struct scram_verifier theirs = *v;

    scram_derive(&theirs, password);
    return CRYPTO_memcmp(theirs.stored_key, v->stored_key, scram_key_size(v->mechanism)) == 0;
}

void scram_verifier_put(struct buf *out, const struct scram_verifier *v)
{
    buf_put_be32(out, v->iterations);
    buf_put_lslice(out, slice_of(v->salt, v->salt_len));
    buf_put(out, v->stored_key, scram_key_size(v->mechanism));
    buf_put(out, v->server_key, scram_key_size(v->mechanism));
}

bool scram_verifier_read(struct scram_verifier *ret, enum sasl_mechanism m, struct slice bytes)
{
    struct reader r = reader_of(bytes);
    uint32_t iterations = reader_be32(&r);
    struct slice salt = reader_lslice(&r);
    size_t size;

    if (m != SASL_SCRAM_SHA_256 && m != SASL_SCRAM_SHA_512)
        return false;
    size = scram_key_size(m);
    if (reader_left(&r) != 2 * size || salt.len == 0 || salt.len > SCRAM_SALT_MAX ||
        iterations < SCRAM_ITERATIONS_MIN || iterations > SCRAM_ITERATIONS_MAX)
        return false;
    *ret = (struct scram_verifier){.mechanism = m, .iterations = iterations, .salt_len = salt.len};
    memcpy(ret->salt, salt.data, salt.len);
    memcpy(ret->stored_key, r.p, size);
    memcpy(ret->server_key, r.p + size, size);
    return true;
}

/* ---- the exchange (RFC 5802, 5 and 7) ---- */

void scram_exchange_fini(struct scram_exchange *x)
{
    buf_fini(&x->user);
    buf_fini(&x->header);
    buf_fini(&x->nonce);
    buf_fini(&x->auth_message);
    buf_fini(&x->proof);
}

/* Consumes an attribute such as "r=VALUE" from *rest, up to a comma or the end. */
static bool attribute(struct slice *rest, uint8_t letter, struct slice *ret)
{
    struct slice pair = *rest;

    if (!sasl_split(rest, ',', &pair))
        *rest = SLICE_NONE;
    if (pair.len < 3 || pair.data[0] != letter || pair.data[1] != '=')
        return false;
    *ret = slice_of(pair.data + 2, pair.len - 2);
    return true;
}

static bool is_printable(struct slice s)
{
    for (size_t i = 0; i < s.len; i++)
        if (s.data[i] <= ' ' || s.data[i] > '~')
            return false;
    return true;
}

bool scram_read_first(struct scram_exchange *x, struct slice message)
{
    struct slice rest = message, name, nonce;
    struct buf authzid = {0};
    bool ok = message.len <= MESSAGE_MAX && sasl_read_header(&rest, &authzid);

    if (ok) {
        buf_put(&x->header, message.data, message.len - rest.len);
        buf_put_slice(&x->auth_message, rest);
    }
    /* Extensions after the nonce are ignored; a mandatory one would come first. */
    ok = ok && attribute(&rest, 'n', &name) && sasl_read_name(&x->user, name) &&
         attribute(&rest, 'r', &nonce) && is_printable(nonce) &&
         (authzid.len == 0 || slice_eq(buf_slice(&authzid), buf_slice(&x->user)));
    if (ok)
        buf_put_slice(&x->nonce, nonce);
    x->client_nonce_len = x->nonce.len;
    buf_fini(&authzid);
    return ok;
}

void scram_write_first(struct scram_exchange *x, const struct scram_verifier *v, struct slice nonce,
                       struct buf *out)
{
    size_t at = out->len;

    buf_put_slice(&x->nonce, nonce);
    buf_put_str(out, "r=");
    buf_put_slice(out, buf_slice(&x->nonce));
    buf_put_str(out, ",s=");
    base64_put(out, slice_of(v->salt, v->salt_len));
    buf_printf(out, ",i=%u", v->iterations);
    buf_put_u8(&x->auth_message, ',');
    buf_put(&x->auth_message, out->data + at, out->len - at);
}

/* librdkafka before 2.6.1 prepends its client nonce a second time. */
static bool is_our_nonce(const struct scram_exchange *x, struct slice nonce)
{
    size_t n = x->client_nonce_len;

    if (nonce.len == x->nonce.len + n && memcmp(nonce.data, x->nonce.data, n) == 0)
        nonce = slice_of(nonce.data + n, x->nonce.len);
    return slice_eq(nonce, buf_slice(&x->nonce));
}

bool scram_read_final(struct scram_exchange *x, struct slice message)
{
    const uint8_t *comma = message.len == 0 ? NULL : memrchr(message.data, ',', message.len);
    struct slice rest, last, binding, nonce, proof;
    struct buf header = {0};
    bool ok;

    if (comma == NULL || message.len > 3 * (size_t)MESSAGE_MAX)
        return false;
    rest = slice_of(message.data, (size_t)(comma - message.data));
    last = slice_of(comma + 1, message.len - rest.len - 1);
    buf_put_u8(&x->auth_message, ',');
    buf_put_slice(&x->auth_message, rest);
    ok = attribute(&rest, 'c', &binding) && base64_read(&header, binding, BASE64_PADDED) &&
         slice_eq(buf_slice(&header), buf_slice(&x->header)) && attribute(&rest, 'r', &nonce) &&
         is_our_nonce(x, nonce) && attribute(&last, 'p', &proof) &&
         base64_read(&x->proof, proof, BASE64_PADDED) && x->proof.len == scram_key_size(x->mechanism);
    buf_fini(&header);
    return ok;
}

bool scram_proof_ok(const struct scram_exchange *x, const struct scram_verifier *v)
{
    size_t size = scram_key_size(x->mechanism);
    uint8_t client_key[SCRAM_KEY_MAX], stored_key[SCRAM_KEY_MAX];

    CHECK(v->mechanism == x->mechanism && x->proof.len == size);
    sign(x->mechanism, v->stored_key, buf_slice(&x->auth_message), client_key);
    for (size_t i = 0; i < size; i++)
        client_key[i] ^= x->proof.data[i];
    hash_key(x->mechanism, client_key, stored_key);
    OPENSSL_cleanse(client_key, sizeof(client_key));
    return CRYPTO_memcmp(stored_key, v->stored_key, size) == 0;
}

void scram_write_final(const struct scram_exchange *x, const struct scram_verifier *v, struct buf *out)
{
    uint8_t signature[SCRAM_KEY_MAX];

    sign(x->mechanism, v->server_key, buf_slice(&x->auth_message), signature);
    buf_put_str(out, "v=");
    base64_put(out, slice_of(signature, scram_key_size(x->mechanism)));
}

/* ---- the client's side ---- */

void scram_client_first(struct scram_exchange *x, struct slice user, struct slice nonce, struct buf *out)
{
    buf_put_str(&x->auth_message, "n=");
    for (size_t i = 0; i < user.len; i++) {
        if (user.data[i] == ',' || user.data[i] == '=')
            buf_printf(&x->auth_message, "=%02X", user.data[i]);
        else
            buf_put_u8(&x->auth_message, user.data[i]);
    }
    buf_put_str(&x->auth_message, ",r=");
    buf_put_slice(&x->auth_message, nonce);
    buf_put_slice(&x->nonce, nonce);
    buf_put_str(out, "n,,");
    buf_put_slice(out, buf_slice(&x->auth_message));
}

/* The salt and iterations of a challenge whose nonce begins with ours. */
static bool read_challenge(const struct scram_exchange *x, struct slice rest, struct slice *ret_nonce,
                           struct scram_verifier *ret)
{
    struct slice salt, count;
    struct buf bytes = {0};
    int64_t iterations;
    bool ok = rest.len <= MESSAGE_MAX && attribute(&rest, 'r', ret_nonce) && ret_nonce->len > x->nonce.len &&
              memcmp(ret_nonce->data, x->nonce.data, x->nonce.len) == 0 && attribute(&rest, 's', &salt) &&
              base64_read(&bytes, salt, BASE64_PADDED) && bytes.len != 0 && bytes.len <= SCRAM_SALT_MAX &&
              attribute(&rest, 'i', &count) && slice_to_i64(count, &iterations) &&
              iterations >= SCRAM_ITERATIONS_MIN && iterations <= SCRAM_ITERATIONS_MAX;

    if (ok) {
        *ret = (struct scram_verifier){
            .mechanism = x->mechanism, .iterations = (uint32_t)iterations, .salt_len = bytes.len};
        memcpy(ret->salt, bytes.data, bytes.len);
    }
    buf_fini(&bytes);
    return ok;
}

bool scram_client_final(struct scram_exchange *x, struct slice challenge, struct slice password,
                        struct buf *out)
{
    uint8_t salted[SCRAM_KEY_MAX], client_key[SCRAM_KEY_MAX], proof[SCRAM_KEY_MAX];
    size_t size = scram_key_size(x->mechanism), at = out->len;
    struct scram_verifier v;
    struct slice nonce;

    if (!read_challenge(x, challenge, &nonce, &v))
        return false;
    buf_put_str(out, "c=biws,r="); /* "n,," in base64 */
    buf_put_slice(out, nonce);
    buf_put_u8(&x->auth_message, ',');
    buf_put_slice(&x->auth_message, challenge);
    buf_put_u8(&x->auth_message, ',');
    buf_put(&x->auth_message, out->data + at, out->len - at);
    salt_password(&v, password, salted);
    scram_derive_salted(&v, salted);
    sign(x->mechanism, salted, SLICE_LIT("Client Key"), client_key);
    sign(x->mechanism, v.stored_key, buf_slice(&x->auth_message), proof);
    for (size_t i = 0; i < size; i++)
        proof[i] ^= client_key[i];
    buf_put_str(out, ",p=");
    base64_put(out, slice_of(proof, size));
    scram_write_final(x, &v, &x->proof); /* the expected server-final */
    OPENSSL_cleanse(salted, sizeof(salted));
    OPENSSL_cleanse(client_key, sizeof(client_key));
    return true;
}

bool scram_client_verify(const struct scram_exchange *x, struct slice outcome)
{
    struct slice first = outcome;

    (void)sasl_split(&outcome, ',', &first); /* extensions may follow */
    return first.len == x->proof.len && CRYPTO_memcmp(first.data, x->proof.data, first.len) == 0;
}
