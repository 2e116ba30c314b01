// SPDX-License-Identifier: Apache-2.0
// Sends requests to the nodes of a cluster, and repeats them at the next node after a failure.
import { OutcomeUnknown, Unavailable, demand, errorOf } from "./errors.js";
import type { Options, Problem } from "./shapes.js";

const HEARTBEAT = 15; // seconds between the events of an idle stream
const UNKNOWN = [408, 500, 502, 504], NOT_APPLIED = [429, 503, 507, 511]; // the statuses of a failed attempt

/** `wait`: how long the server may hold the request, in seconds. */
interface Request {
  body?: unknown; query?: object; headers?: Record<string, string>; wait?: number; signal?: AbortSignal; attempts?: Attempts;
  asText?: boolean;
}

export const now = () => performance.now() / 1000;

export function seconds(name: string, value: number, lowest = 0.001): number {
  demand(typeof value === "number" && lowest <= value && value <= 86400, `'${name}' must be ${lowest} to 86400 seconds`);
  return value;
}

export function sleep(duration: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = () => { clearTimeout(timer); signal?.removeEventListener("abort", end); resolve(); };
    const timer = setTimeout(end, signal?.aborted ? 0 : Math.max(duration, 0) * 1000);
    signal?.addEventListener("abort", end);
  });
}

/** JSON.stringify alone would turn NaN into null, and a Map, a Blob or nested bytes into an object. */
function encode(body: unknown): string {
  try {
    return JSON.stringify(body, (_, value) => {
      const kind = Object.prototype.toString.call(value).slice(8, -1);
      demand(kind === "Number" ? isFinite(value) : ["String", "Boolean", "Null", "Undefined", "Array", "Object"].includes(kind), "");
      return value;
    });
  } catch { // not the cause of the next error, because its text can quote the payload
    demand(false, "a payload must be a string, bytes or a JSON value", "bad_json");
  }
}

/** One attempt has failed, and another one may succeed. */
export class Failed {
  constructor(readonly problem: Problem, readonly isUnknown = false, readonly retryAfter = 0) {}
}

function decode(text: string): any {
  try {
    return JSON.parse(text);
  } catch { // the reply was cut off, or is the login page of a network
    throw new Failed({ status: 0, code: "no_reply", detail: "the reply is not JSON" }, true);
  }
}

function failureOf({ status, headers }: Response, text: string): unknown {
  const isOurs = headers.get("Content-Type")?.startsWith("application/problem+json"); // and not from a proxy
  const problem = isOurs ? decode(text) : { status, code: "http_error", detail: `HTTP status ${status}` };
  if (status >= 400 && ![...UNKNOWN, ...NOT_APPLIED].includes(status)) return errorOf(problem);
  // A 503 has `ranges` if only a part of a delete was applied. A full disk (507) is not worth waiting for.
  return new Failed(problem, UNKNOWN.includes(status) || "ranges" in problem,
                    status === 507 ? Infinity : Number(headers.get("Retry-After")) || 0);
}

/** The attempts of one call: which node is next, how long to pause, and when to give up. */
export class Attempts {
  node: number;
  isUnknown = false;
  private end?: number;
  private pause = 0.05;

  constructor(private net: Transport, private isWrite = false, private retryKey?: string) { this.node = net.node; }

  progress(): void { [this.end, this.pause] = [undefined, 0.05]; }

  /** Pauses before the next attempt, or throws the error of the call. */
  async failed(failure: unknown, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted) throw signal.reason;
    if (!(failure instanceof Failed)) throw failure;
    this.node = this.net.node = (this.node + 1) % this.net.servers.length;
    this.isUnknown ||= this.isWrite && failure.isUnknown;
    this.end ??= now() + this.net.retryFor;
    const pause = Math.max(failure.retryAfter, this.pause * (1 + Math.random()) / 2);
    this.pause = Math.min(2 * this.pause, 2);
    if (now() + pause < this.end) return sleep(pause, signal);
    throw this.isUnknown ? new OutcomeUnknown(failure.problem, this.retryKey) : new Unavailable(failure.problem);
  }
}

