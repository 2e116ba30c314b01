/* SPDX-License-Identifier: Apache-2.0 */
/* Formats and writes the lines of the log. Each line is built on the stack and is never split between two calls of
 * write(2), so lines of several threads do not mix.
 *
 * Callers pass the fields as a string `key=value key=value`. Quoted values already have the escapes of JSON, so the
 * JSON format copies them. It writes whole numbers, true and false as they are and other values as strings. From the
 * first part that does not have the form key=value, the rest becomes the member "text". */
#include "sys/log.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/utf8.h"
#include "sys/clock.h"
#include "sys/thread.h"

enum { MODULES_MAX = 32, MODULE_SIZE = 24, FIELDS_SIZE = LOG_LINE_MAX / 2, SUPPRESSED_FIELD_SIZE = 40 };
enum { LEVEL_INHERIT = -1 }; /* as the level of a module: the general level applies */

static const char *const level_names[] = {"error", "warn", "info", "debug"};

static atomic_int general_level = LOG_LEVEL_INFO;
static atomic_int chosen_format = LOG_FORMAT_TEXT;
static atomic_int out_fd = STDERR_FILENO;
static atomic_uint_fast64_t dropped_lines, unreported_lines;

/* The modules that have their own log level. Readers take no lock, so a name never changes once modules_count
 * includes it. */
static struct {
    char name[MODULE_SIZE];
    atomic_int level;
} modules[MODULES_MAX];
static atomic_size_t modules_count;
static struct mutex modules_mutex = {PTHREAD_MUTEX_INITIALIZER}; /* held while adding a module */

void log_set(enum log_level level, enum log_format format)
{
    atomic_store(&general_level, (int)level);
    atomic_store(&chosen_format, (int)format);
}

void log_set_module(const char *module, enum log_level level)
{
    assert(strlen(module) < MODULE_SIZE);
    mutex_lock(&modules_mutex);

    size_t count = atomic_load(&modules_count);
    size_t at = 0;
    while (at < count && strcmp(modules[at].name, module) != 0)
        at++;
    assert(at < MODULES_MAX);

    /* Readers take no lock, so increase the count only when the new element is complete. */
    atomic_store(&modules[at].level, (int)level);
    if (at == count) {
        memcpy(modules[at].name, module, strlen(module) + 1);
        atomic_store(&modules_count, count + 1);
    }

    mutex_unlock(&modules_mutex);
}

void log_reset_modules(void)
{
    size_t count = atomic_load(&modules_count);
    for (size_t i = 0; i < count; i++)
        atomic_store(&modules[i].level, LEVEL_INHERIT);
}

void log_set_fd(int fd)
{
    atomic_store(&out_fd, fd);
}

uint64_t log_dropped(void)
{
    return atomic_load(&dropped_lines);
}

bool log_level_parse(const char *text, enum log_level *ret_level)
{
    for (size_t i = 0; i < ARRAY_LEN(level_names); i++) {
        if (strcmp(text, level_names[i]) == 0) {
            *ret_level = (enum log_level)i;
            return true;
        }
    }
    return false;
}

bool log_format_parse(const char *text, enum log_format *ret_format)
{
    bool is_json = strcmp(text, "json") == 0;
    if (!is_json && strcmp(text, "text") != 0)
        return false;
    *ret_format = is_json ? LOG_FORMAT_JSON : LOG_FORMAT_TEXT;
    return true;
}

static const char *log_level_name(enum log_level level)
{
    assert((size_t)level < ARRAY_LEN(level_names));
    return level_names[level];
}

/* Whether the module logs a line for each request. */
static bool is_about_requests(const char *module)
{
    return strcmp(module, "audit") == 0 || strcmp(module, "access") == 0;
}

