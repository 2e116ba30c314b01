// SPDX-License-Identifier: Apache-2.0
// Sends requests to the nodes of a cluster, and repeats them at the next node after a failure.
import { Invalid, LetheError, OutcomeUnknown, Unavailable, demand, errorOf, problemOf } from "./errors.js";
import { CHANNEL_PATH, type Inquiry, Leaders, TICK, Watch, digitsIn } from "./leaders.js";
import type { ClientOptions } from "./options.js";
import { type Members, milliseconds, only } from "./parameters.js";
import { type Json, bodyOf, fromJson, hasLoneSurrogate } from "./payloads.js";
import type { Problem } from "./shapes.js";
import { type Signal, checkSignal, now, onAbort, sleep } from "./waiting.js";

/** How long a node is asked to hold one request. */
export const MAX_WAIT = 20_000;
/** How long a node may be silent while it reads many channels. */
export const SCAN_TIME = 60_000;
export const MAYBE_APPLIED = [408, 500, 502, 504];
/**
 * A browser and React Native send a request again by themselves if its connection ends without a reply.
 * So each reply there may be that of a second copy.
 */
export const MAY_RESEND = "XMLHttpRequest" in globalThis || "WorkerGlobalScope" in globalThis;
const NOT_APPLIED = [429, 503, 507];
const MALFORMED = [400, 413, 415]; // each attempt of a request gets the same one of these
/** Only a node can know these. A proxy that sends one has not reached Lethe. */
const ABOUT_DATA = [404, 409, 410, 412, 423];
const NOT_SENT = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "ENETUNREACH", "EHOSTUNREACH", "UND_ERR_CONNECT_TIMEOUT"];
/** The codes of Node.js for a certificate that fails its check. A browser does not tell the cause. */
const UNTRUSTED = /^(CERT_\w+|UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)_\w+|\w*SELF_SIGNED_CERT\w*|ERR_TLS_CERT_ALTNAME_\w+)$/;
/** How long a node may be silent when it is asked for its id and a leader. */
const QUESTION_TIME = 2000;
/** Of the path, the query and the headers. No node accepts more, and its refusal can get lost. */
const MAX_HEAD_BYTES = 24 << 10;
/** A node that refuses a token reads only so much of the body, and then closes the connection. */
const MAX_UNASKED_BYTES = 64 << 10;
const FIRST_PAUSE = 50;
const MAX_PAUSE = 2000;

type IsLastLine = (line: Json, size: number) => boolean;

export interface Call {
  method: string;
  path: string;
  signal: Signal | undefined;
  body?: unknown;
  query?: Members;
  headers?: Record<string, string>;
  /** A member of each reply that is from Lethe. */
  expect?: string;
  /** How long the node should wait for a change. */
  wait?: number;
  /** How long the node may be silent, in addition to `wait` and the timeout. */
  silence?: number;
  /** The reply is lines of JSON, read up to the first one that this accepts. `size` counts the text so far. */
  isLastLine?: IsLastLine;
  /** Replaces the body after the first attempt. */
  retryBody?: unknown;
}

export interface Reply {
  value: Json;
  text: string;
  headers: Headers;
}

/** What the attempts of a call must know about its effect. */
export interface Write {
  retryKey?: string;
  isUnrepeatable?: boolean;
  /** An attempt changes nothing if it is applied after its retry and later writes. */
  isHarmlessLate?: boolean;
  /** These refusals show that no earlier attempt was applied either. */
  finalStatuses?: number[];
  /** Only with MAY_RESEND: whether a second copy can get this refusal after the first one was applied. */
  isDoubtful?: (refusal: Problem) => boolean;
}

/** One attempt has failed, and another one may succeed. isLasting: but hardly one at the same address. */
export class Failed {
  constructor(
    readonly problem: Problem,
    readonly isUnknown = false,
    readonly retryAfter = 0,
    readonly isLasting = false,
  ) {}
}

