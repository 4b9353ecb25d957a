#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "config/change.h"
#include "config/config.h"

static struct config *load(const char *text)
{
    struct config *cfg = NULL;
    struct buf errors = {0};
    int err = config_load_text("t.yaml", text, strlen(text), 0, NULL, &cfg, &errors);

    buf_put_u8(&errors, 0);
    cr_assert_eq(err, 0, "%s", (char *)errors.data);
    buf_fini(&errors);
    return cfg;
}

static void refused(const char *text, const char *want)
{
    struct config *cfg = NULL;
    struct buf errors = {0};

    cr_assert_eq(config_load_text("t.yaml", text, strlen(text), 0, NULL, &cfg, &errors), ERR_INVALID, "%s",
                 text);
    buf_put_u8(&errors, 0);
    cr_assert_not_null(strstr((char *)errors.data, want), "wanted: %s\ngot: %s", want, (char *)errors.data);
    buf_fini(&errors);
}

static void refused_argument(const char *arg, const char *want)
{
    char *argv[] = {(char *)(uintptr_t)arg};
    struct config *cfg = NULL;
    struct buf errors = {0};

    cr_assert_eq(config_load(NULL, 1, argv, &cfg, &errors), ERR_INVALID, "%s", arg);
    buf_put_u8(&errors, 0);
    cr_assert_not_null(strstr((char *)errors.data, want), "wanted: %s\ngot: %s", want, (char *)errors.data);
    buf_fini(&errors);
}

Test(config, nothing_gives_the_defaults)
{
    struct config *cfg = load("");

    cr_assert_str_eq(cfg->node_data_dir, "./data");
    cr_assert_eq(cfg->cluster_total_partitions, 32);
    cr_assert_eq(cfg->cluster_lease_ms, 600);
    cr_assert_eq(cfg->amqp_coalesce_us, 100);
    cr_assert_eq(cfg->resp_max_bulk_bytes, 512 << 20);
    cr_assert_eq(cfg->kv_ack, CONFIG_ACK_SYNCED);
    cr_assert_eq(cfg->log_fsync, CONFIG_FSYNC_INTERVAL);
    cr_assert_eq(cfg->resp_enable_debug_command, CONFIG_DEBUG_LOCAL);
    cr_assert_eq(cfg->log_retention_bytes, -1);
    cr_assert_eq(cfg->cluster_rebalance_threshold, 0.1);
    cr_assert_eq(cfg->resp_listen.count, 1);
    cr_assert_str_eq(cfg->resp_listen.items[0], "127.0.0.1:6379");
    cr_assert_eq(cfg->cluster_seeds.count, 0);
    config_free(cfg);
}

Test(config, a_file_sets_what_it_names)
{
    struct config *cfg =
        load("# comment\n"
             "node:\n  threads: 3\n  name: 'node: one'\n"
             "resp:\n  listen: [127.0.0.1:1, 'unix:/tmp/x.sock']\n  max_bulk_bytes: 1.5 MiB\n"
             "kafka:\n  listen:\n    - 127.0.0.1:2\n    - \"[::1]:2\"\n  auto_create_topics: no\n"
             "amqp:\n  listen: ''\n  coalesce: 0\n"
             "log:\n  fsync: always\n  retention: -1\n  fsync_interval: 2m\n"
             "kv:\n");

    cr_assert_eq(cfg->node_threads, 3);
    cr_assert_str_eq(cfg->node_name, "node: one");
    cr_assert_eq(cfg->resp_listen.count, 2);
    cr_assert_str_eq(cfg->resp_listen.items[1], "unix:/tmp/x.sock");
    cr_assert_eq(cfg->resp_max_bulk_bytes, 3 << 19);
    cr_assert_eq(cfg->kafka_listen.count, 2);
    cr_assert_eq(cfg->kafka_auto_create_topics, 0);
    cr_assert_eq(cfg->amqp_listen.count, 0);
    cr_assert_eq(cfg->amqp_coalesce_us, 0);
    cr_assert_eq(cfg->log_fsync, CONFIG_FSYNC_ALWAYS);
    cr_assert_eq(cfg->log_retention_ms, -1);
    cr_assert_eq(cfg->log_fsync_interval_ms, 120000);
    config_free(cfg);
}

