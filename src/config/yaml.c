/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the configuration file, a YAML mapping of sections and options, with libyaml.
 *
 * The keys above a value, joined by dots, are the key of the option: `http: {listen: x}` and
 * `http.listen: x` are equal. Errors have a line and column. Duplicate options, unknown keys, anchors,
 * aliases and multiple documents are errors. */
#include "config/table.h"

#include "base/alloc.h"
#include "base/utf8.h"
#include "text/lines.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

enum { KEY_PATH_MAX_BYTES = 200, DEPTH_MAX = 8 };

/* The state of the parser while it reads one file. */
struct loader {
    struct config *config; /* borrowed */
    const char *file_name; /* borrowed; for messages */
    struct bytes text;     /* borrowed; the whole file */
    yaml_parser_t parser;
    yaml_event_t event;
    bool has_event;
    bool is_given[CONFIG_OPTIONS_COUNT];
    char key_path[KEY_PATH_MAX_BYTES]; /* the keys above the current event, joined by dots */
    struct why *why;
};

/* Prepends file:line:column of the current event to the error in loader->why, unless err is OK. Returns err. libyaml
 * counts lines and columns from 0. */
static enum err add_position_to_error(struct loader *loader, enum err err)
{
    if (err == OK)
        return OK;
    why_wrap(loader->why, "%s:%zu:%zu", loader->file_name, loader->event.start_mark.line + 1,
             loader->event.start_mark.column + 1);
    return err;
}

/* Sets loader->why to the sentence and the position of the current event. Returns ERR_BAD_CONFIG. */
static enum err fail_at_event(struct loader *loader, const char *sentence)
{
    return add_position_to_error(loader, why_set(loader->why, ERR_BAD_CONFIG, "%s", sentence));
}

static bool has_anchor(const yaml_event_t *event)
{
    if (event->type == YAML_SCALAR_EVENT)
        return event->data.scalar.anchor != NULL;
    if (event->type == YAML_MAPPING_START_EVENT)
        return event->data.mapping_start.anchor != NULL;
    if (event->type == YAML_SEQUENCE_START_EVENT)
        return event->data.sequence_start.anchor != NULL;
    return false;
}

/* Returns the name of a character in the line that looks like a space and is none, or NULL. Comments may have any. */
static const char *find_false_space(struct bytes line)
{
    const uint8_t *comment = line.len == 0 ? NULL : memchr(line.data, '#', line.len);
    if (comment != NULL)
        line.len = (size_t)(comment - line.data);

    for (size_t i = 0; i < line.len && (line.data[i] == ' ' || line.data[i] == '\t'); i++)
        if (line.data[i] == '\t')
            return "a tab";
    return lines_find_invisible(line);
}

/* Reports bytes that libyaml cannot decode. It gives only their offset. */
static enum err fail_with_encoding(struct loader *loader)
{
    size_t number = 0;
    struct bytes before = bytes_of(loader->text.data, MIN(loader->parser.problem_offset + 1, loader->text.len));
    for (; before.len > 0; number++)
        (void)lines_take(&before);
    return why_set(loader->why, ERR_BAD_CONFIG, "%s:%zu: %s; save the file as UTF-8", loader->file_name, number,
                   loader->parser.problem);
}

/* Reports the syntax error of libyaml. If a false space may be the cause, that is named too, because nobody sees it. It
 * can be in an earlier line, where libyaml has begun what it cannot end. */
static enum err fail_with_syntax(struct loader *loader)
{
    const yaml_parser_t *parser = &loader->parser;
    const yaml_mark_t *mark = &parser->problem_mark;
    size_t first_line = parser->context != NULL ? parser->context_mark.line : mark->line;
    char hint[128] = "";

    struct bytes rest = utf8_is_valid(loader->text) ? loader->text : BYTES_NONE;
    for (size_t i = 0; i <= mark->line && rest.len > 0; i++) {
        const char *found = find_false_space(lines_take(&rest));
        if (i >= first_line && found != NULL)
            snprintf(hint, sizeof(hint), "line %zu has %s, where YAML needs plain spaces: ", i + 1, found);
    }
    return why_set(loader->why, ERR_BAD_CONFIG, "%s:%zu:%zu: %s%s", loader->file_name, mark->line + 1, mark->column + 1,
                   hint, parser->problem != NULL ? parser->problem : "not YAML");
}

/* Refuses a key or value without quotes that has what a web page or a word processor leaves. YAML would take it as a
 * part of the text, so that a path would name another directory. */
