/* SPDX-License-Identifier: Apache-2.0 */
/* Says why a size (number.h) or a duration (times.h) was refused. Thread: any. */
#ifndef TEXT_UNITS_H
#define TEXT_UNITS_H

#include "base/bytes.h"

/* Both return the end of a sentence, which begins with "; ", or "" if an example of the right form says enough. */
const char *units_explain_size(struct bytes text);
const char *units_explain_duration(struct bytes text);

#endif
