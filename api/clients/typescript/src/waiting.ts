// SPDX-License-Identifier: Apache-2.0
// Pauses, aborts and turns.

const abortCallbacks = new WeakMap<AbortSignal, Set<() => void>>();
const turns = new WeakMap<object, Map<string, Promise<void>>>();

/** Milliseconds that do not jump with the clock. */
export function now(): number {
  return typeof performance === "undefined" ? Date.now() : performance.now();
}

export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason ?? Object.assign(new Error("aborted"), { name: "AbortError" });
}

/**
 * Calls `callback` when the signal aborts, and returns a function that withdraws it.
 * All calls share one listener, because Node warns if a signal has more than ten.
 */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (!signal) return () => {};
  if (signal.aborted) callback();
  const callbacks = abortCallbacks.get(signal) ?? new Set();
  if (!abortCallbacks.has(signal)) {
    abortCallbacks.set(signal, callbacks);
    signal.addEventListener("abort", () => callbacks.forEach((each) => each()), { once: true });
  }
  callbacks.add(callback);
  return () => callbacks.delete(callback);
}

/** Waits for the promise, for at most `timeout` milliseconds. Throws the reason of the signal if that aborts first. */
export async function waitFor(promise: Promise<void>, signal?: AbortSignal, timeout?: number): Promise<void> {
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

export function sleep(duration: number, signal?: AbortSignal): Promise<void> {
  return waitFor(new Promise(() => {}), signal, duration);
}

/** Runs `work` when no other work for this owner and key is running. */
export async function inTurn<T>(owner: object, key: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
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
