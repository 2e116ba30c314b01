/* SPDX-License-Identifier: Apache-2.0 */
/* lethed: runs a node. Blocks signals, starts the logger's thread, the node and the HTTP server in this order, waits
 * for a signal, and stops them again. It also dispatches the subcommands dev, dump, restore and token. */
#include "base/alloc.h"
#include "config/config.h"
#include "http/http.h"
#include "lethed.h"
#include "node/node.h"
#include "reload.h"
#include "restart.h"
#include "setup.h"
#include "sys/crash.h"
#include "sys/failpoint.h"
#include "sys/log.h"
#include "sys/process.h"
#include "sys/notify.h"
#include "sys/signal.h"
#include "sys/thread.h"

#include <errno.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    REPLIES_TIMEOUT_MS = 2000, /* at a stop: how long clients may take to read their replies */
    PERIODIC_CHECK_MS = 1000,  /* how often the main thread does its periodic checks */
    STOP_GRACE_MS = 15000      /* how much longer than node.stop_timeout a stop may take */
};

/* The options of the allocator jemalloc, which reads this variable. Freed memory is kept for up to a minute, so that
 * RocksDB's next memtable reuses the pages of the last one: page faults are expensive in virtual machines. */
extern const char *malloc_conf;
const char *malloc_conf = "narenas:4,dirty_decay_ms:60000";
extern int mallctl(const char *name, void *old, size_t *old_len, void *value, size_t len) __attribute__((weak));

/* With less than 1 GiB of memory, makes the allocator return freed memory at once; otherwise the kernel could kill
 * the process for lack of memory. Call it before other threads start. */
static void limit_allocator(void)
{
    enum { LITTLE_MEMORY_BYTES = 1 << 30, MMAP_THRESHOLD_BYTES = 128 << 10, ARENAS_MAX = 4 };
    ssize_t decay_ms = 0;
    if (process_get_limits(/* prefix of /proc and /sys */ "").memory_bytes >= LITTLE_MEMORY_BYTES)
        return;

    bool is_set;
    bool has_jemalloc = mallctl != NULL; /* a weak symbol */
    if (has_jemalloc) {
        /* Keep freed pages for 0 ms, both in future arenas and in the one that exists. */
        is_set = mallctl("arenas.dirty_decay_ms", NULL, NULL, &decay_ms, sizeof(decay_ms)) == 0 &&
                 mallctl("arena.0.dirty_decay_ms", NULL, NULL, &decay_ms, sizeof(decay_ms)) == 0;
    } else {
        /* Make the C library map large blocks singly, so that free() unmaps them, and let it use few arenas. */
        is_set = mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES) == 1 && mallopt(M_ARENA_MAX, ARENAS_MAX) == 1;
    }
    if (!is_set)
        fprintf(stderr, "lethed: the allocator may keep freed memory\n");
}

/* Replaces the function that assert() calls in the C library. That one writes a line that is not in the format of the
 * log, and never aborts if stderr blocks. */
void __assert_fail(const char *condition, const char *file, unsigned line, const char *function)
{
    (void)function; /* the stack shows it */
    crash_on_assertion(condition, file, line);
}

/* ---- printing ---------------------------------------------------------------------------------- */

/* Carries out an action that only prints something, such as --help or --check-config. Returns the exit code. */
static int run_printing_action(const struct config *config, enum config_action action)
{
    struct buf text = BUF_INIT;
    struct why why = {0};

    /* The options were validated when they were loaded. --check-config also checks the files that they name. */
    if (action == CONFIG_CHECK && setup_check_files(config, SETUP_ALLOW_EXPIRED, &why) != OK) {
        fprintf(stderr, "lethed: %s\n", why.text);
        return LETHED_BAD_INPUT;
    }

    if (action == CONFIG_HELP)
        config_print_help(&text);
    else if (action == CONFIG_VERSION)
        buf_printf(&text, "lethed %s (RocksDB %s, %s build)\n", LETHE_VERSION, LETHE_ROCKSDB_VERSION,
                   LETHE_ROCKSDB_BUILD);
    else if (action == CONFIG_ANNOTATED)
        config_print_annotated(&text); /* --print-config --annotated */
    else if (action == CONFIG_PRINT)
        config_print(config, &text);
    else /* CONFIG_CHECK */
        buf_append_string(&text, "the configuration is valid\n");

    for (size_t i = 0; i < config->warnings.count; i++)
        fprintf(stderr, "lethed: %s\n", config->warnings.items[i]);
    return lethed_print_and_free(&text);
}

