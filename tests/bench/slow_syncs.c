/* SPDX-License-Identifier: Apache-2.0 */
/* `slow-syncs FILE PROGRAM [ARGUMENT ...]` becomes the program, and delays each of its syncs by the microseconds in
 * FILE, a 64-bit number that may change at any time. A child process gets the calls from seccomp. Unlike a preloaded
 * library, that also works for a program in Go. It needs Linux 5.5, and no privileges. */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SYNCS_AT_ONCE = 16 };

static const volatile int64_t *delay_us;
static int listener;

static void *delay_syncs(void *unused)
{
    for (;;) {
        struct seccomp_notif call = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) {
            if (errno == ENOENT || errno == EINTR) /* a signal has interrupted the caller, or this thread */
                continue;
            err(1, "cannot receive a call");
        }
        if (*delay_us > 0)
            usleep((useconds_t)*delay_us);

        struct seccomp_notif_resp reply = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &reply) != 0 && errno != ENOENT)
            err(1, "cannot continue a call");
    }
    return unused;
}

static void intercept_syncs(void)
{
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {.len = sizeof(rules) / sizeof(rules[0]), .filter = rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0)
        err(1, "cannot give up new privileges");
    listener = (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    if (listener < 0)
        err(1, "cannot install the filter");
}

int main(int argc, char **argv)
{
    if (argc < 3)
        errx(2, "usage: slow-syncs FILE PROGRAM [ARGUMENT ...]");
    delay_us = mmap(NULL, sizeof(*delay_us), PROT_READ, MAP_SHARED, open(argv[1], O_RDONLY | O_CLOEXEC), 0);
    if (delay_us == MAP_FAILED)
        err(1, "cannot map %s", argv[1]);
    intercept_syncs();

    pid_t child = fork();
    if (child < 0)
        err(1, "cannot fork");
    if (child > 0) {
        execvp(argv[2], argv + 2);
        err(1, "cannot run %s", argv[2]);
    }

    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (int i = 1; i < SYNCS_AT_ONCE; i++) {
        pthread_t thread;
        if (pthread_create(&thread, NULL, delay_syncs, NULL) != 0)
            errx(1, "cannot start a thread");
    }
    delay_syncs(NULL);
}
