/* Prints the JSON Schema of gomsgctl's --json output. Within a schema version, members may be added but are
 * never removed, renamed or given another type. */
#ifndef GM_CTL_JSON_OUTPUT_SCHEMA_H
#define GM_CTL_JSON_OUTPUT_SCHEMA_H

#define SCHEMA_VERSION "1"

/* Prints the schema of the subcommand that argv names, or of all. Returns the exit code. */
int schema_main(int argc, char *const *argv);

#endif
