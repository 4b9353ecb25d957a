/* Embeds the web console's files from console/ with .incbin and serves them. module.mk lists them too. */
#include "protocols/http/console.h"

#include <string.h>

#include "base/check.h"

#define CONSOLE_FILES(X)                                                                                     \
    X(index, html)                                                                                           \
    X(style, css)                                                                                            \
    X(icon, svg)                                                                                             \
    X(app, js)                                                                                               \
    X(api, js)                                                                                               \
    X(dom, js)                                                                                               \
    X(text, js)                                                                                              \
    X(chart, js)                                                                                             \
    X(overview, js)                                                                                          \
    X(nodes, js)                                                                                             \
    X(keys, js)                                                                                              \
    X(topics, js)                                                                                            \
    X(groups, js)                                                                                            \
    X(queues, js)                                                                                            \
    X(bytes_field, js)                                                                                       \
    X(key_edit, js)                                                                                          \
    X(topic_edit, js)                                                                                        \
    X(acls, js)                                                                                              \
    X(clients, js)                                                                                           \
    X(overview_history, js)                                                                                  \
    X(topic_partitions, js)                                                                                  \
    X(indexes, js)                                                                                           \
    X(topic_search, js)                                                                                      \
    X(queue_charts, js)                                                                                      \
    X(connections, js)                                                                                       \
    X(policies, js)                                                                                          \
    X(shovels, js)                                                                                           \
    X(vhosts, js)                                                                                            \
    X(definitions, js)                                                                                       \
    X(users, js)

#define INCLUDE(name, kind)                                                                                  \
    __asm__(".pushsection .rodata\n"                                                                         \
            "console_" #name ": .incbin \"protocols/http/console/" #name "." #kind "\"\n"                    \
            ".byte 0\n"                                                                                      \
            ".popsection");                                                                                  \
    extern const char console_##name[] __attribute__((visibility("hidden")));
CONSOLE_FILES(INCLUDE)

static const char type_html[] = "text/html; charset=utf-8", type_css[] = "text/css; charset=utf-8",
                  type_js[] = "text/javascript; charset=utf-8", type_svg[] = "image/svg+xml";

static const struct file {
    const char *path, *type, *text;
} files[] = {
#define ROW(name, kind) {"/console/" #name "." #kind, type_##kind, console_##name},
    {"/", type_html, console_index}, CONSOLE_FILES(ROW)};

/* Forbids external resources, inline code and framing. Trusted types stop scripts from turning text into
 * markup. */
static const char policy[] =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'";

static struct MHD_Response *response_of(const struct file *f)
{
    struct MHD_Response *r =
        MHD_create_response_from_buffer(strlen(f->text), (void *)f->text, MHD_RESPMEM_PERSISTENT);

    if (r == NULL)
        return NULL;
    MHD_add_response_header(r, MHD_HTTP_HEADER_CONTENT_TYPE, f->type);
    MHD_add_response_header(r, MHD_HTTP_HEADER_CACHE_CONTROL, "no-cache");
    MHD_add_response_header(r, "Content-Security-Policy", policy);
    MHD_add_response_header(r, "X-Content-Type-Options", "nosniff");
    MHD_add_response_header(r, "Referrer-Policy", "same-origin");
    MHD_add_response_header(r, "Cross-Origin-Resource-Policy", "same-origin");
    return r;
}

struct MHD_Response *http_console_file(const char *path)
{
    for (const struct file *f = files; f < files + ARRAY_LEN(files); f++)
        if (strcmp(path, f->path) == 0)
            return response_of(f);
    return NULL;
}
