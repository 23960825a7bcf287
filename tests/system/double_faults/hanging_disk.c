/* A library for LD_PRELOAD that makes a folder hang. The file $HANGING_FOLDER has its path, or only zeros. Writes and syncs of
   files in that folder wait until the path is removed. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

static volatile char *folder;

__attribute__((constructor)) static void map_orders(void) {
    void *page = mmap(0, 4096, PROT_READ, MAP_SHARED, open(getenv("HANGING_FOLDER"), O_RDONLY), 0);
    if (page != MAP_FAILED) folder = page;
}

static void wait_if_hanging(int fd) {
    if (!folder || !*folder) return;
    char link[32], path[1024] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) < 0 || strncmp(path, (char *)folder, strlen((char *)folder))) return;
    while (*folder) usleep(50000);
}

#define WRAP(type, name, parameters, ...)          \
    type name parameters {                         \
        static type(*real) parameters;             \
        if (!real) real = dlsym(RTLD_NEXT, #name); \
        wait_if_hanging(fd);                       \
        return real(__VA_ARGS__);                  \
    }

WRAP(ssize_t, write, (int fd, const void *bytes, size_t size), fd, bytes, size)
WRAP(ssize_t, writev, (int fd, const struct iovec *parts, int count), fd, parts, count)
WRAP(ssize_t, pwrite64, (int fd, const void *bytes, size_t size, off64_t position), fd, bytes, size, position)
WRAP(int, fsync, (int fd), fd)
WRAP(int, fdatasync, (int fd), fd)
