"""http-api.md: /api/v1 from web/openapi.json, and the other routes of the HTTP port from fields.yaml."""

from __future__ import annotations

from docs.generate.fields import (
    DATA,
    OPENAPI,
    Fields,
    Tree,
    field_table,
    is_inside,
    of_entry,
    of_schema,
    resolved,
    types_of,
)
from docs.generate.markdown import Blocks, code, link, listed, sentence, table
from super_node.web.app import route_of
from super_node.web.routes import PUBLIC, Needs
from super_node.web.views import ROUTES

BASE: str = OPENAPI["servers"][0]["url"]
OPERATIONS: dict[str, Tree] = {BASE + path: each["get"] for path, each in OPENAPI["paths"].items()}

_INTRODUCTION = """\
# HTTP API reference

Every node serves these routes on its `http_port`, with HTTPS if `security.client_tls` is set. Except for the
[pages with forms](#pages-with-forms) and [push reports](#push-reports), they are read-only: any method
other than GET and HEAD returns 405. Requests have [limits](limits.md#http).

```sh
curl http://127.0.0.1:7301/api/v1/followers/node-1
```"""

_AUTHENTICATION = """\
## Authentication

If `security.users_file` is set, log in as a user of the client port, with its client certificate or with HTTP
Basic authentication. The user needs permission for the [command](commands.md) that the table above lists for
the route.

If `web.url` is set, and is not a node's own HTTP port, these routes require a password or a session on every
node, with or without a users file. [Behind a proxy](../operating/tls.md#use-your-own-proxy), neither the user
`default` nor a client certificate identifies a visitor.

Without a users file, the routes that list a permission require the `Host` header to be an IP address,
`localhost`, a node's host name or the host of `web.url`, and return 421 otherwise. This prevents DNS
rebinding. A reverse proxy must send one of these as `Host`."""

_PUSH = """\
## Push reports

GET, HEAD or POST to `/push/TOKEN` on any node [reports](../guides/self-reporting.md#push-from-cron) that a
service is up. It needs no login. With `status=down` (or `fail`, `failed`, `error`) in the query, a form
or a JSON object, it reports that the service is down. All other data is ignored. `GET /push/-/test` returns
the cluster's id if the node could accept a push. With `GET /push/-/lineage`, a restored cluster proves to
[its predecessor](../operating/restore.md#outdated-books) that it has the same books.

| Status | Meaning |
| --- | --- |
| 200 | A majority of the nodes has stored this push, or a push from a moment before that stands for it |
| 403 | The `User-Agent` is that of a chat's link preview, and the push does not count |
| 404 | The token is unknown or revoked, or the follower has left |
| 413 | The body is [too large](limits.md#http), and the push does not count |
| 429 | The token has reported more than 120 failures to this node in a minute |
| 503 | The node is busy or has no leader. Retry, or use another node |"""

_FORMS = """\
## Pages with forms

These pages are for browsers, and their fields are not an API. Each one that lists a permission requires a
[login](../guides/logins.md), even without a users file. Every POST requires the CSRF token of its form."""


def page() -> Blocks:
    yield _INTRODUCTION
    yield "## Routes"
    rows = [(code(path), text, _permission(path)) for path, text in DATA["routes"].items()]
    rows += [
        (link(f"GET {path}").replace("[GET ", "["), sentence(each["summary"]), _permission(path))
        for path, each in OPERATIONS.items()
    ]
    yield table(("Path", "Description", "Permission"), rows)
    yield _AUTHENTICATION
    yield _PUSH
    yield _FORMS
    forms = [each for routes in ROUTES.values() for each in routes if not each.dashboard and each.csrf]
    yield table(
        ("Path", "Methods", "Permission", "An owner's login"),
        ((code(it.rule), ", ".join(it.methods), _needed(it.needs), _for_owner(it.needs)) for it in forms),
    )
    yield "## GET /status"
    yield "Returns this node's local state as JSON, with or without a leader. Log indexes begin at 1."
    yield field_table(of_entry(DATA["shared"]["status"]))
    yield "## The JSON API"
    yield OPENAPI["info"]["description"]
    error = OPENAPI["components"]["responses"]["Error"]
    yield f"A failed request returns one of these status codes. {sentence(error['description'])} The body:"
    yield field_table(response_fields(error))
    for path, operation in OPERATIONS.items():
        yield from _operation(path, operation)
    yield "## Shared objects"
    used = (response_fields(each["responses"]["200"]) for each in OPERATIONS.values())
    for name in sorted({field.schema for fields in used for field in fields.values()} - {""}):
        yield f"### {name}"
        yield field_table(_collapsed(of_schema(OPENAPI["components"]["schemas"][name])))


def response_fields(response: Tree) -> Fields:
    """Return the fields of a JSON response; any other response has none."""
    content = response["content"].get("application/json")
    return of_schema(content["schema"]) if content else {}


def _operation(path: str, operation: Tree) -> Blocks:
    yield f"### GET {path}"
    yield f"{sentence(operation['summary'])} {sentence(operation.get('description', ''))}".strip()
    parameters = map(resolved, operation.get("parameters", ()))
    yield table(("Parameter", "In", "Type", "Description"), map(_parameter, parameters))
    response = operation["responses"]["200"]
    yield f"**Response:** {sentence(response['description'])}"
    yield field_table(_collapsed(response_fields(response)))


def _parameter(parameter: Tree) -> tuple[str, ...]:
    schema = resolved(parameter["schema"])
    kind = "date, as YYYY-MM-DD" if schema.get("format") == "date" else listed(types_of(schema))
    if schema.get("maximum", 2**32) < 2**32:  # larger bounds only keep a number within 64 bits
        kind += f", {schema['minimum']:,} to {schema['maximum']:,}"
    default = f" Default: {code(schema['default'])}." if "default" in schema else ""
    return code(parameter["name"]), parameter["in"], kind, sentence(parameter["description"]) + default


def _collapsed(fields: Fields) -> Fields:
    """Replace the fields of each shared object with a link to that object."""
    found: Fields = {}
    for path, field in fields.items():
        if any(each.schema and is_inside(path, parent) for parent, each in found.items()):
            continue
        linked = {"object": link(field.schema), "array": f"array of {link(field.schema)}"}
        types = tuple(linked.get(each, each) for each in field.types) if field.schema else field.types
        found[path] = field._replace(types=types)
    return found


def _permission(path: str) -> str:
    return _needed(route_of(path)[0].needs)


def _needed(needs: Needs) -> str:
    return "none" if needs is PUBLIC else ", ".join(map(code, needs.commands)) or "any user"


def _for_owner(needs: Needs) -> str:
    return "yes" if needs is PUBLIC else "no" if needs.owner is None else "its own"
