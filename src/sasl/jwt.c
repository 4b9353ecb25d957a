#include "sasl/jwt.h"

#include <jansson.h>
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>

#include "base/check.h"
#include "base/mem.h"
#include "sasl/base64.h"
#include "sasl/sasl.h"
#include "sasl/token_claims.h"

enum {
    KEYS_MAX = 64,
    TOKEN_MAX = 16384,
    RSA_BITS_MIN = 2048, /* RFC 7518, 3.3 */
    SKEW_MS = 30000,     /* tolerated clock skew of the issuer */
};

struct token_keys {
    unsigned refs; /* atomic */
    unsigned count;
    struct {
        EVP_PKEY *key; /* owned */
        char *id;      /* owned; NULL: none */
    } keys[KEYS_MAX];
};

/* RFC 7518, 3.1, and RFC 8037. */
static const struct algorithm {
    const char *name, *key_type, *hash;
    bool pss;
    int curve_bits;
} algorithms[] = {
    {"RS256", "RSA", "SHA256", false, 0},  {"RS384", "RSA", "SHA384", false, 0},
    {"RS512", "RSA", "SHA512", false, 0},  {"PS256", "RSA", "SHA256", true, 0},
    {"PS384", "RSA", "SHA384", true, 0},   {"PS512", "RSA", "SHA512", true, 0},
    {"ES256", "EC", "SHA256", false, 256}, {"ES384", "EC", "SHA384", false, 384},
    {"ES512", "EC", "SHA512", false, 521}, {"EdDSA", "ED25519", NULL, false, 0},
};

/* Returns "" if the member is missing or not a string. jansson rejects embedded NULs. */
static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));

    return text == NULL ? "" : text;
}

/* ---- keys ---- */

static bool append_member(struct buf *out, const json_t *jwk, const char *name)
{
    return text_of(jwk, name)[0] != '\0' && base64_read(out, slice_str(text_of(jwk, name)), BASE64_URL);
}

static EVP_PKEY *key_from(const char *type, OSSL_PARAM_BLD *build)
{
    OSSL_PARAM *params = OSSL_PARAM_BLD_to_param(build);
    EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
    EVP_PKEY *key = NULL;

    if (params != NULL && ctx != NULL && EVP_PKEY_fromdata_init(ctx) == 1)
        (void)EVP_PKEY_fromdata(ctx, &key, EVP_PKEY_PUBLIC_KEY, params);
    EVP_PKEY_CTX_free(ctx);
    OSSL_PARAM_free(params);
    return key;
}

/* RFC 7518, 6. Returns NULL for an unsupported or malformed key. */
static EVP_PKEY *key_of_jwk(const json_t *jwk)
{
    const char *type = text_of(jwk, "kty"), *curve = text_of(jwk, "crv");
    OSSL_PARAM_BLD *build = OSSL_PARAM_BLD_new();
    struct buf a = {0}, b = {0};
    EVP_PKEY *key = NULL;

    CHECK(build != NULL);
    if (strcmp(type, "RSA") == 0 && append_member(&a, jwk, "n") && append_member(&b, jwk, "e")) {
        BIGNUM *n = BN_bin2bn(a.data, (int)a.len, NULL), *e = BN_bin2bn(b.data, (int)b.len, NULL);

        if (OSSL_PARAM_BLD_push_BN(build, OSSL_PKEY_PARAM_RSA_N, n) == 1 &&
            OSSL_PARAM_BLD_push_BN(build, OSSL_PKEY_PARAM_RSA_E, e) == 1)
            key = key_from("RSA", build);
        BN_free(n);
        BN_free(e);
    } else if (strcmp(type, "EC") == 0) {
        buf_put_u8(&a, POINT_CONVERSION_UNCOMPRESSED);
        if (append_member(&a, jwk, "x") && append_member(&a, jwk, "y") &&
            OSSL_PARAM_BLD_push_utf8_string(build, OSSL_PKEY_PARAM_GROUP_NAME, curve, 0) == 1 &&
            OSSL_PARAM_BLD_push_octet_string(build, OSSL_PKEY_PARAM_PUB_KEY, a.data, a.len) == 1)
            key = key_from("EC", build);
    } else if (strcmp(curve, "Ed25519") == 0 && append_member(&a, jwk, "x")) {
        key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, a.data, a.len);
    }
    OSSL_PARAM_BLD_free(build);
    buf_fini(&a);
    buf_fini(&b);
    return key;
}

