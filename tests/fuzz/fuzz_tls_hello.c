/* What a stranger can say to a listener with TLS. The first byte chooses the listener: one for
 * clients, with certificates by SNI, or the bus while it takes plain connections too. The rest goes
 * into a socket of a real worker. No input may reach a protocol as if its handshake were done, and
 * the connection must end when the stranger does. */
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/check.h"
#include "base/diag.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "ctl/certificate_authority.h"
#include "io/listener.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { INPUT_MAX = 65536, PATIENCE_MS = 60000 };

static char dir[] = "/tmp/gomsg-fuzz-XXXXXX";
static char *files[3];
static struct tls *tls;
static struct workers *workers;
static struct listener *listeners[2];

static int opened(struct conn *c)
{
    CHECK(c->ops->protocol == CONN_BUS && !conn_is_tls(c));
    return 0;
}

static ssize_t input(struct conn *c, const uint8_t *data, size_t len)
{
    (void)data;
    CHECK(c->ops->protocol == CONN_BUS);
    return (ssize_t)len;
}

static const struct conn_ops ops[2] = {
    {.protocol = CONN_RESP, .name = "resp", .open = opened, .input = input, .input_max = INPUT_MAX},
    {.protocol = CONN_BUS, .name = "bus", .open = opened, .input = input, .input_max = INPUT_MAX},
};

static void end(void)
{
    workers_stop(workers);
    for (size_t i = 0; i < ARRAY_LEN(listeners); i++)
        listener_close(listeners[i]);
    workers_free(workers);
    tls_free(tls);
    for (size_t i = 0; i < ARRAY_LEN(files); i++)
        mem_free(files[i]);
    file_remove_tree(dir);
}

static void begin(void)
{
    struct tls_options o = {.crl = "",
                            .sni_dir = dir,
                            .ciphers = "",
                            .clients = TLS_CLIENTS_OPTIONAL,
                            .nodes = true,
                            .handshake_timeout_ms = 10 * PATIENCE_MS};
    struct buf why = {0};

    signal(SIGPIPE, SIG_IGN);
    diag_set_level(DIAG_ERROR);
    CHECK(mkdtemp(dir) != NULL && authority_init(dir, 0, NULL));
    o.certificate = files[0] = mem_printf("%s/node.crt", dir);
    o.key = files[1] = mem_printf("%s/node.key", dir);
    o.ca = files[2] = mem_printf("%s/ca.crt", dir);
    CHECK(tls_new(&o, &tls, &why) == 0);
    CHECK(workers_new(&(struct workers_options){.count = 1}, &workers) == 0);
    for (size_t i = 0; i < ARRAY_LEN(listeners); i++) {
        char *address = mem_printf("unix:%s/%zu", dir, i);
        struct listener_options l = {.address = address,
                                     .ops = &ops[i],
                                     .tls = tls,
                                     .tls_use = i == 0 ? TLS_FOR_CLIENTS : TLS_FOR_NODES_OR_PLAIN};

        CHECK(listener_open(workers, &l, &listeners[i]) == 0);
        mem_free(address);
    }
    CHECK(workers_start(workers) == 0);
    atexit(end); /* behind OpenSSL's own, so that it runs before */
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    struct pollfd p = {.events = POLLIN};
    char answer[4096];

    if (size == 0 || size > INPUT_MAX)
        return 0;
    if (tls == NULL)
        begin();
    snprintf(to.sun_path, sizeof(to.sun_path), "%s/%d", dir, data[0] & 1);
    p.fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(connect(p.fd, (struct sockaddr *)&to, sizeof(to)) == 0);
    send(p.fd, data + 1, size - 1, MSG_NOSIGNAL);
    shutdown(p.fd, SHUT_WR);
    do
        CHECK(poll(&p, 1, PATIENCE_MS) == 1);
    while (read(p.fd, answer, sizeof(answer)) > 0);
    close(p.fd);
    return 0;
}
