// SPDX-License-Identifier: Apache-2.0
// The data of the chat, and all that a user can do with it. Nothing here touches the document.
//
// An action only asks the gateway. Its effect arrives through `watch`, like that of any other member. So the page shows
// only what is kept up to date, and a deleted message cannot stay on it.
import { AlreadyDeleted, Client, Denied, NotFound, markRead, messagesOf, openFile, sealFile, trim } from "./lethe.js";

/** How many messages of each room the device keeps, and how many it loads at once. */
const PAGE = 30;
/** How many reactions come with a message, and how many more with a click. */
const FIRST_REACTIONS = 6;
const MORE_REACTIONS = 100;
/** The reactions and threads of this many messages above and below the screen are kept up to date too. */
const MARGIN = 10;
/** How many seqs before its message a link begins. */
const CONTEXT = 10;
const ALL_SEQS = { from: 0, to: Infinity };
const HEARTBEAT = 5000;
const RECONNECT_PAUSE = 2000;
/** What sealing adds to the size of a file. */
const SEAL_SIZE = 32;

export const UNREACHABLE = "The server cannot be reached. Try again.";

const lethe = new Client(location.origin, { retryFor: 3000 }); // the gateway; the cookie takes the place of a token

// channels.py describes the channels.
export const messageChannel = (room) => `2/${room.id}`;
const reactionChannel = (room, seq) => `3/${room.id}.${seq}`;
export const threadChannel = (room, seq) => `4/${room.id}.${seq}`;
const isRoom = (channel) => channel.startsWith("2/");
const isSeq = (value) => Number.isInteger(value) && value > 0 && value < 1e15;
const NOTICE_SENDER = "chat";

/** What each kind of place reads from its room, in one request. A place without a kind shows the latest messages. */
const EXCERPTS = {
  date: (day) => ({ since: new Date(`${day}T00:00`), limit: PAGE }),
  message: (seq) => ({ afterSeq: Math.max(seq - CONTEXT - 1, 0), limit: PAGE }),
  after: (seq) => ({ afterSeq: seq, limit: PAGE }),
  before: (seq) => ({ beforeSeq: seq, limit: PAGE }),
  thread: (seq) => ({ seqs: [seq] }),
};

/** Parses "#ROOM" or "#ROOM/KIND/VALUE". The place without a room is the inbox. */
export function placeOf(hash) {
  const [id, kind, value] = hash.slice(1).split("/");
  const isValid = kind === "date" ? Date.parse(`${value}T00:00`) > 0 : isSeq(Number(value));
  if (!Object.hasOwn(EXCERPTS, kind) || !isValid) return { id };
  return { id, kind, value: kind === "date" ? value : Number(value) };
}

export const signIn = (name, password) => lethe.request("POST", "/api/session", { body: { name, password } });
export const signOut = () => lethe.request("DELETE", "/api/session", { repeatable: true });

/** Another program, such as lethectl, can send a payload that the gateway would refuse. It must not break the page. */
function withKnownPayload(message) {
  const { payload, payload_encoding } = message;
  if (payload_encoding !== "json" || !(payload instanceof Object)) {
    return { ...message, payload: { text: String(payload) } };
  }

  const text = typeof payload.text === "string" ? payload.text : "";
  const isFile = typeof payload.file?.name === "string" && typeof payload.file.size === "number";
  const isNotice = message.from_uid === NOTICE_SENDER && isSeq(payload.thread);
  const known = { text, file: isFile ? payload.file : undefined, thread: isNotice ? payload.thread : undefined };
  return { ...message, payload: { ...payload, ...known } };
}

async function fetchObject(path, options) {
  const response = await fetch(path, options).catch(() => null);
  if (!response) throw new Error(UNREACHABLE);
  if (!response.ok) throw new Error((await response.json()).detail);
  return response;
}

