#include "protocols/resp/command.h"

#include <ctype.h>

#include "base/check.h"
#include "protocols/resp/handlers.h"

struct command command_table[COMMANDS] = {
#define ROW(id_, container_, handler_, name_, arity_, flags_, first_, last_, step_, key_flags_, acl_,        \
            group_, since_, tips_, complexity_, syntax_, summary_)                                           \
    [COMMAND_##id_] = {.name = name_,                                                                        \
                       .fullname = name_,                                                                    \
                       .container = container_,                                                              \
                       .handler = handler_,                                                                  \
                       .arity = arity_,                                                                      \
                       .flags = flags_,                                                                      \
                       .first = first_,                                                                      \
                       .last = last_,                                                                        \
                       .step = step_,                                                                        \
                       .key_flags = key_flags_,                                                              \
                       .acl = acl_,                                                                          \
                       .group = group_,                                                                      \
                       .since = since_,                                                                      \
                       .tips = tips_,                                                                        \
                       .complexity = complexity_,                                                            \
                       .syntax = syntax_,                                                                    \
                       .summary = summary_,                                                                  \
                       .id = COMMAND_##id_,                                                                  \
                       .name_len = sizeof(name_) - 1},
#define COMMAND(id, ...) ROW(id, -1, __VA_ARGS__)
#define SUBCOMMAND(id, container, ...) ROW(id, COMMAND_##container, __VA_ARGS__)
#define CONTAINER(id, name, group, since, summary)                                                           \
    ROW(id, -1, NULL, name, -2, 0, 0, 0, 0, "", 0, group, since, "", "Depends on subcommand.", "", summary)
#include "protocols/resp/commands.def"
#undef ROW
#undef COMMAND
#undef CONTAINER
#undef SUBCOMMAND
};

enum { INDEX_SIZE = 1024, NAME_MAX_LEN = 24 };
static uint16_t name_index[INDEX_SIZE]; /* id + 1, linear probing */
_Static_assert(COMMANDS < INDEX_SIZE / 2, "probing ends soon");
static char fullnames[COMMANDS][48];
static bool initialised;

/* The name in lower case into 24 bytes, the rest zero; its hash. Names with other bytes than letters still
 * compare exactly below. */
static inline uint32_t name_fold(struct slice name, uint64_t folded[3])
{
    uint64_t h;

    folded[0] = folded[1] = folded[2] = 0;
    memcpy(folded, name.data, name.len);
    for (int i = 0; i < 3; i++) {
        /* Adds 0x20 to each byte that is 'A'..'Z', eight at a time. */
        uint64_t w = folded[i], low = w & 0x7f7f7f7f7f7f7f7full;
        uint64_t above = low + 0x3f3f3f3f3f3f3f3full, beyond = low + 0x2525252525252525ull;

        folded[i] = w + (((above & ~beyond & ~w) & 0x8080808080808080ull) >> 2);
    }
    h = (folded[0] ^ folded[1] * 31 ^ folded[2] * 131) * 0x9e3779b97f4a7c15ull;
    return (uint32_t)(h >> 40);
}

static uint64_t folded_names[COMMANDS][3];

void command_table_init(void)
{
    if (initialised)
        return;
    initialised = true;
    for (int i = 0; i < COMMANDS; i++) {
        struct command *c = &command_table[i];
        uint32_t at;

        CHECK(c->name_len <= NAME_MAX_LEN);
        at = name_fold(slice_str(c->name), folded_names[i]);
        if (c->container >= 0) {
            command_table[c->container].has_subcommands = true;
            strcat(strcat(strcpy(fullnames[i], command_table[c->container].name), "|"), c->name);
            c->fullname = fullnames[i];
        } else {
            while (name_index[at % INDEX_SIZE] != 0)
                at++;
            name_index[at % INDEX_SIZE] = (uint16_t)(i + 1);
        }
        if (c->last >= KEYS_COUNTED)
            c->flags |= CMD_MOVABLE_KEYS;
        /* ACL categories that follow from flags: setImplicitACLCategories in Redis' server.c. */
        if (c->flags & CMD_WRITE)
            c->acl |= ACL_WRITE;
        if ((c->flags & CMD_READONLY) && !(c->acl & ACL_SCRIPTING))
            c->acl |= ACL_READ;
        if (c->flags & CMD_ADMIN)
            c->acl |= ACL_ADMIN | ACL_DANGEROUS;
        if (c->flags & CMD_PUBSUB)
            c->acl |= ACL_PUBSUB;
        if (c->flags & CMD_FAST)
            c->acl |= ACL_FAST;
        if (c->flags & CMD_BLOCKING)
            c->acl |= ACL_BLOCKING;
        if (!(c->acl & ACL_FAST))
            c->acl |= ACL_SLOW;
        c->one_key =
            c->first == 1 && c->last == 1 && c->container < 0 && !(c->flags & (CMD_BLOCKING | CMD_SPAN | CMD_NOT_KEY));
    }
}

