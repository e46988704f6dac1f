// Makes cargo believe that all files are on NFS, where it creates no lock files. `.ci/stranger`
// preloads this library. Other programs get the true answer.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/vfs.h>

int statfs(const char *path, struct statfs *answer) {
    int (*original)(const char *, struct statfs *) = dlsym(RTLD_NEXT, "statfs");
    int result = original(path, answer);
    if (result == 0 && strcmp(program_invocation_short_name, "cargo") == 0) {
        answer->f_type = NFS_SUPER_MAGIC;
    }
    return result;
}
