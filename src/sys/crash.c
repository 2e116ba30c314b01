/* SPDX-License-Identifier: Apache-2.0 */
/* Reports a crash from a signal handler (crash.h). The report is one line of the log for the signal, and one for
 * each frame of the stack. A module is the program or one of its shared libraries.
 *
 * The thread may have crashed inside the allocator or the log, so the handler takes no lock and allocates nothing.
 * crash_install lists the modules in advance. The compiler's unwinder needs no lock since glibc 2.35 and GCC 12.
 * With older ones it can hang, and on a damaged stack it can fault. So each frame is written as soon as it is known,
 * and both a timer and a second fault end the process. */
#include "sys/crash.h"

#include <dlfcn.h>
#include <link.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>
#include <unwind.h>

#include "base/alloc.h"
#include "sys/log.h"
#include "sys/thread.h"

enum { STACK_BYTES = 64 * 1024, FRAMES_MAX = 64, MODULES_MAX = 128, BUILD_ID_MAX_BYTES = 32, FIELDS_SIZE = 1024 };

static const struct {
    int number;
    const char *name;
} signals[] = {{SIGSEGV, "SIGSEGV"}, {SIGBUS, "SIGBUS"},   {SIGILL, "SIGILL"},
               {SIGFPE, "SIGFPE"},   {SIGTRAP, "SIGTRAP"}, {SIGABRT, "SIGABRT"}};

/* The program, or a library that was loaded with it. */
struct loaded_module {
    const char *name;
    uintptr_t base;       /* an address minus this is the offset that addr2line takes */
    uintptr_t start, end; /* of its code */
    char build_id[2 * BUILD_ID_MAX_BYTES + 1];
};

/* Constant after crash_install. */
static struct {
    const char *program, *version; /* NULL: not installed */
    struct loaded_module modules[MODULES_MAX];
    size_t modules_count;
    const char *const *(*exception_type)(void); /* of the C++ library; returns a std::type_info, or NULL */
    void *main_signal_stack;                    /* the main thread keeps it until the process ends */
} process;

/* Why this thread aborts, if that is known. */
static _Thread_local struct {
    const char *condition, *file;
    unsigned line;
    const char *exception;
} cause;

static atomic_int first_signal; /* the signal that is being reported; 0: none */
static _Thread_local volatile sig_atomic_t is_this_thread_reporting;

/* ---- the modules ------------------------------------------------------------------------------- */

static size_t round_up(size_t offset, size_t alignment)
{
    return (offset + alignment - 1) / alignment * alignment;
}

/* Searches the ELF notes of a segment for the GNU build id, and stores it in module as hex digits. A note is a
 * header, a name and a value. The name and the value are padded to the alignment of the segment. */
static void read_build_id(const char *notes, const ElfW(Phdr) * segment, struct loaded_module *module)
{
    size_t alignment = segment->p_align == 8 ? 8 : 4;
    for (size_t at = 0; at + sizeof(ElfW(Nhdr)) <= segment->p_memsz;) {
        ElfW(Nhdr) note;
        memcpy(&note, notes + at, sizeof(note));
        size_t name_at = at + sizeof(note);
        size_t value_at = round_up(name_at + note.n_namesz, alignment);

        bool is_build_id = note.n_type == NT_GNU_BUILD_ID && strcmp(notes + name_at, "GNU") == 0;
        for (size_t i = 0; is_build_id && i < MIN(note.n_descsz, BUILD_ID_MAX_BYTES); i++)
            (void)snprintf(module->build_id + 2 * i, 3, "%02x", (unsigned char)notes[value_at + i]);

        at = round_up(value_at + note.n_descsz, alignment);
    }
}

