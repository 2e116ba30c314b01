// SPDX-License-Identifier: Apache-2.0
// For files.py: calls the TypeScript client. One JSON line in, one out.
import { webcrypto } from "node:crypto";
import { createInterface } from "node:readline";

globalThis.crypto ??= webcrypto; // Node 18
const { Client, LetheError, channelOfObject, openFile, sealFile, sweepFiles } = await import(process.argv[2]);

function outcome(promise) {
  return promise.catch((error) => {
    if (!(error instanceof LetheError)) throw error;
    return { error: error.code, failed: error.problem.failures && Object.keys(error.problem.failures) };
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
  async channel_of(name) {
    return channelOfObject(name);
  },
  /** bucket: see Bucket in files.py. */
  async sweep(server, token, now, bucket, { prefix, grace, dry_run }) {
    const store = {
      objects: () => Object.entries(bucket.objects).map(([name, seconds]) => ({ name, storedAt: 1000 * seconds })),
      async remove(name) {
        if (bucket.locked.includes(name)) throw new Error("locked");
        delete bucket.objects[name];
      },
      get: async (name) => (name in bucket.ledgers ? Buffer.from(bucket.ledgers[name]) : null),
      async put(name, data) {
        if (bucket.locked.includes(name)) throw new Error("the store is full");
        bucket.ledgers[name] = Buffer.from(data).toString();
      },
    };
    Date.now = () => 1000 * now;
    const client = new Client(server, { token: token ?? undefined, retryFor: 0 });
    const options = { prefix, grace: grace && 1000 * grace, dryRun: dry_run };
    return { result: await outcome(sweepFiles(client, store, options)), bucket };
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const results = [];
  for (const [name, ...values] of JSON.parse(line)) results.push(await outcome(CALLS[name](...values)));
  console.log(JSON.stringify(results));
}