export class Chat {
  isOffline = false;
  /** What the user has opened: see placeOf. */
  place = {};
  #saved;
  #onChange;
  #watch;
  /** Whether the copies of the rooms were brought up to date, since the start or the last failure. */
  #isCurrent = false;
  /** The copies of reactions and threads. They are only in memory, and only for the messages near the screen. */
  #attached = new Map();
  /** The place for which they were made. */
  #attachedPlace;
  /** The seqs that count as near the screen. */
  #near = ALL_SEQS;
  /** The messages that were read for the place, and the position that the copy of their room had before that. */
  #excerpt;
  #cache = {
    get: (channel) => (isRoom(channel) ? this.#saved : this.#attached).get(channel),
    set: (channel, copy) => (isRoom(channel) ? this.#saved : this.#attached).set(channel, copy),
  };

  /** onChange is called when anything may look different. */
  constructor(saved, onChange) {
    this.#saved = saved;
    this.#onChange = onChange;
  }

  // Reading, also offline

  /** As `describe_team` in gateway.py returns it; undefined before the first reply. */
  get team() {
    return this.#saved.get("team");
  }

  nameOf(user) {
    return Object.hasOwn(this.team.names, user) ? this.team.names[user] : "Former member";
  }

  /** The room of the place, if the user is a member. */
  get room() {
    return this.team?.rooms.find((room) => room.id === this.place.id);
  }

  /** The channel to which the user writes at this place. */
  get channel() {
    if (!this.room) return undefined;
    return this.place.kind === "thread" ? threadChannel(this.room, this.place.value) : messageChannel(this.room);
  }

  /** The newest messages of a channel. Each has its `channel`. */
  messages(channel) {
    const copy = this.#copyOf(channel);
    return copy ? messagesOf(copy).map((one) => ({ ...withKnownPayload(one), channel })) : [];
  }

  /** The messages of the room that the place shows; undefined while they load. In a thread, that is its message. */
  get shown() {
    if (!this.room) return undefined;
    if (!this.place.kind) return this.messages(messageChannel(this.room));
    const channel = messageChannel(this.room);
    return this.#excerpt?.messages.map((one) => ({ ...withKnownPayload(one), channel, isOld: true }));
  }

  /** Returns the message as it is now, if the page has it. */
  find(channel, seq) {
    const isIt = (one) => one.channel === channel && one.message_seq === seq;
    return this.shown?.find(isIt) ?? this.messages(channel).find(isIt);
  }

  /** Returns the newest reactions, each with the payload { emoji }, and how many `more` there are. */
  reactions(room, seq) {
    const newest = this.messages(reactionChannel(room, seq));
    return { newest, more: this.#count(reactionChannel(room, seq)) - newest.length };
  }

  replyCount(room, seq) {
    return this.#count(threadChannel(room, seq));
  }

  /** Whether its text must leave the page. A message that newer ones have pushed out of the copy may still exist. */
  isGone({ channel, message_seq, isOld }) {
    const copy = this.#copyOf(channel);
    const isPushedOut = isRoom(channel) && !isOld && !(copy?.position && copy.first_seq <= message_seq);
    return !isPushedOut && !this.find(channel, message_seq);
  }

  unread(room) {
    return this.#count(messageChannel(room));
  }

  /** Undefined before the first sync of the channel. */
  hasOlder(channel) {
    const copy = this.#copyOf(channel);
    return copy?.position ? copy.has_older : undefined;
  }

  /** Only rooms are marked as read. So for reactions and threads, this counts all. */
  #count(channel) {
    return this.#copyOf(channel)?.unread_count ?? 0;
  }

  #copyOf(channel) {
    return isRoom(channel) || this.#attachedPlace === this.place ? this.#cache.get(channel) : undefined;
  }

  // Moving

