/* The syntax of java.util.Properties and of JAAS login configurations. */
#include "base/check.h"
#include "base/user_text.h"
#include "base/utf8.h"
#include "ctl/convert/kafka.h"

/* Java's \u escapes, surrogate pairs included, are those of JSON. Returns the length consumed, or 0. */
static size_t put_unicode_escapes(struct conversion *c, struct buf *out, const char *at)
{
    size_t len = 0;
    json_t *decoded;

    while (strncmp(at + len, "\\u", 2) == 0 && strnlen(at + len, 6) == 6)
        len += 6;
    decoded = json_loads(conversion_printf(c, "\"%.*s\"", (int)len, at), JSON_DECODE_ANY, NULL);
    if (decoded == NULL)
        return 0;
    buf_put_str(out, json_string_value(decoded));
    json_decref(decoded);
    return len;
}

/* Unescapes text up to the first unescaped character of `stops`, and advances *text to it. */
static char *read_escaped(struct conversion *c, const char *where, const char **text, const char *stops)
{
    static const char letters[] = "tnrf", controls[] = "\t\n\r\f";
    struct buf out = {0};
    const char *at = *text;

    while (strchr(stops, *at) == NULL) {
        if (at[0] != '\\' || at[1] == '\0') {
            buf_put(&out, at++, 1);
        } else if (at[1] == 'u') {
            size_t len = put_unicode_escapes(c, &out, at);

            if (len == 0)
                conversion_report_at(c, SEVERITY_INVALID, where, "line", "malformed \\u escape");
            at += len == 0 ? strlen(at) : len;
        } else {
            const char *letter = strchr(letters, at[1]);

            buf_put(&out, letter == NULL ? at + 1 : controls + (letter - letters), 1);
            at += 2;
        }
    }
    *text = at;
    buf_put_u8(&out, 0);
    return conversion_take(c, out.data);
}

static const char *join_continued_lines(struct conversion *c, struct text_file *f, const char *line)
{
    struct buf out = {0};

    while (line != NULL) {
        size_t len = strlen(line), backslashes = 0;

        while (backslashes < len && line[len - 1 - backslashes] == '\\')
            backslashes++;
        buf_put(&out, line, len - backslashes % 2);
        line = backslashes % 2 == 1 ? text_next_line(f) : NULL;
    }
    buf_put_u8(&out, 0);
    return conversion_take(c, out.data);
}

void kafka_properties_read(struct conversion *c, struct text_file f)
{
    char *decoded =
        utf8_is_valid(slice_str(f.rest)) ? NULL : user_text_convert("ISO-8859-1", slice_str(f.rest));

    if (decoded != NULL)
        f.rest = conversion_take(c, decoded);
    for (const char *line; (line = text_next_line(&f)) != NULL;) {
        const char *where = text_where(c, &f), *name;

        if (strchr("#!", line[0]) != NULL)
            continue;
        line = join_continued_lines(c, &f, line);
        name = read_escaped(c, where, &line, "=: \t\f");
        line += strspn(line, " \t\f");
        if (*line == '\0' || text_matches(name, "*[!a-z0-9._-]*")) {
            conversion_report_at(c, SEVERITY_INVALID, where, "line", "expected NAME=VALUE");
            continue;
        }
        line += *line == '=' || *line == ':';
        setting_add(c, ORIGIN_KAFKA, where, name, text_trim(read_escaped(c, where, &line, "")));
    }
}

void kafka_jaas_read(struct conversion *c, struct text_file f)
{
    setting_add(c, ORIGIN_KAFKA, f.path, "file.sasl.jaas.config", f.rest);
}

/* Java's tokenizer treats all control characters as white space. */
#define JAAS_BLANKS " \1\2\3\4\5\6\a\b\t\n\v\f\r\16\17\20\21\22\23\24\25\26\27\30\31\32\33\34\35\36\37"

/* Java makes all other characters part of a word. Finds those that a reader takes for a space, a quote or an
 * equals sign, or does not see at all. */