Test(config, the_command_line_wins_and_takes_commas)
{
    char *argv[] = {"--node.threads=5", "--resp.listen=127.0.0.1:1, [::1]:2", "--kv.ack=quorum"};
    const char *text = "node: {threads: 3}\n";
    struct config *cfg;
    struct buf b = {0};

    cr_assert_eq(config_load_text("t.yaml", text, strlen(text), 3, argv, &cfg, &b), 0);
    cr_assert_eq(cfg->node_threads, 5);
    cr_assert_eq(cfg->resp_listen.count, 2);
    cr_assert_str_eq(cfg->resp_listen.items[1], "[::1]:2");
    cr_assert_eq(cfg->kv_ack, CONFIG_ACK_QUORUM);
    cr_assert_eq(config_get_source(cfg, "node.threads", &b), 0);
    buf_put_u8(&b, 0);
    cr_assert_str_eq((char *)b.data, "command line");
    buf_fini(&b);
    config_free(cfg);
}

Test(config, mistakes_are_told_with_line_and_hint)
{
    refused("node:\n  treads: 3\n", "t.yaml:2: unknown option node.treads; did you mean node.threads?");
    refused("nod:\n  threads: 3\n", "t.yaml:1: unknown section nod; did you mean node?");
    refused("\n\nresp:\n  num_partitions: 3\n",
            "t.yaml:4: unknown option resp.num_partitions; did you mean kafka.num_partitions?");
    refused("node.threads: 3\n",
            "t.yaml:1: node.threads: in the file write the section, node:, and below it threads:");
    refused("node:\n  threads: many\n", "t.yaml:2: node.threads must be a whole number, not \"many\"");
    refused("node:\n  threads: 257\n", "node.threads must be from 0 to 256");
    refused("node:\n  threads:\n", "node.threads has no value");
    refused("node:\n  threads: 1\n  threads: 2\n", "t.yaml:3: node.threads is already set in line 2");
    refused("node:\n  threads: [1]\n", "node.threads must be a plain value");
    refused("node: 5\n", "section node must contain options");
    refused("- a\n", "the file must contain sections");
    refused("log:\n  fsync: sometimes\n", "log.fsync must be one of: interval always never; not \"sometimes\"");
    refused("log:\n  fsync_interval: 5\n", "needs a unit: ms, s, m, h or d, as in 250ms");
    refused("log:\n  fsync_interval: 5 minutes\n", "unknown unit \"minutes\"; use ms, s, m, h or d, as in 250ms, 10s or 5m");
    refused("log:\n  segment_bytes: 5 megs\n", "unknown unit \"megs\"; use B, KiB, MiB, GiB or TiB");
    refused("node:\n  data_dir: ~ada/data\n", "write the whole path");
    refused("log:\n  fsync_interval: 1ms\n", "must be from 10ms to 1h");
    refused("resp:\n  max_bulk_bytes: 9999999999999999TiB\n", "is too large");
    refused("resp:\n  listen: 6379\n", "resp.listen must be HOST:PORT, :PORT or unix:/path, not \"6379\"");
    refused("resp:\n  advertise: 0.0.0.0:1\n", "that clients can connect to");
    refused("resp:\n  advertise: ':1'\n", "that clients can connect to");
    refused("resp:\n  listen: [a:1\n", "t.yaml:");
    refused("a: &x b\nresp: *x\n", "unknown section a");
    refused("node:\n  name: &x y\n", "anchor");
    refused("node:\n  name: x\n---\nnode:\n", "a second document");
    refused("node:\n  name: \"a\\0b\"\n", "NUL");
    refused("node:\n  name: \"a\\nb\"\n", "control character");
    refused("# ok\nnode:\n  name: k\xf6ln\n", "t.yaml:3: the line is not UTF-8 text");
    refused_argument("--node.thread=1",
                     "command line: unknown option --node.thread; did you mean --node.threads?");
    refused_argument("--node.threads", "not of the form --section.name=value");
    refused_argument("gomsg.yaml", "named with --config");
    refused_argument("--node.threads=x", "command line: node.threads must be a whole number");
}

