/* SPDX-License-Identifier: Apache-2.0 */
/* Runs a seed: creates the `cluster` line, a number of commands, and `converge`. After a
 * failure, the text is a scenario. It is repeated, and must fail again, because runs are
 * deterministic. Then it is shortened: blocks of lines and single lines are left out as long as
 * the same invariant fails. */
#include "simulate.h"

#include <errno.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "base/alloc.h"
#include "base/check.h"
#include "scenario.h"

enum { SHRINK_SECONDS = 60, MENU_SEEDS = 1000, KEPT_MEMORY_BYTES = 256 << 20 };

void choose(struct rng *rng, struct buf *line, void *state, const struct choice *choices, size_t count)
{
    unsigned all = 0;
    for (size_t i = 0; i < count; i++)
        all += choices[i].weight;
    uint64_t at = rng_below(rng, all);
    for (size_t i = 0; i < count; i++) {
        if (at < choices[i].weight) {
            choices[i].draw(rng, line, state);
            return;
        }
        at -= choices[i].weight;
    }
}

static double now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Appends options to the cluster line that begins there. */
static void put_more(struct buf *text, size_t line, const char *more)
{
    const uint8_t *end = memchr(text->data + line, '\n', text->len - line);
    if (more[0] == '\0' || end == NULL)
        return;
    struct buf rest = BUF_INIT;
    size_t at = (size_t)(end - text->data);
    buf_append(&rest, text->data + at, text->len - at);
    text->len = at;
    buf_printf(text, " %s", more);
    buf_append_bytes(text, buf_bytes(&rest));
    buf_done(&rest);
}

/* Seeds are hashed, so that neighbouring seeds give independent numbers. */
static struct rng rng_of_seed(uint64_t seed)
{
    struct rng place = rng_of(seed);
    return rng_of(rng_next(&place));
}

/* Creates the whole scenario of a seed. The commands never depend on the run. */
static void draw(const struct generator *generator, uint64_t seed, const char *more, struct buf *text)
{
    struct rng rng = rng_of_seed(seed);
    void *state = alloc_zero(generator->state_bytes);
    buf_printf(text, "# %s, seed %llu\nlenient\n", generator->name, (unsigned long long)seed);
    size_t line = text->len;
    generator->cluster(&rng, text, state);
    put_more(text, line, more);
    unsigned steps = (unsigned)rng_between(&rng, generator->steps_min, generator->steps_max);
    for (unsigned i = 0; i < steps; i++)
        generator->command(&rng, text, state, i);
    if (generator->last != NULL)
        generator->last(&rng, text, state);
    buf_printf(text, "converge within=%u\n", generator->converge_ticks);
    free(state);
}

/* The text without the lines [from, from + count). The first three lines always stay. */
static void without(const char *text, unsigned from, unsigned count, struct buf *ret)
{
    unsigned number = 0;
    buf_clear(ret);
    while (*text != '\0') {
        size_t len = strcspn(text, "\n");
        len += text[len] == '\n';
        if (number < from || number >= from + count)
            buf_append(ret, text, len);
        text += len;
        number++;
    }
}

static unsigned lines_of(const char *text)
{
    unsigned ret = 0;
    for (; *text != '\0'; text++)
        ret += *text == '\n';
    return ret;
}

static bool still_fails(const char *text, const char *invariant)
{
    struct scenario_result result;
    scenario_run("shrink", text, false, &result);
    bool ret = !result.ok && strcmp(result.invariant, invariant) == 0;
    scenario_result_done(&result);
    return ret;
}

static void shrink(struct buf *text, const char *invariant)
{
    double until = now_s() + SHRINK_SECONDS;
    struct buf smaller = BUF_INIT;
    for (unsigned block = lines_of(buf_string(text)) / 2; block > 0; block /= 2) {
        for (unsigned at = 3; at + 1 < lines_of(buf_string(text)) && now_s() < until;) {
            without(buf_string(text), at, block, &smaller);
            if (still_fails(buf_string(&smaller), invariant)) {
                buf_clear(text);
                buf_append_bytes(text, buf_bytes(&smaller));
            } else {
                at += block;
            }
        }
    }
    buf_done(&smaller);
}

/* Removes everything after the line that failed. */
static void cut_after(struct buf *text, unsigned line)
{
    size_t at = 0;
    for (unsigned number = 0; at < text->len && number < line; at++)
        number += text->data[at] == '\n';
    text->len = at;
}

static void keep_failure(const struct generator *generator, uint64_t seed, struct buf *text,
                         const struct scenario_result *result, const char *out)
{
    char path[512];
    struct scenario_result told;
    scenario_run(result->name, buf_string(text), true, &told);
    scenario_report(&told, stderr);
    scenario_result_done(&told);
    if (result->line > 0)
        cut_after(text, result->line);
    if (!still_fails(buf_string(text), result->invariant))
        fprintf(stderr, "seed %llu: the replay does not fail with %s: not deterministic\n", (unsigned long long)seed,
                result->invariant);
    else
        shrink(text, result->invariant);
    if (mkdir(out, 0777) != 0 && errno != EEXIST)
        perror(out);
    snprintf(path, sizeof(path), "%s/%s-%s-%llu.txt", out, generator->name, result->invariant,
             (unsigned long long)seed);
    FILE *file = fopen(path, "w");
    if (file == NULL || fwrite(text->data, 1, text->len, file) != text->len)
        perror(path);
    if (file != NULL)
        fclose(file);
    fprintf(stderr, "seed %llu failed: %s; kept as %s (%u lines)\n", (unsigned long long)seed, result->error, path,
            lines_of(buf_string(text)));
}

