/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: reads the arguments of the scripts in scripts/ops, so that these accept what lethectl does.
 * Thread: main. */
#ifndef CTL_SCRIPT_H
#define CTL_SCRIPT_H

/* Implements `lethectl __read KIND FLAG TEXT`. Prints a `time` as milliseconds since 1970, a `duration` as
 * milliseconds, and `servers` as URLs with commas between them. Returns an exit code. With CTL_USAGE, it prints the
 * reason instead, for the script to show. */
int ctl_read_for_script(int count, char **words);

#endif
