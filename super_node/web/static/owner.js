// The page /o/<id> : an owner's services, its pay in the running period, and its statements.

import { keepAsking } from "./asking.js";
import { element, show } from "./elements.js";
import { drawHeader, drawStale } from "./header.js";
import { headline } from "./health.js";
import { servicesTable } from "./services.js";
import { number, percent, time } from "./words.js";
import { root, timeZone as planZone, title } from "./site.js";

const EVERY_MS = 10_000;
const PATIENCE_MS = 15_000; // the node may have to compute the whole fleet's amounts first
const NEWEST = 3; // statements that are always in view
const HELD = {
  "no account": "The payer has no account for you, so your money is carried forward until you provide one.",
  "below minimum": "The sum is below the minimum for a payment. An amount below the minimum is carried to the next payout.",
};

const id = decodeURIComponent(location.pathname.split("/").pop());
const byId = (name) => document.getElementById(name);

let latest = null;
let page = 1; // of the calculation

show("place", id);
servicesTable(byId("fleet"), { owner: id, answered: drawHealth, failed: (error) => drawStale(error.message) });
const refresh = keepAsking(() => `owners/${encodeURIComponent(id)}?page=${page}`, EVERY_MS, draw, drawTrouble, PATIENCE_MS);
byId("lines-previous").addEventListener("click", () => turn(-1));
byId("lines-next").addEventListener("click", () => turn(1));

function turn(by) {
  page = Math.min(Math.max(latest.page + by, 1), latest.pages);
  refresh();
}

function drawHealth(fleet) {
  drawHeader(...headline(fleet), fleet.at > 0 && `As of ${time(fleet.at)}.`);
}

function drawTrouble(error) {
  const why = error.code === 404 ? "There is no owner with this id" : error.message;
  if (!latest) show("pay-notes");
  show("pay-trouble", `These figures ${latest ? "are not being updated" : "are not available now"}. ${why}.`);
}

function draw(owner) {
  latest = owner;
  document.title = `${owner.name} – ${title}`;
  show("place", element("bdi", {}, owner.name));
  show("pay-trouble");
  drawFigures(owner);
  drawCalculation(owner);
  drawStatements(owner);
}

function drawFigures({ period, pay, points, problem, at }) {
  const figure = (name, ...value) => element("div", {}, element("dt", {}, name), element("dd", {}, value));
  const provisional = element("strong", { class: "provisional" }, "Provisional");
  show("pay-span", period && `${period.name}, as of ${time(at)}`);
  show("pay", period && [
    pay && figure(["Earned so far ", provisional], money(pay.earned, pay.currency)),
    pay && pay.amount !== pay.earned && figure("Payment if the period ended now", money(pay.amount, pay.currency)),
    pay?.basis !== "time" && figure("Points", number(points)),
  ]);
  const notes = period ? [
    `The period ends on ${moment(period.until, period.timezone)}.`,
    pay && "Only its payout fixes the amount.",
    pay?.pool && (pay.rate ? "The amount can fall if the pool does not cover all owners."
      : "It is your share of the whole pool by the figures so far, so it can fall as well as rise."),
    HELD[pay?.held],
    problem && "No amount is shown, because the pay plan cannot be applied. Please tell the operator.",
  ] : ["No pay period is running yet."];
  show("pay-notes", element("p", {}, notes.filter(Boolean).join(" ")));
}

