#include "config/variable.h"
#include "ctl/client/admin_client.h"

#include <errno.h>
#include <fcntl.h>
#include <hiredis/hiredis.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <termios.h>
#include <unistd.h>

#include "base/address.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/user_text.h"
#include "ctl/dev.h"
#include "ctl/migrate/migrate_common.h"
#include "ctl/node_names.h"
#include "ctl/client/tls.h"

enum { CONNECT_MS = 5000, DEFAULT_PORT = 6379, PASSWORD_MAX = 1024, PASSWORD_FILE_MAX = 1 << 20 };
#define SERVICE_DIR "/var/lib/gomsg"

static struct timeval time_of(int ms)
{
    return (struct timeval){ms / 1000, ms % 1000 * 1000};
}

/* ---- finding a node ---- */

struct search {
    const struct ctl_options *options;
    struct buf tried; /* one line per location */
    bool denied;
};

static void add_failure(struct search *s, const char *where, const char *why)
{
    buf_printf(&s->tried, "  %s: %s\n", where, why);
}

static redisContext *try_socket(struct search *s, const char *dir)
{
    int ms = s->options->timeout_ms != 0 ? s->options->timeout_ms : CONNECT_MS;
    char *path = mem_printf("%s/ctl.sock", dir), *shorter = NULL;
    redisContext *c = NULL;
    int fd = -1;

    /* A path too long for sun_path is reached through a descriptor of its directory. */
    if (strlen(path) >= sizeof(((struct sockaddr_un *)NULL)->sun_path)) {
        fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
        shorter = mem_printf("/proc/self/fd/%d/ctl.sock", fd);
    }
    if (access(path, F_OK) < 0) {
        s->denied |= errno == EACCES;
        add_failure(s, path, errno == ENOENT ? "no node is running here" : strerror(errno));
    } else {
        c = redisConnectUnixWithTimeout(shorter != NULL ? shorter : path, time_of(ms));
        if (c == NULL || c->err != 0) {
            s->denied |= errno == EACCES;
            add_failure(s, path,
                        c == NULL               ? "out of memory"
                        : errno == ECONNREFUSED ? "the node is not running"
                                                : c->errstr);
            redisFree(c);
            c = NULL;
        }
    }
    if (fd >= 0)
        close(fd);
    mem_free(shorter);
    mem_free(path);
    return c;
}

static redisContext *try_address(struct search *s)
{
    int ms = s->options->timeout_ms != 0 ? s->options->timeout_ms : CONNECT_MS;
    const char *text = s->options->server;
    char *full = mem_printf("%s:%d", text, DEFAULT_PORT), *why = NULL;
    struct address a;
    redisContext *c;

    if (address_parse(text, &a) < 0 && address_parse(full, &a) < 0) {
        fprintf(stderr, "gomsgctl: %s must be HOST, HOST:PORT or [::1]:PORT, not \"%s\"\n",
                s->options->is_peer ? "the address" : "-s", text);
        exit(EXIT_USAGE);
    }
    mem_free(full);
    c = a.is_unix ? redisConnectUnixWithTimeout(a.host, time_of(ms))
                  : redisConnectWithTimeout(a.host[0] == '\0' ? "localhost" : a.host, a.port, time_of(ms));
    if (c != NULL && c->err == 0 && s->options->tls)
        why = tunnel_open(s->options, c->fd, a.is_unix || a.host[0] == '\0' ? "localhost" : a.host, ms);
    if (c != NULL && c->err == 0 && why == NULL)
        return c;
    add_failure(s, text, why != NULL ? why : c == NULL ? "out of memory" : c->errstr);
    mem_free(why);
    redisFree(c);
    return NULL;
}

static bool path_exists(const char *path)
{
    return access(path, F_OK) == 0 || errno == EACCES;
}

static redisContext *try_dev(struct search *s, const char *dir)
{
    redisContext *c = NULL;

    for (unsigned node = 1; c == NULL && !s->denied && node <= DEV_NODES_MAX; node++) {
        char *data = mem_printf("%s/n%u/data", dir, node);

        if (path_exists(data))
            c = try_socket(s, data);
        mem_free(data);
    }
    return c;
}

/* Tries the default locations when no node was specified. The search ends at the first one that a node has
 * used, even if that node is down, so that a subcommand never reaches the wrong cluster. */
