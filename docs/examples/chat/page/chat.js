// SPDX-License-Identifier: Apache-2.0
// The data of the chat, and all that a user can do with it. Nothing here touches the document.
//
// An action only asks the gateway. Its effect arrives through `watch`, like that of any other member. So the page shows
// only what the copies have, and a deleted message cannot stay on it.
import { AlreadyDeleted, Client, Denied, NotFound, markRead, messagesOf, openFile, sealFile, trim } from "./lethe.js";

/** How many messages of each channel the device keeps, and loads when the user scrolls up. */
const PAGE = 50;
const HEARTBEAT = 5000;
const RECONNECT_PAUSE = 2000;
/** What sealing adds to the size of a file. */
const SEAL_SIZE = 32;

export const UNREACHABLE = "The server cannot be reached. Try again.";

const lethe = new Client(location.origin, { retryFor: 3000 }); // the gateway; the cookie takes the place of a token

const messageChannel = (room) => `2/${room.id}`;
const reactionChannel = (room) => `3/${room.id}`;
const channelsOf = (rooms) => rooms.flatMap((room) => [messageChannel(room), reactionChannel(room)]);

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
  return { ...message, payload: { ...payload, text, file: isFile ? payload.file : undefined } };
}

async function fetchObject(path, options) {
  const response = await fetch(path, options).catch(() => null);
  if (!response) throw new Error(UNREACHABLE);
  if (!response.ok) throw new Error((await response.json()).detail);
  return response;
}

export class Chat {
  isOffline = false;
  #saved;
  #onChange;
  #watch;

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

  messages(room) {
    return this.#messagesIn(messageChannel(room));
  }

  /** Each has the payload { seq, emoji }. */
  reactions(room) {
    return this.#messagesIn(reactionChannel(room));
  }

  /** A message that is older than the copy may still exist. */
  isDeleted(room, { message_seq }) {
    const copy = this.#saved.get(messageChannel(room));
    const isCovered = !!copy?.position && copy.first_seq <= message_seq;
    return isCovered && !copy.messages.some((one) => one.message_seq === message_seq);
  }

  unread(room) {
    return this.#saved.get(messageChannel(room))?.unread_count ?? 0;
  }

  hasOlder(room) {
    return this.#saved.get(messageChannel(room))?.has_older ?? true;
  }

  #messagesIn(channel) {
    const copy = this.#saved.get(channel);
    return copy ? messagesOf(copy).map(withKnownPayload) : [];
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
        this.isOffline = !(error instanceof Denied); // Denied: the user has lost a room
        this.#onChange();
        await new Promise((resolve) => setTimeout(resolve, RECONNECT_PAUSE));
      }
    }
  }

  /** Returns when the user has other rooms. */
  async #follow() {
    await this.#loadTeam();
    const channels = channelsOf(this.team.rooms);
    this.#watch = lethe.watch(this.#saved, channels, { newest: PAGE, heartbeat: HEARTBEAT });
    for await (const _changed of this.#watch) {
      this.isOffline = false;
      this.#onChange();
      await this.#loadTeam();
      if (String(channelsOf(this.team.rooms)) !== String(channels)) return;
    }
  }

  async #loadTeam() {
    const team = await lethe.request("GET", "/api/team");
    if (team.me !== this.team?.me) await this.#saved.keepOnly([]); // another user has signed in, in another tab
    await this.#saved.set("team", team);
    await this.#saved.keepOnly(["team", ...channelsOf(team.rooms)]); // before any other request, which could fail
    for (const room of this.team.rooms) await this.#shareReadMark(room);
    this.#onChange();
  }

  /** The higher mark counts: that of this device, or that of the user's other devices. */
  async #shareReadMark(room) {
    const seq = this.#saved.get(messageChannel(room))?.read_seq ?? 0;
    if (seq < room.read_seq) await markRead(this.#saved, messageChannel(room), room.read_seq);
    if (seq > room.read_seq) await lethe.request("PUT", `/api/rooms/${room.id}/read`, { body: { seq } });
  }

  /** It works offline. The gateway learns of it with the next heartbeat. */
  async markRead(room) {
    const unread = this.unread(room);
    await markRead(this.#saved, messageChannel(room));
    if (this.unread(room) !== unread) this.#onChange();
  }

  async loadOlder(room) {
    await lethe.loadOlder(this.#saved, messageChannel(room), { limit: PAGE });
    this.#onChange();
  }

  /** A reaction is younger than its message. So none is missing if they reach back as far as the messages. */
  lacksReactions(room) {
    if (!this.#saved.get(reactionChannel(room))?.has_older) return false;
    return this.reactions(room)[0]?.timestamp >= this.messages(room)[0]?.timestamp;
  }

  async loadOlderReactions(room) {
    await lethe.loadOlder(this.#saved, reactionChannel(room), { limit: PAGE });
    this.#onChange();
  }

  /** Drops what the user has scrolled to. */
  async dropOlder(room) {
    for (const channel of channelsOf([room])) await trim(this.#saved, channel, PAGE);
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

  /** Calls with the same `key` store the message once. */
  async send(room, payload, key) {
    try {
      await lethe.send(messageChannel(room), payload, { fromUid: this.team.me, clientMsgNo: key });
    } catch (error) {
      if (!(error instanceof AlreadyDeleted)) throw error; // an earlier call has stored it, and it is deleted by now
    }
  }

  async edit(room, message, text) {
    const payload = { ...message.payload, text };
    await lethe.edit(messageChannel(room), message.message_seq, payload, { expectedVersion: message.version });
  }

  async delete(room, message) {
    await this.#deleteIn(messageChannel(room), message);
  }

  /** A reaction is a message of its user, so it is erased with the user. */
  async toggleReaction(room, message, emoji) {
    const { me } = this.team;
    const seq = message.message_seq;
    const isSame = ({ from_uid, payload }) => from_uid === me && payload.seq === seq && payload.emoji === emoji;
    const mine = this.reactions(room).filter(isSame);
    if (mine.length === 0) await lethe.send(reactionChannel(room), { seq, emoji }, { fromUid: me });
    for (const reaction of mine) await this.#deleteIn(reactionChannel(room), reaction);
  }

  async #deleteIn(channel, message) {
    try {
      await lethe.delete(channel, message.message_seq);
    } catch (error) {
      if (!(error instanceof NotFound)) throw error; // someone else was faster
    }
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