const struct command *command_find(struct slice name)
{
    uint64_t folded[3];
    uint32_t at;

    if (name.len == 0 || name.len >= NAME_MAX_LEN)
        return NULL;
    for (at = name_fold(name, folded);; at++) {
        unsigned id = name_index[at % INDEX_SIZE];

        if (id == 0)
            return NULL;
        id--;
        if (folded[0] == folded_names[id][0] && folded[1] == folded_names[id][1] &&
            folded[2] == folded_names[id][2] && command_table[id].name_len == name.len)
            return &command_table[id];
    }
}

const struct command *command_find_sub(const struct command *container, struct slice name)
{
    for (int i = container->id + 1; i < COMMANDS && command_table[i].container == container->id; i++)
        if (slice_ieq(name, command_table[i].name))
            return &command_table[i];
    return NULL;
}

const struct command *command_resolve(const struct slice *argv, uint32_t argc)
{
    const struct command *c = command_find(argv[0]);

    if (GM_UNLIKELY(c != NULL && c->has_subcommands && argc > 1)) {
        const struct command *sub = command_find_sub(c, argv[1]);

        return sub != NULL ? sub : c;
    }
    return c;
}

/* Keys that the argument at `at` counts, behind it and `step` apart. */
static bool counted_keys(const struct slice *argv, uint32_t argc, uint32_t at, uint32_t step, struct command_keys *ret)
{
    int64_t n;

    if (at + 1 >= argc || !slice_to_i64(argv[at], &n) || n <= 0 || n - 1 > (int64_t)(argc - at - 2) / step)
        return false;
    *ret = (struct command_keys){.first = at + 1, .last = at + 1 + (uint32_t)(n - 1) * step, .step = step};
    return true;
}

static struct command_keys keys_of_sort(const struct slice *argv, uint32_t argc, uint32_t first)
{
    struct command_keys ret = {.first = first, .last = first, .step = 1};

    for (uint32_t i = first + 1; i + 1 < argc; i++) {
        if (slice_ieq(argv[i], "store"))
            ret = (struct command_keys){.alone = first, .first = i + 1, .last = i + 1, .step = 1};
        if (slice_ieq(argv[i], "limit"))
            i += 2;
        else if (slice_ieq(argv[i], "store") || slice_ieq(argv[i], "by") || slice_ieq(argv[i], "get"))
            i++;
    }
    return ret;
}

static struct command_keys keys_of_radius(const struct slice *argv, uint32_t argc, uint32_t first)
{
    struct command_keys ret = {.first = first, .last = first, .step = 1};

    for (uint32_t i = 5; i + 1 < argc; i++) {
        if (slice_ieq(argv[i], "store") || slice_ieq(argv[i], "storedist")) {
            i++;
            ret = (struct command_keys){.alone = first, .first = i, .last = i, .step = 1};
        }
    }
    return ret;
}

static struct command_keys keys_of_migrate(const struct slice *argv, uint32_t argc, uint32_t first)
{
    for (uint32_t i = first + 3; argv[first].len == 0 && i + 1 < argc; i++) {
        if (slice_ieq(argv[i], "keys"))
            return (struct command_keys){.first = i + 1, .last = argc - 1, .step = 1};
        if (slice_ieq(argv[i], "auth"))
            i++;
        else if (slice_ieq(argv[i], "auth2"))
            i += 2;
    }
    return (struct command_keys){.first = first, .last = first, .step = 1};
}

/* The word may also be the name of a group, or of a key: options are passed over with their arguments. */
static bool keys_of_streams(const struct slice *argv, uint32_t argc, struct command_keys *ret)
{
    uint32_t i = 1, n;

    while (i < argc && !slice_ieq(argv[i], "streams")) {
        if (slice_ieq(argv[i], "block") || slice_ieq(argv[i], "count") || slice_ieq(argv[i], "claim") ||
            slice_ieq(argv[i], "maxcount") || slice_ieq(argv[i], "maxsize"))
            i += 2;
        else if (slice_ieq(argv[i], "group"))
            i += 3;
        else if (slice_ieq(argv[i], "noack"))
            i++;
        else
            return false;
    }
    n = i < argc ? argc - i - 1 : 0;
    *ret = (struct command_keys){.first = i + 1, .last = i + n / 2, .step = 1};
    return n != 0 && n % 2 == 0;
}