bool log_is_on(enum log_level level, const char *module)
{
    /* A module's own level takes precedence. A lower number is more severe: error < warn < info < debug. */
    size_t count = atomic_load_explicit(&modules_count, memory_order_acquire);
    for (size_t i = 0; i < count; i++) {
        int module_level = atomic_load_explicit(&modules[i].level, memory_order_relaxed);
        if (module_level != LEVEL_INHERIT && strcmp(modules[i].name, module) == 0)
            return (int)level <= module_level;
    }

    if ((int)level <= atomic_load_explicit(&general_level, memory_order_relaxed))
        return true;

    return level <= LOG_LEVEL_INFO && is_about_requests(module);
}

static _Atomic(struct log_gate *) gates; /* the log_every call sites that have suppressed lines, newest first */

void log_gate_register(struct log_gate *gate, enum log_level level, const char *module, const char *sentence)
{
    /* Only the first caller adds the gate. The plain load saves later callers the more expensive exchange. */
    if (atomic_load_explicit(&gate->is_listed, memory_order_relaxed) || atomic_exchange(&gate->is_listed, true))
        return;

    gate->level = level;
    gate->module = module;
    gate->sentence = sentence;

    /* Push the gate onto the list without a lock. A failed exchange stores the new head in gate->next. */
    gate->next = atomic_load(&gates);
    while (!atomic_compare_exchange_weak(&gates, &gate->next, gate)) {
    }
}

/* Returns the time for gate->next_ms. It is never 0, because 0 there means that no line has passed the gate yet. */
static uint64_t gate_clock_ms(void)
{
    return clock_mono_ms() + 1;
}

void log_report_repeats(bool at_exit)
{
    uint64_t now_ms = gate_clock_ms();
    for (struct log_gate *gate = atomic_load(&gates); gate != NULL; gate = gate->next) {
        if (!at_exit && now_ms < atomic_load(&gate->next_ms))
            continue;
        uint64_t times = atomic_exchange(&gate->suppressed, 0);
        if (times > 0)
            log_write(gate->level, gate->module, /* suppressed */ 0, "a line was repeated",
                      " sentence=%s times=%" PRIu64, LOG_QUOTED(gate->sentence), times);
    }
}

enum { LOG_BACKOFF_MAX = 60 }; /* the longest interval of log_every, as a multiple of its argument `ms` */

bool log_gate_pass(struct log_gate *gate, uint64_t every_ms, uint64_t *ret_suppressed)
{
    uint64_t now_ms = gate_clock_ms();

    /* gate->next_ms is the earliest time for the next line.
     *
     * Compute the interval that must follow if this line is written. With an every_ms of 1 s, a call site that keeps
     * logging gets 1, 2, 4, ... and at most 60 s. If it is silent for 60 s after next_ms, it starts again at 1 s. */
    uint64_t next_ms = atomic_load(&gate->next_ms), max_ms = LOG_BACKOFF_MAX * every_ms;
    uint64_t interval_ms = every_ms;
    bool has_logged_recently = next_ms != 0 && now_ms < next_ms + max_ms;
    if (has_logged_recently) {
        interval_ms = 2 * atomic_load(&gate->interval_ms);
        interval_ms = MIN(interval_ms, max_ms);
    }

    /* Suppress the line if it comes too early, or if another thread has just passed the gate. */
    if (now_ms < next_ms || !atomic_compare_exchange_strong(&gate->next_ms, &next_ms, now_ms + interval_ms)) {
        atomic_fetch_add(&gate->suppressed, 1);
        return false;
    }

    atomic_store(&gate->interval_ms, interval_ms);
    *ret_suppressed = atomic_exchange(&gate->suppressed, 0);
    return true;
}

/* ---- building a line of limited length ---- */

struct log_line {
    char *at, *end; /* one more byte follows end, for the newline or NUL */
};

/* Appends len bytes. If they do not fit, appends nothing and returns false. */
static bool line_put(struct log_line *line, const char *text, size_t len)
{
    if ((size_t)(line->end - line->at) < len)
        return false;
    memcpy(line->at, text, len);
    line->at += len;
    return true;
}

static bool line_put_string(struct log_line *line, const char *text)
{
    return line_put(line, text, strlen(text));
}

