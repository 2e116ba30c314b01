/* SPDX-License-Identifier: Apache-2.0 */
/* lethed dev: a throwaway node for the tests of an application. This process becomes the node, so that a test can stop
 * it by its pid. A second one, the *janitor*, ends the node when the test ends, and removes the data. It has its own
 * session, so it outlives a SIGKILL of the node, or of the test's whole process group. */
#include "lethed.h"
#include "sys/file.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/stat.h>
#include <unistd.h>

enum { STOP_TIMEOUT_MS = 2000 };

static char directory[4096];

static enum err system_error(struct why *why, const char *what)
{
    return why_set(why, ERR_IO, "cannot %s: %s", what, strerror(errno));
}

bool lethed_dev_remove_data(void)
{
    struct why why = {0};
    if (file_remove_tree(directory, &why) == OK)
        return true;
    fprintf(stderr, "lethed dev: %s\n", why.text);
    return false;
}

/* Returns false after timeout_ms (-1: never). */
static bool wait_for_any(struct pollfd *watched, nfds_t count, int timeout_ms)
{
    int ready;
    do {
        ready = poll(watched, count, timeout_ms);
    } while (ready < 0 && errno == EINTR);
    return ready > 0;
}

/* A terminal or /dev/null says nothing about the test. A pipe is only watched: its data may be for others. */
static struct pollfd end_of_input(void)
{
    struct stat input;
    bool is_pipe = fstat(STDIN_FILENO, &input) == 0 && (S_ISFIFO(input.st_mode) || S_ISSOCK(input.st_mode));
    return (struct pollfd){is_pipe ? STDIN_FILENO : -1, POLLRDHUP, 0};
}

/* A process has the session of its parent, unless it has begun its own. An orphan has been given to another parent,
 * such as init, which may never end. */
static bool is_orphan(pid_t parent_pid)
{
    return parent_pid != 0 && getsid(0) != getpid() && getsid(0) != getsid(parent_pid);
}

/* `node` and `parent` are descriptors of processes; `parent` is -1 if there is none. */
static _Noreturn void run_janitor(int node, int parent)
{
    struct pollfd watched[] = {{node, POLLIN, 0}, {parent, POLLIN, 0}, end_of_input()};
    (void)setsid(); /* cannot fail in a new process */
    close(STDOUT_FILENO);

    (void)wait_for_any(watched, ARRAY_LEN(watched), -1);
    (void)pidfd_send_signal(node, SIGTERM, NULL, 0); /* fails if the node has ended already */
    if (!wait_for_any(watched, 1, STOP_TIMEOUT_MS)) {
        (void)pidfd_send_signal(node, SIGKILL, NULL, 0);
        (void)wait_for_any(watched, 1, -1);
    }
    _exit(lethed_dev_remove_data() ? LETHED_OK : LETHED_FAILED);
}

static enum err start_janitor(struct why *why)
{
    struct pollfd input = end_of_input();
    if (wait_for_any(&input, 1, /* timeout_ms */ 0))
        return why_set(why, ERR_BAD_PARAMETER,
                       "the node ends with its standard input, which has ended already: give it an open pipe, or "
                       "/dev/null");

    pid_t parent_pid = getppid(); /* 0 in a container */
    if (is_orphan(parent_pid))
        return why_set(why, ERR_BAD_PARAMETER,
                       "the node ends with the process that started it, which has ended already");

    int parent = parent_pid == 0 ? -1 : pidfd_open(parent_pid, 0);
    if (parent_pid != 0 && parent < 0)
        return system_error(why, "watch the parent process");

    int node = pidfd_open(getpid(), 0);
    pid_t janitor = node < 0 ? -1 : fork();
    if (janitor == 0)
        run_janitor(node, parent);
    enum err err = janitor < 0 ? system_error(why, "start the process that cleans up") : OK;
    close(node);
    close(parent);
    return err;
}

/* The developer's own settings must not make the node join a cluster, or open real data. Flags still count. */
static enum err replace_settings(struct why *why)
{
    const char *const settings[][2] = {{"LETHE_NODE_DATA_DIR", directory},
                                       {"LETHE_HTTP_LISTEN", "127.0.0.1:0"},
                                       {"LETHE_CLUSTER_SLOT_COUNT", "4"},
                                       {"LETHE_STORAGE_BALLAST_BYTES", "0"},
                                       {"LETHE_STORAGE_SOFT_FREE_BYTES", "16MiB"},
                                       {"LETHE_STORAGE_HARD_FREE_BYTES", "8MiB"},
                                       {"LETHE_LOG_LEVEL", "warn"}};
    size_t kept = 0;
    for (char **entry = environ; *entry != NULL; entry++)
        if (strncmp(*entry, "LETHE_", strlen("LETHE_")) != 0 ||
            strncmp(*entry, "LETHE_TOKEN=", strlen("LETHE_TOKEN=")) == 0)
            environ[kept++] = *entry;
    environ[kept] = NULL;

    for (size_t i = 0; i < ARRAY_LEN(settings); i++)
        if (setenv(settings[i][0], settings[i][1], /* overwrite */ 1) != 0)
            return system_error(why, "set the environment");
    return OK;
}

enum err lethed_dev_prepare(struct why *why)
{
    /* Both processes keep these blocked. The node reads them as soon as it runs. */
    sigset_t stops;
    sigemptyset(&stops);
    sigaddset(&stops, SIGTERM);
    sigaddset(&stops, SIGINT);
    sigaddset(&stops, SIGHUP);
    (void)sigprocmask(SIG_BLOCK, &stops, NULL);

    const char *temporary = getenv("TMPDIR");
    snprintf(directory, sizeof(directory), "%s/lethe-dev-XXXXXX", temporary != NULL && *temporary ? temporary : "/tmp");
    if (mkdtemp(directory) == NULL)
        return system_error(why, "create a directory in TMPDIR");

    enum err err = start_janitor(why);
    if (err != OK)
        (void)lethed_dev_remove_data(); /* it prints its own error */
    return err == OK ? replace_settings(why) : err;
}
