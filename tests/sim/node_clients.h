/* SPDX-License-Identifier: Apache-2.0 */
/* Clients of a world. Each call is an op with a number, which is contained in its command (in
 * the salt of a message, in the request id of a delete). So applied commands can be matched with
 * answers, also for retries with the same client_msg_no. */
#ifndef SIM_NODE_CLIENTS_H
#define SIM_NODE_CLIENTS_H

#include "node_witness.h"
#include "node_sim.h"

enum op_kind { OP_SEND, OP_DELETE, OP_READ, OP_TRANSFER, OP_RETAIN, OP_MEMBER, OP_USER, OP_SYNC, OP_EDIT, OP_GROW };

struct op {
    struct clients *clients;
    uint64_t number;
    enum op_kind kind;
    node_id node;
    slot_id slot;
    char as[24], channel[24], no[24], payload[64]; /* as: its name in the scenario */
    char from[24];
    uint32_t count;
    uint64_t seq, version;   /* of an edit; version: the expected one */
    uint64_t time_ms, holes; /* of an import, with seq; holes: a bit for each message that is one */
    uint64_t import_count;   /* of an import without seq: the count in the import position of its first message */
    bool adjusts_times;
    uint64_t lease_s, question_seq; /* of an open message */
    struct command *marked_job;     /* in the witness's arena; the BEGIN that the other slots get after this op */
    bool is_open, is_done;
    bool finalizes; /* finalizes an upgrade */
    enum err err;
    uint64_t floor;              /* a linearizable read must show at least this index */
    uint64_t applied;            /* number of indexes at which it was applied */
    uint64_t at_index;           /* the last of them */
    uint64_t began_us, ended_us; /* true time */
    /* the answer, for `expect` */
    struct msg_append_result first; /* of its first message */
    uint64_t deleted_count, already_deleted, page_index, last_seq;
    struct ranges visible;  /* owned */
    node_id served_by;      /* node whose store a read shows */
    struct msg_query query; /* of a read */
    int reader;             /* of a sync; see node_readers.c */
    struct node_call call;
};

struct clients {
    struct world *world;
    struct op **ops; /* owned, by number - 1 */
    uint32_t count, capacity;
    uint64_t answered, unknown, refused;
};

struct clients *clients_new(struct world *world);
void clients_free(struct clients *clients);
/* the newest with that name, or NULL */
struct op *clients_find(struct clients *clients, const char *as);
/* Commands of the language. */
enum step clients_send(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_retry(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_rule(struct clients *clients, struct machine *machine, const struct words *words); /* node_expiry.c */
enum step clients_hold(struct clients *clients, struct machine *machine, const struct words *words); /* node_holds.c */
/* retain N channel [age=ms] [messages=n]: sets the retention. Without limits, it removes them. */
enum step clients_forget(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_retain(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_delete(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_grow(struct clients *clients, struct machine *machine, const struct words *words); /* node_open.c */
enum step clients_start(struct clients *clients, struct machine *machine, const struct words *words, enum op_kind kind,
                        slot_id slot, const struct command *command);
enum step clients_edit(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_read(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_sync(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_transfer(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_member(struct clients *clients, struct machine *machine, const struct node_member_change *change,
                         const struct words *words);
/* Sends a step of a job that deletes the messages of a user to one slot. */
enum step clients_user(struct clients *clients, struct machine *machine, const struct words *words, slot_id slot,
                       const struct command_delete_job *step);
/* Sends a command whose result the model does not compare. */
enum step clients_command(struct clients *clients, struct machine *machine, const struct words *words, slot_id slot,
                          const struct command *command);
enum step clients_schedule(struct clients *clients, struct machine *machine, const struct words *words);
enum step clients_consume(struct clients *clients, struct machine *machine, const struct words *words);
/* node_import.c: reads the options of a send that make it an import; returns the originals of its messages, or NULL. */
void op_plan_import(struct op *op, const struct words *words);
const struct command_original *op_originals(const struct op *op, struct message_body *messages,
                                            struct command_original *space);
/* node_marks.c. Begins an erasure that leaves marks in slot 0, and op_spread_marked_job then in the other slots. */
enum step clients_marked_job(struct clients *clients, struct machine *machine, const struct words *words,
                             const struct command_delete_job *job);
void op_spread_marked_job(struct op *op);
/* Whether a mark covers a message of the append. Notes in the command when the marks were read. */
bool op_meets_mark(struct op *op, struct machine *machine, struct command *command);
bool ranges_parse(const char *text, struct ranges *ret);
/* Called by the witness for an op in an applied command. */
void clients_applied(struct clients *clients, slot_id slot, uint64_t index, const struct message_body *message);
void clients_applied_delete(struct clients *clients, slot_id slot, uint64_t index, struct bytes request_id);

#endif
