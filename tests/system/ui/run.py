# SPDX-License-Identifier: Apache-2.0
"""Tests the status page in a browser (headless Chromium, controlled over WebDriver) with three nodes.

The arguments select tests by a part of their name. With SHOTS=FOLDER, screenshots are saved there. Without the browser
the tests are skipped."""
import base64
import contextlib
import glob
import json
import os
import re
import shutil
import sys
import tempfile
import urllib.parse

from tests.lib import (
    STEADY,
    MissingTool,
    Runner,
    TemporaryCluster,
    ask,
    background,
    check,
    free_port,
    retry,
    wait_until,
)

SHOTS = os.environ.get("SHOTS", "")


class Browser:
    """A WebDriver session, until the stack ends. text returns what a reader sees."""

    def __init__(self, stack, width=1280, height=900, dark=False):
        self.port, folder = free_port(), stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
        self.folder = folder  # of the profile
        stack.enter_context(background(["chromedriver", f"--port={self.port}"]))
        flags = [
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--no-first-run",
            "--disable-background-networking",
            "--hide-scrollbars",
            f"--user-data-dir={folder}",
            f"--window-size={width},{height}",
        ]
        if dark:
            flags.append("--force-dark-mode")
        retry(lambda: self.ask("GET", "/status")["ready"], 60, "chromedriver")
        made = self.ask(
            "POST",
            "/session",
            {
                "capabilities": {
                    "alwaysMatch": {
                        "browserName": "chrome",
                        "goog:loggingPrefs": {"browser": "ALL"},
                        "goog:chromeOptions": {"binary": shutil.which("chromium"), "args": flags},
                    }
                }
            },
        )
        self.session = f"/session/{made['sessionId']}"
        stack.callback(self.call, "DELETE", "")
        self.resize(width, height)
        if dark:
            self.call(
                "POST",
                "/goog/cdp/execute",
                {
                    "cmd": "Emulation.setEmulatedMedia",
                    "params": {"features": [{"name": "prefers-color-scheme", "value": "dark"}]},
                },
            )

    def ask(self, method, path, body=None):
        reply = ask(self.port, method, path, body, timeout=60)
        check(reply.status == 200, f"WebDriver {path}:", reply.body[:400])
        return reply.json["value"]

    def call(self, method, path, body=None):
        return self.ask(method, self.session + path, body)

    def go(self, node, path):
        self.call("POST", "/url", {"url": f"http://{node.address}{path}"})

    def run(self, script, *args):
        return self.call("POST", "/execute/sync", {"script": script, "args": list(args)})

    def text(self, selector):
        return self.run("const n = document.querySelector(arguments[0]); return n ? n.innerText : ''", selector)

    def act(self, selector, action, body):
        """The page may replace the element between the two calls. Then nothing was done."""

        def done():
            (found,) = self.call("POST", "/element", {"using": "css selector", "value": selector}).values()
            reply = ask(self.port, "POST", f"{self.session}/element/{found}/{action}", body, timeout=60)
            return b"stale element reference" not in reply.body and reply.expect(200)

        wait_until(done, 60, f"{action} at {selector}")

    def click(self, selector):
        self.act(selector, "click", {})

    def click_slowly(self, selector, meanwhile, *args):
        """Holds the mouse button for a second. The script `meanwhile` begins at the press."""
        x, y = self.run(
            "const box = document.querySelector(arguments[0]).getBoundingClientRect();"
            "return [box.x + box.width / 2, box.y + box.height / 2].map(Math.round)",
            selector,
        )
        self.run(f"addEventListener('mousedown', () => {{ {meanwhile} }}, {{ once: true }})", *args)
        actions = [
            {"type": "pointerMove", "x": x, "y": y},
            {"type": "pointerDown", "button": 0},
            {"type": "pause", "duration": 1000},
            {"type": "pointerUp", "button": 0},
        ]
        self.call("POST", "/actions", {"actions": [{"type": "pointer", "id": "mouse", "actions": actions}]})

    def type(self, selector, text):
        self.act(selector, "value", {"text": text})

    def keys(self, text):
        actions = []
        for key in text:
            actions += [{"type": "keyDown", "value": key}, {"type": "keyUp", "value": key}]
        self.call("POST", "/actions", {"actions": [{"type": "key", "id": "keys", "actions": actions}]})

    def resize(self, width, height):
        self.call(
            "POST",
            "/goog/cdp/execute",
            {
                "cmd": "Emulation.setDeviceMetricsOverride",
                "params": {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600},
            },
        )

    def set_zone(self, name):
        self.call("POST", "/goog/cdp/execute", {"cmd": "Emulation.setTimezoneOverride", "params": {"timezoneId": name}})

    def complaints(self):
        """Errors that the browser reported: of scripts, of the content policy, of loading."""
        return [
            entry["message"]
            for entry in self.call("POST", "/se/log", {"type": "browser"})
            if entry["level"] == "SEVERE"
        ]

    def shot(self, name):
        if SHOTS:
            os.makedirs(SHOTS, exist_ok=True)
            with open(os.path.join(SHOTS, name + ".png"), "wb") as file:
                file.write(base64.b64decode(self.call("GET", "/screenshot")))


