"""`super-node settings show` and `super-node settings set`: the settings that the whole cluster shares."""

from __future__ import annotations

import argparse
import getpass
import sys
from typing import Any

from super_node.cli.options import add_json
from super_node.cli.output import ask_yes_or_no, failed, is_interactive, print_json, print_table
from super_node.cli.payouts.common import RETRY_S, warn
from super_node.database.documents import to_date
from super_node.ledger.money.plans import CONFIG_USER
from super_node.ledger.settings import FROM_SET, is_hidden
from super_node.ledger.settings_replies import SettingRow
from super_node.operations import settings as shared
from super_node.raft.cli.options import add_config
from super_node.raft.settings import ConfigError
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.formatting import printable, utc_minute
from super_node.runtime.wording import user_label
from super_node.settings import Settings
from super_node.settings.shared import SHARED_KEYS, require_shared, to_json, typed_value

_CHECKED_KEYS = ("notify.mail_server", "web.url")


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `super-node settings`."""
    parser.description = "Show or change the settings that all nodes share."
    subcommands = parser.add_subparsers(dest="subcommand", required=True, metavar="SUBCOMMAND")
    show = subcommands.add_parser("show", help="show each value, and where it came from")
    show.description = "Show each shared value, and where it came from. Secrets are hidden."
    show.add_argument("key", nargs="?", metavar="KEY", help="a key or a section, such as web.title or web")
    change = subcommands.add_parser("set", help="change one value without a restart")
    change.description = (
        "Change one value on all nodes. A key of the pay plan applies from the running period. "
        "notify.mail_server and web.url are checked as in `setup`. If the check fails, the command asks in a "
        "terminal; with --json or without a terminal, it fails unless --yes is given."
    )
    change.add_argument("key", metavar="KEY", help="a key of config.yaml, such as web.title")
    change.add_argument(
        "value",
        metavar="VALUE",
        help="as in config.yaml; `null` removes an optional value, and `-` reads it from standard input",
    )
    change.add_argument("--yes", action="store_true", help="save the value even if it fails its check")
    for each in (show, change):
        add_json(each)
        add_config(each)


def run(options: argparse.Namespace) -> int:
    """Return 0, or 1 if a request fails or the user declines to save a value. Raises ConfigError."""
    own = client_settings(options.config)
    try:
        with connect(own, RETRY_S) as cluster:
            if options.subcommand == "set":
                return _set(cluster, own, options)
            _show(cluster, options)
    except ClusterError as error:
        return failed("settings", error)
    return 0


def _show(cluster: Asker, options: argparse.Namespace) -> None:
    keys = [key for key in SHARED_KEYS if options.key in (None, key, key.partition(".")[0])]
    if not keys:
        require_shared(options.key)
    rows, warnings = shared.show(cluster, keys)
    for warning in warnings:
        warn(warning)
    if options.json:
        listed = [
            {
                "key": it.key,
                "value": it.value,
                "source": it.source,
                "user": it.user,
                "at": it.at and to_date(it.at),
            }
            for it in rows
        ]
        print_json({"settings": listed, "warnings": warnings})
    else:
        print_table(
            ("key", "value", "source"), [(each.key, _text(each.value), _origin(each)) for each in rows]
        )


def _text(value: Any) -> str:
    return value if isinstance(value, str) else to_json(value)


def _origin(row: SettingRow) -> str:
    if row.at is None:
        return row.source
    user = "" if row.user is None or row.user == CONFIG_USER else f" by {user_label(row.user)}"
    return f"{row.source}{user}, {utc_minute(row.at)}"


def _set(cluster: Asker, own: Settings, options: argparse.Namespace) -> int:
    key, text = options.key, options.value
    require_shared(key)
    if text == "-":
        text = getpass.getpass(f"{key}: ") if sys.stdin.isatty() else sys.stdin.read().strip()
        if not text:
            raise ConfigError(key, "standard input is empty: give a value, or `null` to remove it", "")
    value = typed_value(key, text)
    _check_addresses(key, value)

    warnings: list[str] = []
    if key in _CHECKED_KEYS and value:
        from super_node.cli.setting_checks import check_value  # here, because Apprise loads slowly

        findings = check_value(cluster, own, key, value)
        warnings += findings.warnings
        failure = f"fails its check from this machine: {findings.failure}"
        if findings.failure and options.yes:
            warnings.append(f"{key} is saved, but {failure}")
        elif findings.failure and (options.json or not is_interactive()):
            return failed("settings", printable(f"{key} {failure.rstrip('.')}. To save it anyway, add --yes"))
        elif findings.failure and not _is_confirmed(f"{key} {failure}"):
            return failed("settings", f"{key} is unchanged")

    changed = shared.change(cluster, key, value, own)
    warnings += changed.warnings
    for warning in warnings:
        warn(warning)
    if options.json:
        print_json({"key": key, "value": changed.value, "source": FROM_SET, "warnings": warnings})
    else:
        print(printable(f"{key} is now {_text(changed.value)}"))
        if changed.plan:
            print(printable(changed.plan))
    return 0


def _is_confirmed(failure: str) -> bool:
    print(printable(failure))
    try:
        return ask_yes_or_no("Save it anyway?")
    except EOFError:
        return False


def _check_addresses(key: str, value: Any) -> None:
    if is_hidden(key, value):
        raise ConfigError(key, "has a URL as `settings show` hides it: give the whole URL", "")
    if key not in ("notify.mail_server", "notify.alerts") or not value:
        return
    from super_node.notify.addresses import check_mail_server  # here, because Apprise loads slowly
    from super_node.notify.delivery import AddressError, service_for

    try:
        if key == "notify.mail_server":
            check_mail_server(value)
        else:
            for url in (each for each in value if "://" in each):
                service_for(url, None)
    except AddressError as error:
        raise ConfigError(key, str(error), "") from None
