// What the node has written into the page: the path of web.url, the plan's time zone and the network's title.

export const { root, title } = document.body.dataset;
export const timeZone = known(document.body.dataset.zone);

/** Returns the zone, or undefined for the reader's own if the browser does not know it. */
function known(zone) {
  try {
    new Intl.DateTimeFormat("en", { timeZone: zone });
    return zone;
  } catch {
    return undefined;
  }
}
