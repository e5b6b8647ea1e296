// The pictures, in SVG. Each says in words, too, what it shows.

import { element, shape } from "./elements.js";
import { count, duration, number, time } from "./words.js";

const INTERVALS = 60;
const OUTCOMES = { hit: "answered", excused: "excused", missed: "missed" };

export const SAMPLES = 720; // of the last hour
const STEP_S = 5;

/** A column for each interval, the newest at the right: turns answered, above them excused and missed. */
export function intervalStrip(intervals, nodeName) {
  const turns = (interval) => interval.hit + interval.excused + interval.missed;
  const most = Math.max(1, ...intervals.map(turns));
  const columns = intervals.map((interval, n) => {
    const x = (INTERVALS - intervals.length + n) * 10 + 1;
    let y = 100;
    const parts = Object.keys(OUTCOMES).filter((outcome) => interval[outcome]).map((outcome) => {
      const height = (interval[outcome] / most) * 100;
      y -= height;
      return shape("rect", { class: outcome, x, y, width: 8, height });
    });
    const { interval: name, closed_at, leader, excused, excuse } = interval;
    const why = excused ? `. Excused: ${excuse ?? "maintenance, a ban, or no majority in the health check"}` : "";
    const title = `Interval ${name}, closed at ${time(closed_at)} by ${nodeName(leader)}: ${inWords(interval)}${why}`;
    return shape("g", {}, shape("title", {}, title), parts);
  });
  const sum = (outcome) => intervals.reduce((total, interval) => total + interval[outcome], 0);
  const sums = Object.fromEntries(Object.keys(OUTCOMES).map((outcome) => [outcome, sum(outcome)]));
  const label = `Turns of the last ${count(intervals.length, "interval")}: ${inWords(sums)}`;
  const legend = Object.entries(OUTCOMES).map(([outcome, word]) =>
    element("span", { class: outcome }, `${number(sums[outcome])} ${word}`));
  return [picture(`0 0 ${INTERVALS * 10} 100`, label, columns), element("p", { class: "legend" }, legend)];
}

function inWords(turns) {
  return Object.entries(OUTCOMES).map(([outcome, word]) => `${number(turns[outcome])} ${word}`).join(", ");
}

/**
 * A line through the samples, the newest at the right; where one is null, the line has a gap. Of a node that has
 * just been started it shows the last 5 or 15 minutes.
 */
export function hourChart(title, unit, samples) {
  const span = [60, 180, SAMPLES].find((most) => samples.length <= most);
  const highest = Math.max(0, ...samples); // null counts as 0
  const [now, peak] = [number(samples.at(-1), unit), `peak ${number(highest, unit)}`];
  let path = "";
  samples.forEach((value, n) => {
    if (value === null) return;
    const x = span - samples.length + n;
    const y = 98 - (value / (highest || 1)) * 94;
    const joined = n && samples[n - 1] !== null;
    path += joined ? `L${x} ${y.toFixed(1)}` : `M${x} ${y.toFixed(1)}h0`; // h0: a dot, if no line follows
  });
  const label = `${title} in the last ${duration(span * STEP_S)}: now ${now}, ${peak}`;
  return element("figure", {},
    element("figcaption", {}, title, element("strong", {}, now)),
    picture(`0 0 ${span - 1} 100`, label, shape("path", { d: path })),
    element("p", { class: "axis", "aria-hidden": "true" },
      [`${duration(span * STEP_S)} ago`, peak, "now"].map((text) => element("span", {}, text))));
}

/** How much of the whole is used up. */
export function bar(part, whole) {
  const used = shape("rect", { width: Math.min(100, (part / whole) * 100), height: 1 });
  return picture("0 0 100 1", `${part} of ${whole}`, used);
}

/** An SVG that fills whatever room the style sheet gives it. */
function picture(viewBox, label, ...children) {
  return shape("svg", { viewBox, preserveAspectRatio: "none", role: "img", "aria-label": label }, children);
}
