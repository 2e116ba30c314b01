// SPDX-License-Identifier: Apache-2.0
// What the client takes and returns: plain objects, with the names of the HTTP API. Times are milliseconds since 1970.

export interface Options {
  token?: string;
  /** Seconds for which a node may be silent. Default: 15. */
  timeout?: number;
  /** Seconds for which a call tries again after its first failure. Default: 30. */
  retry_for?: number;
}

/** The body of an error (RFC 9457). */
export interface Problem { status: number; code: string; detail: string; [member: string]: unknown }

export interface NewMessage {
  /** A string, bytes (an ArrayBuffer or a view of one) or any JSON value; at most 1 MiB. */
  payload: unknown;
  from_uid: string;
  /** The retry key. Default: a random one. */
  client_msg_no?: string;
  /** Seconds until the message is deleted. */
  ttl?: number;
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
  /** Bytes are a Uint8Array. As in JSON.parse, a number above 2^53 is rounded, so send 64-bit ids as strings. */
  payload: any;
  payload_encoding: "utf8" | "json" | "base64";
}

/** `channel_number` identifies the channel in its slot, also after its name was forgotten. */
export interface FeedMessage extends Message { channel: string; slot: number; channel_number: number }

/** `duplicate`: an earlier attempt has stored the message. `deleted`: and the message was deleted since. */
export interface Sent {
  message_seq: number; message_id: string; client_msg_no: string; timestamp: number; duplicate: boolean; deleted?: boolean;
}

/** `delete_id` is that of the old payload. */
export interface Edited { version: number; edited_at: number; delete_id: string }

/** `erase` removes the bytes from all files now, not within a day. `reason` and `operator` stay in the delete log, so
 * put no personal data there. */
export interface DeleteOptions { erase?: boolean; reason?: string; operator?: string }

/** `delete_id` is null if nothing was left to delete. `already_deleted` includes the messages of an attempt whose reply
 * was lost. */
export interface Deleted { delete_id: string | null; deleted_count: number; already_deleted: number }

export interface Channel { channel: string; last_seq: number; message_count: number; last_timestamp: number }

/** Both ends are inclusive. */
export interface Range { start_seq: number; end_seq: number }

/** edit: replace the message if you have it. reset: the cluster was restored; drop all messages, because they come again. */
export type Event =
  | { event: "message" | "edit"; message: Message; position: string }
  | { event: "delete"; ranges: Range[]; position: string }
  | { event: "reset"; position: null };

/** Keep the text of `certificate` unchanged for `lethectl certificate verify`. `salt` shows whom it is for. */
export interface Erasure { job_id: string; certificate: string; salt: string }

/** The newest messages of a channel. A copy is plain JSON, so a binary payload is in base64 here. */
export interface Copy {
  /** Oldest first. */
  messages: Message[];
  /** The number of messages after `read_seq`, including those that the copy lacks. */
  unread: number;
  read_seq: number;
  /** The channel may have messages before these. */
  has_older: boolean;
  newest: number;
  position: string | null;
}

/** Where `sync` keeps a Copy of each channel. A Map is a cache. Both methods may return promises. */
export interface Cache {
  get(channel: string): Copy | null | undefined | Promise<Copy | null | undefined>;
  set(channel: string, copy: Copy): unknown;
}

/** Where `feed` keeps all messages. Ranges include both ends. Any call can be repeated, and may return a promise. */
export interface Store {
  /** Returns the cursor of the last commit, or null. */
  cursor(): string | null | undefined | Promise<string | null | undefined>;
  /** Stores the message with its slot and channel_number. It replaces one with the same channel and seq. */
  put(message: FeedMessage): unknown;
  /** Removes these messages of the channel. */
  drop(channel: string, start_seq: number, end_seq: number): unknown;
  /** Removes the messages of this slot whose channel_number is in the range. */
  forget(slot: number, start_number: number, end_number: number): unknown;
  /** Removes all messages. */
  clear(): unknown;
  /** Saves the changes and the cursor in one transaction. Afterwards no file may have a removed text. */
  commit(cursor: string | null): unknown;
}
