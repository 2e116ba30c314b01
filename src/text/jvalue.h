/* SPDX-License-Identifier: Apache-2.0 */
/* A strict JSON reader (RFC 8259): UTF-8 only, no duplicate keys at any depth, no lone surrogates,
 * nothing after the value. Thread: any.
 *
 * Nodes are allocated in the request's arena, and values that are not inspected stay source text.
 * jansson is not used here because its allocations take nearly half of the daemon's time for batches
 * of 100 messages, and because it changes the numbers in `json` payloads (0.1 becomes
 * 0.10000000000000001). A unit test compares the two readers. */
#ifndef TEXT_JVALUE_H
#define TEXT_JVALUE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/why.h"

enum {
    JVALUE_MAX_DEPTH = 64,
    JVALUE_REPLY_DEPTH = 80,    /* depth limit for replies, in which a payload is nested deeper than in its request */
    JVALUE_MAX_VALUES = 65536,  /* nodes per document */
    JVALUE_MAX_MEMBERS = 65536, /* keys of all open objects together */
    JVALUE_PRETTY_MAX_BYTES = 1024 * 1024, /* see jvalue_append_pretty */
};

enum jvalue_kind { JVALUE_NULL, JVALUE_FALSE, JVALUE_TRUE, JVALUE_NUMBER, JVALUE_STRING, JVALUE_ARRAY, JVALUE_OBJECT };

struct jvalue {
    enum jvalue_kind kind;
    bool is_integer;             /* NUMBER: an int64 without fraction or exponent */
    int64_t integer;             /* valid if is_integer */
    struct bytes key;            /* decoded key, if this is a member of an object */
    struct bytes string;         /* STRING: decoded value */
    struct bytes raw;            /* source text of the value, borrowed */
    uint32_t count;              /* ARRAY, OBJECT: number of children, also if they are too deep to get nodes */
    struct jvalue *first, *next; /* its first child, and the next child of its parent; NULL: none */
};

/* Parses the JSON document `text` into a tree of nodes, and sets *ret to its root. The nodes are allocated in arena.
 * Their strings are in arena or borrowed from text.
 *
 * node_depth says how deep the tree goes. Pass one of these:
 * - For untrusted text, the deepest level that the caller inspects (0: only the root). Deeper values are validated, but
 *   get no nodes. The tree may have at most JVALUE_MAX_VALUES nodes.
 * - For trusted text, JVALUE_MAX_DEPTH. All values get nodes, however many they are.
 * - For a reply of the server, JVALUE_REPLY_DEPTH. All values get nodes, and the limits on nesting and on keys are
 *   higher, because a reply wraps the JSON of earlier requests in objects of its own.
 *
 * Errors: ERR_BAD_JSON   invalid JSON; `why` has the line and column
 *         ERR_TOO_LARGE  nested too deeply, or too many values
 *         the refusal of the arena's budget */
MUST_USE enum err jvalue_parse(struct bytes text, uint32_t node_depth, struct arena *arena, const struct jvalue **ret,
                               struct why *why);
/* Returns a member of an object, or NULL. */
const struct jvalue *jvalue_find(const struct jvalue *object, const char *key);
/* Returns the valid JSON text `raw` without white space between tokens, in arena. */
struct bytes jvalue_compact(struct bytes raw, struct arena *arena);
/* Formats the valid JSON text `raw` for people, and appends it to buf: one member or element per line, two spaces of
 * indentation per level, and a final newline. Indentation can make deeply nested text huge, so once buf has
 * JVALUE_PRETTY_MAX_BYTES, the rest stays on one line. */
void jvalue_append_pretty(struct buf *buf, struct bytes raw);

#endif
