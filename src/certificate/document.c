/* SPDX-License-Identifier: Apache-2.0 */
/* Writes certificates: the texts that the nodes sign, and the JSON document made of them.
 * Signed texts have no white space, and their fields are in the order of the document, so `jq -c` can extract them
 * from a document. Numbers that can exceed 2^53 are written as strings, because jq would round them. */
#include "certificate/document.h"

#include "certificate/key.h"
#include "sys/clock.h"
#include "text/base64.h"
#include "text/jvalue.h"
#include "text/jwrite.h"

/* The format names and claims below are part of what is signed. To change one of these texts, raise the format's
 * number, and continue to accept the old format. */
static const char delete_format[] = "lethe-certificate-1";
#define RECORDED                                                                                                       \
    "Each member below states what the cluster has recorded: by 'purged_at', every node that had or may have had a "   \
    "copy, including those in 'purged_from', had reported that no file of its store had "
#define NOR_REQUESTS                                                                                                   \
    ", nor any request for the same slot that was applied before the purge began. A signature proves who stated "      \
    "this, not that it is true."
static const char delete_claim[] = RECORDED "the deleted messages" NOR_REQUESTS;
static const char edit_claim[] =
    "An edit has replaced the text of the message. " RECORDED "the versions up to 'replaced_version'" NOR_REQUESTS;

static const char job_format[] = "lethe-job-certificate-1";
static const char job_claim[] =
    "The job deleted the messages that were stored before it began, and that met its conditions: 'before', "
    "'channel_type' and 'channel_prefix' if they are set, and those that are true in 'withheld'. These are names of "
    "users or channels, which the certificate does not have. " RECORDED "these messages" NOR_REQUESTS;

static const char consumers_claim[] =
    "Consumers keep copies outside of Lethe. The issuer counts them as it saw them. 'confirmed' is the consumer's own "
    "statement that it has applied the deletes, which no node can check. 'pending' means that the consumer may still "
    "have the messages.";

static void put_time(struct buf *out, const char *name, uint64_t wall_ms)
{
    char text[CLOCK_TEXT_SIZE];
    clock_format(wall_ms, text);
    jwrite_member_text(out, name, text);
}

static void put_key(struct buf *out, const uint8_t key[CERTIFICATE_KEY_BYTES])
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

/* Writes the field "delete": the delete record that the statement is about. */
static void put_delete(struct buf *out, const struct certificate_statement *statement)
{
    const struct msg_delete_record *record = statement->record;
    jwrite_key(out, "delete");
    buf_put_u8(out, '{');
    jwrite_member_text(out, "cluster", statement->cluster);
    jwrite_key(out, "delete_id");
    buf_printf(out, "\"%u-%llu\"", record->slot, (unsigned long long)record->log_index);
    jwrite_member_u64(out, "channel_type", record->channel.type);
    jwrite_member_string(out, "channel_id", record->channel.id);
    put_seqs(out, record);
    if (delete_is_edit(&record->origin))
        jwrite_member_u64(out, "replaced_version", record->origin.replaced_version);
    jwrite_member_u64(out, "deleted_count", record->deleted_count);
    jwrite_member_u64(out, "already_deleted", record->already_deleted);
    put_time(out, "deleted_at", record->deleted_at_ms);
    jwrite_texts(out, delete_origin_given(&record->origin));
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

/* Writes the field "job": the job's origin and conditions. "withheld" says which names the document leaves out. */
static void put_job(struct buf *out, const struct certificate_statement *statement)
{
    const struct certificate_job *job = statement->job;
    jwrite_key(out, "job");
    buf_put_u8(out, '{');
    jwrite_member_text(out, "cluster", statement->cluster);
    jwrite_member_string(out, "job_id", job->id);
    jwrite_texts(out, delete_origin_given(&job->origin));
    put_time_or_null(out, "before", job->selection.before_ms);
    if (!type_filter_is_set(job->selection.channel_type))
        jwrite_member_null(out, "channel_type");
    else
        jwrite_member_u64(out, "channel_type", (uint64_t)type_filter_get(job->selection.channel_type));
    jwrite_member_string(out, "channel_prefix", job->selection.channel_prefix);
    jwrite_member_bool(out, "forget_channels", job->selection.forget_channels);
    jwrite_member_bool(out, "block", job->has_blocked);
    jwrite_key(out, "withheld");
    buf_put_u8(out, '{');
    jwrite_member_bool(out, "from_uid", job->selection.withheld & SELECTION_FROM_UID);
    jwrite_member_bool(out, "channel_id", job->selection.withheld & SELECTION_CHANNEL_ID);
    jwrite_member_bool(out, "channel_prefix", job->selection.withheld & SELECTION_CHANNEL_PREFIX);
    buf_put_u8(out, '}');
    jwrite_member_string(out, "names_hash", job->selection.names_hash);
    jwrite_member_u64(out, "slots", job->slots_count);
    buf_put_u8(out, '}');
}

static void put_nodes(struct buf *out, const char *name, const uint64_t *nodes, uint32_t count)
{
    jwrite_key(out, name);
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < count; i++) {
        jwrite_comma(out);
        jwrite_u64(out, nodes[i]);
    }
    buf_put_u8(out, ']');
}

