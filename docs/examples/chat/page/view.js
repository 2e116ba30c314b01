// SPDX-License-Identifier: Apache-2.0
// Builds elements from the data of the chat. Texts become text nodes, never HTML.
//
// A button in a message has only the name of its action. MESSAGE_ACTIONS in app.js says what it does.
import { messageChannel } from "./chat.js";

/** A message continues the one before it if the same user has sent it within this time. */
const GROUP_TIME = 5 * 60_000;
const TIME = new Intl.DateTimeFormat([], { timeStyle: "short" });
const DAY = new Intl.DateTimeFormat([], { dateStyle: "medium" });

/** tag: such as "p.note", with classes. Children that are false, null or undefined are left out. */
function element(tag, properties, ...children) {
  const [name, ...classes] = tag.split(".");
  const made = Object.assign(document.createElement(name), properties);
  made.classList.add(...classes);
  made.append(...children.filter(Boolean));
  return made;
}

function actionButton(tag, action, properties, ...children) {
  const button = element(tag, properties, ...children);
  button.dataset.action = action;
  return button;
}

const timeOf = (message) => TIME.format(message.timestamp);
const dayOf = (message) => DAY.format(message.timestamp);
const isToday = (message) => dayOf(message) === dayOf({ timestamp: Date.now() });

function sizeOf(bytes) {
  return bytes < 2 ** 20 ? `${Math.ceil(bytes / 2 ** 10)} KB` : `${(bytes / 2 ** 20).toFixed(1)} MB`;
}

function avatar(name, tag = "span.avatar") {
  const made = element(tag, { ariaHidden: "true" }, [...name][0].toUpperCase());
  made.style.setProperty("--hue", [...name].reduce((hue, letter) => (hue * 31 + letter.codePointAt(0)) % 360, 0));
  return made;
}

export function profile(chat) {
  const name = chat.nameOf(chat.team.me);
  const id = element("small", { title: "Your id. You need it to check a certificate of erasure." }, chat.team.me);
  return [avatar(name), element("div", {}, element("strong", {}, name), id)];
}

export function memberChoices(chat, room) {
  return Object.entries(chat.team.names).map(([user, name]) => {
    const isMe = user === chat.team.me;
    const checked = isMe || !!room?.members.includes(user);
    const box = element("input", { type: "checkbox", name: "member", value: user, checked, disabled: isMe });
    return element("label", {}, box, name);
  });
}

// The inbox

function inboxEntry(chat, room, last, isOpen) {
  const unread = chat.unread(room);
  let preview = last && `${chat.nameOf(last.from_uid)}: ${last.payload.text || (last.payload.file?.name ?? "")}`;
  if (last?.payload.thread) preview = "A thread has begun.";
  return element("a", { href: `#${room.id}`, ariaCurrent: isOpen ? "page" : null },
    avatar(room.name, "span.avatar.square"),
    element("strong", {}, room.name),
    element("time", {}, last && (isToday(last) ? timeOf(last) : dayOf(last))),
    element("span.preview", {}, preview ?? "No messages"),
    unread > 0 && element("span.unread", { title: "Unread messages" }, unread > 99 ? "99+" : String(unread)));
}

/** The room with the latest message comes first. */
export function inbox(chat, openRoom) {
  return chat.team.rooms
    .map((room) => ({ room, last: chat.messages(messageChannel(room)).at(-1) }))
    .sort((a, b) => (b.last?.timestamp ?? 0) - (a.last?.timestamp ?? 0))
    .map(({ room, last }) => inboxEntry(chat, room, last, room === openRoom));
}

// The messages of a room

function fileCard(file) {
  return actionButton("button.file", "download", { title: "Download" },
    element("span.symbol", { ariaHidden: "true" }, "↓"),
    element("strong", {}, file.name),
    element("small", {}, sizeOf(file.size)));
}

const linkTo = (room, kind, value) => `#${room.id}/${kind}/${value}`;

/** Each hit of a search links to its message, or to its thread. */
export function hitList(chat, hits) {
  const rows = hits.flatMap((hit) => {
    const [id, threadSeq] = hit.channel.split("/")[1].split(".");
    const room = chat.team.rooms.find((one) => one.id === id);
    if (!room) return [];
    const href = threadSeq ? linkTo(room, "thread", threadSeq) : linkTo(room, "message", hit.message_seq);
    const heading = `${chat.nameOf(hit.from_uid)} in ${room.name}, ${dayOf(hit)}`;
    return element("a", { href }, element("small", {}, heading), element("span", {}, hit.payload.text));
  });
  return rows.length > 0 ? rows : [element("p.preview", {}, "Nothing was found.")];
}

function reactionChips(chat, { newest, more }) {
  const chips = chat.team.emojis.flatMap((emoji) => {
    const users = [...new Set(newest.filter((one) => one.payload.emoji === emoji).map((one) => one.from_uid))];
    if (users.length === 0) return [];
    const title = users.map((user) => chat.nameOf(user)).join(", ");
    const properties = { value: emoji, title, ariaPressed: String(users.includes(chat.team.me)) };
    return actionButton("button", "react", properties, `${emoji} ${users.length}`);
  });
  if (more > 0) chips.push(actionButton("button", "moreReactions", { title: "Show more reactions" }, `+${more}`));
  return chips.length > 0 && element("div.reactions", {}, ...chips);
}

