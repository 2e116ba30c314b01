/* SPDX-License-Identifier: Apache-2.0 */
/* The manifest of a backup is a JSON object that describes it. `backup verify -o json` prints it too. It has the log
 * index of each slot, which is all that a differential backup needs of its full backup. It has no message, and no name
 * of a user or channel. */
#ifndef CTL_ADMIN_BACKUP_FILE_H
#define CTL_ADMIN_BACKUP_FILE_H

#include "ctl/common/command.h"
#include "backup/backup.h"

const char *backup_kind(const struct backup_head *head); /* "full" or "differential" */

/* Builds a manifest, which the caller owns. `state` is that of a reader that has accepted a whole backup. `indexes`
 * is a JSON array with the log index of each slot, and is borrowed. */
json_t *manifest_new(const struct backup_state *state, json_t *indexes);
bool manifest_is_full(const json_t *manifest);

/* Prints a summary of the backup to stdout: its kind, cluster, time and size. With -o json, prints the manifest. */
int manifest_show(const struct ctl *ctl, const json_t *manifest);

/* Writes the manifest as JSON to the file at `path`, or to stdout if path is "-". */
int manifest_write(const json_t *manifest, const char *path);
/* Gets the manifest of a backup. The file at `path` is either a saved manifest, or the backup itself, from which the
 * manifest is then built. The caller owns *ret, also after an error. */
int manifest_read(const char *path, json_t **ret);
int manifest_read_full(const char *path, json_t **ret); /* the same, but refuses a differential backup */

/* Returns the log index of a slot in the backup. */
uint64_t manifest_log_index(const json_t *manifest, uint32_t slot);

#endif
