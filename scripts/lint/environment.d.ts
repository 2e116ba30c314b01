// SPDX-License-Identifier: Apache-2.0
// What the JavaScript files use, and tsc cannot know.

// Node
declare module "node:*";
declare const process: any;
declare const Buffer: any;

// The build bundles the TypeScript client into this file.
declare module "*/lethe.js";

// Only the HTML file says which kind of element has an id.
interface Document {
  getElementById(id: string): any;
}

// The target of a pointer event is an element.
interface PointerEvent {
  readonly target: Element;
}

// The events of a service worker
interface WindowEventMap {
  install: Event & { waitUntil(work: Promise<unknown>): void };
  fetch: Event & { request: Request; respondWith(response: Promise<Response>): void };
}
