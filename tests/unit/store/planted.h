/* SPDX-License-Identifier: Apache-2.0 */
/* Messages that a test can find in the files of a store. Payloads are random, so that tables do not compress them. */
#ifndef TESTS_UNIT_STORE_PLANTED_H
#define TESTS_UNIT_STORE_PLANTED_H

#include "base/rng.h"
#include "fixture.h"

enum { MESSAGES = 300, PAYLOAD_BYTES = 24 };

struct planted {
    uint32_t slot;
    uint8_t payloads[MESSAGES][PAYLOAD_BYTES];
};

/* Writes MESSAGES messages to the channel 2/a of the slot. */
void plant(struct fixture *f, struct planted *planted, uint32_t slot);
void remove_all(struct fixture *f, uint32_t slot);
/* Counts the payloads that are in a file of the database. Looks for one of every `step`. */
int count_some_left(const struct fixture *f, const struct planted *planted, int step);
int count_left(const struct fixture *f, const struct planted *planted);
/* Writes about so many KiB of random messages, spread over the keys. */
void write_noise(struct fixture *f, struct rng *rng, uint32_t kib);
void set_option(struct fixture *f, const char *name, const char *value); /* of RocksDB */
/* Opens a new store in which RocksDB starts no compaction by itself, and returns its engine. Such a compaction can do
 * the work of a purge, so a test that judges a mutant would depend on when it runs. */
struct rocks *open_without_compactions(struct fixture *f);
int count_tables(struct fixture *f, int level);
extern atomic_uint manual_compactions;    /* how many this process has begun; counted in test_selftest.c */
extern atomic_bool skips_next_compaction; /* the next one of them does nothing */

#endif
