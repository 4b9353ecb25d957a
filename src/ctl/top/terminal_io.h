/* Full-screen terminal I/O for top: the alternate screen and unbuffered key presses. Single-threaded. */
#ifndef GM_CTL_TOP_TERMINAL_IO_H
#define GM_CTL_TOP_TERMINAL_IO_H

#include <stdbool.h>

enum { SCREEN_NOTHING = -1, SCREEN_QUIT = -2, SCREEN_REDRAW = -3, SCREEN_READABLE = -4 };

bool screen_available(void);
void screen_open(void);
void screen_close(void);
unsigned screen_height(void);
/* Redraws the screen, clipping text that does not fit. A line that starts with \1 is shown in reverse
 * video. */
void screen_show(const char *text);
/* Waits for a key (which it returns), a signal, or input on `fd` unless that is -1. Without screen_open it
 * still works, but ignores keys and signals. */
int screen_wait(int fd, int ms);

#endif
