/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "base/rng.h"
#include "base/utf8.h"
#include "sys/file.h"
#include "sys/log.h"
#include "sys/thread.h"

/* The log goes to a file. written() returns what was added since its last call. */
static int log_fd = -1;
static uint64_t read_to;
static struct buf text;

static void start(enum log_format format)
{
    char *dir = unit_temp_dir();
    char path[512];
    snprintf(path, sizeof(path), "%s/log", dir);
    free(dir);
    ck_assert_int_eq(file_open(path, O_RDWR | O_CREAT | O_APPEND, 0600, &log_fd, NULL), OK);
    log_set(LOG_LEVEL_INFO, format);
    log_set_fd(log_fd);
}

static const char *written(void)
{
    size_t len;
    buf_clear(&text);
    buf_reserve(&text, 8 << 20);
    ck_assert_int_eq(file_pread(log_fd, text.data, 8 << 20, read_to, &len, NULL), OK);
    text.len = len;
    read_to += len;
    return buf_string(&text);
}

static void stop(void)
{
    log_set_fd(2);
    close(log_fd);
    buf_done(&text);
}

/* Checks the time and returns the rest of the line. */
static const char *after_time(const char *line)
{
    const char *form = "dddd-dd-ddTdd:dd:dd.dddZ ";
    for (size_t i = 0; form[i] != '\0'; i++) {
        bool is_digit = line[i] >= '0' && line[i] <= '9';
        ck_assert_msg(form[i] == 'd' ? is_digit : line[i] == form[i], "%s", line);
    }
    return line + strlen(form);
}

/* The same for JSON. */
static const char *after_json_time(const char *line)
{
    const char *begin = "{\"time\":\"";
    ck_assert_int_eq(strncmp(line, begin, strlen(begin)), 0);
    return line + strlen(begin) + strlen("2024-02-29T12:34:56.789Z");
}

START_TEST(text_lines)
{
    start(LOG_FORMAT_TEXT);
    log_info("store", "opened the store", "dir=%s ms=%u", "data", 17u);
    ck_assert_str_eq(after_time(written()), "info store: opened the store dir=data ms=17\n");
    log_error("net", "no fields");
    ck_assert_str_eq(after_time(written()), "error net: no fields\n");
    log_warn("net", "one field", "peer=3");
    ck_assert_str_eq(after_time(written()), "warn net: one field peer=3\n");
    stop();
}
END_TEST

static int evaluated;
static int evaluate(void)
{
    return ++evaluated;
}

START_TEST(general_level_and_levels_of_modules)
{
    start(LOG_FORMAT_TEXT);
    log_debug("net", "off", "n=%d", evaluate());
    ck_assert_int_eq(evaluated, 0); /* arguments are not evaluated */
    ck_assert_str_eq(written(), "");
    log_set_module("net", LOG_LEVEL_DEBUG);
    log_set_module("store", LOG_LEVEL_ERROR);
    log_debug("net", "on", "n=%d", evaluate());
    log_warn("store", "off");
    log_debug("node", "off");
    ck_assert_str_eq(after_time(written()), "debug net: on n=1\n");
    log_set(LOG_LEVEL_ERROR, LOG_FORMAT_TEXT);
    log_info("node", "off");
    ck_assert_str_eq(written(), "");
    log_set_module("store", LOG_LEVEL_WARN);
    log_warn("store", "on");
    ck_assert_str_eq(after_time(written()), "warn store: on\n");
    log_reset_modules();
    log_warn("store", "off");
    log_debug("net", "off");
    ck_assert_str_eq(written(), "");
    stop();
}
END_TEST

