/* `gomsgctl tls`: a small certificate authority in a folder, for a first cluster. One thread. */
#ifndef GM_CTL_CERTIFICATE_AUTHORITY_H
#define GM_CTL_CERTIFICATE_AUTHORITY_H

#include <stdbool.h>

/* Makes ca, node and client, each .crt and .key. The node's is for this machine and for `hosts`.
 * False: it failed, which was said. */
bool authority_init(const char *dir, int host_count, char *const *hosts);
/* argv behind "tls": init, node or client with their arguments. Returns the exit code. */
int authority_main(int argc, char **argv);

#endif
