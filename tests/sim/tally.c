/* SPDX-License-Identifier: Apache-2.0 */
#include "tally.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { LINE_LEN = 110 };

void tally_add(struct tally *tally, const char *name, uint64_t times)
{
    unsigned i = 0;
    while (i < tally->count && strcmp(tally->items[i].name, name) != 0)
        i++;
    assert(i < TALLY_MAX && strlen(name) < TALLY_NAME_MAX);
    if (i == tally->count)
        snprintf(tally->items[tally->count++].name, TALLY_NAME_MAX, "%s", name);
    tally->items[i].times += times;
}

void tally_add_run(struct tally *tally, const struct tally *run)
{
    for (unsigned i = 0; i < run->count; i++)
        tally_add(tally, run->items[i].name, run->items[i].times > 0);
}

uint64_t tally_get(const struct tally *tally, const char *name)
{
    for (unsigned i = 0; i < tally->count; i++)
        if (strcmp(tally->items[i].name, name) == 0)
            return tally->items[i].times;
    return 0;
}

void tally_print(const struct tally *tally)
{
    int len = 0;
    for (unsigned i = 0; i < tally->count; i++) {
        len += printf("%s%s %llu", len == 0 ? "  " : ", ", tally->items[i].name,
                      (unsigned long long)tally->items[i].times);
        if (len > LINE_LEN || i + 1 == tally->count) {
            putchar('\n');
            len = 0;
        }
    }
}
