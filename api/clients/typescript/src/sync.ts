// SPDX-License-Identifier: Apache-2.0
// Keeps the copies of a cache equal to their channels.
//
// A copy is always right as of its position. A reply is applied only to a copy that still has the position of the
// request. A page of older messages is read and stored while that position cannot move, so no delete can pass it.
//
// Each round does all that it can for each channel. What has failed for some of them is retried or reported after it.
import * as copies from "./copies.js";
import { Unavailable, demand, errorOf } from "./errors.js";
import { channelMembers, nameOf, pathOf, whole } from "./parameters.js";
import { type Json, messageOf } from "./payloads.js";
import { type Poller, QUIET_PAUSE, partsOf } from "./poller.js";
import type { Copy, CopyCache, Message } from "./shapes.js";
import { Pages, Reversed, type Source } from "./streams.js";
import { Attempts, type Call, Failed, type Transport } from "./transport.js";
import { type Signal, checkSignal, inTurn, now, sleep } from "./waiting.js";

const LOST_POSITION = ["unknown_history", "bad_position"];

export class Sync {
  private readonly names: string[];
  private readonly newest: number | null;
  /** The copies as they were last read or written. */
  private readonly latest = new Map<string, Copy>();
  /** The summaries that the caller knows. */
  private readonly reported = new Map<string, string>();
  /** Of this round. */
  private readonly errors = new Map<string, unknown>();
  /** Of this round; another one may succeed. */
  private readonly outages = new Map<string, Failed>();
  /** Since the outages began. */
  private retries?: Attempts;
  private signal?: Signal;

  constructor(
    private readonly net: Transport,
    private readonly poller: Poller,
    private readonly cache: CopyCache,
    channels: Iterable<string>,
    newest: number | undefined,
  ) {
    demand(typeof channels !== "string", "'channels' must be a list");
    this.names = [...new Set(channels)];
    this.newest = newest === undefined ? null : whole("newest", newest, 1, copies.MAX_NEWEST);
  }

  /** Returns the channels that have changed. It waits up to `wait` for one. */
  async run(wait: number, signal: Signal | undefined): Promise<string[]> {
    const [changed, error] = await this.rounds(wait, signal, false);
    if (error) throw error;
    return changed;
  }

  /**
   * Returns the channels that have changed since the last call, and the error of a channel that has failed.
   * isWatch: changes do not wait for the end of an outage, because the next call continues the retries.
   */
  async rounds(wait: number, signal: Signal | undefined, isWatch: boolean): Promise<[string[], unknown]> {
    this.signal = signal;
    const end = now() + wait;
    while (true) {
      checkSignal(signal);
      await this.prepare();
      if (now() < end && this.errors.size === 0 && this.names.every((name) => this.isSettled(name))) {
        const interests = this.names.map((channel) => ({ channel, position: this.copy(channel).position! }));
        await this.poller.wait(interests, end - now(), signal);
      }
      await this.catchUp();
      await this.complete();

      const mustRetry = await this.pauseAfterOutage();
      const changed = [...this.latest.keys()].filter((name) => this.hasChanged(name));
      if (mustRetry && !(isWatch && changed.length > 0)) continue;

      const [error] = mustRetry ? [] : this.errors.values();
      for (const name of changed) this.reported.set(name, copies.summary(this.copy(name)));
      if (changed.length > 0 || error || now() >= end) return [changed, error];
      await sleep(Math.min(end - now(), QUIET_PAUSE), signal);
    }
  }

  /** Adds older messages to the copy of the only channel, and returns them. */
  async loadOlder(limit: number, signal: Signal | undefined): Promise<Message[]> {
    const [name] = this.names;
    this.signal = signal;
    if ((await copies.load(this.cache, name)).position !== null) return this.extend(name, limit, true);
    await this.run(0, signal);
    return copies.messagesOf(await this.update(name, (copy) => ({ ...copy, is_scrolled: true })));
  }

  /** Returns whether another round must retry some channels. After `retryFor`, an outage becomes an error. */
  private async pauseAfterOutage(): Promise<boolean> {
    if (this.outages.size > 0) {
      const [[name, outage]] = this.outages;
      this.retries ??= new Attempts(this.net, this.signal);
      try {
        await this.retries.failed(outage);
        return true;
      } catch (error) {
        if (!(error instanceof Unavailable)) throw error;
        this.errors.set(name, error);
      }
    }

    this.retries = undefined;
    return false;
  }

