/* Cases that a client cannot easily cause; tests/integration/ops/tls_test.py has the rest. */
#include <linux/tcp.h>
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "ctl/certificate_authority.h"
#include "harness.h"

static char dir[] = "/tmp/gomsg-unit-XXXXXX";
static char certificate[64], key[64];
static struct tls *tls;

static void listen_with_tls(struct worker *w, void *arg)
{
    (void)w;
    (void)arg;
    listener_close(server.l);
    CHECK(listener_open(server.ws,
                        &(struct listener_options){.address = "127.0.0.1:0", .ops = &server.ops, .tls = tls},
                        &server.l) == 0);
}

static void begin(void)
{
    struct tls_options o = {certificate, key, "", "", "", "", .kernel = true, .handshake_timeout_ms = 60000};
    struct buf why = {0};

    signal(SIGPIPE, SIG_IGN);
    cr_assert(mkdtemp(dir) != NULL && authority_init(dir, 0, NULL));
    snprintf(certificate, sizeof(certificate), "%s/node.crt", dir);
    snprintf(key, sizeof(key), "%s/node.key", dir);
    cr_assert_eq(tls_new(&o, &tls, &why), 0);
    file_remove_tree(dir);
    server_start(2, 0);
    worker_run(workers_get(server.ws, 0), listen_with_tls, NULL);
}

static void end(void)
{
    server_stop();
    tls_free(tls);
}

static SSL *client_on(int fd)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
    SSL *ssl = SSL_new(ctx);

    SSL_CTX_free(ctx);
    SSL_set_fd(ssl, fd);
    BIO_set_close(SSL_get_rbio(ssl), BIO_CLOSE);
    return ssl;
}

static SSL *client(void)
{
    SSL *ssl = client_on(client_connect());

    cr_assert_eq(SSL_connect(ssl), 1);
    wait_for(&server.opened, 1);
    return ssl;
}

static void expect(SSL *ssl, const char *text)
{
    for (char got; *text != '\0'; text++)
        cr_assert(SSL_read(ssl, &got, 1) == 1 && got == *text, "at \"%s\"", text);
}

Test(tls, a_handshake_ends_with_its_listener)
{
    SSL *ssl;

    begin();
    ssl = client_on(client_connect());
    while (listener_connections(server.l) == 0)
        usleep(1000);
    worker_run(workers_get(server.ws, 0), listen_with_tls, NULL);
    cr_assert_neq(SSL_connect(ssl), 1);
    SSL_free(ssl);
    end();
    cr_assert_eq(server.opened, 0);
}

static _Atomic int released;

static void release(void *arg)
{
    (void)arg;
    released++;
}

static void write_all_kinds(struct conn *c, void *arg)
{
    uint64_t hold;

    if (c == NULL)
        return;
    conn_write(c, "memory ", 7);
    conn_write_ref(c, "borrowed ", 9, release, NULL);
    hold = conn_hold(c);
    conn_write(c, "held ", 5);
    conn_hold_patch(c, hold, 0, "H", 1);
    conn_hold_release(c, hold);
    conn_write_file(c, *(int *)arg, 2, 100, release, NULL);
}

Test(tls, a_file_that_is_shorter_than_promised_ends_the_connection)
{
    int file = memfd_create("file", 0);
    SSL *ssl;
    char more;

    begin();
    cr_assert_eq(write(file, "a file", 6), 6);
    ssl = client();
    on_conn(write_all_kinds, &file);
    expect(ssl, "memory borrowed Held file");
    cr_assert_leq(SSL_read(ssl, &more, 1), 0);
    wait_for(&released, 2);
    cr_assert_eq(server.last_reason, ERR_IO);
    SSL_free(ssl);
    close(file);
    end();
}

enum { LONG_RECORDS = 8, LONG_BYTES = LONG_RECORDS * 16384 };

static void write_long(struct conn *c, void *arg)
{
    if (c != NULL)
        conn_write(c, arg, LONG_BYTES);
}

static unsigned segments_received(SSL *ssl)
{
    struct tcp_info info;
    socklen_t len = sizeof(info);

    cr_assert_eq(getsockopt(SSL_get_fd(ssl), IPPROTO_TCP, TCP_INFO, &info, &len), 0);
    return info.tcpi_data_segs_in;
}

Test(tls, the_records_of_one_write_share_tcp_segments)
{
    enum { WRITES = 20 };
    static char text[LONG_BYTES + 1];
    unsigned before;
    SSL *ssl;

    begin();
    memset(text, 'x', LONG_BYTES);
    ssl = client();
    before = segments_received(ssl);
    for (int i = 0; i < WRITES; i++) {
        on_conn(write_long, text);
        expect(ssl, text);
    }
    cr_assert_lt(segments_received(ssl) - before, WRITES * LONG_RECORDS * 2 / 3);
    SSL_free(ssl);
    end();
}

static struct conn_socket taken;
static _Atomic int looked;

static void take_when_read(struct conn *c, void *arg)
{
    char byte;

    (void)arg;
    if (c == NULL)
        return;
    if (recv(conn_fd(c), &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0)
        taken = conn_take_socket(c);
    looked++;
}

static void adopt_taken(struct worker *w, void *arg)
{
    (void)arg;
    CHECK(conn_adopt_socket(w, taken, &server.ops, NULL) == 0);
}

Test(tls, a_socket_moves_with_what_openssl_has_read_of_it)
{
    SSL *ssl;

    begin();
    ssl = client();
    SSL_write(ssl, "here\npause\n", 11);
    expect(ssl, "here\n");
    SSL_write(ssl, "on the way\n", 11); /* a paused connection peeks, and OpenSSL takes the record */
    for (int n = 1; taken.tls == NULL; n++) {
        on_conn(take_when_read, NULL);
        wait_for(&looked, n);
    }
    wait_for(&server.closed, 1);
    worker_run(workers_get(server.ws, 1), adopt_taken, NULL);
    expect(ssl, "on the way\n");
    SSL_write(ssl, "there\n", 6);
    expect(ssl, "there\n");
    SSL_free(ssl);
    end();
}
