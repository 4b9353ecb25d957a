/* The syntax of redis.conf, ACL files and redis-server's command line. */
#include <hiredis/sds.h>
#include <libgen.h>
#include <openssl/sha.h>

#include "base/mem.h"
#include "ctl/convert/listener_access.h"
#include "ctl/convert/redis.h"

char **redis_conf_split(struct conversion *c, const char *where, const char *line)
{
    int count = 0;
    sds *parts = sdssplitargs(line, &count);
    char **words = conversion_take(c, mem_calloc((size_t)count + 1, sizeof(char *)));

    if (parts == NULL)
        conversion_report_at(c, SEVERITY_INVALID, where, "line", "unbalanced quotes");
    for (int i = 0; parts != NULL && i < count; i++) {
        if (strlen(parts[i]) != sdslen(parts[i]))
            conversion_report_at(c, SEVERITY_INVALID, where, "line", "a value contains a NUL byte");
        words[i] = conversion_printf(c, "%s", parts[i]);
    }
    sdsfreesplitres(parts, count);
    return words;
}

/* Passwords become hashes, because an ACL file has no quoting. */
static void put_password_rule(struct buf *out, const char *rule)
{
    unsigned char hash[SHA256_DIGEST_LENGTH];

    SHA256((const unsigned char *)rule + 1, strlen(rule + 1), hash);
    buf_put_str(out, rule[0] == '>' ? " #" : " !");
    for (size_t i = 0; i < sizeof(hash); i++)
        buf_printf(out, "%02x", hash[i]);
}

void redis_acl_add_user(struct conversion *c, const char *where, char **words)
{
    struct buf rules = {0};
    const char *former;

    if (words[0] == NULL || strpbrk(words[0], " \t\r\n") != NULL) {
        conversion_report_at(c, SEVERITY_INVALID, where, "user", "expected a name without spaces");
        return;
    }
    if (!listener_access_check_name(c, ORIGIN_REDIS, where, words[0]))
        return;
    for (char **rule = words + 1; *rule != NULL; rule++) {
        if (**rule == '>' || **rule == '<')
            put_password_rule(&rules, *rule);
        else if (strpbrk(*rule, **rule == '(' ? "\r\n" : " \r\n") == NULL &&
                 text_matches(
                     *rule,
                     "[-+~%&#!()]* on off nopass all* reset* nocommands* clearselectors *sanitize-payload"))
            buf_printf(&rules, " %s", *rule);
        else
            conversion_report_at(c, SEVERITY_INVALID, where, "user",
                                 conversion_printf(c, "rule %td is not an ACL rule", rule - words));
    }
    buf_put_u8(&rules, 0);
    former = json_string_value(json_object_get(c->redis_users, words[0]));
    if (former != NULL && strcmp(former, (char *)rules.data) != 0)
        conversion_report_at(c, SEVERITY_INVALID, where, "user",
                             "the user is already declared with other rules");
    json_object_set_new_nocheck(c->redis_users, words[0], json_string_nocheck((char *)rules.data));
    buf_fini(&rules);
}

void redis_acl_read(struct conversion *c, struct text_file f)
{
    c->uses[ORIGIN_REDIS] = true;
    for (char *line; (line = text_next_line(&f)) != NULL;) {
        char **words = conversion_split(c, line, " \t");

        if (words[0] == NULL || line[0] == '#')
            continue;
        if (text_matches(words[0], "user"))
            redis_acl_add_user(c, text_where(c, &f), words + 1);
        else
            conversion_report_at(c, SEVERITY_INVALID, text_where(c, &f), "line",
                                 "expected user NAME RULE ...");
    }
}

/* Files are often copied from their server for conversion, so a missing path is looked up next to `parent`. */
static char **find_files(struct conversion *c, const char *where, char **words, const char *parent)
{
    const char *dir = dirname(conversion_printf(c, "%s", parent)), *name = strrchr(words[1], '/');
    bool pattern = strpbrk(words[1], "*?[") != NULL;
    char **paths = text_glob(c, words[1]);

    if (*paths == NULL)
        paths = text_glob(c, conversion_printf(c, "%s/%s", dir, words[1]));
    if (*paths == NULL && name != NULL && !pattern && !c->in_container)
        paths = text_glob(c, conversion_printf(c, "%s%s", dir, name));
    if (*paths == NULL)
        conversion_report_at(c, pattern ? SEVERITY_IGNORED : SEVERITY_INVALID, where, words[0],
                             conversion_printf(c, "no file matches %s", words[1]));
    return paths;
}

static const char *join(struct conversion *c, char **words)
{
    struct buf text = {0};

    for (char **word = words; *word != NULL; word++)
        buf_printf(&text, "%s%s", word == words ? "" : " ", *word);
    buf_put_u8(&text, 0);
    return conversion_take(c, text.data);
}

static void add_directive(struct conversion *c, const char *where, char **words, const char *parent)
{
    bool include = text_matches(words[0], "include");

    if (text_matches(words[0], "*[!a-z0-9._-]*") || (words[1] == NULL && !redis_conf_knows(words[0]))) {
        conversion_report_at(c, SEVERITY_INVALID, where, "line", "expected a directive and its value");
    } else if (words[1] == NULL && !text_matches(words[0], "save sentinel")) {
        conversion_report_at(c, SEVERITY_INVALID, where, words[0], "the value is missing");
    } else if (words[1] == NULL) {
        setting_add(c, ORIGIN_REDIS, where, words[0], "yes");
    } else if (words[2] != NULL && text_matches(words[0], "requirepass include aclfile port tls-port dir")) {
        conversion_report_at(c, SEVERITY_INVALID, where, words[0],
                             "expected one value; a comment needs its own line");
    } else if (text_matches(words[0], "user")) {
        redis_acl_add_user(c, where, words + 1);
    } else if (include || (text_matches(words[0], "aclfile") && words[1][0] != '\0')) {
        c->has_redis_aclfile |= !include;
        for (char **path = find_files(c, where, words, parent); *path != NULL; path++)
            (include ? redis_conf_read : redis_acl_read)(c, text_open(c, *path));
    } else {
        setting_add(c, ORIGIN_REDIS, where, words[0], join(c, words + 1));
    }
}

void redis_conf_read(struct conversion *c, struct text_file f)
{
    c->uses[ORIGIN_REDIS] = true;
    for (char *line; (line = text_next_line(&f)) != NULL;) {
        const char *where = text_where(c, &f);
        char **words = redis_conf_split(c, where, line[0] == '#' ? "" : line);

        if (words[0] != NULL)
            add_directive(c, where, words, f.path);
    }
}

void redis_arguments_read(struct conversion *c, const char *where, char **argv)
{
    if (*argv != NULL && !text_matches(*argv, "--*")) {
        redis_conf_read(c, text_open(c, strcmp(*argv, "-") == 0 ? "/dev/stdin" : *argv));
        argv++;
    }
    while (*argv != NULL) {
        /* Redis also accepts "--name value" as one argument. */
        char **first = redis_conf_split(c, where, *argv + strspn(*argv, "-")), **words;
        size_t inside = 0, after = 0;

        while (first[inside] != NULL)
            inside++;
        for (argv++; argv[after] != NULL && !text_matches(argv[after], "--*");)
            after++;
        words = conversion_take(c, mem_calloc(inside + after + 1, sizeof(char *)));
        memcpy(words, first, inside * sizeof(char *));
        memcpy(words + inside, argv, after * sizeof(char *));
        argv += after;
        if (words[0] != NULL)
            add_directive(c, where, words, ".");
    }
}
