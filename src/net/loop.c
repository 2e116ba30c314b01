/* SPDX-License-Identifier: Apache-2.0 */
/* The event loop of a node, on libevent (loop.h).
 *
 * A *task* is a function that any thread has queued with net_post. It runs in the loop's thread before the next turn.
 *
 * net_loop_wake avoids system calls: `is_turn_wanted` means that a turn was requested, `is_asleep` that the loop is
 * in epoll_wait or about to enter it. A thread that wakes the loop sets is_turn_wanted, then reads is_asleep; the
 * loop sets is_asleep, then reads is_turn_wanted. With sequential consistency at least one of them sees the write of
 * the other. Only the first thread that finds the loop asleep writes to the eventfd.
 *
 * The eventfd is edge-triggered and never read. All libevent calls come from the loop's thread, so the event base
 * needs no locks. */
#include "net/loop.h"

#include <errno.h>
#include <event2/event.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/alloc.h"
#include "net/inner.h"
#include "sys/clock.h"
#include "sys/log.h"
#include "sys/thread.h"

enum { LOOP_MAGIC = 0x4c4f4f50, SLEEP_MAX_MS = 60000, POLLS_MAX = 64 };

struct net_task {
    void (*fn)(void *arg);
    void *arg;
    struct net_task *next;
};

struct net_loop {
    unsigned magic;
    struct event_base *base;                   /* owned */
    struct event *wake_event, *deadline_event; /* owned */
    int event_fd;                              /* owned */
    net_on_turn *on_turn;
    void *arg; /* borrowed */
    bool may_have_more_input;
    atomic_bool is_turn_wanted, is_asleep, is_stopping;
    atomic_bool has_tasks; /* avoids taking the lock if there are none */
    struct mutex lock;
    struct net_task *first_task, **tasks_tail; /* under lock; owned. tasks_tail: where the next task is linked */
    struct thread_owner owner;
    struct thread thread;
};

/* The realloc function for libevent. It asks for at least one byte, so that a size of 0 does not free the memory. */
static void *libevent_realloc(void *ptr, size_t size)
{
    return alloc_resize(ptr, size == 0 ? 1 : size, 1);
}

static void on_libevent_log(int severity, const char *text)
{
    if (severity == EVENT_LOG_DEBUG)
        return;
    log_every(NET_LOG_EVERY_MS, severity == EVENT_LOG_ERR ? LOG_LEVEL_ERROR : LOG_LEVEL_WARN, "net",
              "libevent reported an error", "detail=%s", LOG_QUOTED(text));
}

/* Makes libevent use this program's allocator and log. Called once per process. */
static void set_up_libevent(void)
{
    event_set_mem_functions(alloc, libevent_realloc, free);
    event_set_log_callback(on_libevent_log);
}

/* The callback of the eventfd and of the deadline timer. It has nothing to do: both events exist only to end the
 * wait in loop_poll. */
static void on_wake_event(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what, (void)arg;
}

/* Creates the eventfd and the event base. After an error, net_loop_free frees what was created. */
static enum err loop_open(struct net_loop *loop, struct why *why)
{
    loop->event_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (loop->event_fd < 0)
        return why_set(why, ERR_IO, "eventfd: %s", strerror(errno));

    struct event_config *config = event_config_new();
    event_config_set_flag(config, EVENT_BASE_FLAG_NOLOCK);
    event_config_require_features(config, EV_FEATURE_ET);
    loop->base = event_base_new_with_config(config);
    event_config_free(config);
    if (loop->base == NULL)
        return why_set(why, ERR_IO, "cannot create an event loop: %s", strerror(errno));

    loop->wake_event = event_new(loop->base, loop->event_fd, EV_READ | EV_ET | EV_PERSIST, on_wake_event, NULL);
    loop->deadline_event = event_new(loop->base, /* fd */ -1, /* events */ 0, on_wake_event, NULL);
    if (event_add(loop->wake_event, NULL) != 0)
        return why_set(why, ERR_IO, "cannot watch an eventfd: %s", strerror(errno));
    return OK;
}

