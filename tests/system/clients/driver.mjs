// SPDX-License-Identifier: Apache-2.0
// Calls the TypeScript client for the shared suite, in Node and in a browser. The client is behind a deep Proxy, as in
// a reactive framework, and the cache and the store return promises.

function reactive(target) {
  return new Proxy(target, {
    get(object, name, receiver) {
      const value = Reflect.get(object, name, receiver);
      return typeof value === "object" && value !== null ? reactive(value) : value;
    },
  });
}

/** Returns the value of a call, or the first items of a stream. Heartbeats do not count, unless `take` is 1. */
async function settle(result, take = 10000) {
  if (!result?.[Symbol.asyncIterator]) return result;
  const items = [];
  for await (const item of result) {
    if (take === 1 || item.event !== "heartbeat") items.push(item);
    if (items.length === take) break;
  }
  return items;
}

/** The test replies with a piece, with null for the end, or with false for a failure. */
async function* piecesAt(lethe, url) {
  for (let piece; (piece = await (await fetch(url, { method: "POST" })).json()) !== null;) {
    if (piece === false) throw new lethe.LetheError({ status: 0, code: "model", detail: "the model has failed" });
    yield piece;
  }
}

/** Returns a function that takes a command and returns its reply, both as JSON. */
export function driverOf(lethe) {
  const copies = new Map();
  const rows = new Map();
  let cursor = null;
  let client;
  let newClient;
  const realNow = Date.now;

  const remove = (isGone) => rows.forEach((one, key) => isGone(one) && rows.delete(key));
  const cache = {
    get: async (channel) => JSON.parse(copies.get(channel) ?? "null"),
    async set(channel, copy) {
      if (copy.messages.some((one) => one.payload === "too large")) {
        throw new lethe.LetheError({ status: 0, code: "full", detail: "the cache is full" });
      }
      copies.set(channel, JSON.stringify(copy));
    },
  };
  const store = {
    cursor: async () => cursor,
    commit: async (value) => (cursor = value),
    clear: async () => rows.clear(),
    put: async (one) => rows.set(`${one.message_seq} ${one.channel}`, one),
    drop: async (channel, start, end) =>
      remove((one) => one.channel === channel && start <= one.message_seq && one.message_seq <= end),
    forget: async (slot, start, end) =>
      remove((one) => one.slot === slot && start <= one.channel_number && one.channel_number <= end),
  };
  const objects = new Map([
    ["$cache", cache],
    ["$store", store],
    ["$anyone", lethe.ANY_USER],
    ["$bytes", new Uint8Array([0, 255]).buffer],
    ["$half", { text: "secret \ud83d" }],
    ["$nan", [NaN]],
    ["$set", { tags: new Set(["secret"]) }],
  ]);

  const commands = {
    connect(servers, _isDirect, options) {
      newClient = () => reactive(new lethe.Client(servers, options));
      client = newClient();
    },
    names: () => [...Object.getOwnPropertyNames(lethe.Client.prototype), ...Object.keys(lethe)],
    markRead: (...values) => lethe.markRead(...values.slice(0, -1)),
    trim: lethe.trim,
    shiftClock: (seconds) => void (Date.now = () => realNow() + 1000 * seconds),
    shown: async (channel) => lethe.messagesOf(await cache.get(channel)),

    /** Returns the first items of a stream, with the code of each error in its place. null is the end. */
    async outcomes(method, ...values) {
      const { count, ...options } = values.pop();
      const stream = client[method](...values, options);
      const found = [];
      while (found.length < count) {
        found.push(await stream.next().then(({ value }) => value ?? null, (error) => error.code));
      }
      return found;
    },

    /** Reads the state of the channel, and ends that call at the deadline. */
    async isServedWithin(channel, milliseconds) {
      const control = new AbortController();
      setTimeout(() => control.abort(), milliseconds);
      try {
        return !!(await client.channel(channel, { signal: control.signal }));
      } catch (error) {
        if (error.name !== "AbortError" && error.name !== "Unavailable") throw error;
        return false;
      }
    },

    /** Sends the payloads of a channel, first from its history, and then from its copy. */
    async sendAgain(source, target) {
      const messages = [...(await settle(client.history(source))), ...lethe.messagesOf(await cache.get(source))];
      const again = messages.map(({ payload }) => ({ payload, fromUid: "ann" }));
      await client.batch(target, again);
    },

    /**
     * Follows more rooms than a browser has connections, and sends to each. Returns what the tails have yielded.
     * asTabs: each room has a client of its own.
     */
    async sendToOpenRooms(rooms, { asTabs }) {
      const tailOf = (room) => (asTabs ? newClient() : client).tail(room, { afterSeq: 0, heartbeat: 600_000 });
      const tails = rooms.map((room) => settle(tailOf(room), 2));
      await new Promise((resolve) => setTimeout(resolve, 1000)); // the long polls begin
      for (const text of ["first", "second"]) {
        for (const room of rooms) await client.send(room, text, { fromUid: "ann" });
      }
      return Promise.all(tails);
    },
  };

  return async (line) => {
    const [name, given, options, take] = JSON.parse(line);
    const values = given.map((one) => (one?.$users ? new Set(one.$users) : objects.get(one) ?? one));
    if (name === "streamAnswer") values[2] = values[2].$pieces ? piecesAt(lethe, values[2].$pieces) : values[2];
    if (name === "channels" || name === "deletes") values[0] ??= undefined; // JSON has only null
    let reply;
    try {
      const result = (commands[name] ? commands : client)[name](...values, options);
      const settled = (await settle(result, take)) ?? null;
      reply = { result: settled, position: result?.position, unmatched: result?.unmatched_from_uids };
    } catch (error) {
      if (!(error instanceof lethe.LetheError)) throw error;
      const { problem, retryKey, jobId, salt, erasure } = error;
      const text = error.stack + JSON.stringify(error);
      reply = { error: [error.name, error.code], text, problem, retry_key: retryKey, job_id: jobId, salt, erasure };
    }
    const state = {
      cache: Object.fromEntries([...copies].map(([channel, copy]) => [channel, JSON.parse(copy)])),
      rows: [...rows.values()],
    };
    return JSON.stringify({ ...reply, ...state }, (_, value) => (value instanceof Uint8Array ? [...value] : value));
  };
}
