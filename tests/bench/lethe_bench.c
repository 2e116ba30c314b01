/* SPDX-License-Identifier: Apache-2.0 */
/* The entry point of lethe-bench, the load generator. The program is in the folder load. */
#include "load/bench.h"

int main(int argc, char **argv)
{
    return bench_main(argc, argv);
}
