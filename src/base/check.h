/* SPDX-License-Identifier: Apache-2.0 */
/* Assertions, compiler attributes and small macros. Assertions stay enabled in releases. */
#ifndef BASE_CHECK_H
#define BASE_CHECK_H

#include <assert.h>
#include <stddef.h>

#ifdef NDEBUG
#error "assertions must stay enabled: do not build with NDEBUG"
#endif

#define MUST_USE __attribute__((warn_unused_result))
#define PRINTF_LIKE(fmt, args) __attribute__((format(printf, fmt, args)))

/* The struct whose member ptr points to. */
#define CONTAINER_OF(ptr, type, member) ((type *)(void *)((char *)(ptr) - offsetof(type, member)))

#define ARRAY_LEN(a) (sizeof(a) / sizeof((a)[0]))

/* They evaluate an argument twice. A library may have included those of <sys/param.h>. */
#ifndef MIN
#define MIN(a, b) (((a) < (b)) ? (a) : (b))
#define MAX(a, b) (((a) > (b)) ? (a) : (b))
#endif

/* Whether to ignore the safety rule `name`: true in a test build (`make failpoints`) that was started with
 * LETHE_MUTANT=name in its environment. Other builds contain no trace of it. The rules are in
 * tests/mutants.txt. Thread: any. */
#ifdef LETHE_FAILPOINTS
#define MUTANT(name) mutant_is(#name)
int mutant_is(const char *name);
#else
#define MUTANT(name) 0
#endif

/* Converts a void * back to a struct with the member `unsigned magic`, and asserts its value. */
#define CAST_OBJ(ret, from, type_magic)                                                                                \
    do {                                                                                                               \
        (ret) = (from);                                                                                                \
        assert((ret) != NULL);                                                                                         \
        assert((ret)->magic == (type_magic));                                                                          \
    } while (0)

#endif
