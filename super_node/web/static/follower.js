// The page /f/<id> : one service.

import { ask, keepAsking } from "./asking.js";
import { keepChanges } from "./changes.js";
import { dailyCharts } from "./days.js";
import { element, show } from "./elements.js";
import { me, ownerPage } from "./frame.js";
import { drawHeader, drawStale } from "./header.js";
import { awayNow, drawFindings, drawMaintenance, drawTests, isLong } from "./terms.js";
import { change, count, duration, length, number, percent, time } from "./words.js";
import { title } from "./site.js";

const id = decodeURIComponent(location.pathname.split("/").pop());
const POINTS = {
  Balance: "balance", Earned: "earned", Penalties: "penalties", Adjusted: "adjusted", Claimed: "claimed",
};
const PERIODS = { 1: "Today (UTC)", 7: "7 days", 30: "30 days", 90: "90 days" };
const BASES = { turns: "based on turns, not time", mixed: "partly based on turns" };
const OUTAGES = 10; // shown
const SHOWN = 10; // on record, and of what the nodes saw
const PAGE = 100; // turns
const RECORD_MS = 30_000; // MongoDB is asked so often
const MOST_POINTS = 1e9; // of a turn, whatever the weight

let latest = {}; // what the ledger says of the follower
let turns = []; // newest first: those that the ledger keeps, behind them earlier ones
let earlier = 0; // how many of those were asked for, at most
let periods = []; // what MongoDB says of PERIODS
let explainedAt = 0; // when MongoDB was last asked why the turns ended as they did

document.title = `${id} – ${title}`;
show("place", id);
keepAsking(() => `followers/${encodeURIComponent(id)}`, 5000, draw, (error) => drawStale(error.message));
keepAsking(() => `records/${encodeURIComponent(id)}`, RECORD_MS, drawRecord, () => {});

function draw(follower) {
  const isFirst = !latest.id;
  if (isFirst && "owner" in follower) keepChanges(id, (owner) => (owner === latest.owner && latest.owner_name) || owner);
  const [level, sentence, outlook] = headline(follower);
  drawHeader(level, sentence, `${outlook} As of ${time(Date.now())}.`);
  latest = follower;
  const name = follower.name ?? id;
  document.title = `${name} – ${title}`;
  show("place", name);
  for (const each of document.querySelectorAll("[data-needs]")) each.hidden = !each.dataset.needs.split(" ").every((field) => follower[field]);
  if (isFirst) document.getElementById("scoring").open = !follower.paid_for_time;
  me.then((reader) => drawProfile(follower, reader));
  turns = joined(follower.history, turns);
  drawPoints();
  drawUptime();
  show("next", nextTurn(follower));
  drawTurns();
  drawTests(follower);
  drawPush(follower);
  drawMaintenance(follower);
  show("rules", rules(follower).filter(Boolean).map((rule) => element("li", {}, rule)));
  explain();
}

function drawPush({ push, check }) {
  show("push", push && [
    `A push is expected every ${length(push.every_s)}, with a grace time of ${length(push.grace_s)}. `,
    push.state === "no_token" ? "The service needs a new token from the operator."
      : push.pushed_at ? `Last push: ${time(push.pushed_at)}.` : "No push has arrived yet.",
    check && " Pushes do not count while the service has a health check.",
  ]);
}

function drawProfile({ owner, owner_name: name = owner, group }, reader) {
  const mayOpen = reader.all_owners || reader.owner === owner;
  show("profile", owner && ["Owner: ", mayOpen ? element("a", { href: ownerPage(owner) }, name) : name, ". "], group && `Group: ${group}.`);
}

/** The ledger keeps what the nodes saw for fewer turns than it keeps outcomes: MongoDB has it for the others. */
async function explain() {
  const tested = latest.check || latest.response_times?.length;
  if (!tested || turns.every(({ why }) => why) || Date.now() - explainedAt < RECORD_MS) return;
  explainedAt = Date.now();
  const page = await ask(`turns/${encodeURIComponent(id)}?count=${PAGE}`).catch(() => ({ turns: [] }));
  turns = explained(turns, page.turns);
  drawTurns();
}

/** These turns; for one that does not say why, the same of the others, if that does. */
function explained(some, others) {
  return some.map((turn) => turn.why ? turn : others.find(({ interval, why }) => why && interval === turn.interval) ?? turn);
}

/** history, and behind it the known turns that are older. After a gap between both they are forgotten. */
function joined(history, known) {
  if (!history.some(({ interval }) => interval === known[0]?.interval)) earlier = 0;
  const older = known.filter(({ interval }) => interval < history.at(-1)?.interval);
  return [...explained(history, known), ...older].slice(0, history.length + earlier);
}

