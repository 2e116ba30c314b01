// SPDX-License-Identifier: Apache-2.0
// The status page. It uses the public API of this node (see /openapi.json). It stores only a token, in this tab, and
// the theme. Text from the server is always inserted as text, never as HTML. Times are in UTC. The URL fragment says
// what is shown, so that it can be shared: #slots/5, #nodes/3, #channels/2/room-1 and #channels/2/room-1/from/100.
"use strict";

const POLL_MS = 2000;
const HISTORY = 90; // points per chart
const SAMPLES_MS = 61000; // how long samples of the metrics are kept
const SAMPLED_SILENT_MS = 20000; // after this time without a sample, the charts begin again with another node
const $ = (id) => document.getElementById(id);
const state = {
  view: "overview", words: [], paused: false, timer: 0, // words: the URL fragment's parts after the view
  cluster: null, slots: [], alarms: [], updated: 0, problem: null, asksConsumers: false,
  unreachable: [], sampled: null, samples: [], history: {}, // sampled: the node that the samples are from
  sent: new Map(),
  totals: null, totalsDue: 0, purged: new Map(), progress: new Map(),
};

// ---- requests ---------------------------------------------------------------------------------------
class Problem extends Error {
  constructor(status, body) {
    super((body && body.detail) || "status " + status);
    this.status = status;
    this.code = body && body.code;
  }
}

async function ask(path, options) {
  const headers = new Headers({ Accept: (options && options.accept) || "application/json" });
  const token = sessionStorage.getItem("lethe-token");
  if (token) headers.set("Authorization", "Bearer " + token);
  const abort = new AbortController();
  const timer = setTimeout(() => abort.abort(), 8000);
  try {
    const sent = options && options.post ? { method: "POST", body: JSON.stringify(options.post) } : {};
    if (sent.body) headers.set("Content-Type", "application/json");
    const reply = await fetch(path, { ...sent, headers, signal: abort.signal, cache: "no-store" });
    if (reply.ok && options && options.asFile) return await reply.blob();
    const isJson = (reply.headers.get("Content-Type") || "").includes("json");
    const body = isJson ? await reply.json() : await reply.text();
    if (!reply.ok) throw new Problem(reply.status, isJson ? body : null);
    return options && options.withNode ? { body, node: reply.headers.get("Lethe-Node") } : body;
  } finally {
    clearTimeout(timer);
  }
}

// ---- drawing --------------------------------------------------------------------------------------
function el(tag, attributes, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes || {})) {
    if (name === "on") for (const [event, f] of Object.entries(value)) node.addEventListener(event, f);
    else if (value === true) node.setAttribute(name, "");
    else if (value !== false && value !== null && value !== undefined) node.setAttribute(name, value);
  }
  for (const child of children.flat())
    if (child !== null && child !== undefined) node.append(child);
  return node;
}

function svg(tag, attributes, ...children) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes || {})) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

// Replaces the contents of element `id`. Keeps the focus on the element with the same data-key.
function fill(id, ...nodes) {
  const place = $(id), focused = document.activeElement;
  const key = focused && place.contains(focused) ? focused.dataset.key : null;
  place.replaceChildren(...nodes.flat().filter((node) => node !== null));
  if (key) {
    const again = [...place.querySelectorAll("[data-key]")].find((node) => node.dataset.key === key);
    if (again) again.focus({ preventScroll: true });
  }
}

const empty = (text) => el("p", { class: "empty" }, text);

function table(columns, rows, none) {
  if (rows.length === 0) return empty(none);
  return el("table", {},
    el("thead", {}, el("tr", {}, columns.map((c) => el("th", { scope: "col", class: c.class }, c.name)))),
    el("tbody", {}, rows.map((row) => el("tr", {}, columns.map((c) => {
      const value = c.of(row);
      return value instanceof Node && value.tagName === "TD" ? value : el("td", { class: c.class }, value);
    })))));
}

const count = (n) => n === null ? "unknown" : Number(n).toLocaleString("en").replaceAll(",", "\u202f");
function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let i = 0;
  while (n >= 1024 && i < units.length - 1) { n /= 1024; i++; }
  return (i === 0 ? n : n.toFixed(n < 10 ? 1 : 0)) + " " + units[i];
}
const rate = (n) => n >= 1000 ? count(Math.round(n)) : n.toFixed(n < 10 ? 1 : 0);
function time(ms) { // in UTC; the date only if it is not today
  const [date, clock] = new Date(ms).toISOString().slice(0, 19).split("T");
  return date === new Date().toISOString().slice(0, 10) ? clock : date + " " + clock;
}
function ago(ms) {
  if (ms < 1000) return ms + " ms";
  if (ms < 120000) return Math.round(ms / 1000) + " s";
  return ms < 7200000 ? Math.round(ms / 60000) + " min" : Math.round(ms / 3600000) + " h";
}
const counted = (n, word) => [count(n), word + (n === 1 ? "" : "s")];
const plural = (n, word) => counted(n, word).join(" ");

// ---- metrics ---------------------------------------------------------------------------
// Parses /metrics and sums each metric over all labels. Also sums the 5xx replies, and the latency buckets by bound.
// Tails are left out of the latencies, because they last as long as the client wants. The prefix of the names is
// configurable, so it is derived from a known metric.
function parseMetrics(text) {
  const sums = new Map(), durations = new Map();
  const add = (map, key, value) => map.set(key, (map.get(key) || 0) + value);
  for (const line of text.split("\n")) {
    if (line === "" || line[0] === "#") continue;
    const end = line.search(/[{ ]/), space = line.lastIndexOf(" ");
    const name = line.slice(0, end), value = Number(line.slice(space + 1));
    if (!Number.isFinite(value)) continue;
    const limit = /le="([^"]+)"/.exec(line);
    if (!limit) add(sums, name, value);
    else if (name.endsWith("http_request_seconds_bucket") && !line.includes('route="tail"'))
      add(durations, limit[1] === "+Inf" ? Infinity : Number(limit[1]), value);
    if (name.endsWith("http_requests_total") && line.includes('code="5xx"')) add(sums, name + ":5xx", value);
  }
  const known = [...sums.keys()].find((name) => name.endsWith("messages_appended_total"));
  const prefix = known ? known.slice(0, -"messages_appended_total".length) : "";
  return { at: performance.now(), durations, get: (name) => sums.get(prefix + name) };
}

// of: a function that returns the value since the last sample, or null if it is unknown
const CHARTS = [
  { key: "appends", title: "Messages sent", unit: "/s", of: perSecond("messages_appended_total") },
  { key: "deleted", title: "Messages deleted", unit: "/s", of: perSecond("messages_deleted_total") },
  { key: "reads", title: "Reads", unit: "/s", of: perSecond("reads_total") },
  { key: "fsync", title: "Log sync", unit: "ms", of: mean("fsync_seconds", 1000) },
  { key: "commit", title: "Commit time", unit: "ms", of: mean("commit_seconds", 1000) },
  { key: "peer", title: "Sent to other nodes", unit: "/s", of: perSecond("peer_sent_bytes_total"), text: bytes },
];

