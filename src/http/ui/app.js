// SPDX-License-Identifier: Apache-2.0
// The status page. It uses the public API of this node (see /openapi.json). It stores only a token, in this tab, and
// the theme. Text from the server is always inserted as text, never as HTML. Times are in UTC. The URL fragment says
// what is shown, so that it can be shared: #slots/5, #nodes/3, #channels/2/room-1 and #channels/2/room-1/from/100.
//
// The page is a copy that no delete reaches, so it keeps no message and no name of a channel beyond the next update.
// Each update replaces all parts of the visible view, with an error if need be. The other views are empty, and so are
// all views of a hidden tab.
"use strict";

const POLL_MS = 2000;
const REPLY_MS = 8000; // how long a request waits for its reply
const PRESS_MS = 5000; // how long an update waits for the release of a link or button
const HISTORY = 90; // points per chart
const SAMPLES_MS = 61000; // how long samples of the metrics are kept
const SAMPLED_SILENT_MS = 20000; // after this time without a sample, the charts begin again with another node
const $ = (id) => document.getElementById(id);
const state = {
  view: "overview",
  words: [], // the parts of the URL fragment after the view
  visit: 0, // see refresh
  paused: false,
  timer: 0,
  updated: 0,
  cluster: null,
  slots: null, // null: unknown
  alarms: null, // the reply to /v1/alarms, or the Problem of that request
  channelQuery: "", // the filters, as they were submitted
  deletesQuery: "",
  deletesSince: "",
  knownChannel: null, // the path of the channel that is shown, if it exists
  sampled: null, // the node that the samples are from
  samples: [],
  history: {}, // the points of each chart
  sent: new Map(), // see rateOf
  totals: null,
  totalsDue: 0,
  purged: new Map(), // see oldestUnpurged
  progress: new Map(), // see progressOfAll
  asksConsumers: false,
  erasuresDue: 0,
};

// ---- requests -------------------------------------------------------------------------------------------------------
class Problem extends Error {
  constructor(status, body) {
    super((body && body.detail) || "status " + status);
    this.status = status;
    this.code = body && body.code;
  }
}

// A problem in the words of this page, such as a request without a usable reply. Its status is 0.
const ownProblem = (detail) => new Problem(0, { detail });

// Returns the text of an error. Any error but a Problem is the browser's, whose words mean nothing to an operator.
function textOf(problem) {
  if (problem instanceof Problem) return problem.message;
  console.error(problem);
  return "the page cannot show this; the browser's console has the reason";
}

// Throws only a Problem.
async function request(path, options = {}) {
  const headers = new Headers({ Accept: options.accept || "application/json" });
  const token = sessionStorage.getItem("lethe-token");
  if (/[^ -~]/.test(token ?? "")) throw new Problem(401, { detail: "the token has a character that no token has" });
  if (token) headers.set("Authorization", "Bearer " + token);
  const abort = new AbortController();
  const timer = setTimeout(() => abort.abort(), REPLY_MS);
  try {
    const sent = options.post ? { method: "POST", body: JSON.stringify(options.post) } : {};
    if (sent.body) headers.set("Content-Type", "application/json");
    const reply = await fetch(path, { ...sent, headers, signal: abort.signal, cache: "no-store" });
    if (reply.ok && options.asFile) return await reply.blob();
    const isJson = (reply.headers.get("Content-Type") || "").includes("json");
    const body = isJson ? await reply.json() : await reply.text();
    if (!reply.ok) throw new Problem(reply.status, isJson ? body : null);
    return options.withNode ? { body, node: reply.headers.get("Lethe-Node") } : body;
  } catch (problem) {
    if (problem instanceof Problem) throw problem;
    if (abort.signal.aborted) throw ownProblem("no reply within " + ago(REPLY_MS));
    throw ownProblem(problem instanceof SyntaxError ? "the reply is not valid JSON" : "the connection has failed");
  } finally {
    clearTimeout(timer);
  }
}

// Like request, but never returns after the visit has ended: a late reply must not be drawn over a newer one.
async function ask(path, options) {
  const visit = state.visit, reply = request(path, options);
  await Promise.allSettled([reply]);
  return visit === state.visit ? reply : new Promise(() => {});
}

// ---- drawing --------------------------------------------------------------------------------------------------------
// Characters that change the direction of the text after them, and words that are written from right to left.
const DIRECTION_MARKS = /[\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;
const RTL = "\\u0590-\\u08ff\\ufb1d-\\ufdff\\ufe70-\\ufefc\\u{10800}-\\u{10fff}\\u{1e800}-\\u{1efff}";
const RTL_RUN = new RegExp(`([${RTL}](?:[^\\p{L}\\n]*[${RTL}])*)`, "u");

const withoutMarks = (text) =>
  text.replace(DIRECTION_MARKS, (mark) => "\\u" + mark.charCodeAt(0).toString(16).padStart(4, "0"));

// Returns the nodes for a child. A user's text must not reorder what stands beside it, so marks are shown as escapes,
// as lethectl does, and words from right to left are isolated from the numbers after them.
function nodesOf(child) {
  if (child === null || child === undefined) return [];
  if (typeof child !== "string") return [child];
  return withoutMarks(child).split(RTL_RUN).map((text, i) =>
    i % 2 === 0 ? text : Object.assign(document.createElement("bdi"), { textContent: text }));
}

function el(tag, attributes, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes || {})) {
    if (name === "on") for (const [event, f] of Object.entries(value)) node.addEventListener(event, f);
    else if (value === true) node.setAttribute(name, "");
    else if (value !== false && value !== null && value !== undefined)
      node.setAttribute(name, name === "title" ? withoutMarks(String(value)) : value);
  }
  node.append(...children.flat().flatMap(nodesOf));
  return node;
}

function svg(tag, attributes, ...children) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes || {})) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

// A browser drops a click if its element is replaced between the press and the release.
let press = null; // { target, end }
const postponedFills = new Map(); // timers, by the id of their element

function watchPresses() {
  document.addEventListener("pointerdown", (event) => {
    press = { target: event.target.closest("a, button"), end: performance.now() + PRESS_MS };
  });
  for (const name of ["pointerup", "pointercancel"]) document.addEventListener(name, () => { press = null; });
}

const isPressedIn = (container) => press !== null && performance.now() < press.end && container.contains(press.target);

// Replaces the contents of element `id`, as soon as no link or button in it is pressed. Equal contents stay, and with
// them the selection. An element takes the focus, the typed text and the open state of that with the same data-key.
function fill(id, ...nodes) {
  const container = $(id), focused = document.activeElement;
  clearTimeout(postponedFills.get(id));
  if (isPressedIn(container)) {
    postponedFills.set(id, setTimeout(fill, 50, id, ...nodes));
    return;
  }

  const fresh = container.cloneNode(false);
  fresh.append(...nodes.flat().flatMap(nodesOf));
  const before = new Map([...container.querySelectorAll("[data-key]")].map((node) => [node.dataset.key, node]));
  let again = null;
  for (const node of fresh.querySelectorAll("[data-key]")) {
    const old = before.get(node.dataset.key);
    if (old === focused) again = node;
    if (old?.open) node.open = true;
    if (old instanceof HTMLInputElement) node.value = old.value;
  }
  if (fresh.isEqualNode(container)) return;

  container.replaceChildren(...fresh.childNodes);
  again?.focus({ preventScroll: true });
}

const empty = (text) => el("p", { class: "empty" }, text);

// Fills element `id` with what `draw` returns, or else with its error. So a part that fails keeps nothing old, and
// stops no other part.
async function drawPart(id, draw) {
  try {
    fill(id, ...[await draw()].flat());
  } catch (problem) {
    fill(id, empty(explain(problem)));
  }
}

