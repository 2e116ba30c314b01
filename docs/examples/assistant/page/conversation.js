// SPDX-License-Identifier: Apache-2.0
// The open conversation. It shows only what the server's events say (events.py), so all tabs agree.
import { $, action, call, confirmIn, editIn, fill, iconButton, make, randomId } from "./common.js";
import { markdown } from "./markdown.js";
import * as sidebar from "./sidebar.js";

const ENDINGS = {
  stopped: "You stopped this answer.",
  interrupted: "This answer was interrupted.",
  failed: "The model could not finish this answer.",
};
const empty = () => ({ title: "", turns: new Map(), current: "", answering: null, draft: "" });

let name = null;
let state = empty();
let events = null;
let reconnection = null;
let unconfirmed = null; // the last request for an answer, until it has succeeded

const pathOf = (route) => `${route}/${encodeURIComponent(name)}`;

export function open(newName) {
  name = newName;
  state = empty();
  render();
  $("welcome").hidden = $("error").hidden = true;
  sidebar.select(name);
  connect();
}

// Events

export function disconnect() {
  events?.close();
  clearTimeout(reconnection);
}

export function connect() {
  disconnect();
  let isFirst = true;
  events = new EventSource(pathOf("events"));
  events.onmessage = ({ data }) => {
    if (isFirst) state = empty();
    $("offline").hidden = true;
    apply(JSON.parse(data), isFirst);
    isFirst = false;
  };
  events.onerror = () => {
    // The browser would give up after an error of a proxy.
    disconnect();
    $("offline").hidden = false;
    reconnection = setTimeout(connect, 1000 + 1000 * Math.random());
  };
}

function apply({ title, current, answering, turns, removed, draft }, isFirst) {
  const { scrollHeight, scrollTop, clientHeight } = $("scroller");
  const isAtEnd = scrollHeight - scrollTop - clientHeight < 80;
  const isSameAnswer = answering?.id === state.answering?.id;
  const isSameTree = !turns.length && !removed.length && current === state.current && title === state.title;
  if (!isFirst && title !== state.title) sidebar.update();

  for (const turn of turns) state.turns.set(turn.id, turn);
  for (const id of removed) state.turns.delete(id);
  Object.assign(state, { title, current, answering, draft: (isSameAnswer ? state.draft : "") + draft });

  if (isFirst || !isSameAnswer || !isSameTree) render();
  fill($("draft"), markdown(state.draft));
  if (isAtEnd || (answering && !isSameAnswer)) $("scroller").scrollTop = $("scroller").scrollHeight;
}

// Showing

function branch() {
  const turns = [];
  const last = state.answering ? state.answering.parent : state.current;
  for (let turn = state.turns.get(last); turn; turn = state.turns.get(turn.parent)) turns.push(turn);
  return turns.reverse();
}

function render() {
  const turns = branch();
  const isAnswering = state.answering !== null;
  $("title").textContent = state.title; // not document.title, which the browser keeps in its history
  $("rename").hidden = $("remove").hidden = !state.title && !turns.length;
  $("welcome").hidden = turns.length > 0;
  fill($("turns"), turns.map(turnElement));
  $("draft").hidden = $("stop").hidden = !isAnswering;
  $("ask").hidden = isAnswering;
}

function turnElement(turn) {
  const element = make("article", { className: turn.role });
  const tools = make("div", { className: "tools" }, ...branchSwitch(turn));
  for (const file of turn.files ?? []) element.append(make("p", { className: "note" }, `${file} (not imported)`));
  if (turn.role === "user") {
    if (turn.text) element.append(make("p", { className: "bubble" }, turn.text));
    tools.append(iconButton("pen", "Edit", action(() => edit(turn))));
    const lacksAnswer = turn.id === state.current && !state.answering;
    if (lacksAnswer) tools.append(iconButton("again", "Answer", action(() => regenerate(turn.id))));
  } else {
    element.append(...markdown(turn.text));
    if (turn.ending) element.append(make("p", { className: "note" }, ENDINGS[turn.ending]));
    if (turn.parent) tools.append(iconButton("again", "Regenerate", action(() => regenerate(turn.parent))));
  }
  element.append(tools);
  for (const button of element.querySelectorAll("button")) button.disabled ||= state.answering !== null;
  return element;
}

function branchSwitch(turn) {
  const siblings = [...state.turns.values()].filter((other) => other.parent === turn.parent);
  if (siblings.length === 1) return [];
  const at = siblings.indexOf(turn);
  const arrow = (icon, label, sibling) => {
    const choose = action(() => call("POST", pathOf("choose"), { turn: sibling.id }));
    return Object.assign(iconButton(icon, label, choose), { disabled: !sibling });
  };
  return [
    arrow("left", "Previous branch", siblings[at - 1]),
    make("span", {}, `${at + 1} / ${siblings.length}`),
    arrow("right", "Next branch", siblings[at + 1]),
  ];
}

// Actions

/** Asks for an answer. After an error, the same text is sent with the same key, so it is stored once. */
async function requestAnswer(route, query, text) {
  const request = JSON.stringify([pathOf(route), text ?? query]);
  if (unconfirmed?.request !== request) unconfirmed = { request, key: randomId() };
  try {
    await call("POST", pathOf(route), { ...query, key: unconfirmed.key }, text);
  } catch (error) {
    if (error.status < 500) unconfirmed = null; // it was refused
    throw error;
  }
  unconfirmed = null;
}

const regenerate = (question) => requestAnswer("regenerate", { question });

async function edit(turn) {
  const text = await editIn($("edit-dialog"), turn.text);
  if (text !== null) await requestAnswer("ask", { parent: turn.parent }, text);
}

function fitText() {
  $("text").style.height = "auto";
  $("text").style.height = `${$("text").scrollHeight}px`;
}

$("form").onsubmit = action(async () => {
  const text = $("text").value;
  if (state.answering || !text.trim()) return;
  await requestAnswer("ask", state.current ? { parent: state.current } : {}, text);
  // The text stays until it is stored, and so does what the user has typed since.
  if ($("text").value.startsWith(text)) $("text").value = $("text").value.slice(text.length);
  fitText();
  await sidebar.refresh();
});

$("text").oninput = fitText;
$("text").onkeydown = (event) => {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  $("form").requestSubmit();
};

const stop = action(() => call("POST", pathOf("stop")));
$("stop").onclick = (event) => {
  if (event.detail < 2) stop(); // it takes the place of Send, so the second half of a double click lands here
};

$("rename").onclick = action(async () => {
  const title = await editIn($("rename-dialog"), state.title);
  if (title !== null) await call("POST", pathOf("rename"), {}, title);
});

$("remove").onclick = action(async () => {
  if (!(await confirmIn($("remove-dialog")))) return;
  await call("POST", pathOf("delete"));
  location.hash = "";
  await sidebar.refresh();
});
