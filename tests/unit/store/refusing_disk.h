/* SPDX-License-Identifier: Apache-2.0 */
/* A disk that refuses chosen calls of RocksDB. This program has its own versions of the functions of the C library
 * that need disk space. They do nothing special until refusing_disk_plan is called, and then only in a folder `db`. */
#ifndef TESTS_UNIT_STORE_REFUSING_DISK_H
#define TESTS_UNIT_STORE_REFUSING_DISK_H

#include <stdatomic.h>
#include <stdbool.h>

/* The calls of each kind of thread are counted separately, so that their numbers depend little on timing. */
enum writer { WRITER_FLUSH, WRITER_COMPACTION, WRITER_OTHER, WRITERS };

enum { HELD_CALL = 0 }; /* the write that refusing_disk_hold has made wait */

struct refusal {
    enum writer writer;
    unsigned call;   /* the number of the call that fails, from 1; or HELD_CALL */
    int error;       /* its errno */
    unsigned period; /* of all later calls of all threads, one in this many fails too; 0: none */
};

/* When the call has been refused, *ret names it. */
struct refused {
    char text[64];
};
void refusing_disk_plan(struct refusal refusal, struct refused *ret);

/* Makes the next write to a table by this kind of thread wait for refusing_disk_release. */
void refusing_disk_hold(enum writer writer);
bool refusing_disk_is_holding(enum writer writer);
void refusing_disk_release(void);

#endif
