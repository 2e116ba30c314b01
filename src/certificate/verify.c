/* SPDX-License-Identifier: Apache-2.0 */
/* Verifies a certificate, by the steps of docs/guides/check-a-certificate.md that need no saved keys. Auditors check
 * certificates with other programs, and must get the same verdict. So add no rule here that the guide does not have. */
#include <inttypes.h>
#include <string.h>

#include "base/utf8.h"
#include "certificate/document.h"
#include "certificate/key.h"
#include "certificate/words.h"

/* ---- signatures --------------------------------------------------------------------------------- */

/* Checks the signature of the issuer, and then that of each member. */
static enum err check_signatures(const struct jvalue *document, const struct certificate *certificate, struct why *why)
{
    struct buf text = BUF_INIT;
    enum err err = OK;
    document_append_issuer_text(document, &text);
    if (!key_verify(certificate->issuer_key, buf_bytes(&text), certificate->issuer_signature))
        err = why_set(why, ERR_BAD_FORMAT, "the signature of the whole document is not valid");

    /* certificate->parts was read from the JSON array "members", so both have the same length and order. */
    const struct jvalue *item = jvalue_find(document, "members")->first;
    for (uint32_t i = 0; i < certificate->parts_count && err == OK; i++, item = item->next) {
        const struct certificate_part *part = &certificate->parts[i];
        buf_clear(&text);
        document_append_member_text(document, jvalue_find(item, "member"), &text);
        if (!key_verify(part->public_key, buf_bytes(&text), part->signature))
            err = why_set(why, ERR_BAD_FORMAT, "the signature of node %" PRIu64 " is not valid", part->statement.node);
    }

    buf_done(&text);
    return err;
}

/* ---- majorities --------------------------------------------------------------------------------- */

/* Checks that no node has signed twice, which would count it twice towards a majority. */
static enum err check_nodes_differ(const struct certificate *certificate, struct why *why)
{
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        uint64_t node = certificate->parts[i].statement.node;
        for (uint32_t k = 0; k < i; k++)
            if (certificate->parts[k].statement.node == node)
                return why_set(why, ERR_BAD_FORMAT, "node %" PRIu64 " is listed twice", node);
    }
    return OK;
}

/* The statements about one slot that were read so far. */
struct slot_tally {
    const struct certificate_slot *first;
    uint32_t statements;
    uint32_t voters; /* the highest number that they state */
};

/* Adds one member's statement to `tallies`, which counts for each slot how many members have signed for it. All members
 * must state the same results for a slot, such as the number of deleted messages. */
static enum err tally_statement(const struct certificate_statement *statement, struct slot_tally tallies[SLOTS_MAX],
                                struct why *why)
{
    for (uint32_t i = 0; i < statement->slots_count; i++) {
        const struct certificate_slot *slot = &statement->slots[i];
        struct slot_tally *tally = &tallies[slot->slot];
        if (tally->first == NULL)
            tally->first = slot;
        if (!bytes_is_equal(slot->results_text, tally->first->results_text))
            return why_set(why, ERR_BAD_FORMAT, "node %" PRIu64 " and another one state different things about slot %u",
                           statement->node, slot->slot);

        tally->statements++;

        /* Members may disagree on the number of voters, because each states the number that it knew when it signed.
         * Keep the highest, which demands the most signatures. */
        tally->voters = MAX(tally->voters, slot->voters);
    }
    return OK;
}

/* Checks, for each slot that the certificate covers, that the members agree on the results (such as the number of
 * deleted messages), and that a majority of the slot's voters have signed. */
static enum err check_majorities(const struct certificate *certificate, struct why *why)
{
    struct slot_tally tallies[SLOTS_MAX] = {{.first = NULL}};
    enum err err = OK;
    for (uint32_t i = 0; i < certificate->parts_count && err == OK; i++)
        err = tally_statement(&certificate->parts[i].statement, tallies, why);

    /* Find the slots that need a majority: the one slot of a single delete (job == NULL), or all slots for a job.
     * All statements are about the same delete or job, so look at the first. */
    const struct certificate_statement *first = &certificate->parts[0].statement;
    uint32_t first_slot = first->job == NULL ? first->slots[0].slot : 0;
    uint32_t end_slot = first->job == NULL ? first_slot + 1 : first->job->slots_count;
    for (uint32_t i = first_slot; err == OK && i < end_slot; i++) {
        uint32_t majority = tallies[i].voters / 2 + 1;
        if (tallies[i].statements < majority)
            err = why_set(why, ERR_BAD_FORMAT, "slot %u needs the statements of %u replicas, but has %u", i, majority,
                          tallies[i].statements);
    }
    return err;
}