static redisContext *try_defaults(struct search *s)
{
    redisContext *c;
    char *dir;

    if (path_exists("./data/gomsgd.pid"))
        return try_socket(s, "./data");
    add_failure(s, "./data", "no node has run here");
    dir = dev_find(false);
    if (dir == NULL && path_exists(SERVICE_DIR))
        return try_socket(s, SERVICE_DIR);
    if (dir == NULL)
        dir = dev_find(true);
    c = dir == NULL ? NULL : try_dev(s, dir);
    if (c != NULL)
        dev_report_fallback(dir);
    mem_free(dir);
    return c;
}

/* Uses the data directory that the environment gives to gomsgd, if any. */
static redisContext *try_environment(struct search *s)
{
    struct config_variable dir;
    struct buf why = {0};
    redisContext *c = NULL;

    if (config_variable_read("node.data_dir", &dir, &why) < 0) {
        buf_put_u8(&why, 0);
        add_failure(s, dir.name, (const char *)why.data);
    } else {
        c = dir.value != NULL && dir.value[0] != '\0' ? try_socket(s, dir.value) : try_defaults(s);
    }
    mem_free(dir.value);
    buf_fini(&why);
    return c;
}

static redisContext *connect_node(const struct ctl_options *o, bool quiet)
{
    struct search s = {.options = o};
    const char *dir = o->data_dir != NULL ? o->data_dir : getenv("GOMSG_DATA_DIR");
    redisContext *c = o->server != NULL ? try_address(&s)
                      : dir != NULL     ? try_socket(&s, dir)
                                        : try_environment(&s);

    if (c == NULL && !quiet) {
        fprintf(stderr, "gomsgctl: cannot reach a server:\n%.*s", (int)s.tried.len,
                (const char *)s.tried.data);
        if (s.denied)
            fprintf(stderr, "Only root and the server's user can use the control socket: use sudo, or log in "
                            "with -s HOST:PORT -u NAME\n");
        else if (o->server == NULL)
            fprintf(stderr, "Specify a node with -d DATA_DIR or -s HOST:PORT\n");
    }
    buf_fini(&s.tried);
    return c;
}

char *client_listener(const json_t *status, const char *protocol, const struct ctl_options *o)
{
    const json_t *listeners = json_object_get(json_object_get(status, "listeners"), protocol);
    struct address at, asked;
    json_t *item;
    size_t i;

    json_array_foreach (listeners, i, item) {
        const char *text = json_is_string(item) ? json_string_value(item) : "", *named = strstr(text, "://"),
                   *host = at.host;

        if (address_parse(named == NULL ? text : named + 3, &at) != 0 || at.is_unix)
            continue;
        if (o->server != NULL && address_parse(o->server, &asked) != 0)
            return mem_printf("%s:%u", o->server, at.port);
        if (o->server != NULL && !asked.is_unix)
            host = asked.host;
        if (host[0] == '\0' || strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0)
            host = "localhost";
        return mem_printf(strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, at.port);
    }
    return NULL;
}

/* ---- passwords ---- */

/* Takes the result of the text reader. Returns its first line (owned), or NULL if there is none. */
static char *take_first_line(char *text, struct buf *why)
{
    size_t len;

    if (why->len != 0)
        fprintf(stderr, "gomsgctl: %.*s\n", (int)why->len, (const char *)why->data);
    buf_fini(why);
    len = text == NULL ? 0 : strcspn(text, "\n");
    while (len != 0 && text[len - 1] == '\r')
        len--;
    if (len != 0) {
        text[len] = '\0';
        return text;
    }
    mem_free(text);
    return NULL;
}

/* In UTF-16, a line feed is a unit of two bytes, and other units can contain its byte. */
static bool ends_with_line_feed(const char *line, size_t len)
{
    const char *unit = len < 2                            ? NULL
                       : memcmp(line, "\xff\xfe", 2) == 0 ? "\n\0"
                       : memcmp(line, "\xfe\xff", 2) == 0 ? "\0\n"
                                                          : NULL;

    if (unit != NULL)
        return len % 2 == 0 && memcmp(line + len - 2, unit, 2) == 0;
    return len != 0 && line[len - 1] == '\n';
}

/* Leaves the rest of the stream unread. */
static char *first_line(FILE *f)
{
    char line[PASSWORD_MAX + 1], *text = NULL;
    struct buf why = {0};
    size_t len = 0;

    for (int c; !ends_with_line_feed(line, len) && len < sizeof(line) && (c = getc(f)) != EOF;)
        line[len++] = (char)c;
    (void)user_text_decode("the input", slice_of(line, len), TEXT_SECRET | TEXT_ANY_BYTES, &text, &why);
    return take_first_line(text, &why);
}

