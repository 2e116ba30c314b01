// SPDX-License-Identifier: Apache-2.0
// Writes that take more than one request, or whose reply must be checked before it counts as a success.
import {
  AlreadyDeleted,
  Conflict,
  Denied,
  Held,
  Incomplete,
  Invalid,
  LetheError,
  OutcomeUnknown,
  Unavailable,
  demand,
  problemOf,
} from "./errors.js";
import type {
  AddressedMessage,
  BatchOptions,
  DeleteOptions,
  EraseOptions,
  JobOptions,
  NewMessage,
  StateOptions,
  Users,
} from "./options.js";
import {
  type Members,
  channelMembers,
  durationOf,
  milliseconds,
  pathOf,
  segment,
  selectorMembers,
  timestampOf,
} from "./parameters.js";
import { type Json, payloadMembers, toJson } from "./payloads.js";
import type { Deleted, Erasure, Job, Sent, SeqRange, StartedJob } from "./shapes.js";
import {
  Attempts,
  type Call,
  Failed,
  MAX_WAIT,
  MAYBE_APPLIED,
  SCAN_TIME,
  type Transport,
  type Write,
} from "./transport.js";
import { now, sleep } from "./waiting.js";

const OWN_CHANNEL_LEFT =
  "an own channel is still there, for example because someone wrote to it after the erasure began: " +
  "stop that writer, and erase again without a salt";
/** The time between two looks at the state of a job. */
const JOB_WAIT = 2000;
/** The pause before a node is asked again to wait. */
const PAUSE = 200;

function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Returns nothing in Node 18 and React Native, which have no global `crypto`. */
function newSecret(): string | undefined {
  return globalThis.crypto?.getRandomValues ? hex(globalThis.crypto.getRandomValues(new Uint8Array(16))) : undefined;
}

/** A retry key must be unique, but need not be secret. */
export function newKey(): string {
  return newSecret() ?? Date.now().toString(16) + hex(new Uint8Array(12).map(() => 256 * Math.random()));
}

/** The server looks for the key before it checks a condition. So a conflict shows that nothing was stored. */
export function sendWrite(key: string): Write {
  return { retryKey: key, isHarmlessLate: true, finalStatuses: [409, 412] };
}

export function messageBody(message: NewMessage, key: string): Members {
  demand(message.fromUid, "'fromUid' must name a user, so that its messages can be erased");
  return {
    ...payloadMembers(message.payload),
    from_uid: message.fromUid,
    client_msg_no: message.clientMsgNo || key,
    ttl: durationOf(message.ttl),
    timestamp: message.timestamp === undefined ? undefined : timestampOf("timestamp", message.timestamp),
  };
}

export function condition({ ifMatch, unlessEmpty }: BatchOptions): Record<string, string> {
  if (ifMatch === undefined) return unlessEmpty ? { "If-Match": "*" } : {};
  demand(ifMatch, "'ifMatch' is empty: a proxy may hide the header ETag");
  demand(!unlessEmpty, "give 'ifMatch' or 'unlessEmpty', not both");
  return { "If-Match": ifMatch };
}

/** Throws an error unless each message of a send is in its channel. */
export function checkStored(results: Json[]): void {
  const failed = results.filter((one) => one.status >= 300);
  if (failed.length > 0) {
    const [{ code, status, detail: cause }] = failed;
    const detail = `${failed.length} of ${results.length} messages were not stored, the first because: ${cause}`;
    throw new Incomplete({ ...problemOf(code, detail, status), results });
  }
  if (results.some((one) => one.is_deleted)) {
    const detail = "'clientMsgNo' belongs to a message that was deleted, so the message was not stored again";
    throw new AlreadyDeleted({ ...problemOf("already_deleted", detail), results });
  }
}

/** A message that cannot be sent gets a result like one that the server refuses, and the others are stored. */
export async function sendMany(
  net: Transport,
  messages: AddressedMessage[],
  key: string,
  signal?: AbortSignal,
): Promise<Sent[]> {
  const bodies: Members[] = [];
  const refusals = new Map<number, Json>();
  for (const [at, one] of messages.entries()) {
    try {
      const body = { ...messageBody(one, `${key}-${at}`), ...channelMembers(one.channel) };
      toJson(body);
      bodies.push(body);
    } catch (error) {
      if (!(error instanceof Invalid) || error.code === "too_large") throw error; // for the whole request
      refusals.set(at, { ...error.problem, status: 400 });
    }
  }

  const results = bodies.length === 0 ? [] : await resultsOf(net, bodies, key, signal);
  for (const [at, refusal] of refusals) results.splice(at, 0, refusal);
  checkStored(results);
  return results;
}