  async open(place) {
    const left = this.room;
    this.place = place;
    this.#excerpt = undefined;
    this.#near = ALL_SEQS;
    this.#watch?.close(); // `run` begins again
    if (left) await trim(this.#cache, messageChannel(left), PAGE); // drops what the user has scrolled to
  }

  /** Says which of the latest messages are the first and the last on the screen. */
  lookAt(firstSeq, lastSeq) {
    const seqs = this.shown.map((one) => one.message_seq);
    const { from, to } = this.#near;
    const passed = seqs.filter((seq) => from <= seq && seq < firstSeq).length;
    if (from <= firstSeq && lastSeq <= to && passed <= 2 * PAGE) return;

    const [before, after] = [seqs.filter((seq) => seq < firstSeq), seqs.filter((seq) => seq > lastSeq)];
    this.#near = { from: before.at(-MARGIN) ?? 0, to: after[MARGIN] ?? Infinity };
    this.#watch?.close();
  }

  /** Returns how many messages each copy is to keep, by channel. */
  #wantedCopies() {
    const { room, place } = this;
    const wanted = new Map(this.team.rooms.map((one) => [messageChannel(one), PAGE]));
    if (!room || !this.#isCurrent) return wanted;
    if (place.kind === "thread") return wanted.set(this.channel, PAGE).set(reactionChannel(room, place.value), PAGE);

    for (const { message_seq, payload } of this.shown ?? []) {
      if (message_seq < this.#near.from || message_seq > this.#near.to) continue;
      wanted.set(threadChannel(room, payload.thread ?? message_seq), 1);
      if (!payload.thread) wanted.set(reactionChannel(room, message_seq), FIRST_REACTIONS);
    }
    return wanted;
  }

  // Staying up to date

  /** Keeps the team and the copies up to date. It returns when the user has no session. */
  async run() {
    while (true) {
      try {
        await this.#follow();
      } catch (error) {
        if (error.status === 401) return;
        console.warn(error);
        this.#isCurrent = false;
        this.isOffline = !(error instanceof Denied); // Denied: the user has lost a room
        this.#onChange();
        await new Promise((resolve) => setTimeout(resolve, RECONNECT_PAUSE));
      }
    }
  }

  /** Returns when the page needs other channels. */
  async #follow() {
    const { place } = this;
    await this.#loadTeam();
    if (this.#isCurrent) await this.#readExcerpt();
    const wanted = this.#wantedCopies();
    for (const channel of this.#attached.keys()) {
      if (this.#attachedPlace !== place || !wanted.has(channel)) this.#attached.delete(channel);
    }
    this.#attachedPlace = place;
    for (const [channel, newest] of wanted) {
      if (!this.#cache.get(channel)?.newest) await trim(this.#cache, channel, newest);
    }

    const isOutdated = () => this.place !== place || String([...this.#wantedCopies()]) !== String([...wanted]);
    if (isOutdated()) return;
    this.#watch = lethe.watch(this.#cache, wanted.keys(), { newest: 1, heartbeat: HEARTBEAT }); // it shrinks no copy
    for await (const _changed of this.#watch) {
      this.isOffline = false;
      this.#isCurrent = true;
      await this.#readExcerpt();
      this.#onChange();
      await this.#loadTeam();
      if (isOutdated()) return;
    }
  }

  /** An excerpt is no copy. It is read again after each change of its room, which moves the position of that copy. */
  async #readExcerpt() {
    const { room, place } = this;
    const position = room && this.#saved.get(messageChannel(room))?.position;
    if (!position || !place.kind || position === this.#excerpt?.position) return;

    const messages = [];
    for await (const one of lethe.history(messageChannel(room), EXCERPTS[place.kind](place.value))) messages.push(one);
    if (this.place === place) this.#excerpt = { messages, position };
    this.#onChange();
  }

  async #loadTeam() {
    const team = await lethe.request("GET", "/api/team");
    if (team.me !== this.team?.me) await this.#saved.keepOnly([]); // another user has signed in, in another tab
    await this.#saved.set("team", team);
    await this.#saved.keepOnly(["team", ...team.rooms.map(messageChannel)]); // before any other request, which can fail
    for (const room of this.team.rooms) await this.#shareReadMark(room);
    this.#onChange();
  }

  /** The higher mark counts: that of this device, or that of the user's other devices. */
  async #shareReadMark(room) {
    const seq = this.#saved.get(messageChannel(room))?.read_seq ?? 0;
    if (seq < room.read_seq) await markRead(this.#cache, messageChannel(room), room.read_seq);
    if (seq > room.read_seq) await lethe.request("PUT", `/api/rooms/${room.id}/read`, { body: { seq } });
  }

  /** It works offline. The gateway learns of it with the next heartbeat. */
  async markRead(room) {
    const unread = this.unread(room);
    await markRead(this.#cache, messageChannel(room));
    if (this.unread(room) !== unread) this.#onChange();
  }

  /** lastSeq: of the last message on the screen. */
  async loadOlder(channel, lastSeq) {
    const { place } = this;
    await lethe.loadOlder(this.#cache, channel, { limit: PAGE });
    if (isRoom(channel) && this.place === place) {
      const after = this.messages(channel).filter((one) => one.message_seq > lastSeq);
      this.#near = { from: 0, to: after[MARGIN]?.message_seq ?? Infinity };
      this.#watch?.close(); // `run` begins again, with their reactions and threads
    }
    this.#onChange();
  }

  async loadMoreReactions(room, seq) {
    await lethe.loadOlder(this.#cache, reactionChannel(room, seq), { limit: MORE_REACTIONS });
    this.#onChange();
  }

  // Writing

  /** Creates a room if `room` is null. Returns its id. */
  async saveRoom(room, name, members) {
    const [method, path] = room ? ["PUT", `/api/rooms/${room.id}`] : ["POST", "/api/rooms"];
    const { id } = await lethe.request(method, path, { body: { name, members } });
    await this.#loadTeam();
    this.#watch?.close(); // `run` begins again, with the new room
    return id;
  }

  /** Returns the newest messages with all words of the text. They are not kept up to date, so ask again soon. */
  async search(text) {
    const { messages } = await lethe.request("POST", "/api/search", { body: { text }, repeatable: true });
    return messages.map(withKnownPayload);
  }

  /** Calls with the same `key` store the message once. */
  async send(channel, payload, key) {
    try {
      await lethe.send(channel, payload, { fromUid: this.team.me, clientMsgNo: key });
    } catch (error) {
      if (!(error instanceof AlreadyDeleted)) throw error; // an earlier call has stored it, and it is deleted by now
    }
  }

  async edit(message, text) {
    const { file } = message.payload;
    const payload = file ? { text, file } : { text };
    await lethe.edit(message.channel, message.message_seq, payload, { expectedVersion: message.version });
  }

  async delete(message) {
    try {
      await lethe.delete(message.channel, message.message_seq);
    } catch (error) {
      if (!(error instanceof NotFound)) throw error; // someone else was faster
    }
  }

  /** A reaction is a message of its user, so it is erased with the user. */
  async toggleReaction(room, seq, emoji) {
    const { me } = this.team;
    const channel = reactionChannel(room, seq);
    while (this.hasOlder(channel)) await this.loadMoreReactions(room, seq); // the user's own can be among them
    const mine = this.messages(channel).filter(({ from_uid, payload }) => from_uid === me && payload.emoji === emoji);
    if (mine.length === 0) await lethe.send(channel, { emoji }, { fromUid: me });
    for (const reaction of mine) await this.delete(reaction);
  }

  // Files

  /** Seals and stores a File. Returns the member `file` for a payload. */
  async upload(room, source) {
    const limit = this.team.max_upload;
    if (source.size + SEAL_SIZE > limit) throw new Error(`A file must be smaller than ${limit / 2 ** 20} MB.`);
    const { file, sealed } = await sealFile(messageChannel(room), await source.arrayBuffer());
    await fetchObject(`/api/objects/${file.object}`, { method: "PUT", body: sealed });
    return { ...file, name: source.name };
  }

  /** Returns a Blob. Its type keeps the browser from running a file, such as HTML, as a part of this site. */
  async download(room, message) {
    const response = await fetchObject(`/api/rooms/${room.id}/files/${message.message_seq}`);
    const content = await openFile(message.payload.file, await response.arrayBuffer());
    return new Blob([content], { type: "application/octet-stream" });
  }
}
