// A service's health in words and pictures. Each health has a shape as well as a color.

import { element, shape } from "./elements.js";
import { count, number } from "./words.js";

export const HEALTH = { up: "Up", down: "Down", maintenance: "Maintenance", unknown: "Unmeasured" };
const TURNS = 32; // that the ledger keeps
const BARS = { up: [8, 12], down: [0, 20], maintenance: [14, 6], unknown: [18, 2] }; // top and height

/** Returns the health as a mark and a word. */
export function badge(health) {
  return element("span", { class: `badge is-${health}` }, HEALTH[health] ?? "Retired");
}

/** Returns a bar for each of the latest turns, the newest at the right. */
export function strip(history) {
  const present = Object.keys(HEALTH).filter((health) => history.includes(health));
  const bars = (health) => history
    .map((each, n) => each === health ? `M${(TURNS - history.length + n) * 5} ${BARS[health][0]}h4v${BARS[health][1]}h-4z` : "")
    .join("");
  const sums = present.map((health) => `${history.filter((each) => each === health).length} ${HEALTH[health].toLowerCase()}`);
  const label = history.length ? `Last ${count(history.length, "turn")}: ${sums.join(", ")}` : "No turn yet";
  return shape("svg", { class: "strip", viewBox: `0 0 ${TURNS * 5} 20`, preserveAspectRatio: "none", role: "img" },
    shape("title", {}, label), present.map((health) => shape("path", { class: `is-${health}`, d: bars(health) })));
}

/** Returns the level and the sentence for a header: "ok" if no service is down or unmeasured, "critical" if most are down. */
export function headline({ measuring, counts: { up, down, maintenance, unknown } }) {
  if (!measuring) return ["unknown stale", "The current status is unknown"];
  const all = up + down + maintenance + unknown;
  const some = (part) => part < all ? `${number(part)} of ${count(all, "service")} ${part === 1 ? "is" : "are"}`
    : all === 1 ? "The service is" : `All ${number(all)} services are`;
  if (!all) return ["unknown", "No services yet"];
  if (down) return [2 * down > all - maintenance ? "critical" : "warning", `${some(down)} down${unknown ? `, ${number(unknown)} unmeasured` : ""}`];
  if (unknown) return ["warning", `${some(unknown)} unmeasured`];
  if (!up) return ["ok", `${some(maintenance)} in maintenance`];
  return ["ok", `${some(up)} up${maintenance ? `, ${number(maintenance)} in maintenance` : ""}`];
}
