// SPDX-License-Identifier: Apache-2.0
// Checks the arguments of calls, and turns them into parts of requests.
import { demand } from "./errors.js";
import {
  ANY_USER,
  type Duration,
  type IdOptions,
  type OwnChannels,
  type Selector,
  type Time,
  type Users,
} from "./options.js";
import { type Json, hasLoneSurrogate, kindOf } from "./payloads.js";

export type Members = Record<string, unknown>;

const DAY = 86_400_000;
const MAX_ID_BYTES = 255;
const NOT_IN_PATHS = ["", ".", ".."];
const BAD_CHANNEL =
  "a channel is TYPE/ID, such as 2/room-1: TYPE is 0 to 255, and ID has 1 to 255 bytes, has no control " +
  "character, and is not '.' or '..'";

export const PLACE = ["channel", "prefix", "all"] as const;
export const SELECTOR = [...PLACE, "since", "before"] as const;
export const OWN = ["ownPrefix", "forcePrefix"] as const;

/** Refuses unknown options. A misspelt `dryRun` would otherwise delete. */
export function only<T extends object>(options: T, names: readonly (keyof T & string)[]): void {
  demand(typeof options === "object" && options !== null, "the options must be an object");
  for (const name of Object.keys(options)) {
    const isKnown = name === "signal" || (names as readonly string[]).includes(name);
    demand(isKnown, `unknown option '${name}': the options are ${[...names, "signal"].join(", ")}`);
  }
}

function isName(text: unknown): text is string {
  return typeof text === "string" && !/[\x00-\x1f\x7f]/.test(text) && !hasLoneSurrogate(text);
}

function bytesIn(text: string): number {
  return encodeURIComponent(text).replace(/%../g, "x").length;
}

function split(name: unknown): [number, string] {
  const found = isName(name) && /^(0|[1-9]\d{0,2})\/([^]*)$/.exec(name);
  demand(found && Number(found[1]) <= 255 && bytesIn(found[2]) <= MAX_ID_BYTES, BAD_CHANNEL, "bad_channel");
  return [Number(found[1]), found[2]];
}

export function channelMembers(channel: unknown): { channel_type: number; channel_id: string } {
  const [type, id] = split(channel);
  demand(!NOT_IN_PATHS.includes(id), BAD_CHANNEL, "bad_channel");
  return { channel_type: type, channel_id: id };
}

/** The id of a prefix can be empty: "2/" selects a whole type. */
function prefixMembers(prefix: unknown): Members {
  const [type, start] = split(prefix);
  return { channel_type: type, channel_prefix: start || undefined };
}

export function filterMembers(prefix: string | undefined): Members {
  return prefix === undefined ? {} : prefixMembers(prefix);
}

/** Returns the value as one part of a path. */
export function segment(name: string, value: unknown): string {
  const isValid = isName(value) && !NOT_IN_PATHS.includes(value);
  demand(isValid, `'${name}' must be a text without control characters, and not empty, '.' or '..'`);
  return encodeURIComponent(value);
}

export function pathOf(channel: string): string {
  const { channel_type, channel_id } = channelMembers(channel);
  return `/v1/channels/${channel_type}/${encodeURIComponent(channel_id)}`;
}

export function nameOf(item: Json): string {
  return `${item.channel_type}/${item.channel_id}`;
}

export function withName(item: Json): Json {
  return { ...item, channel: nameOf(item) };
}

export function whole(name: string, value: number, lowest = 0, highest = Number.MAX_SAFE_INTEGER): number {
  const isValid = Number.isInteger(value) && lowest <= value && value <= highest;
  demand(isValid, `'${name}' must be a whole number from ${lowest} to ${highest}`);
  return value;
}

export function milliseconds(name: string, value: number, lowest = 0): number {
  const isValid = typeof value === "number" && lowest <= value && value <= DAY;
  demand(isValid, `'${name}' must be ${lowest} to ${DAY} milliseconds`);
  return value;
}

export function timestampOf(name: string, value: Time | undefined): number {
  const time = kindOf(value) === "Date" ? Number(value) : value;
  demand(Number.isSafeInteger(time) && (time as number) >= 0, `'${name}' must be a Date, or milliseconds since 1970`);
  return time as number;
}

/** A relative time is not allowed, because it would move between two attempts. */
export function timeOf(name: string, value: Time | undefined): string {
  if (typeof value === "string") {
    demand(/^\d{4}-\d\d-\d\d/.test(value), `'${name}' must begin with a date like 2026-01-31, if it is a string`);
    return value;
  }
  // A node refuses a number whose digits also spell a date. A Date has one meaning, so it is not sent as a number.
  const time = timestampOf(name, value);
  return typeof value === "number" ? String(time) : new Date(time).toISOString();
}

export function optionalTime(name: string, value: Time | undefined): string | undefined {
  return value === undefined ? undefined : timeOf(name, value);
}

/** The times of a delete. One that is present but undefined is refused, because a missing end would delete more. */
export function timeMembers(times: { since?: Time; before?: Time }): Members {
  const names = (["since", "before"] as const).filter((name) => name in times);
  return Object.fromEntries(names.map((name) => [name, timeOf(name, times[name])]));
}

/** Names a message by the application's id. An undefined sender is refused, because it must not mean any sender. */
export function idMembers(clientMsgNo: string, options: IdOptions): Members {
  demand(typeof clientMsgNo === "string", "'clientMsgNo' must be a text");
  demand(!("fromUid" in options) || typeof options.fromUid === "string", "'fromUid' must be a text");
  const sent_before = optionalTime("sentBefore", options.sentBefore);
  return { client_msg_no: clientMsgNo, from_uid: options.fromUid, sent_before };
}

export function durationOf(value: Duration | undefined): string | undefined {
  return typeof value === "number" ? `${value}ms` : value;
}

function userMembers(users: Users): Members {
  if (users === ANY_USER) return {};
  const isSet = kindOf(users) === "Set" && (users as Set<string>).size > 0;
  if (isSet) return { from_uids: [...users] };
  demand(typeof users === "string" && users, "the first argument must be a user, a Set of users, or ANY_USER");
  return { from_uid: users };
}

export function selectorMembers(users: Users, selector: Selector & OwnChannels): Members {
  const members = userMembers(users);
  if (selector.all) members.all = selector.all;
  if ("channel" in selector) {
    demand(!("prefix" in selector), "give 'channel' or 'prefix', not both");
    Object.assign(members, channelMembers(selector.channel));
  }
  if ("prefix" in selector) Object.assign(members, prefixMembers(selector.prefix));
  Object.assign(members, timeMembers(selector));
  demand(Object.keys(members).length > 0, "with ANY_USER, give 'channel', 'prefix', a time, or 'all: true'");

  // The node checks that the prefix fits the user.
  if ("ownPrefix" in selector) [members.own_channel_type, members.own_prefix] = split(selector.ownPrefix);
  if (selector.forcePrefix) members.force_prefix = selector.forcePrefix;
  return members;
}