/** The reply was cut off, or is the login page of a network. */
function strangeReply(): Failed {
  return new Failed(problemOf("no_reply", "the reply is incomplete, or not from Lethe"), true);
}

function decode(text: string, expect?: string): Json {
  let value;
  try {
    value = fromJson(text);
  } catch {
    throw strangeReply();
  }
  if (expect && value?.[expect] === undefined) throw strangeReply();
  return value;
}

/** Returns decoded JSON, or the text of a reply of another type. */
function valueOf(call: Call, response: Response, text: string): Json {
  if (call.expect) return decode(text, call.expect);
  const kind = response.headers.get("Content-Type") ?? "";
  if (text && kind.startsWith("application/json")) return decode(text);
  if (kind.startsWith("text/html")) throw strangeReply();
  return text;
}

/** Returns the error of a node, or nothing if the reply comes from a proxy. */
function problemIn({ status, headers }: Response, text: string): Problem | undefined {
  if (!headers.get("Content-Type")?.startsWith("application/problem+json")) return undefined;
  try {
    const problem = fromJson(text);
    return problem.status === status && "code" in problem && "detail" in problem ? problem : undefined;
  } catch {
    return undefined;
  }
}

/** Returns a LetheError for a refusal, and Failed if another attempt may succeed. */
function failureOf(response: Response, text: string): LetheError | Failed {
  const { status, headers } = response;
  const ours = problemIn(response, text);
  if (!ours && ABOUT_DATA.includes(status)) {
    return new Failed(problemOf("http_error", `HTTP status ${status}, not from Lethe`, status), false, 0, true);
  }
  const problem = ours ?? problemOf("http_error", `HTTP status ${status}`, status);
  // A proxy can fail after it has forwarded the request.
  const isUnknown = MAYBE_APPLIED.includes(status) || (status >= 500 && !ours);
  if (status >= 400 && !isUnknown && !NOT_APPLIED.includes(status)) return errorOf(problem);
  if (status === 507) return new Failed(problem, isUnknown, Infinity); // a full disk is not worth waiting for
  return new Failed(problem, isUnknown, 1000 * Number(headers.get("Retry-After")) || 0);
}

/** For the failure of a request that was given up. */
function ignore(): void {}

/**
 * One request. It does not rely on `fetch` for an abort. That of Node.js 18 in Debian 12 ignores its signal after a
 * garbage collection, so no timeout would end a request to a node that hangs.
 */
class Exchange {
  readonly control = new AbortController();
  private timer?: ReturnType<typeof setTimeout>;
  private reader?: ReadableStreamDefaultReader<Uint8Array>;
  private reject?: (reason: unknown) => void;

  /** timeout: how long the node may be silent. */
  constructor(private readonly timeout: number) {}

  /** Settles as `work` does. Rejects at once after `abort` or the timeout. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await new Promise((resolve, reject) => {
        this.reject = reject;
        this.restartTimer();
        work().then(resolve, reject);
      });
    } finally {
      clearTimeout(this.timer);
    }
  }

  /** Also frees the connection. */
  abort(): void {
    this.control.abort();
    this.reject?.(this.control.signal.reason);
    this.reader?.cancel().catch(ignore);
  }

  /**
   * Passes the text of a reply to `take` as it arrives, until that returns true.
   * The `fetch` of React Native has no `body`, and gives it all at the end.
   */
  async read(response: Response, take: (part: string) => boolean): Promise<void> {
    this.reader = response.body?.getReader?.();
    if (this.control.signal.aborted) return this.abort();
    if (!this.reader) return void take(await response.text());

    const decoder = new TextDecoder("utf-8", { ignoreBOM: true }); // or a part could lose its first character
    for (let part = await this.reader.read(); !part.done; part = await this.reader.read()) {
      if (this.control.signal.aborted) return;
      this.restartTimer();
      // Node.js is several times faster without `stream`. A part that ends in ASCII leaves no half of a character.
      if (take(decoder.decode(part.value, { stream: !(part.value[part.value.length - 1] < 0x80) }))) return;
    }
  }