@contextlib.contextmanager
def nodes_and_browser():
    for program in ("chromium", "chromedriver"):
        if shutil.which(program) is None:
            raise MissingTool(f"no {program}: scripts/install-deps ui")
    with TemporaryCluster(*STEADY) as nodes, contextlib.ExitStack() as stack:
        for name, number in (("room-1", 300), ("room-2", 40), ("a/b c\u00e9", 5)):
            call(
                nodes,
                "POST",
                f"/v1/channels/2/{urllib.parse.quote(name, safe='')}/messages:batch",
                {"messages": [{"payload": f"hello {i} <b>&amp;</b>", "from_uid": "ann"} for i in range(1, number + 1)]},
            )
        call(
            nodes,
            "POST",
            "/v1/channels/2/room-1/deletes",
            {"start_seq": 100, "end_seq": 200, "reason": "gdpr-4711", "operator": "alice"},
        )
        call(nodes, "POST", "/v1/channels/2/room-2/deletes", {"seqs": [7, 9], "operator": "bob"})
        yield nodes, Browser(stack)


def call(nodes, method, path, body=None):
    """A request to node 1 that must succeed."""
    reply = nodes.node(1).ask(method, path, body, timeout=20)
    check(reply.status < 300, reply)
    return reply.json


def soon(browser, what, script, *args):
    """Waits until the script returns a true value."""
    return retry(lambda: browser.run(script, *args), 60, what)


def shows(browser, selector, *texts):
    """Waits until the element has all these texts at once."""

    def has_all():
        shown = browser.text(selector)
        check(all(text in shown for text in texts), shown)
        return True

    retry(has_all, 60, f"{selector} shows {texts}")


def kill_third(nodes):
    """Waits for other leaders, because a command that is sent to the killed node gets 504."""
    nodes.node(3).kill()
    retry(lambda: all(s["leader"] in (1, 2) for s in call(nodes, "GET", "/v1/slots")["slots"]), 60, "other leaders")


HAS = "return document.querySelector(arguments[0]).innerText.includes(arguments[1])"


def test_overview(nodes, browser):
    """Nodes, metrics and small charts appear without a reload."""
    browser.go(nodes.node(1), "/")
    soon(browser, "healthy", HAS, "#health", "healthy")
    soon(browser, "three nodes up", "return document.querySelectorAll('#nodes .card.ok').length === 3")
    shows(browser, "#health", "Serving. All 3 nodes are healthy.")
    shows(browser, "#erasures", "No erasure is open")
    shows(browser, "#totals", "never\nbacked up")
    identity = nodes.node(2).ask("GET", "/v1/cluster").json["cluster_id"]
    nodes.node(2).ask("POST", "/v1/admin/backup:confirm", {"cluster_id": identity}, expect=204)
    soon(browser, "a differential backup is not enough", HAS, "#totals", "backed up in full")
    nodes.node(2).ask("POST", "/v1/admin/backup:confirm", {"cluster_id": identity, "full": True}, expect=204)
    soon(browser, "the age of the backup", HAS, "#totals", "since the last backup")
    shows(browser, "#totals", "242\nmessages", "KiB\nsize", " UTC\noldest unpurged delete")
    check(browser.text(".brand").strip() == "Lethe", browser.text(".brand"))
    soon(browser, "charts", "return document.querySelectorAll('svg.spark').length === 6")
    # The page does not count its own requests.
    check(not any(browser.run("return state.history.reads")), "the chart has reads")
    shows(browser, "#service", "free disk space of", "\u2013\nerrors in the last minute")
    call(nodes, "GET", "/v1/channels/2/room-1/messages")
    shows(browser, "#service", "0 %\nerrors in 1 request of", "s\nfor 99 % of them")
    check(any(browser.run("return state.history.reads")), "the chart lacks the read")
    browser.shot("overview")


def test_slots(nodes, browser):
    """The grid shows every slot. Enter on a slot shows all of its replicas, at any node."""
    browser.go(nodes.node(1), "/ui/#slots")
    soon(browser, "64 tiles", "return document.querySelectorAll('.tile.ok').length === 64")
    browser.run("document.querySelector('.tile').focus()")
    browser.keys("\ue014\ue014\ue007")  # right, right, Enter
    soon(browser, "slot 2", HAS, "#slot-detail", "Slot 2")
    soon(browser, "three replicas", "return document.querySelectorAll('#slot-detail tbody tr').length === 3")
    check(browser.run("return document.activeElement.dataset.key") == "slot-2", "the selection is lost")
    browser.shot("slots")


def test_click_during_an_update(nodes, browser):
    """A click counts, also if the page gets new data between the press and the release."""
    browser.go(nodes.node(1), "/ui/#slots")
    soon(browser, "64 tiles", "return document.querySelectorAll('.tile.ok').length === 64")
    browser.click_slowly("[data-key=slot-3]", "refresh()")
    soon(browser, "slot 3", HAS, "#slot-detail", "Slot 3")


