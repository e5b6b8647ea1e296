// Figures and times as people read them.

import { timeZone } from "./site.js";

const UNKNOWN = "–";
const figures = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const precise = new Intl.NumberFormat("en", { minimumSignificantDigits: 2, maximumSignificantDigits: 2 });
const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "long", timeZone }); // 14:03:12 CET
const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", timeZone });

/** 12,345 or 0.42, with its unit. */
export function number(value, unit = "") {
  if (value === null || value === undefined) return UNKNOWN;
  return (Math.abs(value) >= 10 || Number.isInteger(value) ? figures : precise).format(value).replace("-", "−") + unit;
}

/** "1 miss", "2 misses". */
export function count(value, one, many = `${one}s`) {
  return `${number(value)} ${value === 1 ? one : many}`;
}

/** The time of day with the plan's zone, after more than half a day with its date. */
export function time(ms) {
  if (Math.abs(Date.now() - ms) < 12 * 3600e3) return clock.format(ms);
  return `${day.format(ms)}, ${clock.format(ms)}`;
}

/** 45 seconds, 10 minutes, 3 hours, 5 days: rounded to the unit that fits. */
export function duration(seconds) {
  for (const [unit, length] of [["day", 86400], ["hour", 3600], ["minute", 60]]) {
    if (seconds >= 2 * length || seconds === length) return count(Math.round(seconds / length), unit);
  }
  return count(seconds < 10 ? Math.round(seconds * 10) / 10 : Math.round(seconds), "second");
}

/** 1.5 GB */
export function bytes(value) {
  if (value === null || value === undefined) return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, value)) / 3));
  return number(value / 1000 ** power, ` ${["B", "kB", "MB", "GB", "TB"][power]}`);
}

/** How long ago that was, in whole units. */
export function ago(ms) {
  return `${duration(Math.round((Date.now() - ms) / 1000))} ago`;
}

/** 99.95%, always with two decimals. */
export function percent(value) {
  return value === null || value === undefined ? UNKNOWN : `${value.toFixed(2)}%`;
}

/** Returns the duration between two moments, and at least a second. */
export function lasted(from, until) {
  return duration(Math.max(1, Math.round((until - from) / 1000)));
}
