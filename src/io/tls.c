/* Loads certificates and settings into a tls_set, which a reload replaces atomically.
 *
 * Sessions resume through tickets, so there is no per-client state. The ticket keys belong to the set, so
 * after a reload every client is verified against the new CA and CRL. */
#include "io/tls.h"

#include <dirent.h>
#include <errno.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <time.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "io/listener.h"
#include "io/principal_rules.h"
#include "io/tls_private.h"

enum { FILE_MAX = 16 << 20, PEER_CHAIN_MAX = 32 << 10, CA_NAMES_MAX = 32 };

#define CIPHERS_1_2 "ECDHE+AESGCM:ECDHE+CHACHA20"

/* A certificate that we present. All fields are owned. */
struct own {
    char *file;
    X509 *leaf;
    STACK_OF(X509) * chain;
    EVP_PKEY *key;
};

struct tls_set {
    _Atomic unsigned refs;
    struct own *own; /* the node's, then those of sni_dir */
    unsigned own_count;
    STACK_OF(X509_INFO) * ca, *crl; /* owned; NULL: none */
    SSL_CTX *clients, *nodes;       /* owned; `nodes` may be NULL */
};

const char *tls_last_error(void)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());

    ERR_clear_error();
    return reason != NULL ? reason : "OpenSSL gives no reason";
}

static bool refuse(struct buf *why, const char *option, const char *value, const char *what)
{
    buf_printf(why, "tls.%s %s: %s", option, value, what);
    ERR_clear_error();
    return false;
}

/* ---- files ---- */

/* Stops OpenSSL from prompting on the terminal. */
static int no_password(char *to, int size, int writing, void *arg)
{
    (void)to;
    (void)size;
    (void)writing;
    (void)arg;
    return -1;
}

static BIO *open_file(const char *option, const char *file, struct buf *why)
{
    struct buf text = {0};
    int err = file_read(file, FILE_MAX, &text);
    BIO *bio = NULL;

    if (err < 0) {
        refuse(why, option, file, err == ERR_TOO_LARGE ? err_text(err) : strerror(errno));
    } else {
        bio = BIO_new(BIO_s_secmem());
        CHECK(bio != NULL);
        BIO_set_mem_eof_return(bio, 0);
        BIO_write(bio, text.data, (int)text.len);
    }
    if (text.data != NULL)
        OPENSSL_cleanse(text.data, text.len);
    buf_fini(&text);
    return bio;
}

/* OpenSSL decodes and caches a certificate's extensions on first use. Do that now, before workers share
 * it. */
static X509 *decoded(X509 *certificate)
{
    if (certificate != NULL)
        (void)X509_get_extension_flags(certificate);
    return certificate;
}

static bool read_chain(struct own *o, const char *option, struct buf *why)
{
    BIO *bio = open_file(option, o->file, why);
    X509 *next;

    if (bio == NULL)
        return false;
    o->chain = sk_X509_new_null();
    while ((next = PEM_read_bio_X509(bio, NULL, no_password, NULL)) != NULL)
        sk_X509_push(o->chain, decoded(next));
    BIO_free(bio);
    if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE)
        return refuse(why, option, o->file, "a certificate in it is corrupt or truncated");
    ERR_clear_error();
    o->leaf = sk_X509_shift(o->chain);
    return o->leaf != NULL || refuse(why, option, o->file, "it holds no certificate in PEM");
}

static bool read_key(struct own *o, const char *option, const char *file, struct buf *why)
{
    BIO *bio = open_file(option, file, why);

    if (bio == NULL)
        return false;
    o->key = PEM_read_bio_PrivateKey(bio, NULL, no_password, NULL);
    BIO_free(bio);
    if (o->key == NULL)
        return refuse(why, option, file, "it holds no private key in PEM without a password");
    if (X509_check_private_key(o->leaf, o->key) != 1)
        return refuse(why, option, file, "the key does not match the certificate");
    return true;
}

static struct own *add_own(struct tls_set *set, char *file_take)
{
    set->own = mem_realloc(set->own, (set->own_count + 1) * sizeof(set->own[0]));
    set->own[set->own_count] = (struct own){.file = file_take};
    return &set->own[set->own_count++];
}

