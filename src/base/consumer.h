/* SPDX-License-Identifier: Apache-2.0 */
/* A consumer is a named reader of the feed. Each slot stores all consumers, with the part of their cursors that belongs
 * to it. Thread: any. */
#ifndef BASE_CONSUMER_H
#define BASE_CONSUMER_H

#include "base/codec.h"
#include "base/selection.h"

enum { CONSUMERS_MAX = 64, CONSUMER_NAME_MAX_BYTES = 64, CONSUMER_OWNER_MAX_BYTES = 64 };

/* What a client states about a consumer. Strings are borrowed. */
struct consumer {
    struct bytes name;
    struct bytes owner;          /* the name of the token that created it; empty: none was needed */
    uint32_t channel_types;      /* its filter, as in struct selection */
    struct bytes channel_prefix; /* likewise */
    uint64_t index;              /* it has applied all entries of the slot up to here; 0: none */
};

/* A consumer as a slot stores it. */
struct consumer_state {
    struct consumer stated;
    uint64_t since_index; /* of the entry that created it, or of the last restore */
    uint64_t created_ms, updated_ms;
};

/* A name has 1 to 64 ASCII letters, digits, '-', '_' and '.', and begins with a letter or a digit.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err consumer_check_name(struct bytes name, struct why *why);
/* Checks the name and the limits of the other fields. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err consumer_check(const struct consumer *consumer, struct why *why);
/* Reading fails unless the result passes consumer_check. */
void consumer_fields(struct codec *codec, struct consumer *consumer);
void consumer_state_fields(struct codec *codec, struct consumer_state *state);

struct selection consumer_filter(const struct consumer *consumer);
/* Whether `stated` may change `stored`. Errors: ERR_CONFLICT  another filter; ERR_FORBIDDEN  another owner */
MUST_USE enum err consumer_check_same(const struct consumer *stored, const struct consumer *stated);
/* Whether the consumer may have messages of the channel. One without an id, which was forgotten, may be any of its type. */
bool consumer_reads_channel(const struct consumer *consumer, struct channel channel);
/* Whether it may have messages of a selection, whose deletes end at index. Conditions that are withheld count as met,
 * unless they were noted. A note says nothing about a consumer that came later, and that can have brought an old copy:
 * that one is concerned until it has confirmed the deletes. */
bool consumer_is_concerned(const struct consumer_state *state, const struct selection *selection, uint64_t index);
/* Before the name of its channel or its prefix is withheld, notes in a selection which consumers with a prefix read it.
 * The note is in arena. It has a space, and then each name with a space after it. */
void consumers_note_readers(const struct consumer_state *items, uint32_t count, struct selection *selection,
                            struct arena *arena);

#endif
