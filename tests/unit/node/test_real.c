/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes as in the daemon: RocksDB, a thread for the event loop, a thread for the disk, and
 * callers in their own threads. */
#include <errno.h>
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/inotify.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "helpers.h"
#include "node/disk/background.h"
#include "node/real/real.h"
#include "store/rocks.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "sys/thread.h"

Suite *suite_real(void);

enum { THREADS = 4, CALLS = 250 };

struct caller {
    struct thread thread;
    struct node *node;
    int number;
    struct mutex lock;
    struct cond done;
    bool is_done; /* under lock */
    uint32_t answered;
};

static void on_done(struct node_call *call, void *arg)
{
    (void)call;
    struct caller *caller = arg;
    mutex_lock(&caller->lock);
    caller->is_done = true;
    cond_signal(&caller->done);
    mutex_unlock(&caller->lock);
}

/* Starts a call and waits for its answer. */
static enum err call_sync(struct caller *caller, struct node_call *call)
{
    call->deadline_ms = clock_mono_ms() + 10000;
    call->on_done = on_done;
    call->arg = caller;
    caller->is_done = false;
    enum err err = node_call_start(caller->node, call, NULL);
    if (err != OK)
        return err;
    mutex_lock(&caller->lock);
    while (!caller->is_done)
        cond_wait(&caller->done, &caller->lock);
    mutex_unlock(&caller->lock);
    return call->err;
}

static void caller_init(struct caller *caller, struct node *node, int number)
{
    *caller = (struct caller){.node = node, .number = number};
    mutex_init(&caller->lock);
    cond_init(&caller->done);
}

static void caller_done(struct caller *caller)
{
    mutex_done(&caller->lock);
    cond_done(&caller->done);
}

/* Each caller uses its own channels, so it knows their contents. */
static uint32_t caller_slot(const struct caller *caller, char name[16])
{
    (void)snprintf(name, 16, "real-%d", caller->number);
    return channel_slot(test_channel(name), node_slot_count(caller->node));
}

static void caller_run(void *arg)
{
    struct caller *caller = arg;
    char name[16];
    uint32_t slot = caller_slot(caller, name);
    for (int i = 0; i < CALLS; i++) {
        struct node_call call = {
            .kind = NODE_CALL_COMMAND, .slot = slot, .command = test_append(name, "payload", NULL)};
        if (call_sync(caller, &call) == OK)
            caller->answered++;
        msg_result_free(call.result);
        if (i % 10 == 0) {
            struct node_call read = {.kind = NODE_CALL_READ, .slot = slot};
            enum err err = call_sync(caller, &read);
            assert(err == OK);
            struct node_slot view;
            struct node_metrics metrics;
            bool has = node_get_slot(caller->node, slot, &view);
            assert(has);
            node_get_metrics(caller->node, &metrics);
        }
    }
}

static void nap(unsigned ms)
{
    struct timespec time = {.tv_sec = ms / 1000, .tv_nsec = (ms % 1000) * 1000000l};
    (void)nanosleep(&time, NULL);
}

static struct node *start_with(const struct node_options *options)
{
    struct node *node = NULL;
    struct why why = {0};
    enum err err = node_start(options, &node, &why);
    ck_assert_msg(err == OK, "%s: %s", err_slug(err), why.text);
    return node;
}

static void wait_serving(struct node *node)
{
    for (int i = 0; i < 6000; i++) {
        struct node_cluster cluster;
        node_get_cluster(node, &cluster);
        if (test_is_ready(&cluster))
            return;
        nap(10);
    }
    ck_abort_msg("the node does not become ready");
}

static struct node_options options_of(const char *dir)
{
    struct node_options options;
    node_options_init(&options);
    options.data_dir = dir;
    options.cluster_id = "unit";
    options.slot_count = 16;
    options.disk_soft_free_bytes = options.disk_hard_free_bytes = options.disk_ballast_bytes = 0;
    return options;
}

static struct node *start(const char *dir)
{
    struct node_options options = options_of(dir);
    struct node *node = start_with(&options);
    wait_serving(node);
    return node;
}