static int is_certificate_file(const struct dirent *e)
{
    size_t len = strlen(e->d_name);

    return e->d_name[0] != '.' && len > 4 && strcmp(e->d_name + len - 4, ".crt") == 0;
}

static bool read_sni_dir(struct tls_set *set, const char *dir, struct buf *why)
{
    struct dirent **names;
    int count = scandir(dir, &names, is_certificate_file, alphasort);
    bool ok = true;

    if (count < 0)
        return refuse(why, "sni_dir", dir, strerror(errno));
    for (int i = 0; i < count; i++) {
        const char *name = names[i]->d_name;

        if (ok) {
            struct own *o = add_own(set, mem_printf("%s/%s", dir, name));
            char *key = mem_printf("%s/%.*s.key", dir, (int)strlen(name) - 4, name);

            ok = read_chain(o, "sni_dir", why) && read_key(o, "sni_dir", key, why);
            mem_free(key);
        }
        free(names[i]);
    }
    free(names);
    return ok;
}

/* Reads the tls.ca file, or with `lists` the tls.crl file. */
static bool read_trust(const char *file, bool lists, STACK_OF(X509_INFO) * *ret, struct buf *why)
{
    const char *option = lists ? "crl" : "ca";
    BIO *bio = open_file(option, file, why);

    if (bio == NULL)
        return false;
    *ret = PEM_X509_INFO_read_bio(bio, NULL, no_password, NULL);
    BIO_free(bio);
    if (*ret == NULL)
        return refuse(why, option, file, "it is corrupt or truncated");
    for (int i = 0; i < sk_X509_INFO_num(*ret); i++)
        (void)decoded(sk_X509_INFO_value(*ret, i)->x509);
    for (int i = 0; i < sk_X509_INFO_num(*ret); i++) {
        const X509_INFO *info = sk_X509_INFO_value(*ret, i);

        if (lists ? info->crl != NULL : info->x509 != NULL)
            return true;
    }
    return refuse(why, option, file,
                  lists ? "it holds no revocation list in PEM" : "it holds no certificate in PEM");
}

static bool read_files(struct tls_set *set, const struct tls_options *o, struct buf *why)
{
    struct own *node = add_own(set, mem_strdup(o->certificate));

    return read_chain(node, "certificate", why) &&
           read_key(node, "key", o->key[0] != '\0' ? o->key : o->certificate, why) &&
           (o->sni_dir[0] == '\0' || read_sni_dir(set, o->sni_dir, why)) &&
           (o->ca[0] == '\0' || read_trust(o->ca, false, &set->ca, why)) &&
           (o->crl[0] == '\0' || read_trust(o->crl, true, &set->crl, why));
}

/* ---- contexts ---- */

static bool names_host(X509 *certificate, const char *host)
{
    return X509_check_ip_asc(certificate, host, 0) == 1 ||
           X509_check_host(certificate, host, 0, 0, NULL) == 1;
}

/* SNI (RFC 6066, 3). An unmatched name gets the node's certificate, and the client decides. */
static int choose_certificate(SSL *ssl, void *arg)
{
    const struct tls_set *set = arg;
    const char *host = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);

    for (unsigned i = 1; host != NULL && i < set->own_count; i++) {
        const struct own *o = &set->own[i];

        if (names_host(o->leaf, host)) {
            SSL_certs_clear(ssl);
            return SSL_use_cert_and_key(ssl, o->leaf, o->key, o->chain, 1);
        }
    }
    return 1;
}

/* OpenSSL accepts a certificate without extended key usage for any purpose, and clients often have one. */
static bool is_for_servers(X509 *certificate)
{
    return (X509_get_extension_flags(certificate) & EXFLAG_XKUSAGE) != 0 &&
           (X509_get_extended_key_usage(certificate) & XKU_SSL_SERVER) != 0;
}

/* OpenSSL ends a chain at the first certificate of tls.ca. If that is an intermediate CA, this looks
 * it up in tls.crl, and then its issuers as far as tls.ca has them. */
