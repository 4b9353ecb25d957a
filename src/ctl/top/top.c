#include "ctl/top/top.h"

#include <hiredis/hiredis.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/node_names.h"
#include "ctl/subcommand_options.h"
#include "ctl/top/rates.h"
#include "ctl/top/terminal_io.h"

enum { PLAIN_ROWS = 20, SCREEN_ROWS = 200, NAME_BYTES = 36, TIMEOUT_MS = 10000 };

struct watch {
    struct ctl_options options;
    int interval_ms, count; /* count 0: unlimited */
    int rows;               /* maximum per table; 0 for stat */
    bool on_screen, quit;
    int only;               /* the only table shown, 1-based; 0: all */
    redisContext *c;        /* owned; NULL: not connected */
    json_t *answer, *rates; /* owned; the latest reply and its rates */
    char *error;            /* owned; why the last query failed, or NULL */
    unsigned lines;         /* printed so far */
};

/* ---- top ---- */

static const struct table {
    const char *key, *columns;
} tables[] = {
    {"nodes",
     "node:NODE:n|name:NAME:s|state:STATE:s|leads:LEADS:n|keys:KEYS:n|requests:REQ/S:n|cpu_percent:CPU%:n|"
     "memory_bytes:MEMORY:b|disk_free_bytes:DISK FREE:b-|alarms:ALARMS:s"},
    {"protocols",
     "protocol:PROTOCOL:s|connections:CLIENTS:n|requests:REQ/S:n|errors:ERRORS/S:n|bytes_in:IN:r-|"
     "bytes_out:OUT:r-|p50_us:P50:u|p99_us:P99:u"},
    {"topics", "name:TOPIC:s|partitions:PARTITIONS:n-|records:RECORDS:n|in:RECORDS/S:n"},
    {"queues", "name:QUEUE:s|vhost:VHOST:s-|ready:READY:n|unacked:UNACKED:n|consumers:CONSUMERS:n-|"
               "in:IN MSG/S:n|out:OUT MSG/S:n"},
    {"groups", "name:GROUP:s|type:TYPE:s-|state:STATE:s|members:MEMBERS:n|lag:LAG:n"},
};
enum { TABLES = ARRAY_LEN(tables) };

/* Elides the middle of a long name, because its end is more informative. Takes ownership of the row. */
static json_t *with_short_name(json_t *row)
{
    const char *name = json_string_value(json_object_get(row, "name"));
    size_t len = json_string_length(json_object_get(row, "name")), head = NAME_BYTES / 2,
           tail = len - head + 2;
    struct buf text = {0};

    if (len <= NAME_BYTES)
        return row;
    while ((name[head] & 0xc0) == 0x80)
        head--;
    while ((name[tail] & 0xc0) == 0x80)
        tail++;
    buf_put(&text, name, head);
    buf_put_str(&text, "..");
    buf_put(&text, name + tail, len - tail);
    json_object_set_new(row, "name", json_stringn((const char *)text.data, text.len));
    buf_fini(&text);
    return row;
}

/* Distributes the screen's lines among the tables round-robin. */
static void allocate_rows(const struct watch *w, size_t shown[TABLES])
{
    size_t lines_left = w->on_screen ? screen_height() - MIN_OF(screen_height(), 2u) : SIZE_MAX;

    for (bool dealt = true; dealt;) {
        dealt = false;
        for (int i = 0; i < TABLES; i++) {
            size_t cost = shown[i] == 0 ? 2 : 1; /* with its header */

            if ((w->only != 0 && w->only != i + 1) || lines_left < cost ||
                shown[i] == json_array_size(json_object_get(w->rates, tables[i].key)))
                continue;
            shown[i]++;
            lines_left -= cost;
            dealt = true;
        }
    }
}

static char *cell(const struct watch *w, const char *key, char how)
{
    const json_t *value = json_object_get(json_object_get(w->rates, "totals"), key);

    return value == NULL ? mem_strdup("-") : render_value(value, how);
}