  private restartTimer(): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.abort(), this.timeout);
  }
}

async function readLines(exchange: Exchange, response: Response, isLast: IsLastLine): Promise<Json[]> {
  const items: Json[] = [];
  let size = 0;
  let rest = "";
  let isComplete = false;
  await exchange.read(response, (part) => {
    const lines = part.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop()!;
    for (const line of lines.filter(Boolean)) {
      const item = decode(line);
      items.push(item);
      size += line.length;
      isComplete = isLast(item, size);
      if (isComplete) break;
    }
    return isComplete;
  });
  if (!isComplete) throw strangeReply();
  return items;
}

async function readText(exchange: Exchange, response: Response): Promise<string> {
  let text = "";
  await exchange.read(response, (part) => {
    text += part;
    return false;
  });
  return text;
}

async function readReply(call: Call, exchange: Exchange, response: Response): Promise<Reply> {
  const { headers, ok } = response;
  if (ok && call.isLastLine) return { value: await readLines(exchange, response, call.isLastLine), text: "", headers };

  const text = await readText(exchange, response);
  if (!ok) throw failureOf(response, text);
  return { value: valueOf(call, response, text), text, headers };
}

/** A unit of a string takes up to three bytes. */
function isLarge(body = ""): boolean {
  if (body.length > MAX_UNASKED_BYTES) return true;
  return 3 * body.length > MAX_UNASKED_BYTES && new TextEncoder().encode(body).length > MAX_UNASKED_BYTES;
}

/** Throws the refusal that a node would send. */
function checkHead(target: string, headers: Record<string, string>): void {
  const size = Object.entries(headers).reduce((sum, [name, value]) => sum + name.length + value.length, target.length);
  if (size <= MAX_HEAD_BYTES) return;
  const detail = `the path, the query and the headers have ${size} bytes, but no node accepts that many`;
  throw new Invalid(problemOf("headers_too_large", detail, 431));
}

function targetOf({ path, query, wait = 0 }: Call): string {
  const members = { ...query, ...(wait > 0 && { wait: `${Math.ceil(wait)}ms` }) };
  const pairs = Object.entries(members).filter(([, value]) => value !== undefined && value !== null);
  demand(!hasLoneSurrogate(pairs.join()), "a parameter must not have half of a character (a lone surrogate)");
  const search = pairs.map(([name, value]) => `${encodeURIComponent(name)}=${encodeURIComponent(String(value))}`);
  if (search.length === 0) return path;
  return path + (path.includes("?") ? "&" : "?") + search.join("&");
}

