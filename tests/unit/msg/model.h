/* SPDX-License-Identifier: Apache-2.0 */
/* A simple model with arrays in memory and linear searches. It determines the expected result of
 * each command and query. */
#ifndef TESTS_UNIT_MSG_MODEL_H
#define TESTS_UNIT_MSG_MODEL_H

#include "rig.h"

enum { MODEL_CHANNELS = 8 };

struct model_message {
    uint64_t id, timestamp_ms;
    struct bytes payload, from_uid, client_msg_no; /* in the model's arena */
    bool deleted;
    uint64_t delete_index; /* of the delete that removed it */
};

struct model_channel {
    char name[16];
    uint32_t slot;
    struct model_message *messages; /* index 0 is seq 1 */
    uint64_t last_seq, capacity, last_timestamp_ms, created_ms, delete_version;
    bool exists;
    uint64_t retention[3];
};

struct model_dedup {
    uint32_t channel;
    struct bytes from_uid, client_msg_no, payload;
    uint64_t seq, log_index, timestamp_ms, generation;
    uint32_t position;
};

struct model_record {
    uint32_t channel;
    uint64_t log_index, deleted_at_ms, deleted_count, already_deleted;
    struct range *ranges;
    uint32_t ranges_count;
    struct bytes operator_name, reason; /* in the model's arena */
};

/* A job that deletes the messages of one user. */
struct model_job {
    char name[24];
    struct bytes user, prefix; /* in the model's arena */
    uint64_t fence, before_ms, changed_index;
    bool blocks, is_partial;
    uint8_t state; /* as in struct msg_delete_job */
};

struct model_slot {
    uint64_t generations[64], started_ms[64];
    uint32_t generations_count;
    struct model_dedup *dedup;
    size_t dedup_count, dedup_capacity;
    struct model_record *records;
    size_t records_count, records_capacity;
    uint64_t floor, requested_floor;
    struct model_job *jobs;
    size_t jobs_count, jobs_capacity;
};

struct model {
    struct model_channel channels[MODEL_CHANNELS];
    struct model_slot slots[RIG_SLOTS];
    struct arena arena;
};

void model_init(struct model *model);
void model_done(struct model *model);
/* Applies a command to the model and compares the result of the state machine. */
void model_apply(struct model *model, uint32_t slot, uint64_t index, const struct command *command,
                 const struct msg_result *result);
/* Whether the job covers this message. */
bool model_covers(const struct model_job *job, const struct model_channel *channel,
                  const struct model_message *message);
bool model_is_blocked(const struct model_slot *slot, struct bytes user);
/* Compares all kinds of queries for one channel, with random ranges. */
void model_compare_channel(const struct model *model, struct rig *rig, uint32_t channel, struct rng *rng);
/* Compares one page of the flushed state. */
void model_compare_page(const struct model_channel *channel, struct rig *rig, const struct msg_page_query *query);
/* Compares the delete log, its floor, counts, the list of channels, and the recomputed digest. */
void model_compare_slot(const struct model *model, struct rig *rig, uint32_t slot);

/* ---- random histories: history.c ---------------------------------------------------------------- */
struct history {
    struct rng rng;
    struct arena arena; /* of the last command */
    uint64_t time_ms;
    bool has_no_jobs; /* no jobs that delete a user's messages: a delta is always possible */
};

/* Creates the next command and sets *ret_slot to its slot. Its slices are valid until the next
 * call. */
struct command history_next(struct history *history, const struct model *model, uint32_t *ret_slot);

#endif
