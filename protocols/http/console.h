/* The console's files (docs/operate/console.md), which are part of the program. Any thread. */
#ifndef GM_HTTP_CONSOLE_H
#define GM_HTTP_CONSOLE_H

#include <microhttpd.h>

/* The answer for a path, which the caller destroys. NULL: the console has no such file. */
struct MHD_Response *http_console_file(const char *path);

#endif