/* Writes the escape \uXXXX for a code point, and returns its length. It avoids snprintf, because the signal handler
 * that reports a crash calls it too. */
static size_t escape_code_point(uint32_t code, char ret_text[8])
{
    ret_text[0] = '\\';
    ret_text[1] = 'u';
    for (int i = 0; i < 4; i++)
        ret_text[2 + i] = "0123456789abcdef"[(code >> (12 - 4 * i)) & 0xf];
    return 6;
}

/* Encodes a byte for a JSON string, and returns the length. is_utf8 says whether the byte is from a text that is
 * valid UTF-8. If not, bytes above 0x7f are escaped too. */
static size_t escape_byte(unsigned char byte, bool is_utf8, char ret_text[8])
{
    /* special_chars[i] is written as a backslash and escape_letters[i]. A NUL is not looked up, because strchr would
     * find the end of the string. */
    const char *special_chars = "\"\\\n\r\t", *escape_letters = "\"\\nrt";
    const char *found = byte == '\0' ? NULL : strchr(special_chars, byte);
    if (found != NULL) {
        ret_text[0] = '\\';
        ret_text[1] = escape_letters[found - special_chars];
        return 2;
    }

    if (byte < 0x20 || byte == 0x7f || (byte >= 0x80 && !is_utf8))
        return escape_code_point(byte, ret_text);
    ret_text[0] = (char)byte;
    return 1;
}

/* Appends text with the escapes of a JSON string, but without quotes. If it is too long, appends the part that fits and
 * "...", and returns false. */
static bool line_put_escaped(struct log_line *line, const char *text, size_t len)
{
    const size_t ellipsis_len = 3;
    bool is_utf8 = utf8_is_valid(bytes_of(text, len));
    for (size_t i = 0; i < len;) {
        /* Encode the next character, which has source_len bytes. If the text is not valid UTF-8, each byte counts as a
         * character. A character of several bytes is copied unchanged unless it is unsafe, in which case utf8_next sets
         * unsafe_code to its code point. */
        char encoded[8];
        uint32_t unsafe_code = UTF8_SAFE;
        size_t source_len = is_utf8 ? utf8_next(bytes_of(text + i, len - i), &unsafe_code) : 1;
        size_t encoded_len = source_len;
        if (source_len == 1)
            encoded_len = escape_byte((unsigned char)text[i], is_utf8, encoded);
        else if (unsafe_code != UTF8_SAFE)
            encoded_len = escape_code_point(unsafe_code, encoded);
        else
            memcpy(encoded, text + i, source_len);

        /* Always keep room for the "...". */
        if ((size_t)(line->end - line->at) < encoded_len + ellipsis_len) {
            line_put_string(line, "...");
            return false;
        }
        line_put(line, encoded, encoded_len);
        i += source_len;
    }
    return true;
}

/* Whether a value needs quotes in a line: it is empty, or has a space, a quote, a backslash, an equals sign or an
 * unsafe character. */
static bool needs_quotes(struct bytes text)
{
    for (size_t i = 0, len; i < text.len; i += len) {
        uint32_t unsafe_code;
        len = utf8_next(bytes_of(text.data + i, text.len - i), &unsafe_code);
        if (unsafe_code != UTF8_SAFE || strchr(" \"\\=", text.data[i]) != NULL)
            return true;
    }
    return text.len == 0;
}

const char *log_quote(char ret_text[LOG_QUOTE_SIZE], const char *text)
{
    struct bytes bytes = bytes_of_string(text == NULL ? "" : text);
    /* Two bytes are reserved for the closing quote and the NUL. */
    struct log_line line = {ret_text, ret_text + LOG_QUOTE_SIZE - 2};

    /* line_put_escaped may cut a long text and end it with "...". Such a text is always quoted. The margin of 8 bytes
     * is enough for the quotes, the dots and the NUL. */
    bool is_quoted = needs_quotes(bytes) || bytes.len > LOG_QUOTE_SIZE - 8;
    if (is_quoted)
        line_put_string(&line, "\"");
    line_put_escaped(&line, (const char *)bytes.data, bytes.len);
    if (is_quoted)
        *line.at++ = '"';
    *line.at = '\0';
    return ret_text;
}