Test(config, what_one_does_not_see_in_an_editor_is_named)
{
    refused("node:\n  name: x\n\tthreads: 1\n", "t.yaml:3: the line is indented with a tab");
    refused("node:\n\tthreads: 1\n", "t.yaml:2: the line is indented with a tab");
    refused("node:\n  threads:\xc2\xa0""1\n", "t.yaml:2: the line contains a no-break space");
    refused("node:\n  threads:\xc2\xa0""1\n  name: x\n", "t.yaml:2: the line contains a no-break space");
    refused("node:\n  threads\xef\xbc\x9a 1\n  name: x\n", "t.yaml:2: the line contains a full-width colon");
    refused("```yaml\nnode:\n  threads: 1\n```\n", "t.yaml:1: the line is a Markdown code fence");
}

Test(config, an_ipv6_address_without_quotes_is_named)
{
    refused("amqp:\n  listen: [::]:5672\n", "t.yaml:2: the line contains an IPv6 address without quotes");
    refused("amqp:\n  listen:\n    - [fd00::1]:5672\n", "t.yaml:3: the line contains an IPv6 address");
    refused("cluster:\n  seeds: [[::1]:9000, [::1]:9001]\n", "t.yaml:2: the line contains an IPv6 address");
    refused("amqp:\n  listen: \"[::]:5672\" # or [::1]:5672\n\tx: 1\n", "t.yaml:3: the line is indented");
}

Test(config, files_are_read_as_people_save_them)
{
    static const char utf16[] = "\xff\xfen\0o\0d\0e\0:\0\r\0\n\0 \0 \0t\0h\0r\0e\0a\0d\0s\0:\0 \0""7\0\r\0\n";
    struct config *cfg = load("\xef\xbb\xbfnode:\r\n  threads: 7   \r\n  data_dir: ~/gomsg\r\nlog:\r\n  fsync: Always\r\nresp:\r\n  listen: unix:~/r.sock");
    struct buf errors = {0};
    char *home = mem_printf("%s/gomsg", getenv("HOME")), *sock = mem_printf("unix:%s/r.sock", getenv("HOME"));

    cr_assert_eq(cfg->node_threads, 7);
    cr_assert_str_eq(cfg->node_data_dir, home);
    cr_assert_str_eq(cfg->resp_listen.items[0], sock);
    cr_assert_eq(cfg->log_fsync, CONFIG_FSYNC_ALWAYS);
    config_free(cfg);
    mem_free(home);
    mem_free(sock);
    cr_assert_eq(config_load_text("t.yaml", utf16, sizeof(utf16), 0, NULL, &cfg, &errors), 0, "Notepad's \"Unicode\"");
    cr_assert_eq(cfg->node_threads, 7);
    config_free(cfg);
}

Test(config, all_mistakes_are_told_at_once_up_to_a_limit)
{
    struct config *cfg;
    struct buf errors = {0}, text = {0};
    unsigned lines = 0;

    buf_put_str(&text, "resp:\n");
    for (int i = 0; i < 30; i++)
        buf_printf(&text, "  option%d: 1\n", i);
    cr_assert_eq(config_load_text("t", (char *)text.data, text.len, 0, NULL, &cfg, &errors), ERR_INVALID);
    for (size_t i = 0; i < errors.len; i++)
        lines += errors.data[i] == '\n';
    cr_assert_eq(lines, 21);
    buf_fini(&errors);
    buf_fini(&text);
}