/** Repeats the whole request while a slot is unavailable. The keys keep a message from being stored twice. */
async function resultsOf(net: Transport, messages: Members[], key: string, signal?: AbortSignal): Promise<Json[]> {
  const call: Call = { method: "POST", path: "/v1/messages:batch", body: { messages }, expect: "results", signal };
  const attempts = new Attempts(net, signal, { retryKey: key });
  while (true) {
    const results: Json[] = (await net.call(call, attempts)).value.results;
    const failed = results.find((one) => one.status >= 500);
    if (!failed) return results;
    const mayHaveStored = results.some((one) => one.status < 300 || MAYBE_APPLIED.includes(one.status));
    await attempts.failed(new Failed(failed, mayHaveStored));
  }
}

/** A selection that depends on the state of the channel is first turned into ranges, which can be repeated. */
export async function deleteIn(
  net: Transport,
  channel: string,
  selection: Members,
  options: DeleteOptions,
): Promise<Deleted> {
  const { erase, reason, operator, dryRun, signal } = options;
  const callWith = (members: Members): Call => ({
    method: "POST",
    path: pathOf(channel) + "/deletes",
    body: { erase, reason, operator, ...members },
    headers: condition(options),
    expect: "ranges",
    signal,
  });
  const dependsOnState = ["keep", "since", "before"].some((name) => name in selection) || selection.clamp;
  const write = { isHarmlessLate: true }; // it names seqs, which are never used again
  if (!dryRun && !dependsOnState) return net.write(callWith(selection), write);
  const plan: Deleted = await net.read(callWith({ ...selection, dry_run: true }));
  if (dryRun) return plan;
  if (plan.ranges.length === 0) return { ...plan, dry_run: false };

  const deleteRanges = async (ranges: SeqRange[], attempts: Attempts): Promise<Deleted> => {
    try {
      // With `clamp`, it also succeeds if the channel was forgotten meanwhile.
      return (await net.call(callWith({ ranges, clamp: true }), attempts)).value;
    } catch (error) {
      if (error instanceof OutcomeUnknown) error.problem.ranges = ranges;
      throw error;
    }
  };
  const attempts = new Attempts(net, signal, write);
  const deleted = await deleteRanges(plan.ranges, attempts);

  // What arrived after the dry run, such as the end of a streamed answer, must not outlive the rest.
  const isOpen = selection.keep === 0 || ("since" in selection && !("before" in selection));
  const hasNew = deleted.last_seq > plan.ranges[plan.ranges.length - 1].end_seq;
  if (!isOpen || options.ifMatch || attempts.isRetry || !hasNew) return deleted;
  const all = [{ start_seq: plan.ranges[0].start_seq, end_seq: deleted.last_seq }];
  const whole = await deleteRanges(all, new Attempts(net, signal, write));
  whole.deleted_count += deleted.deleted_count;
  whole.already_deleted_count -= deleted.deleted_count;
  return whole.delete_id ? whole : deleted;
}

/** Removes a rule or a consumer. */
export async function remove(net: Transport, path: string, signal?: AbortSignal): Promise<void> {
  try {
    await net.write({ method: "DELETE", path, expect: "name", signal });
  } catch (error) {
    const wasRemovedBefore = error instanceof OutcomeUnknown && error.code === "not_found"; // by an earlier attempt
    if (!wasRemovedBefore) throw error;
  }
}

/**
 * The salt is new for each erasure. With an old one, the server would return the old job and delete nothing.
 * Without `crypto`, the server chooses the salt, and a retry starts a second job for the same messages.
 */
async function beginJobs(net: Transport, users: Users, options: EraseOptions, erase?: boolean): Promise<Json> {
  const { block, forgetChannels, reason, operator, signal } = options;
  const salt = options.salt ?? newSecret();
  const selector = selectorMembers(users, options);
  const body = { ...selector, erase, block, forget_channels: forgetChannels, reason, operator, salt };
  const begun = await net.write({ method: "POST", path: "/v1/messages:delete", body, expect: "id", signal });
  return { ...begun, salt: salt ?? begun.salt };
}

function jobOf(begun: Json): StartedJob {
  const { id, salt, unmatched_from_uids } = begun;
  return unmatched_from_uids === undefined ? { job_id: id, salt } : { job_id: id, salt, unmatched_from_uids };
}

export async function startJob(
  net: Transport,
  users: Users,
  options: JobOptions,
  erase?: boolean,
): Promise<StartedJob> {
  return jobOf(await beginJobs(net, users, options, erase));
}

/** Reads a delete or a job, until it has reached the state `waitFor` or the time `wait` has passed. */
export async function state(
  net: Transport,
  path: string,
  expect: string,
  options: StateOptions<string>,
): Promise<Json> {
  const { waitFor, signal } = options;
  const end = now() + milliseconds("wait", options.wait ?? 30_000);
  while (true) {
    const wait = waitFor ? Math.min(end - now(), MAX_WAIT) : 0;
    const query = { wait_for: wait > 0 ? waitFor : undefined };
    const reply = await net.read({ method: "GET", path, query, wait, expect, signal });
    const hasStopped = reply.state === "failed" || reply.state === "cancelled";
    if (!waitFor || reply[`${waitFor}_everywhere`] || hasStopped || now() >= end) return reply;
    await sleep(PAUSE, signal);
  }
}

