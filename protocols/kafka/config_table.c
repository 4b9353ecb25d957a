/* See config_table.h. */
#include "protocols/kafka/config_table.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/topic_segment_size.h"
#include "log/topic_compaction.h"
#include "protocols/kafka/session.h"

static const struct kafka_config_row rows[] = {
#define X(name, type, effect, def, least, most, words, synonym, help)                                        \
    {name, KAFKA_TYPE_##type, KAFKA_##effect, def, least, most, words, synonym, help},
#include "protocols/kafka/topic_configs.def"
#undef X
};

unsigned kafka_topic_config_count(void)
{
    return ARRAY_LEN(rows);
}

const struct kafka_config_row *kafka_topic_config_row(unsigned i)
{
    return &rows[i];
}

const struct kafka_config_row *kafka_topic_config_find(struct slice name)
{
    for (unsigned i = 0; i < ARRAY_LEN(rows); i++)
        if (slice_eq(slice_str(rows[i].name), name))
            return &rows[i];
    return NULL;
}

bool kafka_config_is_list(const struct kafka_config_row *row)
{
    return row->type == KAFKA_TYPE_LIST;
}

/* The options of the node that are a topic's defaults, as the configuration names them. */
static const char *node_option(const char *field)
{
    static const char *const names[][2] = {
        {"kafka_message_max_bytes", "kafka.message_max_bytes"},
        {"kafka_timestamp_after_max_ms", "kafka.timestamp_after_max"},
        {"kafka_timestamp_before_max_ms", "kafka.timestamp_before_max"},
        {"log_ack_level", "log.ack_level"},
        {"log_retention_bytes", "log.retention_bytes"},
        {"log_retention_ms", "log.retention"},
        {"log_segment_bytes", "log.segment_bytes"},
    };

    for (unsigned i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(names[i][0], field) == 0)
            return names[i][1];
    UNREACHABLE();
}

static int64_t limit_or_none(int64_t ms)
{
    return ms < 0 ? INT64_MAX : ms;
}

static int64_t node_default(const struct config *cfg, const char *field)
{
    if (strcmp(field, "kafka_message_max_bytes") == 0)
        return CONFIG_GET(cfg, kafka_message_max_bytes);
    if (strcmp(field, "kafka_timestamp_after_max_ms") == 0)
        return limit_or_none(cfg->kafka_timestamp_after_max_ms);
    if (strcmp(field, "kafka_timestamp_before_max_ms") == 0)
        return limit_or_none(cfg->kafka_timestamp_before_max_ms);
    if (strcmp(field, "log_retention_bytes") == 0)
        return CONFIG_GET(cfg, log_retention_bytes);
    if (strcmp(field, "log_retention_ms") == 0)
        return CONFIG_GET(cfg, log_retention_ms);
    if (strcmp(field, "log_segment_bytes") == 0)
        return CONFIG_GET(cfg, log_segment_bytes);
    UNREACHABLE();
}

enum kafka_config_source kafka_topic_config_default(const struct config *cfg,
                                                    const struct kafka_config_row *row,
                                                    char ret[KAFKA_CONFIG_TEXT])
{
    if (row->def[0] == '=') {
        if (strcmp(row->def + 1, "log_ack_level") == 0)
            snprintf(ret, KAFKA_CONFIG_TEXT, "%s", config_logs_ack_synced(cfg) ? "synced" : "quorum");
        else
            snprintf(ret, KAFKA_CONFIG_TEXT, "%" PRId64, node_default(cfg, row->def + 1));
        return config_is_set(cfg, node_option(row->def + 1)) ? KAFKA_SOURCE_STATIC : KAFKA_SOURCE_DEFAULT;
    }
    snprintf(ret, KAFKA_CONFIG_TEXT, "%s", row->def);
    return KAFKA_SOURCE_DEFAULT;
}

static bool is_word(const char *words, struct slice value)
{
    for (const char *at = words; *at != '\0';) {
        size_t n = strcspn(at, " ");

        if (slice_eq(slice_of(at, n), value))
            return true;
        at += n + (at[n] == ' ');
    }
    return false;
}

/* Takes the first item off a list with commas, without the blanks around it; behind the last one the list is
 * none. */
static struct slice next_item(struct slice *list)
{
    const uint8_t *comma = list->len == 0 ? NULL : memchr(list->data, ',', list->len);
    struct slice item = slice_of(list->data, comma == NULL ? list->len : (size_t)(comma - list->data));

    *list = comma == NULL ? SLICE_NONE : slice_of(comma + 1, list->len - item.len - 1);
    while (item.len > 0 && item.data[0] == ' ')
        item = slice_of(item.data + 1, item.len - 1);
    while (item.len > 0 && item.data[item.len - 1] == ' ')
        item.len--;
    return item;
}

static bool list_has(struct slice list, struct slice word)
{
    while (list.data != NULL)
        if (slice_eq(next_item(&list), word))
            return true;
    return false;
}

static void put_items(struct buf *out, struct slice list, struct slice except)
{
    while (list.data != NULL) {
        struct slice word = next_item(&list);

        if (word.len == 0 || list_has(except, word))
            continue;
        if (out->len != 0)
            buf_put_u8(out, ',');
        buf_put_slice(out, word);
    }
}

void kafka_config_change_list(struct buf *out, struct slice was, struct slice words, bool add)
{
    put_items(out, was, add ? SLICE_NONE : words);
    if (add)
        put_items(out, words, was);
}

static bool is_digits(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < '0' || text.data[i] > '9')
            return false;
    return text.len != 0;
}

