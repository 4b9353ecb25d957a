#include <criterion/criterion.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>

#include "base/check.h"
#include "sasl/base64.h"
#include "sasl/scram.h"

/* RFC 7677, section 3. */
#define FIRST "n,,n=user,r=rOprNGfwEbeRWgbNEkqO"
#define OURS "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
#define NONCE "rOprNGfwEbeRWgbNEkqO" OURS
#define SALT "W22ZaJ0SNY7soEsUEjb6gQ=="
#define PROOF "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="

static struct scram_exchange x;
static struct buf out;

static void teardown(void)
{
    scram_exchange_fini(&x);
    buf_fini(&out);
}

TestSuite(scram, .fini = teardown);

static bool wrote(const char *text)
{
    bool same = slice_eq(buf_slice(&out), slice_str(text));

    buf_clear(&out);
    return same;
}

static struct scram_verifier verifier(const char *salt, const char *password)
{
    struct scram_verifier v = {.mechanism = SASL_SCRAM_SHA_256, .iterations = 4096};

    cr_assert(base64_read(&out, slice_str(salt), BASE64_PADDED));
    v.salt_len = out.len;
    memcpy(v.salt, out.data, out.len);
    buf_clear(&out);
    scram_derive(&v, slice_str(password));
    return v;
}

static bool begin(const char *first)
{
    scram_exchange_fini(&x);
    x = (struct scram_exchange){.mechanism = SASL_SCRAM_SHA_256};
    return scram_read_first(&x, slice_str(first));
}

