// The page / : the fleet's health.

import { drawHeader, drawStale } from "./header.js";
import { headline } from "./health.js";
import { drawProblems } from "./problems.js";
import { servicesTable } from "./services.js";
import { time } from "./words.js";
import { title } from "./site.js";

servicesTable(document.getElementById("fleet"), { answered: draw, failed: drawSilence });

/** Returns the fleet's headline, unless the cluster is worse off. */
function overall(fleet) {
  if (fleet.cluster_health === "critical") return ["critical", "The cluster is not measuring"];
  const [level, sentence] = headline(fleet);
  return [fleet.cluster_health === "warning" && level !== "critical" ? "warning" : level, sentence];
}

function draw(fleet) {
  const { node, site, at, measuring, counts, problems = [] } = fleet;
  const [level, sentence] = overall(fleet);
  const isEmpty = measuring && !Object.values(counts).some(Boolean);
  document.title = `${sentence} – ${title}`;
  drawHeader(level, sentence, at > 0 && `As of ${time(at)}, from ${site ?? `node ${node}`}.`);
  document.getElementById("fleet").hidden = isEmpty;
  const [heading, actions] = ["services-title", "service-actions"].map((id) => document.getElementById(id));
  if (!isEmpty && heading.nextSibling !== actions) heading.after(actions);
  drawProblems(problems);
}

function drawSilence(error) {
  document.title = `Unreachable – ${title}`;
  drawStale(error.message);
  drawProblems([]);
}
