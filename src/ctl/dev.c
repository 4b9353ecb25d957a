/* A development cluster: N nodes from one gomsg.yaml, as in production, each with its own ports and data directory.
 *
 *   DIR/gomsg.yaml         written by the first `dev up`; may be edited
 *   DIR/tls/               certificates, of a cluster made with --tls
 *   DIR/n1/data            node 1's data directory; whether it runs is told by the lock on its gomsgd.pid
 *   DIR/n1/gomsgd.log      its diagnostics
 *
 * Node i listens on 127.0.0.1: on the usual ports, plus i - 1, or, with a base port, on BASE + 10 * (i - 1) and the four behind it for RESP, Kafka, AMQP, HTTP, bus, and the first four again with TLS. The base port is
 * remembered in DIR/base-port (0: the usual ports). */
#include "config/variable.h"
#include "ctl/dev.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <limits.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/find_process_on_port.h"
#include "base/rand.h"
#include "base/thread.h"
#include "ctl/certificate_authority.h"
#include "ctl/client/http.h"
#include "ctl/render.h"
#include "ctl/verbs.h"

enum { PORTS_PER_NODE = 10, AUTO_TRIES = 200, START_TIMEOUT_MS = 60000, STOP_TIMEOUT_MS = 30000 };

struct dev {
    const char *dir;
    unsigned nodes;     /* directories n1..nN */
    unsigned base_port; /* 0: the usual ports */
    bool json;
    bool tls;
    bool primary;
    struct render_style style;
};

enum dev_state { DEV_STOPPED, DEV_RUNNING, DEV_PAUSED };
static const char *const state_names[] = {"stopped", "running", "paused"};

enum { SENTINEL_LISTENER = 9 };

/* The number of a node's listeners, which are in the order of port_of. */
static unsigned listeners_of(const struct dev *d)
{
    return d->tls ? 9 : 5;
}

static unsigned port_of(const struct dev *d, unsigned node, unsigned which)
{
    static const unsigned usual[] = {6379, 9092, 5672, 15672, 9000, 6479, 9192, 5772, 15772, 26379};

    if (d->base_port == 0)
        return usual[which] + node - 1;
    return d->base_port + PORTS_PER_NODE * (node - 1) + which;
}

static bool is_free(unsigned port)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), one = 1;
    bool ok = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)) == 0 && bind(fd, (struct sockaddr *)&at, sizeof(at)) == 0;

    if (fd >= 0)
        close(fd);
    return ok;
}

/* The first port of nodes 1 to `last` that is taken, 0: none. */
static unsigned taken_port(const struct dev *d, unsigned last)
{
    for (unsigned node = 1; node <= last; node++)
        for (unsigned i = 0; i < PORTS_PER_NODE; i++)
            if ((i < listeners_of(d) || (i == SENTINEL_LISTENER && d->primary)) && !is_free(port_of(d, node, i)))
                return port_of(d, node, i);
    return 0;
}

static int fail(const char *what, const char *path)
{
    fprintf(stderr, "gomsgctl: %s %s: %s\n", what, path, strerror(errno));
    return 1;
}

/* ---- what is there ------------------------------------------------------------------------------------------------------ */

static char *node_path(const struct dev *d, unsigned node, const char *rest)
{
    return mem_printf("%s/n%u/%s", d->dir, node, rest);
}

#define PRIMARY_SETTING "  mode: primary\n"

static bool is_primary_mode(const struct dev *d)
{
    char *path = mem_printf("%s/gomsg.yaml", d->dir);
    struct buf b = {0};
    bool is = file_read(path, 1u << 20, &b) == 0 && b.len != 0 && memmem(b.data, b.len, PRIMARY_SETTING, strlen(PRIMARY_SETTING)) != NULL;

    buf_fini(&b);
    mem_free(path);
    return is;
}

static void look(struct dev *d)
{
    char *path = mem_printf("%s/base-port", d->dir);
    FILE *f = fopen(path, "re");
    unsigned port;

    if (f != NULL) {
        if (fscanf(f, "%u", &port) == 1 && port < 65536)
            d->base_port = port;
        fclose(f);
    }
    mem_free(path);
    path = mem_printf("%s/tls/node.crt", d->dir);
    d->tls = access(path, F_OK) == 0;
    mem_free(path);
    d->primary = is_primary_mode(d);
    for (d->nodes = 0; d->nodes < DEV_NODES_MAX; d->nodes++) {
        bool there;

        path = node_path(d, d->nodes + 1, "");
        there = access(path, F_OK) == 0;
        mem_free(path);
        if (!there)
            break;
    }
}

