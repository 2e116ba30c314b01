/* SPDX-License-Identifier: Apache-2.0 */
/* Threads, mutexes and condition variables that abort on misuse, and checks that a function runs in the right
 * thread. Thread: any, unless a function says otherwise. */
#ifndef SYS_THREAD_H
#define SYS_THREAD_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/check.h"
#include "base/err.h"

enum { THREAD_NAME_SIZE = 16 };

struct thread {
    pthread_t handle;
    bool is_started;
    char name[THREAD_NAME_SIZE];
    void (*run)(void *arg);
    void *arg; /* borrowed */
};

/* Runs run(arg) in a new thread. Tools such as top show its name, cut to 15 bytes. The struct must not move
 * before thread_join. Errors: ERR_IO  the system refused to create a thread */
MUST_USE enum err thread_start(struct thread *thread, const char *name, void (*run)(void *arg), void *arg);
/* Waits until run has returned. Does nothing if the thread was never started, or was joined before. */
void thread_join(struct thread *thread);
/* Returns the number by which the kernel knows the calling thread. */
int thread_id(void);
/* Returns whether a thread of this process is running or waits for a processor. `id` is its result of thread_id().
 * Returns false if it sleeps, for example in a read of the disk, or if /proc cannot be read. Costs three system
 * calls. */
bool thread_is_runnable(int id);
/* From now on, the calling thread does not interrupt a running thread when it wakes up (SCHED_BATCH, see sched(7)). Its
 * share of the processors stays the same. Does nothing if the process has another policy than the default, or if the
 * system refuses. */
void thread_never_preempt(void);
/* Returns how often the calling thread has blocked, for example on the disk. Preemption does not count. Costs a
 * system call. */
uint64_t thread_block_count(void);

/* The thread that owns something. Zeroed: no owner, any thread may use it. */
struct thread_owner {
    atomic_uintptr_t who;
};

void thread_claim(struct thread_owner *owner);   /* makes the calling thread the owner */
void thread_release(struct thread_owner *owner); /* removes the owner */
/* Whether the calling thread is the owner, or there is no owner. */
bool thread_is(const struct thread_owner *owner);
/* Asserts that the calling thread is the owner, or that there is none. */
#define ASSERT_THREAD(owner) assert(thread_is(owner))

struct mutex {
    pthread_mutex_t raw;
};
#define MUTEX_INIT ((struct mutex){PTHREAD_MUTEX_INITIALIZER})

void mutex_init(struct mutex *mutex);
void mutex_done(struct mutex *mutex); /* it must be unlocked */
void mutex_lock(struct mutex *mutex);
void mutex_unlock(struct mutex *mutex);

struct cond {
    pthread_cond_t raw;
};

void cond_init(struct cond *cond);
void cond_done(struct cond *cond);
/* May return without a signal: call it in a loop that checks the condition. */
void cond_wait(struct cond *cond, struct mutex *mutex);
void cond_wait_for(struct cond *cond, struct mutex *mutex, uint32_t ms); /* as cond_wait, but for at most ms */
void cond_signal(struct cond *cond);
void cond_broadcast(struct cond *cond);

#endif
