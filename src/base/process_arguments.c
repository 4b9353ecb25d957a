#include "base/process_arguments.h"

#include <string.h>

#include "base/mem.h"

char **process_arguments_copy(int argc, char *const *argv)
{
    size_t size = ((size_t)argc + 1) * sizeof(char *);
    char **copy, *text;

    for (int i = 0; i < argc; i++)
        size += strlen(argv[i]) + 1;
    copy = mem_zalloc(size);
    text = (char *)(copy + argc + 1);
    for (int i = 0; i < argc; i++) {
        copy[i] = text;
        text = stpcpy(text, argv[i]) + 1;
    }
    return copy;
}

void process_argument_hide(char *secret)
{
    size_t len = strlen(secret);

    explicit_bzero(secret, len);
    if (len != 0)
        secret[0] = '*';
}