/* The process that holds the lock of a node's data directory; whether it is stopped says the third field of /proc/PID/stat. */
static enum dev_state node_state(const struct dev *d, unsigned node, pid_t *ret_pid)
{
    char *path = node_path(d, node, "data/gomsgd.pid"), text[32] = "", *end;
    struct buf stat = {0};
    enum dev_state state = DEV_STOPPED;
    int fd = open(path, O_RDWR | O_CLOEXEC);

    mem_free(path);
    *ret_pid = 0;
    if (fd < 0)
        return DEV_STOPPED;
    if (flock(fd, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK && pread(fd, text, sizeof(text) - 1, 0) > 0 && atoi(text) > 1) {
        *ret_pid = (pid_t)atoi(text);
        state = DEV_RUNNING;
        path = mem_printf("/proc/%d/stat", *ret_pid);
        if (file_read(path, 4096, &stat) == 0) {
            buf_put_u8(&stat, 0);
            end = strrchr((char *)stat.data, ')');
            if (end != NULL && strncmp(end, ") T", 3) == 0)
                state = DEV_PAUSED;
        }
        buf_fini(&stat);
        mem_free(path);
    }
    close(fd);
    return state;
}

/* ---- making ---------------------------------------------------------------------------------------------------------------- */

static int write_text(const char *path, const struct buf *b)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600); /* it may hold the cluster's secret */
    FILE *f = fd < 0 ? NULL : fdopen(fd, "w");

    if (f == NULL)
        return errno == EEXIST ? 0 : fail("cannot write", path);
    if (fwrite(b->data, 1, b->len, f) != b->len || fclose(f) != 0)
        return fail("cannot write", path);
    return 0;
}

static bool add_tls(const struct dev *d, struct buf *config)
{
    static const char *const files[][2] = {{"certificate", "node.crt"}, {"key", "node.key"}, {"ca", "ca.crt"}};
    char *whole = realpath(d->dir, NULL), *dir = mem_printf("%s/tls", whole == NULL ? d->dir : whole);
    bool ok = authority_init(dir, 0, NULL);

    buf_put_str(config, "  tls: required\ntls:\n  client_certificates: optional\n");
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        buf_printf(config, "  %s: '", files[i][0]);
        for (const char *p = dir; *p != '\0'; p++)
            buf_printf(config, "%s%c", *p == '\'' ? "'" : "", *p);
        buf_printf(config, "/%s'\n", files[i][1]);
    }
    mem_free(dir);
    free(whole);
    return ok;
}

static int write_config(const struct dev *d)
{
    char *path = mem_printf("%s/gomsg.yaml", d->dir);
    struct buf b = {0};
    uint8_t secret[16];
    int code;

    rand_secure(secret, sizeof(secret));
    buf_printf(&b, "# A cluster made by `gomsgctl dev up`; the same file for each node.\n%scluster:\n  secret: ", d->primary ? "resp:\n" PRIMARY_SETTING : "");
    for (size_t i = 0; i < sizeof(secret); i++)
        buf_printf(&b, "%02x", secret[i]);
    buf_printf(&b, "\n  seeds:\n");
    for (unsigned i = 1; i <= d->nodes; i++)
        buf_printf(&b, "    - 127.0.0.1:%u\n", port_of(d, i, 4));
    code = d->tls && !add_tls(d, &b) ? 1 : write_text(path, &b);
    mem_free(path);
    buf_clear(&b);
    buf_printf(&b, "%u\n", d->base_port);
    path = mem_printf("%s/base-port", d->dir);
    if (code == 0)
        code = write_text(path, &b);
    mem_free(path);
    buf_fini(&b);
    return code;
}