// The growth of a counter over the last `back` samples; null if it is unknown.
function difference(name, back = 1) {
  const now = state.samples.at(-1).get(name), before = state.samples.at(-1 - back).get(name);
  return now === undefined || before === undefined || now < before ? null : now - before;
}
function perSecond(name) {
  return () => {
    const change = difference(name);
    return change === null ? null : change * 1000 / (state.samples.at(-1).at - state.samples.at(-2).at);
  };
}
function mean(name, scale) {
  return () => {
    const times = difference(name + "_count"), sum = difference(name + "_sum");
    return !times || sum === null ? null : sum * scale / times;
  };
}

// Adds a sample. Behind a proxy, each reply can come from another node, and the counters of two nodes must not be mixed.
function remember(metrics, node) {
  if (node !== state.sampled) {
    if (state.sampled !== null && metrics.at - state.samples.at(-1).at < SAMPLED_SILENT_MS) return;
    Object.assign(state, { sampled: node, samples: [], history: {} });
    $("sampled").textContent = node === null ? "" : "of node " + node;
  }
  state.samples.push(metrics);
  while (state.samples.length > 2 && metrics.at - state.samples[0].at > SAMPLES_MS) state.samples.shift();
  if (state.samples.length < 2) return;
  for (const chart of CHARTS) {
    const points = state.history[chart.key] || (state.history[chart.key] = []);
    points.push(chart.of());
    if (points.length > HISTORY) points.shift();
  }
}

// Returns the figures for free disk space, and for errors and the 99th percentile of latency since the oldest sample.
function service() {
  const now = state.samples.at(-1), back = state.samples.length - 1;
  const free = now.get("disk_free_bytes"), total = now.get("disk_total_bytes");
  const facts = [[free === undefined || !total ? "unknown" : bytes(free), "free disk space" + (total ? " of " + bytes(total) : "")]];
  const requests = back > 0 ? difference("http_requests_total", back) : null;
  if (!requests) return facts.concat([["–", "errors in the last minute"]]);
  const errors = difference("http_requests_total:5xx", back) || 0;
  const limits = [...now.durations.keys()].sort((a, b) => a - b);
  const grown = (limit) => now.durations.get(limit) - (state.samples[0].durations.get(limit) || 0);
  const limit = limits.find((one) => grown(one) >= 0.99 * grown(Infinity));
  return facts.concat([
    [(100 * errors / requests).toFixed(errors ? 2 : 0) + " %", "errors in " + plural(requests, "request") + " of the last minute"],
    [limit === undefined ? "–" : limit === Infinity ? "> " + ago(1000 * limits.at(-2)) : "≤ " + (1000 * limit < 1000 ? +(1000 * limit).toFixed(2) + " ms" : limit + " s"),
      "for 99 % of them"]]);
}

function spark(points, label) {
  const top = Math.max(...points, 1e-9), step = 100 / (HISTORY - 1), from = HISTORY - points.length;
  const line = points.map((p, i) => (i ? "L" : "M") + ((from + i) * step).toFixed(2) + " " + (38 - 36 * p / top).toFixed(2)).join("");
  const area = line + "L100 40L" + (from * step).toFixed(2) + " 40Z";
  return svg("svg", { class: "spark", viewBox: "0 0 100 40", preserveAspectRatio: "none", role: "img", "aria-label": label },
    svg("path", { class: "area", d: area }), svg("path", { d: line }));
}

function drawCharts() {
  fill("charts", CHARTS.map((chart) => {
    const points = state.history[chart.key] || [];
    const last = points.length ? points[points.length - 1] : null;
    const shown = last === null ? "–" : chart.text ? chart.text(last) + chart.unit
      : chart.unit === "ms" ? last.toFixed(2) + " ms" : rate(last) + " " + chart.unit;
    return el("div", { class: "card plain" }, el("h4", {}, chart.title),
      el("div", { class: "big" }, shown),
      points.length > 1 ? spark(points, chart.title + ", the last " + ago(points.length * POLL_MS)) : null);
  }));
}

// ---- overview ---------------------------------------------------------------------------------------
const LAG_WORTH_SHOWING = 1000;
const BACKUP_OLD_MS = 25 * 3600000; // as in the alert LetheBackupOld
const SLOT_STATES = {
  ok: ["ok", "all replicas up to date"], busy: ["busy", "a replica is receiving a delta or a full copy"],
  slow: ["slow", "a replica lags"], warn: ["warn", "a replica is down or missing"],
  odd: ["odd", "replicas differ"], bad: ["bad", "no leader"], none: ["none", "unknown: the leader did not answer"],
};

function slotState(slot) {
  if (slot.leader === 0) return "bad";
  if (slot.undecided || slot.replica_state === "quarantined" ||
    slot.replicas.some((r) => r.checked === "diverged")) return "odd";
  if (slot.view !== "leader") return "none";
  if (slot.replicas.some((r) => r.state === "down")) return "warn";
  if (slot.replicas.some((r) => r.state === "delta" || r.state === "full")) return "busy";
  if (slot.replicas.some((r) => r.state === "probe" || r.lag > LAG_WORTH_SHOWING)) return "slow";
  return slot.degraded ? "warn" : "ok";
}

// Shows the overall health, by the same rule as `lethectl status`.
function drawHealth() {
  const slots = state.cluster.slots, degraded = Math.max(slots.degraded, state.slots.filter((s) => s.degraded).length), nodesIn = (name) => state.cluster.nodes.filter((n) => n.state === name).length;
  const down = nodesIn("down"), draining = nodesIn("draining");
  const odd = state.slots.filter((s) => slotState(s) === "odd").length, alarms = state.alarms.length;
  const [text, level] = slots.with_leader < slots.total ? [plural(slots.total - slots.with_leader, "slot") + " without a leader", "bad"]
    : odd ? [plural(odd, "slot") + " with different replicas", "bad"]
      : alarms ? [plural(alarms, "alarm"), "bad"] : down ? [plural(down, "node") + " down", "warn"]
        : state.unreachable.length ? [plural(state.unreachable.length, "node") + " not answering", "warn"]
          : degraded ? [plural(degraded, "slot") + " degraded", "warn"]
            : draining ? [plural(draining, "node") + " draining", "warn"] : ["healthy", "ok"];
  $("health").textContent = text;
  $("health").className = "pill " + level;
  // hide the default id
  $("cluster-id").textContent = state.cluster.cluster_id === "lethe" ? "" : state.cluster.cluster_id;
  $("served").textContent = "Lethe " + state.cluster.version + ", served by node " + state.cluster.served_by + ".";
}

const facts = (list) => list.map(([value, name, isBad]) => el("div", { class: "fact" + (isBad ? " bad" : "") }, el("b", {}, value), el("span", {}, name)));