/* ---- running ----------------------------------------------------------------------------------- */

/* In the environment of a process that restart_process has started. */
#define RESTARTED "LETHED_RESTARTED"

static atomic_bool is_stopping;

/* Replaces this process with a new instance of the same program, which recovers as after a crash. The process id
 * stays the same, so a service manager does not notice. Returns only if that fails. */
static void restart_process(char **argv)
{
    /* Other threads still run, so setenv is not safe. */
    size_t count = 0;
    while (environ[count] != NULL)
        count++;
    char **environment = alloc_zero((count + 2) * sizeof(*environment));
    memcpy(environment, environ, count * sizeof(*environment));
    static char mark[] = RESTARTED "=1";
    environment[count] = getenv(RESTARTED) == NULL ? mark : NULL;

    log_report_repeats(/* at_exit */ true);      /* the counts of suppressed log lines would be lost */
    execve("/proc/self/exe", argv, environment); /* no descriptors leak: all files are opened with O_CLOEXEC */
    log_error("lethed", "cannot start again", "detail=%s", strerror(errno));
    free(environment);
}

/* The node calls this when it cannot continue. Ends the process, or restarts it. arg is argv. May run on any thread. */
static void on_fatal(enum err err, const char *text, void *arg)
{
    /* ERR_REOPEN: the store refuses all writes until it is opened again. ERR_DISK_FULL: a write of the loop could not
     * wait for space. The new process does both, but it would not know of a stop. */
    if ((err == ERR_REOPEN || err == ERR_DISK_FULL) && !atomic_load(&is_stopping)) {
        log_error("lethed", "restarting the process to open the database again", "detail=%s", LOG_QUOTED(text));
        restart_process(arg);
    }

    log_error("lethed", "fatal error, exiting", "code=%s detail=%s", err_slug(err), LOG_QUOTED(text));
    _exit(LETHED_FATAL);
}

/* Notifies the service manager, if there is one. Failures are only logged. */
static void notify_manager(const char *text)
{
    struct why why = {0};
    if (notify_send(text, &why) != OK)
        log_warn("lethed", "cannot notify the service manager", "detail=%s", LOG_QUOTED(why.text));
}

/* Runs the main thread until a signal asks it to stop: handles reloads, and does the periodic checks. */
static void serve_until_stop_signal(struct signal_source *signals, struct running *running)
{
    log_info("lethed", "serving", "http=%s node=%u", http_address(running->http), (unsigned)node_self(running->node));
    notify_manager(NOTIFY_READY);

    while (true) {
        enum signal_event event = signal_wait(signals, PERIODIC_CHECK_MS);
        if (event == SIGNAL_STOP)
            return;

        log_report_repeats(/* at_exit */ false);

        restart_check_if_asked(running);

        if (event == SIGNAL_RELOAD) {
            notify_manager(NOTIFY_RELOADING);
            reload(running);
            notify_manager(NOTIFY_READY);
        } else {
            reload_changed_files(running);
        }
    }
}

/* A watchdog that ends the process if the shutdown takes too long. A thread that waits for a hung disk cannot be
 * interrupted, and nothing that it uses can be freed. For the data, such an exit is the same as a kill. */
struct stop_watchdog {
    struct thread thread;
    struct mutex lock;
    struct cond stopped;
    bool has_stopped;
    /* Remaining time. It is counted down, not compared with a clock, so that a pause of the process does not use it
     * up. */
    uint32_t seconds_left;
};

static void watchdog_run(void *arg)
{
    struct stop_watchdog *watchdog = arg;
    mutex_lock(&watchdog->lock);
    for (; !watchdog->has_stopped && watchdog->seconds_left > 0; watchdog->seconds_left--)
        cond_wait_for(&watchdog->stopped, &watchdog->lock, 1000);

    if (!watchdog->has_stopped) {
        log_error("lethed", "the stop takes too long, exiting", "detail=%s",
                  LOG_QUOTED("a thread has not ended: the data disk may hang, or be slow"));
        _exit(LETHED_FATAL);
    }
    mutex_unlock(&watchdog->lock);
}

/* Stops the HTTP server and the node, under a watchdog that ends the process if they hang. Also works after a start
 * that has failed. */