def test_addresses(nodes, browser):
    """What is shown has an address that can be opened elsewhere."""
    for address, place, text in (
        ("slots/5", "#slot-detail", "Slot 5"),
        ("nodes/2", "#node", "Node 2"),
        ("channels/2/a%2Fb%20c%C3%A9", "#channel", "a/b c\u00e9"),
        ("channels/2/room-1/from/95", "#channel", "#95"),
        ("%zz", "#view-overview", "Nodes"),
        ("channels/..%2Fadmin/config", "#channel", "cannot show"),
        ("channels/2/%2E%2E", "#channel", "cannot show"),
    ):
        browser.call("POST", "/url", {"url": "about:blank"})
        browser.go(nodes.node(2), "/#" + address)
        soon(browser, address, HAS, place, text)


def test_times(nodes, browser):
    """Times are in UTC, wherever the browser is."""
    browser.go(nodes.node(1), "/")
    for zone in ("Pacific/Kiritimati", "Pacific/Pago_Pago"):  # UTC+14, UTC-11
        browser.set_zone(zone)
        shown = browser.run("return [time(Date.UTC(2026, 0, 31, 2)), time(Date.UTC(2026, 0, 31, 23))]")
        check(shown == ["2026-01-31 02:00:00", "2026-01-31 23:00:00"], f"{zone}: {shown}")
    browser.set_zone("")


def test_gaps(nodes, browser):
    """Seqs that a restore skipped are not called deleted."""
    browser.go(nodes.node(1), "/")
    shown = browser.run(
        """
        const message = (seq) => ({message_seq: seq, timestamp: 1, payload: "x", payload_encoding: "utf8"});
        const page = {messages: [message(2), message(1000003)], deleted: [{start_seq: 3, end_seq: 4}],
                      last_seq: 1000005};
        return pageItems(page, true).map((item) => item.className + " " + item.innerText.split("\\n")[0])"""
    )
    check(
        shown[1:3] == ["hole deleted #3 to #4 are deleted", "hole skipped #5 to #1000002 are skipped"]
        and shown[4:] == ["hole skipped #1000004 to #1000005 are skipped"],
        str(shown),
    )


def test_strip(nodes, browser):
    """A million skipped seqs hide neither the messages nor the deletes of a channel."""
    browser.go(nodes.node(1), "/")
    shown = browser.run(
        """
        const info = {last_seq: 1000120, deleted_count: 3, skipped: [{start_seq: 101, end_seq: 1000100}]};
        const page = {messages: [{message_seq: 1000101}, {message_seq: 1000120}]};
        const ranges = [{start_seq: 50, end_seq: 50}, {start_seq: 1000119, end_seq: 1000120}];
        return [...strip(info, ranges, page).children].map((part) =>
          [part.getAttribute("class"), ...["x", "width"].map((name) => Math.round(part.getAttribute(name)))])"""
    )
    check(shown == [["skipped", 800, 40], ["gone", 392, 8], ["gone", 984, 16], ["window", 840, 160]], str(shown))


def test_alarm(nodes, browser):
    """An alarm is listed with the members that the contract gives it."""
    open_fast(nodes, browser, "overview")
    schemas = call(nodes, "GET", "/openapi.json")["components"]["schemas"]
    alarm = {"id": "2-diverged", "kind": "diverged", "node": 2, "active": True, "raised_at": 1, "last": 1, "count": 1}
    alarm |= {"diverged_slots": [5, 9], "detail": "the replicas differ"}
    check(alarm.keys() == schemas["Alarm"]["properties"].keys(), schemas["Alarm"])
    browser.run("window.change = (path, body) => path === '/v1/alarms' && body.alarms.push(arguments[0])", alarm)
    shows(browser, "#alarms", "2-diverged", "5, 9", "the replicas differ")


def test_rules(nodes, browser):
    """The channels view lists the retention rules."""
    call(nodes, "PUT", "/v1/retention/support", {"channel_prefix": "support-", "max_idle": "90d"})
    browser.go(nodes.node(1), "/ui/#channels")
    soon(browser, "the rule", HAS, "#rules", "90d")
    call(nodes, "DELETE", "/v1/retention/support")


def test_holds(nodes, browser):
    """The channels view lists the legal holds, and a channel says that it is held."""
    call(nodes, "PUT", "/v1/admin/holds/case-7", {"channel_id": "evidence", "reason": "<b>Smith</b> against Acme"})
    browser.go(nodes.node(1), "/ui/#channels/2/evidence")
    soon(browser, "the hold", HAS, "#holds", "<b>Smith</b> against Acme")
    soon(browser, "the hold of the channel", HAS, "#channel", "Legal hold case-7")
    call(nodes, "DELETE", "/v1/admin/holds/case-7?reason=settled")


STEPS_DONE = (
    "return [...document.querySelectorAll(arguments[0] + ' .steps')].map((s) => s.querySelectorAll('.done').length)"
)


def has_steps(browser, place, *wanted):
    """Waits until the first rows have these numbers of finished steps."""
    wait_until(lambda: browser.run(STEPS_DONE, place)[: len(wanted)] == list(wanted), 60, f"steps {wanted} in {place}")


