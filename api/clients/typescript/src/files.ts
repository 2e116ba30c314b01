// SPDX-License-Identifier: Apache-2.0
// Files that go with their message. An object store has the encrypted file, and only the payload has its key.
//
// docs/reference/api.md describes the format. `sealFile` and `openFile` need WebCrypto, and hold the whole file in
// memory.
import type { Client } from "./client.js";
import { Incomplete, Invalid, LetheError, Unavailable, demand, problemOf } from "./errors.js";
import { ANY_USER, type CallOptions } from "./options.js";
import { channelMembers, filterMembers, only } from "./parameters.js";
import { type Json, kindOf, toJson } from "./payloads.js";
import { checkSignal } from "./waiting.js";

const HEADER = [0x4c, 0x53, 0x46, 0x31]; // LSF1
const NONCE_SIZE = 12;
const TAG_SIZE = 16;
const MAX_ID_BYTES = 255;
/** File systems limit each part of a path to less than an escaped id can have. */
const FOLDER = /.{1,128}/g;
const DAY = 86_400_000;
/** A restore needs the files of every backup, and the shipped schedules keep one for this long. */
const GRACE = 31 * DAY;
/** In days: weekly full backups, of which one is late. */
const MAX_BACKUP_GAP = 8;
const FILE_ID = /sealed-[0-9a-f]{32}/g;
const OBJECT_NAME = /^(\d{1,3})\/([a-z0-9_/-]+)\/(sealed-[0-9a-f]{32})$/;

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
  /** Returns nothing if there is no such object. A sweep reads only its ledger. */
  get(name: string): Uint8Array | null | undefined | Promise<Uint8Array | null | undefined>;
  /** Creates or replaces an object in one step. A sweep writes only its ledger. */
  put(name: string, data: Uint8Array): unknown;
}

export interface SweepOptions extends CallOptions {
  /** Reads only these channels, and sweeps only their objects. A limited token needs it. */
  prefix?: string;
  /** The time for which you keep backups. With 0, an orphan goes at once. Default: 31 days. */
  grace?: number;
  dryRun?: boolean;
}

