// SPDX-License-Identifier: Apache-2.0
// The list of conversations, the latest first, one page at a time.
import { $, action, call, fill, make } from "./common.js";

let entries = []; // {id, title, time}
let cursor = null; // of the next page
let selected = null;
let requests = 0;

async function load(query, kept) {
  const number = ++requests;
  const reply = await call("GET", "titles", query);
  const page = await reply.json();
  if (number !== requests) return; // a later request has the newer list
  entries = [...kept, ...page];
  cursor = reply.headers.get("Next-Cursor");
  render();
  if (!kept.length) $("titles").parentElement.scrollTop = 0;
}

export const refresh = () => load({}, []);

export function select(id) {
  selected = id;
  document.body.classList.remove("menu-open");
  render();
}

export function setTitle(id, title) {
  entries = entries.map((entry) => (entry.id === id ? { ...entry, title } : entry));
  render();
}

function periodOf(time) {
  const days = Math.ceil((new Date().setHours(0, 0, 0, 0) - time) / 86400000);
  if (days <= 0) return "Today";
  if (days === 1) return "Yesterday";
  if (days <= 7) return "Last 7 days";
  return new Date(time).toLocaleDateString("en", { month: "long", year: "numeric" });
}

function render() {
  const elements = [];
  let period = null;
  for (const { id, title, time } of entries) {
    if (period !== periodOf(time)) elements.push(make("h2", {}, (period = periodOf(time))));
    const ariaCurrent = id === selected ? "page" : null;
    elements.push(make("a", { href: `#${encodeURIComponent(id)}`, title, ariaCurrent }, title));
  }
  fill($("titles"), elements);
  $("more").hidden = !cursor;
}

$("more").onclick = action(() => load({ cursor }, entries));
$("menu").onclick = () => document.body.classList.add("menu-open");
$("shade").onclick = $("titles").onclick = () => document.body.classList.remove("menu-open");
