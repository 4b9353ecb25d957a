/* Creates a CA and issues certificates. Keys use the curve P-256, which every client supports and which signs
 * quickly. Only node certificates have serverAuth; the bus uses that to distinguish nodes from clients. */
#include "ctl/certificate_authority.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "ctl/command_line.h"

enum { CA_DAYS = 3650, LEAF_DAYS = 730, CLOCK_SKEW_S = 3600, COMMON_NAME_MAX = 64 };

enum kind { AUTHORITY, NODE, CLIENT };

struct pair { /* owned */
    X509 *certificate;
    EVP_PKEY *key;
};

static void pair_fini(struct pair *p)
{
    X509_free(p->certificate);
    EVP_PKEY_free(p->key);
}

static bool complain(const char *what, const char *why)
{
    fprintf(stderr, "gomsgctl: %s: %s\n", what, why);
    return false;
}

/* ---- files ---- */

/* Writes a temporary file and renames it, so that a reloading node never reads a partial file. */
static bool save(const char *dir, const char *name, const struct pair *p, bool key)
{
    char *path = mem_printf("%s/%s.%s", dir, name, key ? "key" : "crt");
    char *temporary = mem_printf("%s.XXXXXX", path);
    int fd = mkostemp(temporary, O_CLOEXEC); /* mode 0600 */
    FILE *f = fd < 0 ? NULL : fdopen(fd, "w");
    bool ok = f != NULL &&
              (key ? PEM_write_PrivateKey(f, p->key, NULL, NULL, 0, NULL, NULL)
                   : fchmod(fd, 0644) == 0 && PEM_write_X509(f, p->certificate)) &&
              fflush(f) == 0 && fsync(fd) == 0 && rename(temporary, path) == 0;

    if (!ok)
        complain(path, strerror(errno));
    if (!ok && fd >= 0)
        unlink(temporary);
    if (f != NULL)
        fclose(f);
    mem_free(temporary);
    mem_free(path);
    return ok;
}

/* A missing file leaves its member NULL. */
static struct pair load(const char *dir, const char *name)
{
    struct pair p = {0};

    for (int key = 0; key < 2; key++) {
        char *path = mem_printf("%s/%s.%s", dir, name, key ? "key" : "crt");
        FILE *f = fopen(path, "re");

        if (f != NULL && key)
            p.key = PEM_read_PrivateKey(f, NULL, NULL, NULL);
        else if (f != NULL)
            p.certificate = PEM_read_X509(f, NULL, NULL, NULL);
        if (f != NULL)
            fclose(f);
        mem_free(path);
    }
    return p;
}

/* ---- certificates ---- */

static bool extend(X509 *x, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX ctx = {0};
    X509_EXTENSION *e;
    bool ok;

    X509V3_set_ctx(&ctx, issuer, x, NULL, NULL, 0);
    e = X509V3_EXT_conf_nid(NULL, &ctx, nid, value);
    ok = e != NULL && X509_add_ext(x, e, -1);
    X509_EXTENSION_free(e);
    return ok;
}

static bool describe(X509 *x, const char *common_name, enum kind kind)
{
    BIGNUM *serial = BN_new();
    bool ok = serial != NULL && BN_rand(serial, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
              BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(x)) != NULL;

    BN_free(serial);
    return ok && X509_set_version(x, X509_VERSION_3) &&
           X509_gmtime_adj(X509_getm_notBefore(x), -CLOCK_SKEW_S) != NULL &&
           X509_time_adj_ex(X509_getm_notAfter(x), kind == AUTHORITY ? CA_DAYS : LEAF_DAYS, 0, NULL) !=
               NULL &&
           X509_NAME_add_entry_by_NID(X509_get_subject_name(x), NID_commonName, MBSTRING_UTF8,
                                      (const unsigned char *)common_name, -1, -1, 0);
}

/* Self-signed if `ca` is NULL. `hosts` is in OpenSSL's syntax: "DNS:a,IP:::1". */
static bool make(const struct pair *ca, enum kind kind, const char *common_name, const char *hosts,
                 struct pair *ret)
{
    X509 *x = ret->certificate = X509_new(), *issuer = ca != NULL ? ca->certificate : x;
    bool ok;