/* ---- JSON format ---- */

/* Returns the length of the escape sequence at text, with its backslash. Returns 0 unless it is one that log_quote
 * writes. */
static size_t escape_len(const char *text)
{
    if (text[1] == 'u')
        return strspn(text + 2, "0123456789abcdef") >= 4 ? 6 : 0; /* \uXXXX */
    if (text[1] == '\0' || strchr("\"\\nrt", text[1]) == NULL)
        return 0;
    return 2;
}

/* Returns the length of the quoted string at text, including its quotes. Returns 0 if the string is incomplete, has
 * an invalid escape, or is not followed by a space or the end. */
static size_t quoted_len(const char *text)
{
    size_t i = 1;
    while (text[i] != '\0' && text[i] != '"') {
        if (text[i] == '\\') {
            size_t len = escape_len(text + i);
            if (len == 0)
                return 0;
            i += len;
        } else {
            i++;
        }
    }

    if (text[i] != '"')
        return 0;
    char after = text[i + 1];
    return after == ' ' || after == '\0' ? i + 1 : 0;
}

/* Whether text is a whole number that is valid in JSON, and that a double represents exactly. */
static bool is_json_integer(const char *text, size_t len)
{
    enum { DIGITS_MAX = 15 };
    size_t sign_len = text[0] == '-';
    size_t digits = strspn(text + sign_len, "0123456789");
    if (sign_len + digits != len || digits == 0 || digits > DIGITS_MAX)
        return false;
    return digits == 1 || text[sign_len] != '0'; /* JSON allows no leading zeros */
}

static bool equals_word(const char *text, size_t len, const char *word)
{
    return strlen(word) == len && memcmp(text, word, len) == 0;
}

/* Whether key is the name of a fixed member of the JSON line. Such a field gets the prefix "field_". */
static bool is_reserved_key(const char *key, size_t len)
{
    return equals_word(key, len, "time") || equals_word(key, len, "level") || equals_word(key, len, "module") ||
           equals_word(key, len, "message") || equals_word(key, len, "text");
}

/* Appends a field as the JSON member `,"key":value`, or nothing if it does not fit. An integer, true, false or a quoted
 * string (which the caller has checked) is copied unchanged. Any other value is escaped and quoted. */
static void line_put_member(struct log_line *line, const char *key, size_t key_len, const char *value, size_t value_len)
{
    struct log_line before_member = *line;
    bool is_json_value = value[0] == '"' || is_json_integer(value, value_len) ||
                         equals_word(value, value_len, "true") || equals_word(value, value_len, "false");

    /* A key that the line itself uses, such as "time", becomes "field_time", so that no member appears twice. */
    const char *prefix = is_reserved_key(key, key_len) ? ",\"field_" : ",\"";
    bool fits = line_put_string(line, prefix) && line_put(line, key, key_len) && line_put_string(line, "\":");
    if (fits && is_json_value)
        fits = line_put(line, value, value_len);
    else if (fits)
        fits = line_put_string(line, "\"") && line_put_escaped(line, value, value_len) && line_put_string(line, "\"");

    if (!fits)
        *line = before_member;
}

/* Converts the fields, `key=value key=value`, to members of a JSON object. */
static void line_put_members(struct log_line *line, const char *fields)
{
    const char *key_letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.";
    const char *at = fields + strspn(fields, " ");
    while (*at != '\0') {
        size_t key_len = strspn(at, key_letters);
        if (key_len == 0 || at[key_len] != '=')
            break;

        const char *value = at + key_len + 1;
        size_t value_len = value[0] == '"' ? quoted_len(value) : strcspn(value, " ");
        if (value[0] == '"' && value_len == 0) /* the quoted string is malformed */
            break;

        line_put_member(line, at, key_len, value, value_len);
        at = value + value_len;
        at += strspn(at, " ");
    }

    /* Any rest does not have the form key=value, and becomes the member "text". */
    enum { TEXT_MEMBER_MIN = 16 }; /* enough for the name, the quotes and "..." */
    if (*at != '\0' && line->end - line->at > TEXT_MEMBER_MIN) {
        line_put_string(line, ",\"text\":\"");
        struct log_line inner = {line->at, line->end - 1}; /* reserves one byte for the closing quote */
        line_put_escaped(&inner, at, strlen(at));
        line->at = inner.at;
        line_put_string(line, "\"");
    }
}

