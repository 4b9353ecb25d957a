/* The reader of text files that users write: the configuration, definitions, credentials and secrets.
 *
 * It accepts UTF-8, UTF-16 with a byte order mark, and any line ending. The result is a string in UTF-8 without
 * byte order marks, whose lines end with \n. An error is appended to `why` as "NAME: reason" or "NAME:LINE:
 * reason", and never quotes the text. Any thread. */
#ifndef GM_BASE_USER_TEXT_H
#define GM_BASE_USER_TEXT_H

#include "base/buf.h"

enum {
    TEXT_ANY_BYTES = 1 << 0, /* keeps bytes that are not UTF-8 */
    TEXT_TRIM_END = 1 << 1,  /* drops the final line ends */
    TEXT_OR_STDIN = 1 << 2,  /* the path "-" is standard input */
    TEXT_SECRET = 1 << 3,    /* keeps line ends, and byte order marks after the start, as they are */
};

/* The caller frees *ret. ERR_INVALID: it is not text. ERR_TOO_LARGE: it has more than `max` bytes. */
int user_text_read(const char *path, size_t max, unsigned flags, char **ret, struct buf *why);
/* The same for bytes in memory. */
int user_text_decode(const char *name, struct slice bytes, unsigned flags, char **ret, struct buf *why);
/* Returns the owned string in UTF-8, or NULL if `bytes` are not text in that encoding of iconv. */
char *user_text_convert(const char *encoding, struct slice bytes);

/* Finds a mistake that is hard to see in an editor, such as a no-break space. Returns the rest of a sentence that
 * begins with "the line", or NULL. */
const char *user_text_find_mistake(struct slice line);

#endif
