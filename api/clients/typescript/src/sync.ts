// SPDX-License-Identifier: Apache-2.0
// Keeps the copies of a cache equal to their channels.
//
// A copy is always right as of its position. A reply is applied only to a copy that still has the position of the
// request. A page of older messages is read and stored while that position cannot move, so no delete can pass it.
import * as copies from "./copies.js";
import { type LetheError, demand, errorOf } from "./errors.js";
import { channelMembers, nameOf, pathOf, whole } from "./parameters.js";
import { type Json, messageOf } from "./payloads.js";
import { type Poller, QUIET_PAUSE, partsOf } from "./poller.js";
import type { Copy, CopyCache, Message } from "./shapes.js";
import { Pages, Reversed, type Source } from "./streams.js";
import { Attempts, type Call, Failed, type Transport } from "./transport.js";
import { checkSignal, inTurn, now, sleep } from "./waiting.js";

const LOST_POSITION = ["unknown_history", "bad_position"];

export class Sync {
  private readonly names: string[];
  private readonly newest: number | null;
  /** The copies as they were last read or written. */
  private readonly latest = new Map<string, Copy>();
  /** The summaries that the caller knows. */
  private readonly reported = new Map<string, string>();
  private readonly refusals = new Map<string, LetheError>();
  private signal?: AbortSignal;

  constructor(
    private readonly net: Transport,
    private readonly poller: Poller,
    private readonly cache: CopyCache,
    channels: Iterable<string>,
    newest: number | undefined,
  ) {
    demand(typeof channels !== "string", "'channels' must be a list");
    this.names = [...new Set(channels)];
    this.names.forEach(channelMembers);
    this.newest = newest === undefined ? null : whole("newest", newest, 1, copies.MAX_NEWEST);
  }

  /** Returns the channels that have changed since the last run. It waits up to `wait` for one. */
  async run(wait: number, signal: AbortSignal | undefined): Promise<string[]> {
    this.signal = signal;
    const end = now() + wait;
    while (true) {
      checkSignal(signal);
      this.refusals.clear();
      await this.prepare();
      if (now() < end && this.names.every((name) => this.isSettled(name))) {
        const interests = this.names.map((channel) => ({ channel, position: this.copy(channel).position! }));
        await this.poller.wait(interests, end - now(), signal);
      }
      await this.catchUp();
      await this.complete();
      for (const refusal of this.refusals.values()) throw refusal;
      const changed = this.names.filter((name) => this.hasChanged(name));
      for (const name of changed) this.reported.set(name, copies.summary(this.copy(name)));
      if (changed.length > 0 || now() >= end) return changed;
      await sleep(Math.min(end - now(), QUIET_PAUSE), signal);
    }
  }

  /** Adds older messages to the copy of the only channel, and returns them. */
  async loadOlder(limit: number, signal: AbortSignal | undefined): Promise<Message[]> {
    const [name] = this.names;
    this.signal = signal;
    if ((await copies.load(this.cache, name)).position !== null) return this.extend(name, limit, true);
    await this.run(0, signal);
    return copies.messagesOf(await this.update(name, (copy) => ({ ...copy, is_scrolled: true })));
  }

  private copy(name: string): Copy {
    return this.latest.get(name)!;
  }

  private hasChanged(name: string): boolean {
    return copies.summary(this.copy(name)) !== this.reported.get(name);
  }

  private isSettled(name: string): boolean {
    const copy = this.copy(name);
    const hasWork = copy.position === null || copy.needs_count || copies.shortfall(copy) > 0;
    return !hasWork && !this.hasChanged(name);
  }

  private async update(name: string, change: (copy: Copy) => Copy): Promise<Copy> {
    this.latest.set(name, await copies.update(this.cache, name, change));
    return this.copy(name);
  }

  /** Only the holder of this turn moves the position of a copy. */
  private inPositionTurn<T>(name: string, work: () => Promise<T>): Promise<T> {
    return inTurn(this.cache, `position ${name}`, work, this.signal);
  }

  /** Does what needs no network. */
  private async prepare(): Promise<void> {
    for (const name of this.names) {
      await this.update(name, (copy) => {
        if (!this.reported.has(name)) this.reported.set(name, copies.summary(copy));
        return copies.withNewest(copies.withoutExpired(copy), this.newest);
      });
    }
  }

  private async ask(asked: Map<string, Copy>, newest: number, attempts?: Attempts): Promise<Json> {
    const channels = [...asked].map(([name, copy]) => ({
      ...channelMembers(name),
      position: copy.position ?? undefined,
      read_seq: copy.read_seq,
    }));
    const body = { newest: newest === Infinity ? undefined : newest, channels };
    const call: Call = { method: "POST", path: "/v1/channels:sync", body, expect: "channels", signal: this.signal };
    return (await this.net.call(call, attempts)).value;
  }

