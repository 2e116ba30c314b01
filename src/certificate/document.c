/* SPDX-License-Identifier: Apache-2.0 */
/* Writes certificates of erasure. A document has its fields in the order in which people read them. The signatures
 * cover its canonical form (canonical.h), which does not depend on that order.
 *
 * The put_ functions append to JSON that is open in `out`. In the names jwrite_member_*, "member" means a field of a
 * JSON object. */
#include "certificate/document.h"

#include <inttypes.h>

#include "base/user_list.h"
#include "certificate/key.h"
#include "sys/clock.h"
#include "text/base64.h"
#include "text/jvalue.h"
#include "text/jwrite.h"

/* Every member signs the claims and the list of what remains, so nodes of two versions must write the same texts. To
 * change one of them after a release, add a format. */
#define RECORDED                                                                                                       \
    "Each member below states what the cluster has recorded: by 'purged_at', every node that had or may have had a "   \
    "copy, including those in 'purged_from', had reported that no file of its store had "
#define NOR_REQUESTS                                                                                                   \
    ", nor any request for the same slot that was applied before the purge began. A signature proves who stated "      \
    "this, not that it is true."
static const char delete_claim[] = RECORDED "the deleted messages" NOR_REQUESTS;
static const char edit_claim[] =
    "An edit has replaced the text of the message. " RECORDED "the versions up to 'replaced_version'" NOR_REQUESTS;

static const char job_claim[] =
    "The job deleted the messages that were stored before it began, and that met its conditions: 'since', 'before', "
    "'channel_type' and 'channel_prefix' if they are set, and those that are true in 'withheld'. These are names of "
    "users or channels, which the certificate does not have. " RECORDED "these messages" NOR_REQUESTS;

static const char consumers_claim[] =
    "Consumers keep copies outside of Lethe. The issuer counts them as it saw them. 'confirmed' is the consumer's own "
    "statement that it has applied the deletes, which no node can check. 'pending' means that the consumer may still "
    "have the messages.";

/* Writes a count as a JSON number. A count above 2^53 - 1, which a JSON parser may round, becomes a string of
 * digits. */
static void put_count(struct buf *out, const char *name, uint64_t count)
{
    if (count <= CANONICAL_NUMBER_MAX)
        jwrite_member_u64(out, name, count);
    else
        jwrite_member_digits(out, name, count);
}

static void put_time(struct buf *out, const char *name, uint64_t wall_ms)
{
    char text[CLOCK_TEXT_SIZE];
    clock_format(wall_ms, text);
    jwrite_member_text(out, name, text);
}

static void put_public_key(struct buf *out, const uint8_t key[CERTIFICATE_KEY_BYTES])
{
    char text[CERTIFICATE_KEY_TEXT_SIZE];
    certificate_key_format(key, text);
    jwrite_member_text(out, "public_key", text);
}

static void put_signature(struct buf *out, const uint8_t signature[CERTIFICATE_SIGNATURE_BYTES])
{
    jwrite_key(out, "signature");
    buf_put_u8(out, '"');
    base64_append(out, bytes_of(signature, CERTIFICATE_SIGNATURE_BYTES));
    buf_put_u8(out, '"');
}

/* Writes the deleted ranges as one string: "1-100 205-205". */
static void put_seqs(struct buf *out, const struct msg_delete_record *record)
{
    jwrite_key(out, "seqs");
    buf_put_u8(out, '"');
    for (uint32_t i = 0; i < record->ranges_count; i++) {
        if (i > 0)
            buf_put_u8(out, ' ');
        jwrite_u64(out, record->ranges[i].start);
        buf_put_u8(out, '-');
        jwrite_u64(out, record->ranges[i].end);
    }
    buf_put_u8(out, '"');
}

/* Writes the node ids as "1,2,3". The caller adds the quotes. */
static void put_node_set(struct buf *out, const struct node_set *nodes)
{
    for (uint32_t i = 0; i < nodes->count; i++)
        buf_printf(out, "%s%u", i == 0 ? "" : ",", nodes->ids[i]);
}

/* Writes the field "delete" of a certificate for a single delete: which messages were deleted, when and by whom, and
 * when and from which nodes they were purged. */
