// Asks the node that this page came from, and no other.

import { root } from "./site.js";

const PATIENCE_MS = 10_000; // the node waits up to 8 s for a distant leader or MongoDB

/** Returns the text at a path. Throws an Error for people to read; its `code` is the HTTP status, if there was an answer. */
export async function fetchText(path, { headers, patienceMs = PATIENCE_MS }) {
  // With the origin: fetch refuses an address with a secret, and this page's may be https://user:secret@host/.
  const response = await fetch(location.origin + path, { headers, signal: AbortSignal.timeout(patienceMs) }).catch(unreachable);
  if (response.ok) return response.text().catch(unreachable);
  throw Object.assign(new Error(reason(response.status)), { code: response.status });
}

/** Returns the JSON at /api/v1/<path>. Throws as fetchText does. */
export async function ask(path, patienceMs = PATIENCE_MS) {
  const text = await fetchText(`${root}/api/v1/${path}`, { patienceMs });
  return Promise.resolve(text).then(JSON.parse).catch(unreachable);
}

function unreachable() {
  throw new Error("This node is unreachable");
}

function reason(code) {
  if (code === 401) return "You are not logged in: reload this page";
  if (code === 403) return "You do not have permission to view this page";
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
