/* The rules of ACL SETUSER, one per line. Users are stored as text, which must read back with the same rights. */
#include "base/check.h"
#include "protocols/resp/acl/acl_rules.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_same_selector(const struct acl_selector *a, const struct acl_selector *b)
{
    CHECK(memcmp(&a->databases, &b->databases, sizeof(a->databases)) == 0);
    CHECK(memcmp(a->commands, b->commands, sizeof(a->commands)) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct acl_rules rules, stored;
    struct buf text = {0};

    command_table_init();
    acl_rules_init(&rules);
    for (struct slice rest = slice_of(data, size); rest.len != 0;)
        (void)acl_rules_change(&rules, slice_cut(&rest, '\n'));
    acl_rules_write(&rules, &text);
    acl_rules_read(&stored, buf_slice(&text));
    CHECK(stored.on == rules.on && stored.nopass == rules.nopass && stored.count == rules.count);
    for (uint32_t i = 0; i < rules.count; i++)
        check_same_selector(&rules.selectors[i], &stored.selectors[i]);
    acl_rules_fini(&rules);
    acl_rules_fini(&stored);
    buf_fini(&text);
    return 0;
}
