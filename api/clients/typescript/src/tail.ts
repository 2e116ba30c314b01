// SPDX-License-Identifier: Apache-2.0
// The events of one channel, read with `channels:sync`.
//
// The server has one position for a whole reply. An event inside a reply gets the position before the reply, with a
// note of what the caller has received since: POSITION~SEQ~CHECKSUM. A tail that starts there skips the messages up to
// SEQ, and the deletes and edits that have this checksum. If it has received open messages, ~OPEN follows, with the
// first seq: those from there on may have changed without a new version.
import { demand, errorOf } from "./errors.js";
import type { TailOptions } from "./options.js";
import { channelMembers, milliseconds, pathOf, whole } from "./parameters.js";
import { type Json, messageOf } from "./payloads.js";
import { type Poller, QUIET_PAUSE } from "./poller.js";
import type { SeqRange, TailEvent } from "./shapes.js";
import type { Source } from "./streams.js";
import { Attempts, type Call, Failed, type Transport } from "./transport.js";
import { type Signal, now, sleep } from "./waiting.js";

class Place {
  /** position: of the server; empty: the start of the channel. */
  constructor(readonly position = "", readonly seq = 0, readonly checksum = 0, readonly openSeq = 0) {}

  static parse(text: string): Place {
    const found = /^([\w-]*)(?:~(\d{1,19})~(\d{1,10})(?:~(\d{1,19}))?)?$/.exec(text);
    demand(found, "'position' must be that of an event, a copy or a history", "bad_position");
    return new Place(found[1], Number(found[2] ?? 0), Number(found[3] ?? 0), Number(found[4] ?? 0));
  }

  toString(): string {
    const isPlain = this.position && !this.seq && !this.checksum;
    const end = this.openSeq ? `~${this.openSeq}` : "";
    return isPlain ? this.position : `${this.position}~${this.seq}~${this.checksum}${end}`;
  }
}

function crc32(ascii: string): number {
  let crc = ~0;
  for (let at = 0; at < ascii.length; at++) {
    crc ^= ascii.charCodeAt(at);
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return ~crc >>> 0;
}

/** Returns the delete and the edits of a reply, each with a text that stands for it. */
function updatesOf(change: Json, place: Place): [Json, string][] {
  const updates: [Json, string][] = [];
  const ranges: SeqRange[] = change.deleted;
  if (ranges.length > 0) {
    updates.push([{ event: "delete", ranges }, ranges.map((gone) => `${gone.start_seq}-${gone.end_seq}`).join(",")]);
  }
  const received = change.messages.filter((one: Json) => one.message_seq <= place.seq);
  const changed = received.filter((one: Json) => "version" in one || one.message_seq >= (place.openSeq || Infinity));
  for (const message of [...change.edited, ...changed].map(messageOf)) {
    const length = message.state === "open" ? `.${new TextEncoder().encode(message.payload).length}` : "";
    updates.push([{ event: "edit", message }, `${message.message_seq}.${message.version}${length}`]);
  }
  return updates;
}

/** Returns the events of a reply that the caller has not received, and the place after them. */
function eventsOf(change: Json, place: Place): [TailEvent[], Place] {
  let events: TailEvent[] = [];
  let checksum = 0;
  for (const [event, summary] of updatesOf(change, place)) {
    checksum = crc32(`${checksum} ${summary}`);
    events.push({ ...event, position: String(new Place(place.position, place.seq, checksum, place.openSeq)) });
    if (checksum === place.checksum) events = [];
  }
  let { openSeq } = place;
  for (const one of change.messages) {
    if (one.message_seq <= place.seq) continue;
    if (one.state === "open") openSeq ||= one.message_seq;
    const inside = new Place(place.position, one.message_seq, checksum, openSeq);
    events.push({ event: "message", message: messageOf(one), position: String(inside) });
  }
  const hasPassedSeq = change.messages.some((one: Json) => one.message_seq >= place.seq);
  const after = hasPassedSeq ? new Place(change.position) : new Place(change.position, place.seq, 0, place.openSeq);
  if (events.length > 0) events[events.length - 1].position = String(after);
  return [events, after];
}

export class Tail implements Source<TailEvent> {
  readonly isEndless = true;
  private readonly path: string;
  private readonly afterSeq?: number;
  private readonly heartbeat: number;
  private place?: Place;
  /** The last reply had all that there was. */
  private isCaughtUp = false;

  constructor(private net: Transport, private poller: Poller, private channel: string, options: TailOptions) {
    this.path = pathOf(channel) + "/messages";
    this.afterSeq = options.afterSeq === undefined ? undefined : whole("afterSeq", options.afterSeq);
    this.heartbeat = milliseconds("heartbeat", options.heartbeat ?? 15_000, 1);
    this.place = options.position ? Place.parse(options.position) : undefined;
  }

  /** end: when a heartbeat is due. */
  async read(signal: Signal | undefined, end = now() + this.heartbeat): Promise<TailEvent[]> {
    let events = this.place?.position ? [] : await this.begin(signal);
    while (events.length === 0) {
      const hasWaited = this.isCaughtUp;
      if (hasWaited) {
        await this.poller.wait([{ channel: this.channel, position: this.place!.position }], end - now(), signal);
      }
      events = this.apply(await this.ask(signal));
      if (events.length > 0) break;
      if (now() >= end) return [{ event: "heartbeat", position: String(this.place) }];
      if (hasWaited) await sleep(Math.min(end - now(), QUIET_PAUSE), signal);
    }
    return events;
  }

  /**
   * Gets a position from a page: the newest message, or the first one after `afterSeq`.
   * No message is yielded without one, because only a position brings the delete of a channel that is forgotten.
   */
  private async begin(signal: Signal | undefined): Promise<TailEvent[]> {
    const afterSeq = this.place?.seq ?? this.afterSeq;
    const query = { after_seq: afterSeq, limit: 1 };
    const page = await this.net.read({ method: "GET", path: this.path, query, expect: "position", signal });
    if (afterSeq === undefined || page.messages.length === 0) {
      this.place = new Place(page.position, afterSeq);
      return [];
    }
    this.place = new Place(page.position);
    return [{ event: "message", message: messageOf(page.messages[0]), position: page.position }];
  }

  private async ask(signal: Signal | undefined): Promise<Json> {
    const body = { channels: [{ ...channelMembers(this.channel), position: this.place!.position }] };
    const call: Call = { method: "POST", path: "/v1/channels:sync", body, expect: "channels", signal };
    const attempts = new Attempts(this.net, signal);
    while (true) {
      const reply = (await this.net.call(call, attempts)).value;
      const isUnavailable = reply.channels[0]?.status >= 500;
      if (!isUnavailable) return reply;
      await attempts.failed(new Failed(reply.channels[0]));
    }
  }

  private apply(reply: Json): TailEvent[] {
    const change = reply.channels[0];
    this.isCaughtUp = !reply.more;
    if (!change) return [];
    if (change.code === "unknown_history") {
      this.place = new Place("", this.afterSeq);
      this.isCaughtUp = false;
      return [{ event: "reset", position: String(this.place) }];
    }
    if (change.status !== 200) throw errorOf(change);
    const [events, after] = eventsOf(change, this.place!);
    this.place = after;
    return events;
  }
}
