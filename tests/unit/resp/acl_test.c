/* Users: their rules as Redis tells and applies them, and what a connection hears when they change. */
#include <criterion/criterion.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cluster/topology/topology.h"
#include "protocols/resp/acl/acl_rules.h"
#include "rig.h"

/* ---- rules ---- */

static const char *text_of(const struct acl_rules *r)
{
    static char text[1000];
    struct buf b = {0};

    acl_rules_write(r, &b);
    snprintf(text, sizeof(text), "%.*s", (int)b.len, (const char *)b.data);
    buf_fini(&b);
    return text;
}

static void change(struct acl_rules *r, const char *rule)
{
    const char *wrong = acl_rules_change(r, slice_str(rule));

    cr_assert_null(wrong, "%s: %s", rule, wrong);
}

/* "get a" and the like; the answer of ACL DRYRUN in one letter: allowed, or what is denied. */
static char ask(struct acl_rules *r, const char *line)
{
    const struct command *c;
    enum acl_denied answer;
    struct slice argv[8];
    uint32_t argc = 0, at;

    for (const char *p = line; *p != '\0'; p += argv[argc - 1].len + (p[argv[argc - 1].len] == ' '))
        argv[argc++] = slice_of(p, strcspn(p, " "));
    acl_rules_bind(r, NULL, SLICE_LIT("ada"));
    c = command_resolve(argv, argc);
    answer = acl_rules_check(r, NULL, c, argv, argc, &at);
    cr_assert(answer == ACL_ALLOWED || !acl_rules_allow_fast(r, c, argv, argc), "%s", line);
    return "ADCKLP"[answer];
}

Test(acl, rules_are_told_as_they_were_said_and_read_back)
{
    struct acl_rules r, copy;

    command_table_init();
    acl_rules_init(&r);
    cr_assert_str_eq(text_of(&r), "off sanitize-payload resetchannels -@all");
    change(&r, "on");
    change(&r, ">x");
    change(&r, "~k*");
    change(&r, "%R~r*");
    change(&r, "&ch*");
    change(&r, "+@Read");
    change(&r, "+config|get");
    change(&r, "-GET");
    change(&r, "+get");
    change(&r, "+select|0");
    change(&r, "(%W~x +set)");
    cr_assert_str_eq(
        text_of(&r),
        "on sanitize-payload #2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881 ~k* %R~r* "
        "resetchannels &ch* -@all +@read +config|get +get +select|0 (%W~x resetchannels -@all +set)");
    acl_rules_read(&copy, slice_str(text_of(&r)));
    for (int i = 0; i < 2; i++) {
        struct acl_rules *u = i == 0 ? &r : &copy;

        cr_assert_eq(ask(u, "get k1"), 'A');
        cr_assert_eq(ask(u, "get r1"), 'A');
        cr_assert_eq(ask(u, "get x"), 'K');
        cr_assert_eq(ask(u, "set k1 v"), 'K', "the second selector has the command");
        cr_assert_eq(ask(u, "set x v"), 'A');
        cr_assert_eq(ask(u, "set x v get"), 'K', "it reads, too");
        cr_assert_eq(ask(u, "mget k1 r1"), 'A');
        cr_assert_eq(ask(u, "mget k1 other"), 'K');
        cr_assert_eq(ask(u, "config get x"), 'A');
        cr_assert_eq(ask(u, "config set x y"), 'C');
        cr_assert_eq(ask(u, "select 0"), 'A');
        cr_assert_eq(ask(u, "select 1"), 'C');
        cr_assert_eq(ask(u, "auth x"), 'A');
    }
    cr_assert_str_eq(text_of(&copy), text_of(&r));
    acl_rules_fini(&copy);
    change(&r, "-config");
    change(&r, "clearselectors");
    change(&r, "<x");
    change(&r, "allkeys");
    change(&r, "allchannels");
    cr_assert_str_eq(text_of(&r), "on sanitize-payload ~* &* -@all +@read +get +select|0 -config");
    cr_assert_not(acl_rules_allow_all(&r));
    change(&r, "+@all");
    cr_assert(acl_rules_allow_all(&r));
    change(&r, "reset");
    cr_assert_str_eq(text_of(&r), "off sanitize-payload resetchannels -@all");
    acl_rules_fini(&r);
}

