/* SPDX-License-Identifier: Apache-2.0 */
/* lethed: runs a node. Starts the log, signals, node and HTTP in this order, waits for a signal, and
 * stops them in reverse. */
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
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { REPLIES_TIMEOUT_MS = 2000, REPEATS_MS = 1000, ASKING_MS = 100, STOP_GRACE_MS = 15000 };

/* The options of the allocator jemalloc, which reads this variable. Freed memory is kept for up to a minute, so that
 * RocksDB's next memtable reuses the pages of the last one: page faults are expensive in virtual machines
 * (docs/performance.md). */
extern const char *malloc_conf;
const char *malloc_conf = "narenas:4,dirty_decay_ms:60000";
extern int mallctl(const char *name, void *old, size_t *old_len, void *value, size_t len) __attribute__((weak));

/* With less than 1 GiB of memory, makes the allocator return freed memory at once; otherwise the kernel could kill
 * the process for lack of memory. Call it before other threads start. */
static void limit_allocator(void)
{
    enum { LITTLE_BYTES = 1 << 30, MAPPED_BYTES = 128 << 10 };
    ssize_t decay_ms = 0;
    if (process_get_limits("").memory_bytes >= LITTLE_BYTES)
        return;

    /* mallctl is a weak symbol. It is NULL if the program runs without jemalloc. */
    bool is_set;
    if (mallctl == NULL)
        is_set = mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES) == 1 && mallopt(M_ARENA_MAX, 4) == 1;
    else
        is_set = mallctl("arenas.dirty_decay_ms", NULL, NULL, &decay_ms, sizeof(decay_ms)) == 0 &&
                 mallctl("arena.0.dirty_decay_ms", NULL, NULL, &decay_ms, sizeof(decay_ms)) == 0;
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
static int answer(const struct config *config, enum config_action action)
{
    struct buf text = BUF_INIT;
    struct why why = {0};
    if (action == CONFIG_CHECK && setup_check_files(config, SETUP_ALLOW_EXPIRED, &why) != OK) {
        fprintf(stderr, "lethed: %s\n", why.text);
        return LETHED_BAD_CONFIG;
    }

    if (action == CONFIG_HELP)
        config_print_help(&text);
    else if (action == CONFIG_VERSION)
        buf_printf(&text, "lethed %s\n", LETHE_VERSION);
    else if (action == CONFIG_ANNOTATED)
        config_print_annotated(&text);
    else if (action == CONFIG_PRINT)
        config_print(config, &text);
    else
        buf_append_string(&text, "the configuration is valid\n");

    for (size_t i = 0; i < config->warnings.count; i++)
        fprintf(stderr, "lethed: %s\n", config->warnings.items[i]);
    return lethed_print(&text);
}

/* ---- running ----------------------------------------------------------------------------------- */

/* Replaces this process with a new instance of the same program, which recovers as after a crash. The process id
 * stays the same, so a service manager does not notice. */
static void start_again(char **argv)
{
    log_report_repeats(true);
    execv("/proc/self/exe", argv); /* no descriptors leak: all files are opened with O_CLOEXEC */
    log_error("lethed", "cannot start again", "detail=%s", strerror(errno));
}