/* gomsgd beside this program, else along PATH. */
static char *daemon_path(void)
{
    char self[PATH_MAX], *slash, *beside;
    ssize_t n = readlink("/proc/self/exe", self, sizeof(self) - 1);

    if (n > 0) {
        self[n] = '\0';
        slash = strrchr(self, '/');
        *slash = '\0';
        beside = mem_printf("%s/gomsgd", self);
        if (access(beside, X_OK) == 0)
            return beside;
        mem_free(beside);
        /* installed: bin/gomsgctl, sbin/gomsgd */
        beside = mem_printf("%s/../sbin/gomsgd", self);
        if (access(beside, X_OK) == 0)
            return beside;
        mem_free(beside);
    }
    return mem_strdup("gomsgd");
}

static void exec_daemon(const struct dev *d, unsigned node)
{
    static const char *const protocols[] = {"resp", "kafka", "amqp", "http", "cluster", "resp", "kafka", "amqp", "http"};
    char *log = node_path(d, node, "gomsgd.log"), *program = daemon_path();
    int fd = open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0640), null = open("/dev/null", O_RDONLY | O_CLOEXEC);
    char *argv[4 + ARRAY_LEN(protocols) + 2], *whole = realpath(d->dir, NULL);
    unsigned n = 0;

    if (fd < 0 || null < 0 || dup2(null, 0) < 0 || dup2(fd, 1) < 0 || dup2(fd, 2) < 0 || setsid() < 0)
        _exit(126);
    argv[n++] = program;
    argv[n++] = mem_printf("--config=%s/gomsg.yaml", whole == NULL ? d->dir : whole); /* dir_of_process looks for these two */
    argv[n++] = mem_printf("--node.name=n%u", node);
    argv[n++] = mem_printf("--node.data_dir=%s/n%u/data", d->dir, node);
    for (unsigned i = 0; i < listeners_of(d); i++)
        argv[n++] = mem_printf("--%s.%slisten=127.0.0.1:%u", protocols[i], i < 5 ? "" : "tls_", port_of(d, node, i));
    if (d->primary)
        argv[n++] = mem_printf("--resp.sentinel_listen=127.0.0.1:%u", port_of(d, node, SENTINEL_LISTENER));
    argv[n] = NULL;
    config_variables_unset(); /* they would give all nodes the same ports and directory */
    execvp(program, argv);
    fprintf(stderr, "cannot run %s: %s\n", program, strerror(errno));
    _exit(127);
}

/* ---- starting and ending --------------------------------------------------------------------------------------------------- */

static int start_node(const struct dev *d, unsigned node)
{
    char *data = node_path(d, node, "data");
    int err = file_make_dirs(data);
    pid_t pid;

    mem_free(data);
    if (err < 0) {
        fprintf(stderr, "gomsgctl: cannot create the directory of node %u: %s\n", node, err_text(err));
        return 1;
    }
    if (node_state(d, node, &pid) != DEV_STOPPED)
        return 0;
    pid = fork();
    if (pid < 0)
        return fail("cannot start", "gomsgd");
    if (pid == 0)
        exec_daemon(d, node);
    return 0;
}

/* The node's own answer to whether it serves. */
static bool is_ready(const struct dev *d, unsigned node)
{
    struct wire w = {0};
    struct http_call call = {&(struct ctl_options){.timeout_ms = 1000}, "127.0.0.1", "/readyz", .usual_port = (int)port_of(d, node, 3)};
    bool ready = http_call(&w, &call) == 200;

    wire_close(&w);
    return ready;
}

static void show_end_of_log(const struct dev *d, unsigned node)
{
    char *path = node_path(d, node, "gomsgd.log");
    struct buf b = {0};

    if (file_read(path, 1u << 20, &b) == 0 && b.len > 0) {
        size_t at = b.len;

        for (int lines = 0; at > 0 && (lines < 6 || b.data[at - 1] != '\n'); at--)
            lines += b.data[at - 1] == '\n' && at != b.len;
        fprintf(stderr, "%s:\n%.*s\n", path, (int)(b.len - at), (const char *)b.data + at);
    }
    buf_fini(&b);
    mem_free(path);
}