function nodeCard(node) {
  return el("div", { class: "card " + (node.state === "up" ? "ok" : node.state === "down" ? "bad" : "warn") },
    el("h4", {}, el("a", { href: "#nodes/" + node.id, "data-key": "node-" + node.id }, "Node " + node.id), el("span", { class: "muted" }, node.state + (node.self ? ", this page" : ""))),
    el("dl", {},
      el("dt", {}, "name"), el("dd", {}, node.name || "none"),
      ...(node.refused ? [el("dt", {}, "refused"), el("dd", {}, node.refused)] : []),
      el("dt", {}, "leads"), el("dd", {}, count(node.leaders) + " of " + plural(node.slots, "slot")),
      el("dt", {}, "HTTP"), el("dd", {}, node.http_address || "unknown"),
      el("dt", {}, "peer address"), el("dd", {}, node.address),
      el("dt", {}, "version"), el("dd", {}, node.version || "unknown"),
      el("dt", {}, "last contact"), el("dd", {}, node.self ? "–" : node.last_contact_ms === null ? "never" : ago(node.last_contact_ms) + " ago")));
}

// Sorts all slots and replicas by their state. Only the leader of a slot knows how far the others are.
function judge() {
  const found = { total: 0, current: 0, leaderless: [], unseen: [], missing: [], behind: [], down: new Map() };
  for (const node of state.cluster.nodes) found.total += node.slots;
  for (const slot of state.slots) {
    if (slot.leader === 0) { found.leaderless.push(slot.slot); continue; }
    if (slot.view !== "leader") { found.unseen.push(slot.slot); continue; }
    if (slot.degraded && slotState(slot) === "warn" && slot.replicas.every((r) => r.state !== "down")) found.missing.push(slot.slot);
    for (const replica of slot.replicas)
      if (replica.state === "replicate" && replica.lag <= LAG_WORTH_SHOWING) found.current++;
      else if (replica.state === "down") found.down.set(replica.node, 1 + (found.down.get(replica.node) || 0));
      else found.behind.push({ slot, replica });
  }
  return found;
}

// Updates the totals of the overview. Counting reads every channel, so it is repeated only after 30 s, or after 100
// times its duration if that is longer.
async function updateTotals() {
  const began = performance.now();
  if (began < state.totalsDue) return;
  state.totalsDue = Infinity;
  const unknown = (name) => (problem) => [["unknown", name + ": " + problem.message]];
  const stored = await ask("/v1/messages:count", { post: { all: true } }).then(
    (found) => [counted(found.messages, "message"), [bytes(found.bytes), "size of the messages"]], unknown("messages"));
  state.totalsDue = performance.now() + Math.max(30000, 100 * (performance.now() - began));
  state.totals = stored.concat(await oldestUnpurged().catch(unknown("oldest unpurged delete")));
  drawOverview();
}

function drawOverview() {
  const { nodes, slots, copies, last_backup: backup } = state.cluster, found = judge();
  const sum = (f) => state.slots.reduce((total, slot) => total + f(slot), 0), up = nodes.filter((n) => n.state === "up").length;
  fill("facts", facts([
    [count(up) + " of " + count(nodes.length), "nodes up", up < nodes.length],
    [count(slots.with_leader) + " of " + count(slots.total), "slots with a leader", slots.with_leader < slots.total],
    [count(found.current) + " of " + count(found.total), found.leaderless.length + found.unseen.length ? "replicas known to be up to date" : "replicas up to date", found.current < found.total],
    [count(copies.up) + " of " + count(copies.wanted), copies.up < copies.wanted ? "copies up in the weakest slot" : "copies up in every slot", copies.up < copies.wanted],
    backup ? [ago(backup.age_ms), "since the last backup", backup.age_ms > BACKUP_OLD_MS] : ["never", "backed up", true]]));
  fill("totals", facts([...(state.totals || [["–", "messages"]]),
  counted(sum((s) => s.channels), "channel"), counted(sum((s) => s.delete_log_count), "delete record")]));
  fill("service", facts(service()));
  fill("nodes", nodes.map(nodeCard));
  drawCharts();
  drawReplicas(found);
}

// Bytes per second since the last update, per slot and node.
function rateOf(slot, replica) {
  const key = slot.slot + "/" + replica.node, now = performance.now(), before = state.sent.get(key), t = replica.transfer;
  if (!t) { state.sent.delete(key); return null; }
  state.sent.set(key, { bytes: t.bytes, at: now });
  return before && t.bytes >= before.bytes && now > before.at ? 1000 * (t.bytes - before.bytes) / (now - before.at) : null;
}

const slotLinks = (slots) => slots.slice(0, 8).flatMap((slot, i) => [i ? ", " : "", el("a", { href: "#slots/" + slot }, String(slot))])
  .concat(slots.length > 8 ? " and " + (slots.length - 8) + " more" : "");

function drawReplicas(found) {
  const lines = [];
  if (found.leaderless.length)
    lines.push([plural(found.leaderless.length, "slot") + " without a leader cannot be written: ", ...slotLinks(found.leaderless)]);
  if (found.unseen.length)
    lines.push(["The replicas of " + plural(found.unseen.length, "slot") + " are unknown, because the leader did not answer: ", ...slotLinks(found.unseen)]);
  if (found.missing.length)
    lines.push([plural(found.missing.length, "slot") + " with a missing replica: ", ...slotLinks(found.missing)]);
  for (const node of state.cluster.nodes) {
    const link = el("a", { href: "#nodes/" + node.id }, "Node " + node.id), unreached = found.down.get(node.id) || 0;
    if (node.state === "down" && node.slots)
      lines.push([link, " is down: its " + plural(node.slots, "replica") + " may lack messages and deletes."]);
    else if (unreached)
      lines.push([link, " does not answer the leaders of " + plural(unreached, "slot") + ": its replicas there may lack messages and deletes."]);
  }
  if (lines.length + found.behind.length === 0) { fill("replicas", empty("All replicas are up to date.")); return; }
  fill("replicas", el("ul", {}, lines.map((line) => el("li", {}, line))), found.behind.length === 0 ? null : el("div", { class: "scroll" }, table([
    { name: "Slot", class: "num", of: (r) => r.slot.slot },
    { name: "Node", class: "num", of: (r) => r.replica.node },
    { name: "Mode", of: (r) => r.replica.state },
    { name: "Lag", class: "num", of: (r) => r.replica.lag === null ? "unknown" : count(r.replica.lag) + " entries" },
    {
      name: "Progress", of: (r) => {
        const t = r.replica.transfer;
        if (!t || !t.total_bytes) return "";
        const bar = el("progress", { max: 100, "aria-label": "slot " + r.slot.slot + " to node " + r.replica.node });
        bar.value = Math.min(100, 100 * t.bytes / t.total_bytes);
        return bar;
      }
    },
    { name: "Sent", class: "num", of: (r) => r.replica.transfer ? bytes(r.replica.transfer.bytes) : "" },
    { name: "Rate", class: "num", of: (r) => { const rate = rateOf(r.slot, r.replica); return rate === null ? "" : bytes(rate) + "/s"; } },
    { name: "Time left", class: "num", of: (r) => r.replica.transfer && r.replica.transfer.eta_ms ? ago(r.replica.transfer.eta_ms) : "" },
  ], found.behind, "")));
}

