/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the tokens file, looks up tokens, and generates new ones (tokens.h).
 *
 * Generated tokens are 256 random bits, so they need no slow password hash. A plain SHA-256 keeps the lookup in every
 * request fast. Tokens chosen by a user must have at least 16 bytes. */
#include "http/request/tokens.h"

#include <gnutls/crypto.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/alloc.h"
#include "http/request/path.h"
#include "sys/file.h"
#include "sys/random.h"
#include "text/lines.h"
#include "text/number.h"

#define HASH_PREFIX "sha256:"

enum { EXCERPT_MAX_BYTES = 60 };

struct tokens {
    struct arena arena;
    struct token *items; /* in arena */
    uint32_t count;
};

/* A line of the file that is being parsed. */
struct token_line {
    const char *path;
    unsigned number;
    struct bytes rest;
    struct arena *arena;
    struct why *why;
};

/* The name of the role 1 << i is at index i. */
static const char *const role_names[ROLES_COUNT] = {"read", "write", "delete", "admin", "metrics"};

const char *token_role_name(unsigned role)
{
    for (unsigned i = 0; i < ROLES_COUNT; i++)
        if (role == 1u << i)
            return role_names[i];
    assert(!"one role");
    return "";
}

const char *token_role_names(unsigned roles, struct arena *arena)
{
    char text[64] = "";
    size_t len = 0;
    for (unsigned i = 0; i < ROLES_COUNT; i++)
        if ((roles & 1u << i) != 0)
            len += (size_t)snprintf(text + len, sizeof(text) - len, "%s'%s'", len > 0 ? " or " : "", role_names[i]);
    return arena_string(arena, bytes_of_string(text));
}

void token_hash(struct bytes token, uint8_t ret_hash[TOKEN_HASH_BYTES])
{
    int failed = gnutls_hash_fast(GNUTLS_DIG_SHA256, token.data, token.len, ret_hash);
    assert(failed == 0);
}

struct bytes token_of_header(const char *header)
{
    static const char scheme[] = "Bearer";
    size_t len = sizeof(scheme) - 1;
    if (strncasecmp(header, scheme, len) != 0 || header[len] != ' ')
        return BYTES_NONE;

    const char *at = header + len;
    at += strspn(at, " ");
    struct bytes ret = bytes_of_string(at);
    while (ret.len > 0 && ret.data[ret.len - 1] == ' ')
        ret.len--;
    return ret;
}

/* ---- reading the file ---------------------------------------------------------------------------- */

/* Returns ERR_BAD_CONFIG, with the file name and the line number before the message. */
static enum err refuse_line(const struct token_line *line, const char *format, ...) PRINTF_LIKE(2, 3);
static enum err refuse_line(const struct token_line *line, const char *format, ...)
{
    char text[200];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    return why_set(line->why, ERR_BAD_CONFIG, "%s:%u: %s", line->path, line->number, text);
}

static bool is_space(uint8_t c)
{
    return c == ' ' || c == '\t';
}

/* Removes the next word from line->rest and returns it. The word is empty at the end of the line or at a comment. */
static struct bytes take_word(struct token_line *line)
{
    size_t start = 0;
    while (start < line->rest.len && is_space(line->rest.data[start]))
        start++;
    size_t end = start;
    while (end < line->rest.len && !is_space(line->rest.data[end]))
        end++;

    struct bytes word = bytes_of(line->rest.data + start, end - start);
    line->rest = bytes_of(line->rest.data + end, line->rest.len - end);
    if (word.len > 0 && word.data[0] == '#')
        return BYTES_NONE;
    return word;
}

static bool is_valid_name(struct bytes text)
{
    if (text.len == 0 || text.len > TOKEN_NAME_MAX_BYTES)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i], lower = c | 0x20; /* an ASCII letter in lower case */
        bool is_letter = lower >= 'a' && lower <= 'z';
        bool is_digit = c >= '0' && c <= '9';
        bool is_sign = c == '.' || c == '_' || c == '-' || c == '@' || c == '+';
        if (!is_letter && !is_digit && !is_sign)
            return false;
    }
    return true;
}

