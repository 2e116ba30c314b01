/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: describes certificates of erasure in plain words (summary.c), and verifies certificate
 * files (certificate.c). Thread: main. */
#ifndef CTL_SUMMARY_H
#define CTL_SUMMARY_H

#include "certificate/certificate.h"
#include "ctl/common/command.h"

/* Appends what the certificate claims: "3 messages were erased from all nodes". */
void summary_append_claim(const struct certificate *certificate, struct buf *out);
/* Appends whose and which messages were erased, when, and what can remain. `verified_names` holds the user and
 * channel names that were verified against the job, or is NULL. */
void summary_append(const struct certificate *certificate, const struct selection *verified_names, struct buf *out);
/* Appends the numbers of consumers, if there are any. Only the issuer signs them, and the text says so. */
void summary_append_consumers(const struct certificate *certificate, struct buf *out);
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
/* Checks the certificate in a file as `certificate verify` does, and prints the result. `keys` comes from
 * ctl_read_keys. is_from_cluster means that the certificate was just received from the cluster, and so is trusted
 * without --keys. `leftovers` (leftovers.h) is added to JSON output, unless it is NULL. */
int ctl_verify_certificate(struct ctl *ctl, const char *path, struct bytes keys, bool is_from_cluster,
                           const json_t *leftovers);

#endif