/* Ends the process, or restarts it, when the node cannot continue. arg is argv. May run on any thread. */
static void on_fatal(enum err err, const char *text, void *arg)
{
    if (err == ERR_REPLACED)
        _exit(LETHED_BAD_CONFIG); /* only an operator can help, so systemd does not restart the node */
    if (err == ERR_REOPEN) {
        log_error("lethed", "a table is damaged: restarting the process without compactions", "detail=%s",
                  LOG_QUOTED(text));
        start_again(arg);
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
static void wait_for_stop(struct signal_source *signals, struct running *running)
{
    bool is_announced = false;
    while (true) {
        /* A restored node may yet find its old cluster and exit. 'systemctl start' must then fail. */
        if (!is_announced && !node_is_asking(running->node)) {
            log_info("lethed", "serving", "http=%s node=%u", http_address(running->http),
                     (unsigned)node_self(running->node));
            notify_manager(NOTIFY_READY);
            is_announced = true;
        }

        enum signal_event event = signal_wait(signals, is_announced ? REPEATS_MS : ASKING_MS);
        if (event == SIGNAL_STOP)
            return;

        log_report_repeats(false);
        restart_check_if_asked(running);
        if (event != SIGNAL_RELOAD) {
            reload_changed_files(running);
            continue;
        }

        notify_manager(NOTIFY_RELOADING);
        reload(running);
        notify_manager(NOTIFY_READY);
    }
}

/* A watchdog that ends the process if the shutdown takes too long. A thread that waits for a hung disk cannot be
 * interrupted, and nothing that it uses can be freed. For the data, such an exit is the same as a kill. */
struct stop_limit {
    struct thread thread;
    struct mutex lock;
    struct cond stopped;
    bool has_stopped;
    /* Remaining time. It is counted down, not compared with a clock, so that a pause of the process does not use it
     * up. */
    uint32_t seconds;
};

static void stop_limit_run(void *arg)
{
    struct stop_limit *limit = arg;
    mutex_lock(&limit->lock);
    for (; !limit->has_stopped && limit->seconds > 0; limit->seconds--)
        cond_wait_for(&limit->stopped, &limit->lock, 1000);

    if (!limit->has_stopped) {
        log_error("lethed", "the stop takes too long, exiting", "detail=%s",
                  LOG_QUOTED("a thread has not ended: the data disk may hang, or be slow"));
        _exit(LETHED_FATAL);
    }
    mutex_unlock(&limit->lock);
}

/* Stops the HTTP server and the node. Also works after a start that has failed. */
static void stop(struct running *running)
{
    uint32_t timeout_ms = (uint32_t)running->config->node_stop_timeout_ms;
    struct stop_limit limit = {.seconds = (timeout_ms + STOP_GRACE_MS) / 1000};
    mutex_init(&limit.lock);
    cond_init(&limit.stopped);
    if (thread_start(&limit.thread, "lethe-stop", stop_limit_run, &limit) != OK)
        log_warn("lethed", "cannot limit the time of the stop");

    /* The HTTP server stops first, because its open requests still need the node. */
    http_stop(running->http, REPLIES_TIMEOUT_MS);
    config_view_free(running->config_view);
    node_stop(running->node, timeout_ms);

    mutex_lock(&limit.lock);
    limit.has_stopped = true;
    mutex_unlock(&limit.lock);
    cond_signal(&limit.stopped);
    thread_join(&limit.thread);
    cond_done(&limit.stopped);
    mutex_done(&limit.lock);
}

/* Starts the node. If the data directory belongs to another cluster, and this node has no members, adopts that
 * cluster's name and slot count, and tries again. */
static enum err start_node(struct running *running, struct node_member *members, struct why *why)
{
    setup_members(running->config, members);
    node_on_fatal(on_fatal, running->argv);
    struct node_options options = setup_node(running->config, members);
    enum err err = node_start(&options, &running->node, why);
    if (err != ERR_WRONG_IDENTITY || !setup_take_cluster(running->config))
        return err;

    config_view_free(running->config_view);
    running->config_view = config_view_new(running->config, NULL);
    options = setup_node(running->config, members);
    return node_start(&options, &running->node, why);
}

/* Runs the daemon until it is stopped. Returns the exit code. */
static int run(int argc, char **argv, struct config *config)
{
    struct signal_source signals = {.fd = -1};
    struct node_member members[NODE_MEMBERS_MAX] = {{0}};
    struct running running = {.argc = argc, .argv = argv, .config = config};
    struct why why = {0};

    running.config_view = config_view_new(config, NULL);
    setup_log(config);
    for (size_t i = 0; i < config->warnings.count; i++)
        log_warn("config", "suspicious configuration", "detail=%s", LOG_QUOTED(config->warnings.items[i]));
    log_info("lethed", "starting", "version=%s name=%s data_dir=%s", LETHE_VERSION, LOG_QUOTED(config->name),
             LOG_QUOTED(config->data_dir));
    if (process_allows_core_files())
        log_warn("lethed", "LETHE_CORE_FILES is set: a core file would keep messages that no purge reaches");

    /* The order matters. The files are stamped before they are read, so that no change is missed. Signals are
     * blocked before any thread starts, because threads inherit that. */
    reload_watch_files(&running);
    enum err err = signal_open(&signals, &why);
    if (err == OK && log_start_writer() != OK)
        err = why_set(&why, ERR_IO, "cannot start the thread of the log");
    if (err == OK && setup_check_files(config, SETUP_ALLOW_EXPIRED, &why) != OK)
        err = ERR_BAD_CONFIG; /* report bad files before the data directory is opened */
    if (err == OK)
        err = start_node(&running, members, &why);
    if (err == OK) {
        struct http_options http_options = setup_http(config);
        http_options.config = running.config_view->values;
        http_options.config_count = CONFIG_OPTIONS_COUNT;
        err = http_start(&http_options, running.node, &running.http, &why);
    }

    if (err == OK) {
        wait_for_stop(&signals, &running);
        log_info("lethed", "stopping");
        notify_manager(NOTIFY_STOPPING);
    } else {
        log_error("lethed", "cannot start", "code=%s detail=%s", err_slug(err), LOG_QUOTED(why.text));
    }

    stop(&running);
    signal_close(&signals);
    log_report_repeats(true);
    if (err == OK)
        log_info("lethed", "stopped");
    log_stop_writer();

    if (err == OK)
        return LETHED_OK;
    return err == ERR_BAD_CONFIG ? LETHED_BAD_CONFIG : LETHED_CANNOT_START;
}

int main(int argc, char **argv)
{
    struct config config;
    enum config_action action = CONFIG_RUN;
    struct why why = {0};
    int code = LETHED_BAD_CONFIG;

    if (process_forbid_core_files(&why) != OK) {
        fprintf(stderr, "lethed: %s\n", why.text);
        return LETHED_BAD_CONFIG;
    }

    (void)crash_install("lethed", LETHE_VERSION); /* a sanitizer keeps its own reports */
    (void)umask(077); /* the data files contain message payloads, so only this user may read them */
    failpoint_start();
    limit_allocator();

    if (argc > 1 && strcmp(argv[1], "dump") == 0)
        return lethed_dump(argc - 1, argv + 1);
    if (argc > 1 && strcmp(argv[1], "restore") == 0)
        return lethed_restore(argc - 1, argv + 1);
    if (argc > 1 && strcmp(argv[1], "token") == 0)
        return lethed_token(argc - 1, argv + 1);

    if (config_load(argc, argv, environ, &config, &action, &why) != OK)
        fprintf(stderr, "lethed: %s\n", why.text);
    else if (action == CONFIG_RUN)
        code = run(argc, argv, &config);
    else
        code = answer(&config, action);
    config_done(&config);
    return code;
}
