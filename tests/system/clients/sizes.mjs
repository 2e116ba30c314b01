// SPDX-License-Identifier: Apache-2.0
// The TypeScript client with large requests and long streams. Arguments: its module, the address of a node, and a free
// port.
import assert from "node:assert/strict";

const { Client } = await import(process.argv[2]);
const server = process.argv[3];
const client = new Client(server, { retryFor: 0 });
const MIB = 1 << 20;
const ann = { fromUid: "ann" };

const tests = {
  async "a request that is too large is refused"() {
    // A node may close the connection while such a request is written. So the client must need no node for that.
    const client = new Client(`127.0.0.1:${process.argv[4]}`, { retryFor: 0 });
    const room = "9/js-huge";
    const huge = "x".repeat(8 * MIB);
    const long = "x".repeat(24 << 10);
    const messages = Array(1000).fill({ payload: "x".repeat(MIB), ...ann }); // more than a string can hold
    for (const call of [
      () => new Client(server).send(room, "x".repeat(2 * MIB), ann),
      () => client.send(room, huge, ann),
      () => client.send(room, "€".repeat(3 * MIB), ann),
      () => client.edit(room, 1, new Uint8Array(500 * MIB), { expectedVersion: 1 }),
      () => client.batch(room, messages),
      () => client.sendMany(messages.slice(0, 8).map((one) => ({ ...one, channel: room }))),
      () => client.sendMany([{ channel: room, payload: huge, ...ann }]),
      () => client.delete(room, 1, { reason: huge }),
      () => client.export(huge).next(),
      () => client.erase(new Set([huge])),
    ]) {
      await assert.rejects(call, { name: "Invalid", status: 413, code: "too_large" }, String(call));
    }
    for (const call of [
      () => client.send(room, "a", { ...ann, ifMatch: long }),
      () => client.deletes(room, { reason: long }).next(),
      () => client.unblock(long),
    ]) {
      await assert.rejects(call, { name: "Invalid", status: 431, code: "headers_too_large" }, String(call));
    }
  },

  async "a history with more pages than the client keeps is read as it is needed"() {
    const room = "9/js-long";
    for (let n = 0; n < 4; n++) await client.batch(room, Array(800).fill({ payload: "a", ...ann }));
    const history = client.history(room, { limit: 3100, beforeSeq: 3190 });
    const seqs = [(await history.next()).value.message_seq];
    await client.delete(room, [90, 3000]);
    for await (const one of history) seqs.push(one.message_seq);
    assert.deepEqual(seqs, Array.from({ length: 3100 }, (_, n) => 90 + n).filter((seq) => seq !== 3000));

    const tail = client.tail(room, { position: history.position });
    assert.deepEqual((await tail.next()).value.ranges[0], { start_seq: 90, end_seq: 90 });
    tail.close();
    await client.clear(room);
  },

  async "a reply can be split anywhere"() {
    const room = "9/js-split";
    const payload = "a\ufeffb€\n😀é";
    await client.send(room, payload, { fromUid: "js-split" });
    async function splittingFetch(url, init) {
      const bytes = new Uint8Array(await (await fetch(url, init)).arrayBuffer());
      const start = (control) => {
        for (const byte of bytes) control.enqueue(Uint8Array.of(byte));
        control.close();
      };
      return new Response(new ReadableStream({ start }));
    }
    const split = new Client(server, { fetch: splittingFetch });
    assert.equal((await split.message(room, 1)).payload, payload);
    assert.equal((await split.export("js-split").next()).value.payload, payload);
  },
};

for (const [name, test] of Object.entries(tests)) {
  console.log(name);
  await test();
}