/* out: folder for shortened failing scenarios; NULL: only report them. */
static bool run_seed(const struct generator *generator, uint64_t seed, const char *more, const char *out,
                     struct tally *tally)
{
    struct buf text = BUF_INIT;
    struct scenario_result result;
    char name[64];
    snprintf(name, sizeof(name), "%s-%llu", generator->name, (unsigned long long)seed);
    draw(generator, seed, more, &text);
    scenario_run(name, buf_string(&text), false, &result);
    bool ret = result.ok;
    tally_add_run(tally, &result.tally);
    if (!ret && out != NULL)
        keep_failure(generator, seed, &text, &result, out);
    else if (!ret)
        fprintf(stderr, "seed %llu failed: %s\n", (unsigned long long)seed, result.error);
    if (!ret)
        fprintf(stderr, "to repeat: %s --seed %llu --count 1%s%s\n", program_invocation_name, (unsigned long long)seed,
                more[0] == '\0' ? "" : " --cluster ", more);
    scenario_result_done(&result);
    buf_done(&text);
    return ret;
}

struct options {
    uint64_t seed, count;
    double seconds;
    const char *out, *more;
    unsigned failures; /* stop after this many failures */
    bool print;
};

/* Returns false if the arguments are invalid. */
static bool parse(int argc, char **argv, struct options *ret)
{
    for (int i = 1; i < argc; i++) {
        const char *word = argv[i], *value = i + 1 < argc ? argv[i + 1] : "";
        if (strcmp(word, "--print") == 0) {
            ret->print = true;
            continue;
        }
        if (strcmp(word, "--first") == 0) {
            ret->failures = 1;
            ret->out = NULL;
            continue;
        }
        i++;
        if (strcmp(word, "--seed") == 0)
            ret->seed = strtoull(value, NULL, 10);
        else if (strcmp(word, "--count") == 0)
            ret->count = strtoull(value, NULL, 10);
        else if (strcmp(word, "--seconds") == 0)
            ret->seconds = strtod(value, NULL);
        else if (strcmp(word, "--out") == 0)
            ret->out = value;
        else if (strcmp(word, "--cluster") == 0)
            ret->more = value;
        else
            return false;
    }
    return true;
}

/* Returns how many entries of the menu never occurred. */
static uint64_t missing(const struct generator *generator, const struct tally *tally)
{
    uint64_t ret = 0;
    for (const char *at = generator->menu; *at != '\0'; at += strspn(at, " ")) {
        char name[TALLY_NAME_MAX];
        size_t len = strcspn(at, " ");
        snprintf(name, sizeof(name), "%.*s", (int)len, at);
        at += len;
        if (tally_get(tally, name) > 0)
            continue;
        fprintf(stderr, "%s: no seed had '%s': the generator draws it never, or too rarely\n", generator->name, name);
        ret++;
    }
    return ret;
}

static int run_seeds(const struct generator *generator, const struct options *options)
{
    uint64_t passed = 0, failed = 0;
    struct tally tally = {.count = 0};
    double started = now_s();
    printf("%s: seeds %llu to %llu\n", generator->name, (unsigned long long)options->seed,
           (unsigned long long)(options->seed + options->count - 1));
    fflush(stdout);
    for (uint64_t i = 0; i < options->count && failed < options->failures && now_s() - started < options->seconds; i++)
        if (run_seed(generator, options->seed + i, options->more, options->out, &tally))
            passed++;
        else
            failed++;
    printf("%s: %.1f s, %.0f seeds/s\n", generator->name, now_s() - started,
           (double)(passed + failed) / (now_s() - started));
    tally_print(&tally);
    if (passed >= MENU_SEEDS && options->more[0] == '\0')
        failed += missing(generator, &tally);
    printf("%llu passed, %llu failed\n", (unsigned long long)passed, (unsigned long long)failed);
    return failed == 0 ? 0 : 1;
}

int simulate_main(const struct generator *generator, int argc, char **argv)
{
    struct options options = {.seed = 1, .count = 100, .seconds = 1e9, .out = "found", .more = "", .failures = 5};
    if (!parse(argc, argv, &options)) {
        fprintf(stderr,
                "usage: %s [--seed S] [--count N] [--seconds S] [--out DIR] [--first] "
                "[--cluster 'store=rocks'] [--print]\n",
                argv[0]);
        return 2;
    }
    /* Each seed frees all its memory. Returning it to the system would take a quarter of the time. */
    (void)mallopt(M_TRIM_THRESHOLD, KEPT_MEMORY_BYTES);
    (void)mallopt(M_MMAP_THRESHOLD, KEPT_MEMORY_BYTES / 8);
    if (!options.print)
        return run_seeds(generator, &options);
    struct buf text = BUF_INIT;
    draw(generator, options.seed, options.more, &text);
    fwrite(text.data, 1, text.len, stdout);
    buf_done(&text);
    return 0;
}
