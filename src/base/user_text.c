#include "base/user_text.h"

#include <iconv.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/utf8.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define NOT_UTF8 "is not UTF-8 text: save the file as UTF-8"

enum { READ_BYTES = 4096 };

char *user_text_convert(const char *encoding, struct slice bytes)
{
    iconv_t decoder = iconv_open("UTF-8", encoding);
    size_t room = 2 * bytes.len;
    char *from = (char *)(uintptr_t)bytes.data, *text, *end;
    bool good;

    if ((intptr_t)decoder == -1)
        return NULL;
    text = end = mem_zalloc(room + 1);
    good = iconv(decoder, &from, &bytes.len, &end, &room) != (size_t)-1 && text + strlen(text) == end;
    iconv_close(decoder);
    if (good)
        return text;
    mem_free(text);
    return NULL;
}

/* Cuts off the next line and its line end. Concatenated files have byte order marks in later lines too. */
static struct slice cut_line(struct slice *rest, bool *ret_ended)
{
    struct slice line = {rest->data, 0};
    size_t next;

    while (line.len < rest->len && line.data[line.len] != '\n' && line.data[line.len] != '\r')
        line.len++;
    *ret_ended = line.len < rest->len;
    next = line.len + *ret_ended;
    if (next < rest->len && line.data[line.len] == '\r' && line.data[next] == '\n')
        next++;
    *rest = slice_of(rest->data + next, rest->len - next);
    while (slice_begins_with(line, SLICE_LIT(BYTE_ORDER_MARK)))
        line = slice_of(line.data + strlen(BYTE_ORDER_MARK), line.len - strlen(BYTE_ORDER_MARK));
    return line;
}

static int normalize(const char *name, struct slice rest, unsigned flags, char **ret, struct buf *why)
{
    char *text = mem_zalloc(rest.len + 1), *end = text;

    for (unsigned number = 1; rest.len != 0; number++) {
        bool ended;
        const uint8_t *start = rest.data;
        struct slice line = cut_line(&rest, &ended);
        const char *mistake = NULL;

        if (memchr(line.data, 0, line.len) != NULL)
            mistake = "contains a NUL byte: save the file as UTF-8 text";
        else if (!(flags & TEXT_ANY_BYTES) && !utf8_is_valid(line))
            mistake = NOT_UTF8;
        if (mistake != NULL) {
            buf_printf(why, "%s:%u: the line %s", name, number, mistake);
            mem_free(text);
            return ERR_INVALID;
        }
        if (flags & TEXT_SECRET) {
            start = number == 1 ? line.data : start;
            line = slice_of(start, (size_t)(rest.data - start));
        }
        end = mempcpy(end, line.data, line.len);
        if (ended && !(flags & TEXT_SECRET))
            *end++ = '\n';
    }
    while ((flags & TEXT_TRIM_END) && end != text && (end[-1] == '\n' || end[-1] == '\r'))
        *--end = '\0';
    *ret = text;
    return 0;
}

int user_text_decode(const char *name, struct slice bytes, unsigned flags, char **ret, struct buf *why)
{
    char *converted;
    int err;

    if (!slice_begins_with(bytes, SLICE_LIT("\xff\xfe")) && !slice_begins_with(bytes, SLICE_LIT("\xfe\xff")))
        return normalize(name, bytes, flags, ret, why);
    converted = user_text_convert("UTF-16", bytes);
    if (converted == NULL) {
        buf_printf(why, "%s: is neither UTF-8 nor valid UTF-16 text: save the file as UTF-8", name);
        return ERR_INVALID;
    }
    err = normalize(name, slice_str(converted), flags, ret, why);
    mem_free(converted);
    return err;
}

static int read_stdin(size_t max, struct buf *out)
{
    while (out->len <= max && !feof(stdin) && !ferror(stdin))
        buf_advance(out, fread(buf_reserve(out, READ_BYTES), 1, READ_BYTES, stdin));
    return ferror(stdin) ? ERR_IO : out->len > max ? ERR_TOO_LARGE : 0;
}

int user_text_read(const char *path, size_t max, unsigned flags, char **ret, struct buf *why)
{
    struct buf bytes = {0};
    struct stat st;
    int err = (flags & TEXT_OR_STDIN) && strcmp(path, "-") == 0 ? read_stdin(max, &bytes)
                                                                : file_read(path, max, &bytes);

    if (err == 0)
        err = user_text_decode(path, buf_slice(&bytes), flags, ret, why);
    else if (err == ERR_TOO_LARGE)
        buf_printf(why, "%s: %s (%zu bytes)", path, err_text(err), max);
    else if (stat(path, &st) == 0 && S_ISDIR(st.st_mode))
        buf_printf(why, "%s: this is a folder; name the file in it", path);
    else
        buf_printf(why, "%s: %s", path, err == ERR_NOT_FOUND ? "no such file" : err_text(err));
    buf_fini(&bytes);
    return err;
}

static bool contains(struct slice line, const char *text)
{
    return line.len != 0 && memmem(line.data, line.len, text, strlen(text)) != NULL;
}

const char *user_text_find_mistake(struct slice line)
{
    while (line.len != 0 && (line.data[0] == ' ' || line.data[0] == '\t'))
        line = slice_of(line.data + 1, line.len - 1);
    if (slice_begins_with(line, SLICE_LIT("```")))
        return "is a Markdown code fence, not part of the file; remove it";
    if (!utf8_is_valid(line))
        return NOT_UTF8;
    if (contains(line, "\u00a0") || contains(line, "\u202f"))
        return "contains a no-break space, common in text copied from a web page; use a plain space";
    if (contains(line, "\u200b") || contains(line, BYTE_ORDER_MARK))
        return "contains a zero-width space, common in text copied from a web page; remove it";
    if (contains(line, "\u3000"))
        return "contains a full-width space; use a plain space";
    if (contains(line, "\uff1a") && !contains(line, ":"))
        return "contains a full-width colon; use a plain colon and a space";
    return NULL;
}