/** What a sweep leaves in the store for the next one. It has no name of a channel. */
interface Ledger {
  /** The identity of the cluster whose messages name the objects. */
  cluster: string;
  has_backups: boolean;
  /** The last one that was counted, in days since 1970. Null while full backups have stopped. */
  date: number | null;
  /** How many were counted. */
  days: number;
  /** For the id of each orphan, `days` when it was found. */
  orphans: Record<string, number>;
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
function pathIn(prefix: string, name: string): string {
  const { channel_type, channel_prefix = "" } = filterMembers(prefix);
  const bytes = new TextEncoder().encode(channel_prefix as string);
  demand(bytes.length <= MAX_ID_BYTES, `an id has at most ${MAX_ID_BYTES} bytes`, "bad_channel");

  const escaped = Array.from(bytes, (byte) => {
    const character = String.fromCharCode(byte);
    return /[a-z0-9-]/.test(character) ? character : "_" + hexOf(byte);
  });
  return [channel_type, ...(escaped.join("").match(FOLDER) ?? []), name].join("/");
}

function objectName(channel: string, fileId: string): string {
  channelMembers(channel);
  return pathIn(channel, fileId);
}

/** Returns the channel for which an object was sealed, or null if `sealFile` gives no such name. */
export function channelOfObject(name: string): string | null {
  const found = OBJECT_NAME.exec(name);
  if (!found) return null;
  try {
    const channel = `${found[1]}/${decodeURIComponent(found[2].replace(/\//g, "").replace(/_/g, "%"))}`;
    return name === objectName(channel, found[3]) ? channel : null;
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
  const object = objectName(channel, `sealed-${randomHex(16)}`);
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
 * Removes the sealed objects that no message has named for longer than `grace`, and returns their names.
 *
 * Run it every day. docs/guides/files.md has the rules.
 *
 * Throws Invalid, and removes nothing, with the code "wrong_cluster" unless the store belongs to this cluster,
 * "bad_ledger" if the ledger is damaged, and "no_recent_backup" if orphans wait for full backups that have stopped.
 * If some channels or objects fail, it sweeps the others, and throws Incomplete. Its `problem` has `removed`, and the
 * `failures` by name.
 */
export async function sweepFiles(client: Client, store: ObjectStore, options: SweepOptions = {}): Promise<string[]> {
  only(options, ["prefix", "grace", "dryRun"]);
  const { prefix, grace = GRACE, dryRun, signal } = options;
  demand(typeof grace === "number" && grace >= 0, "'grace' must be 0 or more milliseconds");
  const ledgerName = prefix === undefined ? "sweep.json" : pathIn(prefix, "sweep.json");
  const keepsLedger = "put" in store;

  const cluster = await clusterOf(client, options);
  const saved = keepsLedger ? parseLedger(await store.get(ledgerName), ledgerName) : null;
  if (saved) {
    const advice = `After a restore, remove ${ledgerName} from the store when the old backups are gone`;
    const detail = `the store belongs to the cluster ${saved.cluster}, not to ${cluster.cluster_id}. ${advice}`;
    demand(saved.cluster === cluster.cluster_id, detail, "wrong_cluster");
  }

  const objects = [];
  for await (const { name, storedAt } of store.objects()) {
    demand(Number.isFinite(storedAt), "'storedAt' must be milliseconds since 1970");
    const channel = channelOfObject(name);
    if (channel?.startsWith(prefix ?? "")) objects.push({ name, channel, storedAt });
  }
  if (objects.length === 0) return [];

  const search = new Search(client, new Set(objects.map(({ name }) => idOf(name))), signal);
  await search.run(prefix);
  const isSame = (await clusterOf(client, options)).cluster_id === cluster.cluster_id;
  demand(isSame, "the cluster was replaced during the sweep", "wrong_cluster");

  // Only a message that names an object shows that a store belongs to a cluster. Who gives no grace period need only
  // show that the cluster has all its channels.
  const isHome = saved !== null || search.hasFound;
  for (const channel of new Set(isHome ? [] : objects.map((one) => one.channel))) {
    const isForced = grace === 0 && (await client.channel(channel, { signal })).last_seq > 0;
    const detail = "no message names any object of the store, so it may belong to another cluster. " +
      "If it belongs to this one, send a file, and sweep while its message exists. Once is enough";
    demand(isForced, detail, "wrong_cluster");
  }

  const orphans = objects.filter(({ name }) => search.unnamed.has(idOf(name)));
  const mustWait = grace > 0 && orphans.length > 0;
  demand(keepsLedger || !mustWait, "the store needs 'get' and 'put', so that orphans can age");

  const ledger = nextLedger(saved, cluster);
  const isStalled = mustWait && ledger.date === null;
  const earlier = saved?.orphans ?? {};
  const latest = Date.now() - grace;
  const due = new Map<string, string[]>(); // the names of objects, by channel
  for (const { name, channel, storedAt } of orphans) {
    const fileId = idOf(name);
    const isCertain = search.covers(channel);
    if (!isCertain && !(fileId in earlier)) continue;

    ledger.orphans[fileId] = earlier[fileId] ?? ledger.days;
    const hasWaited = grace === 0 || (!isStalled && (ledger.days - ledger.orphans[fileId]) * DAY > grace);
    if (!isCertain || !hasWaited || storedAt > latest) continue;
    if (!due.has(channel)) due.set(channel, []);
    due.get(channel)!.push(name);
  }

  // The ledger comes last, because a full store has no room for it before. If it is not written, no orphan ages.
  const { removed, failures: later } = await removeObjects(client, store, due, options);
  const failures = { ...search.failures, ...later };
  if (keepsLedger && isHome && !dryRun) {
    try {
      await store.put(ledgerName, new TextEncoder().encode(JSON.stringify(ledger)));
    } catch (error) {
      failures[ledgerName] = String(error);
    }
  }

  const detail = `the cluster has no full backup within ${MAX_BACKUP_GAP} days of this machine's date, so the ` +
    "orphans stay. Make one at least every week. If no backup needs the orphans, sweep with a grace period of 0";
  demand(!isStalled, detail, "no_recent_backup");
  const causes = Object.values(failures);
  if (causes.length === 0) return removed;
  const summary = `${causes.length} channels or objects have failed, the first because: ${causes[0]}`;
  throw new Incomplete({ ...problemOf("sweep_incomplete", summary), removed, failures });
}

function idOf(name: string): string {
  return name.slice(name.lastIndexOf("/") + 1);
}

async function clusterOf(client: Client, { prefix, signal }: SweepOptions): Promise<Json> {
  let cluster: Json = await client.request("GET", "/v1/cluster", { signal });
  if (cluster.cluster_id === null) {
    // The node has not joined yet, and a read takes the client to another.
    await client.channels(prefix, { limit: 1, signal }).next();
    cluster = await client.request("GET", "/v1/cluster", { signal });
  }
  if (cluster.cluster_id === null) throw new Unavailable(problemOf("no_leader", "the node has not joined a cluster"));
  return cluster;
}

function parseLedger(data: Uint8Array | null | undefined, name: string): Ledger | null {
  if (data === null || data === undefined) return null;

  try {
    const ledger: Ledger = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(data));
    const isValid = typeof ledger.cluster === "string" &&
      typeof ledger.has_backups === "boolean" &&
      kindOf(ledger.orphans) === "Object" &&
      (ledger.date === null || Number.isSafeInteger(ledger.date)) &&
      [ledger.days, ...Object.values(ledger.orphans)].every(Number.isSafeInteger);
    if (isValid) return ledger;
  } catch {
    // It is no JSON object, which is the same error.
  }
  const detail = `${name} is damaged. If the store belongs to this cluster, remove that object`;
  throw new Invalid(problemOf("bad_ledger", detail));
}

/**
 * Returns the ledger for this sweep, still without orphans.
 *
 * Only a new backup displaces an old one. So once a cluster has had a full backup, days count only near the last one.
 * That backup also confirms the clock, so a sweep can count several days. Without backups, it counts one at most. A
 * date that falls takes as many back.
 */
function nextLedger(saved: Ledger | null, cluster: Json): Ledger {
  const today = Math.floor(Date.now() / DAY);
  const backup = cluster.last_full_backup;
  const hasBackups = Boolean(backup || saved?.has_backups);
  const isCounting = backup ? Math.abs(today - Math.floor(backup.ended_at / DAY)) <= MAX_BACKUP_GAP : !hasBackups;

  let days = saved?.days ?? 0;
  const most = backup ? MAX_BACKUP_GAP : 1;
  if (isCounting && saved && saved.date !== null) days += Math.max(-most, Math.min(most, today - saved.date));

  return { cluster: cluster.cluster_id, has_backups: hasBackups, date: isCounting ? today : null, days, orphans: {} };
}

/** Returns the text for the failure of one channel. Throws if the sweep cannot go on with the next one. */
async function failureOf(error: unknown, client: Client, signal: AbortSignal | undefined): Promise<string> {
  if (!(error instanceof LetheError)) throw error;
  await client.request("GET", "/v1/cluster", { signal }); // without a cluster, each channel would wait in vain
  return error.message;
}

/** Finds the files that no message names. It reads all channels, because an import can copy messages to another. */
class Search {
  hasFound = false;
  /** By channel. */
  readonly failures: Record<string, string> = {};
  private hasMissedImport = false;

  constructor(
    private readonly client: Client,
    readonly unnamed: Set<string>,
    private readonly signal: AbortSignal | undefined,
  ) {}

  async run(prefix: string | undefined): Promise<void> {
    const selector = prefix === undefined ? { all: true } : { prefix };
    try {
      await this.read(this.client.export(ANY_USER, { ...selector, signal: this.signal }));
    } catch (error) {
      if (!(error instanceof LetheError)) throw error;
      await this.readEachChannel(prefix); // much slower, but it gets past a channel that fails, and reports it
    }
  }

  /** Whether all messages were read that can name an object of this channel: its own, and imported ones. */
  covers(channel: string): boolean {
    return !(channel in this.failures) && !this.hasMissedImport;
  }

  private async readEachChannel(prefix: string | undefined): Promise<void> {
    const { client, signal } = this;
    for await (const state of client.channels(prefix, { signal })) {
      try {
        await this.read(client.history(state.channel, { signal }));
      } catch (error) {
        this.failures[state.channel] = await failureOf(error, client, signal);
        if (state.import_position) this.hasMissedImport = true;
      }
    }
  }

  private async read(messages: AsyncIterable<{ payload: unknown }>): Promise<void> {
    for await (const { payload } of messages) {
      for (const fileId of fileIdsIn(payload)) {
        if (this.unnamed.delete(fileId)) this.hasFound = true;
      }
    }
  }
}

/**
 * A lawsuit can need an old backup. So an object stays if a channel is held that can have named it: its own, or an
 * imported one.
 */
async function removeObjects(client: Client, store: ObjectStore, due: Map<string, string[]>, options: SweepOptions) {
  const { prefix, dryRun, signal } = options;
  const removed: string[] = [];
  const failures: Record<string, string> = {};
  for await (const state of due.size > 0 ? client.channels(prefix, { signal }) : []) {
    if (state.held && state.import_position) return { removed, failures };
  }

  for (const [channel, names] of due) {
    try {
      if ((await client.channel(channel, { signal })).held) continue;
    } catch (error) {
      failures[channel] = await failureOf(error, client, signal);
      continue;
    }

    for (const name of names) {
      checkSignal(signal);
      try {
        if (!dryRun) await store.remove(name);
        removed.push(name);
      } catch (error) {
        failures[name] = String(error);
      }
    }
  }
  return { removed, failures };
}