static char *first_line_of_file(const char *path)
{
    struct buf why = {0};
    char *text = NULL;

    (void)user_text_read(path, PASSWORD_FILE_MAX, TEXT_SECRET | TEXT_ANY_BYTES, &text, &why);
    return take_first_line(text, &why);
}

static int terminal_fd = -1;
static struct termios saved_termios;

/* Handles Ctrl-C at a password prompt: restores terminal echo and exits. */
static void on_interrupt(int number)
{
    tcsetattr(terminal_fd, TCSAFLUSH, &saved_termios);
    _exit(128 + number);
}

/* Reads a password from the terminal without echo, even if stdin is redirected. Returns NULL if it is empty
 * or there is no terminal; *ret_terminal distinguishes the two. */
static char *ask_password(const char *prompt, const char *user, bool *ret_terminal)
{
    const struct sigaction act = {.sa_handler = on_interrupt};
    struct sigaction old_int, old_term;
    struct termios quiet;
    FILE *f;
    char *typed;

    terminal_fd = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY);
    f = terminal_fd < 0 ? NULL : fdopen(terminal_fd, "r");
    *ret_terminal = f != NULL && tcgetattr(terminal_fd, &saved_termios) == 0;
    if (!*ret_terminal)
        return NULL;
    quiet = saved_termios;
    quiet.c_lflag &= ~(tcflag_t)ECHO;
    sigaction(SIGINT, &act, &old_int);
    sigaction(SIGTERM, &act, &old_term);
    tcsetattr(terminal_fd, TCSAFLUSH, &quiet);
    dprintf(terminal_fd, "%s %s: ", prompt, user);
    typed = first_line(f);
    dprintf(terminal_fd, "\n");
    tcsetattr(terminal_fd, TCSAFLUSH, &saved_termios);
    sigaction(SIGINT, &old_int, NULL);
    sigaction(SIGTERM, &old_term, NULL);
    fclose(f);
    return typed;
}

char *client_new_password(const char *user)
{
    char *once, *again;
    bool same, terminal;

    if (!isatty(STDIN_FILENO)) {
        once = first_line(stdin);
        if (once == NULL)
            fprintf(stderr,
                    "gomsgctl: no password: give it as the first line of standard input, or on a terminal\n");
        return once;
    }
    once = ask_password("New password for", user, &terminal);
    again = once == NULL ? NULL : ask_password("Retype password for", user, &terminal);
    same = again != NULL && strcmp(once, again) == 0;
    mem_free(again);
    if (same)
        return once;
    fprintf(stderr,
            once == NULL ? "gomsgctl: no password was typed\n" : "gomsgctl: the two passwords differ\n");
    mem_free(once);
    return NULL;
}

const char *client_password(const struct ctl_options *o)
{
    static char *password;
    bool terminal = true; /* false only if a prompt found no terminal */

    if (o->password != NULL)
        return o->password;
    if (password != NULL)
        return password;
    if (o->password_file != NULL) {
        password =
            strcmp(o->password_file, "-") == 0 ? first_line(stdin) : first_line_of_file(o->password_file);
        if (password == NULL)
            fprintf(stderr, "gomsgctl: %s: no password on the first line\n", o->password_file);
    } else if (getenv("GOMSG_PASSWORD") != NULL) {
        password = mem_strdup(getenv("GOMSG_PASSWORD"));
    } else {
        password = ask_password("Password for", o->user, &terminal);
    }
    if (password == NULL && !terminal) {
        fprintf(stderr, "gomsgctl: --user requires a password: use --password-file or $GOMSG_PASSWORD, or "
                        "type it on a terminal\n");
    }
    if (password == NULL)
        exit(EXIT_USAGE);
    return password;
}

/* ---- requests ---- */

