/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

#include <stdatomic.h>

#include "sys/queue.h"
#include "sys/thread.h"

static void count_wake(void *arg)
{
    atomic_int *wakes = arg;
    atomic_fetch_add(wakes, 1);
}

static void *item(uintptr_t number)
{
    return (void *)number;
}

START_TEST(order_and_wake_up)
{
    atomic_int wakes = 0;
    struct queue_options options = {10, 1000, count_wake, &wakes};
    struct queue *queue = queue_new(&options);
    struct queue_batch batch = {NULL, 0, 0};
    ck_assert(!queue_pop_all(queue, &batch));
    for (int round = 1; round <= 3; round++) {
        for (uintptr_t i = 1; i <= 10; i++)
            ck_assert_int_eq(queue_push(queue, item(i), 1), OK);
        ck_assert_int_eq(wakes, round); /* only at the first push */
        ck_assert(queue_pop_all(queue, &batch));
        ck_assert_uint_eq(batch.count, 10);
        for (uintptr_t i = 0; i < 10; i++)
            ck_assert_ptr_eq(batch.items[i], item(i + 1));
    }
    ck_assert(!queue_pop_all(queue, &batch));
    ck_assert_uint_eq(batch.count, 0);
    queue_batch_done(&batch);
    queue_free(queue);
    queue_free(NULL);
}
END_TEST

START_TEST(max_items_and_max_bytes)
{
    struct queue_options options = {3, 100, NULL, NULL};
    struct queue *queue = queue_new(&options);
    struct queue_batch batch = {NULL, 0, 0};
    size_t count, size;
    ck_assert_int_eq(queue_push(queue, item(1), 60), OK);
    ck_assert_int_eq(queue_push(queue, item(2), 41), ERR_QUEUE_FULL);
    ck_assert_int_eq(queue_push(queue, item(2), SIZE_MAX), ERR_QUEUE_FULL);
    ck_assert_int_eq(queue_push(queue, item(3), 40), OK);
    ck_assert_int_eq(queue_push(queue, item(4), 0), ERR_QUEUE_FULL);
    queue_get_size(queue, &count, &size);
    ck_assert_uint_eq(count, 2);
    ck_assert_uint_eq(size, 100);
    ck_assert(queue_pop_all(queue, &batch));
    for (uintptr_t i = 1; i <= 3; i++)
        ck_assert_int_eq(queue_push(queue, item(i), 0), OK);
    ck_assert_int_eq(queue_push(queue, item(4), 0), ERR_QUEUE_FULL);
    ck_assert(queue_pop_all(queue, &batch));
    /* An empty queue accepts an item larger than max_bytes. */
    ck_assert_int_eq(queue_push(queue, item(5), 1000), OK);
    ck_assert_int_eq(queue_push(queue, item(6), 1), ERR_QUEUE_FULL);
    ck_assert(queue_pop_all(queue, &batch));
    queue_get_size(queue, &count, &size);
    ck_assert_uint_eq(count, 0);
    ck_assert_uint_eq(size, 0);
    queue_batch_done(&batch);
    queue_free(queue);
}
END_TEST

START_TEST(max_bytes_can_change)
{
    struct queue_options options = {10, 100, NULL, NULL};
    struct queue *queue = queue_new(&options);
    struct queue_batch batch = {NULL, 0, 0};
    ck_assert_int_eq(queue_push(queue, item(1), 90), OK);
    queue_set_max_bytes(queue, 50); /* does not affect items in the queue */
    ck_assert_int_eq(queue_push(queue, item(2), 0), ERR_QUEUE_FULL);
    queue_set_max_bytes(queue, 200);
    ck_assert_int_eq(queue_push(queue, item(2), 110), OK);
    ck_assert_int_eq(queue_push(queue, item(3), 1), ERR_QUEUE_FULL);
    ck_assert(queue_pop_all(queue, &batch));
    ck_assert_uint_eq(batch.count, 2);
    queue_batch_done(&batch);
    queue_free(queue);
}
END_TEST

START_TEST(closed_queue_accepts_no_more_items)
{
    atomic_int wakes = 0;
    struct queue_options options = {3, 100, count_wake, &wakes};
    struct queue *queue = queue_new(&options);
    struct queue_batch batch = {NULL, 0, 0};
    ck_assert_int_eq(queue_push(queue, item(1), 1), OK);
    queue_close(queue);
    ck_assert_int_eq(wakes, 2);
    ck_assert_int_eq(queue_push(queue, item(2), 1), ERR_CLOSED);
    ck_assert(queue_pop_all(queue, &batch));
    ck_assert_uint_eq(batch.count, 1);
    queue_batch_done(&batch);
    queue_free(queue);
}
END_TEST

/* Several threads push numbers, one takes them: each number arrives once, and in order per thread. */
enum { PUSHERS = 4, PUSHES = 20000 };
struct pusher {
    struct queue *queue;
    uint32_t number;
};

static void push_many(void *arg)
{
    struct pusher *me = arg;
    for (uint32_t i = 1; i <= PUSHES; i++) {
        void *what = item(((uintptr_t)me->number << 32) | i);
        while (queue_push(me->queue, what, i % 100) != OK)
            sched_yield();
    }
}

struct taker {
    struct queue *queue;
    uint32_t last[PUSHERS];
    uint64_t taken, out_of_order;
};

static void take_all(void *arg)
{
    struct taker *me = arg;
    struct queue_batch batch = {NULL, 0, 0};
    while (me->taken < (uint64_t)PUSHERS * PUSHES) {
        if (!queue_pop_all(me->queue, &batch))
            sched_yield();
        for (size_t i = 0; i < batch.count; i++) {
            uintptr_t what = (uintptr_t)batch.items[i];
            uint32_t *last = &me->last[what >> 32];
            me->out_of_order += (uint32_t)what != *last + 1;
            *last = (uint32_t)what;
            me->taken++;
        }
    }
    queue_batch_done(&batch);
}

START_TEST(many_threads_push)
{
    struct queue_options options = {500, 20000, NULL, NULL};
    struct queue *queue = queue_new(&options);
    struct pusher pushers[PUSHERS];
    struct taker taker = {.queue = queue};
    struct thread threads[PUSHERS], taking;
    ck_assert_int_eq(thread_start(&taking, "taker", take_all, &taker), OK);
    for (uint32_t i = 0; i < PUSHERS; i++) {
        pushers[i] = (struct pusher){queue, i};
        ck_assert_int_eq(thread_start(&threads[i], "pusher", push_many, &pushers[i]), OK);
    }
    for (uint32_t i = 0; i < PUSHERS; i++)
        thread_join(&threads[i]);
    thread_join(&taking);
    ck_assert_uint_eq(taker.taken, (uint64_t)PUSHERS * PUSHES);
    ck_assert_uint_eq(taker.out_of_order, 0);
    queue_free(queue);
}
END_TEST

static void free_with_items(void)
{
    struct queue_options options = {3, 100, NULL, NULL};
    struct queue *queue = queue_new(&options);
    if (queue_push(queue, item(1), 1) == OK)
        queue_free(queue);
}

START_TEST(freeing_a_queue_with_items_aborts)
{
    ck_assert_int_eq(dies(free_with_items), 1);
}
END_TEST

Suite *suite_queue(void)
{
    return UNIT_SUITE("queue", 120, order_and_wake_up, max_items_and_max_bytes, max_bytes_can_change,
                      closed_queue_accepts_no_more_items, many_threads_push, freeing_a_queue_with_items_aborts);
}
