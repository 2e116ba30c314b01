/* SPDX-License-Identifier: Apache-2.0 */
/* Assertions, compiler attributes and small macros.
 *
 * assert() stays enabled in releases. It states what only a programming error on this node can break. It never tests
 * a value from a client, a peer, the log or the disk: all replicas apply the same entry, so one bad value would
 * abort them all. Such input gets an error instead. */
#ifndef BASE_CHECK_H
#define BASE_CHECK_H

#include <assert.h>
#include <stddef.h>

#ifdef NDEBUG
#error "assertions must stay enabled: do not build with NDEBUG"
#endif

/* An assertion for builds with sanitizers or mutants, which the tests use. It is for a check that is costly, or that
 * damaged rows or a faulty peer could break. A release compiles the condition, but does not evaluate it. */
#ifdef LETHE_TEST_ASSERTIONS
#define assert_in_tests(condition) assert(condition)
#else
#define assert_in_tests(condition) ((void)(0 && (condition)))
#endif

#define MUST_USE __attribute__((warn_unused_result))
#define PRINTF_LIKE(fmt, args) __attribute__((format(printf, fmt, args)))

/* Returns the struct of this type that contains the member to which ptr points. */
#define CONTAINER_OF(ptr, type, member) ((type *)(void *)((char *)(ptr) - offsetof(type, member)))

#define ARRAY_LEN(a) (sizeof(a) / sizeof((a)[0]))

/* MIN and MAX evaluate an argument twice. A library header may already have defined them through <sys/param.h>. */
#ifndef MIN
#define MIN(a, b) (((a) < (b)) ? (a) : (b))
#define MAX(a, b) (((a) > (b)) ? (a) : (b))
#endif

/* Assigns the void pointer `from` to ret, and asserts that the struct's member `magic` equals type_magic. */
#define CAST_OBJ(ret, from, type_magic)                                                                                \
    do {                                                                                                               \
        (ret) = (from);                                                                                                \
        assert((ret) != NULL);                                                                                         \
        assert((ret)->magic == (type_magic));                                                                          \
    } while (0)

#endif
