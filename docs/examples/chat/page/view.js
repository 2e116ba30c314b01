// SPDX-License-Identifier: Apache-2.0
// Builds elements from the data of the chat. Texts become text nodes, never HTML.
//
// A button in a message has only the name of its action. MESSAGE_ACTIONS in app.js says what it does.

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
  const preview = last && `${chat.nameOf(last.from_uid)}: ${last.payload.text || last.payload.file?.name}`;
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
    .map((room) => ({ room, last: chat.messages(room).at(-1) }))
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

function reactionChips(chat, reactions) {
  const chips = chat.team.emojis.flatMap((emoji) => {
    const users = [...new Set(reactions.filter((one) => one.payload.emoji === emoji).map((one) => one.from_uid))];
    if (users.length === 0) return [];
    const title = users.map((user) => chat.nameOf(user)).join(", ");
    const properties = { value: emoji, title, ariaPressed: String(users.includes(chat.team.me)) };
    return actionButton("button", "react", properties, `${emoji} ${users.length}`);
  });
  return chips.length > 0 && element("div.reactions", {}, ...chips);
}

/** It offers only what the gateway allows. */
function toolbar(chat, room, message) {
  const { me, emojis } = chat.team;
  const isMine = message.from_uid === me;
  return element("div.toolbar", {},
    ...emojis.map((emoji) => actionButton("button", "react", { value: emoji }, emoji)),
    isMine && actionButton("button", "edit", {}, "Edit"),
    (isMine || room.owner === me) && actionButton("button.danger", "delete", {}, "Delete"));
}

function messageRow(chat, room, message, reactions, hasHeading) {
  const { text, file } = message.payload;
  const name = chat.nameOf(message.from_uid);
  const row = element("article", { id: `message-${message.message_seq}`, tabIndex: 0 },
    hasHeading && avatar(name),
    hasHeading && element("h3", {}, name, element("time", {}, timeOf(message))),
    text && element("p", {}, text, message.version > 1 && element("small", {}, " (edited)")),
    file && fileCard(file),
    reactionChips(chat, reactions),
    toolbar(chat, room, message));
  row.dataset.seq = message.message_seq;
  return row;
}

export function messageList(chat, room) {
  const reactions = new Map(); // by the seq of their message
  for (const reaction of chat.reactions(room)) {
    const { seq } = reaction.payload;
    reactions.set(seq, [...(reactions.get(seq) ?? []), reaction]);
  }

  let start = `This is the beginning of ${room.name}.`;
  if (chat.hasOlder(room)) start = chat.isOffline ? "Older messages are not on this device." : "Loading…";
  const rows = [element("p.start", {}, start)];
  let previous;
  for (const message of chat.messages(room)) {
    const isNewDay = !previous || dayOf(previous) !== dayOf(message);
    if (isNewDay) rows.push(element("p.day", {}, isToday(message) ? "Today" : dayOf(message)));
    const continues = previous?.from_uid === message.from_uid && message.timestamp - previous.timestamp < GROUP_TIME;
    rows.push(messageRow(chat, room, message, reactions.get(message.message_seq) ?? [], isNewDay || !continues));
    previous = message;
  }
  return rows;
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
