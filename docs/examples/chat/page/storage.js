// SPDX-License-Identifier: Apache-2.0
// What the device keeps for the time offline: the description of the team, and the copy of each channel.
const NAME = "chat";

const pathOf = (key) => `/saved/${key}`;

/**
 * JSON values by key. It reads from memory, and also writes to the disk. The client of Lethe uses it as its cache.
 *
 * Without HTTPS, a browser has no `caches`. The values then last as long as the page.
 */
export class Saved {
  #values = new Map();
  #disk;

  static async open() {
    const saved = new Saved();
    saved.#disk = await globalThis.caches?.open(NAME);
    for (const response of (await saved.#disk?.matchAll()) ?? []) {
      // A damaged entry is left out. The next sync replaces it, or `keepOnly` removes it.
      await response.json().then(([key, value]) => saved.#values.set(key, value)).catch(console.warn);
    }
    return saved;
  }

  static async destroy() {
    await globalThis.caches?.delete(NAME);
  }

  get(key) {
    return this.#values.get(key);
  }

  async set(key, value) {
    this.#values.set(key, value);
    try {
      await this.#disk?.put(pathOf(key), new Response(JSON.stringify([key, value])));
    } catch (error) {
      // The disk is full. The old value must go nevertheless, because it can have a message that is deleted by now.
      console.warn(error);
      await this.#disk.delete(pathOf(key));
    }
  }

  async keepOnly(keys) {
    for (const key of this.#values.keys()) {
      if (!keys.includes(key)) this.#values.delete(key);
    }

    // The disk can have more than the memory: what another tab has saved, and what an earlier call failed to remove.
    const kept = new Set(keys.map(pathOf));
    for (const request of (await this.#disk?.keys()) ?? []) {
      if (!kept.has(new URL(request.url).pathname)) await this.#disk.delete(request);
    }
  }
}
