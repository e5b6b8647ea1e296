"""commands.md and internal-commands.md: the client port's commands, from COMMANDS and fields.yaml."""

from __future__ import annotations

import super_node.server.assembly  # noqa: F401  # a node imports every module that defines a command
from docs.generate.fields import DATA, Tree, field_table, of_entry
from docs.generate.markdown import Blocks, anchor, code, code_block, escaped, link, listed, sentence, table
from super_node.commands import COMMANDS, NO_KEY, Command, Reach
from super_node.security.acl_rules import categories

USERS_PAGE = "commands.md"
INTERNAL_PAGE = "internal-commands.md"
_PAGE_BY_SENDER = {"users": USERS_PAGE, "program": INTERNAL_PAGE}
_CATEGORIES = sorted(categories().items())

# The commands that Redis does not have, by their first word.
OWN = {
    "FOLLOWER": "Follower commands",
    "FLEET": "Fleet commands",
    "OWNER": "Owner commands",
    "LOGIN": "Login commands",
    "REQUEST": "Request commands",
    "REWARD": "Reward commands",
    "PERIOD": "Period commands",
    "PLAN": "Plan commands",
    "SETTINGS": "Settings commands",
    "MONEY": "Money commands",
    "INTERVAL": "Interval commands",
    "NOTICE": "Notice commands",
    "NODE": "Node commands",
    "RAFT": "Raft commands",
    "ONCE": "Idempotent retries",
}
_REDIS_GROUPS = {
    "string": "Strings",
    "generic": "Keys and expiry",
    "transactions": "Transactions",
    "scripting": "Scripts",
    "pubsub": "Publish and subscribe",
    "connection": "Connections",
    "server": "Server and users",
    "cluster": "Redis Cluster",
}
_PATTERNS = {
    Reach.FOLLOWER: "`~follower:NAME`",
    Reach.FLEET: "`~*`; an owner's login gets that owner's rows",
    Reach.EVERYTHING: "`~*`",
    Reach.CHANNELS: "the channels",
    Reach.PATTERNS: "the patterns",
    Reach.MESSAGE: "the channel",
    Reach.COMMAND: "the permissions of the inner command",
}

_INTRODUCTION = """\
# Command reference

Nodes speak the Redis protocol (RESP2, or RESP3 after `HELLO 3`) on `client_port`, so any Redis client works.
Send any command to any node. From a shell, `super-node cli COMMAND…` sends a command with the TLS settings
and credentials of config.yaml.

This page has the commands that you type, or send from your own programs. The commands that only super node
itself sends are under [Internal commands](internal-commands.md)."""

_INTERNAL_INTRODUCTION = """\
# Internal commands

The `super-node` commands, the pages, the notifier and the nodes send these commands for you. Most are single
steps of a longer operation, such as a payout. Look a command up here to grant its permission, to understand
an error or `ACL LOG`, or to write a tool that replaces a part of super node.

The [command reference](commands.md) has the commands that you type. Its
[conventions](commands.md#conventions) and [errors](commands.md#errors) apply here too."""

_CONVENTIONS = """\
## Conventions

In the syntax, upper-case words are keywords, `[…]` is optional, `|` separates alternatives, and `...` repeats
the preceding arguments. Times are milliseconds since the Unix epoch unless stated otherwise. Points are
integers, and amounts of money are decimal strings. In RESP2, a map arrives as a flat array of field names
and values.

A command's **kind** determines where it runs:

| Kind | Execution |
| --- | --- |
| write | Goes through the Raft log. The reply is sent once a majority of the nodes has the entry on disk. |
| read | Linearizable on every node: it sees every write that was acknowledged before it was sent. |
| leader | Forwarded to the leader and executed there. |
| node | Executed by the node that you ask. |
| connection | Answered by the node that you ask, from its local state. |

**Permissions** apply once `security.users_file` is set, and use Redis ACL rules. A user needs one of the
listed rules, or `+@all`. A command with subcommands can also be granted as a whole, as in `+follower`, but
that excludes the subcommands marked `+@admin`. `~follower:NAME` is the permission to act for the follower
NAME, and `~*` includes it."""

_ERRORS = """\
## Errors

The first word of an error reply is its code. A command's own section lists the errors that are specific to
it. Without a quorum, a node replies with `CLUSTERDOWN` within two election timeouts (1.2 seconds by default).
It never hangs, and never returns stale data."""

_CHANNELS = """\
## Event channels

The cluster publishes its events on these channels. Clients can subscribe to them on any node, but cannot
publish on them. Delivery is at most once: a subscriber misses the events that occur while it is disconnected.
A pattern such as `*` also matches the channels of clients, so check the channel before you trust a
message."""


def page() -> Blocks:
    yield _INTRODUCTION
    groups = _groups_on(USERS_PAGE)
    titles = [OWN[first_word] for first_word in groups]
    sections = ("Conventions", *titles, "Redis commands", "Errors", "Event channels", "Internal commands")
    yield "\n".join(f"- {link(each)}" for each in sections)
    yield _CONVENTIONS
    for first_word, names in groups.items():
        yield from _own_group(first_word, names, is_main_section=True)
    yield from _redis_commands()
    yield _ERRORS
    yield _error_table("Code", DATA["errors"])
    yield "### Session errors"
    yield f"{link('ONCE')} can return these errors. They all have the code `ERR`."
    yield _error_table("Message begins with", DATA["session errors"])
    yield _CHANNELS
    yield table(("Channel", "Message"), ((code(name), text) for name, text in DATA["channels"].items()))
    yield from _internal_index()


