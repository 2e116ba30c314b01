/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out whether a running node could start again with its present files, for /readyz?maintenance=1. A running
 * node keeps its old configuration, tokens and TLS certificates, so a fault in the files would otherwise show only
 * after it has stopped. Thread: main. */
#ifndef CMD_LETHED_RESTART_H
#define CMD_LETHED_RESTART_H

#include "reload.h"

/* If requests wait for the check, reads the files as a start would, and gives them the result. Applies nothing. Call it
 * every second. */
void restart_check_if_asked(const struct running *running);

#endif