    ret->key = EVP_EC_gen("P-256");
    ok = x != NULL && ret->key != NULL && describe(x, common_name, kind) && X509_set_pubkey(x, ret->key) &&
         X509_set_issuer_name(x, X509_get_subject_name(issuer)) &&
         extend(x, issuer, NID_subject_key_identifier, "hash");
    if (kind == AUTHORITY)
        ok = ok && extend(x, issuer, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") &&
             extend(x, issuer, NID_key_usage, "critical,keyCertSign,cRLSign");
    else
        ok = ok && extend(x, issuer, NID_basic_constraints, "critical,CA:FALSE") &&
             extend(x, issuer, NID_key_usage, "critical,digitalSignature") &&
             extend(x, issuer, NID_authority_key_identifier, "keyid") &&
             extend(x, issuer, NID_ext_key_usage, kind == NODE ? "serverAuth,clientAuth" : "clientAuth") &&
             (kind != NODE || extend(x, issuer, NID_subject_alt_name, hosts));
    ok = ok && X509_sign(x, ca != NULL ? ca->key : ret->key, EVP_sha256()) > 0;
    return ok || complain(common_name, ERR_error_string(ERR_get_error(), NULL));
}

static bool is_host_name(const char *host)
{
    const char *rest = strncmp(host, "*.", 2) == 0 ? host + 2 : host;

    return rest[0] != '\0' && rest[strspn(rest, "abcdefghijklmnopqrstuvwxyz"
                                                "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._")] == '\0';
}

/* Lists loopback and `hosts` as a NUL-terminated string. */
static bool list_hosts(int count, char *const *hosts, struct buf *out)
{
    buf_put_str(out, "DNS:localhost,IP:127.0.0.1,IP:::1");
    for (int i = 0; i < count; i++) {
        struct in6_addr unused;
        bool address =
            inet_pton(AF_INET, hosts[i], &unused) == 1 || inet_pton(AF_INET6, hosts[i], &unused) == 1;

        if (!address && !is_host_name(hosts[i]))
            return complain(hosts[i], "a host must be a name or an address, without a port");
        buf_printf(out, ",%s:%s", address ? "IP" : "DNS", hosts[i]);
    }
    buf_put_u8(out, 0);
    return true;
}

static bool issue(const char *dir, const struct pair *ca, enum kind kind, const char *name, const char *hosts)
{
    struct pair p = {0};
    bool ok = make(ca, kind, name, hosts, &p) && save(dir, name, &p, true) && save(dir, name, &p, false);

    pair_fini(&p);
    return ok;
}

/* ---- subcommands ---- */

bool authority_init(const char *dir, int host_count, char *const *hosts)
{
    struct pair ca = load(dir, "ca");
    struct buf names = {0};
    char own[256] = "", title[COMMON_NAME_MAX];
    bool ok = ca.certificate == NULL && ca.key == NULL;

    if (!ok)
        complain(dir, "a CA already exists; add certificates with gomsgctl tls node or tls client");
    ok = ok && list_hosts(host_count, hosts, &names);
    if (ok && gethostname(own, sizeof(own) - 1) == 0 && is_host_name(own)) {
        names.len--;
        buf_printf(&names, ",DNS:%s", own);
        buf_put_u8(&names, 0);
    }
    /* While one CA replaces another both are trusted, and must differ in name. */
    snprintf(title, sizeof(title), "GoMsg CA %08x", arc4random());
    ok = ok && (file_make_dirs(dir) == 0 || complain(dir, strerror(errno))) &&
         make(NULL, AUTHORITY, title, NULL, &ca) && issue(dir, &ca, NODE, "node", (char *)names.data) &&
         issue(dir, &ca, CLIENT, "client", NULL) && save(dir, "ca", &ca, true) && save(dir, "ca", &ca, false);
    buf_fini(&names);
    pair_fini(&ca);
    return ok;
}

static enum kind kind_of(X509 *x)
{
    return X509_check_ca(x) != 0                                    ? AUTHORITY
           : (X509_get_extended_key_usage(x) & XKU_SSL_SERVER) != 0 ? NODE
                                                                    : CLIENT;
}

/* Renews an existing certificate of the same name and kind by replacing it. */
static bool add(const char *dir, enum kind kind, const char *name, int count, char *const *hosts)
{
    struct pair ca, former;
    struct buf names = {0};
    bool ok;

    if (name[0] == '\0' || name[0] == '.' || strchr(name, '/') != NULL || strlen(name) > COMMON_NAME_MAX)
        return complain(name, "a name must have 1 to 64 bytes, no slash and no leading dot");
    ca = load(dir, "ca");
    former = load(dir, name);
    if (ca.certificate == NULL || ca.key == NULL)
        ok = complain(dir, "cannot read ca.crt and ca.key; create them with gomsgctl tls init");
    else if (former.certificate != NULL && kind_of(former.certificate) != kind)
        ok = complain(name, "a certificate of another kind has this name");
    else
        ok = list_hosts(count, hosts, &names) && issue(dir, &ca, kind, name, (char *)names.data);
    if (ok)
        printf("%s/%s.crt\n%s/%s.key\n", dir, name, dir, name);
    buf_fini(&names);
    pair_fini(&former);
    pair_fini(&ca);
    return ok;
}

int authority_main(int argc, char **argv)
{
    const char *dir = argv[1];
    char *whole;

    if (strcmp(argv[0], "init") != 0)
        return add(dir, strcmp(argv[0], "node") == 0 ? NODE : CLIENT, argv[2], argc - 3, argv + 3)
                   ? EXIT_DONE
                   : EXIT_REFUSED;
    if (!authority_init(dir, argc - 2, argv + 2))
        return EXIT_REFUSED;
    whole = realpath(dir, NULL);
    dir = whole != NULL ? whole : dir;
    printf("# Add this to gomsg.yaml. Clients need ca.crt, and for mutual TLS also client.crt\n"
           "# and client.key. No node needs ca.key: keep it elsewhere.\n"
           "tls:\n"
           "  certificate: %s/node.crt\n"
           "  key: %s/node.key\n"
           "  ca: %s/ca.crt\n",
           dir, dir, dir);
    free(whole);
    return EXIT_DONE;
}