/* Waits until all serve; a node that has ended meanwhile is told with the end of its diagnostics. */
static int wait_ready(const struct dev *d, unsigned first, unsigned last)
{
    uint64_t until = clock_mono_us() + START_TIMEOUT_MS * 1000ull, begun = clock_mono_us();

    for (unsigned node = first; node <= last; node++) {
        while (!is_ready(d, node)) {
            pid_t pid;

            /* It takes its lock within the first moments. */
            if (clock_mono_us() - begun > 2000000 && node_state(d, node, &pid) == DEV_STOPPED) {
                fprintf(stderr, "gomsgctl: node %u has exited\n", node);
                show_end_of_log(d, node);
                return 1;
            }
            if (clock_mono_us() > until) {
                fprintf(stderr, "gomsgctl: node %u is not ready after %d s\n", node, START_TIMEOUT_MS / 1000);
                show_end_of_log(d, node);
                return 1;
            }
            thread_sleep_ms(20);
        }
    }
    return 0;
}

/* Until every partition has its leader and its replicas: `gomsgctl cluster health --wait`, asked of node 1. */
static int wait_healthy(const struct dev *d)
{
    char *data = node_path(d, 1, "data");
    pid_t pid = fork();
    int status = -1;

    if (pid == 0) {
        int null = open("/dev/null", O_WRONLY | O_CLOEXEC);

        if (null < 0 || dup2(null, 1) < 0)
            _exit(126);
        execl("/proc/self/exe", "gomsgctl", "-d", data, "cluster", "health", "--wait", (char *)NULL);
        _exit(127);
    }
    mem_free(data);
    if (pid < 0)
        return fail("cannot start", "gomsgctl");
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        ;
    if (!WIFEXITED(status) || WEXITSTATUS(status) != 0) {
        fprintf(stderr, "gomsgctl: the nodes are running, but some partitions lack a leader or replicas; "
                        "see gomsgctl partition list\n");
        return 1;
    }
    return 0;
}

static int signal_node(const struct dev *d, unsigned node, int number)
{
    pid_t pid;

    if (node_state(d, node, &pid) == DEV_STOPPED) {
        fprintf(stderr, "gomsgctl: node %u is not running\n", node);
        return 1;
    }
    return kill(pid, number) < 0 ? fail("cannot signal", "gomsgd") : 0;
}

#define STATUS_COLUMNS "node:NODE:n|state:STATE:s|pid:PID:n-|resp:REDIS:s|kafka:KAFKA:s|amqp:RABBITMQ:s|http:HTTP:s"

static int show_status(const struct dev *d)
{
    static const char *const names[] = {"resp", "kafka", "amqp", "http", "bus", "resp_tls", "kafka_tls", "amqp_tls", "http_tls"};
    json_t *rows = json_array();

    for (unsigned node = 1; node <= d->nodes; node++) {
        pid_t pid;
        enum dev_state state = node_state(d, node, &pid);
        json_t *row = json_pack("{s:i,s:s,s:i}", "node", (int)node, "state", state_names[state], "pid", (int)pid);

        for (unsigned i = 0; i < listeners_of(d); i++) {
            char *address = mem_printf("127.0.0.1:%u", port_of(d, node, i));

            json_object_set_new(row, names[i], json_string(address));
            mem_free(address);
        }
        if (d->primary)
            json_object_set_new(row, "sentinel", json_sprintf("127.0.0.1:%u", port_of(d, node, SENTINEL_LISTENER)));
        json_array_append_new(rows, row);
    }
    if (d->json) {
        json_dumpf(rows, stdout, JSON_INDENT(2));
        putchar('\n');
    } else {
        render_table(rows, d->primary ? STATUS_COLUMNS "|sentinel:SENTINEL:s" : STATUS_COLUMNS, d->style);
        if (d->tls && !d->style.bare) {
            printf("\nWith TLS; the CA is %s/tls/ca.crt:\n", d->dir);
            render_table(rows, "node:NODE:n|resp_tls:REDIS:s|kafka_tls:KAFKA:s|amqp_tls:RABBITMQ:s|http_tls:HTTP:s", d->style);
        }
    }
    json_decref(rows);
    return 0;
}

/* Above the usual services. The replica addresses, 10000 higher, stay below the ephemeral ports. */
static bool choose_ports(struct dev *d)
{
    for (int i = 0; i < AUTO_TRIES; i++) {
        uint16_t r;

        rand_secure((uint8_t *)&r, sizeof(r));
        d->base_port = 20000 + r % 2500;
        if (taken_port(d, d->nodes) == 0)
            return true;
    }
    return false;
}