static void put_removed(struct buf *out, const struct certificate_statement *statement)
{
    put_nodes(out, "removed_nodes", statement->removed, statement->removed_count);
}

/* Writes the slots as one string, separated by spaces. Each slot has the form
 * SLOT:VOTERS:PURGED_FROM:DELETES:MESSAGES:LAST_INDEX:END_INDEX:BEGAN_MS:ENDED_MS:PURGED_MS. */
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

/* Writes the consumers and the claim about them, nothing if there are none, and null if they are not known. */
static void put_consumers(struct buf *out, const struct certificate *certificate)
{
    if (certificate->are_consumers_unknown) {
        jwrite_member_null(out, "consumers");
        return;
    }
    if (certificate->consumers_confirmed + certificate->consumers_pending == 0)
        return;
    jwrite_member_text(out, "consumers_claim", consumers_claim);
    jwrite_key(out, "consumers");
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "confirmed", certificate->consumers_confirmed);
    jwrite_member_u64(out, "pending", certificate->consumers_pending);
    buf_put_u8(out, '}');
}

/* Writes the delete or the job that the statement is about. */
static void put_subject(struct buf *out, const struct certificate_statement *statement)
{
    if (statement->job == NULL)
        put_delete(out, statement);
    else
        put_job(out, statement);
}

/* Writes the field "member": the part of a statement that is specific to the signing node. */
static void put_member(struct buf *out, const struct certificate_statement *statement)
{
    jwrite_key(out, "member");
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "node", statement->node);
    jwrite_key(out, "incarnation");
    buf_printf(out, "\"%016llx\"", (unsigned long long)statement->incarnation);
    jwrite_member_text(out, "build", statement->build);
    if (statement->job != NULL)
        put_slots(out, statement);
    else
        jwrite_member_u64(out, "voters", statement->slots[0].voters);
    put_removed(out, statement);
    buf_put_u8(out, '}');
}

void document_append_statement(const struct certificate_statement *statement, struct buf *out)
{
    buf_put_u8(out, '{');
    put_subject(out, statement);
    put_member(out, statement);
    buf_put_u8(out, '}');
}

/* Writes the field "members": each member's statement, public key and signature. */
static void put_parts(struct buf *out, const struct certificate *certificate)
{
    jwrite_key(out, "members");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_part *part = &certificate->parts[i];
        jwrite_comma(out);
        buf_put_u8(out, '{');
        put_member(out, &part->statement);
        put_key(out, part->public_key);
        put_signature(out, part->signature);
        buf_put_u8(out, '}');
    }
    buf_put_u8(out, ']');
}

/* Adds to a list the nodes that it does not have yet, as far as they fit. */
static void add_nodes(const struct node_set *nodes, uint32_t list[CERTIFICATE_MEMBERS_MAX], uint32_t *count)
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
    struct certificate_total total = {.began_ms = 0};
    bool is_counted[SLOTS_MAX] = {false}; /* count each slot once, although all its replicas report it */
    uint32_t nodes[CERTIFICATE_MEMBERS_MAX];
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_statement *statement = &certificate->parts[i].statement;
        for (uint32_t k = 0; k < statement->slots_count; k++) {
            const struct certificate_slot *slot = &statement->slots[k];
            if (slot->slot < SLOTS_MAX && !is_counted[slot->slot]) {
                is_counted[slot->slot] = true;
                total.deletes += slot->deletes;
                total.messages += slot->messages;
                total.began_ms = total.began_ms == 0 ? slot->began_ms : MIN(total.began_ms, slot->began_ms);
                total.ended_ms = MAX(total.ended_ms, slot->ended_ms);
                total.purged_ms = MAX(total.purged_ms, slot->purged_ms);
                add_nodes(&slot->purged_from, nodes, &total.nodes);
            }
        }
    }
    return total;
}

/* Writes the field "total": the sums of a job over all slots. */
static void put_total(struct buf *out, const struct certificate *certificate)
{
    struct certificate_total total = certificate_sum(certificate);
    jwrite_key(out, "total");
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "messages", total.messages);
    jwrite_member_u64(out, "deletes", total.deletes);
    put_time(out, "began_at", total.began_ms);
    put_time(out, "ended_at", total.ended_ms);
    put_time(out, "purged_at", total.purged_ms);
    buf_put_u8(out, '}');
}

bool document_knows_format(struct bytes format)
{
    return bytes_is_equal(format, bytes_of_string(delete_format)) ||
           bytes_is_equal(format, bytes_of_string(job_format));
}