static void print_summary(const struct watch *w, FILE *out)
{
    static const char *const facts[][2] = {{"", "time"},
                                           {"  nodes ", "answering"},
                                           {"/", "nodes"},
                                           {"  keys ", "keys"},
                                           {"  topics ", "topic_count"},
                                           {"  lag ", "lag"},
                                           {"  queues ", "queue_count"},
                                           {"  queued ", "queued"}};

    for (size_t i = 0; i < ARRAY_LEN(facts); i++) {
        char *text = cell(w, facts[i][1], 's');

        if (i == 0 && strlen(text) >= 19)
            fprintf(out, "%.8s", text + 11);
        else
            fprintf(out, "%s%s", facts[i][0], text);
        mem_free(text);
    }
    fputc('\n', out);
}

static void print_tables(const struct watch *w, FILE *out)
{
    struct render_style style = w->options.style;
    size_t shown[TABLES] = {0};

    style.out = out;
    allocate_rows(w, shown);
    for (int i = 0; i < TABLES; i++) {
        json_t *rows = json_array();

        for (size_t k = 0; k < shown[i]; k++) {
            json_t *row = json_copy(json_array_get(json_object_get(w->rates, tables[i].key), k));

            if (strcmp(tables[i].key, "nodes") == 0)
                node_names_apply_state(row);
            json_array_append_new(rows, w->on_screen && !style.wide ? with_short_name(row) : row);
        }
        if (shown[i] != 0) {
            fputs(!w->on_screen ? "\n" : style.bare ? "" : "\1", out);
            render_table(rows, tables[i].columns, style);
        }
        json_decref(rows);
    }
}

static void draw(const struct watch *w)
{
    char *text = NULL;
    size_t len;
    FILE *out = open_memstream(&text, &len);

    CHECK(out != NULL);
    print_summary(w, out);
    if (w->error != NULL)
        fprintf(out, "\1OUT OF DATE: %s\n", w->error);
    else
        fputs("q quits; show: 1 nodes, 2 protocols, 3 topics, 4 queues, 5 groups, 0 all\n", out);
    print_tables(w, out);
    fclose(out);
    screen_show(text);
    free(text);
}

/* ---- stat ---- */

static void print_stat_line(struct watch *w, bool titles)
{
    static const struct {
        const char *key, *title;
        int width;
        char how;
    } columns[] = {
        {"answering", "UP", 2, 'n'},      {"keys", "KEYS", 8, 'n'},    {"memory_bytes", "MEMORY", 8, 'b'},
        {"connections", "CONNS", 5, 'n'}, {"resp", "RESP/S", 7, 'n'},  {"kafka", "KAFKA/S", 7, 'n'},
        {"amqp", "AMQP/S", 6, 'n'},       {"errors", "ERR/S", 5, 'n'}, {"p99_us", "P99", 7, 'u'},
        {"queued", "QUEUED", 7, 'n'},     {"lag", "LAG", 7, 'n'}};

    for (size_t i = 0; i < ARRAY_LEN(columns); i++) {
        char *text = titles ? mem_strdup(columns[i].title) : cell(w, columns[i].key, columns[i].how);
        char *blank = strchr(text, ' ');

        if (blank != NULL) /* one field per column, for awk */
            memmove(blank, blank + 1, strlen(blank));
        printf("%s%*s", i == 0 ? "" : " ", columns[i].width, text);
        mem_free(text);
    }
    putchar('\n');
}

static void show(struct watch *w)
{
    bool titles = w->lines == 0 || (isatty(STDOUT_FILENO) && w->lines % MAX_OF(screen_height() - 1, 5u) == 0);

    if (w->on_screen) {
        draw(w);
    } else if (w->error != NULL) {
        fprintf(stderr, "gomsgctl: %s\n", w->error);
    } else if (w->options.json) {
        render_as_json(w->rows == 0 ? json_object_get(w->rates, "totals") : w->rates);
    } else if (w->rows == 0) {
        if (titles && !w->options.style.bare)
            print_stat_line(w, true);
        print_stat_line(w, false);
        w->lines++;
    } else {
        fputs(w->lines++ == 0 ? "" : "\n", stdout);
        print_summary(w, stdout);
        print_tables(w, stdout);
    }
    w->quit = w->quit || fflush(stdout) != 0;
}

/* ---- polling ---- */