function drawTurns() {
  show("turns", [...turns].reverse().map(square));
  const reasons = silences(turns).map((period) => reason(period, latest));
  show("reasons", reasons.length ? reasons : element("li", { class: "none" }, "None."));
  drawFindings(earlier ? turns : turns.slice(0, SHOWN), !latest.paid_for_time);
}

document.getElementById("more").addEventListener("click", async () => {
  earlier += PAGE;
  const before = turns.at(-1)?.interval ?? 0;
  const path = `turns/${encodeURIComponent(id)}?before=${before}&count=${PAGE}`;
  const page = await ask(path).catch(() => ({ problem: "the node cannot read MongoDB now", turns: [] }));
  turns.push(...page.turns.filter(({ interval }) => interval < turns.at(-1).interval));
  drawTurns();
  show("kept",
    page.problem ? `Unavailable: ${page.problem}. ` : page.before === null && "No earlier turns are stored. ",
    latest.policy?.outcomes === "exceptions" && "Older turns are stored only if they were missed or excused.");
});

function drawPoints() {
  show("points",
    Object.entries(POINTS).map(([name, field]) => point(name, number(latest[field]))),
    periods.map(({ days, points, turns, answered, excused }) =>
      point(PERIODS[days], change(points), `${number(answered)} of ${count(turns, "turn")} answered, ${number(excused)} excused`)));
}

function point(name, value, title) {
  return element("div", { title }, element("dt", {}, name), element("dd", {}, value));
}

/** Whether the cluster counts time, which it does once all nodes run release 0.9.0. */
function countsTime(follower) {
  return "health" in follower;
}

/** Draws the uptime of the pay period, and of the recent days or else the total. MongoDB adds the spans that the ledger lacks. */
function drawUptime() {
  document.getElementById("uptime").hidden = !countsTime(latest);
  if (!countsTime(latest)) return;
  const kept = latest.recent_uptime ?? [];
  const recent = [...kept, ...periods.slice(kept.length)];
  show("days", latest.days && dailyCharts(latest.days, kept.at(-1)?.days === latest.days.length));
  show("percentages", latest.period && uptime(`Period ${latest.period.name}`, latest.period),
    recent.length ? recent.map((each) => uptime(PERIODS[each.days], each)) : uptime("Total", latest));
  const outages = latest.outages.slice(0, OUTAGES).map(outage);
  show("outages", outages.length ? outages : element("li", { class: "none" }, "None."));
}

function uptime(name, { uptime_percent: up, unmeasured_percent: unmeasured, uptime_basis: basis }) {
  const notes = [unmeasured && `${percent(unmeasured)} unmeasured`, BASES[basis]].filter(Boolean);
  return point(name, [percent(up), notes.map((note) => element("small", {}, note))]);
}

function outage({ from, until, reason }) {
  const lasted = duration(Math.max(0, (until ?? Date.now()) - from) / 1000);
  return element("li", {}, element("time", {}, time(from)), element("span", {}, `${lasted}${until ? "" : " so far"}: ${reason}`));
}

/** What MongoDB has on record. */
function drawRecord({ problem, periods: found, adjustments, bans, claims }) {
  periods = found;
  if (latest.id) drawPoints();
  drawUptime();
  const lines = [
    ...adjustments.map(({ at, amount, reason }) => [at, `Adjusted by ${change(amount)}: ${reason}`]),
    ...claims.map((claim) => [claim.at, claimed(claim)]),
    ...bans.map((ban) => [ban.from, banned(ban)]),
  ];
  lines.sort(([one], [other]) => other - one);
  const shown = lines.slice(0, SHOWN).map(([at, text]) =>
    element("li", {}, element("time", {}, time(at)), element("span", {}, text)));
  const none = problem ? `Unavailable: ${problem}` : "None.";
  show("record", shown.length ? shown : element("li", { class: "none" }, none));
}

function claimed({ id: name, amount, accepted, payout, state, paid_at }) {
  if (!accepted) return `Claim of ${count(amount, "point")} rejected: insufficient balance`;
  if (amount < 0) return `Payout ${payout} was undone: ${count(-amount, "point")} returned`;
  const labels = { waiting: "Claimed, waiting for payment", undone: "Claimed, then undone" };
  const paid = payout ? "Payout marked as paid" : "Paid"; // a period's payout may have carried this owner's money
  const label = state === "paid" ? `${paid} ${time(paid_at)}` : labels[state] ?? "Claimed";
  return `${label}: ${count(amount, "point")} (${payout ? `payout ${payout}` : name})`;
}

function banned({ until, reason, ended_by: end }) {
  const ending = end?.startsWith("pardon") ? `. Ended by a ${end}` : end === "retirement" ? ". Ended by retirement" : "";
  const isExact = end?.startsWith("pardon"); // otherwise `until` may be only the cooldown's end
  return `Banned until ${isExact ? "" : "at least "}${time(until)}: ${cause(reason)}${ending}`;
}

