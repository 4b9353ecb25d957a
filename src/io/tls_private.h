/* Internals shared by the files tls*.c, the only ones that use OpenSSL's types. */
#ifndef GM_IO_TLS_PRIVATE_H
#define GM_IO_TLS_PRIVATE_H

#include <openssl/err.h>
#include <openssl/ssl.h>

#include "io/internal.h"
#include "io/tls.h"

#define CIPHERS_1_3 "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"

struct tls_key {
    char identity[32]; /* empty: there is no key */
    uint8_t bytes[32];
};

struct tls_set; /* the result of loading the files once */

struct tls {
    struct tls_options options;
    struct principal_rules *principal_rules; /* owned */
    struct mutex lock;
    struct tls_set *set GUARDED_BY(lock); /* refcounted */
    struct tls_key key GUARDED_BY(lock);  /* pre-shared */
    struct tls *also_accepts;             /* borrowed; tls_accept_keys_of */
    _Atomic uint64_t full, resumed, failed, in_kernel;
    _Atomic bool stale;
};

/* TLS state of one connection. */
struct tls_conn {
    struct conn_impl *conn; /* borrowed; NULL while moving between workers */
    struct tls *tls;        /* borrowed */
    struct tls_set *set;    /* refcounted; set together with `ssl` */
    SSL *ssl;               /* owned; NULL until the first byte of a hello is there */
    enum tls_use use;
    bool dialled;
    bool established;
    bool kernel_sends;     /* kTLS encrypts writes to the socket */
    bool read_waits;       /* reading is blocked on a write; the read watcher is off */
    bool write_begun;      /* a record is partially written */
    bool more_follows;     /* another record follows the one that is being written */
    bool socket_ended;     /* a read of the socket returned 0 */
    bool ended;            /* the peer sent EOF */
    int error;             /* the errno that broke the session; 0: none */
    char *failure;         /* owned; OpenSSL's error text, or NULL */
    struct list unread;    /* in worker->unread */
    struct list handshake; /* in worker->handshakes */
};

/* tls.c */
/* Sets t->ssl and t->set. Returns false if out of memory. */
bool tls_session_begin(struct tls_conn *t);
void tls_set_unref(struct tls_set *set); /* NULL is fine */
/* Returns this thread's oldest OpenSSL error as a static string, and clears the error queue. */
const char *tls_last_error(void);

/* tls_psk.c */
SSL_CTX *tls_psk_context(void);
void tls_psk_begin(struct tls_conn *t); /* for every new session */

/* tls_read_write.c */
struct tls_conn *tls_conn_new(struct tls *tls, enum tls_use use);
/* After the handshake: replaces OpenSSL's socket BIO, unless kTLS needs it. */
void tls_use_own_bio(struct tls_conn *t);
/* Sets `error` and `failure` after a fatal OpenSSL error. */
void tls_set_failure(struct tls_conn *t, int ssl_error);

/* tls_handshake.c */
void tls_handshake_leave(struct tls_conn *t); /* releases its handshake slot */

/* SSL_get_error would attribute stale errors in the thread's queue to this connection. */
static inline void tls_clear_errors(void)
{
    if (ERR_peek_error() != 0)
        ERR_clear_error();
}

#endif
