// SPDX-License-Identifier: Apache-2.0
// "Your data": the export, and the erasure with its progress. The browser stores the key of an erasure before
// the first request, and until the user has seen the result. So it outlasts a reload and a restart of the server.
import { $, action, call, confirmIn, randomId, sleep } from "./common.js";
import * as sidebar from "./sidebar.js";

const json = async (method, path, query) => (await call(method, path, query)).json();
const items = (count) => `${count.toLocaleString("en")} ${count === 1 ? "item" : "items"}`;

/** Returns the heading and the text for a report of accounts.erase. */
function describe({ state, deleted, held, proof }) {
  if (state === "open" && proof) {
    return ["Your account is almost erased", "Our servers have erased it. Another of our systems has yet to confirm."];
  }
  if (state === "closed" && deleted === 0) {
    return ["We found nothing to erase", "Your account had no questions, answers or titles. It is now closed."];
  }
  switch (state) {
    case "open":
      return [
        "Erasing your account…",
        `${items(deleted)} deleted so far. Each server also clears its files. ` +
        "You can close this page and return later.",
      ];
    case "closed":
      return [
        "Your account is erased",
        `We erased your questions, answers and titles: ${items(deleted)}. Every server has confirmed that its files ` +
        "no longer have them. Older backups can have them until they expire.",
      ];
    case "held":
      return [
        "Your account is closed, but not all is erased",
        `We deleted ${items(deleted)}. We are legally required to keep ${held ? items(held) : "some records"} ` +
        "for now, so there is no certificate yet. To ask about this, give us the id of your account.",
      ];
    default:
      return ["The erasure has not finished", `It stopped after ${items(deleted)}. Others may remain.`];
  }
}

function show(report) {
  const isRunning = report.state === "open";
  const mustRepeat = !["open", "closed", "held"].includes(report.state);
  [$("result-title").textContent, $("result-text").textContent] = describe(report);
  $("progress").hidden = !isRunning;
  $("proof").hidden = !report.proof;
  $("proof-file").href = report.proof ?? "";
  $("erase-again").hidden = !mustRepeat;
  $("done").hidden = isRunning || mustRepeat;
  if (!$("result").open) $("result").showModal();
  return isRunning;
}

/** Follows the erasure that this browser has begun, if there is one. */
export async function followErasure() {
  if (!localStorage.erasure) return;
  const { account, key } = JSON.parse(localStorage.erasure);
  if (!key || account !== (await json("GET", "account")).id) return; // it belongs to another login

  $("result-account").textContent = account;
  let isRunning = show({ state: "open", deleted: 0 });
  while (isRunning) {
    try {
      isRunning = show(await json("DELETE", "account", { key }));
    } catch {
      $("result-text").textContent = "The server cannot be reached. This page keeps trying.";
    }
    if (isRunning) await sleep(500);
  }
  await sidebar.refresh();
}

async function erase() {
  const { id } = await json("GET", "account");
  localStorage.erasure = JSON.stringify({ account: id, key: randomId() });
  await followErasure();
}

$("account").onclick = action(async () => {
  $("account-id").textContent = (await json("GET", "account")).id;
  if ((await confirmIn($("account-dialog"))) && (await confirmIn($("erase-dialog")))) await erase();
});

$("result").oncancel = (event) => event.preventDefault();
$("erase-again").onclick = action(erase);
$("done").onclick = action(async () => {
  await call("POST", "logout");
  localStorage.removeItem("erasure");
  location.replace(location.pathname);
});
