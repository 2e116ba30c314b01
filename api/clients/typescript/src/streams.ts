// SPDX-License-Identifier: Apache-2.0
// Iterators over results that come in several replies.
//
// A stream holds no connection between two items, so one that is abandoned leaks nothing. Its source moves on only
// after a complete reply, so the iteration can continue after an error.
import { Unavailable, demand, problemOf } from "./errors.js";
import { type Members, nameOf, whole } from "./parameters.js";
import { type Json, messageOf } from "./payloads.js";
import type { ExportedMessage, Message, Stream } from "./shapes.js";
import { SCAN_TIME, type Transport } from "./transport.js";
import { type Signal, Stop, checkSignal, onAbort } from "./waiting.js";

/** Each page is twice as long as the one before, so a caller that stops early has read little. */
const FIRST_PAGE = 16;
const MAX_PAGE = 1000;
/** Is read in one request. */
const SMALL_LIMIT = 100;
/** By Newest. A page has up to about 1 MiB. */
const MAX_KEPT_PAGES = 8;
/** Of one request. More would outlive the young generation of the heap, and make the process grow. */
const EXPORT_SIZE = 1 << 20;

export interface Source<T> {
  /** An abort ends an endless stream without an error. A part of another stream would look like the whole. */
  readonly isEndless?: boolean;
  readonly isDone?: boolean;
  readonly position?: string | null;
  readonly unmatchedUsers?: string[];
  /** Is thrown after the items that were read, so that it keeps none of them back. */
  error?: unknown;
  /** Returns the next items, which may be none. */
  read(signal: Signal | undefined): Promise<T[]>;
}

/** The state is in the closure, so the stream also works behind a Proxy. */
export function streamOf<T>(source: Source<T>, signal: Signal | undefined): Stream<T> {
  const stop = new Stop();
  let items: T[] = [];
  let taken = 0;
  let running = 0; // calls of `next` that have not ended
  let last: Promise<IteratorResult<T>>; // each of them waits for the one before

  async function next(): Promise<IteratorResult<T>> {
    const withdraw = onAbort(signal, () => stop.abort());
    try {
      checkSignal(stop);
      while (taken === items.length) {
        const { error } = source;
        source.error = undefined;
        if (error) throw error;
        if (source.isDone) break;
        [items, taken] = [[], 0]; // the old items are not kept while the new ones are read
        items = await source.read(stop);
      }
      if (taken < items.length) return { done: false, value: items[taken++] };
    } catch (error) {
      if (!stop.aborted) throw error;
      if (!source.isEndless) checkSignal(signal);
    } finally {
      withdraw();
      running--;
    }
    return { done: true, value: undefined };
  }

  const stream: Stream<T> = {
    get position() {
      return source.position ?? null;
    },
    get unmatched_from_uids() {
      return source.unmatchedUsers ?? null;
    },
    close: () => stop.abort(),
    next: () => {
      const isReady = running === 0 && taken < items.length && !stop.aborted && !signal?.aborted;
      if (isReady) return Promise.resolve({ done: false, value: items[taken++] });
      last = running++ > 0 ? last.then(next, next) : next();
      return last;
    },
    return: async () => {
      stop.abort();
      return { done: true, value: undefined };
    },
    [Symbol.asyncIterator]: () => stream,
  };
  return stream;
}

interface List<T> {
  path: string;
  /** The member of a page that has the items. */
  member: string;
  convert(item: Json): T;
  limit: number | undefined;
  /** Go with each request. */
  filters?: Members;
  /** Goes only with the first request. */
  start?: Members;
}

export class Pages<T> implements Source<T> {
  isDone: boolean;
  hasMore = true;
  position: string | null = null;
  error?: unknown;
  private readonly damaged: Json[] = [];
  private place: Members;
  private left: number;
  private size: number;

  constructor(readonly net: Transport, readonly list: List<T>) {
    this.place = list.start ?? {};
    this.left = list.limit === undefined ? Infinity : whole("limit", list.limit);
    this.size = this.left <= SMALL_LIMIT ? this.left : FIRST_PAGE;
    this.isDone = this.left === 0;
  }

  protected query(): Members {
    return { ...this.list.filters, ...this.place, limit: Math.min(this.size, this.left) };
  }

  protected fetchPage(signal: Signal | undefined): Promise<Json> {
    const { path, member } = this.list;
    return this.net.read({ method: "GET", path, query: this.query(), expect: member, signal });
  }

  async read(signal: Signal | undefined): Promise<T[]> {
    const { member, convert } = this.list;
    const page = await this.fetchPage(signal);
    if (page.unknown) throw new Unavailable(problemOf("no_leader", `the list is incomplete: ${page.unknown}`));
    const items: Json[] = page[member];
    this.place = { cursor: page.next_cursor };
    this.position = page.position ?? null;
    this.size = Math.min(2 * this.size, MAX_PAGE);
    this.left -= items.length;
    this.hasMore = page.more;
    this.isDone = !this.hasMore || this.left <= 0;

    this.damaged.push(...(page.damaged ?? []));
    if (this.isDone && this.damaged.length > 0) {
      this.error = new Unavailable(problemOf("damaged", `damaged messages: ${JSON.stringify(this.damaged)}`));
    }
    return items.map((item) => convert(item));
  }
}

