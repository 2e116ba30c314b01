/* SPDX-License-Identifier: Apache-2.0 */
/* Implements Check's assertions for fuzzers that share models with unit tests. A failed
 * assertion is printed and aborts, so that libFuzzer keeps the input. Nothing else of Check is
 * linked. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "unit.h"

void _ck_assert_failed(const char *file, int line, const char *expr, const char *msg, ...)
{
    va_list args;
    fprintf(stderr, "%s:%d: %s: ", file, line, expr);
    va_start(args, msg);
    if (msg != NULL)
        vfprintf(stderr, msg, args);
    va_end(args);
    fputc('\n', stderr);
    abort();
}

void _mark_point(const char *file, int line)
{
    (void)file;
    (void)line;
}

/* not needed: the stores of fuzzers are in memory */
char *unit_temp_dir(void)
{
    abort();
}
