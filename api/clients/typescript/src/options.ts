// SPDX-License-Identifier: Apache-2.0
// What the client takes. Durations are in milliseconds. An unknown option is an error.
import type { Sent } from "./shapes.js";

export interface ClientOptions {
  token?: string;
  /** How long a node may be silent. Default: 15,000. */
  timeout?: number;
  /** How long a call tries again after its first failure. Default: 30,000. */
  retryFor?: number;
  /** Your own `fetch`, for example with a proxy or with tracing. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
  /** Gets a line for each retry. `console` is a logger. */
  logger?: { info(text: string): void };
}

export interface CallOptions {
  /**
   * Ends the call at once. It then throws the reason of the signal, or OutcomeUnknown if a write may have been applied.
   * A tail or a watch ends without an error.
   */
  signal?: AbortSignal;
}

/** A Date, milliseconds since 1970, or a string such as "2026-01-31" (a day in UTC) or "2026-01-31T09:30Z". */
export type Time = Date | number | string;

/** Milliseconds, or a string with a unit, such as "30d". */
export type Duration = number | string;

export interface NewMessage {
  /** A string, bytes (an ArrayBuffer or a view of one) or a JSON value, also with a bigint; at most 1 MiB. */
  payload: unknown;
  fromUid: string;
  /** The retry key. Default: a random one. If its message was deleted, the call throws AlreadyDeleted. */
  clientMsgNo?: string;
  /** The message is deleted after this time, which must be whole seconds. */
  ttl?: Duration;
  /** The original time of the message. */
  timestamp?: Date | number;
}

export interface AddressedMessage extends NewMessage {
  channel: string;
}

export interface SendManyOptions extends CallOptions {
  /** The retry key of the whole call. Default: a random one. */
  clientMsgNo?: string;
}

export interface BatchOptions extends SendManyOptions {
  /** Throws Conflict if the channel has another `etag`. */
  ifMatch?: string;
  /** Throws Conflict if the channel has no message. */
  unlessEmpty?: boolean;
}

export interface SendOptions extends BatchOptions, Omit<NewMessage, "payload"> {
  /** Throws Conflict if the channel has another last seq. */
  expectedLastSeq?: number;
}

export interface LogOptions extends CallOptions {
  /** Stays in the delete log, so put no personal data there. */
  reason?: string;
  /** Stays in the delete log, so put no personal data there. */
  operator?: string;
}

export interface IdOptions extends CallOptions {
  /**
   * Only a message of this sender. One of the last day is then found without a scan. If it is present but undefined, it
   * is refused.
   */
  fromUid?: string;
  /** Only a message from before this time, where the scan begins. */
  sentBefore?: Time;
}

export interface EditOptions extends LogOptions {
  expectedVersion: number;
  /** The nodes remove the old payload from all files now, not within a day. */
  erase?: boolean;
}

export interface DeleteOptions extends LogOptions {
  /** The nodes remove the messages from all files now, not within a day. */
  erase?: boolean;
  /** Returns the same result, and deletes nothing. */
  dryRun?: boolean;
  /** Throws Conflict if the channel has another `etag`. */
  ifMatch?: string;
}

export interface RangeOptions extends DeleteOptions {
  /** A range that ends after the last message is not refused, but ends there. */
  clamp?: boolean;
}

export interface SinceOptions extends DeleteOptions {
  /** The messages from this time on stay. If it is present but undefined, it is refused. */
  before?: Time;
}

export interface ClearOptions extends DeleteOptions {
  /** This many of the newest messages stay. Default: 0. If it is present but undefined, it is refused. */
  keep?: number;
}

export interface ListOptions extends CallOptions {
  /** Default: all. */
  limit?: number;
}

export interface HistoryOptions extends ListOptions {
  /** In place of all other options, up to 1,000 seqs. Those of their messages that exist are returned. */
  seqs?: Iterable<number>;
  afterSeq?: number;
  beforeSeq?: number;
  since?: Time;
  until?: Time;
  newestFirst?: boolean;
}

/** Give either `channels` or `prefix`. */
export interface SearchOptions extends ListOptions {
  /** Up to 1,024. */
  channels?: readonly string[];
  /** It needs a part of the id. */
  prefix?: string;
  fromUid?: string;
  /** Looks only in this member of JSON payloads. */
  payloadMember?: string;
  since?: Time;
  before?: Time;
}

export interface ChannelsOptions extends ListOptions {
  /** The channel with the latest message comes first. It needs a prefix with a part of the id. */
  recent?: boolean;
  /** false leaves out the channels that have no message now. It needs a prefix with a part of the id. */
  includeEmpty?: boolean;
  /** Each channel that is not empty has its `first_message`. */
  includeFirstMessage?: boolean;
}

export interface DeletesOptions extends ListOptions {
  prefix?: string;
  since?: Time;
  until?: Time;
  operator?: string;
  reason?: string;
  /** Also expiries and edits. By default, they are listed only with `operator` or `reason`. */
  includeAutomatic?: boolean;
}

export interface JobsOptions extends ListOptions {
  /** That of a Job, or "open". */
  state?: string;
}

