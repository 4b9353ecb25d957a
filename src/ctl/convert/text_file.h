/* The lines of the configuration files that a conversion reads. */
#ifndef GM_CTL_CONVERT_TEXT_FILE_H
#define GM_CTL_CONVERT_TEXT_FILE_H

#include "ctl/convert/conversion.h"

struct text_file {
    const char *path;
    char *rest; /* the unread text; owned by the conversion */
    unsigned line;
};

/* A file that cannot be read is reported, and appears empty. */
struct text_file text_open(struct conversion *c, const char *path);
/* Returns the next line without its indentation and line ending, or NULL. */
char *text_next_line(struct text_file *f);
const char *text_where(struct conversion *c, const struct text_file *f);
/* Returns the sorted paths that match a shell pattern, followed by NULL. */
char **text_glob(struct conversion *c, const char *pattern);
const char *text_absolute_path(struct conversion *c, const char *path);

char *text_trim(char *text);
/* `patterns` are shell patterns separated by spaces. Case is ignored. */
bool text_matches(const char *text, const char *patterns);
/* Replaces control characters and invalid UTF-8 with question marks. */
const char *text_printable(struct conversion *c, const char *text);

#endif
