/* SPDX-License-Identifier: Apache-2.0 */
/* The order in which a pool takes requests, and how many it runs at once. */
#include <sys/resource.h>
#include <unistd.h>

#include "http/server/worker.h"
#include "suites.h"

enum { REQUESTS = 4 };

static struct exchange requests[REQUESTS];
static uint32_t order[REQUESTS], taken;

static void note(struct exchange *ex, uint32_t thread)
{
    ck_assert_uint_eq(thread, 0);
    order[taken++] = (uint32_t)(ex - requests);
}

static enum stream_next no_part(struct request *req)
{
    (void)req;
    return STREAM_ENDS;
}

/* Request 0 is a part of a stream, 1 has a large body, 2 and 3 have small ones. After 1, others are pushed after
 * pause_ms. The thread starts last. */
static void run(unsigned pause_ms)
{
    struct worker_pool worker = {0};
    const size_t sizes[REQUESTS] = {0, 1000000, 10, 10};
    taken = 0;
    unit_clock_stop();
    worker_init(&worker, note, 1);
    for (uint32_t i = 0; i < REQUESTS; i++) {
        if (i == 2)
            unit_clock_add(pause_ms);
        requests[i] = (struct exchange){.req.body.len = sizes[i], .stream_more = i == 0 ? no_part : NULL};
        worker_push(&worker, &requests[i]);
    }
    unit_clock_run();
    ck_assert_int_eq(worker_start(&worker, "work", 1), OK);
    worker_stop(&worker);
    ck_assert_uint_eq(taken, REQUESTS);
}

START_TEST(small_work_comes_first)
{
    static const uint32_t expected[REQUESTS] = {2, 3, 1, 0};
    run(0);
    ck_assert_mem_eq(order, expected, sizeof(expected));
}
END_TEST

START_TEST(work_that_has_waited_is_not_overtaken)
{
    static const uint32_t expected[REQUESTS] = {1, 0, 2, 3};
    run(250);
    ck_assert_mem_eq(order, expected, sizeof(expected));
}
END_TEST

static atomic_uint begun;
static atomic_bool must_compute;
static struct mutex disk; /* the test holds it while handlers must sleep */
static int own_nice;

static void compute_or_sleep(struct exchange *ex, uint32_t thread)
{
    (void)ex, (void)thread;
    int nice = getpriority(PRIO_PROCESS, 0);
    atomic_fetch_add(&begun, 1);
    while (atomic_load(&must_compute))
        continue;
    mutex_lock(&disk);
    mutex_unlock(&disk);
    ck_assert_int_eq(nice, own_nice);
}

/* Waits until so many handlers have begun, and gives the others a chance to begin too. */
static void expect_begun(unsigned count)
{
    while (atomic_load(&begun) < count)
        (void)usleep(1000);
    (void)usleep(50000);
    ck_assert_uint_eq(atomic_load(&begun), count);
}

START_TEST(few_handlers_compute_at_once_and_all_may_sleep)
{
    struct worker_pool worker = {0};
    own_nice = getpriority(PRIO_PROCESS, 0);
    atomic_store(&begun, 0);
    atomic_store(&must_compute, true);
    mutex_init(&disk);
    mutex_lock(&disk);
    unit_clock_stop();
    worker_init(&worker, compute_or_sleep, 1);
    ck_assert_int_eq(worker_start(&worker, "page", REQUESTS), OK);

    /* Until it computes, the first handler may sleep for a moment, so the others come later. */
    for (uint32_t i = 0; i < REQUESTS; i++) {
        requests[i] = (struct exchange){0};
        worker_push(&worker, &requests[i]);
        expect_begun(1);
    }

    unit_clock_add(WORKER_TURN_MS);
    while (atomic_load(&begun) < 2)
        (void)usleep(1000);

    atomic_store(&must_compute, false);
    expect_begun(REQUESTS);

    unit_clock_run();
    mutex_unlock(&disk);
    worker_stop(&worker);
    mutex_done(&disk);
}
END_TEST

Suite *suite_worker(void)
{
    return UNIT_SUITE("worker", 60, small_work_comes_first, work_that_has_waited_is_not_overtaken,
                      few_handlers_compute_at_once_and_all_may_sleep);
}
