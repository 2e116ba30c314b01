/* SPDX-License-Identifier: Apache-2.0 */
/* Writes and verifies the proof of a case, which wraps the certificates of its two jobs. The wrapper is not signed:
 * the nodes tie the two together by the case_id that they sign in both. As in verify.c, add no rule that
 * docs/guides/check-a-certificate.md does not have. */
#include <string.h>

#include "certificate/document.h"

static const char *const field_names[] = {[PROOF_USER] = "user", [PROOF_OWN_CHANNELS] = "own_channels"};

void certificate_write_case(struct bytes user, struct bytes own_channels, struct buf *out)
{
    buf_printf(out, "{\"format\":\"" DOCUMENT_CASE_FORMAT "\",\"%s\":", field_names[PROOF_USER]);
    buf_append_bytes(out, user);
    buf_printf(out, ",\"%s\":", field_names[PROOF_OWN_CHANNELS]);
    buf_append_bytes(out, own_channels);
    buf_append_string(out, "}\n");
}

static const struct certificate_statement *statement_of(const struct certificate_proof *proof, uint32_t index)
{
    return &proof->certificates[index].parts[0].statement;
}

static struct bytes case_id_of(const struct certificate_statement *statement)
{
    return statement->job == NULL ? BYTES_NONE : statement->job->selection.case_id;
}

static bool has_users(const struct certificate_statement *statement)
{
    return (statement->job->selection.withheld & SELECTION_FROM_UID) != 0;
}

/* Checks that the two verified certificates are those of one case, each in its place. */
static enum err check_pair(const struct certificate_proof *proof, struct why *why)
{
    const struct certificate_statement *user = statement_of(proof, PROOF_USER);
    const struct certificate_statement *own = statement_of(proof, PROOF_OWN_CHANNELS);
    if (case_id_of(user).len == 0 || !bytes_is_equal(case_id_of(user), case_id_of(own)) ||
        strcmp(user->cluster, own->cluster) != 0)
        return why_set(why, ERR_BAD_FORMAT, "its two certificates are not of the same case");
    if (!has_users(user) || has_users(own))
        return why_set(why, ERR_BAD_FORMAT, "a certificate of the case is in the place of the other");
    return OK;
}

static enum err verify_case(const struct jvalue *document, struct arena *arena, struct certificate_proof *ret,
                            struct why *why)
{
    const struct jvalue *parts[PROOF_CERTIFICATES_MAX];
    for (uint32_t i = 0; i < PROOF_CERTIFICATES_MAX; i++) {
        parts[i] = jvalue_find(document, field_names[i]);
        if (parts[i] == NULL || parts[i]->kind != JVALUE_OBJECT || document->count != 1 + PROOF_CERTIFICATES_MAX)
            return why_set(why, ERR_BAD_FORMAT, "a case must have exactly 'format', 'user' and 'own_channels'");
    }

    enum err err = OK;
    ret->count = PROOF_CERTIFICATES_MAX;
    for (uint32_t i = 0; err == OK && i < ret->count; i++)
        err = document_verify(parts[i], arena, &ret->certificates[i], why);
    return err == OK ? check_pair(ret, why) : err;
}

enum err certificate_verify_proof(struct bytes text, struct arena *arena, struct certificate_proof *ret,
                                  struct why *why)
{
    const struct jvalue *document = NULL;
    enum err err = document_parse(text, arena, &document, why);
    if (err != OK)
        return err;

    const struct jvalue *format = jvalue_find(document, "format");
    if (format != NULL && format->kind == JVALUE_STRING &&
        bytes_is_equal(format->string, bytes_of_string(DOCUMENT_CASE_FORMAT)))
        return verify_case(document, arena, ret, why);

    ret->count = 1;
    err = document_verify(document, arena, &ret->certificates[0], why);
    if (err == OK && case_id_of(statement_of(ret, 0)).len > 0)
        return why_set(why, ERR_NOT_SUPPORTED, "this is only one of the two certificates of a person's case");
    return err;
}
