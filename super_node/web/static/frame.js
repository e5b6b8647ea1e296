// Draws the links at the top of a page. It offers only those that the reader may open.

import { ask } from "./asking.js";
import { element, show } from "./elements.js";

const RETRY_MS = 3000;

/** Resolves to /api/v1/me once the node answers. A reader whom the node refuses may open nothing. */
export const me = new Promise(function attempt(resolve) {
  ask("me").then(resolve, ({ code }) => code < 500 ? resolve({}) : setTimeout(attempt, RETRY_MS, resolve));
});

/** Returns the address of an owner's page. */
export function ownerPage(owner) {
  return `/o/${encodeURIComponent(owner)}`;
}

me.then(({ owner, whole_fleet }) => {
  const pages = whole_fleet ? { "/": "Fleet", "/cluster": "Cluster" } : owner ? { [ownerPage(owner)]: "My services" } : {};
  show("links", Object.entries(pages).map(([href, text]) =>
    element("a", { href, "aria-current": href === location.pathname && "page" }, text)));
});