// A node with its replicas, as the leaders of the slots know them.
function drawNode() {
  const node = state.cluster.nodes.find((one) => String(one.id) === state.words[0]);
  if (!node) { fill("node", empty("There is no node " + (state.words[0] || "") + ".")); return; }
  const rows = state.slots.flatMap((slot) => slot.replicas.filter((r) => r.node === node.id).map((replica) => ({ slot, replica })));
  fill("node", el("h2", {}, "Node " + node.id), el("div", { class: "cards" }, nodeCard(node)), el("h3", {}, "Replicas"),
    el("div", { class: "scroll" }, table([
      { name: "Slot", class: "num", of: (r) => el("a", { href: "#slots/" + r.slot.slot }, String(r.slot.slot)) },
      { name: "Role", of: (r) => r.replica.role }, { name: "State", of: (r) => r.replica.state },
      { name: "Stored", class: "num", of: (r) => count(r.replica.match_index) },
      { name: "Lag", class: "num", of: (r) => count(r.replica.lag) },
    ], rows, "Its replicas are unknown.")));
}

// Names the nodes whose items a list lacks.
const leftOut = (unreachable) => unreachable.map((one) => empty("Node " + one.node + " is left out: " + one.detail + "."));

async function drawAlarms() {
  try {
    const { alarms, unreachable } = await ask("/v1/alarms");
    fill("alarms", table([
      { name: "Alarm", of: (a) => a.id },
      { name: "Slots", of: (a) => a.slots.join(", ") },
      { name: "Since (UTC)", of: (a) => a.raised_at || a.since ? time(a.raised_at || a.since) : "" },
      { name: "Detail", class: "wrap", of: (a) => a.detail || a.text || "" },
    ], alarms, unreachable.length ? "The nodes that answered have no alarms." : "No alarms."), leftOut(unreachable));
  } catch (problem) {
    fill("alarms", empty(problem.code === "not_supported" ? "This version has no alarms." : problem.message));
  }
}

// ---- slots --------------------------------------------------------------------------------------------
function drawSlots() {
  if (!$("slot-legend").childElementCount)
    fill("slot-legend", Object.values(SLOT_STATES).map(([name, text]) => el("li", { class: name + "-bg" }, text)));
  fill("slot-grid", state.slots.map((slot) => {
    const [name, text] = SLOT_STATES[slotState(slot)];
    return el("button", {
      type: "button", class: "tile " + name, "data-key": "slot-" + slot.slot,
      "aria-expanded": String(state.words[0] === String(slot.slot)),
      "aria-label": "Slot " + slot.slot + ": " + text + "; leader " + (slot.leader || "none"),
      on: { click: () => { location.hash = state.words[0] === String(slot.slot) ? "#slots" : "#slots/" + slot.slot; } },
    }, el("b", {}, String(slot.slot)), slot.leader ? "node " + slot.leader : "none");
  }));
  const slot = state.slots.find((s) => String(s.slot) === state.words[0]);
  if (!slot) { fill("slot-detail"); return; }
  fill("slot-detail",
    el("h3", {}, "Slot " + slot.slot + ": " + SLOT_STATES[slotState(slot)][1]),
    slot.view === "local" ? el("p", { class: "muted" }, "The leader did not answer. This is the view of this node.") : null,
    el("div", { class: "cards" },
      el("div", { class: "card plain" }, el("h4", {}, "Log"), el("dl", {},
        el("dt", {}, "term"), el("dd", {}, count(slot.term)),
        el("dt", {}, "entries"), el("dd", {}, count(slot.first_index) + " to " + count(slot.last_index)),
        el("dt", {}, "committed"), el("dd", {}, count(slot.commit_index)),
        el("dt", {}, "size"), el("dd", {}, bytes(slot.log_bytes)))),
      el("div", { class: "card plain" }, el("h4", {}, "Delete log"), el("dl", {},
        el("dt", {}, "records"), el("dd", {}, count(slot.delete_log_count)),
        el("dt", {}, "complete above"), el("dd", {}, count(slot.delete_log_floor)),
        el("dt", {}, "channels"), el("dd", {}, count(slot.channels)))),
      el("div", { class: "card plain" }, el("h4", {}, "Digest"), el("dl", {},
        el("dt", {}, "at index"), el("dd", {}, count(slot.digest_index)),
        el("dt", {}, "value"), el("dd", {}, slot.digest)))),
    el("h3", {}, "Replicas"),
    el("div", { class: "scroll" }, table([
      { name: "Node", class: "num", of: (r) => el("a", { href: "#nodes/" + r.node }, String(r.node)) }, { name: "Role", of: (r) => r.role },
      { name: "State", of: (r) => r.state },
      { name: "Stored", class: "num", of: (r) => count(r.match_index) },
      { name: "Applied", class: "num", of: (r) => count(r.applied_index) },
      { name: "Lag", class: "num", of: (r) => count(r.lag) },
      { name: "Last comparison", of: (r) => r.checked + (r.checked_index ? " at " + count(r.checked_index) : "") },
    ], slot.replicas, "The replicas are unknown.")));
}

function moveInGrid(event) {
  const tiles = [...$("slot-grid").children], at = tiles.indexOf(document.activeElement);
  if (at < 0) return;
  const top = tiles[0].offsetTop, wide = tiles.findIndex((tile) => tile.offsetTop !== top);
  const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: wide < 0 ? 0 : -wide, ArrowDown: wide < 0 ? 0 : wide }[event.key];
  if (step === undefined) return;
  event.preventDefault();
  const to = tiles[at + step];
  if (to) to.focus();
}

// ---- deletes --------------------------------------------------------------------------------------------
const DELETES_SHOWN = 25;

// Returns the newest deletes of all slots, from the longest period that fits into one reply.
async function newestDeletes(filter = "limit=1000") {
  for (const [hours, since] of [["-8760h", "year"], ["-720h", "30 days"], ["-24h", "24 h"], ["-1h", "hour"], ["-5m", "5 min"], ["-30s", "30 s"], ["-5s", "5 s"]]) {
    const reply = await ask("/v1/deletes?" + filter + "&since=" + hours);
    if (!reply.more || hours === "-5s")
      return { since, more: reply.more, deletes: reply.deletes.sort((a, b) => b.deleted_at - a.deleted_at || b.log_index - a.log_index) };
  }
}

function messagesText(records) {
  if (records.length === 1 && records[0].replaced_version) return "edit of version " + records[0].replaced_version;
  return count(records.reduce((sum, record) => sum + record.deleted_count, 0));
}