def downloaded(browser, place):
    """Clicks the first button for a certificate, and returns the content of the saved file."""
    with tempfile.TemporaryDirectory() as folder:
        browser.call(
            "POST",
            "/goog/cdp/execute",
            {"cmd": "Browser.setDownloadBehavior", "params": {"behavior": "allow", "downloadPath": folder}},
        )
        browser.click(place + " button")
        (path,) = retry(lambda: glob.glob(folder + "/certificate-*.json"), 60, "the download")
        with open(path, "rb") as file:
            return json.load(file)


def test_deletes(nodes, browser):
    """A delete goes from applied over purged to confirmed without a reload, and names what it waits for."""
    call(nodes, "PUT", "/v1/consumers/search", {"channel_type": 2, "channel_prefix": "room-"})
    erased = call(nodes, "POST", "/v1/channels/2/room-2/deletes", {"seqs": [1], "erase": True})["delete_id"]
    browser.go(nodes.node(1), "/ui/#deletes")
    has_steps(browser, "#deletes", 2)
    shows(browser, "#deletes", "1 message, seq 1", "consumer search", "nodes 1, 2, 3 (")
    shows(browser, "#consumers", "pending for")
    check(erased in json.dumps(downloaded(browser, "#deletes")), "the certificate of another delete")
    call(nodes, "DELETE", "/v1/consumers/search")
    wait_until(lambda: "confirmed" not in browser.text("#deletes tbody tr"), 60, "no step without a consumer")
    has_steps(browser, "#deletes", 2)
    kill_third(nodes)
    call(nodes, "POST", "/v1/channels/2/room-1/deletes", {"start_seq": 1, "end_seq": 10, "operator": "eve"})
    shows(browser, "#deletes tbody tr", "eve", "node 3 (node down)")
    shows(browser, "#deletes tbody tr .next", "applied on 2 of 3")
    check("confirmed" not in browser.text("#deletes tbody tr"), "it waits for a consumer, but there is none")
    check("Download" not in browser.text("#deletes tbody tr"), "a certificate is offered before the purge")
    shows(browser, "#deletes", "still have 111 deleted messages")
    browser.shot("deletes")
    shows(browser, "#health", "Serving. Node 3 is down; one more failure stops 64 slots.")
    browser.run("location.hash = '#slots'")
    soon(browser, "the tiles show it", "return document.querySelectorAll('.tile.warn').length > 60")
    browser.shot("slots-one-down")
    browser.run("location.hash = '#overview'")
    shows(browser, "#nodes .card.bad", "Node 3", "down")
    browser.run("location.hash = '#deletes'")
    nodes.node(3).start().wait_ready()
    wait_until(lambda: browser.text("#deletes tbody tr .next") == "not purged", 60, "applied on all nodes")


def test_channels(nodes, browser):
    """Search, open a channel, turn pages. Deleted ranges are shown, and text from users is not interpreted
    as markup."""
    browser.go(nodes.node(1), "/ui/#channels")
    soon(browser, "three channels", "return document.querySelectorAll('#channel-list li').length === 3")
    browser.type("#prefix", "room-1")
    browser.click("#channel-find button")
    soon(browser, "one channel", "return document.querySelectorAll('#channel-list li').length === 1")
    browser.click("#channel-list a")
    soon(browser, "the newest page", HAS, "#channel", "#300")
    check("hello 300 <b>&amp;</b>" in browser.text("#channel"), "the text is not shown unchanged")
    check(browser.run("return document.querySelectorAll('#channel pre b').length") == 0, "markup was interpreted")
    browser.type("#channel input", "95\n")
    soon(browser, "the deleted range", HAS, "#channel", "#100 to #200 are deleted")
    check(browser.run("return document.querySelectorAll('svg.strip .gone').length") >= 1, "no deleted range")
    browser.shot("channel")
    browser.click("[data-key='go-Newer']")
    soon(browser, "the next page", HAS, "#channel", "#216")


def test_delete_filter(nodes, browser):
    """Deletes by operator."""
    browser.go(nodes.node(2), "/ui/#deletes")
    soon(browser, "all deletes", HAS, "#deletes", "gdpr-4711")
    browser.type("#deletes-operator", "bob")
    browser.click("#deletes-find button")
    soon(browser, "only the deletes of bob", "return document.querySelectorAll('#deletes tbody tr').length === 1")


def test_long_list_of_deletes(nodes, browser):
    """A list that is cut has the newest deletes, and says at its top that it lacks the others."""
    for number in range(60):
        call(nodes, "DELETE", fill_channel(nodes, f"many-{number}.", 1) + "/messages/1")
    open_fast(nodes, browser, "deletes")
    shows(browser, "#deletes > :first-child", "Only the newest 50 of")
    shows(browser, "#deletes", *(f"many-{number}." for number in range(20, 60)))

    browser.run("window.change = (path, body) => { if (path.includes('since=-24h')) body.more = true; }")
    browser.run("document.querySelector('#deletes-since').value = '-24h'; refresh()")
    shows(browser, "#deletes > :first-child", "deletes of the last hour are shown")
    browser.run("document.querySelector('#deletes-since').value = ''")


