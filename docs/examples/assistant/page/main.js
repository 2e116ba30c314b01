// SPDX-License-Identifier: Apache-2.0
// Starts the page. The part of the URL after "#" is the name of the open conversation.
import { followErasure } from "./account.js";
import { $, action, randomId } from "./common.js";
import * as conversation from "./conversation.js";
import * as sidebar from "./sidebar.js";

function navigate() {
  if (!location.hash) history.replaceState(null, "", `#${randomId()}`);
  conversation.open(decodeURIComponent(location.hash.slice(1)));
  if (matchMedia("(hover: hover)").matches) $("text").focus();
}

window.onhashchange = navigate;

// Over HTTP/1.1 a browser has six connections to a server, so hidden tabs give theirs back.
document.onvisibilitychange = () => {
  if (document.hidden) return conversation.disconnect();
  conversation.connect();
  sidebar.update();
};

navigate();
if (document.hidden) conversation.disconnect();
action(sidebar.refresh)();
sidebar.keepUpToDate();
action(followErasure)();
