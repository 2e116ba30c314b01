-- SPDX-License-Identifier: Apache-2.0
-- `prosodyctl mod_measure CONTACT STORAGE...` times calls to Bob's archive as mod_mam makes them, for
-- tests/bench/prosody.py.
-- It prints a line for each case: "case", its name, and for each storage the median in milliseconds, with tabs between.
module:set_global()

local now = require "util.time".monotonic
local st = require "util.stanza"
local storagemanager = require "core.storagemanager"

local HOST, PAGE = "localhost", 51
local ROUNDS, SECONDS = 300, 1.5 -- a case ends at the first of these limits

-- The archives take turns, so that other work on the machine slows them alike.
local function measure(archives, name, rounds, action)
    local times, ends = {}, now() + SECONDS
    repeat
        for at, archive in ipairs(archives) do
            local begun = now()
            action(archive)
            times[at] = times[at] or {}
            table.insert(times[at], now() - begun)
        end
    until #times[1] == rounds or now() > ends
    local cells = { "case", name }
    for _, list in ipairs(times) do
        table.sort(list)
        table.insert(cells, 1000 * list[(#list + 1) // 2])
    end
    print(table.concat(cells, "\t"))
end

local function page(with, total)
    return function(archive)
        local count = 0
        for _ in assert(archive:find("bob", { with = with, total = total, limit = PAGE, reverse = true })) do
            count = count + 1
        end
        assert(count == PAGE)
    end
end

function module.command(arguments)
    local contact, archives = arguments[1], {}
    storagemanager.initialize_host(HOST)
    for at = 2, #arguments do
        table.insert(archives, storagemanager.load_driver(HOST, arguments[at]):open("archive", "archive"))
    end
    measure(archives, "the newest page", ROUNDS, page(nil, false))
    measure(archives, "the newest page, with the total", ROUNDS, page(nil, true))
    measure(archives, "the first page with a contact after a start", 1, page(contact, false))
    measure(archives, "a page with one contact", ROUNDS, page(contact, false))
    measure(archives, "a page with one contact, with the total", ROUNDS, page(contact, true))
    measure(archives, "storing a message", ROUNDS, function(archive)
        local attributes = { from = contact .. "/phone", to = "bob@localhost", type = "chat" }
        local message = st.message(attributes, ("word "):rep(20))
        assert(archive:append("bob", nil, message, os.time(), contact))
    end)
    return 0
end
