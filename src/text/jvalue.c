/* SPDX-License-Identifier: Apache-2.0 */
/* Parses JSON text into a tree of nodes (struct jvalue), by recursive descent. JVALUE_MAX_DEPTH limits the recursion
 * and JVALUE_MAX_VALUES the nodes. To find duplicate keys, all open objects share one stack with at most
 * JVALUE_MAX_MEMBERS keys.
 *
 * Each parse function reads at p->at, and moves it past what it has read. `depth` is the number of arrays and
 * objects around the value. A node (struct jvalue) is made only for values down to p->node_depth. For a deeper
 * value, `ret` is NULL, and the value is only validated, which takes less than half the time. */
#include "text/jvalue.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/utf8.h"
#include "text/number.h"

struct parser {
    const uint8_t *start, *at, *end; /* the text is [start, end), and `at` is the next byte to read */
    struct arena *arena;
    uint32_t node_depth, nodes_count; /* node_depth: see jvalue_parse */
    struct bytes *keys;               /* owned; keys of all open objects, innermost last */
    uint32_t keys_count, keys_capacity;
    struct why *why;
};

enum { KEYS_COMPARED_IN_PAIRS = 12 };

static enum err parse_value(struct parser *p, uint32_t depth, struct jvalue *ret);

/* Returns ERR_BAD_JSON with the text `what`, and the line and column of `where`. */
static enum err syntax_error(struct parser *p, const uint8_t *where, const char *what)
{
    size_t line = 1;
    const uint8_t *line_start = p->start;
    for (const uint8_t *at = p->start; at < where; at++) {
        if (*at == '\n') {
            line++;
            line_start = at + 1;
        }
    }

    return why_set(p->why, ERR_BAD_JSON, "%s at line %zu column %zu", what, line, (size_t)(where - line_start) + 1);
}

static bool is_space(uint8_t c)
{
    return c == ' ' || c == '\n' || c == '\r' || c == '\t';
}

static void skip_space(struct parser *p)
{
    while (p->at < p->end && is_space(*p->at))
        p->at++;
}

/* Returns the value of four hex digits at `at`, or -1 if there are fewer. */
static int32_t read_hex4(const struct parser *p, const uint8_t *at)
{
    if (p->end - at < 4)
        return -1;

    int32_t ret = 0;
    for (int i = 0; i < 4; i++) {
        int digit = number_hex_digit(at[i]);
        if (digit < 0)
            return -1;
        ret = ret << 4 | digit;
    }
    return ret;
}

/* Reads a \u escape whose digits begin at p->at, including the second half of a surrogate pair, and
 * moves past it. Returns the code point, or -1 for invalid digits or a lone surrogate. */
static int32_t read_unicode_escape(struct parser *p)
{
    int32_t point = read_hex4(p, p->at);
    if (point < 0)
        return -1;
    p->at += 4;
    if (point < 0xd800 || point > 0xdfff) /* not a surrogate */
        return point;

    /* A surrogate must be a high one (0xd800 to 0xdbff), followed by the 6 bytes of the escape of a low one (0xdc00
     * to 0xdfff). Each gives 10 bits of a code point from 0x10000 on. */
    if (point > 0xdbff || p->end - p->at < 6 || p->at[0] != '\\' || p->at[1] != 'u')
        return -1;
    int32_t low = read_hex4(p, p->at + 2);
    if (low < 0xdc00 || low > 0xdfff)
        return -1;

    p->at += 6;
    return 0x10000 + ((point - 0xd800) << 10) + (low - 0xdc00);
}

