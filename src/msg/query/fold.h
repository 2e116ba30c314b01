/* SPDX-License-Identifier: Apache-2.0 */
/* Gives texts that differ only in case, or in whether their accents are composed, the same bytes. Thread: any. */
#ifndef MSG_QUERY_FOLD_H
#define MSG_QUERY_FOLD_H

#include "base/buf.h"

/* Appends the *folded* form of a text: Unicode's full case folding, in the normalization form NFC. The Turkish letters
 * U+0130 and U+0131 become "i", because their other case depends on the language. Invalid UTF-8 stays as it is. */
void fold_append(struct buf *out, struct bytes text);

#endif