static void put_delete(struct buf *out, const struct certificate_statement *statement)
{
    const struct msg_delete_record *record = statement->record;
    jwrite_key(out, "delete");
    buf_put_u8(out, '{');

    jwrite_member_text(out, "cluster", statement->cluster);
    jwrite_key(out, "delete_id");
    buf_printf(out, "\"%u-%" PRIu64 "\"", record->slot, record->log_index);

    jwrite_member_u64(out, "channel_type", record->channel.type);
    jwrite_member_string(out, "channel_id", record->channel.id);
    put_seqs(out, record);

    if (delete_is_edit(&record->origin))
        put_count(out, "replaced_version", record->origin.replaced_version);

    put_count(out, "deleted_count", record->deleted_count);
    put_count(out, "already_deleted_count", record->already_deleted);
    put_time(out, "deleted_at", record->deleted_at_ms);
    jwrite_texts(out, delete_origin_given(&record->origin)); /* "operator" and "reason" */
    jwrite_member_string(out, "request_id", record->origin.request_id);

    put_time(out, "purged_at", statement->slots[0].purged_ms);
    jwrite_key(out, "purged_from");
    buf_put_u8(out, '"');
    put_node_set(out, &statement->slots[0].purged_from);
    buf_put_u8(out, '"');
    buf_put_u8(out, '}');
}

static void put_time_or_null(struct buf *out, const char *name, uint64_t wall_ms)
{
    if (wall_ms == 0)
        jwrite_member_null(out, name);
    else
        put_time(out, name, wall_ms);
}

/* Writes the places of the names that had no message, in the order in which the names are hashed, counted from 1. */
static void put_unmatched_users(struct buf *out, struct bytes unmatched)
{
    jwrite_key(out, "unmatched_users");
    buf_put_u8(out, '[');
    for (uint32_t place = 0; place < 8 * unmatched.len; place++) {
        if (user_list_is_unmatched(unmatched, place)) {
            jwrite_comma(out);
            jwrite_u64(out, place + 1);
        }
    }
    buf_put_u8(out, ']');
}

/* Writes the field "job": who has asked for the job, and the conditions by which it has selected messages. */
static void put_job(struct buf *out, const struct certificate_statement *statement)
{
    const struct certificate_job *job = statement->job;
    jwrite_key(out, "job");
    buf_put_u8(out, '{');
    jwrite_member_text(out, "cluster", statement->cluster);
    jwrite_member_string(out, "job_id", job->id);
    jwrite_texts(out, delete_origin_given(&job->origin)); /* "operator" and "reason" */

    put_time_or_null(out, "since", job->selection.since_ms);
    put_time_or_null(out, "before", job->selection.before_ms);
    if (!type_filter_is_set(job->selection.channel_type))
        jwrite_member_null(out, "channel_type");
    else
        jwrite_member_u64(out, "channel_type", (uint64_t)type_filter_get(job->selection.channel_type));
    jwrite_member_string(out, "channel_prefix", job->selection.channel_prefix);
    jwrite_member_bool(out, "forget_channels", job->selection.forget_channels);
    jwrite_member_bool(out, "block", job->has_blocked);

    /* The user names, the channel id and the prefix in the conditions can be personal data, so the certificate omits
     * them. "withheld" only says which of them the job had. For example, "from_uid": true means that it selected by
     * sender. The field "channel_prefix" above can be filled only below feature level 3. */
    jwrite_key(out, "withheld");
    buf_put_u8(out, '{');
    jwrite_member_bool(out, "from_uid", job->selection.withheld & SELECTION_FROM_UID);
    jwrite_member_bool(out, "channel_id", job->selection.withheld & SELECTION_CHANNEL_ID);
    jwrite_member_bool(out, "channel_prefix", job->selection.withheld & SELECTION_CHANNEL_PREFIX);
    buf_put_u8(out, '}');

    /* The document has a salted hash of the names instead. */
    jwrite_member_string(out, "names_hash", job->selection.names_hash);
    if (job->selection.case_id.len > 0)
        jwrite_member_string(out, "case_id", job->selection.case_id);
    if (job->selection.unmatched_users.len > 0)
        put_unmatched_users(out, job->selection.unmatched_users);
    jwrite_member_u64(out, "slot_count", job->slots_count);
    buf_put_u8(out, '}');
}

/* Writes the field "removed_nodes": the ids of the nodes that were removed from the cluster, whose disks no purge
 * reaches. */
static void put_removed_nodes(struct buf *out, const struct certificate_statement *statement)
{
    jwrite_key(out, "removed_nodes");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < statement->removed_count; i++) {
        jwrite_comma(out);
        jwrite_u64(out, statement->removed[i]);
    }
    buf_put_u8(out, ']');
}

/* Writes the field "slots", in which a member states what a job has done in each slot that the member stores. The value
 * is one string, with one item for each slot, separated by spaces. An item has the fields of struct certificate_slot:
 *
 *   SLOT:VOTERS:PURGED_FROM:DELETES:MESSAGES:LAST_INDEX:END_INDEX:BEGAN_MS:ENDED_MS:PURGED_MS
 *
 * PURGED_FROM lists the nodes that have purged the messages, such as 1,2,3. All other fields are single numbers. */
