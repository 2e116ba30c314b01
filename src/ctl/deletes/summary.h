/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: describes certificates of erasure in plain words (summary.c), and verifies certificate
 * files (certificate.c). Thread: main. */
#ifndef CTL_SUMMARY_H
#define CTL_SUMMARY_H

#include "certificate/certificate.h"
#include "ctl/common/command.h"

/* The names that the reader has given, and that were verified against the proof. */
struct verified_names {
    struct selection selection;
    struct bytes own_prefix; /* may be empty even for a case: its check does not need it */
};

/* Like certificate_sum, for all certificates of the proof. */
struct certificate_total summary_sum(const struct certificate_proof *proof);
/* Returns selection.unmatched_users of the job for the users. It is empty for the certificate of a delete. */
struct bytes summary_unmatched_users(const struct certificate_proof *proof);
/* Appends what the proof claims: "3 messages were erased from all nodes". */
void summary_append_claim(const struct certificate_proof *proof, struct buf *out);
/* Starts a new line with a label, padded so that the values of all lines are aligned. */
void summary_begin_line(const char *label, struct buf *out);
/* Appends whose and which messages were erased. Each line begins with a line end. `names` may be NULL. */
void summary_append_subject(const struct certificate_proof *proof, const struct verified_names *names, struct buf *out);
/* Appends who has asked for the erasure, when it was done, and what can remain. */
void summary_append_record(const struct certificate_proof *proof, struct buf *out);
/* Appends the numbers of consumers, if there are any. Only the issuer signs them, and the text says so. */
void summary_append_consumers(const struct certificate_proof *proof, struct buf *out);
/* Appends the details for --verbose: the id of the cluster, the nodes that could not sign because they were removed
 * from it, and a table of the nodes that have signed. */
void summary_append_details(const struct certificate *certificate, struct buf *out);

/* ---- certificate.c ---------------------------------------------------------------------------- */
/* The salt of the certificate in FILE is in FILE.salt. */
#define CTL_SALT_SUFFIX ".salt"
/* Reads the salt that belongs to the certificate file `path`, from the file PATH.salt. If PATH.salt does not exist,
 * succeeds and leaves `salt` empty. Prints errors. */
int ctl_read_salt(const char *path, struct buf *salt);
/* Reads the file that --keys names, if that flag is given. Prints errors. */
int ctl_read_keys(const struct ctl *ctl, struct buf *keys);
/* Checks the proof in a file as `certificate verify` does, and prints the result. `keys` comes from ctl_read_keys.
 * `erasure` is NULL, or the reply of POST /v1/erasures that has just brought the proof. The proof is then trusted
 * without --keys, and the output is short and ends with the verdict. */
int ctl_verify_certificate(struct ctl *ctl, const char *path, struct bytes keys, const json_t *erasure);

#endif
