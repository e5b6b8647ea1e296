// Keeps a page current: it fetches the page again, and updates the parts that are marked. Every page also works
// without this script.
//
//   data-live         an element with an id, whose content is updated; a value is the seconds between updates
//   data-pending      the node is still computing a part, so ask again soon
//   data-unavailable  the node has no current data: keep the page, and show this element's text in #stale
//   data-filter       a GET form that is applied while the user types
//   #stale-help       a <template> that is added to #stale

const EVERY_S = 5;
const PENDING_MS = 1000;
const TYPING_MS = 200;
const PATIENCE_MS = 10_000; // the node waits up to 8 s for a distant leader or MongoDB
const COMPLETE_MS = 60_000; // in between, the node may leave out the parts that are costly and seldom change
const REFUSALS = {
  401: "You are not logged in: reload this page",
  403: "You do not have permission to view this page",
  503: "The cluster is unavailable: it has no leader, is paused for an upgrade, or is overloaded",
};

const stale = document.getElementById("stale");
let timer;
let newest = 0; // the number of the only request whose response still counts
let completeAt = Date.now();

function schedule(delayMs = usualDelayMs()) {
  newest += 1;
  clearTimeout(timer);
  timer = setTimeout(refresh, delayMs);
}

function usualDelayMs() {
  if (document.querySelector("[data-pending]")) return PENDING_MS;
  return 1000 * (document.querySelector("[data-live]:not([data-live=''])")?.dataset.live ?? EVERY_S);
}

async function refresh() {
  if (document.hidden) return;
  const number = ++newest;
  const isBrief = Date.now() < completeAt + COMPLETE_MS && !document.querySelector("[data-pending]");
  const { fresh, problem } = await load(isBrief).catch(() => ({ problem: "This node is unreachable" }));
  if (number !== newest) return;

  try {
    if (problem) return showStale(problem);
    showFresh(fresh);
    if (!isBrief) completeAt = Date.now();
  } finally {
    schedule();
  }
}

async function load(isBrief) {
  // Not location.href: fetch refuses a wall display's https://user:secret@host/.
  const response = await fetch(location.origin + location.pathname + location.search, {
    headers: isBrief ? { "X-Brief": "1" } : {},
    cache: "no-store", // the Back button must not find a brief page
    signal: AbortSignal.timeout(PATIENCE_MS),
  });
  if (!response.ok) return { problem: REFUSALS[response.status] ?? `The node returned HTTP status ${response.status}` };

  const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!fresh.getElementById("stale")) return { problem: "This page is out of date: reload it" };
  return { fresh, problem: fresh.querySelector("[data-unavailable]")?.textContent };
}

function showStale(problem) {
  const wanted = stale.cloneNode();
  wanted.append(problem, document.getElementById("stale-help")?.content.cloneNode(true) ?? "");
  updateChildren(stale, wanted);
  document.title = problem;
}

function showFresh(fresh) {
  const focused = document.activeElement;
  document.title = fresh.title;
  stale.replaceChildren();
  for (const wanted of fresh.querySelectorAll("[data-live]")) {
    const shown = document.getElementById(wanted.id);
    if (shown && shown !== wanted) updateChildren(shown, wanted);
  }
  if (focused !== document.activeElement) focused.focus({ preventScroll: true }); // its row has moved
}

/** Changes nodes instead of replacing them, so that the focus, selected text and typed values stay. */
function updateChildren(shown, wanted) {
  const unused = [...shown.childNodes];
  const children = [...wanted.childNodes].map((child) => {
    const position = unused.findIndex((node) => keyOf(node) === keyOf(child));
    return position < 0 ? child : updated(unused.splice(position, 1)[0], child);
  });
  for (const node of [...shown.childNodes]) {
    if (!children.includes(node)) node.remove();
  }
  children.forEach((child, position) => {
    if (shown.childNodes[position] !== child) shown.insertBefore(child, shown.childNodes[position] ?? null);
  });
}

function keyOf(node) {
  return `${node.nodeName} ${node.getAttribute?.("id")}`;
}

function updated(shown, wanted) {
  if (shown.nodeName === "TEMPLATE") return wanted;
  if (shown.isEqualNode(wanted)) return shown;
  if (shown.nodeType !== Node.ELEMENT_NODE) return wanted;

  if (shown.nodeName === "DETAILS") wanted.open = shown.open;
  for (const { name } of [...shown.attributes]) {
    if (!wanted.hasAttribute(name)) shown.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  updateChildren(shown, wanted);
  return shown;
}

function applyFilter({ target: { form } }) {
  if (!form?.matches("[data-filter]")) return;
  const query = new URLSearchParams([...new FormData(form)].filter(([, value]) => value));
  history.replaceState(null, "", `?${query}`);
  schedule(TYPING_MS);
}

document.addEventListener("input", applyFilter);
document.addEventListener("visibilitychange", refresh);
schedule();