static int up(struct dev *d, unsigned wanted, unsigned base_port, bool choose, bool tls, const char *mode)
{
    bool fresh = d->nodes == 0, primary = mode != NULL && strcmp(mode, "primary") == 0;
    unsigned taken;
    int code = 0;

    if (fresh) {
        int err;

        d->nodes = wanted != 0 ? wanted : 3;
        d->base_port = base_port;
        d->tls = tls;
        d->primary = primary;
        if (choose && !choose_ports(d)) {
            fprintf(stderr, "gomsgctl: no free ports were found\n");
            return 1;
        }
        taken = taken_port(d, d->nodes);
        if (taken != 0) {
            char *holder = port_holder((uint16_t)taken);

            fprintf(stderr, "gomsgctl: port %u is in use%s%s%s; choose other ports with dev up --base-port "
                            "PORT (or auto)\n", taken, holder == NULL ? "" : " (", holder == NULL ? "" : holder,
                    holder == NULL ? "" : ")");
            mem_free(holder);
            return 1;
        }
        /* Not before: other verbs take the folder for a cluster, and look no further. */
        err = file_make_dirs(d->dir);
        if (err < 0) {
            fprintf(stderr, "gomsgctl: cannot create %s: %s\n", d->dir, err_text(err));
            return 1;
        }
        code = write_config(d);
    } else if ((base_port != 0 && base_port != d->base_port) || (wanted != 0 && wanted < d->nodes)) {
        fprintf(stderr, "gomsgctl: %s has a cluster of %u nodes, the first on port %u; dev down --delete removes it\n", d->dir, d->nodes, port_of(d, 1, 0));
        return 1;
    } else if (tls && !d->tls) {
        fprintf(stderr, "gomsgctl: %s has a cluster without TLS; dev down --delete removes it\n", d->dir);
        return 1;
    } else if (mode != NULL && primary != d->primary) {
        fprintf(stderr, "gomsgctl: %s has a cluster in the other Redis mode; dev down --delete removes it\n", d->dir);
        return 1;
    } else if (wanted > d->nodes) {
        d->nodes = wanted; /* further nodes join by the same seeds */
    }
    for (unsigned node = 1; node <= d->nodes && code == 0; node++)
        code = start_node(d, node);
    if (code == 0)
        code = wait_ready(d, 1, d->nodes);
    if (code == 0)
        code = wait_healthy(d);
    return code == 0 ? show_status(d) : code;
}

static int remove_part(const struct dev *d, const char *name)
{
    char *path = mem_printf("%s/%s", d->dir, name);
    int code = access(path, F_OK) == 0 && file_remove_tree(path) < 0 ? fail("cannot remove", path) : 0;

    mem_free(path);
    return code;
}

/* Only what `dev up` makes: --dir may name a folder that holds other things, which then stays. */
static int remove_cluster(const struct dev *d)
{
    int code = d->tls ? remove_part(d, "tls") : 0;

    for (unsigned node = d->nodes; node > 0 && code == 0; node--) {
        char name[16];

        snprintf(name, sizeof(name), "n%u", node);
        code = remove_part(d, name);
    }
    if (code == 0)
        code = remove_part(d, "base-port");
    if (code == 0)
        code = remove_part(d, "gomsg.yaml");
    if (code == 0)
        rmdir(d->dir);
    return code;
}

static int down(const struct dev *d, bool delete)
{
    uint64_t until = clock_mono_us() + STOP_TIMEOUT_MS * 1000ull;
    pid_t pid;

    for (unsigned node = 1; node <= d->nodes; node++) {
        enum dev_state state = node_state(d, node, &pid);

        if (state == DEV_PAUSED)
            kill(pid, SIGCONT);
        if (state != DEV_STOPPED)
            kill(pid, SIGTERM);
    }
    for (unsigned node = 1; node <= d->nodes; node++) {
        while (node_state(d, node, &pid) != DEV_STOPPED) {
            if (clock_mono_us() > until)
                kill(pid, SIGKILL);
            thread_sleep_ms(20);
        }
    }
    if (delete) {
        char *config = mem_printf("%s/gomsg.yaml", d->dir);
        bool ours = access(config, F_OK) == 0;

        mem_free(config);
        if (ours)
            return remove_cluster(d);
    }
    return 0;
}