static void put_slots(struct buf *out, const struct certificate_statement *statement)
{
    jwrite_key(out, "slots");
    buf_put_u8(out, '"');
    for (uint32_t i = 0; i < statement->slots_count; i++) {
        const struct certificate_slot *slot = &statement->slots[i];
        buf_printf(out, "%s%u:%u:", i == 0 ? "" : " ", slot->slot, slot->voters);

        put_node_set(out, &slot->purged_from);
        const uint64_t numbers[] = {slot->deletes,  slot->messages, slot->last_index, slot->end_index,
                                    slot->began_ms, slot->ended_ms, slot->purged_ms};
        for (size_t k = 0; k < ARRAY_LEN(numbers); k++) {
            buf_put_u8(out, ':');
            jwrite_u64(out, numbers[k]);
        }
    }
    buf_put_u8(out, '"');
}

/* Writes the field "consumers": how many have confirmed the deletes, and how many have not yet. The field is left
 * out if there are none, and is null if they are not known. */
static void put_consumers(struct buf *out, const struct certificate *certificate)
{
    if (certificate->are_consumers_unknown) {
        jwrite_member_null(out, "consumers");
        return;
    }
    if (certificate->consumers_confirmed + certificate->consumers_pending == 0)
        return;

    jwrite_key(out, "consumers");
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "confirmed_count", certificate->consumers_confirmed);
    jwrite_member_u64(out, "pending_count", certificate->consumers_pending);
    buf_put_u8(out, '}');
}

static void put_subject(struct buf *out, const struct certificate_statement *statement)
{
    if (statement->job == NULL)
        put_delete(out, statement);
    else
        put_job(out, statement);
}

/* Appends the value of "member": the part of a statement that is specific to the signing node. */
static void append_member(const struct certificate_statement *statement, struct buf *out)
{
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "node", statement->node);
    jwrite_key(out, "incarnation");
    buf_printf(out, "\"%016" PRIx64 "\"", statement->incarnation);
    jwrite_member_text(out, "build", statement->build);

    /* A verifier checks that a majority of each slot's voting replicas have signed, so it needs their number. A single
     * delete has only one slot. For a job, put_slots writes the number for each slot, with the job's results there. */
    if (statement->job != NULL)
        put_slots(out, statement);
    else
        jwrite_member_u64(out, "voter_count", statement->slots[0].voters);
    buf_put_u8(out, '}');
}

/* Writes the field "members": each member's statement, public key and signature. */
static void put_signed_statements(struct buf *out, const struct certificate *certificate)
{
    jwrite_key(out, "members");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_part *part = &certificate->parts[i];
        jwrite_comma(out);
        buf_put_u8(out, '{');
        jwrite_key(out, "member");
        append_member(&part->statement, out);
        put_public_key(out, part->public_key);
        put_signature(out, part->signature);
        buf_put_u8(out, '}');
    }
    buf_put_u8(out, ']');
}

/* Adds to a list the nodes that it does not have yet, as far as they fit. */
static void add_distinct_nodes(const struct node_set *nodes, uint32_t list[CERTIFICATE_MEMBERS_MAX], uint32_t *count)
{
    for (uint32_t i = 0; i < nodes->count && *count < CERTIFICATE_MEMBERS_MAX; i++) {
        uint32_t at = 0;
        while (at < *count && list[at] != nodes->ids[i])
            at++;
        if (at == *count)
            list[(*count)++] = nodes->ids[i];
    }
}

struct certificate_total certificate_sum(const struct certificate *certificate)
{
    struct certificate_total total = {.began_ms = UINT64_MAX};

    bool is_counted[SLOTS_MAX] = {false}; /* count each slot once, although all its replicas report it */
    uint32_t purged_node_ids[CERTIFICATE_MEMBERS_MAX];
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_statement *statement = &certificate->parts[i].statement;
        for (uint32_t k = 0; k < statement->slots_count; k++) {
            const struct certificate_slot *slot = &statement->slots[k];

            /* The numbers can come from a forged document. So the slot number is checked, and the sums stop at
             * UINT64_MAX instead of wrapping around. */
            if (slot->slot < SLOTS_MAX && !is_counted[slot->slot]) {
                is_counted[slot->slot] = true;
                total.deletes += MIN(slot->deletes, UINT64_MAX - total.deletes);
                total.messages += MIN(slot->messages, UINT64_MAX - total.messages);
                total.began_ms = MIN(total.began_ms, slot->began_ms);
                total.ended_ms = MAX(total.ended_ms, slot->ended_ms);
                total.purged_ms = MAX(total.purged_ms, slot->purged_ms);
                add_distinct_nodes(&slot->purged_from, purged_node_ids, &total.purged_nodes_count);
            }
        }
    }
    return total;
}

