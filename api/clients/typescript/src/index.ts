// SPDX-License-Identifier: Apache-2.0
// A client for Lethe, for Node and browsers.
export { Client } from "./client.js";
export { mark_read } from "./copies.js";
export { Conflict, Denied, Invalid, LetheError, NotFound, OutcomeUnknown, Unavailable } from "./errors.js";
export * from "./shapes.js";