START_TEST(names_are_parsed)
{
    const char *const names[] = {"error", "warn", "info", "debug"};
    for (int i = LOG_LEVEL_ERROR; i <= LOG_LEVEL_DEBUG; i++) {
        enum log_level level = LOG_LEVEL_ERROR;
        ck_assert(log_level_parse(names[i], &level));
        ck_assert_int_eq(level, i);
    }
    enum log_level level = LOG_LEVEL_WARN;
    ck_assert(!log_level_parse("loud", &level));
    ck_assert_int_eq(level, LOG_LEVEL_WARN);
    enum log_format format = LOG_FORMAT_TEXT;
    ck_assert(log_format_parse("json", &format));
    ck_assert_int_eq(format, LOG_FORMAT_JSON);
    ck_assert(!log_format_parse("xml", &format));
    ck_assert_int_eq(format, LOG_FORMAT_JSON);
    ck_assert(log_format_parse("text", &format));
    ck_assert_int_eq(format, LOG_FORMAT_TEXT);
}
END_TEST

START_TEST(values_are_quoted_if_necessary)
{
    const struct {
        const char *from, *to;
    } cases[] = {{"plain", "plain"},
                 {"a/b-c.d:1", "a/b-c.d:1"},
                 {"", "\"\""},
                 {NULL, "\"\""},
                 {"two words", "\"two words\""},
                 {"a=b", "\"a=b\""},
                 {"say \"x\"", "\"say \\\"x\\\"\""},
                 {"back\\slash", "\"back\\\\slash\""},
                 {"line\nfeed\r\t", "\"line\\nfeed\\r\\t\""},
                 {"\x1b[31m", "\"\\u001b[31m\""},
                 {"\xc2\x9b"
                  "31m",
                  "\"\\u009b31m\""},
                 {"\xe4\xb8\xad", "\xe4\xb8\xad"},
                 {"bad\xff", "\"bad\\u00ff\""}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        ck_assert_str_eq(LOG_QUOTED(cases[i].from), cases[i].to);
    /* Long values are cut, but not inside a code point or escape, and have a closing quote. */
    char from[1500];
    for (size_t len = 480; len < 520; len++) {
        const char *const fills[] = {"a", "\xe4\xb8\xad", "\"", "\x01", "\xf0\x9f\x98\x80"};
        for (size_t i = 0; i < ARRAY_LEN(fills); i++) {
            size_t at = 0, step = strlen(fills[i]);
            while (at + step <= len) {
                memcpy(from + at, fills[i], step);
                at += step;
            }
            from[at] = '\0';
            const char *to = LOG_QUOTED(from);
            size_t to_len = strlen(to);
            ck_assert_uint_lt(to_len, LOG_QUOTE_SIZE);
            ck_assert(utf8_is_valid(bytes_of_string(to)));
            ck_assert_int_eq(to[0] == '"', to[to_len - 1] == '"');
        }
    }
}
END_TEST

START_TEST(control_characters_and_long_lines)
{
    start(LOG_FORMAT_TEXT);
    log_info("net", "raw", "name=%s", "a\nb\x1b\x7f\xc2\x9b");
    ck_assert_str_eq(after_time(written()), "info net: raw name=a?b????\n");
    log_info("net", "raw", "name=%s", "bad\xff\xc3");
    ck_assert_str_eq(after_time(written()), "info net: raw name=bad??\n");
    /* Long lines are cut and end with "...". */
    char huge[9000];
    for (size_t fill = 0; fill < 2; fill++) {
        for (size_t i = 0; i + 1 < sizeof(huge); i++)
            huge[i] = fill == 0 ? 'x' : "\xe4\xb8\xad"[i % 3];
        huge[sizeof(huge) - 1] = '\0';
        log_info("net", "huge", "name=%s", huge);
        const char *line = written();
        size_t len = strlen(line);
        ck_assert_uint_lt(len, LOG_LINE_MAX);
        ck_assert_str_eq(line + len - 4, "...\n");
        ck_assert(strchr(line, '?') == NULL);
    }
    stop();
}
END_TEST

START_TEST(json_lines)
{
    start(LOG_FORMAT_JSON);
    log_info("store", "opened the store", "dir=%s ms=%u ok=true", LOG_QUOTED("my data"), 17u);
    ck_assert_str_eq(after_json_time(written()),
                     "\",\"level\":\"info\",\"module\":\"store\",\"message\":\"opened the store\","
                     "\"dir\":\"my data\",\"ms\":17,\"ok\":true}\n");
    log_info("net", "none");
    ck_assert_str_eq(after_json_time(written()), "\",\"level\":\"info\",\"module\":\"net\",\"message\":\"none\"}\n");
    /* Numbers that JSON does not have, or that lose precision as a double, are strings. */
    log_info("net", "numbers", "a=-5 b=007 c=12345678901234567890 d=1.5 e=0x1f f=0 g= h=-");
    ck_assert_ptr_nonnull(strstr(written(), ",\"a\":-5,\"b\":\"007\",\"c\":\"12345678901234567890\","
                                            "\"d\":\"1.5\",\"e\":\"0x1f\",\"f\":0,\"g\":\"\","
                                            "\"h\":\"-\"}\n"));
    log_info("net", "escapes", "a=%s b=%s c=x\"y\\z", LOG_QUOTED("q\"\\\n\x01\xff"), "caf\xc3\xa9");
    ck_assert_ptr_nonnull(strstr(written(), ",\"a\":\"q\\\"\\\\\\n\\u0001\\u00ff\","
                                            "\"b\":\"caf\xc3\xa9\",\"c\":\"x\\\"y\\\\z\"}\n"));
    log_info("net", "taken names", "time=1 level=2 module=3 message=4 text=5");
    ck_assert_ptr_nonnull(strstr(written(), ",\"field_time\":1,\"field_level\":2,\"field_module\":3,"
                                            "\"field_message\":4,\"field_text\":5}\n"));
    stop();
}
END_TEST

START_TEST(malformed_fields_give_valid_json)
{
    start(LOG_FORMAT_JSON);
    log_info("net", "slips", "peer=3 not a field");
    ck_assert_ptr_nonnull(strstr(written(), ",\"peer\":3,\"text\":\"not a field\"}\n"));
    log_info("net", "slips", "a=\"never closed b=1");
    ck_assert_ptr_nonnull(strstr(written(), ",\"text\":\"a=\\\"never closed b=1\"}\n"));
    log_info("net", "slips", "a=\"bad \\q escape\"");
    ck_assert_ptr_nonnull(strstr(written(), ",\"text\":\"a=\\\"bad \\\\q escape\\\"\"}\n"));
    log_info("net", "slips", "a=\"x\"y=1");
    ck_assert_ptr_nonnull(strstr(written(), ",\"text\":\"a=\\\"x\\\"y=1\"}\n"));
    log_info("net", "slips", "a=\"\\u00");
    ck_assert_ptr_nonnull(strstr(written(), ",\"text\":\"a=\\\"\\\\u00\"}\n"));
    log_info("net", "slips", "=5");
    ck_assert_ptr_nonnull(strstr(written(), ",\"text\":\"=5\"}\n"));
    stop();
}
END_TEST

/* Checks that a line is a JSON object of strings, numbers and booleans. */
static const char *skip_string(const char *at)
{
    if (*at++ != '"')
        return NULL;
    while (*at != '"') {
        if ((unsigned char)*at < 0x20)
            return NULL;
        if (*at == '\\') {
            at++;
            if (*at == 'u' && strspn(at + 1, "0123456789abcdef") >= 4)
                at += 4;
            else if (*at == '\0' || strchr("\"\\nrt", *at) == NULL)
                return NULL;
        }
        at++;
    }
    return at + 1;
}

static bool is_json_line(const char *line)
{
    const char *at = line;
    if (*at != '{' || !utf8_is_valid(bytes_of_string(line)))
        return false;
    do {
        at = skip_string(at + 1);
        if (at == NULL || *at++ != ':')
            return false;
        if (*at == '"')
            at = skip_string(at);
        else
            at += strspn(at, "-0123456789truefals");
        if (at == NULL)
            return false;
    } while (*at == ',');
    return strcmp(at, "}\n") == 0;
}

START_TEST(random_fields_give_valid_json)
{
    struct rng rng = rng_of(21);
    start(LOG_FORMAT_JSON);
    const char *alphabet = "ab=\"\\ \n\x01\x7f\xc3\xa9u0,{}";
    for (int round = 0; round < 3000; round++) {
        char fields[3000];
        size_t longest = round % 10 == 0 ? sizeof(fields) : 60;
        size_t len = rng_below(&rng, longest);
        for (size_t i = 0; i < len; i++)
            fields[i] = alphabet[rng_below(&rng, strlen(alphabet))];
        fields[len] = '\0';
        if (round % 2 == 0)
            log_info("net", "random", "%s", fields);
        else
            log_info("net", "random", "a=%s b=1", LOG_QUOTED(fields));
        const char *line = written();
        ck_assert_msg(is_json_line(line), "%s", line);
        if (round % 2 == 1)
            ck_assert_ptr_nonnull(strstr(line, ",\"b\":1}\n"));
    }
    stop();
}
END_TEST

enum { INTERVAL_MS = 1000 };

/* Longer than one interval, and shorter than two */
static void wait_for_interval(void)
{
    unit_clock_add(INTERVAL_MS * 3 / 2);
}

static void log_often(int times)
{
    for (int i = 0; i < times; i++)
        log_every(INTERVAL_MS, LOG_LEVEL_WARN, "net", "often", "i=%d", i);
}

START_TEST(repeats_are_counted)
{
    unit_clock_stop();
    start(LOG_FORMAT_TEXT);
    log_often(10);
    ck_assert_str_eq(after_time(written()), "warn net: often i=0\n");
    wait_for_interval();
    log_often(1);
    ck_assert_str_eq(after_time(written()), "warn net: often i=0 suppressed=9\n");
    wait_for_interval();
    log_often(1); /* the interval has doubled */
    ck_assert_str_eq(written(), "");
    wait_for_interval();
    log_often(1);
    ck_assert_str_eq(after_time(written()), "warn net: often i=0 suppressed=1\n");
    unit_clock_run();
    stop();
}
END_TEST

START_TEST(suppressed_lines_are_reported)
{
    unit_clock_stop();
    start(LOG_FORMAT_TEXT);
    wait_for_interval(); /* the interval of the test before must end */
    log_often(10);
    ck_assert_str_eq(after_time(written()), "warn net: often i=0\n");
    log_report_repeats(false);
    ck_assert_str_eq(written(), ""); /* more lines may follow */
    wait_for_interval();
    log_report_repeats(false);
    ck_assert_str_eq(after_time(written()), "warn net: a line was repeated sentence=often times=9\n");
    log_report_repeats(true);
    ck_assert_str_eq(written(), "");
    log_often(3);
    (void)written();
    log_report_repeats(true);
    ck_assert_str_eq(after_time(written()), "warn net: a line was repeated sentence=often times=2\n");
    unit_clock_run();
    stop();
}
END_TEST

START_TEST(general_level_does_not_silence_audit)
{
    start(LOG_FORMAT_TEXT);
    log_set(LOG_LEVEL_ERROR, LOG_FORMAT_TEXT);
    log_info("http", "left out");
    log_info("audit", "a change");
    ck_assert_str_eq(after_time(written()), "info audit: a change\n");
    log_debug("audit", "left out");
    ck_assert_str_eq(written(), "");
    log_set_module("audit", LOG_LEVEL_WARN); /* its own level applies */
    log_info("audit", "a change");
    ck_assert_str_eq(written(), "");
    log_reset_modules();
    stop();
}
END_TEST

START_TEST(dropped_lines_are_counted)
{
    int ends[2];
    ck_assert_int_eq(pipe2(ends, O_NONBLOCK), 0);
    log_set(LOG_LEVEL_INFO, LOG_FORMAT_TEXT);
    log_set_fd(ends[1]);
    char filler[400];
    memset(filler, 'x', sizeof(filler) - 1);
    filler[sizeof(filler) - 1] = '\0';
    for (int i = 0; i < 1000; i++) {
        errno = 42;
        log_info("net", "filling", "x=%s", filler);
        ck_assert_int_eq(errno, 42);
    }
    uint64_t dropped = log_dropped();
    ck_assert_uint_gt(dropped, 100);
    static char all[1 << 20];
    ck_assert_int_gt(read(ends[0], all, sizeof(all)), 0);
    log_info("net", "works again");
    ssize_t len = read(ends[0], all, sizeof(all) - 1);
    ck_assert_int_gt(len, 0);
    all[len] = '\0';
    ck_assert_ptr_nonnull(strstr(all, "warn sys: log lines were dropped because stderr is blocked lines="));
    ck_assert_ptr_nonnull(strstr(all, "info net: works again\n"));
    log_set_fd(-1);
    log_info("net", "written nowhere");
    log_set_fd(2);
    close(ends[0]);
    close(ends[1]);
}
END_TEST

/* A limit on the size of files stands for the full disk. It cuts the first line after its time. */
START_TEST(lines_that_a_full_disk_refuses_are_all_reported)
{
    enum { TIME_BYTES = 25 };
    struct rlimit usual;
    start(LOG_FORMAT_TEXT);
    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &usual), 0);
    uint64_t dropped_before = log_dropped();

    /* An assertion writes to a file too, so there is none under the limit. */
    sighandler_t handler = signal(SIGXFSZ, SIG_IGN);
    int failed = setrlimit(RLIMIT_FSIZE, &(struct rlimit){TIME_BYTES, usual.rlim_max});
    for (int i = 0; i < 10; i++)
        log_info("audit", "a change");
    failed |= setrlimit(RLIMIT_FSIZE, &usual);
    signal(SIGXFSZ, handler);
    ck_assert_int_eq(failed, 0);

    log_info("audit", "works again");
    ck_assert_uint_eq(log_dropped() - dropped_before, 10);
    const char *at = after_time(written());
    ck_assert_int_eq(*at, '\n');
    const char *report = "warn sys: log lines were dropped because stderr is blocked lines=10\n";
    at = after_time(at + 1);
    ck_assert_mem_eq(at, report, strlen(report));
    ck_assert_str_eq(after_time(at + strlen(report)), "info audit: works again\n");
    stop();
}
END_TEST