const isDenied = (problem) => problem.status === 401 || problem.status === 403;
const explain = (problem) => isDenied(problem)
  ? `Access denied: ${problem.message}. Use the Token button to enter a token.`
  : textOf(problem);

// Each column has a name, a function `of` that returns its cell for a row, and optionally a class.
function table(columns, rows, none) {
  if (rows.length === 0) return empty(none);
  const head = el("tr", {}, columns.map((column) => el("th", { scope: "col", class: column.class }, column.name)));
  const cellsOf = (row) => columns.map((column) => el("td", { class: column.class }, column.of(row)));
  return el("table", {}, el("thead", {}, head), el("tbody", {}, rows.map((row) => el("tr", {}, cellsOf(row)))));
}

// Goes above a list that lacks items.
const cutNote = (text) => el("p", { class: "cut" }, text);
const muted = (tag, ...children) => el(tag, { class: "muted" }, ...children);
const twoLines = (first, second) => el("div", {}, first, muted("div", second));
const definitions = (pairs) => el("dl", {}, pairs.flatMap(([term, text]) => [el("dt", {}, term), el("dd", {}, text)]));
const slotLink = (slot) => el("a", { href: "#slots/" + slot }, String(slot));

const count = (n) => (n ?? null) === null ? "unknown" : Number(n).toLocaleString("en").replaceAll(",", "\u202f");
const counted = (n, word) => [count(n), word + (n === 1 ? "" : "s")];
const plural = (n, word) => counted(n, word).join(" ");
const rounded = (n) => n.toFixed(n < 10 ? 1 : 0);
const rate = (n) => (n >= 1000 ? count(Math.round(n)) : rounded(n)) + " /s";
const byteRate = (n) => bytes(Math.round(n)) + "/s";
const milliseconds = (seconds) => (1000 * seconds).toFixed(2) + " ms";

function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let i = 0;
  while (n >= 1024 && i < units.length - 1) {
    n /= 1024;
    i++;
  }
  return (i === 0 ? n : rounded(n)) + " " + units[i];
}

// Returns the time in UTC, with the date only if it is not today.
function time(ms) {
  const [date, clock] = new Date(ms).toISOString().slice(0, 19).split("T");
  return date === new Date().toISOString().slice(0, 10) ? clock : date + " " + clock;
}

function ago(ms) {
  if (ms < 1000) return ms + " ms";
  if (ms < 120000) return Math.round(ms / 1000) + " s";
  return ms < 7200000 ? Math.round(ms / 60000) + " min" : Math.round(ms / 3600000) + " h";
}

// ---- metrics --------------------------------------------------------------------------------------------------------
// Parses /metrics and sums each metric over all labels. Also sums the requests for reads, those that got 5xx, and the
// latency buckets by bound. Only sends, reads and deletes count as requests, because the others include those of this
// page. The prefix of the names is configurable, so it is derived from a known metric.
function parseMetrics(text) {
  const sums = new Map(), durations = new Map();
  const add = (map, key, value) => map.set(key, (map.get(key) || 0) + value);
  for (const line of text.split("\n")) {
    if (line === "" || line[0] === "#" || line.includes('operation="other"')) continue;
    const name = line.slice(0, line.search(/[{ ]/)), value = Number(line.slice(line.lastIndexOf(" ") + 1));
    if (!Number.isFinite(value)) continue;
    add(sums, name, value);
    if (line.includes('operation="read"')) add(sums, name + ":read", value);
    if (line.includes('code="5xx"')) add(sums, name + ":5xx", value);
    if (name.endsWith("http_request_seconds_bucket")) {
      const [, bound] = /le="([^"]+)"/.exec(line);
      add(durations, bound === "+Inf" ? Infinity : Number(bound), value);
    }
  }
  const known = [...sums.keys()].find((name) => name.endsWith("messages_appended_total"));
  const prefix = known ? known.slice(0, -"messages_appended_total".length) : "";
  return { at: performance.now(), durations, get: (name) => sums.get(prefix + name) };
}

