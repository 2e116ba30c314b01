/* SPDX-License-Identifier: Apache-2.0 */
/* The entry point of lethectl, the command line tool for operators. The program is in src/ctl. */
#include "ctl/ctl.h"
#include "sys/process.h"

#include <stdio.h>

int main(int argc, char **argv)
{
    struct why why = {0};
    if (process_forbid_core_files(&why) != OK) {
        fprintf(stderr, "lethectl: %s\n", why.text);
        return CTL_USAGE;
    }
    return ctl_main(argc, argv);
}