/** Why it was banned. */
function cause(reason) {
  return reason === "spam" ? "it sent too many reports out of turn" : "it missed too many turns in a row";
}

/** Returns a level, which gives the color, a sentence on the health, and what it means for the points. */
function headline(follower) {
  const [level, sentence, outlook] = standing(follower);
  const { health, health_since: since, outages, history, retired, state, misses_in_row: misses } = follower;
  const away = follower.paid_for_time && isProbedInBan(follower) && awayNow(follower);
  if (away) return inMaintenance(away);
  if (!countsTime(follower) || retired || (state === "active" && awayNow(follower))) return [level, sentence, outlook];
  const onlyPoints = follower.paid_for_time && (isProbedInBan(follower) || (state === "active" && isTested(follower)));
  const more = onlyPoints ? "" : state !== "active" ? `${sentence}. ${outlook}` : misses ? outlook : "";
  if (health === "down") {
    const [down, { reason }] = [`Down since ${time(since)}`, outages[0]];
    return isLong(reason) ? ["critical", down, `Reason: ${reason}. ${more}`] : ["critical", `${down}: ${reason}`, more];
  }
  if (health === "up") return [state === "active" || onlyPoints ? "ok" : "warning", `Up since ${time(since)}`, more];
  if (health === "maintenance") return ["warning", "Maintenance has ended. Waiting for its next turn", more];
  const why = history[0]?.why ?? history[0]?.excuse;
  return ["warning", history.length ? `Unmeasured since ${time(since)}` : "Waiting for its first turn", `${why ? `Last turn: ${why}. ` : ""}${more}`];
}

function inMaintenance({ until, reason }) {
  return ["ok", `In maintenance until ${time(until)}`, `Reason: “${reason}”.`];
}

/** Returns the same for the follower's state: active, banned or left. */
function standing(follower) {
  const { state, banned_until, ban_reason, misses_in_row: misses, misses_to_ban: left } = follower;
  if (state === "left") {
    const counted = !countsTime(follower) ? "" : ` This time ${follower.retired ? "is not counted" : "counts as downtime"}.`;
    const sentence = isRetired(follower) ? "Retired" : follower.removed ? "Removed by an admin" : "Left the cluster";
    return ["unknown", sentence, `This follower gets no turns until ${comeback(follower)}.${counted}`];
  }
  if (isProbedInBan(follower)) {
    const outlook = `${isPushing(follower) ? "Its pushes still count for its uptime" : "The nodes still probe it"}. It neither earns nor loses points until ${comeback(follower)}.`;
    return ["critical", `Banned, because ${cause(ban_reason)}`, outlook];
  }
  if (state === "banned") {
    const seconds = Math.ceil((banned_until - Date.now()) / 1000);
    const when = seconds > 0 ? `in ${duration(seconds)}` : "now";
    const next = !isTested(follower) ? `The follower may join again ${when}.`
      : follower.departed ? `The follower has left, and gets no turns until ${comeback(follower)}.`
      : `The ban expires ${seconds > 0 ? when : "with the next interval"}.`;
    return ["critical", `Banned until ${time(banned_until)}, because ${cause(ban_reason)}`, next];
  }
  const away = awayNow(follower);
  if (away) return inMaintenance(away);
  const more = misses ? "more " : "";
  const next = `${count(left, `${more}miss`, `${more}misses`)} in a row would result in a ban.`;
  if (!misses) return ["ok", "Active", next];
  const turns = misses === 1 ? "turn" : `${number(misses)} turns`;
  return [misses >= left ? "warning" : "ok", `Active, but missed its last ${turns}`, next];
}

/** Whether the nodes' tests or its pushes decide its turns, not a follower program's reports. */
function isTested({ kind, check, push }) {
  return kind === "member" || Boolean(check || push);
}

function isPushing({ check, push }) {
  return Boolean(push) && !check;
}

/** Whether an admin has retired it. A removed member has `retired` too. */
function isRetired({ retired, kind }) {
  return retired && kind !== "member";
}

function isProbedInBan(follower) {
  return follower.state === "banned" && countsTime(follower) && isTested(follower) && !follower.departed;
}

/** What makes a follower active again. */
function comeback(follower) {
  if (isRetired(follower) || follower.removed) return "an admin enrolls it again";
  if (isProbedInBan(follower)) {
    return `${isPushing(follower) ? "its pushes arrive" : "a probe passes"}${follower.banned_until > Date.now() ? ` after ${time(follower.banned_until)}` : ""}`;
  }
  if (!isTested(follower) || isPushing(follower)) return "it joins again";
  if (follower.state === "banned" && !follower.departed) return "its ban expires";
  return follower.check ? "it joins again, or an admin sets its health check again" : "it is a member of the cluster again";
}