static bool is_revoked_anchor(X509_STORE_CTX *store, X509 *ca, unsigned levels)
{
    STACK_OF(X509_CRL) *lists = X509_STORE_CTX_get1_crls(store, X509_get_issuer_name(ca));
    X509 *issuer = NULL;
    bool revoked = false;

    for (int i = 0; i < sk_X509_CRL_num(lists); i++)
        revoked |= X509_CRL_get0_by_cert(sk_X509_CRL_value(lists, i), NULL, ca) == 1;
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    if (!revoked && levels > 0 && !(X509_get_extension_flags(ca) & EXFLAG_SS) &&
        X509_STORE_CTX_get1_issuer(&issuer, store, ca) == 1) {
        revoked = is_revoked_anchor(store, issuer, levels - 1);
        X509_free(issuer);
    }
    return revoked;
}

/* What OpenSSL reports for a certificate whose issuer is not part of the chain. */
static bool lacks_crl_issuer(int error)
{
    return error == X509_V_ERR_UNABLE_TO_GET_CRL || error == X509_V_ERR_UNABLE_TO_GET_CRL_ISSUER ||
           error == X509_V_ERR_CRL_SIGNATURE_FAILURE || error == X509_V_ERR_DIFFERENT_CRL_SCOPE;
}

static int verify_chain(int ok, X509_STORE_CTX *store)
{
    enum { LEVELS_MAX = 16 }; /* cross-signed CAs can form a cycle */
    STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(store);
    int depth = X509_STORE_CTX_get_error_depth(store);

    if (depth == 0 || depth != sk_X509_num(chain) - 1 ||
        (!ok && !lacks_crl_issuer(X509_STORE_CTX_get_error(store))))
        return ok;
    ok = !is_revoked_anchor(store, sk_X509_value(chain, depth), LEVELS_MAX);
    X509_STORE_CTX_set_error(store, ok ? X509_V_OK : X509_V_ERR_CERT_REVOKED);
    ERR_clear_error(); /* a failed signature check would make SSL_get_error fail the handshake */
    return ok;
}

static int verify_node(int ok, X509_STORE_CTX *store)
{
    ok = verify_chain(ok, store);
    if (!ok || X509_STORE_CTX_get_error_depth(store) != 0 ||
        is_for_servers(X509_STORE_CTX_get_current_cert(store)))
        return ok;
    X509_STORE_CTX_set_error(store, X509_V_ERR_INVALID_PURPOSE);
    return 0;
}

/* OpenSSL keeps the ciphers of TLS 1.3 in a list of their own. */
static bool set_ciphers(SSL_CTX *ctx, const char *ciphers)
{
    struct buf lists[2] = {{0}, {0}};
    bool ok;

    for (const char *p = ciphers; *p != '\0'; p += strspn(p, ":, ")) {
        size_t len = strcspn(p, ":, ");
        struct buf *list = &lists[strncmp(p, "TLS_", 4) == 0];

        buf_printf(list, "%s%.*s", list->len == 0 ? "" : ":", (int)len, p);
        p += len;
    }
    buf_put_str(&lists[0], lists[0].len == 0 ? CIPHERS_1_2 : "");
    buf_put_str(&lists[1], lists[1].len == 0 ? CIPHERS_1_3 : "");
    buf_put_u8(&lists[0], 0);
    buf_put_u8(&lists[1], 0);
    ok = SSL_CTX_set_cipher_list(ctx, (char *)lists[0].data) == 1 &&
         SSL_CTX_set_ciphersuites(ctx, (char *)lists[1].data) == 1;
    buf_fini(&lists[0]);
    buf_fini(&lists[1]);
    return ok;
}