/* Adds the program or a library to process.modules. dl_iterate_phdr calls it for each of them. */
static int add_module(struct dl_phdr_info *info, size_t size, void *arg)
{
    (void)size;
    (void)arg;
    struct loaded_module *module = &process.modules[process.modules_count++];
    const char *slash = strrchr(info->dlpi_name, '/');
    *module = (struct loaded_module){
        .name = slash == NULL ? info->dlpi_name : slash + 1, .base = info->dlpi_addr, .start = UINTPTR_MAX};
    if (module->name[0] == '\0') /* the loader has no name for the program */
        module->name = process.program;

    for (size_t i = 0; i < info->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &info->dlpi_phdr[i];
        uintptr_t start = info->dlpi_addr + segment->p_vaddr;
        if (segment->p_type == PT_NOTE)
            read_build_id((const char *)start, segment, module);
        /* Widen [module->start, module->end) to include each segment with executable code. */
        if (segment->p_type == PT_LOAD && (segment->p_flags & PF_X) != 0) {
            module->start = MIN(module->start, start);
            module->end = MAX(module->end, start + segment->p_memsz);
        }
    }
    return process.modules_count == MODULES_MAX; /* true ends the iteration */
}

static const struct loaded_module *module_at(uintptr_t address)
{
    for (size_t i = 0; i < process.modules_count; i++)
        if (address >= process.modules[i].start && address < process.modules[i].end)
            return &process.modules[i];
    return NULL;
}

/* ---- the lines of the report ------------------------------------------------------------------- */

/* The fields of a line. They are built by hand, because a signal handler must not call printf. */
struct crash_fields {
    char text[FIELDS_SIZE];
    size_t len;
};

/* Appends text. What does not fit is cut off. */
static void put(struct crash_fields *fields, const char *text)
{
    for (; *text != '\0' && fields->len + 1 < sizeof(fields->text); text++)
        fields->text[fields->len++] = *text;
    fields->text[fields->len] = '\0';
}

/* Appends key, and then value with quotes if it needs them. */
static void put_text(struct crash_fields *fields, const char *key, const char *value)
{
    put(fields, key);
    put(fields, LOG_QUOTED(value));
}

/* Appends key, and then value in base 10 or 16. */
static void put_number(struct crash_fields *fields, const char *key, uint64_t value, unsigned base)
{
    char digits[24] = "";
    char *first = &digits[sizeof(digits) - 1];
    do {
        *--first = "0123456789abcdef"[value % base];
        value /= base;
    } while (value != 0);

    put(fields, key);
    put(fields, first);
}

/* Writes the first line of the report: the signal, the thread, the version, and the cause of an abort. */
static void write_signal_line(const siginfo_t *info)
{
    struct crash_fields fields = {0};
    for (size_t i = 0; i < ARRAY_LEN(signals); i++)
        if (signals[i].number == info->si_signo)
            put_text(&fields, " signal=", signals[i].name);

    /* A positive code means that an instruction has faulted. Otherwise the signal was sent, by abort() or by another
     * process. */
    if (info->si_code > 0)
        put_number(&fields, " code=", (uint64_t)info->si_code, /* base */ 10);
    else if (info->si_pid != getpid())
        put_number(&fields, " sender_pid=", (uint64_t)info->si_pid, /* base */ 10);

    char thread[THREAD_NAME_SIZE] = "";
    (void)prctl(PR_GET_NAME, thread, 0L, 0L, 0L); /* after a failure, the name is empty */
    put_text(&fields, " thread=", thread);
    put_text(&fields, " version=", process.version);

    /* An uncaught C++ exception or a failed assertion has filled in `cause` before it aborted. */
    if (cause.exception != NULL)
        put_text(&fields, " exception=", cause.exception);
    if (cause.condition != NULL) {
        put_text(&fields, " at=", cause.file);
        put_number(&fields, ":", cause.line, /* base */ 10);
        put_text(&fields, " assertion=", cause.condition);
    }
    log_write_crash("the process has crashed", fields.text);
}

/* Writes the line for one frame of the stack. */
static void write_frame_line(unsigned number, uintptr_t address)
{
    struct crash_fields fields = {0};
    put_number(&fields, " frame=", number, /* base */ 10);

    /* An address outside all code is left out: it may be data that has overwritten the stack. */
    const struct loaded_module *module = module_at(address);
    put_text(&fields, " file=", module == NULL ? "unknown" : module->name);
    if (module != NULL) {
        put_number(&fields, " offset=0x", address - module->base, /* base */ 16);
        put_text(&fields, " build_id=", module->build_id);
    }
    log_write_crash("stack", fields.text);
}

/* ---- the stack --------------------------------------------------------------------------------- */

struct stack_walk {
    bool is_past_handler_frames;
    unsigned frames; /* written so far */
};