/* Percent-decodes text into arena. Returns false for an invalid escape. */
static bool percent_decode(struct bytes text, struct arena *arena, struct bytes *ret)
{
    uint8_t *to = arena_alloc(arena, text.len + 1);
    size_t len = 0;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c == '%') {
            if (i + 2 >= text.len)
                return false;
            int high = number_hex_digit(text.data[i + 1]), low = number_hex_digit(text.data[i + 2]);
            if (high < 0 || low < 0)
                return false;
            c = (uint8_t)(high << 4 | low);
            i += 2;
        }
        to[len++] = c;
    }
    *ret = bytes_of(to, len);
    return true;
}

/* Returns the start of `bytes` as a C string, for an error message. */
static const char *excerpt_of(const struct token_line *line, struct bytes bytes)
{
    return arena_string(line->arena, bytes_of(bytes.data, MIN(bytes.len, EXCERPT_MAX_BYTES)));
}

/* Parses a channel type and a prefix of channel ids, like "2/room-". */
static enum err parse_prefix(struct token_line *line, struct bytes text, struct token_grant *grant)
{
    const uint8_t *slash = memchr(text.data, '/', text.len);
    uint64_t type = 0;
    size_t type_len = slash == NULL ? 0 : (size_t)(slash - text.data);
    if (slash == NULL || !number_parse(bytes_of(text.data, type_len), UINT8_MAX, &type))
        return refuse_line(line, "'%s' must be a channel type and a prefix of channel ids, like 2/room-",
                           excerpt_of(line, text));

    grant->is_limited = true;
    grant->type = (uint8_t)type;
    if (!percent_decode(bytes_of(slash + 1, text.len - type_len - 1), line->arena, &grant->prefix))
        return refuse_line(line, "in '%s', '%%' must be followed by two hexadecimal digits", excerpt_of(line, text));
    return OK;
}

/* Parses one role, like "read", or a role with its channels, like "delete@2/room-". */
static enum err parse_grant(struct token_line *line, struct bytes text, struct token_grant *grant)
{
    const uint8_t *at_sign = text.len > 0 ? memchr(text.data, '@', text.len) : NULL;
    size_t role_len = at_sign == NULL ? text.len : (size_t)(at_sign - text.data);
    struct bytes role = bytes_of(text.data, role_len);

    *grant = (struct token_grant){0};
    for (unsigned i = 0; i < ROLES_COUNT; i++)
        if (role.len == strlen(role_names[i]) && strncasecmp((const char *)role.data, role_names[i], role.len) == 0)
            grant->role = (uint8_t)(1u << i);            /* its ROLE_* bit */
    if (grant->role == 0 && role.len >= TOKEN_MIN_BYTES) /* may be a misplaced secret, so do not print it */
        return refuse_line(line, "the second word must be a list of roles: read, write, delete, admin, metrics");
    if (grant->role == 0)
        return refuse_line(line, "unknown role '%s'; use read, write, delete, admin or metrics",
                           excerpt_of(line, role));

    if (at_sign == NULL)
        return OK;
    if (grant->role == ROLE_ADMIN || grant->role == ROLE_METRICS)
        return refuse_line(line, "the role '%s' cannot be limited to channels", token_role_name(grant->role));
    return parse_prefix(line, bytes_of(at_sign + 1, text.len - role_len - 1), grant);
}

/* Parses a list of grants, separated by commas, into token. */
static enum err parse_grants(struct token_line *line, struct bytes text, struct token *token)
{
    struct token_grant grants[TOKEN_GRANTS_MAX];
    if (text.len == 0)
        return refuse_line(line, "no roles after the name '%s'", token->name);

    while (true) {
        const uint8_t *comma = memchr(text.data, ',', text.len);
        size_t len = comma == NULL ? text.len : (size_t)(comma - text.data);
        if (token->grants_count == TOKEN_GRANTS_MAX)
            return refuse_line(line, "a token has at most %d roles", TOKEN_GRANTS_MAX);
        enum err err = parse_grant(line, bytes_of(text.data, len), &grants[token->grants_count++]);
        if (err != OK)
            return err;

        if (comma == NULL)
            break;
        text = bytes_of(comma + 1, text.len - len - 1);
        if (text.len == 0)
            return refuse_line(line, "the list of roles must not end with a comma");
    }