/* ---- sums --------------------------------------------------------------------------------------- */

/* Returns whether `value` equals the value of the JSON text, however either is written. */
static bool is_same_value(const struct jvalue *value, struct bytes json, struct arena *arena)
{
    const struct jvalue *other;
    if (canonical_parse(json, arena, &other, /* why */ NULL) != OK)
        return false;

    struct buf value_text = BUF_INIT, other_text = BUF_INIT;
    canonical_append(value, /* omitted */ NULL, &value_text);
    canonical_append(other, /* omitted */ NULL, &other_text);
    bool ret = bytes_is_equal(buf_bytes(&value_text), buf_bytes(&other_text));
    buf_done(&value_text);
    buf_done(&other_text);
    return ret;
}

/* Checks the field "total", in which the certificate of a job sums up all slots. Only the issuer signs this field.
 * So compute the sums again from the statements that the members have signed, and compare. */
static enum err check_total(const struct jvalue *document, const struct certificate *certificate, struct arena *arena,
                            struct why *why)
{
    const struct jvalue *total = jvalue_find(document, "total");
    bool is_single_delete = certificate->parts[0].statement.job == NULL;
    if (is_single_delete) /* it concerns only one slot, so "total" must be absent */
        return total == NULL ? OK : why_set(why, ERR_BAD_FORMAT, "the certificate of a delete has no 'total'");

    struct buf expected = BUF_INIT;
    document_append_total(certificate, &expected);
    bool is_right = total != NULL && is_same_value(total, buf_bytes(&expected), arena);
    buf_done(&expected);
    return is_right ? OK : why_set(why, ERR_BAD_FORMAT, "'total' does not follow from what the members have signed");
}

/* Returns whether the first character after white space is '{'. */
static bool begins_with_brace(struct bytes text)
{
    static const char blanks[] = {' ', '\t', '\r', '\n'};
    size_t at = 0;
    while (at < text.len && memchr(blanks, text.data[at], sizeof(blanks)) != NULL)
        at++;
    return at < text.len && text.data[at] == '{';
}

enum err document_parse(struct bytes text, struct arena *arena, const struct jvalue **ret, struct why *why)
{
    if (text.len > CERTIFICATE_MAX_BYTES)
        return why_set(why, ERR_TOO_LARGE, "a certificate has at most %d bytes", CERTIFICATE_MAX_BYTES);

    /* A file that does not even look like a JSON object was probably given by mistake. It gets ERR_NOT_SUPPORTED,
     * because ERR_BAD_FORMAT would report a forgery. A zero byte is valid UTF-8, but is a sign of UTF-16. */
    text = utf8_skip_bom(text);
    if (!utf8_is_valid(text) || words_have_nul(text))
        return why_set(why, ERR_NOT_SUPPORTED, "the file is not text in UTF-8");
    if (text.len == 0)
        return why_set(why, ERR_NOT_SUPPORTED, "the file is empty");
    if (!begins_with_brace(text))
        return why_set(why, ERR_NOT_SUPPORTED, "the file does not begin with '{', so it is no certificate");

    struct why parse_why = {.err = OK};
    if (canonical_parse(text, arena, ret, &parse_why) != OK)
        return why_set(why, ERR_BAD_FORMAT, "it is no certificate: %s", parse_why.text);
    return OK;
}

enum err document_verify(const struct jvalue *document, struct arena *arena, struct certificate *ret, struct why *why)
{
    struct certificate certificate;
    enum err err = document_read(document, arena, &certificate, why);
    if (err == OK)
        err = check_signatures(document, &certificate, why);
    if (err == OK)
        err = check_nodes_differ(&certificate, why);
    if (err == OK)
        err = check_majorities(&certificate, why);
    if (err == OK)
        err = check_total(document, &certificate, arena, why);

    if (err == OK)
        *ret = certificate;
    return err;
}

enum err certificate_verify(struct bytes text, struct arena *arena, struct certificate *ret, struct why *why)
{
    const struct jvalue *document = NULL;
    enum err err = document_parse(text, arena, &document, why);
    return err == OK ? document_verify(document, arena, ret, why) : err;
}