bool command_keys(const struct command *c, const struct slice *argv, uint32_t argc, struct command_keys *ret)
{
    int64_t last = c->last < 0 ? (int64_t)argc + c->last : c->last;
    uint32_t first = (uint32_t)c->first;

    if (c->first <= 0 || (c->flags & CMD_NOT_KEY) || last < c->first || first >= argc)
        return false;
    if (GM_UNLIKELY(c->flags & CMD_MOVABLE_KEYS)) {
        if (c->last == KEYS_COUNTED)
            return counted_keys(argv, argc, first, (uint32_t)c->step, ret);
        if (c->last == KEYS_OF_STREAMS)
            return keys_of_streams(argv, argc, ret);
        if (c->last == KEYS_OF_SORT)
            *ret = keys_of_sort(argv, c->flags & CMD_WRITE ? argc : 0, first);
        else if (c->last == KEYS_OF_MIGRATE)
            *ret = keys_of_migrate(argv, argc, first);
        else if (c->last == KEYS_OF_RADIUS)
            *ret = keys_of_radius(argv, argc, first);
        else if (counted_keys(argv, argc, first + 1, (uint32_t)c->step, ret))
            ret->alone = first;
        else
            *ret = (struct command_keys){.first = first, .last = first, .step = 1};
        return true;
    }
    *ret = (struct command_keys){
        .first = first, .last = last < (int64_t)argc ? (uint32_t)last : argc - 1, .step = (uint32_t)c->step};
    return true;
}

struct slice command_key_flags(const struct command *c, uint32_t i)
{
    const char *others = strchr(c->key_flags, ';');

    if (others == NULL)
        return slice_str(c->key_flags);
    return i == (uint32_t)c->first ? slice_of(c->key_flags, (size_t)(others - c->key_flags)) : slice_str(others + 1);
}

static bool bitfield_only_reads(const struct slice *argv, uint32_t argc)
{
    for (uint32_t i = 2; i < argc; i += 2) {
        if (slice_ieq(argv[i], "get") && argc - i > 2)
            i++;
        else if (!slice_ieq(argv[i], "overflow") || argc - i < 2)
            return false;
    }
    return true;
}

struct slice command_key_flags_of(const struct command *c, const struct slice *argv, uint32_t argc, uint32_t i)
{
    bool compares = false;

    if (!command_key_flags_vary(c))
        return command_key_flags(c, i);
    if (c->id == COMMAND_BITFIELD)
        return bitfield_only_reads(argv, argc) ? SLICE_LIT("RO access") : SLICE_LIT("RW access update");
    if (c->id == COMMAND_DELEX)
        return argc == 2 ? SLICE_LIT("RM delete") : SLICE_LIT("RW delete");
    for (uint32_t k = 3; k < argc; k++) {
        if (slice_ieq(argv[k], "get"))
            return SLICE_LIT("RW access update");
        compares |= slice_ieq(argv[k], "ifeq") || slice_ieq(argv[k], "ifne");
    }
    return compares ? SLICE_LIT("RW update") : SLICE_LIT("OW update");
}

const char *command_flag_name(unsigned bit)
{
    static const char *const names[] = {"write",        "readonly",          "denyoom",  "admin",      "pubsub",
                                        "noscript",     "blocking",          "loading",  "stale",      "skip_slowlog",
                                        "fast",         "no_auth",           "allow_busy", "no_multi", "movablekeys",
                                        "skip_monitor", "no_mandatory_keys", "no_async_loading"};

    return bit < ARRAY_LEN(names) ? names[bit] : NULL;
}

const char *command_acl_name(unsigned bit)
{
    static const char *const names[] = {
        "keyspace", "read",   "write",       "set",       "sortedset",  "list",        "hash",
        "string",   "bitmap", "hyperloglog", "geo",       "stream",     "pubsub",      "admin",
        "fast",     "slow",   "blocking",    "dangerous", "connection", "transaction", "scripting",
        "json",     "bloom", "search"};

    return bit < ARRAY_LEN(names) ? names[bit] : NULL;
}

uint32_t command_acl_parse(struct slice name)
{
    const char *word;

    for (unsigned bit = 0; (word = command_acl_name(bit)) != NULL; bit++)
        if (slice_ieq(name, word))
            return 1u << bit;
    return 0;
}
