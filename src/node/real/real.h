/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's implementation of struct node_world (world.h): a thread for the loop, one for the disk, one for each
 * worker, and connections to other nodes through src/net. Private to node/real. */
#ifndef NODE_REAL_H
#define NODE_REAL_H

#include <stdatomic.h>
#include <stdio.h>

#include "msg/msg.h"
#include "net/loop.h"
#include "net/net.h"
#include "node/driver.h"
#include "store/store.h"
#include "sys/thread.h"

/* ---- links.c: the functions of world.h that need src/net. Thread: loop ----------------------- */
struct real;

/* Listens and connects, unless this is a cluster of one without an address. */
MUST_USE enum err links_start(struct real *real, const struct node_options *options, struct why *why);

/* Each of the following functions implements the member of struct node_world with a similar name. arg is the struct
 * real. */
bool links_send(void *arg, node_id to, enum node_priority priority, const struct raft_packet *packet);
bool links_send_request(void *arg, node_id to, const struct call_request *request);
bool links_send_response(void *arg, node_id to, const struct call_response *response);
bool links_send_frame(void *arg, node_id to, uint8_t kind, struct bytes body);
bool links_is_sending(void *arg, node_id to);
bool links_is_congested(void *arg, node_id to);
void links_flush(void *arg);
uint64_t links_heard_ms(void *arg, node_id peer);
void links_set_identity(void *arg, const struct cluster_identity *identity);
bool links_probe(void *arg, uint64_t number, const char *address);
void links_set_members(void *arg, const struct members *table);
void links_get_stats(void *arg, struct node_link_stats *ret); /* Thread: any */

/* ---- disk.c: the disk thread ----------------------------------------------------------------- */

struct real_disk {
    struct thread thread;
    /* Thread: loop */
    struct node_disk_batch *loop_batch;  /* the batch that the loop will run itself after this turn; NULL: none */
    uint64_t excess_us[NODE_DISK_PARTS]; /* by how much recent parts on the loop were too slow */
    uint64_t avoid_loop_until_ms;        /* until then, the disk thread runs all batches */
    bool prefers_loop;                   /* by the option storage.disk_batches */
    /* When the loop's thread began to run the current part of a batch; 0: it runs none. Whichever thread resets this to
     * 0 continues the loop */
    atomic_uint_fast64_t loop_part_since_ms;
    atomic_bool is_loop_wanted_back; /* the loop's thread has finished the batch in which it hung */
    bool has_left_loop;              /* under lock: the disk thread has stopped running the loop */
    struct mutex lock;
    struct cond changed;           /* signalled when batch, is_stopped or has_left_loop is set */
    struct node_disk_batch *batch; /* under lock; NULL: none */
    bool is_stopped;               /* under lock */
    atomic_uint parts_done;        /* parts that are completed, and not yet reported to the loop */
    void (*on_part)(void *arg);    /* called after each completed part. Thread: disk */
    void *arg;                     /* borrowed */
};

/* Starts the disk thread. disk_batches: the value of the option of that name. on_part is called after each finished
 * part of a batch, to wake the loop. */
MUST_USE enum err real_disk_start(struct real_disk *disk, const char *disk_batches, void (*on_part)(void *arg),
                                  void *arg);
/* Passes the batch to the disk thread, or keeps it for real_disk_run_on_loop if that is faster. Thread: loop */
void real_disk_submit(struct real_disk *disk, struct node_disk_batch *batch);
/* Runs the batch that real_disk_submit has left to the loop, and reports its parts to the node. Returns false if there
 * was none. Thread: loop */
bool real_disk_run_on_loop(struct real_disk *disk, struct node *node);
/* Records how long a part of a batch took on the loop. After slow parts, sets avoid_loop_until_ms, so that the disk
 * thread runs all batches for a while. Thread: loop */
void real_disk_record_duration(struct real_disk *disk, enum node_disk_part part, uint64_t took_us, uint64_t now_ms);
unsigned real_disk_take_done(struct real_disk *disk); /* returns and resets parts_done. Thread: loop */
/* Waits for the running batch and ends the thread. Does nothing if the thread was not started. */
void real_disk_stop(struct real_disk *disk);

/* ---- background.c: the thread of one worker ------------------------------------------------- */
struct real_background {
    struct thread thread;
    struct mutex lock;
    struct cond has_task;
    struct node_background_task *task; /* under lock; NULL: none */
    bool is_stopped;                   /* under lock */
    atomic_bool is_done;               /* the task has run, and the loop has not seen that yet */
    void (*on_done)(void *arg);        /* Thread: background */
    void *arg;                         /* borrowed */
};

/* Starts the thread, under this name. on_done is called after each task, to wake the loop. */
MUST_USE enum err real_background_start(struct real_background *background, const char *name,
                                        void (*on_done)(void *arg), void *arg);
/* Passes a task to the thread, which must have none. Thread: loop */
void real_background_submit(struct real_background *background, struct node_background_task *task);
bool real_background_take_done(struct real_background *background); /* returns and resets is_done. Thread: loop */
void real_background_stop(struct real_background *background);      /* waits for the task, and ends the thread */

/* ---- watch.c: a watchdog that ends the process if the loop hangs ----------------------------- */
enum { REAL_WATCH_MS = 1000 }; /* the loop wakes up at least this often */

struct real_watch {
    struct thread thread;
    atomic_uint_fast64_t steps; /* progress counter of the loop; 0: the loop has not begun */
    uint64_t interval_ms;       /* interval of the checks; under lock; a test makes it shorter */
    struct mutex lock;
    struct cond stopped;
    bool is_stopped; /* under lock */
};

/* Reports to the watchdog that the loop is making progress. Thread: loop */
static inline void real_watch_step(struct real_watch *watch)
{
    atomic_fetch_add_explicit(&watch->steps, 1, memory_order_relaxed);
}

MUST_USE enum err real_watch_start(struct real_watch *watch, struct why *why);
void real_watch_stop(struct real_watch *watch); /* ends the watchdog thread, if it was started */

/* ---- real.c ---------------------------------------------------------------------------------- */
struct real {
    struct node *node;
    struct store *store;
    struct msg *msg;
    struct net_loop *loop;
    struct net *net; /* NULL: there are no other nodes */
    struct real_disk disk;
    struct real_watch watch;
    struct real_background background[NODE_BACKGROUND_WORKERS];
    unsigned workers_count; /* number of workers whose thread is started. Thread: loop */
    /* The running task of each worker; NULL: none. Thread: loop */
    struct node_background_task *background_tasks[NODE_BACKGROUND_WORKERS];
    struct node_disk_batch *disk_batch; /* the submitted disk batch; NULL: none. Thread: loop */
    atomic_uint_fast64_t stop_at_ms;    /* deadline that node_stop has set; 0: not stopping */
    bool is_claimed;                    /* the loop thread has started. Thread: loop */
    uint64_t calls_ended_ms;            /* when node_end_calls was called; 0: not yet. Thread: loop */
    atomic_bool is_failed;
    bool is_clean_stop;          /* node_stop has shut the node down cleanly */
    struct certificate_key *key; /* owned */
    char *alarms_path;           /* owned; NULL: not set yet */
    char *ballast_path;          /* owned */
};

/* Implements world.fatal: logs the error, and calls the function of node_on_fatal or exits. Thread: any */
void real_fatal(void *arg, enum err err, const char *text);

#endif