static bool is_weak(const EVP_PKEY *key)
{
    return EVP_PKEY_is_a(key, "RSA") && EVP_PKEY_get_bits(key) < RSA_BITS_MIN;
}

/* Takes ownership of the key. */
static const char *add_key(struct token_keys *k, EVP_PKEY *key, const char *id)
{
    const char *error = NULL;

    if (k->count == KEYS_MAX)
        error = "it has more than 64 keys";
    else if (is_weak(key))
        error = "an RSA key has fewer than 2048 bits";
    if (error != NULL) {
        EVP_PKEY_free(key);
        return error;
    }
    k->keys[k->count].key = key;
    k->keys[k->count++].id = id[0] == '\0' ? NULL : mem_strdup(id);
    return NULL;
}

/* RFC 7517, 4.2 to 4.4. Some providers list "sign" for a public key. */
static bool is_for_signatures(const json_t *jwk)
{
    const json_t *operations = json_object_get(jwk, "key_ops");
    struct slice algorithm = slice_str(text_of(jwk, "alg"));

    if (slice_ieq(slice_str(text_of(jwk, "use")), "enc") || slice_eq(algorithm, SLICE_LIT("RSA1_5")) ||
        slice_begins_with(algorithm, SLICE_LIT("RSA-OAEP")) ||
        slice_begins_with(algorithm, SLICE_LIT("ECDH-")))
        return false;
    for (size_t i = 0; i < json_array_size(operations); i++) {
        const char *operation = json_string_value(json_array_get(operations, i));

        if (operation != NULL && (strcmp(operation, "verify") == 0 || strcmp(operation, "sign") == 0))
            return true;
    }
    return json_array_size(operations) == 0;
}

/* Skips unsupported keys (RFC 7517, 5) and encryption keys. */
static const char *read_set(struct token_keys *k, const json_t *keys, bool skip_weak)
{
    const char *error = NULL;

    for (size_t i = 0; i < json_array_size(keys) && error == NULL; i++) {
        const json_t *jwk = json_array_get(keys, i);
        EVP_PKEY *key = is_for_signatures(jwk) ? key_of_jwk(jwk) : NULL;

        if (key != NULL && skip_weak && is_weak(key))
            EVP_PKEY_free(key);
        else if (key != NULL)
            error = add_key(k, key, text_of(jwk, "kid"));
    }
    return error;
}

static const char *read_pem(struct token_keys *k, struct slice text)
{
    BIO *in = BIO_new_mem_buf(text.data, (int)text.len);
    const char *error = NULL;
    char no_passphrase[] = ""; /* keeps libcrypto from prompting on a private key */
    EVP_PKEY *key;

    while (in != NULL && error == NULL && (key = PEM_read_bio_PUBKEY(in, NULL, NULL, no_passphrase)) != NULL)
        error = add_key(k, key, "");
    BIO_free(in);
    return error;
}

const char *token_keys_read(struct slice text, struct token_keys **ret)
{
    struct token_keys *k = mem_zalloc(sizeof(*k));
    json_t *set = json_loadb((const char *)text.data, text.len, 0, NULL);
    const char *error = set != NULL ? read_set(k, json_object_get(set, "keys"), false) : read_pem(k, text);

    k->refs = 1;
    json_decref(set);
    ERR_clear_error();
    if (error == NULL && k->count == 0)
        error = "it has no public key, neither as a JSON Web Key Set nor in PEM";
    if (error == NULL)
        *ret = k;
    else
        token_keys_unref(k);
    return error;
}

const char *token_keys_read_published(struct slice text, struct token_keys **ret)
{
    struct token_keys *k = mem_zalloc(sizeof(*k));
    json_t *set = json_loadb((const char *)text.data, text.len, 0, NULL);
    const json_t *keys = json_object_get(set, "keys");
    const char *error = json_is_array(keys) ? read_set(k, keys, true) : "it is not a JSON Web Key Set";

    k->refs = 1;
    json_decref(set);
    ERR_clear_error();
    if (error == NULL)
        *ret = k;
    else
        token_keys_unref(k);
    return error;
}

