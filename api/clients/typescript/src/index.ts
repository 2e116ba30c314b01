// SPDX-License-Identifier: Apache-2.0
// A client for Lethe, for every runtime that has `fetch`.
export { Client } from "./client.js";
export { markRead, messagesOf, trim } from "./copies.js";
export {
  AlreadyDeleted,
  Conflict,
  Denied,
  Held,
  Incomplete,
  Invalid,
  LetheError,
  NotFound,
  OutcomeUnknown,
  Unavailable,
} from "./errors.js";
export * from "./files.js";
export { JsonNumber } from "./payloads.js";
export * from "./options.js";
export * from "./shapes.js";
