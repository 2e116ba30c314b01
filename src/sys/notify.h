/* SPDX-License-Identifier: Apache-2.0 */
/* Notifications to the service manager, as sd_notify(3) sends them. Without the environment variable
 * NOTIFY_SOCKET nothing is sent. Thread: any. */
#ifndef SYS_NOTIFY_H
#define SYS_NOTIFY_H

#include "base/check.h"
#include "base/why.h"

#define NOTIFY_READY "READY=1"
#define NOTIFY_RELOADING "RELOADING=1"
#define NOTIFY_STOPPING "STOPPING=1"

/* Tells systemd about the state of this process. text has one notification per line, such as NOTIFY_READY. Never
 * blocks. Errors: ERR_IO NOTIFY_SOCKET is invalid, or nothing listens there */
MUST_USE enum err notify_send(const char *text, struct why *why);

#endif
