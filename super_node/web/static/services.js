// The counts, the current outages and the table of services. The page's address holds the search, the filters
// and the order; the node applies them.

import { keepAsking } from "./asking.js";
import { element, followerLink, show } from "./elements.js";
import { me, ownerPage } from "./frame.js";
import { HEALTH, badge, strip } from "./health.js";
import { count, lasted, number, percent, time } from "./words.js";

const EVERY_MS = 3000;
const TYPING_MS = 200; // a pause in which the search runs
const SORTS = { health: "Health", name: "Service", uptime: "Uptime", response: "Response", owner: "Owner", group: "Group" };

let mayOpenOwners = false;

/**
 * Draws the services into the container and keeps them current. owner: show only that owner's. answered and failed
 * get each answer of /api/v1/fleet, and each Error.
 */
export function servicesTable(container, { owner = "", answered = () => {}, failed = () => {} } = {}) {
  const form = filters(owner);
  container.append(...sections(form));
  container.hidden = true;
  let latest;
  const redraw = () => keepingFocus(container, () => draw(latest, form, owner));
  const refresh = keepAsking(() => `fleet?${query(owner ? { owner, scope: "owner" } : {})}`, EVERY_MS, (fleet) => {
    latest = fleet;
    container.hidden = false;
    redraw();
    answered(fleet);
  }, failed);
  me.then((reader) => {
    mayOpenOwners = reader.all_owners;
    if (latest) redraw();
  });
  const follow = () => {
    for (const field of form.elements) if (field.name) field.value = chosen()[field.name] ?? "";
    refresh();
  };
  const search = (remember) => {
    history[remember](null, "", address({ ...Object.fromEntries(new FormData(form)), page: "" }));
    refresh();
  };
  let typing;
  form.addEventListener("input", ({ target }) => {
    clearTimeout(typing);
    if (target.name === "q") typing = setTimeout(search, TYPING_MS, "replaceState");
    else search("pushState");
  });
  form.addEventListener("submit", (event) => event.preventDefault());
  container.addEventListener("click", (event) => {
    const link = event.target.closest("a[data-choice]");
    if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    history.pushState(null, "", address(JSON.parse(link.dataset.choice))); // its href may predate the last choice
    follow();
    if ("jump" in link.dataset) document.getElementById("services-title").focus();
  });
  addEventListener("popstate", follow);
  form.elements.q.value = chosen().q ?? "";
}

// --- the address ---

/** Returns the choices in the page's address, without those that the node would refuse. */
function chosen() {
  const { q, health, owner, group, sort, page } = Object.fromEntries(new URLSearchParams(location.search));
  return {
    q: q?.slice(0, 200),
    health: health === "retired" || Object.hasOwn(HEALTH, health) ? health : "",
    owner,
    group,
    sort: sort !== "health" && Object.hasOwn(SORTS, sort?.replace(/^-/, "")) ? sort : "",
    page: /^[1-9]\d*$/.test(page) ? Math.min(page, 200) : "",
  };
}

function query(changes) {
  return String(new URLSearchParams(Object.entries({ ...chosen(), ...changes }).filter(([, value]) => value)));
}

function address(changes) {
  return location.pathname + query(changes).replace(/^./, "?$&");
}

/** Returns a link that changes the choices. jump: it also moves the focus to the table. */
function choice(changes, { jump = false, ...attributes }, ...children) {
  const all = { page: "", ...changes };
  return element("a", { href: address(all), "data-choice": JSON.stringify(all), "data-jump": jump && "", ...attributes }, children);
}

// --- what stays ---

function filters(owner) {
  const field = (label, input) => element("label", { class: `by-${input.name}` }, element("span", {}, label), input);
  const menu = (label, name) => field(label, element("select", { name, id: `by-${name}` }));
  const hint = `name, ${owner ? "" : "owner, "}group, “down”, reason`;
  return element("form", { class: "filters", role: "search" },
    field("Search", element("input", { name: "q", type: "search", maxlength: 200, autocomplete: "off", spellcheck: "false", placeholder: hint })),
    menu("Health", "health"), !owner && menu("Owner", "owner"), menu("Group", "group"), menu("Sort by", "sort"));
}

function sections(form) {
  const section = (name, title, ...children) => element("section", { id: `${name}-section`, "aria-labelledby": `${name}-title` },
    element("h2", { id: `${name}-title`, tabindex: -1 }, title), children);
  return [
    element("section", { "aria-label": "Counts" }, element("ul", { id: "counts", class: "counts" })),
    section("current", "Current outages", element("ol", { id: "current", class: "current" }), element("p", { id: "more-outages" })),
    section("services", "Services", element("p", { id: "matches", class: "aside", role: "status" }), form,
      element("table", { id: "services", class: "services" }), element("nav", { id: "pager", class: "pager", "aria-label": "More services" })),
  ];
}

// --- what each answer changes ---

