// SPDX-License-Identifier: Apache-2.0
// The list of conversations, the latest first, one page at a time. The search box narrows it.
import { $, action, call, fill, make, sleep } from "./common.js";

/** Another tab or device can delete a conversation, so the list is read again after this time. */
const UPDATE_PAUSE = 10_000;
/** A search begins when the user has not typed for this time. */
const TYPING_PAUSE = 200;

let entries = []; // {id, title, time}
let pagesCount = 1;
let selected = null;
let requests = 0;
let typingTimer;

/** Reads all pages that are shown. */
async function load() {
  const number = ++requests;
  const words = $("search").value.trim();
  const found = [];
  let cursor = null;
  for (let page = 0; page < pagesCount && (page === 0 || cursor); page++) {
    const query = cursor ? { cursor } : {};
    const reply = await (words ? call("POST", "search", {}, words) : call("GET", "titles", query));
    found.push(...(await reply.json()));
    cursor = reply.headers.get("Next-Cursor");
    if (number !== requests) return; // a later request has the newer list
  }

  $("more").hidden = !cursor;
  $("no-hits").hidden = !words || found.length > 0;
  if (JSON.stringify(found) === JSON.stringify(entries)) return; // a new list would take the focus away
  entries = found;
  render();
}

/** Returns to the first page. */
export async function refresh() {
  pagesCount = 1;
  await load();
  $("titles").parentElement.scrollTop = 0;
}

/** The user has not asked for this, and the open conversation already shows if the server cannot be reached. */
export const update = () => load().catch(console.warn);

export async function keepUpToDate() {
  while (true) {
    await sleep(UPDATE_PAUSE);
    if (!document.hidden) await update();
  }
}

export function select(id) {
  selected = id;
  document.body.classList.remove("menu-open");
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
}

$("more").onclick = action(() => {
  pagesCount++;
  return load();
});
$("search").oninput = () => {
  clearTimeout(typingTimer);
  typingTimer = setTimeout(action(refresh), TYPING_PAUSE);
};
$("menu").onclick = () => document.body.classList.add("menu-open");
$("shade").onclick = $("titles").onclick = () => document.body.classList.remove("menu-open");
