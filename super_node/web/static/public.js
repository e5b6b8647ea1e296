// The page /public. It asks only for /api/v1/public, because everything else may need a login.

import { keepAsking } from "./asking.js";
import { element, shape, show } from "./elements.js";
import { drawHeader, drawStale } from "./header.js";
import { badge, headline } from "./health.js";
import { root, timeZone, title } from "./site.js";
import { count, lasted, number, percent, time } from "./words.js";

const EVERY_MS = 15_000;
const DAY_MS = 86_400_000;
const DAYS = 90;
const MOST_OUTAGES = 20; // that the node lists for a service
const OPEN_POSTS = 3; // earlier announcements are folded
const BAD_PERCENT = 99;
// Each kind of day has a height as well as a color.
const KINDS = {
  up: { top: 10, text: "No downtime" },
  partly: { top: 5, text: `${BAD_PERCENT}% up or more` },
  down: { top: 0, text: `Less than ${BAD_PERCENT}% up` },
  none: { top: 18, text: "Not measured" },
};
const date = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", timeZone: "UTC" });
const minute = new Intl.DateTimeFormat("en-GB", {
  day: "numeric", month: "short", year: "numeric", hour: "2-digit", minute: "2-digit", timeZoneName: "short", timeZone,
});

const wanted = new URLSearchParams(location.search).get("page")?.match(/^[1-9]\d{0,8}$/)?.[0] ?? 1;
const opened = new Set(); // the services whose outages are unfolded
let latest;

keepAsking(() => `public?page=${wanted}`, EVERY_MS, draw, drawSilence);

const groups = document.getElementById("groups");
groups.addEventListener("toggle", ({ target }) => opened[target.open ? "add" : "delete"](target.dataset.service), true);
// One tooltip for each strip: an element for each day would make 9,000 on a page.
groups.addEventListener("pointermove", ({ target, clientX }) => {
  const strip = target.closest("svg.strip");
  if (!strip) return;
  const { left, width } = strip.getBoundingClientRect();
  const day = Math.min(DAYS - 1, Math.max(0, Math.floor(DAYS * (clientX - left) / width)));
  const uptime = latest.services[strip.dataset.place].days[day];
  strip.firstChild.textContent = `${dayName(day)}: ${uptime === null ? "not measured" : `${percent(uptime)} up`}`;
});

const [embed, badgeService, badgeCode] = ["embed", "badge-service", "badge-code"].map((id) => document.getElementById(id));
embed.addEventListener("toggle", drawBadge);
badgeService.addEventListener("change", drawBadge);
badgeCode.addEventListener("focus", () => badgeCode.select());

function draw(status) {
  const { at, measuring, counts, outages, services, first_day, page, pages } = status;
  const [level, sentence] = headline(status);
  latest = status;
  document.title = `${sentence} – ${title}`;
  drawHeader(level, sentence, at > 0 && `${measuring ? "As of" : "Last measured"} ${time(at)}`);
  document.getElementById("current-section").hidden = !outages.length;
  show("current", outages.map(({ name, group, from }) => element("li", {},
    element("strong", {}, name), element("span", { class: "none" }, group), element("span", {}, from && `for ${lasted(from, at)}`))));
  show("more-outages", counts.down > outages.length && `These are the newest ${outages.length} of ${number(counts.down)}.`);
  show("key", services.length > 0 && (first_day === null ? "The daily uptime is unavailable at the moment." : key()));
  drawGroups(services);
  drawNews(status);
  embed.hidden = !services.length;
  if (!embed.open) badgeService.replaceChildren(...services.map((each) => new Option(each.name, each.badge)));
  const link = (to, rel, text) => element("a", { href: `?page=${to}`, rel }, text);
  show("pager", pages > 1 && [
    page > 1 && link(page - 1, "prev", "Previous"),
    element("span", {}, `Page ${number(page)} of ${number(pages)}`),
    page < pages && link(page + 1, "next", "Next"),
  ]);
}

