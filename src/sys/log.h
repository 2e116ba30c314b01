/* SPDX-License-Identifier: Apache-2.0 */
/* The log of the program: one line per event on stderr, with time, level, module, a fixed sentence and fields.
 *
 *     log_warn("net", "cannot reach a peer, retrying", "peer=%u retry_ms=%u", peer, retry_ms);
 *     2024-02-29T12:34:56.789Z warn net: cannot reach a peer, retrying peer=3 retry_ms=200
 *
 * Use LOG_QUOTED for values that come from outside or may contain spaces. Never log payloads or tokens.
 * Arguments are evaluated only if the line is written. Lines longer than LOG_LINE_MAX are cut. If stderr does
 * not take them, lines are dropped and counted; a later line reports how many.
 *
 * The general level does not apply to the modules "audit" and "access": their lines of level info and above are
 * always written, unless they have levels of their own. Thread: any. */
#ifndef SYS_LOG_H
#define SYS_LOG_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/check.h"
#include "base/err.h"

enum log_level { LOG_LEVEL_ERROR, LOG_LEVEL_WARN, LOG_LEVEL_INFO, LOG_LEVEL_DEBUG };
enum log_format { LOG_FORMAT_TEXT, LOG_FORMAT_JSON };
enum { LOG_LINE_MAX = 4096, LOG_QUOTE_SIZE = 512, LOG_WRITE_TIMEOUT_MS = 2000 };

/* The arguments after `sentence` are optional: the fields, as a printf format (a literal) and its values. */
#define log_error(module, sentence, ...) LOG_AT(LOG_LEVEL_ERROR, module, sentence, __VA_ARGS__)
#define log_warn(module, sentence, ...) LOG_AT(LOG_LEVEL_WARN, module, sentence, __VA_ARGS__)
#define log_info(module, sentence, ...) LOG_AT(LOG_LEVEL_INFO, module, sentence, __VA_ARGS__)
#define log_debug(module, sentence, ...) LOG_AT(LOG_LEVEL_DEBUG, module, sentence, __VA_ARGS__)

/* Like log_warn and the others, but writes at most one line per `ms` milliseconds from each call site. While lines
 * keep coming, the interval doubles, up to 60 times `ms`. If N lines were left out, the next line has the field
 * suppressed=N; if no line follows, log_report_repeats reports them. level, module and sentence must be constants. */
#define log_every(ms, level, module, sentence, ...)                                                                    \
    do {                                                                                                               \
        static struct log_gate log_gate_;                                                                              \
        uint64_t log_suppressed_ = 0;                                                                                  \
        if (!log_is_on((level), (module)))                                                                             \
            break;                                                                                                     \
        if (log_gate_pass(&log_gate_, (ms), &log_suppressed_))                                                         \
            log_write((level), (module), log_suppressed_, (sentence), " " __VA_ARGS__);                                \
        else                                                                                                           \
            log_gate_register(&log_gate_, (level), (module), (sentence));                                              \
    } while (0)

/* Quotes and escapes text if necessary, and cuts it to LOG_QUOTE_SIZE. The result is valid until the end of the
 * block. text may be NULL. */
#define LOG_QUOTED(text) log_quote((char[LOG_QUOTE_SIZE]){0}, (text))

/* Sets the format and the general level. Default: info, text. */
void log_set(enum log_level level, enum log_format format);
/* Sets the level of one module. At most 32 modules (asserts). */
void log_set_module(const char *module, enum log_level level);
/* Makes the general level apply to all modules again. */
void log_reset_modules(void);
/* Starts a thread that writes the lines, so that a blocked stderr delays a caller by at most LOG_WRITE_TIMEOUT_MS.
 * Later lines are dropped until the blocked one is written. A caller waits until its line is written, except in the
 * modules "audit" and "access". Call it once, and after signal_open, so that the thread inherits the blocked signals.
 * Errors: ERR_IO if the thread cannot be started. */
MUST_USE enum err log_start_writer(void);
void log_stop_writer(void); /* first waits for the queued lines, unless stderr blocks */
/* For tests: writes lines to fd instead of stderr; -1: nowhere. */
void log_set_fd(int fd);
/* Writes "a line was repeated" for each log_every call site that has left out lines and whose interval has ended.
 * With at_exit, does not wait for the intervals to end. Call it once per second. */
void log_report_repeats(bool at_exit);
/* Writes an error of the module "crash", whatever the levels are. Each of the fields begins with a space. It takes no
 * lock, and waits for stderr without a limit. Unlike the other functions, this one and LOG_QUOTED are safe in a signal
 * handler. */
void log_write_crash(const char *sentence, const char *fields);
/* Number of lines dropped since the program started. */
uint64_t log_dropped(void);

/* Parse "error", "warn", "info", "debug"; "text", "json". Return false for other names. */
bool log_level_parse(const char *text, enum log_level *ret_level);
bool log_format_parse(const char *text, enum log_format *ret_format);

/* ---- used by the macros ---- */

#define LOG_AT(level, module, sentence, ...)                                                                           \
    do {                                                                                                               \
        if (log_is_on((level), (module)))                                                                              \
            log_write((level), (module), 0, (sentence), " " __VA_ARGS__);                                              \
    } while (0)

/* The rate limit of one log_every call site. */
struct log_gate {
    atomic_uint_fast64_t next_ms, interval_ms, suppressed;
    /* Whether the gate is in the list that log_report_repeats goes through. Gates never leave that list. */
    atomic_bool is_listed;
    enum log_level level;
    const char *module, *sentence;
    struct log_gate *next;
};

/* Returns whether lines of this level and module are written. */
bool log_is_on(enum log_level level, const char *module);
/* Registers a gate that has suppressed a line, so that log_report_repeats can report the count later, with this level,
 * module and sentence. Does nothing if the gate is already registered. */
void log_gate_register(struct log_gate *gate, enum log_level level, const char *module,
                       const char *sentence); /* all with static storage */
/* Applies the rate limit of log_every. Returns whether the call site may write a line now. If so, *ret_suppressed is
 * the number of its lines that were left out since the last written one. */
bool log_gate_pass(struct log_gate *gate, uint64_t every_ms, uint64_t *ret_suppressed);
/* Implements LOG_QUOTED: makes text safe as the value of a field. Copies it to ret_text, with quotes and escapes if it
 * needs them, and cuts it if it is too long. Returns ret_text. */
const char *log_quote(char ret_text[LOG_QUOTE_SIZE], const char *text);
/* Writes one line for the log_* macros, which have already checked the level. `format` gives the fields, and begins
 * with a space: " key=%d". `suppressed` is the number of lines that log_every has left out before this one. */
void log_write(enum log_level level, const char *module, uint64_t suppressed, const char *sentence, const char *format,
               ...) PRINTF_LIKE(5, 6);

#endif