static void set_trust(SSL_CTX *ctx, const struct tls_set *set)
{
    X509_STORE *store = SSL_CTX_get_cert_store(ctx);

    for (int i = 0; i < sk_X509_INFO_num(set->ca); i++) {
        X509 *ca = sk_X509_INFO_value(set->ca, i)->x509;

        if (ca != NULL)
            X509_STORE_add_cert(store, ca);
        /* Clients choose a certificate by these CA names; too many would not fit in a hello. */
        if (ca != NULL && sk_X509_INFO_num(set->ca) <= CA_NAMES_MAX)
            SSL_CTX_add_client_CA(ctx, ca);
    }
    for (int i = 0; i < sk_X509_INFO_num(set->crl); i++) {
        X509_CRL *list = sk_X509_INFO_value(set->crl, i)->crl;

        if (list != NULL)
            X509_STORE_add_crl(store, list);
    }
    /* An intermediate CA in tls.ca is trusted as it stands, without its root. */
    X509_STORE_set_flags(store,
                         X509_V_FLAG_PARTIAL_CHAIN |
                             (set->crl != NULL ? X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL : 0));
}

static void set_io_options(SSL_CTX *ctx, bool kernel)
{
    /* All our protocols are framed, so truncation is detected even without close_notify. */
    SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION |
                                 SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA |
                                 SSL_OP_IGNORE_UNEXPECTED_EOF | (kernel ? SSL_OP_ENABLE_KTLS : 0));
    SSL_CTX_set_mode(ctx,
                     SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    /* A flood of key updates must not keep a worker inside one read. */
    SSL_CTX_clear_mode(ctx, SSL_MODE_AUTO_RETRY);
    SSL_CTX_set_read_ahead(ctx, 1);
}

static bool make_context(struct tls_set *set, const struct tls_options *o, SSL_CTX **ret, struct buf *why)
{
    SSL_CTX *ctx = *ret = SSL_CTX_new(TLS_method());

    if (ctx == NULL)
        return refuse(why, "certificate", o->certificate, tls_last_error());
    SSL_CTX_set_min_proto_version(ctx, o->only_1_3 ? TLS1_3_VERSION : TLS1_2_VERSION);
    set_io_options(ctx, o->kernel);
    SSL_CTX_set_max_cert_list(ctx, PEER_CHAIN_MAX);
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_session_id_context(ctx, (const unsigned char *)"gomsg", 5);
    set_trust(ctx, set);
    if (!set_ciphers(ctx, o->ciphers))
        return refuse(why, "ciphers", o->ciphers, "OpenSSL knows none of them (openssl ciphers)");
    /* Try each certificate to detect weak keys. The node's is set last and stays as the default. */
    for (unsigned i = set->own_count; i-- > 0;) {
        const struct own *own = &set->own[i];
        SSL *trial = i == 0 ? NULL : SSL_new(ctx);
        int ok = i == 0 ? SSL_CTX_use_cert_and_key(ctx, own->leaf, own->key, own->chain, 1)
                        : trial != NULL && SSL_use_cert_and_key(trial, own->leaf, own->key, own->chain, 1);

        SSL_free(trial);
        if (ok != 1)
            return refuse(why, i == 0 ? "certificate" : "sni_dir", own->file, tls_last_error());
    }
    return true;
}

static const int verify[] = {
    [TLS_CLIENTS_NONE] = SSL_VERIFY_NONE,
    [TLS_CLIENTS_OPTIONAL] = SSL_VERIFY_PEER,
    [TLS_CLIENTS_REQUIRED] = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
};

static bool make_contexts(struct tls_set *set, const struct tls_options *o, struct buf *why)
{
    if (!make_context(set, o, &set->clients, why))
        return false;
    SSL_CTX_set_verify(set->clients, verify[o->clients], verify_chain);
    SSL_CTX_set_num_tickets(set->clients, 1);
    SSL_CTX_set_cert_cb(set->clients, choose_certificate, set);
    if (!o->nodes)
        return true;
    if (!is_for_servers(set->own[0].leaf))
        return refuse(why, "certificate", o->certificate,
                      "with cluster.tls it must have the extended key usage serverAuth, which distinguishes "
                      "nodes from clients");
    if (!make_context(set, o, &set->nodes, why))
        return false;
    SSL_CTX_set_verify(set->nodes, verify[TLS_CLIENTS_REQUIRED], verify_node);
    SSL_CTX_set_purpose(set->nodes, X509_PURPOSE_SSL_SERVER);
    SSL_CTX_set_min_proto_version(set->nodes, TLS1_3_VERSION);
    SSL_CTX_set_num_tickets(set->nodes, 0);
    return true;
}

