// SPDX-License-Identifier: Apache-2.0
// Writes an answer as an open message, and stops one.
import { Conflict, NotFound, OutcomeUnknown, Unavailable, demand, problemOf } from "./errors.js";
import type { Answer } from "./follow.js";
import type { StreamAnswerOptions } from "./options.js";
import { type Members, durationOf, whole } from "./parameters.js";
import { type Json, payloadMembers } from "./payloads.js";
import type { Message, Sent } from "./shapes.js";
import { Attempts, type Call } from "./transport.js";
import { type Signal, Stop, checkSignal, now, onAbort, waitFor } from "./waiting.js";
import * as writes from "./writes.js";

export type Pieces = Iterable<string> | AsyncIterable<string>;

/** Of a payload. */
const MAX_BYTES = 1 << 20;
/** Before the first append. Each reply names the next pause. */
const FIRST_PAUSE = 100;
/** Between two appends while the source is silent. Their refusal is how a stop arrives. */
const RENEW_PAUSE = 1000;
/** For which an aborted call waits until its answer is deleted. */
const GRACE = 5000;
/** After these statuses, it does not matter whether an earlier attempt was applied. */
const WRITE = { isHarmlessLate: true, finalStatuses: [404, 409, 410, 422] };

const deleted = () =>
  new Conflict(problemOf("answer_deleted", "the question or the answer was deleted, so the answer is not stored"));
const inProgress = () => new Conflict(problemOf("answer_in_progress", "another call is writing this answer"));
const bytesOf = (text: string) => new TextEncoder().encode(text).length;

function post(answer: Answer, end: string, body: Members, signal?: Signal, retryKey?: string): Promise<Json> {
  const call: Call = { method: "POST", path: `${answer.path}/${end}`, body, expect: "length", signal };
  return answer.net.write(call, { ...WRITE, retryKey });
}

function refusalOf(error: Json): unknown {
  if (["seq_deleted", "seq_not_found"].includes(error?.code) || error?.problem?.state === "abandoned") return deleted();
  return ["offset_mismatch", "message_open"].includes(error?.code) ? inProgress() : error;
}

/** Returns a `duplicate` if the answer is stored already. */
async function begin(answer: Answer, options: StreamAnswerOptions, lease: number, late: Stop): Promise<Sent> {
  const { timestamp } = writes.messageBody({ payload: "", fromUid: options.fromUid, timestamp: options.timestamp }, "");
  const body = { ...answer.name, payload: "", state: "open", lease: durationOf(lease), timestamp };
  const [path, retryBody] = [answer.path + ":answer", { ...body, resume: true }];
  const read: Call = { method: "GET", path, query: answer.name, expect: "position", signal: options.signal };
  const before = await writes.readBefore(answer.net, read);
  const first = before && !before.message ? retryBody : body; // a second copy must take the answer of the first one
  const call: Call = { method: "POST", path, body: first, retryBody, expect: "message_seq", signal: late };
  const reply = await answer.net.call(call, new Attempts(answer.net, options.signal, WRITE)).catch((error) => {
    throw refusalOf(error);
  });
  writes.checkStored([reply.value]);
  return reply.value;
}

export async function stopAnswer(answer: Answer): Promise<Message> {
  await answer.load();
  const open = answer.message;
  if (open?.state === "open") {
    await post(answer, `${open.message_seq}:close`, { state: "stopped" }, answer.options.signal).catch((error) => {
      if (error?.code !== "message_closed") throw error;
    });
    await answer.load();
  }
  const { message } = answer;
  if (!message) throw new NotFound(problemOf("not_found", "the answer has not begun, or was deleted"));
  return message;
}

/** A begin that is on its way and the cleanup outlast an abort, so that the caller can answer again at once. */
export async function streamAnswer(answer: Answer, pieces: Pieces, options: StreamAnswerOptions): Promise<Sent> {
  const late = new Stop();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const withdraw = onAbort(options.signal, () => (timer = setTimeout(() => late.abort(), GRACE)));
  return writeAnswer(answer, pieces, options, late).finally(() => {
    withdraw();
    clearTimeout(timer);
  });
}