Test(config, only_an_open_bus_needs_a_secret_or_the_word_that_allows_it)
{
    config_free(load("resp:\n  listen: :1\nkafka:\n  listen: :2\namqp:\n  listen: :3\nhttp:\n  listen: :4\n"));
    refused("cluster:\n  listen: 0.0.0.0:1234\n", "cluster.secret");
    refused("cluster:\n  listen: :1234\n", "t.yaml:2: ");
    config_free(load("cluster:\n  listen: :1234\n  secret: x\n"));
    config_free(load("cluster:\n  listen: :1234\nsecurity:\n  allow_unauthenticated: true\n"));
    config_free(
        load("resp:\n  listen: 127.9.9.9:1\nkafka:\n  listen: localhost:2\namqp:\n  listen: '[::1]:3'\n"));
}

Test(config, options_are_checked_against_each_other)
{
    refused("resp:\n  listen: 127.0.0.1:9092\n", "resp.listen and kafka.listen both use 127.0.0.1:9092");
    refused("cluster:\n  lease: 2s\n  failure_timeout: 2s\n",
            "t.yaml:2: cluster.lease must be shorter than cluster.failure_timeout");
    refused("kv:\n  snapshot_log_bytes: 64\n", "t.yaml:2: kv.snapshot_log_bytes must be 0 or at least 1MiB");
    refused("kv:\n  snapshot_keep_bytes: 1\n", "t.yaml:2: kv.snapshot_keep_bytes must be 0 or at least 1MiB");
    refused("cluster:\n  min_insync: 4\n", "must not be above cluster.replication_factor (3)");
    refused("cluster:\n  replication_factor: 1\n", "t.yaml:2: cluster.min_insync must not be above");
    config_free(load("resp:\n  listen: 127.0.0.1:0\nkafka:\n  listen: 127.0.0.1:0\n"));
}

Test(config, options_without_effect_are_allowed_and_noted)
{
    struct config *cfg = load("cluster:\n  lease: 1200ms\n  min_insync: 2\nnode:\n  threads: 2\n");
    struct buf notes = {0};

    config_notes(cfg, &notes);
    buf_put_u8(&notes, 0);
    cr_assert_str_eq((char *)notes.data, "t.yaml:2: cluster.lease has no effect on a standalone node\n");
    buf_fini(&notes);
    config_free(cfg);
}

Test(config, a_fraction_that_is_dropped_is_noted_at_start_and_reload)
{
    const char *text = "node:\n  memory_limit: 0.4\nkv:\n  maxmemory: 0.4GiB\nlog:\n  disk_reserve: 8.0\n";
    const char *said = "t.yaml:2: node.memory_limit is rounded down to 0: "
                       "a size is in bytes unless it has a unit, as in 1.5GiB\n"
                       "command line: resp.idle_timeout is rounded down to 1ms\n";
    char *argv[] = {(char[]){"--resp.idle_timeout=1.5ms"}};
    struct config *running = load(""), *cfg;
    struct buf notes = {0};

    cr_assert_eq(config_load_text("t.yaml", text, strlen(text), 1, argv, &cfg, &notes), 0);
    cr_assert_eq(cfg->node_memory_limit, 0);
    config_notes(cfg, &notes);
    buf_put_u8(&notes, 0);
    cr_assert_str_eq((char *)notes.data, said);
    buf_clear(&notes);
    config_reload(running, cfg, NULL, &notes);
    buf_put_u8(&notes, 0);
    cr_assert_not_null(strstr((char *)notes.data, said));
    buf_fini(&notes);
    config_free(cfg);
    config_free(running);
}

Test(config, an_empty_name_in_the_file_is_no_change_of_the_hosts)
{
    struct config *cfg = load("node:\n  name: ''\n"), *next = load("node:\n  name: ''\n");
    struct buf report = {0};

    mem_free(cfg->node_name);
    cfg->node_name = mem_strdup("host");
    config_reload(cfg, next, NULL, &report);
    cr_assert_eq(report.len, 0);
    config_free(next);
    config_free(cfg);
}

