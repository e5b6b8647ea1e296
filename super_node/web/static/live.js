// Keeps a page that the node renders current: it fetches the page again, and updates each part with `data-live`.

import { fetchText } from "./asking.js";
import { show } from "./elements.js";

const EVERY_MS = 5000;
const PENDING_MS = 1000; // while the node is still reading a part of the page
const COMPLETE_MS = 60_000; // in between, the node may leave out the parts that are costly and seldom change

const address = location.pathname + location.search; // the table of services changes the page's own address
let timer;
let completeAt = Date.now();

function schedule() {
  clearTimeout(timer);
  timer = setTimeout(refresh, document.querySelector("[data-pending]") ? PENDING_MS : EVERY_MS);
}

async function refresh() {
  if (document.hidden) return;
  const isBrief = Date.now() < completeAt + COMPLETE_MS;
  try {
    const text = await fetchText(address, { headers: isBrief ? { "X-Brief": "1" } : {} });
    update(new DOMParser().parseFromString(text, "text/html"));
    if (!isBrief) completeAt = Date.now();
  } catch (error) {
    show("stale", error.message); // the page keeps its last figures, and their time
  }
  schedule();
}

function update(fresh) {
  const problem = fresh.querySelector("[data-unavailable]");
  if (problem) throw new Error(problem.textContent);
  for (const { id, open } of document.querySelectorAll("details[id]")) fresh.getElementById(id)?.toggleAttribute("open", open);
  document.title = fresh.title;
  show("stale");
  for (const part of fresh.querySelectorAll("[data-live]")) show(part.id, ...part.childNodes);
}

document.addEventListener("visibilitychange", refresh);
schedule();

const table = document.querySelector("[data-services-of]");
if (table) import("./services.js").then(({ servicesTable }) => servicesTable(table, { owner: table.dataset.servicesOf }));
