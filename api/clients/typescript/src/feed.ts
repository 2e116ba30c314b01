// SPDX-License-Identifier: Apache-2.0
// Brings a Store up to date from the feed. A cursor is confirmed only after the store has committed it.
import { LetheError, NotFound, demand, problemOf } from "./errors.js";
import type { FeedOptions } from "./options.js";
import { type Members, filterMembers, nameOf, segment } from "./parameters.js";
import { type Json, kindOf, messageOf } from "./payloads.js";
import type { Store } from "./shapes.js";
import { Attempts, type Call, Failed, type Transport } from "./transport.js";
import { checkSignal, inTurn, now } from "./waiting.js";

/** The time between the events of an idle feed. */
const HEARTBEAT = 15_000;
/** One commit has the events of this time, or of this size. */
const STEP_TIME = 2000;
const STEP_SIZE = 4 << 20;
/** The cluster does not know the cursor or the consumer. */
const UNKNOWN_PLACE = [400, 404, 409, 410];
/** What a store returns if its work has only begun, and cannot be awaited. */
const UNFINISHED = ["Generator", "AsyncGenerator", "IDBRequest", "IDBTransaction"];

class LostPlace {
  constructor(readonly error: LetheError) {}
}

async function finished(result: unknown): Promise<void> {
  const kind = kindOf(await result);
  demand(!UNFINISHED.includes(kind), `a method of a store must finish or return a promise, not a ${kind}`);
}

export class Feed {
  private readonly path: string;
  private readonly filter: Members;
  private readonly signal?: AbortSignal;

  constructor(private readonly net: Transport, consumer: string, private readonly store: Store, options: FeedOptions) {
    this.path = "/v1/consumers/" + segment("consumer", consumer);
    this.filter = filterMembers(options.prefix);
    this.signal = options.signal;
  }

  run(): Promise<void> {
    return inTurn(this.store, "feed", () => this.resume(), this.signal);
  }

  private async resume(): Promise<void> {
    checkSignal(this.signal);
    const cursor = await this.store.cursor();
    demand(!cursor || typeof cursor === "string", "the cursor of a store must be the string that it has committed");
    try {
      if (cursor) return await this.follow(cursor);
    } catch (error) {
      if (!(error instanceof LostPlace)) throw error;
    }
    try {
      await this.follow(await this.startAgain());
    } catch (error) {
      throw error instanceof LostPlace ? error.error : error;
    }
  }

  /** Empties the store, and then creates the consumer. Returns its cursor. */
  private async startAgain(): Promise<string> {
    await finished(this.store.clear());
    await finished(this.store.commit(null));
    try {
      await this.net.read({ method: "DELETE", path: this.path, expect: "name", signal: this.signal });
    } catch (error) {
      // After another 404, the consumer may still exist. It would continue at its old cursor.
      if (!(error instanceof NotFound && error.code === "not_found")) throw error;
    }
    return (await this.ask({ method: "PUT", path: this.path, body: this.filter, expect: "cursor" })).cursor;
  }

  /** A confirmation that arrives late is still true, so it never counts as a write of unknown outcome. */
  private async ask(call: Omit<Call, "signal">): Promise<Json> {
    try {
      return await this.net.read({ ...call, signal: this.signal });
    } catch (error) {
      const isFromLethe = error instanceof LetheError && error.code !== "http_error"; // and not from a proxy
      throw isFromLethe && UNKNOWN_PLACE.includes(error.status) ? new LostPlace(error) : error;
    }
  }

  private async follow(cursor: string): Promise<void> {
    const attempts = new Attempts(this.net, this.signal);
    while (true) {
      const events = await this.read(cursor);
      for (const { event, data } of events) await this.apply(event, data);
      const place = events[events.length - 1].data;
      cursor = place.cursor;
      await finished(this.store.commit(cursor));
      await this.ask({ method: "PUT", path: this.path, body: { ...this.filter, cursor }, expect: "name" });
      if (place.unavailable_slots.length > 0) {
        await attempts.failed(new Failed(problemOf("no_leader", "some slots cannot be read", 503)));
      } else if (place.caught_up) {
        return;
      } else {
        attempts.progress();
      }
    }
  }

  /** Returns the events of one commit. The last one is a cursor. */
  private read(cursor: string): Promise<Json[]> {
    const end = now() + STEP_TIME;
    return this.ask({
      method: "GET",
      path: "/v1/changes",
      query: { ...this.filter, cursor },
      silence: HEARTBEAT,
      isLastLine: ({ event, data }, size) => event === "cursor" && (data.caught_up || size >= STEP_SIZE || now() > end),
    });
  }

  private async apply(kind: string, data: Json): Promise<void> {
    if (kind === "message" || kind === "edit") {
      await finished(this.store.put({ ...messageOf(data), channel: nameOf(data) }));
    } else if (kind === "delete") {
      for (const gone of data.ranges) await finished(this.store.drop(nameOf(data), gone.start_seq, gone.end_seq));
    } else if (kind === "forget") {
      for (const gone of data.channel_numbers) {
        await finished(this.store.forget(data.slot, gone.start_number, gone.end_number));
      }
    } else if (kind !== "cursor") {
      // To skip the event could keep deleted messages.
      throw new LetheError(problemOf("not_supported", `unknown event '${kind}': upgrade the client`));
    }
  }
}