/* ---- the command line --------------------------------------------------------------------------------------------------------- */

static bool number(const char *text, unsigned min, unsigned max, unsigned *ret)
{
    char *end;
    unsigned long v = strtoul(text, &end, 10);

    if (*text < '0' || *text > '9' || *end != '\0' || v < min || v > max)
        return false;
    *ret = (unsigned)v;
    return true;
}

/* A process that was told to end holds the data directory until it has. */
static void wait_for_last_words(const struct dev *d, unsigned node)
{
    uint64_t until = clock_mono_us() + STOP_TIMEOUT_MS * 1000ull;
    pid_t pid;

    while (node_state(d, node, &pid) == DEV_RUNNING && !is_ready(d, node) && clock_mono_us() < until)
        thread_sleep_ms(20);
}

static int one_node(const struct dev *d, const char *verb, unsigned node)
{
    if (strcmp(verb, "start") == 0) {
        int code;

        wait_for_last_words(d, node);
        code = start_node(d, node);

        return code == 0 ? wait_ready(d, node, node) : code;
    }
    return signal_node(d, node, strcmp(verb, "kill") == 0 ? SIGKILL : strcmp(verb, "pause") == 0 ? SIGSTOP : SIGCONT);
}

/* What --config of a process begins with when `dev up` started it: the cluster's directory (owned); NULL: it did not. */
static char *dir_of_process(const char *pid)
{
    static const char option[] = "--config=", file[] = "/gomsg.yaml";
    char *path = mem_printf("/proc/%s/cmdline", pid), *dir = NULL;
    struct buf b = {0};

    if (file_read(path, 1 << 16, &b) == 0 && b.len > 0 && b.data[b.len - 1] == '\0') {
        const char *name = (const char *)b.data, *end = name + b.len, *config = name + strlen(name) + 1;
        size_t len = config < end ? strlen(config) : 0;

        if (len > sizeof(option) + sizeof(file) && strncmp(config, option, sizeof(option) - 1) == 0 &&
            strcmp(config + len - (sizeof(file) - 1), file) == 0 && config + len + 1 < end && strncmp(config + len + 1, "--node.name=n", 13) == 0)
            dir = mem_strdup_slice(slice_of(config + sizeof(option) - 1, len - (sizeof(option) - 1) - (sizeof(file) - 1)));
    }
    buf_fini(&b);
    mem_free(path);
    return dir;
}

/* The one cluster of `dev up` that runs on this machine, as far as this user can see; NULL: none, or several. */
static char *running_dir(void)
{
    DIR *d = opendir("/proc");
    struct dirent *e;
    char *found = NULL;
    bool several = false;

    while (d != NULL && (e = readdir(d)) != NULL) {
        char *dir = e->d_name[0] >= '1' && e->d_name[0] <= '9' ? dir_of_process(e->d_name) : NULL;

        if (dir == NULL)
            continue;
        several |= found != NULL && strcmp(found, dir) != 0;
        mem_free(found);
        found = dir;
    }
    if (d != NULL)
        closedir(d);
    if (!several)
        return found;
    mem_free(found);
    return NULL;
}

char *dev_find(bool elsewhere)
{
    const char *dir = getenv("GOMSG_DEV_DIR");

    if (elsewhere)
        return running_dir();
    if (dir == NULL)
        dir = "gomsg-dev";
    return access(dir, F_OK) == 0 || errno == EACCES ? mem_strdup(dir) : NULL;
}

/* The value of `name` at argv[*i], as "--name VALUE" or "--name=VALUE"; NULL: another word stands there. */
static const char *value_of(const char *name, int argc, char **argv, int *i)
{
    size_t len = strlen(name);

    if (strncmp(argv[*i], name, len) != 0)
        return NULL;
    if (argv[*i][len] == '=')
        return argv[*i] + len + 1;
    return argv[*i][len] == '\0' && *i + 1 < argc ? argv[++*i] : NULL;
}

struct wish {
    unsigned nodes, base_port; /* 0: not said */
    bool choose, delete, tls;
    const char *redis_mode; /* NULL: not given */
};