function drawNews({ announcements, maintenance, at }) {
  const posts = announcements.map((each) => element("article", { class: "announcement", id: `post-${each.id}` },
    element("h3", {}, each.title),
    element("small", {}, minute.format(each.posted_at), each.updated_at !== each.posted_at && `; updated ${minute.format(each.updated_at)}`),
    element("p", {}, each.text)));
  document.getElementById("posts-section").hidden = !posts.length;
  document.getElementById("earlier-section").hidden = posts.length <= OPEN_POSTS;
  show("posts", posts.slice(0, OPEN_POSTS));
  show("earlier-posts", posts.slice(OPEN_POSTS));
  document.getElementById("planned-section").hidden = !maintenance.length;
  show("planned", maintenance.map(({ group, from, until, weekly }) => element("li", {},
    element("strong", {}, group || "All services"), `: ${minute.formatRange(from, until)}`, weekly && ", every week", from <= at && " (in progress)")));
}

function drawBadge() {
  const [chosen] = badgeService.selectedOptions;
  const picture = () => element("img", { src: `${root}/public/badge/${chosen.value}.svg`, alt: `Status of ${chosen.text}` });
  const url = embed.dataset.url || location.origin + root;
  show("badge-preview", picture());
  // In a document without a window, the picture does not load.
  const link = document.implementation.createHTMLDocument().createElement("a");
  link.href = `${url}/public`;
  link.appendChild(picture()).src = `${url}/public/badge/${chosen.value}.svg`;
  badgeCode.value = link.outerHTML;
}

function drawSilence() {
  document.title = "Status unavailable";
  drawStale("The status cannot be loaded");
}

function drawGroups(services) {
  const names = [...new Set(services.map(({ group }) => group))];
  show("groups", names.map((name) => element("section", {},
    element("h2", {}, name || (names.length > 1 ? "Other services" : "Services")),
    element("ul", {}, services.map((each, place) => each.group === name && service(each, place))))));
}

function service({ name, group, health, uptime_percent, measured_ms, days, maintenance, outages }, place) {
  const id = JSON.stringify([group, name]);
  return element("li", {},
    element("h3", {}, name),
    badge(health),
    days && [strip(days, place), element("p", { class: "axis" }, element("span", {}, dayName(0)),
      element("span", {}, uptime_percent === null ? "Not measured" : `${percent(uptime_percent)} uptime in ${lasted(0, measured_ms)}`),
      element("span", {}, "Today"))],
    maintenance && element("small", {}, `Maintenance: ${minute.formatRange(maintenance.from, maintenance.until)}`),
    outages.length > 0 && element("details", { "data-service": id, open: opened.has(id) && "" },
      element("summary", {}, outages.length < MOST_OUTAGES ? count(outages.length, "outage") : `The last ${MOST_OUTAGES} outages`,
        element("span", { class: "unseen" }, ` of ${name}`)),
      element("ol", {}, outages.map(({ from, until }) => element("li", {},
        `${time(from)}: `, until ? `down for ${lasted(from, until)}` : `still down, for ${lasted(from, latest.at)}`)))));
}

function kindOf(uptime) {
  return uptime === null ? "none" : uptime === 100 ? "up" : uptime >= BAD_PERCENT ? "partly" : "down";
}

function bars(kinds) {
  return Object.entries(KINDS).filter(([kind]) => kinds.includes(kind)).map(([kind, { top }]) => shape("path", {
    class: `day-${kind}`, d: kinds.map((each, n) => each === kind ? `M${n * 5} ${top}h4V20h-4z` : "").join(""),
  }));
}

function strip(days, place) {
  const kinds = days.map(kindOf);
  const sums = Object.entries(KINDS).filter(([kind]) => kinds.includes(kind))
    .map(([kind, { text }]) => `${text}: ${count(kinds.filter((each) => each === kind).length, "day")}`);
  return shape("svg",
    { class: "strip", viewBox: `0 0 ${DAYS * 5 - 1} 20`, preserveAspectRatio: "none", role: "img", "aria-label": sums.join(". "), "data-place": place },
    shape("title"), bars(kinds));
}

function key() {
  return ["One bar for each day (UTC):", Object.entries(KINDS).map(([kind, { text }]) =>
    element("small", {}, shape("svg", { viewBox: "0 0 4 20", "aria-hidden": "true" }, bars([kind])), text))];
}

function dayName(day) {
  return date.format(latest.first_day + day * DAY_MS);
}
