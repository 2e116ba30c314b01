/* SPDX-License-Identifier: Apache-2.0 */
/* Prints the configuration as YAML: the effective values for --print-config, and the annotated defaults from which
 * conf/lethe.yaml is generated. */
#include <string.h>

#include "config/table.h"

enum { COMMENT_COLUMN = 48 };

static const struct {
    const char *name, *help;
} section_helps[] = {
#define X(key, help) {key, help},
    CONFIG_SECTIONS(X)
#undef X
};

const char *config_layer_name(enum config_layer layer)
{
    static const char *const names[] = {"default", "file", "env", "flag"};
    assert((size_t)layer < ARRAY_LEN(names));
    return names[layer];
}

static void print_indent(size_t depth, struct buf *out)
{
    for (size_t i = 0; i < depth; i++)
        buf_append_string(out, "  ");
}

/* Returns the number of sections that contain a key: 2 for "http.tls.key". */
static size_t depth_of(const char *key)
{
    size_t ret = 0;
    for (; *key != '\0'; key++)
        ret += *key == '.';
    return ret;
}

/* Returns the description of the section whose name is the first len bytes of key, or NULL. */
static const char *section_help(const char *key, size_t len)
{
    for (size_t i = 0; i < ARRAY_LEN(section_helps); i++)
        if (strlen(section_helps[i].name) == len && strncmp(section_helps[i].name, key, len) == 0)
            return section_helps[i].help;
    return NULL;
}

/* Prints the YAML headings that must stand between the option previous_key and the next option, `key`. Between
 * "http.listen" and "http.tls.key", that is only "tls:", because "http:" is already open. If `annotated`, a blank
 * line and the section's description come before each heading. */
static void print_new_headings(const char *previous_key, const char *key, bool annotated, struct buf *out)
{
    size_t depth = 0;

    /* Visit each word that is followed by a dot. For "http.tls.key", the heading is first "http" and then "tls", and
     * key_prefix_len covers first "http" and then "http.tls". */
    for (const char *heading = key, *dot; (dot = strchr(heading, '.')) != NULL; heading = dot + 1, depth++) {
        size_t key_prefix_len = (size_t)(dot - key);
        bool has_heading_already =
            strncmp(previous_key, key, key_prefix_len) == 0 && previous_key[key_prefix_len] == '.';
        if (has_heading_already)
            continue;

        const char *help = annotated ? section_help(key, key_prefix_len) : NULL;
        if (annotated)
            buf_append_string(out, "\n");
        if (help != NULL) {
            print_indent(depth, out);
            buf_printf(out, "# %s\n", help);
        }

        print_indent(depth, out);
        buf_printf(out, "%.*s:\n", (int)(dot - heading), heading);
    }
}

static const char *last_word(const char *key)
{
    const char *dot = strrchr(key, '.');
    return dot != NULL ? dot + 1 : key;
}

void config_print(const struct config *config, struct buf *out)
{
    static const char *const change_texts[] = {
        [CONFIG_CHANGE_RELOAD] = "reload", [CONFIG_CHANGE_RESTART] = "restart", [CONFIG_CHANGE_CREATION] = "fixed"};
    const char *previous_key = "";
    buf_append_string(out, "# Comments: source of the value, and what applies a change (reload is SIGHUP).\n");
    if (config->file != NULL)
        buf_printf(out, "# Configuration file: %s\n", config->file);

    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        const char *key = config_table_rows[i].key;
        print_new_headings(previous_key, key, /* annotated */ false, out);

        size_t start = out->len;
        print_indent(depth_of(key), out);
        buf_printf(out, "%s: ", last_word(key));
        config_value_text(config, (enum config_option)i, out);

        size_t column = out->len - start;
        int padding = column < COMMENT_COLUMN ? (int)(COMMENT_COLUMN - column) : 0;
        buf_printf(out, "%*s # %s, %s\n", padding, "", config_layer_name(config->layers[i]),
                   change_texts[config_table_rows[i].change]);
        previous_key = key;
    }
}

/* Prints which values an option accepts, and when a new value takes effect. For example: "Must be a whole number,
 * from 1 to 128 threads. Applied by a restart." */
static void print_allowed_values(const struct config_row *row, struct buf *out)
{
    static const char *const change_texts[] = {[CONFIG_CHANGE_RELOAD] = " Applied by a reload (SIGHUP).\n",
                                               [CONFIG_CHANGE_RESTART] = " Applied by a restart.\n",
                                               [CONFIG_CHANGE_CREATION] = " Cannot be changed later.\n"};
    const struct config_type_row *type = &config_table_types[row->type];
    buf_printf(out, "Must be %s", type->form);
    bool is_numeric = type->units[0].name != NULL; /* other types have an empty list of units */
    if (is_numeric) {
        buf_append_string(out, ", from ");
        config_table_print_range(row, out);
    }

    /* row->unit ends the sentence. For a number, it says what is counted, such as "threads". For a choice, it lists the
     * allowed words instead, as in "Must be one of text|json". It may be empty. */
    buf_printf(out, "%s%s.", row->unit[0] != '\0' ? " " : "", row->unit);
    buf_append_string(out, change_texts[row->change]);
}

static const char annotated_head[] =
    "# Configuration of lethed. All options are comments that show the defaults. To change an "
    "option, remove its #.\n"
    "# Generated by: lethed --print-config --annotated\n"
    "#\n"
    "# To use this file, start 'lethed --config FILE'. Environment variables override the file, "
    "and\n"
    "# flags override both. For example, http.listen can also be set with LETHE_HTTP_LISTEN=X,\n"
    "# --http-listen X or --set http.listen=X. LETHE_HTTP_LISTEN_FILE=FILE reads the value from a "
    "file.\n"
    "# Unknown keys are errors. Without any configuration, a node is a cluster of its own on "
    "loopback.\n";

void config_print_annotated(struct buf *out)
{
    struct config config = {0};
    config_table_set_defaults(&config);
    buf_append_string(out, annotated_head);

    const char *previous_key = "";
    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++) {
        const struct config_row *row = &config_table_rows[i];
        print_new_headings(previous_key, row->key, /* annotated */ true, out);

        print_indent(depth_of(row->key), out);
        buf_printf(out, "# %s\n", row->help);
        print_indent(depth_of(row->key), out);
        buf_append_string(out, "# ");
        print_allowed_values(row, out);

        /* The option itself is commented out. The operator removes the '#' to set it. */
        print_indent(depth_of(row->key), out);
        buf_printf(out, "#%s: ", last_word(row->key));
        config_value_text(&config, (enum config_option)i, out);
        buf_append_string(out, "\n");
        previous_key = row->key;
    }

    config_done(&config);
}