uint64_t certificate_deleted_ms(const struct certificate *certificate)
{
    const struct certificate_statement *first = &certificate->parts[0].statement;
    return first->job == NULL ? first->record->deleted_at_ms : certificate_sum(certificate).ended_ms;
}

uint32_t certificate_list_remains(const struct certificate *certificate, const char *ret[CERTIFICATE_REMAINS_MAX])
{
    const struct certificate_statement *first = &certificate->parts[0].statement;
    const struct certificate_job *job = first->job;
    uint32_t count = 0;
    ret[count++] = "Backups that began before the delete can have the messages.";
    ret[count++] = "The name of a user remains while any block of that user exists.";
    if (job != NULL && job->selection.forget_channels)
        ret[count++] = "The names of channels that still have messages remain, and of those in which the user wrote "
                       "only before an earlier job, or only messages whose deletes have left the delete log.";
    else /* even if the delete record no longer has the channel's name, the files can still contain it */
        ret[count++] = "The names of the channels can remain.";
    if (first->removed_count > 0)
        ret[count++] = "The disks of removed nodes can have the messages.";
    if (job != NULL)
        ret[count++] = "Messages that were sent or imported after the job began remain, whatever their timestamp.";
    ret[count++] = "Other messages remain, also if they quote these. A text that a client sends again is new input.";
    ret[count++] = "For a limited time, a hash of the sender and the client_msg_no remains, to recognize retries.";
    ret[count++] = "Memory and freed disk blocks keep their bytes until they are overwritten.";
    ret[count++] =
        "Copies outside of the cluster remain: in clients, exports, disk images, and nodes from before a restore.";
    return count;
}

/* Writes the field "remains". Only the issuer signs this field, so it must be derived entirely from the statements
 * that the members have signed. */
static void put_remains(struct buf *out, const struct certificate *certificate)
{
    const struct certificate_statement *first = &certificate->parts[0].statement;
    const struct certificate_job *job = first->job;
    const char *words[CERTIFICATE_REMAINS_MAX];
    uint32_t count = certificate_list_remains(certificate, words);
    jwrite_key(out, "remains");
    buf_put_u8(out, '{');
    put_time(out, "backups_begun_before", certificate_deleted_ms(certificate));
    jwrite_member_text(out, "channel_names", job != NULL && job->selection.forget_channels ? "not_forgotten" : "all");
    put_removed(out, first);
    jwrite_key(out, "in_words");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < count; i++) {
        jwrite_comma(out);
        jwrite_string(out, bytes_of_string(words[i]));
    }
    buf_append_string(out, "]}");
}

static const char *claim_of(const struct certificate_statement *statement)
{
    if (statement->job != NULL)
        return job_claim;
    return delete_is_edit(&statement->record->origin) ? edit_claim : delete_claim;
}

void document_append_body(const struct certificate *certificate, struct buf *out)
{
    assert(certificate->parts_count > 0);
    const struct certificate_statement *first = &certificate->parts[0].statement;
    buf_put_u8(out, '{');
    jwrite_member_text(out, "format", first->job == NULL ? delete_format : job_format);
    jwrite_member_text(out, "claim", claim_of(first));
    put_subject(out, first);
    if (first->job != NULL)
        put_total(out, certificate);
    put_remains(out, certificate);
    put_parts(out, certificate);
    put_consumers(out, certificate);
    jwrite_member_u64(out, "issued_by", certificate->issuer);
    put_key(out, certificate->issuer_key);
    buf_put_u8(out, '}');
}

void document_append(struct bytes body, const uint8_t signature[CERTIFICATE_SIGNATURE_BYTES], struct buf *out)
{
    struct buf whole = BUF_INIT;
    buf_append(&whole, body.data, body.len - 1); /* without the closing brace */
    put_signature(&whole, signature);
    buf_put_u8(&whole, '}');
    jvalue_append_pretty(out, buf_bytes(&whole));
    buf_done(&whole);
}

void certificate_sign(const struct certificate_key *key, const struct certificate_statement *statement,
                      uint8_t ret_signature[CERTIFICATE_SIGNATURE_BYTES])
{
    struct buf text = BUF_INIT;
    document_append_statement(statement, &text);
    key_sign(key, buf_bytes(&text), ret_signature);
    buf_done(&text);
}

bool certificate_is_signed(const struct certificate_part *part)
{
    struct buf text = BUF_INIT;
    document_append_statement(&part->statement, &text);
    bool ret = key_verify(part->public_key, buf_bytes(&text), part->signature);
    buf_done(&text);
    return ret;
}

void certificate_write(const struct certificate *certificate, const struct certificate_key *key, struct buf *out)
{
    struct certificate issued = *certificate;
    struct buf body = BUF_INIT;
    uint8_t signature[CERTIFICATE_SIGNATURE_BYTES];
    certificate_key_public(key, issued.issuer_key);
    document_append_body(&issued, &body);
    key_sign(key, buf_bytes(&body), signature);
    document_append(buf_bytes(&body), signature, out);
    buf_done(&body);
}