static int act(struct dev *d, const struct verb *verb, char **words, const struct wish *wish)
{
    unsigned node;

    look(d);
    if (strcmp(words[1], "up") == 0)
        return up(d, wish->nodes, wish->base_port, wish->choose, wish->tls, wish->redis_mode);
    if (d->nodes == 0) {
        fprintf(stderr, "gomsgctl: there is no cluster in %s; create one with gomsgctl dev up\n", d->dir);
        return 1;
    }
    if (strcmp(words[1], "status") == 0)
        return show_status(d);
    if (strcmp(words[1], "down") == 0)
        return down(d, wish->delete);
    if (!number(words[2] + (words[2][0] == 'n'), 1, d->nodes, &node)) {
        fprintf(stderr, "gomsgctl: the node must be 1 to %u, not \"%s\"\n", d->nodes, words[2]);
        return help_usage(verb);
    }
    return one_node(d, words[1], node);
}

void dev_report_fallback(const char *dir)
{
    static bool reported;
    char *shown = render_name(slice_str(dir));

    if (!__atomic_exchange_n(&reported, true, __ATOMIC_RELAXED))
        fprintf(stderr, "gomsgctl: using the dev cluster in %s\n", shown);
    mem_free(shown);
}

int dev_main(int argc, char **argv, bool json, bool tls, struct render_style style)
{
    struct dev d = {.json = json, .style = style};
    const unsigned port_max = 65535 - DEV_NODES_MAX * PORTS_PER_NODE;
    struct wish wish = {.tls = tls};
    char *words[3] = {(char[]){"dev"}};
    const struct verb *verb;
    const char *value, *odd = NULL;
    int n = 1, unused, code;
    char *found = NULL;

    for (int i = 0; i < argc; i++) {
        if ((value = value_of("--dir", argc, argv, &i)) != NULL) {
            d.dir = value;
        } else if ((value = value_of("-n", argc, argv, &i)) != NULL) {
            if (!number(value, 1, DEV_NODES_MAX, &wish.nodes)) {
                fprintf(stderr, "gomsgctl: -n must be a number of nodes from 1 to %d, not \"%s\"\n", DEV_NODES_MAX, value);
                return 2;
            }
        } else if ((value = value_of("--base-port", argc, argv, &i)) != NULL) {
            wish.choose = strcmp(value, "auto") == 0;
            if (!wish.choose && !number(value, 1024, port_max, &wish.base_port)) {
                fprintf(stderr, "gomsgctl: --base-port must be a port from 1024 to %u or auto, not \"%s\"\n", port_max, value);
                return 2;
            }
        } else if ((value = value_of("--redis-mode", argc, argv, &i)) != NULL) {
            wish.redis_mode = value;
            if (strcmp(value, "cluster") != 0 && strcmp(value, "primary") != 0) {
                fprintf(stderr, "gomsgctl: --redis-mode must be cluster or primary, not \"%s\"\n", value);
                return 2;
            }
        } else if (strcmp(argv[i], "--delete") == 0) {
            wish.delete = true;
        } else if (n < 3 && argv[i][0] != '-') {
            words[n++] = argv[i];
        } else if (odd == NULL) {
            odd = argv[i];
        }
    }
    verb = verb_find(MIN_OF(n, 2), words, &unused);
    if (verb == NULL)
        return help_unknown(MIN_OF(n, 2), words);
    if (odd != NULL) {
        if (verb_has_option(verb, odd) || strcmp(odd, "--dir") == 0)
            fprintf(stderr, "gomsgctl: %s requires a value\n", odd);
        else
            fprintf(stderr, "gomsgctl: %s does not accept \"%s\"\n", verb->words, odd);
        return help_usage(verb);
    }
    if (n - 2 != verb->min)
        return help_usage(verb);
    if (d.dir == NULL)
        d.dir = getenv("GOMSG_DEV_DIR");
    if (d.dir == NULL) {
        d.dir = "gomsg-dev";
        /* A new one is made here, and none that is elsewhere deleted. */
        if (strcmp(words[1], "up") != 0 && !wish.delete && access(d.dir, F_OK) < 0)
            found = dev_find(true);
        if (found != NULL) {
            d.dir = found;
            dev_report_fallback(found);
        }
    }
    code = act(&d, verb, words, &wish);
    mem_free(found);
    return code;
}
