/* Every local account can read a process's arguments, as ps does. A program works on a copy of them, so that
 * it can overwrite secrets in the original. The main thread. */
#ifndef GM_BASE_PROCESS_ARGUMENTS_H
#define GM_BASE_PROCESS_ARGUMENTS_H

/* Returns one allocation, for mem_free. */
char **process_arguments_copy(int argc, char *const *argv);
/* Overwrites the end of an original argument, from `secret` on, with an asterisk and NUL bytes. */
void process_argument_hide(char *secret);

#endif
