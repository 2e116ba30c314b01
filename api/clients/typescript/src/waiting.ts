// SPDX-License-Identifier: Apache-2.0
// Pauses, aborts and turns.

/** The signal of a stream. It takes much less CPU time than an AbortController of Node.js. */
export class Stop {
  aborted = false;
  readonly reason = undefined;
  readonly callbacks = new Set<() => void>();

  abort(): void {
    if (this.aborted) return;
    this.aborted = true;
    this.callbacks.forEach((each) => each());
  }
}

export type Signal = AbortSignal | Stop;

const abortCallbacks = new WeakMap<AbortSignal, Set<() => void>>();
const turns = new WeakMap<object, Map<string, Promise<void>>>();

/** Milliseconds that do not jump with the clock. */
export function now(): number {
  return typeof performance === "undefined" ? Date.now() : performance.now();
}

export function checkSignal(signal: Signal | undefined): void {
  if (signal?.aborted) throw signal.reason ?? Object.assign(new Error("aborted"), { name: "AbortError" });
}

/** All calls share one listener, because Node warns if a signal has more than ten. */
function callbacksOf(signal: AbortSignal): Set<() => void> {
  const callbacks = abortCallbacks.get(signal) ?? new Set();
  if (!abortCallbacks.has(signal)) {
    abortCallbacks.set(signal, callbacks);
    signal.addEventListener("abort", () => callbacks.forEach((each) => each()), { once: true });
  }
  return callbacks;
}

/** Calls `callback` when the signal aborts, and returns a function that withdraws it. */
export function onAbort(signal: Signal | undefined, callback: () => void): () => void {
  if (!signal) return () => {};
  if (signal.aborted) callback();
  const callbacks = signal instanceof Stop ? signal.callbacks : callbacksOf(signal);
  callbacks.add(callback);
  return () => callbacks.delete(callback);
}

/** Waits for the promise, for at most `timeout` milliseconds. Throws the reason of the signal if that aborts first. */
export async function waitFor(promise: Promise<void>, signal?: Signal, timeout?: number): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  let withdraw = () => {};
  await new Promise<void>((resolve) => {
    if (timeout !== undefined) timer = setTimeout(resolve, Math.max(timeout, 0));
    withdraw = onAbort(signal, resolve);
    promise.then(resolve);
  });
  clearTimeout(timer);
  withdraw();
  checkSignal(signal);
}

/** Settles as the promise does. Rejects at once if the signal aborts first. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const withdraw = onAbort(signal, () => reject(signal.reason));
    promise.then(resolve, reject).then(withdraw);
  });
}

export function sleep(duration: number, signal?: Signal): Promise<void> {
  return waitFor(new Promise(() => {}), signal, duration);
}

/** Runs `work` when no other work for this owner and key is running. */
export async function inTurn<T>(owner: object, key: string, work: () => Promise<T>, signal?: Signal): Promise<T> {
  const running = turns.get(owner) ?? new Map<string, Promise<void>>();
  turns.set(owner, running);
  for (let other = running.get(key); other; other = running.get(key)) await waitFor(other, signal);
  let end = () => {};
  running.set(key, new Promise((resolve) => (end = resolve)));
  try {
    return await work();
  } finally {
    running.delete(key);
    end();
  }
}
