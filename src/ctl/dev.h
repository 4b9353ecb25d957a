/* `gomsgctl dev`: a cluster of gomsgd processes on this machine, for trying things out and for breaking them. One thread. */
#ifndef GM_CTL_DEV_H
#define GM_CTL_DEV_H

#include <stdbool.h>

#include "ctl/render.h"

/* argv behind "dev". Returns the exit code. */
int dev_main(int argc, char **argv, bool json, bool tls, struct render_style style);

enum { DEV_NODES_MAX = 15 };
/* Where the cluster of `dev up` is that is meant when nobody says which: in this directory, or elsewhere the only one
 * that runs. Its nodes' data are in n1/data, n2/data, … Owned; NULL: there is none. */
char *dev_find(bool elsewhere);
/* Says on stderr, once, that this cluster is used although the command line did not name it. */
void dev_report_fallback(const char *dir);

#endif
