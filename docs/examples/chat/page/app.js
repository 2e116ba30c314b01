// SPDX-License-Identifier: Apache-2.0
// Connects the document with the chat: `render` shows its data, and the handlers call its methods.
import { Chat, UNREACHABLE, placeOf, signIn, signOut } from "./chat.js";
import { Saved } from "./storage.js";
import * as view from "./view.js";

/** The distance in pixels at which the list counts as scrolled to an end. */
const NEAR = 80;
const NOTICE_TIME = 8000;
/** How long a change waits for the release of a link or button. */
const PRESS_TIME = 5000;
/** A search begins after this pause in typing. It is repeated, so that a deleted message leaves the hits. */
const TYPING_PAUSE = 200;
const SEARCH_AGAIN_TIME = 5000;

const $ = (id) => document.getElementById(id);
/** It is set at once, also offline. The gateway learns of it whenever the page loads. */
const hasSignedOut = "hasSignedOut" in localStorage;
if (hasSignedOut) await Saved.destroy();
const chat = new Chat(await Saved.open(), render);
await chat.open(placeOf(location.hash));
const roomById = (id) => chat.team?.rooms.find((room) => room.id === id);
/** Whether the list ends with the newest message of its channel. */
const isLive = () => !chat.place.kind || chat.place.kind === "thread";

/** What the composer has besides its text: `editing` is a message of `room`, and `file` a File. */
let draft = {};
/** The drafts of other channels, with their `room` and `text`. On the disk, no erasure would reach them. */
const otherDrafts = new Map();
/** The submitted drafts that are not stored yet, by their retry key. Each has its `room`, `channel` and `text`. */
const outbox = new Map();
let isSending = false;
let isAtEnd = isLive();
let isLoading = false;
let noticeTimer;
let pressEnd = 0;
let renderTimer;
/** The hits for the text in the search box; null: the inbox is shown. */
let hits = null;
let searchTimer;

function showError(error) {
  $("notice").textContent = error.code === "no_reply" ? UNREACHABLE : error.detail ?? error.message;
  $("notice").hidden = false;
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => ($("notice").hidden = true), NOTICE_TIME);
}

/** Returns a handler that shows the error of `action` to the user. */
function handler(action) {
  return async (event) => {
    if (event?.type === "submit") event.preventDefault();
    try {
      await action(event);
    } catch (error) {
      showError(error);
    }
  };
}

// Showing

// A browser drops a click if its element is replaced or moved between the press and the release.
const isPressed = () => performance.now() < pressEnd;
document.onpointerdown = ({ target }) => {
  pressEnd = target.closest("a, button") ? performance.now() + PRESS_TIME : 0;
};
document.onpointerup = document.onpointercancel = () => {
  pressEnd = 0;
};

function render() {
  if (!chat.team) return;
  clearTimeout(renderTimer);
  if (isPressed()) {
    renderTimer = setTimeout(render, 50);
    return;
  }
  const { room } = chat;
  $("app").hidden = false;
  $("app").classList.toggle("has-room", !!room);
  $("offline").hidden = !chat.isOffline;
  view.update($("me"), view.profile(chat));
  view.update($("inbox"), view.inbox(chat, room));
  view.update($("hits"), hits ? view.hitList(chat, hits) : []);
  $("inbox").hidden = !!hits;
  $("hits").hidden = !hits;
  if (room) renderRoom(room);
  else $("messages").replaceChildren();

  if (draft.editing && (!roomById(draft.room.id) || chat.isGone(draft.editing))) setDraft({}, "");
  dropOtherDrafts();
  for (const [key, { editing }] of outbox) {
    if (editing && chat.isGone(editing)) outbox.delete(key);
  }
  view.update($("outbox"), view.outboxRows([...outbox.values()]));
}

function renderRoom(room) {
  $("room-name").textContent = room.name;
  $("room-members").textContent = room.members.map((user) => chat.nameOf(user)).sort().join(", ");
  $("change-room").hidden = room.owner !== chat.team.me;
  $("attach").hidden = chat.place.kind === "thread";
  $("text").placeholder = chat.place.kind === "thread" ? "Write a reply" : "Write a message";
  view.update($("place"), view.placeLinks(chat, room));

  // The list stays at its end, or else the messages that the user sees stay in their place.
  const list = $("messages");
  const anchor = [...list.querySelectorAll("article")].find((row) => row.offsetTop > list.scrollTop + NEAR);
  const distance = anchor?.offsetTop - list.scrollTop;
  view.update(list, view.messageList(chat, room));
  if (isAtEnd) list.scrollTop = list.scrollHeight;
  else if (anchor && $(anchor.id)) list.scrollTop = $(anchor.id).offsetTop - distance;
  else if (chat.place.kind === "before") list.scrollTop = list.scrollHeight;
  else list.querySelector(".linked")?.scrollIntoView({ block: "center" });
  followScrolling();
}

