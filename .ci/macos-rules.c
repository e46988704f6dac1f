// Makes a Linux program meet some of macOS's rules, by wrapping functions of the C library.
// .ci/imitate-macos compiles this file and preloads it.
//
// The rules apply only to the programs in TARGET_DIRECTORY, which are ours. The compiler, git and
// the browser are written for Linux, and would have other code on a Mac.

#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdarg.h>
#include <stdbool.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// The C library's own version of a function.
#define ORIGINAL(function) ((__typeof__(&function))dlsym(RTLD_NEXT, #function))

static bool is_our_program;
static bool is_porcupine;

static bool starts_with(const char *text, const char *prefix) {
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

__attribute__((constructor)) static void identify_program(void) {
    char path[4096] = "";
    syscall(SYS_readlinkat, AT_FDCWD, "/proc/self/exe", path, sizeof path - 1);
    is_our_program = starts_with(path, TARGET_DIRECTORY "/");
    is_porcupine = strcmp(path, TARGET_DIRECTORY "/debug/porcupine") == 0;
}

static int fail_with(int error) {
    errno = error;
    return -1;
}

// ---- there is neither /proc nor /sys ------------------------------------------------------------

static bool is_within(const char *path, const char *directory) {
    return starts_with(path, directory) && strchr("/", path[strlen(directory)]) != NULL;
}

// Libraries read these files on Linux, and ask the system in another way on macOS: Rust's to find
// the running program, and memory-stats to measure porcupine's size.
static bool has_substitute_on_macos(const char *path) {
    return strcmp(path, "/proc/self/exe") == 0 ||
           (is_porcupine && strcmp(path, "/proc/self/statm") == 0);
}

static bool is_missing(const char *path) {
    if (!is_our_program || path == NULL || has_substitute_on_macos(path)) {
        return false;
    }
    return is_within(path, "/proc") || is_within(path, "/sys");
}

int open64(const char *path, int flags, ...) {
    bool has_mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = has_mode ? va_arg(arguments, mode_t) : 0;
    va_end(arguments);

    return is_missing(path) ? fail_with(ENOENT) : ORIGINAL(open64)(path, flags, mode);
}

DIR *opendir(const char *path) {
    if (is_missing(path)) {
        errno = ENOENT;
        return NULL;
    }
    return ORIGINAL(opendir)(path);
}

ssize_t readlink(const char *path, char *target, size_t size) {
    return is_missing(path) ? fail_with(ENOENT) : ORIGINAL(readlink)(path, target, size);
}

int statx(int directory, const char *path, int flags, unsigned mask, struct statx *result) {
    if (is_missing(path)) {
        return fail_with(ENOENT);
    }
    return ORIGINAL(statx)(directory, path, flags, mask, result);
}

// ---- sockets ------------------------------------------------------------------------------------

// The default of kern.ipc.somaxconn.
#define MAX_BACKLOG 128

// The size of sun_path, which has 108 bytes on Linux.
#define MAX_SOCKET_PATH 104

// How long a caller gives way to its peer after it has finished a request.
#define GIVE_WAY_MS 100

// The events of poll(2) for a socket that can receive no more, and that cannot send either.
#define CLOSED_FOR_READING POLLRDHUP
#define CLOSED_BOTH_WAYS (POLLRDHUP | POLLHUP)

static bool is_in_state(int socket, short state, int timeout_ms) {
    struct pollfd query = {.fd = socket, .events = POLLRDHUP};
    return poll(&query, 1, timeout_ms) == 1 && (query.revents & state) == state;
}

static bool is_unix_socket(int socket) {
    int domain = AF_UNSPEC;
    socklen_t size = sizeof domain;
    getsockopt(socket, SOL_SOCKET, SO_DOMAIN, &domain, &size);
    return domain == AF_UNIX;
}

// A closed socket takes no options, even if it still has data to read.
int setsockopt(int socket, int level, int name, const void *value, socklen_t size) {
    if (is_our_program && is_in_state(socket, CLOSED_BOTH_WAYS, 0)) {
        return fail_with(EINVAL);
    }
    return ORIGINAL(setsockopt)(socket, level, name, value, size);
}

// If a direction is closed already, the call fails, and leaves the other one open.
int shutdown(int socket, int how) {
    short refused_state = how == SHUT_WR ? CLOSED_BOTH_WAYS : CLOSED_FOR_READING;
    if (is_our_program && is_in_state(socket, refused_state, 0)) {
        return fail_with(ENOTCONN);
    }
    int result = ORIGINAL(shutdown)(socket, how);

    // A local peer may answer and close before the caller runs again. Make that the usual order,
    // so that code which cannot cope with it fails every time.
    if (is_our_program && result == 0 && how == SHUT_WR && is_unix_socket(socket)) {
        is_in_state(socket, CLOSED_BOTH_WAYS, GIVE_WAY_MS);
    }
    return result;
}

// A connection inherits O_NONBLOCK from its listener.
int accept4(int listener, __SOCKADDR_ARG address, socklen_t *size, int flags) {
    if (is_our_program && (fcntl(listener, F_GETFL) & O_NONBLOCK)) {
        flags |= SOCK_NONBLOCK;
    }
    return ORIGINAL(accept4)(listener, address, size, flags);
}

int listen(int socket, int backlog) {
    if (is_our_program && (backlog < 0 || backlog > MAX_BACKLOG)) {
        backlog = MAX_BACKLOG;
    }
    return ORIGINAL(listen)(socket, backlog);
}

// Of the loopback addresses, only 127.0.0.1 exists. The paths of Unix sockets are shorter.
int bind(int socket, __CONST_SOCKADDR_ARG address, socklen_t size) {
    sa_family_t family = address.__sockaddr__->sa_family;
    if (is_our_program && family == AF_INET) {
        in_addr_t host = ntohl(address.__sockaddr_in__->sin_addr.s_addr);
        if (host >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET && host != INADDR_LOOPBACK) {
            return fail_with(EADDRNOTAVAIL);
        }
    }
    if (is_our_program && family == AF_UNIX && size > sizeof family + MAX_SOCKET_PATH) {
        return fail_with(ENAMETOOLONG);
    }
    return ORIGINAL(bind)(socket, address, size);
}
