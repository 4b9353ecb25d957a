/* Reports the built-in modules under the names and versions that they have in Redis 8.0. */
#include "protocols/resp/command.h"
#include "protocols/resp/modules/modules.h"

enum { MODULE_VERSION = 80000 };

static const struct {
    const char *name;
    uint32_t category;
} modules[] = {
    {"ReJSON", ACL_JSON},
    {"bf", ACL_BLOOM},
    {"search", ACL_SEARCH},
};

void modules_reply_list(struct reply *r)
{
    reply_array(r, ARRAY_LEN(modules));
    for (size_t i = 0; i < ARRAY_LEN(modules); i++) {
        reply_map(r, 4);
        reply_bulk_str(r, "name");
        reply_bulk_str(r, modules[i].name);
        reply_bulk_str(r, "ver");
        reply_int(r, MODULE_VERSION);
        reply_bulk_str(r, "path");
        reply_bulk_str(r, "");
        reply_bulk_str(r, "args");
        reply_array(r, 0);
    }
}

void modules_put_info(struct buf *out)
{
    for (size_t i = 0; i < ARRAY_LEN(modules); i++)
        buf_printf(out, "module:name=%s,ver=%d,api=1,filters=0,usedby=[],using=[],options=[]\r\n",
                   modules[i].name, MODULE_VERSION);
}

uint32_t module_acl_category(struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(modules); i++)
        if (slice_ieq(name, modules[i].name))
            return modules[i].category;
    return 0;
}