/** The messages with given seqs. Such a read takes no limit. */
export class ListedMessages extends Pages<Message> {
  constructor(net: Transport, path: string, seqs: Iterable<number> | undefined) {
    demand(seqs?.[Symbol.iterator], "'seqs' must be a list");
    const wanted = [...new Set(seqs)].map((seq) => whole("seq", seq, 1)).sort((a, b) => a - b);
    demand(wanted.length <= MAX_PAGE, `'seqs' must have at most ${MAX_PAGE} numbers`);
    super(net, { path, member: "messages", convert: messageOf, limit: undefined, filters: { seqs: wanted } });
    this.isDone = wanted.length === 0;
  }

  protected override query(): Members {
    return { ...super.query(), limit: undefined };
  }
}

function placedMessageOf(item: Json): ExportedMessage {
  return Object.assign(messageOf(item), { channel: nameOf(item) });
}

/** The pages of a search, whose parameters are in the body. */
export class Hits extends Pages<ExportedMessage> {
  constructor(net: Transport, search: Members, limit: number | undefined) {
    super(net, { path: "/v1/messages:search", member: "messages", convert: placedMessageOf, limit, filters: search });
  }

  protected override fetchPage(signal: Signal | undefined): Promise<Json> {
    const { path, member } = this.list;
    return this.net.read({ method: "POST", path, body: this.query(), expect: member, silence: SCAN_TIME, signal });
  }
}

/** Reads all pages, and then returns their items from the last to the first. */
export class Reversed<T> implements Source<T> {
  isDone = false;
  position: string | null = null;
  error?: unknown;
  private readonly items: T[] = [];

  constructor(private readonly pages: Pages<T>) {}

  async read(signal: Signal | undefined): Promise<T[]> {
    while (!this.pages.isDone) this.items.push(...(await this.pages.read(signal)));
    this.position = this.pages.position;
    this.error = this.pages.error;
    this.isDone = true;
    return this.items.reverse();
  }
}

/**
 * Returns the messages of descending pages, oldest first. If they are too many to keep, it reads them twice: backwards
 * to find the oldest one, and then forwards.
 */
export class Newest implements Source<Message> {
  isDone = false;
  position: string | null = null;
  error?: unknown;
  private forwards?: Pages<Message>;
  private pageCount = 0;
  private kept: Message[] = [];
  private oldestSeq = 0;
  private newestSeq = 0;

  constructor(private readonly backwards: Pages<Message>) {}

  async read(signal: Signal | undefined): Promise<Message[]> {
    const { backwards } = this;
    while (!backwards.isDone) {
      const messages = await backwards.read(signal);
      if (messages.length === 0) continue;
      this.newestSeq ||= messages[0].message_seq;
      this.oldestSeq = messages[messages.length - 1].message_seq;
      this.kept = ++this.pageCount <= MAX_KEPT_PAGES ? this.kept.concat(messages) : [];
    }
    this.position = backwards.position; // it is older than all messages of both directions

    if (this.pageCount <= MAX_KEPT_PAGES) {
      this.isDone = true;
      this.error = backwards.error;
      return this.kept.reverse();
    }

    const bounds = { after_seq: this.oldestSeq - 1, before_seq: this.newestSeq + 1, order: "asc" };
    const start = { ...backwards.list.start, ...bounds };
    this.forwards ??= new Pages(backwards.net, { ...backwards.list, limit: undefined, start });
    const messages = await this.forwards.read(signal);
    this.isDone = this.forwards.isDone;
    if (this.isDone) this.error = this.forwards.error ?? backwards.error;
    return messages;
  }
}

export class Export implements Source<ExportedMessage> {
  isDone = false;
  unmatchedUsers?: string[];
  private cursor?: string;

  constructor(private readonly net: Transport, private readonly selector: Members) {}

  async read(signal: Signal | undefined): Promise<ExportedMessage[]> {
    const lines: Json[] = await this.net.read({
      method: "POST",
      path: "/v1/messages:export",
      body: this.selector,
      query: { cursor: this.cursor },
      silence: SCAN_TIME,
      isLastLine: (line, size) => "done" in line || size >= EXPORT_SIZE,
      signal,
    });
    const last = lines[lines.length - 1];
    this.isDone = "done" in last;
    this.cursor = last.cursor;
    if (this.isDone) this.unmatchedUsers = lines.pop().unmatched_from_uids;
    return lines.map(({ cursor: _, ...line }) => placedMessageOf(line));
  }
}
