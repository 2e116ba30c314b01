// SPDX-License-Identifier: Apache-2.0
// Calls the TypeScript client for run.py: one JSON line in, one out.
import { createInterface } from "node:readline";

const lethe = await import(process.argv[2]), cache = new Map(), rows = new Map();
const remove = (isGone) => rows.forEach((one, key) => isGone(one) && rows.delete(key));
let saved = null;
const objects = new Map(Object.entries({ $cache: cache, $bytes: new Uint8Array([0, 255]).buffer, $store: {
  cursor: () => saved, commit: (cursor) => { saved = cursor; }, clear: () => rows.clear(),
  put: (one) => rows.set(`${one.message_seq} ${one.channel}`, one),
  drop: (channel, start, end) => remove((m) => m.channel === channel && start <= m.message_seq && m.message_seq <= end),
  forget: (slot, start, end) => remove((m) => m.slot === slot && start <= m.channel_number && m.channel_number <= end) } }));
let client;
const own = { connect: (...values) => { client = new lethe.Client(...values); },
              names: () => [...Object.getOwnPropertyNames(lethe.Client.prototype), ...Object.keys(lethe)] };
for await (const line of createInterface({ input: process.stdin })) {
  const [name, given, options, take] = JSON.parse(line), values = given.map((one) => objects.get(one) ?? one);
  let reply;
  try {
    const result = await (name === "mark_read" ? lethe.mark_read(...values) : (own[name] ? own : client)[name](...values, options));
    reply = { result: result?.[Symbol.asyncIterator] ? [] : result ?? null };
    if (result?.[Symbol.asyncIterator]) for await (const item of result) if (reply.result.push(item) === take) break;
  } catch (error) {
    if (!(error instanceof lethe.LetheError)) throw error;
    reply = { error: [error.name, error.code], text: error.stack + JSON.stringify(error), retry_key: error.retry_key };
  }
  console.log(JSON.stringify({ ...reply, cache: Object.fromEntries(cache), rows: [...rows.values()] },
                             (_, value) => (value instanceof Uint8Array ? [...value] : value)));
}
