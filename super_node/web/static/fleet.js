// The page / : the fleet's health.

import { element, show } from "./elements.js";
import { drawHeader, drawStale } from "./header.js";
import { headline } from "./health.js";
import { servicesTable } from "./services.js";
import { time } from "./words.js";
import { root, title } from "./site.js";

servicesTable(document.getElementById("fleet"), { answered: draw, failed: drawSilence });

/** Returns the fleet's headline, unless the cluster is worse off. */
function overall(fleet) {
  if (fleet.cluster_health === "critical") return ["critical", "The cluster is not measuring"];
  const [level, sentence] = headline(fleet);
  return [fleet.cluster_health === "warning" && level !== "critical" ? "warning" : level, sentence];
}

function draw(fleet) {
  const { node, at, measuring, counts, cluster_troubles } = fleet;
  const [level, sentence] = overall(fleet);
  const isEmpty = measuring && !Object.values(counts).some(Boolean);
  document.title = `${sentence} – ${title}`;
  drawHeader(level, sentence, at > 0 && `As of ${time(at)}, from node ${node}.`);
  document.getElementById("fleet").hidden = isEmpty;
  show("cluster-troubles", cluster_troubles.map((trouble) =>
    element("li", {}, element("a", { href: `${root}/cluster` }, "Cluster"), ": ",
      trouble.split("`").map((part, n) => n % 2 ? element("code", {}, part) : part))));
}

function drawSilence(error) {
  document.title = `Unreachable – ${title}`;
  drawStale(error.message);
  show("cluster-troubles");
}
