// SPDX-License-Identifier: Apache-2.0
// Writes that take more than one request, or whose reply must be checked before it counts as a success.
import {
  AlreadyDeleted,
  Conflict,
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
  CertificateOptions,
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
import type { Deleted, Erasure, Problem, Sent, StartedJob } from "./shapes.js";
import {
  Attempts,
  type Call,
  Failed,
  MAX_WAIT,
  MAYBE_APPLIED,
  MAY_RESEND,
  SCAN_TIME,
  type Transport,
  type Write,
} from "./transport.js";
import { now, sleep } from "./waiting.js";

const OF_AN_ERASURE = [
  "message_count",
  "nothing_matched",
  "newer_message_count",
  "newer_own_channel_count",
  "own_channels_job_id",
];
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

/**
 * With MAY_RESEND, returns the reply to a read before a write, unless the read is refused. If it shows that the write
 * can succeed, a refusal of the write may be that of a second copy. Otherwise the refusal is true.
 */
export async function readBefore(net: Transport, call: Call): Promise<Json> {
  if (!MAY_RESEND) return undefined;
  return net.read(call).catch((error) => {
    const isRefusal = error instanceof Unavailable ? error.code === "http_error" : error instanceof LetheError;
    if (!isRefusal) throw error;
  });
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
  const dependsOnState =
    ["client_msg_no", "keep", "since", "before"].some((name) => name in selection) || selection.clamp;
  const trial = callWith({ ...selection, dry_run: true });
  const write: Write = { isHarmlessLate: true }; // it names seqs, which are never used again
  const isOutdated = ({ status }: Problem) => status === 412; // the delete itself changes the ETag
  if (!dryRun && !dependsOnState) {
    if (options.ifMatch && (await readBefore(net, trial))) write.isDoubtful = isOutdated;
    return net.write(callWith(selection), write);
  }
  const plan: Deleted = await net.read(trial);
  if (MAY_RESEND) write.isDoubtful = isOutdated;
  if (dryRun) return plan;
  if (plan.ranges.length === 0) return { ...plan, dry_run: false };

  // With `clamp`, it also succeeds if the channel was forgotten meanwhile. One message is not worth its read.
  const planned = callWith({ ranges: plan.ranges, clamp: !("client_msg_no" in selection) });
  // Only the node can find the end so that no conditional send survives.
  const isOpen = !options.ifMatch && (selection.keep === 0 || ("since" in selection && !("before" in selection)));
  try {
    if (isOpen) return await net.write({ ...callWith(selection), retryBody: planned.body }, {});
    return await net.write(planned, write);
  } catch (error) {
    if (error instanceof OutcomeUnknown) error.problem.ranges = plan.ranges;
    throw error;
  }
}

/** Removes a rule or a consumer. `list` is the member of the reply at `path` that has them all. */
export async function remove(
  net: Transport,
  path: string,
  list: string,
  name: string,
  signal?: AbortSignal,
): Promise<void> {
  const call: Call = { method: "DELETE", path: `${path}/${segment("name", name)}`, expect: "name", signal };
  const before = await readBefore(net, { method: "GET", path, expect: list, signal });
  const exists = !!before?.[list].some((one: Json) => one.name === name);
  try {
    await net.write(call, { isDoubtful: ({ status }) => exists && status === 404 });
  } catch (error) {
    const wasRemovedBefore = error instanceof OutcomeUnknown && error.code === "not_found"; // by an earlier attempt
    if (!wasRemovedBefore) throw error;
  }
}

function jobBody(users: Users, options: JobOptions): Members {
  const { block, forgetChannels, reason, operator } = options;
  return { ...selectorMembers(users, options), block, forget_channels: forgetChannels, reason, operator };
}

/** Returns the id and the salt, and those of the named members that the reply has. */
function resultOf(reply: Json, salt: string, names: string[] = []): Json {
  const members = ["unmatched_from_uids", ...names].filter((name) => name in reply).map((name) => [name, reply[name]]);
  return { job_id: reply.id, salt, ...Object.fromEntries(members) };
}

/**
 * The salt is new for each call. With an old one, the server would return the old job and delete nothing.
 * Without `crypto`, the server chooses the salt, and a retry starts a second job for the same messages.
 */
export async function startJob(
  net: Transport,
  users: Users,
  options: JobOptions,
  erase?: boolean,
): Promise<StartedJob> {
  const body = { ...jobBody(users, options), erase, salt: newSecret() };
  const { signal } = options;
  const begun = await net.write({ method: "POST", path: "/v1/messages:delete", body, expect: "id", signal });
  return resultOf(begun, begun.salt);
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

/** Throws an error if a job or an erasure will never have a certificate. */
function checkJob(job: Json): void {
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

/** Throws Conflict if the certificate is not ready after the time `wait`. */
export async function certificate(
  net: Transport,
  path: string,
  { wait, signal }: CertificateOptions,
  jobId?: string,
): Promise<string> {
  const end = now() + milliseconds("wait", wait ?? 0);
  while (true) {
    const hold = Math.min(end - now(), MAX_WAIT);
    const call: Call = { method: "GET", path: path + "/certificate", wait: hold, expect: "format", signal };
    try {
      return (await net.call(call)).text;
    } catch (error) {
      if (jobId && (error instanceof Conflict || error instanceof Held)) {
        await state(net, jobPath(jobId), "state", { signal }).then(checkJob, (failure) => {
          if (!(failure instanceof Unavailable)) throw failure;
        });
      }
      const mayComeLater = error instanceof Conflict || error instanceof Unavailable;
      if (!mayComeLater || now() >= end) throw error;
    }
    await sleep(PAUSE, signal);
  }
}

/** Repeats one request until the server gives a verdict. The first one does not wait, so that the id is known. */
export async function erase(net: Transport, users: Users, options: EraseOptions): Promise<Erasure> {
  const { wait, signal } = options;
  const end = now() + milliseconds("wait", wait ?? 3_600_000);
  const isNew = options.salt == null;
  const salt = options.salt ?? newSecret() ?? (await startJob(net, users, options, true)).salt;
  const body = { ...jobBody(users, options), salt };
  const call: Call = { method: "POST", path: "/v1/erasures", body, expect: "state", silence: SCAN_TIME, signal };
  let reply = await net.write({ ...call, query: { resume: isNew || options.resume } }).catch((error) => {
    throw error instanceof OutcomeUnknown ? Object.assign(error, { salt }) : error;
  });

  const repeated = reply.repeated && !isNew;
  let erasure: Erasure | undefined;
  let failure: Problem | undefined;
  while (true) {
    if (reply.certificate && (reply.resume || reply.state !== "open")) {
      erasure = { ...resultOf(reply, salt, OF_AN_ERASURE), repeated, certificate: toJson(reply.certificate) };
    }
    if (reply.state !== "open" || now() >= end || (wait == null && reply.stalled)) break;
    try {
      await sleep(PAUSE, signal);
      reply = await net.read({ ...call, query: { resume: reply.resume }, wait: Math.min(end - now(), MAX_WAIT) });
      failure = undefined;
    } catch (error) {
      if (!(error instanceof LetheError) && !signal?.aborted) throw error;
      failure = error instanceof LetheError ? error.problem : problemOf("aborted", "the call was aborted");
      if (!(error instanceof Unavailable) || signal?.aborted) break;
    }
  }

  if (reply.state === "closed" && erasure) return erasure;
  checkJob(reply);
  if (reply.state === "incomplete" || reply.state === "outdated") {
    throw Object.assign(new Conflict(problemOf(reply.state, reply.summary, 409)), { erasure });
  }
  const unknown = new OutcomeUnknown(failure ?? problemOf("conflict", reply.summary, 409));
  throw Object.assign(unknown, { jobId: reply.id, salt, erasure });
}
