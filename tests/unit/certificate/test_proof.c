/* SPDX-License-Identifier: Apache-2.0 */
/* The proof of a case: which two certificates make one. */
#include "samples.h"
#include "suites.h"

static void write_part(struct sample *sample, const char *case_id, uint8_t withheld, struct buf *out)
{
    sample->job.selection.case_id = bytes_of_string(case_id);
    sample->job.selection.withheld = withheld;
    sample_write(sample, out);
}

static enum err verify(const struct buf *text)
{
    struct certificate_proof proof;
    struct arena arena;
    arena_init(&arena);
    enum err err = certificate_verify_proof(buf_bytes(text), &arena, &proof, NULL);
    arena_done(&arena);
    return err;
}

static enum err verify_pair(const struct buf *user, const struct buf *own_channels)
{
    struct buf text = BUF_INIT;
    certificate_write_case(buf_bytes(user), buf_bytes(own_channels), &text);
    enum err err = verify(&text);
    buf_done(&text);
    return err;
}

START_TEST(a_case_needs_both_of_its_certificates)
{
    struct buf user = BUF_INIT, own = BUF_INIT, other = BUF_INIT;
    struct sample sample;
    sample_init(&sample);
    sample_be_job(&sample);
    write_part(&sample, "aa", SELECTION_FROM_UID, &user);
    write_part(&sample, "aa", SELECTION_CHANNEL_PREFIX, &own);
    ck_assert_int_eq(verify_pair(&user, &own), OK);
    ck_assert_int_eq(verify(&user), ERR_NOT_SUPPORTED);
    ck_assert_int_eq(verify(&own), ERR_NOT_SUPPORTED);
    ck_assert_int_eq(verify_pair(&own, &user), ERR_BAD_FORMAT);
    ck_assert_int_eq(verify_pair(&user, &user), ERR_BAD_FORMAT);
    ck_assert_int_eq(verify_pair(&own, &own), ERR_BAD_FORMAT);

    write_part(&sample, "bb", SELECTION_CHANNEL_PREFIX, &other);
    ck_assert_int_eq(verify_pair(&user, &other), ERR_BAD_FORMAT);

    for (int i = 0; i < SAMPLE_MEMBERS; i++)
        sample.parts[i].statement.cluster = "fedcba9876543210";
    write_part(&sample, "aa", SELECTION_CHANNEL_PREFIX, &other);
    ck_assert_int_eq(verify_pair(&user, &other), ERR_BAD_FORMAT);

    /* Two ordinary jobs make no case. */
    write_part(&sample, "", SELECTION_FROM_UID, &user);
    write_part(&sample, "", SELECTION_CHANNEL_PREFIX, &own);
    ck_assert_int_eq(verify(&user), OK);
    ck_assert_int_eq(verify_pair(&user, &own), ERR_BAD_FORMAT);

    sample_done(&sample);
    buf_done(&user);
    buf_done(&own);
    buf_done(&other);
}
END_TEST

Suite *suite_proof(void)
{
    return UNIT_SUITE("proof", 60, a_case_needs_both_of_its_certificates);
}
