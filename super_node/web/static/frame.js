// Who the reader is, so that a page offers only the links that they may open.

import { ask } from "./asking.js";
import { root } from "./site.js";

const RETRY_MS = 3000;

/** Resolves to /api/v1/me once the node answers. A reader whom the node refuses may open nothing. */
export const me = new Promise(function attempt(resolve) {
  ask("me").then(resolve, ({ code }) => code < 500 ? resolve({}) : setTimeout(attempt, RETRY_MS, resolve));
});

/** Returns the address of an owner's page. */
export function ownerPage(owner) {
  return `${root}/o/${encodeURIComponent(owner)}`;
}