/* Nothing, an asterisk, or pairs partition:node with commas between. */
static bool is_replica_list(struct slice value)
{
    if (value.len == 0 || slice_eq(value, SLICE_LIT("*")))
        return true;
    while (value.data != NULL) {
        struct slice pair = next_item(&value);

        if (!is_digits(slice_cut(&pair, ':')) || !is_digits(pair))
            return false;
    }
    return true;
}

bool kafka_config_number(struct slice value, int64_t *ret)
{
    bool minus = slice_begins_with(value, SLICE_LIT("-"));
    int64_t n = 0;

    if (minus || slice_begins_with(value, SLICE_LIT("+")))
        value = slice_of(value.data + 1, value.len - 1);
    if (!is_digits(value))
        return false;
    for (size_t i = 0; i < value.len; i++) {
        int digit = value.data[i] - '0';

        if (__builtin_mul_overflow(n, 10, &n) || __builtin_add_overflow(n, minus ? -digit : digit, &n))
            return false;
    }
    *ret = n;
    return true;
}

/* A value is kept as Kafka shows it, and its readers know that spelling alone. The result may lie in
 * `text`. */
static struct slice respell(const struct kafka_config_row *row, struct slice value, struct buf *text)
{
    int64_t n;

    if (row == NULL)
        return value;
    if ((row->type == KAFKA_TYPE_INT || row->type == KAFKA_TYPE_LONG) && kafka_config_number(value, &n))
        buf_printf(text, "%" PRId64, n);
    else if (row->type == KAFKA_TYPE_DOUBLE && slice_begins_with(value, SLICE_LIT("+")))
        buf_put(text, value.data + 1, value.len - 1);
    else if (row->type == KAFKA_TYPE_BOOL && (slice_ieq(value, "true") || slice_ieq(value, "false")))
        buf_put_str(text, slice_ieq(value, "true") ? "true" : "false");
    else if (row->type == KAFKA_TYPE_LIST)
        put_items(text, value, SLICE_NONE);
    return text->len == 0 ? value : buf_slice(text);
}

/* An empty list is fine. */
static bool has_only_words(const struct kafka_config_row *row, struct slice value)
{
    if (row->type != KAFKA_TYPE_LIST) {
        struct buf text = {0};
        bool known = is_word(row->words, respell(row, value, &text));

        buf_fini(&text);
        return known;
    }
    for (struct slice list = value.len == 0 ? SLICE_NONE : value; list.data != NULL;)
        if (!is_word(row->words, next_item(&list)))
            return false;
    return true;
}

static int check_number(const struct kafka_config_row *row, struct slice value, struct buf *why)
{
    int64_t n = 0;
    double d = 0;

    if (row->type == KAFKA_TYPE_DOUBLE ? !slice_to_double(value, &d) : !kafka_config_number(value, &n))
        buf_printf(why, "Not a number of type %s", row->type == KAFKA_TYPE_DOUBLE ? "DOUBLE" : row->type == KAFKA_TYPE_INT ? "INT" : "LONG");
    else if (row->type == KAFKA_TYPE_DOUBLE ? d < (double)row->least : n < row->least)
        buf_printf(why, "Value must be at least %" PRId64, row->least);
    else if (row->type == KAFKA_TYPE_DOUBLE ? d > (double)row->most : n > row->most)
        buf_printf(why, "Value must be no more than %" PRId64, row->most);
    else if (has_only_words(row, value))
        buf_printf(why, "Value must not be %s", row->words);
    return why->len == 0 ? 0 : ERR_INVALID;
}

/* Phrases as Kafka has them, which tools show. */
static int check_value(const struct kafka_config_row *row, struct slice value, struct buf *why)
{
    if (row->type == KAFKA_TYPE_INT || row->type == KAFKA_TYPE_LONG || row->type == KAFKA_TYPE_DOUBLE)
        return check_number(row, value, why);
    if (row->type == KAFKA_TYPE_BOOL && !slice_ieq(value, "true") && !slice_ieq(value, "false")) {
        buf_printf(why, "Expected value to be either true or false");
    } else if (strcmp(row->name, "message.format.version") == 0) {
        if (value.len > KAFKA_CONFIG_TEXT || !slice_glob(SLICE_LIT("[0-4].[0-9]*"), value, false))
            buf_printf(why, "it must be a Kafka version such as 3.0-IV1");
    } else if (strcmp(row->words, "*") == 0) {
        if (!is_replica_list(value))
            buf_printf(why, "it must be * or a comma-separated list of partition:node");
    } else if (row->words[0] != '\0' && !has_only_words(row, value)) {
        buf_printf(why, "String must be one of: ");
        for (const char *c = row->words; *c != '\0'; c++)
            buf_printf(why, *c == ' ' ? ", " : "%c", *c);
    }
    return why->len == 0 ? 0 : ERR_INVALID;
}

