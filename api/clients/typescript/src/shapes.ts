// SPDX-License-Identifier: Apache-2.0
// What the client returns: plain objects, with the names of the HTTP API. Times are milliseconds since 1970.
// A result can have more members than are listed here. api/openapi.yaml describes all of them.

/** The body of an error (RFC 9457). */
export interface Problem {
  status: number;
  code: string;
  detail: string;
  [member: string]: unknown;
}

/** Results that come in several replies, for `for await`. After an error, the iteration can continue. */
export interface Stream<T> extends AsyncIterableIterator<T> {
  /** Of `history`, after its last message: a `tail` from here has all later messages, edits and deletes. */
  readonly position: string | null;
  /** Of `export` with a Set of users or `ownPrefix`, after its last message: the users who have none. */
  readonly unmatched_from_uids: string[] | null;
  /** Ends the iteration at once, also while it waits. */
  close(): void;
}

/** Includes both ends. */
export interface SeqRange {
  start_seq: number;
  end_seq: number;
}

export interface Message {
  message_seq: number;
  /** 64 bits, in decimal. */
  message_id: string;
  client_msg_no: string;
  from_uid: string;
  timestamp: number;
  /** 1 until the first edit. */
  version: number;
  edited_at?: number;
  expires_at?: number;
  /** Of an answer that is not complete. */
  state?: "open" | "stopped" | "abandoned";
  /** Of an answer. */
  question_seq?: number;
  /** This and the next two come from the route of WuKongIM. */
  topic?: string;
  setting?: number;
  header?: { red_dot: number };
  /** Bytes are a Uint8Array. An integer beyond 2^53 is a bigint. Another inexact number is a JsonNumber. */
  payload: any;
  payload_encoding: "utf8" | "json" | "base64";
}

export interface ExportedMessage extends Message {
  channel: string;
}

export interface FeedMessage extends ExportedMessage {
  slot: number;
  /** Identifies the channel in its slot, also after its name was forgotten. */
  channel_number: number;
}

export interface Sent {
  message_seq: number;
  message_id: string;
  client_msg_no: string;
  timestamp: number;
  /** An earlier attempt has stored the message. */
  duplicate: boolean;
  /** Only in the results of an error: the message was deleted since. */
  is_deleted?: boolean;
}

export interface Edited {
  version: number;
  edited_at: number;
  /** Of the old payload. */
  delete_id: string;
  /** false: the purge is pending. null if an earlier attempt made the edit. */
  purged_everywhere: boolean | null;
}

export interface Deleted {
  /** null if the delete log needs no record of the request. */
  delete_id: string | null;
  ranges: SeqRange[];
  /** The last seq that the channel has had; 0 if it has had none, or is forgotten. */
  last_seq: number;
  deleted_count: number;
  /** Includes the messages of an attempt whose reply was lost. */
  already_deleted_count: number;
  /** false: the purge is pending, also with `erase`. null if `delete_id` is null. */
  purged_everywhere: boolean | null;
  dry_run: boolean;
  /** How the times of the request were read. */
  since_timestamp?: number;
  before_timestamp?: number;
}

export interface DeleteRecord {
  channel: string;
  delete_id: string;
  ranges: SeqRange[];
  deleted_count: number;
  deleted_at: number;
  operator: string;
  reason: string;
}

export interface Confirmation {
  name: string;
  state: "pending" | "confirmed";
}

export interface DeleteStatus {
  delete_id: string;
  replicas: { node: number; state: "pending" | "applied" | "unknown" | "purged"; blocked_by: string[] }[];
  applied_everywhere: boolean;
  purged_everywhere: boolean;
  purged_at: number | null;
  consumers: Confirmation[];
  confirmed_everywhere: boolean | null;
}

export interface Channel {
  channel: string;
  first_seq: number;
  last_seq: number;
  message_count: number;
  bytes: number;
  last_timestamp: number;
  /** Whether a legal hold covers it. */
  held: boolean;
  /** If messages were imported into it. */
  import_position?: { timestamp: number; count: number };
  /** For `ifMatch`. Not in lists. */
  etag?: string;
  /** With `includeFirstMessage`. */
  first_message?: Message;
  /** Only in lists. */
  retention?: ChannelRetention;
}

export interface Counts {
  message_count: number;
  channel_count: number;
  bytes: number;
  /** How the times of the request were read. */
  since_timestamp?: number;
  before_timestamp?: number;
  /** With `ownPrefix`: the part of the counts that is in those channels. */
  own_channels?: { message_count: number; channel_count: number };
  /** With a Set of users or `ownPrefix`: the users who have no such message. */
  unmatched_from_uids?: string[];
}

export interface StartedJob {
  job_id: string;
  /** Shows whom the certificate is for. No node keeps it. */
  salt: string;
  /** As in Counts, when the job began. null: not known. */
  unmatched_from_uids?: string[] | null;
}

