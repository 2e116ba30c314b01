/* SPDX-License-Identifier: Apache-2.0 */
/* Valid certificates for tests. */
#ifndef TESTS_CERTIFICATE_SAMPLES_H
#define TESTS_CERTIFICATE_SAMPLES_H

#include "certificate/certificate.h"

enum { SAMPLE_MEMBERS = 3, SAMPLE_SLOTS = 2 /* of each member, in a cluster of three slots */ };

/* Three members, their keys, and one delete. Not to be copied: it points into itself. */
struct sample {
    char *folder; /* owned; has the key files */
    struct certificate_key *keys[SAMPLE_MEMBERS];
    struct range ranges[2];
    struct msg_delete_record record;
    struct certificate_job job;
    struct certificate_slot slots[SAMPLE_MEMBERS][SAMPLE_SLOTS];
    struct certificate_part parts[SAMPLE_MEMBERS];
    uint64_t removed[1];
    struct certificate certificate;
};

void sample_init(struct sample *sample);
/* Makes it the certificate of a job that deleted a user's messages. Each slot has two replicas. */
void sample_be_job(struct sample *sample);
void sample_done(struct sample *sample);
/* Signs the statements of all members. */
void sample_sign(struct sample *sample);
/* Replaces the content of out with the document, signed with keys[issuer]. */
void sample_issue(const struct sample *sample, int issuer, struct buf *out);
/* Signs all, and replaces the content of out with the document. */
void sample_write(struct sample *sample, struct buf *out);

#endif
