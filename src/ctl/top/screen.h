/* The whole terminal, for top: its alternate screen, and keys as they are typed. One thread. */
#ifndef GM_CTL_TOP_SCREEN_H
#define GM_CTL_TOP_SCREEN_H

#include <stdbool.h>

enum { SCREEN_NOTHING = -1, SCREEN_QUIT = -2, SCREEN_REDRAW = -3, SCREEN_READABLE = -4 };

bool screen_is_there(void);
void screen_open(void);
void screen_close(void);
unsigned screen_height(void);
/* Replaces what is shown; what does not fit is cut off. A line that begins with \1 is inverted. */
void screen_show(const char *text);
/* Waits for a key, which is returned, for a signal, or for `fd` unless that is -1. Also without
 * screen_open, where there are neither keys nor signals. */
int screen_wait(int fd, int ms);

#endif