/* The parts of one line, before it is formatted. `fields` is empty or begins with a space. */
struct event {
    const char *time, *level, *module, *sentence, *fields;
};

/* Appends the event as a JSON object. The lengths of the module and the sentence are limited, so that the first four
 * members always fit into the line, even if each byte needs an escape of 6 bytes. */
static void line_put_json(struct log_line *line, const struct event *event)
{
    /* One byte is reserved for the closing brace. */
    struct log_line inner = {line->at, line->end - 1};

    line_put_string(&inner, "{\"time\":\"");
    line_put_string(&inner, event->time);
    line_put_string(&inner, "\",\"level\":\"");
    line_put_string(&inner, event->level);
    line_put_string(&inner, "\",\"module\":\"");
    line_put_escaped(&inner, event->module, strnlen(event->module, MODULE_SIZE));
    line_put_string(&inner, "\",\"message\":\"");
    line_put_escaped(&inner, event->sentence, strnlen(event->sentence, LOG_LINE_MAX / 8));
    line_put_string(&inner, "\"");

    line_put_members(&inner, event->fields);
    line->at = inner.at;
    line_put_string(line, "}");
}

/* Appends the event in the text format, "TIME LEVEL MODULE: SENTENCE FIELDS". What does not fit is cut off. */
static void line_put_plain(struct log_line *line, const struct event *event)
{
    const char *const parts[] = {event->time,   " ",  event->level,    " ",
                                 event->module, ": ", event->sentence, event->fields};
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        size_t left = (size_t)(line->end - line->at);
        line_put(line, parts[i], strnlen(parts[i], left));
    }
}

/* Replaces each byte of an unsafe character or of invalid UTF-8 with '?'. This protects against values that a caller
 * has not passed through LOG_QUOTED. */
static void replace_unsafe(char *text)
{
    for (size_t i = 0, end = strlen(text), len; i < end; i += len) {
        uint32_t unsafe_code;
        len = utf8_next(bytes_of(text + i, end - i), &unsafe_code);
        if (unsafe_code != UTF8_SAFE)
            memset(text + i, '?', len);
    }
}

/* Ends a cut text with "...", without splitting a code point. size is that of the array, including the NUL. */
static void end_with_ellipsis(char *text, size_t size)
{
    size_t len = size - sizeof("...");
    while (len > 0 && ((unsigned char)text[len] & 0xc0) == 0x80) /* a continuation byte of UTF-8 */
        len--;
    memcpy(text + len, "...", sizeof("..."));
}

/* ---- writing a line ---- */

/* Formats a line as text or JSON. Returns its length, with the newline. */
static size_t format_event(const struct event *event, char ret_text[LOG_LINE_MAX])
{
    struct log_line line = {ret_text, ret_text + LOG_LINE_MAX - 1};
    if (atomic_load_explicit(&chosen_format, memory_order_relaxed) == LOG_FORMAT_JSON)
        line_put_json(&line, event);
    else
        line_put_plain(&line, event);
    *line.at++ = '\n';
    return (size_t)(line.at - ret_text);
}

static size_t write_once(int fd, const char *text, size_t len)
{
    ssize_t written_bytes;
    do
        written_bytes = write(fd, text, len);
    while (written_bytes < 0 && errno == EINTR);
    return written_bytes < 0 ? 0 : (size_t)written_bytes;
}