    struct bytes copy = arena_copy(line->arena, bytes_of(grants, token->grants_count * sizeof(*grants)));
    token->grants = (const struct token_grant *)(const void *)copy.data;
    return OK;
}

/* Parses "sha256:" and 64 hexadecimal digits into token->hash. Refuses the hash of the empty string. */
static enum err parse_hash(struct token_line *line, struct bytes text, struct token *token)
{
    size_t prefix_len = strlen(HASH_PREFIX);
    if (text.len < prefix_len || strncasecmp((const char *)text.data, HASH_PREFIX, prefix_len) != 0)
        return refuse_line(line, "the third word must be 'sha256:' and a hash; 'lethed token' prints complete lines");
    if (text.len != prefix_len + 2 * (size_t)TOKEN_HASH_BYTES)
        return refuse_line(line, "the hash has %zu hexadecimal digits, but needs %d", text.len - prefix_len,
                           2 * TOKEN_HASH_BYTES);

    for (size_t i = 0; i < TOKEN_HASH_BYTES; i++) {
        int high = number_hex_digit(text.data[prefix_len + 2 * i]);
        int low = number_hex_digit(text.data[prefix_len + 2 * i + 1]);
        if (high < 0 || low < 0)
            return refuse_line(line, "the hash must have only hexadecimal digits");
        token->hash[i] = (uint8_t)(high << 4 | low);
    }

    uint8_t empty[TOKEN_HASH_BYTES];
    token_hash(BYTES_NONE, empty);
    if (memcmp(empty, token->hash, sizeof(empty)) == 0)
        return refuse_line(line, "this is the hash of an empty token, which is not allowed");
    return OK;
}

static bool has_grant(const struct token *token, const struct token_grant *wanted)
{
    for (uint32_t i = 0; i < token->grants_count; i++) {
        const struct token_grant *grant = &token->grants[i];
        if (grant->role == wanted->role && grant->is_limited == wanted->is_limited && grant->type == wanted->type &&
            bytes_is_equal(grant->prefix, wanted->prefix))
            return true;
    }
    return false;
}

/* Returns a grant of token that `other` does not have, or NULL. */
static const struct token_grant *find_extra_grant(const struct token *token, const struct token *other)
{
    for (uint32_t i = 0; i < token->grants_count; i++)
        if (!has_grant(other, &token->grants[i]))
            return &token->grants[i];
    return NULL;
}

/* Returns the token of the last line with this name, or NULL. */
static const struct token *find_newest(const struct tokens *tokens, const char *name)
{
    for (uint32_t i = tokens->count; i > 0; i--)
        if (strcmp(tokens->items[i - 1].name, name) == 0)
            return &tokens->items[i - 1];
    return NULL;
}

/* Checks that token has the same grants, in any order, as the earlier lines with its name. What a client creates, such
 * as a delete job, belongs to the name of its token, and so to all secrets of that name. If their grants differed, one
 * secret could see a job on channels that it may not read. */
static enum err check_grants_match_earlier(const struct tokens *tokens, const struct token_line *line,
                                           const struct token *token)
{
    const struct token *earlier = find_newest(tokens, token->name);
    if (earlier == NULL)
        return OK;

    const struct token_grant *differing = find_extra_grant(token, earlier);
    if (differing == NULL)
        differing = find_extra_grant(earlier, token);
    if (differing == NULL)
        return OK;
    return refuse_line(line, "'%s' differs from line %u in the role '%s': all secrets of a name need the same roles",
                       token->name, earlier->line, token_role_name(differing->role));
}

/* Parses the rest of a line whose first word was `name`, and adds its token. */
static enum err add_token(struct tokens *tokens, struct token_line *line, struct bytes name)
{
    if (tokens->count == TOKENS_MAX)
        return refuse_line(line, "more than %d tokens", TOKENS_MAX);
    if (!is_valid_name(name))
        return refuse_line(line, "the name must have 1 to %d letters, digits or characters of .-_@+",
                           TOKEN_NAME_MAX_BYTES);

    struct token *token = &tokens->items[tokens->count];
    *token = (struct token){.name = arena_string(&tokens->arena, name), .line = line->number};
    enum err err = parse_grants(line, take_word(line), token);
    if (err == OK)
        err = parse_hash(line, take_word(line), token);
    if (err == OK && take_word(line).len > 0)
        err = refuse_line(line, "unexpected text after the hash");
    if (err == OK)
        err = check_grants_match_earlier(tokens, line, token);
    if (err != OK)
        return err;

