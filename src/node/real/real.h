/* SPDX-License-Identifier: Apache-2.0 */
/* The world of the daemon (world.h): a thread for the loop, one for the disk, one for each
 * background lane, and links to other nodes through src/net. Private to node/real. */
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
bool links_send(void *arg, node_id to, enum node_lane lane, const struct raft_packet *packet);
bool links_send_request(void *arg, node_id to, const struct call_request *request);
bool links_send_response(void *arg, node_id to, const struct call_response *response);
bool links_send_frame(void *arg, node_id to, uint8_t kind, struct bytes body);
bool links_is_sending(void *arg, node_id to);
void links_flush(void *arg);
uint64_t links_heard_ms(void *arg, node_id peer);
void links_set_identity(void *arg, const struct cluster_identity *identity);
bool links_probe(void *arg, uint64_t number, const char *address);
void links_set_members(void *arg, const struct members *table);
void links_get_stats(void *arg, struct node_link_stats *ret); /* Thread: any */

/* ---- disk.c: the disk thread, or the loop in its place ---------------------------------------- */
struct real_disk {
    struct thread thread;
    /* Thread: loop */
    struct node_disk_job *here;          /* the loop runs it after this turn; NULL: none */
    uint64_t excess_us[NODE_DISK_PARTS]; /* see real_disk_took */
    uint64_t thread_until_ms;            /* until then, the thread takes all jobs */
    bool has_few_processors;
    /* When the loop began with a part of a job; 0: it has none. The thread that sets it to 0 continues the loop */
    atomic_uint_fast64_t here_since_ms;
    atomic_bool is_back; /* the loop's thread has finished the job that it hung in */
    bool is_returned;    /* under lock: the disk thread has stopped running the loop */
    struct mutex lock;
    struct cond has_job;
    struct node_disk_job *job;  /* under lock; NULL: none */
    bool is_stopped;            /* under lock */
    atomic_uint parts_done;     /* completed, and not yet reported to the loop */
    void (*on_part)(void *arg); /* a part is completed. Thread: disk */
    void *arg;                  /* borrowed */
};

MUST_USE enum err real_disk_start(struct real_disk *disk, void (*on_part)(void *arg), void *arg);
/* Passes the job to the thread, unless the loop is faster. Thread: loop */
void real_disk_submit(struct real_disk *disk, struct node_disk_job *job);
/* Runs the job that was left to the loop. Returns false if there was none. Thread: loop */
bool real_disk_run_here(struct real_disk *disk, struct node *node);
/* Notes how long a part of a job took on the loop. After slow ones it sets thread_until_ms. Thread: loop */
void real_disk_took(struct real_disk *disk, enum node_disk_part part, uint64_t took_us, uint64_t now_ms);
unsigned real_disk_take_done(struct real_disk *disk); /* Thread: loop */
/* Waits for the running job; may be called if not started */
void real_disk_stop(struct real_disk *disk);

/* ---- background.c: the thread of one background lane ----------------------------------------- */
struct real_background {
    struct thread thread;
    struct mutex lock;
    struct cond has_job;
    struct node_background_job *job; /* under lock; NULL: none */
    bool is_stopped;                 /* under lock */
    atomic_bool is_done;             /* the job has run, which is not yet reported to the loop */
    bool is_patient;                 /* runs at low priority */
    void (*on_done)(void *arg);      /* Thread: background */
    void *arg;                       /* borrowed */
};

MUST_USE enum err real_background_start(struct real_background *background, const char *name, bool is_patient,
                                        void (*on_done)(void *arg), void *arg);
/* Thread: loop */
void real_background_submit(struct real_background *background, struct node_background_job *job);
bool real_background_take_done(struct real_background *background); /* Thread: loop */
void real_background_stop(struct real_background *background);      /* as real_disk_stop */

/* ---- watch.c: ends the process if the loop hangs ---------------------------------------------- */
enum { REAL_WATCH_MS = 1000 }; /* the loop sleeps no longer */

struct real_watch {
    struct thread thread;
    atomic_uint_fast64_t steps; /* 0: the loop has not begun */
    uint64_t look_ms;           /* under lock; a test makes it shorter */
    struct mutex lock;
    struct cond stopped;
    bool is_stopped; /* under lock */
};

/* The loop has not hung so far. Thread: loop */
static inline void real_watch_step(struct real_watch *watch)
{
    atomic_fetch_add_explicit(&watch->steps, 1, memory_order_relaxed);
}

MUST_USE enum err real_watch_start(struct real_watch *watch, struct why *why);
void real_watch_stop(struct real_watch *watch); /* may be called if not started */

/* ---- real.c ---------------------------------------------------------------------------------- */
struct real {
    struct node *node;
    struct store *store;
    struct msg *msg;
    struct net_loop *loop;
    struct net *net; /* NULL: there are no other nodes */
    struct real_disk disk;
    struct real_watch watch;
    struct real_background background[NODE_BACKGROUND_LANES];
    unsigned lanes_count; /* that have a thread. Thread: loop */
    /* running, by lane; NULL: none. Thread: loop */
    struct node_background_job *background_jobs[NODE_BACKGROUND_LANES];
    struct node_disk_job *job;       /* with the disk thread; NULL: none. Thread: loop */
    atomic_uint_fast64_t stop_at_ms; /* node_stop was called: end by then; 0: it was not */
    bool is_claimed;                 /* the loop thread has started. Thread: loop */
    uint64_t calls_ended_ms;         /* when node_end_calls was called; 0: not yet. Thread: loop */
    atomic_bool is_failed;
    bool has_stopped;            /* by node_stop */
    struct certificate_key *key; /* owned */
    char *alarms_path;           /* owned; NULL: not set yet */
    char *ballast_path;          /* owned */
};

/* world.fatal. Thread: any */
void real_fatal(void *arg, enum err err, const char *text);

#endif
