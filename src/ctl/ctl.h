/* SPDX-License-Identifier: Apache-2.0 */
/* lethectl, the command line tool for operators: its entry point and exit codes.
 * Thread: main. The import command starts threads of its own. */
#ifndef CTL_CTL_H
#define CTL_CTL_H

/* The exit codes. help.c describes them for users. */
enum ctl_exit {
    CTL_OK = 0,
    CTL_REFUSED = 1,       /* a server refused the request */
    CTL_USAGE = 2,         /* wrong command line; nothing was sent */
    CTL_UNREACHABLE = 3,   /* no server could be reached; nothing was applied */
    CTL_UNKNOWN = 4,       /* a write may have been applied */
    CTL_LOCAL_ERROR = 5,   /* a local file could not be read or written */
    CTL_NOT_CONFIRMED = 6, /* confirmation was declined; nothing was sent */
    CTL_NOT_YET = 7,       /* a wait timed out */
    CTL_UNPROVEN = 8       /* a check could not compare everything */
};

/* Runs the command line and returns the process's exit code. */
int ctl_main(int argc, char **argv);

#endif