/* ---- sets ---- */

void tls_set_unref(struct tls_set *set)
{
    if (set == NULL || atomic_fetch_sub_explicit(&set->refs, 1, memory_order_acq_rel) != 1)
        return;
    SSL_CTX_free(set->clients);
    SSL_CTX_free(set->nodes);
    sk_X509_INFO_pop_free(set->ca, X509_INFO_free);
    sk_X509_INFO_pop_free(set->crl, X509_INFO_free);
    for (unsigned i = 0; i < set->own_count; i++) {
        mem_free(set->own[i].file);
        X509_free(set->own[i].leaf);
        sk_X509_pop_free(set->own[i].chain, X509_free);
        EVP_PKEY_free(set->own[i].key);
    }
    mem_free(set->own);
    mem_free(set);
}

static struct tls_set *current_set(struct tls *tls)
{
    struct tls_set *set;

    mutex_lock(&tls->lock);
    set = tls->set;
    atomic_fetch_add_explicit(&set->refs, 1, memory_order_relaxed);
    mutex_unlock(&tls->lock);
    return set;
}

int tls_reload(struct tls *tls, struct buf *why)
{
    struct tls_set *set = mem_zalloc(sizeof(*set)), *former;
    bool ok;

    atomic_init(&set->refs, 1);
    ERR_clear_error();
    ok = read_files(set, &tls->options, why) && make_contexts(set, &tls->options, why);
    atomic_store(&tls->stale, !ok);
    if (!ok) {
        tls_set_unref(set);
        return ERR_INVALID;
    }
    mutex_lock(&tls->lock);
    former = tls->set;
    tls->set = set;
    mutex_unlock(&tls->lock);
    tls_set_unref(former);
    return 0;
}

int tls_new(const struct tls_options *options, struct tls **ret, struct buf *why)
{
    struct tls *tls = mem_zalloc(sizeof(*tls));
    int err;

    tls->options = *options;
    mutex_init(&tls->lock);
    tls->principal_rules = principal_rules_new(options->principal_rules, why);
    err = tls->principal_rules == NULL ? ERR_INVALID : tls_reload(tls, why);
    if (err < 0)
        tls_free(tls);
    else
        *ret = tls;
    return err;
}

struct tls *tls_new_psk(bool kernel) NO_THREAD_SAFETY_ANALYSIS
{
    enum { HANDSHAKE_MS = 10000, READ_AHEAD_BYTES = 128 << 10 };
    struct tls *tls = mem_zalloc(sizeof(*tls));

    tls->options.handshake_timeout_ms = HANDSHAKE_MS;
    mutex_init(&tls->lock);
    tls->set = mem_zalloc(sizeof(*tls->set));
    atomic_init(&tls->set->refs, 1);
    tls->set->nodes = tls_psk_context();
    set_io_options(tls->set->nodes, kernel);
    SSL_CTX_set_default_read_buffer_len(tls->set->nodes, READ_AHEAD_BYTES);
    return tls;
}

void tls_free(struct tls *tls)
{
    if (tls == NULL)
        return;
    mutex_lock(&tls->lock);
    tls_set_unref(tls->set);
    mutex_unlock(&tls->lock);
    mutex_fini(&tls->lock);
    principal_rules_free(tls->principal_rules);
    mem_free(tls);
}

/* A resumed session skips verification. The session id context therefore differs by mode, so that a ticket
 * from a listener that asks for no certificate is not valid on one that requires it. */
static bool apply_listener_policy(struct tls_conn *t)
{
    const struct listener_policy *p = conn_listener_policy(&t->conn->pub);

    if (p == NULL || p->certificate == 0)
        return true;
    SSL_set_verify(t->ssl, verify[p->certificate - 1], verify_chain);
    return SSL_set_session_id_context(t->ssl, &p->certificate, sizeof(p->certificate)) == 1;
}

bool tls_session_begin(struct tls_conn *t)
{
    t->set = current_set(t->tls);
    t->ssl = SSL_new(t->use == TLS_FOR_CLIENTS ? t->set->clients : t->set->nodes);
    if (t->ssl == NULL)
        return false;
    tls_psk_begin(t);
    return SSL_set_fd(t->ssl, t->conn->fd) == 1 && apply_listener_policy(t);
}

