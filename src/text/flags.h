/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the command lines of all programs from a table of flags, which also gives the help text. Forms: --name
 * value, --name=value, --switch, --switch=false, -o value. A user may type '_' for '-' in a name. Thread: main. */
#ifndef TEXT_FLAGS_H
#define TEXT_FLAGS_H

#include "base/buf.h"
#include "base/why.h"

enum flag_kind {
    FLAG_SWITCH,        /* bool; without a value: true */
    FLAG_TEXT,          /* const char *, borrowed from argv */
    FLAG_NUMBER,        /* uint64_t, from min to max */
    FLAG_SIZE,          /* uint64_t, bytes from min to max: 512, 64KiB, 1GiB */
    FLAG_TIME,          /* uint64_t, milliseconds: 250ms, 10s, 5m, 2h */
    FLAG_OPTIONAL_TIME, /* the same with an optional value: --wait or --wait=10s */
    FLAG_LIST           /* struct flag_list: comma-separated, may be repeated */
};

enum { FLAG_LIST_MAX = 64 };

struct flag_list {
    char *items[FLAG_LIST_MAX]; /* owned */
    size_t count;
};

struct flag {
    const char *name; /* without the dashes; at most WORDS_MAX_BYTES */
    char letter;      /* short form, or 0 */
    enum flag_kind kind;
    void *target;
    const char *value; /* name of the value in the help; NULL for a switch */
    const char *help;
    uint64_t min, max; /* limits of a number, size or time; max 0: no upper limit */
    bool *is_given;    /* may be NULL */
    bool last_wins;    /* a later value may replace an earlier one, such as that of an alias */
    /* Optional, for FLAG_TEXT and FLAG_SWITCH: called with each value instead of storing it in target. text is
     * borrowed from argv. */
    enum err (*set)(const struct flag *flag, const char *text, struct why *why);
};

/* Initializes a struct flag. The help text follows value_; other members may follow by name: .min = 1 */
#define FLAG(name_, letter_, kind_, target_, value_, ...)                                                              \
    {.name = (name_),                                                                                                  \
     .letter = (letter_),                                                                                              \
     .kind = FLAG_##kind_,                                                                                             \
     .target = (target_),                                                                                              \
     .value = (value_),                                                                                                \
     .help = __VA_ARGS__}

/* The words of a command line that are not flags. */
struct flag_words {
    const char **items; /* the caller's array of max items; they are borrowed from argv */
    size_t max, count;
};

/* Sets the targets of flags from left to right, and adds all other arguments to `words` (NULL: none are allowed).
 * argv does not include the name of the program. "--" ends the flags.
 *
 * An empty value is an error, because it usually comes from a shell variable that was not set. Repeating a flag is an
 * error too, except for a switch, a list, or a flag with `last_wins`. Neither rule applies to a flag that has `set`.
 *
 * Errors: ERR_BAD_PARAMETER, and those of `set`. The message in `why` names the flag; for an unknown flag, it
 * suggests a similar one. */
MUST_USE enum err flags_parse(const struct flag *flags, size_t count, int argc, char *const *argv,
                              struct flag_words *words, struct why *why);
/* Returns the flag that is written as `word`, such as --output or -o, or NULL. */
const struct flag *flags_find(const struct flag *flags, size_t count, struct bytes word);
/* Appends the list of flags for --help, in two columns: the flag, and its description. Long descriptions are not
 * wrapped here; flags_wrap_help does that. */
void flags_help(const struct flag *flags, size_t count, struct buf *out);
/* Breaks the lines of a help text between words, so that they fit into 100 columns. In a row of two columns, which two
 * spaces separate, the second column keeps its indentation. The text must end with a newline. */
void flags_wrap_help(struct buf *text);
/* Adds the items of a comma-separated list. Errors: ERR_BAD_PARAMETER  more than FLAG_LIST_MAX */
MUST_USE enum err flag_list_add(struct flag_list *list, const char *text, struct why *why);
void flag_list_done(struct flag_list *list);

#endif