/* Writes a code point in UTF-8, and returns the position after it. */
static uint8_t *put_utf8(uint8_t *to, int32_t point)
{
    if (point < 0x80) {
        *to++ = (uint8_t)point;
    } else if (point < 0x800) {
        *to++ = (uint8_t)(0xc0 | point >> 6);
        *to++ = (uint8_t)(0x80 | (point & 0x3f));
    } else if (point < 0x10000) {
        *to++ = (uint8_t)(0xe0 | point >> 12);
        *to++ = (uint8_t)(0x80 | (point >> 6 & 0x3f));
        *to++ = (uint8_t)(0x80 | (point & 0x3f));
    } else {
        *to++ = (uint8_t)(0xf0 | point >> 18);
        *to++ = (uint8_t)(0x80 | (point >> 12 & 0x3f));
        *to++ = (uint8_t)(0x80 | (point >> 6 & 0x3f));
        *to++ = (uint8_t)(0x80 | (point & 0x3f));
    }
    return to;
}

/* Moves past the escape whose backslash is at p->at. Unless *to is NULL, writes the decoded bytes there, and
 * advances *to. */
static enum err read_escape(struct parser *p, uint8_t **to)
{
    /* The letters of the short escapes, and at the same positions the characters that they stand for. */
    static const char letters[] = "\"\\/bfnrt", characters[] = "\"\\/\b\f\n\r\t";
    const uint8_t *backslash = p->at;
    if (p->end - p->at < 2)
        return syntax_error(p, backslash, "a string is not terminated");
    uint8_t c = p->at[1];
    p->at += 2;

    if (c == 'u') {
        int32_t point = read_unicode_escape(p);
        if (point < 0)
            return syntax_error(p, backslash, "an invalid \\u escape");
        if (*to != NULL)
            *to = put_utf8(*to, point);
        return OK;
    }

    const char *found = c == 0 ? NULL : strchr(letters, c); /* strchr would find the terminating NUL */
    if (found == NULL)
        return syntax_error(p, backslash, "an unknown escape");
    if (*to != NULL)
        *(*to)++ = (uint8_t)characters[found - letters];
    return OK;
}

#define EACH_BYTE(value) (0x0101010101010101ull * (value))

/* Returns a value other than 0 if one of the eight bytes of word is below n, which is at most 0x80. Subtracting n from
 * such a byte wraps around and sets its top bit; ~word leaves out the bytes whose top bit was set before. This is from
 * Anderson's "Bit Twiddling Hacks". */
static inline uint64_t any_byte_below(uint64_t word, uint8_t n)
{
    return (word - EACH_BYTE(n)) & ~word & EACH_BYTE(0x80);
}

/* Returns a value other than 0 if one of the eight bytes of word is c. The XOR turns such a byte into 0. */
static inline uint64_t any_byte_equal(uint64_t word, uint8_t c)
{
    return any_byte_below(word ^ EACH_BYTE(c), 1);
}

/* Returns whether one of the eight bytes of word ends a run of plain characters in a string. */
static bool has_non_plain_byte(uint64_t word)
{
    return (any_byte_equal(word, '"') | any_byte_equal(word, '\\') | any_byte_below(word, 0x20)) != 0;
}

/* Moves past plain characters, to a quote, a backslash, a control character or the end. */
static void skip_plain(struct parser *p)
{
    /* Test eight bytes at a time, and then find the exact position byte by byte. */
    uint64_t word;
    while (p->end - p->at >= (ptrdiff_t)sizeof(word)) {
        memcpy(&word, p->at, sizeof(word));
        if (has_non_plain_byte(word))
            break;
        p->at += sizeof(word);
    }

    while (p->at < p->end && *p->at != '"' && *p->at != '\\' && *p->at >= 0x20)
        p->at++;
}

/* Parses the string whose opening quote is at p->at, and sets *ret to its decoded content. If ret is NULL, the string
 * is only validated. */
static enum err parse_string(struct parser *p, struct bytes *ret)
{
    const uint8_t *content = ++p->at;
    skip_plain(p);
    if (p->at < p->end && *p->at == '"') { /* the usual case: no escapes, so the string is borrowed from the text */
        if (ret != NULL)
            *ret = bytes_of(content, (size_t)(p->at - content));
        p->at++;
        return OK;
    }

