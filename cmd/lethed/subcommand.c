/* SPDX-License-Identifier: Apache-2.0 */
/* Argument parsing and output that the subcommands dump, restore and token share. */
#include "base/alloc.h"
#include "lethed.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int lethed_print_and_free(struct buf *text)
{
    bool is_written = fwrite(text->data, 1, text->len, stdout) == text->len && fflush(stdout) == 0;
    buf_done(text);
    return is_written ? LETHED_OK : LETHED_FAILED;
}

int subcommand_refuse(const char *name, const char *text)
{
    fprintf(stderr, "lethed %s: %s\n", name, text);
    return LETHED_BAD_INPUT;
}

bool subcommand_parse(const struct subcommand *command, int argc, char **argv, int *ret_code)
{
    bool is_help = false;
    struct why why = {0};

    size_t count = command->flags_count + 1;
    struct flag *flags = alloc_array(count, sizeof(*flags));
    memcpy(flags, command->flags, command->flags_count * sizeof(*flags));
    flags[count - 1] = (struct flag)FLAG("help", 'h', SWITCH, &is_help, /* placeholder */ NULL, "show this help");

    enum err err = flags_parse(flags, count, argc - 1, argv + 1, command->words, &why);
    if (err != OK) {
        *ret_code = subcommand_refuse(argv[0], why.text);
    } else if (is_help) {
        struct buf help = BUF_INIT;
        buf_printf(&help, "%s\n", command->usage);
        flags_help(flags, count, &help);
        flags_wrap_help(&help);
        *ret_code = lethed_print_and_free(&help);
    }

    free(flags);
    return err == OK && !is_help;
}