export interface Erasure extends StartedJob {
  /** JSON. Store it whole, as text or as a JSON value. */
  certificate: string;
  message_count: number;
  /** No message at all, or none for one of the names. */
  nothing_matched: boolean;
  /** An earlier request with the given salt has begun the erasure. */
  repeated: boolean;
  /** These came after it began, and remain. They may be those of a new account. */
  newer_message_count?: number;
  newer_own_channel_count?: number;
  /** With `ownPrefix`: the `request_id` of their records in the delete log. */
  own_channels_job_id?: string;
}

export interface Job {
  id: string;
  kind: string;
  state: "queued" | "running" | "done" | "failed" | "cancelled" | "held";
  /** 0 to 1. */
  progress: number;
  /** With one of these, the job spares the messages of other times. */
  since_timestamp?: number;
  before_timestamp?: number;
  /** Deleted so far. */
  message_count?: number;
  held_message_count?: number;
  purged_everywhere?: boolean;
  confirmed_everywhere?: boolean | null;
  detail?: string;
}

export interface Retention {
  /** A duration, such as "30d". */
  max_age: string | null;
  max_messages: number | null;
  max_bytes: number | null;
  /** What a dry run would delete. */
  message_count?: number;
}

export interface LimitSource {
  /** The limit, such as "max_age". */
  name: string;
  source: "channel" | "rule";
  /** Its name. */
  rule?: string;
}

export interface LimitsInForce {
  max_age: string | null;
  max_messages: number | null;
  max_bytes: number | null;
  max_idle: string | null;
  sources: LimitSource[];
}

export interface ChannelRetention extends Retention {
  /** Only the channel's own limits apply. */
  override_rules: boolean;
  in_force: LimitsInForce;
  /** Whether a legal hold suspends the limits. Not in lists. */
  held?: boolean;
}

export interface Rule extends Retention {
  name: string;
  channel_type: number | null;
  channel_prefix: string | null;
  max_idle: string | null;
}

export interface Consumer extends Confirmation {
  channel_type: number | null;
  channel_prefix: string | null;
  updated_at: number;
  lag_ms: number;
}

/**
 * - edit: replace the message if you have it.
 * - heartbeat: nothing has happened.
 * - reset: the cluster was restored. Drop all messages, because they come again.
 */
export type TailEvent =
  | { event: "message" | "edit"; message: Message; position: string }
  | { event: "delete"; ranges: SeqRange[]; position: string }
  | { event: "heartbeat" | "reset"; position: string };

/**
 * - text: `text` is all of it so far, and `added` its end, which is new since the last event.
 * - done: the answer is stored. It can have more text than the last event.
 * - gone: the answer was deleted, or has no writer. Drop its text.
 */
export type AnswerEvent =
  | { event: "text"; text: string; added: string }
  | { event: "done"; message: Message }
  | { event: "gone" };

/** A message as plain JSON: bytes are in base64, and a bigint or a JsonNumber is a string. messagesOf restores them. */
export interface CopiedMessage extends Message {
  /** The exact payload, if it has such a number. */
  payload_json?: string;
}

/** All messages of a channel from `first_seq` to `position`. A copy is plain JSON. */
export interface Copy {
  /** Oldest first. Show messagesOf, which hides those that have expired. */
  messages: CopiedMessage[];
  /** The number of messages after `read_seq`, including those that the copy lacks. */
  unread_count: number;
  /** Show "at least". */
  unread_is_lower_bound: boolean;
  read_seq: number;
  /** loadOlder may find more. */
  has_older: boolean;

  // The client keeps these for itself.
  /** null: the next sync reads the channel anew. */
  position: string | null;
  first_seq: number;
  /** How many messages it keeps. null: all. 0: the next sync decides. */
  newest: number | null;
  /** loadOlder has added messages, so new ones displace none. */
  is_scrolled: boolean;
  /** The next sync must ask for `unread_count`. */
  needs_count: boolean;
}

/** Where `sync` keeps a Copy of each channel. A Map is a cache. Both methods may return promises. */
export interface CopyCache {
  get(channel: string): Copy | null | undefined | PromiseLike<Copy | null | undefined>;
  /** Replaces the copy, in one transaction. */
  set(channel: string, copy: Copy): unknown;
}

/**
 * Where `feed` keeps all messages. Ranges include both ends. Any call can be repeated.
 *
 * A method that has not finished when it returns must return a promise. It reports a failure by throwing or rejecting.
 */
export interface Store {
  /** Returns the cursor of the last commit, or null. */
  cursor(): string | null | undefined | PromiseLike<string | null | undefined>;
  /** Stores the message with its slot and channel_number. It replaces one with the same channel and seq. */
  put(message: FeedMessage): unknown;
  /** Removes these messages of the channel. */
  drop(channel: string, startSeq: number, endSeq: number): unknown;
  /** Removes the messages of this slot whose channel_number is in the range. */
  forget(slot: number, startNumber: number, endNumber: number): unknown;
  /** Removes all messages. */
  clear(): unknown;
  /** Saves the changes and the cursor in one transaction. Afterwards no file may have a removed text. */
  commit(cursor: string | null): unknown;
}