static void stop_http_and_node(struct running *running)
{
    uint32_t timeout_ms = (uint32_t)running->config->node_stop_timeout_ms;
    struct stop_watchdog watchdog = {.seconds_left = (timeout_ms + STOP_GRACE_MS) / 1000};
    mutex_init(&watchdog.lock);
    cond_init(&watchdog.stopped);
    if (thread_start(&watchdog.thread, "lethe-stop", watchdog_run, &watchdog) != OK)
        log_warn("lethed", "cannot limit the time of the stop");

    /* The HTTP server stops first, because its open requests still need the node. That can take seconds, in which
     * the node must get no more slots to lead. */
    if (running->node != NULL)
        node_announce_stop(running->node);
    http_stop(running->http, REPLIES_TIMEOUT_MS);
    config_view_free(running->config_view); /* the server has borrowed it until now */
    node_stop(running->node, timeout_ms);

    mutex_lock(&watchdog.lock);
    watchdog.has_stopped = true;
    mutex_unlock(&watchdog.lock);
    cond_signal(&watchdog.stopped);
    thread_join(&watchdog.thread); /* does nothing if the thread has not started */
    cond_done(&watchdog.stopped);
    mutex_done(&watchdog.lock);
}

/* Starts the node, and sets running->node. `members` is an array of NODE_MEMBERS_MAX elements, which this function
 * fills with the nodes of 'cluster.members'. */
static enum err start_node(struct running *running, struct node_member *members, struct why *why)
{
    setup_members(running->config, members);
    node_on_fatal(on_fatal, running->argv);
    struct node_options options = setup_node(running->config, members);
    enum err err = node_start(&options, &running->node, why);

    /* An operator may start a single node on a restored backup without configuring the backup's cluster name and slot
     * count. The defaults then do not match the data directory, which gives ERR_WRONG_IDENTITY. In that case, copy both
     * values from the directory into the configuration, and try once more. */
    if (err != ERR_WRONG_IDENTITY || !setup_adopt_stored_cluster(running->config))
        return err;

    /* The configuration has changed, so rebuild what GET /v1/admin/config shows. */
    config_view_free(running->config_view);
    running->config_view = config_view_new(running->config, /* next */ NULL);
    options = setup_node(running->config, members);
    return node_start(&options, &running->node, why);
}

/* Like start_node. An operator's start fails on a full disk, and says what it needs. But nobody would repeat a start
 * that the process has begun by itself, so that one waits for space, until a signal asks it to stop. */
static enum err start_node_or_wait(struct running *running, struct node_member *members, struct signal_source *signals,
                                   struct why *why)
{
    enum err err = start_node(running, members, why);
    while (err == ERR_DISK_FULL && getenv(RESTARTED) != NULL) {
        log_every(60000, LOG_LEVEL_WARN, "lethed", "the start waits for disk space", "detail=%s",
                  LOG_QUOTED(why->text));
        if (signal_wait(signals, PERIODIC_CHECK_MS) == SIGNAL_STOP)
            return ERR_STOPPING;
        err = start_node(running, members, why);
    }
    return err;
}

/* For `lethed dev`: waits until every slot has its leader, and prints the node's URL. */
static enum err print_url_when_ready(const struct running *running, struct signal_source *signals, struct why *why)
{
    struct node_cluster cluster;
    for (node_get_cluster(running->node, &cluster); cluster.slots_with_leader < cluster.slots_total;
         node_get_cluster(running->node, &cluster))
        if (signal_wait(signals, /* timeout_ms */ 2) == SIGNAL_STOP)
            return ERR_STOPPING;

    struct buf url = BUF_INIT;
    bool has_tls = running->config->tls_certificate[0] != '\0';
    buf_printf(&url, "%s://%s\n", has_tls ? "https" : "http", http_address(running->http));
    return lethed_print_and_free(&url) == LETHED_OK ? OK : why_set(why, ERR_IO, "cannot write to standard output");
}