def test_erasures(nodes, browser):
    """The overview begins with the open erasures, whether they are jobs or deletes, until they are purged."""
    path = fill_channel(nodes, "poppy", 3)
    kill_third(nodes)
    single = call(nodes, "DELETE", f"{path}/messages/1?erase=true&reason=leak")["delete_id"]
    ordinary = call(nodes, "DELETE", f"{path}/messages/3?reason=typo")["delete_id"]
    selector = {"from_uid": "user-2.", "channel_id": "poppy", "erase": True, "salt": "1" * 32}
    job = call(nodes, "POST", "/v1/messages:delete", selector)["id"]
    browser.go(nodes.node(1), "/")
    shows(browser, "#erasures", single, "leak", job, "node 3 (node down)")
    check(ordinary not in browser.text("#erasures").split(), "an ordinary delete is listed")
    browser.shot("one-down")
    browser.resize(390, 844)
    check(browser.run("return document.documentElement.scrollWidth") <= 390, "the list is wider than a phone")
    browser.shot("phone-one-down")
    browser.resize(1280, 900)

    nodes.node(3).start().wait_ready()
    shows(browser, "#erasures", "No erasure is open")


def test_user_job(nodes, browser):
    """A job that deletes a user's messages names the node it waits for. Its deletes are one row, without the user's
    name."""
    for number in range(5):
        call(nodes, "POST", f"/v1/channels/2/team-{number}/messages", {"payload": "hi", "from_uid": "zoe-smith"})
    kill_third(nodes)
    job = call(
        nodes, "POST", "/v1/messages:delete", {"from_uid": "zoe-smith", "reason": "forget", "operator": "carol"}
    )["id"]
    browser.go(nodes.node(1), "/ui/#jobs")
    shows(browser, "#jobs", "5 messages deleted; waits for node 3 (node down)")
    shows(browser, "#jobs", job, "running", "being applied")
    check("confirmed" not in browser.text("#jobs"), "it waits for a consumer, but there is none")
    check("zoe" not in browser.run("return document.documentElement.innerHTML"), "the name is shown")
    browser.shot("jobs")
    nodes.node(3).start().wait_ready()
    soon(browser, "its end", HAS, "#jobs", "done")
    wait_until(lambda: browser.text("#jobs .done") == "applied", 60, "the first step")
    browser.run("document.querySelector('#deletes-operator').value = 'carol'; location.hash = '#deletes'")
    soon(browser, "one row", "return document.querySelectorAll('#deletes tbody tr').length === 1")
    row = browser.text("#deletes tbody tr")
    check("5 channels" in row and "5 messages" in row and job in row and "team-" not in row, row)
    browser.click("#deletes summary")
    soon(browser, "the channels", HAS, "#deletes tbody tr", "2/team-4 1")
    check("zoe" not in browser.run("return document.documentElement.innerHTML"), "the name is shown")
    browser.shot("deletes-job")
    browser.run("document.querySelector('#deletes-operator').value = ''")


def test_edit(nodes, browser):
    """An edited message has its version, and is not marked as deleted."""
    call(nodes, "POST", "/v1/channels/2/notes/messages", {"payload": "wrong"})
    call(nodes, "PUT", "/v1/channels/2/notes/messages/1", {"payload": "corrected", "expected_version": 1})
    browser.go(nodes.node(1), "/ui/#channels/2/notes")
    shows(browser, "#channel", "corrected", "version 2")
    check(
        browser.run("return document.querySelectorAll('svg.strip .gone').length") == 0, "the edit is marked as deleted"
    )


def test_texts_keep_their_order(nodes, browser):
    """Neither a direction mark nor a name from right to left moves what stands beside it."""
    message = {"payload": "invoice\u202efdp.exe", "from_uid": "\u05d3\u05df\u202e"}
    call(nodes, "POST", "/v1/channels/2/marks/messages", message)
    browser.go(nodes.node(1), "/ui/#channels/2/marks")
    shows(browser, "#channel", r"invoice\u202efdp.exe")
    check("\u202e" not in browser.text("body"), "the page has a direction mark")
    check(browser.run("return document.querySelector('#channel bdi').textContent") == "\u05d3\u05df", "no isolation")


def open_fast(nodes, browser, address):
    """Opens the page anew, with updates in quick succession. Requests whose path matches `failing` fail, those that
    match `delayed` get their reply when `release` is called, and `change` may alter a reply."""
    browser.call("POST", "/url", {"url": "about:blank"})
    browser.go(nodes.node(1), "/#" + address)
    browser.run(
        """
        const [wait, send] = [setTimeout, fetch];
        window.setTimeout = (f, ms, ...more) => wait(f, ms === POLL_MS ? 50 : ms, ...more);
        Object.assign(window, { failing: /^$/, delayed: /^$/, change: null, updates: 0 });
        window.fetch = async (path, options) => {
          updates += path.startsWith("/v1/cluster");
          if (failing.test(path)) return Response.json({ detail: "not for you" }, { status: 401 });
          const reply = await send(path, options);
          if (delayed.test(path)) await new Promise((done) => { window.release = done; });
          if (!change || path === "/metrics") return reply;
          const body = await reply.json();
          change(path, body);
          return Response.json(body, { status: reply.status });
        };
        refresh();"""
    )