function nextTurn(follower) {
  const { state, turn, next_turn, next_turn_at } = follower;
  if (state !== "active") return `No ${isProbedInBan(follower) ? "points" : "turns"} until ${comeback(follower)}`;
  if (turn !== null && (isTested(follower) || awayNow(follower))) return `Current turn: interval ${turn}`;
  if (turn !== null) return `Current turn: interval ${turn}, waiting for a report`;
  return `Next turn: interval ${next_turn}, at ${time(next_turn_at)}`;
}

/** A turn has one time on this page: when its interval opened. */
function began({ opened_at, closed_at }) {
  return time(opened_at ?? closed_at);
}

function square(turn) {
  const { interval, outcome, delta, why } = turn;
  const what = outcome === "hit" ? "answered" : outcome;
  const title = `Interval ${interval}, ${began(turn)}: ${what}, ${change(delta)}${why ? `; ${why}` : ""}`;
  return element("li", { class: outcome, title }, element("span", { class: "unseen" }, title));
}

/** The turns without an answer, newest first; those that followed each other and ended alike are one silence. */
function silences(history) {
  const found = [];
  const ending = ({ outcome, excuse, seen = [] }) =>
    JSON.stringify([outcome, excuse, outcome === "missed" && seen.map(({ saw }) => saw)]);
  history.forEach((turn, n) => {
    if (turn.outcome === "hit") return;
    const follows = n > 0 && history[n - 1].interval - turn.interval <= latest.policy.turn_every;
    if (follows && ending(history[n - 1]) === ending(turn)) found.at(-1).push(turn);
    else found.push([turn]);
  });
  return found;
}

function reason(period, { kind, check, push }) {
  const [newest, oldest] = [period[0], period.at(-1)];
  const from = newest === oldest ? "" : `${began(oldest)} to `;
  const lost = period.reduce((sum, turn) => sum + turn.delta, 0);
  const silence = kind === "member" ? "the node did not respond to pings"
    : push && !check ? "no push reported it up in time"
    : `no ${check ? "valid response" : "report"} arrived before the interval ended`;
  const why = newest.outcome === "missed"
    ? `missed${newest.why ? ` (${newest.why})` : `: ${silence}`}. ${change(lost)} points.`
    : `excused: ${newest.excuse ?? "the reason is not available"}. No points earned or lost.`;
  return element("li", {},
    element("time", {}, from + began(newest)),
    element("span", {}, `${count(period.length, "turn")} ${why}`));
}

function rules(follower) {
  const { policy, kind, check, weight = 1 } = follower;
  const { interval_ms, turn_every, reward, penalty, ban_threshold, ban_cooldown_s, max_spam } = policy;
  const [earned, lost] = [reward, penalty].map((points) => Math.min(points * Number(weight), MOST_POINTS));
  const banEnds = isPushing(follower) ? ". The ban ends when pushes arrive after that time." : countsTime(follower)
    ? ". The probes continue, their turns are excused, and the ban ends when a probe passes after that time."
    : ", which expires automatically.";
  const byMajority = "weight" in follower; // under older rules the leader alone judges a member
  return [
    `Each follower is scored in one turn every ${duration(interval_ms * turn_every / 1000)}.`,
    check && "Each voting node runs the health check once per turn, and the majority of the results decides. " +
      "If there are too few results, or no majority, the turn is excused. The service needs no follower program.",
    isPushing(follower) && "A turn is answered if the last push is no older than the period plus the grace time.",
    kind === "member" && (byMajority
      ? "The other nodes ping this node in each turn, and the majority decides. If any node reaches it, its own vote counts too."
      : "The leader pings this node in each turn."),
    (weight === 1 ? "" : `This follower has weight ${weight.toLocaleString("en")}. `) +
      `An answered turn earns ${count(earned, "point")}, and a missed turn costs ${number(lost)}.`,
    "A missed turn is excused if the leader changed, if most nodes were unreachable, or if more than " +
      `${policy.excuse_above_percent}% of at least 10 turns were missed in the same interval.`,
    `A follower that is excused ${count(ban_threshold, "time")} in a row because other followers also missed is considered down. ` +
      "Its further misses cost points.",
    `Missing ${count(ban_threshold, "turn")} in a row results in a ban of at least ${duration(ban_cooldown_s)}` +
      (isTested(follower) ? banEnds : `. So does sending ${count(max_spam, "report")} out of turn.`),
    check && `Sending ${count(max_spam, "report")} out of turn also results in a ban.`,
    countsTime(follower) && "Uptime is the time up, divided by the time up or down. Maintenance and unmeasured time are left out. " +
      "A confirmed failure is downtime even if its turn is excused. It counts from the end of the turn before.",
    !isTested(follower) && `Followers must run version ${[policy.follower_version].flat().join(" or ")}.`,
  ];
}
