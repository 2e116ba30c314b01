// SPDX-License-Identifier: Apache-2.0
// How a Copy changes. Nothing here uses the network. A copy without a position is read anew by the next sync.
import type { Cache, Copy, Message, Range } from "./shapes.js";

/** One channel of the reply to a sync. */
interface Change { messages: Message[]; edited: Message[]; deleted: Range[]; gap?: Range; unread: number; position: string }

export function empty(read_seq = 0): Copy {
  return { messages: [], unread: 0, read_seq, has_older: true, newest: 0, position: null };
}

export function withoutExpired(copy: Copy): Copy {
  return { ...copy, messages: copy.messages.filter((one) => (one.expires_at ?? Infinity) > Date.now()) };
}

/** Counts the unread messages in the copy. If it may lack some of them, the server has to count. */
export function withReadSeq(copy: Copy, read_seq: number): Copy {
  const unread = copy.messages.filter((one) => one.message_seq > read_seq).length;
  return { ...copy, read_seq, unread, position: copy.has_older && unread === copy.messages.length ? null : copy.position };
}

/** isWhole: the request had no position. */
export function withChange(copy: Copy, change: Change, newest: number, isWhole: boolean): Copy {
  const edited = new Map(change.edited.map((one) => [one.message_seq, one]));
  const messages = (isWhole || change.gap ? [] : copy.messages)
    .filter((one) => !change.deleted.some((gone) => gone.start_seq <= one.message_seq && one.message_seq <= gone.end_seq))
    .map((one) => edited.get(one.message_seq) ?? one)
    .concat(change.messages.map((one) => ({ ...one, version: one.version ?? 1 })));
  const has_older = !!change.gap || messages.length > newest || (copy.has_older && !isWhole);
  // A reply does not bring the older messages that take the place of deleted ones.
  const lacksOlder = has_older && messages.length < newest && change.deleted.length > 0 && !isWhole;
  return withoutExpired({ messages: messages.slice(-newest), unread: change.unread, read_seq: copy.read_seq, has_older,
                          newest, position: lacksOlder ? null : change.position });
}

/** Differs between two copies that look different to a reader. */
export function summary(copy: Copy): string {
  return copy.unread + copy.messages.map((one) => ` ${one.message_id}.${one.version}`).join();
}

const turns = new WeakMap<Cache, Promise<unknown>>();

/** Replaces a copy, unless `change` returns nothing. Updates of one cache take turns, so that none undoes another. */
export function update(cache: Cache, channel: string, change: (copy: Copy) => Copy | undefined): Promise<Copy | undefined> {
  const run = async () => {
    const copy = change((await cache.get(channel)) ?? empty());
    if (copy) await cache.set(channel, copy);
    return copy;
  };
  const turn = (turns.get(cache) ?? Promise.resolve()).then(run, run);
  turns.set(cache, turn);
  return turn;
}

/** Marks the messages up to `seq` as read; by default, all that the copy has. It works offline. */
export async function mark_read(cache: Cache, channel: string, seq?: number): Promise<void> {
  await update(cache, channel, (copy) => {
    seq ??= Math.max(copy.read_seq, copy.messages.at(-1)?.message_seq ?? 0);
    return seq === copy.read_seq ? undefined : withReadSeq(copy, seq);
  });
}