static uint32_t count_of(struct node *node, const char *name)
{
    struct arena arena;
    arena_init(&arena);
    struct msg_page page;
    struct msg_page_query query = {.channel = test_channel(name), .limit = 10000};
    ck_assert_int_eq(test_page(node, &query, &arena, &page), OK);
    uint32_t count = page.messages_count;
    arena_done(&arena);
    return count;
}

START_TEST(four_threads_write_and_all_is_there_after_a_restart)
{
    char *dir = unit_temp_dir();
    struct node *node = start(dir);
    struct caller callers[THREADS];
    for (int i = 0; i < THREADS; i++) {
        caller_init(&callers[i], node, i);
        ck_assert_int_eq(thread_start(&callers[i].thread, "caller", caller_run, &callers[i]), OK);
    }
    for (int i = 0; i < THREADS; i++) {
        thread_join(&callers[i].thread);
        ck_assert_uint_eq(callers[i].answered, CALLS);
    }
    struct node_metrics metrics;
    node_get_metrics(node, &metrics);
    ck_assert_uint_eq(metrics.appended_messages_total, THREADS * CALLS);
    ck_assert_uint_ge(metrics.commit.count, THREADS * CALLS);
    node_stop(node, 5000);

    node = start(dir);
    for (int i = 0; i < THREADS; i++) {
        char name[16];
        (void)caller_slot(&(struct caller){.node = node, .number = i}, name);
        ck_assert_uint_eq(count_of(node, name), CALLS);
    }
    node_stop(node, 5000);
    for (int i = 0; i < THREADS; i++)
        caller_done(&callers[i]);
    free(dir);
}
END_TEST

/* Any thread may hold RocksDB's mutex, which the loop needs. */
START_TEST(no_thread_has_a_lower_priority)
{
    char *dir = unit_temp_dir();
    struct node *node = start(dir);
    struct caller caller;
    caller_init(&caller, node, 0);
    caller_run(&caller); /* meanwhile, the threads have started */

    struct file_names threads = {0};
    ck_assert_int_eq(file_list("/proc/self/task", &threads, NULL), OK);
    ck_assert_uint_gt(threads.count, NODE_BACKGROUND_READ);
    for (size_t i = 0; i < threads.count; i++) {
        errno = 0;
        int nice = getpriority(PRIO_PROCESS, (id_t)strtoul(threads.items[i], NULL, 10));
        if (errno != ESRCH) /* the thread has ended */
            ck_assert_int_eq(nice, getpriority(PRIO_PROCESS, 0));
    }

    file_names_done(&threads);
    node_stop(node, 5000);
    caller_done(&caller);
    free(dir);
}
END_TEST

/* Returns how often the watched directory itself has been opened since the last call. */
static uint32_t count_listings(int watch)
{
    _Alignas(struct inotify_event) char events[4096];
    uint32_t count = 0;
    for (ssize_t len; (len = read(watch, events, sizeof(events))) > 0;) {
        for (const char *at = events; at < events + len;) {
            const struct inotify_event *event = (const void *)at;
            count += event->len == 0 && (event->mask & IN_OPEN) != 0;
            at += sizeof(*event) + event->len;
        }
    }
    return count;
}

/* The disk thread checks the store each second, and no write goes on meanwhile. A large store has many thousands of
 * files. */
START_TEST(an_idle_node_does_not_list_its_tables)
{
    char *dir = unit_temp_dir(), *db;
    struct node *node = start(dir);
    int watch = inotify_init1(IN_NONBLOCK);
    ck_assert_int_gt(asprintf(&db, "%s/db", dir), 0);
    ck_assert_int_ge(inotify_add_watch(watch, db, IN_OPEN | IN_CLOSE), 0);

    /* RocksDB may still be removing old files after the start. */
    uint32_t listings = 1;
    for (int round = 0; round < 10 && listings > 0; round++) {
        (void)sleep(3);
        listings = count_listings(watch);
    }
    ck_assert_uint_eq(listings, 0);

    struct node_metrics metrics;
    node_get_metrics(node, &metrics); /* has the size of the write-ahead log */
    ck_assert_uint_gt(count_listings(watch), 0);

    ck_assert_int_eq(close(watch), 0);
    node_stop(node, 5000);
    free(db);
    free(dir);
}
END_TEST