def internal_page() -> Blocks:
    yield _INTERNAL_INTRODUCTION
    groups = _groups_on(INTERNAL_PAGE)
    users_groups = _groups_on(USERS_PAGE)
    yield "\n".join(f"- {link(OWN[first_word])}" for first_word in groups)
    for first_word, names in groups.items():
        yield from _own_group(first_word, names, is_main_section=first_word not in users_groups)


def is_own(name: str) -> bool:
    """Whether the command has a section of its own. Redis commands and HELP only have a row in a table."""
    return name.split()[0] in OWN and not name.endswith(" HELP")


def _page_of(name: str) -> str:
    sender = DATA["commands"][name].get("sent by")
    if sender not in _PAGE_BY_SENDER:
        raise LookupError(f"give {name} `sent by: users` or `sent by: program` in docs/generate/fields.yaml")
    return _PAGE_BY_SENDER[sender]


def _groups_on(page_name: str) -> dict[str, list[str]]:
    """Return the commands that have a section on this page, by their first word."""
    groups: dict[str, list[str]] = {first_word: [] for first_word in OWN}
    for name in DATA["commands"]:
        if _page_of(name) == page_name:
            groups[name.split()[0]].append(name)
    return {first_word: names for first_word, names in groups.items() if names}


def _internal_index() -> Blocks:
    """List the internal commands with their anchors, so that commands.md#NAME finds every command."""
    yield "## Internal commands"
    yield f"Only super node itself sends these commands. They have [their own page]({INTERNAL_PAGE})."

    users_groups = _groups_on(USERS_PAGE)
    rows = []
    for first_word, names in _groups_on(INTERNAL_PAGE).items():
        title = OWN[first_word]
        group_link = link(title, INTERNAL_PAGE) if first_word in users_groups else _anchored_link(title)
        rows.append((group_link, ", ".join(map(_anchored_link, names))))
    yield table(("Group", "Commands"), rows)


def _anchored_link(heading: str) -> str:
    return f'<a id="{anchor(heading)}"></a>{link(heading, INTERNAL_PAGE)}'


def _own_group(first_word: str, names: list[str], *, is_main_section: bool) -> Blocks:
    """Describe a group's commands on one page. Only its main section has the introduction and HELP."""
    title = OWN[first_word]
    yield f"## {title}"
    if is_main_section:
        yield DATA["groups"].get(first_word, "")
    else:
        yield f"See also {link(title, USERS_PAGE)} in the command reference."

    if help_command := COMMANDS.get(f"{first_word} HELP".encode()):
        rows = [(link(name), _help(COMMANDS[name.encode()])) for name in names]
        if is_main_section:
            rows.append((help_command.use, _help(help_command)))
        yield table(("Command", "Description"), rows)

    for name in names:
        yield from _own_command(COMMANDS[name.encode()], DATA["commands"][name])


def _own_command(command: Command, entry: Tree) -> Blocks:
    yield f"### {command.name.decode()}"
    yield code_block(command.use)
    yield _help(command)
    yield entry.get("notes", "")
    yield table(
        ("Argument", "Description"), ((code(name), text) for name, text in entry.get("arguments", {}).items())
    )
    yield "\n".join(
        (
            f"- **Kind:** {command.kind.value}",
            f"- **Permission:** {_permission(command)}",
            f"- **Reply:** {_reply(entry)}",
        )
    )
    yield field_table(of_entry(entry))
    yield table(("Error", "Cause"), ((code(name), text) for name, text in entry.get("errors", {}).items()))


def _reply(entry: Tree) -> str:
    shape = entry.get("reply", "")
    words = {"map": "A map", "[map, ...]": "An array of maps", "lines": "A string of `field:value` lines"}
    return f"{sentence(words.get(shape) or (shape and code(shape)))} {entry.get('reply note', '')}".strip()


def _redis_commands() -> Blocks:
    yield "## Redis commands"
    yield DATA["groups"]["redis"]
    groups: dict[str, list[Command]] = {group: [] for group in _REDIS_GROUPS}
    for name, command in sorted(COMMANDS.items()):
        if name.decode().split()[0] not in OWN:
            groups[command.group].append(command)
    for group, commands in groups.items():
        yield f"### {_REDIS_GROUPS[group]}"
        yield table(
            ("Command", "Description", "Kind", "Permission"),
            ((code(c.use), _help(c), c.kind.value, _permission(c)) for c in commands),
        )
        yield DATA["groups"].get(group, "")


def _help(command: Command) -> str:
    return sentence(escaped(command.help))


def _permission(command: Command) -> str:
    """Return the ACL rules that grant the command, without the broad categories @fast and @slow."""
    if command.reach is Reach.OPEN:
        return "none"
    granting = [name for name, members in _CATEGORIES if command.shown_name in members]
    granting = ["admin"] if command.admin else [name for name in granting if name not in ("fast", "slow")]
    names = filter(None, (command.shown_name, command.granted_with, *(f"@{name}" for name in granting)))
    rules = listed([code(f"+{name}") for name in names])
    pattern = "the keys" if command.keys != NO_KEY else _PATTERNS.get(command.reach)
    if command.calls is not None:
        pattern = "the script's commands and keys"
    return f"{rules}, and {pattern}" if pattern else rules


def _error_table(first_column: str, errors: Tree) -> str:
    rows = ((code(name), each["meaning"], each["retry"]) for name, each in errors.items())
    return table((first_column, "Meaning", "Is a retry safe?"), rows)
