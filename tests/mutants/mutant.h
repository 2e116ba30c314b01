/* SPDX-License-Identifier: Apache-2.0 */
/* The switch of a mutant. The build puts this header before each mutated copy of a source file. */
#ifndef TESTS_MUTANTS_MUTANT_H
#define TESTS_MUTANTS_MUTANT_H

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

/* Whether the program was started with LETHE_MUTANT=name. Thread: any. */
#define MUTANT(name) mutant_is_selected(#name)

static const char *selected_mutant;

/* Runs before main, so the variable needs no lock. */
static void __attribute__((constructor)) mutant_select(void)
{
    selected_mutant = getenv("LETHE_MUTANT");
}

static inline bool mutant_is_selected(const char *name)
{
    return selected_mutant != NULL && strcmp(selected_mutant, name) == 0;
}

#endif
