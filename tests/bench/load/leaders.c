/* SPDX-License-Identifier: Apache-2.0 */
/* Implements leaders.h. All shared values are separate atomics. A thread can therefore see a leader that belongs to
 * another number of slots, but that costs only a forwarded request. */
#include "load/leaders.h"

#include "base/alloc.h"
#include "base/channel.h"
#include "client/client.h"
#include "sys/clock.h"
#include "sys/thread.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

/* Together, the first two are about as long as the other nodes need to replace a frozen leader. */
enum { QUIET_MS = 500, PROBE_TIMEOUT_MS = 1000, WATCH_PAUSE_US = 50000 };

enum health {
    HEALTH_UP,
    HEALTH_FAILED, /* a connection to it broke */
    HEALTH_SILENT  /* the watcher got no reply */
};

struct known_target {
    atomic_uint_fast64_t node;     /* 0: unknown */
    atomic_uint_fast64_t heard_ms; /* monotonic time of its last reply */
    _Atomic enum health health;
    struct client *prober; /* owned. Thread: the watcher */
};

struct leaders {
    struct known_target *targets; /* owned */
    size_t targets_count;
    atomic_uint slot_count;                  /* 0: unknown */
    atomic_uint_fast64_t of_slot[SLOTS_MAX]; /* the node that leads each slot; 0: unknown */
    struct thread watcher;
    atomic_bool is_stopping;
};

static void note_alive(struct known_target *target)
{
    target->heard_ms = clock_mono_ms();
    target->health = HEALTH_UP;
}

static void probe(struct known_target *target)
{
    const struct client_request request = {.method = CLIENT_GET, .path = "/livez", .accept = "text/plain"};
    uint64_t heard_before_ms = target->heard_ms;
    struct client_reply reply;
    struct why why;
    client_reply_init(&reply);
    enum err err = client_call(target->prober, &request, &reply, &why);
    client_reply_done(&reply);

    /* A target that has answered a client meanwhile is only slow. */
    if (err == OK)
        note_alive(target);
    else if (target->heard_ms == heard_before_ms)
        target->health = HEALTH_SILENT;
}

static void watch(void *arg)
{
    struct leaders *leaders = arg;
    while (!leaders->is_stopping) {
        usleep(WATCH_PAUSE_US);
        for (size_t i = 0; i < leaders->targets_count && !leaders->is_stopping; i++)
            if (leaders->targets[i].heard_ms + QUIET_MS <= clock_mono_ms())
                probe(&leaders->targets[i]);
    }
}

enum err leaders_start(const struct bench_options *options, struct leaders **ret)
{
    struct leaders *leaders = alloc_zero(sizeof(*leaders));
    leaders->targets_count = options->targets.count;
    leaders->targets = alloc_array(leaders->targets_count, sizeof(*leaders->targets));
    for (size_t i = 0; i < leaders->targets_count; i++) {
        leaders->targets[i].prober = bench_client_new(options, i, 1, PROBE_TIMEOUT_MS);
        note_alive(&leaders->targets[i]);
    }

    enum err err = thread_start(&leaders->watcher, "watcher", watch, leaders);
    if (err != OK) {
        leaders_stop(leaders);
        return err;
    }
    *ret = leaders;
    return OK;
}

void leaders_stop(struct leaders *leaders)
{
    if (leaders == NULL)
        return;
    leaders->is_stopping = true;
    thread_join(&leaders->watcher);

    for (size_t i = 0; i < leaders->targets_count; i++)
        client_free(leaders->targets[i].prober);
    free(leaders->targets);
    free(leaders);
}

size_t leaders_choose(struct leaders *leaders, struct bytes channel_id, size_t home)
{
    uint32_t slot_count = leaders->slot_count;
    if (slot_count == 0 || channel_id.len == 0)
        return home;
    uint64_t leader = leaders->of_slot[channel_slot((struct channel){.id = channel_id}, slot_count)];
    if (leader == 0)
        return home;

    /* If no target is known to be the leader, try one that has not told its id yet. Its reply will. */
    size_t fallback = home;
    for (size_t i = 0; i < leaders->targets_count; i++) {
        const struct known_target *target = &leaders->targets[i];
        if (target->health != HEALTH_UP)
            continue;
        if (target->node == leader)
            return i;
        if (target->node == 0)
            fallback = i;
    }
    return fallback;
}

void leaders_note_reply(struct leaders *leaders, size_t target, struct bytes channel_id, const struct reply *reply)
{
    leaders->targets[target].node = reply->node;
    note_alive(&leaders->targets[target]);

    if (reply->slot_count != 0)
        leaders->slot_count = reply->slot_count;

    /* A reply without a leader, as from a node that stops, makes the next request go to its client's own target. */
    uint32_t slot_count = leaders->slot_count;
    if (slot_count != 0 && channel_id.len > 0)
        leaders->of_slot[channel_slot((struct channel){.id = channel_id}, slot_count)] = reply->leader;
}

void leaders_note_failure(struct leaders *leaders, size_t target)
{
    enum health up = HEALTH_UP; /* a silent target stays silent */
    atomic_compare_exchange_strong(&leaders->targets[target].health, &up, HEALTH_FAILED);
}

bool leaders_is_silent(struct leaders *leaders, size_t target)
{
    return leaders->targets[target].health == HEALTH_SILENT;
}
