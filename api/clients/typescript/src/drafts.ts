// SPDX-License-Identifier: Apache-2.0
// Reads a streamed answer from the messages of its channel. docs/reference/api.md describes how it is stored.
import { demand, errorOf } from "./errors.js";
import type { AnswerOptions, FollowAnswerOptions } from "./options.js";
import { channelMembers, milliseconds, pathOf, whole } from "./parameters.js";
import { type Json, messageOf } from "./payloads.js";
import { type Poller, QUIET_PAUSE } from "./poller.js";
import type { AnswerEvent, Message } from "./shapes.js";
import { Pages, type Source } from "./streams.js";
import { Attempts, type Call, Failed, type Transport } from "./transport.js";
import { type Signal, now, sleep } from "./waiting.js";

/** Of the client_msg_no. */
export const PIECE_PREFIX = "lethe-piece-";

type Piece = Message & {
  expires_at: number;
  payload: { answer: string; question_seq: number; number: number; text: string };
};

/** Returns whether a message is a piece of a streamed answer. Leave those out when you show or copy a channel. */
export function isPiece(message: Message): boolean {
  if (!message.client_msg_no.startsWith(PIECE_PREFIX) || message.expires_at === undefined) return false;
  const { answer, question_seq, number, text }: Json = message.payload ?? {};
  return typeof answer === "string" && typeof text === "string" && [question_seq, number].every(Number.isInteger);
}

/** What a channel has of one answer, as of the last `update`. */
export class Draft {
  readonly path: string;
  readonly fromUid: string;
  readonly key: string;
  position: string | null = null;
  /** By seq, in ascending order: the question, the pieces and the finished answer. */
  readonly messages = new Map<number, Message>();

  constructor(readonly net: Transport, readonly channel: string, readonly questionSeq: number, options: AnswerOptions) {
    demand(options.fromUid, "'fromUid' must name a user, so that its messages can be erased");
    this.path = pathOf(channel);
    this.fromUid = options.fromUid;
    whole("questionSeq", questionSeq, 1);
    this.key = options.clientMsgNo || `answer-${questionSeq}`;
  }

  hasQuestion(): boolean {
    return this.messages.has(this.questionSeq);
  }

  find(key: string): Message | undefined {
    return this.later().find((one) => one.client_msg_no === key);
  }

  /** Returns the pieces that make up the text: those from the last number 0 on. If one is missing, none do. */
  pieces(): Piece[] {
    let found: Piece[] = [];
    for (const one of this.later().filter(isPiece) as Piece[]) {
      if (one.payload.number !== found.length) found = [];
      if (one.payload.number === found.length) found.push(one);
    }
    return found;
  }

  /** A legal hold keeps pieces that have expired. The node's clock decides, because ours can be wrong. */
  async isFresh(piece: Piece, signal: Signal | undefined): Promise<boolean> {
    const query = { since: `-${piece.expires_at - piece.timestamp}ms`, limit: 1 };
    const path = this.path + "/messages";
    const page = await this.net.read({ method: "GET", path, query, expect: "messages", signal });
    return page.messages.some((one: Json) => one.message_seq <= piece.message_seq);
  }

  /** Reads all changes, and returns whether there were any. */
  async update(signal: Signal | undefined): Promise<boolean> {
    const attempts = new Attempts(this.net, signal);
    let hasChanged = this.position === null;
    while (true) {
      if (this.position === null) await this.load(signal);

      const body = { channels: [{ ...channelMembers(this.channel), position: this.position }] };
      const call: Call = { method: "POST", path: "/v1/channels:sync", body, expect: "channels", signal };
      const { channels: [change], more } = (await this.net.call(call, attempts)).value;
      if (change?.status >= 500) {
        await attempts.failed(new Failed(change));
        continue;
      }
      if (change) this.apply(change);
      hasChanged ||= !!change;
      if (this.position !== null && !more) return hasChanged;
    }
  }

  private later(): Message[] {
    return [...this.messages.values()].filter((one) => one.message_seq > this.questionSeq);
  }

  private take(one: Message): void {
    const { answer, question_seq }: Json = isPiece(one) ? one.payload : {};
    const isNamed = one.client_msg_no === this.key || (answer === this.key && question_seq === this.questionSeq);
    const isKnown = one.message_seq === this.questionSeq || this.messages.has(one.message_seq);
    if (isKnown || (isNamed && one.from_uid === this.fromUid)) this.messages.set(one.message_seq, one);
  }

  private async load(signal: Signal | undefined): Promise<void> {
    this.messages.clear();
    const start = { start_seq: this.questionSeq, order: "asc" };
    const list = { path: this.path + "/messages", member: "messages", convert: messageOf, limit: undefined, start };
    const pages = new Pages<Message>(this.net, list);
    while (!pages.isDone) {
      for (const one of await pages.read(signal)) this.take(one);
    }
    if (pages.error) throw pages.error;
    this.position = pages.position;
  }

  private apply(change: Json): void {
    if (change.code === "unknown_history") { // the cluster was restored
      this.position = null;
      return;
    }
    if (change.status !== 200) throw errorOf(change);

    for (const { start_seq, end_seq } of change.deleted) {
      for (const seq of this.messages.keys()) {
        if (start_seq <= seq && seq <= end_seq) this.messages.delete(seq);
      }
    }
    for (const item of change.edited) {
      if (this.messages.has(item.message_seq)) this.take(messageOf(item));
    }
    for (const item of change.messages) this.take(messageOf(item));
    this.position = change.position;
  }
}

export class Follower implements Source<AnswerEvent> {
  /** The last event says that it is complete, so an abort may end it without an error. */
  readonly isEndless = true;
  isDone = false;
  private readonly beginsBy: number;
  private readonly heartbeat: number;
  /** What the caller has; nothing until the answer has begun. */
  private text?: string;

  constructor(private readonly draft: Draft, private readonly poller: Poller, options: FollowAnswerOptions) {
    this.beginsBy = now() + milliseconds("wait", options.wait ?? 15_000);
    this.heartbeat = milliseconds("heartbeat", options.heartbeat ?? 15_000, 1);
  }

  async read(signal: Signal | undefined): Promise<AnswerEvent[]> {
    const { draft } = this;
    const end = this.text === undefined ? this.beginsBy : now() + this.heartbeat;
    while (true) {
      const { channel, position } = draft;
      if (position !== null) await this.poller.wait([{ channel, position }], end - now(), signal);
      const hasChanged = await draft.update(signal);
      const event = await this.event(now() >= end, signal);
      if (event) {
        this.isDone = event.event !== "text";
        return [event];
      }
      if (!hasChanged) await sleep(Math.min(end - now(), QUIET_PAUSE), signal);
    }
  }

  private async event(isDue: boolean, signal: Signal | undefined): Promise<AnswerEvent | undefined> {
    const { draft, text: known } = this;
    const message = draft.find(draft.key);
    if (message) return { event: "done", message };
    if (!draft.hasQuestion()) return { event: "gone" };

    const pieces = draft.pieces();
    if (pieces.length === 0 || ((known === undefined || isDue) && !(await draft.isFresh(pieces[0], signal)))) {
      return known === undefined && !isDue ? undefined : { event: "gone" };
    }

    const text = pieces.map((one) => one.payload.text).join("");
    if (!text.startsWith(known ?? "")) return { event: "gone" }; // someone has deleted a piece
    if (text === known && !isDue) return undefined;
    this.text = text;
    return { event: "text", text, added: text.slice(known?.length) };
  }
}