function urlOf(entry: string): string {
  const pattern = /^(https?:\/\/)?([\w.-]+|\[[0-9a-f:.]+\])(?::(\d{1,5}))?(\/[^\s?#]*)?$/i;
  const [, scheme = "", host = "", port = "", path = ""] = pattern.exec(entry) ?? [];
  const isPortValid = port === "" || (Number(port) > 0 && Number(port) < 65536);
  const isValid = host !== "" && (scheme !== "" || path === "") && isPortValid;
  demand(isValid, "'servers' must be URLs without a user name, such as http://localhost:5001");
  return scheme === "" ? `http://${host}:${port || 5001}` : scheme.toLowerCase() + entry.slice(scheme.length);
}

/** Either all servers have TLS or none, so that no failover can send the token in clear. */
function urlsOf(servers: string | readonly string[]): string[] {
  const entries = (typeof servers === "string" ? servers : servers.join(",")).split(",").map((entry) => entry.trim());
  const urls = entries.filter((entry) => entry !== "").map((entry) => urlOf(entry.replace(/\/+$/, "")));
  demand(urls.length > 0, "no server given");
  const kinds = new Set(urls.map((url) => url.startsWith("https:")));
  demand(kinds.size === 1, "if one server has https://, all must have it");
  return urls;
}

/** A browser's cache would keep deleted messages. Another `fetch` can refuse the option, or change the URL. */
function cacheOption(): RequestInit {
  return typeof Request !== "undefined" && "cache" in Request.prototype ? { cache: "no-store" } : {};
}

/** The attempts of one call: which node is next, how long to pause, and when to give up. */
export class Attempts {
  node: number;
  isUnknown = false;
  /** An attempt has got a reply that may be that of a second copy. */
  private mayBeResent = false;
  private isRetry = false;
  private end?: number;
  private pause = FIRST_PAUSE;
  /** The nodes with a lasting failure. */
  private unusable: number[] = [];

  constructor(private net: Transport, private signal: Signal | undefined, private write?: Write) {
    net.node = net.leaders.homeFor(net.node);
    this.node = net.node;
  }

  progress(): void {
    this.isRetry = false;
    this.end = undefined;
    this.pause = FIRST_PAUSE;
    this.unusable = [];
  }

  checkSignal(): void {
    const isUnknown = this.isUnknown || this.mayBeResent;
    if (this.signal?.aborted && isUnknown) throw this.unknown(problemOf("aborted", "the call was aborted"));
    checkSignal(this.signal);
  }

  /** Returns the error for a refusal. It says nothing about an earlier attempt whose reply was lost. */
  refused(error: LetheError): LetheError {
    const finalStatuses = [...MALFORMED, ...(this.write?.finalStatuses ?? [])];
    const isFinal = error.code !== "http_error" && finalStatuses.includes(error.status);
    const isUnknown = this.isUnknown || this.write?.isDoubtful?.(error.problem);
    return isUnknown && !isFinal ? this.unknown(error.problem) : error;
  }

  /**
   * A node that was only frozen applies an attempt late. So only a write that is harmless then is given up before its
   * timeout. A retry never is.
   */
  mayGiveUp(): boolean {
    return !this.isRetry && (!this.write || !!this.write.isHarmlessLate);
  }

  /** Throws if the caller has aborted the attempt. */
  note(failure: Failed): void {
    this.isRetry = true;
    if (this.write) this.isUnknown ||= failure.isUnknown;
    if (this.write) this.mayBeResent ||= MAY_RESEND && failure.problem.code !== "no_reply";
    this.checkSignal();
  }

  /** A hint must not use up the time for retries, or move the home node. */
  failedAtLeader(failure: Failed, server: string): void {
    this.note(failure);
    this.net.logger?.info(`lethe: retrying after ${failure.problem.code} at the leader ${server}`);
  }

  /** Pauses before the next attempt, or throws the error of the call. */
  async failed(failure: Failed): Promise<void> {
    const { net, write } = this;
    this.note(failure);
    const server = net.servers[this.node];
    if (failure.isLasting) this.unusable.push(this.node);
    this.node = net.leaders.after(this.node);
    net.node = this.node;
    this.end ??= now() + net.retryFor;
    const pause = Math.max(failure.retryAfter, (this.pause * (1 + Math.random())) / 2);
    this.pause = Math.min(2 * this.pause, MAX_PAUSE);
    const isLate = now() + pause >= this.end || net.servers.every((_, node) => this.unusable.includes(node));
    if (this.isUnknown && (isLate || write?.isUnrepeatable)) throw this.unknown(failure.problem);
    if (isLate) throw this.mayBeResent ? this.unknown(failure.problem) : new Unavailable(failure.problem);
    net.logger?.info(`lethe: retrying in ${Math.round(pause)} ms after ${failure.problem.code} at ${server}`);
    await sleep(pause, this.signal).catch(() => this.checkSignal());
  }

  private unknown(problem: Problem): OutcomeUnknown {
    return new OutcomeUnknown(problem, this.write?.retryKey);
  }
}

export class Transport {
  readonly servers: string[];
  readonly retryFor: number;
  readonly logger: ClientOptions["logger"];
  readonly leaders: Leaders;
  /** The home node: where a call begins without a hint. */
  node: number;
  private readonly timeout: number;
  private readonly token?: string;
  private readonly ownFetch: ClientOptions["fetch"];
  /** By node: it has not refused the token in `checkToken`. */
  private readonly knowsToken: boolean[] = [];

  constructor(servers: string | readonly string[], options: ClientOptions) {
    only(options, ["token", "timeout", "retryFor", "fetch", "logger"]);
    demand(!("signal" in options), "'signal' is an option of a call, not of the client");
    demand(!options.token || /^[!-~]+$/.test(options.token), "'token' must be ASCII without white space");
    this.servers = urlsOf(servers);
    this.token = options.token;
    this.timeout = milliseconds("timeout", options.timeout ?? 15_000, 1);
    this.retryFor = milliseconds("retryFor", options.retryFor ?? 30_000);
    this.ownFetch = options.fetch;
    this.logger = options.logger;
    this.node = Math.floor(Math.random() * this.servers.length);
    this.leaders = new Leaders(this.servers.length);
  }

  async read(call: Call): Promise<Json> {
    return (await this.call(call)).value;
  }

  async write(call: Call, write: Write = {}): Promise<Json> {
    return (await this.call(call, new Attempts(this, call.signal, write))).value;
  }

  async call(call: Call, attempts = new Attempts(this, call.signal)): Promise<Reply> {
    let body = call.body === undefined ? undefined : bodyOf(call.body);
    for (let [node, watch] = this.firstNode(call, attempts); ; [node, watch] = [attempts.node, undefined]) {
      attempts.checkSignal();
      const begun = now();
      try {
        return await this.attempt(node, call, body, watch);
      } catch (failure) {
        if (failure instanceof LetheError) throw attempts.refused(failure);
        if (!(failure instanceof Failed)) throw failure;
        const isSilent = call.signal?.aborted && this.leaders.abandoned(node, begun + Math.max(call.wait ?? 0, 0));
        if (isSilent && node === this.node) this.node = this.leaders.after(node);
        attempts.note(failure);
        this.leaders.failed(node, failure.problem.code, now() - begun);
        if (watch?.followsHint) attempts.failedAtLeader(failure, this.servers[node]);
        else await attempts.failed(failure);
        if (call.retryBody) body = bodyOf(call.retryBody);
      }
    }
  }

  /**
   * Only an attempt that is watched follows a hint. A request that may wait is not watched, because the Watch would ask
   * about its leader all the time.
   */
  private firstNode(call: Call, attempts: Attempts): [number, Watch | undefined] {
    const home = attempts.node;
    const canAsk = this.servers.length > 1 && CHANNEL_PATH.test(call.path);
    if (call.wait || call.silence || !canAsk || !attempts.mayGiveUp()) return [home, undefined];
    const [node, unknown] = this.leaders.route(call.path, home);
    for (const other of unknown) void this.ask(other, call.path);
    const hasRetry = node !== home || this.retryFor > FIRST_PAUSE;
    return [node, hasRetry ? new Watch(this.leaders, node, home, call.path) : undefined];
  }

  /** Asks the node who it is, and who leads the channel in the path. No call waits for the answer. */
  private async ask(node: number, path: string, inquiry?: Inquiry): Promise<void> {
    const askedAt = inquiry?.askedAt ?? now();
    const exchange = new Exchange(QUESTION_TIME);
    const call = { method: "OPTIONS", path: CHANNEL_PATH.exec(path)![0], signal: undefined };
    const question = async () => {
      const response = await this.send(node, call, undefined, exchange);
      const leader = digitsIn(response.headers, "Lethe-Leader");
      const works = !exchange.control.signal.aborted && this.leaders.identify(node, response);
      if (works && inquiry && this.leaders.mayJudge(node, inquiry.node)) inquiry.take(node, { leader, askedAt });
      await exchange.read(response, () => false); // frees the connection
    };
    await exchange.run(question).catch(ignore); // a failure shows as the lack of an answer
  }

  /** Aborts an attempt at a node that is frozen or cut off. */
  private look(watch: Watch, exchange: Exchange): void {
    const inquiry = watch.inquiry();
    if (!inquiry) return;
    if (watch.isReplaced(inquiry)) exchange.abort();
    else for (const node of watch.nodesToAsk(inquiry)) void this.ask(node, watch.path, inquiry);
  }

  /** Sends the request once. Throws Failed, or a LetheError for a refusal. */
  async attempt(node: number, call: Call, body: string | undefined, watch?: Watch): Promise<Reply> {
    // The address of a leader may have passed to another cluster, which then refuses.
    if (watch?.followsHint) call = { ...call, headers: { ...call.headers, "Lethe-Cluster": watch.cluster } };
    const exchange = new Exchange(this.timeout + Math.max(call.wait ?? 0, 0) + (call.silence ?? 0));
    const { signal } = exchange.control;
    checkSignal(call.signal);
    const withdraw = onAbort(call.signal, () => exchange.abort());
    const watching = watch && setInterval(() => this.look(watch, exchange), TICK);
    let isSent = false;
    let isRead = false;
    try {
      const reply = await exchange.run(async () => {
        if (!this.knowsToken[node] && isLarge(body)) await this.checkToken(node, call, exchange);
        checkSignal(signal);
        isSent = true;
        const response = await this.send(node, call, body, exchange);
        if (response.status === 401) this.knowsToken[node] = false;
        if (!signal.aborted) this.leaders.learn(node, call.path, response);
        return await readReply(call, exchange, response);
      });
      isRead = !call.isLastLine;
      return reply;
    } catch (error: any) {
      if (error instanceof Failed || error instanceof LetheError) throw error;
      if (!signal.aborted) this.knowsToken[node] = false; // it may have been revoked
      const cause = signal.aborted ? "timeout" : error?.cause?.code ?? error?.message;
      const detail = `${this.servers[node]}: ${cause}`;
      if (UNTRUSTED.test(cause)) throw new Failed(problemOf("tls_untrusted", detail), false, 0, true);
      throw new Failed(problemOf("no_reply", detail), isSent && !NOT_SENT.includes(cause));
    } finally {
      clearInterval(watching);
      withdraw();
      if (!isRead) exchange.abort();
    }
  }

  /**
   * Throws the refusal of the token, which a large body could destroy. `fetch` cannot wait for "100 Continue", so this
   * asks with a small request. To ask only after a lost reply would not show that nothing was applied.
   */
  private async checkToken(node: number, large: Call, exchange: Exchange): Promise<void> {
    const given = Object.entries(large.headers ?? {}).filter(([name]) => /^(authorization|lethe-cluster)$/i.test(name));
    const call = { method: "GET", path: "/v1/cluster", headers: Object.fromEntries(given), signal: large.signal };
    const response = await this.send(node, call, undefined, exchange);
    const problem = problemIn(response, await readText(exchange, response));
    if (problem?.status === 401) throw errorOf(problem);
    this.knowsToken[node] = response.status < 500;
  }

  private send(node: number, call: Call, body: string | undefined, exchange: Exchange): Promise<Response> {
    const target = targetOf(call);
    const headers = this.headersOf(call);
    checkHead(target, headers);

    const { signal } = exchange.control;
    const send = this.ownFetch ?? fetch; // a browser refuses `fetch` as the method of another object
    // A redirect would turn a POST into a GET, which succeeds without writing.
    const init: RequestInit = { method: call.method, headers, body, signal, redirect: "manual", ...cacheOption() };
    return send(this.servers[node] + target, init);
  }

  private headersOf(call: Call): Record<string, string> {
    const headers: Record<string, string> = {};
    if (this.token) headers["authorization"] = `Bearer ${this.token}`;
    if (call.body !== undefined) headers["content-type"] = "application/json";
    if (call.isLastLine) headers["accept"] = "application/x-ndjson";
    for (const [name, value] of Object.entries(call.headers ?? {})) {
      demand(/^[\w-]+$/.test(name) && /^[ -~]*$/.test(value), "a header must be printable ASCII");
      headers[name.toLowerCase()] = value;
    }
    return headers;
  }
}
