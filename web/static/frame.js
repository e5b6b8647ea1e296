// Draws the links at the top of a page. It offers only those that the reader may open.

import { ask } from "./asking.js";
import { element, show } from "./elements.js";

/** Resolves to /api/v1/me. If the node does not answer, the reader may open nothing. */
export const me = ask("me").catch(() => ({ owner: null, whole_fleet: false }));

/** Returns the address of an owner's page. */
export function ownerPage(owner) {
  return `/o/${encodeURIComponent(owner)}`;
}

me.then(({ owner, whole_fleet }) => {
  const pages = whole_fleet ? { "/": "Fleet", "/cluster": "Cluster" } : owner ? { [ownerPage(owner)]: "My services" } : {};
  show("links", Object.entries(pages).map(([href, text]) =>
    element("a", { href, "aria-current": href === location.pathname && "page" }, text)));
});