/* Returns a pipe for the log that is full, and so blocks the writer. */
static void log_to_full_pipe(int ends[2])
{
    ck_assert_int_eq(pipe2(ends, O_NONBLOCK), 0);
    while (write(ends[1], "\n\n\n\n\n\n\n\n", 8) > 0) {
    }
    ck_assert_int_eq(fcntl(ends[0], F_SETFL, 0), 0);
    ck_assert_int_eq(fcntl(ends[1], F_SETFL, 0), 0);
    log_set(LOG_LEVEL_INFO, LOG_FORMAT_TEXT);
    log_set_fd(ends[1]);
}

/* A caller that waited would time out, and the next line would be dropped. */
START_TEST(audit_lines_do_not_wait_for_the_writer)
{
    int ends[2];
    log_to_full_pipe(ends);
    ck_assert_int_eq(log_start_writer(), OK);
    uint64_t dropped_before = log_dropped();
    log_info("audit", "first");
    log_info("access", "second");
    log_info("audit", "third");
    ck_assert_uint_eq(log_dropped(), dropped_before);

    static char all[1 << 20];
    for (size_t len = 0; strstr(all, "audit: third\n") == NULL;) {
        ssize_t more = read(ends[0], all + len, sizeof(all) - 1 - len);
        ck_assert_int_gt(more, 0);
        len += (size_t)more;
    }
    ck_assert_ptr_nonnull(strstr(all, "audit: first\n"));
    ck_assert_ptr_nonnull(strstr(all, "access: second\n"));
    log_stop_writer();
    log_set_fd(2);
    close(ends[0]);
    close(ends[1]);
}
END_TEST