void document_append_total(const struct certificate *certificate, struct buf *out)
{
    struct certificate_total total = certificate_sum(certificate);

    buf_put_u8(out, '{');
    jwrite_member_u64(out, "message_count", total.messages);
    jwrite_member_u64(out, "delete_count", total.deletes);
    put_time(out, "began_at", total.began_ms);
    put_time(out, "ended_at", total.ended_ms);
    put_time(out, "purged_at", total.purged_ms);
    buf_put_u8(out, '}');
}

uint64_t certificate_deleted_ms(const struct certificate *certificate)
{
    const struct certificate_statement *first = &certificate->parts[0].statement;
    return first->job == NULL ? first->record->deleted_at_ms : certificate_sum(certificate).ended_ms;
}

static void put_sentence(struct buf *out, const char *sentence)
{
    jwrite_comma(out);
    jwrite_string(out, bytes_of_string(sentence));
}

/* Writes the field "in_words": a list of sentences that tell the reader of a certificate which data may still exist in
 * spite of the erasure. */
static void put_remains_in_words(struct buf *out, const struct certificate_statement *statement)
{
    const struct certificate_job *job = statement->job;
    jwrite_key(out, "in_words");
    buf_put_u8(out, '[');

    put_sentence(out, job == NULL ? "Backups that began before the delete can have the messages."
                                  : "Backups that began before the job ended can have the messages.");

    /* To refuse a blocked user's new messages, the cluster must keep the name. */
    put_sentence(out, "The name of a user remains while any block of that user exists.");

    /* A job with the option forget_channels also removes the names of empty channels. It finds a user's channels in the
     * index of users, so it misses a channel whose index entry is already gone. The sentence names the two causes: an
     * earlier job has removed the entry, or the entry has expired with the records of the user's deletes. */
    if (job != NULL && job->selection.forget_channels)
        put_sentence(out, "The names of channels that still have messages remain, and of those in which the user wrote "
                          "only before an earlier job, or only messages whose deletes have left the delete log.");
    else
        put_sentence(out, "The names of the channels can remain.");

    if (statement->removed_count > 0)
        put_sentence(out, "The disks of removed nodes can have the messages.");
    if (job != NULL)
        put_sentence(out, "Messages that were sent or imported after the job began remain, whatever their timestamp.");

    put_sentence(out,
                 "Other messages remain, also if they quote these. A text that a client sends again is new input.");
    put_sentence(out, "For a limited time, a hash of the sender and the client_msg_no remains, to recognize retries.");
    put_sentence(out, "Memory and freed disk blocks keep their bytes until they are overwritten.");
    put_sentence(
        out,
        "Copies outside of the cluster remain: in clients, exports, disk images, and nodes from before a restore.");
    buf_put_u8(out, ']');
}

/* Writes the field "remains": what an erasure does not remove, for programs and in words. */
static void put_remains(struct buf *out, const struct certificate_statement *statement)
{
    bool forgets = statement->job != NULL && statement->job->selection.forget_channels;
    jwrite_key(out, "remains");
    buf_put_u8(out, '{');

    /* The names of channels normally stay in the files: "all". A job with the option forget_channels forgets the
     * channels that it empties, so only the "not_forgotten" ones remain. */
    jwrite_member_text(out, "channel_names", forgets ? "not_forgotten" : "all");
    put_removed_nodes(out, statement);
    put_remains_in_words(out, statement);
    buf_put_u8(out, '}');
}

/* Returns the text that says what the certificate proves: for a job, an edit or a delete. */
static const char *claim_of(const struct certificate_statement *statement)
{
    if (statement->job != NULL)
        return job_claim;
    return delete_is_edit(&statement->record->origin) ? edit_claim : delete_claim;
}

/* Writes the fields that every member signs. */
static void put_shared_fields(struct buf *out, const struct certificate_statement *statement)
{
    jwrite_member_text(out, "format", statement->job == NULL ? DOCUMENT_DELETE_FORMAT : DOCUMENT_JOB_FORMAT);
    jwrite_member_text(out, "claim", claim_of(statement));
    put_subject(out, statement);
    put_remains(out, statement);
    jwrite_member_text(out, "consumers_claim", consumers_claim);
}

/* ---- what is signed ----------------------------------------------------------------------------- */