async function writeAnswer(answer: Answer, pieces: Pieces, options: StreamAnswerOptions, late: Stop): Promise<Sent> {
  const { payload = (text: string) => text, onBegin, signal } = options;
  const lease = whole("ttl", options.ttl ?? 60_000, 1000);
  const source: Json = pieces;
  demand(source?.[Symbol.asyncIterator] ?? source?.[Symbol.iterator], "'pieces' must be an iterable of strings");
  let [text, unsent, offset] = ["", "", 0]; // offset: the bytes that are confirmed
  let [isOurs, isOver, hasEnded] = [true, false, false];

  /** A character can come in two halves; a half that stays alone becomes U+FFFD. Leaving the loop closes the source. */
  async function collect(): Promise<void> {
    let [half, size] = ["", 0];
    const add = (piece: string) => {
      const added = piece.replace(/[\ud800-\udfff]/gu, "\ufffd"); // with `u`, pairs do not match
      demand((size += bytesOf(added)) <= MAX_BYTES, "the answer has more than 1 MiB", "too_large");
      [text, unsent] = [text + added, unsent + added];
    };
    for await (const piece of pieces) {
      if (isOver) return;
      demand(typeof piece === "string", "each piece must be a string");
      const joined = half + piece;
      half = /[\ud800-\udbff]/.test(joined.slice(-1)) ? joined.slice(-1) : "";
      add(joined.slice(0, joined.length - half.length));
    }
    add(half);
  }

  /** After the failure of any request but the last, the answer is certainly not stored. */
  function notStored(error: unknown): never {
    checkSignal(signal);
    throw error instanceof OutcomeUnknown ? new Unavailable(error.problem) : error;
  }

  function write(verb: string, body: Members): Promise<Json> {
    const end = `${sent.message_seq}:${verb}`;
    return post(answer, end, { offset, ...body }, signal, sent.client_msg_no).catch((error) => {
      const isFinal = [Conflict, NotFound, Unavailable, OutcomeUnknown].some((kind) => error instanceof kind);
      if (isFinal && !signal?.aborted) isOurs = false;
      throw refusalOf(error);
    });
  }

  const sent = await begin(answer, options, lease, late).catch(notStored);
  if (sent.duplicate) return sent;
  try {
    checkSignal(signal);
    await onBegin?.(sent);
    let wake = () => {};
    const collecting = collect().finally(() => {
      hasEnded = true;
      wake();
    });
    collecting.catch(() => {}); // it is awaited below, unless the answer fails first
    const silence = Math.min(RENEW_PAUSE, lease / 3);
    for (let pause = FIRST_PAUSE, writtenAt = now(); !hasEnded;) {
      await waitFor(new Promise((resolve) => (wake = resolve)), signal, Math.min(pause, silence));
      if (hasEnded || (!unsent && now() + pause < writtenAt + silence)) continue;
      const added = unsent;
      [unsent, writtenAt] = ["", now()];
      pause = (await write("append", { text: added }).catch(notStored)).pause_ms;
      offset += bytesOf(added);
    }
    await collecting;

    const final = await payload(text);
    checkSignal(signal); // a source may end quietly with it
    await write("close", final === text ? { text: unsent } : { ...payloadMembers(final) });
    return sent;
  } catch (error) {
    isOver = true;
    if (!isOurs && error instanceof Conflict && error.code === "message_closed") return { ...sent, duplicate: true };
    if (!isOurs) throw error;
    await post(answer, `${sent.message_seq}:close`, { state: "abandoned" }, late).catch((failure) => {
      answer.net.logger?.info(`lethe: an answer is left to its lease, after ${failure.code}`); // not to hide the cause
    });
    throw error;
  }
}
