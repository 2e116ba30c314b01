// SPDX-License-Identifier: Apache-2.0
// Which of the given addresses leads the slot of a channel, as far as the headers of replies tell.
//
// A node is the index of its address, so no reply can add one. Ids are text, because a number cannot hold all of them.
import { now } from "./waiting.js";

export const CHANNEL_PATH = /^\/v1\/channels\/\d+\/([\w.~%!*'()-]+)(?=[/?]|$)/;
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
/** How long no hint leads to a node that says it is degraded. */
const DEGRADED_TIME = 5000;
/** Forwarded requests. A client that makes fewer would gain nothing from a search. */
const SEARCH_AFTER = 16;
/** Before an address is asked again which node it is. */
const FIRST_SEARCH_PAUSE = 500;
/** While it does not answer. */
const MAX_SEARCH_PAUSE = 30_000;
/** How long an attempt waits before any node is asked. */
const WATCH_AFTER = 850;
/** Between two looks at such an attempt. */
export const TICK = 300;
/** A node that works replies to something in this time. */
const ANSWER_TIME = 500;

class Address {
  /** Of the node that has last replied here. An attempt without a reply removes it. */
  id?: string;
  /** Of that node. Ids mean something only inside one cluster. */
  cluster?: string;
  /** As its last reply said. */
  isDegraded = false;
  repliedAt = -Infinity;
  avoidedUntil = -Infinity;
  silentUntil = -Infinity;
  searchedAt = -Infinity;
  searchPause = FIRST_SEARCH_PAUSE;
  /** How long abandoned attempts have waited since the node last served a call, counted up to `waitedUntil`. */
  waited = 0;
  waitedUntil = -Infinity;
}

/** Returns the CRC-32 of the channel id in a path, or nothing if it has none. */
function hashOf(path: string): number | undefined {
  const id = CHANNEL_PATH.exec(path)?.[1];
  if (!id) return undefined;

  let crc = ~0;
  const bytes = id.replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
  for (let at = 0; at < bytes.length; at++) {
    crc ^= bytes.charCodeAt(at);
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return ~crc >>> 0;
}

export function digitsIn(headers: Headers, name: string): string | undefined {
  return /^[1-9]\d{0,19}$/.exec(headers.get(name) ?? "")?.[0];
}

export class Leaders {
  readonly addresses: Address[];
  /** The id of each slot's leader. */
  slots: (string | undefined)[] = [undefined];
  /** By node and slot. */
  readonly inquiries: Record<string, Inquiry | undefined> = {};
  /** Requests whose leader had no address. */
  private forwarded = 0;

  constructor(count: number) {
    this.addresses = Array.from({ length: count }, () => new Address());
  }

  /** Takes any reply, and returns whether it is from a node that works. */
  identify(node: number, { status, headers }: Response): boolean {
    const cluster = headers.get("Lethe-Cluster") ?? "";
    if (/^[0-9a-f]{16}$/.test(cluster)) this.addresses[node].cluster = cluster;
    this.addresses[node].isDegraded = headers.has("Lethe-Degraded");
    if (this.addresses[node].isDegraded) this.avoidDegraded(node, digitsIn(headers, "Lethe-Node"));
    const id = this.addresses.length > 1 && status < 500 && digitsIn(headers, "Lethe-Node");
    if (!id) return false;

    // Behind a balancer the id changes again and again, and hints are useless.
    const address = this.addresses[node];
    if (address.id && address.id !== id) address.avoidedUntil = Math.max(address.avoidedUntil, now() + MIN_AVOID);
    address.id = id;
    address.repliedAt = now();
    return true;
  }

  /** It hands over its slots, so only a newer hint may lead to it. */
  private avoidDegraded(node: number, id: string | undefined): void {
    const address = this.addresses[node];
    address.avoidedUntil = Math.max(address.avoidedUntil, now() + DEGRADED_TIME);
    this.slots = this.slots.map((leader) => (leader === id ? undefined : leader));
  }

  /** Returns the home node, or if that is degraded, the next one that is not avoided. */
  homeFor(home: number): number {
    if (!this.addresses[home].isDegraded) return home;
    return this.turnAfter(home).find((one) => now() >= this.addresses[one].avoidedUntil) ?? home;
  }

  private turnAfter(node: number): number[] {
    return this.addresses.map((_, step) => (node + 1 + step) % this.addresses.length);
  }

  inOneCluster(node: number, other: number): boolean {
    const { cluster } = this.addresses[node];
    return !!cluster && cluster === this.addresses[other].cluster;
  }

  /** Returns whether the answers of a node count for an attempt at the other, which may never have replied. */
  mayJudge(node: number, other: number): boolean {
    return !this.addresses[other].cluster || this.inOneCluster(node, other);
  }

  /** Takes the reply to a request of the caller. */
  learn(node: number, path: string, response: Response): void {
    if (response.status < 500) {
      this.addresses[node].waited = 0;
      this.addresses[node].waitedUntil = now();
    }
    if (!this.identify(node, response) || this.addresses[node].isDegraded) return;

    const { headers } = response;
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

    const node = this.addresses.findIndex((address, one) => address.id === leader && this.inOneCluster(one, home));
    if (node < 0) return [home, ++this.forwarded >= SEARCH_AFTER ? this.search(home) : []];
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

  /**
   * Takes an attempt that its caller has aborted, and whose reply was due from the given time on. Returns whether to
   * leave the node. Calls with short deadlines never reach a timeout, so their waits add up.
   */
  abandoned(node: number, dueAt: number): boolean {
    const address = this.addresses[node];
    const more = now() - Math.max(dueAt, address.waitedUntil);
    if (more > 0) {
      address.waited += more;
      address.waitedUntil = now();
    }
    if (address.waited < WATCH_AFTER) return false;
    address.waited = 0;
    this.failed(node, "no_reply", WATCH_AFTER);
    return true;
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
    const turn = this.turnAfter(node);
    return turn.find((one) => addresses[one].id || now() >= addresses[one].silentUntil) ?? turn[0];
  }
}

interface Answer {
  leader?: string;
  askedAt: number;
}

/** The questions about one slot while attempts wait at one node, and the last answers. The attempts share it. */
export class Inquiry {
  readonly begunAt = now();
  askedAt = -Infinity;
  turn = 0;
  own: Answer = { askedAt: -Infinity };
  other: Answer = { askedAt: -Infinity };

  constructor(readonly node: number) {}

  take(node: number, answer: Answer): void {
    const side = node === this.node ? "own" : "other";
    if (answer.askedAt > this[side].askedAt) this[side] = answer;
  }
}

/**
 * Finds out whether the node at which an attempt waits is frozen or cut off.
 *
 * Silence alone proves nothing, because requests can wait in a queue of the client. Another node must answer, and name
 * another leader. Even then the attempt goes on if its node does so too, because it then forwards the request.
 */
export class Watch {
  readonly cluster: string;
  readonly followsHint: boolean;
  private readonly id?: string;
  private readonly begunAt = now();

  constructor(private leaders: Leaders, private node: number, private home: number, readonly path: string) {
    this.followsHint = node !== home;
    this.id = leaders.addresses[node].id;
    this.cluster = leaders.addresses[home].cluster ?? "";
  }

  /** Returns nothing while the attempt is young. */
  inquiry(): Inquiry | undefined {
    if (now() < this.begunAt + WATCH_AFTER) return undefined;

    const { inquiries, slots } = this.leaders;
    const key = `${this.node} ${hashOf(this.path)! % slots.length}`;
    if ((inquiries[key]?.askedAt ?? -Infinity) < this.begunAt) inquiries[key] = new Inquiry(this.node);
    return inquiries[key];
  }

  isReplaced({ own, other, begunAt }: Inquiry): boolean {
    if (other.askedAt < this.begunAt || !other.leader || other.leader === this.id) return false;
    if (own.askedAt >= other.askedAt) return !own.leader || own.leader === this.id; // it is cut off

    const heardAt = Math.max(this.leaders.addresses[this.node].repliedAt, begunAt);
    return now() >= heardAt + ANSWER_TIME; // it is frozen
  }

  /** Returns the attempt's node and the next other one, or none if another attempt has just asked. */
  nodesToAsk(inquiry: Inquiry): number[] {
    if (now() < inquiry.askedAt + 0.9 * TICK) return []; // a timer can be early

    const { addresses } = this.leaders;
    const others = addresses.map((_, step) => (this.home + step) % addresses.length).filter((one) => one !== this.node);
    inquiry.askedAt = now();
    return [this.node, others[inquiry.turn++ % others.length]];
  }
}