function threadLink(chat, room, seq) {
  const count = chat.replyCount(room, seq);
  const text = count === 1 ? "1 reply" : `${count} replies`;
  return count > 0 && element("a.replies", { href: linkTo(room, "thread", seq) }, text);
}

/** It offers only what the gateway allows. */
function toolbar(chat, room, message, isReply) {
  const { me, emojis } = chat.team;
  const isMine = message.from_uid === me;
  return element("div.toolbar", {},
    ...(isReply ? [] : emojis).map((emoji) => actionButton("button", "react", { value: emoji }, emoji)),
    !isReply && element("a", { href: linkTo(room, "thread", message.message_seq) }, "Reply"),
    !isReply && element("a", { href: linkTo(room, "message", message.message_seq) }, "Link"),
    isMine && actionButton("button", "edit", {}, "Edit"),
    (isMine || room.owner === me) && actionButton("button.danger", "delete", {}, "Delete"));
}

function messageRow(chat, room, message, hasHeading) {
  const { message_seq: seq, payload: { text, file } } = message;
  const name = chat.nameOf(message.from_uid);
  const isReply = message.channel !== messageChannel(room);
  const row = element("article", { id: `${isReply ? "reply" : "message"}-${seq}`, tabIndex: 0 },
    hasHeading && avatar(name),
    hasHeading && element("h3", {}, name, element("time", {}, timeOf(message))),
    text && element("p", {}, text, message.version > 1 && element("small", {}, " (edited)")),
    file && fileCard(file),
    !isReply && reactionChips(chat, chat.reactions(room, seq)),
    chat.place.kind !== "thread" && threadLink(chat, room, seq),
    toolbar(chat, room, message, isReply));
  Object.assign(row.dataset, { seq, channel: message.channel });
  row.classList.toggle("linked", chat.place.kind === "message" && chat.place.value === seq);
  return row;
}

/** It leads to the thread also when the thread's message is deleted. */
function noticeRow(chat, room, { message_seq, payload }, messages) {
  const isMessageShown = messages.some((one) => one.message_seq === payload.thread);
  const row = element("p.notice", { id: `message-${message_seq}` },
    element("a", { href: linkTo(room, "thread", payload.thread) }, "A thread has begun."),
    !isMessageShown && threadLink(chat, room, payload.thread));
  row.dataset.seq = message_seq;
  return row;
}

function messageRows(chat, room, messages) {
  const rows = [];
  let previous;
  for (const message of messages) {
    const isNewDay = !previous || dayOf(previous) !== dayOf(message);
    if (isNewDay) rows.push(element("p.day", {}, isToday(message) ? "Today" : dayOf(message)));
    const continues = previous?.from_uid === message.from_uid && message.timestamp - previous.timestamp < GROUP_TIME;
    if (message.payload.thread) rows.push(noticeRow(chat, room, message, messages));
    else rows.push(messageRow(chat, room, message, isNewDay || !continues));
    previous = message;
  }
  return rows;
}

export function messageList(chat, room) {
  const { shown, channel, place } = chat;
  const note = (text) => element("p.start", {}, text);
  const missing = note(chat.isOffline ? "Older messages are not on this device." : "Loading…");
  if (!shown) return [missing];

  const rows = messageRows(chat, room, shown);
  const isComplete = chat.hasOlder(channel) === false;
  if (!place.kind) return [isComplete ? note(`This is the beginning of ${room.name}.`) : missing, ...rows];
  if (place.kind !== "thread") return shown.length > 0 ? rows : [note("There are no messages here.")];
  return [
    ...(shown.length > 0 ? rows.slice(1) : [note("The message was deleted.")]),
    isComplete ? note("Replies") : missing,
    ...messageRows(chat, room, chat.messages(channel)),
  ];
}

/** The ways on from a thread, a date or a link. */
export function placeLinks(chat, room) {
  const { shown = [], place } = chat;
  const link = (id, href, text) => element("a", { id, href }, text);
  if (!place.kind) return [];
  const latest = link("latest", `#${room.id}`, "Latest messages");
  if (place.kind === "thread") return [link("context", linkTo(room, "message", place.value), "In the room"), latest];
  if (shown.length === 0) return [latest];
  return [
    link("earlier", linkTo(room, "before", shown[0].message_seq), "Earlier"),
    link("later", linkTo(room, "after", shown.at(-1).message_seq), "Later"),
    latest,
  ];
}

/** What the user has written, and what is not stored yet. */
export function outboxRows(entries) {
  return entries.map(({ key, text, file, hasFailed }) =>
    element("p", {},
      element("span", {}, `${hasFailed ? "Not sent" : "Sending"}: ${text || file?.name || ""}`),
      hasFailed && actionButton("button", "retry", { type: "button", value: key }, "Try again"),
      hasFailed && actionButton("button", "discard", { type: "button", value: key }, "Discard")));
}

/** Gives an element these children. It keeps those that have not changed, with their focus and selected text. */
export function update(parent, children) {
  const old = new Map([...parent.children].map((child) => [child.outerHTML, child]));
  const wanted = children.map((child) => old.get(child.outerHTML) ?? child);
  const kept = new Set(wanted);
  for (const child of [...parent.children]) {
    if (!kept.has(child)) child.remove();
  }
  wanted.forEach((child, at) => {
    if (parent.children[at] !== child) parent.insertBefore(child, parent.children[at] ?? null);
  });
}