Test(acl, channels_are_matched_and_patterns_compared)
{
    struct acl_rules r;

    command_table_init();
    acl_rules_init(&r);
    change(&r, "+@pubsub");
    change(&r, "&news.*");
    cr_assert_eq(ask(&r, "subscribe news.a news.b"), 'A');
    cr_assert_eq(ask(&r, "subscribe news.a other"), 'P');
    cr_assert_eq(ask(&r, "psubscribe news.*"), 'A');
    cr_assert_eq(ask(&r, "psubscribe news.a*"), 'P');
    cr_assert_eq(ask(&r, "publish other news.a"), 'P');
    cr_assert_eq(ask(&r, "spublish news.a x"), 'A');
    cr_assert_eq(ask(&r, "unsubscribe other"), 'A');
    acl_rules_fini(&r);
}

Test(acl, what_is_wrong_is_said_in_the_words_of_redis)
{
    static const struct {
        const char *rule, *why;
    } wrong[] = {{"nonsense", "Syntax error"},
                 {"%Q~x", "Syntax error"},
                 {"%~x", "Syntax error"},
                 {"~a b", "Syntax error"},
                 {"(~x) +get)", "Syntax error"},
                 {"+foo", "Unknown command or category name in ACL"},
                 {"-@foo", "Unknown command or category name in ACL"},
                 {"-select|0", "Unknown command or category name in ACL"},
                 {"+config|foo", "Unknown command or category name in ACL"},
                 {"+config|get|x", "Allowing first-arg of a subcommand is not supported"},
                 {"<x", "The password you are trying to remove from the user does not exist"},
                 {"#x", "The password hash must be exactly 64 characters and contain only lowercase "
                        "hexadecimal characters"}};
    struct acl_rules r;

    command_table_init();
    acl_rules_init(&r);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        const char *why = acl_rules_change(&r, slice_str(wrong[i].rule));

        cr_assert_not_null(why, "%s", wrong[i].rule);
        cr_assert_str_eq(why, wrong[i].why, "%s", wrong[i].rule);
    }
    cr_assert_str_eq(text_of(&r), "off sanitize-payload resetchannels -@all");
    acl_rules_fini(&r);
}

/* ---- connections ---- */

static void expect(const struct rig *r, const char *line, const char *answer)
{
    char got[512] = "";

    rig_say(r, line);
    while (strlen(got) < strlen(answer)) {
        const char *more = rig_hear(r, 5000);

        if (more[0] == '\0')
            break;
        strncat(got, more, sizeof(got) - strlen(got) - 1);
    }
    cr_assert_str_eq(got, answer, "%s%s", line, got);
}

static void start(struct rig *r)
{
    rig_init(r);
    r->has_users = true;
    rig_start(r);
}

Test(acl, a_password_is_asked_for_once_it_is_set)
{
    struct rig r;

    start(&r);
    expect(&r, "AUTH x\r\n",
           "-ERR AUTH <password> called without any password configured for the default user. Are you sure "
           "your configuration is correct?\r\n");
    expect(&r, "CONFIG SET requirepass x\r\n", "+OK\r\n");
    expect(&r, "GET a\r\n", "$-1\r\n"); /* who is in stays in */
    expect(&r, "RESET\r\n", "+RESET\r\n");
    expect(&r, "GET a\r\n", "-NOAUTH Authentication required.\r\n");
    expect(&r, "AUTH y\r\n", "-WRONGPASS invalid username-password pair or user is disabled.\r\n");
    expect(&r, "AUTH default x\r\n", "+OK\r\n");
    expect(&r, "GET a\r\n", "$-1\r\n");
    expect(&r, "CONFIG SET requirepass \"\"\r\n", "+OK\r\n");
    expect(&r, "RESET\r\n", "+RESET\r\n");
    expect(&r, "GET a\r\n", "$-1\r\n");
    rig_stop(&r);
}