Test(config, what_is_printed_reads_back_as_the_same)
{
    struct config *cfg =
        load("node:\n  name: \"it's: #1 [x]\"\nresp:\n  listen: ['unix:/tmp/a b', '[::1]:1']\n"
             "  advertise: example.org\ncluster:\n  secret: hush\n  rebalance_threshold: 0.25\n"
             "log:\n  fsync_interval: 1500ms\n");
    struct config *again;
    struct buf a = {0}, b = {0};

    config_print(cfg, false, &a);
    buf_put_u8(&a, 0);
    cr_assert_null(strstr((char *)a.data, "hush"));
    again = load((char *)a.data);
    cr_assert_str_eq(again->node_name, "it's: #1 [x]");
    cr_assert_str_eq(again->resp_listen.items[0], "unix:/tmp/a b");
    cr_assert_eq(again->cluster_rebalance_threshold, 0.25);
    cr_assert_eq(again->log_fsync_interval_ms, 1500);
    cr_assert_eq(config_get(cfg, "cluster.secret", &b), 0);
    buf_put_u8(&b, 0);
    cr_assert_str_eq((char *)b.data, "(hidden)");
    buf_fini(&a);
    buf_fini(&b);
    config_free(cfg);
    config_free(again);
}

Test(config, reloadable_options_change_while_running_and_others_do_not)
{
    struct config *cfg = load(""), *next;
    struct buf b = {0};

    cr_assert_eq(config_set(cfg, "kafka.num_partitions", "12", &b), 0);
    cr_assert_eq(CONFIG_GET(cfg, kafka_num_partitions), 12);
    cr_assert_eq(config_set(cfg, "kafka.num_partitions", "0", &b), ERR_INVALID);
    cr_assert_eq(CONFIG_GET(cfg, kafka_num_partitions), 12);
    cr_assert_eq(config_set(cfg, "node.threads", "2", &b), ERR_READ_ONLY);
    cr_assert_eq(config_set(cfg, "node.thread", "2", &b), ERR_NOT_FOUND);
    buf_clear(&b);
    cr_assert_eq(config_get_source(cfg, "kafka.num_partitions", &b), 0);
    cr_assert(slice_eq(buf_slice(&b), SLICE_LIT("runtime")));
    buf_clear(&b);
    next = load("kafka:\n  num_partitions: 7\nnode:\n  threads: 9\n");
    config_reload(cfg, next, NULL, &b);
    buf_put_u8(&b, 0);
    cr_assert_not_null(strstr((char *)b.data, "kafka.num_partitions: 12 -> 7\n"));
    cr_assert_not_null(strstr((char *)b.data, "node.threads: 0 -> 9 (at the next start)\n"));
    cr_assert_eq(CONFIG_GET(cfg, kafka_num_partitions), 7);
    cr_assert_eq(cfg->node_threads, 0);
    buf_fini(&b);
    config_free(cfg);
    config_free(next);
}

struct shared {
    char name[64], value[64];
    int err;
};

static void note_option(void *arg, const char *name, const char *value, bool is_shared)
{
    struct shared *s = arg;

    if (!is_shared)
        return;
    snprintf(s->name, sizeof(s->name), "%s", name);
    snprintf(s->value, sizeof(s->value), "%s", value);
}

static int commit(void *arg, const struct config_change *c, struct buf *why)
{
    struct shared *s = arg;

    config_change_each(c, note_option, s);
    if (s->err < 0)
        buf_put_str(why, "nobody is there");
    return s->err;
}

static const struct config_cluster cluster = {.commit = commit};

static void count_change(void *count)
{
    ++*(unsigned *)count;
}