int kafka_topic_config_check(struct slice name, struct slice value, char *why, size_t size)
{
    const struct kafka_config_row *row = kafka_topic_config_find(name);

    if (row == NULL) {
        snprintf(why, size, "Unknown topic config name: %.*s", (int)MIN_OF(name.len, (size_t)100),
                 (const char *)name.data);
        return ERR_INVALID;
    }
    if (value.data == NULL) {
        snprintf(why, size, "Null value not supported for topic configs: %s", row->name);
        return ERR_INVALID;
    }
    return kafka_config_check(row, row->name, value, why, size);
}

int kafka_config_check(const struct kafka_config_row *row, const char *name, struct slice value,
                       char *why, size_t size)
{
    struct buf text = {0};
    int err = check_value(row, value, &text);

    if (err != 0)
        snprintf(why, size, "Invalid value %.*s for configuration %s: %.*s", (int)MIN_OF(value.len, (size_t)60), (const char *)value.data, name, (int)text.len,
                 (const char *)text.data);
    buf_fini(&text);
    return err;
}

static int64_t default_number(const struct config *cfg, const struct kafka_config_row *row)
{
    int64_t n;

    if (row->def[0] == '=')
        return node_default(cfg, row->def + 1);
    CHECK(slice_to_i64(slice_str(row->def), &n));
    return n;
}

struct slice kafka_topic_inherited(const struct config *cfg, const struct topo_topic *t,
                                   const struct kafka_config_row *row)
{
    struct slice value = topo_pairs_get(t->inherited, slice_str(row->name));
    int64_t n, least;

    if (value.data == NULL || !t->spared || row->effect != KAFKA_KEEPS || !slice_to_i64(value, &n) || n < 0)
        return value;
    least = default_number(cfg, row);
    return least < 0 || n < least ? SLICE_NONE : value;
}

int64_t kafka_topic_number(const struct config *cfg, const struct topo_topic *t, const char *name)
{
    struct slice set = t->configs.len == 0 ? SLICE_NONE : topo_pairs_get(t->configs, slice_str(name));
    const struct kafka_config_row *row;
    int64_t n;

    if (set.data != NULL && slice_to_i64(set, &n))
        return n;
    row = kafka_topic_config_find(slice_str(name));
    CHECK(row != NULL);
    set = t->inherited.len == 0 ? SLICE_NONE : kafka_topic_inherited(cfg, t, row);
    return set.data != NULL && slice_to_i64(set, &n) ? n : default_number(cfg, row);
}

bool kafka_topic_config_is_listed(const struct topo_topic *t, const struct kafka_config_row *row)
{
    return row->effect != KAFKA_LEGACY || topo_topic_config(t, row->name).data != NULL;
}

/* KIP-937. Kafka 3.9 also treats its default, the maximum, as not set. */
int64_t kafka_topic_timestamp_limit(const struct config *cfg, const struct topo_topic *t, const char *name)
{
    int64_t limit = kafka_topic_number(cfg, t, name);

    if (t->configs.len == 0 || (limit != INT64_MAX && topo_pairs_get(t->configs, slice_str(name)).data != NULL))
        return limit;
    return topo_topic_number(t, "message.timestamp.difference.max.ms", limit);
}

bool kafka_topic_may_limit_age(const struct config *cfg, const struct topo_topic *t)
{
    return !topo_topic_is_plain(t) || cfg->kafka_timestamp_before_max_ms >= 0;
}

double kafka_topic_fraction(const struct topo_topic *t, const char *name)
{
    struct slice set = topo_topic_config(t, name);
    double d;

    if (set.data == NULL || !slice_to_double(set, &d))
        CHECK(slice_to_double(slice_str(kafka_topic_config_find(slice_str(name))->def), &d));
    return d;
}

bool kafka_topic_is_log_append_time(const struct topo_topic *t)
{
    return slice_eq(topo_topic_config(t, "message.timestamp.type"), SLICE_LIT("LogAppendTime"));
}

/* ---- pairs -------------------------------------------------------------------------------------------- */

void kafka_config_pairs_put(struct buf *pairs, struct slice name, struct slice value)
{
    struct buf fresh = {0}, text = {0};
    struct reader r = reader_of(buf_slice(pairs));
    bool placed = value.data == NULL;

    value = respell(kafka_topic_config_find(name), value, &text);
    while (reader_left(&r) != 0 && !r.bad) {
        struct slice n = reader_lslice(&r), v = reader_lslice(&r);
        int c = slice_cmp(n, name);

        if (!placed && c >= 0) {
            buf_put_lslice(&fresh, name);
            buf_put_lslice(&fresh, value);
            placed = true;
        }
        if (c != 0) {
            buf_put_lslice(&fresh, n);
            buf_put_lslice(&fresh, v);
        }
    }
    if (!placed) {
        buf_put_lslice(&fresh, name);
        buf_put_lslice(&fresh, value);
    }
    buf_fini(&text);
    buf_fini(pairs);
    *pairs = fresh;
}
