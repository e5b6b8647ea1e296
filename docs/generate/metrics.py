"""metrics.md: from web/metric_table.py, and the library's from raft/metrics.py."""

from __future__ import annotations

from docs.generate.markdown import Blocks, code, escaped, sentence, table
from super_node.raft import metrics as library
from super_node.web.metric_table import GROUPS, METRICS, PREFIX

_INTRODUCTION = """\
# Metrics reference

Every node serves {count} metrics in the Prometheus format at `/metrics` on its `http_port`, in addition to
the standard `process_*` and `python_info` metrics. If the cluster has users, the scraper needs permission for
`INFO`. `deploy/monitoring/` has a scrape configuration, alert rules and a Grafana dashboard; see
[monitoring](../operating/monitoring.md).

- Where etcd has the same metric, the name is etcd's with `supernode_` in place of `etcd_`.
- Every node applies the same ledger, so every node reports the ledger metrics for the whole cluster. Do not
  sum them across nodes.
- There are no series for individual followers. Use the [HTTP API](http-api.md) or [MongoDB](mongodb.md) for
  those.
- A `peer` label is the other node's id."""

_LIBRARY = """\
A node with [your own machine](../guides/state-machine.md#operate-it) has these metrics instead, through
`super-raft serve --http` or a `RaftCollector`. Each also has the label `node`."""


def page() -> Blocks:
    yield _INTRODUCTION.format(count=len(METRICS))
    for title, metrics in GROUPS.items():
        yield f"## {title}"
        yield table(
            ("Metric", "Type", "Labels", "Description"),
            (
                (
                    code(PREFIX + name),
                    each.type,
                    ", ".join(map(code, each.labels)),
                    sentence(escaped(each.help)),
                )
                for name, each in metrics.items()
            ),
        )

    yield "## A state machine of your own"
    yield _LIBRARY
    yield table(
        ("Metric", "Type", "Labels", "Description"),
        (
            (code(library.PREFIX + name), metric.type, metric.label and code(metric.label), metric.help)
            for name, metric in library.METRICS.items()
        ),
    )