/* _Unwind_Backtrace calls this for each frame, innermost first. The first frames are those of the signal handler, and
 * are skipped. The report begins with the frame that the signal has interrupted, for which _Unwind_GetIPInfo sets
 * is_interrupted. */
static _Unwind_Reason_Code visit_frame(struct _Unwind_Context *context, void *arg)
{
    struct stack_walk *walk = arg;
    int is_interrupted = 0;
    uintptr_t address = _Unwind_GetIPInfo(context, &is_interrupted);
    walk->is_past_handler_frames |= is_interrupted != 0;

    /* In the interrupted frame, the address is that of the current instruction. In its callers, it is a return address,
     * which can belong to the source line after the call. Subtracting 1 moves it back into the call instruction. The
     * address 0 marks the end of the stack. */
    if (walk->is_past_handler_frames && address != 0)
        write_frame_line(walk->frames++, is_interrupted ? address : address - 1);
    return walk->frames < FRAMES_MAX ? _URC_NO_REASON /* continue */ : _URC_END_OF_STACK;
}

/* Prepares the registers for the unwinder if the crash was a call through a bad function pointer. Returns false, and
 * changes nothing, for any other crash, or on an unsupported processor.
 *
 * After such a call, the instruction pointer is at an address without code, so the address of the fault (si_addr)
 * equals the instruction pointer. The unwinder can find no caller from there. So this function undoes the call: it sets
 * the registers as if the thread were still at the call instruction. */
static bool rewind_bad_call(const siginfo_t *info, mcontext_t *registers)
{
    bool is_fault = info->si_signo == SIGSEGV && info->si_code > 0; /* a signal from kill() has a code <= 0 */
#if defined(__x86_64__)
    if (!is_fault || (uintptr_t)info->si_addr != (uintptr_t)registers->gregs[REG_RIP])
        return false;
    /* Pop the return address from the stack. The byte before that address is part of the call. */
    registers->gregs[REG_RIP] = *(const greg_t *)registers->gregs[REG_RSP] - 1;
    registers->gregs[REG_RSP] += (greg_t)sizeof(greg_t);
    return true;
#elif defined(__aarch64__)
    if (!is_fault || (uintptr_t)info->si_addr != registers->pc)
        return false;
    /* Register 30 has the return address. The call is the instruction of 4 bytes before it. */
    registers->pc = registers->regs[30] - 4;
    return true;
#else
    (void)is_fault;
    (void)registers;
    return false;
#endif
}

/* Writes the stack of the crashed thread. The unwinder reads the registers in context, which rewind_bad_call may
 * change for it. They are restored afterwards, because the thread continues with them when the handler returns. */
static void write_stack(const siginfo_t *info, ucontext_t *context)
{
    struct stack_walk walk = {0};
    const mcontext_t original = context->uc_mcontext;
    if (rewind_bad_call(info, &context->uc_mcontext))
        write_frame_line(walk.frames++, /* address */ 0); /* the target of the bad call, shown as "unknown" */

    (void)_Unwind_Backtrace(visit_frame, &walk); /* it stops where it finds no caller */
    context->uc_mcontext = original;
}

/* ---- the handler ------------------------------------------------------------------------------- */

/* Sets the handler of a signal, and unblocks the signal in this thread. These calls fail only for an invalid number. */
static void set_signal_action(int number, struct sigaction action)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, number);
    (void)sigaction(number, &action, NULL);
    (void)pthread_sigmask(SIG_UNBLOCK, &set, NULL);
}

/* Ends the process by the signal that is being reported. */
static _Noreturn void end_process(void)
{
    int number = atomic_load(&first_signal);
    set_signal_action(number, (struct sigaction){.sa_handler = SIG_DFL});
    (void)raise(number);

    /* raise() returns in the first process of a container, which the kernel shields from its own signals. Exit with
     * the code that a shell shows for the signal. */
    _exit(128 + number);
}

/* Handles SIGALRM, which comes if the process is still there CRASH_REPORT_S after the crash. */
static void on_timeout(int number)
{
    (void)number;
    end_process();
}

/* Handles all of `signals`, in the thread that has crashed: writes the report, and ends the process by the same
 * signal. */
