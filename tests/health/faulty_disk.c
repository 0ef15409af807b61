// Makes the disk of a server look slow or stalled, while the directory FAULTS has a file of that name.
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int has_fault(const char *name) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("FAULTS"), name);
    return access(path, F_OK) == 0;
}

static int sync_slowly(long call, int file) {
    if (has_fault("slow")) usleep(400000);
    while (has_fault("stalled")) usleep(50000);
    return syscall(call, file);
}

int fsync(int file) { return sync_slowly(SYS_fsync, file); }
int fdatasync(int file) { return sync_slowly(SYS_fdatasync, file); }
