// SPDX-License-Identifier: Apache-2.0
// Which of the given addresses leads the slot of a channel, as far as the headers of replies tell.
//
// A node is the index of its address, so no reply can add one. Ids are text, because a number cannot hold all of them.
import { now } from "./waiting.js";

const MAX_SLOTS = 4096;
/** A node that refuses with one of these works, and no other could help. */
const LIMITS = ["busy", "queue_full", "disk_full"];
/** How long no hint leads to a node that has failed. */
const MIN_AVOID = 2000;
/** And this many times as long as the failure took, so that a node that hangs costs little. */
const AVOID_FACTOR = 10;
const MAX_AVOID = 60_000;
/** How long retries pass over a node that was silent: longer than an election. */
const SILENT_TIME = 5000;
/** Before an address is asked again which node it is. */
const FIRST_SEARCH_PAUSE = 500;
/** While it does not answer. */
const MAX_SEARCH_PAUSE = 30_000;
/** Between two looks of a Watch. */
export const TICK = 300;
/** A Watch then ends after 1.5 seconds, when the nodes begin to replace a silent leader. */
const MAX_MISSES = 3;

class Address {
  /** Of the node that has last replied here. An attempt without a reply removes it. */
  id?: string;
  replies = 0;
  avoidedUntil = -Infinity;
  silentUntil = -Infinity;
  searchedAt = -Infinity;
  searchPause = FIRST_SEARCH_PAUSE;
  checkedAt = -Infinity;
}

/** Returns the CRC-32 of the channel id in a path, or nothing if it has none. */
function hashOf(path: string): number | undefined {
  const id = /^\/v1\/channels\/\d+\/([\w.~%!*'()-]+)(?:[/?]|$)/.exec(path)?.[1];
  if (!id) return undefined;

  let crc = ~0;
  for (const [character, hex] of id.matchAll(/%([0-9a-f]{2})|./gi)) {
    crc ^= hex ? parseInt(hex, 16) : character.charCodeAt(0);
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return ~crc >>> 0;
}

function digitsIn(headers: Headers, name: string): string | undefined {
  return /^[1-9]\d{0,19}$/.exec(headers.get(name) ?? "")?.[0];
}

export class Leaders {
  readonly addresses: Address[];
  /** The id of each slot's leader. */
  private slots: (string | undefined)[] = [undefined];

  constructor(count: number) {
    this.addresses = Array.from({ length: count }, () => new Address());
  }

  /** Takes any reply. A failure is no sign that the node works. */
  learn(node: number, path: string, { status, headers }: Response): void {
    const id = this.addresses.length > 1 && status < 500 && digitsIn(headers, "Lethe-Node");
    if (!id) return;
    const address = this.addresses[node];
    address.id = id;
    address.replies++;

    const crc = hashOf(path);
    const leader = digitsIn(headers, "Lethe-Leader");
    const count = Number(digitsIn(headers, "Lethe-Slot-Count"));
    if (crc === undefined || !leader || !(count <= MAX_SLOTS)) return;
    if (this.slots.length !== count) this.slots = new Array(count);

    // A new leader without an address may have replaced the node at one of them.
    if (this.addresses.every((one) => one.id !== leader) && !this.slots.includes(leader)) {
      for (const one of this.addresses) one.searchPause = FIRST_SEARCH_PAUSE;
    }
    this.slots[crc % count] = leader;
  }

  /** Returns the node for a request, and the nodes to ask for their ids because its leader has no address. */
  route(path: string, home: number): [number, number[]] {
    const crc = this.addresses.length > 1 ? hashOf(path) : undefined;
    const leader = crc === undefined ? undefined : this.slots[crc % this.slots.length];
    if (!leader || this.addresses[home].id === leader) return [home, []];

    const node = this.addresses.findIndex((address) => address.id === leader);
    if (node < 0) return [home, this.search(home)];
    return [now() < this.addresses[node].avoidedUntil ? home : node, []];
  }

  /** The pauses of an address that answers double without end, because the leader may not be among them. */
  private search(home: number): number[] {
    const nodes = [];
    for (const [node, address] of this.addresses.entries()) {
      const pause = address.id ? address.searchPause : Math.min(address.searchPause, MAX_SEARCH_PAUSE);
      if (node === home || now() < address.searchedAt + pause) continue;
      address.searchedAt = now();
      address.searchPause = 2 * pause;
      nodes.push(node);
    }
    return nodes;
  }

  /** Avoids the node. If it was silent, it must also answer a search before a hint leads to it again. */
  failed(node: number, code: string, duration: number): void {
    if (LIMITS.includes(code)) return;
    const address = this.addresses[node];
    address.avoidedUntil = now() + Math.min(MIN_AVOID + AVOID_FACTOR * duration, MAX_AVOID);
    if (code === "no_reply") {
      address.id = undefined;
      address.silentUntil = now() + SILENT_TIME;
      address.searchPause = FIRST_SEARCH_PAUSE;
    }
  }

  /** Returns the next node in turn. It passes over those that were silent just now, unless all were. */
  after(node: number): number {
    const { addresses } = this;
    const turn = addresses.map((_, step) => (node + 1 + step) % addresses.length);
    return turn.find((one) => addresses[one].id || now() >= addresses[one].silentUntil) ?? turn[0];
  }
}

/**
 * Tells a leader that is gone from one that is slow, while an attempt waits for it.
 *
 * A slow node still passes a check; one that is frozen, or cut off from the others, does not. That counts only while
 * other nodes reply, because otherwise the cause may be the client's own network.
 */
export class Watch {
  /** Of each node, at the last tick. */
  private replies?: number[];
  private misses = 0;

  constructor(private readonly leaders: Leaders, private readonly node: number) {}

  get isGone(): boolean {
    return this.misses >= MAX_MISSES;
  }

  /** Returns the nodes to check. Attempts that wait at the same time share their checks. */
  tick(): number[] {
    const { addresses } = this.leaders;
    const before = this.replies;
    this.replies = addresses.map((address) => address.replies);
    const isSilent = before?.[this.node] === this.replies[this.node];
    if (!isSilent) this.misses = 0;
    else if (this.replies.some((count, node) => count !== before?.[node])) this.misses++;

    const wanted = isSilent ? [...addresses.keys()] : [this.node];
    const nodes = wanted.filter((node) => now() - addresses[node].checkedAt >= TICK / 2);
    for (const node of nodes) addresses[node].checkedAt = now();
    return nodes;
  }
}