Test(config, a_reload_whose_commit_fails_changes_nothing_and_can_be_repeated)
{
    struct config *cfg = load(""), *next = load("kv:\n  maxmemory: 1MiB\n  memory_budget: 2MiB\n  maxmemory_policy: allkeys-lru\n");
    struct shared said = {.err = ERR_TIMEOUT};
    struct buf b = {0};
    unsigned changes = 0;

    cr_assert_eq(config_take(cfg, "kv.maxmemory_policy", "noeviction"), 0);
    config_on_share(cfg, &cluster, &said);
    config_on_change(cfg, count_change, &changes);
    cr_assert_eq(config_reload(cfg, next, NULL, &b), ERR_TIMEOUT);
    cr_assert(changes == 0 && CONFIG_GET(cfg, kv_maxmemory) == 0);
    said = (struct shared){0};
    cr_assert_eq(config_reload(cfg, next, NULL, &b), 0);
    cr_assert(changes == 1 && CONFIG_GET(cfg, kv_maxmemory) == 1 << 20 && strcmp(said.value, "allkeys-lru") == 0);
    buf_fini(&b);
    config_free(next);
    config_free(cfg);
}

static void expect_differs(const struct config *cfg, const char *name, const char *expected)
{
    struct buf own = {0}, where = {0};

    cr_assert_eq(config_differs(cfg, name, &own, &where), expected != NULL);
    if (expected != NULL)
        cr_assert(slice_eq(buf_slice(&own), slice_str(expected)) && where.len != 0, "%.*s", (int)own.len, (char *)own.data);
    buf_fini(&own);
    buf_fini(&where);
}

Test(config, what_a_cluster_shares_wins_over_the_file_and_is_changed_for_all)
{
    struct config *cfg = load("kv:\n  ack: quorum\n"), *next;
    struct shared said = {0};
    struct buf b = {0};

    cr_assert_eq(config_take(cfg, "kv.ack", "leader"), 0);
    cr_assert_eq(config_take(cfg, "kv.ack", "leader"), 1, "it is in force");
    cr_assert_eq(config_take(cfg, "kv.ack", "all"), ERR_INVALID);
    cr_assert_eq(config_take(cfg, "kv.maxmemory", "1"), ERR_NOT_FOUND, "each node has its own");
    cr_assert_eq(CONFIG_GET(cfg, kv_ack), CONFIG_ACK_LEADER);
    expect_differs(cfg, "kv.ack", "quorum");
    cr_assert_eq(config_take(cfg, "cluster.lease", "650ms"), 0);
    expect_differs(cfg, "cluster.lease", NULL);
    cr_assert_eq(config_set(cfg, "cluster.lease", "700ms", &b), ERR_READ_ONLY, "nobody to share it with");

    config_on_share(cfg, &cluster, &said);
    cr_assert_eq(config_set(cfg, "cluster.lease", "700ms", &b), 0);
    cr_assert(strcmp(said.name, "cluster.lease") == 0 && strcmp(said.value, "700ms") == 0, "%s %s", said.name, said.value);
    cr_assert_eq(CONFIG_GET(cfg, cluster_lease_ms), 650, "the cluster says when");
    cr_assert_eq(config_set(cfg, "cluster.lease", "2s", &b), ERR_INVALID, "longer than the failure timeout");

    /* A file that is as before changes nothing; one that is changed means it. */
    buf_clear(&b);
    said.name[0] = '\0';
    next = load("kv:\n  ack: quorum\n");
    config_reload(cfg, next, NULL, &b);
    config_free(next);
    cr_assert(said.name[0] == '\0' && b.len == 0, "%.*s", (int)b.len, (char *)b.data);
    next = load("kv:\n  ack: none\n");
    config_reload(cfg, next, NULL, &b);
    config_free(next);
    cr_assert(strcmp(said.name, "kv.ack") == 0 && strcmp(said.value, "none") == 0, "%s %s", said.name, said.value);
    cr_assert(slice_eq(buf_slice(&b), SLICE_LIT("kv.ack: leader -> none (on all nodes)\n")), "%.*s", (int)b.len, (char *)b.data);
    buf_clear(&b);
    said.name[0] = '\0';
    next = load("kv:\n  ack: leader\n");
    config_reload(cfg, next, NULL, &b);
    config_free(next);
    cr_assert(said.name[0] == '\0' && b.len == 0, "the cluster has it: %.*s", (int)b.len, (char *)b.data);
    expect_differs(cfg, "kv.ack", NULL);
    cr_assert_eq(CONFIG_GET(cfg, kv_ack), CONFIG_ACK_LEADER);
    buf_fini(&b);
    config_free(cfg);
}