/* Checks that the next lines are the audit lines with these numbers, and returns the text after them. */
static const char *skip_audit_lines(const char *at, int count)
{
    for (int i = 0; i < count; i++) {
        char wanted[64];
        int len = snprintf(wanted, sizeof(wanted), "info audit: a request number=%d\n", i);
        ck_assert_mem_eq(after_time(at), wanted, (size_t)len);
        at = after_time(at) + len;
    }
    return at;
}

START_TEST(queued_lines_are_written_before_an_error_and_at_the_stop)
{
    enum { QUEUED = 500 }; /* several times what the writer holds */
    start(LOG_FORMAT_TEXT);
    ck_assert_int_eq(log_start_writer(), OK);
    for (int i = 0; i < QUEUED; i++)
        log_info("audit", "a request", "number=%d", i);
    log_error("node", "cannot continue");
    ck_assert_str_eq(after_time(skip_audit_lines(written(), QUEUED)), "error node: cannot continue\n");

    for (int i = 0; i < QUEUED; i++)
        log_info("audit", "a request", "number=%d", i);
    log_stop_writer();
    ck_assert_str_eq(skip_audit_lines(written(), QUEUED), "");
    stop();
}
END_TEST

/* Threads log while another one changes levels and formats. No line may be lost or mixed with another. */
enum { WRITERS = 4, LINES = 2000 };