function rangesText(record) {
  const texts = record.ranges.slice(0, 4).map(({ start_seq: start, end_seq: end }) => start === end ? String(start) : start + "–" + end);
  return texts.join(", ") + (record.ranges.length > 4 ? " and " + (record.ranges.length - 4) + " more" : "");
}

// Returns the time of the oldest delete that a replica has not purged, in the form that facts() takes. A slot purges
// its deletes in the order of its log, so a binary search finds the first one. state.purged remembers how far each slot
// is known to be purged.
async function oldestUnpurged() {
  const found = await newestDeletes(), open = new Map();
  for (const record of found.deletes.sort((a, b) => a.log_index - b.log_index))
    if (record.log_index > (state.purged.get(record.slot) || 0)) open.set(record.slot, [...(open.get(record.slot) || []), record]);
  let oldest = Infinity;
  for (const [slot, records] of open) {
    let low = 0, high = records.length;
    while (low < high && records[low].deleted_at < oldest) {
      const middle = (low + high) >> 1;
      if ((await ask("/v1/deletes/" + records[middle].delete_id)).purged_everywhere) {
        state.purged.set(slot, records[middle].log_index);
        low = middle + 1;
      } else high = middle;
    }
    if (low < records.length) oldest = Math.min(oldest, records[low].deleted_at);
  }
  const scope = found.since === "year" ? "" : " (only " + (found.more ? "some " : "") + "deletes of the last " + found.since + " were checked)";
  return [[oldest === Infinity ? "none" : time(oldest) + " UTC", "oldest unpurged delete" + scope]];
}

// The progress of a delete or a job is {applied, purged, confirmed, waits}: which steps are done, and texts that say
// what the remaining steps wait for.
const STEPS = ["applied", "purged", "confirmed"];
const consumersOf = (status) => status.confirmed_everywhere === null ? ["slot 0, which has the list of consumers"]
  : (status.consumers || []).filter((consumer) => consumer.state === "pending").map((consumer) => "consumer " + consumer.name);

// Groups [node, reason] pairs into texts like "node 3 (node down)" and "nodes 1, 2 (next purge)".
function nodesByReason(pairs) {
  const nodes = new Map();
  for (const [node, reason] of pairs) nodes.set(reason, (nodes.get(reason) || new Set()).add(node));
  return [...nodes].map(([reason, ids]) =>
    (ids.size === 1 ? "node " : "nodes ") + [...ids].sort((a, b) => a - b).join(", ") + " (" + reason.replaceAll("_", " ") + ")");
}

async function progressOfDelete(id) {
  const status = await ask("/v1/deletes/" + id), purged = status.purged_everywhere, applied = purged || status.applied_everywhere;
  const late = status.replicas.filter((replica) => replica.state !== "purged" && (applied || replica.state !== "applied"));
  const reasonOf = (replica) => replica.blocked_by.join(", ") || (replica.state === "applied" ? "next purge" : replica.state);
  return {
    applied, purged, confirmed: status.confirmed_everywhere,
    waits: nodesByReason(late.map((replica) => [replica.node, reasonOf(replica)])).concat(consumersOf(status))
  };
}

async function progressOfJob(job) {
  const applied = job.state === "done", status = await ask("/v1/jobs/" + job.id + (applied ? "?wait_for=purged&wait=1ms" : ""));
  const late = status.items.flatMap((item) => item.nodes).filter((node) => node.result === "pending" && node.reason);
  return {
    messages: status.messages, applied, purged: status.purged_everywhere, confirmed: status.confirmed_everywhere,
    waits: [...nodesByReason(late.map((node) => [node.node, node.reason])), (status.detail || "").replace(/^waits for /, ""), ...consumersOf(status)].filter(Boolean)
  };
}

// Returns the progress of each item, as a map by id. Each costs a request, so state.progress caches it: for a minute
// once all steps are done, otherwise long enough to keep below about 15 requests per second.
async function progressOfAll(items, idOf, progressOf) {
  for (const [id, progress] of state.progress) if (performance.now() > progress.expires) state.progress.delete(id);
  return new Map(await Promise.all(items.map(async (item) => {
    const id = idOf(item);
    const progress = state.progress.get(id) || await progressOf(item).catch((problem) => ({ waits: ["unknown: " + problem.message] }));
    progress.expires ??= performance.now() + (STEPS.every((step) => progress[step]) ? 60000 : 70 * items.length);
    state.progress.set(id, progress);
    return [id, progress];
  })));
}

function stepsOf(progress) {
  const next = STEPS.findIndex((step) => !progress[step]), done = next < 0 ? STEPS.length : next;
  return el("ol", { class: "steps" }, STEPS.map((step, i) => el("li", {
    class: i < done ? "done" : i === done ? "next" : "later",
    "aria-label": (i < done ? "" : "not yet ") + step
  }, step)));
}

async function saveCertificate(list, id) {
  const address = URL.createObjectURL(await ask(list + id + "/certificate", { asFile: true }));
  el("a", { href: address, download: "certificate-" + id + ".json" }).click();
  setTimeout(() => URL.revokeObjectURL(address), 60000);
}

const certificateButton = (list, id, progress) => !progress.purged ? "" : el("button", {
  type: "button", class: "small", "data-key": "save-" + id,
  "aria-label": "Download the certificate of " + id, on: { click: () => saveCertificate(list, id).catch(complain) }
}, "Download");

// Returns a sentence about the deleted messages that this node has not purged yet. After a restart, their number and
// size can be unknown.
function filesText() {
  if (state.samples.length === 0) return "";
  const now = state.samples.at(-1), messages = now.get("erasure_pending_messages"), size = now.get("erasure_pending_bytes");
  if (messages === 0) return "";
  return " The files of node " + state.sampled + " still have " + (messages === undefined ? "an unknown number of deleted messages" :
    plural(messages, "deleted message") + (size === undefined ? "" : " (" + bytes(size) + ")")) + ", which it removes by erasure.deadline.";
}

// Draws the consumers. The request needs a leader in every slot and can be slow, so the caller does not await it.
async function drawConsumers() {
  if (state.asksConsumers) return;
  state.asksConsumers = true;
  try {
    const { consumers } = await ask("/v1/consumers");
    fill("consumers", table([
      { name: "Consumer", of: (c) => c.name },
      { name: "Channels", of: (c) => (c.channel_type ?? "*") + "/" + (c.channel_prefix ?? "") + "*" },
      { name: "Deletes", of: (c) => c.state === "pending" ? "pending for " + ago(c.lag_ms) : "confirmed" },
      { name: "Last update (UTC)", of: (c) => time(c.updated_at) },
    ], consumers, "No consumers."));
  } catch (problem) {
    fill("consumers", empty(problem.message));
  } finally {
    state.asksConsumers = false;
  }
}

