/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the table of options as an array, and the parsing of values. Thread: main. */
#ifndef CONFIG_TABLE_H
#define CONFIG_TABLE_H

#include "config/config.h"
#include "sys/process.h"

enum config_type {
    CONFIG_IS_TEXT,
    CONFIG_IS_CHOICE,
    CONFIG_IS_NUMBER,
    CONFIG_IS_SIZE,
    CONFIG_IS_TIME,
    CONFIG_IS_DAYS,
    CONFIG_IS_BOOL,
    CONFIG_IS_LIST
};

/* How the values of a type are written. */
struct config_type_row {
    const char *value_name; /* in --help */
    /* describes a valid value, such as "a whole number"; shown in errors and in the printed configuration */
    const char *form;
    struct config_unit {
        const char *name;
        uint64_t factor;
    } units[7]; /* in which a numeric type is printed, ascending; ends with a NULL name */
};
extern const struct config_type_row config_table_types[];

/* When a new value takes effect. */
enum config_change { CONFIG_CHANGE_RELOAD, CONFIG_CHANGE_RESTART, CONFIG_CHANGE_CREATION };

/* The description of one option: a row of the table in options.h, which explains the fields. */
struct config_row {
    const char *key;
    enum config_type type;
    uint64_t min, max;
    const char *unit;
    enum config_change change;
    const char *help;
    size_t offset; /* of the field in struct config */
};

extern const struct config_row config_table_rows[CONFIG_OPTIONS_COUNT];

/* Returns CONFIG_OPTIONS_COUNT if there is no option with this key. */
enum config_option config_table_find(const char *key);
/* Sets `why` to an "unknown option" error that suggests a similar key, if any. Returns ERR_BAD_CONFIG. */
enum err config_table_unknown(const char *key, struct why *why);

/* Frees the string in *field, a text option of struct config, and replaces it with a copy of text. */
void config_table_set_string(const char **field, const char *text);
/* Parses `text` and sets the option. Errors: ERR_BAD_CONFIG  the value is invalid; `why` names the option and its
 * limits */
MUST_USE enum err config_table_set(struct config *config, enum config_option option, const char *text,
                                   enum config_layer layer, struct why *why);
/* Sets an option of type LIST. Takes ownership of items, also on failure. */
MUST_USE enum err config_table_set_list_take(struct config *config, enum config_option option, struct config_list items,
                                             enum config_layer layer, struct why *why);
/* Appends the limits of a numeric option: "1KiB to 8MiB". */
void config_table_print_range(const struct config_row *row, struct buf *out);
/* Sets all options to their defaults, and the other fields to 0. */
void config_table_set_defaults(struct config *config);
void config_table_done(struct config *config); /* frees the strings and lists of all options */

/* Appends a copy of the first len bytes of item. */
void config_list_add(struct config_list *list, const char *item, size_t len);
void config_list_done(struct config_list *list);
/* Adds a warning to config->warnings. */
void config_table_warn(struct config *config, const char *format, ...) PRINTF_LIKE(2, 3);

/* Sets the options that the YAML `text` has. `path` is the name of its file, for error messages. */
MUST_USE enum err config_yaml_load(struct config *config, const char *path, struct bytes text, struct why *why);
/* Sets the options that the LETHE_ variables name. `environment` has "NAME=VALUE" strings, and ends with NULL. */
MUST_USE enum err config_env_load(struct config *config, char *const *environment, struct why *why);
/* Parses the command line, and sets the options that it gives. *ret_action is what lethed is asked to do. *ret_file
 * is the value of --config, borrowed from argv, or NULL. */
MUST_USE enum err config_flags_load(struct config *config, int argc, char *const *argv, enum config_action *ret_action,
                                    const char **ret_file, struct why *why);
/* Checks the rules that the table of options cannot express, after all layers are read. Also completes the
 * configuration: fills config->members, derives this node's name and addresses, and adds warnings. */
MUST_USE enum err config_rules_check(struct config *config, struct why *why);
/* Derives thread counts and memory limits from the size of the machine. Those that are also options keep a value that
 * the operator has set. store_threads, read_threads_max and buffer_bytes are not options. */
void config_fit_machine(struct config *config, struct process_limits limits);

#endif
