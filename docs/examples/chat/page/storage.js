// SPDX-License-Identifier: Apache-2.0
// What the device keeps for the time offline: the description of the team, and the copy of each channel.
const NAME = "chat";

/** JSON values by key. It reads from memory, and also writes to the disk. The client of Lethe uses it as its cache. */
export class Saved {
  #values = new Map();
  #disk;

  static async open() {
    const saved = new Saved();
    saved.#disk = await caches.open(NAME);
    for (const response of await saved.#disk.matchAll()) {
      const [key, value] = await response.json();
      saved.#values.set(key, value);
    }
    return saved;
  }

  static async destroy() {
    await caches.delete(NAME);
  }

  get(key) {
    return this.#values.get(key);
  }

  async set(key, value) {
    this.#values.set(key, value);
    await this.#disk.put(`/saved/${key}`, new Response(JSON.stringify([key, value])));
  }

  async keepOnly(keys) {
    for (const key of this.#values.keys()) {
      if (keys.includes(key)) continue;
      this.#values.delete(key);
      await this.#disk.delete(`/saved/${key}`);
    }
  }
}