async function drawDeletes() {
  drawConsumers();
  const found = await newestDeletes(), shown = found.deletes.slice(0, DELETES_SHOWN);
  const progressById = await progressOfAll(shown, (d) => d.delete_id, (d) => progressOfDelete(d.delete_id));
  const progressOf = (d) => progressById.get(d.delete_id);
  $("deletes-note").textContent = shown.length === 0 ? "" :
    "The newest " + count(shown.length) + " of " + (found.more ? "more than " : "") + plural(found.deletes.length, "delete") +
    " in the last " + found.since + "." + filesText();
  const twoLines = (first, second) => el("div", {}, first, el("div", { class: "muted" }, second));
  fill("deletes", table([
    { name: "Delete", of: (d) => twoLines(d.delete_id, time(d.deleted_at) + " UTC") },
    {
      name: "Messages", class: "wrap", of: (d) => twoLines(channelLink(d),
        (d.replaced_version ? messagesText([d]) : plural(d.deleted_count, "message")) + ", seq " + rangesText(d))
    },
    { name: "Reason", class: "wrap", of: (d) => twoLines(d.reason || "–", d.operator) },
    { name: "State", of: (d) => stepsOf(progressOf(d)) },
    { name: "Waits for", class: "wrap", of: (d) => progressOf(d).waits.map((text) => el("div", {}, text)) },
    { name: "Certificate", of: (d) => certificateButton("/v1/deletes/", d.delete_id, progressOf(d)) },
  ], shown, "No deletes in the last year."));
}

// ---- channels -----------------------------------------------------------------------------------------------
const nameOf = (channel) => encodeURIComponent(channel.channel_type) + "/" + encodeURIComponent(channel.channel_id);
const pathOf = (channel) => "/v1/channels/" + nameOf(channel);
const hashOf = (channel) => "#channels/" + nameOf(channel);
const channelLink = (channel) => el("a", { href: hashOf(channel) }, channel.channel_type + "/" + channel.channel_id);

async function drawRules() {
  try {
    const { rules } = await ask("/v1/retention");
    fill("rules", table([
      { name: "Rule", of: (r) => r.name },
      { name: "Channels", of: (r) => (r.channel_type ?? "*") + "/" + (r.channel_prefix ?? "") + "*" },
      ...[["Age", "max_age"], ["Messages", "max_messages"], ["Bytes", "max_bytes"], ["Idle time", "max_idle"]].map(
        ([name, limit]) => ({ name, of: (r) => String(r[limit] ?? "no limit") })),
    ], rules, "No rules. Messages without a ttl stay, unless their channel has limits of its own."));
  } catch (problem) {
    fill("rules", empty(problem.message));
  }
}

function holdState(hold) {
  if (hold.complete === null) return "unknown: a slot cannot be read";
  return hold.complete ? "in force" : "incomplete: some slots lack it";
}

async function drawHolds() {
  try {
    const { holds } = await ask("/v1/admin/holds");
    fill("holds", table([
      { name: "Hold", of: (h) => h.name },
      { name: "Channels", of: (h) => (h.channel_type ?? "*") + "/" + (h.channel_id ?? (h.channel_prefix ?? "") + "*") },
      { name: "State", of: holdState },
      { name: "Since (UTC)", of: (h) => time(h.set_at) },
      { name: "Operator", of: (h) => h.operator ?? "" },
      { name: "Reason", class: "wrap", of: (h) => h.reason },
    ], holds, "No legal holds."));
  } catch (problem) {
    fill("holds", empty(problem.status === 403 ? "Only the role admin sees the list of holds." : problem.message));
  }
}

async function findChannels() {
  drawRules();
  drawHolds();
  const query = new URLSearchParams({ limit: "100" });
  if ($("prefix").value) query.set("channel_prefix", $("prefix").value);
  if ($("type").value) query.set("channel_type", $("type").value);
  try {
    const found = await ask("/v1/channels?" + query);
    fill("channel-list", found.channels.length === 0 ? empty(query.size > 1 ? "No matching channels." : "There are no channels yet.") :
      el("ul", { class: "list" }, found.channels.map((channel) => el("li", {}, el("a", {
        href: hashOf(channel), "data-key": hashOf(channel),
        "aria-current": location.hash.startsWith(hashOf(channel)) ? "true" : false,
      }, el("span", { class: "name" }, channel.channel_type + "/" + channel.channel_id),
        el("span", { class: "muted" }, (channel.held ? "held, " : "") + count(channel.message_count))))),
      ), found.more ? el("p", { class: "muted" }, "Only the first 100 are shown. Enter more of the name.") : null);
  } catch (problem) {
    fill("channel-list", empty(problem.message));
  }
}

function decodePayload(message) {
  if (message.payload_encoding === "json") return JSON.stringify(message.payload, null, 1);
  if (message.payload_encoding !== "base64") return String(message.payload);
  const raw = atob(message.payload), data = Uint8Array.from(raw, (c) => c.charCodeAt(0));
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(data);
    if (!/[\u0000-\u0008\u000e-\u001f]/.test(text)) return text;
  } catch (_) { /* not text, so show the bytes */ }
  return [...data.slice(0, 256)].map((b) => b.toString(16).padStart(2, "0")).join(" ") + (data.length > 256 ? " …" : "");
}

// Returns a function that maps a seq to its x coordinate in a picture 1000 wide. Skipped ranges get a fixed width: a
// restore skips a million seqs, beside which nothing else could be seen.
function placeOf(info) {
  const gap = Math.min(40, 300 / Math.max(1, info.skipped.length));
  const skipped = (seq, { start_seq: start, end_seq: end }) => Math.min(Math.max(0, seq - start), end - start + 1);
  const sum = (f) => info.skipped.reduce((total, range) => total + f(range), 0);
  const used = (seq) => seq - 1 - sum((range) => skipped(seq, range));
  const wide = (1000 - gap * info.skipped.length) / Math.max(1, used(info.last_seq + 1));
  return (seq) => wide * used(seq) + gap * sum((range) => skipped(seq, range) / (range.end_seq - range.start_seq + 1));
}

function strip(info, ranges, page) {
  const x = placeOf(info), seqs = page.messages.map((m) => m.message_seq);
  const picture = svg("svg", {
    class: "strip", viewBox: "0 0 1000 26", preserveAspectRatio: "none", role: "img",
    "aria-label": plural(info.deleted_count, "deleted message")
  });
  const add = (name, start, end, least, y) => {
    const width = Math.max(least, x(end + 1) - x(start));
    picture.append(svg("rect", { class: name, x: Math.min(x(start), 1000 - width), y, width, height: 26 - 2 * y }));
  };
  for (const range of info.skipped) add("skipped", range.start_seq, range.end_seq, 0, 0);
  for (const range of ranges) add("gone", range.start_seq, range.end_seq, 4, 0);
  if (seqs.length) add("window", seqs[0], seqs.at(-1), 4, 1);
  return picture;
}