  /**
   * Returns the `newest` and the channels of each request.
   * At first, one request with the lowest limit serves all copies that have a position. It is usually enough.
   */
  private requestsFor(names: string[], isFirst: boolean): [number, string[]][] {
    const lowest = names.reduce((limit, name) => Math.min(limit, copies.limitOf(this.copy(name))), Infinity);
    const groups = new Map<number, string[]>();
    for (const name of names) {
      const limit = isFirst && this.copy(name).position ? lowest : copies.limitOf(this.copy(name));
      if (!groups.has(limit)) groups.set(limit, []);
      groups.get(limit)!.push(name);
    }
    return [...groups].flatMap(([limit, group]) => partsOf(group).map((part): [number, string[]] => [limit, part]));
  }

  private async catchUp(): Promise<void> {
    const attempts = new Attempts(this.net, this.signal);
    let requests = this.requestsFor(this.names, true);
    while (requests.length > 0) {
      const again = new Set<string>();
      let failure: Failed | undefined;
      for (const [newest, names] of requests) {
        const asked = new Map(names.map((name) => [name, this.copy(name)]));
        const reply = await this.ask(asked, newest, attempts);
        if (reply.more) names.forEach((name) => again.add(name));
        for (const change of reply.channels) {
          const name = nameOf(change);
          if (change.status >= 500) failure = new Failed(change);
          if (change.status >= 500 || !(await this.apply(name, change, asked.get(name)!, newest))) again.add(name);
        }
      }
      if (failure) await attempts.failed(failure);
      else attempts.progress();
      const names = [...again].filter((name) => !this.refusals.has(name));
      requests = this.requestsFor(names, false);
    }
  }

  /** Applies one channel of a reply. Returns false if the channel must be asked again. */
  private async apply(name: string, change: Json, asked: Copy, newest: number): Promise<boolean> {
    const isLost = LOST_POSITION.includes(change.code);
    if (change.status !== 200 && !isLost) {
      this.refusals.set(name, errorOf(change));
      return true;
    }
    let isApplied = false;
    const changed = (old: Copy) => {
      const copy = copies.withNewest(old, this.newest); // the caller may have removed the copy from the cache
      if (copy.position !== asked.position) return copy;
      if (isLost) return copies.empty(copy.read_seq, copy.newest);
      if (change.gap && newest !== copies.limitOf(copy)) return copy;
      isApplied = true;
      return copies.withCount(copies.withChange(copy, change), change, asked.read_seq);
    };
    await this.inPositionTurn(name, () => this.update(name, changed));
    return isApplied;
  }

  /** Reads what a sync from a position does not bring: older messages, and the count for a new read_seq. */
  private async complete(): Promise<void> {
    const names = this.names.filter((name) => !this.refusals.has(name));
    for (const name of names) {
      const missing = copies.shortfall(this.copy(name));
      if (missing > 0) await this.extend(name, missing, false);
    }
    for (const part of partsOf(names.filter((name) => this.copy(name).needs_count))) {
      const asked = new Map<string, Copy>(part.map((name) => [name, { ...this.copy(name), position: null }]));
      // A channel that is left out stays a lower bound until the next sync.
      for (const change of (await this.ask(asked, 1)).channels) {
        if (change.status !== 200) continue;
        const name = nameOf(change);
        await this.update(name, (copy) => copies.withCount(copy, change, asked.get(name)!.read_seq));
      }
    }
  }

  /** Adds older messages to a copy, and returns them. */
  private extend(name: string, limit: number, isScrolling: boolean): Promise<Message[]> {
    return this.inPositionTurn(name, async () => {
      while (true) {
        const asked = await copies.load(this.cache, name);
        if (asked.position === null || !asked.has_older) return [];
        const path = pathOf(name) + "/messages";
        const start = { before_seq: asked.first_seq, order: "desc" };
        const pages = new Pages(this.net, { path, member: "messages", convert: copies.copied, limit, start });
        const older = await new Reversed(pages).read(this.signal);
        let isStored = false;
        await this.update(name, (copy) => {
          // `trim` or another tab can have changed the copy.
          isStored = copy.position === asked.position && copy.first_seq === asked.first_seq;
          if (!isStored) return copy;
          return copies.withOlder({ ...copy, is_scrolled: copy.is_scrolled || isScrolling }, older, pages.hasMore);
        });
        if (isStored) return older.map((one) => messageOf(one));
      }
    });
  }
}

export class Watch implements Source<string[]> {
  readonly isEndless = true;
  /** The first item comes at once. */
  private wait = 0;

  constructor(private readonly sync: Sync, private readonly heartbeat: number) {}

  async read(signal: AbortSignal | undefined): Promise<string[][]> {
    const changed = await this.sync.run(this.wait, signal);
    this.wait = this.heartbeat;
    return [changed];
  }
}
