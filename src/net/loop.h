/* SPDX-License-Identifier: Apache-2.0 */
/* An event loop in one thread, for sockets, timers and tasks posted by other threads. After each batch of events it
 * calls on_turn once, so that the work of several packets and posts is done, and its results are sent, together.
 *
 * Thread: the one that runs the loop ("loop"), unless a function says otherwise. Before the loop starts and after it
 * ended, any one thread. */
#ifndef NET_LOOP_H
#define NET_LOOP_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/check.h"
#include "base/why.h"

struct net_loop;

/* Does the work of one turn. Returns the time (clock_mono_ms) by which it must be called again, UINT64_MAX for no such
 * time, or 0 to end the loop.
 * Thread: loop */
typedef uint64_t net_on_turn(void *arg);

/* Creates a loop that does not run yet. It will call on_turn(arg) after each batch of events. on_turn may be NULL, and
 * arg is borrowed. Errors: ERR_IO  no descriptors left */
MUST_USE enum err net_loop_new(net_on_turn *on_turn, void *arg, struct net_loop **ret_loop, struct why *why);
/* Frees a loop that has stopped, after running the tasks that are still queued. loop may be NULL. */
void net_loop_free(struct net_loop *loop);

/* Runs the loop in the calling thread, until net_loop_stop is called, or on_turn returns 0 instead of the time of its
 * next turn. */
void net_loop_run(struct net_loop *loop);
/* Calls net_loop_run in a new thread. */
MUST_USE enum err net_loop_start(struct net_loop *loop, const char *thread_name, struct why *why);
void net_loop_join(struct net_loop *loop); /* does nothing if it was not started */

/* Runs the loop in the calling thread, in place of the loop's own thread, so that the network is still served while
 * that thread hangs in a slow disk write. That thread must be blocked in on_turn and must not use the loop
 * meanwhile. Returns after *is_back is set and net_loop_wake is called. */
void net_loop_stand_in(struct net_loop *loop, const atomic_bool *is_back);
/* Makes the calling thread the loop's thread again. The loop's own thread must call it after net_loop_stand_in has
 * returned in the other thread. */
void net_loop_resume(struct net_loop *loop);

/* Causes a call of on_turn soon. Cheap if the loop is awake. Thread: any */
void net_loop_wake(struct net_loop *loop);
/* Ends the loop after at most one more turn. Thread: any */
void net_loop_stop(struct net_loop *loop);
/* Calls fn(arg) in the loop's thread before its next turn. Posts of one thread keep their order. The number of posts
 * is not limited. Thread: any */
void net_post(struct net_loop *loop, void (*fn)(void *arg), void *arg);

/* True in the loop's thread, and in all threads while the loop does not run. Thread: any */
bool net_loop_is_here(const struct net_loop *loop);

/* ---- one-shot timers ---------------------------------------------------------------------------- */
struct net_timer {
    struct event *event; /* owned; NULL: not initialised */
    void (*on_time)(void *arg);
    void *arg; /* borrowed */
};

void net_timer_init(struct net_timer *timer, struct net_loop *loop, void (*on_time)(void *arg), void *arg);
void net_timer_set(struct net_timer *timer, uint64_t after_ms); /* replaces an earlier time */
void net_timer_clear(struct net_timer *timer);
void net_timer_done(struct net_timer *timer); /* frees its event; allowed for a timer that is all zero */

#endif