// of: a function that returns the value since the last sample, or null if it is unknown
const CHARTS = [
  { key: "appends", title: "Messages sent", of: perSecond("messages_appended_total"), text: rate },
  { key: "deleted", title: "Messages deleted", of: perSecond("messages_deleted_total"), text: rate },
  { key: "reads", title: "Reads", of: perSecond("http_requests_total:read"), text: rate },
  { key: "fsync", title: "Log sync", of: mean("fsync_seconds"), text: milliseconds },
  { key: "commit", title: "Commit time", of: mean("commit_seconds"), text: milliseconds },
  { key: "peer", title: "Sent to other nodes", of: perSecond("peer_sent_bytes_total"), text: byteRate },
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

function mean(name) {
  return () => {
    const times = difference(name + "_count"), sum = difference(name + "_sum");
    return !times || sum === null ? null : sum / times;
  };
}

// Adds a sample. Behind a proxy, each reply can come from another node. The counters of two nodes must not be mixed.
// node is null if the metrics could not be read. The old samples then no longer describe the present.
function remember(metrics, node) {
  if (node !== state.sampled) {
    if (node !== null && state.sampled !== null && metrics.at - state.samples.at(-1).at < SAMPLED_SILENT_MS) return;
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
  const facts = [total ? [bytes(free), "free disk space of " + bytes(total)] : ["unknown", "free disk space"]];
  const requests = back > 0 ? difference("http_requests_total", back) : null;
  if (!requests) return facts.concat([["–", "errors in the last minute"]]);
  const errors = difference("http_requests_total:5xx", back) || 0;
  const percent = (100 * errors / requests).toFixed(errors ? 2 : 0);
  return facts.concat([
    [percent + " %", `errors in ${plural(requests, "request")} of the last minute`],
    [percentile99(state.samples[0].durations, now.durations), "for 99 % of them"],
  ]);
}

// before, now: the buckets of a histogram, as maps from the upper bound in seconds to the count.
function percentile99(before, now) {
  const bounds = [...now.keys()].sort((a, b) => a - b);
  const grown = (bound) => now.get(bound) - (before.get(bound) || 0);
  if (!(grown(Infinity) > 0)) return "–";
  const bound = bounds.find((one) => grown(one) >= 0.99 * grown(Infinity));
  if (bound === Infinity) return "> " + ago(1000 * bounds.at(-2));
  return "≤ " + ago(Number((1000 * bound).toFixed(2)));
}

function spark(points, label) {
  const top = Math.max(...points, 1e-9);
  const x = (i) => (100 * (HISTORY - points.length + i) / (HISTORY - 1)).toFixed(2);
  const y = (value) => (38 - 36 * value / top).toFixed(2);

  // An unknown value is a gap in the line.
  const runs = [];
  for (const [i, value] of points.entries()) {
    if (value === null) continue;
    if (i === 0 || points[i - 1] === null) runs.push([]);
    runs.at(-1).push(i);
  }
  const lineOf = (run) => "M" + run.map((i) => `${x(i)} ${y(points[i])}`).join("L");
  const line = runs.map(lineOf).join("");
  const area = runs.map((run) => `${lineOf(run)}V40H${x(run[0])}Z`).join("");

  return svg("svg",
    { class: "spark", viewBox: "0 0 100 40", preserveAspectRatio: "none", role: "img", "aria-label": label },
    svg("path", { class: "area", d: area }),
    svg("path", { d: line }));
}

function drawCharts() {
  fill("charts", CHARTS.map((chart) => {
    const points = state.history[chart.key] || [];
    const last = points.at(-1) ?? null;
    return el("div", { class: "card plain" },
      el("h4", {}, chart.title),
      el("div", { class: "big" }, last === null ? "–" : chart.text(last)),
      points.length > 1 ? spark(points, chart.title + ", the last " + ago(points.length * POLL_MS)) : null);
  }));
}

// ---- overview -------------------------------------------------------------------------------------------------------
const LAG_WORTH_SHOWING = 1000;
const BACKUP_OLD_MS = 3600000; // as in the alert LetheBackupOld
const SCHEDULE_DEAD_MS = 15 * 60000; // as in the alert LetheBackupScheduleDead
const FULL_BACKUP_OLD_MS = 25 * 3600000; // as in the alert LetheFullBackupOld
// By the class of a slot's tile.
const SLOT_STATES = {
  ok: "all replicas up to date",
  busy: "a replica is receiving a delta or a full copy",
  slow: "a replica lags",
  warn: "a replica is down or missing",
  odd: "replicas differ",
  bad: "no leader",
  none: "unknown: the leader did not answer",
};

function slotState(slot) {
  if (slot.leader === 0) return "bad";
  if (slot.undecided || slot.replica_state === "quarantined") return "odd";
  if (slot.replicas.some((r) => r.checked === "diverged")) return "odd";
  if (slot.view !== "leader") return "none";
  if (slot.replicas.some((r) => r.state === "down")) return "warn";
  if (slot.replicas.some((r) => r.state === "delta" || r.state === "full")) return "busy";
  if (slot.replicas.some((r) => r.state === "probe" || r.lag_count > LAG_WORTH_SHOWING)) return "slow";
  return slot.under_replicated ? "warn" : "ok";
}

function drawHealth() {
  const { summary, healthy, serving } = state.cluster.health;
  if ($("health").textContent !== summary) $("health").textContent = summary; // a screen reader announces each change
  const unhealthy = serving ? "warn" : "bad";
  $("health").className = healthy ? "ok" : unhealthy;
  // hide the default id
  $("cluster-name").textContent = state.cluster.cluster_name === "lethe" ? "" : state.cluster.cluster_name;
  $("served").textContent = "Lethe " + state.cluster.version + ", served by node " + state.cluster.served_by + ".";
}

const facts = (list) => list.map(([value, name, isBad]) =>
  el("div", { class: isBad ? "fact bad" : "fact" }, el("b", {}, value), el("span", {}, name)));

function lastContact(node) {
  if (node.self) return "–";
  return node.last_contact_ms === null ? "never" : ago(node.last_contact_ms) + " ago";
}

function nodeCard(node) {
  const degraded = state.alarms.alarms?.find((alarm) => alarm.kind === "degraded" && alarm.node === node.id);
  const level = degraded || node.report?.ready === false ? "warn" : { up: "ok", down: "bad" }[node.state] ?? "warn";
  const link = el("a", { href: "#nodes/" + node.id, "data-key": "node-" + node.id }, "Node " + node.id);
  return el("div", { class: "card " + level },
    el("h4", {}, link, muted("span", node.state + (node.self ? ", this page" : ""))),
    definitions([
      ["name", node.name || "none"],
      ...(node.refused ? [["refused", node.refused]] : []),
      ...(node.report?.ready === false && !degraded ? [["not ready", node.report.detail]] : []),
      ["leads", count(node.leader_count) + " of " + plural(node.slot_count, "slot")],
      ["HTTP", node.http_address || "unknown"],
      ["peer address", node.address],
      ["version", node.version || "unknown"],
      ["last contact", lastContact(node)],
    ]));
}

// Returns the replicas that are catching up, as { slot, replica }. Only the leader of a slot knows how far they are.
function replicasBehind() {
  const isUp = (replica) => replica.state !== "down" && state.cluster.nodes.some(
    (node) => node.id === replica.node && node.state !== "down");
  const isBehind = (replica) => replica.state !== "replicate" || replica.lag_count > LAG_WORTH_SHOWING;
  return (state.slots ?? []).filter((slot) => slot.view === "leader").flatMap((slot) =>
    slot.replicas.filter((replica) => isUp(replica) && isBehind(replica)).map((replica) => ({ slot, replica })));
}

// Updates the totals of the overview. Counting reads every channel, so it is repeated only after 30 s, or after 100
// times its duration if that is longer.
async function updateTotals() {
  const began = performance.now();
  if (began < state.totalsDue) return;
  state.totalsDue = Infinity;
  const reasonOf = (problem) => problem.code === "no_leader" ? "" : ": " + textOf(problem); // the summary has that one
  const unknown = (name) => (problem) => [["unknown", name + reasonOf(problem)]];
  const stored = await ask("/v1/messages:count", { post: { all: true } }).then(
    (found) => [counted(found.message_count, "message"), [bytes(found.bytes), "size of the messages"]],
    unknown("messages"));
  const due = performance.now() + Math.max(30000, 100 * (performance.now() - began));
  state.totals = stored.concat(await oldestUnpurged().catch(unknown("oldest unpurged delete")));
  state.totalsDue = due;
  drawOverview();
}

// Returns the sum of a figure over all slots, or null if it is unknown for one of them.
function sumOfSlots(name) {
  const isKnown = (slot) => slot[name] !== null && (slot.view === "leader" || slot.replica_state === "normal");
  return state.slots?.every(isKnown) ? state.slots.reduce((total, slot) => total + slot[name], 0) : null;
}

function backupFact(backup, full) {
  if (!backup) return ["never", "backed up", true];
  if (!full) return ["never", "backed up in full", true];
  if (full.age_ms > FULL_BACKUP_OLD_MS) return [ago(full.age_ms), "since the last full backup", true];
  return [ago(backup.age_ms), "since the last backup", backup.age_ms > BACKUP_OLD_MS];
}

// Returns a fact for each copy outside the cluster that keeps certificates back for more than a moment.
function certificateFacts({ backup_schedule: schedule, old_data_remains: hasOldData }) {
  const list = [];
  if (schedule?.idle_ms > SCHEDULE_DEAD_MS) {
    list.push(["no certificates", `no scheduled backup for ${ago(schedule.idle_ms)}: run or repair 'backup save', ` +
      "or else run 'lethectl backup end-schedule'", true]);
  }
  if (hasOldData) list.push(["no certificates", "the old data of a restore remains: run 'restore --erase-old'", true]);
  return list;
}

function drawOverview() {
  const { nodes, last_backup: backup, last_full_backup: fullBackup } = state.cluster;
  fill("totals", facts([
    ...(state.totals || [["–", "messages"]]),
    counted(sumOfSlots("channel_count"), "channel"),
    counted(sumOfSlots("delete_log_count"), "delete record"),
    backupFact(backup, fullBackup),
    ...certificateFacts(state.cluster),
  ]));
  fill("service", facts(service()));
  fill("nodes", nodes.map(nodeCard));
  drawCharts();
  drawReplicas(replicasBehind());
}

// Returns the rate at which a replica has received its copy since the last update, as text.
function rateOf({ slot, replica }) {
  const key = slot.slot + "/" + replica.node;
  if (!replica.transfer) {
    state.sent.delete(key);
    return "";
  }
  const before = state.sent.get(key), now = { bytes: replica.transfer.bytes, at: performance.now() };
  state.sent.set(key, now);
  if (!before || now.bytes < before.bytes || now.at <= before.at) return "";
  return byteRate(1000 * (now.bytes - before.bytes) / (now.at - before.at));
}

function transferBar({ slot, replica }) {
  if (!replica.transfer?.total_bytes) return "";
  const value = Math.min(1, replica.transfer.bytes / replica.transfer.total_bytes);
  return el("progress", { max: 1, value, "aria-label": `slot ${slot.slot} to node ${replica.node}` });
}

function drawReplicas(behind) {
  if (behind.length === 0) {
    fill("replicas");
    return;
  }
  const list = table([
    { name: "Slot", class: "num", of: (r) => slotLink(r.slot.slot) },
    { name: "Node", class: "num", of: (r) => r.replica.node },
    { name: "Mode", of: (r) => r.replica.state },
    {
      name: "Lag",
      class: "num",
      of: (r) => r.replica.lag_count === null ? "unknown" : count(r.replica.lag_count) + " entries",
    },
    { name: "Progress", of: transferBar },
    { name: "Sent", class: "num", of: (r) => r.replica.transfer ? bytes(r.replica.transfer.bytes) : "" },
    { name: "Rate", class: "num", of: rateOf },
    { name: "Time left", class: "num", of: (r) => r.replica.transfer?.eta_ms ? ago(r.replica.transfer.eta_ms) : "" },
  ], behind, "");
  fill("replicas", el("h3", {}, "Replicas that catch up"), el("div", { class: "scroll" }, list));
}

// A node with its replicas, as the leaders of the slots know them.
function drawNode() {
  const node = state.cluster.nodes.find((one) => String(one.id) === state.words[0]);
  if (!node) {
    fill("node", empty("There is no node " + (state.words[0] || "") + "."));
    return;
  }
  const rows = (state.slots ?? []).flatMap((slot) =>
    slot.replicas.filter((replica) => replica.node === node.id).map((replica) => ({ slot, replica })));
  fill("node",
    el("h2", {}, "Node " + node.id),
    el("div", { class: "cards" }, nodeCard(node)),
    el("h3", {}, "Replicas"),
    el("div", { class: "scroll" }, table([
      { name: "Slot", class: "num", of: (r) => slotLink(r.slot.slot) },
      { name: "Role", of: (r) => r.replica.role },
      { name: "State", of: (r) => r.replica.state },
      { name: "Stored", class: "num", of: (r) => count(r.replica.match_index) },
      { name: "Lag", class: "num", of: (r) => count(r.replica.lag_count) },
    ], rows, "Its replicas are unknown.")));
}

// Names the nodes whose items a list lacks.
const leftOut = (unreachable) => unreachable.map((one) => cutNote(`Node ${one.node} is left out: ${one.detail}.`));

function alarmsPart() {
  if (state.alarms instanceof Error) throw state.alarms;
  const { alarms, unreachable } = state.alarms;
  return [alarms.length ? leftOut(unreachable) : null, table([
    { name: "Alarm", of: (a) => a.id },
    { name: "Slots", of: (a) => a.diverged_slots.join(", ") },
    { name: "Since (UTC)", of: (a) => time(a.raised_at) },
    { name: "Detail", class: "wrap", of: (a) => a.detail },
  ], alarms, unreachable.length ? "The nodes that answered have no alarms." : "No alarms.")];
}

// ---- slots ----------------------------------------------------------------------------------------------------------
const isSelected = (slot) => state.words[0] === String(slot.slot);

function slotTile(slot) {
  const name = slotState(slot);
  const attributes = {
    type: "button",
    class: "tile " + name,
    "data-key": "slot-" + slot.slot,
    "aria-expanded": String(isSelected(slot)),
    "aria-label": `Slot ${slot.slot}: ${SLOT_STATES[name]}; leader ${slot.leader || "none"}`,
    on: { click: () => { location.hash = isSelected(slot) ? "#slots" : "#slots/" + slot.slot; } },
  };
  return el("button", attributes, el("b", {}, String(slot.slot)), slot.leader ? "node " + slot.leader : "none");
}

function drawSlots() {
  if (!$("slot-legend").childElementCount)
    fill("slot-legend", Object.entries(SLOT_STATES).map(([name, text]) => el("li", { class: name + "-bg" }, text)));
  fill("slot-grid", (state.slots ?? []).map(slotTile));
  const slot = state.slots?.find(isSelected);
  if (slot) drawSlot(slot);
  else fill("slot-detail", state.slots === null ? empty("The slots could not be read.") : null);
}

function drawSlot(slot) {
  const card = (title, pairs) => el("div", { class: "card plain" }, el("h4", {}, title), definitions(pairs));
  fill("slot-detail",
    el("h3", {}, "Slot " + slot.slot + ": " + SLOT_STATES[slotState(slot)]),
    slot.view === "local" ? muted("p", "The leader did not answer. This is the view of this node.") : null,
    el("div", { class: "cards" },
      card("Log", [
        ["term", count(slot.term)],
        ["entries", count(slot.first_index) + " to " + count(slot.last_index)],
        ["committed", count(slot.commit_index)],
        ["size", bytes(slot.log_bytes)],
      ]),
      card("Delete log", [
        ["records", count(slot.delete_log_count)],
        ["complete above", count(slot.delete_log_floor)],
        ["channels", count(slot.channel_count)],
      ]),
      card("Digest", [["at index", count(slot.digest_index)], ["value", slot.digest ?? "unknown"]])),
    el("h3", {}, "Replicas"),
    el("div", { class: "scroll" }, table([
      { name: "Node", class: "num", of: (r) => el("a", { href: "#nodes/" + r.node }, String(r.node)) },
      { name: "Role", of: (r) => r.role },
      { name: "State", of: (r) => r.state },
      { name: "Stored", class: "num", of: (r) => count(r.match_index) },
      { name: "Applied", class: "num", of: (r) => count(r.applied_index) },
      { name: "Lag", class: "num", of: (r) => count(r.lag_count) },
      { name: "Last comparison", of: (r) => r.checked + (r.checked_index ? " at " + count(r.checked_index) : "") },
    ], slot.replicas, "The replicas are unknown.")));
}

function moveInGrid(event) {
  const tiles = [...$("slot-grid").children], at = tiles.indexOf(document.activeElement);
  if (at < 0) return;
  const columns = Math.max(0, tiles.findIndex((tile) => tile.offsetTop !== tiles[0].offsetTop)); // 0: one row
  const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[event.key];
  if (step === undefined) return;
  event.preventDefault();
  const to = tiles[at + step];
  if (to) to.focus();
}

// ---- deletes --------------------------------------------------------------------------------------------------------
const DELETES_SHOWN = 50;
// Values of the parameter `since`, and their names.
const PERIODS = [
  ["-168h", "7 days"], ["-24h", "24 h"], ["-1h", "hour"], ["-5m", "5 min"], ["-30s", "30 s"], ["-5s", "5 s"],
];

// Returns the records of the delete logs of all slots, newest first. `from` is "" or a value of PERIODS. If they do not
// fit into one reply, it returns those of the longest period that does, and its name.
async function newestDeletes(filter = "", from = "") {
  const read = (since) => ask(`/v1/deletes?limit=1000${filter}${since && "&since=" + since}`);
  let reply = await read(from), period = null;
  for (const [since, name] of PERIODS.slice(PERIODS.findIndex(([one]) => one === from) + 1)) {
    if (!reply.more) break;
    reply = await read(since);
    period = name;
  }
  reply.deletes.sort((a, b) => b.deleted_at - a.deleted_at || b.log_index - a.log_index);
  return { period, more: reply.more, deletes: reply.deletes };
}

function rangesText(record) {
  const textOf = ({ start_seq: start, end_seq: end }) => start === end ? String(start) : start + "–" + end;
  const texts = record.ranges.slice(0, 4).map(textOf);
  return texts.join(", ") + (record.ranges.length > 4 ? " and " + (record.ranges.length - 4) + " more" : "");
}

// Returns the time of the oldest delete that a replica has not purged, in the form that facts() takes. A slot purges
// its erasures in the order of its log, and also its other deletes. So a binary search finds the first one in each of
// these queues. state.purged remembers how far each queue is known to be purged.
async function oldestUnpurged() {
  const found = await newestDeletes(), open = new Map();
  for (const record of found.deletes.sort((a, b) => a.log_index - b.log_index)) {
    const queue = record.slot + (record.erase ? " erasures" : " others");
    if (record.log_index > (state.purged.get(queue) || 0))
      open.set(queue, [...(open.get(queue) || []), record]);
  }
  let oldest = Infinity;
  for (const [queue, records] of open) {
    let low = 0, high = records.length;
    while (low < high && records[low].deleted_at < oldest) {
      const middle = (low + high) >> 1;
      if ((await ask("/v1/deletes/" + records[middle].delete_id)).purged_everywhere) {
        state.purged.set(queue, records[middle].log_index);
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    if (low < records.length) oldest = Math.min(oldest, records[low].deleted_at);
  }
  const checked = found.more ? "some deletes" : "deletes";
  const scope = found.period ? ` (only ${checked} of the last ${found.period} were checked)` : "";
  return [[oldest === Infinity ? "none" : time(oldest) + " UTC", "oldest unpurged delete" + scope]];
}

// The progress of a delete or a job is {applied, purged, confirmed, waits}: which steps are done, and texts that say
// what the remaining steps wait for. `applying` says how far the first step has come, if it has begun. With
// `hasNoConsumer`, there is no last step.
const STEPS = ["applied", "purged", "confirmed"];

// The list lacks the consumers that the token may not see. If a purged delete is not confirmed, there is such a one.
const hasNoConsumer = (status) => !status.consumers?.length && status.confirmed_everywhere !== null &&
  (status.confirmed_everywhere || !status.purged_everywhere);

function consumersOf(status) {
  if (status.confirmed_everywhere === null) return ["slot 0, which has the list of consumers"];
  const pending = (status.consumers || []).filter((consumer) => consumer.state === "pending");
  return pending.map((consumer) => "consumer " + consumer.name);
}

// Groups [node, reason] pairs into texts like "node 3 (node down)" and "nodes 1, 2 (next purge)".
function nodesByReason(pairs) {
  const nodes = new Map();
  for (const [node, reason] of pairs) nodes.set(reason, (nodes.get(reason) || new Set()).add(node));
  return [...nodes].map(([reason, ids]) => {
    const list = [...ids].sort((a, b) => a - b).join(", ");
    return `${ids.size === 1 ? "node" : "nodes"} ${list} (${reason.replaceAll("_", " ")})`;
  });
}

async function progressOfDelete(id) {
  const status = await ask("/v1/deletes/" + id);
  const purged = status.purged_everywhere, applied = purged || status.applied_everywhere;
  const hasDoneNextStep = (replica) => replica.state === "purged" || (!applied && replica.state === "applied");
  const reasonOf = (replica) =>
    replica.blocked_by.join(", ") || (replica.state === "applied" ? "next purge" : replica.state);
  const late = status.replicas.filter((replica) => !hasDoneNextStep(replica));
  const waits = [...nodesByReason(late.map((replica) => [replica.node, reasonOf(replica)])), ...consumersOf(status)];
  return {
    applied,
    applying: `applied on ${status.replicas.length - late.length} of ${status.replicas.length}`,
    purged,
    confirmed: status.confirmed_everywhere,
    hasNoConsumer: hasNoConsumer(status),
    waits,
  };
}

async function progressOfJob(id) {
  const status = await ask(`/v1/jobs/${id}?wait_for=purged&wait=1ms`);
  const late = status.items.flatMap((item) => item.nodes).filter((node) => node.result === "pending" && node.reason);
  const waits = [
    ...nodesByReason(late.map((node) => [node.node, node.reason])),
    (status.detail || "").replace(/^waits for /, ""),
    ...consumersOf(status),
  ];
  return {
    messages: status.total_message_count ?? status.message_count,
    applied: status.state === "done",
    applying: status.state === "running" && "being applied",
    purged: status.purged_everywhere,
    confirmed: status.confirmed_everywhere,
    hasNoConsumer: hasNoConsumer(status),
    waits: waits.filter(Boolean),
  };
}

// Returns the progress of each item, as a map by id. Each costs a request, so state.progress caches it: for a minute
// once all steps are done, otherwise long enough to keep below about 15 requests per second.
async function progressOfAll(items, idOf, progressOf) {
  for (const [id, progress] of state.progress) if (performance.now() > progress.expires) state.progress.delete(id);
  const unknown = (problem) => ({ waits: ["unknown: " + textOf(problem)] });
  return new Map(await Promise.all(items.map(async (item) => {
    const id = idOf(item);
    const progress = state.progress.get(id) || await progressOf(item).catch(unknown);
    progress.expires ??= performance.now() + (STEPS.every((step) => progress[step]) ? 60000 : 70 * items.length);
    state.progress.set(id, progress);
    return [id, progress];
  })));
}

function stepsOf(progress) {
  const steps = progress.hasNoConsumer ? STEPS.slice(0, -1) : STEPS;
  const next = steps.findIndex((step) => !progress[step]);
  return el("ol", { class: "steps" }, steps.map((step, i) => {
    if (next < 0 || i < next) return el("li", { class: "done" }, step);
    const text = (step === "applied" && progress.applying) || "not " + step;
    return el("li", { class: i === next ? "next" : "later" }, text);
  }));
}

async function saveCertificate(list, id) {
  const address = URL.createObjectURL(await request(list + id + "/certificate", { asFile: true }));
  el("a", { href: address, download: "certificate-" + id + ".json" }).click();
  setTimeout(() => URL.revokeObjectURL(address), 60000);
}

function certificateButton(list, id, progress) {
  if (!progress?.purged) return "";
  const attributes = {
    type: "button",
    class: "small",
    "data-key": "save-" + id,
    "aria-label": "Download the certificate of " + id,
    on: { click: () => saveCertificate(list, id).catch(complain) },
  };
  return el("button", attributes, "Download");
}

// Returns a sentence about the deleted messages that this node has not purged yet. After a restart, their number and
// size can be unknown.
function filesText() {
  if (state.sampled === null) return "";
  const now = state.samples.at(-1);
  const messages = now.get("erasure_pending_messages"), size = now.get("erasure_pending_bytes");
  if (messages === 0) return "";
  let what = messages === undefined ? "an unknown number of deleted messages" : plural(messages, "deleted message");
  if (size !== undefined) what += ` (${bytes(size)})`;
  return `The files of node ${state.sampled} still have ${what}, which it removes by erasure.deadline.`;
}

// Draws the consumers. The request needs a leader in every slot and can be slow, so the caller does not await it.
async function drawConsumers() {
  if (state.asksConsumers) return;
  state.asksConsumers = true;
  await drawPart("consumers", async () => table([
    { name: "Consumer", of: (c) => c.name },
    { name: "Channels", of: (c) => (c.channel_type ?? "*") + "/" + (c.channel_prefix ?? "") + "*" },
    { name: "Deletes", of: (c) => c.state === "pending" ? "pending for " + ago(c.lag_ms) : "confirmed" },
    { name: "Last update (UTC)", of: (c) => time(c.updated_at) },
  ], (await ask("/v1/consumers")).consumers, "No consumers."));
  state.asksConsumers = false;
}

// Groups delete records into rows of { id, isJob, records }. A job that deletes by a selector makes at least one delete
// per channel, with the job id as the request id; these become one row.
function rowsOf(deletes) {
  const rows = new Map();
  for (const record of deletes) {
    const isJob = /^delete-[0-9a-f]{16}$/.test(record.request_id), id = isJob ? record.request_id : record.delete_id;
    if (!rows.has(id)) rows.set(id, { id, isJob, records: [] });
    rows.get(id).records.push(record);
  }
  return [...rows.values()];
}

function deletedCell({ id, records }) {
  const [first] = records, messages = plural(records.reduce((sum, one) => sum + one.deleted_count, 0), "message");
  if (records.length === 1) {
    const what = first.replaced_version ? "edit of version " + first.replaced_version : messages;
    return twoLines(channelLink(first), what + ", seq " + rangesText(first));
  }
  const channels = el("details", { "data-key": id },
    el("summary", {}, plural(new Set(records.map(hashOf)).size, "channel")),
    records.map((record) => el("div", {}, channelLink(record), " " + rangesText(record))));
  return twoLines(channels, messages);
}

// Returns a note that says which deletes the table lacks, or null if it has all.
function deletesNote(found, rowsCount) {
  const advice = "Use the filter, or 'lethectl delete-log list'.";
  const some = rowsCount > DELETES_SHOWN ? `the newest ${DELETES_SHOWN} of ${count(rowsCount)}` : "the";
  if (found.more) return cutNote(`Only some of the deletes of the last ${found.period} are shown. ${advice}`);
  if (found.period) return cutNote(`Only ${some} deletes of the last ${found.period} are shown. ${advice}`);
  return rowsCount > DELETES_SHOWN ? cutNote(`Only ${some} deletes are shown. ${advice}`) : null;
}

const waitsCell = (progress) => progress.waits.map((text) => el("div", {}, text));

async function deletesPart() {
  const found = await newestDeletes(state.deletesQuery, state.deletesSince);
  const rows = rowsOf(found.deletes), shown = rows.slice(0, DELETES_SHOWN);
  const progressById = await progressOfAll(shown, (row) => row.id,
    (row) => (row.isJob ? progressOfJob : progressOfDelete)(row.id));
  const progressOf = (row) => progressById.get(row.id);
  const timeOf = ({ records: [first] }) => time(first.deleted_at) + " UTC" + (first.erase ? ", erasure" : "");
  const listOf = (row) => row.isJob ? "/v1/erasures/" : "/v1/deletes/";
  return [deletesNote(found, rows.length), table([
    { name: "Delete", of: (row) => twoLines(row.id, timeOf(row)) },
    { name: "Messages", class: "wrap", of: deletedCell },
    { name: "Reason", class: "wrap", of: ({ records: [first] }) => twoLines(first.reason || "–", first.operator) },
    { name: "State", of: (row) => stepsOf(progressOf(row)) },
    { name: "Waits for", class: "wrap", of: (row) => waitsCell(progressOf(row)) },
    { name: "Certificate", of: (row) => certificateButton(listOf(row), row.id, progressOf(row)) },
  ], shown, found.period ? "There are none." : "No matching deletes."), muted("p", filesText())];
}

function drawDeletes() {
  drawConsumers();
  return drawPart("deletes", deletesPart);
}

// ---- erasures -------------------------------------------------------------------------------------------------------
const ERASURES_SHOWN = 10;

function progressOfErasure(erasure) {
  const nodes = erasure.waits_for.filter((one) => one.node);
  const consumers = erasure.waits_for.filter((one) => one.consumer);
  return {
    applied: erasure.applied_everywhere,
    applying: "being applied",
    purged: erasure.purged_everywhere,
    confirmed: erasure.confirmed_everywhere,
    hasNoConsumer: consumers.length === 0 && !erasure.purged_everywhere,
    waits: [
      ...nodesByReason(nodes.map((one) => [one.node, one.blocked_by.join(", ") || "purging"])),
      ...consumers.map((one) => "consumer " + one.consumer),
      ...erasure.waits_for.filter((one) => one.copy).map((one) => one.detail),
      ...(erasure.detail ? [erasure.detail] : []),
    ],
  };
}

function periodOf({ since_timestamp: since, before_timestamp: before }) {
  return [since && "since " + time(since), before && "before " + time(before)].filter(Boolean).join(", ");
}

async function erasuresPart() {
  const { erasures, more, unknown } = await ask("/v1/erasures");
  const shown = erasures.sort((a, b) => a.started_at - b.started_at).slice(0, ERASURES_SHOWN);
  const share = more ? "some of the" : `the oldest ${shown.length} of ${erasures.length}`;
  const isCut = more || shown.length < erasures.length;
  return [
    isCut ? cutNote(`Only ${share} open erasures are shown. 'lethectl erasure list' shows all.`) : null,
    unknown ? cutNote(`The list may be incomplete: ${unknown}.`) : null,
    table([
      { name: "Erasure", of: (e) => twoLines(e.id, time(e.started_at) + " UTC") },
      { name: "Messages", of: (e) => twoLines(plural(e.message_count, "message"), periodOf(e)) },
      { name: "Reason", class: "wrap", of: (e) => twoLines(e.reason || "–", e.operator) },
      { name: "State", of: (e) => stepsOf(progressOfErasure(e)) },
      { name: "Waits for", class: "wrap", of: (e) => waitsCell(progressOfErasure(e)) },
    ], shown, more || unknown ? "" : "No erasure is open."),
  ];
}

// The request needs a leader in every slot and can be slow, so the caller does not await it. It is repeated only after
// five times its duration, but within 30 s.
async function updateErasures() {
  const began = performance.now();
  if (began < state.erasuresDue) return;
  state.erasuresDue = Infinity;
  await drawPart("erasures", erasuresPart);
  state.erasuresDue = performance.now() + Math.min(30000, 5 * (performance.now() - began));
}

// ---- channels -------------------------------------------------------------------------------------------------------
const nameOf = (channel) => encodeURIComponent(channel.channel_type) + "/" + encodeURIComponent(channel.channel_id);
const pathOf = (channel) => "/v1/channels/" + nameOf(channel);
const hashOf = (channel) => "#channels/" + nameOf(channel);
const channelLink = (channel) => el("a", { href: hashOf(channel) }, channel.channel_type + "/" + channel.channel_id);

async function rulesPart() {
  const { rules } = await ask("/v1/retention");
  return table([
    { name: "Rule", of: (r) => r.name },
    { name: "Channels", of: (r) => (r.channel_type ?? "*") + "/" + (r.channel_prefix ?? "") + "*" },
    ...[["Age", "max_age"], ["Messages", "max_messages"], ["Bytes", "max_bytes"], ["Idle time", "max_idle"]].map(
      ([name, limit]) => ({ name, of: (r) => String(r[limit] ?? "no limit") })),
  ], rules, "No rules. Messages without a ttl stay, unless their channel has limits of its own.");
}

function holdState(hold) {
  if (hold.complete === null) return "unknown: a slot cannot be read";
  return hold.complete ? "in force" : "incomplete: some slots lack it";
}

async function holdsPart() {
  const { holds } = await ask("/v1/admin/holds").catch((problem) => {
    throw problem.status === 403 ? ownProblem("Only the role admin sees the list of holds.") : problem;
  });
  return table([
    { name: "Hold", of: (h) => h.name },
    { name: "Channels", of: (h) => (h.channel_type ?? "*") + "/" + (h.channel_id ?? (h.channel_prefix ?? "") + "*") },
    { name: "State", of: holdState },
    { name: "Since (UTC)", of: (h) => time(h.set_at) },
    { name: "Operator", of: (h) => h.operator ?? "" },
    { name: "Reason", class: "wrap", of: (h) => h.reason },
  ], holds, "No legal holds.");
}

function channelItem(channel) {
  const href = hashOf(channel);
  const link = el("a", { href, "data-key": href, "aria-current": location.hash.startsWith(href) && "true" },
    el("span", { class: "name" }, channel.channel_type + "/" + channel.channel_id),
    muted("span", (channel.held ? "held, " : "") + count(channel.message_count)));
  return el("li", {}, link);
}

async function channelListPart() {
  const found = await ask("/v1/channels?limit=100" + state.channelQuery);
  const none = state.channelQuery ? "No matching channels." : "There are no channels yet.";
  return [
    found.more ? cutNote("Only the first 100 are shown. Enter more of the name.") : null,
    found.channels.length ? el("ul", { class: "list" }, found.channels.map(channelItem)) : empty(none),
  ];
}

function decodePayload(message) {
  if (message.payload_encoding === "json") return JSON.stringify(message.payload, null, 1);
  if (message.payload_encoding !== "base64") return String(message.payload);
  const raw = atob(message.payload), data = Uint8Array.from(raw, (c) => c.charCodeAt(0));
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(data);
    if (!/[\u0000-\u0008\u000e-\u001f]/.test(text)) return text;
  } catch {
    // It is not text, so show the bytes.
  }
  const hex = [...data.slice(0, 256)].map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
  return data.length > 256 ? hex + " …" : hex;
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
    class: "strip",
    viewBox: "0 0 1000 26",
    preserveAspectRatio: "none",
    role: "img",
    "aria-label": plural(info.deleted_count, "deleted message"),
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

function messageItem(message) {
  const { version, timestamp, edited_at: editedAt, expires_at: expiresAt } = message;
  return el("article", { class: "message" },
    el("div", { class: "head" },
      el("b", {}, "#" + message.message_seq),
      el("span", {}, message.from_uid || "no sender"),
      el("time", { datetime: new Date(timestamp).toISOString() }, time(timestamp) + " UTC"),
      el("span", {}, "id " + message.message_id),
      el("span", {}, message.state ?? ""),
      el("span", {}, expiresAt ? `expires ${time(expiresAt)} UTC` : ""),
      el("span", {}, version ? `version ${version}, edited ${time(editedAt)} UTC` : "")),
    el("pre", {}, decodePayload(message).slice(0, 4000)));
}

function hole(start, end, what) {
  const text = start === end ? `#${start} is ${what}` : `#${start} to #${end} are ${what}`;
  return el("p", { class: "hole " + what }, text);
}

// The messages of a page, and what is missing between them. A seq that is neither a message nor deleted was skipped:
// a restore continues after a gap, so that no seq is used twice.
function pageItems(page, isLast) {
  const found = page.messages.map((m) => ({ start: m.message_seq, end: m.message_seq, node: messageItem(m) }));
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

function channelHeading(channel, info) {
  const leader = info.leader ? "leader node " + info.leader : "no leader";
  const size = `${plural(info.message_count, "message")}, ${bytes(info.bytes)}`;
  const hold = el("b", {}, info.hold ? "Legal hold " + info.hold : "Legal hold");
  return [
    el("h3", {},
      `${channel.channel_type}/${channel.channel_id} `,
      muted("span", "slot ", slotLink(info.slot), ", " + leader)),
    muted("p", `${size}; ${count(info.deleted_count)} deleted; last seq ${count(info.last_seq)}`),
    info.held ? el("p", {}, hold, ": nothing here is deleted, edited or expired.") : null,
  ];
}

function stripLegend(info, deletes) {
  let text = "deleted messages are red";
  if (info.skipped.length) text += ", seqs that a restore skipped are gray";
  if (deletes === null) text += " (only those of this page: the deletes could not be read)";
  else if (deletes.more) text += " (only the first 1,000 deletes)";
  return el("div", { class: "between" }, ["1", text, count(info.last_seq)].map((part) => el("span", {}, part)));
}

// Returns the first and the last seq that a page covers. A page without messages lies at the seq of its address, so
// that paging goes on from there after they were deleted.
function boundsOf(page, side, at) {
  if (page.messages.length) return { first: page.messages[0].message_seq, last: page.messages.at(-1).message_seq };
  const first = { from: at, before: at, after: at + 1 }[side] ?? page.last_seq + 1;
  return { first, last: first - 1 };
}

function pageButtons(channel, page, { first, last }) {
  const go = (where) => {
    if (location.hash === hashOf(channel) + where) refresh();
    else location.hash = hashOf(channel) + where;
  };
  // `where` is an attribute, so that fill replaces a button that leads elsewhere.
  const button = (name, where, usable) => el("button",
    { type: "button", "data-key": "go-" + name, "data-to": where, disabled: !usable, on: { click: () => go(where) } },
    name);
  const seq = el("input",
    { inputmode: "numeric", size: 9, "aria-label": "Go to seq", placeholder: "seq", "data-key": "seq" });
  const jump = (event) => {
    event.preventDefault();
    if (/^[1-9][0-9]*$/.test(seq.value)) go("/from/" + seq.value);
  };

  const hasOlder = page.first_seq > 0 && first > page.first_seq;
  return el("form", { class: "row", on: { submit: jump } },
    button("Oldest", "/from/1", hasOlder),
    button("Older", "/before/" + first, hasOlder),
    button("Newer", "/after/" + last, last < page.last_seq),
    button("Newest", "", true),
    seq,
    el("button", { type: "submit" }, "Go"));
}

const SEQ_PARAMETERS = new Map([["from", "start_seq"], ["before", "before_seq"], ["after", "after_seq"]]);

// The channel of the URL fragment: type/id, optionally followed by from, before or after, and a seq.
async function channelPart() {
  const [type, id, side, at] = state.words;
  if (id === undefined) return empty("No channel is selected.");
  // The fragment can come from a foreign link. It must not choose another path, for which the page would send its
  // token. A browser resolves "." and ".." in a path, even if they are escaped.
  if (!/^[0-9]{1,3}$/.test(type) || /^\.{0,2}$/.test(id)) return empty(`This page cannot show ${type}/${id}.`);

  const channel = { channel_type: type, channel_id: id }, path = pathOf(channel);
  const isPlaced = SEQ_PARAMETERS.has(side) && /^[0-9]+$/.test(at);
  const [info, page, deletes] = await Promise.all([
    ask(path),
    ask(path + "/messages?limit=20" + (isPlaced ? `&${SEQ_PARAMETERS.get(side)}=${at}` : "")),
    ask(path + "/deletes?include_automatic=true&limit=1000").catch(() => null),
  ]);

  // The name of a channel that was forgotten must also leave the address.
  if (info.last_seq === 0 && state.knownChannel === path) {
    state.knownChannel = null;
    location.replace("#channels");
    return null;
  }
  state.knownChannel = info.last_seq > 0 ? path : null;

  const ranges = (deletes?.deletes ?? []).flatMap((d) => d.replaced_version ? [] : d.ranges).concat(page.deleted);
  const isLast = !isPlaced || (side !== "before" && !page.more);
  const hasItems = page.messages.length + page.deleted.length + (page.damaged?.length ?? 0) > 0;
  return [
    channelHeading(channel, info),
    strip(info, ranges, page),
    stripLegend(info, deletes),
    pageButtons(channel, page, boundsOf(page, isPlaced && side, Number(at))),
    hasItems ? pageItems(page, isLast) : empty("No messages here."),
  ];
}

function drawChannels() {
  const parts = { "channel-list": channelListPart, channel: channelPart, rules: rulesPart, holds: holdsPart };
  return Promise.all(Object.entries(parts).map(([id, draw]) => drawPart(id, draw)));
}

// ---- jobs -----------------------------------------------------------------------------------------------------------
const hasSteps = (job) => job.kind === "delete_messages" && ["queued", "running", "done"].includes(job.state);

// progress: that of progressOfJob, if the job has steps.
function jobProgress(job, progress) {
  if (progress) return stepsOf(progress);
  return el("progress", { max: 1, value: job.progress || 0, "aria-label": "job " + job.id });
}

function jobDetail(job, progress) {
  const parts = [];
  if (job.kind === "delete_messages")
    parts.push(plural(progress?.messages ?? job.total_message_count ?? job.message_count, "message") + " deleted");
  if (periodOf(job)) parts.push("only those " + periodOf(job));
  if (!progress && job.detail) parts.push(job.detail);
  if (progress?.waits.length) parts.push("waits for " + progress.waits.join(", "));
  return parts.join("; ");
}

async function jobsPart() {
  const { jobs, more, unknown, unreachable } = await ask("/v1/jobs");
  const progressById = await progressOfAll(jobs.filter(hasSteps), (job) => job.id, (job) => progressOfJob(job.id));
  return [
    more ? cutNote(`Only the newest ${plural(jobs.length, "job")} are shown.`) : null,
    unknown ? cutNote(`Jobs of the cluster are missing or not up to date: ${unknown}.`) : null,
    leftOut(unreachable),
    table([
      { name: "Job", of: (j) => twoLines(j.id, j.kind) },
      { name: "State", of: (j) => j.state + (j.eta_ms ? ", " + ago(j.eta_ms) + " left" : "") },
      { name: "Progress", of: (j) => jobProgress(j, progressById.get(j.id)) },
      { name: "Started (UTC)", of: (j) => j.started_at ? time(j.started_at) : "" },
      { name: "Detail", class: "wrap", of: (j) => jobDetail(j, progressById.get(j.id)) },
      { name: "Certificate", of: (j) => certificateButton("/v1/erasures/", j.id, progressById.get(j.id)) },
    ], jobs, unknown || unreachable.length ? "No jobs are known." : "No jobs."),
  ];
}

// ---- updates and navigation -----------------------------------------------------------------------------------------
function updateOverview() {
  drawOverview();
  updateTotals();
  updateErasures();
}

// figures: draws the view from the state of the cluster. draw: draws it with requests of its own. parts: the elements
// that can have messages or names. of: the view whose link is marked.
const VIEWS = {
  overview: { figures: updateOverview, parts: ["erasures", "alarms"] },
  nodes: { figures: drawNode, parts: [], of: "overview" },
  slots: { figures: drawSlots, parts: [] },
  deletes: { draw: drawDeletes, parts: ["deletes", "consumers"] },
  channels: { draw: drawChannels, parts: ["channel-list", "channel", "rules", "holds"] },
  jobs: { draw: () => drawPart("jobs", jobsPart), parts: ["jobs"] },
};

// Shows an error in the banner, until the next update.
function complain(problem) {
  $("banner").textContent = withoutMarks(explain(problem));
  $("banner").hidden = false;
}

// Shows that the state of the cluster could not be fetched, and greys out the old figures.
function loseContact(problem) {
  const node = state.cluster ? "Node " + state.cluster.served_by : "This node";
  complain(problem);
  if (problem.status === 0)
    $("banner").textContent = node + " does not respond (" + problem.message + "). Retrying.";
  if (state.updated)
    $("banner").textContent += " The figures below are from " + time(state.updated) + " UTC.";
  $("health").textContent = "The state of the cluster is unknown.";
  $("health").className = "";
  document.body.classList.add("old");

  fill("erasures", empty("The erasures are unknown."));
  fill("alarms", empty("The alarms are unknown."));
}

// Only the first request must succeed. Not every token may read the alarms and the metrics.
async function getState() {
  const [cluster, slots, alarms, metrics] = await Promise.all([
    ask("/v1/cluster?reports=true"),
    ask("/v1/slots").then((reply) => reply.slots, () => null),
    ask("/v1/alarms").catch((problem) => problem),
    ask("/metrics", { accept: "text/plain", withNode: true }).catch(() => ({ body: "", node: null })),
  ]);
  Object.assign(state, { cluster, slots, alarms, updated: Date.now() });
  remember(parseMetrics(metrics.body), metrics.node);
}

async function updateFigures() {
  try {
    await getState();
    document.body.classList.remove("old");
    $("banner").hidden = true;
    drawHealth();
    if (!state.paused || !mayPause()) {
      $("updated").textContent = "Updated " + time(state.updated) + " UTC.";
      VIEWS[state.view].figures?.();
    }
    if (state.view === "overview") drawPart("alarms", alarmsPart);
  } catch (problem) {
    loseContact(problem);
  }
}

// Pause holds only the figures. The updates never stop, because messages and names must leave the page when deleted.
const mayPause = () => "figures" in VIEWS[state.view];

async function update() {
  await Promise.all([updateFigures(), VIEWS[state.view].draw?.()]);
  state.timer = setTimeout(update, POLL_MS);
}

// Returns the fields of a form that are not empty, as the end of a query. ids: the id of each field, by its parameter.
function queryOf(ids) {
  const given = Object.entries(ids).filter(([, id]) => $(id).value);
  return given.map(([name, id]) => `&${name}=${encodeURIComponent($(id).value)}`).join("");
}

// Begins a new visit: a series of updates with one address, token and filter. The replies to the last one are dropped.
function refresh() {
  state.visit++;
  clearTimeout(state.timer);
  state.asksConsumers = false;
  state.erasuresDue = 0;
  if (state.totalsDue === Infinity) state.totalsDue = 0;
  state.channelQuery = queryOf({ channel_prefix: "prefix", channel_type: "type" });
  state.deletesQuery = queryOf({ operator: "deletes-operator", reason: "deletes-reason", erase: "deletes-erase" });
  state.deletesSince = $("deletes-since").value;

  // A browser slows down or stops the timers of a hidden tab, so that cannot be kept up to date.
  for (const [name, view] of Object.entries(VIEWS)) {
    if (name === state.view && !document.hidden) continue;
    for (const id of view.parts) {
      clearTimeout(postponedFills.get(id));
      $(id).replaceChildren();
    }
  }
  if (!document.hidden) update();
}

// Parses the URL fragment into state.view and state.words.
function readAddress() {
  let words = location.hash.slice(1).split("/");
  try {
    words = words.map(decodeURIComponent);
  } catch {
    words = []; // invalid percent escape
  }
  state.view = Object.hasOwn(VIEWS, words[0]) ? words[0] : "overview";
  state.words = words.slice(1);
}

function show() {
  readAddress();
  for (const name of Object.keys(VIEWS)) $("view-" + name).hidden = name !== state.view;
  for (const link of document.querySelector("nav").querySelectorAll("a")) {
    if (link.hash === "#" + (VIEWS[state.view].of || state.view)) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  $("pause").hidden = !mayPause();
  // A browser keeps titles in its history, so this one names no channel.
  document.title = withoutMarks(["Lethe:", state.view, ...(state.view === "channels" ? [] : state.words)].join(" "));

  refresh();
  if (state.cluster) VIEWS[state.view].figures?.(); // at once, before the update has its replies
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
  watchPresses();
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
  for (const id of ["channel-find", "deletes-find"])
    $(id).addEventListener("submit", (event) => { event.preventDefault(); refresh(); });
  window.addEventListener("hashchange", show);
  document.addEventListener("visibilitychange", refresh);
  show();
}

start();