    /* A secret must identify exactly one line. */
    for (uint32_t i = 0; i < tokens->count; i++) {
        const struct token *earlier = &tokens->items[i];
        if (memcmp(earlier->hash, token->hash, sizeof(token->hash)) == 0)
            return refuse_line(line, "'%s' has the same secret as '%s' in line %u", token->name, earlier->name,
                               earlier->line);
    }

    tokens->count++;
    return OK;
}

/* Refuses what nobody sees in the words of a line. In a prefix, it would give the token other channels. */
static enum err check_characters(struct token_line line)
{
    for (struct bytes word = take_word(&line); word.len > 0; word = take_word(&line)) {
        const char *found = lines_find_invisible(word);
        if (found != NULL)
            return refuse_line(&line, "the line has %s; a prefix that needs it must have it percent-encoded", found);
    }
    return OK;
}

/* Adds the tokens of all lines of text. `line` is the parser's state. Empty lines and comments are skipped. A text
 * without any token is an error. */
static enum err parse_lines(struct tokens *tokens, struct token_line *line, struct bytes text)
{
    if (lines_check_encoding(line->path, text, line->why) != OK)
        return ERR_BAD_CONFIG;

    while (text.len > 0) {
        line->number++;
        line->rest = lines_take(&text);
        enum err err = check_characters(*line);
        struct bytes name = take_word(line);
        if (err == OK && name.len > 0)
            err = add_token(tokens, line, name);
        if (err != OK)
            return err;
    }

    if (tokens->count == 0)
        return why_set(line->why, ERR_BAD_CONFIG,
                       "%s has no tokens, so every request would be refused; 'lethed token' creates one", line->path);
    return OK;
}

enum err tokens_parse(const char *path, struct bytes text, struct tokens **ret_tokens, struct why *why)
{
    struct tokens *tokens = alloc_zero(sizeof(*tokens));
    arena_init(&tokens->arena);
    tokens->items = arena_zero(&tokens->arena, TOKENS_MAX * sizeof(*tokens->items));

    struct token_line line = {.path = path, .arena = &tokens->arena, .why = why};
    enum err err = parse_lines(tokens, &line, text);
    if (err != OK) {
        tokens_free(tokens);
        return err;
    }

    *ret_tokens = tokens;
    return OK;
}

enum err tokens_load(const char *path, struct tokens **ret_tokens, struct why *why)
{
    struct buf text = BUF_INIT;
    enum err err = file_read(path, TOKENS_FILE_MAX_BYTES, &text, why);
    if (err == OK)
        err = tokens_parse(path, buf_bytes(&text), ret_tokens, why);
    buf_done(&text);
    return err;
}

enum err tokens_of_secret(const char *secret, struct tokens **ret_tokens, struct why *why)
{
    struct buf line = BUF_INIT;
    enum err err = token_make_line("admin", "read,write,delete,admin,metrics", bytes_of_string(secret), &line, why);
    if (err == OK)
        err = tokens_parse(/* path */ "", buf_bytes(&line), ret_tokens, why);
    buf_done(&line);
    return err;
}

void tokens_free(struct tokens *tokens)
{
    if (tokens == NULL)
        return;
    arena_done(&tokens->arena);
    free(tokens);
}

uint32_t tokens_count(const struct tokens *tokens)
{
    return tokens->count;
}

/* Compares every byte of every hash, to take the same time for all tokens. */
const struct token *tokens_find(const struct tokens *tokens, const uint8_t hash[TOKEN_HASH_BYTES])
{
    const struct token *ret = NULL;
    for (uint32_t i = 0; i < tokens->count; i++) {
        unsigned differs = 0;
        for (size_t j = 0; j < TOKEN_HASH_BYTES; j++)
            differs |= (unsigned)(tokens->items[i].hash[j] ^ hash[j]);
        if (differs == 0)
            ret = &tokens->items[i];
    }
    return ret;
}