export class Transport {
  readonly servers: string[];
  readonly retryFor: number;
  /** Where the next call begins. */
  node: number;
  #timeout: number;
  #headers: Record<string, string>;

  constructor(servers: string | string[], { token, timeout = 15, retry_for = 30 }: Options) {
    this.servers = (typeof servers === "string" ? servers.split(",") : servers)
      .map((name) => (name.includes("://") ? "" : "http://") + name.trim().replace(/\/+$/, ""));
    demand(this.servers.length > 0 && this.servers.every((name) => /^https?:\/\/[^\s?#]+$/.test(name)),
           "'servers' must be URLs, such as http://localhost:5001");
    demand(!token || /^[!-~]+$/.test(token), "'token' must be ASCII without white space");
    this.#headers = token ? { Authorization: `Bearer ${token}` } : {};
    this.#timeout = seconds("timeout", timeout);
    this.retryFor = seconds("retry_for", retry_for, 0);
    this.node = Math.floor(Math.random() * this.servers.length);
  }

  /** Yields the parts of a successful reply. */
  async *#attempt(node: number, method: string, path: string, body: string | undefined,
                  { query = {}, headers, wait = 0, signal }: Request): AsyncGenerator<string> {
    const search = String(new URLSearchParams(Object.entries(query).filter(([, value]) => value != null)));
    const control = new AbortController(), abort = () => control.abort(), decoder = new TextDecoder();
    const timed = <T>(step: Promise<T>) => { // the time that the caller spends between two parts does not count
      const timer = setTimeout(abort, (this.#timeout + wait) * 1000);
      return step.finally(() => clearTimeout(timer));
    };
    let response: Response, refusal = "";
    if (signal?.aborted) throw signal.reason;
    signal?.addEventListener("abort", abort);
    try {
      response = await timed(fetch(this.servers[node] + path + (search && "?" + search), {
        method, body, signal: control.signal, cache: "no-store", // a browser's cache would keep deleted messages
        redirect: "manual", // a redirect would turn a POST into a GET, which succeeds without writing
        headers: { ...this.#headers, ...headers, ...(body && { "Content-Type": "application/json" }) } }));
      const reader = response.body?.getReader();
      for (let part; reader && !(part = await timed(reader.read())).done;) {
        const text = decoder.decode(part.value, { stream: true });
        if (response.ok) yield text;
        else refusal += text;
      }
    } catch (error: any) {
      const cause = control.signal.aborted ? "timeout" : error.cause?.code ?? error.message;
      throw new Failed({ status: 0, code: "no_reply", detail: `${this.servers[node]}: ${cause}` },
                       !["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "ENETUNREACH"].includes(cause));
    } finally {
      signal?.removeEventListener("abort", abort);
      abort();
    }
    if (!response.ok) throw failureOf(response, refusal);
  }

  /** The request must be safe to repeat. */
  async json(method: string, path: string, request: Request = {}): Promise<any> {
    const { wait = 0, attempts = new Attempts(this, method !== "GET") } = request;
    const body = request.body === undefined ? undefined : encode(request.body);
    const query = { ...request.query, wait: wait > 0 ? `${Math.floor(wait * 1000)}ms` : null };
    for (;;) {
      try {
        let text = "";
        for await (const part of this.#attempt(attempts.node, method, path, body, { ...request, query })) text += part;
        const value = decode(text);
        return request.asText ? text : value;
      } catch (failure) {
        await attempts.failed(failure, request.signal);
      }
    }
  }

  /** Yields the events of one connection. A stream has no regular end, so it ends with Failed. */
  async *events(node: number, path: string, query: object, signal?: AbortSignal): AsyncGenerator<any> {
    const request = { query, signal, wait: HEARTBEAT, headers: { Accept: "application/x-ndjson" } };
    let rest = "";
    for await (const part of this.#attempt(node, "GET", path, undefined, request)) {
      const lines = (rest + part).split("\n");
      rest = lines.pop()!;
      for (const line of lines) if (line) yield decode(line);
    }
    throw new Failed({ status: 0, code: "no_reply", detail: `${this.servers[node]} has ended the stream` });
  }
}
