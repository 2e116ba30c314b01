// SPDX-License-Identifier: Apache-2.0
// Requests, elements and dialogs. Text reaches the page only as text nodes, never as HTML.

export const $ = (id) => document.getElementById(id);

export function make(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

/** How long `fill` waits for the release of a link or button. */
const PRESS_TIME = 5000;
let press = null; // {target, end}
const postponedFills = new Map(); // timers, by their element

document.onpointerdown = ({ target }) => {
  press = { target: target.closest("a, button"), end: performance.now() + PRESS_TIME };
};
document.onpointerup = document.onpointercancel = () => {
  press = null;
};

/** Replaces the children of `parent`. It waits while one is pressed, because the browser would drop that click. */
export function fill(parent, children) {
  clearTimeout(postponedFills.get(parent));
  const isPressed = press !== null && performance.now() < press.end && parent.contains(press.target);
  if (isPressed) postponedFills.set(parent, setTimeout(fill, 50, parent, children));
  else parent.replaceChildren(...children);
}

/** Returns a button with a symbol of icons.svg. */
export function iconButton(icon, label, onclick) {
  const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
  svg.appendChild(document.createElementNS(svg.namespaceURI, "use")).setAttribute("href", `icons.svg#${icon}`);
  return make("button", { className: `icon ${icon}`, title: label, ariaLabel: label, onclick }, svg);
}

export function randomId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(12)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

export const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** Sends a request, and returns the reply. An error has a message for the user, and the `status` if there is one. */
export async function call(method, path, query = {}, body = undefined) {
  const reply = await fetch(`${path}?${new URLSearchParams(query)}`, { method, body }).catch(() => {
    throw new Error("The server cannot be reached. Try again in a moment.");
  });
  if (reply.ok) return reply;
  const problem = await reply.json().catch(() => ({ error: "The server has failed. Try again in a moment." }));
  throw Object.assign(new Error(problem.error), { status: reply.status });
}

/** Returns an event handler that shows the error of `run`, and ignores further clicks while it runs. */
export function action(run) {
  let isRunning = false;
  return async (event) => {
    event?.preventDefault();
    if (isRunning) return;
    isRunning = true;
    $("error").hidden = true;
    try {
      await run();
    } catch (error) {
      Object.assign($("error"), { textContent: error.message, hidden: false });
    } finally {
      isRunning = false;
    }
  };
}

/** Shows a dialog, and returns whether the user has agreed. */
export function confirmIn(dialog) {
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => (dialog.onclose = () => resolve(dialog.returnValue === "yes")));
}

/** Lets the user change a text in a dialog. Returns null if the user cancels. */
export async function editIn(dialog, text) {
  const field = dialog.querySelector("[name=text]");
  field.value = text;
  const answer = confirmIn(dialog);
  field.select();

  const edited = (await answer) ? field.value : null;
  field.value = ""; // no delete would reach it
  return edited;
}