/** Marks the room as read at the end of the list, and loads what is missing at its start. */
const followScrolling = handler(async () => {
  const { room, channel, place } = chat;
  if (!room || !isLive() || isPressed()) return; // during a press, the list can be out of date
  const list = $("messages");
  const isVisible = ({ offsetTop, offsetHeight }) =>
    offsetTop + offsetHeight > list.scrollTop && offsetTop < list.scrollTop + list.clientHeight;
  const seqs = [...list.querySelectorAll("[data-seq]")].filter(isVisible).map((row) => Number(row.dataset.seq));
  const wantsOlder = !chat.isOffline && list.scrollTop < NEAR && chat.hasOlder(channel);
  if (!place.kind && !wantsOlder && seqs.length > 0) chat.lookAt(seqs[0], seqs.at(-1));
  if (!place.kind && isAtEnd && !document.hidden && chat.unread(room) > 0) await chat.markRead(room);

  if (isLoading || !wantsOlder) return;
  isLoading = true;
  try {
    await chat.loadOlder(channel, seqs.at(-1) ?? Infinity);
  } finally {
    isLoading = false;
  }
  await followScrolling();
});

$("messages").onscroll = ({ target: list }) => {
  isAtEnd = isLive() && list.scrollHeight - list.scrollTop - list.clientHeight < NEAR;
  followScrolling();
};
new ResizeObserver(render).observe($("messages"));
document.onvisibilitychange = followScrolling;

window.onhashchange = handler(async () => {
  if (chat.room && hasDraft()) otherDrafts.set(chat.channel, { ...draft, room: chat.room, text: $("text").value });
  const opening = chat.open(placeOf(location.hash));
  const { text = "", ...next } = otherDrafts.get(chat.channel) ?? {};
  otherDrafts.delete(chat.channel);
  setDraft(next, text);

  $("messages").replaceChildren();
  isAtEnd = isLive();
  render();
  await opening;
  render();
});

$("date").onchange = ({ target }) => {
  if (target.value && target.validity.valid) location.hash = `${chat.room.id}/date/${target.value}`;
};

// Searching

function searchAfter(pause) {
  clearTimeout(searchTimer);
  const timer = setTimeout(async () => {
    const text = $("search").value.trim();
    let found = null; // also after a failure, because the old hits may have been deleted
    try {
      if (text && !document.hidden) found = await chat.search(text);
    } catch (error) {
      if (timer === searchTimer) showError(error);
    }
    if (timer !== searchTimer) return; // the user has typed on
    hits = found;
    render();
    if (text) searchAfter(SEARCH_AGAIN_TIME);
  }, pause);
  searchTimer = timer;
}

$("search").oninput = () => searchAfter(TYPING_PAUSE);

// The buttons of a message

const MESSAGE_ACTIONS = {
  react: (room, message, button) => chat.toggleReaction(room, message.message_seq, button.value),
  moreReactions: (room, message) => chat.loadMoreReactions(room, message.message_seq),

  edit(room, message) {
    setDraft({ room, editing: message }, message.payload.text);
    $("text").focus();
  },

  async delete(_room, message) {
    if (confirm("Delete this message for everyone?")) await chat.delete(message);
  },

  async download(room, message) {
    const href = URL.createObjectURL(await chat.download(room, message));
    Object.assign(document.createElement("a"), { href, download: message.payload.file.name }).click();
    URL.revokeObjectURL(href);
  },
};

$("messages").onclick = handler(async (event) => {
  const button = event.target.closest("[data-action]");
  if (!button) return;
  const { channel, seq } = button.closest("article").dataset;
  const message = chat.find(channel, Number(seq));
  if (!message) return; // it was deleted during the press
  await MESSAGE_ACTIONS[button.dataset.action](chat.room, message, button);
});

// The composer

function setDraft(next, text = $("text").value) {
  draft = next;
  $("text").value = text;
  $("file").value = "";
  $("draft").hidden = !draft.editing && !draft.file;
  $("draft-note").textContent = draft.editing ? "Editing your message" : draft.file?.name;
  $("attach").disabled = !!draft.editing;
}