static enum err check_plain_scalar(struct loader *loader)
{
    static const char *const curly_quotes[] = {"\u2018", "\u2019", "\u201c", "\u201d", "\u201e"};
    struct bytes text = bytes_of(loader->event.data.scalar.value, loader->event.data.scalar.length);
    const char *found = lines_find_invisible(text);
    for (size_t i = 0; i < ARRAY_LEN(curly_quotes); i++)
        if (bytes_has_prefix(text, bytes_of_string(curly_quotes[i])))
            found = "a curly quote";
    if (found == NULL)
        return OK;
    return add_position_to_error(loader,
                                 why_set(loader->why, ERR_BAD_CONFIG,
                                         "this text has %s: replace it, or put the text in straight quotes if it "
                                         "is meant",
                                         found));
}

/* Frees the current event, and reads the next one into loader->event. Fails on a syntax error, and on the YAML features
 * that are not supported: anchors (&name) and aliases (*name). */
static enum err next_event(struct loader *loader)
{
    if (loader->has_event)
        yaml_event_delete(&loader->event);
    loader->has_event = yaml_parser_parse(&loader->parser, &loader->event) == 1;
    if (!loader->has_event) {
        assert(loader->parser.error != YAML_MEMORY_ERROR);
        return loader->parser.error == YAML_READER_ERROR ? fail_with_encoding(loader) : fail_with_syntax(loader);
    }

    if (loader->event.type == YAML_ALIAS_EVENT)
        return fail_at_event(loader, "aliases are not supported");
    if (has_anchor(&loader->event))
        return fail_at_event(loader, "anchors are not supported");
    if (loader->event.type == YAML_SCALAR_EVENT && loader->event.data.scalar.style == YAML_PLAIN_SCALAR_STYLE)
        return check_plain_scalar(loader);
    return OK;
}

/* Copies the text of the current event, which must be a scalar, to *ret_text. The caller frees it. */
static enum err copy_scalar(struct loader *loader, char **ret_text)
{
    size_t len = loader->event.data.scalar.length;
    const char *value = (const char *)loader->event.data.scalar.value;
    if (memchr(value, '\0', len) != NULL)
        return fail_at_event(loader, "NUL characters are not supported");
    *ret_text = alloc_string_len(value, len);
    return OK;
}

/* Returns whether path names a section: the key of some option begins with path and a dot. */
static bool is_section(const char *path)
{
    size_t len = strlen(path);
    for (int i = 0; i < CONFIG_OPTIONS_COUNT; i++)
        if (strncmp(config_table_rows[i].key, path, len) == 0 && config_table_rows[i].key[len] == '.')
            return true;
    return false;
}

/* Sets an option from a YAML sequence, such as [a, b], whose start event has just been read. Fails unless the type of
 * the option is LIST. */
static enum err read_list_option(struct loader *loader, enum config_option option)
{
    struct config_list items = {NULL, 0};
    if (config_table_rows[option].type != CONFIG_IS_LIST)
        return add_position_to_error(
            loader, why_set(loader->why, ERR_BAD_CONFIG, "'%s' must be a single value, not a list", loader->key_path));

    enum err err = next_event(loader);
    while (err == OK && loader->event.type != YAML_SEQUENCE_END_EVENT) {
        char *text = NULL;
        if (loader->event.type != YAML_SCALAR_EVENT)
            err = fail_at_event(loader, "a list may contain only strings");
        else
            err = copy_scalar(loader, &text);
        if (err == OK)
            config_list_add(&items, text, strlen(text));
        free(text);
        if (err == OK)
            err = next_event(loader);
    }

    if (err != OK) {
        config_list_done(&items);
        return err;
    }
    return add_position_to_error(loader,
                                 config_table_set_list_take(loader->config, option, items, CONFIG_FILE, loader->why));
}

/* Sets the option at loader->key_path from the current event. */
static enum err read_option(struct loader *loader)
{
    enum config_option option = config_table_find(loader->key_path);
    assert(option != CONFIG_OPTIONS_COUNT); /* the caller has checked that the path names an option */

    if (loader->event.type == YAML_SEQUENCE_START_EVENT)
        return read_list_option(loader, option);
    if (loader->event.type != YAML_SCALAR_EVENT)
        return add_position_to_error(loader, why_set(loader->why, ERR_BAD_CONFIG,
                                                     "'%s' must be a single value, not a section", loader->key_path));

    char *text = NULL;
    enum err err = copy_scalar(loader, &text);
    if (err == OK)
        err = add_position_to_error(loader, config_table_set(loader->config, option, text, CONFIG_FILE, loader->why));
    free(text);
    return err;
}

static enum err read_mapping(struct loader *loader, unsigned depth);

/* Reads the value of the key in loader->key_path, which push_key has found to be an option or a section. The current
 * event begins that value. depth is the number of sections around the key. */
