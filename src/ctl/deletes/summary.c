/* SPDX-License-Identifier: Apache-2.0 */
/* Says what a certificate of erasure means, for a reader who does not know Lethe.
 *
 * All parts of a certificate describe the same thing, so parts[0] stands for all. That thing is either the `record` of
 * one delete or edit, or a `job` that has deleted the messages of a selection; the other pointer is NULL. Counts and
 * times are stated for each slot, and certificate_sum combines them. In the proof of a case, the first certificate
 * describes the user, and the second adds the own channels.
 *
 * The certificate of a job withholds the names of the users, and may withhold those of the channels. `verified_names`
 * has the names that the reader has given and that were verified against the job, or is NULL. */
#include "ctl/deletes/summary.h"

#include <inttypes.h>
#include <string.h>

#include "base/user_list.h"
#include "ctl/common/show.h"
#include "sys/clock.h"

void summary_begin_line(const char *label, struct buf *out)
{
    buf_printf(out, "\n%-13s", label);
}

/* Appends a time as "2025-06-15 15:06:40.098 UTC", made from the "2025-06-15T15:06:40.098Z" of clock_format. */
static void append_utc_time(uint64_t wall_ms, struct buf *out)
{
    char text[CLOCK_TEXT_SIZE];
    clock_format(wall_ms, text);
    int date_len = (int)strcspn(text, "T");
    const char *time_of_day = text + date_len + 1;
    buf_printf(out, "%.*s %.*s UTC", date_len, text, (int)strcspn(time_of_day, "Z"), time_of_day);
}

struct certificate_total summary_sum(const struct certificate_proof *proof)
{
    struct certificate_total sum = certificate_sum(&proof->certificates[0]);
    for (uint32_t i = 1; i < proof->count; i++) {
        struct certificate_total more = certificate_sum(&proof->certificates[i]);
        sum.deletes += MIN(more.deletes, UINT64_MAX - sum.deletes);
        sum.messages += MIN(more.messages, UINT64_MAX - sum.messages);
        sum.began_ms = MIN(sum.began_ms, more.began_ms);
        sum.ended_ms = MAX(sum.ended_ms, more.ended_ms);
        sum.purged_ms = MAX(sum.purged_ms, more.purged_ms);
        sum.purged_nodes_count = MAX(sum.purged_nodes_count, more.purged_nodes_count);
    }
    return sum;
}

struct bytes summary_unmatched_users(const struct certificate_proof *proof)
{
    const struct certificate_job *job = proof->certificates[0].parts[0].statement.job;
    return job == NULL ? BYTES_NONE : job->selection.unmatched_users;
}

void summary_append_claim(const struct certificate_proof *proof, struct buf *out)
{
    const struct certificate *certificate = &proof->certificates[0];
    const struct msg_delete_record *record = certificate->parts[0].statement.record;
    uint64_t count = record == NULL ? summary_sum(proof).messages : record->deleted_count;

    /* A delete has the count 0 if earlier deletes had already removed all of its messages. How many these were is not
     * known, so the text then gives no number. */
    if (record != NULL && delete_is_edit(&record->origin))
        buf_append_string(out, "the old text of a message was");
    else if (record != NULL && count == 0)
        buf_append_string(out, "messages that had been deleted before were");
    else
        buf_printf(out, "%s %s", client_plural(count, "message").text, count == 1 ? "was" : "were");
    buf_append_string(out, " erased from all nodes");

    /* A reader who sees only this line must not take the job for the erasure of a person. */
    if (record == NULL && selection_has_times(&certificate->parts[0].statement.job->selection))
        buf_append_string(out, ", but only those of a limited time");
    uint32_t unmatched_count = user_list_count_unmatched(summary_unmatched_users(proof));
    if (count > 0 && unmatched_count > 0)
        buf_printf(out, ", but %s matched nothing", client_plural(unmatched_count, "name").text);
}

/* Appends the lines that describe a single delete or edit. */
static void append_delete(const struct msg_delete_record *record, struct buf *out)
{
    /* If the channel has been forgotten, the channel id in the record is empty. */
    summary_begin_line("Channel:", out);
    buf_printf(out, "%u/", record->channel.type);
    client_append_printable(record->channel.id.len > 0 ? record->channel.id : bytes_of_string("(forgotten)"), out);

    summary_begin_line("What:", out);
    if (delete_is_edit(&record->origin))
        buf_printf(out, "versions up to %" PRIu64 " of 1 message", record->origin.replaced_version);
    else
        buf_append_string(out, client_plural(record->deleted_count, "message").text);
    if (record->already_deleted > 0)
        buf_printf(out, ", and %s deleted before or never used", client_plural(record->already_deleted, "seq").text);

    if (record->ranges_count > 0)
        buf_append_string(out, "; seq");
    for (uint32_t i = 0; i < record->ranges_count; i++) {
        buf_append_string(out, " ");
        ctl_append_range(record->ranges[i].start, record->ranges[i].end, out);
    }

    summary_begin_line("Delete:", out);
    buf_printf(out, "%u-%" PRIu64, record->slot, record->log_index);
}

