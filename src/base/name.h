/* SPDX-License-Identifier: Apache-2.0 */
/* The name of a node (the option 'node.name'). A node that starts again with a new data directory gets a new id, but
 * keeps its name. Thread: any. */
#ifndef BASE_NAME_H
#define BASE_NAME_H

#include "base/bytes.h"
#include "base/why.h"

enum { NAME_SIZE = 64 }; /* with the NUL; a label of a host name fits */
#define NAME_RULE "1 to 63 letters, digits, '-' and '_'"

bool name_is_valid(struct bytes name); /* whether it follows NAME_RULE */
/* Returns the value of a name that is a decimal number from 1 to 65535 without leading zeros. Otherwise returns 0. */
uint64_t name_number(const char *name);
/* Compares like strcmp, except that names which are numbers (name_number) sort first, by value. */
int name_compare(const char *a, const char *b);
/* Splits a member of a cluster, written as "[NAME@]HOST:PORT", into the node's name and its address. NAME defaults
 * to HOST up to its first dot. *ret_address borrows from text, and is not checked.
 * Errors: ERR_BAD_PARAMETER  NAME is invalid, or is missing and HOST is an IP address */
MUST_USE enum err name_split_member(const char *text, char ret_name[NAME_SIZE], const char **ret_address,
                                    struct why *why);

#endif
