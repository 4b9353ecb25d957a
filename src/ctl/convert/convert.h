/* `gomsgctl config convert`, and the steps that the container entrypoint shares with it. */
#ifndef GM_CTL_CONVERT_CONVERT_H
#define GM_CTL_CONVERT_CONVERT_H

#include "ctl/command_line.h"
#include "ctl/convert/conversion.h"
#include "ctl/verbs.h"

int convert_main(const struct ctl_line *l, const struct verb *v);

/* Converts the settings that were read. Returns the definitions files (owned; path: text) to write to
 * `dir`, which node.definitions then lists. */
json_t *convert_settings(struct conversion *c, const char *dir);
/* Its two steps, for a caller that adds options in between. */
void convert_servers(struct conversion *c);
json_t *convert_finish(struct conversion *c, const char *dir);
/* Creates the files with mode 0600. Reports a failure, such as an existing file, and then leaves none. */
void convert_write_files(struct conversion *c, json_t *files);

#endif