    /* A string with escapes needs a decoded copy. Decoding never makes it longer, so the length through the closing
     * quote is enough. The copy begins with the plain characters that were skipped above. */
    uint8_t *decoded = NULL, *to = NULL; /* `to` is where the next decoded byte goes */
    if (ret != NULL) {
        const uint8_t *closing_quote = p->at;
        while (closing_quote < p->end && *closing_quote != '"') {
            bool is_escape = *closing_quote == '\\' && p->end - closing_quote > 1;
            closing_quote += is_escape ? 2 : 1;
        }
        size_t size = (size_t)(closing_quote - content) + 1;
        if (!arena_reserve(p->arena, size))
            return budget_check(p->arena->budget, p->why);
        decoded = arena_alloc(p->arena, size);
        memcpy(decoded, content, (size_t)(p->at - content));
        to = decoded + (p->at - content);
    }

    /* Decode escapes and copy runs of plain characters, up to the closing quote. */
    for (;;) {
        if (p->at >= p->end)
            return syntax_error(p, /* the opening quote */ content - 1, "a string is not terminated");
        if (*p->at == '"')
            break;
        if (*p->at < 0x20)
            return syntax_error(p, p->at, "a control character in a string");
        if (*p->at == '\\') {
            enum err err = read_escape(p, &to);
            if (err != OK)
                return err;
            continue;
        }

        const uint8_t *plain = p->at;
        skip_plain(p);
        if (to != NULL) {
            memcpy(to, plain, (size_t)(p->at - plain));
            to += p->at - plain;
        }
    }

    p->at++;
    if (ret != NULL)
        *ret = bytes_of(decoded, (size_t)(to - decoded));
    return OK;
}

/* Moves past decimal digits. Returns false if there are none. */
static bool skip_digits(struct parser *p)
{
    const uint8_t *first = p->at;
    while (p->at < p->end && *p->at >= '0' && *p->at <= '9')
        p->at++;
    return p->at > first;
}

/* Converts the text [at, end), an optional '-' and digits, and stores the integer in the node *ret. A number that does
 * not fit into an int64_t is still valid JSON: ret->is_integer then stays false. */
static void set_integer(struct jvalue *ret, const uint8_t *at, const uint8_t *end)
{
    bool is_negative = *at == '-';
    if (is_negative)
        at++;
    uint64_t limit = (uint64_t)INT64_MAX + is_negative; /* INT64_MIN is -(INT64_MAX + 1) */

    uint64_t value = 0;
    for (; at < end; at++) {
        uint64_t digit = (uint64_t)(*at - '0');
        if (__builtin_mul_overflow(value, 10, &value) || __builtin_add_overflow(value, digit, &value))
            return;
        if (value > limit)
            return;
    }

    ret->is_integer = true;
    ret->integer = is_negative ? (int64_t)(0 - value) : (int64_t)value;
}

/* Parses a number. Only an integer is converted; one with a fraction or an exponent is just validated. */
static enum err parse_number(struct parser *p, struct jvalue *ret)
{
    const uint8_t *start = p->at;
    if (*p->at == '-')
        p->at++;
    const uint8_t *digits = p->at;
    if (!skip_digits(p))
        return syntax_error(p, start, "an invalid number");
    if (*digits == '0' && p->at - digits > 1)
        return syntax_error(p, start, "a number with a leading zero");

    bool has_only_digits = true;
    if (p->at < p->end && *p->at == '.') {
        has_only_digits = false;
        p->at++;
        if (!skip_digits(p))
            return syntax_error(p, start, "an invalid number");
    }

    if (p->at < p->end && (*p->at == 'e' || *p->at == 'E')) {
        has_only_digits = false;
        p->at++;
        if (p->at < p->end && (*p->at == '+' || *p->at == '-'))
            p->at++;
        if (!skip_digits(p))
            return syntax_error(p, start, "an invalid number");
    }

