/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: certificates of erasure in plain words. Thread: main. */
#ifndef CTL_SUMMARY_H
#define CTL_SUMMARY_H

#include "certificate/certificate.h"
#include "ctl/common/command.h"

/* Appends what the certificate claims: "3 messages were erased from all nodes". */
void summary_append_claim(const struct certificate *certificate, struct buf *out);
/* Appends who, what, since when, and what remains. named: the names that the job was checked for, or NULL. */
void summary_append(const struct certificate *certificate, const struct selection *named, struct buf *out);
/* Appends the cluster, the key of each member and its slots. */
void summary_append_details(const struct certificate *certificate, struct buf *out);

/* ---- certificate.c ---------------------------------------------------------------------------- */
/* The salt of the certificate in FILE is in FILE.salt. */
#define CTL_SALT_SUFFIX ".salt"
/* Reads the salt of the certificate at path. Leaves salt empty if there is no such file. Prints errors. */
int ctl_read_salt(const char *path, struct buf *salt);
/* Reads the file of --keys, if there is one. Prints errors. */
int ctl_read_keys(const struct ctl *ctl, struct buf *keys);
/* Checks the certificate in a file as `certificate verify` does, and prints the result. keys: from ctl_read_keys.
 * is_from_cluster: it was just received from the cluster, so it counts without --keys. */
int ctl_verify_certificate(struct ctl *ctl, const char *path, struct bytes keys, bool is_from_cluster);

#endif