def after_updates(browser):
    """Waits until an update has begun and ended."""
    soon(browser, "updates", "return updates >= arguments[0]", browser.run("return updates") + 2)


def lacks(browser, *texts):
    """Waits until no part of the page has these texts, whether it is visible or not."""
    script = """const all = document.documentElement.outerHTML + location.href;
                return arguments[0].every((text) => !all.includes(text))"""
    soon(browser, f"the page lacks {texts}", script, texts)


def fill_channel(nodes, name, number):
    messages = [{"payload": f"text-{seq}.", "from_uid": f"user-{seq}."} for seq in range(1, number + 1)]
    call(nodes, "POST", f"/v1/channels/2/{name}/messages:batch", {"messages": messages})
    return f"/v1/channels/2/{name}"


def test_deleted_texts_leave(nodes, browser):
    """A delete, an edit and a forgotten name reach an older page, also after Pause. What the reader has typed stays."""
    path = fill_channel(nodes, "tulip", 30)
    open_fast(nodes, browser, "overview")
    browser.click("#pause")
    browser.run("location.hash = '#channels/2/tulip/from/1'")
    shows(browser, "#channel", "text-2.", "text-3.")
    browser.type("#channel input", "1")

    call(nodes, "DELETE", f"{path}/messages/2")
    call(nodes, "PUT", f"{path}/messages/3", {"payload": "corrected", "expected_version": 1})
    lacks(browser, "text-2.", "user-2.", "text-3.")
    browser.keys("7")
    check(browser.run("return document.querySelector('#channel input').value") == "17", "typed keys are lost")
    check("tulip" not in browser.run("return document.title"), "the title names the channel")

    call(nodes, "POST", "/v1/messages:delete", {"channel_id": "tulip", "forget_channels": True})
    lacks(browser, "tulip", "text-")


def test_forgotten_name_leaves_after_pause(nodes, browser):
    call(nodes, "DELETE", fill_channel(nodes, "orchid", 2) + "/messages/1")
    open_fast(nodes, browser, "overview")
    browser.click("#pause")
    browser.run("location.hash = '#deletes'")
    shows(browser, "#deletes", "orchid")
    call(nodes, "POST", "/v1/messages:delete", {"channel_id": "orchid", "forget_channels": True})
    lacks(browser, "orchid")


def test_no_texts_without_updates(nodes, browser):
    """What the page cannot keep up to date leaves it: in another view, in a hidden tab, and when requests fail."""
    fill_channel(nodes, "lily", 1)
    open_fast(nodes, browser, "channels/2/lily")
    set_hidden = """Object.defineProperty(document, "hidden", { value: %s, configurable: true });
                    document.dispatchEvent(new Event("visibilitychange"))"""
    for away, back in (
        ("location.hash = '#slots'", "history.back()"),
        (set_hidden % "true", set_hidden % "false"),
        ("failing = /./", "failing = /^$/"),
    ):
        shows(browser, "#channel", "text-1.")
        browser.run(away)
        lacks(browser, "text-1.", "user-1.", ">2/lily")
        browser.run(back)

    browser.run("delayed = /messages/")
    soon(browser, "a reply is on its way", "return !!window.release")
    browser.run("location.hash = '#slots'")
    shows(browser, "#slot-grid", "node")
    browser.run("release()")
    after_updates(browser)
    lacks(browser, "text-1.")


def test_paging_after_deletes(nodes, browser):
    """The buttons lead on from a page whose messages are gone."""
    path = fill_channel(nodes, "daisy", 45)
    open_fast(nodes, browser, "channels")
    for address, gone, hole, button, found in (
        ("before/6", (1, 6), "#1 to #", "Newer", "text-7."),
        ("after/40", (40, 45), "to #45 are deleted", "Older", "text-39."),
    ):
        call(nodes, "DELETE", f"{path}/messages?start_seq={gone[0]}&end_seq={gone[1]}")
        browser.run("location.hash = arguments[0]", "#channels/2/daisy/" + address)
        shows(browser, "#channel", hole)
        browser.click(f"[data-key='go-{button}']")
        shows(browser, "#channel", found)


def test_one_request_fails(nodes, browser):
    """The other parts are still drawn, and what is missing is called unknown."""
    open_fast(nodes, browser, "channels/2/room-1")
    browser.run("failing = /alarms|metrics|deletes/")
    shows(browser, "#channel", "hello 300", "the deletes could not be read")

    browser.run("failing = /slots/; location.hash = '#overview'")
    shows(browser, "#totals", "unknown\nchannels")
    shows(browser, "#health", "healthy")

    browser.run("failing = /alarms|erasures/")
    shows(browser, "#alarms", "Access denied")
    shows(browser, "#erasures", "Access denied")


