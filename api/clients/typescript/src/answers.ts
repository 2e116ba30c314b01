// SPDX-License-Identifier: Apache-2.0
// Writes a streamed answer. docs/reference/api.md describes how it is stored.
//
// One task collects the text. Another one writes it, and so goes on while the source is silent.
import { type Draft, PIECE_PREFIX } from "./drafts.js";
import {
  Conflict,
  Denied,
  Held,
  LetheError,
  NotFound,
  OutcomeUnknown,
  Unavailable,
  demand,
  problemOf,
} from "./errors.js";
import type { StreamAnswerOptions } from "./options.js";
import { type Members, whole } from "./parameters.js";
import { type Json, payloadMembers } from "./payloads.js";
import type { Message, Sent, SeqRange } from "./shapes.js";
import { Pages } from "./streams.js";
import { Attempts, type Call, type Failed, type Reply, type Transport } from "./transport.js";
import { abortable, checkSignal, now, waitFor } from "./waiting.js";
import * as writes from "./writes.js";

export type Pieces = Iterable<string> | AsyncIterable<string>;

/** Of a payload. */
const MAX_BYTES = 1 << 20;
/** Text that comes faster shares a piece. */
const PIECE_PAUSE = 100;
/** Between two looks at the channel while the source is silent. */
const LOOK_PAUSE = 1000;
/** Between two edits. Each has the whole text, so a long text adds time at the rate below. */
const EDIT_PAUSE = 500;
const EDIT_BYTES_PER_MILLISECOND = 50;

/** An attempt has failed. The conversation may be gone before the next one. */
class LookAgain {}

/** Someone else has stored the answer. */
class Finished {
  constructor(readonly message: Message) {}
}

class CheckedAttempts extends Attempts {
  mayBeApplied = false;

  override note(failure: Failed): void {
    this.mayBeApplied ||= failure.isUnknown;
    super.note(failure);
  }

  override async failed(failure: Failed): Promise<void> {
    await super.failed(failure);
    throw new LookAgain();
  }

  override failedAtLeader(failure: Failed, server: string): void {
    super.failedAtLeader(failure, server);
    throw new LookAgain();
  }
}

function sentOf({ message_seq, message_id, client_msg_no, timestamp }: Message): Sent {
  return { message_seq, message_id, client_msg_no, timestamp, duplicate: true };
}

function deletedError(): Conflict {
  const detail = "the question or a piece of the answer was deleted, so the answer is not stored";
  return new Conflict(problemOf("answer_deleted", detail));
}

