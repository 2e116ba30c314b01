// SPDX-License-Identifier: Apache-2.0
// The methods of the client.
import * as copies from "./copies.js";
import { Conflict, Invalid, LetheError, NotFound, OutcomeUnknown, Unavailable, demand, errorOf } from "./errors.js";
import type { Cache, Channel, Copy, DeleteOptions, Deleted, Edited, Erasure, Event, Message, NewMessage, Options, Sent,
              Store } from "./shapes.js";
import { Attempts, Failed, Transport, now, seconds, sleep } from "./transport.js";

const MAX_WAIT = 20; // seconds for which a node may hold one request
const SYNC_CHANNELS = 1024; // the limit of one request

/** Turns "TYPE/ID" into the members of a request. The id of a prefix can be empty. */
function split(name: string, member = "channel_id"): Record<string, any> {
  const found = /^(0|[1-9][0-9]{0,2})\/([^\x00-\x1f\x7f\p{Surrogate}]*)$/u.exec(name);
  demand(found && +found[1] <= 255 && (member !== "channel_id" || !["", ".", ".."].includes(found[2])),
         "a channel is TYPE/ID, such as 2/room-1: TYPE is 0 to 255, and ID has no control character and is not empty, " +
         "'.' or '..'", "bad_channel");
  return { channel_type: +found[1], [member]: found[2] || undefined };
}

function pathOf(channel: string): string {
  const { channel_type, channel_id } = split(channel);
  return `/v1/channels/${channel_type}/${encodeURIComponent(channel_id)}`;
}

const nameOf = (item: any) => `${item.channel_type}/${item.channel_id}`;
const ifMatch = (unless_empty?: boolean): Record<string, string> => (unless_empty ? { "If-Match": "*" } : {});

