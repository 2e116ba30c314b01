// SPDX-License-Identifier: Apache-2.0
// Waits for changes with one long poll for all tails, watches and syncs of a client. A browser has only six connections
// to a server over HTTP/1.1. The poll only says which channels have changed; each caller then reads its own changes.
import { channelMembers, nameOf } from "./parameters.js";
import { toJson } from "./payloads.js";
import { type Call, MAX_WAIT, type Transport } from "./transport.js";
import { type Signal, now, sleep, waitFor } from "./waiting.js";

/** Of one request. */
const MAX_CHANNELS = 1024;
/** The pause after a wait that ended early and brought nothing new. */
export const QUIET_PAUSE = 250;
/** The pause between two polls, if there is no long poll. */
const POLL_PAUSE = 1000;
/** How long the next poll waits for callers that were woken, so that it need not be aborted when they return. */
const RETURN_TIME = 100;
/** The long polls of all tabs to one server. The other tabs ask after each POLL_PAUSE. */
const MAX_LONG_POLLS = 4;

export interface Interest {
  channel: string;
  position: string;
}

interface Waiter {
  interests: Interest[];
  wake(): void;
}

export function partsOf<T>(channels: T[]): T[][] {
  const parts = [];
  for (let at = 0; at < channels.length; at += MAX_CHANNELS) parts.push(channels.slice(at, at + MAX_CHANNELS));
  return parts;
}

/** Takes a lock that all tabs share. Returns a function that releases it, or nothing if it is taken. */
function tryLock(name: string): Promise<(() => void) | undefined> {
  return new Promise((resolve) => {
    const hold = (lock: unknown) => (lock ? new Promise<void>((release) => resolve(release)) : resolve(undefined));
    // A page that may not store data has no locks, and so no limit.
    navigator.locks.request(name, { ifAvailable: true }, hold).catch(() => resolve(() => {}));
  });
}

/** Returns a function to call after the long poll, or nothing if other tabs have too many. */
async function reserveLongPoll(server: string): Promise<(() => void) | undefined> {
  if (typeof document === "undefined" || !globalThis.navigator?.locks) return () => {};
  for (let number = 0; number < MAX_LONG_POLLS; number++) {
    const release = await tryLock(`lethe poll ${number} ${server}`);
    if (release) return release;
  }
  return undefined;
}

export class Poller {
  private readonly waiters = new Set<Waiter>();
  /** The running poll, with the keys of its interests. */
  private poll?: { control: AbortController; keys: Set<string> };
  private timer?: ReturnType<typeof setTimeout>;
  /** The number of waiters when the last poll ended. */
  private expected = 0;

  constructor(private readonly net: Transport) {}

  /** Returns when a channel may have changed, when the poll has failed, or after `timeout`. */
  async wait(interests: Interest[], timeout: number, signal: Signal | undefined): Promise<void> {
    if (timeout <= 0) return;
    const waiter = { interests, wake: () => {} };
    const woken = new Promise<void>((resolve) => (waiter.wake = resolve));
    this.waiters.add(waiter);
    this.plan();
    try {
      await waitFor(woken, signal, Math.min(timeout, MAX_WAIT));
    } finally {
      this.waiters.delete(waiter);
      this.plan();
    }
  }

  private interests(): Map<string, Interest> {
    const all = [...this.waiters].flatMap((waiter) => waiter.interests);
    return new Map(all.map((interest) => [`${interest.position} ${interest.channel}`, interest]));
  }

  private plan(): void {
    const isEveryoneBack = this.waiters.size >= this.expected;
    if (this.timer !== undefined && !isEveryoneBack && this.waiters.size > 0) return;
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.restart(), isEveryoneBack || this.waiters.size === 0 ? 0 : RETURN_TIME);
  }

  /** Makes the running poll cover all waiters. Without waiters, nothing is left that keeps a program running. */
  private restart(): void {
    this.timer = undefined;
    this.expected = 0;
    const interests = this.interests();
    const isCovered = [...interests.keys()].every((key) => this.poll?.keys.has(key));
    if (isCovered && interests.size > 0) return;
    this.poll?.control.abort();
    this.poll = undefined;
    if (interests.size === 0) return;
    const poll = { control: new AbortController(), keys: new Set(interests.keys()) };
    this.poll = poll;
    const end = (isChanged: (interest: Interest) => boolean) => {
      if (this.poll !== poll) return;
      this.poll = undefined;
      this.expected = this.waiters.size;
      for (const waiter of this.waiters) {
        if (!waiter.interests.some(isChanged)) continue;
        this.waiters.delete(waiter);
        waiter.wake();
      }
      this.plan();
    };
    this.changedChannels([...interests.values()], poll.control.signal).then(
      (changed) => end((interest) => changed.has(interest.channel)),
      () => end(() => true), // each caller now meets the failure itself, and retries or throws
    );
  }

  private async changedChannels(interests: Interest[], signal: Signal): Promise<Set<string>> {
    const parts = partsOf(interests);
    const begun = now();
    const changed = new Set<string>();
    const { node, servers } = this.net;
    const release = parts.length === 1 ? await reserveLongPoll(servers[node]) : undefined;
    const wait = release ? MAX_WAIT : 0;
    try {
      for (const part of parts) {
        const channels = part.map(({ channel, position }) => ({ ...channelMembers(channel), position }));
        const body = { newest: 1, channels };
        const call: Call = { method: "POST", path: "/v1/channels:sync", body, wait, expect: "channels", signal };
        const reply = (await this.net.attempt(node, call, toJson(body))).value;
        for (const change of reply.channels) changed.add(nameOf(change));
      }
    } finally {
      release?.();
    }
    if (changed.size === 0) await sleep(begun + POLL_PAUSE - now(), signal);
    return changed;
  }
}
