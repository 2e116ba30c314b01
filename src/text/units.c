/* SPDX-License-Identifier: Apache-2.0 */
/* Implements units.h. */
#include "text/units.h"

#include <string.h>

#include "text/lines.h"

static bool has(struct bytes text, const char *part)
{
    size_t len = strlen(part);
    for (size_t at = 0; at + len <= text.len; at++)
        if (memcmp(text.data + at, part, len) == 0)
            return true;
    return false;
}

static const char *explain_number(struct bytes text)
{
    if (has(text, ","))
        return "; a comma has two meanings, so write 1500 or 1.5";
    return lines_find_invisible(text) != NULL ? "; it has an invisible character or an unusual space" : "";
}

const char *units_explain_size(struct bytes text)
{
    if (has(text, "Kb") || has(text, "Mb") || has(text, "Gb") || has(text, "Tb") || has(text, "bit"))
        return "; b can mean bits, so write B for bytes";
    if (has(text, ".") && !has(text, ","))
        return "; a fraction has one or two digits, and needs a unit above bytes";
    return explain_number(text);
}

const char *units_explain_duration(struct bytes text)
{
    if (has(text, "M") || has(text, "mo"))
        return "; m is minutes, and months differ in length, so write days";
    return explain_number(text);
}