/* Waits while handling key presses. Returns true if `fd` is readable. */
static bool wait_for(struct watch *w, int fd, uint64_t until_us)
{
    for (uint64_t now_us; !w->quit && (now_us = clock_mono_us()) < until_us;) {
        int event = screen_wait(fd, (int)((until_us - now_us + 999) / 1000));

        if (event == SCREEN_READABLE)
            return true;
        w->quit = event == SCREEN_QUIT || event == 'q' || event == 'Q';
        if (event >= '0' && event <= '0' + TABLES)
            w->only = event - '0';
        if (event != SCREEN_NOTHING && !w->quit)
            draw(w);
    }
    return false;
}

/* Returns NULL on a connection error or timeout. */
static redisReply *query(struct watch *w)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)w->options.timeout_ms * 1000;
    void *reply = NULL;

    redisAppendCommand(w->c, "GOMSG top %d", w->rows);
    for (int done = 0; !done;)
        if (redisBufferWrite(w->c, &done) != REDIS_OK)
            return NULL;
    while (reply == NULL && wait_for(w, w->c->fd, until_us))
        if (redisBufferRead(w->c) != REDIS_OK || redisGetReplyFromReader(w->c, &reply) != REDIS_OK)
            return NULL;
    return reply;
}

/* Polls the node once. Returns the exit code to use if this poll is the last. */
static int refresh(struct watch *w)
{
    redisReply *reply = NULL;
    json_t *answer = NULL;
    int code;

    if (w->c == NULL)
        w->c = client_connect(&w->options, true, &code);
    if (w->c != NULL)
        reply = query(w);
    if (reply != NULL && reply->type == REDIS_REPLY_STRING)
        answer = json_loadb(reply->str, reply->len, JSON_ALLOW_NUL, NULL);
    mem_free(w->error);
    w->error = NULL;
    code = answer != NULL ? EXIT_DONE : reply != NULL ? EXIT_REFUSED : EXIT_UNREACHABLE;
    if (answer != NULL) {
        json_decref(w->rates);
        w->rates = rates_of(w->answer, answer, (size_t)w->rows);
    } else {
        w->error = reply != NULL && reply->type == REDIS_REPLY_ERROR ? client_format_error(reply->str)
                                                                     : mem_strdup("the node does not answer");
        redisFree(w->c);
        w->c = NULL;
    }
    json_decref(w->answer);
    w->answer = answer;
    freeReplyObject(reply);
    return code;
}

static int poll_loop(struct watch *w)
{
    uint64_t due_us = clock_mono_us();
    int code = EXIT_DONE;

    if (w->on_screen) {
        screen_open();
        draw(w);
    }
    for (int n = 0; !w->quit && (w->count == 0 || n < w->count); n += w->count != 0) {
        /* Wait at least half an interval, even after a slow reply. */
        due_us = MAX_OF(due_us + (uint64_t)w->interval_ms * 1000,
                        clock_mono_us() + (uint64_t)w->interval_ms * 500);
        (void)wait_for(w, -1, due_us);
        if (!w->quit)
            code = refresh(w);
        if (!w->quit)
            show(w);
    }
    screen_close();
    return w->quit ? EXIT_DONE : code;
}

int watch_main(const struct ctl_line *l, const struct verb *v)
{
    struct watch w = {.options = l->options, .interval_ms = 1000};
    const struct flag flags[] = {{"--interval", FLAG_TIME, 50, 3600000, &w.interval_ms},
                                 {"--count", FLAG_COUNT, 1, INT32_MAX, &w.count},
                                 {0}};
    bool top = strcmp(v->words, "top") == 0;
    int code;

    if (!flags_read(l, v, 1, flags, NULL))
        return EXIT_USAGE;
    signal(SIGPIPE, SIG_IGN);
    w.on_screen = top && !w.options.json && screen_available();
    w.rows = !top ? 0 : w.on_screen ? SCREEN_ROWS : PLAIN_ROWS;
    if (top && !w.on_screen && w.count == 0)
        w.count = 1;
    if (w.options.timeout_ms == 0)
        w.options.timeout_ms = TIMEOUT_MS;
    w.c = client_connect(&w.options, false, &code);
    if (w.c != NULL)
        code = refresh(&w);
    if (w.error != NULL)
        fprintf(stderr, "gomsgctl: %s\n", w.error);
    if (code == EXIT_DONE)
        code = poll_loop(&w);
    redisFree(w.c);
    json_decref(w.answer);
    json_decref(w.rates);
    mem_free(w.error);
    return code;
}