export interface TailOptions extends CallOptions {
  afterSeq?: number;
  position?: string | null;
  /** After this time without an event, the tail yields a heartbeat. Default: 15,000. */
  heartbeat?: number;
}

export interface AnswerOptions extends CallOptions {
  fromUid: string;
  /** Names the answer. Default: "answer-SEQ". If that is stored, `streamAnswer` returns it as a `duplicate`. */
  clientMsgNo?: string;
}

export interface StreamAnswerOptions extends AnswerOptions {
  /** Makes the final payload from the whole text. Default: the text itself. */
  payload?: (text: string) => unknown;
  /** The answer is deleted this long after its writer has died, in whole seconds. Default: 60,000. */
  ttl?: number;
  /** As in `send`. */
  timestamp?: NewMessage["timestamp"];
  /** Gets the open message, before the first piece is taken. */
  onBegin?: (sent: Sent) => unknown;
}

export interface FollowAnswerOptions extends AnswerOptions {
  /** An answer that has not begun after this time is "gone". Default: 15,000. */
  wait?: number;
  /** After this time without an event, the text comes again. Default: 15,000. */
  heartbeat?: number;
}

export interface CopyOptions extends CallOptions {
  /**
   * The copy keeps at least this many of the newest messages. By default a new copy keeps all, and an existing one as
   * many as before. Only `trim` makes a copy smaller.
   */
  newest?: number;
}

export interface SyncOptions extends CopyOptions {
  /** If nothing has changed, the call waits this long for a change. Default: 0. */
  wait?: number;
}

export interface WatchOptions extends CopyOptions {
  /** After this time without a change, the watch yields an empty list. Default: 15,000. */
  heartbeat?: number;
}

export interface LoadOlderOptions extends CallOptions {
  /** Default: 50. */
  limit?: number;
}

export interface FeedOptions extends CallOptions {
  prefix?: string;
}

export interface StateOptions<State> extends CallOptions {
  /** The call returns when this state is reached, or after `wait`. Check the result. */
  waitFor?: State;
  /** Default: 30,000. */
  wait?: number;
}

export interface CertificateOptions extends CallOptions {
  /** The call throws Conflict if the messages are not purged after this time. Default: 0. */
  wait?: number;
}

/** Selects messages whoever has sent them. */
export const ANY_USER: unique symbol = Symbol.for("lethe.anyUser");

/** One user, up to 1,000, or any. JSON has no Set and no symbol, so a value from a request selects at most one user. */
export type Users = string | ReadonlySet<string> | typeof ANY_USER;

/**
 * Selects the messages that meet all conditions. A condition that is present but undefined is refused, so that a
 * missing value cannot select more than was meant. A token for a prefix must give `channel` or `prefix`.
 */
export interface Selector extends CallOptions {
  channel?: string;
  prefix?: string;
  /** The messages from this time on. */
  since?: Time;
  before?: Time;
  /** Every message of the cluster. It must be true for ANY_USER without a condition, and only then. */
  all?: boolean;
}

export interface OwnChannels {
  /** Such as "2/customers/ann/". It adds all that anyone wrote in these channels of one user. */
  ownPrefix?: string;
  /** Accepts an `ownPrefix` that does not have the user's name between "/" or ":". */
  forcePrefix?: boolean;
}

export interface JobOptions extends Selector, LogOptions {
  /** Refuses later messages of the user. */
  block?: boolean;
  /** Also removes the selected channels that are then empty, with their names. */
  forgetChannels?: boolean;
}

export interface StartDeleteOptions extends JobOptions {
  /** The nodes remove the messages from all files now, not within a day. */
  erase?: boolean;
}

export interface EraseOptions extends Omit<JobOptions, "since" | "before">, OwnChannels {
  /** 32 random hex digits, new for each erasure. Store it first: after a crash, only it leads to the proof. */
  salt?: string;
  /** `salt` was made for this request, so messages that came after its erasure began are no failure. */
  resume?: boolean;
  /** By default an hour, or less if only consumers that have stopped are missing. */
  wait?: number;
}

export interface DryRunOptions extends CallOptions {
  /** Counts the messages that would be deleted now, and changes nothing. */
  dryRun?: boolean;
}

export interface LimitOptions extends DryRunOptions {
  maxAge?: Duration;
  maxMessages?: number;
  maxBytes?: number;
}

export interface RetentionOptions extends LimitOptions {
  /**
   * true: no rule applies to the channel, so without a limit it is kept for ever. If the channel overrides the rules
   * now, the call must give true or false, and otherwise throws Conflict.
   */
  overrideRules?: boolean;
}

export interface RuleOptions extends LimitOptions {
  prefix?: string;
  /** The rule is for all channels. */
  all?: boolean;
  /** This long after its last message, all messages of a channel are deleted. */
  maxIdle?: Duration;
}

export interface RequestOptions extends CallOptions {
  /** A JSON value. */
  body?: unknown;
  query?: Record<string, string | number | boolean | undefined>;
  headers?: Record<string, string>;
  /**
   * Whether the request may be sent again after an attempt that may have been applied. By default, only GET, HEAD and
   * PUT are; the others then throw OutcomeUnknown.
   */
  repeatable?: boolean;
  /** How long the node may be silent, in addition to the timeout. */
  wait?: number;
}
