// SPDX-License-Identifier: Apache-2.0
// For files.py: runs the calls in a JSON file with the TypeScript client, and prints their results.
import { webcrypto } from "node:crypto";
import { readFileSync } from "node:fs";

globalThis.crypto ??= webcrypto; // Node 18
const { Client, LetheError, openFile, sealFile, sweepFiles } = await import(process.argv[2]);

function outcome(promise) {
  return promise.catch((error) => {
    if (error instanceof LetheError) return { error: error.code };
    throw error;
  });
}

const CALLS = {
  async seal(channel, content) {
    const { file, sealed } = await sealFile(channel, Buffer.from(content, "hex"));
    return { file, sealed: Buffer.from(sealed).toString("hex") };
  },
  async open(file, sealed) {
    return Buffer.from(await openFile(file, Buffer.from(sealed, "hex"))).toString("hex");
  },
  async sweep(server, objects, dryRun) {
    const removed = [];
    const store = {
      objects: () => Object.entries(objects).map(([name, seconds]) => ({ name, storedAt: 1000 * seconds })),
      remove: async (name) => removed.push(name),
    };
    return { result: await outcome(sweepFiles(new Client(server, { retryFor: 0 }), store, { dryRun })), removed };
  },
};

const results = [];
for (const [name, ...values] of JSON.parse(readFileSync(process.argv[3], "utf8"))) {
  results.push(await outcome(CALLS[name](...values)));
}
console.log(JSON.stringify(results));
