/* SPDX-License-Identifier: Apache-2.0 */
/* Reads options from environment variables: LETHE_HTTP_LISTEN sets http.listen. With the suffix _FILE, the variable
 * names a file that contains the value. An unknown LETHE_ variable causes a warning. */
#include "config/table.h"

#include "sys/file.h"
#include "text/lines.h"

#include <ctype.h>
#include <string.h>

enum { NAME_MAX_BYTES = 128, SHOWN_NAME_MAX_BYTES = 100, VALUE_FILE_MAX_BYTES = 64 * 1024 };
#define ENV_PREFIX "LETHE_"

/* Variables that are not options: the path of the configuration file, the settings of lethectl, and the switch for
 * core files (sys/process.h). */
static const char *const non_option_names[] = {"LETHE_CONFIG", "LETHE_SERVER", "LETHE_TOKEN", "LETHE_CACERT",
                                               "LETHE_CORE_FILES"};

/* Converts a key to the name of its variable: "http.listen" becomes "LETHE_HTTP_LISTEN". */
static void env_name(const char *key, char ret_name[NAME_MAX_BYTES])
{
    size_t at = strlen(ENV_PREFIX);
    memcpy(ret_name, ENV_PREFIX, at);
    for (; *key != '\0' && at + 1 < NAME_MAX_BYTES; key++)
        ret_name[at++] = (char)(*key == '.' ? '_' : toupper((unsigned char)*key));
    ret_name[at] = '\0';
}

/* Returns whether the first len bytes of `name`, which need not end there, equal `other`. */
static bool name_equals(const char *name, size_t len, const char *other)
{
    return strlen(other) == len && memcmp(name, other, len) == 0;
}

/* Returns the option that a variable of this name sets, or CONFIG_OPTIONS_COUNT if there is none. */
static enum config_option find_option(const char *name, size_t len)
{
    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        char candidate[NAME_MAX_BYTES];
        env_name(config_table_rows[i].key, candidate);
        if (name_equals(name, len, candidate))
            return (enum config_option)i;
    }
    return CONFIG_OPTIONS_COUNT;
}

/* Returns whether the variable is one that Lethe uses for something other than an option, so that it causes no
 * warning. */
static bool is_non_option_name(const char *name, size_t len)
{
    for (size_t i = 0; i < ARRAY_LEN(non_option_names); i++)
        if (name_equals(name, len, non_option_names[i]))
            return true;
    return false;
}

/* Sets the option to the contents of the file, without the white space around them. */
static enum err set_from_file(struct config *config, enum config_option option, const char *path, struct why *why)
{
    struct buf text = BUF_INIT, value = BUF_INIT;
    enum err err = file_read(path, VALUE_FILE_MAX_BYTES, &text, why);
    if (err == OK && lines_check_encoding(path, buf_bytes(&text), why) != OK)
        err = ERR_BAD_CONFIG;

    buf_append_bytes(&value, lines_trim(buf_bytes(&text)));
    if (err == OK)
        err = config_table_set(config, option, buf_string(&value), CONFIG_ENV, why);
    buf_done(&value);
    buf_done(&text);
    return err;
}

/* The options that variables have set so far, to detect one that is set twice. */
struct seen_options {
    const char *variable_by_option[CONFIG_OPTIONS_COUNT]; /* borrowed: the variable that set the option */
};

/* Sets the option that one LETHE_ variable names. `variable` is "NAME=VALUE". `seen` records which options earlier
 * variables have set. */
static enum err load_variable(struct config *config, const char *variable, struct seen_options *seen, struct why *why)
{
    size_t name_len = strcspn(variable, "=");
    const char *value = variable[name_len] == '=' ? variable + name_len + 1 : "";
    if (name_equals(variable, name_len, "LETHE_TOKEN") && value[0] != '\0')
        config->only_token = value; /* config_rules_check drops it, unless the node needs it */
    if (is_non_option_name(variable, name_len))
        return OK;

    /* Look up the whole name first, because an option's own name can end in _FILE, as LETHE_AUTH_TOKENS_FILE does.
     * If there is no such option (CONFIG_OPTIONS_COUNT), look it up without _FILE. The value is then a file's path. */
    bool from_file = false;
    enum config_option option = find_option(variable, name_len);
    size_t suffix_len = strlen("_FILE");
    bool has_suffix = name_len > suffix_len && memcmp(variable + name_len - suffix_len, "_FILE", suffix_len) == 0;
    if (option == CONFIG_OPTIONS_COUNT && has_suffix) {
        option = find_option(variable, name_len - suffix_len);
        from_file = true;
    }
    if (option == CONFIG_OPTIONS_COUNT) {
        config_table_warn(config, "ignored environment variable '%.*s': there is no such option",
                          (int)(MIN(name_len, SHOWN_NAME_MAX_BYTES)), variable);
        return OK;
    }

    /* If both NAME and NAME_FILE are set, refuse to guess which one is meant. */
    if (seen->variable_by_option[option] != NULL)
        return why_set(why, ERR_BAD_CONFIG, "'%s' is set by two environment variables", config_table_rows[option].key);
    seen->variable_by_option[option] = variable;

    enum err err = from_file ? set_from_file(config, option, value, why)
                             : config_table_set(config, option, value, CONFIG_ENV, why);
    if (err != OK)
        why_wrap(why, "environment variable %.*s", (int)name_len, variable);
    return err;
}

enum err config_env_load(struct config *config, char *const *environment, struct why *why)
{
    struct seen_options seen = {0};
    enum err err = OK;
    for (size_t i = 0; environment[i] != NULL && err == OK; i++)
        if (strncmp(environment[i], ENV_PREFIX, strlen(ENV_PREFIX)) == 0)
            err = load_variable(config, environment[i], &seen, why);
    return err;
}
