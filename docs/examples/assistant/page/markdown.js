// SPDX-License-Identifier: Apache-2.0
// The part of Markdown that answers use most: code, headings, lists and bold text. All else stays as it is written.
import { make } from "./common.js";

/** Returns the elements for a text, which may end in the middle of a block. */
export function markdown(text) {
  return text.split(/^ *```.*\n?/m).flatMap((piece, at) => (at % 2 ? make("pre", {}, piece.trimEnd()) : blocks(piece)));
}

function blocks(text) {
  const elements = [];
  let open = null; // the paragraph or list that the next line continues
  for (const line of text.split("\n")) {
    const heading = line.match(/^#{1,6} (.*)/);
    const item = line.match(/^ *(?:[-*]|(\d+)\.) (.*)/);
    if (!line.trim()) {
      open = null;
    } else if (heading) {
      elements.push(make("h3", {}, ...spans(heading[1])));
      open = null;
    } else if (item) {
      const tag = item[1] ? "ol" : "ul";
      if (open?.localName !== tag) elements.push((open = make(tag, { start: item[1] })));
      open.append(make("li", {}, ...spans(item[2])));
    } else if (open?.localName === "p") {
      open.append("\n", ...spans(line));
    } else {
      elements.push((open = make("p", {}, ...spans(line))));
    }
  }
  return elements;
}

function spans(line) {
  return line.split(/(`[^`]+`|\*\*[^*]+\*\*)/).map((piece, at) => {
    if (at % 2 === 0) return piece;
    return piece.startsWith("`") ? make("code", {}, piece.slice(1, -1)) : make("b", {}, piece.slice(2, -2));
  });
}
