/* SPDX-License-Identifier: Apache-2.0 */
/* lethed token: creates a token and its line for 'auth.tokens_file'.
 *
 *   lethed token --name backoffice --roles read,delete@2/room- --file /etc/lethe/tokens
 *
 * With --file, adds the line to the file and prints the token. Otherwise prints the line on standard
 * output and the token on standard error. --stdin reads an existing token.
 *
 * To replace a secret, add a token with the same name. Both secrets are valid until --revoke-old removes the old one.
 *
 * A token's line has its name, its roles and only a hash of the secret. */
#include "http/request/tokens.h"
#include "lethed.h"
#include "sys/file.h"
#include "text/lines.h"

#include <stdio.h>

struct token_options {
    const char *name, *roles, *file;
    bool from_stdin, revokes_old;
};

/* Parses the command line into *options. Returns false if it has printed the help or an error; the program then
 * exits with *ret_code. */
static bool parse_arguments(int argc, char **argv, struct token_options *options, int *ret_code)
{
    /* clang-format off */
    const struct flag flags[] = {
        FLAG("name", 0, TEXT, &options->name, "NAME", "name of the token, which owns its consumers and jobs"),
        FLAG("roles", 0, TEXT, &options->roles, "ROLES", "read, write, delete, admin or metrics. ROLE@TYPE/PREFIX: only channels of this type whose id begins with PREFIX"),
        FLAG("file", 0, TEXT, &options->file, "FILE", "add the line to this file instead of printing it"),
        FLAG("stdin", 0, SWITCH, &options->from_stdin, NULL, "read the token from standard input instead of creating one"),
        FLAG("revoke-old", 0, SWITCH, &options->revokes_old, NULL, "remove all secrets of NAME from FILE, except the one that was added last"),
    };
    /* clang-format on */
    const struct subcommand command = {
        "usage: lethed token --name NAME --roles ROLE[@TYPE/PREFIX],... [--file FILE] [--stdin]\n"
        "       lethed token --name NAME --file FILE --revoke-old\n\n"
        "Creates an access token and its line for auth.tokens_file. The token is shown only once.\n"
        "To rotate a token, create another one with the same name and roles. Later, revoke the old one.\n",
        flags, ARRAY_LEN(flags), .words = NULL};
    return subcommand_parse(&command, argc, argv, ret_code);
}

/* Reads a token from standard input, without the white space around it, and appends its line of the tokens file. */
static enum err read_token(const struct token_options *options, struct buf *line, struct why *why)
{
    uint8_t input[2 * TOKEN_MAX_BYTES]; /* has room for that white space */
    size_t len = fread(input, 1, sizeof(input), stdin);
    if (ferror(stdin))
        return why_set(why, ERR_IO, "cannot read standard input");
    if (len == sizeof(input))
        return why_set(why, ERR_BAD_PARAMETER, "a token has at most %d bytes", TOKEN_MAX_BYTES);
    if (lines_check_encoding("standard input", bytes_of(input, len), why) != OK)
        return ERR_BAD_PARAMETER;
    return token_make_line(options->name, options->roles, lines_trim(bytes_of(input, len)), line, why);
}

/* Warns if the name already has an older secret. text is the content of the tokens file, which must be valid. The
 * user may think that the new secret replaces the old one, or may have used the name of another application. */
static void warn_of_old_secrets(const char *path, struct bytes text, const char *name)
{
    /* If the text gets shorter without the name's older secrets, there are some. The result is not used otherwise. */
    struct buf without_old = BUF_INIT;
    if (tokens_drop_old_secrets(path, text, name, &without_old, NULL) == OK && without_old.len < text.len)
        fprintf(stderr, "lethed token: '%s' has an older secret, which stays valid until --revoke-old\n", name);
    buf_done(&without_old);
}

/* Appends the line of the token `name` to the tokens file, which is created if it is missing. Changes nothing if the
 * result would be invalid. Warns if the name also has older secrets. */
