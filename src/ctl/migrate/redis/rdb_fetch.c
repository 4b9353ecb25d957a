#include "ctl/migrate/redis/rdb_fetch.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "ctl/progress.h"

enum { PIECE = 256 << 10 };

bool fetch_line(int socket, char *line, size_t size)
{
    size_t n = 0;

    while (n < size - 1) {
        if (recv(socket, line + n, 1, 0) != 1)
            return false;
        if (line[n] == '\n' && n > 0)
            break;
        n += line[n] != '\n' && line[n] != '\r';
    }
    line[n] = '\0';
    return true;
}

bool fetch_bytes(int socket, int file, uint64_t len, const char *what)
{
    char *piece = mem_alloc(PIECE);
    struct progress progress;
    uint64_t done = 0;
    bool ok = true;

    progress_begin(&progress, what, len);
    while (done < len && ok) {
        ssize_t n = recv(socket, piece, MIN_OF(len - done, (uint64_t)PIECE), 0);

        errno = n == 0 ? 0 : errno;
        ok = n > 0 && (file < 0 || write(file, piece, (size_t)n) == n);
        done += ok ? (uint64_t)n : 0;
        progress_update(&progress, done, 0);
    }
    progress_end(&progress);
    mem_free(piece);
    return ok;
}
