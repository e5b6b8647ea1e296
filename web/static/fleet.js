// The page / : the fleet's health.

import { element, show } from "./elements.js";
import { headline } from "./health.js";
import { servicesTable } from "./services.js";
import { ago, time } from "./words.js";

const LEVELS = ["ok", "unknown", "warning", "critical"];

let answeredAt = 0; // by this machine's clock

servicesTable(document.getElementById("fleet"), { answered: draw, failed: drawSilence });

function draw({ cluster, node, at, counts, cluster_health, cluster_troubles }) {
  answeredAt = Date.now();
  const [ofFleet, sentence] = headline(counts);
  const text = cluster_health === "critical" ? "The cluster is not measuring" : sentence;
  document.title = `${text} – ${cluster}`;
  document.getElementById("top").className = LEVELS.findLast((level) => [ofFleet, cluster_health].includes(level));
  show("place", cluster);
  show("health", text);
  show("seen", at ? `As of ${time(at)}, from node ${node}. ` : "",
    ofFleet === "unknown" && ["Add some with ", element("code", {}, "super-node fleet apply FILE"), "."]);
  show("cluster-troubles", cluster_troubles.map((trouble) =>
    element("li", {}, element("a", { href: "/cluster" }, "Cluster"), ": ",
      trouble.split("`").map((part, n) => n % 2 ? element("code", {}, part) : part))));
}

function drawSilence(error) {
  document.title = "Unreachable – super node";
  document.getElementById("top").className = "unknown stale";
  show("health", error.code ? error.message : "This node is unreachable");
  if (answeredAt) show("seen", `Last updated ${time(answeredAt)}, ${ago(answeredAt)}.`);
  show("cluster-troubles");
}