enum err net_loop_new(net_on_turn *on_turn, void *arg, struct net_loop **ret_loop, struct why *why)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, set_up_libevent);

    struct net_loop *loop = alloc_zero(sizeof(*loop));
    loop->magic = LOOP_MAGIC;
    loop->on_turn = on_turn;
    loop->arg = arg;
    mutex_init(&loop->lock);
    loop->tasks_tail = &loop->first_task;

    enum err err = loop_open(loop, why);
    if (err != OK) {
        net_loop_free(loop);
        return err;
    }
    *ret_loop = loop;
    return OK;
}

static void run_tasks(struct net_loop *loop)
{
    if (!atomic_exchange(&loop->has_tasks, false))
        return;

    /* Take the whole list, and run it without the lock, because a task may post another one. */
    mutex_lock(&loop->lock);
    struct net_task *task = loop->first_task;
    loop->first_task = NULL;
    loop->tasks_tail = &loop->first_task;
    mutex_unlock(&loop->lock);

    while (task != NULL) {
        struct net_task *next = task->next;
        task->fn(task->arg);
        free(task);
        task = next;
    }
}

void net_loop_free(struct net_loop *loop)
{
    if (loop == NULL)
        return;
    assert(!loop->thread.is_started);

    /* Repeat until no task is left, because a task may post another one. */
    while (atomic_load(&loop->has_tasks))
        run_tasks(loop);

    /* After a failed loop_open, some of these do not exist. The two events are created together. */
    if (loop->wake_event != NULL) {
        event_free(loop->wake_event);
        event_free(loop->deadline_event);
    }
    if (loop->base != NULL)
        event_base_free(loop->base);
    if (loop->event_fd >= 0)
        (void)close(loop->event_fd);
    mutex_done(&loop->lock);
    free(loop);
}

/* Handles one batch of events. If none is ready and may_wait is set, first waits for one. Without EVLOOP_ONCE, libevent
 * would continue while any socket has data, and no turn would run. */
static void loop_poll(struct net_loop *loop, bool may_wait)
{
    loop->may_have_more_input = false; /* a read callback may set it again (net_loop_poll_again) */
    int result = event_base_loop(loop->base, EVLOOP_ONCE | (may_wait ? 0 : EVLOOP_NONBLOCK));
    assert(result >= 0);
}

/* Waits for an event, a wake-up or the deadline, and handles events. */
static void loop_wait(struct net_loop *loop, uint64_t deadline_ms)
{
    uint64_t now_ms = clock_mono_ms();
    if (deadline_ms > now_ms) {
        uint64_t left_ms = deadline_ms - now_ms;
        /* The deadline may be UINT64_MAX, for "none". Waking up early only causes an extra turn. */
        left_ms = MIN(left_ms, SLEEP_MAX_MS);
        struct timeval left = {(time_t)(left_ms / 1000), (suseconds_t)(left_ms % 1000 * 1000)};
        (void)event_add(loop->deadline_event, &left);
    }

    /* Set is_asleep before is_turn_wanted is read, so that no wake-up is lost (see the top of this file). */
    atomic_store(&loop->is_asleep, true);
    loop_poll(loop, /* may_wait */ deadline_ms > now_ms && !atomic_load(&loop->is_turn_wanted));
    atomic_store(&loop->is_asleep, false);

    /* Fetch what may still wait in TLS connections, so that the next turn handles it all together. */
    for (unsigned i = 1; i < POLLS_MAX && loop->may_have_more_input; i++)
        loop_poll(loop, /* may_wait */ false);

    /* The caller runs a turn next, which satisfies all calls of net_loop_wake so far. Unlike a store, the exchange also
     * makes the earlier writes of the waking threads visible to that turn. */
    (void)atomic_exchange(&loop->is_turn_wanted, false);
}

/* Blocks SIGPIPE in this thread, so that a write to a closed connection returns an error instead of killing the
 * process. */
static void block_sigpipe(void)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGPIPE);
    (void)pthread_sigmask(SIG_BLOCK, &set, NULL);
}