    if (ret == NULL)
        return OK;
    ret->kind = JVALUE_NUMBER;
    if (has_only_digits)
        set_integer(ret, start, p->at);
    return OK;
}

static enum err parse_literal(struct parser *p, struct jvalue *ret)
{
    static const struct {
        const char *word;
        enum jvalue_kind kind;
    } words[] = {{"true", JVALUE_TRUE}, {"false", JVALUE_FALSE}, {"null", JVALUE_NULL}};

    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        size_t len = strlen(words[i].word);
        if ((size_t)(p->end - p->at) >= len && memcmp(p->at, words[i].word, len) == 0) {
            p->at += len;
            if (ret != NULL)
                ret->kind = words[i].kind;
            return OK;
        }
    }
    return syntax_error(p, p->at, "an unexpected character");
}

/* Parses a child of `parent`: an element of an array, or the value of an object's member `key`. Appends a node for the
 * child to parent's list of children. *last_child is the tail of that list (NULL while it is empty), and is updated. */
static enum err parse_child(struct parser *p, uint32_t depth, struct bytes key, struct jvalue *parent,
                            struct jvalue **last_child)
{
    /* `parent` can be NULL, but only if the child is too deep as well. */
    if (parent != NULL)
        parent->count++;
    if (depth > p->node_depth)
        return parse_value(p, depth, NULL);

    /* Limit the nodes, so that a hostile request cannot take much memory. */
    bool is_trusted = p->node_depth >= JVALUE_MAX_DEPTH;
    p->nodes_count++;
    if (p->nodes_count > JVALUE_MAX_VALUES && !is_trusted)
        return why_set(p->why, ERR_TOO_LARGE, "the body has more than %d JSON values", JVALUE_MAX_VALUES);
    if (!arena_reserve(p->arena, sizeof(struct jvalue)))
        return budget_check(p->arena->budget, p->why);

    struct jvalue *child = arena_zero(p->arena, sizeof(*child));
    child->key = key;
    if (*last_child == NULL)
        parent->first = child;
    else
        (*last_child)->next = child;
    *last_child = child;

    return parse_value(p, depth, child);
}

/* Parses the array whose '[' is at p->at. */
static enum err parse_array(struct parser *p, uint32_t depth, struct jvalue *ret)
{
    struct jvalue *last_child = NULL;
    if (ret != NULL)
        ret->kind = JVALUE_ARRAY;

    p->at++;
    skip_space(p);
    if (p->at < p->end && *p->at == ']') {
        p->at++;
        return OK;
    }

    for (;;) {
        enum err err = parse_child(p, depth + 1, /* key */ BYTES_NONE, ret, &last_child);
        if (err != OK)
            return err;

        skip_space(p);
        if (p->at < p->end && *p->at == ',') {
            p->at++;
            continue;
        }
        if (p->at < p->end && *p->at == ']') {
            p->at++;
            return OK;
        }
        return syntax_error(p, p->at, "expected ',' or ']'");
    }
}

