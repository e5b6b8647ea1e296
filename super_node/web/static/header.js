// The colored header of every page: its headline, and how old the page's data is.

import { show } from "./elements.js";
import { ago, time } from "./words.js";

let drawnAt = 0; // by this machine's clock

/** Shows a current headline. level: the header's class, which gives the color. note: the line below the headline. */
export function drawHeader(level, sentence, ...note) {
  drawnAt = Date.now();
  document.getElementById("top").className = level;
  show("health", sentence);
  show("seen", note);
}

/** Grays the page out because the node has not answered, and says when it last did. */
export function drawStale(sentence, ...more) {
  document.getElementById("top").className = "unknown stale";
  show("health", sentence);
  if (drawnAt) show("seen", `Last updated ${time(drawnAt)}, ${ago(drawnAt)}. `, more);
}
