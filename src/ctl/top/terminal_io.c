#include "ctl/top/terminal_io.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>
#include <wchar.h>

#include "base/buf.h"
#include "base/check.h"

/* Limits each wait, because a signal may arrive just before poll or on a TLS tunnel thread. */
enum { POLL_MS = 200 };

static bool is_open;
static struct termios saved_termios;
static volatile sig_atomic_t ended, resized, suspended;

bool screen_available(void)
{
    const char *term = getenv("TERM");

    return isatty(STDIN_FILENO) && isatty(STDOUT_FILENO) && term != NULL && strcmp(term, "dumb") != 0;
}

static void on_signal(int number)
{
    if (number == SIGWINCH)
        resized = 1;
    else if (number == SIGTSTP)
        suspended = 1;
    else
        ended = 1;
}

void screen_open(void)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGWINCH, SIGTSTP};
    struct termios keys;

    for (size_t i = 0; i < ARRAY_LEN(signals); i++)
        sigaction(signals[i], &(struct sigaction){.sa_handler = on_signal, .sa_flags = SA_RESTART}, NULL);
    tcgetattr(STDIN_FILENO, &saved_termios);
    keys = saved_termios;
    keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    keys.c_cc[VMIN] = 1;
    keys.c_cc[VTIME] = 0;
    tcsetattr(STDIN_FILENO, TCSANOW, &keys);
    fputs("\033[?1049h\033[?25l", stdout);
    is_open = true;
}

void screen_close(void)
{
    if (!is_open)
        return;
    fputs("\033[?25h\033[?1049l", stdout);
    fflush(stdout);
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &saved_termios);
    is_open = false;
}

static struct winsize size_of_screen(void)
{
    struct winsize size;

    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row == 0 || size.ws_col == 0)
        size = (struct winsize){.ws_row = 24, .ws_col = 80};
    return size;
}

unsigned screen_height(void)
{
    return size_of_screen().ws_row;
}

static void put_line(struct buf *out, const char *line, size_t len, int columns)
{
    bool inverted = len != 0 && line[0] == '\1';
    mbstate_t state = {0};

    buf_put_str(out, inverted ? "\033[7m" : "");
    for (size_t at = inverted; at < len;) {
        wchar_t c;
        size_t n = mbrtowc(&c, line + at, len - at, &state);
        int width = n > len || n == 0 ? -1 : wcwidth(c);

        if (width < 0 || width > columns)
            break;
        buf_put(out, line + at, n);
        columns -= width;
        at += n;
    }
    if (inverted)
        buf_printf(out, "%*s\033[m", columns, "");
    else if (columns > 0) /* in the last column this would erase the last character */
        buf_put_str(out, "\033[K");
}

void screen_show(const char *text)
{
    struct winsize size = size_of_screen();
    struct buf out = {0};

    for (unsigned row = 1; row <= size.ws_row; row++) {
        size_t len = strcspn(text, "\n");

        buf_printf(&out, "\033[%u;1H", row);
        put_line(&out, text, len, size.ws_col);
        text += len + (text[len] == '\n');
    }
    fwrite(out.data, 1, out.len, stdout);
    fflush(stdout);
    buf_fini(&out);
}

int screen_wait(int fd, int ms)
{
    struct pollfd fds[] = {{.fd = is_open ? STDIN_FILENO : -1, .events = POLLIN},
                           {.fd = fd, .events = POLLIN}};
    unsigned char key;

    (void)poll(fds, ARRAY_LEN(fds), MIN_OF(ms, (int)POLL_MS));
    if (ended)
        return SCREEN_QUIT;
    if (suspended) {
        suspended = 0;
        screen_close();
        raise(SIGSTOP);
        screen_open();
        return SCREEN_REDRAW;
    }
    if (resized) {
        resized = 0;
        return SCREEN_REDRAW;
    }
    if (fds[0].revents != 0)
        return read(STDIN_FILENO, &key, 1) == 1 ? key : SCREEN_QUIT;
    return fds[1].revents != 0 ? SCREEN_READABLE : SCREEN_NOTHING;
}