  /** An error of `work`, also one of the cache, ends the round only for this channel. */
  private async stepOf(name: string, work: () => Promise<unknown>): Promise<void> {
    try {
      await work();
    } catch (error) {
      const isOffline = error instanceof Unavailable && error.code !== "damaged";
      if (isOffline || this.signal?.aborted) throw error;
      this.errors.set(name, error ?? new Error("the cache has failed"));
    }
  }

  private working(names: Iterable<string>): string[] {
    return [...names].filter((name) => !this.errors.has(name) && !this.outages.has(name));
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

  /** Begins a round with what needs no network. */
  private async prepare(): Promise<void> {
    this.errors.clear();
    this.outages.clear();

    for (const name of this.names) {
      await this.stepOf(name, async () => {
        channelMembers(name); // the server would refuse the whole request for one bad name
        await this.update(name, (copy) => {
          if (!this.reported.has(name)) this.reported.set(name, copies.summary(copy));
          return copies.withNewest(copy, this.newest);
        });
      });
    }
  }

  private async ask(asked: Map<string, Copy>, newest: number): Promise<Json> {
    const channels = [...asked].map(([name, copy]) => ({
      ...channelMembers(name),
      position: copy.position ?? undefined,
      read_seq: copy.read_seq,
    }));
    const body = { newest: newest === Infinity ? undefined : newest, channels };
    const call: Call = { method: "POST", path: "/v1/channels:sync", body, expect: "channels", signal: this.signal };
    return this.net.read(call);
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
    let requests = this.requestsFor(this.working(this.names), true);
    while (requests.length > 0) {
      const again = new Set<string>();
      for (const [newest, names] of requests) {
        const asked = new Map(names.map((name) => [name, this.copy(name)]));
        const reply = await this.ask(asked, newest);
        if (reply.more) names.forEach((name) => again.add(name));
        for (const change of reply.channels) {
          const name = nameOf(change);
          await this.stepOf(name, async () => {
            if (!(await this.apply(name, change, asked.get(name)!, newest))) again.add(name);
          });
        }
      }

      requests = this.requestsFor(this.working(again), false);
    }
  }

  /** Applies one channel of a reply. Returns false if the channel must be asked again. */
  private async apply(name: string, change: Json, asked: Copy, newest: number): Promise<boolean> {
    if (change.status >= 500) {
      this.outages.set(name, new Failed(change));
      return false;
    }

    // No delete would reach the copy any more. It is read anew if access returns.
    if (change.status === 403) await this.update(name, (copy) => copies.empty(copy.read_seq, copy.newest));
    const isLost = LOST_POSITION.includes(change.code);
    if (change.status !== 200 && !isLost) throw errorOf(change);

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
    for (const name of this.working(this.names)) {
      const missing = copies.shortfall(this.copy(name));
      if (missing > 0) await this.stepOf(name, () => this.extend(name, missing, false));
    }

    for (const part of partsOf(this.working(this.names).filter((name) => this.copy(name).needs_count))) {
      const asked = new Map<string, Copy>(part.map((name) => [name, { ...this.copy(name), position: null }]));
      // A channel that is left out stays a lower bound until the next sync.
      for (const change of (await this.ask(asked, 1)).channels) {
        if (change.status !== 200) continue;
        const name = nameOf(change);
        const counted = (copy: Copy) => copies.withCount(copy, change, asked.get(name)!.read_seq);
        await this.stepOf(name, () => this.update(name, counted));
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
        if (pages.error) throw pages.error; // a copy has no holes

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
  error?: unknown;
  /** The first item comes at once. */
  private wait = 0;

  constructor(private readonly sync: Sync, private readonly heartbeat: number) {}

  async read(signal: Signal | undefined): Promise<string[][]> {
    const [changed, error] = await this.sync.rounds(this.wait, signal, true);
    this.error = error;
    if (error && changed.length === 0) return [];

    this.wait = this.heartbeat;
    return [changed];
  }
}