static void flood_run(void *arg)
{
    struct caller *caller = arg;
    char name[16];
    uint32_t slot = caller_slot(caller, name);
    for (;;) {
        struct node_call call = {.kind = NODE_CALL_COMMAND, .slot = slot, .command = test_append(name, "x", NULL)};
        enum err err = call_sync(caller, &call);
        msg_result_free(call.result);
        if (err == ERR_STOPPING)
            return;
        assert(err == OK || err == ERR_OUTCOME_UNKNOWN);
        caller->answered += err == OK;
    }
}

/* The callers' threads end before the node is freed. */
START_TEST(a_node_drains_under_load)
{
    char *dir = unit_temp_dir();
    struct node *node = start(dir);
    struct caller callers[THREADS];
    for (int i = 0; i < THREADS; i++) {
        caller_init(&callers[i], node, i);
        ck_assert_int_eq(thread_start(&callers[i].thread, "flood", flood_run, &callers[i]), OK);
    }
    unit_wait_for(count_of(node, "real-0") >= 20);
    node_drain(node);
    uint32_t answered = 0;
    for (int i = 0; i < THREADS; i++) {
        thread_join(&callers[i].thread);
        answered += callers[i].answered;
        caller_done(&callers[i]);
    }
    ck_assert_uint_gt(answered, 0);
    node_stop(node, 5000);
    free(dir);
}
END_TEST

/* Three nodes in one process, connected over loopback. */
struct trio {
    struct node_member members[3];
    char *dirs[3];
    struct node *nodes[3];
    bool has_short_log;
};

static void trio_start(struct trio *trio, int i)
{
    struct node_options options = options_of(trio->dirs[i]);
    options.name = trio->members[i].name;
    if (trio->has_short_log) {
        options.log_keep_applied = options.log_min_keep = 8;
        options.log_keep_hours = 0;
        options.catchup_chunk_rows = 5;
    }
    options.auto_replace = false;
    options.members = trio->members;
    options.members_count = 3;
    (void)snprintf(options.listen, sizeof(options.listen), "%s", trio->members[i].address);
    (void)snprintf(options.http_address, sizeof(options.http_address), "127.0.0.1:%d", 1000 + i);
    trio->nodes[i] = start_with(&options);
}

/* Reserves the port against other tests until this process ends, like free_port in tests/lib/programs.py. */
static bool claim_port(int port)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    int len = snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "lethe-test-port-%d", port);
    int claim = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    ck_assert_int_ge(claim, 0);
    if (bind(claim, (const struct sockaddr *)&name,
             (socklen_t)offsetof(struct sockaddr_un, sun_path[1]) + (socklen_t)len) != 0) {
        (void)close(claim);
        return false;
    }
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ck_assert_int_ge(fd, 0);
    bool is_free = bind(fd, (const struct sockaddr *)&address, sizeof(address)) == 0;
    (void)close(fd);
    return is_free;
}

/* Ports below those that the kernel assigns. Parallel runs begin at different ones. */
static int next_free_port(int port)
{
    for (int tries = 0; tries < 1000; tries++)
        if (claim_port(++port))
            return port;
    ck_abort_msg("no port is free after %d", port);
}

static void trio_init(struct trio *trio, int base, bool has_short_log)
{
    *trio = (struct trio){.has_short_log = has_short_log};
    int port = base + (int)getpid() % 4000 * 3 - 1;
    for (int i = 0; i < 3; i++) {
        trio->members[i].id = 0;
        (void)snprintf(trio->members[i].name, NAME_SIZE, "%d", i + 1);
        port = next_free_port(port);
        (void)snprintf(trio->members[i].address, NODE_ADDRESS_MAX_BYTES, "127.0.0.1:%d", port);
        trio->dirs[i] = unit_temp_dir();
    }
    for (int i = 0; i < 3; i++)
        trio_start(trio, i);
    for (int i = 0; i < 3; i++)
        wait_serving(trio->nodes[i]);
}

