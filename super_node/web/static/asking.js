// Asks the node that this page came from, and no other.

import { root } from "./site.js";

const PATIENCE_MS = 10_000; // the node waits up to 8 s for a distant leader or MongoDB

/** The JSON at /api/v1/<path>. Throws an Error for people to read; its `code` is the HTTP status, if there was an answer. */
export async function ask(path, patienceMs = PATIENCE_MS) {
  // With the origin: fetch refuses an address with a secret, and this page's may be https://user:secret@host/.
  const response = await fetch(`${location.origin}${root}/api/v1/${path}`, { signal: AbortSignal.timeout(patienceMs) })
    .catch(unreachable);
  if (response.ok) return response.text().then((text) => JSON.parse(text, exactWeight)).catch(unreachable);
  throw Object.assign(new Error(reason(response.status)), { code: response.status });
}

/** Keeps a weight beyond 2^53 exact, as a BigInt. Audit entries have weights as `old` and `new`. */
function exactWeight(key, value, { source = "" } = {}) {
  return value > Number.MAX_SAFE_INTEGER && ["weight", "old", "new"].includes(key) && /^\d+$/.test(source) ? BigInt(source) : value;
}

function unreachable() {
  throw new Error("This node is unreachable");
}

function reason(code) {
  if (code === 401) return "You are not logged in: reload this page";
  if (code === 403) return "You do not have permission to view this page";
  if (code === 404) return "There is no service with this id";
  if (code === 503) return "The cluster is unavailable: it has no leader, or is overloaded";
  return `The node returned HTTP status ${code}`;
}

/**
 * Asks for path() now and then every everyMs; each answer goes to answered, each Error to failed. Rests while
 * the page is hidden, and asks at once when it is seen again. Returns a function that asks at once.
 */
export function keepAsking(path, everyMs, answered, failed, patienceMs = PATIENCE_MS) {
  let timer;
  let asked = 0;
  async function next() {
    if (document.hidden) return;
    clearTimeout(timer);
    const mine = ++asked;
    const answer = await ask(path(), patienceMs).catch((error) => error);
    if (mine !== asked) return; // a newer request has replaced this one
    timer = setTimeout(next, everyMs);
    (answer instanceof Error ? failed : answered)(answer);
  }
  document.addEventListener("visibilitychange", next);
  next();
  return next;
}