export function jobPath(jobId: string): string {
  return "/v1/jobs/" + segment("jobId", jobId);
}

/** Throws an error if the job will never have a certificate. */
async function checkJob(net: Transport, path: string, signal?: AbortSignal): Promise<void> {
  let job: Job;
  try {
    job = await net.read({ method: "GET", path, expect: "state", signal });
  } catch (error) {
    if (error instanceof Unavailable) return;
    throw error;
  }
  if (job.state === "held") {
    const count = job.held_message_count;
    const detail = `a legal hold keeps ${count} messages, and the others are deleted: erase again when it is lifted`;
    throw new Held({ ...problemOf("held", detail, 423), job_id: job.id, held_message_count: count });
  }
  if (job.state === "failed" || job.state === "cancelled") {
    const detail = `the job has ended in the state '${job.state}', so messages may remain: erase again`;
    throw new Incomplete({ ...problemOf(job.state, detail), job_id: job.id });
  }
}

/** path: of a delete or a job. Throws Conflict if the certificate is not ready after the time `wait`. */
export async function certificate(net: Transport, path: string, wait: number, signal?: AbortSignal): Promise<string> {
  const isJob = path.startsWith("/v1/jobs/");
  const end = now() + wait;
  while (true) {
    const hold = Math.min(end - now(), isJob ? JOB_WAIT : MAX_WAIT);
    const call: Call = { method: "GET", path: path + "/certificate", wait: hold, expect: "signature", signal };
    try {
      return (await net.call(call)).text;
    } catch (error) {
      if (isJob && (error instanceof Conflict || error instanceof Held)) await checkJob(net, path, signal);
      const mayComeLater = error instanceof Conflict || error instanceof Unavailable;
      if (!mayComeLater || now() >= end) throw error;
    }
    await sleep(PAUSE, signal);
  }
}

/** Returns a certificate in which no consumer is pending. The node itself waits only for nodes and backups. */
async function confirmedCertificate(net: Transport, jobId: string, end: number, signal?: AbortSignal): Promise<string> {
  while (true) {
    const text = await certificate(net, jobPath(jobId), end - now(), signal);
    const { consumers } = JSON.parse(text);
    if (consumers === undefined || consumers?.pending_count === 0) return text;

    const wait = Math.max(end - now(), 0);
    const job = await state(net, jobPath(jobId), "state", { waitFor: "confirmed", wait, signal });
    if (!job.confirmed_everywhere) {
      const pending: Json[] = (job.consumers ?? []).filter((one: Json) => one.state !== "confirmed");
      const names = pending.map((one) => one.name).join(", ") || "some that this token does not see";
      throw new Conflict(problemOf("conflict", `these consumers have not confirmed: ${names}`, 409));
    }
    await sleep(PAUSE, signal);
  }
}

/** A token that may not list channels learns only of those that have messages. */
async function hasOwnChannel(net: Transport, selector: Members, signal?: AbortSignal): Promise<boolean> {
  const query = { channel_type: selector.own_channel_type, channel_prefix: selector.own_prefix, limit: 1 };
  try {
    const page = await net.read({ method: "GET", path: "/v1/channels", query, expect: "channels", signal });
    return page.channels.length > 0;
  } catch (error) {
    // A proxy says nothing about the token's roles.
    if (!(error instanceof Denied) || error.code === "http_error") throw error;
  }
  const body = { ...selector, dry_run: true };
  const call: Call = { method: "POST", path: "/v1/messages:delete", body, expect: "own_channels", signal };
  return (await net.read({ ...call, silence: SCAN_TIME })).own_channels.channel_count > 0;
}

export async function erase(net: Transport, users: Users, options: EraseOptions, wait: number): Promise<Erasure> {
  const end = now() + wait;
  const begun = await beginJobs(net, users, options, true);
  const { id, salt, own_channels_job_id } = begun;
  let erasure: Erasure;
  try {
    const text = await confirmedCertificate(net, id, end, options.signal);
    if (!("ownPrefix" in options)) return { ...jobOf(begun), certificate: text };

    const own = await confirmedCertificate(net, own_channels_job_id, end, options.signal);
    const proof = `{"format":"lethe-case-certificate-1","user":${text},"own_channels":${own}}\n`;
    erasure = { ...jobOf(begun), certificate: proof, own_channels_job_id };
    if (!(await hasOwnChannel(net, selectorMembers(users, options), options.signal))) return erasure;
  } catch (error) {
    if (error instanceof Held || error instanceof Incomplete) throw error;
    if (!(error instanceof LetheError) && !options.signal?.aborted) throw error;
    // The detail of a Conflict says what is open.
    const problem = error instanceof LetheError ? error.problem : problemOf("aborted", "the call was aborted");
    throw Object.assign(new OutcomeUnknown(problem), { jobId: id, salt });
  }
  throw Object.assign(new Conflict(problemOf("incomplete", OWN_CHANNEL_LEFT, 409)), { erasure });
}
