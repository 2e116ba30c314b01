/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the directory: tells the operator what an erasure has left. Thread: main. */
#ifndef CTL_LEFTOVERS_H
#define CTL_LEFTOVERS_H

#include "ctl/common/command.h"

/* Prints notices on stderr, from the last reply of POST /v1/erasures. */
void leftovers_show(const struct ctl *ctl, const json_t *erasure);

#endif
