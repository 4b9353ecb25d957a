/* `gomsgctl tls`: a small certificate authority in a folder, for a first cluster. One thread. */
#ifndef GM_CTL_CERTIFICATE_AUTHORITY_H
#define GM_CTL_CERTIFICATE_AUTHORITY_H

#include <stdbool.h>

/* Creates .crt and .key files for ca, node and client. The node certificate covers this machine and `hosts`.
 * Returns false after printing an error. */
bool authority_init(const char *dir, int host_count, char *const *hosts);
/* argv has the words after "tls": init, node or client, and their arguments. Returns the exit code. */
int authority_main(int argc, char **argv);

#endif