/** Rows change places as their health changes. The keyboard stays on its link. */
function keepingFocus(container, change) {
  const focused = document.activeElement;
  const href = focused.matches("a:not([data-choice])") && container.contains(focused) && focused.href;
  const section = focused.closest("section");
  change();
  if (!href || (focused.isConnected && focused.href === href)) return;
  [...section.querySelectorAll("a")].find((link) => link.href === href)?.focus({ preventScroll: true });
}

function draw(fleet, form, owner) {
  const now = chosen();
  drawCounts(fleet, now);
  drawOutages(fleet);
  const named = (names) => names.map((name) => [name, name]);
  const orders = Object.entries(SORTS).flatMap(([key, name]) => [[key, name], [`-${key}`, `${name}, reversed`]]);
  const menus = {
    health: [["", "All"], ...Object.entries(HEALTH), ...(fleet.counts.retired ? [["retired", "Retired"]] : [])],
    owner: [["", "All"], ...fleet.owners.map((id, n) => [id, fleet.owner_names[n]])],
    group: [["", "All"], ...named(fleet.groups)],
    sort: [["", "Health"], ...orders.slice(1)],
  };
  for (const [name, options] of Object.entries(menus)) {
    if (form.elements[name]) drawMenu(form.elements[name], options, now[name] ?? "");
  }
  const { matches, page, pages } = fleet;
  show("matches", matches ? count(matches, "service") : "No service matches");
  drawTable(fleet, now.sort || "health", owner);
  show("pager", pages > 1 && [
    page > 1 && choice({ page: page - 1 }, { jump: true, rel: "prev" }, "Previous"),
    element("span", {}, `Page ${number(page)} of ${number(pages)}`),
    page < pages && choice({ page: page + 1 }, { jump: true, rel: "next" }, "Next"),
  ]);
}

function drawMenu(menu, options, value) {
  const all = options.some(([each]) => each === value) ? options : [...options, [value, value]];
  show(menu.id, all.map(([each, text]) => element("option", { value: each }, text)));
  if (menu.value !== value) menu.value = value;
  menu.parentNode.hidden = all.length === 1;
}

function drawCounts({ counts, period, uptime_percent: up, unmeasured_percent: unmeasured }, now) {
  const tile = (health) => choice(
    { health: now.health === health ? "" : health, q: "", owner: "", group: "" },
    { jump: true, class: counts[health] ? `is-${health}` : "none", "aria-current": now.health === health && "true" },
    element("strong", {}, number(counts[health])), " ", badge(health));
  show("counts", Object.keys(HEALTH).map((health) => element("li", {}, tile(health))),
    period && element("li", {}, element("div", {}, element("strong", {}, percent(up)), ` Uptime in ${period.name}`,
      unmeasured > 0 && element("small", {}, `${percent(unmeasured)} of the time unmeasured`))));
}

function drawOutages({ outages, counts, at }) {
  document.getElementById("current-section").hidden = !outages.length;
  show("current", outages.map(({ id, name, since, why }) => element("li", {},
    followerLink(id, name),
    element("span", {}, why ?? "it missed its last turn"),
    element("span", { class: "none", title: since && `Since ${time(since)}` }, since && `for ${lasted(since, at)}`))));
  show("more-outages", counts.down > outages.length && [
    `These are the newest ${outages.length}. `,
    choice({ health: "down", q: "", owner: "", group: "" }, { jump: true }, `List all ${number(counts.down)}`),
  ]);
}

function drawTable({ services, period, at }, sort, owner) {
  const columns = {
    name: ({ id, name }) => followerLink(id, name),
    health: ({ health, since, why }) => [
      badge(health),
      health !== "up" && since && element("span", { class: "none" }, ` ${lasted(since, at)}`),
      why && element("small", {}, why),
    ],
    history: ({ history }) => strip(history),
    uptime: ({ uptime_percent: up, unmeasured_percent: unmeasured }) =>
      [percent(up), unmeasured >= 10 && element("small", {}, `${number(unmeasured)}% unmeasured`)],
    response: ({ response_ms: ms }) => ms === 0 ? "< 1 ms" : number(ms, " ms"),
    owner: ({ owner: id, owner_name: name }) => id && mayOpenOwners ? element("a", { href: ownerPage(id) }, name) : name || number(null),
    group: ({ group }) => group || number(null),
  };
  const keys = Object.keys(columns).filter((key) => key !== "owner" || !owner);
  const title = (key) => SORTS[key] ?? "Recent turns";
  const head = (key) => element("th",
    { scope: "col", class: key, "aria-sort": sort === key ? "ascending" : sort === `-${key}` && "descending" },
    SORTS[key] ? choice({ sort: sort === key ? `-${key}` : key }, {}, title(key)) : title(key),
    key === "uptime" && period && element("small", {}, period.name));
  const cell = (service, key) => element(key === "name" ? "th" : "td",
    { scope: key === "name" && "row", class: key, "data-label": title(key) }, columns[key](service));
  show("services", services.length > 0 && [
    element("thead", {}, element("tr", {}, keys.map(head))),
    element("tbody", {}, services.map((service) => element("tr", {}, keys.map((key) => cell(service, key))))),
  ]);
}