function drawCalculation({ pay, services, page: shown, pages }) {
  byId("calculation").hidden = !services.length && !(pay?.steps.length > 2);
  show("calculation-title", pay ? "How the amount is calculated" : "Points by service");
  show("terms", pay && [
    element("p", {}, "Each service earns base × factor × price, rounded down."),
    element("dl", {}, Object.entries(pay.terms).map(([name, text]) => [element("dt", {}, name), element("dd", {}, text)])),
  ]);
  const explained = (value, why) => [value, element("small", {}, why)];
  const columns = pay ? {
    Base: (line) => explained(line.pay.base, line.pay.why_base),
    Factor: (line) => explained(line.pay.factor, line.pay.why_factor),
    Earned: (line) => explained(money(line.pay.amount, pay.currency), line.pay.product),
  } : { Uptime: (line) => percent(line.uptime_percent), Points: (line) => number(line.points) };
  // No links: a service that was transferred in this period is listed, but its page is the new owner's.
  const row = (line) => element("tr", {}, element("th", { scope: "row" }, line.name),
    Object.entries(columns).map(([name, cell]) => element("td", { "data-label": name }, cell(line))));
  show("lines", services.length > 0 && [
    element("thead", {}, element("tr", {}, ["Service", ...Object.keys(columns)].map((name) => element("th", { scope: "col" }, name)))),
    element("tbody", {}, services.map(row)),
  ]);
  byId("lines-pager").hidden = pages === 1;
  byId("lines-previous").setAttribute("aria-disabled", shown === 1);
  byId("lines-next").setAttribute("aria-disabled", shown === pages);
  show("lines-page", `Page ${number(shown)} of ${number(pages)}`);
  show("steps", pay?.steps.map(({ text, amount }, n, all) => element("div", {},
    element("dt", {}, n === all.length - 1 ? "Payment if the period ended now" : text),
    element("dd", {}, money(amount, pay.currency)))));
}

function drawStatements({ statements, unpaid_periods: unpaid, ended, balances, pay }) {
  const item = ({ payout, period, currency, amount, carried, state, paid_at: paidAt, url }) => element("li", {},
    element("span", {}, element("a", { href: root + url }, period, payout !== period && `: ${payout}`)),
    element("span", { class: "none" }, isZero(amount) ? "Nothing to pay" : paidAt ? `Paid on ${day(paidAt, planZone)}`
      : state === "returned" ? "Returned, and added to your balance" : "Not paid yet"),
    element("span", {}, money(amount, currency), !isZero(carried) && element("small", {}, `${money(carried, currency)} carried`)));
  byId("statements-section").hidden = !pay && !statements.length && !ended.length && !balances.length;
  byId("earlier").hidden = statements.length <= NEWEST;
  show("statements", statements.slice(0, NEWEST).map(item));
  show("earlier-statements", statements.slice(NEWEST).map(item));
  const owed = balances.filter((each) => !isZero(each.owed)).map((each) => money(each.owed, each.currency));
  show("balance", owed.length > 0 && `Your balance for the next payout: ${owed.join(", ")}.`);
  const waiting = unpaid.map((period) => {
    const found = ended.find((each) => each.period === period);
    return found ? `${period} (${money(found.earned, found.currency)} earned)` : period;
  });
  show("unpaid", unpaid.length ? `Ended, and waiting for a payout: ${waiting.join(", ")}.`
    : !statements.length && "None yet. Each payout of a period adds one.");
}

/** Returns "1,234.50 EUR" for "1234.50". An amount is never a Number, which would lose digits. */
function money(amount, currency) {
  const [whole, fraction] = amount.replace("-", "").split(".");
  return `${amount.startsWith("-") ? "−" : ""}${BigInt(whole).toLocaleString("en")}${fraction ? `.${fraction.replace(/(?<=..)0+$/, "")}` : ""} ${currency}`;
}

function isZero(amount) {
  return !/[1-9]/.test(amount);
}

function day(ms, timeZone = undefined) {
  return new Date(ms).toLocaleDateString("en-GB", { dateStyle: "medium", timeZone });
}

/** Returns a moment in the period's time zone, or in the reader's if the browser does not know that zone. */
function moment(ms, timeZone) {
  try {
    return `${day(ms, timeZone)} at ${new Date(ms).toLocaleTimeString("en-GB", { timeStyle: "short", timeZone })} (${timeZone ?? "your time"})`;
  } catch {
    return moment(ms, undefined);
  }
}
