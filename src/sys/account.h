/* SPDX-License-Identifier: Apache-2.0 */
/* Asks the kernel which account of this machine owns the other end of a TCP connection. Thread: one at a time for each
 * struct accounts. */
#ifndef SYS_ACCOUNT_H
#define SYS_ACCOUNT_H

enum account {
    /* The other end is on another machine or in another network namespace, or its owner has no id in the user
     * namespace of this process. */
    ACCOUNT_UNKNOWN,
    ACCOUNT_GONE, /* no process has the other end open: it was closed or reset, or is not accepted yet */
    ACCOUNT_OTHER,
    ACCOUNT_TRUSTED /* the account of this process, root, or the account that has started it as root with sudo */
};

struct accounts;

struct accounts *accounts_new(void);
void accounts_free(struct accounts *accounts); /* accounts may be NULL */
/* Returns who owns the other end of the connected socket fd. */
enum account accounts_find_peer(struct accounts *accounts, int fd);

#endif