static enum err read_option_or_section(struct loader *loader, unsigned depth)
{
    if (config_table_find(loader->key_path) != CONFIG_OPTIONS_COUNT)
        return read_option(loader);
    if (loader->event.type == YAML_MAPPING_START_EVENT)
        return read_mapping(loader, depth + 1);

    bool is_empty = loader->event.type == YAML_SCALAR_EVENT && loader->event.data.scalar.length == 0;
    if (is_empty)
        return OK; /* a section whose options are all commented out */
    return add_position_to_error(
        loader, why_set(loader->why, ERR_BAD_CONFIG, "'%s' is a section, not an option", loader->key_path));
}

/* Appends the key in the current event to loader->key_path. The path must then name a section, or an option that the
 * file has not set yet. */
static enum err push_key(struct loader *loader)
{
    if (loader->event.type != YAML_SCALAR_EVENT)
        return fail_at_event(loader, "a key must be a string");

    char *text = NULL;
    enum err err = copy_scalar(loader, &text);
    if (err != OK)
        return err;

    size_t len = strlen(loader->key_path);
    int added_len = snprintf(loader->key_path + len, sizeof(loader->key_path) - len, "%s%s", len > 0 ? "." : "", text);
    free(text);
    if (added_len < 0 || (size_t)added_len >= sizeof(loader->key_path) - len)
        return fail_at_event(loader, "the key is too long");

    /* A path that names no option (CONFIG_OPTIONS_COUNT) is either a section, such as "http", or a mistake. */
    enum config_option option = config_table_find(loader->key_path);
    if (option == CONFIG_OPTIONS_COUNT) {
        if (is_section(loader->key_path))
            return OK;
        return add_position_to_error(loader, config_table_unknown(loader->key_path, loader->why));
    }

    if (loader->is_given[option])
        return add_position_to_error(loader,
                                     why_set(loader->why, ERR_BAD_CONFIG, "'%s' is given twice", loader->key_path));
    loader->is_given[option] = true;
    return OK;
}

/* Reads the keys and values of a mapping whose start event has just been read. depth: the number of mappings around
 * it. */
static enum err read_mapping(struct loader *loader, unsigned depth)
{
    if (depth > DEPTH_MAX)
        return fail_at_event(loader, "too many levels");

    /* Each iteration reads one key and its value. The key is appended to loader->key_path only for that time. */
    size_t path_len = strlen(loader->key_path);
    enum err err = next_event(loader);
    while (err == OK && loader->event.type != YAML_MAPPING_END_EVENT) {
        err = push_key(loader);
        if (err == OK)
            err = next_event(loader);
        if (err == OK)
            err = read_option_or_section(loader, depth);
        loader->key_path[path_len] = '\0';
        if (err == OK)
            err = next_event(loader);
    }
    return err;
}

/* Reads a document whose start event has just been read. It must be a mapping, or empty. */
static enum err read_document(struct loader *loader)
{
    enum err err = next_event(loader);
    if (err != OK)
        return err;

    /* libyaml reports a document that has no content, such as "---" alone, as an empty scalar. */
    bool is_empty = loader->event.type == YAML_SCALAR_EVENT && loader->event.data.scalar.length == 0;
    if (is_empty)
        return OK;
    if (loader->event.type != YAML_MAPPING_START_EVENT)
        return fail_at_event(loader, "the file must contain sections and options");
    return read_mapping(loader, /* depth */ 0);
}

/* Reads the whole file, which may have at most one YAML document. The events for the start of the stream and the end of
 * a document carry no options, and are skipped. */
static enum err read_stream(struct loader *loader)
{
    unsigned documents = 0;
    enum err err = next_event(loader);
    while (err == OK && loader->event.type != YAML_STREAM_END_EVENT) {
        if (loader->event.type == YAML_DOCUMENT_START_EVENT) {
            if (++documents > 1)
                return fail_at_event(loader, "the file has more than one document");
            err = read_document(loader);
        }
        if (err == OK)
            err = next_event(loader);
    }
    return err;
}

enum err config_yaml_load(struct config *config, const char *path, struct bytes text, struct why *why)
{
    struct why fallback_why = {0};
    struct loader loader = {
        .config = config, .file_name = path, .text = text, .why = why != NULL ? why : &fallback_why};
    int status = yaml_parser_initialize(&loader.parser);
    assert(status == 1 && "out of memory");
    yaml_parser_set_input_string(&loader.parser, text.data, text.len);

    enum err err = read_stream(&loader);

    if (loader.has_event)
        yaml_event_delete(&loader.event);
    yaml_parser_delete(&loader.parser);
    return err;
}
