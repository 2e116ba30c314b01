/* SPDX-License-Identifier: Apache-2.0 */
/* What people type: the input is read as a time, a duration, a size and an address. */
#include "base/address.h"
#include "sys/clock.h"
#include "tests/fuzz/fuzz.h"
#include "text/number.h"
#include "text/times.h"

#define NOW 1760000000000ull

static void check_time(struct bytes text)
{
    char shown[CLOCK_TEXT_SIZE];
    uint64_t ms = UINT64_MAX, again_ms;
    if (times_read("since", text, NOW, TIMES_DAY_END, &ms, NULL) != OK) {
        assert(ms == UINT64_MAX);
        return;
    }
    clock_format(ms, shown);
    assert(times_parse_date_time(bytes_of_string(shown), &again_ms) && again_ms == ms);
}

static void check_amounts(struct bytes text)
{
    uint64_t value, again;
    if (times_parse_duration(text, UINT64_MAX, &value))
        assert(value == 0 || !times_parse_duration(text, value - 1, &again));
    if (number_parse_size(text, UINT64_MAX, &value))
        assert(value == 0 || !number_parse_size(text, value - 1, &again));
}

static void check_address(struct bytes text)
{
    struct host_port address, again;
    if (address_parse(text, ADDRESS_PORT_0 | ADDRESS_NO_PORT, &address, NULL) != OK)
        return;

    struct buf written = BUF_INIT;
    buf_append_bytes(&written, address.written_host);
    buf_printf(&written, ":%u", address.port);
    assert(address_parse(buf_bytes(&written), ADDRESS_PORT_0, &again, NULL) == OK);
    assert(again.port == address.port && bytes_is_equal(again.host, address.host));
    buf_done(&written);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_time(bytes_of(data, size));
    check_amounts(bytes_of(data, size));
    check_address(bytes_of(data, size));
    return 0;
}