/* Writes whole lines to stderr, and returns how many it has not taken. It takes no lock. */
static uint64_t try_lines(const char *text, size_t len)
{
    static atomic_bool is_line_cut; /* stderr has taken only a part of the last line, as a full disk can */
    int fd = atomic_load_explicit(&out_fd, memory_order_relaxed);
    if (fd < 0) /* log_set_fd has turned the log off */
        return 0;

    size_t written_bytes = 0;
    if (!atomic_load(&is_line_cut) || write_once(fd, "\n", 1) == 1) {
        written_bytes = write_once(fd, text, len);
        atomic_store(&is_line_cut, written_bytes > 0 && text[written_bytes - 1] != '\n');
    }

    uint64_t refused = 0;
    for (size_t i = written_bytes; i < len; i++)
        refused += text[i] == '\n';
    return refused;
}

static void count_dropped(uint64_t lines)
{
    atomic_fetch_add(&dropped_lines, lines);
    atomic_fetch_add(&unreported_lines, lines);
}

/* Writes a warning with the number of lines dropped since the last warning that stderr has taken, if there are any. */
static void report_dropped(void)
{
    uint64_t lines = atomic_exchange(&unreported_lines, 0);
    if (lines == 0)
        return;

    char time[CLOCK_TEXT_SIZE], fields[48], text[LOG_LINE_MAX];
    clock_format(clock_wall_ms(), time);
    snprintf(fields, sizeof(fields), " lines=%" PRIu64, lines);
    struct event event = {time, "warn", "sys", "log lines were dropped because stderr is blocked", fields};
    if (try_lines(text, format_event(&event, text)) > 0)
        atomic_fetch_add(&unreported_lines, lines);
}

/* Writes whole lines to stderr, and counts those that it does not take as dropped. */
static void write_lines(const char *text, size_t len)
{
    report_dropped();
    count_dropped(try_lines(text, len));
}

/* The writer thread and the lines that wait for it. A write to a full pipe or a hung disk cannot be interrupted. So
 * this thread makes the write, and the thread that logs can stop waiting for it. */
static struct {
    struct mutex lock;
    struct cond has_work, has_written;
    struct thread thread;
    bool is_running;
    bool is_stuck;           /* a caller has timed out waiting for the current write */
    char text[LOG_LINE_MAX]; /* no larger, because a pipe may split a longer write */
    size_t len;              /* 0: no line waits */
    uint64_t lines_queued, lines_written;
} writer = {.lock = {PTHREAD_MUTEX_INITIALIZER}};

/* The writer thread: writes the lines that send_line puts into writer.text, until log_stop_writer is called. */
static void writer_run(void *arg)
{
    (void)arg;
    char text[LOG_LINE_MAX];

    /* A thread that ends several requests can then queue all their lines for one write. */
    thread_never_preempt();

    mutex_lock(&writer.lock);
    while (writer.is_running || writer.len > 0) {
        if (writer.len == 0) {
            cond_wait(&writer.has_work, &writer.lock);
            continue;
        }

        size_t len = writer.len;
        uint64_t last_line = writer.lines_queued;
        memcpy(text, writer.text, len);
        writer.len = 0;

        /* Write without the lock, so that callers can queue more lines, or time out. */
        mutex_unlock(&writer.lock);
        write_lines(text, len);
        mutex_lock(&writer.lock);

        writer.lines_written = last_line;
        writer.is_stuck = false;
        cond_broadcast(&writer.has_written);
    }
    mutex_unlock(&writer.lock);
}

/* Waits up to LOG_WRITE_TIMEOUT_MS for the writer to finish a write, and sets is_stuck if it does not. The caller holds
 * writer.lock.
 *
 * If the whole process is paused, as by SIGSTOP, a single long wait would expire although stderr is not blocked. So the
 * time is split into several waits, of which a pause uses up only one. */
