/* SPDX-License-Identifier: Apache-2.0 */
/* The entry point of lethectl, the command line tool for operators. The program is in src/ctl. */
#include "ctl/ctl.h"

int main(int argc, char **argv)
{
    return ctl_main(argc, argv);
}
