/* SPDX-License-Identifier: Apache-2.0 */
/* The exit codes of lethed, and its subcommands. */
#ifndef CMD_LETHED_LETHED_H
#define CMD_LETHED_LETHED_H

#include "text/flags.h"

enum lethed_exit {
    LETHED_OK = 0,
    LETHED_FAILED = 1,    /* the node could not start, or a subcommand failed */
    LETHED_BAD_INPUT = 2, /* wrong file, environment or flags, or a restore beside its old cluster */
    LETHED_FATAL = 70     /* failed write, damaged data or hung stop: read the log before a restart */
};

/* The command line of a subcommand. */
struct subcommand {
    const char *usage;        /* the text of --help, above the flags */
    const struct flag *flags; /* --help is added */
    size_t flags_count;
    struct flag_words *words; /* receives the arguments that are not flags; NULL: there must be none */
};

/* Parses the words after argv[0], the name of the subcommand. Returns false if it has printed the help or an error: the
 * program then exits with *ret_code. */
bool subcommand_parse(const struct subcommand *command, int argc, char **argv, int *ret_code);
/* Prints what is wrong with the command line. Returns LETHED_BAD_INPUT. */
int subcommand_refuse(const char *name, const char *text);
/* Writes text to standard output, and frees it. Returns the exit code. */
int lethed_print_and_free(struct buf *text);

/* lethed dump: prints the store of a stopped node as JSON lines. */
int lethed_dump(int argc, char **argv);
/* lethed token: creates a token and its line for auth.tokens_file. */
int lethed_token(int argc, char **argv);
/* lethed restore: creates the data directory of a new cluster from backups and other data directories. */
int lethed_restore(int argc, char **argv);

/* lethed dev: replaces the settings in the environment by those of a throwaway node, and starts the process that cleans
 * up after it. Call it before any thread starts. Errors: ERR_IO */
MUST_USE enum err lethed_dev_prepare(struct why *why);
/* Removes the data of that node. Returns false if it has printed an error. */
bool lethed_dev_remove_data(void);

#endif