static void on_crash(int number, siginfo_t *info, void *context)
{
    if (is_this_thread_reporting) /* the report itself has crashed */
        end_process();

    /* Only the first thread reports. It ends the process, and with it the threads that wait here. */
    int none = 0;
    if (!atomic_compare_exchange_strong(&first_signal, &none, number))
        for (;;)
            pause();
    is_this_thread_reporting = true;

    /* The report goes to stderr. If that is a closed pipe, SIGPIPE must not kill the process in place of the original
     * signal. If a write blocks, the alarm ends the process. */
    set_signal_action(SIGPIPE, (struct sigaction){.sa_handler = SIG_IGN});
    set_signal_action(SIGALRM, (struct sigaction){.sa_handler = on_timeout, .sa_flags = SA_ONSTACK});
    alarm(CRASH_REPORT_S);

    write_signal_line(info);
    write_stack(info, context);

    /* A signal from kill() or abort(), or a trap, does not come again by itself, so end_process raises it. */
    bool was_sent = info->si_code <= 0;
    if (was_sent || number == SIGTRAP)
        end_process();

    /* After a fault, restore the default action and return. The instruction then faults again and ends the process, so
     * that a core file shows the fault itself. If it does not fault again, the alarm ends the process. */
    set_signal_action(number, (struct sigaction){.sa_handler = SIG_DFL});
}

/* ---- aborts ------------------------------------------------------------------------------------ */

void crash_on_assertion(const char *condition, const char *file, unsigned line)
{
    /* Without crash_install there will be no report, so print the assertion here. */
    if (process.program == NULL)
        fprintf(stderr, "%s:%u: Assertion `%s' failed.\n", file, line, condition);

    cause.condition = condition;
    cause.file = file;
    cause.line = line;
    abort();
}

/* Runs for an uncaught C++ exception: notes its type for the report, and aborts. The C++ library's own handler would
 * print the text of the exception, which can contain user data, and would wait for stderr without a limit. */
static void on_terminate(void)
{
    const char *const *type = process.exception_type();
    if (type != NULL)
        cause.exception = type[1]; /* a std::type_info has its virtual table, and then its mangled name */
    abort();
}

/* Makes on_terminate the handler of uncaught C++ exceptions. The C++ library is there only if another library, such
 * as RocksDB, has loaded it, so its functions are looked up by name. The first name is the mangled
 * std::set_terminate. */
static void handle_cpp_exceptions(void)
{
    typedef void terminate_handler(void);
    terminate_handler *(*set_terminate)(terminate_handler *) = dlsym(RTLD_DEFAULT, "_ZSt13set_terminatePFvvE");
    process.exception_type = dlsym(RTLD_DEFAULT, "__cxa_current_exception_type");
    if (set_terminate != NULL && process.exception_type != NULL)
        set_terminate(on_terminate);
}

/* ---- installing -------------------------------------------------------------------------------- */

void *crash_enter_thread(void)
{
    if (process.program == NULL)
        return NULL;

    const stack_t stack = {.ss_sp = alloc(STACK_BYTES), .ss_size = STACK_BYTES};
    int failed = sigaltstack(&stack, NULL);
    assert(failed == 0);
    return stack.ss_sp;
}

void crash_leave_thread(void *stack)
{
    if (stack == NULL)
        return;

    int failed = sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    assert(failed == 0);
    free(stack);
}

bool crash_install(const char *program, const char *version)
{
    /* Only a program with a sanitizer has this symbol. */
    if (dlsym(RTLD_DEFAULT, "__sanitizer_print_stack_trace") != NULL)
        return false;

    process.program = program;
    process.version = version;
    (void)dl_iterate_phdr(add_module, NULL);
    handle_cpp_exceptions();
    process.main_signal_stack = crash_enter_thread();

    /* The unwinder initializes itself at its first use, which is not safe in a signal handler. So use it once now.
     * This walk of the stack writes nothing, because no signal has interrupted the thread. */
    (void)_Unwind_Backtrace(visit_frame, &(struct stack_walk){0});

    /* SA_NODEFER lets on_crash be entered again if the report itself crashes. It can then still end the process by the
     * original signal. */
    const struct sigaction action = {.sa_sigaction = on_crash, .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER};
    for (size_t i = 0; i < ARRAY_LEN(signals); i++)
        set_signal_action(signals[i].number, action);
    return true;
}