const hasDraft = () => !!($("text").value.trim() || draft.file || draft.editing);

/** A draft goes with its room. An edit has the text of its message, so it stays only while the copy has that. */
function dropOtherDrafts() {
  for (const [channel, { room, editing }] of otherDrafts) {
    const isEditGone = editing && !chat.find(editing.channel, editing.message_seq);
    if (!roomById(room.id) || isEditGone) otherDrafts.delete(channel);
  }
}

/** A second attempt has the same key and the same object, so the message is stored once. */
async function deliver(entry) {
  const { room, channel, text, editing, file, key } = entry;
  if (editing) return chat.edit(editing, text);

  entry.payload ??= { text, file: file && (await chat.upload(room, file)) };
  await chat.send(channel, entry.payload, key);
  if (channel !== chat.channel) return;
  if (!isLive()) location.hash = room.id;
  $("messages").scrollTop = $("messages").scrollHeight;
}

/** Delivers the entries in their order. One that fails stays, and does not stop the others. */
async function emptyOutbox() {
  render();
  if (isSending) return;

  isSending = true;
  for (let entry; (entry = [...outbox.values()].find((one) => !one.hasFailed));) {
    try {
      await deliver(entry);
      outbox.delete(entry.key);
    } catch (error) {
      entry.hasFailed = true;
      showError(error);
    }
    render();
  }
  isSending = false;
}

/** The composer is free at once, so that the user can go on writing. Without a draft, it repeats what has failed. */
$("composer").onsubmit = handler(async () => {
  const text = $("text").value.trim();
  if (text || draft.file || draft.editing?.payload.file) {
    const key = crypto.getRandomValues(new Uint32Array(4)).join("-"); // randomUUID needs HTTPS
    outbox.set(key, { ...draft, room: chat.room, channel: chat.channel, text, key });
    setDraft({}, "");
  } else {
    for (const entry of outbox.values()) entry.hasFailed = false;
  }
  await emptyOutbox();
});

$("outbox").onclick = handler(async ({ target }) => {
  const entry = outbox.get(target.value);
  if (!entry) return;
  if (target.dataset.action === "discard") outbox.delete(entry.key);
  else entry.hasFailed = false;
  await emptyOutbox();
});

$("text").onkeydown = (event) => {
  if (event.key === "Escape") $("cancel-draft").click();
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  $("composer").requestSubmit();
};
$("attach").onclick = () => $("file").click();
$("file").onchange = () => setDraft({ file: $("file").files[0] });
$("cancel-draft").onclick = () => setDraft({}, draft.editing ? "" : $("text").value);

// Rooms

/** room: null for a new one. */
function showRoomDialog(room) {
  const form = $("room-form");
  form.elements.room.value = room?.name ?? "";
  $("member-choices").replaceChildren(...view.memberChoices(chat, room));
  form.onsubmit = handler(async () => {
    $("room-dialog").close();
    location.hash = await chat.saveRoom(room, form.elements.room.value, new FormData(form).getAll("member"));
  });
  $("room-dialog").showModal();
}

$("new-room").onclick = () => showRoomDialog(null);
$("change-room").onclick = () => showRoomDialog(chat.room);
$("cancel-room").onclick = () => $("room-dialog").close();

// The session

const hasUnsent = () => hasDraft() || otherDrafts.size > 0 || outbox.size > 0;

window.onbeforeunload = (event) => {
  if (hasUnsent()) event.preventDefault();
};

/** Does not ask, because the messages of a session that has ended must not stay on the screen. */
function reload() {
  window.onbeforeunload = null;
  location.reload();
}

$("sign-in").onsubmit = handler(async () => {
  const { user, password } = $("sign-in").elements;
  await signIn(user.value, password.value);
  localStorage.removeItem("hasSignedOut");
  reload();
});

$("sign-out").onclick = () => {
  if (hasUnsent() && !confirm("Sign out, and lose what you have not sent?")) return;
  localStorage.hasSignedOut = "yes";
  window.onbeforeunload = null;
  location.replace("/");
};

window.onstorage = reload; // the user has signed in or out in another tab

// Without HTTPS, a browser has no service workers.
navigator.serviceWorker?.register("worker.js").catch((error) => console.warn("the page will not load offline:", error));
render();
if (hasSignedOut) await signOut().catch(() => {}); // it fails offline, or if the session has ended already
else await chat.run();
await Saved.destroy(); // the session has ended, so the device keeps no message
if (chat.team) reload();
else $("sign-in").hidden = false;
