#include "config/super_users.h"

bool config_is_kafka_super_user(const struct config *cfg, struct slice user)
{
    const struct slice prefix = SLICE_LIT("User:");

    for (struct slice rest = slice_str(cfg->kafka_super_users); rest.len != 0;) {
        struct slice item = slice_cut(&rest, ';');

        while (item.len != 0 && item.data[0] == ' ')
            item = slice_of(item.data + 1, item.len - 1);
        while (item.len != 0 && item.data[item.len - 1] == ' ')
            item.len--;
        if (slice_begins_with(item, prefix) &&
            slice_eq(slice_of(item.data + prefix.len, item.len - prefix.len), user))
            return true;
    }
    return false;
}
