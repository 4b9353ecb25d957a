/* What --json prints, as JSON Schema. Within a version members may be added; none is taken away,
 * renamed or given another type. */
#ifndef GM_CTL_SCHEMA_H
#define GM_CTL_SCHEMA_H

#define SCHEMA_VERSION "1"

/* Of the verb that the words name, or of all. The exit code. */
int schema_main(int argc, char *const *argv);

#endif
