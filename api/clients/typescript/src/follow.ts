// SPDX-License-Identifier: Apache-2.0
// Finds the answer to a question in its channel, and follows it.
import { demand } from "./errors.js";
import type { AnswerOptions, FollowAnswerOptions } from "./options.js";
import { type Members, milliseconds, pathOf, whole } from "./parameters.js";
import { messageOf } from "./payloads.js";
import type { Poller } from "./poller.js";
import type { AnswerEvent, Message } from "./shapes.js";
import type { Source } from "./streams.js";
import { Tail } from "./tail.js";
import type { Transport } from "./transport.js";
import { type Signal, now } from "./waiting.js";

/** Names an answer, and has what the server has last said of it. */
export class Answer {
  readonly path: string;
  readonly name: Members;
  message?: Message;
  hasQuestion = false;

  constructor(readonly net: Transport, readonly channel: string, questionSeq: number, readonly options: AnswerOptions) {
    const { fromUid, clientMsgNo } = options;
    demand(fromUid, "'fromUid' must name a user, so that its messages can be erased");
    this.path = pathOf(channel) + "/messages";
    this.name = { question_seq: whole("questionSeq", questionSeq, 1), from_uid: fromUid };
    if (clientMsgNo) this.name.client_msg_no = clientMsgNo;
  }

  /** Returns the position. */
  async load(signal: Signal | undefined = this.options.signal): Promise<string> {
    const call = { method: "GET", path: this.path + ":answer", query: this.name, expect: "position", signal };
    const found = await this.net.read(call);
    [this.hasQuestion, this.message] = [found.has_question, found.message && messageOf(found.message)];
    return found.position;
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
        if (change.event === "edit" && change.message.state !== "abandoned") {
          if (change.message.message_seq === this.known?.message_seq) answer.message = change.message;
        } else if (change.event === "message") {
          if (!this.known && change.message.from_uid === answer.options.fromUid) this.tail = undefined;
        } else if (change.event !== "heartbeat") {
          this.tail = undefined; // asks the server again
        }
      }
    }
  }

  private event(isDue: boolean): AnswerEvent | undefined {
    const { answer, known } = this;
    const { message } = answer;
    if (!message || (known && known.message_seq !== message.message_seq)) {
      return known || isDue || !answer.hasQuestion ? { event: "gone" } : undefined;
    }
    if (message.state !== "open") return { event: "done", message };
    if (known && !message.payload.startsWith(known.payload)) return { event: "gone" }; // the cluster was restored
    if (message.payload === known?.payload && !isDue) return undefined;
    this.known = message;
    return { event: "text", text: message.payload, added: message.payload.slice(known?.payload.length) };
  }
}
