/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

#include <string.h>
#include <unistd.h>

#include "sys/clock.h"
#include "sys/thread.h"

static void read_name(void *arg)
{
    /* thread_start sets the name after the thread has started. */
    uint64_t deadline_ms = clock_mono_ms() + 5000;
    do
        pthread_getname_np(pthread_self(), arg, THREAD_NAME_SIZE);
    while (strncmp(arg, "a-name", 6) != 0 && clock_mono_ms() < deadline_ms);
}

START_TEST(start_name_and_join)
{
    struct thread thread;
    char name[THREAD_NAME_SIZE] = "";
    ck_assert_int_eq(thread_start(&thread, "a-name-that-is-too-long", read_name, name), OK);
    thread_join(&thread);
    ck_assert_str_eq(name, "a-name-that-is-");
    thread_join(&thread); /* does nothing */
    struct thread never = {0};
    thread_join(&never);
}
END_TEST

static struct thread_owner owner;
static bool other_is_owner;

static void ask_owner(void *arg)
{
    (void)arg;
    other_is_owner = thread_is(&owner);
}

static bool ask_in_another(void)
{
    struct thread thread;
    ck_assert_int_eq(thread_start(&thread, "other", ask_owner, NULL), OK);
    thread_join(&thread);
    return other_is_owner;
}

START_TEST(owner_is_one_thread)
{
    ck_assert(thread_is(&owner)); /* no owner: any thread */
    ck_assert(ask_in_another());
    thread_claim(&owner);
    ck_assert(thread_is(&owner));
    ck_assert(!ask_in_another());
    ASSERT_THREAD(&owner);
    thread_release(&owner);
    ck_assert(ask_in_another());
}
END_TEST

static void touch(void *arg)
{
    (void)arg;
    ASSERT_THREAD(&owner);
}

static void touch_from_another(void)
{
    struct thread thread;
    thread_claim(&owner);
    if (thread_start(&thread, "other", touch, NULL) == OK)
        thread_join(&thread);
}

START_TEST(assert_thread_aborts_in_other_threads)
{
    ck_assert_int_eq(dies(touch_from_another), 1);
}
END_TEST

/* Threads take turns with a condition variable. */
enum { PLAYERS = 4, TURNS = 2000 };
static struct mutex mutex = {PTHREAD_MUTEX_INITIALIZER};
static struct cond turn_changed;
static unsigned turn;

static void play(void *arg)
{
    const unsigned *me = arg;
    mutex_lock(&mutex);
    for (unsigned i = 0; i < TURNS; i++) {
        while (turn % PLAYERS != *me)
            cond_wait(&turn_changed, &mutex);
        turn++;
        cond_broadcast(&turn_changed);
    }
    mutex_unlock(&mutex);
}

START_TEST(conditions_wake_threads)
{
    struct thread threads[PLAYERS];
    unsigned numbers[PLAYERS];
    cond_init(&turn_changed);
    for (unsigned i = 0; i < PLAYERS; i++) {
        numbers[i] = i;
        ck_assert_int_eq(thread_start(&threads[i], "player", play, &numbers[i]), OK);
    }
    for (unsigned i = 0; i < PLAYERS; i++)
        thread_join(&threads[i]);
    ck_assert_uint_eq(turn, PLAYERS * TURNS);
    cond_done(&turn_changed);
}
END_TEST

static struct mutex gate;

static void take_lock(void *id)
{
    atomic_store((atomic_int *)id, thread_id());
    mutex_lock(&gate);
    mutex_unlock(&gate);
}

START_TEST(a_thread_that_sleeps_is_not_runnable)
{
    struct thread thread;
    atomic_int id = 0;
    ck_assert(thread_is_runnable(thread_id()));

    mutex_init(&gate);
    mutex_lock(&gate);
    ck_assert_int_eq(thread_start(&thread, "a) R (b", take_lock, &id), OK);
    while (atomic_load(&id) == 0 || thread_is_runnable(atomic_load(&id)))
        (void)usleep(1000); /* the test fails by its time limit */

    mutex_unlock(&gate);
    thread_join(&thread);
    mutex_done(&gate);
}
END_TEST

Suite *suite_thread(void)
{
    return UNIT_SUITE("thread", 60, start_name_and_join, owner_is_one_thread, assert_thread_aborts_in_other_threads,
                      conditions_wake_threads, a_thread_that_sleeps_is_not_runnable);
}
