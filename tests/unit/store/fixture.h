/* SPDX-License-Identifier: Apache-2.0 */
/* Opens a store on RocksDB or in memory, for suites that test both. A looped test calls
 * fixture_open(&f, _i). Also has common rows and helpers. */
#ifndef TESTS_UNIT_STORE_FIXTURE_H
#define TESTS_UNIT_STORE_FIXTURE_H

#include "memdisk.h"
#include "store/store.h"
#include "suites.h"
#include "unit.h"

enum { ON_MEMORY, ON_ROCKS, ENGINES };

struct fixture {
    struct store_options options;
    struct memdisk *disk; /* owned; NULL on RocksDB */
    char *dir;            /* owned; NULL in memory */
    struct store *store;  /* NULL while closed */
    struct store_batch *batch;
    struct why why;
};

/* Creates a disk or a folder and the options, but does not open the store. The threads of
 * RocksDB do not survive a fork, so tests that fork must not open a store before. */
void fixture_prepare(struct fixture *f, int engine);
void fixture_open(struct fixture *f, int engine); /* a new store */
void fixture_done(struct fixture *f);
void fixture_close(struct fixture *f); /* closes only the store */
enum err fixture_open_store(struct fixture *f, struct store **ret_store);
enum err fixture_try(struct fixture *f); /* opens the store again; returns the error */
void fixture_reopen(struct fixture *f);  /* closes and opens the store, which must succeed */
void fixture_write(struct fixture *f, bool sync);
/* Stores raw bytes as a row, without encoding them. */
void fixture_put_raw(struct fixture *f, enum store_family family, struct bytes key, struct bytes value);

/* If this is not 0, the store takes it for the free space of its disk. */
extern _Atomic uint64_t fixture_free_bytes;

/* Creates a suite that runs each test with both engines. */
Suite *fixture_suite(const char *name, const TTest *const tests[], size_t count);
#define BOTH_SUITE(name, ...)                                                                                          \
    fixture_suite(name, (const TTest *const[]){__VA_ARGS__},                                                           \
                  sizeof((const TTest *const[]){__VA_ARGS__}) / sizeof(const TTest *))

#define assert_ok(call) ck_assert_str_eq(err_slug(call), "ok")
#define assert_err(call, error) ck_assert_str_eq(err_slug(call), err_slug(error))
#define assert_bytes(a, b) ck_assert(bytes_is_equal((a), (b)))
#define TEXT(literal) bytes_of((literal), sizeof(literal) - 1)

static inline struct channel channel_of(uint8_t type, const char *id)
{
    return (struct channel){type, bytes_of_string(id)};
}

/* A message whose fields are determined by seq. */
struct row_message message_of(uint64_t seq, char text[64]);
void put_messages(struct fixture *f, uint32_t slot, struct channel channel, uint64_t from, uint64_t to);
struct row_deleted deleted_of(uint64_t start, uint64_t end);
struct raftlog_entry entry_of(uint64_t index, uint64_t term, const char *text);

/* The seqs that an iterator returns, and its error: "1,2,3" or "1,2 corrupt". */
const char *seqs_of(struct store_iter *iter);

/* Counts the calls of fsync by this thread. RocksDB's own are not among them. */
extern _Thread_local int fixture_syncs;

#endif
