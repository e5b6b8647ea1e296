// A service's last 90 days, with a bar for each day.

import { element, shape } from "./elements.js";
import { count, percent } from "./words.js";

const DAY_MS = 86_400_000;
const DAYS = 90;
const BAD_PERCENT = 99;
// Each kind of day has a height as well as a color.
const KINDS = {
  up: { top: 10, text: "No downtime" },
  partly: { top: 5, text: `${BAD_PERCENT}% up or more` },
  down: { top: 0, text: `Less than ${BAD_PERCENT}% up` },
  none: { top: 18, text: "Not measured" },
};
const date = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", timeZone: "UTC" });

export const dayName = (at) => date.format(at);

// One tooltip for each strip: an element for each day would make 9,000 on the public page.
document.addEventListener("pointermove", ({ target, clientX }) => {
  const pointed = target.closest?.("svg.strip[data-days]");
  if (!pointed) return;
  const { left, width } = pointed.getBoundingClientRect();
  const day = Math.min(DAYS - 1, Math.max(0, Math.floor(DAYS * (clientX - left) / width)));
  const uptime = JSON.parse(pointed.dataset.days)[day];
  const name = dayName(Number(pointed.dataset.first) + day * DAY_MS);
  pointed.firstChild.textContent = `${name}: ${uptime === null ? "not measured" : `${percent(uptime)} up`}`;
});

const STRIP = { class: "strip", viewBox: `0 0 ${DAYS * 5 - 1} 20`, preserveAspectRatio: "none", role: "img" };

function kindOf(uptime) {
  return uptime === null ? "none" : uptime === 100 ? "up" : uptime >= BAD_PERCENT ? "partly" : "down";
}

function bars(kinds) {
  return Object.entries(KINDS).filter(([kind]) => kinds.includes(kind)).map(([kind, { top }]) => shape("path", {
    class: `day-${kind}`, d: kinds.map((each, n) => each === kind ? `M${n * 5} ${top}h4V20h-4z` : "").join(""),
  }));
}

/** days: the uptime of each day, from firstDay on. */
export function strip(days, firstDay) {
  const kinds = days.map(kindOf);
  const sums = Object.entries(KINDS).filter(([kind]) => kinds.includes(kind))
    .map(([kind, { text }]) => `${text}: ${count(kinds.filter((each) => each === kind).length, "day")}`);
  return shape("svg",
    { ...STRIP, "aria-label": sums.join(". "), "data-first": firstDay, "data-days": JSON.stringify(days) },
    shape("title"), bars(kinds));
}

export function key() {
  return ["One bar for each day (UTC):", Object.entries(KINDS).map(([kind, { text }]) =>
    element("small", {}, shape("svg", { viewBox: "0 0 4 20", "aria-hidden": "true" }, bars([kind])), text))];
}
