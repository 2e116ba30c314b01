/* SPDX-License-Identifier: Apache-2.0 */
/* Wrappers of POSIX threads that assert on failure, and the scheduling settings of a thread. */
#include "sys/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "sys/crash.h"

/* The start routine of every thread. While the thread's function runs, the thread has a second stack for the report
 * of a crash. */
static void *run_thread(void *arg)
{
    struct thread *thread = arg;
    void *crash_stack = crash_enter_thread();
    thread->run(thread->arg);
    crash_leave_thread(crash_stack);
    return NULL;
}

enum err thread_start(struct thread *thread, const char *name, void (*run)(void *arg), void *arg)
{
    *thread = (struct thread){.run = run, .arg = arg};
    snprintf(thread->name, sizeof(thread->name), "%s", name);

    if (pthread_create(&thread->handle, NULL, run_thread, thread) != 0)
        return ERR_IO;
    thread->is_started = true;

    /* Fails if the thread has already ended; nothing depends on the name. */
    (void)pthread_setname_np(thread->handle, thread->name);
    return OK;
}

void thread_join(struct thread *thread)
{
    if (!thread->is_started)
        return;
    int failed = pthread_join(thread->handle, NULL);
    assert(failed == 0);
    thread->is_started = false;
}

int thread_id(void)
{
    return gettid();
}

bool thread_is_runnable(int id)
{
    char path[48], text[64];
    (void)snprintf(path, sizeof(path), "/proc/self/task/%d/stat", id);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    ssize_t len = read(fd, text, sizeof(text) - 1);
    (void)close(fd);

    /* The text begins like "123 (lethe-log) R ...": the id, the name and the state, where R means runnable. The name
     * may itself contain a ')', but the later fields cannot, so search from the end. A failed read gives an empty
     * text. */
    text[MAX(len, 0)] = '\0';
    const char *name_end = strrchr(text, ')');
    return name_end != NULL && strncmp(name_end, ") R", 3) == 0;
}

void thread_never_preempt(void)
{
    if (sched_getscheduler(0) == SCHED_OTHER)
        (void)sched_setscheduler(0, SCHED_BATCH, &(struct sched_param){0});
}

/* Returns a number that identifies the calling thread: the address of a thread-local variable. */
static uintptr_t current_thread_mark(void)
{
    static _Thread_local char here;
    return (uintptr_t)&here;
}

uint64_t thread_block_count(void)
{
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? (uint64_t)usage.ru_nvcsw : 0; /* voluntary context switches */
}

void thread_claim(struct thread_owner *owner)
{
    atomic_store(&owner->who, current_thread_mark());
}

void thread_release(struct thread_owner *owner)
{
    atomic_store(&owner->who, 0);
}

bool thread_is(const struct thread_owner *owner)
{
    uintptr_t who = atomic_load_explicit(&owner->who, memory_order_relaxed);
    return who == 0 || who == current_thread_mark();
}

void mutex_init(struct mutex *mutex)
{
    int failed = pthread_mutex_init(&mutex->raw, NULL);
    assert(failed == 0);
}

void mutex_done(struct mutex *mutex)
{
    int failed = pthread_mutex_destroy(&mutex->raw);
    assert(failed == 0);
}

void mutex_lock(struct mutex *mutex)
{
    int failed = pthread_mutex_lock(&mutex->raw);
    assert(failed == 0);
}

void mutex_unlock(struct mutex *mutex)
{
    int failed = pthread_mutex_unlock(&mutex->raw);
    assert(failed == 0);
}

void cond_init(struct cond *cond)
{
    pthread_condattr_t attributes;
    int failed = pthread_condattr_init(&attributes);
    assert(failed == 0);

    /* Timed waits use the monotonic clock, so that a change of the wall clock does not affect them. */
    failed = pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    assert(failed == 0);
    failed = pthread_cond_init(&cond->raw, &attributes);
    assert(failed == 0);

    (void)pthread_condattr_destroy(&attributes);
}

void cond_done(struct cond *cond)
{
    int failed = pthread_cond_destroy(&cond->raw);
    assert(failed == 0);
}

void cond_wait(struct cond *cond, struct mutex *mutex)
{
    int failed = pthread_cond_wait(&cond->raw, &mutex->raw);
    assert(failed == 0);
}

void cond_wait_for(struct cond *cond, struct mutex *mutex, uint32_t ms)
{
    struct timespec until;
    (void)clock_gettime(CLOCK_MONOTONIC, &until);
    uint64_t ns = (uint64_t)until.tv_nsec + (uint64_t)ms * 1000000;
    until.tv_sec += (time_t)(ns / 1000000000);
    until.tv_nsec = (long)(ns % 1000000000);

    int failed = pthread_cond_timedwait(&cond->raw, &mutex->raw, &until);
    assert(failed == 0 || failed == ETIMEDOUT);
}

void cond_signal(struct cond *cond)
{
    int failed = pthread_cond_signal(&cond->raw);
    assert(failed == 0);
}

void cond_broadcast(struct cond *cond)
{
    int failed = pthread_cond_broadcast(&cond->raw);
    assert(failed == 0);
}