function etagOf(reply: Reply): string {
  return (reply.headers.get("ETag") ?? "").replace(/^W\//, "");
}

/** The text so far. A character can come in two halves; a half that stays alone becomes U+FFFD. */
class Collected {
  text = "";
  size = 0;
  private half = "";

  add(piece: string, isLast = false): void {
    demand(typeof piece === "string", "each piece must be a string");
    const joined = this.half + piece;
    const end = !isLast && /[\ud800-\udbff]/.test(joined.slice(-1)) ? -1 : joined.length;
    const added = joined.slice(0, end).replace(/[\ud800-\udfff]/gu, "\ufffd"); // with `u`, pairs do not match
    this.half = joined.slice(end);
    this.size += new TextEncoder().encode(added).length;
    demand(this.size <= MAX_BYTES, "the answer has more than 1 MiB", "too_large");
    this.text += added;
  }
}

class Writer {
  readonly collected = new Collected();
  /** The finished answer. */
  private body?: Members;
  private readonly net: Transport;
  private readonly signal: AbortSignal | undefined;
  private readonly ttl: number;
  private readonly prefix = `${PIECE_PREFIX}${writes.newKey()}-`;
  private sendsCount = 0;
  private hasEnded = false;
  private wake = () => {};
  /** Of the last state of the channel in which the answer could go on. */
  private etag = "";
  /** Of the pieces that make up the text. */
  private seqs: number[] = [];
  /** Of the first of them. */
  private version = 1;
  private renewedAt = 0;
  /** Retention limits the number or the size of the channel's messages. */
  private isCounted = false;

  constructor(private readonly draft: Draft, options: StreamAnswerOptions) {
    this.net = draft.net;
    this.signal = options.signal;
    this.ttl = whole("ttl", options.ttl ?? 60_000, 3000, 3_600_000);
  }

  // The course of an answer

  begin(): Promise<void> {
    return this.run(this.renew(""));
  }

  /** body: nothing if the source has failed. */
  endWith(body: Members | undefined): void {
    this.body = body;
    this.hasEnded = true;
    this.wake();
  }

  /** Returns nothing if the source has failed. */
  async complete(): Promise<Sent | undefined> {
    await this.run(this.writePieces());
    const sent = this.body && (await this.send(this.body).catch((error) => this.fail(error)));
    await this.end(sent?.message_seq);
    return sent;
  }

  /** Runs a step that writes pieces. After its failure, no answer is stored, and the pieces are deleted. */
  private async run(step: Promise<void>): Promise<void> {
    try {
      await step;
    } catch (error) {
      if (this.signal?.aborted) await this.fail(this.signal.reason);
      const isOutage = error instanceof Unavailable || error instanceof OutcomeUnknown;
      if (isOutage) throw new Unavailable(error.problem); // a request to delete them would fail too
      await this.fail(error);
    }
  }

  private async fail(error: unknown): Promise<never> {
    await this.end();
    throw error;
  }

  /** An abort ends the wait, but not the work. */
  private async end(storedSeq?: number): Promise<void> {
    const cleaning = this.cleanUp(storedSeq).catch((error) => {
      if (!(error instanceof LetheError)) throw error;
      // It must not hide the outcome of the answer.
      this.net.logger?.info(`lethe: the pieces of an answer are left to expire, after ${error.code}`);
      return false;
    });
    const { signal } = this;
    const isDeleted = await (signal ? abortable(cleaning, signal) : cleaning).catch((error) => {
      if (!signal?.aborted) throw error;
    });
    if (isDeleted) throw deletedError();
  }

  // Pieces

  /** Returns when the source has ended. */
  private async writePieces(): Promise<void> {
    let written = 0;
    let activeAt = now();
    while (!this.hasEnded) {
      const pause = this.isCounted ? EDIT_PAUSE + this.collected.size / EDIT_BYTES_PER_MILLISECOND : PIECE_PAUSE;
      const untilRenewal = this.renewedAt + this.ttl / 3 - now();
      await waitFor(new Promise((resolve) => (this.wake = resolve)), this.signal, Math.min(pause, untilRenewal));
      if (this.hasEnded) return;

      const { text } = this.collected;
      if (untilRenewal <= pause) await this.renew(text);
      else if (text.length > written) await this.extend(text, text.slice(written));
      else if (now() >= activeAt + LOOK_PAUSE) await this.look();
      else continue;
      written = text.length;
      activeAt = now();
    }
  }

  private piece(number: number, text: string): Members {
    return { answer: this.draft.key, question_seq: this.draft.questionSeq, number, text };
  }

  private async sendPiece(number: number, text: string): Promise<void> {
    const message = { payload: this.piece(number, text), fromUid: this.draft.fromUid, ttl: this.ttl };
    const sent = await this.send(writes.messageBody(message, `${this.prefix}${++this.sendsCount}`));
    this.seqs = [...this.seqs.slice(0, number), sent.message_seq];
  }

  /** Replaces all pieces with one that has the whole text, before they expire. */
  private async renew(text: string): Promise<void> {
    const { signal, seqs: earlier } = this;
    const path = this.draft.path + "/retention";
    const { in_force } = await this.net.read({ method: "GET", path, expect: "in_force", signal });
    this.isCounted = !!(in_force.max_messages || in_force.max_bytes);
    this.renewedAt = now();
    await this.sendPiece(0, text);
    this.version = 1;
    await this.delete(earlier, false, signal);
  }

  /** Where retention counts messages, each piece would push one of them out. So there a single piece grows. */
  private async extend(text: string, added: string): Promise<void> {
    if (this.isCounted && this.seqs.length === 1) {
      const body = { ...payloadMembers(this.piece(0, text)), expected_version: this.version };
      const path = `${this.draft.path}/messages/${this.seqs[0]}`;
      try {
        const edited = await this.write({ method: "PUT", path, body, expect: "version", signal: this.signal });
        this.version = edited.version;
        return;
      } catch (error) {
        if (error instanceof NotFound) throw deletedError();
        if (!(error instanceof Held)) throw error; // a hold suspends retention too
      }
    }
    await this.sendPiece(this.seqs.length, added);
  }

  /**
   * Deletes what this call has written and must not stay. Returns whether that includes the stored answer.
   *
   * A delete selects its messages a moment before it removes them, and so misses what we send in between. Only
   * messages that exist are deleted, because the request would write the name of a forgotten channel to disk.
   */
  private async cleanUp(storedSeq?: number): Promise<boolean> {
    const { draft } = this;
    await draft.update(undefined);
    const isDeleted = !draft.hasQuestion();
    const ours = [...draft.messages.values()]
      .filter((one) => one.client_msg_no.startsWith(this.prefix) || (isDeleted && one.message_seq === storedSeq))
      .map((one) => one.message_seq);
    await this.delete(ours, ours.length > 0 && isDeleted && (await this.wasErased()));
    return isDeleted && storedSeq !== undefined;
  }

  /** Returns whether an erasure has removed the question. */
  private async wasErased(): Promise<boolean> {
    const { path, questionSeq } = this.draft;
    const list = { path: path + "/deletes", member: "deletes", limit: undefined, filters: { since: `-${this.ttl}ms` } };
    const pages = new Pages<SeqRange[]>(this.net, { ...list, convert: (one) => (one.erase ? one.ranges : []) });
    while (!pages.isDone) {
      const ranges = (await pages.read(undefined)).flat();
      if (ranges.some((one) => one.start_seq <= questionSeq && questionSeq <= one.end_seq)) return true;
    }
    return false;
  }

  // Requests

  /**
   * Throws unless the answer may go on. Returns the message of a send whose reply was lost.
   * The ETag is read first. So a send with it succeeds only if all that was checked here still holds.
   */
  private async look(pendingKey?: string): Promise<Message | undefined> {
    const { draft, signal } = this;
    const etag = etagOf(await this.net.call({ method: "GET", path: draft.path, expect: "last_seq", signal }));
    demand(etag, "a streamed answer needs the header ETag, which a proxy hides");
    if (etag === this.etag) return undefined;

    await draft.update(signal);
    const pending = pendingKey && draft.find(pendingKey);
    if (pending) return pending;
    const finished = draft.find(draft.key);
    if (finished) throw new Finished(finished);

    const pieces = draft.pieces();
    const hasBegun = this.seqs.length > 0;
    const isIntact = this.seqs.join() === pieces.map((one) => one.message_seq).join();
    if (!draft.hasQuestion() || (hasBegun && !isIntact)) throw deletedError();
    if (!hasBegun && pieces.length > 0 && (await draft.isFresh(pieces[0], signal))) {
      throw new Conflict(problemOf("answer_in_progress", "another call is writing this answer"));
    }
    this.etag = etag;
    return undefined;
  }

  /**
   * Sends a message with this key, or else makes an edit.
   * Each attempt follows a look, because even a request that is refused leaves its text on the disks for a day.
   */
  private async write(call: Call, key = ""): Promise<Json> {
    const attempts = new CheckedAttempts(this.net, this.signal, writes.sendWrite(key));
    const end = now() + this.net.retryFor;
    while (true) {
      const message = await this.look(key).catch((error) => {
        attempts.checkSignal();
        const isUnknown = attempts.mayBeApplied && error instanceof LetheError && !(error instanceof Conflict);
        throw isUnknown ? new OutcomeUnknown(error.problem, key) : error;
      });
      if (message) return sentOf(message);

      try {
        const reply = await this.net.call({ ...call, headers: key ? { "If-Match": this.etag } : {} }, attempts);
        writes.checkStored([reply.value]);
        this.etag = key ? etagOf(reply) : "";
        return reply.value;
      } catch (error) {
        if (error instanceof LookAgain) continue;
        const code = error instanceof LetheError && error.code;
        if (code === "client_msg_no_reused") await this.look(); // someone else may just have stored the answer
        if (code !== "seq_mismatch") throw error;
        if (now() >= end) throw new Unavailable(problemOf("busy", "the channel changes too fast for an answer"));
      }
    }
  }

  private send(body: Members): Promise<Sent> {
    const path = this.draft.path + "/messages";
    const call: Call = { method: "POST", path, body, expect: "message_seq", signal: this.signal };
    return this.write(call, String(body.client_msg_no));
  }

  /** Pieces that a legal hold or the token does not let us delete are left to their ttl. */
  private async delete(seqs: number[], erase: boolean, signal?: AbortSignal): Promise<void> {
    if (seqs.length === 0) return;
    await writes.deleteIn(this.net, this.draft.channel, { seqs }, { erase, signal }).catch((error) => {
      if (!(error instanceof Held || error instanceof Denied)) throw error;
    });
  }
}

export async function streamAnswer(draft: Draft, pieces: Pieces, options: StreamAnswerOptions): Promise<Sent> {
  const { payload = (text: string) => text } = options;
  const source: Json = pieces;
  demand(source?.[Symbol.asyncIterator] ?? source?.[Symbol.iterator], "'pieces' must be an iterable of strings");
  const writer = new Writer(draft, options);
  let isOver = false;

  /** Takes pieces until they end, or until nothing more can be written. Leaving the loop closes the source. */
  async function collect(): Promise<void> {
    let body: Members | undefined;
    try {
      for await (const piece of pieces) {
        if (isOver) return;
        writer.collected.add(piece);
      }
      if (isOver) return;
      writer.collected.add("", true);
      body = writes.messageBody({ payload: await payload(writer.collected.text), fromUid: draft.fromUid }, draft.key);
    } finally {
      writer.endWith(body);
    }
  }

  try {
    checkSignal(options.signal);
    await writer.begin();
    const failure = collect().then(() => undefined, (error) => ({ error }));
    const sent = await writer.complete();
    if (sent) return sent;
    throw (await failure)?.error;
  } catch (error) {
    if (error instanceof Finished) return sentOf(error.message);
    throw error;
  } finally {
    isOver = true;
  }
}