/* Skips the leading error code, such as "ERR " or "NOPERM ". */
static const char *skip_code(const char *error)
{
    size_t code = strspn(error, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");

    return code > 1 && error[code] == ' ' ? error + code + 1 : error;
}

char *client_format_error(const char *error)
{
    return render_name(slice_str(skip_code(error))); /* it may contain an untrusted name */
}

static void print_error(const char *error)
{
    char *named = node_names_in_text(NULL, error), *text = client_format_error(named);

    fprintf(stderr, "gomsgctl: %s\n", text);
    mem_free(named);
    mem_free(text);
}

static int report_failure(const redisContext *c, const redisReply *r, int ms)
{
    if (r == NULL && (errno == EAGAIN || errno == ETIMEDOUT))
        fprintf(stderr, "gomsgctl: no answer within %g s; use --timeout to wait longer\n", ms / 1000.0);
    else if (r == NULL)
        fprintf(stderr, "gomsgctl: %s%s\n", c->errstr,
                c->connection_type == REDIS_CONN_TCP ? "; -s must be a node's Redis port (resp.listen)" : "");
    else if (r->type == REDIS_REPLY_ERROR && strstr(r->str, "nknown command") == NULL)
        print_error(r->str);
    else
        fprintf(stderr, "gomsgctl: the server is not GoMsg\n");
    return r == NULL ? EXIT_UNREACHABLE : EXIT_REFUSED;
}

/* Returns the password of the Redis server in a migration, or NULL. */
const char *client_peer_password(void)
{
    return getenv(TRANSFER_PASSWORD) != NULL ? getenv(TRANSFER_PASSWORD) : getenv("REDISCLI_AUTH");
}

static __thread char wrong_password[400]; /* WRONGPASS reply to a quiet login, or empty */

bool client_report_wrong_password(void)
{
    if (wrong_password[0] != '\0')
        print_error(wrong_password);
    return wrong_password[0] != '\0';
}

struct redisContext *client_connect(const struct ctl_options *o, bool quiet, int *ret_code)
{
    int ms = o->timeout_ms != 0 ? o->timeout_ms : ANSWER_MS;
    const char *password;
    redisContext *c;
    redisReply *r;

    if (o->tls && o->server == NULL) {
        fprintf(stderr, "gomsgctl: TLS requires -s HOST:PORT; the control socket does not use TLS\n");
        exit(EXIT_USAGE);
    }
    c = connect_node(o, quiet);
    *ret_code = c == NULL ? EXIT_UNREACHABLE : EXIT_DONE;
    if (c == NULL)
        return NULL;
    redisSetTimeout(c, time_of(ms));
    password = o->is_peer ? client_peer_password() : o->user != NULL ? client_password(o) : NULL;
    if (password == NULL)
        return c;
    r = o->user == NULL ? redisCommand(c, "AUTH %s", password)
                        : redisCommand(c, "AUTH %s %s", o->user, password);
    if (r == NULL || r->type == REDIS_REPLY_ERROR) {
        if (quiet && r != NULL && strncmp(r->str, "WRONGPASS ", 10) == 0)
            snprintf(wrong_password, sizeof(wrong_password), "%s", r->str);
        *ret_code = quiet ? EXIT_REFUSED : report_failure(c, r, ms);
        redisFree(c);
        c = NULL;
    }
    freeReplyObject(r);
    return c;
}

char *client_call(const struct ctl_options *o, int argc, char *const *argv, bool quiet, int *ret_code)
{
    int ms = o->timeout_ms != 0 ? o->timeout_ms : ANSWER_MS;
    redisContext *c = client_connect(o, quiet, ret_code);
    const char **words;
    redisReply *r;
    char *text = NULL;

    if (c == NULL)
        return NULL;
    words = mem_calloc((size_t)argc + 1, sizeof(words[0]));
    words[0] = "GOMSG";
    for (int i = 0; i < argc; i++)
        words[i + 1] = argv[i];
    r = redisCommandArgv(c, argc + 1, words, NULL);
    mem_free(words);
    if (r != NULL && (r->type == REDIS_REPLY_STRING || r->type == REDIS_REPLY_STATUS)) {
        *ret_code = EXIT_DONE;
        text = mem_strdup_slice(slice_of(r->str, r->len));
    } else {
        *ret_code = quiet ? EXIT_REFUSED : report_failure(c, r, ms);
    }
    freeReplyObject(r);
    redisFree(c);
    return text;
}

/* Takes the text, which may be NULL. */
static json_t *parse_reply(char *text, bool quiet, int *ret_code)
{
    json_t *answer = text == NULL ? NULL : json_loads(text, JSON_ALLOW_NUL, NULL);

    if (text != NULL && answer == NULL) {
        if (!quiet)
            fprintf(stderr, "gomsgctl: the server's response is not JSON\n");
        *ret_code = EXIT_REFUSED;
    }
    mem_free(text);
    return answer;
}

json_t *client_ask_json(const struct ctl_options *o, int argc, char *const *argv, bool quiet, int *ret_code)
{
    return parse_reply(client_call(o, argc, argv, quiet, ret_code), quiet, ret_code);
}

json_t *client_status(const struct ctl_options *o, int *ret_code)
{
    return client_ask_json(o, 1, (char *[]){(char[]){"status"}}, false, ret_code);
}