// The messages of a page, and what is missing between them. A seq that is neither a message nor deleted was skipped:
// a restore continues after a gap, so that no seq is used twice.
function pageItems(page, isLast) {
  const hole = (start, end, what) => el("p", { class: "hole " + what }, (start === end ? "#" + start + " is " : "#" + start + " to #" + end + " are ") + what);
  const found = page.messages.map((message) => ({
    start: message.message_seq, end: message.message_seq, node: el("article", { class: "message" },
      el("div", { class: "head" }, el("b", {}, "#" + message.message_seq), el("span", {}, message.from_uid || "no sender"),
        el("time", { datetime: new Date(message.timestamp).toISOString() }, time(message.timestamp) + " UTC"),
        el("span", {}, "id " + message.message_id),
        el("span", {}, message.expires_at ? "expires " + time(message.expires_at) + " UTC" : ""),
        el("span", {}, message.version ? "version " + message.version + ", edited " + time(message.edited_at) + " UTC" : "")),
      el("pre", {}, decodePayload(message).slice(0, 4000)))
  }));
  for (const [ranges, what] of [[page.deleted, "deleted"], [page.damaged || [], "damaged"]])
    for (const range of ranges)
      found.push({ start: range.start_seq, end: range.end_seq, node: hole(range.start_seq, range.end_seq, what) });
  found.sort((a, b) => a.start - b.start);
  const items = [];
  let next = found.length ? found[0].start : 1;
  for (const item of found.concat(isLast ? [{ start: page.last_seq + 1, end: 0, node: null }] : [])) {
    if (item.start > next) items.push(hole(next, item.start - 1, "skipped"));
    if (item.node) items.push(item.node);
    next = item.end + 1;
  }
  return items;
}

// Draws the channel of the URL fragment: type/id, optionally followed by from, before or after, and a seq.
async function drawChannel() {
  const [type, id, side, at] = state.words;
  if (id === undefined) { fill("channel", $("channel-list").querySelector("a") ? empty("Select a channel.") : null); return; }
  // The fragment can come from a foreign link. It must not choose another path, for which the page would send its token.
  // A browser resolves "." and ".." in a path, even if they are escaped.
  if (!/^[0-9]{1,3}$/.test(type) || /^\.{0,2}$/.test(id)) { fill("channel", empty("This page cannot show " + type + "/" + id + ".")); return; }
  const channel = { channel_type: type, channel_id: id }, path = pathOf(channel), here = hashOf(channel);
  const isPlaced = ["from", "before", "after"].includes(side) && /^[0-9]+$/.test(at);
  const [info, page, deletes] = await Promise.all([
    ask(path), ask(path + "/messages?limit=20" + (isPlaced ? "&" + (side === "from" ? "start" : side) + "_seq=" + at : "")),
    ask(path + "/deletes?all=true&limit=1000")]);
  const ranges = deletes.deletes.flatMap((d) => d.replaced_version ? [] : d.ranges).concat(page.deleted);
  const seqs = page.messages.map((m) => m.message_seq), first = seqs.length ? seqs[0] : 0, last = seqs.length ? seqs.at(-1) : 0;
  const go = (name, where, usable) => el("button", {
    type: "button", "data-key": "go-" + name, disabled: !usable,
    on: { click: () => { location.hash = here + where; } }
  }, name);
  const seq = el("input", { inputmode: "numeric", size: 9, "aria-label": "Go to seq", placeholder: "seq" });
  const jump = (event) => {
    event.preventDefault();
    if (/^[1-9][0-9]*$/.test(seq.value)) location.hash = here + "/from/" + seq.value;
  };
  fill("channel",
    el("h3", {}, type + "/" + id + " ", el("span", { class: "muted" }, "slot ", el("a", { href: "#slots/" + info.slot }, String(info.slot)),
      info.leader ? ", leader node " + info.leader : ", no leader")),
    el("p", { class: "muted" }, plural(info.message_count, "message") + ", " + bytes(info.bytes) + "; " + count(info.deleted_count) + " deleted; last seq " + count(info.last_seq)),
    info.held ? el("p", {}, el("b", {}, info.hold ? "Legal hold " + info.hold : "Legal hold"), ": nothing here is deleted, edited or expired.") : null,
    strip(info, ranges, page),
    el("div", { class: "between" }, el("span", {}, "1"), el("span", {}, "deleted messages are red" + (info.skipped.length ? ", seqs that a restore skipped are gray" : "") + (deletes.more ? " (only the first 1,000 deletes)" : "")), el("span", {}, count(info.last_seq))),
    el("form", { class: "row", on: { submit: jump } },
      go("Oldest", "/from/1", first > info.first_seq), go("Older", "/before/" + first, first > info.first_seq),
      go("Newer", "/after/" + last, last > 0 && last < info.last_seq), go("Newest", "", true), seq,
      el("button", { type: "submit" }, "Go")),
    ...(page.messages.length + page.deleted.length ? pageItems(page, !isPlaced || (side !== "before" && !page.more)) : [empty("No messages here.")]));
}

// ---- audit, jobs --------------------------------------------------------------------------------------------
// Groups delete records into rows. A job that deletes by a selector makes at least one delete per channel, with
// the job id as the request id; these become one row.
function rowsOf(deletes) {
  const rows = new Map();
  for (const record of deletes) {
    const key = /^delete-[0-9a-f]{16}$/.test(record.request_id) ? record.request_id : record.delete_id;
    rows.set(key, [...(rows.get(key) || []), record]);
  }
  return [...rows.values()];
}

function channelsOf(row) {
  if (row.length === 1) return channelLink(row[0]);
  const count = new Set(row.map(hashOf)).size;
  return el("details", {}, el("summary", {}, plural(count, "channel")),
    row.map((record) => el("div", {}, channelLink(record), " " + rangesText(record))));
}

async function drawAudit() {
  const query = new URLSearchParams({ limit: "500" });
  for (const [name, id] of [["operator", "audit-operator"], ["reason", "audit-reason"], ["since", "audit-since"]])
    if ($(id).value) query.set(name, $(id).value);
  const found = $("audit-since").value ? await ask("/v1/deletes?" + query) : await newestDeletes(query);
  found.deletes.sort((a, b) => b.deleted_at - a.deleted_at);
  fill("audit", table([
    { name: "Time (UTC)", of: ([d]) => time(d.deleted_at) }, { name: "Operator", of: ([d]) => d.operator || "–" },
    { name: "Reason", class: "wrap", of: ([d]) => d.reason || "–" },
    { name: "Channel", class: "wrap", of: channelsOf },
    { name: "Seqs", class: "wrap", of: (row) => row.length === 1 ? rangesText(row[0]) : "" },
    { name: "Messages", class: "num", of: messagesText },
    { name: "Delete", of: (row) => row.length === 1 ? row[0].delete_id : plural(row.length, "delete") },
    { name: "Request", of: ([d]) => d.request_id },
  ], rowsOf(found.deletes), "No matching deletes."), found.more ? el("p", { class: "muted" }, "Only 500 deletes" + (found.since ? " of the last " + found.since : "") + " are shown. Narrow the filter.") : null);
}