static void trio_done(struct trio *trio)
{
    for (int i = 0; i < 3; i++) {
        node_stop(trio->nodes[i], 5000);
        free(trio->dirs[i]);
    }
}

/* Appends through node i, with retries until it succeeds. Returns how often the outcome was
 * unknown. */
static uint32_t trio_append(struct trio *trio, int i, int number)
{
    struct caller caller;
    caller_init(&caller, trio->nodes[i], number);
    char name[16], no[32];
    uint32_t slot = caller_slot(&caller, name), doubts = 0;
    static unsigned count;
    (void)snprintf(no, sizeof(no), "no-%u", count++);
    for (int attempt = 0; attempt < 1200; attempt++) {
        struct node_call call = {.kind = NODE_CALL_COMMAND, .slot = slot, .command = test_append(name, "x", no)};
        enum err err = call_sync(&caller, &call);
        msg_result_free(call.result);
        if (err == OK) {
            caller_done(&caller);
            return doubts;
        }
        ck_assert_msg(err_kind(err) == ERR_KIND_REFUSED || err == ERR_OUTCOME_UNKNOWN, "%s", err_slug(err));
        doubts += err == ERR_OUTCOME_UNKNOWN;
        nap(50);
    }
    ck_abort_msg("no answer");
    return doubts;
}

static void trio_expect(struct trio *trio, int number, uint32_t count)
{
    for (int i = 0; i < 3; i++) {
        struct caller caller;
        caller_init(&caller, trio->nodes[i], number);
        char name[16];
        struct node_call read = {.kind = NODE_CALL_READ, .slot = caller_slot(&caller, name)};
        enum err err = ERR_NO_LEADER;
        for (int attempt = 0; attempt < 1200 && err != OK; attempt++) {
            read.err = OK;
            err = call_sync(&caller, &read);
            nap(err == OK ? 0 : 50);
        }
        ck_assert_msg(err == OK, "node %d: %s", i + 1, err_slug(err));
        ck_assert_uint_eq(count_of(trio->nodes[i], name), count);
        caller_done(&caller);
    }
}

START_TEST(three_nodes_replicate_over_loopback)
{
    struct trio trio;
    trio_init(&trio, 20000, false);
    for (int i = 0; i < 60; i++) /* every node accepts writes, leader or not */
        (void)trio_append(&trio, i % 3, 5);
    trio_expect(&trio, 5, 60);
    struct node_cluster cluster;
    node_get_cluster(trio.nodes[0], &cluster);
    ck_assert_uint_eq(cluster.peers_count, 3);
    ck_assert_str_eq(cluster.peers[1].http_address, "127.0.0.1:1001");
    ck_assert(cluster.peers[1].up);
    struct node_metrics metrics;
    node_get_metrics(trio.nodes[0], &metrics);
    ck_assert_uint_gt(metrics.peer_bytes_sent_total, 0);
    ck_assert_uint_gt(metrics.peer_bytes_received_total, 0);

    /* One node stops properly. The others continue. */
    node_stop(trio.nodes[1], 5000);
    for (int i = 0; i < 40; i++)
        (void)trio_append(&trio, i % 2 * 2, 5);
    trio_start(&trio, 1);
    trio_expect(&trio, 5, 100); /* it returns and catches up */
    trio_done(&trio);
}
END_TEST

/* All nodes stop, and one returns with an empty folder under its old id. After their restart the
 * others still know its old folder, and continue without it. */
START_TEST(an_empty_folder_under_an_old_id_is_refused)
{
    struct trio trio;
    trio_init(&trio, 20200, false);
    (void)trio_append(&trio, 0, 5);
    for (int i = 0; i < 3; i++)
        node_stop(trio.nodes[i], 5000);
    ck_assert_int_eq(file_remove_tree(trio.dirs[2], NULL), OK);
    for (int i = 2; i >= 0; i--) /* the empty node starts first */
        trio_start(&trio, i);
    wait_serving(trio.nodes[0]);
    wait_serving(trio.nodes[1]);
    (void)trio_append(&trio, 0, 5);
    for (int i = 0; i < 20; i++) {
        struct node_cluster cluster;
        node_get_cluster(trio.nodes[2], &cluster);
        ck_assert(!test_is_ready(&cluster));
        nap(100);
    }
    trio_done(&trio);
}
END_TEST

