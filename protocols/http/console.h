/* Serves the web console's static files (docs/operate/console.md), which are embedded in the binary. Any
 * thread. */
#ifndef GM_HTTP_CONSOLE_H
#define GM_HTTP_CONSOLE_H

#include <microhttpd.h>

/* Returns the response for a path, which the caller destroys, or NULL if there is no such file. */
struct MHD_Response *http_console_file(const char *path);

#endif