Test(config, a_reload_tells_nothing_of_what_the_node_found_out_itself)
{
    struct config *cfg = load(""), *next = load("");
    struct buf b = {0};

    mem_free(cfg->node_name);
    cfg->node_name = mem_strdup("host");
    config_reload(cfg, next, NULL, &b);
    cr_assert_eq(b.len, 0, "%.*s", (int)b.len, (char *)b.data);
    config_free(next);
    next = load("node:\n  name: other\n");
    config_reload(cfg, next, NULL, &b);
    cr_assert(slice_eq(buf_slice(&b), SLICE_LIT("node.name: host -> other (at the next start)\n")), "%.*s", (int)b.len, (char *)b.data);
    buf_fini(&b);
    config_free(next);
    config_free(cfg);
}

Test(config, reloadable_options_are_numbers)
{
    for (unsigned i = 0; i < config_option_count(); i++) {
        struct config_option o;

        config_option_at(i, &o);
        if (o.reloadable || o.shared)
            cr_assert(strcmp(o.type, "string") != 0 && strcmp(o.type, "secret") != 0 &&
                          strcmp(o.type, "list") != 0 && strcmp(o.type, "addresses") != 0 &&
                          strcmp(o.type, "address") != 0 && strcmp(o.type, "number") != 0,
                      "%s.%s", o.section, o.name);
    }
}

Test(config, a_file_that_cannot_be_read_says_why)
{
    struct config *cfg;
    struct buf errors = {0};

    cr_assert_eq(config_load("/nonexistent/gomsg.yaml", 0, NULL, &cfg, &errors), ERR_NOT_FOUND);
    buf_put_u8(&errors, 0);
    cr_assert_str_eq((char *)errors.data, "/nonexistent/gomsg.yaml: no such file\n");
    errors.len = 0;
    cr_assert_lt(config_load("/", 0, NULL, &cfg, &errors), 0);
    cr_assert(slice_eq(buf_slice(&errors), SLICE_LIT("/: this is a folder; name the file in it\n")));
    buf_fini(&errors);
}

/* conf/gomsg.yaml shows every option with its default, and nothing else. */
Test(config, the_shipped_file_documents_every_option_with_its_default)
{
    const char *srcdir = getenv("srcdir");
    char *path = mem_printf("%s/conf/gomsg.yaml", srcdir == NULL ? ".." : srcdir);
    struct config *cfg = NULL, *fresh = load("");
    struct buf errors = {0}, text = {0};
    int err = config_load(path, 0, NULL, &cfg, &errors);

    buf_put_u8(&errors, 0);
    cr_assert_eq(err, 0, "%s", (char *)errors.data);
    cr_assert_eq(file_read(path, 1 << 20, &text), 0);
    buf_put_u8(&text, 0);
    for (char *at = (char *)text.data; (at = strstr(at, "\n  #")) != NULL;) /* join wrapped comments */
        memmove(at, at + 4, strlen(at + 4) + 1);
    for (unsigned i = 0; i < config_option_count(); i++) {
        struct buf a = {0}, b = {0}, source = {0};
        struct config_option o;
        char *full;

        config_option_at(i, &o);
        full = mem_printf("%s.%s", o.section, o.name);
        cr_assert_eq(config_get(cfg, full, &a), 0);
        cr_assert_eq(config_get(fresh, full, &b), 0);
        cr_assert(slice_eq(buf_slice(&a), buf_slice(&b)), "%s is %.*s, the default %.*s", full, (int)a.len,
                  (char *)a.data, (int)b.len, (char *)b.data);
        cr_assert_eq(config_get_source(cfg, full, &source), 0);
        /* Setting one of these two, even to its default, would change an existing cluster. */
        cr_assert_eq(slice_eq(buf_slice(&source), SLICE_LIT("default")),
                     strcmp(full, "resp.mode") == 0 || strcmp(full, "log.erase_interval") == 0, "%s in %s", full, path);
        cr_assert_not_null(strstr((char *)text.data, o.help), "the help of %s is not in %s", full, path);
        buf_fini(&a);
        buf_fini(&b);
        buf_fini(&source);
        mem_free(full);
    }
    config_free(cfg);
    config_free(fresh);
    buf_fini(&errors);
    buf_fini(&text);
    mem_free(path);
}