static uint64_t trio_catchups(struct trio *trio, enum node_catchup_mode mode)
{
    uint64_t ret = 0;
    for (int i = 0; i < 3; i++) {
        struct node_metrics metrics;
        node_get_metrics(trio->nodes[i], &metrics);
        for (int reason = 0; reason < NODE_CATCHUP_REASONS; reason++)
            ret += metrics.catchups[mode][reason];
    }
    return ret;
}

static void trio_delete(struct trio *trio, int i, int number, uint64_t start, uint64_t end)
{
    struct caller caller;
    caller_init(&caller, trio->nodes[i], number);
    char name[16];
    uint32_t slot = caller_slot(&caller, name);
    enum err err = ERR_NO_LEADER;
    for (int attempt = 0; attempt < 1200 && err != OK; attempt++) {
        struct node_call call = {.kind = NODE_CALL_COMMAND, .slot = slot, .command = test_delete(name, start, end)};
        err = call_sync(&caller, &call);
        msg_result_free(call.result);
        nap(err == OK ? 0 : 50);
    }
    ck_assert_int_eq(err, OK);
    caller_done(&caller);
}

/* Admin requests are sent to every member, and to the leader, over real links. */
static struct node_admin *trio_order(struct trio *trio, int i, enum node_call_kind kind, int number, node_id to,
                                     bool force)
{
    struct caller caller;
    caller_init(&caller, trio->nodes[i], number);
    char name[16];
    struct node_call call = test_admin(kind, caller_slot(&caller, name), to, force);
    enum err err = call_sync(&caller, &call);
    ck_assert_msg(err == OK || err == ERR_CONFLICT, "%s: %s", err_slug(err), call.why.text);
    caller_done(&caller);
    return call.admin;
}

static void trio_expect_equal(struct trio *trio, uint32_t slot)
{
    struct node_slot views[3];
    for (int attempt = 0; attempt < 1200; attempt++) {
        bool is_equal = true;
        for (int i = 0; i < 3; i++) {
            ck_assert(node_get_slot(trio->nodes[i], slot, &views[i]));
            is_equal &= views[i].digest_index == views[0].digest_index && !views[i].installing &&
                        hash128_is_equal(views[i].digest, views[0].digest);
        }
        if (is_equal)
            return;
        nap(50);
    }
    ck_abort_msg("replicas are not equal");
}

/* The slot of the caller with this number. */
static uint32_t trio_slot(struct trio *trio, int number)
{
    char name[16];
    return caller_slot(&(struct caller){.node = trio->nodes[0], .number = number}, name);
}

enum { AWAY = 1 }; /* the node of a trio that has to catch up */
enum { SHARED = 80, MISSED = 30, FIRST_DELETED = 10, LAST_DELETED = 60 };

static void trio_append_shared(struct trio *trio, int number)
{
    for (int i = 0; i < SHARED; i++)
        (void)trio_append(trio, i % 3, number);
}

/* A delete and more messages, while node AWAY is down. */
static void trio_write_missed(struct trio *trio, int number)
{
    trio_delete(trio, /* node */ 0, number, FIRST_DELETED, LAST_DELETED);
    for (int i = 0; i < MISSED; i++)
        (void)trio_append(trio, i % 2 == 0 ? 0 : 2, number);
}

static void trio_expect_caught_up(struct trio *trio, int number)
{
    trio_expect(trio, number, SHARED + MISSED - (LAST_DELETED - FIRST_DELETED + 1));
    trio_expect_equal(trio, trio_slot(trio, number));
}

