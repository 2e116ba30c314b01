/* SPDX-License-Identifier: Apache-2.0 */
/* The backups of the old cluster, which certificates of the new one must list. Thread: one at a time. */
#ifndef RESCUE_INHERIT_H
#define RESCUE_INHERIT_H

#include "rescue/journal.h"
#include "rescue/rescue.h"

/* Writes the catalog of the new store, and sets the numbers about backups in the report. Errors: as store_write */
MUST_USE enum err inherit_backups(const struct rescue_options *options, const struct journal *journal,
                                  struct store *store, struct rescue_report *report, struct why *why);

#endif