/* Appends whose messages the job has deleted. The names can only come from verified_names, which may be NULL. */
static void append_users(const struct certificate_job *job, const struct selection *verified_names, struct buf *out)
{
    summary_begin_line("Whose:", out);

    /* If a job has selected by user, its certificate leaves out the names, and marks them in `withheld`. Without that
     * mark, the job had no condition on users. */
    if ((job->selection.withheld & SELECTION_FROM_UID) == 0) {
        buf_append_string(out, "all users");
    } else if (verified_names == NULL) {
        buf_append_string(out, "users whom the certificate does not name; check a name with --from-uid");
    } else {
        struct bytes users = verified_names->from_uid, unmatched = job->selection.unmatched_users, name;
        for (uint32_t place = 0; selection_next_user(&users, &name); place++) {
            if (user_list_is_unmatched(unmatched, place)) /* first, so that no name can push it out of sight */
                buf_append_string(out, "(nothing matched) ");
            client_append_printable(name, out);
            if (users.len > 0) /* one name per line, because a name can have a comma */
                summary_begin_line("", out);
        }
        if (unmatched.len == 0 && selection_count_users(verified_names) > 1) {
            summary_begin_line("Unknown:", out);
            buf_append_string(out, "whether each of these names has matched a message; a misspelt one erases nothing");
        }
    }
}

/* Appends the line that says which channels the job has covered, such as "Where: all channels of type 2 whose id begins
 * with room-". `selection` is the job's selection as the certificate shows it. */
static void append_channels(const struct selection *selection, const struct selection *verified_names, struct buf *out)
{
    /* A job can select channels by id or by a prefix of the id. The certificate always hides the id, and may hide
     * the prefix. A flag in `withheld` then shows that the job had such a condition. */
    bool selects_by_id = selection->withheld & SELECTION_CHANNEL_ID;
    bool selects_by_prefix = selection->channel_prefix.len > 0 || (selection->withheld & SELECTION_CHANNEL_PREFIX);

    /* Take the id or prefix from the reader's verified names, or else from the certificate. If neither has it, `name`
     * is empty. */
    const struct selection *known_names = verified_names == NULL ? selection : verified_names;
    struct bytes name = selects_by_id ? known_names->channel_id : known_names->channel_prefix;

    summary_begin_line("Where:", out);
    buf_append_string(out, "all channels");
    if (type_filter_is_set(selection->channel_type))
        buf_printf(out, " of type %d", type_filter_get(selection->channel_type));
    if (selects_by_id || selects_by_prefix) {
        buf_append_string(out, selects_by_id ? " whose id is " : " whose id begins with ");
        client_append_printable(name.len > 0 ? name : bytes_of_string("a name that the certificate does not have"),
                                out);
    }
    if (selection->forget_channels)
        buf_append_string(out, "; those that became empty were removed");
}

/* Appends the line about the second job of a case. own_prefix is empty unless it was verified. */
static void append_own_channels(const struct certificate *certificate, struct bytes own_prefix, struct buf *out)
{
    struct type_filter type = certificate->parts[0].statement.job->selection.channel_type;
    summary_begin_line("Also:", out);
    buf_append_string(out, "this user's own channels");
    if (type_filter_is_set(type))
        buf_printf(out, " of type %d", type_filter_get(type));
    if (own_prefix.len > 0) {
        buf_append_string(out, ", whose id begins with ");
        client_append_printable(own_prefix, out);
    }
    buf_printf(out, ": all that anyone had written there (%s), and the names of those that this left empty",
               client_plural(certificate_sum(certificate).messages, "message").text);
}

/* Appends the lines that describe the jobs: whose messages, how many and from when, in which channels, and the ids. */
static void append_jobs(const struct certificate_proof *proof, const struct verified_names *names, struct buf *out)
{
    const struct certificate_job *job = proof->certificates[0].parts[0].statement.job;
    const struct selection *verified_names = names == NULL ? NULL : &names->selection;
    struct certificate_total total = summary_sum(proof);
    uint64_t since_ms = job->selection.since_ms, before_ms = job->selection.before_ms;
    append_users(job, verified_names, out);

    summary_begin_line("What:", out);
    buf_append_string(out, client_plural(total.messages, "message").text);
    buf_append_string(out, ": all that were stored before the job began at ");
    append_utc_time(total.began_ms, out);
    if (since_ms != 0) {
        buf_append_string(out, ", and that have a timestamp from ");
        append_utc_time(since_ms, out);
    }
    if (before_ms != 0) {
        buf_append_string(out, since_ms != 0 ? " and before " : ", and that have a timestamp before ");
        append_utc_time(before_ms, out);
    }

    append_channels(&job->selection, verified_names, out);
    if (proof->count > PROOF_OWN_CHANNELS)
        append_own_channels(&proof->certificates[PROOF_OWN_CHANNELS], names == NULL ? BYTES_NONE : names->own_prefix,
                            out);

    summary_begin_line(proof->count == 1 ? "Job:" : "Jobs:", out);
    for (uint32_t i = 0; i < proof->count; i++) {
        buf_append_string(out, i == 0 ? "" : ", ");
        client_append_printable(proof->certificates[i].parts[0].statement.job->id, out);
    }
}