async function drawJobs() {
  try {
    const { jobs, unreachable } = await ask("/v1/jobs");
    const progressById = await progressOfAll(jobs.filter((job) => job.kind === "delete_messages" && ["queued", "running", "done"].includes(job.state)),
      (job) => job.id, progressOfJob);
    const detailOf = (job, progress) => [job.kind === "delete_messages" ? plural(progress?.messages ?? job.messages, "message") + " deleted" : "",
    !progress ? job.detail : progress.waits.length ? "waits for " + progress.waits.join(", ") : ""].filter(Boolean).join("; ");
    fill("jobs", table([
      { name: "Job", of: (j) => el("div", {}, j.id, el("div", { class: "muted" }, j.kind)) },
      { name: "State", of: (j) => j.state + (j.eta_ms ? ", " + ago(j.eta_ms) + " left" : "") },
      {
        name: "Progress", of: (j) => progressById.has(j.id) ? stepsOf(progressById.get(j.id))
          : el("progress", { max: 1, value: j.progress || 0, "aria-label": "job " + j.id })
      },
      { name: "Started (UTC)", of: (j) => j.started_at ? time(j.started_at) : "" },
      { name: "Detail", class: "wrap", of: (j) => detailOf(j, progressById.get(j.id)) },
      { name: "Certificate", of: (j) => progressById.has(j.id) ? certificateButton("/v1/jobs/", j.id, progressById.get(j.id)) : "" },
    ], jobs, "No jobs."), leftOut(unreachable));
  } catch (problem) {
    fill("jobs", empty(problem.code === "not_supported" ? "This version has no jobs." : problem.message));
  }
}

// ---- updates and navigation ------------------------------------------------------------------------------------------------
const VIEWS = {
  overview: { draw: () => { drawOverview(); updateTotals(); return drawAlarms(); }, live: true },
  nodes: { draw: drawNode, live: true, of: "overview" },
  slots: { draw: drawSlots, live: true }, deletes: { draw: drawDeletes, live: true },
  channels: { draw: drawChannel, open: findChannels }, audit: { draw: drawAudit }, jobs: { draw: drawJobs, live: true },
};

// Shows an error in the banner. The rest of the page stays valid.
function complain(problem) {
  state.problem = problem;
  $("banner").textContent = problem.status === 401 || problem.status === 403
    ? "Access denied: " + problem.message + ". Use the Token button to enter a token." : problem.message;
  $("banner").hidden = false;
}

// Shows that the state of the cluster could not be fetched, and greys out the old figures.
function loseContact(problem) {
  const node = state.cluster ? "Node " + state.cluster.served_by : "This node";
  complain(problem);
  if (!problem.status)
    $("banner").textContent = node + " does not respond (" + problem.message + "). Retrying.";
  if (state.updated)
    $("banner").textContent += " The figures below are from " + time(state.updated) + " UTC.";
  $("health").textContent = problem.status ? "refused" : "unreachable";
  $("health").className = "pill bad";
  document.body.classList.add("old");
}

async function getState() {
  const [cluster, slots, metrics, alarms] = await Promise.all([ask("/v1/cluster"), ask("/v1/slots"),
  ask("/metrics", { accept: "text/plain", withNode: true }).catch((problem) => { // not every token may read it
    if (problem.status !== 401 && problem.status !== 403) throw problem;
    return { body: "", node: null };
  }), ask("/v1/alarms")]);
  state.cluster = cluster;
  state.slots = slots.slots;
  state.alarms = alarms.alarms.filter((alarm) => alarm.active);
  state.unreachable = alarms.unreachable;
  state.updated = Date.now();
  remember(parseMetrics(metrics.body), metrics.node);
}

async function drawView() {
  try {
    await VIEWS[state.view].draw();
    state.problem = null;
    $("banner").hidden = true;
  } catch (problem) {
    complain(problem);
  }
}

async function refresh() {
  clearTimeout(state.timer);
  const isFirst = state.cluster === null; // nothing was drawn yet
  try {
    await getState();
    document.body.classList.remove("old");
    drawHealth();
    $("updated").textContent = "Updated " + time(state.updated) + " UTC.";
    if (isFirst || state.problem || VIEWS[state.view].live) {
      if (VIEWS[state.view].open && state.problem) await VIEWS[state.view].open();
      await drawView();
    }
  } catch (problem) {
    loseContact(problem);
  }
  if (!state.paused && !document.hidden) state.timer = setTimeout(refresh, POLL_MS);
}

// Parses the URL fragment into state.view and state.words.
function readAddress() {
  let words = location.hash.slice(1).split("/");
  try { words = words.map(decodeURIComponent); } catch (_) { words = []; } // invalid percent escape
  state.view = Object.hasOwn(VIEWS, words[0]) ? words[0] : "overview";
  state.words = words.slice(1);
}

async function show() {
  readAddress();
  for (const name of Object.keys(VIEWS)) $("view-" + name).hidden = name !== state.view;
  for (const link of document.querySelectorAll("nav a"))
    if (link.hash === "#" + (VIEWS[state.view].of || state.view)) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  document.title = "Lethe: " + [state.view, ...state.words].join(" ");
  if (VIEWS[state.view].open) await VIEWS[state.view].open();
  if (state.cluster) await drawView();
}

function chooseTheme(theme) {
  if (theme) document.documentElement.dataset.theme = theme;
}

function nextTheme() {
  const dark = matchMedia("(prefers-color-scheme: dark)").matches;
  const now = document.documentElement.dataset.theme || (dark ? "dark" : "light");
  const theme = now === "dark" ? "light" : "dark";
  localStorage.setItem("lethe-theme", theme);
  chooseTheme(theme);
}

function start() {
  chooseTheme(localStorage.getItem("lethe-theme"));
  $("theme").addEventListener("click", nextTheme);
  $("pause").addEventListener("click", () => {
    state.paused = !state.paused;
    $("pause").setAttribute("aria-pressed", String(state.paused));
    $("pause").textContent = state.paused ? "Paused" : "Pause";
    refresh();
  });
  $("token").addEventListener("click", () => { $("token-value").value = ""; $("token-dialog").showModal(); });
  $("token-dialog").addEventListener("close", () => {
    const choice = $("token-dialog").returnValue;
    if (choice === "ok" && $("token-value").value) sessionStorage.setItem("lethe-token", $("token-value").value);
    if (choice === "clear") sessionStorage.removeItem("lethe-token");
    $("token-value").value = "";
    state.totalsDue = 0;
    refresh();
  });
  $("slot-grid").addEventListener("keydown", moveInGrid);
  $("channel-find").addEventListener("submit", (event) => { event.preventDefault(); findChannels(); });
  $("audit-find").addEventListener("submit", (event) => { event.preventDefault(); drawAudit().catch(complain); });
  window.addEventListener("hashchange", show);
  document.addEventListener("visibilitychange", () => { if (!document.hidden) refresh(); });
  show().then(refresh);
}

start();
