/* SPDX-License-Identifier: Apache-2.0 */
/* The commands of src/certificate/README.md: jq gets the signed texts from a document, and openssl checks the signatures. */
#include <stdio.h>
#include <stdlib.h>

#include "samples.h"
#include "suites.h"
#include "sys/file.h"

static const char commands[] =
    "cd \"$1\" && "
    "check() { { echo '-----BEGIN PUBLIC KEY-----'; jq -r \"$2.public_key\" certificate.json;"
    "            echo '-----END PUBLIC KEY-----'; } >key.pem &&"
    "          jq -cj \"$1\" certificate.json >signed &&"
    "          jq -r \"$2.signature\" certificate.json | base64 -d >signature &&"
    "          openssl pkeyutl -verify -pubin -inkey key.pem -rawin -in signed -sigfile signature; "
    "} && "
    "check 'del(.signature)' '' && "
    "for i in 0 1 2; do"
    "    check \"{$2, member: .members[$i].member}\" \".members[$i]\" || exit 1; "
    "done";

/* Runs the commands on the document. subject: what it is about, "delete" or "job" */
static int run(const char *folder, const struct buf *document, const char *subject)
{
    char path[4096];
    struct buf command = BUF_INIT;
    snprintf(path, sizeof(path), "%s/certificate.json", folder);
    ck_assert_int_eq(file_write_atomic(path, buf_bytes(document), 0600, NULL), OK);
    ck_assert_int_eq(setenv("COMMANDS", commands, 1), 0);
    buf_printf(&command, "sh -c \"$COMMANDS\" sh '%s' %s >'%s/output' 2>&1", folder, subject, folder);
    int ret = system(buf_string(&command));
    buf_done(&command);
    return ret;
}

START_TEST(openssl_accepts_all_signatures)
{
    /* every character below U+0100, and some others */
    struct buf text = BUF_INIT;
    for (unsigned c = 0; c < 0x100; c++) {
        if (c >= 0x80)
            buf_put_u8(&text, (uint8_t)(0xc0 | c >> 6));
        buf_put_u8(&text, (uint8_t)(c < 0x80 ? c : (0x80 | (c & 0x3f))));
    }
    buf_append_string(&text, "\u2028\u2029\u65e5\u672c\uffff\U0001f600\U0010ffff \\u0041 </script>");
    struct sample sample;
    struct buf document = BUF_INIT;
    sample_init(&sample);
    sample.record.origin.reason = sample.record.channel.id = buf_bytes(&text);
    sample.record.deleted_count = 9007199254740991; /* larger numbers are rounded by jq */
    sample_write(&sample, &document);
    ck_assert_int_eq(run(sample.folder, &document, "delete"), 0);
    sample_be_job(&sample);
    sample_write(&sample, &document);
    ck_assert_int_eq(run(sample.folder, &document, "job"), 0);
    buf_done(&text);
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

START_TEST(openssl_refuses_a_changed_text)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    sample_init(&sample);
    sample_write(&sample, &document);
    char *found = strstr(buf_string(&document), "GDPR request 17");
    ck_assert_ptr_nonnull(found);
    found[0] = 'g';
    ck_assert_int_ne(run(sample.folder, &document, "delete"), 0);
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

Suite *suite_openssl(void)
{
    return UNIT_SUITE("openssl", 30, openssl_accepts_all_signatures, openssl_refuses_a_changed_text);
}
