#include "config/database_settings.h"

#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/internal.h"

#define USER "user="

enum { NO_EVICTION = 0 };

static struct mutex tables_lock = {.m = PTHREAD_MUTEX_INITIALIZER};
static const struct database_settings *tables; /* under tables_lock */

struct draft {
    struct database_setting of[CONFIG_DATABASES];
    bool is_named[CONFIG_DATABASES];
    uint32_t count;
    struct buf text;
    struct buf *why; /* borrowed */
};

/* Takes the next word; empty at the end. A YAML block may have put line ends between the words. */
static struct slice next_word(struct slice *rest)
{
    size_t start = 0, end;

    while (start < rest->len && rest->data[start] <= ' ')
        start++;
    for (end = start; end < rest->len && rest->data[end] > ' '; end++)
        ;
    if (start == end)
        return SLICE_NONE;
    *rest = slice_of(rest->data + end, rest->len - end);
    return slice_of(rest->data - (end - start), end - start);
}

static int find_user(struct slice text, struct slice user)
{
    while (text.len != 0) {
        struct slice item = slice_cut(&text, ';'), word;
        int64_t index;

        CHECK(slice_to_i64(next_word(&item), &index));
        while ((word = next_word(&item)).len != 0)
            if (slice_begins_with(word, SLICE_LIT(USER)) &&
                slice_eq(slice_of(word.data + strlen(USER), word.len - strlen(USER)), user))
                return (int)index;
    }
    return -1;
}

int database_of_user(const struct database_settings *all, struct slice user)
{
    return all == NULL ? -1 : find_user(slice_str(all->text), user);
}

const char *database_policy_name(unsigned policy)
{
    static const char *const names[] = {"noeviction",   "allkeys-lru",    "volatile-lru",    "allkeys-lfu",
                                        "volatile-lfu", "allkeys-random", "volatile-random", "volatile-ttl"};

    CHECK(policy < ARRAY_LEN(names));
    return names[policy];
}

/* ---- parsing ---- */

static int refuse(struct draft *d, const char *what, struct slice culprit)
{
    buf_printf(d->why, "%s \"%.*s\"", what, (int)MIN_OF(culprit.len, (size_t)60), (const char *)culprit.data);
    return ERR_INVALID;
}

/* Reads the value as the option kv.NAME does, and appends its shortest form to the text. */
static int read_value(struct draft *d, const struct option *o, struct slice value, int64_t *ret)
{
    char *text = mem_strdup_slice(value);
    struct buf why = {0};
    union value v = {0};
    int err = value_parse(o, text, &v, &why);

    if (why.len != 0) { /* also a size that would be rounded */
        buf_printf(d->why, "has a setting %s that %.*s", o->name, (int)why.len, (const char *)why.data);
        err = ERR_INVALID;
    } else {
        buf_printf(&d->text, " %s=", o->name);
        value_print(o, &v, &d->text);
    }
    *ret = v.i;
    mem_free(text);
    buf_fini(&why);
    return err;
}

static int read_setting(struct draft *d, struct slice word, struct database_setting *to, unsigned *seen)
{
    enum { MAXMEMORY, POLICY, ACK, SETTINGS };
    static const unsigned like[] = {[MAXMEMORY] = CONFIG_INDEX_kv_maxmemory,
                                    [POLICY] = CONFIG_INDEX_kv_maxmemory_policy,
                                    [ACK] = CONFIG_INDEX_kv_ack};
    struct slice value = word, name = slice_cut(&value, '=');
    unsigned which = 0;
    int64_t v;

    if (value.len == 0)
        return refuse(d, "takes settings as NAME=VALUE without spaces, not", word);
    if (slice_begins_with(word, SLICE_LIT(USER))) {
        if (find_user(buf_slice(&d->text), value) >= 0)
            return refuse(d, "binds a user twice:", value);
        buf_printf(&d->text, " %.*s", (int)word.len, (const char *)word.data);
        return 0;
    }
    while (which < SETTINGS && !slice_eq(name, slice_str(options[like[which]].name)))
        which++;
    if (which == SETTINGS)
        return refuse(d, "takes the settings maxmemory, maxmemory_policy, ack and user, not", name);
    if (*seen & 1u << which)
        return refuse(d, "has a setting twice for one database (is a semicolon missing?):", name);
    *seen |= 1u << which;
    if (read_value(d, &options[like[which]], value, &v) < 0)
        return ERR_INVALID;
    if (which == ACK)
        to->ack = (uint8_t)v;
    else if (which == POLICY)
        to->policy = (uint8_t)v;
    else
        to->maxmemory = (uint64_t)v;
    to->has_own_memory |= which != ACK;
    return 0;
}

static int read_item(struct draft *d, struct slice item)
{
    struct slice number = next_word(&item), word = next_word(&item);
    unsigned seen = 0;
    int64_t index;

    if (number.len == 0)
        return 0;
    if (!slice_to_i64(number, &index) || index < 0 || index >= CONFIG_DATABASES)
        return refuse(d, "needs a database index from 0 to 255 before its settings, not", number);
    if (d->is_named[index])
        return refuse(d, "names a database twice:", number);
    if (word.len == 0)
        return refuse(d, "has no settings for database", number);
    d->is_named[index] = true;
    d->count = MAX_OF(d->count, (uint32_t)index + 1);
    buf_printf(&d->text, "%s%d", d->text.len == 0 ? "" : "; ", (int)index);
    for (; word.len != 0; word = next_word(&item))
        if (read_setting(d, word, &d->of[index], &seen) < 0)
            return ERR_INVALID;
    if (d->of[index].policy != NO_EVICTION && d->of[index].maxmemory == 0)
        return refuse(d, "has an eviction policy but no maxmemory for database", number);
    return 0;
}

static const struct database_settings *table_of(const struct draft *d)
{
    const struct database_settings *found;
    struct database_settings *t;

    mutex_lock(&tables_lock);
    for (found = tables; found != NULL && !slice_eq(slice_str(found->text), buf_slice(&d->text));)
        found = found->next;
    if (found == NULL) {
        t = mem_zalloc(sizeof(*t) + d->count * sizeof(t->of[0]));
        t->text = mem_strdup_slice(buf_slice(&d->text));
        t->count = d->count;
        for (uint32_t i = 0; i < d->count; i++) {
            t->of[i] = d->of[i];
            if (d->of[i].ack != CONFIG_ACK_AUTO)
                t->strongest_ack = MAX_OF(t->strongest_ack, d->of[i].ack);
        }
        t->next = tables;
        tables = found = t;
    }
    mutex_unlock(&tables_lock);
    return found;
}

int database_settings_parse(const char *text, const struct database_settings **ret, struct buf *why)
{
    struct draft d = {.why = why};
    struct slice rest = slice_str(text);
    int err = 0;

    for (unsigned i = 0; i < CONFIG_DATABASES; i++)
        d.of[i].ack = CONFIG_ACK_AUTO;
    while (err == 0 && rest.len != 0 && rest.len <= CONFIG_DATABASES_TEXT_MAX)
        err = read_item(&d, slice_cut(&rest, ';'));
    if (err == 0 && MAX_OF(rest.len, d.text.len) > CONFIG_DATABASES_TEXT_MAX) {
        buf_printf(why, "is longer than %d bytes", CONFIG_DATABASES_TEXT_MAX);
        err = ERR_INVALID;
    }
    if (err == 0)
        *ret = d.count == 0 ? NULL : table_of(&d);
    buf_fini(&d.text);
    return err;
}
