// SPDX-License-Identifier: Apache-2.0
// Finds the answer to a question in its channel, and follows it.
import { demand } from "./errors.js";
import type { AnswerOptions, FollowAnswerOptions } from "./options.js";
import { milliseconds, pathOf, whole } from "./parameters.js";
import { messageOf } from "./payloads.js";
import type { Poller } from "./poller.js";
import type { AnswerEvent, Message } from "./shapes.js";
import { Pages, type Source } from "./streams.js";
import { Tail } from "./tail.js";
import type { Transport } from "./transport.js";
import { type Signal, now } from "./waiting.js";

/** What a channel has of one answer. An abandoned message, which a legal hold keeps, counts as deleted. */
export class Answer {
  readonly path: string;
  readonly key: string;
  /** With the seq of a deleted answer, it names the one that replaces it. Empty if the caller has chosen the name. */
  readonly laterKey: string;
  /** The question and the answer. */
  seen: Message[] = [];

  constructor(
    readonly net: Transport,
    readonly channel: string,
    readonly questionSeq: number,
    readonly options: AnswerOptions,
  ) {
    demand(options.fromUid, "'fromUid' must name a user, so that its messages can be erased");
    this.path = pathOf(channel) + "/messages";
    this.key = options.clientMsgNo || `answer-${questionSeq}`;
    this.laterKey = options.clientMsgNo ? "" : `${this.key}-after-`;
    whole("questionSeq", questionSeq, 1);
  }

  hasQuestion = (): boolean => this.seen.some((one) => one.message_seq === this.questionSeq);
  message = (): Message | undefined => this.seen.find((one) => one.message_seq > this.questionSeq);

  take(one: Message): void {
    const isNamed = one.client_msg_no === this.key || (this.laterKey && one.client_msg_no.startsWith(this.laterKey));
    if (one.message_seq !== this.questionSeq && !(isNamed && one.from_uid === this.options.fromUid)) return;
    this.seen = this.seen.filter((other) => other.message_seq !== one.message_seq);
    if (one.state !== "abandoned") this.seen.push(one);
  }

  /** Reads from the question to the answer, and returns the position. */
  async load(signal: Signal | undefined = this.options.signal): Promise<string | null> {
    this.seen = [];
    const start = { start_seq: this.questionSeq, order: "asc" };
    const list = { path: this.path, member: "messages", convert: messageOf, limit: undefined, start };
    const pages = new Pages<Message>(this.net, list);
    while (!pages.isDone && !this.message()) (await pages.read(signal)).forEach((one) => this.take(one));
    if (pages.error && !this.message()) throw pages.error;
    return pages.position;
  }
}

export class Follower implements Source<AnswerEvent> {
  /** The last event says that it is complete, so an abort may end it without an error. */
  readonly isEndless = true;
  isDone = false;
  private readonly beginsBy: number;
  private readonly heartbeat: number;
  private tail?: Tail;
  /** What the caller has. */
  private known?: Message;

  constructor(private readonly answer: Answer, private readonly poller: Poller, options: FollowAnswerOptions) {
    this.beginsBy = now() + milliseconds("wait", options.wait ?? 15_000);
    this.heartbeat = milliseconds("heartbeat", options.heartbeat ?? 15_000, 1);
  }

  async read(signal: Signal | undefined): Promise<AnswerEvent[]> {
    const { answer } = this;
    const end = this.known ? now() + this.heartbeat : this.beginsBy;
    while (true) {
      this.tail ??= new Tail(answer.net, this.poller, answer.channel, { position: await answer.load(signal) });
      const event = this.event(now() >= end);
      this.isDone = !!event && event.event !== "text";
      if (event) return [event];

      for (const change of await this.tail.read(signal, end)) {
        if (change.event === "message" || change.event === "edit") answer.take(change.message);
        if (change.event === "reset") this.tail = undefined;
        for (const { start_seq, end_seq } of change.event === "delete" ? change.ranges : []) {
          answer.seen = answer.seen.filter((one) => one.message_seq < start_seq || end_seq < one.message_seq);
        }
      }
    }
  }

  private event(isDue: boolean): AnswerEvent | undefined {
    const { answer, known } = this;
    const message = answer.message();
    if (!message || (known && known.message_seq !== message.message_seq)) {
      return known || isDue || !answer.hasQuestion() ? { event: "gone" } : undefined;
    }
    if (message.state !== "open") return { event: "done", message };
    if (known && !message.payload.startsWith(known.payload)) return { event: "gone" }; // the cluster was restored
    if (message.payload === known?.payload && !isDue) return undefined;
    this.known = message;
    return { event: "text", text: message.payload, added: message.payload.slice(known?.payload.length) };
  }
}
