/* SCRAM server and client (RFC 5802) with SHA-256 (RFC 7677) and SHA-512, without channel binding. Names and
 * passwords are raw bytes, without SASLprep, as in Kafka and its clients.
 *
 *   scram_read_first -> scram_write_first -> scram_read_final -> scram_proof_ok -> scram_write_final
 *
 * Pure; any thread. */
#ifndef GM_SASL_SCRAM_H
#define GM_SASL_SCRAM_H

#include "sasl/sasl.h"

enum {
    SCRAM_KEY_MAX = 64,
    SCRAM_SALT_MAX = 128,
    SCRAM_ITERATIONS_MIN = 4096, /* RFC 7677, 4; both bounds are Kafka's */
    SCRAM_ITERATIONS_MAX = 16384,
};

/* The stored credential. It can verify a client, but is not enough to impersonate one. */
struct scram_verifier {
    enum sasl_mechanism mechanism;
    uint32_t iterations;
    size_t salt_len;
    uint8_t salt[SCRAM_SALT_MAX];
    uint8_t stored_key[SCRAM_KEY_MAX], server_key[SCRAM_KEY_MAX];
};

size_t scram_key_size(enum sasl_mechanism m);
/* Both fill in the keys. scram_derive deliberately takes milliseconds, so do not call it on a worker. */
void scram_derive(struct scram_verifier *v, struct slice password);
void scram_derive_salted(struct scram_verifier *v, const uint8_t *salted_password);
bool scram_password_ok(const struct scram_verifier *v, struct slice password); /* equally slow */

/* As bytes: be32 iterations, lslice salt, stored key, server key. */
void scram_verifier_put(struct buf *out, const struct scram_verifier *v);
bool scram_verifier_read(struct scram_verifier *ret, enum sasl_mechanism m, struct slice bytes);

/* Zero-initialize and set `mechanism`. All buffers are owned. */
struct scram_exchange {
    enum sasl_mechanism mechanism;
    struct buf user;
    struct buf header; /* GS2 header, repeated in client-final */
    struct buf nonce;  /* the client's, then ours */
    size_t client_nonce_len;
    struct buf auth_message; /* AuthMessage */
    struct buf proof;
};
void scram_exchange_fini(struct scram_exchange *x);

/* False: malformed, or the client wants to act as another user. */
bool scram_read_first(struct scram_exchange *x, struct slice message);
/* Writes server-first with the salt and iterations of `v`. `nonce` must be fresh, printable and
 * comma-free. */
void scram_write_first(struct scram_exchange *x, const struct scram_verifier *v, struct slice nonce,
                       struct buf *out);
/* False: the message is malformed or belongs to another exchange. */
bool scram_read_final(struct scram_exchange *x, struct slice message);
/* Whether the client knows the password of `v`; in constant time. */
bool scram_proof_ok(const struct scram_exchange *x, const struct scram_verifier *v);
void scram_write_final(const struct scram_exchange *x, const struct scram_verifier *v, struct buf *out);

/* The client's side; each appends its message to `out`. `nonce` is as above. */
void scram_client_first(struct scram_exchange *x, struct slice user, struct slice nonce, struct buf *out);
/* False: the challenge is malformed, of another exchange, or asks for too few or too many iterations. */
bool scram_client_final(struct scram_exchange *x, struct slice challenge, struct slice password,
                        struct buf *out);
/* Whether the server's last message shows that it knows the password. */
bool scram_client_verify(const struct scram_exchange *x, struct slice outcome);

#endif