void net_loop_run(struct net_loop *loop)
{
    thread_claim(&loop->owner);
    block_sigpipe();

    for (;;) {
        run_tasks(loop);
        uint64_t deadline_ms = loop->on_turn != NULL ? loop->on_turn(loop->arg) : /* no deadline */ UINT64_MAX;
        bool is_last_turn = deadline_ms == 0;
        if (is_last_turn || atomic_load(&loop->is_stopping))
            break;
        loop_wait(loop, deadline_ms);
    }

    thread_release(&loop->owner);
}

void net_loop_stand_in(struct net_loop *loop, const atomic_bool *is_back)
{
    thread_claim(&loop->owner);
    block_sigpipe();

    /* Unlike net_loop_run, ignore requests to stop: only the loop's own thread ends the loop. That thread also takes
     * loop->owner back, in net_loop_resume. */
    while (!atomic_load(is_back)) {
        run_tasks(loop);
        uint64_t deadline_ms = loop->on_turn(loop->arg);
        if (!atomic_load(is_back))
            loop_wait(loop, deadline_ms);
    }
}

void net_loop_resume(struct net_loop *loop)
{
    thread_claim(&loop->owner);
}

static void loop_thread(void *arg)
{
    struct net_loop *loop;
    CAST_OBJ(loop, arg, LOOP_MAGIC);
    net_loop_run(loop);
}

enum err net_loop_start(struct net_loop *loop, const char *thread_name, struct why *why)
{
    enum err err = thread_start(&loop->thread, thread_name, loop_thread, loop);
    return err == OK ? OK : why_set(why, err, "cannot start the loop thread");
}

void net_loop_join(struct net_loop *loop)
{
    thread_join(&loop->thread);
}

void net_loop_wake(struct net_loop *loop)
{
    bool was_wanted = atomic_exchange(&loop->is_turn_wanted, true);
    if (was_wanted) /* an earlier call has requested a turn that has not begun yet */
        return;

    bool was_asleep = atomic_exchange(&loop->is_asleep, false);
    if (!was_asleep)
        return;

    uint64_t one = 1;
    ssize_t put;
    do {
        put = write(loop->event_fd, &one, sizeof(one));
    } while (put < 0 && errno == EINTR);
    assert(put == (ssize_t)sizeof(one));
}

void net_loop_stop(struct net_loop *loop)
{
    atomic_store(&loop->is_stopping, true);
    net_loop_wake(loop);
}

void net_post(struct net_loop *loop, void (*fn)(void *arg), void *arg)
{
    struct net_task *task = alloc_zero(sizeof(*task));
    task->fn = fn;
    task->arg = arg;

    mutex_lock(&loop->lock);
    *loop->tasks_tail = task;
    loop->tasks_tail = &task->next;
    atomic_store(&loop->has_tasks, true);
    mutex_unlock(&loop->lock);

    net_loop_wake(loop);
}

bool net_loop_is_here(const struct net_loop *loop)
{
    return thread_is(&loop->owner);
}

void net_loop_poll_again(struct net_loop *loop)
{
    loop->may_have_more_input = true;
}

struct event_base *net_loop_base(struct net_loop *loop)
{
    return loop->base;
}

/* ---- timers ------------------------------------------------------------------------------------- */

static void on_timer_event(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    struct net_timer *timer = arg;
    timer->on_time(timer->arg);
}

void net_timer_init(struct net_timer *timer, struct net_loop *loop, void (*on_time)(void *arg), void *arg)
{
    timer->event = event_new(loop->base, /* fd */ -1, /* events */ 0, on_timer_event, timer);
    timer->on_time = on_time;
    timer->arg = arg;
}

void net_timer_set(struct net_timer *timer, uint64_t after_ms)
{
    struct timeval after = {(time_t)(after_ms / 1000), (suseconds_t)(after_ms % 1000 * 1000)};
    (void)event_add(timer->event, &after);
}

void net_timer_clear(struct net_timer *timer)
{
    (void)event_del(timer->event);
}

void net_timer_done(struct net_timer *timer)
{
    if (timer->event != NULL) {
        event_free(timer->event);
        timer->event = NULL;
    }
}
