// The page /public. It asks only for /api/v1/public, because everything else may need a login.

import { keepAsking } from "./asking.js";
import { dayName, key, strip } from "./days.js";
import { element, show } from "./elements.js";
import { drawHeader, drawStale } from "./header.js";
import { badge, headline } from "./health.js";
import { root, timeZone, title } from "./site.js";
import { count, lasted, number, percent, time } from "./words.js";

const EVERY_MS = 15_000;
const MOST_OUTAGES = 20; // that the node lists for a service
const OPEN_POSTS = 3; // earlier announcements are folded
const minute = new Intl.DateTimeFormat("en-GB", {
  day: "numeric", month: "short", year: "numeric", hour: "2-digit", minute: "2-digit", timeZoneName: "short", timeZone,
});

const wanted = new URLSearchParams(location.search).get("page")?.match(/^[1-9]\d{0,8}$/)?.[0] ?? 1;
const opened = new Set(); // the services whose outages are unfolded
let latest;

keepAsking(() => `public?page=${wanted}`, EVERY_MS, draw, drawSilence);

const groups = document.getElementById("groups");
groups.addEventListener("toggle", ({ target }) => opened[target.open ? "add" : "delete"](target.dataset.service), true);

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
    element("ul", {}, services.map((each) => each.group === name && service(each))))));
}

function service({ name, group, health, uptime_percent, measured_ms, days, maintenance, outages }) {
  const id = JSON.stringify([group, name]);
  return element("li", {},
    element("h3", {}, name),
    badge(health),
    days && [strip(days, latest.first_day), element("p", { class: "axis" }, element("span", {}, dayName(latest.first_day)),
      element("span", {}, uptime_percent === null ? "Not measured" : `${percent(uptime_percent)} uptime in ${lasted(0, measured_ms)}`),
      element("span", {}, "Today"))],
    maintenance && element("small", {}, `Maintenance: ${minute.formatRange(maintenance.from, maintenance.until)}`),
    outages.length > 0 && element("details", { "data-service": id, open: opened.has(id) && "" },
      element("summary", {}, outages.length < MOST_OUTAGES ? count(outages.length, "outage") : `The last ${MOST_OUTAGES} outages`,
        element("span", { class: "unseen" }, ` of ${name}`)),
      element("ol", {}, outages.map(({ from, until }) => element("li", {},
        `${time(from)}: `, until ? `down for ${lasted(from, until)}` : `still down, for ${lasted(from, latest.at)}`)))));
}