Test(scram, the_exchange_of_rfc_7677)
{
    struct scram_verifier v = verifier(SALT, "pencil"), other = verifier(SALT, "pencel");

    cr_assert(begin(FIRST));
    cr_assert(slice_eq(buf_slice(&x.user), SLICE_LIT("user")));
    scram_write_first(&x, &v, SLICE_LIT(OURS), &out);
    cr_assert(wrote("r=" NONCE ",s=" SALT ",i=4096"));
    cr_assert(scram_read_final(&x, SLICE_LIT("c=biws,r=" NONCE ",p=" PROOF)));
    cr_assert(scram_proof_ok(&x, &v));
    cr_assert_not(scram_proof_ok(&x, &other));
    scram_write_final(&x, &v, &out);
    cr_assert(wrote("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    cr_assert(scram_password_ok(&v, SLICE_LIT("pencil")));
    cr_assert_not(scram_password_ok(&v, SLICE_LIT("pencel")));
}

static void sign_by_sha1(const uint8_t key[SHA_DIGEST_LENGTH], struct slice text, uint8_t *ret)
{
    cr_assert(HMAC(EVP_sha1(), key, SHA_DIGEST_LENGTH, text.data, text.len, ret, NULL) != NULL);
}

/* Section 5. It is of SHA-1, which is not offered, so that its proof is refused. The test signs
 * what the exchange has gathered, and has to come to the RFC's proof and server signature. */
Test(scram, the_messages_of_rfc_5802)
{
    struct scram_verifier v = verifier("QSXCR+Q6sek8bf92", "pencil");
    uint8_t salted[SHA_DIGEST_LENGTH], key[SHA_DIGEST_LENGTH], stored[SHA_DIGEST_LENGTH];
    uint8_t signature[SHA_DIGEST_LENGTH];

    cr_assert(begin("n,,n=user,r=fyko+d2lbbFgONRv9qkxdawL"));
    scram_write_first(&x, &v, SLICE_LIT("3rfcNHYJY1ZVvWVs7j"), &out);
    cr_assert(wrote("r=fyko+d2lbbFgONRv9qkxdawL3rfcNHYJY1ZVvWVs7j,s=QSXCR+Q6sek8bf92,i=4096"));
    cr_assert_not(scram_read_final(
        &x, SLICE_LIT("c=biws,r=fyko+d2lbbFgONRv9qkxdawL3rfcNHYJY1ZVvWVs7j,p=v0X8v3Bz2T0CJGbJQyF0X+HI4Ts=")));

    cr_assert(PKCS5_PBKDF2_HMAC_SHA1("pencil", -1, v.salt, (int)v.salt_len, 4096, sizeof(salted), salted));
    sign_by_sha1(salted, SLICE_LIT("Client Key"), key);
    sign_by_sha1(SHA1(key, sizeof(key), stored), buf_slice(&x.auth_message), signature);
    for (size_t i = 0; i < sizeof(key); i++)
        key[i] ^= signature[i];
    cr_assert(slice_eq(buf_slice(&x.proof), slice_of(key, sizeof(key))));
    sign_by_sha1(salted, SLICE_LIT("Server Key"), key);
    sign_by_sha1(key, buf_slice(&x.auth_message), signature);
    base64_put(&out, slice_of(signature, sizeof(signature)));
    cr_assert(wrote("rmF9pqV8S7suAoZWja4dJRkFsKQ="));
}

Test(scram, first_messages_are_read_strictly)
{
    static const char *const wrong[] = {
        "",           "n,,",          "n,,n=,r=a",        "n,,n=u,r=",      "n,,r=a,n=u",
        "n,,n=u",     "n,,n=u=,r=a",  "n,,n=u=2c,r=a",    "n,,m=x,n=u,r=a", "p=tls-unique,,n=u,r=a",
        "x,,n=u,r=a", "n,,n=u,r=a b", "n,a=root,n=u,r=a", "n,root,n=u,r=a",
    };

    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        cr_assert_not(begin(wrong[i]), "%s", wrong[i]);
    cr_assert(begin("y,a=a=2Cb=3D,n=a=2Cb=3D,r=a,tokenauth=false"));
    cr_assert(slice_eq(buf_slice(&x.user), SLICE_LIT("a,b=")));
}

Test(scram, a_final_message_must_be_of_this_exchange)
{
    static const char *const finals[] = {
        "c=biws,r=rOprNGfwEbeRWgbNEkqO" NONCE ",p=" PROOF, /* librdkafka's, the only good one */
        "c=biws,r=rOprNGfwEbeRWgbNEkqO,p=" PROOF,
        "c=biws,r=x" NONCE ",p=" PROOF,
        "c=eSws,r=" NONCE ",p=" PROOF,
        "c=biws,r=" NONCE,
        "c=biws,r=" NONCE ",p=AAAA",
        "",
    };
    struct scram_verifier v = verifier(SALT, "pencil");

    for (size_t i = 0; i < ARRAY_LEN(finals); i++) {
        cr_assert(begin(FIRST));
        scram_write_first(&x, &v, SLICE_LIT(OURS), &out);
        cr_assert_eq(scram_read_final(&x, slice_str(finals[i])), i == 0, "%s", finals[i]);
    }
}

Test(scram, plain_and_bearer_messages)
{
    struct slice as, user, secret;

    cr_assert(sasl_read_plain(SLICE_LIT("Ursel\0Kurt\0xipj3plmq"), &as, &user, &secret)); /* RFC 4616, 4 */
    cr_assert(slice_eq(user, SLICE_LIT("Kurt")) && slice_eq(secret, SLICE_LIT("xipj3plmq")));
    cr_assert_not(sasl_read_plain(SLICE_LIT("\0Kurt"), &as, &user, &secret));
    cr_assert(sasl_read_bearer(SLICE_LIT("n,a=ada,\1host=h\1auth=Bearer t.t\1\1"), &out, &secret));
    cr_assert(wrote("ada") && slice_eq(secret, SLICE_LIT("t.t")));
    cr_assert_not(sasl_read_bearer(SLICE_LIT("n,,\1auth=Bearer t\1"), &out, &secret));
    cr_assert_not(sasl_read_bearer(SLICE_LIT("n,,\1auth=Basic t\1\1"), &out, &secret));
    cr_assert_not(sasl_read_bearer(SLICE_LIT("n,,\1\1"), &out, &secret));
}