static bool has_misleading_character(const char *word)
{
    static const uint32_t ranges[][2] = {{0x80, 0xbf},     {0x34f, 0x34f},   {0x115f, 0x1160},
                                         {0x1680, 0x1680}, {0x180e, 0x180e}, {0x2000, 0x206f},
                                         {0x2800, 0x2800}, {0x3000, 0x3002}, {0x3164, 0x3164},
                                         {0xfe00, 0xff20}, {0xffa0, 0xffa0}};

    for (struct slice rest = slice_str(word); rest.len != 0;) {
        size_t len = utf8_char_len(rest);
        uint32_t code = len == 1 ? 0 : rest.data[0] & (0x7fu >> len);

        if (len == 0)
            return true;
        for (size_t i = 1; i < len; i++)
            code = code << 6 | (rest.data[i] & 0x3fu);
        for (size_t i = 0; i < ARRAY_LEN(ranges); i++)
            if (code >= ranges[i][0] && code <= ranges[i][1])
                return true;
        rest = slice_of(rest.data + len, rest.len - len);
    }
    return false;
}

static const char *skip_blanks_and_comments(const char *at)
{
    for (;;) {
        at += strspn(at, JAAS_BLANKS);
        if (strncmp(at, "//", 2) == 0) {
            at += strcspn(at, "\r\n");
        } else if (strncmp(at, "/*", 2) == 0) {
            const char *end = strstr(at + 2, "*/");

            at = end == NULL ? "" : end + 2;
        } else {
            return at;
        }
    }
}

static const char *read_token(struct conversion *c, const struct setting *s, const char **at)
{
    const char quote[] = {**at, '\0'}, *token;

    if (**at != '"' && **at != '\'') {
        token = read_escaped(c, s->where, at, JAAS_BLANKS "={};");
        if (has_misleading_character(token))
            conversion_report_difference(
                c, s,
                "a no-break space, typographic quote or similar character outside quotes "
                "hides or changes a user; replace it");
        return token;
    }
    (*at)++;
    token = read_escaped(c, s->where, at, quote);
    if (**at == '\0')
        conversion_report(c, SEVERITY_INVALID, s, "unbalanced quotes");
    else
        (*at)++;
    return token;
}

/* As in Kafka, the first entry that has an option decides, and its last value there. `entry` records the
 * options that the current entry has set. */
static void add_option(json_t *options, json_t *entry, const char *name, const char *value)
{
    if (json_object_get(options, name) != NULL && json_object_get(entry, name) == NULL)
        return;
    json_object_set_new_nocheck(options, name, json_string_nocheck(value));
    json_object_set_new_nocheck(entry, name, json_true());
}

json_t *kafka_jaas_sections(struct conversion *c, const struct setting *s)
{
    json_t *sections = json_pack("{s{}}", ""), *entry = json_object();
    const char *at = s->value, *word = "", *section = "";
    bool wanted = true, plain = false;

    while (*(at = skip_blanks_and_comments(at)) != '\0') {
        if (*at == '=') {
            const char *value;

            at = skip_blanks_and_comments(at + 1);
            value = read_token(c, s, &at);
            if (wanted && (plain || strncmp(word, "user_", 5) != 0))
                add_option(json_object_get(sections, section), entry, word, value);
        } else if (strchr("{};", *at) != NULL) {
            json_object_clear(entry);
            if (*at++ != '{')
                continue;
            section = word;
            wanted = text_matches(word, "*KafkaServer");
            if (wanted)
                json_object_set_new_nocheck(sections, section, json_object());
        } else {
            word = read_token(c, s, &at);
            if (wanted && strncmp(word, "user_", 5) == 0 && *skip_blanks_and_comments(at) != '=')
                conversion_report_difference(c, s, "a user has no password; expected user_NAME=\"PASSWORD\"");
            if (text_matches(word, "*.*LoginModule"))
                plain = text_matches(word, "*.PlainLoginModule");
            if (wanted && text_matches(word, "*.*LoginModule") &&
                !text_matches(word, "*.PlainLoginModule *.ScramLoginModule"))
                conversion_report(c, SEVERITY_UNSUPPORTED, s,
                                  "only the PLAIN and SCRAM login modules are supported");
        }
    }
    json_decref(entry);
    return sections;
}