async function randomKey(): Promise<string> {
  const source = globalThis.crypto ?? (await import("node:crypto" as string)).webcrypto; // Node 18 lacks the global
  return Array.from(source.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

function payloadOf(payload: unknown): object {
  demand(payload !== undefined, "a message must have a 'payload'");
  const bytes = ArrayBuffer.isView(payload) ? new Uint8Array(payload.buffer, payload.byteOffset, payload.byteLength)
    : payload instanceof ArrayBuffer ? new Uint8Array(payload) : null;
  if (!bytes) return { payload, payload_encoding: typeof payload === "string" ? "utf8" : "json" };
  return { payload: btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join("")), payload_encoding: "base64" };
}

function bodyOf(message: NewMessage, key: string): object {
  demand(message.from_uid, "'from_uid' must name a user, so that its messages can be erased");
  return { ...message, ...payloadOf(message.payload), client_msg_no: message.client_msg_no || key };
}

function messageOf(item: any): any {
  const payload = item.payload_encoding === "base64" ? Uint8Array.from(atob(item.payload), (c) => c.charCodeAt(0)) : item.payload;
  return { version: 1, ...item, payload };
}

/** A channel is "TYPE/ID", such as "2/room-1". Each method can throw a LetheError. */
export class Client {
  #net: Transport;

  /** servers: the URLs of some nodes, as a list or with commas. */
  constructor(servers: string | string[] = "http://localhost:5001", options: Options = {}) {
    this.#net = new Transport(servers, options);
  }

  /** Stores a message once. Throws Conflict if the last seq of the channel is not `expected_last_seq`, or with
   * `unless_empty` if the channel has no message. */
  async send(channel: string, payload: unknown,
             options: Omit<NewMessage, "payload"> & { expected_last_seq?: number; unless_empty?: boolean }): Promise<Sent> {
    const { unless_empty, ...message } = { ...options, payload }, key = message.client_msg_no || await randomKey();
    return this.#net.json("POST", pathOf(channel) + "/messages", {
      body: bodyOf(message, key), headers: ifMatch(unless_empty), attempts: new Attempts(this.#net, true, key) });
  }

  /** Stores all messages in their order, or none: at most 1,024 messages and 8 MiB. The options are as in send. */
  async batch(channel: string, messages: Iterable<NewMessage>,
              options: { client_msg_no?: string; unless_empty?: boolean } = {}): Promise<Sent[]> {
    const key = options.client_msg_no || await randomKey();
    const body = { messages: Array.from(messages, (one, at) => bodyOf(one, `${key}-${at}`)) };
    if (body.messages.length === 0) return [];
    return (await this.#net.json("POST", pathOf(channel) + "/messages:batch", {
      body, query: { atomic: 1 }, headers: ifMatch(options.unless_empty), attempts: new Attempts(this.#net, true, key) })).results;
  }

  /** Replaces a payload. Throws Conflict if the message has another version, and NotFound if it was deleted.
   * `erase` removes the old payload from all files now. */
  async edit(channel: string, seq: number, payload: unknown, options: { expected_version: number; erase?: boolean }): Promise<Edited> {
    demand(Number.isInteger(seq), "'seq' must be a whole number");
    return this.#net.json("PUT", `${pathOf(channel)}/messages/${seq}`, { body: { ...options, ...payloadOf(payload) } });
  }

  /** Deletes 1 to 10,000 messages. */
  async delete(channel: string, seqs: number | Iterable<number>, options: DeleteOptions = {}): Promise<Deleted> {
    const body = { ...options, seqs: typeof seqs === "object" ? [...seqs] : [seqs] };
    return this.#net.json("POST", pathOf(channel) + "/deletes", { body });
  }

  /** Deletes the messages that the channel has now, except the newest `keep`. Later messages stay, also if the request
   * has to be repeated. */
  async clear(channel: string, { keep = 0, ...options }: DeleteOptions & { keep?: number } = {}): Promise<Deleted> {
    const path = pathOf(channel) + "/deletes";
    const plan = await this.#net.json("POST", path, { body: { keep, dry_run: true }, attempts: new Attempts(this.#net) });
    const end_seq = keep ? plan.end_seq : plan.last_seq;
    try {
      if (end_seq) return await this.#net.json("POST", path, { body: { ...options, start_seq: 1, end_seq } });
    } catch (error) {
      if (!(error instanceof Invalid && error.problem.last_seq === 0)) throw error; // 0: the channel was forgotten meanwhile
    }
    return { delete_id: null, deleted_count: 0, already_deleted: 0 };
  }

  /** Yields the messages between the two seqs, oldest first. It reads pages as it needs them. */
  async *history(channel: string, { after_seq = 0, before_seq, newest_first, limit }:
                 { after_seq?: number; before_seq?: number; newest_first?: boolean; limit?: number } = {}): AsyncGenerator<Message> {
    const query = { after_seq, before_seq, order: newest_first ? "desc" : "asc" };
    for await (const item of this.#pages(pathOf(channel) + "/messages", "messages", query, {}, limit)) yield messageOf(item);
  }

  /** Yields the channels whose names begin with `prefix`, such as "2/room-", by name. `recent`: the channel with the
   * latest message comes first; this needs a prefix with a part of the id. */
  async *channels(prefix?: string, { recent, limit }: { recent?: boolean; limit?: number } = {}): AsyncGenerator<Channel> {
    const query = { ...(prefix === undefined ? {} : split(prefix, "channel_prefix")), order: recent ? "recent" : "name" };
    for await (const item of this.#pages("/v1/channels", "channels", query, query, limit)) yield { ...item, channel: nameOf(item) };
  }

  async *#pages(path: string, member: string, query: object, repeated: object, limit = Infinity): AsyncGenerator<any> {
    while (limit !== 0) {
      const page = await this.#net.json("GET", path, { query: { ...query, limit: Math.min(limit, 500) } });
      if (page.damaged)
        throw new Unavailable({ status: 0, code: "damaged", detail: `damaged messages: ${JSON.stringify(page.damaged)}` });
      limit -= page[member].length;
      yield* page[member];
      if (!page.more) return;
      query = { ...repeated, cursor: page.next_cursor };
    }
  }

  /** Yields new messages, edits and deletes until `signal` aborts, and each message once. It begins at the `position` of
   * an event or a Copy, else after `after_seq`, else at the first iteration. Only a position brings earlier deletes. */
  async *tail(channel: string, { after_seq, position, signal }:
              { after_seq?: number; position?: string | null; signal?: AbortSignal } = {}): AsyncGenerator<Event> {
    const path = pathOf(channel) + "/messages:tail", attempts = new Attempts(this.#net);
    while (!signal?.aborted) {
      try {
        for await (const { event, id, data } of this.#net.events(attempts.node, path, position ? { position } : { after_seq }, signal)) {
          position = id;
          if (event === "head" && !data.has_leader) // the node may be cut off
            throw new Failed({ status: 503, code: "no_leader", detail: "the slot has no leader" });
          attempts.progress();
          if (event === "delete") yield { event, ranges: data.ranges, position: id };
          else if (event !== "head") yield { event, message: messageOf(data), position: id };
        }
      } catch (failure) {
        if (failure instanceof NotFound && failure.code === "unknown_history" && position) {
          [position, after_seq] = [null, after_seq ?? 0];
          yield { event: "reset", position };
        } else if (!signal?.aborted) await attempts.failed(failure, signal);
      }
    }
  }

  /** Makes `cache.get(channel)` a Copy of the `newest` messages of each channel. Returns the channels whose messages or
   * unread count have changed; if there are none, it waits up to `wait` seconds for one. Expired messages are removed
   * first, also offline. If a channel is refused, the others are brought up to date before the error is thrown. */
  async sync(cache: Cache, channels: Iterable<string>, { newest = 50, wait = 0, signal }:
             { newest?: number; wait?: number; signal?: AbortSignal } = {}): Promise<string[]> {
    demand(typeof channels !== "string", "'channels' must be a list");
    const end = now() + seconds("wait", wait, 0), names = [...new Set(channels)], before = new Map<string, string>();
    names.forEach((name) => split(name));
    for (const name of names) {
      await copies.update(cache, name, (copy) => {
        const fresh = copies.withoutExpired(copy);
        before.set(name, copies.summary(copy));
        return copy.newest === 0 || fresh.messages.length < copy.messages.length ? fresh : undefined;
      });
    }
    const changed = async () => {
      const ret = [];
      for (const name of names) if (copies.summary((await cache.get(name)) ?? copies.empty()) !== before.get(name)) ret.push(name);
      return ret;
    };
    for (const canWait = names.length > 0 && names.length <= SYNC_CHANNELS; !signal?.aborted;) { // more channels are polled
      const hold = canWait && (await changed()).length === 0 ? Math.min(end - now(), MAX_WAIT) : 0, errors = [];
      for (let at = 0; at < names.length; at += SYNC_CHANNELS)
        errors.push(...await this.#sync(cache, names.slice(at, at + SYNC_CHANNELS), newest, hold, signal));
      if (errors.length > 0) throw errors[0];
      const result = await changed();
      if (result.length > 0 || now() >= end) return result;
      await sleep(Math.min(end - now(), hold ? 0.1 : 1), signal);
    }
    throw signal.reason;
  }

  async #sync(cache: Cache, names: string[], newest: number, wait: number, signal?: AbortSignal): Promise<LetheError[]> {
    const attempts = new Attempts(this.#net), errors = [];
    for (; names.length > 0; wait = 0) {
      const asked = new Map<string, Copy>();
      for (const name of names) asked.set(name, (await cache.get(name)) ?? copies.empty());
      const positionOf = (copy: Copy) => (copy.newest === newest && copy.position) || undefined;
      const channels = [...asked].map(([name, copy]) => ({ ...split(name), position: positionOf(copy), read_seq: copy.read_seq }));
      const reply = await this.#net.json("POST", "/v1/channels:sync", { body: { newest, channels }, wait, attempts, signal });
      const again = new Set(reply.more ? names : []);
      let failure;
      for (const change of reply.channels) {
        const name = nameOf(change), old = asked.get(name)!;
        if (change.status >= 500) {
          failure = new Failed(change);
          again.add(name);
        } else if (change.status === 200 || ["unknown_history", "bad_position"].includes(change.code)) {
          const stored = await copies.update(cache, name, (copy) => {
            if (copy.position !== old.position) return undefined; // another call has changed the copy meanwhile
            if (change.status !== 200) return copies.empty(copy.read_seq);
            const changed = copies.withChange(copy, change, newest, !positionOf(old));
            return copy.read_seq === old.read_seq ? changed : copies.withReadSeq(changed, copy.read_seq);
          });
          if (!stored?.position) again.add(name);
        } else {
          errors.push(errorOf(change));
          again.delete(name);
        }
      }
      names = [...again];
      if (failure) await attempts.failed(failure, signal);
      else attempts.progress();
    }
    return errors;
  }

  /** Brings a Store of all channels that begin with `prefix` up to date, and confirms that to Lethe under the name
   * `consumer`. Certificates list the consumer. Call it about once a second, from one process. After a restore, or with
   * another prefix, it clears the store and fills it again. */
  async feed(consumer: string, store: Store, { prefix }: { prefix?: string } = {}): Promise<void> {
    demand(typeof consumer === "string" && /^[A-Za-z0-9][\w.-]*$/.test(consumer), "'consumer' must be letters, digits, '-', '_' or '.'");
    const path = "/v1/consumers/" + consumer, selector = prefix === undefined ? {} : split(prefix, "channel_prefix");
    const cursor = await store.cursor();
    try {
      if (cursor) return await this.#feed(path, selector, store, cursor);
    } catch (error) { // with these, the cluster does not know this cursor or this consumer
      if (!(error instanceof LetheError && [400, 404, 409, 410].includes(error.status)) || error.code === "http_error") throw error;
    }
    await store.clear();
    await store.commit(null);
    await this.#net.json("DELETE", path).catch((error) => { if (!(error instanceof NotFound)) throw error; });
    await this.#feed(path, selector, store, (await this.#net.json("PUT", path, { body: selector })).cursor);
  }

  async #feed(path: string, selector: object, store: Store, cursor: string): Promise<void> {
    for (const attempts = new Attempts(this.#net); ;) {
      const changes = [], end = now() + 2;
      let place;
      try {
        for await (const event of this.#net.events(attempts.node, "/v1/changes", { ...selector, cursor })) {
          if (event.event !== "cursor") changes.push(event);
          else if ((place = event.data).caught_up || changes.length >= 10000 || now() > end) break;
        }
      } catch (failure) {
        await attempts.failed(failure);
        continue;
      }
      for (const { event, data } of changes) {
        if (event === "delete") for (const gone of data.ranges) await store.drop(nameOf(data), gone.start_seq, gone.end_seq);
        else if (event === "forget") for (const gone of data.channel_numbers) await store.forget(data.slot, gone.start_number, gone.end_number);
        else if (event === "message" || event === "edit") await store.put({ ...messageOf(data), channel: nameOf(data) });
        else throw new LetheError({ status: 0, code: "not_supported", detail: `unknown event '${event}'` }); // it may be a delete
      }
      await store.commit((cursor = place.cursor));
      await this.#net.json("PUT", path, { body: { ...selector, cursor }, attempts: new Attempts(this.#net) });
      if (place.unavailable_slots.length > 0)
        await attempts.failed(new Failed({ status: 503, code: "no_leader", detail: "some slots cannot be read" }));
      else if (place.caught_up) return;
      else attempts.progress();
    }
  }

  /** Removes all that a user has sent from every file of every node, and returns the certificate. `block` refuses later
   * messages of the user. `forget_channels` (default: true) removes the user's channels that are then empty.
   * Throws OutcomeUnknown after `wait` seconds (default: 300), for example while a node is down; the erasure continues. */
  async erase(from_uid: string, { wait = 300, forget_channels = true, ...options }: {
    block?: boolean; forget_channels?: boolean; reason?: string; operator?: string; salt?: string; wait?: number } = {},
  ): Promise<Erasure> {
    demand(from_uid, "'from_uid' must name a user");
    const end = now() + seconds("wait", wait, 0), salt = options.salt || await randomKey(), attempts = new Attempts(this.#net, true, salt);
    attempts.isUnknown = true; // even after a 503, the job may have begun in some slots
    const body = { ...options, from_uid, erase: true, forget_channels, salt };
    const job = await this.#net.json("POST", "/v1/messages:delete", { body, attempts });
    for (; ; await sleep(0.2)) {
      try {
        const request = { wait: Math.max(0, Math.min(end - now(), MAX_WAIT)), asText: true };
        return { job_id: job.id, certificate: await this.#net.json("GET", `/v1/jobs/${job.id}/certificate`, request), salt };
      } catch (pending) { // its detail names the nodes that have not finished
        if (!(pending instanceof Conflict || pending instanceof Unavailable)) throw pending;
        if (now() >= end) throw new OutcomeUnknown(pending.problem, salt);
      }
    }
  }
}