static enum err add_line_to_file(const char *path, const char *name, struct bytes line, struct why *why)
{
    struct buf text = BUF_INIT;
    struct tokens *tokens = NULL;
    enum err err = file_is_there(path) ? file_read(path, TOKENS_FILE_MAX_BYTES, &text, why) : OK;
    if (err == OK && text.len > 0 && text.data[text.len - 1] != '\n')
        buf_append_string(&text, "\n");
    buf_append(&text, line.data, line.len);

    if (err == OK)
        err = tokens_parse(path, buf_bytes(&text), &tokens, why);
    if (err == OK)
        err = file_write_atomic(path, buf_bytes(&text), 0600, why);
    if (err == OK)
        warn_of_old_secrets(path, buf_bytes(&text), name);

    tokens_free(tokens);
    buf_done(&text);
    return err;
}

/* Generates a token, or reads one with --stdin. Adds its line to the tokens file, or prints the line if there is no
 * --file. A generated token is printed too, because the user cannot get it from the hash in the line. */
static enum err create_token(const struct token_options *options, struct why *why)
{
    struct buf line = BUF_INIT;
    char token[TOKEN_TEXT_SIZE] = "";
    enum err err = options->from_stdin ? read_token(options, &line, why)
                                       : token_make(options->name, options->roles, token, &line, why);

    if (err == OK && options->file != NULL)
        err = add_line_to_file(options->file, options->name, buf_bytes(&line), why);
    if (err == OK && options->file == NULL && fwrite(line.data, 1, line.len, stdout) != line.len)
        err = why_set(why, ERR_IO, "cannot write to standard output");
    buf_done(&line);

    if (err == OK && !options->from_stdin)
        fprintf(options->file != NULL ? stdout : stderr, "%s\n", token);
    if (err == OK && fflush(stdout) != 0)
        err = why_set(why, ERR_IO, "cannot write to standard output");
    return err;
}

/* Removes from the tokens file all secrets of `name` except the one that was added last. */
static enum err revoke_old(const char *path, const char *name, struct why *why)
{
    struct buf text = BUF_INIT, without_old = BUF_INIT;
    enum err err = file_read(path, TOKENS_FILE_MAX_BYTES, &text, why);
    if (err == OK)
        err = tokens_drop_old_secrets(path, buf_bytes(&text), name, &without_old, why);

    /* If nothing was removed, fail: whoever wants to revoke a leaked secret must learn that it is still valid. */
    if (err == OK && without_old.len == text.len)
        err = why_set(why, ERR_BAD_PARAMETER,
                      "'%s' has only one secret, which stays valid: add a new one first, or remove its line", name);
    if (err == OK)
        err = file_write_atomic(path, buf_bytes(&without_old), 0600, why);

    buf_done(&without_old);
    buf_done(&text);
    return err;
}

int lethed_token(int argc, char **argv)
{
    struct token_options options = {0};
    int exit_code = LETHED_OK;
    if (!parse_arguments(argc, argv, &options, &exit_code))
        return exit_code;

    if (options.revokes_old && (options.name == NULL || options.file == NULL))
        return subcommand_refuse(argv[0], "--revoke-old needs --name and --file; see --help");
    if (options.revokes_old && (options.roles != NULL || options.from_stdin))
        return subcommand_refuse(argv[0], "--revoke-old creates no token, so it takes neither --roles nor --stdin");
    if (!options.revokes_old && (options.name == NULL || options.roles == NULL))
        return subcommand_refuse(argv[0], "--name and --roles are required; see --help");

    struct why why = {0};
    enum err err = options.revokes_old ? revoke_old(options.file, options.name, &why) : create_token(&options, &why);
    if (err == OK)
        return LETHED_OK;
    fprintf(stderr, "lethed token: %s\n", why.text);

    return err_kind(err) == ERR_KIND_INPUT ? LETHED_BAD_INPUT : LETHED_FAILED;
}
