// The part of a service's page that lists its entries in the audit trail.

import { ask } from "./asking.js";
import { element, show } from "./elements.js";
import { length, time } from "./words.js";

const SHOWN = 20;
const EVERY_MS = 60_000;
const ACTIONS = {
  add: "Added", enroll: "Enrolled again", remove: "Removed", retire: "Retired", pardon: "Pardoned", name: "Name",
  group: "Group", owner: "Owner", weight: "Weight", check: "Health check", maintenance: "Maintenance", excuse: "Downtime excused",
  correction: "Correction", adjustment: "Points adjusted", claim: "Claim", notify: "Notifications", push: "Push reports",
};

/** Shows the newest changes, and keeps them current. The section stays hidden from a user who may not read them. */
export async function keepChanges(id, ownerName) {
  try {
    if (!document.hidden || !document.querySelector("#changes li")) draw((await newest(id)).map((entry) => named(entry, ownerName)));
  } catch (error) {
    if (error.code === 403) return;
  }
  setTimeout(keepChanges, EVERY_MS, id, ownerName);
}

/** Returns the entry with ownerName(id) in place of each owner's id. */
function named(entry, ownerName) {
  const user = entry.user === `owner.${entry.owner}` ? ownerName(entry.owner) : entry.user;
  if (entry.action === "owner") return { ...entry, user, old: ownerName(entry.old), new: ownerName(entry.new) };
  return { ...entry, user, new: entry.new?.owner ? { ...entry.new, owner: ownerName(entry.new.owner) } : entry.new };
}

/** A page of the trail can be empty although more follow. */
async function newest(id) {
  const entries = [];
  for (let before = 0; before !== null && entries.length <= SHOWN;) {
    const page = await ask(`audit/${encodeURIComponent(id)}?before=${before}`);
    entries.push(...page.entries);
    before = page.before;
  }
  return entries;
}

function draw(entries) {
  document.getElementById("audit").hidden = false;
  show("changes", entries.length ? entries.slice(0, SHOWN).map(line) : element("li", { class: "none" }, "None."));
  show("more-changes", entries.length > SHOWN && ["The command ", element("code", {}, "super-node audit"), " lists earlier changes."]);
}

function line({ at, user, action, old, new: now }) {
  const change = old === null ? words(now) : `${words(old)} → ${words(now) || "none"}`;
  return element("li", {}, element("time", {}, time(at)),
    element("span", {}, `${ACTIONS[action] ?? action}${change && `: ${change}`}`, element("small", {}, `by ${user}`)));
}

function words(value) {
  if (value === null || typeof value !== "object") return String(value ?? "");
  if (Array.isArray(value)) return value.map(words).join(" ");
  if (value.every_s) return words({ period: length(value.every_s), grace_time: length(value.grace_s), token: value.token ?? null });
  const given = Object.entries(value).filter(([name, each]) => each !== null && each !== "" && name !== "secrets_index");
  return given.map(([name, each]) => `${name.replaceAll("_", " ")} ${name === "from" || name === "until" ? time(each) : words(each)}`).join(", ");
}
