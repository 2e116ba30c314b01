// SPDX-License-Identifier: Apache-2.0
// "Your data": the export, and the erasure with its progress. The browser keeps the job and its salt until the user
// has seen the result, so both outlast a reload and a restart of the server.
import { $, action, call, confirmIn, randomId, sleep } from "./common.js";
import * as sidebar from "./sidebar.js";

const json = async (method, path, query) => (await call(method, path, query)).json();
const items = (count) => `${count.toLocaleString("en")} ${count === 1 ? "item" : "items"}`;

/** Returns the heading and the text for a report of accounts.erasure. */
function describe({ state, deleted, held }) {
  if (state === "erased" && deleted === 0) {
    return ["We found nothing to erase", "Your account had no questions, answers or titles. It is now closed."];
  }
  switch (state) {
    case "running":
      return [
        "Erasing your account…",
        `${items(deleted)} deleted so far. Each server also clears its files. ` +
        "You can close this page and return later.",
      ];
    case "erased":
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
    case "unknown":
      return ["We cannot find your erasure", "We may have removed its record, or restored a backup. Erase again."];
    default:
      return ["The erasure has not finished", `It stopped after ${items(deleted)}. Others may remain.`];
  }
}

function show(report) {
  const isRunning = report.state === "running";
  const mustRepeat = ["failed", "unknown"].includes(report.state);
  [$("result-title").textContent, $("result-text").textContent] = describe(report);
  $("progress").hidden = !isRunning;
  if (report.progress > 0) $("progress").value = report.progress;
  else $("progress").removeAttribute("value");
  $("proof").hidden = report.state !== "erased";
  $("erase-again").hidden = !mustRepeat;
  $("done").hidden = isRunning || mustRepeat;
  if (!$("result").open) $("result").showModal();
  return isRunning;
}

/** Follows the erasure that this browser has begun, if there is one. */
export async function followErasure() {
  if (!localStorage.erasure) return;
  const { account, job_id, salt } = JSON.parse(localStorage.erasure);
  if (account !== (await json("GET", "account")).id) return; // it belongs to another login

  $("result-account").textContent = account;
  $("proof-file").href = `proof/${job_id}?salt=${salt}`;
  let isRunning = show({ state: "running", progress: 0, deleted: 0 });
  while (isRunning) {
    try {
      isRunning = show(await json("GET", `erasure/${job_id}`));
    } catch (error) {
      // The salt stays, because nothing else has it, and the job may be found again.
      if (error.status === 404) isRunning = show({ state: "unknown" });
      else $("result-text").textContent = "The server cannot be reached. The erasure continues.";
    }
    if (isRunning) await sleep(500);
  }
  await sidebar.refresh();
}

async function erase() {
  const { id } = await json("GET", "account");
  sessionStorage.erasureKey ??= randomId(); // if the reply is lost, the next attempt finds the same job
  const job = await json("DELETE", "account", { key: sessionStorage.erasureKey });
  localStorage.erasure = JSON.stringify({ account: id, ...job });
  sessionStorage.removeItem("erasureKey");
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
