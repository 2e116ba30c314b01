// SPDX-License-Identifier: Apache-2.0
// An application on the TypeScript client: the twin of app.py. The arguments are the folder for its copies, and the
// compiled client.
import { webcrypto } from "node:crypto";
import { writeFileSync } from "node:fs";
import { createInterface } from "node:readline";

globalThis.crypto ??= webcrypto; // Node 18
const [folder, module] = process.argv.slice(2);
const lethe = await import(module);

const save = (name, map) => writeFileSync(`${folder}/${name}`, JSON.stringify([...map.values()]));
const removeFrom = (map, isGone) => map.forEach((one, key) => isGone(one) && map.delete(key));

/** An object store. */
class Bucket {
  stored = new Map();
  objects = () => [...this.stored].map(([name, { storedAt }]) => ({ name, storedAt }));
  remove = (name) => this.stored.delete(name);
  get = (name) => this.stored.get(name)?.sealed;
  put = (name, sealed) => this.stored.set(name, { sealed, storedAt: Date.now() });
}

/** The store that the feed fills. */
class Index {
  rows = new Map();
  saved = null;
  cursor = () => this.saved;
  clear = () => this.rows.clear();
  put = (one) => this.rows.set(`${one.message_seq} ${one.channel}`, one);

  drop(channel, start, end) {
    removeFrom(this.rows, (one) => one.channel === channel && start <= one.message_seq && one.message_seq <= end);
  }

  forget(slot, start, end) {
    removeFrom(this.rows, (one) => one.slot === slot && start <= one.channel_number && one.channel_number <= end);
  }

  commit(cursor) {
    save("index", this.rows);
    this.saved = cursor;
  }
}

/** Shows a room as its tail reports it. */
class Screen {
  messages = new Map();

  constructor(channel) {
    this.channel = channel;
  }

  /** Continues with another client. */
  async start(client) {
    this.events?.close();
    await this.ended;
    this.events = client.tail(this.channel, this.position ? { position: this.position } : { afterSeq: 0 });
    this.ended = this.follow(this.events).catch((error) => (this.error = error));
  }

  async follow(events) {
    for await (const { event, message, ranges, position } of events) {
      if (event === "message" || (event === "edit" && this.messages.has(message.message_seq))) {
        this.messages.set(message.message_seq, message);
      } else if (event === "delete") {
        const isGone = ({ message_seq: seq }) => ranges.some((one) => one.start_seq <= seq && seq <= one.end_seq);
        removeFrom(this.messages, isGone);
      } else if (event === "reset") {
        this.messages.clear();
      }
      this.position = position;
    }
  }
}

const bucket = new Bucket();
const index = new Index();
const devices = new Map();
let client;
let screen;

const app = {
  async connect(servers, shownChannel, options) {
    client = new lethe.Client(servers, options);
    screen ??= new Screen(shownChannel);
    await screen.start(client);
  },

  atOnce: (calls) => Promise.all(calls.map(([name, values, options]) => client[name](...values, options))),

  readScreen() {
    if (screen.error) throw screen.error;
    return [...screen.messages.values()];
  },

  async syncDevice(name, channels) {
    if (!devices.has(name)) devices.set(name, new Map());
    const cache = devices.get(name);
    await client.sync(cache, [...new Set([...channels, ...cache.keys()])]);

    const copies = Object.fromEntries([...cache].map(([channel, copy]) => [channel, lethe.messagesOf(copy)]));
    for (const channel of Object.keys(copies)) {
      if (!channels.includes(channel)) cache.delete(channel);
    }
    save(name, cache);
    return copies;
  },

  async updateIndex(consumer, prefix) {
    await client.feed(consumer, index, { prefix });
    return [...index.rows.values()].map((one) => [one.channel, one.message_seq, one.payload.text ?? one.payload]);
  },

  async upload(channel, text) {
    const { file, sealed } = await lethe.sealFile(channel, Buffer.from(text));
    bucket.put(file.object, sealed);
    return file;
  },

  async download(file) {
    const sealed = bucket.get(file.object);
    return sealed && Buffer.from(await lethe.openFile(file, sealed)).toString();
  },

  async sweep(prefix) {
    await lethe.sweepFiles(client, bucket, { prefix });
    return [...bucket.stored.keys()];
  },

  discard: (name) => bucket.remove(name),
};

/** The Python client selects the messages of all users if it gets none. This one needs a constant for that. */
const SELECTS_USERS = ["count", "export", "erase", "startDelete"];

async function perform(name, values, options) {
  if (SELECTS_USERS.includes(name) && values.length === 0) values = [lethe.ANY_USER];
  const result = await (app[name] ? app : client)[name](...values, options);
  if (!result?.[Symbol.asyncIterator]) return result ?? null;

  const items = [];
  for await (const item of result) items.push(item);
  return items;
}

for await (const line of createInterface({ input: process.stdin })) {
  try {
    console.log(JSON.stringify({ result: await perform(...JSON.parse(line)) }));
  } catch (error) {
    if (!(error instanceof lethe.LetheError)) throw error;
    console.log(JSON.stringify({ error: [error.name, error.code], text: error.message }));
  }
}
process.exit(); // the tail would go on