/* ---- monitoring ---- */

static int64_t seconds_of(const ASN1_TIME *time)
{
    struct tm tm;

    return time != NULL && ASN1_TIME_to_tm(time, &tm) == 1 ? timegm(&tm) : 0;
}

static void name_text(const X509_NAME *name, char *text, size_t size)
{
    BIO *bio = BIO_new(BIO_s_mem());
    int len;

    CHECK(bio != NULL);
    X509_NAME_print_ex(bio, name, 0, XN_FLAG_RFC2253); /* escapes all that is not printable ASCII */
    len = BIO_read(bio, text, (int)size - 1);
    text[MAX_OF(len, 0)] = '\0';
    BIO_free(bio);
}

struct listing {
    tls_certificate_fn *fn;
    void *arg;
};

static void emit_cert(const struct listing *l, const char *role, const char *file, const X509 *x)
{
    const ASN1_INTEGER *serial = X509_get0_serialNumber(x);
    struct tls_certificate c = {
        .role = role,
        .file = file,
        .not_before_s = seconds_of(X509_get0_notBefore(x)),
        .not_after_s = seconds_of(X509_get0_notAfter(x)),
    };

    name_text(X509_get_subject_name(x), c.subject, sizeof(c.subject));
    for (size_t i = 0; i < (size_t)ASN1_STRING_length(serial) && 2 * i + 2 < sizeof(c.serial); i++)
        snprintf(c.serial + 2 * i, 3, "%02X", ASN1_STRING_get0_data(serial)[i]);
    l->fn(l->arg, &c);
}

/* CRLs are listed too, because an expired CRL rejects every certificate of its CA. */
static void emit_crl(const struct listing *l, const char *file, const X509_CRL *list)
{
    struct tls_certificate c = {
        .role = "crl",
        .file = file,
        .not_before_s = seconds_of(X509_CRL_get0_lastUpdate(list)),
        .not_after_s = seconds_of(X509_CRL_get0_nextUpdate(list)),
    };

    name_text(X509_CRL_get_issuer(list), c.subject, sizeof(c.subject));
    if (c.not_after_s != 0)
        l->fn(l->arg, &c);
}

void tls_each_certificate(struct tls *tls, tls_certificate_fn *fn, void *arg)
{
    const struct listing l = {fn, arg};
    struct tls_set *set = current_set(tls);

    for (unsigned i = 0; i < set->own_count; i++) {
        const struct own *o = &set->own[i];

        emit_cert(&l, i == 0 ? "node" : "sni", o->file, o->leaf);
        for (int k = 0; k < sk_X509_num(o->chain); k++)
            emit_cert(&l, "chain", o->file, sk_X509_value(o->chain, k));
    }
    for (int i = 0; i < sk_X509_INFO_num(set->ca); i++)
        if (sk_X509_INFO_value(set->ca, i)->x509 != NULL)
            emit_cert(&l, "ca", tls->options.ca, sk_X509_INFO_value(set->ca, i)->x509);
    for (int i = 0; i < sk_X509_INFO_num(set->crl); i++)
        if (sk_X509_INFO_value(set->crl, i)->crl != NULL)
            emit_crl(&l, tls->options.crl, sk_X509_INFO_value(set->crl, i)->crl);
    tls_set_unref(set);
}

bool tls_names_host(struct tls *tls, const char *host, bool sni)
{
    struct tls_set *set = current_set(tls);
    bool names = false;

    for (unsigned i = 0; i < (sni ? set->own_count : 1); i++)
        names = names || names_host(set->own[i].leaf, host);
    tls_set_unref(set);
    return names;
}

void tls_get_stats(struct tls *tls, struct tls_stats *ret)
{
    *ret = (struct tls_stats){
        .full = atomic_load(&tls->full),
        .resumed = atomic_load(&tls->resumed),
        .failed = atomic_load(&tls->failed),
        .in_kernel = atomic_load(&tls->in_kernel),
        .stale = atomic_load(&tls->stale),
    };
}
