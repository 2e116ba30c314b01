// SPDX-License-Identifier: Apache-2.0
// How a Copy changes. Nothing here uses the network. A function that has nothing to change returns the same object.
//
// Only a reply removes a message, also one that has expired. The clock of the device can be wrong, so it only hides.
import { whole } from "./parameters.js";
import { type Json, messageOf, toJson, withPlainNumbers } from "./payloads.js";
import type { CopiedMessage, Copy, CopyCache, Message, SeqRange } from "./shapes.js";
import { inTurn } from "./waiting.js";

/** The limit of the server. */
export const MAX_NEWEST = 10_000;
/** A scrolled copy that has missed more messages starts again with the newest. */
const MAX_CATCH_UP = 1000;

export function empty(readSeq = 0, newest: number | null = 0): Copy {
  return {
    messages: [],
    unread_count: 0,
    unread_is_lower_bound: false,
    read_seq: readSeq,
    has_older: true,
    position: null,
    first_seq: 1,
    newest,
    is_scrolled: false,
    needs_count: false,
  };
}

function isExpired(message: CopiedMessage): boolean {
  return (message.expires_at ?? Infinity) <= Date.now();
}

/** Of one version: an open message grows and closes without a new one. */
function progress(message: CopiedMessage): number {
  return message.state === "open" ? message.payload.length : Infinity;
}

/** Differs between two copies that look different to a reader. */
export function summary(copy: Copy): string {
  const versions = copy.messages.map((one) => `${one.message_id}.${one.version}.${progress(one)}.${isExpired(one)}`);
  return [copy.unread_count, copy.unread_is_lower_bound, ...versions].join(" ");
}

/** Turns a message of a reply into plain JSON. */
export function copied(item: Json): CopiedMessage {
  const payload = withPlainNumbers(item.payload);
  if (payload === item.payload) return { version: 1, ...item };
  return { version: 1, ...item, payload, payload_json: toJson(item.payload) };
}

/** How many new messages a sync may have to bring. Infinity: all. */
export function limitOf(copy: Copy): number {
  return Math.max(copy.newest ?? Infinity, copy.is_scrolled ? MAX_CATCH_UP : 0);
}

/** How many older messages the copy lacks, after deletes or because it is to keep more. */
export function shortfall(copy: Copy): number {
  if (copy.position === null || !copy.has_older) return 0;
  return Math.max((copy.newest ?? 0) - copy.messages.length, 0);
}

function withoutOldest(copy: Copy): Copy {
  if (!copy.newest || copy.is_scrolled || copy.messages.length <= copy.newest) return copy;
  const messages = copy.messages.slice(-copy.newest);
  return { ...copy, messages, first_seq: messages[0].message_seq, has_older: true };
}

function withoutRanges(messages: CopiedMessage[], ranges: SeqRange[]): CopiedMessage[] {
  const sorted = [...ranges].sort((a, b) => a.start_seq - b.start_seq);
  let at = 0;
  return messages.filter(({ message_seq }) => {
    while (at < sorted.length && sorted[at].end_seq < message_seq) at++;
    return at === sorted.length || message_seq < sorted[at].start_seq;
  });
}

/** A copy never shrinks here, so an inbox and an open room can share it. */
export function withNewest(copy: Copy, newest: number | null): Copy {
  const isGrowing = copy.newest !== null && newest !== null && newest > copy.newest;
  return copy.newest === 0 || isGrowing ? { ...copy, newest } : copy;
}

/** Counts the unread messages in the copy. If it may lack some of them, the server has to count. */
function withReadSeq(copy: Copy, seq: number): Copy {
  const unread = copy.messages.filter((one) => one.message_seq > seq).length;
  const mayLack = copy.has_older && seq + 1 < copy.first_seq;
  return { ...copy, read_seq: seq, unread_count: unread, unread_is_lower_bound: mayLack, needs_count: mayLack };
}

/** Takes the unread count of a reply. readSeq: that of the request. */
export function withCount(copy: Copy, change: Json, readSeq: number): Copy {
  if (copy.read_seq !== readSeq) return withReadSeq(copy, copy.read_seq);
  const isLowerBound = !!change.unread_is_lower_bound;
  return { ...copy, unread_count: change.unread_count, unread_is_lower_bound: isLowerBound, needs_count: false };
}

/** Applies one channel of the reply to a sync from the position of the copy. */
export function withChange(copy: Copy, change: Json): Copy {
  if (change.gap) {
    copy = { ...copy, messages: [], first_seq: change.gap.end_seq + 1, has_older: true, is_scrolled: false };
  } else if (copy.position === null) {
    copy = { ...copy, messages: [], first_seq: 1, has_older: false };
  }
  const edited = new Map<number, CopiedMessage>(change.edited.map((one: Json) => [one.message_seq, copied(one)]));
  const kept = withoutRanges(copy.messages, change.deleted).map((one) => {
    const edit = edited.get(one.message_seq) ?? one;
    const isNewer = edit.version === one.version ? progress(edit) > progress(one) : edit.version > one.version;
    return isNewer ? edit : one; // a page can be newer than this reply
  });
  // After a wrong clock, a sync goes back to the messages that it has left out.
  const bySeq = new Map(kept.concat(change.messages.map(copied)).map((one) => [one.message_seq, one]));
  const messages = [...bySeq.values()].filter((one) => one.message_seq >= copy.first_seq);
  messages.sort((a, b) => a.message_seq - b.message_seq);
  return withoutOldest({ ...copy, messages, position: change.position });
}

export function withOlder(copy: Copy, older: CopiedMessage[], hasOlder: boolean): Copy {
  const firstSeq = older[0]?.message_seq ?? copy.first_seq;
  return { ...copy, messages: older.concat(copy.messages), first_seq: firstSeq, has_older: hasOlder };
}

export async function load(cache: CopyCache, channel: string): Promise<Copy> {
  return (await cache.get(channel)) ?? empty();
}

/** Replaces a copy, and returns the new one. Updates take turns, so that none undoes another. */
export function update(cache: CopyCache, channel: string, change: (copy: Copy) => Copy): Promise<Copy> {
  return inTurn(cache, `update ${channel}`, async () => {
    const old = await load(cache, channel);
    const copy = change(old);
    if (copy !== old) await cache.set(channel, copy);
    return copy;
  });
}

/** Returns the messages of a copy that have not expired, with their payloads as they were sent. */
export function messagesOf(copy: Copy): Message[] {
  return copy.messages.filter((one) => !isExpired(one)).map((one) => messageOf(one));
}

/** Marks the messages up to `seq` as read; by default, all that the copy has. It works offline. */
export async function markRead(cache: CopyCache, channel: string, seq?: number): Promise<void> {
  await update(cache, channel, (copy) => {
    const lastSeq = Math.max(copy.read_seq, copy.messages[copy.messages.length - 1]?.message_seq ?? 0);
    const readSeq = whole("seq", seq ?? lastSeq);
    return readSeq === copy.read_seq ? copy : withReadSeq(copy, readSeq);
  });
}

/** Makes a copy keep only its `newest` messages, for example when the user leaves a room. It works offline. */
export async function trim(cache: CopyCache, channel: string, newest: number): Promise<void> {
  whole("newest", newest, 1, MAX_NEWEST);
  await update(cache, channel, (copy) => withoutOldest({ ...copy, newest, is_scrolled: false }));
}