Test(acl, a_user_may_do_what_the_rules_say_in_every_way_to_do_it)
{
    struct rig r;

    start(&r);
    expect(&r, "ACL SETUSER \"\" on\r\n",
           "-ERR Usernames must have 1 to 255 bytes, as AMQP clients log in with them, too\r\n");
    expect(&r, "ACL SETUSER ada on >x ~a* +@all -del -acl +acl|whoami\r\n", "+OK\r\n");
    expect(&r, "AUTH ada x\r\n", "+OK\r\n");
    expect(&r, "ACL WHOAMI\r\n", "$3\r\nada\r\n");
    expect(&r, "SET a1 1\r\n", "+OK\r\n");
    /* In one pipeline, where commands on one partition go together. */
    expect(&r, "GET a1\r\nGET b1\r\nGET a1\r\n",
           "$1\r\n1\r\n-NOPERM No permissions to access a key\r\n$1\r\n1\r\n");
    expect(&r, "*2\r\n$3\r\nGET\r\n$2\r\na1\r\n*2\r\n$3\r\nGET\r\n$2\r\nb1\r\n",
           "$1\r\n1\r\n-NOPERM No permissions to access a key\r\n");
    expect(&r, "DEL a1\r\n", "-NOPERM User ada has no permissions to run the 'del' command\r\n");
    expect(&r, "ACL LIST\r\n", "-NOPERM User ada has no permissions to run the 'acl|list' command\r\n");
    expect(&r, "PUBLISH c m\r\n", "-NOPERM No permissions to access a channel\r\n");
    expect(&r, "SORT a2 GET *\r\n",
           "-ERR GET option of SORT denied due to insufficient ACL permissions.\r\n");
    expect(&r, "MULTI\r\n", "+OK\r\n");
    expect(&r, "DEL a1\r\n", "-NOPERM User ada has no permissions to run the 'del' command\r\n");
    expect(&r, "EXEC\r\n", "-EXECABORT Transaction discarded because of previous errors.\r\n");
    expect(&r, "EVAL \"return redis.pcall('del', KEYS[1])\" 1 a1\r\n",
           "-ERR ACL failure in script: User ada has no permissions to run the 'del' command\r\n");
    expect(&r, "EVAL \"return {redis.acl_check_cmd('get', 'a'), redis.acl_check_cmd('get', 'b')}\" 0\r\n",
           "*2\r\n:1\r\n$-1\r\n");
    expect(&r, "RESET\r\n", "+RESET\r\n");
    expect(&r, "ACL DRYRUN ada GET b\r\n", "$49\r\nUser ada has no permissions to access the 'b' key\r\n");
    rig_stop(&r);
}

Test(acl, who_is_deleted_gets_the_answer_and_no_more)
{
    struct pollfd p = {.events = POLLIN};
    struct rig r;
    char byte;

    start(&r);
    p.fd = r.fd;
    expect(&r, "ACL SETUSER ada on nopass ~* &* +@all\r\n", "+OK\r\n");
    expect(&r, "AUTH ada any\r\n", "+OK\r\n");
    expect(&r, "ACL SETUSER ada -get\r\n", "+OK\r\n");
    expect(&r, "GET a\r\n", "-NOPERM User ada has no permissions to run the 'get' command\r\n");
    expect(&r, "ACL DELUSER default\r\n", "-ERR The 'default' user cannot be removed\r\n");
    expect(&r, "ACL DELUSER nobody ada ada\r\n", ":1\r\n");
    cr_assert_eq(poll(&p, 1, 5000), 1);
    cr_assert_eq(read(r.fd, &byte, 1), 0, "the connection is closed");
    rig_stop(&r);
}
