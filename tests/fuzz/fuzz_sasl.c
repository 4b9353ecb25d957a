/* What a stranger may send to log in, and files of keys: no input may crash a reader, and none logs in. An
 * input is one message, or for SCRAM two with a line feed between them. */
#include "base/check.h"
#include "sasl/base64.h"
#include "sasl/scram.h"
#include "sasl/jwt.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void as_scram(struct slice input, enum sasl_mechanism m)
{
    struct scram_verifier v = {.mechanism = m, .iterations = SCRAM_ITERATIONS_MIN, .salt_len = 4};
    struct scram_exchange x = {.mechanism = m};
    struct slice first = input;
    struct buf out = {0};

    (void)sasl_split(&input, '\n', &first);
    if (scram_read_first(&x, first)) {
        scram_write_first(&x, &v, SLICE_LIT("ours"), &out);
        CHECK(!scram_read_final(&x, input) || !scram_proof_ok(&x, &v));
    }
    scram_exchange_fini(&x);
    buf_clear(&out);
    if (scram_verifier_read(&v, m, input))
        scram_verifier_put(&out, &v);
    buf_fini(&out);
}

static void as_token(struct slice token)
{
    /* The public key of RFC 8037, A.2. */
    const struct slice set = SLICE_LIT("{\"keys\":[{\"kty\":\"OKP\",\"crv\":\"Ed25519\","
                                       "\"x\":\"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo\"}]}");
    const struct token_rules rules = {"", "", "sub"};
    struct token_keys *keys = NULL;
    struct buf user = {0};
    int64_t expires_ms;

    CHECK(token_keys_read(set, &keys) == NULL);
    CHECK(token_check(keys, &rules, token, 0, &user, &expires_ms) != NULL);
    token_keys_unref(keys);
    buf_fini(&user);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice input = slice_of(data, size), as, user, secret;
    struct buf bytes = {0}, text = {0};
    struct token_keys *keys;

    as_scram(input, SASL_SCRAM_SHA_256);
    as_scram(input, SASL_SCRAM_SHA_512);
    if (sasl_read_plain(input, &as, &user, &secret))
        CHECK(as.len + user.len + secret.len + 2 == size);
    as_token(sasl_read_bearer(input, &bytes, &secret) ? secret : input);
    if (token_keys_read(input, &keys) == NULL)
        token_keys_unref(keys);
    buf_clear(&bytes);
    if (base64_read(&bytes, input, BASE64_PADDED)) {
        base64_put(&text, buf_slice(&bytes));
        CHECK(slice_eq(buf_slice(&text), input));
    }
    buf_fini(&bytes);
    buf_fini(&text);
    return 0;
}