def test_no_words_of_the_browser(nodes, browser):
    """However a request or a part fails, the page says so in its own words."""
    open_fast(nodes, browser, "overview")
    browser.run(
        """
        const [wait, send] = [setTimeout, fetch];
        window.fault = null;
        window.setTimeout = (f, ms, ...more) => wait(f, ms === REPLY_MS && window.hurry ? 0 : ms, ...more);
        window.fetch = (path, how) => fault && path.includes("alarms") ? fault(how.signal) : send(path, how);
        window.never = (signal) => new Promise((_, fail) => { signal.onabort = () => fail(signal.reason); });
        window.json = (text) => new Response(text, { headers: { "Content-Type": "application/json" } });"""
    )
    for fault, words in (
        ("() => Promise.reject(new TypeError('Failed to fetch'))", "the connection has failed"),
        ("() => json('{')", "the reply is not valid JSON"),
        ("() => json('{}')", "the page cannot show this"),
    ):
        browser.run(f"fault = {fault}")
        shows(browser, "#alarms", words)

    late = "fault = never; hurry = true; const reply = request('/v1/alarms'); hurry = false; fault = null;"
    check(browser.run(late + "return reply.catch(explain)") == "no reply within 8 s")

    browser.run("sessionStorage.setItem('lethe-token', '\\u20ac')")
    shows(browser, "#banner", "the token has a character that no token has")
    browser.run("sessionStorage.removeItem('lethe-token')")
    browser.complaints()  # drops what the page has logged of the empty reply


def test_missing_figures(nodes, browser):
    """What a reply lacks is not shown as zero, as nothing, or as healthy."""
    open_fast(nodes, browser, "overview")
    browser.run(
        """window.change = (path, body) => {
          if (path === "/v1/slots") Object.assign(body.slots[0], { view: "local", channel_count: null });
          if (path === "/v1/erasures") Object.assign(body, { erasures: [], unknown: "slot 7 has no leader" });
          if (path === "/v1/jobs") Object.assign(body, { jobs: [], unknown: "slot 0 has no leader" });
        }"""
    )
    shows(browser, "#totals", "unknown\nchannels")
    shows(browser, "#erasures", "may be incomplete: slot 7 has no leader")
    check("No erasure" not in browser.text("#erasures"), "an incomplete list is called empty")
    browser.run("location.hash = '#jobs'")
    shows(browser, "#jobs", "slot 0 has no leader")
    line = browser.run("return spark([1, 1, null, 1, 1], '').lastChild.getAttribute('d')")
    check(line.count("M") == 2, "an unknown value is not a gap:", line)


def test_theme_and_jobs(nodes, browser):
    """Both themes, using only the keyboard. Every view opens."""
    browser.go(nodes.node(1), "/ui/")
    soon(browser, "healthy", HAS, "#health", "healthy")
    before = browser.run("return getComputedStyle(document.body).backgroundColor")
    browser.run("document.querySelector('#theme').focus()")
    browser.keys("\ue007")
    after = browser.run("return getComputedStyle(document.body).backgroundColor")
    check(before != after, f"{before} stays")
    browser.shot("overview-other-theme")
    for view in ("overview", "slots", "deletes", "channels", "jobs"):
        browser.run("location.hash = arguments[0]", "#" + view)
        soon(browser, view, "return !document.querySelector('#view-' + arguments[0]).hidden", view)


def test_silence(_, browser):
    """None of the tests has caused a script error or a violation of the content policy."""
    loud = [text for text in browser.complaints() if "503" not in text and "501" not in text]
    check(not loud, loud)


def test_picture(_, browser):
    """Chat data with open erasures, while a node is down. Its screenshot is docs/images/status-page.png."""
    with TemporaryCluster(*STEADY) as nodes:

        def delete(channel, reason, operator, **what):
            call(
                nodes,
                "POST",
                f"/v1/channels/2/{channel}/messages:batch",
                {"messages": [{"payload": "See you at 10", "from_uid": "ann"}] * 400},
            )
            return call(
                nodes, "POST", f"/v1/channels/2/{channel}/deletes", {"reason": reason, "operator": operator, **what}
            )

        call(nodes, "PUT", "/v1/consumers/search-index", {"channel_type": 2, "channel_prefix": "support-"})
        delete("dm-ann-ravi", "account closed", "privacy-team", start_seq=1, end_seq=312, erase=True)
        delete("team-backend", "leaked API key", "maria", seqs=[217], erase=True)
        delete("support-4711", "GDPR request", "privacy-team", start_seq=100, end_seq=200, erase=True)
        delete("town-square", "spam", "moderator", start_seq=340, end_seq=358)
        delete("support-5120", "card number", "jonas", seqs=[12, 14])
        retry(
            lambda: [e["purged_everywhere"] for e in call(nodes, "GET", "/v1/erasures")["erasures"]] == [True],
            60,
            "the purges",
        )
        backup = {"cluster_id": call(nodes, "GET", "/v1/cluster")["cluster_id"], "full": True}
        nodes.node(1).ask("POST", "/v1/admin/backup:confirm", backup, expect=204)
        kill_third(nodes)
        call(
            nodes,
            "POST",
            "/v1/messages:delete",
            {
                "from_uid": "ann",
                "erase": True,
                "salt": "1" * 32,
                "channel_prefix": "team-",
                "reason": "request 4712",
                "operator": "privacy-team",
            },
        )
        browser.resize(1100, 720)
        browser.go(nodes.node(1), "/ui/")
        shows(browser, "#erasures", "consumer search-index", "node 3 (node down)", "399 messages")
        shows(browser, "#totals", "size of the messages")
        wait_until(lambda: not re.search("nodes? [12]", browser.text("#erasures")), 60, "nodes 1 and 2 have purged")
        browser.shot("status-page")