START_TEST(a_node_catches_up_by_delta_and_by_full_install)
{
    enum { BY_DELTA = 5, BY_FULL = 6 }; /* numbers of callers, whose channels are in different slots */
    struct trio trio;
    trio_init(&trio, /* first port */ 20100, /* has_short_log */ true);
    ck_assert_uint_ne(trio_slot(&trio, BY_DELTA), trio_slot(&trio, BY_FULL));
    trio_append_shared(&trio, BY_DELTA);
    trio_append_shared(&trio, BY_FULL);

    /* A node misses entries that then leave the log. */
    node_stop(trio.nodes[AWAY], TEST_CALL_MS);
    trio_write_missed(&trio, BY_DELTA);
    struct node_admin *compacted =
        trio_order(&trio, /* node */ 0, NODE_CALL_COMPACT, BY_DELTA, /* to */ 0, /* force */ false);
    ck_assert_uint_eq(compacted->items_count, 3);
    free(compacted);

    trio_start(&trio, AWAY);
    trio_expect_caught_up(&trio, BY_DELTA);
    unit_wait_for(trio_catchups(&trio, NODE_BY_DELTA) > 0);
    ck_assert_uint_eq(trio_catchups(&trio, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(trio_catchups(&trio, NODE_BY_FULL), 0);

    /* The next time, the record of the delete is removed too. This needs another slot, because the first one keeps its
     * log for NODE_CATCHUP_KEEP_MS. */
    node_stop(trio.nodes[AWAY], TEST_CALL_MS);
    trio_write_missed(&trio, BY_FULL);
    free(trio_order(&trio, /* node */ 2, NODE_CALL_COLLECT, BY_FULL, /* to */ 0, /* force */ true));
    free(trio_order(&trio, /* node */ 0, NODE_CALL_COMPACT, BY_FULL, /* to */ 0, /* force */ false));

    trio_start(&trio, AWAY);
    trio_expect_caught_up(&trio, BY_FULL);
    unit_wait_for(trio_catchups(&trio, NODE_BY_FULL) > 0);
    ck_assert_uint_eq(trio_catchups(&trio, NODE_BY_FULL), 1);
    trio_done(&trio);
}
END_TEST

/* On a small file system without enough free space, a start fails, reports the free space, and
 * changes nothing. If there is a ballast file, it is removed first and the start succeeds. */
START_TEST(a_start_with_too_little_free_space_is_refused)
{
    char *dir = unit_temp_dir();
    char text[600];
    struct node_options options = options_of(dir);
    struct node *node = NULL;
    struct why why = {0};
    struct file_names names;
    if (mount("tmpfs", dir, "tmpfs", 0, "size=80m") != 0) {
        printf("SKIP a_start_with_too_little_free_space_is_refused: no file system can be mounted here: %s\n",
               strerror(errno));
        free(dir);
        return;
    }
    (void)snprintf(text, sizeof(text), "%s/filler", dir);
    ck_assert_int_eq(file_reserve(text, 77ull << 20, &why), OK);
    ck_assert_int_eq(node_start(&options, &node, &why), ERR_DISK_FULL);
    ck_assert_ptr_null(node);
    ck_assert_msg(strstr(why.text, "a start needs 4194304") != NULL, "%s", why.text);
    ck_assert_int_eq(file_list(dir, &names, NULL), OK);
    ck_assert_uint_eq(names.count, 1); /* only the file that fills the disk */
    file_names_done(&names);

    ck_assert_int_eq(file_remove_tree(text, &why), OK);
    ck_assert_int_eq(file_reserve(text, 27ull << 20, &why), OK);
    (void)snprintf(text, sizeof(text), "%s/ballast", dir);
    ck_assert_int_eq(file_reserve(text, 50ull << 20, &why), OK);
    options.disk_ballast_bytes = 50ull << 20;
    options.disk_soft_free_bytes = 16ull << 20; /* so that the node does not create the ballast again */
    ck_assert_msg(node_start(&options, &node, &why) == OK, "%s", why.text);
    uint64_t bytes = 0;
    ck_assert_int_eq(file_size(text, &bytes, NULL), ERR_NOT_FOUND);
    node_stop(node, 5000);
    ck_assert_int_eq(umount(dir), 0);
    free(dir);
}
END_TEST

/* Threads make calls, and options change at the same time. */
START_TEST(options_change_under_load)
{
    char *dir = unit_temp_dir();
    struct node_options options = options_of(dir);
    struct node *node = start_with(&options);
    wait_serving(node);
    struct caller callers[THREADS];
    for (int i = 0; i < THREADS; i++) {
        caller_init(&callers[i], node, i);
        ck_assert_int_eq(thread_start(&callers[i].thread, "caller", caller_run, &callers[i]), OK);
    }
    struct why why = {0};
    for (uint64_t i = 0; i < 4; i++) {
        options.submit_max_commands = 1024 + i;
        options.submit_max_bytes = (64ull << 20) + i;
        options.replica_lag_threshold = 1000 + (uint32_t)i;
        options.disk_soft_free_bytes = options.disk_hard_free_bytes = i;
        options.check_interval_ms = i << 30;
        options.log_keep_applied = 100 * i;
        options.balance = i % 2 == 0;
        ck_assert_int_eq(node_tune(node, &options, &why), OK);
        nap(5);
    }
    for (int i = 0; i < THREADS; i++) {
        thread_join(&callers[i].thread);
        ck_assert_uint_eq(callers[i].answered, CALLS);
        caller_done(&callers[i]);
    }
    struct node_metrics metrics;
    node_get_metrics(node, &metrics);
    ck_assert_uint_eq(metrics.disk_soft_free_bytes, 3);
    node_stop(node, 5000);
    free(dir);
}
END_TEST

/* The HTTP threads sleep until the notifications of their calls. */
struct ended {
    bool is_done; /* Thread: loop */
    atomic_bool is_reported;
};

static void note_end(struct node_call *call, void *arg)
{
    (void)call;
    ((struct ended *)arg)->is_done = true;
}

static void note_notification(void *arg, const struct node_notification *notifications, uint32_t count)
{
    struct ended *ended = arg;
    (void)notifications;
    if (ended->is_done && count == 0)
        atomic_store(&ended->is_reported, true);
}

START_TEST(a_call_that_applies_nothing_is_reported)
{
    char *dir = unit_temp_dir();
    struct node *node = start(dir);
    struct ended ended = {0};
    struct node_call reads[100]; /* the first ones may end together with entries of the start */
    node_set_listener(node, note_notification, &ended);
    for (size_t i = 0; i < ARRAY_LEN(reads) && !atomic_load(&ended.is_reported); i++) {
        reads[i] = (struct node_call){
            .kind = NODE_CALL_READ, .deadline_ms = clock_mono_ms() + 10000, .on_done = note_end, .arg = &ended};
        ck_assert_int_eq(node_call_start(node, &reads[i], NULL), OK);
        nap(100);
    }
    ck_assert(atomic_load(&ended.is_reported));
    node_stop(node, 5000);
    free(dir);
}
END_TEST

/* Jobs with a fast apply, and a sync of this length. */
static void take_jobs(struct real_disk *disk, int count, uint64_t sync_ms)
{
    for (int i = 0; i < count; i++) {
        real_disk_record_duration(disk, NODE_DISK_APPLY, 100, 0);
        real_disk_record_duration(disk, NODE_DISK_WRITE, sync_ms * 1000, 0);
    }
}

START_TEST(the_thread_takes_the_jobs_of_a_slow_disk)
{
    struct real_disk disk = {0};
    for (int i = 0; i < 10; i++) {
        take_jobs(&disk, 1, 150);
        take_jobs(&disk, 100, 1);
    }
    ck_assert_uint_eq(disk.avoid_loop_until_ms, 0); /* single delays */
    take_jobs(&disk, 200, 5);
    ck_assert_uint_eq(disk.avoid_loop_until_ms, 10000);
    take_jobs(&disk, 1, 600);
    real_disk_record_duration(&disk, NODE_DISK_UPKEEP, 300000, 0); /* does not shorten the time */
    ck_assert_uint_eq(disk.avoid_loop_until_ms, 300000);
}
END_TEST

static atomic_int fatal_err;

static void note_fatal(enum err err, const char *text, void *arg)
{
    (void)text, (void)arg;
    atomic_store(&fatal_err, (int)err);
}

static void hang_until_fatal(void *arg)
{
    struct real_watch *watch = arg;
    mutex_lock(&watch->lock);
    watch->interval_ms = 1;
    mutex_unlock(&watch->lock);
    while (atomic_load(&fatal_err) == OK)
        nap(10);
}

START_TEST(a_loop_that_hangs_between_turns_stops_the_node)
{
    char *dir = unit_temp_dir();
    node_on_fatal(note_fatal, NULL);
    struct node *node = start(dir);
    struct real *real = node_world_arg(node);
    net_post(real->loop, hang_until_fatal, &real->watch);
    unit_wait_for(atomic_load(&fatal_err) == ERR_DISK_FAILED);
    node_stop(node, 5000);
    node_on_fatal(NULL, NULL);
    free(dir);
}
END_TEST

/* A background task that takes half a second, and counts the steps that the loop makes meanwhile. */
struct long_task {
    struct node_background_task background;
    struct real *real;
    atomic_bool has_begun;
    uint64_t loop_steps, took_ms;
};

static void run_long_task(struct node_background_task *background)
{
    struct long_task *task = CONTAINER_OF(background, struct long_task, background);
    uint64_t began_ms = clock_mono_ms();
    uint64_t steps_before = atomic_load(&task->real->watch.steps);
    atomic_store(&task->has_begun, true);
    nap(500);
    task->loop_steps = atomic_load(&task->real->watch.steps) - steps_before;
    task->took_ms = clock_mono_ms() - began_ms;
}

static void end_long_task(struct node_background_task *background)
{
    (void)background;
}

static void submit_long_task(void *arg)
{
    struct long_task *task = arg;
    task->background = (struct node_background_task){
        .worker = NODE_BACKGROUND_READ, .run = run_long_task, .done = end_long_task, .forget = end_long_task};
    background_submit(task->real->node, &task->background);
}

START_TEST(a_stopping_node_sleeps_while_it_waits_for_a_job)
{
    char *dir = unit_temp_dir();
    struct node *node = start(dir);
    struct long_task task = {.real = node_world_arg(node)};
    net_post(task.real->loop, submit_long_task, &task);
    unit_wait_for(atomic_load(&task.has_begun));

    node_stop(node, 0);
    ck_assert_uint_lt(task.loop_steps, 4 * task.took_ms); /* a loop that spins makes hundreds in each millisecond */
    free(dir);
}
END_TEST

/* The linker sends calls of this function here. A purge finds deleted rows by these counters. */
__typeof__(rocksdb_perfcontext_metric) __real_rocksdb_perfcontext_metric, __wrap_rocksdb_perfcontext_metric;
static atomic_bool lacks_counters;

uint64_t __wrap_rocksdb_perfcontext_metric(rocksdb_perfcontext_t *counters, int metric)
{
    return lacks_counters ? 0 : __real_rocksdb_perfcontext_metric(counters, metric);
}

START_TEST(a_node_does_not_start_if_its_rocksdb_cannot_purge)
{
    char *dir = unit_temp_dir();
    struct node_options options = options_of(dir);
    struct node *node = NULL;
    struct why why = {0};

    lacks_counters = true;
    ck_assert_int_eq(node_start(&options, &node, &why), ERR_NOT_SUPPORTED);
    ck_assert_msg(strstr(why.text, "performance counters") != NULL, "%s", why.text);
    lacks_counters = false;
    free(dir);
}
END_TEST

Suite *suite_real(void)
{
    return UNIT_SUITE("real", 120, four_threads_write_and_all_is_there_after_a_restart, a_node_drains_under_load,
                      three_nodes_replicate_over_loopback, an_empty_folder_under_an_old_id_is_refused,
                      a_node_catches_up_by_delta_and_by_full_install, options_change_under_load,
                      a_start_with_too_little_free_space_is_refused, a_call_that_applies_nothing_is_reported,
                      the_thread_takes_the_jobs_of_a_slow_disk, a_loop_that_hangs_between_turns_stops_the_node,
                      no_thread_has_a_lower_priority, an_idle_node_does_not_list_its_tables,
                      a_stopping_node_sleeps_while_it_waits_for_a_job,
                      a_node_does_not_start_if_its_rocksdb_cannot_purge);
}