/* ---- creating tokens ------------------------------------------------------------------------- */
enum err token_make_line(const char *name, const char *roles, struct bytes token, struct buf *line, struct why *why)
{
    uint8_t hash[TOKEN_HASH_BYTES];
    if (!is_valid_name(bytes_of_string(name)))
        return why_set(why, ERR_BAD_PARAMETER, "the name must have 1 to %d letters, digits or characters of .-_@+",
                       TOKEN_NAME_MAX_BYTES);
    if (strpbrk(roles, " \t\r\n") != NULL)
        return why_set(why, ERR_BAD_PARAMETER, "the roles must not contain spaces");
    if (token.len < TOKEN_MIN_BYTES || token.len > TOKEN_MAX_BYTES)
        return why_set(why, ERR_BAD_PARAMETER, "the token has %zu bytes, but needs %d to %d", token.len,
                       TOKEN_MIN_BYTES, TOKEN_MAX_BYTES);
    for (size_t i = 0; i < token.len; i++)
        if (token.data[i] <= ' ' || token.data[i] >= 0x7f)
            return why_set(why, ERR_BAD_PARAMETER,
                           "the token must consist of printable ASCII characters without spaces");

    size_t start = line->len;
    token_hash(token, hash);
    buf_printf(line, "%s %s " HASH_PREFIX, name, roles);
    for (size_t i = 0; i < sizeof(hash); i++)
        buf_printf(line, "%02x", hash[i]);
    buf_append_string(line, "\n");

    /* The names of the roles are not checked yet. Let the parser of the tokens file do that, and take the line back if
     * it is refused. */
    struct tokens *tokens = NULL;
    enum err err = tokens_parse(/* path */ "the line", bytes_of(line->data + start, line->len - start), &tokens, why);
    tokens_free(tokens);
    if (err != OK) {
        line->len = start;
        return err == ERR_BAD_CONFIG ? ERR_BAD_PARAMETER : err;
    }
    return OK;
}

enum err token_make(const char *name, const char *roles, char ret_token[TOKEN_TEXT_SIZE], struct buf *line,
                    struct why *why)
{
    uint8_t random[256 / 8];
    char token[TOKEN_TEXT_SIZE];
    int len = snprintf(token, sizeof(token), "lethe_");
    random_fill(random, sizeof(random));

    /* Append the random bytes in base 32, five bits per character. The 256 bits give 51 such characters, and a last one
     * for the remaining bit. */
    static const char alphabet[] = "0123456789abcdefghjkmnpqrstvwxyz";
    unsigned bits = 0, bits_count = 0; /* `bits` has `bits_count` bits that are not written yet */
    for (size_t i = 0; i < sizeof(random) || bits_count > 0;) {
        if (bits_count < 5 && i < sizeof(random)) {
            bits = bits << 8 | random[i++];
            bits_count += 8;
        }
        unsigned taken_count = MIN(bits_count, 5);
        token[len++] = alphabet[(bits >> (bits_count - taken_count)) & 31];
        bits_count -= taken_count;
        bits &= (1u << bits_count) - 1;
    }
    token[len] = '\0';

    enum err err = token_make_line(name, roles, bytes_of_string(token), line, why);
    if (err == OK)
        memcpy(ret_token, token, (size_t)len + 1);
    return err;
}

/* ---- revoking secrets ------------------------------------------------------------------------ */
enum err tokens_drop_old_secrets(const char *path, struct bytes text, const char *name, struct buf *kept,
                                 struct why *why)
{
    struct tokens *tokens = NULL;
    enum err err = tokens_parse(path, text, &tokens, why);
    if (err != OK)
        return err;

    const struct token *newest = find_newest(tokens, name);
    unsigned newest_line = newest == NULL ? 0 : newest->line;
    tokens_free(tokens);
    if (newest_line == 0)
        return why_set(why, ERR_BAD_PARAMETER, "%s has no token with the name '%s'", path, name);

    /* Copy every line as it is, with its comment, except the older lines of this name. */
    for (unsigned number = 1; text.len > 0; number++) {
        struct bytes from_line = text;
        struct token_line line = {.rest = lines_take(&text)};
        bool is_old = number < newest_line && bytes_is_equal(take_word(&line), bytes_of_string(name));
        if (!is_old)
            buf_append(kept, from_line.data, from_line.len - text.len);
    }
    return OK;
}