def test_phone(nodes, _):
    """On a phone, in dark mode, the page is not wider than the screen."""
    with contextlib.ExitStack() as stack:
        browser = Browser(stack, 390, 844, dark=True)
        for view in ("overview", "slots", "deletes", "channels"):
            browser.go(nodes.node(1), "/ui/#" + view)
            soon(browser, "healthy", HAS, "#health", "healthy")
            if view == "deletes":
                shows(browser, "#deletes", "applied")
            wide = browser.run("return document.documentElement.scrollWidth")
            check(wide <= 390, f"{view} is {wide} wide")
            browser.shot("phone-" + view)
        check(browser.run("return matchMedia('(prefers-color-scheme: dark)').matches"), "dark mode is off")

        # An erasure that has done none of its three steps is the widest.
        open_fast(nodes, browser, "overview")
        browser.run(
            """window.change = (path, body) => {
              const waits = { waits_for: [{ consumer: "search" }], confirmed_everywhere: false };
              if (path === "/v1/erasures") body.erasures = [{ id: "1-2", started_at: 1, message_count: 1, ...waits }];
            }"""
        )
        shows(browser, "#erasures", "being applied", "not confirmed")
        right = browser.run(
            "return document.querySelector('#erasures .steps li:last-child').getBoundingClientRect().right"
        )
        check(right <= 390 - 12, f"the steps of an erasure reach to {right}")


def test_unreachable(nodes, browser):
    """When the node stops, the page reports it, and connects again later."""
    browser.go(nodes.node(3), "/ui/")
    soon(browser, "healthy", HAS, "#health", "healthy")
    nodes.node(3).kill()
    shows(browser, "#health", "The state of the cluster is unknown.")
    shows(browser, "#banner", "Node 3 does not respond", "The figures below are from")
    soon(browser, "old figures look old", "return getComputedStyle(document.querySelector('main')).opacity < 1")
    nodes.node(3).start().wait_ready()
    soon(browser, "the page reports the node as healthy", HAS, "#health", "healthy")
    soon(browser, "no banner", "return document.querySelector('#banner').hidden")


def test_proxy(nodes, browser):
    """Behind a proxy, the charts have the metrics of one node. The list of alarms says if it lacks a node."""
    browser.go(nodes.node(1), "/ui/")
    shows(browser, "#sampled", "of node 1")
    sampled = browser.run(
        """
        const count = state.samples.length;
        const next = (ms) => ({ ...state.samples.at(-1), at: state.samples.at(-1).at + ms });
        remember(next(POLL_MS), "2");
        const soon = [state.sampled, state.samples.length - count];
        remember(next(SAMPLED_SILENT_MS + 1), "2");
        return [...soon, state.sampled, state.samples.length]"""
    )
    check(sampled == ["1", 0, "2", 1], sampled)
    kill_third(nodes)
    shows(browser, "#alarms", "The nodes that answered have no alarms")
    nodes.node(3).start().wait_ready()


def test_no_leader(nodes, browser):
    """With one node of three, the page says that no slot has a leader, and shows what the node has."""
    browser.go(nodes.node(1), "/")
    nodes.node(2).kill()
    nodes.node(3).kill()
    shows(browser, "#health", "Not serving: no slot has a leader. Node 1 cannot reach nodes 2 and 3.")
    shows(browser, "#erasures", "leader")
    browser.shot("no-leader")
    browser.run("location.hash = '#channels/2/room-1'")
    soon(browser, "the reason why no messages are shown", HAS, "#channel", "leader")


TESTS = (
    test_overview,
    test_slots,
    test_click_during_an_update,
    test_addresses,
    test_times,
    test_gaps,
    test_strip,
    test_alarm,
    test_channels,
    test_delete_filter,
    test_deletes,
    test_erasures,
    test_rules,
    test_holds,
    test_user_job,
    test_edit,
    test_deleted_texts_leave,
    test_forgotten_name_leaves_after_pause,
    test_no_texts_without_updates,
    test_paging_after_deletes,
    test_one_request_fails,
    test_no_words_of_the_browser,
    test_missing_figures,
    test_theme_and_jobs,
    test_long_list_of_deletes,
    test_silence,
    test_phone,
    test_unreachable,
    test_proxy,
    test_no_leader,
) + ((test_picture,) if SHOTS else ())


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all({test.__name__: test for test in TESTS}, nodes_and_browser).finish())
