// SPDX-License-Identifier: Apache-2.0
// The service worker lets the page load while it is offline. It keeps only these files, and never a message.
const FILES = ["/", "/app.js", "/chat.js", "/icon.svg", "/lethe.js", "/storage.js", "/style.css", "/view.js"];

async function fetchOrRecall(path) {
  const cache = await caches.open("page");
  const response = await fetch(path).catch(() => Response.error());
  if (!response.ok) return (await cache.match(path)) ?? response;
  await cache.put(path, response.clone());
  return response;
}

self.addEventListener("install", (event) => event.waitUntil(Promise.all(FILES.map(fetchOrRecall))));

self.addEventListener("fetch", (event) => {
  const path = new URL(event.request.url).pathname;
  if (FILES.includes(path)) event.respondWith(fetchOrRecall(path));
});
