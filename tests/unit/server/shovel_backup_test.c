/* A backup protects the parameters that earlier releases stored without an owner. */
#include <criterion/criterion.h>

#include "config/config.h"
#include "server/shovel/shovel.h"

static void export_upstream(const struct config *cfg, struct buf *out)
{
    struct topo_parameter p = {.component = PARAMETER_UPSTREAM,
                               .scope = SLICE_LIT("/"),
                               .name = SLICE_LIT("u"),
                               .value = SLICE_LIT("{\"uri\":\"amqp://ada:s3cret@host/v?heartbeat=5\"}")};

    shovel_value_for_backup(cfg, &p, out);
    buf_put_u8(out, 0);
}

Test(shovel_backup, an_old_parameter_loses_only_its_password)
{
    static const struct config cfg = {.security_encryption_key = "", .security_former_encryption_key = ""};
    struct buf out = {0};

    export_upstream(&cfg, &out);
    cr_assert_str_eq((char *)out.data, "{\"uri\":\"amqp://ada:PASSWORD-NOT-IN-BACKUP@host/v?heartbeat=5\"}");
    buf_fini(&out);
}

Test(shovel_backup, an_old_parameter_is_encrypted_if_there_is_a_key)
{
    static const struct config cfg = {.security_encryption_key = "0123456789abcdef0123456789abcdef",
                                      .security_former_encryption_key = ""};
    struct buf out = {0};

    export_upstream(&cfg, &out);
    cr_assert(slice_begins_with(buf_slice(&out), SLICE_LIT("{\"uri\":{\"encrypted\":")), "%s", out.data);
    buf_fini(&out);
}
