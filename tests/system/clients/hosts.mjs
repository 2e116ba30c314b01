// SPDX-License-Identifier: Apache-2.0
// The TypeScript client in the programs that hold it. Arguments: its module, the address of a node, and a free port.
// The program must end by itself: a closed stream leaves no timer and no request behind.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";

const { Client } = await import(process.argv[2]);
const server = process.argv[3];
const noServer = `127.0.0.1:${process.argv[4]}`;
const LONG = 3_600_000; // a wait that only an abort can end in time
const ann = { fromUid: "ann" };

const sleep = (duration) => new Promise((resolve) => setTimeout(resolve, duration));

async function all(stream) {
  const items = [];
  for await (const item of stream) items.push(item);
  return items;
}

const tests = {
  async "a fetch without a body, and no crypto"() {
    Object.defineProperty(globalThis, "crypto", { value: undefined, configurable: true });
    async function plainFetch(url, init) {
      const response = await fetch(url, init);
      const text = await response.text();
      return { ok: response.ok, status: response.status, headers: response.headers, text: async () => text };
    }
    const client = new Client(server, { fetch: plainFetch });
    const tail = client.tail("9/native", { afterSeq: 0, heartbeat: LONG });
    const first = tail.next();
    await client.send("9/native", "a", { fromUid: "native" });
    assert.equal((await first).value.message.payload, "a");
    assert.equal((await all(client.export("native"))).length, 1);
    assert.match((await client.erase("native")).salt, /^[0-9a-f]{32}$/);
    assert.equal((await tail.next()).value.event, "delete");
  },

  async "many streams share one signal and one long poll"() {
    process.on("warning", (warning) => assert.notEqual(warning.name, "MaxListenersExceededWarning"));
    const polls = new Map();
    function countingFetch(url, init) {
      if (url.includes("wait=")) polls.set(init.signal, JSON.parse(init.body).channels.length);
      return fetch(url, init);
    }
    const running = () => [...polls].filter(([signal]) => !signal.aborted).map(([, count]) => count);
    const client = new Client(server, { fetch: countingFetch });
    const control = new AbortController();
    const options = { signal: control.signal, heartbeat: LONG };
    const streams = Array.from({ length: 30 }, (_, n) => all(client.tail(`9/open-${n}`, options)));
    streams.push(all(client.watch(new Map(), ["9/a", "9/b"], options)));
    while (!running().includes(32)) await sleep(10);
    assert.deepEqual(running(), [32]);
    control.abort();
    await Promise.all(streams);
    while (running().length > 0) await sleep(10);
  },

  async "close ends a stream that waits"() {
    const tail = new Client(server).tail("9/quiet", { heartbeat: LONG });
    setTimeout(tail.close, 100);
    assert.deepEqual(await all(tail), []);
  },

  async "an abort says whether a write may have been applied"() {
    const control = new AbortController();
    const { signal } = control;
    async function abortingFetch(url, init) {
      await (await fetch(url, init)).text();
      control.abort();
      throw signal.reason;
    }
    const aborted = await new Client(server, { fetch: abortingFetch })
      .send("9/abort", "a", { ...ann, signal })
      .catch((error) => error);
    assert.equal(aborted.name, "OutcomeUnknown");
    const client = new Client(server);
    assert((await client.send("9/abort", "a", { ...ann, clientMsgNo: aborted.retryKey })).duplicate);
    await assert.rejects(client.send("9/abort", "b", { ...ann, signal }), { name: "AbortError" });
    await assert.rejects(all(client.history("9/abort", { signal })), { name: "AbortError" });
    assert.equal((await all(client.history("9/abort"))).length, 1);
  },

  async "a timeout holds with a fetch that loses its signal"() {
    const deafFetch = (url, init) => fetch(url, { ...init, signal: undefined });
    const stalling = createServer().listen(0, "127.0.0.1");
    await once(stalling, "listening");
    const client = new Client(`127.0.0.1:${stalling.address().port}`, { fetch: deafFetch, timeout: 1000, retryFor: 0 });

    // The reply stalls in its body, or before its headers. Its connection must be freed in both cases.
    for (const isLate of [false, true]) {
      const failure = assert.rejects(client.channel("9/a"), { name: "Unavailable", message: /timeout/ });
      const [{ socket }, response] = await once(stalling, "request");
      const closed = new Promise((resolve) => socket.on("close", resolve));
      if (isLate) await failure;
      response.write("{");
      await Promise.all([failure, closed]);
    }
    stalling.close();
    stalling.closeAllConnections();
  },

  async "a delete during scrolling reaches the page"() {
    const client = new Client(server);
    const cache = new Map();
    const room = "9/js-race";
    for (const payload of [1, 2, 3, 4]) await client.send(room, payload, ann);
    await client.sync(cache, [room], { newest: 1 });
    let syncing;
    async function overtakenFetch(url, init) {
      const page = await (await fetch(url, init)).text();
      await client.delete(room, 2);
      syncing = client.sync(cache, [room]);
      await Promise.race([syncing, sleep(300)]);
      return new Response(page);
    }
    await new Client(server, { fetch: overtakenFetch }).loadOlder(cache, room);
    await syncing;
    const payloads = cache.get(room).messages.map((one) => one.payload);
    assert.deepEqual(payloads, [1, 3, 4]);
  },

  async "more channels than one request takes"() {
    const client = new Client(server);
    const cache = new Map();
    const rooms = Array.from({ length: 1100 }, (_, n) => `9/js-many-${n}`);
    await client.sync(cache, rooms, { newest: 1 });
    const changed = client.sync(cache, rooms, { wait: LONG });
    await client.send(rooms[1099], "a", ann);
    assert.deepEqual(await changed, [rooms[1099]]);
  },

  async "a cursor of the wrong type does not empty the store"() {
    const store = { cursor: () => ({ cursor: "a row of a table" }), clear: assert.fail };
    await assert.rejects(new Client(server).feed("wrong", store), { name: "Invalid" });
  },

  async "the options cannot take the place of the user"() {
    await assert.rejects(new Client(server).erase(JSON.parse('{"prefix":"9/"}')), { name: "Invalid" });
  },

  async "numbers keep their type"() {
    const client = new Client(server);
    const payload = [2n ** 63n, 2 ** 63, 1e21, -0, 0.1 + 0.2, Number.MAX_SAFE_INTEGER];
    await client.send("9/numbers", payload, ann);
    assert.deepEqual((await client.message("9/numbers", 1)).payload, payload);
  },

  async "an answer ends with its signal"() {
    const client = new Client(server);
    const control = new AbortController();
    const seq = (await client.send("9/aborted", "why?", ann)).message_seq;
    async function* words() {
      yield "a";
      await new Promise(() => {});
    }
    const writing = client.streamAnswer("9/aborted", seq, words(), { ...ann, signal: control.signal });
    const aborted = assert.rejects(writing, { name: "AbortError" });
    let last;
    for await (last of client.followAnswer("9/aborted", seq, { ...ann, wait: LONG })) {
      if (last.added === "a") control.abort();
    }
    await aborted;
    assert.deepEqual(last, { event: "gone" });

    const quiet = new AbortController();
    const ending = { ...ann, clientMsgNo: "cut", signal: quiet.signal, payload: (text) => (quiet.abort(), text) };
    await assert.rejects(client.streamAnswer("9/aborted", seq, ["half"], ending), { name: "AbortError" });
    for await (last of client.followAnswer("9/aborted", seq, { ...ann, clientMsgNo: "cut", wait: 0 }));
    assert.deepEqual(last, { event: "gone" });

    let begun;
    const options = { ...ann, payload: (text) => ({ text }), onBegin: (sent) => (begun = sent) };
    assert.deepEqual(await client.streamAnswer("9/aborted", seq, ["a", "b"], options), begun);
    assert.deepEqual((await all(client.history("9/aborted"))).map((one) => one.payload), ["why?", { text: "ab" }]);
  },

  async "an aborted answer can be made again at once"() {
    for (const word of ['"open"', "half"]) {
      const control = new AbortController();
      async function abortingFetch(url, init) {
        if (init.body?.includes('"abandoned"')) await sleep(100);
        const response = await fetch(url, init);
        if (init.body?.includes(word)) control.abort();
        return response;
      }
      async function* words() {
        yield "half";
        await new Promise(() => {});
      }
      const client = new Client(server, { fetch: abortingFetch });
      const seq = (await client.send("9/again", "why?", ann)).message_seq;
      const writing = client.streamAnswer("9/again", seq, words(), { ...ann, signal: control.signal });
      await assert.rejects(writing, { name: "AbortError" });
      assert.equal((await client.streamAnswer("9/again", seq, ["all"], ann)).duplicate, false);
    }
  },

  async "options are checked, times are milliseconds, and retries are logged"() {
    const lines = [];
    const logger = { info: (line) => lines.push(line) };
    const client = new Client(noServer, { token: "secret", retryFor: 200, logger });
    await assert.rejects(client.clear("9/a", { dry_run: true }), { name: "Invalid", message: /dry_run/ });
    await assert.rejects(client.send("9/a", "a", ann), { name: "Unavailable" });
    assert.match(lines[0], /retrying/);
    assert.doesNotMatch(JSON.stringify(client), /secret/);
  },
};

for (const [name, test] of Object.entries(tests)) {
  console.log(name);
  await test();
}