static void write_lines(void *arg)
{
    const unsigned *me = arg;
    for (int i = 0; i < LINES; i++)
        log_warn("net", "from a thread", "writer=%u line=%d end=x", *me, i);
}

static atomic_bool is_over;
static void change_settings(void *arg)
{
    (void)arg;
    for (unsigned i = 0; !atomic_load(&is_over); i++) {
        log_set(i % 2 == 0 ? LOG_LEVEL_WARN : LOG_LEVEL_DEBUG, i % 3 == 0 ? LOG_FORMAT_JSON : LOG_FORMAT_TEXT);
        char room[16];
        snprintf(room, sizeof(room), "room%u", i % 20);
        log_set_module(room, LOG_LEVEL_ERROR);
        log_every(1, LOG_LEVEL_DEBUG, "room1", "never", "i=%u", i);
    }
}

START_TEST(threads_do_not_mix_lines)
{
    start(LOG_FORMAT_TEXT);
    struct thread threads[WRITERS], changing;
    unsigned numbers[WRITERS];
    ck_assert_int_eq(thread_start(&changing, "changes", change_settings, NULL), OK);
    for (unsigned i = 0; i < WRITERS; i++) {
        numbers[i] = i;
        ck_assert_int_eq(thread_start(&threads[i], "writer", write_lines, &numbers[i]), OK);
    }
    for (unsigned i = 0; i < WRITERS; i++)
        thread_join(&threads[i]);
    atomic_store(&is_over, true);
    thread_join(&changing);
    size_t lines = 0, whole = 0;
    for (const char *at = written(); *at != '\0'; at = strchr(at, '\n') + 1) {
        const char *end = strchr(at, '\n');
        bool is_json = at[0] == '{' && memcmp(end - 11, ",\"end\":\"x\"}", 11) == 0;
        bool is_text = at[0] == '2' && memcmp(end - 6, " end=x", 6) == 0;
        whole += is_json || is_text;
        lines++;
    }
    ck_assert_uint_eq(lines, WRITERS * LINES);
    ck_assert_uint_eq(whole, WRITERS * LINES);
    stop();
}
END_TEST

Suite *suite_log(void)
{
    return UNIT_SUITE("log", 120, text_lines, general_level_and_levels_of_modules, names_are_parsed,
                      values_are_quoted_if_necessary, control_characters_and_long_lines, json_lines,
                      malformed_fields_give_valid_json, random_fields_give_valid_json, repeats_are_counted,
                      suppressed_lines_are_reported, general_level_does_not_silence_audit, dropped_lines_are_counted,
                      lines_that_a_full_disk_refuses_are_all_reported, audit_lines_do_not_wait_for_the_writer,
                      queued_lines_are_written_before_an_error_and_at_the_stop, threads_do_not_mix_lines);
}
