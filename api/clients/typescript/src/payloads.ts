// SPDX-License-Identifier: Apache-2.0
// JSON and payloads. A value comes back as it was sent, or it is refused.
import { Invalid, demand, problemOf } from "./errors.js";

/** A decoded reply, or a part of one. */
export type Json = any;

const MAX_DEPTH = 100; // above the limit of the server; it ends a cycle
const MAX_DIGITS = 600; // BigInt is slow for longer numbers
const NUMBER = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;
/** Finds each number that has an exponent, or more digits than a double always holds. It can also match in a string. */
const MAY_BE_ROUNDED = /(?:^|[:,[])\s*-?\d(?:[\d.]{15}|[\d.]*[eE])/;
/** No node accepts a larger body. It may close the connection while one is written, and then its refusal is lost. */
const MAX_BODY_BYTES = 8 << 20;
const MARK = "\ud800"; // no string of a reply has a lone surrogate

/** A JSON number that neither a number nor a bigint can hold, such as 1e999. It is sent with all its digits. */
export class JsonNumber {
  constructor(readonly text: string) {
    demand(NUMBER.test(text), "a JsonNumber must be the text of a JSON number", "bad_json");
  }

  valueOf(): number {
    return Number(this.text);
  }

  toString(): string {
    return this.text;
  }

  toJSON(): string {
    return this.text;
  }
}

/** The name of a built-in type, also for a value of another frame. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

export function hasLoneSurrogate(text: string): boolean {
  return /[\ud800-\udfff]/u.test(text); // with the flag u, a pair is one character outside this range
}

/** Throws the refusal that a node would send. size: the body has at least so many bytes. */
function checkSize(size: number): void {
  if (size <= MAX_BODY_BYTES) return;
  throw new Invalid(problemOf("too_large", `no node accepts a body of more than ${MAX_BODY_BYTES} bytes`, 413));
}

/** Returns the same text for two numbers that have the same magnitude. */
function normalized(text: string): string {
  const [, , whole = "", fraction = "", exponent = "0"] = NUMBER.exec(text) ?? [];
  const digits = (whole + fraction).replace(/^0+/, "");
  let end = digits.length;
  while (digits[end - 1] === "0") end--;
  return end === 0 ? "0" : `${digits.slice(0, end)}e${Number(exponent) - fraction.length + digits.length - end}`;
}

function numberOf(text: string): number | bigint | JsonNumber {
  const number = Number(text);
  if (!/^-?\d+$/.test(text)) return normalized(String(number)) === normalized(text) ? number : new JsonNumber(text);
  if (Number.isSafeInteger(number)) return number;
  return text.length <= MAX_DIGITS ? BigInt(text) : new JsonNumber(text);
}

/** Returns the index after the string that begins at `start`. */
function endOfString(text: string, start: number): number {
  let at = start + 1;
  while (at < text.length && text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
  return at + 1;
}

/** Unlike JSON.parse, it rounds no number. Throws an error if the text is not JSON. */
export function fromJson(text: string): Json {
  if (!MAY_BE_ROUNDED.test(text)) return JSON.parse(text);

  const tokens = /"|-?\d[\d.eE+-]*/g;
  let marked = "";
  let copied = 0;
  for (let token = tokens.exec(text); token; token = tokens.exec(text)) {
    if (token[0] === '"') {
      tokens.lastIndex = endOfString(text, token.index);
    } else if (typeof numberOf(token[0]) !== "number") {
      marked += text.slice(copied, token.index) + JSON.stringify(MARK + token[0]);
      copied = tokens.lastIndex;
    }
  }
  if (copied === 0) return JSON.parse(text);
  return JSON.parse(marked + text.slice(copied), (_, value) => {
    const isMarked = typeof value === "string" && value[0] === MARK && NUMBER.test(value.slice(1));
    return isMarked ? numberOf(value.slice(1)) : value;
  });
}

function numberText(value: number): string {
  demand(Number.isFinite(value), "a number must be finite: JSON has no NaN and no infinity", "bad_json");
  if (Object.is(value, -0)) return "-0";
  return Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : String(value); // not a bigint later
}

/** Stops as soon as the text is too large, which can be long before it exceeds the longest string. */
function joined<T>(items: Iterable<T>, textOf: (item: T) => string): string {
  let text = "";
  for (const item of items) {
    text += (text && ",") + textOf(item);
    checkSize(text.length);
  }
  return text;
}

/** Returns the body of a request. */
export function bodyOf(value: unknown): string {
  const text = toJson(value);
  if (3 * text.length > MAX_BODY_BYTES) checkSize(new TextEncoder().encode(text).length);
  return text;
}

/**
 * Unlike JSON.stringify, it refuses all that would come back changed, and all that is too large for a request.
 * Its errors do not quote the value.
 */
export function toJson(value: unknown, depth = 0): string {
  demand(depth <= MAX_DEPTH, "a payload must not contain itself, or be nested this deeply", "bad_json");
  if (typeof value === "string") {
    checkSize(value.length);
    const detail = "a text must not have half of a character (a lone surrogate), such as an emoji that was cut in two";
    demand(!hasLoneSurrogate(value), detail, "bad_json");
    return JSON.stringify(value);
  }
  if (typeof value === "number") return numberText(value);
  if (value === null || typeof value === "boolean" || typeof value === "bigint") return String(value);
  if (value instanceof JsonNumber) return value.text;
  if (Array.isArray(value)) return `[${joined(value, (item) => toJson(item, depth + 1))}]`;
  const kind = kindOf(value);
  demand(kind === "Object", `a payload must be a string, bytes or a JSON value, and JSON has no ${kind}`, "bad_json");
  const object = value as Record<string, unknown>;
  if (typeof object.toJSON === "function") return toJson(object.toJSON(), depth + 1);
  const members = Object.entries(object).filter(([, item]) => item !== undefined);
  return `{${joined(members, ([key, item]) => `${toJson(key)}:${toJson(item, depth + 1)}`)}}`;
}

/** Returns the value with a string in place of each bigint and JsonNumber; the same value if it has none. */
export function withPlainNumbers(value: unknown): unknown {
  if (typeof value === "bigint" || value instanceof JsonNumber) return String(value);
  if (value === null || typeof value !== "object") return value;
  const entries = Object.entries(value);
  const plain = entries.map(([key, item]) => [key, withPlainNumbers(item)] as const);
  if (plain.every(([, item], at) => item === entries[at][1])) return value;
  return Array.isArray(value) ? plain.map(([, item]) => item) : Object.fromEntries(plain);
}

function bytesOf(payload: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(payload)) return new Uint8Array(payload.buffer, payload.byteOffset, payload.byteLength);
  return kindOf(payload) === "ArrayBuffer" ? new Uint8Array(payload as ArrayBuffer) : undefined;
}

/** Returns the members of a request that carry the payload. */
export function payloadMembers(payload: unknown): object {
  demand(payload !== undefined, "a message must have a 'payload'");
  const bytes = bytesOf(payload);
  if (!bytes) return { payload, payload_encoding: typeof payload === "string" ? "utf8" : "json" };
  checkSize(bytes.length);
  const binary = Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
  return { payload: btoa(binary), payload_encoding: "base64" };
}

/** Turns a message of a reply or of a copy into a Message. */
export function messageOf(item: Json): Json {
  const message = Object.assign({ version: 1 }, item); // faster than a spread
  if (message.payload_encoding === "base64") {
    message.payload = Uint8Array.from(atob(message.payload), (character) => character.charCodeAt(0));
  } else if (message.payload_json !== undefined) {
    message.payload = fromJson(message.payload_json);
    delete message.payload_json;
  }
  return message;
}