static void wait_written_or_mark_stuck(void)
{
    enum { WAITS = 10 };
    uint64_t lines_before = writer.lines_written;
    for (int i = 0; i < WAITS && writer.lines_written == lines_before && !writer.is_stuck; i++)
        cond_wait_for(&writer.has_written, &writer.lock, LOG_WRITE_TIMEOUT_MS / WAITS);
    writer.is_stuck |= writer.lines_written == lines_before;
}

/* Waits until the lines that are queued now are written, or stderr is blocked. The caller holds writer.lock. */
static void wait_for_queued_lines(void)
{
    uint64_t last_line = writer.lines_queued;
    while (writer.lines_written < last_line && !writer.is_stuck)
        wait_written_or_mark_stuck();
}

/* Hands a line to the writer thread. With `waits`, returns when it is written. Drops the line if stderr is blocked.
 * Without a writer thread, writes the line itself. */
static void send_line(const char *text, size_t len, bool waits)
{
    mutex_lock(&writer.lock);
    while (writer.len + len > sizeof(writer.text) && !writer.is_stuck)
        wait_written_or_mark_stuck();

    if (writer.is_stuck) {
        count_dropped(1);
        mutex_unlock(&writer.lock);
        return;
    }
    if (!writer.is_running) {
        mutex_unlock(&writer.lock);
        write_lines(text, len);
        return;
    }

    memcpy(writer.text + writer.len, text, len);
    writer.len += len;
    writer.lines_queued++;
    cond_signal(&writer.has_work);
    if (waits)
        wait_for_queued_lines();
    mutex_unlock(&writer.lock);
}

enum err log_start_writer(void)
{
    cond_init(&writer.has_work);
    cond_init(&writer.has_written);

    /* Hold the lock until is_running is set. Otherwise the new thread could find it false, and end at once. */
    mutex_lock(&writer.lock);
    enum err err = thread_start(&writer.thread, "lethe-log", writer_run, NULL);
    writer.is_running = err == OK;
    mutex_unlock(&writer.lock);
    return err;
}

void log_stop_writer(void)
{
    mutex_lock(&writer.lock);
    wait_for_queued_lines();

    /* Wake and join the thread only if it is idle. A thread that has a line may be blocked on stderr forever. If its
     * write does return, it sees that is_running is false, and ends by itself. */
    bool is_thread_idle = writer.is_running && writer.lines_written == writer.lines_queued;
    writer.is_running = false;
    if (is_thread_idle)
        cond_signal(&writer.has_work);
    mutex_unlock(&writer.lock);

    if (is_thread_idle)
        thread_join(&writer.thread);
}

static void write_event(const struct event *event)
{
    char text[LOG_LINE_MAX];
    send_line(text, format_event(event, text), /* waits */ !is_about_requests(event->module));
}

void log_write_crash(const char *sentence, const char *fields)
{
    char time[CLOCK_TEXT_SIZE], text[LOG_LINE_MAX];
    clock_format(clock_wall_ms(), time);
    (void)try_lines(text, format_event(&(struct event){time, "error", "crash", sentence, fields}, text));
}

void log_write(enum log_level level, const char *module, uint64_t suppressed, const char *sentence, const char *format,
               ...)
{
    int saved_errno = errno; /* callers may check errno after logging */

    char fields[FIELDS_SIZE + SUPPRESSED_FIELD_SIZE];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(fields, FIELDS_SIZE, format, args);
    va_end(args);
    assert(len >= 0);

    if (len >= FIELDS_SIZE)
        end_with_ellipsis(fields, FIELDS_SIZE);

    /* The macros put a space before the fields. Remove it if there are none. */
    if (fields[0] == ' ' && fields[1] == '\0')
        fields[0] = '\0';
    replace_unsafe(fields);
    if (suppressed > 0)
        snprintf(fields + strlen(fields), SUPPRESSED_FIELD_SIZE, " suppressed=%" PRIu64, suppressed);

    char time[CLOCK_TEXT_SIZE];
    clock_format(clock_wall_ms(), time);
    struct event event = {time, log_level_name(level), module, sentence, fields};
    write_event(&event);

    errno = saved_errno;
}
