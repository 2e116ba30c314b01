/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the command line of lethed and prints its --help. There is one flag for each option in options.h, and a few
 * flags that are not options, such as --config and --version. */
#include "config/table.h"

#include "base/alloc.h"
#include "base/arena.h"
#include "text/flags.h"

#include <stdlib.h>
#include <string.h>

enum { GENERAL_FLAGS = 8 }; /* the flags that command_line_init lists by hand; one for each option follows them */

/* The table of all flags, and the places where they store their values. */
struct command_line {
    struct flag flags[GENERAL_FLAGS + CONFIG_OPTIONS_COUNT];
    struct option_flag {
        struct config *config;
        enum config_option option;
    } options[CONFIG_OPTIONS_COUNT];
    bool is_action_requested[CONFIG_VERSION + 1]; /* by enum config_action: whether its flag was given */
    const char *file;
    struct arena texts; /* names and help of the flags */
};

/* Called by flags_parse for the flag of an option, such as --http-listen. Sets that option to `text`. */
static enum err set_option(const struct flag *flag, const char *text, struct why *why)
{
    const struct option_flag *target = flag->target;
    enum err err = config_table_set(target->config, target->option, text, CONFIG_FLAG, why);
    if (err != OK)
        why_wrap(why, "flag --%s", flag->name);
    return err;
}

/* Called by flags_parse for --set. Sets the option that `pair`, which is KEY=VALUE, names. flag->target is the
 * struct config. */
static enum err set_key_value(const struct flag *flag, const char *pair, struct why *why)
{
    size_t key_len = strcspn(pair, "=");
    if (pair[key_len] != '=')
        return why_set(why, ERR_BAD_CONFIG, "--set needs KEY=VALUE, not '%.60s'", pair);

    char *key = alloc_string_len(pair, key_len);
    enum config_option option = config_table_find(key);
    enum err err = option == CONFIG_OPTIONS_COUNT
                       ? config_table_unknown(key, why)
                       : config_table_set(flag->target, option, pair + key_len + 1, CONFIG_FLAG, why);
    free(key);

    if (err != OK)
        why_wrap(why, "flag --set");
    return err;
}

/* Builds the flag for target->option, such as --http-listen for http.listen. When the user gives the flag,
 * set_option stores its value in target->config. The flag's name and help text are allocated in `texts`. */
static struct flag build_option_flag(struct option_flag *target, struct arena *texts)
{
    const struct config_row *row = &config_table_rows[target->option];
    char *name = arena_string(texts, bytes_of_string(row->key));
    for (char *at = name; (at = strpbrk(at, "._")) != NULL;)
        *at = '-';

    /* The help text presents the current value as the default. That is right when the text is printed:
     * config_print_help passes a configuration that has only defaults. Other callers do not use the text. */
    struct buf help = BUF_INIT;
    buf_printf(&help, "%s (default: ", row->help);
    config_value_text(target->config, target->option, &help);
    buf_append_string(&help, ")");

    const struct flag ret = {.name = name,
                             .kind = row->type == CONFIG_IS_BOOL ? FLAG_SWITCH : FLAG_TEXT,
                             .target = target,
                             .value = config_table_types[row->type].value_name,
                             .help = arena_string(texts, buf_bytes(&help)),
                             .set = set_option};
    buf_done(&help);
    return ret;
}

/* Builds the table of all flags, which store their values in `line` and `config`. The caller frees line->texts. */
static void command_line_init(struct command_line *line, struct config *config)
{
    /* The arguments of FLAG: name, letter (0: none), kind, where the value goes, its name in the help, and help. */
    /* clang-format off */
    *line = (struct command_line){.flags = {
        FLAG("config", 0, TEXT, &line->file, "FILE", "read the configuration from this YAML file"),
        FLAG("set", 0, TEXT, config, "KEY=VALUE", "set an option by its key in the file", .set = set_key_value),
        FLAG("check-config", 0, SWITCH, &line->is_action_requested[CONFIG_CHECK], NULL, "check the configuration and exit"),
        FLAG("print-config", 0, SWITCH, &line->is_action_requested[CONFIG_PRINT], NULL, "print the effective configuration and exit"),
        FLAG("annotated", 0, SWITCH, &line->is_action_requested[CONFIG_ANNOTATED], NULL, "with --print-config: print all options with descriptions and defaults"),
        FLAG("data-dir", 0, TEXT, &line->options[CONFIG_OPTION_data_dir], "DIR", "the same as --node-data-dir", .set = set_option),
        FLAG("version", 0, SWITCH, &line->is_action_requested[CONFIG_VERSION], NULL, "show the version"),
        [GENERAL_FLAGS - 1] = FLAG("help", 'h', SWITCH, &line->is_action_requested[CONFIG_HELP], NULL, "show this help"),
    }};
    /* clang-format on */
    arena_init(&line->texts);

    /* The flags of the options follow "help", whose explicit index above makes it the last general flag. This loop also
     * fills in the element of line->options to which "data-dir" points. */
    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        line->options[i] = (struct option_flag){config, (enum config_option)i};
        line->flags[GENERAL_FLAGS + i] = build_option_flag(&line->options[i], &line->texts);
    }
}

enum err config_flags_load(struct config *config, int argc, char *const *argv, enum config_action *ret_action,
                           const char **ret_file, struct why *why)
{
    struct command_line line;
    command_line_init(&line, config);

    struct why parse_why = {0};
    enum err err = flags_parse(line.flags, ARRAY_LEN(line.flags), argc - 1, argv + 1,
                               /* no other arguments are allowed */ NULL, &parse_why);
    arena_done(&line.texts);
    if (err != OK)
        return why_set(why, ERR_BAD_CONFIG, "%s", parse_why.text);

    /* The last in enum config_action wins, so search backwards. */
    *ret_action = CONFIG_VERSION;
    while (*ret_action != CONFIG_RUN && !line.is_action_requested[*ret_action])
        (*ret_action)--;

    *ret_file = line.file;
    return OK;
}

void config_print_help(struct buf *out)
{
    struct config config = {0};
    struct command_line line;
    config_table_set_defaults(&config);
    command_line_init(&line, &config);

    buf_append_string(out, "usage: lethed [FLAG ...]\n"
                           "       lethed dev [FLAG ...]    runs a throwaway node for tests, and prints its URL\n"
                           "       lethed dump|token|restore --help\n"
                           "\n"
                           "Runs a node of a Lethe cluster in the foreground. SIGTERM and SIGINT stop it. SIGHUP\n"
                           "reloads the configuration. Flags override LETHE_* variables, which override the file.\n"
                           "\n");
    flags_help(line.flags, GENERAL_FLAGS, out);
    buf_append_string(out, "\nconfiguration options:\n");
    flags_help(line.flags + GENERAL_FLAGS, CONFIG_OPTIONS_COUNT, out);
    buf_append_string(out, "\nexit codes: 0 stopped by a signal, 1 could not start, 2 wrong "
                           "configuration,\n70 failed write, damaged data or hung stop: read the log before you "
                           "restart it\n");
    flags_wrap_help(out);

    arena_done(&line.texts);
    config_done(&config);
}
