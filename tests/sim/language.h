/* SPDX-License-Identifier: Apache-2.0 */
/* The scenario language: one command per line, words separated by blanks, "quoted words",
 * key=value options, and `#` comments. A back end executes the commands. The scenario runner and
 * the simulators share this code, so every simulated run is a valid scenario. */
#ifndef SIM_LANGUAGE_H
#define SIM_LANGUAGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "tally.h"

enum { WORDS_MAX = 48 };

struct words {
    char text[1024];
    /* words without a key, in order; word[0] is the command */
    const char *word[WORDS_MAX];
    const char *key[WORDS_MAX], *value[WORDS_MAX]; /* key=value, and +key=value, -key=value */
    int words_count, options_count;
};

/* Returns false if the line is empty or a comment. Ends the program with exit code 2 if the line
 * is malformed. */
bool words_parse(struct words *words, const char *line);
const char *words_option(const struct words *words, const char *key); /* NULL: not there */
uint64_t words_number(const struct words *words, const char *key, uint64_t otherwise);
/* A number, optionally followed by k or m. */
bool word_to_number(const char *text, uint64_t *ret);
/* Parses "1,2,3". Returns false if it is malformed. */
bool ids_parse(const char *text, uint64_t *ret_ids, size_t max, size_t *ret_count);
/* Parses "1->2", "*->2", "1->*". 0 stands for any node. */
bool link_parse(const char *text, uint64_t *ret_from, uint64_t *ret_to);

enum step {
    STEP_OK,
    STEP_NOTHING, /* no effect: an error, except after `lenient` */
    STEP_UNKNOWN, /* unknown command or malformed arguments */
    STEP_FAILED   /* an expectation or invariant does not hold: see error */
};

/* Executes the commands of a scenario. */
struct backend {
    const char *name;                                                   /* core, node, founding */
    void *(*make)(const struct words *cluster, struct buf *transcript); /* NULL: not wanted */
    void (*free)(void *self);
    /* Executes a command and checks every invariant afterwards. */
    enum step (*command)(void *self, const struct words *words);
    const char *(*error)(void *self); /* text of the last STEP_FAILED or STEP_UNKNOWN */
    /* Ends all faults and expects all nodes to become equal within this number of ticks. */
    enum step (*converge)(void *self, uint64_t within_ticks);
    void (*tell)(void *self, struct tally *tally); /* adds the events of the run */
};

extern const struct backend backend_core, backend_node, backend_founding;

#endif