static char *read_flat(const char *name)
{
    const char *srcdir = getenv("srcdir");
    char *path = mem_printf("%s/%s", srcdir == NULL ? ".." : srcdir, name);
    struct buf text = {0};

    cr_assert_eq(file_read(path, 1 << 20, &text), 0, "%s", path);
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '\n')
            text.data[i] = ' ';
    }
    buf_put_u8(&text, 0);
    mem_free(path);
    return (char *)text.data;
}

/* gomsg.yaml(5) has an item for each option, with its help, its default and whether it is reloadable; and no
 * other. */
Test(config, the_manual_describes_every_option_as_the_table_does)
{
    char *page = read_flat("man/gomsg.yaml.5");
    unsigned items = 0;

    for (unsigned i = 0; i < config_option_count(); i++) {
        struct config_option o;
        char *head, *def, *at, *end;

        config_option_at(i, &o);
        head = mem_printf(".It Cm %s.%s %s. Type: ", o.section, o.name, o.help);
        def = o.def[0] == '\0' ? mem_strdup("default: empty") : mem_printf("default: .Li %s ", o.def);
        at = strstr(page, head);
        cr_assert_not_null(at, "not in the manual: %s", head);
        end = strstr(at, ".El");
        if (strstr(at + 1, ".It ") != NULL && strstr(at + 1, ".It ") < end)
            end = strstr(at + 1, ".It ");
        *end = '\0';
        cr_assert_not_null(strstr(at, def), "%s: %s", at, def);
        cr_assert_eq(strstr(at, "reloadable.") != NULL, o.reloadable, "%s", at);
        cr_assert_eq(strstr(at, "in a cluster.") != NULL, o.cluster_only, "%s", at);
        cr_assert_eq(strstr(at, "The same on all nodes.") != NULL, o.shared, "%s", at);
        *end = '.';
        mem_free(head);
        mem_free(def);
    }
    for (const char *p = page; (p = strstr(p, ".It Cm ")) != NULL; p++)
        items++;
    cr_assert_eq(items, config_option_count());
    mem_free(page);
}

static void expect_ack_levels(const char *text, int64_t of_keys, bool logs_synced)
{
    struct config *cfg = load(text);

    cr_assert_eq(CONFIG_GET(cfg, kv_ack), of_keys, "%s", text);
    cr_assert_eq(config_logs_ack_synced(cfg), logs_synced, "%s", text);
    config_free(cfg);
}

Test(config, ack_levels_are_synced_unless_an_option_asks_for_less)
{
    expect_ack_levels("", CONFIG_ACK_SYNCED, true);
    expect_ack_levels("kv: {ack: leader}", CONFIG_ACK_LEADER, true);
    expect_ack_levels("kv: {persistence: none}", CONFIG_ACK_LEADER, true);
    expect_ack_levels("kv: {ack: synced, persistence: none}", CONFIG_ACK_SYNCED, true);
    expect_ack_levels("log: {ack_level: quorum}", CONFIG_ACK_SYNCED, false);
    expect_ack_levels("log: {fsync: never}", CONFIG_ACK_LEADER, false);
    expect_ack_levels("kv: {ack: synced}\nlog: {fsync: never, ack_level: synced}", CONFIG_ACK_SYNCED, true);
}
