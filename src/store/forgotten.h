/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of forgotten names. A slot keeps the last seq of a forgotten channel, so that a new channel with the same
 * name uses no seq again. The row is the deleted range from 1 to that seq. So digests, installs and backups cover it
 * like any other deleted range. Its key has a *pseudonym* in place of the name: 128 bits of a keyed SHA-256 hash. No
 * two names share a row. The pseudonym does not reveal the name, but whoever has the key can confirm a guess.
 * Thread: as store.h. */
#ifndef STORE_FORGOTTEN_H
#define STORE_FORGOTTEN_H

#include "store/store.h"

/* A pseudonym is a channel of type 0. Its id is this control character, which channel_check refuses, and the hash in
 * hex digits. */
enum { PSEUDONYM_MARK = 1 };

/* Memory for the id of a pseudonym. */
struct pseudonym {
    char id[1 + HASH128_HEX_SIZE];
};

/* The id of the result points into *space. `key` is the slot's key for the hash, which is stored as
 * STORE_SLOT_NAME_KEY. */
struct channel pseudonym_of(struct channel channel, uint64_t key, struct pseudonym *space);

static inline bool channel_is_pseudonym(struct channel channel)
{
    return channel.type == 0 && channel.id.len > 0 && channel.id.data[0] == PSEUDONYM_MARK;
}

struct forgotten {
    uint64_t last_seq; /* 0: the name has no row */
    /* A client can ask for a delete in a channel that is already forgotten. Nothing is left to delete then, but an undo
     * could later bring the messages back from a backup. So the request must be remembered. The delete log cannot do
     * that, because its records contain the name. These two numbers, the *seal*, do: no undo may bring back a message
     * up to sealed_seq, or one from before sealed_ms. */
    uint64_t sealed_seq, sealed_ms;
};

/* Returns `forgotten` with its seal extended to cover `demand`. */
struct forgotten forgotten_sealed(struct forgotten forgotten, struct delete_demand demand);

static inline bool forgotten_is_equal(struct forgotten a, struct forgotten b)
{
    return a.last_seq == b.last_seq && a.sealed_seq == b.sealed_seq && a.sealed_ms == b.sealed_ms;
}

/* Returns the row of a forgotten name, to be stored with store_put_deleted. The seal goes into the two byte counts of
 * the row, which a forgotten channel does not need. */
static inline struct row_deleted row_forgotten(struct forgotten forgotten)
{
    return (struct row_deleted){1, forgotten.last_seq, .before_start.bytes = forgotten.sealed_seq,
                                .at_end.bytes = forgotten.sealed_ms};
}

/* Reads the row of a forgotten name with one lookup. Sets *ret to zeros if there is none.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT */
MUST_USE enum err store_get_forgotten(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                      struct channel pseudonym, struct forgotten *ret);

#endif