unsigned token_keys_count(const struct token_keys *k)
{
    return k == NULL ? 0 : k->count;
}

struct token_keys *token_keys_ref(struct token_keys *k)
{
    if (k != NULL)
        __atomic_add_fetch(&k->refs, 1, __ATOMIC_RELAXED);
    return k;
}

void token_keys_unref(struct token_keys *k)
{
    if (k == NULL || __atomic_sub_fetch(&k->refs, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    for (unsigned i = 0; i < k->count; i++) {
        EVP_PKEY_free(k->keys[i].key);
        mem_free(k->keys[i].id);
    }
    mem_free(k);
}

/* ---- signatures ---- */

/* A token concatenates ECDSA's r and s (RFC 7518, 3.4); libcrypto needs DER. */
static bool to_der(struct buf *signature, int curve_bits)
{
    int half = (curve_bits + 7) / 8;
    ECDSA_SIG *pair;
    uint8_t *to;

    if (signature->len != 2 * (size_t)half)
        return false;
    pair = ECDSA_SIG_new();
    CHECK(pair != NULL && ECDSA_SIG_set0(pair, BN_bin2bn(signature->data, half, NULL),
                                         BN_bin2bn(signature->data + half, half, NULL)) == 1);
    buf_clear(signature);
    to = buf_reserve(signature, (size_t)i2d_ECDSA_SIG(pair, NULL));
    buf_advance(signature, (size_t)i2d_ECDSA_SIG(pair, &to));
    ECDSA_SIG_free(pair);
    return true;
}

static bool verifies(EVP_PKEY *key, const struct algorithm *a, struct slice text, struct slice signature)
{
    EVP_PKEY_CTX *key_ctx = NULL;
    EVP_MD_CTX *ctx;
    bool ok;

    if (!EVP_PKEY_is_a(key, a->key_type) || (a->curve_bits != 0 && EVP_PKEY_get_bits(key) != a->curve_bits))
        return false;
    ctx = EVP_MD_CTX_new();
    ok = ctx != NULL && EVP_DigestVerifyInit_ex(ctx, &key_ctx, a->hash, NULL, NULL, key, NULL) == 1 &&
         (!a->pss || EVP_PKEY_CTX_set_rsa_padding(key_ctx, RSA_PKCS1_PSS_PADDING) == 1) &&
         EVP_DigestVerify(ctx, signature.data, signature.len, text.data, text.len) == 1;
    EVP_MD_CTX_free(ctx);
    ERR_clear_error(); /* TLS on this thread shares the error queue */
    return ok;
}

static const char *check_signature(const struct token_keys *k, const json_t *header, struct slice text,
                                   struct slice encoded)
{
    const char *id = text_of(header, "kid");
    const struct algorithm *a = NULL;
    struct buf signature = {0};
    bool ok = false;

    for (size_t i = 0; i < ARRAY_LEN(algorithms); i++)
        if (strcmp(algorithms[i].name, text_of(header, "alg")) == 0)
            a = &algorithms[i];
    if (a == NULL)
        return "the token is not signed with RSA, ECDSA or EdDSA";
    if (json_object_get(header, "crit") != NULL)
        return "the token has critical extensions";
    if (encoded.len != 0 && base64_read(&signature, encoded, BASE64_URL) &&
        (a->curve_bits == 0 || to_der(&signature, a->curve_bits))) {
        for (unsigned i = 0; i < k->count && !ok; i++)
            if (id[0] == '\0' || k->keys[i].id == NULL || strcmp(id, k->keys[i].id) == 0)
                ok = verifies(k->keys[i].key, a, text, buf_slice(&signature));
    }
    buf_fini(&signature);
    return ok ? NULL : "no key of security.token_keys or the identity provider has signed the token";
}

/* ---- claims ---- */

static json_t *header_of(struct slice encoded)
{
    struct buf text = {0};
    json_t *object = NULL;

    if (base64_read(&text, encoded, BASE64_URL) && text.len != 0)
        object = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES, NULL);
    buf_fini(&text);
    return object;
}

static json_t *claims_of(struct slice encoded)
{
    struct buf text = {0};
    json_t *claims = base64_read(&text, encoded, BASE64_URL) ? token_claims_parse(buf_slice(&text)) : NULL;

    buf_fini(&text);
    return claims;
}

static bool has_audience(const json_t *claims, const char *audience)
{
    const json_t *all = json_object_get(claims, "aud");

    for (size_t i = 0; i < json_array_size(all); i++) {
        const char *one = json_string_value(json_array_get(all, i));

        if (one != NULL && strcmp(one, audience) == 0)
            return true;
    }
    return strcmp(text_of(claims, "aud"), audience) == 0;
}

/* `names` is one claim, or several separated by commas, of which the first present one counts. */
static const char *user_of(const json_t *claims, const char *names)
{
    const char *user = text_of(claims, names);

    for (struct slice rest = slice_str(names); user[0] == '\0' && rest.len != 0;) {
        char *name = mem_strdup_slice(slice_cut(&rest, ','));

        if (token_claim_is_unreadable(json_object_get(claims, name)))
            rest.len = 0;
        user = text_of(claims, name);
        mem_free(name);
    }
    return user;
}

static const char *check_claims(const json_t *claims, const struct token_rules *rules, int64_t wall_ms,
                                struct buf *ret_user, int64_t *ret_expires_ms)
{
    /* A missing claim reads as 0, which makes exp mandatory. */
    double expires_ms = json_number_value(json_object_get(claims, "exp")) * 1000;
    double begins_ms = json_number_value(json_object_get(claims, "nbf")) * 1000;

    if (expires_ms <= (double)wall_ms)
        return "the token has expired, or has no exp";
    if (json_object_get(claims, "nbf") != NULL && !json_is_number(json_object_get(claims, "nbf")))
        return "the token's nbf is not a number";
    if (begins_ms > (double)(wall_ms + SKEW_MS))
        return "the token is not valid yet";
    if (rules->issuer[0] != '\0' && strcmp(text_of(claims, "iss"), rules->issuer) != 0)
        return "the token's iss is not security.token_issuer";
    if (rules->audience[0] != '\0' && !has_audience(claims, rules->audience))
        return "the token's aud is not security.token_audience";
    if (user_of(claims, rules->user_claim)[0] == '\0')
        return "the token lacks security.token_user_claim";
    buf_put_str(ret_user, user_of(claims, rules->user_claim));
    /* Kafka's Java client computes session expiry in nanoseconds, which overflow after 292 years. */
    *ret_expires_ms = (int64_t)MIN_OF(expires_ms, (double)wall_ms + 100 * 365 * 86400e3);
    return NULL;
}

bool token_looks_like_jwt(struct slice text)
{
    return text.len > 64 && memcmp(text.data, "ey", 2) == 0 && memchr(text.data, '.', text.len) != NULL;
}

const char *token_check(const struct token_keys *k, const struct token_rules *rules, struct slice token,
                        int64_t wall_ms, struct buf *ret_user, int64_t *ret_expires_ms)
{
    struct slice signature = token, head, body;
    const char *why;
    json_t *header, *claims;

    if (token.len > TOKEN_MAX || !sasl_split(&signature, '.', &head) || !sasl_split(&signature, '.', &body))
        return "the token is not a JSON Web Token of at most 16 KiB";
    header = header_of(head);
    why = check_signature(k, header, slice_of(token.data, head.len + 1 + body.len), signature);
    claims = why == NULL ? claims_of(body) : NULL;
    if (why == NULL)
        why = token_check_kind(header, claims);
    if (why == NULL)
        why = check_claims(claims, rules, wall_ms, ret_user, ret_expires_ms);
    json_decref(header);
    json_decref(claims);
    return why;
}

bool token_key_is_unknown(const struct token_keys *k, struct slice token)
{
    json_t *header = token.len > TOKEN_MAX ? NULL : header_of(slice_cut(&token, '.'));
    const char *id = text_of(header, "kid");
    bool unknown = text_of(header, "alg")[0] != '\0';

    for (unsigned i = 0; i < token_keys_count(k) && unknown; i++)
        unknown = id[0] != '\0' && k->keys[i].id != NULL && strcmp(id, k->keys[i].id) != 0;
    json_decref(header);
    return unknown;
}

json_t *token_claims(struct slice token)
{
    (void)slice_cut(&token, '.');
    return claims_of(slice_cut(&token, '.'));
}
