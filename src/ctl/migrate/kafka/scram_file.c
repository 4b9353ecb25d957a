/* Reads the file of --scram-file. A line has one of two forms, and later lines override earlier ones:
 *
 *   ada SCRAM-SHA-512=salt=…,stored_key=…,server_key=…,iterations=4096      as ZooKeeper stores a credential
 *   | offset: 7 … payload: {"type":"USER_SCRAM_CREDENTIAL_RECORD",…}         from kafka-dump-log
 *
 * Errors never quote the file, because it is secret. */
#include <stdlib.h>

#include "base/mem.h"
#include "base/user_text.h"
#include "ctl/migrate/kafka/kafka_access.h"
#include "sasl/base64.h"
#include "sasl/scram.h"

#define PAYLOAD " payload: {"
#define BLANKS " \t"

enum { FILE_BYTES_MAX = 256 << 20 };

struct credential { /* the strings are borrowed; salt and keys are in base64 */
    struct slice user, salt, stored_key, server_key;
    enum sasl_mechanism mechanism;
    int64_t iterations;
};

static bool is_scram(int mechanism)
{
    return mechanism == SASL_SCRAM_SHA_256 || mechanism == SASL_SCRAM_SHA_512;
}

static const char *last_blank(const char *line)
{
    const char *last = NULL;

    while ((line = strpbrk(line, BLANKS)) != NULL)
        last = line++;
    return last;
}

/* All functions below return an error text or NULL. */
static const char *add(json_t *users, const struct credential *c)
{
    struct buf salt = {0}, bytes = {0}, text = {0};
    bool valid =
        c->iterations > 0 && c->iterations <= INT32_MAX && base64_read(&salt, c->salt, BASE64_PADDED);
    json_t *user = json_object_getn(users, (const char *)c->user.data, c->user.len);
    struct scram_verifier parsed;

    buf_put_u8(&bytes, (uint8_t)c->mechanism);
    buf_put_be32(&bytes, (uint32_t)c->iterations);
    buf_put_lslice(&bytes, buf_slice(&salt));
    valid = valid && c->stored_key.len == c->server_key.len &&
            base64_read(&bytes, c->stored_key, BASE64_PADDED) &&
            base64_read(&bytes, c->server_key, BASE64_PADDED) &&
            scram_verifier_read(&parsed, c->mechanism, slice_of(bytes.data + 1, bytes.len - 1));
    if (valid && user == NULL)
        valid =
            json_object_setn_new(users, (const char *)c->user.data, c->user.len, user = json_object()) == 0;
    base64_put(&text, buf_slice(&bytes));
    if (valid)
        json_object_set_new(user, sasl_name(c->mechanism), json_stringn((const char *)text.data, text.len));
    buf_fini(&salt);
    buf_fini(&bytes);
    buf_fini(&text);
    return valid ? NULL
                 : "a credential needs a name in UTF-8, a salt and two keys of its mechanism in base64, and "
                   "4096 "
                   "to 16384 iterations";
}

static const char *read_credential(json_t *users, const char *line)
{
    const char *space = last_blank(line);
    struct slice rest = slice_str(space == NULL ? "" : space + 1);
    struct credential c = {.mechanism = sasl_find(slice_cut(&rest, '='))};

    if (space == NULL || !is_scram((int)c.mechanism))
        return "expected NAME SCRAM-SHA-512=salt=...,stored_key=...,server_key=...,iterations=N";
    c.user = slice_of(line, (size_t)(space - line));
    while (c.user.len > 1 && strchr(BLANKS, c.user.data[c.user.len - 1]) != NULL)
        c.user.len--;
    while (rest.len != 0) {
        struct slice value = slice_cut(&rest, ','), key = slice_cut(&value, '=');

        if (slice_eq(key, SLICE_LIT("salt")))
            c.salt = value;
        else if (slice_eq(key, SLICE_LIT("stored_key")))
            c.stored_key = value;
        else if (slice_eq(key, SLICE_LIT("server_key")))
            c.server_key = value;
        else if (!slice_eq(key, SLICE_LIT("iterations")) || !slice_to_i64(value, &c.iterations))
            return "the attributes are salt, stored_key, server_key and iterations";
    }
    return add(users, &c);
}

static struct slice text_of(const json_t *object, const char *member)
{
    const char *text = json_string_value(json_object_get(object, member));

    return slice_str(text == NULL ? "" : text);
}

static const char *read_record(json_t *users, const char *payload)
{
    json_t *record = json_loads(payload, JSON_DISABLE_EOF_CHECK, NULL),
           *data = json_object_get(record, "data");
    json_int_t mechanism = json_integer_value(json_object_get(data, "mechanism"));
    struct credential c = {
        text_of(data, "name"),          text_of(data, "salt"),
        text_of(data, "storedKey"),     text_of(data, "serverKey"),
        (enum sasl_mechanism)mechanism, json_integer_value(json_object_get(data, "iterations"))};
    const char *error = NULL;

    if (!is_scram((int)mechanism) || c.user.len == 0)
        error = "the record has no user or no SCRAM mechanism";
    else if (slice_begins_with(text_of(record, "type"), SLICE_LIT("REMOVE_")))
        json_object_del(json_object_get(users, (const char *)c.user.data), sasl_name(c.mechanism));
    else
        error = add(users, &c);
    json_decref(record);
    return error;
}

static bool read_line(json_t *users, const char *path, unsigned number, char *line)
{
    const char *payload = strstr(line, PAYLOAD), *error = NULL, *mistake = NULL;
    size_t len;

    line += strspn(line, BLANKS);
    for (len = strlen(line); len != 0 && strchr(BLANKS, line[len - 1]) != NULL;)
        line[--len] = '\0';
    if (len == 0 || line[0] == '#')
        return true;
    if (payload != NULL && strstr(payload, "USER_SCRAM_CREDENTIAL_RECORD\"") != NULL)
        error = read_record(users, payload + strlen(PAYLOAD) - 1);
    else if ((mistake = user_text_find_mistake(slice_str(line))) == NULL)
        error = read_credential(users, line);
    if (mistake != NULL)
        fprintf(stderr, "gomsgctl: %s:%u: the line %s\n", path, number, mistake);
    else if (error != NULL)
        fprintf(stderr, "gomsgctl: %s:%u: %s\n", path, number, error);
    return mistake == NULL && error == NULL;
}

json_t *scram_file_read(const char *path)
{
    json_t *users = json_object();
    struct buf why = {0};
    char *text = NULL, *rest;
    bool good = user_text_read(path, FILE_BYTES_MAX, TEXT_ANY_BYTES, &text, &why) == 0;

    if (!good)
        fprintf(stderr, "gomsgctl: %.*s\n", (int)why.len, (const char *)why.data);
    rest = text;
    for (unsigned number = 1; good && rest != NULL; number++)
        good = read_line(users, path, number, strsep(&rest, "\n"));
    mem_free(text);
    buf_fini(&why);
    if (good)
        return users;
    json_decref(users);
    return NULL;
}
