/* What tls.c, tls_handshake.c and tls_record.c share: the only files that see OpenSSL's types. */
#ifndef GM_IO_TLS_PRIVATE_H
#define GM_IO_TLS_PRIVATE_H

#include <openssl/err.h>
#include <openssl/ssl.h>

#include "io/internal.h"
#include "io/tls.h"

struct tls_set; /* all that one reading of the files gave */

struct tls {
    struct tls_options options;
    struct mutex lock;
    struct tls_set *set GUARDED_BY(lock); /* counted */
    _Atomic uint64_t full, resumed, failed, in_kernel;
    _Atomic bool stale;
};

/* The TLS of one connection. */
struct tls_conn {
    struct conn_impl *conn; /* borrowed; NULL between two workers */
    struct tls *tls;        /* borrowed */
    struct tls_set *set;    /* counted, beside `ssl` */
    SSL *ssl;               /* owned; NULL until the first byte of a hello is there */
    enum tls_use use;
    bool dialled;
    bool established;
    bool kernel_sends;   /* what is written to the socket is encrypted there */
    bool read_waits;     /* OpenSSL reads on when it has written; the read watcher is off */
    bool write_begun;    /* a record is partly in the socket */
    bool ended;          /* the peer sends no more */
    int error;           /* the errno that broke the session; 0: none */
    char *failure;       /* owned: OpenSSL's words for it; may be NULL */
    struct list unread;  /* in worker->unread */
    struct list shaking; /* in worker->handshakes */
};

/* tls.c */
/* Gives t its `ssl` and `set`. False: out of memory. */
bool tls_session_begin(struct tls_conn *t);
void tls_set_unref(struct tls_set *set); /* NULL is fine */
/* The reason for the oldest of this thread's errors, which are then forgotten. Static. */
const char *tls_last_error(void);

/* tls_record.c */
struct tls_conn *tls_conn_new(struct tls *tls, enum tls_use use);
/* After a call of OpenSSL that failed for good: sets `error` and `failure`. */
void tls_note_failure(struct tls_conn *t, int ssl_error);

/* tls_handshake.c */
void tls_handshake_leave(struct tls_conn *t); /* it no longer counts as under way */

/* SSL_get_error takes what others left in the thread's queue for the connection's own. */
static inline void tls_forget_errors(void)
{
    if (ERR_peek_error() != 0)
        ERR_clear_error();
}

#endif
