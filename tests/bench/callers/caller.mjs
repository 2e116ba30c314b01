// SPDX-License-Identifier: Apache-2.0
// The caller of tests/bench/clients.py for TypeScript. Its first argument is the compiled client.
import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";

const [module, servers, way] = process.argv.slice(2);
const { ANY_USER, Client } = await import(module);
const client = new Client(servers);
const channels = `http://${servers.split(",")[0].replace("http://", "")}/v1/channels`;
const TEXT = "text ".repeat(20);

async function lengthOf(stream) {
  let count = 0;
  for await (const _ of stream) count++;
  return count;
}

const ways = {
  bare: {
    async page(channel) {
      const response = await fetch(`${channels}/${channel}/messages?limit=50`);
      return (await response.json()).messages.length;
    },
    async send(channel) {
      const body = JSON.stringify({ payload: TEXT, from_uid: "ann", client_msg_no: randomUUID() });
      const headers = { "content-type": "application/json" };
      const response = await fetch(`${channels}/${channel}/messages`, { method: "POST", headers, body });
      return "message_seq" in (await response.json());
    },
  },
  Client: {
    page: (channel) => lengthOf(client.history(channel, { limit: 50 })),
    send: async (channel) => "message_seq" in (await client.send(channel, TEXT, { fromUid: "ann" })),
    export: (channel) => lengthOf(client.export(ANY_USER, { channel })),
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [kind, channel, calls] = line.split(" ");
  let count = 0;
  for (let call = 0; call < Number(calls); call++) count += await ways[way][kind](channel);
  console.log(String(count));
}