static int compare_keys(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Returns whether two of the keys are equal. May reorder them. */
static bool has_duplicate(struct bytes *keys, size_t count)
{
    /* For a few keys, comparing all pairs is cheaper than sorting. */
    if (count <= KEYS_COMPARED_IN_PAIRS) {
        for (size_t i = 1; i < count; i++) {
            for (size_t j = 0; j < i; j++)
                if (bytes_is_equal(keys[i], keys[j]))
                    return true;
        }
        return false;
    }

    qsort(keys, count, sizeof(*keys), compare_keys);
    for (size_t i = 1; i < count; i++)
        if (bytes_is_equal(keys[i - 1], keys[i]))
            return true;
    return false;
}

/* Puts a key on the stack of the open objects, for the search for duplicates. */
static enum err push_key(struct parser *p, struct bytes key)
{
    /* A reply may have twice as many keys as a request. The error always names the limit for requests. */
    bool is_reply = p->node_depth > JVALUE_MAX_DEPTH;
    uint32_t keys_max = is_reply ? 2 * JVALUE_MAX_MEMBERS : JVALUE_MAX_MEMBERS;
    if (p->keys_count == keys_max)
        return why_set(p->why, ERR_TOO_LARGE, "an object in the body has more than %d members", JVALUE_MAX_MEMBERS);
    p->keys = alloc_grow(p->keys, p->keys_count, &p->keys_capacity, sizeof(*p->keys));
    p->keys[p->keys_count++] = key;
    return OK;
}

/* Parses one `"key": value` of an object, and saves the key for the check for duplicates. *last_child is the tail of
 * the object's list of children, and is updated. */
static enum err parse_member(struct parser *p, uint32_t depth, struct jvalue *object, struct jvalue **last_child)
{
    skip_space(p);
    if (p->at >= p->end || *p->at != '"')
        return syntax_error(p, p->at, "expected a key in quotes");
    struct bytes key;
    enum err err = parse_string(p, &key);
    if (err == OK)
        err = push_key(p, key);
    if (err != OK)
        return err;

    skip_space(p);
    if (p->at >= p->end || *p->at != ':')
        return syntax_error(p, p->at, "expected ':'");
    p->at++;

    return parse_child(p, depth + 1, key, object, last_child);
}

/* Parses the object whose '{' is at p->at, and refuses duplicate keys. */
static enum err parse_object(struct parser *p, uint32_t depth, struct jvalue *ret)
{
    const uint8_t *opening_brace = p->at;
    size_t keys_before = p->keys_count;
    struct jvalue *last_child = NULL;
    if (ret != NULL)
        ret->kind = JVALUE_OBJECT;

    p->at++;
    skip_space(p);
    if (p->at < p->end && *p->at == '}') {
        p->at++;
        return OK;
    }

    for (;;) {
        enum err err = parse_member(p, depth, ret, &last_child);
        if (err != OK)
            return err;

        skip_space(p);
        if (p->at < p->end && *p->at == ',') {
            p->at++;
            continue;
        }
        if (p->at >= p->end || *p->at != '}')
            return syntax_error(p, p->at, "expected ',' or '}'");
        p->at++;
        break;
    }

    /* parse_member has pushed this object's keys onto the stack p->keys. Check them, and pop them. */
    if (has_duplicate(p->keys + keys_before, p->keys_count - keys_before))
        return syntax_error(p, opening_brace, "a duplicate key in the object");
    p->keys_count = keys_before;
    return OK;
}

/* Parses a value of any kind, after optional white space. */
static enum err parse_value(struct parser *p, uint32_t depth, struct jvalue *ret)
{
    uint32_t depth_max = MAX(p->node_depth, (uint32_t)JVALUE_MAX_DEPTH);
    if (depth > depth_max)
        return why_set(p->why, ERR_TOO_LARGE, "the body is nested deeper than %d levels", JVALUE_MAX_DEPTH);

    skip_space(p);
    if (p->at >= p->end)
        return syntax_error(p, p->at, "a value is missing");

    const uint8_t *start = p->at;
    enum err err;
    if (*p->at == '"') {
        if (ret != NULL)
            ret->kind = JVALUE_STRING;
        err = parse_string(p, ret == NULL ? NULL : &ret->string);
    } else if (*p->at == '{') {
        err = parse_object(p, depth, ret);
    } else if (*p->at == '[') {
        err = parse_array(p, depth, ret);
    } else if (*p->at == '-' || (*p->at >= '0' && *p->at <= '9')) {
        err = parse_number(p, ret);
    } else {
        err = parse_literal(p, ret);
    }

    if (ret != NULL)
        ret->raw = bytes_of(start, (size_t)(p->at - start));
    return err;
}

enum err jvalue_parse(struct bytes text, uint32_t node_depth, struct arena *arena, const struct jvalue **ret,
                      struct why *why)
{
    struct parser parser = {.start = text.data,
                            .at = text.data,
                            .end = text.data + text.len,
                            .arena = arena,
                            .node_depth = node_depth,
                            .why = why};

    if (text.len == 0)
        return why_set(why, ERR_BAD_JSON, "the body is empty");
    if (!utf8_is_valid(text))
        return why_set(why, ERR_BAD_JSON, "the body is not valid UTF-8");

    struct jvalue *value = arena_zero(arena, sizeof(*value));
    enum err err = parse_value(&parser, /* depth */ 0, value);
    if (err == OK) {
        skip_space(&parser);
        if (parser.at < parser.end)
            err = syntax_error(&parser, parser.at, "unexpected text after the value");
    }

    free(parser.keys);
    if (err == OK)
        *ret = value;
    return err;
}

const struct jvalue *jvalue_find(const struct jvalue *object, const char *key)
{
    size_t len = strlen(key);
    for (const struct jvalue *child = object->first; child != NULL; child = child->next)
        if (child->key.len == len && memcmp(child->key.data, key, len) == 0)
            return child;
    return NULL;
}

/* Returns the index after the closing quote of the string that begins at i. */
static size_t string_end(struct bytes raw, size_t i)
{
    /* A backslash hides the next character, which may be a quote. */
    for (i++; i < raw.len && raw.data[i] != '"'; i++)
        if (raw.data[i] == '\\')
            i++;
    return i < raw.len ? i + 1 : raw.len;
}

struct bytes jvalue_compact(struct bytes raw, struct arena *arena)
{
    uint8_t *to = arena_alloc(arena, raw.len), *compacted = to;
    size_t i = 0;
    while (i < raw.len) {
        /* White space inside a string stays. */
        if (raw.data[i] == '"') {
            size_t end = string_end(raw, i);
            memcpy(to, raw.data + i, end - i);
            to += end - i;
            i = end;
        } else {
            if (!is_space(raw.data[i]))
                *to++ = raw.data[i];
            i++;
        }
    }
    return bytes_of(compacted, (size_t)(to - compacted));
}

/* Begins a new line, indented by two spaces for each level. Does nothing once buf has JVALUE_PRETTY_MAX_BYTES. */
static void put_line_break(struct buf *buf, size_t depth)
{
    if (buf->len >= JVALUE_PRETTY_MAX_BYTES)
        return;
    buf_put_u8(buf, '\n');
    memset(buf_extend(buf, depth * 2), ' ', depth * 2);
}

void jvalue_append_pretty(struct buf *buf, struct bytes raw)
{
    size_t depth = 0;
    for (size_t i = 0; i < raw.len; i++) {
        uint8_t c = raw.data[i];
        if (is_space(c))
            continue;
        if (c == '"') {
            size_t end = string_end(raw, i);
            buf_append(buf, raw.data + i, end - i);
            i = end - 1; /* the loop's i++ then moves to `end` */
        } else if (c == '{' || c == '[') {
            buf_put_u8(buf, c);

            /* An empty container stays on one line. */
            size_t next = i + 1;
            while (next < raw.len && is_space(raw.data[next]))
                next++;
            if (next < raw.len && (raw.data[next] == '}' || raw.data[next] == ']')) {
                buf_put_u8(buf, raw.data[next]);
                i = next;
            } else {
                put_line_break(buf, ++depth);
            }
        } else if (c == '}' || c == ']') {
            put_line_break(buf, --depth);
            buf_put_u8(buf, c);
        } else {
            buf_put_u8(buf, c);
            if (c == ',')
                put_line_break(buf, depth);
            else if (c == ':')
                buf_put_u8(buf, ' ');
        }
    }

    buf_put_u8(buf, '\n');
}
