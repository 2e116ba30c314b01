// SPDX-License-Identifier: Apache-2.0
// Files that go with their message. An object store has the encrypted file, and only the payload has its key.
//
// docs/reference/api.md describes the format. `sealFile` and `openFile` need WebCrypto, and hold the whole file in
// memory.
import type { Client } from "./client.js";
import { Invalid, demand, problemOf } from "./errors.js";
import type { CallOptions } from "./options.js";
import { channelMembers, only } from "./parameters.js";
import { kindOf, toJson } from "./payloads.js";
import { checkSignal } from "./waiting.js";

const HEADER = [0x4c, 0x53, 0x46, 0x31]; // LSF1
const NONCE_SIZE = 12;
const TAG_SIZE = 16;
const DAY = 86_400_000;
const FILE_ID = /sealed-[0-9a-f]{32}/g;
const OBJECT_NAME = /^(\d{1,3})\/((?:[a-z0-9-]|_[0-9a-f]{2})+)\/(sealed-[0-9a-f]{32})$/;

/** Goes into the payload, and nowhere else. */
export interface SealedFile {
  /** The name in the object store. */
  object: string;
  key: string;
  /** Of the file, in bytes. */
  size: number;
}

export interface StoredObject {
  name: string;
  /** In milliseconds since 1970. */
  storedAt: number;
}

export interface ObjectStore {
  objects(): Iterable<StoredObject> | AsyncIterable<StoredObject>;
  remove(name: string): unknown;
}

export interface SweepOptions extends CallOptions {
  /** An object stays for this long after it was stored, because its message may be on its way. Default: a day. */
  grace?: number;
  dryRun?: boolean;
}

function webCrypto(): Crypto {
  const detail = "files need WebCrypto: use HTTPS in a browser, and --experimental-global-webcrypto in Node 18";
  demand(globalThis.crypto?.subtle, detail, "no_crypto");
  return globalThis.crypto;
}

function hexOf(byte: number): string {
  return byte.toString(16).padStart(2, "0");
}

function randomHex(size: number): string {
  return Array.from(webCrypto().getRandomValues(new Uint8Array(size)), hexOf).join("");
}

function keyOf(hex: string): Promise<CryptoKey> {
  const bytes = Uint8Array.from(hex.match(/../g)!, (pair) => parseInt(pair, 16));
  return webCrypto().subtle.importKey("raw", bytes, "AES-GCM", false, ["encrypt", "decrypt"]);
}

function cipherOf(nonce: BufferSource): AesGcmParams {
  return { name: "AES-GCM", iv: nonce, additionalData: Uint8Array.from(HEADER) };
}

/** Returns a path that needs no escapes in a URL, and that no file system confuses with another. */
function folderOf(channel: string): string {
  const { channel_type, channel_id } = channelMembers(channel);
  const escaped = Array.from(new TextEncoder().encode(channel_id), (byte) => {
    const character = String.fromCharCode(byte);
    return /[a-z0-9-]/.test(character) ? character : "_" + hexOf(byte);
  });
  return `${channel_type}/${escaped.join("")}`;
}

/** Returns the channel for which an object was sealed, or null if `sealFile` gives no such name. */
export function channelOfObject(name: string): string | null {
  const found = OBJECT_NAME.exec(name);
  if (!found) return null;
  try {
    const channel = `${found[1]}/${decodeURIComponent(found[2].replace(/_/g, "%"))}`;
    return name === `${folderOf(channel)}/${found[3]}` ? channel : null;
  } catch (error) {
    if (error instanceof URIError || error instanceof Invalid) return null;
    throw error;
  }
}

/**
 * Encrypts a file with a new key. Store `sealed` as `file.object`, and then send `file` in a payload.
 *
 * The file is for this channel alone. To forward it to another one, seal it again.
 */
export async function sealFile(
  channel: string,
  content: BufferSource,
): Promise<{ file: SealedFile; sealed: Uint8Array }> {
  const object = `${folderOf(channel)}/sealed-${randomHex(16)}`;
  const key = randomHex(32);
  const nonce = webCrypto().getRandomValues(new Uint8Array(NONCE_SIZE));
  const encrypted = await webCrypto().subtle.encrypt(cipherOf(nonce), await keyOf(key), content);
  const sealed = new Uint8Array(HEADER.length + NONCE_SIZE + encrypted.byteLength);
  sealed.set([...HEADER, ...nonce]);
  sealed.set(new Uint8Array(encrypted), HEADER.length + NONCE_SIZE);
  return { file: { object, key, size: content.byteLength }, sealed };
}

/** Returns the content. Throws Invalid, with the code "bad_file", if the object is damaged or has another key. */
export async function openFile(file: SealedFile, sealed: Uint8Array | ArrayBuffer): Promise<Uint8Array> {
  demand(typeof file?.key === "string" && /^[0-9a-f]{64}$/.test(file.key), "'key' must be 64 hex digits", "bad_file");
  const bytes = new Uint8Array(sealed);
  const start = HEADER.length + NONCE_SIZE;
  const hasHeader = HEADER.every((byte, at) => bytes[at] === byte);
  demand(hasHeader && bytes.length >= start + TAG_SIZE, "the object is not sealed", "bad_file");
  const cipher = cipherOf(bytes.subarray(HEADER.length, start));
  const key = await keyOf(file.key);
  try {
    return new Uint8Array(await webCrypto().subtle.decrypt(cipher, key, bytes.subarray(start)));
  } catch {
    throw new Invalid(problemOf("bad_file", "the object is damaged, or has another key"));
  }
}

/** Finds them at any place in JSON, text or bytes. */
function fileIdsIn(payload: unknown): string[] {
  const text = kindOf(payload) === "Uint8Array" ? new TextDecoder().decode(payload as Uint8Array) : toJson(payload);
  return text.match(FILE_ID) ?? [];
}

/**
 * Removes the sealed objects that no message of their channel names, and returns their names.
 *
 * It reads the channels that have objects. After an error, it has removed nothing of the channel that it was reading.
 */
export async function sweepFiles(client: Client, store: ObjectStore, options: SweepOptions = {}): Promise<string[]> {
  only(options, ["grace", "dryRun"]);
  const { grace = DAY, dryRun, signal } = options;
  demand(typeof grace === "number" && grace >= 0, "'grace' must be 0 or more milliseconds");
  const latest = Date.now() - grace;
  const channels = new Map<string, Map<string, string>>(); // the names of the objects, by channel and id
  for await (const { name, storedAt } of store.objects()) {
    demand(Number.isFinite(storedAt), "'storedAt' must be milliseconds since 1970");
    const channel = channelOfObject(name);
    if (channel === null || storedAt > latest) continue;
    if (!channels.has(channel)) channels.set(channel, new Map());
    channels.get(channel)!.set(name.slice(name.lastIndexOf("/") + 1), name);
  }
  const removed = [];
  for (const [channel, orphans] of channels) {
    for await (const message of client.history(channel, { signal })) {
      for (const id of fileIdsIn(message.payload)) orphans.delete(id);
      if (orphans.size === 0) break;
    }
    for (const name of orphans.values()) {
      checkSignal(signal);
      if (!dryRun) await store.remove(name);
      removed.push(name);
    }
  }
  return removed;
}
