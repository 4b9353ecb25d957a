#include "base/word_wrap.h"

#include <sys/ioctl.h>
#include <unistd.h>

size_t terminal_width(FILE *out)
{
    struct winsize size;

    return isatty(fileno(out)) && ioctl(fileno(out), TIOCGWINSZ, &size) == 0 ? size.ws_col : 0;
}

/* The last space after `from` at which the line fits, else the first one; line.len for no break. */
static size_t break_of(struct slice line, size_t from, size_t room)
{
    size_t at = line.len;

    for (size_t i = from + 1; line.len > room && i < line.len && (i <= room || at == line.len); i++) {
        if (line.data[i] == ' ' && line.data[i - 1] != ' ')
            at = i;
    }
    return at;
}

static size_t blanks_at(struct slice line, size_t from)
{
    size_t n = 0;

    while (from + n < line.len && line.data[from + n] == ' ')
        n++;
    return n;
}

/* Continuation lines start with `mark`, which ends `hang` columns after the first line's indentation. */
static void put_line(FILE *out, struct slice line, size_t width, unsigned hang, const char *mark)
{
    size_t indent = blanks_at(line, 0), taken = indent + hang, at = break_of(line, indent, width);

    fwrite(line.data, 1, at, out);
    while ((at += blanks_at(line, at)) < line.len) {
        line = slice_of(line.data + at, line.len - at);
        at = break_of(line, 0, width > taken ? width - taken : 0);
        fprintf(out, "\n%*s%.*s", (int)taken, mark, (int)at, (const char *)line.data);
    }
}

/* Wraps the lines that start with `mark` after their indentation. */
static void put_lines(FILE *out, struct slice text, unsigned hang, const char *mark)
{
    size_t width = terminal_width(out);

    while (text.len != 0) {
        struct slice line = slice_cut(&text, '\n');
        size_t indent = blanks_at(line, 0);
        bool marked = slice_begins_with(slice_of(line.data + indent, line.len - indent), slice_str(mark));

        put_line(out, line, width != 0 && marked ? width : SIZE_MAX, hang, mark);
        if (text.data != NULL)
            fputc('\n', out);
    }
}

void terminal_put(FILE *out, struct slice text, unsigned hang)
{
    put_lines(out, text, hang, "");
}

void terminal_put_comments(FILE *out, struct slice text)
{
    put_lines(out, text, 2, "# ");
}