void document_append_member_text(const struct jvalue *document, const struct jvalue *member, struct buf *out)
{
    /* The text is {"member":MEMBER,"shared":DOCUMENT}. DOCUMENT leaves out the fields in this list, which the issuer
     * adds after the members have signed. Any other field that a dishonest issuer adds becomes part of the text, and so
     * makes the members' signatures invalid. */
    static const char *const added_by_issuer[] = {"total",      "members",   "consumers", "issued_by",
                                                  "public_key", "signature", NULL};
    buf_append_string(out, "{\"member\":");
    canonical_append(member, /* omitted */ NULL, out);
    buf_append_string(out, ",\"shared\":");
    canonical_append(document, added_by_issuer, out);
    buf_put_u8(out, '}');
}

void document_append_issuer_text(const struct jvalue *document, struct buf *out)
{
    static const char *const omitted[] = {"signature", NULL};
    canonical_append(document, omitted, out);
}

/* Appends the exact bytes that a member's signature covers. They have two pieces: the fields that are the same for all
 * members ("shared"), such as what was deleted, and the member's own fields, such as its node id. */
static void append_text_to_sign(const struct certificate_statement *statement, struct buf *out)
{
    struct buf shared_json = BUF_INIT, member_json = BUF_INIT;
    buf_put_u8(&shared_json, '{');
    put_shared_fields(&shared_json, statement);
    buf_put_u8(&shared_json, '}');
    append_member(statement, &member_json);

    /* Parse both pieces, and write them again in canonical form, as a verifier does. Parsing fails if a string is not
     * UTF-8. Nothing is appended then, and certificate_is_signed refuses the statement. */
    const struct jvalue *shared, *member;
    struct arena arena;
    arena_init(&arena);
    if (canonical_parse(buf_bytes(&shared_json), &arena, &shared, /* why */ NULL) == OK &&
        canonical_parse(buf_bytes(&member_json), &arena, &member, /* why */ NULL) == OK)
        document_append_member_text(shared, member, out);

    arena_done(&arena);
    buf_done(&shared_json);
    buf_done(&member_json);
}

void certificate_sign(const struct certificate_key *key, const struct certificate_statement *statement,
                      uint8_t ret_signature[CERTIFICATE_SIGNATURE_BYTES])
{
    struct buf text = BUF_INIT;
    append_text_to_sign(statement, &text);
    key_sign(key, buf_bytes(&text), ret_signature);
    buf_done(&text);
}

bool certificate_is_signed(const struct certificate_part *part)
{
    struct buf text = BUF_INIT;
    append_text_to_sign(&part->statement, &text);

    /* The text is empty if the statement has invalid UTF-8. A signature of an empty text proves nothing. */
    bool ret = text.len > 0 && key_verify(part->public_key, buf_bytes(&text), part->signature);
    buf_done(&text);
    return ret;
}

/* ---- the document ------------------------------------------------------------------------------- */

/* Appends the whole document except the issuer's signature. */
static void append_unsigned(const struct certificate *certificate, const struct certificate_key *key, struct buf *out)
{
    /* The shared fields are written only once, from the first statement. */
    const struct certificate_statement *first = &certificate->parts[0].statement;
    buf_put_u8(out, '{');
    put_shared_fields(out, first);

    if (first->job != NULL) {
        jwrite_key(out, "total");
        document_append_total(certificate, out);
    }
    put_consumers(out, certificate);
    put_signed_statements(out, certificate);

    uint8_t public_key[CERTIFICATE_KEY_BYTES];
    certificate_key_public(key, public_key);
    jwrite_member_u64(out, "issued_by", certificate->issuer);
    put_public_key(out, public_key);
    buf_put_u8(out, '}');
}

enum err certificate_write(const struct certificate *certificate, const struct certificate_key *key, struct buf *out,
                           struct why *why)
{
    assert(certificate->parts_count > 0);
    struct buf json = BUF_INIT, signed_text = BUF_INIT;
    append_unsigned(certificate, key, &json);

    /* The issuer signs the canonical form, for which the document must be parsed. */
    const struct jvalue *document;
    struct arena arena;
    arena_init(&arena);
    enum err err = canonical_parse(buf_bytes(&json), &arena, &document, why);
    if (err == OK) {
        uint8_t signature[CERTIFICATE_SIGNATURE_BYTES];
        document_append_issuer_text(document, &signed_text);
        key_sign(key, buf_bytes(&signed_text), signature);

        json.len--; /* removes the closing brace, to add one more field */
        put_signature(&json, signature);
        buf_put_u8(&json, '}');
        jvalue_append_pretty(out, buf_bytes(&json));
    }

    arena_done(&arena);
    buf_done(&json);
    buf_done(&signed_text);
    return err;
}