/* Appends a line with a label and a text that the client may have left empty. */
static void append_optional_line(const char *label, struct bytes text, struct buf *out)
{
    summary_begin_line(label, out);
    client_append_printable(text.len > 0 ? text : bytes_of_string("not recorded"), out);
}

static bool has_sentence(const struct certificate *certificate, struct bytes sentence)
{
    for (uint32_t i = 0; i < certificate->remains_count; i++)
        if (bytes_is_equal(certificate->remains[i], sentence))
            return true;
    return false;
}

/* Appends the certificates' own sentences on what can remain of the messages, such as copies in backups. */
static void append_remains(const struct certificate_proof *proof, struct buf *out)
{
    const struct certificate *first = &proof->certificates[0];
    buf_append_string(out, "\n\nWhat remains:\n");
    for (const struct certificate *certificate = first; certificate < first + proof->count; certificate++) {
        for (uint32_t i = 0; i < certificate->remains_count; i++) {
            if (certificate != first && has_sentence(first, certificate->remains[i]))
                continue;
            buf_append_string(out, "- ");
            client_append_printable(certificate->remains[i], out);
            buf_put_u8(out, '\n');
        }
    }
}

static void append_consumers(const struct certificate *certificate, const char *about, struct buf *out)
{
    if (certificate->are_consumers_unknown || certificate->consumers_confirmed + certificate->consumers_pending > 0)
        buf_printf(out, "\nOnly node %" PRIu64 " states this%s:\n", certificate->issuer, about);

    if (certificate->are_consumers_unknown)
        buf_append_string(
            out, "- Consumers may have copies. The issuer could not tell whether they have confirmed the delete.\n");
    if (certificate->consumers_confirmed > 0)
        buf_printf(out,
                   "- Consumers that say that they have deleted their copies: %" PRIu64 ". No node can check that.\n",
                   certificate->consumers_confirmed);
    if (certificate->consumers_pending > 0)
        buf_printf(out, "- Consumers that have not confirmed the delete, and may still have copies: %" PRIu64 ".\n",
                   certificate->consumers_pending);
}

void summary_append_consumers(const struct certificate_proof *proof, struct buf *out)
{
    for (uint32_t i = 0; i < proof->count; i++)
        append_consumers(&proof->certificates[i], i == PROOF_OWN_CHANNELS ? " about the own channels" : "", out);
}

void summary_append_subject(const struct certificate_proof *proof, const struct verified_names *names, struct buf *out)
{
    const struct certificate_statement *first = &proof->certificates[0].parts[0].statement;
    if (first->job == NULL)
        append_delete(first->record, out);
    else
        append_jobs(proof, names, out);
}

void summary_append_record(const struct certificate_proof *proof, struct buf *out)
{
    const struct certificate_statement *first = &proof->certificates[0].parts[0].statement;
    const struct delete_origin *origin = first->job == NULL ? &first->record->origin : &first->job->origin;
    struct certificate_total total = summary_sum(proof);
    append_optional_line("Asked by:", origin->operator_name, out);
    append_optional_line("Reason:", origin->reason, out);

    summary_begin_line("Deleted:", out);
    append_utc_time(MAX(certificate_deleted_ms(&proof->certificates[0]), total.ended_ms), out);
    summary_begin_line("Gone by:", out);
    append_utc_time(total.purged_ms, out);
    buf_printf(out, ", from the files of %s", client_plural(total.purged_nodes_count, "node").text);

    append_remains(proof, out);
}

void summary_append_details(const struct certificate *certificate, struct buf *out)
{
    static const char *const headings[] = {">NODE", "BUILD", "KEY", "SLOTS"};
    const struct certificate_statement *first = &certificate->parts[0].statement;
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));

    buf_append_string(out, "\ncluster ");
    client_append_printable(bytes_of_string(first->cluster), out);
    buf_put_u8(out, '\n');
    for (uint32_t i = 0; i < first->removed_count; i++)
        buf_printf(out, "node %" PRIu64 " was removed, and states nothing\n", first->removed[i]);

    for (const struct certificate_part *part = certificate->parts; part < certificate->parts + certificate->parts_count;
         part++) {
        char key[CERTIFICATE_KEY_TEXT_SIZE];
        struct buf slots = BUF_INIT;
        certificate_key_format(part->public_key, key);
        for (uint32_t k = 0; k < part->statement.slots_count; k++)
            buf_printf(&slots, "%s%u", k == 0 ? "" : ",", part->statement.slots[k].slot);

        ctl_add_number(table, part->statement.node);
        client_table_addf(table, "%s", part->statement.build);
        client_table_addf(table, "%s", key);
        client_table_add(table, buf_bytes(&slots));
        buf_done(&slots);
    }

    client_table_print(table, out);
    client_table_free(table);
}