/* Runs the daemon until it is stopped. Returns the exit code. */
static int run_daemon(int argc, char **argv, struct config *config, bool is_dev)
{
    struct signal_source signals = {.fd = -1};
    struct node_member members[NODE_MEMBERS_MAX] = {{0}};
    struct running running = {.argc = argc, .argv = argv, .config = config};
    struct why why = {0};

    if (getenv(RESTARTED) != NULL)
        (void)prctl(PR_SET_NAME, "lethed"); /* the kernel has named the process "exe" */
    running.config_view = config_view_new(config, /* next */ NULL);
    setup_log(config);
    for (size_t i = 0; i < config->warnings.count; i++)
        log_warn("config", "suspicious configuration", "detail=%s", LOG_QUOTED(config->warnings.items[i]));
    log_info("lethed", "starting", "version=%s name=%s data_dir=%s", LETHE_VERSION, LOG_QUOTED(config->name),
             LOG_QUOTED(config->data_dir));
    if (process_allows_core_files())
        log_warn("lethed", "LETHE_CORE_FILES is set: a core file would keep messages that no purge reaches");

    /* The token and TLS files are reloaded when they change. Record their sizes and change times before they are first
     * read, so that no change is missed. */
    reload_record_file_stamps(&running);

    /* signal_open blocks the signals. It must run before any thread starts, so that all threads inherit the mask. */
    enum err err = signal_open(&signals, &why);
    if (err == OK && log_start_writer() != OK)
        err = why_set(&why, ERR_IO, "cannot start the thread of the log");
    if (err == OK && setup_check_files(config, SETUP_ALLOW_EXPIRED, &why) != OK)
        err = ERR_BAD_CONFIG; /* report bad files before the data directory is opened */
    if (err == OK)
        err = start_node_or_wait(&running, members, &signals, &why);
    if (err == OK) {
        struct http_options http_options = setup_http(config);
        http_options.config = running.config_view->values;
        http_options.config_count = CONFIG_OPTIONS_COUNT;
        err = http_start(&http_options, running.node, &running.http, &why);
    }
    if (err == OK && is_dev)
        err = print_url_when_ready(&running, &signals, &why);

    if (err == OK) {
        serve_until_stop_signal(&signals, &running);
        atomic_store(&is_stopping, true);
        log_info("lethed", "stopping");
        notify_manager(NOTIFY_STOPPING);
    } else if (err == ERR_STOPPING) { /* while the start has waited */
        err = OK;
    } else {
        log_error("lethed", "cannot start", "code=%s detail=%s", err_slug(err), LOG_QUOTED(why.text));
    }

    stop_http_and_node(&running);
    signal_close(&signals);
    log_report_repeats(/* at_exit */ true);
    if (err == OK)
        log_info("lethed", "stopped");
    log_stop_writer();

    if (err == OK)
        return LETHED_OK;
    return err == ERR_BAD_CONFIG ? LETHED_BAD_INPUT : LETHED_FAILED;
}

int main(int argc, char **argv)
{
    struct config config;
    enum config_action action = CONFIG_RUN;
    struct why why = {0};
    int code = LETHED_BAD_INPUT;

    /* A core file would keep copies of messages after they are deleted. */
    if (process_forbid_core_files(&why) != OK) {
        fprintf(stderr, "lethed: %s\n", why.text);
        return LETHED_BAD_INPUT;
    }

    (void)crash_install("lethed", LETHE_VERSION); /* fails only under a sanitizer, which reports crashes itself */
    (void)umask(077);  /* the data files contain message payloads, so only this user may read them */
    failpoint_start(); /* does nothing except in the builds for tests that inject faults */
    limit_allocator();

    if (argc > 1 && strcmp(argv[1], "dump") == 0)
        return lethed_dump(argc - 1, argv + 1);
    if (argc > 1 && strcmp(argv[1], "restore") == 0)
        return lethed_restore(argc - 1, argv + 1);
    if (argc > 1 && strcmp(argv[1], "token") == 0)
        return lethed_token(argc - 1, argv + 1);

    bool is_dev = argc > 1 && strcmp(argv[1], "dev") == 0;
    if (is_dev) {
        if (lethed_dev_prepare(&why) != OK) {
            fprintf(stderr, "lethed dev: %s\n", why.text);
            return LETHED_FAILED;
        }
        memmove(&argv[1], &argv[2], (size_t)(argc - 1) * sizeof(*argv)); /* the rest are flags, and a NULL */
        argc--;
    }

    if (config_load(argc, argv, environ, &config, &action, &why) != OK)
        fprintf(stderr, "lethed: %s\n", why.text);
    else if (action == CONFIG_RUN)
        code = run_daemon(argc, argv, &config, is_dev);
    else
        code = run_printing_action(&config, action);
    config_done(&config);
    return is_dev && !lethed_dev_remove_data() ? LETHED_FAILED : code;
}
